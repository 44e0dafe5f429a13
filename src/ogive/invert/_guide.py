"""Priors for a second inversion: each cell's smoothness and seasonal phase, from a first pass at its neighbours.

Both vary much less from cell to cell than the uncertainty with which the pairs of one cell determine them. Each value
comes from the 5 x 5 cells around, at fixed offsets and summed in one order, so the bits do not depend on the tiling. A
cell that the first pass could not invert contributes nothing and hides the cells behind it: two glaciers share nothing
across a ridge.
"""

from collections.abc import Callable, Iterable
from functools import reduce
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core._statistics import compute_weighted_median
from ..errors import ParameterError
from ._calendar import OMEGA
from ._series import Seasons

Float = NDArray[np.float64]
Complex = NDArray[np.complex128]

RADIUS_CELLS = 2
"""The radius of the neighbourhood [cells]. On a grid of 120 m, a glacier's thickness smooths its flow about so far."""
OFFSETS = [(j, i) for j in range(-RADIUS_CELLS, RADIUS_CELLS + 1) for i in range(-RADIUS_CELLS, RADIUS_CELLS + 1)]
WEIGHTS = np.array([(RADIUS_CELLS + 1 - abs(j)) * (RADIUS_CELLS + 1 - abs(i)) for j, i in OFFSETS])
"""Weights that fall with distance; integers, so that their sums are exact."""
MAX_KAPPA_RATIO = 2.0
"""A cell is left out of the local mean if its kappa, the relative change of velocity per month, differs from the local
median by more than this factor: it belongs to another flow regime."""
PHASE_SLOPE_RAD = 0.05
"""Typical change of phase from cell to cell [radian]: three days."""
_SEASON_VARIABLES = ("v_amp", "v_phase", "v_amp_error")


def read_guide(guide: xr.Dataset, velocity: xr.Dataset) -> list[xr.DataArray]:
    """Return the smoothness and the seasonal phase that each cell's neighbours have in the series `guide`.

    Both are maps (y, x), and lazy if the velocity is.

    Raises
    ------
    ParameterError
        The guide has no smoothness or season, or lies on another grid.
    """
    missing = [name for name in ("kappa", *_SEASON_VARIABLES) if name not in guide]
    if missing:
        fix = "use a series of method 'adaptive'"
        raise ParameterError("guide", rule=f"needs {', '.join(missing)}", value=guide.attrs.get("method"), fix=fix)
    if not _is_same_grid(guide, velocity):
        shapes = [" x ".join(str(d.sizes[name]) for name in ("y", "x")) for d in (guide, velocity)]
        raise ParameterError(
            "guide",
            rule=f"must lie on the grid of the velocity, {shapes[1]} cells",
            value=f"another grid of {shapes[0]} cells",
            fix="invert this velocity without a guide first",
        )
    chunks = {name: c for name, c in velocity["vx"].variable.chunksizes.items() if name != "mid_date"}
    fields = guide[["kappa", *_SEASON_VARIABLES]].transpose("y", "x", ...)
    fields = fields.chunk(chunks) if chunks else fields
    arrays = [fields[name].data for name in ("kappa", *_SEASON_VARIABLES)]
    return [
        xr.DataArray(_map_overlap(function, arrays[:count], dtype), dims=("y", "x"))
        for function, count, dtype in ((smoothness, 1, float), (timing, 4, complex))
    ]


def _is_same_grid(guide: xr.Dataset, velocity: xr.Dataset) -> bool:
    systems = [
        dataset["mapping"].attrs.get("spatial_ref") for dataset in (guide, velocity) if "mapping" in dataset.variables
    ]
    same_coords = (np.array_equal(guide[name].values, velocity[name].values) for name in ("y", "x"))
    return len(set(systems)) < 2 and all(same_coords)


def _map_overlap(function: Callable[..., NDArray[Any]], arrays: list[Any], dtype: type) -> Any:
    """Apply a function to (y, x) arrays; if they are lazy, block by block with a halo of `RADIUS_CELLS`."""
    first = arrays[0]
    if not isinstance(first, da.Array):
        return function(*(np.asarray(a) for a in arrays))
    # Dask allows no overlap wider than the array, and merges chunks that are narrower than it.
    depth = {axis: min(RADIUS_CELLS, size) for axis, size in enumerate(first.shape)}
    meta: NDArray[Any] = np.empty((0, 0), dtype)
    result = da.map_overlap(function, *arrays, depth=depth, boundary="none", dtype=dtype, meta=meta)
    return result.rechunk(first.chunks)


def smoothness(kappa: NDArray[Any]) -> Float:
    """Return the robust mean of kappa over 5 x 5 cells; NaN where the cell itself has none.

    It takes the weighted median of the logarithms, then the weighted mean of those within a factor of
    `MAX_KAPPA_RATIO`: a median alone could only repeat one of the few input values.

    Parameters
    ----------
    kappa : (y, x) float
        NaN where a cell could not be inverted.

    Examples
    --------
    >>> kappa = np.full((5, 5), 0.25); kappa[2, 2] = 2.0; kappa[:, 3] = np.nan
    >>> smoothness(kappa)[2].tolist()
    [0.25, 0.25, 0.25, nan, 0.25]
    """
    log_kappa = np.log2(_neighbours(kappa, kappa))
    weights = np.where(np.isfinite(log_kappa), WEIGHTS[:, None, None], 0)
    median = compute_weighted_median(log_kappa, weights, axis=0)
    weights = np.where(np.abs(log_kappa - median) <= np.log2(MAX_KAPPA_RATIO), weights, 0)
    with np.errstate(invalid="ignore"):
        mean: Float = np.exp2(sum_in_order(weights * np.nan_to_num(log_kappa)) / sum_in_order(weights))
    return mean


def timing(kappa: NDArray[Any], amplitude: NDArray[Any], phase: NDArray[Any], error: NDArray[Any]) -> Complex:
    """Estimate the time of the seasonal maximum from the neighbouring cells, as a complex number of that phase.

    Its magnitude is the precision [1/radian^2]; 0 where there is no estimate. The phase is that of a plane through the
    cells around, weighted by (amplitude / error)^2, evaluated at the cell itself, which does not contribute. Its
    variance is that of the plane plus the scatter between cells in excess of their errors (moment estimate of
    DerSimonian & Laird 1986, doi:10.1016/0197-2456(86)90046-2).

    Parameters
    ----------
    kappa : (y, x) float
        NaN where a cell could not be inverted.
    amplitude, error : (y, x) float
        Amplitude of the season along flow and its 1 sigma [meter/year]; NaN where there is none.
    phase : (y, x) float
        Day of its maximum; NaN where the season is not significant.

    Examples
    --------
    >>> ones = np.ones((1, 3))
    >>> phasor = timing(ones, 2 * ones, np.array([[360.25, 100.0, 10.0]]), ones)[0, 1]
    >>> print(f"day {np.angle(phasor) / OMEGA:.2f}, {np.abs(phasor):.1f}")
    day 2.50, 8.0
    """
    outer = np.multiply.outer
    others = [k for k, offset in enumerate(OFFSETS) if offset != (0, 0)]
    rows = np.array([(1, *OFFSETS[k]) for k in others])
    products = rows[:, :, None] * rows[:, None, :]
    angle = OMEGA * phase.astype(np.float64)
    precision = np.where(np.isfinite(angle), np.square(amplitude.astype(np.float64) / error), np.nan)
    fields = (precision, np.cos(angle), np.sin(angle))
    weight, a, b = (np.nan_to_num(_neighbours(field, kappa)[others]) for field in fields)
    total = sum_in_order(weight)
    east = sum_in_order(weight * a)
    north = sum_in_order(weight * b)
    lag = np.arctan2(b * east - a * north, a * east + b * north)  # behind the mean phase
    # The prior on the slopes keeps the plane solvable with one neighbour, or with all in a line.
    normal = sum_in_order(map(outer, weight, products)) + np.diag([0, 1, 1]) / PHASE_SLOPE_RAD**2
    normal[total == 0] = np.eye(3)
    inverse = np.linalg.inv(normal)
    rhs = sum_in_order(map(outer, weight * lag, rows))
    plane = (inverse * rhs[..., None, :]).sum(-1)
    # With slopes of variance PHASE_SLOPE_RAD^2 the misfit of n cells that differ by their errors is n - 1 on average.
    excess = sum_in_order(weight * lag**2) - (plane * rhs).sum(-1) - (np.count_nonzero(weight, axis=0) - 1)
    # The expected misfit grows by tr W - tr(N^-1 X^T W² X) for each unit of variance between the cells.
    gain = total - (inverse * sum_in_order(map(outer, weight**2, products))).sum(-1).sum(-1)
    excess_variance = np.divide(excess, gain, out=np.zeros_like(total), where=(excess > 0) & (gain > 1e-9 * total))
    phasor = np.exp(1j * (np.arctan2(north, east) + plane[..., 0])) / (inverse[..., 0, 0] + excess_variance)
    return np.where(total > 0, phasor, 0)


def _neighbours(field: NDArray[Any], kappa: NDArray[Any]) -> Float:
    """Return the neighbours of every cell, (25, y, x); NaN where the cell itself, or one in between, has no kappa."""
    height, width = field.shape
    padded, passable = (np.pad(a.astype(np.float64), RADIUS_CELLS, constant_values=np.nan) for a in (field, kappa))

    def shift(a: Float, j: int, i: int) -> Float:
        return a[RADIUS_CELLS + j : RADIUS_CELLS + j + height, RADIUS_CELLS + i : RADIUS_CELLS + i + width]

    neighbours = np.full((len(OFFSETS), height, width), np.nan)
    for k, (j, i) in enumerate(OFFSETS):
        halfway = shift(passable, int(j / 2), int(i / 2))
        np.copyto(neighbours[k], shift(padded, j, i), where=np.isfinite(kappa) & np.isfinite(halfway))
    return neighbours


def sum_in_order(terms: Iterable[Any]) -> Any:
    """Add arrays one by one, because the order of numpy's own sums depends on the shape."""
    return reduce(np.add, terms)


def combine_seasons(seasons: Seasons, phase: Complex) -> Seasons:
    """Update each cell's fitted seasonal cycle with the phase of its neighbours, which `timing` has estimated.

    Examples
    --------
    >>> seasons = Seasons(*np.array([[3.0], [4.0], [0.0], [0.0], [1.0], [0.0], [1.0], [1.0], [0.0]]))
    >>> combined = combine_seasons(seasons, np.array([25 + 0j]))
    >>> combined.x_cosine.tolist(), combined.x_sine.tolist(), combined.sine_variance.tolist()
    ([3.0], [2.0], [0.5])
    """
    # The neighbours constrain the part in quadrature to zero, to within their error times the amplitude.
    # That is one Kalman update for the observation u * cosine + v * sine = 0.
    u = -np.sin(np.angle(phase))
    v = np.cos(np.angle(phase))
    with np.errstate(invalid="ignore", divide="ignore"):
        cosine, sine = seasons.project_on_flow()
        # The covariances of cosine and sine with that observation, and its variance.
        with_cosine = seasons.cosine_variance * u + seasons.covariance * v
        with_sine = seasons.covariance * u + seasons.sine_variance * v
        variance = u * with_cosine + v * with_sine + (cosine**2 + sine**2) / np.abs(phase)
        x_innovation = (u * seasons.x_cosine + v * seasons.x_sine) / variance
        y_innovation = (u * seasons.y_cosine + v * seasons.y_sine) / variance
        return seasons._replace(
            x_cosine=seasons.x_cosine - with_cosine * x_innovation,
            x_sine=seasons.x_sine - with_sine * x_innovation,
            y_cosine=seasons.y_cosine - with_cosine * y_innovation,
            y_sine=seasons.y_sine - with_sine * y_innovation,
            cosine_variance=seasons.cosine_variance - with_cosine * with_cosine / variance,
            covariance=seasons.covariance - with_cosine * with_sine / variance,
            sine_variance=seasons.sine_variance - with_sine * with_sine / variance,
        )
