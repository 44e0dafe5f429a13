"""Scenes of an archive that are not there: one is flagged, all are an error, and what is back is read."""

from pathlib import Path
from typing import Any

import pytest

import ogive as og
from ogive.cube._io.assets import Asset
from ogive.cube._io.cache_policy import TileCachePolicy, run_scope
from ogive.cube._io.loaders import OdcReader
from ogive.cube._io.read import EXPIRED_FIX, read
from ogive.cube._unreadable import assert_archive_reachable
from ogive.errors import ReadError, StoreError
from ogive.scenes._remote.signing import TokenSigner
from support import long
from support.chaos import archive
from support.servers import Faults, range_server, remote_range_server, sign
from support.synthetic.stores import contents


@pytest.fixture
def behind(tmp_path) -> Any:
    """Three scenes behind a web address, the lazy velocity from them, and their images."""
    folder = tmp_path / "scenes"
    folder.mkdir()
    items = archive.scenes(folder, 3)
    images = [Path(item.assets["nir"].href) for item in items]
    with remote_range_server(folder) as server, og.options.using(backoff=0.01):
        for item in items:
            for asset in item.assets.values():
                asset.href = f"{server.url}/{Path(asset.href).relative_to(folder)}"
        yield archive.velocity(items), images


@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "said"),
    [
        (True, r"archive 127\.0\.0\.1:\d+: no scene .*read .*404"),
        *long((False, r"blocks failed .*cannot be read.* other scenes .*404")),
    ],
    ids=["before the first block", *long("after the first look")],
)
def test_an_archive_out_of_reach_is_an_error(behind, tmp_path, monkeypatch, before, said) -> None:
    lazy, images = behind
    for image in images:
        image.rename(tmp_path / image.name)
    if not before:
        monkeypatch.setattr("ogive.store._runner.assert_readable", lambda *_, **__: None)
    with pytest.raises(StoreError, match=said):
        og.write(lazy, tmp_path / "v.zarr", progress=False)
    assert not (tmp_path / "v.zarr").exists()


@pytest.mark.slow
@pytest.mark.parametrize("name", ["v.zarr", *long("v.icechunk")])
def test_a_scene_that_is_back_is_read_by_the_same_line(behind, tmp_path, name) -> None:
    lazy, images = behind
    images[0].rename(tmp_path / "away")
    path = tmp_path / name
    for _ in range(2):
        og.write(lazy, path, progress=False)
        assert og.status(path)["unreadable"] == 1
    (tmp_path / "away").rename(images[0])
    og.write(lazy, path, progress=False)
    assert contents(path) == contents(og.write(lazy, tmp_path / f"whole-{name}", progress=False))


@pytest.mark.parametrize(
    ("query", "status", "is_expired"),
    [
        ("st=2026-01-01&se=2026-01-02&sp=rl&sig=abc", "403", True),
        ("X-Amz-Expires=60&X-Amz-Signature=abc", "403", True),
        ("AWSAccessKeyId=a&Expires=1&Signature=abc", "400", True),
        ("X-Goog-Expires=60&X-Goog-Signature=abc", "400", True),
        ("token=abc", "401", True),
        ("sig=abc", "404", False),
        ("version=2", "403", False),
    ],
)
def test_an_expired_link_is_a_temporary_failure(tmp_path, query, status, is_expired) -> None:
    with (
        range_server(tmp_path, faults=Faults(1, (status,))) as server,
        og.options.using(attempts=1),
        pytest.raises(ReadError) as caught,
    ):
        read(OdcReader(), Asset("a", f"{server.url}/a.tif?{query}", archive.GRID), archive.GRID[:1, :1], "nearest")
    assert (caught.value.permanent, caught.value.fix == EXPIRED_FIX) == (not is_expired, is_expired)
    assert "abc" not in str(caught.value)


@pytest.mark.slow
def test_a_signer_replaces_an_expired_token(tmp_path) -> None:
    (item,) = archive.scenes(tmp_path, 1)
    with range_server(tmp_path, secret="s", life=600) as server:
        asset = Asset("a", sign(f"{server.url}/{item.id}.tif", secret="s", life=-1), archive.GRID)
        signer = TokenSigner(f"{server.url}/token", "127.0.0.1")
        assert read(OdcReader(), asset, archive.GRID[:1, :1], "nearest", signer).item() > 0


@pytest.mark.slow
def test_an_archive_that_closes_during_a_run_is_not_taken_for_lost_scenes(tmp_path) -> None:
    items = archive.scenes(tmp_path, 2)
    with range_server(tmp_path) as server, run_scope("closing", TileCachePolicy(2**24)):
        for item in items:
            item.assets["nir"].href = f"{server.url}/{item.id}.tif"
        images = og.open_cube(items)["image"].variable
        lost = ReadError("scene", scene=items[0].id, url=items[0].assets["nir"].href, permanent=True)
        assert images[1, 0, 0].values > 0
        assert_archive_reachable(images, lost)
        (tmp_path / f"{items[1].id}.tif").unlink()
        with pytest.raises(ReadError) as caught:
            assert_archive_reachable(images, lost)
    assert not caught.value.permanent


@pytest.mark.long
def test_new_links_finish_a_store_whose_links_have_expired(tmp_path) -> None:
    items = archive.scenes(tmp_path, 3)
    with remote_range_server(tmp_path, secret="s") as server, og.options.using(attempts=1):

        def write(name: str, *lives: float) -> Path:
            for item, life in zip(items, lives, strict=True):
                item.assets["nir"].href = sign(f"{server.url}/{item.id}.tif", secret="s", life=life)
            return og.write(archive.velocity(items), tmp_path / name, progress=False)

        for lives in ((-1, -1, -1), (600, 600, -1)):
            with pytest.raises(StoreError, match=EXPIRED_FIX):
                write("v.zarr", *lives)
        assert contents(write("v.zarr", 600, 600, 600)) == contents(write("whole.zarr", 600, 600, 600))
