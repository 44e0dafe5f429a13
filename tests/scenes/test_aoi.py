"""Every way to name an area gives the same geometry; every mistake has its own message."""

import json
import os
import re
import shutil
from dataclasses import replace
from pathlib import Path

import geopandas as gpd
import pytest
import shapely
from hypothesis import given, settings
from hypothesis import strategies as st

from ogive import limits
from ogive.errors import OgiveError, SearchError
from ogive.scenes.aoi import read_aoi, resolve_aoi
from support import long

OUTLINES = "outlines"
BOX = (10.7, 46.7, 10.9, 46.9)
SQUARE = shapely.box(*BOX)


def feature(geometry):
    return {"type": "Feature", "properties": {}, "geometry": shapely.geometry.mapping(geometry)}


def collection(*geometries):
    return {"type": "FeatureCollection", "features": [feature(g) for g in geometries]}


@pytest.mark.parametrize(
    "aoi",
    [
        BOX,
        list(BOX),
        SQUARE,
        shapely.force_3d(SQUARE, 5.0),
        shapely.geometry.mapping(SQUARE),
        feature(SQUARE),
        collection(shapely.box(10.7, 46.7, 10.8, 46.9), shapely.box(10.8, 46.7, 10.9, 46.9)),
        json.dumps(feature(SQUARE)),
        gpd.GeoSeries([SQUARE], crs=4326),
        gpd.GeoDataFrame({"a": [1, 2]}, geometry=[SQUARE, None], crs=4326),
    ],
    ids=lambda a: type(a).__name__,
)
def test_same_area_in_every_form(aoi):
    found = resolve_aoi(aoi)
    assert found.equals(SQUARE)
    assert not found.has_z


@pytest.mark.parametrize("name", ["a.geojson", "a.gpkg", "a.shp"])
@pytest.mark.parametrize("kind", [str, Path])
def test_vector_files(name, kind, tmp_path):
    gpd.GeoDataFrame(geometry=[SQUARE], crs=4326).to_file(tmp_path / name)
    assert resolve_aoi(kind(tmp_path / name)).symmetric_difference(SQUARE).area < 1e-9


def test_map_projection_is_reprojected(tmp_path):
    utm = gpd.GeoSeries([SQUARE], crs=4326).to_crs(32632)
    assert utm.total_bounds.max() > 1e6
    assert resolve_aoi(utm).symmetric_difference(SQUARE).area < 1e-9
    utm.to_file(tmp_path / "utm.gpkg")
    assert resolve_aoi(tmp_path / "utm.gpkg").symmetric_difference(SQUARE).area < 1e-9


def test_antimeridian_box_is_split():
    found = resolve_aoi((179.0, 66.0, -178.0, 67.0))
    assert found.area == pytest.approx(3.0)
    assert found.intersects(shapely.Point(-179.5, 66.5))
    assert not found.intersects(shapely.Point(0, 66.5))


def square_km(area):
    return gpd.GeoSeries([area], crs=4326).to_crs(6933).area.iloc[0] / 1e6


POLE = shapely.Point(0, 0)


@pytest.mark.parametrize(
    ("shape", "crs", "truth"),
    [
        (shapely.box(345_000, 7_325_000, 405_000, 7_380_000), 32601, 3301),
        (shapely.box(595_000, 7_325_000, 655_000, 7_380_000), 32660, 3301),
        (shapely.Point(-1_448_000, 1_448_000).buffer(20_000), 3413, 1265),
        (shapely.box(-75_000, -75_000, 75_000, 75_000), 3031, 23_776),
        (POLE.buffer(50_000), 3413, 8336),
        (shapely.difference(POLE.buffer(500_000), POLE.buffer(300_000)), 3031, 529_200),
        (shapely.box(-300_000, -300_000, 300_000, 300_000), "+proj=laea +lat_0=-80 +lon_0=180", 360_000),
        (shapely.box(400_000, 5_100_000, 410_000, 5_110_000), 32632, 100),
    ],
    ids=["UTM 1N", "UTM 60N", "Wrangel", "South Pole", "North Pole", "ring round the pole", "Ross", "Alps"],
)
def test_a_map_across_180_degrees(shape, crs, truth):
    """An area stays as large as it is, and does not go round the Earth."""
    found = resolve_aoi(gpd.GeoSeries([shape], crs=crs))
    assert found.is_valid
    assert square_km(found) == pytest.approx(truth, rel=2e-3)
    assert resolve_aoi(found).equals(found)


ACROSS = shapely.union_all([shapely.box(179, 66, 180, 67), shapely.box(-180, 66, -178, 67)])


@pytest.mark.parametrize(
    "aoi",
    [
        feature(ACROSS),
        collection(shapely.box(179, 66, 180, 67), shapely.box(-180, 66, -178, 67)),
        feature(shapely.Polygon([(179, 66), (-178, 66), (-178, 67), (179, 67)])),
        feature(shapely.box(179, 66, 182, 67)),
        feature(shapely.box(-181, 66, -178, 67)),
        (179, 66, -178, 67),
        (179, 66, 182, 67),
        gpd.GeoSeries([shapely.Polygon([(179, 66), (-178, 66), (-178, 67), (179, 67)])], crs=4269),
    ],
    ids=["cut", "two", "jump", "beyond", "before", "box", "box beyond", "table"],
)
def test_degrees_across_180(aoi):
    """As GeoJSON cuts it there, and as programs leave it."""
    assert resolve_aoi(aoi).symmetric_difference(ACROSS).area < 1e-6


@pytest.mark.parametrize("box", [(-180, -90, 180, 90), (-180, 60, 180, 90), (-100, 60, 120, 80)])
def test_a_wide_box_stays_wide(box):
    """However often it is resolved."""
    found = resolve_aoi(resolve_aoi(box))
    assert found.bounds == box
    assert found.area == pytest.approx((box[2] - box[0]) * (box[3] - box[1]))


def test_all_layers_with_polygons_are_read(tmp_path):
    """Also in other coordinate systems; points beside them are no area."""
    path, east = tmp_path / "a.gpkg", shapely.box(12, 46, 12.5, 46.5)
    gpd.GeoDataFrame(geometry=[shapely.Point(0, 0)], crs=4326).to_file(path, layer="stakes")
    gpd.GeoDataFrame(geometry=[SQUARE], crs=4326).to_file(path, layer="2000", mode="a")
    gpd.GeoDataFrame(geometry=[east], crs=4326).to_crs(32632).to_file(path, layer="2020", mode="a")
    assert resolve_aoi(path).symmetric_difference(SQUARE.union(east)).area < 1e-9


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_geojson_edited_by_hand(encoding, tmp_path):
    """GDAL would leave out the second feature without a word."""
    path = tmp_path / "a.geojson"
    text = json.dumps(collection(shapely.box(10.7, 46.7, 10.8, 46.9), shapely.box(10.8, 46.7, 10.9, 46.9)))
    path.write_text("feature".join(text.rsplit("Feature", 1)), encoding=encoding)
    assert resolve_aoi(path).equals(SQUARE)
    path.write_text(text.replace("10.7", "null", 1), encoding=encoding)
    with pytest.raises(SearchError, match="cannot be parsed"):
        resolve_aoi(path)


def test_geojson_of_one_shape_or_in_another_system(tmp_path):
    path = tmp_path / "a.json"
    path.write_text(json.dumps(shapely.geometry.mapping(SQUARE)))
    assert resolve_aoi(path).equals(SQUARE)
    gpd.GeoSeries([SQUARE], crs=4326).to_crs(32632).to_file(path, driver="GeoJSON")
    assert resolve_aoi(path).symmetric_difference(SQUARE).area < 1e-9


def test_an_rgi_id_in_the_second_layer(tmp_path):
    for layer, name in (("a", "RGI60-11.00001"), ("b", "RGI60-11.00002")):
        frame = gpd.GeoDataFrame({"RGIId": [name]}, geometry=[SQUARE], crs=4326)
        frame.to_file(tmp_path / "a.gpkg", layer=layer, mode="a" if layer == "b" else "w")
    assert resolve_aoi("RGI60-11.00002", tmp_path / "a.gpkg").equals(SQUARE)


@pytest.mark.parametrize("text", ["8.00001 46.40000 " * 3000, f"POLYGON (({'8.1 46.4, ' * 3000}))", "x" * 10_000_001])
def test_a_pasted_outline_does_not_come_back(text):
    with pytest.raises(OgiveError) as caught:
        resolve_aoi(read_aoi(text))
    assert "Fix: " in str(caught.value)
    assert len(str(caught.value)) < 500


def test_decimal_commas_are_not_guessed():
    """They would make a box of Europe."""
    with pytest.raises(SearchError, match="decimal"):
        read_aoi("8,05 46,45")
    assert read_aoi("8,46,9,47") == read_aoi("8.0, 46.0\n9.0, 47.0") == (8, 46, 9, 47)


def test_a_huge_file_is_refused_unread(tmp_path):
    """20 million vertices take 16 bytes each."""
    path = tmp_path / "a.shp"
    path.touch()
    os.truncate(path, 16 * limits.AREA_VERTICES.most + 16)
    with pytest.raises(OgiveError, match=r"at most 20,000,000 vertices \(found 20,000,001\)"):
        resolve_aoi(path)


@pytest.mark.parametrize("name", ["ice/ice.shp", "ice", "ice.zip"])
def test_a_folder_and_a_zip_have_the_vertices_of_their_vector_files(name, tmp_path, monkeypatch):
    (tmp_path / "ice").mkdir()
    outline = SQUARE.segmentize(0.0008)  # about 1,000 vertices
    gpd.GeoSeries([outline], crs=4326).to_file(tmp_path / "ice/ice.shp")
    (tmp_path / "ice/image.tif").write_bytes(bytes(100_000))
    shutil.make_archive(tmp_path / "ice", "zip", tmp_path / "ice")
    monkeypatch.setattr(limits, "AREA_VERTICES", replace(limits.AREA_VERTICES, most=1100))
    assert resolve_aoi(tmp_path / name).bounds == pytest.approx(BOX)
    monkeypatch.setattr(limits, "AREA_VERTICES", replace(limits.AREA_VERTICES, most=900))
    with pytest.raises(SearchError, match="at most 900 vertices"):
        resolve_aoi(tmp_path / name)


def test_invalid_polygon_is_repaired():
    bow = shapely.Polygon([(0, 0), (1, 1), (1, 0), (0, 1)])
    assert not bow.is_valid
    found = resolve_aoi(bow)
    assert found.is_valid
    assert found.area == pytest.approx(0.5)


@pytest.mark.parametrize(
    ("aoi", "message"),
    [
        ((46.7, 100.0, 46.9, 101.0), "longitude comes first"),
        ((600000, 5100000, 610000, 5110000), "look like metres"),
        (shapely.box(600000, 5100000, 610000, 5110000), "look like metres"),
        ((10.9, 46.9, 10.7, 46.7), "south below north"),
        ((10.7, 46.7, 10.7, 46.9), "must have an area"),
        ((10.7, float("nan"), 10.9, 46.9), "must be finite"),
        (("a", 1, 2, 3), "must be four numbers"),
        ((1, 2, 3), "must be a box"),
        (7, "must be a box"),
        (None, "must be a box"),
        (shapely.Polygon(), "must not be empty"),
        (gpd.GeoSeries([], crs=4326), "must not be empty"),
        (gpd.GeoSeries([SQUARE]), "needs a coordinate system"),
        ({"type": "Polygon"}, "must be valid GeoJSON"),
        ('{"type": "Feature"', "must be valid GeoJSON"),
        ({"type": "FeatureCollection", "features": []}, "must not be empty"),
        ("nowhere.gpkg", "neither an RGI id nor .*file"),
        ("RGI60-1.1", "must be an RGI id"),
        ("RGI60-11.03643' OR '1'='1", "must be an RGI id"),
    ],
    ids=str,
)
def test_mistakes(aoi, message):
    with pytest.raises(SearchError, match=message):
        resolve_aoi(aoi)


def test_file_that_is_no_vector_file(tmp_path):
    (tmp_path / "a.gpkg").write_text("nothing")
    with pytest.raises(SearchError, match="must be a vector file"):
        resolve_aoi(tmp_path / "a.gpkg")


@pytest.mark.slow
@settings(deadline=None, derandomize=True, max_examples=50)
@given(
    st.floats(-179, 170),
    st.floats(-89, 80),
    st.floats(0.001, 9),
    st.floats(0.001, 9),
    st.sampled_from(["box", "json", "frame"]),
)
def test_bounds_are_kept(west, south, width, height, form):
    box = (west, south, west + width, south + height)
    geometry = shapely.box(*box)
    aoi = {"box": box, "json": feature(geometry), "frame": gpd.GeoSeries([geometry], crs=4326)}[form]
    assert resolve_aoi(aoi).bounds == pytest.approx(box)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("rgi_id", "path"),
    [
        ("RGI60-17.08409", "rgi60_17_exploradores"),
        ("RGI2000-v7.0-G-11-03116", "rgi7_hintereisferner/rgi7g_hef.shp"),
        ("RGI2000-v7.0-C-11-02192", "rgi7_hintereisferner"),
        *long(("RGI60-01.10689", "rgi60_01_columbia/01_rgi60_Columbia.shp"), ("RGI2000-v7.0-G-11-00630", ".")),
    ],
)
def test_real_rgi_outline(data, rgi_id, path):
    found = resolve_aoi(rgi_id, data / OUTLINES / path)
    assert found.is_valid
    # Area from the outline in an equal-area projection against the area that the inventory states.
    file = next(f for f in _files(data / OUTLINES / path) if rgi_id in _ids(f))
    row = gpd.read_file(file).set_index(_column(file)).loc[rgi_id]
    stated = row["Area"] if "Area" in row else row["area_km2"]
    centre = found.representative_point()
    laea = f"+proj=laea +lat_0={centre.y} +lon_0={centre.x}"
    assert gpd.GeoSeries([found], crs=4326).to_crs(laea).area.iloc[0] / 1e6 == pytest.approx(float(stated), rel=2e-3)


def _files(path):
    return (
        [path]
        if path.is_file()
        else [f for f in sorted(path.rglob("rgi*/*")) + sorted(path.glob("*")) if f.suffix in (".shp", ".gpkg")]
    )


def _column(file):
    return next(c for c in gpd.read_file(file, rows=1).columns if c in ("RGIId", "rgi_id"))


def _ids(file):
    return set(gpd.read_file(file)[_column(file)])


def test_rgi_id_in_a_table(data):
    frame = gpd.read_file(data / OUTLINES / "rgi60_15_everest/15_rgi60_glacier_outlines.gpkg")
    assert resolve_aoi("RGI60-15.03410", frame).equals(frame.set_index("RGIId").loc["RGI60-15.03410"].geometry)
    with pytest.raises(SearchError, match="need the column 'rgi_id'"):
        resolve_aoi("RGI2000-v7.0-G-15-00001", frame)


def test_unknown_rgi_id_names_file_count_and_neighbour(data):
    path = data / OUTLINES / "rgi7_alps_montblanc" / "Alpes_RGI7.shp"
    with pytest.raises(SearchError) as caught:
        resolve_aoi("RGI2000-v7.0-G-11-00639", path)
    assert re.search(r"162 outlines.*Alpes_RGI7\.shp", caught.value.rule)
    assert re.search(r"RGI2000-v7\.0-G-11-0063\d", caught.value.value)


def test_outlines_of_the_other_version_or_missing(data):
    with pytest.raises(SearchError, match=r"column 'RGIId' of RGI 6\.0"):
        resolve_aoi("RGI60-11.00001", data / OUTLINES / "rgi7_alps_montblanc")
    with pytest.raises(SearchError, match="ogive fetch outlines 11"):
        resolve_aoi("RGI60-11.00001", "/nowhere/rgi.gpkg")


@pytest.mark.slow
def test_real_file_without_crs(data):
    with pytest.raises(SearchError, match="needs a coordinate system"):
        resolve_aoi(data / OUTLINES / "st_elias_rock" / "StEliasMtn_utm7v_rock.gmt")
