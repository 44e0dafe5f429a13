"""Maps and time series as matplotlib figures; the only place that imports matplotlib.

Every function returns a `matplotlib.figure.Figure`: that of `ax=`, or a new one. It uses none of pyplot's global state,
so it can be called from a Dask worker, a thread or a server; `path=` saves it (PNG, PDF or SVG, by suffix). The
functions are loaded on first use, so `import ogive` stays light.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from ..core._runtime.lazy_imports import LazyExports

if TYPE_CHECKING:
    from ._ice_profile import ice_profile
    from .animation import speed_animation
    from .comparison import comparison_map
    from .fronts import front_map, plot_fronts, plot_rift
    from .ice_graphs import plot_bands, plot_discharge, plot_shifts
    from .ice_maps import balance_map, dhdt_map, thickness_map
    from .jobs import block_map, tile_map
    from .layers import layer_map
    from .maps import difference_map, flag_map, speed_map
    from .series import pair_network, plot_series, speed_profile
    from .spacetime import hovmoller
    from .structure_maps import crevassing_map, fracture_map, ice_cover_map, strain_map
    from .validation import stakes_scatter, stakes_series

    explore: Callable[..., Any]  # defined in ogive.explore, a layer above this one

__all__ = [
    "balance_map",
    "block_map",
    "comparison_map",
    "crevassing_map",
    "dhdt_map",
    "difference_map",
    "explore",
    "flag_map",
    "fracture_map",
    "front_map",
    "hovmoller",
    "ice_cover_map",
    "ice_profile",
    "layer_map",
    "pair_network",
    "plot_bands",
    "plot_discharge",
    "plot_fronts",
    "plot_rift",
    "plot_series",
    "plot_shifts",
    "speed_animation",
    "speed_map",
    "speed_profile",
    "stakes_scatter",
    "stakes_series",
    "strain_map",
    "thickness_map",
    "tile_map",
]

_exports = LazyExports(
    __name__,
    {
        "..explore": "explore",
        "._ice_profile": "ice_profile",
        ".animation": "speed_animation",
        ".comparison": "comparison_map",
        ".fronts": "front_map plot_fronts plot_rift",
        ".ice_graphs": "plot_bands plot_discharge plot_shifts",
        ".ice_maps": "balance_map dhdt_map thickness_map",
        ".jobs": "block_map tile_map",
        ".layers": "layer_map",
        ".maps": "difference_map flag_map speed_map",
        ".series": "pair_network plot_series speed_profile",
        ".spacetime": "hovmoller",
        ".structure_maps": "crevassing_map fracture_map ice_cover_map strain_map",
        ".validation": "stakes_scatter stakes_series",
    },
)

if not TYPE_CHECKING:
    __getattr__ = _exports.load
    __dir__ = _exports.list_names
