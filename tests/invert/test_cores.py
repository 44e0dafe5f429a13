"""One block of a series or a map keeps two threads busy, and its bits do not depend on their number."""

import threading
from functools import cache
from importlib import import_module

import dask
import dask.threaded
import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive import run
from ogive.invert._mean_fit.blocks import CellFitter
from ogive.run._scheduler import client_of
from ogive.run._steps.mean import estimate_run_map
from ogive.testing.velocity_cubes import velocity_cube
from support import long

pytestmark = pytest.mark.slow

_invert, _mean_map, cells = (import_module(f"ogive.invert.{n}") for n in ("_invert", "_mean_map", "_mean_fit.cells"))


@pytest.fixture(scope="module")
def glacier():
    """Ice in 15 of 30 rows, with errors for each vector of vx and for each pair of vy."""
    cube = velocity_cube("100")[0].isel(mid_date=slice(40))
    pairs = cube.isel(y=np.arange(30) % 12, x=np.arange(29) % 12)
    for name in ("y", "x"):
        first, second = cube[name].values[:2]
        pairs[name] = name, first + (second - first) * np.arange(pairs.sizes[name]), cube[name].attrs
    is_ice = xr.DataArray(np.arange(30) < 15, dims="y")
    pairs = pairs.assign(vx=pairs["vx"].where(is_ice), vy=pairs["vy"].where(is_ice))
    return pairs.assign(vx_error_px=pairs["vx_error"] + abs(pairs["vx"]) / 100)


@pytest.fixture(scope="module")
def invert_alone(glacier):
    """The series of a method, fitted on one thread."""

    @cache
    def invert(method):
        with dask.config.set(num_workers=1):
            return og.invert(glacier, method=method)

    return invert


def watch_threads(monkeypatch, module, name, *, meet=False):
    """Return the threads that call a function; with `meet`, the first call returns only once a second thread calls."""
    threads, has_met, function = set(), threading.Event(), getattr(module, name)

    def watched(*arguments, **options):
        threads.add(threading.get_ident())
        if len(threads) > 1:
            has_met.set()
        assert not meet or has_met.wait(60)
        return function(*arguments, **options)

    monkeypatch.setattr(module, name, watched)
    return threads


@pytest.mark.parametrize("method", ["adaptive", *long("annual", "ticoi")])
def test_a_series_in_memory_has_the_same_bits_on_any_threads(glacier, invert_alone, monkeypatch, method):
    alone = invert_alone(method)
    threads = watch_threads(monkeypatch, _invert, "_invert_cells", meet=True)
    with dask.config.set(num_workers=2):
        xr.testing.assert_identical(og.invert(glacier, method=method), alone)
    assert len(threads) == 2
    assert alone["vx"].notnull().any()


@pytest.mark.parametrize("workers", [2, *long(1)])
def test_the_workers_of_write_share_one_block(glacier, invert_alone, monkeypatch, tmp_path, workers):
    expected = invert_alone("adaptive")
    threads = watch_threads(monkeypatch, _invert, "_invert_cells", meet=workers > 1)
    og.write(og.invert(glacier.chunk(mid_date=32)), tmp_path / "series.zarr", workers=workers, progress=False)
    stored = og.open_velocity(tmp_path / "series.zarr")
    assert len(threads) == workers
    assert stored["vx"].data.npartitions == 1
    for name in ("vx", "vy_error", "flag", "kappa"):
        np.testing.assert_array_equal(stored[name], expected[name])


@pytest.mark.parametrize("is_lazy", [False, True])
def test_a_map_has_the_same_bits_on_any_threads(glacier, monkeypatch, is_lazy):
    if is_lazy and not hasattr(dask.threaded, "ContextAwareThreadPoolExecutor"):
        pytest.skip("this Dask does not pass a context to its threads")
    with dask.config.set(num_workers=1):
        alone = og.mean_map(glacier)
    monkeypatch.setattr(_mean_map, "_MAX_LOADED_VECTORS", 0)
    threads = watch_threads(monkeypatch, CellFitter, "_fit_batch", meet=True)
    with dask.config.set(num_workers=2):
        xr.testing.assert_identical(og.mean_map(glacier.chunk(mid_date=32) if is_lazy else glacier), alone)
    assert len(threads) == 2
    assert alone["vx"].notnull().any()


def test_a_run_with_one_worker_fits_on_one_thread(glacier, monkeypatch, tmp_path):
    config = run.RunConfig(output=str(tmp_path), search={"source": str(tmp_path)}, workers=1)
    of_map = watch_threads(monkeypatch, cells, "fit_cells")
    of_series = watch_threads(monkeypatch, _invert, "_invert_cells")
    estimate_run_map(config, glacier)
    with client_of(config):
        og.invert(glacier)
    assert of_map == of_series == {threading.get_ident()}
