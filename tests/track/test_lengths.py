"""Whatever turns units of a map into metres, or back, against geodesics on the ellipsoid."""

from collections.abc import Callable
from typing import Any

import numpy as np
import pandas as pd
import pyproj
import pytest
import shapely
import xarray as xr
from affine import Affine
from geopandas import GeoSeries
from matplotlib.patches import Rectangle
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import masks, validate
from ogive.core import grid, ground
from ogive.core.ground import pixel_size
from ogive.errors import GridError, ParameterError
from ogive.validate import glaft
from ogive.view import style
from support.error_fields import raises_with
from support.places import PLACES, box_at, distance

NAMES = ["Web Mercator at 60 degrees", "US survey feet", "polar south at 85 degrees", "UTM at the edge of its zone"]


@pytest.fixture(params=NAMES)
def box(request: pytest.FixtureRequest) -> GeoBox:
    """Cells of about 30 m on the ground."""
    crs, lon, lat = PLACES[request.param]
    return box_at(crs, lon, lat, (81, 101), round(30 / ground.metres_per_unit(box_at(crs, lon, lat))))


def eastward(box: GeoBox, speed: float = 100.0) -> xr.Dataset:
    maps = {"vx": (("y", "x"), np.full(box.shape, speed)), "vy": (("y", "x"), np.zeros(box.shape))}
    return xr.Dataset(maps, {**grid.coordinates(box), "mapping": grid.mapping(box)})


def test_a_stake_with_two_positions_moves_on_the_ground(box: GeoBox) -> None:
    start, end = box.affine @ (10, 10), box.affine @ (13, 14)
    row = {"x": start[0], "y": start[1], "x1": end[0], "y1": end[1], "t1": "2021-01-01", "t2": "2022-01-01"}
    stake = validate._stakes.read_stakes(pd.DataFrame([row]), str(box.crs)).iloc[0]
    assert stake["v"] == pytest.approx(distance(str(box.crs), start, end), rel=1e-5)
    assert stake["vx"] > 0 > stake["vy"]


def test_stakes_in_a_national_grid_are_placed_by_longitude_and_latitude() -> None:
    row = {"x": 2642000, "y": 1145000, "lon": 9.0, "lat": 45.0, "t1": "2021-01-01", "t2": "2022-01-01", "v": 220}
    stake = validate._stakes.read_stakes(pd.DataFrame([row]), "EPSG:32632").iloc[0]
    assert stake["x"] == pytest.approx(500_000)
    moved = pd.DataFrame([row | {"x1": 2642100, "y1": 1145000}])
    with raises_with(ParameterError, rule="lon and lat .*x and y", fix="lon1, lat1"):
        validate._stakes.read_stakes(moved, "EPSG:32632")
    there = validate._stakes.read_stakes(moved.drop(columns="v").assign(lon1=9.001, lat1=45.0), "EPSG:32632").iloc[0]
    assert there["v"] == pytest.approx(78.8, abs=0.1)


def test_components_of_a_station_are_as_long_as_its_way(box: GeoBox) -> None:
    back = pyproj.Transformer.from_crs(str(box.crs), 4326, always_xy=True)
    lon, lat = back.transform(*np.transpose([box.affine @ (10, 10), box.affine @ (13, 14)]))
    table = pd.DataFrame({"lon": lon, "lat": lat, "time": ["2021-01-01", "2022-01-01"]})
    station = validate.gps(table, crs=str(box.crs), station="A").iloc[0]
    assert np.hypot(station["vx"], station["vy"]) == pytest.approx(station["v"], rel=1e-5)


def test_points_of_a_flow_line_are_a_step_apart(box: GeoBox) -> None:
    line = og.flowline(eastward(box), *(box.affine @ (50.5, 40.5)), upstream=300, downstream=600, step=20)
    assert line["distance"].iloc[[0, -1]].tolist() == [-300, 600]
    x, y = line["x"].to_numpy(), line["y"].to_numpy()
    np.testing.assert_allclose(distance(str(box.crs), (x[:-1], y[:-1]), (x[1:], y[1:])), 20, rtol=2e-3)


def test_a_profile_is_as_long_as_its_line_on_the_ground(box: GeoBox) -> None:
    ends = [box.affine @ (10.5, 10.5), box.affine @ (70.5, 50.5)]
    table = og.view.speed_profile(eastward(box), ends, spacing=100.0)[1]
    assert table["distance"].iloc[-1] == pytest.approx(distance(str(box.crs), *ends), rel=2e-3)
    assert table["distance"].diff().iloc[1:-1].tolist() == pytest.approx([100.0] * (len(table) - 2))
    assert table[["x", "y"]].iloc[-1].tolist() == pytest.approx(ends[1])


def test_a_margin_is_as_wide_on_the_ground(box: GeoBox) -> None:
    """But on the maps of the ice sheets, where 300 m are those of the map, 3 % off."""
    square = shapely.box(*(box.affine @ (40, 50)), *(box.affine @ (60, 30)))
    inside = masks.outlines(GeoSeries([square], crs=str(box.crs)), box, buffer=300.0).values
    columns = np.flatnonzero(inside[40])
    width = distance(str(box.crs), box.affine @ (columns[0], 40), box.affine @ (columns[-1] + 1, 40))
    side = distance(str(box.crs), box.affine @ (40, 40), box.affine @ (60, 40))
    assert width == pytest.approx(side + 600, abs=45)


def test_a_slope_is_steep_on_the_ground(box: GeoBox) -> None:
    axes = grid.coordinates(box)
    way = distance(str(box.crs), box.affine @ (0, 40), box.affine @ (100, 40)) / 100
    ramp = np.tile(way * np.arange(101.0), (81, 1))
    dem = xr.DataArray(ramp, {**axes, "spatial_ref": grid.mapping(box)}, ("y", "x"))
    np.testing.assert_allclose(masks.slope(dem, box), 45.0, atol=0.1)


def test_a_scale_bar_is_as_long_as_it_says(box: GeoBox) -> None:
    axes = style.new_figure(6, 6).add_subplot()
    style.decorate(axes, box, np.ones((4, 4), bool))
    halves = [p for p in axes.patches if isinstance(p, Rectangle) and str(p.get_gid()).startswith("scale_bar")]
    x, y = halves[0].get_xy()
    length = distance(str(box.crs), (x, y), (x + 2 * halves[0].get_width(), y))
    assert style.length_text(float(f"{length:.2g}")) in [text.get_text() for text in axes.texts]
    assert length == pytest.approx(float(f"{length:.1g}"), rel=3e-3)


def test_maps_in_feet_and_degrees_name_their_unit() -> None:
    for crs, corner, named in (("EPSG:2263", (1e6, 2e5), "1000 × US survey foot"), ("EPSG:4326", (10, 60), "degrees")):
        box = GeoBox((4, 4), Affine.translation(*corner) * Affine.scale(1e-4, -1e-4), crs)
        axes = style.new_figure(6, 6).add_subplot()
        style.decorate(axes, box, np.ones((4, 4), bool))
        assert f"({named})" in axes.get_xlabel()


def test_strain_rates_are_those_on_the_ground() -> None:
    noise = np.random.default_rng(0).normal(100, 3, (2, 60, 60))
    spreads = []
    for name, pixel in (("US survey feet", 300.0), ("UTM on its meridian", 300 * 1200 / 3937)):
        velocity = eastward(box_at(*PLACES[name], (60, 60), pixel))
        velocity = velocity.assign(vx=(("y", "x"), noise[0]), vy=(("y", "x"), noise[1])).expand_dims("mid_date")
        every = xr.ones_like(velocity["vx"][0], bool)
        spreads.append(glaft.metrics(velocity, every, every)["strain_xx"].iloc[0])
    assert spreads[0] == pytest.approx(spreads[1], rel=1e-6)


@pytest.mark.slow
def test_resolution_margin_and_cells_of_a_cube_are_metres_on_the_ground(moving: Callable[..., Any]) -> None:
    """On a map twice as large as the ground."""
    box = box_at(*PLACES["Web Mercator at 60 degrees"], (400, 400), 10.0)
    cube, _ = moving(grid=box)
    native = grid.geobox_of(cube).resolution.x
    assert native == 10.0
    assert grid.geobox_of(moving(grid=box, resolution=5.0)[0]).resolution.x == native  # 5.01 m: that of the scenes
    coarse = grid.geobox_of(moving(grid=box, resolution=20.0)[0])
    assert ground.pixel_size(coarse) == pytest.approx(20.0, rel=1e-3)
    area = shapely.box(*(box.affine @ (150, 250)), *(box.affine @ (250, 150)))
    area = GeoSeries([area], crs=str(box.crs)).to_crs(4326).iloc[0]
    plain, wide = (grid.geobox_of(moving(grid=box, aoi=area, buffer=b)[0]).shape.x for b in (0.0, 300.0))
    assert (wide - plain) * 5.01 == pytest.approx(600, abs=11)
    velocity = og.track(cube, og.make_pairs(cube), og.NCC(chip=32, search=4))
    assert pixel_size(og.grid.geobox_of(velocity)) == pytest.approx(40, abs=0.5)


def test_scenes_in_degrees_have_no_margin_in_metres(moving: Callable[..., Any]) -> None:
    degrees = GeoBox((400, 400), Affine(1e-4, 0, 10, 0, -1e-4, 60), "EPSG:4326")
    with pytest.raises(GridError, match=r"degrees are no lengths.*gdalwarp -t_srs EPSG:32632"):
        moving(grid=degrees, aoi=[10.01, 59.97, 10.02, 59.98], buffer=100.0)
