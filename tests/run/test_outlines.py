"""A run resolves its outlines once, in whatever form they come, and tests the ground that they leave."""

import json
from unittest import mock

import geopandas as gpd
import pytest
import shapely

import ogive as og
from ogive import run
from ogive.core import provenance
from ogive.errors import OgiveError
from ogive.run._steps.stable import stable_mask
from ogive.run.update import update
from support.runs import answer_only
from support.synthetic.stores import contents
from support.valley import LEFT, TOP, Valley

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _answer_only():
    with answer_only():
        yield


@pytest.fixture
def valley(tmp_path):
    valley = Valley(tmp_path, [(40, 12, 150.0), (130, 30, 100.0)], (96, 240), misplaced_px=0.2)
    valley.images(0, 30)
    valley.outlines().to_file(tmp_path / "ice.gpkg")
    return valley


def measure(valley, area=None, output="out", **settings):
    usual = {"kernel": {"max_shift": 32}, "invert": None, "cube": {"buffer": 3000}, "progress": False}
    return og.measure(area, source=valley.folder / "images", output=valley.folder / output, **usual | settings)


def resolve(valley, area=None, **settings):
    """Return the ice that strips know, the stable ground, and what was decided about the area."""

    def prepare(config, *_, **__):
        config, cube, matching, _ = run.prepare_run(config)
        stable = stable_mask(config, matching)
        return (
            provenance.read(matching)["ice"],
            stable is not None and stable.values.tobytes(),
            cube.encoding["choices"].polygon,
        )

    with mock.patch("ogive.run.measure.run_area", prepare):
        return measure(valley, area, **settings)


def test_every_form_of_outlines_gives_the_same_ice_and_ground(valley):
    table, file = valley.outlines(), valley.folder / "ice.gpkg"
    parts = [valley.folder / f"{k}.shp" for k in (0, 1)]
    for k, path in enumerate(parts):
        valley.outlines(k).to_crs(3857 if k else 32632).to_file(path)
    box, first = tuple(table.to_crs(4326).total_bounds), table["rgi_id"][0]
    expected = resolve(valley, stable={"ice": file})[:2]
    assert expected[0] != "auto"
    for area, settings in [
        *((None, {"ice": ice}) for ice in (file, table, table.geometry, list(table.geometry), parts)),
        (None, {"ice": table.to_crs(4326).union_all()}),
        (None, {"stable": {"ice": table.to_crs(4326).__geo_interface__}}),
        *((area, {"outlines": outlines}) for area in (box, first) for outlines in (file, table)),
        (file, {}),
        (table, {}),
    ]:
        assert resolve(valley, area, **settings)[:2] == expected, (area, settings)
    assert not (valley.folder / "out").exists()


def test_an_inventory_of_another_region_is_not_used(valley):
    valley.outlines().translate(50_000).to_file(valley.folder / "far.gpkg")
    assert resolve(valley, outlines=valley.folder / "far.gpkg")[0] == "auto"


def test_a_polygon_is_a_glacier_by_its_shape_or_its_motion(tmp_path):
    valley = Valley(tmp_path, [(90, 70, 300.0)], (200, 400), power=20)
    valley.images(0, 20, 40)

    def decide(polygon):
        choice = resolve(
            valley, gpd.GeoSeries([shapely.transform(polygon, lambda xy: xy * (10, -10) + (LEFT, TOP))], crs=32632)
        )[2]
        return choice.is_ice, choice.reason

    assert decide(shapely.box(90, 0, 160, 200)) == (True, "it moves and the ground around it does not")
    assert decide(shapely.box(60, 10, 370, 190)) == (False, "a test on a few pairs saw no flow in most of it")
    assert decide(shapely.box(300, 0, 310, 200)) == (True, "it is long, and only 95 m wide")
    valley.glaciers = []  # too slow to tell
    valley.images(0, 20, 40)
    bend = shapely.LineString([(100, 30), (200, 150), (300, 30)]).buffer(25)
    assert decide(bend) == (True, "it has the ragged shape of a glacier")
    assert not decide(bend.convex_hull)[0]


@pytest.mark.long
def test_a_narrow_glacier_given_as_the_area_reads_right_and_keeps_its_outline_in_updates(valley):
    result = measure(valley, valley.outlines())
    assert "taken as the outline of the ice, because it has the attribute rgi_id" in result.notes["Ice"]
    assert "outlines of the ice" in result.notes["Stable ground"]
    assert "Moving ground" not in result.notes
    line = result.open_map().compute().sel(x=LEFT + 460, method="nearest")
    assert -float(line["vy"].median()) == pytest.approx(valley.speed(line["x"]), rel=0.1)
    assert json.loads((valley.folder / "out/run.json").read_text())["stable"]["ice"] is None
    valley.images(60)
    updated = update(valley.folder / "out", progress=False)
    assert updated.open_velocity()["stable_shift_flag"].values.tolist() == [1, 1, 1]
    assert updated.notes["Ice"] == result.notes["Ice"]
    assert "Outlines" not in updated.notes


@pytest.mark.long
def test_outlines_in_memory_are_saved_for_updates_but_not_by_a_refused_run(valley):
    with pytest.raises(OgiveError):
        measure(valley, ice=valley.outlines(), filters=["none such"])
    assert not (valley.folder / "out").exists()
    with pytest.raises(OgiveError, match="is also given in the section stable"):
        measure(valley, ice=valley.outlines(), stable={"ice": "other.gpkg"})
    measure(valley, ice=valley.outlines().assign(fid=["a", "a"], seen=[[1], [2]]))
    before = contents(valley.folder / "out/velocity.zarr")
    assert not update(valley.folder / "out", progress=False).tables
    assert contents(valley.folder / "out/velocity.zarr") == before
    assert len(list((valley.folder / "out/inputs").iterdir())) == 1


@pytest.mark.long
def test_an_unlisted_neighbour_is_not_subtracted_and_the_doubt_comes_first(tmp_path, caplog):
    valley = Valley(tmp_path, [(20, 40, 40.0), (130, 170, 20.0)], (144, 380), power=20)
    valley.images(0, 15, 30, 45)
    result = measure(valley, ice=valley.outlines(0), pairs={"days": [5, 50]})
    assert -float(result.open_map()["vy"].compute().sel(x=LEFT + 400, method="nearest").median()) == pytest.approx(
        40, abs=3
    )
    assert next(iter(result.notes)) == "Moving ground"
    assert result.notes["Moving ground"] in caplog.messages
    assert result.notes["Errors"].startswith("Take care: ground off the outlines moves. ")
    complete = measure(valley, ice=valley.outlines(), pairs={"days": [5, 50]})
    assert "Moving ground" not in complete.notes


@pytest.mark.long
def test_an_update_finds_the_neighbour_that_one_short_pair_could_not_show(tmp_path):
    valley = Valley(tmp_path, [(20, 40, 40.0), (130, 170, 15.0)], (144, 380), power=20)
    valley.images(0, 5)
    assert "Moving ground" not in measure(valley, ice=valley.outlines(0), pairs={"days": [5, 100]}).notes
    valley.images(45, 90)
    assert "Moving ground" in update(tmp_path / "out", progress=False).notes
