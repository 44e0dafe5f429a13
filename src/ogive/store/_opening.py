"""`open_store` and `open_velocity`.

Values, dates and codecs come from the store alone. The ledger only says which chunks must exist, how large the blocks
are, and whether the store has been replaced.
"""

import contextlib
import json
from collections.abc import Iterable, Mapping, Sequence
from datetime import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Any

import xarray as xr
import zarr

from .. import limits
from .._advice import advise
from ..core._datasets.values import decode_values
from ..core._datasets.variables import read_shifts
from ..core._files import expand_home
from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import assert_codecs, wrap_parse_errors
from ..core._inputs.urls import is_http
from ..core._runtime.words import format_count
from ..core._storage import open_ledger, storage_of
from ..core._storage._ledger import (
    GROUPS,
    ROOT,
    STATUS,
    WRITING,
    Ledger,
    Plan,
    attributes_of,
    check_schema,
    count_blocks,
    explain_missing_root,
    is_finished,
    is_store,
)
from ..core._storage.drafts import DRAFT_SUFFIX, locate_draft
from ..core._storage.icechunk import Snapshot
from ..core._storage.objects import Storage, map_keys
from ..core._storage.paths import AnyPath, as_path
from ..core._storage.replaced import OpenedVersion, ReplacedError, make_replaced_error
from ..core.blocks import Chunks
from ..core.kinds import PAIR_DIMENSION
from ..errors import StoreError
from ..formats import open_foreign
from ..formats._own_exports import assert_readable
from ..formats._readings import Given
from . import migrations
from ._ages import warn_if_older
from ._edits import is_known_root, list_restructured
from ._groups import gather
from ._lost import RequiredObjects, assert_no_metadata_lost
from ._reading import make_checked_store
from ._resume import state_token
from ._template import list_arrays, open_dataset, to_buffers

if TYPE_CHECKING:
    import icechunk

_MAX_RESTARTS = 2
"""One swap can interrupt the opening of the old store, and then that of the draft."""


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
        finished block has lost an object, or if the store has been replaced since it was opened.

    Notes
    -----
    Besides `provenance`, the global attributes are `kind` (such as `velocity`), `status`, `schema_version`,
    `Conventions`, `year_length_days`, `lengths`, `groups` (the Zarr groups with further variables),
    `projection` (the EPSG code of the map along whose axes `vx` and `vy` point), `author` and `url`.

    In `provenance`, `own_pixels` lists the scenes that were matched on coarser pixels than the others. The step
    `borrow_scenes` has the period that the pairs measure, and the scenes outside it. A series lists the days of its
    images in `image_dates`. Three attributes of a mean map hold JSON:

    * `map_on_rock` has the number of checked `cells`, their `rms` speed, the share `inside` their intervals before the
      errors were widened, and the errors `added_x` and `added_y`. Corrected pairs and series carry it, too. A series
      has its own check as `series_on_rock`.
    * `image_offsets` has the satellites, times and offsets of the images that stable ground has not corrected.
    * `paces` has the relative speed of each `pace_id` from 1 on; `read_pace` makes a table of it. Its `values` and
      `errors` run from `start` to `end` [days since 1970], in steps that end at multiples of ten days. ogive uses
      1 + `trust` * (value - 1). With borrowed scenes, it adds the steps in `other_years`: start, end, the images on
      either side of New Year, the change, and two errors.

    Corrected pairs carry their mean map. Its components are `mean_vx` and `mean_vy`, with 0 in gaps. `glacier`,
    `still_ground`, `pace_id`, `pace_gain` and `pace_gain_error` keep their names, and most other variables get the
    prefix `mean_`. `mean_v_noise`, `pace_share`, `vx_stuck_error` and `vy_stuck_error` are there for `invert`. The
    `checksum_` variables are the number and the plain means of a cell's vectors. If they no longer agree with the
    vectors, the map is out of date.

    A series has further variables, which `ogive.areas` needs for its means and their errors:

    * Of the method "adaptive": `quarter_error_ratio` and `year_error_ratio`, the error of a quarter's or a year's mean
      divided by that of one window; `next_year_correlation` and `far_year_correlation`, between the errors of years.
    * Of "adaptive" or "annual" with a mean map: `mean_vx`, `mean_vy` and `mean_v_noise`.
    * With a relative speed: the attribute `paces`, the map's `pace_id` and `pace_gain`, and the cell's `pace_share` in
      the flow of that outline.

    Corrected pairs and their series state the correlation of their errors in `error_correlation_chip` [m],
    `error_correlation_share` and `error_correlation_range` [m], where there was enough ground or ice to fit it.

    Series, mosaics and exported files have the attribute `uncorrected_pairs`, such as `3 of 20`: the pairs that stable
    ground has not corrected. In a GeoTIFF it is a tag. A table with such pairs gets a last column, `correction`.
    Products of others have neither. `ogive.provenance.correction(dataset)` gives the count for any velocity, series or
    mosaic.

    Each block is one file per variable. It is a shard with chunks of 32 x 32 cells if it has 2 MB or more, or if the
    store has at least 16 pairs and the block is wider than 64 cells. That makes time series cheap to read. Beyond 1024
    pairs, both numbers of cells are halved. A store keeps the chunks that it was begun with. A run's series has chunks
    of 64 x 64 cells if it would otherwise have more than 16. Its `points.zarr` has chunks of all pairs of 8 x 8 cells.

    The group `borrowed` of corrected pairs has the dimension `borrowed_pair`; ogive joins both parts in order of time.
    That of a run's matches has `vx`, `vy`, `v` and `flag` on the axes of the root. A pair stays there if an update
    later makes its year one of the run's own. Matches that were begun without that group keep all pairs in the root.

    The ledger holds `plan.json` (with the `tiles` that exist, if some were left out), `computation.txt`,
    `write_id.txt`, in a bucket `stamp.txt` (by which a run sees that nobody has edited the store), a copy of the
    metadata in `template.zip`, and one JSON file per block. Where an area of a block's matches has failed, its file
    lists up to three pairs as `suspects`, with cells at which `write` checks the search range. If `write` warned that
    the ice has left that range, `search.txt` holds the warning, and `ogive.store.search_warning(path)` returns it.

    ogive opens stores with an older `schema_version`, and refuses a newer one. A store of version 2 cannot be
    continued, and other programs may fail on its text and its shards. Convert it with
    `og.write(og.open_velocity("old.zarr"), "new.zarr")`.

    Readers of CF may show these symptoms:

    * "`mid_date` must be strictly monotonic": Export `velocity.sortby("mid_date")`. That helps unless two pairs share a
      middle date.
    * Iris converts 365 m/yr to 0.9993 m/day: Its year has 365.2422 days. Set `cube.units = "meter/common_year"` first.
    * Iris: "Not all file objects were parsed": Ignore it. The cause is the global attribute `coordinates`, which xarray
      needs.
    * CDO skips acquisition dates and image names: It supports one time axis and no text. The velocities are right.

    The encoding differs from ITS_LIVE's. Velocities are float32, because slow ice needs steps below 1 m/yr. Dates are
    int64 microseconds, which are exact. Empty blocks are written too, so that a lost file is noticed.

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
        Unit of the velocities, such as "m/day". With "m", maps hold the displacement between their two dates.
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
    axes. Maps on a grid in degrees are interpolated onto their UTM zone, and turned too. Without these standard names
    they need `crs=`, which states that they point east and north. Rotated grids are refused.

    A file that you have reprojected opens on its new map, but its vectors still point along the old axes. If it has
    kept the attribute `projection`, as ITS_LIVE cubes do, steps that need directions refuse it. Use `og.regrid` on the
    original, which turns the vectors. With `crs=` you state that both cells and vectors are on that map.

    A saved velocity needs both `vx` and `vy`, the image dates for pairs, and the coordinate system for maps. Save it
    from `open_velocity`. A copy from `xr.open_zarr` lacks the groups of its store: it opens, but ogive's functions
    refuse it while its attribute `groups` names them.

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
    ds = migrations.correct_pairs(ds, path, open_store)
    # A store keeps the unit that it was written in.
    return decode_values(read_shifts(ds), "velocity", strict=False) if "vx" in ds else ds


def _open(
    path: "str | Path | Sequence[str | Path] | icechunk.Repository",
    partial: bool,
    snapshot: str | datetime | None,
    overrides: Given,
) -> xr.Dataset:
    """Open a list of other programs' files, or one path, whose name is then kept in `encoding["source"]`."""
    if isinstance(path, Sequence) and not isinstance(path, str):
        return open_foreign(path, overrides)
    ds = migrations.migrate(_open_path(path, partial, snapshot, overrides))
    ds.encoding["source"] = storage_of(path).name
    warn_if_older(path, ds.attrs)
    return ds


def _open_path(
    path: "str | Path | icechunk.Repository", partial: bool, snapshot: str | datetime | None, overrides: Given
) -> xr.Dataset:
    """Open one path; begin again if its store is swapped meanwhile."""
    target = storage_of(path)
    if isinstance(target, Snapshot):
        overrides.assert_unneeded(target.name)
        return _open_snapshot(target if snapshot is None else target.versions.at(snapshot), partial)
    if snapshot is not None:
        raise StoreError(target.name, rule="has no snapshots", fix="only Icechunk repositories have them")
    for _ in range(_MAX_RESTARTS):
        with contextlib.suppress(ReplacedError):
            return _open_present(path, target, partial, overrides)
    return _open_present(path, target, partial, overrides)


def _open_present(path: Any, target: Storage, partial: bool, overrides: Given) -> xr.Dataset:
    """Open what is at a path now: a store of ogive, another program's product, or a draft that is being swapped in."""
    if is_store(target):
        return _open_version(target, partial, overrides)
    try:
        return _open_foreign(path, partial, overrides)
    except StoreError:
        found = None
        root_error = None
        with contextlib.suppress(StoreError, OSError, ValueError):  # the first error says more
            root_error = explain_missing_root(target)
            found = next(filter(is_finished, (locate_draft(target), target)), None)
        if found is None and root_error:
            raise root_error from None
        if found is None:
            raise
    return _open_version(found, partial, overrides)


def _open_foreign(path: Any, partial: bool, overrides: Given, source: Any = None) -> xr.Dataset:
    ds = open_foreign(path, overrides, partial=partial, store=source)
    limits.STORE.check(ds.sizes.get(PAIR_DIMENSION, 0), storage_of(path).name)
    return ds


def _open_version(target: Storage, partial: bool, overrides: Given) -> xr.Dataset:
    """Open a store of ogive in a folder or a bucket; raise a ReplacedError if it is swapped meanwhile."""
    version = OpenedVersion(Ledger(target))
    try:
        with wrap_parse_errors(target.name, StoreError):
            ds = _read_store(version, partial, overrides)
    except (StoreError, FileNotFoundError):
        if not is_store(target):
            raise make_replaced_error(target.name) from None
        version.assert_current()
        raise
    version.assert_current()
    return ds


def _read_store(version: OpenedVersion, partial: bool, overrides: Given) -> xr.Dataset:
    """Open a store in its blocks; without a ledger, or in a form that another program gave it, as a saved copy."""
    ledger = version.ledger
    target = ledger.target
    root = target.get(ROOT)
    plan = _read_plan(ledger)
    metadata = json.loads(root)
    arrays = list_arrays(metadata)
    if plan is None:
        attributes_of(target)  # refuses another schema
        assert_no_metadata_lost(target)
        return _open_copy(make_checked_store(version, None), metadata, partial, overrides)
    check_schema(target.name, metadata["attributes"]["schema_version"])
    done = _find_done(ledger, plan, metadata["attributes"], partial)
    restructured = set() if is_known_root(ledger, plan, root) else list_restructured(plan, root)
    required = RequiredObjects.from_plan(target.name, plan, done, restructured)
    if restructured and {"vx", "vy"} <= arrays.keys():
        return _open_copy(make_checked_store(version, required), metadata, partial, overrides)

    overrides.assert_unneeded(target.name)
    n_batches = len(plan.chunks[0]) if done is None and plan.chunks else 0
    source = make_checked_store(version, required, n_batches=n_batches)
    source.preloaded = to_buffers({ROOT: root} | _read_existing(target, required.template))
    assert_codecs(zarr.open_group(source, mode="r", zarr_format=3), target.name)
    ds = open_dataset(source, plan.blocks, arrays, state=state_token(ledger, plan, done is None, version.write_id))
    source.preloaded = {}  # tasks carry the store, and need none of these objects
    return gather(ds)


def _open_copy(source: Any, root: Mapping[str, Any], partial: bool, overrides: Given) -> xr.Dataset:
    """Open a store that no ledger describes. Unless it has its groups, any program may have saved it."""
    name = source.version.ledger.target.name
    arrays = list_arrays(root)
    attrs = root["attributes"]
    groups = tuple(f"{group}/" for group in str(attrs.get(GROUPS, "")).split())
    if "vx" not in arrays or not any(path.startswith(groups) for path in arrays):
        return _open_foreign(name, partial, overrides, source)
    overrides.assert_unneeded(name)
    assert_readable(attrs, name, partial)
    assert_codecs(zarr.open_group(source, mode="r", zarr_format=3), name)
    sizes = arrays["vx"]["chunk_grid"]["configuration"]["chunk_shape"]
    blocks: Chunks = {dim: (size,) for dim, size in zip(arrays["vx"]["dimension_names"], sizes, strict=True)}
    return gather(open_dataset(source, blocks, arrays))


def _open_snapshot(target: Snapshot, partial: bool) -> xr.Dataset:
    """Open a snapshot of a repository. It never changes, and Icechunk itself raises for a lost chunk."""
    with wrap_parse_errors(target.name, StoreError):
        ledger, plan = open_ledger(target)
        done = _find_done(ledger, plan, attributes_of(target), partial)
        source = target.zarr()
        assert_codecs(zarr.open_group(source, mode="r", zarr_format=3), target.name)
        ds = gather(open_dataset(source, plan.blocks, {}, state=state_token(ledger, plan, done is None)))
    ds.encoding["snapshot"] = target.session.snapshot_id
    return ds


def _read_plan(ledger: Ledger) -> Plan | None:
    """Read the plan of a store, from its copy if it is lost or damaged; None if there is no ledger."""
    with contextlib.suppress(StoreError):
        if (plan := ledger.plan()) is not None:
            return plan
    with contextlib.suppress(FileNotFoundError, ValueError, StoreError):
        return ledger.template()[0]
    if ledger.target.name.endswith(DRAFT_SUFFIX):  # a swap moves its ledger first
        return Ledger(storage_of(ledger.target.name.removesuffix(DRAFT_SUFFIX))).plan()
    return ledger.plan()  # raises if it is damaged


def _find_done(ledger: Ledger, plan: Plan, attrs: Mapping[str, Any], partial: bool) -> set[str] | None:
    """Return the finished blocks of an unfinished store, and None for a finished one.

    Raises
    ------
    StoreError
        It is too large; or it is unfinished, and `partial` is False.
    """
    limits.STORE.check(sum(plan.blocks.get(PAIR_DIMENSION, ())), ledger.target.name)
    if attrs.get(STATUS) != WRITING:
        return None
    if partial:
        return ledger.find_done(plan)
    count = count_blocks(ledger, plan)
    raise StoreError(
        ledger.target.name,
        rule="is not finished",
        value=f"{count['done']} of {format_count(count['blocks'], 'block')} done, {count['failed']} failed",
        fix=advise("run the same write again", "open it with {partial=True}"),
    )


def _read_existing(target: Storage, keys: Iterable[str]) -> dict[str, bytes]:
    """Read those of these objects that exist, all at once: xarray would wait for one after the other."""
    objects = {}

    def read(key: str) -> None:
        with contextlib.suppress(FileNotFoundError):
            objects[key] = target.get(key)

    map_keys(read, keys, target)
    return objects


def find_run_folder(source: Any) -> AnyPath | None:
    """Return the folder of a run or a region, given that folder or its result. Web addresses are not examined.

    Raises
    ------
    StoreError
        The folder has the stores of a run, but not its settings, which say whether its series still counts.
    """
    if hasattr(source, "open_map"):
        return as_path(source.velocity).parent
    path = source.output if hasattr(source, "open_mosaic") else source
    if not isinstance(path, str | Path):
        return None
    if is_http(str(path)) or str(path).rstrip("/").endswith((".zarr", ".icechunk")):
        return None
    with contextlib.suppress(OSError, ValueError):  # opening it says what is wrong
        folder = as_path(expand_home(path))
        if (folder / "run.json").is_file():
            return folder
        if has_store(folder, "matches") and has_store(folder, "velocity"):
            fix = "put it back, repeat the run, or name one store, such as map.zarr"
            raise StoreError(str(folder / "run.json"), rule="is missing, so the folder is no whole run", fix=fix)
    return None


def _find_velocity_of_run(source: Any) -> AnyPath | None:
    """Return the store of the corrected pairs if `source` is the folder or the result of a run."""
    folder = find_run_folder(source)
    return folder / "velocity.zarr" if folder is not None and has_store(folder, "velocity") else None


def has_store(folder: AnyPath, name: str) -> bool:
    """Test whether a store exists, or its successor, while the two are being swapped."""
    return any((folder / f"{name}.zarr{suffix}").is_dir() for suffix in (DRAFT_SUFFIX, ""))
