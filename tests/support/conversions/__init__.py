"""The converters of real test data, by the names that `tests/data/sets.yaml` gives them.

Each reads the folder `sources`, laid out as in `tests/data/sources.csv`, and writes into the folder `target`. Files of
the set that need no conversion are already in `target`.
"""

from collections.abc import Callable
from functools import partial
from pathlib import Path

from .fronts import convert_fronts
from .ice import convert_huascaran, convert_ice_points
from .kaskawulsh import convert_kaskawulsh
from .outlets import convert_crane, convert_jakobshavn
from .records import convert_cdse_items, convert_charts, convert_rema_item
from .stakes import convert_stakes
from .swiss import convert_swiss_glacier
from .volcanoes import LASCAR, LONGAVI, PLANCHON, SAN_PEDRO, TATARA, convert_landsat, convert_sentinel2

CONVERTERS: dict[str, Callable[[Path, Path], None]] = {
    "cdse_items": convert_cdse_items,
    "charts": convert_charts,
    "crane": convert_crane,
    "fronts": convert_fronts,
    "huascaran": convert_huascaran,
    "ice_points": convert_ice_points,
    "jakobshavn": convert_jakobshavn,
    "kaskawulsh": convert_kaskawulsh,
    "lascar": partial(convert_sentinel2, LASCAR),
    "longavi": partial(convert_landsat, LONGAVI),
    "planchon": partial(convert_sentinel2, PLANCHON),
    "planchon_nir": partial(convert_sentinel2, PLANCHON, channels=[2]),
    "rema_item": convert_rema_item,
    "san_pedro": partial(convert_landsat, SAN_PEDRO),
    "stakes": convert_stakes,
    "swiss_glacier": convert_swiss_glacier,
    "tatara": partial(convert_landsat, TATARA),
}
