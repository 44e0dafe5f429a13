"""`verify`: compare every object of a store with its checksum in the ledger, and repair what needs no computing."""

from collections.abc import Callable, Collection
from contextlib import nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, TypeVar

import pandas as pd

if TYPE_CHECKING:
    import icechunk

from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import parse_error_classes, wrap_parse_errors
from ..core._storage import open_ledger, storage_of
from ..core._storage._ledger import (
    COMPUTATION,
    PLAN,
    ROOT,
    TEMPLATE,
    WRITE_ID,
    Ledger,
    Plan,
    digest,
    is_done,
    list_checksums,
    split_key,
    unseal,
)
from ..core._storage.drafts import finish_swap
from ..core._storage.icechunk import Snapshot
from ..core._storage.lock import only_writer
from ..core._storage.objects import Storage, map_keys
from ..errors import StoreError
from ._append_state import pending_plan, publish_if_done, roll_back
from ._resume import unseal_record
from ._snapshots import reopen
from ._template import mark_unfinished

T = TypeVar("T")


class Fault(NamedTuple):
    """A row of the table that `verify` returns."""

    block: str
    """The key of the block; "" for an object that belongs to no block."""
    variable: str
    """The variable or object that is affected; "" if it is the whole block."""
    problem: str


@accepts_text
def verify(path: "str | Path | icechunk.Repository", *, repair: bool = False) -> pd.DataFrame:
    """Check a store for damage: read every object, and compare its checksum with that in the ledger.

    Parameters
    ----------
    path : path, URL or icechunk.Repository
    repair : bool
        Restore metadata and coordinates from the ledger's copy, delete leftover temporary files, and drop the rows of
        bad blocks, so that the same `write` recomputes just these. That also undoes the edits of other programs. An
        interrupted append is rolled back first. In a repository, save the intact blocks for the same `write`, which
        then commits a complete snapshot to main.

    Returns
    -------
    pd.DataFrame
        One row per fault: `block`, `variable` (or object), `problem` ("missing", "checksum", "not done", "failed",
        "leftover file"). `block` is "" for objects that belong to no block. Empty if the store is intact. While a
        store is being extended, its new blocks are "not done".

    Raises
    ------
    StoreError
        It is not an ogive store, its ledger is missing, or (with `repair`) another run is writing to it.

    Notes
    -----
    To read what is left of a damaged store without recomputing it, repair it and open it with `partial=True`. If the
    ledger's copy of the metadata is lost too, `write` may ask for `overwrite=True`.

    To restore a store that `append` has extended, repair it, and then write all its pairs with its attributes:
    `og.write(all_pairs.assign_attrs(og.open_velocity(path, partial=True).attrs), path)`.

    xarray deletes a chunk that you fill with NaN. If no chunk near it has changed, that edit looks like a loss; delete
    the ledger to read such velocities. The series of a run has no files for squares without any matched cell. These are
    not lost: every reader gets NaN there, and the flag `not_asked_for`.
    """
    ledger = Ledger(storage_of(path))
    if repair and isinstance(ledger.target, Snapshot):
        with ledger.target.versions.only_writer(), wrap_parse_errors(ledger.target.name, StoreError):
            check = _Check(Ledger(storage_of(path)))
            if check.faults:
                reopen(ledger.target, check.plan, check.bad_blocks)
        return _table(check.faults)
    with only_writer(ledger.target) if repair else nullcontext(), wrap_parse_errors(ledger.target.name, StoreError):
        if repair:
            finish_swap(ledger.target)
        check = _Check(ledger)
        faults = check.faults
        if repair:
            if check.pending is not None:
                if check.plan_fault:
                    ledger.put_plan(check.plan)
                publish_if_done(ledger)
                roll_back(ledger)
                check = _Check(ledger)
            check.repair()
    return _table(faults)


def _table(faults: list[Fault]) -> pd.DataFrame:
    return pd.DataFrame(faults, columns=["block", "variable", "problem"])


def _try_read(read: Callable[[], T], *damaged: type[Exception]) -> tuple[T | None, str]:
    """Call `read`, and return its result and the problem.

    The problem is "" on success, "missing" without the file, and "checksum" if `read` raises one of `damaged`.
    """
    try:
        return read(), ""
    except FileNotFoundError:
        return None, "missing"
    except damaged:
        return None, "checksum"


class _Check:
    """The check of one store. Creating it reads the whole store and lists the `faults`; `repair` mends them."""

    def __init__(self, ledger: Ledger) -> None:
        self.ledger = ledger
        self.target = ledger.target
        self.faults: list[Fault] = []
        # 1. The ledger: plan and template hold copies of each other.
        template, self.template_fault = _try_read(ledger.template, ValueError)
        plan_copy: Plan | None = None
        self.objects: dict[str, bytes] = {}
        if template is not None:
            plan_copy, self.objects = template
        # A damaged plan is a mere fault if its copy can stand in. Otherwise its error is raised.
        tolerated = [] if plan_copy is None else [StoreError]
        plan, self.plan_fault = _try_read(ledger.plan, *tolerated)
        if plan is None:
            self.plan_fault = self.plan_fault or "missing"
            plan = plan_copy
        if plan is None:
            _, plan = open_ledger(self.target)  # raises: the ledger is missing
        self.plan: Plan = plan
        self.pending = pending_plan(ledger)
        # The last step of an append puts the new template in place: until then the old one is right.
        is_publishing = self.pending is not None and self.pending.fingerprint == self.plan.fingerprint
        if plan_copy is not None and plan_copy.template != self.plan.template and not is_publishing:
            self.template_fault = "checksum"
        if self.plan.drafting:
            raise StoreError(
                self.target.name, rule="is not an ogive store yet: making it was interrupted", fix="run the same write"
            )
        self.record_fault = self._find_record_fault()
        ledger_faults = {PLAN: self.plan_fault, TEMPLATE: self.template_fault, COMPUTATION: self.record_fault}
        _, problem = _try_read(lambda: unseal(ledger.storage.get(WRITE_ID))["id"], *parse_error_classes())
        self.has_damaged_id = problem == "checksum"  # a store works without one
        ledger_faults[WRITE_ID] = problem if self.has_damaged_id else ""
        self.faults += [Fault("", f"ledger/{name}", fault) for name, fault in ledger_faults.items() if fault]
        # 2. The store.
        self.damaged_keys = self._check_template()
        self.bad_blocks = self._check_blocks()
        self.leftovers = self._check_leftovers()

    def _find_record_fault(self) -> str:
        """Return "checksum" if the ledger's record of the computation is damaged, else ""."""
        _, problem = _try_read(lambda: unseal_record(self.ledger.storage.get(COMPUTATION)), *parse_error_classes())
        return "" if problem == "missing" else problem  # a repair deletes a damaged one

    def _check_leftovers(self) -> list[tuple[Storage, str]]:
        """Add temporary files that a writer has left to `faults`, and return the storage and key of each."""
        leftovers = []
        for storage, prefix in ((self.target, ""), (self.ledger.storage, "ledger/")):
            for key in storage.objects():
                if key.endswith(".partial"):
                    leftovers.append((storage, key))
                    self.faults.append(Fault("", prefix + key, "leftover file"))
        return leftovers

    def _problem(self, key: str, expected: Collection[str]) -> str:
        """Return "missing" or "checksum" for an object without any of the `expected` checksums, else ""."""
        checksum, problem = _try_read(lambda: digest(self.target.get(key)))
        if problem:
            return problem
        return "" if checksum in expected else "checksum"

    def _check_template(self) -> list[str]:
        """Add damaged metadata and coordinates to `faults`, and return their keys."""
        # An append that is killed in its last steps leaves objects of both states; either is right.
        pending_objects = self.pending.objects if self.pending else {}

        def check(key: str) -> str:
            expected = {self.plan.objects[key], pending_objects.get(key, "")}
            if key == ROOT:
                expected.add(self.plan.unfinished)
            return self._problem(key, expected)

        keys = sorted(self.plan.objects)
        problems = dict(zip(keys, map_keys(check, keys, self.target), strict=True))
        self.faults += [Fault("", key, problem) for key, problem in problems.items() if problem]
        return [key for key, problem in problems.items() if problem]

    def _check_blocks(self) -> set[str]:
        """Add unfinished and damaged blocks to `faults`, and return their keys."""
        plan = self.pending or self.plan
        spans = plan.spans()
        rows = {row["block"]: row for row in self.ledger.rows()}

        def check(key: str) -> list[Fault]:
            row = rows.get(key)
            faults = []
            for name, checksums in list_checksums(row or {}).items():
                if problem := self._problem(name, checksums):
                    faults.append(Fault(key, split_key(name)[0], problem))
            if row is None or not is_done(row, plan, spans):
                has_failed = row and row["status"] == "failed"
                faults.append(Fault(key, "", "failed" if has_failed else "not done"))
            return faults

        faults = [fault for block_faults in map_keys(check, spans, self.target) for fault in block_faults]
        self.faults += faults
        return {fault.block for fault in faults}

    def repair(self) -> None:
        """Repair what needs no computing, and let the next `write` compute the rest."""
        if self.template_fault and not self.damaged_keys:
            self.objects = {key: self.target.get(key) for key in self.plan.objects}
        if self.plan_fault:
            self.ledger.put_plan(self.plan)
        # What has another checksum may be an edit, which open datasets and derived stores have read.
        if self.has_damaged_id or any(Fault("", key, "checksum") in self.faults for key in self.damaged_keys):
            self.ledger.renew_write_id()
        if self.record_fault:
            self.ledger.storage.delete(COMPUTATION)  # the plan's fingerprint covers the same
        if self.objects and self.template_fault:
            self.plan = self.ledger.put_template(self.plan, self.objects)
            self.ledger.put_plan(self.plan)
        for key in self.damaged_keys:
            if key in self.objects:
                self.target.put(key, self.objects[key])
        # The root first: a store that lacks a block must not look complete for a moment.
        if self.bad_blocks and self.objects:
            self.target.put(ROOT, mark_unfinished(self.objects[ROOT]))
        for block in self.bad_blocks:
            self.ledger.drop_row(block)
        for storage, key in self.leftovers:
            storage.delete(key)
