"""A finished run, opened later: its first steps show its area and scenes, and leave its settings as they are."""

import json
import shutil
from pathlib import Path
from unittest import mock

import pytest
from matplotlib.figure import Figure

import ogive as og
from ogive.explore._explorer import Explorer
from ogive.explore._widgets.areas import Picture
from ogive.run._points import choose_points
from ogive.run._reporting import open_results
from ogive.testing.plan import WorldSpec
from ogive.testing.scenes import World, make_world
from support.runs import plain_report
from support.servers import free_ports

pytestmark = pytest.mark.slow

SPEC = WorldSpec(
    size_km=(2.4, 3.0), n_sentinel2=6, n_landsat=0, start="2022-05-20", end="2022-09-20", cloud=0.0, speed=100.0
)
DAYS = [[10, 30], [60, 100]]


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> World:
    return make_world(tmp_path_factory.mktemp("world"), SPEC, seed=3)


@pytest.fixture(scope="module")
def folder(world: World, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A run without the first scene, and with two ranges of days, which the slider cannot show."""
    output = tmp_path_factory.mktemp("run") / "result"
    search = {"source": str(world.items_file), "outlines": str(world.outlines), "aoi": "RGI60-00.00001"}
    search |= {"leave_out": [world.items[0].id]}
    kernel = {"name": "ncc", "chip": 24, "search": 8, "step": 12}
    config = og.run.RunConfig(output=str(output), search=search, pairs={"days": DAYS}, kernel=kernel)
    with mock.patch("ogive.run.summary.write", plain_report):
        og.run.run(config, progress=False)
    return output


def assert_shows_the_area(app: Explorer) -> None:
    trial, middle = app.steps["parameters"].trial, app.session.aoi.envelope.centroid
    assert trial.map.center == pytest.approx((middle.y, middle.x))
    assert trial.map.zoom > 10
    assert "area" in {layer.name for layer in trial.map.layers}


@pytest.mark.usefixtures("blank_charts")
def test_the_steps_show_the_scenes_and_pairs_of_the_run(world: World, folder: Path) -> None:
    app = og.view.explore(folder, view="step=parameters")
    assert_shows_the_area(app)
    assert set(app.steps["scenes"].frame.index) == {item.id for item in world.items}
    assert set(app.session.chosen) == {item.id for item in list(world.items)[1:]}
    assert list(app.session.config.search.leave_out) == [world.items[0].id]
    assert [list(days) for days in app.session.config.pairs["days"]] == DAYS
    with og.open_velocity(folder / "matches.zarr") as matches:
        assert len(app.session.pairs) == matches.sizes["mid_date"] > 1
    app.steps["pairs"].longest.value = 50
    assert list(app.session.config.pairs["days"]) == [10, 50]


@pytest.mark.usefixtures("blank_charts")
def test_areas_have_dates_while_the_mean_map_is_shown(folder: Path) -> None:
    app = og.view.explore(folder, view="step=regions")
    areas = app.steps["regions"]
    assert (app.steps["look"].source.name, areas.source.name) == ("mean", "series")
    areas.text.value = "RGI60-00.00001"
    assert areas.figure is not None
    areas.compare()
    assert areas.change["dv"].count() > 0


@pytest.mark.usefixtures("blank_charts")
def test_a_run_of_an_online_archive_names_its_scenes_without_a_search(
    world: World, folder: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    copy = shutil.copytree(folder, tmp_path / "result")
    settings = json.loads((copy / "run.json").read_text())
    settings["search"]["source"] = f"http://127.0.0.1:{free_ports(1)[0]}/stac"
    (copy / "run.json").write_text(json.dumps(settings))
    searches: list[object] = []
    monkeypatch.setattr("ogive.explore.scenes.find", searches.append)
    app = og.view.explore(copy, view="step=parameters")
    assert_shows_the_area(app)
    (listed,) = app.steps["scenes"]._left.children
    with og.open_velocity(copy / "matches.zarr") as matches:
        assert str(matches["image_id1"].values[0]) in listed.value
    assert world.items[0].id not in listed.value
    assert searches == []


def find_first_point(source: Path) -> tuple[float, float]:
    look = og.view.explore(source).steps["look"]
    look.map.size = (600, 400)
    look._on_move()
    return look.last[1]


@pytest.mark.usefixtures("blank_charts")
def test_a_run_opens_on_the_point_of_its_report(folder: Path) -> None:
    config, _, series = open_results(folder)
    assert find_first_point(folder) == choose_points(config, og.open_velocity(folder / "map.zarr"), series)["A"]


@pytest.mark.usefixtures("blank_charts")
@pytest.mark.long
def test_a_run_without_a_mean_map_opens_on_fast_ice(folder: Path, tmp_path: Path) -> None:
    x, y = find_first_point(shutil.copytree(folder, tmp_path / "result", ignore=shutil.ignore_patterns("map.zarr*")))
    assert og.open_velocity(folder / "map.zarr")["v"].sel(x=x, y=y, method="nearest") > SPEC.speed / 2


@pytest.mark.usefixtures("blank_charts")
def test_a_place_is_given_in_degrees_too(world: World, folder: Path) -> None:
    look, place = og.view.explore(folder).steps["look"], og.aoi.resolve_aoi("RGI60-00.00001", world.outlines)
    lon, lat = round(place.centroid.x, 3), round(place.centroid.y, 3)
    look.at.value = f"{lon}, {lat}"
    assert f"here ({lon:.4f}° E, {lat:.4f}° N):" in look.words.value


@pytest.mark.parametrize(("rows", "inches"), [(1, (6, 3)), (3, (9.6, 4.8))])
def test_a_chart_takes_the_shape_of_its_room_and_shrinks_only_for_many_panels(
    rows: int, inches: tuple[float, float]
) -> None:
    figure, picture = Figure(), Picture("chart", "330px", "A chart")
    figure.subplots(rows)
    picture.fill(figure)
    before = picture.widget.value
    picture.set_room(660, 330)
    assert tuple(figure.get_size_inches()) == pytest.approx(inches)
    assert picture.widget.value != before
