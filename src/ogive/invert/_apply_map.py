"""`apply_mean_map`: correct pairs for the image offsets and the false matches that their mean map has found."""

import json
import zlib
from collections.abc import Mapping
from functools import partial
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from .._advice import advise
from ..clean._error_parts import add_error_parts
from ..clean._scales import scales_of
from ..core import grid, provenance
from ..core._columns import read_in_columns
from ..core._datasets import standard_input
from ..core._datasets.variables import DATES
from ..core._packed_mask import persist_mask
from ..core._runtime.quiet import suppress_log
from ..core._velocity import corrections
from ..core._velocity.baselines import SCREENED, is_screened
from ..core._velocity.corrections import (
    IMAGE_OFFSETS,
    IS_STUCK,
    MEAN_FLOW,
    PACE_LAYERS,
    PACES,
    PATH_GRADIENT,
    has_raw_paths,
)
from ..core._velocity.error_parts import OFFSETS, STUCK, find_parts, read_parts
from ..core._velocity.map_variables import COARSE_STUCK, GAIN_ERROR, GLACIER, MAP_VARIABLES, PACE_ID
from ..core._velocity.path import measure_gradient
from ..core._velocity.period import drop_borrowed, read_period
from ..core._velocity.rock_check import MAP_CHECK, STILL_GROUND, read_check
from ..cube._narrow import measure_square_chips
from ..errors import GridError, ParameterError
from ._carried_map import COPIED_ATTRIBUTES, copy_layers
from ._coarse_pairs import find_coarse_long
from ._from_mean import FLOW_VARIABLES, read_own_error, spans_pairs
from ._image_offsets import find_offsets, state_registration
from ._mean_map import mean_map, summarize_findings
from ._pace import outputs as pace_outputs
from ._pace.curve import Pace, read_paces, tabulate_changes
from ._pairs import read_pair_fields
from ._priors import MAP_SHORT_YEARS
from ._rejection import find_rejected

Layers = dict[str, NDArray[Any]]
"""Maps (y, x) by the names of their variables."""
Real = NDArray[np.float32]
Mask = NDArray[np.bool_]

_MAX_SHORT_DAYS = np.float32(MAP_SHORT_YEARS * grid.YEAR_DAYS)
_MIN_MOTION_SIGMAS = 2.0
"""A vector is tested for being stuck at zero only where the ice moves by more than this many sigmas of the pair. On
slower ice, a match at zero is as good as any other."""
_MIN_STUCK_FRACTION = 0.01
"""The error from pairs stuck at zero is set to 0 below this fraction of the map's total error."""
STRAY_STUCK_SHARE = 0.25
"""The ratio of stuck to good pairs at which a cell's weight in the mean of its glacier, `pace_share`, falls to 0."""
_ATTRIBUTES: dict[str, Mapping[str, Any]] = {
    **{name: variable[2] for name, variable in (pace_outputs.VARIABLES | FLOW_VARIABLES).items()},
    **{name: row.attrs for name, row in MAP_VARIABLES.items()},
    **COPIED_ATTRIBUTES,
    IS_STUCK: {"long_name": "1 where a long pair matched relief which stays in place"},
}


@standard_input(directions="warn", velocity="pairs", all_pairs=True)
def apply_mean_map(velocity: xr.Dataset, mean: xr.Dataset | None = None, *, ice: Any = None) -> xr.Dataset:
    """Correct pairs by their mean map: subtract the offsets of whole images, and remove false vectors.

    In ogive's own matches, each vector is also moved from the middle of its path to its cell, where the map shows
    that the ice stretches or turns. It is then rounded by under 1 % of its error, which halves a store.

    The pairs of a run are stored with this step. Its corrections are final: a second call gives the pairs a new map,
    but estimates no offset again and restores no vector.

    Parameters
    ----------
    velocity : xr.Dataset
        Filtered pairs with errors, as for `invert`.
    mean : xr.Dataset, optional
        The `mean_map` of these pairs, or of more pairs and cells. Default: it is estimated now.
    ice : mask or outlines, optional
        For that estimate, as in `mean_map`.

    Returns
    -------
    xr.Dataset
        The pairs; lazy if they were. Long pairs that lie nearer to zero than to the flow of their time are NaN with
        the flag AMBIGUOUS, in the cells where the map found such; the variable `stuck` marks them.
        Chance matches of baselines that mostly fail, and clear outliers, are NaN with the flag REJECTED. To find them,
        lazy pairs are read once during this call.
        `vx_image_offset` and `vy_image_offset` were subtracted, and the errors hold what that leaves. The pairs also
        carry the map, from which `invert` takes the level, errors, marks and paces. Figures, exports and flow lines
        that need one map of such pairs take their `mean_map`.

    Raises
    ------
    ParameterError, GridError
        As `mean_map`; `mean` is no mean map of this grid, or is given together with `ice`.

    Notes
    -----
    A long pair is tested for being stuck only where the expected speed exceeds twice the pair's error.

    *Chance matches* are the few vectors of a baseline that mostly fails in their cell, unless other pairs confirm them.

    *Clear outliers* differ from the map by over 5 sigma and by half the speed, while most of the nearest pairs within
    60 days agree with the map. At least one of these must be earlier, and one later. Those two are enough to reject a
    vector below a fifth of the expected speed, if that speed exceeds 4 sigma. A lasting change of speed is therefore
    kept, and so are speed-ups along the flow, and outliers at the ends of the record.

    Of uncorrected pairs, figures, exports and flow lines take the median.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> once = apply_mean_map(velocity_cube("100")[0])
    >>> bool(abs(apply_mean_map(once)["vx"] - once["vx"]).max() < 0.01)
    True
    """
    if mean is not None and ice is not None:
        fix = advise("pass the outlines to {ogive.mean_map}", "leave {mean=} out")
        raise ParameterError("ice", rule="only serves to estimate the map, and one is given", fix=fix)
    if mean is None:
        mean = mean_map(velocity, ice=ice)
    chunks = velocity["vx"].chunks
    if is_screened(velocity) or chunks is None or len(chunks[0]) == 1:
        return apply_lazily(velocity, mean)
    # Left lazy, the screening would make each block of a few pairs read all the others.
    corrected = _correct(velocity, mean)
    columns = read_in_columns(velocity)
    with suppress_log():  # the same warnings again
        is_rejected = find_rejected(corrected if columns is velocity else _correct(columns, mean))
    return corrections.screen_out(corrected, persist_mask(is_rejected, chunks))


def apply_lazily(velocity: xr.Dataset, mean: xr.Dataset) -> xr.Dataset:
    """Do what `apply_mean_map` does without reading a vector, for a caller whose blocks hold all pairs."""
    corrected = _correct(velocity, mean)
    if is_screened(corrected):
        return corrected
    return corrections.screen_out(corrected, find_rejected(corrected))


def _correct(velocity: xr.Dataset, mean: xr.Dataset) -> xr.Dataset:
    """Apply the corrections that treat each pair by itself, and give the pairs their map."""
    read_pair_fields(velocity)  # refuses pairs without dates or errors
    velocity = add_error_parts(velocity)  # raw matches lack them
    new_corrections = _find_corrections(velocity, mean)
    if OFFSETS.variable in new_corrections:
        velocity = state_registration(velocity)
    return corrections.apply_corrections(velocity, new_corrections)


def can_map(dataset: xr.Dataset) -> bool:
    """Test whether a dataset has several pairs with dates and errors."""
    is_complete = {"vx", "vy", "vx_error", "vy_error", *DATES} <= set(dataset.variables)
    return is_complete and dataset.sizes.get("mid_date", 0) > 1


def average_pairs(dataset: xr.Dataset, when: int | None = None) -> xr.Dataset:
    """Return the mean map of a dataset of several pairs that `apply_mean_map` has corrected.

    Other pairs lose those of borrowed scenes, so that their median is of their period. Any other dataset is returned
    as it is, and so is one of which `when` chooses a single time.
    """
    if when is None and can_map(dataset) and corrections.read_findings(dataset) is not None:
        return mean_map(dataset)
    return drop_borrowed(dataset) if when is None else dataset


def _find_corrections(velocity: xr.Dataset, mean: xr.Dataset) -> xr.Dataset:
    """Derive the corrections of pairs from a mean map, as input for `apply_corrections`.

    The mask of the vectors that are stuck at zero is lazy if the pairs are.

    Raises
    ------
    ParameterError, GridError
        `mean` is no mean map of this grid.
    """
    cells = _read_maps(velocity, mean)
    maps = {name: np.nan_to_num(values) for name, values in cells.items()}
    paces = read_paces(mean.attrs) if {PACE_ID, "pace_gain", "count"} <= set(maps) else ()
    if not spans_pairs(paces, velocity):
        paces = ()
    layers = _read_stuck_errors(maps)
    covers_pairs = _covers_pairs(mean, velocity)
    if covers_pairs:
        layers |= _read_flow_layers(maps)
    layers |= copy_layers(cells, has_level=covers_pairs, is_whole=covers_pairs and _is_fitted_to(mean, velocity))
    if paces:
        layers |= _read_pace_layers(maps, paces)
    offsets = find_offsets(velocity, mean)
    # Vectors are judged only in the cells where the map has found stuck pairs.
    flow = np.where(maps["stuck_count"] > 0, maps["vx"] + 1j * maps["vy"], 0).astype(np.complex64)
    is_coarse_stuck = maps.get(COARSE_STUCK, np.zeros(flow.shape)) == 1
    # Square chips on narrow ice are stuck on the rock beside it.
    is_narrow = (maps.get("flag", np.zeros(flow.shape)) == flags.TOO_NARROW) & bool(measure_square_chips(velocity))
    # A map needs only the variables that `_read_maps` asks for.
    short_days = maps.get("short_days", np.full(flow.shape, _MAX_SHORT_DAYS))

    pace_attrs = {PACES: mean.attrs[PACES]} if paces else {}
    findings = summarize_findings(velocity, offsets, paces, has_stuck=bool(np.any([flow, is_coarse_stuck, is_narrow])))
    arrays = [*layers.values(), *(np.sort(offset.values) for offset in offsets.values())]  # pairs have any order
    arrays += [cells for cells in (flow, is_coarse_stuck, is_narrow) if cells.any()]
    if (short_days[flow != 0] < _MAX_SHORT_DAYS).any():
        arrays.append(short_days)
    check = read_check(mean.attrs)
    if check is not None and check.added.any():
        arrays.append(check.added)
    findings["crc"] = _hash_corrections(arrays, pace_attrs.get(PACES, ""))

    paths = _find_paths(velocity, mean)
    if paths:
        findings["paths"] = True
    if is_screened(velocity):
        findings[SCREENED] = True

    is_stuck = _find_stuck(velocity, offsets, _drop_carried_flow(flow, velocity), short_days, layers, paces)
    if is_coarse_stuck.any():
        is_coarse_vector = velocity.variables["vx"].notnull() & find_coarse_long(velocity)
        is_stuck |= is_coarse_vector & xr.Variable(("y", "x"), is_coarse_stuck)
    if is_narrow.any():
        is_stuck |= velocity.variables["vx"].notnull() & xr.Variable(("y", "x"), is_narrow)
    layers |= {name: MAP_VARIABLES[name].cast(maps[name]) for name in (GLACIER, STILL_GROUND) if name in maps}
    variables = {name: xr.Variable(("y", "x"), values) for name, values in layers.items()}
    variables[IS_STUCK] = is_stuck.astype(np.uint8).transpose(*velocity["vx"].dims)
    for name, variable in variables.items():
        variable.attrs = {**_ATTRIBUTES[name], "grid_mapping": "mapping"}
    return xr.Dataset(
        variables | offsets | paths,
        attrs={
            corrections.FINDINGS: json.dumps(findings),
            **({IMAGE_OFFSETS: mean.attrs[IMAGE_OFFSETS]} if offsets else {}),
            **pace_attrs,
            **({} if check is None else {MAP_CHECK: check.to_json()}),
        },
    )


def _find_paths(velocity: xr.Dataset, mean: xr.Dataset) -> dict[str, xr.Variable]:
    """Return the `PATH_GRADIENT` of the pairs' cells; nothing if they have that correction, or their map lacks it."""
    fit = provenance.find_step(mean, provenance.MAP_FIT) or {}
    if not fit.get("paths") or not has_raw_paths(velocity):
        return {}
    maps = _read_maps(mean, mean)
    gradient = measure_gradient(
        maps["vx"] + 1j * maps["vy"].astype(np.float64), _read_flow_layers(maps)["mean_v_noise"]
    )
    on_map = xr.DataArray(gradient.value, {"y": mean["y"].values, "x": mean["x"].values})
    on_pairs = on_map.sel(y=velocity["y"].values, x=velocity["x"].values)
    return {PATH_GRADIENT: xr.Variable(("y", "x"), on_pairs.values, {"cell": scales_of(mean).cell})}


def _hash_corrections(arrays: list[NDArray[Any]], paces_json: str) -> int | None:
    """Return a checksum of the corrections, by which a store detects that they have changed.

    It is None if the map corrects nothing.
    """
    content = b"".join(values.tobytes() for values in arrays) + paces_json.encode()
    return zlib.crc32(content) if content else None


def _read_maps(velocity: xr.Dataset, mean: xr.Dataset) -> Layers:
    """Return the variables (y, x) of a map in the cells of the velocity."""
    fix = advise("pass what {ogive.mean_map} gives for these pairs")
    if not all(name in mean and set(mean[name].dims) == {"y", "x"} for name in ("vx", "vy", "stuck_count")):
        raise ParameterError("mean", rule="needs the maps vx, vy and stuck_count", value=list(mean), fix=fix)
    if not all(np.isin(velocity[axis].values, mean[axis].values).all() for axis in ("y", "x")):
        raise GridError("mean", rule="must hold every cell of the velocity", value=dict(mean.sizes), fix=fix)
    names = [name for name in MAP_VARIABLES if name in mean and mean[name].ndim == 2]
    maps = mean[names].sel(y=velocity["y"].values, x=velocity["x"].values).transpose("y", "x").compute()
    return {name: np.ascontiguousarray(maps[name].values) for name in names}


def _read_stuck_errors(maps: Layers) -> Layers:
    """Return the map's errors from stuck pairs that may have passed as good; no layer if all are negligible."""
    if not set(STUCK.variables) <= set(maps):
        return {}
    errors = {}
    for component, name in zip(("vx", "vy"), STUCK.variables, strict=True):
        is_notable = maps[name] > _MIN_STUCK_FRACTION * maps.get(f"{component}_error", 0)
        errors[name] = (maps[name] * is_notable).astype(np.float32)
    return errors if any(error.any() for error in errors.values()) else {}


def _read_pace_layers(maps: Layers, paces: tuple[Pace, ...]) -> Layers:
    """Return the maps (`PACE_LAYERS`) that link each cell to the pace, the relative speed of its glacier over time."""
    outline = maps[PACE_ID].astype(np.uint16)
    # A cell's share is its speed over the sum of the speeds in its outline; 0 without a pace.
    speed_sums = np.array([np.inf, *(max(pace.cells * pace.speed, 1e-9) for pace in paces)])
    # Cells with stuck pairs count less: partly stuck pairs cause errors that the pace's error does not include.
    soundness = np.clip(1 - maps["stuck_count"] / (STRAY_STUCK_SHARE * np.fmax(maps["count"], 1)), 0, 1)
    share = soundness * np.hypot(maps["vx"], maps["vy"]) / speed_sums[outline]
    layers = dict(
        zip(PACE_LAYERS, (outline, maps["pace_gain"].astype(np.float32), share.astype(np.float32)), strict=True)
    )
    if GAIN_ERROR in maps:
        layers[GAIN_ERROR] = maps[GAIN_ERROR].astype(np.float32)
    return layers


def _covers_pairs(mean: xr.Dataset, velocity: xr.Dataset) -> bool:
    """Test whether the period of a map holds that of the pairs."""
    first, last = read_period(velocity)
    start = np.datetime64(mean.attrs.get("time_coverage_start", "NaT"), "s")
    end = np.datetime64(mean.attrs.get("time_coverage_end", "NaT"), "s")
    day = np.timedelta64(1, "D")
    return bool(start - day <= first and last <= end + day)


def _is_fitted_to(mean: xr.Dataset, velocity: xr.Dataset) -> bool:
    """Test whether a map that covers these pairs was fitted to as many, after the same steps."""
    fit = provenance.find_step(mean, provenance.MAP_FIT) or {}
    return fit.get("pairs") == velocity.sizes["mid_date"] and _list_other_steps(mean) == _list_other_steps(velocity)


def _list_other_steps(dataset: xr.Dataset) -> list[dict[str, Any]]:
    """Return the steps in a provenance, except those of a mean map."""
    steps = provenance.without_versions(dataset.attrs).get("provenance", {}).get("steps", [])
    return [step for step in steps if step.get("step") not in (provenance.MAP_FIT, provenance.MAP_STEP)]


def _read_flow_layers(maps: Layers) -> Layers:
    """Return the map's velocity and noise (`MEAN_FLOW`)."""
    parts = find_parts(maps, "map")
    no_error = np.zeros_like(maps["vx"])
    vx_variance = read_parts(maps, parts, "vx", maps.get("vx_error", no_error)).noise
    vy_variance = read_parts(maps, parts, "vy", maps.get("vy_error", no_error)).noise
    noise = np.sqrt((vx_variance + vy_variance) / 2)
    layers = dict(zip(MEAN_FLOW, (maps["vx"], maps["vy"], noise), strict=True))
    return {name: values.astype(np.float32) for name, values in layers.items()}


def _drop_carried_flow(flow: NDArray[np.complex64], velocity: xr.Dataset) -> NDArray[np.complex64]:
    """Return the flow with 0 in the cells whose vectors have already been tested against it.

    They have since been corrected for their paths and rounded, so a second test could drop one that the first kept.
    """
    if not flow.any() or not {"mean_vx", "mean_vy"} <= set(velocity):
        return flow
    carried = velocity.variables["mean_vx"] + 1j * velocity.variables["mean_vy"]
    return np.where(flow == carried.transpose("y", "x").values, np.complex64(0), flow)


def _find_stuck(
    velocity: xr.Dataset,
    offsets: dict[str, xr.Variable],
    flow: NDArray[np.complex64],
    short_days: Real,
    layers: Layers,
    paces: tuple[Pace, ...],
) -> xr.Variable:
    """Find the vectors of long pairs that are nearer to zero than to the expected velocity, where `flow` is not 0."""
    if not flow.any():
        return xr.zeros_like(velocity.variables["vx"], np.bool_)
    pairs = velocity
    if offsets:
        pairs = corrections.remove_offsets(state_registration(velocity), offsets)
    fields = read_pair_fields(velocity)[0]
    t1 = fields["t1"]
    t2 = fields["t2"]
    is_stuck: xr.Variable = xr.apply_ufunc(
        partial(_judge_vectors, changes=tabulate_changes(paces, t1, t2)),
        pairs.variables["vx"],
        pairs.variables["vy"],
        xr.Variable(("y", "x"), flow),
        xr.Variable(("y", "x"), layers.get("pace_gain", np.zeros(flow.shape))),
        xr.Variable(("y", "x"), layers.get(PACE_ID, np.zeros(flow.shape, np.uint16))),
        xr.Variable("mid_date", np.arange(len(t1))),
        xr.Variable("mid_date", (t2 - t1).astype(np.float32)),
        xr.Variable(("y", "x"), short_days),
        read_own_error(pairs, "vx_error").variable,
        read_own_error(pairs, "vy_error").variable,
        dask="parallelized",
        output_dtypes=[np.bool_],
    )
    return is_stuck


def _judge_vectors(
    vx: Real,
    vy: Real,
    flow: NDArray[np.complex64],
    gain: Real,
    outline: NDArray[np.uint16],
    pair: NDArray[np.intp],
    days: Real,
    short_days: Real,
    vx_error: Real,
    vy_error: Real,
    *,
    changes: Real,
) -> Mask:
    """Test which vectors are stuck: nearer to zero than to the velocity that is expected between their dates.

    `changes` (1 + paces, pairs) is the relative change of each glacier's speed during each pair; row 0 is for cells
    without a pace. The other arrays broadcast to the shape of the vectors.
    """
    pace = np.maximum(1 + gain * changes[outline, pair], 0)
    squared_speed = pace**2 * (flow.real**2 + flow.imag**2)
    is_resolved = squared_speed > _MIN_MOTION_SIGMAS**2 * (vx_error**2 + vy_error**2) / 2
    is_nearer_to_zero = 2 * pace * (vx * flow.real + vy * flow.imag) < squared_speed
    is_long = days >= short_days
    return np.asarray(is_long & is_resolved & is_nearer_to_zero)
