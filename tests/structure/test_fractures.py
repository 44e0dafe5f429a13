"""`structure.fractures`: what it finds, what it leaves alone, and the forms of its input."""

import dask
import geopandas as gpd
import numpy as np
import pytest
import rasterio
import shapely
import xarray as xr
from benchmarks.structure import fractures as benchmark
from scipy import ndimage

import ogive as og
from ogive.core.grid import coarsen
from ogive.cube import quality
from ogive.errors import GridError, OgiveError, ParameterError
from ogive.structure import cracks, fractures
from ogive.structure._fractures import filters
from ogive.testing.fractures import crevasse_field
from support import long
from support.synthetic.rifts import Rift

GAPS = cracks.NO_DATA | cracks.CLOUD | cracks.WATER | cracks.OUTSIDE_ICE | cracks.NEAR_GAP


@pytest.fixture(scope="module")
def scores():
    return benchmark.scores


@pytest.fixture(scope="module")
def image():
    return crevasse_field(3, size=128)["image"]


@pytest.fixture(scope="module")
def expected(image):
    maps = fractures(image).compute()
    assert (maps["fracture"] > 0.5).sum() > 200
    return maps


def line(degrees, width=2.0, contrast=-0.4, size=96):
    """A straight line through the middle of noisy snow, and the distance from it."""
    rows, columns = np.indices((size, size)) - size // 2
    across = np.abs(columns * np.sin(np.radians(degrees)) + rows * np.cos(np.radians(degrees)))
    noise = 0.005 * np.random.default_rng(0).standard_normal(across.shape)
    return 1 + contrast * np.clip(width / 2 + 0.5 - across, 0, 1) + noise, across


def assert_same_maps(maps, expected):
    for name in ("fracture", "direction", "flag"):
        np.testing.assert_array_equal(maps[name].values, expected[name].values)


def test_the_filters_equal_those_of_scipy():
    values = np.random.default_rng(0).random((60, 70), np.float32)
    smoothed = ndimage.gaussian_filter(values, 2, truncate=2.5)
    np.testing.assert_allclose(filters.smooth(values, 2)[6:-6, 6:-6], smoothed[6:-6, 6:-6], rtol=1e-5)
    for radius in (1, 4, 11, 80):
        np.testing.assert_array_equal(filters.grow(values, radius), ndimage.maximum_filter(values, 2 * radius + 1))


@pytest.mark.long
def test_synthetic_crevasses_and_rifts_are_found(scores):
    table = scores.score_synthetic(range(8))
    assert (table["F1"] > 0.9).all()
    assert table["median miss"].max() < 4


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *long(1)])
def test_scenes_without_fractures_give_an_empty_map_with_a_reason(scores, seed):
    for name, values in scores.make_empty_scenes(seed, 128).items():
        maps = fractures(scores.on_map(values)).compute()
        assert maps["fracture"].max() < 0.5, name
        assert (maps["flag"] & (GAPS | cracks.FEATURELESS | cracks.ROUGH)).all(), name
        assert maps["direction"].isnull().all(), name
        reason = {"flat snow": cracks.FEATURELESS, "speckle": cracks.ROUGH, "edge of zeros": cracks.NO_DATA}.get(name)
        assert reason is None or maps["flag"][64, 10] == reason


@pytest.mark.parametrize("degrees", [0, 22, 90, 127])
def test_directions_run_counter_clockwise_from_east(scores, degrees):
    values, across = line(degrees)
    maps = fractures(scores.on_map(values)).compute()
    on_line = (across < 0.5) & (maps["flag"].values == 0)
    assert on_line.sum() > 80
    assert (maps["fracture"].values[on_line] > 0.5).all()
    assert not (maps["fracture"].values[across > 2] > 0.5).any()
    assert np.median(np.abs((maps["direction"].values[on_line] - degrees + 90) % 180 - 90)) < 1


def test_directions_are_those_on_the_map_if_pixels_are_not_square(scores):
    tall = scores.on_map(line(45)[0])
    tall = tall.assign_coords(y=2 * tall["y"] - tall["y"][0].item())
    assert float(fractures(tall)["direction"][48, 48]) == pytest.approx(np.degrees(np.arctan(2)), abs=1)


@pytest.mark.slow
@pytest.mark.parametrize(("contrast", "shade", "other"), [(-0.4, "dark", "bright"), (0.6, "bright", "dark")])
def test_a_lone_line_is_found_in_its_own_shade(scores, contrast, shade, other):
    scene = scores.on_map(line(30, contrast=contrast)[0])
    assert fractures(scene)["fracture"][48, 48] > 0.9
    assert fractures(scene, shade=shade)["fracture"][48, 48] > 0.9
    assert fractures(scene, shade=other)["fracture"].max() < 0.5


@pytest.mark.slow
def test_a_black_crevasse_is_no_gap_and_a_wide_rift_needs_a_width(scores):
    assert fractures(scores.on_map(line(0, 3, -2)[0].clip(0)))["fracture"][48, 48] > 0.9
    values, across = line(10, width=24, size=160)
    scene, inside = scores.on_map(values, 10.0), (across < 10)[:, 60:100]
    assert not (fractures(scene)["fracture"].values[:, 60:100][inside] > 0.5).any()
    assert (fractures(scene, width=300)["fracture"].values[:, 60:100][inside] > 0.5).all()


@pytest.mark.slow
@pytest.mark.parametrize("options", [{}, *long({"width": 20}, {"width": 640})])
def test_any_tiling_gives_the_same_bits(options):
    """The left end is clipped, so the rule for stretched images ends within the scene."""
    field = crevasse_field(2, size=128, lighting="flank")["image"]
    wide = field.pad(x=(0, 256), mode="symmetric").assign_coords(x=field["x"][0].item() + 10.0 * np.arange(384))
    wide[:, :60] = (4 * wide[:, :60] - 2).clip(0, 1.2)
    wide[40:60, 180:200] = np.nan
    wide[90:, 250:275] = 0
    whole = fractures(wide, **options).compute()
    assert 0.2 < (whole["flag"] & cracks.STRETCHED > 0).mean() < 0.8
    assert (whole["fracture"] > 0.5).sum() > 500
    assert_same_maps(fractures(wide.chunk(100), tile=67, **options).compute(), whole)


@pytest.mark.parametrize("gain", [1e-4, 6e4])
def test_the_gain_does_not_matter(image, expected, gain):
    np.testing.assert_allclose(fractures(image * gain)["fracture"], expected["fracture"], atol=1e-3)


@pytest.mark.slow
def test_a_file_needs_no_date_and_its_white_is_data(image, tmp_path):
    counts = (image * 80_000).clip(0, 65535).astype("uint16")
    assert (counts == 65535).any()
    place = {"crs": "EPSG:3031", "transform": og.grid.geobox_of(image).affine}
    with rasterio.open(tmp_path / "a.tif", "w", "GTiff", 128, 128, 2, dtype="uint16", **place) as file:
        file.write(counts.values, 2)
    maps = fractures(tmp_path / "a.tif", band=2)
    assert maps["fracture"].dims == ("y", "x")
    assert og.grid.geobox_of(maps) == og.grid.geobox_of(image)
    assert_same_maps(maps.compute(), fractures(counts).compute())


@pytest.mark.slow
def test_bands_are_averaged_or_chosen(image, expected):
    bands = xr.concat([image, xr.full_like(image, 0.7)], xr.Variable("band", ["red", "nir"]))
    assert_same_maps(fractures(bands, band="red").compute(), expected)
    assert_same_maps(fractures(bands).compute(), fractures((image + np.float32(0.7)) / 2).compute())


@pytest.mark.slow
def test_the_mask_of_a_cube_gives_the_reasons_for_gaps(image):
    mask = np.zeros((3, *image.shape), np.uint8)
    mask[0], mask[1] = quality.CLOUD, quality.WATER
    mask[2, 60:63] = quality.WATER  # as narrow as a crevasse with meltwater
    cube = image.expand_dims(time=np.arange("2020-01", "2020-04", dtype="M8[M]").astype("M8[ns]")).to_dataset()
    maps = fractures(cube.assign(mask=(("time", "y", "x"), mask))).compute()
    assert [set(np.unique(flag[8:-8, 8:-8] & GAPS)) for flag in maps["flag"]] == [{cracks.CLOUD}, {cracks.WATER}, {0}]
    np.testing.assert_array_equal(maps["fracture"].isnull(), maps["flag"] & GAPS > 0)


@pytest.mark.slow
def test_ice_may_be_outlines_or_a_mask(image):
    left, bottom, _, top = og.grid.geobox_of(image).boundingbox
    outline = gpd.GeoSeries([shapely.box(left, bottom, left + 640, top)], crs=3031)
    maps, mask = fractures(image, ice=outline).compute(), og.masks.ice(outline, image)
    assert (maps["flag"][:, 64:] == cracks.OUTSIDE_ICE).all()
    assert (maps["fracture"][:, :64] > 0.5).any()
    coarse = og.masks.ice(outline, coarsen(og.grid.geobox_of(image), 8))
    for ice in (mask, mask.values, coarse):
        assert_same_maps(fractures(image, ice=ice).compute(), maps)


@pytest.mark.slow
def test_a_cube_is_lazy_and_goes_to_a_store(tmp_path):
    Rift(scenes=2).write(tmp_path / "scenes")
    with dask.config.set(scheduler=lambda *_, **__: pytest.fail("computed")):
        maps = fractures(og.open_cube(og.local_items(tmp_path / "scenes")))
    assert "block" in str(og.explain(maps))
    store = og.write(maps, tmp_path / "fractures.zarr", progress=False)
    assert og.verify(store).empty
    stored = og.open_store(store)
    assert stored.attrs["kind"] == "ogive.fractures"
    assert ((stored["fracture"] > 0.5).sum(("y", "x")) > 200).values.tolist() == [True, True]
    assert_same_maps(stored, maps.compute())


@pytest.mark.parametrize(
    ("change", "options", "error", "words"),
    [
        (lambda a: a.values, {}, ParameterError, "georeferenced DataArray"),
        (lambda a: a.assign_attrs(units="m/yr").to_dataset(name="vx"), {}, ParameterError, "variables vx"),
        (lambda a: a[:2], {}, ParameterError, "3 x 3"),
        (lambda a: a.rename(x="column"), {}, ParameterError, "dimensions y and x"),
        (lambda a: a > 0, {}, ParameterError, "real numbers"),
        (lambda a: a.drop_vars("mapping"), {}, GridError, "coordinate system"),
        (lambda a: "nowhere.tif", {}, OgiveError, "nowhere.tif"),
        (lambda a: a, {"shade": "grey"}, ParameterError, "auto, dark or bright"),
        (lambda a: a, {"width": 0}, ParameterError, "width"),
        (lambda a: a, {"width": 5000}, ParameterError, "640 m"),
        (lambda a: a, {"band": "red"}, ParameterError, "names none"),
        (lambda a: a, {"tile": 0}, ParameterError, "tile"),
    ],
)
def test_bad_input_is_refused(image, change, options, error, words):
    with pytest.raises(error, match=words):
        fractures(change(image), **options)


@pytest.mark.long
def test_the_benchmark_resumes_its_store(tmp_path, capsys):
    benchmark.main(["large", "synthetic", "empty", "--short", "--folder", str(tmp_path)])
    rows = {row.split()[0]: row.split()[1:] for row in capsys.readouterr().out.splitlines() if row}
    assert 0 < float(rows["resumed"][3]) < 9, "blocks"
    assert float(rows["both"][4]) == 0, "damaged blocks"
    assert float(rows["sato,"][-1]) > 0


@pytest.mark.long
@pytest.mark.real
def test_sunlit_walls_of_the_antarctic_mosaic_are_found(scores):
    table = scores.score_tiles("trainset", ["4x8"])
    assert table.loc["4x8", "F1"] > 0.6


@pytest.mark.long
def test_yahtse_has_crevasses_across_its_trunk_and_none_in_the_bay(data):
    path = data / "imagery" / "yahtse_landsat8_2016" / "LC80630182016200LGN00_B8_yahtse.TIF"
    scene = og.open_stack(path, "image", dates="2016-07-18").isel(time=0)
    trunk = fractures(scene.isel(y=slice(440, 530), x=slice(870, 970))).compute()
    assert 0.1 < (trunk["fracture"] > 0.5).mean() < 0.4
    assert np.abs(trunk["direction"] - 90).median() > 60
    assert fractures(scene.isel(y=slice(880, 1080), x=slice(380, 520)))["fracture"].max() < 0.5
