"""The move of one DEM onto its reference, its errors, and the reasons to refuse it.

xDEM's `NuthKaab` finds the horizontal shift. It gives no errors, and a shift also where the ground determines none. So
a weighted linear fit follows at its solution: the difference is the slope times the remaining shift, plus a height,
plus a tilt if one is wanted. The scatter of that fit between regions gives the errors.
"""

import math
from dataclasses import dataclass, field
from typing import Any, NamedTuple, Protocol

import numpy as np
from numpy.typing import NDArray

from ...core._statistics import nmad
from .._dems.units import FOOT_M
from .moving import Move
from .robust import Float, estimate_covariances, find_main_cluster, find_min_spread, measure_noise, measure_scale

_BIWEIGHT = 4.685
"""Differences beyond so many sigma have no weight; on normal noise this keeps 95 % of the efficiency."""
_START_PX, _REST_PX = 4.0, 0.15
"""The misalignment that differences on slopes may show before and after the fit, without counting as outliers."""
_ROUNDS = 30
_MAX_STEP_PX = 8.0
_SETTLED_PX = 0.003
_MIN_SLOPE_SPREAD, _MIN_SLOPE_CORRELATION = 0.003, 0.1
"""Slopes must vary by so much along a direction, and alike in both DEMs, to determine the shift along it."""
_MAX_ERROR_PX = 0.5
_FLAT_DEGREES = 2.0
"""Ground with a slope below this is called flat in a note."""
_INTERPOLATION_ERROR_PX = 0.01
"""Added to the error of a shift: interpolation displaces rough terrain in all regions alike."""
_ROUGH_SLOPE_SPREAD = 0.1
"""Slopes that vary by more are terrain, which two DEMs of one place must share."""
_MIN_INLIER_SHARE = 0.25
_USUAL_INLIER_SHARE = 0.75


class Differences(NamedTuple):
    """Heights of a reference and of a DEM at n places, and slopes (2, n) down and to the right [m/px].

    Attributes
    ----------
    reference, dem : (n,)
    places : (2, n)
        Rows and columns from the centre of the grid.
    slopes
        The slopes of the DEM.
    guide, smooth
        Smoothed slopes of the reference and of the DEM. The noise of `guide` is independent of that of `slopes`, so
        their product sees only terrain.
    """

    reference: Float
    dem: Float
    places: Float
    slopes: Float
    guide: Float
    smooth: Float

    @classmethod
    def of(cls, *arrays: NDArray[Any]) -> "Differences":
        """Keep the places at which both have a height and a slope."""
        is_known = np.isfinite(arrays[0] - arrays[1]) & np.isfinite(arrays[4] - arrays[5]).all(0)
        reference, dem, places, slopes, guide, smooth = (a.compress(is_known, -1).astype(np.float64) for a in arrays)
        return cls(reference, dem, places, np.where(np.isfinite(slopes), slopes, smooth), guide, smooth)

    @property
    def values(self) -> Float:
        """The reference minus the DEM [m]."""
        return self.reference - self.dem


class Comparison(Protocol):
    """A DEM and its reference."""

    def compare(self, move: Move) -> Differences:
        """Return the differences that remain after a move."""

    def search(self) -> Move:
        """Return a first guess of a large shift."""

    def run_nuth_kaab(self, move: Move) -> tuple[float, float] | None:
        """Return the further shift down and to the right that xDEM finds [px]."""


@dataclass(frozen=True)
class Rules:
    """The size of a pixel, the largest shifts [m], whether a tilt is fitted, and the fewest places of a fit."""

    pixel: float
    max_shift: float
    max_offset: float
    tilt: bool = False
    min_count: int = 100
    min_count_horizontal: int = 100
    counted: str = "pixels"


@dataclass(frozen=True)
class Fit:
    """A move with its errors; those of the shift are NaN if the ground does not determine it in both directions."""

    move: Move = field(default_factory=Move)
    errors: Move = field(default_factory=Move)
    nmad_before: float = math.nan
    nmad_after: float = math.nan
    noise: float = math.nan
    count: int = 0
    notes: tuple[str, ...] = ()


class NoFitError(Exception):
    """A DEM cannot be aligned to one reference; the message is the reason, for its note."""


class _Solution(NamedTuple):
    """The linear fit at one move; `directions` (k, 2) are those along which the DEM may shift."""

    step: Move
    differences: Differences
    weights: Float
    residuals: Float
    directions: Float
    stiffness: float
    """The response of the weighted sum of residuals to the unknowns, as a share of what the weights alone suggest."""


def fit(comparison: Comparison, rules: Rules) -> Fit:
    """Find the move of a DEM.

    Raises
    ------
    NoFitError
    """
    before = _compare(comparison, Move(), rules)
    _check_scale(before)
    min_spread = find_min_spread(before.reference, before.dem)
    has_enough = len(before.dem) >= rules.min_count_horizontal
    move = _find_start(comparison, before, rules) if has_enough else Move()
    # Directions that turn out to be undetermined are given up, the worst first.
    directions = np.eye(2) if has_enough else np.empty((0, 2))
    reasons = []
    while True:
        move, solution, is_settled = _settle(comparison, move, directions, rules, min_spread)
        errors, determined, worst_error = _estimate_errors(solution, move, rules)
        if len(determined) == len(directions):
            break
        if len(solution.directions) < len(directions):
            reasons.append(_describe_slopes(solution, rules))
        if len(determined) < len(solution.directions):
            reasons.append(
                f"the DEM differs from the reference by {nmad(solution.residuals):.1f} m on stable ground, "
                f"which leaves the shift uncertain by {worst_error * rules.pixel:.1f} m"
            )
        directions = determined
        move = Move(*(np.array(move[:2]) @ directions.T @ directions))
    inliers = solution.weights > 0
    _check_match(solution, rules)
    _check_move(move, is_settled, float(inliers.mean()), rules)
    after = solution.differences.values
    return Fit(
        move,
        errors,
        nmad_before=float(nmad(before.values)),
        nmad_after=float(nmad(after)),
        noise=measure_noise(after, min_spread),
        count=int(inliers.sum()),
        notes=_describe(solution, rules, reasons),
    )


def find_plausible(differences: NDArray[Any], slopes: NDArray[Any]) -> NDArray[np.bool_]:
    """Tell the differences that noise and a shift can explain from clouds; slopes are in metres per pixel."""
    centre, spread = find_main_cluster(differences)
    return np.asarray(np.abs(differences - centre) < _BIWEIGHT * np.hypot(spread, _START_PX * slopes))


def _compare(comparison: Comparison, move: Move, rules: Rules) -> Differences:
    differences = comparison.compare(move)
    if (count := len(differences.dem)) < rules.min_count:
        raise NoFitError(f"too little stable ground ({count} {rules.counted}, {rules.min_count} are needed)")
    return differences


def _find_start(comparison: Comparison, before: Differences, rules: Rules) -> Move:
    """Return the shift of xDEM, if it brings the DEM closer. It runs again after a shift that fills its windows."""
    move, misfit = Move(), _misfit(before)

    def accept(trial: Move) -> bool:
        nonlocal move, misfit
        moved = comparison.compare(trial)
        if len(moved.dem) < max(len(before.dem) / 4, rules.min_count) or (new_misfit := _misfit(moved)) >= misfit:
            return False
        move = trial
        misfit = new_misfit
        return True

    if (guess := comparison.search()).distance:
        accept(guess)
    for _ in range(4):
        shift = comparison.run_nuth_kaab(move)
        if shift is None or not accept(move.plus(Move(*shift))) or math.hypot(*shift) < _MAX_STEP_PX:
            break
    return move


def _misfit(differences: Differences) -> float:
    """Return a mean of the absolute differences that clouds hardly change, but slopes do, even if they are few."""
    centre, _ = find_main_cluster(differences.values)
    return float(np.log(np.abs(differences.values - centre) + 0.01).mean())


def _settle(
    comparison: Comparison, move: Move, directions: Float, rules: Rules, min_spread: float
) -> tuple[Move, _Solution, bool]:
    """Repeat the linear fit until the shift rests; return the move, the last fit, and whether it came to rest."""
    slack = 1.0
    damping = 1.0
    previous = np.zeros(2)
    for _ in range(_ROUNDS):
        solution = _solve(_compare(comparison, move, rules), directions, slack, rules, min_spread)
        step = solution.step
        if previous @ step[:2] < -0.5 * previous @ previous:  # swinging about the solution
            damping /= 2
        factor = min(damping, _MAX_STEP_PX / max(step.distance, _SETTLED_PX))
        previous = np.array(step[:2])
        move = move.plus(step._replace(down=factor * step.down, right=factor * step.right))
        if factor * step.distance < _SETTLED_PX and step.distance < _REST_PX and slack == _REST_PX:
            return move, solution, True
        if move.distance * rules.pixel > 2 * rules.max_shift + _MAX_STEP_PX * rules.pixel:
            break
        slack = min(max(2 * step.distance, _REST_PX), _START_PX)
    return move, solution, False


def _solve(differences: Differences, directions: Float, slack: float, rules: Rules, min_spread: float) -> _Solution:
    """Fit the step by reweighted least squares; `slack` is the misalignment that may remain [px]."""
    values = differences.values
    centre, spread = find_main_cluster(values, min_spread)
    steepness = np.minimum(np.hypot(*differences.guide), np.hypot(*differences.smooth))
    # A remaining shift shows most on steep slopes, which must not be rejected for it: they determine the shift.
    sigma = np.hypot(spread, slack * steepness)
    # At the rim of a cloud, one DEM has a cliff that would dominate the fit.
    mismatch = np.hypot(*(differences.guide - differences.smooth))
    is_alike = mismatch <= 5 * np.median(mismatch) + steepness
    residuals = values - centre
    for round_number in range(3):
        closeness = np.clip(1 - (residuals / (_BIWEIGHT * sigma)) ** 2, 0, None) * is_alike
        weights = (closeness / sigma) ** 2
        if (weights > 0).sum() < rules.min_count / 2:
            raise NoFitError("too little of the stable ground agrees with the reference")
        if not round_number:
            directions = _select_directions(differences, weights > 0, directions, rules)
            instruments, design = _build_design(differences, directions, rules.tilt)
        # Instrumental variables: with plain least squares, the noise of the slopes would shorten the step.
        unknowns = np.linalg.lstsq((instruments * weights) @ design.T, (instruments * weights) @ values)[0]
        residuals = values - unknowns @ design
    # With c = 1 - u^2, the biweight's influence u c^2 has the derivative c (5 c - 4).
    stiffness = float((closeness * (5 * closeness - 4) / sigma**2).sum() / weights.sum())
    step = Move(*(_to_move(differences, directions, rules.tilt) @ unknowns))
    return _Solution(step, differences, weights, residuals, directions, max(stiffness, 0.3))


def _select_directions(differences: Differences, inliers: NDArray[np.bool_], allowed: Float, rules: Rules) -> Float:
    """Return the directions (k, 2) along which the slopes vary. A uniform slope cannot tell a shift from a height."""
    if not len(allowed):
        return allowed
    covariance = np.cov(np.vstack([differences.guide[:, inliers], differences.slopes[:, inliers]]))
    # Noise varies in every direction, so only the variance that the slopes of both DEMs share counts as relief.
    shared = (covariance[:2, 2:] + covariance[2:, :2]) / 2
    variances, axes = np.linalg.eigh(allowed @ shared @ allowed.T)
    directions = axes.T @ allowed
    own = [np.diag(directions @ block @ directions.T) for block in (covariance[:2, :2], covariance[2:, 2:])]
    least = np.maximum((_MIN_SLOPE_SPREAD * rules.pixel) ** 2, _MIN_SLOPE_CORRELATION * np.sqrt(abs(own[0] * own[1])))
    return np.asarray(directions[variances > least])


def _build_design(differences: Differences, directions: Float, tilt: bool) -> tuple[Float, Float]:
    """Return instruments and design (k, n) for the unknowns: shifts along the directions, height, and tilt."""
    vertical = [np.ones((1, len(differences.dem)))]
    if tilt:
        vertical.append((differences.places - differences.places.mean(1, keepdims=True)) / _extent(differences))
    instruments, design = (np.vstack([-directions @ s, *vertical]) for s in (differences.guide, differences.slopes))
    return instruments, design


def _to_move(differences: Differences, directions: Float, tilt: bool) -> Float:
    """Return the matrix (5, k) that turns the unknowns of `_build_design` into a move."""
    count = len(directions)
    matrix = np.zeros((5, count + (3 if tilt else 1)))
    matrix[:2, :count] = directions.T
    matrix[2, count] = 1
    if tilt:
        matrix[2:, count + 1 :] = np.vstack([-differences.places.mean(1), np.eye(2)]) / _extent(differences)
    return matrix


def _extent(differences: Differences) -> float:
    return max(float(np.hypot(*differences.places.std(1))), 1.0)


def _find_covariances(solution: _Solution, tilt: bool) -> list[Float]:
    """Return covariances (5, 5) of the move, for several sizes of region, the largest first."""
    differences = solution.differences
    used = solution.weights > 0
    instruments, design = _build_design(differences, solution.directions, tilt)
    parts = (instruments * solution.weights, design, solution.residuals / solution.stiffness, differences.places)
    matrix = _to_move(differences, solution.directions, tilt)
    return [
        matrix @ covariance @ matrix.T for covariance in estimate_covariances(*(a.compress(used, -1) for a in parts))
    ]


def _estimate_errors(solution: _Solution, move: Move, rules: Rules) -> tuple[Move, Float, float]:
    """Return the errors of a move, the directions along which they are small enough, and that along the worst [px]."""
    covariances = _find_covariances(solution, rules.tilt)
    directions = solution.directions
    errors = np.sqrt(np.max([np.diag(covariance) for covariance in covariances], axis=0))
    # Errors of long range move the height, but hardly the shift, which rests on slopes that alternate.
    covariances = covariances[1:] or covariances
    errors[:2] = np.sqrt(np.max([np.diag(covariance)[:2] for covariance in covariances], axis=0))
    worst_error = math.nan
    if len(directions):
        horizontal = max((directions @ c[:2, :2] @ directions.T for c in covariances), key=np.trace)
        variances, axes = np.linalg.eigh(horizontal)
        weakest = axes[:, -1] @ directions
        worst_error = math.sqrt(abs(variances[-1]))
        # A shift of five times its error is worth removing, even if that error is large.
        if worst_error > max(_MAX_ERROR_PX, abs(float(weakest @ move[:2])) / 5):
            directions = axes[:, :-1].T @ directions
    errors[:2] = np.hypot(errors[:2], _INTERPOLATION_ERROR_PX) if len(directions) == 2 else np.nan
    # On a uniform slope, the height takes up the shift that is not known; it may well be a pixel.
    slope = np.average(solution.differences.guide, axis=1, weights=solution.weights)
    open_slope = slope - slope @ directions.T @ directions
    errors[2] = math.hypot(errors[2], *open_slope, *(_INTERPOLATION_ERROR_PX * slope))
    return Move(*map(float, errors)), directions, worst_error


def _check_scale(differences: Differences) -> None:
    scale = measure_scale(differences.reference, differences.dem)
    if scale is None or 0.8 < scale < 1.25:
        return
    reason = f"its relief is {scale:.2f} times that of the reference"
    if abs(scale * FOOT_M - 1) < 0.1:
        reason += ", so it is in feet"
    elif abs(scale / FOOT_M - 1) < 0.1:
        reason += ", so the reference is in feet"
    raise NoFitError(reason)


def _check_match(solution: _Solution, rules: Rules) -> None:
    """Refuse a DEM that shows other terrain than the reference."""
    differences = solution.differences
    inliers = solution.weights > 0
    guide, smooth = (s[:, inliers] - s[:, inliers].mean(1, keepdims=True) for s in differences[-2:])
    spreads = [math.sqrt((slopes**2).sum(0).mean()) for slopes in (guide, smooth)]
    if max(spreads) < _ROUGH_SLOPE_SPREAD * rules.pixel:
        return
    shares_slopes = (guide * smooth).sum(0).mean() > 0.4 * spreads[0] * spreads[1]
    shares_heights = solution.residuals[inliers].std() < 0.5 * differences.reference[inliers].std()
    if not (shares_slopes and shares_heights):
        raise NoFitError("its terrain does not match the reference (clouds, another place, or a very large shift)")


def _check_move(move: Move, is_settled: bool, inlier_share: float, rules: Rules) -> None:
    if (distance := move.distance * rules.pixel) > rules.max_shift:
        raise NoFitError(f"a shift of {distance:.0f} m is implausible (max_shift={rules.max_shift:.0f})")
    if not is_settled:
        raise NoFitError(f"the shift did not converge in {_ROUNDS} rounds")
    if abs(move.up) > rules.max_offset:
        limit = f"max_offset={rules.max_offset:.0f}"
        raise NoFitError(f"a vertical offset of {move.up:.0f} m is implausible ({limit}): clouds, or another unit")
    if inlier_share < _MIN_INLIER_SHARE:
        raise NoFitError(f"only {inlier_share:.0%} of the stable ground agrees with the reference")


def _describe_slopes(solution: _Solution, rules: Rules) -> str:
    """Return why the slopes determine no shift along some direction."""
    # The product of the slopes of two DEMs is free of their noise.
    products = (solution.differences.guide * solution.differences.smooth).sum(0)[solution.weights > 0]
    degrees = math.degrees(math.atan(math.sqrt(max(products.mean(), 0)) / rules.pixel))
    if degrees < _FLAT_DEGREES:
        return f"the stable ground is too flat ({degrees:.1f} degrees)"
    return f"the slopes of the stable ground ({degrees:.0f} degrees) are too uniform, or vary less than their noise"


def _describe(solution: _Solution, rules: Rules, reasons: list[str]) -> tuple[str, ...]:
    """Return what the user should know about a fit that is accepted; `reasons` are why directions were given up."""
    notes = []
    inliers = solution.weights > 0
    if len(inliers) < rules.min_count_horizontal:
        notes.append(f"vertical shift only: {len(inliers)} {rules.counted} are too few for a horizontal one")
    elif not len(solution.directions):
        notes.append(f"vertical shift only, no horizontal one: {reasons[-1]}")
    elif len(solution.directions) == 1:
        down, right = solution.directions[0]
        bearing = round(math.degrees(math.atan2(right, -down))) % 180
        notes.append(f"horizontal shift only along {bearing} degrees from north: across that, {reasons[-1]}")
    if inliers.sum() < 10 * rules.min_count:
        notes.append(f"little stable ground ({inliers.sum()} {rules.counted}): the errors may be too small")
    if inliers.mean() < _USUAL_INLIER_SHARE:
        notes.append(f"{1 - inliers.mean():.0%} of the stable ground is left out as clouds or change")
    if not rules.tilt and (rise := _measure_tilt(solution)):
        notes.append(f"tilted by {1000 * rise / rules.pixel:.2g} m/km, which tilt=True removes")
    return tuple(notes)


def _measure_tilt(solution: _Solution) -> float:
    """Return the tilt of the residuals [m/px] if it makes up a third of their variance, else 0."""
    inliers = solution.weights > 0
    places = solution.differences.places[:, inliers].T
    residuals = solution.residuals[inliers]
    places = places - places.mean(0)
    tilt = np.linalg.lstsq(places, residuals)[0]
    return math.hypot(*tilt) if inliers.sum() > 30 and (places @ tilt).var() > max(residuals.var() / 3, 1e-4) else 0.0
