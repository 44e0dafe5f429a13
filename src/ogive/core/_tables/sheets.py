"""Read tables from editors, spreadsheets and instruments into rows of text."""

import csv
import io
import re
import zipfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from itertools import chain, compress, islice
from pathlib import Path
from typing import Any, NamedTuple

import pandas as pd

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
Rows = Iterator[list[str]]
_MAX_HEADER_LINES = 100
"""Number of lines that are searched for the headings, which may follow titles and notes."""
_SAMPLE_LINES = 10_000
"""Number of lines in which separators are counted; instruments may write hundreds of notes first."""
_SEPARATORS = " ;\t,|"
"""Of two that fit equally well, the earlier one counts: commas may be decimal signs."""
_SEP_LINE = re.compile(r'\A\s*"?sep=."?[;,\t ]*\n', re.IGNORECASE)
"""The first line that declares the separator to Excel."""
_OLD_EXCEL = b"\xd0\xcf\x11\xe0"
_FORMAT_FIX = "save it as .xlsx or as CSV UTF-8"


class Sheet(NamedTuple):
    """A table whose cells are text, "" where empty."""

    headings: list[str]
    cells: pd.DataFrame
    """The requested columns, labelled by their positions in `headings`."""
    separator: str
    """The separator of cells in the file; "" for a workbook."""


def read_sheet(
    path: str | Path, is_heading: IsHeading, error_class: type[OgiveError], *, others: bool = False
) -> Sheet:
    """Read the requested columns of a text file or an Excel workbook.

    Parameters
    ----------
    path : path or URL
    is_heading : callable
        Recognises headings: the row with the most of them holds the names of the columns, or else the first row.
    error_class : type
        The class of the errors.
    others : bool
        Read the columns that are not requested instead.

    Raises
    ------
    OgiveError
        The file cannot be read, or is larger than `ogive.limits` allows.
    """
    what = strip_secrets(str(expand_home(path)))
    with _open_rows(path, what, is_heading, error_class) as (separator, rows):
        head = list(islice(rows, _MAX_HEADER_LINES))
        if not head:
            raise error_class(what, rule="has no table", fix="choose another file")
        headings, *body = head[_find_headings(head, is_heading)[1] :]
        limits.TABLE_COLUMNS.check(len(_trim(headings)), what)
        if separator and _are_numbered(body, len(headings)):
            headings = ["", *headings]
        is_used = [is_heading(heading) != others for heading in headings]
        width = len(headings)
        cells: list[str] = []
        for row in chain(body, rows):
            if len(row) < width:
                row.extend([""] * (width - len(row)))
            elif separator and len(row) > width and row[width].strip():
                rule = "a row has more cells than there are headings"
                fix = "name every column; put numbers with decimal commas in quotes, or separate cells by semicolons"
                raise error_class(what, rule=rule, value=" ".join(row), fix=fix)
            if "".join(picked := [*compress(row, is_used)]).strip():
                cells += picked
    used = list(compress(range(width), is_used))
    columns = {k: cells[position :: len(used)] for position, k in enumerate(used)}
    return Sheet(headings, pd.DataFrame(columns, dtype=object), separator)


def read_rows(path: str | Path, error_class: type[OgiveError]) -> list[list[str]]:
    """Read a table that may lack headings, for callers that recognise columns by their content.

    Returns
    -------
    list of list of str
        The rows that are not empty, padded to one width, with stripped cells; of a workbook, those of its first table.

    Raises
    ------
    OgiveError
        The file cannot be read, or is larger than `ogive.limits` allows.
    """
    what = f"table {strip_secrets(str(expand_home(path)))}"
    with _open_rows(path, what, lambda _: False, error_class) as (_, unstripped):
        rows = [row for cells in unstripped if any(row := [cell.strip() for cell in cells])]
    width = max(map(len, rows), default=0)
    limits.TABLE_COLUMNS.check(width, what)
    return [row if len(row) == width else row + [""] * (width - len(row)) for row in rows]


@contextmanager
def _open_rows(
    path: str | Path, what: str, is_heading: IsHeading, error_class: type[OgiveError]
) -> Iterator[tuple[str, Rows]]:
    """Yield the separator of a file and its rows, except empty ones; the content tells text from a workbook."""
    data = _read_bytes(expand_home(path), what, error_class)
    if data.startswith(_OLD_EXCEL):
        raise error_class(what, rule="is a workbook of Excel 2003 or older", fix=_FORMAT_FIX)
    with wrap_parse_errors(what, error_class):
        try:
            if data.startswith(b"PK\x03\x04"):
                yield "", _read_workbook(data, what, is_heading, error_class)
            else:
                data = _SEP_LINE.sub("", decode_text(data, what, error_class)).encode()
                limits.TABLE_LINE.check(len(max(io.BytesIO(data), key=len, default=b"").decode().rstrip("\n")), what)
                separator = _find_separator(list(islice(io.BytesIO(data), _SAMPLE_LINES)), is_heading)
                yield separator, _split_whole(data, separator)
        except zipfile.BadZipFile as error:
            raise error_class(what, rule="cannot be read as a workbook", value=error, fix="save it again") from error
        except csv.Error as error:
            fix = "look for a quote without its end"
            raise error_class(what, rule="cannot be read as a table", value=error, fix=fix) from error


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


def _find_headings(rows: Iterable[Sequence[str]], is_heading: IsHeading) -> tuple[int, int]:
    """Return the largest number of headings in one of the first rows, and the first row that has so many."""
    counts = [sum(map(is_heading, row[: limits.TABLE_COLUMNS.most])) for row in islice(rows, _MAX_HEADER_LINES)] or [0]
    return max(counts), counts.index(max(counts))


def _are_numbered(rows: list[list[str]], width: int) -> bool:
    """Return whether each row begins with its number, in a column without a heading, as R writes them."""
    numbered = all(len(row) == width + 1 and row[0] == str(k) for k, row in enumerate(rows, 1))
    return numbered and any(row[-1].strip() for row in rows)


def _find_separator(lines: list[bytes], is_heading: IsHeading) -> str:
    """Return the separator that reveals the most headings, or else occurs in the most lines; blanks come last."""

    # Not a sniffer: those of csv and clevercsv both split "lon, °E;lat, °N" and "8,1;46,2" below it at the commas.
    def rank(separator: str) -> tuple[bool, int, int]:
        count = _find_headings(_split(lines, separator), is_heading)[0]
        if separator == " ":  # titles and headings have blanks, too
            return False, count, 0
        return count > 1, count, sum(separator.encode() in line for line in lines)

    return max(_SEPARATORS, key=rank)


def _split(lines: Iterable[bytes], separator: str) -> Rows:
    if separator == " ":
        lines = (b" ".join(line.split()) for line in lines)
    return filter(any, csv.reader(map(bytes.decode, lines), delimiter=separator, skipinitialspace=True))


def _split_whole(data: bytes, separator: str) -> Rows:
    """Split a text, and refuse a quote without its end, which would take in all later rows."""
    # The strict mode of csv would refuse a blank after a closing quote, too. Decoded text has no NUL of its own.
    for row in _split(chain(io.BytesIO(data), [b"\0"]), separator):
        if row[0] == "\0":
            return
        yield row
    raise csv.Error("the file ends within a cell")


def _read_workbook(data: bytes, what: str, is_heading: IsHeading, error_class: type[OgiveError]) -> Rows:
    """Read the sheet that has the most headings, or else the first one with any content."""
    with zipfile.ZipFile(io.BytesIO(data)) as parts:
        if "xl/workbook.xml" not in parts.namelist():
            raise error_class(what, rule="is no table but an archive", fix=_FORMAT_FIX)
        limits.TABLE_BYTES.check(sum(part.file_size for part in parts.infolist()), f"{what}, unpacked")
    assert_installed(what, "openpyxl", extra="excel", error=error_class)
    import openpyxl

    # Not pandas.read_excel, which turns #DIV/0! and #REF! into empty cells.
    book = openpyxl.load_workbook(io.BytesIO(data), read_only=True, data_only=True)
    sheets = [sheet for sheet in book.worksheets if any(_sheet_rows(sheet))]
    counts = [_find_headings(_sheet_rows(sheet), is_heading)[0] for sheet in sheets]
    best = [sheet for sheet, count in zip(sheets, counts, strict=True) if count == max(counts)]
    if len(best) > 1 and max(counts):
        titles = join_names(sheet.title for sheet in best)
        fix = "save the one wanted as CSV"
        raise error_class(what, rule="must have one sheet with these columns", value=titles, fix=fix)
    return _sheet_rows(best[0]) if best else iter([])


def _sheet_rows(sheet: Any) -> Rows:
    sheet.reset_dimensions()  # some programs write wrong ones
    return filter(None, (_trim([_format_cell(cell) for cell in row]) for row in sheet.values))


def _format_cell(cell: Any) -> str:
    """Return a cell of a workbook as text.

    Examples
    --------
    >>> [_format_cell(cell) for cell in (pd.Timestamp("2021-06-03"), 2.0, "01", None)]
    ['2021-06-03 00:00:00', '2', '01', '']
    """
    if isinstance(cell, float) and cell.is_integer():
        return str(int(cell))
    return "" if cell is None else str(cell)


def _trim(row: list[str]) -> list[str]:
    """Remove the blank cells at the end of a row, in place."""
    while row and not row[-1].strip():
        row.pop()
    return row
