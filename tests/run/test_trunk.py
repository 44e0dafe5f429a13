"""The headline and the series of a fast outlet are those of the glacier, not of its melange or of slow ground."""

import json
from dataclasses import replace

import geopandas as gpd
import numpy as np
import pytest
import shapely
import xarray as xr
from odc.geo.geobox import GeoBox
from odc.geo.xr import xr_coords

import ogive as og
from ogive import flags, run
from ogive.core._velocity.map_variables import Remark
from ogive.run._answer import _describe_trunk
from ogive.run._html.ice import describe_melange
from ogive.run._points import choose_points, find_fast_cell
from ogive.run._trunk import measure_trunk
from ogive.run.config import RunConfig
from ogive.run.update import update
from ogive.scenes._places.known import find_known, find_outlet
from ogive.store.migrations.runs import upgrade_area
from support.runs import answer_only
from support.valley import TEXTURE, write

JAKOBSHAVN = find_known("Jakobshavn")[0]
NAMED = RunConfig(search={"aoi": JAKOBSHAVN.box, "source": "images"})
UNNAMED = RunConfig(search={"source": "images"})
FORMER_BOXES = {"Humboldt Glacier": [-65.2, 79.3, -62.8, 79.95], "Fleming Glacier": [-67.24, -69.7, -65.96, -69.26]}


def make_grid(outlet, crs, resolution):
    """A square of 2.4 km, with the outlet's point 800 m below the middle of its top."""
    point = gpd.GeoSeries([outlet.point], crs=4326).to_crs(crs).iloc[0]
    x, y = round(point.x / resolution) * resolution, round(point.y / resolution) * resolution
    return GeoBox.from_bbox((x - 1200, y - 1600, x + 1200, y + 800), crs, resolution=resolution)


CELLS = make_grid(JAKOBSHAVN, "EPSG:32622", 80)


@pytest.fixture
def mean():
    """A trunk of 8000 m/yr between ice of 100, and below it melange of 14000. The faster, the fewer pairs match."""
    zone = np.zeros((30, 30), int)
    zone[:18, 10:20] = 1
    zone[18:, 10:20] = 2
    by_zone = {
        "v": [100.0, 8000, 14000],
        "v_error": [10.0, 400, 900],
        "count": [100, 30, 10],
        "flag": np.zeros(3, np.uint16),
        "quality": np.zeros(3, np.uint8),
    }
    layers = {name: (("y", "x"), np.take(values, zone)) for name, values in by_zone.items()}
    period = {"time_coverage_start": "2020-01-01", "time_coverage_end": "2020-12-31"}
    return xr.Dataset(layers, xr_coords(CELLS), period)


def make_series(mean, n_windows=12):
    """A series of 38 windows. Each cell has values in the first `n_windows`."""
    return xr.Dataset({"vx": mean["v"].where(xr.DataArray(np.arange(38), dims="time") < n_windows)})


def test_a_named_outlet_is_stated_and_drawn_at_its_trunk(mean):
    trunk = measure_trunk(NAMED, mean)
    assert _describe_trunk(trunk) == "8000 ± 400 m/yr on the trunk at 69.113° N 49.465° W"
    assert "unchecked" not in describe_melange(NAMED, mean, CELLS.extent.geom, trunk)
    for series in (make_series(mean), None):
        assert choose_points(NAMED, mean, series) == {"Trunk": trunk.position}


@pytest.mark.parametrize(
    ("name", "value", "reason"),
    [
        ("v", np.nan, "too few pairs"),
        ("flag", flags.INTERPOLATED, "too few pairs"),
        ("flag", flags.BEYOND_FRONT, "on water"),
        ("quality", Remark.MAYBE_STUCK, "bumps that stay in place"),
        ("quality", Remark.CONTRADICTED, "contradict"),
        ("v", 77, "does not move"),
    ],
)
def test_a_trunk_without_a_good_value_has_no_speed(mean, name, value, reason):
    mean[name][:18] = value
    trunk = measure_trunk(NAMED, mean)
    assert np.isnan(trunk.v)
    assert reason in _describe_trunk(trunk)
    assert "m/yr" not in _describe_trunk(trunk)
    assert "Trunk" not in choose_points(NAMED, mean, make_series(mean))


def test_a_trunk_beside_the_images_is_not_read_at_their_edge(mean):
    assert "do not cover" in measure_trunk(NAMED, mean.isel(y=slice(18, None))).fault


def test_an_unchecked_point_is_in_doubt(mean):
    trunk = measure_trunk(NAMED, mean)._replace(outlet=replace(JAKOBSHAVN, is_behind_fronts=False))
    assert _describe_trunk(trunk) == "8000 ± 400 m/yr at 69.113° N 49.465° W"
    assert "unchecked" in describe_melange(NAMED, mean, CELLS.extent.geom, trunk)


def test_only_a_fast_map_warns_of_melange(mean):
    assert "stable.water" in describe_melange(UNNAMED, mean, CELLS.extent.geom, None)
    slow = mean.assign(v=mean["v"] / 40, v_error=mean["v_error"] / 40)
    assert describe_melange(UNNAMED, slow, CELLS.extent.geom, None) == ""


def test_the_series_of_any_other_area_is_on_fast_ice_that_often_matches(mean):
    for series in (make_series(mean, mean["count"] // 3), None):
        x, y = choose_points(UNNAMED, mean, series)["A"]
        assert mean["v"].sel(x=x, y=y) == 8000


def test_windows_choose_the_point_and_pairs_do_not(mean):
    """As on Fiescher Glacier: all pairs of the icefall lie in one summer, and slow ice has every window."""
    mean["v"][5, 15] = 5000
    mean["count"][5, 15] = 7
    n_windows = xr.where(mean["v"] > 100, 3, 38)
    n_windows[5, 15] = 17
    assert choose_points(UNNAMED, mean, make_series(mean, n_windows)) == {"A": (mean["x"][15], mean["y"][5])}


def test_on_still_ground_the_point_has_the_most_windows():
    assert find_fast_cell(np.ones((2, 2)), np.ones((2, 2)), np.array([[1, 2], [9, 3]])) == (1, 0)


def test_only_the_box_of_an_outlet_means_it():
    assert find_outlet(shapely.geometry.mapping(shapely.box(*JAKOBSHAVN.box))) is JAKOBSHAVN
    for aoi in (None, "RGI60-11.01450", [-50, 69, -49, 69.3], find_known("Vatnajökull")[0].box):
        assert find_outlet(aoi) is None


@pytest.mark.parametrize(
    ("name", "front"), [("Humboldt Glacier", (-65.75, 79.22)), ("Fleming Glacier", (-66.93, -69.24))]
)
def test_a_new_run_holds_the_front_and_an_old_one_keeps_its_box(name, front, tmp_path):
    settings = {"search": {"aoi": name, "source": "images"}, "output": str(tmp_path)}
    assert shapely.box(*RunConfig(**settings).search.aoi).contains(shapely.Point(front))
    (tmp_path / "run.json").write_text(json.dumps({"search": {"aoi": FORMER_BOXES[name]}}))
    assert RunConfig(**settings).search.aoi == FORMER_BOXES[name]
    assert find_outlet(upgrade_area(FORMER_BOXES[name])).name == name


@pytest.mark.long
def test_a_run_with_a_former_box_resumes_and_updates_with_the_speed_of_its_trunk(tmp_path):
    name = "Humboldt Glacier"
    pixels = make_grid(find_known(name)[0], "EPSG:32620", 10)

    def add_image(day):
        """The ice flows at 365 m/yr, and the melange at 1460."""
        image = TEXTURE[:240, :240] + np.random.default_rng(day).normal(0, 60, (240, 240))
        image[16:144, 80:160] = np.roll(TEXTURE, day // 10, 0)[16:144, 280:360]
        image[144:, 80:160] = np.roll(TEXTURE, 4 * day // 10, 0)[300:396, 380:460]
        write(tmp_path / f"images/202205{day + 1:02}.tif", image, pixels)

    add_image(0)
    add_image(20)
    run_file = tmp_path / "run.yaml"
    run_file.write_text(json.dumps({"search": {"aoi": name, "source": "images"}, "output": "out", "invert": "no"}))
    settings = {"source": tmp_path / "images", "output": tmp_path / "out", "invert": None, "progress": False}
    with answer_only():
        og.measure(FORMER_BOXES[name], **settings)
        og.measure(name, **settings)
        add_image(30)
        update(run_file, progress=False)
        result = run.report(tmp_path / "out")
    assert json.loads((tmp_path / "out/run.json").read_text())["search"]["aoi"] == FORMER_BOXES[name]
    assert "3 scenes" in result.summary["Period"]
    assert result.summary["Place"].startswith(name)
    assert result.summary["Speed"].endswith("on the trunk at 79.749° N 63.617° W")
    assert result.tables["Speed"]["v_fastest"].item() == pytest.approx(365, rel=0.02)
    assert "melange" in result.summary["Take care"]


def test_the_point_of_jakobshavn_is_behind_all_its_fronts(data):
    fronts = gpd.read_file(data / "truth/jakobshavn_termini/jakobshavn_tp_2018_2023.shp")
    point = gpd.GeoSeries([JAKOBSHAVN.point], crs=4326).to_crs(fronts.crs).iloc[0]
    assert point.x > fronts.total_bounds[2]
    assert fronts.distance(point).min() > 2900
