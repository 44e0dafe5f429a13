"""A run applies its own check: errors that the motion across the flow shows to be too small are widened."""

from typing import Any

import numpy as np
import xarray as xr

from ...core import provenance
from ...core._attrs import make_variable
from ...core._velocity.error_parts import REGISTRATION, SMOOTHING, subtract_parts
from ...core._velocity.rock_check import STABLE_GROUND
from ..config import RunConfig
from .checks import WIDENING, check_across_flow, choose_moving_cells
from .extent import ice_mask


def measure_shortfall(config: RunConfig, corrected: xr.Dataset) -> float:
    """Return the factor by which the errors of corrected pairs are too small; 1 unless their check clearly fails."""
    stable = corrected[STABLE_GROUND] > 0 if STABLE_GROUND in corrected else None
    check = check_across_flow(corrected, choose_moving_cells(stable, ice_mask(config, corrected)))
    return round(check.scores["factor"], 2) if check is not None and check.verdict == "too small" else 1.0


def widen_errors(pairs: xr.Dataset, factor: float) -> xr.Dataset:
    """Multiply the errors of pairs by a factor, but not the smoothing by the chip, which the check cannot see."""
    old = pairs.variables
    new: dict[str, Any] = {}
    for name in ("vx", "vy"):
        scaled = (f"{name}_error", f"{name}_error_scale", f"{name}_error_floor", REGISTRATION.variable.format(name))
        new |= {key: factor * old[key] for key in scaled if key in old}
        if (total := old.get(f"{name}_error_px")) is not None:
            smoothing = old.get(SMOOTHING.variable.format(name), np.float32(0))
            checked = subtract_parts(total, smoothing, min_fraction=0)
            new[f"{name}_error_px"] = np.sqrt(total**2 + (factor**2 - 1) * checked)
    widened = {key: make_variable(values.astype(old[key].dtype), old[key].attrs) for key, values in new.items()}
    return provenance.record(pairs.assign(widened), WIDENING, factor=factor)
