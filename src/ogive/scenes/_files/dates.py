"""When an image was taken, as its name says it, or a table or a pattern of the user.

A name may be read in two ways: `01-07-2021` is in July or in January. Then nobody guesses: the message has both
readings, and says how to choose.
"""

import csv
import re
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from os import PathLike
from pathlib import Path
from typing import Any

from ...core import limits
from ...core._dates import (
    DAY,
    FIX_TIME,
    Day,
    Span,
    full_year,
    is_spelled,
    read_clock,
    read_together,
    spans,
    tidy,
    whole_reading,
)
from ...core._dates import readings as readings
from ...core._files import expand_home
from ...core._inputs.text import decoded
from ...errors import ItemError, OgiveError, ParameterError, listed

_ONLY_YEAR = r"(?<!\d)((?:18|19|20)\d\d)(?:[-_.](0[1-9]|1[0-2]))?(?!\d)"
_TABLES = (".csv", ".tsv")
_NAME = re.compile("name|file|image|scene|photo|bild|datei", re.IGNORECASE)
_TABLE = re.compile(r"(?<!up)(?<!candi)(?<!vali)dates?(?![a-z])", re.IGNORECASE)
_CHOOSE = "say dates=: a date for each file, a table, or how names are to be read ('%d%m%Y')"
_DATE = re.compile("date|datum|fecha|data|day|mjd", re.IGNORECASE)
_CLOCK = re.compile(r"\W*(?:(?:local|utc|acq\w*|start)[ _]?)?(?:time|(?:uhr)?zeit|heure|h?ora|hour)(?![a-z])", re.I)
"""Headings of times of day."""
_DURATION = re.compile("dura|dauer|dur[ée]e|exposure|length|elapsed|interval", re.IGNORECASE)
_ZONE = re.compile(r"\W*(?:(?:time|zeit)[ _]?zone|tz|utc[ _]?offset)", re.IGNORECASE)
_AFTER_CLOCK = re.compile(r"[ap]\.?m\.?|Z|(?:UTC|GMT)(?:[+-][\d:]+)?|[+-]\d\d:?\d\d", re.IGNORECASE)
_EMPTY = ("", "none", "nan", "nat", "<na>")


def tagged(text: str, what: str) -> datetime | None:
    """The date in a tag of an image, read whole; None if the tag holds none.

    Raises
    ------
    ItemError
        The tag holds more than a date, or has two readings.

    Examples
    --------
    >>> print(tagged("2021:07:14 10:30:00+02:00", "tag"), tagged("0000:00:00 00:00:00", "tag"))
    2021-07-14 08:30:00+00:00 None
    """
    text = text.strip("\0 ")
    if not (is_spelled(text) or readings(text.replace(":", "-", 2)) or readings(text)):
        return None
    (span,) = _read([text], "", what, ItemError)
    if span is None:
        raise ItemError(what, rule="must hold a date, a time of day and nothing else", value=repr(text), fix=_CHOOSE)
    # GDAL gives the beginning of 1970 for a time that it cannot read, and cameras without a clock give any date.
    return _taken(span) if span.start else None


def _read(texts: Sequence[str], heading: str, what: str, kind: type[OgiveError]) -> list[Span | None]:
    """Dates that are read together; each may also be spelled as names of files have it."""
    as_names = [whole_reading(text) for text in texts]
    try:
        read = read_together(texts, heading, what, kind)
    except kind:
        if all(as_names):
            return as_names
        raise
    return [span or as_name for span, as_name in zip(read, as_names, strict=True)]


def _taken(span: Span | None) -> datetime | None:
    """A day or an instant at which an image can have been taken."""
    when = span.to_datetime() if span and span.end - span.start <= DAY else None
    return when if when and when.year >= 1850 and when <= datetime.now(UTC) + timedelta(days=1) else None


def _all_taken(texts: Mapping[str, str], heading: str, what: str) -> dict[str, datetime]:
    """The date of each name."""
    dates = {}
    for (name, text), span in zip(texts.items(), _read([*texts.values()], heading, what, ParameterError), strict=True):
        when = _taken(span)
        if when is None:
            rule = "needs a date"
            if span:
                rule = "needs a day between 1850 and today"
            elif readings(text):
                rule = "needs a date and, if anything follows it, a time of day"
            raise ParameterError(f"{what}, {name!r}", rule=rule, value=text, fix=FIX_TIME)
        dates[name] = when
    return dates


def _text_of(value: Any) -> str:
    """A date of any type as a text with one reading; a text stays as it is."""
    if isinstance(value, str) or str(value).lower() in _EMPTY:
        return str(value)
    found = spans(value, "dates")
    if len(found) != 1 or found[0].end - found[0].start > DAY:
        return str(value)
    when = found[0].to_datetime()
    return (when.date() if isinstance(when, Day) else when).isoformat()


class Dates:
    """Dates of images: what the user says, else a table in the folder, else the names.

    Parameters
    ----------
    given : optional
        A date for all; a table (path), or a mapping of names to dates; or a pattern of `strptime` that names have.
    folder : Path
        Where a table may lie.
    """

    def __init__(self, given: Any, folder: Path) -> None:
        self._pattern: Callable[[str], datetime | None] | None = None
        self._all: datetime | None = None
        self._table: dict[str, datetime | None] = {}
        self._folder, given = folder, expand_home(given)
        if hasattr(given, "items"):  # a Series, too
            texts = {str(name): _text_of(when) for name, when in given.items()}
            filled = {name: text for name, text in texts.items() if text.strip().lower() not in _EMPTY}
            self._table = {**dict.fromkeys(texts), **_all_taken(filled, "", "dates")}
        elif isinstance(given, str) and "%" in given:
            self._pattern = _pattern(given)
        elif isinstance(given, str | PathLike) and Path(given).is_file():
            self._table = dict(_table_of(Path(given)))
        elif given is not None:
            text = str(given) if isinstance(given, PathLike) else _text_of(given)
            self._all = (
                None if text.isdigit() and len(text) == 5 else _taken(*_read([text], "", "dates", ParameterError))
            )
            if self._all is None:
                rule = "must be a date (2021-07-01), a table that exists, or a pattern (%d%m%Y)"
                raise ParameterError("dates", rule=rule, value=given, fix=FIX_TIME)
        else:
            tables = sorted(p for p in folder.glob("*.*") if p.suffix.lower() in _TABLES and _TABLE.search(p.stem))
            if tables:
                self._table = dict(_table_of(tables[0]))

        self._whole = {name.lower(): name for name in self._table}

    def said(self, path: Path) -> datetime | None:
        """What the user, or a table in the folder, says of an image.

        Raises
        ------
        ItemError
            The image is listed without a date.
        """
        if self._all:
            return self._all
        below = path.relative_to(self._folder) if path.is_relative_to(self._folder) else Path(path.name)
        if self._pattern:
            return next(filter(None, map(self._pattern, reversed(below.parts))), None)
        name = path.name.lower()
        key = self._whole.get(below.as_posix().lower()) or self._whole.get(name) or self._whole.get(path.stem.lower())
        # A part of the name may be enough: the longest that is in it. Else the name of a folder.
        key = key or max((key for key in self._table if _is_key(key.lower(), name)), key=len, default="")
        key = key or next(filter(None, (self._whole.get(folder.name.lower()) for folder in below.parents[:-1])), "")
        if not key:
            return None
        if self._table[key] is None:
            raise ItemError(f"file {path}", rule=f"needs a date, and dates has none for {key!r}", fix=_CHOOSE)
        return self._table[key]

    def named(self, path: Path, text: str | None = None) -> datetime:
        """What the name of an image says, or that of its folder.

        Raises
        ------
        ItemError
            Nothing, or more than one thing.
        """
        below = path.relative_to(self._folder).parent.parts if path.is_relative_to(self._folder) else ()
        for part in (path.stem if text is None else text, *reversed(below)):
            if found := readings(part):
                return one(found, f"file {path}", "its name has a date")
        year = re.search(_ONLY_YEAR, path.stem)
        if year:
            raise ItemError(
                f"file {path}", rule="needs the day on which it was taken", value=f"only {year[0]}", fix=_CHOOSE
            )
        raise ItemError(
            f"file {path}", rule="needs a date, and neither its name nor anything beside it has one", fix=_CHOOSE
        )


def one(found: list[datetime], what: str, where: str) -> datetime:
    """The one reading of a date; ItemError with all readings where there are several."""
    if len(found) == 1:
        return found[0]
    raise ItemError(what, rule=f"{where}, which can be read as {_either(found) or 'no date'}", fix=_CHOOSE)


def _either(found: list[datetime]) -> str:
    return " or ".join(str(when.date()) for when in found)


def _is_key(key: str, name: str) -> bool:
    """Whether a row of a table is about a file: its name, or a part of it between signs."""
    return bool(key) and re.search(rf"(?<![a-z0-9]){re.escape(key)}(?![a-z0-9])", name) is not None


def _pattern(given: str) -> Callable[[str], datetime | None]:
    """A function that finds what looks like a pattern of `strptime` in a name, and reads it."""
    parts = {"Y": r"\d{4}", "j": r"\d{3}", "b": "[A-Za-z]{3}", "B": "[A-Za-z]+"} | dict.fromkeys("ymdHIMS", r"\d\d")
    parts |= {"p": "[AaPp][Mm]", "f": r"\d{1,6}", "z": r"(?:Z|[+-]\d\d:?\d\d)"}
    unknown = [sign for sign in re.findall("%(.)", given) if sign not in parts]
    if unknown:
        raise ParameterError("dates", rule=f"knows the signs %{', %'.join(parts)}", value=given, fix="'%d%m%Y'")
    if ("%I" in given) != ("%p" in given):
        raise ParameterError("dates", rule="needs %I and %p together", value=given, fix="use %H for hours up to 23")
    pieces = re.split("(%.)", given)
    wanted = re.compile("".join(parts[p[1]] if p.startswith("%") else re.escape(p) for p in pieces if p))

    def read(name: str) -> datetime | None:
        for match in wanted.finditer(name):
            try:
                when = datetime.strptime(match[0], given)
                when = when.replace(year=full_year(f"{when:%y}")) if "%y" in given else when
            except ValueError:
                continue
            if "%H" not in given and "%I" not in given:
                return Day(when.year, when.month, when.day, tzinfo=UTC)
            return when.astimezone(UTC) if when.tzinfo else when.replace(tzinfo=UTC)
        return None

    return read


def _table_of(path: Path) -> dict[str, datetime]:
    """Names and dates of a table: the column with most dates has them, the names stand in one headed so."""
    what, rows = f"table {path}", _rows_of(path)
    width = len(rows[0]) if rows else 0
    firsts = {k: first for k in range(width) if (first := _first_date(rows, k)) is not None}
    if not firsts:
        raise ParameterError(
            what,
            rule="needs a column of names and one of dates",
            value=listed(rows[0] if rows else ""),
            fix="write 'name,date', and a line for each image",
        )
    column = max(firsts, key=lambda k: (*_likeness(rows, k, firsts[k]), k == 1 and width == 2))
    # Above the first date stand titles and headings.
    first = firsts[column]
    headings, rows = rows[first - 1] if first else [""] * width, [row for row in rows[first:] if row[column]]
    clocks = _clock_columns(headings, rows, column, what)
    others = [k for k in range(width) if k != column and k not in clocks] or clocks
    names = next((k for k in others if _NAME.search(headings[k])), others[0])
    texts: dict[str, str] = {}
    for row in (row for row in rows if row[names]):
        day = row[column]
        if clocks and re.fullmatch(r"\d{5}", day) and (span := _read([day], headings[column], what, ParameterError)[0]):
            day = f"{span.to_datetime():%Y-%m-%d}"
        text = _with_clock(day, [row[k] for k in clocks])
        if texts.setdefault(row[names], text) != text:
            value = f"{texts[row[names]]} and {text}"
            raise ParameterError(f"{what}, {row[names]!r}", rule="has two dates", value=value, fix="delete one row")
    return _all_taken(texts, " ".join(headings[k] for k in (column, *clocks)), what)


def _rows_of(path: Path) -> list[list[str]]:
    """The rows that hold anything, all of one length."""
    limits.TABLE_BYTES.check(path.stat().st_size, f"table {path}")
    lines = decoded(path.read_bytes(), f"table {path}").splitlines()
    counts = {mark: sum(mark in line for line in lines) for mark in (";", "\t", ",", "|")}
    mark = max(counts, key=lambda mark: counts[mark])
    cells = csv.reader(lines, delimiter=mark, skipinitialspace=True) if counts[mark] else map(str.split, lines)
    rows = [row for cells_of_row in cells if any(row := [cell.strip() for cell in cells_of_row])]
    width = max((len(row) for row in rows), default=0)
    return [row + [""] * (width - len(row)) for row in rows]


def _first_date(rows: list[list[str]], column: int) -> int | None:
    """The first row with a date in this column and something beside it. Day numbers need a heading that says so."""
    for number, row in enumerate(rows):
        cell, above = row[column], rows[number - 1][column] if number else ""
        counted = re.fullmatch(r"\d{5}([.,]\d*)?", cell) and _DATE.search(above)
        if sum(map(bool, row)) > 1 and (counted or is_spelled(cell) or readings(cell)):
            return number
    return None


def _likeness(rows: list[list[str]], column: int, first: int) -> tuple[int, ...]:
    """How much a column is like one of dates. Names may hold dates, too; they have more letters beside them."""
    heading, cells = rows[first - 1][column] if first else "", [row[column] for row in rows[first:]]
    whole = [cell for cell in cells if is_spelled(cell) or whole_reading(cell)]
    partly = [cell for cell in set(cells) - set(whole) if readings(cell)]
    timed = sum(":" in cell for cell in (*whole, *partly))
    return (
        bool(_DATE.search(heading)) or not _NAME.search(heading),
        len(whole) + sum(":" in cell for cell in partly),
        timed,
        len(partly),
        -sum(map(str.isalpha, "".join(partly))),
    )


def _clock_columns(headings: list[str], rows: list[list[str]], dates: int, what: str) -> list[int]:
    """The column of the times of day, if there is one, then those that say PM or the time zone."""
    cells = {k: [row[k] for row in rows if row[k]] for k in range(len(headings)) if k != dates}
    cells = {k: column for k, column in cells.items() if column and not _DURATION.search(headings[k])}
    zones = [k for k in cells if _ZONE.match(headings[k])]
    after = [k for k in cells if k in zones or all(map(_AFTER_CLOCK.fullmatch, cells[k]))]
    free = [k for k in cells if k not in after and not _NAME.search(headings[k]) and not is_spelled(cells[k][0])]
    clocks = [k for k in free if _CLOCK.match(headings[k])]
    clocks = clocks or [k for k in free if any(re.match(r"\d\d?:\d\d", cell) for cell in cells[k])]
    # A time that is written 8.30 or 0830 shows itself only by its place.
    if not clocks and dates + 1 in free and not headings[dates + 1] and len(free) > 1:
        clocks = [dates + 1] if all(read_clock(tidy(cell), "_") is not None for cell in cells[dates + 1]) else []
    if len(clocks) > 1:
        value = listed(headings[k] or cells[k][0] for k in clocks)
        fix = "keep one, or head the one that counts 'time'"
        raise ParameterError(what, rule="must have one column of times of day", value=value, fix=fix)
    # 10 may have its minutes in another column, and 10.50 hours are half past ten.
    for k in clocks:
        in_hours = re.search(r"hour|decimal|[(\[]h[)\]]", headings[k], re.IGNORECASE)
        if wrong := [cell for cell in cells[k] if re.fullmatch(r"\d\d?([.,]\d+)?" if in_hours else r"\d\d?", cell)]:
            rule = "needs times of day with their minutes"
            raise ParameterError(what, rule=rule, value=wrong[0], fix="write them as 14:30, in one column")
    return [*clocks, *after]


def _with_clock(date: str, parts: list[str]) -> str:
    """The text of a date with the time, PM and zone that stand in cells of their own."""
    parts = [part for part in parts if part]
    if parts and re.fullmatch(r"0[.,]\d{3,}|0[.,](5|25|75)", parts[0]):  # a share of the day, as spreadsheets keep it
        parts[0] = str(timedelta(seconds=round(86400 * float(parts[0].replace(",", ".")))))
    if parts and parts[0][0].isdigit():
        # Spreadsheets write a day with its midnight.
        date = re.sub(r"[T ]0?0:00(:00)?$", "", date)
        if ":" in date[8:]:
            parts = parts[1:]
    elif ":" not in date and all(map(_AFTER_CLOCK.fullmatch, parts)):
        return date
    return " ".join([date, *parts])
