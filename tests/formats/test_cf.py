"""netCDF files by CF: PROMICE with the header that GEUS publishes, ESA CCI, and others of their kind."""

import re

import h5py
import numpy as np
import pyproj
import pytest
import xarray as xr

import ogive as og
from ogive.core._datasets import check_directions
from ogive.errors import GridError, StoreError
from ogive.testing.velocity_cubes import velocity_cube
from support import long

pytestmark = pytest.mark.slow

POLAR = {
    "grid_mapping_name": "polar_stereographic",
    "standard_parallel": 70.0,
    "straight_vertical_longitude_from_pole": -45.0,
    "latitude_of_projection_origin": 90.0,
    "semi_major_axis": 6378137.0,
    "inverse_flattening": 298.257223563,
    "false_easting": 0.0,
    "false_northing": 0.0,
}
UTM = {
    "grid_mapping_name": "transverse_mercator",
    "longitude_of_central_meridian": -141.0,
    "latitude_of_projection_origin": 0.0,
    "scale_factor_at_central_meridian": 0.9996,
    "false_easting": 500_000.0,
}
EAST, NORTH = (f"land_ice_surface_{way}ing_velocity" for way in ("east", "north"))
START, DAY = np.datetime64("2026-02-04"), np.timedelta64(1, "D")


def promice(times=3, mapping=POLAR):
    """Mosaics of 24 days, every 12 days; the k-th moves by (k + 1, -1) m/day."""
    first = (START - np.datetime64("1990-01-01")) / DAY + 12 * np.arange(times)
    layers = {
        EAST: (np.arange(times)[:, None, None] + 1, "land_ice_surface_x_velocity"),
        NORTH: (-1, "land_ice_surface_y_velocity"),
        "land_ice_surface_vertical_velocity": (7, "land_ice_surface_vertical_velocity"),
        f"{EAST}_std": (0.1, "land_ice_surface_x_velocity standard_error"),
        f"{NORTH}_std": (0.2, "land_ice_surface_y_velocity standard_error"),
    }
    about = {"units": "m/day", "grid_mapping": "crs"}
    maps = {
        name: (("time", "y", "x"), np.full((times, 4, 5), values, "f4"), {**about, "standard_name": standard})
        for name, (values, standard) in layers.items()
    }
    axes = {"y": -2_570_000.0 - 200 * np.arange(4), "x": 300_000.0 + 200 * np.arange(5)}
    coords = {n: (n, at, {"units": "m", "standard_name": f"projection_{n}_coordinate"}) for n, at in axes.items()}
    coords["time"] = ("time", first + 12, {"units": "days since 1990-1-1", "bounds": "time_bnds"})
    bounds = (("time", "bnds"), np.stack([first, first + 24], 1))
    return xr.Dataset({"crs": ((), b"", mapping), "time_bnds": bounds, **maps}, coords)


@pytest.fixture
def opened(tmp_path):
    def save_and_open(dataset, name="cut.nc", **how):
        dataset.to_netcdf(tmp_path / name)
        return og.open_velocity(tmp_path / name, **how)

    return save_and_open


def assert_mosaics(velocity, which=(0, 1, 2)):
    box, which = og.grid.geobox_of(velocity), np.array(which)
    assert (box.crs.epsg, box.affine[:6]) == (3413, (200, 0, 299_900, 0, -200, -2_569_900))
    np.testing.assert_array_equal(velocity["acquisition_date_img1"], START + 12 * which * DAY)
    np.testing.assert_array_equal(velocity["date_dt"], 24)
    for name, daily in {"vx": which[:, None, None] + 1, "vy": -1, "vx_error": 0.1, "vy_error": 0.2}.items():
        np.testing.assert_allclose(velocity[name], np.full((len(which), 4, 5), 365 * daily), rtol=1e-6)


def renamed(dataset, east, north):
    return dataset.rename({EAST: east, NORTH: north, f"{EAST}_std": f"{east}_std", f"{NORTH}_std": f"{north}_std"})


def without_standard_names(dataset):
    for array in dataset.data_vars.values():
        array.attrs.pop("standard_name", None)
    return dataset


def in_kilometres(dataset):
    return dataset.assign_coords({n: (n, dataset[n].values / 1000, {"units": "km"}) for n in "xy"})


@pytest.mark.parametrize(
    "change",
    [
        lambda d: d.transpose("bnds", "x", "time", "y").isel(y=slice(None, None, -1), bnds=[1, 0]),
        lambda d: renamed(d, "u", "w").rename(x="x1", y="y1", time="t", time_bnds="t_bounds"),
        lambda d: d.assign(
            dict.fromkeys((f"{EAST}_count", "land_ice_basal_x_velocity"), d[NORTH].drop_attrs(deep=False))
        ),
        lambda d: without_standard_names(renamed(d, *(n.replace("ing", "") for n in (EAST, NORTH)))),
        lambda d: in_kilometres(renamed(d, "vx", "vy")),
    ],
    ids=["any-order", "standard-names", "similar-names", "cci", "km"],
)
def test_each_time_is_a_pair(opened, change):
    # The name has the dates of the whole series.
    assert_mosaics(opened(change(promice()), "greenland_iv_250m_s1_20260204_20260324_Helheim_v1_0.nc"))


@pytest.mark.long
def test_single_mosaics_and_lists(opened, tmp_path):
    whole = promice()
    single = opened(whole.isel(time=[0]), "IV_20260204_20260228.nc")
    assert_mosaics(single, [0])
    assert single["source"].item() == "PROMICE"
    assert_mosaics(opened(whole.isel(time=2), "cut_20260204_20260324.nc"), [2])
    assert_mosaics(opened(whole.isel(time=[2, 1]), "later.nc"), [2, 1])
    both = og.open_velocity([tmp_path / "later.nc", tmp_path / "IV_20260204_20260228.nc"])
    assert_mosaics(both, [2, 1, 0])
    assert_mosaics(og.open_velocity(og.write(both, tmp_path / "v.zarr", progress=False)), [2, 1, 0])


def test_writing_the_same_files_again_is_the_same_job(opened, tmp_path):
    store = og.write(opened(promice()), tmp_path / "v.zarr", progress=False)
    assert og.write(og.open_velocity(tmp_path / "cut.nc"), store, progress=False) == store


def test_opening_needs_no_map(tmp_path):
    path = tmp_path / "cut.nc"
    promice(1).to_netcdf(path)
    with h5py.File(path, "r+") as file:
        about = dict(file[EAST].attrs)
        del file[EAST]
        lost = file.create_dataset(EAST, (1, 4, 5), "f4", external=[(str(tmp_path / "lost"), 0, 80)])
        lost.attrs.update(about)
    velocity = og.open_velocity(path)
    assert velocity["vy"].mean() == -365
    with pytest.raises((OSError, RuntimeError)):
        velocity["vx"].compute()


def test_the_default_fill_value_of_netcdf_is_missing(opened):
    dataset = promice()
    dataset[EAST][1, 2, 3] = 9.96921e36
    assert np.argwhere(opened(dataset)["flag"].values).tolist() == [[1, 2, 3]]


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda d: d.drop_vars("time_bnds"), "several maps, but no time bounds"),
        (lambda d: d.isel(bnds=[0, 0]), "two different dates"),
        (lambda d: d.assign(time_bnds=d["time_bnds"].where(d["time"] > d["time"][0])), "two different dates"),
        (lambda d: d.assign_coords(time=d["time"].assign_attrs(calendar="360_day")), "360_day"),
        (lambda d: d.assign_coords(time=d["time"].drop_attrs()), "no unit"),
    ],
)
def test_periods_are_never_guessed(opened, change, message):
    with pytest.raises(StoreError, match=f"{message}.*dates="):
        opened(change(promice()), "series_20260204_20260324.nc")


@pytest.mark.parametrize(
    "change",
    [
        lambda d: d.drop_vars("time_bnds"),
        *long(
            lambda d: d.isel(bnds=[0, 0]), lambda d: d.assign_coords(time=d["time"].assign_attrs(calendar="360_day"))
        ),
    ],
)
def test_periods_can_be_said(opened, change):
    dates = [(START + 12 * k * DAY, START + (12 * k + 24) * DAY) for k in range(3)]
    assert_mosaics(opened(change(promice()), "series_20260204_20260324.nc", dates=dates))


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda d: renamed(d, "u", "w").assign(u2=d[EAST]), "several variables that may be vx.*u, u2"),
        (lambda d: d.assign({n: d[n].expand_dims(level=2) for n in (EAST, NORTH)}), f"{EAST} on the axes x and y"),
        (lambda d: d.drop_vars(["x", "y"]).rename(x="lon", y="lat"), f"{EAST} on the axes x and y"),
        (lambda d: d.drop_vars([NORTH]), "has no vy"),
    ],
)
def test_unclear_components_are_refused_by_name(opened, change, message):
    with pytest.raises(StoreError, match=message):
        opened(change(promice()))


@pytest.mark.parametrize("names", [("u", "w"), ("vx", "vy")])
def test_components_to_true_east_and_north_are_turned(opened, names):
    dataset = renamed(promice(1), *names)
    for name, way in zip(names, ("east", "north"), strict=True):
        dataset[name].attrs["standard_name"] = f"{way}ward_land_ice_velocity"
    cell = opened(dataset).isel(mid_date=0, y=0, x=0).compute()
    projection, place = pyproj.Proj(3413), (cell["x"].item(), cell["y"].item())
    ahead = pyproj.Geod(ellps="WGS84").fwd(*projection(*place, inverse=True), 135, 1)[:2]
    way = np.subtract(projection(*ahead), place)
    np.testing.assert_allclose([cell["vx"], cell["vy"]], way / np.hypot(*way) * 365 * 2**0.5, rtol=1e-5)
    assert 36.5 < cell["vx_error"] < cell["vy_error"] < 73
    np.testing.assert_allclose(np.hypot(cell["vx_error"], cell["vy_error"]), np.hypot(36.5, 73), rtol=1e-5)


SOUTH = {"standard_parallel": -71.0, "latitude_of_projection_origin": -90.0, "straight_vertical_longitude_from_pole": 0}


@pytest.mark.long
@pytest.mark.parametrize(
    ("mapping", "code"),
    [
        (POLAR | SOUTH, 3031),
        (UTM | {"false_northing": 1e7}, 32707),
        (POLAR | {"standard_parallel": 71.0}, None),
    ],
)
def test_a_mapping_of_numbers_alone(opened, mapping, code):
    crs = og.grid.geobox_of(opened(promice(1, mapping))).crs
    assert crs.epsg == code
    found, stated = (pyproj.Proj(c)(3e5, 1e6, inverse=True) for c in (crs.wkt, pyproj.CRS.from_cf(mapping)))
    np.testing.assert_allclose(found, stated, atol=1e-7)


@pytest.mark.long
@pytest.mark.parametrize(
    ("mapping", "message"),
    [
        (POLAR | {"semi_major_axis": 6378.137}, "semi_major_axis is not in metres"),
        (POLAR | {"latitude_of_projection_origin": -90.0}, "different hemispheres"),
        ({k: v for k, v in POLAR.items() if k != "standard_parallel"}, "without scale_factor"),
        ({k: v for k, v in UTM.items() if "central_meridian" not in k}, "without longitude_of_central_meridian"),
        ({"grid_mapping_name": "universal_transverse_mercator"}, "universal_transverse_mercator"),
    ],
)
def test_numbers_that_do_not_define_a_map_are_refused(opened, tmp_path, mapping, message):
    with pytest.raises(GridError, match=f"{message}.*crs="):
        opened(promice(3, mapping))
    assert_mosaics(og.open_velocity(tmp_path / "cut.nc", crs=3413))


def cube():
    """Pairs in the layout of ITS_LIVE, which names its projection in a global attribute."""
    velocity = velocity_cube("100")[0][["vx", "vy"]].isel(mid_date=slice(2)).drop_vars("pair_id")
    velocity.attrs = {"projection": str(og.grid.geobox_of(velocity).crs.epsg)}
    return velocity


@pytest.mark.parametrize("library", ["rioxarray", *long("odc")])
def test_a_reprojected_cube_lies_on_its_new_map_and_remembers_the_old(opened, tmp_path, library):
    old = cube()
    code = int(old.attrs["projection"]) + 1
    moved = old.rio.reproject(code) if library == "rioxarray" else old.odc.reproject(f"EPSG:{code}")
    velocity = opened(moved.assign_attrs(old.attrs))
    assert og.grid.geobox_of(velocity).crs.epsg == code
    with pytest.raises(GridError) as caught:
        check_directions(velocity)
    assert caught.value.what == "velocity"
    assert re.findall(r"EPSG:(\d+)", caught.value.value) == [str(code - 1), str(code)]
    assert og.open_velocity(tmp_path / "cut.nc", crs=code).attrs["projection"] == str(code)
    assert opened(old, "old.nc").attrs["projection"] == str(code - 1)


def test_one_reprojected_map_in_a_list_is_noticed(tmp_path):
    paths = [tmp_path / "a.nc", tmp_path / "b.nc"]
    for path, code in zip(paths, ("3413", "32624"), strict=True):
        promice(1).assign_attrs(projection=code).to_netcdf(path)
    velocity = og.open_velocity(paths)
    assert (og.grid.geobox_of(velocity).crs.epsg, velocity.attrs["projection"]) == (3413, "32624")
