"""`write`, `open_velocity` and `remove`."""

from collections.abc import Sequence
from dataclasses import replace
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import xarray as xr

from ..core import limits
from ..core._datasets import apply_fill_values, check_directions
from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import understood
from ..core._storage import storage_of
from ..core._storage._ledger import COMPLETE, NEXT, NOTE, ROOT, STATUS, Books, Plan, attributes_of, is_store
from ..core._storage.icechunk import Snapshot, snapshot_of
from ..core._storage.lock import block_lock, only_writer
from ..core._storage.objects import Storage, is_url, put_all
from ..errors import ClusterError, StoreError
from ..formats import open_foreign
from ..formats._readings import Given
from ._opening import Once, open_store
from ._overrun import NOTE as SEARCH_NOTE
from ._overrun import repeat_warning
from ._preflight.archives import OutOfReachError, assert_paid
from ._preflight.shared_files import regained
from ._resume import Job, existing, note, noted
from ._runner import Runner, Watch, blocks_failed
from ._snapshots import write_snapshot
from ._template import being_written
from .explain import assert_fits

if TYPE_CHECKING:
    import icechunk


@accepts_text
def write(
    ds: xr.Dataset,
    path: "str | Path | icechunk.Repository",
    *,
    client: Any = None,
    overwrite: bool = False,
    progress: bool = True,
    workers: int | None = None,
    resources: dict[str, float] | None = None,
    watch: Watch | None = None,
    resume: bool = False,
) -> "Path | str | icechunk.Repository":
    """Compute a lazy dataset block by block into a store; interrupt it, run the same line again, it goes on.

    Parameters
    ----------
    ds : xr.Dataset
        From `track`, `invert` or anything made from them; its Dask chunks are the blocks.
    path : path or URL
        The store; its ledger lies beside it as `<path>.ledger`. Buckets (`s3://`, `gs://`, `az://`) take endpoint and
        credentials from the environment, on the workers too. A name that ends in `.icechunk`, or an open
        `icechunk.Repository`: one new snapshot of its main branch, made when all is done.
    client : distributed.Client, optional
        Where to compute. Default: threads of this process.
    overwrite : bool
        Compute everything anew and replace the ogive store that is there, whatever it holds; a repository keeps the old
        snapshots. Never replaces anything that is not an ogive store.
    progress : bool
        Show a progress bar on the terminal.
    workers : int, optional
        Threads without a client; default the number of cores.
    resources : dict of str to float, optional
        What a block takes of its worker, such as `{"GPU": 1}`. By default, blocks of a GPU take a small share of one.
    watch : callable, optional
        Is called with the ledger row of every block as it ends, failed ones too, and once with None before the first.
        What it raises ends the run as an interruption does: blocks that run are finished, no other is begun, and the
        same line goes on.
    resume : bool
        With `overwrite`: go on with a store of this very computation, and replace any other. Without `overwrite` that
        is what happens anyway, and a store of another computation is refused.

    Returns
    -------
    Path or str
        The store; a repository as it was given.

    Raises
    ------
    StoreError
        The path holds something else, another run is writing to it, it cannot be written, or blocks failed. If no block
        at all could be written, nothing is left behind.
    ClusterError
        No worker can be used, or one has less memory than a block takes.
    ReadError
        Scenes lie where the requester pays, and nobody has agreed to.

    Notes
    -----
    Two computations are the same if they have the same scenes, pairs, parameters, coordinates and blocks, and the same
    functions, which are given the same values. What cannot be compared, after another release of a library for
    instance, is said in a warning. So are local image files whose contents have changed under their old names.

    Where an area of matches has failed, a few chips of it are searched again over a wide range. If the surface there
    moves as one, and farther than the kernel has searched, a warning names a value that is enough; `search_warning`
    returns it later.
    """
    check_directions(ds, "dataset")
    ds = apply_fill_values(ds)
    assert_paid(ds)
    cost = assert_fits(ds, client, workers)
    target, job = storage_of(path), Job(ds, overwrite, resume or not overwrite)
    runner = Runner(
        ds, target, client=client, workers=workers, progress=progress, resources=resources, watch=watch, cost=cost
    )
    if isinstance(target, Snapshot):
        with target.versions.only_writer() as still_ours:
            write_snapshot(snapshot_of(path).versions, job, runner, still_ours)
        return path
    with only_writer(target) as still_ours:
        # 1. The store and its ledger, as an earlier run has left them, or new ones.
        plan, created = _prepare(target, job)
        grid = job.like(plan).grid
        books = Books(target)
        rows = _without_regained(books, grid.ds)
        # 2. The blocks that are missing. The plan has the name of the job that made the store, which no append changes.
        body = partial(runner.block, path=target.name, job=plan.job)
        try:
            failures = runner.compute(grid, plan, books, body, still_ours, rows=rows)
        except (ClusterError, OutOfReachError):
            if created and not books.rows():
                _remove(books, plan)
            raise
        if failures:
            nothing = created and len(failures) == plan.count
            if nothing:
                _remove(books, plan)
            raise blocks_failed(target.name, failures, plan.count, job.left(nothing))
        # 3. The root, which says that all is there; also where a run ended just before this line.
        if attributes_of(target).get(STATUS) != COMPLETE:
            still_ours()
            target.put(ROOT, books.root())
            runner.check_range(books)
        else:
            repeat_warning(books)
    return str(path) if is_url(target.name) else Path(target.name)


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
    """Open velocities lazily: a store written by `write`, or what others made.

    Of others these are understood: ITS_LIVE cubes, version 2 and 2.2 (Zarr, also by URL, or netCDF); ITS_LIVE image
    pairs, version 1 and 2 (netCDF, one file or a list of files); ITS_LIVE point tables (CSV); cubes in the generic
    layout of TICOI; velocities and displacements that TICOI wrote, which come as series; and velocity maps (GeoTIFF or
    netCDF, one or a list). They get the names, units and flags of ogive, and a coordinate `source`; all pairs of some
    cells are one Dask chunk. Velocities of ITS_LIVE keep the error that the file names `vx_error`, `vy_error`.

    What ogive exported, or xarray saved of a result (a copy, a part, a mean), opens with everything that it still has.

    NISAR's pixel offsets (GOFF, one file or a list) come with their layers merged and turned into `vx` and `vy`.

    The last five arguments say what a file of others leaves out, or has wrong.

    Parameters
    ----------
    path : path, URL, list of paths or icechunk.Repository
    partial : bool
        Open an unfinished store as well; cells that were never computed have the flag NOT_COMPUTED.
    snapshot : str or datetime, optional
        Of a repository: the id of a snapshot, a tag, a branch, or a moment of main. Default: what main holds now. The
        dataset keeps reading that snapshot, whatever is written later; its id is in `encoding["snapshot"]`.
    units : str, optional
        Unit of the velocities, such as "m/day"; of displacements, "m".
    dates : two dates, or a list of two for each map, optional
        First and last day of velocity maps whose names do not tell them.
    crs : str, int or pyproj.CRS, optional
        Coordinate system.
    vy_down : bool
        `vy` is positive downwards on the map, as rows are counted.
    dem : path or xr.DataArray, optional
        Elevations [m] for NISAR GOFF: the ice is taken to flow parallel to this surface. Default: flat ground.

    Raises
    ------
    StoreError
        Nothing that is understood, a newer schema, an unfinished store (say `partial=True` if that is wanted), or a
        file that does not say what its numbers mean.
    GridError
        A file without a coordinate system.
    ParameterError
        One of the last five for a store of ogive, which says all this itself.
    """
    given = Given(units, dates, crs, vy_down, dem)
    if isinstance(path, Sequence) and not isinstance(path, str):
        return open_foreign(path, given)
    ds = _opened(path, partial, snapshot, given)
    ds.encoding["source"] = storage_of(path).name
    return ds


def _opened(
    path: "str | Path | icechunk.Repository", partial: bool, snapshot: str | datetime | None, given: Given
) -> xr.Dataset:
    target = storage_of(path)
    if isinstance(target, Snapshot):
        target = target if snapshot is None else target.versions.at(snapshot)
    elif snapshot is not None:
        raise StoreError(target.name, rule="has no snapshots", fix="only Icechunk repositories have them")
    once, ds = Once(target), None
    if isinstance(target, Snapshot) or is_store(once):
        with understood(target.name, StoreError):
            ds = open_store(once, partial)
    if ds is None:
        ds = open_foreign(path, given, partial=partial)
        limits.STORE.check(ds.sizes.get("mid_date", 0), target.name)
        return ds
    given.assert_unneeded(target.name)
    if isinstance(target, Snapshot):
        ds.encoding["snapshot"] = target.session.snapshot_id
    return ds


def _prepare(target: Storage, job: Job) -> tuple[Plan, bool]:
    """Make the template, or check that the one there is ours; the plan, and whether it was made now."""
    present, books = existing(target, job), Books(target)
    if present is not None:
        same = job.like(present)
        if present.fingerprint == same.name and not noted(books):  # `verify` removes a damaged note
            note(books, same.made, scenes=job.scenes.record())
        return present, False
    if not is_store(target):
        _check_free(books)
    plan, objects = job.planned(job.name)
    _remove(books, plan)
    books.put_plan(replace(plan, drafting=True))
    note(books, job.made, scenes=job.scenes.record())
    plan = books.put_template(plan, objects)
    # The root comes last: a store that can be opened is complete in its metadata.
    put_all(target, {key: data for key, data in objects.items() if key != ROOT})
    target.put(ROOT, being_written(objects[ROOT]))
    books.put_plan(plan)
    return plan, True


def _check_free(books: Books) -> None:
    ours = (".json", ".zip", ".partial", ".lock", NOTE, NEXT.note, SEARCH_NOTE)
    foreign = [k for k in books.place.objects() if not k.endswith(ours)]
    if foreign:
        raise StoreError(
            books.place.name,
            rule="must be free for the ledger, and holds other files",
            value=foreign[:3],
            fix="choose another path",
        )


def _without_regained(books: Books, ds: xr.Dataset) -> list[dict[str, Any]]:
    """The ledger less the blocks that lacked a scene whose file is there now: they are computed anew."""
    rows = books.rows()
    lacking = regained(rows, ds, books.target.name)
    if lacking:
        # The root first: a store that lacks a block must not say for a moment that it is complete.
        books.target.put(ROOT, being_written(books.root()))
    for block in lacking:
        books.drop_row(block)
    return [row for row in rows if row["block"] not in lacking]


def remove(target: Storage) -> None:
    """Take a store away that `write` made, with its ledger; nothing there is no error."""
    books = Books(target)
    plan = books.plan()
    if plan is not None:
        _remove(books, plan)


def _remove(books: Books, plan: Plan) -> None:
    """Take a store away; the plan says so first: half a store must not be taken for somebody else's."""
    if books.place.exists() or books.target.exists():
        with block_lock(books.place, alone=True):
            books.put_plan(replace(plan, drafting=True))
    books.target.delete(ROOT)
    books.target.clear()
    books.place.clear()
