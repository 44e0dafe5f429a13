"""The layout that TICOI's loader for cubes of unknown authors opens: names, dates, sensors, attributes.

float32 velocities, because that loader deletes every value with a component of exactly 0; such a component is written
as 1 mm/yr. Layout as read by TICOI 0.1.2: Charrier, L., et al. (2025), doi:10.5194/tc-19-4555-2025.
"""

from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..core import grid
from ..core._attrs import PAIR_ATTRIBUTES, TIME, UTC, map_attributes
from ..core._datasets.lengths import lengths_attribute
from ..errors import ParameterError
from ._itslive import DAYS

AT_REST = np.float32(1e-3)
"""The value that is written in place of a component of 0 [meter/year]."""
CHUNK = (20000, 10, 10)
_BLOCK_BYTES = 64 * 2**20
NAMES = {"date1": "acquisition_date_img1", "date2": "acquisition_date_img2", "errorx": "vx_error", "errory": "vy_error"}
"""Names of this layout, and those of ogive."""
_ERRORS = ("errorx", "errory")
_LONG_NAMES = {
    "date1": "start, UTC",
    "date2": "end, UTC",
    "sensor": "satellite, or series",
    "source": "origin of the values",
}


def layout(dataset: xr.Dataset, author: str) -> tuple[xr.Dataset, dict[str, dict[str, Any]]]:
    """Return a velocity or a series under TICOI's names, lazy, and chunk sizes for `to_zarr` and `to_netcdf`.

    Raises
    ------
    ParameterError
        No pairs or windows, or a missing variable.
    """
    # 1. What is there, and the blocks of whole chunks.
    series = "time" in dataset.dims
    dates = ("time_bnds",) if series else (NAMES["date1"], NAMES["date2"])
    needed = ("vx", "vy", *(NAMES[name] for name in _ERRORS), *dates)
    missing = [name for name in needed if name not in dataset.variables]
    dim = "time" if series else "mid_date"
    if missing or dataset.sizes.get(dim, 0) < 1:
        rule = f"needs {missing}" if missing else f"needs at least one entry on {dim}"
        raise ParameterError("dataset", rule=rule, value=dict(dataset.sizes), fix="pass a velocity or a series")
    geobox = grid.geobox_of(dataset)
    count = dataset.sizes[dim]
    side = max(1, int((_BLOCK_BYTES / (4 * count)) ** 0.5) // CHUNK[1]) * CHUNK[1]
    blocks = {"mid_date": -1, "y": side, "x": side}
    # 2. Velocities and their errors.
    valid = dataset["vx"].notnull() & dataset["vy"].notnull()
    if "flag" in dataset:
        valid &= ~flags.invalid(dataset["flag"])
    rates = {name: dataset[NAMES[name]] for name in _ERRORS}
    for name in ("vx", "vy"):
        rates[name] = dataset[name].where(dataset[name] != 0, AT_REST).where(valid)
    out: dict[str, Any] = {}
    for name in ("vx", "vy", *_ERRORS):
        variable = rates[name].variable.transpose(dim, ...).astype(np.float32)
        dims = ("mid_date", *map(str, variable.dims[1:]))
        data = xr.Variable(dims, variable.data, map_attributes(NAMES.get(name, name)))
        data.attrs.pop("description", None)  # how errors were made may have changed since
        out[name] = data.chunk({d: blocks[d] for d in dims}) if data.ndim == 3 else data
    # 3. What each pair or window has one of.
    first, second = dataset["time_bnds"].values.T if series else (dataset[name].values for name in dates)
    middle = dataset["mid_date"].values if "mid_date" in dataset.coords else first + (second - first) // 2
    codes = [_texts(dataset, name) for name in ("mission_img1", "satellite_img1") if name in dataset]
    sensor = np.strings.add(*codes) if len(codes) == 2 else np.full(count, "series" if series else "Unknown")
    source = _texts(dataset, "source") if "source" in dataset.coords else np.full(count, "ogive")
    each = {"date1": first, "date2": second, "sensor": sensor, "source": source}
    out |= {name: ("mid_date", values, {"long_name": _LONG_NAMES[name]}) for name, values in each.items()}
    long_name = "centre of the window" if series else PAIR_ATTRIBUTES["mid_date"]["long_name"]
    time = {**TIME, **UTC, "long_name": long_name}
    result = xr.Dataset(out, {"mid_date": ("mid_date", middle, time), **grid.coordinates(geobox)})
    result["mapping"] = grid.mapping(geobox)
    result.attrs = {
        "Conventions": "CF-1.11",
        "title": str(dataset.attrs.get("title", "Glacier surface velocity")),
        "author": author,
        "source": ", ".join(sorted(set(source.tolist()))),
        "proj4": str(result["mapping"].attrs["proj4text"]),
        "provenance": str(dataset.attrs.get("provenance", "{}")),
        **lengths_attribute(dataset),
    }
    return result, _encoding(result)


def _texts(dataset: xr.Dataset, name: str) -> NDArray[np.str_]:
    texts: NDArray[np.str_] = dataset[name].values.astype(object).astype(str)
    return texts


def _encoding(out: xr.Dataset) -> dict[str, dict[str, Any]]:
    encoding: dict[str, dict[str, Any]] = {}
    for name in map(str, out.variables):
        variable = out[name].variable
        code: dict[str, Any] = {"_FillValue": None}
        if variable.dtype.kind == "M":
            code |= DAYS
        elif variable.dtype == np.float32:
            code["_FillValue"] = np.float32(np.nan)
        elif variable.dtype.kind == "U":
            code = {}
        if variable.ndim == 3:
            code["chunks"] = tuple(min(n, c) for n, c in zip(variable.shape, CHUNK, strict=True))
        elif variable.dims == ("mid_date",):
            code["chunks"] = variable.shape
        encoding[name] = code
    return encoding
