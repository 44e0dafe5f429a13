"""Nothing needs a home that can be written or entered."""

import os

from ogive.core._storage.paths import locate_cache
from ogive.scenes._places import inventory


def test_a_cache_lies_below_the_home_or_else_in_a_temporary_folder(tmp_path, monkeypatch):
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    (tmp_path / "file").touch()
    for home, is_usable in ((tmp_path, True), (tmp_path / "file", False)):
        for name in ("HOME", "USERPROFILE"):
            monkeypatch.setenv(name, str(home))
        folder = locate_cache("runs", "a")
        folder.mkdir(parents=True, exist_ok=True)
        assert folder.is_relative_to(home) == is_usable
        assert locate_cache("runs", "a") == folder


def test_outlines_in_a_folder_that_cannot_be_entered_are_left_out(tmp_path, monkeypatch):
    monkeypatch.setenv(inventory.CACHE, str(tmp_path))
    (tmp_path / "alps.gpkg").touch()
    assert tmp_path / "alps.gpkg" in inventory.list_inventories()
    monkeypatch.setattr(os, "access", lambda *_: False)  # root may enter every folder
    assert inventory.list_inventories() == []
