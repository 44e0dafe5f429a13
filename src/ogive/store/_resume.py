"""Deciding whether a store holds a computation, or its beginning: only then does `write` resume it.

The ledger records what the blocks are computed from; names, coordinates, attributes and blocks are in the store itself.
After an upgrade of ogive or of a library, some of that can no longer be compared. The run then resumes, and a warning
names what was not compared. It never adds blocks to a store whose values today's code is known to change.
"""

import hashlib
import json
import logging
from collections.abc import Callable, Collection
from dataclasses import asdict, dataclass
from functools import cached_property
from typing import Any, NamedTuple
from uuid import uuid4

import xarray as xr

from .._advice import Advice, advise
from ..core import provenance
from ..core._inputs.untrusted import parse_error_classes
from ..core._jit.cache import PACKAGE
from ..core._runtime.words import format_count
from ..core._storage import open_ledger
from ..core._storage._ledger import PRESENT, Ledger, LedgerFiles, Plan, attributes_of, is_store, seal, unseal
from ..core._storage.icechunk import Snapshot
from ..core._storage.objects import Storage
from ..core._storage.replaced import OpenedVersion
from ..cube import _bands
from ..errors import StoreError
from . import migrations
from ._append_state import APPENDED, pending_plan, publish_if_done, roll_back
from ._edits import find_edits, make_edit_error
from ._groups import arrange, list_groups
from ._identity.graph import Computation, identify_computation
from ._identity.metadata import find_difference, find_pixel_difference, suggest_lengths
from ._identity.scene_files import Record, SceneFiles, warn_of_replaced
from ._lost import find_losses, is_intact
from ._rechunk import adopt_stored_batches, adopt_stored_tiles
from ._tasks import BlockGrid
from ._template import build_template, list_arrays, make_plan, open_template

log = logging.getLogger("ogive")

OTHER_JOB = "holds the result of another job"
"""The rule of the error by which `write` refuses to resume a store with another dataset."""


@dataclass(frozen=True)
class Comparison:
    """The result of comparing a store with a computation.

    Parameters
    ----------
    difference : str
        The reason why it is another computation; "" if there is none.
    caveat : str
        Anything that could not be compared; "" if everything was.
    """

    difference: str = ""
    caveat: str = ""


class Templates(NamedTuple):
    """A dataset and a store, each opened from its template."""

    new: xr.Dataset
    stored: xr.Dataset
    block_variables: frozenset[str]
    """The variables whose values are not in the templates."""


def write_record(
    ledger: Ledger, origin: Computation, files: LedgerFiles = PRESENT, *, layers: int = 0, scenes: Record | None = None
) -> None:
    """Record what the blocks are computed from.

    Parameters
    ----------
    layers : int
        After an append, the number of pairs or other layers at the end of the store that the record covers; 0 for all.
    scenes : dict, optional
        From `SceneFiles.record`, for all layers.
    """
    record = {**asdict(origin), "pairs": layers, "scenes": scenes or {}}
    ledger.storage.put(files.computation, seal(record))


def unseal_record(data: bytes) -> dict[str, Any]:
    """Parse the record of a computation; raise ValueError if it is damaged, or is another file of the ledger."""
    record = unseal(data)
    if "built_by" not in record:
        raise ValueError("not the record of a computation")
    return record


def read_record(ledger: Ledger, files: LedgerFiles = PRESENT) -> dict[str, Any]:
    """Read the record of a store's computation; empty if it is damaged, or lost."""
    try:
        return unseal_record(ledger.storage.get(files.computation))
    except parse_error_classes(FileNotFoundError):
        return {}


def read_scene_record(ledger: Ledger, files: LedgerFiles = PRESENT) -> Record:
    """Read the record of a store's scenes; empty if it has none."""
    scenes: Record = read_record(ledger, files).get("scenes", {})
    return scenes


def identify_dataset(ds: xr.Dataset) -> str:
    """Return a checksum that two lazy datasets share only if they certainly have the same values."""
    computation = identify_computation(ds)
    if computation.unseen:
        return uuid4().hex
    content = json.dumps([fingerprint(ds, computation), asdict(computation)], sort_keys=True)
    return hashlib.sha256(content.encode()).hexdigest()


def write_origin(ledger: Ledger, origin: str) -> None:
    """Add to the record of a store what it was made from by way of a temporary store. A rewrite drops the entry."""
    record = read_record(ledger)
    if record:
        ledger.storage.put(PRESENT.computation, seal(record | {"origin": origin}))


def read_origin(ledger: Ledger) -> str | None:
    """Return what `write_origin` has recorded; None if there is no such entry."""
    origin: str | None = read_record(ledger).get("origin")
    return origin


def is_same_release(record: dict[str, Any], origin: Computation) -> bool:
    """Return True if the record and the computation have the same source in the files of ogive that both use."""
    # A file that no longer exists was renamed or removed since.
    return bool(record) and all(
        origin.sources.get(file, stamp if (PACKAGE / file).exists() else "") == stamp
        for file, stamp in record["sources"].items()
    )


def state_token(ledger: Ledger, plan: Plan, is_complete: bool, write_id: str | None = None) -> str:
    """Return a token that changes with the values of a store, without reading them: from its job and its run."""
    done = [] if is_complete else sorted(ledger.find_done(plan))
    job = hashlib.sha256(f"{plan.fingerprint} {done}".encode()).hexdigest()
    # Two runs of one computation may differ in ways that no checksum detects.
    write_id = write_id or OpenedVersion(ledger).write_id or ""
    return f"{job}.{write_id}"


def compare(
    plan: Plan,
    record: dict[str, Any],
    new_fingerprint: str,
    blocks: dict[str, tuple[int, ...]],
    origin: Computation,
    open_templates: Callable[[], Templates],
) -> Comparison:
    """Compare a store with a dataset that is to be written.

    Parameters
    ----------
    plan : Plan
        The store's plan.
    record : dict
        The store's record, from `read_record`.
    new_fingerprint : str
        The dataset's fingerprint.
    blocks : dict of str to tuple of int
        The sizes of its blocks by dimension.
    origin : Computation
        The computation behind it.
    open_templates : callable
        Called only if the fingerprints differ.
    """
    caveats = []
    has_same_source = is_same_release(record, origin)
    if plan.fingerprint != new_fingerprint:
        # 1. The store itself: blocks, coordinates, attributes and provenance.
        if plan.blocks != blocks:
            return Comparison(f"{_describe_blocks(blocks)}, in the store {_describe_blocks(plan.blocks)}")
        new, stored, block_variables = open_templates()
        if difference := find_difference(new, stored, frozenset(), block_variables):
            return Comparison(str(difference))
        if has_same_source and (names := _provenance_changes(new, stored)):
            return Comparison(f"origin: another {', '.join(names)}")
        # 2. The record: functions and values.
        if not record:
            caveats.append("its ledger records no functions and values")
        elif record["pairs"]:
            caveats.append("it was extended, and records functions and values of the last append only")
        elif record["steps"] != origin.steps:
            then = record["built_by"]
            now = origin.built_by
            upgrades = [f"{name} {then.get(name)}, now {now[name]}" for name in now if then.get(name) != now[name]]
            if has_same_source and not upgrades:
                return Comparison("other functions, or other values that they are given")
            if upgrades:
                caveats.append(f"functions and values cannot be compared between releases ({', '.join(upgrades)})")
    # 3. Reasons why the same steps may give other values.
    if record and not has_same_source:
        caveats.append("another version of ogive computed it")
    if record and record["writings"] != origin.writings:
        caveats.append("a store that it is computed from was rewritten")
    caveats += [f"no checksum covers {thing}" for thing in origin.unseen]
    return Comparison(caveat="; ".join(caveats))


def _provenance_changes(new: xr.Dataset, stored: xr.Dataset) -> list[str]:
    """List the entries of the provenance that differ; one version has recorded both, so a missing entry counts."""
    new_entries, stored_entries = (provenance.without_versions(ds.attrs).get("provenance", {}) for ds in (new, stored))
    # Bands are listed for all scenes of a cube, even those in no pair; `find_difference` has compared them.
    for cube in (entries.get("cube", {}) for entries in (new_entries, stored_entries)):
        for name in [name for name in cube if name.startswith(_bands.PREFIX)]:
            del cube[name]
    names = sorted({*new_entries, *stored_entries})
    return [name for name in names if new_entries.get(name) != stored_entries.get(name)]


def _describe_blocks(blocks: dict[str, tuple[int, ...]]) -> str:
    return ", ".join(f"{sum(sizes)} {dim} in blocks of {sizes[0]}" for dim, sizes in blocks.items())


def fingerprint(ds: xr.Dataset, made: Computation | None = None) -> str:
    """Hash what a store will hold: variables, blocks, coordinates, provenance, and the computation behind it.

    Versions of packages do not count.

    Parameters
    ----------
    ds : xr.Dataset
    made : Computation, optional
        The computation behind its lazy variables, if the caller has it already.
    """
    digest = hashlib.sha256((identify_computation(ds) if made is None else made).steps.encode())
    for name, variable in sorted(ds.variables.items(), key=lambda item: str(item[0])):
        digest.update(f"{name} {variable.dims} {variable.dtype} {variable.shape} {variable.chunks}".encode())
        if variable.chunks is None:
            values = variable.values
            # The bytes of variable-width strings are addresses, not letters.
            digest.update(repr(values.tolist()).encode() if values.dtype.kind in "OT" else values.tobytes())
    digest.update(json.dumps(provenance.without_versions(ds.attrs), sort_keys=True, default=str).encode())
    return digest.hexdigest()


class WriteRequest:
    """A dataset to be written, and what may happen to a store at its path.

    Parameters
    ----------
    ds : xr.Dataset
    overwrite : bool
        A store of another computation may be replaced.
    resume : bool
        An unfinished store of this computation is finished.
    where : (y, x) bool, optional
        Blocks without any of these cells are left out.
    stored : collection of str, optional
        The arrays of a store that is continued, whose groups the dataset gets.
    """

    def __init__(
        self, ds: xr.Dataset, overwrite: bool, resume: bool, *, where: Any = None, stored: Collection[str] | None = None
    ) -> None:
        self.ds = ds
        self.overwrite = overwrite
        self.resume = resume
        self.where = where
        self.grid = BlockGrid(arrange(ds, stored))
        if where is not None:
            self.grid.restrict_to(where)
        self.computation = identify_computation(self.grid.ds)
        self.fingerprint = fingerprint(self.grid.ds, self.computation)

    @cached_property
    def scenes(self) -> SceneFiles:
        """The files of the scenes that the dataset reads."""
        return SceneFiles.of(self.ds)

    def accepts_scene_files(self, ledger: Ledger) -> bool:
        """Compare the scenes' files with a store's record; return False if they changed and it may be replaced."""
        replaced = self.scenes.find_replaced(read_scene_record(ledger))
        if not self.overwrite:
            warn_of_replaced(ledger.target.name, replaced)
        return not (replaced and self.overwrite)

    def in_layout_of(self, plan: Plan) -> "WriteRequest":
        """Return the same request in the blocks and groups of an existing store."""
        ds = adopt_stored_batches(plan, adopt_stored_tiles(plan, self.ds))
        stored = list_arrays(plan.metadata)
        ds = migrations.drop_newer_labels(ds, stored)
        if ds is self.ds and list_groups(self.grid.ds.variables) == list_groups(stored):
            return self
        return WriteRequest(ds, self.overwrite, self.resume, where=self.where, stored=stored)

    def build_plan(self, job: str, like: dict[str, Any] | None = None) -> tuple[Plan, dict[str, bytes]]:
        """Build the plan and the template of a store whose fingerprint is `job`; `like` as in `build_template`."""
        objects = build_template(self.grid.ds, like)
        return make_plan(objects, self.grid.dims, self.grid.chunks, job, job, self.grid.tiles), objects

    def describe_remainder(self, nothing_written: bool) -> str:
        """Describe, for an error, what has become of the blocks that did not fail."""
        again = "run the same line to try again" if self.resume else "the same line with resume=True tries again"
        return "nothing was written" if nothing_written else f"the others are written; {again}"

    def can_resume(self, ledger: Ledger, plan: Plan) -> bool:
        """Return True if the store holds this dataset or a part of it; refuse another one that may not be replaced."""
        if not self.accepts_scene_files(ledger):
            return False
        comparison = self.compare_with(ledger, plan)
        if comparison.difference and not self.overwrite:
            attrs = plan.metadata["attributes"]
            is_outdated = comparison.difference == migrations.find_obstacle(attrs)
            was_extended = APPENDED in provenance.of(attrs) and not is_outdated
            rule = "was extended since" if was_extended else OTHER_JOB
            fixes = [
                "append to it (`ogive update run.yaml`)" if was_extended else "",
                suggest_lengths(comparison.difference),
            ]
            anew = advise("choose {another path}", "pass {overwrite=True} to recompute everything")
            raise StoreError(
                ledger.target.name,
                rule="cannot be continued" if is_outdated else rule,
                value=comparison.difference,
                fix=advise(Advice(*(fix + ", " for fix in fixes if fix), anew)),
            )
        if self.overwrite:
            # The old result may be replaced, so it is kept only if it is certainly the same.
            return not comparison.difference and not comparison.caveat
        if comparison.caveat:
            log.warning(
                "%s: blocks that are done are kept; scenes, pairs, parameters and coordinates are the same, but %s. "
                "overwrite=True recomputes everything",
                ledger.target.name,
                comparison.caveat,
            )
        return True

    def _find_obstacle(self, ledger: Ledger, plan: Plan) -> str:
        """Say why a store cannot be completed without mixing the values of two releases; "" if it can."""
        attrs = plan.metadata["attributes"]
        obstacle = migrations.find_obstacle(attrs)
        if not obstacle or migrations.has_old_layout(attrs):
            return obstacle
        # A result of today's code may have inherited the provenance of its input.
        is_current = is_same_release(read_record(ledger), self.computation)
        return "" if is_current or is_intact(ledger.target) else obstacle

    def compare_with(self, ledger: Ledger, plan: Plan) -> Comparison:
        """Compare a store with this dataset."""
        if obstacle := self._find_obstacle(ledger, plan):
            return Comparison(obstacle)
        if difference := find_pixel_difference(self.ds, plan.metadata):
            return Comparison(str(difference))
        if moved := self.scenes.describe_moved(read_scene_record(ledger)):
            return Comparison(f"alignment: {moved}")
        adapted = self.in_layout_of(plan)
        grid = adapted.grid
        if grid.tiles != plan.tiles:
            return Comparison(
                f"where: {format_count(grid.count, 'block is', 'blocks are')} wanted, "
                f"in the store {plan.count}, or others"
            )

        def open_templates() -> Templates:
            ledger.root()  # raises if the template is damaged
            templates = build_template(grid.ds), ledger.template()[1]
            new, stored = (open_template(objects, plan) for objects in templates)
            in_memory = [name for name in new.data_vars if name in stored and name not in grid.lazy]
            new, stored = (ds.assign({name: ds[name].compute() for name in in_memory}) for ds in (new, stored))
            return Templates(new, stored, frozenset(grid.lazy))

        return compare(plan, read_record(ledger), adapted.fingerprint, grid.blocks, adapted.computation, open_templates)


def find_resumable_plan(target: Storage, request: WriteRequest) -> Plan | None:
    """Return the plan of the store at the target if it belongs to the request; None if a new store may be made."""
    ledger = Ledger(target)
    if not request.resume and is_store(target):
        attributes_of(target)
        return None
    plan = ledger.plan()
    if plan is None and target.exists():
        open_ledger(target)  # refuses anything but a store with its ledger
    # A ledger whose store was deleted means nothing.
    if plan is None or plan.drafting or not target.exists():
        return None
    attributes_of(target)
    is_pending = False
    if not isinstance(target, Snapshot):
        publish_if_done(ledger)
        plan = open_ledger(target)[1]
        is_pending = pending_plan(ledger) is not None
        edits = find_edits(ledger, plan)
        # A repair would put the ledger's root back.
        if edits.changed or (edits.has_other_root and find_losses(ledger, plan).blocks):
            if request.overwrite:
                return None
            raise make_edit_error(target.name, edits)
    # An append cannot repair the old blocks, so it gives way to the write that does.
    if is_pending and not request.overwrite and not find_losses(ledger, plan).blocks:
        raise StoreError(target.name, rule="is being extended", fix="finish that by the same append or `ogive update`")
    if not request.can_resume(ledger, plan):
        return None
    if is_pending:
        roll_back(ledger)
    ledger.root()  # the last step needs it: compute nothing for a store that cannot be completed
    return plan
