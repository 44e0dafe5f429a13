"""The parts of an area that each move as one, and which of them may be rock. One rule, with outlines and without.

Each pair alone is too noisy to show slow ice. So the parts are found in every cell's median motion over many pairs.
"""

from typing import NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage

from ...core import grid, ground
from ...cube._masks import image_pixel
from .drift import Drift, measure_drift
from .register import MIN_COUNT
from .rigid import MIN_PEAK_FRACTION, NEGLIGIBLE_PX, Complex, count_neighbours, find_populations, median
from .stationarity import MOTION_THRESHOLD_PX
from .steady import estimate_flow

Mask = NDArray[np.bool_]

MAX_PAIRS, MAX_CELLS = 32, 2**18
"""Maximum numbers of sampled pairs and cells: 67 MB of displacements. A larger grid is read at every k-th row and
column."""
MIN_FRACTION = 0.05
"""The least fraction of the matched cells that can be the stable ground."""
AMPLE_CELLS = 2 * MIN_COUNT
"""Cells of ground with which a pair can still be corrected if it matches only half of them."""
HALF_CHIP_PX = 16
"""Distance at which a default chip no longer sees what moves [px]."""
MIN_FLOW_PX = 0.5
"""Minimum displacement relative to the ground that counts as flow [px]."""
_NOISE_FACTOR = 3.0
"""A cell belongs to a part if their motions differ by less than this many times the median noise: 3.5 sigma."""
_BEND_PER_PX, _MAX_BEND_PX = 5e-5, 0.2
"""Warp of stable ground that is always allowed [px]: per pixel of the area's extent, and at most (a full scene)."""
_MIN_SHORTEST_PAIRS = 3
"""Least number of pairs that count as the shortest of a cell: three outvote a false match."""
_SAME_BASELINE_RATIO = 1.5
"""Pairs up to this multiple of a cell's shortest baseline also count as its shortest: one repeat, but not two."""


class Sample(NamedTuple):
    """Displacements (pairs, y, x) [px] of some pairs, at every `stride`-th row and column of a grid of this `shape`."""

    displacements: Complex
    first: NDArray[np.datetime64]
    second: NDArray[np.datetime64]
    days: NDArray[np.float64]
    cell_px: float
    stride: int
    shape: tuple[int, int]

    @classmethod
    def read(cls, velocity: xr.Dataset) -> "Sample":
        """Read at most `MAX_PAIRS` pairs and `MAX_CELLS` cells."""
        pixel = image_pixel(velocity)
        shape = (velocity.sizes["y"], velocity.sizes["x"])
        stride = int(np.ceil(np.sqrt(shape[0] * shape[1] / MAX_CELLS)))
        part = velocity.isel(mid_date=choose_pairs(velocity), y=slice(None, None, stride), x=slice(None, None, stride))
        days = grid.pair_days(part).values
        (first, second) = (part[f"acquisition_date_img{k}"].values for k in (1, 2))
        cell_px = stride * ground.pixel_size(grid.geobox_of(velocity)) / pixel
        return cls(
            _read_displacements(part, days / grid.YEAR_DAYS / pixel), first, second, days, cell_px, stride, shape
        )

    def expand(self, mask: Mask) -> Mask:
        """Return a mask of the sampled cells on the full grid."""
        stride = self.stride
        return mask[
            np.ix_(*(np.minimum((np.arange(n) + stride // 2) // stride, (n - 1) // stride) for n in self.shape))
        ]


class Part(NamedTuple):
    """Cells that share one motion."""

    cells: Mask
    flowing: Mask
    """The other cells that clearly move against them."""
    is_rigid: bool
    """False if they are only a slice of ice that stretches, or scatter more than rock does."""
    offset: float
    """Their displacement in a typical pair [px]."""
    drift: Drift


def choose_pairs(velocity: xr.Dataset) -> NDArray[np.intp]:
    """Return the indices of pairs that are spread over baselines and dates, whatever their order."""
    order = np.lexsort((velocity["acquisition_date_img1"].values, np.round(grid.pair_days(velocity).values)))
    return np.sort(order[np.unique(np.linspace(0, order.size - 1, MAX_PAIRS).round().astype(int))])


def _read_displacements(velocity: xr.Dataset, to_pixels: NDArray[np.float64]) -> Complex:
    """Read the displacements (pairs, y, x) [px]; filled cells become NaN, as they are not measurements."""
    vectors = velocity.variables["vx"] + np.complex64(1j) * velocity.variables["vy"]
    if "interp_mask" in velocity:
        vectors = vectors.where(velocity.variables["interp_mask"] != 1)  # type: ignore[no-untyped-call]
    values = vectors.transpose("mid_date", "y", "x").values.astype(np.complex64, copy=False)
    return np.asarray(values * to_pixels.astype(np.float32)[:, None, None])


def find_fast_cells(sample: Sample, cells: Mask, max_offset_px: float = np.inf) -> Mask:
    """Return those of the `cells` that move, in most of their shortest pairs, far more than the scenes are offset.

    Longer pairs cannot judge such cells: on mélange they fail, and on fast ice they match standing relief.
    The offset of a pair is that of its rigid group nearest to zero, and at most `max_offset_px`.
    """
    shortest_days = np.full(cells.shape, np.inf)
    n_votes = np.zeros(cells.shape, int)
    n_moved = np.zeros(cells.shape, int)
    for k in np.lexsort((sample.first, sample.days)):
        pair = sample.displacements[k]
        is_valid = cells & np.isfinite(pair)
        is_short = (n_votes < _MIN_SHORTEST_PAIRS) | (sample.days[k] < _SAME_BASELINE_RATIO * shortest_days)
        votes = is_valid & is_short
        if is_valid.sum() < MIN_COUNT or not votes.any():
            continue
        groups = find_populations(pair[is_valid], max(0.02, MIN_COUNT / 2 / is_valid.sum()))
        offset = abs(groups[0].centre) if groups else np.inf
        # Within twice the offset, a cell has as good a claim to be the ground.
        limit = min(2 * offset, max_offset_px) + MIN_FLOW_PX
        if np.isinf(limit):
            continue
        shortest_days[votes & (n_votes == 0)] = sample.days[k]
        n_votes += votes
        n_moved += votes & (np.abs(pair) > limit)
    return 2 * n_moved > n_votes


def find_parts(sample: Sample, cells: Mask, fast: Mask) -> list[Part]:
    """Return the part of some cells with the commonest motion, and that of the rest; fewer if they lack vectors.

    The `fast` cells have no say: mélange would be the majority in short pairs and rock in long ones, so that both would
    seem to stand still.
    """
    slow = cells & ~fast
    commonest = slow
    # Ice biases the offsets and the noise. So both are measured again, on the commonest motion alone.
    for _ in range(2):
        offsets = measure_offsets(sample.displacements, commonest)
        if np.isnan(offsets).all():
            return []
        long_days, longest_days = np.quantile(sample.days[np.isfinite(offsets)], [0.75, 1])
        motion = np.full(cells.shape, np.nan, complex)
        motion[slow] = estimate_flow(sample.displacements[:, slow] - offsets[:, None], sample.days) * long_days
        noise = _measure_noise(np.where(commonest, motion, np.nan), sample.cell_px)
        bend = np.clip(_BEND_PER_PX * sample.cell_px * max(cells.shape), NEGLIGIBLE_PX, _MAX_BEND_PX)
        radius = float(np.clip(_NOISE_FACTOR * noise, bend, MOTION_THRESHOLD_PX))
        commonest = _measure_departure(motion, slow, radius) <= radius

    # Snow and the sun scatter rock within a season. After a year it looks as before, unlike slow firn.
    max_radius = MOTION_THRESHOLD_PX if long_days < grid.YEAR_DAYS / 2 else MIN_FLOW_PX
    parts = []
    for candidates in (slow, slow & remove_specks(cells & ~commonest)):
        departure = _measure_departure(motion, candidates, radius)
        members = candidates & ~(departure > radius)
        offsets = measure_offsets(sample.displacements, members)
        if np.isfinite(offsets).any():
            is_far = ~members & (departure * longest_days / long_days > MIN_FLOW_PX)
            is_peak = (departure <= radius).sum() >= MIN_PEAK_FRACTION * (departure <= 2 * radius).sum()
            is_rigid = bool(is_peak) and radius < max_radius
            drift = measure_drift(offsets, sample.first, sample.second, sample.days)
            offset = float(np.nanmedian(np.abs(offsets)))
            parts.append(Part(members, remove_specks(fast | is_far), is_rigid, offset, drift))
    return parts


def choose_still(parts: list[Part]) -> list[Part]:
    """Return the parts that may be rock. Of two at rest, that is the one without drift, or far nearer to zero."""
    still = [part for part in parts if not part.drift.is_motion]
    still = [part for part in still if not part.drift.velocity] or still
    return [part for part in still if all(part.offset <= 2 * other.offset for other in still)]


def _measure_noise(motion: Complex, cell_px: float) -> float:
    """Return a map's median noise, from the differences between chips that do not overlap."""
    lag = max(1, round(3 * HALF_CHIP_PX / cell_px))
    steps = np.concatenate([(motion[lag:] - motion[:-lag]).ravel(), (motion[:, lag:] - motion[:, :-lag]).ravel()])
    steps = steps[np.isfinite(steps)]
    return float(np.median(np.abs(steps)) / np.sqrt(2)) if steps.size else 0.0


def _measure_departure(motion: Complex, cells: Mask, radius: float) -> NDArray[np.floating]:
    """Return how far each cell's motion is from the commonest one among `cells`; infinite if these have none."""
    vectors = motion[cells & np.isfinite(motion)]
    if not vectors.size:
        return np.full(cells.shape, np.inf)
    probes, fractions = count_neighbours(vectors, np.array([radius / 2]))
    return np.asarray(np.abs(motion - probes[fractions.argmax()]))


def remove_specks(cells: Mask) -> Mask:
    """Return a mask without the pieces that are less than three cells wide."""
    return np.asarray(ndimage.binary_opening(cells, np.ones((3, 3), bool)))


def trim_margin(stable: Mask, valid: Mask, cell_px: float) -> Mask:
    """Keep ground half a chip away from motion, or as far as leaves enough cells to correct the pairs.

    Each cell has been seen to stand still, so the margin is only a precaution. Gaps and specks do not count as motion.
    """
    moving = valid & remove_specks(~stable)
    for margin_cells in range(max(1, round(HALF_CHIP_PX / cell_px)), 0, -1):
        trimmed = stable & ~ndimage.maximum_filter(moving, 2 * margin_cells + 1)
        if trimmed.sum() >= AMPLE_CELLS:
            return np.asarray(trimmed)
    return stable


def measure_offsets(displacements: Complex, stable: Mask) -> Complex:
    """Return the median displacement of each pair on the stable cells; NaN with too few vectors."""
    vectors = (pair[stable & np.isfinite(pair)] for pair in displacements)
    return np.array([median(pair) if pair.size >= MIN_COUNT else np.nan for pair in vectors], complex)
