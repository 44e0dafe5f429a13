"""What earlier releases have left in the folder of a run or a region, in today's terms."""

from typing import Any

import xarray as xr
from shapely.geometry import shape

from ...core._storage.paths import AnyPath
from ...core._velocity.corrections import read_findings
from ...invert import apply_mean_map
from ...scenes._places.known import find_known
from . import CORRECTIONS

FORMER_STORES = (CORRECTIONS, "series.next.zarr", "filtered.tmp")
"""Stores that no run writes any more. They belong to the pairs and the series of their time, and go with these."""
_FORMER_BOXES = {(-65.2, 79.3, -62.8, 79.95): "Humboldt Glacier", (-67.24, -69.7, -65.96, -69.26): "Fleming Glacier"}
"""The boxes that 0.3.0 gave these outlets."""


def find_former_file(output: AnyPath, name: str) -> AnyPath | None:
    """Return an internal file that lies in a run's folder itself, as all did up to 0.6.0. It stays there."""
    return output / name if (output / name).is_file() else None


def upgrade_choices(saved: Any) -> Any:
    """Give the null entries of saved choices their defaults: up to 0.6.0, `borrowed` could be null."""
    return {name: value for name, value in saved.items() if value is not None} if isinstance(saved, dict) else saved


def upgrade_area(aoi: Any) -> Any:
    """Return today's box of an outlet if the area is its former box, as numbers or as a polygon; else the area."""
    box = shape(aoi).bounds if isinstance(aoi, dict) and aoi.get("type") == "Polygon" else aoi
    if isinstance(box, list | tuple):
        for former, name in _FORMER_BOXES.items():
            if tuple(box) == former:
                return list(find_known(name)[0].box or ())
    return aoi


def ensure_corrected(velocity: xr.Dataset, mean: xr.Dataset) -> xr.Dataset:
    """Return a run's pairs corrected by its map. Up to 0.2.0, they were stored without that step."""
    return apply_mean_map(velocity, mean) if read_findings(velocity) is None else velocity
