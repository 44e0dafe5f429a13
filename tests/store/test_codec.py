"""Blocks that ogive encodes and decodes by itself are plain Zarr, and their checksums count."""

import json

import numpy as np
import pytest
import xarray as xr
import zarr

import ogive as og
from ogive.store import _codec, _template

TYPES = {"vx": "f4", "flag": "u2", "interp_mask": "u1", "count": "i8", "mean": "f8"}


def test_a_block_of_one_chunk_has_the_bytes_that_zarr_gives_it():
    numbers = np.random.default_rng(0).uniform(0, 99, (7, 9))
    ds = xr.Dataset({name: (("y", "x"), numbers.astype(dtype)) for name, dtype in TYPES.items()})
    root = json.loads(_template.build_template(ds.chunk(y=4, x=5))["zarr.json"])
    arrays = root["consolidated_metadata"]["metadata"]
    for span in ({"y": [0, 4], "x": [0, 5]}, {"y": [4, 7], "x": [5, 9]}):
        values = {name: ds[name].values[slice(*span["y"]), slice(*span["x"])] for name in TYPES}
        assert all(_codec.encode_file(arrays[name], block, span) for name, block in values.items())
        assert _template.encode_block(root, values, span) == _template._encode_with_zarr(root, values, span)


@pytest.fixture
def cube():
    """Its last shards end within a chunk, and lack others."""
    numbers = np.random.default_rng(0).integers(0, 99, (40, 130, 200))
    return xr.Dataset({name: (("band", "y", "x"), numbers.astype(TYPES[name])) for name in ("vx", "interp_mask")})


@pytest.fixture
def path(cube, tmp_path):
    return og.write(cube.chunk(band=32, y=128, x=160), tmp_path / "cube.zarr", progress=False)


def open_directly(path):
    array = og.open_store(path)["vx"].data
    return array.dask[f"original-{array.name}"]


@pytest.mark.slow
def test_zarr_reads_our_shards_and_we_read_zarrs(cube, path):
    group = zarr.open_group(path, mode="r+")
    for name, values in cube.items():
        assert group[name].chunks == (32, 32, 32)
        np.testing.assert_array_equal(group[name][:], values)
    group["vx"][:] = 2 * cube["vx"].values
    array = open_directly(path)
    array.array = None  # so that Zarr cannot help
    for box in (np.s_[:, :, :], np.s_[31:33, 5:129, 150:170], np.s_[:, 64:96, :32], np.s_[3:3, :, :]):
        np.testing.assert_array_equal(array[box], 2 * cube["vx"].values[box])


@pytest.mark.slow
def test_any_selection_reads_as_in_memory(cube, path):
    stored = og.open_store(path)
    for key in (np.s_[3], np.s_[::-2, 7, 5:], np.s_[[1, 39], :, -1], np.s_[:, 127:129, ::3]):
        np.testing.assert_array_equal(stored["vx"][key], cube["vx"][key])


@pytest.mark.parametrize("position", [2000, -10], ids=["chunk", "index"])
def test_a_damaged_byte_is_an_error(path, position):
    file = path / "vx/c/0/0/0"
    data = bytearray(file.read_bytes())
    data[position] ^= 1
    file.write_bytes(data)
    with pytest.raises((RuntimeError, ValueError), match=r"(?i)checksum|corrupt"):
        open_directly(path)[:, :32, :32]
