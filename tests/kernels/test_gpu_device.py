"""A card that is missing, full, shared or broken: CuPy is played by the CPU."""

import json
import logging
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import combinations
from types import SimpleNamespace

import numpy as np
import pytest
from distributed import Client, LocalCluster

import ogive as og
from ogive.cluster._dispatch import Dispatch
from ogive.cluster._execute import execute
from ogive.kernels import NCC
from ogive.kernels._correlation.geometry import Pass
from ogive.kernels._gpu import device, ncc
from ogive.kernels._gpu.device import GpuError
from ogive.kernels._gpu.scenes import SHELF
from ogive.kernels._gpu.source import source
from ogive.store._runner import resources_of
from support.cuda import Cpu, compiled
from support.cupy_on_cpu import CuPy, install
from support.error_fields import raises_with
from support.items import GRID

KERNEL = NCC(16, 7, 8, backend="cupy")


@pytest.fixture(autouse=True)
def _as_before(monkeypatch):
    monkeypatch.setitem(sys.modules, "cupy", None)
    install(None)
    yield
    install(None)


def working(**options) -> CuPy:
    compiled(source())  # `available` would hide that the compiler is missing
    install(cupy := CuPy(**options))
    assert ncc.available()
    cupy.launched, cupy.uploaded, cupy.downloads = [], [], 0
    return cupy


def scenes(count: int, kernel: NCC = KERNEL, cells: int = 2) -> list:
    side = 2 * kernel.halo() + cells * kernel.step
    image, valid = np.random.default_rng(0).standard_normal((side, side), np.float32), np.ones((side, side), bool)
    valid[:3] = False
    return [kernel.prepare(np.roll(image, k, 1), valid) for k in range(count)]


def bits(pair) -> bytes:
    return b"".join(values.tobytes() for values in KERNEL.match(*pair).values())


@pytest.mark.long
@pytest.mark.parametrize(
    ("fault", "reason"), [(None, "ModuleNotFound"), ("compiler", "libnvrtc"), ("wrong", "1.4. px off")]
)
def test_a_card_that_cannot_match_is_not_taken_and_asking_for_it_says_why(fault, reason) -> None:
    install(fault and CuPy(fault))
    assert NCC()._backend() == "numba"
    with pytest.raises(GpuError, match=rf'backend "cupy": needs CuPy.*{reason}.* Fix: .*cuda12.*backend="numba"'):
        bits(scenes(2))


def test_a_worker_that_has_promised_a_card_warns_once(monkeypatch, caplog) -> None:
    worker = SimpleNamespace(state=SimpleNamespace(total_resources={"GPU": 1}))
    monkeypatch.setattr(ncc, "this_worker", lambda *_, **__: worker)
    with caplog.at_level(logging.WARNING, "ogive"):
        assert [NCC()._backend() for _ in range(3)] == ["numba"] * 3
    assert caplog.text.count("no GPU works") == 1


@pytest.mark.slow
def test_without_a_card_nothing_is_written(moving, tmp_path) -> None:
    cube, _ = moving()
    with pytest.raises(GpuError, match="needs CuPy"):
        og.write(og.track(cube, og.make_pairs(cube), KERNEL), tmp_path / "v.zarr", progress=False)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
def test_a_worker_with_one_card_takes_a_block_for_each_thread_and_is_tried_first(moving, tmp_path) -> None:
    cube, _ = moving()
    lazy = og.track(cube, og.make_pairs(cube), KERNEL)
    options = {"n_workers": 1, "threads_per_worker": 4, "host": "127.0.0.1", "dashboard_address": "127.0.0.1:0"}
    with LocalCluster(**options, resources={"GPU": 1}) as cluster, Client(cluster) as client:
        assert list(Dispatch(abs, client, resources_of(lazy))._slots.values()) == [4]
        client.run(install, None)
        with pytest.raises(GpuError, match="needs CuPy"):
            og.write(lazy, tmp_path / "v.zarr", client=client, progress=False)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.long
def test_a_store_of_usual_batches_goes_on_and_what_is_made_of_it_needs_no_card(moving, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(ncc, "card", Cpu)
    cube, _ = moving(tuple(f"2021-07-{day:02d}" for day in range(1, 10)), grid=GRID[:24, :24])
    pairs, path = og.make_pairs(cube, days=(0.5, 30)), tmp_path / "v.zarr"
    kernel = NCC(8, 4, 8, refine="quadric", backend="cupy")
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("ogive.store._identity.graph.source_stamp", lambda *_, **__: "earlier")
        og.write(og.track(cube, pairs, kernel, batch=32), path, progress=False)
    stored = og.open_velocity(og.write(og.track(cube, pairs, kernel), path, progress=False))
    assert stored["vx"].chunks[0] == (32, 4)
    assert resources_of(stored) == {}


@pytest.mark.slow
def test_auto_leaves_chips_of_many_blocks_to_the_cpu() -> None:
    working()
    kernels = NCC(), NCC(64, 8, 12), NCC(33, 8, 1)
    assert [kernel._backend() for kernel in kernels] == ["cupy", "cupy", "numba"]


@pytest.mark.slow
def test_a_scene_goes_up_once_for_all_its_pairs_and_goes_with_its_window() -> None:
    cupy = working()
    SHELF.shrink(0)
    windows = scenes(4)
    assert len({bits(pair) for pair in combinations(windows, 2)}) == 6
    assert cupy.uploaded.count(windows[0].search.image.shape) == 4
    assert [cupy.launched.count(name) for name in ("chip_table", "gradients", "prefilter")] == [4, 3, 2 * 3]
    assert cupy.downloads == 6
    assert SHELF.bytes > 0
    del windows
    assert SHELF.bytes == 0


@pytest.mark.slow
def test_a_block_holds_all_pairs_of_its_area(moving) -> None:
    cube, _ = moving(tuple(f"2021-07-{day:02d}" for day in range(1, 22)), grid=GRID[:64, :64])
    lazy = og.track(cube, og.make_pairs(cube, days=(0.5, 30)), KERNEL)
    assert lazy["vx"].chunks[0] == (210,)
    assert any("nvrtc" in name for name in json.loads(lazy.attrs["provenance"])["versions"]) or sys.platform == "darwin"


@pytest.mark.slow
def test_scenes_take_half_of_a_small_card_and_give_the_same_bits() -> None:
    working()
    pairs = list(combinations(scenes(3), 2))
    expected = list(map(bits, pairs))
    working(memory=2_000_000)
    assert list(map(bits, pairs)) == expected
    assert 0 < SHELF.bytes <= 1_000_000


@pytest.mark.slow
def test_a_full_card_gets_smaller_tiles_and_at_last_an_error() -> None:
    cupy, pair = working(), scenes(2)
    expected = bits(pair)
    cupy.largest, cupy.launched = 500_000, []
    assert bits(pair) == expected
    assert cupy.launched.count("peaks") > 1
    cupy.largest = 10_000
    with raises_with(GpuError, what="^GPU$", rule="room", value="Out of memory", fix="tile="):
        bits(pair)


def test_tiles_of_a_wide_search_cover_all_cells_within_their_memory() -> None:
    pair = tuple(scene.search for scene in scenes(2, NCC(64, 100, refine="quadric")))
    covered = np.zeros((300, 700), int)
    for tile in ncc.tiles([pair], Pass(100, covered[None] == 0), ncc.TILE_BYTES):
        covered[tile.top : tile.top + tile.rows, tile.left : tile.left + tile.columns] += 1
        assert 4 * 6 * np.prod(tile.sums) + 8 * tile.correlations <= ncc.TILE_BYTES
    assert (covered == 1).all()


@pytest.mark.slow
def test_few_of_many_threads_are_on_the_card_at_once(monkeypatch) -> None:
    monkeypatch.setattr(device, "STREAMS", 2)
    cupy = working()
    with ThreadPoolExecutor(6) as pool:
        assert len(set(pool.map(bits, [scenes(2)] * 6))) == 1
    assert cupy.most_at_once == 2


def test_a_broken_context_is_an_error_in_a_notebook() -> None:
    working().fault = "broken"
    with pytest.raises(GpuError, match=r"GPU: has failed.*IllegalAddress.* Fix: start Python anew"):
        bits(scenes(2))


@pytest.mark.long
def test_a_broken_context_ends_its_worker_and_not_the_run() -> None:
    kernel, pair = KERNEL, scenes(2)

    def block(doomed: int) -> int:
        if os.getpid() == doomed:
            install(CuPy("broken"))
            ncc.card = device.Gpu
            try:
                kernel.match(*pair)
            except GpuError:  # as a block would, which then fails
                return doomed
        return os.getpid()

    options = {"n_workers": 1, "threads_per_worker": 1, "host": "127.0.0.1", "dashboard_address": "127.0.0.1:0"}
    with LocalCluster(**options) as cluster, Client(cluster) as client:
        (doomed,) = client.run(os.getpid).values()
        ended = dict(execute(block, ((str(k), (doomed,)) for k in range(4)), client=client))
        assert list(ended.values()) == 4 * list(client.run(os.getpid).values())
    assert doomed not in ended.values()
