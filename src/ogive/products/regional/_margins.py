"""Vectors near the edge of the ice in units without strips: their chips hold rock too, and may follow either.

Such a chip finds the rock whenever the ice has moved far or changed, so long pairs would call the margin of a fast
glacier stagnant, with tiny errors. Those vectors are dropped. The errors of the others grow by the range of the
velocity across the chip: that part is alike in all pairs, like the chip's smoothing, and is counted with it.
"""

import math
from itertools import product
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from ...clean._scales import scales_of
from ...core import grid as grids
from ._registration.table import COMPONENTS

Real = NDArray[np.float32]
Cells = tuple[NDArray[np.intp], NDArray[np.intp]]

_STILL_PX, _APART_PX = 1.0, 2.0
"""A vector shorter than the first is that of the rock; from the second on, ice and rock make separate peaks."""
_MIN_NEIGHBOURS = 2
"""So many cells of a chip must show that the ice there has gone or moved."""
_NOISE_SIGMAS = 3.0
"""The largest of a chip's differences that noise alone gives, in sigmas of one vector."""


def measure_radius(velocity: xr.Dataset) -> int:
    """Return the cells around a vector that its smallest chip reaches into."""
    return math.ceil(scales_of(velocity).min_chip / 2)


def judge_margins(velocity: xr.Dataset, cells: Cells) -> tuple[NDArray[np.bool_], dict[str, Real]]:
    """Examine the vectors at some cells of a filtered velocity.

    Returns
    -------
    follows_rock : (pairs, cells) bool
        The vector stands still, while ice in its chip moves or is lost.
    errors : dict of (pairs, cells)
        For each component, 1 sigma of a value that may be that of any place in the chip [meter/year].
    """
    per_pixel = (scales_of(velocity).pixel * grids.YEAR_DAYS / grids.pair_days(velocity).values)[:, None]
    maps: dict[str, Any] = {name: velocity[name].values for name in (*COMPONENTS, "flag")}
    own, radius = {name: maps[name][:, *cells] for name in COMPONENTS}, measure_radius(velocity)
    witnesses, spread = np.zeros(own["vx"].shape, np.int64), {name: np.zeros_like(own[name]) for name in COMPONENTS}
    for steps in product(range(-radius, radius + 1), repeat=2):
        at = tuple(np.clip(k + step, 0, n - 1) for k, step, n in zip(cells, steps, maps["vx"].shape[1:], strict=True))
        other = {name: maps[name][:, *at] for name in maps}
        witnesses += flags.failed(other["flag"]) | (np.hypot(other["vx"], other["vy"]) > _APART_PX * per_pixel)
        spread = {name: np.fmax(spread[name], np.abs(other[name] - own[name])) for name in COMPONENTS}
    errors = {}
    for name in COMPONENTS:
        names = (f"{name}_{kind}" for kind in ("error_px", "registration_error", "smoothing_error"))
        arrays = (velocity.variables[error].values for error in names if error in velocity)
        total, *shared = (np.nan_to_num(array[:, *cells] if array.ndim == 3 else array[:, None]) for array in arrays)
        noise_variance = np.maximum(total**2 - sum(part**2 for part in shared), 0)
        # A uniform distribution over the range.
        errors[name] = np.sqrt(np.maximum(spread[name] ** 2 - _NOISE_SIGMAS**2 * noise_variance, 0) / 3)
    is_still = np.hypot(own["vx"], own["vy"]) < _STILL_PX * per_pixel
    return is_still & (witnesses >= _MIN_NEIGHBOURS), errors
