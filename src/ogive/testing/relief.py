"""Standing relief: bumps of the bed shade the ice in place, while a surface that is soon forgotten flows through them.

So it is on icefalls. Short pairs match the moving surface; long pairs match the relief, and read zero. Below two
pixels of motion, the two peaks of the correlation blend, and short pairs read too slow.
"""

from dataclasses import dataclass, replace

import numpy as np
from numpy.typing import ArrayLike
from scipy import fft

from ..errors import ParameterError
from .textures import Floats, Texture

_RAMP = 0.02  # width of the transition to ordinary ice, as a fraction of the scene


@dataclass(frozen=True)
class StandingRelief:
    """A stretch of the glacier with standing relief. It has no moraines and no ogives, which long pairs could follow.

    Attributes
    ----------
    contrast : float
        Standard deviation of the shading over that of the moving surface. At 0.6, long pairs correlate by 0.26 at
        zero displacement, which passes for a match.
    memory_days : float
        The correlation of the moving surface is exp(-days / memory_days). With 120, the relief is the better match
        beyond four months.
    stretch : (float, float)
        Where it begins and ends, from 0 at the western edge of the scene to 1 at the eastern. Default: all ice.

    Examples
    --------
    >>> StandingRelief(stretch=(0.2, 0.5)).share([0.1, 0.3, 0.6]).tolist()
    [0.0, 1.0, 0.0]
    """

    contrast: float = 0.6
    memory_days: float = 120.0
    stretch: tuple[float, float] = (0.0, 1.0)

    def __post_init__(self) -> None:
        if not self.contrast >= 0:
            raise ParameterError("contrast", rule="must not be negative", value=self.contrast)
        if not self.memory_days > 0:
            raise ParameterError("memory_days", rule="must be positive", value=self.memory_days)
        if not 0 <= self.stretch[0] < self.stretch[1] <= 1:
            raise ParameterError("stretch", rule="must be two rising fractions of the scene", value=self.stretch)

    def share(self, along: ArrayLike) -> Floats:
        """Return 1 within the stretch, falling to 0 just outside it; `along` as in `Glacier.along`."""
        inside = np.minimum(np.subtract(along, self.stretch[0]), np.subtract(self.stretch[1], along))
        return np.asarray(np.clip(1 + inside / _RAMP, 0, 1))

    def age(self, surface: Texture, days: float, *, seed: int) -> Texture:
        """Return the moving surface so many days later, or earlier, with the same spectrum.

        Each wave shifts its phase at its own rate. Rates of a Cauchy distribution make the correlation exponential.
        """
        shape = surface.coefficients.shape
        waves = fft.rfft2(surface.coefficients)
        rates = np.random.default_rng([seed, 4]).standard_cauchy(waves.shape) / self.memory_days
        return replace(surface, coefficients=fft.irfft2(waves * np.exp(1j * rates * days), shape))
