"""Medians and the NMAD against NumPy and SciPy."""

import numpy as np
import pytest
from scipy.stats import median_abs_deviation

from ogive.core._statistics import compute_weighted_median, nmad, quick_median
from ogive.core._velocity.median_map import median_valid


@pytest.mark.parametrize("dtype", [np.float32, np.float64])
@pytest.mark.parametrize("first", [0.0, np.nan, np.inf, -np.inf])
def test_the_quick_median_has_the_bits_and_the_type_of_numpy(dtype, first):
    for size in (1, 2, 3, 4, 257, 5000):
        values = np.random.default_rng(size).standard_normal(size).astype(dtype)
        values[0] = first
        np.testing.assert_array_equal(quick_median(values), np.median(values), strict=True)


@pytest.mark.parametrize("axis", [0, -1])
@pytest.mark.parametrize(("tie", "method"), [(0.0, "lower"), (1e-9, "midpoint")])
def test_a_weight_counts_like_repeats_of_its_value(axis, tie, method):
    rng = np.random.default_rng(0)
    weights = rng.integers(4, size=(40, 9))
    weights[-1] = 0
    values = np.where(weights > 0, rng.integers(20, size=weights.shape), np.nan)
    expected = [np.quantile(np.repeat(v, w), 0.5, method=method) for v, w in zip(values[:-1], weights)]
    medians = compute_weighted_median(values.swapaxes(axis, 1), weights.swapaxes(axis, 1), axis=axis, tie=tie)
    np.testing.assert_array_equal(medians, [*expected, np.nan])


def test_the_nmad_is_that_of_scipy():
    values = np.random.default_rng(0).normal(size=(5, 20))
    assert nmad(values) == pytest.approx(1.4826 * median_abs_deviation(values, None))
    values[values > 1] = np.nan
    assert np.isnan(nmad(values))
    assert nmad(values, median_valid) == pytest.approx(1.4826 * median_abs_deviation(values, 1, nan_policy="omit"))
