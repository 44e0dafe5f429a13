"""A velocity Dataset from the maps, dates and codes of a file of others: names, order and attributes are ogive's."""

import re
from collections.abc import Mapping
from typing import Any

import dask.array as da
import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import flags
from ..core import grid, provenance
from ..core._attrs import ATTRIBUTES, PAIR_ATTRIBUTES, RATE, map_attributes
from ._itslive import token_date

MAPS = ("vx", "vy", "v")
ERRORS = ("vx_error", "vy_error")
RADAR = {
    "vr": "velocity in slant range, away from the radar; not filtered or corrected",
    "va": "velocity along the flight of the radar; not filtered or corrected",
}
"""The variables that a radar measures; `vx` and `vy` follow from them only with an assumption about vertical motion."""
INTEGERS = {"chip_size_width": (np.uint16, 0), "chip_size_height": (np.uint16, 0), "interp_mask": (np.uint8, 255)}
"""Type and missing value of the maps that are not velocities."""
CODES = tuple(f"{kind}_img{k}" for kind in ("mission", "satellite", "sensor") for k in (1, 2))
PER_PAIR = re.compile(r"v[xy]_(error|stable_shift)(_\w+)?|v[ra]_error|stable_(shift_flag|count_\w+)")


def assemble(
    maps: Mapping[str, Any], pairs: Mapping[str, Any], box: GeoBox, source: NDArray[Any], **origin: Any
) -> xr.Dataset:
    """Make a velocity Dataset from its maps (pairs, y, x), its values for each pair and its grid.

    Parameters
    ----------
    maps : mapping of DataArray
        `vx`, `vy` [meter/year], NaN where missing; optionally `v`, `vr`, `va`, `interp_mask`, chip sizes, and errors
        where each vector has its own.
    pairs : mapping of (N,) arrays
        Acquisition dates; optionally `date_center`, `mid_date`, codes, image ids, errors and shifts.
    box : GeoBox
    source : str array, (N,) or scalar
        Where the pairs come from.
    **origin
        For the provenance.
    """
    # 1. Maps and their flags.
    axes = ("mid_date", "y", "x")
    maps = {n: m.transpose(*axes).variable.to_base_variable() for n, m in maps.items()}
    valid = maps["vx"].notnull() & maps["vy"].notnull()
    flag = ~valid * np.uint16(flags.NO_DATA)
    if "interp_mask" in maps:
        flag = flag + (valid & (maps["interp_mask"] == 1)) * np.uint16(flags.INTERPOLATED)
    if "v" not in maps:
        maps["v"] = (maps["vx"] ** 2 + maps["vy"] ** 2) ** 0.5
    data: dict[str, Any] = {n: (axes, maps[n].data.astype(np.float32), map_attributes(n)) for n in MAPS if n in maps}
    data |= {n: (axes, maps[n].data.astype(np.float32), {**RATE, **_get_long_name(n)}) for n in ERRORS if n in maps}
    data |= {n: (axes, maps[n].data.astype(np.float32), {**RATE, "long_name": RADAR[n]}) for n in RADAR if n in maps}
    data |= {n: (axes, maps[n].data, map_attributes(n)) for n in INTEGERS if n in maps}
    data["flag"] = (axes, flag.data, {**flags.attributes(), "grid_mapping": "mapping"})
    # 2. What each pair has one of.
    pairs = _normalise_pairs(dict(pairs))
    count = len(pairs["acquisition_date_img1"])
    dates = [pairs[f"acquisition_date_img{k}"] for k in (1, 2)]
    centre = microseconds(pairs.get("date_center", dates[0] + (dates[1] - dates[0]) // 2))
    middle = microseconds(pairs["mid_date"]) if "mid_date" in pairs else token_date(centre, dates[0])
    coords: dict[str, Any] = {
        "mid_date": middle,
        "date_center": centre,
        "acquisition_date_img1": dates[0],
        "acquisition_date_img2": dates[1],
        "date_dt": ((dates[1] - dates[0]) / np.timedelta64(1, "D")).astype(np.float32),
        "pair_id": np.arange(count),
        **{n: pairs[n] for n in CODES if n in pairs},
        "source": np.broadcast_to(source.astype(object), count).copy(),
    }
    for name, values in pairs.items():
        if PER_PAIR.fullmatch(name):
            units = {"units": "meter/year"} if name[0] == "v" else {}
            data[name] = (
                "mid_date",
                np.asarray(values, np.float32 if name[0] == "v" else None),
                units | _get_long_name(name),
            )
    # Not coordinates: those are computed with every map.
    data |= {n: ("mid_date", pairs[n], PAIR_ATTRIBUTES[n]) for n in ("image_id1", "image_id2") if n in pairs}
    # 3. All of it, on the grid.
    coords = {n: ("mid_date", values, PAIR_ATTRIBUTES[n]) for n, values in coords.items()}
    out = xr.Dataset(data, {**coords, **grid.coordinates(box), "mapping": grid.mapping(box)})
    out.attrs = {**attributes("velocity"), "title": "Glacier surface velocity of image pairs"}
    return provenance.record(out, "open_velocity", **origin)


def _get_long_name(name: str) -> dict[str, str]:
    """Return the long name of a variable with one value for each pair, without saying how others made it."""
    return {"long_name": ATTRIBUTES.get(name, {}).get("long_name", name.replace("_", " "))}


def attributes(kind: str) -> dict[str, Any]:
    """Return the global attributes of a velocity or a series that others made."""
    return {
        "Conventions": "CF-1.11",
        "kind": kind,
        "schema_version": grid.SCHEMA_VERSION,
        "year_length_days": grid.YEAR_DAYS,
        "provenance": "{}",
    }


def _normalise_pairs(pairs: dict[str, Any]) -> dict[str, Any]:
    """Return the pairs with dates exact to a microsecond, image 1 before image 2, and codes as texts.

    Where the file has the later image first its velocity still counts from the earlier to the later image: in such a
    pair over Pine Island Glacier the ice flows to the sea.
    """
    for k in (1, 2):
        pairs[f"acquisition_date_img{k}"] = microseconds(pairs[f"acquisition_date_img{k}"])
    swap = pairs["acquisition_date_img1"] > pairs["acquisition_date_img2"]
    for name in [n for n in pairs if n.endswith(("_img1", "_id1")) and n[:-1] + "2" in pairs and swap.any()]:
        other = name[:-1] + "2"
        first = pairs[name]
        second = pairs[other]
        where = da.where if isinstance(first, da.Array) else np.where
        pairs[name], pairs[other] = where(swap, second, first), where(swap, first, second)
    return pairs | {n: np.array([code_of(c) for c in pairs[n].tolist()], object) for n in CODES if n in pairs}


def code_of(value: Any) -> str:
    """Return a code as text; version 1 files have numbers, which some tables cut to two characters.

    Examples
    --------
    >>> code_of(7.0), code_of("2A"), code_of("8.0"), code_of("8.")
    ('7', '2A', '8', '8')
    """
    return str(value).strip().removesuffix(".0").removesuffix(".")


def microseconds(dates: NDArray[Any]) -> NDArray[Any]:
    """Return dates rounded to microseconds: float64 days carry some hundred nanoseconds of noise."""
    return np.asarray(pd.DatetimeIndex(dates).as_unit("ns").round("us").values, "M8[ns]")
