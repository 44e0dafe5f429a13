"""The discharge of one gate through time, the parts of its error, and its flags.

The gate is judged once, by its mean flow over all dates: its direction, its ends, and its gaps in thickness and speed.
That flow also weights the errors that all dates share. The dates themselves are means of `areas`.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...areas._average import Place, find_seen_cells
from ...areas._periods import Period
from ...areas._source import AreaInput
from ...core._velocity import not_asked
from ...core._velocity.error_parts import subtract_parts
from ...core.kinds import Kind, register_own_kind
from . import thickness_maps
from .physics import THICKNESS_PER_FREEBOARD, DepthFactor
from .section import Points, Stencil, bridge_gaps, fill_along, measure_distance_to

Float = NDArray[np.float64]
Mask = NDArray[np.bool_]

OFF_GRID = 1
NO_VELOCITY = 2
NO_THICKNESS = 4
ALONG_FLOW = 8
NO_RATE = 16
GAPS_FILLED = 32
THICKNESS_GAPS = 64
OPEN_END = 128
NO_FLOW = 256
ERROR_ASSUMED = 512
RATE_EXTRAPOLATED = 1024
UNCORRECTED = 2048
NOT_ASKED = 4096
NOT_COMPUTED = 32768
FLAGS = {
    OFF_GRID: ("off_grid", "the gate leaves the grid of the velocities"),
    NO_VELOCITY: ("too_few_velocities", "too little of the gate has a velocity"),
    NO_THICKNESS: ("no_thickness", "the thickness is zero or missing under moving ice"),
    ALONG_FLOW: ("along_flow", "the gate runs along the flow"),
    NO_RATE: ("no_rate", "most of the gate has no dh/dt"),
    GAPS_FILLED: ("gaps_filled", "gaps in the velocity are filled"),
    THICKNESS_GAPS: ("thickness_gaps", "some moving ice has no thickness"),
    OPEN_END: ("ends_in_fast_ice", "the gate ends in fast ice, so it holds only a part of the glacier"),
    NO_FLOW: ("no_clear_flow", "the speed is within its error, so the sign means nothing"),
    ERROR_ASSUMED: ("thickness_error_assumed", "the error of the thickness is assumed"),
    RATE_EXTRAPOLATED: ("rate_extrapolated", "dh/dt is applied where or when it was not measured"),
    UNCORRECTED: ("uncorrected", "no stable ground corrected the pairs, so their offsets are only estimated"),
    NOT_ASKED: ("not_asked_for", f"the gate crosses {not_asked.CELLS} ({not_asked.FIX})"),
    NOT_COMPUTED: ("not_computed", "not computed"),
}
"""The bits of `flag`, each with its name and a sentence for notes."""
DISCHARGE = register_own_kind(
    Kind(
        "ogive.discharge",
        flags={bit: name for bit, (name, _) in FLAGS.items()},
        warning_bits=GAPS_FILLED
        | THICKNESS_GAPS
        | OPEN_END
        | NO_FLOW
        | ERROR_ASSUMED
        | RATE_EXTRAPOLATED
        | UNCORRECTED
        | NOT_ASKED,
    )
)
INVALID = sum(FLAGS) - DISCHARGE.warning_bits

_MIN_CROSSING = 1 / 3
"""Least ratio of the flux through a gate to that of the same ice at a right angle: an angle of 19.5 degrees."""
_FAST = 0.25
"""Ice is fast, at the end of a gate, from this fraction of the gate's largest speed."""
_NOTICEABLE, _TOO_MUCH = 0.02, 0.1
"""Fractions of a gate without thickness, or hidden in gaps of the velocity, that get a warning and leave no value."""
_THIN_M, _THIN_SPEED = 20.0, 100.0
"""Thinner ice cannot move faster [m/yr]: such a thickness is a hole in the map."""
_GAP_SPEED_ERROR = 0.5
"""Error of the speed far from any measured one, as a fraction of the gate's largest."""


class Job(NamedTuple):
    """The inputs that all gates share.

    Attributes
    ----------
    source : AreaInput
    periods : list of Period
        Empty for a value at each time of the source.
    years : (T,) float or None
        From the date of the thickness to each result; None without rates.
    factor : DepthFactor
    density, min_cover : float
    """

    source: AreaInput
    periods: list[Period]
    years: Float | None
    factor: DepthFactor
    density: float
    min_cover: float


class Flow(NamedTuple):
    """The mean flow at the p points of a gate, and their distance from the nearest measured one [m]."""

    velocity: Float
    speed: Float
    is_moving: Mask
    gap: Float


def measure_gate(
    job: Job, points: Points, stencil: Stencil, block: NDArray[Any], under: Mapping[str, Float]
) -> dict[str, Any]:
    """Compute the variables of one gate, each (T,) or a number; those that a flag rules out are missing.

    Parameters
    ----------
    job : Job
    points : Points
    stencil : Stencil
    block : (layers, T, n) array
        The velocities of the stencil's cells.
    under : mapping
        `thickness`, `thickness_error` and `flag` at the points; with rates, `dhdt` and `dhdt_error`.
    """
    section = np.nan_to_num(under["thickness"]).clip(0) * points.width
    is_other = stencil.interpolate(job.source.times.is_not_asked(block).astype(np.float64))
    share = np.average(is_other, weights=section if section.any() else points.width)
    if share > not_asked.MAX_SHARE:
        return {"flag": NO_VELOCITY | NOT_ASKED}
    values = _measure_flux(job, points, stencil, block, under)
    return values | {"flag": values["flag"] | NOT_ASKED * bool(share >= not_asked.MIN_SHARE)}


def _measure_flux(
    job: Job, points: Points, stencil: Stencil, block: NDArray[Any], under: Mapping[str, Float]
) -> dict[str, Any]:
    times = np.arange(block.shape[1])
    is_on_grid = stencil.weights.sum(axis=0) > 0
    seen = find_seen_cells(job.source, block, times)
    if not seen.any():
        return {"flag": NO_VELOCITY}
    # 1. Judge the gate by its mean flow.
    support = stencil.interpolate(seen.astype(np.float64))
    stencil, gap = bridge_gaps(stencil, seen, points.distance)
    pattern, noise = _average_cells(job.source, block)
    velocity = stencil.interpolate(pattern)
    speed = np.hypot(*velocity)
    flow = Flow(velocity, speed, speed > 3 * stencil.interpolate(noise), gap)
    thickness, hole_error, flag = _settle_thickness(under["thickness"], flow, points, job.source.correlation.chip)
    if flag & INVALID:
        return {"flag": flag}
    bits = np.nan_to_num(under["flag"]).astype(np.int64)
    is_floating = bits & thickness_maps.FLOATING != 0
    factor, factor_error = job.factor.at(speed, is_floating)
    flag |= _judge_geometry(thickness, flow, points, is_on_grid)
    flag |= ERROR_ASSUMED * bool((bits & thickness_maps.ERROR_ASSUMED).any())
    speed_error, unmeasured, gap_flag = _judge_gaps(thickness, flow, points, support, job.source)
    flag |= gap_flag
    if flag & INVALID:
        return {"flag": flag, "cover": 1 - unmeasured}
    # 2. The mean flux of each piece per metre of thickness [m²/yr], positive downstream.
    across = (velocity * points.normals).sum(axis=0)
    sign = 1.0 if (factor * thickness) @ across >= 0 else -1.0
    across = sign * across
    weights = stencil.collect(sign * points.normals * factor * thickness)
    volume, cover = _measure_dates(job, stencil, block, weights, pattern)
    cover *= 1 - unmeasured
    flag = flag | GAPS_FILLED * (cover < 0.999) | NO_VELOCITY * ((cover < job.min_cover) | (cover == 0))
    # 3. Shared errors add up along the gate, and follow the speed through time.
    mean_volume = (factor * thickness) @ across
    pace = np.ones(len(cover)) if np.any(flag & NO_FLOW) else volume["value"] / mean_volume
    sigma = np.nan_to_num(under["thickness_error"]) * (thickness > 0) + hole_error
    parts = {
        "discharge": volume["value"],
        "discharge_date_error": volume["error"],
        "discharge_thickness_error": np.abs(pace) * ((factor * sigma) @ np.abs(across)),
        "discharge_factor_error": np.abs(pace) * ((factor_error * thickness) @ np.abs(across)),
        "discharge_speed_error": np.sqrt(
            volume["smoothing"] ** 2
            + (pace * ((factor * thickness * points.width) @ speed_error)) ** 2
            + (points.scale_error * volume["value"]) ** 2
        ),
    }
    if job.years is not None:
        per_metre = factor * across * (thickness > 0) * np.where(is_floating, THICKNESS_PER_FREEBOARD, 1.0)
        rate, rate_error, rate_flag = _sum_rates(under, per_metre, points.distance)
        parts["discharge"] = parts["discharge"] + pace * job.years * rate
        parts["discharge_date_error"] = np.hypot(volume["error"], pace * job.years * rate_error)
        flag = flag | rate_flag | NO_THICKNESS * (job.years * rate < -mean_volume)
    shares = thickness * np.abs(across) + 1e-100 * thickness
    return {name: values * job.density / 1e12 for name, values in parts.items()} | {
        "cover": cover,
        "flag": flag,
        "width": points.width @ (thickness > 0),
        "section_area": points.width @ thickness,
        "depth_factor": np.average(factor, weights=shares),
        "depth_factor_error": np.average(factor_error, weights=shares),
    }


def _average_cells(source: AreaInput, block: NDArray[Any]) -> tuple[Float, Float]:
    """Return the weighted mean velocity of the cells (2, n) over all times, and its error (n,)."""
    vectors = source.times.vectors(block)
    variance = (vectors.noise**2 + vectors.image**2).mean(axis=0)
    # However small its error: no date stands for the mean to better than a few percent.
    weights = vectors.valid / np.maximum(variance + 1e-3 * (vectors.values**2).sum(axis=0).mean(), 1e-12)
    weights /= np.maximum(weights.sum(axis=0), 1e-300)
    # The errors of pairs that share images, and of neighbouring windows, do not average out by more than this.
    error = np.sqrt(np.maximum((weights**2 * variance).sum(axis=0), (weights * variance).sum(axis=0) / 10))
    return (weights * vectors.values).sum(axis=1), error


def _settle_thickness(thickness: Float, flow: Flow, points: Points, chip: float) -> tuple[Float, Float, int]:
    """Return the thickness without NaN, the error of its holes [m], and the flag.

    Zero or no thickness is rock where nothing moves, and a hole in the map where the ice does.
    """
    is_fast = flow.speed > 0.5 * flow.speed.max()
    is_ice = (thickness > 0) & ~((thickness < _THIN_M) & (flow.speed > _THIN_SPEED) & is_fast)
    if not is_ice.any():
        return thickness, thickness, NO_THICKNESS
    # A chip carries the motion of a margin a little way onto the rock.
    is_margin = (measure_distance_to(is_ice, points.distance) <= chip / 2) & ~is_fast
    is_enclosed = np.maximum.accumulate(is_ice) & np.maximum.accumulate(is_ice[::-1])[::-1]
    is_measured = (flow.gap == 0) | (np.isnan(thickness) & is_enclosed)
    is_hole = ~is_ice & flow.is_moving & is_measured & (is_enclosed | ~is_margin)
    carried = flow.speed * points.width
    missing = carried @ is_hole / max(carried @ (is_ice | is_hole), 1e-300)
    flag = NO_THICKNESS if missing > _TOO_MUCH else THICKNESS_GAPS * bool(missing > _NOTICEABLE)
    bridged = fill_along(np.where(is_ice, thickness, np.nan), points.distance)
    is_bridged = is_hole & np.isnan(thickness)
    flag |= THICKNESS_GAPS * bool(is_bridged.any())
    return np.where(is_bridged, bridged, np.nan_to_num(thickness).clip(0)), is_hole * bridged, flag


def _judge_geometry(thickness: Float, flow: Flow, points: Points, is_on_grid: Mask) -> int:
    """Flag a gate that lies in still ice, runs along the flow, or ends before the fast ice does."""
    section = thickness * points.width
    if section @ (flow.speed * flow.is_moving) <= 0.5 * section @ flow.speed:
        return NO_FLOW
    crossing = abs(thickness @ (flow.velocity * points.normals).sum(axis=0)) / (section @ flow.speed)
    flag = ALONG_FLOW * bool(crossing < _MIN_CROSSING)
    is_fast = flow.is_moving & (flow.speed > _FAST * flow.speed[thickness > 0].max()) & (thickness > 0)
    for end, last in zip((0, -1), np.flatnonzero(is_on_grid)[[0, -1]], strict=True):
        if is_fast[last]:
            flag |= OPEN_END if is_on_grid[end] else OFF_GRID
    return flag


def _judge_gaps(
    thickness: Float, flow: Flow, points: Points, support: Float, source: AreaInput
) -> tuple[Float, float, int]:
    """Return the error of the speeds that are never measured [m/yr], their fraction of the gate, and the flag.

    `support` is the weight that measured cells have at each point.
    """
    section = thickness * points.width / (thickness @ points.width)
    chip = source.correlation.chip
    # A point belongs to its nearest cell, but the outermost cells also stand for the margin next to them.
    is_measured = support >= 0.499 * support.max()
    is_enclosed = np.maximum.accumulate(is_measured) & np.maximum.accumulate(is_measured[::-1])[::-1]
    is_gap = (flow.gap > 0) | (is_enclosed & ~is_measured)
    # Speed varies little within a chip, or within one ice thickness. Amid the fastest ice, a gap that is wider than
    # both may hide a whole core.
    depth = float(section @ thickness)
    fastest = flow.speed[thickness > 0].max()
    is_central = is_enclosed & (flow.speed > 0.5 * fastest)
    remoteness = flow.gap / np.where(is_central, max(chip, depth) / 2, max(2 * chip, depth))
    error = _GAP_SPEED_ERROR * fastest * np.minimum(remoteness, 1.0)
    # What lies between two measured edges is lost in its full width, not only where it is far from both.
    runs = np.cumsum(flow.gap == 0)
    is_wide = (flow.gap > 0) & np.isin(runs, runs[(remoteness > 1) & (thickness > 0)])
    hidden = _extrapolate_flanks(flow.speed * flow.is_moving, is_gap, points.distance, max(source.cell))
    flux = max(float(section @ flow.speed), 1e-300)
    unmeasured = max(float(section @ is_gap), float(section @ (flow.speed * is_gap)) / flux)
    is_lost = max(float(section @ is_wide), float(section @ hidden) / flux) > _TOO_MUCH
    return np.hypot(error, hidden), unmeasured, NO_VELOCITY * bool(is_lost)


def _extrapolate_flanks(speed: Float, is_gap: Mask, distance: Float, cell: float) -> Float:
    """Return how much faster than its edges each gap is, if the speed goes on rising as it does towards them.

    Matching fails first in the fast core of a glacier, and then the flanks are all that shows of it.
    """
    hidden = np.zeros(len(speed))
    for start, stop in np.flatnonzero(np.diff(np.r_[False, is_gap, False])).reshape(-1, 2):
        rise = 0.0
        nearness = np.zeros(stop - start)
        for edge, outward in ((start - 1, -1), (stop, 1)):
            if 0 <= edge < len(speed):
                # The centres of the last two cells before the gap.
                near, far = distance[edge] + outward * cell * np.array([0.5, 1.5])
                rise += max(float(np.interp(near, distance, speed) - np.interp(far, distance, speed)), 0.0) / cell
                nearness += 1 / np.abs(distance[start:stop] - near)
        hidden[start:stop] = rise / nearness
    return hidden


def _measure_dates(
    job: Job, stencil: Stencil, block: NDArray[Any], weights: Float, pattern: Float
) -> tuple[dict[str, Float], Float]:
    """Return the flux (T,) [m³/yr] with its errors, and the cover, from the weights of the cells (2, n) [m²]."""
    # The flux is a weighted mean of the normal velocity, so `Place` can fill its gaps and correlate its errors.
    sizes = np.hypot(*weights)
    used = sizes > 0
    total = sizes.sum()
    cells = stencil.cells._replace(weights=sizes / total, normals=weights / np.where(used, sizes, 1.0)).select(used)
    block = block[:, :, used]
    place = Place(job.source, cells, block, np.arange(block.shape[1]), np.ones(block.shape[2], bool))
    means = place.over(job.periods) if job.periods else place.at_times()
    smoothing = place.smoothing_error(job.periods)
    error = np.sqrt(subtract_parts(means["v_normal_error"], smoothing, min_fraction=0))
    # A cloud over the fast centre hides more of the flux than of the section.
    valid = job.source.times.valid(block)
    carried = np.abs((weights * pattern).sum(axis=0))[used] + 1e-100
    by_flux = valid @ carried / carried.sum()
    by_section = valid @ cells.weights
    if job.periods:
        by_flux, by_section = (np.array([c[p.members].sum() for p in job.periods]) for c in (by_flux, by_section))
    cover = means["cover"] * np.minimum(by_flux / np.maximum(by_section, 1e-300), 1.0)
    volume = {"value": total * means["v_normal"], "error": total * error, "smoothing": total * smoothing}
    return volume, np.minimum(cover.round(5), 1.0)


def _sum_rates(under: Mapping[str, Float], per_metre: Float, distance: Float) -> tuple[float, float, int]:
    """Return how fast the mean flux changes with the thickness [m³/yr²], the error of that, and the flag."""
    is_known = np.isfinite(under["dhdt"]) & (per_metre != 0)
    missing = np.abs(per_metre) @ ~is_known / max(np.abs(per_metre).sum(), 1e-300)
    if missing > 0.5 or not is_known.any():
        return np.nan, np.nan, NO_RATE
    rate, error = (fill_along(np.where(is_known, under[name], np.nan), distance) for name in ("dhdt", "dhdt_error"))
    error = np.hypot(error, 0.5 * rate * ~is_known)
    return float(per_metre @ rate), float(np.abs(per_metre) @ error), RATE_EXTRAPOLATED * bool(missing > _NOTICEABLE)
