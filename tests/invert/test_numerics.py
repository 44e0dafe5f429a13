"""Band matrices and medians against numpy, at the sizes where blocks and lanes do not come out even."""

from itertools import product

import numpy as np
import pytest

from ogive.core._jit.median import median
from ogive.core._jit.simd import TWO
from ogive.invert._numerics import skyline
from ogive.invert._numerics.banded import PIVOTS, factorise, pad_width, solve

pytestmark = pytest.mark.slow


def test_bands_of_any_size():
    rng = np.random.default_rng(0)
    for n, width in product((1, 2, 3, 4, 5, 11, 30), range(1, 20)):
        root = np.triu(np.tril(rng.normal(size=(n, n)), width - 1))
        dense, stride = root.T @ root + np.eye(n), pad_width(width)
        matrix, band = np.zeros((2, (n + PIVOTS) * stride))
        i, j = np.triu(dense).nonzero()
        matrix[i * stride + j - i] = dense[i, j]
        assert np.isnan(factorise(-matrix, n, width, stride, band))
        for factor in (band, band, matrix):
            np.testing.assert_allclose(factorise(matrix, n, width, stride, factor), np.linalg.slogdet(dense)[1])
            b = np.zeros((n + PIVOTS, 2))
            b[rng.integers(n) : n] = rng.normal(size=2)
            expected = np.linalg.solve(dense, b[:n])
            solve(factor, n, width, stride, b.ravel(), TWO)
            np.testing.assert_allclose(b[:n], expected, atol=1e-12)
            assert not b[n:].any()


def test_medians_with_equal_values():
    rng = np.random.default_rng(0)
    for count, different, _ in product(range(1, 40), (1, 2, 5, 1000), range(5)):
        values = rng.integers(different, size=count).astype(float)
        assert median(values.copy(), count) == np.median(values)
    assert np.isnan(median(np.full(6, np.nan), 6))


def test_skylines_of_any_shape():
    rng = np.random.default_rng(0)
    for tiles, _ in product((1, 2, 3, 7), range(5)):
        top, n = rng.integers(0, np.arange(tiles) + 1), tiles * skyline.TILE
        row, column = np.nonzero((np.arange(n)[:, None] // 8 >= top.repeat(8)) & np.tri(n, dtype=bool).T)
        dense = np.zeros((n, n))
        dense[row, column] = dense[column, row] = rng.normal(size=row.size)
        dense += (0.1 - np.linalg.eigvalsh(dense)[0]) * np.eye(n)
        matrix = skyline.allocate(top)
        at = [skyline.locate(matrix.base, a, b) for a, b in zip(row, column)]
        matrix.values[at] = dense[row, column]
        skyline.factorise(matrix)
        given = rng.normal(size=(n, 8)) * (np.arange(n)[:, None] >= rng.integers(n))
        sides, inverse = given.copy(), np.linalg.inv(dense)
        skyline.whiten(matrix, sides.ravel())
        np.testing.assert_allclose(sides.T @ sides, given.T @ inverse @ given, atol=1e-9)
        skyline.colour(matrix, sides.ravel())
        np.testing.assert_allclose(sides, inverse @ given, atol=1e-9)
        skyline.invert(matrix)
        np.testing.assert_allclose(matrix.values[at], inverse[row, column], atol=1e-9)
