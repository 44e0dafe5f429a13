"""What readers ask of a store."""

import json
from pathlib import Path

import numpy as np
import pytest
import xarray as xr
import zarr

import ogive as og
from support import long
from support.servers import range_server
from support.synthetic.stores import contents, lazy_velocity, velocity_of_pairs

pytestmark = pytest.mark.slow

PROBES = {".zgroup", ".zattrs", ".zmetadata"}
"""What zarr asks for to learn whether a store is of version 2."""


@pytest.mark.parametrize("grown", [True, *long(False)])
def test_few_requests_open_a_store_and_read_a_pixel(grown: bool, tmp_path: Path) -> None:
    path = og.write(velocity_of_pairs(0, 2 if grown else 4), tmp_path / "v.zarr", progress=False)
    if grown:
        og.append(velocity_of_pairs(2, 4), path, progress=False)
    with range_server(tmp_path) as server:
        velocity = og.open_velocity(f"{server.url}/v.zarr")
        # The root and the write id twice, the plan, and each small variable.
        assert len(server.requests) <= 5 + sum(variable.chunks is None for variable in velocity.variables.values())
        assert {request.status for request in server.requests} == {200}
        server.requests.clear()
        found = velocity["vx"][:, 30, 40].values
        assert sum("write_id" not in request.path for request in server.requests) <= 2
    np.testing.assert_array_equal(found, velocity_of_pairs(0, 4)["vx"][:, 30, 40].values)


def test_every_object_that_xarray_asks_for_is_there(tmp_path: Path) -> None:
    """A bucket that may not be listed answers 403 for one that is not."""
    ds = lazy_velocity((2, 8, 8), (2, 8, 8)).assign_coords(pair_id=("mid_date", [0, 0]))
    og.write(ds, tmp_path / "v.zarr", progress=False)
    with range_server(tmp_path) as server, xr.open_dataset(f"{server.url}/v.zarr", engine="zarr", chunks={}) as found:
        server.requests.clear()
        found["vx"][:, 3, 3].to_numpy()
        assert len(server.requests) <= 2
        found.load()
        missing = {Path(request.path).name for request in server.requests if request.status != 200}
    assert missing <= PROBES


def test_labels_that_are_missing_or_no_texts_stay_what_they_are(tmp_path: Path) -> None:
    labels = {"source": np.array(["own", None, np.nan, "ITS_LIVE"], object), "track": np.array([4, 5, 6, 7], object)}
    ds = lazy_velocity((4, 8, 8), (4, 8, 8)).assign_coords({name: ("mid_date", v) for name, v in labels.items()})
    found = og.open_velocity(og.write(ds, tmp_path / "v.zarr", progress=False))
    assert found["source"].values.tolist() == ["own", "", "", "ITS_LIVE"]
    assert found["track"].values.tolist() == [4, 5, 6, 7]


def test_lazy_dates_keep_their_unit(tmp_path: Path) -> None:
    days = np.arange("2020-01-01", "2020-01-05", dtype="M8[D]").astype("M8[ns]")
    ds = lazy_velocity((4, 8, 8), (2, 8, 8)).assign(seen=xr.Variable("mid_date", days).chunk({"mid_date": 2}))
    path = og.write(ds, tmp_path / "v.zarr", progress=False)
    np.testing.assert_array_equal(og.open_velocity(path)["seen"].values, days)


def test_the_default_format_of_zarr_changes_no_byte(tmp_path: Path) -> None:
    ds = velocity_of_pairs(0, 2)
    with zarr.config.set({"default_zarr_format": 2}):
        path = og.write(ds, tmp_path / "a.zarr", progress=False)
        opened = og.open_velocity(path).compute()
        assert zarr.config.get("default_zarr_format") == 2
    assert contents(path) == contents(og.write(ds, tmp_path / "b.zarr", progress=False))
    np.testing.assert_array_equal(opened["vx"], ds["vx"])


def test_attributes_that_are_not_finite_are_valid_json_and_come_back(tmp_path: Path) -> None:
    attrs = {"nodata": np.float32("nan"), "range": np.array([-np.inf, 2]), "fit": {"limits": [0.5, np.inf]}}
    values = np.array([[1.0, np.nan]])
    ds = xr.Dataset({"depth": (("y", "x"), values, attrs | {"missing_value": np.nan})}, attrs=attrs).chunk()
    path = og.write(ds, tmp_path / "v.zarr", progress=False)
    assert isinstance(ds["depth"].attrs["nodata"], np.float32)
    documents = [json.loads(file.read_bytes(), parse_constant=pytest.fail) for file in path.rglob("zarr.json")]
    assert [document["attributes"]["range"] for document in documents] == [["-Infinity", 2]] * 2
    opened = og.open_store(path)
    for owner in (opened, opened["depth"]):
        np.testing.assert_equal({name: owner.attrs[name] for name in attrs}, attrs)
    for reader in (opened, xr.open_zarr(path)):
        np.testing.assert_array_equal(reader["depth"], values)
