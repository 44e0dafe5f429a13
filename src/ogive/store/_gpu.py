"""Blocks that match on a GPU: what they ask of a worker, and a trial before anything is written."""

from collections.abc import Callable, Iterator
from typing import Any

import xarray as xr

from ..kernels._gpu import ncc
from ..kernels._gpu.device import GpuError
from ..track.blocks import on_gpu
from .explain import kernel_of

SHARE = 1 / 256
"""Of a worker's card, for one block: so little that each thread takes one. They take turns on the card themselves."""


def needs(ds: xr.Dataset) -> dict[str, float]:
    """What the blocks of this dataset take of a worker."""
    return {"GPU": SHARE} if on_gpu(kernel_of(ds)) else {}


def assert_card(ds: xr.Dataset, spread: Callable[..., Iterator[tuple[str, Any]]]) -> None:
    """Refuse matches of a GPU if none works where blocks are computed; `spread` is `execute`, knowing where.

    Raises
    ------
    GpuError
    """
    for _, outcome in spread(why_no_card, [("gpu", ())]) if needs(ds) else ():
        if isinstance(outcome, GpuError):
            raise outcome


def why_no_card() -> GpuError | None:
    """What is wrong with the GPU of this process."""
    try:
        ncc.card()
    except GpuError as error:
        return error
    return None
