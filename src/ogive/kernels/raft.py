"""RAFT: a network that correlates all pairs of features and corrects its flow a few times, trained on synthetic ice.

For comparison with Tlhomole et al. (2023), who match glaciers with it. Image features are learned, the flow starts from
no motion, and a recurrent unit moves it to where the correlations lead (Teed & Deng, 2020). The paper's tiles are not
needed: no layer knows a figure of a tile, and correlations are computed when they are looked up
(`_networks.raft_lookup`). So the reach of a vector is finite, and `halo()` covers it.
"""

from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ._contract import Displacements
from ._dense_flow import field
from ._dense_flow import quality as judge
from ._dense_flow.features import STRENGTH
from ._memory import Footprint
from ._networks.base import Learned
from ._networks.raft_lookup import CELL, FARTHEST, lookup, pool, smooth_features
from ._networks.weights import network, run_in_patches
from .flow import STEPS, HornSchunck, Prepared

PATCH = 32
"""Networks are run on squares of so many cells."""
ENCODED, BESIDE = 2, 1
"""Cells on each side that features depend on; and an update besides what its network sees: the mean of the flow."""
EDGE = -(-(1 + STRENGTH + 1) // CELL) * CELL
"""Outermost pixels of a window that are left out: their gradients depend on where it ends."""
UNSURE, FILL = 1.0, 6
"""The relaxation starts from the median of the flow; cells whose errors are larger [px] have no part in it, and where
most are, those up to so many cells away give the start."""
RUNTIME = 110e6
"""Bytes of a session and its patches."""
_REACH = 8
"""The network follows about so many pixels from no motion."""
Planes = NDArray[np.float32]


class _Solver(HornSchunck):
    """The solver of `Raft`, which starts all ice from a correlation if the search exceeds the network's reach."""

    @property
    def _reach(self) -> int:
        return _REACH if self.search <= _REACH else 0


@dataclass(frozen=True)
class Raft(Learned):
    """Dense flow by RAFT, a recurrent network on correlations of learned features, with an error for each vector.

    There to be compared with: `HornSchunck` and `FlowNet` are better and faster (docs/flow.md). Needs ONNX Runtime:
    the extra `ogive[flow]`. The network follows 8 px from no motion. A wider `search` starts from a correlation.
    On real pairs of a year it reads too slow, by more than its errors allow.

    Parameters
    ----------
    search : int
        Largest displacement, in each direction [px]; a vector that reaches it is flagged, never trusted.
    step : int
        Grid step between vectors [px]; the output cell; a multiple of 4.
    weights : str
        Name of a shipped network, or the path of the card of one's own, from `ogive train --net raft`.
    finish : bool
        Relax the network's flow as `HornSchunck` does, whose errors the vectors then have; False: the flow and the
        errors of the network alone, as in the paper, to a few tenths of a pixel.
    fill : {"nan", "keep"}
        What becomes of vectors that only their neighbours give: NaN, or kept and flagged INTERPOLATED.
    min_correlation : float
        Lower correlations of the normalised gradients are flagged LOW_CORRELATION [1].

    Raises
    ------
    ParameterError
        A value out of range, or weights that do not exist.

    Notes
    -----
    Teed & Deng (2020), doi:10.1007/978-3-030-58536-5_24.

    It differs from the original in working at a quarter of the resolution, computing correlations on demand, sharing
    the symmetry of `FlowNet`, and estimating its error. Its 290 000 weights come from a short training of 1000 steps.

    Examples
    --------
    >>> rng = np.random.default_rng(0)
    >>> kernel = Raft(search=4)
    >>> image = rng.standard_normal((2 * kernel.halo() + 32,) * 2).astype("f4")
    >>> every = np.ones(image.shape, bool)
    >>> moved = kernel.match(kernel.prepare(image, every), kernel.prepare(np.roll(image, (2, -3), (0, 1)), every))
    >>> float(np.median(moved["dy"]).round(1)), float(np.median(moved["dx"]).round(1))
    (2.0, -3.0)
    """

    search: int = 8
    step: int = 8
    weights: str = "raft-1"
    finish: bool = True
    fill: str = "nan"
    min_correlation: float = 0.2
    _kind = "raft"
    _runs = "updates"
    _solver_class = _Solver

    def halo(self) -> int:
        """Return the pixels needed beyond the output cells, for quality tests, relaxation, updates and their input."""
        wanted = self._solver.chip // 2 + self.finish * (STEPS + 2 + FILL * CELL) + CELL
        seen = CELL * (self._card.passes * (self._card.reach + BESIDE) + self._first + ENCODED) + EDGE
        # The cells of the network lie on those of the output.
        return -(-max(wanted + seen, self._solver.halo()) // CELL) * CELL

    def memory(self, cells: tuple[int, int], pairs: int = 1, bands: int = 1) -> Footprint:
        """Return an upper bound of the memory of one block of so many cells."""
        more = 2 * (self.halo() - self._solver.halo()) // self.step + 2
        height, width = (side * self.step + 2 * self.halo() for side in cells)
        judged = self._solver.memory((cells[0] + more, cells[1] + more), pairs)
        return judged + Footprint(match=160 * height * width + RUNTIME)

    def match(self, first: Prepared, second: Prepared) -> Displacements:
        """Return the displacements of the cells between two prepared windows; see `HornSchunck.match`."""
        solver = self._solver
        shape = first.valid.shape
        margin = self.halo() - solver.halo()
        if solver.blank(first, second):
            return solver.match(first.inner(margin), second.inner(margin))
        flow, sigma, at = self._flow(first, second)
        first = first.inner(margin)
        second = second.inner(margin)
        if self.finish:
            flow = field.fill_gaps(np.where(sigma.max(0) < UNSURE, flow, np.float32(np.nan)), FILL)
        flow, sigma = (field.inner(field.spread(a, at, CELL, 1, shape), margin) for a in (flow, sigma))
        if self.finish:
            return solver.judged(first, second, solver.relaxed(first.levels[0], second.levels[0], flow, 0))
        answers = solver.judged(first, second, flow)
        return judge.with_errors(answers, sigma, solver.halo(), self.step)

    def _flow(self, one: Prepared, two: Prepared) -> tuple[Planes, Planes, int]:
        """Return the cells' flow after all updates, each component's error, and the pixel where the first begins."""
        about = self._card
        limit = self._solver.limit()
        run: Any = network(about, "onnx")
        # 1. Features of both images, at half a cell, at cells and smoothed.
        levels = (one.levels[0], two.levels[0])
        images = [_inner(np.concatenate([level.planes, level.known[None]]), EDGE) for level in levels]
        (fine, state, context), (fine2, *_) = (_encode(run, image) for image in images)
        cells = pool(fine)
        cells2 = pool(fine2)
        coarse2 = smooth_features(cells2)
        first = self._first
        state = _inner(state, first)
        context = _inner(context, first)
        # 2. Updates, each right on fewer cells than the one before.
        guess = self._solver._start_fast_ice(one, two, field.still(one.valid.shape))
        flow = judge.centres(guess, EDGE + CELL * (ENCODED + first), CELL, state.shape[1:]).clip(-limit, limit)
        answer = flow
        for _ in range(about.passes):
            first += BESIDE
            seen = lookup(fine, fine2, cells, cells2, coarse2, _inner(flow, BESIDE), first)
            state = _inner(state, BESIDE)
            context = _inner(context, BESIDE)
            state, answer = _update(run, [state, context, seen, _relative(flow)], about.reach)
            first += about.reach
            context = _inner(context, about.reach)
            flow = _inner(flow, BESIDE + about.reach)
            flow = (flow + np.float32(CELL) * answer[:2]).clip(-limit, limit)
        sigma = np.float32(about.spread) * np.exp(answer[2:].clip(-5, 3))
        return flow, sigma, EDGE + CELL * (ENCODED + first)

    @property
    def _first(self) -> int:
        """Cells of features beyond the first flow, for its lookups and for the correlation that starts it."""
        looked_up = int(self._solver.limit() + FARTHEST)
        guessed = self._solver._start_halo - EDGE - CELL * ENCODED
        return -(-max(looked_up, guessed) // CELL)


def _inner(planes: Planes, margin: int) -> Planes:
    """Return the planes without `margin` points on each side."""
    h, w = planes.shape[1:]
    return np.ascontiguousarray(planes[:, margin : h - margin, margin : w - margin], np.float32)


def _relative(flow: Planes) -> Planes:
    """Return the flow less the mean of 3 x 3 cells, which the outermost ones do not have."""
    _, h, w = flow.shape
    rows = flow[:, : h - 2] + flow[:, 1 : h - 1] + flow[:, 2:]
    mean = (rows[:, :, : w - 2] + rows[:, :, 1 : w - 1] + rows[:, :, 2:]) / np.float32(9)
    return np.asarray(flow[:, 1:-1, 1:-1] - mean, np.float32)


def _encode(run: Any, image: Planes) -> list[Planes]:
    """Return an image's features, first state and context, `ENCODED` cells less on each side.

    See `ogive.learn.raft.encode`.
    """
    idle = [np.zeros((channels, 1, 1), np.float32) for channels in run.channels[1:]]
    return run_in_patches(lambda part: run(part, *idle)[:3], [image], ENCODED, PATCH, CELL)


def _update(run: Any, planes: list[Planes], reach: int) -> list[Planes]:
    """Return the next state, and what the flow lacks (`ogive.learn.raft.update`), `reach` cells less on each side."""
    idle = np.zeros((3, CELL, CELL), np.float32)
    return run_in_patches(lambda *parts: run(idle, *parts)[3:], planes, reach, PATCH)
