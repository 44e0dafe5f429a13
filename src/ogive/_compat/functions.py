"""Functions of earlier releases whose successors take other arguments. Only `attributes.json` refers to them."""

from typing import Any

import dask.array as da
import numpy as np
import pandas as pd
from numpy.typing import NDArray

from ..core._velocity.speed import _speed_error
from ..core.blocks import pick as pick_output
from ..track.blocks import MatchJob
from ..track.ladder import BaselineRange


def pick(base: Any = None, name: str = "", dtype: Any = None, *, blocks: Any = None) -> da.Array:
    """Return one array from blocks that are dicts of arrays; releases have called these `base` and `blocks`."""
    if (base is None) == (blocks is None) or not name:
        raise TypeError("pick() takes base, name and dtype")
    return pick_output(blocks if base is None else base, name, dtype)


def on_rung(pairs: pd.DataFrame, rung: BaselineRange) -> "pd.Series[bool]":
    """Return which pairs have a baseline in this range."""
    return rung.contains(pairs)


def match_block(*inputs: Any, **fields: Any) -> dict[str, NDArray[Any]]:
    """Run a pickled task that holds the fields of its job as keywords."""
    return MatchJob(**fields)(*inputs)


def compute_speed_error(vx: Any, vy: Any, own_x: Any, pair_x: Any, own_y: Any, pair_y: Any) -> Any:
    """Return the speed's error from the errors of each vector, else of its pair."""
    return _speed_error(vx, vy, np.where(np.isnan(own_x), pair_x, own_x), np.where(np.isnan(own_y), pair_y, own_y))
