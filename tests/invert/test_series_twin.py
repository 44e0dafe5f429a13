"""The fast fit of a series against its slow twin, for given classes and variances."""

from dataclasses import replace
from typing import NamedTuple

import numpy as np
import pytest
from scipy import stats

from ogive.core.grid import YEAR_DAYS
from ogive.invert import AdaptiveOptions, Screening
from ogive.invert._observations import RADARS, REFERENCE_GROUP, Observations
from ogive.invert._series_fit import classes, model, read, system, timing, variances
from ogive.invert._series_fit.block import fit_block
from ogive.invert._series_fit.cell import build_cell, collect_pairs
from ogive.invert._series_fit.extra_errors import ExtraErrors, measure_roughness
from ogive.invert._series_fit.network import describe_network
from ogive.invert._series_fit.passes import Findings, fit_cell
from ogive.invert.adaptive import settings_of
from ogive.invert.screening import rules_of, screen_pixels
from support.models import series as reference

CELLS = {
    "one sensor": ((REFERENCE_GROUP,), 10.0),
    "radar and two optical sensors, weekly knots": ((RADARS[0], REFERENCE_GROUP, "L8_L9"), 7.0),
}
ORIGIN = 17_000.0
# Windows, a year, and two spans that reach beyond the knots.
SPANS = ORIGIN + np.array([[40, 70], [70, 100], [95, 98], [290, 320], [400, 491], [200, 565], [-90, 60], [600, 900.0]])
AXES = (1 + 0j, 1j)
TIGHT = {"rtol": 1e-6, "atol": 1e-7}


def make_observations(groups):
    """Pairs of two years with a season and a jump of speed. Some long ones are stuck, and two are wild."""
    rng = np.random.default_rng(0)
    days = ORIGIN + np.sort(rng.choice(730, 54, replace=False)) + 0.4
    group = np.arange(days.size) % len(groups)
    first, second = np.triu_indices(days.size, 1)
    chosen = (group[first] == group[second]) & (days[second] - days[first] < 400)
    chosen &= rng.random(first.size) < 0.25 * len(groups)
    first, second = first[chosen], second[chosen]
    elapsed = days - ORIGIN
    path = (0.3 + 0.2j) * (elapsed + 12 * np.sin(elapsed / 58) + 0.8 * np.maximum(elapsed - 450, 0))
    position = path + rng.normal(0, 0.6, (days.size, 2)) @ [1, 1j]
    sigma = rng.uniform(0.6, 1.6, (2, first.size))
    displacement = position[second] - position[first] + [1, 1j] @ rng.normal(0, 0.7 * sigma)
    years = (days[second] - days[first]) / YEAR_DAYS
    displacement[(years > 0.7) & (rng.random(first.size) < 0.5)] *= 0.01
    displacement[[5, 40]] += 60j
    velocity = (displacement / years)[:, None]
    errors = (sigma / years)[..., None]
    jumps = (((elapsed[first] < 300) & (elapsed[second] >= 300)) * 3 / years)[None].astype(np.float32)
    return Observations(
        days[first], days[second], velocity.real, velocity.imag, *errors, group=group[first], groups=groups, jumps=jumps
    )


class Fitted(NamedTuple):
    observations: Observations
    settings: model.Settings
    cell: model.Cell
    findings: Findings
    design: reference.Design
    extra: ExtraErrors


@pytest.fixture(scope="module", params=CELLS)
def fitted(request):
    """A cell whose classes and variances the fast code has learnt, with the residuals along x and y."""
    groups, spacing = CELLS[request.param]
    observations = make_observations(groups)
    settings = settings_of(AdaptiveOptions(knot_spacing=spacing), Screening())
    network = describe_network(observations)
    pairs, _ = collect_pairs(observations.arrays, 0, network, np.zeros(network.order.size, np.uint8), 0.0)
    cell = build_cell(pairs, network, spacing)
    findings = fit_cell(cell, settings, settings.kappa)
    x, y = (system.solve(cell, component, axis) for component, axis in enumerate(AXES))
    extra = ExtraErrors(measure_roughness(cell, x.panel, y.panel), findings.lasting_variance, 1e-5)
    system.update_residuals(cell, 0, x)
    system.update_residuals(cell, 1, y)
    assert (pairs["p_stuck"] > 0.5).sum() > 10
    assert findings.lasting_variance > 0 == findings.steady_variance
    assert cell.terms["inflation"].max() > 3

    knots = cell.layout.origin + spacing * np.arange(cell.knots.size)
    kinds = network.sensor_kind[cell.images["group"]]
    months = knots[:: round(30 / spacing)]
    design = reference.Design(knots, months, cell.images["time"], kinds, pairs["first"], pairs["second"])
    return Fitted(observations, settings, cell, findings, design, extra)


def select_terms(cell, *kinds):
    return cell.terms[np.isin(cell.terms["kind"], kinds)]


def read_variances(fitted, component):
    def of_terms(*kinds):
        return select_terms(fitted.cell, *kinds)["variance"][:, component]

    return reference.Variances(
        events=of_terms(model.EVENT),
        walk=np.append(of_terms(model.ANCHOR).max(), of_terms(model.WALK)),
        cycle=of_terms(model.TREND, model.WAVE, model.OVERTONE),
        slow=np.resize(of_terms(model.SLOW), 2 * fitted.design.months.size),
        drift=of_terms(model.DRIFT),
        shading=of_terms(model.SUN, model.SNOW),
        images=fitted.cell.images["variance"][:, component],
    )


def read_pairs(fitted, component):
    """Return the displacements of the pairs, and their precisions."""
    pairs = fitted.cell.pairs
    return (pairs["displacement"] / AXES[component]).real, pairs["weight"] / pairs["variance"][:, component]


def split_effects(values, prior):
    return reference.Variances(*np.split(values, np.cumsum([len(part) for part in prior])[:-1]))


@pytest.mark.parametrize("component", [0, 1])
def test_the_posterior_of_terms_images_and_pairs(fitted, component):
    prior = read_variances(fitted, component)
    displacements, precisions = read_pairs(fitted, component)
    effects = reference.solve(fitted.design, prior, displacements, precisions)
    for field, values in {"residual": effects.mean, "posterior_variance": effects.covariance.diagonal()}.items():
        dense = split_effects(values, prior)
        slow = select_terms(fitted.cell, model.SLOW)
        for records, expected in [
            (select_terms(fitted.cell, model.EVENT), dense.events),
            (select_terms(fitted.cell, model.WALK), dense.walk[1:]),
            (slow, dense.slow[: slow.size]),
            (fitted.cell.terms[-model.N_SHAPES :], np.concatenate([dense.cycle, dense.drift, dense.shading])),
            (fitted.cell.images, dense.images),
        ]:
            np.testing.assert_allclose(records[field][:, component], expected, **TIGHT)

    pairs = fitted.cell.pairs
    dense = effects.transform(reference.build_pairs(fitted.design))
    np.testing.assert_allclose(pairs["residual"][:, component], displacements - dense.mean, **TIGHT)
    ratios = pairs["posterior_variance"][:, component] / dense.covariance.diagonal()
    np.testing.assert_allclose(ratios[precisions > 0], 1, **TIGHT)
    # A pair that is not in the fit may get its variance from seven random draws.
    assert 0.6 < np.median(ratios[precisions == 0]) < 1.5


def test_windows_seasons_and_jumps_as_a_block_gives_them(fitted):
    observations, design, extra = fitted.observations, fitted.design, fitted.extra
    windows = model.Windows(SPANS, np.ones(1, bool), 0.5, common=np.sqrt(extra.steady_variance))
    screened = screen_pixels(observations.arrays, rules_of(None, observations))
    fits = fit_block(observations, screened, fitted.settings, windows)
    widening = read.compute_widening(fitted.cell.state["dof"][0])

    def average(component, spans):
        """Return the velocities, their variances if the shading were known, and what shading adds to these."""
        prior = read_variances(fitted, component)
        unknown, known = (
            reference.average_velocity(design, reference.solve(design, p, *read_pairs(fitted, component)), spans, extra)
            for p in (prior, prior._replace(shading=np.full(2, 1e-30)))
        )
        noise = widening * known.covariance.diagonal()
        return unknown.mean, noise, widening * unknown.covariance.diagonal() - noise

    edges = design.times[0] + 365.25 * np.arange(9) / 8
    eighths = np.stack([edges[:-1], edges[1:]], 1)
    drift = np.sqrt(np.mean([average(component, eighths)[2] for component in (0, 1)])) / np.sinc(1 / 8)
    np.testing.assert_allclose(fits.summary["v_drift_error"], drift * YEAR_DAYS, rtol=1e-5)
    least_shading = (drift * np.sinc(np.diff(SPANS)[:, 0] / 365.25)) ** 2

    has_jump = (design.times[design.first] < ORIGIN + 300) & (design.times[design.second] >= ORIGIN + 300)
    for component in (0, 1):
        velocity, noise, shading = average(component, SPANS)
        variance = noise + np.maximum(shading, least_shading)
        np.testing.assert_allclose(fits.velocity[0, component], velocity * YEAR_DAYS, rtol=1e-6)
        np.testing.assert_allclose(fits.variance[0, component], variance * YEAR_DAYS**2, rtol=1e-5)

        prior = read_variances(fitted, component)
        displacements, precisions = read_pairs(fitted, component)
        effects = reference.solve(design, prior, displacements, precisions)
        cosine_and_sine = split_effects(np.eye(effects.mean.size), prior).cycle[1:3]
        wave = effects.transform(cosine_and_sine)
        expected = [*wave.mean, *widening * wave.covariance[np.triu_indices(2)]]
        np.testing.assert_allclose(fits.season[0, component].tolist(), expected, rtol=1e-5)

        of_jump = reference.solve(design, prior, 3.0 * has_jump, precisions)
        response = reference.average_velocity(design, of_jump, SPANS, extra).mean * YEAR_DAYS
        np.testing.assert_allclose(fits.velocity_responses[0, component, 0], response, rtol=1e-4, atol=1e-4)
        wave_responses = [fits.cosine_responses[0, component, 0], fits.sine_responses[0, component, 0]]
        np.testing.assert_allclose(wave_responses, cosine_and_sine @ of_jump.mean, rtol=1e-4)


def test_leave_one_out_is_the_fit_without_the_pair(fitted):
    prior = read_variances(fitted, 0)
    displacements, precisions = read_pairs(fitted, 0)
    matrix = reference.build_pairs(fitted.design)
    weights = fitted.cell.pairs["weight"]
    for j in (np.argmax(weights), np.argmin(np.where(weights > 0, weights, 1))):
        others = np.where(np.arange(weights.size) == j, 0, precisions)
        predicted = reference.solve(fitted.design, prior, displacements, others).transform(matrix[[j]])
        expected = (displacements[j] - predicted.mean[0], predicted.covariance[0, 0])
        np.testing.assert_allclose(classes.leave_one_out(fitted.cell.pairs[j], 0), expected, **TIGHT)


@pytest.mark.parametrize("part", ["events", "shading", "images"])
def test_squares_less_degrees_of_freedom_are_the_slope_of_the_marginal_likelihood(fitted, part):
    cell = fitted.cell
    records = {"events": select_terms(cell, model.EVENT), "shading": cell.terms[-2:], "images": cell.images}[part]
    squares = (records["residual"][:, 0] ** 2 / records["variance"][:, 0]).sum()
    dof = sum(map(variances.count_dof, records["posterior_variance"][:, 0], records["variance"][:, 0]))
    prior = read_variances(fitted, 0)
    scaled = (prior._replace(**{part: getattr(prior, part) * np.exp(step)}) for step in (-0.005, 0.005))
    below, above = (reference.compute_log_likelihood(fitted.design, p, *read_pairs(fitted, 0)) for p in scaled)
    assert (squares - dof) / 2 == pytest.approx((above - below) / 0.01, abs=1e-3)


def test_mackays_iteration_ends_at_the_mode_of_the_posterior():
    """For 30 known values with a sum of squares of 120, under a log-normal prior around 0.5."""
    variance = 1.0
    for _ in range(100):
        variance = variances.update_variance(variance, 120 / variance, 30.0, 0.5, 0.7)
    grid = np.linspace(0, 2, 200_001)
    log_posterior = -30 * grid / 2 - 120 / np.exp(grid) / 2 + stats.norm.logpdf(grid, np.log(0.5), 0.7)
    assert np.log(variance) == pytest.approx(grid[log_posterior.argmax()], abs=1e-4)


@pytest.mark.parametrize("dof", [0.0, 3.0, 20.0, 500.0])
def test_widened_intervals_are_those_of_students_t(dof):
    assert 1.96 * np.sqrt(read.compute_widening(dof)) == pytest.approx(stats.t.ppf(0.975, 4 + dof), rel=0.04)


class NoChange:
    """A mean map that changes nothing, so the fits keep their level apart."""

    def subtract(self, vx, vy, start, end):
        return vx, vy

    def scale_kappa(self):
        return 1.0

    def restore(self, fits, spans):
        pass


def test_the_level_the_departures_from_it_and_the_path(fitted):
    observations, design = replace(fitted.observations, shared=NoChange()), fitted.design
    years = ORIGIN + np.array([[30, 395.25], [200, 565.25]])  # whole years have no least error from shading
    windows = model.Windows(years, np.ones(1, bool), 0.5, common=np.sqrt(fitted.extra.steady_variance))
    fits = fit_block(
        observations, screen_pixels(observations.arrays, rules_of(None, observations)), fitted.settings, windows
    )
    widening = read.compute_widening(fitted.cell.state["dof"][0])
    for component in (0, 1):
        displacements, precisions = read_pairs(fitted, component)
        effects = reference.solve(design, read_variances(fitted, component), displacements, precisions)
        dense = reference.separate_level(design, effects, years, fitted.extra, precisions)
        level = fits.level[0, component]
        np.testing.assert_allclose([*fits.velocity[0, component] - level, *level], dense.mean * YEAR_DAYS, rtol=1e-5)
        variances = [*fits.variance[0, component], *fits.level_variance[0, component]]
        np.testing.assert_allclose(variances, widening * dense.covariance.diagonal() * YEAR_DAYS**2, rtol=1e-5)
        path = reference.build_path(design, design.times)
        assert np.nanstd(fits.path[0, component] - path @ effects.mean[: path.shape[1]]) < 1e-5


@pytest.mark.parametrize("seed", range(4))
def test_the_errors_from_changes_within_gaps(seed):
    rng = np.random.default_rng(seed)
    days = rng.choice([5.0, 20.0, 200.0], 30)
    times, distances = np.cumsum([days, days * rng.uniform(0, 1, 30)], 1)
    is_seen = rng.random(30) < 0.8
    spans = np.sort(rng.uniform(-50, times[-1] + 50, (40, 2)))
    errors = np.zeros((1, len(spans)), np.float32)
    timing.measure_timing_errors(times, np.where(is_seen, distances, np.nan)[None], spans, errors)
    assert errors.any()
    np.testing.assert_allclose(
        errors[0], reference.measure_timing_errors(times[is_seen], distances[is_seen], spans), atol=1e-6
    )
