"""The pairs of a run of version 0.3.0, whose corrections lie in a second store beside them."""

import hashlib
import json
import re
from collections.abc import Callable
from pathlib import Path

import xarray as xr

from ..core import provenance
from ..core._attrs import make_variable
from ..core._storage import storage_of
from ..core._storage._ledger import COMPLETE, STATUS, attributes_of, is_store
from ..core._velocity.corrections import CORRECTIONS, IS_STUCK, OFFSET, OFFSET_PRIOR, apply_corrections, read_findings
from ..errors import StoreError

_RUN_VELOCITY = re.compile(r"(?<![^/\\])velocity\.zarr/?(?=\?|$)")
"""Matches `velocity.zarr`, the store of a run's pairs, at the end of a path or URL."""
_PAIRS_CHECKSUM = "pairs_checksum"
"""The attribute by which the corrections of that version name their pairs."""


def correct_old_pairs(velocity: xr.Dataset, path: object, open_store: Callable[[str], xr.Dataset]) -> xr.Dataset:
    """Return the pairs at a path as version 0.3.0 opened them; any other dataset as it is."""
    if "vx" not in velocity or read_findings(velocity) is not None:
        return velocity
    corrections_path = _find_corrections(path, velocity)
    if corrections_path is None:
        return velocity
    corrections = open_store(corrections_path)
    found = corrections.variables
    corrected = apply_corrections(velocity, corrections)
    # That version's pairs had these variables, too.
    for name in ("vx", "vy"):
        prior = OFFSET_PRIOR.format(name)
        if prior in found:
            corrected[prior] = found[prior]
        if IS_STUCK in corrected:
            shifted = velocity.variables[name] - found.get(OFFSET.format(name), 0)
            attrs = {"units": "meter/year", "long_name": f"{name} of stuck matches", "grid_mapping": "mapping"}
            corrected[f"{name}_stuck"] = make_variable(shifted.where(found[IS_STUCK] == 1), attrs)  # type: ignore[no-untyped-call]
    return corrected


def _find_corrections(path: object, velocity: xr.Dataset) -> str | None:
    """Return the path of the corrections beside these pairs; None unless they are finished and of these pairs."""
    if not isinstance(path, str | Path):
        return None
    name, count = _RUN_VELOCITY.subn(CORRECTIONS, str(path))
    if not count:
        return None
    target = storage_of(name)
    try:
        attributes = attributes_of(target) if is_store(target) else {}
    except StoreError:  # a server may refuse to say that an object is missing
        return None
    is_of_pairs = attributes.get(_PAIRS_CHECKSUM) == _hash_pairs(velocity)
    return name if is_of_pairs and attributes.get(STATUS) == COMPLETE else None


def _hash_pairs(velocity: xr.Dataset) -> str:
    """Hash the steps and the number of pairs."""
    history = provenance.without_versions(velocity.attrs).get("provenance", {})
    content = [history | {"steps": history.get("steps", [])}, dict(velocity["vx"].sizes)]
    return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()[:32]
