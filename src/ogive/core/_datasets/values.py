"""The decoder of values: stored numbers become velocities and dh/dt in m/yr, heights in m, and NaN where there is none.

    value = (stored * scale_factor + add_offset) * factor of the unit

`Reading` does that to plain arrays, `decode` to a variable, and `decode_values` to the quantities of a dataset. They
use what the attributes still declare and then remove it, so nothing is applied twice, whoever has opened the file.
"""

import logging
import re
from collections.abc import Callable
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from xarray.coding.common import lazy_elemwise_func
from xarray.core import indexing

from ...errors import ParameterError
from .._tables.units import metres_per, per_year, unit_of
from .._velocity.error_parts import PARTS

log = logging.getLogger("ogive")

RATE_YEAR_DAYS = 365.25
"""The year of dh/dt; that of velocities has 365 days."""
UNTAGGED = (-9999.0, -32767.0, -32768.0, -99999.0)
"""Numbers that stand for "no velocity" where no fill value is declared."""
_NO_SPEED = 1e6
"""Nothing on ice moves by more a year [m]; fill values such as -2e9 and the largest float do."""
_FILLS = ("_FillValue", "missing_value", "nodata")
_PACKING = (*_FILLS, "scale_factor", "add_offset", "_Unsigned")
_RANGES = ("valid_min", "valid_max", "valid_range", "actual_range")


class Quantity(NamedTuple):
    """A physical quantity: our unit for it, the factor from another unit, and the rule that an unknown one breaks."""

    unit: str
    factor_from: Callable[[str], float | None]
    rule: str


def _per_calendar_year(unit: str) -> float | None:
    return per_year(unit, RATE_YEAR_DAYS)


SPEED = Quantity("meter/year", per_year, "must be a speed such as m/yr or m/day")
HEIGHT_RATE = Quantity("m/yr", _per_calendar_year, "must have a unit of speed, such as m/yr or m/day")
LENGTH = Quantity("m", metres_per, "must be a length, such as m or ft")

SPEED_NAMES = re.compile(
    r"v[xy]?(_(error(_px|_modeled|_slow|_stationary)?|std|nmad|stable_shift\w*|smoothing_\w+))?|"
    r"v[xy]_(image_offset\w*|stuck)|mean_v\w*|checksum_(vx|vy|error)|"
    + "|".join(name for part in PARTS for name in part.variables)
)
"""The components, the speed, and their errors."""
_REQUIRED = {
    SPEED_NAMES: SPEED,
    re.compile(r"dhdt(_error)?"): HEIGHT_RATE,
    re.compile(r"(thickness|bed)(_error)?"): LENGTH,
}
"""Variables whose name says what they hold; another unit is refused."""
_OPTIONAL = {
    re.compile(r"d?v[xyra]?0?(_\w+)?"): SPEED,
    re.compile(r"(elevation|surface|geoid)(_error)?"): LENGTH,
}
"""Variables that may hold something else, such as a phase or a class; their unit decides."""


class Reading(NamedTuple):
    """The unit, packing and fill values that turn the stored numbers of one variable into values.

    Examples
    --------
    >>> Reading(365.0, tagged=False).of(np.array([0.5, -9999.0], np.float32)).tolist()
    [182.5, nan]
    >>> Reading(1.0, tagged=True, scale=0.1, fills=(-1,)).of(np.array([1600, -1])).tolist()
    [160.0, nan]
    """

    factor: float
    """Our unit in one of the variable; negative for a component that counts the other way."""
    tagged: bool
    """The missing values are known: NaN and `fills`. Otherwise `UNTAGGED` are missing, too."""
    scale: float = 1.0
    offset: float = 0.0
    fills: tuple[float, ...] = ()
    unsigned: bool = False
    """Signed integers stand for unsigned ones, which netCDF 3 lacks."""

    @property
    def is_plain(self) -> bool:
        """True if no unit, packing or fill value changes a stored number."""
        return self == Reading(1.0, self.tagged)

    def of(self, stored: NDArray[Any]) -> NDArray[np.float32]:
        """Return the values."""
        stored = np.asarray(stored)
        if self.tagged and self.is_plain:
            return stored.astype(np.float32, copy=False)
        numbers = stored.astype(f"u{stored.itemsize}") if self.unsigned else stored
        with np.errstate(over="ignore"):  # fill values may be the largest floats
            # Adding the offset also turns -0.0 into 0.0.
            values = numbers * np.float64(self.scale * self.factor) + (self.offset * self.factor + 0.0)
            fills = np.array(self.fills, stored.dtype if stored.dtype.kind == "f" else np.float64)
            is_void = np.isin(stored, fills)
            if not self.tagged:
                is_void |= np.isin(stored, UNTAGGED) | (np.abs(values) > _NO_SPEED)
            return np.where(is_void, np.nan, values).astype(np.float32)

    def lazily(self, array: xr.DataArray) -> xr.DataArray:
        """Return the values of an array in Dask chunks."""
        if self.tagged and self.is_plain:
            return array
        values: xr.DataArray = xr.apply_ufunc(self.of, array, dask="parallelized", output_dtypes=[np.float32])
        return values


def read_packing(variable: xr.Variable, what: str, factor: float = 1.0) -> Reading:
    """Return the reading that a variable declares; `factor` is that of its unit.

    Raises
    ------
    ParameterError
        Its scale or offset is not one finite number.
    """
    attrs = variable.attrs
    # rioxarray uses the plural where the bands of a file differ.
    declared = attrs.get("scale_factor", attrs.get("scales", 1)), attrs.get("add_offset", attrs.get("offsets", 0))
    scales, offsets = map(_numbers, declared)
    if len(scales) != 1 or len(offsets) != 1 or scales[0] == 0 or not np.isfinite(scales[0] + offsets[0]):
        rule = "needs one finite scale other than 0, and one finite offset"
        fix = "set its attributes scale_factor and add_offset to those of this map"
        raise ParameterError(what, rule=rule, value=declared, fix=fix)
    fills = tuple(fill for key in _FILLS for fill in _numbers(attrs.get(key)))
    # xarray notes in the encoding what it has masked. In float32 it misses a float64 such as -9999.9.
    masked = [fill for key in _FILLS for fill in _numbers(variable.encoding.get(key))]
    with np.errstate(over="ignore"):
        fills += tuple(fill for fill in masked if variable.dtype == np.float32 and float(np.float32(fill)) != fill)
    unsigned = variable.dtype.kind == "i" and str(attrs.get("_Unsigned")).lower() == "true"
    return Reading(factor, bool(fills or masked), scales[0], offsets[0], fills, unsigned)


def _numbers(attribute: Any) -> list[float]:
    """Return the distinct numbers in an attribute, without NaN."""
    if attribute is None:  # as nearly always
        return []
    try:
        return [number for number in np.unique(np.asarray(attribute, np.float64)).tolist() if not np.isnan(number)]
    except (TypeError, ValueError):
        return []


def read_factor(quantity: Quantity, unit: str, what: str) -> float:
    """Return the factor from a unit to ours; 1 for none.

    Raises
    ------
    ParameterError
        The unit is unknown, or that of another quantity.
    """
    if (factor := quantity.factor_from(unit or quantity.unit)) is None:
        fix = f"convert it, and set its attribute units to {quantity.unit!r}"
        raise ParameterError(what, rule=quantity.rule, value=repr(unit), fix=fix)
    return factor


def decode(variable: xr.Variable, what: str, quantity: Quantity | None = None, default: str = "") -> xr.Variable:
    """Return the values of a variable, as lazy as it is; the same object if it needs no change.

    Parameters
    ----------
    variable : xr.Variable
    what : str
        Its name in messages.
    quantity : Quantity, optional
        Without it, the unit stays.
    default : str
        The unit if it declares none; "" for ours.

    Examples
    --------
    >>> packed = xr.Variable("x", [20, -1], {"scale_factor": 0.1, "_FillValue": -1, "units": "m/day"})
    >>> speed = decode(packed, "vx", SPEED)
    >>> speed.values.tolist(), speed.attrs
    ([730.0, nan], {'units': 'meter/year'})
    """
    unit = unit_of(variable.attrs, default)
    reading = read_packing(variable, what, 1.0 if quantity is None else read_factor(quantity, unit, what))
    # Squares of integer components would overflow.
    if reading.is_plain and not (quantity is SPEED and variable.dtype.kind in "iu"):
        return variable
    if quantity is not None and reading.factor != 1:
        log.info("%s: converted from %s to %s", what, unit, quantity.unit)
    reading = reading if quantity is SPEED else reading._replace(tagged=True)
    return apply_reading(variable, reading, quantity.unit if quantity and reading.factor != 1 else "")


def apply_reading(variable: xr.Variable, reading: Reading, unit: str) -> xr.Variable:
    """Return the values of a variable, without the attributes of its stored numbers; `unit` is a new one."""
    data: Any = variable._data
    if isinstance(data, np.ndarray):
        data = reading.of(data)
    else:
        data = lazy_elemwise_func(data, reading.of, np.dtype(np.float32))
        data = indexing.LazilyIndexedArray(data) if variable.chunks is None else data
    stale = (*_PACKING, *_RANGES, "scales", "offsets", *(["unit"] if unit else []))
    attrs = {key: value for key, value in variable.attrs.items() if key not in stale}
    encoding = {key: value for key, value in variable.encoding.items() if key in ("grid_mapping", "preferred_chunks")}
    return xr.Variable(variable.dims, data, attrs | ({"units": unit} if unit else {}), encoding)


def decode_array(array: xr.DataArray, what: str, quantity: Quantity | None = None, default: str = "") -> xr.DataArray:
    """Return `decode` of an array with coordinates."""
    variable = decode(array.variable, what, quantity, default)
    return array if variable is array.variable else array._replace(variable)


def decode_values(dataset: xr.Dataset, what: str, *, strict: bool = True) -> xr.Dataset:
    """Decode the velocities, heights and dh/dt of a dataset, which are known by their names.

    A speed without a unit has that of `vx`, an error of dh/dt that of `dhdt`.

    Raises
    ------
    ParameterError
        A unit is unknown. It stays as it is without `strict`, and in a user's own kind of dataset.
    """
    variables = dataset.variables
    decoded = {}
    kind = str(dataset.attrs.get("kind", ""))
    strict = strict and ("vx" in variables or kind in ("", "velocity", "series", "mosaic") or kind.startswith("ogive."))
    for name in dataset.data_vars:
        variable = variables[name]
        pattern = next((pattern for pattern in (*_REQUIRED, *_OPTIONAL) if pattern.fullmatch(str(name))), None)
        if pattern is None or variable.dtype.kind not in "fiu":
            continue
        quantity = (_REQUIRED | _OPTIONAL)[pattern]
        is_required = pattern in _REQUIRED
        parents = {SPEED: (str(name)[:2], "vx"), HEIGHT_RATE: ("dhdt",)}.get(quantity, ()) if is_required else ()
        unit = next(filter(None, (unit_of(variables[n].attrs) for n in (name, *parents) if n in variables)), "")
        if quantity.factor_from(unit) is not None or (is_required and (strict or not unit)):
            decoded[name] = decode(variable, f"{what}, {name}", quantity, unit)
        elif name == "elevation":
            decoded[name] = decode(variable, f"{what}, {name}")
    changed = {name: variable for name, variable in decoded.items() if variable is not variables[name]}
    return dataset.assign(changed) if changed else dataset
