"""Programs, tasks and unfinished stores of the release before the package had folders go on with this one."""

import importlib
import pickle
import runpy
import subprocess
import sys
import zipfile

import numpy as np
import pytest
import xarray as xr
from ogive.testing.readers import FakeReader

from ogive.cube import _read
from support import GOLDEN
from support.runs import READER

RELEASED = [line.partition(":")[::2] for line in (GOLDEN / "names.txt").read_text().splitlines()]
"""Every module of that release, and what its public ones defined."""


@pytest.mark.slow
def test_all_modules_and_their_names_are_found() -> None:
    missing = []
    for name, held in RELEASED:
        module = importlib.import_module(name)
        missing += [f"{name}.{part}" for part in held.split() if not hasattr(module, part)]
    assert len(RELEASED) > 200
    assert missing == []


@pytest.mark.slow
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
    pytest.importorskip("torch")
    subprocess.run([sys.executable, "-W", "ignore", "-c", program], check=True)


@pytest.mark.slow
def test_pickled_tasks_run(monkeypatch: pytest.MonkeyPatch) -> None:
    """A cube, its matches and their series, as a scheduler would keep them."""
    # The pixels come from here, as the scenes were files of that day.
    monkeypatch.setattr(_read.OdcReader, "read", lambda _, *asked: FakeReader(READER.pixels).read(*asked))
    monkeypatch.setattr("ogive.cube._meaning.pixels", lambda *_: None)  # there are no files to take them from
    with zipfile.ZipFile(GOLDEN / "tasks-2.zip") as archive:
        kept = pickle.loads(archive.read("tasks.pickle"))
    matches = runpy.run_path(str(GOLDEN / "make.py"))["matches"]
    # Velocities of that day had no orbits.
    xr.testing.assert_equal(
        kept["velocity"]["vx"].compute(), matches()["vx"].drop_vars(["orbit_img1", "orbit_img2"]).compute()
    )
    assert np.isfinite(kept["series"]["vx"].compute()).mean() > 0.3
