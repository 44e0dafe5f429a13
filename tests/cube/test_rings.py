"""Outlines that are drawn as lines give the same ice as polygons, for masks, places, searches and regions."""

import geopandas as gpd
import numpy as np
import pytest
import shapely
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.errors import MaskError, ParameterError
from ogive.products.regional.outlines import Outlines
from ogive.scenes.aoi import resolve_aoi

X, Y = 420_000, 5_150_000
GRID = GeoBox.from_bbox((X, Y, X + 4000, Y + 4000), "EPSG:32632", resolution=100)
CORNERS = [(500, 500), (3500, 500), (3500, 3500), (500, 3500), (500, 500)]


def line(*points):
    return shapely.LineString(np.add(points, (X, Y)))


def ring(low, high):
    return shapely.box(X + low, Y + low, X + high, Y + high).exterior


def table(*shapes, **columns):
    return gpd.GeoDataFrame(columns, geometry=list(shapes), crs=32632)


SIDES = [line(*CORNERS[k : k + 2]) for k in range(4)]
ISLAND = ring(1000, 2000)


@pytest.mark.slow
@pytest.mark.parametrize("crs", [32632, 4326])
@pytest.mark.parametrize(
    "lines",
    [
        [shapely.MultiLineString(SIDES), ISLAND],
        [ISLAND, SIDES[2], SIDES[0].reverse(), SIDES[3], SIDES[1], SIDES[1]],
        [line(*CORNERS[:4], (500, 503)), ISLAND],
        [line(*CORNERS[:4], (498, 497)), ISLAND],
        [*(shapely.affinity.scale(side, 0.998, 0.998) for side in SIDES), ISLAND],
    ],
    ids=["parts", "rows", "gap", "overshoot", "gaps"],
)
def test_lines_that_meet_enclose_the_ice_around_its_islands(lines, crs, tmp_path):
    table(*lines).to_crs(crs).to_file(path := tmp_path / "outline.geojson")
    assert og.masks.ice(path, GRID).sum() == og.masks.outlines(path, GRID).sum() == 800
    assert og.areas.read_places(path, GRID).area.sum() == pytest.approx(8e6, rel=0.01)
    assert gpd.GeoSeries([resolve_aoi(path)], crs=4326).to_crs(32632).area[0] == pytest.approx(8e6, rel=0.01)
    assert Outlines(path).table["area_km2"].sum() == pytest.approx(8, rel=0.01)


def test_ice_within_an_island_is_ice_and_a_later_survey_is_no_island():
    assert og.masks.ice(table(ring(500, 3500), ISLAND, ring(1200, 1400)), GRID).sum() == 804
    assert og.masks.ice(table(ring(500, 3500), ring(600, 3400), year=[1850, 2016]), GRID).sum() == 784


def test_two_glaciers_may_share_their_divide():
    halves = [line(*CORNERS[:3]), line(*CORNERS[2:]), line(CORNERS[0], CORNERS[2])]
    assert og.masks.ice(table(*halves), GRID).sum() == 900


def test_a_grid_in_the_middle_of_an_outline_is_all_ice(tmp_path):
    table(*SIDES).to_file(path := tmp_path / "shelf.shp")
    assert og.masks.outlines(path, GRID[15:20, 15:20]).all()


@pytest.mark.parametrize("lines", [[line(*CORNERS[:4], (500, 700))], SIDES[:3], SIDES[::2]], ids=["gap", "U", "walls"])
def test_an_outline_that_stays_open_is_refused(lines):
    with pytest.raises(MaskError, match=r"open lines.*\(42\d+, 515\d+\).*let their ends meet"):
        og.masks.ice(table(*lines, ISLAND), GRID)
    with pytest.raises(ParameterError, match="open lines"):
        Outlines(table(*lines, ISLAND))


def test_a_centreline_is_passed_over_and_a_path_is_named(caplog):
    assert og.masks.ice(table(*SIDES, line((500, 500), (2000, 3000), (2000, 3600))), GRID).sum() == 900
    assert not caplog.text
    assert og.masks.ice(table(*SIDES, line((100, 100), (100, 900))), GRID).sum() == 900
    assert "1 open lines" in caplog.text


def test_gates_with_their_own_names_stay_lines():
    places = og.areas.read_places(table(*SIDES, name=["south", "east", "north", "west"]), GRID)
    assert places.geom_type.tolist() == ["LineString"] * 4


def circle(jitter, count=120_000):
    radius = 200 + np.random.default_rng(0).uniform(-jitter, jitter, count)
    points = radius * np.exp(2j * np.pi * np.arange(count) / count)
    return table(shapely.Polygon(np.c_[X + 2000 + points.real, Y + 2000 + points.imag]))


@pytest.mark.slow
@pytest.mark.parametrize("jitter", [0, 3])
def test_an_outline_of_very_many_vertices_is_simplified(jitter):
    (outline,) = og.areas.read_places(circle(jitter), GRID).geometry
    assert shapely.get_num_coordinates(outline) < 1500
    assert outline.area == pytest.approx(np.pi * 200**2, rel=0.04)
    assert og.masks.stable(GRID, ice=circle(jitter), buffer=300.0).sum() == 1600 - 80


@pytest.mark.slow
def test_a_scribble_is_refused():
    with pytest.raises(MaskError, match=r"zigzags.*20,001 vertices"):
        og.masks.ice(
            table(shapely.Polygon(np.random.default_rng(0).uniform((X, Y), (X + 300, Y + 300), (20_000, 2)))), GRID
        )
