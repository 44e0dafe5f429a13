"""Dense optical flow after Horn and Schunck: a field that explains the images and is smooth.

The field d minimises

    sum over pixels  psi(r1^2 + r2^2) + alpha |grad d|^2,      r = image 2 at (p + d) - image 1 at p

where the two images of r are the Sobel gradients along y and x, divided by the local strength of the gradient: light,
haze and contrast drop out, and direction counts. psi is Charbonnier's, so that a shadow or snow that does not move
weighs little. Masked pixels have no part in the sum, and where nothing has, the answer is that of the neighbours: such
vectors are flagged and, unless asked for, not given.

A start within a pixel comes from orientation correlation on the output grid, and a few dozen steps of relaxation do
the rest. Each carries knowledge one pixel further, so the reach is finite: `halo()` covers it, and any tiling gives the
same bits. The paper's way, a pyramid from no motion, needs many more steps for the same answer.
"""

import math
from dataclasses import dataclass
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy.ndimage import median_filter

from .. import flags
from .._advice import advise
from ..core._inputs.arguments import read_fields
from ..core._pixels import finite
from ..errors import ParameterError
from ._contract import Displacements, KernelBase
from ._correlation.geometry import check_window
from ._correlation.quality import MIN_VALID
from ._dense_flow import field, solver
from ._dense_flow import quality as judge
from ._dense_flow.features import STRENGTH, can_sample, features, halve, slopes
from ._memory import CHOSEN, Footprint
from .ncc import NCC
from .orientation import OrientationCorrelation

BEYOND = 2
"""Displacements are followed so far beyond the search, to see that they leave it [px]."""
STEPS = 24
"""Steps of relaxation at each level of the pyramid; more change the third digit of the error."""
EVERY = 8
"""Steps between two looks at the images."""
START_CHIP, START_STEP = 32, 8
"""Chip and widest grid of the start [px]."""
FILL = 4
"""A missing start is taken from cells up to so far away."""
STARTS = ("orientation", "ncc", "none")

Planes = NDArray[np.float32]
Mask = NDArray[np.bool_]


class Level(NamedTuple):
    """A scene at one pixel size: features, their slopes, where slopes are known, where features can be sampled."""

    planes: Planes
    rise: Planes
    known: Mask
    seen: Mask


class Prepared(NamedTuple):
    """A scene window: its levels, finest first; its usable pixels; and what the start needs."""

    levels: list[Level]
    valid: Mask
    start: Any

    def inner(self, margin: int) -> "Prepared":
        """Return the finest level without `margin` pixels on each side."""
        cut = np.s_[..., margin : len(self.valid) - margin, margin : self.valid.shape[1] - margin]
        planes: list[Any] = [plane[cut].copy() for plane in self.levels[0]]
        level = Level(*planes)
        # What samples read beyond the edge is not there any more.
        level.seen[:1] = level.seen[-2:] = level.seen[:, :1] = level.seen[:, -2:] = False
        return Prepared([level], self.valid[cut[1:]], None)


@dataclass(frozen=True)
class HornSchunck(KernelBase):
    """Dense flow: a robust data term on normalised Sobel gradients, quadratic smoothness, an error for each vector.

    For glaciers whose surface changes between the images (docs/flow.md). Neighbouring vectors share their data: the
    `chip` of a vector is its effective resolution.

    Parameters
    ----------
    search : int
        Largest displacement, in each direction [px]; a vector that reaches it is flagged, never trusted.
    step : int
        Grid step between vectors [px]; the output cell.
    smoothness : float
        Weight alpha of the smoothness; features have strength 1 [1].
    softness : float
        Residual from which a pixel weighs less (Charbonnier) [1]; inf: quadratic data term.
    bound : float
        Gradients below this share of the local strength count less, those above all alike: 0.5; inf: gradients keep
        their strength, as in the paper.
    start : {"orientation", "ncc", "none"}
        Where the first guess comes from. "none" starts from no motion, which reaches one pixel of the coarsest level.
        Ice that moves farther starts from orientation correlation.
    levels : int
        Pixel sizes 1, 2, 4 ...; more than one is for `start="none"`. The step must be a multiple of the largest.
    median : int
        Width of a median filter on the field, 0 for none [px].
    fill : {"nan", "keep"}
        What becomes of vectors that only smoothness gives: NaN, or kept and flagged INTERPOLATED.
    min_correlation : float
        Lower correlations of the features are flagged LOW_CORRELATION [1].

    Raises
    ------
    ParameterError
        A value out of range.

    Notes
    -----
    Horn & Schunck (1981), doi:10.1016/0004-3702(81)90024-2; warping and pyramid: Brox et al. (2004),
    doi:10.1007/978-3-540-24673-2_3; relaxation: Chebyshev's semi-iteration, Golub & Varga (1961),
    doi:10.1007/BF01386013.

    Examples
    --------
    >>> rng = np.random.default_rng(0)
    >>> image = rng.standard_normal((256, 256)).astype("f4")
    >>> kernel, every = HornSchunck(search=4), np.ones(image.shape, bool)
    >>> moved = kernel.match(kernel.prepare(image, every), kernel.prepare(np.roll(image, (2, -3), (0, 1)), every))
    >>> float(np.median(moved["dy"]).round(2)), float(np.median(moved["dx"]).round(2))
    (2.0, -3.0)
    """

    search: int = 8
    step: int = 8
    smoothness: float = 7.0
    softness: float = 0.3
    bound: float = 0.5
    start: str = "orientation"
    levels: int = 1
    median: int = 0
    fill: str = "nan"
    min_correlation: float = 0.2
    multiband = True
    """Residuals of all bands are summed."""

    def __post_init__(self) -> None:
        read_fields(self)
        for name, least in (("search", 1), ("step", 1), ("levels", 1), ("median", 0)):
            value = getattr(self, name)
            if not isinstance(value, int | np.integer) or isinstance(value, bool) or value < least:
                raise ParameterError(name, rule=f"must be a whole number, at least {least}", value=value)
        for name in ("smoothness", "softness", "bound"):
            if not getattr(self, name) > 0:
                raise ParameterError(name, rule="must be positive", value=getattr(self, name))
        for name, choices in (("start", STARTS), ("fill", ("nan", "keep"))):
            if getattr(self, name) not in choices:
                value = repr(getattr(self, name))
                raise ParameterError(name, rule=f"must be one of {', '.join(choices)}", value=value)
        if self.median and self.median % 2 == 0:
            raise ParameterError("median", rule="must be odd, or 0", value=self.median, fix="9")
        if self.step % self._coarsest:
            raise ParameterError(
                "step",
                rule=f"must be a multiple of {self._coarsest} px, the largest pixel of {self.levels} levels",
                value=self.step,
                fix=advise("{levels=1}"),
            )
        if not 0 <= self.min_correlation <= 1:
            raise ParameterError("min_correlation", rule="must lie in 0 ... 1", value=self.min_correlation)

    @property
    def chip(self) -> int:
        """Width of the window in which a vector is judged [px]."""
        return judge.WINDOW + (self.step - judge.WINDOW) % 2

    def halo(self) -> int:
        """Return the pixels needed beyond the output cells, for quality tests, relaxation, equations and start."""
        pixels = [2**k for k in range(self.levels)]
        relaxed = sum(STEPS * n + 2 * n for n in pixels)
        top = pixels[-1]
        seen = 1 + STRENGTH + (top - 1) + self.search + BEYOND + 3 * top
        reach = self.chip // 2 + self.median // 2 + relaxed + max(seen, self._start_halo)
        return int(-(-reach // top) * top)

    def memory(self, cells: tuple[int, int], pairs: int = 1, bands: int = 1) -> Footprint:
        """Return an upper bound of the memory of one block of so many cells."""
        height, width = (n * self.step + 2 * self.halo() for n in cells)
        n = height * width
        pyramid = 4 / 3 if self.levels > 1 else 1
        taken = Footprint(
            # Planes take 24 bytes a band, and leave gaps in the heap where their temporaries were.
            scene=(28 * bands + 4) * n * pyramid + n,
            prepare=(28 * bands * pyramid + 36) * n,
            match=68 * n + CHOSEN * cells[0] * cells[1],
        )
        if not self._correlates:
            return taken
        starter = self._starter
        inner = [(side - 2 * starter.halo()) // starter.step for side in (height, width)]
        return taken + starter.memory((inner[0], inner[1]))

    def prepare(self, image: NDArray[np.float32], valid: NDArray[np.bool_]) -> Prepared:
        """Return the features of one window (h, w) or (bands, h, w), and what the start needs."""
        check_window(image, self.halo(), self.step, f"search {self.search} and {self.levels} levels")
        valid = valid & finite(image)
        clean = np.where(valid, image, np.float32(0)).astype(np.float32)
        planes, ok = features(clean, valid, self.bound)
        levels = []
        for k in range(self.levels):
            if k:
                planes, ok = halve(planes, ok)
            rise, known = slopes(planes, ok)
            levels.append(Level(planes, rise, known, can_sample(ok)))
        start = None
        if self._correlates:
            inner = tuple(slice(self._offset, n - self._offset) for n in valid.shape)
            # To a pixel: what one broad band would show is enough.
            start = self._starter.prepare(clean.reshape(-1, *valid.shape).mean(0)[inner], valid[inner])
        return Prepared(levels, valid, start)

    def match(self, first: Prepared, second: Prepared) -> Displacements:
        """Return the displacements of the cells between two prepared windows, as `NCC.match` gives them.

        `corr` is that of the features at the displacement, `chip` the width over which the vector is a mean [px, 0
        where there is none]; `snr` and `peak_ratio` are NaN, as there is no surface.
        """
        if self.blank(first, second):
            return self.judged(first, second, field.still(first.valid.shape))
        return self.judged(first, second, self.field(first, second))

    def blank(self, first: Prepared, second: Prepared) -> bool:
        """Test whether no answer depends on the field: one of the windows shows nothing, and no gap is filled."""
        return not (first.valid.any() and (self.fill == "keep" or second.valid.any()))

    # --- the field ---

    def field(self, first: Prepared, second: Prepared) -> Planes:
        """Return the displacements of all pixels (2, h + 2, w + 2), with a border of `_dense_flow.field.RIM` px."""
        flow = field.still(first.levels[-1].known.shape)
        # Beyond the pyramid's reach, the correlation enters last: coarse levels would drag it back to standing relief.
        start_level = 0 if self.start == "none" else self.levels - 1
        for k in range(self.levels - 1, -1, -1):
            if k < self.levels - 1:
                flow = field.upsample(flow)
            if k == start_level:
                flow = self._start_fast_ice(first, second, flow, k)
            flow = self.relaxed(first.levels[k], second.levels[k], flow, k)
        if self.median:
            inner = slice(self._spare - self.median // 2, self.median // 2 - self._spare)
            flow[:, inner, inner] = median_filter(flow[:, inner, inner], (1, self.median, self.median))
        return flow

    def relaxed(self, one: Level, two: Level, flow: Planes, k: int) -> Planes:
        """Return the field after all steps at level k."""
        system = np.empty((5, *one.known.shape), np.float32)
        omegas = solver.accelerations(STEPS)
        before = flow.copy()
        for done in range(0, STEPS, EVERY):
            solver.linearise(
                one.planes,
                one.rise,
                one.known,
                two.planes,
                two.seen,
                flow,
                self.limit(k),
                self.fall,
                self._alpha(k),
                system,
            )
            flow, before = solver.relax(flow, before, system, omegas[done : done + EVERY])
        return flow

    def _start_fast_ice(self, first: Prepared, second: Prepared, flow: Planes, k: int = 0) -> Planes:
        """Return a field of level k with the displacements of a correlation, where these are at least `_reach`."""
        if not self._correlates:
            return flow
        starter: Any = self._starter
        vectors = starter.match(first.start, second.start)
        cells = field.fill_gaps(np.stack([vectors["dy"], vectors["dx"]]), FILL)
        first_cell = self._offset + self._starter.halo()
        guess = field.spread(cells, first_cell, self._starter.step, 2**k, first.levels[k].known.shape)
        return np.where(np.hypot(*guess) * 2**k < self._reach, flow, guess)

    # --- judgement ---

    def judged(self, first: Prepared, second: Prepared, flow: Planes) -> Displacements:
        """Return the answers of the cells, with their errors and flags."""
        halo = self.halo()
        step = self.step
        chip = self.chip
        one = first.levels[0]
        two = second.levels[0]
        shape = self.cells(first.valid)
        corner = halo + (step - chip) // 2
        # 1. Evidence of every pixel, summed over the window of each cell.
        planes = judge.evidence(
            one.planes, one.rise, one.known, two.planes, two.seen, flow, self.limit(0), self.fall, self._spare
        )
        sums = judge.windows(planes, corner, step, chip, judge.BLOCK, shape)
        vectors = judge.centres(flow, halo, step, shape)
        width = judge.resolution(sums, chip, self._alpha(0))
        # 2. How much of the window is valid: in image 1, where the vector leads in image 2, and wherever it might.
        y, x = (corner + step * np.arange(n) for n in shape)
        y = y[:, None]
        valid2 = judge.Shares(second.valid)
        share1 = judge.Shares(first.valid)(y, x, chip)
        moved = np.rint(vectors).astype(np.int64).clip(-self.search - 1, self.search + 1)
        share2 = valid2.beside(y + moved[0], x + moved[1], chip)
        share_searched = valid2(y - self.search, x - self.search, chip + 2 * self.search)
        # 3. Flags, and what they leave.
        with np.errstate(invalid="ignore", divide="ignore"):
            corr = np.minimum(sums[0] / np.sqrt(sums[1] * sums[2]), np.float32(1))
        masked = (share1 < MIN_VALID) | ((share2 < MIN_VALID) & (share_searched < MIN_VALID))
        flag = np.where(masked, flags.NO_DATA, 0)
        # The true motion may lie under the mask of image 2.
        flag |= np.where(~masked & (share2 < MIN_VALID), flags.RIM, 0)
        flag |= np.where((flag == 0) & ~(width < judge.WIDEST), flags.FLAT, 0)
        filled = flag != 0
        measured = ~(filled & (flag != flags.RIM))
        flag |= np.where(measured & (np.abs(vectors).max(0) >= self.search - 0.5), flags.RIM, 0)
        flag |= np.where(measured & (corr < self.min_correlation), flags.LOW_CORRELATION, 0)
        if self.fill == "keep":
            near = judge.Shares(one.known)(y - STEPS, x - STEPS, chip + 2 * STEPS) > 0
            flag |= np.where(filled & near, flags.INTERPOLATED, 0)
        flag = flag.astype(np.uint16)
        bad = flags.invalid(flag)
        nan = np.float32(np.nan)
        dy, dx = np.where(bad, nan, vectors)
        dy_error, dx_error = np.where(bad | filled, nan, judge.errors(sums))
        return self.answers(
            dy,
            dx,
            dy_error=dy_error,
            dx_error=dx_error,
            corr=np.where(measured, corr, nan),
            valid_fraction=share1,
            chip=np.where(measured & (width < judge.WIDEST), np.rint(width), 0).astype(np.uint16),
            flag=flag,
        )

    @property
    def _reach(self) -> int:
        """Displacements below this start from no motion, and all others from a correlation [px]."""
        return self._coarsest if self.start == "none" else 0

    @property
    def _correlates(self) -> bool:
        """Whether any displacement within the search starts from a correlation."""
        return self.search > self._reach

    @property
    def _start_halo(self) -> int:
        """Pixels on each side that the first guess depends on."""
        return self._starter.halo() + (FILL + 1) * self._starter.step if self._correlates else 0

    @property
    def _starter(self) -> NCC | OrientationCorrelation:
        """The kernel of the start: on the widest grid that fits the cells."""
        step = max(n for n in range(1, START_STEP + 1) if self.step % n == 0)
        chip = START_CHIP + (START_CHIP - step) % 2
        both: dict[str, Any] = {"chip": chip, "search": self.search + BEYOND, "step": step, "max_peak_ratio": 0.9}
        if self.start == "ncc":
            return NCC(**both, refine="quadric")
        return OrientationCorrelation(**both, min_correlation=0.05)

    @property
    def _offset(self) -> int:
        """The first pixel of the starting kernel's window, chosen so that its cells fit those of the output."""
        return (self.halo() - self._starter.halo()) % self._starter.step

    @property
    def _spare(self) -> int:
        """Pixels of the halo that no vector is judged by."""
        return self.halo() + min(0, (self.step - self.chip) // 2)

    @property
    def _coarsest(self) -> int:
        return 1 << (self.levels - 1)

    @property
    def fall(self) -> np.float32:
        """The rate at which the weight of a pixel falls with its squared residual."""
        return np.float32(0.5 / self.softness**2)

    def _alpha(self, k: int) -> np.float32:
        # Coarse pixels are few: what holds them together must not hold the glacier to the rock.
        return np.float32(self.smoothness / 2**k)

    def limit(self, k: int = 0) -> np.float32:
        """Return the largest displacement that is followed, in pixels of level k."""
        return np.float32((self.search + BEYOND) / 2**k)


@dataclass(frozen=True)
class HornSchunckReference(HornSchunck):
    """The solver of Tlhomole et al. (2023), to compare with: a pyramid from no motion, a quadratic data term on plain
    Sobel gradients, a 9 px median.

    The pyramid follows 4 px, so ice that moves farther starts from a correlation. Gradients are divided by their local
    strength where the paper has that of the tile, which would make seams; parameters as in `HornSchunck`.

    Examples
    --------
    >>> HornSchunckReference().levels, HornSchunckReference().median
    (3, 9)
    """

    search: int = 6
    smoothness: float = 4.0
    softness: float = math.inf
    bound: float = math.inf
    start: str = "none"
    levels: int = 3
    median: int = 9
