"""Landsat products with their MTL file, as text, XML or JSON: one item for each."""

import json
from collections.abc import Iterator, Mapping
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pystac

from ...core._inputs.text import decode_text
from ...errors import ItemError
from .. import sensors
from .grouping import build_item, file_asset
from .headers import read_header
from .listing import File
from .product_names import parse_xml

_STAC_NAMES = {
    "CLOUD_COVER": "eo:cloud_cover",
    "CLOUD_COVER_LAND": "landsat:cloud_cover_land",
    "SUN_AZIMUTH": "view:sun_azimuth",
    "SUN_ELEVATION": "view:sun_elevation",
}
_MAX_NADIR_ROLL_DEG = 0.5
"""A scene with a smaller roll counts as nadir-looking."""


def parse_fields(data: bytes, path: Any) -> dict[str, str]:
    """Parse an MTL file into flat fields; where a name occurs twice, the product's own level wins.

    Raises
    ------
    ItemError
        The XML or JSON is malformed.
    """
    what = f"file {path}"
    text = decode_text(data, what, ItemError).lstrip()
    if text.startswith("<"):
        groups = parse_xml(data, what).iter()
        entries = [(group.tag, part.tag, part.text or "") for group in groups for part in group if len(part) == 0]
    elif text.startswith("{"):
        try:
            entries = list(_leaves(json.loads(text), ""))
        except (ValueError, RecursionError) as error:
            raise ItemError(what, rule="must be JSON", value=error, fix="copy it again") from error
    else:
        lines = (line.partition("=") for line in text.splitlines())
        entries = [("", key.strip(), value) for key, equals, value in lines if equals]
    fields: dict[str, str] = {}
    # Level 2 repeats the fields of Level 1, and programs that save JSON may sort those to the front.
    for _, key, value in sorted(entries, key=lambda field: field[0].startswith("LEVEL1_")):
        if key not in ("GROUP", "END_GROUP"):
            fields.setdefault(key, value.strip().strip('"'))
    return fields


def _leaves(group: Mapping[str, Any], name: str) -> Iterator[tuple[str, str, str]]:
    """Yield group, name and value of each field of a JSON document."""
    for key, value in group.items():
        if isinstance(value, Mapping):
            yield from _leaves(value, key)
        elif value is not None:
            yield name, key, str(value)


def landsat_item(mtl: File, images: list[File]) -> pystac.Item:
    """Build the item of an MTL file and its band files.

    Raises
    ------
    ItemError
        The file lacks a field, is of MSS, or has no band file next to it.
    """
    fields = parse_fields(mtl.read(), mtl)
    is_off_nadir = fields.get("NADIR_OFFNADIR", "").upper() == "OFFNADIR"
    needed = (
        "SPACECRAFT_ID",
        "SENSOR_ID",
        "DATE_ACQUIRED",
        "WRS_PATH",
        "WRS_ROW",
        *(["ROLL_ANGLE"] if is_off_nadir else []),
    )
    missing = [name for name in needed if name not in fields]
    if missing:
        raise ItemError(f"file {mtl}", rule=f"must hold {', '.join(missing)}", fix="use the MTL of the Landsat product")
    platform = fields["SPACECRAFT_ID"].lower().replace("_", "-")
    platforms = sensors.sensors()["landsat"].platforms
    if platform not in platforms or "MSS" in fields["SENSOR_ID"]:
        value = f"{platform} {fields['SENSOR_ID']}"
        raise ItemError(
            f"file {mtl}", rule=f"must be TM, ETM+ or OLI of {list(platforms)}", value=value, fix="leave it out"
        )
    assets = _build_assets(fields, images, platforms[platform].bands)
    if not assets:
        raise ItemError(
            f"file {mtl}",
            rule="needs an image of one of its bands (FILE_NAME_BAND_*) beside it",
            value=[path.name for path in images] or "no image of this scene",
            fix="copy the band files beside it, keeping the beginning of their names",
        )
    time = fields.get("SCENE_CENTER_TIME", "00:00:00Z").rstrip("Z")[:15]
    date = datetime.fromisoformat(f"{fields['DATE_ACQUIRED']}T{time}").replace(tzinfo=UTC)
    name = fields.get("LANDSAT_PRODUCT_ID") or fields.get("LANDSAT_SCENE_ID") or mtl.stem[: -len("_MTL")]
    level = "landsat-c2-l2" if "_L2" in name else "landsat-c2-l1" if "_02_" in name else "landsat-c1-l1"
    return build_item(name, date, _build_properties(fields, platform), assets, level)


def _build_properties(fields: Mapping[str, str], platform: str) -> dict[str, Any]:
    properties: dict[str, Any] = {
        "platform": platform,
        "instruments": fields["SENSOR_ID"].lower().split("_"),
        "constellation": "landsat",
        "landsat:wrs_path": f"{int(fields['WRS_PATH']):03d}",
        "landsat:wrs_row": f"{int(fields['WRS_ROW']):03d}",
    }
    # Before Collection 1 there was no number.
    if "COLLECTION_NUMBER" in fields:
        properties["landsat:collection_number"] = fields["COLLECTION_NUMBER"].zfill(2)
    # -1 means that it was not computed.
    properties |= {
        stac_name: float(fields[mtl_name])
        for mtl_name, stac_name in _STAC_NAMES.items()
        if float(fields.get(mtl_name, -1)) != -1
    }
    if "view:sun_azimuth" in properties:
        properties["view:sun_azimuth"] %= 360  # an MTL counts from -180 to 180 degrees
    if abs(roll := float(fields.get("ROLL_ANGLE", 0))) >= _MAX_NADIR_ROLL_DEG:
        properties |= {"view:off_nadir": abs(roll), "ogive:roll": roll}
    return properties


def _build_assets(
    fields: Mapping[str, str], images: list[File], bands: Mapping[str, tuple[str, ...]]
) -> dict[str, pystac.Asset]:
    names = {key: name for name, keys in bands.items() for key in keys}
    stems = [(image, image.stem.upper()) for image in images]
    assets = {}
    for field, file in fields.items():
        number = field.removeprefix("FILE_NAME_BAND_")
        name = "qa_pixel" if field == "FILE_NAME_QUALITY_L1_PIXEL" else names.get(f"B{number}")
        if not field.startswith("FILE_NAME_") or name is None:
            continue
        # Not followed by a digit, or band 1 would also find band 10.
        prefix = Path(file).stem.upper()
        path = next((p for p, stem in stems if stem.startswith(prefix) and not stem[len(prefix) :][:1].isdigit()), None)
        if path:
            extra: dict[str, Any] = {}
            if f"REFLECTANCE_MULT_BAND_{number}" in fields:
                scale, offset = (float(fields[f"REFLECTANCE_{part}_BAND_{number}"]) for part in ("MULT", "ADD"))
                extra["raster:bands"] = [{"scale": scale, "offset": offset}]
            assets[name] = _band_asset(path, extra)
    return assets


def _band_asset(file: File, extra: dict[str, Any]) -> pystac.Asset:
    """Build the asset of a band, with the grid of its file."""
    header = read_header(file.path, file.member, satellite=True)
    if header.transform is None or header.crs is None:
        raise ItemError(
            f"file {header.path}",
            rule="needs a coordinate system and a transform",
            value=header.crs or "none",
            fix="copy the file from the product again",
        )
    return file_asset(header, extra)
