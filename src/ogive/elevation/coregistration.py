"""`coregister`: shift DEMs onto a reference, so that they agree on stable ground.

    outlines ─► cells of stable ground ─► a sample of windows ─► one fit for each DEM ─► shifts, errors, noise
    DEMs ─────────────────────────────────────────────────────────────────────────────► moved lazily, by tiles

Only the sample is read at once; `_coregistration` has the steps.
"""

import math
from dataclasses import replace
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..core import grid as grids
from ..core import ground, provenance
from ..core._datasets import standard_input
from ..core._datasets.values import LENGTH, decode
from ..core._inputs.arguments import accepts_text
from ..core._inputs.numbers import check_count, check_number
from ..core._runtime.extras import assert_installed
from ..errors import ItemError, MaskError, ParameterError, enough_memory
from ._coregistration import report
from ._coregistration.blocks import as_blocks, by_windows, move_stack
from ._coregistration.comparing import Points
from ._coregistration.fitting import Rules
from ._coregistration.ground import Area, AreaMap, StableGround, read_area, touches_grid
from ._coregistration.network import AlignmentNetwork
from ._coregistration.noise import estimate_noise
from ._coregistration.reading import find_footprint, list_files
from ._coregistration.references import Reference, read_reference
from ._coregistration.sample import Layer, Sample
from .altimetry import open_result
from .datums import UNKNOWN, datum_of

_LEVELLED_DEMS = 3
"""The map of stable ground leaves out the level surfaces of so many DEMs, those that have the most."""
_MIN_LEVEL_PIXELS = 100


@accepts_text
@enough_memory("coregister")
def coregister(
    dems: Any,
    *,
    ice: Any = None,
    stable: Any = None,
    water: Any = None,
    reference: Any = None,
    buffer: float | None = None,
    tilt: bool = False,
    max_shift: float | None = None,
    max_offset: float = 150.0,
    geoid: Any = None,
    tile: int = 1024,
) -> xr.Dataset:
    """Shift DEMs horizontally and vertically until they agree with a reference on stable ground.

    The shifts are found at once, by the method of Nuth and Kääb (2011, doi:10.5194/tc-5-271-2011) in xDEM, from a
    seeded sample of windows; they are applied lazily. A DEM that overlaps the reference too little is aligned through
    others. Clouds are left out of the fit, but stay in the DEMs.

    Parameters
    ----------
    dems : xr.Dataset or path
        `elevation` (time, y, x) [m] on a projected grid: the result of `open_dems`, a store, or a stack in memory.
    ice : optional
        Outlines of all glaciers on the grid, or a mask. All other ground counts as stable.
    stable : optional
        Outlines or a mask of the only ground that is stable; True for all of it. Give `ice`, `stable` or both.
    water : optional
        Outlines or a mask of the sea and of lakes. Water that has one constant height is left out without it.
    reference : optional
        A DEM of the stack, by position, date or `scene_id`; another DEM, as a file or an array; or points, as from
        `read_altimetry`. With points, DEMs that overlap are aligned to each other first, and then move together.
        Default: of the DEMs that cover the most stable ground, the one that differs least from the others.
    buffer : float, optional
        Distance kept from ice and water [m]. Default: 60 m, but between 2 and 20 pixels.
    tilt : bool
        Also remove a plane. This needs stable ground on all sides of the ice.
    max_shift, max_offset : float, optional
        The largest plausible horizontal and vertical shifts [m]. Defaults: 20 pixels, but at least 100 m; and 150 m,
        which is more than any geoid differs from the ellipsoid.
    geoid : path or dict, optional
        As in `open_dems`, for a reference above another datum.
    tile : int
        Pixels along the side of a block. The result does not depend on it.

    Returns
    -------
    xr.Dataset
        The lazy `elevation` (time, y, x), and boolean maps `stable` and, if it was given, `ice`. Along time are the
        columns of `shift_table`; `dem_error` replaces that of `open_dems`. A DEM that cannot be aligned is all NaN,
        and its `note` says why.

    Raises
    ------
    ParameterError
        An argument is invalid, neither `ice` nor `stable` is given, or only one of two vertical datums is known.
    MaskError
        The outlines miss the grid, or no DEM has stable ground.
    ItemError
        No DEM can be aligned to the reference.
    GridError
        The grid is in degrees.

    Notes
    -----
    Each fit uses a seeded sample of up to 64 windows of 96 x 96 pixels, however large the area is. xDEM's `NuthKaab`
    finds the shift; a robust linear fit refines it, and its scatter between regions gives the errors. The DEMs are
    moved lazily, by cubic interpolation; a file that is resampled to the grid anyway is shifted in that same step.

    A DEM is left out if it is in feet, shows other terrain, has fewer than 100 stable pixels or 10 points, does not
    converge, or exceeds `max_shift=` or `max_offset=`. On flat, uniform or noisy ground, or with fewer than 50 points,
    it moves only vertically; in a straight valley, also across it. Its horizontal errors are then NaN, and `trend`
    counts them as a pixel, at least 5 m. If the datum is unknown, an offset of 10 m or more gets a note.
    """
    dems = open_result(dems)
    ice, stable, water = (_attach_coordinates(mask, dems) for mask in (ice, stable, water))
    dems, ice, stable, water, reference = _standardise(dems, ice, stable, water, reference)
    dems = _read_stack(dems)
    check_count("tile", tile)
    for name, length in (("buffer", buffer), ("max_shift", max_shift), ("max_offset", max_offset)):
        check_number(name, 0 if length is None else length, 0, unit="m")
    assert_installed("coregister", "xdem", extra="elevation")
    geobox = grids.geobox_of(dems)
    ground.assert_map(geobox)
    metres = ground.metres_per_unit(geobox)
    pixel = metres * math.sqrt(abs(geobox.resolution.x * geobox.resolution.y))
    rules = Rules(pixel, max(100.0, 20 * pixel) if max_shift is None else max_shift, max_offset, bool(tilt))
    # 1. Describe the DEMs, the ground and the reference, without reading heights.
    heights = by_windows(dems["elevation"].variable)
    layers = _list_layers(dems, heights, geobox)
    stable_ground, ice_area = _read_ground(geobox, pixel, buffer, ice=ice, stable=stable, water=water)
    target = read_reference(reference, dems, [layer.name for layer in layers], geoid)
    # 2. Fit the DEMs on a sample.
    sample = Sample(stable_ground)
    network = AlignmentNetwork(sample, layers, rules)
    target = _align(network, target)
    network.round_moves()
    noise = estimate_noise(sample, network.links)
    steps = metres * geobox.resolution.y, metres * geobox.resolution.x
    columns = report.describe(network, noise, steps, has_datum=datum_of(dems) != UNKNOWN)
    report.warn(columns, layers)
    # 3. Move them lazily.
    moves = tuple(network.links[layer].fit.move if layer in network.links else None for layer in layers)
    is_resampled = tuple(layer.resolution is not None for layer in layers)
    moved = move_stack(heights, moves, is_resampled, geobox.resolution.yx, int(tile))
    attrs = {"long_name": "surface elevation", **dems["elevation"].attrs, "units": "m"}
    maps = {"elevation": xr.Variable(heights.dims, moved, attrs), **_map_ground(network, ice_area, int(tile))}
    # Other maps, and the results of an earlier coregistration, would not fit the moved DEMs.
    coords = {name: coord for name, coord in dems.coords.variables.items() if name not in report.COLUMNS}
    attrs = {**dems.attrs, "kind": report.ALIGNED.name, "reference": target.name}
    settings = {"buffer_px": stable_ground.buffer_px, "tilt": rules.tilt, "max_shift": rules.max_shift}
    aligned = xr.Dataset(maps, coords | columns, attrs)
    return provenance.record(aligned, "coregister", reference=target.name, max_offset=max_offset, **settings)


@accepts_text
def shift_table(aligned: Any) -> pd.DataFrame:
    """List the shifts of a coregistration, with their errors and the scatter before and after.

    Parameters
    ----------
    aligned : xr.Dataset or path
        The result of `coregister`, or its store.

    Returns
    -------
    pd.DataFrame
        One row for each DEM, in the order of time; `attrs["units"]` has the units.

        * `time`, `scene_id`.
        * `shift_x`, `shift_y`, `shift_z`: the metres that were added along the grid's x and y, and upwards. Each has an
          `_error` (1 sigma); the horizontal ones are NaN if the ground does not determine the shift.
        * `relative_z_error`: the error of `shift_z` without the part that all DEMs share.
        * With `tilt`: `tilt_x`, `tilt_y` [m/km] and their errors; `shift_z` then holds at the centre of the grid.
        * `nmad_before`, `nmad_after` [m]: the robust scatter on stable ground against `aligned_to`.
        * `stable_pixels`: the pixels, or points, that the fit used.
        * `dem_error` [m]: the noise of one pixel of this DEM alone.
        * `is_aligned`, `aligned_to`, `note`.

    Raises
    ------
    ParameterError
        The dataset is no result of `coregister`.
    """
    aligned = open_result(aligned)
    if not isinstance(aligned, xr.Dataset | xr.DataArray) or "shift_z" not in aligned.coords:
        fix = "pass the result of elevation.coregister"
        raise ParameterError("aligned", rule="must hold shifts", value=type(aligned).__name__, fix=fix)
    names = [name for name in ("time", "scene_id", *report.COLUMNS) if name in aligned.coords]
    table = pd.DataFrame({name: np.atleast_1d(aligned[name].values) for name in names})
    if "time" in table:
        table = table.sort_values("time", kind="stable", ignore_index=True)
    table.attrs["units"] = {name: aligned[name].attrs["units"] for name in names if "units" in aligned[name].attrs}
    return table


def _attach_coordinates(mask: Any, dems: Any) -> Any:
    """Give a plain array the rows and columns of the stack as the user has it, which may be south-up."""
    if not isinstance(mask, np.ndarray) or not isinstance(dems, xr.Dataset | xr.DataArray):
        return mask
    if mask.shape != (dems.sizes.get("y"), dems.sizes.get("x")):
        return mask
    coords = {name: coord for name, coord in dems.coords.variables.items() if set(coord.dims) <= {"y", "x"}}
    return xr.DataArray(mask, coords, ("y", "x"))


@standard_input(directions="unused", north_up=True)
def _standardise(dems: Any, ice: Any, stable: Any, water: Any, reference: Any) -> tuple[Any, ...]:
    """Return the maps north-up, with their dimensions in the usual order."""
    return dems, ice, stable, water, reference


def _read_stack(dems: Any) -> xr.Dataset:
    """Return a stack of DEMs in metres, with NaN for voids."""
    stack = dems.to_dataset(name="elevation") if isinstance(dems, xr.DataArray) else dems
    heights = stack.get("elevation") if isinstance(stack, xr.Dataset) else None
    if heights is None or heights.dims != ("time", "y", "x") or not heights.size or "time" not in heights.coords:
        value = type(dems).__name__ if heights is None else dict(heights.sizes)
        rule = "must have a variable elevation (time, y, x)"
        fix = "pass the result of elevation.open_dems"
        raise ParameterError("dems", rule=rule, value=value, fix=fix)
    checked: xr.Dataset = stack.assign(elevation=decode(heights.variable, "dems", LENGTH))
    return checked


def _list_layers(dems: xr.Dataset, heights: xr.Variable, geobox: GeoBox) -> list[Layer]:
    names = dems["scene_id"].values if "scene_id" in dems.coords else dems["time"].values.astype("datetime64[D]")
    is_resampled = dems["resampled"].values if "resampled" in dems.coords else np.zeros(len(names), bool)
    layers = []
    for k, name in enumerate(names):
        resolution = geobox.resolution.yx if is_resampled[k] and list_files(heights[k]) else None
        layers.append(Layer(str(name), heights[k], find_footprint(heights[k], geobox), resolution))
    return layers


def _read_ground(
    geobox: GeoBox, pixel: float, buffer: float | None, **sources: Any
) -> tuple[StableGround, Area | None]:
    """Return the stable ground and the ice, from the arguments `ice`, `stable` and `water`."""
    if sources["ice"] is None and sources["stable"] is None:
        rule = "needs to know the stable ground: a fit on ice would remove the change that is to be measured"
        raise ParameterError(
            "coregister", rule=rule, fix=advise("pass the glaciers' outlines as {ice=}", "rock as {stable=}")
        )
    buffer_px = min(max(round(60 / pixel), 2), 20) if buffer is None else math.ceil(buffer / pixel - 1e-6)
    areas = {
        name: read_area(source, name, geobox, buffer_px)
        for name, source in sources.items()
        if source is not None and not (name == "stable" and source is True)
    }
    for name in ("ice", "stable"):
        if name in areas and not touches_grid(areas[name], geobox.shape.yx):
            fix = advise("check the coordinate system and the area", "pass {stable=True} if there is no ice")
            raise MaskError(name, rule="must cover a pixel of the grid", value="none", fix=fix)
    unstable = tuple(areas[name] for name in ("ice", "water") if name in areas)
    return StableGround(geobox.shape.yx, areas.get("stable"), unstable, buffer_px, pixel), areas.get("ice")


def _align(network: AlignmentNetwork, reference: Reference) -> Reference:
    """Link the DEMs to the reference, and return it with its name; fail if none can be linked."""
    target = reference.target
    layers = network.dems
    if not any(network.cover.values()):
        rule = "must leave stable ground with heights in a DEM; surfaces of one constant height count as water"
        fix = advise("open a larger area with {aoi=} or {buffer=}", "check the outlines")
        raise MaskError("stable ground", rule=rule, value="none", fix=fix)
    if len(layers) == 1 and not isinstance(target, Layer | Points):
        fix = advise("add a DEM", "pass another DEM or points as {reference=}")
        raise ParameterError("dems", rule="must hold at least two DEMs", value=1, fix=fix)
    root = layers[target] if isinstance(target, int) else target
    if root is None:
        root = network.align_to_best()
    elif isinstance(root, Points):
        network.align_to_points(root)
    else:
        network.align_to(root)
    name = reference.name if isinstance(root, Points) else root.name
    if not any(layer in network.links for layer in layers if layer is not root):
        reasons = "; ".join([f"{layer.name}: {network.reasons[layer]}" for layer in layers if layer is not root][:3])
        fix = advise("check the outlines and the units", "choose another {reference=}")
        raise ItemError("DEMs", rule=f"none can be aligned to {name}. {reasons}", fix=fix)
    return reference._replace(name=name)


def _map_ground(network: AlignmentNetwork, ice: Area | None, tile: int) -> dict[str, xr.Variable]:
    """Return the lazy maps of stable ground and of ice."""
    counts = network.sample.level_pixels
    stable = network.sample.ground
    levelled = [dem for dem in network.dems if dem in network.links and counts.get(dem, 0) >= _MIN_LEVEL_PIXELS]
    levelled = sorted(levelled, key=lambda dem: -counts[dem])[:_LEVELLED_DEMS]
    arrays = {
        "stable": (replace(stable, levelled=tuple(dem.heights for dem in levelled)), "stable ground"),
        **({} if ice is None else {"ice": (AreaMap(ice, stable.shape), "glacier ice")}),
    }
    return {
        name: xr.Variable(("y", "x"), as_blocks(array, tile), {"long_name": long_name, "grid_mapping": "mapping"})
        for name, (array, long_name) in arrays.items()
    }
