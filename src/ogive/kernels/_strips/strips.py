"""Matching with strips, long narrow chips that follow the flow: their sizes, acceptance and errors."""

import math
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import LEAN
from .._correlation.geometry import bounding_box
from .._multipass.job import Job
from .._multipass.lattice import Cells, Field, Image, Places, cut, list_cells
from .._refinement import scene
from . import fit
from .layout import FARTHER_PX, NEAR_TRIALS, Layout, lay_strips
from .margins import Real
from .pixels import Images

Float = NDArray[np.float64]

NARROW = (6.0, 34.0)
"""The half-width and half-length of the usual strip [px]. The pixel weights fall to zero at these distances, so the
half-width is also the resolution, and is stored as the chip size."""
WIDE = (11.0, 48.0)
"""The size of the strip that is tried where the usual one fails."""
REFERENCE_CHIP_PX = 32
"""The chip size above which strips grow in proportion; users choose larger chips for a faint surface."""
DAMPING = np.array([1e-3, 0.05, 0.15, 0.5, 1.5, 1e-3, 0.5, 2.0, 1.0, 5.0])
"""The damping that pulls each parameter of a strip's fit towards zero, in pixels of unit gradient. Shear and curvature
of the flow along the strip are nearly free; the others are held where the margin leaves few pixels."""
LENGTH_FRACTIONS = (1.0, 0.5, 0.25)
"""The fractions of a strip's length that are tried in turn, until a parabola fits the speed along the strip."""
MAX_MISFIT_SIGMAS = 2.1
"""A strip is too long if its middle departs from the fitted parabola by more than this many sigmas. The parabola
absorbs much of the noise, so in steady flow only one strip in a thousand exceeds this."""
MIN_PEAK_SIGMAS = 5.5
"""The least significance of a match: its correlation times the root of the number of independent pixels."""
MIN_NEAR_PEAK_SIGMAS = 4.4
"""The least significance within 2 px of the displacement that the square chip has found."""
MIN_CORE_FRACTION = 0.5
"""The middle 3 px must reach this share of the correlation, or the strip has matched the ground beside its cell."""
MAX_PEAK_RATIO = 0.85
MAX_LAST_STEP_PX = 0.2
WHITE_NOISE_FINENESS = 1.75
"""The fineness of texture (squared gradient per squared value) from which pixels count as independent. On blurred
noise, errors grow as the inverse of the fineness."""
OUTPUTS = ("dy", "dx", "dy_error", "dx_error", "corr", "peak_ratio", "chip")


def border_of(chip: int) -> int:
    """Return how far from its cell a strip may read the images at zero displacement [px]."""
    return math.ceil(2 * max(1.0, chip / REFERENCE_CHIP_PX) * WIDE[1]) + FARTHER_PX + fit.REACH + scene.TAPS


class Strips:
    """A matcher of strips: it cuts out the images around some cells once, and collects the results (`OUTPUTS`)."""

    def __init__(
        self, job: Job, pairs: Sequence[Sequence[Image]], guide: Field, direction: Real, is_ice: Cells, cells: Cells
    ) -> None:
        scale = max(1.0, job.plan.chips[0] / REFERENCE_CHIP_PX)
        self._pairs = len(pairs)
        self.results = np.full((len(OUTPUTS), *cells.shape), np.nan, np.float32)
        if not cells.any():
            return
        border = border_of(job.plan.chips[0]) + math.ceil(np.nanmax(np.abs(guide), initial=0))
        centres = [job.lattice.centres(axis)[span] for axis, span in enumerate(bounding_box(cells))]
        corner = [int(line[0]) - border for line in centres]
        shape = tuple(int(np.ptp(line)) + 2 * border for line in centres)

        def join(planes: Sequence[Any]) -> NDArray[Any]:
            parts = [cut(plane, corner, shape) for plane in planes]
            return np.concatenate(parts) if len(parts) > 1 else parts[0]

        first, second = (join([pair[k].pixels for pair in pairs]) for k in (0, 1))
        side = join([job.pair[0].texture.outline.sides] * len(pairs)) * join([pair[0].valid for pair in pairs])
        self._images = Images(side, first, *scene.gradients(first), second, scene.spline(second), shape[0])
        y, x = (job.lattice.centres(axis)[0] - 0.5 - corner[axis] for axis in (0, 1))
        self._layout = Layout(guide, direction, is_ice, (y, x), job.lattice.step, job.plan.stride, scale)

    @property
    def field(self) -> Field:
        """The displacements of the strips so far."""
        return self.results[:2]

    @property
    def error(self) -> Field:
        """The errors of the displacements [px]."""
        return self.results[2:4]

    @property
    def is_valid(self) -> Cells:
        """The cells whose strip has matched."""
        return np.asarray(np.isfinite(self.results[0]))

    def match(self, cells: Cells, size: tuple[float, float]) -> None:
        """Match strips of one size at these cells, halve those that are too long, and keep the shortest that pass."""
        if not cells.any():
            return
        scale = self._layout.scale
        places = list_cells(cells)
        strips, trials = lay_strips(self._layout, places)
        trials = trials[:, : 1 if size == WIDE else None].copy()
        expected = self._layout.guide[:, cells].T.copy()
        work = fit.allocate_work(scale * size[0], scale * size[1], self._pairs)
        # A strip that cannot follow its margin resolves as little as a wider one.
        width = np.rint(scale * np.minimum(size[0] / strips[:, 7], WIDE[0]))
        for share in LENGTH_FRACTIONS:
            fits = np.full((len(strips), fit.RESULTS), np.nan)
            fit.match_strips(
                self._images, strips, trials, (scale * size[0], share * scale * size[1]), DAMPING, work, fits
            )
            is_too_long = np.empty(len(strips), np.bool_)
            _keep_matches(fits, strips, places, width, expected, trials, self.results, is_too_long)
            if not is_too_long.any():
                break
            strips = strips[is_too_long]
            places = places[is_too_long]
            width = width[is_too_long]
            expected = expected[is_too_long]
            trials = trials[is_too_long, :NEAR_TRIALS].copy()


@njit(**LEAN)
def _keep_matches(
    fits: Float,
    strips: Float,
    places: Places,
    width: Float,
    expected: Real,
    trials: Float,
    results: Real,
    is_too_long: Cells,
) -> None:
    """Write the valid matches into `results`, and mark the strips that are too long.

    A shorter strip has more rivals, so its `trials` move to the match of the longer one, which it has `expected`. That
    lies less far from the first centre than the strip has shrunk, so `border_of` still holds.
    """
    for n in range(len(fits)):
        out = fits[n]
        along, across, is_too_long[n] = _estimate_variances(out)
        if not _is_match(out, expected[n]):
            continue
        result = results[:, places[n, 0], places[n, 1]]
        for axis in range(2):
            result[axis] = expected[n, axis] = out[fit.DY + axis]
            result[2 + axis] = math.sqrt(strips[n, 2 + axis] ** 2 * along + strips[n, 3 - axis] ** 2 * across)
            for k in range(trials.shape[1]):
                trials[n, k, axis] = np.rint(out[fit.DY + axis])
        result[4] = min(max(out[fit.CORR], 0.0), 1.0)
        result[5] = min(max(out[fit.PEAK_RATIO], 0.0), 1.0)
        result[6] = width[n]


@njit(**LEAN)
def _is_match(out: Float, expected: Real) -> bool:
    """Test whether a fitted strip is a valid match.

    One within 2 px of the `expected` displacement is less likely to be chance, so its tests are looser.
    """
    is_near = abs(out[fit.DY] - expected[0]) < 2 and abs(out[fit.DX] - expected[1]) < 2
    # Neighbouring pixels of a smooth or striped texture tell the same, so fewer of them count.
    independent = out[fit.PIXELS] * np.minimum(out[fit.FINENESS] / WHITE_NOISE_FINENESS, 1.0) ** 2
    return bool(
        out[fit.CORR_ALONG] * math.sqrt(independent) > (MIN_NEAR_PEAK_SIGMAS if is_near else MIN_PEAK_SIGMAS)
        and out[fit.CORR_CORE] > MIN_CORE_FRACTION * out[fit.CORR_ALONG]
        and out[fit.LAST_STEP] < MAX_LAST_STEP_PX
        and (is_near or out[fit.PEAK_RATIO] < MAX_PEAK_RATIO)
    )


@njit(**LEAN)
def _estimate_variances(out: Float) -> tuple[float, float, bool]:
    """Return the variances along and across a strip [px²], and whether it is too long; then they include its misfit.

    They are those of least squares, with noise in the gradients as in the images.
    """
    shared_along = np.maximum(out[fit.CORR_ALONG], 0.01)
    shared = np.maximum(out[fit.CORR], 0.01)
    noise = np.maximum(1 - out[fit.CORR], 0.01)
    # Smooth noise averages out more slowly. It is finer than the texture by as much as it spoils the derivatives more.
    fineness = out[fit.FINENESS] * np.maximum((1 - shared_along) / noise, 1.0)
    independent = np.minimum(np.maximum(fineness / WHITE_NOISE_FINENESS, 0.1), 1.0) ** 2
    factor_along = noise * (1 + shared_along) / shared_along**2 / independent
    factor_across = noise * (1 + shared) / shared**2 / independent
    is_too_long = out[fit.MISFIT] > MAX_MISFIT_SIGMAS * math.sqrt(factor_along * out[fit.MISFIT_VARIANCE])
    along = factor_along * out[fit.VARIANCE_ALONG] + out[fit.LAST_STEP] ** 2
    across = factor_across * out[fit.VARIANCE_ACROSS] + out[fit.LAST_STEP] ** 2
    return along + is_too_long * out[fit.MISFIT] ** 2, across, is_too_long
