"""`mean_map`: read the pairs in blocks, run the estimator of `_mean_fit` on them, and build the dataset."""

import zlib
from collections.abc import Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..clean._correlation import Correlation, assume_correlation, read_correlation
from ..clean._error_parts import add_error_parts
from ..clean._geometry import list_jumps, read_geometries
from ..clean._pixel_sizes import split_by_pixel
from ..clean._scales import scales_of
from ..clean._sunlight import is_sunlit
from ..core import grid
from ..core._attrs import RATE, map_attributes
from ..core._chunks import merge_time_chunks, reduce_in_batches
from ..core._datasets import standard_input
from ..core._runtime.cores import use_cores
from ..core._velocity import not_asked
from ..core._velocity.baselines import baselines_of
from ..core._velocity.corrections import GAIN_ERROR, GLACIER, OFFSET, drop_vectors, undo_corrections
from ..core._velocity.error_parts import COMMON, REGISTRATION, STUCK
from ..core._velocity.rock_check import MAP_CHECK, STILL_GROUND
from ..core._velocity.vector_errors import total_error
from ..core.ground import LENGTHS
from ..core.provenance import MAP_FIT, correction_attributes, record
from ..errors import enough_memory
from ._coarse_pairs import COARSE_STUCK, STUCK_ATTRIBUTES, find_coarse_long, find_stuck_cells
from ._image_offsets import describe_offsets, find_offsets, find_uncorrected, read_common_error
from ._mean_fit.blocks import CellFitter, Layers
from ._mean_fit.model import FIT, Fits, Indices, Priors, make_empty_fits
from ._mean_fit.neighbours import RADIUS_CELLS
from ._mean_fit.pairs import describe_pairs
from ._mean_fit.passes import REACH_CELLS, Ground, Remark, Variables, estimate_map
from ._mean_fit.shared import Sample, estimate_shared, renumber
from ._on_rock import STILL_ATTRIBUTES, check_and_widen_map
from ._outlines import OUTLINE, draw_sample, number_outlines
from ._pace.curve import Pace, describe_paces, read_paces
from ._pairs import read_pair_fields, split_pair_errors
from ._smoothing import read_smoothing

_COMPONENTS = ("vx", "vy")
_MAX_LOADED_VECTORS = 2**22
"""A cube of up to this many vectors is read once, and stays in memory: 150 MB."""
_MAX_STRIP_CELLS = 2**19
"""The number of cells that are estimated at once; each takes some 600 bytes."""
_MONTHS = "january february march april may june july august september october november december"
_ERROR_LONG_NAMES = {
    "error": "error of {}, 1 sigma",
    "common_error": COMMON.long_name,
    "smoothing_error": "part of {}_error from the smoothing by chips and among neighbours",
    "stuck_error": STUCK.long_name,
}
VARIABLES: dict[str, dict[str, Any]] = {
    **{name: map_attributes(name) for name in ("vx", "vy", "v")},
    **{
        f"{component}_{part}": {**RATE, "long_name": long_name.format(component)}
        for part, long_name in _ERROR_LONG_NAMES.items()
        for component in _COMPONENTS
    },
    "v_error": {**RATE, "long_name": _ERROR_LONG_NAMES["error"].format("v")},
    "count": {"units": "1", "long_name": "number of good pairs"},
    "stuck_count": {"units": "1", "long_name": "number of pairs that matched relief which stays in place"},
    "short_days": {"units": "day", "long_name": "baseline below which pairs are short, and judge the longer ones"},
    "months": {
        "long_name": "months of the year that good pairs cover",
        "flag_masks": 1 << np.arange(12, dtype=np.uint16),
        "flag_meanings": _MONTHS,
    },
    "flag": flags.attributes(),
    "quality": {
        "long_name": "remarks on the value",
        "flag_masks": np.array(list(Remark), np.uint8),
        "flag_meanings": " ".join(str(bit.name).lower() for bit in Remark),
    },
    OUTLINE: {"long_name": "number of the cell's pace in the attribute paces, from 1; 0 = none"},
    "pace_gain": {"units": "1", "long_name": "how far the cell follows the pace: 1 = wholly, 0 = it is steady"},
    GAIN_ERROR: {"units": "1", "long_name": "error of pace_gain, 1 sigma"},
}
"""The attributes of the variables that every mean map has."""
GLACIER_ATTRIBUTES = {"long_name": "number of the cell's outline, from 1 for the largest; 0 = no ice"}


class _Survey(NamedTuple):
    """A summary of each cell (y, x) over all pairs: how many vectors it has, and why it may have none."""

    gap_flag: NDArray[np.uint16]
    """The flag that explains a gap better than "too few pairs" does; 0 if there is none."""
    n_vectors: NDArray[np.int64]
    """The number of pairs with a vector."""


@enough_memory("mean_map")
@standard_input(directions="warn", velocity="pairs")
def mean_map(velocity: xr.Dataset, *, ice: Any = None) -> xr.Dataset:
    """Estimate the mean velocity from the first image to the last, from all pairs at once.

    Long pairs that have matched relief which stays in place are recognised by the short ones, and left out. The offsets
    of images that no stable ground has corrected are removed. Cells with noisy pairs draw on their neighbours.
    Where the cells of a glacier clearly speed up and slow down together, each pair is judged by that *pace*.
    If `correct.stable_ground` has corrected the pairs, the errors are widened until 95 % of that ground is inside.

    Parameters
    ----------
    velocity : xr.Dataset
        Filtered pairs with errors, as for `invert`. They are read now, block by block. Those that `apply_mean_map` has
        corrected count as they were measured, so the pairs of a run give its map again.
    ice : mask or outlines, optional
        Neighbours share nothing across its edge, and outside it a long pair that shows no motion is believed.
        Each polygon, or each connected piece of a mask, gets a pace of its own. Without it, the whole map has one.
        Default: the outlines that the pairs carry from their first map.

    Returns
    -------
    xr.Dataset
        dims (y, x), in memory: `vx`, `vy`, `v` and their errors [meter/year]; the parts `vx_common_error`,
        `vx_smoothing_error`, `vx_stuck_error` and those of `vy`; `count` of good pairs, their `months`, and
        `stuck_count`; `short_days`, the baseline below which the cell's pairs count as short.
        `flag` is INTERPOLATED where a value rests on neighbours alone, and tells why a cell has none.
        `quality` marks means of one season (`seasonal`) or with unseen months (`some_years`), ice that reads zero
        although it may move (`maybe_stuck`), and values far from their own shortest pairs (`contradicted`).
        `outline` numbers the paces, which `read_pace` lists, and `pace_gain`
        tells how far a cell follows its pace. With outlines, `glacier` numbers them.
        `still_ground` marks the cells of the check on stable ground, and the attribute `map_on_rock` has its result.
        With several sizes of pixels, `coarse_stuck` marks where the coarser long pairs read too slow beside the finest,
        and were left out.

    Raises
    ------
    ParameterError
        As `invert`: no errors, no pair, or image 2 not later than image 1.
    MaskError, GridError
        The outlines cover no cell, or the mask is on another grid.

    Notes
    -----
    A value depends on the pairs within 8 cells, and on a fixed sample of cells that gives offsets and paces; never on
    chunks. An error also depends on all stable ground. Where only pairs of one season saw the ice, it includes 15 % of
    the speed for other seasons.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> mean = mean_map(velocity_cube("100")[0])
    >>> mean["v"].dims, mean.attrs["time_coverage_start"][:4]
    (('y', 'x'), '2017')
    """
    read_pair_fields(velocity)  # refuses pairs without dates
    if ice is None:
        ice = _read_carried_ice(velocity)
    velocity = undo_corrections(velocity)
    if find_coarse_long(velocity).any():
        mean = _estimate_mean_of_several_pixel_sizes(velocity, ice)
    else:
        mean = _estimate_mean(velocity, ice)
    has_stuck = any(bool(mean[name].any()) for name in ("stuck_count", COARSE_STUCK) if name in mean)
    findings = summarize_findings(find_offsets(velocity, mean), read_paces(mean.attrs), has_stuck=has_stuck)
    ice_crc = None if ice is None else zlib.crc32((mean[GLACIER].values > 0).tobytes())
    return record(mean, MAP_FIT, ice_crc=ice_crc, **findings)


def summarize_findings(offsets: Mapping[str, xr.Variable], paces: Iterable[Pace], *, has_stuck: bool) -> dict[str, Any]:
    """Count the pairs with an offset and the trusted paces, for the provenance of a step."""
    n_shifted = 0
    if offsets:
        is_shifted = np.any([offsets[OFFSET.format(name)].values for name in _COMPONENTS], 0)
        n_shifted = int(np.sum(is_shifted))
    return {"offsets": n_shifted, "paces": sum(pace.trust > 0 for pace in paces), "stuck": has_stuck}


def _read_carried_ice(velocity: xr.Dataset) -> xr.DataArray | None:
    """Return the mask of the outlines that corrected pairs carry; None if they carry none."""
    if GLACIER not in velocity:
        return None
    numbers = np.nan_to_num(velocity[GLACIER].values).astype(np.intp)
    if not numbers.any():
        return None
    coords = _read_map_coordinates(velocity) | {OUTLINE: xr.Variable(("y", "x"), numbers)}
    return xr.DataArray(numbers > 0, coords, ("y", "x"))


def _read_map_coordinates(velocity: xr.Dataset) -> dict[str, xr.Variable]:
    """Return `y`, `x` and `mapping`, as far as the pairs have them."""
    return {name: velocity.variables[name] for name in ("y", "x", "mapping") if name in velocity.variables}


def _estimate_mean_of_several_pixel_sizes(velocity: xr.Dataset, ice: Any) -> xr.Dataset:
    """Return the mean map of several sensors, without coarse long pairs where they read slower than the finest."""
    finest_mean = _estimate_mean(split_by_pixel(velocity)[0], ice)
    is_stuck = find_stuck_cells(velocity, finest_mean)
    stuck = xr.Variable(("y", "x"), is_stuck.astype(np.uint8), {**STUCK_ATTRIBUTES, "grid_mapping": "mapping"})
    is_dropped = velocity.variables["vx"].notnull() & find_coarse_long(velocity) & (stuck == 1)
    return _estimate_mean(drop_vectors(velocity, is_dropped), ice).assign({COARSE_STUCK: stuck})


@use_cores()
def _estimate_mean(velocity: xr.Dataset, ice: Any) -> xr.Dataset:
    """Return the mean map of pairs without corrections; `ice` is as in `mean_map`."""
    fields, t1, t2 = read_pair_fields(velocity)
    glacier = number_outlines(ice, velocity)
    scales = scales_of(velocity)
    pairs = add_error_parts(velocity)
    # The pairs are fitted in the order of their dates, so that no sum depends on the order of the store.
    order = np.lexsort([t2, t1])
    layers = _collect_layers(pairs)
    if layers["vx"].size <= _MAX_LOADED_VECTORS:
        layers = layers.compute()
    survey = _survey_cells(layers)
    fitter = _make_fitter(pairs, order, scales.pixel)

    # 1. A sample of cells gives the offsets and the paces.
    is_free = find_uncorrected(pairs)[order] & survey.n_vectors.any()
    needs_offsets = bool(is_free.any())
    (rows, columns), sample_outline = draw_sample(glacier, survey.n_vectors > 0, len(order), for_offsets=needs_offsets)
    vectors = fitter.read_vectors(_read_sample(layers, order, rows, columns))
    position = np.asarray(columns + 1j * rows, np.complex128) * (scales.cell / scales.pixel)
    sample = Sample(vectors, sample_outline, position)
    offsets, paces = estimate_shared(sample, fitter.pairs, _select_fields(fields, order), is_free, scales.pixel)
    fitter = replace(fitter, pairs=offsets.pairs, offsets=offsets.velocity)
    outline = renumber(glacier, list(paces))

    # 2. All cells are fitted.
    correlation = read_correlation(velocity.attrs) or assume_correlation(scales, scales.cell)
    ground = Ground(
        glacier > 0,
        scales.cell,
        scales.pixel,
        correlation,
        outline=outline,
        paces=tuple(paces.values()),
        counts_gaps=True,
    )
    maps = _estimate_in_strips(layers, order, fitter, ground)
    maps[OUTLINE] = np.where(np.isfinite(maps["v"]), outline, 0).astype(np.uint16)
    _mark_gaps(maps, survey)

    # 3. The stable ground shows whether the errors are large enough.
    check = check_and_widen_map(maps, velocity, is_ice=(glacier > 0) & (ice is not None))

    # 4. The arrays become a dataset.
    attrs = _describe_map(velocity, t1.min(), t2.max(), correlation, scales.cell)
    if needs_offsets:
        attrs |= describe_offsets(offsets, pairs, order)
    attrs |= describe_paces(_add_sizes(paces.values(), maps))
    attrs["provenance"] = velocity.attrs.get("provenance", "{}")
    variables = {name: _label_map(maps[name], variable_attrs) for name, variable_attrs in VARIABLES.items()}
    mean = xr.Dataset(variables, _read_map_coordinates(velocity), attrs)
    if check is not None:
        mean[STILL_GROUND] = _label_map(maps[STILL_GROUND], STILL_ATTRIBUTES)
        mean.attrs[MAP_CHECK] = check.to_json()
    if ice is not None:
        numbers = np.minimum(glacier, np.iinfo(np.uint16).max).astype(np.uint16)
        mean[GLACIER] = _label_map(numbers, GLACIER_ATTRIBUTES)
    return mean


def _label_map(values: NDArray[Any], attrs: Mapping[str, Any]) -> xr.Variable:
    """Return an array (y, x) as a variable with these attributes and a grid mapping."""
    return xr.Variable(("y", "x"), values, {**attrs, "grid_mapping": "mapping"})


def _describe_map(
    velocity: xr.Dataset, start: np.datetime64, end: np.datetime64, correlation: Correlation, cell: float
) -> dict[str, Any]:
    """Return the attributes of a mean map that do not depend on its fit. `cell` is the side of a cell [m]."""
    return {
        "Conventions": "CF-1.11",
        "title": "Glacier surface velocity, mean map",
        "kind": "mosaic",
        "schema_version": grid.SCHEMA_VERSION,
        "time_coverage_start": pd.Timestamp(start).isoformat(timespec="seconds"),
        "time_coverage_end": pd.Timestamp(end).isoformat(timespec="seconds"),
        "year_length_days": grid.YEAR_DAYS,
        **{name: velocity.attrs[name] for name in (LENGTHS, "projection") if name in velocity.attrs},
        **correction_attributes(velocity),
        **pool_correlation(correlation, cell).attributes(),
    }


def pool_correlation(correlation: Correlation, cell: float) -> Correlation:
    """Return the correlation in a mean map from that in its pairs: cells with shared neighbours act as larger chips."""
    return correlation._replace(chip=correlation.chip + RADIUS_CELLS * cell)


def _mark_gaps(maps: Variables, survey: _Survey) -> None:
    """Clear the cells that must have no value, and flag gaps with the reason that `survey` gives. Changes `maps`."""
    # Cells that were not asked for, and water beyond a front, borrow nothing from their neighbours.
    is_water = (survey.gap_flag == flags.BEYOND_FRONT) & (survey.n_vectors == 0)
    is_excluded = (survey.gap_flag == flags.NOT_ASKED) | is_water
    for values in maps.values():
        values[is_excluded] = np.nan if values.dtype.kind == "f" else 0
    has_better_reason = (maps["flag"] == flags.TOO_FEW_PAIRS) & (survey.gap_flag != 0)
    maps["flag"] = np.where(is_excluded | has_better_reason, survey.gap_flag, maps["flag"])


def _collect_layers(velocity: xr.Dataset) -> xr.Dataset:
    """Collect the velocities, errors and flags that the fit reads, on (mid_date, y, x); errors may lack y and x."""
    layers = {name: velocity[name] for name in _COMPONENTS}
    layers |= {f"{name}_error": total_error(velocity, name) for name in _COMPONENTS}
    smoothing_names = ("vx_smoothing_error", "vy_smoothing_error", "vx_smoothing_estimate", "vy_smoothing_estimate")
    layers |= dict(zip(smoothing_names, read_smoothing(velocity), strict=False))  # all or none
    if baselines_of(velocity) is not None:
        layers["flag"] = velocity["flag"]
    dims = ("mid_date", "y", "x")
    return xr.Dataset({name: layer.variable.transpose(*dims, missing_dims="ignore") for name, layer in layers.items()})


def _survey_cells(layers: xr.Dataset) -> _Survey:
    """Count the vectors of each cell, and find why it may have none. Of several reasons, the first listed counts."""
    flag = layers.get("flag", xr.zeros_like(layers["vx"], np.uint16))
    reasons = {
        flags.TOO_NARROW: flags.has(flag, flags.TOO_NARROW).any("mid_date"),
        flags.BEYOND_FRONT: flags.has(flag, flags.BEYOND_FRONT).any("mid_date"),
        flags.OUTSIDE: flags.has(flag, flags.OUTSIDE).all("mid_date"),
        flags.NOT_ASKED: not_asked.find_in_flags(flag, "mid_date"),
    }
    # As one dataset, the maps are computed in one pass over the pairs.
    maps = xr.Dataset({**reasons, "count": layers["vx"].count("mid_date")}).compute()
    gap_flag = np.select([maps[reason].values for reason in reasons], list(reasons))
    return _Survey(gap_flag.astype(np.uint16), maps["count"].values)


def _make_fitter(velocity: xr.Dataset, order: Indices, pixel: float) -> CellFitter:
    """Build the `CellFitter` from the dates and stated errors of the pairs, sorted by `order`."""
    fields = read_pair_fields(velocity)[0]
    common_error = read_common_error(velocity)
    jumps = list_jumps(read_geometries(velocity), fields["t2"] - fields["t1"])
    stated = dict(velocity.variables) | dict(zip(REGISTRATION.variables, common_error, strict=True))
    image_error, lasting_errors = split_pair_errors(stated, len(order))
    # The jumps between geometries are shared by groups of pairs, so they leave the error of the single pair.
    registration = np.sqrt(np.maximum(image_error**2 - (jumps**2).sum(0), 0))
    pairs = describe_pairs(fields, registration, np.vstack([jumps, lasting_errors]), is_radar=~is_sunlit(velocity))
    return CellFitter(pairs, common_error, np.zeros(len(order), np.complex64), pixel).select(order)


def _read_sample(layers: xr.Dataset, order: Indices, rows: Indices, columns: Indices) -> Layers:
    """Return the layers of some cells, with the pairs in this order."""
    sample = layers.isel(y=xr.Variable("cell", rows), x=xr.Variable("cell", columns)).compute()
    arrays = {}
    for name, layer in sample.items():
        values = layer.transpose("mid_date", ...).values.reshape(len(order), -1)
        arrays[str(name)] = np.broadcast_to(values[order], (len(order), len(rows)))
    return arrays


def _select_fields(fields: dict[str, Any], order: Indices) -> dict[str, Any]:
    """Return the fields of `read_pair_fields` with the pairs in this order."""
    return {name: values[order] if isinstance(values, np.ndarray) else values for name, values in fields.items()}


def _add_sizes(paces: Iterable[Pace], maps: Variables) -> list[Pace]:
    """Return the paces with the number and the mean speed of their cells."""
    sized = []
    for number, pace in enumerate(paces, start=1):
        speeds = maps["v"][maps[OUTLINE] == number]
        mean_speed = float(speeds.sum(dtype=np.float64)) / max(speeds.size, 1)
        sized.append(replace(pace, cells=speeds.size, speed=round(mean_speed, 3)))
    return sized


def _estimate_in_strips(layers: xr.Dataset, order: Indices, fitter: CellFitter, ground: Ground) -> Variables:
    """Estimate the variables of the map in overlapping strips of rows, and join the strips."""
    height, width = ground.is_ice.shape
    outline = np.broadcast_to(ground.outline, (height, width))
    n_rows = max(_MAX_STRIP_CELLS // width, REACH_CELLS)
    strips = []
    for start in range(0, height, n_rows):
        with_halo = slice(max(start - REACH_CELLS, 0), start + n_rows + REACH_CELLS)
        fit_map = partial(_fit_blocks, layers.isel(y=with_halo), order, fitter)
        maps = estimate_map(fit_map, ground._replace(is_ice=ground.is_ice[with_halo], outline=outline[with_halo]))
        n_above = start - with_halo.start
        strips.append({name: values[n_above : n_above + n_rows] for name, values in maps.items()})
    return {name: np.concatenate([strip[name] for strip in strips]) for name in strips[0]}


def _fit_blocks(layers: xr.Dataset, order: Indices, fitter: CellFitter, priors: Priors, *, short_only: bool) -> Fits:
    """Fit all cells (y, x), one batch of blocks after another; see `passes.FitMap`."""
    chosen = np.flatnonzero(fitter.pairs.may_be_short) if short_only else np.arange(len(order))
    if not chosen.size:
        return make_empty_fits(priors.shape)
    names = [str(name) for name in layers]
    fit_block = partial(_fit_block, names=names, indices=order[chosen], fitter=fitter.select(chosen))

    def fit_lazily(part: xr.Dataset) -> xr.Dataset:
        fits = xr.apply_ufunc(
            fit_block,
            part["priors"],
            *(merge_time_chunks(part[name], "mid_date") for name in names),
            input_core_dims=[[]] + [["mid_date"]] * len(names),
            dask="parallelized",
            # Given only a dtype, Dask would try to cast the records of the priors to it.
            dask_gufunc_kwargs={"meta": np.empty((0, 0), FIT)},
        )
        return xr.Dataset({"fits": fits})

    with_priors = layers.assign(priors=(("y", "x"), priors))
    return reduce_in_batches(with_priors, "mid_date", fit_lazily)["fits"].values


def _fit_block(priors: Priors, *arrays: NDArray[Any], names: list[str], indices: Indices, fitter: CellFitter) -> Fits:
    """Fit a block to the pairs at `indices`. The arrays have these names, and broadcast to (y, x, pairs)."""
    layers = {}
    for name, array in zip(names, arrays, strict=True):
        values = np.moveaxis(array, -1, 0)[indices].reshape(len(indices), -1)
        layers[name] = np.broadcast_to(values, (len(indices), priors.size))
    return fitter(layers, priors.ravel()).reshape(priors.shape)
