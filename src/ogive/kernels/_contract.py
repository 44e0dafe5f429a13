"""The contract of a matching kernel, and what a kernel need not write itself."""

from collections.abc import Sequence
from typing import Any, Protocol, runtime_checkable

import numpy as np
from numpy.typing import ArrayLike, NDArray

from .. import flags
from ._memory import PREPARE, Footprint

Displacements = dict[str, NDArray[Any]]
"""What `match` returns, each (ny, nx): `dy`, `dx` [px; NaN where invalid], `dy_error`, `dx_error` [px, 1 sigma; NaN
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
        """What `match` returns beside `blocks.OUTPUTS`."""

    def halo(self) -> int:
        """Pixels needed beyond the output cells, on each side."""

    def memory(self, cells: tuple[int, int], pairs: int = 1) -> Footprint:
        """Upper bound of the memory of a block of (ny, nx) cells, whose layers are made of so many pairs each."""

    def prepare(self, image: NDArray[np.float32], valid: NDArray[np.bool_]) -> Any:
        """Everything that belongs to one scene window and is shared by all its pairs (filters, tables).

        Raises
        ------
        ParameterError
            The window is smaller than one cell with its halo.
        """

    def match(self, first: Any, second: Any) -> Displacements:
        """Displacements between two prepared windows, each array of shape (ny, nx)."""


@runtime_checkable
class Guided(Kernel, Protocol):
    """A kernel that can search round a prior, and match stacks of pairs.

    `match(first, second, prior)` takes displacements (2, ny + 2 margin, nx + 2 margin) [px].
    """

    @property
    def margin(self) -> int:
        """Cells beyond the output that take part in its judgement."""

    def match(self, first: Any, second: Any, prior: NDArray[np.float32] | None = None) -> Displacements:
        """Displacements between two prepared windows, searched round the prior."""

    def match_stack(self, pairs: Sequence[tuple[Any, Any]]) -> Displacements:
        """Displacements common to several pairs of like time spans."""


@runtime_checkable
class Multiband(Kernel, Protocol):
    """A kernel that compares several bands at once: its windows are (h, w) or (bands, h, w), with one mask."""

    @property
    def multiband(self) -> bool:
        """True."""

    def memory(self, cells: tuple[int, int], pairs: int = 1, bands: int = 1) -> Footprint:
        """Upper bound of the memory of a block, as in `Kernel`, for images of so many bands."""


class KernelBase:
    """What kernels have in common: a frozen dataclass that inherits it writes `halo`, `prepare` and `match` alone.

    Among its parameters are `step` and `chip` [px]. One that compares several bands says `multiband = True`.
    """

    @property
    def extras(self) -> tuple[str, ...]:
        """What `match` returns beside `blocks.OUTPUTS`: nothing."""
        return ()

    def memory(self: Kernel, cells: tuple[int, int], pairs: int = 1, bands: int = 1) -> Footprint:
        """Upper bound of the memory of one block of so many cells: image, mask and answers.

        What `match` has in the making only the kernel itself can tell.
        """
        height, width = (n * self.step + 2 * self.halo() for n in cells)
        pixels = height * width
        return Footprint(
            scene=(4 * bands + 1) * pixels, prepare=PREPARE * bands * pixels, match=64 * cells[0] * cells[1]
        )

    def cells(self: Kernel, window: NDArray[Any]) -> tuple[int, int]:
        """Rows and columns of output cells in a window (..., h, w)."""
        ny, nx = ((n - 2 * self.halo()) // self.step for n in window.shape[-2:])
        return ny, nx

    def answers(self: Kernel, dy: ArrayLike, dx: ArrayLike, **others: NDArray[Any]) -> Displacements:
        """All that `match` returns, from displacements [px], NaN where there is none, and whatever else is known.

        Of the others, `chip` is the kernel's and `flag` 0 where there is a displacement, 0 and NO_DATA where there is
        none; the rest is NaN.
        """
        matched = np.isfinite(dy) & np.isfinite(dx)
        nothing = np.full(matched.shape, np.nan, np.float32)
        return {
            "dy": np.where(matched, dy, nothing).astype(np.float32),
            "dx": np.where(matched, dx, nothing).astype(np.float32),
            **dict.fromkeys(("dy_error", "dx_error", "corr", "snr", "peak_ratio", "valid_fraction"), nothing),
            "chip": np.where(matched, np.max(self.chip), 0).astype(np.uint16),
            "flag": np.where(matched, 0, flags.NO_DATA).astype(np.uint16),
            **others,
        }
