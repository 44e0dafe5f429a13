"""Tables of stakes, positions and points: columns are found by their headings and converted to the requested units."""

import re
import unicodedata
from collections.abc import Collection, Sequence
from functools import cached_property, partial
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ...errors import OgiveError, ParameterError, join_names
from .._dates import Dates
from .date_parts import may_hold_part, name_part
from .dates import DAY, Spans, parse_date_columns, parse_times_of_day
from .numbers import cell_texts, find_decimal_signs, parse_numbers
from .sheets import read_sheet
from .units import factor_to

_GROUP = re.compile(r"[\[({]([^\])}]*)[\])}]?")
_REMARK = re.compile(
    r"gps|gnss|dgps|rtk|measured|observed|horizontal|surface|mean|average|total|1|2|first|second|start|end|"
    r"(1[ -]?)?(sigma|σ|sd|std|rmse?|standard (error|deviation))|"
    r"(utm|epsg|wgs|lv|ch|itrf|etrs|nad|zone|datum|projected|map|polar)\b.*|(utm|wgs|lv|ch|epsg|nad)[ :-]?\d.*",
    re.IGNORECASE,
)
"""Text in the brackets of a heading that is not a unit."""
_TOTALS = frozenset(
    (
        "total", "totals", "sum", "mean", "average", "median", "count", "minimum", "maximum", "min", "max", "summe",
        "gesamt", "mittel", "mittelwert", "anzahl", "somme", "moyenne", "totale", "media", "somma", "suma", "promedio",
    )
)  # fmt: skip
"""First words of rows that sum up those above."""
_DATE_WORDS = ("date", "datum", "time", "utc", "acqui")
_BOOKKEEPING = ("update", "idate", "edit", "creat", "modif", "digit", "proc", "export", "download", "publi", "submi")
"""Parts of names of columns that say when a table was made, and of words such as "validated"."""
_SHAPEFILE_LETTERS = 10
"""A Shapefile cuts the names of its columns to this length."""
_FORMULA = re.compile(r"[\s']*[=+\-@＝＋－＠]")
"""The start of a cell that a spreadsheet evaluates as a formula, or of an escaped one."""


class Heading(NamedTuple):
    """A column's normalized name, and the units or remarks that follow it."""

    name: str
    notes: tuple[str, ...]


def parse_heading(text: object, column_names: Collection[str]) -> Heading:
    """Split a heading into its name and its notes.

    Examples
    --------
    >>> parse_heading("V_x [m/yr]", {"vx", "v_x"}), parse_heading("lat, °N", {"lat"})
    (Heading(name='v_x', notes=('m/yr',)), Heading(name='lat', notes=('°N',)))
    >>> parse_heading("speed_cm_d", {"speed"})
    Heading(name='speed', notes=('cm/d',))
    >>> parse_heading("Date 1", {"date_1", "date"})
    Heading(name='date_1', notes=())
    >>> parse_heading("atl06_qual", {"atl06_quality_summary"}).name
    'atl06_quality_summary'
    """
    # A heading is short; of a long text in its position, only the start is parsed.
    heading = " ".join(unicodedata.normalize("NFC", str(text)[:200]).split()).lstrip("#%\ufeff ")
    before, mark, after = re.fullmatch(r"([^\[({,]*)([\[({,]?)(.*)", heading, re.DOTALL).groups()  # type: ignore[union-attr]
    notes = _GROUP.findall(mark + after) if mark != "," else [after]
    name = _normalize_name(before)
    if len(heading) == _SHAPEFILE_LETTERS and heading.lower() not in column_names:
        whole = [known for known in column_names if known.startswith(heading.lower())]
        name = whole[0] if len(whole) == 1 else name
    words = re.split(r"[\s_]+", before.strip())
    if name not in column_names:
        for count in range(len(words) - 1, 0, -1):
            start = _normalize_name(" ".join(words[:count]))
            rest = " ".join(words[count:]).strip(" /:-")
            if start in column_names and (unit := next(filter(_is_unit, (rest, rest.replace(" ", "/"))), None)):
                return Heading(start, (unit, *notes))
    return Heading(name, tuple(part.strip() for note in notes for part in re.split("[,;]", note) if part.strip()))


def is_heading(column_names: Collection[str], text: str) -> bool:
    """Test whether a cell is the heading of one of some columns; "date" among them stands for any column of dates."""
    name = parse_heading(text, column_names).name
    return name in column_names or ("date" in column_names and (mentions_date(name) or bool(name_part(name))))


def mentions_date(name: str) -> bool:
    """Test whether the name of a column may be that of the dates of its measurements.

    Examples
    --------
    >>> [mentions_date(name) for name in ("src_date", "time_ns", "digit_date", "validated")]
    [True, True, False, False]
    """
    return any(word in name for word in _DATE_WORDS) and not any(word in name for word in _BOOKKEEPING)


class Table:
    """A table whose columns are parsed on request.

    Parameters
    ----------
    source : path or pd.DataFrame
        A text file or a workbook, see `read_sheet`; of a path, only the `column_names` are held.
    column_names : collection of str
        Names of all columns that may be requested, in lower case, with _ between words.
    text_columns : collection of str
        The columns among them that hold names or dates instead of numbers.
    error_class : type
        The class of all errors.

    Raises
    ------
    OgiveError
        The file cannot be read.

    Examples
    --------
    >>> cells = pd.DataFrame({"Stake": ["", "01"], "V": ["m/day", "0,5"], "x_km": ["", "3"]})
    >>> table = Table(cells, {"stake", "v", "x"}, {"stake"})
    >>> table.labels("stake").tolist(), table.numbers("v", "m/yr").tolist(), table.numbers("x", "m").tolist()
    (['01'], [182.5], [3000.0])
    """

    def __init__(
        self,
        source: str | Path | pd.DataFrame,
        column_names: Collection[str],
        text_columns: Collection[str],
        error_class: type[OgiveError] = ParameterError,
    ) -> None:
        self._error_class = error_class
        self._source = source
        self._separator = ""
        self._text_columns = frozenset(text_columns)
        self._number_columns = frozenset(column_names) - frozenset(text_columns)
        if isinstance(source, pd.DataFrame):
            self.raw_headings = [str(column) for column in source.columns]
            self._cells = source.set_axis(range(source.shape[1]), axis=1)
        else:
            sheet = read_sheet(source, partial(is_heading, column_names), error_class)
            self.raw_headings, self._cells, self._separator = sheet
        self._headings = [parse_heading(text, column_names) for text in self.raw_headings]
        self._merge_unit_row()
        if not isinstance(source, pd.DataFrame):
            self._cells = self._cells.reset_index(drop=True)

    @property
    def index(self) -> pd.Index:
        """The index of the rows."""
        return self._cells.index

    @property
    def names(self) -> list[str]:
        """The normalized names of the columns."""
        return [heading.name for heading in self._headings]

    def list_typed_dates(self) -> list[str]:
        """Return the names of the columns that are stored as dates, and not as texts or numbers."""
        return [self.names[k] for k in map(int, self._cells.select_dtypes(["datetime", "datetimetz"]).columns)]

    def heading(self, column: str) -> str:
        """Return the heading of a column as it is written."""
        return self.raw_headings[self._position(column)][:100]

    def cells(self, column: str) -> pd.Series:
        """Return a column as it is stored."""
        return self._cells[self._position(column)]

    def unit(self, column: str) -> str:
        """Return the unit in a column's heading; "" if there is none."""
        return next(iter(self._notes(column)), "")

    def require_columns(self, description: str, *choices: Sequence[str]) -> Sequence[str]:
        """Return the first choice of columns that the table has.

        Raises
        ------
        OgiveError
            The table has none of the choices.
        """
        for columns in choices:
            if columns and set(columns) <= set(self.names):
                return columns
        fix = "name them in the first row"
        raise self._error_class(
            "table", rule=f"needs columns {description}", value=join_names(self.raw_headings), fix=fix
        )

    def labels(self, column: str) -> NDArray[np.object_]:
        """Return a column of names as they are written, "" where empty; NA, None and 01 are names."""
        cells = self.cells(column)
        if pd.api.types.is_float_dtype(cells):  # integers, some of them missing
            cells = cells.map(lambda value: f"{value:.0f}" if value == value and value % 1 == 0 else value)
        codes, unique_names = pd.factorize(cells)
        names = [unescape_formula(unicodedata.normalize("NFC", str(name).strip())) for name in unique_names]
        return np.array([*names, ""], object)[codes]

    def numbers(self, column: str, unit: str = "", *, of: NDArray[np.float64] | None = None) -> NDArray[np.float64]:
        """Return a column in a unit: "m", "m/yr", "degree", or "" for counts; NaN where empty.

        Parameters
        ----------
        column : str
        unit : str
            The unit of the result, and of the column if the table declares none.
        of : array, optional
            The values to which errors in % refer.

        Raises
        ------
        OgiveError
            An entry is not a number, or the table declares a unit of another quantity.
        """
        what = f"column {self.heading(column)!r}"
        values = parse_numbers(self.cells(column), what, self._error_class, sign=self._decimal_sign)
        notes = [note for note in self._notes(column) if not _REMARK.fullmatch(note)]
        if not unit or not notes:
            return values
        if of is not None and notes[0] in ("%", "percent"):
            absolute: NDArray[np.float64] = values / 100 * np.abs(of)
            return absolute
        factors = {factor for note in notes if (factor := factor_to(unit, note)) is not None}
        if len(factors) != 1:
            rule = f"has a unit that cannot be converted to {unit}" if not factors else "has two units"
            raise self._error_class(what, rule=rule, value=repr(", ".join(notes)), fix=f"give it in {unit}")
        (factor,) = factors
        if factor < 0 and (values <= 0).any():  # degrees west, written with their sign nevertheless
            if (values > 0).any():
                fix = "give degrees east and north, negative in the west and south"
                raise self._error_class(what, rule="has positive and negative numbers", value=repr(notes[0]), fix=fix)
            factor = 1.0
        return values * factor

    def dates(self, *columns: str) -> list[Dates]:
        """Return columns of dates, NaT where empty; the time of day from a matching `time` column is added.

        Raises
        ------
        OgiveError
            An entry is not a date, or is ambiguous.
        """
        dates = []
        for column, spans in zip(columns, self.spans(*columns), strict=True):
            days = (spans.end - spans.start) / DAY
            if (days > 1).any() and not (days <= 1).any():
                fix = "write whole dates, as 2019-07-15. If it is no part of the date, delete it"
                self.refuse_unknown_parts("table", repr(self.heading(column)), fix)
            clock = column.replace("date", "time")
            timed = self.add_times_of_day(spans, clock) if clock in self.names and clock not in columns else spans
            dates.append(timed.to_dates(f"column {self.heading(column)!r}"))
        return dates

    def spans(self, *columns: str) -> list[Spans]:
        """Return the period that each cell of some columns of dates names; they share one order of day and month."""
        headings = [self.heading(column) for column in columns]
        what = f"column {headings[0]!r}" if len(headings) == 1 else f"columns {headings}"
        return parse_date_columns([self.cells(column) for column in columns], headings, what, self._error_class)

    def refuse_unknown_parts(self, what: str, source: str, fix: str) -> None:
        """Refuse the years or months of some `source` if a column of unknown meaning may hold the rest of their dates.

        Raises
        ------
        OgiveError
        """
        known = self._number_columns | self._text_columns
        cells = dict(self._cells.items())
        if not isinstance(self._source, pd.DataFrame) and len(cells) < len(self._headings):
            sheet = read_sheet(self._source, partial(is_heading, known), self._error_class, others=True)
            cells.update(sheet.cells.items())
        for k, (name, notes) in enumerate(self._headings):
            is_known = name in known or name_part(name) or any(map(_is_unit, notes))
            if not is_known and may_hold_part(name, cells[k]):
                rule = f"has no days in {source}, but column {self.raw_headings[k][:100]!r} may hold months or days"
                value = join_names(list(filter(None, cell_texts(cells[k].drop_duplicates()))))
                raise self._error_class(what, rule=rule, value=value, fix=fix)

    def add_times_of_day(self, spans: Spans, column: str) -> Spans:
        """Turn days into instants, if a column holds times of day."""
        if (clocks := self.times_of_day(column)) is None:
            return spans
        return Spans(*(np.where(spans.end - spans.start == DAY, spans.start + clocks, bound) for bound in spans))

    def times_of_day(self, column: str) -> NDArray[np.timedelta64] | None:
        """Return the time since midnight UTC; None for a column that holds something else, such as dates.

        Raises
        ------
        OgiveError
            Only some entries are times of day, or they are numbers that may be seconds as well as day numbers.
        """
        cells = self.cells(column)
        heading = self.heading(column)
        if pd.api.types.is_datetime64_any_dtype(cells) or "mjd" in heading.lower():
            return None
        if (clocks := parse_times_of_day(cells, heading)) is not None:
            return clocks
        texts = [text for text in dict.fromkeys(cell_texts(cells)) if text]
        numbers = pd.to_numeric(pd.Series(texts), errors="coerce")
        are_dates = numbers.between(1800, 2200) | numbers.between(1800_01_01, 2200_01_01) | (numbers > 1800e8)
        if any(re.match(r"\d\d?[:h]\d\d", text) for text in texts) or (numbers.notna() & ~are_dates).all():
            invalid = next((text for text in texts if parse_times_of_day(pd.Series([text])) is None), texts[0])
            fix = "write them as 12:30 or 12:30+02:00, or rename the column: to 'date' if it holds Excel's day numbers"
            rule = "must hold times of the day, or dates"
            raise self._error_class(f"column {heading!r}", rule=rule, value=repr(invalid), fix=fix)
        return None

    def drop_remarks(self, coordinates: Sequence[str], dates: Sequence[str], names: Sequence[str] = ()) -> None:
        """Drop the rows that are not measurements: totals, and rows without name, coordinates and date."""
        undated = np.logical_and.reduce([_lacks(r"\d", self.cells(column)) for column in dates])
        if undated.any():
            lacking = [_lacks(r"\d", self.cells(column)[undated]) for column in coordinates]
            lacking += [_lacks(r"\w", self.cells(column)[undated]) for column in names]
            # Spreadsheets add up coordinates, too.
            rows = (filter(None, cell_texts(row)) for row in self._cells[undated].itertuples(index=False))
            totals = [next(row, "").lower().strip(" :.") in _TOTALS for row in rows]
            undated[undated] = np.array(totals) | np.logical_and.reduce(lacking)
            self._cells = self._cells[~undated]

    def drop_total(self) -> None:
        """Drop the last row of a table without dates if it sums up those above."""
        first_text = next(filter(None, cell_texts(self._cells.tail(1).to_numpy().ravel())), "")
        # Max or Media may be the name of a place.
        if first_text.lower().strip(" :.") in _TOTALS and first_text.lower().startswith(("tot", "sum", "som", "ges")):
            self._cells = self._cells.iloc[:-1]

    @cached_property
    def _decimal_sign(self) -> str:
        """The decimal sign of the table, where it has commas at all; ",." where columns differ."""
        columns = [self._cells[k] for k, heading in enumerate(self._headings) if heading.name in self._number_columns]
        columns = [column for column in columns if not pd.api.types.is_numeric_dtype(column)]
        if not any("," in "".join(map(str, column.tolist())) for column in columns):
            return ""
        signs = set().union(*(find_decimal_signs(cell_texts(column)) for column in columns))
        return "".join(sorted(signs)) or ("," if self._separator == ";" else "")

    def _merge_unit_row(self) -> None:
        """Move a row of units below the headings into the headings."""
        if not len(self._cells):
            return
        row = zip(map(int, self._cells.columns), self._cells.iloc[0], strict=True)
        first = {k: str(cell).strip() for k, cell in row if pd.notna(cell)}
        units = {k: _is_unit(text) for k, text in first.items()}
        measured = [unit for k, unit in units.items() if self._headings[k].name not in self._text_columns]
        if any(measured) and not any(re.search(r"\d", text) and not units[k] for k, text in first.items()):
            for k, text in first.items():
                name, notes = self._headings[k]
                self._headings[k] = Heading(name, (*notes, text.strip("[](){} ")) if text.strip("-– ") else notes)
            self._cells = self._cells.iloc[1:]

    def _position(self, column: str) -> int:
        positions = [k for k, name in enumerate(self.names) if name == column]
        if len(positions) > 1:
            headings = join_names(self.raw_headings[k] for k in positions)
            raise self._error_class(
                f"column {column!r}", rule="must be there once", value=headings, fix="delete or rename one"
            )
        return positions[0]

    def _notes(self, column: str) -> tuple[str, ...]:
        return self._headings[self._position(column)].notes


def escape_formula(text: str) -> str:
    """Escape a text so that no spreadsheet evaluates it as a formula; `Table.labels` restores it.

    Examples
    --------
    >>> escape_formula("=1+1")
    "'=1+1"
    >>> unescape_formula(escape_formula("=1+1"))
    '=1+1'
    >>> escape_formula("A-1")
    'A-1'
    >>> unescape_formula(escape_formula("'=1"))
    "'=1"
    """
    return f"'{text}" if _FORMULA.match(text) else text


def unescape_formula(text: str) -> str:
    """Undo `escape_formula`."""
    return text[1:] if text[:1] == "'" and _FORMULA.match(text) else text


def _lacks(pattern: str, cells: pd.Series) -> NDArray[np.bool_]:
    """Return True for the cells that are empty or do not contain a pattern, such as a digit or a letter."""
    if pd.api.types.is_numeric_dtype(cells) or pd.api.types.is_datetime64_any_dtype(cells):
        return np.asarray(cells.isna(), bool)
    search = re.compile(pattern).search
    return np.array([not search(str(cell)) for cell in cells.to_numpy(object, na_value="")], bool)


def _normalize_name(text: str) -> str:
    return re.sub(r"[^\w]+", "_", text.strip().lower()).strip("_")


def _is_unit(text: str) -> bool:
    return text == "%" or any(factor_to(unit, text) is not None for unit in ("m", "m/yr", "degree"))
