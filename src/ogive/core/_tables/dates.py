"""Columns of dates and of times of day in tables."""

import re
from collections.abc import Sequence
from itertools import takewhile

import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ...errors import OgiveError
from .._dates import EARLIEST, FIX, FIX_TIME, LATEST, Dates, heading_offset, read_clock, read_together, tidy
from .numbers import texts_of

_PLAIN = re.compile(r"(?:1[7-9]|2[01])\d\d-\d\d-\d\d(?:[T ]\d\d:\d\d(?::\d\d(?:\.\d{1,9})?)?(?:Z|\+00:00)?)?")
"""ISO 8601 in UTC, which pandas reads faster, and alike."""
_NONE = np.iinfo(np.int64).min
"""No date, as pandas and numpy have it."""


def dates_of(given: Sequence[pd.Series], notes: Sequence[str], what: str, kind: type[OgiveError]) -> list[Dates]:
    """Columns as datetime64[ns] in UTC, NaT where empty.

    Parameters
    ----------
    given : sequence of pd.Series
        All columns of dates of a table: what one of them shows holds for all.
    notes : sequence of str
        Their headings: they may hold "(dd.mm.yyyy)", "decimal year", "MJD" or "UTC+2".
    what : str
        The columns, for the error.
    kind : type
        Of the error.

    Raises
    ------
    OgiveError
        An entry is no date, or can be two, and nothing in the columns tells which.

    Examples
    --------
    >>> def days(*dates, note=""):
    ...     return dates_of([pd.Series(dates)], [note], "date", OgiveError)[0].astype("M8[D]").astype(str).tolist()
    >>> days("2021-06-03", "3 Jun 2021", "20210603", "44350", "Jun 3, 2021 14:05")
    ['2021-06-03', '2021-06-03', '2021-06-03', '2021-06-03', '2021-06-03']
    >>> days(2018.0, 2018.5), days("03/06/2021", "14/09/2021"), days("03/06/2021", note="mm/dd/yyyy")
    (['2018-01-01', '2018-07-02'], ['2021-06-03', '2021-09-14'], ['2021-03-06'])
    >>> days("03/06/2021")
    Traceback (most recent call last):
        ...
    ogive.errors.OgiveError: date: may be 2021-06-03 or 2021-03-06 (found '03/06/2021'). Fix: write dates as ...
    """
    ready = [_typed(column) for column in given]
    texts = pd.concat([_texts(c) for c, r in zip(given, ready, strict=True) if r is None] or [pd.Series([], dtype=str)])
    texts = texts.reset_index(drop=True)
    stamps = pd.Series(np.datetime64("NaT", "ns"), texts.index)
    heading = " ".join(notes)
    if not heading_offset(heading):
        plain = np.fromiter((_PLAIN.fullmatch(text) is not None for text in texts), bool, len(texts))
        parsed = pd.to_datetime(texts[plain], errors="coerce", format="ISO8601", utc=True)
        stamps[plain] = np.asarray(parsed.dt.tz_localize(None), "M8[ns]")
    rest = texts[stamps.isna() & (texts != "")]
    if len(rest):
        codes, different = pd.factorize(rest)
        spans = read_together(different.tolist(), heading, what, kind)
        starts = [span.start if span and EARLIEST <= span.start <= LATEST else _NONE for span in spans]
        stamps[rest.index] = np.array(starts, "i8").view("M8[ns]")[codes]
    wrong = texts[(texts != "") & stamps.isna()]
    if len(wrong):
        first = wrong.iloc[0]
        raise kind(what, rule="must hold dates", value=repr(first), fix=FIX_TIME if ":" in first else FIX)
    out, at = [], 0
    for column, done in zip(given, ready, strict=True):
        out.append(stamps.to_numpy("M8[ns]")[at : at + len(column)] if done is None else done)
        at += len(column) if done is None else 0
    return out


def clocks_of(given: pd.Series, heading: str = "") -> NDArray[np.timedelta64] | None:
    """A column of times of day in UTC since midnight, "12:30" or 0.52 as Excel keeps it; None if it is another one.

    Examples
    --------
    >>> (clocks_of(pd.Series(["12:30", "6:00 pm"])) / np.timedelta64(1, "h")).tolist()
    [12.5, 18.0]
    >>> clocks_of(pd.Series(["2021-06-03"])) is None
    True
    """
    texts = pd.Series([text or "0:00" for text in texts_of(given)], dtype=object)
    offset = heading_offset(heading)
    clocks = list(takewhile(lambda since: since is not None, (read_clock(tidy(text), "", offset) for text in texts)))
    if len(clocks) == len(texts):
        return np.array(clocks, "i8").view("m8[ns]")
    shares = pd.to_numeric(texts.replace("0:00", "0").str.replace(",", "."), errors="coerce")
    if shares.between(0, 1, inclusive="left").all():
        return np.asarray((shares * 86400e3).round(), "m8[ms]").astype("m8[ns]") - np.timedelta64(offset, "ns")
    return None


def _typed(column: pd.Series) -> Dates | None:
    """Columns that are dates already."""
    if not pd.api.types.is_datetime64_any_dtype(column):
        return None
    return np.asarray(pd.to_datetime(column, utc=True).dt.tz_localize(None), "M8[ns]")


def _texts(column: pd.Series) -> pd.Series:
    """The cells as text, "" where empty; whole numbers of a column of floats without their ".0"."""
    texts = pd.Series(texts_of(column), dtype=object)
    return texts.str.replace(r"^(\d{5,})\.0$", r"\1", regex=True) if pd.api.types.is_float_dtype(column) else texts
