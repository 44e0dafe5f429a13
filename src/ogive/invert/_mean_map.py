"""`mean_map`: read the pairs in blocks, run the estimator of `_mean_fit` on them, and build the dataset."""

import zlib
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from .._advice import advise
from ..clean._error_parts import add_error_parts
from ..clean._geometry import list_jumps, read_geometries
from ..clean._pixel_sizes import split_by_pixel
from ..clean._scales import scales_of
from ..clean._smoothing import measure_blend, measure_window
from ..clean._sunlight import is_sunlit
from ..core import provenance
from ..core._columns import is_in_columns, read_in_columns
from ..core._datasets import standard_input
from ..core._datasets.when import When
from ..core._inputs.arguments import accepts_text
from ..core._runtime.cores import use_cores
from ..core._velocity import not_asked
from ..core._velocity.baselines import has_vector_flags, is_screened
from ..core._velocity.corrections import OFFSET, PACES, drop_vectors, has_raw_paths, read_findings
from ..core._velocity.error_parts import PARALLAX, REGISTRATION
from ..core._velocity.map_variables import COARSE_STUCK, GLACIER, MAP_VARIABLES, PACE_ID, fill_gaps
from ..core._velocity.period import read_period
from ..core._velocity.rock_check import MAP_CHECK, STABLE_GROUND
from ..core._velocity.vector_errors import total_error
from ..cube._narrow import find_narrow, measure_square_chips
from ..errors import ParameterError, enough_memory
from ._carried_map import inherit_doubts, read_carried_ice, read_carried_map
from ._coarse_pairs import find_coarse_long, find_stuck_cells
from ._image_offsets import describe_offsets, find_offsets, find_uncorrected, read_common_error
from ._map_dataset import build_map, choose_correlation, label_map
from ._map_tasks import fit_blocks
from ._mean_fit.blocks import CellFitter, Layers
from ._mean_fit.margins import find_margins
from ._mean_fit.model import Fits, Indices, Mask
from ._mean_fit.pairs import describe_pairs
from ._mean_fit.passes import Ground, PeriodErrors, Variables, estimate_map
from ._mean_fit.patterns import choose_rock_cells, estimate_patterns
from ._mean_fit.period import restrict_to_period
from ._mean_fit.shared import Sample, estimate_shared, renumber
from ._on_rock import check_and_widen_map
from ._outlines import MIN_CELLS, draw_sample, number_outlines
from ._pace.curve import Pace, describe_paces, read_paces
from ._pairs import read_pair_fields, split_pair_errors, to_epoch_days
from ._smoothing import read_smoothing
from ._timed_map import map_time

_COMPONENTS = ("vx", "vy")
_MAX_LOADED_VECTORS = 2**22
"""A computed cube of up to this many vectors stays in memory, so that it is computed only once: 150 MB."""
_MAX_STRIP_CELLS = 2**19
"""The number of cells that are estimated at once; each takes some 600 bytes."""


class _Survey(NamedTuple):
    """A summary of each cell (y, x) over all pairs: how many vectors it has, and why it may have none."""

    gap_flag: NDArray[np.uint16]
    """The flag that explains a gap better than "too few pairs" does; 0 if there is none."""
    n_vectors: NDArray[np.int64]
    """The number of pairs with a vector."""


@enough_memory("mean_map")
@accepts_text
def mean_map(velocity: xr.Dataset, *, ice: Any = None, when: When = None) -> xr.Dataset:
    """Estimate the mean velocity from the first image to the last, from all pairs at once.

    Long pairs that have matched standing relief are recognised by the short ones, and left out. The offsets
    of images that no stable ground has corrected are removed, if at least 25 cells have vectors. Their steady drift
    follows from the rule that ice does not flow through its outline.
    Cells with noisy pairs draw on their neighbours.
    Where the cells of a glacier clearly speed up and slow down together, each pair is judged by that *pace*.
    If `correct.stable_ground` has corrected the pairs, the errors are widened until 95 % of that ground is inside.
    In ogive's own matches, each vector is moved from the middle of its path to its cell.
    The pairs of a run that has borrowed scenes give the mean of its own years.

    Parameters
    ----------
    velocity : xr.Dataset
        Filtered pairs with errors, as for `invert`. They are read now, block by block.
        The pairs of a run, or of `apply_mean_map`, give the map that they carry, also after cells were cropped or
        masked. After any other change, their present vectors are fitted. No offset is then estimated again, and the
        errors and marks for stuck pairs stay.
    ice : mask or outlines, optional
        Neighbours share nothing across its edge, and outside it a long pair that shows no motion is believed.
        Each polygon, or each connected piece of a mask, gets a pace of its own. Without it, the whole map has one.
        Default: the outlines that the pairs carry from their first map.
    when : int or str, optional
        A month, year, period, date or position. The result is then the map that figures and exports show for that
        time: the mean of a series' windows, with velocities, total errors, `count`, `flag` and `quality`.
        `velocity` may be a series or a run; pairs are inverted first.

    Returns
    -------
    xr.Dataset
        dims (y, x), in memory: `vx`, `vy`, `v` and their errors [meter/year]; the parts `vx_common_error`,
        `vx_smoothing_error`, `vx_stuck_error` and those of `vy`; `count` of good pairs, their `months`, and
        `stuck_count`; `short_days`, the baseline below which the cell's pairs count as short.
        `flag` is INTERPOLATED where a value rests on neighbours alone, and tells why a cell has none.
        `quality` marks means of one season (`seasonal`) or with unseen months (`some_years`), ice that reads zero
        although it may move (`maybe_stuck`), and values far from their own shortest pairs (`contradicted`).
        `pace_id` numbers the paces, which `read_pace` lists, and `pace_gain`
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
    A value depends on the pairs within 10 cells, on a fixed sample of cells that gives offsets and paces, and on one of
    the stable ground that weights the pairs; never on chunks. An error also depends on all stable ground. Where only
    pairs of one season saw the ice, it includes 15 % of the speed for other seasons, unless the pace covers them.

    **Short pairs.** The pairs of a cell are tested in groups of similar baselines, the shortest first, up to 146 days.

    1. Most pairs so far must differ from their median by less than half the speed, and move by a quarter of a pixel.
       Together they must show this motion by 5 sigma.
    2. Each pair of the next group is compared with the shorter pairs within its dates. If a quarter of the group moves
       less than half as far, its baseline becomes `short_days`. This takes three shorter pairs from at least four
       images, because fewer may have followed a shadow.
    3. Pairs beyond that limit are expected to be stuck as often as annual pairs, which is in up to 90 % of cases.

    A cell is `contradicted` if its value differs from that of its shortest pairs by half the higher speed and by
    3 sigma. Two pairs that agree are enough. So is one, if it moves by a pixel and ice within four cells moves alike.
    If the cell's value is the slower of the two, it is also `maybe_stuck`.

    **Smoothing.** Adjacent cells are expected to differ by a strain rate of 0.07 per year times the side of a cell,
    plus 15 % of the higher speed. Noisy ice beside cells that are `maybe_stuck` can therefore read too slow.

    **Paths.** The correction is at most 25 % of a vector, and a quarter of it counts as error. If the middle of the
    path lies within the cell, or a gap hides the gradient, the whole bias counts as error instead.

    **Borrowed scenes.** Most years are expected to differ from the next by 10 %, one in five by 50 %, and one in twenty
    by a surge. If a year has only one or two pairs of its own, stuck pairs with borrowed scenes can go unnoticed.
    Methods of `invert` that use no pace, such as "ticoi", leave the borrowed scenes out.

    **Very slow ground.** Ice of a few meter/year reads zero, within its error, if nearly all long pairs are stuck.
    Without outlines, noisy short pairs can give rock a speed, though not a significant one.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> mean = mean_map(velocity_cube("100")[0])
    >>> mean["v"].dims, mean.attrs["time_coverage_start"][:4]
    (('y', 'x'), '2017')
    """
    if when is None and isinstance(velocity, xr.Dataset) and "time" in velocity.dims:
        fix = advise("name the period of a series, as in {when='2017/2018'}")
        raise ParameterError("velocity", rule="needs pairs along mid_date", value=dict(velocity.sizes), fix=fix)
    if when is None:
        return _map_pairs(velocity, ice=ice)
    if ice is not None:
        fix = advise("leave the outlines out", "pass them to {ogive.apply_mean_map} first")
        raise ParameterError("ice", rule="only serves the map of all pairs, and when is given", fix=fix)
    return map_time(velocity, when=when)


@standard_input(directions="warn", velocity="pairs", all_pairs=True)
def _map_pairs(velocity: xr.Dataset, *, ice: Any) -> xr.Dataset:
    """Return the map that pairs carry, or else fit one."""
    read_pair_fields(velocity)  # refuses pairs without dates
    if ice is None:
        ice = read_carried_ice(velocity)
    glacier = None if ice is None else number_outlines(ice, velocity)
    carried = read_carried_map(velocity, glacier)
    if carried is not None:
        findings = {name: velocity.attrs[name] for name in (PACES, MAP_CHECK) if name in velocity.attrs}
        mean = build_map(carried, velocity, findings)
    elif find_coarse_long(velocity).any():
        mean = _estimate_mean_of_several_pixel_sizes(velocity, ice)
    else:
        mean = _estimate_mean(velocity, ice)
    return _record_fit(mean, velocity)


def _record_fit(mean: xr.Dataset, velocity: xr.Dataset) -> xr.Dataset:
    """Record the fit in the map's provenance. It includes the findings of a map that has corrected the pairs."""
    has_stuck = any(bool(mean[name].any()) for name in ("stuck_count", COARSE_STUCK) if name in mean)
    findings = summarize_findings(velocity, find_offsets(velocity, mean), read_paces(mean.attrs), has_stuck=has_stuck)
    if _can_correct_paths(velocity):
        findings["paths"] = True
    ice_crc = zlib.crc32((mean[GLACIER].values > 0).tobytes()) if GLACIER in mean else None
    if read_findings(mean) is not None:
        mean = provenance.remove_step(mean, provenance.MAP_STEP)
    return provenance.record(mean, provenance.MAP_FIT, ice_crc=ice_crc, **findings)


def summarize_findings(
    velocity: xr.Dataset, offsets: Mapping[str, xr.Variable], paces: Iterable[Pace], *, has_stuck: bool
) -> dict[str, Any]:
    """Count the pairs, those with an offset, and the trusted paces, for the provenance of a step.

    The offsets and stuck vectors that an earlier map has removed from `velocity` count, too.
    """
    earlier = read_findings(velocity) or {}
    n_pairs = velocity.sizes["mid_date"]
    n_earlier = min(earlier.get("offsets", 0), n_pairs)
    if OFFSET.format("vx") in velocity:
        n_earlier = _count_shifted(velocity.variables)
    return {
        "pairs": n_pairs,
        "offsets": n_earlier + (_count_shifted(offsets) if offsets else 0),
        "paces": sum(pace.trust > 0 for pace in paces),
        "stuck": has_stuck or bool(earlier.get("stuck")),
        **({"paths": True} if earlier.get("paths") else {}),
    }


def _can_correct_paths(velocity: xr.Dataset) -> bool:
    """Test whether pairs lack the correction for their paths, and lie on the regular grid that it needs."""
    if not has_raw_paths(velocity):
        return False
    steps = np.concatenate([np.diff(velocity["x"].values), -np.diff(velocity["y"].values)])
    return bool(steps.size and steps[0] > 0 and np.allclose(steps, steps[0], rtol=1e-3))


def _count_shifted(offsets: Mapping[Any, xr.Variable]) -> int:
    """Count the pairs with an offset."""
    components = [np.nan_to_num(offsets[OFFSET.format(name)].values) for name in _COMPONENTS]
    return int(np.any(components, 0).sum())


def _estimate_mean_of_several_pixel_sizes(velocity: xr.Dataset, ice: Any) -> xr.Dataset:
    """Return the mean map of several sensors, without coarse long pairs where they read slower than the finest."""
    finest_mean = _estimate_mean(split_by_pixel(velocity)[0], ice)
    is_stuck = find_stuck_cells(velocity, finest_mean)
    stuck = label_map(COARSE_STUCK, is_stuck.astype(np.uint8))
    is_dropped = velocity.variables["vx"].notnull() & find_coarse_long(velocity) & (stuck == 1)
    return _estimate_mean(drop_vectors(velocity, is_dropped), ice).assign({COARSE_STUCK: stuck})


@use_cores()
def _estimate_mean(velocity: xr.Dataset, ice: Any) -> xr.Dataset:
    """Fit the mean map to the vectors of these pairs; `ice` is as in `mean_map`."""
    fields, t1, t2 = read_pair_fields(velocity)
    glacier = number_outlines(ice, velocity)
    scales = scales_of(velocity)
    pairs = add_error_parts(velocity)
    # The pairs are fitted in the order of their dates, so that no sum depends on the order of the store.
    order = np.lexsort([t2, t1])
    layers = _collect_layers(pairs)
    # Whole maps and samples are read in the store's blocks, and the cells are fitted in columns.
    columns = read_in_columns(velocity)
    in_columns = is_in_columns(columns.variables["vx"])
    if not in_columns and layers["vx"].size <= _MAX_LOADED_VECTORS:
        layers = layers.compute()
    survey = _survey_cells(layers)
    fitter = _make_fitter(pairs, order, scales.pixel)
    is_ice = (glacier > 0) & (ice is not None)

    # 1. A sample of the rock shows which pairs err together. Another sample gives the offsets and the paces.
    if STABLE_GROUND in velocity:
        rock = choose_rock_cells((velocity[STABLE_GROUND].transpose("y", "x").values == 1) & ~is_ice)
        patterns = estimate_patterns(fitter.read_vectors(_read_sample(layers, order, *rock)), fitter.pairs.years)
        fitter = replace(fitter, pairs=fitter.pairs.assign_patterns(patterns))
    # A few cells cannot tell an offset from a change of speed.
    is_free = find_uncorrected(pairs)[order] & (np.count_nonzero(survey.n_vectors) >= MIN_CELLS)
    needs_offsets = bool(is_free.any())
    sampled, sample_outline = draw_sample(glacier, survey.n_vectors > 0, len(order), for_offsets=needs_offsets)
    vectors = fitter.read_vectors(_read_sample(layers, order, *sampled))
    position = np.asarray(sampled[1] + 1j * sampled[0], np.complex128) * (scales.cell / scales.pixel)
    inward = find_margins(is_ice & needs_offsets, survey.gap_flag == flags.BEYOND_FRONT, scales.cell)
    parallax_error = np.asarray(pairs.get(PARALLAX.variable, np.zeros(len(order))), np.float64)
    sample = Sample(vectors, sample_outline, position, inward[sampled], parallax_error[order])
    period = to_epoch_days(read_period(velocity))
    fields = _select_fields(fields, order)
    offsets, paces_by_outline = estimate_shared(sample, fitter.pairs, fields, is_free, scales.pixel, period)
    fitter = replace(fitter, pairs=offsets.pairs, offsets=offsets.velocity)
    outline = renumber(glacier, list(paces_by_outline))
    paces = tuple(paces_by_outline.values())
    period_errors: tuple[PeriodErrors, ...] = ()
    if period[0] > fields["t1"].min() or period[1] < fields["t2"].max():
        image_times = np.unique([fields["t1"], fields["t2"]])
        fitter, paces, period_errors = restrict_to_period(fitter, fields, paces, period, image_times, is_free)

    # 2. All cells are fitted.
    ground = Ground(
        glacier > 0,
        scales.cell,
        scales.pixel,
        choose_correlation(velocity),
        outline=outline,
        paces=paces,
        period_errors=period_errors,
        has_paths=_can_correct_paths(velocity),
        window=measure_window(velocity, scales.cell),
        blend_px=measure_blend(velocity),
    )
    if in_columns:
        layers = _collect_layers(add_error_parts(columns, warn=False))
    fit = partial(fit_blocks, order=order, fitter=fitter, in_columns=in_columns)
    maps = _estimate_in_strips(layers, survey.n_vectors > 0, fit, ground)
    maps |= fill_gaps({PACE_ID: outline}, np.isfinite(maps["v"]))
    chip_cells = measure_square_chips(velocity) if is_ice.any() else 0
    _mark_gaps(maps, survey, find_narrow(is_ice, chip_cells) if chip_cells else np.zeros_like(is_ice))

    # 3. The stable ground shows whether the errors are large enough.
    check = check_and_widen_map(maps, velocity, is_ice)
    check = inherit_doubts(maps, velocity, check)

    # 4. The arrays become a dataset.
    findings = describe_offsets(offsets, pairs, order) if needs_offsets else {}
    findings |= describe_paces(_add_sizes(paces, maps))
    if check is not None:
        findings[MAP_CHECK] = check.to_json()
    if ice is not None:
        maps[GLACIER] = np.minimum(glacier, np.iinfo(np.uint16).max).astype(np.uint16)
    return build_map(maps, velocity, findings)


def _mark_gaps(maps: Variables, survey: _Survey, is_narrow: Mask) -> None:
    """Clear the cells that must have no value, and flag gaps with the reason that `survey` gives. Changes `maps`.

    `is_narrow` marks ice that is narrower than the square chips that matched it, and so reads the speed of the rock.
    """
    # Cells that were not asked for, and water beyond a front, borrow nothing from their neighbours.
    is_water = (survey.gap_flag == flags.BEYOND_FRONT) & (survey.n_vectors == 0)
    is_excluded = (survey.gap_flag == flags.NOT_ASKED) | is_water
    reason = np.where(is_narrow & ~is_excluded, np.uint16(flags.TOO_NARROW), survey.gap_flag)
    is_excluded |= is_narrow
    for name, values in maps.items():
        values[is_excluded] = MAP_VARIABLES[name].fill_value
    has_better_reason = (maps["flag"] == flags.TOO_FEW_PAIRS) & (survey.gap_flag != 0)
    maps["flag"] = np.where(is_excluded | has_better_reason, reason, maps["flag"])


def _collect_layers(velocity: xr.Dataset) -> xr.Dataset:
    """Collect the velocities, errors and flags that the fit reads, on (mid_date, y, x); errors may lack y and x."""
    layers = {name: velocity[name] for name in _COMPONENTS}
    layers |= {f"{name}_error": total_error(velocity, name) for name in _COMPONENTS}
    smoothing_names = ("vx_smoothing_error", "vy_smoothing_error", "vx_smoothing_estimate", "vy_smoothing_estimate")
    layers |= dict(zip(smoothing_names, read_smoothing(velocity), strict=False))  # all or none
    if has_vector_flags(velocity):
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
    offsets = np.zeros(len(order), np.complex64)
    return CellFitter(pairs, common_error, offsets, pixel, is_screened=is_screened(velocity)).select(order)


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
        speeds = maps["v"][maps[PACE_ID] == number]
        mean_speed = float(speeds.sum(dtype=np.float64)) / max(speeds.size, 1)
        sized.append(replace(pace, cells=speeds.size, speed=round(mean_speed, 3)))
    return sized


def _estimate_in_strips(layers: xr.Dataset, has_vector: Mask, fit: Callable[..., Fits], ground: Ground) -> Variables:
    """Estimate the variables of the map in overlapping strips of rows, and join the strips; `fit` is `fit_blocks`."""
    height, width = ground.is_ice.shape
    outline = np.broadcast_to(ground.outline, (height, width))
    n_rows = max(_MAX_STRIP_CELLS // width, ground.reach)
    strips = []
    for start in range(0, height, n_rows):
        with_halo = slice(max(start - ground.reach, 0), start + n_rows + ground.reach)
        fit_map = partial(fit, layers=layers.isel(y=with_halo), has_vector=has_vector[with_halo])
        maps = estimate_map(fit_map, ground._replace(is_ice=ground.is_ice[with_halo], outline=outline[with_halo]))
        n_above = start - with_halo.start
        strips.append({name: values[n_above : n_above + n_rows] for name, values in maps.items()})
    return {name: np.concatenate([strip[name] for strip in strips]) for name in strips[0]}
