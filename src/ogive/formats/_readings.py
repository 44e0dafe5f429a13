"""Files of others as they are; their numbers as velocities: meter/year, counted upwards on the map, NaN where none."""

import re
import warnings
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import rasterio
import rioxarray
import xarray as xr
import zarr
from numpy.typing import NDArray

from ..core._datasets.values import Reading as Reading
from ..core._datasets.values import read_packing
from ..core._dates import parse_timestamps
from ..core._inputs.untrusted import assert_codecs, assert_image
from ..core._inputs.urls import is_url, strip_secrets
from ..core._runtime.extras import assert_installed
from ..core._storage.objects import Bucket
from ..core._tables.units import factor_of
from ..core.ground import GROUND, LENGTHS, MAP
from ..errors import ParameterError, StoreError

UNDERSTOOD = (
    "ogive stores; ITS_LIVE cubes (Zarr or netCDF, mid_date or time), image pairs (netCDF, one file or a list of them) "
    "and point tables (CSV); cubes in TICOI's generic layout; series of TICOI (netCDF); velocity maps (GeoTIFF, netCDF)"
    "; NISAR GOFF (HDF5)"
)
_NETCDF = (".nc", ".nc4", ".h5")


class Given(NamedTuple):
    """Arguments of `open_velocity` that a file which says these things itself does not need."""

    units: str | None = None
    """The unit of vx, vy and their errors, such as "m/day"."""
    dates: Any = None
    """First and last day of each velocity map."""
    crs: Any = None
    vy_down: bool = False
    """vy counts downwards on the map."""
    dem: Any = None
    """Elevations, for offsets in range and along track."""

    def assert_unneeded(self, path: str, names: Sequence[str] = ("units", "dates", "crs", "vy_down")) -> None:
        """Refuse arguments for a file that says these things itself."""
        if self.dem is not None:
            raise ParameterError("dem", rule=f"is only for NISAR GOFF, which {path} is not", fix="leave it out")
        for name in names:
            value = getattr(self, name)
            if value is not None and value is not False:
                raise ParameterError(name, rule=f"must not be given for {path}, which says it", fix="leave it out")


NOTHING = Given()


def periods(dates: Any, count: int) -> NDArray[np.datetime64]:
    """Return the argument `dates` as an array (maps, 2).

    Parameters
    ----------
    dates : two dates, or two for each map
    count : int
        Maps there are.

    Raises
    ------
    ParameterError
        A date that can be read in two ways, or another number of them.

    Examples
    --------
    >>> periods(("2018-03-04", "2018-04-05"), 1).astype("M8[D]").astype(str).tolist()
    [['2018-03-04', '2018-04-05']]
    >>> periods(("04/03/2018", "05/04/2018"), 1)
    Traceback (most recent call last):
        ...
    ogive.errors.ParameterError: dates: may be 2018-03-04 or 2018-04-03 (found '04/03/2018'). Fix: write year, ...
    """
    flat = parse_timestamps(dates, "dates")
    shown = np.datetime_as_string(flat[:4], "auto").tolist()
    if len(flat) != 2 * count:
        rule = f"must be two dates for each map, and there are {count}"
        raise ParameterError("dates", rule=rule, value=shown, fix="write them as '2018-03-04'")
    pairs = flat.reshape(count, 2)
    if not (pairs[:, 1] > pairs[:, 0]).all():
        raise ParameterError("dates", rule="the second of a map must be the later one", value=shown)
    return pairs


def reading_of(
    name: str,
    variable: xr.Variable,
    path: str,
    given: Given,
    *,
    attrs: Mapping[Any, Any] | None = None,
    default: str = "",
) -> Reading:
    """Return the conversion of a variable's stored numbers to velocities.

    Parameters
    ----------
    name : str
        Its name in ogive, as `vy`.
    variable : xr.Variable
        As xarray or rioxarray opened it.
    path : str
    given : Given
    attrs : mapping, optional
        Where the unit stands; default those of the variable.
    default : str
        The unit where the file has none.
    """
    attrs = variable.attrs if attrs is None else attrs
    factor = factor_of(attrs, f"{path}: {name}", override=given.units, default=default)
    down = given.vy_down and name.startswith("vy") and not re.search("error|std|nmad|amp", name)
    return read_packing(variable, f"{path}: {name}", -factor if down else factor)


def read_lengths(raw: xr.Dataset) -> dict[str, str]:
    """Return the attribute `lengths` of a file; none if it is not known whether its metres are those of the map.

    ITS_LIVE corrected version 1 for the scale of the map, and says so. Version 2 is as autoRIFT gives it, on the map.
    """
    if (declared := str(raw.attrs.get(LENGTHS))) in (GROUND, MAP):
        return {LENGTHS: declared}
    for attrs in (*(variable.attrs for variable in raw.variables.values()), raw.attrs):
        if "map_scale_corrected" in attrs:
            return {LENGTHS: GROUND if float(attrs["map_scale_corrected"]) else MAP}
    # GDAL puts a prefix before global attributes. Our exports may borrow the author's name, but have a provenance.
    author = str(raw.attrs.get("author", raw.attrs.get("NC_GLOBAL#author")))
    is_itslive = "img_pair_info" in raw.variables or ("ITS_LIVE" in author and "provenance" not in raw.attrs)
    return {LENGTHS: MAP} if is_itslive else {}


def open_raw(name: str, store: Any = None) -> xr.Dataset:
    """Open a netCDF file or a Zarr store, nothing decoded; `store` as in `open_foreign`."""
    try:
        if Path(name).suffix.lower() in _NETCDF:
            raw: xr.Dataset = xr.open_dataset(name, decode_cf=False, chunks=None)
        else:
            with warnings.catch_warnings():  # without consolidated metadata it only takes longer
                warnings.simplefilter("ignore", RuntimeWarning)
                if store is None:
                    store = Bucket(name).zarr() if is_url(name) else name
                assert_codecs(zarr.open_group(store, mode="r"), name)
                with zarr.config.set({"async.concurrency": 64}):  # coordinates may have a hundred chunks
                    raw = xr.open_zarr(store, decode_cf=False, chunks=None)
        return raw
    except FileNotFoundError as error:
        if not is_url(name) and Path(name).exists():
            if Path(name).suffix.lower() == ".zip":
                raise StoreError(name, rule="is a zip file", fix="unpack it, and name the store in it") from error
            fix = f"choose another path; understood are {UNDERSTOOD}"
            raise StoreError(name, rule="is not an ogive store, nor any other Zarr store", fix=fix) from error
        raise StoreError(name, rule="does not exist", fix="choose another path") from error
    except (OSError, ValueError, KeyError, ImportError, zarr.errors.BaseZarrError) as error:
        if Path(name).suffix.lower() in _NETCDF:
            assert_installed(name, "h5netcdf", "h5py", extra="netcdf", error=StoreError)
        fix = f"choose another path; understood are {UNDERSTOOD}"
        raise StoreError(name, rule=f"is not an ogive store, and cannot be read: {error}", fix=fix) from error


def open_geotiff(path: str) -> xr.Dataset:
    """Open a GeoTIFF, one variable for each band, its missing values NaN; `long_name` is what the band is called."""
    try:
        assert_image(path)
        with warnings.catch_warnings():  # each variable gets those of its own band
            warnings.filterwarnings("ignore", "(Scales|Offsets) differ across bands")
            bands = rioxarray.open_rasterio(path, masked=True, band_as_variable=True, cache=False)
    except rasterio.errors.RasterioIOError as error:
        shown = strip_secrets(path)
        if not is_url(path) and not Path(path).exists():
            raise StoreError(shown, rule="does not exist", fix="choose another path") from error
        raise StoreError(shown, rule=f"cannot be read as GeoTIFF: {strip_secrets(str(error))}") from error
    assert isinstance(bands, xr.Dataset)
    return bands
