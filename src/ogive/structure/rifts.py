"""`track_rift`: the line, length, tip and opening of one rift through the scenes of a cube.

start ──► nearest dark line ──► followed to both ends ──► ends fitted, opening measured ──► a row
                 ▲                        │
                 └── next scene ◄── carried with the ice
"""

import logging
import math
from os import PathLike
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..core import grid, ground
from ..core._datasets import standard_input
from ..core._dates.values import parse_timestamp
from ..core._inputs.numbers import check_positive
from ..core._inputs.off_map import is_on_grid, suggest_coordinate_fix
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._runtime.extras import assert_installed
from ..core._velocity import not_asked
from ..cube.places import as_point, name_places, read_line
from ..errors import ParameterError
from ..invert._apply_map import average_pairs
from ..scenes._places.files import POINTS_OR_LINES
from ._fractures.images import read_scenes
from ._rifts import ridges
from ._rifts.curves import Places, as_geometry, heading_at, place_at
from ._rifts.detection import measure_doubtful_ends
from ._rifts.motion import Flow
from ._rifts.pixels import RiftScene, ground_length, to_map, to_pixels
from ._rifts.series import HIDDEN_START, Record, Tracker, has_tip
from ._velocity import read_velocity

log = logging.getLogger("ogive")

UNITS = {
    "length": "m",
    "length_error": "m",
    "min_length": "m",
    "tip_x": "map units",
    "tip_y": "map units",
    "tip_error": "m",
    "advance": "m",
    "advance_error": "m",
    "opening": "m",
    "opening_error": "m",
    "opening_x": "map units",
    "opening_y": "map units",
}
"""The numeric columns of the result."""
_TOLERANCE_PX = 8.0
_LINE_ERROR = 0.002
"""Share of the length that is lost in bends too small to see, or gained from the scatter of the line."""
_FADING_PX = 3.0
"""A tip with a larger error gets a note."""
_END_NOTES = {
    "hidden": "the {} is under cloud or has no data",
    "edge": "the {} is beyond the image",
    "short": "the {} is not seen as far as before: cloud or snow may hide it",
    "blunt": "the {} is blunt: cloud or snow may hide more",
}

_Times = NDArray[np.datetime64]


@standard_input(all_pairs=True)
def track_rift(
    image: Any,
    start: Any,
    *,
    velocity: xr.Dataset | str | PathLike[str] | None = None,
    date: Any = None,
    tip: Any = None,
    tolerance: float | None = None,
    max_speed: float = 5000.0,
    max_opening: float = 2000.0,
    shade: str = "auto",
    band: int | str | None = None,
) -> gpd.GeoDataFrame:
    """Follow one rift through scenes as it moves with the ice, and measure its length, tip and opening.

    Only tiles around the rift are read. The rift runs from its root, which is its mouth or its wider end, to its tip.
    Experimental: among real fractures the line may run on, so look at it. The errors include what lies beyond a break.

    Parameters
    ----------
    image : xr.Dataset, xr.DataArray or path
        A cube of `open_cube`, whose cloud mask counts, or one georeferenced image.
    start : point or line
        A point on the rift, or a rough line along it, which also chooses the branch at a fork: coordinates on the map
        or in degrees, a geometry, a table or a file. The opening is measured at the point or at the middle of the line,
        and that place moves with the ice.
    velocity : xr.Dataset or path, optional
        A map; also a series or pairs, as in `view.speed_map`. It gives `advance`, narrows the search in the
        next scene, and carries a start that is under cloud to a clear scene. A line along the flow gets a note.
    date : optional
        When the rift lay at `start`; the nearest scene is taken. Default: the first scene.
    tip : point, optional
        A place near the end that is to count as the tip, for a rift that closes at both ends.
    tolerance : float, optional
        How far the start may lie from the rift [m]. Default: 8 pixels.
    max_speed : float
        Limits the search in the next scene if there is no velocity [m/yr]. Few shelves are faster than the default.
    max_opening : float
        The widest rift that is sought [m]; at least 6 and at most 145 pixels.
    shade : {"auto", "dark", "bright"}
        Whether the rift is darker or brighter than the ice; "auto" is bright for radar in dB, and else dark.
    band : int or str, optional
        One band of several. Default: their mean.

    Returns
    -------
    gpd.GeoDataFrame
        A row for each scene in the order of `time`, with the line from root to tip; it is empty where the rift is not
        found. Lengths are metres on the ground, errors are 1 sigma, and `note` gives the reason for each gap.

        - `length`, `length_error`: NaN if an end is hidden. `min_length` is the length of the line, also then.
        - `tip_x`, `tip_y`, `tip_error`: where the rift closes, extrapolated beyond what the sensor sees.
        - `advance`, `advance_error`: how far the tip has run through the ice since it was first seen.
        - `opening`, `opening_error`: the distance between the walls at `opening_x`, `opening_y`.

    Raises
    ------
    ParameterError
        An argument is invalid, or the start is off the image.
    GridError
        The image or the velocity is not on a map.

    Notes
    -----
    Any clear dark line at the start counts as a rift, even a flow stripe or a crevasse.

    - A hairline beyond the visible tip makes the rift too short. A sunlit wall makes the opening too small.
    - A rift that is nowhere 2.2 px wide has no opening. Raise `max_opening=` for one wider than 2 km.
    - A cloud that the mask misses is noticed only if an earlier scene showed a longer rift, or if it leaves a blunt
      end.

    Examples
    --------
    >>> coords = {"y": 1_480_000 - 30.0 * np.arange(80), "x": 1_470_000 + 30.0 * np.arange(160)}
    >>> image = xr.DataArray(np.random.default_rng(0).normal(0.7, 0.01, (80, 160)), coords, attrs={"crs": "EPSG:3031"})
    >>> image[38:42, 20:140] = 0.2  # 3600 m long and 120 m wide
    >>> track_rift(image, (1_472_400, 1_478_815))[["length", "opening"]].round(-1).values.tolist()
    [[3610.0, 120.0]]
    """
    assert_installed("track_rift", "skimage", extra="structure")
    scenes = read_scenes(image, band)
    geobox = grid.geobox_of(scenes)
    pixel = ground.pixel_size(geobox)
    tolerance = _TOLERANCE_PX * pixel if tolerance is None else tolerance
    check_positive("tolerance", tolerance, "give it in metres")
    check_positive("max_speed", max_speed, "give it in metres a year")
    check_positive("max_opening", max_opening, "give it in metres")
    is_bright = _is_bright(shade, scenes)
    times, order = _order_times(scenes)
    place = _read_start(start, geobox)
    towards = None if tip is None else _read_tip(tip, geobox)

    def open_scene(index: int) -> RiftScene:
        pixels, mask = (scenes[name].variable for name in ("image", "mask"))
        pixels, mask = (v.isel(time=order[index], missing_dims="ignore") for v in (pixels, mask))
        return RiftScene(pixels, mask, bright=is_bright)

    tracker = Tracker(
        open_scene,
        years=np.nan_to_num((times - times[0]) / np.timedelta64(1, "D")) / grid.YEAR_DAYS,
        flow=None if velocity is None else Flow(average_pairs(read_velocity(velocity)), geobox),
        max_speed=max_speed / pixel,
        tolerance=min(tolerance / pixel, max(geobox.shape)),
        top=ridges.scale_for(max_opening / pixel),
    )
    if tracker.flow is not None and tracker.flow.is_not_asked(place):
        not_asked.warn("track_rift", "the rift lacks a velocity, because it lies at least in part")
    index = _choose_scene(times, date)
    known = tracker.find_start(place, index, towards)
    if isinstance(known, str):
        reason = known + ("" if pd.isna(times[index]) else f" on {pd.Timestamp(times[index]):%Y-%m-%d}")
        fix = advise("give {date=} of a clear scene in which the rift lies at the start")
        log.warning(
            "track_rift: %s. Fix: %s", reason, fix if known == HIDDEN_START else advise(fix, "raise {tolerance=}")
        )
        records = [Record(notes=[reason])] * len(times)
    else:
        records = list(tracker.track(known))
    rows = [_describe(record, geobox) for record in records]
    table = gpd.GeoDataFrame(rows, columns=[*UNITS, "note", "geometry"], crs=str(geobox.crs))
    table = table.astype(dict.fromkeys(UNITS, float))
    table.insert(0, "time", times)
    table.attrs["units"] = dict(UNITS)
    return table


def _describe(record: Record, geobox: GeoBox) -> dict[str, Any]:
    """Convert the record of a scene to a row in metres."""
    if (detection := record.detection) is None:
        return {"note": "; ".join(record.notes), "geometry": shapely.LineString()}
    line = detection.line
    root = detection.root
    tip = detection.tip
    length = ground_length(line, geobox)
    along = length / np.abs(np.diff(line)).sum()
    row: dict[str, Any] = {"min_length": length, "geometry": as_geometry(to_map(line, geobox))}
    notes = [
        _END_NOTES[end.kind].format(name) for name, end in (("tip", tip), ("root", root)) if end.kind in _END_NOTES
    ]
    if tip.kind == "open":
        notes.append("the rift has no tip: it runs into water or shadow")
    if has_tip(detection):
        point = to_map(line[-1], geobox)
        at_root, at_tip = measure_doubtful_ends(detection)
        tip_error = np.hypot(tip.error, at_tip)
        row |= {"tip_x": point.real, "tip_y": point.imag, "tip_error": tip_error * along}
        if tip.kind == "closed" and tip.error > _FADING_PX:
            notes.append("the tip fades: it is thinner than the sensor sees")
        if root.is_seen:
            error = math.hypot(tip_error * along, root.error * along, at_root * along, _LINE_ERROR * length)
            row |= {"length": length, "length_error": error}
    if record.advance is not None:
        row |= {"advance": record.advance[0] * along, "advance_error": record.advance[1] * along}
    if record.opening is not None:
        site = place_at(line, record.site)
        across = ground_length(site + 0.5j * heading_at(line, record.site) * np.array([-1, 1]), geobox)
        point = to_map(site, geobox)
        row |= {"opening": record.opening.width * across, "opening_error": record.opening.error * across}
        row |= {"opening_x": point.real, "opening_y": point.imag}
    return row | {"note": "; ".join([*notes, *record.notes])}


# --- arguments --------------------------------------------------------------------------------------------------------
# The arguments of `track_rift`, checked, and with places in pixels.


def _is_bright(shade: Any, scenes: xr.Dataset) -> bool:
    """Tell whether rifts are brighter than the ice, as their walls are to a radar."""
    if not isinstance(shade, str) or shade not in ("auto", "dark", "bright"):
        raise ParameterError(
            "shade", rule="must be auto, dark or bright", value=repr(shade), fix=advise("leave {shade=} out")
        )
    return shade == "bright" or (shade == "auto" and scenes["image"].attrs.get("units") == "dB")


def _order_times(scenes: xr.Dataset) -> tuple[_Times, NDArray[np.intp]]:
    """Return the sorted times of the scenes, and their positions; a single image may lack its time."""
    times = np.atleast_1d(scenes["time"].values) if "time" in scenes.coords else np.array([np.nan])
    if times.dtype.kind != "M" or np.isnat(times).any():
        if scenes.sizes.get("time", 1) > 1:
            fix = "give it a coordinate time of dates, or open the files with open_cube"
            raise ParameterError("image", rule="needs a date for each scene", value=times.dtype.name, fix=fix)
        times = np.array(["NaT"], "M8[ns]")
    order = np.argsort(times, kind="stable")
    return times[order].astype("M8[ns]"), order


def _choose_scene(times: _Times, date: Any) -> int:
    """Return the index of the scene nearest to a date; without one, of the first."""
    return 0 if date is None else int(np.abs(times - parse_timestamp(date, "date")).argmin())


def _read_start(start: Any, geobox: GeoBox) -> Places:
    """Return one point, or the vertices of one line within the image."""
    if (point := _find_point(start, "start", geobox)) is not None:
        x, y = np.array([point]).T
    else:
        try:
            curve = read_line(start, geobox).curve
        except ParameterError as error:
            rule = "must be one point or one line"
            fix = "give (x, y) on the rift, or a line along it"
            raise ParameterError("start", rule=rule, value=error.value or error.rule, fix=fix) from error
        if curve.is_closed:
            raise ParameterError(
                "start", rule="must be one point or one line", value="a ring", fix="draw along the rift"
            )
        inside = max(shapely.get_parts(curve.intersection(geobox.extent.geom)), key=shapely.length, default=None)
        x, y = shapely.get_coordinates(inside if inside is not None and inside.length else curve).T
    if not is_on_grid(geobox, x.mean(), y.mean()):
        fix = suggest_coordinate_fix(geobox, x, y) or "give coordinates on the image's map, or longitude and latitude"
        raise ParameterError("start", rule="must lie on the image", value=f"({x[0]:.8g}, {y[0]:.8g})", fix=fix)
    return to_pixels(x + 1j * y, geobox)


def _read_tip(tip: Any, geobox: GeoBox) -> complex:
    """Return the place near the end that is to count as the tip."""
    if (point := _find_point(tip, "tip", geobox)) is None:
        raise ParameterError("tip", rule="must be one point", value=type(tip).__name__, fix="give (x, y) near that end")
    return complex(to_pixels(complex(*point), geobox))


def _find_point(place: Any, name: str, geobox: GeoBox) -> tuple[float, float] | None:
    with wrap_parse_errors(name, ParameterError):
        places = list(name_places(place, geobox, prefer=POINTS_OR_LINES).values())
    point = as_point(places[0], geobox) if len(places) == 1 else None
    return point if point is not None and np.isfinite(point).all() else None
