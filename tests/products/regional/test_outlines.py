"""Outlines as inventories and people save them: right areas and ids, or an error that names the cause."""

import zipfile

import geopandas as gpd
import numpy as np
import pyproj
import pytest
import shapely
from shapely import box

from ogive.errors import ParameterError
from ogive.products.regional.outlines import Outlines
from support import long

MONT_BLANC = "outlines/rgi7_alps_montblanc/Alpes_RGI7.shp"
SQUARE = box(6.9, 45.9, 6.92, 45.92)
SIDE = shapely.LineString(SQUARE.exterior.coords[:2])
ACROSS_180 = box(179.9, 71, 180.1, 71.1)


def frame(*shapes, crs=4326, **columns):
    return gpd.GeoDataFrame(columns or {"id": list("abcdef")[: len(shapes)]}, geometry=list(shapes), crs=crs)


def geodesic_km2(shape):
    return abs(pyproj.Geod(ellps="WGS84").geometry_area_perimeter(shape.segmentize(0.01))[0]) / 1e6


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "ids", "areas"),
    [
        ("rgi60_01_columbia/01_rgi60_Columbia.shp", "RGIId", "Area"),
        ("rgi60_17_exploradores/17_rgi60_glacier_outlines.gpkg", "RGIId", "Area"),
        ("rgi7_hintereisferner/rgi7c_hef.shp", "rgi_id", "area_km2"),
    ],
)
def test_files_of_the_rgi_give_their_own_ids_and_areas(data, name, ids, areas):
    table, theirs = Outlines(data / "outlines" / name).table, gpd.read_file(data / "outlines" / name)
    assert table["id"].tolist() == theirs[ids].tolist()
    # Version 6 rounds to 0.001 km2.
    np.testing.assert_allclose(table["area_km2"], theirs[areas], rtol=1e-3, atol=1e-3)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["rgi.zip", "rgi.parquet", "swiss.gpkg", *long("rgi.geojson", "rgi.fgb")])
def test_all_formats_give_the_same_glaciers(data, name, tmp_path):
    path, glaciers = tmp_path / name, gpd.read_file(data / MONT_BLANC)
    if path.suffix == ".zip":
        with zipfile.ZipFile(path, "w") as archive:
            for part in (data / MONT_BLANC).parent.glob("Alpes_RGI7.*"):
                archive.write(part, part.name)
    elif path.suffix == ".parquet":
        glaciers.to_parquet(path)
    else:
        (glaciers.to_crs(2056) if path.stem == "swiss" else glaciers).to_file(path)
    table = Outlines(path).table.set_index("id")
    assert len(table) == len(glaciers)
    np.testing.assert_allclose(table["area_km2"][glaciers["rgi_id"]], glaciers["area_km2"], rtol=1e-4)


@pytest.mark.parametrize(
    ("shape", "meant", "crs"),
    [
        (
            shapely.Polygon([(6.9, 45.9), (6.92, 45.92), (6.92, 45.9), (6.9, 45.92)]),
            box(6.9, 45.905, 6.92, 45.915),
            "EPSG:3035",
        ),
        (shapely.MultiPolygon([SQUARE, box(6.91, 45.9, 6.93, 45.92)]), box(6.9, 45.9, 6.93, 45.92), "EPSG:3035"),
        (shapely.GeometryCollection([SQUARE, shapely.Point(8, 46)]), SQUARE, "EPSG:3035"),
        (shapely.force_3d(SQUARE, 3000), SQUARE, "EPSG:3035"),
        (shapely.MultiPolygon([box(179.9, 71, 180, 71.1), box(-180, 71, -179.9, 71.1)]), ACROSS_180, "EPSG:6931"),
        (box(179.9, 71, -179.9, 71.1), ACROSS_180, "EPSG:6931"),
        (ACROSS_180, ACROSS_180, "EPSG:6931"),
        (box(286, -50, 286.1, -49.9), box(-74, -50, -73.9, -49.9), "EPSG:6932"),
        (box(-50, 68, -30, 78), box(-50, 68, -30, 78), "EPSG:6931"),
    ],
    ids=["bow tie", "overlap", "collection", "heights", "cut", "uncut", "beyond 180", "to 360", "long edges"],
)
def test_odd_polygons_keep_their_area_in_the_table_and_on_a_map(shape, meant, crs):
    outlines = Outlines(frame(shape))
    (projected,) = outlines.project(np.arange(1), crs)
    assert projected.is_valid
    assert projected.area / 1e6 == pytest.approx(geodesic_km2(meant), rel=1e-3)
    assert outlines.table["area_km2"].item() == pytest.approx(geodesic_km2(meant), rel=3e-3)


@pytest.mark.parametrize(
    ("shape", "crs"), [(box(-2e5, -2.5e6, 3e5, -1.5e6), 3413), (shapely.Point(0, 0).buffer(5e5), 3031)]
)
def test_ice_sheets_return_to_their_own_map_unchanged(shape, crs):
    outlines = Outlines(frame(shape, crs=crs))
    assert outlines.project(np.arange(1), f"EPSG:{crs}")[0].hausdorff_distance(shape) < 20
    inland = shape.centroid.buffer(1000)
    assert outlines.find_near(inland, f"EPSG:{crs}").tolist() == [0]


def test_features_without_an_area_are_left_out_with_a_warning(caplog):
    flat = shapely.Polygon([(6.9, 45.9), (6.92, 45.9), (6.91, 45.9)])
    outlines = Outlines(frame(shapely.Point(6, 45), SIDE, SQUARE, None, shapely.Polygon(), flat))
    assert outlines.table["id"].tolist() == ["c"]
    assert "5 features are no polygons" in caplog.text


@pytest.mark.parametrize(
    ("columns", "column", "ids"),
    [
        ({"name": ["x", "y"]}, None, ["1", "2"]),
        ({"name": ["x", "y"]}, "NAME", ["x", "y"]),
        ({"ID": [7.0, 12.0]}, None, ["7", "12"]),
        ({"id": [1, 2], "RGIId": [" 007", "=1+1"]}, None, ["007", "=1+1"]),
    ],
)
def test_ids_are_text_from_the_best_column(columns, column, ids):
    assert Outlines(frame(SQUARE, SQUARE, **columns), column).table["id"].tolist() == ids


@pytest.mark.parametrize(
    ("source", "column", "message"),
    [
        (frame(SQUARE, SQUARE, id=["a", " "]), None, "needs an id .found 1 have none"),
        (frame(SQUARE, SQUARE, id=[1, None]), None, "needs an id"),
        (frame(SQUARE, SQUARE, id=["a", "a "]), None, "must be unique .found a"),
        (frame(SQUARE), "name", "region.ids: must be a column.*one of id"),
        (frame(SQUARE, crs=None), None, "must name its coordinate system"),
        (frame(SQUARE, crs='LOCAL_CS["site",UNIT["metre",1]]'), None, "must lie on a map of the Earth"),
        (frame(box(3e5, 5e6, 4e5, 6e6)), None, "must lie on the Earth"),
        (frame(SIDE), None, "must hold polygons"),
        (frame(SQUARE).iloc[:0], None, "must hold polygons"),
        ("missing.gpkg", None, "must be an existing vector file"),
    ],
)
def test_wrong_outlines_are_refused(source, column, message):
    with pytest.raises(ParameterError, match=message):
        Outlines(source, column)


@pytest.mark.parametrize("suffix", [".gpkg", ".shp", ".geojson", ".zip", ".parquet"])
def test_an_empty_file_is_refused(suffix, tmp_path):
    (path := tmp_path / f"rgi{suffix}").touch()
    with pytest.raises(ParameterError, match=r"^region\.outlines"):
        Outlines(path)


def test_the_checksum_follows_the_shapes_but_not_their_order_or_ids():
    other = box(7, 46, 7.1, 46.1)
    assert Outlines(frame(SQUARE, other)).checksum == Outlines(frame(other, SQUARE, id=[1, 2])).checksum
    assert Outlines(frame(SQUARE, other)).checksum != Outlines(frame(SQUARE, other.buffer(0.001))).checksum


def test_of_several_surveys_the_nearest_counts_and_its_pieces_are_one_glacier():
    pieces = [box(6.9, 45.9, 6.91, 45.92), box(6.915, 45.9, 6.92, 45.92)]
    dates = ["1973-09-01", "2015-08-20", "2015-08-20"]
    surveys = frame(SQUARE.buffer(0.01), *pieces, glac_id=["G1"] * 3, src_date=dates)
    recent, old = (Outlines(surveys, year=year) for year in (2021.5, 1985.5))
    assert recent.table["id"].tolist() == old.table["id"].tolist() == ["G1"]
    assert recent.table["area_km2"].item() == pytest.approx(0.75 * geodesic_km2(SQUARE), rel=1e-3)
    assert old.table["area_km2"].item() > 2 * geodesic_km2(SQUARE)
    assert recent.checksum == old.checksum, "other years need no new matches"
    assert recent.hash_ice() != old.hash_ice()


def test_a_downloaded_folder_gives_its_glaciers_without_its_lakes(tmp_path):
    frame(SQUARE, rgi_id=["A"]).to_file(tmp_path / "glaciers.gpkg")
    frame(box(7, 46, 7.1, 46.1), rgi_id=["B"]).to_file(tmp_path / "lakes.gpkg")
    assert Outlines(tmp_path).table["id"].tolist() == ["A"]


def test_water_is_cut_out_and_a_glacier_that_is_all_water_is_dropped():
    outlines = Outlines(frame(box(6.93, 45.9, 6.94, 45.91), SQUARE))
    outlines.remove_water(frame(box(6.91, 45.8, 7, 46)).to_crs(32632).geometry.item(), "EPSG:32632")
    assert outlines.table["id"].tolist() == ["b"]
    assert outlines.table["area_km2"].item() == pytest.approx(geodesic_km2(SQUARE) / 2, rel=0.01)
    assert outlines.in_degrees(np.arange(1))[0].bounds[2] == pytest.approx(6.91, abs=1e-4)
