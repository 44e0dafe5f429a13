"""Setting up the model of one cell from the pairs of a block: its pairs, images and basis functions of time."""

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.median import make_full, median
from ...core._jit.records import Records
from ...core.grid import YEAR_DAYS
from .._calendar import DECEMBER_SOLSTICE_DAY, JULIAN_YEAR, OMEGA
from .._numerics.structs import JIT, Float, Integers
from .._observations import Arrays
from .model import (
    FIRST_DRIFT_SHAPE,
    IMAGE,
    N_HARMONICS,
    N_SENSOR_KINDS,
    N_SHAPES,
    PAIR,
    RADAR,
    SNOW_SHAPE,
    STATE,
    SUN_SHAPE,
    Cell,
    Image,
    Pair,
    State,
)
from .network import ImageNetwork
from .terms import build_prior


@njit(**JIT)
def collect_pairs(
    data: Arrays, pixel: int, network: ImageNetwork, reasons: NDArray[np.uint8], floor: float
) -> tuple[Records[Pair], Integers]:
    """Return a cell's pairs that passed screening, and for each pair of the block its index in that result.

    That index is -1 for a pair that stays out. Overlapping tiles repeat a pair of images. The repeats are one
    measurement, so they become one pair with their mean displacement and their mean variance.
    """
    n_entering = 0
    for reason in reasons:
        n_entering += reason == 0
    pairs: Records[Pair] = np.zeros(n_entering, PAIR)
    pair_index = make_full(network.order.size, -1)
    n_pairs = 0
    n_repeats = 0
    previous_key = (-1, -1, -1)
    for j in network.order:
        first = network.first[j]
        second = network.second[j]
        if reasons[j] or not network.time[first] < network.time[second]:
            continue
        key = (first, second, network.kind[j])
        if key != previous_key:
            n_pairs += 1
            n_repeats = 0
        previous_key = key
        n_repeats += 1
        pair_index[j] = n_pairs - 1

        pair = pairs[n_pairs - 1]
        pair.first = first
        pair.second = second
        pair.kind = network.kind[j]
        pair.baseline_range = network.baseline_range[j]
        pair.days = network.time[second] - network.time[first]
        years = pair.days / YEAR_DAYS
        displacement = complex(data.vx[j, pixel], data.vy[j, pixel]) * years
        pair.displacement += (displacement - pair.displacement) * (1 / n_repeats)
        for component, errors in enumerate((data.ex, data.ey)):
            column = min(pixel, errors.shape[1] - 1)  # one column may serve all cells
            variance = (errors[j, column] * years) ** 2 + floor**2
            pair.stated_variance[component] += (variance - pair.stated_variance[component]) / n_repeats
    return pairs[:n_pairs], pair_index


@njit(**JIT)
def build_cell(pairs: Records[Pair], network: ImageNetwork, spacing: float) -> Cell:
    """Return the model of a cell with these pairs, before any fit.

    Changes: `first` and `second` of the pairs, which become indices of the cell's own images.
    """
    images = _collect_images(pairs, network)
    terms, knots, layout = build_prior(images, network.sensor_kind, spacing)

    # Where kinds of sensors disagree, the series follows them in proportion to their pairs. One alone shows no drift.
    n_pairs = make_full(N_SENSOR_KINDS, 0)
    for pair in pairs:
        n_pairs[network.sensor_kind[images[pair.first].group]] += 1
    has_drift = True
    for kind in range(N_SENSOR_KINDS):
        drift = terms[terms.size - N_SHAPES + FIRST_DRIFT_SHAPE + kind]
        drift.relative_variance = pairs.size / (N_SENSOR_KINDS * max(n_pairs[kind], 1))
        if n_pairs[kind] == pairs.size:
            has_drift = False
    shapes = _compute_shapes(images, network.sensor_kind, layout.middle, has_drift)

    state: Records[State] = np.zeros(1, STATE)
    state[0].stated_variance = _find_typical_variance(images)
    pair_scale = make_full(network.n_kinds, 0.0)
    image_scale = make_full(network.sensor_kind.size, 0.0)
    return Cell(pairs, images, terms, knots, shapes, pair_scale, image_scale, layout, state)


@njit(**JIT)
def fill_ice_shapes(time: float, middle: float, shapes: Float) -> None:
    """Write into `shapes` the values [m] that the basis functions of the ice's position have at a time.

    They are the integrals of a trend of 1 m/day per year, and of a cosine and a sine of 1 m/day for each harmonic.
    """
    shapes[0] = (time - middle) ** 2 / (2 * JULIAN_YEAR)
    phase = complex(np.cos(OMEGA * time), np.sin(OMEGA * time))
    harmonic = complex(1.0, 0.0)
    for k in range(1, N_HARMONICS + 1):
        harmonic *= phase
        shapes[2 * k - 1] = harmonic.imag / (k * OMEGA)
        shapes[2 * k] = -harmonic.real / (k * OMEGA)


@njit(**JIT)
def _compute_shapes(images: Records[Image], sensor_kind: Integers, middle: float, has_drift: bool) -> Float:
    """Evaluate all basis functions at the time of each image. Those for shading are 0 for radar, which needs no sun."""
    shapes = np.zeros((images.size, N_SHAPES))
    for i in range(images.size):
        time = images[i].time
        kind = sensor_kind[images[i].group]
        fill_ice_shapes(time, middle, shapes[i])
        if has_drift:
            shapes[i, FIRST_DRIFT_SHAPE + kind] = time - middle
        if kind != RADAR:
            phase = OMEGA * (time - DECEMBER_SOLSTICE_DAY)
            shapes[i, SUN_SHAPE] = np.cos(phase)
            shapes[i, SNOW_SHAPE] = np.sin(phase)
    return shapes


@njit(**JIT)
def _find_typical_variance(images: Records[Image]) -> float:
    """Return the median of the images' stated variances."""
    variances = make_full(images.size, 0.0)
    for i in range(images.size):
        variances[i] = (images[i].stated_variance[0] + images[i].stated_variance[1]) / 2
    return median(variances, images.size)


@njit(**JIT)
def _collect_images(pairs: Records[Pair], network: ImageNetwork) -> Records[Image]:
    """Return the images that the pairs use.

    Changes: `first` and `second` of the pairs, which become indices of these images.
    """
    n_network = network.time.size
    n_pairs = make_full(n_network, 0)
    precision = np.zeros((n_network, 2))
    for pair in pairs:
        for i in (pair.first, pair.second):
            n_pairs[i] += 1
            for component in range(2):
                precision[i, component] += 1 / pair.stated_variance[component]

    images: Records[Image] = np.zeros(min(n_network, 2 * pairs.size), IMAGE)
    new_index = make_full(n_network, 0)
    n_images = 0
    for i in range(n_network):
        if n_pairs[i] == 0:
            continue
        image = images[n_images]
        image.time = network.time[i]
        image.number = i
        image.group = network.group[i]
        image.inflation = 1.0
        for component in range(2):
            image.stated_variance[component] = n_pairs[i] / precision[i, component]
        new_index[i] = n_images
        n_images += 1

    for pair in pairs:
        pair.first = new_index[pair.first]
        pair.second = new_index[pair.second]
    return images[:n_images]
