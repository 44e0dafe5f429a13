"""The one reader of the date of each row, for tables of fronts, altimetry, positions and DEMs.

A row may state its date several times: whole, as year, month and day, as a day of the year, as a decimal year. The most
precise statement counts, and all others must agree with it. A column that only mentions a date in its name, such as
`SRC_DATE` or `ACQ_YEAR`, counts if no other gives the day. Rows without a day are refused while a column of unknown
meaning may hold it.
"""

from collections.abc import Callable
from itertools import product
from typing import NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ...errors import OgiveError, ParameterError
from .._dates import FIX, is_date_text, parse_month
from .date_parts import PART_COLUMNS, name_part
from .dates import DAY, Spans, parse_date_columns, refuse_future
from .numbers import cell_texts
from .table import Table, mentions_date

_WHOLE = ("date", "datetime", "date_time", "time", "timestamp", "fecha", "dato", "mjd")
_DECIMAL = ("decimal_year", "decimalyear", "dec_year", "decyear", "year_decimal", "decimal_date", "dec_date", "decdate")
DATE_COLUMNS = frozenset({*_WHOLE, *_DECIMAL, *PART_COLUMNS})
"""The names of all columns that are read for the date."""
_SECONDS = {"hour": 3600, "minute": 60, "second": 1}
_ROUNDED_YEAR = 19 * DAY
"""A decimal year with one digit is so far from its day. Other statements may differ by a day, for their time zone."""
_FIX_PARTS = (
    "call it 'month', 'day' or 'doy' (day of the year). If it is no part of the date, delete it, "
    "or write the dates into one column 'date', as 2019 or 2019-07"
)
_YEAR = 365 * DAY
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
    statements = _read_statements(table, filled, what, otherwise)
    if not statements:
        return Spans(*np.full((2, len(table.index)), _NEVER))
    if not _have_days(statements) and "date" not in filled:
        best = max(statements, key=lambda stated: _is_finer(stated, _YEAR))
        table.refuse_unknown_parts(what, best.source, _FIX_PARTS)
    spans = _settle(statements, what, fix)
    refuse_future(spans.start, what, fix, ParameterError)
    return table.add_times_of_day(spans, "time") if has_clock else spans


def _read_statements(
    table: Table, filled: list[str], what: str, otherwise: Callable[[], pd.Series | None]
) -> list[_Statement]:
    """Read the sources of dates, the surest first, until one gives days."""
    statements, errors = _read_columns(table, [name for name in (*_WHOLE, *_DECIMAL) if name in filled])

    def add(more: tuple[list[_Statement], list[OgiveError]]) -> None:
        statements.extend(more[0])
        errors.extend(more[1])

    parts = list(filter(name_part, filled))
    add(_read_parts(table, [name for name in parts if name in PART_COLUMNS], statements))
    if not _have_days(statements):
        others = [name for name in filled if name not in (*DATE_COLUMNS, *parts)]
        add(_read_columns(table, [name for name in others if _looks_like_date(table, name)]))
    if not _have_days(statements):
        add(_read_parts(table, parts, statements))
    if not _have_days(statements) and not errors and (dates := otherwise()) is not None:
        statements.append(_Statement(str(dates.name), parse_date_columns([dates], [], what, ParameterError)[0]))
        add(_read_parts(table, parts, statements))
    if errors and not _have_days(statements):
        raise errors[0]
    return statements


def list_date_columns(table: Table) -> list[str]:
    """Return the names of the columns that may say when a row was measured."""
    typed = [name for name in table.list_typed_dates() if mentions_date(f"{name}_date")]
    return [name for name in table.names if name in (*DATE_COLUMNS, *typed) or mentions_date(name) or name_part(name)]


def _get_first_text(table: Table, column: str) -> str:
    return next((text for cell in table.cells(column).dropna() for text in cell_texts([cell]) if text), "")


def _looks_like_date(table: Table, column: str) -> bool:
    """Test the first cell of a column. Numbers under "gps_time" are seconds, and under "datum" a code."""
    text = _get_first_text(table, column)
    return is_date_text(text) or (text[:4].isdigit() and "date" in column)


def _have_days(statements: list[_Statement]) -> bool:
    return any(_is_finer(stated, 2 * DAY) for stated in statements)


def _is_finer(stated: _Statement, length: np.timedelta64) -> bool:
    """Test whether any row names a shorter time than this."""
    return bool((stated.spans.end - stated.spans.start < length).any())


def _read_columns(table: Table, columns: list[str]) -> tuple[list[_Statement], list[OgiveError]]:
    """Parse columns of whole dates. One that is unreadable or ambiguous does no harm if another gives the days."""
    statements = []
    errors = []
    for column in columns:
        slack = _ROUNDED_YEAR if column in _DECIMAL or name_part(column) == "year" else DAY
        try:
            statements.append(_Statement(repr(table.heading(column)), table.spans(column)[0], slack))
        except OgiveError as error:
            errors.append(error)
    return statements, errors


def _read_parts(table: Table, names: list[str], whole: list[_Statement]) -> tuple[list[_Statement], list[OgiveError]]:
    """Read the years among some columns, and join them with the months and days, and with the days of the year.

    Without a column of years, one of `whole` dates serves if it holds nothing but years.
    """
    statements, errors = _read_columns(table, [name for name in names if name_part(name) == "year"])
    years = statements or [stated for stated in whole if not _is_finer(stated, _YEAR)]
    if not years:
        return statements, errors
    columns = {part: [name for name in names if name_part(name) == part] for part in ("month", "day", "doy")}
    if len(columns["month"]) > 1 and "mm" in columns["month"]:  # minutes, or millimetres
        columns["month"].remove("mm")
    if columns["day"] and not columns["month"] and not columns["doy"]:
        if not any((table.numbers(name) > 31).any() for name in columns["day"]):
            return statements, [*errors, _make_day_error(table, columns["day"][0])]
        columns["doy"] = columns["day"]
    months_and_days = product(columns["month"], columns["day"]) if columns["day"] else zip(columns["month"])
    clock = {name_part(name): name for name in names if name_part(name) in _SECONDS}
    for parts in (*months_and_days, *zip(columns["doy"])):
        spans = _list_whole_years(years[0].spans)
        for name in parts:
            spans = _narrow(spans, table, name, "M" if name in columns["month"] else "D")
        source = ", ".join([years[0].source, *(repr(table.heading(name)) for name in parts)])
        statements = [*statements, _Statement(source, _add_hours(spans, table, clock))]
    return statements, errors


def _make_day_error(table: Table, column: str) -> ParameterError:
    fix = "call the column of months 'month', or call this one 'doy'"
    return ParameterError(
        f"column {table.heading(column)!r}", rule="may hold days of the month or of the year", fix=fix
    )


def _list_whole_years(spans: Spans) -> Spans:
    years = spans.start.astype("M8[Y]")
    return Spans(years.astype("M8[ns]"), (years + 1).astype("M8[ns]"))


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
