"""Checks of arguments that are single numbers. True and False are none, and neither are NaN and infinity."""

import math
from numbers import Integral, Real
from typing import Any

from ...errors import ParameterError


def _is_number(value: Any) -> bool:
    return not isinstance(value, bool) and isinstance(value, Real) and math.isfinite(value)


def check_number(
    name: str, value: Any, low: float, high: float = math.inf, fix: str = "leave it out", unit: str = ""
) -> float:
    """Return a number within these limits, and refuse anything else."""
    if not (_is_number(value) and low <= value <= high):
        limits = f"from {low:g} to {high:g}" if high < math.inf else f"of at least {low:g}"
        raise ParameterError(name, rule=f"must be a number {limits}{unit and f' [{unit}]'}", value=repr(value), fix=fix)
    return float(value)


def check_positive(name: str, value: Any, fix: str = "leave it out") -> float:
    """Return a number above 0, and refuse anything else."""
    if not (_is_number(value) and value > 0):
        raise ParameterError(name, rule="must be a number above 0", value=repr(value), fix=fix)
    return float(value)


def check_count(name: str, value: Any, least: int = 1) -> None:
    """Refuse anything but a whole number of at least `least`."""
    if not (_is_number(value) and isinstance(value, Integral) and int(value) >= least):
        raise ParameterError(
            name, rule=f"must be an integer of at least {least}", value=repr(value), fix="leave it out"
        )
