"""Maps of elevation change, ice thickness and mass balance."""

from typing import Unpack

import xarray as xr
from matplotlib.figure import Figure

from ...core._datasets import standard_input
from ...view._options import MapStyle, spell_out_options
from ...view._quantities import QUANTITIES
from ...view._quantity_map import Show, draw_quantity


@standard_input(directions="unused")
@spell_out_options
def dhdt_map(rates: xr.Dataset, *, show: Show = "value", **options: Unpack[MapStyle]) -> Figure:
    """Map elevation change: red for thinning, blue for thickening, and each gap in the colour of its reason.

    The ground around the ice is shown, too: a pattern on it tells of DEMs that are not aligned. Of a map of more than
    1,000 cells along a side, every n-th cell is drawn; a lazy one is computed block by block. Without `clip`,
    rates and errors are zoomed to where the DEMs overlap; the flags show the whole grid.

    Parameters
    ----------
    rates : xr.Dataset or path
        What `elevation.trend` gives.
    show : {"value", "error", "flag"}
        The rate, its 1-sigma error, or the reasons for gaps and warnings.
    limits : (float, float), optional
        Ends of the colours [m/yr]. Default: symmetric about 0, holding 98 % of the values on the ice.
    outlines, clip, background, opacity, title, width_mm, path, ax, cmap, colorbar
        As in `speed_map`.

    Raises
    ------
    ParameterError
        The dataset has no map `dhdt`, or `show` is unknown.
    """
    return draw_quantity(rates, QUANTITIES["dhdt"], show, options, "rates")


@standard_input(directions="unused")
@spell_out_options
def thickness_map(thickness: xr.Dataset, *, show: Show = "value", **options: Unpack[MapStyle]) -> Figure:
    """Map ice thickness.

    Parameters
    ----------
    thickness : xr.Dataset or path
        What `elevation.read_thickness`, `thickness_from_bed` or `thickness_from_velocity` gives.
    show, limits, outlines, clip, background, opacity, title, width_mm, path, ax, cmap, colorbar
        As in `dhdt_map`; the colours start at 0 m.
    """
    return draw_quantity(thickness, QUANTITIES["thickness"], show, options, "thickness")


@standard_input(directions="unused")
@spell_out_options
def balance_map(balance: xr.Dataset, *, show: Show = "value", **options: Unpack[MapStyle]) -> Figure:
    """Map surface mass balance: red for ablation, blue for accumulation, dotted where it is not significant.

    Parameters
    ----------
    balance : xr.Dataset or path
        What `elevation.mass_balance` gives. `layer_map(balance, "flux_divergence")` draws its other map.
    show, limits, outlines, clip, background, opacity, title, width_mm, path, ax, cmap, colorbar
        As in `dhdt_map`.
    """
    return draw_quantity(balance, QUANTITIES["balance"], show, options, "balance")
