"""The variance of a mean against the sum over all pairs of cells."""

import numpy as np
import pytest

from ogive.areas._footprint import Footprint
from ogive.areas._variance import coupling_of
from ogive.clean._correlation import Correlation
from ogive.core._covariance import Covariance, Exponential, Overlap, Spherical

CELL = (80.0, 120.0)
PLACES = {
    "one cell": np.ones((1, 1)),
    "summed directly": np.tri(9, 6),
    "summed in parts": np.eye(1100),
    "convolved": np.random.default_rng(0).random((23, 32)) < 0.7,
}


def list_offsets(mask, cell=(100.0, 100.0)):
    return [size * np.subtract.outer(index, index) for size, index in zip(cell, np.nonzero(mask))]


def weigh_cells(mask):
    rows, columns = np.nonzero(mask)
    return rows + 700, columns + 3, np.random.default_rng(1).dirichlet(np.ones(len(rows)))


@pytest.mark.parametrize("place", PLACES)
def test_a_weighted_mean_has_the_variance_of_the_double_sum(place):
    errors = Covariance((Overlap(0.4, 330.0), Exponential(0.3, 900.0), Spherical(0.6, 1500.0)), 0.05)
    (rows, columns, weights), (dy, dx) = weigh_cells(PLACES[place]), list_offsets(PLACES[place], CELL)
    h = np.hypot(dy, dx)
    matrix = 0.05 + 0.4 * (330 - abs(dy)).clip(0) * (330 - abs(dx)).clip(0) / 330**2 + 0.3 * np.exp(-h / 900)
    matrix += 0.6 * (1 - h / 1500).clip(0) ** 2 * (1 + h / 3000)
    np.testing.assert_allclose(errors.at(dy[0], dx[0]), matrix[0], rtol=1e-12)
    variance = errors.average_cells(rows, columns, weights, CELL).variance
    assert variance == pytest.approx(weights @ matrix @ weights, rel=1e-12)


def test_a_place_without_gaps_has_that_variance():
    stored, (rows, columns, weights) = Correlation(330.0, 0.3, 900.0), weigh_cells(PLACES["convolved"])
    coupling = coupling_of(Footprint(rows, columns, weights, None), stored, CELL)
    expected = 9 * weights @ stored.at(*list_offsets(PLACES["convolved"], CELL)) @ weights
    assert coupling.variance(np.full((1, len(rows)), 3.0), np.ones(1)) == pytest.approx([expected], rel=1e-12)


@pytest.mark.parametrize(("term", "tolerance"), [(Overlap(0.7, 400.0), 1e-12), (Exponential(0.7, 1000.0), 0.1)])
def test_a_square_is_close_to_the_double_sum(term, tolerance):
    errors, sides = Covariance((term,)), np.array([1, 2, 4, 5, 24])
    expected = [errors.at(*list_offsets(np.ones((side, side)))).mean() for side in sides]
    np.testing.assert_allclose(errors.average_patch(sides**2, 100.0), expected, rtol=tolerance)


@pytest.mark.parametrize("range_m", [500.0, 1200.0, 1700.0, 20_000.0])
def test_a_disk_has_the_covariance_with_its_centre_which_is_cautious(range_m):
    errors, (y, x) = Covariance((Spherical(0.7, range_m),)), 100.0 * (np.indices((25, 25)) - 12)
    disk = np.hypot(y, x) <= 1200
    variance = errors.average_patch(disk.sum() * 100.0**2)
    assert variance == pytest.approx(errors.at(y[disk], x[disk]).mean(), rel=0.01)
    assert 1 < variance / errors.at(*list_offsets(disk)).mean() < 1.5


def test_a_constant_never_averages_out():
    assert Covariance((), 0.3).average_patch(1e9) == 0.3
