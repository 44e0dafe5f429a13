"""Accuracy on synthetic radar images: single pairs and stacks beside plain NCC of OpenCV.

python -m benchmarks.matching.radar

No filter is applied. Looks are the independent echoes that are averaged in a pixel; Sentinel-1 RTC has 4.4.
`OGIVE_LONG=1 pytest -s tests/formats/test_radar_offsets.py` scores synthetic NISAR offsets.
"""

import time
from collections import defaultdict
from itertools import pairwise
from typing import Any

import cv2
import numpy as np

from ogive.kernels import Speckle
from ogive.testing.radar import radar_series

CHIP, CELLS, PAIRS = 32, 20, 3
SHIFTS = ((0.37, -1.62), (-2.15, 3.0), (1.5, 0.76))
"""One world for each [px]: whole pixels, halves and between."""
GROUNDS = {"keeps speckle": (3.0, 0.7), "crevassed, new speckle": (3.0, 0.0), "smooth snow": (1.0, 0.4)}
"""Texture [dB] and coherence."""
SIZE = CELLS * Speckle().step + 2 * Speckle().halo()
CENTRES = Speckle().halo() + Speckle().step // 2 + Speckle().step * np.arange(CELLS)


def ours(kernel: Speckle, images: Any) -> Any:
    """dy, dx and their errors (4, cells, cells) of the consecutive pairs of some images."""
    spare = Speckle().halo() - kernel.halo()
    windows = images[:, spare : SIZE - spare, spare : SIZE - spare]
    pairs = list(pairwise(kernel.prepare(np.ascontiguousarray(w), np.isfinite(w)) for w in windows))
    vectors = kernel.match_stack(pairs) if len(pairs) > 1 else kernel.match(*pairs[0])
    return np.stack([vectors[name] for name in ("dy", "dx", "dy_error", "dx_error")])


def opencv(images: Any) -> Any:
    """The same by `matchTemplate` and a parabola; valid is a peak of 0.2 or more inside the search window."""
    vectors, search, half = np.full((4, CELLS, CELLS), np.nan), Speckle().search, CHIP // 2
    for j, i in np.ndindex(CELLS, CELLS):
        y, x = CENTRES[j], CENTRES[i]
        chip, window = (im[y - r : y + r, x - r : x + r] for im, r in ((images[0], half), (images[1], half + search)))
        surface = cv2.matchTemplate(window, chip, cv2.TM_CCOEFF_NORMED)
        _, peak, _, (u, v) = cv2.minMaxLoc(surface)
        if peak >= 0.2 and 0 < u < 2 * search and 0 < v < 2 * search:
            for axis, (at, (a, b, c)) in enumerate(((v, surface[v - 1 : v + 2, u]), (u, surface[v, u - 1 : u + 2]))):
                vectors[axis, j, i] = at - search + 0.5 * (a - c) / (a - 2 * b + c)
    return vectors


METHODS = {
    "OpenCV, pair": opencv,
    "pair": lambda images: ours(Speckle(chip=CHIP), images[:2]),
    "stack": lambda images: ours(Speckle(chip=CHIP), images),
    "stack, chips 32 and 64 (default)": lambda images: ours(Speckle(), images),
}


def measured(worlds: list[dict[str, Any]], seconds: dict[str, list[float]]) -> dict[str, Any]:
    """For each method the true and the given errors (4, vectors) in some worlds."""
    errors = defaultdict(list)
    for seed, world in enumerate(worlds, 100):
        images = 10 * np.log10(radar_series((SIZE, SIZE), PAIRS + 1, seed=seed, **world))
        dx = np.broadcast_to(world["dx"], (SIZE, 1))
        for name, method in METHODS.items():
            begun = time.process_time()
            vectors = method(images)
            seconds[name].append((time.process_time() - begun) / CELLS**2)
            vectors[0] -= world["dy"]
            vectors[1] -= (dx[CENTRES - 1] + dx[CENTRES]) / 2
            errors[name].append(vectors.reshape(4, -1))
    return {name: np.concatenate(parts, 1) for name, parts in errors.items()}


def scores(vectors: Any) -> tuple[str, str]:
    """RMSE of a component with the share of valid vectors; the larger bias with the coverage of 1 and 1.96 sigma."""
    valid = np.isfinite(vectors[0])
    if not valid.any():
        return "none", "none"
    error, sigma = vectors[:2, valid], vectors[2:, valid]
    coverage = " / ".join(f"{100 * np.mean(abs(error) < factor * sigma):.0f}" for factor in (1, 1.96))
    accuracy = f"{np.sqrt(np.mean(error**2)):.3f} ({100 * valid.mean():.0f} %)"
    return accuracy, f"{abs(error.mean(1)).max():.3f}, {coverage} %"


def main() -> None:
    """Print both tables, and the times."""
    cv2.setNumThreads(1)
    cases: dict[tuple[str, int], list[dict[str, Any]]] = {
        (ground, looks): [{"dy": dy, "dx": dx, "texture": texture, "coherence": coherence} for dy, dx in SHIFTS]
        for ground, (texture, coherence) in GROUNDS.items()
        for looks in (1, 4, 20)
    }
    shear = 0.03 * (np.arange(SIZE)[:, None] - SIZE / 2)
    cases["crevassed, shear of 1 px a chip", 4] = [{"dy": 0, "dx": shear, "coherence": 0}] * 3
    cases["nothing in common", 4] = [{"dy": 0, "dx": 0, "texture": 0, "coherence": 0}] * 3
    seconds: dict[str, list[float]] = defaultdict(list)
    rows = {case: measured([w | {"looks": case[1]} for w in worlds], seconds) for case, worlds in cases.items()}
    for table, names in enumerate((list(METHODS), list(METHODS)[1:])):
        print(f"| ground | looks | {' | '.join(names)} |\n{'|---' * (len(names) + 2)}|")
        for (ground, looks), errors in rows.items():
            print(f"| {ground} | {looks} | {' | '.join(scores(errors[name])[table] for name in names)} |")
        print()
    print("CPU time of a vector:", "; ".join(f"{name} {np.median(s) * 1e3:.2f} ms" for name, s in seconds.items()))


if __name__ == "__main__":
    main()
