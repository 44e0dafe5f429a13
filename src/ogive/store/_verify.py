"""Whether what lies there is what was written: every object against the checksum that the ledger holds."""

from collections.abc import Callable, Collection
from contextlib import nullcontext
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pandas as pd

if TYPE_CHECKING:
    import icechunk

from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import stumbles, understood
from ..core._storage import opened, storage_of
from ..core._storage._ledger import NOTE, PLAN, ROOT, TEMPLATE, Books, Plan, accepted, digest, is_done, unseal
from ..core._storage.icechunk import Snapshot
from ..core._storage.lock import only_writer
from ..core._storage.objects import for_all
from ..errors import StoreError
from ._append_state import coming, settle, take_back
from ._snapshots import reopen
from ._template import being_written

Fault = tuple[str, str, str]
"""Block, variable or file, problem."""


@accepts_text
def verify(path: "str | Path | icechunk.Repository", *, repair: bool = False) -> pd.DataFrame:
    """Read every object back and compare it with the ledger.

    Parameters
    ----------
    path : path, URL or icechunk.Repository
    repair : bool
        Restore metadata and coordinates from the ledger's copy, drop the rows of bad blocks, so that the same `write`
        computes these again and no others, and take leftover temporary files away. An append that was interrupted is
        taken back first. Of a repository, save what is whole for the same `write`, which puts a whole snapshot on main.

    Returns
    -------
    pd.DataFrame
        One row per fault: `block`, `variable` (or object), `problem` ("missing", "checksum", "not done", "failed",
        "leftover file"). `block` is "" for what is not computed in blocks. Empty when the store is whole. Of a store
        that is being extended, its new blocks are "not done".

    Raises
    ------
    StoreError
        Not an ogive store, its ledger is lost, or it is being written by another run (with `repair`).
    """
    books = Books(storage_of(path))
    if repair and isinstance(books.target, Snapshot):
        with books.target.versions.only_writer(), understood(books.target.name, StoreError):
            check = _Check(Books(storage_of(path)))
            if check.faults:
                reopen(books.target, check.plan, check.bad)
        return _table(check.faults)
    with only_writer(books.target) if repair else nullcontext(), understood(books.target.name, StoreError):
        check = _Check(books)
        faults = check.faults
        if repair:
            if check.coming is not None:
                if check.plan_fault:
                    books.put_plan(check.plan)
                settle(books)
                take_back(books)
                check = _Check(books)
            check.repair()
    return _table(faults)


def _table(faults: list[Fault]) -> pd.DataFrame:
    return pd.DataFrame(faults, columns=["block", "variable", "problem"])


def _read(read: Callable[[], Any], *damaged: type[Exception]) -> tuple[Any, str]:
    """What is read, or None and what is wrong with it."""
    try:
        return read(), ""
    except FileNotFoundError:
        return None, "missing"
    except damaged:
        return None, "checksum"


class _Check:
    """The faults of a store, and how to mend them."""

    def __init__(self, books: Books) -> None:
        self.books, self.target = books, books.target
        # 1. The ledger: plan and template hold copies of each other.
        template, self.template_fault = _read(books.template, ValueError)
        self.objects: dict[str, bytes]
        copy, self.objects = template or (None, {})
        plan, self.plan_fault = _read(books.plan, *([] if copy is None else [StoreError]))
        if plan is None:
            self.plan_fault = self.plan_fault or "missing"
        self.plan: Plan = plan or copy or opened(self.target)[1]  # which says that the ledger is missing
        self.coming = coming(books)
        # The last step of an append puts the new template in place: until then the old one is right.
        ours = self.coming if self.coming and self.coming.fingerprint == self.plan.fingerprint else None
        if copy is not None and copy.template != self.plan.template and ours is None:
            self.template_fault = "checksum"
        if self.plan.drafting:
            raise StoreError(
                self.target.name, rule="is not an ogive store yet: making it was interrupted", fix="run the same write"
            )
        self.note_fault = _read(lambda: unseal(books.place.get(NOTE)), *stumbles())[1]
        if self.note_fault == "missing":  # older stores have none
            self.note_fault = ""
        ledger = {PLAN: self.plan_fault, TEMPLATE: self.template_fault, NOTE: self.note_fault}
        self.faults: list[Fault] = [("", f"ledger/{name}", fault) for name, fault in ledger.items() if fault]
        # 2. The store.
        self.lost = self._templates()
        self.bad = self._blocks()
        self.leftovers = [
            (storage, key, prefix)
            for storage, prefix in ((self.target, ""), (self.books.place, "ledger/"))
            for key in storage.objects()
            if key.endswith(".partial")
        ]
        self.faults += [("", prefix + key, "leftover file") for _, key, prefix in self.leftovers]

    def _problem(self, key: str, expected: Collection[str]) -> str:
        checksum, problem = _read(lambda: digest(self.target.get(key)))
        return problem or ("" if checksum in expected else "checksum")

    def _templates(self) -> list[str]:
        """Objects of the template that are damaged."""
        # An append that is killed in its last steps leaves objects of both states; any of them is right.
        following = self.coming.objects if self.coming else {}

        def check(key: str) -> str:
            expected = {self.plan.objects[key], following.get(key, "")} | (
                {self.plan.unfinished} if key == ROOT else set()
            )
            return self._problem(key, expected)

        keys = sorted(self.plan.objects)
        problems = dict(zip(keys, for_all(check, keys, self.target), strict=True))
        self.faults += [("", key, problem) for key, problem in problems.items() if problem]
        return [key for key, problem in problems.items() if problem]

    def _blocks(self) -> set[str]:
        """Blocks that are not whole."""
        plan = self.coming or self.plan
        spans = plan.spans()
        rows = {row["block"]: row for row in self.books.rows()}

        def check(key: str) -> list[Fault]:
            row = rows.get(key)
            problems = {name: self._problem(name, sums) for name, sums in accepted(row or {}).items()}
            faults = [(key, name.split("/")[0], problem) for name, problem in problems.items() if problem]
            if row is None or not is_done(row, plan, spans):
                faults.append((key, "", "failed" if row and row["status"] == "failed" else "not done"))
            return faults

        faults = [fault for of_block in for_all(check, spans, self.target) for fault in of_block]
        self.faults += faults
        return {block for block, _, _ in faults}

    def repair(self) -> None:
        """Mend what can be mended without computing, and let the next `write` compute the rest."""
        if self.template_fault and not self.lost:
            self.objects = {key: self.target.get(key) for key in self.plan.objects}
        if self.plan_fault:
            self.books.put_plan(self.plan)
        if self.note_fault:
            self.books.place.delete(NOTE)  # the plan knows the same in one checksum
        if self.objects and self.template_fault:
            self.plan = self.books.put_template(self.plan, self.objects)
            self.books.put_plan(self.plan)
        for key in [k for k in self.lost if k in self.objects]:
            self.target.put(key, self.objects[key])
        # The root first: a store that lacks a block must not say for a moment that it is complete.
        if self.bad and self.objects:
            self.target.put(ROOT, being_written(self.objects[ROOT]))
        for block in self.bad:
            self.books.drop_row(block)
        for storage, key, _ in self.leftovers:
            storage.delete(key)
