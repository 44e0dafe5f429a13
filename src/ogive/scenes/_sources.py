"""Where `ogive.search` gets its candidates: STAC APIs, static catalogs, files, folders, items in memory.

Each reader returns at least the items that match; `ogive.search` applies the filters to all of them alike. A source
filters only to send less: an API by area, dates, collection and cloud, a stac-geoparquet file by area and dates.
"""

import json
import operator
from collections.abc import Iterable
from functools import reduce
from pathlib import Path
from typing import Any

import pystac

from ..core import limits
from ..core._inputs.untrusted import understood, without_secrets
from ..core._runtime.extras import assert_installed
from ..errors import OgiveError, SearchError
from ._progress import Progress
from ._query import Query
from ._remote import endpoints, odata
from ._remote.documents import FolderIO, absolute, catalogue_items, features, items_below, items_of, text_of

ADDRESSES = ("http://", "https://")


def read(source: Any, query: Query) -> tuple[list[pystac.Item], str]:
    """The candidates of a source, and what to call it in a message.

    Raises
    ------
    SearchError
        The source does not exist, does not answer, or holds no STAC items.
    """
    if isinstance(source, str) and (source in endpoints.endpoints() or source.startswith(ADDRESSES)):
        from ._remote import stac_api  # only here: pystac-client takes seconds to load

        known = endpoints.endpoints().get(source)
        return stac_api.remote(known.url if known else source, query), without_secrets(source)
    if isinstance(source, str | Path):
        try:
            return _local(Path(source), query), str(source)
        except OSError as error:
            raise SearchError(f"source {source!s:.200}", rule="must be readable", value=error) from error
    if isinstance(source, pystac.Catalog):
        return items_below(source, f"catalog {source.id!r}"), f"catalog {source.id!r}"
    if isinstance(source, Iterable):
        items = list(source)
        wrong = next((item for item in items if not isinstance(item, pystac.Item)), None)
        if wrong is None:
            return items, f"{len(items)} items"
        raise SearchError(
            "source", rule="must hold pystac.Item objects", value=type(wrong).__name__, fix="convert them"
        )
    raise SearchError(
        "source", rule="must be an endpoint, an address, a path or items", value=repr(source), fix="name one"
    )


def _local(path: Path, query: Query) -> list[pystac.Item]:
    if path.is_dir():
        entry = next((path / name for name in ("catalog.json", "collection.json") if (path / name).is_file()), None)
        if entry:
            return _local(entry, query)
        items: list[pystac.Item] = []
        progress = Progress(f"folder {path}: %d scenes in %d files so far")
        for number, file in enumerate(sorted(path.rglob("*.*json")), 1):
            items += _file(file, False, query.files or path)
            limits.ITEMS.check(len(items), f"source {path}")
            progress.at(len(items), number)
        return items or list(_images(path))
    if not path.is_file():
        raise SearchError(
            f"source {str(path)!r}",
            rule=f"must be an endpoint ({', '.join(endpoints.endpoints())}), an address or an existing path",
            fix="check the spelling",
        )
    return _parquet(path, query) if path.suffix in (".parquet", ".geoparquet") else _file(path, True, query.files)


def _images(path: Path) -> Iterable[pystac.Item]:
    """The images in a folder without items."""
    from .local import local_items

    try:
        return local_items(path)
    except OgiveError as error:
        raise SearchError(
            f"source {path}", rule="must hold STAC items (.json, .geojson) or images", value=error
        ) from error


def _file(path: Path, strict: bool, files: Path | None = None) -> list[pystac.Item]:
    try:
        limits.ITEM_FILE.check(path.stat().st_size, f"source {path}")
        doc = json.loads(text_of(path.read_bytes()))
    except (ValueError, RecursionError, OSError) as error:
        raise SearchError(
            f"source {path}", rule="must be JSON", value=error, fix="remove or repair the file"
        ) from error
    home = path.resolve()
    with understood(f"source {path}", SearchError):
        below = catalogue_items(doc, path, FolderIO(home.parent), f"source {path}") if strict else None
        if below is not None:
            return [absolute(item, item.get_self_href() or str(home), files or home.parent) for item in below]
        # A folder may hold other JSON beside the items; a file that the user names may not.
        if not (strict or any(features(doc)) or odata.is_odata(doc)):
            return []
        return [absolute(item, str(home), files or _folder_of(path)) for item in items_of(doc, str(home))]


def _folder_of(path: Path) -> Path:
    """The folder of a file. A network share keeps the name that the user gave, which may stand for another."""
    return (path.resolve() if path.is_symlink() else path.absolute()).parent


def _parquet(path: Path, query: Query) -> list[pystac.Item]:
    assert_installed(f"source {path}", "rustac", "pyarrow", extra="search", error=SearchError)
    import pyarrow
    import pyarrow.compute as pc
    import pyarrow.dataset as ds
    import rustac

    try:
        dataset = ds.dataset(path)
        table = dataset.to_table(filter=_where(dataset.schema.names, query, pc))
    except (pyarrow.ArrowException, OSError) as error:
        raise SearchError(
            f"source {path}", rule="must be stac-geoparquet", value=error, fix="write it again"
        ) from error
    if not table.num_rows:
        return []
    limits.ITEMS.check(table.num_rows, f"source {path}")
    with understood(f"source {path}", SearchError):
        home, items = path.resolve(), items_of(rustac.from_arrow(table), str(path))
        return [absolute(item, str(home), query.files or _folder_of(path)) for item in items]


def _where(columns: list[str], query: Query, pc: Any) -> Any:
    """Area and dates as a condition on the columns of a table; None where everything is wanted."""
    conditions = []
    if query.region is not None and "bbox" in columns:
        west, south, east, north = query.region.bounds
        conditions += [pc.field("bbox", "xmin") <= east, pc.field("bbox", "xmax") >= west]
        conditions += [pc.field("bbox", "ymin") <= north, pc.field("bbox", "ymax") >= south]
    start, end = query.interval
    conditions += [pc.field("datetime") >= start] if start else []
    conditions += [pc.field("datetime") <= end] if end else []
    return reduce(operator.and_, conditions) if conditions else None
