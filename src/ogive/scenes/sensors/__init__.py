"""Provider-independent facts about a STAC item: its sensor, bands, grid, orbit and radiometry.

Providers describe the same scene with different fields and names. These are listed in `catalogs/sensors/*.yaml`, one
file for each sensor. The functions here look them up, so the rest of the package never needs to know the provider of
an item. None of them opens an image or a network connection.
"""

from ...core._sensor_files import catalog_folder
from ._band_assets import band_asset, band_keys, mask_asset, scale_offset
from ._definitions import Platform, Product, Sensor, freeze, products, radars, sensors, spell_sensor
from ._grids import LARGEST, epsg_of, file_geobox, scene_geobox
from ._identify import codes, is_other, platform_of, product_of, sensor_of
from ._metadata import cloud_cover, processing_baseline, relative_orbit, sun_angles

__all__ = [
    "LARGEST",
    "Platform",
    "Product",
    "Sensor",
    "band_asset",
    "band_keys",
    "catalog_folder",
    "cloud_cover",
    "codes",
    "epsg_of",
    "file_geobox",
    "freeze",
    "is_other",
    "mask_asset",
    "platform_of",
    "processing_baseline",
    "product_of",
    "products",
    "radars",
    "relative_orbit",
    "scale_offset",
    "scene_geobox",
    "sensor_of",
    "sensors",
    "spell_sensor",
    "sun_angles",
]
