"""The dates, ids, sensors and orbits of a user's images, from the coordinates that their array has.

stackstac turns the properties of STAC items into coordinates. Here they become items again, so that the rules of
`open_cube` read them. An image of no known sensor is treated as a local file without a product's name.
"""

import logging
import re
from typing import Any

import numpy as np
import pandas as pd
import pystac
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ...core import ground
from ...core._dates import parse_timestamps
from ...core.grid import geobox_of
from ...errors import ItemError, ParameterError
from ...scenes import sensors
from ...scenes._date_orbits import assume_orbits
from ...scenes.sensors._metadata import ASSUMED_ORBIT
from .._bands import PREFIX
from .._scene_labels import list_scene_labels

log = logging.getLogger("ogive")

_REQUIRED = {"scene_id", "mission_code", "satellite_code", "sensor_code", "resampled"}
"""A cube that has these coordinates is labelled already."""
MISSING_LABELS = "missing_labels"
"""Key in the `encoding` of a cube: the warning of what its coordinates did not tell."""
_STAC_PREFIX = re.compile(r"^(sat|s2|landsat|eo|view)_")
"""odc-stac spells the property `sat:relative_orbit` as `sat_relative_orbit`."""
_MAX_TILE_GAP = np.timedelta64(120, "s")
"""The tiles of one overpass are at most this far apart in time."""
_MIN_SATELLITE_PIXEL_M = 2.5
"""Finer images may be from a camera or a drone, whose images can be seconds apart."""


def label_scenes(cube: xr.Dataset, geobox: GeoBox, name: str) -> xr.Dataset:
    """Give a cube the coordinates of `open_cube` along time. Those that it has under these names keep their values."""
    if set(cube.coords) >= _REQUIRED:
        lazy = {key: label for key, label in cube.coords.variables.items() if label.chunks and label.ndim == 1}
        return cube.assign_coords({key: label.compute() for key, label in lazy.items()})
    times = _read_times(cube, name)
    table = _tabulate_coordinates(cube)
    bands = [str(band) for band in np.atleast_1d(cube["band"].values)] if "band" in cube.coords else []
    items = [_make_item(table.iloc[k].dropna().to_dict(), time, geobox, bands) for k, time in enumerate(times)]
    if "relative_orbit" not in table:
        assume_orbits(items)
    labels = {key: values for key, (_, values) in list_scene_labels(items).items()}
    # A platform has entered the items, which spell it in one way.
    for key in (labels.keys() & set(table)) - {"scene_id", "platform", "sensor"}:
        stated = table[key].astype(str if labels[key].dtype == object else float)
        labels[key] = np.where(table[key].notna(), stated, labels[key])
    labels["resampled"] = np.zeros(len(times), bool)
    _check_radar(cube["image"], labels, name)

    # Only what ogive defines stays: the attributes enter the provenance, and other coordinates may hold any object.
    variables = {key: cube[key].variable for key in ("image", "mask")}
    coords: dict[str, Any] = {key: cube[key].variable for key in ("y", "x", "mapping")}
    coords |= {key: ("time", values) for key, values in labels.items()}
    if "band" in cube["image"].dims:
        coords["band"] = cube["band"].values.astype(str).astype(object)
    attrs = {key: value for key, value in cube.attrs.items() if str(key).startswith(PREFIX)}
    for item in items:
        common_names = {key: common for common, keys in sensors.band_keys(item).items() for key in keys}
        if bands and common_names.keys() >= set(bands):
            attrs[PREFIX + sensors.sensor_of(item).name] = "+".join(common_names[band] for band in bands)
    labelled = xr.Dataset(variables, coords, attrs)
    has_assumed_orbits = any(ASSUMED_ORBIT in item.properties for item in items)
    labelled.encoding[MISSING_LABELS] = _describe_missing(labels, has_assumed_orbits)
    return labelled


def check_for_pairs(cube: xr.Dataset) -> None:
    """Refuse unnamed tiles in a cube that was labelled here, and warn if it named no sensor or no orbit."""
    if MISSING_LABELS not in cube.encoding:
        return
    _check_overpasses(cube)
    if cube.encoding[MISSING_LABELS]:
        log.warning("%s", cube.encoding[MISSING_LABELS])


def _read_times(cube: xr.Dataset, name: str) -> NDArray[np.datetime64]:
    """Return the time of each image in UTC."""
    values = np.asarray(cube.get_index("time").values)  # unlike the coordinate, its index converts time zones
    if not values.size or values.dtype.kind not in "MOUT" or pd.isna(values).any():
        fix = 'give the dates: `cube.assign_coords(time=pd.to_datetime(["2022-07-01", ...]))`'
        raise ParameterError(name, rule="needs a date for each image", value=f"time {values}", fix=fix)
    if values.dtype.kind != "M":
        values = parse_timestamps(values.astype(object), f"{name}, coordinate time")
    return np.asarray(values, "datetime64[us]")


def _tabulate_coordinates(cube: xr.Dataset) -> pd.DataFrame:
    """Return one row for each image. stackstac keeps a property that all items share as a scalar."""
    columns = {}
    for key, variable in cube.variables.items():
        if variable.dims == ("time",) or (variable.ndim == 0 and key not in ("id", "scene_id")):
            name = _STAC_PREFIX.sub(r"\1:", str(key))
            columns[name] = np.broadcast_to(variable.values, cube.sizes["time"]).astype(object)
    table = pd.DataFrame(columns).drop(columns="time")
    if "sat:relative_orbit" in table and not {"platform", "constellation", "relative_orbit"} & set(table):
        table["relative_orbit"] = table["sat:relative_orbit"]
    return table


def _make_item(properties: dict[Any, Any], time: np.datetime64, geobox: GeoBox, bands: list[str]) -> pystac.Item:
    """Return an item without files. An image without an id is named by its time, which no selection changes."""
    when = pd.Timestamp(time, tz="UTC")
    scene_id = properties.get("scene_id") or properties.get("id") or when.tz_localize(None).isoformat()
    if "sensor" in properties:
        properties.setdefault("platform", properties["sensor"])
    item = pystac.Item(str(scene_id), None, None, when.to_pydatetime(), properties)
    grid = {"proj:shape": list(geobox.shape), "proj:transform": list(geobox.affine)[:6], "proj:code": str(geobox.crs)}
    for band in bands or ["pan"]:
        item.add_asset(band, pystac.Asset(band, extra_fields=grid))
    try:
        sensors.platform_of(item)
    except ItemError:
        item.collection_id = "ogive-images"
        item.properties["platform"] = "image"
    return item


def _check_overpasses(cube: xr.Dataset) -> None:
    """Refuse tiles of one overpass unless their sensor and ids show that. Their pairs would count as independent."""
    geobox = geobox_of(cube)
    is_coarse = not ground.is_map(geobox) or ground.pixel_size(geobox) >= _MIN_SATELLITE_PIXEL_M
    is_unknown = np.isin(cube["sensor"].values, ["image", *sensors.radars()])
    is_unknown |= pd.Index(cube["scene_id"].values).duplicated(keep=False)
    times = np.sort(cube["time"].values[is_unknown])
    is_repeat = np.diff(times) <= (_MAX_TILE_GAP if is_coarse else np.timedelta64(0, "s"))
    if is_repeat.any():
        raise ParameterError(
            "cube",
            rule="must have one image for each overpass, or its ground would be measured twice",
            value=f"several at {pd.Timestamp(times[is_repeat.argmax()]):%Y-%m-%d %H:%M}",
            fix='in Python, load each orbit by itself; give odc-stac `groupby="solar_day"`, or join the tiles with '
            '`cube.where(cube != 0).groupby("time.date").first().rename(date="time")`',
        )


def _check_radar(image: xr.DataArray, labels: dict[str, NDArray[Any]], name: str) -> None:
    if set(labels["sensor"]) & set(sensors.radars()) and image.attrs.get("units") != "dB":
        fix = 'in Python, convert power: `(10 * np.log10(cube.where(cube > 0))).assign_attrs(cube.attrs, units="dB")`'
        units = image.attrs.get("units", "no attribute units")
        raise ParameterError(name, rule="must hold radar images in dB", value=units, fix=fix)


def _describe_missing(labels: dict[str, NDArray[Any]], has_assumed_orbits: bool) -> str:
    """Say what it costs that sensors or orbits are unknown; "" if both are known."""
    costs = []
    if (labels["sensor"] == "image").any():
        costs.append(
            "The cube names no known sensor. So images of different sensors may be paired, and pairs without stable "
            "ground may get a wider error."
        )
    if np.isin(labels["relative_orbit"], ["", "none"]).any():
        costs.append("The cube names no orbits. So a pair that may be from two orbits gets the error of parallax.")
    elif has_assumed_orbits:
        costs.append("The cube names no orbits, so they are inferred from its dates.")
    if not costs:
        return ""
    fix = 'in Python, add them: `cube.assign_coords(platform="sentinel-2a", relative_orbit=("time", [108, 65, ...]))`'
    return f"{' '.join(costs)} Fix: {fix}"
