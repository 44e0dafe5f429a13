"""Files of which GDAL may use what it remembers: their size, their header, and the pixels of small ones.

Between two runs a file may have changed, and its old pixels would come without a word. So only what the same run has
read before counts, and outside of runs nothing does.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, replace

from ...core._inputs.urls import is_url

Margins = tuple[tuple[int, int], tuple[int, int]]
"""Pixels before and after a window, along y and x."""


@dataclass(frozen=True)
class Kept:
    """What a process keeps of decoded pixels for the next blocks of a run.

    Parameters
    ----------
    most : int
        Bytes.
    side : int
        Blocks along a side of a region, whose blocks follow each other.
    margins : pairs of int
        How far the region reaches beyond the window that is read.
    ahead : bool
        Nothing is wanted now: what the region wants is to be read by other threads.
    is_awaited : bool
        Nothing can be matched before the window is there, so it comes ahead of its region, for a further request.
    shared : int, optional
        Only a rim of so many pixels is wanted again of the window that is read. Default: all of it.
    """

    most: int = 0
    side: int = 1
    margins: Margins = ((0, 0), (0, 0))
    ahead: bool = False
    is_awaited: bool = False
    shared: int | None = None


NOTHING = Kept()
_LIFE = 300.0
"""How long a run believes that a file stays what it is [s]."""
_run: ContextVar[str] = ContextVar("ogive_run", default="")
_kept: ContextVar[Kept] = ContextVar("ogive_run_kept", default=NOTHING)
_known: dict[str, tuple[str, float]] = {}
"""Address -> the run that has read it, and when that ends to count."""


@contextmanager
def of_run(name: str, kept: Kept | None = None) -> Iterator[None]:
    """Remember files while blocks of a run are computed; its name is new for each."""
    tokens = _run.set(name), _kept.set(kept or NOTHING)
    try:
        yield
    finally:
        _run.reset(tokens[0])
        _kept.reset(tokens[1])


def kept() -> tuple[str, Kept]:
    """The run, and what it keeps of pixels."""
    return _run.get(), _kept.get()


@contextmanager
def around(margins: Margins, *, ahead: bool = False, shared: int | None = None) -> Iterator[None]:
    """While a window is read: how far the region reaches beyond it, whose other blocks come next."""
    token = _kept.set(replace(_kept.get(), margins=margins, ahead=ahead, shared=shared))
    try:
        yield
    finally:
        _kept.reset(token)


def is_known(address: str) -> bool:
    """Whether this run has just read a file."""
    run, end = _known.get(address, ("", 0.0))
    return run != "" and run == _run.get() and time.monotonic() < end


def learn(address: str) -> None:
    """Note that a file was read anew."""
    if is_url(address):
        _known[address] = _run.get(), time.monotonic() + _LIFE


def forget(address: str) -> None:
    """Ask anew for everything the next time."""
    _known.pop(address, None)
