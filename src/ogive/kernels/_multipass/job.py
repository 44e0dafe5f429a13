"""What the passes of `Multipass` share: the prepared windows of a pair, and the cells to match."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np

from . import guide as _guide
from . import plan as _plan
from .deform import dilate
from .lattice import (
    Cells,
    Engine,
    Image,
    Lattice,
)
from .plan import Plan

Trim = tuple[tuple[int, int], tuple[int, int]]
"""The pixels of its halo that a window lacks, beyond the image: above and below, left and right; whole cells."""
NO_TRIM: Trim = ((0, 0), (0, 0))


class ScenePyramid(NamedTuple):
    """A scene window, prepared: filtered as asked, high-passed, and reduced."""

    image: Image
    highpassed: Image
    levels: tuple[_guide.Level, ...]
    rim: int
    """The pixels along the edge of the full halo on which no strip depends."""
    texture: Any = None
    """A `_strips.texture.Texture`, if margins are matched in strips."""
    area: Cells | None = None
    """The output cells of the whole window that are wanted in any block; by default all."""
    trim: Trim = NO_TRIM


class Job(NamedTuple):
    """The inputs that all passes share."""

    engine: Engine
    pair: Sequence[ScenePyramid]
    lattice: Lattice
    plan: Plan
    output: tuple[slice, slice]
    """The cells that are asked for."""
    wanted: Cells | None = None
    """The output cells whose results are used; by default all."""
    area: Cells | None = None
    """The cells of the lattice that may be searched, from `widen_area`; by default all."""

    @property
    def images(self) -> list[Image]:
        """Image 1 and 2."""
        return [window.image for window in self.pair]

    @property
    def highpassed(self) -> list[Image]:
        """Both images with a mean of 0, whatever the filter is."""
        return [window.highpassed for window in self.pair]

    def within(self, margin: int) -> Cells:
        """Return the wanted cells and so many around, as far as they may be searched."""
        cells = np.zeros(self.lattice.shape, np.bool_)
        if self.wanted is None:
            cells[tuple(slice(max(span.start - margin, 0), span.stop + margin) for span in self.output)] = True
        else:
            cells[self.output] = self.wanted
            cells = dilate(cells, margin)
        return cells if self.area is None else cells & self.area


def widen_area(area: Cells | None, lattice: Lattice, plan: Plan) -> Cells | None:
    """Return the cells of a lattice in or beside the `area` of a `ScenePyramid`."""
    if area is None:
        return None
    rows, columns = (lattice.centres(axis).astype(int) // plan.step for axis in (0, 1))
    return np.asarray(dilate(area, -(-_plan.AREA_RADIUS * plan.stride * plan.cell // plan.step))[np.ix_(rows, columns)])
