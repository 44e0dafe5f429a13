"""The sensor files, `catalogs/sensors/*.yaml`, and what they state about the satellites that a velocity names.

A velocity names no sensor, only ITS_LIVE's codes of mission and satellite. `scenes.sensors.Sensor` explains the keys.
"""

from collections.abc import Iterator
from functools import cache
from importlib import resources
from pathlib import Path
from typing import Any

import numpy as np
import yaml
from numpy.typing import NDArray


def catalog_folder() -> Path:
    """Return the folder of the shipped catalogs: in the installed package, or at the top of a source checkout."""
    package = Path(str(resources.files("ogive")))
    installed = package / "catalogs"
    return installed if installed.is_dir() else package.parents[1] / "catalogs"


@cache
def read_sensor_files() -> list[dict[str, Any]]:
    """Read all sensor files, in the order of their names."""
    paths = sorted((catalog_folder() / "sensors").glob("*.yaml"))
    return [yaml.safe_load(path.read_text(encoding="utf-8")) for path in paths]


def list_repeat_cycles() -> list[dict[str, Any]]:
    """List the `repeat_cycle` of each optical fleet that states one."""
    return [sensor["repeat_cycle"] for sensor in read_sensor_files() if "repeat_cycle" in sensor]


def list_radar_codes() -> list[str]:
    """List the short codes of radar satellites: the mission and the first character of the satellite.

    Examples
    --------
    >>> "S1" in list_radar_codes(), "S2" in list_radar_codes()
    (True, False)
    """
    return sorted({code for code, keys in _iterate_platforms() if keys.get("radar")})


def look_up_registration_error(codes: NDArray[np.str_], dates: NDArray[np.datetime64]) -> NDArray[np.float64]:
    """Return the nominal registration error of images by their short codes and dates [m]; NaN where none is stated.

    Examples
    --------
    >>> look_up_registration_error(np.array(["S2", "L7", "XX"]), np.array(["2018"] * 3, "M8[ns]")).tolist()
    [4.9, 5.6, nan]
    """
    errors_m = np.full(codes.shape, np.nan)
    for code, keys in dict(_iterate_platforms()).items():
        if (error_m := keys.get("registration_error_m")) is not None:
            if refinement := keys.get("refinement"):
                error_m = np.where(dates < np.datetime64(refinement["since"]), refinement["error_before_m"], error_m)
            errors_m = np.where(codes == code, error_m, errors_m)
    return errors_m


def list_groups() -> dict[str, str]:
    """Return the group of each satellite whose file states one, by its short code.

    Examples
    --------
    >>> list_groups()["L9"], list_groups()["S2"]
    ('L8_L9', 'S2A_S2B')
    """
    return {code: keys["group"] for code, keys in _iterate_platforms() if keys.get("group")}


def name_sensor(prefix: str) -> str:
    """Return the name in prose of the sensor whose short codes begin like this; "" unless there is exactly one.

    Examples
    --------
    >>> name_sensor("L"), name_sensor("S2"), name_sensor("S"), name_sensor("XX")
    ('Landsat', 'Sentinel-2', '', '')
    """
    sensors = (keys for code, keys in _iterate_platforms() if code.startswith(prefix))
    names = {keys.get("citation", {}).get("name", keys["name"]) for keys in sensors}
    return str(names.pop()) if len(names) == 1 else ""


def _iterate_platforms() -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the short code of each platform and its keys, completed by those of its sensor."""
    for sensor in read_sensor_files():
        for platform in sensor["platforms"].values():
            mission, satellite, _ = platform["codes"]
            yield mission + satellite[:1], sensor | platform
