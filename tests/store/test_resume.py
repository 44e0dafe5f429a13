"""A store counts as done, or as begun, only for the computation that made it; else the user is told."""

import json
import logging
import os
import re
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Callable
from importlib.metadata import version
from pathlib import Path
from types import FunctionType
from typing import Any

import dask.array as da
import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive import flags
from ogive.core._tokenize import values
from ogive.errors import StoreError
from ogive.store._identity import graph
from ogive.store._identity.graph import identify_computation
from ogive.store._resume import fingerprint
from ogive.testing.velocity_cubes import velocity_cube
from support.synthetic.stores import COMPUTED, contents, lazy_velocity, velocity_of_pairs

HERE = Path(__file__).parent


@pytest.fixture(autouse=True)
def _nothing_computed() -> None:
    COMPUTED.clear()


def write(ds: xr.Dataset, path: Path, **how: Any) -> Path:
    return og.write(ds, path, progress=False, **how)


def times(factor: float) -> xr.Dataset:
    """One velocity, times a number: names, coordinates and attributes are the same."""
    velocity = lazy_velocity()
    return velocity.assign(vx=(velocity["vx"] * factor).assign_attrs(velocity["vx"].attrs))


def steps(ds: xr.Dataset) -> str:
    return identify_computation(ds).steps


def interrupted(ds: xr.Dataset, path: Path, blocks: int) -> None:
    """Write some blocks, then stop as by Ctrl-C."""

    def stop(row: dict[str, Any] | None) -> None:
        if row is not None and og.status(path)["done"] >= blocks:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        write(ds, path, workers=1, watch=stop)
    assert blocks <= og.status(path)["done"] < og.status(path)["blocks"]


# --- the same path, other values ------------------------------------------------------------------------------------


def test_other_values_are_refused_and_overwrite_computes_them(tmp_path: Path) -> None:
    path = write(times(1), tmp_path / "v.zarr")
    before = contents(path)
    with pytest.raises(StoreError) as caught:
        write(times(2), path)
    assert contents(path) == before
    assert "another job" in caught.value.rule
    assert re.search("functions.*values", caught.value.value)
    assert "overwrite=True" in caught.value.fix
    np.testing.assert_array_equal(og.open_velocity(path)["vx"].values, times(1)["vx"].values)
    write(times(3), path, overwrite=True)
    np.testing.assert_array_equal(og.open_velocity(path)["vx"].values, times(3)["vx"].values)


def test_overwrite_computes_anew_and_resume_only_what_is_missing(tmp_path: Path) -> None:
    path = tmp_path / "v.zarr"
    interrupted(times(1), path, 3)
    done = og.status(path)["done"]
    COMPUTED.clear()
    write(times(1), path, overwrite=True, resume=True)
    assert len(COMPUTED) == 8 - done
    COMPUTED.clear()
    write(times(1), path)
    write(times(1), path, overwrite=True, resume=True)
    assert COMPUTED == []
    write(times(1), path, overwrite=True)
    assert len(COMPUTED) == 8
    write(times(2), path, overwrite=True, resume=True)
    assert len(COMPUTED) == 16
    np.testing.assert_array_equal(og.open_velocity(path)["vx"].values, times(2)["vx"].values)


def test_a_store_that_was_replaced_gives_its_new_values_on_a_cluster(tmp_path: Path) -> None:
    import distributed

    kept = []
    at = {"dashboard_address": "127.0.0.1:0"}
    with distributed.Client(n_workers=1, threads_per_worker=1, processes=False, **at):
        for factor in (1, 2):
            path = write(times(factor), tmp_path / "v.zarr", overwrite=True)
            opened = og.open_velocity(path)
            np.testing.assert_array_equal(opened["vx"].compute().values, times(factor)["vx"].values)
            kept.append(opened.persist())


def test_what_is_made_of_a_store_knows_that_it_was_replaced(tmp_path: Path) -> None:
    raw, path = tmp_path / "raw.zarr", tmp_path / "v.zarr"

    def halved() -> xr.Dataset:
        ds = og.open_velocity(raw)
        return ds.assign(vx=ds["vx"] / 2)

    write(times(1), raw)
    write(halved(), path)
    write(halved(), path)
    write(times(4), raw, overwrite=True)
    with pytest.raises(StoreError, match="another job"):
        write(halved(), path)
    write(halved(), path, overwrite=True, resume=True)
    np.testing.assert_array_equal(og.open_velocity(path)["vx"].values, times(4)["vx"].values / 2)


def test_the_same_pairs_with_other_values_are_not_appended_without_a_word(tmp_path: Path) -> None:
    path = write(velocity_of_pairs(0, 6), tmp_path / "v.zarr")
    new = velocity_of_pairs(6, 13)
    og.append(new, path, progress=False)
    before = contents(path)
    og.append(new, path, progress=False)
    with pytest.raises(StoreError) as caught:
        og.append(new.assign(vx=(new["vx"] * 2).assign_attrs(new["vx"].attrs)), path, progress=False)
    assert re.search("already.*functions.*values", caught.value.rule)
    assert "overwrite=True" in caught.value.fix
    assert contents(path) == before


def test_a_store_that_was_deleted_without_its_ledger_is_written_anew(tmp_path: Path) -> None:
    path = write(times(1), tmp_path / "v.zarr")
    shutil.rmtree(path)
    write(times(2), path)
    np.testing.assert_array_equal(og.open_velocity(path)["vx"].values, times(2)["vx"].values)


# --- what a computation is ------------------------------------------------------------------------------------------

SOURCE = """
import numpy as np

STEP = 8
calls = []

def shift(size):
    '''How far.'''
    return 1.0 * size

def match(one, two, valid_one, valid_two, *, least=0.5):
    calls.append(len(calls))  # to be counted
    cells = [(n - 64) // STEP for n in one.shape]
    return np.zeros(cells), np.full(cells, shift(2))
"""


def own(source: str, name: str = "match") -> FunctionType:
    """A function as a notebook defines it."""
    names: dict[str, Any] = {"__name__": "__main__"}
    exec(compile(textwrap.dedent(source), "<cell>", "exec"), names)
    function: FunctionType = names[name]
    return function


@pytest.mark.parametrize(
    "edit",
    [
        ("shift(2)", "shift(3)"),
        ("1.0 * size", "2.0 * size"),
        ("least=0.5", "least=0.6"),
        ("np.zeros(cells)", "np.full(cells, 3)"),
        ("STEP = 8", "STEP = 8.0"),
    ],
    ids=" -> ".join,
)
def test_an_edited_function_is_another_computation(moving: Callable[..., Any], edit: tuple[str, str]) -> None:
    cube, _ = moving()
    pairs = og.make_pairs(cube)
    before, after = (og.track(cube, pairs, own(source)) for source in (SOURCE, SOURCE.replace(*edit)))
    assert steps(before) != steps(after)
    assert json.loads(before.attrs["provenance"])["kernel"] != json.loads(after.attrs["provenance"])["kernel"]


def test_a_function_that_holds_a_lazy_array_is_known_by_its_values(moving: Callable[..., Any]) -> None:
    cube, _ = moving()

    def recorded(height: float) -> dict[str, str]:
        function = own(SOURCE.replace("shift(2)", "shift(DEM.mean())"))
        function.__globals__["DEM"] = da.from_array(np.full((4, 4), height), chunks=2, name=False)  # a random name
        return json.loads(og.track(cube, og.make_pairs(cube), function).attrs["provenance"])["kernel"]

    assert recorded(1.0) == recorded(1.0) != recorded(2.0)


@pytest.mark.parametrize(
    "source",
    [
        "def match(v):\n v = v.copy(); v[v > LIMIT] = 0; return v",
        "LIMITS = [LIMIT]\ndef match(v):\n LIMITS.extend([]); return v.clip(max=LIMITS[0])",
        "match = np.vectorize(lambda v: min(v, LIMIT), otypes=[float])",
        "KEPT = np.ma.masked_greater(np.arange(100.0), LIMIT)\ndef match(v): return v.clip(max=KEPT.max())",
    ],
)
def test_another_limit_never_keeps_the_old_store(source: str, tmp_path: Path) -> None:
    def write(limit: int) -> None:
        function = own(f"import numpy as np\nLIMIT = {limit}\n{source}")
        heights = xr.DataArray(da.arange(100.0).reshape(10, 10), dims=("y", "x"), name="h")
        limited = xr.apply_ufunc(function, heights, dask="parallelized", output_dtypes=[float])
        og.write(limited.to_dataset(), tmp_path / "h.zarr", progress=False)

    write(10)
    write(10)
    with pytest.raises(StoreError, match="other functions"):
        write(50)


def test_a_new_signature_is_the_same_address() -> None:
    def identify(address: str) -> str:
        return steps(xr.Dataset({"h": ("x", da.ones(2).map_blocks(print, address, meta=np.empty(0)))}))

    first, second, other = (identify(f"https://example.org/{end}") for end in ("a?sig=1", "a?sig=2", "b?sig=1"))
    assert first == second != other


def test_comments_change_nothing(moving: Callable[..., Any]) -> None:
    cube, _ = moving()
    pairs, function = og.make_pairs(cube), own(SOURCE)
    before = steps(og.track(cube, pairs, function))
    told = SOURCE.replace("How far.", "Or near.").replace("# to be counted", "").replace("STEP = 8", "\n\nSTEP = 8")
    assert steps(og.track(cube, pairs, own(told))) == before


def test_an_edited_function_is_refused_in_the_middle_of_a_run(moving: Callable[..., Any], tmp_path: Path) -> None:
    cube, _ = moving()
    pairs, path = og.make_pairs(cube), tmp_path / "v.zarr"
    interrupted(og.track(cube, pairs, own(SOURCE), tile=17), path, 1)
    edited = og.track(cube, pairs, own(SOURCE.replace("shift(2)", "shift(3)")), tile=17)
    with pytest.raises(StoreError, match=r"another job .*origin: kernel python .* code"):
        write(edited, path)
    write(og.track(cube, pairs, own(SOURCE), tile=17), path)
    write(edited, path, overwrite=True)
    np.testing.assert_array_equal(og.open_velocity(path)["vx"].values, edited["vx"].values)


def test_another_guide_is_another_computation() -> None:
    velocity = velocity_cube("100")[0].isel(y=slice(2), x=slice(4))
    guide, lazy = og.invert(velocity, every="30D"), velocity.chunk(mid_date=-1, y=3, x=3)
    other = guide.assign(kappa=guide["kappa"] * 2)
    first = og.invert(lazy, every="30D", guide=guide)
    assert steps(first) == steps(og.invert(lazy, every="30D", guide=guide.copy(deep=True)))
    assert steps(first) != steps(og.invert(lazy, every="30D", guide=other))
    assert steps(first) != steps(og.invert(lazy, every="30D"))


def test_pairs_and_scenes_count_not_their_places_in_a_cube(moving: Callable[..., Any]) -> None:
    dates = ("2021-07-01", "2021-07-11", "2021-07-21", "2021-07-31")
    large, small = moving(dates)[0], moving(dates[1:])[0]
    kernel = og.NCC(chip=16, search=2, step=8)
    pairs = og.make_pairs(large)
    late = pairs[pairs["t1"] > np.datetime64("2021-07-05")].reset_index(drop=True)
    whole = steps(og.track(small, og.make_pairs(small), kernel))
    # Scenes have numbers in their names here, so that only the same cube has the same ones.
    assert steps(og.track(large, late, kernel)) == steps(
        og.track(large.isel(time=slice(1, None)), shifted(late), kernel)
    )
    assert steps(og.track(large, late, kernel)) != whole
    brighter = large.assign(image=large["image"].compute() * 2)
    assert steps(og.track(brighter, late, kernel)) != steps(og.track(large.compute(), late, kernel))


def shifted(pairs: Any) -> Any:
    """The pairs of a cube that has lost its first scene."""
    return pairs.assign(i1=pairs["i1"] - 1, i2=pairs["i2"] - 1)


@pytest.mark.long
def test_another_process_sees_the_same_computation(moving: Callable[..., Any], tmp_path: Path) -> None:
    """Whatever the order of sets there, and wherever things lie in memory."""
    script = f"""
        import sys
        sys.path.insert(0, {str(HERE)!r})
        from test_resume import every_kind
        print(*every_kind())
    """
    found = []
    for seed in "17":
        done = subprocess.run(
            [sys.executable, "-c", textwrap.dedent(script)],
            capture_output=True,
            text=True,
            check=False,
            cwd=tmp_path,
            env={**os.environ, "PYTHONHASHSEED": seed},
        )
        assert done.returncode == 0, done.stderr
        found.append(done.stdout.split())
    assert found[0] == found[1]
    assert len(set(found[0])) == 5


def every_kind() -> list[str]:
    """Fingerprints of matches, filtered velocities, series, and fields of a function and of numbers of one's own."""
    from support.items import make_item
    from support.synthetic.readers import FakeReader

    items = [make_item(k, date) for k, date in enumerate(("2021-07-01", "2021-07-11", "2021-07-21"))]
    cube = og.open_cube(items, "nir", loader=FakeReader(lambda scene, y, x: y))
    velocity = velocity_cube("100")[0].isel(y=slice(6), x=slice(6)).chunk(mid_date=-1, y=3, x=3)
    made = (
        og.track(cube, og.make_pairs(cube), own(SOURCE)),
        og.filters.outliers(velocity),
        og.invert(velocity, every="30D"),
        times(2),
        velocity.assign(vx=velocity["vx"].copy(data=velocity["vx"].data.map_blocks(own(SOURCE, "shift"), dtype="f4"))),
    )
    return [fingerprint(ds) for ds in made]


def test_nothing_is_computed_or_read_to_compare(moving: Callable[..., Any]) -> None:
    cube, reader = moving()
    steps(og.track(cube, og.make_pairs(cube)))
    steps(lazy_velocity())
    assert reader.count == 0
    assert COMPUTED == []


def test_of_very_large_arrays_a_part_is_compared_and_the_user_is_told(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(values, "_MAX_HASHED_BYTES", 10_000)
    numbers = np.arange(100_000.0)
    one, two = (xr.Dataset({"vx": ("x", da.from_array(n, chunks=50_000))}) for n in (numbers, numbers + 1))
    assert "999 of 1000 values" in identify_computation(one).unseen[0]
    assert steps(one) != steps(two)


# --- releases between two runs --------------------------------------------------------------------------------------


def test_a_release_of_a_library_locks_no_unfinished_run(
    moving: Callable[..., Any], tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    cube, _ = moving()
    path = tmp_path / "v.zarr"
    interrupted(og.track(cube, og.make_pairs(cube), own(SOURCE), tile=17), path, 1)
    before = {p: p.stat().st_mtime_ns for p in path.with_name("v.zarr.ledger").glob("[0-9]*.json")}
    newer = {name: f"{version(name)}.post1" for name in ("numpy", "xarray", "zarr", "numba", "dask")}
    for module in ("ogive.track._provenance", "ogive.store._identity.graph"):
        monkeypatch.setattr(sys.modules[module], "version", lambda name: newer.get(name) or version(name))
    write(og.track(cube, og.make_pairs(cube), own(SOURCE), tile=17), path)
    assert {p: p.stat().st_mtime_ns for p in before} == before
    assert og.verify(path).empty
    assert not [record for record in caplog.records if record.levelno >= logging.WARNING]


def test_where_steps_cannot_be_compared_between_releases_the_user_is_told(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    path = tmp_path / "v.zarr"
    interrupted(times(1), path, 3)
    done = og.status(path)["done"]
    monkeypatch.setattr("ogive.store._identity.graph.version", lambda _: "2099.1")
    COMPUTED.clear()
    # As if the new release gave the same computation other steps.
    write(times(1).assign(vx=times(1)["vx"] + 0), path)
    assert len(COMPUTED) == 8 - done
    assert told(caplog, "cannot be compared .*dask .*, now 2099.1")
    # Where the old result may go, none is kept that is not certain.
    COMPUTED.clear()
    write(times(1).assign(vx=times(1)["vx"] + 0), path, overwrite=True, resume=True)
    assert len(COMPUTED) == 8


def told(caplog: pytest.LogCaptureFixture, pattern: str) -> bool:
    return any(re.search(pattern, record.getMessage()) for record in caplog.records)


def test_another_version_of_ogive_goes_on_and_says_so(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def by_ogive() -> xr.Dataset:
        velocity = times(1)
        is_outlier = velocity["flag"].data.map_blocks(flags.has, flags.OUTLIER, dtype=bool)
        return velocity.assign(vx=velocity["vx"].where(~is_outlier))

    path = tmp_path / "v.zarr"
    interrupted(by_ogive(), path, 3)
    monkeypatch.setattr(graph, "source_stamp", lambda *_, **__: "another release")
    write(by_ogive(), path)
    assert told(caplog, "another version of ogive .*overwrite=True")
    COMPUTED.clear()
    write(by_ogive(), path, overwrite=True, resume=True)
    assert len(COMPUTED) == 8
    caplog.clear()
    write(by_ogive(), path)
    assert not [record for record in caplog.records if record.levelno >= logging.WARNING]
