"""A user's own matching function as a kernel."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from .. import flags
from ..core._inputs.arguments import read_fields
from ..core._pixels import finite
from ..errors import ParameterError
from . import enhance
from ._contract import Displacements, KernelBase
from ._memory import Footprint
from ._peak_check import check_peaks, find_check_reach
from ._user_function import average_cells, find_cells_near, read_result, takes_masks

_TEXTURE = enhance.get("high_pass+wallis")
_MAX_TEXTURE = 3.0
"""The texture is clipped to this many standard deviations, so that every tile has the same range."""


class Prepared(NamedTuple):
    """A scene's window: the image and mask for the function, and the texture (bands, h, w) for its check."""

    image: NDArray[np.float32]
    valid: NDArray[np.bool_]
    texture: NDArray[np.float32]


@dataclass(frozen=True)
class Custom(KernelBase):
    """A user's own matching function behind the kernel contract.

    Parameters
    ----------
    function : callable
        `function(image1, image2)` gets two float32 windows (h, w), or (bands, h, w). They show the texture of the
        images, without broad patterns of light and with even contrast: from 0 to 255, and 127.5 in gaps.
        `function(image1, image2, valid1, valid2)` gets the brightness itself, NaN in gaps, and a mask for each image.

        It returns `(dy, dx)` or `(dy, dx, corr)` [px], NaN or masked where there is no match. A feature at (y, x) in
        image 1 is at (y + dy, x + dx) in image 2. Each part is dense, (h, w), or has one value for each cell, (ny, nx)
        with `ny = (h - 2 margin) // step`. Cell (i, j) begins at pixel (margin + step i, margin + step j), and its
        vector is that of its centre. Cells that lie mostly in a gap are cleared; without masks, all within a quarter
        chip of one.
    step, chip, margin : int
        Grid step, width of the area behind one vector, and the pixels that a window has around its cells [px]. The
        result is the same for any tiling if the function looks no further from a cell than `margin`.

    Notes
    -----
    A vector counts only at a peak of the correlation of the textures within its chip; others get the flag
    LOW_CORRELATION. Without that check, optical flow would give still shading and smooth snow a speed near zero.

    Examples
    --------
    >>> kernel = Custom(lambda a, b: (np.zeros(a.shape), np.full(a.shape, 2.0)))
    >>> image, valid = np.random.default_rng(0).random((162, 162), "f4"), np.ones((162, 162), bool)
    >>> first = kernel.prepare(image, valid)
    >>> [float(kernel.match(first, kernel.prepare(np.roll(image, dx, 1), valid))["dx"][0, 0]) for dx in (2, 3)]
    [2.0, nan]
    """

    function: Callable[..., Any]
    step: int = 8
    chip: int = 32
    margin: int = 32
    multiband = True
    """The function itself decides how to combine the bands."""

    def __post_init__(self) -> None:
        read_fields(self)
        for name, minimum in (("step", 1), ("chip", 1), ("margin", 0)):
            if getattr(self, name) < minimum:
                raise ParameterError(name, rule=f"must be at least {minimum} px", value=getattr(self, name))

    @property
    def origin(self) -> dict[str, str]:
        """A checksum of the function's code, because its name does not change when it is edited."""
        from ..core._tokenize.graphs import code_of  # imports Dask and the geographic packages

        return code_of(self.function) | {"texture": "high_pass+wallis"}

    def halo(self) -> int:
        """Return the number of pixels needed beyond the output cells: for the function, its check, and the texture."""
        return self.margin + find_check_reach(self.chip, self.step) + _TEXTURE.halo

    def edge_distance(self) -> int:
        """Return the distance from the edge of the image within which a cell without data is flagged OUTSIDE [px]."""
        return self.margin

    def memory(self, cells: tuple[int, int], pairs: int = 1, bands: int = 1) -> Footprint:
        """Return an upper bound of the memory of a block, without what the function allocates."""
        return KernelBase.memory(self, cells, pairs, 2 * bands)  # each band has a texture, too

    def prepare(self, image: NDArray[np.float32], valid: NDArray[np.bool_]) -> Prepared:
        """Filter a window, and cut out what the function gets. A pixel that any band lacks is a gap."""
        valid = valid & finite(image)
        bands = np.where(valid, image, np.float32(0)).reshape(-1, *valid.shape)
        texture = np.stack([_TEXTURE.apply(band, valid)[0] for band in bands]).clip(-_MAX_TEXTURE, _MAX_TEXTURE)
        if takes_masks(self.function):
            image = np.where(valid, image, np.float32(np.nan))
        else:
            image = np.asarray((texture.reshape(image.shape) / _MAX_TEXTURE + 1) * 127.5, np.float32)
        extra = self.halo() - self.margin
        return Prepared(image[..., extra:-extra, extra:-extra], valid[extra:-extra, extra:-extra], texture)

    def match(self, first: Prepared, second: Prepared) -> Displacements:
        """Call the function, and keep the vectors that lie at a peak of the correlation."""
        dy, dx, *own_corr = self.call(first, second)
        corr, is_peak = check_peaks(
            first.texture, second.texture, np.stack([dy, dx]), self.chip, self.step, self.halo()
        )
        answers = self.answers(np.where(is_peak, dy, np.nan), dx, corr=own_corr[0] if own_corr else corr)
        answers["flag"][np.isfinite(dy + dx) & ~is_peak] = flags.LOW_CORRELATION
        return answers

    def call(self, first: Prepared, second: Prepared) -> list[NDArray[np.float32]]:
        """Return the function's `dy`, `dx` and perhaps `corr` for each cell; NaN in gaps."""
        gaps = ~(first.valid & second.valid)
        arguments: list[NDArray[Any]] = [first.image, second.image]
        if takes_masks(self.function):
            arguments += [first.valid, second.valid]
            is_covered = average_cells(gaps, self.step, self.margin) > 0.5
        else:
            is_covered = find_cells_near(gaps, min(self.chip // 4, self.margin), self.step, self.margin)
        if is_covered.all():
            return [np.full(is_covered.shape, np.nan, np.float32)] * 2
        # Other pairs need these windows too, and libraries may write into them.
        result = self.function(*(argument.copy() for argument in arguments))
        parts = read_result(result, is_covered.shape, self.step, self.margin)
        return [np.where(is_covered, np.float32(np.nan), part) for part in parts]
