"""Objects in a folder: whole or not at all, and on the disk before they have their names."""

import errno
import os

import pytest

from ogive.core._storage import objects
from ogive.core._storage.objects import Folder, UnwritableError

OBJECTS = {"vx/c/0/0": bytes(range(256)) * 9, "vy/c/0/0": b"\r\n\n", "empty": b""}


def held(folder: Folder) -> dict[str, bytes]:
    return {key: folder.get(key) for key in folder.objects()}


def test_objects_are_whole_where_the_system_takes_a_part_at_a_time(tmp_path, monkeypatch) -> None:
    folder, write = Folder(tmp_path / "new"), os.write
    monkeypatch.setattr(os, "write", lambda descriptor, data: write(descriptor, data[:100]))
    folder.put_batch(OBJECTS)
    assert held(folder) == OBJECTS


def test_no_object_has_its_name_before_all_are_on_the_disk(tmp_path, monkeypatch) -> None:
    folder, named = Folder(tmp_path), []
    monkeypatch.setattr(objects, "_wait_for_disk", lambda *_, **__: named.append(held(folder).keys() & OBJECTS.keys()))
    folder.put_batch(OBJECTS)
    assert named == [set()] * len(OBJECTS)


@pytest.mark.parametrize(("owner", "step"), [(os, "write"), (objects, "_wait_for_disk")])
def test_a_full_disk_leaves_the_old_objects_and_no_open_file(tmp_path, monkeypatch, owner, step) -> None:
    folder, usual, descriptors = Folder(tmp_path), getattr(owner, step), []
    folder.put("vx/c/0/0", b"old")

    def full_at_the_second(descriptor, *data):
        descriptors.append(descriptor)
        if len(descriptors) == 2:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return usual(descriptor, *data)

    with monkeypatch.context() as patch, pytest.raises(UnwritableError, match=r"vy/c/0/0.*No space left"):
        patch.setattr(owner, step, full_at_the_second)
        folder.put_batch(OBJECTS)
    for descriptor in descriptors:
        with pytest.raises(OSError, match=r"Bad file descriptor|(?i:invalid handle|handle is invalid)"):
            os.fstat(descriptor)
    assert held(folder) == {"vx/c/0/0": b"old"}
