"""Cubes of image pairs: ITS_LIVE versions 2 and 2.2, and the layout that TICOI opens for others.

Layouts: Gardner, A. S., et al., ITS_LIVE Regional Glacier and Ice Sheet Surface Velocities (NSIDC), as found in public
files; Charrier, L., et al. (2025), doi:10.5194/tc-19-4555-2025.
"""

import re
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import numpy as np
import xarray as xr
import zarr
from numpy.typing import NDArray

from ..core import provenance
from ..core._inputs.urls import is_url
from ..core._storage.objects import CONNECTIONS
from ..core._tables.units import unit_of
from ..errors import StoreError
from ._assembly import CODES, ERRORS, INTEGERS, MAPS, PER_PAIR, RADAR, assemble
from ._grids import blocks, on_grid
from ._readings import Given, reading_of
from ._ticoi_layout import NAMES

_MISSIONS = {"Landsat": "L", "Sentinel": "S"}
_MASKS = {"landice": "ice on land", "floatingice": "floating ice"}
_MASK_ATTRIBUTES = {"flag_values": [0, 1], "flag_meanings": "other_ground ice", "missing_value": 255}


def is_cube(raw: xr.Dataset) -> bool:
    """Test whether a file holds velocities of image pairs, with their dates."""
    dated = {"acquisition_date_img1", "acquisition_date_img2"} <= {NAMES.get(str(n), str(n)) for n in raw.variables}
    return dated and {"vx", "vy"} <= set(raw.variables) and len({"mid_date", "time"} & set(raw["vx"].dims)) == 1


def open_cube(raw: xr.Dataset, name: str, given: Given) -> xr.Dataset:
    """Open ITS_LIVE cubes, version 2 (`mid_date`) and 2.2 (`time`), and pair cubes in TICOI's generic layout."""
    _assert_whole(raw, name)
    is_generic = "date1" in raw.variables and "acquisition_date_img1" not in raw.variables
    # The names of ITS_LIVE, version 2.
    raw = raw.rename({old: new for old, new in NAMES.items() if is_generic and old in raw.variables})
    raw = raw.rename({"time": "mid_date"} if "time" in raw["vx"].dims else {})
    box, raw = on_grid(raw, name, given.crs)
    chunks = blocks(raw["vx"])

    maps, pairs = _read_numbers(raw, name, given, chunks)
    pairs |= _read_labels(raw, is_generic=is_generic)
    origin: dict[str, Any] = {"layout": "cube", "path": name, "url": str(raw.attrs.get("url", ""))}
    # Copies for other programs say what was done before.
    if earlier := provenance.without_versions(raw.attrs).get("provenance"):
        origin["sources"] = [earlier]
    velocity = assemble(maps, pairs, box, _name_source(raw, name, is_generic=is_generic), **origin)
    for mask, long_name in _MASKS.items():
        if mask in raw:
            velocity[mask] = raw[mask].drop_vars(raw[mask].coords).chunk({d: chunks[d] for d in ("y", "x")})
            velocity[mask].attrs = {"long_name": long_name, **_MASK_ATTRIBUTES, "grid_mapping": "mapping"}
    return velocity


def _read_numbers(
    raw: xr.Dataset, name: str, given: Given, chunks: dict[str, int]
) -> tuple[dict[str, Any], dict[str, Any]]:
    """Return the lazy maps, and the dates and numbers of each pair; all speeds in meter/year."""
    rates = (*MAPS, *RADAR)
    wanted = [n for n in map(str, raw.variables) if n in rates or "date_" in n or PER_PAIR.fullmatch(n)]
    # At once, and with the codes: each takes a round trip or more, and there are thirty.
    per_pair = [raw.variables[n] for n in {*wanted, *CODES} & set(raw.variables) if raw[n].dims == ("mid_date",)]
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        list(pool.map(xr.Variable.load, per_pair))
    plain = xr.decode_cf(raw[[n for n in wanted if n != "date_dt"]], decode_timedelta=False)

    unit = unit_of(raw["vx"].attrs, default="m/yr")
    speeds = [n for n in wanted if n in rates or (n[0] == "v" and PER_PAIR.fullmatch(n))]
    readings = {n: reading_of(n, plain[n].variable, name, given, default=unit) for n in speeds}
    cubes = [n for n in (*rates, *ERRORS) if n in plain and plain[n].ndim == 3]
    maps = {n: readings[n].lazily(plain[n].chunk(chunks)) for n in cubes}
    maps |= {n: raw[n].chunk(chunks).astype(dtype) for n, (dtype, _) in INTEGERS.items() if n in raw}
    pairs = {str(n): variable.values for n, variable in plain.variables.items() if variable.dims == ("mid_date",)}
    if plain["mid_date"].dtype.kind != "M":
        pairs.pop("mid_date", None)
    return maps, pairs | {n: readings[n].of(pairs[n]) for n in speeds if n in pairs}


def _read_labels(raw: xr.Dataset, *, is_generic: bool) -> dict[str, Any]:
    """Return the missions, satellites and sensors of each pair, and the lazy ids of its images."""
    # netCDF may have the codes as single letters.
    texts = xr.decode_cf(xr.Dataset({n: raw[n].variable for n in CODES if n in raw}))
    labels = {str(n): text.values.astype(object) for n, text in texts.items()}
    if is_generic and "sensor" in raw:
        labels |= _generic_codes(raw["sensor"].values.astype(object))
    if "granule_url" in raw:
        # A URL has 4 kB decoded: read only when somebody asks for the ids.
        # The file may call the dimension otherwise.
        native = [*raw["granule_url"].encoding.get("preferred_chunks", {}).values(), -1]
        urls = raw["granule_url"].chunk({"mid_date": native[0]}).data
        labels |= {f"image_id{k}": urls.map_blocks(_image_id, k, dtype=object).rechunk(-1) for k in (1, 2)}
    return labels


def _name_source(raw: xr.Dataset, name: str, *, is_generic: bool) -> NDArray[Any]:
    """Return who made each pair, or all of them."""
    if is_generic and "source" in raw:
        return raw["source"].values.astype(object)
    author = str(raw.attrs.get("author", ""))
    is_itslive = not is_generic and "ITS_LIVE" in author + str(raw.attrs.get("url", ""))
    return np.array("ITS_LIVE" if is_itslive else author or Path(name).stem)


def _image_id(urls: NDArray[Any], k: int) -> NDArray[Any]:
    """Return the product name of image k from the URL of a granule, empty where there is none."""
    names = [str(u).rsplit("/", 1)[-1].split("_X_") for u in urls.tolist()]
    ids = [re.sub(r"_G\d{4}V\d\d_P\d+\.nc$", "", n[k - 1]) if len(n) == 2 else "" for n in names]
    return np.array(ids, object)


def _generic_codes(sensors: NDArray[Any]) -> dict[str, Any]:
    """Return the mission and satellite from names such as "L8", "S2A", "Landsat-8", "Sentinel-2"."""
    short = np.array(
        [re.sub(r"^(Landsat|Sentinel)-?", lambda m: _MISSIONS[m[1]], str(s).strip()) for s in sensors.tolist()]
    )
    known = np.array([re.fullmatch(r"[LS]\d[A-D]?", s) is not None for s in short.tolist()])
    mission, satellite = (np.where(known, [s[part] for s in short.tolist()], "") for part in (slice(1), slice(1, None)))
    return {f"{kind}_img{k}": codes for kind, codes in (("mission", mission), ("satellite", satellite)) for k in (1, 2)}


def _assert_whole(raw: xr.Dataset, name: str) -> None:
    """Refuse a cube that lacks chunks if a missing chunk would read as 0 m/yr and not as missing."""
    if is_url(name) or Path(name).is_file():
        return
    group = zarr.open_group(name, mode="r")
    for component in ("vx", "vy"):
        array = group[component]
        assert isinstance(array, zarr.Array)
        missing = raw[component].attrs.get("missing_value", raw[component].attrs.get("_FillValue", np.nan))
        if array.fill_value is not None and np.array_equal(array.fill_value, missing, equal_nan=True):
            continue
        if array.nchunks_initialized < array.nchunks:
            raise StoreError(
                f"{name}/{component}",
                rule="lacks chunks, which would read as a velocity of 0",
                value=f"{array.nchunks_initialized} of {array.nchunks}",
                fix="copy the cube again",
            )
