"""The error that pairs share if they span a jump: an apparent shift between two geometries of the images.

To find the effect of a jump, "ticoi", ITS_LIVE's formulas and a user's estimators run once more for each kind of jump.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ._observations import Observations, Screening
from ._series import Outputs, add_jump_errors
from .adaptive import adaptive
from .annual import annual


@dataclass(frozen=True, eq=False)
class JumpEstimator:
    """A wrapper that widens an estimator's errors by the effect of apparent shifts between image geometries.

    Parameters
    ----------
    estimate : callable
        Any `Estimator`. The adaptive and the robust annual one derive the effect from their single fit. Any other
        runs once more for each jump, because its weights of the pairs are unknown.
    jumps : (jumps, pairs) float32
        The velocity that 1 sigma of each shift adds to each pair, from `list_jumps` [meter/year].
    """

    estimate: Callable[..., Outputs]
    jumps: NDArray[np.float32]

    def __call__(
        self, observations: Observations, edges: NDArray[np.float64], options: Any, screening: Screening | None
    ) -> Outputs:
        """Estimate the series of a block."""
        if self.estimate is adaptive or (self.estimate is annual and options.robust):
            return self.estimate(replace(observations, jumps=self.jumps), edges, options, screening)
        out = self.estimate(observations, edges, options, screening)
        vx = observations.vx
        vy = observations.vy
        shifted = (replace(observations, vx=vx + jump, vy=vy + jump) for jump in self.jumps[:, :, None])
        moved = (self.estimate(pairs, edges, options, screening) for pairs in shifted)
        return add_jump_errors(out, moved, self.jumps)
