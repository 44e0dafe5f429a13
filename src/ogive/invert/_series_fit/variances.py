"""The variance components of a cell's model: their priors, and their estimation from the pairs.

The marginal likelihood of a variance is highest where the sum of its equations' squared residuals, each over its
variance, equals their degrees of freedom. An equation has 1 - posterior variance / variance of these. For a pair that
is 1 - leverage, and for a term of the prior it is the effective number of parameters. So a close fit does not make
the variances collapse. Each variance has a log-normal prior, which decides where pairs are few.
"""

import math

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.median import make_full
from ...core._jit.records import Records
from .._numerics.structs import JIT, Complex, Float
from .._priors import SERIES_IMAGE_SHARE
from .classes import FULL_WEIGHT_CHI_SQUARE
from .model import (
    ACROSS,
    ALONG,
    BEND_SHARE,
    DRIFT,
    ENOUGH,
    EVENT,
    N_KINDS,
    OVERTONE,
    SLOW,
    SNOW,
    SUN,
    TREND,
    WALK,
    WAVE,
    Cell,
    Settings,
    State,
    Term,
)

_PAIR_SHARE = 1 - SERIES_IMAGE_SHARE
"""The expected share of a pair's stated variance that is its own noise."""
_ONE_IMAGE_SHARE = SERIES_IMAGE_SHARE / 2
"""The expected share of a pair's stated variance that is due to each of its two images."""
_MIN_SCALE = 1e-4
"""The smallest factor on the stated variances of pairs and images: a consistent network has no residuals at all."""

_EVENT_KAPPAS = 0.7
"""The prior 1 sigma of short-lived velocity changes, in units of speed times kappa (its relative monthly change)."""
_WALK_KAPPAS = 0.4
"""The prior 1 sigma of a monthly step of the velocity's random walk, in units of the speed times kappa."""
_TREND_FRACTION = 0.1
"""The expected 1 sigma of the trend, as a fraction of the speed per year."""
_WAVE_FRACTION = 0.3
"""The expected 1 sigma of the yearly cosine and sine, as a fraction of the speed."""
_OVERTONE_FRACTION = 0.05
"""The prior 1 sigma of the yearly cycle's higher harmonics, as a fraction of the speed. The variance is then divided by
the number of the harmonic."""
_DRIFT_FRACTION = 0.005
"""The expected 1 sigma of the drift of one kind of sensor, as a fraction of the speed."""
_SLOW_SIGMAS = 0.4
"""The prior 1 sigma of the images' autoregressive error, as a multiple of a pair's stated error."""
_SUN_RATIO = 3.5
"""The prior 1 sigma of the yearly shading error in phase with the sun, as a multiple of that of the autoregressive
error. Along the flow, shading looks like seasonal motion, so a cell cannot measure it. The autoregressive error is a
proxy, because surfaces that change from month to month also cast shadows."""
_SNOW_RATIO = 1.2
"""The prior 1 sigma of the yearly error that lags the sun by a quarter of a year, as a multiple of that of the
autoregressive error. After a correction for sunlight, it also replaces `_SUN_RATIO`."""
_ACROSS_SHARE = 0.01
"""The expected variance of the motion across the flow, over that along it."""

_LOG_SIGMAS = (1.0, 2.0, 1.5, 1.0, 2.5, 2.0, 3.0)
"""The prior 1 sigma of the logarithm of each variance component, in the order from `EVENT` to `DRIFT`."""
_SCALE_LOG_SIGMA = 1.0
"""The prior 1 sigma of the logarithm of `pair_scale`, `image_scale` and `across_share`."""

_CLIPPED_SHARE = 1 - np.exp(-FULL_WEIGHT_CHI_SQUARE / 2)
"""The share of the variance of normal errors that is left after robust weighting."""
_MAX_CHI_SQUARE = 12.0
"""One equation adds at most this to a sum of squares, so that an outlier does not widen the errors that judge it."""
_MAX_SHADING_SIGMAS = 2.5
"""Along the flow, a shading amplitude is clipped at this many stated errors of a pair to estimate its variance."""
_IMAGE_DOF = 8.0
"""The errors of images follow Student's t with this many degrees of freedom: a few images are far off."""
_ICE_DOF = 1.0
"""The degrees of freedom of Student's t for changes of the velocity (`EVENT`, `WALK`): it may jump by any amount."""
_MAX_GROWTH = 10.0
"""The largest factor by which the variance of a velocity change grows in one pass, so that an outlier is rejected
before the fit can follow it."""
_NEIGHBOUR_WEIGHT = 0.5
"""The weight of the two adjacent time intervals when the variance of a velocity change is estimated in one interval.
Ice that changes fast does so for a while."""
_CALM_FRACTION = 0.3
"""A change of the running median by up to this fraction of the speed is no sign of a jump."""


@njit(**JIT)
def start_variances(cell: Cell, running_median: Complex, overdispersion: float) -> None:
    """Set all variances to their priors, but let the ice change more where the running median jumps.

    Changes: `pair_scale`, `image_scale`, `inflation` of events and steps, `kind_variance` and `across_share`.
    """
    state = cell.state[0]
    for kind in range(cell.pair_scale.size):
        cell.pair_scale[kind] = _PAIR_SHARE * overdispersion
    for group in range(cell.image_scale.size):
        cell.image_scale[group] = _ONE_IMAGE_SHARE
    for kind in range(N_KINDS):
        state.kind_variance[kind] = _compute_prior_sigma(state, kind, cell.layout.spacing) ** 2
    state.across_share = _ACROSS_SHARE
    if cell.pairs.size < ENOUGH:
        return

    n_events = running_median.size
    per_month = cell.layout.knots_per_month
    for k in range(n_events):
        month_before = running_median[max(k - per_month, 0)]
        month_after = running_median[min(k + per_month, n_events - 1)]
        jump = max(abs(running_median[k] - month_before), abs(running_median[k] - month_after))
        excess = max(jump**2 - (_CALM_FRACTION * state.reference_speed) ** 2, 0.0) * cell.layout.spacing**2
        event = cell.terms[k]
        event.inflation += excess / (4 * state.kind_variance[EVENT])
        step = cell.terms[n_events + k // per_month]
        step.inflation += excess / (per_month * state.kind_variance[WALK])


@njit(**JIT)
def _compute_prior_sigma(state: State, kind: int, spacing: float) -> float:
    """Return the prior 1 sigma of one part of the model, such as `EVENT` or `TREND`."""
    speed = state.reference_speed
    if kind == EVENT:
        return _EVENT_KAPPAS * (state.kappa * speed * spacing)
    if kind == WALK:
        return _WALK_KAPPAS * (state.kappa * speed * spacing)
    if kind == TREND:
        return _TREND_FRACTION * speed
    if kind == WAVE:
        return _WAVE_FRACTION * speed
    if kind == OVERTONE:
        return _OVERTONE_FRACTION * speed
    if kind == SLOW:
        return _SLOW_SIGMAS * math.sqrt(state.stated_variance)
    if kind == DRIFT:
        return _DRIFT_FRACTION * speed
    if kind == SUN and not state.is_corrected:
        return _SUN_RATIO * math.sqrt(state.kind_variance[SLOW])
    if kind in (SUN, SNOW):
        return _SNOW_RATIO * math.sqrt(state.kind_variance[SLOW])
    return math.sqrt(state.stated_variance)


@njit(**JIT)
def set_variances(cell: Cell, axis: complex, across_share: float) -> float:
    """Give each equation its variances along `axis` and across it.

    Returns the largest relative change of sigma among the equations of the prior.

    Changes: `variance` of pairs, images and terms, and `error_variance` of the images.
    """
    state = cell.state[0]
    max_ratio = 1.0
    for term in cell.terms:
        variance = state.kind_variance[term.kind] * term.relative_variance * term.inflation
        max_ratio = max(max_ratio, variance / term.variance[ALONG], term.variance[ALONG] / variance)
        term.variance[ALONG] = variance
        term.variance[ACROSS] = variance * across_share if _is_motion(term) else variance
    for component in range(2):
        for pair in cell.pairs:
            pair.variance[component] = cell.pair_scale[pair.kind] * _rotate(pair.stated_variance, axis, component)
        for image in cell.images:
            scale = cell.image_scale[image.group] * image.inflation
            image.error_variance[component] = scale * _rotate(image.stated_variance, axis, component)
            # Between two knots the ice leaves the straight line, as far as the event there allows.
            event = cell.terms[image.knot]
            bend = BEND_SHARE * (1.0 - image.knot_fraction) * image.knot_fraction * event.variance[component]
            image.variance[component] = image.error_variance[component] + bend
    return math.sqrt(max_ratio) - 1


@njit(**JIT, forceinline=True)
def _is_motion(term: Term) -> bool:
    return term.kind < SLOW


@njit(**JIT, forceinline=True)
def _rotate(variance_xy: Float, axis: complex, component: int) -> float:
    """Return the variance along or across an axis, from independent errors along x and y."""
    variance: float = axis.real**2 * variance_xy[component] + axis.imag**2 * variance_xy[1 - component]
    return variance


@njit(**JIT, forceinline=True)
def count_dof(posterior_variance: float, variance: float) -> float:
    """Return the degrees of freedom of one equation, from 0 to 1."""
    return max(1 - posterior_variance / variance, 0.0)


@njit(**JIT)
def update_variance(variance: float, sum_of_squares: float, dof: float, prior: float, log_sigma: float) -> float:
    """Return the variance after one step of MacKay's iteration, with a log-normal prior around `prior`.

    The fixed point is the mode of the posterior: sum_of_squares - dof = 2 log(variance / prior) / log_sigma^2.
    """
    prior_dof = 2 / log_sigma**2
    pull = prior_dof * math.log(prior / variance)
    # The pull is added on the side where it is positive, so the variance cannot become negative.
    return variance * (sum_of_squares + prior_dof + max(pull, 0.0)) / (dof + prior_dof + max(-pull, 0.0))


@njit(**JIT)
def learn_errors(cell: Cell) -> None:
    """Update the estimated error variances of pairs and images from their residuals.

    Changes: `pair_scale`, `image_scale`, `inflation` of the images, and `dof` of the state.
    """
    pair_squares = make_full(cell.pair_scale.size, 0.0)
    pair_dof = make_full(cell.pair_scale.size, 0.0)
    for pair in cell.pairs:
        if pair.weight > 0:
            for component in range(2):
                precision = pair.weight / pair.variance[component]
                leverage = precision * pair.posterior_variance[component]
                pair_squares[pair.kind] += min(precision * pair.residual[component] ** 2, _MAX_CHI_SQUARE)
                pair_dof[pair.kind] += _CLIPPED_SHARE * max(1 - leverage, 0.0)

    image_squares = make_full(cell.image_scale.size, 0.0)
    image_dof = make_full(cell.image_scale.size, 0.0)
    for image in cell.images:
        squares = 0.0
        dof = 0.0
        for component in range(2):
            # Only a share of the residual is the image's error. The rest is motion between the knots.
            share = image.error_variance[component] / image.variance[component]
            squares += share * image.residual[component] ** 2 / image.variance[component]
            dof += share * count_dof(image.posterior_variance[component], image.variance[component])
        image_squares[image.group] += min(squares, _MAX_CHI_SQUARE)
        image_dof[image.group] += dof
        image.inflation = _update_inflation(squares * image.inflation, dof, _IMAGE_DOF)

    state = cell.state[0]
    state.dof = 0.0
    for kind in range(pair_dof.size):
        cell.pair_scale[kind] = _update_scale(cell.pair_scale[kind], pair_squares[kind], pair_dof[kind], _PAIR_SHARE)
        state.dof += pair_dof[kind]
    for group in range(image_dof.size):
        scale = cell.image_scale[group]
        cell.image_scale[group] = _update_scale(scale, image_squares[group], image_dof[group], _ONE_IMAGE_SHARE)
        state.dof += image_dof[group]


@njit(**JIT)
def _update_scale(scale: float, sum_of_squares: float, dof: float, prior: float) -> float:
    """Return the factor on stated variances after one step of MacKay's iteration; at least `_MIN_SCALE`."""
    return max(update_variance(scale, sum_of_squares, dof, prior, _SCALE_LOG_SIGMA), _MIN_SCALE)


@njit(**JIT, forceinline=True)
def _update_inflation(sum_of_squares: float, dof: float, tail_dof: float) -> float:
    """Return the factor on one equation's variance that makes its errors follow Student's t with `tail_dof`.

    The squares are relative to the variance without that factor.
    """
    return (tail_dof + sum_of_squares) / (tail_dof + dof)


@njit(**JIT)
def learn_terms(cell: Cell, settings: Settings) -> None:
    """Update the prior's variances: those of motion from the along-flow component, those of errors from both.

    Changes: `inflation` of events and steps, and `kind_variance` and `across_share` of the state.
    """
    state = cell.state[0]
    kind_squares = make_full(N_KINDS, 0.0)
    kind_dof = make_full(N_KINDS, 0.0)
    across_squares = 0.0
    across_dof = 0.0
    for term in cell.terms:
        for component in range(2):
            squares = _compute_clipped_square(term, component, state.stated_variance)
            dof = count_dof(term.posterior_variance[component], term.variance[component])
            if component == ACROSS and _is_motion(term):
                across_squares += squares
                across_dof += dof
            else:
                kind_squares[term.kind] += squares
                kind_dof[term.kind] += dof
    _learn_inflations(cell.terms)

    variances = state.kind_variance
    for kind in range(DRIFT + 1):
        prior = _compute_prior_sigma(state, kind, cell.layout.spacing) ** 2
        variances[kind] = update_variance(variances[kind], kind_squares[kind], kind_dof[kind], prior, _LOG_SIGMAS[kind])
    for kind in (SUN, SNOW):
        # One or two amplitudes are all the evidence. Each counts as much as the prior, however large it is.
        prior = _compute_prior_sigma(state, kind, cell.layout.spacing) ** 2
        variances[kind] = (prior + kind_squares[kind] * variances[kind]) / (1 + kind_dof[kind])
    across_share = update_variance(state.across_share, across_squares, across_dof, _ACROSS_SHARE, _SCALE_LOG_SIGMA)
    state.across_share = min(across_share, 1.0)

    squared_step = (state.reference_speed * cell.layout.spacing) ** 2
    variances[WALK] = max(variances[WALK], squared_step * settings.min_kappa**2)
    for kind in (EVENT, WALK):
        variances[kind] = min(variances[kind], squared_step * settings.max_kappa**2)


@njit(**JIT, forceinline=True)
def _compute_clipped_square(term: Term, component: int, stated_variance: float) -> float:
    """Return the squared standardised residual of one equation of the prior, clipped to limit its influence."""
    squared: float = term.residual[component] ** 2 / term.variance[component]
    if term.kind < SUN:
        return min(squared, _MAX_CHI_SQUARE)
    if component == ACROSS:
        return squared
    # Along the flow a large yearly wave is a season, and no evidence of shading.
    limit: float = _MAX_SHADING_SIGMAS**2 * stated_variance / term.variance[component]
    return min(squared, limit)


@njit(**JIT)
def _learn_inflations(terms: Records[Term]) -> None:
    """Update the variance factor of each velocity change, from its along-flow residual and those adjacent in time."""
    squares = make_full(terms.size, 0.0)
    dofs = make_full(terms.size, 0.0)
    n_terms = 0
    while terms[n_terms].kind in (EVENT, WALK):
        term = terms[n_terms]
        squares[n_terms] = term.residual[ALONG] ** 2 / term.variance[ALONG] * term.inflation
        dofs[n_terms] = count_dof(term.posterior_variance[ALONG], term.variance[ALONG])
        n_terms += 1

    for t in range(n_terms):
        term = terms[t]
        pooled_squares = 0.0
        pooled_dof = 0.0
        for near in range(max(t - 1, 0), t + 2):
            if terms[near].kind == term.kind:
                weight = 1.0 if near == t else _NEIGHBOUR_WEIGHT
                pooled_squares += weight * squares[near]
                pooled_dof += weight * dofs[near]
        term.inflation = min(_update_inflation(pooled_squares, pooled_dof, _ICE_DOF), _MAX_GROWTH * term.inflation)
