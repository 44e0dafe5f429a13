"""The step Look offers the elevation change, thickness, balance and discharge that lie in the folder of a run."""

import shutil

import numpy as np
import pytest
import rasterio

import ogive as og
from ogive.explore._further import FurtherMap
from ogive.explore._session import Session
from ogive.explore.look import Look
from ogive.explore.takeaway import TakeAway
from ogive.view import _quantities
from support.mass import MASS, shared_results

pytestmark = pytest.mark.slow
Y, X = map(float, MASS.glacier.centre_line(0.52))


def open_look(folder, **bookmark):
    return Look(Session(stores={"series": str(folder / "series.zarr")}, bookmark=bookmark))


@pytest.fixture
def look():
    step = open_look(shared_results())
    yield step
    assert step.notice.text == ""


def test_each_quantity_has_its_colours_unit_and_read_out(look):
    look.map.move(X, Y, -2)
    look.session.point = (X, Y)
    for name, store, label in (
        ("dhdt", "dhdt", "Elevation change (m/yr)"),
        ("thickness", "thickness", "Ice thickness (m)"),
        ("balance", "mass_balance", "Surface mass balance (m of ice/yr)"),
    ):
        look.quantity.value = name
        cell = og.open_store(shared_results() / f"{store}.zarr").sel(x=X, y=Y, method="nearest")
        text = look.map.layer.text_at(X, Y)
        value, _, error = text.replace("−", "-").split()[:3]
        assert [float(value), float(error)] == pytest.approx(
            [float(cell[name]), float(cell[f"{name}_error"])], rel=0.05
        )
        assert text in look.words.value
        assert label in look.map.legend.value
        assert (list(look.map.leaflet.center), look.map.leaflet.zoom) == ([Y, X], -2)
    look.quantity.value, look.layer.value = "thickness", "flag"
    assert "no ice (" in look.map.legend.value
    assert look.time.disabled
    look.quantity.value = "velocity"
    assert (look.layer.value, look.time.disabled, look.session.further) == ("flag", False, None)


@pytest.mark.long
def test_a_bookmark_returns_to_it_and_take_away_writes_it(look, tmp_path):
    look.quantity.value, look.low.value = "dhdt", "-5"
    again = open_look(shared_results(), **look.session.bookmark)
    assert (again.notice.text, again.map.layer.label, again.map.layer.norm.vmin) == ("", "Elevation change (m/yr)", -5)
    take = TakeAway(again.session)
    take.folder.value = str(tmp_path)
    for name, button in take.buttons.items():
        if name in ("map.png", "map.tif"):
            button.click()
    assert (take.notice.text, len(take.written)) == ("", 2)
    with rasterio.open(tmp_path / "map.tif") as file:
        assert file.descriptions == ("dhdt", "dhdt_error")


@pytest.mark.long
def test_the_charts_of_bed_and_discharge(look):
    look.what.value = "discharge"
    assert look.figure.get_supylabel() == "Discharge (Gt/yr)"
    assert len(look.map.lines[0].locations) == 1
    look.what.value, look.session.point = "bed", (X, Y)
    assert 100 < look.figure.table["thickness"].max() < 140


def test_only_what_is_there_is_offered_and_a_damaged_store_is_named(tmp_path):
    shutil.copytree(shared_results() / "series.zarr", tmp_path / "series.zarr")
    shutil.copy(shared_results() / "run.json", tmp_path)
    look = open_look(tmp_path)
    assert (look.quantity.layout.display, len(look.what.options)) == ("none", 4)
    (tmp_path / "dhdt.zarr").mkdir()
    look.refresh()
    look.quantity.value = "dhdt"
    assert "dhdt.zarr" in look.notice.text
    assert (look.quantity.value, look.map.layer.name) == ("velocity", "speed")


def test_a_large_map_in_another_projection_is_sharpened_in_its_place(monkeypatch):
    monkeypatch.setattr(_quantities, "PAGE_CELLS", 40)
    place = og.grid.geobox_of(og.open_store(shared_results() / "dhdt.zarr")).crs.transformer_to_crs("EPSG:32631")
    x, y = place(X, Y)
    further = FurtherMap(shared_results(), "thickness", "EPSG:32631")
    whole = further.make_layer("value")
    part = further.make_part(whole, y - 300, x - 300, y + 300, x + 300)
    assert (whole.cells.stride, part.cells.stride, part.norm) == (3, 1, whole.norm)
    truth = MASS.thickness("2021-02-01", Y, X)
    for text in (whole.text_at(x, y), part.text_at(x, y), further.describe(x, y).partition(": ")[2]):
        assert np.isclose(float(text.split()[0]), truth, atol=15)
