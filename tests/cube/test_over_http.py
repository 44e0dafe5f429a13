"""Velocities behind a plain web address, as ITS_LIVE publishes them, in a plain installation."""

import sys

import numpy as np
import pytest

import ogive as og
from support.servers import remote_range_server
from support.synthetic.stores import lazy_velocity

CUBE = "itslive_v2_single_glacier_se_tibet.zarr"


@pytest.fixture(autouse=True)
def _plain_installation(monkeypatch) -> None:
    monkeypatch.setitem(sys.modules, "aiohttp", None)


@pytest.mark.long
def test_a_published_cube_opens_by_its_address(data) -> None:
    here = og.open_velocity(data / "cubes" / CUBE)
    with remote_range_server(data / "cubes") as server:
        address = f"{server.url}/{CUBE}"
        assert address.startswith("http:")
        for there in (og.open_velocity(address), og.catalog("products", itslive_cube=address)["itslive-cube"].read()):
            point = [ds[["vx", "vy", "flag"]].isel(x=10, y=10).compute() for ds in (here, there)]
            assert point[0].equals(point[1])
            assert int(point[1]["vx"].notnull().sum()) > 1000


@pytest.mark.slow
def test_our_own_store_opens_by_its_address(tmp_path) -> None:
    og.write(lazy_velocity(), tmp_path / "v.zarr", progress=False)
    with remote_range_server(tmp_path) as server:
        there = og.open_velocity(f"{server.url}/v.zarr")
        np.testing.assert_array_equal(there["vx"].values, lazy_velocity()["vx"].values)
