"""Every reader of pairs keeps to their period, although they hold scenes of other years."""

import tempfile
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import shapely

import ogive as og
from ogive.core._velocity.period import record_period
from ogive.errors import OgiveError, ParameterError
from public_calls import CALLS, assert_same, content, make_inputs, select_calls
from support.changing import GRID, keep_year, make_changing
from support.error_fields import raises_with

OF_EACH_PAIR = {
    # corrections and filters
    *("stable_ground", "add_registration_error", "sunlight", "parallax", "correct_parallax", "correct_sunlight"),
    *("patches", "outliers", "local_median", "agreement", "vector_median", "fill", "median", "correlation"),
    *("speed_limit", "screen", "flag_beyond_front"),
    # copies
    *("fuse", "overview", "to_netcdf", "to_points", "to_itslive", "to_ticoi"),
    # checks and figures of single pairs
    *("why", "coherence", "closure", "static_ground", "across_flow", "metrics", "ground_hold_out", "plot_series"),
}
"""The calls whose results hold or judge each pair, under its own dates."""
FITS = {
    "mean_map",
    "apply_mean_map",
    "read_pace",
    "invert",
    "compare",
    "stake_table",
    "pairs_hold_out",
    "images_hold_out",
    "series_halves",
}
"""The calls that fit all pairs, and tell the years apart; see `invert/test_one_year.py`."""

SUMMERS = np.concatenate([365 * year + np.arange(170, 281, 22) for year in range(3)])
AREA = GRID.extent.geom.buffer(-1)


def give_pairs(factor):
    """Put pairs in the place of every velocity. Their first scene is borrowed, and its pairs are this much faster."""
    inputs = make_inputs()
    pairs = record_period(inputs.velocity, *np.array(["1990-06-05", "1991"], "M8[D]"))
    is_own = pairs["acquisition_date_img1"] > np.datetime64("1990-06-05")
    assert not is_own.all()
    scale = np.where(is_own, 1, factor).astype(np.float32)[:, None, None]
    pairs = pairs.assign({name: pairs[name].copy(data=pairs[name].values * scale) for name in ("vx", "vy", "v")})
    return SimpleNamespace(
        **vars(inputs) | dict.fromkeys(("raw", "velocity", "series", "months", "mosaic", "prior"), pairs)
    )


@pytest.mark.long
@pytest.mark.parametrize("name", select_calls(sorted(CALLS.keys() - OF_EACH_PAIR - FITS - {"track"})))
def test_no_other_function_sees_the_speed_of_a_borrowed_pair(name, tmp_path):
    def call(factor):
        try:
            return content(CALLS[name](give_pairs(factor), Path(tempfile.mkdtemp(dir=tmp_path))))
        except OgiveError as error:  # it takes no pairs
            return error.rule

    assert_same(call(1.5), call(1))


@pytest.fixture(scope="module")
def years():
    """The corrected pairs of the runs of 2019, at 40 m/yr, and of 2020, at 120."""
    glacier = make_changing(SUMMERS, lambda day: np.where(day < 365, 40, 120))
    return [og.apply_mean_map(keep_year(glacier, year).pairs) for year in (2019, 2020)]


@pytest.mark.slow
@pytest.mark.parametrize("method", [None, "mean", "median", "weighted"])
def test_a_mosaic_has_the_speed_of_its_year(years, method):
    mosaic = og.mosaic(years[0], method)
    assert mosaic["v"].median() == pytest.approx(40, abs=4)
    assert (mosaic["last_date"].dt.year == 2019).all()


@pytest.mark.slow
def test_tables_lines_and_medians_end_with_the_year(years, tmp_path):
    table = og.areas.table(years[0], shapely.Polygon(AREA), every="year", crs=GRID.crs)
    assert table["start"].dt.year.tolist() == [2019]
    assert table["v"].item() == pytest.approx(40, abs=4)
    line = [tuple(years[0][axis].values[k] for axis in "xy") for k in (1, -2)]
    assert (og.along(years[0], line)["acquisition_date_img2"].dt.year == 2019).all()
    assert og.export.map_at(years[0], ["v"])["v"].median() == pytest.approx(40, abs=4)
    assert og.structure.classify_motion(years[0])["v"].compute().median() == pytest.approx(40, abs=4)
    copy = og.open_velocity(og.export.to_netcdf(years[0], tmp_path / "pairs.nc"))
    assert copy.sizes["mid_date"] == years[0].sizes["mid_date"]
    assert og.mosaic(copy, "weighted")["v"].compute().median() == pytest.approx(40, abs=4)


@pytest.mark.slow
def test_when_keeps_to_the_year(years):
    mean = og.mean_map(years[0], when="2019/2020")
    assert mean["v"].median() == pytest.approx(40, abs=5)
    assert mean.attrs["time_coverage_end"].startswith("2020-01-01")
    for when in (2020, "2020-03-01"):
        with raises_with(ParameterError, what="when", value="2020", fix="2019-06-20/2020-01-01"):
            og.mean_map(years[0], when=when)


@pytest.mark.slow
def test_two_years_compare_by_their_difference(years, caplog):
    row = og.validate.compare(years[1], years[0]).loc["all"]
    assert row["v_bias"] == pytest.approx(80, abs=8)
    assert (row["start"].year, row["reference_end"].year) == (2020, 2019)
    assert "a change of speed is part of the differences" in caplog.text
    with raises_with(ParameterError, rule="shares no period", fix="mean_map"):
        og.validate.compare(years[1], years[0], every="QS")
