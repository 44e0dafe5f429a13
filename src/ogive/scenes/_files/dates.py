"""Acquisition dates of images, from file names, tags, or the user's table or pattern.

Ambiguous dates are refused: `01-07-2021` may be in July or in January. The error shows both readings and how to choose.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from os import PathLike, fspath
from pathlib import Path
from typing import Any

import pandas as pd

from ..._advice import advise
from ...core._dates import (
    DAY_NS,
    FIX_TIME,
    Day,
    Span,
    format_date,
    full_year,
    is_date_text,
    parse_name_date,
    parse_period,
    parse_spans,
    read_clock,
    read_name,
    read_together,
    tidy,
)
from ...core._dates import readings as readings
from ...core._files import expand_home
from ...core._storage.paths import AnyPath, as_path
from ...core._tables.date_parts import PART_COLUMNS, name_part
from ...core._tables.sheets import read_rows
from ...core._tables.table import Table, parse_heading
from ...core._tables.when import DATE_COLUMNS, read_dates
from ...errors import ItemError, OgiveError, ParameterError, join_names

_TABLE_SUFFIXES = (".csv", ".tsv")
_NAME_HEADING = re.compile("name|file|image|scene|photo|bild|datei", re.IGNORECASE)
_TABLE_FILE_NAME = re.compile(r"(?<!up)(?<!candi)(?<!vali)dates?(?![a-z])", re.IGNORECASE)
_FIX_DATES = advise("set {dates=} to a date for each file, a table", "the pattern of the names ('%d%m%Y')")
_DATE_HEADING = re.compile("date|datum|fecha|data|day|mjd", re.IGNORECASE)
_CLOCK_HEADING = re.compile(
    r"\W*(?:(?:local|utc|acq\w*|start)[ _]?)?(?:time|(?:uhr)?zeit|heure|h?ora|hour)(?![a-z])", re.I
)
"""Headings of columns with times of day."""
_DURATION_HEADING = re.compile("dura|dauer|dur[ée]e|exposure|length|elapsed|interval", re.IGNORECASE)
_ZONE_HEADING = re.compile(r"\W*(?:(?:time|zeit)[ _]?zone|tz|utc[ _]?offset)", re.IGNORECASE)
_CLOCK_SUFFIX = re.compile(r"[ap]\.?m\.?|Z|(?:UTC|GMT)(?:[+-][\d:]+)?|[+-]\d\d:?\d\d", re.IGNORECASE)
_EMPTY_CELLS = ("", "none", "nan", "nat", "<na>")


def parse_date_tag(text: str, what: str) -> datetime | None:
    """Parse the date in an image tag; return None if the tag holds none.

    Raises
    ------
    ItemError
        The tag holds more than a date, or has two readings.

    Examples
    --------
    >>> print(parse_date_tag("2021:07:14 10:30:00+02:00", "tag"), parse_date_tag("0000:00:00 00:00:00", "tag"))
    2021-07-14 08:30:00+00:00 None
    """
    text = text.strip("\0 ")
    if not (is_date_text(text) or readings(text.replace(":", "-", 2)) or readings(text)):
        return None
    (span,) = _parse_dates([text], "", what, ItemError)
    if span is None:
        raise ItemError(what, rule="must hold a date, a time of day and nothing else", value=repr(text), fix=_FIX_DATES)
    # GDAL returns 1970-01-01 for a time that it cannot parse, and cameras without a clock write arbitrary dates.
    return _to_acquisition_time(span) if span.start else None


def _parse_dates(texts: Sequence[str], heading: str, what: str, error_class: type[OgiveError]) -> list[Span | None]:
    """Parse dates in one common format; each may also be spelled as in file names."""
    as_names = [parse_name_date(text) for text in texts]
    try:
        parsed = read_together(texts, heading, what, error_class)
    except error_class:
        if all(as_names):
            return as_names
        raise
    return [span or as_name for span, as_name in zip(parsed, as_names, strict=True)]


def _to_acquisition_time(span: Span | None) -> datetime | None:
    """Return a span as an acquisition time; None unless it is at most a day long and between 1850 and tomorrow."""
    when = span.to_datetime() if span and span.end - span.start <= DAY_NS else None
    return when if when and when.year >= 1850 and when <= datetime.now(UTC) + timedelta(days=1) else None


def _parse_acquisition_times(texts: Mapping[str, str], heading: str, what: str, periods: bool) -> dict[str, datetime]:
    """Parse the date of each name; raise ParameterError for one that is not a possible acquisition time."""
    dates: dict[str, datetime] = {name: mid for name, text in texts.items() if periods and (mid := parse_period(text))}
    texts = {name: text for name, text in texts.items() if name not in dates}
    for (name, text), span in zip(
        texts.items(), _parse_dates([*texts.values()], heading, what, ParameterError), strict=True
    ):
        when = _to_acquisition_time(span)
        if when is None:
            rule = "needs a date"
            if span:
                rule = "needs a day between 1850 and today"
            elif readings(text):
                rule = "needs a date and, if anything follows it, a time of day"
            raise ParameterError(f"{what}, {name!r}", rule=rule, value=text, fix=FIX_TIME)
        dates[name] = when
    return dates


def _format_date(value: Any) -> str:
    """Format a date of any type as unambiguous text; return text unchanged."""
    if isinstance(value, str) or str(value).lower() in _EMPTY_CELLS:
        return str(value)
    parsed = parse_spans(value, "dates")
    if len(parsed) != 1 or parsed[0].end - parsed[0].start > DAY_NS:
        return str(value)
    return format_date(parsed[0].to_datetime())


class Dates:
    """Lookup of image dates: from the user's argument, else a table in the folder, else file names.

    Parameters
    ----------
    dates : optional
        One date for all images, a table (path), a mapping of names to dates, or a `strptime` pattern for the names.
    folder : Path
        The folder of the images, which is searched for a table by default.
    periods : bool
        Accept a year or a month alone, as a `MidPeriod`.
    """

    def __init__(self, dates: Any, folder: AnyPath, *, periods: bool = False) -> None:
        self._periods = periods
        self._pattern: Callable[[str], datetime | None] | None = None
        self._common_date: datetime | None = None
        self._table: dict[str, datetime | None] = {}
        self._folder = folder
        dates = expand_home(dates)
        if hasattr(dates, "items"):  # a Series, too
            texts = {str(name): _format_date(when) for name, when in dates.items()}
            nonempty = {name: text for name, text in texts.items() if text.strip().lower() not in _EMPTY_CELLS}
            self._table = {**dict.fromkeys(texts), **_parse_acquisition_times(nonempty, "", "dates", periods)}
        elif isinstance(dates, str) and "%" in dates:
            self._pattern = _compile_pattern(dates, periods)
        elif isinstance(dates, str | PathLike) and (table := as_path(fspath(dates))).is_file():
            self._table = dict(_read_date_table(table, periods))
        elif periods and (middle := parse_period(str(dates))):
            self._common_date = middle
        elif dates is not None:
            text = str(dates) if isinstance(dates, PathLike) else _format_date(dates)
            self._common_date = (
                None
                if text.isdigit() and len(text) == 5
                else _to_acquisition_time(*_parse_dates([text], "", "dates", ParameterError))
            )
            if self._common_date is None:
                rule = "must be a date (2021-07-01), a table that exists, or a pattern (%d%m%Y)"
                raise ParameterError("dates", rule=rule, value=dates, fix=FIX_TIME)
        else:
            tables = sorted(
                p for p in folder.glob("*.*") if p.suffix.lower() in _TABLE_SUFFIXES and _TABLE_FILE_NAME.search(p.stem)
            )
            if tables:
                self._table = dict(_read_date_table(tables[0], periods))

        self._keys_by_lowercase = {name.lower(): name for name in self._table}

    def lookup(self, path: AnyPath) -> datetime | None:
        """Return the date that the user, or a table in the folder, specifies for an image; None if there is none.

        Raises
        ------
        ItemError
            The image is listed without a date.
        """
        if self._common_date:
            return self._common_date
        relative = path.relative_to(self._folder) if path.is_relative_to(self._folder) else Path(path.name)
        if self._pattern:
            return next(filter(None, map(self._pattern, reversed(relative.parts))), None)
        name = path.name.lower()
        key = (
            self._keys_by_lowercase.get(relative.as_posix().lower())
            or self._keys_by_lowercase.get(name)
            or self._keys_by_lowercase.get(path.stem.lower())
        )
        # Fall back to the longest key that is part of the file name, then to the name of a folder.
        key = key or max((key for key in self._table if _is_key(key.lower(), name)), key=len, default="")
        key = key or next(
            filter(None, (self._keys_by_lowercase.get(folder.name.lower()) for folder in relative.parents[:-1])), ""
        )
        if not key:
            return None
        if self._table[key] is None:
            raise ItemError(f"file {path}", rule=f"needs a date, and dates has none for {key!r}", fix=_FIX_DATES)
        return self._table[key]

    def parse_name(self, path: AnyPath, text: str | None = None) -> datetime:
        """Parse the date in the name of an image, else in the names of its folders.

        Raises
        ------
        ItemError
            The names contain no date, or an ambiguous one.
        """
        folders = path.relative_to(self._folder).parent.parts if path.is_relative_to(self._folder) else ()
        what = f"file {path}"
        names = (path.stem if text is None else text, *reversed(folders))
        if when := read_name(names, what, _FIX_DATES, ItemError, periods=self._periods):
            return when
        raise ItemError(what, rule="needs a date, and neither its name nor its metadata has one", fix=_FIX_DATES)


def require_unambiguous(candidates: list[datetime], what: str, context: str) -> datetime:
    """Return the only reading of a date; raise ItemError with all readings if there are several."""
    if len(candidates) == 1:
        return candidates[0]
    days = " or ".join(str(when.date()) for when in candidates)
    raise ItemError(what, rule=f"{context}, which can be read as {days}", fix=_FIX_DATES)


def _is_key(key: str, name: str) -> bool:
    """Return True if a table key is the file name, or a part of it between separators."""
    return bool(key) and re.search(rf"(?<![a-z0-9]){re.escape(key)}(?![a-z0-9])", name) is not None


def _compile_pattern(pattern: str, periods: bool) -> Callable[[str], datetime | None]:
    """Compile a `strptime` pattern into a function that finds and parses it anywhere in a name."""
    regexes = {"Y": r"\d{4}", "j": r"\d{3}", "b": "[A-Za-z]{3}", "B": "[A-Za-z]+"} | dict.fromkeys("ymdHIMS", r"\d\d")
    regexes |= {"p": "[AaPp][Mm]", "f": r"\d{1,6}", "z": r"(?:Z|[+-]\d\d:?\d\d)"}
    unknown = [directive for directive in re.findall("%(.)", pattern) if directive not in regexes]
    if unknown:
        raise ParameterError(
            "dates", rule=f"supports the directives %{', %'.join(regexes)}", value=pattern, fix="'%d%m%Y'"
        )
    if ("%I" in pattern) != ("%p" in pattern):
        raise ParameterError("dates", rule="needs %I and %p together", value=pattern, fix="use %H for hours up to 23")
    tokens = re.split("(%.)", pattern)
    regex = re.compile("".join(regexes[p[1]] if p.startswith("%") else re.escape(p) for p in tokens if p))

    def read(name: str) -> datetime | None:
        for match in regex.finditer(name):
            try:
                when = datetime.strptime(match[0], pattern)
                when = when.replace(year=full_year(f"{when:%y}")) if "%y" in pattern else when
            except ValueError:
                continue
            if periods and not re.search("%[dj]", pattern):
                return parse_period(f"{when:%Y-%m}" if re.search("%[mbB]", pattern) else f"{when:%Y}")
            if "%H" not in pattern and "%I" not in pattern:
                return Day(when.year, when.month, when.day, tzinfo=UTC)
            return when.astimezone(UTC) if when.tzinfo else when.replace(tzinfo=UTC)
        return None

    return read


def _read_date_table(path: AnyPath, periods: bool) -> dict[str, datetime]:
    """Read a table of names and dates. The date column is found by its content, the name column by its heading."""
    what = f"table {path}"
    rows = read_rows(path, ParameterError)
    for k, (headings, below) in enumerate(pairwise(rows), 1):
        if "year" in map(_name_part, headings) and not any(map(is_date_text, below)):
            return _read_dates_in_parts(pd.DataFrame(rows[k:], columns=headings), what, periods)
    width = len(rows[0]) if rows else 0
    first_rows = {k: first for k in range(width) if (first := _find_first_date(rows, k, periods)) is not None}
    if not first_rows:
        raise ParameterError(
            what,
            rule="needs a column of names and one of dates",
            value=join_names(rows[0] if rows else ""),
            fix="write 'name,date', and a line for each image",
        )
    column = max(first_rows, key=lambda k: (*_score_date_column(rows, k, first_rows[k]), k == 1 and width == 2))
    # Rows above the first date are titles and headings.
    first = first_rows[column]
    headings = rows[first - 1] if first else [""] * width
    rows = [row for row in rows[first:] if row[column]]
    clocks = _find_clock_columns(headings, rows, column, what)
    others = [k for k in range(width) if k != column and k not in clocks] or clocks
    name_column = next((k for k in others if _NAME_HEADING.search(headings[k])), others[0])
    texts: dict[str, str] = {}
    for row in (row for row in rows if row[name_column]):
        day = row[column]
        if (
            clocks
            and re.fullmatch(r"\d{5}", day)
            and (span := _parse_dates([day], headings[column], what, ParameterError)[0])
        ):
            day = f"{span.to_datetime():%Y-%m-%d}"
        text = _append_clock(day, [row[k] for k in clocks])
        if texts.setdefault(row[name_column], text) != text:
            value = f"{texts[row[name_column]]} and {text}"
            raise ParameterError(
                f"{what}, {row[name_column]!r}", rule="has two dates", value=value, fix="delete one row"
            )
    return _parse_acquisition_times(texts, " ".join(headings[k] for k in (column, *clocks)), what, periods)


def _name_part(heading: str) -> str:
    return name_part(parse_heading(heading, PART_COLUMNS).name)


def _read_dates_in_parts(cells: pd.DataFrame, what: str, periods: bool) -> dict[str, datetime]:
    """Read a table that has columns such as year, month and day."""
    others = [heading for heading in cells if not _name_part(str(heading))] or list(cells)
    name_column = next((heading for heading in others if _NAME_HEADING.search(str(heading))), others[0])
    names = cells[name_column]
    known = {*DATE_COLUMNS, parse_heading(name_column, ()).name}
    dates = read_dates(Table(cells, known, known), what, "delete the wrong column").to_datetimes()
    texts = {name: format_date(when) for name, when in zip(names, dates, strict=True) if name and when}
    return _parse_acquisition_times(texts, "", what, periods)


def _find_first_date(rows: list[list[str]], column: int, periods: bool) -> int | None:
    """Find the first row with a date in this column and another filled cell. Day numbers need a date heading."""
    for number, row in enumerate(rows):
        cell = row[column]
        above = rows[number - 1][column] if number else ""
        is_day_number = re.fullmatch(r"\d{5}([.,]\d*)?", cell) and _DATE_HEADING.search(above)
        is_period = periods and parse_period(cell) and _DATE_HEADING.search(above)
        if sum(map(bool, row)) > 1 and (is_day_number or is_period or is_date_text(cell) or readings(cell)):
            return number
    return None


def _score_date_column(rows: list[list[str]], column: int, first: int) -> tuple[int, ...]:
    """Score a column as the date column. File names may contain dates, too, but have more letters around them."""
    heading = rows[first - 1][column] if first else ""
    cells = [row[column] for row in rows[first:]]
    pure = [cell for cell in cells if is_date_text(cell) or parse_name_date(cell)]
    embedded = [cell for cell in set(cells) - set(pure) if readings(cell)]
    n_timed = sum(":" in cell for cell in (*pure, *embedded))
    return (
        bool(_DATE_HEADING.search(heading)) or not _NAME_HEADING.search(heading),
        len(pure) + sum(":" in cell for cell in embedded),
        n_timed,
        len(embedded),
        -sum(map(str.isalpha, "".join(embedded))),
    )


def _find_clock_columns(headings: list[str], rows: list[list[str]], date_column: int, what: str) -> list[int]:
    """Find the column of times of day, if any, followed by the columns of AM/PM and time zone."""
    cells = {k: [row[k] for row in rows if row[k]] for k in range(len(headings)) if k != date_column}
    cells = {k: column for k, column in cells.items() if column and not _DURATION_HEADING.search(headings[k])}
    zones = [k for k in cells if _ZONE_HEADING.match(headings[k])]
    suffixes = [k for k in cells if k in zones or all(map(_CLOCK_SUFFIX.fullmatch, cells[k]))]
    candidates = [
        k
        for k in cells
        if k not in suffixes and not _NAME_HEADING.search(headings[k]) and not is_date_text(cells[k][0])
    ]
    clocks = [k for k in candidates if _CLOCK_HEADING.match(headings[k])]
    clocks = clocks or [k for k in candidates if any(re.match(r"\d\d?:\d\d", cell) for cell in cells[k])]
    # A time that is written 8.30 or 0830 can only be recognised by its position after the date.
    if not clocks and date_column + 1 in candidates and not headings[date_column + 1] and len(candidates) > 1:
        clocks = (
            [date_column + 1] if all(read_clock(tidy(cell), "_") is not None for cell in cells[date_column + 1]) else []
        )
    if len(clocks) > 1:
        value = join_names(headings[k] or cells[k][0] for k in clocks)
        fix = "keep one, or give the right one the heading 'time'"
        raise ParameterError(what, rule="must have one column of times of day", value=value, fix=fix)
    # 10 may have its minutes in another column, and 10.50 hours are half past ten.
    for k in clocks:
        in_hours = re.search(r"hour|decimal|[(\[]h[)\]]", headings[k], re.IGNORECASE)
        if incomplete := [
            cell for cell in cells[k] if re.fullmatch(r"\d\d?([.,]\d+)?" if in_hours else r"\d\d?", cell)
        ]:
            rule = "needs times of day with their minutes"
            raise ParameterError(what, rule=rule, value=incomplete[0], fix="write them as 14:30, in one column")
    return [*clocks, *suffixes]


def _append_clock(date: str, parts: list[str]) -> str:
    """Append to a date the time, AM/PM and zone from separate cells."""
    parts = [part for part in parts if part]
    if parts and re.fullmatch(r"0[.,]\d{3,}|0[.,](5|25|75)", parts[0]):  # a fraction of a day, as in spreadsheets
        parts[0] = str(timedelta(seconds=round(86400 * float(parts[0].replace(",", ".")))))
    if parts and parts[0][0].isdigit():
        # Spreadsheets write a day with its midnight.
        date = re.sub(r"[T ]0?0:00(:00)?$", "", date)
        if ":" in date[8:]:
            parts = parts[1:]
    elif ":" not in date and all(map(_CLOCK_SUFFIX.fullmatch, parts)):
        return date
    return " ".join([date, *parts])
