"""The check of a map or a series on stable ground, where all that it reads is error.

Snow and a low sun shift whole patches of an image. Its pairs then agree with each other, and no fit can tell that from
flow. Only the rock shows it. So the errors of a result are widened until its own rock lies within them.
All cells share the added error: it is in the common part of a map's error, and is `vx_rock_error` in a series.

Arrays with a first axis of 2 hold vx and vy [meter/year].
"""

import json
from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage, special

from .speed import speed

Float = NDArray[np.floating[Any]]
Mask = NDArray[np.bool_]

STABLE_GROUND = "stable_ground"
"""The variable (y, x) in which pairs carry the mask that has corrected them."""
IS_ROCK = "is_rock"
"""The attribute of that variable, and of a mask, which is 1 if the user has named the ground as rock."""
STILL_GROUND = "still_ground"
"""The variable (y, x) of a map, and of the pairs that it has corrected, that marks the cells of its check."""
MAP_CHECK = "map_on_rock"
SERIES_CHECK = "series_on_rock"
"""The attributes that hold a `RockCheck` as JSON."""
MIN_CELLS = 100
"""The fewest cells for a check: five of them may then lie outside the interval."""
COVERAGE = 0.95
"""The share of the rock that the interval of 1.96 errors must hold."""
_MOVING_SIGMAS = 5.0
"""Ground that reads more than this many times its robust scatter is ice that the outlines lack. Of real snowy rock,
about 1 % does."""
_DRIFT_VARIANCE_FRACTION = 0.5
"""The probability that a drift of the ground is real motion, which the correction has taken from all velocities."""
_DECIMALS = 3


class RockCheck(NamedTuple):
    """The result of the check of a map or a series on stable ground."""

    cells: int
    """The number of cells that were checked."""
    rms: float
    """The root mean square of their speeds [meter/year]."""
    inside: float
    """The share of their components that the 95 % interval held before it was widened."""
    added_x: float
    added_y: float
    """The errors that were added in quadrature, 1 sigma [meter/year]; of a series, the largest of any window."""

    @property
    def added(self) -> Float:
        """The added errors (2,)."""
        return np.array([self.added_x, self.added_y])

    def to_json(self) -> str:
        """Return the value of the attribute."""
        return json.dumps(self._asdict())


def label_ground(is_stable: Mask, *, is_rock: bool = False) -> xr.Variable:
    """Return the variable `STABLE_GROUND`."""
    long_name = "1 on the stable ground that has corrected the pairs"
    attrs = {"long_name": long_name, "grid_mapping": "mapping", IS_ROCK: int(is_rock)}
    return xr.Variable(("y", "x"), is_stable.astype(np.uint8), attrs)


def read_check(attrs: Mapping[Any, Any], name: str = MAP_CHECK) -> RockCheck | None:
    """Read a check from the attributes of a dataset; None if none was made."""
    return RockCheck(**json.loads(attrs[name])) if name in attrs else None


def find_missing_error(values: Float, errors: Float, coverage: float = COVERAGE) -> Float:
    """Return the error (2,) to add in quadrature, so that a share of values (2, n) is as near zero as it should be.

    Examples
    --------
    >>> values = np.random.default_rng(0).normal(0, 5, (2, 10_000))
    >>> find_missing_error(values, np.array([[3.0], [6.0]])).round().tolist()
    [4.0, 0.0]
    """
    sigmas = special.ndtri((1 + coverage) / 2)
    missing = np.quantile((np.asarray(values, np.float64) / sigmas) ** 2 - errors**2, coverage, axis=1)
    return np.asarray(np.sqrt(np.maximum(missing, 0)).round(_DECIMALS))


def find_still(values: Float, errors: Float, is_ground: Mask) -> Mask:
    """Return the stable ground (y, x) of a map (2, y, x), without the cells on and beside ice that moves in it.

    The scatter is judged by the median, which a few glaciers among the ground hardly change.
    """
    is_ground = is_ground & np.isfinite(values + errors).all(0)
    if not is_ground.any():
        return is_ground
    missing = find_missing_error(values[:, is_ground], errors[:, is_ground], coverage=0.5)
    scatter = np.hypot(errors, missing[:, None, None])
    is_moving = is_ground & (np.abs(values) > _MOVING_SIGMAS * scatter).any(0)
    return np.asarray(is_ground & ~ndimage.binary_dilation(is_moving, np.ones((3, 3), bool)))


def check_map(values: Float, errors: Float, drift: complex = 0j) -> RockCheck | None:
    """Check the values (2, n) that a map has on still ground; None if they are too few.

    `drift` is a steady velocity that the correction took from this ground. The errors grow to hold it, too.
    """
    n_cells = values.shape[1]
    if n_cells < MIN_CELLS:
        return None
    drift_variance = _DRIFT_VARIANCE_FRACTION * np.array([drift.real, drift.imag]) ** 2
    for_drift = np.sqrt(np.maximum(drift_variance - np.median(errors, axis=1) ** 2, 0))
    added = np.maximum(find_missing_error(values, errors), for_drift)
    return summarize_check(values, errors, n_cells, added)


def summarize_check(values: Float, errors: Float, n_cells: int, added: Float) -> RockCheck:
    """Return the record of a check of finite values (2, n), which have these errors before `added` widens them."""
    rms = np.sqrt(np.mean(np.sum(np.square(values, dtype=np.float64), axis=0)))
    inside = np.mean(np.abs(values) <= special.ndtri((1 + COVERAGE) / 2) * errors)
    return RockCheck(n_cells, *np.round([rms, inside, *added], _DECIMALS).tolist())


def widen_errors(
    arrays: Mapping[str, NDArray[Any]], added: Float, names: tuple[str, str, str] = ("vx", "vy", "v")
) -> dict[str, NDArray[Any]]:
    """Return the errors of both components and of the speed, and any common parts, with `added` (2, ...) in quadrature.

    Examples
    --------
    >>> arrays = {"vx": 10.0, "vy": 0.0, "vx_error": 3.0, "vy_error": 1.0, "v_error": 3.0}
    >>> {name: float(error) for name, error in widen_errors(arrays, np.array([4.0, 0.0])).items()}
    {'vx_error': 5.0, 'vy_error': 1.0, 'v_error': 5.0}
    """
    x_name, y_name, _ = names
    _, along_flow = speed(arrays[x_name], arrays[y_name], *added)
    widened = {}
    for name, part in zip(names, (*added, along_flow), strict=True):
        for key in filter(arrays.__contains__, (f"{name}_error", f"{name}_common_error")):
            error = np.asarray(arrays[key])
            widened[key] = np.hypot(error, part).astype(error.dtype)
    return widened
