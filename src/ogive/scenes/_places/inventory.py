"""Glaciers by their id in the Randolph Glacier Inventory, looked up in files of outlines on disk."""

import os
import re
from collections.abc import Iterable, Iterator
from difflib import get_close_matches
from functools import cache, partial
from os import PathLike
from pathlib import Path
from typing import Any

import geopandas as gpd
import pandas as pd
import pyogrio
import yaml

from ..._advice import advise
from ...errors import SearchError, command
from ..sensors import catalog_folder
from .files import INDEXED_SUFFIXES, layers_of, names_file, read_vector, split_layers
from .files import list_vector_files as list_vector_files
from .labels import find_columns, find_id, find_id_columns, list_ids, read_texts
from .outlines import list_outline_layers

_PARQUET_SUFFIXES = (".parquet", ".geoparquet")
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
    data = products["data"]
    paths = products["user_parameters"]
    return {number: data[f"rgi{number}0-file"]["metadata"] | {"path": paths[f"rgi{number}0_path"]} for number in (7, 6)}


def locate_cache() -> Path:
    """Return the folder of fetched outlines, which need not exist."""
    return Path(os.environ.get(CACHE) or "~/.ogive/outlines").expanduser()


def list_inventories() -> list[Path]:
    """List the files of outlines on this machine: those at the paths of the catalog, then the fetched ones."""
    own = (Path(version["path"]).expanduser() for version in read_versions().values())
    # The cache is not searched in depth: a hidden folder holds what is still being written.
    fetched = sorted(locate_cache().glob("*.gpkg")) if os.access(locate_cache(), os.X_OK) else []
    return [*(file for path in own if os.access(path, os.R_OK) for file in list_vector_files(path)), *fetched]


def advise_fetch(rgi_id: str = "", *, region: int | None = None) -> str:
    """Return the fix that fetches a region, or that of an id, or else any region.

    Examples
    --------
    >>> advise_fetch("RGI2000-v7.0-G-01-05355"), advise_fetch(region=15)
    ('run `ogive fetch outlines 1 --version 7`', 'run `ogive fetch outlines 15`')
    """
    region = min(list_regions([rgi_id]), default=region)
    if region in read_downloads("outlines")["regions"]:
        version = ["--version", 7] if rgi_id.startswith("RGI2000") else []
        return f"run `{command('ogive', 'fetch', 'outlines', region, *version)}`"
    return "run `ogive fetch outlines REGION` with a region such as alps or alaska"


def list_regions(ids: Iterable[str]) -> set[int]:
    """List the regions of those ids that are of RGI 6.0 or 7.0."""
    beginnings = {text[:-6] for text in ids if text.startswith(("RGI60-", "RGI2000-"))}
    return {int(text[-2:]) for text in beginnings if text[-2:].isdecimal()}


def find_inventory(aoi: Any, outlines: str | None = None) -> str | None:
    """Return the file in which `resolve_aoi` finds an RGI id; None if there is none, or it has other layers too."""
    if not (isinstance(aoi, str) and is_rgi_id(aoi)):
        return None
    try:
        _, file = find_rgi_outline(aoi.strip(), outlines)
    except SearchError:  # `resolve_aoi` reports it where the area is needed
        return None
    return file if len(layers_of(Path(file))) == 1 else None


def is_rgi_id(source: Any) -> bool:
    """Test whether a source is meant as an RGI id, and not as a file."""
    text = split_layers(source)[0] if isinstance(source, str | PathLike) else ""
    return text.upper().startswith("RGI") and not (Path(text).suffix[1:].isalpha() or os.path.exists(text))  # noqa: PTH110


def find_rgi_outline(rgi_id: str, outlines: Any) -> tuple[gpd.GeoDataFrame, str]:
    """Look up the outline of a glacier by its RGI id, of any version; return it with the name of its file."""
    is_table = isinstance(outlines, gpd.GeoDataFrame)
    path = None if is_table or not outlines else Path(outlines).expanduser()
    if path is not None and not (names_file(path) or path.is_dir()):
        raise SearchError(
            f"outlines {str(path)!r}",
            rule="must be a vector file (or a folder of them)",
            fix=f"check the path; or leave it out, and {advise_fetch(rgi_id)}",
        )
    searched = []
    layers = [(outlines, outlines[find_id(outlines, rgi_id)[1]], "outlines")] if is_table else _search(rgi_id, path)
    for attributes, glacier, origin in layers:
        if len(glacier):
            return glacier, origin
        searched.append(attributes)
    raise _explain_absence(rgi_id, searched, "outlines" if is_table else path)


def _search(rgi_id: str, path: Path | None) -> Iterator[tuple[pd.DataFrame, pd.DataFrame, str]]:
    """Yield the ids of each layer of a file, a folder or else this machine, its rows with this id, and its file."""
    if path is None:
        sources = list(map(str, list_inventories()))
    else:
        sources = list_outline_layers(path) if list_vector_files(path) else []
    for source in sources:
        file = split_layers(source)[0]
        origin = str(path) if names_file(path) else file
        if Path(file).suffix.lower() in _PARQUET_SUFFIXES:
            table = read_vector(file, "outlines")
            yield table, table[find_id(table, rgi_id)[1]], origin
            continue
        for layer in layers_of(source):
            if not (columns := find_id_columns(pyogrio.read_info(file, layer=layer)["fields"])):
                continue
            read = partial(pyogrio.read_dataframe, file, layer=layer)
            attributes = read(columns=columns, read_geometry=False, fid_as_index=True)
            has_id = find_id(attributes, rgi_id)[1].to_numpy(bool)
            if not has_id.any():
                yield attributes, attributes[has_id], origin
            elif Path(file).suffix.lower() in INDEXED_SUFFIXES:
                yield attributes, read(fids=attributes.index[has_id].tolist()), origin
            else:
                yield attributes, read()[has_id], origin


def _explain_absence(rgi_id: str, searched: list[pd.DataFrame], origin: Path | str | None) -> SearchError:
    """Make the error for an id that is in none of these tables; `origin` is None for those of this machine."""
    what = f"aoi {rgi_id!r}"
    version = next((about for about in read_versions().values() if re.fullmatch(about["id_pattern"], rgi_id)), None)
    if version is None:
        ids = [text for table in searched for text in list_ids(table) if text[:6] == rgi_id[:6]]
        similar = get_close_matches(rgi_id, ids, 1) if origin is not None else []
        return SearchError(
            what,
            rule="must be an RGI id" + (" or an existing file" if origin is None else f" that is in {origin}"),
            value=f"the similar {similar[0]}" if similar else None,
            fix="check the id" if similar else "write RGI60-11.03643 (6.0) or RGI2000-v7.0-G-11-01706 (7.0)",
        )
    column = version["id_column"]
    title = version["title"]
    ids = [text for table in searched for text in read_texts(table, find_columns(table.columns, [column])) if text]
    own_file = "give a file with the one outline instead of its id"
    if origin is None and not any(other[:-5] == rgi_id[:-5] for other in ids):
        # Only the glaciers of RGI 7.0 can be fetched, not its glacier complexes.
        fetch = "download the glacier complexes from NSIDC" if "-C-" in rgi_id else advise_fetch(rgi_id)
        fix = advise(fetch, "pass {outlines=}", own_file)
        return SearchError(what, rule=f"needs the outlines of its region of {title}", fix=fix)
    if not ids:
        example = next((text for table in searched for text in list_ids(table) if text), "")
        return SearchError(
            f"outlines {str(origin)!r}" if isinstance(origin, Path) else "outlines",
            rule=f"need the column {column!r} of {title}",
            value=f"ids such as {example}" if example else "no ids",
            fix="use the RGI version of the id",
        )
    return SearchError(
        what,
        rule=f"must be among the {len(ids)} outlines of {origin or f'{title} on this machine'}",
        value=f"nearest id {min(ids, key=partial(_id_distance, rgi_id))}",
        fix=advise("check the id and its region", "pass another file with {outlines=}", own_file),
    )


def _id_distance(rgi_id: str, other: str) -> tuple[bool, int]:
    """Rank ids by region, then by number: glaciers with adjacent numbers are mostly neighbours on the map."""
    number = other[-5:]
    return other[:-5] != rgi_id[:-5], abs(int(number) - int(rgi_id[-5:])) if number.isdigit() else 100_000
