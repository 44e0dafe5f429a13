"""The change of velocity between two periods: `change` as a map, `change_table` by place."""

from functools import partial
from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import xarray as xr
from numpy.typing import NDArray
from scipy.special import erfc

from ..core import grid, provenance
from ..core._attrs import RATE
from ..core._datasets import standard_input
from ..core._velocity import not_asked
from ..errors import ParameterError, enough_memory
from ._average import Columns, Place, extend_to_place, find_seen_cells
from ._by_cell import reduce_cells
from ._footprint import Footprint
from ._means import MIN_COVER, attributes_of, check_cover, describe_marks, over_places, read_areas, rows_of
from ._periods import Period, change_errors, match_months, mean_errors, period, period_text
from ._selection import within
from ._source import AreaInput, Times, source_of, with_time
from ._speed import widening

LEVEL = 0.05
"""Significance level: a change is significant if its p-value is below this."""
VARIABLES = {
    "dv": "change of speed, after minus before",
    "dvx": "change of vx, after minus before",
    "dvy": "change of vy, after minus before",
    "dv_error": "error of dv, 1 sigma",
    "dvx_error": "error of dvx, 1 sigma",
    "dvy_error": "error of dvy, 1 sigma",
    "v_before": "speed in the period before",
    "v_after": "speed in the period after",
}
"""Names and long names of the velocities of a change [meter/year]."""
_SHARES = {
    "cover": "share of the days that are compared, in the period that has fewer",
    "p_value": "chance of a dv at least as large without any change",
}


@enough_memory("areas.change")
@standard_input(of_run="series")
def change(dataset: xr.Dataset, before: Any, after: Any, *, min_cover: float = MIN_COVER) -> xr.Dataset:
    """Map the change of velocity between two periods, with its error and significance; lazy if the dataset is.

    Errors that both periods share cancel: the smoothing by the chip and, between the same seasons, the seasonal drift.
    A calendar month that lies in both periods counts only as far as both have values in it, so a missing summer does
    not look like a change. Days that are left out widen the error.

    Parameters
    ----------
    dataset : xr.Dataset
        A series, or pairs.
    before, after
        Periods as in `period`; `before` ends first, and they do not overlap.
    min_cover : float
        Cells that are compared on a smaller share of the days of either period are NaN.

    Returns
    -------
    xr.Dataset
        dims (y, x): `dv`, `dvx`, `dvy` (after minus before), their 1-sigma errors, `v_before` and `v_after`
        [meter/year]; `cover`; the two-sided `p_value` of `dv`; `significant`, where that is below 0.05. Each cell is
        tested by itself: without any change, one in twenty is significant, in patches. A run of one glacier also
        gives `not_asked`, which is 1 in the cells that the run did not match.

    Raises
    ------
    ParameterError
        A period is not understood or holds no pair or window, or they overlap.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> faster = change(velocity, 2017, 2018)
    >>> faster["dv"].dims, faster.attrs["after"]
    (('y', 'x'), '2018-01-01/2019-01-01')
    """
    source, periods, attrs = _prepare(dataset, before, after, min_cover)
    names = [*VARIABLES, *_SHARES]
    compare = partial(_change_cells, times=source.times, periods=periods, min_cover=min_cover)
    maps = reduce_cells(source, compare, len(names))
    labels = {name: {**RATE, "long_name": text} for name, text in VARIABLES.items()}
    labels |= {name: {"units": "1", "grid_mapping": "mapping", "long_name": text} for name, text in _SHARES.items()}
    variables = {name: (("y", "x"), maps[k], labels[name]) for k, name in enumerate(names)}
    significant_attrs = {"grid_mapping": "mapping", "long_name": f"p_value is below {LEVEL}"}
    variables["significant"] = (("y", "x"), maps[names.index("p_value")] < LEVEL, significant_attrs)
    result = xr.Dataset(variables, grid.georeference(source.geobox), attrs)
    result = not_asked.add_layer(result, dataset)
    return provenance.record(result, "areas.change", before=attrs["before"], after=attrs["after"], min_cover=min_cover)


@enough_memory("areas.change_table")
@standard_input(of_run="series")
def change_table(
    dataset: xr.Dataset,
    outlines: Any,
    *,
    before: Any,
    after: Any,
    names: str | None = None,
    crs: Any = None,
    min_cover: float = MIN_COVER,
) -> gpd.GeoDataFrame:
    """Tabulate the change of each polygon's or line's mean velocity, over the cells and months that both periods cover.

    Parameters
    ----------
    dataset, before, after
        As in `change`.
    outlines, names, crs, min_cover
        As in `table`.

    Returns
    -------
    GeoDataFrame
        A row for each place: `name`, the variables of `change`, with lines `dv_normal` and its error, `area` or
        `length`, `note`, `geometry`. `cover` is the share of the place and of the days, in the period that has less.

    Raises
    ------
    ParameterError, MaskError
        As in `change` and `table`.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> x, y = velocity["x"].values, velocity["y"].values
    >>> change_table(velocity, (x[2], y[9], x[9], y[2]), before=2017, after=2018)["significant"].tolist()
    [False]
    """
    source, periods, attrs = _prepare(dataset, before, after, min_cover)
    frame = read_areas(outlines, dataset, names, crs)

    def compare(cells: Footprint, block: NDArray[Any]) -> Columns | None:
        seen = find_seen_cells(source, block, periods[0].members) & find_seen_cells(source, block, periods[1].members)
        if not seen.any():
            return None
        # Each period fills its gaps from its own pattern, which may be what has changed.
        earlier = Place(source, cells, block, periods[0].members, seen)
        later = Place(source, cells, block, periods[1].members, seen)
        difference = earlier.change_to(later, *periods)
        notes = (difference["note"], describe_marks(source.times, block, cells.weights))
        difference["note"] = "; ".join(filter(None, notes))
        return extend_to_place(difference, source.times.read_mean_flow(block), cells.weights, seen)

    variables = [*VARIABLES, "dv_normal", "dv_normal_error"]
    changes = over_places(source, frame, compare, variables, 1, min_cover, screened=True)
    columns: dict[str, Any] = {name: values[:, 0] for name, values in changes.items()}
    columns["p_value"] = _p_value(columns["dv"], columns["dv_error"]).astype(np.float32)
    columns["significant"] = columns["p_value"] < LEVEL
    return rows_of(frame, columns, attrs)


class _Comparison(NamedTuple):
    """The inputs of a comparison of two periods."""

    source: AreaInput
    """The pairs or windows that belong to either period."""
    periods: list[Period]
    """The earlier and the later period."""
    attrs: dict[str, Any]
    """The global attributes of the result."""


def _prepare(dataset: xr.Dataset, before: Any, after: Any, min_cover: float) -> _Comparison:
    """Check the arguments of `change` or `change_table`, and select the data of both periods."""
    check_cover(min_cover)
    bounds = {"before": period(before, "before"), "after": period(after, "after")}
    dataset = with_time(dataset)
    texts = {name: period_text(dates) for name, dates in bounds.items()}
    if bounds["before"][1] > bounds["after"][0]:
        value = " and ".join(texts.values())
        fix = "give the earlier period first, and let them not overlap"
        raise ParameterError("before", rule="must have ended when after starts", value=value, fix=fix)
    for name, dates in bounds.items():
        within(dataset, [dates], f"{name} ({texts[name]})")  # raises if the period is empty
    dataset = within(dataset, bounds.values(), "before")
    source = source_of(dataset)
    periods = [Period(dates, source.times.spans, source.times.kind == "pairs") for dates in bounds.values()]
    return _Comparison(source, periods, attributes_of(dataset, source, "change") | texts)


def _p_value(value: NDArray[Any], error: NDArray[Any]) -> NDArray[Any]:
    """Return the two-sided p-value of a value with a normal error of this standard deviation."""
    z_score = np.abs(value) / np.maximum(error.astype(np.float64), 1e-100)
    p_value: NDArray[Any] = erfc(z_score / np.sqrt(2))
    return p_value


def _change_cells(block: NDArray[np.float32], times: Times, periods: list[Period], min_cover: float) -> NDArray[Any]:
    """Compute the rows of `VARIABLES` and `_SHARES` for n cells, from their `block` (layers, T, n).

    This changes `block`: it drops the vectors of baselines over which the surface decorrelates.
    """
    times.drop_outlasted(block)
    vectors = [times.vectors(block[:, part.members], part.members) for part in periods]
    months = match_months(periods, [part.valid for part in vectors])
    before = periods[0].average(vectors[0], months=months[0])
    after = periods[1].average(vectors[1], months=months[1])
    errors = change_errors(before, after)
    cover = np.minimum(np.minimum(before.seen, after.seen).round(5), 1.0)
    variances = np.array([mean_errors(mean).noise.sum(axis=0) for mean in (before, after)])
    speeds = np.array([np.hypot(*before.values), np.hypot(*after.values)])
    # To first order, only the error along the flow changes a speed. The tiny term weighs x and y alike at rest.
    squares = before.values**2 + after.values**2 + 1e-100
    x_share = squares[0] / squares.sum(axis=0)
    dv_error = errors.along(x_share) * widening(speeds, variances).mean(axis=0)
    sigmas = np.stack([dv_error, *errors.components()])
    if "vx_error" not in times.layers:
        sigmas = np.full(sigmas.shape, np.nan)
    dv = speeds[1] - speeds[0]
    dvx, dvy = after.values - before.values
    values = np.stack([dv, dvx, dvy, *sigmas, *speeds, cover, _p_value(dv, sigmas[0])])
    values = np.where((cover >= min_cover) & (cover > 0), values, np.nan)
    values[-2] = cover  # the cover is kept where it is too low
    return values
