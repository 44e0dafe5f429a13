"""Two mean maps of one glacier from separate orbits, which share no image: a check that needs no reference.

Both maps see the same shadows and the same relief, so these errors do not show. Two maps of zeros agree perfectly:
read the scores together with the speed of the fastest ice.
"""

from pathlib import Path

import numpy as np
import xarray as xr

import ogive as og

MIN_PAIRS = 3
"""A map of fewer pairs cannot outvote a wrong one."""


def split_by_orbit(velocity: xr.Dataset) -> tuple[xr.Dataset, xr.Dataset]:
    """Return the pairs within the orbit that has the most vectors, and those without an image of that orbit."""
    first, second = velocity["orbit_img1"].values, velocity["orbit_img2"].values
    n_vectors = velocity["vx"].count(("y", "x")).values
    main = max(np.unique(first), key=lambda orbit: n_vectors[first == orbit].sum())
    is_main = (first == main) & (second == main)
    is_other = (first != main) & (second != main)
    return velocity.isel(mid_date=is_main), velocity.isel(mid_date=is_other)


def compare_orbits(velocity: xr.Dataset, outline: Path) -> dict[str, float]:
    """Score the difference of the two maps on the ice [m/yr]; no scores if one of them has too few pairs."""
    halves = split_by_orbit(velocity)
    n_main, n_other = (half.sizes["mid_date"] for half in halves)
    if min(n_main, n_other) < MIN_PAIRS:
        return {}
    main, other = (og.mean_map(half, ice=outline) for half in halves)
    differences = np.array([main[name] - other[name] for name in ("vx", "vy")])
    errors = np.array([np.hypot(main[name], other[name]) for name in ("vx_error", "vy_error")])
    is_ice = og.masks.ice(outline, main).values
    has_both = is_ice & np.isfinite(differences).all(axis=0)
    if not has_both.any():
        return {}
    lengths = np.hypot(*differences)[has_both]
    is_inside = np.abs(differences) < 1.96 * errors
    return {
        "pairs, main orbit": n_main,
        "pairs, others": n_other,
        "valid in both [%]": 100 * has_both[is_ice].mean(),
        "median difference": np.median(lengths),
        "90th percentile": np.percentile(lengths, 90),
        "inside [%]": 100 * is_inside[:, has_both].mean(),
    }
