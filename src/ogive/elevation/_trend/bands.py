"""Means of a map by outline and elevation band. Voids are filled, and add to the error."""

import math
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core import grid as grids
from ...core import ground
from ...core._covariance import Covariance
from ...cube.places import read_places
from ...errors import MaskError, ParameterError
from .cells import NO_HEIGHT, list_tiles, sum_bands

_MIN_RANGE_COVER = 0.5
"""The least share of the range of heights in covered bands; with less, a line would be carried over more heights than
it was fitted to."""
_MIN_OUTSIDE = 0.001
"""The fraction of an outline beyond the map that is more than rounding."""
REJECTED_NOTE = "was rejected as too large a change"
_REJECTED_FIX = "If dhdt_rejected shows ice and not a cloud, raise max_rate of the trend"

FILL_BAND_M = 50.0
"""The greatest height of the bands that fill voids."""
_MIN_BAND_COVER = 0.2
"""The least measured share of a band; fewer cells are mostly the edge of a void, and do not represent their band."""
_TAIL = 0.01
"""The fraction of the area at each end that does not count for the height range, as it may be a cliff or a cloud."""


def read_outlines(outlines: Any, geobox: GeoBox, names: str | None = None) -> gpd.GeoDataFrame:
    """Return named polygons on the map of a grid.

    Raises
    ------
    MaskError
        One of them is a line, or none lies on the grid.
    """
    ground.assert_map(geobox)
    places = read_places(outlines, geobox, names=names)
    shapes = places.geometry.to_numpy()
    if (is_line := (shapely.get_dimensions(shapes) == 1) & ~shapely.is_empty(shapes)).any():
        value = f"the line {places['name'].to_numpy()[is_line][0]!r}"
        raise MaskError("outlines", rule="must be polygons", value=value, fix="close the lines")
    if not shapely.intersects(shapes, _footprint(geobox)).any():
        fix = "check the coordinate system and the area"
        raise MaskError("outlines", rule="must lie on the map", value=f"{len(places)} beyond it", fix=fix)
    return places


def check_options(band: float | None, min_cover: float) -> None:
    """Refuse a height of bands or a least cover that makes no sense.

    Raises
    ------
    ParameterError
    """
    if band is not None and not 1 <= band < math.inf:
        raise ParameterError("band", rule="must be a height of at least 1 m", value=band, fix=advise("pass {band=100}"))
    if not 0 <= min_cover <= 1:
        raise ParameterError("min_cover", rule="must be a fraction from 0 to 1", value=min_cover)


def band_table(
    maps: xr.Dataset,
    outlines: Any,
    variable: str,
    *,
    band: float | None = None,
    names: str | None = None,
    min_cover: float = 0.2,
    max_rejected: float = 1.0,
    covariance: Covariance | None = None,
) -> gpd.GeoDataFrame:
    """Average a map over each outline, or over each of its elevation bands.

    Parameters
    ----------
    maps : xr.Dataset
        North-up maps `<variable>`, `<variable>_error` and `elevation`. Optional: `<variable>_shared_error`, the part of
        the error that never averages out; `<variable>_rejected`, suspect values in voids, which widen the error; and
        `lowest_elevation` for voids in `elevation`.
    outlines
        Anything that `read_places` takes.
    variable : str
    band : float, optional
        Height of the bands [m]. Default: one row for each outline.
    names : str, optional
        The column with the names of the outlines.
    min_cover, max_rejected : float
        An outline with a smaller measured fraction, or a larger rejected one, gets no values. If most of its
        height range is unmeasured, only its covered bands get one.
    covariance : Covariance, optional
        The covariance of the errors that are not shared. Default: errors add up in full.

    Returns
    -------
    GeoDataFrame
        `name`, with bands `band_low` and `band_high` [m], `area` [km2], `cover`, the mean and its error, the mean of
        the measured cells `<variable>_measured`, `note`, and the whole outline.
    """
    check_options(band, min_cover)
    geobox = grids.geobox_of(maps)
    places = read_outlines(outlines, geobox, names)
    shapes = places.geometry.to_numpy()
    footprint = _footprint(geobox)
    # Tall bands are filled in steps, as the whole outline is.
    steps = math.ceil((band or FILL_BAND_M) / FILL_BAND_M)
    step_m = (band or FILL_BAND_M) / steps
    tables = sum_bands(maps, variable, list(shapes), step_m)
    rows = []
    for name, note, shape, sums in zip(places["name"], places["note"], shapes, tables, strict=True):
        outside_m2 = _area_outside(shape, footprint, geobox)
        if outside_m2 or sums.empty:
            sums = sums.reindex(sums.index.union([NO_HEIGHT]), fill_value=0.0)
            sums["area"] += outside_m2 * (sums.index == NO_HEIGHT)
        refusal = _explain_refusal(sums, min_cover, max_rejected, outside_m2)
        filled = sums if refusal else fill_voids(sums, step_m)
        short_range = "" if refusal else _explain_short_range(filled)
        beyond = f"{_percent(outside_m2 / sums['area'].sum())} of the outline is beyond the map" if outside_m2 else ""
        for part in [filled] if band is None else (group for _, group in filled.groupby(filled.index // steps)):
            number = int(part.index[0])
            low = math.nan if band is None or number == NO_HEIGHT else number // steps * band
            area = part["area"].sum()
            measured = part["measured"].sum()
            reason = refusal or ("" if part["is_covered"].all() else short_range)
            mean, error = (math.nan, math.nan) if reason else _average(part, filled, covariance)
            row = {"name": name} | ({} if band is None else {"band_low": low, "band_high": low + band})
            row |= {"area": area / 1e6, "cover": measured / area if area else 0.0}
            remarks = (reason,) if reason else (_describe_voids(part), _describe_rejected(part, mean, error))
            notes = "; ".join(filter(None, (note, beyond, *remarks, _describe_removed(part))))
            row |= {variable: mean, f"{variable}_error": error}
            row[f"{variable}_measured"] = part["value"].sum() / measured if measured else math.nan
            rows.append(row | {"note": notes, "geometry": shape})
    return gpd.GeoDataFrame(rows, crs=places.crs)


def _footprint(geobox: GeoBox) -> Any:
    return shapely.box(*shapely.total_bounds(list_tiles(geobox)[1]))


def _area_outside(shape: Any, footprint: Any, geobox: GeoBox) -> float:
    """Return the area of a shape beyond the map [m2]."""
    if shape is None or shape.is_empty or (outside := shape.difference(footprint)).area <= _MIN_OUTSIDE * shape.area:
        return 0.0
    xx, xy, yy = ground.stretch_at(str(geobox.crs), outside.centroid.x, outside.centroid.y)
    return float(np.nan_to_num(outside.area * (xx * yy - xy**2)))


def _explain_refusal(sums: pd.DataFrame, min_cover: float, max_rejected: float, outside_m2: float) -> str:
    """Return why an outline gets no values; "" if it does."""
    area = sums["area"].sum()
    measured = sums["measured"].sum()
    if not measured:
        return "no value: no cell is measured" if area or outside_m2 else "no value: it covers the centre of no cell"
    if measured < min_cover * area:
        return f"no value: {_percent(measured / area)} is measured, less than min_cover={min_cover:g}"
    if (rejected := sums["rejected"].sum() / area) > max_rejected:
        return f"no value: {_percent(rejected)} {REJECTED_NOTE}. {_REJECTED_FIX}"
    return ""


def _explain_short_range(filled: pd.DataFrame) -> str:
    """Return why the covered bands of an outline cannot fill the others; "" if they can."""
    area = filled["area"].sum()
    if (cover := measure_range_cover(filled)) < _MIN_RANGE_COVER:
        reason = f"no value: {_percent(cover)} of the height range is measured, less than half"
        rejected = filled["rejected"].sum() / area
        return f"{reason}; {_percent(rejected)} {REJECTED_NOTE}. {_REJECTED_FIX}" if rejected else reason
    if round(filled["area"][filled.index != NO_HEIGHT].sum() / area, 2) < _MIN_RANGE_COVER:
        return "no value: most of the outline has no elevation, so its height range is unknown"
    return ""


def _average(part: pd.DataFrame, whole: pd.DataFrame, covariance: Covariance | None) -> tuple[float, float]:
    """Return the mean of some filled bands of an outline, and its error."""
    area = part["area"].sum()
    voids = part["area"] - part["measured"]
    # A covered band's cells stand for all of it; another band has the errors of the whole outline.
    measured = part[part["is_covered"]] if part["is_covered"].any() else whole[whole["is_covered"]]
    weights = measured["area"] / measured["measured"] / measured["area"].sum()
    noise, shared = ((weights * measured[name]).sum() for name in ("noise", "shared"))
    # Unequal weights average less noise out, as a smaller area would (Kish's effective sample size).
    effective_m2 = 1 / (weights**2 * measured["measured"]).sum()
    filling = (voids * part["fill_error"]).sum() / area
    variance = (
        noise**2 * (1.0 if covariance is None else covariance.average_patch(effective_m2)) + shared**2 + filling**2
    )
    mean = (part["value"] + voids * part["fill"]).sum() / area
    return float(mean), math.sqrt(variance + _measure_rejected(part) ** 2)


def _measure_rejected(part: pd.DataFrame) -> float:
    """Return how far the mean of some filled bands would move if their rejected values were real.

    These voids are no random sample of a band: they hold its largest changes, so the scatter of the rest misses them.
    """
    return float((part["rejected_value"] - part["rejected"] * part["fill"]).sum() / part["area"].sum())


def _describe_rejected(part: pd.DataFrame, mean: float, error: float) -> str:
    """Return the mean with the rejected values, if they make up much of the error; else ""."""
    if not abs(shift := _measure_rejected(part)) > 0.5 * error:
        return ""
    return (
        f"{_percent(part['rejected'].sum() / part['area'].sum())} {REJECTED_NOTE}; with it the mean is "
        f"{mean + shift:.3g} m/yr. {_REJECTED_FIX}"
    )


def _describe_removed(part: pd.DataFrame) -> str:
    """Return the fraction of some bands that lost a height as an outlier; "" if none did."""
    if not (removed := part["removed"].sum()):
        return ""
    return f"{_percent(removed / part['area'].sum())} had a height removed as a cloud or blunder"


def _describe_voids(part: pd.DataFrame) -> str:
    """Return the fractions of some bands that were filled, by the way of filling."""
    voids = (part["area"] - part["measured"]) / part["area"].sum()
    is_placed = part.index != NO_HEIGHT
    is_covered = part["is_covered"].to_numpy()
    fractions = {
        "filled with the mean of its elevation band": voids[is_placed & is_covered].sum(),
        "filled from other elevation bands": voids[is_placed & ~is_covered].sum(),
        "without an elevation, and filled with the mean": voids[~is_placed].sum(),
    }
    return "; ".join(f"{_percent(fraction)} is {way}" for way, fraction in fractions.items() if fraction > 1e-9)


def _percent(fraction: float) -> str:
    return f"{100 * fraction:.0f} %" if fraction >= 0.01 else "under 1 %"


# --- voids ------------------------------------------------------------------------------------------------------------
# The voids of one outline: which elevation bands count as measured, what fills the others, and with what error.
# These functions take the table of `cells.SUMS` by band. `benchmarks/thickness/voids.py` scores the rules on real maps.


def find_covered(sums: pd.DataFrame) -> NDArray[np.bool_]:
    """Return which bands have the least cover; half that of the glacier is enough, so an evenly sparse map passes."""
    area = sums["area"].to_numpy()
    measured = sums["measured"].to_numpy()
    least = min(_MIN_BAND_COVER, 0.5 * measured.sum() / area.sum())
    return np.asarray((measured > 0) & (measured >= (least - 1e-6) * area))


def measure_range_cover(sums: pd.DataFrame) -> float:
    """Return the fraction of the height range that is in covered bands; 1 if no cell has an elevation."""
    is_placed = sums.index != NO_HEIGHT
    if not is_placed.any():
        return 1.0
    area = sums["area"].to_numpy()[is_placed]
    is_inner = np.minimum(area.cumsum(), area[::-1].cumsum()[::-1]) > _TAIL * area.sum()
    return float(find_covered(sums)[is_placed][is_inner].mean())


def fill_voids(sums: pd.DataFrame, band_m: float) -> pd.DataFrame:
    """Add to each band whether it `is_covered`, the value `fill` of its voids, and their `fill_error`.

    A void in a covered band takes its mean, and may differ as much as the band's cells do beyond their noise. Other
    voids take a line through the covered bands. They may differ as much as all cells do, or by all that the line's
    gradient adds, since thinning can level off or double beyond the last band.
    """
    is_covered = find_covered(sums)
    is_placed = sums.index != NO_HEIGHT
    covered = sums[is_covered]
    scatter = _real_scatter(sums.sum())
    fill, error = np.full((2, len(sums)), np.nan)
    fill[is_covered], error[is_covered] = covered["value"] / covered["measured"], _real_scatter(covered)
    heights = sums.index.to_numpy(float) * band_m
    measured = sums["measured"].to_numpy()
    if (is_used := is_covered & is_placed).any():
        for k in np.flatnonzero(is_placed & ~is_covered):
            offsets = heights[is_used] - heights[k]
            fill[k], gradient_error = _fit_line(offsets, fill[is_used], error[is_used], measured[is_used], band_m)
            error[k] = max(scatter, gradient_error * np.abs(offsets).min())
    # Cells without an elevation may be a tongue or a summit: they take the mean of the rest, with twice the scatter.
    is_left = np.isnan(fill)
    fill[is_left] = np.average(fill[~is_left], weights=sums["area"].to_numpy()[~is_left])
    error[is_left] = 2 * scatter
    return sums.assign(is_covered=is_covered, fill=fill, fill_error=error)


def _fit_line(
    offsets_m: NDArray[Any], means: NDArray[Any], scatters: NDArray[Any], areas: NDArray[Any], band_m: float
) -> tuple[float, float]:
    """Fit a line to bands, weighted by area over distance squared.

    Returns its value at offset 0, and how far the gradient in a void may differ from that of the line.
    """
    weights = areas / (FILL_BAND_M + np.abs(offsets_m)) ** 2
    weights /= weights.sum()
    centre = weights @ offsets_m
    mean = weights @ means
    # At least the variance of heights within one band, or a few cells beside a large band would set the gradient.
    variance = max(weights @ (offsets_m - centre) ** 2, FILL_BAND_M**2 / 12)
    gradient = weights @ ((offsets_m - centre) * (means - mean)) / variance
    # The gradient counts as far as it exceeds its own error. Neighbouring cells are alike, so 50 m are one sample.
    residuals = means - mean - gradient * (offsets_m - centre)
    unexplained = max(weights @ (residuals**2 + scatters**2) - (gradient * band_m) ** 2 / 12, 0.0)
    square = gradient**2 + unexplained / variance * min(weights @ weights * FILL_BAND_M / band_m, 1.0)
    shrunk = gradient**3 / square if square else 0.0
    return float(mean - shrunk * centre), float(np.sqrt(square))


def _real_scatter(sums: Any) -> Any:
    """Return the standard deviation of the measured values without their noise."""
    variance = (sums["square"] - sums["noise_square"]) / sums["measured"] - (sums["value"] / sums["measured"]) ** 2
    return np.sqrt(np.maximum(variance, 0.0))
