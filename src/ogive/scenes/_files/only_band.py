"""The band to match in a folder that holds only one band of a sensor, whichever the sensor's default is."""

from collections import defaultdict
from collections.abc import Iterable

import pystac

from .. import _assets, sensors


def mark_only_band(items: Iterable[pystac.Item]) -> None:
    """Make a band the default of a sensor's scenes if none of them has another, in place.

    A scene with a single band among fuller ones is an incomplete download, and gets no default of its own.
    """
    scenes_by_sensor = defaultdict(list)
    for item in items:
        scenes_by_sensor[sensors.sensor_of(item).name].append(item)
    for scenes in scenes_by_sensor.values():
        band, *others = {_find_only_band(item) for item in scenes}
        if band and not others and band not in sensors.sensor_of(scenes[0]).default_bands:
            for item in scenes:
                item.properties[_assets.ONLY_BAND] = band


def _find_only_band(item: pystac.Item) -> str | None:
    """Return the asset key of a scene's band; None if it has several."""
    parts = {part for asset in item.assets.values() for part in asset.extra_fields.get(_assets.PARTS, ())}
    keys = [key for key in item.assets if key not in parts and key not in sensors.sensor_of(item).mask_assets]
    is_single = len(keys) == 1 and len(_assets.band_names(item.assets[keys[0]])) <= 1
    return keys[0] if is_single else None
