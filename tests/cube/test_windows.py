"""`map_windows`: the same bits for any tiling and any form of cube, as a job that `explain` and `write` know."""

import gc
import threading
from functools import partial

import dask.array as da
import numpy as np
import pytest
import rasterio
import xarray as xr
from affine import Affine
from scipy import ndimage

import ogive as og
from ogive.cube import quality
from ogive.errors import ParameterError, StoreError
from support import long
from support.synthetic.stores import contents

OUTPUTS = {"relief": ("float32", {"units": "1"}), "unusable": "uint8"}
PIXELS = np.random.default_rng(0).integers(1, 4000, (3, 21, 26)).astype("uint16")
PIXELS[1, 5:8, 9:12] = 0


def relief(image, mask, size=5):
    """Return the range of the pixels around each one, and the number of those that have no data."""
    windows = np.lib.stride_tricks.sliding_window_view(np.pad(image, size // 2), (size, size))
    missing = ndimage.correlate((mask & quality.NO_DATA != 0).astype(int), np.ones((size, size), int))
    image[:] = 0  # no other block may see this
    return {"relief": np.ptp(windows, axis=(2, 3)), "unusable": missing}


def copy(elevation):
    return {"out": np.roll(elevation, 1, axis=0)}


def write(ds, path, **options):
    return og.write(ds, path, progress=False, workers=1, **options)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    folder = tmp_path_factory.mktemp("scenes")
    georeference = {"crs": "EPSG:32632", "transform": Affine(10, 0, 420000, 0, -10, 5150000), "nodata": 0}
    for year, pixels in enumerate(PIXELS, 2015):
        with rasterio.open(folder / f"{year}0701.tif", "w", "GTiff", 26, 21, 1, dtype="uint16", **georeference) as file:
            file.write(pixels, 1)
    return folder


@pytest.fixture(scope="module")
def cube(folder):
    return og.open_cube(og.local_items(folder))


@pytest.fixture(scope="module")
def expected(cube):
    image = np.pad(cube["image"].values, ((0, 0), (2, 2), (2, 2)), constant_values=np.nan)
    mask = np.pad(cube["mask"].values, ((0, 0), (2, 2), (2, 2)), constant_values=quality.NO_DATA)
    scenes = list(map(relief, image, mask))
    return {name: np.stack([scene[name][2:-2, 2:-2] for scene in scenes]) for name in OUTPUTS}


def test_reading_leaves_no_thread_local_data_to_the_garbage_collector(cube):
    """Up to Python 3.11.8, a worker freezes if such data are freed while Dask's profiler looks at its threads."""
    lazy = og.map_windows(cube, relief, halo=2, outputs=OUTPUTS, tile=25)
    gc.collect()
    gc.set_debug(gc.DEBUG_SAVEALL)
    try:
        lazy.compute(scheduler="synchronous")
        gc.collect()
        left = [value for value in gc.garbage if issubclass(type(value), threading.local)]
    finally:
        gc.set_debug(0)
        gc.garbage.clear()
    assert not left


FORMS = {
    "indexed": lambda cube: cube,
    "memory": lambda cube: cube.compute(),
    "chunked": lambda cube: cube.compute().chunk(time=2, y=7, x=10),
    "mixed": lambda cube: cube.assign(mask=cube["mask"].compute().transpose("x", "time", "y")),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("form", "tile"), [("indexed", 10), ("indexed", 1024), ("memory", 25), ("chunked", 10), ("mixed", 25)]
)
def test_any_tiling_gives_the_same_bits(cube, expected, form, tile):
    result = og.map_windows(FORMS[form](cube), relief, halo=2, outputs=OUTPUTS, tile=tile).compute()
    assert 0.5 < np.isfinite(expected["relief"]).mean() < 0.8
    for name, values in expected.items():
        np.testing.assert_array_equal(result[name], values)
    assert (result["unusable"].dtype, result["relief"].attrs["units"]) == (np.uint8, "1")
    xr.testing.assert_equal(result["scene_id"].variable, cube["scene_id"].variable)


@pytest.mark.slow
def test_one_scene_and_a_cube_upside_down(cube, expected):
    scene = og.map_windows(cube.isel(time=1), relief, halo=2, outputs=OUTPUTS, tile=16)
    np.testing.assert_array_equal(scene["relief"], expected["relief"][1])
    flipped = og.map_windows(cube.isel(y=slice(None, None, -1)), relief, halo=2, outputs=OUTPUTS, tile=16)
    np.testing.assert_array_equal(flipped["relief"], expected["relief"][:, ::-1])


@pytest.mark.parametrize("chunk", [False, True])
def test_bands_static_maps_integers_and_values_per_scene(chunk):
    def combine(colour, elevation, ice, gain):
        return {"out": np.roll(np.where(ice, gain * (colour[1] + elevation), -1), 1, axis=1)}

    colour, ice = np.arange(48.0).reshape(2, 2, 3, 4), np.arange(12).reshape(3, 4) % 5 > 0
    elevation = np.arange(24, dtype="i2").reshape(2, 3, 4)
    ds = xr.Dataset({"colour": (("time", "band", "y", "x"), colour), "ice": (("y", "x"), ice)})
    ds = ds.assign(elevation=(("time", "y", "x"), elevation, {"_FillValue": 6}), gain=("time", [1.0, 10.0]))
    result = og.map_windows(ds.chunk(x=3) if chunk else ds, combine, halo=3, outputs={"out": "f8"}, tile=2)["out"]
    inside = np.where(ice, [[[1]], [[10]]] * (colour[:, 1] + np.where(elevation == 6, np.nan, elevation)), -1)
    np.testing.assert_array_equal(result, np.pad(inside, ((0, 0), (0, 0), (1, 0)), constant_values=-1)[..., :-1])


@pytest.mark.slow
def test_a_stack_without_a_sensor(folder, tmp_path):
    dems = og.open_stack(sorted(folder.glob("*.tif")))
    stored = og.open_store(
        write(og.map_windows(dems, copy, halo=1, outputs={"out": "f4"}, tile=16), tmp_path / "a.zarr")
    )
    np.testing.assert_array_equal(stored["out"][:, 1:], np.where(PIXELS == 0, np.nan, PIXELS)[:, :-1])
    assert stored["out"][:, 0].isnull().all()


def test_explain_counts_without_computing():
    def refuse(block):
        raise AssertionError("computed")

    heights = da.map_blocks(refuse, da.ones((3, 100, 100), "f4", chunks=50), meta=np.empty((0, 0, 0), "f4"))
    dems = xr.Dataset({"elevation": (("time", "y", "x"), heights)})
    small, large = (
        og.explain(og.map_windows(dems, copy, halo=5, outputs={"out": "f4"}, tile=50, bytes_per_pixel=n))
        for n in (0, 10**6)
    )
    assert (small.blocks, small.scenes, small.amplification) == (12, 3, pytest.approx(1.44))
    assert small.read_gigabytes == pytest.approx(3 * 120 * 120 * 4 / 1e9)
    assert large.block_gigabytes > small.block_gigabytes + 60 * 60 * 10**6 / 1e9


@pytest.mark.slow
@pytest.mark.parametrize("form", ["indexed", *long("memory")])
def test_it_resumes_and_refuses_another_job(cube, expected, form, tmp_path, caplog):
    def job(function=relief, halo=2, source=cube, **options):
        return og.map_windows(FORMS[form](source), function, halo=halo, outputs=OUTPUTS, tile=16, **options)

    def interrupt(row):
        if row is not None:
            raise InterruptedError

    path = tmp_path / "a.zarr"
    with pytest.raises(InterruptedError):
        write(job(), path, watch=interrupt)
    rows = og.store.ledger(path)
    assert 0 < len(rows) < 12
    changed = cube.assign(image=cube["image"] + 1)
    for other in (job(partial(relief, size=3)), job(lambda image, mask: {}), job(halo=3), job(source=changed)):
        with pytest.raises(StoreError, match="another job"):
            write(other, path)
    write(job(bytes_per_pixel=200), path)
    assert all(row in og.store.ledger(path) for row in rows)
    assert og.verify(path).empty
    assert not caplog.text
    assert contents(path) == contents(write(job(), tmp_path / "b.zarr"))
    np.testing.assert_array_equal(og.open_store(path)["relief"], expected["relief"])


@pytest.mark.slow
def test_new_scenes_are_appended(cube, expected, tmp_path):
    kind = og.register_kind(og.Kind("test_relief", growing_dimension="time"))

    def job(scenes, function=relief):
        return og.map_windows(cube.isel(time=scenes), function, halo=2, outputs=OUTPUTS).assign_attrs(kind=kind.name)

    path = write(job([0]), tmp_path / "a.zarr")
    with pytest.raises(StoreError, match="same origin"):
        og.append(job([1, 2], partial(relief, size=3)), path, progress=False)
    og.append(job([1, 2]), path, progress=False)
    np.testing.assert_array_equal(og.open_store(path)["relief"], expected["relief"])


DEMS = xr.Dataset({"elevation": (("time", "y", "x"), np.full((1, 4, 4), 300.0))})


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"halo": -1}, "halo.*at least 0"),
        ({"tile": 2.5}, "tile.*integer"),
        ({"outputs": ["out"]}, "map names to types"),
        ({"outputs": {"x": "f4"}}, "no coordinate"),
        ({"outputs": {"out": bool}}, "uint8 for a mask"),
        ({"outputs": {"out": "real"}}, "float or integer"),
        ({"function": relief}, r"image.*maps of the cube \(elevation\)"),
        ({"function": lambda size=3: {}}, "at least one map"),
        ({"function": "slope"}, "Python function"),
        ({"cube": DEMS.isel(time=[])}, "at least one scene"),
    ],
)
def test_wrong_arguments_are_refused_at_once(arguments, message):
    with pytest.raises(ParameterError, match=message):
        og.map_windows(**{"cube": DEMS, "function": copy, "halo": 1, "outputs": {"out": "f4"}, **arguments})


@pytest.mark.parametrize(
    ("function", "message"),
    [
        (lambda elevation: elevation, "must return a dict.*ndarray"),
        (lambda elevation: {"other": elevation}, r"names of outputs \(out\).*other"),
        (lambda elevation: {"out": elevation[1:-1, 1:-1]}, r"shape \(6, 6\).*\(4, 4\)"),
        (lambda elevation: {"out": elevation}, "declared as uint8.*float64"),
        (lambda elevation: {"out": np.nan_to_num(elevation).astype(int)}, "0 to 255.*300"),
        (lambda elevation: {"out": np.ma.masked_invalid(elevation)}, "masked"),
    ],
)
def test_wrong_results_are_named_and_not_written(function, message, tmp_path):
    with pytest.raises(StoreError, match=message):
        write(og.map_windows(DEMS, function, halo=1, outputs={"out": "u1"}), tmp_path / "a.zarr")
    assert not list(tmp_path.iterdir())
