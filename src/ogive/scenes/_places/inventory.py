"""Glaciers by their id in the Randolph Glacier Inventory, looked up in files of outlines on disk."""

import os
import re
from os import PathLike
from pathlib import Path
from typing import Any

import geopandas as gpd
import pyogrio
import yaml

from ...core._advice import advise
from ...errors import SearchError
from ..sensors import catalog_folder
from .files import layers_of, names_file, split_layers

_VECTOR_SUFFIXES = (".gpkg", ".shp", ".geojson", ".json", ".fgb")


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
    products = yaml.safe_load((catalog_folder() / "products.yaml").read_text(encoding="utf-8"))
    versions = {key: data["metadata"] for key, data in products["data"].items() if "id_pattern" in data["metadata"]}
    key = next((key for key, version in versions.items() if re.fullmatch(version["id_pattern"], rgi_id)), None)
    if key is None:
        raise SearchError(
            f"aoi {rgi_id!r}",
            rule="must be an RGI id or an existing file",
            fix="write RGI60-11.03643 (6.0) or RGI2000-v7.0-G-11-01706 (7.0)",
        )
    column, title = versions[key]["id_column"], versions[key]["title"]
    if isinstance(outlines, gpd.GeoDataFrame):
        if column not in outlines:
            raise SearchError("outlines", rule=f"need the column {column!r} of {title}", value=list(outlines))
        glacier, ids, origin = outlines[outlines[column] == rgi_id], list(outlines[column]), "outlines"
    else:
        default = products["user_parameters"][f"{key.removesuffix('-file')}_path"]
        glacier, ids, origin = _read_outline(rgi_id, column, Path(outlines or default).expanduser(), title)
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


def _read_outline(rgi_id: str, column: str, path: Path, title: str) -> tuple[gpd.GeoDataFrame, list[str], str]:
    """Read one outline from a file or folder, without reading the geometry of the others.

    Returns the outline (empty if absent), the ids that were searched in vain, and the path for messages.
    """
    if not (names_file(path) or path.is_dir()):
        raise SearchError(
            f"outlines {str(path)!r}",
            rule=f"must be a vector file (or a folder of them) of {title}",
            fix="download your region from NSIDC (https://nsidc.org/data/nsidc-0770) and unzip it; "
            + advise("pass {outlines=}", "give a file with the one outline instead of its id"),
        )
    files = list_vector_files(path)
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
    if not ids:
        raise SearchError(
            f"outlines {str(path)!r}",
            rule=f"need the column {column!r} of {title}",
            value=f"{len(files)} vector files without it",
            fix="use the RGI version of the id",
        )
    return gpd.GeoDataFrame(), ids, str(path)
