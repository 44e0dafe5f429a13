"""Dense archives get the pairs that add precision; `benchmarks/regions/region_pairs.py` scores the maps."""

from dataclasses import replace
from unittest import mock

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
from pydantic import TypeAdapter
from shapely import box

import ogive as og
from ogive.run._defaults import thinning
from ogive.run._defaults.choices import Choices, choose
from ogive.run._defaults.survey import Survey
from ogive.run._plan.pairs import pairs_of
from ogive.run.region import _survey
from ogive.run.region._ice import select_shapes
from ogive.run.region._pairs import choose_pairs, list_candidates
from ogive.testing.ranges import RangeSpec, make_range
from ogive.track.ladder import ANNUAL, ladder_pairs
from support.synthetic import lattice

DATES = pd.date_range("2023-01-02", "2025-12-25", freq="10D")
SNOWY = (0.0,) * 4 + (0.9,) * 7 + (0.0,)
LADDER = ladder_pairs(pd.DataFrame({"id": DATES.astype(str), "datetime": DATES, "relative_orbit": "R065"}))


def plan_tile(folder, dates=DATES, **settings):
    items = [*lattice.tile_items("32TLR", dates, orbit=65), *lattice.tile_items("32TLR", dates.shift(3, "D"), orbit=8)]
    outlines = gpd.GeoDataFrame({"id": ["a"]}, geometry=[box(6.9, 45.9, 6.92, 45.92)], crs=4326)
    plan = og.plan_region(outlines, 2024, source=items, output=folder / "out", **settings)
    (unit,) = plan.members.values()
    return plan, (unit, unit.open_cube(items, plan.config), plan.config)


@pytest.fixture(scope="module")
def dense(tmp_path_factory):
    return plan_tile(tmp_path_factory.mktemp("dense"))


def names(pairs):
    return set(zip(pairs["id1"], pairs["id2"], strict=True))


def thin(survey):
    pairs = LADDER.assign(clear1=1.0, clear2=1.0, is_matched=False)
    return pairs[thinning.thin_pairs(pairs, (2024,), Choices(survey=survey), 10.0)]


@pytest.mark.slow
def test_a_dense_archive_plans_a_third_of_its_pairs_in_both_orbits(dense):
    plan, arguments = dense
    chosen = choose_pairs(*arguments)
    unit, cube, config = arguments
    with mock.patch("ogive.run.region._pairs.may_borrow", return_value=False):  # all scenes are paired freely
        reaching_in = list_candidates(unit, cube, config)
    assert plan.totals()["pairs"] == len(chosen) < len(reaching_in) / 3
    assert chosen["is_borrowed"].sum() == 18
    assert (chosen.groupby("orbit1").size() >= thinning.MIN_PAIRS).tolist() == [True, True]


@pytest.mark.parametrize(("dates", "rules"), [(DATES[DATES.month == 7], {}), (DATES[35:70], {"days": [5, 40]})])
@pytest.mark.long
def test_sparse_archives_and_specified_pairs_stay_whole(tmp_path, dates, rules):
    plan, arguments = plan_tile(tmp_path, dates, pairs=rules)
    assert plan.totals()["pairs"] == len(list_candidates(*arguments))
    assert plan.totals()["cross_orbit_pairs"] > 0


@pytest.mark.slow
def test_an_update_builds_on_the_stored_pairs_and_a_second_one_adds_none(dense):
    unit, cube, config = dense[1]
    stored = names(choose_pairs(unit, cube.sel(time=slice("2024-09-01")), config))
    new = names(choose_pairs(unit, cube, config, stored.__contains__)) - stored
    assert 0 < len(new) < len(names(choose_pairs(unit, cube, config)) - stored)
    assert names(choose_pairs(unit, cube, config, (stored | new).__contains__)) <= stored | new


def count_by_month(pairs):
    """The pairs of 13 to 100 days, by the month of their middles."""
    middle = (pairs["t1"] + (pairs["t2"] - pairs["t1"]) / 2)[pairs["date_dt"].between(13, 100)]
    return middle[middle.dt.year == 2024].dt.month.value_counts().sort_index()


@pytest.mark.slow
def test_every_month_keeps_half_of_its_pairs_and_every_image_two():
    pairs = thin(Survey(fastest=100.0))
    assert (count_by_month(pairs) / count_by_month(LADDER))[1:-1].between(0.4, 0.7).all()
    uses = pd.concat([pairs["t1"], pairs["t2"]]).value_counts()
    assert uses[DATES[DATES.year == 2024]].min() >= 2


@pytest.mark.slow
def test_deep_snow_gets_few_pairs_its_edges_all_and_the_winter_is_spanned():
    snowy = thin(Survey(fastest=100.0, match_rates=SNOWY))
    kept, is_bare = count_by_month(snowy) / count_by_month(LADDER), snowy["t1"].dt.month.between(5, 11)
    is_bare &= snowy["t2"].dt.month.between(5, 11)
    assert 0 < kept[[2, 3]].max() < 0.4
    assert kept[[4, 12]].tolist() == [1, 1]
    for day in ("2024-02-01", "2024-12-20"):
        assert (is_bare & (snowy["t1"] < day) & (snowy["t2"] > day)).sum() >= 5


@pytest.mark.slow
def test_fast_ice_gets_the_shortest_pairs_and_slow_ice_a_few_in_case_it_surges():
    slow, fast = ((thin(Survey(fastest=speed))["date_dt"] <= 12).sum() for speed in (20.0, 5000.0))
    assert 4 <= slow < fast / 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("survey", "keeps_all"),
    [(Survey(fastest=1000.0), True), (Survey(fastest=300.0), False), (Survey(fastest=700.0, is_bound=True), False)],
)
def test_runs_and_regions_keep_all_shortest_pairs_of_fast_ice(dense, survey, keeps_all):
    unit, cube, config = dense[1]
    cube = cube.sel(time="2024")
    choices = choose(config, cube, None, lambda _: survey)
    of_region = choose_pairs(replace(unit, choices=choices), cube, config)
    of_run = pairs_of(config, cube, choices=choices)
    for pairs in (of_region, of_run):
        n_shortest = (pairs["date_dt"].round() == 10).sum()
        assert (n_shortest == cube.sizes["time"] - 2) == keeps_all


def test_on_fast_ice_a_pair_bridges_each_cloudy_image():
    cloudy = DATES[DATES.year == 2024][1::3]
    clear = {f"clear{k}": np.where(LADDER[f"t{k}"].isin(cloudy), 0.1, 1.0) for k in "12"}
    choices = Choices(survey=Survey(fastest=4000.0), keeps_shortest=True)
    kept = LADDER[thinning.thin_pairs(LADDER.assign(**clear, is_matched=False), (2024,), choices, 60.0)]
    assert cloudy.shift(-10, "D").isin(kept["t1"][kept["date_dt"] == 20]).all()


@pytest.mark.slow
@pytest.mark.parametrize("rates", [(0.0,) * 12, (None,) * 12, (None,) * 11 + (0.4,)])
def test_rates_that_show_no_season_change_nothing(rates):
    assert names(thin(Survey(match_rates=rates))) == names(thin(Survey()))


def test_a_month_without_pairs_is_like_its_neighbours():
    assert Survey(match_rates=(None, *SNOWY[1:6], None, *SNOWY[7:])).estimate_bare_ice()[[0, 6]].tolist() == [0, 1]


def test_choices_without_match_rates_are_read():
    stored = '{"survey": {"pairs": 5, "fastest": 20.0, "slow_ice": true}}'
    assert TypeAdapter(Choices).validate_json(stored).survey == Survey(5, 20.0, True, ())


@pytest.mark.long
def test_the_survey_finds_the_snow_and_the_slow_ice_under_it(tmp_path, monkeypatch):
    spec = RangeSpec.snowy(glaciers=1, speeds=(30.0, 30.0), tile_size=1980.0, overlap=0.0, orbits=1, clouds=0.0)
    # Only dense archives are surveyed by month, and only the pairs within the region's year make one dense.
    truth = make_range(tmp_path / "range", replace(spec, years=(2023, 2024), overpasses=20))
    plan = og.plan_region(truth.outlines, 2024, source=truth.source, output=tmp_path / "out")
    (unit,) = plan.members.values()
    arguments = plan.scenes[unit.scenes], plan.config, select_shapes(unit, plan.outlines)
    unit, _ = _survey.survey_unit(unit, *arguments)
    rates = np.array(unit.choices.survey.match_rates, float)
    assert np.nanmax(rates[:3]) < 0.2 < 0.8 < np.nanmin(rates[6:9])
    assert unit.choices.rungs[-1] == ANNUAL
    assert 120 <= unit.choices.rungs[-2].shortest <= 210, "from autumn to spring"
    monkeypatch.setattr(_survey, "track", None)
    assert _survey.survey_unit(unit, *arguments)[0] == unit
