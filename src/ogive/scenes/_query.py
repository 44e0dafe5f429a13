"""What is searched for, and what a text of dates means."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from datetime import datetime
from pathlib import Path
from typing import Any

import pystac
from shapely.geometry.base import BaseGeometry

from ..core._dates import Span, spans, split_period
from ..errors import ParameterError

Moment = datetime | None


@dataclass(frozen=True)
class Query:
    """What is wanted; None = no limit.

    `files` is the folder that a file of items may name images in. `enough` makes a test that is given page after page,
    and says when no more are needed.
    """

    region: BaseGeometry | None
    interval: tuple[Moment, Moment]
    sensor: str | None
    levels: tuple[str, ...]
    max_cloud: float | None
    files: Path | None = None
    enough: Callable[[], Callable[[Sequence[pystac.Item]], bool]] | None = None


def interval(value: Any) -> tuple[Moment, Moment]:
    """First and last moment of what STAC writes as `datetime`: one text for every source.

    Parameters
    ----------
    value : str, number, date, datetime, pair of them, or None
        A year, a month or a day counts whole. Without a time zone UTC; "..", "" and None in a pair
        leave that end open.

    Raises
    ------
    ParameterError
        No date, or a beginning after the end.

    Examples
    --------
    >>> [f"{moment:%Y-%m-%d %H:%M:%S}" for moment in interval("2020-06/2022")]
    ['2020-06-01 00:00:00', '2022-12-31 23:59:59']
    """
    if value is None:
        return None, None
    parts = split_period(value) if isinstance(value, str) else value
    parts = list(parts) if isinstance(parts, Iterable) and getattr(parts, "ndim", None) != 0 else [parts]
    is_open = [part is None or (isinstance(part, str) and part.strip() in ("", "..")) for part in parts]
    ends = spans([part for part, left_out in zip(parts, is_open, strict=True) if not left_out], "datetime")
    if len(parts) not in (1, 2) or len(ends) != is_open.count(False):
        rule = "must be one date, or a first and a last one"
        raise ParameterError("datetime", rule=rule, value=value, fix='write "2020-06/2022-10"')
    first = None if is_open[0] else _instant(ends[0].start)
    last = None if is_open[-1] else _instant(max(ends[-1].start, ends[-1].end - 10**9))
    if first is None and last is None:
        raise ParameterError("datetime", rule="needs a first or a last date", value=value, fix="leave it out for all")
    if first and last and first > last:
        raise ParameterError("datetime", rule="must start before it ends", value=value, fix="swap the two dates")
    return first, last


def _instant(nanoseconds: int) -> datetime:
    return Span(nanoseconds, nanoseconds).to_datetime()
