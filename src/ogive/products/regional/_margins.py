"""Vectors near the edge of the ice, whose chips hold rock too, and may follow either.

Such a chip finds the rock whenever the ice has moved far or changed, so long pairs would call the margin of a fast
glacier stagnant, with tiny errors. Those vectors are dropped. The errors of the others grow by the range of the
velocity across the chip: that part is alike in all pairs, like the chip's smoothing, and is counted with it.

A strip holds no rock, but the edge of the ice stands still in the images too, and no outline is exact. So the same
holds for strips on the outline, and fades away from it.
"""

import math
from collections.abc import Callable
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
_MIN_FRACTION_WITH_STRIPS = 0.25
"""Single strips also fail on ice that lasts, so it takes this part of the cells: half of the ice, on the outline."""
_NOISE_SIGMAS = 3.0
"""The largest of a chip's differences that noise alone gives, in sigmas of one vector."""
_SQUARE = (np.indices((8, 8)) - 3.5) / 8
_DISC = _SQUARE[:, np.hypot(*_SQUARE) < 0.5]
"""Points (2, n) in a disc of diameter 1."""


def measure_radius(velocity: xr.Dataset) -> int:
    """Return the cells around a vector that its smallest chip reaches into."""
    return math.ceil(scales_of(velocity).min_chip / 2)


def measure_exposure(velocity: xr.Dataset, rows: Any, columns: Any, is_own: Callable[[Any, Any], Any]) -> Real:
    """Return the part of a chip's error that strips have at points: 1 on a straight outline, 0 half a chip from it.

    `is_own` tests whether rows and columns (any, points) lie on the side of their point.
    """
    down, right = scales_of(velocity).min_chip * _DISC[..., None]
    return np.asarray(np.minimum(2 - 2 * is_own(rows + down, columns + right).mean(0), 1), np.float32)


def judge_margins(velocity: xr.Dataset, cells: Cells, *, strips: bool) -> tuple[NDArray[np.bool_], dict[str, Real]]:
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
    needed = _MIN_FRACTION_WITH_STRIPS * (2 * radius + 1) ** 2 if strips else _MIN_NEIGHBOURS
    return is_still & (witnesses >= needed), errors
