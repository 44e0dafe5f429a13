"""In a cube of several sensors, each pair is matched on its own pixels."""

import numpy as np
import pytest

import ogive as og
from ogive.clean._pixel_sizes import clean_by_pixel
from ogive.core import provenance
from support.valley import Valley

KERNEL = og.Multipass(max_shift=32)


@pytest.fixture(scope="module")
def valley(tmp_path_factory):
    return Valley(tmp_path_factory.mktemp("valley"), [(75, 90, 100.0)], (192, 240), power=2)


@pytest.fixture(scope="module")
def items(valley):
    return valley.landsat(0, 64) + valley.sentinel(20, 60)


def track(items, kernel=KERNEL, change=lambda cube: cube, **options):
    cube = change(og.open_cube(items))
    return og.track(cube, og.make_pairs(cube), kernel, **options)


@pytest.mark.slow
@pytest.mark.parametrize("kernel", [KERNEL, og.NCC(chip=16, search=4)], ids=["strips", "ncc"])
def test_landsat_beside_sentinel_reads_as_it_does_alone(valley, items, kernel):
    ice = {"ice": valley.outlines()} if kernel is KERNEL else {}
    both, landsat, sentinel = (track(some, kernel, **ice).compute() for some in (items, items[:2], items[2:]))
    coarse, fine = (both.isel(mid_date=rows) for rows in (both["mission_img1"] == "L", both["mission_img1"] != "L"))
    assert provenance.list_pair_pixels(coarse).tolist() == [30]
    assert np.isfinite(fine["vy"]).mean() > 0.5
    np.testing.assert_array_equal(fine["vy"], sentinel["vy"])
    np.testing.assert_allclose(coarse["vy_error"], landsat["vy_error"], rtol=1e-3)
    assert coarse["chip_size_width"].quantile(0.95) == landsat["chip_size_width"].max()
    middle = valley.speed(coarse["x"]) > 50
    errors = (-coarse["vy"] - valley.speed(coarse["x"])).values[..., middle]
    assert np.isfinite(errors).mean() > 0.5
    assert abs(np.nanmean(errors)) < (4 if kernel is KERNEL else 12)  # a square chip flattens the parabola by 9 m/yr


@pytest.mark.slow
def test_any_tiling_and_any_cells_give_the_same_bits(valley, items):
    whole = track(items, ice=valley.outlines()).compute()
    where = np.zeros(whole["vx"].shape[1:], bool)
    where[5:9, 11:23] = True
    tiled, some = (track(items, ice=valley.outlines(), where=cells, tile=17, batch=1) for cells in (None, where))
    assert np.isfinite(whole["vy"].values[:, where]).mean() > 0.9
    assert tiled.compute().equals(whole)
    assert some.compute().equals(track(items, ice=valley.outlines(), where=where).compute())
    is_coarse = (whole["mission_img1"] == "L").values
    np.testing.assert_array_equal(some["vy"].values[is_coarse][:, where], whole["vy"].values[is_coarse][:, where])


@pytest.mark.slow
def test_own_images_take_the_finest_pixels_that_two_of_them_have(tmp_path):
    valley = Valley(tmp_path, [(75, 90, 100.0)])
    folder = valley.images(0, 40, 80, factor=3)
    valley.images(10)
    assert og.open_cube(og.local_items(folder)).sizes["x"] == 80
    valley.images(50)
    velocity = track(og.local_items(folder))
    has_coarse_image = [
        any(str(date)[5:10] in ("06-01", "07-11", "08-20") for date in dates)
        for dates in zip(velocity["acquisition_date_img1"].values, velocity["acquisition_date_img2"].values)
    ]
    assert provenance.list_pair_pixels(velocity).tolist() == [30 if coarse else 10 for coarse in has_coarse_image]
    assert not all(has_coarse_image)


def test_a_resolution_holds_for_all_scenes(items):
    assert "own_pixel" not in og.open_cube(items, resolution=10).coords


@pytest.mark.slow
def test_a_cube_in_memory_with_enlarged_pixels_is_refused(items):
    with pytest.raises(og.OgiveError, match=r"scenes of 30 m: must be matched on their own pixels.*a cube for each"):
        track(items, change=lambda cube: cube.compute())


@pytest.mark.slow
def test_each_size_is_cleaned_as_if_alone(valley, items):
    def clean(pairs):
        return og.filters.local_median(og.correct.stable_ground(pairs, rock))

    matches = track(items).compute().chunk(mid_date=2)
    rock = og.masks.stable(matches, ice=valley.outlines())
    joined, alone = clean_by_pixel(clean, matches), clean(track(items[2:]).compute())
    assert joined["vx"].chunks == matches["vx"].chunks
    assert joined["image_id1"].equals(matches["image_id1"])
    for name in ("vy", "vy_error_px", "vy_error"):
        np.testing.assert_array_equal(joined[name][joined["mission_img1"].values != "L"], alone[name])
