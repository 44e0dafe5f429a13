"""Matches of a valley in which snow shifts patches of the ground, so that all pairs agree on a false motion."""

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage

import ogive as og

from .coasts import ROW, SHAPE, mask_of, matches, scatter

ICE = abs(ROW - 30) < 8
ROCK = abs(ROW - 30) > 10
PER_YEAR = 3650.0
"""One pixel a day in meter/year."""


def make_patches(speed: float, seed: int = 0) -> NDArray[np.complex128]:
    """Return false motion in patches of some cells [px/day], with this 1 sigma in each component [meter/year]."""
    noise = ndimage.gaussian_filter(np.random.default_rng(seed).normal(size=(2, *SHAPE)), (0, 2, 2))
    return np.asarray((noise[0] + 1j * noise[1]) / noise.std() * speed / PER_YEAR)


def make_pairs(flow: NDArray[np.complex128], **attrs: int) -> xr.Dataset:
    """Return the pairs of twelve scenes of this flow [px/day], corrected on `ROCK`."""
    raw = matches(flow + np.zeros(SHAPE), scatter(12, 0.03))
    return og.correct.stable_ground(raw, mask_of(raw, ROCK).assign_attrs(attrs))


def make_map(pairs: xr.Dataset, ice: NDArray[np.bool_] = ICE) -> xr.Dataset:
    """Return the mean map, with these cells as the glacier."""
    return og.mean_map(pairs, ice=mask_of(pairs, ice))


def measure_inside(result: xr.Dataset, cells: NDArray[np.bool_], truth: complex = 0j) -> float:
    """Return the share of the components in some cells that lie within 1.96 errors of the truth [meter/year]."""
    x_sigmas = (result["vx"] - truth.real) / result["vx_error"]
    y_sigmas = (result["vy"] - truth.imag) / result["vy_error"]
    sigmas = np.abs([x_sigmas.values[..., cells], y_sigmas.values[..., cells]])
    return float(np.mean(sigmas[np.isfinite(sigmas)] < 1.96))
