"""Screening: which pairs of a pixel may enter an inversion, and why the others may not.

Two images far apart in time decorrelate. Their matches cluster near zero displacement, and as the formal error of a
velocity falls with the baseline, the worst pairs claim the smallest errors. Where they are the majority, robust weights
do not help, because they agree with each other. So each pixel is tested: did its long pairs move significantly less
than its short pairs on the same days? Pairs are left out only where they did.

Every estimator begins with `screen_pixels`, which marks pairs and deletes nothing. Each test is a compiled function of
its own, so a run compiles only the tests that it needs.
"""

from typing import Any, NamedTuple, cast

import numpy as np
from numpy.typing import NDArray

from ..core._jit.cache import njit
from ..core._statistics import MAD_TO_SIGMA
from ..core.grid import YEAR_DAYS
from ..errors import ParameterError
from ._numerics.median import make_full, median, median_of_copy
from ._numerics.structs import JIT
from ._observations import DIRECTIONS, Arrays, Observations, Screening
from ._pairs import GROUPS

MISSING = 1
"""The pair has no velocity, or no positive error."""
LONG_BASELINE = 2
"""The baseline is longer than the surface of this pixel stays correlated."""
DIRECTION = 4
"""The vector points in another direction than those of the short pairs."""
SENSOR = 8
"""The satellite group is excluded, by name or because it is slower than Sentinel-2 here."""
TOO_FAST = 16
"""The speed exceeds that of any glacier."""
RANDOM_MATCH = 32
"""One image shows open water, or another surface on which all matches are random."""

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
SEEN = 0.1
"""Minimum fraction of a long pair's days that short pairs must cover for the long pair to be tested."""
MIN_LONG_PAIRS = 3
"""Long pairs from which a pixel is tested. A few that are stuck bend a series as much as many do."""
MEDIAN_ERROR = 1.2533 * MAD_TO_SIGMA
"""Standard error of a median, in units of MAD / sqrt(n): sqrt(pi / 2) times sigma / MAD of a normal distribution."""

# The rules of the ITS_LIVE composites, in their own constants.
_BASELINE_EDGES_DAYS = (0.0, 16.0, 32.0, 64.0, 128.0, 256.0, np.inf)
_MIN_PAIRS_FOR_DIRECTION = 50
_MIN_PAIRS_IN_REFERENCE = 49  # not 50: ITS_LIVE counts one too many in the reference bin
_MIN_SPEED_M_YR = 50.0  # median speed up to which no baseline is too long
_HALF_WIDTH_MADS = 0.67 * MAD_TO_SIGMA
REFERENCE_GROUP = "S2A_S2B"
"""Satellite group with which ITS_LIVE compares the others."""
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
    valid_names = {*GROUPS.values(), *groups} - {""}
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
    """Index of each pair's two images, equal for pairs that overlapping tiles repeat; empty if none is repeated."""
    reference: int
    """Group with which the others are compared; -1 = none."""
    first: float
    """Start of the first time bin of that comparison [day]."""
    bins: int
    """Number of its time bins."""


class Screened(NamedTuple):
    """The result of screening N pairs at P pixels."""

    reasons: NDArray[np.uint8]
    """(P, N) bits of `MEANINGS`; 0 = may enter."""
    valid: NDArray[np.int64]
    """(P,) number of pairs with a velocity and an error."""
    entered: NDArray[np.int64]
    """(P,) number of valid pairs that may enter."""
    longest: NDArray[np.float64]
    """(P,) longest baseline that may enter [day, inf = any]."""
    floor: float
    """`Screening.floor` [m]."""


def rules_of(screening: Screening | None, observations: Observations) -> Rules:
    """Convert a `Screening` to the `Rules` of `screen_pixels`; None lets all pairs enter."""
    screening = NOTHING if screening is None else screening
    check_groups(screening, observations.groups)
    limit = "none" if screening.dt_max is None else screening.dt_max if isinstance(screening.dt_max, str) else "days"
    days = {"auto": screening.long, "days": screening.dt_max}.get(limit, np.inf)
    # A pair of images that overlapping tiles repeat counts once.
    _, image_pair = np.unique(observations.image1 * observations.images + observations.image2, return_inverse=True)
    repeated = image_pair.size > 0 and image_pair.max() + 1 < image_pair.size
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
        (image_pair if repeated else image_pair[:0]).astype(np.int64),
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
    """Decide for each pixel which pairs may enter."""
    pairs, pixels = data.vx.shape
    days = np.floor(data.t2 - data.t1 + 0.5)  # rounded: a 16 d repeat is 16 d, whatever the seconds
    reasons, scratch = screen_single_pairs(data, rules), np.empty(pairs)
    valid = reasons != MISSING
    if rules.bins > 0:
        for pixel in range(pixels):
            _compare_groups(data, pixel, rules, reasons[pixel])
    decorrelated, flow = np.zeros(pixels, np.bool_), np.zeros((pixels, 2))
    always, where_decorrelated = (rules.direction == DIRECTIONS[name] for name in ("always", "decorrelated"))
    auto, is_long = rules.limit == _LIMIT_CODES["auto"], days > rules.long
    tested = always or ((auto or where_decorrelated) and is_long.sum() >= MIN_LONG_PAIRS)
    if tested:
        test_pixels = np.flatnonzero(always | (valid[:, is_long].sum(axis=1) >= MIN_LONG_PAIRS))
        _find_decorrelated(data, days, rules, reasons, test_pixels, (decorrelated, flow))
    longest = np.where(
        decorrelated if auto else np.full(pixels, rules.limit == _LIMIT_CODES["days"]), rules.days, np.inf
    )
    if rules.limit == _LIMIT_CODES["itslive"]:
        for pixel in range(pixels):
            longest[pixel] = _apply_itslive_limit(data, pixel, rules.excluded.size, reasons[pixel], scratch)
    elif np.isfinite(longest).any():
        reasons |= (valid & (days > longest[:, None])) * np.uint8(LONG_BASELINE)
    if tested and (always or where_decorrelated):
        _mark_directions(data, flow * (decorrelated | always)[:, None], rules.cosine, reasons)
    return Screened(reasons, valid.sum(axis=1), (reasons == 0).sum(axis=1), longest, rules.floor)


def gather(data: Arrays, pixel: int, rules: Rules, reasons: Any, scratch: Any = None) -> tuple[int, int, float]:
    """Screen one pixel: fill `reasons` (N,) and return `valid`, `entered`, `longest`. `scratch` is unused."""
    vx, vy, ex, ey = (a.take([pixel], axis=1, mode="wrap") for a in (data.vx, data.vy, data.ex, data.ey))
    screened = screen_pixels(data._replace(vx=vx, vy=vy, ex=ex, ey=ey), rules)
    reasons[:] = screened.reasons[0]
    return int(screened.valid[0]), int(screened.entered[0]), float(screened.longest[0])


def screen_single_pairs(data: Arrays, rules: Rules) -> NDArray[np.uint8]:
    """Return the reasons (P, N) that follow from each pair alone."""
    with np.errstate(over="ignore", invalid="ignore"):
        valid = np.isfinite(data.vx) & np.isfinite(data.vy)
        valid &= np.isfinite(data.ex * data.ey) & (data.ex > 0) & (data.ey > 0)
        reasons = rules.excluded[data.group][:, None] * np.uint8(SENSOR)
        if rules.fastest < np.inf:
            reasons = reasons | (np.hypot(data.vx, data.vy) > np.float64(rules.fastest)) * np.uint8(TOO_FAST)
    return np.ascontiguousarray(np.where(valid, reasons, np.uint8(MISSING)).T)


@njit(**JIT)
def _mark_directions(data: Arrays, flow: Any, cosine: Any, reasons: Any) -> Any:
    """Mark the pairs that deviate from the flow direction (P, 2), at pixels where it is not zero."""
    for pixel in range(flow.shape[0]):
        flow_x, flow_y = flow[pixel, 0], flow[pixel, 1]
        length = np.hypot(flow_x, flow_y)
        if not length > 0.0:
            continue
        for j in range(data.t1.size):
            x, y = data.vx[j, pixel], data.vy[j, pixel]
            if reasons[pixel, j] != MISSING and not x * flow_x + y * flow_y > cosine * length * np.hypot(x, y):
                reasons[pixel, j] |= DIRECTION


@njit(**JIT)
def _find_decorrelated(data: Arrays, baselines: Any, rules: Rules, reasons: Any, test_pixels: Any, out: Any) -> Any:
    """Run `_test_decorrelation` at `test_pixels`, on the pairs that are not yet left out."""
    (decorrelated, flow), size, image_pair = out, baselines.size, rules.witness
    # Velocity, baseline, image pair and first day, contiguous in memory.
    x, y, days, scratch = make_full(size, 0.0), make_full(size, 0.0), make_full(size, 0.0), make_full(size, 0.0)
    pair_ids, first_day = make_full(size, 0), make_full(size, 0)
    for pixel in test_pixels:
        count = 0
        for j in range(size):
            if reasons[pixel, j] == 0:
                x[count], y[count], days[count] = data.vx[j, pixel], data.vy[j, pixel], baselines[j]
                pair_ids[count] = image_pair[j] if image_pair.size else -1
                first_day[count] = np.int64(np.floor(data.t1[j]))
                count += 1
        pairs = x[:count], y[:count], days[:count], pair_ids[:count], first_day[:count]
        decorrelated[pixel], flow[pixel, 0], flow[pixel, 1] = _test_decorrelation(pairs, rules, scratch)


@njit(**JIT)
def _test_decorrelation(pairs: Any, rules: Rules, scratch: Any) -> Any:
    """Return whether the long pairs are too slow, and the flow of the short pairs (0, 0 = unknown)."""
    long, min_pairs = rules.long, rules.min_pairs
    for k in range(len(REFERENCE_DAYS) + 1):
        max_days = long if k == len(REFERENCE_DAYS) else min(REFERENCE_DAYS[k], long)
        flow_x, count, n_distinct = _median_along(pairs, (1.0, 0.0), (0.0, max_days), scratch)
        if n_distinct < min_pairs:
            continue
        flow_y, _, _ = _median_along(pairs, (0.0, 1.0), (0.0, max_days), scratch)
        length = np.hypot(flow_x, flow_y)
        if not length > 0.0:
            continue
        flow = (flow_x / length, flow_y / length)
        short_speed, _, _ = _median_along(pairs, flow, (0.0, max_days), scratch)
        short_error = _median_error(scratch, count, short_speed, n_distinct)
        if not length > rules.certainty * short_error:
            continue
        long_speed, count, n_distinct = _median_along(pairs, flow, (long, np.inf), scratch)
        if n_distinct < MIN_LONG_PAIRS or not long_speed < rules.slowdown * short_speed:
            return False, flow_x, flow_y
        long_error = _median_error(scratch, count, long_speed, n_distinct)
        slower = short_speed - long_speed > rules.contrast * np.sqrt(
            short_error * short_error + long_error * long_error
        )
        return slower and _test_same_interval(pairs, flow, (max_days, short_speed), rules, scratch), flow_x, flow_y
    return False, 0.0, 0.0


@njit(**JIT)
def _test_same_interval(pairs: Any, flow: Any, short: Any, rules: Rules, scratch: Any) -> Any:
    """Return whether long pairs moved less than the short pairs within their interval.

    Ice does not flow backwards on the days that short pairs miss, so their displacement is a lower bound for a long
    pair. Short pairs that cover only summers, or only fast years, thus do not count against winters and other years.

    `short` holds the longest baseline and the median speed of the short pairs. Their velocities are clipped to between
    0 and twice that speed, so that outliers pull up as much as down.
    """
    x, y, days, pair_ids, first_day = pairs
    max_days, short_speed = short
    first, last = first_day[0], first_day[0]
    for j in range(first_day.size):
        first, last = min(first, first_day[j]), max(last, first_day[j] + np.int64(days[j]))
    # Per day, first the change in the number of short pairs and in the sum of their speeds; then, in place, the
    # cumulative number of covered days and the distance moved on them.
    coverage, distance = make_full(last - first + 1, 0.0), make_full(last - first + 1, 0.0)
    for j in range(first_day.size):
        if 0.0 < days[j] <= max_days:
            speed = min(max(flow[0] * x[j] + flow[1] * y[j], 0.0), 2.0 * short_speed)
            start = first_day[j] - first
            stop = start + np.int64(days[j])
            coverage[start] += 1.0
            coverage[stop] -= 1.0
            distance[start] += speed
            distance[stop] -= speed
    n_covering, speed_sum, days_covered, distance_sum = 0.0, 0.0, 0.0, 0.0
    for day in range(coverage.size):
        n_covering += coverage[day]
        speed_sum += distance[day]
        coverage[day], distance[day] = days_covered, distance_sum
        if n_covering > 0.5:
            days_covered += 1.0
            distance_sum += speed_sum / n_covering
    count, n_distinct = 0, 0
    if pair_ids.size and pair_ids[0] >= 0:
        for j in range(pair_ids.size):
            scratch[pair_ids[j]] = 0.0
    # `scratch` first marks the distinct pairs, and then holds each long pair's excess over its lower bound.
    for sweep in range(2):
        for j in range(first_day.size):
            start = first_day[j] - first
            stop = start + np.int64(days[j])
            if days[j] <= rules.long or coverage[stop] - coverage[start] < SEEN * days[j]:
                continue
            if sweep == 0:
                n_distinct += pair_ids[j] < 0 or scratch[pair_ids[j]] == 0.0
                if pair_ids[j] >= 0:
                    scratch[pair_ids[j]] = 1.0
            else:
                min_speed = (distance[stop] - distance[start]) / days[j]
                scratch[count] = flow[0] * x[j] + flow[1] * y[j] - rules.slowdown * min_speed
                count += 1
    if n_distinct < MIN_LONG_PAIRS:
        return False
    excess = median_of_copy(scratch, count)
    return excess < -rules.contrast * _median_error(scratch, count, excess, n_distinct)


@njit(**JIT)
def _median_along(pairs: Any, direction: Any, span: Any, scratch: Any) -> Any:
    """Return the median velocity along a direction of the pairs with span[0] < baseline <= span[1].

    Also returns the number of these pairs and of distinct image pairs. Their velocities are left in `scratch`.
    """
    x, y, days, pair_ids, _ = pairs
    count, n_distinct = 0, 0
    if pair_ids.size and pair_ids[0] >= 0:
        for j in range(pair_ids.size):
            scratch[pair_ids[j]] = 0.0
        for j in range(pair_ids.size):
            if span[0] < days[j] <= span[1]:
                n_distinct += scratch[pair_ids[j]] == 0.0
                scratch[pair_ids[j]] = 1.0
    for j in range(x.size):
        if span[0] < days[j] <= span[1]:
            scratch[count] = direction[0] * x[j] + direction[1] * y[j]
            count += 1
    if n_distinct == 0:
        n_distinct = count
    return median_of_copy(scratch, count), count, n_distinct


@njit(**JIT)
def _median_error(values: Any, count: Any, centre: Any, n_distinct: Any) -> Any:
    """Return the standard error of a median; overwrites the values."""
    return MEDIAN_ERROR * _mad(values, count, centre) / np.sqrt(n_distinct)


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
