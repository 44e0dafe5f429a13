"""What a user has changed in a store with another program. The store then outranks its ledger.

Every chunk carries a checksum of its own. So one that differs from the ledger is an edit if it can be decoded, and
damage if it cannot. Other programs also omit the chunks that hold only fill values, which is no loss.
"""

import json
import logging
from collections.abc import Collection, Mapping
from contextlib import suppress
from heapq import nsmallest
from math import dist
from typing import Any, NamedTuple

import numpy as np

from .._advice import advise
from ..core._storage._ledger import ROOT, Ledger, Plan, digest, is_store, key_of, list_checksums, split_key
from ..core._storage.objects import Bucket, copy_all, map_keys
from ..errors import StoreError, join_names
from ._append_state import pending_plan
from ._codec import decompress_file, encode_file, read_layout
from ._template import list_arrays

log = logging.getLogger("ogive")

STAMP = "stamp.txt"
"""The file of the ledger for `record_stamp`."""
_STRUCTURE = ("shape", "data_type", "dimension_names", "chunk_grid", "chunk_key_encoding", "codecs", "fill_value")
"""The entries of an array's metadata that decide what its files mean."""
_NEIGHBOURS = 16
"""So many chunks around a missing one are searched for an edit."""
_DAMAGED = (ValueError, RuntimeError)
"""What the codecs raise."""


class Edits(NamedTuple):
    """How a store differs from what ogive wrote."""

    changed: list[str]
    """The variables that are gone, or have other values or another structure."""
    added: list[str]
    has_other_root: bool
    """True after any change of the metadata, also of attributes."""


def find_edits(ledger: Ledger, plan: Plan) -> Edits:
    """Compare the metadata and the small variables of a store with its ledger; no block is read."""
    root = ledger.target.get(ROOT)
    has_other_root = not is_known_root(ledger, plan, root)
    changed: set[str] = set()
    added: set[str] = set()
    if has_other_root:
        changed = list_restructured(plan, root)
        added = list_arrays(json.loads(root)).keys() - list_arrays(plan.metadata).keys()
    next_objects = (pending_plan(ledger) or plan).objects
    checksums = {key: [plan.objects[key], next_objects.get(key, "")] for key in plan.objects if not key.endswith(ROOT)}
    changed |= _find_rewritten(ledger, plan, checksums)
    return Edits(sorted(changed), sorted(added), has_other_root)


def is_known_root(ledger: Ledger, plan: Plan, root: bytes) -> bool:
    """Test whether ogive wrote this root, for the store or for an append to it."""
    if digest(root) in (plan.objects[ROOT], plan.unfinished):
        return True
    with suppress(StoreError):  # a server may refuse to say that an object is missing
        pending = pending_plan(ledger)
        return pending is not None and digest(root) == pending.objects[ROOT]
    return False


def list_restructured(plan: Plan, root: bytes) -> set[str]:
    """Return the planned arrays that a root lacks, or describes with another shape, type or encoding."""
    stored = list_arrays(json.loads(root))
    names = set()
    for name, planned in list_arrays(plan.metadata).items():
        if any(stored.get(name, {}).get(entry) != planned.get(entry) for entry in _STRUCTURE):
            names.add(name)
    return names


def make_edit_error(store: str, edits: Edits) -> StoreError:
    """Return the error for a write that would mix new blocks into an edited store."""
    return StoreError(
        store,
        rule="was edited by another program, so ogive cannot continue it",
        value=f"changes of {join_names([*edits.changed, *edits.added] or ['attributes'])}",
        fix=advise(
            "choose {another path}",
            "copy the store, and verify it with {repair=True}, which undoes the edits; changed maps are computed again",
        ),
    )


def record_stamp(ledger: Ledger) -> None:
    """Note the state of a store in a bucket that has just been written. While it lasts, no block needs comparing."""
    if isinstance(ledger.target, Bucket):
        ledger.storage.put(STAMP, ledger.target.stamp().encode())


def _is_untouched(ledger: Ledger) -> bool:
    with suppress(FileNotFoundError):
        return isinstance(ledger.target, Bucket) and ledger.storage.get(STAMP) == ledger.target.stamp().encode()
    return False


def back_up_if_edited(ledger: Ledger) -> None:
    """Copy an edited store to a name of its own, before a run replaces it."""
    target = ledger.target
    plan = ledger.plan()
    if plan is None or not is_store(target) or _is_untouched(ledger):
        return
    checksums = {key: sums for row in ledger.rows() for key, sums in list_checksums(row).items()}
    if not (any(find_edits(ledger, plan)) or _find_rewritten(ledger, plan, checksums)):
        return
    # The name is that of the version, so a resumed run makes no second copy.
    version = ledger.read_write_id() or plan.fingerprint
    backup = target.sidecar(f".edited-{version[:8]}.zarr")
    backup.clear()
    copy_all(target, backup, set(target.objects()) - {ROOT})
    copy_all(target, backup, [ROOT])
    log.warning("%s: was edited by another program. It is replaced, and the edits stay in %s", target.name, backup.name)


class OmittedChunks:
    """The missing chunks that rightly read as fill values: they held nothing else, or their array was rewritten."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._rewritten: set[str] = set()

    def __contains__(self, key: Any) -> bool:
        plan = self._ledger.plan()
        if plan is None or key.endswith(ROOT):
            return False
        name, index = split_key(key)
        array = list_arrays(plan.metadata)[name]
        if key in plan.objects:
            with suppress(FileNotFoundError, *_DAMAGED):  # the ledger has no sound copy
                return _holds_fill_values(array, self._ledger.template()[1][key])
            return False
        position = dict(zip(array.get("dimension_names") or (), index or (), strict=True))
        block = tuple(position.get(dim, 0) for dim in plan.dims)
        row = self._ledger.row(key_of(block)) or {}
        if key in row.get("objects", {}) and row["objects"][key] in _hash_empty_files(array, row["span"]):
            return True
        if name not in self._rewritten and self._has_rewritten_neighbour(plan, name, block):
            self._rewritten.add(name)
        return name in self._rewritten

    def _has_rewritten_neighbour(self, plan: Plan, name: str, block: tuple[int, ...]) -> bool:
        neighbours = nsmallest(_NEIGHBOURS + 1, plan, key=lambda other: dist(block, other))
        checksums: dict[str, list[str]] = {}
        for row in map_keys(self._ledger.row, map(key_of, neighbours), self._ledger.storage):
            checksums |= {key: sums for key, sums in list_checksums(row or {}).items() if key.startswith(f"{name}/")}
        return bool(_find_rewritten(self._ledger, plan, checksums))


def _find_rewritten(ledger: Ledger, plan: Plan, checksums: Mapping[str, Collection[str]]) -> set[str]:
    """Return the arrays of those chunks that are sound, but have none of their checksums."""
    arrays = list_arrays(plan.metadata)

    def is_rewritten(key: str) -> bool:
        with suppress(FileNotFoundError, *_DAMAGED):
            data = ledger.target.get(key)
            if digest(data) not in checksums[key]:
                decompress_file(arrays[split_key(key)[0]], data)
                return True
        return False

    answers = map_keys(is_rewritten, checksums, ledger.target)
    return {split_key(key)[0] for key, answer in zip(checksums, answers, strict=True) if answer}


def _holds_fill_values(array: Mapping[str, Any], data: bytes) -> bool:
    """Test whether a file of an array holds nothing else."""
    content = decompress_file(array, data)
    layout = read_layout(array)
    if layout is None:  # text, whose fill value is empty
        return not any(content)
    values = np.frombuffer(content, layout.dtype)
    return np.array_equal(values, np.full_like(values, layout.dtype.type(array["fill_value"])), equal_nan=True)


def _hash_empty_files(array: Mapping[str, Any], span: Mapping[str, list[int]]) -> set[str]:
    """Return the checksums that the file of a block has if it holds only fill values. A NaN may have either sign."""
    layout = read_layout(array)
    if layout is None:
        return set()
    fill = layout.dtype.type(array["fill_value"])
    shape = [span[dim][1] - span[dim][0] for dim in array.get("dimension_names") or ()]
    files = (encode_file(array, np.full(shape, value), span) for value in ([fill, -fill] if np.isnan(fill) else [fill]))
    return {digest(file[1]) for file in files if file is not None}
