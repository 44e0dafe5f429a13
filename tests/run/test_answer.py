"""A run says first how fast the ice flows, in the terminal, a notebook and its report, and writes that for a GIS."""

import json
import logging
import re
import shutil

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
import shapely
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox
from scipy import ndimage
from typer.testing import CliRunner

import ogive as og
from ogive import cli, run
from ogive.cli._log import LOG
from ogive.core import provenance
from ogive.core._runtime import progress
from ogive.errors import ParameterError
from ogive.run import summary
from ogive.run._answer import describe_speed, measure_speed
from support.runs import answer_only, blank_pictures, plain_report
from support.valley import Valley

SPEEDS, MEAN_OF_PROFILE = (150.0, 60.0), 6 / 7
FIRST = ["Place", "Period", "Speed", "Measured"]
IDS = ["RGI2000-v7.0-G-11-00001", "RGI2000-v7.0-G-11-00002"]
NAME = "<b>Großer</b> Ferner"


@pytest.fixture(scope="module")
def valley(tmp_path_factory):
    valley = Valley(tmp_path_factory.mktemp("answer"), [(40, 40, SPEEDS[0]), (130, 20, SPEEDS[1])], (96, 280))
    valley.items = valley.sentinel(0, 30, 60)
    valley.outlines().assign(glac_name=[NAME, None]).to_file(valley.folder / "rgi.gpkg")
    return valley


def measure(valley, area, output, **settings):
    usual = {
        "kernel": {"max_shift": 32},
        "outlines": valley.folder / "rgi.gpkg",
        "cube": {"buffer": 3000},
        "progress": False,
    }
    return og.measure(area, source=valley.items, output=valley.folder / output, **usual | settings)


@pytest.fixture(scope="module")
def result(valley):
    with blank_pictures():
        return measure(valley, IDS[0], "one")


@pytest.fixture
def copy(result, tmp_path):
    with answer_only():
        yield shutil.copytree(result.report.parent, tmp_path / "copy")


@pytest.mark.slow
def test_the_speed_is_that_of_the_glacier_that_was_asked_for(result):
    (speed,) = result.tables["Speed"].to_dict("records")
    assert abs(speed["v"] - MEAN_OF_PROFILE * SPEEDS[0]) < 1.96 * speed["v_error"] < 15
    assert speed["v_fastest"] == pytest.approx(SPEEDS[0], rel=0.03)
    assert speed["cover"] > 0.9
    assert speed["area"] == pytest.approx(400 * 960, rel=0.01)
    assert result.summary["Place"].startswith(f"{NAME} ({IDS[0]}), 46.04° N 7.7")
    assert result.summary["Period"] == "2022-06-01 to 2022-07-31, from 3 pairs of 3 scenes (Sentinel-2)"
    assert float(result.summary["Speed"].split()[0]) == pytest.approx(speed["v"], abs=0.5)
    assert re.fullmatch(
        r"[^;]* one season only \(mostly Jun-Jul\), so this is no annual mean", result.summary["Take care"]
    )


@pytest.mark.slow
def test_text_notebook_and_report_begin_with_the_answer(result):
    page, shown = result.report.read_text(encoding="utf-8"), result._repr_html_()
    assert [line.partition(":")[0] for line in str(result).splitlines()[:4]] == FIRST
    assert re.findall(r"<th [^>]*>(.*?)</th>", shown)[:4] == re.findall(r"<dt>(.*?)</dt>", page)[:4] == FIRST
    assert len(str(result).splitlines()) <= 8
    assert json.loads(result.to_json())["summary"] == result.summary
    for text in (page, shown):
        assert "<b>" not in text
        unfolded = re.sub(r"<details.*?</details>", "", text, flags=re.DOTALL)
        assert unfolded.index(result.summary["Speed"]) < unfolded.index("<img")
        for detail in ("Registration", "The kernel multipass", "kernel.max_shift"):
            assert detail not in unfolded
    assert len(re.sub(r"<style.*?</style>|<details.*?</details>|<[^>]*>", " ", page, flags=re.DOTALL).split()) < 1500
    assert "kernel.max_shift" in page
    assert "<td>–</td>" not in page.partition('id="provenance"')[2]
    for name in ("speed.tif", "glaciers.csv", "map.zarr", "velocity.zarr"):
        assert f'href="{name}"' in page
    anchors = set(re.findall(r'href="#(.*?)"', page))
    assert {"a-moving-shadow", "a-false-margin", "a-winter-without-images", "errors-that-are-too-small"} <= anchors
    assert anchors <= set(re.findall(r' id="(.*?)"', page))


@pytest.mark.slow
def test_the_geotiff_holds_the_mean_map(result):
    mean = result.open_map()
    with rasterio.open(result.report.parent / "speed.tif") as file:
        assert file.descriptions == ("v", "vx", "vy", "v_error", "vx_error", "vy_error", "quality", "count")
        assert (file.crs, file.transform) == ("EPSG:32632", og.grid.geobox_of(mean).affine)
        np.testing.assert_allclose(file.read()[:3], mean[["v", "vx", "vy"]].to_array(), rtol=1e-6)
        assert np.nanmin(file.read(4)) > 0
    assert result.read_glaciers()["id"].tolist() == IDS[:1]


@pytest.mark.long
def test_a_box_gets_a_row_for_each_glacier_and_the_mean_of_all(valley):
    with answer_only():
        both = measure(valley, tuple(valley.outlines().to_crs(4326).total_bounds), "both", invert=None)
    table = both.read_glaciers()
    assert table[["id", "name"]].values.tolist() == [[IDS[0], NAME], [IDS[1], ""]]
    assert (abs(table["v"] - MEAN_OF_PROFILE * np.array(SPEEDS)) < 1.96 * table["v_error"]).all()
    assert both.tables["Speed"]["v"].item() == pytest.approx(np.average(table["v"], weights=table["area"]), rel=0.02)
    assert "and 1 smaller glacier" in both.summary["Place"]


@pytest.mark.slow
def test_a_table_of_the_user_is_no_result(copy):
    with answer_only():
        again = run.report(copy)
    (copy / "glaciers.csv").write_text("id,name\n1,mine\n", encoding="utf-8")
    with pytest.raises(ParameterError, match="no result of this run"):
        again.read_glaciers()


@pytest.mark.slow
def test_without_outlines_there_is_no_mean_and_no_table(copy):
    settings = json.loads((copy / "run.json").read_text(encoding="utf-8"))
    settings["search"] |= {"aoi": None, "outlines": None}
    (copy / "run.json").write_text(json.dumps(settings), encoding="utf-8")
    again = run.report(copy)
    assert not (copy / "glaciers.csv").exists()
    assert again.tables["Speed"]["v"].isna().all()
    assert again.tables["Speed"]["v_fastest"].item() == pytest.approx(SPEEDS[0], rel=0.03)
    assert "of the area" in again.summary["Measured"]


@pytest.mark.long
def test_a_command_prints_its_notes_only_if_verbose(copy):
    short = CliRunner().invoke(cli.app, ["report", str(copy)]).stdout
    assert short.startswith("Place:")
    assert "Registration" not in short
    for words in (["report", str(copy), "--verbose"], ["-v", "report", str(copy)]):
        long = CliRunner().invoke(cli.app, words).stdout
        assert long.startswith(short)
        assert "Registration:" in long


def make_map(speed, error):
    box = GeoBox(speed.shape, Affine(80, 0, 400_000, 0, -80, 5_100_000), "EPSG:32632")
    layers = {
        "vx": speed,
        "vy": 0 * speed,
        "v": abs(speed),
        **dict.fromkeys(("vx_error", "vy_error", "v_error"), error),
    }
    layers = {name: (("y", "x"), np.broadcast_to(values, speed.shape)) for name, values in layers.items()}
    layers["flag"] = ("y", "x"), np.where(np.isnan(speed), og.flags.TOO_FEW_PAIRS, 0).astype(np.uint16)
    layers["count"] = ("y", "x"), np.full(speed.shape, 10)
    period = {"time_coverage_start": "2020-01-01", "time_coverage_end": "2021-01-01"}
    return xr.Dataset(layers, og.grid.georeference(box), period), box.extent.geom


@pytest.mark.parametrize("is_ice", [True, False])
def test_noise_does_not_pass_for_fast_ice(is_ice):
    noise = ndimage.uniform_filter(np.random.default_rng(0).normal(size=(60, 60)), 4)
    speed = measure_speed(*make_map(30 * noise / noise.std(), 30.0), is_ice=is_ice)
    assert np.isnan(speed.v_fastest)
    assert "fastest" not in describe_speed(speed, has_outlines=is_ice)


def test_uncertain_cells_are_not_the_fastest_and_a_small_part_gives_no_mean():
    speed, error = np.full((60, 60), np.nan), np.full((60, 60), 2.0)
    speed[:20], speed[20:24], error[20:24] = 100.0, 400.0, 300.0
    found = measure_speed(*make_map(speed, error), is_ice=True)
    assert (found.v_fastest, found.v_fastest_error, found.cover) == pytest.approx((100, 2, 0.4))
    assert describe_speed(found, has_outlines=True).endswith("too little was measured for a mean")


@pytest.mark.slow
@pytest.mark.parametrize(("width", "strips", "warns"), [(15, False, True), (15, True, False), (60, False, False)])
def test_square_chips_on_narrow_ice_get_a_warning(tmp_path, caplog, width, strips, warns):
    valley = Valley(tmp_path, [(60, width, 100.0)])
    cube = og.open_cube(valley.sentinel(0, 30))
    matches = og.track(cube, og.make_pairs(cube), og.Multipass(), ice=valley.outlines() if strips else False)
    og.masks.stable(matches, ice=valley.outlines())
    assert ("narrower than the square chips that matched it (320 m)" in caplog.text) == warns


@pytest.mark.slow
def test_a_narrow_glacier_is_not_hidden_by_a_wide_one(tmp_path, caplog):
    valley = Valley(tmp_path, [(0, 170, 100.0)])
    left, bottom, _, _ = valley.outlines().total_bounds
    small = shapely.box(left + 1900, bottom + 200, left + 2050, bottom + 1200)
    cube = og.open_cube(valley.sentinel(0, 30))
    outlines = gpd.GeoSeries([*valley.outlines().geometry, small], crs=32632)
    og.masks.stable(og.track(cube, og.make_pairs(cube), ice=False), ice=outlines, buffer=50)
    assert re.search(r"Of the outlined ice, \d % is narrower", caplog.text)


@pytest.mark.long
def test_a_run_with_square_chips_on_narrow_ice_warns_once_and_in_its_answer(valley, caplog, monkeypatch):
    monkeypatch.setattr(summary, "write", plain_report)
    chips = measure(valley, IDS[1], "chips", kernel={"name": "ncc", "search": 4}, invert=None)
    assert caplog.text.count("narrower than the square chips") == 1
    assert "ice narrower than the square chips is not measured" in chips.summary["Take care"]


@pytest.mark.parametrize("is_verbose", [False, True])
def test_the_terminal_shows_warnings_and_progress_and_the_rest_if_verbose(capsys, monkeypatch, is_verbose):
    monkeypatch.setattr(LOG, "is_verbose", is_verbose)
    for level, text, extra in [(30, "careful", {}), (20, "waiting", progress.IS_PROGRESS), (20, "detail", {})]:
        LOG.handle(logging.makeLogRecord({"levelno": level, "msg": text, **extra}))
    assert capsys.readouterr().err.split() == ["Warning:", "careful", "waiting", *["detail"] * is_verbose]


@pytest.mark.slow
def test_steps_of_a_later_version_are_cited_too(moving):
    cube, _ = moving()
    matches = og.track(cube, og.make_pairs(cube), og.NCC(chip=16, search=3, step=8))
    assert f"ogive {og.__version__} " in og.methods(matches).text
    history = provenance.read(matches)
    history["versions"]["ogive"] = "0.1.0"
    old = matches.assign_attrs(provenance=json.dumps(history))
    assert og.__version__ not in og.methods(old).text
    for later in (
        og.filters.local_median(old),
        og.invert(old, every=pd.date_range("2021-07-01", periods=2, freq="20D")),
    ):
        assert re.search(f"ogive 0.1.0 .* after the matching used ogive {og.__version__}", og.methods(later).text)


@pytest.mark.slow
def test_pairs_that_are_corrected_after_a_fusion_are_not_called_uncorrected(moving):
    cube, _ = moving(vy=0.0, vx=0.1)
    matches = og.track(cube, og.make_pairs(cube), og.NCC(chip=16, search=3, step=8)).compute()
    fused = og.fuse([matches.isel(mid_date=[0]), matches.isel(mid_date=[1])])
    corrected = og.correct.stable_ground(fused, xr.ones_like(fused["vx"][0], bool))
    assert provenance.correction(fused).label == "no stable ground"
    assert provenance.correction(corrected[["vx", "vy"]].mean("mid_date", keep_attrs=True)).label == ""


@pytest.mark.parametrize(("width", "error"), [(160, 0), (200, 19.4)])
def test_the_error_of_a_mean_allows_for_the_margin_that_the_cells_miss(width, error):
    """Two cells read 168. In a glacier of 200 m that is the mean of a plug, but parabolic flow has 133."""
    is_ice = np.tile(np.isin(np.arange(10), (4, 5)), (30, 1))
    mean, box = make_map(168.0 * is_ice, 0.1)
    outline = shapely.box(400_400 - width / 2, box.bounds[1], 400_400 + width / 2, box.bounds[3])
    speed = measure_speed(mean.assign(glacier=(("y", "x"), is_ice.astype(np.uint16))), outline, is_ice=True)
    assert (speed.v, speed.v_error) == pytest.approx((168, error), abs=0.2)


def test_the_mean_of_a_narrow_glacier_is_right_if_its_outline_runs_through_the_centres_of_cells():
    is_ice = np.tile(np.isin(np.arange(10), (4, 5, 6)), (30, 1))
    across = (40 + 80 * np.arange(10) - 410) / 110
    mean, box = make_map(200 * (1 - across**2) * is_ice, 0.1)
    outline = shapely.box(400_300, box.bounds[1], 400_520, box.bounds[3])
    speed = measure_speed(mean.assign(glacier=(("y", "x"), is_ice.astype(np.uint16))), outline, is_ice=True)
    assert abs(speed.v - 200 * 2 / 3) < speed.v_error < 10
