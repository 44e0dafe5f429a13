"""The asset of a band or a mask, and the scale and offset of its values."""

from collections.abc import Mapping

import pystac

from ..._advice import advise
from ...errors import ItemError
from .. import _assets
from ._definitions import Sensor
from ._identify import platform_of, product_of, sensor_of
from ._metadata import processing_baseline


def band_keys(item: pystac.Item) -> Mapping[str, tuple[str, ...]]:
    """Map common names to asset keys, by platform: `B5` is near infrared on Landsat 8, shortwave on Landsat 7."""
    sensor = sensor_of(item)
    return sensor.bands or sensor.platforms[platform_of(item)].bands


def band_asset(item: pystac.Item, band: str | None = None) -> str:
    """Find the asset key of a band.

    Parameters
    ----------
    item : pystac.Item
    band : str, optional
        Common name (`nir`, `pan`, `red` ...), an asset key of the provider, or a name of a band in a file of several.
        None = the band that is best matched: `nir` for Sentinel-2; for Landsat `pan` (15 m) where there is one, else
        `nir`; for local files of a single band, that band.

    Returns
    -------
    str
        The key of an asset; `image.4` is the fourth band of the asset `image`.

    Raises
    ------
    ItemError
        The item has no such band; the message lists the bands that it has.
    """
    asset_keys = band_keys(item)
    for name in (band,) if band else sensor_of(item).default_bands:
        for key in asset_keys.get(name.lower() if sensor_of(item).radar else name, (name,)):
            if key in item.assets:
                return key
        if declared := _assets.find_band(item, name):
            return declared
    only = item.properties.get(_assets.ONLY_BAND) or _assets.find_only_image(item)
    if band is None and only in item.assets and only != mask_asset(item):
        return str(only)
    present = [name for name, keys in asset_keys.items() if any(key in item.assets for key in keys)]
    present += [common or native for asset in item.assets.values() for common, native in _assets.band_names(asset)]
    raise ItemError(
        f"item {item.id!r}",
        rule=f"has no band {band or sensor_of(item).default_bands[0]!r}",
        value=f"bands {list(dict.fromkeys(present))}, assets {list(item.assets)}",
        fix=advise("choose one of these with {band=}"),
    )


def mask_asset(item: pystac.Item) -> str | None:
    """Find the asset key of the quality layer that `sensor_of(item).mask_decoder` reads; None if there is none."""
    return next((key for key in sensor_of(item).mask_assets if key in item.assets), None)


def scale_offset(item: pystac.Item, asset: str) -> tuple[float, float]:
    """Return scale and offset of an asset: value = scale * DN + offset, reflectance for the bands of the sensor.

    Landsat: `raster:bands` of the asset where they give a reflectance, else the fixed scale of Collection 2; DN
    (1, 0) where neither does, as for Level-1 TM and ETM+. Sentinel-2: the rule of the processing baseline, *not*
    `raster:bands`, which contradict the pixels on two of three providers; items that declare the offset as already
    applied have none. Without a baseline, the date decides. Assets that are not bands of the sensor
    (masks, temperatures) follow their `raster:bands`, else (1, 0).

    Raises
    ------
    ItemError
        No such asset.
    """
    key, number = _assets.split_key(item, asset)
    sensor = sensor_of(item)
    declared = _assets.raster_fields(item.assets[key], number)
    is_band = number > 0 or any(asset in keys for keys in band_keys(item).values())
    trusted = sensor.trust_raster_bands or _assets.NODATA in item.assets[key].extra_fields
    if declared and (not is_band or (trusted and "watt" not in str(declared.get("unit", "")))):
        return float(declared["scale"]), float(declared.get("offset") or 0.0)
    if not is_band:
        return 1.0, 0.0
    product = product_of(item)
    if product.platforms and platform_of(item) not in product.platforms:
        return 1.0, 0.0
    return product.scale, product.offset + _baseline_offset(item, sensor)


def _baseline_offset(item: pystac.Item, sensor: Sensor) -> float:
    rule = sensor.baseline_offset
    if rule is None or any(str(item.properties.get(field)).lower() == "true" for field in rule["applied"]):
        return 0.0
    baseline = processing_baseline(item)
    if baseline:
        return float(rule["offset"]) if baseline >= rule["from"] else 0.0
    when = item.datetime or item.common_metadata.start_datetime
    return float(rule["offset"]) if when and when.date().isoformat() >= rule["since"] else 0.0
