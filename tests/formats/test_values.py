"""The same map gives the same result in every encoding, as a path and as an array; exports are read back."""

import re
import tempfile
from pathlib import Path

import numpy as np
import pytest
import rasterio
import rioxarray
import xarray as xr

import ogive as og
from ogive import elevation
from ogive.core._datasets.values import decode_values
from ogive.errors import ParameterError
from public_calls import CALLS, GATE, ICE, REVERSED, assert_same, changed, content, make_inputs, reshaped, select_calls
from support import long

STEP, OFFSET, FILL = 2.0**-8, -16.0, -(2**30)
DATES = ("2020-01-01", "2021-01-01")
OTHER_UNITS = {
    r"v[xy]?(_error(_px)?)?": ("m/day", 365.0),
    r"dhdt(_error)?": ("cm/day", 3.6525),
    r"(thickness|bed|surface|elevation)(_error)?": ("ft", 0.3048),
}
COSTLY = {
    *("append", "to_netcdf", "to_itslive", "to_ticoi", "to_geopackage", "try_tile"),
    *("add_registration_error", "correct_parallax", "invert", "apply_mean_map", "read_pace"),
    *("compare", "metrics", "ground_hold_out", "images_hold_out", "pairs_hold_out", "series_halves"),
    *("coregister", "check_trend", "thickness_from_velocity", "mass_balance", "crevassing", "fractures", "track_rift"),
    *("find_fronts", "classify_motion", "check_outlines", "map_ice", "draw_outlines"),
}
"""In CI, `test_xarray_steps` checks which functions have the decorator that decodes their input."""


def packed(values, *_):
    stored = ((values.astype("f8") - OFFSET) / STEP).fillna(FILL).astype("i4")
    return stored.assign_attrs(values.attrs, scale_factor=STEP, add_offset=OFFSET, _FillValue=FILL)


def filled(values, *_):
    return values.fillna(-9999.9).assign_attrs(values.attrs, missing_value=-9999.9)


def converted(values, unit, factor):
    return (values.astype("f8") / factor).assign_attrs(values.attrs, units=unit)


def all_at_once(values, unit, factor):
    return packed(values).assign_attrs(units=unit, scale_factor=STEP / factor, add_offset=OFFSET / factor)


def rounded(values, *_):
    """Values that every encoding holds exactly."""
    steps = (values / STEP).round()
    return (steps.where(steps != 0, 1) * STEP).assign_attrs(values.attrs)


def encoded(data, encode):
    if isinstance(data, xr.Dataset):
        return data.assign({name: encoded(data[name], encode).variable for name in data.data_vars})
    unit = next((unit for names, unit in OTHER_UNITS.items() if re.fullmatch(names, str(data.name))), None)
    return encode(data, *unit) if unit and data.dtype == "f4" and {"y", "x"} <= set(data.dims) else data


@pytest.fixture(scope="module")
def inputs():
    return changed(make_inputs(), lambda data: encoded(data, rounded))


@pytest.fixture(scope="module")
def encoded_inputs(inputs):
    """With reversed axes one call tests both encoding and order."""
    return changed(inputs, lambda data: reshaped(encoded(data, all_at_once), *REVERSED))


@pytest.mark.slow
@pytest.mark.parametrize("name", select_calls(CALLS, COSTLY))
def test_every_function_applies_scale_offset_fill_value_and_unit(inputs, encoded_inputs, tmp_path, name):
    folders = (Path(tempfile.mkdtemp(dir=tmp_path)) for _ in range(2))
    got, expected = (content(CALLS[name](data, next(folders))) for data in (encoded_inputs, inputs))
    if name == "read_thickness":  # it rounds to float32 before it applies the unit
        xr.testing.assert_allclose(got, expected, rtol=1e-6)
    else:
        assert_same(got, expected)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "encode"),
    [
        *((name, all_at_once) for name in ("series", "rates", "thickness")),
        *long(("series", packed), ("rates", filled), ("thickness", converted)),
    ],
)
def test_each_encoding_is_decoded_once_and_lazily(inputs, tmp_path, name, encode):
    plain = getattr(inputs, name)
    stored = encoded(plain, encode)
    assert not stored.equals(plain) or encode is filled
    stored.drop_attrs(deep=False).to_zarr(tmp_path / "a.zarr", zarr_format=2)
    opened = [xr.open_zarr(tmp_path / "a.zarr", mask_and_scale=decodes, chunks=None) for decodes in (True, False)]
    for data in (stored, stored.chunk(), *opened):
        decoded = decode_values(data, name)
        assert decode_values(decoded, name) is decoded
        for key in ("vx", "vy_error", "dhdt", "bed", "thickness") & plain.keys():
            assert decoded[key].variable._in_memory == (data is stored)
            np.testing.assert_allclose(decoded[key], plain[key], rtol=1e-6)


def save_bands(path, box, names, stored, **about):
    bands = np.stack([np.full(box.shape, value, "i2") for value in stored])
    bands[:, 0, 0] = -32767
    with rasterio.open(
        path, "w", "GTiff", *box.shape.xy, len(names), str(box.crs), box.affine, "int16", -32767
    ) as file:
        file.write(bands)
        for name, values in {"descriptions": names, **about}.items():
            setattr(file, name, values)
    return path


def test_each_band_has_its_own_scale_offset_and_unit(inputs, tmp_path):
    about = {"scales": [0.1, 0.01], "offsets": [0, -1], "units": ["m/yr", "m/day"]}
    path = save_bands(tmp_path / "a.tif", inputs.coarse, ["vx", "vy"], [1600, 300], **about)
    velocity = og.open_velocity(path, dates=DATES)
    np.testing.assert_allclose([velocity[name][0, 0, :2] for name in ("vx", "vy")], [[np.nan, 160], [np.nan, 730]])
    with pytest.warns(UserWarning, match="differ across bands"):
        bands = rioxarray.open_rasterio(path)
    with bands, pytest.raises(ParameterError, match="one finite scale"):
        elevation.read_thickness(bands.sel(band=1))


@pytest.mark.slow
@pytest.mark.parametrize("options", [{}, {"masked": True}, {"mask_and_scale": True}])
def test_a_packed_thickness_is_the_same_as_path_and_array(inputs, tmp_path, options):
    path = save_bands(tmp_path / "a.tif", inputs.coarse, ["h"], [9000], scales=[0.1], offsets=[100], units=["ft"])
    with rioxarray.open_rasterio(path, **options) as array:
        for source in (path, array, array.to_dataset(name="thickness")):
            thickness = elevation.read_thickness(source, error=5, units="ft")["thickness"]
            np.testing.assert_allclose(thickness[0, :2], [np.nan, 304.8], rtol=1e-6)


def test_a_slope_comes_from_decoded_heights(inputs, tmp_path):
    stored = encoded(inputs.bed, all_at_once)
    stored.rio.to_raster(tmp_path / "a.tif")
    for dem in (stored, tmp_path / "a.tif"):
        np.testing.assert_allclose(og.masks.slope(dem, inputs.raw), og.masks.slope(inputs.bed, inputs.raw), atol=1e-3)


def test_an_error_without_a_unit_has_that_of_its_component():
    daily = xr.Dataset({"vx": ("x", [2.0], {"units": "m/d"}), "vx_error": ("x", [1.0]), "vx_error_scale": ("x", [3.0])})
    assert decode_values(daily, "velocity").to_array().values.ravel().tolist() == [730, 365, 3]


@pytest.mark.parametrize("name", ["mean", "invert", "to_geotiff", "compare", "dhdt_map", "thickness_from_bed", "trend"])
def test_an_unknown_unit_is_refused_by_name(inputs, tmp_path, name):
    strange = changed(inputs, lambda data: encoded(data, lambda values, *_: values.assign_attrs(units="furlong")))
    with pytest.raises(ParameterError, match=r"furlong.*Fix"):
        CALLS[name](strange, tmp_path)
    assert not list(tmp_path.iterdir())


def test_the_users_own_function_gets_the_users_unit(inputs):
    feet = encoded(inputs.thickness[["thickness"]], converted)
    copy = og.map_windows(feet, lambda thickness: {"copy": thickness}, halo=0, outputs={"copy": "f4"})
    np.testing.assert_allclose(copy["copy"], feet["thickness"], rtol=1e-6)


def export_both(result, folder, names):
    return og.export.to_geotiff(result, folder / "a.tif", variable=names), og.export.to_netcdf(result, folder / "a.nc")


@pytest.mark.slow
def test_thickness_is_read_back_with_its_error_flags_and_date(inputs, tmp_path):
    thickness = elevation.read_thickness(inputs.thickness["thickness"], date="1990-07-01").compute()
    names = ["thickness_error", "thickness", "flag"]
    assert thickness["flag"].any()
    for path in export_both(thickness, tmp_path, names):
        for back in (elevation.read_thickness(path), og.open_store(path)):
            xr.testing.assert_equal(back[names], thickness[names])
            assert back.attrs["reference_time"] == "1990-07-01"


@pytest.mark.long
def test_rates_are_read_back(inputs, tmp_path):
    def measure(rates):
        flux = elevation.discharge(inputs.series, inputs.thickness, GATE, rates=rates)["discharge"]
        return [float(flux.mean()), elevation.mean_change(rates, ICE, band=100)["dhdt"].iloc[0]]

    for path in export_both(inputs.rates, tmp_path, ["dhdt", "dhdt_error", "elevation"]):
        assert measure(path) == pytest.approx(measure(inputs.rates), rel=1e-3)


@pytest.mark.long
def test_other_results_are_read_back(inputs, tmp_path):
    motion = og.structure.classify_motion(inputs.mosaic)
    results = {"e1": og.structure.strain_rates(inputs.mosaic), "v": inputs.mosaic, "motion": motion}
    for name, result in (results | {next(iter(inputs.balance)): inputs.balance}).items():
        for path in export_both(result, Path(tempfile.mkdtemp(dir=tmp_path)), name):
            back = og.open_store(path)[name].values
            assert np.isfinite(back).any()
            np.testing.assert_allclose(back[np.isfinite(back)], result[name].values[np.isfinite(back)], atol=2 * STEP)
    dems = og.open_store(og.export.to_netcdf(inputs.aligned, tmp_path / "dems.nc"))
    np.testing.assert_array_equal(dems["elevation"], inputs.aligned["elevation"])


@pytest.mark.slow
@pytest.mark.parametrize("names", [["vx", "vy", "vx_error", "vy_error"], ["v"]])
def test_a_geotiff_of_all_dates_is_read_back(inputs, tmp_path, names):
    back = og.open_velocity(og.export.to_geotiff(inputs.series, tmp_path / "a.tif", variable=names, all_dates=True))
    for name in names:
        np.testing.assert_allclose(back[name], inputs.series[name], atol=2 * STEP)
    ends = back["acquisition_date_img2"] if "vx" in names else back["time_bnds"][:, 1]
    np.testing.assert_array_equal(ends, inputs.series["time_bnds"][:, 1])


def test_bands_without_names_are_refused(inputs, tmp_path):
    with pytest.raises(ParameterError, match=r"a name for each.*2 bands"):
        elevation.read_thickness(save_bands(tmp_path / "a.tif", inputs.coarse, ["", ""], [200, 20]))


@pytest.mark.long
@pytest.mark.parametrize(
    "name",
    [
        *("write", "overview", "stable_ground", "sunlight", "parallax", "outliers", "fill", "median", "mosaic", "fuse"),
        *("regrid", "invert", "screen", "mean", "change", "along", "to_netcdf", "to_itslive", "to_ticoi"),
    ],
)
def test_every_step_keeps_the_attribute_lengths(inputs, tmp_path, name):
    result = CALLS[name](changed(inputs, lambda data: data.assign_attrs(lengths="map")), tmp_path)
    assert (og.open_velocity(result) if isinstance(result, Path) else result).attrs["lengths"] == "map"
