"""What a run found, as tables and figures: the body of its report."""

import json
import math
from pathlib import Path
from typing import TYPE_CHECKING, Any

import dask.array as da
import dask.base
import geopandas as gpd
import numpy as np
import pandas as pd
import rioxarray
import xarray as xr
from dask.delayed import delayed
from numpy.typing import NDArray
from rasterio.errors import RasterioIOError
from rioxarray.exceptions import NoDataInBounds, OneDimensionalRaster

from .. import flags, ground, validate, view
from .. import grid as grids
from .._maps import map_at
from ..errors import ParameterError
from ..validate._why import coverage
from .report import write_report

if TYPE_CHECKING:
    from .config import RunConfig

FILTERS = (
    "outliers",
    "local_median",
    "agreement",
    "vector_median",
    "correlation",
    "speed_limit",
    "fill",
    "median",
)
"""Filters that a run file may name."""
MOST_PAIRS = 300
"""The report has a row for each pair up to so many, and for each year beyond."""


def tables(
    raw: xr.Dataset, corrected: xr.Dataset, stable: xr.DataArray | None, ice: xr.DataArray | None
) -> dict[str, pd.DataFrame]:
    """Figures of a velocity cube.

    Parameters
    ----------
    raw, corrected : xr.Dataset
        The matches, and the same after correction and filters.
    stable, ice : xr.DataArray (y, x) bool, optional

    Returns
    -------
    dict of DataFrame
        "Stable ground" before and after correction (with a mask), "Pairs" one row each, "Flags" share of each reason.
    """
    out: dict[str, pd.DataFrame] = {}
    days = raw["date_dt"].values
    step = json.loads(raw.attrs["provenance"])["kernel"].get("step", 1)
    metre = ground.pixel_size(grids.geobox_of(raw)) / float(step)
    pairs = pd.DataFrame(
        {
            "pair": raw["pair_id"].values,
            "date 1": pd.DatetimeIndex(raw["acquisition_date_img1"].values).strftime("%Y-%m-%d"),
            "date 2": pd.DatetimeIndex(raw["acquisition_date_img2"].values).strftime("%Y-%m-%d"),
            "days": np.round(days, 1),
            "sensor": [
                f"{m}{s}" for m, s in zip(raw["mission_img1"].values, raw["satellite_img1"].values, strict=True)
            ],
        }
    )
    valid = corrected["vx"].notnull()
    for name, mask in (("on ice", ice), ("on stable ground", stable)):
        if mask is not None and bool(mask.any()):
            pairs[f"valid {name}"] = (valid & mask).sum(("y", "x")).values / int(mask.sum())
    if stable is not None:
        before, after = (validate.static_ground(v, stable) for v in (raw, corrected))
        for axis in ("x", "y"):
            pairs[f"shift v{axis}"] = corrected[f"v{axis}_stable_shift"].values
        scale = days / 365.0 / metre
        rows = []
        for name, t in (("before correction", before), ("after correction", after)):
            row: dict[str, Any] = {"stable ground": name, "vectors": int(t["count"].sum())}
            for c in ("vx_median", "vy_median"):
                # Over several pairs the size of the shift counts, not its mean.
                row[c] = float(t[c].iloc[0]) if len(t) == 1 else _median(t[c].abs())
            for c in ("vx_nmad", "vy_nmad"):
                row[c] = _median(t[c])
                row[f"{c} px"] = _median(t[c] * scale)
            rows.append(row)
        still = pd.DataFrame(rows)
        still.attrs["units"] = dict.fromkeys(("vx_median", "vy_median", "vx_nmad", "vy_nmad"), "m/yr")
        out["Stable ground"] = still
    pairs.attrs["units"] = {"days": "d", "shift vx": "m/yr", "shift vy": "m/yr"}
    out["Pairs"] = pairs
    reasons = pd.DataFrame({"reason": list(flags.MEANINGS.values()), "share of cells": _shares(corrected["flag"])})
    out["Flags"] = reasons[reasons["share of cells"] > 0].reset_index(drop=True)
    return out


def _shares(flag: xr.DataArray) -> NDArray[np.float64]:
    """The share of cells that each reason of `flags.MEANINGS` is set in."""
    blocks = da.asarray(flag.data).to_delayed().ravel()
    counts = dask.base.compute(*map(delayed(_counts), blocks))
    return np.asarray(np.sum(counts, axis=0) / flag.size, np.float64)


def _counts(flag: NDArray[np.uint16]) -> NDArray[np.int64]:
    """How many cells of a block each reason is set in: asked of the 65,536 values that there are, not of each cell."""
    cells = np.bincount(flag.ravel(), minlength=2**16)
    values = np.arange(2**16, dtype=np.uint16)
    return np.array([cells[flags.has(values, reason)].sum() for reason in flags.MEANINGS])


def by_year(pairs: pd.DataFrame) -> pd.DataFrame:
    """The table "Pairs", a row for each year of the middle dates: how many, and medians of what was found.

    Examples
    --------
    >>> dates = {"date 1": ["2020-01-01", "2021-01-01"], "date 2": ["2020-03-01", "2021-03-01"]}
    >>> by_year(pd.DataFrame({"pair": [1, 2], **dates, "days": [60.0, 59.0], "sensor": "S2"}))
       year  pairs  days
    0  2020      1  60.0
    1  2021      1  59.0
    """
    first, last = (pd.to_datetime(pairs[f"date {k}"]) for k in (1, 2))
    years = (first + (last - first) / 2).dt.year.rename("year")
    figures = pairs.select_dtypes("number").drop(columns="pair")
    # Shifts have either sign; their size counts.
    figures = figures.assign(**{str(name): figures[name].abs() for name in figures if str(name).startswith("shift")})
    out = figures.groupby(years).median()
    out.insert(0, "pairs", years.value_counts())
    out = out.reset_index()
    out.attrs["units"] = pairs.attrs.get("units", {})
    return out


def _median(values: "pd.Series[float]") -> float:
    """NaN where no pair has a vector there."""
    return float(values.median()) if values.notna().any() else math.nan


def write(
    output: Path, config: "RunConfig", raw: xr.Dataset, corrected: xr.Dataset, series: xr.Dataset | None,
    found: dict[str, pd.DataFrame],
) -> Path:  # fmt: skip
    """Draw the figures, save map and series as PNG beside the report, and write the report.

    Returns
    -------
    Path
        `report.html` in the run's folder.
    """
    outline = None
    if config.stable.ice is not None:
        outline = gpd.read_file(config.stable.ice)
        outline = outline.set_crs(config.stable.crs) if outline.crs is None else outline
    shown = series if series is not None else corrected
    single = shown.sizes["mid_date" if series is None else "time"] == 1
    under = None if config.background is None else background(config.background, corrected)
    figures = {
        "Surface speed" if single else "Surface speed, median over time": view.speed_map(
            shown, outlines=outline, background=under, path=output / "map.png"
        ),
        "Why vectors are missing" if single else "Why vectors are missing, most frequent reason": view.flag_map(
            corrected
        ),
    }
    if not single:
        figures["Pairs in time"] = view.pair_network(raw)
    if series is not None:
        where = config.points or {"fastest well-measured cell": fastest(corrected)}
        figures = {
            "Speed through time": view.plot_series(series, where, pairs=corrected, path=output / "series.png"),
            **figures,
        }
    if config.profile:
        figure, values = view.speed_profile(corrected, config.profile, path=output / "profile.png")
        figures["Speed along the profile"] = figure
        step = max(1, len(values) // 12)
        profile = values.iloc[::step].reset_index(drop=True)
        profile.attrs["units"] = {c: "m" if c in ("distance", "x", "y") else "m/yr" for c in profile.columns}
        found["Profile"] = profile
    pairs = found["Pairs"]
    pairs.to_csv(output / "pairs.csv", index=False)
    title, rows = ("Pairs by year, medians", by_year(pairs)) if len(pairs) > MOST_PAIRS else ("Pairs", pairs)
    tables = dict((title, rows) if name == "Pairs" else (name, table) for name, table in found.items())
    provenance = json.loads(raw.attrs["provenance"])
    return write_report(
        output / "report.html", title=config.title, summary=sentences(raw, corrected, series, found),
        tables=tables, figures=figures, provenance={**provenance, "run": config.model_dump()},
    )  # fmt: skip


def background(path: str, grid: xr.Dataset) -> xr.DataArray:
    """A raster for the map, cut to the grid with a margin, in the grid's coordinate system.

    Raises
    ------
    ParameterError
        No raster at that path, or it does not reach the grid.
    """
    geobox = grids.geobox_of(grid)
    left, bottom, right, top = geobox.boundingbox
    margin = 0.05 * max(right - left, top - bottom)
    try:
        raster = rioxarray.open_rasterio(path, masked=True)
        assert isinstance(raster, xr.DataArray)
        near = raster.rio.clip_box(left - margin, bottom - margin, right + margin, top + margin, crs=str(geobox.crs))
        image: xr.DataArray = near.isel(band=0, drop=True)
        return image if near.rio.crs == str(geobox.crs) else image.rio.reproject(str(geobox.crs))
    except (RasterioIOError, NoDataInBounds, OneDimensionalRaster) as error:
        raise ParameterError(
            "background", rule="must be a raster that reaches the area", value=f"{path}: {error}"
        ) from None


def sentences(
    raw: xr.Dataset, corrected: xr.Dataset, series: xr.Dataset | None, found: dict[str, pd.DataFrame]
) -> list[str]:
    """The findings, one sentence each; `found` are the tables of `tables`."""
    first, last = (pd.Timestamp(f(raw[f"acquisition_date_img{k}"].values)) for f, k in ((np.min, 1), (np.max, 2)))
    scenes = set(raw["image_id1"].values) | set(raw["image_id2"].values)
    cell = ground.pixel_size(grids.geobox_of(raw))
    valid = float(np.isfinite(corrected["vx"]).mean())
    count = raw.sizes["mid_date"]
    out = [
        f"{count} pair{'s' if count > 1 else ''} of {len(scenes)} scenes from {first:%Y-%m-%d} to {last:%Y-%m-%d}, "
        f"{raw.sizes['y']} x {raw.sizes['x']} cells of {cell:.0f} m.",
        f"{100 * valid:.1f} % of the vectors are valid after correction and filters; every other one has a reason.",
    ]
    if "valid on ice" in found["Pairs"]:
        out.append(f"On ice {100 * float(found['Pairs']['valid on ice'].mean()):.1f} % of them are valid.")
    if "Stable ground" in found:
        before, after = (row for _, row in found["Stable ground"].iterrows())
        over = " (median over the pairs)" if count > 1 else ""
        out.append(
            f"On stable ground the medians of vx and vy are off zero by {abs(before.vx_median):.1f} and "
            f"{abs(before.vy_median):.1f} m/yr before the correction{over}, by {abs(after.vx_median):.1f} and "
            f"{abs(after.vy_median):.1f} m/yr after it; the NMAD that remains is {after.vx_nmad:.1f} and "
            f"{after.vy_nmad:.1f} m/yr, that is {after['vx_nmad px']:.3f} and {after['vy_nmad px']:.3f} px."
        )
    if series is not None:
        good = np.isfinite(series["v"])
        out.append(
            f"The series has {series.sizes['time']} windows; {100 * float(good.mean()):.1f} % of its values are valid, "
            f"with a mean error of {float(series['vx_error'].where(good).mean()):.1f} m/yr per component."
        )
        out += coverage(series)
    return out


def fastest(velocity: xr.Dataset) -> tuple[float, float]:
    """A telling place for a series: the fastest cell among those measured at least as often as nine tenths of all."""
    both = map_at(velocity, ["vx", "vy"])
    vx, vy = (both[name].sel(y=velocity["y"]).values for name in ("vx", "vy"))
    count = velocity["vx"].notnull().sum("mid_date").values
    often = count >= max(1, np.quantile(count, 0.9))
    speed = np.where(often & np.isfinite(vx + vy), np.hypot(vx, vy), -1.0)
    # A high quantile, not the maximum: the very fastest cell is the one that is wrong.
    target = np.quantile(speed[speed >= 0], 0.98) if (speed >= 0).any() else 0.0
    i, j = np.unravel_index(int(np.abs(speed - target).argmin()), speed.shape)
    return float(velocity["x"][j]), float(velocity["y"][i])
