"""The outline of the ice in one window."""

from dataclasses import dataclass

import numpy as np
from numpy.typing import NDArray


@dataclass(frozen=True)
class Outline:
    """The ice of a window, for all its scenes."""

    ice: NDArray[np.bool_]
