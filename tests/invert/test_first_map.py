"""`invert` fits the mean map that pairs lack, and marks what nobody has measured."""

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive import flags
from ogive.invert import AnnualOptions
from ogive.testing.velocity_cubes import velocity_cube
from support.series import invert_by_cell
from support.trials import trial_cube


@pytest.fixture(scope="module")
def cube():
    velocity = velocity_cube("100")[0].isel(y=slice(3, 9), x=slice(3, 9))
    return velocity.assign(stable_shift_flag=("mid_date", np.ones(velocity.sizes["mid_date"], np.uint8)))


def test_raw_pairs_give_the_series_of_corrected_ones_and_keep_their_count(cube):
    series, expected = og.invert(cube), og.invert(og.apply_mean_map(cube))
    for name in ("vx", "vy", "v_error", "v_amp", "quality"):
        np.testing.assert_array_equal(series[name], expected[name])
    np.testing.assert_array_equal(series["n_pairs"], cube["vx"].count("mid_date"))
    lazy = og.invert(cube.chunk(mid_date=30, x=4))
    assert lazy["v"].chunks
    xr.testing.assert_equal(lazy.compute(), series)


@pytest.mark.parametrize(
    "arguments",
    [{"method": "ticoi"}, {"screening": None}, {"method": "annual", "options": AnnualOptions(robust=False)}],
)
def test_the_methods_for_comparison_get_no_map(cube, arguments):
    xr.testing.assert_identical(og.invert(cube, **arguments), invert_by_cell(cube, **arguments))


@pytest.mark.parametrize("name", ["quickened", "calved early"])
def test_a_point_keeps_its_quiet_years_and_its_errors(name):
    """Its map is the mean of years that differ fourfold, or mostly that of open water."""
    point, _ = trial_cube(name, size=1)
    series, alone = og.invert(point), invert_by_cell(point)
    np.testing.assert_array_equal(series["v"].isnull(), alone["v"].isnull())
    assert series["v_error"].median() < 1.1 * alone["v_error"].median()


@pytest.mark.slow
def test_offsets_do_not_take_up_the_flow_of_pairs_that_state_no_registration():
    velocity, _ = trial_cube("calved early", size=6)
    assert og.invert(velocity)["v"].median() == pytest.approx(200, abs=10)


def test_months_without_images_are_marked_in_the_series_its_tables_and_its_diagram():
    velocity, _ = trial_cube("lit summers", size=2)
    series = og.invert(velocity, every="MS")
    is_marked = (series["flag"] == flags.INTERPOLATED).all(["y", "x"])
    months = series["time"].dt.month
    assert is_marked[months.isin([12, 1, 2])].all()
    assert not is_marked[months.isin([5, 6, 7, 8, 9])].any()
    assert series["v"][is_marked].notnull().all()

    left, bottom, right, top = og.grid.geobox_of(series).boundingbox
    rows = og.areas.table(series, (left, bottom, right, top))
    assert rows["v"].notna().all()
    np.testing.assert_array_equal(rows["note"].str.contains("far from any image"), is_marked)

    # Most of this line lies off the grid.
    ax = og.view.hovmoller(series, [(left - 5000, top - 60), (right, top - 60)]).axes[0]
    assert sum(bool(patch.get_hatch()) for patch in ax.patches) == is_marked.sum()
    assert np.ptp(ax.get_xlim()) < 0.4


@pytest.mark.parametrize("columns", [[0, 1, 5], [2, 2]])
def test_scattered_cells_are_refused_unless_they_have_a_map(cube, columns):
    with pytest.raises(og.OgiveError, match=r"evenly spaced cells along x.*ogive\.apply_mean_map"):
        og.invert(cube.isel(x=columns))
    assert og.invert(og.apply_mean_map(cube).isel(x=columns))["v"].notnull().any()


def test_the_default_windows_are_calendar_months(cube):
    cube = cube.isel(y=[0], x=[0])
    xr.testing.assert_equal(og.invert(cube), og.invert(cube, every="MS"))
