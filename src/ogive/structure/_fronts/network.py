"""The small U-Net that marks calving fronts in a straightened image, in NumPy.

`benchmarks/structure/front_model` in the source tree trains it.
"""

from collections.abc import Mapping
from functools import cache
from itertools import product
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from scipy import ndimage

from .box import Floats
from .pixels import fill_gaps

Maps = NDArray[np.float32]
Weights = Mapping[str, Maps]
"""The kernel (rows, columns, in, out) of each layer by its name, and its bias by that name with "_bias"."""

MODEL = Path(__file__).with_name("front-net-1.npz")
"""The shipped weights. The JSON file beside them has their training command, and credits their data."""
CHANNELS = (8, 16, 32, 40, 40)
"""The channels of each level; a level has half the resolution of the one before."""
N_INPUTS = 4
_START_PX = 30
"""The beginning of the centreline, whose brightness is taken as the glacier's."""


@cache
def load_weights(path: Path = MODEL) -> Weights:
    """Read the weights of a model."""
    with np.load(path) as file:
        return {name: file[name].astype(np.float32) for name in file.files}


def compute_inputs(image: Floats) -> Maps:
    """Return brightness, pattern, roughness and the pixels that are seen, (rows, columns, 4), without a unit."""
    is_seen = np.isfinite(image)
    if not is_seen.any():
        return np.zeros((*image.shape, N_INPUTS), np.float32)
    start = np.flatnonzero(is_seen.any(0))[:_START_PX]
    level = np.median(image[:, start][is_seen[:, start]])
    image = fill_gaps(image, ~is_seen) - level
    # The floor keeps the rounding of a constant image from becoming texture.
    unit = np.abs(image - ndimage.uniform_filter(image, 5))[is_seen].mean() + 1e-5 * abs(level) + 1e-30
    scaled = (image / unit).astype(np.float32)
    pattern = scaled - ndimage.uniform_filter(scaled, 7)
    pattern /= ndimage.uniform_filter(np.abs(pattern), 15) + 0.1
    roughness = ndimage.uniform_filter(np.abs(scaled - ndimage.uniform_filter(scaled, 3)), 3)
    inputs = [np.arcsinh(scaled / 4), np.arcsinh(pattern), np.log(2 * roughness + 0.1), np.ones_like(scaled)]
    return np.asarray(np.stack(inputs, -1) * is_seen[..., None], np.float32)


def apply_network(inputs: Maps, weights: Weights) -> Maps:
    """Return the log-odds (rows, columns, 2) that a pixel is the front of its row, and that it is glacier."""
    rows, columns = inputs.shape[:2]
    multiple = 2 ** (len(CHANNELS) - 1)

    def convolve(name: str, maps: Maps) -> Maps:
        kernel = weights[name]
        (height, width) = maps.shape[:2]
        padded = np.pad(maps, [(len(kernel) // 2,) * 2] * 2 + [(0, 0)])
        taps = product(range(len(kernel)), repeat=2)
        return sum((padded[y : y + height, x : x + width] @ kernel[y, x] for y, x in taps), weights[f"{name}_bias"])

    maps = convolve("down0", np.pad(inputs, [(0, -rows % multiple), (0, -columns % multiple), (0, 0)])).clip(0)
    finer = []
    for level in range(1, len(CHANNELS)):
        finer.append(maps)
        maps = (maps[::2, ::2] + maps[::2, 1::2] + maps[1::2, ::2] + maps[1::2, 1::2]) / 4
        maps = convolve(f"mix{level}", convolve(f"down{level}", maps).clip(0)).clip(0)
    for level in reversed(range(len(finer))):
        maps = convolve(f"up{level}", finer[level] + convolve(f"lift{level}", maps).repeat(2, 0).repeat(2, 1)).clip(0)
    return convolve("out", maps)[:rows, :columns]
