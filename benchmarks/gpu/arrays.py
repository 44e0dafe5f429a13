"""NCC on a card for scenes in memory, beside one core of the same machine.

A block is that of `track`: 128 x 128 cells and their halo. Its 32 scenes are in turn the two images of the truth case
P1, a winding stream of up to 6 px; each of the 256 pairs has one of both. Only the vectors of the cells count, not
those of the halo. Times are by the clock, the least of three.

on the card    from scenes that are on the card and filtered, to answers there
from the host  from raw scenes in the host's memory, to answers there; one thread
"""

import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import Any
from unittest import mock

import numpy as np
from scipy import ndimage

from ogive.kernels import NCC
from ogive.kernels._gpu import ncc
from ogive.kernels._gpu.source import source
from support.cuda import kernels_in
from support.synthetic.pairs import truth_pair

from .common import (
    AGREEING,
    LEAST_AGREEING,
    REHEARSES,
    USUAL,
    make_scene,
    measure_agreement,
    open_device,
    report,
    time_best,
)

SCENES, SIDE = (2, 32) if REHEARSES else (32, 1024)
MATCHES = {
    "default": (USUAL, 0.0),
    "15 % under clouds": (USUAL, 0.15),
    "quadric": (replace(USUAL, refine="quadric"), 0.0),
    "affine": (replace(USUAL, refine="affine"), 0.0),
    "chips 16, 32, 64": (replace(USUAL, chip=(16, 32, 64)), 0.0),
    "search 25": (replace(USUAL, search=25), 0.0),
    "search 25, coarse first": (replace(USUAL, search=25, coarse=4), 0.0),
}
"""Kernels, and the share of each scene that is masked."""
LAYERS = [[(i, j)] for i in range(0, SCENES, 2) for j in range(1, SCENES, 2)]
PAIR = truth_pair("P1", max(SIDE, 256))


def describe(device: Any) -> dict[str, Any]:
    """Return the card, its software, and what the compiler has made of each kernel."""
    if REHEARSES:
        return {"card": "none: the CUDA source ran on the CPU, and the times mean nothing"}
    import cupy

    kernels = {name: device.kernel(name).attributes for name in kernels_in(source())}
    return {
        "card": cupy.cuda.runtime.getDeviceProperties(cupy.cuda.Device().id)["name"].decode(),
        "software": {"CuPy": cupy.__version__, "NVRTC": cupy.cuda.nvrtc.getVersion()},
        "registers, local bytes": {name: (a["num_regs"], a["local_size_bytes"]) for name, a in kernels.items()},
    }


def make_windows(kernel: NCC, cloud: float) -> dict[int, Any]:
    """Return the scenes with their halo, each under clouds of its own: blobs of about 50 px."""
    images = tuple(np.pad(image[:SIDE, :SIDE], kernel.halo(), "reflect") for image in (PAIR.image1, PAIR.image2))
    sky = ndimage.gaussian_filter(np.random.default_rng(0).standard_normal(images[0].shape), 25, mode="wrap")
    clear = sky <= np.quantile(sky, 1 - cloud)
    return {k: (make_scene(images, k).astype(np.float32), np.roll(clear, 97 * k, (0, 1))) for k in range(SCENES)}


def time_kernels(device: Any, call: Any) -> dict[str, float]:
    """Return the seconds in each kernel during a call, the longest first."""
    spent, launch = Counter[str](), device.launch

    def timed(_: Any, name: str, *args: Any, **options: Any) -> None:
        if REHEARSES:
            spent[name] += time_best(partial(launch, name, *args, **options))[0]
            return
        from cupy import cuda

        start, end = cuda.Event(), cuda.Event()
        start.record()
        launch(name, *args, **options)
        end.record()
        end.synchronize()
        spent[name] += cuda.get_elapsed_time(start, end) / 1000

    with mock.patch.object(type(device), "launch", timed):
        call()
    return dict(spent.most_common())


def time_on_card(device: Any, batch: ncc.Batch) -> float:
    """Return the seconds of a batch whose scenes are on the card."""
    with device.turn():
        scenes = ncc.upload(batch, device)

    def match() -> None:
        with device.turn():
            ncc.match_uploaded(batch, scenes, device, ncc.SEARCH_BYTES)

    return time_best(match)[0]


def measure(device: Any, name: str) -> dict[str, Any]:
    """Return the figures of one of `MATCHES`."""
    kernel, cloud = MATCHES[name]
    windows = make_windows(kernel, cloud)
    match = partial(kernel.match_on_gpu, windows, LAYERS, [None] * len(LAYERS))
    with mock.patch.object(ncc, "match", wraps=ncc.match) as calls:
        kernels = time_kernels(device, match)
    from_host, got = time_best(match, 1 if REHEARSES else 2)
    on_card = sum(time_on_card(device, call.args[0]) for call in calls.call_args_list)
    cpu = replace(kernel, backend="numba")
    one_core, expected = time_best(partial(cpu.match, *(cpu.prepare(*windows[k]) for k in LAYERS[-1][0])), 2)
    millions = got["dy"].size / 1e6
    return {
        "on the card": millions / on_card,
        "from the host": millions / from_host,
        "on one core": millions / len(LAYERS) / one_core,
        AGREEING: measure_agreement([got["dy"][-1], got["dx"][-1]], [expected["dy"], expected["dx"]]),
        "seconds in kernels": kernels,
    }


def measure_threads() -> dict[str, Any]:
    """Match the same block in eight threads, as a worker has them."""
    match = partial(USUAL.match_on_gpu, make_windows(USUAL, 0.0), LAYERS, [None] * len(LAYERS))
    with ThreadPoolExecutor(8) as threads:
        seconds, answers = time_best(lambda: list(threads.map(lambda _: match(), range(8))), 1)
    distinct = {hash(b"".join(values.tobytes() for values in answer.values())) for answer in answers}
    return {
        "default: million vectors/s from the host, 8 threads": 8 * answers[0]["dy"].size / seconds / 1e6,
        "distinct answers of 8 threads": len(distinct),
    }


def main() -> None:
    """Measure everything; fail where the card's answers are not those of the CPU."""
    device = open_device()
    report(describe(device))
    agreeing = []
    for name in list(MATCHES)[: 2 if REHEARSES else None]:
        figures = measure(device, name)
        agreeing.append(figures[AGREEING])
        shown = ("on the card", "from the host", "on one core") if name == "default" else ("on the card",)
        report({name: figures} | {f"{name}: million vectors/s {where}": figures[where] for where in shown})
        if name == "default":
            report({f"default: {AGREEING}": figures[AGREEING]} | (threads := measure_threads()))
    report({f"worst of all: {AGREEING}": min(agreeing)})
    if min(agreeing) < LEAST_AGREEING or threads["distinct answers of 8 threads"] > 1:
        sys.exit("The answers of the card differ from those of the CPU, or from thread to thread.")


if __name__ == "__main__":
    main()
