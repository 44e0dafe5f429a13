"""Images that repeat their pixels, or each other, and composites give the right speed or none."""

import numpy as np
import pandas as pd
import pytest
import rasterio
import xarray as xr
from scipy import ndimage

import ogive as og
from ogive.core import provenance
from ogive.cube._repeats import measure_enlargement
from support.own_scenes import save, texture
from support.runs import answer_only

KERNEL = og.NCC(chip=16, search=4, step=8)


def enlarge(image, factor):
    return ndimage.zoom(image, factor, order=0, mode="nearest", grid_mode=True)


@pytest.mark.parametrize("factor", [1.15, 1.5, 2, 3])
def test_the_factor_is_found_beside_gaps_and_saturated_snow(factor):
    image = texture((150, 150)).clip(max=5200).round()
    image[:, :50] = np.nan
    assert measure_enlargement(image) == 1
    assert measure_enlargement(enlarge(image, factor)) == pytest.approx(factor, rel=0.05)


def test_smooth_blank_and_tiny_images_are_not_enlarged():
    smooth = ndimage.zoom(texture((40, 40)), 8) // 50
    for image in (smooth, np.ones((99, 99)), np.full((99, 99), np.nan), texture((9, 9))):
        assert measure_enlargement(image) == 1


@pytest.mark.long
def test_no_real_image_is_taken_for_enlarged_and_most_enlarged_ones_are_found(data):
    factors = []
    for path in sorted(data.glob("imagery/*/images/*.tif")):
        with rasterio.open(path) as file:
            image = file.read(1, masked=True).astype(np.float32).filled(np.nan)
        assert measure_enlargement(image) == 1, path
        factors.append(measure_enlargement(enlarge(image, 1.5)))
    assert len(factors) > 200
    assert np.isclose(factors, 1.5, rtol=0.05).mean() > 0.9


def make_cube(shifts, times):
    images = [texture((96, 96), (0, shift)) for shift in shifts]
    coords = {"time": pd.to_datetime(times), "y": 5_150_000 - 10.0 * np.arange(96), "x": 420_000 + 10.0 * np.arange(96)}
    return xr.DataArray(images, coords, attrs={"crs": "EPSG:32632"})


@pytest.mark.parametrize("is_written", [False, True])
def test_an_enlarged_array_is_refused(tmp_path, is_written):
    images = np.stack([enlarge(texture((70, 70), (0, shift)), 2) for shift in (0, 1)])
    lazy = og.map_overlapping(KERNEL, images, [(0, 1)], tile=9)
    with pytest.raises(og.OgiveError, match=r"position 0.*nearest neighbour.*2\.0 times"):
        og.write(lazy, tmp_path / "shifts.zarr", progress=False) if is_written else lazy.compute()


def test_an_image_under_two_dates_is_left_out_or_refused(caplog):
    cube = make_cube([0, 1, 1, 3], ["2020-07-02", "2020-07-12", "2020-07-22", "2020-08-01"])
    velocity = og.track(cube, og.make_pairs(cube), KERNEL).compute()
    assert velocity["date_dt"].values.tolist() == [30]
    assert velocity["vx"].median() == pytest.approx(365, rel=0.01)
    assert "2020-07-12T00:00:00, 2020-07-22T00:00:00 have the same pixels" in caplog.text
    lazy = cube.chunk()
    with pytest.raises(og.OgiveError, match="2020-07-12 and 2020-07-22: must differ"):
        og.track(lazy, og.make_pairs(lazy), KERNEL).compute()


@pytest.mark.parametrize(
    "times", [["2020-06-01", "2020-07-01", "2021-07-01"], ["2020-06-30", "2020-07-31", "2021-07-31"]]
)
def test_only_long_pairs_of_monthly_composites_are_matched(times):
    cube = make_cube([0, 1, 2], times)
    with pytest.raises(og.OgiveError, match="composites must span 300 days"):
        og.track(cube, og.make_pairs(cube), KERNEL)
    assert og.track(cube, og.make_pairs(cube, days=(300, 430)), KERNEL).sizes["mid_date"] == 2
    scenes = cube.assign_coords(time=cube["time"] + np.timedelta64(10, "h"))
    assert og.track(scenes, og.make_pairs(scenes), KERNEL).sizes["mid_date"] == 3


@pytest.mark.parametrize(("rule", "days"), [("W", 70), ("SMS", 150)])
def test_composites_of_weeks_and_half_months_need_long_pairs_and_have_the_error_of_their_dates(rule, days):
    cube = make_cube([0, 1, 2, 3], pd.date_range("2022-01-01", periods=30, freq=rule)[[0, 1, 3, 25]])
    with pytest.raises(og.OgiveError, match=f"composites must span {days} days"):
        og.track(cube, og.make_pairs(cube), KERNEL)
    long = og.track(cube, og.make_pairs(cube, days=(days, 430)), KERNEL).compute()
    least = abs(long["vx"]) * days / 10 / np.sqrt(6) / long["date_dt"]
    assert (long["vx_error_px"] >= 0.999 * least).sum() == long["vx_error_px"].count() > 0


@pytest.mark.slow
def test_clouds_that_were_filled_from_another_date_are_refused_but_rock_that_all_dates_share_is_not():
    cube = make_cube([0, 1, 2], pd.to_datetime(["2022-07-02", "2022-07-12", "2022-07-22"]))
    cube[:, :, :40] = cube[0, :, :40].values
    assert og.track(cube, og.make_pairs(cube), KERNEL).compute()["vx"].count()
    cube[2, 20:90, 40:] = cube[1, 20:90, 40:].values
    with pytest.raises(og.OgiveError, match=r"2022-07-12 and 2022-07-22: .*do not fill them"):
        og.track(cube, og.make_pairs(cube), KERNEL).compute()


@pytest.mark.long
def test_a_run_leaves_out_an_image_under_two_dates(tmp_path):
    for day, shift in ((2, 0), (9, 1), (16, 1), (23, 3)):
        save(tmp_path / "images" / f"199007{day:02}.tif", texture((140, 140), (0, shift)))
    with answer_only():
        result = og.measure(source=tmp_path / "images", output=tmp_path / "run", invert=None, progress=False)
    assert result.open_velocity()["date_dt"].values.tolist() == [21]
    assert "2 scenes are in no pair" in result.notes["Pairs"]
    assert "appears under another date" in result.notes["Pairs"]


@pytest.mark.slow
def test_a_run_and_its_update_match_at_the_native_size_and_say_so(tmp_path):
    """Pixels of 15 m, exported at 10 m. All ground moves 3 m in 10 days."""

    def export(day, name):
        image = ndimage.shift(texture((140, 140)), (0, day / 50), mode="grid-wrap")
        save(tmp_path / "images" / f"199007{name:02}.tif", enlarge(image, 1.5))

    for day in (1, 11):
        export(day, day)
    with answer_only():
        result = og.measure(source=tmp_path / "images", output=tmp_path / "run", invert=None, progress=False)
        assert float(og.open_velocity(result.matches)["vx"].compute().median()) == pytest.approx(109.5, rel=0.1)
        assert "nearest neighbour" in result.summary["Take care"]
        export(11, 21)
        with pytest.raises(og.OgiveError, match="1990-07-11 and 1990-07-21: must differ"):
            og.update(tmp_path / "run", progress=False)
        export(21, 21)
        updated = og.update(tmp_path / "run", progress=False)
    ratios = provenance.list_pixel_ratios(updated.open_velocity())
    assert len(ratios) > len(set(ratios)) == 1
    assert ratios[0] == pytest.approx(1.5, rel=0.03)
    assert len(ratios) == 3
