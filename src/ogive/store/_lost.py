"""Objects that a store has lost, as in a scratch bucket that deletes each object some days after it was written.

Zarr reads a missing chunk as fill values. A store of ogive has every chunk of a finished block, even an empty one, so
there a missing chunk is an error. Readers learn of a loss when they miss an object, and list nothing. Writers list the
store once.
"""

import json
import logging
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..core._runtime.words import format_count
from ..core._storage._ledger import (
    GROUPS,
    ROOT,
    STATUS,
    WRITING,
    Ledger,
    Plan,
    has_lost_root,
    is_finished,
    is_store,
    key_of,
    make_loss_error,
    split_key,
)
from ..core._storage.objects import Bucket, Folder, Storage, map_keys, put_all
from ._edits import OmittedChunks, is_known_root, list_restructured
from ._template import list_arrays, mark_unfinished, template_variables
from .migrations import has_old_layout

log = logging.getLogger("ogive")


def list_block_arrays(plan: Plan) -> dict[str, tuple[str, ...]]:
    """Return the dimensions of each array that is written block by block."""
    in_template = template_variables(plan.objects)
    arrays = {}
    groups = ["", *plan.metadata["attributes"].get(GROUPS, "").split()]
    for name, metadata in list_arrays(plan.metadata).items():
        # The coarser levels of a mosaic are other groups, whose blocks are not in the plan.
        if name in in_template or name.rpartition("/")[0] not in groups or 0 in metadata["shape"]:
            continue
        dims = tuple(metadata.get("dimension_names") or ())
        if dims == plan.dims or (set(dims) <= set(plan.dims) and not has_old_layout(plan.metadata["attributes"])):
            arrays[name] = dims
    return arrays


@dataclass(frozen=True, eq=False)
class RequiredObjects:
    """The objects that a store must have, in a form that is small enough to travel with each task.

    Parameters
    ----------
    store : str
        Path or URL.
    arrays : mapping of str to tuple of str
        From `list_block_arrays`.
    dims : tuple of str
        The dimensions along which some blocks are finished and others are not.
    is_finished : bool array
        The finished blocks along `dims`.
    template : frozenset of str
        The chunks outside blocks.
    """

    store: str
    arrays: Mapping[str, tuple[str, ...]]
    dims: tuple[str, ...]
    is_finished: NDArray[np.bool_]
    template: frozenset[str]

    @classmethod
    def from_plan(
        cls, store: str, plan: Plan, done: Iterable[str] | None, restructured: Collection[str]
    ) -> "RequiredObjects":
        """Describe a store with these blocks done; None stands for a complete one.

        The plan says nothing about the files of the arrays that another program has `restructured`.
        """
        dims: tuple[str, ...]
        indices: Iterable[tuple[int, ...]]
        if done is not None:
            dims = plan.dims
            indices = (tuple(map(int, block.split("."))) for block in done)
        elif plan.tiles is not None:
            dims = ("y", "x")
            indices = plan.tiles
        else:
            dims = ()
            indices = [()]
        is_done = np.zeros([len(plan.blocks[dim]) for dim in dims], bool)
        for index in indices:
            is_done[index] = True
        arrays = {name: array_dims for name, array_dims in list_block_arrays(plan).items() if name not in restructured}
        template = (key for key in plan.objects if not key.endswith(ROOT) and split_key(key)[0] not in restructured)
        return cls(store, arrays, dims, is_done, frozenset(template))

    def __contains__(self, key: str) -> bool:
        name, chunk = split_key(key)
        if name not in self.arrays or chunk is None:
            return key in self.template
        # A variable that lacks a dimension belongs to the first block along it.
        position = dict(zip(self.arrays[name], chunk, strict=True))
        index = tuple(position.get(dim, 0) for dim in self.dims)
        # An append may have published its root, and not yet its plan.
        is_planned = all(k < size for k, size in zip(index, self.is_finished.shape, strict=True))
        return is_planned and bool(self.is_finished[index])


class Losses(NamedTuple):
    """The keys of the template that a store lacks, and its finished blocks that lack an object."""

    template: list[str]
    blocks: set[str]


def find_losses(ledger: Ledger, plan: Plan, rows: list[dict[str, Any]] | None = None) -> Losses:
    """List a store and compare it with its plan. What another program has omitted or removed is no loss."""
    root = ledger.target.get(ROOT)
    is_complete = json.loads(root)["attributes"].get(STATUS) != WRITING
    # The rows of a complete store may have expired with their objects.
    done = None if is_complete else ledger.find_done(plan, rows)
    present = set(ledger.target.objects())
    is_edited = isinstance(ledger.target, Folder | Bucket) and not is_known_root(ledger, plan, root)
    restructured = list_restructured(plan, root) if is_edited else set()
    omitted = OmittedChunks(ledger) if is_edited else ()

    def is_lost(key: str) -> bool:
        return key not in present and split_key(key)[0] not in restructured and key not in omitted

    arrays = list_block_arrays(plan)
    blocks = set()
    for index in plan:
        position = dict(zip(plan.dims, index, strict=True))
        keys = {
            "/".join([name, "c", *(str(position[dim]) for dim in dims)])
            for name, dims in arrays.items()
            if not any(k for dim, k in position.items() if dim not in dims)
        }
        if (done is None or key_of(index) in done) and any(map(is_lost, keys)):
            blocks.add(key_of(index))
    return Losses(sorted(filter(is_lost, plan.objects)), blocks)


def is_intact(target: Storage) -> bool:
    """Return True if a complete store is there with its plan and all its objects; this lists the store."""
    if not is_finished(target):
        return False
    plan = (ledger := Ledger(target)).plan()
    return plan is not None and not any(find_losses(ledger, plan))


def repair_losses(ledger: Ledger, plan: Plan, rows: list[dict[str, Any]]) -> set[str]:
    """Restore lost metadata and coordinates from the ledger's template; return the blocks to compute again."""
    losses = find_losses(ledger, plan, rows)
    restore_template(ledger, losses.template)
    if losses.blocks:
        text = "%s: has lost objects of %d of %s, which are computed again"
        log.warning(text, ledger.target.name, len(losses.blocks), format_count(plan.count, "block"))
    return losses.blocks


def restore_template(ledger: Ledger, keys: Collection[str]) -> None:
    """Restore these lost objects from the ledger's template."""
    if keys:
        objects = ledger.template()[1]
        log.warning("%s: has lost metadata or coordinates, which are restored from its ledger", ledger.target.name)
        put_all(ledger.target, {key: objects[key] for key in keys})


def restore_plan_and_root(ledger: Ledger, plan: Plan, objects: Mapping[str, bytes]) -> None:
    """Write whichever of the two is lost, from the ledger's template."""
    if ledger.plan() is None:
        log.warning("%s: has lost its plan, which is restored from its ledger", ledger.target.name)
        ledger.put_plan(plan)
    if not is_store(ledger.target):
        log.warning("%s: has lost %s, which is restored from its ledger", ledger.target.name, ROOT)
        ledger.target.put(ROOT, mark_unfinished(objects[ROOT]))


def find_lost_metadata(target: Storage) -> list[str]:
    """Return the metadata objects that the root names and the store lacks; this needs no ledger.

    They are older than the plan, so a store whose ledger has expired lacks them, and a copy without ledger does not.
    """
    consolidated = json.loads(target.get(ROOT)).get("consolidated_metadata") or {}
    keys = [f"{name}/{ROOT}" for name in consolidated.get("metadata", ())]

    def is_lost(key: str) -> bool:
        try:
            target.get(key)
        except FileNotFoundError:
            return True
        return False

    return [key for key, lost in zip(keys, map_keys(is_lost, keys, target), strict=True) if lost]


def has_expired(target: Storage) -> bool:
    """Return True if a storage without plan holds the remains of a store, and nothing else."""
    if is_store(target):
        return bool(find_lost_metadata(target))
    # The cleaners of scratch disks delete files and leave their folders.
    return has_lost_root(target) or (Ledger(target).storage.exists() and not target.objects())


def assert_no_metadata_lost(target: Storage) -> None:
    """Refuse a store without ledger that has lost other objects, too."""
    if lost := find_lost_metadata(target):
        raise make_loss_error(target.name, lost[0])
