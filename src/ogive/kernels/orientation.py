"""Orientation correlation: matching by the direction of the gradient, not by the grey value.

Every pixel becomes a unit vector along its gradient (as a complex number: z = (I_x + i I_y) / |grad I|), and a chip is
compared by r(d) = Re sum z_1 conj(z_2) / n: 1 for equal directions, 0 for unrelated ones, whatever the contrast. There
is no mean and no variance: gain, offset and haze drop out, and bright edges weigh no more than faint ones.

The real part is two plain products, so the sums are those of NCC (`_correlation.block_sums`), with the same bits for
any tiling.
"""

import math
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray

from .. import flags
from ..core._inputs.arguments import read_fields
from ..core._jit.cache import njit
from ..core._jit.simd import LEAN, WIDTH, allocate_padded, load, numbers, single, store, where
from ..errors import ParameterError
from . import enhance
from ._contract import Displacements, KernelBase
from ._correlation.block_sums import allocate_sums, sum_chip
from ._correlation.geometry import Geometry, SearchScene, check_centred, check_limits, check_window
from ._correlation.peaks import NOTHING, allocate_surface, read_peak
from ._correlation.products import Factor, make_factor, pitch_of
from ._correlation.quality import MIN_SEARCHED, MIN_VALID
from ._correlation.sweep import plan_layout, sweep
from ._memory import CHOSEN, JUDGED, Footprint, block_sums

_PRODUCTS = ((0, 1, 1), (1, 1, 1), (0, 0, 0))
"""Sums of z_y z_y, of z_x z_x and of common pixels."""
_ROUNDING = np.float32(1e-6)
"""A gradient this small beside the grey value is rounding, and has no direction."""


@dataclass(frozen=True)
class Directions:
    """One scene window, prepared: which pixels are valid, which have a direction, and z_y and z_x."""

    valid: SearchScene
    aimed: SearchScene
    planes: Factor


@dataclass(frozen=True)
class OrientationCorrelation(KernelBase):
    """Correlation of gradient directions with both images' masks, and a sub-pixel peak of its logarithm.

    For scenes whose light differs: low sun, thin cloud. In noise the quadric of NCC is better (0.037 px, here 0.047 px,
    at a signal-to-noise ratio of 5 with 32 px chips), on clean texture they are alike.

    Parameters
    ----------
    chip : int
        Width of the square chip cut from image 1 [px].
    search : int
        Largest displacement searched, in each direction [px]; a peak on the rim is flagged, never trusted.
    step : int
        Grid step between vectors [px]; the output cell.
    enhance : str
        Pre-filter before the gradient, a name in `ogive.kernels.enhance.FILTERS`.
    min_correlation : float
        Lower peaks are flagged LOW_CORRELATION [1].
    max_peak_ratio : float
        Second peak / first peak above which a match is AMBIGUOUS [1].

    Raises
    ------
    ParameterError
        A value out of range, or chip and step of different parity (the chip could not be centred on its cell).

    Notes
    -----
    Fitch et al. (2002, Orientation correlation, British Machine Vision Conference); compared with other matchers over
    glaciers by Heid & Kääb (2012), doi:10.1016/j.rse.2011.11.024. Here in the image domain, without the wrap-around of
    the Fourier form.

    Examples
    --------
    >>> rng = np.random.default_rng(0)
    >>> image = rng.standard_normal((96, 96)).astype("f4")
    >>> kernel = OrientationCorrelation(chip=16, search=4, step=8)
    >>> every = np.ones(image.shape, bool)
    >>> other = np.exp(np.roll(image, (2, -3), (0, 1)))  # another histogram, the same directions
    >>> moved = kernel.match(kernel.prepare(image, every), kernel.prepare(other, every))
    >>> float(np.rint(np.median(moved["dy"]))), float(np.rint(np.median(moved["dx"])))
    (2.0, -3.0)
    """

    chip: int = 32
    search: int = 16
    step: int = 8
    enhance: str = "none"
    min_correlation: float = 0.2
    max_peak_ratio: float = 0.8

    def __post_init__(self) -> None:
        read_fields(self)
        for name, least in (("chip", 8), ("search", 1), ("step", 1)):
            value = getattr(self, name)
            if not isinstance(value, int | np.integer) or value < least:
                raise ParameterError(name, rule=f"must be a whole number of pixels, at least {least}", value=value)
        check_centred((self.chip,), self.step)
        check_limits(self.min_correlation, self.max_peak_ratio)
        enhance.get(self.enhance)

    def halo(self) -> int:
        """Return the pixels needed beyond the output cells: half a chip, search window, filter and difference."""
        return max(0, (self.chip - self.step) // 2) + self.search + enhance.get(self.enhance).halo + 1

    def memory(self, cells: tuple[int, int], pairs: int = 1, bands: int = 1) -> Footprint:
        """Return an upper bound of the memory of a block of cells: images, components, masks, and a strip's sums."""
        n = math.prod(count * self.step + 2 * self.halo() for count in cells)
        sums = block_sums(self._geometry, self.search, cells[1], len(_PRODUCTS))
        return Footprint(scene=27 * n, prepare=46 * n, match=sums + (JUDGED + CHOSEN) * cells[0] * cells[1])

    def prepare(self, image: NDArray[np.float32], valid: NDArray[np.bool_]) -> Directions:
        """Return the directions of one window (h, w)."""
        about = f"chip {self.chip}, search {self.search} and filter {self.enhance!r}"
        check_window(image, self.halo(), self.step, about)
        valid = valid & np.isfinite(image)
        filtered, valid = enhance.get(self.enhance).apply(np.where(valid, image, 0).astype(np.float32), valid)
        planes = directions(filtered, valid)
        whole, aimed = (
            SearchScene(filtered, valid, self._geometry),
            SearchScene(planes[2], planes[2] > 0, self._geometry),
        )
        return Directions(whole, aimed, make_factor(aimed, planes))

    def match(self, first: Directions, second: Directions) -> Displacements:
        """Match the cells of two prepared windows, as `NCC.match` does, but without errors."""
        n = self.chip * self.chip
        dy, dx, corr, second_peak, mean, rim, refined, searched = self._surfaces(first, second)
        usable = 1 - self._count_masked(first.valid, 0) / np.float32(n)
        usable_window = 1 - self._count_masked(second.valid, self.search) / np.float32(
            (self.chip + 2 * self.search) ** 2
        )
        masked = (usable < MIN_VALID) | (usable_window < MIN_VALID)
        matched = (usable >= MIN_VALID) & (searched >= MIN_SEARCHED)
        ratio = np.maximum(second_peak, 0) / np.where(corr > 0, corr, 1)
        ratio = np.where(corr > 0, ratio, 1)
        flag = np.where(matched, 0, np.where(masked | (searched > 0), flags.NO_DATA, flags.FLAT)).astype(np.uint16)
        flag[matched & (rim > 0)] |= flags.RIM
        flag[matched & (corr < self.min_correlation)] |= flags.LOW_CORRELATION
        flag[matched & (ratio > self.max_peak_ratio)] |= flags.AMBIGUOUS
        flag[matched & (rim == 0) & (refined == 0)] |= flags.NOT_REFINED
        good = ~flags.invalid(flag)
        nan = np.float32(np.nan)
        return self.answers(
            np.where(good, dy, nan),
            np.where(good, dx, nan),
            corr=np.where(matched, corr, nan),
            snr=np.where(matched & (mean > 0), corr / np.where(mean > 0, mean, 1), nan),
            peak_ratio=np.where(matched, ratio, nan).astype(np.float32),
            valid_fraction=usable.astype(np.float32),
            chip=np.where(matched, self.chip, 0).astype(np.uint16),
            flag=flag,
        )

    @property
    def _geometry(self) -> Geometry:
        return Geometry((self.chip,), self.step, self.search, self.halo() + (self.step - self.chip) // 2)

    def _count_masked(self, scene: SearchScene, margin: int) -> NDArray[np.int32]:
        """Count the masked pixels in the chip of every cell, widened by a margin."""
        y, x = scene.geometry.corners(self.chip, self.cells(scene.image))
        return scene.count_masked(y - margin, x - margin, self.chip + 2 * margin)

    def _surfaces(self, first: Directions, second: Directions) -> NDArray[np.float32]:
        """Return the peaks of all cells, (8, ny, nx) as in `_correlation.peaks`."""
        g = self._geometry
        aimless = self._count_masked(first.aimed, 0) + self._count_masked(second.aimed, self.search) > 0
        # A chip half masked by a straight edge loses one more row to the difference.
        least = np.float32(MIN_VALID * self.chip * self.chip - self.chip)
        layout = plan_layout(g, g.search, False, aimless.shape[1])
        sums = allocate_sums((first.planes, second.planes), g, layout, _PRODUCTS)
        chip = g.cuts.size - 1, int(g.spans[0, 1]), self.chip**2, least
        out, surface = np.empty((8, *aimless.shape), np.float32), allocate_surface(2 * g.search + 1)
        for window, cells in sweep(np.ones_like(aimless)[None], None, g.search, layout):
            _match(sums, chip, window, cells, aimless, surface, out)
        return out


def directions(image: NDArray[np.float32], valid: NDArray[np.bool_]) -> NDArray[np.float32]:
    """Compute the unit gradient of every pixel by central differences.

    Parameters
    ----------
    image : (h, w) float32
        0 where not valid.
    valid : (h, w) bool

    Returns
    -------
    (3, h, w) float32
        z_y, z_x and the weight 1; all 0 where a neighbour is masked or missing, or the image is flat.

    Examples
    --------
    >>> ramp = np.add.outer(3 * np.arange(5.0), 4 * np.arange(5.0)).astype("f4")
    >>> directions(ramp, np.ones(ramp.shape, bool))[:, 2, 2].round(3).tolist()
    [0.6000000238418579, 0.800000011920929, 1.0]
    """
    out = allocate_padded((3, *image.shape))
    inner = np.s_[1:-1, 1:-1]
    gy = image[2:, 1:-1] - image[:-2, 1:-1]
    gx = image[1:-1, 2:] - image[1:-1, :-2]
    length = np.sqrt(gy * gy + gx * gx)
    aimed = valid[2:, 1:-1] & valid[:-2, 1:-1] & valid[1:-1, 2:] & valid[1:-1, :-2] & valid[inner]
    aimed &= length > _ROUNDING * np.abs(image[inner])
    length = np.where(aimed, length, np.float32(1))
    out[0][inner] = np.where(aimed, gy / length, np.float32(0))
    out[1][inner] = np.where(aimed, gx / length, np.float32(0))
    out[2][inner] = aimed
    return out


@njit(**LEAN)
def _match(sums: Any, chip: Any, window: Any, cells: Any, counted: Any, c: Any, out: Any) -> Any:
    """Search some cells: products per common pixel, of which a chip has `whole` unless they are `counted`.

    `chip` is the blocks along a cell and along a chip, then `whole`, and the least number of common pixels.
    """
    (along, depth, whole, least), size, gap = chip, window.rows, sums.chips.shape[1]
    pitch = pitch_of(size)
    for cell in cells:
        i, j = divmod(cell, counted.shape[1])
        for product in range(2 + counted[i, j]):
            sum_chip(sums, product, (i * along, j * along, depth), window, (np.int64(0), size))
        for row in range(0, size * pitch, pitch):
            for ox in range(0, pitch, WIDTH):
                at = row + ox
                pixels = load(sums.chips, at + 2 * gap) if counted[i, j] else single(whole)
                cosine = (load(sums.chips, at) + load(sums.chips, at + gap)) / pixels
                store(c, at, where((pixels >= least) & (numbers() < size - ox), cosine, NOTHING))
        read_peak(c, size, (window.top, window.left), out[:, i, j])
