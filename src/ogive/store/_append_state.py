"""The pending state of a store that is being extended, and how it is published or rolled back.

    next.json, next.zip    plan and template of the extended store, from the first new block until the last step

New layers, such as pairs, follow the old ones, so an object of the extended store holds the same values for the old
layers as before. Readers see the old layers, whatever happens to the blocks, until one write of the root object shows
all new ones. A batch that the old layers left incomplete is filled up: its row then has the status "growing", and
accepts the old and the new checksum of each object.
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ..core._storage._ledger import (
    COMPUTATION,
    NEXT,
    ROOT,
    TEMPLATE,
    Ledger,
    Plan,
    digest,
    digests,
    is_done,
    list_checksums,
)
from ..core._storage.objects import folder_or_bucket, map_keys, put_all
from ..errors import StoreError
from ._template import decode_block, list_arrays

APPENDED = "appended"
"""The entry of the provenance that lists the extensions of a store."""


def pending_plan(ledger: Ledger) -> Plan | None:
    """Read the plan that a store is being extended to, from its copy if it is damaged."""
    try:
        return ledger.plan(NEXT)
    except StoreError:
        return ledger.template(NEXT)[0]


def publish_if_done(ledger: Ledger) -> None:
    """Finish an append whose blocks are all done."""
    pending = pending_plan(ledger)
    current = ledger.plan()
    if pending is None or current is None:
        _delete_pending(ledger)
        return
    if current.fingerprint == pending.fingerprint or len(ledger.find_done(pending)) == pending.count:
        publish(ledger, pending)


def publish(ledger: Ledger, pending: Plan) -> None:
    """Make the pending state the current one; the process may be killed after any step."""
    _, objects = ledger.template(NEXT)
    current = ledger.plan()
    assert current is not None
    if current.fingerprint != pending.fingerprint:
        # Readers take all metadata from the root; those with the old root read the start of the longer coordinates.
        changed = [key for key in objects if key != ROOT and current.objects.get(key) != pending.objects[key]]
        put_all(ledger.target, {key: objects[key] for key in changed})
        ledger.target.put(ROOT, objects[ROOT])
        # The dates of pairs that are no longer in order have another name.
        _delete_arrays(ledger, current, pending)
        ledger.put_plan(pending)
    ledger.storage.put(TEMPLATE, ledger.storage.get(NEXT.template))
    try:
        ledger.storage.put(COMPUTATION, ledger.storage.get(NEXT.computation))
    except FileNotFoundError:
        ledger.storage.delete(COMPUTATION)  # it covers the old layers only
    _delete_pending(ledger)


def roll_back(ledger: Ledger) -> Plan:
    """Undo an unfinished append without computing anything; return the plan of what remains."""
    plan = ledger.plan()
    pending = pending_plan(ledger)
    assert plan is not None
    if pending is None:
        return plan
    spans = plan.spans()
    for key in sorted(pending.objects.keys() - plan.objects.keys()):
        ledger.target.delete(key)
    _delete_arrays(ledger, pending, plan)
    # 1. Restore metadata and coordinates, the root first.
    for key in sorted(plan.objects, reverse=True):
        # A root with the status "being written" is right as well.
        checksums = [plan.objects[key], *([plan.unfinished] if key == ROOT else [])]
        _, problem = _read_checked(ledger, {key: checksums})
        if problem:
            ledger.target.put(key, ledger.template()[1][key])
    # 2. Blocks that were filled up keep their old layers; new blocks are deleted.
    for row in ledger.rows():
        if row["block"] in spans and not is_done(row, plan, spans):
            _restore_row(ledger, plan, row, spans[row["block"]])
    arrays = [name for name, dims in dimensions_of_arrays(plan).items() if dims == plan.dims]
    for block in [key for key in pending.spans() if key not in spans]:
        chunk_key = "/".join(["c", *block.split(".")])
        keys = [key for name in arrays if (key := f"{name}/{chunk_key}") not in plan.objects]
        map_keys(ledger.target.delete, keys, ledger.target)
        ledger.drop_row(block)
    _delete_pending(ledger)
    return plan


def fill_up_batch(
    ledger: Ledger, plan: Plan, row: dict[str, Any], values: dict[str, NDArray[Any]], old_layers: int
) -> tuple[dict[str, NDArray[Any]], dict[str, str]]:
    """Fill up a batch: read its old layers back, check them, and add the new ones.

    Parameters
    ----------
    ledger : Ledger
    plan : Plan
        The plan of the extended store.
    row : dict
        `block`, its new `span`, and `kept`: the checksums that its objects may have.
    values : dict of (layers, y, x) arrays
        The new layers by variable.
    old_layers : int
        The layers of the store before the append.

    Returns
    -------
    values, checksums
        All layers of the block by variable, and the checksums of the objects that the old ones were read from.

    Raises
    ------
    StoreError
        The stored objects are missing or damaged.
    """
    dim = plan.dims[0]
    span = row["span"]
    objects, problem = _read_checked(ledger, row["kept"])
    if problem:
        raise StoreError(
            ledger.target.name,
            rule=f"block {row['block']} cannot be extended",
            value=problem,
            fix="ogive verify --repair, then compute that block again",
        )
    old = decode_block(plan.metadata, objects, {**span, dim: [span[dim][0], old_layers]})
    merged = {name: np.concatenate([old[name], new.astype(old[name].dtype)]) for name, new in values.items()}
    return merged, digests(objects)


def _restore_row(ledger: Ledger, plan: Plan, row: dict[str, Any], span: dict[str, list[int]]) -> None:
    """Restore the row of a block that was being filled up: old and new objects both hold its old layers."""
    objects, problem = _read_checked(ledger, list_checksums(row))
    if problem:
        ledger.drop_row(row["block"])
        return
    unchanged: dict[str, Any] = {key: row[key] for key in ("block", "seconds", "peak_mb") if key in row}
    ledger.put_row({**unchanged, "span": span, "job": plan.job, "status": "done", "objects": digests(objects)})


def _read_checked(ledger: Ledger, checksums: dict[str, list[str]]) -> tuple[dict[str, bytes], str]:
    """Read objects and compare their checksums; return them and "", or nothing and the problem."""
    objects = {}
    for key, expected in checksums.items():
        try:
            objects[key] = ledger.target.get(key)
        except FileNotFoundError:
            return {}, f"{key} is missing"
        if digest(objects[key]) not in expected:
            return {}, f"{key} has another checksum"
    return objects, "" if objects else "its row in the ledger is missing"


def dimensions_of_arrays(plan: Plan) -> dict[str, tuple[str, ...]]:
    """Return the dimensions of each array of a store."""
    return {name: tuple(array.get("dimension_names") or ()) for name, array in list_arrays(plan.metadata).items()}


def _delete_arrays(ledger: Ledger, old: Plan, new: Plan) -> None:
    """Delete the arrays that only the old plan has, with their folders."""
    for name in list_arrays(old.metadata).keys() - list_arrays(new.metadata).keys():
        folder_or_bucket(f"{ledger.target.name}/{name}").clear()


def _delete_pending(ledger: Ledger) -> None:
    for name in NEXT:
        ledger.storage.delete(name)
