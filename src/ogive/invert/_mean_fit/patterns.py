"""The patterns in which pairs err together, learned on stable ground.

A snowfall shifts patches of the surface in every pair that spans it. These pairs agree on a false motion, so together
they must not count as many. Nothing is subtracted: the patterns only change the weights of the pairs, and they take
their variance from the stated errors.
"""

import numpy as np

from ...core._velocity.median_map import median_valid
from .model import MIN_PAIR_SHARE, Float, Indices, Mask, Vectors

N_PATTERNS = 8
"""The number of patterns that are kept. On real mountains, 3 or 16 give nearly the same map."""
_MAX_CELLS = 1000
"""The number of cells of stable ground that are read."""
_MAX_SIGMAS = 3.0
"""A vector counts with at most this many of its errors, so that false matches and unlisted ice make no pattern."""
_PRIOR_VALUES = 100
"""A pair with this many values on rock gets half of the variance that they show. Little rock thus changes little."""
_DECIMALS = 4
"""Results are rounded [m], so that they do not depend on the threads of the linear algebra."""


def choose_rock_cells(is_rock: Mask) -> tuple[Indices, Indices]:
    """Return the rows and columns of a fixed sample of the stable ground (y, x)."""
    cells = np.random.default_rng(0).permutation(np.flatnonzero(is_rock))[:_MAX_CELLS]
    rows, columns = np.unravel_index(np.sort(cells), is_rock.shape)
    return rows, columns


def estimate_patterns(rock: Vectors, years: Float) -> Float:
    """Return `Pairs.patterns`: the principal components of the vectors on stable ground, in units of their errors."""
    flow = np.where(np.isfinite(rock.flow) & (rock.variances > 0).all(0), rock.flow, complex(np.nan, np.nan)).T
    if not np.isfinite(flow).any():
        return np.zeros((0, len(years)))
    # A pair's median is its offset, which has an error of its own.
    residuals = np.hstack([values - median_valid(values)[:, None] for values in (flow.real, flow.imag)])
    is_valid = np.isfinite(residuals)
    errors = np.where(is_valid, np.sqrt(np.vstack(tuple(rock.variances)).T), np.nan)
    sigmas = np.nan_to_num(residuals / errors).clip(-_MAX_SIGMAS, _MAX_SIGMAS)
    sigmas = sigmas / np.sqrt(is_valid.sum(1, keepdims=True) + _PRIOR_VALUES)
    components, sizes, _ = np.linalg.svd(sigmas, full_matrices=False)
    # Each pair keeps a share of its variance for itself, which must not count twice.
    typical_error = np.nan_to_num(median_valid(errors)) * years * np.sqrt(1 - MIN_PAIR_SHARE)
    return np.asarray(((components * sizes).T[:N_PATTERNS] * typical_error).round(_DECIMALS))
