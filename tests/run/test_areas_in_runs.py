"""Means, changes and the correction for sunlight from run files and commands, and what a run says of its errors."""

import contextlib
import json
import logging
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
import xarray as xr
import yaml
from odc.geo.geobox import GeoBox
from shapely.geometry import LineString, box
from typer.testing import CliRunner, Result

import ogive as og
from ogive import cli, run
from ogive.errors import ParameterError
from ogive.run import runfile, summary
from ogive.run._html import reasons
from ogive.run._reporting import open_results
from ogive.run._run import save_config
from ogive.run._steps.sunlight import describe_sunlight
from ogive.run.config import VELOCITY
from ogive.run.script import script
from ogive.scenes import local
from ogive.testing.drifting import drifting
from ogive.testing.velocity_cubes import velocity_cube
from support.images import valley, write_images
from support.runs import blank_pictures, plain_report
from support.synthetic.stores import contents

pytestmark = pytest.mark.slow

SPEED = 300.0
TRUNK = box(420600, 5148500, 422000, 5148900)
ROCK = box(420600, 5149500, 422000, 5149700)
GATE = [[421300, 5148500], [421300, 5148900]]
"""Northwards across the trunk, which flows east."""
SECTIONS: dict[str, Any] = {
    "output": "result",
    "search": {"source": "images"},
    "kernel": {"name": "ncc", "chip": 16, "search": 6, "step": 8},
    "pairs": {"days": [5, 30]},
    "correct": {"sunlight": True},
    "invert": {"every": "10D"},
    "areas": {
        "polygons": {"<i>trunk</i>": np.array(TRUNK.exterior.coords[:-1]).tolist()},
        "gates": {"gate": GATE},
        "glaciers": "glaciers.gpkg",
        "formats": "csv, GeoPackage, parquet",
    },
    "change": {"before": "1990-06-01/1990-06-21", "after": ["1990-06-21", "1990-07-11"]},
}


def invoke(*arguments: object, code: int = 0) -> Result:
    result = CliRunner().invoke(cli.app, [str(a) for a in arguments], catch_exceptions=False)
    assert result.exit_code == code, result.output
    return result


def load(folder: Path, **sections: Any) -> run.RunConfig:
    (folder / "run.yaml").write_text(yaml.safe_dump({**SECTIONS, **sections}))
    return run.load(folder / "run.yaml")


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Five misplaced images of a straight glacier, and an outline file."""
    place = tmp_path_factory.mktemp("areas")
    write_images(place / "images", [0, 10, 20, 30, 40], valley(SPEED), offset=0.3)
    shapes = [box(0, 0, 100, 100), ROCK, TRUNK]
    gpd.GeoDataFrame({"rgi_id": ["far", "rock", "trunk"]}, geometry=shapes, crs=32632).to_file(place / "glaciers.gpkg")
    gpd.GeoSeries([LineString(GATE)], crs=32632).to_file(place / "gate.gpkg")
    return place


@pytest.fixture(scope="module")
def result(folder: Path) -> run.RunResult:
    with blank_pictures():
        return run.run(load(folder), progress=False)


@pytest.fixture
def copied(result: run.RunResult, tmp_path: Path) -> Iterator[Path]:
    """A copy of the finished run, which draws no report."""
    with mock.patch.object(summary, "write", plain_report):
        yield shutil.copytree(result.report.parent, tmp_path / "result")


def test_a_run_writes_the_means_and_their_change(result: run.RunResult) -> None:
    files = {path.name: path for path in result.files}
    assert sorted(files) == sorted(path.name for path in (result.report.parent / "areas").iterdir())
    table = gpd.read_file(files["glaciers.gpkg"])
    assert table["name"].tolist() == ["far"] * 4 + ["rock"] * 4 + ["trunk"] * 4
    np.testing.assert_allclose(table["vx"], [np.nan] * 4 + [0] * 4 + [SPEED] * 4, atol=10)
    for other in (pd.read_csv(files["glaciers.csv"]), gpd.read_parquet(files["glaciers.parquet"])):
        np.testing.assert_allclose(other["v_error"], table["v_error"], rtol=1e-5)
    np.testing.assert_allclose(result.tables["Gates"]["v_normal"], SPEED, atol=10)
    np.testing.assert_allclose(result.tables["Polygons"]["v"], table["v"][8:], rtol=1e-5)
    (steady,) = result.tables["Change of polygons"].to_dict("records")
    assert abs(steady["dv"]) < 2 * steady["dv_error"] < 60
    with rasterio.open(files["change.tif"]) as tif:
        assert np.nanmedian(abs(tif.read(1))) < 10
    assert len(json.loads(result.to_json())["files"]) == len(files)


def test_the_report_shows_them_and_the_errors(result: run.RunResult) -> None:
    page = result.report.read_text()
    titles = ("Mean speed of the glaciers", "Means of the gates", "Change of speed", "Change of polygons")
    assert all(title in page for title in (*titles, "Check of the errors", "Across (m/yr)", "glaciers 2 of 3"))
    assert "&lt;i&gt;trunk" in page
    assert "<i>trunk" not in page
    assert "modelled" not in page
    assert "measured on stable ground" in result.notes["Registration"]
    assert "within their 95 % interval" in result.notes["Errors"]
    assert "<p>Sunlight. In the images, the ice seems to move by" in page


@pytest.mark.long
def test_errors_that_fail_their_check_get_a_warning(
    result: run.RunResult, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    output = shutil.copytree(result.report.parent, tmp_path / "result")
    config = open_results(output)[0]
    save_config(run.RunConfig(**config.model_dump(exclude={"areas", "change", "invert"}), invert=None), output)
    velocity = result.open_velocity()
    names = [name for name in velocity.data_vars if str(name).endswith(("_error", "_error_px"))]
    flattering = velocity.assign({name: (velocity[name] / 10).assign_attrs(velocity[name].attrs) for name in names})
    og.write(flattering, output / VELOCITY, overwrite=True, progress=False)
    with caplog.at_level(logging.WARNING, "ogive"):
        printed = " ".join(invoke("report", output).stdout.split())
    assert "the errors of single pairs are too small by a factor of" in printed.partition("Take care:")[2]
    assert "errors are too small" not in caplog.text, "a command says it once, in its answer"
    page = (output / "report.html").read_text()
    assert "<strong>Warning.</strong> The errors of single pairs are too small" in page
    assert page.count("Motion across the flow") == 1


@pytest.mark.long
def test_the_program_and_the_run_file_repeat_the_run(folder: Path, copied: Path) -> None:
    config = load(folder, output=str(copied), areas={"gates": {"gate": GATE}})
    (copied.parent / "again.yaml").write_text(runfile.dump(config))
    assert run.load(copied.parent / "again.yaml") == config
    result = run.run(config, progress=False)
    expected = contents(result.velocity)
    for path in copied.glob("[vs]e*.zarr*"):
        shutil.rmtree(path)
    (copied / "report.html").unlink()
    with contextlib.chdir(copied):
        exec(script(config), {"__name__": "__main__"})
    assert contents(result.velocity) == expected
    for name in ("gates", "gates-change"):
        assert (copied / f"{name}-table.csv").read_bytes() == (copied / "areas" / f"{name}.csv").read_bytes()


@pytest.mark.long
def test_measure_takes_geometries(folder: Path, copied: Path) -> None:
    settings = {name: SECTIONS[name] for name in ("kernel", "pairs", "correct", "invert")}
    areas = {"glaciers": gpd.read_file(folder / "glaciers.gpkg")[1:], "lines": {"a": LineString(GATE)}, "every": "20D"}
    result = og.measure(source=folder / "images", output=copied, areas=areas, progress=False, **settings)
    assert result.tables["Glaciers"]["name"].tolist() == ["rock", "rock", "trunk", "trunk"]
    np.testing.assert_allclose(result.tables["Lines"]["v"], [SPEED] * 2, atol=10)


@pytest.mark.long
def test_a_file_that_has_gone_costs_only_its_table(copied: Path) -> None:
    (copied / "run.json").write_text((copied / "run.json").read_text().replace("glaciers.gpkg", "gone.gpkg"))
    result = run.report(copied)
    assert "gone.gpkg" in result.notes["Areas"]
    assert {"Gates", "Glaciers"} & set(result.tables) == {"Gates"}


@pytest.mark.long
@pytest.mark.parametrize(
    ("sections", "message"),
    [
        ({"areas": {"glaciers": "missing.gpkg"}}, "areas.glaciers: missing.gpkg"),
        ({"areas": {"glaciers": "glaciers.gpkg", "names": "label"}}, "must be a column"),
        ({"areas": {"polygons": "gate.gpkg"}}, "must hold polygons.*areas.lines"),
        ({"areas": {"gates": "glaciers.gpkg"}}, "must hold open lines"),
        ({"areas": {"gates": {"a": GATE, "swapped": [[46.5, 8.0], [46.6, 8.0]]}}}, "must lie in the area.*swapped"),
        ({"areas": {"gates": {"a": "gate.gpkg"}}}, "a name needs points"),
        ({"areas": {"gates": GATE, "every": "fortnight"}}, "every: not understood"),
        ({"areas": {"gates": GATE, "every": "year"}}, "at most 11%.*lower areas.min_cover"),
        ({"areas": {"formats": "xlsx"}}, "areas.formats.*'csv', 'gpkg' or 'parquet'"),
        ({"areas": {"min_cover": 50}}, "areas.min_cover"),
        ({"change": {"before": 1989}}, "needs both"),
        ({"change": {"before": "summer", "after": 1990}}, "change.before: must be a year"),
        ({"change": {"before": 1990, "after": "1990-07"}}, "must have ended"),
        ({"change": {"before": 1989, "after": "1990-06"}}, "change.before: there are no data in this period"),
        ({"sunlight": True}, "perhaps correct.sunlight"),
    ],
)
def test_mistakes_are_refused_before_the_matching(folder: Path, sections: dict[str, Any], message: str) -> None:
    with pytest.raises(og.OgiveError, match=message):
        run.prepare(load(folder, output="refused", **sections), check=False)
    assert not (folder / "refused").exists()


def test_a_result_never_replaces_its_input(folder: Path, tmp_path: Path) -> None:
    (tmp_path / "areas").mkdir()
    outlines = shutil.copy(folder / "glaciers.gpkg", tmp_path / "areas")
    with pytest.raises(ParameterError, match="must not lie among the results"):
        run.prepare(load(folder, output=str(tmp_path), areas={"glaciers": str(outlines)}), check=False)


@pytest.mark.long
def test_the_commands_give_the_tables_of_the_run(folder: Path, result: run.RunResult, tmp_path: Path) -> None:
    output = result.report.parent
    outlines = folder / "glaciers.gpkg"
    periods = dict(load(folder).change).values()
    printed = invoke("areas", output, outlines, "-o", tmp_path / "a.csv", "--figure", tmp_path / "a.png").stdout
    assert "outside the grid" in printed
    files = ("-o", tmp_path / "b.csv", "--map", tmp_path / "b.tif", "--figure", tmp_path / "b.png")
    rows = json.loads(invoke("change", result.series, *periods, "--places", outlines, *files, "--json").stdout)
    assert [row["name"] for row in rows] == ["far", "rock", "trunk"]
    for ours, theirs in (("a.csv", "glaciers.csv"), ("b.csv", "glaciers-change.csv"), ("b.tif", "change.tif")):
        assert (tmp_path / ours).read_bytes() == (output / "areas" / theirs).read_bytes()
    assert min((tmp_path / name).stat().st_size for name in ("a.png", "b.png")) > 10_000
    gate = json.loads(invoke("areas", result.velocity, "421300,5148500 421300,5148900", "--json").stdout)
    np.testing.assert_allclose([row["v_normal"] for row in gate], [SPEED] * 9, atol=20)
    assert "significantly faster" in invoke("change", output, *periods).stdout


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("areas", "{outlines}", "-o", "{new}.xlsx"), "must end in .csv"),
        (("areas", "{outlines}", "-o", "{outlines}", "--overwrite"), "is a folder or an input"),
        (("areas", "{outlines}", "-o", "{new}.csv", "--figure", "{output}/map.png"), "--overwrite"),
        (("areas", "1,2 3,4", "-o", "{new}.csv"), "must lie on the grid"),
        (("change", "1988", "1990", "--map", "{new}.tif"), "there are no data in this period"),
        (("change", "1990-06", "1990-07", "-o", "{new}.csv"), "add --places"),
    ],
)
def test_a_refused_command_writes_nothing(
    folder: Path, result: run.RunResult, tmp_path: Path, arguments: tuple[str, ...], message: str
) -> None:
    paths = {"outlines": folder / "glaciers.gpkg", "new": tmp_path / "new", "output": result.report.parent}
    name, *rest = (argument.format(**paths) for argument in arguments)
    assert message in invoke(name, result.report.parent, *rest, code=2).stderr
    assert not any(tmp_path.iterdir())


def test_a_run_without_outlines_removes_the_drift_and_says_so(tmp_path: Path) -> None:
    velocity, truth = velocity_cube("500")
    spoilt = drifting(velocity, truth, metres=4.0, towards=0.0)
    config = run.RunConfig(output=str(tmp_path), filters={}, correct="sunlight")
    corrected = run.correct_and_filter(config, spoilt)
    assert abs(corrected["vx"] - velocity["vx"]).mean() < 0.05 * abs(spoilt["vx"] - velocity["vx"]).mean()
    assert float(describe_sunlight(corrected).split("move by ")[1].split()[0]) == pytest.approx(4 / 23.44, abs=0.006)
    assert "500 pairs, estimated from the ice itself" in reasons.registration(corrected)


def test_sunlight_that_cannot_be_corrected_changes_nothing() -> None:
    velocity, _ = velocity_cube("100")
    still = velocity.assign(vx=0 * velocity["vx"], vy=0 * velocity["vy"])
    nowhere = og.grid.geobox_of(velocity)
    nowhere = velocity.assign_coords(
        og.grid.georeference(GeoBox(nowhere.shape, nowhere.affine, local._make_local_crs(None)))
    )
    few = velocity.isel(mid_date=slice(3))
    for pairs, reason in ((still, "no ice moves"), (few, "too few images"), (nowhere, "no place on Earth")):
        corrected = run.correct_sunlight(pairs)
        assert reason in describe_sunlight(corrected)
        for name in ("vx", "vx_error"):
            xr.testing.assert_identical(corrected[name], pairs[name])
    assert describe_sunlight(velocity) == ""
