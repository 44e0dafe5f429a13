"""Units of speed as people write them → meter/year of 365 days, the unit of every velocity in ogive."""

import re
from collections.abc import Mapping
from typing import Any

from ...errors import StoreError
from .. import grid

METRES = {
    "mm": 1e-3,
    "cm": 1e-2,
    "m": 1.0,
    "km": 1e3,
    "ft": 0.3048,
    "millimeter": 1e-3,
    "centimeter": 1e-2,
    "meter": 1.0,
    "kilometer": 1e3,
    "foot": 0.3048,
    "feet": 0.3048,
}
DAYS = {
    **dict.fromkeys(("s", "sec", "second"), 1 / 86400),
    **dict.fromkeys(("h", "hr", "hour"), 1 / 24),
    **dict.fromkeys(("d", "day"), 1.0),
    **dict.fromkeys(("a", "y", "yr", "year", "annum"), grid.YEAR_DAYS),
}
_SPEED = re.compile(r"([a-z]+)(?:/([a-z]+)|[ .*]+([a-z]+)-1)")
"""A length over a time, or a length times a time to the power of -1."""
_ANGLE = re.compile(
    r"(?:decimal )?(?:°|º|deg\.?|degrees?|d{2,3}(?:\.d+)?°?)?[ _]*(n(?:orth)?|e(?:ast)?|s(?:outh)?|w(?:est)?)?"
    r"(?: ?\(?wgs[ -]?84\)?)?"
)
"""Degrees, with the side to which they count."""
_WRITTEN = (
    ("metre", "meter"),
    ("⁻¹", "-1"),
    ("−", "-"),
    ("·", " "),
    ("**", ""),
    ("^", ""),
    ("{", ""),
    ("}", ""),
    (" per ", "/"),
)


def per_year(unit: str) -> float | None:
    """How many meter/year one of this unit is; None where it is no unit of speed.

    Examples
    --------
    >>> [per_year(unit) for unit in ("m/yr", "meters per year", "m a-1", "m·yr⁻¹", "km/yr", "m/d", "m day^-1")]
    [1.0, 1.0, 1.0, 1.0, 1000.0, 365.0, 365.0]
    >>> round(per_year("cm/day"), 6), per_year("m"), per_year("pixel/day")
    (3.65, None, None)
    """
    text = unit.strip().strip("[]()").lower()
    for written, plain in _WRITTEN:
        text = text.replace(written, plain)
    match = _SPEED.fullmatch(re.sub(r"\s*/\s*", "/", text))
    if match is None:
        return None
    metres, days = _value_of(match[1], METRES), _value_of(match[2] or match[3], DAYS)
    return None if metres is None or days is None else metres * grid.YEAR_DAYS / days


def factor_to(wanted: str, unit: str) -> float | None:
    """By what numbers in a unit are multiplied to be in the wanted one; None where it is of another kind.

    Parameters
    ----------
    wanted : str
        "m", "m/yr" or "degree".
    unit : str
        As people write it.

    Examples
    --------
    >>> factor_to("m", "km"), factor_to("m/yr", "m/day"), factor_to("degree", "°W"), factor_to("m", "m/day")
    (1000.0, 365.0, -1.0, None)
    """
    text = " ".join(unit.strip().strip("[](){}").lower().split())
    if wanted == "degree":
        match = _ANGLE.fullmatch(text)
        return None if match is None or not text else -1.0 if (match[1] or "")[:1] in ("w", "s") else 1.0
    if wanted == "m":
        return _value_of(text.replace("metre", "meter"), METRES)
    return per_year(text)


def _value_of(word: str, table: Mapping[str, float]) -> float | None:
    """The value of a word or of its singular; "ms" is no plural."""
    return table.get(word, table.get(word.removesuffix("s")) if len(word) > 2 else None)


def factor_of(attrs: Mapping[Any, Any], what: str, *, given: str | None = None, default: str = "") -> float:
    """By what the numbers of a variable are multiplied to be meter/year.

    Parameters
    ----------
    attrs : mapping
        Of the variable; TICOI writes `unit` where others write `units`.
    what : str
        The variable and its file, for the error.
    given : str, optional
        What the caller says; it goes before what the file says.
    default : str
        The unit of the product where the variable has none.

    Raises
    ------
    StoreError
        No unit, or one that is no unit of speed.

    Examples
    --------
    >>> factor_of({"units": "m/d"}, "vx")
    365.0
    """
    unit = given or unit_of(attrs, default)
    return _assert_known(per_year(unit), unit, what, "m/day", "m/yr")


def metres_in(attrs: Mapping[Any, Any], what: str, *, given: str | None = None, default: str = "") -> float:
    """The same for a displacement: by what it is multiplied to be metres.

    Examples
    --------
    >>> metres_in({"unit": "cm"}, "dx")
    0.01
    """
    unit = given or unit_of(attrs, default)
    return _assert_known(_value_of(unit.lower().replace("metre", "meter"), METRES), unit, what, "m")


def unit_of(attrs: Mapping[Any, Any], default: str = "") -> str:
    """What a variable says of its unit."""
    return str(attrs.get("unit", attrs.get("units", ""))).strip() or default


def _assert_known(factor: float | None, unit: str, what: str, *examples: str) -> float:
    if factor is None:
        rule = f"has an unknown unit, not of the kind of {examples[0]}" if unit else "has no unit"
        choices = " or ".join(f"units={example!r}" for example in examples)
        fix = f"look up the unit in the product's documents, and pass it to open_velocity, such as {choices}"
        raise StoreError(what, rule=rule, value=repr(unit) if unit else None, fix=fix)
    return factor
