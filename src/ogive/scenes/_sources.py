"""Sources of candidates for `ogive.search`: STAC APIs, static catalogs, files, folders, items in memory.

Each reader returns at least the items that match; `ogive.search` applies the filters to all of them alike. A source
filters only to transfer less: an API by area, dates, collection and cloud, a stac-geoparquet file by area and dates.
"""

import json
import operator
from collections.abc import Iterable
from functools import partial, reduce
from pathlib import Path
from typing import Any

import pystac

from .. import limits
from .._advice import Vocabulary, advise_in
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._inputs.urls import strip_secrets
from ..core._runtime.extras import assert_installed
from ..core._runtime.progress import Progress
from ..core._runtime.words import format_count
from ..core._storage.credentials import for_scenes
from ..core._storage.paths import AnyPath, BucketPath, as_path, map_files, read_size, reading
from ..errors import OgiveError, SearchError, StoreError
from ._query import Query
from ._remote import endpoints, odata
from ._remote.documents import (
    FolderIO,
    collect_items,
    decode_json,
    iter_features,
    make_hrefs_absolute,
    parse_items,
    read_catalogue,
)

URL_PREFIXES = ("http://", "https://")


def read_candidates(source: Any, query: Query) -> tuple[list[pystac.Item], str]:
    """Return the candidate items of a source, and its name for messages.

    Raises
    ------
    SearchError
        The source does not exist, does not respond, or holds no STAC items.
    """
    if isinstance(source, str) and (source in endpoints.endpoints() or source.startswith(URL_PREFIXES)):
        from ._remote import kept, stac_api  # only here: pystac-client takes seconds to load

        endpoint = endpoints.endpoints().get(source)
        url = endpoint.url if endpoint else source
        return kept.fetch_once(stac_api.fetch_candidates, url, query), strip_secrets(source)
    if isinstance(source, str | Path):
        try:
            with for_scenes():
                return _read_path(as_path(source), query), str(source)
        except (OSError, StoreError) as error:
            raise SearchError(f"source {source!s:.200}", rule="must be readable", value=error) from error
    if isinstance(source, pystac.Catalog):
        return collect_items(source, f"catalog {source.id!r}"), f"catalog {source.id!r}"
    if isinstance(source, Iterable):
        items = list(source)
        non_item = next((item for item in items if not isinstance(item, pystac.Item)), None)
        if non_item is None:
            return items, format_count(len(items), "item")
        raise SearchError(
            "source", rule="must hold pystac.Item objects", value=type(non_item).__name__, fix="convert them"
        )
    raise SearchError(
        "source", rule="must be an endpoint, an address, a path or items", value=repr(source), fix="name one"
    )


def _read_path(path: AnyPath, query: Query) -> list[pystac.Item]:
    """Read the items of a file or folder, on a disk or in a bucket."""
    if path.is_dir():
        entry = next((path / name for name in ("catalog.json", "collection.json") if (path / name).is_file()), None)
        if entry:
            return _read_path(entry, query)
        items: list[pystac.Item] = []
        progress = Progress(f"folder {path}: %d scenes in %d files so far")
        read = partial(_read_json, strict=False, files=query.files or _allow_folder(path))
        for number, found in enumerate(map_files(read, sorted(path.rglob("*.*json")), path), 1):
            items += found
            limits.ITEMS.check(len(items), f"source {path}")
            progress.update(len(items), number)
        return items or list(_read_images(path))
    if not path.is_file():
        raise SearchError(
            f"source {str(path)!r}",
            rule=f"must be an endpoint ({', '.join(endpoints.endpoints())}), an address or an existing path",
            fix="check the spelling",
        )
    if path.suffix in (".parquet", ".geoparquet"):
        return _read_parquet(path, query)
    return _read_json(path, strict=True, files=query.files)


_FOLDER_ARGUMENTS = Vocabulary(
    {name: name for name in ("band", "dates", "pixel_size", "crs", "relative_orbit")},
    lambda name, value: f"ogive.local_items({name}={'...' if value is ... else repr(value)})",
    verb="use",
    then="its result is the source",
)
"""A search has none of the arguments that describe the images of a folder."""


def _read_images(path: AnyPath) -> Iterable[pystac.Item]:
    """Make items of the images in a folder that contains no STAC items."""
    from .local import local_items

    try:
        with advise_in(_FOLDER_ARGUMENTS):
            return local_items(path)
    except OgiveError as error:
        raise SearchError(
            f"source {path}", rule="must hold STAC items (.json, .geojson) or images", value=error
        ) from error


def _read_json(path: AnyPath, strict: bool, files: Path | None = None) -> list[pystac.Item]:
    """Read a JSON file of items. With `strict`, follow catalogues and refuse a file without items."""
    try:
        limits.ITEM_FILE.check(read_size(path), f"source {path}")
        doc = json.loads(decode_json(path.read_bytes()))
    except (ValueError, RecursionError, OSError) as error:
        raise SearchError(
            f"source {path}", rule="must be JSON", value=error, fix="remove or repair the file"
        ) from error
    resolved = path.resolve()
    with wrap_parse_errors(f"source {path}", SearchError):
        catalogued = read_catalogue(doc, path, FolderIO(resolved.parent), f"source {path}") if strict else None
        if catalogued is not None:
            return [
                make_hrefs_absolute(
                    item, item.get_self_href() or str(resolved), files or _allow_folder(resolved.parent)
                )
                for item in catalogued
            ]
        # A folder may contain unrelated JSON files; a file that the user names must contain items.
        if not (strict or any(iter_features(doc)) or odata.is_odata(doc)):
            return []
        return [
            make_hrefs_absolute(item, str(resolved), files or _folder_of(path))
            for item in parse_items(doc, str(resolved))
        ]


def _allow_folder(folder: AnyPath) -> Path | None:
    """Return the local folder whose images the items in a folder may name; those in a bucket may name none."""
    return folder if isinstance(folder, Path) else None


def _folder_of(path: AnyPath) -> Path | None:
    """Return the folder of a local file. A network share retains the user's spelling, which may be an alias."""
    if isinstance(path, BucketPath):
        return None
    return (path.resolve() if path.is_symlink() else path.absolute()).parent


def _read_parquet(path: AnyPath, query: Query) -> list[pystac.Item]:
    """Read the items of a stac-geoparquet file that match the area and dates."""
    assert_installed(f"source {path}", "rustac", extra="search", error=SearchError)
    import pyarrow
    import pyarrow.compute as pc
    import pyarrow.dataset as ds
    import rustac

    try:
        with reading(path) as file:
            dataset = ds.dataset(file)
            table = dataset.to_table(filter=_parquet_filter(dataset.schema.names, query, pc))
    except (pyarrow.ArrowException, OSError) as error:
        raise SearchError(
            f"source {path}", rule="must be stac-geoparquet", value=error, fix="write it again"
        ) from error
    if not table.num_rows:
        return []
    limits.ITEMS.check(table.num_rows, f"source {path}")
    with wrap_parse_errors(f"source {path}", SearchError):
        resolved = path.resolve()
        items = parse_items(rustac.from_arrow(table), str(path))
        return [make_hrefs_absolute(item, str(resolved), query.files or _folder_of(path)) for item in items]


def _parquet_filter(columns: list[str], query: Query, pc: Any) -> Any:
    """Express area and dates as a pyarrow filter; None if neither restricts the search."""
    conditions = []
    if query.region is not None and "bbox" in columns:
        west, south, east, north = query.region.bounds
        conditions += [pc.field("bbox", "xmin") <= east, pc.field("bbox", "xmax") >= west]
        conditions += [pc.field("bbox", "ymin") <= north, pc.field("bbox", "ymax") >= south]
    start, end = query.interval
    # Items that span a time, such as strips of DEMs, have no datetime.
    time = pc.field("datetime")
    conditions += [(time >= start) | time.is_null()] if start else []
    conditions += [(time <= end) | time.is_null()] if end else []
    return reduce(operator.and_, conditions) if conditions else None
