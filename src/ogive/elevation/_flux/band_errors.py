"""The error of the mean mass balance of a glacier or an elevation band.

By Gauss's theorem, the mean divergence is the net flux through the border over the area. So the errors of the flux
count only there: added up where the ice enters, added up where it leaves, and both in quadrature. A whole
glacier needs no velocity in its interior at all: its balance is its mean dh/dt plus the flux through its outline.
"""

from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import rasterio.features
import shapely
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage

from ...core import grid, ground
from .._trend.cells import list_tiles
from .continuity import CALVING_FRONT, GAP_FILLED, NO_ICE
from .smoothing import neighbours_of

_MEANS = ("flux_divergence_error", "dhdt_error", "smoothing_bias")
_MAPS = (*_MEANS, "flux_x", "flux_y", "flux_error", "elevation", "flag")


def sum_errors(balance: xr.Dataset, table: gpd.GeoDataFrame, band: float | None) -> pd.DataFrame:
    """Return figures for each row of a table of `band_table` that has a value.

    `error` [m/yr] is without that of filling the voids. `filled` is the fraction of the valid cells that are not
    measured. A glacier that has gaps and is all on the map also gets the `outflow` through its outline over its area
    [m/yr], and the `budget_error` of the sum of that and dh/dt.
    """
    keys = pd.Series(shapely.to_wkb(table.geometry.to_numpy()))
    outline, unique = pd.factorize(keys)
    sums = _sum_outlines(balance, shapely.from_wkb(unique.to_numpy()), band)
    (errors, outflow, budget) = np.full((3, len(table)), np.nan)
    filled = np.zeros(len(table))
    shapes = table.geometry.to_numpy()
    extent = shapely.box(*grid.geobox_of(balance).boundingbox)
    for row in np.flatnonzero(table["balance"].notna()):
        means = sums[outline[row]].div(sums[outline[row]]["count"], axis=0)
        # The error of a mean cannot exceed the mean error of its cells, which is the tighter limit in a narrow band.
        by_flux = np.minimum(np.hypot(means["entering"], means["leaving"]), means["flux_divergence_error"])
        by_band = np.sqrt(by_flux**2 + means["dhdt_error"] ** 2 + means["smoothing_bias"] ** 2)
        # A band without any value is interpolated, and no better than the worst.
        number = 0 if band is None else np.round(table["band_low"].iloc[row] / band)
        errors[row] = by_band.get(number, by_band.max())
        filled[row] = means["filled"].get(number, 0.0)
        whole = means.iloc[0]
        if band is None and whole["gaps"] > 0 and shapes[row].difference(extent).area <= 1e-3 * shapes[row].area:
            # All ice that may cross the outline within a gap counts as error.
            unseen = whole["into_gaps"] + whole["open_sides"] * whole["flux"]
            # The means are per valid cell, but the outflow drains the gaps too.
            outflow[row] = whole["outflow"] / (1 + whole["gaps"])
            budget[row] = np.hypot(whole["dhdt_error"], np.hypot(whole["outflow_error"], unseen) / (1 + whole["gaps"]))
    return pd.DataFrame({"error": errors, "filled": filled, "outflow": outflow, "budget_error": budget}, table.index)


def _sum_outlines(balance: xr.Dataset, shapes: NDArray[Any], band: float | None) -> dict[int, pd.DataFrame]:
    """Return for each outline the sums over its valid cells, by the number of the band."""
    geobox = grid.geobox_of(balance)
    tree = shapely.STRtree(shapes)
    cell = ground.cell_size(geobox, ground.TRUE)
    parts: dict[int, list[pd.DataFrame]] = {}
    for tile, box in zip(*list_tiles(geobox), strict=True):
        if not len(touching := tree.query(box, "intersects")):
            continue
        # One more cell on each side shows what lies across the border of the tile.
        y, x = (slice(max(s.start - 1, 0), min(s.stop + 1, n)) for s, n in zip(tile, geobox.shape.yx, strict=True))
        loaded = balance[list(_MAPS)].isel(y=y, x=x).compute()
        maps = {name: loaded[name].values for name in _MAPS}
        window = geobox[y, x]
        is_own = np.zeros(window.shape.yx, bool)
        is_own[tuple(slice(s.start - w.start, s.stop - w.start) for s, w in zip(tile, (y, x), strict=True))] = True
        for k in touching:
            inside = rasterio.features.geometry_mask([shapes[k]], window.shape.yx, window.affine, invert=True)
            parts.setdefault(int(k), []).append(_sum_window(maps, inside, is_own, cell, band))
            if band is None:
                parts[int(k)].append(_sum_crossings(maps, inside, is_own, cell))
    return {k: pd.concat(tables).groupby(level=0).sum() for k, tables in parts.items()}


def _sum_window(
    maps: dict[str, NDArray[Any]],
    inside: NDArray[np.bool_],
    is_own: NDArray[np.bool_],
    cell: tuple[float, float],
    band: float | None,
) -> pd.DataFrame:
    numbers = np.zeros(inside.shape) if band is None else np.floor(np.nan_to_num(maps["elevation"]) / band)
    numbers = np.where(inside & np.isfinite(maps["flux_error"]), numbers, np.nan)
    is_used = np.isfinite(numbers) & is_own
    terms = {name: maps[name][is_used].astype(np.float64) for name in _MEANS}
    terms |= {"count": np.ones(is_used.sum()), "entering": np.zeros(is_used.sum()), "leaving": np.zeros(is_used.sum())}
    terms["filled"] = (maps["flag"][is_used] & GAP_FILLED != 0).astype(np.float64)
    per_flux = (maps["flux_error"] / np.maximum(np.hypot(maps["flux_x"], maps["flux_y"]), 1e-9))[is_used]
    is_rock = maps["flag"] & NO_ICE != 0
    is_front = maps["flag"] & CALVING_FRONT != 0
    for axis, flux in ((0, -maps["flux_y"]), (1, maps["flux_x"])):
        sides = zip((-1, 1), neighbours_of(numbers, axis, np.nan), neighbours_of(is_rock, axis, False), strict=True)
        for sign, other, is_wall in sides:
            is_border = (other != numbers) & (~is_wall | is_front)
            outward = (sign * flux * is_border)[is_used] * per_flux / cell[axis]
            terms["entering"] += np.maximum(-outward, 0)
            terms["leaving"] += np.maximum(outward, 0)
    return pd.DataFrame(terms).groupby(numbers[is_used]).sum()


def _sum_crossings(
    maps: dict[str, NDArray[Any]], inside: NDArray[np.bool_], is_own: NDArray[np.bool_], cell: tuple[float, float]
) -> pd.DataFrame:
    """Sum what may cross a whole outline within one window.

    `outflow` is measured. `into_gaps` ends in gaps at the margin, which may hide a calving front. Through `open_sides`
    [1/m], gaps border on ice beyond the outline or the map.
    """
    is_rock = maps["flag"] & NO_ICE != 0
    is_front = maps["flag"] & CALVING_FRONT != 0
    ice = inside & ~is_rock
    is_valid = np.isfinite(maps["flux_error"])
    is_used = ice & is_valid & is_own
    is_gap = ice & ~is_valid & is_own
    labels, count = ndimage.label(ice & ~is_valid)
    inflow = np.zeros(count + 1)
    outflow = 0.0
    error = 0.0
    open_sides = 0.0
    size = np.maximum(np.hypot(maps["flux_x"], maps["flux_y"]), 1e-9)
    for axis, flux in ((0, -maps["flux_y"]), (1, maps["flux_x"])):
        neighbours = (neighbours_of(layer, axis, 0) for layer in (ice, is_rock, labels))
        for sign, is_inner, is_wall, label in zip((-1, 1), *neighbours, strict=True):
            outward = sign * flux / cell[axis]
            is_open = ~is_inner & (~is_wall | is_front)
            outflow += outward[is_used & is_open].sum()
            error += np.abs(outward * maps["flux_error"] / size)[is_used & is_open].sum()
            open_sides += (is_gap & is_open).sum() / cell[axis]
            inflow += np.bincount(label[is_used], outward[is_used], count + 1)
    at_margin = np.unique(labels[(labels > 0) & ~ndimage.binary_erosion(ice)])
    sums = {
        "gaps": is_gap.sum(),
        "flux": size[is_used].sum(),
        "outflow": outflow,
        "outflow_error": error,
        "into_gaps": inflow[at_margin].clip(0).sum(),
        "open_sides": open_sides,
    }
    return pd.DataFrame(sums, index=[0.0])
