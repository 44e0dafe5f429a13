"""The corrections that a mean map finds for its pairs: how they are applied, and how they are undone.

Corrected pairs keep all that was taken from them. So a step that needs the pairs as they were measured undoes the
corrections first, and no offset is ever subtracted twice. `invert.apply_mean_map` finds them; a run stores them.
"""

import hashlib
import json
from collections.abc import Mapping
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from .. import provenance
from .._attrs import make_variable
from ..provenance import MAP_STEP
from .error_parts import OFFSETS, REGISTRATION, STUCK, subtract_parts
from .rock_check import MAP_CHECK, STILL_GROUND

CORRECTIONS = "corrections.zarr"
"""The store beside a run's `velocity.zarr`."""
FINDINGS, PAIRS_CHECKSUM, PACES = "findings", "pairs_checksum", "paces"
"""Attributes of corrections: the parameters of their step in JSON, the `hash_pairs` of their pairs, the map's paces."""
OFFSET, OFFSET_ERROR, OFFSET_PRIOR = "{}_image_offset", "{}_image_offset_error", "{}_image_offset_prior"
"""On mid_date, for vx and vy: the offset that is subtracted, and its 1 sigma after and before the mean map."""
IS_STUCK, STUCK_VECTOR = "stuck", "{}_stuck"
"""On (mid_date, y, x): the mask in the corrections, and in corrected pairs the vectors that it has removed."""
GLACIER = "glacier"
"""The variable that numbers the outlines of the ice from 1 on, the largest first."""
MEAN_FLOW = ("vx_mean", "vy_mean", "v_mean_noise")
PACE_LAYERS = ("outline", "pace_gain", "pace_share")
GAIN_ERROR = "pace_gain_error"
LEVEL_LAYERS = {
    "vx_mean_error": "vx_error",
    "vy_mean_error": "vy_error",
    "vx_mean_common_error": "vx_common_error",
    "vy_mean_common_error": "vy_common_error",
    "mean_count": "count",
}
"""The layers with which a series takes its level from the map, and their names in the map."""
MEAN_QUALITY = "mean_quality"
LAYERS = (*MEAN_FLOW, *PACE_LAYERS, GAIN_ERROR, *LEVEL_LAYERS, MEAN_QUALITY, *STUCK.variables, GLACIER, STILL_GROUND)
"""On (y, x): what corrected pairs carry of their map, for a series and for another map."""
_MAP_ATTRIBUTES = (PACES, MAP_CHECK)
"""The attributes that corrected pairs carry of their map."""
_COMPONENTS = ("vx", "vy")
_PAIR_VARIABLES = (
    *(pattern.format(name) for pattern in (OFFSET, OFFSET_ERROR, OFFSET_PRIOR) for name in _COMPONENTS),
    OFFSETS.variable,
)


def read_findings(dataset: xr.Dataset) -> dict[str, Any] | None:
    """Return the parameters with which corrections were applied to some pairs; None if none were."""
    return provenance.find_step(dataset, MAP_STEP)


def hash_pairs(velocity: xr.Dataset) -> str:
    """Hash the steps and the number of pairs, by which stored corrections recognise their pairs."""
    history = provenance.without_versions(velocity.attrs).get("provenance", {})
    content = [history | {"steps": history.get("steps", [])}, dict(velocity["vx"].sizes)]
    return hashlib.sha256(json.dumps(content, sort_keys=True).encode()).hexdigest()[:32]


def find_without_offset(velocity: xr.Dataset) -> NDArray[np.bool_]:
    """Find the pairs that a mean map has freed of offsets for good, because `fuse` or a selection dropped these."""
    if OFFSETS.variable in velocity:
        return np.asarray(velocity[OFFSETS.variable].values > 0)
    return np.full(velocity.sizes["mid_date"], bool((read_findings(velocity) or {}).get("offsets")))


def apply_corrections(velocity: xr.Dataset, corrections: xr.Dataset) -> xr.Dataset:
    """Subtract the offsets, remove the stuck vectors, and attach the `LAYERS`; lazy if the inputs are."""
    findings = json.loads(corrections.attrs[FINDINGS])
    found = corrections.variables
    carried = {name: found[name] for name in (*_PAIR_VARIABLES, *LAYERS) if name in found}
    out = velocity.assign({name: make_variable(values, values.attrs) for name, values in carried.items()})
    if OFFSETS.variable in found:
        out = remove_offsets(out)
    if findings["stuck"]:
        is_stuck = found[IS_STUCK] == 1
        out = drop_vectors(out.assign(_keep_stuck(out, is_stuck)), is_stuck)
    of_map = {name: corrections.attrs[name] for name in _MAP_ATTRIBUTES if name in corrections.attrs}
    return provenance.record(out.assign_attrs(of_map), MAP_STEP, **findings)


def remove_offsets(velocity: xr.Dataset) -> xr.Dataset:
    """Subtract the offsets that pairs list, and give the pairs the errors that remain."""
    return _shift(velocity, -1.0, removed=OFFSET_PRIOR, added=OFFSET_ERROR)


def can_undo(velocity: xr.Dataset) -> bool:
    """Test whether pairs have corrections, and still the offsets that were subtracted."""
    findings = read_findings(velocity) if "mid_date" in velocity.coords and "vx" in velocity else None
    return findings is not None and (not findings["offsets"] or set(_PAIR_VARIABLES) <= set(velocity.variables))


def undo_corrections(velocity: xr.Dataset) -> xr.Dataset:
    """Return pairs as they were before `apply_corrections`, to rounding; any other dataset as it is."""
    if not can_undo(velocity):
        return velocity
    out = velocity
    stuck_names = [STUCK_VECTOR.format(name) for name in _COMPONENTS]
    if set(stuck_names) <= set(out.variables):
        out = _restore_stuck(out)
    if set(_PAIR_VARIABLES) <= set(out.variables):
        out = _shift(out, 1.0, removed=OFFSET_ERROR, added=OFFSET_PRIOR)
        out = out.drop_vars(_PAIR_VARIABLES, errors="ignore")
    out = out.drop_vars([*stuck_names, *LAYERS], errors="ignore")
    out.attrs = {name: value for name, value in out.attrs.items() if name not in _MAP_ATTRIBUTES}
    return provenance.remove_step(out, MAP_STEP)


def drop_vectors(velocity: xr.Dataset, is_stuck: xr.Variable) -> xr.Dataset:
    """Remove vectors that matched standing relief, and give them the flag AMBIGUOUS."""
    old = velocity.variables
    new = {name: old[name].where(~is_stuck) for name in (*_COMPONENTS, "v") if name in old}  # type: ignore[no-untyped-call]
    if "flag" in old and old["flag"].dtype.kind == "u":
        new["flag"] = old["flag"] | is_stuck * old["flag"].dtype.type(flags.AMBIGUOUS)
    return _replace(velocity, new)


def _keep_stuck(velocity: xr.Dataset, is_stuck: xr.Variable) -> dict[str, xr.Variable]:
    kept = {}
    for name in _COMPONENTS:
        attrs = {"units": "meter/year", "long_name": f"{name} of stuck matches", "grid_mapping": "mapping"}
        kept[STUCK_VECTOR.format(name)] = make_variable(velocity.variables[name].where(is_stuck), attrs)  # type: ignore[no-untyped-call]
    return kept


def _restore_stuck(velocity: xr.Dataset) -> xr.Dataset:
    """Put the stuck vectors back, unless a later step has filled their cells or found another fault with them."""
    old = velocity.variables
    new = {}
    is_stuck = old[STUCK_VECTOR.format("vx")].notnull() & old["vx"].isnull()
    if "flag" in old and old["flag"].dtype.kind == "u":
        cleared = old["flag"] & ~old["flag"].dtype.type(flags.AMBIGUOUS)
        is_stuck = is_stuck & ~flags.invalid(cleared)
        new["flag"] = old["flag"].where(~is_stuck, cleared)  # type: ignore[no-untyped-call]
    for name in _COMPONENTS:
        new[name] = old[name].where(~is_stuck, old[STUCK_VECTOR.format(name)])  # type: ignore[no-untyped-call]
    return _replace(velocity, new | _derive_speed(old, new))


def _shift(velocity: xr.Dataset, sign: float, *, removed: str, added: str) -> xr.Dataset:
    """Add the offsets with a sign, and exchange one part for another in all errors that include them."""
    old = velocity.variables
    new = {}
    for name in _COMPONENTS:
        offset, before, after = (old[pattern.format(name)].fillna(0) for pattern in (OFFSET, removed, added))  # type: ignore[no-untyped-call]
        new[name] = old[name] + np.float32(sign) * offset
        totals = {f"{name}_error{suffix}": sign < 0 for suffix in ("", "_px", "_floor")}
        for key, keeps_noise in (totals | {REGISTRATION.variable.format(name): False}).items():
            if key in old:
                # An assumed offset may exceed the error that a vector states.
                rest = subtract_parts(old[key], before, **({} if keeps_noise else {"min_fraction": 0.0}))
                is_unusable = (old[key] == 0) & keeps_noise
                new[key] = np.sqrt(rest + after**2).where(~is_unusable, 0)
    return _replace(velocity, new | _derive_speed(old, new))


def _derive_speed(old: Mapping[Any, xr.Variable], new: Mapping[str, xr.Variable]) -> dict[str, Any]:
    return {"v": np.hypot(new["vx"], new["vy"])} if "v" in old else {}


def _replace(velocity: xr.Dataset, new: Mapping[str, xr.Variable]) -> xr.Dataset:
    """Give variables new values; they keep their attributes and the order of their dimensions."""
    old = velocity.variables
    return velocity.assign({name: old[name].copy(data=new[name].transpose(*old[name].dims).data) for name in new})
