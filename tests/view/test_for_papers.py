"""Figures and exports for a paper: periods, forms of places, clipping, print, GIS files, pictures without a place."""

import re

import geopandas as gpd
import numpy as np
import pandas as pd
import pyogrio
import pyproj
import pytest
import rasterio
import shapely
import xarray as xr
from affine import Affine
from matplotlib.colors import LogNorm
from odc.geo.geobox import GeoBox
from PIL import Image
from scipy.ndimage import gaussian_filter

import ogive as og
from ogive import export, flags, view
from ogive.core import grid, ground
from ogive.products import _gis
from ogive.scenes.local import _make_local_crs
from ogive.view import maps
from support.dots import read_dotted

BOX = GeoBox((40, 60), Affine(100, 0, 498_000, 0, -100, 5_002_000), "EPSG:32632")
ICE = gpd.GeoDataFrame({"name": ["ice"]}, geometry=[shapely.box(499_000, 4_999_000, 501_000, 5_000_000)], crs=32632)
EDGES = np.array(["2018-01-01", "2019-01-01", "2020-01-01"], "M8[ns]")


def make_series(box=BOX):
    """Two years: 100 m/yr to the south-east, then 150 m/yr west of column 20. One cell of the first is flagged."""
    speed = np.full((2, *box.shape), 100, np.float32)
    speed[1, :, :20] = 150
    flag = np.zeros(speed.shape, np.uint16)
    flag[0, 0, 0] = flags.OUTLIER
    fields = {"vx": 0.6 * speed, "vy": -0.8 * speed, "v": speed, "flag": flag}
    fields |= dict.fromkeys(("vx_error", "vy_error", "v_error"), np.full_like(speed, 2))
    times = {"time": EDGES[:-1] + np.diff(EDGES) / 2, "time_bnds": (("time", "bnds"), np.c_[EDGES[:-1], EDGES[1:]])}
    return xr.Dataset({name: (("time", "y", "x"), a) for name, a in fields.items()}, grid.georeference(box) | times)


@pytest.fixture
def ice_file(tmp_path):
    ICE.to_crs(4326).to_file(tmp_path / "ice.gpkg")
    return tmp_path / "ice.gpkg"


def test_titles_state_the_period_not_the_centres():
    series = make_series()
    assert maps.time_text(series, None) == "median of 2 time windows, 2018-01-01 to 2020-01-01"
    assert (
        maps.time_text(series, 1) == maps.time_text(series.isel(time=1), None) == "2019-01-01 to 2020-01-01 (365 days)"
    )
    assert maps.time_text(series[["vx", "vy"]], 0) == "centred on 2018-07-02"
    dates = {name: (("y", "x"), np.full((40, 60), EDGES[k])) for k, name in enumerate(("first_date", "last_date"))}
    mosaic = series[["vx", "vy"]].mean("time").assign(dates)
    assert maps.time_text(mosaic, None) == "mosaic of pairs, 2018-01-01 to 2019-01-01"
    title = view.difference_map(series.isel(time=1), series.isel(time=0)).axes[0].get_title()
    assert title.startswith("2019-01-01 to 2020-01-01\nminus 2018-01-01 to 2019-01-01\nmedian")


def test_a_change_between_two_years_dots_what_is_not_significant():
    figure = view.difference_map(make_series(), before=2018, after="2019")
    (change,) = (np.ma.filled(image.get_array(), np.nan) for image in figure.axes[0].images)
    assert change[1:, :20] == pytest.approx(50, abs=0.1)
    assert not read_dotted(figure)[:, :20].any()
    assert read_dotted(figure)[:, 20:].all()


@pytest.mark.slow
def test_paths_and_dates_as_text(tmp_path):
    series = make_series().assign_attrs(kind="series", schema_version=grid.SCHEMA_VERSION)
    path = export.to_netcdf(series, tmp_path / "a.nc")
    title = view.difference_map(path, path, when="2019-06-01").axes[0].get_title()
    assert title.startswith("2019-01-01 to 2020-01-01\nminus 2019-01-01")
    assert view.plot_series(path, (498_550, 5_000_050)).axes[0].lines[0].get_ydata() == pytest.approx([100, 150])
    with rasterio.open(export.to_geotiff(path, tmp_path / "a.tif", when="2019", all_dates=True)) as file:
        assert file.descriptions == ("2019-01-01 to 2020-01-01",)


@pytest.mark.slow
def test_lines_in_any_form_give_the_same_profile(tmp_path):
    series, ends = make_series(), [(498_550, 5_000_050), (501_550, 5_000_050)]
    drawn = gpd.GeoDataFrame(geometry=[shapely.LineString(ends)], crs=32632).to_crs(3413)
    drawn.to_file(tmp_path / "line.gpkg")
    figure, expected = result = view.speed_profile(series, ends, when=1)
    assert figure is result is result[0]
    assert expected is result.table is result[1]
    for line in (drawn, tmp_path / "line.gpkg", drawn.to_crs(4326).geometry[0]):
        table = view.speed_profile(series, line, when=1).table
        np.testing.assert_allclose(table[["distance", "v"]][:30], expected[["distance", "v"]][:30], atol=0.01)
    assert "2018-01-01 to 2020-01-01" in view.hovmoller(series, tmp_path / "line.gpkg").axes[0].get_title()
    flow = og.flowline(series, 502_000, 5_000_000, upstream=500, downstream=500)
    assert view.speed_profile(series, flow).table["distance"].iloc[[0, -1]].tolist() == pytest.approx([-500, 500])


@pytest.mark.slow
def test_series_of_a_polygon_and_of_points_in_degrees(ice_file, tmp_path):
    series = make_series()
    degrees = pyproj.Transformer.from_crs(32632, 4326, always_xy=True).transform(498_550, 5_000_050)
    for place, speed in ((ice_file, 125), (ICE.geometry[0], 125), (degrees, 150), ({"a": shapely.Point(degrees)}, 150)):
        assert view.plot_series(series, place).axes[0].lines[0].get_ydata() == pytest.approx([100, speed], abs=0.1)
    both = view.plot_series(series, {"a": degrees, "ice": ice_file}, together=True).axes[0].lines
    assert {line.get_label(): round(line.get_ydata()[1]) for line in both} == {"a": 150, "ice": 125}
    assert len({line.get_color() for line in both}) == 2
    gpd.GeoDataFrame({"name": ["a"]}, geometry=[shapely.Point(degrees)], crs=4326).to_file(tmp_path / "a.gpkg")
    table = pyogrio.read_dataframe(export.to_points(series, tmp_path / "b.gpkg", tmp_path / "a.gpkg"))
    assert table[["name", "v"]].to_numpy().tolist() == [["a", 100], ["a", 150]]


@pytest.mark.slow
@pytest.mark.parametrize("form", ["file", "array", "cube"])
def test_a_map_is_clipped_and_lies_over_an_image_of_another_system(ice_file, tmp_path, form):
    box = BOX.pad(5).to_crs("EPSG:3413", resolution=40)
    y, x = np.meshgrid(*(axis.values for axis in grid.coordinates(box).values()), indexing="ij")
    is_east = pyproj.Transformer.from_crs(3413, 32632, always_xy=True).transform(x, y)[0] > 500_000
    image = xr.DataArray(np.where(is_east, 200, 50).astype(np.uint8), grid.georeference(box), ("y", "x"))
    place = {"crs": "EPSG:3413", "transform": box.affine, "height": box.height, "width": box.width}
    with rasterio.open(tmp_path / "a.tif", "w", count=1, dtype="uint8", **place) as file:
        file.write(image.values, 1)
    source = {
        "file": tmp_path / "a.tif",
        "array": image,
        "cube": image.expand_dims(time=EDGES).to_dataset(name="image"),
    }
    ax = view.speed_map(make_series(), clip=ice_file, outlines=ice_file, background=source[form], opacity=0.6).axes[0]
    below, speed = ax.images
    assert speed.get_array().count() == 200
    assert speed.get_alpha() == 0.6
    assert (*ax.get_xlim(), *ax.get_ylim()) == (498_800, 501_200, 4_998_800, 5_000_200)
    values = below.get_array()
    middle = values.shape[1] // 2
    assert values[:, : middle - 3].max() == pytest.approx(50)
    assert values[:, middle + 3 :].min() == pytest.approx(200)


@pytest.mark.long
def test_print_has_its_width_editable_text_and_warnings_but_no_hints(tmp_path):
    series = make_series().assign_attrs(provenance='{"kernel": {"name": "ncc"}}')
    figure = view.speed_map(series, when=0, title="", width_mm=85, path=tmp_path / "a.svg")
    assert 83 < 25.4 * figure.get_tightbbox().width <= 85
    svg = (tmp_path / "a.svg").read_text(encoding="utf-8")
    assert float(re.search(r'width="([\d.]+)pt"', svg)[1]) == pytest.approx(85 / 25.4 * 72, abs=0.1)
    words = re.findall(r">([^<]+)</text>", svg)
    assert {"Surface speed (m/yr)", "no stable ground", "no data"} <= set(words)
    assert not re.search("%|flow direction|2018", " ".join(words))
    view.speed_map(series, arrows=False).savefig(tmp_path / "a.pdf")
    pdf = (tmp_path / "a.pdf").read_bytes()
    assert b"/FontFile2" in pdf
    assert b"/Type3" not in pdf
    assert max(map(int, re.findall(rb"/Width (\d+)", pdf))) > 2000


def test_correlated_noise_gets_no_arrows_on_a_logarithmic_scale():
    vx, vy = gaussian_filter(np.random.default_rng(1).normal(0, 20, (2, 40, 60)), (0, 1, 1))
    vx[:, 50:] += 300
    arrows = maps.arrows_on(BOX, vx, vy, LogNorm(1, 500))
    assert arrows.x.size == 100
    assert arrows.x.min() > 503_000
    assert not maps.arrows_on(BOX, vx, vy, LogNorm(1, 500), errors=np.full(vx.shape, 200)).x.size


@pytest.mark.slow
def test_all_dates_are_bands_in_the_order_of_time(tmp_path, monkeypatch, ice_file):
    monkeypatch.setattr(_gis, "_BLOCK_VALUES", 1)
    series = make_series()
    pairs = series.rename(time="mid_date").drop_vars("time_bnds")
    pairs = pairs.assign_coords({f"acquisition_date_img{k + 1}": ("mid_date", EDGES[k : k + 2]) for k in (0, 1)})
    for k, data in enumerate((series, pairs.isel(mid_date=[1, 0]).chunk(mid_date=1, y=10, x=25))):
        with rasterio.open(export.to_geotiff(data, tmp_path / f"{k}.tif", all_dates=True)) as file:
            assert file.descriptions == ("2018-01-01 to 2019-01-01", "2019-01-01 to 2020-01-01")
            assert (file.transform, file.crs.to_epsg(), file.units[1]) == (BOX.affine, 32632, "meter/year")
            np.testing.assert_allclose(file.read(), series["v"].where(series["flag"] == 0), rtol=1e-6)
    path = export.to_geotiff(series, tmp_path / "c.tif", variable=["vx", "vy"], all_dates=True, clip=ice_file)
    with rasterio.open(path) as file:
        assert file.descriptions[2] == "vy 2018-01-01 to 2019-01-01"
        assert np.isfinite(file.read()).sum((1, 2)).tolist() == [200] * 4
        np.testing.assert_array_equal(og.open_velocity(path)["vx"], file.read([1, 2]))  # a pair for each date


@pytest.mark.slow
def test_vectors_are_points_with_direction_errors_and_dates(tmp_path):
    series = make_series().chunk(y=20, x=30)
    table = pyogrio.read_dataframe(export.to_geopackage(series, tmp_path / "a.gpkg", when=1, clip=ICE.geometry[0]))
    assert (len(table), table.crs.to_epsg()) == (200, 32632)
    assert table.within(ICE.geometry[0]).all()
    np.testing.assert_allclose(table["v"], np.where(table.geometry.x < 500_000, 150, 100), rtol=1e-6)
    np.testing.assert_allclose(table[["direction", "vx_error", "v_error"]], [[143.13, 2, 2]] * 200, atol=0.01)
    assert (table[["first_date", "last_date"]].to_numpy("M8[ns]") == EDGES[1:]).all()
    dated = pyogrio.read_dataframe(export.to_geopackage(series, tmp_path / "b.gpkg", all_dates=True, spacing=500))
    assert dated.groupby("first_date").size().tolist() == [95, 96]


@pytest.mark.long
@pytest.mark.parametrize("corner", [(0, 0), (498_000, 5_002_000)])
def test_pictures_claim_no_place(tmp_path, corner):
    affine = Affine(100, 0, corner[0], 0, -100, corner[1])
    series = make_series(GeoBox((40, 60), affine, _make_local_crs(affine)))
    series.attrs = {"kind": "series", "schema_version": grid.SCHEMA_VERSION}
    ax = view.speed_map(series).axes[0]
    assert (ax.get_xlabel(), [text.get_text() for text in ax.texts]) == ("x (km)", ["1 km"])
    assert "north_arrow" not in {patch.get_gid() for patch in ax.patches}
    assert not {"lon", "lat"} & set(pd.read_csv(export.to_points(series, tmp_path / "a.csv")))
    assert pyogrio.read_dataframe(export.to_geopackage(series, tmp_path / "a.gpkg")).crs.is_engineering
    with rasterio.open(export.to_geotiff(series, tmp_path / "a.tif", variable=["vx", "vy"])) as file:
        assert pyproj.CRS(file.crs).is_engineering
    with xr.open_dataset(export.to_netcdf(series, tmp_path / "a.nc")) as saved:
        assert not re.search("(?i)latitude|mercator|wgs", f"{saved.attrs} {saved['mapping'].attrs}")
    for name in ("a.tif", "a.nc"):
        box = grid.geobox_of(og.open_velocity(tmp_path / name))
        assert ground.is_picture_grid(box)
        assert box == grid.geobox_of(series)
    with pytest.raises(og.OgiveError, match="needs a place on Earth"):
        export.to_ticoi(series, tmp_path / "b.nc")


@pytest.mark.slow
def test_a_picture_and_its_mask_image_are_placed_by_their_pixels(tmp_path):
    series = make_series(GeoBox((40, 60), Affine.scale(100, -100), _make_local_crs(None)))
    series.attrs["provenance"] = '{"cube": {"pixel_size": 50}}'
    picture = np.zeros((80, 120), np.uint8)
    picture[:40, :60] = 255
    Image.fromarray(picture).save(path := tmp_path / "a.png")
    below, speed = view.speed_map(series, clip=path, background=path, arrows=False).axes[0].images
    assert speed.get_array()[:20, :30].count() == speed.get_array().count() == 600
    assert below.get_extent() == pytest.approx([0, 3300, -2300, 0])
    np.testing.assert_allclose(below.get_array(), picture[:46, :66], atol=0.01)


@pytest.mark.parametrize(
    ("function", "options"),
    [
        *((view.speed_map, {name: object()}) for name in ("clip", "outlines", "background", "limits", "path")),
        *((view.speed_map, {name: "missing.file"}) for name in ("clip", "outlines", "background", "path")),
        (view.speed_map, {"opacity": 70}),
        (view.speed_map, {"width_mm": 3.3}),
        (view.layer_map, {"colour": "red"}),
        (view.difference_map, {"second": 2019}),
        (view.difference_map, {"before": 2018}),
        *((view.speed_profile, {"line": line}) for line in (None, "missing.gpkg", (1, 2), pd.DataFrame({"a": [1]}))),
        *((view.plot_series, {"points": points}) for points in (None, 3, "missing.gpkg", {"a": "b"}, [(1, 2, 3)])),
    ],
)
def test_wrong_arguments_are_refused_with_a_reason(function, options):
    with pytest.raises(og.OgiveError):
        function(make_series(), **options)
