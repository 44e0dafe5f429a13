"""The bilinear sampler: its values, its two rules for gaps, and equal bits in any tile."""

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from scipy import ndimage

from ogive.core._bilinear import sample_at_offsets, sample_bilinear


@given(st.floats(-20, 20), st.floats(-20, 20), st.floats(0, 38), st.floats(0, 58))
def test_bilinear_is_exact_on_a_plane(a: float, b: float, row: float, column: float) -> None:
    r, c = np.mgrid[:40, :60].astype(float)
    got = sample_bilinear(a * r + b * c, np.array([row]), np.array([column]))
    assert got[0] == pytest.approx(a * row + b * column, abs=1e-9)


def test_bilinear_is_nan_outside_and_beside_gaps() -> None:
    values = np.ones((3, 3))
    values[1, 1] = np.nan
    got = sample_bilinear(values, np.array([0.5, 0.0, -0.1, 2.0]), np.array([0.5, 1.0, 0.0, 2.0]))
    assert np.isnan(got).tolist() == [True, False, True, False]


def test_a_position_that_is_not_finite_gives_nan() -> None:
    assert np.isnan(sample_bilinear(np.ones((3, 3)), np.array([np.nan, np.inf, -np.inf, 1e300]), 1.0)).all()


@pytest.mark.parametrize("dtype", [np.float32, np.float64])
def test_a_stack_of_maps_agrees_with_scipy(dtype) -> None:
    rng = np.random.default_rng(0)
    maps = rng.random((2, 7, 9), np.float32)
    rows, columns = rng.uniform(0, 6, (5, 1)), rng.uniform(0, 8, 4)
    expected = [ndimage.map_coordinates(layer, np.broadcast_arrays(rows, columns), order=1) for layer in maps]
    found = sample_bilinear(maps, rows, columns, dtype=dtype)
    assert found.dtype == dtype
    np.testing.assert_allclose(found, expected, atol=1e-6)


def test_offsets_leave_out_gaps_and_edges_up_to_their_share() -> None:
    values = np.array([[2.0, 4.0], [6.0, np.nan]])
    offsets = np.array([[0.5, 0.75, -0.25, -0.5], [0.5, 0.75, 0.5, 0.0]])
    np.testing.assert_array_equal(sample_at_offsets(values, (0, 0), offsets, min_weight=0.5), [4, np.nan, 3, np.nan])


def test_offsets_give_the_same_bits_in_any_tile() -> None:
    rng = np.random.default_rng(0)
    values = rng.random((5, 1000))
    offsets = rng.uniform(-2, 2, (2, 100))
    whole = sample_at_offsets(values, (2, 997), offsets, min_weight=0.5)
    assert (whole == sample_at_offsets(values[:, 995:], (2, 2), offsets, min_weight=0.5)).all()
