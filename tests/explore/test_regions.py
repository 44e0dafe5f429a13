"""The step Areas and its downloads: the widgets are driven as a user does, and compared with `ogive.areas`."""

import contextlib
import runpy
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
import xarray as xr
from shapely.geometry import LineString, box, mapping

import ogive as og
from ogive.testing.velocity_cubes import velocity_cube


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A series of two years, and two glaciers on it; the second has a hole."""
    place = tmp_path_factory.mktemp("regions")
    series = og.invert(velocity_cube("100")[0], every="60D")
    og.write(series.chunk(), place / "series.zarr", progress=False)
    x, y = series["x"].values, series["y"].values
    shapes = [box(x[1], y[10], x[4], y[1]), box(x[6], y[10], x[10], y[1]) - box(x[7], y[6], x[8], y[5])]
    names = {"rgi_id": ["G1", "G2"], "glac_name": ["<b>West</b>", "East"]}
    gpd.GeoDataFrame(names, geometry=shapes, crs=str(og.grid.geobox_of(series).crs)).to_file(place / "rgi.gpkg")
    return place


@pytest.fixture(scope="module")
def series(folder: Path) -> xr.Dataset:
    return og.open_velocity(folder / "series.zarr")


@pytest.fixture
def app(folder: Path, tmp_path: Path) -> Any:
    explorer = og.view.explore({"series": folder / "series.zarr"}, outlines=folder / "rgi.gpkg", view="step=regions")
    explorer.steps["takeaway"].folder.value = str(tmp_path)
    return explorer


def centre(series: xr.Dataset, row: int, column: int) -> tuple[float, float]:
    return float(series["x"][column]), float(series["y"][row])


def download(app: Any, name: str) -> Path:
    step = app.steps["takeaway"]
    step.buttons[name].click()
    assert step.notice.text == ""
    return Path(step.written[-1])


@pytest.mark.long
def test_places_are_clicked_named_drawn_and_typed(app: Any, series: xr.Dataset) -> None:
    step, gate = app.steps["regions"], LineString([centre(series, 9, 5), centre(series, 2, 5)])
    step.on_click(*centre(series, 5, 2))
    step.text.value = "east"
    step.on_draw(action="created", geo_json={"geometry": mapping(gate)})
    assert (step.notice.text, list(step.places)) == ("", ["<b>West</b>", "East", "line 1"])
    expected = og.areas.mean(series, step.places)
    assert expected["v"].notnull().any("time").all()
    xr.testing.assert_equal(step.means, expected)
    assert "&lt;b&gt;West" in step.table.value
    assert "Across (m/yr)" in step.table.value
    step.what.value = "profile through time"
    shown = step.figure.axes[0].collections[0].get_array().filled(np.nan)
    np.testing.assert_allclose(shown, og.along(series, gate)["v"], rtol=1e-6)
    step.what.value = "profile"
    assert step.figure.axes[0].get_xlim()[1] == pytest.approx(gate.length / 1000, rel=0.05)
    for row in (3, 4):
        step.text.value = "{},{},{},{}".format(*centre(series, 9, 2), *centre(series, row, 8))
    assert list(step.places) == ["East", "line 1", "polygon 1", "polygon 2"]
    step.every.value = "year"
    assert step.means.sizes["time"] == 2
    step.forget()
    assert (step.means, step.map.lines[0].locations, step.picture.widget.value) == (None, [], b"")


@pytest.mark.slow
def test_the_forms_keep_and_change_the_areas_of_a_run_file() -> None:
    areas = {"gates": {"a": [[8.0, 46.4], [8.1, 46.4]]}, "glaciers": "rgi.gpkg", "formats": ["csv", "gpkg"]}
    config = og.run.RunConfig(areas=areas, change={"before": 2019, "after": "2020-06-01/2020-09-01"})
    app = og.view.explore(config=config)
    step = app.steps["parameters"]
    assert (step.notice.text, app.session.config.areas, app.session.config.change) == ("", config.areas, config.change)
    step.areas.controls["gates"].value = ""
    step.correct.controls["sunlight"].value = True
    assert (list(app.session.config.areas.sources()), app.session.config.correct.sunlight) == (["glaciers"], True)


@pytest.mark.slow
def test_mistakes_are_explained_and_change_nothing(app: Any) -> None:
    step, away = app.steps["regions"], app.steps["takeaway"]
    for text, message in (("nowhere", "nor an existing file"), ("1000,1000 2000,2000", "must lie on the map")):
        step.text.value = text
        assert message in step.notice.text
    step.layer.value = "change"
    assert ("press “Compare”" in step.notice.text, step.layer.value) == (True, "speed")
    step.before.value = "1999"
    step.compare()
    assert "there are no data in this period" in step.notice.text
    assert (step.places, step.change) == ({}, None)
    for name, message in (("areas.csv", "draw a polygon"), ("change.tif", "needs two periods")):
        away.buttons[name].click()
        assert message in away.notice.text
    assert away.written == []


@pytest.mark.long
def test_tables_map_run_file_and_program_hold_what_was_shown(app: Any, folder: Path, series: xr.Dataset) -> None:
    step = app.steps["regions"]
    step.text.value = "G2"
    step.before.value, step.after.value = "2017", "2018"
    step.compare()
    change = og.areas.change(series, 2017, 2018)["dv"].values
    assert np.isfinite(change).mean() > 0.5
    np.testing.assert_array_equal(step.map.layer.values, change)
    with rasterio.open(download(app, "change.tif")) as tif:
        np.testing.assert_array_equal(tif.read(1), change)
    chosen, glaciers = (pd.read_csv(download(app, f"{name}-change.csv")) for name in ("areas", "glaciers"))
    assert chosen["dv"].tolist() == pytest.approx(glaciers["dv"][1:].tolist())
    app.steps["takeaway"].format.value = ".gpkg"
    table = gpd.read_file(download(app, "glaciers.csv"))
    np.testing.assert_array_equal(table["v"], og.areas.table(series, folder / "rgi.gpkg")["v"])

    config = og.run.load(download(app, "run.yaml"))
    assert (config.change.after, list(config.areas.polygons)) == ("2018", ["East"])
    program = download(app, "session.py")
    with contextlib.chdir(program.parent):
        runpy.run_path(str(program), run_name="__main__")
    pd.testing.assert_frame_equal(pd.read_csv(program.with_name("polygons-change-table.csv")), chosen)
