"""The two filters that change values: `fill` fills holes, and `median` smooths. `filters` exports both."""

from typing import Any

import numpy as np
import xarray as xr

from .. import flags
from .._advice import advise
from ..core import grid
from ..core._datasets import standard_input
from ..core.provenance import record
from ..errors import ParameterError
from . import _holes
from ._filtering import add_flags, check_parameters, replace_values, window_medians
from ._masks import read_mask


@standard_input(directions="warn", velocity=("cells", "flags"), all_pairs=True)
def fill(
    velocity: xr.Dataset, *, min_neighbours: int = 5, max_distance: float | None = None, where: Any = None
) -> xr.Dataset:
    """Fill holes: single cells with the median of their eight neighbours, or larger ones up to `max_distance`.

    Parameters
    ----------
    velocity : xr.Dataset
        Pairs, a series or a mosaic, with `vx` and `vy`.
    min_neighbours : int
        Minimum number of valid vectors among the eight neighbours. It has no effect with `max_distance`.
    max_distance : float, optional
        Fill each cell that has measured cells on two opposite sides within this distance [m], by inverse distance.
    where : mask or outlines, optional
        Fill only these cells, and only from them, so that rock does not slow the ice.

    Returns
    -------
    xr.Dataset
        The input with `vx`, `vy` and `v` filled in. A filled cell has `interp_mask` 1 and INTERPOLATED added to its
        `flag`; the bits that explain the gap stay. Its error is that of the cells around it, plus their scatter. That
        error goes into `vx_error` of a series, `vx_fill_error` of a mosaic, or `vx_error_px` of pairs (where it is NaN
        without `max_distance`), and likewise for vy. Cells that were never computed or not asked for, and ice that is
        too narrow, are not filled. Lazy if the input is.

    Raises
    ------
    ParameterError
        `min_neighbours` outside 1 ... 8, or `max_distance` outside 1 ... 50 cells.

    Examples
    --------
    >>> from ogive.filters import local_median
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> velocity["interp_mask"] = xr.zeros_like(velocity["flag"], np.uint8)
    >>> filled = fill(local_median(velocity))
    >>> int(filled["interp_mask"].sum()) > 0
    True
    """
    if not isinstance(min_neighbours, int | float | np.number) or not 1 <= min_neighbours <= 8:
        raise ParameterError("min_neighbours", rule="of the eight around lie in 1 ... 8", value=min_neighbours)
    settings: dict[str, float] = {}
    radius = _holes.NEIGHBOUR_RADIUS_CELLS
    if max_distance is not None:
        radius = _holes.radius_in_cells(velocity, max_distance)
        settings["max_distance"] = float(max_distance)

    # 1. The holes, and the vectors from which they may be filled.
    is_hole = _find_holes(velocity)
    source = velocity
    if where is not None:
        mask = read_mask(where, velocity, "where")
        grid.assert_mask(mask, velocity, "where", true_on="the cells to fill", made_by=advise("{ogive.masks.ice}"))
        source = velocity.assign({name: velocity[name].where(mask.variable) for name in ("vx", "vy")})
        is_hole = is_hole & mask.variable
        settings["cells"] = int(mask.sum())

    # 2. Values for the holes. Their errors come from the interpolation, also if the values are medians.
    uses_medians = max_distance is None
    has_errors = not uses_medians or "mid_date" not in velocity.dims
    estimates = {}
    if has_errors:
        estimates = _holes.interpolate(source, _holes.find_donors(source), radius, enclosed=not uses_medians)
    if uses_medians:
        estimates |= _compute_medians(source, 1, least=min_neighbours)

    # 3. Enter the values, their errors and their flags.
    is_filled = is_hole & np.isfinite(estimates["vx"])
    replacements = {name: estimates[name] for name in ("vx", "vy", "v")}
    replacements |= {"interp_mask": 1, "vx_error_px": np.nan, "vy_error_px": np.nan}
    result = record(velocity, "filters.fill", min_neighbours=min_neighbours, **settings)
    result = replace_values(result, is_filled, replacements)
    if has_errors:
        result = _holes.with_fill_errors(result, is_filled, estimates)
    return add_flags(result, is_filled.variable * _choose_fill_flags(velocity))


@standard_input(directions="warn", velocity=("cells", "flags"), all_pairs=True)
def median(velocity: xr.Dataset, *, window: int = 9, min_neighbours: int = 5) -> xr.Dataset:
    """Replace every vector by the median of each component in a window around it.

    Parameters
    ----------
    velocity : xr.Dataset
        Pairs, a series or a mosaic, with `vx` and `vy`.
    window : int
        Side of the square of cells, odd; 9 is usual after dense flow.
    min_neighbours : int
        A vector stays as it is if its square has fewer valid vectors, itself included.

    Returns
    -------
    xr.Dataset
        The input with smoothed `vx`, `vy`, `v`. Invalid cells have no weight and are not filled; the errors remain
        those of single vectors. Lazy if the input is.

    Raises
    ------
    ParameterError
        Even window, or `min_neighbours` is not positive.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> velocity["vx"][0, 5, 5] = 5000.0
    >>> float(median(velocity)["vx"][0, 5, 5]) < 500
    True
    """
    parameters = check_parameters(window=window, min_neighbours=min_neighbours)
    smoothed = record(velocity, "filters.median", **parameters)
    half = window // 2
    medians = _compute_medians(velocity, half, least=min_neighbours, half=half, own=True)
    is_replaced = np.isfinite(velocity["vx"] + velocity["vy"]) & np.isfinite(medians["vx"])
    return replace_values(smoothed, is_replaced, medians)


def _find_holes(velocity: xr.Dataset) -> xr.DataArray:
    """Mark the cells without a vector, except those that were never computed or whose ice is too narrow."""
    was_computed = velocity["flag"] & np.uint16(flags.NOT_COMPUTED) == 0
    has_vector = np.isfinite(velocity["vx"] + velocity["vy"])
    is_too_narrow = flags.has(velocity["flag"], flags.TOO_NARROW)
    is_hole: xr.DataArray = was_computed & ~has_vector & ~is_too_narrow
    return is_hole


def _choose_fill_flags(velocity: xr.Dataset) -> xr.Variable:
    """Return the bits that each cell gets if it is filled: INTERPOLATED, and in a series perhaps GAP.

    A series also has INTERPOLATED where it is interpolated in time. Only a bit that explains a gap distinguishes a
    filled cell from those, so a cell without such a bit gets GAP.
    """
    is_series = "time" in velocity.coords
    has_only_warnings = velocity["flag"].variable & ~np.uint16(flags.WARNINGS) == 0
    needs_gap_bit = has_only_warnings & is_series
    bits: xr.Variable = needs_gap_bit * np.uint16(flags.GAP) | np.uint16(flags.INTERPOLATED)
    return bits


def _compute_medians(velocity: xr.Dataset, halo: int, **options: Any) -> dict[str, xr.DataArray]:
    """Return the moving-window medians of `vx` and `vy`, and their speed `v`, for pairs, a series or a single map."""
    layers = window_medians(_holes.as_layers(velocity["vx"]), _holes.as_layers(velocity["vy"]), halo, **options)
    return {name: _holes.from_layers(values) for name, values in layers.items()}
