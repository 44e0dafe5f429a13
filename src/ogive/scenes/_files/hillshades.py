"""Tell hillshades from elevation models. Their names do not: a hillshade usually keeps that of its model."""

import numpy as np
from numpy.typing import NDArray

from . import layers
from .headers import open_image
from .listing import File

HILLSHADE = "hillshade"
"""The platform of a hillshade."""
_SAMPLE_PX = 512
"""Longer side of the copy that is inspected."""
_LAG_PX = 8
_MIN_ROUGHNESS = 0.25
"""Smallest ratio of the steps between neighbours to those over `_LAG_PX`: twice that of a plane. Real elevation models
have 0.16 to 0.23, and hillshades 0.29 to 0.49."""
_MIN_GREYS = 32
"""Masks and counts that come with a model have fewer values."""


def is_hillshade(file: File) -> bool:
    """Test whether a file that is named like a map of heights holds shaded relief.

    Its values must fit into 0 to 255. Low or stretched heights do so too, so its name must also mention shading, or
    else it must have 8 bits and be rougher than terrain.
    """
    with open_image(file.path, file.member) as image:
        shape = tuple(max(1, n // -(-max(image.shape) // _SAMPLE_PX)) for n in image.shape)
        sample = image.read(1, out_shape=shape, masked=True)
    values = sample.astype(np.float64).filled(np.nan)
    greys = np.unique(values[np.isfinite(values)])
    if greys.size < _MIN_GREYS or np.abs(greys).max() > 255:
        return False
    if layers.names_shading(file.stem):
        return True
    return sample.dtype == np.uint8 and _sum_steps(values, 1) > _MIN_ROUGHNESS * _sum_steps(values, _LAG_PX)


def _sum_steps(values: NDArray[np.float64], lag: int) -> float:
    """Sum the absolute differences between pixels that are `lag` apart, along rows and along columns."""
    return float(sum(np.nansum(np.abs(side[lag:] - side[:-lag])) for side in (values, values.T)))
