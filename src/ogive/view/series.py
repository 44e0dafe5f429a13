"""Graphs: speed through time, speed along a line, the network of pairs."""

from collections.abc import Mapping
from typing import Any, Unpack

import numpy as np
import pandas as pd
import xarray as xr
from matplotlib.axes import Axes
from matplotlib.collections import LineCollection
from matplotlib.figure import Figure
from matplotlib.ticker import MaxNLocator
from scipy.ndimage import binary_dilation
from scipy.sparse import coo_array
from scipy.sparse.csgraph import connected_components

from .. import areas, flags
from .._advice import advise
from ..core import grid, provenance
from ..core._datasets import standard_input
from ..core._runtime.words import format_count
from ..core._tables.dates import parse_date_columns
from ..core._velocity import not_asked
from ..core._velocity.median_map import locate
from ..core._velocity.speed import with_speed_error
from ..core._velocity.unseen import FAR, read_image_dates
from ..core._velocity.unseen import find_far_windows as find_far_windows
from ..cube.places import as_point, name_places, read_places
from ..errors import ParameterError
from ..store._points import read_by_point
from . import style
from ._areas import MOST_PLACES, is_area_mean, places_of
from ._options import PageStyle, spell_out_options
from ._panels import Panels
from ._profile import draw_band
from ._profile import speed_profile as speed_profile
from ._tables import escape
from ._units import read_unit

_TRUTH, _STAKE = "#D55E00", "black"
_TICK_HEIGHT = 0.02
"""The middle of the ticks at the dates of the images, as a share of the panel's height."""
_HEADROOM = 1.08
"""The top of a panel over its highest speed."""


@standard_input(directions="unused", series="times", pairs="dates", all_pairs=True)
@spell_out_options
def plot_series(
    series: xr.Dataset | Mapping[str, xr.Dataset],
    points: Any = None,
    *,
    pairs: xr.Dataset | None = None,
    truth: xr.Dataset | Mapping[str, pd.Series] | None = None,
    stakes: pd.DataFrame | None = None,
    together: bool = False,
    units: str = "m/yr",
    **options: Unpack[PageStyle],
) -> Figure:
    """Plot speed through time at points or of areas: the series with its 1- and 2-sigma bands, and what lies behind it.

    One panel for each point. Times with an invalid flag (a gap, too few pairs) are shaded and interrupt the line.
    Ticks mark the dates of the images, and windows more than a month from any are dashed. Of
    several sources in one panel each has a colour and its 1-sigma band; a velocity of pairs is drawn as bars from date
    1 to date 2 with the error of each.

    Parameters
    ----------
    series : xr.Dataset or mapping name -> Dataset
        dims (time, y, x), with `v` or `vx` and `vy`, `v_error` [meter/year], `flag`; or several sources by name, also
        velocities (mid_date, y, x) and those of others. Speeds are shown as each source gives them.
        Or results of `areas.mean`.
    points : points or polygons: one, a list, a mapping by name, a vector file or a GeoDataFrame
        Bare coordinates are those of the first source's map, or degrees. A point is read from the cell that holds it,
        in every source. A polygon or a line gives its `areas.mean`.
        For means of areas: the names to show, by default all.
    pairs : xr.Dataset, optional
        The velocity that was inverted: each valid pair is a thin bar from date 1 to date 2 at its speed. For means of
        areas: those of the pairs.
    truth : xr.Dataset or mapping name -> Series, optional
        Known speed [meter/year]: `vx`, `vy` (time, y, x) on the same coordinates, or Series with dates as index.
    stakes : DataFrame, optional
        Measured on the ground: columns `name` (as in `points`), `t1`, `t2`, `v` or `vx`, `vy` and, if known,
        `v_error` [meter/year]; for a table of `validate.stakes` use `stakes_series`.
    together : bool
        All points in one panel.
    title : str, optional
        Above all panels. "" also drops the name of a single place.
    width_mm, path, ax, units
        As in `speed_map`.

    Raises
    ------
    ParameterError
        No source, no point, a point outside the grid of the first source, stakes without the columns.
    """
    unit = read_unit(units)
    sources = _read_sources(series, pairs, truth, stakes)
    first = next(iter(sources.values()))
    points, places = _read_places(sources, pairs, points)
    _warn_of_areas(places)
    if places and isinstance(truth, xr.Dataset):
        raise ParameterError("truth", rule="of areas must be series by name", fix="pass {'name': pandas.Series}")
    title = options.get("title")
    groups = {"": list(points)} if together else {name: [name] for name in points}
    panels = Panels(options, (7.5, 3.4 if together else 0.9 + 2.1 * len(groups)), len(groups), sharex=True)
    for ax, (heading, names) in zip(panels.axes, groups.items()):
        # What the user has drawn before stays in view.
        tops = [ax.get_ylim()[1] / _HEADROOM] if ax.has_data() else []
        cells = {name: points[name] for name in names if name not in places}
        means = {name: places[name] for name in names if name in places}
        tops += _draw_means(ax, list(sources), means, len(cells), unit.factor)
        tops += _draw_sources(ax, sources, cells, len(names), unit.factor) if cells else []
        for name in names:
            if pairs is not None and name in cells:
                place = grid.points_on({name: points[name]}, grid.geobox_of(first), grid.geobox_of(pairs))
                tops.append(_draw_pairs(ax, pairs, name, place[name], factor=unit.factor))
            true_speed = _truth_at(truth, name, points[name])
            if true_speed is not None:
                true_speed = true_speed * unit.factor
                dates = style.day_number(true_speed.index)
                ax.plot(dates, true_speed.to_numpy(), color=_TRUTH, lw=1.2, ls="--", label="truth", zorder=4)
                tops.append(float(true_speed.max()))
            if stakes is not None:
                tops.append(_draw_stakes(ax, stakes[stakes["name"] == name], unit.factor))
        finite = [t for t in tops if np.isfinite(t)]
        ax.set_ylim(0, _HEADROOM * max(finite) if finite and max(finite) > 0 else 1.0)
        ax.set_title("" if title == "" and len(groups) == 1 else heading, fontsize=9, loc="left", parse_math=False)
        style.graph_axes(ax)
    labels = {name: provenance.correction(source).label for name, source in sources.items()}
    notes = [f"{name}: {label}" if len(labels) > 1 else label for name, label in labels.items() if label]
    panels.axes[0].set_title("; ".join(notes), fontsize=9, loc="right", parse_math=False)
    panels.label_series(unit.relabel(style.SPEED_LABEL))
    panels.add_legend(6)
    if title:
        panels.set_title(title)
    return panels.save()


def _warn_of_areas(places: Mapping[str, list[xr.Dataset | None]]) -> None:
    """Warn of the areas that reach into cells which their run did not match: a figure does not show their notes."""
    for name, sources in places.items():
        if any(not_asked.CELLS in str(means["note"].values) for means in sources if means and "note" in means.coords):
            not_asked.warn("plot_series", f"{name} lies at least in part")


def _read_sources(series: Any, pairs: Any, truth: Any, stakes: Any) -> dict[str, xr.Dataset]:
    """Return the sources by name, after a check of all that `plot_series` draws."""
    sources = dict(series) if isinstance(series, Mapping) and not isinstance(series, xr.Dataset) else {"series": series}
    if not sources:
        raise ParameterError("series", rule="needs at least one source", fix="pass a series or {'name': series}")
    for name, source in [*sources.items(), *([] if pairs is None else [("pairs", pairs)])]:
        if not isinstance(source, xr.Dataset) or not ("v" in source or {"vx", "vy"} <= set(source.data_vars)):
            fix = advise("pass pairs or a series, as {ogive.open_velocity} gives them", "what {ogive.areas.mean} gives")
            raise ParameterError(name, rule="must be a dataset with speeds", value=type(source).__name__, fix=fix)
    if truth is not None and not isinstance(truth, Mapping):
        raise ParameterError("truth", rule="must be a dataset or series by name", fix="pass {'name': pandas.Series}")
    if stakes is not None:
        columns = set(map(str, getattr(stakes, "columns", ())))
        if not ({"name", "t1", "t2"} <= columns and ("v" in columns or {"vx", "vy"} <= columns)):
            raise ParameterError("stakes", rule="need the columns name, t1, t2 and v or vx, vy", value=sorted(columns))
    return sources


def _read_places(
    sources: dict[str, xr.Dataset], pairs: xr.Dataset | None, places: Any
) -> tuple[dict[str, tuple[float, float]], dict[str, list[xr.Dataset | None]]]:
    """Return all places by name, with NaN for areas; and the means of the areas in each source, then in the pairs."""
    first = next(iter(sources.values()))
    nowhere = (np.nan, np.nan)
    datasets = sources | ({} if pairs is None else {"pairs": pairs})
    if is_area_mean(first):
        means = places_of(datasets, places)
        return dict.fromkeys(means, nowhere), means
    if places is None:
        fix = "pass {'name': (x, y)} or a polygon; " + advise("for a mean with its error, use {ogive.areas.mean}")
        raise ParameterError("points", rule="must name places on the map", fix=fix)
    geobox = grid.geobox_of(first)
    named = name_places(places, geobox)
    points = {name: point for name, place in named.items() if (point := as_point(place, geobox)) is not None}
    shapes = {name: place for name, place in named.items() if name not in points}
    if points or not shapes:
        locate(first, points)
    for dataset in sources.values() if points else ():
        not_asked.warn_of_points("plot_series", dataset, grid.points_on(points, geobox, grid.geobox_of(dataset)))
    if len(shapes) > MOST_PLACES:
        raise ParameterError(
            "points", rule=f"must be at most {MOST_PLACES} areas", value=len(shapes), fix="select some"
        )
    if not shapes:
        return points, {}
    frame = read_places(shapes, geobox)
    means = places_of({name: areas.mean(dataset, frame, names="name") for name, dataset in datasets.items()}, None)
    return points | dict.fromkeys(means, nowhere), means


def _draw_sources(
    ax: Axes, sources: Mapping[str, xr.Dataset], points: Mapping[str, tuple[float, float]], count: int, factor: float
) -> list[float]:
    """Draw all sources at all points in a panel of `count` places; return the highest speeds to show."""
    home = grid.geobox_of(next(iter(sources.values())))
    alone = len(sources) * count == 1
    tops = []
    spans = []
    for i, (source, dataset) in enumerate(sources.items()):
        for j, (name, point) in enumerate(points.items()):
            kind = _style_line(list(sources), i, name, j, count, source)
            place = grid.points_on({name: point}, home, grid.geobox_of(dataset))
            try:
                (row,), (column,) = locate(dataset, place)
            except ParameterError:
                if i == 0:
                    raise
                continue  # sources need not cover each other
            if "mid_date" in dataset.dims:
                tops.append(_draw_pairs(ax, dataset, name, place[name], errors=True, factor=factor, **kind))
                dates = [dataset[f"acquisition_date_img{k}"].values for k in (1, 2)]
                spans.append(style.day_number(np.stack(dates)))
            else:
                tops.append(
                    _draw_series(ax, dataset.isel(y=row, x=column).compute(), alone=alone, factor=factor, **kind)
                )
                spans.append(style.window_edges(dataset, "time").T)
    ends = [(np.min(low), np.max(high)) for low, high in spans]
    ax.set_xlim(min(low for low, _ in ends), max(high for _, high in ends))
    return tops


def _draw_means(
    ax: Axes, sources: list[str], places: Mapping[str, list[xr.Dataset | None]], points: int, factor: float
) -> list[float]:
    """Draw the means of areas, as `_draw_sources` draws points.

    A mean beyond those of the sources is that of their pairs.
    """
    count = points + len(places)
    tops = []
    alone = len(sources) * count == 1
    for j, (name, means) in enumerate(places.items(), points):
        for i, mean in enumerate(means):
            if mean is None:
                continue
            kind = _style_line(sources, i, name, j, count, "mean speed") if i < len(sources) else {}
            speed = mean.drop_vars(["vx", "vy"])  # the mean speed is not that of the mean vector
            if "mid_date" in mean.dims:
                tops.append(_draw_bars(ax, speed, errors=bool(kind), factor=factor, **kind))
                ax.autoscale_view()
            else:
                tops.append(_draw_series(ax, speed, alone=alone, factor=factor, **kind))
    return tops


def _style_line(sources: list[str], i: int, place: str, j: int, count: int, default: str) -> dict[str, Any]:
    """Return the colour and the label of source `i` at place `j` of `count`. The label names what differs."""
    words = [word for word, number in ((sources[i], len(sources)), (place, count)) if number > 1]
    label = ", ".join(words) or default
    return {"colour": style.LINES[(i * count + j) % len(style.LINES)], "label": escape(label)}


def _draw_series(
    ax: Axes,
    cell: xr.Dataset,
    *,
    colour: str = style.LINES[0],
    label: str = "series",
    alone: bool = True,
    factor: float = 1.0,
) -> float:
    """Draw line, bands and shaded gaps; return the highest speed to show. `factor` converts to the figure's unit."""
    v = np.hypot(cell["vx"].values, cell["vy"].values) if "vx" in cell else cell["v"].values
    if "flag" in cell:
        v = np.where(flags.invalid(cell["flag"].values), np.nan, v)
    v = v.astype(np.float64) * factor
    time = style.day_number(cell["time"].values)
    top = v
    if "v_error" in cell:
        error = cell["v_error"].values.astype(np.float64) * factor
        for sigma, alpha in ((2, 0.15), (1, 0.25)) if alone else ((1, 0.2),):
            band = f"{sigma}-sigma band" if alone else None
            draw_band(ax, time, v, sigma * error, label=band, color=colour, alpha=alpha, zorder=3)
        top = np.where(np.isfinite(error), v + (2 if alone else 1) * error, v)
    edges = style.window_edges(cell, "time")
    images = style.day_number(read_image_dates(cell))
    is_far = find_far_windows(edges, images) & np.isfinite(v)
    # A marker as well: a single time between two gaps has no line.
    ax.plot(time, np.where(is_far, np.nan, v), color=colour, lw=1.4, marker=".", ms=3.5, label=label, zorder=5)
    if is_far.any():
        joined = np.where(binary_dilation(is_far), v, np.nan)
        look: dict[str, Any] = {"ls": "--", "marker": "o", "ms": 3, "mfc": "white", "markevery": is_far.tolist()}
        ax.plot(time, joined, color=colour, lw=1.0, label=FAR if alone else "_", zorder=5, **look)
    if alone and (shown := images[(images >= edges.min() - 1) & (images <= edges.max())]).size:
        kind: dict[str, Any] = {"marker": "|", "color": "black", "lw": 0.7, "transform": ax.get_xaxis_transform()}
        ax.scatter(shown, np.full(shown.size, _TICK_HEIGHT), label="images", zorder=6, **kind)
    gaps = np.ma.clump_masked(np.ma.masked_invalid(v)) if alone else []  # type: ignore[no-untyped-call]
    for k, gap in enumerate(gaps):
        start = edges[gap.start, 0]
        stop = edges[gap.stop - 1, 1]
        ax.axvspan(start, stop, color="0.93", lw=0, zorder=0, label="_" if k else "no valid speed")
    return float(np.nanmax(top)) if np.isfinite(top).any() else np.nan


def _draw_pairs(
    ax: Axes,
    pairs: xr.Dataset,
    name: str,
    point: tuple[float, float],
    *,
    colour: str = "0.35",
    label: str = "pairs",
    errors: bool = False,
    factor: float,
) -> float:
    """Draw a bar from date 1 to date 2 for each valid pair, with its error if wanted."""
    (row,), (column,) = locate(pairs, {name: point})
    wanted = [n for n in ("vx", "vy", "flag", "acquisition_date_img1", "acquisition_date_img2") if n in pairs.variables]
    bars = [n for n in ("v_error", "vx_error", "vy_error", "vx_error_px", "vy_error_px") if errors and n in pairs]
    cell = read_by_point(pairs)[[*wanted, *bars]].isel(y=row, x=column).compute()
    return _draw_bars(ax, cell, colour=colour, label=label, errors=bool(bars), factor=factor)


def _draw_bars(
    ax: Axes, cell: xr.Dataset, *, colour: str = "0.35", label: str = "pairs", errors: bool, factor: float
) -> float:
    """Draw the pairs of one cell or place; return the highest speed that the axis must show."""
    v = (np.hypot(cell["vx"].values, cell["vy"].values) if "vx" in cell else cell["v"].values).astype(np.float64)
    v *= factor
    valid = np.isfinite(v) & (~flags.invalid(cell["flag"].values) if "flag" in cell else True)
    if not valid.any():
        return np.nan
    start, stop = (style.day_number(cell[f"acquisition_date_img{i}"].values)[valid] for i in (1, 2))
    lines = [[(a, s), (b, s)] for a, b, s in zip(start, stop, v[valid])]
    alpha = float(np.clip(12 / valid.sum() ** 0.6, 0.08, 0.6))
    ax.add_collection(LineCollection(lines, colors=colour, linewidths=0.6, alpha=alpha, zorder=2, label=label))
    if errors:
        error = with_speed_error(cell)["v_error"].values[valid].astype(np.float64) * factor
        middle = (start + stop) / 2
        upright = [[(m, max(s - e, 0)), (m, s + e)] for m, s, e in zip(middle, v[valid], error) if np.isfinite(e)]
        ax.add_collection(LineCollection(upright, colors=colour, linewidths=0.5, alpha=alpha, zorder=2))
    # One pair in ten may be wild and must not squash the series.
    return float(np.percentile(v[valid], 90))


def _truth_at(
    truth: xr.Dataset | Mapping[str, pd.Series] | None, name: str, point: tuple[float, float]
) -> pd.Series | None:
    if truth is None:
        return None
    if not isinstance(truth, xr.Dataset):
        return truth.get(name)
    cell = truth[["vx", "vy"]].sel(x=point[0], y=point[1], method="nearest").compute()
    return pd.Series(np.hypot(cell["vx"].values, cell["vy"].values), index=pd.DatetimeIndex(cell["time"].values))


def _draw_stakes(ax: Axes, stakes: pd.DataFrame, factor: float) -> float:
    if stakes.empty:
        return np.nan
    ends = parse_date_columns([stakes["t1"], stakes["t2"]], [], "stakes", ParameterError)
    start, stop = (style.day_number(end.to_dates("stakes")) for end in ends)
    parts = [stakes[c].to_numpy(np.float64) * factor for c in (("v",) if "v" in stakes else ("vx", "vy"))]
    v = np.hypot(*parts) if len(parts) == 2 else parts[0]
    error = stakes["v_error"].to_numpy(np.float64) * factor if "v_error" in stakes else None
    middle = (start + stop) / 2
    half = (stop - start) / 2
    kind: dict[str, Any] = {"fmt": "none", "ecolor": _STAKE, "elinewidth": 1.5, "capsize": 2.0, "zorder": 6}
    ax.errorbar(middle, v, xerr=half, yerr=error, label="stakes", **kind)
    return float(np.nanmax(v + (error if error is not None else 0)))


@standard_input(directions="unused", pairs="dates", all_pairs=True)
@spell_out_options
def pair_network(pairs: pd.DataFrame | xr.Dataset, **options: Unpack[PageStyle]) -> Figure:
    """Draw the pairs in time: one bar from date 1 to date 2 for each, a tick for each scene.

    The number of networks matters for inversion: velocities of two unconnected networks share no image, so only
    regularisation ties them together.

    Parameters
    ----------
    pairs : DataFrame or xr.Dataset
        Table of pairs (`t1`, `t2`), or a velocity.
    title : str, optional
        Default: number of scenes, pairs and networks.
    width_mm, path, ax
        As in `speed_map`.

    Raises
    ------
    ParameterError
        No pairs.
    """
    names = ("acquisition_date_img1", "acquisition_date_img2") if isinstance(pairs, xr.Dataset) else ("t1", "t2")
    if not isinstance(pairs, xr.Dataset) and not set(names) <= set(getattr(pairs, "columns", ())):
        fix = "pass what make_pairs or open_velocity gives"
        raise ParameterError("pairs", rule="must be pairs, or a table with t1 and t2", fix=fix)
    dates = np.stack([np.asarray(pairs[n].values, "datetime64[ns]") for n in names])
    count = dates.shape[1]
    if not count:
        raise ParameterError("pairs", rule="needs at least one pair", fix="widen the rules of make_pairs")
    scenes, index = np.unique(dates, return_inverse=True)
    index = index.reshape(2, count)
    graph = coo_array((np.ones(count), (index[0], index[1])), shape=(scenes.size, scenes.size))
    networks = int(connected_components(graph, directed=False)[0])
    days = (dates[1] - dates[0]) / np.timedelta64(1, "D")
    row = np.empty(count)
    row[np.lexsort((days, dates[0]))] = np.arange(1, count + 1)
    panel = Panels(options, (7.5, float(np.clip(1.6 + 0.12 * count, 2.6, 4.0))))
    (ax,) = panel.axes
    x = style.day_number(dates)
    bars = LineCollection(
        [[(x[0, i], row[i]), (x[1, i], row[i])] for i in range(count)],
        array=days,
        cmap="cividis_r",
        linewidths=float(np.clip(160 / count, 0.6, 4.0)),
    )
    ax.add_collection(bars)
    low = -0.04 * count - 1.5
    ax.plot(style.day_number(scenes), np.full(scenes.size, low), "|", color="black", ms=8, label="scenes")
    margin = 0.02 * float(np.ptp(x)) or 1.0
    ax.set_xlim(float(x.min()) - margin, float(x.max()) + margin)
    ax.set_ylim(low - 0.03 * count - 1, count + 1)
    style.date_axis(ax)
    ax.set_ylabel("Pair, by date of image 1", fontsize=9)
    ax.set_yticks([t for t in MaxNLocator(5, integer=True).tick_values(1, count) if 1 <= t <= count])
    style.add_colour_bar(panel.figure, bars, "Separation (days)", cax=ax.inset_axes((1.02, 0.0, 0.025, 1.0)))
    plural = "network" if networks == 1 else "separate networks"
    title = f"{scenes.size} scenes, {format_count(count, 'pair')}, {networks} {plural}"
    ax.set_title(panel.choose_title(title), fontsize=10)
    return panel.save()
