"""The sensor files, `catalogs/sensors/*.yaml`, as frozen dataclasses."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any

from ...core._sensor_files import read_sensor_files

_DEFAULTS: dict[str, Any] = {
    "bands": {}, "constellations": (), "mask_assets": (), "mask_decoder": "", "pixel_size": {},
    "trust_raster_bands": True, "baseline_offset": None, "baseline_fields": (), "baseline_pattern": "",
    "orbit_fields": ("sat:relative_orbit",), "orbit_pattern": "", "orbit_prefix": "", "product_name_fields": (),
}  # fmt: skip
"""Optional keys of a sensor file: no mask, no baseline offset, the orbit from the standard item property."""


@dataclass(frozen=True)
class Product:
    """One level of a sensor: its collections and its default radiometry, reflectance = scale * DN + offset."""

    name: str
    collections: tuple[str, ...]
    id: str
    scale: float
    offset: float
    platforms: tuple[str, ...] = ()
    """Platforms to which `scale` and `offset` apply; empty = all. Others are read as DN."""
    moved: tuple[str, ...] = ()
    """A URL prefix that archives have wrong, and the correct one."""


@dataclass(frozen=True)
class Platform:
    """One satellite: ITS_LIVE mission, satellite and sensor codes, and asset keys of each common band name."""

    codes: tuple[str, str, str]
    bands: Mapping[str, tuple[str, ...]]
    registration_error_m: float | None = None
    """The nominal error of this satellite, if it differs from that of its sensor."""
    equator_crossing_h: tuple[float, float] | None = None
    """The overpass time of this satellite, if it differs from that of its sensor."""
    may_lack_ground_control: bool = False
    """Some scenes lie hundreds of metres off, so registration sets no limit to their offset."""
    group: str = ""
    """The group of this satellite, if it differs from that of its sensor."""


@dataclass(frozen=True)
class FileName:
    """One way in which a provider names the image files of a sensor."""

    pattern: str
    """A pattern with the group `time`; the text that it matches is the id of the scene. Optional groups: `satellite`
    (appended to `id_platform`), `tile`, `orbit`, and `band`, which belongs into a lookahead."""
    time: str
    """The format of the group `time`, for `strptime`, in UTC."""
    collection: str = ""
    """The collection of these files; by default the first one of the sensor."""
    properties: Mapping[str, Any] = field(default_factory=dict)
    """Further properties of their STAC items."""


@dataclass(frozen=True)
class Citation:
    """The words and the reference for a sensor in a methods paragraph."""

    name: str
    qualifier: str = ""
    """Words before the name, such as "terrain-corrected"."""
    numbered: bool = False
    """The numbers of the satellites follow the name, as in "Landsat 7 and 8"."""
    levels: Mapping[str, str] = field(default_factory=dict)
    """The name of each level, and the pattern of its ids."""
    bibtex: str = ""
    """One entry with `author` and `year`, laid out like those of `run/_paper/references.bib`."""


@dataclass(frozen=True)
class Sensor:
    """The content of one file of `catalogs/sensors`; optional keys are in `_DEFAULTS`.

    Attributes
    ----------
    products : levels, the preferred one first.
    platforms : platform (`sentinel-2a`, `landsat-8`) -> codes and bands. Mission and satellite together must
        differ from those of other sensors in their first two characters.
    id, id_platform : pattern of item ids; its group, appended to `id_platform`, is the platform.
    id_other : pattern of ids of an unsupported instrument in the same collections.
    id_sensor_code : pattern of item ids whose group replaces the platform's ITS_LIVE sensor code.
    default_bands : common names of the band to match, the first that is present wins.
    mask_assets, mask_decoder : asset keys of the pixel quality layer; how `ogive.masks` reads it.
    pixel_size : common name -> pixel size [m], for bands that the item's own proj:* fields do not describe.
    trust_raster_bands : whether scale and offset in `raster:bands` win over the product's.
    baseline_offset : offset that came with a processing baseline: `from`, `since`, `offset`, `applied`; or None.
    baseline_fields, orbit_fields, product_name_fields : properties to look in, in this order.
    baseline_pattern, orbit_pattern, orbit_prefix : patterns that find the same in the id or in the product name.
    tile_pattern : the same for the tile, where path and row are not one.
    tiers : suffixes of the ids of a scene's versions, the best last.
    looks_aside : the satellite can point off nadir, by the angle in `view:off_nadir`.
    well_placed : geolocation is good to a fraction of a pixel; other images are aligned to these (`ogive.align`).
    radar : bands are polarisations of terrain-corrected backscatter, matched in decibels (docs/radar.md).
    many_satellites : many satellites share one platform name, so scenes that are minutes apart can make a pair.
    registration_error_m : nominal misregistration of two scenes, 1 sigma of a component [m]. Pairs without stable
        ground get it. Default: half a pixel; for radar, a fifth.
    refinement : the day `since` which that error holds, and `error_before_m`.
    equator_crossing_h : local mean time at which the sensor crosses the equator southwards, and its error [hours].
        Scenes that have only a date get their time from it.
    repeat_cycle : `days` after which an orbit repeats, `days_to_neighbour` orbit, `pixel_sizes` [m] and `launch` date.
        Exports that name no orbit get one from it. An `extra` `platform` flies `days_behind` the others `since` a day.
    file_names : names of local image files (`FileName`). Products with metadata files have readers in `scenes/_files`.
    other_files : `mask`, `quality`, `angles`, `heights` or `derived` -> pattern of the words, in lower case, that mark
        such a file among the images of a product.
    citation : name and reference for methods paragraphs (`Citation`). Default: `name`, and no reference.
    group : name under which inversions screen the pairs of its satellites together (`Screening`), as the ITS_LIVE
        composites do. Default: each satellite is a group.
    swir_pixel_m : native pixel size of the shortwave infrared [m], which limits the accuracy of glacier outlines.
        Default: the pixel size of the cube.
    """

    name: str
    title: str
    products: tuple[Product, ...]
    platforms: Mapping[str, Platform]
    bands: Mapping[str, tuple[str, ...]]
    constellations: tuple[str, ...]
    id: str
    id_platform: str
    default_bands: tuple[str, ...]
    mask_assets: tuple[str, ...]
    mask_decoder: str
    pixel_size: Mapping[str, float]
    trust_raster_bands: bool
    baseline_offset: Mapping[str, Any] | None
    baseline_fields: tuple[str, ...]
    baseline_pattern: str
    orbit_fields: tuple[str, ...]
    orbit_pattern: str
    orbit_prefix: str
    product_name_fields: tuple[str, ...]
    id_sensor_code: str = ""
    id_other: str = ""
    tile_pattern: str = ""
    tiers: tuple[str, ...] = ()
    looks_aside: bool = False
    well_placed: bool = True
    radar: bool = False
    many_satellites: bool = False
    registration_error_m: float | None = None
    refinement: Mapping[str, Any] = field(default_factory=dict)
    equator_crossing_h: tuple[float, float] | None = None
    repeat_cycle: Mapping[str, Any] = field(default_factory=dict)
    file_names: tuple[FileName, ...] = ()
    other_files: Mapping[str, str] = field(default_factory=dict)
    citation: Citation = field(default_factory=lambda: Citation(""))
    group: str = ""
    swir_pixel_m: float = 0.0


@cache
def sensors() -> dict[str, Sensor]:
    """Load all sensors, by name.

    Examples
    --------
    >>> sensors()["sentinel-2"].default_bands
    ('nir', 'red')
    """
    return {sensor.name: sensor for sensor in map(_parse_sensor, read_sensor_files())}


def _parse_sensor(doc: dict[str, Any]) -> Sensor:
    fields = _DEFAULTS | freeze(doc)
    fields["products"] = tuple(Product(name=name, **product) for name, product in fields["products"].items())
    fields["platforms"] = {name: Platform(**platform) for name, platform in fields["platforms"].items()}
    fields["file_names"] = tuple(FileName(**file_name) for file_name in fields.get("file_names", ()))
    fields["citation"] = Citation(**{"name": fields["name"], **fields.get("citation", {})})
    return Sensor(**fields)


def freeze(node: Any) -> Any:
    """Replace the lists in parsed YAML by tuples.

    Examples
    --------
    >>> freeze({"bands": {"nir": ["B08", "B8"]}})
    {'bands': {'nir': ('B08', 'B8')}}
    """
    if isinstance(node, dict):
        return {key: freeze(value) for key, value in node.items()}
    return tuple(map(freeze, node)) if isinstance(node, list) else node


def products() -> list[Product]:
    """List the levels of all sensors, the preferred level of each first."""
    return [product for sensor in sensors().values() for product in sensor.products]


def spell_sensor(name: str) -> str:
    """Return the name of a sensor or a product as ogive spells it; any other text as it is.

    Examples
    --------
    >>> spell_sensor("Sentinel2"), spell_sensor("sentinel_2 L2A"), spell_sensor("Spot 9")
    ('sentinel-2', 'sentinel-2-l2a', 'Spot 9')
    """
    known = {re.sub(r"[\W_]", "", own): own for own in (*(product.name for product in products()), *sensors())}
    return known.get(re.sub(r"[\W_]", "", name.lower()), name)


@cache
def radars() -> frozenset[str]:
    """Return the names of the radar sensors and of their levels."""
    return frozenset(name for s in sensors().values() if s.radar for name in (s.name, *(p.name for p in s.products)))
