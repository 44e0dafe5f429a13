"""The contract of a matching kernel, a base class with the parts that kernels share, and `Custom` for a function."""

import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Protocol, runtime_checkable

import numpy as np
from numpy.typing import ArrayLike, NDArray

from .. import flags
from ..core._inputs.arguments import read_fields
from ..core._tokenize.graphs import code_of
from ..cube.quality import finite
from ..errors import ParameterError
from ._memory import PREPARE, Footprint
from ._user_function import average_cells, fill_gaps, find_cells_near, read_result, takes_masks

Displacements = dict[str, NDArray[Any]]
"""The outputs of `match`, each (ny, nx): `dy`, `dx` [px; NaN where invalid], `dy_error`, `dx_error` [px, 1 sigma; NaN
where not estimated], `corr`, `snr`, `peak_ratio`, `valid_fraction`, all float32; `chip` uint16 [px; 0 = none], `flag`
uint16; and the kernel's `extras`, float32."""


@runtime_checkable
class Kernel(Protocol):
    """The contract of a matching kernel.

    Windows carry `halo()` pixels on each side of the `ny * step` by `nx * step` pixels of the output cells. Cell (i, j)
    covers pixels `halo + step * i ... halo + step * (i + 1) - 1`; the displacement is that of the cell's centre, in
    pixels, dy positive down: a feature at (y, x) in image 1 is at (y + dy, x + dx) in image 2.
    """

    @property
    def step(self) -> int:
        """Grid step between output points [px]."""

    @property
    def chip(self) -> int | tuple[int, ...]:
        """Width, or widths, of the image chip behind one vector [px]."""

    @property
    def extras(self) -> tuple[str, ...]:
        """Names of the outputs of `match` in addition to `blocks.OUTPUTS`."""

    def halo(self) -> int:
        """Return the number of pixels needed beyond the output cells, on each side."""

    def memory(self, cells: tuple[int, int], pairs: int = 1) -> Footprint:
        """Return an upper bound of the memory of a block of (ny, nx) cells, with `pairs` stacked pairs per layer."""

    def prepare(self, image: NDArray[np.float32], valid: NDArray[np.bool_]) -> Any:
        """Compute what all pairs of one scene window share, such as the filtered image and tables.

        Raises
        ------
        ParameterError
            The window is smaller than one cell with its halo.
        """

    def match(self, first: Any, second: Any) -> Displacements:
        """Return the displacements between two prepared windows, each array of shape (ny, nx)."""


@runtime_checkable
class Guided(Kernel, Protocol):
    """A kernel that can search around a prior, and match stacks of pairs.

    `match(first, second, prior)` takes displacements (2, ny + 2 margin, nx + 2 margin) [px].
    """

    @property
    def margin(self) -> int:
        """Number of cells beyond the output that take part in its quality tests."""

    def match(self, first: Any, second: Any, prior: NDArray[np.float32] | None = None) -> Displacements:
        """Return the displacements between two prepared windows, searched around the prior."""

    def match_stack(self, pairs: Sequence[tuple[Any, Any]]) -> Displacements:
        """Return the displacements common to several pairs of similar baselines."""


@runtime_checkable
class Multiband(Kernel, Protocol):
    """A kernel that compares several bands at once: its windows are (h, w) or (bands, h, w), with one mask."""

    @property
    def multiband(self) -> bool:
        """Whether the kernel takes several bands, which is always true here."""

    def memory(self, cells: tuple[int, int], pairs: int = 1, bands: int = 1) -> Footprint:
        """Return an upper bound of the memory of a block, as in `Kernel`, for images of `bands` bands."""


class KernelBase:
    """Base class of kernels: a frozen dataclass that inherits from it needs only `halo`, `prepare` and `match`.

    Its parameters must include `step` and `chip` [px]. A kernel that compares several bands sets `multiband = True`.
    """

    reuses_memory: ClassVar[bool] = False
    """True if blocks should run with the allocator that retains freed memory. Arrays of many sizes leave gaps in it,
    for which `memory` must allow."""

    @property
    def extras(self) -> tuple[str, ...]:
        """Names of the outputs of `match` in addition to `blocks.OUTPUTS`: none by default."""
        return ()

    def memory(self: Kernel, cells: tuple[int, int], pairs: int = 1, bands: int = 1) -> Footprint:
        """Return an upper bound of the memory of one block of (ny, nx) cells: image, mask and outputs.

        A kernel whose `match` needs large temporary arrays must add them.
        """
        height, width = (n * self.step + 2 * self.halo() for n in cells)
        pixels = height * width
        return Footprint(
            scene=(4 * bands + 1) * pixels, prepare=PREPARE * bands * pixels, match=64 * cells[0] * cells[1]
        )

    def edge_distance(self: Kernel) -> int:
        """Return the distance from the edge of the image within which a cell without data is flagged OUTSIDE [px]."""
        return self.halo()

    def prepare_at(self: Kernel, image: NDArray[np.float32], valid: NDArray[np.bool_], origin: tuple[int, int]) -> Any:
        """Prepare a window whose first pixel is (y, x) = `origin` of its cube; by default the origin is ignored."""
        return self.prepare(image, valid)

    def cells(self: Kernel, window: NDArray[Any]) -> tuple[int, int]:
        """Return the number of rows and columns of output cells in a window (..., h, w)."""
        ny, nx = ((n - 2 * self.halo()) // self.step for n in window.shape[-2:])
        return ny, nx

    def answers(self: Kernel, dy: ArrayLike, dx: ArrayLike, **others: NDArray[Any]) -> Displacements:
        """Build all outputs of `match` from displacements [px], NaN where there is none, and any `others`.

        Outputs that are not passed get defaults. Where there is a displacement, `chip` is the kernel's and `flag` is 0;
        elsewhere they are 0 and NO_DATA. All other outputs are NaN.
        """
        matched = np.isfinite(dy) & np.isfinite(dx)
        all_nan = np.full(matched.shape, np.nan, np.float32)
        return {
            "dy": np.where(matched, dy, all_nan).astype(np.float32),
            "dx": np.where(matched, dx, all_nan).astype(np.float32),
            **dict.fromkeys(("dy_error", "dx_error", "corr", "snr", "peak_ratio", "valid_fraction"), all_nan),
            "chip": np.where(matched, np.max(self.chip), 0).astype(np.uint16),
            "flag": np.where(matched, 0, flags.NO_DATA).astype(np.uint16),
            **others,
        }


@dataclass(frozen=True)
class Custom(KernelBase):
    """A user's own matching function behind the kernel contract.

    Parameters
    ----------
    function : callable
        `function(image1, image2)` gets two float32 windows (h, w), or (bands, h, w). Their gaps are filled with the
        nearest valid pixel. `function(image1, image2, valid1, valid2)` gets NaN there, and a mask for each image.

        It returns `(dy, dx)` or `(dy, dx, corr)` [px], NaN where there is no match. A feature at (y, x) in image 1 is
        at (y + dy, x + dx) in image 2. Each part is dense, (h, w), or has one value for each cell, (ny, nx) with
        `ny = (h - 2 margin) // step`. Cell (i, j) begins at pixel (margin + step i, margin + step j), and its vector is
        that of its centre. Cells that lie mostly in a gap are cleared; without masks, all within a quarter chip of one.
    step, chip, margin : int
        Grid step, width of the area behind one vector, and the pixels that a window has around its cells [px]. The
        result is the same for any tiling if the function looks no further from a cell than `margin`.

    Examples
    --------
    >>> kernel = Custom(lambda a, b, va, vb: (np.zeros((4, 4)), np.zeros((4, 4))), step=8, chip=8, margin=0)
    >>> window = kernel.prepare(np.ones((32, 32), "f4"), np.ones((32, 32), bool))
    >>> kernel.match(window, window)["dy"].shape
    (4, 4)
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
        return code_of(self.function)

    def halo(self) -> int:
        """Return the number of pixels needed beyond the output cells: the margin, and those that may fill its gaps."""
        if takes_masks(self.function):
            return self.margin
        return self.margin + math.ceil(math.sqrt(2) * self.margin)

    def edge_distance(self) -> int:
        """Return the distance from the edge of the image within which a cell without data is flagged OUTSIDE [px]."""
        return self.margin

    def prepare(self, image: NDArray[np.float32], valid: NDArray[np.bool_]) -> Any:
        """Return the window that the function gets, and its mask. A pixel that any band lacks is a gap."""
        valid = valid & finite(image)
        if takes_masks(self.function):
            return np.where(valid, image, np.float32(np.nan)), valid
        extra = self.halo() - self.margin
        rows, columns = (slice(extra, size - extra) for size in valid.shape)
        return fill_gaps(image, valid)[..., rows, columns], valid[rows, columns]

    def match(self, first: Any, second: Any) -> Displacements:
        """Call the function, check its result, and clear the cells in gaps."""
        (image1, valid1), (image2, valid2) = first, second
        is_covered = self._find_covered(~(valid1 & valid2))
        if takes_masks(self.function):
            result = self.function(image1, image2, valid1, valid2)
        elif is_covered.all():
            result = np.full((2, *is_covered.shape), np.nan)
        else:  # other pairs need these windows too, and libraries may write into them
            result = self.function(image1.copy(), image2.copy())
        parts = read_result(result, is_covered.shape, self.step, self.margin)
        dy, dx, *corr = (np.where(is_covered, np.float32(np.nan), part) for part in parts)
        return self.answers(dy, dx, **({"corr": corr[0]} if corr else {}))

    def _find_covered(self, gaps: NDArray[np.bool_]) -> NDArray[np.bool_]:
        """Mark the cells of a window that get no vector, because of the gaps in either image."""
        if takes_masks(self.function):
            return average_cells(gaps, self.step, self.margin) > 0.5
        return find_cells_near(gaps, min(self.chip // 4, self.margin), self.step, self.margin)
