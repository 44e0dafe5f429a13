"""Programs, tasks and unfinished stores of earlier releases go on with this one."""

import importlib
import inspect
import json
import pickle
import runpy
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path
from pkgutil import resolve_name

import dask
import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive._compat import hook
from ogive.core._attrs import OPTIONAL_LABELS
from ogive.cube._io.loaders import OdcReader
from ogive.errors import StoreError
from ogive.testing.fakes.readers import FakeReader
from support import GOLDEN
from support.missing import resolve_installed
from support.runs import READER


@pytest.mark.parametrize("listing", sorted(GOLDEN.glob("names-*.txt")), ids=lambda path: path.stem)
def test_all_modules_and_their_names_are_found(listing: Path) -> None:
    released = dict(line.split(":") for line in listing.read_text(encoding="utf-8").splitlines())
    assert sum(len(names.split()) for names in released.values()) > 300
    # Two modules that replaced parts of numba's compiler are gone. They defined nothing for programs or tasks.
    for name, module in resolve_installed(released.keys() - {"ogive._linked", "ogive._lowering"}):
        assert [part for part in released[name].split() if not hasattr(module, part)] == [], name


def test_every_old_module_is_the_same_object_as_the_new_one() -> None:
    for old, module in resolve_installed(hook.MODULES):
        assert module is importlib.import_module(hook.MODULES[old]), old
        assert module.__spec__.name == module.__name__ != old
        assert all(map(inspect.isfunction, (og.search, og.track, og.mosaic))), old


def test_every_old_attribute_is_the_same_object_as_the_new_one() -> None:
    for name, _ in resolve_installed(hook.ATTRIBUTES):
        for old, new in hook.ATTRIBUTES[name].items():
            owner, dot, _ = old.rpartition(".")
            expected = resolve_name(new if ":" in new else f"{name}:{owner}{dot}{new}")
            assert resolve_name(f"{name}:{old}") == expected, (name, old)


@pytest.mark.parametrize(("module", "old"), [("ogive.run", "settled"), ("ogive.track.ladder", "Rung")])
def test_a_star_import_gives_the_old_names(module: str, old: str, tmp_path: Path) -> None:
    (program := tmp_path / "program.py").write_text(f"from {module} import *")
    assert runpy.run_path(str(program))[old].__name__ == hook.ATTRIBUTES[module][old]


def test_a_row_is_all_that_an_old_name_needs(tmp_path: Path) -> None:
    """In a fresh process, with a small package and tables of its own."""
    files = {
        "__init__.py": """
from ogive.core._runtime.lazy_imports import LazyExports
from . import hook
__getattr__ = LazyExports(__name__, {".ice.flow": "measure"}).load
hook.install()
""",
        "ice/__init__.py": "",
        "ice/flow.py": """
def measure(): ...
class Chip:
    def shift(self): return 1
class Wide(Chip):
    def shift(self): return 2
""",
        "modules.json": json.dumps({"toy.old": "toy.ice", "toy.old.flow": "toy.flow", "toy.flow": "toy.ice.flow"}),
        "attributes.json": json.dumps(
            {
                "toy": {"measured": "measure"},
                "toy.ice": {"moved": "toy.ice.flow:measure"},
                "toy.flow": {"measured": "measure"},
                "toy.ice.flow": {"Window": "Chip", "Window.shifted": "shift"},
            }
        ),
    }
    program = r"""
import pickle, sys, toy, toy.old
assert "toy.ice.flow" not in sys.modules
from toy.old.flow import Wide, Window, measured
assert measured is toy.measured is toy.measure is toy.old.moved is pickle.loads(b"ctoy.flow\nmeasured\n.")
assert (Window().shifted(), Wide().shifted()) == (1, 2)
assert pickle.loads(b"\x80\x04ctoy.flow\nWindow.shifted\n.") is toy.ice.flow.Chip.shift
assert not hasattr(toy, "other") and not hasattr(toy.ice.flow, "other")
"""
    (tmp_path / "toy" / "ice").mkdir(parents=True)
    shutil.copy(hook.__file__, tmp_path / "toy")
    for name, text in files.items():
        (tmp_path / "toy" / name).write_text(text, encoding="utf-8")
    subprocess.run([sys.executable, "-c", program], cwd=tmp_path, check=True)


def test_a_release_freezes_only_what_is_public(make) -> None:
    signatures = make["describe_interface"]()["signatures"]
    assert {"ogive:track", "ogive.filters:fill", "ogive.areas:mean"} <= signatures.keys()
    assert not [name for name in signatures if name.startswith("ogive.view.style:")]
    assert "._" not in make["names"]()


def test_a_moved_module_still_runs_as_a_program() -> None:
    old, new = (
        subprocess.run([sys.executable, "-m", name], check=True, capture_output=True).stdout
        for name in ("ogive.limits", "ogive.core.limits")
    )
    assert old == new
    assert old.count(b"\n|") > 10


@pytest.mark.long
def test_importing_an_old_name_neither_loads_twice_nor_hides_a_function() -> None:
    program = """
import ogive as og
from ogive.cube import _read
from ogive.testing.readers import FakeReader
from support.runs import READER
from ogive.view.explorer.look import Look
import ogive.search, ogive.store, ogive.track, ogive.mosaic, ogive.view.explorer, ogive.masks, ogive.learn.nets
import ogive.explore.look, ogive.scenes.search, sys
assert Look is ogive.explore.look.Look
assert og.search is ogive.scenes.search.search and callable(og.track) and callable(og.mosaic)
assert og.aoi.resolve_aoi([0, 0, 1, 1]).area == 1
assert sys.modules["ogive.search"].search is og.search
files = [module.__file__ for name, module in sys.modules.items() if name.startswith("ogive.explore")]
assert len(files) == len(set(files))
"""
    import torch  # noqa: F401

    subprocess.run([sys.executable, "-W", "ignore", "-c", program], check=True)


@pytest.fixture(scope="module")
def make():
    """The functions that made the golden files."""
    return runpy.run_path(str(GOLDEN / "make.py"))


@pytest.fixture(scope="module")
def matches(make) -> xr.Dataset:
    return make["matches"]().compute()


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder that the release of schema 3 left."""
    path = tmp_path_factory.mktemp("release")
    with zipfile.ZipFile(GOLDEN / "release-3.zip") as archive:
        archive.extractall(path)
    return path


@pytest.fixture(scope="module")
def steps(folder: Path, make) -> dict[str, xr.Dataset]:
    return {"matches": make["matches"](), **make["later_steps"](og.open_velocity(folder / "velocity.zarr"))}


@pytest.fixture
def fake_pixels(monkeypatch: pytest.MonkeyPatch) -> None:
    """The scenes of pickled tasks were files of that day."""
    monkeypatch.setattr(OdcReader, "read", lambda _, *asked: FakeReader(READER.pixels).read(*asked))
    monkeypatch.setattr("ogive.cube._io.decode.read_aligned", lambda *_, **__: None)


def test_pickled_tasks_run(matches: xr.Dataset, fake_pixels: None) -> None:
    """A cube, its matches and their series, as a scheduler would keep them."""
    with zipfile.ZipFile(GOLDEN / "tasks-2.zip") as archive:
        kept = pickle.loads(archive.read("tasks.pickle"))
    velocity, series = dask.compute(kept["velocity"]["vx"], kept["series"]["vx"])
    # Velocities of that day had no orbits.
    xr.testing.assert_equal(velocity, matches["vx"].drop_vars(OPTIONAL_LABELS))
    assert np.isfinite(series).mean() > 0.3


def test_pickled_tasks_of_every_step_run(folder: Path, make, matches: xr.Dataset, fake_pixels: None) -> None:
    pickled = pickle.loads((folder / "tasks.pickle").read_bytes())
    current = make["tasks"](matches.chunk()) | {"matches": matches}
    assert pickled.keys() == current.keys()
    for name, lazy in pickled.items():
        result, expected = lazy.compute()["vx"].values, current[name]["vx"].values
        assert np.isfinite(result).mean() > 0.2, name
        # The ice moves at 285 m/yr. Errors have changed since, and with them the weights of the pairs.
        assert np.nanmedian(abs(result - expected)) < 1, name


@pytest.mark.parametrize("step", ["matches", "filtered", "mosaic"])
def test_unfinished_stores_are_finished(folder: Path, steps, step: str) -> None:
    path = folder / f"{step}.zarr"
    assert 0 < og.status(path)["done"] < og.status(path)["blocks"]
    og.write(steps[step], path, progress=False)
    assert og.status(path)["done"] == og.status(path)["blocks"]
    assert og.verify(path).empty
    assert np.isfinite(og.open_velocity(path)["vx"]).mean() > 0.2


def test_an_unfinished_series_opens_but_is_not_mixed_with_other_errors(folder: Path, steps) -> None:
    path, series = folder / "series.zarr", steps["series"]
    with pytest.raises(StoreError, match=r"found variables: .*overwrite=True"):
        og.write(series, path, progress=False)
    assert np.isfinite(xr.open_zarr(path)["vx"]).any()
