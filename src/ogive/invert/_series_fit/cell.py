"""Setting up the model of one cell from the pairs of a block: its pairs, its images and their shapes."""

from typing import Any, NamedTuple

import numpy as np

from ...core._jit.cache import njit
from ...core.grid import YEAR_DAYS
from .._numerics.median import make_full, median
from .._numerics.structs import JIT
from .._observations import RADARS, REFERENCE_GROUP, Arrays, Observations
from .model import (
    BASELINE_EDGES_DAYS,
    IMAGE,
    JULIAN_YEAR,
    N_HARMONICS,
    N_ICE_SHAPES,
    N_SHAPES,
    N_SYSTEMS,
    OMEGA,
    PAIR,
    STATE,
    Cell,
)
from .terms import list_terms

_KIND_EDGES_DAYS = (50.0, 180.0)
"""Pairs of one sensor and source between these baselines share a factor on their stated errors."""
_SOLSTICE_DAY = -10.0


class ImageNetwork(NamedTuple):
    """The N pairs of all cells, between M images that are numbered by their time."""

    order: Any
    """(N,) the pairs sorted by their images, then by their source."""
    first: Any
    second: Any
    kind: Any
    """(N,) equal for pairs whose stated errors are wrong by the same factor."""
    baseline: Any
    """(N,) position among `BASELINE_EDGES_DAYS`."""
    time: Any
    group: Any
    """(M,) of the images."""
    system: Any
    """The kind of each group: 0 for radar, 1 for Sentinel-2, 2 for other optical sensors."""
    n_kinds: int
    jumps: Any
    """(J, N) as in `Observations`."""


def describe_network(o: Observations) -> ImageNetwork:
    """Number the images by their time, and sort the pairs."""
    stored, position = np.unique(np.concatenate([o.image1, o.image2]), return_inverse=True)
    time, group = np.full(stored.size, np.inf), np.zeros(stored.size, np.int64)
    np.minimum.at(time, position, np.concatenate([o.t1, o.t2]))
    np.maximum.at(group, position, np.tile(o.group, 2))
    order = np.argsort(time, kind="stable")
    first, second = np.argsort(order)[position].reshape(2, -1)
    days, n_lengths = np.rint(o.t2 - o.t1), len(_KIND_EDGES_DAYS) + 1
    kind = (o.source * len(o.groups) + o.group) * n_lengths + np.searchsorted(_KIND_EDGES_DAYS, days)
    return ImageNetwork(
        np.lexsort([o.t2, o.t1, kind, second, first]),
        first,
        second,
        kind,
        np.searchsorted(BASELINE_EDGES_DAYS, days),
        time[order],
        group[order],
        np.array([0 if name in RADARS else 1 if name == REFERENCE_GROUP else 2 for name in o.groups]),
        len(o.sources) * len(o.groups) * n_lengths,
        np.array(o.jumps, np.float32, order="C").reshape(len(o.jumps), len(days)),
    )


@njit(**JIT)
def collect_pairs(data: Arrays, pixel: int, network: ImageNetwork, reasons: Any, floor: float, merged: Any) -> Any:
    """Return the pairs of a cell that may enter; `merged` (N,) gets the position of each among them, or -1."""
    count = 0
    for reason in reasons:
        count += reason == 0
    pairs, n, repeats = np.zeros(count, PAIR), 0, 0
    for j in network.order:
        first, second, kind, merged[j] = network.first[j], network.second[j], network.kind[j], -1
        if reasons[j] or not network.time[first] < network.time[second]:
            continue
        # Overlapping tiles repeat a pair of images. That is one witness still: means, not sums.
        if n == 0 or (pairs[n - 1].first, pairs[n - 1].second, pairs[n - 1].kind) != (first, second, kind):
            n, repeats = n + 1, 0
        pair, merged[j], repeats = pairs[n - 1], n - 1, repeats + 1
        pair.first, pair.second, pair.kind, pair.baseline = first, second, kind, network.baseline[j]
        pair.days = network.time[second] - network.time[first]
        years = pair.days / YEAR_DAYS
        pair.shift += (complex(data.vx[j, pixel], data.vy[j, pixel]) * years - pair.shift) * (1 / repeats)
        for c, errors in enumerate((data.ex, data.ey)):
            variance = (errors[j, min(pixel, errors.shape[1] - 1)] * years) ** 2 + floor**2
            pair.stated[c] += (variance - pair.stated[c]) / repeats
    return pairs[:n]


@njit(**JIT)
def build_cell(pairs: Any, network: ImageNetwork, spacing: float) -> Cell:
    """Return the model of a cell with these pairs, before any fit."""
    images, states = _collect_images(pairs, network), np.zeros(1, STATE)
    state = states[0]
    state.spacing, state.middle = spacing, (images[0].time + images[-1].time) / 2
    terms, knots = list_terms(images, network.system, state)
    shapes, stated = make_full(images.size * N_SHAPES, 0.0), make_full(images.size, 0.0)
    # Where kinds of sensors disagree, the series follows them in proportion to their pairs. One alone shows no drift.
    counts, is_mixed = make_full(N_SYSTEMS, 0), True
    for pair in pairs:
        counts[network.system[images[pair.first].group]] += 1
    for system in range(N_SYSTEMS):
        terms[N_ICE_SHAPES + system - N_SHAPES].size = pairs.size / (N_SYSTEMS * max(counts[system], 1))
        is_mixed &= counts[system] < pairs.size
    for i in range(images.size):
        time, system, row = images[i].time, network.system[images[i].group], shapes[i * N_SHAPES :]
        fill_ice_shapes(time, state.middle, row)
        row[N_ICE_SHAPES + system] = is_mixed * (time - state.middle)
        if system:
            phase = OMEGA * (time - _SOLSTICE_DAY)
            row[N_SHAPES - 2], row[N_SHAPES - 1] = np.cos(phase), np.sin(phase)
        stated[i] = (images[i].stated[0] + images[i].stated[1]) / 2
    state.stated = median(stated, images.size)
    pair_scale, image_scale = make_full(network.n_kinds, 0.0), make_full(network.system.size, 0.0)
    return Cell(pairs, images, terms, knots, shapes, pair_scale, image_scale, states)


@njit(**JIT)
def fill_ice_shapes(time: float, middle: float, row: Any) -> None:
    """Write the positions [m] that a trend of 1 m/day per year, and cosines and sines of 1 m/day, give at a time."""
    row[0] = (time - middle) ** 2 / (2 * JULIAN_YEAR)
    turn, wave = complex(np.cos(OMEGA * time), np.sin(OMEGA * time)), complex(1.0, 0.0)
    for k in range(1, N_HARMONICS + 1):
        wave *= turn
        row[2 * k - 1], row[2 * k] = wave.imag / (k * OMEGA), -wave.real / (k * OMEGA)


@njit(**JIT)
def _collect_images(pairs: Any, network: ImageNetwork) -> Any:
    """Return the images that the pairs use, and renumber the pairs to them."""
    count, precision = make_full(network.time.size, 0), make_full(2 * network.time.size, 0.0)
    for pair in pairs:
        for i in (pair.first, pair.second):
            count[i] += 1
            for c in range(2):
                precision[2 * i + c] += 1 / pair.stated[c]
    images, number, n = np.zeros(min(count.size, 2 * pairs.size), IMAGE), make_full(count.size, 0), 0
    for i in range(count.size):
        if count[i]:
            image, number[i], n = images[n], n, n + 1
            image.time, image.group, image.local = network.time[i], network.group[i], 1.0
            for c in range(2):
                image.stated[c] = count[i] / precision[2 * i + c]
    for pair in pairs:
        pair.first, pair.second = number[pair.first], number[pair.second]
    return images[:n]
