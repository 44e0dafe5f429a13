"""The colours of a map and their bar, as the arguments `cmap` and `colorbar` ask for them."""

from typing import Any, NamedTuple, cast

import matplotlib as mpl
import numpy as np
from matplotlib.axes import Axes
from matplotlib.colors import Colormap, Normalize

from ..errors import ParameterError
from ._options import Options


class Colours(NamedTuple):
    """A colour map, its scale, and whether the map gets a bar of its own."""

    cmap: Colormap
    norm: Normalize
    has_bar: bool


def choose_colours(default: Any, norm: Normalize, label: str, options: Options) -> Colours:
    """Return the colours of a map whose bar would have this `label`. If `colorbar` is another map, they are its own."""
    cmap = options.get("cmap")
    colorbar = options.get("colorbar", True)
    if isinstance(colorbar, Axes):
        return _share_colours(colorbar, label)
    if not isinstance(colorbar, bool | np.bool_):
        rule = "must be True, False or the axes of another map"
        raise ParameterError("colorbar", rule=rule, value=repr(colorbar), fix="leave it out")
    try:
        chosen = mpl.colormaps.get_cmap(default if cmap is None else cmap)
    except (KeyError, TypeError, ValueError):
        raise ParameterError(
            "cmap", rule="must be a colour map of matplotlib", value=repr(cmap), fix="'viridis'"
        ) from None
    return Colours(chosen, norm, bool(colorbar))


def _share_colours(other: Axes, label: str) -> Colours:
    """Return the colours of the bar of another map, which must show the same quantity in the same unit."""
    artists: list[Any] = [*other.images, *other.collections]
    bars = [artist.colorbar for artist in artists if artist.colorbar is not None]
    if not bars:
        raise ParameterError(
            "colorbar", rule="must be axes that hold a map with a colour bar", fix="draw that map first"
        )
    bar = bars[-1]
    # The id outlasts a label that the user has reworded.
    if bar.ax.get_gid() not in (None, label):
        fix = "give both maps the same units, or each its own bar"
        raise ParameterError("colorbar", rule=f"must be a map of {label!r}", value=repr(bar.ax.get_gid()), fix=fix)
    return Colours(bar.cmap, cast(Normalize, bar.norm), False)
