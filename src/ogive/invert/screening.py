"""Screening: which pairs of a pixel may enter an inversion, and why the others may not.

Here are the rules that a user sets, and those of the ITS_LIVE composites. Stuck pairs are found by the fit of the
series, which judges each pair by the others (`_series_fit/classes.py`). Screening marks pairs and deletes nothing.
"""

from typing import Any, NamedTuple, cast

import numpy as np
from numpy.typing import NDArray

from ..core._jit.cache import njit
from ..core._jit.median import median, median_of_copy
from ..core._sensor_files import list_groups
from ..core._statistics import MAD_TO_SIGMA
from ..core.grid import YEAR_DAYS
from ..errors import ParameterError
from ._numerics.structs import JIT
from ._observations import (
    DIRECTION,
    DIRECTIONS,
    LONG_BASELINE,
    MISSING,
    RANDOM_MATCH,
    REFERENCE_GROUP,
    SENSOR,
    TOO_FAST,
    Arrays,
    Observations,
    Screened,
    Screening,
)

MEANINGS: dict[int, str] = {
    MISSING: "no_velocity_or_error",
    LONG_BASELINE: "baseline_too_long",
    DIRECTION: "direction_off",
    SENSOR: "satellite_group_excluded",
    TOO_FAST: "too_fast",
    RANDOM_MATCH: "random_match_as_on_water",
}
"""CF flag meanings of the bits of `reasons`; 0 = the pair may enter."""

REFERENCE_DAYS = (16.0, 32.0, 64.0, 128.0)
"""Longest baselines of the short pairs that are tried as the reference, before `Screening.long` [day]: repeat cycles of
Landsat and their doubles, as in ITS_LIVE."""
MEDIAN_ERROR = 1.2533 * MAD_TO_SIGMA
"""Standard error of a median, in units of MAD / sqrt(n): sqrt(pi / 2) times sigma / MAD of a normal distribution."""

# The rules of the ITS_LIVE composites, in their own constants.
_BASELINE_EDGES_DAYS = (0.0, 16.0, 32.0, 64.0, 128.0, 256.0, np.inf)
_MIN_PAIRS_FOR_DIRECTION = 50
_MIN_PAIRS_IN_REFERENCE = 49  # not 50: ITS_LIVE counts one too many in the reference bin
_MIN_SPEED_M_YR = 50.0  # median speed up to which no baseline is too long
_HALF_WIDTH_MADS = 0.67 * MAD_TO_SIGMA
_BIN_DAYS = 73.0
_MIN_PAIRS_PER_BIN = 3
_TOO_FEW_BINS = 3  # two groups are compared only if they have more bins in common
_SENSOR_MAX_BASELINE_DAYS = 64.0
_SENSOR_SIGMAS = 3.0

_LIMIT_CODES = {"none": 0, "days": 1, "auto": 2, "itslive": 3}


NOTHING = Screening(dt_max=None, direction="never")
"""Screening that lets all pairs enter."""
ITS_LIVE = Screening(dt_max="itslive", direction="never", fastest=20_000.0)
"""The screening of the ITS_LIVE composites; they compare groups on narrow glaciers only."""


def check_groups(screening: Screening | None, groups: tuple[str, ...]) -> None:
    """Check the names of the excluded groups, because a misspelt name would exclude nothing.

    Raises
    ------
    ParameterError
        An excluded group is neither among those of the pairs nor one of ITS_LIVE.
    """
    valid_names = {*list_groups().values(), *groups} - {""}
    if screening is not None and not valid_names.issuperset(screening.exclude):
        rule = f"must name groups among {', '.join(sorted(valid_names))}"
        raise ParameterError("Screening.exclude", rule=rule, value=screening.exclude)


class Rules(NamedTuple):
    """A `Screening` as compiled code reads it, for the pairs of one set of observations."""

    limit: int
    """A value of `_LIMIT_CODES`."""
    days: float
    """Longest baseline that enters where the limit applies [day]."""
    direction: int
    """A value of `DIRECTIONS`."""
    cosine: float
    """Cosine of the largest angle to the flow."""
    floor: float
    fastest: float
    long: float
    min_pairs: float
    slowdown: float
    contrast: float
    certainty: float
    excluded: NDArray[np.bool_]
    """True for each excluded group."""
    witness: NDArray[np.int64]
    """An unused field. The fields `slowdown` and `contrast` are not used either."""
    reference: int
    """Group with which the others are compared; -1 = none."""
    first: float
    """Start of the first time bin in which satellite groups are compared [day]."""
    bins: int
    """Number of time bins in which satellite groups are compared."""


def rules_of(screening: Screening | None, observations: Observations) -> Rules:
    """Convert a `Screening` to the `Rules` of `screen_pixels`; None lets all pairs enter."""
    screening = NOTHING if screening is None else screening
    check_groups(screening, observations.groups)
    limit = "none" if screening.dt_max is None else screening.dt_max if isinstance(screening.dt_max, str) else "days"
    days = {"auto": screening.long, "days": screening.dt_max}.get(limit, np.inf)
    reference = (
        observations.groups.index(REFERENCE_GROUP)
        if screening.compare_groups and REFERENCE_GROUP in observations.groups
        else -1
    )
    first, bins = 0.0, 0
    if reference >= 0 and (observations.group == reference).any():
        in_reference = observations.group == reference
        first = float(np.floor(observations.t1[in_reference].min()))
        bins = int((np.ceil(observations.t2[in_reference].max()) - first) // _BIN_DAYS)
    return Rules(
        _LIMIT_CODES[limit],
        float(cast(float, days)),
        DIRECTIONS[screening.direction],
        float(np.cos(np.deg2rad(screening.angle))),
        float(screening.floor),
        np.inf if screening.fastest is None else float(screening.fastest),
        float(screening.long),
        float(screening.min_pairs),
        float(screening.slowdown),
        float(screening.contrast),
        float(screening.certainty),
        np.isin(np.array(observations.groups), screening.exclude),
        np.zeros(0, np.int64),
        reference,
        first,
        bins,
    )


@njit(**JIT)
def displacement_sigma(data: Arrays, rules: Rules | Screened, j: Any, pixel: Any) -> Any:
    """Return the 1-sigma error of the displacement of pair j along x and y [m], including the floor."""
    years, floor = (data.t2[j] - data.t1[j]) / YEAR_DAYS, rules.floor
    x = data.ex[j, min(pixel, data.ex.shape[1] - 1)] * years
    y = data.ey[j, min(pixel, data.ey.shape[1] - 1)] * years
    return np.sqrt(x * x + floor * floor), np.sqrt(y * y + floor * floor)


def screen_pixels(data: Arrays, rules: Rules) -> Screened:
    """Decide for each pixel which pairs may enter a fit."""
    pairs, pixels = data.vx.shape
    days = np.floor(data.t2 - data.t1 + 0.5)  # rounded: a 16 d repeat is 16 d, whatever the seconds
    reasons, scratch = screen_single_pairs(data, rules), np.empty(pairs)
    valid = reasons != MISSING
    if rules.bins > 0:
        for pixel in range(pixels):
            _compare_groups(data, pixel, rules, reasons[pixel])
    if rules.direction == DIRECTIONS["always"]:
        for pixel in range(pixels):
            _mark_directions(data.vx[:, pixel] + 1j * data.vy[:, pixel], days, rules, reasons[pixel])
    longest = np.full(pixels, rules.days if rules.limit == _LIMIT_CODES["days"] else np.inf)
    if rules.limit == _LIMIT_CODES["itslive"]:
        for pixel in range(pixels):
            longest[pixel] = _apply_itslive_limit(data, pixel, rules.excluded.size, reasons[pixel], scratch)
    elif np.isfinite(longest).any():
        reasons |= (valid & (days > longest[:, None])) * np.uint8(LONG_BASELINE)
    return Screened(reasons, valid.sum(axis=1), (reasons == 0).sum(axis=1), longest, rules.floor)


def gather(data: Arrays, pixel: int, rules: Rules, reasons: Any, scratch: Any = None) -> tuple[int, int, float]:
    """Screen one pixel, and write why each pair is left out to `reasons`. `scratch` is unused.

    Returns the number of valid pairs, the number that may enter, and the longest baseline allowed [day].
    """
    vx, vy, ex, ey = (a.take([pixel], axis=1, mode="wrap") for a in (data.vx, data.vy, data.ex, data.ey))
    screened = screen_pixels(data._replace(vx=vx, vy=vy, ex=ex, ey=ey), rules)
    reasons[:] = screened.reasons[0]
    return int(screened.valid[0]), int(screened.entered[0]), float(screened.longest[0])


def screen_single_pairs(data: Arrays, rules: Rules) -> NDArray[np.uint8]:
    """Return the screening bits (pixels, pairs) that need no comparison of pairs: missing, excluded or too fast."""
    with np.errstate(over="ignore", invalid="ignore"):
        valid = np.isfinite(data.vx) & np.isfinite(data.vy)
        valid &= np.isfinite(data.ex * data.ey) & (data.ex > 0) & (data.ey > 0)
        reasons = rules.excluded[data.group][:, None] * np.uint8(SENSOR)
        if rules.fastest < np.inf:
            reasons = reasons | (np.hypot(data.vx, data.vy) > np.float64(rules.fastest)) * np.uint8(TOO_FAST)
    return np.ascontiguousarray(np.where(valid, reasons, np.uint8(MISSING)).T)


def _mark_directions(velocity: NDArray[Any], days: NDArray[Any], rules: Rules, reasons: NDArray[np.uint8]) -> None:
    """Mark a pixel's pairs whose direction deviates from that of the shortest pairs that clearly show motion."""
    cosine, long, min_pairs, certainty = rules.cosine, rules.long, rules.min_pairs, rules.certainty
    for limit in (*REFERENCE_DAYS, long):
        short = velocity[(reasons == 0) & (days <= min(limit, long))]
        if short.size < min_pairs or not (flow := complex(np.median(short.real), np.median(short.imag))):
            continue
        along = (short / flow).real
        if certainty * MEDIAN_ERROR * np.median(np.abs(along - np.median(along))) < np.sqrt(short.size):
            with np.errstate(invalid="ignore"):
                turned = velocity / flow
            reasons[(reasons != MISSING) & ~(turned.real > cosine * np.abs(turned))] |= DIRECTION
            return


@njit(**JIT)
def _mad(values: Any, count: Any, centre: Any) -> Any:
    """Return the median absolute deviation; overwrites the values."""
    for k in range(count):
        values[k] = abs(values[k] - centre)
    return median(values, count)


@njit(**JIT)
def _apply_itslive_limit(data: Arrays, pixel: Any, n_groups: Any, reasons: Any, scratch: Any) -> Any:
    """Mark the pairs beyond dt_max of the ITS_LIVE composites, and return the longest dt_max of any group."""
    t1, t2, vx, vy, group = data.t1, data.t2, data.vx, data.vy, data.group
    flow_x, flow_y = 0.0, 0.0
    for component in range(2):
        for max_days in _BASELINE_EDGES_DAYS[1:]:
            count = 0
            for j in range(t1.size):
                if reasons[j] & ~TOO_FAST == 0 and t2[j] - t1[j] <= max_days:
                    scratch[count] = vx[j, pixel] if component == 0 else vy[j, pixel]
                    count += 1
            if count >= _MIN_PAIRS_FOR_DIRECTION:
                break
        if count == 0:
            return np.inf
        if component == 0:
            flow_x = median(scratch, count)
        else:
            flow_y = median(scratch, count)
    speed = np.hypot(flow_x, flow_y)
    if speed <= _MIN_SPEED_M_YR:
        return np.inf
    low, high, size = np.empty(6), np.empty(6), np.empty(6, np.int64)
    longest = 0.0
    for g in range(n_groups):
        reference = -1
        for b in range(6):
            count = 0
            for j in range(t1.size):
                if (
                    group[j] == g
                    and reasons[j] & ~TOO_FAST == 0
                    and _BASELINE_EDGES_DAYS[b] <= t2[j] - t1[j] < _BASELINE_EDGES_DAYS[b + 1]
                ):
                    scratch[count] = (vx[j, pixel] * flow_x + vy[j, pixel] * flow_y) / speed
                    count += 1
            size[b] = count
            if count > 0:
                centre = median_of_copy(scratch, count)
                half_width = _HALF_WIDTH_MADS * _mad(scratch, count, centre)
                low[b], high[b] = centre - half_width, centre + half_width
                if reference < 0 and count >= _MIN_PAIRS_IN_REFERENCE:
                    reference = b
        for b in range(6):
            if reference < 0 and size[b] > 0 and high[b] != 0.0:
                reference = b
        limit = np.inf
        for b in range(5, -1, -1):
            if reference >= 0 and size[b] > 0 and (low[b] > high[reference] or high[b] < low[reference]):
                limit = _BASELINE_EDGES_DAYS[b]
        if size.sum() > 0:
            longest = max(longest, limit)
        for j in range(t1.size):
            if group[j] == g and t2[j] - t1[j] > limit and not reasons[j] & MISSING:
                reasons[j] |= LONG_BASELINE
    return longest


@njit(**JIT)
def _compare_groups(data: Arrays, pixel: Any, rules: Rules, reasons: Any) -> Any:
    """Mark the groups whose mean velocities in common bins of 73 d are slower than those of Sentinel-2."""
    t1, t2, vx, vy, group = data.t1, data.t2, data.vx, data.vy, data.group
    reference, bins, n_groups = rules.reference, rules.bins, rules.excluded.size
    mean = np.zeros((n_groups, 2))
    for j in range(t1.size):
        if reasons[j] == 0 and t2[j] - t1[j] <= _SENSOR_MAX_BASELINE_DAYS:
            mean[group[j], 0] += vx[j, pixel]
            mean[group[j], 1] += vy[j, pixel]
    along, counts = np.zeros((n_groups, bins)), np.zeros((n_groups, bins))
    for j in range(t1.size):
        if reasons[j] == 0 and t2[j] - t1[j] <= _SENSOR_MAX_BASELINE_DAYS:
            g, b = group[j], int(np.floor((0.5 * (t1[j] + t2[j]) - rules.first) / _BIN_DAYS))
            length = np.hypot(mean[g, 0], mean[g, 1])
            if 0 <= b < bins and length > 0.0:
                along[g, b] += (vx[j, pixel] * mean[g, 0] + vy[j, pixel] * mean[g, 1]) / length
                counts[g, b] += 1
    for g in range(n_groups):
        # Differences within a bin keep a sensor that saw other seasons or years from seeming slower.
        n_common, total, sum_squares = 0, 0.0, 0.0
        for b in range(bins):
            if counts[g, b] >= _MIN_PAIRS_PER_BIN and counts[reference, b] >= _MIN_PAIRS_PER_BIN:
                difference = along[g, b] / counts[g, b] - along[reference, b] / counts[reference, b]
                n_common += 1
                total += difference
                sum_squares += difference * difference
        if g == reference or n_common <= _TOO_FEW_BINS:
            continue
        mean_difference = total / n_common
        error = np.sqrt(max(sum_squares / n_common - mean_difference * mean_difference, 0.0) / (n_common - 1))
        if mean_difference + _SENSOR_SIGMAS * error < 0.0:
            for j in range(t1.size):
                if group[j] == g and not reasons[j] & MISSING:
                    reasons[j] |= SENSOR
