"""Why cells have no value: the reasons of a flag map, their colours and their legend."""

from typing import Any

import numpy as np
import xarray as xr
from matplotlib.axes import Axes
from matplotlib.colors import ListedColormap, Normalize, to_rgba
from matplotlib.patches import Patch
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import flags
from ..core import grid
from ..core._chunks import slice_along_time
from ..core._velocity.median_map import time_dimension
from ..errors import ParameterError
from ._draw import draw, percent

_REASON_COLOURS = {
    flags.OUTSIDE: "#bbbbbb",
    flags.NO_DATA: "#77aadd",
    flags.FLAT: "#eedd88",
    flags.RIM: "#aa3377",
    flags.LOW_CORRELATION: "#ee8866",
    flags.AMBIGUOUS: "#882255",
    flags.NEIGHBOURS: "#bbcc33",
    flags.OUTLIER: "#cc3311",
    flags.TOO_FEW_PAIRS: "#332288",
    flags.GAP: "#555555",
    flags.SCREENED: "#999933",
    flags.RANDOM_MATCHES: "#44aa99",
    flags.BEYOND_FRONT: "#004488",
    flags.TOO_NARROW: "#ffaabb",
    flags.NOT_COMPUTED: "#000000",
    flags.UNREADABLE: "#ddcc77",
}
_VALID, _WARNED = "#e8f5ee", "#99ddbb"
REASONS: list[tuple[str, str]] = [
    ("valid", _VALID),
    *((text.replace("_", " "), _REASON_COLOURS.get(bit, _WARNED)) for bit, text in flags.MEANINGS.items()),
    ("valid, with a warning", _WARNED),
]
"""What a pixel of a flag map can say, and its colour; `reasons` counts in this order."""
REASON_RGB = np.round(255 * np.array([to_rgba(colour)[:3] for _, colour in REASONS])).astype(np.uint8)


def draw_reasons(ax: Axes, shown: NDArray[np.int64], geobox: GeoBox) -> None:
    """Positions in `REASONS` in their colours."""
    colours = ListedColormap([colour for _, colour in REASONS])
    draw(ax, shown, geobox, cmap=colours, norm=Normalize(-0.5, len(REASONS) - 0.5))


def reason_patches(shown: NDArray[np.int64], digits: int = 1, *, shares: bool = True) -> list[Patch]:
    """Of a flag map: what the legend says."""
    return [
        Patch(fc=colour, ec="grey", lw=0.5, label=f"{text} ({percent(share, digits)})" if shares else text)
        for colour, text, share in reason_entries(shown)
    ]


def reason_entries(shown: NDArray[Any]) -> list[tuple[str, str, float]]:
    """Of a flag layer: colour, words and share of each reason, most frequent first.

    Examples
    --------
    >>> reason_entries(np.array([[0, 0], [0, 1]]))[1][1:]
    ('outside image', 0.25)
    """
    share = np.bincount(shown.ravel(), minlength=len(REASONS)) / shown.size
    order = [i for i in np.argsort(-share, kind="stable") if share[i] > 0]
    return [(REASONS[i][1], REASONS[i][0], float(share[i])) for i in order]


def reasons(dataset: xr.Dataset, when: int | None = None) -> tuple[NDArray[np.int64], GeoBox]:
    """Positions in `REASONS` for each pixel, first row = north, and the grid; without `when` the most frequent ones.

    Raises
    ------
    ParameterError
        The dataset has no flags, or `when` is out of range.
    """
    if "flag" not in dataset:
        raise ParameterError("dataset", rule="needs a variable 'flag'", fix="use the result of track or open_velocity")
    geobox = grid.geobox_of(dataset)
    time = time_dimension(dataset)
    size = dataset.sizes[time] if time else 1
    if when is not None and not -size <= when < size:
        raise ParameterError("when", rule=f"must be a position in -{size} ... {size - 1}", value=when)
    counts = np.zeros((len(REASONS), geobox.shape.y, geobox.shape.x), np.int32)
    layers = dataset["flag"]
    if time is not None and when is not None:
        layers, time = layers.isel({time: when}), None
    for part in [layers] if time is None else [layers.isel({time: span}) for span in slice_along_time(layers, time)]:
        for flag in np.asarray(part.values, np.uint16).reshape(-1, *counts.shape[1:]):
            reason, present = flags.first_reason(flag), int(np.bitwise_or.reduce(flag, axis=None))
            counts[0] += flag == 0
            for i, bit in enumerate(flags.MEANINGS, 1):
                if present & bit & ~flags.WARNINGS == bit:
                    counts[i] += reason == bit
            if present & flags.WARNINGS:
                counts[-1] += (reason == 0) & (flag != 0)
    shown = counts.argmax(0)
    return (shown[::-1], geobox.flipy()) if geobox.affine.e > 0 else (shown, geobox)
