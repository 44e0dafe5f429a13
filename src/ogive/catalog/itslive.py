"""`itslive_cubes`: which published ITS_LIVE datacubes lie over an area, by their STAC API or their static table."""

import logging
import re
from contextlib import suppress
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import geopandas as gpd
import pystac
from shapely.geometry.base import BaseGeometry

from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._inputs.urls import is_http, strip_secrets
from ..errors import ItemError, SearchError, join_names
from ..scenes import sensors
from ..scenes._acquisitions import footprint_of
from ..scenes._query import Query
from ..scenes.aoi import project_area, resolve_aoi
from ._intake import open_catalog

log = logging.getLogger("ogive")

_COLLECTION = "itslive-cubes"
_EQUAL_AREA_CRS = "EPSG:6933"
"""A worldwide equal-area projection, in which the share of the area inside a cube is measured."""


@accepts_text
def itslive_cubes(aoi: Any, *, table: str | Path | None = None, outlines: Any = None) -> gpd.GeoDataFrame:
    """List the ITS_LIVE datacubes that overlap an area.

    Parameters
    ----------
    aoi, outlines
        As in `ogive.search`.
    table : path or URL, optional
        GeoJSON of the footprints, or a STAC API with the collection `itslive-cubes`. Default: the API of ITS_LIVE; if
        that fails, its static table, with a warning. `catalogs/products.yaml` names both.

    Returns
    -------
    geopandas.GeoDataFrame
        One row for each cube, the one that covers most of the area first. Columns: `zarr_url`, the address for
        `ogive.open_velocity`; `epsg` [int]; `share` of the area inside the cube [1]; the footprint (EPSG:4326).

    Raises
    ------
    SearchError
        The area cannot be understood, or the source cannot be read, or lacks the addresses or projections of the cubes.

    Examples
    --------
    >>> import tempfile
    >>> from shapely import box
    >>> footprints = gpd.GeoDataFrame(
    ...     {"zarr_url": ["http://a/west.zarr", "http://a/east.zarr"], "epsg": 32632},
    ...     geometry=[box(10, 46, 11, 47), box(11, 46, 12, 47)], crs=4326,
    ... )
    >>> with tempfile.NamedTemporaryFile(suffix=".geojson") as file:
    ...     footprints.to_file(file.name)
    ...     itslive_cubes((10.9, 46.5, 11.3, 46.6), table=file.name)[["zarr_url", "share"]].round(2).values.tolist()
    [['http://a/east.zarr', 0.75], ['http://a/west.zarr', 0.25]]
    """
    area = resolve_aoi(aoi, outlines)
    cubes = _list_cubes(area, table)
    cubes = cubes[cubes.intersects(area)]
    projected = project_area(area, _EQUAL_AREA_CRS)
    inside = cubes.geometry.to_crs(_EQUAL_AREA_CRS).intersection(projected)
    if projected.area > 0:
        share = inside.area / projected.area
    else:  # a point or a line counts as wholly inside each cube that it touches
        share = inside.area + 1.0
    epsg = cubes["epsg"].astype(str).str.removeprefix("EPSG:").astype(int)
    out = gpd.GeoDataFrame({"zarr_url": cubes["zarr_url"], "epsg": epsg, "share": share}, geometry=cubes.geometry)
    return out.sort_values(["share", "zarr_url"], ascending=[False, True], ignore_index=True)


def _list_cubes(area: BaseGeometry, table: str | Path | None) -> gpd.GeoDataFrame:
    """Return `zarr_url`, `epsg` and the footprint of the cubes over an area; a static table gives all others too."""
    if table is None:
        try:
            return _search_cubes(open_catalog("products").user_parameters["itslive_stac"], area)
        except SearchError as error:
            log.warning("ITS_LIVE cubes: taken from the static table, which may be outdated: %s", error.problem)
    elif _may_be_api(str(table)):
        try:
            return _search_cubes(str(table), area)
        except SearchError:
            with suppress(SearchError):  # a table need not have a suffix
                return _read_table(table)
            raise
    return _read_table(table)


def _may_be_api(address: str) -> bool:
    """Return True for a web address without a file suffix."""
    return is_http(address) and not re.search(r"\.[a-z]+$", urlsplit(address).path, re.IGNORECASE)


def _search_cubes(url: str, area: BaseGeometry) -> gpd.GeoDataFrame:
    """Ask a STAC API for the cubes over an area."""
    from ..scenes._remote.stac_api import fetch_candidates  # only here: pystac-client takes seconds to load

    what = f"ITS_LIVE cubes in {strip_secrets(url)}"
    try:
        items = fetch_candidates(url, Query(area, (None, None), None, (), None, collections=(_COLLECTION,)))
    except ItemError as error:
        raise SearchError(what, rule="must have addresses on the web", value=error.problem) from error
    with wrap_parse_errors(what, SearchError):
        rows = [(_find_store(item), sensors.epsg_of(item), footprint_of(item)) for item in items]
    complete = [row for row in rows if all(row)]
    lacking = [item.id for item, row in zip(items, rows, strict=True) if not all(row)]
    if lacking:
        rule = "must each have a Zarr asset, a projection and a footprint"
        if not complete:
            raise SearchError(what, rule=rule, value=join_names(lacking), fix="name the static table instead")
        log.warning("%s: %s; left out %s", what, rule, join_names(lacking))
    return gpd.GeoDataFrame(complete, columns=["zarr_url", "epsg", "geometry"], crs=4326).drop_duplicates("zarr_url")


def _find_store(item: pystac.Item) -> str | None:
    """Return the address of a cube: that of the asset `zarr`, or else of a Zarr store with the role `data`."""
    if "zarr" in item.assets:
        return item.assets["zarr"].href
    for asset in item.assets.values():
        if "data" in (asset.roles or ()) and asset.href.rstrip("/").endswith(".zarr"):
            return asset.href
    return None


def _read_table(table: str | Path | None) -> gpd.GeoDataFrame:
    """Read the cubes that exist from a static table; None stands for the table of ITS_LIVE."""
    parameters = {} if table is None else {"itslive_url": str(table)}
    entry = open_catalog("products", **parameters)["itslive-cubes"]
    # For the web, fsspec needs aiohttp, which ogive does not install.
    options = {"with_fsspec": False} if table is None or is_http(str(table)) else {}
    try:
        cubes = entry.read(**options)
    except Exception as error:  # whatever GDAL or the connection says
        raise SearchError("ITS_LIVE cubes", rule="must be a GeoJSON that can be read", value=error) from error
    # The table exists with column names of ten letters, too, as a shapefile leaves them.
    epsg_columns = [name for name in ("epsg", "data_epsg") if name in cubes]
    if "zarr_url" not in cubes or not epsg_columns:
        value = join_names(cubes.columns)
        raise SearchError("ITS_LIVE cubes", rule="must have the columns zarr_url and epsg or data_epsg", value=value)
    exists_columns = [name for name in cubes if str(name).startswith("datacube_e")]
    if exists_columns:
        cubes = cubes[cubes[exists_columns[0]] == 1]
    return cubes.assign(epsg=cubes[epsg_columns[0]])
