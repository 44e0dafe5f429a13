"""The vertical datum of each DEM, the one datum of the stack, and the shifts between them."""

import logging
import math
from collections import Counter
from collections.abc import Sequence
from typing import Any

import numpy as np
from odc.geo.geobox import GeoBox

from ...core import ground
from ...core._advice import advise
from ...core._affine import apply_affine
from ...core._crs import get_transformer
from ...cube._dem_stack import SmoothField
from ...errors import ItemError, ParameterError
from ..datums import ELLIPSOID, UNKNOWN, datum_in_name, datum_shift, find_geoids, parse_datum
from .listing import Dem, values_by_dem

log = logging.getLogger("ogive")

_NODE_SPACING_M, _MAX_NODES = 500.0, 1024
"""The shift is computed at nodes this far apart, a ninth of the spacing of EGM2008, and travels with the stack: workers
need no grid file. Beyond 500 km a side the nodes lie further apart."""


def settle_datums(dems: Sequence[Dem], datum: Any) -> list[str]:
    """Return the datum of each DEM: the user's for it, else that of its coordinate system, its name or its product.

    Raises
    ------
    ParameterError
        One datum is given for all, but all have another.
    """
    own = [_own_datum(dem) for dem in dems]
    if hasattr(datum, "items") or isinstance(datum, list | tuple):
        named = values_by_dem(datum, dems, "datum")
        return [known if name is None else parse_datum(name) for known, name in zip(own, named, strict=True)]
    common = parse_datum(datum)
    if common != UNKNOWN and UNKNOWN not in own and set(own) != {common}:
        other = next(k for k, known in enumerate(own) if known != common)
        raise ParameterError(
            "datum",
            rule="is for DEMs whose own is unknown, and all have one",
            value=f"{dems[other].name} above {own[other]}",
            fix=advise(
                "pass {to_datum=$common} to convert",
                "{datum={$name: $common}} to correct it",
                common=repr(common),
                name=repr(dems[other].name),
            ),
        )
    return [common if known == UNKNOWN else known for known in own]


def _own_datum(dem: Dem) -> str:
    if dem.raster.vertical_crs:
        return parse_datum(dem.raster.vertical_crs)
    named = datum_in_name(dem.name)
    return dem.product.datum if named == UNKNOWN and dem.product else named


def choose_datum(dems: Sequence[Dem], datums: Sequence[str], to_datum: Any) -> str:
    """Return the datum of the stack: the user's, else the ellipsoid if any DEM has it, else that of most DEMs.

    Raises
    ------
    ItemError
        A DEM of unknown datum would have to be converted, or lies beside DEMs of a known one.
    """
    examples = {datum: dem.name for dem, datum in zip(reversed(dems), reversed(datums), strict=True)}
    described = ", ".join(f"{name}: {datum}" for datum, name in sorted(examples.items()))
    if to_datum is not None:
        target = parse_datum(to_datum, "to_datum")
    else:
        known = Counter(datum for datum in datums if datum != UNKNOWN)
        target = ELLIPSOID if ELLIPSOID in known else max(sorted(known), key=known.__getitem__, default=UNKNOWN)
    if target != UNKNOWN and UNKNOWN in examples:
        raise ItemError(
            "DEMs",
            rule="must all have a known vertical datum, as geoid and ellipsoid are up to 100 m apart",
            value=described,
            fix=advise(
                "name it with {datum='ellipsoid'} or 'EGM96' or 'EGM2008'",
                "pass {to_datum='unknown'} to leave all heights as they are",
            ),
        )
    if len(examples) > 1 and target == UNKNOWN:
        log.warning("vertical datums are mixed (%s): coregistration removes their offset, not their tilt", described)
    elif len(examples) > 1:
        log.log(logging.INFO if to_datum else logging.WARNING, "heights are converted to %s (%s)", target, described)
    return target


def make_shifts(datums: Sequence[str], target: str, grid: GeoBox, geoid: Any) -> dict[str, SmoothField]:
    """Compute the metres to add on the grid, for each datum that has to be converted."""
    sources = sorted(set(datums) - {target})
    if target == UNKNOWN or not sources:
        return {}
    files = find_geoids({*sources, target}, geoid)
    spacing = _NODE_SPACING_M / 111_000 if grid.crs and grid.crs.geographic else ground.on_map(_NODE_SPACING_M, grid)
    step = max(1, int(spacing / abs(grid.resolution.x)), math.ceil(max(grid.shape) / _MAX_NODES))
    rows, columns = (np.arange((size - 1) // step + 2) * step + 0.5 for size in grid.shape)
    lon, lat = get_transformer(str(grid.crs), 4326).transform(*apply_affine(grid.affine, *np.meshgrid(columns, rows)))
    return {
        source: SmoothField(datum_shift(lon, lat, source, target, files).astype(np.float32), step) for source in sources
    }
