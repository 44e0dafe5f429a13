"""Glaciers by their id in the Randolph Glacier Inventory, looked up in files of outlines on disk."""

import os
import re
from functools import cache
from os import PathLike
from pathlib import Path
from typing import Any

import geopandas as gpd
import pyogrio
import yaml

from ...core._advice import advise
from ...errors import SearchError, command
from ..sensors import catalog_folder
from .files import layers_of, names_file, split_layers

_VECTOR_SUFFIXES = (".gpkg", ".shp", ".geojson", ".json", ".fgb")
CACHE = "OGIVE_OUTLINES"
"""The environment variable that names the folder of fetched outlines; default `~/.ogive/outlines`."""


@cache
def read_downloads(name: str) -> dict[str, Any]:
    """Read a file of `catalogs/downloads`."""
    return dict(yaml.safe_load((catalog_folder() / "downloads" / f"{name}.yaml").read_text(encoding="utf-8")))


@cache
def read_versions() -> dict[int, dict[str, str]]:
    """Return the title, id column, id pattern, DOI and default path of each version of the RGI, the newest first."""
    products = yaml.safe_load((catalog_folder() / "products.yaml").read_text(encoding="utf-8"))
    data, paths = products["data"], products["user_parameters"]
    return {number: data[f"rgi{number}0-file"]["metadata"] | {"path": paths[f"rgi{number}0_path"]} for number in (7, 6)}


def locate_cache() -> Path:
    """Return the folder of fetched outlines, which need not exist."""
    return Path(os.environ.get(CACHE) or "~/.ogive/outlines").expanduser()


def list_inventories() -> list[Path]:
    """List the files of outlines on this machine: those at the paths of the catalog, then the fetched ones."""
    own = (Path(version["path"]).expanduser() for version in read_versions().values())
    # The cache is not searched in depth: a hidden folder holds what is still being written.
    return [*(file for path in own for file in list_vector_files(path)), *sorted(locate_cache().glob("*.gpkg"))]


def advise_fetch(rgi_id: str = "") -> str:
    """Return the fix that fetches the region of an id, or else any region.

    Examples
    --------
    >>> advise_fetch("RGI2000-v7.0-G-01-05355")
    'run `ogive fetch outlines 1 --version 7`'
    """
    if rgi_id and int(rgi_id[-8:-6]) in read_downloads("outlines")["regions"]:
        version = [] if rgi_id.startswith("RGI60") else ["--version", 7]
        return f"run `{command('ogive', 'fetch', 'outlines', int(rgi_id[-8:-6]), *version)}`"
    return "run `ogive fetch outlines REGION` with a region such as alps or alaska"


def find_inventory(aoi: Any, outlines: str | None = None) -> str | None:
    """Return the file in which `resolve_aoi` finds an RGI id; None if there is none, or it has other layers too."""
    if not (isinstance(aoi, str) and is_rgi_id(aoi)):
        return None
    try:
        _, file = find_rgi_outline(aoi.strip(), outlines)
    except SearchError:  # `resolve_aoi` reports it where the area is needed
        return None
    return file if len(layers_of(Path(file))) == 1 else None


def list_vector_files(path: Path) -> list[Path]:
    """Return a file, or the vector files in a folder and below it."""
    return [path] if names_file(path) else sorted(f for f in path.rglob("*") if f.suffix.lower() in _VECTOR_SUFFIXES)


def is_rgi_id(source: Any) -> bool:
    """Test whether a source is meant as an RGI id, and not as a file."""
    text = split_layers(source)[0] if isinstance(source, str | PathLike) else ""
    return text.upper().startswith("RGI") and not (Path(text).suffix[1:].isalpha() or os.path.exists(text))  # noqa: PTH110


def find_rgi_outline(rgi_id: str, outlines: Any) -> tuple[gpd.GeoDataFrame, str]:
    """Look up the outline of a glacier by its RGI id; return it with the name of its file."""
    version = next((about for about in read_versions().values() if re.fullmatch(about["id_pattern"], rgi_id)), None)
    if version is None:
        raise SearchError(
            f"aoi {rgi_id!r}",
            rule="must be an RGI id or an existing file",
            fix="write RGI60-11.03643 (6.0) or RGI2000-v7.0-G-11-01706 (7.0)",
        )
    column, title = version["id_column"], version["title"]
    if isinstance(outlines, gpd.GeoDataFrame):
        if column not in outlines:
            raise SearchError("outlines", rule=f"need the column {column!r} of {title}", value=list(outlines))
        glacier, ids, origin = outlines[outlines[column] == rgi_id], list(outlines[column]), "outlines"
    else:
        glacier, ids, origin = _read_outline(rgi_id, column, Path(outlines).expanduser() if outlines else None, title)
    if not len(glacier):
        nearest = sorted(ids, key=lambda other: _id_distance(rgi_id, other))[:1]
        raise SearchError(
            f"aoi {rgi_id!r}",
            rule=f"must be among the {len(ids)} outlines of {origin}",
            value=f"nearest id {nearest[0]}" if nearest else "no id of this version",
            fix=advise(
                "check the id and its region",
                "pass another file with {outlines=}",
                "give a file with the one outline instead of its id",
            ),
        )
    return glacier, origin


def _id_distance(rgi_id: str, other: str) -> tuple[bool, int]:
    """Rank ids by region, then by number: glaciers with adjacent numbers are mostly neighbours on the map."""
    number = other[-5:]
    return other[:-5] != rgi_id[:-5], abs(int(number) - int(rgi_id[-5:])) if number.isdigit() else 100_000


def _read_outline(rgi_id: str, column: str, path: Path | None, title: str) -> tuple[gpd.GeoDataFrame, list[str], str]:
    """Read one outline from a file, a folder or else this machine's inventories, without the geometry of the others.

    Returns the outline (empty if absent), the ids that were searched in vain, and the path for messages.
    """
    if path is not None and not (names_file(path) or path.is_dir()):
        raise SearchError(
            f"outlines {str(path)!r}",
            rule=f"must be a vector file (or a folder of them) of {title}",
            fix=f"check the path; or leave it out, and {advise_fetch(rgi_id)}",
        )
    files = list_inventories() if path is None else list_vector_files(path)
    ids: list[str] = []
    for source, layer in ((path, layer) for path in files for layer in layers_of(path)):
        file = split_layers(source)[0]
        if column not in pyogrio.read_info(file, layer=layer)["fields"]:
            continue
        # The id was checked against its pattern, so it is safe in a query.
        glacier = gpd.read_file(file, layer=layer, where=f"\"{column}\" = '{rgi_id}'")
        if len(glacier):
            return glacier, [], str(source)
        ids += pyogrio.read_dataframe(file, layer=layer, columns=[column], read_geometry=False)[column].tolist()
    if path is None and not any(str(other)[:-5] == rgi_id[:-5] for other in ids):
        # Only the glaciers of RGI 7.0 can be fetched, not its glacier complexes.
        fetch = "download the glacier complexes from NSIDC" if "-C-" in rgi_id else advise_fetch(rgi_id)
        fix = advise(fetch, "pass {outlines=}", "give a file with the one outline instead of its id")
        raise SearchError(f"aoi {rgi_id!r}", rule=f"needs the outlines of its region of {title}", fix=fix)
    if not ids:
        raise SearchError(
            f"outlines {str(path)!r}",
            rule=f"need the column {column!r} of {title}",
            value=f"{len(files)} vector files without it",
            fix="use the RGI version of the id",
        )
    return gpd.GeoDataFrame(), ids, str(path or f"{title} on this machine")
