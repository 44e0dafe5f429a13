"""What differs between Linux and Windows: paths, text, locks, open files and shells. `make windows` runs it there."""

import ast
import json
import os
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pystac
import pytest
import rasterio
from affine import Affine

import ogive as og
from ogive.core import _files
from ogive.core._inputs.untrusted import check_href
from ogive.core._inputs.urls import is_in_folder, is_url, normalise_href
from ogive.core._storage.lock import _holder_record, _is_dead, only_writer
from ogive.core._storage.objects import Folder
from ogive.errors import ItemError, StoreError, WriteError, command
from ogive.scenes._remote.documents import make_hrefs_absolute
from ogive.scenes.local import write_items
from support.same_arrays import find_differences, read_arrays
from support.synthetic.stores import COMPUTED, lazy_velocity

SOURCE = Path(og.__file__).parent
NAME = "Łódź 冰川 & ice"
SHARE = os.environ.get("OGIVE_TESTS_NETWORK_FOLDER")
"""A folder on a network share, which `make windows` provides."""


@pytest.fixture(params=["disk", *(["share"] if SHARE else [])])
def folder(request, tmp_path):
    with tempfile.TemporaryDirectory(NAME, dir=SHARE if request.param == "share" else tmp_path) as made:
        yield Path(made)


@pytest.mark.parametrize(
    ("href", "on_windows"),
    [
        (r"C:\ice\a.tif", "C:/ice/a.tif"),
        ("C://ice/a.tif", "C:/ice/a.tif"),
        (r"..\a.tif", "../a.tif"),
        (r"\\nas\ice\a.tif", "//nas/ice/a.tif"),
        ("file:///C:/H%C3%B6he%201/a.tif", "C:/Höhe 1/a.tif"),
        ("file://C:/ice/a.tif", "C:/ice/a.tif"),
        (r"FILE:C:\ice\a.tif", "C:/ice/a.tif"),
        ("file://localhost/C:/a.tif", "C:/a.tif"),
        ("file://nas/ice/a.tif", "//nas/ice/a.tif"),
        ("file:////nas/ice/a.tif", "//nas/ice/a.tif"),
    ],
)
def test_every_spelling_of_a_windows_path_is_that_path(href, on_windows):
    assert normalise_href(href, windows=True) == on_windows
    assert pystac.Asset(on_windows).href == on_windows
    assert is_url(href) == href.startswith("file://")


def test_other_addresses_stay_as_they_are():
    for href in ("https://host.org//a%20b.tif?c=\\", "s3://bucket/a.tif", ""):
        assert normalise_href(href, windows=True) == href
    assert normalise_href("/ice//a\\b%20.tif", windows=False) == "/ice//a\\b%20.tif"
    with pytest.raises(ItemError, match="path or an address"):
        check_href(r"\vsizip\a.zip", "asset")


def naming(href):
    item = pystac.Item("a", None, None, datetime(2021, 7, 1, tzinfo=UTC), {}, assets={"nir": pystac.Asset("a.tif")})
    item.assets["nir"].href = href
    return item


@pytest.mark.parametrize(
    "href", ["C:/secret.tif", r"c:\secret.tif", "C://secret.tif", "file:///C:/secret.tif", "../secret.tif"]
)
def test_a_drive_leads_no_item_out_of_its_folder(tmp_path, monkeypatch, href):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(ItemError, match="names a file outside"):
        make_hrefs_absolute(naming(href), str(tmp_path / "items.json"), tmp_path)


@pytest.mark.parametrize("href", ["C:/a.tif", "C:a.tif", r"\\localhost\ice\a.tif", r"\a.tif", r"\\?\C:\a.tif"])
def test_an_item_from_elsewhere_names_no_drive_or_share(href):
    with pytest.raises(ItemError, match="comes from elsewhere"):
        make_hrefs_absolute(naming(href), "https://127.0.0.1/items.json", None)


def test_what_lies_in_a_folder(folder):
    for href in (str(folder / "a.tif"), (folder / "a.tif").as_posix(), (folder / "b" / "a.tif").as_uri()):
        assert is_in_folder(href, folder)
    for href in (f"{folder}2/a.tif", f"{folder.as_uri()}/%2E%2E/a.tif", "s3://bucket/a.tif"):
        assert not is_in_folder(href, folder)


def test_images_are_read_by_any_spelling(folder):
    pixels = np.random.default_rng(0).integers(1, 255, (40, 40), np.uint8)
    for day in ("20200701", "20200801"):
        place = {"crs": "EPSG:32632", "transform": Affine(10, 0, 6e5, 0, -10, 5.1e6)}
        with rasterio.open(folder / f"{day}.tif", "w", "GTiff", 40, 40, 1, dtype="uint8", **place) as file:
            file.write(pixels, 1)
    items = og.local_items(folder)
    expected = og.open_cube(items)["image"].values
    assert np.corrcoef(expected[0].ravel(), pixels.ravel())[0, 1] == pytest.approx(1)
    for spelled in (Path.as_posix, Path.as_uri, lambda path: path.name):
        for item, day in zip(items, ("20200701", "20200801"), strict=True):
            for asset in item.assets.values():
                asset.href = spelled(folder / f"{day}.tif")
        found = og.search(None, source=write_items(items, folder / "items.json"))
        np.testing.assert_array_equal(og.open_cube(found)["image"], expected)


@pytest.mark.slow
def test_stores_are_written_by_any_spelling(folder, caplog):
    velocity = lazy_velocity()
    for name, spelled in (("a", str), ("b", Path.as_uri)):
        (folder / name).mkdir()
        for overwrite in (False, True):
            og.write(velocity, spelled(folder / name / "v.zarr"), progress=False, overwrite=overwrite)
        assert sorted(path.name for path in (folder / name).iterdir()) == ["v.zarr", "v.zarr.ledger"]
        np.testing.assert_array_equal(og.open_velocity(spelled(folder / name / "v.zarr"))["vx"], velocity["vx"])
    assert "no locks" not in caplog.text
    first, second = read_arrays(folder / "a"), read_arrays(folder / "b")
    assert find_differences(first, second) == []
    second["v.zarr/vx"][-1, -1, -1] += 0.001
    assert find_differences(first, second) == ["v.zarr/vx"]


@pytest.mark.slow
def test_a_second_writer_is_refused_until_the_first_is_killed(tmp_path):
    code = (
        "import os, sys, pathlib; from ogive.core._storage.lock import _lock_file\n"
        "with _lock_file(pathlib.Path(sys.argv[1])): print(os.getpid(), flush=True); input()"
    )
    store, pipe = Folder(tmp_path / f"{NAME}.zarr"), subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", code, f"{store.name}.lock"], stdin=pipe, stdout=pipe) as first:
        try:
            pid = int(first.stdout.readline())
            holder = json.dumps(_holder_record() | {"pid": pid}).encode()
            with pytest.raises(StoreError, match=f"another run .found process {pid} "), only_writer(store):
                pass
            assert not _is_dead(holder)
        finally:
            first.kill()
    assert _is_dead(holder)
    with only_writer(store):
        pass
    assert not list(tmp_path.iterdir())


STOPS_AT_THE_THIRD_BLOCK = """
import contextlib, itertools, sys, threading, ogive
from ogive.store import _tasks
from support.synthetic.stores import lazy_velocity
block_lock, calls, one_at_a_time = _tasks.block_lock, itertools.count(1), threading.Lock()
@contextlib.contextmanager
def lock_and_stop(ledger):
    with one_at_a_time, block_lock(ledger):
        if next(calls) == 3:
            print("stopped", flush=True)
            input()
        yield
_tasks.block_lock = lock_and_stop
ogive.write(lazy_velocity(), sys.argv[1], progress=False)
"""


@pytest.mark.long
def test_a_writer_that_was_killed_with_its_locks_is_resumed(tmp_path):
    path, pipe = tmp_path / f"{NAME}.zarr", subprocess.PIPE
    with subprocess.Popen([sys.executable, "-c", STOPS_AT_THE_THIRD_BLOCK, path], stdin=pipe, stdout=pipe) as writer:
        try:
            assert writer.stdout.readline().strip() == b"stopped"
        finally:
            writer.kill()
    assert og.status(path)["done"] == 2
    COMPUTED.clear()
    og.write(lazy_velocity(), path, progress=False)
    assert len(COMPUTED) == 6
    assert og.verify(path).empty
    np.testing.assert_array_equal(og.open_velocity(path)["vx"], lazy_velocity()["vx"])


@pytest.fixture
def open_files_are_busy(monkeypatch):
    """Files opened by the function that this gives cannot be replaced. On Windows none can."""
    files, replace = [], os.replace

    def as_windows(source, target):
        if any(Path(file.name) == Path(target) and not file.closed for file in files):
            raise PermissionError(13, "Access is denied", str(source))
        replace(source, target)

    if not _files.WINDOWS:
        monkeypatch.setattr(_files, "WINDOWS", True)
        monkeypatch.setattr(os, "replace", as_windows)
    return lambda path: files.append(path.open("rb")) or files[-1]


@pytest.mark.parametrize("write", [_files.write_file, lambda path, data: Folder(path.parent).put(path.name, data)])
def test_a_writer_waits_for_a_reader(tmp_path, monkeypatch, open_files_are_busy, write):
    path = tmp_path / "a"
    write(path, b"old")
    with open_files_are_busy(path) as reader:
        with monkeypatch.context() as patch, pytest.raises(StoreError, match="close it in other programs") as caught:
            patch.setattr(_files, "BUSY_TIMEOUT_S", 0.02)
            write(path, b"new")
        assert isinstance(caught.value, WriteError) == (write is _files.write_file)
        assert (list(tmp_path.iterdir()), reader.read()) == ([path], b"old")
        # The reader closes the file during the writer's first wait.
        monkeypatch.setattr(_files, "time", SimpleNamespace(monotonic=lambda: 0, sleep=lambda _: reader.close()))
        write(path, b"new")
        assert reader.closed
    assert path.read_bytes() == b"new"


def test_a_folder_is_no_object(tmp_path):
    Folder(tmp_path).put("vx/c", b"")
    for key in ("vx", "vx/c/0"):
        with pytest.raises(FileNotFoundError):
            Folder(tmp_path).get(key)


WORDS = {
    r"C:\ice\run.yaml": r"C:\ice\run.yaml",
    "C:\\my ice\\": '"C:\\my ice\\\\"',
    "R&D^(1).yaml": '"R&D^(1).yaml"',
    "Jim's Łódź": '"Jim\'s Łódź"',
    "": '""',
    "95 %.tif": '"95 %.tif"',
}


def test_commands_are_quoted_for_cmd():
    assert {word: command(word, windows=True) for word in WORDS} == WORDS


def test_the_shell_of_this_system_understands_a_command():
    line = command(sys.executable, "-c", "import sys, json; print(json.dumps(sys.argv[1:]))", *WORDS)
    assert json.loads(subprocess.run(line, shell=True, capture_output=True, check=True).stdout) == list(WORDS)


AS_ON_WINDOWS = """
import io, os, sys, numba, numpy, xarray, dask.array
for module, names in ((os, "pwrite pread fdatasync getuid"), (sys, "abiflags")):
    for name in names.split():
        vars(module).pop(name, None)
sys.stdout = io.TextIOWrapper(sys.stdout.buffer, "cp1252")
from ogive import cli, write
from ogive.core._jit.median import median
from support.synthetic.stores import lazy_velocity
assert median(numpy.ones(3), 3) == 1
write(lazy_velocity(), "v.zarr", progress=False)
sys.argv[1:] = ["init", "\\u0141\\xf3d\\u017a.yaml"]
cli.main()
"""


@pytest.mark.long
def test_ogive_works_without_the_names_of_posix_and_prints_utf8(tmp_path):
    plain = {name: value for name, value in os.environ.items() if name != "PYTHONIOENCODING"}
    done = subprocess.run([sys.executable, "-c", AS_ON_WINDOWS], cwd=tmp_path, env=plain, capture_output=True)
    assert done.returncode == 0, done.stderr
    assert done.stdout.decode("utf-8").startswith("Łódź.yaml: edit it")
    assert og.verify(tmp_path / "v.zarr").empty


POSIX_ONLY = {
    *(f"os.{name}" for name in ("pread", "pwrite", "fdatasync", "fork", "getuid", "sched_getaffinity", "sysconf")),
    *("os.kill", "os.killpg", "os.uname", "os.statvfs", "signal.SIGKILL", "signal.alarm", "sys.abiflags"),
}


def find_faults(code):
    """Lines that use text in the local code page, or a name that Windows lacks; ruff sees typed paths only."""
    for node in ast.walk(ast.parse(code)):
        if isinstance(node, ast.Attribute) and f"{getattr(node.value, 'id', '')}.{node.attr}" in POSIX_ONLY:
            yield node.lineno
        if isinstance(node, ast.Call) and "encoding" not in (named := {word.arg for word in node.keywords}):
            method = getattr(node.func, "attr", "")
            modes = [value.value for value in node.args[:1] if isinstance(value, ast.Constant)]
            if (
                (method, len(node.args)) in (("read_text", 0), ("write_text", 1))
                or (method == "open" and modes in (["r"], ["w"], ["a"]))
                or (method in ("run", "Popen", "check_output") and "text" in named)
            ):
                yield node.lineno


@pytest.mark.slow
def test_the_source_names_encodings_and_nothing_that_windows_lacks():
    faulty = "a.read_text()\na.write_text(b)\na.open('w')\nsubprocess.run(a, text=True)\nos.pwrite\na.open('rb')"
    assert sorted(find_faults(faulty)) == [1, 2, 3, 4, 5]
    assert [f"{path}:{line}" for path in SOURCE.rglob("*.py") for line in find_faults(path.read_bytes())] == []
