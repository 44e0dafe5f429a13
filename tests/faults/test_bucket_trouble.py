"""Passing trouble with a bucket does not end a write: a busy service, renewed keys, killed workers and drivers."""

import json
import os
import re
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import cache

import numpy as np
import pytest
import xarray as xr
from distributed import Client

import ogive as og
from ogive.core._runtime import retries
from ogive.core._storage import credentials, lock, storage_of
from ogive.errors import StoreError
from support import long
from support.buckets import bucket_front, bucket_server
from support.error_fields import raises_with
from support.held import TIMEOUT_S
from support.programs import Program
from support.synthetic.stores import lazy_velocity
from support.waiting import LIMIT_S, wait_until

pytestmark = pytest.mark.slow

SLOW_DOWN = 503, b"<Error><Code>SlowDown</Code></Error>"
EXPIRED = 400, b"<Error><Code>ExpiredToken</Code></Error>"
MISMATCH = 412, b"<Error><Code>PreconditionFailed</Code></Error>"
OTHER_HOLDER = json.dumps({"pid": 7, "host": "elsewhere", "since": "noon"}).encode()
HEARTBEAT_S = 0.05


@pytest.fixture(scope="module")
def bucket():
    with bucket_server() as url:
        yield url


@pytest.fixture
def url(bucket, request) -> str:
    return f"{bucket}/{re.sub(r'[^a-zA-Z0-9]', '-', request.node.name)}.zarr"


@pytest.fixture
def front(bucket, monkeypatch):
    """The bucket's endpoint, with short heartbeats and without obstore's own retries, which take seconds."""
    settings_for = credentials.settings_for
    monkeypatch.setattr(
        credentials,
        "settings_for",
        lambda *at, **options: settings_for(*at, **options) | {"retry_config": {"max_retries": 0}},
    )
    monkeypatch.setattr(lock, "HEARTBEAT_INTERVAL_S", HEARTBEAT_S)
    monkeypatch.setattr(retries, "_outage_until", {})
    with bucket_front() as server, og.options.using(backoff=0.05):
        yield server


def small() -> xr.Dataset:
    return lazy_velocity((3, 20, 24), (1, 20, 24))


def write(url, after_first_block=None, **options) -> None:
    pending = [after_first_block] if after_first_block else []

    def watch(row) -> None:
        if row is not None and pending:
            pending.pop()()

    og.write(small(), url, progress=False, watch=watch, **({"workers": 1} | options))
    assert not pending


def assert_written(url) -> None:
    np.testing.assert_array_equal(og.open_velocity(url)["vx"], small()["vx"])
    assert storage_of(f"{url}.lock").objects() == []


def refuse_for(front, seconds: float) -> None:
    """The time counts from the next request."""
    end = cache(lambda: time.monotonic() + seconds)
    front.refuse = lambda _: SLOW_DOWN if seconds and time.monotonic() < end() else None


def wait_until_lock_is_overdue(caplog) -> None:
    wait_until(lambda: "cannot be renewed for now" in caplog.text)
    time.sleep(HEARTBEAT_S * lock.TIMEOUT_HEARTBEATS)


def test_a_busy_bucket_is_waited_for_by_the_lock_the_blocks_and_readers(front, url, caplog) -> None:
    def begin_outage() -> None:
        refuse_for(front, LIMIT_S)
        wait_until_lock_is_overdue(caplog)
        refuse_for(front, 0.2)

    refuse_for(front, 0.1)
    write(url, begin_outage)
    opened = og.open_velocity(url)
    refuse_for(front, 0.2)
    np.testing.assert_array_equal(opened["vx"], small()["vx"])
    assert_written(url)


def test_a_bucket_that_stays_busy_is_named_and_no_other_run_is_blamed(front, url, caplog) -> None:
    refuse_for(front, TIMEOUT_S)
    with og.options.using(patience=0.2), raises_with(StoreError, rule="is busy", value="503", fix="patience"):
        write(url)
    refuse_for(front, 0)
    with og.options.using(patience=0.2), lock.only_writer(storage_of(url)) as check_lock:
        refuse_for(front, TIMEOUT_S)
        wait_until_lock_is_overdue(caplog)
        with raises_with(StoreError, rule="lock could not be renewed", fix="again later"):
            check_lock()
    refuse_for(front, 0)
    write(url)
    assert_written(url)


@pytest.mark.parametrize("has_ended", [False, True])
def test_a_run_that_took_over_during_an_outage_is_reported(front, url, has_ended, caplog) -> None:
    lease = storage_of(f"{url}.lock")
    with lock.only_writer(storage_of(url)) as check_lock:
        front.refuse = lambda request: SLOW_DOWN if request.headers["If-Match"] else None
        wait_until_lock_is_overdue(caplog)
        lease.put("writer.json", OTHER_HOLDER)
        if has_ended:
            lease.clear()
        refuse_for(front, 0)
        expected = {"rule": "lock was deleted"} if has_ended else {"rule": "has taken over", "value": "elsewhere"}
        with raises_with(StoreError, **expected):
            check_lock()
    assert bool(lease.objects()) != has_ended


def test_a_holder_that_ends_while_another_run_waits_is_followed(front, url) -> None:
    lease = storage_of(f"{url}.lock")
    lease.put("writer.json", OTHER_HOLDER)
    ended = []

    def end_before_the_takeover(request) -> None:
        if request.headers["If-Match"] and not ended:
            ended.append(True)
            lease.delete("writer.json")

    front.refuse = end_before_the_takeover
    with lock.only_writer(storage_of(url)) as check_lock:
        check_lock()
        assert b"elsewhere" not in lease.get("writer.json")


def refuse_quoted_tags(request):
    """Answer as Ceph does, which takes an ETag only without its quotes."""
    if (tag := request.headers["If-Match"]) is None:
        return None
    request.headers.replace_header("If-Match", f'"{tag}"')
    return MISMATCH if tag.startswith('"') else None


def test_a_server_that_refuses_quoted_tags_keeps_a_live_lock_and_frees_a_dead_one(front, url, monkeypatch) -> None:
    front.refuse = refuse_quoted_tags
    lease = storage_of(f"{url}.lock")
    lease.put("writer.json", OTHER_HOLDER)
    _, outdated = lease.get_with_tag("writer.json")

    def wait_for_heartbeat(_) -> None:
        entry = lease.get("writer.json")
        wait_until(lambda: lease.get("writer.json") != entry)

    with lock.only_writer(storage_of(url)) as check_lock:
        assert lease.swap("writer.json", OTHER_HOLDER, outdated) is None
        with monkeypatch.context() as patch, raises_with(StoreError, rule="written by another run"):
            patch.setattr(lock, "pause", wait_for_heartbeat)
            write(url)
        check_lock()
    assert lease.objects() == []


def test_a_server_that_never_replaces_a_lock_is_blamed_and_no_other_run(front, url) -> None:
    front.refuse = lambda request: MISMATCH if request.headers["If-Match"] else None
    storage_of(f"{url}.lock").put("writer.json", OTHER_HOLDER)
    with raises_with(StoreError, rule="conditional writes", value="elsewhere", fix=r"delete .*\.lock/writer\.json"):
        write(url)


def test_a_server_that_deletes_only_single_objects_is_enough(front, url) -> None:
    front.refuse = lambda request: (501, b"") if "?delete" in request.path else None
    storage = storage_of(url)
    for key in "abc":
        storage.put(key, b"")
    storage.delete("a")
    assert storage.objects() == ["b", "c"]
    storage.clear()
    assert storage.objects() == []


def test_an_upload_outlasts_the_wait_for_a_response(front, url) -> None:
    """The server holds a large upload until it has let a small request time out, which was sent later."""
    is_uploading, has_timed_out = threading.Event(), threading.Event()

    def hold(request):
        is_uploading.set()
        has_timed_out.wait(TIMEOUT_S)
        return None if request.command == "PUT" else (404, b"")

    front.refuse = hold
    with og.options.using(timeout=0.5), ThreadPoolExecutor(1) as pool:
        storage = storage_of(url)
        upload = pool.submit(storage.put, "large", bytes(2**20))
        try:
            assert is_uploading.wait(TIMEOUT_S)
            with raises_with(StoreError, rule="cannot be read", fix="timeout="):
                storage.get("small")
        finally:
            has_timed_out.set()
        upload.result()
    refuse_for(front, 0)
    assert storage_of(url).head("large")["size"] == 2**20


@pytest.mark.parametrize(("source", "suffix"), [("profile", ""), *long(("profile", ".icechunk"), ("endpoint", ""))])
def test_keys_that_are_renewed_during_a_write_are_used(front, url, source, suffix, tmp_path, monkeypatch) -> None:
    """A hub renews the file of a profile, or the token with which a pod gets keys from an endpoint."""
    file, valid, used = tmp_path / "secret", {"first"}, set()

    def issue(key: str) -> None:
        profile = f"[default]\naws_access_key_id={key}\naws_secret_access_key=secret\n"
        (tmp_path / "draft").write_text(profile if source == "profile" else key, encoding="utf-8")
        (tmp_path / "draft").replace(file)

    def renew() -> None:
        valid.add("second")
        issue("second")
        time.sleep(1.2 if suffix or source == "endpoint" else 0.3)
        valid.remove("first")

    def check_keys(request):
        if request.path == "/keys":
            expiry = (datetime.now(UTC) + timedelta(seconds=1)).isoformat()
            keys = {"AccessKeyId": request.headers["Authorization"], "SecretAccessKey": "secret", "Token": "token"}
            return 200, json.dumps(keys | {"Expiration": expiry}).encode()
        used.add(key := re.search(r"Credential=(\w+)", request.headers["Authorization"])[1])
        return None if key in valid else EXPIRED

    for name in ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE", "AWS_WEB_IDENTITY_TOKEN_FILE"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(file if source == "profile" else tmp_path / "none"))
    if source == "endpoint":
        monkeypatch.setenv("AWS_CONTAINER_CREDENTIALS_FULL_URI", f"{front.url}/keys")
        monkeypatch.setenv("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", str(file))
    monkeypatch.setattr(credentials, "_KEY_LIFETIME", timedelta(seconds=0.1))
    issue("first")
    front.refuse = check_keys
    write(url + suffix, renew)
    assert used == {"first", "second"}
    assert_written(url + suffix)


@pytest.mark.long
@pytest.mark.skipif(sys.platform == "win32", reason="needs SIGKILL")
@pytest.mark.usefixtures("fresh_workers")
def test_a_worker_that_is_killed_between_the_objects_of_a_block_is_replaced(front, url) -> None:
    with Client(n_workers=1, threads_per_worker=1, host="127.0.0.1", dashboard_address="127.0.0.1:0") as client:
        victims = list(client.run(os.getpid).values())

        def kill_worker(request):
            if request.command == "PUT" and request.path.endswith("/flag/c/1/0/0") and victims:
                os.kill(victims.pop(), signal.SIGKILL)
                return SLOW_DOWN
            return None

        front.refuse = kill_worker
        write(url, client=client, workers=None)
    assert not victims
    assert og.verify(url).empty
    assert_written(url)


DRIVER = """
import os, sys, time
import ogive as og
from support.synthetic.stores import lazy_velocity
def stop(row):
    if row is not None:
        os.kill(os.getpid(), int(sys.argv[2]))
        time.sleep(60)
og.write(lazy_velocity((3, 20, 24), (1, 20, 24)), sys.argv[1], progress=False, workers=1, watch=stop)
"""


@pytest.mark.long
@pytest.mark.skipif(sys.platform == "win32", reason="needs SIGKILL")
@pytest.mark.parametrize(("name", "host"), [("SIGTERM", "another pod"), ("SIGKILL", None)])
def test_a_restarted_driver_takes_over_its_lock_and_says_so(front, url, name, host, caplog, monkeypatch) -> None:
    assert Program(DRIVER, url, int(signal.Signals[name])).wait() == -signal.Signals[name]
    assert storage_of(f"{url}.lock").objects() == ["writer.json"]
    if host:
        monkeypatch.setattr(lock.socket, "gethostname", lambda: host)
    rows = og.store.ledger(url)
    write(url)
    assert "taking over the lock of a run that has ended" in caplog.text
    assert ("to see whether that run is alive" in caplog.text) == bool(host)
    assert og.store.ledger(url)[: len(rows)] == rows != []
    assert_written(url)
