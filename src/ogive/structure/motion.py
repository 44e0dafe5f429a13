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
import xarray as xr
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray

from ..core import grid as grids
from ..core import ground, provenance
from ..core._advice import advise
from ..core._attrs import RATE
from ..core._datasets import standard_input
from ..core._velocity.median_map import median_valid
from ..core.kinds import Kind, register_own_kind
from ..cube.windows import map_windows
from ..errors import MaskError, ParameterError
from ._outlines import common, typical
from ._outlines.common import MOVES, STILL, UNKNOWN
from ._outlines.compare import compare_with_outlines

__all__ = ["MOTION", "check_outlines", "classify_motion"]

NO_DATA, NO_ERROR, FEW_NEIGHBOURS, TOO_NOISY, NOT_COMPUTED = 1, 2, 4, 8, 128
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
_MIN_STABLE_CELLS, _MAX_RADIUS_CELLS, _TILE_CELLS = 50, 4, 256
_OUTPUTS = {
    "motion": ("uint8", common.class_attributes("motion", {STILL: "still", MOVES: "moves", UNKNOWN: "unknown"})),
    "v": ("float32", {**RATE, "long_name": "typical speed, median over a chip"}),
    "v_error": ("float32", {**RATE, "long_name": "error of that speed (1 sigma)"}),
    "flag": ("uint8", common.flag_attributes(MOTION)),
}


@standard_input(directions="unused", north_up=True, velocity=("cells", "flags"))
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
    common.check_positive(error=error, still_below=still_below, chip=chip)
    _check_velocity(velocity, needs_errors=error is None and stable is None)
    geobox = grids.geobox_of(velocity)
    chip = typical.find_chip(velocity) if chip is None else float(chip)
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
    result = result.assign_attrs(attrs, provenance=common.describe_origin(velocity))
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
            rule, fix = (
                f"must hold {_MIN_STABLE_CELLS} cells with a velocity",
                advise("name more ground", "give {error=}"),
            )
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
    speed, sigmas = np.hypot(east, north), np.hypot(east / east_error, north / north_error)
    largest_error = np.maximum(east_error, north_error)
    moves, is_still = sigmas > MOVING_SIGMAS, speed + STILL_SIGMAS * largest_error < still_below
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


@standard_input(directions="unused")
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
    return compare_with_outlines(motion, glaciers, common.read_water(water, motion))
