"""Chance matches go; narrow glaciers, sliding ice and shear margins stay; thresholds follow the pixel."""

import json
from itertools import cycle

import numpy as np
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox
from scipy import ndimage

import ogive as og
from ogive import filters, flags
from ogive.core import provenance
from ogive.errors import ParameterError
from ogive.store._identity.metadata import step_changes
from support.velocities import coordinates

FILTERS = ["patches", "local_median", "outliers", "agreement", "vector_median"]
EVERY_FILTER = pytest.mark.parametrize("name", FILTERS)
Y, X = np.indices((60, 60)) - 29.5


def velocity_of(shift, missing=flags.LOW_CORRELATION, *, pixel=10.0, chip=32, step=8, noise=0.05):
    """One pair of a year with these displacements [px, dx + i dy]; `missing` is the flag where they are NaN."""
    rng, dims = np.random.default_rng(1), ("mid_date", "y", "x")
    moved = pixel * (shift + noise * (rng.normal(size=shift.shape) + 1j * rng.normal(size=shift.shape)))[None]
    moved[np.isnan(moved)] = np.nan * (1 + 1j)
    box = GeoBox(shift.shape, Affine(step * pixel, 0, 500000, 0, -step * pixel, 5000000), "EPSG:32632")
    first = np.array(["2021-01-01"], "M8[ns]")
    origin = {"cube": {"pixel_size": pixel}, "kernel": {"chip": chip, "step": step}}
    maps = {name: a.astype(np.float32) for name, a in (("vx", moved.real), ("vy", moved.imag), ("v", abs(moved)))}
    maps["flag"] = np.where(np.isnan(moved), missing, 0).astype(np.uint16)
    maps["chip_size_width"] = np.full(moved.shape, round(np.min(chip) * pixel), np.uint16)
    return xr.Dataset(
        {name: (dims, values) for name, values in maps.items()},
        coordinates(first, first + np.timedelta64(365, "D"), box),
        {"provenance": json.dumps(origin)},
    )


def kept(name, velocity, **options):
    return getattr(filters, name)(velocity, **options)["vx"].notnull().values[0]


def across(degrees):
    """Distance from a line through the middle [cells], and the direction of the line."""
    angle = np.deg2rad(degrees)
    return X * np.cos(angle) + Y * np.sin(angle), 1j * np.exp(1j * angle)


def matched(first, second, kernel):
    """The velocity of two images in memory."""
    windows = [np.pad(image.astype(np.float32), kernel.halo(), constant_values=np.nan) for image in (first, second)]
    match = kernel.match(*(kernel.prepare(np.nan_to_num(window), np.isfinite(window)) for window in windows))
    shift = np.where(flags.invalid(match["flag"]), np.nan, match["dx"] + 1j * match["dy"])
    chip = np.atleast_1d(kernel.chip).tolist()
    velocity = velocity_of(shift, match["flag"], chip=chip, step=kernel.step, noise=0)
    velocity["chip_size_width"][0] = 10 * match["chip"]
    return velocity


def texture(seed, side=320):
    return ndimage.gaussian_filter(np.random.default_rng(seed).normal(size=(side, side)), 1.2)


@pytest.mark.parametrize("options", [{}, {"chip": 16, "step": 16}, {"chip": (16, 32, 64)}])
def test_a_new_surface_keeps_no_vector_and_the_old_one_beside_it_all(options):
    first = texture(1)
    second = np.where(np.arange(320) < 200, texture(2), np.roll(first, 2, 0))
    velocity = matched(first, second, og.NCC(**options))
    column = (np.arange(velocity.sizes["x"]) + 0.5) * 320 / velocity.sizes["x"]
    before = velocity["vx"].notnull().values[0]
    assert before[:, column < 160].mean() > 0.03
    for name in ("local_median", "outliers", "agreement", "vector_median"):
        after = kept(name, velocity)
        assert after[:, column < 160].mean() < 0.002
        assert after[:, column > 224].sum() >= 0.99 * before[:, column > 224].sum() > 0


def test_ice_beyond_the_search_is_a_gap():
    first = texture(1)
    velocity = matched(first, np.roll(first, 14, 1), og.NCC(search=8))
    assert velocity["vx"].notnull().mean() > 0.03
    assert not kept("local_median", velocity).any()


@pytest.mark.parametrize(("name", "side"), list(zip(FILTERS, cycle([4, 1]))))
def test_an_island_goes_among_failed_cells_and_stays_among_masked_ones(name, side):
    island = np.zeros(X.shape, bool)
    island[20 : 20 + side, 20 : 20 + side] = True
    shift = np.where(island, 3.0, np.nan)
    for reason in (flags.LOW_CORRELATION, flags.AMBIGUOUS, flags.RIM, flags.OUTLIER):
        out = getattr(filters, name)(velocity_of(shift, reason))
        assert (out["flag"].values[0][island] == flags.NEIGHBOURS).all()
    for reason in (flags.NO_DATA, flags.OUTSIDE | flags.NO_DATA, flags.FLAT, flags.NOT_COMPUTED):
        assert kept(name, velocity_of(shift, reason))[island].all()


@EVERY_FILTER
@pytest.mark.parametrize(
    ("around", "width", "degrees"),
    [("rock", 2, 0), ("rock", 2, 30), ("rock", 3, 70), ("masked", 2, 45), ("failed", 2, 30)],
)
def test_a_narrow_glacier_survives(name, around, width, degrees):
    distance, direction = across(degrees)
    ice = (abs(distance - 0.1) < width / 2) & (np.hypot(X, Y) < 16)
    shift = np.where(ice, (5 + 0.03 * Y) * direction, 0 if around == "rock" else np.nan)
    velocity = velocity_of(shift, flags.NO_DATA if around == "masked" else flags.LOW_CORRELATION)
    assert kept(name, velocity)[np.isfinite(shift)].mean() > 0.99
    assert kept(name, velocity)[ice].mean() > 0.98


@EVERY_FILTER
def test_a_short_masked_glacier_survives_and_chance_on_one_does_not(name):
    ice = (abs(X) < 1) & (abs(Y) < 6)
    reason = np.where(ice, flags.LOW_CORRELATION, flags.NO_DATA)
    measured = ice & ~((X > 0) & (Y == 0.5))
    assert (kept(name, velocity_of(np.where(measured, 4.0, np.nan), reason)) == measured).all()
    assert not kept(name, velocity_of(np.where(ice & (abs(Y) < 2), 4.0, np.nan), reason)).any()


@EVERY_FILTER
@pytest.mark.parametrize("degrees", [0, 20, 45])
def test_ice_that_slides_past_rock_survives(name, degrees):
    distance, direction = across(degrees)
    after = kept(name, velocity_of(np.where(abs(distance) < 5, 12 * direction, 0)))
    # Only the tips that the edge of the grid cuts off may go.
    assert after[4:-4, 4:-4].all()


@pytest.mark.parametrize("name", ["local_median", "outliers", "vector_median"])
def test_a_calving_front_keeps_its_fastest_corner_and_loses_a_spike(name):
    ice = (abs(X) < 8) & (Y < 10)
    shift = np.where(ice, 15j + 2.5j * np.exp(-((X + 7.5) ** 2 + (Y - 9.5) ** 2) / 16), np.where(Y < 0, 0, np.nan))
    shift[10, 30] += 0.9
    after = kept(name, velocity_of(shift))
    assert np.argwhere(ice & ~after).tolist() == [[10, 30]]


@EVERY_FILTER
@pytest.mark.parametrize(("profile", "degrees"), [("ramp", 20), ("tanh", 0), ("parabola", 45)])
def test_strong_shear_survives_and_a_blunder_in_it_does_not(name, degrees, profile):
    """Up to 0.3 px/px: 2.4 px from one cell to the next."""
    distance, direction = across(degrees)
    speed = {
        "ramp": 2.4 * distance.clip(-5, 5),
        "tanh": 2.4 * 4 * np.tanh(distance / 4),
        "parabola": (2.4 * 5 * (1 - (distance / 10) ** 2)).clip(0),
    }[profile]
    shift = speed * direction
    shift[30, 30] += 6 + 6j
    after = kept(name, velocity_of(shift))
    assert not after[30, 30]
    assert after[abs(distance) < 10].mean() > 0.99


@EVERY_FILTER
def test_the_same_pixels_give_the_same_flags_from_drones_to_landsat(name):
    rng = np.random.default_rng(2)
    blunder = rng.random(X.shape) < 0.03
    shift = 3 + 0.05 * X + blunder * rng.choice([0.8, 5], X.shape)
    results = [kept(name, velocity_of(shift, pixel=pixel)) for pixel in (0.01, 0.05, 10.0, 30.0)]
    assert results[0][~blunder].mean() > 0.99
    assert results[0][blunder].mean() < (0.6 if name in ("patches", "agreement") else 0.05)
    for result in results[1:]:
        assert (result != results[0]).mean() < 0.002


def test_given_thresholds_are_metres_and_the_record_has_those_that_were_used():
    shift = np.where((X == 0.5) & (Y == 0.5), 8.0, 0.0)
    drone = velocity_of(shift, pixel=0.05)
    assert not kept("local_median", drone).all()
    assert kept("local_median", drone, noise=1.0).all()
    assert kept("outliers", drone, noise=1.0, tolerance=16.0).all()
    assert not kept("local_median", velocity_of(shift), noise=1.0).all()
    default, given = (provenance.read(filters.outliers(drone, **o))["steps"] for o in ({}, {"noise": 1.0}))
    assert default[0]["resolved"] == {"noise": 0.01, "tolerance": 0.08}
    assert given[0]["resolved"] == {"noise": 1.0, "tolerance": 0.08}
    assert step_changes(default, given)
    # A store that has the defaults of an earlier version on record is not another job.
    assert not step_changes(default, [{"step": "filters.outliers", "noise": 1.0, "tolerance": 16.0}])


def ragged(chip, step=8, side=150):
    """Patches of every size and shape, of several chips, among failed and masked cells."""
    rng = np.random.default_rng(3)
    smooth = [ndimage.gaussian_filter(rng.normal(size=(side, side)), s) * s for s in (2.5, 3, 4, 2)]
    shift = np.where(smooth[0] > -0.05, 4 * np.round(2 * smooth[1]) + 2 * smooth[3], np.nan)
    reason = np.where(smooth[2] > 0, flags.NO_DATA, flags.AMBIGUOUS)
    velocity = velocity_of(shift, reason, chip=chip, step=step, noise=0.2)
    velocity["chip_size_width"][0] = 10 * np.where(smooth[3] > 0.1, np.max(chip), np.min(chip))
    return velocity


@pytest.mark.slow
@pytest.mark.parametrize(("name", "chip"), list(zip(FILTERS, cycle([[16, 48], 24, 8]))))
def test_chunks_do_not_matter(name, chip):
    velocity = ragged(chip)
    whole = getattr(filters, name)(velocity)
    assert 0 < whole["vx"].count() < velocity["vx"].count()
    xr.testing.assert_identical(getattr(filters, name)(velocity.chunk(y=50, x=75)).compute(), whole)


def test_filtering_again_takes_little_more():
    once = filters.patches(ragged(32))
    assert filters.patches(once)["vx"].count() >= 0.995 * once["vx"].count() > 0
    once = filters.local_median(velocity_of(3 + 0.1 * X, noise=0.15))
    assert filters.local_median(once)["vx"].count() >= 0.995 * once["vx"].count() > 0


@pytest.mark.long
@EVERY_FILTER
@pytest.mark.parametrize("shape", [(1, 1), (1, 7), (3, 2)])
def test_a_tiny_grid_keeps_its_vectors(name, shape):
    velocity = velocity_of(np.full(shape, 2.0))
    assert kept(name, velocity).all()
    assert kept(name, velocity.chunk(y=2, x=2)).all()


@EVERY_FILTER
def test_without_provenance_only_failed_cells_count_against_a_patch(name):
    """Nothing says what a pixel is, so a steep field is no heap of small patches."""
    steep = velocity_of(8 * X + 5 * Y, chip=8, noise=0).drop_attrs(deep=False).drop_vars("chip_size_width")
    assert kept("patches", steep).all()
    lonely = velocity_of(np.where((X == 0.5) & (Y == 0.5), 3.0, np.nan)).drop_attrs(deep=False)
    assert not kept(name, lonely).any()
    assert kept(name, velocity_of(3 + 0.02 * X).drop_attrs(deep=False)).all()


@EVERY_FILTER
def test_a_vector_for_every_pixel(name):
    island = (abs(X - 15) < 4) & (abs(Y) < 4)
    shift = np.where(X < 0, 2 + 0.2 * Y, np.where(island, 5.0, np.nan))
    after = kept(name, velocity_of(shift, chip=24, step=1))
    assert after[X < 0].mean() > 0.98
    assert not after[island].any()


@pytest.mark.parametrize("options", [{"jump": 0.0}, {"chips": -1.0}, {"chips": np.inf}, {"jump": np.nan}])
def test_wrong_parameters_are_named(options):
    with pytest.raises(ParameterError, match=next(iter(options))):
        filters.patches(velocity_of(X), **options)
