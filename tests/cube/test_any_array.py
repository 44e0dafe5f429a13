"""Arrays of stackstac, odc-stac, rioxarray and files give the vectors of `open_cube`, or an error whose fix works."""

import re

import dask
import geopandas as gpd
import numpy as np
import odc.stac
import pandas as pd
import pytest
import rioxarray
import shapely
import stackstac
import xarray as xr
from affine import Affine

import ogive as og
from ogive.errors import GridError, ParameterError, StoreError
from ogive.store._identity.graph import identify_computation
from support import long
from support.own_scenes import save, sentinel, texture

pytestmark = pytest.mark.filterwarnings("ignore:::zarr", "ignore:::stackstac", "ignore::xarray.SerializationWarning")

KERNEL = og.NCC(chip=16, search=4, step=8)
SHAPE = (96, 120)
LEFT, TOP = 600_005, 6_700_005
"""Landsat's corners, too, lie between the multiples of its pixel size."""
BOUNDS = (LEFT, TOP - 960, LEFT + 1200, TOP)
ICE = gpd.GeoSeries([shapely.box(LEFT + 203, TOP - 603, LEFT + 803, TOP - 103)], crs=32632)


@pytest.fixture(scope="module")
def items(tmp_path_factory):
    """Three scenes in which everything moves south-west; the second has a gap."""
    folder = tmp_path_factory.mktemp("scenes")
    for k in range(3):
        image = texture(SHAPE, (k, -k))
        image[30 : 30 + 30 * (k == 1), 40:80] = 0
        save(folder / sentinel(10 * k, "B08"), image, Affine(10, 0, LEFT, 0, -10, TOP), nodata=0)
    return og.local_items(folder)


def stack(items, **options):
    grid = {"epsg": 32632, "resolution": 10, "bounds": BOUNDS, "snap_bounds": False}
    return stackstac.stack(items, **grid | options)


def join_files(items, **options):
    files = [rioxarray.open_rasterio(next(iter(item.assets.values())).href, **options) for item in items]
    return xr.concat(files, pd.Index([item.datetime for item in items], name="time"))


def through_zarr(cube, folder, **options):
    cube.to_zarr(folder / "cube.zarr")
    return xr.open_zarr(folder / "cube.zarr", **options)


def through_netcdf(cube, folder):
    cube.to_netcdf(folder / "cube.nc", engine="h5netcdf")
    return xr.open_dataset(folder / "cube.nc")


def plan(cube, **options):
    return og.track(cube, og.make_pairs(cube), KERNEL, **options)


@pytest.fixture(scope="module")
def expected(items):
    velocity = plan(og.open_cube(items)).compute()
    assert float(velocity["vx"].median()) == pytest.approx(-365, abs=2)
    return velocity


def assert_same_vectors(found, expected):
    assert og.grid.geobox_of(found) == og.grid.geobox_of(expected)
    found = found[["vx", "vy"]].compute()
    for name in ("vx", "vy"):
        np.testing.assert_allclose(found[name], expected[name], atol=0.05)


def follow_fix(cube, error_class, rule, number=0):
    """Return the cube after the line of Python that its refusal gives."""
    with pytest.raises(error_class, match=rule) as raised:
        plan(cube)
    lines = [code for code in re.findall("`(.*?)`", raised.value.fix) if "cube" in code]
    return eval(lines[number], {"cube": cube, "np": np})


CUBES = {
    "stackstac": lambda items, _: stack(items),
    "stackstac, centres": lambda items, _: stack(items, xy_coords="center"),
    "stackstac, uint16": lambda items, _: stack(items, dtype="uint16", fill_value=np.uint16(0), rescale=False),
    "stackstac, cropped": lambda items, _: stack(items, bounds=(LEFT - 30, *BOUNDS[1:])).isel(x=slice(3, None)),
    "stackstac, with a CRS": lambda items, _: stack(items).rio.write_crs(32632).rio.write_transform(),
    "stackstac, y ascending": lambda items, _: stack(items).sortby("y"),
    "stackstac, unsorted": lambda items, _: stack(items).isel(time=[2, 0, 1]),
    "odc": lambda items, _: odc.stac.load(items, chunks={"x": 50}),
    "odc, loaded and turned": lambda items, _: odc.stac.load(items).isel(time=[1, 2, 0]).transpose("x", "y", "time"),
    "rioxarray": lambda items, _: join_files(items),
    "rioxarray, chunks": lambda items, _: join_files(items, masked=True, chunks={"y": 40}),
    "netCDF": lambda items, folder: through_netcdf(odc.stac.load(items).rename(spatial_ref="crs"), folder),
    "Zarr": lambda items, folder: through_zarr(odc.stac.load(items), folder, chunks=None),
    "ours, from Zarr": lambda items, folder: through_zarr(og.open_cube(items).chunk(time=1), folder),
    "ours, the image alone": lambda items, _: og.open_cube(items)["image"],
    "ours, the image in chunks": lambda items, _: og.open_cube(items).assign(image=lambda cube: cube["image"].chunk()),
}


def refuse_to_compute(graph, keys, **options):
    raise AssertionError("pixels were read")


@pytest.mark.slow
@pytest.mark.parametrize("name", CUBES)
def test_any_array_gives_the_vectors_of_open_cube_in_the_same_places(items, expected, tmp_path, name):
    assert_same_vectors(plan(CUBES[name](items, tmp_path)), expected)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["stackstac", *long("odc", "rioxarray, chunks")])
def test_the_same_script_resumes_without_a_caveat_and_another_is_refused(items, expected, tmp_path, name):
    with dask.config.set(scheduler=refuse_to_compute):
        first, again = (plan(CUBES[name](items, tmp_path)) for _ in range(2))
    path = og.write(first, tmp_path / "v.zarr", progress=False)
    assert identify_computation(first) == identify_computation(again)
    assert identify_computation(again).unseen == []
    assert_same_vectors(og.open_velocity(path), expected)
    assert "3 " in og.methods(xr.open_zarr(path)).text
    with pytest.raises(StoreError, match="other functions"):
        og.write(plan(CUBES[name](items, tmp_path).clip(max=6000)), path, progress=False)


def test_labels_come_from_the_coordinates_and_their_lack_is_said_once(items, expected, caplog):
    labelled = plan(stack(items))
    for name in ("image_id1", "orbit_img2", "satellite_img1", "geometry_img1"):
        np.testing.assert_array_equal(labelled[name], expected[name])
    bare = odc.stac.load(items, chunks={})
    mended = plan(bare.assign_coords(platform="Sentinel-2B", relative_orbit=("time", [51, 8, 51])))
    assert (mended["date_dt"].item(), mended["satellite_img1"].item()) == (20, "2B")
    assert caplog.messages == []
    plan(bare)
    (message,) = caplog.messages
    assert "no orbits" in message
    assert "no known sensor" in message


@pytest.mark.slow
def test_pairs_find_their_images_after_a_selection(items, expected):
    cube = odc.stac.load(items)
    later = og.track(cube.isel(time=[2, 1]), og.make_pairs(cube)[2:], KERNEL)
    assert_same_vectors(later, expected.isel(mid_date=[2]))


@pytest.mark.slow
@pytest.mark.parametrize("name", ["stackstac, y ascending", *long("odc")])
def test_a_mask_of_outlines_fits_the_array_and_where_makes_gaps(items, tmp_path, name):
    cube, ours = CUBES[name](items, tmp_path), og.open_cube(items)
    found, expected = (plan(each.where(og.masks.ice(ICE, each))) for each in (cube, ours))
    assert 0.05 < expected["vx"].notnull().mean() < 0.3
    assert_same_vectors(found, expected)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["stackstac", *long("odc")])
def test_other_functions_take_the_array(items, tmp_path, name):
    cube, ours = CUBES[name](items, tmp_path), og.open_cube(items)
    place = {"x": LEFT + 900, "y": TOP - 700, "cells": 4}
    assert_same_vectors(*(og.try_tile(each, og.make_pairs(each), KERNEL, **place) for each in (cube, ours)))
    assert og.grid.geobox_of(og.structure.fractures(cube)) == og.grid.geobox_of(ours)
    assert len(og.view.speed_map(plan(ours), when=0, background=cube).axes[0].images) > 1
    array = cube if name == "stackstac" else cube.to_dataarray()
    gaps = og.map_windows(array, lambda image: {"gap": np.isnan(image)}, halo=0, outputs={"gap": "uint8"})
    np.testing.assert_array_equal(gaps["gap"], ours["image"].isnull())
    same = og.map_windows(array.to_dataset(name="a"), lambda a: {"b": a[0]}, halo=0, outputs={"b": "float32"})
    np.testing.assert_array_equal(same["x"], cube["x"])


@pytest.mark.slow
@pytest.mark.parametrize(("labels", "number"), [("topleft", 0), ("center", 1)])
def test_a_stack_without_its_attributes_is_not_guessed(items, expected, labels, number):
    cube = stack(items, xy_coords=labels).drop_attrs()
    assert_same_vectors(plan(follow_fix(cube, GridError, "corners or centres", number)), expected)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("load", "rule"),
    [
        (lambda items: stack(items, resolution=(10.18, 10.35), snap_bounds=True), "square"),
        (lambda items: odc.stac.load(items, crs=4326, resolution=1e-4, resampling="cubic"), "degrees"),
    ],
)
def test_other_grids_are_refused_with_a_line_that_gives_the_right_speed(items, load, rule):
    velocity = plan(follow_fix(load(items), GridError, rule)).compute()
    np.testing.assert_allclose([velocity["vx"].median(), velocity["vy"].median()], -365, rtol=0.04)


@pytest.mark.slow
def test_several_bands_need_a_choice_and_a_quality_band_is_no_image(items, expected):
    (image,) = odc.stac.load(items).values()
    bands = xr.Dataset({"red": image * 0 + 1, "nir": image})
    assert_same_vectors(plan(follow_fix(bands, ParameterError, "several bands", 1)), expected)
    with pytest.raises(ParameterError, match="quality band"):
        plan(bands.rename(red="SCL"))


@pytest.mark.slow
def test_two_tiles_of_a_day_measure_each_cell_once(items, expected):
    whole = stack(items)
    west = whole.where(whole["x"] < LEFT + 900)
    east = whole.where(whole["x"] > LEFT + 300).assign_coords(id=whole["id"].str.replace("VNM", "VPM"))
    tiles = xr.concat([west, east.assign_coords(time=east["time"] + np.timedelta64(4, "s"))], "time", coords="minimal")
    count = plan(tiles)["vx"].count("mid_date").compute()
    assert count.max() == 3
    assert (count == expected["vx"].count("mid_date")).mean() > 0.95
    unnamed = tiles.reset_coords(drop=True)
    assert_same_vectors(plan(follow_fix(unnamed, ParameterError, "each overpass")), expected)


def test_radar_must_be_in_decibels(items):
    labels = {"platform": "sentinel-1a", "sar:product_type": "RTC", "sat:relative_orbit": 5}
    power = stack(items).reset_coords(drop=True).assign_coords(labels | {"band": ["vv"]})
    assert og.make_pairs(follow_fix(power, ParameterError, "dB"))["sensor"].tolist() == ["sentinel-1"] * 2


@pytest.mark.parametrize(
    ("edit", "error_class", "rule"),
    [
        (lambda cube: cube.drop_vars("time"), ParameterError, "a date"),
        (lambda cube: cube.assign_coords(time=[2019, 2020, 2021]), ParameterError, "a date"),
        (lambda cube: cube.isel(time=0), ParameterError, "along time"),
        (lambda cube: cube.drop_vars("spatial_ref"), GridError, "coordinate system"),
        (lambda cube: cube > 0, ParameterError, "real numbers"),
    ],
)
def test_what_is_no_cube_is_refused(items, edit, error_class, rule):
    with pytest.raises(error_class, match=rule):
        plan(edit(join_files(items)))


@pytest.mark.long
def test_yahtse_has_the_same_vectors_through_stackstac_and_odc(data):
    items = og.local_items(data / "imagery/yahtse_landsat8_2016")
    ours = og.open_cube(items)
    native = {"epsg": 32607, "resolution": 15, "snap_bounds": False}
    with rioxarray.open_rasterio(items[0].assets["pan"].href) as file:
        stacked = stackstac.stack(items, ["pan"], bounds=file.rio.bounds(), **native)
    cubes = ours, stacked, odc.stac.load(items, ["pan"], chunks={})
    expected, *others = (og.track(cube, og.make_pairs(cube), og.Multipass()).compute() for cube in cubes)
    assert (expected["v"] > 3000).sum() > 300
    for found in others:
        assert og.grid.geobox_of(found) == og.grid.geobox_of(expected)
        # Their pixels differ by a scale and an offset, so rounding may tip a few decisions.
        for name in ("vx", "vy"):
            assert np.isclose(found[name], expected[name], rtol=0, atol=0.5, equal_nan=True).mean() > 0.995
