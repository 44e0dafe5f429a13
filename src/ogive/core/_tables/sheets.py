"""Tables as editors, spreadsheets and instruments save them → headings and cells of text."""

import csv
import datetime as dt
import io
import re
import zipfile
from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ...errors import OgiveError, listed
from .. import limits
from .._files import expand_home
from .._inputs.text import decoded
from .._inputs.untrusted import understood, without_secrets
from .._runtime.extras import assert_installed
from .._storage.objects import is_url, folder_or_bucket

Known = Callable[[str], bool]
"""Whether a cell is a heading that somebody asks for."""
_HEAD = 100
"""Lines among which the headings stand: above them are titles and notes."""
_SEPARATORS = (",", ";", "\t", "|", r"\s+")
_SEP_LINE = re.compile(r'\s*"?sep=(.)"?[;,\t ]*\n', re.IGNORECASE)
"""The first line with which Excel is told the separator."""
_OLD_EXCEL = b"\xd0\xcf\x11\xe0"
_OPEN_QUOTE_FIX = "look for a quote without its end"


class Sheet(NamedTuple):
    """A table whose cells are text, "" where nothing stands."""

    headings: list[str]
    cells: pd.DataFrame
    """Columns 0, 1, ... as the headings: those that are known."""
    separator: str
    """What separates the cells in the file; "" in a workbook."""
    commas: bool
    """Whether cells can have commas in them."""


def read_sheet(path: str | Path, known: Known, kind: type[OgiveError]) -> Sheet:
    """Read a text file or a workbook of Excel; what it is, its content says.

    Parameters
    ----------
    path : path or URL
    known : callable
        Tells headings: the row with most of them has the names of the columns.
    kind : type
        Of the errors.

    Raises
    ------
    OgiveError
        The file cannot be read, or is larger than `ogive.limits` says.
    """
    path = expand_home(path)
    what = without_secrets(str(path))
    data = _read_bytes(path, what, kind)
    with understood(what, kind):
        try:
            if data.startswith(b"PK\x03\x04"):
                return _workbook(data, what, known, kind)
            if data.startswith(_OLD_EXCEL):
                raise kind(what, rule="is a workbook of Excel 2003 or older", fix="save it as .xlsx or as CSV UTF-8")
            text = decoded(data, what, kind)
            del data
            return _text(text, what, known, kind)
        except zipfile.BadZipFile as error:
            raise kind(what, rule="cannot be read as a workbook", value=error, fix="save it again") from error
        except csv.Error as error:
            raise kind(what, rule="cannot be read as a table", value=error, fix=_OPEN_QUOTE_FIX) from error


def read_rows(path: str | Path, error_class: type[OgiveError]) -> list[list[str]]:
    """Read a text table that may lack headings, for callers that recognise columns by their content.

    The separator is the one that occurs in the most lines; without any, blanks separate the cells.

    Returns
    -------
    list of list of str
        The rows that are not empty, padded to one width, with stripped cells.

    Raises
    ------
    OgiveError
        The file cannot be read, or is larger than `ogive.limits` allows.
    """
    path = expand_home(path)
    what = f"table {without_secrets(str(path))}"
    lines = decoded(_read_bytes(path, what, error_class), what, error_class).splitlines()
    n_lines = {separator: sum(separator in line for line in lines) for separator in ";\t,|"}
    separator = max(n_lines, key=n_lines.__getitem__)
    split = (
        csv.reader(lines, delimiter=separator, skipinitialspace=True) if n_lines[separator] else map(str.split, lines)
    )
    try:
        rows = [row for cells in split if any(row := [cell.strip() for cell in cells])]
    except csv.Error as error:
        raise error_class(what, rule="cannot be read as a table", value=error, fix=_OPEN_QUOTE_FIX) from error
    width = max(map(len, rows), default=0)
    return [row + [""] * (width - len(row)) for row in rows]


def _read_bytes(path: str | Path, what: str, kind: type[OgiveError]) -> bytes:
    """Read a local or remote file within the size limit of tables."""
    try:
        if is_url(path):
            folder, _, name = str(path).rpartition("/")
            data = folder_or_bucket(folder).get(name)
        else:
            limits.TABLE_BYTES.check(Path(path).stat().st_size, what)
            data = Path(path).read_bytes()
    except FileNotFoundError as error:
        raise kind(what, rule="does not exist", fix="choose another path") from error
    except OSError as error:
        raise kind(what, rule=f"cannot be read: {error}") from error
    limits.TABLE_BYTES.check(len(data), what)
    return data


def _text(text: str, path: str, known: Known, kind: type[OgiveError]) -> Sheet:
    given = _SEP_LINE.match(text)
    start = given.end() if given else 0
    _assert_lines(text, path)
    most, separator, end = (0, 0), ",", start
    headings: list[str] = []
    for candidate in [str(given[1])] if given else _SEPARATORS:
        if candidate == r"\s+" and most[0] > 1:
            break  # blanks are letters of names
        for k, (after, row) in enumerate(_rows(text, start, candidate, path)):
            # Where no heading is known, the first line has them.
            score = (sum(map(known, row)), 0 if k else len(row))
            if score > most:
                most, separator, end, headings = score, candidate, after, row
    while headings and not headings[-1].strip():
        headings = headings[:-1]
    if not headings:
        raise kind(path, rule="has no table", fix="choose another file")
    if _are_numbered(list(islice(_rows(text, end, separator, path), _HEAD)), len(headings)):
        headings = ["", *headings]
    # One column more than there are headings, for separators at the ends of rows; a first row makes it.
    width = len(headings) + 1
    first = (" " if separator == r"\s+" else separator).join(["_"] * width)
    body = f"{first}\n{text[end:]}".encode()
    commas = (b'"' if separator == "," else b",") in body
    del text
    used = [k for k, heading in enumerate(headings) if known(heading)]
    cells = (
        pd.read_csv(
            io.BytesIO(body),
            sep=separator,
            header=None,
            names=range(width),
            usecols=[*used, width - 1],
            dtype=str,
            keep_default_na=False,
            na_filter=False,
            skipinitialspace=True,
            index_col=False,
            engine="c",
            encoding="utf-8",
            low_memory=False,
        )
        .iloc[1:]
        .fillna("")
    )
    wide = ~_are_blank(cells[width - 1])
    if wide.any():
        shown = " ".join(cells[wide].iloc[0])
        fix = "name every column; put numbers with decimal commas in quotes, or separate cells by semicolons"
        raise kind(path, rule="a row has more cells than there are headings", value=shown, fix=fix)
    return Sheet(headings, _filled(cells[used]), separator, commas)


def _rows(text: str, start: int, separator: str, path: str) -> Iterator[tuple[int, list[str]]]:
    """The first rows, each with the place in the text where it ends."""
    ends = [start]

    def lines() -> Iterator[str]:
        while ends[-1] < len(text):
            ends.append(text.find("\n", ends[-1]) + 1 or len(text))
            line = text[ends[-2] : ends[-1]]
            limits.TABLE_COLUMNS.check(line.count(separator) + 1, path)
            yield line

    if separator == r"\s+":
        for line in islice(lines(), _HEAD):
            yield ends[-1], line.split()
        return
    for row in islice(csv.reader(lines(), delimiter=separator, skipinitialspace=True), _HEAD):
        if any(cell.strip() for cell in row):
            yield ends[-1], row


def _are_numbered(rows: list[tuple[int, list[str]]], width: int) -> bool:
    """Whether rows begin with their number, which has no heading: so R writes them."""
    numbered = all(len(row) == width + 1 and row[0] == str(k) for k, (_, row) in enumerate(rows, 1))
    return numbered and any(row[-1].strip() for _, row in rows)


def _assert_lines(text: str, path: str) -> None:
    """Refuse endless lines, before anything looks at their cells."""
    most, at = limits.TABLE_LINE.most, 0
    while len(text) - at > most:
        end = text.rfind("\n", at, at + most + 1)
        if end < 0:
            end = text.find("\n", at)
            limits.TABLE_LINE.check((len(text) if end < 0 else end) - at, path)
        at = end + 1


def _workbook(data: bytes, path: str, known: Known, kind: type[OgiveError]) -> Sheet:
    """The sheet of a workbook that has the headings."""
    with zipfile.ZipFile(io.BytesIO(data)) as parts:
        if "xl/workbook.xml" not in parts.namelist():
            raise kind(path, rule="is no table but an archive", fix="save it as .xlsx or as CSV UTF-8")
        limits.TABLE_BYTES.check(sum(part.file_size for part in parts.infolist()), f"{path}, unpacked")
    assert_installed(path, "openpyxl", extra="excel", error=kind)
    import openpyxl

    book = openpyxl.load_workbook(io.BytesIO(data), read_only=True, data_only=True)
    sheets: dict[str, tuple[int, list[list[str]]]] = {}
    for sheet in book.worksheets:
        sheet.reset_dimensions()  # some programs write wrong ones
        rows = [_trimmed(map(_written, row)) for row in sheet.iter_rows(values_only=True)]
        scores = [sum(map(known, row)) for row in rows[:_HEAD]]
        best = max(scores, default=0)
        if best or (rows and not sheets):
            sheets[sheet.title] = (best, rows[scores.index(best) :])
    most = max((score for score, _ in sheets.values()), default=0)
    same = [title for title, (score, _) in sheets.items() if score == most]
    if len(same) > 1:
        fix = "save the one wanted as CSV"
        raise kind(path, rule="must have one sheet with these columns", value=listed(same), fix=fix)
    if not same or not sheets[same[0]][1][0]:
        raise kind(path, rule="has no table", fix="choose another file")
    headings, body = sheets[same[0]][1][0], sheets[same[0]][1][1:]
    limits.TABLE_COLUMNS.check(len(headings), path)
    used = [k for k, heading in enumerate(headings) if known(heading)]
    cells = pd.DataFrame([[row[k] if k < len(row) else "" for k in used] for row in body], columns=used, dtype=object)
    return Sheet(headings, _filled(cells), "", True)


def _written(cell: Any) -> str:
    """A cell of a workbook as text.

    Examples
    --------
    >>> _written(dt.datetime(2021, 6, 3)), _written(2.0), _written("01"), _written(None), _written(dt.time(12, 30))
    ('2021-06-03T00:00:00', '2', '01', '', '12:30:00')
    """
    if isinstance(cell, dt.datetime | dt.date | dt.time):
        return cell.isoformat()
    if isinstance(cell, float) and cell.is_integer():
        return str(int(cell))
    return "" if cell is None else str(cell)


def _trimmed(row: Iterable[str]) -> list[str]:
    cells = list(row)
    while cells and not cells[-1].strip():
        cells.pop()
    return cells


def _filled(cells: pd.DataFrame) -> pd.DataFrame:
    """Without the rows in which nothing stands."""
    empty = np.ones(len(cells), bool)
    for _, column in cells.items():
        empty[empty] = _are_blank(column[empty])
    return cells[~empty].reset_index(drop=True) if empty.any() else cells.reset_index(drop=True)


def _are_blank(column: pd.Series) -> NDArray[np.bool_]:
    return np.fromiter((not cell or cell.isspace() for cell in column), bool, len(column))
