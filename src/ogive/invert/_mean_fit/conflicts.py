"""The last check of a map: each value against the velocity on which the cell's own shortest pairs agree.

The two can differ where too few short pairs agree to overrule the longer ones, or where neighbours have pulled the cell
away. Either may be right: the longer pairs may be stuck, or the short ones may have followed a shadow.
"""

import numpy as np

from ...core._velocity.short_pairs import AGREEMENT_FRACTION, MOTION_SIGMAS
from .model import Complex, Fits, Mask
from .neighbours import RADIUS_CELLS
from .relief import Hidden


def measure_conflict(flow: Complex, short_fits: Fits, short_flow: Complex) -> Complex:
    """Return the velocity on which each cell's shortest pairs agree, minus `flow`; 0 unless the two are far apart.

    A consensus that is not firm counts only where ice nearby moves alike in `short_flow`, the map of the first pass.
    All arrays are (y, x).
    """
    consensus = short_fits["consensus_vx"] + 1j * short_fits["consensus_vy"]
    difference = consensus - flow
    is_far = np.abs(difference) > AGREEMENT_FRACTION * np.maximum(np.abs(consensus), np.abs(flow))
    is_significant = np.abs(difference) ** 2 > MOTION_SIGMAS**2 * short_fits["consensus_variance"]
    is_suspect = is_far & is_significant
    is_credible = short_fits["is_consensus_firm"] == 1
    is_credible[is_suspect] |= _occurs_nearby(consensus[is_suspect], is_suspect, short_flow)
    return np.where(is_suspect & is_credible, difference, 0)


def _occurs_nearby(velocities: Complex, is_chosen: Mask, flow: Complex) -> Mask:
    """Test for the velocity of each chosen cell whether the map `flow` agrees with it anywhere in the cell's window."""
    rows, columns = np.nonzero(is_chosen)
    padded = np.pad(flow, RADIUS_CELLS)
    occurs = np.zeros(velocities.shape, np.bool_)
    for row, column in np.ndindex(2 * RADIUS_CELLS + 1, 2 * RADIUS_CELLS + 1):
        neighbours = padded[rows + row, columns + column]
        occurs |= np.abs(neighbours - velocities) < AGREEMENT_FRACTION * np.abs(velocities)
    return occurs


def allow_for_conflict(hidden: Hidden, flow: Complex, conflict: Complex) -> Hidden:
    """Widen the variance as if the shortest pairs were as likely right as `flow`. If it is slower, it may be stuck."""
    is_slower = np.abs(flow) < np.abs(flow + conflict)
    return Hidden(np.where(is_slower, 1.0, hidden.probability), np.maximum(hidden.variance, np.abs(conflict) ** 2 / 2))
