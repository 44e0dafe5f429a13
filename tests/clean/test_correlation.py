"""The correlation of errors in space is recovered from residuals, or reported as unknown."""

import numpy as np
import pytest
from scipy.ndimage import uniform_filter

from ogive.clean._correlation import Correlation, correlation_attributes, fit_correlation, read_correlation

CELL, CHIP, SIDE = 80.0, 320.0, 140
Y, X = CELL * np.indices((SIDE, SIDE)).reshape(2, -1)


def residuals(share, length, rows=12):
    rng = np.random.default_rng(1)
    lag = CELL * np.minimum(np.arange(2 * SIDE), np.arange(2 * SIDE, 0, -1))
    spectrum = np.sqrt(np.fft.rfft2(np.exp(-np.hypot(lag[:, None], lag) / length)).real.clip(0))
    far = np.fft.irfft2(spectrum * np.fft.rfft2(rng.normal(size=(rows, 2 * SIDE, 2 * SIDE))))[:, :SIDE, :SIDE]
    near = 4 * uniform_filter(rng.normal(size=(rows, SIDE, SIDE)), (1, 4, 4), mode="wrap")
    return (np.sqrt(1 - share) * near + np.sqrt(share) * far).reshape(rows, -1)


def at_chips(correlation):
    """At 1, 2, 4 and 8 chips: share and range trade against each other, this does not."""
    return correlation.at(np.zeros(4), CHIP * np.array([1.0, 2.0, 4.0, 8.0]))


@pytest.mark.slow
@pytest.mark.parametrize(("share", "length", "kept"), [(0.0, 1000.0, 1.0), (0.3, 1000.0, 0.2), (0.8, 600.0, 1.0)])
def test_the_correlation_is_recovered(share, length, kept):
    cells = np.random.default_rng(2).random(Y.size) < kept
    fitted = fit_correlation(residuals(share, length)[:, cells], Y[cells], X[cells], CHIP)
    np.testing.assert_allclose(at_chips(fitted), at_chips(Correlation(CHIP, share, length)), atol=0.07)


@pytest.mark.slow
@pytest.mark.parametrize(("share", "length"), [(0.3, 1000.0), (0.8, 600.0)])
def test_a_thin_strip_gives_a_cautious_fit(share, length):
    cells = Y < 6 * CELL
    fitted = fit_correlation(residuals(share, length)[:, cells], Y[cells], X[cells], CHIP)
    excess = at_chips(fitted) - at_chips(Correlation(CHIP, share, length))
    assert excess.min() > -0.07
    assert 0 < excess.mean() < 0.25


@pytest.mark.slow
def test_offsets_scales_and_order_do_not_matter_and_false_matches_little():
    z = residuals(0.5, 800.0, rows=4)
    fitted, rng = fit_correlation(z, Y, X, CHIP), np.random.default_rng(3)
    order = rng.permutation(Y.size)
    assert fit_correlation(z[:, order] * [[1], [2], [4], [8]] + 5, Y[order], X[order], CHIP) == fitted
    spoiled = np.where(rng.random(z.shape) < 0.005, 1000.0, np.where(rng.random(z.shape) < 0.3, np.nan, z))
    np.testing.assert_allclose(at_chips(fit_correlation(spoiled, Y, X, CHIP)), at_chips(fitted), atol=0.07)


def test_too_little_ground_is_unknown():
    z, patch = residuals(0.3, 1000.0, rows=2), (Y < 4 * CHIP) & (X < 4 * CHIP)
    assert fit_correlation(z[:, patch], Y[patch], X[patch], CHIP) is None
    assert fit_correlation(z[:, :0], Y[:0], X[:0], CHIP) is None
    assert fit_correlation(z[:0], Y, X, CHIP) is None
    assert fit_correlation(np.full_like(z, np.nan), Y, X, CHIP) is None
    assert fit_correlation(np.zeros_like(z), Y, X, CHIP) is None


def test_attributes_that_make_no_sense_count_as_missing():
    attrs = Correlation(320.0, 0.3, 1000.0).attributes()
    assert correlation_attributes({**attrs, "title": "ice"}) == attrs
    for value in ("much", -0.1, 2.0, np.nan, None):
        assert read_correlation({**attrs, "error_correlation_share": value}) is None
