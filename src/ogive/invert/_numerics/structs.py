"""Numba options and array types for the compiled functions, and the records that the annual means use."""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ... import flags
from ...core._jit.cache import JIT as JIT

Float = NDArray[np.float64]
Complex = NDArray[np.complex128]
Integers = NDArray[np.int64]

FASTMATH = {"contract", "nsz"}
"""Floating-point operations may be fused, but not re-ordered, so sums do not depend on how a loop is compiled."""
FUSED: dict[str, Any] = {**JIT, "fastmath": FASTMATH}

TOO_FEW, GAP, SCREENED = (np.uint16(bit) for bit in (flags.TOO_FEW_PAIRS, flags.GAP, flags.SCREENED))


class Years(NamedTuple):
    """The calendar years of the data, and which years and pairs belong to the climatology."""

    inside: NDArray[np.bool_]
    """True for the years that the data span completely."""
    lengths: Float
    """The length of each year [day]."""
    since: Float
    """Time of the annual mean since the intercept [year]."""
    wanted: NDArray[np.bool_]
    """True for the years that belong to the climatology."""
    chosen: NDArray[np.bool_]
    """True for the pairs whose mid-date belongs to the climatology."""


class Annual(NamedTuple):
    """The output arrays of the annual means and the climatology, which the compiled code fills."""

    fitted: Float
    """(7, years, cells): vx, vy, v, their three errors, and the sum of the weights."""
    flag: NDArray[np.uint16]
    climate: Float
    """(7, 3, cells): intercept, its error, trend, amplitude, its error, phase and trend error, for vx, vy and v."""
    counts: NDArray[np.uint32]
    """(3, cells): the numbers of pairs that are valid, rejected, and screened out."""
    shares: Float
    """(2, cells): the number of pairs used in the climatology, and the percentage not used."""
    longest: Float
    """(cells,): the longest baseline that screening allowed [day]."""
