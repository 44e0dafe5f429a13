"""Matching with strips, long narrow chips that follow the flow: their shape, searches, acceptance and errors."""

import math
from collections.abc import Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .._correlation.geometry import bounding_box
from .._multipass.job import Job
from .._multipass.lattice import Cells, Field, Image, cut
from .._refinement import scene
from . import fit
from .margins import Index, Real, find_tangents, measure_coherence, shift_cells
from .pixels import Images
from .search import RANGE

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
MIN_LENGTH_FRACTION = 0.5
"""The fraction of its length that a strip keeps at a ragged ice margin, which has no consistent direction."""
LENGTH_FRACTIONS = (1.0, 0.5, 0.25)
"""The fractions of a strip's length that are tried in turn, until a parabola fits the speed along the strip."""
MAX_MISFIT_SIGMAS = 2.1
"""A strip is too long if its middle departs from the fitted parabola by more than this many sigmas. The parabola
absorbs much of the noise, so in steady flow only one strip in a thousand exceeds this."""
MIN_RADIUS_PX = 40.0
"""The smallest radius of curvature of a strip."""
SHEAR = 0.5
"""The shear at which extra searches start [px/px]. The fit converges from half of it."""
FARTHER_PX = 12
"""The offset along the margin at which extra searches start. They find fast, narrow ice that has no outline."""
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
_NEAR_TRIALS = 4
"""The number of searches at the start of the list that are centred on the cell's own displacement."""


def border_of(chip: int) -> int:
    """Return how far from its cell a strip may read the images at zero displacement [px]."""
    return math.ceil(2 * max(1.0, chip / REFERENCE_CHIP_PX) * WIDE[1]) + FARTHER_PX + fit.REACH + scene.TAPS


class Strips:
    """A matcher of strips: it cuts out the images around some cells once, and collects the results (`OUTPUTS`)."""

    def __init__(
        self, job: Job, pairs: Sequence[Sequence[Image]], guide: Field, direction: Real, is_ice: Cells, cells: Cells
    ) -> None:
        self._job = job
        self._guide = guide
        self._direction = direction
        self._is_ice = is_ice
        self._scale = max(1.0, job.plan.chips[0] / REFERENCE_CHIP_PX)
        self._pairs = len(pairs)
        self.results = np.full((len(OUTPUTS), *cells.shape), np.nan, np.float32)
        if not cells.any():
            return
        border = border_of(job.plan.chips[0]) + math.ceil(np.nanmax(np.abs(guide), initial=0))
        centres = [job.lattice.centres(axis)[span] for axis, span in enumerate(bounding_box(cells))]
        self._corner = [int(line[0]) - border for line in centres]
        shape = tuple(int(np.ptp(line)) + 2 * border for line in centres)

        def join(planes: Sequence[Any]) -> NDArray[Any]:
            parts = [cut(plane, self._corner, shape) for plane in planes]
            return np.concatenate(parts) if len(parts) > 1 else parts[0]

        first, second = (join([pair[k].pixels for pair in pairs]) for k in (0, 1))
        side = join([job.pair[0].texture.outline.sides] * len(pairs)) * join([pair[0].valid for pair in pairs])
        self._images = Images(side, first, *scene.gradients(first), second, scene.spline(second), shape[0])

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
        at: Index = np.nonzero(cells)
        strips = self._lay(at)
        guide = self._guide[:, *at]
        half_width = self._scale * size[0]
        half_length = self._scale * size[1]
        trials = self._propose_trials(at, strips[:, 2:4].T)[:, : 1 if size == WIDE else None].copy()
        work = fit.allocate_work(half_width, half_length, self._pairs)
        results = self.results[:, *at]
        # A strip that cannot follow its margin resolves as little as a wider one.
        width = np.rint(self._scale * np.minimum(size[0] / strips[:, 7], WIDE[0]))
        todo = np.arange(len(strips))
        for share in LENGTH_FRACTIONS:
            rows = np.full((len(todo), fit.RESULTS), np.nan)
            fit.match_strips(self._images, strips[todo], trials, (half_width, share * half_length), DAMPING, work, rows)
            out = rows.T
            is_match = _accept(rows.T, guide[:, todo])
            errors, is_too_long = _estimate_errors(out, strips[todo, 2:4].T)
            found = [out[fit.DY], out[fit.DX], *errors, *out[[fit.CORR, fit.PEAK_RATIO]].clip(0, 1), width[todo]]
            results[:, todo] = np.where(is_match, found, results[:, todo])
            # A shorter strip has more rivals, so it searches only around the match of the longer one. That lies less
            # far from the first centre than the strip has shrunk, so `border_of` still holds.
            guide[:, todo[is_match]] = out[[fit.DY, fit.DX]][:, is_match]
            trials[is_match, :, :2] = np.rint(rows[is_match][:, None, [fit.DY, fit.DX]])
            todo = todo[is_too_long]
            trials = trials[is_too_long, :_NEAR_TRIALS].copy()
            if not todo.size:
                break
        self.results[:, *at] = results

    def _lay(self, at: Index) -> Float:
        """Return the position and shape of each cell's strip, as rows with the fields of `pixels.Strip`.

        Each end of a strip bends towards the direction that is found half a chip further on.
        """
        lattice = self._job.lattice
        ty, tx = find_tangents(self._direction[:, *at])
        bends = []
        for k in (-2 * self._job.plan.stride, 2 * self._job.plan.stride):
            y, x = find_tangents(self._direction[:, *shift_cells(at, k * ty, k * tx)])
            turn = (ty * x - tx * y) * (ty * y + tx * x)
            limit = 1 / (MIN_RADIUS_PX * self._scale)
            bends.append(np.clip(turn / (k * lattice.step), -limit, limit))
        middles = (lattice.centres(axis)[at[axis]] - 0.5 - self._corner[axis] for axis in (0, 1))
        length = MIN_LENGTH_FRACTION + (1 - MIN_LENGTH_FRACTION) * measure_coherence(self._direction[:, *at]) ** 2
        return np.stack([*middles, ty, tx, *bends, 1 + self._is_ice[at], length], 1)

    def _propose_trials(self, at: Index, tangent: Float) -> Float:
        """Return the searches of each strip, (cells, searches, 4): the centre's dy and dx, the shear, and the range.

        They are centred on the displacement of the cell's chip, on those of the chips to both sides, and `FARTHER_PX`
        either way along the margin.
        """
        ty, tx = self._job.plan.stride * tangent
        own, *sideways = (self._guide[:, *shift_cells(at, -k * tx, k * ty)] for k in (0, 2, -2))
        own = np.nan_to_num(own)
        centres = np.rint(np.array([own, *sideways, own + FARTHER_PX * tangent, own - FARTHER_PX * tangent]))
        for k in range(1, len(centres)):
            centres[k][:, (np.abs(centres[:k] - centres[k]).max(1) <= RANGE // 2).any(0)] = np.nan
        shear = SHEAR / self._scale
        searches = [(centres[0], 0.0, RANGE // 2), *((centres[0], s, RANGE) for s in (0.0, shear, -shear))]
        searches += [(centre, 0.0, RANGE) for centre in centres[1:]]
        return np.array(
            [np.broadcast_arrays(*centre, *shear_and_range) for centre, *shear_and_range in searches]
        ).transpose(2, 0, 1)


def _accept(out: Float, guide: Field) -> Cells:
    """Test which fitted strips are valid matches. `out` is (fields of the result, strips).

    A match within 2 px of the expected displacement `guide` is less likely to be chance, so its tests are looser.
    """
    is_near = np.abs(out[[fit.DY, fit.DX]] - guide).max(0) < 2
    # Neighbouring pixels of a smooth or striped texture tell the same, so fewer of them count.
    independent = out[fit.PIXELS] * np.minimum(out[fit.FINENESS] / WHITE_NOISE_FINENESS, 1) ** 2
    good = out[fit.CORR_ALONG] * np.sqrt(independent) > np.where(is_near, MIN_NEAR_PEAK_SIGMAS, MIN_PEAK_SIGMAS)
    good &= (out[fit.CORR_CORE] > MIN_CORE_FRACTION * out[fit.CORR_ALONG]) & (out[fit.LAST_STEP] < MAX_LAST_STEP_PX)
    return np.asarray(good & (is_near | (out[fit.PEAK_RATIO] < MAX_PEAK_RATIO)))


def _estimate_errors(out: Float, tangent: Float) -> tuple[Float, Cells]:
    """Return the errors of dy and dx [px], and which strips are too long; the errors of those include their misfit.

    The errors are those of least squares, with noise in the gradients as in the images.
    """
    shared = out[[fit.CORR_ALONG, fit.CORR]].clip(0.01)
    noise = (1 - out[fit.CORR]).clip(0.01)
    # Smooth noise averages out more slowly. It is finer than the texture by as much as it spoils the derivatives more.
    fineness = out[fit.FINENESS] * np.maximum((1 - shared[0]) / noise, 1)
    factors = noise * (1 + shared) / shared**2 / (fineness / WHITE_NOISE_FINENESS).clip(0.1, 1) ** 2
    is_too_long = out[fit.MISFIT] > MAX_MISFIT_SIGMAS * np.sqrt(factors[0] * out[fit.MISFIT_VARIANCE])
    along, across = factors * out[[fit.VARIANCE_ALONG, fit.VARIANCE_ACROSS]] + out[fit.LAST_STEP] ** 2
    along += is_too_long * out[fit.MISFIT] ** 2
    return np.sqrt(tangent**2 * along + tangent[::-1] ** 2 * across), is_too_long
