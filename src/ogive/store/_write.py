"""`write` computes a lazy dataset into a store, or resumes an interrupted one; `remove` deletes a store."""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import xarray as xr

from ..core._datasets import apply_fill_values, check_directions
from ..core._inputs.arguments import accepts_text
from ..core._runtime.progress import explain_interrupt
from ..core._storage import storage_of
from ..core._storage._ledger import (
    COMPUTATION,
    NEXT,
    ROOT,
    WRITE_ID,
    Ledger,
    Plan,
    is_finished,
    is_store,
)
from ..core._storage.drafts import finish_swap, locate_draft, remove_draft
from ..core._storage.icechunk import Snapshot, snapshot_of
from ..core._storage.lock import block_lock, only_writer
from ..core._storage.objects import Storage, is_url, map_keys
from ..core.grid import read_cell_mask
from ..core.kinds import attach_definition
from ..errors import ClusterError, StoreError
from ._edits import STAMP, back_up_if_edited, record_stamp
from ._lost import has_expired, repair_losses
from ._preflight.archives import OutOfReachError, assert_paid
from ._preflight.shared_files import find_blocks_to_redo
from ._restore import put_metadata, restore_ledger
from ._resume import WriteRequest, find_resumable_plan, read_record, write_record
from ._runner import Runner, Watch, make_failure_error
from ._snapshots import write_snapshot
from ._template import mark_unfinished
from ._warning import WARNING_FILE as SEARCH_NOTE
from ._warning import repeat_warning
from .explain import assert_fits
from .migrations import find_obstacle

if TYPE_CHECKING:
    import icechunk


@accepts_text
@explain_interrupt()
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
    where: Any = None,
) -> "Path | str | icechunk.Repository":
    """Compute a lazy dataset block by block into a store. After an interruption, the same call resumes.

    The same call also repairs a store that has lost objects, as in a scratch bucket: it recomputes their blocks.

    Parameters
    ----------
    ds : xr.Dataset
        Any lazy dataset, such as the result of `track`, `invert` or `map_windows`; its Dask chunks are the blocks. Its
        attribute `kind` selects the `Kind` of the store.
    path : path or URL
        The store; its ledger is `<path>.ledger`. Buckets (`s3://`, `gs://`, `az://`) take endpoint and credentials from
        the environment, on the workers too. A name that ends in `.icechunk`, or an open `icechunk.Repository`, gets one
        new snapshot on its main branch when all blocks are done.
    client : distributed.Client, optional
        The cluster that computes. Default: threads of this process.
    overwrite : bool
        Recompute everything and replace the ogive store at the path, whatever it holds. A finished store stays until
        the new one is complete, so both need room; a repository keeps its old snapshots. Nothing but an ogive store is
        ever replaced.
    progress : bool
        Show a progress bar on the terminal.
    workers : int, optional
        Number of threads, if there is no client. Default: one for each core, or fewer if their blocks would fill the
        memory. Dask's setting `num_workers`, or else `SLURM_CPUS_PER_TASK`, gives the number of cores.
    resources : dict of str to float, optional
        Dask resources of one block, such as `{"GPU": 1}`; only workers that declare them get blocks. Matching on a GPU
        needs none: each worker's card is tried before its first block.
    watch : callable, optional
        Called once with None before the first block, then with the ledger row of each block as it ends or fails. An
        exception from it acts like an interruption: running blocks finish, no other starts, and the same call resumes.
    resume : bool
        Matters only with `overwrite`: a store of the same computation is then resumed, and any other is replaced.
        One that another program has edited is first copied to `<path>.edited-<id>.zarr`.
        Without `overwrite`, a store of the same computation is always resumed, and any other is refused.
    where : bool array (y, x), optional
        Compute and write only the blocks that hold one of these cells, such as the mask that `track` got. The others
        read as never computed, and `append` leaves them out too.

    Returns
    -------
    Path or str
        The store; a repository is returned as it was passed.

    Raises
    ------
    StoreError
        The path holds something else, another run is writing to it, it cannot be written, or blocks failed. If no block
        at all could be written, nothing is left behind.
    ClusterError
        No worker can be used, or one has less memory than a block takes.
    ReadError
        Scenes are in a requester-pays bucket, and payment was not accepted.
    ParameterError
        A variable cannot hold the fill value or the flags of its kind.

    Notes
    -----
    Two computations are the same if they have the same scenes, pairs, parameters, coordinates and blocks, and pass the
    same values to the same functions. A warning names what cannot be compared, for instance after the upgrade of a
    library, and local image files whose contents have changed under their old names. A store that lacks blocks
    is refused if a release with other results has begun it.

    If matching has failed in an area, a few chips there are searched again over a wide range. If they agree on a
    displacement beyond the kernel's range, a warning names a sufficient range. `search_warning` returns that warning
    later.

    Your own functions are compared by their code and the values that they use, also a list or a cache that they fill.
    Arrays above 1 GB and large image files are sampled, so a small edit can go unnoticed. Remote files are compared by
    name alone. A store that you have appended to counts as another computation.

    The replacement of a finished store is written as `<path>.ogive-next`, and then swapped in. During the swap, other
    programs find no store. In a folder, it takes four renames. In a bucket, the objects are copied 16 at a time: at
    50 ms each, a thousand take 3 s. S3 copies them itself; for Google and Azure, they pass through this machine. If the
    process is killed during the swap, other programs find no store until you repeat the call. The mosaic of a region is
    renewed in place, and counts as unfinished meanwhile.

    In a bucket, the lock of a store is an object that the writer renews every 5 s. If that fails for 15 s, no more
    blocks start until the lock is confirmed, or the option `patience` is over. That option also limits the wait after
    the statuses 429, 502, 503 and 504; Icechunk has its own retries. The credentials of a role are fetched again before
    they expire, and the file of a profile is read again every minute.

    Azure also accepts `abfs://container/...`, `abfss://container@account.dfs.core.windows.net/...` and
    `https://account.blob.core.windows.net/container/...`. Put a SAS token in the variable, not in the URL. It must
    allow read, create, write, delete and list. For a public container, set `AZURE_SKIP_SIGNATURE=true`.

    An `https://` address of Amazon S3 is read as public, unless AWS keys are in the environment;
    `AWS_SKIP_SIGNATURE=true` or `false` overrides that. The `https://` addresses of ITS_LIVE are read without keys.
    Name private buckets by `s3://`.

    * Only programs that support Icechunk (1 or 2) can read a repository. It holds one store, cannot live in memory, and
      cannot change from pairs to a series.
    * ogive locks a repository that you give by name. If you pass an open one on a local disk, make sure that there is
      only one writer.
    """
    check_directions(ds, "dataset")
    ds = apply_fill_values(ds)
    ds = attach_definition(ds)
    assert_paid(ds)
    cost = assert_fits(ds, client, workers)
    if where is not None:
        where = read_cell_mask(where, ds, "where")
    target = storage_of(path)
    request = WriteRequest(ds, overwrite, resume or not overwrite, where=where)
    runner = Runner(
        ds, target, client=client, workers=workers, progress=progress, resources=resources, watch=watch, cost=cost
    )
    if isinstance(target, Snapshot):
        with target.versions.only_writer() as check_lock:
            write_snapshot(snapshot_of(path).versions, request, runner, check_lock)
        return path
    with only_writer(target) as check_lock:
        _write_store(target, request, runner, check_lock)
    return str(path) if is_url(target.name) else Path(target.name)


def _write_store(target: Storage, request: WriteRequest, runner: Runner, check_lock: Callable[[], None]) -> None:
    """Create or resume a store in a folder or bucket, and compute its missing blocks. The caller holds the lock."""
    # 1. The store and its ledger: those of an earlier run, or new ones.
    finish_swap(target)
    ledger, stored = _choose_destination(target, request)
    is_new = stored is None
    plan = stored or _create_store(ledger, request)
    grid = request.in_layout_of(plan).grid
    rows = []
    if not is_new:
        rows = _drop_stale_rows(ledger, plan, grid.ds)
    # 2. The missing blocks. Their rows name the job that made the store, which no append changes.
    task = partial(runner.block, path=ledger.target.name, job=plan.job)
    try:
        failures = runner.compute(grid, plan, ledger, task, check_lock, rows=rows)
    except (ClusterError, OutOfReachError):
        if is_new and not ledger.rows():
            _remove(ledger, plan)
        raise
    if failures:
        nothing_written = is_new and len(failures) == plan.count
        if nothing_written:
            _remove(ledger, plan)
        raise make_failure_error(target.name, failures, plan.count, request.describe_remainder(nothing_written))
    # 3. The root with the status "complete"; also if an earlier run ended just before this step.
    if is_finished(ledger.target):
        repeat_warning(ledger)
        return
    check_lock()
    is_draft = ledger.target is not target
    if is_draft and request.resume:
        back_up_if_edited(Ledger(target))
    ledger.target.put(ROOT, ledger.root())
    # 4. A draft takes the place of the old store.
    if is_draft:
        finish_swap(target)
    if (is_new or is_draft) and request.overwrite and request.resume:
        record_stamp(Ledger(target))
    runner.check_result(Ledger(target))


def _choose_destination(target: Storage, request: WriteRequest) -> tuple[Ledger, Plan | None]:
    """Return the ledger of the store itself or of its draft, with the plan if the request has been begun there."""
    draft = Ledger(locate_draft(target))
    if is_store(draft.target):
        # An earlier call was told to overwrite, so its draft is finished even if this one is not.
        with suppress(StoreError):  # it is that of another computation
            if (begun := _find_begun(draft, request)) is not None:
                return draft, begun
    ledger = Ledger(target)
    stored = _find_begun(ledger, request)
    remove_draft(target)
    if stored is None and is_finished(target):
        return draft, None
    return ledger, stored


def _find_begun(ledger: Ledger, request: WriteRequest) -> Plan | None:
    """Return the plan of a store that this request resumes; None if a new store may take its place."""
    if not restore_ledger(ledger, request):
        return None
    stored = find_resumable_plan(ledger.target, request)
    if stored is not None:
        adapted = request.in_layout_of(stored)
        if stored.fingerprint == adapted.fingerprint and not read_record(ledger):  # `verify` removes a damaged record
            write_record(ledger, adapted.computation, scenes=request.scenes.record())
    return stored


def _create_store(ledger: Ledger, request: WriteRequest) -> Plan:
    """Write the metadata of a new store, in the place of any unfinished one."""
    if not is_store(ledger.target):
        _assert_ledger_path_free(ledger)
    plan, objects = request.build_plan(request.fingerprint)
    _remove(ledger, plan)
    ledger.put_plan(replace(plan, drafting=True))
    ledger.renew_write_id()
    write_record(ledger, request.computation, scenes=request.scenes.record())
    return put_metadata(ledger, plan, objects)


def _assert_ledger_path_free(ledger: Ledger) -> None:
    """Refuse to put a ledger into a folder that holds files of another kind."""
    ledger_suffixes = (
        ".json",
        ".zip",
        ".partial",
        ".lock",
        COMPUTATION,
        NEXT.computation,
        SEARCH_NOTE,
        STAMP,
        WRITE_ID,
    )
    foreign = [key for key in ledger.storage.objects() if not key.endswith(ledger_suffixes)]
    if foreign:
        raise StoreError(
            ledger.storage.name,
            rule="must be free for the ledger, and holds other files",
            value=foreign[:3],
            fix="choose another path",
        )


def _drop_stale_rows(ledger: Ledger, plan: Plan, ds: xr.Dataset) -> list[dict[str, Any]]:
    """Drop the rows of blocks that have lost an object, or lacked a scene which is readable now; return the others."""
    rows = ledger.rows()
    lost = repair_losses(ledger, plan, rows)
    is_repeatable = not find_obstacle(plan.metadata["attributes"])
    stale = lost | find_blocks_to_redo(rows if is_repeatable else [], ds, ledger.target.name)
    if stale:
        # The root first: a store that lacks a block must not look complete for a moment.
        ledger.target.put(ROOT, mark_unfinished(ledger.root()))
    if stale - lost:
        ledger.renew_write_id()
    map_keys(ledger.drop_row, stale & {row["block"] for row in rows}, ledger.storage)
    return [row for row in rows if row["block"] not in stale]


def remove(target: Storage) -> None:
    """Delete a store that `write` made, with its ledger; it is no error if there is none."""
    remove_draft(target)
    ledger = Ledger(target)
    plan = ledger.plan()
    if plan is not None:
        _remove(ledger, plan)
    elif has_expired(target):
        target.clear()
        ledger.storage.clear()


def would_resume(ds: xr.Dataset, target: Storage, where: Any = None) -> bool:
    """Test whether `write` with `overwrite` and `resume` would keep the blocks of a store for this dataset."""
    if not is_store(target):
        return False
    request = WriteRequest(attach_definition(apply_fill_values(ds)), overwrite=True, resume=True, where=where)
    with only_writer(target):
        return _find_begun(Ledger(target), request) is not None


def _remove(ledger: Ledger, plan: Plan) -> None:
    """Delete a store. The plan is marked first, so that half a store is not mistaken for the user's files."""
    if ledger.storage.exists() or ledger.target.exists():
        with block_lock(ledger.storage, exclusive=True):
            ledger.put_plan(replace(plan, drafting=True))
    ledger.target.delete(ROOT)
    ledger.storage.delete(WRITE_ID)
    ledger.target.clear()
    ledger.storage.clear()
