"""The copy of a run's pairs in which all pairs of a cell lie together.

No one layout serves both maps and points. In `velocity.zarr`, a point costs two requests for each batch of pairs.
"""

import logging
from contextlib import suppress
from pathlib import Path
from typing import Any

import xarray as xr

from ..core._columns import is_stored, read_source, replace_source
from ..core._datasets.variables import BY_POINT_TITLE, DATES
from ..core._inputs.urls import is_http
from ..core._storage import storage_of
from ..core._storage._ledger import Ledger
from ..core._storage.objects import Bucket, Folder, Storage
from ..core._storage.paths import as_path
from ..core.kinds import PAIR_DIMENSION
from ..errors import StoreError
from ._edits import back_up_if_edited
from ._lost import has_expired, is_intact
from ._opening import open_store
from ._resume import read_origin, write_origin
from ._schema import IS_BY_POINT, POINT_CHUNK_CELLS
from ._write import write

log = logging.getLogger("ogive")

POINTS = "points.zarr"
MAX_PAIRS_WITHOUT_COPY = 128
"""Up to here, a point costs under ten requests without a copy."""
_SHARD_CELLS = 32
_MAPS = ("vx", "vy", "v", "vx_error_px", "vy_error_px", "flag")
_COORDINATES = (PAIR_DIMENSION, *DATES, "date_dt", "pair_id", "y", "x", "mapping")
"""xarray requests each further one with every point that it loads."""


def write_points(path: str | Path, **options: Any) -> None:
    """Keep `points.zarr` beside a store of many pairs up to date; the options are those of `write`."""
    source = storage_of(path)
    target = storage_of(as_path(path).with_name(POINTS))
    pairs = open_store(path)
    assert isinstance(source, Folder | Bucket)
    if pairs.sizes[PAIR_DIMENSION] <= MAX_PAIRS_WITHOUT_COPY:
        return
    if is_users(target):
        log.warning("%s is not from a run, so it stays as it is. Fix: rename it, and run again", target.name)
        return
    stamp = source.stamp()
    if is_intact(target) and read_origin(Ledger(target)) == stamp:
        return
    unwanted = [name for name, variable in pairs.data_vars.variables.items() if variable.ndim > 1 and name not in _MAPS]
    copy = pairs.drop_vars([*unwanted, *(set(pairs.coords) - set(_COORDINATES))])
    for name in filter(copy.__contains__, _MAPS):
        variable = copy.variables[name]
        copy[name] = replace_source(variable, read_source(variable), (-1, _SHARD_CELLS, _SHARD_CELLS))
    copy.attrs = {**pairs.attrs, "title": BY_POINT_TITLE}
    copy.encoding = {IS_BY_POINT: True}
    # An edit of the pairs changes their values, but not their computation. So no block of the old copy is kept.
    back_up_if_edited(Ledger(target))
    write(copy, target.name, overwrite=True, **options)
    write_origin(Ledger(target), stamp)


def is_users(target: Storage) -> bool:
    """Test whether something else than a copy lies at its path."""
    plan = Ledger(target).plan()
    if plan is None:
        return target.exists() and not has_expired(target)
    return bool(plan.metadata["attributes"].get("title") != BY_POINT_TITLE)


def read_by_point(pairs: xr.Dataset) -> xr.Dataset:
    """Let the variables of opened pairs read from their copy, if there is one and they have not changed since."""
    source = str(pairs.encoding.get("source", ""))
    if pairs.sizes.get(PAIR_DIMENSION, 0) <= MAX_PAIRS_WITHOUT_COPY or not source or is_http(source):
        return pairs
    with suppress(StoreError):  # the pairs themselves will do
        path = as_path(source).with_name(POINTS)
        storage = storage_of(source)
        origin = read_origin(Ledger(storage_of(path)))
        if origin is None or not isinstance(storage, Folder | Bucket) or origin != storage.stamp():
            return pairs
        copy = open_store(path)
        write_id = Ledger(storage).read_write_id()
        chunks = (-1, POINT_CHUNK_CELLS, POINT_CHUNK_CELLS)
        replaced = {}
        for name in filter(pairs.__contains__, _MAPS):
            variable = pairs.variables[name]
            if name in copy and is_stored(variable) and f".{write_id}-{name}-" in variable.data.name:
                replaced[name] = replace_source(variable, read_source(copy.variables[name]), chunks)
        return pairs.assign(replaced)
    return pairs
