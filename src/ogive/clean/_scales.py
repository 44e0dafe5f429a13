"""The sizes that thresholds of filters follow: pixel, cell and chips of a velocity."""

from dataclasses import dataclass

import numpy as np
import xarray as xr

from ..core import grid, ground, provenance
from ._patches import Links

NOISE = 0.2
"""Default `noise` [px]. Good matches on real rock scatter by 0.08 px; a noise of that size rejects 3 % of them."""
TOLERANCE = 1.6
"""Default `tolerance` [px]: a fifth of a search of 8 px."""
JUMP, STRAIN = 0.75, 0.06
"""Cells of one patch differ by at most JUMP [px] + STRAIN [px/px] times their distance: 1.2 px at a step of 8 px."""
SHEAR = 0.4
"""Steepest gradient that counts as smooth [px/px]. Chips can be matched up to about 0.3."""
USUAL_PIXEL = 10.0
"""Of a velocity that does not name its images' pixel [m], unless its cells are smaller."""
USUAL_CHIP, WIDEST_CHIP = 8.0, 16.0
"""Most cells that count as one chip, where the kernel's chips are unknown and where they are known. They bound the
halo of a block."""


@dataclass(frozen=True)
class Scales:
    """Sizes of a velocity.

    Parameters
    ----------
    pixel, cell : float
        Of the images and of the grid, in the metres of the displacements.
    known : bool
        Whether the provenance names the pixel.
    narrowest, widest : float
        Bounds of a chip's width [cells].
    """

    pixel: float
    cell: float
    known: bool
    narrowest: float
    widest: float

    def metres(self, pixels: float) -> float:
        """A length in pixels as metres, to two digits: any part of a grid then has the same thresholds."""
        return float(f"{pixels * self.pixel:.2g}")

    @property
    def jump(self) -> float:
        """Default of the largest difference between cells of one patch [m]."""
        return self.metres(JUMP + STRAIN * self.cell / self.pixel)

    def links(self, jump: float | None = None, *, least: float = 0.0) -> Links:
        """What joins a patch [m]. Without a known pixel nothing says what a jump is, and all vectors that touch do."""
        if jump is None:
            jump = max(least, self.jump) if self.known else np.inf
        return Links(jump, self.metres(SHEAR * self.cell / self.pixel))


def scales_of(velocity: xr.Dataset) -> Scales:
    """From the grid and the provenance."""
    origin = provenance.without_versions(velocity.attrs).get("provenance", {})
    cube, kernel = (part if isinstance(part := origin.get(name), dict) else {} for name in ("cube", "kernel"))
    pixel, has_chips = cube.get("pixel_size"), "chip_size_width" in velocity
    if pixel is None and not has_chips and not {"mapping", "spatial_ref"} & set(velocity.variables):
        return Scales(USUAL_PIXEL, 8 * USUAL_PIXEL, False, 1.0, 1.0)
    geobox = grid.geobox_of(velocity)
    on_map = abs(geobox.resolution.x)
    cell = on_map if velocity.attrs.get(ground.LENGTHS) == ground.MAP else ground.pixel_size(geobox)
    if pixel is None:
        return Scales(min(USUAL_PIXEL, cell), cell, False, 1.0, USUAL_CHIP if has_chips else 1.0)
    step, chips = on_map / pixel, kernel.get("chip")
    if not isinstance(chips, int | list):
        return Scales(cell / step, cell, True, 1.0, USUAL_CHIP)
    narrowest, widest = np.clip(np.round([np.min(chips) / step, np.max(chips) / step], 3), 1.0, WIDEST_CHIP)
    return Scales(cell / step, cell, True, float(narrowest), float(widest))


def chip_cells(velocity: xr.Dataset, scales: Scales) -> xr.DataArray:
    """Width of every vector's chip [cells] as the velocity has it, in whole metres; 0 where it is unknown."""
    if "chip_size_width" not in velocity:
        return xr.zeros_like(velocity["vx"], np.float32)
    return velocity["chip_size_width"].fillna(0).astype(np.float32) / np.float32(scales.cell)
