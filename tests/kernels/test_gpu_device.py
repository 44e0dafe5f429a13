"""A card that is missing, full, shared or broken: CuPy is played by the CPU."""

import logging
import os
import subprocess
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import combinations
from threading import Event

import numpy as np
import pytest
from distributed import Client, LocalCluster

import ogive as og
from ogive import flags
from ogive.cluster._execute import execute
from ogive.kernels import NCC
from ogive.kernels._correlation.geometry import Pass
from ogive.kernels._gpu import device, ncc, probe, search
from ogive.kernels._gpu.device import GpuError
from ogive.kernels._gpu.source import source
from ogive.track._matching import outputs
from ogive.track._on_card import match_at_once
from support.cuda import Cpu, compiled
from support.cupy_on_cpu import CuPy, install
from support.error_fields import raises_with
from support.items import GRID

KERNEL = NCC(16, 7, 8, backend="cupy")


@pytest.fixture(autouse=True)
def _as_before(monkeypatch):
    monkeypatch.setitem(sys.modules, "cupy", None)
    monkeypatch.setattr(ncc, "WAIT_S", 0)
    install(None)
    yield
    install(None)


def working(**options) -> CuPy:
    compiled(source())  # `available` would hide that the compiler is missing
    install(cupy := CuPy(**options))
    assert probe.available()
    cupy.forget()
    return cupy


def windows(count: int, kernel: NCC = KERNEL, cells: int = 2) -> dict:
    side = 2 * kernel.halo() + cells * kernel.step
    image, valid = np.random.default_rng(0).standard_normal((side, side), np.float32), np.ones((side, side), bool)
    valid[:3] = False
    return {k: (np.roll(image, k, 1), valid) for k in range(count)}


def scenes(count: int) -> list:
    return [KERNEL.prepare(*window) for window in windows(count).values()]


def bits_of_block(count: int) -> bytes:
    """All pairs of so many scenes."""
    layers = [[pair] for pair in combinations(range(count), 2)]
    answers = KERNEL.match_on_gpu(windows(count), layers, [None] * len(layers))
    assert np.isfinite(answers["dx_error"]).all()
    return b"".join(values.tobytes() for values in answers.values())


def bits(pair) -> bytes:
    return b"".join(values.tobytes() for values in KERNEL.match(*pair).values())


@pytest.mark.long
@pytest.mark.parametrize(
    ("fault", "reason"), [(None, "ModuleNotFound"), ("compiler", "libnvrtc"), ("wrong", "1.4. px off")]
)
def test_a_card_that_cannot_match_is_not_taken_and_asking_for_it_says_why(fault, reason) -> None:
    install(fault and CuPy(fault))
    assert not NCC().uses_gpu
    with pytest.raises(GpuError, match=rf'backend "cupy": needs CuPy.*{reason}.* Fix: .*cuda12.*backend="numba"'):
        bits(scenes(2))


@pytest.mark.slow
def test_a_card_that_was_full_for_a_moment_is_tried_again(monkeypatch) -> None:
    cupy = working()
    install(cupy)
    cupy.largest = 1000
    with raises_with(GpuError, value="Out of memory", fix="end other programs"):
        probe.card()
    cupy.largest = 1 << 30
    assert not NCC().uses_gpu
    monkeypatch.setattr(probe, "RETRY_S", -1)
    assert NCC().uses_gpu


@pytest.mark.parametrize("has_home", [True, False])
def test_cupy_gets_a_cache_that_it_can_write(tmp_path, has_home) -> None:
    (tmp_path / "cupy.py").touch()
    home = tmp_path if has_home else tmp_path / "cupy.py"
    places = {"HOME": str(home), "USERPROFILE": str(home), "PYTHONPATH": str(tmp_path)}
    environment = {name: value for name, value in os.environ.items() if name != "CUPY_CACHE_DIR"} | places
    script = "import os, ogive; print(os.access(os.environ.get('CUPY_CACHE_DIR', ''), os.W_OK))"
    printed = subprocess.check_output([sys.executable, "-c", script], env=environment, text=True, encoding="utf-8")
    assert printed.strip() == str(not has_home)


@pytest.mark.slow
def test_without_a_card_nothing_is_written(moving, tmp_path) -> None:
    cube, _ = moving()
    with pytest.raises(GpuError, match="needs CuPy"):
        og.write(og.track(cube, og.make_pairs(cube), KERNEL), tmp_path / "v.zarr", progress=False)
    assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
def test_the_default_kernel_says_that_it_needs_no_card(moving, caplog) -> None:
    cube, _ = moving(grid=GRID[:64, :64])
    with caplog.at_level(logging.WARNING, "ogive"):
        asked, usual = (og.track(cube, og.make_pairs(cube), og.Multipass(backend=name)) for name in ("cupy", "numba"))
    assert caplog.text.count("runs on the CPU") == 1
    np.testing.assert_array_equal(asked["vx"], usual["vx"])


@pytest.mark.long
def test_a_worker_needs_no_resource_to_use_its_card(moving, tmp_path) -> None:
    cube, _ = moving(grid=GRID[:48, :48])
    lazy = og.track(cube, og.make_pairs(cube), KERNEL, tile=3)
    options = {"n_workers": 2, "threads_per_worker": 1, "host": "127.0.0.1", "dashboard_address": "127.0.0.1:0"}
    with LocalCluster(**options) as cluster, Client(cluster) as client:
        client.run(install, None)
        client.run(lambda: install(CuPy()), workers=list(client.nthreads())[:1])
        stored = og.open_velocity(og.write(lazy, tmp_path / "v.zarr", client=client, progress=False)).load()
    expected = og.track(cube, og.make_pairs(cube), replace(KERNEL, backend="numba"))
    assert stored["vx"].notnull().any()
    np.testing.assert_allclose(stored["vx"], expected["vx"], atol=0.1)


@pytest.mark.long
def test_a_store_of_usual_batches_goes_on(moving, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(probe, "card", Cpu)
    cube, _ = moving(tuple(f"2021-07-{day:02d}" for day in range(1, 10)), grid=GRID[:24, :24])
    pairs, path = og.make_pairs(cube, days=(0.5, 30)), tmp_path / "v.zarr"
    kernel = NCC(8, 4, 8, refine="quadric", backend="cupy")
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("ogive.store._identity.graph.source_stamp", lambda *_, **__: "earlier")
        og.write(og.track(cube, pairs, kernel, batch=32), path, progress=False)
    stored = og.open_velocity(og.write(og.track(cube, pairs, kernel), path, progress=False))
    assert stored["vx"].chunks[0] == (32, 4)


@pytest.mark.slow
def test_auto_leaves_chips_of_many_blocks_to_the_cpu() -> None:
    working()
    kernels = NCC(), NCC(64, 8, 12), NCC(33, 8, 1)
    assert [kernel.uses_gpu for kernel in kernels] == [True, True, False]


@pytest.mark.slow
def test_a_block_takes_one_launch_of_each_kernel_and_one_wait_and_only_raw_scenes_go_up(moving) -> None:
    cupy = working()
    cube, _ = moving(("2021-07-01", "2021-07-11", "2021-07-21", "2021-07-31"), grid=GRID[:32, :32])
    pairs = og.make_pairs(cube, days=(5, 40))
    got, expected = (og.track(cube, pairs, replace(KERNEL, backend=name)).compute() for name in ("cupy", "numba"))
    assert len(pairs) == 6
    assert {name: count for name, count in Counter(cupy.launched).items() if count > 1} == {"prefilter": 2}
    assert (cupy.downloads, cupy.waits) == (1, 1)
    images = [array for array in cupy.uploaded if array.dtype == np.float32]
    np.testing.assert_array_equal([np.nanmax(image) for image in images], cube["image"].max(("y", "x")))
    assert len(cupy.uploaded) == 2 * len(images) + 4
    assert expected["vx"].notnull().any()
    np.testing.assert_array_equal(got["flag"], expected["flag"])
    np.testing.assert_allclose(got["vx"], expected["vx"], atol=0.1)


@pytest.mark.slow
def test_a_block_flags_unreadable_pairs_and_clears_what_an_earlier_pair_has_measured() -> None:
    working()
    readable = windows(3)
    layers = [[[0, 1]], [[0, 9]], [[0, 2, 0, 1]], [[0, 2, 0, 9]], [[0, 1], [1, 2]]]
    groups = np.fromiter(map(np.array, layers), object)
    result = {name: np.empty((len(layers), 2, 2), dtype) for name, dtype in outputs(KERNEL).items()}
    match_at_once(KERNEL, readable.get, groups, [None] * len(layers), result)
    np.testing.assert_allclose(result["dx"].mean((1, 2)), [1, np.nan, np.nan, 2, 1], atol=0.05)
    assert result["flag"][:, 0, 0].tolist() == [0, flags.UNREADABLE, flags.NO_DATA, 0, 0]


@pytest.mark.slow
def test_a_block_holds_all_pairs_of_its_area(moving) -> None:
    cube, _ = moving(tuple(f"2021-07-{day:02d}" for day in range(1, 22)), grid=GRID[:64, :64])
    lazy = og.track(cube, og.make_pairs(cube, days=(0.5, 30)), KERNEL)
    assert lazy["vx"].chunks[0] == (210,)


@pytest.mark.slow
def test_a_process_leaves_a_small_card_to_others_between_its_turns() -> None:
    cupy = working(memory=32 << 20)
    bits_of_block(2)
    assert cupy.total_bytes() == 0


@pytest.mark.slow
def test_a_full_card_gets_fewer_pairs_and_smaller_tiles_and_at_last_an_error() -> None:
    cupy = working()
    expected = bits_of_block(3)
    cupy.largest = 2 * 8 * windows(1)[0][0].size  # the tables of two scenes
    cupy.forget()
    assert bits_of_block(3) == expected
    assert cupy.launched.count("search") == 3
    cupy.largest = 10_000
    with raises_with(GpuError, what="^GPU$", rule="room", value="Out of memory", fix="tile="):
        bits_of_block(2)


def test_a_wide_search_takes_smaller_tiles_within_its_memory() -> None:
    rooms = [
        search.plan_room(NCC(64, limit)._geometry, Pass(limit, np.ones((1, 1, 1), bool)), 1, 8, ncc.SEARCH_BYTES)
        for limit in (8, 100)
    ]
    assert [room.square for room in rooms] == [16, 4]
    assert all(8 * room.count_bytes(precise=False) <= ncc.SEARCH_BYTES for room in rooms)


@pytest.mark.slow
def test_few_of_many_threads_are_on_the_card_at_once(monkeypatch) -> None:
    monkeypatch.setattr(device, "STREAMS", 3)
    cupy, is_full = working(), Event()
    synchronize = cupy.synchronize

    def stay_until_three_are_on() -> None:
        if cupy.most_at_once >= 3:
            is_full.set()
        assert is_full.wait(60)
        synchronize()

    monkeypatch.setattr(cupy, "synchronize", stay_until_three_are_on)
    with ThreadPoolExecutor(6) as pool:
        assert len(set(pool.map(bits, [scenes(2)] * 6))) == 1
    assert cupy.most_at_once == 3


@pytest.mark.slow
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
            probe.card = device.Gpu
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
