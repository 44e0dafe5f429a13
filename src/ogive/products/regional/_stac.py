"""A static STAC catalog of a region's output. All links are relative, so the output can be moved or copied.

stac/catalog.json ─┬─► mosaic/collection.json ──► items/<year>[_<sheet>].json ──► cogs/
                   └─► units/collection.json ──► items/<unit>.json ──► units/<unit>/matches.zarr
"""

import json
import re
from collections.abc import Iterable, Sequence
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
from odc.geo.geobox import GeoBox
from pystac import MediaType
from shapely.geometry.base import BaseGeometry
from shapely.ops import orient

from ...core import ground
from ...core._storage import storage_of
from ...core._storage.objects import Storage, map_keys
from ...scenes._antimeridian import project_to_lonlat
from ...scenes._stac_schema import extensions
from ._cogs import NODATA, Sheet
from ._store import MosaicStore
from ._tasks import put_if_changed
from .layout import MOSAIC, VARIABLES

STAC = "stac"
"""The subfolder of the output."""
Document = dict[str, Any]
_VERSION = "1.1.0"
_ZARR = "application/vnd.zarr; version=3"
_ZARR_FIELDS = {"zarr:zarr_format": 3, "zarr:node_type": "group", "zarr:consolidated": True}
_FILES = {
    "mosaic": (MOSAIC, _ZARR, "data", "Annual velocities of all years, with a pyramid"),
    "glaciers-csv": ("glaciers.csv", "text/csv", "data", "Speed of each glacier and year"),
    "glaciers": ("glaciers.parquet", "application/vnd.apache.parquet", "data", "The same table with outlines"),
    "report": ("report.html", "text/html", "metadata", "Report"),
    "map": ("map.png", "image/png", "overview", "Map of the speed"),
}
"""The assets of the mosaic's collection: file, media type, role and title."""
_ITEM_KEY = re.compile(r"(mosaic|units)/items/[^/]+\.json")
_EDGE_POINTS = 16
"""Segments along an edge of a footprint: a straight edge on a map is a curve in degrees."""


def write_catalog(
    output: Storage, store: MosaicStore, sheets: Sequence[Sheet], units: gpd.GeoDataFrame, title: str
) -> None:
    """Write `stac/catalog.json` with a collection of the mosaic and one of the units; delete outdated items.

    Parameters
    ----------
    output : Storage
    store : MosaicStore
    sheets : sequence of Sheet
        From `renew_cogs`.
    units : geopandas.GeoDataFrame
        One row for each unit, with its footprint in EPSG:4326.
    title : str
    """
    grid = store.levels[0].grid
    years = store.levels[0].years
    period = (_span_of(min(years))[0], _span_of(max(years))[1])
    footprints = {name: _find_footprint(part) for name, part in {s.name: s.grid for s in sheets}.items()}
    items = {
        "mosaic": [_describe_sheet(sheet, footprints[sheet.name]) for sheet in sheets],
        "units": [_describe_unit(unit, period) for unit in units.sort_values("unit").to_dict("records")],
    }
    about = {
        "mosaic": "Annual surface velocity of the glaciers on one grid. The items are its years and sheets as COGs.",
        "units": "The tiles, or paths and rows, that the mosaic is made from, with the velocities of their pairs.",
    }
    collections = {
        name: _describe_collection(name, f"{title}: {name}", about[name], members, _find_footprint(grid), period)
        for name, members in items.items()
    }
    collections["mosaic"]["assets"] = {
        name: {"href": f"../../{file}", "type": kind, "roles": [role], "title": text}
        for name, (file, kind, role, text) in _FILES.items()
    }
    collections["mosaic"]["assets"]["mosaic"] |= _ZARR_FIELDS
    catalog = {
        "type": "Catalog",
        "stac_version": _VERSION,
        "id": re.sub(r"\W+", "-", title).strip("-").lower() or "region",
        "title": title,
        "description": "Glacier surface velocity of a region, made with ogive.",
        "links": [_link("root", "./catalog.json"), *(_link("child", f"./{name}/collection.json") for name in items)],
    }

    def put(documents: dict[str, Document]) -> None:
        encoded = {key: json.dumps(value, indent=1, allow_nan=False).encode() for key, value in documents.items()}
        map_keys(lambda key: put_if_changed(output, f"{STAC}/{key}", encoded[key]), encoded, output)

    # From the leaves to the root, and deletions last: no link leads nowhere at any moment.
    leaves = {f"{name}/items/{item['id']}.json": item for name, members in items.items() for item in members}
    put(leaves)
    put({f"{name}/collection.json": collection for name, collection in collections.items()})
    put({"catalog.json": catalog})
    for key in storage_of(f"{output.name}/{STAC}").objects():
        if _ITEM_KEY.fullmatch(key) and key not in leaves:
            output.delete(f"{STAC}/{key}")


def find_bbox(shapes: Iterable[BaseGeometry]) -> list[float]:
    """Return the narrowest box around shapes in degrees; across 180 degrees its west is greater than its east.

    Examples
    --------
    >>> find_bbox([shapely.box(5, 45, 7, 46), shapely.box(9, 44, 10, 45)])
    [5.0, 44.0, 10.0, 46.0]
    >>> find_bbox([shapely.box(177, 65, 179, 66), shapely.box(-179, 65, -178, 66)])
    [177.0, 65.0, -178.0, 66.0]
    """
    bounds = shapely.bounds(shapely.get_parts(list(shapes)))
    west, south, east, north = bounds[np.argsort(bounds[:, 0])].T
    reach = np.maximum.accumulate(east)
    # The box is all but the widest gap. The first gap is the one across 180 degrees.
    after = int(np.argmax(west - np.append(reach[-1] - 360, reach[:-1])))
    return [float(value) for value in (west[after], south.min(), reach[after - 1], north.max())]


def _describe_sheet(sheet: Sheet, footprint: BaseGeometry) -> Document:
    start, end = _span_of(sheet.year)
    crs = sheet.grid.crs
    assert crs is not None
    properties = {
        "title": f"Velocity {sheet.year} {sheet.name}".strip(),
        "datetime": _format_time(start + (end + pd.Timedelta(seconds=1) - start) / 2),
        "start_datetime": _format_time(start),
        "end_datetime": _format_time(end),
        "gsd": round(abs(sheet.grid.resolution.x) * ground.map_unit(str(crs)), 6),
        **({"proj:code": f"EPSG:{crs.epsg}"} if crs.epsg else {"proj:code": None, "proj:wkt2": crs.to_wkt()}),
        "proj:shape": [int(n) for n in sheet.grid.shape],
        "proj:transform": list(sheet.grid.affine)[:6],
        "proj:bbox": list(sheet.grid.boundingbox.bbox),
    }
    assets = {}
    for variable, key in sheet.keys.items():
        dtype, about = VARIABLES[variable]
        band = {"data_type": np.dtype(dtype).name, "nodata": "nan" if np.isnan(NODATA[variable]) else NODATA[variable]}
        assets[variable] = {
            "href": f"../../../{key}",
            "type": MediaType.COG.value,
            "roles": ["data"],
            "title": about["long_name"],
            "raster:bands": [band | ({"unit": about["units"]} if "units" in about else {})],
        }
        if "flag_masks" in about:
            bits = zip(about["flag_masks"], about["flag_meanings"].split(), strict=True)
            assets[variable]["description"] = "Sum of " + ", ".join(f"{mask}: {meaning}" for mask, meaning in bits)
    return _describe_item("mosaic", f"{sheet.year}_{sheet.name}".rstrip("_"), footprint, properties, assets)


def _describe_unit(unit: dict[str, Any], period: tuple[pd.Timestamp, pd.Timestamp]) -> Document:
    """Return the item of a unit. One without scenes has the period in which they were looked for."""
    start, end = period if pd.isna(unit["first"]) else (unit["first"], unit["last"])
    properties = {"datetime": None, "start_datetime": _format_time(start), "end_datetime": _format_time(end)}
    kinds: dict[str, Any] = {
        **dict.fromkeys(("sensor", "crs", "status", "problem"), str),
        **dict.fromkeys(("scenes", "pairs", "cross_orbit_pairs", "blocks"), int),
        **dict.fromkeys(("ice_km2", "on_rock"), lambda value: round(float(value), 3)),
    }
    known = [name for name in kinds if pd.notna(unit[name]) and unit[name] != ""]
    properties |= {f"ogive:{name}": kinds[name](unit[name]) for name in known}
    matches = {
        "href": f"../../../units/{unit['unit']}/matches.zarr",
        "type": _ZARR,
        "roles": ["data"],
        "title": "Velocities of all pairs",
        **_ZARR_FIELDS,
    }
    assets = {"matches": matches} if unit["status"] == "done" else {}
    return _describe_item("units", str(unit["unit"]), unit["geometry"], properties, assets)


def _describe_item(
    collection: str, name: str, footprint: BaseGeometry, properties: Document, assets: dict[str, Document]
) -> Document:
    # Six decimals are 0.1 m. GeoJSON wants outer rings anticlockwise.
    footprint = orient(shapely.transform(footprint, lambda points: points.round(6)))
    return {
        "type": "Feature",
        "stac_version": _VERSION,
        "stac_extensions": extensions(properties, *assets.values()),
        "id": name,
        "collection": collection,
        "bbox": find_bbox([footprint]),
        "geometry": footprint.__geo_interface__,
        "properties": properties,
        "assets": assets,
        "links": [
            _link("root", "../../catalog.json"),
            _link("parent", "../collection.json"),
            _link("collection", "../collection.json"),
        ],
    }


def _describe_collection(
    name: str,
    title: str,
    description: str,
    items: list[Document],
    footprint: BaseGeometry,
    period: tuple[pd.Timestamp, pd.Timestamp],
) -> Document:
    """Return a collection with the extent of its items, or that of the mosaic if it has none."""
    shapes = [shapely.geometry.shape(item["geometry"]) for item in items] or [footprint]
    times = [item["properties"][f"{end}_datetime"] for item in items for end in ("start", "end")]
    times = times or [_format_time(time) for time in period]
    return {
        "type": "Collection",
        "stac_version": _VERSION,
        "id": name,
        "title": title,
        "description": description,
        "license": "other",
        "extent": {"spatial": {"bbox": [find_bbox(shapes)]}, "temporal": {"interval": [[min(times), max(times)]]}},
        "links": [
            _link("root", "../catalog.json"),
            _link("parent", "../catalog.json"),
            *(_link("item", f"./items/{item['id']}.json", "application/geo+json") for item in items),
        ],
    }


def _find_footprint(grid: GeoBox) -> BaseGeometry:
    """Return the outline of a grid in degrees, cut at 180."""
    box = shapely.box(*grid.boundingbox.bbox)
    outline = gpd.GeoSeries([box.segmentize(box.length / (4 * _EDGE_POINTS))], crs=str(grid.crs))
    footprint: BaseGeometry = project_to_lonlat(outline).iloc[0]
    return footprint


def _span_of(year: int) -> tuple[pd.Timestamp, pd.Timestamp]:
    """Return the first and the last second of a year: intervals of STAC include their ends."""
    return pd.Timestamp(year, 1, 1), pd.Timestamp(year, 12, 31, 23, 59, 59)


def _format_time(time: pd.Timestamp) -> str:
    """Format a time for STAC; one without a zone is UTC."""
    return f"{pd.to_datetime(time, utc=True):%Y-%m-%dT%H:%M:%SZ}"


def _link(relation: str, href: str, kind: str = "application/json") -> dict[str, str]:
    return {"rel": relation, "href": href, "type": kind}
