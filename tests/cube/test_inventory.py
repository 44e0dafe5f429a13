"""Inventories give the ice as they are downloaded: with several surveys, layers and files."""

import zipfile
from unittest import mock

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely
import xarray as xr
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.cube import _inventory
from ogive.cube._inventory import read_inventory
from ogive.errors import MaskError
from ogive.scenes._places.outlines import list_outline_layers, name_layer

LEFT, BOTTOM = 420_000, 5_150_000
GRID = GeoBox.from_bbox((LEFT, BOTTOM, LEFT + 4000, BOTTOM + 4000), "EPSG:32632", resolution=100)


def box(west, south, east, north):
    """A box whose sides are given in cells."""
    return shapely.box(LEFT + 100 * west, BOTTOM + 100 * south, LEFT + 100 * east, BOTTOM + 100 * north)


def table(*shapes, **columns):
    return gpd.GeoDataFrame(columns, geometry=list(shapes), crs=32632)


def images_of(year):
    return xr.Dataset(coords={**og.grid.georeference(GRID), "time": pd.to_datetime([f"{year}-07-01", f"{year}-09-01"])})


def count_ice(source, grid=GRID):
    return int(og.masks.ice(source, grid).sum())


GLACIER, NEIGHBOUR, DEBRIS = box(10, 10, 20, 30), box(20, 10, 25, 20), box(10, 10, 13, 15)
LINE, PIN = shapely.LineString(GLACIER.exterior.coords[:2]), GLACIER.centroid


@pytest.fixture
def glims(tmp_path):
    """One glacier in 1850 and 2003. By 2016 it has lost a tributary, which has an id of its own, and lies in two."""
    surveys = table(
        *(box(5, 5, 30, 35), box(10, 5, 20, 30), box(10, 15, 20, 30), box(10, 10, 20, 12), box(25, 25, 28, 30), DEBRIS),
        glac_id=["G1", "G1", "G1", "G1", "G2", "G1"],
        src_date=[f"{year}-09-01T00:00:00" for year in (1850, 2003, 2016, 2016, 2016, 2003)],
        line_type=["glac_bound"] * 5 + ["debris_cov"],
    )
    surveys.to_crs(4326).to_file(path := tmp_path / "glims_polygons.shp")
    return path


@pytest.mark.slow
@pytest.mark.parametrize(("year", "cells"), [(1900, 750), (2000, 250 + 15), (2022, 150 + 20 + 15), (None, 185)])
def test_the_survey_nearest_to_the_images_is_the_ice(glims, year, cells):
    grid = GRID if year is None else images_of(year)
    assert count_ice(glims, grid) == cells
    assert count_ice(gpd.read_file(glims), grid) == cells
    assert og.masks.stable(grid, ice=glims, buffer=0.0).sum() == 1600 - cells


def test_a_survey_under_another_id_gives_way_but_not_to_a_speck():
    old, speck = box(5, 5, 30, 35), box(6, 6, 8, 8)
    assert count_ice(table(old, GLACIER, NEIGHBOUR, glac_id=["A", "B", "C"], year=[1850, 2016, 2016])) == 250
    assert count_ice(table(old, speck, glac_id=["A", "B"], year=[2000, 2016])) == 750


@pytest.mark.long
def test_neighbours_of_different_dates_stay(data):
    outlines = gpd.read_file(data / "outlines/rgi60_17_exploradores/17_rgi60_glacier_outlines.gpkg").to_crs(32718)
    outlines["BgnDate"] = [f"{1990 + k % 7}9999" for k in range(len(outlines))]
    grid = GeoBox.from_bbox(tuple(outlines.total_bounds), "EPSG:32718", resolution=200)
    assert read_inventory(outlines, grid).others.empty


@pytest.mark.slow
@pytest.mark.parametrize("form", ["folder", "layers", "zip"])
def test_the_swiss_inventory_gives_its_glaciers(tmp_path, form):
    layers = {"debriscover": DEBRIS, "centerlines": LINE, "glaciers": GLACIER, "locations": PIN}
    (folder := tmp_path / "sgi").mkdir()
    for name, shape in layers.items():
        rows = table(shape, **{"sgi-id": ["B36-99"], "name": ["Testgletscher"]}).to_crs(2056)
        rows.to_file(folder / f"SGI_2016_{name}.shp")
        rows.to_file(tmp_path / "sgi.gpkg", layer=f"SGI_2016_{name}")
    with zipfile.ZipFile(tmp_path / "sgi.zip", "w") as archive:
        for file in folder.iterdir():
            archive.write(file, file.name)
    (folder / "._SGI_2016_glaciers.shp").write_bytes(b"\0\5\26\7")
    source = {"folder": folder, "layers": tmp_path / "sgi.gpkg", "zip": tmp_path / "sgi.zip"}[form]
    assert count_ice(source) == 200
    assert len(read_inventory(source, GRID).glaciers) == 1


def test_a_part_under_an_unknown_name_is_no_glacier_of_its_own(tmp_path):
    table(DEBRIS, sgi_id=["B1"]).to_file(tmp_path / "a_schutt.shp")
    table(GLACIER, sgi_id=["B1"]).to_file(tmp_path / "b.shp")
    assert read_inventory(tmp_path, GRID).glaciers.area.tolist() == [GLACIER.area]


def test_the_regions_of_the_rgi_are_joined_without_its_other_files(tmp_path):
    table(GLACIER, rgi_id=["RGI2000-v7.0-G-13-00001"]).to_file(tmp_path / "G-13.shp")
    table(NEIGHBOUR, rgi_id=["RGI2000-v7.0-G-14-00001"]).to_crs(4326).to_file(tmp_path / "G-14.shp")
    table(GLACIER | NEIGHBOUR, rgi_id=["RGI2000-v7.0-C-13-00001"]).to_file(tmp_path / "C-13.shp")
    table(box(0, 0, 40, 40), o1region=["13"]).to_file(tmp_path / "o1regions.shp")
    (tmp_path / "G-13-attributes_metadata.json").write_text('{"rgi_id": {"datatype": "str"}}')
    assert sorted(read_inventory(tmp_path, GRID).glaciers["rgi_id"].str[13:]) == ["G-13-00001", "G-14-00001"]


@pytest.mark.parametrize(
    ("names", "kept"),
    [
        (["ice", "rock", "lakes", "study_area"], 1),
        (["Lake_Clark_glaciers", "glacier_lakes", "sea_ice", "iceFree"], 1),
        (["Main", "Neighbours", "StableGround"], 2),
        (["rock"], 1),
    ],
)
def test_layers_are_told_by_their_names(tmp_path, names, kept):
    for name in names:
        table(GLACIER).to_file(tmp_path / "project.gpkg", layer=name)
    found = [name_layer(source) for source in list_outline_layers(tmp_path / "project.gpkg")]
    assert found == ([f"project.gpkg ({name})" for name in names[:kept]] if len(names) > 1 else ["project.gpkg"])


def test_drawn_outlines_that_overlap_both_count():
    assert count_ice(table(GLACIER, box(15, 10, 25, 30), Name=["Untitled Polygon"] * 2)) == 300


def test_pins_and_paths_beside_an_outline_are_left_out_but_alone_refused(tmp_path):
    assert count_ice(table(PIN, LINE, GLACIER.exterior, shapely.GeometryCollection([PIN, NEIGHBOUR]))) == 250
    table(PIN, LINE).to_file(path := tmp_path / "pins.gpkg")
    with pytest.raises(MaskError, match=r"pins\.gpkg.*must hold polygons or closed lines"):
        count_ice(path)


@pytest.mark.long
def test_real_inventories_lose_no_glacier(data):
    for path in ("imagery/rhone_as_published/outlines/rgi_copy.shp", "outlines/rgi7_alps_montblanc/Alpes_RGI7.shp"):
        outlines = gpd.read_file(data / path).to_crs(32632)
        grid = GeoBox.from_bbox(tuple(outlines.total_bounds), "EPSG:32632", resolution=250)
        np.testing.assert_array_equal(og.masks.ice(data / path, grid), og.masks.outlines(data / path, grid))


def test_a_file_is_read_once_until_it_changes_and_callers_get_copies(tmp_path, monkeypatch):
    table(GLACIER, name=["old"]).to_file(path := tmp_path / "ice [1].shp")
    monkeypatch.setattr(_inventory, "read_frame", reader := mock.Mock(wraps=_inventory.read_frame))
    spoilt = read_inventory(path, GRID).glaciers
    spoilt.loc[0, ["name", "geometry"]] = "spoilt", DEBRIS
    assert read_inventory(path, GRID).glaciers["name"].tolist() == ["old"]
    assert count_ice(path) == 200
    assert reader.call_count == 1
    attributes = path.with_suffix(".dbf")
    attributes.write_bytes(attributes.read_bytes().replace(b"old", b"new"))
    assert read_inventory(path, GRID).glaciers["name"].tolist() == ["new"]
    table(NEIGHBOUR, name=["new"]).to_file(path)
    assert count_ice(path) == 50
