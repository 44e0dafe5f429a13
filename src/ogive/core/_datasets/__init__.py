"""Standard form for the xarray arguments of every public function.

Users apply xarray between our steps. `standard_input` undoes what that does to the form of a dataset, and refuses what
changes its meaning, so that the code behind it may take axes by position and flags as bits:

    axes          dimensions in the order (time, band, y, x); y descending, x and the time of a series ascending
    georeference  pixel centres and a grid mapping, where stackstac has corners and an EPSG code
    values        scale, offset, fill value and unit applied: velocities and dh/dt in m/yr, heights in m
    variables     flags and masks as integers, and one value for each pair where `where` has broadcast it over the map
    needs         a time axis, dates and flags where a selection has dropped them
    when          a date, month or year as the layers of that time
    directions    components along the axes of the map that the cells are on

`lengths` serves the steps in which metres of the map may meet those of the ground.
"""

from .directions import check_directions, projection_attribute
from .entry import Images, standard_input
from .variables import apply_fill_values, restore_variables
from .when import When

__all__ = [
    "Images",
    "When",
    "apply_fill_values",
    "check_directions",
    "projection_attribute",
    "restore_variables",
    "standard_input",
]
