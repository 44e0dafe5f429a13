"""Explanations of missing or uncertain velocities: for one place (`ogive.diagnose.why`), and for a whole series."""

import json
from typing import Any, NamedTuple

import dask
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from .._advice import advise
from ..core import grid
from ..core._affine import apply_affine
from ..core._datasets import standard_input
from ..core._datasets.needs import provide
from ..core._dates import parse_timestamp
from ..core._inputs.off_map import suggest_coordinate_fix
from ..core._runtime.words import format_count
from ..core._velocity import not_asked
from ..core._velocity.baselines import baselines_of, find_decorrelated_pairs
from ..core._velocity.map_variables import GLACIER
from ..cube.places import read_point
from ..errors import ParameterError
from ..invert import screening
from ..invert._annual_fit.itslive import LEAST
from ..invert._series_fit.model import ENOUGH, MIN_PAIRS
from ._remarks import list_doubts, list_unseen_times

SURGE = 1.0
"""kappa from which the velocity changes by its own size within a month: a surge, or a few outliers taken for one."""
_SUSPECT_RATIO = 1.5
"""A caveat is added if the residuals exceed the stated errors by this factor, or if the error of a window exceeds the
median error of its cell by this factor."""
MANY = 0.3
"""Above this share of rejected pairs, the text gives their percentage. It is twice the share in an ordinary cube."""
THIN = 3.0
"""With fewer effective pairs in a window, hardly one pair confirms another."""
_FIX_FEW_PAIRS = "add pairs, or lower min_pairs in the options of the inversion"
_FIX_SCREENED = "add shorter pairs or widen the search where most matches fail, or invert without screening"
_WATER = "as on open water"
_EMPTY_WINDOWS = {
    "gap in time": "Too few good pairs cover {windows}.",
    "random matches": f"In {{windows}} the matches are random, {_WATER}.",
}
"""Sentences for the reasons of empty windows whose names do not explain themselves."""
_DAY = np.timedelta64(86400 * 10**9, "ns")
_N_NAMED_PAIRS = 3
_MEAN_MAP_VARIABLES = ("v", "v_error", "flag", "count", "stuck_count", "quality", "months")
_REQUIRED_OF_SERIES = ("time_bnds", "flag", "count", "n_pairs", "n_screened")
_SERIES_VARIABLES = ("v", "v_error", "count", "n_pairs", "n_screened", "n_rejected", "dt_max", "kappa", "residual")
_PAIR_VARIABLES = ("screened", "stack_count", "date_dt", "acquisition_date_img1", "acquisition_date_img2")
_CELL_VARIABLES = ("vx", "vy", GLACIER, "time_bnds", *_SERIES_VARIABLES, *_PAIR_VARIABLES, *_MEAN_MAP_VARIABLES)


class _CellStates(NamedTuple):
    """The state of each of the n cells that a run was asked to measure; every field is (n,)."""

    has_series: NDArray[np.bool_]
    """At least one window has a velocity."""
    is_water: NDArray[np.bool_]
    """At least one window has only random matches."""
    is_beyond_front: NDArray[np.bool_]
    """In at least one window the cell lies beyond the calving front."""
    is_narrow: NDArray[np.bool_]
    """The ice is too narrow to measure."""
    n_pairs: NDArray[np.integer]
    """Valid pairs."""
    n_screened: NDArray[np.integer]
    """Valid pairs that the screening left out."""


@standard_input(directions="unused", data="cells", velocity="pairs", of_run="map", all_pairs=True)
def why(
    data: xr.Dataset, x: Any, y: float | None = None, *, time: Any = None, velocity: xr.Dataset | None = None
) -> str:
    """Say in words why the value at a place is missing or uncertain.

    Parameters
    ----------
    data : xr.Dataset
        A series (time, y, x) from `ogive.invert`, a map from `ogive.mean_map`, or a velocity (mid_date, y, x).
    x, y : float
        Map coordinates [m], or longitude and latitude. Without `y`, `x` is a pair, a Point or a table of one point.
    time : date, optional
        The window, or the pairs, that contain this date; default all.
    velocity : xr.Dataset, optional
        The pairs behind a series: names those around.

    Returns
    -------
    str
        A few sentences.

    Raises
    ------
    ParameterError
        The place is off the grid, or the date is none.

    Examples
    --------
    >>> from ogive.invert import invert
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> x, y = float(velocity.x[3]), float(velocity.y[2])
    >>> why(velocity, x, y)
    '96 of 100 pairs are valid. Causes of failure: no data or masked (4).'
    >>> why(invert(velocity, end="2019-06-01"), x, y, time="2019-04-01")[:47]
    'No velocity from 2019-04-01 to 2019-05-01: it l'
    """
    is_mean_map = all(name in data for name in _MEAN_MAP_VARIABLES)
    if not is_mean_map:
        data = provide(data, "data", "times")
    when = _date(time)
    x, y = read_point(x, y, grid.geobox_of(data))
    cell = _read_cell(data, x, y)
    if "flag" in cell and not_asked.find_in_flags(np.atleast_1d(cell["flag"].values)):
        return f"No velocity: the place lies in {not_asked.CELLS}. Name it in points, or {not_asked.FIX}."
    if "mid_date" not in data.dims and _is_empty_off_ice(cell):
        return "No velocity: the place lies outside the outlines of the ice, and too few pairs matched there."
    if is_mean_map:
        return _describe_mean(cell)
    if "mid_date" in data.dims:
        return _describe_pairs(cell, when)
    lacking = [name for name in _REQUIRED_OF_SERIES if name not in cell.variables]
    if lacking:
        fix = advise("use a result of {ogive.invert}", "a velocity")
        raise ParameterError("data", rule=f"lacks {', '.join(lacking)}", fix=fix)
    text = _describe_series(cell) if when is None else _describe_window(cell, when)
    if velocity is None:
        return text
    pairs = _read_cell(velocity, x, y)
    start, end = _find_period(cell, when)
    if when is not None and not start <= when < end:
        return f"{text} {_describe_pairs(pairs, when)}"
    return f"{text} {_describe_overlapping_pairs(pairs, start, end)}"


def coverage(series: xr.Dataset) -> list[str]:
    """Describe how many cells of a series have values, and why the others have none.

    Parameters
    ----------
    series : xr.Dataset
        From `ogive.invert`; its flags are read.

    Returns
    -------
    list of str
        One sentence on what there is, then one for each reason, with the way to change it.

    Examples
    --------
    >>> from ogive.invert import AdaptiveOptions, invert
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity = velocity_cube("100")[0].isel(y=[5], x=[5, 6])
    >>> velocity["vx"][4:, 0, 1] = np.nan
    >>> for line in coverage(invert(velocity, options=AdaptiveOptions(min_pairs=5))):
    ...     print(line)
    1 of 2 cells have a series. A typical one has 97 valid pairs.
    1 cell with at most 3 valid pairs, and 5 are needed: add pairs, or lower min_pairs in the options of the inversion.
    """
    cells = _read_cell_states(series)
    n_needed = _count_needed_pairs(series)
    headline = f"{cells.has_series.sum()} of {cells.has_series.size} cells have a series"
    if cells.has_series.any():
        median_pairs = int(np.median(cells.n_pairs[cells.has_series]))
        headline += f". A typical one has {format_count(median_pairs, 'valid pair')}"
        if median_pairs < ENOUGH:
            headline += f". With fewer than {ENOUGH} pairs, errors are wide"

    is_empty = ~cells.has_series
    # Empty cells that no flag explains are explained by their number of pairs.
    is_unexplained = is_empty & ~cells.is_water & ~cells.is_beyond_front & ~cells.is_narrow
    n_entered = cells.n_pairs.astype(np.int64) - cells.n_screened
    has_no_pair = is_unexplained & (cells.n_pairs == 0)
    has_few_pairs = is_unexplained & (cells.n_pairs > 0) & (cells.n_pairs < n_needed)
    is_screened_out = is_unexplained & (cells.n_pairs >= n_needed) & (n_entered < n_needed)
    has_enough_pairs = is_unexplained & (n_entered >= n_needed)
    most_pairs = format_count(int(cells.n_pairs[has_few_pairs].max(initial=0)), "valid pair")
    reasons = (
        (has_no_pair, "no valid pair: ogive.why(velocity, x, y) says what became of them"),
        (has_few_pairs, f"at most {most_pairs}, and {n_needed} are needed: {_FIX_FEW_PAIRS}"),
        (is_empty & cells.is_water, f"random matches only, {_WATER}"),
        (is_empty & ~cells.is_water & cells.is_beyond_front, "no ice, beyond the calving front"),
        (cells.is_narrow & ~cells.is_beyond_front, "ice too narrow to measure: use images with finer pixels"),
        (is_screened_out, f"too few pairs after screening, {n_needed} are needed: {_FIX_SCREENED}"),
        (has_enough_pairs, f"pairs that agree on no velocity, or cover no time window: {_advise_on_gaps(series)}"),
    )
    sentences = [f"{headline}."]
    for applies, reason in reasons:
        if applies.any():
            sentences.append(f"{format_count(int(applies.sum()), 'cell')} with {reason}.")
    return sentences


def _read_cell_states(series: xr.Dataset) -> _CellStates:
    """Read the flags and counts of a series in one pass, and drop the cells that the run was not asked to measure."""
    flag = series["flag"]
    maps = {
        "is_not_asked": flags.has(flag, flags.NOT_ASKED).any("time").data,
        "has_series": (~flags.invalid(flag)).any("time").data,
        "is_water": flags.has(flag, flags.RANDOM_MATCHES).any("time").data,
        "is_beyond_front": flags.has(flag, flags.BEYOND_FRONT).any("time").data,
        "is_narrow": flags.has(flag, flags.TOO_NARROW).any("time").data,
        "n_pairs": series["n_pairs"].data,
        "n_screened": series["n_screened"].data,
    }
    (computed,) = dask.base.compute(maps)
    is_asked = ~np.asarray(computed["is_not_asked"])
    return _CellStates(**{name: np.asarray(computed[name])[is_asked] for name in _CellStates._fields})


def _read_options(series: xr.Dataset) -> dict[str, Any]:
    """Return the options of the method that made the series."""
    options = json.loads(series.attrs.get("parameters", "{}"))
    return options if isinstance(options, dict) else {}


def _count_needed_pairs(series: xr.Dataset) -> int:
    """Return the number of pairs that a cell needs for a series."""
    options = _read_options(series)
    if options.get("robust") is False:  # ITS_LIVE's own formulas have their own limit
        return LEAST
    return int(options.get("min_pairs", MIN_PAIRS))


def _advise_on_gaps(series: xr.Dataset) -> str:
    """Name the settings to change if windows have pairs but no velocity."""
    options = _read_options(series)
    limits = [f"{name}={options[name]:g}" for name in ("min_count", "min_months") if name in options]
    advice = "choose other time windows (every)"
    if limits:
        advice += f", or lower {' and '.join(limits)}"
    return advice


def _date(time: object) -> np.datetime64 | None:
    """Parse the argument `time`, which may be None."""
    return None if time is None else parse_timestamp(time, "time")


def _read_cell(data: xr.Dataset, x: float, y: float) -> xr.Dataset:
    """Load the variables that the explanations need, for the cell that contains a point of the map."""
    geobox = grid.geobox_of(data)
    column, row = (int(np.floor(index)) for index in apply_affine(~geobox.affine, float(x), float(y)))
    if not (0 <= row < data.sizes["y"] and 0 <= column < data.sizes["x"]):
        box = geobox.boundingbox
        rule = f"must lie on the grid: x {box.left:.0f} to {box.right:.0f}, y {box.bottom:.0f} to {box.top:.0f}"
        raise ParameterError("x, y", rule=rule, value=(x, y), fix=suggest_coordinate_fix(geobox, [x], [y]))
    all_variables = data.isel(y=row, x=column)
    cell = all_variables[[name for name in dict.fromkeys(_CELL_VARIABLES) if name in data.variables]]
    baselines = baselines_of(cell)
    if baselines is not None:
        cell = cell.assign(decorrelated=find_decorrelated_pairs(all_variables, baselines))
    return cell.compute()


def _is_empty_off_ice(cell: xr.Dataset) -> bool:
    """Test whether a cell of a map or a series lies outside the outlines, and is empty for lack of pairs alone."""
    if GLACIER not in cell or "flag" not in cell or cell[GLACIER] != 0:
        return False
    return bool((cell["flag"] == flags.TOO_FEW_PAIRS).all())


def _describe_pairs(cell: xr.Dataset, when: np.datetime64 | None) -> str:
    """Say how many pairs of a cell are valid, and why others are not. With `when`, only pairs that span it count."""
    t1 = cell["acquisition_date_img1"].values
    t2 = cell["acquisition_date_img2"].values
    if when is None:
        is_chosen = np.ones(t1.size, bool)
        around = ""
    else:
        is_chosen = (t1 <= when) & (t2 >= when)
        around = f" around {_format_day(when)}"
    if not is_chosen.any():
        return f"No pair spans {_format_day(when)}: images reach from {_format_period(t1.min(), t2.max())}."
    is_valid = is_chosen & np.isfinite(cell["vx"].values) & np.isfinite(cell["vy"].values)
    is_missing = is_chosen & ~is_valid
    chosen_pairs = format_count(is_chosen.sum(), f"pair{around} is", f"pairs{around} are")
    sentences = [f"{is_valid.sum()} of {chosen_pairs} valid."]
    if is_missing.any():
        sentences.append(f"Causes of failure: {_explain_missing_pairs(cell, is_missing)}.")
    if "decorrelated" in cell:
        is_decorrelated = is_valid & cell["decorrelated"].values
        if is_decorrelated.any():
            shortest_days = ((t2 - t1) / _DAY)[is_decorrelated].min()
            sentences.append(
                f"Series and mosaics leave out {is_decorrelated.sum()} of the valid ones. These span "
                f"{shortest_days:.0f} days or more, when most matches fail here, and no other pair confirms them."
            )
    if "screened" in cell:
        sentences.append(_describe_screening(cell["screened"].values[is_valid]))
    return " ".join(sentences)


def _explain_missing_pairs(cell: xr.Dataset, is_missing: NDArray[np.bool_]) -> str:
    """Count the missing pairs of a cell by the flags that rejected them."""
    if "flag" in cell:
        counts = flags.tally(cell["flag"].values[is_missing] & ~np.uint16(flags.WARNINGS))
        if counts:
            return _format_counts(counts)
    return f"no reason on record ({is_missing.sum()})"


def _describe_screening(bits: NDArray[np.integer]) -> str:
    """Count the pairs that the screening leaves out, in all and by rule, from their values of `screened`."""
    counts = {}
    for bit, meaning in screening.MEANINGS.items():
        count = int(np.count_nonzero(bits & bit))
        if count:
            counts[meaning.replace("_", " ")] = count
    text = f"Screening leaves out {np.count_nonzero(bits)}"
    if counts:
        text += f": {_format_counts(counts)}"
    return f"{text}."


def _describe_overlapping_pairs(cell: xr.Dataset, start: np.datetime64, end: np.datetime64) -> str:
    """Say how many of the pairs that overlap a period are valid, and give the dates of the shortest valid ones."""
    overlaps = (cell["acquisition_date_img1"].values < end) & (cell["acquisition_date_img2"].values > start)
    if not overlaps.any():
        return "No pair overlaps it."
    pairs = cell.isel(mid_date=np.flatnonzero(overlaps))
    text = f"In that period, {_describe_pairs(pairs, None)}"
    is_valid = np.isfinite(pairs["vx"].values) & np.isfinite(pairs["vy"].values)
    if is_valid.any():
        t1 = pairs["acquisition_date_img1"].values[is_valid]
        t2 = pairs["acquisition_date_img2"].values[is_valid]
        shortest = np.argsort(t2 - t1, kind="stable")[:_N_NAMED_PAIRS]
        periods = ", ".join(_format_period(t1[k], t2[k]) for k in shortest)
        text += f" The shortest valid pairs: {periods}."
    return text


def _describe_mean(cell: xr.Dataset) -> str:
    """Give the speed of a cell of a mean map, the pairs behind it, and any reason to doubt it."""
    bits = int(cell["flag"])
    quality = int(cell["quality"])
    n_stuck = int(cell["stuck_count"])
    if not np.isfinite(cell["v"]):
        return f"No mean velocity: {_format_flags(bits)}."
    basis = "its neighbours alone" if bits & flags.INTERPOLATED else format_count(int(cell["count"]), "good pair")
    text = f"{float(cell['v']):.0f} ± {float(cell['v_error']):.0f} m/yr on average, from {basis}"
    if n_stuck:
        text += f"; {format_count(n_stuck, 'pair')} matched bumps that stay in place"
    return " ".join([f"{text}.", *list_unseen_times(quality, int(cell.get("months", 0))), *list_doubts(quality)])


def _describe_series(cell: xr.Dataset) -> str:
    """Say how many windows of a cell have a velocity, why the others have none, and how well the pairs fit."""
    is_valid = np.isfinite(cell["vx"].values)
    text = f"{is_valid.sum()} of {format_count(is_valid.size, 'time window has', 'time windows have')} a velocity"
    sentences = [f"{text}."]
    for reason, count in flags.tally(cell["flag"].values[~is_valid]).items():
        template = _EMPTY_WINDOWS.get(reason, "The reason for {windows} is: {reason}.")
        sentences.append(template.format(windows=format_count(count, "time window"), reason=reason))
    return " ".join([*sentences, _describe_fit(cell)])


def _describe_fit(cell: xr.Dataset) -> str:
    """Say how many pairs the fit of a cell has used, and how well they fit."""
    n_pairs = int(cell["n_pairs"])
    n_screened = int(cell["n_screened"])
    n_rejected = int(cell["n_rejected"])
    n_entered = n_pairs - n_screened
    valid_pairs = format_count(n_pairs, "valid pair")
    text = f"Of {valid_pairs}, {n_screened} were screened out and {n_rejected} rejected as outliers"
    if n_entered > 0 and n_rejected > MANY * n_entered:
        text += f" ({100 * n_rejected / n_entered:.0f} % after screening)"
    sentences = [f"{text}."]
    if "dt_max" in cell and np.isfinite(cell["dt_max"]):
        sentences.append(f"Pairs of over {float(cell['dt_max']):.0f} days are left out: the surface changes too much.")
    return " ".join(sentences + _list_caveats(cell, n_entered))


def _list_caveats(cell: xr.Dataset, n_entered: int) -> list[str]:
    """List the signs that the series of a cell is unreliable. `n_entered` pairs have passed the screening."""
    caveats = list_doubts(int(np.nan_to_num(cell.get("quality", 0)).max()))
    if n_entered < ENOUGH and np.isfinite(cell["vx"].values).any():
        caveats.append(f"With fewer than {ENOUGH} pairs, errors are wide.")
    if "residual" in cell and float(cell["residual"]) > _SUSPECT_RATIO:
        caveats.append(f"The pairs scatter by {float(cell['residual']):.1f} times their errors.")
    if "kappa" in cell and float(cell["kappa"]) >= SURGE:
        caveats.append(f"The velocity changes fast (kappa {float(cell['kappa']):.1g}): a surge, or false matches.")
    return caveats


def _describe_window(cell: xr.Dataset, when: np.datetime64) -> str:
    """Give the speed in the window that contains a date and any reason to doubt it, or say why there is no speed."""
    start, end = _find_period(cell, when)
    if end <= when or start > when:
        whole_series = _format_period(*_find_period(cell, None))
        return f"No time window contains {_format_day(when)}: the series has windows from {whole_series}."
    window = cell.isel(time=_find_window(cell["time_bnds"].values, when))
    period = f"from {_format_period(start, end)}"
    if not np.isfinite(window["vx"]):
        return f"No velocity {period}: {_explain_missing_window(window, cell)}."
    error = float(window["v_error"])
    median_error = float(np.nanmedian(cell["v_error"].values))
    count = float(window["count"])
    sentences = [f"{float(window['v']):.0f} ± {error:.0f} m/yr {period}, based on {count:.1f} effective pairs."]
    if int(window["flag"]) == flags.INTERPOLATED:
        sentences.append("No image saw much of this time, so its value is interpolated.")
    if count < THIN:
        sentences.append("So few pairs can hardly confirm each other.")
    if error > _SUSPECT_RATIO * median_error:
        sentences.append(f"The error is {error / median_error:.1f} times that of other time windows.")
    return " ".join([*sentences, _describe_fit(cell)])


def _explain_missing_window(window: xr.Dataset, cell: xr.Dataset) -> str:
    """Say why one window of a cell has no velocity."""
    bits = int(window["flag"])
    if flags.has(np.uint16(bits), flags.NOT_ASKED):
        return f"{not_asked.LABEL} (see all_cells)"
    if bits & flags.NOT_COMPUTED:
        return "the block was never computed, finish the write"
    if flags.has(np.uint16(bits), flags.BEYOND_FRONT):
        return "the cell lies beyond the calving front of that time"
    if flags.has(np.uint16(bits), flags.TOO_NARROW):
        return "the outlined ice is too narrow to measure, use images with finer pixels"
    if flags.has(np.uint16(bits), flags.RANDOM_MATCHES):
        return f"the matches of this time are random, {_WATER} or featureless snow; without screening they enter"
    if bits & flags.TOO_FEW_PAIRS:
        return _explain_few_pairs(cell)
    if bits & flags.SCREENED:
        n_pairs = int(cell["n_pairs"])
        n_screened = int(cell["n_screened"])
        valid_pairs = format_count(n_pairs, "valid pair was", "valid pairs were")
        return f"{n_screened} of {valid_pairs} screened out, {n_pairs - n_screened} are too few: {_FIX_SCREENED}"
    if bits & flags.GAP:
        return _explain_gap(window, cell)
    return _format_flags(bits)


def _explain_few_pairs(cell: xr.Dataset) -> str:
    """Explain the flag TOO_FEW_PAIRS of a cell."""
    n_pairs = int(cell["n_pairs"])
    n_needed = _count_needed_pairs(cell)
    if n_pairs == 0:
        return "no valid pair at this pixel"
    if n_pairs >= max(n_needed, ENOUGH):
        return f"its {n_pairs} valid pairs agree on no velocity"
    text = f"only {format_count(n_pairs, 'valid pair')} at this pixel"
    if n_pairs < n_needed:
        text += f", and {n_needed} are needed: {_FIX_FEW_PAIRS}"
    return text


def _explain_gap(window: xr.Dataset, cell: xr.Dataset) -> str:
    """Explain the flag GAP of one window of a cell."""
    count = float(window["count"])
    if np.isfinite(count) and count > 0:
        if count < _read_options(cell).get("min_count", 0):
            return (
                f"its valid pairs count as only {count:.1f} effective pairs. Pairs that fit badly count less, and "
                f"rejected ones not at all. To get a value, {_advise_on_gaps(cell)}"
            )
        return f"accepted pairs cover too few of its days: {_advise_on_gaps(cell)}"
    valid_bounds = cell["time_bnds"].values[np.isfinite(cell["vx"].values)]
    if valid_bounds.size:
        first = valid_bounds[:, 0].min()
        last = valid_bounds[:, 1].max()
        if not first <= window["time_bnds"].values[0] < last:
            return f"it lies outside the period that has values here, {_format_period(first, last)}"
    return "no accepted pair covers it"


def _find_window(bounds: NDArray[np.datetime64], when: np.datetime64) -> int:
    """Return the index of the window whose centre is nearest to a date. Windows that contain the date come first."""
    centres = bounds[:, 0] + (bounds[:, 1] - bounds[:, 0]) // 2
    days_from_centre = np.abs((centres - when) / _DAY)
    contains = (bounds[:, 0] <= when) & (bounds[:, 1] > when)
    return int(np.lexsort((days_from_centre, ~contains))[0])


def _find_period(cell: xr.Dataset, when: np.datetime64 | None) -> tuple[np.datetime64, np.datetime64]:
    """Return the start and the end of the window nearest to a date, or of the whole series if `when` is None."""
    bounds = cell["time_bnds"].values
    if when is None:
        return bounds[:, 0].min(), bounds[:, 1].max()
    start, end = bounds[_find_window(bounds, when)]
    return start, end


def _format_flags(bits: int) -> str:
    return ", ".join(flags.explain(bits)).replace("_", " ") or "no reason on record"


def _format_counts(counts: dict[str, int]) -> str:
    return ", ".join(f"{reason} ({count})" for reason, count in counts.items())


def _format_period(start: np.datetime64, end: np.datetime64) -> str:
    return f"{_format_day(start)} to {_format_day(end)}"


def _format_day(time: np.datetime64 | None) -> str:
    return str(np.datetime64(time).astype("M8[D]"))
