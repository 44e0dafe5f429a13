"""Fusion: velocities of several sources as one, for one inversion over all their pairs.

Pairs are never averaged. They are put on one grid, their vectors turned into its directions, and stacked along
`mid_date` with a coordinate `source`; the inversion then weights each pair and scales the errors of each source.
Where tiles overlap and hold the same pair, each cell keeps one copy.
"""

import logging
from collections.abc import Sequence
from typing import Any, Literal

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import flags
from .._advice import advise
from ..clean._error_parts import add_error_parts
from ..core import grid, ground, provenance
from ..core._attrs import ATTRIBUTES, OPTIONAL_LABELS, PAIR_ATTRIBUTES
from ..core._chunks import max_block_side, merge_time_chunks
from ..core._datasets import When, projection_attribute, standard_input
from ..core._datasets.lengths import convert_to_ground, lengths_attribute, lengths_of, match_lengths
from ..core._runtime.words import format_count
from ..core._velocity import not_asked
from ..core._velocity.error_parts import PARTS, REGISTRATION, SMOOTHING, ErrorPart, find_parts
from ..core._velocity.median_map import map_at, time_dimension
from ..core._velocity.speed import with_speed_error
from ..core._velocity.vector_errors import registration_error, split_total, total_error
from ..errors import ParameterError
from ..formats._assembly import CODES
from ..invert._apply_map import average_pairs
from ..invert._image_offsets import state_registration
from ..invert._observations import RADARS
from ..invert._pairs import read_pair_fields
from . import _copies, _extent
from ._regridding import AXES, Weights, in_blocks, jacobian, turn_errors, turn_vectors

log = logging.getLogger("ogive")

SpatialChunks = tuple[tuple[int, ...], tuple[int, ...]]
"""The sizes of the chunks along y and along x."""

_TOTAL = "{}_error_px"
_ESTIMATE = "{}_smoothing_estimate"
_BLOCK_BYTES = 64 * 2**20
"""Largest size of one velocity component in a block."""
_IDS = ("image_id1", "image_id2")


@standard_input(velocities="times", all_pairs=True)
def fuse(
    velocities: Sequence[xr.Dataset],
    *,
    names: Sequence[str] | None = None,
    like: xr.Dataset | GeoBox | Literal["all"] | None = None,
) -> xr.Dataset:
    """Combine the pairs of several velocities into one velocity on one grid, lazily.

    If a source has smaller cells than the result, they are averaged; otherwise the nearest one is taken. Errors stay
    those of one source vector, because neighbouring cells share their image chips. If a source has another coordinate
    system, its vectors are turned at each cell, because grid north differs. Metres of the map (attribute `lengths`) are
    converted to metres on the ground, unless all sources are in metres of the result's map.

    Where velocities of one source hold the same pair of acquisitions, as overlapping tiles do, a cell keeps the vector
    that lies farthest from the edge of its grid; the other copies are NaN with flag NO_DATA there. Two runs over the
    same scenes and ground with different kernels are no copies.

    Parameters
    ----------
    velocities : sequence of xr.Dataset
        With `vx_error`, `vy_error` on mid_date or on (mid_date, y, x).
    names : sequence of str, optional
        The sources. Default: the coordinate `source` of each, "ogive" where it has none. Pairs of different sources are
        different measurements, so give tiles one name.
    like : xr.Dataset, GeoBox or "all", optional
        The grid of the result. "all": that of the first, extended to hold every velocity. Default: that of the first,
        extended to hold neighbouring tiles of the same producer; a warning says what it cuts off the others.

    Returns
    -------
    xr.Dataset
        velocity with `vx`, `vy`, `v`, `flag`, errors, dates, codes, image ids, `source`; `pair_id` is counted anew.
        Cells that a source does not cover are NaN with flag OUTSIDE. If a source has stacks, `stack_count` of the
        others is 1. Radar and corrected pairs keep their errors of single vectors (`vx_error_px`, `vy_error_px`). In
        these variables, raw optical matches have the error of their pair combined with their own smoothing error, and
        other pairs have NaN. The parts of the errors that any source states are kept. `vx_registration_error` and
        `vy_registration_error` are always there; `v_sun_drift_error` is NaN for sources without that correction.

    Raises
    ------
    ParameterError
        No velocity, a series, no errors, or names that do not match.
    GridError
        "all" for velocities that lie too far apart.

    Notes
    -----
    A source with the grid and the `lengths` of the result keeps its values bit for bit, except in dropped copies.

    The result holds all pairs on all cells, so this suits a few tiles; for a mountain range use `measure_region`. Pairs
    that name no satellite are copies only if they name the same two images. `invert` does not remove copies itself.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> own, _ = velocity_cube("100")
    >>> both = fuse([own, own.isel(mid_date=slice(20))], names=["ogive", "ITS_LIVE"])
    >>> dict(both.sizes), np.unique(both["source"]).tolist()
    ({'mid_date': 120, 'y': 12, 'x': 12}, ['ITS_LIVE', 'ogive'])
    """
    velocities = list(velocities)
    _check_velocities(velocities, names)
    box = _choose_grid(velocities, like)
    velocities = match_lengths({f"velocities[{k}]": velocity for k, velocity in enumerate(velocities)}, box.crs)
    velocities = [_state_errors(velocity) for velocity in velocities]
    counts = [velocity.sizes["mid_date"] for velocity in velocities]
    total = sum(counts)
    # 1. One source after the other; by position, as the labels of mid_date are neither unique nor sorted.
    sources = _place_sources(velocities, names, box)
    out = xr.concat(sources, "mid_date", data_vars="all", coords="all", compat="override", join="override")
    lazy = {name: variable for name, variable in out.variables.items() if variable.chunks is not None}
    out = out.assign({name: merge_time_chunks(variable, "mid_date") for name, variable in lazy.items()})
    out = out.assign_coords({**grid.georeference(box), "pair_id": ("mid_date", np.arange(total))})
    if any("stack_count" in velocity for velocity in velocities):
        stack_counts = [_read_stack_count(velocity) for velocity in velocities]
        out["stack_count"] = ("mid_date", np.concatenate(stack_counts).astype(np.int32))
    # 2. Each pair of acquisitions once in each cell.
    origins = [provenance.read(velocity) for velocity in velocities]
    boxes = [grid.geobox_of(velocity) for velocity in velocities]
    owners = np.repeat(np.arange(len(velocities)), counts)
    runs = _number_runs(origins, boxes)[owners] if names is None else None
    copies = None
    if len(velocities) > 1:
        copies = _copies.find_copies(_copies.number_pairs(out, runs), owners)
    if copies is not None:
        log.info(
            "fuse: %s; each cell keeps one, unless names= differ",
            format_count(copies.surplus, "pair is a copy of another", "pairs are copies of others"),
        )
        out = _copies.drop_copies(out, copies, boxes)
    # 3. The attributes of the result replace those of the sources.
    for name in out.variables.keys() - {"y", "x", "mapping"}:
        out[name].attrs = _attributes(str(name), is_map=out[name].ndim == 3)
    out.attrs = {
        "Conventions": "CF-1.11",
        "title": "Glacier surface velocity of image pairs, several sources",
        "kind": "velocity",
        "schema_version": grid.SCHEMA_VERSION,
        "year_length_days": grid.YEAR_DAYS,
        **projection_attribute(box),
        **lengths_attribute(*velocities),
    }
    uncorrected = sum(provenance.correction(velocity).uncorrected for velocity in velocities)
    if uncorrected:
        out.attrs[provenance.UNCORRECTED_PAIRS] = f"{uncorrected} of {total}"
    dropped = {} if copies is None else {"copies": copies.surplus}
    return provenance.record(out, "fuse", names=None if names is None else list(names), sources=origins, **dropped)


def _check_velocities(velocities: Sequence[xr.Dataset], names: Sequence[str] | None) -> None:
    """Refuse an empty list, a wrong number of names, and a dataset that is no velocity of pairs with errors."""
    if not velocities or (names is not None and len(names) != len(velocities)):
        rule = "needs at least one velocity, and as many names as velocities"
        raise ParameterError("velocities", rule=rule, value=(len(velocities), names))
    required = ("vx", "vy", "acquisition_date_img1", "acquisition_date_img2", "vx_error", "vy_error")
    for k, velocity in enumerate(velocities):
        missing = [name for name in required if name not in velocity.variables]
        if missing or "mid_date" not in velocity.dims:
            fix = "pass a velocity of pairs; a series cannot be fused"
            if missing and missing[0].endswith("_error"):
                fix = advise(
                    "add errors, for example those of {ogive.correct.modelled_error(velocity['date_dt'], resolution)}"
                )
            raise ParameterError(f"velocities[{k}]", rule=f"is no velocity with errors: it lacks {missing}", fix=fix)


def _place_sources(velocities: Sequence[xr.Dataset], names: Sequence[str] | None, box: GeoBox) -> list[xr.Dataset]:
    """Put each velocity on the grid `box`, all with the same variables and chunks, and label it with its `source`."""
    n_pairs = sum(velocity.sizes["mid_date"] for velocity in velocities)
    chunks = _choose_chunks(velocities[0], box, n_pairs)
    # Whatever one source has, all of them need.
    has_error_maps = any(velocity[name].ndim == 3 for velocity in velocities for name in ("vx_error", "vy_error"))
    per_vector = sorted({pattern for velocity in velocities for pattern in _list_vector_errors(velocity)})
    stated = {part for velocity in velocities for part in find_parts(velocity, "pairs")}
    per_pair = [part for part in PARTS if part.is_uniform and (part in stated or part is REGISTRATION)]
    codes = [*CODES, *(name for name in OPTIONAL_LABELS if any(name in velocity.variables for velocity in velocities))]
    sources = []
    for k, velocity in enumerate(velocities):
        count = velocity.sizes["mid_date"]
        labels = {name: _read_codes(velocity, name, count) for name in codes}
        labels["source"] = _copies.read_sources(velocity) if names is None else np.full(count, names[k], object)
        placed = _place_on_grid(velocity.drop_vars("v_error", errors="ignore"), box, chunks, has_error_maps, per_vector)
        placed = placed.assign({name: ("mid_date", _read_ids(velocity, name, count)) for name in _IDS})
        placed = placed.assign(_place_uniform_parts(velocity, box, per_pair))
        coords = _read_dates(velocity) | labels
        sources.append(placed.assign_coords({name: ("mid_date", values) for name, values in coords.items()}))
    return sources


def _read_stack_count(velocity: xr.Dataset) -> NDArray[Any]:
    """Return the number of pairs in each stack; a plain pair is a stack of one."""
    if "stack_count" in velocity:
        return velocity["stack_count"].values
    return np.ones(velocity.sizes["mid_date"])


def _choose_grid(velocities: Sequence[xr.Dataset], like: xr.Dataset | GeoBox | str | None) -> GeoBox:
    """Choose the grid of the result, and warn of the ground that it leaves out."""
    boxes = [grid.geobox_of(velocity) for velocity in velocities]
    if like is None:
        box = _extent.default_grid(velocities)
    elif not isinstance(like, str):
        box = grid.geobox_of(like)
    elif like == "all":
        box = _extent.grid_around(boxes)
    else:
        raise ParameterError("like", rule='must be a dataset, a GeoBox or "all"', value=repr(like))
    _extent.warn_if_cut(boxes, box, is_chosen=like is not None)
    return box


def _number_runs(origins: Sequence[dict[str, Any]], boxes: Sequence[GeoBox]) -> NDArray[np.int64]:
    """Give each velocity a number, such that two runs of the same scenes and ground with different kernels differ."""
    reruns = set()
    for i, j in _copies.find_reruns(origins):
        if _extent.holds(boxes[i], boxes[j]) and _extent.holds(boxes[j], boxes[i]):
            reruns.add((i, j))
    runs: list[int] = []
    for j in range(len(origins)):
        taken = {runs[i] for i in range(j) if (i, j) in reruns}
        runs.append(min(set(range(j + 1)) - taken))
    return np.array(runs, np.int64)


@standard_input(of_run="map", all_pairs=True)
def regrid(velocity: xr.Dataset, like: xr.Dataset | GeoBox, *, when: When = None) -> xr.Dataset:
    """Put one map of a velocity or series on another grid, in memory, so that two maps can be subtracted.

    As in `fuse`, smaller cells are averaged, of larger cells the nearest is taken, and vectors are turned into the
    directions of the other projection. Errors stay those of one cell. `fuse([velocity], like=like)` keeps all pairs.
    Metres of the map are converted to the ground if the projection changes, or if `like` is in metres of the ground.

    Parameters
    ----------
    velocity : xr.Dataset
        velocity, series or single map.
    like : xr.Dataset or GeoBox
        The other grid.
    when : int or str, optional
        Position in time, or a date, month, year or period; None: all times, as in `view.speed_map`.

    Returns
    -------
    xr.Dataset
        `vx`, `vy`, `v` (y, x) and their errors [meter/year]; NaN where the grids do not meet, with a warning if that is
        everywhere. A median over several times has no errors, and a warning says so.
        A run of one glacier also gives `flag`, which distinguishes the cells that the run did not match from gaps.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> own, _ = velocity_cube("100")
    >>> dict(regrid(own, grid.coarsen(grid.geobox_of(own), 2), when=0).sizes)
    {'y': 6, 'x': 6}
    """
    velocity = average_pairs(velocity, when)
    maps = _read_one_map(velocity, when)
    source_box = grid.geobox_of(maps)
    box = grid.geobox_of(like)
    if source_box.crs != box.crs or (isinstance(like, xr.Dataset) and lengths_of(like) == ground.GROUND):
        maps = convert_to_ground(maps)
    _extent.warn_if_disjoint(source_box, box)
    # The map is placed as one pair. That needs errors, which are dropped again if the map has none.
    no_errors = dict.fromkeys(("vx_error", "vy_error"), maps["vx"] * np.nan)
    pair = maps.assign(no_errors | dict(maps)).expand_dims("mid_date")
    one_chunk = ((int(box.shape.y),), (int(box.shape.x),))
    placed = _place_on_grid(pair, box, one_chunk, has_error_maps=True, per_vector=[])
    out = placed[list(maps)].isel(mid_date=0).assign_coords(grid.georeference(box)).compute()
    out["v"] = np.hypot(out["vx"], out["vy"])  # the bits of figures and exports
    for name in out.data_vars:
        out[name].attrs = _attributes(str(name), is_map=True)
    return out.assign_attrs(projection_attribute(box) | lengths_attribute(maps))


def _read_one_map(velocity: xr.Dataset, when: int | None) -> xr.Dataset:
    """Return the map of one time with any errors that it states, or else the median over time."""
    time = time_dimension(velocity)
    errors = []
    if {"vx_error", "vx_error_px"} & set(velocity) and {"vy_error", "vy_error_px"} & set(velocity):
        if when is None and time and velocity.sizes[time] > 1:
            fix = advise("choose a time or a period with {when=}", "pass the {ogive.mean_map} of the pairs")
            log.warning("regrid: the map is the median of %d times, without errors. Fix: %s", velocity.sizes[time], fix)
        else:
            totals = {f"{name}_error": total_error(velocity, name) for name in ("vx", "vy")}
            on_vectors = {name: (0 * velocity["vx"] + error).variable for name, error in totals.items()}
            velocity = with_speed_error(velocity).assign(on_vectors)
            errors = [*totals, "v_error"]
    maps = map_at(velocity, ["vx", "vy", "v", *errors], when=when).assign_attrs(lengths_attribute(velocity))
    return not_asked.add_flag(maps, not_asked.find_cells(velocity)).compute()


def _choose_chunks(first: xr.Dataset, box: GeoBox, pairs: int) -> SpatialChunks:
    """Return the chunks of the first source, made smaller if all `pairs` of one chunk would take too much memory."""
    sizes = {dim: chunks[0] for dim, chunks in first["vx"].variable.chunksizes.items()}
    if not sizes:  # the source is in memory
        sizes = {"y": 64, "x": 64}
    side = max_block_side(pairs, _BLOCK_BYTES)
    steps = tuple(min(sizes[d], side) for d in ("y", "x"))
    y, x = da.core.normalize_chunks(steps, tuple(map(int, box.shape)))
    return y, x


def _state_errors(velocity: xr.Dataset) -> xr.Dataset:
    """Return the velocity with the parts of its errors. Later steps could not derive them, as fusing drops chip sizes.

    A raw optical vector gets a total error: that of its pair, combined with its own smoothing error.
    """
    velocity = add_error_parts(velocity)
    if _list_vector_errors(velocity) or not set(SMOOTHING.variables) <= set(velocity):
        return velocity
    stated = state_registration(velocity)
    totals = {}
    for component, name in zip(("vx", "vy"), SMOOTHING.variables, strict=True):
        smoothing = stated.variables[name].fillna(0)  # type: ignore[no-untyped-call]
        totals[_TOTAL.format(component)] = np.hypot(smoothing, stated.variables[f"{component}_error"])
    return stated.assign(totals)


def _list_vector_errors(velocity: xr.Dataset) -> list[str]:
    """List the errors of single vectors that the result keeps of a source, as patterns of names: "{}_error_px".

    Only corrected pairs and radar, whose errors vary severalfold, keep any. A raw optical vector's error is only its
    noise. Beside sources that state their scatter on stable ground, that vector would get too much weight, and the
    series too narrow an interval.
    """
    patterns = []
    for pattern in (_TOTAL, _ESTIMATE):
        if pattern.format("vx") in velocity and pattern.format("vy") in velocity:
            patterns.append(pattern)
    patterns += [part.variable for part in find_parts(velocity, "pairs") if not part.is_uniform]
    is_corrected = "vx_registration_error" in velocity
    if not patterns or is_corrected:
        return patterns
    fields, _, _ = read_pair_fields(velocity)
    has_radar = np.isin(fields["groups"], RADARS).any()
    return patterns if has_radar else []


def _read_vector_errors(velocity: xr.Dataset, pattern: str) -> dict[str, xr.Variable]:
    """Return one kind of error of single vectors for "vx" and "vy"; NaN where there is no vector.

    A vector that a filter has dropped keeps its error, which must not enter the mean of a larger cell.
    """
    errors = {}
    for name in ("vx", "vy"):
        error = total_error(velocity, name) if pattern == _TOTAL else velocity[pattern.format(name)]
        errors[name] = error.where(velocity[name].variable.notnull()).variable
    return errors


def _place_on_grid(
    velocity: xr.Dataset, box: GeoBox, chunks: SpatialChunks, has_error_maps: bool, per_vector: list[str]
) -> xr.Dataset:
    """Resample one source to the grid `box`, and give it the variables of the result.

    With `has_error_maps`, errors of whole pairs are repeated for every cell. `per_vector` lists the errors of single
    vectors that the result has; they are NaN if this source lacks them.
    """
    source_box = grid.geobox_of(velocity)
    count = velocity.sizes["mid_date"]
    cells = dict(zip(("y", "x"), chunks))
    # 1. Vectors and errors on the grid, in its directions.
    maps = {name: velocity[name].variable for name in ("vx", "vy")}
    errors = {name: split_total(velocity, name)[1].variable for name in ("vx", "vy")}
    if "v_error" in velocity:
        errors["v"] = velocity["v_error"].variable
    vector_errors = {pattern: _read_vector_errors(velocity, pattern) for pattern in _list_vector_errors(velocity)}
    weights = None if source_box == box else Weights(source_box, box)
    if weights is not None:
        maps = {name: weights.apply(values, chunks) for name, values in maps.items()}
        for name, error in errors.items():
            if error.ndim == 3:
                errors[name] = weights.apply(error, chunks)
        for pattern, components in vector_errors.items():
            vector_errors[pattern] = {name: weights.apply(error, chunks) for name, error in components.items()}
    if source_box.crs != box.crs:
        turn = jacobian(source_box, box)
        maps = turn_vectors(maps, turn)
        for pattern, components in vector_errors.items():
            if pattern == _ESTIMATE:  # it has a sign, like a velocity
                vector_errors[pattern] = turn_vectors(components, turn)
            else:
                vector_errors[pattern] = turn_errors(components, turn)
        # One number for a pair is turned as at the middle of the grid.
        middle = turn[:, :, box.shape.y // 2, box.shape.x // 2]
        errors |= turn_errors({name: errors[name] for name in maps}, middle if errors["vx"].ndim == 1 else turn)
    maps = {name: in_blocks(values, cells) for name, values in maps.items()}
    zeros = xr.Variable(AXES, da.zeros((count, *box.shape), np.float32, chunks=(count, *chunks)))
    for pattern in per_vector:
        components = vector_errors.get(pattern, dict.fromkeys(("vx", "vy"), zeros + np.nan))
        maps |= {pattern.format(name): in_blocks(error, cells) for name, error in components.items()}
    if has_error_maps:
        errors = {name: in_blocks(zeros + error, cells) for name, error in errors.items()}
    flag = _place_flags(velocity, maps, weights, chunks)
    # 2. The variables of the result.
    maps["v"] = (maps["vx"] ** 2 + maps["vy"] ** 2) ** 0.5
    variables = {name: values.astype(np.float32) for name, values in maps.items()}
    variables["flag"] = in_blocks(flag, cells)
    variables |= {f"{name}_error": error.astype(np.float32) for name, error in errors.items()}
    return xr.Dataset(variables)


def _read_dates(velocity: xr.Dataset) -> dict[str, NDArray[Any]]:
    """Return the dates and the time span of each pair; middle dates that the source lacks are computed."""
    first = velocity["acquisition_date_img1"].values.astype("M8[ns]")
    last = velocity["acquisition_date_img2"].values.astype("M8[ns]")
    centre = velocity["date_center"].values if "date_center" in velocity.variables else first + (last - first) // 2
    return {
        "mid_date": velocity["mid_date"].values if "mid_date" in velocity.coords else centre,
        "acquisition_date_img1": first,
        "acquisition_date_img2": last,
        "date_center": centre,
        "date_dt": grid.pair_days(velocity).values.astype(np.float32),
    }


def _place_flags(
    velocity: xr.Dataset, maps: dict[str, xr.Variable], weights: Weights | None, chunks: SpatialChunks
) -> xr.Variable:
    """Return the flags of a source on the grid of the result; `weights` is None if both grids are the same.

    If the source has no flags, or its cells are averaged, the flags only say why the resampled `maps` lack a vector.
    """
    if "flag" in velocity and weights is None:
        return velocity["flag"].variable
    if "flag" in velocity and weights is not None and not weights.is_finer:
        flag = weights.apply(velocity["flag"].variable.astype(np.float32), chunks)  # float32 holds every flag exactly
        return flag.fillna(flags.OUTSIDE).astype(np.uint16)  # type: ignore[no-untyped-call, no-any-return]
    covered = np.ones(maps["vx"].shape[1:], np.bool_) if weights is None else weights.covered
    reason = xr.Variable(("y", "x"), np.where(covered, flags.NO_DATA, flags.OUTSIDE).astype(np.uint16))
    reason = reason.chunk(dict(zip(("y", "x"), chunks, strict=True)))
    unmatched = None if weights is None else not_asked.find_cells(velocity)
    if weights is not None and unmatched is not None:
        unmatched = weights.place_mask(unmatched, chunks)
        reason = reason * ~unmatched | unmatched * np.uint16(flags.NOT_ASKED)
    missing: xr.Variable = maps["vx"].isnull() | maps["vy"].isnull()
    return missing * reason


def _place_uniform_parts(velocity: xr.Dataset, box: GeoBox, parts: list[ErrorPart]) -> dict[str, xr.Variable]:
    """Return the variables of the error `parts` that are one number for each pair, turned to the axes of `box`."""
    source_box = grid.geobox_of(velocity)
    placed = dict[str, xr.Variable]()
    for part in parts:
        # A part that the totals of a source do not include is unknown, rather than zero.
        lacking = xr.Variable("mid_date", np.full(velocity.sizes["mid_date"], 0.0 if part.in_totals else np.nan))
        if part is REGISTRATION:
            errors = {name: registration_error(velocity, name).variable for name in ("vx", "vy")}
        else:
            errors = {name: velocity.variables.get(part.variable.format(name), lacking) for name in ("vx", "vy")}
        if source_box.crs != box.crs and len(part.variables) == 2:
            row = box.shape.y // 2
            column = box.shape.x // 2
            middle_cell = box[row : row + 1, column : column + 1]
            errors = turn_errors(errors, jacobian(source_box, middle_cell)[:, :, 0, 0])
        placed |= {part.variable.format(name): error.astype(np.float32) for name, error in errors.items()}
    return placed


def _attributes(name: str, *, is_map: bool) -> dict[str, Any]:
    """Return the attributes of a variable of the result, whatever those of the sources are."""
    mapping = {"grid_mapping": "mapping"} if is_map else {}
    if name == "flag":
        return flags.attributes() | mapping
    if name == "stack_count":
        return {"long_name": "pairs whose correlation surfaces were averaged, 1 = no stack"}
    for part in PARTS:
        if name in part.variables:
            return part.describe(name[:2]) | mapping
    if "_smoothing_" in name:
        return {"units": "meter/year", "long_name": f"{name[3:].replace('_', ' ')} of {name[:2]}", **mapping}
    if name.endswith(("_error", "_error_px")):
        return {"units": "meter/year", "long_name": f"error of {name[:2]}, 1 sigma of one vector", **mapping}
    known = ATTRIBUTES if is_map else PAIR_ATTRIBUTES
    return known.get(name, {}) | mapping


def _read_codes(velocity: xr.Dataset, name: str, count: int) -> NDArray[Any]:
    """Return a label of each pair, such as its satellite, as text; "" if the source lacks the variable."""
    given = velocity[name].values if name in velocity.variables else np.full(count, "")
    return given.astype(object).astype(str).astype(object)


def _read_ids(velocity: xr.Dataset, name: str, count: int) -> da.Array:
    """Return image ids as a lazy array, because those of large cubes take long to read."""
    given = velocity[name].data if name in velocity.variables else np.full(count, "", object)
    ids: da.Array = da.asarray(given, chunks=(count,)).astype(object).rechunk(-1)
    return ids
