"""Screening: which pairs of a pixel may enter an inversion, and why the others may not.

Two images far apart in time no longer look alike. What is matched then lies near zero displacement, and as the formal
error of a velocity falls with the baseline, the worst pairs claim the smallest errors. Where they are the majority no
robust weight helps: they agree with each other. So every pixel is asked whether its long pairs moved less, beyond
doubt, than its short ones did within the same days; only where they did, pairs are left out.

Every estimator begins with `screen_pixels`, which marks pairs and deletes nothing. Each test is a compiled function of
its own, so a run compiles only those that its rules and its pairs call for.
"""

from typing import Any, NamedTuple, cast

import numpy as np
from numpy.typing import NDArray

from ..core._jit.cache import njit
from ..core.grid import YEAR_DAYS
from ..errors import ParameterError
from ._numerics.median import filled, median, median_of_copy
from ._numerics.structs import JIT
from ._observations import DIRECTIONS, Arrays, Observations, Screening
from ._pairs import GROUPS

MISSING = 1
"""No velocity, or no positive error."""
LONG_BASELINE = 2
"""Longer than the baselines over which the surface of this pixel stays recognisable."""
DIRECTION = 4
"""Flows elsewhere than the short pairs."""
SENSOR = 8
"""Its satellite group is excluded, by name or because it is slower than Sentinel-2 here."""
TOO_FAST = 16
"""Faster than any glacier."""
RANDOM_MATCH = 32
"""One of its images shows open water, or anything else on which all matches are random."""

MEANINGS: dict[int, str] = {
    MISSING: "no_velocity_or_error",
    LONG_BASELINE: "baseline_too_long",
    DIRECTION: "direction_off",
    SENSOR: "satellite_group_excluded",
    TOO_FAST: "too_fast",
    RANDOM_MATCH: "random_match_as_on_water",
}
"""What the bits of `reasons` mean; 0 = the pair may enter."""

REFERENCE_DAYS = (16.0, 32.0, 64.0, 128.0)
"""Longest baselines of the short pairs that are tried as the reference, before `Screening.long` [day]: repeat cycles of
Landsat and their doubles, as in ITS_LIVE."""
SEEN = 0.1
"""Share of its days that short pairs must have seen of a long pair to say whether it moved too little."""
MEDIAN_ERROR = 1.2533 * 1.4826
"""Standard error of a median in MAD / sqrt(n): sqrt(pi / 2), and sigma over MAD, of a normal law."""

# The rules of the ITS_LIVE composites, in their own constants.
_EDGES = (0.0, 16.0, 32.0, 64.0, 128.0, 256.0, np.inf)
_ENOUGH, _REFERENCE = 50, 49  # pairs for the flow direction; for the reference bin, whose counter is one too high there
_SLOWEST = 50.0  # [meter/year] median speed up to which no baseline is too long
_SPREAD = 0.67 * 1.4826
REFERENCE_GROUP = "S2A_S2B"
"""Satellites against which ITS_LIVE judges the others."""
_BIN_DAYS, _BIN_PAIRS, _BINS, _SENSOR_DAYS, _SENSOR_ERRORS = 73.0, 3, 3, 64.0, 3.0

_LIMITS = {"none": 0, "days": 1, "auto": 2, "itslive": 3}


NOTHING = Screening(dt_max=None, direction="never")
"""Lets all pairs enter."""
ITS_LIVE = Screening(dt_max="itslive", direction="never", fastest=20_000.0)
"""The screening of the ITS_LIVE composites; they compare groups on narrow glaciers only."""


def check_groups(screening: Screening | None, groups: tuple[str, ...]) -> None:
    """A group misspelt would exclude nothing, so a name that no pair can have is an error.

    Raises
    ------
    ParameterError
        An excluded group is neither among those of the pairs nor one of ITS_LIVE.
    """
    known = {*GROUPS.values(), *groups} - {""}
    if screening is not None and not known.issuperset(screening.exclude):
        rule = f"must name groups among {', '.join(sorted(known))}"
        raise ParameterError("Screening.exclude", rule=rule, value=screening.exclude)


class Rules(NamedTuple):
    """A `Screening` as compiled code reads it, for the pairs of one set of observations."""

    limit: int
    """A value of `_LIMITS`."""
    days: float
    """Longest baseline that the limit leaves."""
    direction: int
    """A value of `DIRECTIONS`."""
    cosine: float
    """Of the largest angle to the flow."""
    floor: float
    fastest: float
    long: float
    min_pairs: float
    slowdown: float
    contrast: float
    certainty: float
    excluded: NDArray[np.bool_]
    """Whether each group is."""
    witness: NDArray[np.int64]
    """Number of the pair of images of every pair; empty where none is repeated, and nobody needs to be counted."""
    reference: int
    """Group to compare the others with (-1: none), in so many bins of time from the first day on."""
    first: float
    bins: int


class Screened(NamedTuple):
    """Which of N pairs may enter at P pixels."""

    reasons: NDArray[np.uint8]
    """(P, N) bits of `MEANINGS`; 0 = may enter."""
    valid: NDArray[np.int64]
    """(P,) pairs with a velocity and an error."""
    entered: NDArray[np.int64]
    """(P,) those of them that may enter."""
    longest: NDArray[np.float64]
    """(P,) longest baseline let in [day, inf = any]."""
    floor: float
    """As in `Screening`."""


def rules_of(screening: Screening | None, observations: Observations) -> Rules:
    """What `screen_pixels` is told; None lets all pairs enter."""
    s, o = NOTHING if screening is None else screening, observations
    check_groups(s, o.groups)
    limit = "none" if s.dt_max is None else s.dt_max if isinstance(s.dt_max, str) else "days"
    days = {"auto": s.long, "days": s.dt_max}.get(limit, np.inf)
    # A pair of images that overlapping tiles repeat is one witness.
    _, witness = np.unique(o.image1 * o.images + o.image2, return_inverse=True)
    repeated = witness.size > 0 and witness.max() + 1 < witness.size
    reference = o.groups.index(REFERENCE_GROUP) if s.compare_groups and REFERENCE_GROUP in o.groups else -1
    first, bins = 0.0, 0
    if reference >= 0 and (o.group == reference).any():
        mine = o.group == reference
        first = float(np.floor(o.t1[mine].min()))
        bins = int((np.ceil(o.t2[mine].max()) - first) // _BIN_DAYS)
    return Rules(
        _LIMITS[limit],
        float(cast(float, days)),
        DIRECTIONS[s.direction],
        float(np.cos(np.deg2rad(s.angle))),
        float(s.floor),
        np.inf if s.fastest is None else float(s.fastest),
        float(s.long),
        float(s.min_pairs),
        float(s.slowdown),
        float(s.contrast),
        float(s.certainty),
        np.isin(np.array(o.groups), s.exclude),
        (witness if repeated else witness[:0]).astype(np.int64),
        reference,
        first,
        bins,
    )


@njit(**JIT)
def displacement_sigma(data: Arrays, rules: Rules | Screened, j: Any, pixel: Any) -> Any:
    """1-sigma of the displacement of pair j along x and y [m], with the floor."""
    years, floor = (data.t2[j] - data.t1[j]) / YEAR_DAYS, rules.floor
    x = data.ex[j, min(pixel, data.ex.shape[1] - 1)] * years
    y = data.ey[j, min(pixel, data.ey.shape[1] - 1)] * years
    return np.sqrt(x * x + floor * floor), np.sqrt(y * y + floor * floor)


def screen_pixels(data: Arrays, rules: Rules) -> Screened:
    """Which pairs may enter, pixel by pixel."""
    pairs, pixels = data.vx.shape
    days = np.floor(data.t2 - data.t1 + 0.5)  # whole: a repeat cycle of 16 d is one, whatever the seconds
    reasons, scratch = reasons_alone(data, rules), np.empty(pairs)
    valid = reasons != MISSING
    if rules.bins > 0:
        for pixel in range(pixels):
            _compare_groups(data, pixel, rules, reasons[pixel])
    stuck, flow = np.zeros(pixels, np.bool_), np.zeros((pixels, 2))
    always, where_stuck = (rules.direction == DIRECTIONS[name] for name in ("always", "decorrelated"))
    auto, far = rules.limit == _LIMITS["auto"], days > rules.long
    tested = always or ((auto or where_stuck) and far.sum() >= rules.min_pairs)
    if tested:
        asked = np.flatnonzero(always | (valid[:, far].sum(axis=1) >= rules.min_pairs))
        _find_stuck(data, days, rules, reasons, asked, (stuck, flow))
    longest = np.where(stuck if auto else np.full(pixels, rules.limit == _LIMITS["days"]), rules.days, np.inf)
    if rules.limit == _LIMITS["itslive"]:
        for pixel in range(pixels):
            longest[pixel] = _itslive(data, pixel, rules.excluded.size, reasons[pixel], scratch)
    elif np.isfinite(longest).any():
        reasons |= (valid & (days > longest[:, None])) * np.uint8(LONG_BASELINE)
    if tested and (always or where_stuck):
        _mark_directions(data, flow * (stuck | always)[:, None], rules.cosine, reasons)
    return Screened(reasons, valid.sum(axis=1), (reasons == 0).sum(axis=1), longest, rules.floor)


def gather(data: Arrays, pixel: int, rules: Rules, reasons: Any, scratch: Any = None) -> tuple[int, int, float]:
    """`screen_pixels` of one pixel: fills `reasons` (N,), returns `valid`, `entered`, `longest`. Needs no `scratch`."""
    vx, vy, ex, ey = (a.take([pixel], axis=1, mode="wrap") for a in (data.vx, data.vy, data.ex, data.ey))
    found = screen_pixels(data._replace(vx=vx, vy=vy, ex=ex, ey=ey), rules)
    reasons[:] = found.reasons[0]
    return int(found.valid[0]), int(found.entered[0]), float(found.longest[0])


def reasons_alone(data: Arrays, rules: Rules) -> NDArray[np.uint8]:
    """Reasons (P, N) that need no other pair."""
    with np.errstate(over="ignore", invalid="ignore"):
        valid = np.isfinite(data.vx) & np.isfinite(data.vy)
        valid &= np.isfinite(data.ex * data.ey) & (data.ex > 0) & (data.ey > 0)
        reasons = rules.excluded[data.group][:, None] * np.uint8(SENSOR)
        if rules.fastest < np.inf:
            reasons = reasons | (np.hypot(data.vx, data.vy) > np.float64(rules.fastest)) * np.uint8(TOO_FAST)
    return np.ascontiguousarray(np.where(valid, reasons, np.uint8(MISSING)).T)


@njit(**JIT)
def _mark_directions(data: Arrays, flow: Any, cosine: Any, reasons: Any) -> Any:
    """Mark the pairs that leave the flow (P, 2), where it is not zero."""
    for pixel in range(flow.shape[0]):
        mx, my = flow[pixel, 0], flow[pixel, 1]
        length = np.hypot(mx, my)
        if not length > 0.0:
            continue
        for j in range(data.t1.size):
            x, y = data.vx[j, pixel], data.vy[j, pixel]
            if reasons[pixel, j] != MISSING and not x * mx + y * my > cosine * length * np.hypot(x, y):
                reasons[pixel, j] |= DIRECTION


@njit(**JIT)
def _find_stuck(data: Arrays, baselines: Any, rules: Rules, reasons: Any, asked: Any, out: Any) -> Any:
    """`_decorrelated` of the pairs not yet left out, at the pixels asked."""
    (stuck, flow), size, witness = out, baselines.size, rules.witness
    # Velocity, baseline, witness and first day, side by side in memory.
    x, y, days, scratch = filled(size, 0.0), filled(size, 0.0), filled(size, 0.0), filled(size, 0.0)
    who, begin = filled(size, 0), filled(size, 0)
    for pixel in asked:
        count = 0
        for j in range(size):
            if reasons[pixel, j] == 0:
                x[count], y[count], days[count] = data.vx[j, pixel], data.vy[j, pixel], baselines[j]
                who[count] = witness[j] if witness.size else -1
                begin[count] = np.int64(np.floor(data.t1[j]))
                count += 1
        pairs = x[:count], y[:count], days[:count], who[:count], begin[:count]
        stuck[pixel], flow[pixel, 0], flow[pixel, 1] = _decorrelated(pairs, rules, scratch)


@njit(**JIT)
def _decorrelated(pairs: Any, rules: Rules, scratch: Any) -> Any:
    """Whether long pairs are too slow, and the flow of the short ones (0, 0: not known)."""
    long, min_pairs = rules.long, rules.min_pairs
    for k in range(len(REFERENCE_DAYS) + 1):
        upper = long if k == len(REFERENCE_DAYS) else min(REFERENCE_DAYS[k], long)
        mx, count, witnesses = _median_of(pairs, (1.0, 0.0), (0.0, upper), scratch)
        if witnesses < min_pairs:
            continue
        my, _, _ = _median_of(pairs, (0.0, 1.0), (0.0, upper), scratch)
        length = np.hypot(mx, my)
        if not length > 0.0:
            continue
        flow = (mx / length, my / length)
        near, _, _ = _median_of(pairs, flow, (0.0, upper), scratch)
        error = _error(scratch, count, near, witnesses)
        if not length > rules.certainty * error:
            continue
        far, count, witnesses = _median_of(pairs, flow, (long, np.inf), scratch)
        if witnesses < min_pairs or not far < rules.slowdown * near:
            return False, mx, my
        far_error = _error(scratch, count, far, witnesses)
        slower = near - far > rules.contrast * np.sqrt(error * error + far_error * far_error)
        return slower and _stuck(pairs, flow, (upper, near), rules, scratch), mx, my
    return False, 0.0, 0.0


@njit(**JIT)
def _stuck(pairs: Any, flow: Any, short: Any, rules: Rules, scratch: Any) -> Any:
    """Whether long pairs moved less than the short ones did on the days that they saw of the same interval.

    Ice does not flow back on the other days, so what the short pairs saw is the least that a long one can have moved.
    Short pairs that see summers only, or years in which the glacier was fast, thus say nothing of winters and other
    years. `short`: their longest baseline and median speed, twice which a velocity counts at most, and 0 at least:
    outliers then pull up as much as down.
    """
    x, y, days, who, begin = pairs
    upper, near = short
    first, last = begin[0], begin[0]
    for j in range(begin.size):
        first, last = min(first, begin[j]), max(last, begin[j] + np.int64(days[j]))
    # By day: pairs that see it and the sum of their speeds, then the days seen and the way moved on them up to it.
    seen, way = filled(last - first + 1, 0.0), filled(last - first + 1, 0.0)
    for j in range(begin.size):
        if 0.0 < days[j] <= upper:
            speed = min(max(flow[0] * x[j] + flow[1] * y[j], 0.0), 2.0 * near)
            start = begin[j] - first
            stop = start + np.int64(days[j])
            seen[start] += 1.0
            seen[stop] -= 1.0
            way[start] += speed
            way[stop] -= speed
    number, total, days_seen, moved = 0.0, 0.0, 0.0, 0.0
    for day in range(seen.size):
        number += seen[day]
        total += way[day]
        seen[day], way[day] = days_seen, moved
        if number > 0.5:
            days_seen += 1.0
            moved += total / number
    count, witnesses = 0, 0
    if who.size and who[0] >= 0:
        for j in range(who.size):
            scratch[who[j]] = 0.0
    for turn in range(2):
        for j in range(begin.size):
            start = begin[j] - first
            stop = start + np.int64(days[j])
            if days[j] <= rules.long or seen[stop] - seen[start] < SEEN * days[j]:
                continue
            if turn == 0:
                witnesses += who[j] < 0 or scratch[who[j]] == 0.0
                if who[j] >= 0:
                    scratch[who[j]] = 1.0
            else:
                least = (way[stop] - way[start]) / days[j]
                scratch[count] = flow[0] * x[j] + flow[1] * y[j] - rules.slowdown * least
                count += 1
    if witnesses < rules.min_pairs:
        return False
    excess = median_of_copy(scratch, count)
    return excess < -rules.contrast * _error(scratch, count, excess, witnesses)


@njit(**JIT)
def _median_of(pairs: Any, along: Any, span: Any, scratch: Any) -> Any:
    """Median velocity along a direction of the pairs with span[0] < baseline <= span[1], which it leaves in `scratch`;
    their number, and of how many different image pairs they are."""
    x, y, days, who, _ = pairs
    count, witnesses = 0, 0
    if who.size and who[0] >= 0:
        for j in range(who.size):
            scratch[who[j]] = 0.0
        for j in range(who.size):
            if span[0] < days[j] <= span[1]:
                witnesses += scratch[who[j]] == 0.0
                scratch[who[j]] = 1.0
    for j in range(x.size):
        if span[0] < days[j] <= span[1]:
            scratch[count] = along[0] * x[j] + along[1] * y[j]
            count += 1
    if witnesses == 0:
        witnesses = count
    return median_of_copy(scratch, count), count, witnesses


@njit(**JIT)
def _error(values: Any, count: Any, middle: Any, witnesses: Any) -> Any:
    """Standard error of a median; overwrites the values."""
    return MEDIAN_ERROR * _deviation(values, count, middle) / np.sqrt(witnesses)


@njit(**JIT)
def _deviation(values: Any, count: Any, middle: Any) -> Any:
    """Median absolute deviation; overwrites the values."""
    for k in range(count):
        values[k] = abs(values[k] - middle)
    return median(values, count)


@njit(**JIT)
def _itslive(data: Arrays, pixel: Any, groups: Any, reasons: Any, scratch: Any) -> Any:
    """dt_max of the ITS_LIVE composites: marks pairs, and returns the longest limit of the groups."""
    t1, t2, vx, vy, group = data.t1, data.t2, data.vx, data.vy, data.group
    mx, my = 0.0, 0.0
    for component in range(2):
        for upper in _EDGES[1:]:
            count = 0
            for j in range(t1.size):
                if reasons[j] & ~TOO_FAST == 0 and t2[j] - t1[j] <= upper:
                    scratch[count] = vx[j, pixel] if component == 0 else vy[j, pixel]
                    count += 1
            if count >= _ENOUGH:
                break
        if count == 0:
            return np.inf
        if component == 0:
            mx = median(scratch, count)
        else:
            my = median(scratch, count)
    speed = np.hypot(mx, my)
    if speed <= _SLOWEST:
        return np.inf
    low, high, size = np.empty(6), np.empty(6), np.empty(6, np.int64)
    longest = 0.0
    for g in range(groups):
        reference = -1
        for b in range(6):
            count = 0
            for j in range(t1.size):
                if group[j] == g and reasons[j] & ~TOO_FAST == 0 and _EDGES[b] <= t2[j] - t1[j] < _EDGES[b + 1]:
                    scratch[count] = (vx[j, pixel] * mx + vy[j, pixel] * my) / speed
                    count += 1
            size[b] = count
            if count > 0:
                middle = median_of_copy(scratch, count)
                half = _SPREAD * _deviation(scratch, count, middle)
                low[b], high[b] = middle - half, middle + half
                if reference < 0 and count >= _REFERENCE:
                    reference = b
        for b in range(6):
            if reference < 0 and size[b] > 0 and high[b] != 0.0:
                reference = b
        limit = np.inf
        for b in range(5, -1, -1):
            if reference >= 0 and size[b] > 0 and (low[b] > high[reference] or high[b] < low[reference]):
                limit = _EDGES[b]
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
    reference, bins, groups = rules.reference, rules.bins, rules.excluded.size
    mean = np.zeros((groups, 2))
    for j in range(t1.size):
        if reasons[j] == 0 and t2[j] - t1[j] <= _SENSOR_DAYS:
            mean[group[j], 0] += vx[j, pixel]
            mean[group[j], 1] += vy[j, pixel]
    along, counts = np.zeros((groups, bins)), np.zeros((groups, bins))
    for j in range(t1.size):
        if reasons[j] == 0 and t2[j] - t1[j] <= _SENSOR_DAYS:
            g, b = group[j], int(np.floor((0.5 * (t1[j] + t2[j]) - rules.first) / _BIN_DAYS))
            length = np.hypot(mean[g, 0], mean[g, 1])
            if 0 <= b < bins and length > 0.0:
                along[g, b] += (vx[j, pixel] * mean[g, 0] + vy[j, pixel] * mean[g, 1]) / length
                counts[g, b] += 1
    for g in range(groups):
        common, total, square = 0, 0.0, 0.0
        for b in range(bins):
            if counts[g, b] >= _BIN_PAIRS and counts[reference, b] >= _BIN_PAIRS:
                difference = along[g, b] / counts[g, b] - along[reference, b] / counts[reference, b]
                common += 1
                total += difference
                square += difference * difference
        if g == reference or common <= _BINS:
            continue
        middle = total / common
        error = np.sqrt(max(square / common - middle * middle, 0.0) / (common - 1))
        if middle + _SENSOR_ERRORS * error < 0.0:
            for j in range(t1.size):
                if group[j] == g and not reasons[j] & MISSING:
                    reasons[j] |= SENSOR
