"""The clients of buckets: one login for each bucket and process, the region of a profile, and refused requests."""

import json
import multiprocessing
import os
import pickle

import dask.array as da
import obstore
import pytest
import xarray as xr

import ogive as og
from ogive.core._storage.objects import Bucket
from ogive.errors import StoreError
from support.buckets import bucket_front, bucket_server

pytestmark = pytest.mark.slow
LAZY = xr.Dataset({"a": (("time", "y", "x"), da.ones((2, 8, 8), chunks=(1, 8, 8)))})


@pytest.fixture(scope="module")
def bucket():
    with bucket_server() as url:
        yield url


@pytest.fixture
def front(bucket):
    with bucket_front() as front, pytest.MonkeyPatch.context() as front.patch:
        yield front


def write(url):
    return og.write(LAZY, url, overwrite=True, progress=False, workers=1)


def test_a_role_logs_in_once_for_all_stores_and_once_for_their_locks(bucket, front, tmp_path):
    logins = []

    def log_in(request):
        if request.path != "/role":
            return None
        logins.append(request.path)
        keys = {"AccessKeyId": "a", "SecretAccessKey": "b", "Token": "c", "Expiration": "2099-01-01T00:00:00Z"}
        return 200, json.dumps(keys).encode()

    front.refuse = log_in
    (tmp_path / "token").write_text("token", "utf-8")
    front.patch.delenv("AWS_ACCESS_KEY_ID")
    front.patch.delenv("AWS_SECRET_ACCESS_KEY")
    front.patch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f"{front.url}/role")
    front.patch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", str(tmp_path / "token"))
    for name in ("a", "b", "c"):
        opened = og.open_store(write(f"{bucket}/role/{name}.zarr"))
        assert pickle.loads(pickle.dumps(opened))["a"].sum().compute() == 128
    assert len(logins) == 2


@pytest.mark.skipif(not hasattr(os, "fork"), reason="Windows does not fork")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_process_gets_an_error_and_does_not_hang(bucket):
    path = write(f"{bucket}/forked.zarr")
    opened = og.open_store(path)

    def read_in_child():
        for read in (lambda: og.open_store(path), lambda: opened["a"].compute(scheduler="sync")):
            with pytest.raises(StoreError, match=r"forked process.*spawn"):
                read()

    child = multiprocessing.get_context("fork").Process(target=read_in_child)
    child.start()
    child.join(60)
    code = child.exitcode
    child.kill()
    assert code == 0


def test_new_keys_get_a_client_of_their_own(bucket, front):
    storage = Bucket(f"{bucket}/a")
    client = storage.client
    assert Bucket(f"{bucket}/b/c").client is client
    signatures = []
    front.refuse = lambda request: signatures.append(request.headers["Authorization"])
    front.patch.setenv("AWS_ACCESS_KEY_ID", "renewed")
    storage.put("key", b"")
    assert "Credential=renewed/" in signatures[0]


@pytest.mark.parametrize("folder", ["plain", "my glaciér/a+b", "my%20ice", "100%25"])
def test_keys_lie_where_a_client_of_their_folder_puts_them(bucket, folder):
    storage = Bucket(f"{bucket}/keys/{folder}")
    Bucket(f"{storage.url}-beside").put("other", b"")
    obstore.put(storage.store, "v/c 0", b"ice")
    assert storage.objects() == ["v/c 0"]
    assert storage.get("v/c 0") == b"ice"


def test_the_region_is_that_of_the_profile_and_a_wrong_one_is_named(bucket, front, tmp_path):
    redirect = 301, b"<Error><Code>PermanentRedirect</Code></Error>"
    front.refuse = lambda request: None if "/us-west-2/s3/" in request.headers["Authorization"] else redirect
    (tmp_path / "config").write_text("[profile ice]\nregion = us-west-2\n", "utf-8")
    front.patch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    front.patch.setenv("AWS_PROFILE", "ice")
    with pytest.raises(StoreError, match="Fix: the bucket is in another region; set AWS_REGION"):
        write(f"{bucket}/west.zarr")
    front.patch.delenv("AWS_REGION")
    front.patch.delenv("AWS_DEFAULT_REGION")
    assert og.open_store(write(f"{bucket}/west.zarr"))["a"].sum() == 128


def test_a_missing_right_to_delete_is_named(bucket, front):
    denial = 403, b"<Error><Code>AccessDenied</Code></Error>"
    front.refuse = lambda request: denial if request.command == "DELETE" or "?delete" in request.path else None
    with pytest.raises(StoreError, match="Fix: get the right to delete"):
        write(f"{bucket}/kept.zarr")


def test_variables_still_set_the_options_of_a_connection(bucket, front):
    agents = []
    front.refuse = lambda request: agents.append(request.headers["User-Agent"])
    front.patch.setenv("AWS_USER_AGENT", "glaciology")
    for size in (1, 2**20):
        Bucket(f"{bucket}/agent").put("key", bytes(size))
    assert agents == ["glaciology"] * 2
