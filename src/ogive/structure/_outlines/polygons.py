"""The table of `draw_outlines`: classes ─► holes filled ─► a label for each glacier ─► polygons, areas and errors."""

from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage

from ...core import grid as grids
from ...core import ground
from ...core._runtime.extras import assert_installed
from . import common
from .common import CLEAN, DEBRIS, NO_ICE, Labels, Mask

SOURCE = "model-labelled"
_STAIRCASE = np.pi / 4
"""The length of a line, in lengths of the edges of the pixels along it; the mean over all directions."""
_SIDES = (np.s_[:-2, 1:-1], np.s_[2:, 1:-1], np.s_[1:-1, :-2], np.s_[1:-1, 2:])
"""The four neighbours of each pixel, in a map that is padded by one."""
_NOTED_SHARE = 0.05
_LOST_SHARE = 0.25
_UNITS = {"area": "km2", "area_error": "km2", "inventory_area": "km2"}


def outline_glaciers(
    cover: xr.Dataset, inventory: gpd.GeoDataFrame | None, *, min_area: float, max_hole: float
) -> gpd.GeoDataFrame:
    """Return a row for each glacier of the inventory, then one for each other body of ice, the largest first."""
    geobox = grids.geobox_of(cover)
    classes = cover["ice"].values
    pixel = ground.pixel_size(geobox)
    is_debris = classes == DEBRIS
    is_ice = (classes == CLEAN) | (classes == DEBRIS)
    is_unknown = ~is_ice & (classes != NO_ICE)
    is_ice = _fill_holes(is_ice, max_hole * 1e6 / pixel**2)
    names = [] if inventory is None else list(inventory["name"])
    given = np.zeros(classes.shape, np.int32) if inventory is None else common.burn(inventory.geometry, geobox)
    labels, count = _label_glaciers(is_ice, given, len(names), min_area * 1e6 / pixel**2)
    shapes = common.trace(labels, geobox, count)
    # The whole border may lie too far out or in: by half a shortwave pixel, and by a quarter of a chip under debris.
    border, debris_border, open_border = _measure_borders(labels, count, is_debris, is_unknown)
    clean_error = cover.attrs.get("swir_pixel", pixel) / 2
    debris_error = cover.attrs.get("chip", 0.0) / 4
    error_m2 = _STAIRCASE * pixel * np.hypot((border - debris_border) * clean_error, debris_border * debris_error)
    cells = common.sum_by_label(labels, labels > 0, count)
    # Pixels without a class can only make the area too small, so they are added, not combined in quadrature.
    is_gap = is_unknown & ~is_ice
    unknown_cells = common.sum_by_label(given, is_gap, count)
    hidden_cells = _estimate_hidden_ice(labels, cells, is_gap & (given == 0))
    hidden_cells[: len(names)] = unknown_cells[: len(names)]
    error_m2 += hidden_cells * pixel**2
    given_cells = common.sum_by_label(given, given > 0, count)
    given_areas = np.zeros(0) if inventory is None else common.measure_km2(inventory.geometry, geobox)
    debris_share = common.share(common.sum_by_label(labels, is_debris, count), cells)
    columns = {
        "name": pd.Series([*names, *(f"ice {k}" for k in range(1, count - len(names) + 1))], dtype=str),
        "area": common.measure_km2(shapes, geobox),
        "area_error": np.where(cells > 0, error_m2 / 1e6, np.nan),
        "debris_share": debris_share if "chip" in cover.attrs else np.full(count, np.nan),
        "open_share": common.share(open_border, border),
        "inventory_area": np.append(given_areas, np.full(count - len(names), np.nan)),
        "unknown_share": common.share(unknown_cells, given_cells),
        "source": pd.Series([SOURCE] * count, dtype=str),
    }
    table = gpd.GeoDataFrame(columns, geometry=gpd.GeoSeries(shapes, crs=str(geobox.crs)))
    # A glacier that was not seen has no area, rather than none of 0.
    table.loc[cells == 0, "area"] = np.nan
    dark_shares = common.share(common.sum_by_label(given, ~is_ice & ~is_unknown, count), given_cells)
    notes = [
        _describe(row, dark, has_inventory=inventory is not None, has_motion="chip" in cover.attrs)
        for row, dark in zip(table.itertuples(), dark_shares, strict=True)
    ]
    table.insert(len(columns), "note", pd.Series(notes, dtype=str))
    table.attrs = {"units": _UNITS, "source": SOURCE, "note": "" if is_ice.any() else _explain_no_ice(cover)}
    return table


def _fill_holes(is_ice: Mask, max_pixels: float) -> Mask:
    """Fill small holes; what reaches the edge of the map is none."""
    holes, count = ndimage.label(~is_ice, common.NEIGHBOURS)
    is_small = np.append(False, common.sum_by_label(holes, holes > 0, count) <= max_pixels)
    is_small[np.concatenate([holes[0], holes[-1], holes[:, 0], holes[:, -1]])] = False
    return np.asarray(is_ice | is_small[holes])


def _label_glaciers(is_ice: Mask, given: Labels, given_count: int, min_pixels: float) -> tuple[Labels, int]:
    """Label the ice by the given outline that is nearest along the ice, and other bodies after these, by size."""
    bodies, count = ndimage.label(is_ice)
    sizes = common.sum_by_label(bodies, is_ice, count)
    is_large = sizes >= min_pixels
    is_known = common.sum_by_label(bodies, given > 0, count) > 0
    others = np.flatnonzero(is_large & ~is_known)
    numbers = np.zeros(count + 1, np.int32)
    numbers[1 + others[np.argsort(-sizes[others], kind="stable")]] = given_count + 1 + np.arange(others.size)
    labels: Labels = numbers[bodies]
    if given_count:
        assert_installed("draw_outlines with an inventory", "skimage", extra="structure")
        from skimage.segmentation import watershed

        boxes = ndimage.find_objects(bodies)
        for k in np.flatnonzero(is_large & is_known):
            inside = bodies[boxes[k]] == k + 1
            flooded = watershed(np.zeros(inside.shape, np.uint8), given[boxes[k]] * inside, mask=inside)  # type: ignore[no-untyped-call]
            labels[boxes[k]][inside] = flooded[inside]
    return labels, given_count + others.size


def _measure_borders(labels: Labels, count: int, is_debris: Mask, is_unknown: Mask) -> NDArray[np.int64]:
    """Count the edges of each glacier's pixels that face no ice: all, those of debris, and those facing the unknown."""
    is_free, is_open = (np.pad(mask, 1, constant_values=True) for mask in (labels == 0, is_unknown))
    edges = np.zeros((3, count), np.int64)
    for beside in _SIDES:
        is_edge = (labels > 0) & is_free[beside]
        for k, where in enumerate((is_edge, is_edge & is_debris, is_edge & is_open[beside])):
            edges[k] += common.sum_by_label(labels, where, count)
    return edges


def _estimate_hidden_ice(labels: Labels, cells: NDArray[np.int64], is_gap: Mask) -> NDArray[np.float64]:
    """Estimate how many pixels of each glacier lie in the gaps beside it; `cells` counts those that were seen.

    A glacier gets the share of a gap that it has of the gap's rim: all of one that it encloses. No gap counts as larger
    than the glacier, since a sea or the land beyond a scene says nothing about its size.
    """
    gaps, gap_count = ndimage.label(is_gap)
    padded_labels = np.pad(labels, 1)
    padded_gap = np.pad(is_gap, 1)
    # The gap and the glacier that meet at each edge of a rim; glacier 0 is bare ground, or the map's edge.
    rims = [is_gap & ~padded_gap[beside] for beside in _SIDES]
    gap = np.concatenate([gaps[rim] for rim in rims]) - 1
    glacier = np.concatenate([padded_labels[beside][rim] for beside, rim in zip(_SIDES, rims, strict=True)])
    size = np.minimum(common.sum_by_label(gaps, is_gap, gap_count)[gap], np.append(0, cells)[glacier])
    rim_length = np.bincount(gap)[gap]
    return np.bincount(glacier, size / rim_length, minlength=cells.size + 1)[1:].astype(np.float64)


def _describe(row: Any, dark_share: float, *, has_inventory: bool, has_motion: bool) -> str:
    notes = []
    if np.isnan(row.area):
        notes.append("no ice was seen")
    elif row.open_share > _NOTED_SHARE:
        notes.append(f"{row.open_share:.0%} of the border is unknown ground or the map's edge: it may be larger")
    if row.unknown_share > _NOTED_SHARE:
        notes.append(f"{row.unknown_share:.0%} of the inventory's outline could not be classified")
    if dark_share > _LOST_SHARE:
        notes.append(f"{dark_share:.0%} of the inventory's outline shows no ice: it is gone, or lies under debris")
    if has_inventory and np.isnan(row.inventory_area):
        notes.append("not in the inventory: a glacier, or snow that lasts")
    if not has_motion:
        notes.append("clean ice only")
    return "; ".join(notes)


def _explain_no_ice(cover: xr.Dataset) -> str:
    """Say why a map has no ice: the share of its pixels under each flag."""
    if "flag" not in cover or "flag_masks" not in cover["flag"].attrs:
        return "no ice was seen"
    flag = cover["flag"].fillna(0).values.astype(np.uint8)
    meanings = zip(cover["flag"].attrs["flag_masks"], cover["flag"].attrs["flag_meanings"].split(), strict=True)
    shares = {meaning: np.mean(flag & int(bit) != 0) for bit, meaning in meanings}
    reasons = ", ".join(f"{meaning} {share:.0%}" for meaning, share in shares.items() if share >= _NOTED_SHARE)
    return f"no ice was seen; the pixels are flagged {reasons}" if reasons else "no ice was seen"
