"""Means over places through time: `mean` as a dataset, `table` as rows."""

import logging
from collections.abc import Callable, Iterable
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from numpy.typing import NDArray
from shapely.geometry.base import BaseGeometry

from .. import flags
from ..core import ground, provenance
from ..core._affine import apply_affine
from ..core._attrs import IMAGE_DATES
from ..core._datasets import standard_input
from ..core._runtime.words import format_percent
from ..core._velocity import not_asked
from ..core._velocity.map_variables import Remark
from ..core._velocity.median_map import time_dimension
from ..core._velocity.unseen import FAR, find_far_windows, read_image_dates
from ..core.grid import geobox_of
from ..core.provenance import label_rows
from ..cube._inventory import select_surveys
from ..cube._masks import as_shapes
from ..cube.places import OUTSIDE, read_places
from ..errors import MaskError, ParameterError, enough_memory, join_names
from ..invert._pairs import to_epoch_days
from ..scenes._places.labels import ID_COLUMNS, NAME_COLUMNS, find_columns
from ._average import AT_ONCE, Columns, Place, extend_to_place, find_seen_cells
from ._footprint import Footprint, footprint
from ._gather import gather
from ._ice import select_ice
from ._periods import Period
from ._selection import choose_periods, require_bounds, time_coordinates, within
from ._source import AreaInput, Times, bounds_of, source_of, with_time

log = logging.getLogger("ogive")

MIN_COVER = 0.5
"""Default of `min_cover`. With values on less than half of a place, its mean says more about the gaps."""
VARIABLES = {
    "vx": "mean velocity along x",
    "vy": "mean velocity along y",
    "v": "mean speed",
    "vx_error": "error of vx, 1 sigma",
    "vy_error": "error of vy, 1 sigma",
    "v_error": "error of v, 1 sigma",
    "v_gap_error": "part of v_error that comes from cells without a value, 1 sigma",
    "v_normal": "mean velocity across the line, positive to its right",
    "v_normal_error": "error of v_normal, 1 sigma",
}
"""Names and long names of the velocities of a place [meter/year]."""
MAYBE_STUCK_NOTE = (
    "reads near zero, so the mean may be too slow: its matches may be stuck on bumps that stay in place while the ice "
    "flows (add images a few weeks apart)"
)
NOT_SIGNIFICANT_NOTE = "no significant motion: the speed is below twice its error"
_MIN_STUCK_SHARE = 0.05
"""Smallest share of stuck cells that gets a note. Fewer lower the mean by under a tenth, even on ice twice as fast."""
_MIN_WATER_SHARE = 0.05
"""Smallest share of water that gets a note. Less may be the shore of an outline that has no water."""


@enough_memory("areas.mean")
@standard_input(of_run="series")
def mean(
    dataset: xr.Dataset,
    places: Any,
    *,
    every: Any = None,
    names: str | None = None,
    crs: Any = None,
    min_cover: float = MIN_COVER,
) -> xr.Dataset:
    """Average the velocity over polygons, lines or gates through time, with its error and the share that has values.

    Each cell is weighted by the area or length of the place inside it; at the edge of the ice, its centre decides. Gaps
    are filled from the other times of the place, so that a cloud over its fast part does not slow it down. The error
    accounts for the correlation between cells, and for the gaps. Cells that `filters.fill` or the maker of a product
    has filled count as gaps. If the run did not match most cells of a place, the place has no value, whatever
    `min_cover`, and its note names `all_cells`.

    Parameters
    ----------
    dataset : xr.Dataset
        Pairs, a series or a mosaic. Of a lazy one only the chunks under the places are read, each once.
    places
        Polygons and lines, in any form of `read_places`. Every line is a gate as well. Of an inventory with
        several surveys, those nearest to the dataset's dates count. Water that the dataset flags is left out.
    every : str, sequence of dates, or (K, 2) array of dates, optional
        Periods to average over: "year", "month", a pandas offset, their edges, or `ogive.season(...)`. Default: each
        pair or window by itself. Years or months that the data are too short for are cut to the data, with a note.
    names, crs
        As in `read_places`.
    min_cover : float
        A mean is NaN if its `cover` is below this.

    Returns
    -------
    xr.Dataset
        In memory; dims (name, time), for pairs (name, mid_date), for a mosaic (name,). `vx`, `vy`, the mean speed `v`,
        their 1-sigma errors, and `v_gap_error`, the part of `v_error` that gaps cause [meter/year]; `cover`, the share
        of the place, and of a period's days, that has values. With lines, `v_normal` and its error. On `name`: `area`
        [m2], `length` [m] and `note`. The attribute `error_note` says if the errors rest on cautious assumptions.

    Raises
    ------
    ParameterError
        The dataset has no velocities, `every` makes no sense for it, or `min_cover` is no share.
    MaskError
        The places cannot be read, or none lies on the grid.

    Notes
    -----
    A series states one error for each cell. Its motion across the flow shows how much of that varies between cells. The
    rest, such as smoothing in time, counts as common to the whole place. With only one window, the whole error counts
    as common.

    A pair or window counts for a period if it overruns that period by at most a quarter of the period's length.

    If a run did not match 5 to 50 % of a place, the result is the mean of the rest, with the error of a gap and a note.
    Gates in `elevation.discharge` and glaciers in `elevation.mean_balance` are treated like these places. Maps of
    change, strain, motion, thickness and mass balance mark the unmatched cells in the variable `not_asked`.

    Gaps that move are filled with the place's own pattern of flow, scaled to the cells that are valid at that time. A
    cloud over the fast part therefore does not slow the glacier down. The error grows with the misfit of that pattern.
    Cells that are never or rarely valid are left out. If the data carry their mean map, as those of a run do, it tells
    how much faster or slower the whole place is than the rest, and the means are scaled by that. The error assumes that
    the speed keeps its slope into the gap, and differs by at least a quarter beyond one chip. This part is the same at
    all times, so test a change with `change_table`, not by comparing two error bars.

    The mean speed sums vectors over straight ice, so noise averages out first. It averages the speeds of separate parts
    only where their directions differ by more than the noise explains. The speed is the measured one: on stagnant ice
    it is about as large as its error, which is then a quarter wider. The bends of the place come from the mean map
    where there is one, so all windows and years share them.

    Some sources, such as ITS_LIVE cubes, do not state their correlation. ogive cautiously assumes that three quarters
    of their variance is correlated over 16 chips. A mosaic states no errors, so they come from the scatter of its
    pairs, as common to all cells. In both cases a warning and the attribute `error_note` say so, and written tables get
    a column of that name.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> x, y = velocity["x"].values, velocity["y"].values
    >>> gate = mean(velocity, {"gate": [(x[2], y[9]), (x[2], y[1])]}, every="year")
    >>> dict(gate["v_normal"].sizes), bool((gate["v_normal"] > 0).all())
    ({'name': 1, 'time': 2}, True)
    """
    means, _ = _mean(dataset, places, every, names, crs, min_cover)
    return means


@enough_memory("areas.table")
@standard_input(of_run="series")
def table(
    dataset: xr.Dataset,
    outlines: Any,
    *,
    every: Any = None,
    names: str | None = None,
    crs: Any = None,
    min_cover: float = MIN_COVER,
) -> gpd.GeoDataFrame:
    """Return the result of `mean` as a table with a row for every outline and time, for `write_table`.

    Every place gets its rows, also one that misses the grid or has no geometry: `note` says why a row is empty,
    that it is far from any image, that its speed is below twice its error, or what the mean map doubts.
    Outlines may overlap. Time and memory grow with their area.

    Parameters
    ----------
    dataset, outlines, every, names, crs, min_cover
        As in `mean`.

    Returns
    -------
    GeoDataFrame
        `name`; `start` and `end` of the pair, window or period, where there is one; the variables of `mean`; and
        `geometry`, on the map of the grid. `attrs["error_note"]` as there.

    Raises
    ------
    ParameterError, MaskError
        As in `mean`.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> x, y = velocity["x"].values, velocity["y"].values
    >>> rows = table(velocity, {"here": (x[2], y[9], x[9], y[2]), "far": (0, 0, 500, 500)}, every="year")
    >>> rows["note"].tolist()
    ['', '', 'outside the grid', 'outside the grid']
    """
    means, frame = _mean(dataset, outlines, every, names, crs, min_cover)
    bounds = bounds_of(means)
    columns = {str(name): means[name].values.ravel() for name in means.data_vars}
    if bounds is not None:
        columns = {"start": np.tile(bounds[:, 0], len(frame)), "end": np.tile(bounds[:, 1], len(frame)), **columns}
    rows = rows_of(frame, columns, means.attrs)
    # A place without any value has its reason already.
    has_value = np.isfinite(columns["v"]).reshape(len(frame), -1)
    is_unexplained = (~has_value & has_value.any(axis=1, keepdims=True)).ravel()
    reasons = np.where(columns["cover"] > 0, "too little cover in this period", "no values in this period")
    reasons = np.where(is_unexplained, reasons, "")
    if bounds is not None:
        is_far = find_far_windows(to_epoch_days(bounds), to_epoch_days(read_image_dates(means)))
        reasons = np.where((has_value & is_far).ravel(), FAR, reasons)
    is_within_noise = np.where(columns["v"] < 2 * columns["v_error"], NOT_SIGNIFICANT_NOTE, "")
    rows["note"] = [
        "; ".join(filter(None, notes)) for notes in zip(reasons, rows["note"], is_within_noise, strict=True)
    ]
    return rows


def _mean(
    dataset: xr.Dataset, places: Any, every: Any, names: str | None, crs: Any, min_cover: float
) -> tuple[xr.Dataset, gpd.GeoDataFrame]:
    """Return the result of `mean`, and the places as a table with their sizes and notes."""
    check_cover(min_cover)
    dataset = with_time(dataset)
    time = time_dimension(dataset)
    edges = None
    remark = ""
    if every is not None:
        edges, remark = choose_periods(every, require_bounds(dataset, "every"), min(min_cover, MIN_COVER))
        dataset = within(dataset, edges, "every")
    source = source_of(dataset)
    frame = read_areas(places, dataset, names, crs)
    times = np.arange(len(source.times.spans))
    periods = []
    if edges is not None:
        periods = [Period(edge, source.times.spans, time == "mid_date") for edge in edges]
        times = np.unique(np.concatenate([period.members for period in periods]))

    def average(cells: Footprint, block: NDArray[Any]) -> Columns | None:
        seen = find_seen_cells(source, block, times)
        if not seen.any():
            return None
        place = Place(source, cells, block, times, seen)
        means = place.over(periods) if periods else place.at_times()
        note = "; ".join(filter(None, (remark, describe_marks(source.times, block, cells.weights))))
        return extend_to_place(means, source.times.read_mean_flow(block), cells.weights, seen) | {"note": note}

    count = len(periods) if periods else len(times)
    columns = over_places(source, frame, average, VARIABLES, count, min_cover, screened=bool(periods))
    coords: dict[str, Any] = {"name": ("name", frame["name"].to_numpy(object), {"long_name": "name of the place"})}
    coords["note"] = ("name", frame["note"].to_numpy(object), {"long_name": "what to know about the place"})
    coords["area"] = ("name", frame["area"].to_numpy(), {"units": "m2", "long_name": "area of the polygon"})
    coords["length"] = ("name", frame["length"].to_numpy(), {"units": "m", "long_name": "length of the line"})
    time, labels = time_coordinates(dataset, edges)
    coords |= labels
    attrs = {name: {"units": "meter/year", "long_name": text} for name, text in VARIABLES.items()}
    attrs["cover"] = {"units": "1", "long_name": "share of the place and the period that has values"}
    variables = {}
    for name, values in columns.items():
        if time:
            variables[name] = xr.Variable(("name", time), values, attrs[name])
        else:
            variables[name] = xr.Variable("name", values[:, 0], attrs[name])
    means = xr.Dataset(variables, coords, attributes_of(dataset, source, "area_mean"))
    return provenance.record(means, "areas.mean", min_cover=min_cover), frame


def read_areas(places: Any, dataset: xr.Dataset, names: str | None, crs: Any) -> gpd.GeoDataFrame:
    """Read places for a dataset. An inventory gives one survey of each glacier, unless `names` tells them apart."""
    if names is None or find_columns([names], (*ID_COLUMNS, *NAME_COLUMNS)):
        places = select_surveys(places, dataset, crs=crs)
    return read_places(as_shapes(places, dataset), geobox_of(dataset), names=names, crs=crs)


def describe_marks(times: Times, block: NDArray[Any], weights: NDArray[np.float64]) -> str:
    """Say what the marks of a mean map, or of its series, mean for a place; "" if few cells have any."""
    notes = [describe_stuck(times.measure_marked_share(Remark.MAYBE_STUCK, block, weights))]
    if times.kind == "map" and times.measure_marked_share(Remark.SOME_YEARS, block, weights) > 0.5:
        notes.append("the pairs leave out months of the period")
    if times.kind == "map" and times.measure_marked_share(Remark.SEASONAL, block, weights) > 0.5:
        notes.append("the speed of one season, such as summer, and no annual mean")
    if share := times.measure_marked_share(Remark.CONTRADICTED, block, weights):
        notes.append(f"the shortest pairs contradict {format_percent(share)} of the measured ice")
    return "; ".join(filter(None, notes))


def describe_stuck(share: float) -> str:
    """Say what a share of cells that may be stuck does to a mean, and what would cure it; "" if it is small.

    Examples
    --------
    >>> describe_stuck(0.2).partition(" reads")[0], describe_stuck(0.01)
    ('20 % of the measured ice', '')
    """
    if share < _MIN_STUCK_SHARE:
        return ""
    return f"{100 * share:.0f} % of the measured ice {MAYBE_STUCK_NOTE}"


def check_cover(min_cover: object) -> None:
    """Refuse a `min_cover` that is not a number from 0 to 1."""
    if not (isinstance(min_cover, int | float | np.number) and 0 <= min_cover <= 1):
        raise ParameterError("min_cover", rule="must be a share from 0 to 1", value=repr(min_cover), fix="use 0.5")


def attributes_of(dataset: xr.Dataset, source: AreaInput, kind: str) -> dict[str, Any]:
    """Return the global attributes of a result of this `kind` that is computed from `dataset`."""
    attrs = {"Conventions": "CF-1.11", "kind": kind, "error_note": source.note}
    attrs |= {
        name: dataset.attrs[name] for name in ("year_length_days", ground.LENGTHS, IMAGE_DATES) if name in dataset.attrs
    }
    origin = dataset.attrs.get("provenance", "{}")
    if origin[:1] != "{":  # free text of another program
        origin = "{}"
    return attrs | provenance.correction_attributes(dataset) | {"provenance": origin}


def over_places(
    source: AreaInput,
    frame: gpd.GeoDataFrame,
    average: Callable[[Footprint, NDArray[Any]], Columns | None],
    variables: Iterable[str],
    count: int,
    min_cover: float,
    *,
    screened: bool,
) -> dict[str, NDArray[np.float32]]:
    """Apply `average` to each place, and return an array (places, count) for each variable and for "cover".

    This changes `frame`: it gets the columns `area` and `length`, and `note` is extended.

    Parameters
    ----------
    source : AreaInput
    frame : GeoDataFrame
        The places.
    average : callable
        Gets the footprint of a place and the layers of its cells. Returns the values of the variables and of "cover",
        and optionally a "note" for the place; or None if it has no values.
    variables : iterable of str
        Names that contain "normal" are left out unless a place is a line.
    count : int
        Number of times or periods.
    min_cover : float
        Values with a smaller cover become NaN.
    screened : bool
        Drop the vectors of baselines over which the surface decorrelates.
    """
    shapes = frame.geometry.to_numpy()
    footprints = [footprint(shape, source.geobox) for shape in shapes]
    if not any(footprints):
        bounds = tuple(round(side) for side in source.geobox.boundingbox)
        fix = f"check their coordinate system, and that x or longitude is first; the grid spans {bounds} in its own"
        raise MaskError("places", rule="at least one must lie on the grid", value=f"{len(frame)} that do not", fix=fix)
    has_lines = (shapely.get_dimensions(shapes) == 1).any()
    names = [name for name in variables if has_lines or "normal" not in name]
    columns = {name: np.full((len(frame), count), np.nan, np.float32) for name in names}
    columns["cover"] = np.zeros((len(frame), count), np.float32)
    # A place without any value gets its reason as a note, and any other its remark.
    reasons = np.full(len(frame), "too little cover", object)
    remarks = np.full(len(frame), "", object)
    unmatched = np.zeros(len(frame))
    for k, block in gather(source.arrays, footprints):
        cells = footprints[k]
        edge_error = 0.0
        if cells and cells.normals is None:
            is_used, weights, water_share, edge_error = select_ice(source, shapes[k], cells, block)
            cells = cells._replace(weights=weights).select(is_used)
            block = block if is_used.all() else block[:, :, is_used]
            if water_share >= _MIN_WATER_SHARE:
                remarks[k] = f"{100 * water_share:.0f} % is water, and left out"
        if cells:
            unmatched[k] = np.average(source.times.is_not_asked(block), weights=cells.weights)
        if unmatched[k] > not_asked.MAX_SHARE:
            reasons[k] = ""
            continue
        if cells and _is_too_narrow(source, shapes[k], cells, block):
            reasons[k] = "ice too narrow to measure"
            continue
        step = max(1, AT_ONCE // block.shape[1])
        parts = [block[:, :, start : start + step] for start in range(0, block.shape[2], step)]
        if any(source.times.is_filled(part).any() for part in parts):
            reasons[k] += "; filled cells do not count"
        if screened:
            for part in parts:
                source.times.drop_outlasted(part)
        means = average(cells, block) if cells else None
        if means is None:
            continue
        remarks[k] = "; ".join(filter(None, (remarks[k], means.pop("note", ""))))
        for name, values in means.items():
            columns[name][k] = values
        for name in means:
            if f"{name}_error" in means:
                columns[f"{name}_error"][k] = np.hypot(means[f"{name}_error"], edge_error * means[name])
    columns["cover"] = np.minimum(columns["cover"].round(5), 1)
    is_low = (columns["cover"] < np.float32(min_cover)) | (columns["cover"] == 0)
    for name in names:
        columns[name][is_low] = np.nan
        if name.endswith("_error") and not source.has_errors:
            columns[name][:] = np.nan
    if is_low.all():
        unmatched_names = frame["name"][unmatched > not_asked.MAX_SHARE]
        _warn_of_no_values(columns["cover"].max(), min_cover, unmatched_names, has_periods=screened)
    notes = []
    for note, share in zip(np.where(is_low.all(axis=1), reasons, remarks), unmatched, strict=True):
        notes.append("; ".join(filter(None, (note, not_asked.describe_share(share)))))
    _add_sizes_and_notes(frame, footprints, source, notes)
    return columns


def _warn_of_no_values(best_cover: float, min_cover: float, unmatched_names: pd.Series, *, has_periods: bool) -> None:
    """Log why no place has a value: too little cover, or places that lie mostly where the run did not match."""
    if best_cover > 0:
        fix = "choose the season that has data, or lower min_cover" if has_periods else "lower min_cover"
        log.warning("areas: no place has a value: the best cover is %.2g, below %g; %s", best_cover, min_cover, fix)
    if len(unmatched_names):
        not_asked.warn("areas", f"most of {join_names(unmatched_names)} lies")


def _is_too_narrow(source: AreaInput, shape: BaseGeometry, cells: Footprint, block: NDArray[Any]) -> bool:
    """Test whether at least half of a place has the flag TOO_NARROW.

    For a polygon only the cells with their centre inside count, if there are any: the others hold the speed of rock.
    """
    if "flag" not in source.times.layers:
        return False
    flag = block[source.times.layers.index("flag")]
    step = max(1, AT_ONCE // block.shape[2])
    narrow = np.zeros(block.shape[2], bool)
    for start in range(0, len(flag), step):
        narrow |= flags.has(flag[start : start + step].astype(np.uint16), flags.TOO_NARROW).any(axis=0)
    if not narrow.any():
        return False
    x, y = apply_affine(source.geobox.affine, cells.columns + 0.5, cells.rows + 0.5)
    is_inside = shapely.contains_xy(shape, x, y)
    weights = is_inside if shape.area and is_inside.any() else cells.weights
    return bool(np.average(narrow, weights=weights) >= 0.5)


def _add_sizes_and_notes(
    frame: gpd.GeoDataFrame, footprints: list[Footprint | None], source: AreaInput, reasons: list[str]
) -> None:
    """Set `area` and `length` on the ground in `frame`, and extend its `note` by what limits each place's mean."""
    shapes = frame.geometry.to_numpy()
    bounds = shapely.bounds(shapes)
    dimensions = shapely.get_dimensions(shapes)
    middle = np.nan_to_num((bounds[:, :2] + bounds[:, 2:]) / 2)
    stretch = ground.round_scale(ground.stretch_at(str(source.geobox.crs), *middle.T), source.geobox.crs)
    area_scale = stretch[0] * stretch[2] - stretch[1] ** 2
    frame["area"] = np.where(dimensions == 2, shapely.area(shapes) * area_scale, np.nan)
    frame["length"] = np.where(dimensions == 1, shapely.length(shapes) * np.sqrt(area_scale), np.nan)
    notes = []
    for note, shape, cells, area, reason in zip(frame["note"], shapes, footprints, frame["area"], reasons, strict=True):
        remarks = [note]
        if cells is not None:
            if cells.weights.sum() < 0.999:
                remarks.append(f"partly {OUTSIDE}")
            if area < 0.999 * source.chip**2:
                unit = "cell" if area < source.cell[0] * source.cell[1] else "chip"
                remarks.append(f"smaller than a {unit}")
            remarks.append(reason)
        elif shape is not None:
            remarks.append(OUTSIDE)
        notes.append("; ".join(filter(None, remarks)))
    frame["note"] = notes


def rows_of(frame: gpd.GeoDataFrame, columns: dict[str, Any], attrs: dict[Any, Any]) -> gpd.GeoDataFrame:
    """Join the places of `frame` with `columns`, which hold the same number of consecutive rows for each place."""
    rows_per_place = len(columns["cover"]) // len(frame)
    places = frame.iloc[np.repeat(np.arange(len(frame)), rows_per_place)].reset_index(drop=True)
    sizes = [name for name in ("area", "length") if frame[name].notna().any()]
    rows = pd.concat([places[["name"]], pd.DataFrame(columns), places[[*sizes, "note"]]], axis=1)
    if label := label_rows(xr.Dataset(attrs=attrs)):
        rows["correction"] = label
    rows = gpd.GeoDataFrame(rows, geometry=places.geometry)
    rows.attrs = {name: attrs[name] for name in ("error_note", "before", "after") if name in attrs}
    return rows
