"""The unit in which a figure shows speeds. Datasets and tables stay in meter/year."""

from typing import Any, NamedTuple

from matplotlib.colors import Normalize

from ..core.grid import YEAR_DAYS
from ..errors import ParameterError
from . import style


class SpeedUnit(NamedTuple):
    """A unit's name in labels, and the factor that converts meter/year to it."""

    name: str
    factor: float

    @property
    def digits(self) -> int:
        """The decimals of a score."""
        return 2 if self.factor == 1 else 4

    def relabel(self, label: str) -> str:
        """Return a label with this unit in place of m/yr."""
        return label.replace(style.SPEED_UNIT, self.name)

    def convert_norm(self, norm: Normalize, limits: Any) -> Normalize:
        """Return a scale that was chosen in meter/year with round ends in this unit. Given `limits` are in it already.

        Examples
        --------
        >>> read_unit("m/day").convert_norm(Normalize(0, 8000), None).vmax
        22.0
        """
        if limits is not None or self.factor == 1:
            return norm
        low, high = (float(f"{(end or 0) * self.factor:.2g}") for end in (norm.vmin, norm.vmax))
        return type(norm)(low, high)


PER_YEAR = SpeedUnit(style.SPEED_UNIT, 1.0)
_FACTORS = {"m/yr": 1.0, "m/a": 1.0, "m/day": 1 / YEAR_DAYS, "m/d": 1 / YEAR_DAYS}


def read_unit(units: Any) -> SpeedUnit:
    """Read the argument `units`."""
    if not isinstance(units, str) or units not in _FACTORS:
        raise ParameterError("units", rule=f"must be one of {', '.join(_FACTORS)}", value=repr(units), fix="'m/day'")
    return SpeedUnit(units, _FACTORS[units])
