"""Runs that are given nothing but images: what they choose and keep."""

import json
import logging
import re
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
from shapely.geometry import box

import ogive as og
from ogive import run, store
from ogive.errors import PairError, ParameterError, StoreError
from ogive.run import runfile, summary
from ogive.run._defaults import choices, survey
from ogive.run._plan import evidence
from ogive.run._steps.stable import find_ground, stable_mask
from ogive.run.config import MAP, MATCHES, SERIES, VELOCITY, pair_rules
from ogive.run.script import script
from ogive.track.ladder import ANNUAL, DAILY, ladder_pairs
from support import long
from support.images import ICE, speed_of, valley, write_images
from support.runs import plain_report
from support.synthetic.stores import contents

TWO_SUMMERS = [0, 10, 20, 60, 360, 370, 380]
DAYS = [0, 10, 30]
DRAW = summary.write


@pytest.fixture(autouse=True, scope="module")
def _no_figures() -> Iterator[None]:
    with mock.patch.object(summary, "write", plain_report):
        yield


def config_of(folder: Path, **sections: Any) -> run.RunConfig:
    return run.RunConfig(search={"source": str(folder / "images")}, output=str(folder / "result"), **sections)


def measure(folder: Path, **settings: Any) -> run.RunResult:
    return og.measure(source=folder / "images", output=folder / "result", progress=False, **settings)


def baselines(folder: Path, **sections: Any) -> list[int]:
    """Of the pairs that a run would match [days]."""
    return sorted(run.prepare(config_of(folder, **sections))[1]["date_dt"].values.round().astype(int))


@pytest.fixture(scope="module")
def finished(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Three misplaced images of a glacier of 900 m/yr, and their run; copy it before you change it."""
    folder = tmp_path_factory.mktemp("finished")
    write_images(folder / "images", DAYS, valley(900.0), offset=0.6)
    measure(folder)
    return folder


@pytest.mark.parametrize(
    ("sections", "kernel"),
    [
        ({}, og.Multipass()),
        ({"kernel": {"chip": 24, "step": 4}}, og.Multipass(chip=24, step=4)),
        ({"kernel": {"chip": 24, "search": 8}}, og.NCC(chip=24, search=8)),
        ({"kernel": "ncc"}, og.NCC()),
        ({"stack": "30D"}, og.NCC()),
        ({"stack": "none"}, og.Multipass()),
    ],
)
def test_the_kernel_of_a_run_file(sections: dict[str, Any], kernel: Any) -> None:
    assert run.RunConfig(**sections).make_kernel() == kernel


def test_the_template_leaves_the_choices_open(tmp_path: Path) -> None:
    (tmp_path / "run.yaml").write_text(runfile.template())
    config = run.load(tmp_path / "run.yaml")
    assert (config.kernel, choices.chooses_pairs(config), config.stable.finds) == ({}, True, True)
    assert config.for_sensors(["sentinel-1"]).kernel_name() == "speckle"


def scenes(days: Any, **columns: Any) -> pd.DataFrame:
    dates = pd.Timestamp("2020-01-01") + pd.to_timedelta(days, "D")
    return pd.DataFrame(
        {"id": [f"s{k:04}" for k in range(len(dates))], "datetime": dates, "relative_orbit": "1", **columns}
    )


@pytest.mark.slow
def test_pairs_grow_with_the_scenes_and_not_with_their_square() -> None:
    pairs = ladder_pairs(scenes(np.arange(0, 3650, 5)))
    assert pairs.groupby("i1").size().max() == 11
    assert set(pairs.loc[pairs["i1"] == 0, "date_dt"]) == {5, 10, 15, 20, 30, 35, 55, 60, 360, 365, 370}


@pytest.mark.slow
def test_clear_scenes_are_preferred_and_other_rules_hold() -> None:
    table = scenes([0, 15, 20, 25], cloud_cover=[0, 90, 5, 10])
    assert ladder_pairs(table, [(5, 25, 2)]).query("i1 == 0")["date_dt"].tolist() == [20, 25]
    assert "s0001" not in ladder_pairs(table, rules=og.PairRules(max_cloud=50))[["id1", "id2"]].to_numpy()
    assert len(ladder_pairs(table, [(5, 25, 1)], og.PairRules(reference="s0000"))) == 3
    assert len(ladder_pairs(table, rules=og.PairRules(max_per_scene=1))) == 2


@pytest.mark.slow
def test_scenes_in_no_range_form_a_chain_and_tiles_of_one_overpass_no_pair() -> None:
    assert ladder_pairs(scenes([0, 700, 1500, 11000]))["date_dt"].tolist() == [700, 800, 9500]
    assert ladder_pairs(scenes([0, 0.25]))["date_dt"].tolist() == [0.25]
    assert len(ladder_pairs(scenes([0, 0.0001, 200]))) == 2
    with pytest.raises(PairError, match="an hour apart"):
        ladder_pairs(scenes([0, 0.0001]))


@pytest.mark.slow
def test_fast_ice_gets_short_pairs_and_a_long_one_for_each_scene(tmp_path: Path) -> None:
    write_images(tmp_path / "images", TWO_SUMMERS, valley(4000.0), offset=0.5)
    assert baselines(tmp_path) == [10, 10, 10, 10, 20, 20, 40, 50, 320, 360, 360, 360]


@pytest.mark.long
def test_slow_ice_gets_pairs_of_a_year_and_its_speed(tmp_path: Path) -> None:
    write_images(tmp_path / "images", TWO_SUMMERS, valley(20.0), offset=0.5)
    result = measure(tmp_path)
    days = result.open_velocity()["date_dt"].values
    assert (days >= 300).mean() >= 0.5
    assert days.min() == 10
    assert speed_of(result.open_series()) == pytest.approx(20, abs=1)
    assert "that test also saw slow ice" in result.notes["Pairs"]


@pytest.mark.slow
def test_a_scene_with_both_gets_both(tmp_path: Path) -> None:
    write_images(tmp_path / "images", TWO_SUMMERS, [(slice(0, 80), 4000.0), (slice(176, 256), 30.0)], offset=0.5)
    days = baselines(tmp_path)
    assert days.count(10) == 4
    assert sum(day >= 300 for day in days) == 12


@pytest.mark.long
def test_pairs_beyond_a_given_search_do_no_harm_and_given_pairs_stay(tmp_path: Path) -> None:
    write_images(tmp_path / "images", TWO_SUMMERS, valley(600.0))
    with mock.patch.object(evidence, "survey_speed", side_effect=AssertionError("nothing to choose")):
        assert baselines(tmp_path, pairs={"days": [15, 25]}) == [20, 20]
    # The annual pairs are there for slower ice. This ice moves 60 px in them.
    measure(tmp_path, kernel={"search": 12})
    inner_ice = {"y": slice(12, 20), "x": slice(4, -4)}
    pairs = og.open_velocity(tmp_path / "result").isel(inner_ice).load()
    is_annual = pairs["date_dt"] >= ANNUAL.shortest
    assert is_annual.any()
    assert (pairs["vx"].isnull() == is_annual).all()
    mean = og.open_store(tmp_path / "result" / MAP).isel(inner_ice)
    assert mean["vx"].values == pytest.approx(600, rel=0.05)


@pytest.mark.slow
def test_the_survey_reads_with_either_loader(tmp_path: Path) -> None:
    write_images(tmp_path / "images", DAYS, [(slice(100, 400), 3000.0)], shape=(512, 512))
    cube, _ = run.prepare(config_of(tmp_path, cube={"loader": "stackstac"}))
    assert cube.encoding["choices"].survey.fastest == pytest.approx(3000, rel=0.1)


def test_an_unknown_speed_gets_both_and_very_fast_ice_daily_pairs() -> None:
    candidates = pd.DataFrame({"date_dt": [1.0, 5.0, 20.0, 60.0, 365.0]})
    assert ANNUAL in choices.choose_baselines(candidates, None, None)
    assert ANNUAL in choices.choose_baselines(candidates, 1.0, None)
    assert choices.choose_baselines(candidates, 10.0, False)[0] == DAILY


@pytest.mark.slow
def test_the_survey_of_a_large_area_is_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_images(tmp_path / "images", DAYS, [(slice(100, 400), 3000.0)], shape=(512, 768))
    monkeypatch.setattr(survey, "_MAX_SIDE_PX", 256)
    with mock.patch.object(survey, "track", wraps=survey.track) as track:
        cube, _ = run.prepare(config_of(tmp_path))
    assert track.call_args.args[0].sizes["x"] == 256
    assert cube.encoding["choices"].survey.fastest == pytest.approx(3000, rel=0.1)


@pytest.mark.slow
@pytest.mark.parametrize(("days", "pixel", "speed"), [(2, 0.05, 100.0), *long((10957, 30.0, 20.0))])
def test_two_images_give_a_map_and_no_series(tmp_path: Path, days: int, pixel: float, speed: float) -> None:
    write_images(tmp_path / "images", [0, days], valley(speed), pixel=pixel)
    result = measure(tmp_path)
    assert speed_of(result.open_velocity()) == pytest.approx(speed, rel=0.02)
    assert result.series is None
    with pytest.raises(ParameterError, match="one pair gives one map"):
        result.open_series()


@pytest.mark.long
def test_a_period_shorter_than_a_window_gives_no_series_until_an_update(tmp_path: Path) -> None:
    write_images(tmp_path / "images", [0, 6, 12], valley(900.0))
    assert "no time window" in measure(tmp_path).notes["Time series"]
    with mock.patch("ogive.view.layer_map") as draw:
        exec(script(config_of(tmp_path)), {"__name__": "__main__"})
    assert "mid_date" in draw.call_args.args[0].dims
    assert not (tmp_path / "result" / SERIES).exists()
    write_images(tmp_path / "images", [32], valley(900.0))
    assert speed_of(og.update(tmp_path / "result", progress=False).open_series()) == pytest.approx(900, rel=0.02)


@pytest.mark.long
def test_the_range_grows_with_the_ice_unless_it_is_given(tmp_path: Path) -> None:
    """240 px in two years."""
    ice = slice(128, 384)
    write_images(tmp_path / "images", [0, 730], [(ice, 1200.0)], shape=(512, 1024))
    given = run.prepare(config_of(tmp_path, kernel={"max_shift": 100}))[1]
    assert json.loads(given.attrs["provenance"])["kernel"]["max_shift"] == 100
    result = measure(tmp_path, pairs={"days": [700, 800]})
    assert speed_of(result.open_velocity().isel(x=slice(0, 90)), ice) == pytest.approx(1200, rel=0.01)
    assert "widened to 384 px" in result.notes["Matching"]
    assert "max_shift=384" in script(config_of(tmp_path))
    assert og.update(tmp_path / "result", progress=False).tables == {}


@pytest.mark.slow
def test_stable_ground_is_found_and_corrects_the_pairs(finished: Path) -> None:
    result = run.report(finished / "result")
    raw, velocity = store.open_velocity(result.matches), result.open_velocity()
    errors = [[abs(speed_of(ds.isel(mid_date=k)) - 900) for k in range(3)] for ds in (raw, velocity)]
    assert min(errors[0]) > 20
    assert max(errors[1]) < 10
    assert not stable_mask(config_of(finished), raw)[ICE.start // 8 + 1 : ICE.stop // 8 - 1].any()
    topics = ["Matching", "Narrow ice", "Pairs", "Stable ground", "Registration", "Time series", "Mean map"]
    assert list(result.notes) == [*topics, "Calving front", "Errors"]


@pytest.mark.slow
def test_found_ground_is_neither_water_nor_steep(finished: Path, tmp_path: Path) -> None:
    raw = store.open_velocity(finished / "result" / MATCHES)
    gpd.GeoSeries([box(420000, 5149300, 420800, 5150000)], crs=32632).to_file(tmp_path / "lake.gpkg")
    with rasterio.open(next((finished / "images").iterdir())) as image:
        profile = image.profile
    with rasterio.open(tmp_path / "dem.tif", "w", **profile) as dem:
        dem.write(np.tile(10 * np.clip(np.arange(256) - 200, 0, None), (256, 1)).astype("uint16"), 1)
    lake, cliff = np.s_[:8, :10], np.s_[:, 27:]
    plain = find_ground(raw).values
    assert plain[lake].any()
    assert plain[cliff].any()
    mask = find_ground(raw, water=tmp_path / "lake.gpkg", dem=tmp_path / "dem.tif", buffer=0).values
    assert (mask.any(), mask[lake].any(), mask[cliff].any()) == (True, False, False)
    with pytest.raises(og.OgiveError, match=r"missing\.gpkg"):
        run.prepare(config_of(finished, stable={"water": "missing.gpkg"}), check=False)


@pytest.mark.long
def test_uncorrected_pairs_are_named_everywhere(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    write_images(tmp_path / "images", [0, 16], valley(900.0))
    titles = []
    with mock.patch.object(summary, "write", DRAW), caplog.at_level(logging.WARNING, "ogive"):
        speed_map = og.view.speed_map

        def draw(*arguments, **options):
            figure = speed_map(*arguments, **options)
            titles.append(figure.axes[0].get_title())
            return figure

        with mock.patch.object(og.view, "speed_map", draw):
            result = measure(tmp_path, stable={"find": False})
    page = result.report.read_text()
    for text in (caplog.text, titles[0], page, repr(result)):
        assert "no stable ground" in text
    assert all(words in page for words in ("What was chosen", "multipass", "no time series"))
    assert "data:image/png" in result._repr_html_()


@pytest.mark.long
def test_ice_that_leaves_a_fixed_search_is_reported(tmp_path: Path) -> None:
    write_images(tmp_path / "images", [0, 16], valley(4000.0))
    with mock.patch.object(summary, "write", DRAW):
        result = measure(tmp_path, kernel=og.NCC(search=8))
    assert "search=8" in result.notes["Warning"]
    assert "Warning. search=8" in " ".join(re.sub("<[^>]*>", " ", result.report.read_text()).split())


@pytest.mark.long
def test_an_interrupted_run_keeps_its_choices(finished: Path, tmp_path: Path) -> None:
    shutil.copytree(finished / "images", tmp_path / "images")

    def interrupt(*_: Any) -> None:
        raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        run.run(config_of(tmp_path), progress=False, watch=interrupt)
    assert not (tmp_path / "result" / "run.json").exists()
    with mock.patch.object(evidence, "survey_speed", side_effect=AssertionError("chosen already")):
        measure(tmp_path)
    for name in (MATCHES, VELOCITY, SERIES):
        assert contents(tmp_path / "result" / name) == contents(finished / "result" / name)
    with pytest.raises(StoreError, match=r"^kernel.chip: .*16.*choose another output.*pass overwrite=True"):
        measure(tmp_path, kernel={"chip": 16})


@pytest.mark.long
def test_an_update_keeps_old_pairs_and_measures_a_surge(finished: Path, tmp_path: Path) -> None:
    folder = shutil.copytree(finished, tmp_path / "job")
    # From day 30 to day 40 the ice moves ten times as far as before.
    write_images(folder / "images", [40], valley(900.0 * 130 / 40), offset=0.6)
    after = og.update(config_of(folder), progress=False).open_velocity()
    before = store.open_velocity(finished / "result" / VELOCITY)
    # Ground and map are found again, which may change the shifts a little, and reject a few other vectors.
    old_pairs = after.sel(mid_date=before["mid_date"])
    for name in ("vx", "vy"):
        rounding = before[f"{name}_error_px"] / 64  # both are stored to half of this
        assert float((abs(old_pairs[name] - before[name]) - rounding).max()) < 0.2
        assert (old_pairs[name].isnull() != before[name].isnull()).mean() < 0.002
    assert float(after["date_dt"][-1]) == 10
    assert speed_of(after.isel(mid_date=-1)) == pytest.approx(9000, rel=0.01)
    assert after["stable_shift_flag"].all()
    old, new = (json.loads((job / "result" / "choices.json").read_text()) for job in (finished, folder))
    assert new["scenes"] == [*old["scenes"], "19900711"]
    assert new["usable"] == old["usable"] | {"19900711": 1.0}


@pytest.mark.long
def test_a_pair_that_lost_its_place_can_still_be_repaired(tmp_path: Path) -> None:
    write_images(tmp_path / "images", [0, 20, 24], valley(900.0))
    quick = {"kernel": {"search": 16, "refine": "quadric"}, "invert": None}
    measure(tmp_path, **quick)
    write_images(tmp_path / "images", [14], valley(900.0))
    og.update(tmp_path / "result", progress=False)
    next(path for path in (tmp_path / "result" / MATCHES / "vx" / "c").rglob("*") if path.is_file()).unlink()
    assert len(store.verify(tmp_path / "result" / MATCHES, repair=True))
    velocity = og.update(tmp_path / "result", progress=False).open_velocity()
    assert {14, 20, 24} <= set(velocity["date_dt"].values)
    assert store.verify(tmp_path / "result" / MATCHES).empty


@pytest.mark.slow
def test_measure_takes_what_search_and_a_run_file_take(tmp_path: Path) -> None:
    images = write_images(tmp_path / "images", [0, 10, 400], valley(900.0))
    area = gpd.GeoSeries([box(420500, 5148000, 422000, 5149500)], crs=32632)
    degrees = area.to_crs(4326)
    area.to_file(tmp_path / "area.gpkg")
    with mock.patch("ogive.run.measure.run_area") as started:
        for form in (area, degrees.iloc[0], tuple(degrees.total_bounds), tmp_path / "area.gpkg"):
            og.measure(form, (None, pd.Timestamp("1990-12-31")), source=images, progress=False)
            config = run.RunConfig.model_validate_json(started.call_args.args[0].model_dump_json())
            assert len(run.find(config)) == 2
            assert og.aoi.resolve_aoi(config.search.aoi).bounds == pytest.approx(degrees.total_bounds, abs=1e-4)
        settings = {"kernel": og.NCC(search=8), "pairs": og.PairRules(days=(1, 20)), "limit": 2, "invert": None}
        og.measure(source=og.local_items(images), progress=False, **settings)
    config = started.call_args.args[0]
    assert (config.make_kernel(), pair_rules(config.pairs)) == (settings["kernel"], settings["pairs"])
    assert (config.invert, len(started.call_args.kwargs["items"])) == (None, 2)


@pytest.mark.parametrize(
    ("settings", "named"), [({"kernal": "ncc"}, "perhaps kernel"), ({"search": 8}, "search range")]
)
def test_measure_refuses_a_wrong_setting(tmp_path: Path, settings: dict[str, Any], named: str) -> None:
    with pytest.raises(ParameterError, match=named):
        measure(tmp_path, **settings)
    assert not list(tmp_path.iterdir())
