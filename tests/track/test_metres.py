"""Velocities are metres on the ground on every map: against distances on the ellipsoid."""

from collections.abc import Callable
from typing import Any

import numpy as np
import pytest
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.core import ground
from ogive.core.grid import geobox_of
from ogive.errors import GridError, ParameterError
from ogive.track.tile import try_tile
from support import long
from support.backends import Uniform
from support.places import PLACES, box_at, distance

RIGHT, DOWN = 3.0, -2.0


def matched(moving: Callable[..., Any], box: GeoBox, **options: Any) -> Any:
    cube, _ = moving(dates=("2021-07-01", "2021-07-31"), grid=box)
    return og.track(cube, og.make_pairs(cube), Uniform(DOWN, RIGHT), **options)


@pytest.mark.slow
@pytest.mark.parametrize("place", PLACES)
def test_a_displacement_in_pixels_is_its_length_on_the_ellipsoid(moving: Callable[..., Any], place: str) -> None:
    velocity = matched(moving, box_at(*PLACES[place], shape=(80, 96))).compute()
    x, y = (axis.ravel() for axis in np.meshgrid(velocity["x"], velocity["y"]))
    dx, dy = 30 * RIGHT / 2, -30 * DOWN / 2
    length = distance(str(geobox_of(velocity).crs), (x - dx, y - dy), (x + dx, y + dy))
    np.testing.assert_allclose(velocity["v"].values.ravel(), length * 365 / 30, rtol=2e-6)
    np.testing.assert_allclose(np.hypot(velocity["vx"], velocity["vy"]), velocity["v"], rtol=1e-6)
    # The ice goes where it goes on the map.
    angle = np.degrees(np.arctan2(velocity["vy"], velocity["vx"]) - np.arctan2(-DOWN, RIGHT))
    assert np.abs(angle).max() < (0.01 if "equal area" not in place and "Web" not in place else 3)
    assert velocity.attrs["lengths"] == "ground"


@pytest.mark.slow
@pytest.mark.parametrize("place", ["polar north at 79 degrees", *long("Web Mercator at 60 degrees")])
def test_every_tiling_gives_the_same_bytes(moving: Callable[..., Any], place: str) -> None:
    box = box_at(*PLACES[place], shape=(200, 264), pixel=60.0)
    whole, tiled = (matched(moving, box, tile=tile).compute() for tile in (64, 7))
    for name in whole.data_vars:
        assert whole[name].values.tobytes() == tiled[name].values.tobytes(), name
    assert np.unique(whole["vx"]).size > 20
    cube, _ = moving(dates=("2021-07-01", "2021-07-31"), grid=box)
    x, y = float(whole["x"][20]), float(whole["y"][11])
    tried = try_tile(cube, og.make_pairs(cube), Uniform(DOWN, RIGHT), x=x, y=y, cells=6)
    there = whole.sel(y=tried["y"], x=tried["x"])
    for name in whole.data_vars:
        assert tried[name].values.tobytes() == there[name].values.tobytes(), name


@pytest.mark.parametrize(
    ("place", "side", "sigma"),
    [
        ("UTM at the edge of its zone", 960, 30.0),
        ("polar north at 79 degrees", 960, 30.0),
        ("Web Mercator at 60 degrees", 481, 15.03),
        ("US survey feet", 293, 9.144),
    ],
)
def test_chips_and_expected_errors_are_as_large_as_on_the_ground(
    moving: Callable[..., Any], place: str, side: int, sigma: float
) -> None:
    cube, _ = moving(dates=("2021-07-01", "2021-07-31"), grid=box_at(*PLACES[place], shape=(80, 96)))
    kernel = Uniform(DOWN, RIGHT)
    velocity = og.track(cube, og.make_pairs(cube), kernel).compute()
    assert velocity["chip_size_width"].values.max() == pytest.approx(side, abs=1)
    assert velocity["chip_size_height"].values.max() == pytest.approx(side, abs=1)
    expected = sigma * np.hypot(0.1, 0.2) * 365 / 30
    assert float(velocity["vx_error"][0]) == pytest.approx(expected, rel=1e-3)


@pytest.mark.slow
def test_a_prior_is_in_metres_on_the_ground(moving: Callable[..., Any]) -> None:
    """On a map twice as large as the ground: a search of 3 px round the truth, which lies 9 px away."""
    box = box_at(*PLACES["Web Mercator at 60 degrees"], shape=(240, 264), pixel=10.0)
    cube, _ = moving(dates=("2021-07-01", "2021-07-11"), vy=6.0, vx=-9.0, grid=box)
    truth = [distance("EPSG:3857", box.affine @ (100, 100), box.affine @ to) for to in ((99.1, 100), (100, 99.4))]
    vx, vy = -365 * truth[0], 365 * truth[1]
    kernel = og.NCC(chip=32, search=3, step=8)
    found = og.track(cube, og.make_pairs(cube), kernel, prior=(vx, vy)).compute()
    good = found["flag"].values == 0
    assert good.mean() > 0.3
    assert np.median(found["vx"].values[good]) == pytest.approx(vx, abs=6)
    assert np.median(found["vy"].values[good]) == pytest.approx(vy, abs=6)


@pytest.mark.slow
def test_metres_of_the_map_continue_stores_that_were_begun_with_them(moving: Callable[..., Any]) -> None:
    velocity = matched(moving, box_at(*PLACES["polar north at 79 degrees"], shape=(80, 96)), lengths="map").compute()
    assert velocity.attrs["lengths"] == "map"
    assert np.unique(velocity["vx"]).tolist() == [np.float32(30 * 365 / 30) * np.float32(RIGHT)]
    with pytest.raises(ParameterError, match=r'lengths: .*"ground" or "map"'):
        matched(moving, box_at(*PLACES["US survey feet"], shape=(80, 96)), lengths="feet")


@pytest.mark.parametrize(("place", "unit"), [("US survey feet", "0.305"), ("Web Mercator at 60 degrees", "0.501")])
def test_stores_with_wrong_velocities_are_not_continued(moving: Callable[..., Any], place: str, unit: str) -> None:
    with pytest.raises(GridError, match=rf"one is {unit} m\).* Fix: match again"):
        matched(moving, box_at(*PLACES[place], shape=(80, 96)), lengths="map")


@pytest.mark.slow
def test_degrees_are_refused_and_the_cure_works(moving: Callable[..., Any]) -> None:
    degrees = GeoBox((240, 440), Affine(1e-4, 0, 10.0, 0, -1e-4, 60.0), "EPSG:4326")
    cube, reader = moving(dates=("2021-07-01", "2021-07-31"), grid=degrees)
    with pytest.raises(GridError, match=r"degrees are no lengths.*to_crs\(\"EPSG:32632\"\)"):
        og.track(cube, og.make_pairs(cube), Uniform(DOWN, RIGHT))
    assert reader.count == 0
    cured = og.grid.geobox_of(cube).to_crs("EPSG:32632")
    again, _ = moving(dates=("2021-07-01", "2021-07-31"), grid=cured)
    velocity = og.track(again, og.make_pairs(again), Uniform(DOWN, RIGHT)).compute()
    pixel = ground.pixel_size(cured)
    assert float(velocity["v"].max()) == pytest.approx(pixel * np.hypot(RIGHT, DOWN) * 365 / 30, rel=1e-3)
