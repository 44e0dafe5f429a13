"""The grid on which `Multipass` works, and how far around the output each of its passes has to.

A pass asks the neighbours of a cell, which an earlier pass must have matched. So margins add up from the last pass to
the first; with them, no tiling changes a bit.
"""

from dataclasses import dataclass
from functools import cached_property

from .._refinement import refine
from . import guide

NEIGHBOURS_PER_CHIP = 4
"""Neighbours lie a quarter of the smallest chip apart; on finer grids, so many along a chip."""
PATCH_RADIUS = 6
"""Neighbours to each side that a patch of the smallest chip is followed for."""
LARGE_PATCH_RADIUS = 8
"""Neighbours to each side for a patch of larger chips."""
HINT_RADIUS = 2
"""Neighbours to each side for the few peaks that hint at a displacement."""
SHEAR_RADIUS = 3
"""Neighbours within which two hints that differ call for half chips."""
HALF_PATCH_RADIUS = 4
"""Neighbours to each side for a patch of half chips."""
MIN_HALF_CHIP_PX = 16
"""Least width of a half chip that is searched: the peaks of a narrower one are mostly chance."""
RESIDUAL_PATCH_RADIUS = 3
"""Neighbours to each side for a patch on the deformed image."""
GROWTH_RADIUS = 4
"""Neighbours by which the second match may go beyond the first: a gap of two chips is closed from its sides."""
FILL_RADIUS = 2 * GROWTH_RADIUS
"""Neighbours by which the field that deforms image 2 is extended, so that it spans a gap of two chips."""
SMOOTHING_RADII = (1, 2)
"""Distances of the 3 x 3 neighbours whose means smooth the field that deforms image 2, to more than a chip's width: the
second match cannot see finer wiggles, so they would pass into the result."""
RESIDUAL_SEARCH_PX = 4
"""Range of the search on the deformed image [px]."""
EDGE_RADIUS = 3
"""Neighbours within which a gap, or a strong match, bears on a vector."""
SPREAD_RADIUS = 5
"""Neighbours from which a match can spread to a cell: by a larger chip, or by a chain of chance matches."""
MARGIN_RADIUS = 3
"""Neighbours within which the other side of a sharp margin must show."""
HALF_CHIP = 2
"""Distance of the neighbour whose chip lies wholly beside a cell: half a chip."""
AREA_RADIUS = 2
"""Neighbours around the wanted cells that are searched to judge these."""
STRIP_RADIUS = 16
"""Neighbours that bear on a strip, through the direction of its margin."""


@dataclass(frozen=True)
class Plan:
    """Chips and output step [px]; margins are in cells of the working grid.

    Examples
    --------
    >>> [(Plan((32,), step).cell, Plan((32,), step).stride) for step in (2, 8, 32)]
    [(2, 4), (8, 1), (16, 1)]
    """

    chips: tuple[int, ...]
    step: int
    shortcuts: bool = True
    half_chips: bool = True

    @cached_property
    def cell(self) -> int:
        """Side of a working cell [px]. Chips must overlap by half to show a patch, so a sparse grid is subdivided."""
        chip = self.chips[0]
        step = self.step
        parts = [
            part for part in range(max(1, chip // 8), chip // 2 + 1) if step % part == 0 and (step - part) % 2 == 0
        ]
        return max(parts, default=step) if step > chip // 2 else step

    @cached_property
    def stride(self) -> int:
        """Distance of neighbours [cells]."""
        return max(1, round(self.chips[0] / (NEIGHBOURS_PER_CHIP * self.cell)))

    @property
    def middle(self) -> int:
        """Width of the middle of a chip [px]: half of it, centred."""
        return self.chips[0] // 4 * 2 + self.chips[0] % 2

    @property
    def searches_half(self) -> bool:
        """True if half chips are searched in strong shear."""
        return self.half_chips and self.middle >= max(MIN_HALF_CHIP_PX, self.cell)

    def large_stride(self, chip: int) -> int:
        """Return the distance of the neighbours of a larger chip [cells]."""
        return max(1, round(chip / (2 * NEIGHBOURS_PER_CHIP * self.cell)))

    def strain_radius(self, chip: int) -> int:
        """Return the radius of the neighbours from which the refinement takes a cell's strain [cells]."""
        return refine.reach(chip, self.cell)

    @property
    def reaches(self) -> int:
        """The factor on the distance over which starts must be known: a neighbour's block needs further cells."""
        return 2 if self.shortcuts else 1

    @property
    def deformed_around(self) -> int:
        """Cells around one whose pixels are read when it is matched on the deformed image."""
        return -(-((self.chips[0] - self.cell) // 2 + RESIDUAL_SEARCH_PX + refine.PIXELS) // self.cell)

    @property
    def refined(self) -> int:
        """Margin of the cells that are refined on the images as they are."""
        return (HALF_CHIP + 1) * self.stride + self.reaches * self.strain_radius(self.chips[-1])

    @property
    def matched_again(self) -> int:
        """Margin of the cells that are searched on the deformed image."""
        return max(self.strain_radius(self.chips[0]), self.stride) + RESIDUAL_PATCH_RADIUS * self.stride

    @property
    def sided(self) -> int:
        """Margin of the cells that are asked on which side of a sharp margin they lie."""
        at_margins = max(self.refined, self.matched_again + self.strain_radius(self.chips[0]) + HALF_CHIP * self.stride)
        return at_margins + MARGIN_RADIUS * self.stride

    @property
    def searched(self) -> int:
        """Margin of the cells that are searched on the images as they are."""
        around = max(self.deformed_around + 1, self.strain_radius(self.chips[0]) + self.stride)
        known = max(
            self.matched_again + around + (FILL_RADIUS + 1 + sum(SMOOTHING_RADII)) * self.stride,
            self.sided + HALF_CHIP * self.stride,
        )
        patches = [(LARGE_PATCH_RADIUS + 1) * self.large_stride(chip) for chip in self.chips[1:]]
        if self.searches_half:
            patches.append((HINT_RADIUS + SHEAR_RADIUS + HALF_PATCH_RADIUS) * self.stride)
        return known + EDGE_RADIUS * self.stride + max([PATCH_RADIUS * self.stride, *patches])

    @property
    def beyond_image(self) -> int:
        """Margin on a side where the image ends: nothing is matched there, but fields are filled and smoothed."""
        neighbours = max(FILL_RADIUS + 1 + sum(SMOOTHING_RADII), STRIP_RADIUS)
        return min(self.searched, neighbours * self.stride + self.step // self.cell // 2)

    @property
    def pixels(self) -> int:
        """Pixels around the output that it depends on where nothing moves."""
        chips = self.chips[-1] // 2 + self.deformed_around * self.cell
        return (self.searched + 1) * self.cell + max(guide.reach_of(self.chips[0]), chips)
