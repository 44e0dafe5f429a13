"""Matching on coarse pixels: smaller chips, and the scenes that show the standing relief (`kernels/_relief.py`).

Every scene is compared with one fixed set of scenes. So the work grows only with the number of scenes, and a block
needs no other block.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core.provenance import COARSE_PIXEL_M, RELIEF
from ..kernels import Kernel, Multipass, _relief
from ..kernels._relief import Texture
from . import radar
from ._image_faults import IS_TRIAL
from ._rules import PairRules

_CHIPS_PX = (16, *Multipass.chip)  # type: ignore[misc]
"""The default chips, and one that fits between the margins of a valley glacier."""
_SHARES = {10.0: 0.0, 30.0: 0.35}
"""The share of the relief that is removed, by pixel size [m]. The texture of slow ice recurs too, so more would make
that ice too fast."""
MAX_SPEED_M_PER_YR = 300.0
"""Faster ice is matched on the plain images: it moves ten pixels a year, and its margins shear."""
MIN_SCENES = 3
"""The two images of a single pair cannot tell relief from texture."""
_MAX_SCENES = 16
_OTHER_YEAR = np.timedelta64(250, "D")
"""After this time, the ice has moved on or its surface has changed."""


@dataclass(frozen=True, eq=False)
class Relief:
    """The positions of the scenes that show the relief, the times of all scenes, and the share that is removed."""

    scenes: tuple[int, ...]
    times: NDArray[np.datetime64]
    share: float

    def list_others(self, scene: int) -> list[int]:
        """Return the scenes of other years with which this one is compared."""
        return [other for other in self.scenes if abs(self.times[other] - self.times[scene]) >= _OTHER_YEAR]

    def remove(
        self,
        scene: int,
        texture: Texture,
        textures: Mapping[int, Texture],
        origin: tuple[int, int],
        ice: NDArray[np.bool_] | bool,
    ) -> NDArray[np.float32]:
        """Return a scene's texture with less relief on the ice, but not on rock; `textures` are those of `scenes`."""
        others = [textures[other] for other in self.list_others(scene) if other in textures]
        if not others:
            return texture.astype(np.float32)
        relief = _relief.estimate_relief(texture, others, origin)
        return np.asarray(texture - np.float32(self.share) * relief * ice, np.float32)


def add_small_chip(kernel: Kernel) -> Kernel:
    """Return `Multipass` with the chips for coarse pixels, unless it has others than the default."""
    if isinstance(kernel, Multipass) and kernel.chip == Multipass.chip:
        return replace(kernel, chip=_CHIPS_PX)
    return kernel


def decide_relief(cube: xr.Dataset, *, is_removed: bool) -> xr.Dataset:
    """Return a cube that tells `track` whether to match the moving texture, if its pixels are coarse."""
    cube = cube.copy()
    cube.encoding[RELIEF] = is_removed
    return cube


def plan_relief(cube: xr.Dataset, kernel: Kernel, pixel_m: float) -> Relief | None:
    """Choose the scenes that show the relief: spread over time, and of summer if there are enough.

    The result is None unless `Multipass` matches coarse optical images of slow ice: fast ice deforms, and loses its
    finest detail first. A run knows the speed, and uses `decide_relief`. Otherwise a record of several years counts as
    one of slow ice.
    """
    times = cube["time"].values
    is_slow = cube.encoding.get(RELIEF, len(times) >= MIN_SCENES and np.ptp(times) >= _OTHER_YEAR)
    is_coarse = pixel_m >= COARSE_PIXEL_M and not radar.is_radar(cube["sensor"].values)
    if type(kernel) is not Multipass or not (is_coarse and is_slow) or IS_TRIAL in cube.encoding:
        return None
    scenes = np.lexsort([cube["scene_id"].values.astype(str), times])
    first, last = PairRules(season="summer").months(cube) or (1, 12)
    is_summer = (cube["time"].dt.month.values[scenes] - first) % 12 <= (last - first) % 12
    if is_summer.sum() >= _MAX_SCENES:
        scenes = scenes[is_summer]
    chosen = np.linspace(0, len(scenes) - 1, min(len(scenes), _MAX_SCENES)).round().astype(int)
    share = float(np.interp(pixel_m, list(_SHARES), list(_SHARES.values())))
    return Relief(tuple(scenes[chosen].tolist()), times, round(share, 2))
