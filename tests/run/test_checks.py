"""The check that a run makes of its own errors: which one, what it says, and what it finds on real scenes."""

import numpy as np
import pytest
import rasterio
from affine import Affine
from PIL import Image

import ogive as og
from ogive.run._steps.checks import check_errors
from ogive.run._steps.widening import measure_shortfall, widen_errors
from ogive.testing.image_errors import make_valley
from support.markdown import to_markdown


def test_many_images_are_checked_across_the_flow():
    velocity, ice, _ = make_valley(9)
    text, table, failed = check_errors(velocity, velocity, None, ice)
    scores = og.validate.across_flow(velocity, ice).scores
    assert not failed
    assert text.startswith(f"Motion across the flow: {int(100 * scores['coverage_95'])} % of")
    assert "cover the scatter across the flow; a wrong speed would not show here." in text
    assert "multiply" not in text
    assert table["within ±1.96σ"].item() == 100 * scores["coverage_95"]
    assert "| RMSE (m/yr) |" in to_markdown(table)


@pytest.mark.slow
def test_errors_that_fail_get_a_factor_and_advice():
    velocity, _, _ = make_valley(9, honest=False)
    text, table, failed = check_errors(velocity, velocity, None, None)
    factor = table["factor needed"].item()
    assert failed
    assert 2 < factor < 4.5
    assert f"too small, by a factor of about {factor:.1f}. Name outlines in the setting stable.ice" in text
    assert "multiply" not in text
    # What a run does about it works.
    widened = widen_errors(velocity, measure_shortfall(og.run.RunConfig(), velocity))
    text, table, _ = check_errors(widened, widened, None, None)
    assert table["errors"].item() == "consistent"
    assert "has widened the errors by a factor of" in text
    assert measure_shortfall(og.run.RunConfig(), widened) == 1


@pytest.mark.slow
def test_a_check_of_what_sized_the_errors_says_so():
    raw, ice, rock = make_valley(9, honest=False)
    raw = raw.drop_vars(["vx_registration_error", "vy_registration_error"])
    from_ice = check_errors(raw, og.correct.add_registration_error(raw), None, ice)
    assert "not independent: the errors of all pairs were estimated partly from the same motion" in from_ice.text
    from_rock = check_errors(raw, og.correct.stable_ground(raw, rock), rock, ice)
    assert from_rock.text.startswith("Motion across the flow")
    assert "independent" not in from_rock.text
    assert not from_ice.failed
    assert not from_rock.failed


@pytest.mark.long
@pytest.mark.parametrize(("images", "moving"), [(3, True), (6, False)])
def test_few_images_and_stagnant_ice_are_checked_on_withheld_ground(images, moving):
    raw, ice, rock = make_valley(images, honest=False)
    raw = raw if moving else raw.assign(vx=raw["vx"].where(rock), vy=raw["vy"].where(rock))
    velocity = og.correct.stable_ground(raw, rock)
    named, found = (check_errors(raw, velocity, mask, ice) for mask in (rock, rock.assign_attrs(reason="Found.")))
    assert named.text.startswith("Withheld stable ground")
    assert not named.failed
    assert "independent" not in named.text
    assert "not independent: this ground was chosen by the same pairs" in found.text


@pytest.mark.slow
def test_no_check_comes_with_a_reason():
    raw, ice, rock = make_valley(2)
    text, table, failed = check_errors(raw, raw, None, ice)
    assert (table, failed) == (None, False)
    assert "2 images give no direction of flow, and the run has no stable ground" in text
    small = rock & (rock["x"] < rock["x"][4]) & (rock["y"] > rock["y"][20])
    for ground in (small, small & (rock["x"] < rock["x"][1])):
        text = check_errors(raw, og.correct.stable_ground(raw, ground), ground, ice).text
        assert text.endswith("to withhold half of them. Add scenes, or include more rock in the area.")
    empty = make_valley(6).velocity
    empty["vx"] = empty["vx"] * np.nan
    assert "too few cells have a clear direction" in check_errors(empty, empty, None, ice & False).text


@pytest.mark.long
def test_the_errors_of_the_matcher_alone_fail_on_perito_moreno(data, tmp_path):
    """All pairs of the nine scenes, on the trunk. Their triangles close, although the images lie 0.5 px apart."""
    for path in sorted((data / "imagery/perito_moreno").glob("2020*.jpg")):
        red = np.maximum(np.asarray(Image.open(path).getchannel("R"))[420:740, 640:1088], 1)
        layout = {"height": red.shape[0], "width": red.shape[1], "count": 1, "dtype": red.dtype, "nodata": 0}
        place = {"crs": "EPSG:32632", "transform": Affine(10, 0, 500_000, 0, -10, 5_000_000)}
        with rasterio.open(tmp_path / f"{path.stem}.tif", "w", "GTiff", **layout, **place) as file:
            file.write(red, 1)
    cube = og.open_cube(og.local_items(tmp_path))
    pairs = og.make_pairs(cube, days=(2, 100), same_orbit=False)
    raw = og.filters.local_median(og.track(cube, pairs, og.NCC(chip=32, search=28, step=16))).compute()
    closed = og.diagnose.closure(raw)
    assert raw.sizes["mid_date"] == 36
    assert np.hypot(closed["x_median"], closed["y_median"]).median() < 1.0
    bare = raw.assign({f"{name}_registration_error": 0 * raw["vx_error"] for name in ("vx", "vy")})
    check = check_errors(raw, bare, None, None)
    assert check.failed
    assert check.table["within ±1.96σ"].item() < 50
    assert og.validate.across_flow(bare).scores["rmse_m"] > 4
    assert og.validate.images_hold_out(bare).verdict == "too small"
    assert check_errors(raw, og.correct.add_registration_error(raw), None, None).table["errors"].item() == "consistent"
