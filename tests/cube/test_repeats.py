"""Images that repeat their pixels, or each other, never read slow without a warning."""

import numpy as np
import pytest
import rasterio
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


@pytest.mark.slow
def test_no_real_image_is_taken_for_enlarged_and_most_enlarged_ones_are_found(data):
    factors = []
    for path in sorted(data.glob("imagery/*/images/*.tif")):
        with rasterio.open(path) as file:
            image = file.read(1, masked=True).astype(np.float32).filled(np.nan)
        assert measure_enlargement(image) == 1, path
        factors.append(measure_enlargement(enlarge(image, 1.5)))
    assert len(factors) > 200
    assert np.isclose(factors, 1.5, rtol=0.05).mean() > 0.9


@pytest.mark.slow
@pytest.mark.parametrize("is_written", [False, True])
def test_an_array_gets_each_warning_once(tmp_path, caplog, is_written):
    images = np.stack([enlarge(texture((70, 70), (0, shift)), 2) for shift in (0, 1, 1)])
    lazy = og.map_overlapping(KERNEL, images, [(0, 1), (0, 2)], tile=9)
    if is_written:
        og.write(lazy, tmp_path / "shifts.zarr", progress=False)
    else:
        lazy.compute()
    pixels, image = sorted(caplog.messages)
    assert "2.0 times by nearest neighbour" in pixels
    assert "position 1 and position 2 have the same pixels" in image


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
        updated = og.update(tmp_path / "run", progress=False)
    ratios = provenance.list_pixel_ratios(updated.open_velocity())
    assert len(ratios) > len(set(ratios)) == 1
    assert ratios[0] == pytest.approx(1.5, rel=0.03)
    assert "two dates have the same image" in updated.summary["Take care"]
    assert "1990-07-11 and 1990-07-21" in updated.notes["Repeated image"]
