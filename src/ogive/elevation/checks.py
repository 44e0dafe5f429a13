"""`check_trend`: a map of thickness change against altimetry, by heights and by the rates of repeated points."""

import math
from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import pandas as pd
import xarray as xr

from .._advice import advise
from ..core import grid as grids
from ..core import ground
from ..core._datasets import standard_input
from ..core._inputs.numbers import check_positive
from ..core._statistics import nmad
from ..errors import ParameterError
from ._altimetry.sampling import estimate_relief, read_windows
from .altimetry import convert_points, locate_on_map, open_result
from .datums import datum_of

_YEAR = np.timedelta64(31_557_600, "s")
"""365.25 days, as in `trend`."""
_SIGMAS_95 = 1.96
_MAPS = ("elevation", "elevation_error", "dhdt", "dhdt_error")
_GROUNDS = {"ice": "ice", "stable": "stable ground"}
_SCORES = ("unit", "count", "valid_share", "bias", "rmse", "nmad", "coverage", "width")


class TrendCheck(NamedTuple):
    """The result of `check_trend`. Differences are the map minus the altimetry.

    Attributes
    ----------
    scores : pd.DataFrame
        The rows "height" and "rate", and each of them "on ice" and "on stable ground" where there are such points.
        Columns: `unit`, `count`, `valid_share` (of the points on the map, those with a value), `bias` (the mean
        difference), `rmse`, `nmad`, `coverage` (the share inside the 95 % interval) and `width` (its median width).
        Differences are the map minus the points.
    points : gpd.GeoDataFrame
        The dated points on the map, in its datum, with `predicted`, `difference`, `difference_error` and its part
        `relief_error` [m], `ground`, and `is_extrapolated` (outside the time of the DEMs).
    rates : gpd.GeoDataFrame
        The places with repeated points: `passes`, `span` [yr], `observed`, `predicted`, `difference` and
        `difference_error` [m/yr], and `ground`.
    """

    scores: pd.DataFrame
    points: gpd.GeoDataFrame
    rates: gpd.GeoDataFrame


@standard_input(directions="unused")
def check_trend(
    rates: Any, points: Any, *, cell: float = 100.0, min_span: float = 0.9, geoid: Any = None
) -> TrendCheck:
    """Compare a trend with altimetry: the heights at the times of the points, and the rates where points repeat.

    Heights also show the vertical offset of the DEM that the stack was aligned to; rates do not. Points that served
    as the reference of the coregistration are no independent check on stable ground. A point also sees the relief
    within a pixel, so the errors of the differences grow with the roughness of the map around it.

    Parameters
    ----------
    rates : xr.Dataset or path
        The result of `trend`. Only the windows around the points are computed.
    points : GeoDataFrame
        The result of `read_altimetry`, or anything that it reads without further arguments.
    cell : float
        Points in one square of this side [m] are repeats of each other, after the map's relief between them is removed.
    min_span : float
        The shortest time between repeats that gives a rate [yr]. The default admits the same season a year later.
    geoid : path or dict, optional
        As in `open_dems`.

    Returns
    -------
    TrendCheck
        `scores`, `points` and `rates`. An unknown error of a point counts as 0.

    Raises
    ------
    ParameterError
        `rates` is no trend; only one of the two datums is known; or no point has a time and lies on the map.

    Notes
    -----
    Noise that the map does not state passes for relief, so read the RMSE too. Snow is in the differences, but not in
    their errors.
    """
    rates = open_result(rates)
    if not isinstance(rates, xr.Dataset) or not set(_MAPS) <= set(rates) or "reference_time" not in rates.attrs:
        raise ParameterError("rates", rule="must be the result of trend", fix="pass the whole dataset, or its store")
    check_positive("cell", cell)
    check_positive("min_span", min_span)
    points = convert_points(points, datum_of(rates), geoid)
    if points["time"].isna().all():
        fix = advise("add a column of dates", "read them with {date='2020-08-01'}")
        raise ParameterError("points", rule="need a time to be compared with a trend", fix=fix)
    points, samples = _sample_trend(rates, points[points["time"].notna()])
    years = samples["years"]
    variance = samples["elevation_error"] ** 2 + (years * samples["dhdt_error"]) ** 2
    variance += samples["point_error"] ** 2 + samples["relief_error"] ** 2
    predicted = samples["elevation"] + years * samples["dhdt"]
    first, last = (_read_time(rates.attrs.get(f"time_coverage_{end}")) for end in ("start", "end"))
    points = points.assign(
        predicted=predicted,
        difference=predicted - points["elevation"],
        difference_error=np.sqrt(variance),
        relief_error=samples["relief_error"],
        ground=samples["ground"],
        is_extrapolated=(points["time"] < first) | (points["time"] > last),
    )
    repeats = _compare_rates(samples.assign(height=points["elevation"]), rates, cell, min_span)
    scores = pd.DataFrame.from_dict(_score(points, "height", "m") | _score(repeats, "rate", "m/yr"), orient="index")
    return TrendCheck(scores, points, repeats)


def _read_time(text: Any) -> Any:
    return pd.NaT if text is None else pd.to_datetime(text, utc=True).tz_localize(None)


def _sample_trend(rates: xr.Dataset, points: gpd.GeoDataFrame) -> tuple[gpd.GeoDataFrame, pd.DataFrame]:
    """Return the points on the map, and a table of the maps' values, positions and times at them."""
    x, y = locate_on_map(points, rates)
    left, bottom, right, top = grids.geobox_of(rates).boundingbox
    inside = (x >= left) & (x <= right) & (y >= bottom) & (y <= top)
    points = points[inside].reset_index(drop=True)
    x = x[inside]
    y = y[inside]
    masks = [name for name in _GROUNDS if name in rates]
    names = [*_MAPS, *masks]
    # One array in Dask chunks: a block of the trend is then computed once for all maps, and no store is read whole.
    maps = rates[names] if rates["dhdt"].chunks else rates[names].chunk(512)
    values = np.full((len(names) + 1, len(x)), np.nan)
    for window in read_windows(maps.to_dataarray(), x, y, halo=1):
        heights, errors = window.values[:2]
        values[:, window.points] = *window.interpolate(window.values), estimate_relief(window, heights, errors)
    samples = pd.DataFrame(values.T, columns=[*names, "relief_error"])
    samples["ground"] = "other"
    for name in masks:
        samples.loc[samples[name] > 0.5, "ground"] = _GROUNDS[name]
    years = (points["time"] - _read_time(rates.attrs["reference_time"])) / _YEAR
    day = points["time"].dt.floor("D")
    return points, samples.assign(x=x, y=y, years=years, day=day, point_error=points["elevation_error"].fillna(0))


def _compare_rates(samples: pd.DataFrame, rates: xr.Dataset, cell: float, min_span: float) -> gpd.GeoDataFrame:
    """Fit a line to the daily means of the points in each cell, and compare its slope with the map's."""
    grid = grids.geobox_of(rates)
    side = ground.on_map(cell, grid)
    samples = samples.assign(place=samples.groupby([samples["x"] // side, samples["y"] // side]).ngroup())
    spans = samples.groupby("place")["years"].agg(["min", "max"])
    repeated = spans.index[spans["max"] - spans["min"] >= min_span]
    ground_of = samples.groupby("place")["ground"].first()
    valid = samples[samples["place"].isin(repeated) & np.isfinite(samples["elevation"] + samples["dhdt"])]
    # 1. Passes. The noise of the map's relief cancels between points at one position, and not a pixel apart.
    offsets = valid[["x", "y"]] - valid.groupby("place")[["x", "y"]].transform("mean")
    apart = np.minimum(1, 2 * np.hypot(offsets["x"], offsets["y"]) / abs(grid.resolution.x))
    # The relief within a pixel is finer: like a random walk, its variance grows with distance, up to half a pixel.
    relief = np.minimum(1, 2 * apart) * valid["relief_error"] ** 2
    valid = valid.assign(
        height=valid["height"] - valid["elevation"],
        variance=valid["point_error"] ** 2 + (apart * valid["elevation_error"]) ** 2 + relief,
    )
    columns = ["years", "height", "variance", "dhdt", "dhdt_error"]
    passes = valid.groupby(["place", "day"])[columns].mean()
    # 2. Lines.
    by_place = passes.groupby("place")
    lag = passes["years"] - by_place["years"].transform("mean")
    weight = lag / (lag**2).groupby("place").transform("sum")
    span = by_place["years"].max() - by_place["years"].min()
    observed = (weight * passes["height"]).groupby("place").sum().where(span >= min_span)
    variance = (weight**2 * passes["variance"]).groupby("place").sum() + by_place["dhdt_error"].mean() ** 2
    table = pd.DataFrame({"passes": by_place.size(), "span": span, "observed": observed}).reindex(repeated)
    table["predicted"] = by_place["dhdt"].mean()
    table["difference"] = table["predicted"] - table["observed"]
    table["difference_error"], table["ground"] = np.sqrt(variance), ground_of.loc[repeated]
    centres = samples.groupby("place")[["x", "y"]].mean().loc[repeated]
    geometry = gpd.points_from_xy(centres["x"], centres["y"], crs=str(grid.crs))
    return gpd.GeoDataFrame(table.reset_index(drop=True), geometry=geometry)


def _score(table: pd.DataFrame, quantity: str, unit: str) -> dict[str, dict[str, Any]]:
    """Return the rows of scores of one quantity: of all differences, and of those on each kind of ground."""
    parts = {f"{quantity} on {name}": table[table["ground"] == name] for name in _GROUNDS.values()}
    rows = {}
    for name, part in ({quantity: table} | {name: part for name, part in parts.items() if len(part)}).items():
        valid = part[part["difference"].notna()]
        difference = valid["difference"]
        reach = _SIGMAS_95 * valid["difference_error"]
        rows[name] = dict.fromkeys(_SCORES, math.nan) | {"unit": unit, "count": len(valid)}
        rows[name]["valid_share"] = part["difference"].notna().mean()
        if len(valid):
            rows[name] |= {
                "bias": difference.mean(),
                "rmse": math.sqrt((difference**2).mean()),
                "nmad": float(nmad(difference.to_numpy())),
                "coverage": (difference.abs() <= reach).mean(),
                "width": 2 * reach.median(),
            }
    return rows
