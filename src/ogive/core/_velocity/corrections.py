"""Pairs that a mean map has corrected: what is taken from their vectors, and what they carry of the map.

Corrections are final: no function adds an offset back or restores a vector. `invert.apply_mean_map` finds them.
"""

import json
from collections.abc import Mapping
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from .. import grid, provenance
from .._attrs import RATE, make_variable
from ..provenance import MAP_STEP
from .baselines import SCREENED
from .error_parts import OFFSETS, REGISTRATION, STUCK, subtract_parts
from .map_variables import GAIN_ERROR, GLACIER, PACE_ID, Copied, list_copied
from .path import move_to_start
from .rock_check import MAP_CHECK, STILL_GROUND
from .rounding import round_pairs
from .vector_errors import total_error

FINDINGS = "findings"
"""Attribute of corrections: the parameters of their step, in JSON."""
PACES = "paces"
"""Attribute of a mean map, in JSON: the relative speed of each glacier through time."""
IMAGE_OFFSETS = "image_offsets"
"""Attribute of a mean map, in JSON. `images`: for each the time [day since 1970], the offset along x and y, and 1 sigma
of what remains [m]. `satellites`: the satellite of each, if known. `velocity_error`: 1 sigma of the
part that looks like a uniform flow [meter/year]."""
OFFSET, OFFSET_ERROR, OFFSET_PRIOR = "{}_image_offset", "{}_image_offset_error", "{}_image_offset_prior"
"""On mid_date, for vx and vy: the offset that is subtracted, and its 1 sigma after and before the mean map."""
IS_STUCK = "stuck"
"""On (mid_date, y, x): 1 where a vector was removed, because it had matched relief that stays in place."""
PATH_GRADIENT = "path_gradient"
"""On (y, x), only in corrections: `path.Gradient.value`. Its attribute `cell` is the side of the map's cells [m]."""
MEAN_FLOW = ("mean_vx", "mean_vy", "mean_v_noise")
PACE_LAYERS = (PACE_ID, "pace_gain", "pace_share")
MEAN = "mean_{}"
"""The name in corrected pairs of a variable that is copied from their map."""
FOR_LEVEL = list_copied(Copied.FOR_LEVEL)
"""The variables of a map with which a series takes its level from it."""
COPIED = list_copied(Copied.FOR_LEVEL, Copied.FOR_WHOLE_MAP, Copied.ALWAYS)
"""All variables of a map of which corrected pairs may have a copy."""
MEAN_QUALITY = MEAN.format("quality")
CELL_SUMMARY = {
    "checksum_count": {"units": "1", "long_name": "number of the cell's vectors when the mean map was applied"},
    "checksum_vx": {"units": RATE["units"], "long_name": "plain mean of vx when the mean map was applied"},
    "checksum_vy": {"units": RATE["units"], "long_name": "plain mean of vy when the mean map was applied"},
    "checksum_error": {"units": RATE["units"], "long_name": "plain mean of the errors when the mean map was applied"},
}
"""The layers that show whether a cell still has the vectors that its map describes, and their attributes."""
LAYERS = (
    *MEAN_FLOW,
    *PACE_LAYERS,
    GAIN_ERROR,
    *STUCK.variables,
    *(MEAN.format(name) for name in COPIED),
    GLACIER,
    STILL_GROUND,
    *CELL_SUMMARY,
)
"""On (y, x): what corrected pairs carry of their map."""
_MAP_ATTRIBUTES = (PACES, MAP_CHECK)
"""The attributes that belong to the `LAYERS`."""
_COMPONENTS = ("vx", "vy")


def read_findings(dataset: xr.Dataset) -> dict[str, Any] | None:
    """Return the parameters with which corrections were applied to some pairs; None if none were."""
    return provenance.find_step(dataset, MAP_STEP)


def has_raw_paths(velocity: xr.Dataset) -> bool:
    """Test whether pairs are ogive's own matches that no map has corrected.

    Their vectors stand at the start of their paths. Other products do not state where theirs stand.
    """
    history = provenance.without_versions(velocity.attrs).get("provenance", {})
    return "kernel" in history and read_findings(velocity) is None


def find_without_offset(velocity: xr.Dataset) -> NDArray[np.bool_]:
    """Find the pairs that a mean map has corrected already, so that no other may estimate their offsets."""
    if OFFSETS.variable in velocity:
        return np.asarray(velocity[OFFSETS.variable].values > 0)
    return np.full(velocity.sizes["mid_date"], read_findings(velocity) is not None)


def apply_corrections(velocity: xr.Dataset, corrections: xr.Dataset) -> xr.Dataset:
    """Remove offsets and stuck vectors, correct for the paths, and replace the `LAYERS`; lazy if the inputs are."""
    findings = json.loads(corrections.attrs[FINDINGS])
    found = corrections.variables
    out = drop_map(velocity)
    if OFFSETS.variable in found:
        out = remove_offsets(out, found)
    if findings["stuck"]:
        out = _remove_stuck(out, found[IS_STUCK])
    if PATH_GRADIENT in found and found[PATH_GRADIENT].values.any():
        out = _correct_paths(out, found[PATH_GRADIENT])
    out = out.assign({name: make_variable(found[name], found[name].attrs) for name in LAYERS if name in found})
    out = out.assign(summarize_cells(out))
    out.attrs |= {name: value for name, value in corrections.attrs.items() if name in (*_MAP_ATTRIBUTES, IMAGE_OFFSETS)}
    if read_findings(out) is not None:
        out = provenance.remove_step(out, MAP_STEP)
    return provenance.record(out, MAP_STEP, **findings)


def screen_out(velocity: xr.Dataset, is_rejected: xr.Variable) -> xr.Dataset:
    """Remove vectors from corrected pairs with the flag REJECTED, and record that no later step needs to test them.

    ogive's own matches are rounded here, and not when they are stored, so that the steps give the series of a run.
    """
    findings = {name: value for name, value in (read_findings(velocity) or {}).items() if name != "step"}
    out = drop_vectors(velocity, is_rejected, flags.REJECTED)
    if "kernel" in provenance.read(out):
        out = round_pairs(out)
    out = out.assign(summarize_cells(out))
    return provenance.record(provenance.remove_step(out, MAP_STEP), MAP_STEP, **findings | {SCREENED: True})


def drop_map(velocity: xr.Dataset) -> xr.Dataset:
    """Return pairs without what they carry of a mean map. Their vectors stay corrected."""
    out = velocity.drop_vars(LAYERS, errors="ignore")
    out.attrs = {name: value for name, value in out.attrs.items() if name not in _MAP_ATTRIBUTES}
    return out


def summarize_cells(velocity: xr.Dataset) -> dict[str, xr.Variable]:
    """Return the `CELL_SUMMARY` of the vectors that pairs have now; lazy if they are."""
    vx, vy = (velocity.variables[name] for name in _COMPONENTS)
    is_valid = vx.notnull() & vy.notnull()
    error = (total_error(velocity, "vx").variable + total_error(velocity, "vy").variable) / 2
    count = is_valid.sum("mid_date")
    layers = [count.astype(np.uint32)]
    for values in (vx, vy, error):
        # Single precision would make the sum depend on the order and the chunks of the pairs.
        total = xr.where(is_valid & np.isfinite(values), values, 0).sum("mid_date", dtype=np.float64, skipna=False)  # type: ignore[no-untyped-call]
        layers.append((total / count.clip(1)).astype(np.float32))
    return {
        name: make_variable(layer, {**attrs, "grid_mapping": "mapping"})
        for (name, attrs), layer in zip(CELL_SUMMARY.items(), layers, strict=True)
    }


def remove_offsets(velocity: xr.Dataset, offsets: Mapping[Any, xr.Variable]) -> xr.Dataset:
    """Subtract offsets from the pairs, and exchange their error for the one that remains."""
    old = velocity.variables
    new = {}
    for name in _COMPONENTS:
        offset = offsets[OFFSET.format(name)].fillna(0)  # type: ignore[no-untyped-call]
        before = offsets[OFFSET_PRIOR.format(name)].fillna(0)  # type: ignore[no-untyped-call]
        after = offsets[OFFSET_ERROR.format(name)].fillna(0)  # type: ignore[no-untyped-call]
        new[name] = old[name] - offset
        for key in (f"{name}_error", f"{name}_error_px", f"{name}_error_floor"):
            if key in old:
                # An assumed offset may exceed the error that a vector states. An error of 0 marks an unusable vector.
                new[key] = np.sqrt(subtract_parts(old[key], before) + after**2).where(old[key] != 0, 0)
        key = REGISTRATION.variable.format(name)
        if key in old:
            new[key] = np.sqrt(subtract_parts(old[key], before, min_fraction=0.0) + after**2)
    if "v" in old:
        new["v"] = np.hypot(new["vx"], new["vy"])
    return _list_offsets(_replace(velocity, new), offsets)


def _list_offsets(velocity: xr.Dataset, offsets: Mapping[Any, xr.Variable]) -> xr.Dataset:
    """Record the subtracted offsets and their errors, together with any that an earlier map took from some pairs."""
    ways_to_add = {OFFSETS.variable: np.hypot}
    for name in _COMPONENTS:
        ways_to_add |= {OFFSET.format(name): np.add, OFFSET_ERROR.format(name): np.hypot}  # type: ignore[dict-item]
    listed = {}
    for name, add in ways_to_add.items():
        values = offsets[name].values
        if name in velocity:
            values = add(values, np.nan_to_num(velocity[name].values))
        listed[name] = xr.Variable("mid_date", values, offsets[name].attrs)
    return velocity.assign(listed)


def _remove_stuck(velocity: xr.Dataset, stuck: xr.Variable) -> xr.Dataset:
    """Remove the vectors where `stuck` is 1, and mark them in `IS_STUCK` beside any that were removed before."""
    is_stuck = stuck == 1
    was_removed = is_stuck | (velocity.variables[IS_STUCK] == 1) if IS_STUCK in velocity else is_stuck
    marks = make_variable(was_removed.astype(np.uint8), stuck.attrs)
    return drop_vectors(velocity, is_stuck).assign({IS_STUCK: marks})


def _correct_paths(velocity: xr.Dataset, gradient: xr.Variable) -> xr.Dataset:
    """Move the vectors from the middle of their paths to their cells."""
    old = velocity.variables
    years = grid.pair_days(velocity).variable / grid.YEAR_DAYS
    distance = np.hypot(old["vx"], old["vy"]) * years / (2 * gradient.attrs["cell"])
    vx, vy = xr.apply_ufunc(
        move_to_start,
        old["vx"],
        old["vy"],
        gradient,
        distance,
        output_core_dims=[[], []],
        dask="parallelized",
        output_dtypes=[old["vx"].dtype, old["vy"].dtype],
    )
    return _replace(velocity, {"vx": vx, "vy": vy} | ({"v": np.hypot(vx, vy)} if "v" in old else {}))


def drop_vectors(velocity: xr.Dataset, is_dropped: xr.Variable, reason: int = flags.AMBIGUOUS) -> xr.Dataset:
    """Remove vectors, and give them a flag. The default is that of matches on standing relief."""
    old = velocity.variables
    new = {name: old[name].where(~is_dropped) for name in (*_COMPONENTS, "v") if name in old}  # type: ignore[no-untyped-call]
    if "flag" in old and old["flag"].dtype.kind == "u":
        # A vector that is marked as filled would count as valid.
        flagged = (old["flag"] & ~np.uint16(flags.INTERPOLATED)) | np.uint16(reason)
        new["flag"] = old["flag"].where(~is_dropped, flagged)  # type: ignore[no-untyped-call]
    return _replace(velocity, new)


def _replace(velocity: xr.Dataset, new: Mapping[str, xr.Variable]) -> xr.Dataset:
    """Give variables new values; they keep their attributes and the order of their dimensions."""
    old = velocity.variables
    return velocity.assign({name: old[name].copy(data=new[name].transpose(*old[name].dims).data) for name in new})
