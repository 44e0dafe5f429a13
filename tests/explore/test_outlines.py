"""Outlines on the map: those in view, within a bound, and exact when they are picked."""

import json
from dataclasses import replace
from pathlib import Path

import geopandas as gpd
import numpy as np
import pytest
import shapely

from ogive import limits
from ogive.errors import ParameterError, SearchError
from ogive.explore._session import Session
from ogive.explore._widgets.areas import AreaMap
from ogive.explore._widgets.outlines import Outlines
from ogive.explore.where import Where
from support.mirror import empty_home, make_inventory


@pytest.fixture(scope="module")
def region(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Four hundred round glaciers over six degrees, the eastern ones larger; saved in metres."""
    x, y = (side.ravel() for side in np.meshgrid(np.linspace(8, 14, 20), np.linspace(45, 48, 20)))
    discs = shapely.buffer(shapely.points(x, y), 0.01 + (x - 8) * 0.005, quad_segs=100)
    path = tmp_path_factory.mktemp("region") / "region.gpkg"
    gpd.GeoDataFrame({"area": np.ones(400)}, geometry=discs, crs=4326).to_crs(3035).to_file(path)
    return path


@pytest.mark.slow
def test_what_is_drawn_follows_the_view(region: Path) -> None:
    leaflet = AreaMap("test", "500px")
    outlines = Outlines(region, leaflet)
    leaflet.add(outlines.layer)
    leaflet.show_area(outlines.bounds)
    everything = outlines.layer.data["features"]
    assert len(everything) > 300
    assert sum(len(feature["geometry"]["coordinates"][0]) for feature in everything) < 20 * len(everything)
    leaflet.center, leaflet.zoom = (45.0, 14.0), 13
    (near,) = outlines.layer.data["features"]
    assert len(near["geometry"]["coordinates"][0]) > 40
    exact = shapely.geometry.shape(outlines.exact(near))
    assert exact.contains(shapely.Point(14, 45))
    assert shapely.get_num_coordinates(exact) > 390
    assert exact.symmetric_difference(shapely.geometry.shape(near["geometry"])).area < 0.01 * exact.area
    leaflet.center = (10.0, 14.0)
    assert json.loads(json.dumps(outlines.layer.data, allow_nan=False))["features"] == []


def test_of_too_many_the_largest_are_drawn(region: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "DRAWN", replace(limits.DRAWN, most=40))
    leaflet = AreaMap("test", "500px")
    leaflet.center, leaflet.zoom = (46.5, 11.0), 7
    drawn = Outlines(region, leaflet).layer.data["features"]
    assert len(drawn) == 40
    assert min(shapely.geometry.shape(feature["geometry"]).bounds[0] for feature in drawn) > 13


@pytest.mark.slow
def test_a_picked_outline_without_an_id_is_taken_as_the_file_has_it(region: Path) -> None:
    where = Where(Session(), outlines=region)
    assert where.drawn_outlines is not None
    feature = where.drawn_outlines.layer.data["features"][0]
    where.on_pick(feature=feature)
    assert shapely.get_num_coordinates(where.session.aoi) > 390


def test_outlines_without_a_place(tmp_path: Path) -> None:
    gpd.GeoDataFrame(geometry=[shapely.box(0, 0, 1, 1)], crs=4326).to_file(tmp_path / "a.shp")
    (tmp_path / "a.prj").unlink()
    with pytest.raises(SearchError, match="coordinate system"):
        Outlines(tmp_path / "a.shp", AreaMap("test", "500px"))


@pytest.mark.slow
def test_a_clicked_glacier_survives_set_area(region: Path) -> None:
    where = Where(Session(), outlines=region)
    where.on_pick(feature=where.drawn_outlines.layer.data["features"][0])
    glacier = where.session.aoi
    click = {"event": "interaction", "type": "click", "coordinates": [glacier.centroid.y, glacier.centroid.x]}
    where.map._handle_leaflet_event(where.map, click, [])
    where.button.click()
    assert (where.session.aoi, where.notice.text) == (glacier, "")


@pytest.mark.slow
def test_glaciers_are_found_by_name(tmp_path: Path) -> None:
    names = ["FR4N01235A08 dArgentiere", "Oberaletsch", "Großer Aletschgletscher", None]
    shapes = [shapely.box(6 + k, 46.6, 6.1 + k, 46.7 + k / 10) for k in range(4)]
    gpd.GeoDataFrame({"glac_name": names}, geometry=shapes, crs=4326).to_file(tmp_path / "alps.gpkg")
    where = Where(Session(), outlines=tmp_path / "alps.gpkg")
    where.text.value = "Glacier d'Argentière"
    assert where.text.value == "d'Argentiere"
    where.text.value = "letsch"
    assert where.session.aoi.equals(shapes[0])
    assert [name for name, _ in where.matches.options] == [names[2], names[1]]
    where.matches.index = 0
    assert where.session.aoi.equals(shapes[2])
    assert "Nearest country: Switzerland" in where.told.value
    where.text.value = "Oberaletschgletscher"
    assert where.session.aoi.equals(shapes[1])
    where.text.value = "Aletsch"
    assert where.session.aoi.equals(shapes[2])
    assert [name for name, _ in where.matches.options] == [names[2], names[1]]
    where.text.value = "Baltoro"
    assert "neither a file nor a name" in where.notice.text


def test_without_a_file_names_are_those_of_the_fetched_outlines(tmp_path: Path) -> None:
    with empty_home(tmp_path) as cache:
        session = Session()
        session.configure()
        where = Where(session)
        where.text.value = "Baltoro"
        assert "ogive fetch outlines" in where.notice.text
        cache.mkdir(parents=True)
        make_inventory({"RGI60-11.01450": None}).to_file(cache / "alps.gpkg")
        where.text.value = "Aletsch"
    assert where.session.config.search.aoi == "RGI60-11.01450"


def test_coasts_are_drawn_from_afar_and_tiles_only_on_request() -> None:
    where = Where(Session())
    where.map.set_state({"left": 0, "right": 800, "top": 0, "bottom": 600})
    assert [layer.name for layer in where.map.layers] == ["land"]
    where.map.set_state({"zoom": 12, "left": 8000, "right": 8800})
    assert where.map.layers == ()
    where.background.value = "relief"  # without a browser nothing is fetched
    assert where.map.attribution_control
    assert "OpenTopoMap" in where.map.layers[0].attribution
    with pytest.raises(ParameterError, match="relief, imagery or the address"):
        Where(Session(), basemap="hills")
