"""What a job costs: counts by hand, memory against that of processes, minutes by a clock that is set."""

import os
import re
import subprocess
import sys
from collections.abc import Callable, Sequence
from dataclasses import astuple, dataclass
from importlib import import_module
from pathlib import Path
from types import SimpleNamespace
from typing import Any, ClassVar
from unittest import mock

import dask
import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.cluster import _execute
from ogive.core._velocity.pair_error import modelled_error
from ogive.errors import ClusterError, ParameterError
from ogive.kernels import KERNELS, NCC, Custom
from ogive.kernels._contract import Guided, Multiband
from ogive.kernels._memory import Footprint
from ogive.testing.velocity_cubes import velocity_cube
from ogive.track import blocks as block_layer
from ogive.track._flat_borders import REACH_PX
from support import ROOT

# The function and its module have one name; the package shows the function.
MODULE = import_module("ogive.store.explain")


@dataclass(frozen=True)
class Counted:
    """A kernel of which only the memory is asked."""

    step: int = 1
    chip: int = 1
    extras: tuple[str, ...] = ()

    def halo(self) -> int:
        return 0

    def memory(self, cells: tuple[int, int], pairs: int = 1) -> Footprint:
        return Footprint(scene=1000, first=100, second=10, prepare=5000, match=3000 * pairs)

    def prepare(self, image: Any, valid: Any) -> Any:
        raise NotImplementedError

    def match(self, first: Any, second: Any) -> Any:
        raise NotImplementedError


def groups(*rows: Sequence[Sequence[int]]) -> list[np.ndarray]:
    return [np.array(row) for row in rows]


@pytest.mark.parametrize(
    ("rows", "batch", "held"),
    [
        # One pair: while the second scene is prepared the first is kept; then both are matched.
        (groups([(0, 1)]), 1, 5000 + 1000),
        # The first scene has gone when the third is prepared; the match needs less than preparing.
        (groups([(0, 1)], [(1, 2)]), 2, 5000 + 1000 + 10),
        # So it goes on in a longer chain.
        (groups([(0, 1)], [(1, 2)], [(2, 3)]), 3, 5000 + 1000 + 10),
        # Scenes 0 to 2 wait for the end.
        (groups([(0, 1)], [(1, 2)], [(0, 2)]), 3, 5000 + 2000 + 100 + 10),
        # In blocks of their own they do not.
        (groups([(0, 1)], [(1, 2)], [(0, 2)]), 1, 5000 + 1000),
        # A stack needs all its scenes at once, in both roles where it has them.
        (groups([(0, 1), (1, 2), (2, 3)]), 1, 3 * 3000 + 4 * 1000 + 3 * 100 + 3 * 10),
    ],
)
def test_memory_follows_the_scenes_that_a_block_keeps(rows, batch, held) -> None:
    kernel = Counted()
    layout = block_layer.Blocks((4, 4), len(rows), 8, batch, 1, 0)
    # 16 pixels as read, and 36 bytes of answers for each cell and pair that has been matched.
    assert held <= block_layer.memory(layout, rows, kernel) <= held + 16 * 5 + 16 * 36 * batch


@pytest.mark.parametrize("name", KERNELS)
def test_a_larger_block_takes_more(name) -> None:
    small, large = (KERNELS[name]().memory((n, n)) for n in (16, 64))
    assert all(a >= b >= 0 for a, b in zip(astuple(large), astuple(small), strict=True))
    assert large.scene > small.scene > 0
    assert large.match > small.match


def test_every_pair_of_a_stack_takes_more() -> None:
    stacking = {name: make() for name, make in KERNELS.items() if isinstance(make(), Guided)}
    assert {"ncc", "speckle"} <= set(stacking)
    for name, kernel in stacking.items():
        one, two, four = (kernel.memory((64, 64), pairs).match for pairs in (1, 2, 4))
        assert one < two < four, name


def test_refinement_takes_more_of_each_scene() -> None:
    assert NCC().memory((64, 64)).scene > NCC(refine="quadric").memory((64, 64)).scene


@pytest.mark.parametrize("name", [name for name, make in KERNELS.items() if isinstance(make(), Multiband)])
def test_every_band_takes_more(name) -> None:
    kernel = KERNELS[name]()
    assert isinstance(kernel, Multiband)
    one, three = (kernel.memory((32, 32), 1, bands) for bands in (1, 3))
    assert one == kernel.memory((32, 32))
    assert 1.5 * one.scene < three.scene < 3 * one.scene
    assert three.prepare > one.prepare
    rows = groups([(0, 1)])
    sizes = [block_layer.memory(block_layer.plan(cube, 1, kernel), rows, kernel) for cube in (cube_of(1), cube_of(3))]
    assert sizes[0] < sizes[1] < 3 * sizes[0]


def cube_of(bands: int) -> xr.Dataset:
    return xr.Dataset(coords={"y": range(300), "x": range(300), "band": range(bands)})


@pytest.mark.chaos(minutes=35)
@pytest.mark.skipif(not Path("/proc/self/clear_refs").exists(), reason="this system does not say the peak of a process")
def test_no_process_takes_more_than_was_announced(monkeypatch) -> None:
    monkeypatch.delenv("MALLOC_TRIM_THRESHOLD_", raising=False)  # a nanny leaves it in the process that starts it
    command = [sys.executable, "-m", "benchmarks.cost.memory", "--count", "100"]
    environment = {**os.environ, "NUMBA_NUM_THREADS": "1"}
    done = subprocess.run(command, capture_output=True, text=True, timeout=7200, cwd=ROOT, env=environment, check=False)
    ratios = [float(ratio) for ratio in re.findall(r"^ *\d+ (\d+\.\d\d) ", done.stdout, re.MULTILINE)]
    assert len(ratios) == 100, done.stderr
    assert max(ratios) <= 1, done.stdout
    assert np.median(ratios) >= 0.5
    assert done.returncode == 0, done.stdout + done.stderr


@dataclass(frozen=True)
class Workers:
    """A client of whom only threads and memory are asked."""

    threads: dict[str, int]
    limit: int = 0
    status: ClassVar[str] = "running"
    scheduler: ClassVar[Any] = SimpleNamespace(identity="who is there")

    def nthreads(self) -> dict[str, int]:
        return self.threads

    def sync(self, question: str, callback_timeout: float) -> dict[str, Any]:
        assert question == "who is there"
        return {"workers": {name: {"memory_limit": self.limit} for name in self.threads}}


@pytest.fixture
def lazy(moving) -> Callable[..., tuple[xr.Dataset, Any]]:
    def make(kernel: Any = None, **options: Any) -> tuple[xr.Dataset, Any]:
        cube, reader = moving()
        kernel = NCC(chip=16, search=4, step=8, refine="quadric") if kernel is None else kernel
        return og.track(cube, og.make_pairs(cube), kernel, **{"tile": 10, "batch": 2, **options}), reader

    return make


@pytest.mark.slow
def test_a_worker_holds_a_block_for_each_of_its_threads(lazy) -> None:
    velocity, reader = lazy()
    one, three, cluster = (
        og.explain(velocity, workers=1),
        og.explain(velocity, workers=3),
        og.explain(velocity, Workers({"tcp://a": 3, "tcp://b": 1})),
    )
    block = one.block_gigabytes
    assert one.worker_gigabytes == MODULE.BASE + block
    assert three.worker_gigabytes == cluster.worker_gigabytes == MODULE.BASE + 3 * block
    assert (three.threads, cluster.threads) == ((3,), (3, 1))
    assert og.explain(velocity, Workers({})).threads == (1,)
    # More threads than blocks have nothing to hold.
    whole, _ = lazy(tile=100, batch=8)
    assert og.explain(whole, workers=50).worker_gigabytes == MODULE.BASE + og.explain(whole).block_gigabytes
    assert reader.count == 0


@pytest.mark.slow
def test_memory_that_is_not_allowed_is_said(lazy, monkeypatch) -> None:
    velocity, _ = lazy()
    block = og.explain(velocity).block_gigabytes

    def allow(gigabytes: float) -> None:
        monkeypatch.setattr("distributed.system.MEMORY_LIMIT", int(1e9 * gigabytes))

    allow(MODULE.BASE + 2.5 * block)
    assert "TOO MUCH" not in str(og.explain(velocity, workers=2))
    allowed = f"{1000 * (MODULE.BASE + 2.5 * block):.0f} MB"
    assert re.search(f"TOO MUCH .*{allowed} .*2 threads", str(og.explain(velocity, workers=3)))
    allow(MODULE.BASE + 0.5 * block)
    assert "use smaller blocks" in str(og.explain(velocity, workers=1))
    # On a cluster the limits of its workers count, not that of this machine.
    assert "TOO MUCH" not in str(og.explain(velocity, Workers({"tcp://a": 3})))
    small = Workers({"tcp://a": 1}, limit=300_000_000)
    assert re.search(r"TOO MUCH .*300 MB", str(og.explain(velocity, small)))


@pytest.mark.slow
def test_default_threads_fit_the_memory_and_given_ones_stay(lazy, monkeypatch, caplog, tmp_path) -> None:
    velocity, _ = lazy()
    monkeypatch.setattr(MODULE, "count_cores", lambda: 8)
    monkeypatch.setattr(MODULE, "TASK", 1.0)
    pools = mock.Mock(wraps=_execute.interruptible_pool)
    monkeypatch.setattr(_execute, "interruptible_pool", pools)

    def check(gigabytes: float, workers: int | None = None) -> tuple[int, str]:
        monkeypatch.setattr("distributed.system.MEMORY_LIMIT", int(1e9 * gigabytes))
        caplog.clear()
        return *MODULE.assert_fits(velocity, None, workers).threads, "".join(caplog.messages)

    assert check(100) == (8, "")
    for gigabytes, workers, expected, fix in (
        (4, 6, 6, "pass workers=2"),
        (1, None, 1, "use more memory, or .* smaller blocks.*"),
        (0.5, None, 1, "use more memory"),
    ):
        threads, warning = check(gigabytes, workers)
        assert threads == expected
        assert re.fullmatch(rf"{threads} threads? may need [\d.]+ GB of memory, and only \S+ .B .* Fix: {fix}", warning)
    assert check(4) == (2, "")
    og.write(velocity, tmp_path / "v.zarr", progress=False)
    assert {call.args for call in pools.call_args_list} == {(2,)}


@pytest.mark.slow
def test_precision_is_that_of_the_longest_and_of_the_shortest_pair(lazy) -> None:
    velocity, _ = lazy()
    cost = og.explain(velocity)
    assert cost.days == (20, 10)
    np.testing.assert_allclose(cost.precision, modelled_error([20, 10], 10.0), rtol=1e-6)
    low, high = cost.precision
    assert re.search(f"precision .* {low:.1f} m/yr over 20 days .* {high:.1f} m/yr over 10 days", str(cost))


@pytest.mark.slow
def test_a_stack_counts_all_its_pairs_and_scenes(lazy) -> None:
    cost = og.explain(lazy(stack=[[0, 1, 2]], batch=1)[0])
    assert (cost.pairs, cost.scenes, cost.blocks) == (3, 3, 3 * 4)
    assert cost.block_gigabytes > og.explain(lazy(batch=1)[0]).block_gigabytes


@pytest.mark.slow
def test_a_users_function_is_explained(lazy) -> None:
    def still(image1, image2, valid1, valid2):
        return np.zeros((2, 10, 10))

    kernel = Custom(still, margin=32)
    # Tiles of 80 px, with the halo around them.
    around = 2 * (kernel.halo() + REACH_PX)
    assert og.explain(lazy(kernel)[0]).amplification == pytest.approx(
        (240 + 3 * around) * (264 + 4 * around) / (240 * 264)
    )


@pytest.mark.slow
def test_minutes_come_from_one_block_in_the_middle(lazy, monkeypatch) -> None:
    velocity, reader = lazy()
    assert og.explain(velocity).minutes is None
    ticks = iter((100.0, 130.0))
    monkeypatch.setattr(MODULE, "time", SimpleNamespace(perf_counter=lambda: next(ticks)))
    cost = og.explain(velocity, workers=4, calibrate=True)
    # The middle of 2 x 3 x 4 blocks has the third pair, 10 x 10 of its 30 x 33 cells: two scenes, image and mask.
    halo = NCC(chip=16, search=4, step=8, refine="quadric").halo() + REACH_PX
    assert [shape for _, shape in reader.reads] == 2 * [(80 + 2 * halo, 264 - 160 + halo)]
    assert cost.minutes == pytest.approx(0.5 * (3 * 30 * 33) / 100 / 4)
    assert f"{cost.minutes:.0f} minutes on 4 threads" in str(cost)


@pytest.mark.slow
@pytest.mark.parametrize(
    "options", [{}, {"stack": [[0, 1, 2]]}, {"prior": (50.0, 20.0)}], ids=["pair", "stack", "prior"]
)
def test_every_way_of_matching_can_be_calibrated(lazy, options) -> None:
    cost = og.explain(lazy(**options)[0], calibrate=True)
    assert cost.minutes is not None
    assert cost.minutes > 0


@pytest.mark.slow
def test_a_series_is_explained(monkeypatch) -> None:
    velocity, _ = velocity_cube("100")
    series = og.invert(velocity.chunk(y=4, x=3), every="60D")
    cost = og.explain(series, workers=2)
    n, ny, nx = (velocity.sizes[name] for name in ("mid_date", "y", "x"))
    assert (cost.blocks, cost.pairs, cost.scenes, cost.precision) == (-(-ny // 4) * -(-nx // 3), n, None, None)
    assert cost.read_gigabytes == pytest.approx((2 * 4 + 2) * n * ny * nx / 1e9)
    own = velocity.assign(vx_error_px=velocity["vx"], vy_error_px=velocity["vy"]).chunk(y=4, x=3)
    assert og.explain(og.invert(own, every="60D")).read_gigabytes == pytest.approx((4 * 4 + 2) * n * ny * nx / 1e9)
    assert cost.write_gigabytes == pytest.approx(sum(v.nbytes for v in series.data_vars.values()) / 1e9)
    ticks = iter((0.0, 6.0))
    monkeypatch.setattr(MODULE, "time", SimpleNamespace(perf_counter=lambda: next(ticks)))
    assert og.explain(series, workers=2, calibrate=True).minutes == pytest.approx(0.1 * ny * nx / (4 * 3) / 2)


@pytest.mark.slow
def test_a_series_of_a_lazy_velocity_can_be_calibrated_with_a_client_open(lazy) -> None:
    with dask.config.set({"array.rechunk.method": "p2p"}):  # as Dask does while a client is open
        series = og.invert(lazy()[0], every="10D", screening=None)  # a first map would match the pairs now
    assert any(name.startswith("rechunk-p2p") for name in series["vx"].data.dask.layers)
    cost, matching = og.explain(series, calibrate=True), og.explain(lazy()[0])
    assert cost.minutes > 0
    assert (cost.scenes, cost.read_gigabytes) == (matching.scenes, matching.read_gigabytes)
    assert cost.block_gigabytes > matching.block_gigabytes


@pytest.mark.slow
def test_nothing_is_begun_on_workers_too_small_for_a_block(lazy, tmp_path) -> None:
    velocity, reader = lazy()
    with og.cluster.connect("local", workers=1, processes=False, memory_limit="250MB", silence_logs=50) as client:
        for write in (og.write, og.append):
            with pytest.raises(ClusterError) as caught:
                write(velocity, tmp_path / "v.zarr", client=client, progress=False)
            assert (caught.value.what, caught.value.value) == ("cluster", "250 MB")
            assert re.search(r"block, \d{3} MB", caught.value.rule)
    assert not reader.reads
    assert not any(tmp_path.iterdir())


@pytest.mark.slow
def test_what_is_not_lazy_is_refused(lazy) -> None:
    velocity, _ = lazy()
    for ds in (velocity.isel(mid_date=[0], y=[0], x=[0]).compute(), xr.Dataset(), velocity[["vx_error"]].chunk()):
        with pytest.raises(ParameterError, match="lazy result of track"):
            og.explain(ds)


@pytest.mark.parametrize(("block", "kept", "region", "peak"), [(0.315, 0.469, 5, 1.88), (0.111, 0.649, 3, 1.96)])
def test_the_bound_holds_what_forty_pairs_of_a_full_tile_take(block, kept, region, peak) -> None:
    """Peaks of `benchmarks/matching/full_tile.py` [GB], which takes half an hour."""
    cost = MODULE.Explanation(
        blocks=450,
        pairs=40,
        read_gigabytes=7.0,
        write_gigabytes=1.4,
        block_gigabytes=block,
        kept_gigabytes=kept,
        region=region,
        ahead_gigabytes=MODULE.AHEAD,
    )
    assert peak <= cost.worker_gigabytes <= 2
