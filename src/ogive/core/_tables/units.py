"""Spellings of units: compare two units, and convert speeds to meter/year with a year of 365 days."""

import re
from collections.abc import Mapping
from typing import Any

from ..._advice import advise
from ...errors import StoreError
from .. import grid

_SPELLINGS = {
    "mm": ("millimeter",),
    "cm": ("centimeter",),
    "dm": ("decimeter",),
    "m": ("meter",),
    "km": ("kilometer",),
    "ft": ("foot", "feet"),
    "s": ("sec", "second"),
    "h": ("hr", "hour"),
    "d": ("day",),
    "yr": ("a", "y", "year", "annum", "common_year"),
    "deg": ("degree",),
}
"""The symbol of each unit, and its other names. Plurals and "metre" need no entry."""
_SYMBOLS = {name: symbol for symbol, names in _SPELLINGS.items() for name in (symbol, *names)}
_LENGTH_M = {"mm": 1e-3, "cm": 1e-2, "dm": 0.1, "m": 1.0, "km": 1e3, "ft": 0.3048}
_SURVEY_FOOT_M = 1200 / 3937
_DURATION_DAYS = {"s": 1 / 86400, "h": 1 / 24, "d": 1.0}
_NOTATIONS = (
    ("⁻¹", "-1"),
    ("−", "-"),
    ("·", " "),
    ("**", ""),
    ("^", ""),
    ("{", ""),
    ("}", ""),
    (" per ", "/"),
    ("_per_", "/"),
)
"""Notations of powers, products and quotients, each with its plain form."""
_FACTOR = re.compile(r"(/?)\s*([^\W\d_]+|%)(-?\d+)?")
"""One factor of a compound unit: a slash if it divides, a name, an exponent."""
_SPEED = re.compile(r"([a-z]+)(?:/([a-z_]+)|[ .*]+([a-z_]+)-1)")
"""A length over a time, or a length times a time to the power of -1."""
_ANGLE = re.compile(
    r"(?:decimal )?(?:°|º|deg\.?|degrees?|d{2,3}(?:\.d+)?°?)?[ _]*(n(?:orth)?|e(?:ast)?|s(?:outh)?|w(?:est)?)?"
    r"(?: ?\(?wgs[ -]?84\)?)?"
)
"""Degrees, with the compass direction in which they are positive."""


def same_unit(first: object, second: object) -> bool:
    """Return whether two `units` attributes are spellings of one unit.

    Case matters, as in "Mm" and "mm". A name that is not in the table of spellings equals only itself.

    Examples
    --------
    >>> [same_unit("meter/year", unit) for unit in ("m/y", "m a-1", "metres per year", "m·yr⁻¹", "m/day", "km/yr", "m")]
    [True, True, True, True, False, False, False]
    >>> same_unit("Gt/yr", "Gt year^-1"), same_unit("m2", "m"), same_unit("ms", "m"), same_unit("day of year", "days")
    (True, False, False, True)
    """
    return _exponents(str(first)) == _exponents(str(second))


def per_year(unit: str, year_days: float = grid.YEAR_DAYS) -> float | None:
    """Return the factor from a unit of speed to meter/year; None for any other unit.

    Examples
    --------
    >>> [per_year(unit) for unit in ("m/yr", "meters per year", "m a-1", "m·yr⁻¹", "km/yr", "m/d", "m day^-1")]
    [1.0, 1.0, 1.0, 1.0, 1000.0, 365.0, 365.0]
    >>> round(per_year("cm/day"), 6), per_year("m"), per_year("pixel/day")
    (3.65, None, None)
    """
    text = _normalize_notation(unit.strip().strip("[]()").lower())
    match = _SPEED.fullmatch(re.sub(r"\s*/\s*", "/", text))
    if match is None:
        return None
    metres = _LENGTH_M.get(_symbol(match[1]))
    days = {**_DURATION_DAYS, "yr": year_days}.get(_symbol(match[2] or match[3]))
    return None if metres is None or days is None else metres * year_days / days


def metres_per(unit: str) -> float | None:
    """Return the metres in a unit of height or thickness; None for any other unit.

    Examples
    --------
    >>> metres_per("Meters"), metres_per("ft"), round(metres_per("US survey foot"), 7), metres_per("m/yr")
    (1.0, 0.3048, 0.3048006, None)
    """
    if re.fullmatch(r"us[-_ ]?(survey[_ ])?(ft|foot|feet)|(ft|foot|feet)[-_ ]?us", unit.strip().lower()):
        return _SURVEY_FOOT_M
    return factor_to("m", re.sub(r"(?i)\s*(a\.?s\.?l\.?|above .*| (of )?ice)$", "", unit))


def factor_to(target: str, unit: str) -> float | None:
    """Return the factor from a unit to a target unit; None if they measure different quantities.

    Parameters
    ----------
    target : str
        "m", "m/yr" or "degree".
    unit : str
        The unit in any common spelling.

    Examples
    --------
    >>> factor_to("m", "km"), factor_to("m/yr", "m/day"), factor_to("degree", "°W"), factor_to("m", "m/day")
    (1000.0, 365.0, -1.0, None)
    """
    text = " ".join(unit.strip().strip("[](){}").lower().split())
    if target == "degree":
        match = _ANGLE.fullmatch(text)
        return None if match is None or not text else -1.0 if (match[1] or "")[:1] in ("w", "s") else 1.0
    if target == "m":
        return _LENGTH_M.get(_symbol(text))
    return per_year(text)


def factor_of(attrs: Mapping[Any, Any], what: str, *, override: str | None = None, default: str = "") -> float:
    """Return the factor that converts a velocity variable to meter/year.

    Parameters
    ----------
    attrs : mapping
        The variable's attributes.
    what : str
        The variable and its file, for the error.
    override : str, optional
        The unit that the user specified; it overrides the attributes.
    default : str
        The unit of the product, for a variable that declares none.

    Raises
    ------
    StoreError
        There is no unit, or it is not a unit of speed.

    Examples
    --------
    >>> factor_of({"units": "m/d"}, "vx")
    365.0
    """
    unit = override or unit_of(attrs, default)
    if metres_per(unit) is not None:
        fix = advise(
            "pass the unit of speed, or {open_velocity(..., units=$unit)} for the motion between two dates",
            unit=repr(unit),
        )
        raise StoreError(what, rule="has the unit of a displacement, not of a speed", value=repr(unit), fix=fix)
    return _require_factor(per_year(unit), unit, what, "m/day", "m/yr")


def metres_in(attrs: Mapping[Any, Any], what: str, *, override: str | None = None, default: str = "") -> float:
    """Return the factor that converts a displacement variable to metres; the arguments are those of `factor_of`.

    Examples
    --------
    >>> metres_in({"unit": "cm"}, "dx")
    0.01
    """
    unit = override or unit_of(attrs, default)
    return _require_factor(_LENGTH_M.get(_symbol(unit.lower())), unit, what, "m")


def unit_of(attrs: Mapping[Any, Any], default: str = "") -> str:
    """Return the unit that a variable declares; TICOI writes `unit` where others write `units`."""
    unit = attrs.get("unit", attrs.get("units"))
    # rioxarray lists the units of all bands of a file.
    units = unit if isinstance(unit, tuple | list) else [unit]
    return ", ".join(dict.fromkeys(str(name).strip() for name in units if name is not None and str(name))) or default


def _symbol(name: str) -> str:
    """Return the symbol for the name of a unit, or the name itself if it is unknown; "ms" is not a plural."""
    name = name.replace("metre", "meter")
    singular = name.removesuffix("s") if len(name) > 2 else name
    return _SYMBOLS.get(singular, name)


def _normalize_notation(unit: str) -> str:
    for notation, plain in _NOTATIONS:
        unit = unit.replace(notation, plain)
    return unit


def _exponents(unit: str) -> dict[str, int]:
    """Split a compound unit into its symbols, each with its exponent."""
    # A usual spelling for the phase of a season.
    unit = "day" if unit == "day of year" else unit
    exponents: dict[str, int] = {}
    for slash, name, exponent in _FACTOR.findall(_normalize_notation(unit)):
        symbol = _symbol(name)
        exponents[symbol] = exponents.get(symbol, 0) + (-1 if slash else 1) * int(exponent or 1)
    return exponents


def _require_factor(factor: float | None, unit: str, what: str, *examples: str) -> float:
    if factor is None:
        rule = f"has an unknown unit, not of the kind of {examples[0]}" if unit else "has no unit"
        choices = " or ".join(f"units={example!r}" for example in examples)
        fix = f"look up the unit in the product's documents, and pass it to open_velocity, such as {choices}"
        raise StoreError(what, rule=rule, value=repr(unit) if unit else None, fix=fix)
    return factor
