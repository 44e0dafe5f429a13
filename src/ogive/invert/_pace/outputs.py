"""The variables in which a series records its glaciers' paces, so that means over many cells can use them."""

from collections.abc import Mapping
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._velocity.error_parts import PACE
from ...core._velocity.map_variables import GAIN_ERROR, PACE_ID
from .._series import Outputs, pixel_variable, window_variable
from .cells import PacedCells
from .curve import Pace

SHARE = "pace_share"
VARIABLES = {
    PACE.variable: window_variable(PACE.units, PACE.long_name),
    PACE_ID: pixel_variable("1", "number of the cell's pace in the mean map; 0 = none", np.uint16),
    SHARE: pixel_variable("1", "share of the cell in the flow of its outline; less where long pairs stick"),
    "pace_gain": pixel_variable("1", "how far the cell follows the pace: 1 = wholly, 0 = it is steady"),
}


def read_paced_cells(paces: tuple[Pace, ...], inputs: Mapping[str, NDArray[Any]]) -> PacedCells:
    """Return the cells of a block with the paces that they follow, if any."""
    zeros = np.zeros(inputs["mean_vx"].size, np.uint16)
    names = ("mean_vx", "mean_vy", "pace_gain", GAIN_ERROR)
    flow_x, flow_y, gain, gain_error = (inputs.get(name, zeros).ravel().astype(np.float64) for name in names)
    return PacedCells(paces, inputs.get(PACE_ID, zeros).ravel(), flow_x + 1j * flow_y, gain, gain_error)


def collect(series: Outputs, cells: PacedCells, inputs: Mapping[str, Any], edges: Any) -> Outputs:
    """Return the pace variables of a block."""
    error = np.where(np.isfinite(series["vx"]), cells.measure_errors(edges), np.nan)
    return {PACE.variable: error, PACE_ID: cells.outline, SHARE: inputs[SHARE].ravel(), "pace_gain": cells.gain}
