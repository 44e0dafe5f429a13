"""Means of a map by outline and elevation band. Voids take the mean of their band, and add to the error."""

import math
from collections.abc import Callable
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from odc.geo.geobox import GeoBox

from ...core import grid as grids
from ...core import ground
from ...cube.places import read_places
from ...errors import MaskError, ParameterError
from .cells import NO_HEIGHT, list_tiles, sum_bands

_FILL_BAND_M = 50.0
"""Height of the bands that fill the voids of a whole glacier."""
_MIN_OUTSIDE = 0.001
"""The fraction of an outline beyond the map that is more than rounding."""
REJECTED_NOTE = "was rejected as too large a change"
_REJECTED_FIX = "If dhdt_rejected shows ice and not a cloud, raise max_rate of the trend"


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
        raise ParameterError("band", rule="must be a height of at least 1 m", value=band, fix="pass band=100")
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
    correlation: Callable[[float], float] | None = None,
) -> gpd.GeoDataFrame:
    """Average a map over each outline, or over each of its elevation bands.

    Parameters
    ----------
    maps : xr.Dataset
        North-up maps `<variable>`, `<variable>_error` and `elevation`. Optional: `<variable>_shared_error`, the part of
        the error that never averages out; `<variable>_rejected`, doubtful values in voids, which widen the error; and
        `lowest_elevation` for voids in `elevation`.
    outlines
        Anything that `read_places` takes.
    variable : str
    band : float, optional
        Height of the bands [m]. Default: one row for each outline.
    names : str, optional
        The column with the names of the outlines.
    min_cover, max_rejected : float
        An outline with a smaller measured fraction, or a larger rejected one, gets no values.
    correlation : callable, optional
        The variance of the mean over an area [m2], in units of that of one cell. Default: errors add up in full.

    Returns
    -------
    GeoDataFrame
        `name`, with bands `band_low` and `band_high` [m], `area` [km2], `cover`, the mean and its error, `note`, and
        the whole outline.
    """
    check_options(band, min_cover)
    geobox = grids.geobox_of(maps)
    places = read_outlines(outlines, geobox, names)
    shapes, footprint = places.geometry.to_numpy(), _footprint(geobox)
    tables = sum_bands(maps, variable, list(shapes), band or _FILL_BAND_M)
    rows = []
    for name, note, shape, sums in zip(places["name"], places["note"], shapes, tables, strict=True):
        outside_m2 = _area_outside(shape, footprint, geobox)
        if outside_m2 or sums.empty:
            sums = sums.reindex(sums.index.union([NO_HEIGHT]), fill_value=0.0)
            sums["area"] += outside_m2 * (sums.index == NO_HEIGHT)
        refusal = _explain_refusal(sums, min_cover, max_rejected, outside_m2)
        filled = sums if refusal else _fill_voids(sums)
        beyond = f"{_percent(outside_m2 / sums['area'].sum())} of the outline is beyond the map" if outside_m2 else ""
        for part in [filled] if band is None else (filled.iloc[[k]] for k in range(len(filled))):
            number = int(part.index[0])
            low = math.nan if band is None or number == NO_HEIGHT else number * band
            area, measured = part["area"].sum(), part["measured"].sum()
            mean, error = (math.nan, math.nan) if refusal else _average(part, filled, correlation)
            row = {"name": name} | ({} if band is None else {"band_low": low, "band_high": low + band})
            row |= {"area": area / 1e6, "cover": measured / area if area else 0.0}
            remarks = (refusal,) if refusal else (_describe_voids(part), _describe_rejected(part, mean, error))
            notes = "; ".join(filter(None, (note, beyond, *remarks)))
            rows.append(row | {variable: mean, f"{variable}_error": error, "note": notes, "geometry": shape})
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
    area, measured = sums["area"].sum(), sums["measured"].sum()
    if not measured:
        return "no value: no cell is measured" if area or outside_m2 else "no value: it covers the centre of no cell"
    if measured < min_cover * area:
        return f"no value: {_percent(measured / area)} is measured, less than min_cover={min_cover:g}"
    if (rejected := sums["rejected"].sum() / area) > max_rejected:
        return f"no value: {_percent(rejected)} {REJECTED_NOTE}. {_REJECTED_FIX}"
    return ""


def _fill_voids(sums: pd.DataFrame) -> pd.DataFrame:
    """Add the `mean` of each band, and the `fill_error` of a void that takes it.

    A void may differ from its band as much as the measured cells do beyond their noise. A band without any is
    interpolated in elevation; it may differ as much as all cells do, or by the gradient over its distance.
    """
    known = sums[sums["measured"] > 0]
    means = known["value"] / known["measured"]
    total = known.sum()
    mean, fill_error = means.reindex(sums.index), _real_scatter(known).reindex(sums.index)
    placed = means.drop(NO_HEIGHT, errors="ignore")
    empty = sums.index[mean.isna() & (sums.index != NO_HEIGHT)]
    if len(placed) and len(empty):
        numbers, weights = placed.index.to_numpy(float), np.sqrt(known.loc[placed.index, "measured"].to_numpy())
        gradient = np.polyfit(numbers, placed.to_numpy(), 1, w=weights)[0] if len(placed) > 1 else 0.0
        distance = np.abs(empty.to_numpy(float)[:, None] - numbers).min(axis=1)
        mean[empty] = np.interp(empty.to_numpy(float), numbers, placed.to_numpy())
        fill_error[empty] = np.maximum(_real_scatter(total), abs(gradient) * distance)
    # Cells without an elevation may be a tongue or a summit: they take the mean of the rest, with twice the scatter.
    is_placed = mean.notna()
    overall = np.average(mean[is_placed], weights=sums["area"][is_placed])
    return sums.assign(mean=mean.fillna(overall), fill_error=fill_error.fillna(2 * _real_scatter(total)))


def _real_scatter(sums: Any) -> Any:
    """Return the standard deviation of the measured values without their noise."""
    variance = (sums["square"] - sums["noise_square"]) / sums["measured"] - (sums["value"] / sums["measured"]) ** 2
    return np.sqrt(np.maximum(variance, 0.0))


def _average(
    part: pd.DataFrame, whole: pd.DataFrame, correlation: Callable[[float], float] | None
) -> tuple[float, float]:
    """Return the mean of some filled bands of an outline, and its error."""
    area = part["area"].sum()
    # A band's measured cells stand for all of it; an interpolated band has the errors of the whole outline.
    measured = part[part["measured"] > 0] if part["measured"].any() else whole[whole["measured"] > 0]
    weights = measured["area"] / measured["measured"] / measured["area"].sum()
    noise, shared = ((weights * measured[name]).sum() for name in ("noise", "shared"))
    effective_m2 = 1 / (weights**2 * measured["measured"]).sum()
    filling = ((part["area"] - part["measured"]) * part["fill_error"]).sum() / area
    variance = noise**2 * (correlation(effective_m2) if correlation else 1.0) + shared**2 + filling**2
    return float((part["area"] * part["mean"]).sum() / area), math.sqrt(variance + _measure_rejected(part) ** 2)


def _measure_rejected(part: pd.DataFrame) -> float:
    """Return how far the mean of some filled bands would move if their rejected values were real.

    These voids are no random sample of a band: they hold its largest changes, so the scatter of the rest misses them.
    """
    return float((part["rejected_value"] - part["rejected"] * part["mean"]).sum() / part["area"].sum())


def _describe_rejected(part: pd.DataFrame, mean: float, error: float) -> str:
    """Return the mean with the rejected values, if they make up much of the error; else ""."""
    if not abs(shift := _measure_rejected(part)) > 0.5 * error:
        return ""
    return (
        f"{_percent(part['rejected'].sum() / part['area'].sum())} {REJECTED_NOTE}; with it the mean is "
        f"{mean + shift:.3g} m/yr. {_REJECTED_FIX}"
    )


def _describe_voids(part: pd.DataFrame) -> str:
    """Return the fractions of some bands that were filled, by the way of filling."""
    voids = (part["area"] - part["measured"]) / part["area"].sum()
    is_placed, is_measured = part.index != NO_HEIGHT, part["measured"].to_numpy() > 0
    fractions = {
        "filled with the mean of its elevation band": voids[is_placed & is_measured].sum(),
        "filled from other elevation bands": voids[is_placed & ~is_measured].sum(),
        "without an elevation, and filled with the mean": voids[~is_placed].sum(),
    }
    return "; ".join(f"{_percent(fraction)} is {way}" for way, fraction in fractions.items() if fraction > 1e-9)


def _percent(fraction: float) -> str:
    return f"{100 * fraction:.0f} %" if fraction >= 0.01 else "under 1 %"
