"""Tables of stakes, positions and points: columns found by their headings, in the units that are asked for."""

import re
import unicodedata
from collections.abc import Collection, Sequence
from functools import cached_property
from pathlib import Path
from typing import NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ...errors import OgiveError, ParameterError, listed
from .._dates import Dates
from .dates import clocks_of, dates_of
from .numbers import numbers_of, signs_of, texts_of
from .sheets import read_sheet
from .units import factor_to

_GROUP = re.compile(r"[\[({]([^\])}]*)[\])}]?")
_REMARK = re.compile(
    r"gps|gnss|dgps|rtk|measured|observed|horizontal|surface|mean|average|total|1|2|first|second|start|end|"
    r"(1[ -]?)?(sigma|σ|sd|std|rmse?|standard (error|deviation))|"
    r"(utm|epsg|wgs|lv|ch|itrf|etrs|nad|zone|datum|projected|map|polar)\b.*|(utm|wgs|lv|ch|epsg|nad)[ :-]?\d.*",
    re.IGNORECASE,
)
"""What stands in the brackets of a heading and is no unit."""
_TOTALS = frozenset(
    (
        "total", "totals", "sum", "mean", "average", "median", "count", "minimum", "maximum", "min", "max", "summe",
        "gesamt", "mittel", "mittelwert", "anzahl", "somme", "moyenne", "totale", "media", "somma", "suma", "promedio",
    )
)  # fmt: skip
"""First words of rows that sum up those above."""
_FORMULA = re.compile(r"[\s']*[=+\-@＝＋－＠]")
"""How cells begin that a spreadsheet computes, and those that are kept from it."""


class Heading(NamedTuple):
    """A name as all tables have it, and what stands beside it."""

    name: str
    notes: tuple[str, ...]


def heading_of(text: object, known: Collection[str]) -> Heading:
    """Take a heading apart.

    Examples
    --------
    >>> heading_of("V_x [m/yr]", {"vx", "v_x"}), heading_of("lat, °N", {"lat"}), heading_of("speed_cm_d", {"speed"})
    (Heading(name='v_x', notes=('m/yr',)), Heading(name='lat', notes=('°N',)), Heading(name='speed', notes=('cm/d',)))
    >>> heading_of("Date 1", {"date_1", "date"})
    Heading(name='date_1', notes=())
    """
    # A heading is short; a long text that stands where one may be is not taken apart.
    whole = " ".join(unicodedata.normalize("NFC", str(text)[:200]).split()).lstrip("#%\ufeff ")
    before, mark, after = re.fullmatch(r"([^\[({,]*)([\[({,]?)(.*)", whole, re.DOTALL).groups()  # type: ignore[union-attr]
    notes = _GROUP.findall(mark + after) if mark != "," else [after]
    name = _plain(before)
    words = re.split(r"[\s_]+", before.strip())
    if name not in known:
        for count in range(len(words) - 1, 0, -1):
            rest = " ".join(words[count:]).strip(" /:-")
            unit = next((u for u in (rest, rest.replace(" ", "/")) if _is_unit(u)), None)
            if unit and _plain(" ".join(words[:count])) in known:
                return Heading(_plain(" ".join(words[:count])), (unit, *notes))
    return Heading(name, tuple(part.strip() for note in notes for part in re.split("[,;]", note) if part.strip()))


class Table:
    """A table whose columns are read when they are asked for.

    Parameters
    ----------
    given : path or pd.DataFrame
        A text file or a workbook, see `read_sheet`; a path is read once.
    known : collection of str
        Names of all columns that may be asked for, in lower case, with _ between words.
    texts : collection of str
        Those of them that hold no numbers: names and dates.
    kind : type
        Of all errors.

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
        given: str | Path | pd.DataFrame,
        known: Collection[str],
        texts: Collection[str],
        kind: type[OgiveError] = ParameterError,
    ) -> None:
        self._kind, self._separator, self._commas = kind, "", True
        self._texts, self._numbers = frozenset(texts), frozenset(known) - frozenset(texts)
        if isinstance(given, pd.DataFrame):
            self.written = [str(column) for column in given.columns]
            self._cells = given.set_axis(range(given.shape[1]), axis=1)
        else:
            sheet = read_sheet(given, lambda text: heading_of(text, known).name in known, kind)
            self.written, self._cells, self._separator, self._commas = sheet
        self._headings = [heading_of(text, known) for text in self.written]
        self._take_units()
        if not isinstance(given, pd.DataFrame):
            self._cells = self._cells.reset_index(drop=True)

    @property
    def index(self) -> pd.Index:
        """Of the rows."""
        return self._cells.index

    @property
    def names(self) -> list[str]:
        """Of the columns, plain."""
        return [heading.name for heading in self._headings]

    def unit(self, column: str) -> str:
        """What the heading of a column says of its unit; "" if nothing."""
        return next(iter(self._notes(column)), "")

    def need(self, wanted: str, *choices: Sequence[str]) -> Sequence[str]:
        """The first choice of columns that is there.

        Raises
        ------
        OgiveError
            None is.
        """
        for columns in choices:
            if columns and set(columns) <= set(self.names):
                return columns
        fix = "name them in the first row"
        raise self._kind("table", rule=f"needs columns {wanted}", value=listed(self.written), fix=fix)

    def labels(self, column: str) -> NDArray[np.object_]:
        """Names as they are written, "" where there is none: NA, None and 01 are names."""
        given = self._column(column)
        if pd.api.types.is_float_dtype(given):  # whole numbers, some of them missing
            given = given.map(lambda value: f"{value:.0f}" if value == value and value % 1 == 0 else value)
        codes, different = pd.factorize(given)
        names = [unshielded(unicodedata.normalize("NFC", str(name).strip())) for name in different]
        return np.array([*names, ""], object)[codes]

    def numbers(self, column: str, unit: str = "", *, of: NDArray[np.float64] | None = None) -> NDArray[np.float64]:
        """A column in a unit: "m", "m/yr", "degree", or "" for counts; NaN where empty.

        Parameters
        ----------
        column : str
        unit : str
            What the numbers are in where the table does not say it.
        of : array, optional
            What errors in % are a share of.

        Raises
        ------
        OgiveError
            An entry is not a number, or the table says a unit that is none of this kind.
        """
        what = f"column {self._written(column)!r}"
        values = numbers_of(self._column(column), what, self._kind, sign=self._sign)
        notes = [note for note in self._notes(column) if not _REMARK.fullmatch(note)]
        if not unit or not notes:
            return values
        if of is not None and notes[0] in ("%", "percent"):
            share: NDArray[np.float64] = values / 100 * np.abs(of)
            return share
        factors = {factor for note in notes if (factor := factor_to(unit, note)) is not None}
        if len(factors) != 1:
            rule = f"has a unit that is none of the kind of {unit}" if not factors else "has two units"
            raise self._kind(what, rule=rule, value=repr(", ".join(notes)), fix=f"give it in {unit}")
        (factor,) = factors
        if factor < 0 and (values <= 0).any():  # degrees west, written with their sign nevertheless
            if (values > 0).any():
                fix = "give degrees east and north, negative in the west and south"
                raise self._kind(what, rule="has positive and negative numbers", value=repr(notes[0]), fix=fix)
            factor = 1.0
        return values * factor

    def dates(self, *columns: str) -> list[Dates]:
        """Columns of dates, NaT where empty; a time of the day in a column beside them is added.

        Raises
        ------
        OgiveError
            An entry is no date, or may be two.
        """
        shown = [self._written(column) for column in columns]
        what = f"column {shown[0]!r}" if len(shown) == 1 else f"columns {shown}"
        stamps = dates_of([self._column(column) for column in columns], shown, what, self._kind)
        for k, column in enumerate(columns):
            clock = column.replace("date", "time")
            if clock != column and clock in self.names and clock not in columns:
                since = self._clocks(clock)
                if since is None:
                    self._refuse_some_clocks(clock)
                else:
                    whole = stamps[k] == stamps[k].astype("M8[D]")
                    stamps[k] = stamps[k] + np.where(whole, since, np.timedelta64(0, "ns"))
        return stamps

    def has_clocks(self, column: str) -> bool:
        """Whether a column holds times of the day, and no dates.

        Raises
        ------
        OgiveError
            It holds numbers that may be either.
        """
        if self._clocks(column) is not None:
            return True
        self._refuse_some_clocks(column)
        return False

    def _clocks(self, column: str) -> NDArray[np.timedelta64] | None:
        given = self._column(column)
        clocks = clocks_of(given, self._written(column))
        if clocks is None and "mjd" not in self._written(column).lower():
            numbers = pd.to_numeric(given, errors="coerce")
            if numbers.notna().all() and not numbers.between(1800, 2200).all():  # neither are they years
                rule, fix = "must hold times of the day beside a column of dates", "write them as 12:30"
                raise self._kind(f"column {self._written(column)!r}", rule=rule, value=given.iloc[0], fix=fix)
        return clocks

    def _refuse_some_clocks(self, column: str) -> None:
        """A column in which only some times of day can be read must not be passed over as if it held none."""
        texts = [text for text in dict.fromkeys(texts_of(self._column(column))) if text]
        if any(re.match(r"\d\d?[:h]\d\d", text) for text in texts):
            wrong = next((text for text in texts if clocks_of(pd.Series([text])) is None), texts[0])
            rule, fix = "must hold times of the day beside a column of dates", "write them as 12:30 or 12:30+02:00"
            raise self._kind(f"column {self._written(column)!r}", rule=rule, value=repr(wrong), fix=fix)

    def drop_remarks(self, places: Sequence[str], dates: Sequence[str], names: Sequence[str] = ()) -> None:
        """Leave out rows that are no measurement: totals, and what has neither name, place nor date."""
        undated = np.logical_and.reduce([_lacks(r"\d", self._column(column)) for column in dates])
        if undated.any():
            lacking = [_lacks(r"\d", self._column(column)[undated]) for column in places]
            lacking += [_lacks(r"\w", self._column(column)[undated]) for column in names]
            # Spreadsheets add up coordinates, too.
            rows = (filter(None, texts_of(row)) for row in self._cells[undated].itertuples(index=False))
            totals = [next(row, "").lower().strip(" :.") in _TOTALS for row in rows]
            undated[undated] = np.array(totals) | np.logical_and.reduce(lacking)
            self._cells = self._cells[~undated]

    @cached_property
    def _sign(self) -> str:
        """The decimal sign of the table, where it has commas at all; ",." where columns differ."""
        if not self._commas:
            return ""
        columns = [self._cells[k] for k, heading in enumerate(self._headings) if heading.name in self._numbers]
        columns = [column for column in columns if not pd.api.types.is_numeric_dtype(column)]
        texts = [texts_of(column) for column in columns]
        if not any("," in text for column in texts for text in column):
            return ""
        shown = set().union(*map(signs_of, texts))
        return "".join(sorted(shown)) or ("," if self._separator == ";" else "")

    def _take_units(self) -> None:
        """Units in a row below the headings belong to the headings."""
        if not len(self._cells):
            return
        row = zip(map(int, self._cells.columns), self._cells.iloc[0], strict=True)
        first = {k: str(cell).strip() for k, cell in row if pd.notna(cell)}
        units = {k: _is_unit(text) for k, text in first.items()}
        measured = [unit for k, unit in units.items() if self._headings[k].name not in self._texts]
        if any(measured) and not any(re.search(r"\d", text) and not units[k] for k, text in first.items()):
            for k, text in first.items():
                name, notes = self._headings[k]
                self._headings[k] = Heading(name, (*notes, text.strip("[](){} ")) if text.strip("-– ") else notes)
            self._cells = self._cells.iloc[1:]

    def _at(self, column: str) -> int:
        places = [k for k, name in enumerate(self.names) if name == column]
        if len(places) > 1:
            headings = listed(self.written[k] for k in places)
            raise self._kind(
                f"column {column!r}", rule="must be there once", value=headings, fix="delete or rename one"
            )
        return places[0]

    def _column(self, column: str) -> pd.Series:
        return self._cells[self._at(column)]

    def _notes(self, column: str) -> tuple[str, ...]:
        return self._headings[self._at(column)].notes

    def _written(self, column: str) -> str:
        return self.written[self._at(column)][:100]


def shielded(text: str) -> str:
    """A text that no spreadsheet computes; `Table.labels` reads it as it was.

    Examples
    --------
    >>> shielded("=1+1"), unshielded(shielded("=1+1")), shielded("A-1"), unshielded(shielded("'=1"))
    ("'=1+1", '=1+1', 'A-1', "'=1")
    """
    return f"'{text}" if _FORMULA.match(text) else text


def unshielded(text: str) -> str:
    """What `shielded` was given."""
    return text[1:] if text[:1] == "'" and _FORMULA.match(text) else text


def _lacks(sign: str, given: pd.Series) -> NDArray[np.bool_]:
    """Which cells are empty, or have no digit or letter in them."""
    if pd.api.types.is_numeric_dtype(given) or pd.api.types.is_datetime64_any_dtype(given):
        return np.asarray(given.isna(), bool)
    search = re.compile(sign).search
    texts = ("" if pd.isna(cell) else str(cell) for cell in given)
    return np.fromiter((not (text[:1].isdigit() or search(text)) for text in texts), bool, len(given))


def _plain(text: str) -> str:
    return re.sub(r"[^\w]+", "_", text.strip().lower()).strip("_")


def _is_unit(text: str) -> bool:
    return text == "%" or any(factor_to(unit, text) is not None for unit in ("m", "m/yr", "degree"))
