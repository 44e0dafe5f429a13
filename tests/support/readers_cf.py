"""Programs of others that follow the CF conventions, on what ogive writes.

Nothing here imports ogive: the functions run in an environment that has what `readers.txt` names, and `cdo`, a program.
Each opens the files of a folder with one client and compares them with the arrays beside them. `support.files_cf.write`
makes that folder:

* `velocity.zarr`, `velocity.nc`: a velocity with `vx`, `flag` and `interp_mask`, its pairs not in the order of time;
* `series.zarr`, `series.nc`: a series of method `adaptive`;
* `velocity.npz`, `series.npz`: `time` (datetime64; of a velocity `mid_date`), `vx` and `flag` (time, y, x).
"""

import subprocess
import sys
import warnings
from importlib import import_module
from pathlib import Path
from typing import Any

import numpy as np

KINDS = ("velocity", "series")
FLAGS = {"velocity": (4, "flat_chip"), "series": (8192, "gap_in_time")}
"""A bit of `flag` that is set somewhere, and what it means."""


def cf_xarray(folder: Path) -> None:
    """Time, velocities and flags are found by what they are, in stores and in netCDF."""
    import_module("cf_xarray")  # for .cf
    xr = import_module("xarray")
    for kind in KINDS:
        for path in (folder / f"{kind}.zarr", folder / f"{kind}.nc"):
            engine = "zarr" if path.suffix == ".zarr" else "netcdf4"
            with np.load(folder / f"{kind}.npz") as expected, xr.open_dataset(path, engine=engine) as found:
                assert found.cf["time"].name == found.cf["T"].name == {"velocity": "mid_date", "series": "time"}[kind]
                _assert_dates(found.cf["time"].values, expected["time"])
                vx = found.cf["land_ice_surface_x_velocity"]
                assert vx.name == "vx"
                np.testing.assert_array_equal(vx.values, expected["vx"])
                np.testing.assert_array_equal(vx.cf.isel(T=1).values, expected["vx"][1])
                bit, meaning = FLAGS[kind]
                is_set = (found["flag"].cf == meaning).values
                assert is_set.any()
                np.testing.assert_array_equal(is_set, expected["flag"] & bit != 0)
                reasons = found["flag"].attrs["flag_meanings"].split()
                each = found["flag"][0, 0].isel(x=[0] * len(reasons)).copy(data=found["flag"].attrs["flag_values"])
                np.testing.assert_array_equal([(each.cf == reason).values for reason in reasons], np.eye(len(reasons)))
                assert found.cf.grid_mapping_names == {"transverse_mercator": ["mapping"]}


def iris(folder: Path) -> None:
    """Cubes of netCDF with one time, their coordinate system and units that can be converted."""
    client, mean_of = import_module("iris"), import_module("iris.analysis").MEAN
    for kind in KINDS:
        with np.load(folder / f"{kind}.npz") as expected, warnings.catch_warnings():
            warnings.simplefilter("ignore")
            cubes = client.load(str(folder / f"{kind}.nc"))
            vx = cubes.extract_cube("land_ice_surface_x_velocity")
            time = vx.coord("time")
            dates = [cell.isoformat() for cell in time.units.num2date(time.points)]
            _assert_dates(np.array(dates, "M8[us]"), expected["time"], seconds=1)
            np.testing.assert_array_equal(np.ma.filled(vx.data, np.nan), expected["vx"])
            mean = vx.collapsed("time", mean_of).data
            np.testing.assert_allclose(np.ma.filled(mean, np.nan), _mean(expected["vx"]), rtol=1e-5)
            assert vx.coord_system().grid_mapping_name == "transverse_mercator"
            flag = cubes.extract_cube("status_flag")
            assert flag.attributes["flag_masks"].dtype == flag.dtype == np.uint16
            np.testing.assert_array_equal(np.ma.getdata(flag.data), expected["flag"])
            # A year of 365 days is a common year to UDUNITS.
            assert vx.units == "meter/year"
            vx.units = "meter/common_year"
            vx.convert_units("meter/day")
            np.testing.assert_allclose(np.ma.filled(vx.data, np.nan), expected["vx"] / 365, rtol=1e-6)


def cdo(folder: Path) -> None:
    """Values, dates, units and means over time of netCDF."""
    for kind in KINDS:
        path = str(folder / f"{kind}.nc")
        with np.load(folder / f"{kind}.npz") as expected:
            dates = _cdo("showtimestamp", path).split()
            _assert_dates(np.array(dates, "M8[us]"), expected["time"], seconds=1)
            shape = expected["vx"].shape
            for name, operators in (("vx", ["-setmisstoc,-99999", "-selname,vx"]), ("flag", ["-selname,flag"])):
                values = np.array(_cdo("outputf,%.9g,1", *operators, path).split(), float).reshape(shape)
                np.testing.assert_allclose(values, np.nan_to_num(expected[name], nan=-99999), rtol=1e-6)
            mean = _cdo("outputf,%.9g,1", "-setmisstoc,-99999", "-timmean", "-selname,vx", path).split()
            wanted = np.nan_to_num(_mean(expected["vx"]), nan=-99999).ravel()
            np.testing.assert_allclose(np.array(mean, float), wanted, rtol=1e-5)
            assert _cdo("showunit", "-selname,vx", path).strip() == "meter/year"


def checker(folder: Path) -> None:
    """The CF checker of IOOS finds nothing but that pairs are not in the order of time."""
    suites = import_module("compliance_checker.runner").CheckSuite
    suites.load_all_available_checkers()
    known = {"velocity": ['Coordinate variable "mid_date" must be strictly monotonic'], "series": []}
    for kind in KINDS:
        suite = suites()
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            results, errors = suite.run_all(suite.load_dataset(str(folder / f"{kind}.nc")), ["cf:1.11"])["cf:1.11"]
        assert not errors
        assert len(results) > 20
        # A check that has all its points only tells what it has seen.
        lacking = [result for result in results if result.value[0] < result.value[1]]
        assert [message for result in lacking for message in result.msgs] == known[kind]


def _cdo(*arguments: str) -> str:
    return subprocess.run(["cdo", "-s", *arguments], check=True, capture_output=True, text=True).stdout


def _mean(values: Any) -> Any:
    """Over time, of what is there."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", RuntimeWarning)
        return np.nanmean(values.astype(float), axis=0)


def _assert_dates(found: Any, expected: Any, seconds: float = 1e-6) -> None:
    assert found.shape == expected.shape
    assert (abs(found.astype("M8[ns]") - expected.astype("M8[ns]")) / np.timedelta64(1, "s")).max() <= seconds


if __name__ == "__main__":
    place, *clients = sys.argv[1:]
    for client in clients:
        globals()[client](Path(place))
