"""Ice maps from red and shortwave infrared, and the polygons drawn from them. All of it is synthetic."""

import dask
import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.cube import quality
from ogive.errors import GridError, ParameterError
from ogive.structure import classify_motion, draw_outlines, map_ice
from support.synthetic import bands

BANDS = ["red", "nir", "swir16"]
NO_ICE, CLEAN, DEBRIS, UNKNOWN = 0, 1, 2, 255
ROCK, ICE, SNOW, CLOUD = (0.16, 0.22, 0.25), (0.4, 0.3, 0.04), (0.8, 0.7, 0.06), (0.7, 0.7, 0.45)
SHADE, SHADED_SNOW, LAKE, HAZE = (0.04, 0.03, 0.01), (0.18, 0.12, 0.003), (0.16, 0.05, 0.01), (0.45, 0.4, 0.25)
SHADED_ICE = (0.065, 0.05, 0.006)
HAZY_SHADE = (0.07, 0.038, 0.003)
HAZY_SHADE_BESIDE_SUNLIT_ROCK = (0.07, 0.055, 0.02)
DARK_LAKE = (0.06, 0.033, 0.005)


def iou(found, truth):
    return (found & truth).sum() / (found | truth).sum()


def make_grid(shape, crs="EPSG:32632"):
    return GeoBox(shape, Affine(10, 0, 500_000, 0, -10, 5_000_000), crs)


def make_cube(days, bits=0, start="2022-08-01", crs="EPSG:32632"):
    """A cube of 3 x 3 equal pixels, which show these reflectances day after day."""
    image = np.array(days, "f4")[:, :, None, None] * np.ones((3, 3), "f4")
    mask = np.zeros((len(days), 3, 3), "u1") + np.array(bits, "u1").reshape(-1, 1, 1)
    coords = {"time": pd.date_range(start, periods=len(days)), "band": BANDS}
    maps = {"image": (("time", "band", "y", "x"), image), "mask": (("time", "y", "x"), mask)}
    return xr.Dataset(maps, coords | og.grid.georeference(make_grid((3, 3), crs)))


def read_pixel(cover):
    flag = cover["flag"]
    meanings = zip(flag.attrs["flag_masks"], flag.attrs["flag_meanings"].split(), strict=True)
    return int(cover["ice"][1, 1]), " ".join(meaning for bit, meaning in meanings if int(flag[1, 1]) & bit)


@pytest.mark.parametrize(
    ("days", "bits", "expected"),
    [
        ([ICE, SNOW, ICE], 0, (CLEAN, "")),
        ([SNOW] * 4 + [ROCK], 0, (NO_ICE, "")),
        ([(0.4, 0.3, -0.01)] * 3, 0, (CLEAN, "")),
        ([ICE] * 5 + [HAZE], 0, (CLEAN, "")),
        ([ICE] * 3 + [CLOUD] * 2, 0, (CLEAN, "")),
        ([SNOW] * 3, quality.CLOUD, (CLEAN, "cloud_mask_overruled")),
        ([SNOW] * 9 + [ROCK, SNOW, SNOW], [quality.CLOUD] * 9 + [0] * 3, (NO_ICE, "")),
        ([CLOUD] * 3, quality.CLOUD, (UNKNOWN, "too_few_scenes cloud")),
        ([SNOW] * 2, 0, (UNKNOWN, "too_few_scenes")),
        ([LAKE] * 3, quality.WATER, (NO_ICE, "water")),
        ([LAKE] * 3, 0, (UNKNOWN, "too_few_scenes shadow_or_water")),
        ([SHADED_SNOW] * 3, quality.WATER, (CLEAN, "")),
        ([SHADED_SNOW] * 4 + [SHADE] * 2, 0, (UNKNOWN, "shadow_or_water")),
        ([SHADED_ICE] * 3, 0, (CLEAN, "")),
        ([SHADED_ICE, ICE, ICE], quality.WATER, (CLEAN, "")),
        ([HAZY_SHADE] * 3, 0, (UNKNOWN, "too_few_scenes shadow_or_water")),
        ([HAZY_SHADE_BESIDE_SUNLIT_ROCK] * 3, 0, (UNKNOWN, "too_few_scenes shadow_or_water")),
        ([SNOW] * 3 + [DARK_LAKE], 0, (UNKNOWN, "shadow_or_water")),
        ([(np.nan,) * 3] * 3, 0, (UNKNOWN, "no_data")),
        ([(60, 50, 20)] * 3, 0, (UNKNOWN, "not_reflectance")),
    ],
)
def test_what_a_pixel_is_taken_for(days, bits, expected):
    assert read_pixel(map_ice(make_cube(days, bits))) == expected


@pytest.mark.parametrize(
    ("sun", "names", "expected"), [(40, BANDS, CLEAN), (20, BANDS, UNKNOWN), (40, ["red", "swir16"], UNKNOWN)]
)
def test_deep_shade_is_ice_only_where_haze_can_be_ruled_out(sun, names, expected):
    cube = make_cube([SHADED_ICE] * 3).assign_coords(sun_elevation=("time", [sun] * 3))
    assert read_pixel(map_ice(cube.sel(band=names)))[0] == expected


def test_one_overpass_in_three_tiles_is_one_day(caplog):
    cube = make_cube([SNOW] * 3).assign_coords(time=pd.date_range("2022-08-01", periods=3, freq="s"))
    cover = map_ice(cube)
    assert read_pixel(cover) == (UNKNOWN, "too_few_scenes")
    assert "there are 1" in cover.attrs["note"] in caplog.text
    assert read_pixel(map_ice(cube, min_scenes=1)) == (CLEAN, "")


@pytest.mark.slow
def test_late_summer_follows_the_hemisphere():
    def year(crs):
        return xr.concat([make_cube([ROCK] * 3, 0, "2022-02-10", crs), make_cube([SNOW] * 3, crs=crs)], "time")

    north, south = year("EPSG:32632"), year("EPSG:32719")
    classes = [read_pixel(cover)[0] for cover in (map_ice(north), map_ice(south), map_ice(north, months=[2]))]
    assert classes == [CLEAN, NO_ICE, NO_ICE]
    with pytest.raises(ParameterError, match=r"late summer.*months="):
        map_ice(make_cube([ICE] * 3, start="2022-05-01"))


def test_bad_input_is_refused():
    cube = make_cube([ICE] * 3)
    for wrong in (cube.sel(band=["red", "nir"]), cube.sel(band="red")):
        with pytest.raises(ParameterError, match=r"shortwave.*open_cube"):
            map_ice(wrong)
    for name, value in (("months", [13]), ("quantile", 20), ("threshold", -1), ("min_scenes", 0), ("tile", 0)):
        with pytest.raises(ParameterError, match=name):
            map_ice(cube, **{name: value})
    with pytest.raises(ParameterError, match="map_ice"):
        draw_outlines(cube)


def test_real_scenes_without_a_shortwave_band_are_refused(data):
    with pytest.raises(ParameterError, match="shortwave"):
        map_ice(og.open_cube(og.local_items(data / "imagery/yahtse_landsat8_2016")))


def test_cloud_alone_gives_no_polygon_and_says_why(caplog):
    table = draw_outlines(map_ice(make_cube([CLOUD] * 3, quality.CLOUD)))
    assert table.empty
    assert "cloud 100%" in table.attrs["note"] in caplog.text


def test_named_water_is_no_ice():
    cube = make_cube([SNOW] * 3)
    assert read_pixel(map_ice(cube, water=og.grid.geobox_of(cube).extent.geom)) == (NO_ICE, "water")


@pytest.mark.slow
def test_polygons_are_split_by_the_inventory_and_keep_nunataks(tmp_path):
    classes = np.zeros((100, 140), "u1")
    classes[10:60, 10:110], classes[10:60, 90:110], classes[80:95, 10:30], classes[70:73, 50:53] = 1, 2, 1, 1
    classes[20:35, 20:35], classes[45:48, 45:48], classes[95:, 10:30] = NO_ICE, NO_ICE, UNKNOWN
    grid = make_grid(classes.shape)
    cover = xr.Dataset({"ice": (("y", "x"), classes)}, og.grid.georeference(grid), {"chip": 320.0})
    shapes = [
        shapely.box(500_000 + a, 4_999_400, 500_000 + b, 4_999_900) for a, b in ((150, 600), (600, 900), (1200, 1400))
    ]
    inventory = gpd.GeoDataFrame({"name": ["west", "east", "gone"]}, geometry=shapes, crs=32632).to_crs(4326)
    table = draw_outlines(cover, inventory=inventory).set_index("name")
    assert table.index.tolist() == ["west", "east", "gone", "ice 1"]
    np.testing.assert_allclose(table["area"], [0.25 - 0.0225, 0.25, np.nan, 0.03], rtol=2e-3)
    np.testing.assert_allclose(table["debris_share"], [0, 0.4, np.nan, 0])
    assert len(table.geometry["west"].geoms[0].interiors) == 1
    assert table["area_error"]["east"] > 3 * table["area_error"]["west"] > 0
    assert "under debris" in table["note"]["gone"]
    assert "may be larger" in table["note"]["ice 1"]
    assert set(table["source"]) == {"model-labelled"}
    table.to_file(tmp_path / "outlines.gpkg")
    np.testing.assert_allclose(draw_outlines(cover)["area"], [0.4775, 0.03], rtol=2e-3)


def outline_with_gap(gap, has_inventory):
    """The row of a square glacier of 1 km2, on a map where these pixels have no class."""
    classes = np.zeros((300, 900), "u1")
    classes[100:200, 50:150] = CLEAN
    classes[gap] = UNKNOWN
    grid = make_grid(classes.shape)
    inventory = gpd.GeoDataFrame(geometry=[grid[100:200, 50:150].extent.geom], crs=32632) if has_inventory else None
    return draw_outlines(
        xr.Dataset({"ice": (("y", "x"), classes)}, og.grid.georeference(grid)), inventory=inventory
    ).iloc[0]


@pytest.mark.slow
@pytest.mark.parametrize("has_inventory", [False, True])
def test_the_error_of_the_area_holds_hidden_ice_but_no_sea(has_inventory):
    inside, across_border = np.s_[120:170, 70:120], np.s_[120:180, 120:180]
    for gap in (inside, across_border):
        glacier = outline_with_gap(gap, has_inventory)
        assert 1 < glacier["area_error"] / (1 - glacier["area"]) < 1.2
    clear = outline_with_gap(np.s_[:0], has_inventory)["area_error"]
    far_away, filled = np.s_[:, 200:], np.s_[150:155, 100:105]
    for gap in (far_away, filled):
        assert outline_with_gap(gap, has_inventory)["area_error"] == clear
    beside_sea = outline_with_gap(np.s_[:, 150:], has_inventory)
    assert beside_sea["area_error"] - clear <= (0 if has_inventory else 0.05)
    assert "may be larger" in beside_sea["note"]


@pytest.fixture(scope="module")
def valley(tmp_path_factory):
    return bands.make_valley(tmp_path_factory.mktemp("valley"))


@pytest.fixture(scope="module")
def motion(valley):
    cube = og.open_cube(valley.items)
    raw = og.track(cube, og.make_pairs(cube, days=(360, 370)), og.NCC()).compute()
    return classify_motion(og.correct.stable_ground(raw, og.masks.stable(raw, ice=valley.outlines)))


@pytest.mark.long
@pytest.mark.parametrize("sensor", ["sentinel-2", "both"])
def test_the_valley_from_search_to_polygons(valley, motion, tmp_path, sensor):
    items = og.search(valley.outlines, source=valley.source)
    if sensor == "both":
        landsat = og.search(valley.outlines, source=bands.make_valley(tmp_path, sensor="landsat").source)
        items = [*items[::2], *landsat[1::2]]
    cube = og.open_cube(items, BANDS)
    store = og.write(map_ice(cube, velocity=motion), tmp_path / "ice_cover.zarr", progress=False)
    assert og.verify(store).empty
    assert og.open_store(store).attrs["swir_pixel"] == (20 if sensor == "sentinel-2" else 30)
    classes, truth = og.open_store(store)["ice"].values, valley.truth(cube)
    assert iou(classes == CLEAN, truth == CLEAN) >= 0.9
    assert iou(np.isin(classes, (CLEAN, DEBRIS)), truth > 0) >= 0.8
    assert iou(classes == DEBRIS, truth == DEBRIS) >= 0.7
    for shape in (bands.LAKE, bands.LANDSLIDE, bands.SHADOW, bands.NUNATAK):
        assert np.isin(classes[og.masks.outlines(shape, cube).values], (CLEAN, DEBRIS)).mean() < 0.05
    table = draw_outlines(store, inventory=valley.outlines)
    assert table["name"].tolist() == ["valley", "cirque"]
    assert (abs(table["area"] - table["inventory_area"]) < table["area_error"]).all()
    assert table["debris_share"][0] == pytest.approx(bands.DEBRIS.area / bands.GLACIER.area, abs=0.05)


@pytest.mark.slow
def test_the_map_is_lazy_the_same_for_any_tiles_and_resumes(valley, motion, tmp_path):
    items = [item.clone() for item in valley.items]
    for item in items:  # the keys of another provider
        item.assets |= {"B04": item.assets.pop("red"), "B11": item.assets.pop("swir16")}
    cube = og.open_cube(items, ["B11", "B04"]).isel(time=[0, 3, 7], y=slice(50, 290), x=slice(200, 440))
    with dask.config.set(scheduler=lambda *_, **__: pytest.fail("computed")):
        assert og.explain(map_ice(cube, tile=128)).blocks == 4
    whole = map_ice(cube.compute(), velocity=motion)
    assert (whole["ice"] == DEBRIS).sum() > 5000
    for _ in range(2):  # the second call recognises its store
        store = og.write(map_ice(cube, velocity=motion, tile=128), tmp_path / "a.zarr", progress=False)
    for name, values in og.open_store(store).data_vars.items():
        np.testing.assert_array_equal(values, whole[name])
    with pytest.raises(og.OgiveError):
        og.write(map_ice(cube, tile=128), store, progress=False)
    with pytest.raises(GridError, match="overlap"):
        map_ice(make_cube([ICE] * 3), velocity=motion)
