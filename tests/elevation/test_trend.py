"""dh/dt of each pixel: the line, its errors, clouds, gaps, blocks and stores."""

import numpy as np
import pytest
import rasterio
import xarray as xr
from scipy import ndimage

import ogive as og
from ogive import elevation
from ogive.elevation._trend import model
from ogive.errors import GridError, ParameterError, StoreError
from support import programs
from support.dem_stacks import make_stack
from support.models.trend import fit_lines

SIZE = 100
ROWS, COLUMNS = np.mgrid[:SIZE, :SIZE]
DISTANCE = np.hypot(ROWS - 50, COLUMNS - 50)
CLOUD, CLEAR = DISTANCE < 20, DISTANCE > 22


def thinning(years, rate=-2.0, noise=1.0):
    """Heights of flat ice."""
    scatter = np.random.default_rng(1).normal(0, noise, (len(years), SIZE, SIZE))
    return 1000 + rate * np.asarray(years, float)[:, None, None] + scatter


def fit(years, heights, **options):
    return elevation.trend(make_stack(years, heights), **{"errors": 1.0, **options}).compute()


def coverage(rates, truth, where=True):
    return (np.abs(rates["dhdt"] - truth) < 1.96 * rates["dhdt_error"]).values[where].mean()


def cloudy_stack():
    years = [0, 2, 3, 7, 10]
    heights = thinning(years) + 3 * COLUMNS
    heights[0, CLOUD] += 60
    heights[3, 5:30, 60:] += 200
    heights[1:4, 60:90, :45] = np.nan
    heights[4, 70:80, 20:40] += 45
    return make_stack(years, heights, stable=COLUMNS > 80, ice=COLUMNS < 78)


def test_the_kernel_agrees_with_the_reference():
    rng = np.random.default_rng(0)
    years, errors, offsets = np.array([0, 1, 4, 4, 9, 10.0]), rng.uniform(0.5, 2, 6), rng.uniform(0, 0.5, 6)
    heights = rng.normal(500, 1.5, (6, 12, 12)).astype(np.float32)
    heights[1:5][rng.random((4, 12, 12)) < 0.4] = np.nan
    # Pixels so wide that the noise makes no slope.
    dems = make_stack(years, heights).assign_coords(shift_z_error=("time", offsets), dem_error=("time", errors))
    dems = dems.assign_coords(x=500_000 + 20_000.0 * np.arange(-6, 6), y=5e6 - 20_000.0 * np.arange(12))
    rates = elevation.trend(dems, robust=False)
    expected = fit_lines(years - 5, heights, np.broadcast_to(errors[:, None, None], heights.shape), offsets)
    for name, values in expected.items():
        assert np.isfinite(values).all()
        np.testing.assert_allclose(rates[name], values, rtol=1e-5, atol=1e-6)
    assert rates.attrs["reference_time"] == "2005-08-15T06:00:00"


def test_a_horizontal_shift_that_stayed_open_widens_the_error_on_a_slope():
    # The second DEM lies 20 m off on a slope of 0.2, which reads as 0.4 m/yr.
    heights = 1000 + 0.2 * (30.0 * np.arange(40) + np.array([0, 20])[:, None, None]) + np.zeros((40, 1))

    def fit_with(error):
        errors = {f"shift_{axis}_error": ("time", [0, error]) for axis in "xy"}
        return elevation.trend(make_stack([0, 10], heights).assign_coords(errors), errors=0.2)

    assert coverage(fit_with(0.1), 0.0) < 0.05
    assert coverage(fit_with(np.nan), 0.0) > 0.95


@pytest.mark.slow
@pytest.mark.parametrize("dates", [2, 8])
def test_errors_cover_the_noise_with_and_without_declared_ones(dates):
    years = np.linspace(0, 14, dates)
    for errors in (2.0, None):
        rates = fit(years, thinning(years, noise=2.0), errors=errors)
        assert 0.93 < coverage(rates, -2.0) < 0.98
        assert np.isfinite(rates["dhdt"]).all()
    assert "is assumed from the scatter" in rates.attrs["note"]


def test_stable_ground_shows_how_the_noise_grows_with_slope():
    slope = COLUMNS / SIZE
    noise = (thinning([0, 5, 10], rate=0.0) - 1000) * np.sqrt(1 + 15 * slope**2)
    dems = make_stack([0, 5, 10], np.cumsum(30 * slope, axis=1) + noise, stable=ROWS < 60)
    rates = elevation.trend(dems).compute()
    for columns in (COLUMNS < 20, COLUMNS > 80):
        assert 0.92 < coverage(rates, 0.0, columns & (ROWS >= 60)) < 0.99
    assert rates["dhdt_error"][:, 90].median() > 2.5 * rates["dhdt_error"][:, 5].median()


@pytest.mark.parametrize(
    ("dates", "cloudy", "height"),
    [(3, [0], 45), (3, [1], 300), (3, [2], 45), (5, [0, 3], 300), (7, [2, 3], 45), (20, [0, 9, 19], 45)],
)
def test_a_cloud_is_removed_at_any_date(dates, cloudy, height):
    years = np.linspace(0, 10, dates)
    heights = thinning(years)
    heights[cloudy] += height * CLOUD
    rates = fit(years, heights)
    assert coverage(rates, -2.0, CLOUD) > 0.92
    assert (rates["flag"].values[CLOUD] & model.OUTLIERS_REMOVED).all()
    assert np.mean(rates["count"].values[CLOUD] == dates - len(cloudy)) > 0.99
    assert np.mean(rates["count"].values[CLEAR] == dates) > 0.995


@pytest.mark.parametrize("cloudy", [0, 1])
def test_a_cloud_in_one_of_two_dems_is_a_gap(cloudy):
    heights = thinning([0, 10], rate=-1.0)
    heights[cloudy, CLOUD] += 50
    rates = fit([0, 10], heights)
    assert np.isnan(rates["dhdt"].values[CLOUD]).all()
    assert (rates["flag"].values[CLOUD] & model.UNRESOLVED_OUTLIERS).all()
    assert (rates["flag"].values[CLEAR] == model.UNCHECKED).all()


def test_the_blurred_rim_of_a_cloud_gives_no_wrong_rate():
    heights = thinning([0, 10], rate=-3.0)
    heights[1] += ndimage.uniform_filter(200.0 * CLOUD, 2)
    rates = fit([0, 10], heights)
    assert np.abs(rates["dhdt"] + 3).max() < 1


@pytest.mark.slow
def test_a_change_without_an_edge_must_be_plausible():
    heights = thinning([0, 2], rate=40.0)
    assert (fit([0, 2], heights)["flag"] == model.IMPLAUSIBLE).all()
    assert coverage(fit([0, 2], heights, max_rate=50), 40.0) > 0.93
    # A wide cloud in the first of three, or thinning that has ended: the heights cannot tell.
    heights = thinning([0, 5, 10])
    heights[0] += 100
    assert (fit([0, 5, 10], heights)["flag"] == model.UNRESOLVED_OUTLIERS).all()


@pytest.mark.parametrize(
    "drop",
    [[0, -120], [0, -10, -90], [0, -2, -8, -20, -45, -100], [0, 0, 0, -80, -82, -84], [0, 0, 0, 70, 72, 70]],
    ids=["fast", "late", "accelerating", "collapse", "surge"],
)
def test_strong_and_uneven_change_is_not_rejected(drop):
    years, taper = np.linspace(0, 10, len(drop)), np.exp(-((DISTANCE / 25) ** 2))
    heights = thinning(years, rate=0.0) + np.multiply.outer(drop, taper)
    rates, plain = fit(years, heights), fit(years, heights, robust=False)
    assert np.mean(rates["dhdt"] == plain["dhdt"]) > 0.995
    if len(drop) > 2:
        assert rates["flag"][50, 50] & model.POOR_FIT
        assert rates["dhdt_shared_error"][50, 50] > 10 * rates["dhdt_error"][0, 0].clip(max=0.1)


def test_a_step_at_the_margin_of_the_ice_is_no_cloud():
    heights = thinning([0, 10], rate=0.0)
    heights[1, CLOUD] -= 80
    rates = elevation.trend(make_stack([0, 10], heights, ice=CLOUD), errors=1.0).compute()
    assert coverage(rates, -8.0, CLOUD) > 0.93


@pytest.mark.slow
def test_every_gap_has_its_reason():
    years = [0, 0.01, 5, 10]
    heights = thinning(years)
    heights[:, 0, 0], heights[1:, 0, 1], heights[2:, 0, 2], heights[0, 0, 3] = np.nan, np.nan, np.nan, np.inf
    rates = fit(years, heights)
    assert rates["flag"][0, :4].values.tolist() == [model.NO_DATA, model.TOO_FEW_DATES, model.SHORT_SPAN, 0]
    assert rates["count"][0, :4].values.tolist() == [0, 1, 2, 3]
    assert np.isfinite(rates["lowest_elevation"][0, 1])
    np.testing.assert_array_equal(np.isnan(rates["dhdt"]), (rates["flag"].values | model.WARNINGS) != model.WARNINGS)
    assert fit(years, heights, min_count=4)["flag"][0, 3] == model.TOO_FEW_DATES


def test_warnings_about_the_stack_are_reported(caplog):
    dems = make_stack([0, 1.5], thinning([0, 1.5]))
    del dems["elevation"].attrs["units"]
    rates = elevation.trend(dems, errors=1.0)
    for words in ("not coregistered", "no unit", "different seasons", "1.3 m/yr"):
        assert words in rates.attrs["note"]
        assert words in caplog.text
    with_snow = elevation.trend(dems, errors=1.0, seasonal=2.0)
    assert "seasons" not in with_snow.attrs["note"]
    np.testing.assert_allclose(with_snow["dhdt_shared_error"], 4 / 1.5 / np.sqrt(2), rtol=1e-4)


def test_feet_fill_values_order_and_unaligned_dems():
    years = [0, 4, 7, 10]
    dems = make_stack(years, thinning(years)).assign_coords(scene_id=("time", list("abcd")))
    dems["elevation"][1, :5] = np.nan
    expected = elevation.trend(dems.isel(time=[0, 1, 3]), errors=[1.0, 2.0, 4.0])
    feet = (dems["elevation"] / 0.3048).fillna(-9999).assign_attrs(units="ft", _FillValue=-9999)
    other = dems.assign(elevation=feet).assign_coords(is_aligned=("time", [True, True, False, True]))
    rates = elevation.trend(other.isel(time=[3, 0, 2, 1]), errors={"a": 1, "b": 2, "c": 3, "d": 4})
    np.testing.assert_allclose(rates["dhdt"], expected["dhdt"], atol=1e-4)
    assert "1 of 4 DEMs are not aligned" in rates.attrs["note"]


@pytest.mark.parametrize(
    ("change", "options", "words"),
    [
        (lambda dems: dems.isel(time=[0]), {}, "at least two dates"),
        (lambda dems: dems.isel(time=0), {}, r"elevation \(time, y, x\)"),
        (lambda dems: dems.assign_coords(time=[1, 2]), {}, "a date for every DEM"),
        (lambda dems: dems.assign(elevation=dems["elevation"].assign_attrs(units="K")), {}, "must be a length"),
        (lambda dems: dems.where(dems["x"] < 0), {}, "no pixel with two dates"),
        (None, {"errors": [1.0, 1.0, 1.0]}, "each of the 2 DEMs"),
        (None, {"errors": 0}, "above 0"),
        (None, {"errors": {"a": 1.0}}, "name every DEM"),
        (None, {"min_count": 1}, "at least 2"),
        (None, {"max_rate": -1.0}, "at least 0"),
    ],
)
def test_bad_input_is_refused(change, options, words):
    dems = make_stack([0, 5], thinning([0, 5]))
    with pytest.raises(ParameterError, match=words):
        elevation.trend(change(dems) if change else dems, **options)


def test_a_grid_in_degrees_is_refused():
    dems = make_stack([0, 5], thinning([0, 5]))
    degrees = og.grid.georeference(og.grid.geobox_of(dems).to_crs("EPSG:4326").zoom_to((SIZE, SIZE)))
    with pytest.raises(GridError, match="degrees"):
        elevation.trend(dems.assign_coords(degrees))


def write_files(dems, folder):
    folder.mkdir()
    geobox = og.grid.geobox_of(dems)
    profile = {"width": SIZE, "height": SIZE, "count": 1, "dtype": "float32", "nodata": np.nan}
    for time, heights in zip(dems.indexes["time"], dems["elevation"].values, strict=True):
        name = folder / f"dem_{time:%Y%m%d}.tif"
        with rasterio.open(name, "w", crs=str(geobox.crs), transform=geobox.affine, **profile) as file:
            file.write(heights, 1)
    return og.open_stack(folder, units="m")


@pytest.mark.slow
def test_any_tiling_and_any_kind_of_stack_give_the_same_bits(tmp_path):
    dems = cloudy_stack()
    files = write_files(dems, tmp_path / "dems").assign_coords(time=dems["time"]).assign(dems[["stable", "ice"]])
    expected = elevation.trend(dems).compute()
    assert {0, model.OUTLIERS_REMOVED, model.UNRESOLVED_OUTLIERS} <= set(np.unique(expected["flag"]))
    for stack, tile in ((dems, 64), (files, 23), (dems.chunk(time=2, y=40, x=70), 50)):
        xr.testing.assert_equal(elevation.trend(stack, tile=tile).compute(), expected)
    xr.testing.assert_equal(elevation.trend(dems.isel(y=slice(None, None, -1))).compute(), expected)


RESUME = """
import sys, ogive as og
from ogive import elevation
rows = []
rates = elevation.trend(og.open_stack(sys.argv[1], units="m"), tile=32)
og.write(rates, sys.argv[2], progress=False, watch=rows.append)
print(len(list(filter(None, rows))))
"""


@pytest.mark.long
def test_a_write_is_explained_resumed_in_another_process_and_verified(tmp_path):
    dems, store = write_files(cloudy_stack(), tmp_path / "dems"), tmp_path / "dhdt.zarr"
    rates = elevation.trend(dems, tile=32)
    cost = og.explain(rates)
    assert (cost.blocks, cost.scenes) == (16, 5)
    assert cost.block_gigabytes > 5 * 160**2 * 4 / 1e9

    def interrupt(row):
        if row is not None:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        og.write(rates, store, progress=False, workers=1, watch=interrupt)
    assert (og.open_store(store, partial=True)["flag"] == model.NOT_COMPUTED).any()
    assert 0 < int(programs.run(RESUME, tmp_path / "dems", store)) < 16
    assert og.verify(store).empty
    for name, values in og.open_store(store).data_vars.items():
        np.testing.assert_array_equal(values, rates[name])
    with pytest.raises(StoreError):
        og.write(elevation.trend(dems, tile=32, robust=False), store, progress=False)


@pytest.mark.slow
def test_a_written_stack_is_taken_by_its_path(tmp_path):
    dems = cloudy_stack().assign(ice=lambda stack: stack["ice"].astype(np.uint8)).drop_vars("stable")
    store = og.write(dems.chunk(time=1), tmp_path / "dems.zarr", progress=False)
    xr.testing.assert_equal(elevation.trend(store).compute(), elevation.trend(dems).compute())
