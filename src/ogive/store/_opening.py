"""`open_store` and `open_velocity`.

Opening takes three requests: the root object, the ledger's template, and the ledger's record of the computation. The
template has all coordinates in one object. If it is missing, damaged or out of step with the root, as while a store is
extended, each coordinate is read by itself.
"""

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import xarray as xr
import zarr
from obstore.exceptions import BaseError
from zarr.storage import ObjectStore

from ..core import limits
from ..core._advice import advise
from ..core._datasets.values import decode_values
from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import assert_codecs, wrap_parse_errors
from ..core._inputs.urls import is_http
from ..core._runtime.retries import Retries
from ..core._runtime.words import format_count
from ..core._storage import open_ledger, storage_of
from ..core._storage._ledger import (
    COMPLETE,
    ROOT,
    STATUS,
    WRITING,
    Ledger,
    Plan,
    attributes_of,
    count_blocks,
    digest,
    has_lost_root,
    is_store,
    make_loss_error,
)
from ..core._storage.icechunk import Snapshot
from ..core._storage.objects import Bucket, Folder, Storage, wait_if_busy
from ..core._storage.paths import AnyPath, as_path
from ..core.kinds import PAIR_DIMENSION
from ..errors import StoreError
from ..formats import open_foreign
from ..formats._readings import Given
from ._lost import RequiredObjects, assert_no_metadata_lost
from ._old_runs import correct_old_pairs
from ._preflight.shared_files import SharedStore
from ._resume import state_token
from ._schema import drop_derived
from ._template import open_dataset, to_buffers

if TYPE_CHECKING:
    import icechunk


@accepts_text
def open_store(
    path: "str | Path | icechunk.Repository", *, partial: bool = False, snapshot: str | datetime | None = None
) -> xr.Dataset:
    """Open a store that `write` made, of any kind, whether or not this process has registered that kind.

    Maps are lazy, in the blocks of the store; coordinates and variables of one dimension are in memory. For velocities,
    `open_velocity` also converts other units to m/yr, and has arguments for the products of other programs.

    Parameters
    ----------
    path : path, URL or icechunk.Repository
    partial : bool
        Open an unfinished store as well. Blocks that were never computed hold the fill values of the store's `Kind`.
    snapshot : str or datetime, optional
        For a repository: the id of a snapshot, a tag, a branch, or a time on main. Default: the latest of main. The
        dataset keeps reading that snapshot, whatever is written later; its id is in `encoding["snapshot"]`.

    Raises
    ------
    StoreError
        There is no store, its schema is newer, or it is unfinished (see `partial`). Reading raises it, too, where a
        finished block has lost an object.

    Notes
    -----
    Besides `provenance`, the global attributes are `kind` (such as `velocity`), `status`, `schema_version`,
    `Conventions`, `year_length_days`, `lengths`, `labels` (the variables that ogive treats as coordinates),
    `projection` (the EPSG code of the map along whose axes `vx` and `vy` point), `author` and `url`.

    Corrected pairs and their series state the correlation of their errors in `error_correlation_chip` [m],
    `error_correlation_share` and `error_correlation_range` [m], where there was enough ground or ice to fit it.

    Series, mosaics and exported files have the attribute `uncorrected_pairs`, such as `3 of 20`: the pairs that stable
    ground has not corrected. In a GeoTIFF it is a tag. A table with such pairs gets a last column, `correction`.
    Products of others have neither. `ogive.provenance.correction(dataset)` gives the count for any velocity, series or
    mosaic.

    Each block is one file per variable. From 2 MB on, the file is a shard with chunks of 32 x 32 cells, which makes
    time series at a point cheap to read. The ledger holds `plan.json` (with the `tiles` that exist, if some were left
    out), `computation.txt`, a copy of the metadata in `template.zip`, and one JSON file per block. Where an area of a
    block's matches has failed, its file lists up to three pairs as `suspects`, with cells at which `write` checks the
    search range. If `write` warned that the ice has left that range, `search.txt` holds the warning, and
    `ogive.store.search_warning(path)` returns it.

    ogive opens and continues stores with an older `schema_version`, and refuses a newer one. Other programs may fail on
    a store of version 2, which has variable-length text, shards throughout and no `v_error`. Convert it with
    `og.write(og.open_velocity("old.zarr"), "new.zarr")`.

    Readers of CF may show these symptoms:

    * "`mid_date` must be strictly monotonic": Export `velocity.sortby("mid_date")`. That helps unless two pairs share a
      middle date.
    * Iris converts 365 m/yr to 0.9993 m/day: Its year has 365.2422 days. Set `cube.units = "meter/common_year"` first.
    * Iris: "Not all file objects were parsed": Ignore it. The cause is the global attribute `coordinates`, which xarray
      needs.
    * CDO skips acquisition dates and image names: It supports one time axis and no text. The velocities are right.

    The encoding differs from ITS_LIVE's. Velocities are float32, because slow ice needs steps below 1 m/yr. Dates are
    int64 microseconds, which are exact. Empty blocks are written too, so a missing file always means damage.

    Examples
    --------
    >>> import tempfile
    >>> from ogive.store import write
    >>> gate = xr.Dataset({"discharge": ("time", [3.0, 4.0])}).chunk()
    >>> with tempfile.TemporaryDirectory() as folder:
    ...     stored = open_store(write(gate, f"{folder}/gate.zarr", progress=False))
    >>> stored["discharge"].values.tolist(), stored.attrs["kind"]
    ([3.0, 4.0], 'generic')
    """
    return _open(path, partial, snapshot, Given())


@accepts_text
def open_velocity(
    path: "str | Path | Sequence[str | Path] | icechunk.Repository",
    *,
    partial: bool = False,
    snapshot: str | datetime | None = None,
    units: str | None = None,
    dates: Any = None,
    crs: Any = None,
    vy_down: bool = False,
    dem: Any = None,
) -> xr.Dataset:
    """Open velocities lazily: a store written by `write`, the pairs in a run's folder, or another program's product.

    A run of version 0.3.0 has its corrections in `corrections.zarr`, beside its pairs; they are applied here.

    These products are supported: ITS_LIVE cubes, version 2 and 2.2 (Zarr, also by URL, or netCDF); ITS_LIVE image
    pairs, version 1 and 2 (netCDF, one file or a list of files); ITS_LIVE point tables (CSV); cubes in the generic
    layout of TICOI; velocities and displacements that TICOI wrote, which come as series; and velocity maps (GeoTIFF or
    netCDF, one or a list). They get the names, units and flags of ogive, and a coordinate `source`; all pairs of some
    cells are one Dask chunk. Velocities of ITS_LIVE keep the error that the file names `vx_error`, `vy_error`.

    Exports of ogive, and results that xarray saved (a copy, a subset, a mean), open with everything they still have.

    NISAR's pixel offsets (GOFF, one file or a list) come with their layers merged and turned into `vx` and `vy`.

    The last five arguments supply what another program's file omits or gets wrong.

    Parameters
    ----------
    path : path, URL, list of paths or icechunk.Repository
    partial : bool
        Open an unfinished store as well; cells that were never computed have the flag NOT_COMPUTED.
    snapshot : str or datetime, optional
        As in `open_store`.
    units : str, optional
        Unit of the velocities, such as "m/day"; of displacements, "m".
    dates : two dates, or a list of two for each map, optional
        First and last day of velocity maps whose file names have no dates.
    crs : str, int or pyproj.CRS, optional
        Coordinate system.
    vy_down : bool
        `vy` is positive downwards on the map, as rows are counted.
    dem : path or xr.DataArray, optional
        Elevations [m] for NISAR GOFF: the ice is taken to flow parallel to this surface. Default: flat ground.

    Raises
    ------
    StoreError
        The format is not supported, the schema is newer, the store is unfinished (see `partial`), or a file does not
        declare what its numbers mean.
    GridError
        A file without a coordinate system.
    ParameterError
        One of the last five arguments is given for a store of ogive, which declares all of that itself.

    Notes
    -----
    PROMICE's "easting" and ESA CCI's "east" mean the x axis of the grid. Components with the standard names
    `eastward_land_ice_velocity` and `northward_land_ice_velocity` point to true east and north, and are turned onto the
    axes. Grids of latitude and longitude are refused.

    A file that you have reprojected opens on its new map, but its vectors still point along the old axes. If it has
    kept the attribute `projection`, as ITS_LIVE cubes do, steps that need directions refuse it. Use `og.regrid` on the
    original, which turns the vectors. With `crs=` you state that both cells and vectors are on that map.

    A saved velocity needs both `vx` and `vy`, the image dates for pairs, and the coordinate system for maps. Select
    variables with `og.open_velocity(store)[["vx", "vy"]]`; the same selection on `xr.open_zarr(store)` drops the dates.

    In a file without a no-data value, -9999, -32767, -32768 and -99999 count as missing. Radar pairs also have `vr` and
    `va`, the velocity away from the radar and along its flight, which no filter or correction changes.

    Of NISAR GOFF, ogive reads HH, or VV where there is no HH, and does this in each cell:

    1. It drops layers whose correlation could be chance (below 4.5 divided by the chip size in pixels) and samples
       outside the swaths. It ignores the water mask, because glacier fronts move.
    2. It moves the layers of larger chips to their place. Up to release P05023 all chips share their first pixel, so a
       chip of 128 px lies about 200 m from one of 64 px. Later releases are taken as centred. Files processed outside
       the mission are moved up to ISCE3 0.25; of later versions, and of files without pixel spacings, only the smallest
       chip is used.
    3. It averages the layers that agree, weighted by their variances. Two layers that agree outvote the third. If none
       agree, it takes the smallest chip.
    4. It converts the offsets to `vx` and `vy` with the file's look vectors, assuming that the ice flows parallel to
       the surface of `dem`. Cells in or near layover, on slopes in shadow, or without an elevation get the flag
       `NO_DATA`.

    ISCE3 on a CPU leaves the range variance at 0. A layer without variances is left out with a warning; a file with no
    other is refused.
    """
    path = _find_velocity_of_run(path) or path
    ds = _open(path, partial, snapshot, Given(units, dates, crs, vy_down, dem))
    ds = correct_old_pairs(ds, path, open_store)
    # A store keeps the unit that it was written in.
    return decode_values(ds, "velocity", strict=False) if "vx" in ds else ds


def _open(
    path: "str | Path | Sequence[str | Path] | icechunk.Repository",
    partial: bool,
    snapshot: str | datetime | None,
    overrides: Given,
) -> xr.Dataset:
    """Open a list of other programs' files, or one path, whose name is then kept in `encoding["source"]`."""
    if isinstance(path, Sequence) and not isinstance(path, str):
        return open_foreign(path, overrides)
    ds = _open_path(path, partial, snapshot, overrides)
    ds.encoding["source"] = storage_of(path).name
    return ds


def _open_path(
    path: "str | Path | icechunk.Repository", partial: bool, snapshot: str | datetime | None, overrides: Given
) -> xr.Dataset:
    """Open one path as a store of ogive if it has a ledger, and otherwise as another program's product."""
    target = storage_of(path)
    if snapshot is not None:
        if not isinstance(target, Snapshot):
            raise StoreError(target.name, rule="has no snapshots", fix="only Icechunk repositories have them")
        target = target.versions.at(snapshot)
    cached = _CachingStorage(target)
    ds = None
    if isinstance(target, Snapshot) or is_store(cached):
        with wrap_parse_errors(target.name, StoreError):
            ds = _open_with_ledger(cached, partial)
    if ds is None:
        try:
            ds = open_foreign(path, overrides, partial=partial)
        except StoreError:
            is_lost = False
            with contextlib.suppress(StoreError, OSError):  # the first error says more
                is_lost = has_lost_root(target)
            if is_lost:
                raise make_loss_error(target.name, ROOT) from None
            raise
        limits.STORE.check(ds.sizes.get(PAIR_DIMENSION, 0), target.name)
        return ds
    overrides.assert_unneeded(target.name)
    if isinstance(target, Snapshot):
        ds.encoding["snapshot"] = target.session.snapshot_id
    return ds


class _CachingStorage(Storage):
    """A read-only storage that reads each object at most once. Each opening of a store makes a new one."""

    def __init__(self, storage: Storage) -> None:
        self.storage = storage
        self.name = storage.name
        self._cache = dict[str, bytes | None]()

    def sidecar(self, suffix: str) -> "_CachingStorage":
        return _CachingStorage(self.storage.sidecar(suffix))

    def exists(self) -> bool:
        return self.storage.exists()

    def get(self, key: str) -> bytes:
        if key not in self._cache:
            self._cache[key] = None
            with contextlib.suppress(FileNotFoundError):
                self._cache[key] = self.storage.get(key)
        data = self._cache[key]
        if data is None:
            raise FileNotFoundError(f"{self.name}/{key}")
        return data

    def objects(self) -> list[str]:
        return self.storage.objects()

    def zarr(self) -> Any:
        return self.storage.zarr()

    def put(self, key: str, data: bytes) -> None:
        raise NotImplementedError("a caching storage is read-only")

    delete = clear = put  # type: ignore[assignment]


class _Preloaded:
    """Mixin for a store of zarr that serves some objects from memory, and raises for those that are lost."""

    preloaded: Mapping[str, Any] = {}
    required: RequiredObjects | None = None
    """The objects whose absence is an error. None in the pickled tasks of earlier releases."""

    async def get(self, key: str, prototype: Any = None, byte_range: Any = None) -> Any:
        """Return the bytes of an object, or None."""
        if key in self.preloaded and byte_range is None:
            return self.preloaded[key]
        data = await super().get(key, prototype, byte_range)  # type: ignore[misc]
        self._assert_not_lost(key, data)
        return data

    def _assert_not_lost(self, key: str, data: object) -> None:
        """Raise if a read gave None for an object that must exist; zarr would silently return fill values."""
        if data is None and self.required is not None and key in self.required:
            raise make_loss_error(self.required.store, key)


class _PreloadedFolder(_Preloaded, SharedStore):
    def get_sync(self, key: str, **options: Any) -> Any:
        """Return the bytes of an object, or None, without an event loop; raise for an object that is lost."""
        data = super().get_sync(key, **options)
        self._assert_not_lost(key, data)
        return data


class _PreloadedBucket(_Preloaded, ObjectStore):  # type: ignore[type-arg]
    async def get(self, key: str, prototype: Any = None, byte_range: Any = None) -> Any:
        """Return the bytes of an object, or None; a busy bucket is waited for."""
        name = self.required.store if self.required else key
        retries = Retries(name)
        while True:
            try:
                return await super().get(key, prototype, byte_range)
            except BaseError as error:
                # All reads of a process share this thread, so the waiting is done in another thread.
                await asyncio.to_thread(wait_if_busy, name, error, retries)


def _open_with_ledger(target: _CachingStorage, partial: bool) -> xr.Dataset | None:
    """Open a store of ogive; return None if it has no ledger, like a copy that xarray saved.

    Raises
    ------
    StoreError
        It is unfinished, and `partial` is False.
    """
    is_complete = attributes_of(target).get(STATUS, WRITING) == COMPLETE
    ledger = Ledger(target)
    plan, template = _read_template(target, ledger)
    if plan is None:
        assert_no_metadata_lost(target.storage)
        return None
    limits.STORE.check(sum(plan.blocks.get(PAIR_DIMENSION, ())), target.name)
    if not is_complete and not partial:
        count = count_blocks(ledger, plan)
        raise StoreError(
            target.name,
            rule="is not finished",
            value=f"{count['done']} of {format_count(count['blocks'], 'block')} done, {count['failed']} failed",
            fix=advise("run the same write again", "open it with {partial=True}"),
        )
    done = None if is_complete else ledger.find_done(plan)
    required = RequiredObjects.from_plan(target.name, plan, done, has_template=bool(template))
    source = _zarr_store(target.storage, target.get(ROOT), required)
    assert_codecs(zarr.open_group(source, mode="r", zarr_format=3), target.name)
    state = state_token(ledger, plan, is_complete)
    consolidated = not isinstance(target.storage, Snapshot)
    ds = open_dataset(source, plan, state=state, consolidated=consolidated, template=template)
    if isinstance(source, _Preloaded):
        source.preloaded = {}  # tasks carry the store, and need none of these objects
    return drop_derived(ds)


def _read_template(target: _CachingStorage, ledger: Ledger) -> tuple[Plan | None, dict[str, bytes]]:
    """Read the plan of a store and the objects of its template.

    The plan is None if there is no ledger. The template is empty if it is lost, damaged or does not match the root.
    """
    with contextlib.suppress(FileNotFoundError, ValueError, StoreError):
        plan, objects = ledger.template()
        if digest(target.get(ROOT)) in (plan.objects[ROOT], plan.unfinished):
            return plan, objects
    if not isinstance(target.storage, Snapshot) and Ledger(target.storage).plan() is None:
        return None, {}
    _, plan = open_ledger(target.storage)
    return plan, {}


def _zarr_store(storage: Storage, root: bytes, required: RequiredObjects) -> Any:
    """Return zarr's store for a storage, with the root object preloaded. Icechunk itself raises for a lost chunk."""
    if isinstance(storage, Folder):
        source: Any = _PreloadedFolder(storage.path, read_only=True)
    elif isinstance(storage, Bucket):
        source = _PreloadedBucket(storage.store, read_only=True)
    else:
        return storage.zarr()
    source.preloaded = to_buffers({ROOT: root})
    source.required = required
    return source


def _find_velocity_of_run(path: object) -> AnyPath | None:
    """Return the store of the corrected pairs if `path` is the folder of a run. Web addresses are not examined."""
    if not isinstance(path, str | Path):
        return None
    if is_http(str(path)) or str(path).rstrip("/").endswith((".zarr", ".icechunk")):
        return None
    with contextlib.suppress(OSError, ValueError):  # opening it says what is wrong
        folder = as_path(path)
        if (folder / "run.json").is_file() and (folder / "velocity.zarr").is_dir():
            return folder / "velocity.zarr"
    return None
