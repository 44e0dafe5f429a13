"""The arguments of `track_rift`, checked, and with places in pixels."""

from numbers import Real
from typing import Any

import numpy as np
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ...core._advice import advise
from ...core._dates.values import parse_timestamp
from ...core._inputs.off_map import is_on_grid, suggest_coordinate_fix
from ...core._inputs.untrusted import wrap_parse_errors
from ...cube.places import as_point, name_places, read_line
from ...errors import ParameterError
from ...scenes._places.files import POINTS_OR_LINES
from .curves import Places
from .pixels import to_pixels

Times = NDArray[np.datetime64]


def check_positive(**numbers: Any) -> None:
    """Refuse what is no positive number."""
    for name, value in numbers.items():
        if isinstance(value, bool) or not isinstance(value, Real) or not 0 < float(value) < np.inf:
            unit = "metres a year" if name == "max_speed" else "metres"
            raise ParameterError(name, rule="must be a positive number", value=repr(value), fix=f"give it in {unit}")


def is_bright(shade: Any, scenes: xr.Dataset) -> bool:
    """Tell whether rifts are brighter than the ice, as their walls are to a radar."""
    if not isinstance(shade, str) or shade not in ("auto", "dark", "bright"):
        raise ParameterError(
            "shade", rule="must be auto, dark or bright", value=repr(shade), fix=advise("leave {shade=} out")
        )
    return shade == "bright" or (shade == "auto" and scenes["image"].attrs.get("units") == "dB")


def order_times(scenes: xr.Dataset) -> tuple[Times, NDArray[np.intp]]:
    """Return the sorted times of the scenes, and their positions; a single image may lack its time."""
    times = np.atleast_1d(scenes["time"].values) if "time" in scenes.coords else np.array([np.nan])
    if times.dtype.kind != "M" or np.isnat(times).any():
        if scenes.sizes.get("time", 1) > 1:
            fix = "give it a coordinate time of dates, or open the files with open_cube"
            raise ParameterError("image", rule="needs a date for each scene", value=times.dtype.name, fix=fix)
        times = np.array(["NaT"], "M8[ns]")
    order = np.argsort(times, kind="stable")
    return times[order].astype("M8[ns]"), order


def choose_scene(times: Times, date: Any) -> int:
    """Return the index of the scene nearest to a date; without one, of the first."""
    return 0 if date is None else int(np.abs(times - parse_timestamp(date, "date")).argmin())


def read_start(start: Any, geobox: GeoBox) -> Places:
    """Return one point, or the vertices of one line within the image."""
    if (point := _find_point(start, "start", geobox)) is not None:
        x, y = np.array([point]).T
    else:
        try:
            curve = read_line(start, geobox).curve
        except ParameterError as error:
            rule, fix = "must be one point or one line", "give (x, y) on the rift, or a line along it"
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


def read_tip(tip: Any, geobox: GeoBox) -> complex:
    """Return the place near the end that is to count as the tip."""
    if (point := _find_point(tip, "tip", geobox)) is None:
        raise ParameterError("tip", rule="must be one point", value=type(tip).__name__, fix="give (x, y) near that end")
    return complex(to_pixels(complex(*point), geobox))


def _find_point(place: Any, name: str, geobox: GeoBox) -> tuple[float, float] | None:
    with wrap_parse_errors(name, ParameterError):
        places = list(name_places(place, geobox, prefer=POINTS_OR_LINES).values())
    point = as_point(places[0], geobox) if len(places) == 1 else None
    return point if point is not None and np.isfinite(point).all() else None
