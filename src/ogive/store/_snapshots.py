"""Writing to an Icechunk repository: workers put blocks into forks of one session, which the driver merges."""

import json
import time
from collections.abc import Callable
from contextlib import nullcontext, suppress
from functools import partial
from typing import Any

import cloudpickle

from ..core._storage._ledger import ROOT, Ledger, Plan, digest, is_done
from ..core._storage.icechunk import (
    MAIN,
    Snapshot,
    SnapshotLedger,
    Versions,
    branch_of,
    conflict_error,
    wrap_errors,
    wrap_write_errors,
)
from ..errors import StoreError
from ._identity.scene_files import Record
from ._preflight.shared_files import find_blocks_to_redo
from ._resume import WriteRequest, find_resumable_plan, read_scene_record, write_record
from ._runner import Runner, make_failure_error
from ._template import mark_unfinished
from ._warning import repeat_warning
from .migrations import find_obstacle

MIN_SAVE_INTERVAL_S = 60.0
"""Minimum time between two saves of an unfinished run [s]; saving takes at most a twentieth of the run."""


class Draft:
    """The next snapshot of main: a fork into which the workers' blocks are merged, and its ledger."""

    def __init__(self, versions: Versions, plan: Plan, objects: dict[str, bytes]) -> None:
        self.versions = versions
        self.plan = plan
        name = versions.name
        with wrap_errors(name):
            session = versions.repository.writable_session(MAIN)
            self.base: str = session.snapshot_id
            self.snapshot = Snapshot(name, session.fork())
        # An existing array is changed, never deleted and created again: Icechunk 2 merges no forks that do both.
        # Chunks outside the new array must be deleted first; all other obsolete objects are deleted last.
        for key in [key for key in self.snapshot.objects() if _is_outside(key, self.snapshot.name, objects)]:
            self.snapshot.delete(key)
        for key in sorted(objects, key=lambda key: (not key.endswith(ROOT), key)):
            self.snapshot.put(key, objects[key])
        self.snapshot.ledger_files = SnapshotLedger(f"{name}.ledger", {})
        self.ledger = Ledger(self.snapshot)
        self.ledger.put_plan(plan)
        self.empty_fork = cloudpickle.dumps(self.snapshot)
        self.ledger.put_plan(self.ledger.put_template(plan, objects))
        self.keys = set(objects)
        self.done = 0
        self.next_save = time.monotonic() + MIN_SAVE_INTERVAL_S

    def merge(self, outcome: tuple[dict[str, Any], bytes]) -> dict[str, Any]:
        """Merge the fork that a worker wrote for a block, and return its row."""
        row, fork = outcome
        if row["status"] == "done":
            with wrap_write_errors(self.versions.name):
                self.snapshot.session.merge(cloudpickle.loads(fork))
            self.keys |= row["objects"].keys()
            self.done += 1
        if row["status"] != "unwritable":
            self.ledger.put_row(row)
        return row

    def merge_and_save(self, outcome: tuple[dict[str, Any], bytes]) -> dict[str, Any]:
        """Merge a block, and save the draft if that is due."""
        row = self.merge(outcome)
        if self.done and time.monotonic() >= self.next_save:
            self.save()
        return row

    def abandon(self, created: bool) -> None:
        """End an incomplete run: save its finished blocks; without any, delete a repository that was made for it."""
        if self.done:
            self.save()
        elif created:
            self.versions.remove()

    def save(self) -> None:
        """Save the finished blocks for the next run, in case this one dies."""
        started = time.monotonic()
        _save_on_branch(
            self.versions, cloudpickle.loads(cloudpickle.dumps(self.snapshot)), self.keys, self.base, self.plan
        )
        self.next_save = time.monotonic() + max(MIN_SAVE_INTERVAL_S, 20 * (time.monotonic() - started))

    def commit(self) -> None:
        """Move main in one step, and delete the branch of saved blocks."""
        self.snapshot.put_ledger()
        repository = self.versions.repository
        branch = branch_of(self.plan.fingerprint)
        with wrap_write_errors(self.versions.name):
            session = _merge_into_main(self.versions, self.snapshot, self.keys, self.base)
            session.commit(f"ogive write, {self.plan.count} blocks", metadata=_commit_metadata(self.plan))
            if branch in repository.list_branches():
                repository.delete_branch(branch)


def write_snapshot(versions: Versions, request: WriteRequest, runner: Runner, check_lock: Callable[[], None]) -> None:
    """Compute a dataset as one snapshot of main, unless main holds the result already.

    Raises
    ------
    StoreError
        Blocks failed; main has not moved then, and the finished blocks are saved.
    """
    # 1. Compare with main, and with the saved blocks of an unfinished run.
    main = versions.at(MAIN)
    stored = find_resumable_plan(main, request)
    is_repeatable = stored is not None and not find_obstacle(stored.metadata["attributes"])
    if stored and is_repeatable and (stale := find_blocks_to_redo(Ledger(main).rows(), request.grid.ds, versions.name)):
        reopen(main, stored, stale)
    saved, scenes = _find_saved_run(versions, request)
    if stored is not None and saved is None:
        repeat_warning(Ledger(main))
        return
    if saved is not None:
        request = request.in_layout_of(saved)
    plan, objects = request.build_plan(saved.fingerprint if saved else request.fingerprint)
    created = versions.create()
    draft = Draft(versions, plan, objects)
    _copy_saved_blocks(draft, request, runner)
    # 2. Compute the missing blocks.
    task = partial(compute_in_fork, block=partial(runner.block, job=plan.job), draft=draft.empty_fork)
    try:
        draft.ledger.renew_write_id()
        write_record(draft.ledger, request.computation, scenes=request.scenes.record(scenes))
        failures = runner.compute(request.grid, plan, draft.ledger, task, check_lock, take=draft.merge_and_save)
        if not failures:
            runner.check_result(draft.ledger)  # before the commit, after which the ledger cannot change
    except BaseException:
        with suppress(StoreError) if draft.done else nullcontext():
            draft.abandon(created)
        raise
    # 3. Commit to main if all are done; else save them for the next run.
    if failures:
        draft.abandon(created)
        remainder = request.describe_remainder(nothing_written=len(failures) == plan.count)
        raise make_failure_error(versions.name, failures, plan.count, remainder)
    draft.commit()


def _find_saved_run(versions: Versions, request: WriteRequest) -> tuple[Plan | None, Record]:
    """Find the plan and the scenes of an unfinished run of this request; without `resume`, that run is deleted."""
    for name in versions.list_unfinished_jobs():
        earlier = versions.find_unfinished(name)
        plan = None if earlier is None else Ledger(earlier).plan()
        if earlier is None or plan is None:
            continue
        comparison = request.compare_with(Ledger(earlier), plan)
        is_same = not comparison.difference and request.resume and not (request.overwrite and comparison.caveat)
        if is_same and request.accepts_scene_files(Ledger(earlier)):
            return plan, read_scene_record(Ledger(earlier))
        if name == request.fingerprint:
            versions.delete_unfinished(name)
    return None, {}


def _copy_saved_blocks(draft: Draft, request: WriteRequest, runner: Runner) -> None:
    """Copy the saved blocks of an unfinished run, except those that lack a scene which is readable now."""
    versions = draft.versions
    plan = draft.plan
    earlier = versions.find_unfinished(plan.fingerprint)
    if earlier is None:
        return
    spans = plan.spans()
    saved_rows = Ledger(earlier).rows()
    stale = find_blocks_to_redo(saved_rows, request.grid.ds, versions.name)
    rows = [row for row in saved_rows if is_done(row, plan, spans) and row["block"] not in stale]
    task = partial(copy_to_fork, earlier=Snapshot(versions.name, earlier.session), draft=draft.empty_fork)
    for _, outcome in runner.execute(task, ((row["block"], (row,)) for row in rows)):
        if isinstance(outcome, tuple) and outcome[0]["status"] == "done":
            draft.merge(outcome)


def compute_in_fork(*task: Any, block: Callable[..., dict[str, Any]], draft: bytes) -> tuple[dict[str, Any], bytes]:
    """Compute a block into a new fork, and return its row and the fork: the body of a task."""
    target = cloudpickle.loads(draft)
    row = block(*task, path=target)
    return row, cloudpickle.dumps(target.session)


def copy_to_fork(row: dict[str, Any], *, earlier: Snapshot, draft: bytes) -> tuple[dict[str, Any], bytes]:
    """Copy an intact block from an earlier run, and return its row and the fork: the body of a task."""
    target = cloudpickle.loads(draft)
    try:
        for key, expected in row["objects"].items():
            data = earlier.get(key)
            if digest(data) != expected:
                raise StoreError(f"{earlier.name}/{key}", rule="is damaged")
            target.put(key, data)
    except (StoreError, FileNotFoundError) as error:
        return row | {"status": "failed", "error": str(error)}, b""
    return row, cloudpickle.dumps(target.session)


def reopen(main: Snapshot, plan: Plan, bad_blocks: set[str]) -> None:
    """Save the intact blocks of main as if its run had been killed, so that the same `write` recomputes the rest."""
    with wrap_errors(main.name):
        session = main.versions.repository.writable_session(MAIN)
        copy = Snapshot(main.name, session.fork())
    for block in bad_blocks:
        Ledger(copy).drop_row(block)
    _save_on_branch(main.versions, copy, set(copy.objects()), session.snapshot_id, plan)


def _save_on_branch(versions: Versions, copy: Snapshot, keys: set[str], base: str, plan: Plan) -> None:
    """Save a draft on the branch of its job, as a child of main."""
    copy.put(ROOT, mark_unfinished(copy.get(ROOT)))
    copy.put_ledger()
    repository = versions.repository
    branch = branch_of(plan.fingerprint)
    with wrap_write_errors(versions.name):
        saved = _merge_into_main(versions, copy, keys, base).flush(
            "ogive write, unfinished", metadata=_commit_metadata(plan)
        )
        if branch in repository.list_branches():
            repository.reset_branch(branch, saved)
        else:
            repository.create_branch(branch, saved)


def _merge_into_main(versions: Versions, draft: Snapshot, keys: set[str], base: str) -> Any:
    """Open a session on main with only these objects of a draft; refuse if another writer has committed meanwhile."""
    session = versions.repository.writable_session(MAIN)
    if session.snapshot_id != base:
        raise conflict_error(versions.name)
    session.merge(draft.session)
    merged = Snapshot(versions.name, session)
    for key in sorted(set(merged.objects()) - keys, key=lambda key: (key.endswith(ROOT), key)):
        merged.delete(key)
    return session


def _is_outside(key: str, name: str, objects: dict[str, bytes]) -> bool:
    """Return True if a chunk is outside the array that replaces its own; refuse an array of another rank."""
    array, _, chunk_key = key.partition("/c/")
    if not chunk_key or f"{array}/{ROOT}" not in objects:
        return False
    document = json.loads(objects[f"{array}/{ROOT}"])
    index = [int(k) for k in chunk_key.split("/")]
    if len(index) != len(document["shape"]):
        # Icechunk 2 would keep the old chunks for ever.
        raise StoreError(
            f"{name}/{array}",
            rule="has another number of dimensions in this job",
            value=len(index),
            fix="choose another path",
        )
    lengths = document["chunk_grid"]["configuration"]["chunk_shape"]
    return any(k * length >= n for k, length, n in zip(index, lengths, document["shape"], strict=True))


def _commit_metadata(plan: Plan) -> dict[str, Any]:
    return {"fingerprint": plan.fingerprint, "blocks": plan.count}
