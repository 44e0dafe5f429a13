"""The fast parts of the mean map against their slow twin, for given classes and variances."""

import numpy as np
import pytest

from ogive.invert._mean_fit import cells, gains, sample
from ogive.invert._mean_fit.classes import classify
from ogive.invert._mean_fit.model import Estimate, Gain, Model, Vectors, make_priors
from ogive.invert._mean_fit.neighbours import Estimates, Ties, pool_neighbours
from ogive.invert._mean_fit.offsets import build_network
from ogive.invert._mean_fit.pairs import describe_pairs
from ogive.invert._mean_fit.weights import measure_path_years, solve_weights
from support.models import mean_map as reference

SIZES = Model(
    image_variance=0.8,
    sun_variance=2.0,
    bias=0.1,
    season_variance=1.5,
    unsteady_fraction=0.15,
    walk_variance=6.0,
    outside_variance=2500.0,
    paced_variance=30.0,
)
GAIN = 0.8
PERIODS = {"all pairs": None, "one year of them": (17_300.0, 17_665.0)}


def make_pairs(rng, period=None):
    """Half of the pairs of 14 images in three years, with one error that all of them share, and two patterns."""
    days = 17_000 + np.sort(rng.choice(1000, 14, replace=False)).astype(float)
    first, second = np.triu_indices(days.size, 1)
    chosen = rng.random(first.size) < 0.5
    first, second = first[chosen], second[chosen]
    fields = {"t1": days[first], "t2": days[second], "image1": first, "image2": second}
    pairs = describe_pairs(fields, np.ones((2, first.size)), rng.normal(size=(1, first.size)), period=period)
    return pairs.assign_patterns(np.random.default_rng(1).normal(0, 0.7, (2, first.size)))


def make_vectors(rng, *shape):
    return rng.normal(size=shape) + 1j * rng.normal(size=shape)


def make_cell(rng, pairs):
    """A changing cell of 50 m/yr that lacks a third of the pairs; a quarter of the others is stuck, and some wild."""
    valid = np.flatnonzero(rng.random(pairs.years.size) < 0.67)
    n = valid.size
    gained = pairs.years[valid] * rng.uniform(-1.4, 1, n)
    travel = reference.compute_travel(reference.Track(0, gained, GAIN), pairs.select(valid))
    displacement = (30 + 40j) * travel * (rng.random(n) < 0.75) + make_vectors(rng, n) * rng.choice([2, 2, 40], n)
    cell = cells.allocate_cell(pairs.select(valid))
    cell.pair[:] = valid
    cell.displacement[:] = displacement
    cell.stated_variance[:] = rng.uniform(1, 9, n)
    cell.stuck_prior[:] = pairs.stuck_prior[valid]
    cell.gained[:] = gained
    gains.set_travel_times(cell, n, pairs, GAIN)
    return cell


def read_track(cell):
    return reference.Track(cell.displacement, cell.gained, GAIN)


def test_the_short_pairs_of_a_cell():
    """Cells of all speeds, with few or many pairs, whose surfaces last from a week to a year."""
    rng = np.random.default_rng(0)
    days = 17_000 + np.sort(rng.choice(200, 14, replace=False)).astype(float)
    first, second = np.triu_indices(days.size, 1)
    fields = {"t1": days[first], "t2": days[second], "image1": first, "image2": second}
    pairs = describe_pairs(fields, np.zeros((2, first.size)), np.zeros((0, first.size)))
    pairs = pairs._replace(gained=pairs.years * rng.uniform(-0.2, 0.2, (1, first.size)))
    shape = (300, first.size)
    speed, lasts, valid_share = (
        np.exp(rng.uniform(*np.log(span), (300, 1))) for span in ([5, 1e4], [0.02, 1], [0.2, 1])
    )
    noise = make_vectors(rng, *shape) * rng.choice([1, 1, 1, 1, 40], shape) / pairs.years
    flow = speed * (0.6 + 0.8j) * (pairs.years < lasts * rng.uniform(0.5, 1.5, shape)) + noise
    flow = np.where(rng.random(shape) < valid_share, flow, np.nan).astype(np.complex64)
    variances = np.tile(pairs.years**-2, (2, 300, 1)).astype(np.float32)
    fits = cells.fit_cells(Vectors(flow, variances), pairs, make_priors(np.zeros(300, np.intp)), 10.0).fits
    outcomes = set()
    for fit, vectors in zip(fits, flow, strict=True):
        valid = np.flatnonzero(np.isfinite(vectors))
        track = reference.Track((vectors * pairs.years)[valid], pairs.gained[0, valid], 1.0)
        limit, _ = reference.find_short_pairs(track, np.ones(valid.size), pairs.select(valid), 10.0)
        track = track._replace(gain=fit["gain"])
        _, consensus = reference.find_short_pairs(track, np.ones(valid.size), pairs.select(valid), 10.0)
        assert (fit["short_years"], fit["is_consensus_firm"]) == (limit, consensus.is_firm)
        assert complex(fit["consensus_vx"], fit["consensus_vy"]) == pytest.approx(consensus.flow)
        assert fit["consensus_variance"] == pytest.approx(consensus.variance, rel=1e-5)
        outcomes.add((consensus.n_pairs > 0, consensus.is_firm, limit < 0.4))
    assert len(outcomes) >= 4


@pytest.mark.parametrize("known", [Estimate(28 + 37j, 9.0), Estimate(-5 + 60j, 2000.0)])
def test_the_classes_of_pairs(known):
    rng = np.random.default_rng(0)
    pairs = make_pairs(rng)
    cell = make_cell(rng, pairs)
    classify(cell, cell.pair.size, pairs, SIZES, known, 1.0, 10.0)
    good, stuck = reference.classify(
        read_track(cell), cell.stated_variance, cell.stuck_prior, pairs.select(cell.pair), SIZES, known, 10
    )
    assert min(good.max(), stuck.max()) > 0.9
    np.testing.assert_allclose([cell.p_good, cell.p_stuck], [good, stuck], rtol=1e-10)


@pytest.mark.parametrize("period", PERIODS)
@pytest.mark.parametrize("seed", range(3))
def test_the_mean_of_a_cell(period, seed):
    """Conjugate gradients stop a little short, at a small part of the mean's own error."""
    rng = np.random.default_rng(seed)
    pairs = make_pairs(rng, PERIODS[period])
    cell = make_cell(rng, pairs)
    cell.displacement[:] = (30 + 40j) * cell.travel + 2 * make_vectors(rng, cell.pair.size)
    cell.precision[:] = rng.choice([1e-12, 0.02, 0.1, 0.3], cell.pair.size)
    flow, variance = solve_weights(cell, cell.pair.size, pairs, SIZES, cells.allocate_scratch(pairs))
    expected = reference.fit_cell(read_track(cell), cell.precision, pairs.select(cell.pair), SIZES)
    assert abs(flow - expected.flow) < 0.03 * np.sqrt(variance)
    assert variance == pytest.approx(expected.variance, rel=1e-3)
    path_years = reference.measure_path_years(read_track(cell), cell.precision, pairs.select(cell.pair), SIZES)
    assert measure_path_years(cell, cell.pair.size) == pytest.approx(path_years, abs=0.01)


def test_the_gain_of_a_cell():
    rng = np.random.default_rng(0)
    pairs = make_pairs(rng)
    cell = make_cell(rng, pairs)
    cell.displacement[:] = (30 + 40j) * (pairs.years[cell.pair] + 0.3 * cell.gained) + make_vectors(rng, cell.pair.size)
    cell.precision[:] = rng.uniform(0.1, 1, cell.pair.size)
    found = gains.fit_gain(cell, cell.pair.size, pairs, 31 + 39j, Gain(GAIN, 0.25))
    expected = reference.fit_gain(read_track(cell), cell.precision, pairs.select(cell.pair), 31 + 39j, 0.25)
    assert found == pytest.approx(expected, rel=1e-9)
    assert found.mean == pytest.approx(0.3, abs=0.03)


def test_the_time_that_the_cells_of_a_pair_have_gained():
    rng = np.random.default_rng(0)
    years, variance, weight = rng.uniform(0.1, 1, 5), rng.uniform(0.1, 20, 5), rng.uniform(0, 1, (30, 5))
    flow = sample.Flow(50 * make_vectors(rng, 30), 50 * make_vectors(rng, 30))
    displacement, is_stuck = 10 * make_vectors(rng, 30, 5), rng.random((30, 5)) < 0.3
    found = sample.pool_pairs(displacement, weight, is_stuck, flow, years, variance)
    expected = [
        reference.pool_pair(displacement[:, p], weight[:, p], is_stuck[:, p], flow, years[p], variance[p])
        for p in range(5)
    ]
    np.testing.assert_allclose(found, np.transpose(expected), rtol=1e-9)


def test_the_offsets_of_images_and_their_covariance():
    rng = np.random.default_rng(0)
    pairs = make_pairs(rng)
    n_pairs = pairs.years.size
    network = build_network(pairs, rng.random(n_pairs) < 0.8)
    weights = rng.uniform(0.1, 1, (7, n_pairs)) * (rng.random((7, n_pairs)) < 0.6)
    weights[0] = 0
    displacements = 10 * make_vectors(rng, 7, n_pairs)
    moving = sample.Group(displacements[:6], weights[:6], np.stack([pairs.years, pairs.sun]), np.array([1e-6, 0.25]))
    standing = sample.Group(displacements[6:], weights[6:], pairs.years[None], np.ones(1))
    variance = rng.uniform(2, 20, network.shape[1])
    expected = reference.solve_offsets([moving, standing], network.toarray(), variance)[0]
    np.testing.assert_allclose(sample.solve_offsets([moving, standing], network, variance), expected, atol=1e-8)
    covariance = reference.solve_offsets([moving], network.toarray(), variance)[1]
    np.testing.assert_allclose(sample.estimate_covariance([moving], network, variance), covariance, atol=1e-8)


def test_the_flow_among_neighbours():
    """Noisy and precise cells, gaps, a shear margin, an outline, and an island that no estimate reaches."""
    rng = np.random.default_rng(0)
    rows, columns = np.indices((12, 13))
    is_ice = (columns + rows // 3 > 4) | ((rows == 1) & (columns == 1))
    local = np.where(rng.random(rows.shape) < 0.2, np.nan, rng.choice([1.0, 8.0, 40.0], rows.shape))
    local[1, 1] = np.nan
    flow = np.where(rows > 6, 200, 20j) + local * make_vectors(rng, *rows.shape)
    own, ties = Estimates(flow, local, rng.uniform(1, 5, rows.shape)), Ties(6.0, 0.15, 0.7)
    pooled = pool_neighbours(own, np.rec.fromarrays([flow.real], names="vx"), np.ones_like(is_ice), is_ice, ties)
    assert np.argwhere(np.isnan(pooled.flow)).tolist() == [[1, 1]]
    np.testing.assert_allclose(pooled.errors["vx"], pooled.flow.real)
    for y, x in np.argwhere(np.isfinite(pooled.flow)):
        expected = reference.pool_neighbours(own, is_ice, ties, y, x)
        assert pooled.flow[y, x] == pytest.approx(expected.flow, abs=1e-4)
        assert pooled.smoothing_error[y, x] ** 2 < expected.variance
    assert (pooled.own_share[np.isnan(local) & np.isfinite(pooled.flow)] == 0).all()


def test_a_gap_between_exact_cells_has_the_variance_of_its_ties():
    local = np.array([[1e-4, np.nan, 1e-4]])
    own = Estimates(np.array([[10, 0, 14 + 0j]]), local, 0 * local)
    is_ice, ties = np.ones((1, 3), bool), Ties(6.0, 0.0, 1.0)
    pooled = pool_neighbours(own, np.rec.fromarrays([local], names="error"), is_ice, is_ice, ties)
    expected = reference.pool_neighbours(own, is_ice, ties, 0, 1)
    assert (pooled.flow[0, 1], pooled.smoothing_error[0, 1] ** 2) == pytest.approx((12, 6**2 / 2), rel=1e-4)
    assert expected == pytest.approx((12, 6**2 / 2), rel=1e-4)
