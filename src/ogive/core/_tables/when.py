"""The one reader of the date of each row, for tables of fronts, altimetry, positions and DEMs.

A row may state its date several times: whole, as year, month and day, as a day of the year, as a decimal year. The most
precise statement counts, and all others must agree with it. A column that only mentions a date in its name, such as
`SRC_DATE`, counts if no other gives the day.
"""

from collections.abc import Callable
from typing import NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ...errors import OgiveError, ParameterError
from .._dates import FIX, is_date_text, parse_month
from .dates import DAY, Spans, parse_date_columns, refuse_future
from .numbers import cell_texts
from .table import Table, mentions_date

_WHOLE = ("date", "datetime", "date_time", "time", "timestamp", "fecha", "dato", "mjd")
_DECIMAL = ("decimal_year", "decimalyear", "dec_year", "decyear", "year_decimal", "decimal_date", "dec_date", "decdate")
_PARTS = {
    "year": ("year", "yr", "yyyy", "jahr", "annee", "année", "ano", "año", "anno"),
    "month": ("month", "mon", "mo", "mm", "monat", "mois", "mes", "mese"),
    "day": ("day", "dd", "tag", "jour", "dia", "día", "giorno"),
    "doy": ("doy", "day_of_year", "dayofyear", "yday", "yearday", "year_day", "jday", "jd", "julian", "julian_day"),
    "hour": ("hour",),
    "minute": ("minute",),
    "second": ("second",),
}
PART_COLUMNS = frozenset(name for names in _PARTS.values() for name in names)
DATE_COLUMNS = frozenset({*_WHOLE, *_DECIMAL, *PART_COLUMNS})
"""The names of all columns that are read for the date."""
_SECONDS = {"hour": 3600, "minute": 60, "second": 1}
_ROUNDED_YEAR = 19 * DAY
"""A decimal year with one digit is so far from its day. Other statements may differ by a day, for their time zone."""
_NEVER = np.datetime64("NaT", "ns")


class _Statement(NamedTuple):
    """What some columns say of the date of each row, and by how much another statement may differ."""

    source: str
    spans: Spans
    slack: np.timedelta64 = DAY


def read_dates(table: Table, what: str, fix: str, otherwise: Callable[[], pd.Series | None] = lambda: None) -> Spans:
    """Return the period or instant that each row names; NaT where it names none.

    Parameters
    ----------
    table : Table
        It must know the `DATE_COLUMNS`.
    what : str
        The table, for errors.
    fix : str
        How the user decides between columns.
    otherwise : callable, optional
        Returns dates from elsewhere, named after their source. It is asked only if no column gives a day.

    Raises
    ------
    ParameterError
        The dates are unreadable or ambiguous, contradict each other, or lie in the future.

    Examples
    --------
    >>> def read(**columns):
    ...     table = Table(pd.DataFrame(columns, [0]), DATE_COLUMNS, DATE_COLUMNS)
    ...     return str(read_dates(table, "fronts", "delete one").to_dates("fronts")[0])[:10]
    >>> read(year=2019, doy=196), read(Year=2019, Month="JUL"), read(year=2019, src_date="2019-07-15")
    ('2019-07-15', '2019-07-16', '2019-07-15')
    >>> read(year=2019, date="2023-02-01")
    Traceback (most recent call last):
        ...
    ogive.errors.ParameterError: fronts: has two dates in one row (found 2023-02-01 by 'date' and 2019 by 'year')...
    """
    filled = [name for name in list_date_columns(table) if _get_first_text(table, name)]
    has_clock = "time" in filled and table.times_of_day("time") is not None
    if has_clock:
        filled.remove("time")
    statements, errors = _read_columns(table, [name for name in (*_WHOLE, *_DECIMAL) if name in filled])
    years, year_errors = _read_columns(table, [name for name in _PARTS["year"] if name in filled])
    statements += [*years, *(_read_parts(table, years[0], filled) if years else ())]
    errors += year_errors
    if not _have_days(statements):
        others = [name for name in filled if name not in DATE_COLUMNS and _looks_like_date(table, name)]
        guessed, more_errors = _read_columns(table, others)
        statements += guessed
        errors += more_errors
    if not _have_days(statements):
        if errors:
            raise errors[0]
        if (dates := otherwise()) is not None:
            statements.append(_Statement(str(dates.name), parse_date_columns([dates], [], what, ParameterError)[0]))
    if not statements:
        return Spans(*np.full((2, len(table.index)), _NEVER))
    spans = _settle(statements, what, fix)
    refuse_future(spans.start, what, fix, ParameterError)
    return table.add_times_of_day(spans, "time") if has_clock else spans


def list_date_columns(table: Table) -> list[str]:
    """Return the names of the columns that may say when a row was measured."""
    typed = [name for name in table.list_typed_dates() if mentions_date(f"{name}_date")]
    return [name for name in table.names if name in (*DATE_COLUMNS, *typed) or mentions_date(name)]


def _get_first_text(table: Table, column: str) -> str:
    return next((text for cell in table.cells(column).dropna() for text in cell_texts([cell]) if text), "")


def _looks_like_date(table: Table, column: str) -> bool:
    """Test the first cell of a column. Numbers under "gps_time" are seconds, and under "datum" a code."""
    text = _get_first_text(table, column)
    return is_date_text(text) or (text[:4].isdigit() and "date" in column)


def _have_days(statements: list[_Statement]) -> bool:
    return any((stated.spans.end - stated.spans.start <= DAY).any() for stated in statements)


def _read_columns(table: Table, columns: list[str]) -> tuple[list[_Statement], list[OgiveError]]:
    """Parse columns of whole dates. One that is unreadable or ambiguous does no harm if another gives the days."""
    statements = []
    errors = []
    for column in columns:
        slack = _ROUNDED_YEAR if column in (*_DECIMAL, *_PARTS["year"]) else DAY
        try:
            statements.append(_Statement(repr(table.heading(column)), table.spans(column)[0], slack))
        except OgiveError as error:
            errors.append(error)
    return statements, errors


def _read_parts(table: Table, year: _Statement, filled: list[str]) -> list[_Statement]:
    """Join the year with the month and the day, and with the day of the year."""
    columns = {part: name for part, names in _PARTS.items() for name in names if name in filled}
    if "day" in columns and columns.keys().isdisjoint(("month", "doy")):
        if not (table.numbers(columns["day"]) > 31).any():
            fix = "call the column of months 'month', or call this one 'doy'"
            rule = "may hold days of the month or of the year"
            raise ParameterError(f"column {table.heading(columns['day'])!r}", rule=rule, fix=fix)
        columns["doy"] = columns.pop("day")
    years = year.spans.start.astype("M8[Y]")
    whole_years = Spans(years.astype("M8[ns]"), (years + 1).astype("M8[ns]"))
    statements = []
    for parts in (("month", "day"), ("doy",)):
        if parts[0] in columns:
            spans = whole_years
            names = [columns[part] for part in parts if part in columns]
            for name, part in zip(names, parts, strict=False):
                spans = _narrow(spans, table, name, "M" if part == "month" else "D")
            source = ", ".join([year.source, *(repr(table.heading(name)) for name in names)])
            statements.append(_Statement(source, _add_hours(spans, table, columns)))
    return statements


def _narrow(spans: Spans, table: Table, column: str, unit: str) -> Spans:
    """Choose the month ("M") or the day ("D") of each span that a column counts from 1. An empty cell chooses none."""
    numbers = _read_months(table, column) if unit == "M" else table.numbers(column)
    is_known = np.isfinite(numbers) & ~np.isnat(spans.start)
    steps = np.where(is_known, numbers, 1).clip(0, 400)
    first = spans.start.astype(f"M8[{unit}]") + (steps.astype(int) - 1)
    start = first.astype("M8[ns]") + (steps % 1 * 86400e3).round().astype("m8[ms]")
    if (is_wrong := is_known & ((start < spans.start) | (start >= spans.end))).any():
        rule = f"must hold {'months' if unit == 'M' else 'days'} that exist"
        value = f"{table.labels(column)[is_wrong][0]!r} in {spans.format(int(is_wrong.argmax()))}"
        raise ParameterError(f"column {table.heading(column)!r}", rule=rule, value=value, fix=f"mend it, or {FIX}")
    end = np.where(steps % 1, start, (first + 1).astype("M8[ns]"))
    return Spans(np.where(is_known, start, spans.start), np.where(is_known, end, spans.end))


def _read_months(table: Table, column: str) -> NDArray[np.float64]:
    """Return the months from their numbers or names; 0 for any other text."""
    codes, texts = pd.factorize(table.labels(column))
    named = [parse_month(text.rstrip(".")) if text else np.nan for text in texts]
    numbers = pd.to_numeric(texts, errors="coerce")
    return np.asarray(np.where(numbers % 1 == 0, numbers, named), np.float64)[codes]


def _add_hours(spans: Spans, table: Table, columns: dict[str, str]) -> Spans:
    if "hour" not in columns:
        return spans
    seconds = sum(np.nan_to_num(table.numbers(columns[part])) * _SECONDS[part] for part in _SECONDS if part in columns)
    instants = spans.start + np.round(seconds * 1000).astype("m8[ms]")
    return Spans(*(np.where(spans.end - spans.start == DAY, instants, bound) for bound in spans))


def _settle(statements: list[_Statement], what: str, fix: str) -> Spans:
    """Choose the most precise statement of each row, and refuse a row in which another contradicts it."""
    start, end = np.stack([stated.spans for stated in statements], axis=1)
    slack = np.array([stated.slack for stated in statements])[:, None]
    vagueness = np.nan_to_num((end - start + slack) / DAY, nan=np.inf)
    best = vagueness.argmin(axis=0)
    rows = np.arange(len(best))
    chosen = Spans(start[best, rows], end[best, rows])
    is_apart = np.maximum(start - chosen.end, chosen.start - end) >= np.maximum(slack, slack[best, 0])
    if is_apart.any():
        row = int(is_apart.any(axis=0).argmax())
        other = np.where(is_apart, vagueness, np.inf)[:, row].argmin()
        rivals = (statements[best[row]], statements[other])
        value = " and ".join(f"{stated.spans.format(row)} by {stated.source}" for stated in rivals)
        raise ParameterError(what, rule="has two dates in one row", value=value, fix=fix)
    return chosen
