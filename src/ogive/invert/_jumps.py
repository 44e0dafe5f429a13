"""The error from a jump between two geometries of the images, which all pairs across it share."""

from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ..core._velocity.error_parts import GEOMETRY
from ..scenes.sensors._geometry import JUMP_M
from ._observations import Observations
from ._series import Outputs, window_variable

JUMP_VARIABLES = {GEOMETRY.variable: window_variable(GEOMETRY.units, GEOMETRY.long_name)}
"""The variable that `JumpEstimator` adds."""
_JUMP_OUTPUTS: dict[tuple[str, ...], tuple[str, ...]] = {
    ("vx", "vy"): ("vx_error", "vy_error", "v_error", GEOMETRY.variable),
    ("vx0", "vy0"): ("vx0_error", "vy0_error", "v0_error"),
    ("dx", "dy"): ("d_error",),
    **{(name,): (f"{name}_error",) for name in ("vx_amp", "vy_amp", "v_amp")},
}
"""Outputs that a jump may change, and their errors."""


@dataclass(frozen=True, eq=False)
class JumpEstimator:
    """An estimator whose errors include how far its results move if the ice jumps between two geometries.

    Parameters
    ----------
    estimate : callable
        Any `Estimator`. It runs once more for each jump.
    jumps : (J, N) float32
        From `list_jumps` [meter/year].
    """

    estimate: Callable[..., Outputs]
    jumps: NDArray[np.float32]

    def __call__(self, observations: Observations, edges: NDArray[np.float64], *args: Any, **kwargs: Any) -> Outputs:
        """Estimate the series of a block."""
        out = self.estimate(observations, edges, *args, **kwargs)
        out[GEOMETRY.variable] = 0 * np.abs(out["vx"])
        for jump in self.jumps[:, :, None]:
            shifted = replace(observations, vx=observations.vx + jump, vy=observations.vy + jump)
            moved = self.estimate(shifted, edges, *args, **kwargs)
            for names, errors in _JUMP_OUTPUTS.items():
                for error in out.keys() & errors:
                    change = np.max([np.abs(moved[name] - out[name]) for name in names], axis=0)
                    # A value that the jump takes away may be off by all of it.
                    whole = JUMP_M if error == "d_error" else float(np.abs(jump).max())
                    out[error] = np.hypot(out[error], np.nan_to_num(change, nan=whole))
        return out
