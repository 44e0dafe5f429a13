"""Means over polygons, lines and gates, tables of glaciers, and changes between periods, each with its error.

The errors of neighbouring cells are correlated, so a mean is far less certain than its number of cells suggests.

`read_places` -> weights of cells (`_footprint`) -> their vectors, each chunk read once (`_gather`) -> gaps filled
(`_gaps`) -> means and the parts of their errors (`_average`, `_speed`) -> periods (`_periods`) -> `mean`, `table`,
`change_table`. The map of `change` applies `_periods` to each cell.
"""

from ..cube.places import read_places
from ._change import change, change_table
from ._means import mean, table
from ._periods import period
from ._write import write_table

__all__ = ["change", "change_table", "mean", "period", "read_places", "table", "write_table"]
