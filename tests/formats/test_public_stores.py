"""Public stores are read without keys. Real hosts appear only in clients that are never asked for anything."""

import os

import pytest
import xarray as xr
from obstore.store import HTTPStore, S3Store

import ogive as og
from ogive.core._storage.objects import Bucket
from ogive.testing.velocity_cubes import velocity_cube
from support.servers import range_server

KEYS = {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"}


@pytest.fixture(autouse=True)
def _no_keys(monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith(("AWS_", "AZURE_", "OGIVE_STORE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "none"))


@pytest.mark.parametrize(
    ("start", "environment", "signs"),
    [
        ("https://its-live-data.s3.amazonaws.com", {}, False),
        ("https://its-live-data.s3.amazonaws.com", KEYS, False),
        ("https://s3.us-west-2.amazonaws.com/its-live-data", KEYS, False),
        ("https://ice.s3.eu-west-1.amazonaws.com", {}, False),
        ("https://ice.s3-eu-west-1.amazonaws.com", {}, False),
        ("https://s3.amazonaws.com/ice", KEYS, False),
        ("https://storage.googleapis.com/ice", {}, False),
        ("https://ice.s3.eu-west-1.amazonaws.com", KEYS | {"AWS_SKIP_SIGNATURE": "true"}, False),
        ("https://ice.s3.eu-west-1.amazonaws.com", KEYS, True),
        ("https://ice.s3.eu-west-1.amazonaws.com", {"AWS_SKIP_SIGNATURE": "false"}, True),
        ("s3://ice", {}, True),
    ],
)
def test_which_addresses_are_signed(monkeypatch, start, environment, signs):
    for name, value in environment.items():
        monkeypatch.setenv(name, value)
    client = Bucket(f"{start}/cubes/a.zarr").store
    if signs:
        assert isinstance(client, S3Store)
        assert (client.config["bucket"], client.prefix) == ("ice", "cubes/a.zarr")
    else:
        assert isinstance(client, HTTPStore)
        assert client.url == f"{start}/cubes/a.zarr"


def test_a_public_container_of_azure_is_asked_without_a_login(monkeypatch, tmp_path):
    with range_server(tmp_path) as server:
        settings = {"STORAGE_ENDPOINT": server.url, "ALLOW_HTTP": "true", "SKIP_SIGNATURE": "true"}
        # A login, if one were tried, would come to this server, too.
        for name, value in (settings | {"MSI_ENDPOINT": f"{server.url}/login"}).items():
            monkeypatch.setenv(f"AZURE_{name}", value)
        with pytest.raises(FileNotFoundError):
            Bucket("https://account.blob.core.windows.net/ice", retry_timeout=60).get("zarr.json")
    assert [request.path for request in server.requests] == ["/ice/zarr.json"]


@pytest.mark.slow
def test_a_cube_is_read_from_a_server_that_lists_nothing(tmp_path):
    cube = velocity_cube("100")[0][["vx", "vy"]].isel(mid_date=slice(3)).drop_vars("pair_id").drop_attrs(deep=False)
    cube.to_zarr(tmp_path / "cube.zarr", zarr_format=2, consolidated=True)
    with range_server(tmp_path) as server:
        velocity = og.open_velocity(f"{server.url}/cube.zarr").compute()
    xr.testing.assert_equal(velocity, og.open_velocity(tmp_path / "cube.zarr"))
