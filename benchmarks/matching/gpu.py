"""NCC on a GPU, beside the CPU of the same machine: `make gpu` runs it; `--json FILE` keeps the figures.

Truth case P1 (1024 x 1024 px, a winding stream of up to 6 px), repeated `--tiles` times along both axes. Times are
those of the clock, the least of the repeats.

points/s        a match of two scenes that are on the card already, to answers in the memory of the host
new scenes      the same where both go up first
in kernels      from the time that the card spends in kernels; below each row, the share of each
x CPU           points/s as a multiple of one thread of numba, its scenes prepared as well
within 1e-3 px  share of numba's vectors that the card finds so closely

`--dry-run` does all this with the CUDA source on the CPU and a small image, to see that the program works.
"""

import argparse
import json
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
from numpy.typing import NDArray

import ogive as og
from benchmarks.matching import cases, from_files
from ogive.kernels import NCC
from ogive.kernels._gpu import ncc
from ogive.kernels._gpu import source as _gpu_source
from ogive.kernels._gpu.device import GpuError
from ogive.kernels._gpu.scenes import SHELF
from support.cuda import Cpu, kernels_in
from support.synthetic.pairs import truth_pair

USUAL = NCC(chip=32, search=8, step=8, backend="cupy")
MATCHES = {
    "chip 32, search 8, refined (goal: 30,000,000)": (USUAL, 0.0),
    "15 % under clouds": (USUAL, 0.15),
    "quadric": (replace(USUAL, refine="quadric"), 0.0),
    "affine": (replace(USUAL, refine="affine"), 0.0),
    "chips 16, 32, 64": (replace(USUAL, chip=(16, 32, 64)), 0.0),
    "search 25": (replace(USUAL, search=25), 0.0),
    "search 25, coarse to fine": (replace(USUAL, search=25, coarse=4), 0.0),
}
Images = list[NDArray[Any]]
Figures = dict[str, Any]


def about(device: Any) -> Figures:
    """The card, its software, the bandwidth of a copy, and what the compiler has made of each kernel."""
    if isinstance(device, Cpu):
        return {"name": "none (CUDA source on the CPU)", "no GPU": "the figures mean nothing"}
    import cupy

    source, target = (cupy.zeros(2**28, np.float32) for _ in range(2))  # more than any cache holds
    seconds, _ = least(lambda: (cupy.copyto(target, source), cupy.cuda.Device().synchronize()), 10)
    kernels = {name: device.kernel(name).attributes for name in kernels_in(_gpu_source.source())}
    return {
        "name": cupy.cuda.runtime.getDeviceProperties(0)["name"].decode(),
        "capability": cupy.cuda.Device().compute_capability,
        "GB": device.memory / 1e9,
        "driver": cupy.cuda.runtime.driverGetVersion(),
        "CuPy": cupy.__version__,
        "NVRTC": cupy.cuda.nvrtc.getVersion(),
        "copy GB/s": 2 * source.nbytes / seconds / 1e9,
        "registers, local bytes": {name: (a["num_regs"], a["local_size_bytes"]) for name, a in kernels.items()},
    }


def least(call: Callable[[], Any], repeats: int) -> tuple[float, Any]:
    """The shortest time of a call [s], and what it returns."""
    seconds = []
    for _ in range(repeats):
        start = time.perf_counter()
        result = call()
        seconds.append(time.perf_counter() - start)
    return min(seconds), result


def kernel_seconds(device: Any, call: Callable[[], Any]) -> dict[str, float]:
    """Time in each kernel during a call, the longest first."""
    spent, launch = Counter[str](), device.launch

    def timed(_: Any, name: str, *args: Any, **options: Any) -> None:
        run = partial(launch, name, *args, **options)
        if isinstance(device, Cpu):
            spent[name] += least(run, 1)[0]
            return
        from cupy import cuda

        start, end = cuda.Event(), cuda.Event()
        start.record()
        run()
        end.record()
        end.synchronize()
        spent[name] += cuda.get_elapsed_time(start, end) / 1000

    with mock.patch.object(type(device), "launch", timed):
        call()
    return dict(spent.most_common())


def prepared(kernel: NCC, images: Images, cloud: float) -> list[Any]:
    """Both scenes with their halo, each under clouds of its own."""
    windows = [np.pad(image.astype(np.float32), kernel.halo(), "wrap") for image in images]
    return [
        kernel.prepare(window, ~cases.clouds(window.shape, cloud, k) if cloud else np.ones(window.shape, bool))
        for k, window in enumerate(windows)
    ]


def close(got: Any, expected: Any) -> float:
    """Share of the expected displacements (2, ...) that are found within 1e-3 px."""
    return float(np.mean(np.hypot(*np.subtract(got, expected))[np.isfinite(expected[0])] <= 1e-3))


def one_match(device: Any, name: str, images: Images, repeats: int) -> Figures:
    """One of `MATCHES`."""
    kernel, cloud = MATCHES[name]
    scenes = prepared(kernel, images, cloud)
    match = partial(kernel.match, *scenes)
    anew, _ = least(lambda: (SHELF.shrink(0), match()), repeats)
    (card, got), stages = least(match, repeats), kernel_seconds(device, match)
    cpu, expected = least(partial(replace(kernel, backend="numba").match, *scenes), min(repeats, 2))
    points = got["dy"].size
    return {
        "match": name,
        "points/s": points / card,
        "new scenes": points / anew,
        "in kernels": points / sum(stages.values()),
        "x CPU": cpu / card,
        "within 1e-3 px": close(cases.vectors(got), cases.vectors(expected)),
        "kernel seconds": stages,
    }


def threads(device: Any, images: Images, count: int) -> Figures:
    """The same pair in eight threads, as a worker has them: one answer, and bounded memory."""
    scenes = prepared(USUAL, images, 0.01)
    pool = None if isinstance(device, Cpu) else sys.modules["cupy"].get_default_memory_pool()
    if pool is not None:
        pool.free_all_blocks()
    with ThreadPoolExecutor(8) as workers:
        seconds, answers = least(lambda: list(workers.map(lambda _: USUAL.match(*scenes), range(count))), 1)
    distinct = {b"".join(values.tobytes() for values in answer.values()) for answer in answers}
    return {
        "eight threads, points/s": count * answers[0]["dy"].size / seconds,
        "distinct answers": len(distinct),
        "GB on the card": 0.0 if pool is None else pool.total_bytes() / 1e9,
    }


def to_a_store(images: Images, scenes: int) -> Figures:
    """All pairs of some scenes from their files to a store, with all cores: with the card, and without."""
    seconds, pixels = {}, {}

    def make(k: int, key: str, path: Path, box: Any) -> None:
        from_files.write_file(path, images[k % 2] if key == "nir" else np.full(box.shape, from_files.BARE, "u1"), box)

    with tempfile.TemporaryDirectory(prefix="ogive-bench-") as folder:
        cube = og.open_cube(from_files.listed(Path(folder), scenes, images[0].shape, make))
        for backend in ("cupy", "numba"):
            lazy = og.track(cube, og.make_pairs(cube, days=(5, 400)), replace(USUAL, backend=backend))
            path = Path(folder, f"{backend}.zarr")
            seconds[backend], _ = least(partial(og.write, lazy, path, progress=False), 1)
            velocity = og.open_velocity(path)
            pixels[backend] = (velocity[["vy", "vx"]].to_dataarray() * velocity["date_dt"] / (365 * 10)).values
    return {
        "files to a store, points/s": lazy["vx"].size / seconds["cupy"],
        "x all cores (goal: 10)": seconds["numba"] / seconds["cupy"],
        "within 1e-3 px": close(*pixels.values()),
    }


def shown(figures: Figures) -> Figures:
    """Print a line of figures."""
    stages = figures.get("kernel seconds", {})
    print(
        "; ".join(
            f"{name}: {format(value, ',.0f' if value > 100 else '.4g') if isinstance(value, float) else value}"
            for name, value in figures.items()
            if value is not stages
        ),
        flush=True,
    )
    if stages:
        print("    " + ", ".join(f"{name} {seconds / sum(stages.values()):.0%}" for name, seconds in stages.items()))
    return figures


def main() -> None:
    """Measure everything; fail where the card's answers are not those of the CPU."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--tiles", type=int, default=3, help="copies of P1 along each axis")
    parser.add_argument("--repeats", type=int, default=5, help="the least of so many times counts")
    parser.add_argument("--json", type=Path, help="write the figures to this file as well")
    parser.add_argument("--dry-run", action="store_true", help="the CUDA source on the CPU, a small image")
    given = parser.parse_args()
    try:
        device = Cpu() if (dry := given.dry_run) else ncc.card()
    except GpuError as error:
        parser.exit(1, f"{error}\n--dry-run shows whether this program works.\n")
    pair = cases.cut(truth_pair("P1", 256), 48) if dry else truth_pair("P1")
    block, tiles, repeats = [pair.image1, pair.image2], *((1, 1) if dry else (given.tiles, given.repeats))
    images = [np.tile(image, (tiles, tiles)) for image in block]
    with mock.patch.object(ncc, "card", return_value=device):
        result: Figures = {
            "device": shown(about(device)),
            "matches": [
                shown(one_match(device, name, images, repeats)) for name in list(MATCHES)[: 2 if dry else None]
            ],
            "threads": shown(threads(device, block, 2 if dry else 32)),
            "store": shown(to_a_store(images, 2 if dry else 12)),
        }
    if given.json:
        given.json.write_text(json.dumps(result, indent=1))
    agreeing = min(row["within 1e-3 px"] for row in (*result["matches"], result["store"]))
    if not agreeing >= 0.995 or result["threads"]["distinct answers"] > 1:
        parser.exit(1, "The answers of the card differ from those of the CPU, or from thread to thread.\n")


if __name__ == "__main__":
    main()
