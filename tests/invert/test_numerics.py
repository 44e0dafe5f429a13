"""Band matrices and medians against numpy, at the sizes where blocks and lanes do not come out even."""

from itertools import product

import numpy as np

from ogive.core._jit.simd import TWO
from ogive.invert._numerics.banded import PIVOTS, factorise, pad_width, solve
from ogive.invert._numerics.median import median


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
