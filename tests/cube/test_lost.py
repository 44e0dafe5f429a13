"""Scenes of an archive that are not there: one is flagged, all are an error, and what is back is read."""

from pathlib import Path
from typing import Any

import pytest

import ogive as og
from ogive.errors import StoreError
from ogive.testing.fakes.stores import contents
from support import long
from support.chaos import archive
from support.servers import remote_range_server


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
        monkeypatch.setattr("ogive.store._runner.assert_readable", lambda ds, spread: None)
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
