"""What tests of kernels share: matches of whole images, errors where the truth is known, tiles and their bits."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ogive import flags
from ogive.clean._filtering import Step, rejections
from ogive.kernels import _neighbours as neighbours
from ogive.testing.flow_scores import prepare_image

from . import once
from .synthetic.pairs import TruthPair, fractal_scene, truth_pair

F = np.float32
Answers = dict[str, NDArray[Any]]
cached_pair = once.shared(truth_pair)
"""Each takes seconds to make."""


def match(kernel: Any, one: Any, two: Any, valid1: Any = None, valid2: Any = None) -> Answers:
    """The cells of two windows that hold the kernel's halo."""
    every = np.ones(one.shape, bool)
    windows = (one, every if valid1 is None else valid1), (two, every if valid2 is None else valid2)
    found: Answers = kernel.match(*(kernel.prepare(np.asarray(image, F), valid) for image, valid in windows))
    return found


def match_all(kernel: Any, one: Any, two: Any, valid: Any = None) -> Answers:
    """All cells of two images, whatever the halo; beyond the images is no data."""
    found: Answers = kernel.match(*(prepare_image(kernel, image, valid) for image in (one, two)))
    return found


def moved(shape: tuple[int, int], field: Callable[..., Any]) -> tuple[Any, Any]:
    """Image 2 at p + field(p) shows what image 1 does at p, for fields linear in p: their inverse is exact."""
    surface = fractal_scene(max(shape), seed=4)
    y, x = np.mgrid[: shape[0], : shape[1]].astype(float)
    back = y, x
    for _ in range(60):
        dy, dx = field(*back)
        back = y - dy, x - dx
    return surface(y, x), surface(*back)


def share_of_same_tiles(kernel: Any, cells: int, motion: float, tiles: Sequence[tuple[tuple[int, int], int]]) -> float:
    """Assert that tiles (first cell, width) with their halo have the bits of the whole; its share of vectors."""
    halo, step = kernel.halo(), kernel.step
    y, x = np.mgrid[: 2 * halo + cells * step, : 2 * halo + cells * step].astype(float)
    surface, rng = fractal_scene(200, seed=3), np.random.default_rng(1)
    one, two = (0.4 + 0.05 * surface(y - d, x + 0.5 * d) + 0.02 * rng.random(y.shape) for d in (0, motion))
    valid = rng.random(y.shape) > 0.004
    valid[: halo + 3 * step, halo + step :] = False
    whole = match(kernel, one, two, valid, valid)
    for first, width in tiles:
        cut = tuple(slice(c * step, c * step + 2 * halo + min(width, cells - c) * step) for c in first)
        part = match(kernel, one[cut].copy(), two[cut].copy(), valid[cut], valid[cut])
        there = tuple(slice(c, c + width) for c in first)
        for name, values in part.items():
            assert values.tobytes() == whole[name][there].tobytes(), name
    return float(np.isfinite(whole["dy"]).mean())


@dataclass(frozen=True)
class Score:
    """Errors over the points whose centre is at least 72 px from the edge; per component [px], gross errors apart."""

    points: int
    valid: float
    gross: float
    rmse: float
    nmad: float
    bias: float


def errors(pair: TruthPair, kernel: Any, valid: Any = None) -> tuple[Any, Any, Any, Any, Answers]:
    """dy and dx minus truth at the chip centres, their y and x, and the answer."""
    found = match(kernel, pair.image1, pair.image2, valid, valid)
    y, x = (kernel.halo() + (kernel.step - 1) / 2 + kernel.step * np.arange(n) for n in found["dy"].shape)
    dy, dx = pair.displacement(y[:, None], x)
    return found["dy"] - dy, found["dx"] - dx, y[:, None] + 0 * x, x + 0 * y[:, None], found


def score(pair: TruthPair, kernel: Any) -> Score:
    """The errors of a kernel in figures."""
    ey, ex, y, x, found = errors(pair, kernel)
    height, width = pair.image1.shape
    inner = (y > 72) & (y < height - 72) & (x > 72) & (x < width - 72)
    good = inner & np.isfinite(ey)
    np.testing.assert_array_equal(good, inner & ~flags.invalid(found["flag"]))
    e = np.stack([ey, ex])[:, good]
    near = np.hypot(*e) < 1
    rmse, bias = np.sqrt((e[:, near] ** 2).mean()), np.abs(e[:, near].mean(1)).max()
    share = good.sum() / inner.sum()
    return Score(
        int(inner.sum()),
        float(share),
        float(1 - near.mean()),
        float(rmse),
        float(np.mean([nmad(c) for c in e])),
        float(bias),
    )


def nmad(e: NDArray[Any]) -> float:
    """What a normal distribution has as its standard deviation, from the median of the distances."""
    return float(1.4826 * np.median(np.abs(e - np.median(e))))


def neighbour_test(
    dx: NDArray[np.float64],
    dy: NDArray[np.float64],
    stride: NDArray[np.int64],
    *,
    half: int = 2,
    scaled: bool = True,
    threshold: float = 2.0,
    noise: float = 1.0,
    min_neighbours: int = 5,
) -> NDArray[np.uint16]:
    """Return the flag bits of the local median test.

    Parameters
    ----------
    dx, dy : (pairs, y, x) float64
        Displacements [m], NaN where not valid.
    stride : (pairs, y, x) int64
        Spacing of the neighbours [cells].
    half : int
        Number of neighbours on each side: 2 gives a 5 x 5 window.
    scaled : bool
        True: |d - median| / (MAD + noise) > threshold; False: |d - median| > max(threshold MAD, noise).
    threshold, noise, min_neighbours
        As in `local_median`.

    Returns
    -------
    (pairs, y, x) uint16
        OUTLIER, FEW_NEIGHBOURS or 0; 0 where there is no vector to test.

    Examples
    --------
    >>> d = np.zeros((1, 5, 5)); d[0, 2, 2] = 10.0
    >>> neighbour_test(d, d, np.ones((1, 5, 5), np.int64))[0, 2].tolist()
    [0, 0, 256, 0, 0]
    """
    test = neighbours.find_median_outliers if scaled else neighbours.mad
    bound_test = partial(test, threshold=threshold, noise=noise, half=half, few=min_neighbours)
    return rejections(dy, dx, stride, steps=[Step(bound_test, flags.OUTLIER, half)])
