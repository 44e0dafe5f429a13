"""The quick median is that of NumPy."""

import numpy as np
import pytest

from ogive.core._statistics import quick_median


@pytest.mark.parametrize("dtype", [np.float32, np.float64])
@pytest.mark.parametrize("first", [0.0, np.nan, np.inf, -np.inf])
def test_it_has_the_bits_and_the_type_of_numpy(dtype, first):
    for size in (1, 2, 3, 4, 257, 5000):
        values = np.random.default_rng(size).standard_normal(size).astype(dtype)
        values[0] = first
        np.testing.assert_array_equal(quick_median(values), np.median(values), strict=True)
