"""Mending what needs no computing: the metadata and the ledger of a store, after a loss or a kill."""

import json
import logging
from contextlib import suppress
from dataclasses import replace
from typing import Any

from .._advice import advise
from ..core._storage import open_ledger
from ..core._storage._ledger import (
    ROOT,
    Ledger,
    LostError,
    Plan,
    has_lost_root,
    is_done,
    is_store,
)
from ..core._storage.drafts import finish_swap, locate_draft
from ..core._storage.lock import only_writer
from ..core._storage.objects import Storage, put_all
from ..errors import StoreError
from ._edits import find_edits
from ._lost import find_losses, find_lost_metadata, has_expired, restore_plan_and_root, restore_template
from ._resume import WriteRequest
from ._template import decode_block, mark_unfinished

log = logging.getLogger("ogive")


def recover(target: Storage) -> None:
    """Let a store open again, where that needs no computing: finish a killed swap, and restore lost coordinates."""
    if not (target.exists() or locate_draft(target).exists()):
        return
    with only_writer(target):
        finish_swap(target)
        ledger = Ledger(target)
        with suppress(FileNotFoundError, ValueError, StoreError):  # opening or writing it says what is wrong
            plan = open_ledger(target)[1]
            lost = find_losses(ledger, plan).template
            if lost and not plan.drafting and not find_edits(ledger, plan).changed:
                restore_template(ledger, lost)


def put_metadata(ledger: Ledger, plan: Plan, objects: dict[str, bytes]) -> Plan:
    """Write the template to the ledger and to the store, and then the plan."""
    plan = ledger.put_template(plan, objects)
    # The root comes last, so that a store that can be opened has all its metadata.
    put_all(ledger.target, {key: data for key, data in objects.items() if key != ROOT})
    ledger.target.put(ROOT, mark_unfinished(objects[ROOT]))
    ledger.put_plan(plan)
    return plan


def restore_ledger(ledger: Ledger, request: WriteRequest) -> bool:
    """Restore the plan, the template and the root of a store that has lost some of them.

    Returns
    -------
    bool
        False if the path holds remains of a store that must be replaced. True if `find_resumable_plan` is to decide.

    Raises
    ------
    LostError
        Nothing shows that the remaining blocks belong to this computation, and the request does not overwrite them.
    """
    target = ledger.target
    if not target.exists():
        return True
    if not (is_store(target) or has_lost_root(target)):
        return not has_expired(target)
    if not request.resume:
        return is_store(target)
    plan = ledger.plan()
    if plan is not None and plan.drafting:
        return True
    try:
        restore_plan_and_root(ledger, *ledger.template())
        return True
    except ValueError:  # it is damaged, which `verify` repairs
        return True
    except FileNotFoundError:
        pass
    # The template is lost. The same computation makes it again.
    if not request.overwrite and (rebuilt := _rebuild_template(ledger, plan, request)):
        log.warning("%s: has lost a part of its ledger, which is written again", target.name)
        put_metadata(ledger, *rebuilt)
        return True
    lost = find_lost_metadata(target) if is_store(target) else [ROOT]
    if not lost:
        return True
    if request.overwrite or target.objects() == [ROOT]:
        log.warning("%s: has lost a part of its ledger and other objects, so everything is computed again", target.name)
        return False
    raise LostError(
        target.name,
        rule="has lost objects, and what is left of its ledger does not name this computation",
        value=f"no {lost[0]}",
        fix=advise("pass {overwrite=True} to recompute everything"),
    )


def _rebuild_template(ledger: Ledger, plan: Plan | None, request: WriteRequest) -> tuple[Plan, dict[str, bytes]] | None:
    """Build the plan and the template of a store again; return None unless the store is that of this request.

    The fingerprint in the stored `plan` proves that; if the plan is lost too, those in the remaining rows do.
    """
    if plan is not None:
        request = request.in_layout_of(plan)
    root = None
    with suppress(FileNotFoundError):
        root = json.loads(ledger.target.get(ROOT)) if plan is None else plan.metadata
    rebuilt, objects = request.build_plan(request.fingerprint, like=root)
    if plan is not None:
        is_same = (plan.fingerprint, plan.tiles) == (rebuilt.fingerprint, rebuilt.tiles)
        return (replace(rebuilt, job=plan.job), objects) if is_same else None
    spans = rebuilt.spans()
    rows = [row for row in ledger.rows() if row["status"] != "failed"]
    if rows and all(is_done(row, rebuilt, spans) for row in rows) and _can_decode(ledger, rebuilt, rows):
        return rebuilt, objects
    return None


def _can_decode(ledger: Ledger, plan: Plan, rows: list[dict[str, Any]]) -> bool:
    """Test whether a plan fits the first block that is still whole. The store may have other chunks."""
    for row in rows:
        try:
            decode_block(plan.metadata, {key: ledger.target.get(key) for key in row["objects"]}, row["span"])
        except FileNotFoundError:
            continue
        except (ValueError, RuntimeError):
            return False
        break
    return True
