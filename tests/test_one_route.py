"""One quantity has one route: other names and other ways to open a store give the same result, or are refused."""

import dask.array as da
import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive._notebook import format_dataset
from ogive.core import provenance
from ogive.errors import ParameterError, StoreError
from ogive.store._points import write_points
from ogive.testing.velocity_cubes import velocity_cube
from support.error_fields import raises_with


def test_the_default_kernel_is_the_same_by_any_name(moving):
    cube, _ = moving()
    pairs = og.make_pairs(cube)
    default, *named = (og.track(cube, pairs, kernel).attrs for kernel in (None, og.Multipass(), "multipass"))
    assert named == 2 * [default]
    assert "ice" not in provenance.read(og.track(cube, pairs, ice=False))
    assert og.map_overlapping("ncc", cube, pairs).attrs == og.map_overlapping(og.NCC(), cube, pairs).attrs
    with raises_with(ParameterError, what="^kernel$", rule="multipass, ncc", value="nnc"):
        og.track(cube, pairs, "nnc")


@pytest.mark.slow
def test_the_copy_by_point_is_refused_however_it_was_opened(tmp_path):
    pairs = velocity_cube("500")[0].drop_vars("outlier").isel(mid_date=slice(130), y=slice(2), x=slice(2))
    write_points(og.write(pairs.chunk(), tmp_path / "velocity.zarr", progress=False), progress=False)
    for open_store in (og.open_velocity, xr.open_zarr):
        with raises_with(ParameterError, rule="copy by point", fix="velocity.zarr"):
            og.invert(open_store(tmp_path / "points.zarr"))


@pytest.mark.slow
def test_an_unfinished_store_that_xarray_has_opened_is_refused_and_its_heading_says_so(tmp_path):
    def fail_late(block, block_id=None):
        return block if block_id[0] == 0 else block[np.inf]

    pairs = velocity_cube("100")[0].isel(mid_date=slice(8)).chunk(mid_date=4)
    pairs["vx"].data = da.map_blocks(fail_late, pairs["vx"].data, meta=pairs["vx"].data._meta)
    with pytest.raises(StoreError):
        og.write(pairs.assign_attrs(title="Pairs"), tmp_path / "v.zarr", progress=False)
    opened = xr.open_zarr(tmp_path / "v.zarr")
    assert "Not finished" in format_dataset(opened)
    with raises_with(ParameterError, rule="not finished", fix="partial=True"):
        og.mean_map(opened)
