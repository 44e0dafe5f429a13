"""On ground that only seems to move, a run names no speed, no fastest ice and no change; real flow keeps all three."""

import numpy as np
import pytest
import shapely
from affine import Affine

import ogive as og
from ogive.invert._pace.curve import read_paces
from ogive.run._answer import describe_speed, measure_speed
from ogive.run._paper.rock import describe_rock
from support.changing import GRID, list_days, make_changing, season
from support.coasts import COLUMN
from support.real_runs import measure_outlined
from support.snow import ICE, PER_YEAR, make_map, make_pairs, make_patches

pytestmark = pytest.mark.slow

GLACIER = shapely.box(500_000, 7_000_000 - 38 * 80, 506_400, 7_000_000 - 23 * 80)


def test_the_fastest_ice_is_named_only_if_it_is_faster_than_the_fastest_rock():
    patch = ICE & (abs(COLUMN - 40) < 5)
    still, flowing = (make_map(make_pairs(make_patches(25.0) + patch * speed / PER_YEAR)) for speed in (80, 200))
    assert np.isfinite(measure_speed(still.drop_vars("still_ground"), GLACIER, is_ice=True).v_fastest)
    speed = measure_speed(still, GLACIER, is_ice=True)
    assert np.isnan(speed.v_fastest)
    assert describe_speed(speed, has_outlines=True).endswith("than the noise on stable ground")
    assert measure_speed(flowing, GLACIER, is_ice=True).v_fastest == pytest.approx(200, abs=60)


def test_the_summary_and_the_methods_give_the_scatter_on_rock():
    mean = make_map(make_pairs(make_patches(25.0)))
    patchy = make_map(make_pairs(make_patches(10.0) * (COLUMN % 40 < 8)))
    assert "were added in quadrature" in describe_rock(patchy.attrs)
    rms = float(np.sqrt((mean["v"].where(mean["still_ground"]) ** 2).mean()))
    assert (
        f"cells of stable ground, the mean map had a root mean square speed of {rms:.0f} m/yr" in og.methods(mean).text
    )
    assert "were added" not in describe_rock(make_map(make_pairs(0.1 * ICE)).attrs)


@pytest.mark.parametrize(("pixels", "trust"), [(1.5, 0), (3.0, 1)])
def test_a_pace_is_trusted_only_if_the_ice_has_travelled_two_pixels(pixels, trust):
    speed = 10 * pixels
    pairs = make_changing(list_days(1), lambda day: speed * (1 + 0.9 * season(day))).pairs
    (pace,) = read_paces(og.mean_map(pairs).attrs)
    assert pace.trust == trust


def test_one_patch_that_may_be_false_counts_as_one_observation_of_the_pace():
    pairs = make_changing(list_days(1), lambda day: 30 + 10 * (np.abs(day - 227) < 30)).pairs

    def measure_trust(pairs):
        (pace,) = read_paces(og.mean_map(pairs).attrs)
        return pace.trust

    far_apart = pairs.assign_coords(og.grid.georeference(GRID * Affine.scale(10)))
    assert measure_trust(pairs) == 0
    assert measure_trust(far_apart) > 0


@pytest.mark.real("imagery/still_s2_planchon_clear")
@pytest.mark.long
def test_a_snowy_mountain_gets_no_glacier(data):
    folder = data / "imagery/still_s2_planchon_clear"
    ice = folder / "outline.geojson"
    result = measure_outlined(folder)
    assert "not clearly moving" in result.summary["Speed"]
    assert result.tables["Speed"]["v_fastest"].isna().all()
    assert "Change" not in result.summary
    assert "Moving ground" not in result.notes
    assert "cells of stable ground, the mean map had" in " ".join(result.notes.values())
    pairs = result.open_velocity()
    on_rock = og.open_velocity(result.matches)["vx"].where(pairs["stable_ground"]).count(["y", "x"])
    sees_rock = (on_rock >= 50).compute()
    assert sees_rock.sum() > 40
    assert pairs["stable_shift_flag"].sel(mid_date=sees_rock["mid_date"][sees_rock]).all()
    for text in (result.report.read_text("utf-8"), og.methods(result).text):
        assert "the mean map had a root mean square speed" in text
        assert "the time series had a root mean square speed" in text
    on_ice = result.open_map()["v"].values[og.masks.ice(ice, pairs).values]
    assert np.isfinite(on_ice).mean() > 0.95
    assert np.nanmedian(on_ice) < 20
    assert np.sqrt(np.nanmean(on_ice**2)) < 25, "32 if rock does not weight pairs"
    for dataset in (result.open_map(), result.open_series()):
        sigmas = abs(dataset["vy"] / dataset["vy_error"]).where(og.masks.ice(ice, dataset))
        assert (sigmas < 1.96).sum() / sigmas.count() > 0.88
