"""Check a mean map and a series on the stable ground of their pairs, and widen their errors; see `rock_check`."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..clean._ground.drift import measure_removed_drift
from ..core import grid
from ..core._runtime.tasks import compute_calls, cut_evenly
from ..core._velocity import rock_check
from ..core._velocity.error_parts import ROCK
from ..core._velocity.rock_check import STABLE_GROUND, STILL_GROUND, Float, Mask, RockCheck
from ..cube._masks import image_pixel
from ._observations import Method, Observations, Screening
from ._series import Outputs, pixel_variable

_COMPONENTS = ("vx", "vy")
_SAMPLE_CELLS = 400
"""The number of cells on which a series is checked. They give a coverage of 95 % to about 1 %."""
_TASK_VECTORS = 2**16
"""The vectors of the sample that one task inverts, in about half a second."""


def check_and_widen_map(maps: Outputs, pairs: xr.Dataset, is_ice: Mask) -> RockCheck | None:
    """Check a mean map on the stable ground of its pairs; None if they have too little.

    This widens the errors in `maps`, and adds `STILL_GROUND` to it.
    """
    if STABLE_GROUND not in pairs:
        return None
    is_stable = pairs[STABLE_GROUND].transpose("y", "x").values == 1
    values = np.array([maps[name] for name in _COMPONENTS])
    errors = np.array([maps[f"{name}_error"] for name in _COMPONENTS])
    is_still = rock_check.find_still(values, errors, is_stable & ~is_ice & (maps["flag"] == 0))
    drift = measure_removed_drift(pairs).to_velocity(image_pixel(pairs))
    check = rock_check.check_map(values[:, is_still], errors[:, is_still], drift)
    if check is None:
        return None
    maps |= rock_check.widen_errors(maps, check.added)
    maps[STILL_GROUND] = is_still.astype(np.uint8)
    return check


@dataclass(frozen=True, eq=False)
class _WidenedEstimator:
    """A wrapper that adds the errors that stable ground has shown to those of an estimator.

    Parameters
    ----------
    estimate : callable
        Any `Estimator`.
    added : (2, windows, 1) float
        1 sigma of vx and vy [meter/year]; one window stands for all.
    is_lasting : bool
        The error is the same at all times, so it is also an error of means and displacements, and is stored as a part.
    """

    estimate: Callable[..., Outputs]
    added: Float
    is_lasting: bool

    def __call__(self, observations: Observations, edges: Float, options: Any, screening: Screening | None) -> Outputs:
        """Estimate the series of a block."""
        out = self.estimate(observations, edges, options, screening)
        out = out | rock_check.widen_errors(out, self.added)
        if not self.is_lasting:
            return out
        if "vx0_error" in out:
            out |= rock_check.widen_errors(out, self.added.ravel(), ("vx0", "vy0", "v0"))
        if "d_error" in out:
            years = (edges[:, 1:] - edges[0, 0]) / grid.YEAR_DAYS
            out["d_error"] = np.hypot(out["d_error"], years * self.added.max())
        has_series = np.isfinite(out["vx"]).any(0)
        for name, added in zip(ROCK.variables, self.added.ravel(), strict=True):
            out[name] = np.where(has_series, added, np.nan)
        return out


def inherit_map_error(method: Method, pairs: xr.Dataset) -> Method:
    """Return a method whose errors include what the check of the pairs' mean map has added to that map."""
    check = rock_check.read_check(pairs.attrs)
    if check is None or not check.added.any():
        return method
    parts = {}
    for name in _COMPONENTS:
        parts[ROCK.variable.format(name)] = pixel_variable(ROCK.units, ROCK.long_name.format(name))
    estimate = _WidenedEstimator(method.estimate, check.added[:, None, None], is_lasting=True)
    return replace(method, estimate=estimate, variables={**method.variables, **parts})


def check_and_widen_series(
    method: Method, invert_block: Callable[..., Outputs], inputs: Iterable[xr.DataArray], pairs: xr.Dataset
) -> tuple[Method, RockCheck | None]:
    """Invert a fixed sample of the pairs' still ground; return the method with errors that hold it, and the check.

    `invert_block` applies the method to a block of the `inputs`. Each window is widened by itself, because a month of
    snow says little about one of summer. A window with few values gets the error of all windows together.
    """
    sample = _read_sample(inputs, pairs)
    if not sample:
        return method, None
    n_pairs, _, n_sampled = sample[0].shape
    calls = []
    for part in cut_evenly(n_sampled, _TASK_VECTORS // n_pairs):
        calls.append((invert_block, [array.isel(cell=part, missing_dims="ignore").values for array in sample]))
    values, errors = np.concatenate(compute_calls(_invert_sample, calls), axis=-1)
    is_valid = np.isfinite(values + errors).all(0)
    n_cells = int(is_valid.any(0).sum())
    if n_cells < rock_check.MIN_CELLS:
        return method, None
    added = np.empty((2, len(is_valid), 1))
    added[:] = rock_check.find_missing_error(values[:, is_valid], errors[:, is_valid])[:, None, None]
    for window, cells in enumerate(is_valid):
        if cells.sum() >= rock_check.MIN_CELLS:
            added[:, window, 0] = rock_check.find_missing_error(values[:, window, cells], errors[:, window, cells])
    check = rock_check.summarize_check(values[:, is_valid], errors[:, is_valid], n_cells, added.max((1, 2)))
    if not added.any():
        return method, check
    return replace(method, estimate=_WidenedEstimator(method.estimate, added, is_lasting=False)), check


def _invert_sample(invert_block: Callable[..., Outputs], inputs: list[NDArray[Any]]) -> NDArray[Any]:
    """Return values and errors of a block of one row, as (2, components, windows, cells)."""
    series = invert_block(*inputs)
    return np.array([[series[name + suffix][:, 0] for name in _COMPONENTS] for suffix in ("", "_error")])


def _read_sample(inputs: Iterable[xr.DataArray], pairs: xr.Dataset) -> list[xr.DataArray]:
    """Read the inputs in a fixed sample of the still ground, as a block of one row; none if that is too small."""
    if STILL_GROUND not in pairs:
        return []
    cells = np.argwhere(pairs[STILL_GROUND].transpose("y", "x").values == 1)
    if len(cells) < rock_check.MIN_CELLS:
        return []
    rows, columns = np.random.default_rng(0).permutation(cells)[:_SAMPLE_CELLS].T
    at = {"y": xr.Variable(("row", "cell"), rows[None]), "x": xr.Variable(("row", "cell"), columns[None])}
    # As one dataset, the inputs are read in one pass over the pairs.
    sample = xr.Dataset({k: array.variable.isel(at, missing_dims="ignore") for k, array in enumerate(inputs)})
    return list(sample.compute().values())
