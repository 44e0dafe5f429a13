"""The pixel, cell and chip sizes of a velocity, with which the default thresholds of the filters scale."""

from dataclasses import dataclass

import numpy as np
import xarray as xr

from ..core import grid, ground, provenance
from ._patches import Links

NOISE_PX = 0.2
"""Default noise of a match in the median tests [px]. Real rock scatters by 0.08 px, but that value rejects 3 %."""
TOLERANCE_PX = 1.6
"""Default of the largest difference between vectors that agree [px]: a fifth of a search of 8 px."""
JUMP_PX, STRAIN = 0.75, 0.06
"""Cells of one patch differ by at most JUMP_PX + STRAIN [px/px] times their distance: 1.2 px at a step of 8 px."""
MAX_SHEAR = 0.4
"""Steepest gradient that counts as smooth [px/px]. Chips can be matched up to about 0.3."""
DEFAULT_PIXEL_M = 10.0
"""Pixel size assumed where the provenance has none [m], unless the cells are smaller."""
DEFAULT_CHIP_CELLS, MAX_CHIP_CELLS = 8.0, 16.0
"""Upper bounds of a chip's width [cells], if the kernel's chips are unknown and if they are known. They bound the
halo of a block."""


@dataclass(frozen=True)
class Scales:
    """Pixel, cell and chip sizes of a velocity.

    Parameters
    ----------
    pixel, cell : float
        Sizes of an image pixel and of a grid cell, in the same metres as the displacements.
    pixel_known : bool
        True if the provenance records the pixel size.
    min_chip, max_chip : float
        Bounds of a chip's width [cells].
    max_strip : float
        Vectors with a narrower window [cells] come from strips; 0 if there are none.
    """

    pixel: float
    cell: float
    pixel_known: bool
    min_chip: float
    max_chip: float
    max_strip: float = 0.0

    def to_metres(self, pixels: float) -> float:
        """Convert pixels to metres, rounded to two digits so that any part of a grid has the same thresholds."""
        return float(f"{pixels * self.pixel:.2g}")

    @property
    def jump(self) -> float:
        """Default of the largest difference between cells of one patch [m]."""
        return self.to_metres(JUMP_PX + STRAIN * self.cell / self.pixel)

    def links(self, jump: float | None = None, *, min_jump: float = 0.0) -> Links:
        """Return the limits that link cells into a patch [m]. If the pixel size is unknown, any jump is allowed."""
        if jump is None:
            jump = max(min_jump, self.jump) if self.pixel_known else np.inf
        return Links(jump, self.to_metres(MAX_SHEAR * self.cell / self.pixel))


def scales_of(velocity: xr.Dataset) -> Scales:
    """Read the pixel, cell and chip sizes of a velocity from its grid and its provenance."""
    origin = provenance.without_versions(velocity.attrs).get("provenance", {})
    cube, kernel = (part if isinstance(part := origin.get(name), dict) else {} for name in ("cube", "kernel"))
    pixel = cube.get("pixel_size")
    has_chips = "chip_size_width" in velocity
    if pixel is None and not has_chips and not {"mapping", "spatial_ref"} & set(velocity.variables):
        return Scales(DEFAULT_PIXEL_M, 8 * DEFAULT_PIXEL_M, False, 1.0, 1.0)
    geobox = grid.geobox_of(velocity)
    map_cell = abs(geobox.resolution.x)
    # The scales of ogive's own matches are on the ground, whatever the `lengths` of their velocities.
    is_on_map = velocity.attrs.get(ground.LENGTHS) == ground.MAP and not kernel
    cell = map_cell if is_on_map else ground.pixel_size(geobox)
    if pixel is None:
        return Scales(min(DEFAULT_PIXEL_M, cell), cell, False, 1.0, DEFAULT_CHIP_CELLS if has_chips else 1.0)
    step = map_cell / pixel
    chips = kernel.get("chip")
    if not isinstance(chips, int | list):
        return Scales(cell / step, cell, True, 1.0, DEFAULT_CHIP_CELLS)
    min_chip, max_chip = np.clip(np.round([np.min(chips) / step, np.max(chips) / step], 3), 1.0, MAX_CHIP_CELLS)
    max_strip = 0.4 * max(32, np.min(chips)) / step if "ice" in origin else 0.0
    return Scales(cell / step, cell, True, float(min_chip), float(max_chip), float(max_strip))


def chip_cells(velocity: xr.Dataset, scales: Scales) -> xr.Variable:
    """Return the width of every vector's chip [cells], from its stored width in integer metres; 0 if unknown."""
    if "chip_size_width" not in velocity:
        return xr.zeros_like(velocity.variables["vx"], np.float32)
    width: xr.Variable = velocity.variables["chip_size_width"].fillna(0)  # type: ignore[no-untyped-call]
    return width.astype(np.float32) / np.float32(scales.cell)
