"""Columns that hold one part of a date: the headings that say so, and the cells that may be one under any heading."""

import re

import pandas as pd

from .._dates import parse_month
from .numbers import cell_texts

_PARTS = {
    "year": ("year", "yr", "yyyy", "jahr", "annee", "année", "ano", "año", "anno"),
    "month": ("month", "mon", "mo", "mm", "mth", "mnth", "monat", "mois", "mes", "mese"),
    "day": ("day", "dd", "tag", "jour", "dia", "día", "giorno"),
    "doy": ("doy", "day_of_year", "dayofyear", "yday", "yearday", "year_day", "jday", "jd", "julian", "julian_day"),
    "hour": ("hour",),
    "minute": ("minute",),
    "second": ("second",),
}
_PART_OF = {name: part for part, names in _PARTS.items() for name in names}
PART_COLUMNS = frozenset(_PART_OF)
"""The names of the parts of a date, without other words."""
_OF_MEASUREMENT = (
    "acq|acquired|acquisitio|acquisition|obs|observed|observation|meas|measured|measurement|survey|flight|"
    "img|image|scene|photo|src|source|date|utc"
)
"""Words which say that a part is that of the measurement's date. Others may not: HYDRO_YEAR, PUB_YEAR, M_PER_YEAR."""
_QUALIFIED = re.compile(rf"(?:(?:{_OF_MEASUREMENT})_?)?({'|'.join(_PART_OF)})(?:_?(?:{_OF_MEASUREMENT}))?")
_NO_PART = re.compile(
    r"(?:^|_)(?:f?id|gid|oid|no|nr|index|unnamed|name|code|type|class|flag|count|version|"
    r"sensor|satellite|path|row|orbit|track|cycle|beam|spot|gt|rgt|zone|region|author|analyst)(?:_\d+)?$|"
    r"(?:object|glacier|rgi|glims|image|scene|front)id|^$|qual|error|uncert|length|leng$|width|area|resol"
)
"""Names of columns whose small numbers are known to be something else."""
_MONTH_AND_DAY = re.compile(r"\d\d?[-/]\d\d?|\d\d?\.\d\d?\.|(?:0?[1-9]|1[0-2])(?:0[1-9]|[12]\d|3[01])")
_MAX_VALUES = 400
"""More different cells than this are no days of a year."""


def name_part(name: str) -> str:
    """Return the part of a date that the normalized name of a column stands for; "" if none.

    Examples
    --------
    >>> [name_part(name) for name in ("yr", "acq_month", "obsday", "doy_acq", "hydro_year", "m_per_year")]
    ['year', 'month', 'day', 'doy', '', '']
    """
    match = _QUALIFIED.fullmatch(name)
    return _PART_OF[match[1]] if match else ""


def may_hold_part(name: str, cells: pd.Series) -> bool:
    """Test whether a column of unknown meaning may hold months, days, or both. Zero and less may stand for none.

    Examples
    --------
    >>> [may_hold_part("x", pd.Series(cells)) for cells in ([3, 7], ["15 Jul"], ["07-15"], [0.5], [3, 2000], ["west"])]
    [True, True, True, False, False, False]
    >>> [may_hold_part(name, pd.Series([3, 7])) for name in ("glacier_id", "month_no", "monat_nr", "mon_index")]
    [False, True, True, True]
    """
    is_numbered_part = re.sub(r"_(?:id|no|nr|index)$", "", name) in _PART_OF
    if _NO_PART.search(name) and not is_numbered_part:
        return False
    texts = [text.removesuffix(".0") for text in cell_texts(cells.drop_duplicates().head(_MAX_VALUES))]
    stated = [text for text in texts if not re.fullmatch(r"0*|-\d*", text)]
    others = [text for text in stated if not _may_be_part(text)]
    # A few words may stand for a gap, or belong to a row of units.
    return 2 * len(others) < len(stated) and not re.search(r"\d", "".join(others))


def _may_be_part(text: str) -> bool:
    if _MONTH_AND_DAY.fullmatch(text) or (text.isdecimal() and int(text) <= 366):
        return True
    return bool(parse_month(text.strip("0123456789 ./-")))
