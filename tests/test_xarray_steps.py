"""Ordinary xarray between our steps: any order and direction of axes, where, coarsen, interp, mean, reproject."""

import inspect
import pkgutil
import re
import tempfile
from pathlib import Path

import dask
import numpy as np
import pandas as pd
import pytest
import rasterio
import rioxarray  # noqa: F401
import xarray as xr
from hypothesis import given, settings
from hypothesis import strategies as st
from xarray.core.indexing import LazilyIndexedArray

import ogive as og
from ogive import flags
from ogive.core._datasets import standard_input, variables
from ogive.cube import quality
from ogive.errors import GridError, ParameterError
from ogive.invert import _first_map
from ogive.invert._invert import METHODS
from public_calls import (
    CALLS,
    DIMS,
    KERNEL,
    LEFT,
    SPEED,
    changed,
    make_inputs,
    reshaped,
)
from structure_calls import WITHOUT_DIRECTIONS
from support import long

FORMS = st.tuples(st.permutations(DIMS), st.sets(st.sampled_from(("y", "x", "time"))), st.booleans())
"""An order of dimensions, the axes that are reversed, and whether by `sortby` or by a slice."""
ICE = {"y": slice(5, 10), "x": slice(10, 24)}


@pytest.fixture(scope="module")
def inputs():
    return make_inputs()


def on_ice(velocity):
    """Medians of vx and vy."""
    ice = velocity.sortby("x").sortby("y", ascending=False).isel(ICE)
    return [float(ice[name].median()) for name in ("vx", "vy")]


@pytest.fixture(scope="module")
def functions_of_datasets():
    """The documented functions that take xarray objects, by name."""
    listed = re.findall(r"::: (\S+)", (Path(__file__).parents[1] / "docs/api.txt").read_text(encoding="utf-8"))
    # As attributes: `ogive.mosaic` and others are also the names that their modules had in earlier releases.
    entries = [pkgutil.resolve_name(":".join(path.rsplit(".", 1))) for path in listed]
    assert not any(map(inspect.ismodule, entries))
    functions = list(filter(inspect.isfunction, entries))
    assert len(functions) > len(CALLS) > 60
    takes_data = lambda f: re.search("Dataset|DataArray", str(list(inspect.signature(f).parameters.values())))  # noqa: E731
    return {f.__name__: f for f in functions if takes_data(f)}


def test_every_documented_function_of_datasets_is_called_here(functions_of_datasets):
    # Training takes minutes, and the next two read no value of a dataset. The text of `methods` tells how a dataset was
    # made, so it may differ between two datasets with the same values.
    assert functions_of_datasets.keys() - CALLS.keys() <= {"finetune", "open_overview", "explain", "methods"}


def test_only_known_functions_of_datasets_lack_the_decorator(functions_of_datasets):
    def has_decorator(function):
        wrapper = inspect.unwrap(function, stop=lambda f: f.__code__.co_qualname.startswith("standard_input."))
        return hasattr(wrapper, "__wrapped__")

    without = {name for name, function in functions_of_datasets.items() if not has_decorator(function)}
    assert without == {
        *("make_pairs", "ladder_pairs", "cross_orbit_pairs", "write", "append", "overview", "open_overview"),
        *("explain", "methods", "correction", "mean_map", "discharge_table", "sum_gates"),
    }


@pytest.mark.slow
@settings(max_examples=30)
@given(form=FORMS, name=st.sampled_from(["velocity", "series", "mosaic", "stable", "tile"]))
def test_steps_see_the_usual_form_of_any(inputs, form, name):
    usual, seen = getattr(inputs, name), []
    standard_input()(lambda data: seen.append(data))(reshaped(usual, *form))
    xr.testing.assert_equal(seen[0], usual)
    assert og.grid.geobox_of(seen[0]) == og.grid.geobox_of(usual)


@pytest.mark.parametrize("name", ["cube", "raw", "velocity", "series", "mosaic", "stable", "tile"])
def test_sound_input_is_not_touched(inputs, name, caplog):
    assert standard_input()(lambda data: data)(getattr(inputs, name)) is getattr(inputs, name)
    assert not caplog.records


@pytest.mark.long
def test_a_cube_in_any_form_is_read_by_windows_and_gives_the_true_flow(inputs, tmp_path):
    cube = inputs.cube.sortby("y").transpose("x", "time", "y")
    assert type(standard_input(north_up=True)(lambda data: data)(cube)["image"].variable._data) is LazilyIndexedArray
    for k, form in enumerate((cube, cube.chunk(y=50, x=70))):
        store = og.write(og.track(form, inputs.pairs[1:3], KERNEL, tile=16), tmp_path / f"{k}.zarr", progress=False)
        xr.testing.assert_equal(og.open_velocity(store)["vy"], inputs.raw["vy"][1:3])
    assert on_ice(inputs.velocity) == pytest.approx(SPEED, abs=2)


@pytest.mark.slow
def test_results_run_as_their_input_does_and_can_be_written(inputs, tmp_path):
    south_up = inputs.velocity.chunk(y=16, x=16).sortby("y")
    series = og.open_velocity(og.write(og.invert(south_up, every="15D"), tmp_path / "a.zarr", progress=False))
    np.testing.assert_array_equal(series["vy"].values, inputs.series["vy"].values[:, ::-1])
    np.testing.assert_array_equal(og.masks.slope(inputs.dem, south_up)["y"], south_up["y"])
    picked = og.invert(inputs.velocity.isel(y=[9, 6], x=[20, 12]), every="15D")
    np.testing.assert_allclose(picked["vx"].values, inputs.series["vx"].values[:, [9, 6]][:, :, [20, 12]], atol=0.5)


@pytest.mark.slow
def test_tiles_that_were_joined_in_any_order_are_one_map(inputs):
    parts = [inputs.velocity.isel(x=columns) for columns in (slice(14, None), slice(14))]
    joined = xr.concat(parts, "x", data_vars="all")
    for step in (og.filters.fill, og.filters.median, og.invert):
        result = step(joined)
        np.testing.assert_array_equal(result["x"], joined["x"])
        xr.testing.assert_equal(result.sortby("x"), step(inputs.velocity))


@pytest.mark.slow
def test_what_is_no_map_any_more_is_refused_by_name(inputs, tmp_path):
    series = inputs.series
    for data, message in (
        (series["v"], "must be an xarray.Dataset"),
        (series.mean(("y", "x")), "needs a coordinate 'y'"),
        (series.groupby("time.month").mean(), r"isel\(month=0\)"),
        (series.pad(x=1), "coordinate 'x': must be a number"),
    ):
        with pytest.raises(og.OgiveError, match=message):
            og.export.to_geotiff(data, tmp_path / "a.tif")
    assert not list(tmp_path.iterdir())


@pytest.mark.slow
def test_one_cell_is_exported(inputs, tmp_path):
    cell = inputs.series.isel(y=7, x=12)
    table = pd.read_csv(og.export.to_points(cell, tmp_path / "a.csv"))
    np.testing.assert_allclose(table[["vx", "x"]].T, [cell["vx"], np.full(cell.sizes["time"], cell["x"])], rtol=1e-6)
    saved = og.open_velocity(og.export.to_netcdf(cell, tmp_path / "a.nc"))
    np.testing.assert_array_equal(saved["vy"].squeeze(), cell["vy"])


@pytest.mark.long
def test_lazy_results_are_written_after_a_step_of_xarray(inputs, tmp_path):
    def write(data, name):
        return og.open_velocity(og.write(data, tmp_path / f"{name}.zarr", progress=False))

    matches, raw = og.track(inputs.cube, inputs.pairs[:2], KERNEL), inputs.raw.isel(mid_date=slice(2))
    mosaic = og.mosaic(write(matches.where(matches["snr"] > 3), "where"), "weighted")
    xr.testing.assert_allclose(mosaic["vx"], og.mosaic(raw.where(raw["snr"] > 3), "weighted")["vx"])
    np.testing.assert_array_equal(write(matches.isel(mid_date=1), "pair")["vx"], raw["vx"][1])
    mean = write(og.invert(inputs.velocity.chunk(), every="15D").mean("time"), "mean")
    np.testing.assert_allclose(mean["vx"], inputs.series["vx"].mean("time"), rtol=1e-5)


def test_a_plain_array_of_cells_belongs_to_the_map_beside_it(inputs):
    usual = og.validate.map_scores(inputs.mosaic, inputs.prior, inputs.ice.values)
    assert og.validate.map_scores(inputs.mosaic.sortby("y"), inputs.prior, inputs.ice.values[::-1]) == usual


def test_a_position_in_time_is_that_of_the_dataset_as_given(inputs):
    last = og.regrid(inputs.series.isel(time=slice(None, None, -1)), inputs.raw, when=0)
    np.testing.assert_array_equal(last["vx"].values, inputs.series["vx"].values[-1])


def _time(data):
    return "time" if "time" in data.dims else "mid_date"


STEPS = {
    "where": lambda data: data.where((data["v"] < 135) & (data["x"] > LEFT + 200)),
    "mean": lambda data: data.mean(_time(data)),
    "lazy where": lambda data: data.chunk(y=16, x=16).pipe(lambda lazy: lazy.where(lazy["v"] < 135)),
    "whole times masked": lambda data: data.where(data[_time(data)] > data[_time(data)].min()),
    "coarsen": lambda data: data.coarsen(y=2, x=2, boundary="trim").mean(),
    "interp": lambda data: data.drop_vars("dt_max", errors="ignore").interp(x=data["x"].values[:-1] + 30),
    "one time": lambda data: data.isel({_time(data): 1}),
    "two variables": lambda data: data[["vx", "vy"]],
    "resample": lambda data: data.sortby(_time(data)).resample({_time(data): "MS"}).mean(),
    "other cells": lambda data: data.rio.reproject("EPSG:32632", resolution=100),
}


@pytest.mark.long
@pytest.mark.parametrize("step", STEPS)
def test_after_a_step_of_xarray_every_function_works_or_refuses(inputs, tmp_path, step):
    after = changed(inputs, lambda data: data)
    for name in ("raw", "velocity", "series", "months"):
        setattr(after, name, STEPS[step](getattr(inputs, name)))
    refused = []
    # Each step meets a third of the functions, and each function three steps or more.
    for name in ["speed_map", *list(CALLS)[list(STEPS).index(step) % 3 :: 3]]:
        try:
            result = CALLS[name](after, Path(tempfile.mkdtemp(dir=tmp_path)))
            if isinstance(result, xr.Dataset | xr.DataArray):
                result.compute()
        except og.OgiveError:
            refused.append(name)
    assert "speed_map" not in refused
    assert not refused or "where" not in step


@pytest.mark.slow
@pytest.mark.parametrize("lazy", [False, *long(True)])
def test_where_gives_what_masking_the_vectors_gives(inputs, lazy):
    velocity = inputs.velocity.chunk(y=16, x=16) if lazy else inputs.velocity
    keep = (velocity["snr"] > velocity["snr"].compute().quantile(0.2).item()) & (velocity["x"] > LEFT + 400)
    by_hand = velocity.assign({name: velocity[name].where(keep) for name in ("vx", "vy", "v")})
    by_hand["flag"] = velocity["flag"].where(keep, flags.NO_DATA)
    for step in (lambda data: og.invert(data, every="30D"), lambda data: og.mosaic(data, "weighted")):
        got, expected = (step(data)[["vx", "vy", "v"]].compute() for data in (velocity.where(keep), by_hand))
        xr.testing.assert_allclose(got, expected)
        assert got["vx"].notnull().mean() > 0.4
    restored = og.filters.speed_limit(velocity.where(keep), 1000)
    for name in ("flag", "vx_error", "vx_registration_error", "stable_shift_flag"):
        xr.testing.assert_equal(restored[name], by_hand[name])
        assert restored[name].dtype == velocity[name].dtype


@pytest.mark.slow
def test_lazy_matches_stay_lazy_after_where_and_give_the_same_series(inputs, monkeypatch):
    matches = og.track(inputs.cube, inputs.pairs, KERNEL)
    with dask.config.set(scheduler=lambda *_, **__: pytest.fail("computed")):
        lazy = og.filters.outliers(matches.where(matches["snr"] > 3))
    eager = og.invert(og.filters.outliers(inputs.raw.where(inputs.raw["snr"] > 3)))
    xr.testing.assert_allclose(og.invert(lazy)[["vx", "vx_error"]].compute(), eager[["vx", "vx_error"]])
    monkeypatch.setattr(_first_map, "_MAX_UNMATCHED_VECTORS", 10)
    with pytest.raises(og.OgiveError, match=r"must be matched first.*ogive\.write"):
        og.invert(lazy)


@pytest.mark.slow
def test_pairs_that_are_masked_as_a_whole_do_not_count_as_uncorrected(inputs):
    mosaic = og.mosaic(inputs.velocity.where(inputs.velocity["date_dt"] > 15))
    assert og.provenance.correction(mosaic).state == "all"


@pytest.mark.slow
@pytest.mark.parametrize("step", ["interp", "where and coarsen"])
def test_averaged_flags_name_no_false_reason(inputs, step):
    velocity = STEPS["coarsen"](STEPS["where"](inputs.velocity)) if " " in step else STEPS[step](inputs.velocity)
    restored = og.filters.speed_limit(velocity, 1000)
    np.testing.assert_array_equal(restored["flag"], np.where(velocity["vx"].isnull(), flags.NO_DATA, 0))
    cell = og.invert(velocity, every="90D").sel(x=LEFT + 1300, y=5149400, method="nearest")
    assert [cell["vx"].item(), cell["vy"].item()] == pytest.approx(SPEED, abs=3)


def test_a_mean_over_time_is_exported_and_a_filter_says_what_to_do(inputs, tmp_path):
    mean = inputs.velocity.mean("mid_date")
    with rasterio.open(og.export.to_geotiff(mean, tmp_path / "a.tif", variable="vy")) as file:
        np.testing.assert_array_equal(file.read(1), mean["vy"].values)
    with pytest.raises(ParameterError, match=r"needs pairs .* before a mean"):
        og.filters.outliers(mean)


def test_one_pair_and_two_variables_can_be_filtered(inputs):
    whole = og.filters.local_median(inputs.raw)
    xr.testing.assert_equal(og.filters.local_median(inputs.raw.isel(mid_date=3)), whole.isel(mid_date=[3]))
    assert og.filters.speed_limit(inputs.raw[["vx", "vy"]], 60)["v"].max() <= 60


@pytest.mark.slow
@pytest.mark.parametrize("lazy", [False, True])
def test_a_cube_after_where_is_masked(inputs, lazy):
    cube = inputs.cube.chunk(y=100, x=100) if lazy else inputs.cube
    velocity = og.track(cube.where(cube["x"] > LEFT + 600), inputs.pairs[:2], KERNEL).compute()
    assert velocity["vx"][:, :, :6].isnull().all()
    xr.testing.assert_allclose(velocity["vx"].isel(ICE)[..., 2:], inputs.raw["vx"][:2].isel(ICE)[..., 2:], atol=1)


def test_mixed_classes_of_a_coarser_cube_are_not_matched():
    mask = np.array([[[quality.SNOW] * 2 + [quality.CLOUD, 0]] * 2], np.uint8)
    cube = xr.Dataset(dict.fromkeys(("image", "mask"), (("time", "y", "x"), mask))).coarsen(y=2, x=2).mean()
    assert variables.restore_variables(cube)["mask"].values.tolist() == [[[quality.SNOW, quality.NO_DATA]]]


@pytest.mark.slow
def test_a_store_that_xarray_opened_is_taken_as_ours(inputs, tmp_path):
    store = og.write(inputs.raw.chunk(), tmp_path / "a.zarr", progress=False)
    plain = xr.open_zarr(store, consolidated=False)
    corrected = og.correct.stable_ground(plain.where(plain["x"] > 0), inputs.stable)
    expected = og.correct.stable_ground(inputs.raw, inputs.stable)
    assert "v_error" not in corrected
    np.testing.assert_array_equal(corrected["vx_error_px"], expected["vx_error_px"])


def test_every_variable_without_time_or_place_is_known_as_such(inputs):
    timeless = {name for method in METHODS.values() for name, v in method.variables.items() if not v.dims}
    timed = {name for method in METHODS.values() for name, v in method.variables.items() if v.dims}
    assert {name for name in timeless | timed if variables.CELL_VARIABLE_PATTERN.fullmatch(name)} == timeless
    velocity = og.correct.sunlight(inputs.velocity, inputs.ice).drop_vars(["vx_error", "vy_error"])
    assert all(
        bool(variables.PAIR_VARIABLE_PATTERN.fullmatch(name)) == (v.ndim == 1) for name, v in velocity.data_vars.items()
    )


SPEEDS_ONLY = {
    *("outlines", "ice", "stable", "slope", "image_pixel", "correction", "find_stable_ground", "coherence", "gaps"),
    *("why", "layer_map", "flag_map", "speed_animation", "hovmoller", "pair_network", "plot_series", "map_scores"),
    *("comparison_map", "stakes_series", "open_stack"),
}
OF_IMAGES = {
    "make_pairs",
    "ladder_pairs",
    "cross_orbit_pairs",
    "without_melt",
    "try_tile",
    "tile_map",
    "append",
    "map_windows",
}
OF_HEIGHTS = {
    *("open_dems", "sample_heights", "coregister", "shift_table", "trend", "check_trend", "mean_change"),
    *("read_thickness", "thickness_from_bed", "discharge_table", "sum_gates", "mean_balance"),
    *("dhdt_map", "thickness_map", "balance_map", "plot_shifts", "plot_discharge"),
}
"""These take no velocity, or only its grid."""


@pytest.mark.slow
def test_whatever_uses_directions_notices_a_reprojection(inputs, tmp_path, caplog, monkeypatch):
    class Warned(BaseException):
        """Ends a call that has warned, so that it computes nothing."""

    def stop_at_the_warning(record):
        if "was reprojected" in record.getMessage():
            raise Warned(record.getMessage())

    monkeypatch.setattr(caplog.handler, "emit", stop_at_the_warning)
    after = changed(inputs, lambda data: data)
    for name in ("raw", "velocity", "series", "months", "mosaic", "prior"):
        data = getattr(inputs, name)
        numbers = data[[name for name, values in data.items() if values.dtype.kind != "M"]]
        setattr(
            after,
            name,
            numbers.rio.reproject("EPSG:3413").assign_coords(data.drop_dims(["y", "x"]).drop_vars("mapping").coords),
        )
    for name in CALLS.keys() - SPEEDS_ONLY - OF_IMAGES - OF_HEIGHTS - WITHOUT_DIRECTIONS:
        said = ""
        try:
            CALLS[name](after, Path(tempfile.mkdtemp(dir=tmp_path)))
        except (og.OgiveError, Warned) as error:
            said = str(error)
        assert re.search(r"was reprojected.* 5[34]\.\d degrees apart.*ogive\.regrid", said), name


@pytest.mark.slow
@pytest.mark.parametrize("library", ["rio", *long("odc")])
def test_a_reprojected_velocity_has_speeds_but_no_directions(inputs, tmp_path, library):
    polar = getattr(inputs.velocity[["vx", "vy", "v", "flag"]], library).reproject("EPSG:3413")
    with rasterio.open(og.export.to_geotiff(polar, tmp_path / "v.tif")) as file:
        assert file.crs.to_epsg() == 3413
        assert np.nanmax(file.read(1)) == pytest.approx(np.hypot(*SPEED), rel=0.15)
    with pytest.raises(GridError, match="was reprojected"):
        og.export.to_geotiff(og.mosaic(polar), tmp_path / "vx.tif", variable="vx")
    polar.to_netcdf(tmp_path / "a.nc")
    with pytest.raises(GridError, match="was reprojected"):
        og.flowline(og.open_velocity(tmp_path / "a.nc"), float(polar["x"].mean()), float(polar["y"].mean()))


@pytest.mark.slow
def test_the_advice_after_a_reprojection_works(inputs, tmp_path):
    polar = inputs.velocity.rio.reproject("EPSG:3413")
    turned = og.regrid(inputs.velocity, polar)
    with rasterio.open(og.export.to_geotiff(turned, tmp_path / "a.tif", variable=["vx", "vy"])) as file:
        vx, vy = file.read()
    fast = np.hypot(vx, vy) > 100
    # North points to the pole, which lies 54 degrees to the left of the map's y axis at 9 degrees east.
    angle = np.degrees(np.arctan2(vy[fast], vx[fast]) - np.arctan2(*SPEED[::-1]))
    assert np.median(angle) == pytest.approx(54, abs=1)
    assert og.export.to_netcdf(polar.assign_attrs(projection="3413"), tmp_path / "b.nc").exists()


@pytest.mark.long
@pytest.mark.parametrize("crs", ["EPSG:32732", "EPSG:25832"])
def test_other_cells_along_the_same_axes_are_sound(inputs, tmp_path, crs, caplog):
    moved = inputs.velocity.rio.reproject(crs, resolution=90, nodata=None)
    moved["vx"] = moved["vx"].fillna(-9999).assign_attrs(_FillValue=-9999.0)
    mosaic = og.mosaic(og.open_velocity(og.write(moved.chunk(), tmp_path / "a.zarr", progress=False))).compute()
    assert mosaic["vx"].min() > -20
    assert float(mosaic["vx"].quantile(0.8)) == pytest.approx(SPEED[0], abs=3)
    assert "reprojected" not in caplog.text


@pytest.mark.slow
def test_one_cell_of_corrected_pairs_gets_advice_that_gives_its_series(inputs):
    pairs = og.apply_mean_map(inputs.velocity)
    for step in (og.invert, og.mean_map, og.filters.local_median):
        with pytest.raises(og.OgiveError, match=r"select with (a list|lists)"):
            step(pairs.isel(y=7, x=15))
    assert float(og.invert(pairs.isel(y=[7], x=[15]), every="30D")["vx"].mean()) == pytest.approx(120, abs=10)
