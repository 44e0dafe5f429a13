"""The lock between the tasks of a store and a run that replaces it, also where many machines share the disk."""

import errno
import os
import shutil
import stat
import sys
from pathlib import Path
from typing import Any

import pytest

import ogive as og
from ogive.core._storage import lock as _lock
from ogive.core._storage.lock import BLOCKS, block_lock
from ogive.core._storage.objects import Folder
from ogive.errors import StoreError
from support.synthetic.stores import lazy_velocity


@pytest.fixture
def shared_disk(monkeypatch: pytest.MonkeyPatch) -> None:
    """Locks as one machine sees those of another on a network file system: see flock(2), "NFS details"."""
    monkeypatch.setattr(_lock, "HEARTBEAT_INTERVAL_S", 0.01)
    if sys.platform == "win32":  # its locks are the same on every disk
        return
    import fcntl

    real = fcntl.flock

    def flock(number: int, how: int) -> None:
        if stat.S_ISDIR(os.fstat(number).st_mode):
            return  # never asked of the server: it holds here, and nowhere else
        if how & fcntl.LOCK_EX and fcntl.fcntl(number, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
            raise OSError(errno.EBADF, os.strerror(errno.EBADF))
        real(number, how)

    monkeypatch.setattr("portalocker.portalocker.LOCKER", flock)


@pytest.fixture
def ledger(tmp_path: Path) -> Folder:
    (tmp_path / "v.zarr.ledger").mkdir()
    return Folder(tmp_path / "v.zarr.ledger")


@pytest.mark.usefixtures("shared_disk")
def test_no_store_is_replaced_while_another_machine_puts_a_block(ledger: Folder) -> None:
    busy = pytest.raises(StoreError, match=r"v\.zarr: .*another run .*still writing")
    # Blocks do not wait for each other.
    with block_lock(ledger), block_lock(ledger), busy, block_lock(ledger, exclusive=True):
        pass
    with block_lock(ledger, exclusive=True), pytest.raises(StoreError, match="still writing"), block_lock(ledger):
        pass


@pytest.mark.skipif(sys.platform == "win32", reason="Windows removes no open file")
@pytest.mark.usefixtures("shared_disk")
def test_a_lock_that_went_with_its_ledger_is_taken_anew(ledger: Folder, monkeypatch: pytest.MonkeyPatch) -> None:
    opened, gone = _lock._open_lock_file, []

    def replaced(path, *arguments, **options):
        number = opened(path, *arguments, **options)
        if not gone:  # between opening and locking another run takes the ledger away and makes its own
            gone.append(path)
            ledger.clear()
            ledger.path.mkdir()
        return number

    monkeypatch.setattr(_lock, "_open_lock_file", replaced)
    with block_lock(ledger), pytest.raises(StoreError, match="still writing"), block_lock(ledger, exclusive=True):
        pass
    assert gone


def test_a_store_without_a_ledger_has_nothing_to_lock(tmp_path: Path) -> None:
    with block_lock(Folder(tmp_path / "none"), exclusive=True), block_lock(Folder(tmp_path / "none")):
        assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
def test_the_lock_file_is_part_of_the_ledger(tmp_path: Path) -> None:
    velocity: Any = lazy_velocity()
    path = tmp_path / "v.zarr"
    og.write(velocity, path, progress=False)
    lock = tmp_path / "v.zarr.ledger" / BLOCKS
    assert lock.read_bytes() == b""
    assert og.verify(path).empty
    lock.unlink()  # a store of an earlier release
    assert og.verify(path).empty
    og.write(velocity, path, progress=False, overwrite=True)
    assert lock.exists()
    # All that is left of a removal that was interrupted: still ours.
    shutil.rmtree(path)
    for file in lock.parent.iterdir():
        if file != lock:
            file.unlink()
    og.write(velocity, path, progress=False)
    assert og.verify(path).empty


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no umask")
@pytest.mark.parametrize("umask", [0o002, 0o077])
def test_the_umask_says_who_may_take_a_lock_over(umask: int, tmp_path: Path) -> None:
    before = os.umask(umask)
    try:
        with _lock.only_writer(Folder(tmp_path / "v.zarr")):
            assert stat.S_IMODE((tmp_path / "v.zarr.lock").stat().st_mode) == 0o666 & ~umask
    finally:
        os.umask(before)
