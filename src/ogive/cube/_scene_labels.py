"""The coordinates of a cube along `time`, from the STAC items of its scenes."""

from datetime import datetime
from typing import Any

import numpy as np
import pandas as pd
import pystac
from numpy.typing import NDArray

from ..core._inputs.untrusted import wrap_parse_errors
from ..errors import ItemError
from ..scenes import _acquisitions


def list_scene_labels(items: list[pystac.Item]) -> dict[str, tuple[str, NDArray[Any]]]:
    """Return the coordinates of a cube along `time`: the times, ids and metadata of the scenes."""
    rows = []
    for item in items:
        with wrap_parse_errors(f"item {item.id!r:.80}"):
            rows.append(
                {
                    "scene_id": item.id,
                    **_acquisitions.scene_metadata(item),
                    "time_error": _acquisitions.time_error(item),
                }
            )
    coords = {"time": ("time", np.array([read_time(item) for item in items]))}
    for name in rows[0]:
        values = [row[name] for row in rows]
        dtype = np.float64 if isinstance(values[0], float) else object
        coords[name] = ("time", np.array(values, dtype))
    return coords


def read_time(item: pystac.Item) -> np.datetime64:
    """Return an item's time in UTC, or the start of its time range."""
    with wrap_parse_errors(f"item {item.id!r:.80}"):
        stamp = item.datetime or item.common_metadata.start_datetime
        if stamp is None:
            raise ItemError(f"item {item.id}", rule="needs a datetime", fix="leave the item out")
        return to_datetime64(stamp)


def to_datetime64(time: datetime) -> np.datetime64:
    """Convert a time to UTC without a zone, as the time coordinate holds it."""
    stamp = pd.Timestamp(time)
    if stamp.tzinfo:
        stamp = stamp.tz_convert("UTC").tz_localize(None)
    return stamp.as_unit("ns").to_datetime64()
