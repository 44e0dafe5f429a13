"""Detection of long pairs from coarse sensors that read too slow, by comparison with the map of the finest sensor.

Where ice moves only a few coarse pixels in a long pair, its correlation peak merges with that of standing relief.
Such pairs read a fraction of the speed, agree with each other, and would outweigh the finer sensor.
"""

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core import grid, provenance
from ._priors import MAP_SHORT_YEARS

_MIN_MOTION_SIGMAS = 2.0
"""A cell is tested only if its speed in the finest sensor's map exceeds this many sigmas."""
_MIN_SPEED_FRACTION = 0.75
"""The fraction of the finest sensor's speed that most coarse long pairs must reach; ordinary ice varies less from year
to year. Ice that has truly sped up loses only precision, since its short pairs are kept."""


def find_coarse_long(velocity: xr.Dataset) -> xr.Variable:
    """Test which pairs are long, and were matched on coarser pixels than others."""
    sizes = provenance.list_pair_pixels(velocity)
    is_long = grid.pair_days(velocity).values >= MAP_SHORT_YEARS * grid.YEAR_DAYS
    return xr.Variable("mid_date", is_long & (sizes > sizes.min()))


def find_stuck_cells(velocity: xr.Dataset, finer: xr.Dataset) -> NDArray[np.bool_]:
    """Find the cells in which the finer map shows motion, and most long pairs of coarser pixels fall short of it."""
    pairs = velocity.isel(mid_date=find_coarse_long(velocity).values).variables
    flow = finer.variables
    scalar_product = pairs["vx"] * flow["vx"] + pairs["vy"] * flow["vy"]
    n_slow = (scalar_product < _MIN_SPEED_FRACTION * flow["v"] ** 2).sum("mid_date")
    is_mostly_slow = 2 * n_slow > scalar_product.count("mid_date")
    is_moving = flow["v"] > _MIN_MOTION_SIGMAS * flow["v_error"]
    return np.asarray((is_mostly_slow & is_moving).transpose("y", "x").values)
