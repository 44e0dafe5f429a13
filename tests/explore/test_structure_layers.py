"""The step Look offers the strain, fractures, fronts, rifts and ice cover that lie in the folder of a run."""

import shutil

import geopandas as gpd
import numpy as np
import pytest
import rasterio

import ogive as og
from ogive import structure
from ogive.explore._session import Session
from ogive.explore.look import Look
from ogive.explore.takeaway import TakeAway
from support.fjord_run import DATES, FJORD, shared_fjord_run
from support.mass import shared_results
from support.synthetic.bands import make_valley

pytestmark = pytest.mark.slow
X, Y = FJORD.centreline.geometry[0].interpolate(600).coords[0] + np.array([0, 40])  # the middle of a cell


def open_look(folder):
    return Look(Session(stores={"series": str(folder / "series.zarr")}))


@pytest.mark.long
def test_a_layer_follows_the_date_and_is_taken_away_at_it(tmp_path):
    look, strain = open_look(shared_fjord_run()), og.open_store(shared_fjord_run() / "strain.zarr")
    look.quantity.value, look.time.value = "e2", 0
    assert not look.time.disabled
    np.testing.assert_array_equal(look.map.layer.values, strain["e2"][0])
    assert str(strain["time_bnds"].values[0, 0])[:10] in look.map.title.value
    value, _, error, unit = look.map.layer.text_at(X, Y).replace("−", "-").split()[:4]
    cell = strain.isel(time=0).sel(x=X, y=Y, method="nearest")
    assert [float(value), float(error)] == pytest.approx(
        cell[["e2", "e2_error"]].to_array().values, abs=0.1 * float(error)
    )
    assert unit.startswith("1/yr")
    take = TakeAway(look.session)
    take.folder.value = str(tmp_path)
    for name in ("map.png", "map.tif"):
        take.buttons[name].click()
    with rasterio.open(tmp_path / "map.tif") as file:
        np.testing.assert_array_equal(file.read(1), strain["e2"][0])
    look.layer.value, look.quantity.value = "error", "fracture"
    assert [value for _, value in look.layer.options] == ["value", "flag"]
    assert DATES[0] in look.map.title.value or DATES[1] in look.map.title.value
    look.quantity.value = "crevassing"
    assert look.time.disabled
    assert (look.notice.text, take.notice.text, len(take.written)) == ("", "", 2)


@pytest.mark.long
def test_fronts_lie_in_their_place_for_all_dates_or_for_one():
    look = open_look(shared_fjord_run())
    _, *lines = look.map.traces.layers
    assert len({line.color for line in lines}) == len(DATES)
    for line, date in zip(lines, DATES, strict=True):
        y, x = np.concatenate(line.locations).T
        assert np.median(np.abs(x - FJORD.front_x(date, y))) < FJORD.pixel
    assert f"front {DATES[-1]}" in look.map.keys.value
    look.time.value = 0
    assert len(look.map.traces.layers) == 2
    look.what.value = "front"
    assert (look.notice.text, look.figure.get_suptitle()) == ("", "Calving front")


def test_ice_cover_has_its_outlines_and_a_damaged_file_is_named(tmp_path):
    shutil.copytree(shared_results() / "series.zarr", tmp_path / "series.zarr")
    shutil.copy(shared_results() / "run.json", tmp_path)
    cover = structure.map_ice(og.open_cube(make_valley(tmp_path / "scenes").items, ["red", "swir16"]))
    outlines = structure.draw_outlines(og.open_store(og.write(cover, tmp_path / "ice_cover.zarr", progress=False)))
    outlines.to_file(tmp_path / "mapped_outlines.gpkg")
    rift = {"time": DATES[:2], "length": [90, 95], "opening": [5, 6], "tip_x": 0.0}
    gpd.GeoDataFrame(rift, geometry=[outlines.boundary.iloc[0]] * 2, crs=outlines.crs).to_file(tmp_path / "rifts.gpkg")
    (tmp_path / "fronts.gpkg").write_text("damaged")
    look = open_look(tmp_path)
    assert "fronts.gpkg" in look.notice.text
    look.quantity.value, look.what.value = "ice", "rift"
    place = outlines.geometry[outlines.area.idxmax()].buffer(-100).representative_point()
    assert look.map.layer.text_at(place.x, place.y).startswith("clean ice")
    assert "clean ice (" in look.map.legend.value
    assert all(words in look.map.keys.value for words in ("mapped outline", f"rift {DATES[0]}"))
    assert (look.notice.text, look.figure.get_suptitle()) == ("", "Rift")
    with rasterio.open(og.export.to_geotiff(tmp_path / "ice_cover.zarr", tmp_path / "ice.tif")) as file:
        assert file.descriptions == ("ice",)
