"""Strain rates: exact fields, edges, errors, blocks and bad input."""

import numpy as np
import pytest
import xarray as xr
from scipy import ndimage

import ogive as og
from ogive.clean._correlation import Correlation
from ogive.errors import GridError, MaskError, ParameterError, StoreError
from ogive.structure import crevassing, strain_rates
from ogive.testing.correlated import Bend
from support import long
from support.flows import flow

STATED = Correlation(400.0, 0.0, 400.0).attributes()


def has(maps, meaning):
    flag = maps["flag"]
    return (flag.values & flag.attrs["flag_masks"][flag.attrs["flag_meanings"].split().index(meaning)]) > 0


def stretching(x, y):
    return 0.02 * x, 0


def overlapping_noise(count=40, sigma=5.0, cells=4):
    """Still ice whose chips are `cells` wide."""
    still = flow(lambda x, y: (0, 0), (48, 48)).expand_dims(time=np.arange(count).astype("M8[D]").astype("M8[ns]"))
    white = np.random.default_rng(0).normal(size=(2, count, 48, 48))
    noise = sigma * cells * ndimage.uniform_filter(white, (1, 1, cells, cells), mode="wrap")
    return still.copy(data={"vx": noise[0], "vy": noise[1]}).assign(v_error=sigma)


@pytest.fixture(scope="module")
def pairs():
    return Bend(shape=(30, 37), noise=0.2).pairs(0).isel(mid_date=slice(8, 11))


@pytest.mark.parametrize("gaps", [0, 0.24])
@pytest.mark.parametrize(
    ("formula", "expected"),
    [
        (lambda x, y: (900 - 0.03 * y, 0.03 * x), {"e1": 0, "e2": 0, "effective": 0, "rotation": 0.03}),
        (lambda x, y: (-0.02 * x, 0.02 * y), {"e1": 0.02, "e2": -0.02, "shear": 0.02, "direction": 90, "rotation": 0}),
        (lambda x, y: (0.04 * y, 0), {"e1": 0.02, "effective": 0.02, "direction": 45, "rotation": -0.02}),
        (lambda x, y: (0, -0.04 * x), {"e2": -0.02, "direction": 135, "rotation": -0.02}),
        (lambda x, y: (0.01 * x, 0.01 * y), {"e2": 0.01, "shear": 0, "effective": 0.01 * np.sqrt(3)}),
    ],
)
def test_linear_fields_are_exact_also_with_gaps_and_stated_errors(formula, expected, gaps):
    velocity = flow(formula, cell=(60.0, 100.0))
    is_kept = np.random.default_rng(0).random(velocity["vx"].shape) >= gaps
    strain = strain_rates(velocity.assign(vx=velocity["vx"].where(is_kept)).assign_attrs(STATED), error=5)
    assert np.array_equal(has(strain, "no_velocity"), ~is_kept)
    assert np.array_equal(np.isfinite(strain["e1"]), is_kept)
    for name, value in expected.items():
        np.testing.assert_allclose(strain[name].values[is_kept], value, rtol=2e-7, atol=1e-12)


def test_a_width_smooths_as_a_difference_over_that_distance():
    velocity = flow(lambda x, y: (100 * np.sin(x / 600), 0), (5, 81))
    slope = strain_rates(velocity, width=1000)["e1"].values[2, 40]
    assert slope == pytest.approx(np.ptp(velocity["vx"].values[2, [35, 45]]) / 1000, rel=0.01)
    assert slope < 0.92 * 100 / 600


@pytest.mark.slow
def test_the_default_width_follows_the_chip_and_the_cell():
    velocity = flow(stretching, (5, 5))
    chips = [Correlation(chip, 0.0, chip).attributes() for chip in (100.0, 640.0)]
    assert [strain_rates(velocity.assign_attrs(attrs)).attrs["width"] for attrs in ({}, *chips)] == [800, 400, 1280]


@pytest.mark.slow
def test_lengths_are_those_on_the_ground_and_units_are_converted():
    mercator = flow(stretching, (9, 9), crs="EPSG:3857", corner=(1113190.0, 8399730.0))
    np.testing.assert_allclose(strain_rates(mercator)["e1"], 0.02 / 0.5013, rtol=1e-3)
    np.testing.assert_allclose(strain_rates(mercator.assign_attrs(lengths="map"))["e1"], 0.02, rtol=1e-6)
    feet = flow(stretching, (9, 9), crs="EPSG:2263", corner=(1e6, 2e5))
    np.testing.assert_allclose(strain_rates(feet)["e1"], 0.02 / 0.3048, rtol=1e-5)
    daily = flow(stretching, (9, 9))
    daily["vx"].attrs["units"] = "m/day"
    np.testing.assert_allclose(strain_rates(daily)["e1"], 0.02 * 365, rtol=1e-6)


@pytest.mark.slow
def test_a_mask_keeps_the_step_at_a_front_out_of_the_ice_whichever_way_the_axes_run():
    velocity = flow(lambda x, y: (np.where(x < 500, 2000 + 0.02 * x, 0), 0))
    ice = velocity["vx"].values > 0
    assert strain_rates(velocity)["e2"].values[ice].min() < -1
    strain = strain_rates(velocity, ice=ice)
    np.testing.assert_allclose(strain["e1"].values[ice], 0.02, rtol=1e-6)
    assert np.array_equal(has(strain, "off_ice"), ~ice)
    assert has(strain, "one_sided")[15, [12, 24]].tolist() == [False, True]
    mirrored = strain_rates(velocity.isel(x=slice(None, None, -1)), ice=ice[:, ::-1])
    np.testing.assert_array_equal(mirrored["e1"].values[:, ::-1], strain["e1"])


def test_rejected_and_filled_vectors_stay_out_of_the_fit():
    velocity, flag = flow(stretching), np.zeros((31, 41), np.uint16)
    flag[10, 10], flag[20, 20] = og.flags.OUTLIER, og.flags.OUTLIER | og.flags.INTERPOLATED
    velocity["vx"].values[flag > 0], velocity["vy"].values[5, 5] = 9999, np.inf
    e1 = strain_rates(velocity.assign(flag=(("y", "x"), flag)))["e1"].values
    assert np.argwhere(np.isnan(e1)).tolist() == [[5, 5], [10, 10]]
    np.testing.assert_allclose(e1[np.isfinite(e1)], 0.02, rtol=1e-6)


@pytest.mark.slow
@pytest.mark.parametrize("cells", [np.s_[:0], np.s_[7], np.s_[3:5, 3:5], (np.arange(30), np.arange(30))])
def test_values_that_hold_no_plane_give_an_empty_map_with_its_reason(cells):
    velocity, is_kept = flow(stretching), np.zeros((31, 41), bool)
    is_kept[cells] = True
    for maps, name in (
        (function(velocity.where(is_kept)), n) for function, n in ((strain_rates, "e1"), (crevassing, "stress"))
    ):
        assert maps[name].isnull().all()
        assert np.array_equal(has(maps, "too_few_values"), is_kept)
        assert np.array_equal(has(maps, "no_velocity"), ~is_kept)


def test_three_by_three_cells_are_enough_and_without_errors_a_note_says_so():
    strain = strain_rates(flow(stretching, (3, 3)))
    np.testing.assert_allclose(strain["e1"], 0.02, rtol=1e-6)
    assert all(strain[name].isnull().all() for name in strain if name.endswith("_error"))
    assert "error=" in strain.attrs["note"]


@pytest.mark.slow
@pytest.mark.parametrize("cells", [4, *long(1, 8)])
def test_errors_match_the_scatter_if_the_overlap_is_stated_and_cover_it_if_not(cells):
    velocity = overlapping_noise(cells=cells)
    stated = strain_rates(velocity.assign_attrs(Correlation(100.0 * cells, 0.0, 100.0).attributes()), width=800)
    scores = (stated["rotation"] / stated["rotation_error"]).values
    assert scores[:, 7:-7, 7:-7].std() == pytest.approx(1, abs=0.07)
    assert 0.7 < scores[has(stated, "one_sided")].std() < 1.05
    assert has(stated, "within_noise")[:, 7:-7, 7:-7].mean() == pytest.approx(0.95, abs=0.025)
    cautious = strain_rates(velocity, width=800)
    assert (cautious["rotation"] / cautious["rotation_error"]).std() < 1.05
    assert "cautious" in cautious.attrs["note"]


@pytest.mark.slow
def test_the_shear_that_noise_adds_is_removed():
    velocity = overlapping_noise().assign_attrs(STATED)
    sigma = float(strain_rates(velocity)["shear_error"][0, 24, 24])
    velocity["vx"] = velocity["vx"] + 4 * sigma * velocity["y"]
    inner = {"y": slice(7, -7), "x": slice(7, -7)}
    raw, unbiased = (strain_rates(velocity, debias=k)["shear"][inner].mean() / sigma - 2 for k in (False, True))
    assert raw > 0.2
    assert abs(unbiased) < 0.08


@pytest.mark.slow
def test_the_registration_error_cancels(pairs):
    shifted = pairs.assign({f"{n}_registration_error": pairs[f"{n}_registration_error"] * 2 for n in ("vx", "vy")})
    for name in ("vx", "vy"):
        shifted[f"{name}_error"] = np.hypot(pairs[f"{name}_error"], np.sqrt(3) * pairs[f"{name}_registration_error"])
    errors = [strain_rates(velocity)["rotation_error"] for velocity in (pairs, shifted)]
    assert errors[0].notnull().mean() > 0.5
    np.testing.assert_allclose(*errors, rtol=1e-3)


@pytest.mark.slow
def test_a_mosaic_takes_its_errors_from_the_scatter_of_its_pairs():
    velocity = flow(stretching, (9, 9))
    ones = xr.ones_like(velocity["vx"])
    strain = strain_rates(velocity.assign(vx_std=8 * ones, vy_std=8 * ones, count=16 * ones))
    np.testing.assert_allclose(strain["e1_error"], strain_rates(velocity, error=2)["e1_error"], rtol=1e-6)
    assert "scatter" in strain.attrs["note"]


@pytest.mark.slow
@pytest.mark.parametrize(("function", "name"), [(strain_rates, "e1"), (crevassing, "stress_upstream")])
def test_any_tiling_and_a_store_give_the_same_bits(pairs, function, name, tmp_path):
    pairs = pairs.assign(flag=xr.zeros_like(pairs["vx"], np.uint16))
    options = {"ice": np.indices((30, 37)).sum(0) > 9} | ({"upstream": 500} if function is crevassing else {})
    whole = function(pairs, **options)
    assert whole[name].chunks is None
    assert whole[name].notnull().mean() > 0.4
    lazy = function(pairs.chunk(mid_date=2, y=11), tile=19, **options)
    xr.testing.assert_identical(lazy.compute(), whole)
    source = og.write(pairs.chunk(mid_date=2), tmp_path / "pairs.zarr", progress=False)
    for tile in long(10):
        xr.testing.assert_equal(function(source, tile=tile, **options).compute()[name].variable, whole[name].variable)
    from_store = function(source, tile=20, **options)
    assert og.explain(from_store).blocks == 8
    path = og.write(from_store, tmp_path / "maps.zarr", progress=False)
    assert og.verify(path).empty
    stored = og.open_store(path)
    for variable in (*whole, "acquisition_date_img1"):
        np.testing.assert_array_equal(stored[variable], whole[variable])
    # The same call finds its store; another one is refused.
    og.write(function(source, tile=20, **options), path, progress=False)
    with pytest.raises(StoreError):
        og.write(function(source, tile=20, width=700, **options), path, progress=False)


@pytest.mark.parametrize("function", [strain_rates, crevassing])
def test_bad_input_is_refused(function):
    velocity = flow(stretching, (5, 5))
    for bad, options, error, words in (
        (velocity.assign(vx=velocity["vx"].assign_attrs(units="pixel")), {}, ParameterError, "must be a speed"),
        (velocity.rename(vx="dx", vy="dy"), {}, ParameterError, "shifts in pixels"),
        (velocity[["vx"]].rename(vx="v"), {}, ParameterError, "components"),
        (velocity.isel(y=slice(2)), {}, ParameterError, "3 x 3"),
        (velocity.isel(y=0), {}, ParameterError, "3 x 3"),
        (velocity.expand_dims(member=2), {}, ParameterError, "dimensions"),
        (flow(stretching, cell=(0.01, 0.01), crs="EPSG:4326", corner=(8.0, 46.0)), {}, GridError, "degrees"),
        (velocity, {"width": 5}, ParameterError, "width=800"),
        (velocity, {"width": np.nan}, ParameterError, "width"),
        (velocity, {"error": -1}, ParameterError, "error"),
        (velocity, {"tile": 0}, ParameterError, "tile"),
        (velocity, {"ice": velocity["vx"]}, MaskError, "boolean"),
        (velocity, {"ice": velocity["vx"][1:] > 0}, GridError, "grid of the velocity"),
    ):
        with pytest.raises(error, match=words):
            function(bad, **options)
