"""The check of speed that begins `make bench`, in half a minute: fails if tracking is markedly too slow.

The yardstick is a loop of OpenCV in the same run, so one set of limits serves every processor. Times are CPU time.
A busy machine spoils single timings: while a ratio is too low, all are measured again, and the best counts.
"""

import sys
from dataclasses import replace

import cv2
import numpy as np

from benchmarks.matching import cases, from_files, speed
from benchmarks.matching.speed import PLAIN, Entry
from benchmarks.report import RATIO
from ogive.kernels import Multipass
from ogive.kernels._strips.texture import Outline, add_texture

LEAST = {"quadric": 11.0, "15 % masked": 6.0, "refined": 3.0, "default kernel": 0.75, "files to a store": 0.72}
"""Each limit lies below the usual scatter of the processor with the lowest ratios, an Intel Xeon.

Its usual ratios are 14, 7.5, 3.9, 0.9 and 0.8, and most tries are within a tenth of them. AMD's Zen 3 gives a fifth to
a half more.
"""
TRIES = 5
ENTRIES = [
    Entry("quadric", PLAIN),
    Entry("15 % masked", PLAIN, cloud=0.15),
    Entry("refined", replace(PLAIN, refine="translation")),
]


def measure_default_kernel(setting: speed.Setting) -> float:
    """Speed of `Multipass` with its filters and with strips along an outline, as a multiple of OpenCV's loop."""
    kernel, pair = Multipass(backend="numba"), setting.pair
    images = [np.pad(image.astype(np.float32), kernel.halo()) for image in (pair.image1, pair.image2)]
    valid = np.pad(np.ones(pair.image1.shape, bool), kernel.halo())
    ice = np.tri(*valid.shape, dtype=bool)

    def match() -> np.ndarray:
        outline = Outline(ice)
        windows = [add_texture(kernel.prepare(image, valid), image, valid, outline) for image in images]
        return kernel.match(*windows)["dy"]

    seconds, results = speed.least({"kernel": match, "loop": setting.yardstick(PLAIN)}, replace(setting, repeats=4))
    return results["kernel"].size / seconds["kernel"] * seconds["loop"] / results["loop"][0].size


def measure_ratios() -> dict[str, float]:
    """Speeds as multiples of OpenCV's loop."""
    setting = speed.Setting(cases.cut(cases.pair_of("P1"), 512), repeats=2, most=32, turn=0.15)
    ratios = {row.name: row.figures[RATIO] for row in speed.measured(setting, ENTRIES) if RATIO in row.figures}
    ratios["default kernel"] = measure_default_kernel(setting)
    ratios["files to a store"] = from_files.one_pair(setting, 1536).rows[0].figures[RATIO]
    return ratios


def main() -> str | None:
    """Measure and compare; returns what is wrong."""
    cv2.ipp.setUseIPP(False)  # Intel's library would make the yardstick depend on the maker of the processor
    missed = list(LEAST)
    for _ in range(TRIES):
        ratios = measure_ratios()
        print(", ".join(f"{name} {ratio:.2f}" for name, ratio in ratios.items()), f"[{RATIO}]", flush=True)
        if not (missed := [name for name in missed if not ratios[name] >= LEAST[name]]):
            return None
    return f"Too slow in {TRIES} tries: " + ", ".join(f"{name} (below {LEAST[name]} {RATIO})" for name in missed)


if __name__ == "__main__":
    sys.exit(main())
