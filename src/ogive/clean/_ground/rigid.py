"""Tests that distinguish an offset of two scenes from motion: it is rigid and small. `drift` tests it over time.

Displacements are complex numbers here, east + i north [px of the images], NaN where there is none.
"""

from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ...scenes import sensors

Complex = NDArray[np.complexfloating[Any, Any]]

RADII_PX = 0.1 * np.sqrt(2) ** np.arange(8)
"""Radii in which vectors are counted [px]. A cluster has one of the first six: from a good match's noise to 0.57."""
MIN_PEAK_FRACTION = 0.8
"""Smallest ratio of the vectors within a radius to those within twice that radius, for a cluster to be rigid.

Normal noise reaches it at 1.8 sigma; ice that shears spreads along a line and has 0.5 at any radius.
"""
MAX_OFFSET_PX, MAX_OFFSET_M = 3.0, 30.0
"""Two scenes of an archive are offset by at most the larger of these. Sentinel-2 before its geometric refinement
and reprocessed radar scenes reach 2 px; Landsat's Tier 1 is within 12 m."""
NEGLIGIBLE_PX = 0.05
"""Displacement between two images that is too small for a match to resolve [px]."""
_MAX_VECTORS, _MAX_PROBES = 2500, 250
"""Most vectors that are counted, and most trial centres (probes) to count around: a cluster of 3 % has seven."""


class Population(NamedTuple):
    """A cluster of vectors that agree: their median and radius [px], and their fraction of all vectors."""

    centre: complex
    radius: float
    fraction: float

    def members(self, displacements: Complex) -> NDArray[np.bool_]:
        """Return a mask of the displacements that belong to the population, the tails of its noise included."""
        return np.asarray(np.abs(displacements - self.centre) <= 1.5 * self.radius)


def median(displacements: Complex) -> complex:
    """Return the median of each component of finite displacements."""
    return complex(np.median(displacements.real), np.median(displacements.imag))


def count_neighbours(vectors: Complex, radii: NDArray[np.float64]) -> tuple[Complex, NDArray[np.float64]]:
    """Draw trial centres from finite vectors; return them and the fraction of vectors near each, (centres, radii)."""
    # Not every k-th: in raster order these can all lie in one column.
    sample = vectors[np.random.default_rng(0).permutation(vectors.size)[:_MAX_VECTORS]].astype(np.complex64)
    distance = np.abs(sample[:_MAX_PROBES, None] - sample)
    counts = [(distance <= r).sum(1, dtype=np.uint16) for r in radii.astype(np.float32)]
    return sample[:_MAX_PROBES], np.stack(counts, 1) / sample.size


def find_populations(vectors: Complex, min_fraction: float) -> list[Population]:
    """Find the narrow modes of finite vectors that hold at least `min_fraction` of them, nearest to zero first.

    Examples
    --------
    >>> noise = [0.05, 0.05j] @ np.random.default_rng(0).standard_normal((2, 1000))
    >>> rock, floe, glacier = np.full(200, 0.5), np.full(500, 4j), np.linspace(1, 9, 300)
    >>> for group in find_populations(np.concatenate([rock, floe, glacier]) + noise, 0.05):
    ...     print(f"{abs(group.centre):.1f} px, {group.fraction:.1f}")
    0.5 px, 0.2
    4.0 px, 0.5
    """
    probes, fractions = count_neighbours(vectors, RADII_PX)
    available = np.ones(probes.size, bool)
    populations: list[Population] = []
    for k, radius in enumerate(RADII_PX[:-2]):
        is_peak = (fractions[:, k] >= min_fraction) & (fractions[:, k] >= MIN_PEAK_FRACTION * fractions[:, k + 2])
        while (is_peak & available).any():
            probe = probes[np.argmax(fractions[:, k] * (is_peak & available))]
            available &= np.abs(probes - probe) > 2 * radius
            # A wider circle around a narrow population and its surroundings is no second one.
            if all(abs(probe - other.centre) > 2 * radius for other in populations):
                group = Population(median(vectors[np.abs(vectors - probe) <= 1.5 * radius]), float(radius), 0.0)
                populations.append(group._replace(fraction=float(group.members(vectors).mean())))
    return sorted(populations, key=lambda group: abs(group.centre))


def largest_offsets(velocity: xr.Dataset, pixel: float, max_offset: float | None = None) -> NDArray[np.float64]:
    """Return the largest plausible misregistration of each pair [px].

    It is `max_offset` [m] if that is given. Otherwise it is infinite, unless both scenes are well georeferenced.
    """
    if max_offset is not None:
        return np.full(velocity.sizes["mid_date"], max_offset / pixel)
    well_georeferenced = {
        platform.codes[:2]
        for sensor in sensors.sensors().values()
        if sensor.well_placed
        for platform in sensor.platforms.values()
        if not platform.may_lack_ground_control
    }
    limits = np.full(velocity.sizes["mid_date"], max(MAX_OFFSET_PX, MAX_OFFSET_M / pixel))
    for k in (1, 2):
        names = (f"mission_img{k}", f"satellite_img{k}")
        if not set(names) <= set(velocity.variables):
            return limits * np.inf
        codes = zip(*(map(str, velocity[name].values) for name in names), strict=True)
        limits[[code not in well_georeferenced for code in codes]] = np.inf
    return limits
