"""Read tables from editors, spreadsheets and instruments into headings and cells of text."""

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

from ... import limits
from ...errors import OgiveError, join_names
from .._files import expand_home
from .._inputs.text import decode_text
from .._inputs.untrusted import wrap_parse_errors
from .._inputs.urls import strip_secrets
from .._runtime.extras import assert_installed
from .._storage.objects import folder_or_bucket, is_url

IsHeading = Callable[[str], bool]
"""A test whether a cell is the heading of a requested column."""
_MAX_HEADER_LINES = 100
"""Number of lines that are searched for the headings, which may follow titles and notes."""
_SEPARATORS = (",", ";", "\t", "|", r"\s+")
_SEP_LINE = re.compile(r'\s*"?sep=(.)"?[;,\t ]*\n', re.IGNORECASE)
"""The first line that declares the separator to Excel."""
_OLD_EXCEL = b"\xd0\xcf\x11\xe0"
_OPEN_QUOTE_FIX = "look for a quote without its end"


class Sheet(NamedTuple):
    """A table whose cells are text, "" where empty."""

    headings: list[str]
    cells: pd.DataFrame
    """The requested columns, labelled by their positions in `headings`."""
    separator: str
    """The separator of cells in the file; "" for a workbook."""
    has_commas: bool
    """True if cells can contain commas."""


def read_sheet(path: str | Path, is_heading: IsHeading, error_class: type[OgiveError]) -> Sheet:
    """Read a text file or an Excel workbook; the format is detected from the content.

    Parameters
    ----------
    path : path or URL
    is_heading : callable
        Recognises headings: the row with the most of them holds the names of the columns.
    error_class : type
        The class of the errors.

    Raises
    ------
    OgiveError
        The file cannot be read, or is larger than `ogive.limits` allows.
    """
    path = expand_home(path)
    what = strip_secrets(str(path))
    data = _read_bytes(path, what, error_class)
    with wrap_parse_errors(what, error_class):
        try:
            if data.startswith(b"PK\x03\x04"):
                return _parse_workbook(data, what, is_heading, error_class)
            if data.startswith(_OLD_EXCEL):
                raise error_class(
                    what, rule="is a workbook of Excel 2003 or older", fix="save it as .xlsx or as CSV UTF-8"
                )
            text = decode_text(data, what, error_class)
            del data
            return _parse_text(text, what, is_heading, error_class)
        except zipfile.BadZipFile as error:
            raise error_class(what, rule="cannot be read as a workbook", value=error, fix="save it again") from error
        except csv.Error as error:
            raise error_class(what, rule="cannot be read as a table", value=error, fix=_OPEN_QUOTE_FIX) from error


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
    what = f"table {strip_secrets(str(path))}"
    lines = decode_text(_read_bytes(path, what, error_class), what, error_class).splitlines()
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


def _read_bytes(path: str | Path, what: str, error_class: type[OgiveError]) -> bytes:
    """Read a local or remote file within the size limit of tables."""
    try:
        if is_url(path):
            folder, _, name = str(path).rpartition("/")
            data = folder_or_bucket(folder).get(name)
        else:
            limits.TABLE_BYTES.check(Path(path).stat().st_size, what)
            data = Path(path).read_bytes()
    except FileNotFoundError as error:
        raise error_class(what, rule="does not exist", fix="choose another path") from error
    except OSError as error:
        raise error_class(what, rule=f"cannot be read: {error}") from error
    limits.TABLE_BYTES.check(len(data), what)
    return data


def _parse_text(text: str, path: str, is_heading: IsHeading, error_class: type[OgiveError]) -> Sheet:
    declared = _SEP_LINE.match(text)
    start = declared.end() if declared else 0
    _check_line_lengths(text, path)
    best_score = (0, 0)
    separator = ","
    end = start
    headings: list[str] = []
    for candidate in [str(declared[1])] if declared else _SEPARATORS:
        if candidate == r"\s+" and best_score[0] > 1:
            break  # the blanks are parts of headings
        for k, (row_end, row) in enumerate(_first_rows(text, start, candidate, path)):
            # If no heading is recognised, the first line holds the headings.
            score = (sum(map(is_heading, row)), 0 if k else len(row))
            if score > best_score:
                best_score = score
                separator = candidate
                end = row_end
                headings = row
    while headings and not headings[-1].strip():
        headings = headings[:-1]
    if not headings:
        raise error_class(path, rule="has no table", fix="choose another file")
    if _are_numbered(list(islice(_first_rows(text, end, separator, path), _MAX_HEADER_LINES)), len(headings)):
        headings = ["", *headings]
    # One column more than there are headings, for trailing separators; a padding row sets that width.
    width = len(headings) + 1
    padding_row = (" " if separator == r"\s+" else separator).join(["_"] * width)
    body = f"{padding_row}\n{text[end:]}".encode()
    has_commas = (b'"' if separator == "," else b",") in body
    del text
    used = [k for k, heading in enumerate(headings) if is_heading(heading)]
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
    too_wide = ~_are_blank(cells[width - 1])
    if too_wide.any():
        example = " ".join(cells[too_wide].iloc[0])
        fix = "name every column; put numbers with decimal commas in quotes, or separate cells by semicolons"
        raise error_class(path, rule="a row has more cells than there are headings", value=example, fix=fix)
    return Sheet(headings, _drop_empty_rows(cells[used]), separator, has_commas)


def _first_rows(text: str, start: int, separator: str, path: str) -> Iterator[tuple[int, list[str]]]:
    """Yield the first rows, each with the position in the text where it ends."""
    ends = [start]

    def lines() -> Iterator[str]:
        while ends[-1] < len(text):
            ends.append(text.find("\n", ends[-1]) + 1 or len(text))
            line = text[ends[-2] : ends[-1]]
            limits.TABLE_COLUMNS.check(line.count(separator) + 1, path)
            yield line

    if separator == r"\s+":
        for line in islice(lines(), _MAX_HEADER_LINES):
            yield ends[-1], line.split()
        return
    for row in islice(csv.reader(lines(), delimiter=separator, skipinitialspace=True), _MAX_HEADER_LINES):
        if any(cell.strip() for cell in row):
            yield ends[-1], row


def _are_numbered(rows: list[tuple[int, list[str]]], width: int) -> bool:
    """Return whether each row begins with its number, in a column without a heading, as R writes them."""
    numbered = all(len(row) == width + 1 and row[0] == str(k) for k, (_, row) in enumerate(rows, 1))
    return numbered and any(row[-1].strip() for _, row in rows)


def _check_line_lengths(text: str, path: str) -> None:
    """Refuse overlong lines before their cells are parsed."""
    max_length = limits.TABLE_LINE.most
    position = 0
    while len(text) - position > max_length:
        end = text.rfind("\n", position, position + max_length + 1)
        if end < 0:
            end = text.find("\n", position)
            limits.TABLE_LINE.check((len(text) if end < 0 else end) - position, path)
        position = end + 1


def _parse_workbook(data: bytes, path: str, is_heading: IsHeading, error_class: type[OgiveError]) -> Sheet:
    """Read the sheet of a workbook that has the requested headings."""
    with zipfile.ZipFile(io.BytesIO(data)) as parts:
        if "xl/workbook.xml" not in parts.namelist():
            raise error_class(path, rule="is no table but an archive", fix="save it as .xlsx or as CSV UTF-8")
        limits.TABLE_BYTES.check(sum(part.file_size for part in parts.infolist()), f"{path}, unpacked")
    assert_installed(path, "openpyxl", extra="excel", error=error_class)
    import openpyxl

    book = openpyxl.load_workbook(io.BytesIO(data), read_only=True, data_only=True)
    sheets: dict[str, tuple[int, list[list[str]]]] = {}
    for sheet in book.worksheets:
        sheet.reset_dimensions()  # some programs write wrong ones
        rows = [_trim_row(map(_format_cell, row)) for row in sheet.iter_rows(values_only=True)]
        scores = [sum(map(is_heading, row)) for row in rows[:_MAX_HEADER_LINES]]
        best = max(scores, default=0)
        if best or (rows and not sheets):
            sheets[sheet.title] = (best, rows[scores.index(best) :])
    best_score = max((score for score, _ in sheets.values()), default=0)
    best_titles = [title for title, (score, _) in sheets.items() if score == best_score]
    if len(best_titles) > 1:
        fix = "save the one wanted as CSV"
        raise error_class(path, rule="must have one sheet with these columns", value=join_names(best_titles), fix=fix)
    if not best_titles or not sheets[best_titles[0]][1][0]:
        raise error_class(path, rule="has no table", fix="choose another file")
    headings = sheets[best_titles[0]][1][0]
    body = sheets[best_titles[0]][1][1:]
    limits.TABLE_COLUMNS.check(len(headings), path)
    used = [k for k, heading in enumerate(headings) if is_heading(heading)]
    cells = pd.DataFrame([[row[k] if k < len(row) else "" for k in used] for row in body], columns=used, dtype=object)
    return Sheet(headings, _drop_empty_rows(cells), "", True)


def _format_cell(cell: Any) -> str:
    """Return a cell of a workbook as text.

    Examples
    --------
    >>> [_format_cell(cell) for cell in (dt.datetime(2021, 6, 3), 2.0, "01", None, dt.time(12, 30))]
    ['2021-06-03T00:00:00', '2', '01', '', '12:30:00']
    """
    if isinstance(cell, dt.datetime | dt.date | dt.time):
        return cell.isoformat()
    if isinstance(cell, float) and cell.is_integer():
        return str(int(cell))
    return "" if cell is None else str(cell)


def _trim_row(row: Iterable[str]) -> list[str]:
    cells = list(row)
    while cells and not cells[-1].strip():
        cells.pop()
    return cells


def _drop_empty_rows(cells: pd.DataFrame) -> pd.DataFrame:
    """Drop the rows in which all cells are blank."""
    empty = np.ones(len(cells), bool)
    for _, column in cells.items():
        empty[empty] = _are_blank(column[empty])
    return cells[~empty].reset_index(drop=True) if empty.any() else cells.reset_index(drop=True)


def _are_blank(column: pd.Series) -> NDArray[np.bool_]:
    return np.fromiter((not cell or cell.isspace() for cell in column), bool, len(column))
