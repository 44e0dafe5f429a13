"""Stores in a bucket: the same bytes as in a folder, one writer, and nothing secret anywhere."""

import json
import logging
import os

import numpy as np
import pytest
import xarray as xr
import zarr
from obstore.store import from_url

import ogive as og
from ogive.core._storage import lock, objects, storage_of
from ogive.errors import StoreError
from support import long
from support.azure import ACCOUNT, azure_container
from support.buckets import bucket_front, bucket_server
from support.error_fields import raises_with
from support.google import _GoogleHandler, google_bucket
from support.programs import Program
from support.spies import spy
from support.synthetic.stores import COMPUTED, contents, lazy_velocity
from support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def s3():
    with bucket_server() as url:
        yield url


@pytest.fixture(scope="module")
def azure():
    with azure_container() as url:
        yield url


@pytest.fixture(scope="module")
def google():
    with google_bucket() as url:
        yield url


@pytest.fixture(scope="module", params=["s3", *long("google", "azure")])
def bucket(request):
    """Every service that the documents promise; they differ in what tells the versions of an object apart."""
    return request.getfixturevalue(request.param)


@pytest.fixture(autouse=True)
def _quick(monkeypatch):
    COMPUTED.clear()
    monkeypatch.setattr(lock, "HEARTBEAT_INTERVAL_S", 0.2)


def write(path, ds=None, **how):
    return og.write(lazy_velocity() if ds is None else ds, path, progress=False, **how)


def upload(folder, url) -> None:
    source = storage_of(folder)
    for key in source.objects():
        storage_of(url).put(key, source.get(key))


def test_a_bucket_holds_the_same_bytes_as_a_folder(bucket, tmp_path) -> None:
    url = f"{bucket}/a/v.zarr"
    assert write(url) == url
    assert contents(url) == contents(write(tmp_path / "v.zarr"))
    assert og.status(url) == {"blocks": 8, "done": 8, "failed": 0}
    assert og.verify(url).empty
    xr.testing.assert_identical(og.open_velocity(url).compute(), og.open_velocity(tmp_path / "v.zarr").compute())
    COMPUTED.clear()
    write(url)
    assert COMPUTED == []


@pytest.mark.long
def test_blocks_share_their_connections(google, monkeypatch) -> None:
    """Both to the store that they read and to the one that they write. Each new one costs a handshake and a login."""
    source = og.open_velocity(write(f"{google}/shared/source.zarr"))
    monkeypatch.setattr(objects, "CONNECTIONS", 1)
    accept, connections, so_far = _GoogleHandler.setup, [], []
    monkeypatch.setattr(_GoogleHandler, "setup", lambda self: (connections.append(self), accept(self)))
    copy = write(f"{google}/shared/copy.zarr", source, workers=1, watch=lambda _: so_far.append(len(connections)))
    later_blocks = len(so_far[2:])
    assert later_blocks == 7
    # Mostly none: now and then a request comes before the last one has given its connection back.
    assert np.count_nonzero(np.diff(so_far[1:])) < later_blocks - 1, so_far
    xr.testing.assert_equal(og.open_velocity(copy), source)


@pytest.mark.long
def test_the_next_run_goes_by_the_settings_of_its_own_time() -> None:
    """The same address, and another server behind it."""
    for _ in range(2):
        with google_bucket() as url:
            assert og.verify(write(f"{url}/v.zarr")).empty


@pytest.mark.long
def test_any_reader_opens_it(s3) -> None:
    url = f"{s3}/plain/v.zarr"
    write(url)
    options = {"endpoint_url": os.environ["AWS_ENDPOINT_URL"]}
    plain = xr.open_zarr(url, storage_options=options)
    assert plain.attrs["status"] == "complete"
    np.testing.assert_array_equal(plain["vx"].values, lazy_velocity()["vx"].values)


@pytest.mark.long
def test_any_reader_opens_it_on_azure(azure) -> None:
    url = write(f"{azure}/plain/v.zarr")
    plain = xr.open_zarr(zarr.storage.ObjectStore(from_url(url), read_only=True), consolidated=False)
    np.testing.assert_array_equal(plain["vx"].values, lazy_velocity()["vx"].values)


@pytest.mark.long
@pytest.mark.parametrize(
    "start",
    [
        "abfs://glaciers",
        "azure://glaciers",
        f"abfss://glaciers@{ACCOUNT}.dfs.core.windows.net",
        f"https://{ACCOUNT}.blob.core.windows.net/glaciers",
    ],
)
def test_every_address_of_azure_is_the_same_place(azure, start) -> None:
    """The endpoint of the environment holds for all of them: none leaves this machine."""
    folder = f"{start[:5].strip(':')}-{len(start)}"
    url = f"{start}/{folder}/v.zarr"
    assert write(url) == url
    assert og.verify(url).empty
    assert contents(url) == contents(f"{azure}/{folder}/v.zarr")
    storage_of(f"{azure}/{folder}/w.zarr").put("photo.jpg", b"mine")
    with pytest.raises(StoreError, match="is not an ogive store"):
        write(f"{start}/{folder}/w.zarr")


@pytest.mark.long
def test_a_signature_in_an_address_leaves_the_ledger_beside_the_store(azure) -> None:
    """The portal of Azure gives such addresses."""
    write(f"https://{ACCOUNT}.blob.core.windows.net/glaciers/signed/v.zarr?sv=2023-11-03&sig=of-a-signature")
    assert og.verify(f"{azure}/signed/v.zarr").empty


@pytest.mark.long
def test_damage_is_found_and_mended(s3) -> None:
    url = f"{s3}/damaged/v.zarr"
    write(url)
    before, target = contents(url), storage_of(url)
    target.delete("vx/c/1/0/1")
    target.put("flag/c/0/1/0", target.get("flag/c/0/1/0")[:-3])
    target.put("y/zarr.json", b"{}")
    faults = og.verify(url, repair=True)
    assert sorted(faults["block"]) == ["", "0.1.0", "1.0.1"]
    with pytest.raises(StoreError, match="is not finished"):
        og.open_velocity(url)
    COMPUTED.clear()
    write(url)
    assert sorted(COMPUTED) == [(0, 1, 0), (1, 0, 1)]
    assert contents(url) == before


@pytest.mark.long
def test_overwrite_leaves_nothing_of_the_old_store(bucket) -> None:
    url = f"{bucket}/other/v.zarr"
    write(url)
    small = lazy_velocity(shape=(4, 40, 24))
    with pytest.raises(StoreError, match="result of another job"):
        write(url, small)
    write(url, small, overwrite=True)
    assert og.open_velocity(url).sizes["x"] == 24
    assert not any(key.startswith("vx/c/0/0/1") for key in storage_of(url).objects())


def test_what_is_not_ours_is_never_touched(s3) -> None:
    url = f"{s3}/foreign/v.zarr"
    storage_of(url).put("photo.jpg", b"mine")
    for overwrite in (False, True):
        with pytest.raises(StoreError, match="is not an ogive store"):
            write(url, overwrite=overwrite)
    assert storage_of(url).objects() == ["photo.jpg"]


@pytest.mark.long
def test_what_others_wrote_is_read_or_named(s3, tmp_path) -> None:
    with pytest.raises(StoreError, match="does not exist"):
        og.open_velocity(f"{s3}/nowhere/v.zarr")
    xr.Dataset({"snow": ("x", [1.0])}).to_zarr(tmp_path / "w.zarr", consolidated=False)
    url = f"{s3}/foreign/w.zarr"
    upload(tmp_path / "w.zarr", url)
    with pytest.raises(StoreError, match="snow"):
        og.open_velocity(url)


@pytest.mark.slow
def test_what_others_wrote_is_read_from_the_server_of_the_results(s3, tmp_path, monkeypatch) -> None:
    """Scenes are on another server, which `AWS_ENDPOINT_URL` names. Zarr's own client would ask that one."""
    url = f"{s3}/other/w.zarr"
    xr.Dataset({"snow": ("x", [1.0])}).to_zarr(tmp_path / "w.zarr", consolidated=False)
    upload(tmp_path / "w.zarr", url)
    monkeypatch.setenv("OGIVE_STORE_ENDPOINT_URL", os.environ["AWS_ENDPOINT_URL"])
    with bucket_front() as scenes:
        scenes.refuse = lambda _: (403, b"")
        with pytest.raises(StoreError, match="snow"):
            og.open_velocity(url)


RUN = """
import sys, time
import ogive as og
from ogive.core._storage import lock
from support.synthetic.stores import lazy_velocity
lock.HEARTBEAT_INTERVAL_S = 0.2
og.write(lazy_velocity(), sys.argv[1], progress=False, workers=1, watch=lambda row: time.sleep(600))
"""


def wait_for_heartbeat(url) -> None:
    lease = storage_of(url + ".lock")
    entry = lease.get("writer.json")
    wait_until(lambda: lease.get("writer.json") != entry)


@pytest.mark.long
def test_a_second_writer_is_refused_and_a_dead_one_is_followed(bucket, monkeypatch) -> None:
    url = f"{bucket}/two/v.zarr"
    run = Program(RUN, url)
    try:
        wait_until(storage_of(url + ".ledger").objects)
        monkeypatch.setattr(lock, "pause", lambda _: wait_for_heartbeat(url))
        with pytest.raises(StoreError, match=r"written by another run .*process \d+ on .*wait for it"):
            write(url)
    finally:
        run.kill()
    assert storage_of(url + ".lock").objects() == ["writer.json"]
    other = json.loads(storage_of(url + ".lock").get("writer.json")) | {"host": "elsewhere"}
    # A holder on another machine gets time to send a heartbeat.
    storage_of(url + ".lock").put("writer.json", json.dumps(other).encode())
    pauses = []
    monkeypatch.setattr(lock, "pause", pauses.append)
    write(url, overwrite=True)
    assert pauses[0] >= lock.HEARTBEAT_INTERVAL_S * lock.TIMEOUT_HEARTBEATS
    assert storage_of(url + ".lock").objects() == []
    assert og.verify(url).empty


@pytest.mark.long
def test_a_long_run_keeps_its_lock(bucket) -> None:
    """Its signs of life are versions of one object, each known by the one before."""
    url = f"{bucket}/long/v.zarr"
    write(url, workers=1, watch=lambda _: wait_for_heartbeat(url))
    assert og.status(url)["done"] == 8


def test_a_writer_that_lost_its_lock_stops(bucket, monkeypatch) -> None:
    url = f"{bucket}/lost/v.zarr"
    leases = spy(monkeypatch, lock, "_Lease")

    def take_over(row) -> None:
        if row is not None:
            storage_of(url + ".lock").put("writer.json", b'{"run": "another"}')
            wait_until(lambda: not leases[0].result._thread.is_alive())  # its heartbeats end when it notices

    with pytest.raises(StoreError, match="another run has taken over"):
        write(url, workers=1, watch=take_over)
    assert og.status(url)["done"] < 8
    storage_of(url + ".lock").clear()


def test_wrong_addresses_and_refusals_are_one_clear_error(s3, monkeypatch) -> None:
    with pytest.raises(StoreError, match=r"s3://no-such-bucket/.*cannot be"):
        write("s3://no-such-bucket/v.zarr")
    with raises_with(StoreError, what="^nonsense://x", rule="address.*bucket", fix="s3://.*gs://.*az://"):
        write("nonsense://x/v.zarr")
    with raises_with(StoreError, rule="web server.*reading", fix="folder"):
        write(f"{os.environ['AWS_ENDPOINT_URL']}/glaciers/v.zarr")


@pytest.mark.long
def test_errors_of_azure_name_the_cure(azure, monkeypatch) -> None:
    with pytest.raises(StoreError, match=r"az://no-such-container/.*cannot be written.*make the bucket"):
        write("az://no-such-container/v.zarr")
    assert "glaciology" in repr(storage_of(azure).zarr())  # as errors of zarr print it
    monkeypatch.delenv("AZURE_STORAGE_ACCOUNT_NAME")
    with pytest.raises(StoreError, match=r"Account must be specified.*check the address, AZURE_STORAGE_ACCOUNT_NAME"):
        write(f"{azure}/v.zarr")


@pytest.mark.long
@pytest.mark.parametrize(("service", "name"), [("s3", "AWS_SECRET_ACCESS_KEY"), ("azure", "AZURE_STORAGE_ACCOUNT_KEY")])
def test_no_secret_is_written_or_logged(request, caplog, service, name) -> None:
    caplog.set_level(logging.DEBUG)
    bucket = request.getfixturevalue(service)
    secret = os.environ[name]
    url = f"{bucket}/secret/v.zarr"
    write(url)
    with pytest.raises(StoreError) as caught:
        write(f"{bucket}-not-there/v.zarr")
    target = storage_of(url)
    blobs = [s.get(k) for s in (target, target.sidecar(".ledger")) for k in s.objects()]
    assert len(blobs) > 20
    assert not any(secret.encode() in blob for blob in blobs)
    assert secret not in caplog.text + str(caught.value)
