"""Metres on the map against distances on the ellipsoid."""

import numpy as np
import pytest
import shapely
from affine import Affine
from odc.geo.geobox import GeoBox

from ogive.core import ground
from ogive.errors import GridError
from support.places import PLACES, box_at, distance


@pytest.mark.parametrize("place", PLACES)
def test_lengths_are_those_on_the_ellipsoid(place: str) -> None:
    """In eight directions, and also far from the places between which the scale is interpolated."""
    box = box_at(*PLACES[place])
    scale = ground.stretch(box)
    x, y = box.affine @ (0.5, 0.5)
    for angle in np.radians(np.arange(0, 360, 45)):
        dx, dy = 90 * np.cos(angle), 90 * np.sin(angle)
        measured = distance(str(box.crs), (x - dx / 2, y - dy / 2), (x + dx / 2, y + dy / 2))
        assert np.hypot(*ground.to_ground(scale[:, 0, 0], dx, dy)) == pytest.approx(measured, rel=1e-6)


@pytest.mark.parametrize("place", PLACES)
def test_scale_is_the_same_whichever_part_is_asked_for(place: str) -> None:
    box = box_at(*PLACES[place], shape=(300, 400), pixel=60.0)
    whole = ground.stretch(box)
    assert np.isfinite(whole).all()
    part = ground.stretch(box, slice(130, 211), slice(7, 398))
    np.testing.assert_array_equal(part, whole[:, 130:211, 7:398])


def test_pole_is_a_place_like_others() -> None:
    scale = ground.stretch(GeoBox((11, 11), Affine(500, 0, -2750, 0, -500, 2750), "EPSG:3413"))
    assert np.ptp(scale[0]) < 1e-6
    assert scale[0, 5, 5] == pytest.approx(1 / 0.969858, rel=1e-5)


def test_beyond_the_projection_there_is_no_ground() -> None:
    far = GeoBox((2, 2), Affine(1000, 0, 2e7, 0, -1000, 2e7), "EPSG:3035")
    assert np.isnan(ground.stretch(far)).all()


def test_vectors_return() -> None:
    scale = ground.stretch(box_at(*PLACES["equal area, far from its centre"]))
    assert (np.abs(scale[1]) > 1e-3).all()
    back = ground.to_map(scale, *ground.to_ground(scale, 3.0, -4.0))
    np.testing.assert_allclose(back, np.broadcast_to([[[3.0]], [[-4.0]]], (2, 40, 50)), rtol=1e-12)


@pytest.mark.parametrize(("place", "size"), [("UTM at the edge of its zone", 30.0), ("US survey feet", 9.144018)])
def test_pixels_of_true_maps_stay_round(place: str, size: float) -> None:
    assert ground.pixel_size(box_at(*PLACES[place])) == pytest.approx(size, rel=1e-7)


def test_pixels_of_the_web_map_are_smaller_than_they_say() -> None:
    box = box_at(*PLACES["Web Mercator at 60 degrees"])
    assert ground.pixel_size(box) == pytest.approx(15.03, abs=0.01)
    assert ground.on_map(100.0, box) == pytest.approx(199.6, abs=0.2)


def test_pixels_made_for_ice_sheets_are_what_is_asked_for() -> None:
    assert ground.on_map(30.0, box_at(*PLACES["polar north at 79 degrees"])) == 30.0


@pytest.mark.parametrize("place", ["Web Mercator at 60 degrees", "polar south at 85 degrees", "US survey feet"])
def test_places_on_a_line_are_evenly_spaced_on_the_ground(place: str) -> None:
    box = box_at(*PLACES[place])
    x0, y0 = box.affine @ (0, 0)
    line = shapely.LineString([(x0, y0), (x0 + 9000, y0), (x0 + 9000, y0 - 12000)])
    where, x, y, length = ground.places_along(line, 250.0, box)
    steps = distance(str(box.crs), (x[:-1], y[:-1]), (x[1:], y[1:]))
    corner = np.abs(steps - 250.0).argmax()
    np.testing.assert_allclose(np.delete(steps, corner), 250.0, rtol=2e-3)
    assert (np.diff(where) == 250.0).all()
    ways = (
        distance(str(box.crs), (x0, y0), (x0 + 9000, y0)),
        distance(str(box.crs), (x0 + 9000, y0), (x0 + 9000, y0 - 12000)),
    )
    assert length == pytest.approx(sum(ways), rel=2e-3)


@pytest.mark.parametrize(
    ("lon", "lat", "fitting"),
    [
        (10, 60, "EPSG:32632"),
        (-73.5, -49, "EPSG:32718"),
        (179.9, 60, "EPSG:32660"),
        (0, 88, "EPSG:3413"),
        (0, -85, "EPSG:3031"),
    ],
)
def test_degrees_are_refused_with_a_map_for_the_place(lon: float, lat: float, fitting: str) -> None:
    with pytest.raises(GridError, match=rf"degrees are no lengths.*{fitting}"):
        ground.pixel_size(GeoBox((4, 4), Affine(1e-4, 0, lon, 0, -1e-4, lat), "EPSG:4326"))
