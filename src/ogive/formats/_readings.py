"""Files of others as they are; their numbers as velocities: meter/year, counted upwards on the map, NaN where none."""

import importlib.util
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

from ..core._dates import parse_timestamps
from ..core._inputs.untrusted import assert_codecs, assert_image
from ..core._inputs.urls import is_url, strip_secrets
from ..core._runtime.extras import assert_installed
from ..core._storage.objects import Bucket
from ..core._tables.units import factor_of
from ..errors import ParameterError, StoreError

UNDERSTOOD = (
    "ogive stores; ITS_LIVE cubes (Zarr or netCDF, mid_date or time), image pairs (netCDF, one file or a list of them) "
    "and point tables (CSV); cubes in TICOI's generic layout; series of TICOI (netCDF); velocity maps (GeoTIFF, netCDF)"
    "; NISAR GOFF (HDF5)"
)
_NETCDF = (".nc", ".nc4", ".h5")
_CLIENTS = {"s3": "s3fs", "gs": "gcsfs", "az": "adlfs", "abfs": "adlfs", "abfss": "adlfs"}
"""Packages with which zarr itself reads addresses."""
UNTAGGED = (-9999.0, -32767.0, -32768.0, -99999.0)
"""What stands for "no velocity" in files that do not say what does."""
_NO_SPEED = 1e6
"""Nothing on ice moves by more a year [m]; fill values such as -2e9 and the largest float do."""


class Given(NamedTuple):
    """Arguments of `open_velocity` that a file which says these things itself does not need."""

    units: str | None = None
    """Of vx, vy and their errors, as "m/day"."""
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
    """The argument `dates` as an array (maps, 2).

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


class Reading(NamedTuple):
    """What turns the decoded numbers of one variable into velocities.

    Examples
    --------
    >>> Reading(365.0, tagged=False).of(np.array([0.5, -9999.0], np.float32)).tolist()
    [182.5, nan]
    """

    factor: float
    """Meter/year in one unit of the file; negative for a component that counts the other way."""
    tagged: bool
    """The file says what its missing values are, and they are NaN already."""

    def of(self, values: NDArray[Any]) -> NDArray[np.float32]:
        """The velocities."""
        if self.tagged and self.factor == 1:
            return values.astype(np.float32, copy=False)
        rate = values * np.float64(self.factor) + 0.0  # no -0.0
        if not self.tagged:
            rate[np.isin(values, UNTAGGED) | (np.abs(rate) > _NO_SPEED)] = np.nan
        return rate.astype(np.float32)

    def lazily(self, array: xr.DataArray) -> xr.DataArray:
        """The same for an array that may be lazy."""
        if self.tagged and self.factor == 1:
            return array
        velocities: xr.DataArray = xr.apply_ufunc(self.of, array, dask="parallelized", output_dtypes=[np.float32])
        return velocities


def reading_of(
    name: str,
    variable: xr.Variable,
    path: str,
    given: Given,
    *,
    attrs: Mapping[Any, Any] | None = None,
    default: str = "",
) -> Reading:
    """How to read a variable.

    Parameters
    ----------
    name : str
        Its name in ogive, as `vy`.
    variable : xr.Variable
        Decoded by xarray: what it took for missing is in the encoding.
    path : str
    given : Given
    attrs : mapping, optional
        Where the unit stands; default those of the variable.
    default : str
        The unit where the file has none.
    """
    attrs = variable.attrs if attrs is None else attrs
    factor = factor_of(attrs, f"{path}: {name}", override=given.units, default=default)
    down = given.vy_down and name.startswith("vy") and "error" not in name
    tags = (variable.encoding.get(key) for key in ("_FillValue", "missing_value"))
    tagged = any(tag is not None and bool(np.all(np.isfinite(tag))) for tag in tags)
    return Reading(-factor if down else factor, tagged)


def open_raw(name: str) -> xr.Dataset:
    """A netCDF file or a Zarr store, nothing decoded."""
    try:
        if Path(name).suffix.lower() in _NETCDF:
            raw: xr.Dataset = xr.open_dataset(name, decode_cf=False, chunks=None)
        else:
            with warnings.catch_warnings():  # without consolidated metadata it only takes longer
                warnings.simplefilter("ignore", RuntimeWarning)
                store = Bucket(name).zarr() if is_url(name) and not _is_known(name) else name
                assert_codecs(zarr.open_group(store, mode="r"), name)
                with zarr.config.set({"async.concurrency": 64}):  # coordinates may have a hundred chunks
                    raw = xr.open_zarr(store, decode_cf=False, chunks=None)
        return raw
    except FileNotFoundError as error:
        if not is_url(name) and Path(name).exists():
            fix = f"choose another path; understood are {UNDERSTOOD}"
            raise StoreError(name, rule="is not an ogive store, nor any other Zarr store", fix=fix) from error
        raise StoreError(name, rule="does not exist", fix="choose another path") from error
    except (OSError, ValueError, KeyError, ImportError, zarr.errors.BaseZarrError) as error:
        if Path(name).suffix.lower() in _NETCDF:
            assert_installed(name, "h5netcdf", "h5py", extra="netcdf", error=StoreError)
        fix = f"choose another path; understood are {UNDERSTOOD}"
        raise StoreError(name, rule=f"is not an ogive store, and cannot be read: {error}", fix=fix) from error


def _is_known(url: str) -> bool:
    """Whether the package is here with which zarr's own client reads there: a plain installation has none."""
    package = _CLIENTS.get(url.partition("://")[0])
    return package is not None and importlib.util.find_spec(package) is not None


def open_geotiff(path: str) -> xr.Dataset:
    """A GeoTIFF, one variable for each band, its missing values NaN; `long_name` is what the band is called."""
    try:
        assert_image(path)
        bands = rioxarray.open_rasterio(path, masked=True, band_as_variable=True, cache=False)
    except rasterio.errors.RasterioIOError as error:
        shown = strip_secrets(path)
        if not is_url(path) and not Path(path).exists():
            raise StoreError(shown, rule="does not exist", fix="choose another path") from error
        raise StoreError(shown, rule=f"cannot be read as GeoTIFF: {strip_secrets(str(error))}") from error
    assert isinstance(bands, xr.Dataset)
    return bands
