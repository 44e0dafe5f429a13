"""A new snapshot of a repository: workers put blocks into forks of one session, the driver gathers and commits them."""

import json
import time
from collections.abc import Callable
from contextlib import nullcontext, suppress
from functools import partial
from typing import Any

import cloudpickle

from ..core._storage._ledger import ROOT, Books, Plan, digest, is_done
from ..core._storage.icechunk import MAIN, Papers, Snapshot, Versions, branch_of, errors, overtaken, writing
from ..errors import StoreError
from ._identity.scene_files import Record
from ._overrun import repeat_warning
from ._preflight.shared_files import regained
from ._resume import Job, existing, note, noted_scenes
from ._runner import Runner, blocks_failed
from ._template import being_written

PAUSE = 60.0
"""Seconds between two savings of an unfinished run, at least; they take no more than a twentieth of the time."""


class Draft:
    """The coming snapshot of main: a fork that gathers what the workers wrote, its ledger, and what of it is saved."""

    def __init__(self, versions: Versions, plan: Plan, objects: dict[str, bytes]) -> None:
        self.versions, self.plan, name = versions, plan, versions.name
        with errors(name):
            session = versions.repository.writable_session(MAIN)
            self.base: str = session.snapshot_id
            self.snapshot = Snapshot(name, session.fork())
        # An array that is there already is changed, never taken away and made anew: Icechunk 2 merges no forks that do
        # both. Chunks outside the new one must go before, all else that is not wanted any more goes last.
        for key in [key for key in self.snapshot.objects() if _outside(key, self.snapshot.name, objects)]:
            self.snapshot.delete(key)
        for key in sorted(objects, key=lambda key: (not key.endswith(ROOT), key)):
            self.snapshot.put(key, objects[key])
        self.snapshot.papers = Papers(f"{name}.ledger", {})
        self.books = Books(self.snapshot)
        self.books.put_plan(plan)
        self.blank = cloudpickle.dumps(self.snapshot)
        self.books.put_plan(self.books.put_template(plan, objects))
        self.keys, self.done, self.next_save = set(objects), 0, time.monotonic() + PAUSE

    def take(self, outcome: tuple[dict[str, Any], bytes]) -> dict[str, Any]:
        """Gather what a worker wrote for a block; its row."""
        row, fork = outcome
        if row["status"] == "done":
            with writing(self.versions.name):
                self.snapshot.session.merge(cloudpickle.loads(fork))
            self.keys |= row["objects"].keys()
            self.done += 1
        if row["status"] != "unwritable":
            self.books.put_row(row)
        return row

    def take_and_save(self, outcome: tuple[dict[str, Any], bytes]) -> dict[str, Any]:
        """The same, and now and then save all."""
        row = self.take(outcome)
        if self.done and time.monotonic() >= self.next_save:
            self.save()
        return row

    def leave(self, created: bool) -> None:
        """End a run that is not whole: save what is finished; without any, take away a repository made for it."""
        if self.done:
            self.save()
        elif created:
            self.versions.remove()

    def save(self) -> None:
        """Keep what is finished, for the next run, if this one should die."""
        started = time.monotonic()
        _keep(self.versions, cloudpickle.loads(cloudpickle.dumps(self.snapshot)), self.keys, self.base, self.plan)
        self.next_save = time.monotonic() + max(PAUSE, 20 * (time.monotonic() - started))

    def commit(self) -> None:
        """Move main, in one step, and forget what was saved."""
        self.snapshot.put_ledger()
        repository, branch = self.versions.repository, branch_of(self.plan.fingerprint)
        with writing(self.versions.name):
            session = _session(self.versions, self.snapshot, self.keys, self.base)
            session.commit(f"ogive write, {self.plan.count} blocks", metadata=_facts(self.plan))
            if branch in repository.list_branches():
                repository.delete_branch(branch)


def write_snapshot(versions: Versions, job: Job, runner: Runner, still_ours: Callable[[], None]) -> None:
    """Compute a job as one snapshot of main, unless main holds the result already.

    Raises
    ------
    StoreError
        Blocks failed; main has not moved then, and what was finished is saved.
    """
    # 1. What main holds, and what an unfinished run has saved.
    main = versions.at(MAIN)
    present = existing(main, job)
    if present is not None and (lacking := regained(Books(main).rows(), job.grid.ds, versions.name)):
        reopen(main, present, lacking)
    saved, scenes = _saved(versions, job)
    if present is not None and saved is None:
        repeat_warning(Books(main))
        return
    if saved is not None:
        job = job.like(saved)
    plan, objects = job.planned(saved.fingerprint if saved else job.name)
    created = versions.create()
    draft = Draft(versions, plan, objects)
    _carry_over(draft, job, runner)
    # 2. The blocks that are missing.
    body = partial(computed, block=partial(runner.block, job=plan.job), draft=draft.blank)
    try:
        note(draft.books, job.made, scenes=job.scenes.record(scenes))
        failures = runner.compute(job.grid, plan, draft.books, body, still_ours, take=draft.take_and_save)
        if not failures:
            runner.check_range(draft.books)  # before the commit, after which the ledger cannot change
    except BaseException:
        with suppress(StoreError) if draft.done else nullcontext():
            draft.leave(created)
        raise
    # 3. All of them make a snapshot of main, others are kept for the next run.
    if failures:
        draft.leave(created)
        raise blocks_failed(versions.name, failures, plan.count, job.left(nothing=len(failures) == plan.count))
    draft.commit()


def _saved(versions: Versions, job: Job) -> tuple[Plan | None, Record]:
    """The plan and the scenes of an unfinished run of this job; without `resume` it is forgotten."""
    for name in versions.saved():
        earlier = versions.unfinished(name)
        plan = None if earlier is None else Books(earlier).plan()
        if earlier is None or plan is None:
            continue
        verdict = job.judge(Books(earlier), plan)
        is_same = not verdict.other and job.resume and not (job.replace and verdict.unsure)
        if is_same and job.keeps_old_files(Books(earlier)):
            return plan, noted_scenes(Books(earlier))
        if name == job.name:
            versions.forget(name)
    return None, {}


def _carry_over(draft: Draft, job: Job, runner: Runner) -> None:
    """Take over the blocks that an unfinished run has saved, but those that lack a scene which can be read now."""
    versions, plan = draft.versions, draft.plan
    earlier = versions.unfinished(plan.fingerprint)
    if earlier is None:
        return
    spans, saved_rows = plan.spans(), Books(earlier).rows()
    lacking = regained(saved_rows, job.grid.ds, versions.name)
    rows = [row for row in saved_rows if is_done(row, plan, spans) and row["block"] not in lacking]
    carry = partial(carried, earlier=Snapshot(versions.name, earlier.session), draft=draft.blank)
    for _, outcome in runner.spread(carry, ((row["block"], (row,)) for row in rows)):
        if isinstance(outcome, tuple) and outcome[0]["status"] == "done":
            draft.take(outcome)


def computed(*task: Any, block: Callable[..., dict[str, Any]], draft: bytes) -> tuple[dict[str, Any], bytes]:
    """Compute a block into a fork of its own: the body of a task; row and fork."""
    target = cloudpickle.loads(draft)
    row = block(*task, path=target)
    return row, cloudpickle.dumps(target.session)


def carried(row: dict[str, Any], *, earlier: Snapshot, draft: bytes) -> tuple[dict[str, Any], bytes]:
    """Take a block over from an earlier run if it is whole: the body of a task; row and fork."""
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


def reopen(main: Snapshot, plan: Plan, bad: set[str]) -> None:
    """Save what is whole on main as if its run had been killed: the same `write` computes the rest anew."""
    with errors(main.name):
        session = main.versions.repository.writable_session(MAIN)
        copy = Snapshot(main.name, session.fork())
    for block in bad:
        Books(copy).drop_row(block)
    _keep(main.versions, copy, set(copy.objects()), session.snapshot_id, plan)


def _keep(versions: Versions, copy: Snapshot, keys: set[str], base: str, plan: Plan) -> None:
    """Save a draft on the branch of its job, as the child of what main holds."""
    copy.put(ROOT, being_written(copy.get(ROOT)))
    copy.put_ledger()
    repository, branch = versions.repository, branch_of(plan.fingerprint)
    with writing(versions.name):
        saved = _session(versions, copy, keys, base).flush("ogive write, unfinished", metadata=_facts(plan))
        if branch in repository.list_branches():
            repository.reset_branch(branch, saved)
        else:
            repository.create_branch(branch, saved)


def _session(versions: Versions, draft: Snapshot, keys: set[str], base: str) -> Any:
    """A session on main with these objects of a draft and no others; refused if somebody has committed meanwhile."""
    session = versions.repository.writable_session(MAIN)
    if session.snapshot_id != base:
        raise overtaken(versions.name)
    session.merge(draft.session)
    merged = Snapshot(versions.name, session)
    for key in sorted(set(merged.objects()) - keys, key=lambda key: (key.endswith(ROOT), key)):
        merged.delete(key)
    return session


def _outside(key: str, name: str, objects: dict[str, bytes]) -> bool:
    """Whether a chunk lies outside the array that takes the place of its own; refused if that has another rank."""
    array, _, place = key.partition("/c/")
    if not place or f"{array}/{ROOT}" not in objects:
        return False
    document, at = json.loads(objects[f"{array}/{ROOT}"]), [int(k) for k in place.split("/")]
    if len(at) != len(document["shape"]):
        # Icechunk 2 would keep the old chunks for ever.
        raise StoreError(
            f"{name}/{array}",
            rule="has another number of dimensions in this job",
            value=len(at),
            fix="choose another path",
        )
    lengths = document["chunk_grid"]["configuration"]["chunk_shape"]
    return any(k * length >= n for k, length, n in zip(at, lengths, document["shape"], strict=True))


def _facts(plan: Plan) -> dict[str, Any]:
    return {"fingerprint": plan.fingerprint, "blocks": plan.count}
