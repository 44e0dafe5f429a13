"""The dataset of a job: names, units, dates, georeference and provenance."""

import hashlib
import json
import logging
from collections.abc import Mapping
from typing import Any

import numpy as np
import xarray as xr

from ...core import grid, provenance
from ...core._velocity import not_asked
from ...core.kinds import Kind
from .._outlines.common import flag_attributes
from .inputs import StrainInput
from .job import StrainJob, map_blocks

log = logging.getLogger("ogive")

_KEPT_ATTRIBUTES = ("time_coverage_start", "time_coverage_end", "projection")


def make_maps(
    velocity: xr.Dataset, source: StrainInput, job: StrainJob, kind: Kind, labels: Mapping[str, tuple[str, str]]
) -> xr.Dataset:
    """Return the outputs of a job with their long names and units; lazy if the velocity is."""
    dims = (source.time, "y", "x") if source.time else ("y", "x")
    variables = {}
    for name, array in map_blocks(job, source).items():
        attrs = {**_describe(name, kind, labels), "grid_mapping": "mapping"}
        variables[name] = xr.Variable(dims, array if source.time else array[0], attrs)
    dates = [name for name in (*velocity.coords, "time_bnds") if name in velocity.variables]
    coords = {n: velocity.variables[n] for n in dates if not {"y", "x"} & set(velocity[n].dims) and n != "spatial_ref"}
    coords |= {axis: velocity[axis].variable for axis in ("y", "x")} | {"mapping": grid.mapping(source.geobox)}
    origin = provenance.without_versions(velocity.attrs).get("provenance", {})
    attrs = {
        "Conventions": "CF-1.11",
        "kind": kind.name,
        "width": source.width,
        "year_length_days": grid.YEAR_DAYS,
        "note": "; ".join(source.notes),
        "provenance": json.dumps(origin, sort_keys=True, default=str),
        **{name: velocity.attrs[name] for name in _KEPT_ATTRIBUTES if name in velocity.attrs},
    }
    maps = not_asked.add_layer(xr.Dataset(variables, coords, attrs), velocity)
    return maps if source.layers["vx"].chunks else maps.compute()


def record_step(maps: xr.Dataset, source: StrainInput, function: str, **parameters: Any) -> xr.Dataset:
    """Log the notes of a result, and add its step to the provenance."""
    for note in source.notes:
        log.warning("%s: %s", function, note)
    mask = source.layers.get("ice")
    ice = None if mask is None else hashlib.sha256(np.packbits(mask.values).tobytes()).hexdigest()[:16]
    return provenance.record(maps, f"structure.{function}", width=source.width, ice=ice, **parameters)


def _describe(name: str, kind: Kind, labels: Mapping[str, tuple[str, str]]) -> dict[str, Any]:
    if name == "flag":
        return flag_attributes(kind)
    long_name, units = labels[name.removesuffix("_error")]
    return {
        "long_name": f"error of the {long_name} (1 sigma)" if name.endswith("_error") else long_name,
        "units": units,
    }
