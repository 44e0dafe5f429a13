"""The mean velocity of each year at some cells: the annual mean where pairs cover the year, else that of the season."""

import json
from collections.abc import Sequence
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import sparse

from ... import flags
from ...clean._geometry import list_jumps, mark_geometry_error
from ...core import grid as grids
from ...core._attrs import GEOMETRIES
from ...core._velocity.baselines import Baselines, find_decorrelated
from ...core._velocity.median_map import median_valid
from ...core._velocity.speed import speed
from ...invert import invert
from ...invert._end_windows import quiet_windows
from ...invert._smoothing import without_smoothing
from ...invert.annual import AnnualOptions
from ._registration.table import COMPONENTS, Source
from ._vectors import SUN_ERROR, Vectors
from .layout import Quality, Values, make_empty

Float = NDArray[np.float64]
Mask = NDArray[np.bool_]

MAX_SEASON_DAYS = 200
"""Longer pairs belong to no season."""
_VARIATION_FRACTION = 0.03
"""Part of the speed that is added to a pair's error as a weight, so that no long pair alone decides on fast ice."""
_TOLERANCE_FRACTION, _TOLERANCE_SIGMAS = 0.1, 4.0
"""A pair may differ from the season's median by so many sigmas of its error and this part of the speed."""
_MAX_ERROR_RATIO, _MAX_ERROR_FRACTION = 2.0, 0.1
"""An annual mean gives way to the season's if its error is more than so many times that one's, and this part of the
speed, by which a summer usually differs from its year. The pairs then span the winter, but do not tell which year
its motion belongs to."""


def estimate_means(parts: Sequence[Vectors], years: tuple[int, ...]) -> Values:
    """Estimate all variables of the mosaic, each (years, cells), from the vectors of the units that own these cells."""
    # In the order of the dates, so that no sum depends on the order of the stores.
    pairs = pd.concat([part.pairs for part in parts], ignore_index=True).sort_values(["t1", "t2"], kind="stable")
    values = {name: np.concatenate([part.values[name] for part in parts])[pairs.index] for name in parts[0].values}
    pairs, flag = pairs.reset_index(drop=True), values.pop("flag")
    baselines = Baselines(pairs["days"].to_numpy(), float(pairs["pixel"].min()))
    errors = (values["vx_error"].T, values["vy_error"].T)
    is_chance = find_decorrelated(values["vx"].T, values["vy"].T, flag.T, baselines, errors).T
    valid = ~is_chance & np.isfinite(values["vx"]) & (values["vx_error"] > 0) & (values["vy_error"] > 0)
    values = {name: np.where(valid, array, np.float32(np.nan)) for name, array in values.items()}
    annual = _invert_years(pairs, values, years) if valid.any() else None
    out = make_empty((len(years), valid.shape[1]))
    is_narrow = np.all([flags.has(part.values["flag"], flags.TOO_NARROW).any(0) for part in parts], 0)
    for k, year in enumerate(years):
        months = _list_months(pairs, year)
        in_season = _is_seasonal(pairs, year)[:, None]
        mean, used = _average_season(pairs, values, valid & in_season, (flags.failed(flag) & in_season).any(0))
        is_annual = np.zeros(valid.shape[1], np.bool_) if annual is None else _prefer_annual(annual, k, mean)
        if annual is not None:
            mean = {name: np.where(is_annual, annual[name][k], array) for name, array in mean.items()}
            used = np.where(is_annual, valid & (months > 0)[:, None], used)
        has_value = np.isfinite(mean["vx"])
        # Pairs weigh in the remarks as they do in the mean.
        weights = np.where(used, values["vx_error"].astype(np.float64) ** -2.0, 0)
        remarks = np.stack([np.ones(len(pairs)), pairs["common_error"], pairs["stable_shift_flag"] != Source.ROCK])
        total, common_error, off_rock = sparse.csr_array(remarks) @ weights
        for name in COMPONENTS:
            out[name][k] = mean[name]
            out[f"{name}_error"][k] = np.hypot(mean[f"{name}_error"], common_error / np.where(total > 0, total, 1))
        out["count"][k] = np.where(has_value, used.sum(0), 0)
        out["months"][k] = np.where(has_value, np.bitwise_or.reduce(used * months[:, None]), 0)
        out["flag"][k] = np.where(has_value, 0, flags.TOO_FEW_PAIRS if months.any() else flags.GAP)
        out["flag"][k, is_narrow & ~has_value] = flags.TOO_NARROW
        is_unreadable = (flags.has(flag, flags.UNREADABLE) & (months > 0)[:, None]).any(0)
        out["quality"][k] = (
            Quality.SEASONAL * (has_value & ~is_annual)
            + Quality.NO_STABLE_GROUND * (has_value & (2 * off_rock > total))
            + Quality.INCOMPLETE * (~has_value & is_unreadable)
        )
    out["v"][:], out["v_error"][:] = speed(out["vx"], out["vy"], out["vx_error"], out["vy_error"])
    return out


def _prefer_annual(annual: dict[str, Any], k: int, season: dict[str, Float]) -> Mask:
    """Test where year k has an annual mean, unless that says far less than the mean of the season."""
    error, season_error = (
        np.hypot(annual["vx_error"][k], annual["vy_error"][k]),
        np.hypot(season["vx_error"], season["vy_error"]),
    )
    limit = np.maximum(_MAX_ERROR_RATIO * season_error, _MAX_ERROR_FRACTION * np.hypot(season["vx"], season["vy"]))
    return np.asarray(np.isfinite(annual["vx"][k]) & ~(error > limit))


def _invert_years(pairs: pd.DataFrame, values: dict[str, NDArray[Any]], years: tuple[int, ...]) -> dict[str, Any]:
    """Run the annual inversion on scattered cells, which it gets as one row of a map."""
    row = GeoBox((1, values["vx"].shape[1]), Affine(1, 0, 500_000, 0, -1, 0), "EPSG:32631")
    labels = {
        f"{name}_img{k}": pairs[f"{name}_img{k}"] for name in ("mission", "satellite", "geometry") for k in (1, 2)
    }
    labels |= {f"acquisition_date_img{k}": pairs[f"t{k}"] for k in (1, 2)}
    velocity = xr.Dataset(
        {name: (("mid_date", "y", "x"), array[:, None], {"units": "meter/year"}) for name, array in values.items()},
        {
            "mid_date": (pairs["t1"] + (pairs["t2"] - pairs["t1"]) / 2).to_numpy(),
            **{name: ("mid_date", column.to_numpy()) for name, column in labels.items()},
            **grids.georeference(row),
        },
        {"provenance": json.dumps({"cube": {"pixel_size": float(pairs["pixel"].min())}})},
    )
    velocity = mark_geometry_error(velocity)  # the errors of the vectors include it
    if SUN_ERROR in pairs:
        velocity[SUN_ERROR] = "mid_date", pairs[SUN_ERROR].to_numpy()
    windows = np.array([[str(year), str(year + 1)] for year in years], "M8[ns]")
    with quiet_windows():
        series = invert(velocity, method="annual", every=windows, options=AnnualOptions(partial=True))
    return {name: series[name].values[:, 0] for name in ("vx", "vy", "vx_error", "vy_error")}


def _list_months(pairs: pd.DataFrame, year: int) -> NDArray[np.uint16]:
    """Return the months of a year that each pair overlaps, as bits."""
    edges = (np.datetime64(f"{year}-01") + np.arange(13)).astype("M8[ns]")
    overlaps = (pairs["t1"].to_numpy()[:, None] < edges[1:]) & (pairs["t2"].to_numpy()[:, None] > edges[:-1])
    return np.asarray(overlaps @ (1 << np.arange(12)), np.uint16)


def _is_seasonal(pairs: pd.DataFrame, year: int) -> Mask:
    middle = pairs["t1"] + (pairs["t2"] - pairs["t1"]) / 2
    return np.asarray((middle.dt.year == year) & (pairs["days"] <= MAX_SEASON_DAYS))


def _average_season(
    pairs: pd.DataFrame, values: dict[str, NDArray[Any]], candidates: Mask, has_failures: Mask
) -> tuple[dict[str, Float], Mask]:
    """Return the weighted mean of the pairs that agree with their median, with its errors, and the pairs used."""
    used, rows = np.zeros_like(candidates), np.flatnonzero(candidates.any(1))
    mean = {f"{name}{field}": np.full(used.shape[1], np.nan) for name in COMPONENTS for field in ("", "_error")}
    if not rows.size:
        return mean, used
    valid = candidates[rows]
    vectors = [np.where(valid, values[name][rows], np.nan).astype(np.float64) for name in COMPONENTS]
    smoothing = [np.nan_to_num(values[f"{name}_smoothing_error"][rows]) for name in COMPONENTS]
    noise = [
        np.where(valid, without_smoothing(values[f"{name}_error"][rows], part), np.nan).astype(np.float64)
        for name, part in zip(COMPONENTS, smoothing, strict=True)
    ]
    # 1. The pairs that agree; they must be the majority. Where matches fail, one alone may be chance.
    medians = [median_valid(component.T) for component in vectors]
    flow, vector_variance = np.hypot(*medians), (noise[0] ** 2 + noise[1] ** 2) / 2
    median_variance = np.pi * median_valid(vector_variance.T) / np.maximum(valid.sum(0), 1)
    tolerance = _TOLERANCE_SIGMAS * np.sqrt(vector_variance + median_variance + (_TOLERANCE_FRACTION * flow) ** 2)
    agrees = np.hypot(vectors[0] - medians[0], vectors[1] - medians[1]) <= tolerance
    count = agrees.sum(0)
    agrees &= (count >= np.where(has_failures, 2, 1)) & (2 * count > valid.sum(0))
    used[rows] = agrees
    # 2. Their mean. Sums are sparse products, whose order does not depend on the number of cells.
    images = np.unique(pairs[["t1", "t2"]].to_numpy()[rows].T.ravel(), return_inverse=True)[1]
    network = sparse.csr_array((np.repeat([-1.0, 1.0], rows.size), (images, np.tile(np.arange(rows.size), 2))))
    jumps = sparse.csr_array(list_jumps(pairs[list(GEOMETRIES)].to_numpy()[rows].T, pairs["days"].to_numpy()[rows]))

    def add(terms: Float) -> Float:
        return np.asarray(sparse.csr_array(np.ones((1, len(terms)))) @ terms).ravel()

    for name, component, error, smoothed in zip(COMPONENTS, vectors, noise, smoothing, strict=True):
        component, error = np.where(agrees, component, 0), np.where(agrees, error, 0)
        variance = np.where(agrees, error**2 + (_VARIATION_FRACTION * flow) ** 2, np.inf)
        weights = 1 / variance / np.where(agrees.any(0), add(1 / variance), np.nan)
        mean[name] = add(weights * component)
        # Errors may belong to the pairs, or to the images that they share; the larger result counts.
        of_mean = np.maximum(add((weights * error) ** 2), add((network @ (weights * error)) ** 2) / 2)
        scatter = add(weights**2 * (component - mean[name]) ** 2) * count / np.maximum(count - 1, 1)
        of_jumps = add(np.asarray(jumps @ weights) ** 2)
        mean[f"{name}_error"] = np.hypot(np.sqrt(np.maximum(of_mean, scatter) + of_jumps), add(weights * smoothed))
        if SUN_ERROR in pairs:  # one fit corrects all pairs, so its error does not average out
            of_sun = add(weights * pairs[SUN_ERROR].to_numpy()[rows, None])
            mean[f"{name}_error"] = np.hypot(mean[f"{name}_error"], of_sun)
    return mean, used
