"""The contract of a matching kernel, and a base class with the parts that kernels share."""

from collections.abc import Sequence
from typing import Any, ClassVar, Protocol, runtime_checkable

import numpy as np
from numpy.typing import ArrayLike, NDArray

from .. import flags
from ._memory import PREPARE, Footprint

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
