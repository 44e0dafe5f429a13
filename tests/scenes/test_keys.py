"""Keys of S3 that are missing, run out, or are renewed while a run is under way."""

import os
import time

import pytest

import ogive as og
from ogive import cluster, options
from ogive.errors import StoreError
from support.chaos import archive
from support.keyed import REFUSAL, keyed_server
from support.synthetic.stores import contents

VALID = {"AWS_ACCESS_KEY_ID": "VALID", "AWS_SECRET_ACCESS_KEY": "planted"}


@pytest.fixture
def scenes(tmp_path, monkeypatch):
    """Three scenes in a bucket, a server that lets the key VALID in, and an environment without any key."""
    for name in [n for n in os.environ if n.startswith(("AWS_", "OGIVE_STORE_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(tmp_path))
    # Nobody asks the machine's own service for keys.
    monkeypatch.setenv("CPL_AWS_AUTODETECT_EC2", "NO")
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    (tmp_path / "bucket").mkdir()
    items = archive.scenes(tmp_path / "bucket", 3)
    keys = {"VALID"}
    with keyed_server(tmp_path, keys) as server, options.using(backoff=0.05, timeout=10):
        monkeypatch.setenv("AWS_ENDPOINT_URL", server.url)
        yield items, keys


def in_the_bucket(items):
    return archive.velocity(items, "s3://bucket")


@pytest.mark.long
@pytest.mark.parametrize(
    ("keys", "reason"), [({}, "AWS_SECRET_ACCESS_KEY"), (VALID | {"AWS_ACCESS_KEY_ID": "OLD"}, REFUSAL)]
)
def test_keys_that_do_not_open_an_archive_are_refused_before_the_first_block(
    scenes, tmp_path, monkeypatch, keys, reason
) -> None:
    items, _ = scenes
    for name, value in keys.items():
        monkeypatch.setenv(name, value)
    rows: list = []
    with pytest.raises(StoreError, match=f"archive bucket: no scene .* none was begun:.*{reason}.*AWS_PROFILE") as said:
        og.write(in_the_bucket(items), tmp_path / "v.zarr", progress=False, watch=rows.append)
    assert rows == []
    assert "planted" not in str(said.value)
    assert sorted(path.name for path in tmp_path.iterdir()) == ["bucket"]


@pytest.mark.long
@pytest.mark.usefixtures("fresh_workers")
def test_keys_are_needed_where_blocks_are_computed(scenes, tmp_path, monkeypatch) -> None:
    items, _ = scenes
    with cluster.connect("local", workers=1, dashboard_address="127.0.0.1:0") as client:
        for name, value in VALID.items():  # here, and not on the worker
            monkeypatch.setenv(name, value)
        with pytest.raises(StoreError, match=r"no scene .*read where blocks are computed"):
            og.write(in_the_bucket(items), tmp_path / "v.zarr", progress=False, client=client)
        client.run(os.environ.update, VALID)
        og.write(in_the_bucket(items), tmp_path / "v.zarr", progress=False, client=client)
    assert contents(tmp_path / "v.zarr") == contents(og.write(archive.velocity(items), tmp_path / "l.zarr"))


@pytest.mark.slow
def test_keys_that_are_renewed_meanwhile_are_found(scenes, tmp_path) -> None:
    """As a tool does that logs in again every hour: it writes them into the profile."""
    items, keys = scenes
    profile = tmp_path / ".aws" / "credentials"
    profile.parent.mkdir()

    def renew(row: object) -> None:
        key = f"KEY{time.monotonic_ns()}"
        profile.write_text(f"[default]\naws_access_key_id = {key}\naws_secret_access_key = planted\n")
        keys.clear()
        keys.add(key)

    renew(None)
    og.write(in_the_bucket(items), tmp_path / "v.zarr", progress=False, workers=1, watch=renew)
    assert contents(tmp_path / "v.zarr") == contents(og.write(archive.velocity(items), tmp_path / "l.zarr"))
