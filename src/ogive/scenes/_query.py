"""The criteria of a search, and the parser of its `datetime` argument."""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from operator import itemgetter
from pathlib import Path
from typing import Any

import pystac
from shapely.geometry.base import BaseGeometry

from ..core._dates import Span, parse_spans, split_period
from ..errors import ParameterError

TimeBound = datetime | None


@dataclass(frozen=True)
class Needs:
    """The scenes and assets that a run needs, so that a server can omit the others.

    Parameters
    ----------
    skipped_sensors : tuple of str
    max_cloud : float, optional
        A server may omit cloudier scenes [percent].
    bands : tuple of str, optional
        A server may omit all assets but these, the default bands and the masks. None: all are needed.
    select : callable
        Chooses among the scenes that pass the filters, while all versions of each are still there.
    choose : callable
        Returns one of the versions of an acquisition, which it receives with the best first.
    """

    skipped_sensors: tuple[str, ...] = ()
    max_cloud: float | None = None
    bands: tuple[str, ...] | None = None
    select: Callable[[list[pystac.Item]], list[pystac.Item]] = list
    choose: Callable[[list[pystac.Item]], pystac.Item] = itemgetter(0)


@dataclass(frozen=True)
class NarrowedSource:
    """A source of `search`, with what a run needs of it."""

    source: Any
    needs: Needs


@dataclass(frozen=True)
class Query:
    """Search criteria; None means no restriction.

    `files` is the folder in which a file of items may name images. `make_stop_test` returns a function that receives
    page after page and returns True when no more pages are needed. `collections` are requested from an API in place
    of those of the sensors.
    """

    region: BaseGeometry | None
    interval: tuple[TimeBound, TimeBound]
    sensor: str | None
    levels: tuple[str, ...]
    max_cloud: float | None
    files: Path | None = None
    make_stop_test: Callable[[], Callable[[Sequence[pystac.Item]], bool]] | None = None
    limit: int | None = None
    needs: Needs = field(default_factory=Needs)
    collections: tuple[str, ...] = ()


def parse_interval(value: Any) -> tuple[TimeBound, TimeBound]:
    """Parse a STAC `datetime` into its first and last instant, in the same way for every source.

    Parameters
    ----------
    value : str, number, date, datetime, pair of them, or None
        A year, month or day is included in full. The default time zone is UTC. In a pair, "..", "" and None leave that
        end open.

    Raises
    ------
    ParameterError
        The value is not a date, or it starts after it ends.

    Examples
    --------
    >>> [f"{moment:%Y-%m-%d %H:%M:%S}" for moment in parse_interval("2020-06/2022")]
    ['2020-06-01 00:00:00', '2022-12-31 23:59:59']
    """
    if value is None:
        return None, None
    parts = split_period(value) if isinstance(value, str) else value
    parts = list(parts) if isinstance(parts, Iterable) and getattr(parts, "ndim", None) != 0 else [parts]
    is_open = [part is None or (isinstance(part, str) and part.strip() in ("", "..")) for part in parts]
    ends = parse_spans([part for part, skip in zip(parts, is_open, strict=True) if not skip], "datetime")
    if len(parts) not in (1, 2) or len(ends) != is_open.count(False):
        rule = "must be one date, or a first and a last one"
        raise ParameterError("datetime", rule=rule, value=value, fix='write "2020-06/2022-10"')
    first = None if is_open[0] else _to_datetime(ends[0].start)
    last = None if is_open[-1] else _to_datetime(max(ends[-1].start, ends[-1].end - 10**9))
    if first is None and last is None:
        raise ParameterError("datetime", rule="needs a first or a last date", value=value, fix="leave it out for all")
    if first and last and first > last:
        raise ParameterError("datetime", rule="must start before it ends", value=value, fix="swap the two dates")
    return first, last


def _to_datetime(nanoseconds: int) -> datetime:
    return Span(nanoseconds, nanoseconds).to_datetime()
