"""Calving fronts: find them in scenes, measure them along a centreline, and drop the velocities beyond them.

    scenes ──find_fronts──► lines ──front_positions──► a series with errors
    traced lines ─────────────┘ └───flag_beyond_front──► velocities of the ice alone

All three work in a box that follows a centreline from the ice to the water.
"""

import hashlib
import logging
from os import PathLike
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr

from ..core import grid, ground, provenance
from ..core._datasets import standard_input
from ..core._datasets.directions import check_directions
from ..core._dates import parse_duration, readings
from ..core._inputs.numbers import check_positive
from ..errors import ParameterError
from ._fractures.images import read_scenes
from ._fronts import advance, beyond, edge
from ._fronts.box import DEFAULT_WIDTH_M, Box, Floats, bridge_gaps
from ._fronts.flow import Flow
from ._fronts.pixels import straighten
from ._fronts.sequence import find_edges
from ._fronts.tables import choose_width, read_fronts, surround, to_days
from ._velocity import read_velocity, warn_of_line

log = logging.getLogger("ogive")

_FINEST_M = 10.0
"""The pixel size to which finer images are averaged, at which crevasses are texture and not edges."""
_MIN_SLOPE = 0.5
"""The least slope assumed for a front where it is not seen: metres along the box for each metre across."""


@standard_input(directions="unused", all_pairs=True)
def find_fronts(
    image: Any,
    centreline: Any,
    *,
    width: float = DEFAULT_WIDTH_M,
    band: int | str | None = None,
    velocity: xr.Dataset | str | PathLike[str] | None = None,
) -> gpd.GeoDataFrame:
    """Find the calving front in each optical scene, within a box along a centreline.

    The front is the best line across the box along the edges that a small network has learned from traced fronts.
    Where an image shows several, the matches and the fronts of the neighbouring dates choose; an edge that would have
    to advance faster than ice flows is refused. Unclear parts are left out, and a scene in which less than half remains
    has no front. Fine images are also searched at up to 50 m, if the centreline is long enough for 150 such pixels.
    Only the pixels around the box are read, one scene at a time.

    Parameters
    ----------
    image : xr.DataArray, path or xr.Dataset
        One georeferenced image, or a cube of `open_cube`, whose cloud mask counts.
    centreline : line
        From the ice to the water, as a file, a geometry or a list of (x, y). Begin it 50 pixels or more behind the most
        retreated front, on ice like that at the front, and end it in the water, well beyond the most advanced one.
    width : float
        The width of the box [m]. The default fits between the walls of most fjords; give the glacier's width for its
        whole front.
    band : int or str, optional
        The name of a cube's band, or the number of a file's. Default: the mean of a cube's bands. Water is darkest in
        the near infrared.
    velocity : xr.Dataset or path, optional
        Best the raw matches of these scenes: a glacier keeps its pattern, and loose melange does not. A series or a map
        gives only the speed and the direction. Without it, the centreline's direction is taken on trust.

    Returns
    -------
    GeoDataFrame
        A row for each scene, in the order of time: `time` (NaT for an image without a date); `error` [m, 1 sigma];
        `cover`, the share of the box's width in which the front is seen; `width`; `ice_side`, which is "left" as one
        follows the line; `note`, the reason for what is missing or suspect; and the line, which has several parts if
        it has gaps and is empty if there is no front.

    Raises
    ------
    ParameterError
        The centreline is not one line, misses the image or the velocity, or runs against the flow; or the box has too
        few pixels.

    Notes
    -----
    A line is also empty if it runs along the flow, lies in scattered pieces, or has a close rival. Its error grows with
    the spread of the evidence, with its jumps, and with its distance beyond the matches. An edge is refused if two
    neighbouring dates imply an advance of over 1.5 times the flow, which is 46 m a day without a velocity.

    Examples
    --------
    Bright ice that ends in dark water, 3 km from the western edge of the image:

    >>> x, y = 500_010 + 20 * np.arange(300), 7_702_990 - 20 * np.arange(150)
    >>> brightness = np.where(x < 503_000, np.random.default_rng(0).normal(0.7, 0.1, (150, 300)), 0.05)
    >>> image = xr.DataArray(brightness, {"y": y, "x": x}).rio.write_crs(32622)
    >>> centreline = gpd.GeoSeries([shapely.LineString([(500_500, 7_701_500), (505_500, 7_701_500)])], crs=32622)
    >>> round(find_fronts(image, centreline).geometry[0].centroid.x, -2)
    503000.0
    """
    scenes = read_scenes(image, band)
    box = Box.along(centreline, check_positive("width", width, "give it in metres"), grid.geobox_of(scenes))
    pixel = ground.pixel_size(box.geobox)
    spacing = max(pixel, min(_FINEST_M, box.width / 50))
    _check_box(box, spacing)
    x, y = box.lay_out(spacing)
    flow = None
    if velocity is not None:
        velocity = read_velocity(velocity)
        check_directions(velocity)
        warn_of_line("find_fronts", velocity, centreline)
        flow = Flow(velocity, box, x, y, spacing)
        flow.check_direction()

    def read(scene: int) -> Floats:
        return straighten(scenes.isel(time=scene, missing_dims="ignore"), box, x, y, spacing / pixel)

    dates = _dates_of(scenes, image)
    edges = find_edges(read, to_days(dates), spacing, flow)
    cover = np.array([np.isfinite(found.columns).mean() for found in edges])
    columns = {
        "time": dates,
        "error": [found.error * spacing for found in edges],
        "cover": cover,
        "width": box.width,
        "ice_side": "left",
        "note": [f"in part, {found.reason}" if 0 < share < 1 else found.reason for found, share in zip(edges, cover)],
    }
    lines = [_draw(found.columns, x, y) for found in edges]
    fronts = gpd.GeoDataFrame(columns, geometry=lines, crs=str(box.geobox.crs))
    return fronts.sort_values("time", kind="stable", ignore_index=True)


@standard_input(directions="unused")
def front_positions(
    fronts: Any,
    centreline: Any,
    *,
    velocity: xr.Dataset | str | PathLike[str] | None = None,
    width: float | None = None,
    error: float = 30.0,
    date: str | None = None,
) -> pd.DataFrame:
    """Measure fronts by the curvilinear box method: the area of the box up to the front, divided by its width.

    Parameters
    ----------
    fronts : GeoDataFrame or path, or a list of them
        The result of `find_fronts`, or traced lines. A folder stands for all its vector files.
    centreline : line
        Positions count from its start. If it runs from the ice to the water, they grow as the glacier advances.
    velocity : xr.Dataset or path, optional
        Pairs, a series or a map; six layers are read. Where a front advances faster than the ice flows, both its dates
        get a note, and the advance is added to their errors. This shows lines that follow melange or a moraine.
    width : float, optional
        The width of the box [m]. Default: that in which the fronts were found, or 1000 m for traces.
    error : float
        The error of a traced line [m, 1 sigma]; the default is one pixel of Landsat. Found fronts bring their own.
    date : str, optional
        The column of dates; "year" includes month and day. By default all columns of dates must agree: `date`, `time`
        or the like, and `year` with `month`, `day` or `doy`. Without any, the name of each line, layer, file or folder
        gives the date. A year or a month alone stands for its middle.

    Returns
    -------
    DataFrame
        A row for each front, in the order of time: `time`; `position` and `position_error` [m on the ground]; `cover`,
        the share of the box's width that the front spans; `note`. Gaps in a front are bridged, its ends are continued
        straight across, and both add to the error. Below a cover of one half there is no position.

    Raises
    ------
    ParameterError
        The fronts are no dated lines, or none of them crosses the box.

    Examples
    --------
    >>> centreline = gpd.GeoSeries([shapely.LineString([(500_000, 7_701_500), (505_000, 7_701_500)])], crs=32622)
    >>> front = shapely.LineString([(503_000, 7_700_000), (503_000, 7_703_000)])
    >>> fronts = gpd.GeoDataFrame({"date": ["2020-06-01"]}, geometry=[front], crs=32622)
    >>> round(front_positions(fronts, centreline)["position"][0])
    3000
    """
    table = read_fronts(fronts, date)
    error = check_positive("error", error, "give it in metres")
    width = choose_width(table, width) or DEFAULT_WIDTH_M
    measures = np.tile([np.nan, np.nan, 0.0], (len(table), 1))
    if not table.is_empty.all():
        box = Box.along(centreline, width, surround(table))
        measures = np.array([_measure(distances, box) for distances in _cross(table, box)])
    position, unseen, cover = measures.T
    own = table["error"].astype(float).fillna(error).to_numpy() if "error" in table else error
    notes = [_explain(*row) for row in zip(table["note"], table.is_empty, cover, strict=True)]
    columns = {"position": position, "position_error": np.hypot(own, unseen), "cover": cover, "note": notes}
    series = pd.DataFrame({"time": table["time"], **columns})
    if velocity is None or np.isfinite(position).sum() < 2:
        return series
    flow = read_velocity(velocity)
    warn_of_line("front_positions", flow, centreline)
    box = Box.along(centreline, width, grid.geobox_of(flow))
    return advance.check_advance(series, advance.measure_speed(flow, box, float(np.nanmedian(position))))


@standard_input(velocity=("times", "flags"), all_pairs=True)
def flag_beyond_front(
    velocity: xr.Dataset,
    fronts: Any,
    centreline: Any,
    *,
    width: float | None = None,
    max_gap: Any = "30D",
    date: str | None = None,
) -> xr.Dataset:
    """Drop the velocities of cells that lay beyond the calving front at some time of their pair or window.

    A date without a front of its own takes the more retreated of the fronts before and after it, as far as they lie
    within `max_gap`. If neither does, only what lies beyond both is dropped, and outside the record nothing; a warning
    counts such layers. Cells outside the box stay as they are.

    Parameters
    ----------
    velocity : xr.Dataset
        Pairs, or a series. Lazy input stays lazy; with traced fronts, six layers of the box are read at once, to make
        sure that the centreline runs with the flow.
    fronts, date
        As in `front_positions`.
    centreline : line
        From the ice to the water, as far out as velocities are to be dropped.
    width : float, optional
        The width of the box [m]. Default: that in which the fronts were found, or as wide as the traces reach.
    max_gap : str or timedelta
        How long a front stands for the dates around it. The default bridges one missed pass of Landsat.

    Returns
    -------
    xr.Dataset
        The velocity, with NaN and the flag `flags.BEYOND_FRONT` where the centre of a cell lies beyond the front.
        `front_gap` [days] gives for each layer how far its start or end is from the nearest front, at most.

    Raises
    ------
    ParameterError
        The centreline runs from the water to the ice, or misses the velocity or all fronts; or a front has no date.
    """
    geobox = grid.geobox_of(velocity)
    time = "mid_date" if "mid_date" in velocity.dims else "time"
    gap_days = parse_duration(max_gap, "max_gap") / pd.Timedelta(days=1)
    if not gap_days >= 0:
        raise ParameterError("max_gap", rule="must not be negative", value=repr(max_gap))
    table = read_fronts(fronts, date)
    box = Box.along(centreline, choose_width(table, width) or DEFAULT_WIDTH_M, geobox)
    table = table[~table.is_empty].to_crs(str(geobox.crs))
    if table["time"].isna().any():
        raise ParameterError("fronts", rule="must all have a date", fix="fill in their dates, or drop those rows")
    if choose_width(table, width) is None and len(table):
        box = _widen(box, table)
    along, strip = beyond.locate_cells(velocity, box)
    if np.isnan(along).all():
        raise ParameterError("centreline", rule="must lie on the velocity's grid", fix="check its coordinates")
    distances = np.array([bridge_gaps(row) for row in _cross(table, box)]).reshape(-1, box.strips.size)
    if "ice_side" in table and (table["ice_side"] == "left").all():
        beyond.check_sides(table.geometry, box)
    else:
        beyond.check_flow(velocity, box, along)
    is_used = np.isfinite(distances).any(1)
    days = to_days(table["time"].to_numpy()[is_used])
    periods = to_days(_periods_of(velocity, time))
    limits = np.full((len(periods), box.strips.size), np.nan)
    for layer, (first, last) in enumerate(periods if days.size else ()):
        limits[layer] = beyond.limit_during(days, distances[is_used], first, last, gap_days)
    gaps = np.abs(periods[..., None] - days).min(-1, initial=np.inf).max(-1)
    if far := int(np.count_nonzero(gaps > gap_days)):
        text = "%d of %d layers have a date without a calving front within %g days, and may keep velocities on water"
        log.warning(text + ": see front_gap", far, len(gaps), gap_days)
    attrs = {"long_name": "time from the start or end to the nearest calving front, at most", "units": "days"}
    out = beyond.drop_beyond(velocity, time, limits, along, strip)
    out["front_gap"] = (time, np.where(np.isfinite(gaps), gaps, np.nan).astype(np.float32), attrs)
    checksum = hashlib.sha256(box.curve.wkb + days.tobytes() + distances.round(2).tobytes()).hexdigest()[:16]
    return provenance.record(out, "structure.flag_beyond_front", width=box.width, max_gap=gap_days, fronts=checksum)


def _check_box(box: Box, spacing: float) -> None:
    """Refuse a box that misses the image, or is too small to tell textures apart."""
    if not box.curve.intersects(shapely.box(*box.geobox.boundingbox)):
        raise ParameterError("centreline", rule="must lie on the image", fix="check its coordinates; x comes first")
    if box.width < edge.MIN_ROWS * spacing:
        rule = f"must be at least {edge.MIN_ROWS} pixels, {edge.MIN_ROWS * spacing:g} m"
        raise ParameterError("width", rule=rule, value=box.width, fix="widen the box, or use finer images")
    if box.width > (side := max(box.geobox.shape) * ground.pixel_size(box.geobox)) * 2:
        rule = f"must not be far above the size of the image, {side:g} m"
        raise ParameterError("width", rule=rule, value=box.width, fix="give the glacier's width in metres")
    if box.length < edge.MIN_COLUMNS * spacing:
        rule = f"must be at least {edge.MIN_COLUMNS} pixels long, {edge.MIN_COLUMNS * spacing:g} m"
        raise ParameterError(
            "centreline", rule=rule, value=f"{box.length:.0f} m", fix="begin it farther up the glacier"
        )


def _dates_of(scenes: xr.Dataset, image: Any) -> Any:
    """Return the dates of the scenes; a file has that in its name, if it is unambiguous."""
    if "time" in scenes.coords and scenes["time"].dtype.kind == "M":
        return np.atleast_1d(scenes["time"].values).astype("M8[ns]")
    named = readings(Path(image).stem) if isinstance(image, str | PathLike) else []
    when = pd.Timestamp(named[0]).tz_localize(None).to_datetime64() if len(named) == 1 else np.datetime64("NaT", "ns")
    return np.full(scenes.sizes.get("time", 1), when, "M8[ns]")


def _draw(columns: Floats, x: Floats, y: Floats) -> shapely.Geometry:
    """Return the line through these columns of the box's points, in parts between its gaps."""
    rows = np.flatnonzero(np.isfinite(columns))
    if not rows.size:
        return shapely.LineString()
    steps = np.arange(x.shape[1])
    points = np.array([[np.interp(columns[row], steps, axis[row]) for axis in (x, y)] for row in rows])
    parts = np.split(points, np.flatnonzero(np.diff(rows) > 1) + 1)
    return shapely.LineString(parts[0]) if len(parts) == 1 else shapely.MultiLineString(parts)


def _cross(fronts: gpd.GeoDataFrame, box: Box) -> Floats:
    """Return the distances (front, strip) along the box; refuse fronts that all miss it."""
    distances = np.array([box.cross(line) for line in fronts.geometry.to_crs(str(box.geobox.crs))])
    if distances.size and np.isnan(distances).all():
        fix = "draw it through the fronts, from the ice to the water; check the coordinate systems of both"
        raise ParameterError("centreline", rule="must cross at least one of the fronts", fix=fix)
    return distances


def _measure(distances: Floats, box: Box) -> tuple[float, float, float]:
    """Return a front's position, the error that its gaps add [m], and its cover."""
    is_seen = np.isfinite(distances)
    strips = box.strips
    if is_seen.mean() < edge.MIN_COVER:
        return np.nan, np.nan, float(is_seen.mean())
    filled = np.interp(strips, strips[is_seen], distances[is_seen])
    lag = strips.size // 10
    slopes = (distances[lag:] - distances[:-lag]) / (strips[lag] - strips[0])
    slope = np.sqrt(np.nanmean(np.append(slopes, _MIN_SLOPE) ** 2))
    reach = np.abs(strips[:, None] - strips[is_seen]).min(1).mean()
    return box.start + float(filled.mean()), max(slope, _MIN_SLOPE) * reach, float(is_seen.mean())


def _explain(note: Any, is_empty: bool, cover: float) -> str:
    """Return the note of a position."""
    if is_empty:
        return str(note) or "no line"
    spans = f"spans {np.floor(100 * cover):.0f} % of the box" + (", too little" if cover < edge.MIN_COVER else "")
    return "; ".join(text for text in (spans if cover < 1 else "", str(note)) if text)


def _widen(box: Box, fronts: gpd.GeoDataFrame) -> Box:
    """Return the box that holds the traces which cross this one."""
    lines = fronts.geometry[np.isfinite(_cross(fronts, box)).any(1)]
    reach = np.nanmax(np.abs(box.locate(*shapely.get_coordinates(lines).T)[1]), initial=box.width / 2)
    return box._replace(width=2 * float(reach))


def _periods_of(velocity: xr.Dataset, time: str) -> Any:
    """Return the start and end (layer, 2) of pairs or windows; a bare date stands for both."""
    dates = [f"acquisition_date_img{k}" for k in (1, 2)]
    if all(name in velocity.variables for name in dates):
        return np.sort(np.column_stack([velocity[name].values for name in dates]), axis=1)
    if "time_bnds" in velocity.variables:
        return velocity["time_bnds"].transpose(time, ...).values
    return np.column_stack([velocity[time].values] * 2)
