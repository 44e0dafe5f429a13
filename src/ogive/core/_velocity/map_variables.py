"""The variables of a mean map: one table, which maps, corrected pairs and the mosaics of regions all follow.

A new variable takes a row in `MAP_VARIABLES`, and a producer in `invert._mean_fit.passes.estimate_map`. Mark its row
`is_optional`, because stored maps lack it.

The checksum of corrected pairs covers their copies of these variables, in the order of the rows. So if you add or move
a copied row, pairs that were corrected before count as another computation.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, IntEnum, auto
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ... import flags
from .._attrs import RATE, map_attributes
from .error_parts import COMMON, STUCK
from .rock_check import STILL_GROUND

OUTLINE = "outline"
"""The coordinate of a mask that numbers its polygons, and so parts glaciers that touch."""
PACE_ID = "pace_id"
"""The variable that says which pace a cell follows."""
GLACIER = "glacier"
"""The variable that numbers the outlines of the ice from 1 on, the largest first."""
GAIN_ERROR = "pace_gain_error"
COARSE_STUCK = "coarse_stuck"
"""Variable of a mean map of several pixel sizes: 1 where the long pairs of the coarser ones were left out."""


class Remark(IntEnum):
    """The bits of a mean map's variable `quality`. The mosaic of a region uses these bits and further ones."""

    SEASONAL = 1
    """The good pairs cover only the `months` of a season."""
    MAYBE_STUCK = 32
    """Long pairs show no motion, and the short ones do not confirm that: they may have matched standing relief."""
    SOME_YEARS = 64
    """The good pairs leave out over two months in a row, and the glacier's pace does not give the speed of that time.
    A `SEASONAL` cell gets this bit only for a gap of over a year."""
    CONTRADICTED = 128
    """The value is far from what the cell's own shortest pairs agree on. Its error covers both."""


class Copied(Enum):
    """When corrected pairs get a copy of a variable, with `mean_` before its name."""

    ALWAYS = auto()
    FOR_LEVEL = auto()
    """If the map's period holds that of the pairs. A series needs these variables to take its level from the map."""
    FOR_WHOLE_MAP = auto()
    """If the map was fitted to just these pairs. No series needs these variables; they only restore the map."""
    NEVER = auto()
    """`apply_mean_map` stores the variable in a form of its own."""


class Coarsening(Enum):
    """How the pyramid of a region's mosaic joins four cells into one."""

    MEAN = auto()
    """Errors are averaged like values: those of neighbouring cells are far from independent."""
    ANY_BIT = auto()
    OWN_RULE = auto()
    """`products.regional._pyramid.coarsen` has a rule for this variable alone."""


@dataclass(frozen=True, eq=False)
class MapVariable:
    """A row of the table."""

    name: str
    dtype: type[np.generic]
    attrs: Mapping[str, Any]
    copied: Copied = Copied.FOR_WHOLE_MAP
    coarsening: Coarsening | None = None
    """None if the mosaics of regions lack the variable."""
    cog_nodata: float | None = None
    """The value of empty cells in a region's GeoTIFFs; None if the variable gets no such files."""
    is_optional: bool = False
    """Whether a map is complete without the variable."""

    @property
    def is_float(self) -> bool:
        """True if the variable can hold NaN."""
        return issubclass(self.dtype, np.floating)

    @property
    def fill_value(self) -> float:
        """The value in cells without a velocity."""
        return np.nan if self.is_float else 0

    def cast(self, values: NDArray[Any]) -> NDArray[Any]:
        """Return a copy with the variable's own type. In an integer, NaN becomes 0."""
        return np.array(values if self.is_float else np.nan_to_num(values), self.dtype)


def describe_quality(bits: type[IntEnum]) -> dict[str, Any]:
    """Return the attributes of a variable `quality` with these bits."""
    return {
        "long_name": "remarks on the value",
        "flag_masks": np.array(list(bits), np.uint8),
        "flag_meanings": " ".join(bit.name.lower() for bit in bits),
    }


def _make_error_rows(
    name: str, long_name: str, copied: Copied = Copied.FOR_WHOLE_MAP, coarsening: Coarsening | None = None
) -> list[MapVariable]:
    """Return the two rows of an error; "{}" stands for vx and vy."""
    return [
        MapVariable(name.format(axis), np.float32, {**RATE, "long_name": long_name.format(axis)}, copied, coarsening)
        for axis in ("vx", "vy")
    ]


_ROWS = (
    MapVariable("vx", np.float32, map_attributes("vx"), Copied.NEVER, Coarsening.MEAN, cog_nodata=np.nan),
    MapVariable("vy", np.float32, map_attributes("vy"), Copied.NEVER, Coarsening.MEAN, cog_nodata=np.nan),
    MapVariable("v", np.float32, map_attributes("v"), coarsening=Coarsening.OWN_RULE, cog_nodata=np.nan),
    *_make_error_rows("{}_error", "error of {}, 1 sigma", Copied.FOR_LEVEL, Coarsening.MEAN),
    MapVariable(
        "v_error",
        np.float32,
        {**RATE, "long_name": "error of v, 1 sigma"},
        coarsening=Coarsening.MEAN,
        cog_nodata=np.nan,
    ),
    *_make_error_rows(COMMON.variable, COMMON.long_name, Copied.FOR_LEVEL, Coarsening.MEAN),
    *_make_error_rows(
        "{}_smoothing_error",
        "part of {}_error from the smoothing by chips and among neighbours",
        coarsening=Coarsening.MEAN,
    ),
    *_make_error_rows(STUCK.variable, STUCK.long_name),
    MapVariable(
        "count",
        np.uint32,
        {"units": "1", "long_name": "number of good pairs"},
        Copied.FOR_LEVEL,
        Coarsening.MEAN,
        cog_nodata=0,
    ),
    MapVariable(
        "stuck_count",
        np.uint32,
        {"units": "1", "long_name": "number of pairs that matched relief which stays in place"},
    ),
    MapVariable(
        "short_days",
        np.float32,
        {"units": "day", "long_name": "baseline below which pairs are short, and judge the longer ones"},
    ),
    MapVariable(
        "months",
        np.uint16,
        {
            "long_name": "months of the year that good pairs cover",
            "flag_masks": 1 << np.arange(12, dtype=np.uint16),
            "flag_meanings": "january february march april may june july august september october november december",
        },
        coarsening=Coarsening.ANY_BIT,
        cog_nodata=0,
    ),
    MapVariable("flag", np.uint16, flags.attributes(), coarsening=Coarsening.OWN_RULE),
    # A quality of 0 is a value without remarks, so it cannot mark an empty cell.
    MapVariable("quality", np.uint8, describe_quality(Remark), Copied.ALWAYS, Coarsening.OWN_RULE, cog_nodata=255),
    MapVariable(
        PACE_ID,
        np.uint16,
        {"long_name": "number of the cell's pace in the attribute paces, from 1; 0 = none"},
        Copied.NEVER,
    ),
    MapVariable(
        "pace_gain",
        np.float32,
        {"units": "1", "long_name": "how far the cell follows the pace: 1 = wholly, 0 = it is steady"},
        Copied.NEVER,
    ),
    MapVariable(GAIN_ERROR, np.float32, {"units": "1", "long_name": "error of pace_gain, 1 sigma"}, Copied.NEVER),
    MapVariable(
        STILL_GROUND,
        np.uint8,
        {"long_name": "1 on the stable ground on which the errors were checked"},
        Copied.NEVER,
        is_optional=True,
    ),
    MapVariable(
        GLACIER,
        np.uint16,
        {"long_name": "number of the cell's outline, from 1 for the largest; 0 = no ice"},
        Copied.NEVER,
        is_optional=True,
    ),
    MapVariable(
        COARSE_STUCK,
        np.uint8,
        {"long_name": "1 where long pairs of coarser pixels read slower than finer ones, and were left out"},
        is_optional=True,
    ),
)
MAP_VARIABLES: Mapping[str, MapVariable] = {row.name: row for row in _ROWS}
"""The table, by the names of the variables."""


def list_copied(*cases: Copied) -> tuple[str, ...]:
    """Return the names of the variables that corrected pairs get in these cases, one case after the other.

    Examples
    --------
    >>> list_copied(Copied.ALWAYS, Copied.FOR_LEVEL)
    ('quality', 'vx_error', 'vy_error', 'vx_common_error', 'vy_common_error', 'count')
    """
    return tuple(row.name for case in cases for row in MAP_VARIABLES.values() if row.copied is case)


def fill_gaps(maps: Mapping[str, NDArray[Any]], has_value: NDArray[np.bool_]) -> dict[str, NDArray[Any]]:
    """Return variables of a map with their own types, and with their fill values in the cells without a velocity."""
    rows = [MAP_VARIABLES[name] for name in maps]
    return {row.name: row.cast(np.where(has_value, maps[row.name], row.fill_value)) for row in rows}
