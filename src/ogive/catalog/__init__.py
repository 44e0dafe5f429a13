"""The catalogs: which archives, products and sensors ogive knows, and what an item of an archive is.

`ogive.catalog(...)` opens them, `table` lists what they hold, `check` tries their archives. Their entries name the
intake readers `ogive.catalog:StacItems`, `StacCube`, `Velocity`, `Mosaic`, `RegionItems`, `RegionMosaic` and
`RegionGlaciers`.
"""

import sys
from types import ModuleType
from typing import Any

from ..scenes.sensors import Sensor
from ._archives import check, table
from ._intake import Mosaic, StacCube, StacItems, Velocity, open_catalog
from ._region import RegionGlaciers, RegionItems, RegionMosaic

__all__ = [
    "Mosaic",
    "RegionGlaciers",
    "RegionItems",
    "RegionMosaic",
    "Sensor",
    "StacCube",
    "StacItems",
    "Velocity",
    "check",
    "open_catalog",
    "table",
]


class _Catalogs(ModuleType):
    """Makes this module callable: `ogive.catalog(...)` opens catalogs."""

    def __call__(self, *name_or_path: Any, **parameters: Any) -> Any:
        """See `open_catalog`."""
        return open_catalog(*name_or_path, **parameters)


sys.modules[__name__].__class__ = _Catalogs
