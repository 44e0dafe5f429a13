"""`classify_motion` and `check_outlines`: where the ground moves, and whether glacier outlines agree.

    map, series or pairs ─► typical velocity and error ─► median over a chip ─► moves, still, unknown ─► table

What moves is mostly ice. Much ice does not move measurably, so still ground is never taken for ground without ice.
"""

import zlib
from functools import partial
from os import PathLike
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage

from .._advice import advise
from ..areas._footprint import measure_shares
from ..core import grid as grids
from ..core import ground, provenance
from ..core._attrs import RATE
from ..core._datasets import standard_input
from ..core._inputs.numbers import check_positive
from ..core._velocity import not_asked
from ..core._velocity.median_map import median_valid
from ..core._velocity.period import has_period
from ..core.kinds import Kind, register_own_kind
from ..cube.windows import map_windows
from ..errors import MaskError, ParameterError
from ..invert._apply_map import average_pairs
from ._outlines import common, typical
from ._outlines.common import MOVES, NEIGHBOURS, STILL, UNKNOWN, Labels, Mask

NO_DATA = 1
NO_ERROR = 2
FEW_NEIGHBOURS = 4
TOO_NOISY = 8
NOT_COMPUTED = 128
MOTION = register_own_kind(
    Kind(
        "ogive.motion",
        fill_values={"motion": UNKNOWN},
        flags={
            NO_DATA: "no_data",
            NO_ERROR: "no_error",
            FEW_NEIGHBOURS: "few_neighbours",
            TOO_NOISY: "too_noisy_to_tell",
            NOT_COMPUTED: "not_computed",
        },
        overview_variables=("v", "v_error"),
    )
)
MOVING_SIGMAS, STILL_SIGMAS = 3.0, 2.0
"""Errors by which a cell that moves exceeds zero, and by which a still one stays below the limit."""
_MIN_STABLE_CELLS = 50
_MAX_RADIUS_CELLS = 4
_TILE_CELLS = 256
_OUTPUTS = {
    "motion": ("uint8", common.class_attributes("motion", {STILL: "still", MOVES: "moves", UNKNOWN: "unknown"})),
    "v": ("float32", {**RATE, "long_name": "typical speed, median over a chip"}),
    "v_error": ("float32", {**RATE, "long_name": "error of that speed (1 sigma)"}),
    "flag": ("uint8", common.flag_attributes(MOTION)),
}

_PATCH_SIGMAS = 5.0
"""Errors that a patch must reach somewhere. Noise reaches three in one chip of a hundred, five in one of 270,000."""
_MIN_PATCH_CHIPS, _MIN_CORE_CELLS = 0.5, 3
"""The smallest patch [area of a chip], and the fewest of its cells beyond the blur of the outlines."""
_NOTED_SHARE = 0.5
_UNITS = {"area": "km2", "moving_outside": "km2", "reach": "m", "speed": "m/yr"}
_OTHER_CAUSES = "or a landslide, a rock glacier or drifting ice"


@standard_input(directions="unused", north_up=True, velocity=("cells", "flags"), all_pairs=True)
def classify_motion(
    velocity: xr.Dataset,
    *,
    error: float | None = None,
    stable: Any = None,
    still_below: float = 5.0,
    chip: float | None = None,
) -> xr.Dataset:
    """Class each cell as moving, still or unknown; lazy if the velocity is.

    The typical velocity of a cell is the weighted median along time, and then the median over a chip, which removes
    false matches. It moves if that exceeds three times its error. Otherwise it is still if speed plus two errors stay
    below `still_below`, and else unknown. Still ground may be ice.

    Parameters
    ----------
    velocity : xr.Dataset or path
        Pairs, a series, a mosaic or one map, with errors; else pass `error` or `stable`.
    error : float, optional
        1 sigma of a component of each vector [m/yr], in place of the errors of the velocity.
    stable : mask or outlines, optional
        Ground that is known to stand still. It is read at once: its offset is subtracted, and its scatter is the least
        error.
    still_below : float
        The speed that still ground does not reach [m/yr]. 5: a few year-long pairs of Sentinel-2 can show that.
    chip : float, optional
        Side of the matched chips [m]. Default: as the velocity records it, else 32 pixels (`masks.image_pixel`).

    Returns
    -------
    xr.Dataset
        On (y, x): `motion` (0 still, 1 moves, 255 unknown); `v` and `v_error` [m/yr]; `flag`, the reason for unknown
        cells. The attributes `chip`, `still_below` and `note`. `masks.stable` takes it as `moving`.

    Raises
    ------
    ParameterError
        The velocity has no errors, is not in m/yr or has fewer than 3 x 3 cells, or an argument is not positive.
    MaskError
        Fewer than 50 cells of `stable` have a velocity.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> int(classify_motion(velocity)["motion"].median())  # all of it moves
    1
    """
    check_positive("still_below", still_below)
    if error is not None:
        check_positive("error", error)
    _check_velocity(velocity, needs_errors=error is None and stable is None)
    geobox = grids.geobox_of(velocity)
    chip = typical.find_chip(velocity) if chip is None else check_positive("chip", chip)
    if has_period(velocity):  # slow ice needs the borrowed pairs, and only the mean map tells their years apart
        velocity = average_pairs(velocity)
    maps = xr.Dataset(typical.reduce_to_map(velocity, error), grids.georeference(geobox))
    is_lazy = bool(maps.chunks)
    settings: dict[str, Any] = {"error": error, "still_below": float(still_below), "chip": chip}
    radius = int(np.clip(chip / 2 / ground.pixel_size(geobox), 1, _MAX_RADIUS_CELLS))
    if stable is not None:
        is_stable = common.read_mask(stable, velocity, "stable")
        maps = _calibrate(maps, is_stable, radius)
        settings["stable_crc"] = zlib.crc32(np.ascontiguousarray(is_stable).tobytes())
    classify = partial(_classify, radius=radius, still_below=float(still_below))
    memory = 16 * (2 * radius + 1) ** 2
    result = map_windows(maps, classify, halo=radius, outputs=_OUTPUTS, tile=_TILE_CELLS, bytes_per_pixel=memory)
    note = "one pair cannot reveal false matches that agree" if typical.is_single_pair(velocity) else ""
    attrs = {"kind": MOTION.name, "chip": chip, "still_below": float(still_below), "note": note}
    result = not_asked.add_layer(result, velocity).assign_attrs(attrs, provenance=common.describe_origin(velocity))
    return provenance.record(result if is_lazy else result.compute(), "structure.classify_motion", **settings)


def _check_velocity(velocity: xr.Dataset, *, needs_errors: bool) -> None:
    ground.assert_map(grids.geobox_of(velocity))
    if min(velocity.sizes["y"], velocity.sizes["x"]) < 3:
        shape = f"{velocity.sizes['y']} x {velocity.sizes['x']}"
        raise ParameterError("velocity", rule="must have at least 3 x 3 cells", value=shape, fix="take a larger area")
    if needs_errors and not typical.has_errors(velocity):
        fix = advise("give {error=} in m/yr", "{stable=} with ground that stands still")
        raise ParameterError("velocity", rule="needs errors to tell motion from noise", value=list(velocity), fix=fix)


def _calibrate(maps: xr.Dataset, is_stable: common.Mask, radius: int) -> xr.Dataset:
    """Subtract the offset of stable ground, and raise the errors to the scatter of what is tested: chips' medians."""
    outputs = dict.fromkeys(typical.COMPONENTS, "float32")
    vectors = map_windows(maps, partial(_smooth, radius=radius), halo=radius, outputs=outputs, tile=_TILE_CELLS)
    vectors = vectors.compute()
    for name in typical.COMPONENTS:
        values = vectors[name].values[is_stable & np.isfinite(vectors[name].values)]
        if values.size < _MIN_STABLE_CELLS:
            rule = f"must hold {_MIN_STABLE_CELLS} cells with a velocity"
            fix = advise("name more ground", "give {error=}")
            raise MaskError("stable", rule=rule, value=values.size, fix=fix)
        offset, scatter = (np.float32(value) for value in typical.describe_ground(values))
        # Rounded velocities may not scatter at all; no error is smaller than their step.
        steps = np.diff(np.unique(vectors[name].values[np.isfinite(vectors[name].values)]))
        scatter = max(scatter, steps.min()) if steps.size else scatter
        maps = maps.assign({name: maps[name] - offset, f"{name}_error": np.fmax(maps[f"{name}_error"], scatter)})
    return maps


def _gather(values: NDArray[Any], is_valid: common.Mask, radius: int) -> NDArray[Any]:
    """Return the valid values around each cell, (y, x, neighbours); the others are NaN."""
    padded = np.pad(np.where(is_valid, values, np.nan), radius, constant_values=np.nan)
    return sliding_window_view(padded, (2 * radius + 1,) * 2).reshape(*values.shape, -1)


def _smooth(vx: NDArray[Any], vy: NDArray[Any], radius: int) -> dict[str, NDArray[Any]]:
    is_valid = np.isfinite(vx) & np.isfinite(vy)
    medians = (np.where(is_valid, median_valid(_gather(values, is_valid, radius)), np.nan) for values in (vx, vy))
    return dict(zip(typical.COMPONENTS, medians, strict=True))


def _classify(
    vx: NDArray[Any], vy: NDArray[Any], vx_error: NDArray[Any], vy_error: NDArray[Any], radius: int, still_below: float
) -> dict[str, NDArray[Any]]:
    """Classify a window of the typical velocity."""
    has_data = np.isfinite(vx) & np.isfinite(vy)
    is_valid = has_data & (vx_error > 0) & (vy_error > 0) & np.isfinite(vx_error + vy_error)
    # A quarter of the window, as in the corner of a map. Chips overlap, so the median is no more precise than a cell.
    has_neighbours = np.isfinite(_gather(vx, is_valid, radius)).sum(-1) >= (radius + 1) ** 2
    east, north, east_error, north_error = (
        np.where(is_valid & has_neighbours, median_valid(_gather(values, is_valid, radius)), np.nan)
        for values in (vx, vy, vx_error, vy_error)
    )
    speed = np.hypot(east, north)
    sigmas = np.hypot(east / east_error, north / north_error)
    largest_error = np.maximum(east_error, north_error)
    moves = sigmas > MOVING_SIGMAS
    is_still = speed + STILL_SIGMAS * largest_error < still_below
    reasons = [~has_data, ~is_valid, ~has_neighbours, ~moves & ~is_still]
    return {
        "motion": np.select([moves, is_still], [MOVES, STILL], UNKNOWN),
        "v": speed,
        "v_error": np.divide(speed, sigmas, out=largest_error.copy(), where=sigmas > 0),
        "flag": np.select(reasons, [NO_DATA, NO_ERROR, FEW_NEIGHBOURS, TOO_NOISY], 0),
    }


def read_motion(velocity: xr.Dataset | str | PathLike[str]) -> xr.Dataset:
    """Return a map of `classify_motion` in memory and north up: the one that is given, or that of a velocity."""
    dataset = common.open_result(velocity, "velocity")
    if "motion" not in dataset:
        if "vx" in dataset and not typical.has_errors(dataset):
            fix = "pass the result of structure.classify_motion, which takes an error or stable ground"
            raise ParameterError("velocity", rule="needs errors to tell motion from noise", fix=fix)
        dataset = classify_motion(dataset)
    if not {"v", "v_error"} <= set(dataset) or "chip" not in dataset.attrs:
        fix = "pass the whole result of structure.classify_motion"
        raise ParameterError("velocity", rule="needs v, v_error and the attribute chip beside motion", fix=fix)
    return dataset.compute()


@standard_input(directions="unused", all_pairs=True)
def check_outlines(velocity: xr.Dataset | str | PathLike[str], outlines: Any, *, water: Any = None) -> gpd.GeoDataFrame:
    """Compare glacier outlines with the motion of the ground.

    A chip sees ice from half its width away, so a patch counts only if it extends farther than that from all outlines.
    It must also have half a chip's area, and reach five times its error.

    Parameters
    ----------
    velocity : xr.Dataset or path
        The result of `classify_motion`, or a velocity with errors, which is classified with the defaults.
    outlines : path, GeoDataFrame or any form of `areas.mean`
        All glaciers of the area: one that is left out is reported as unmapped.
    water : mask or outlines, optional
        Sea and lakes, whose drifting ice is not reported.

    Returns
    -------
    geopandas.GeoDataFrame
        A row for each glacier on the grid, then one for each moving patch outside, the largest first. `name`; `kind`:
        "glacier", "extension" (a patch that adjoins the glacier named in `glacier`) or "unmapped"; `area` [km2];
        `moving_share`, `still_share` and `unknown_share` of the cells; `moving_outside`, the area of a glacier's
        extensions [km2]; `reach`, how far a patch extends beyond the outlines [m]; `speed`, the median of the moving
        cells [m/yr]; `note`, empty where nothing is amiss. A still glacier may be thin or stagnant ice.

    Raises
    ------
    ParameterError
        As `classify_motion`.
    MaskError
        The outlines cannot be read, or miss the grid.
    """
    motion = read_motion(velocity)
    glaciers = common.read_glaciers(outlines, grids.geobox_of(motion), "outlines")
    return _compare_with_outlines(motion, glaciers, common.read_water(water, motion))


# --- motion by outline ------------------------------------------------------------------------------------------------
# The table of `check_outlines`: the motion inside each outline, and the moving patches outside all of them.


def _compare_with_outlines(motion: xr.Dataset, glaciers: gpd.GeoDataFrame, is_water: Mask) -> gpd.GeoDataFrame:
    """Return the rows of the glaciers, then those of the patches."""
    geobox = grids.geobox_of(motion)
    chip = float(motion.attrs["chip"])
    outlines = glaciers.geometry.to_numpy()
    labels = common.burn(outlines, geobox)
    patches, count = _find_patches(motion, outlines, (labels == 0) & ~is_water, geobox)
    # 1. A patch belongs to the glacier with which it shares the longest border.
    shapes = common.trace(patches, geobox, count)
    near = ground.on_map(1.5 * ground.pixel_size(geobox), geobox)
    tree = shapely.STRtree(outlines)
    owners = np.array([_find_owner(shape.buffer(near), tree) for shape in shapes], int)
    outside = _summarise(motion, patches, shapes)
    outside["glacier"] = [glaciers["name"][owner] if owner >= 0 else "" for owner in owners]
    outside["kind"] = np.where(owners >= 0, "extension", "unmapped")
    outside["reach"] = [
        _measure_reach(shape, tree, geobox) if owner >= 0 else np.nan
        for shape, owner in zip(shapes, owners, strict=True)
    ]
    # 2. The glaciers.
    inside = _summarise(motion, labels, list(outlines))
    inside["name"] = inside["glacier"] = glaciers["name"]
    inside["kind"] = "glacier"
    inside["moving_outside"] = np.bincount(owners[owners >= 0], outside["area"][owners >= 0], len(inside))
    inside["on_grid"] = shapely.area(shapely.intersection(outlines, geobox.extent.geom)) / shapely.area(outlines)
    inside["is_narrow"] = shapely.is_empty(shapely.buffer(outlines, -ground.on_map(chip / 2, geobox)))
    inside["not_asked"] = measure_shares(not_asked.read_cells(motion), outlines, geobox)
    limit = motion.attrs.get("still_below", np.nan)
    caveat = motion.attrs.get("note", "")
    inside["note"] = [_describe_glacier(row, limit) for row in inside.itertuples()]
    outside = outside.sort_values("area", ascending=False, kind="stable")
    outside["name"] = [f"patch {number}" for number in range(1, count + 1)]
    outside["note"] = ["; ".join(filter(None, (_describe_patch(row), caveat))) for row in outside.itertuples()]
    columns = "name kind glacier area moving_share still_share unknown_share moving_outside reach speed note geometry"
    rows = pd.concat([inside, outside] if count else [inside], ignore_index=True).reindex(columns=columns.split())
    table = gpd.GeoDataFrame(rows.astype({"moving_outside": float}), geometry="geometry", crs=str(geobox.crs))
    table.attrs = {"units": _UNITS, "chip": chip}
    return table


def _find_patches(motion: xr.Dataset, outlines: NDArray[Any], is_open: Mask, geobox: GeoBox) -> tuple[Labels, int]:
    """Label the moving patches that neither the blur of the outlines nor noise explains."""
    chip = float(motion.attrs["chip"])
    cell = ground.pixel_size(geobox)
    moves = (motion["motion"].values == MOVES) & is_open
    # A grid coarser than its chips blurs by its cells.
    blur = max(chip, cell) / 2
    is_blurred = common.burn(shapely.buffer(outlines, ground.on_map(blur, geobox)), geobox) > 0
    cores, count = ndimage.label(moves & ~is_blurred, NEIGHBOURS)
    is_beyond = np.append(False, common.sum_by_label(cores, cores > 0, count) >= _MIN_CORE_CELLS)[cores]
    # What lies beyond the blur grows back to the outline, and is judged as a whole.
    grown = ndimage.binary_dilation(is_beyond, NEIGHBOURS, int(np.ceil(blur / cell)), mask=moves & is_blurred)
    patches, count = ndimage.label(grown, NEIGHBOURS)
    is_kept = common.sum_by_label(patches, grown, count) >= _MIN_PATCH_CHIPS * (chip / cell) ** 2
    is_kept &= common.sum_by_label(patches, motion["v"].values > _PATCH_SIGMAS * motion["v_error"].values, count) > 0
    numbers = np.append(0, np.cumsum(is_kept) * is_kept).astype(np.int32)
    return numbers[patches], int(is_kept.sum())


def _find_owner(surroundings: shapely.Geometry, outlines: shapely.STRtree) -> int:
    """Return the position of the outline that covers most of the surroundings of a patch; -1 if none touches them."""
    touching = np.sort(outlines.query(surroundings, "intersects"))
    overlaps = shapely.area(shapely.intersection(outlines.geometries[touching], surroundings))
    return int(touching[overlaps.argmax()]) if touching.size else -1


def _measure_reach(patch: shapely.Geometry, outlines: shapely.STRtree, geobox: GeoBox) -> float:
    """Return the largest distance of the border of a patch from the outlines [m]."""
    corners = shapely.points(shapely.get_coordinates(shapely.segmentize(patch, abs(geobox.resolution.x))))
    return float(outlines.query_nearest(corners, return_distance=True)[1].max() * ground.metres_per_unit(geobox))


def _summarise(motion: xr.Dataset, labels: Labels, shapes: list[Any]) -> pd.DataFrame:
    """Return area, shares and speed of the labelled cells."""
    classes = motion["motion"].values
    count = len(shapes)
    moves = classes == MOVES
    is_still = classes == STILL
    cells, moving, still = (common.sum_by_label(labels, where, count) for where in (labels > 0, moves, is_still))
    speeds = pd.Series(motion["v"].values[moves], dtype=float).groupby(labels[moves]).median()
    columns = {
        "area": common.measure_km2(shapes, grids.geobox_of(motion)),
        "moving_share": common.share(moving, cells),
        "still_share": common.share(still, cells),
        "unknown_share": common.share(cells - moving - still, cells),
        "speed": speeds.reindex(range(1, count + 1)).to_numpy(),
        "geometry": pd.Series(shapes, dtype=object),
    }
    return pd.DataFrame(columns)


def _describe_glacier(row: Any, still_below: float) -> str:
    notes = []
    if row.moving_outside > 0:
        notes.append(f"{row.moving_outside:.2f} km2 move beyond the outline")
    if np.isnan(row.still_share) or row.is_narrow:
        notes.append("narrower than a chip, or without a cell: its motion cannot be told")
    elif row.still_share > _NOTED_SHARE:
        notes.append(
            f"{row.still_share:.0%} is slower than {still_below:g} m/yr, which does not mean that it is no ice"
        )
    elif row.unknown_share > _NOTED_SHARE:
        notes.append(f"the motion of {row.unknown_share:.0%} is unknown")
    if unmatched := not_asked.describe_share(row.not_asked):
        notes.append(unmatched)
    if row.on_grid < 0.95:
        notes.append(f"{1 - row.on_grid:.0%} lies outside the map")
    return "; ".join(notes)


def _describe_patch(row: Any) -> str:
    speed = f"{row.speed:.0f}" if row.speed >= 10 else f"{row.speed:.2g}"
    if row.kind == "unmapped":
        return f"moves at {speed} m/yr and has no outline: a glacier, {_OTHER_CAUSES}"
    where = f"up to {row.reach:.0f} m beyond {row.glacier}"
    return f"moves at {speed} m/yr, {where}: ice without an outline, {_OTHER_CAUSES}"
