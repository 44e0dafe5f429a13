"""The report of a region: what its maps show, what it says first, and that it works without any value."""

import re

import numpy as np
import pandas as pd
import pytest
from matplotlib.colors import LogNorm

import ogive as og
from ogive.explore.mosaic._map import make_layer
from ogive.products.regional.layout import MOSAIC, Quality
from ogive.run.region._maps import STATES, draw_speed, read_map
from ogive.run.region._report import summarise_years, write_report
from ogive.view import style
from support import region_outputs
from support.dots import read_dotted
from support.region_outputs import ICE, list_files, make_block, make_glaciers, make_grid, make_mosaic, make_units

SPEEDS = {(0, 0): 10, (1, 2): 50, (1, 0): None}


def prepare(folder, speeds=SPEEDS, grid=None):
    output, store = make_mosaic(folder, speeds, grid, pyramid=True)
    return output, store, make_glaciers(store, speeds)


def read_text(folder):
    page = (folder / "report.html").read_text(encoding="utf-8").partition("<main>")[2]
    return " ".join(re.sub(r"<[^>]*>", " ", page).split())


@pytest.mark.slow
def test_the_map_has_the_year_and_the_state_of_each_cell(tmp_path):
    _, store, glaciers = prepare(tmp_path)
    shown = read_map(store, 2022, glaciers.geometry)
    assert shown.speed[20, ICE].tolist() == list(range(110, 130))
    names = [list(STATES)[state] for state in shown.state[[10, 11, 12, 13, 128 + 20], 20]]
    assert names == ["mean of a season", "incomplete: a unit failed", "no value", "annual mean", "no value"]
    assert (shown.state >= 0).sum() == 3 * 400


@pytest.mark.slow
def test_report_and_explorer_dot_still_ice_that_may_be_stuck(tmp_path, monkeypatch):
    stuck = np.zeros((40, 40), bool)
    stuck[20:23, 15:19] = True

    def make_still_block(shape, speed):
        block = make_block(shape, speed)
        for name in ("v", "vx", "vy"):
            block[name] *= 0.001
        block["v_error"] *= 0.05
        block["quality"][:, stuck] = Quality.MAYBE_STUCK
        return block

    monkeypatch.setattr(region_outputs, "make_block", make_still_block)
    _, store, glaciers = prepare(tmp_path, {(0, 0): 10}, make_grid(stuck.shape))
    figure = draw_speed(read_map(store, 2021, glaciers.geometry), "", "")
    np.testing.assert_array_equal(read_dotted(figure), stuck)
    cells = og.open_store(tmp_path / MOSAIC).compute()
    layer = make_layer(cells, "speed", 0, LogNorm(1, 10), pixels=4)
    np.testing.assert_array_equal(layer.faded, stuck)


@pytest.mark.long
def test_a_small_glacier_shows_in_a_wide_range(tmp_path):
    speeds = {(3, 100): 10, (20, 200): None}
    _, store, glaciers = prepare(tmp_path, speeds, make_grid((9000, 30_000), "EPSG:3413", (-900_000, -900_000)))
    shown = read_map(store, 2021, glaciers.geometry)
    assert shown.level == 5
    assert shown.speed[np.isfinite(shown.speed)].tolist() == [19.5]
    assert (shown.state >= 0).sum() == 2
    figure = draw_speed(shown, "", "")
    figure.set_dpi(style.DPI)
    figure.canvas.draw()
    ax, dots = figure.axes[0], np.asarray(figure.canvas.buffer_rgba())
    x, y = ax.transData.transform((-900_000 + 400.5 * 2560, -900_000 - 12.5 * 2560))
    around = dots[len(dots) - int(y) - 4 : len(dots) - int(y) + 4, int(x) - 4 : int(x) + 4]
    assert (around == ax.images[-1].to_rgba(np.float32([19.5]), bytes=True)[0]).all(-1).any()


def test_years_are_weighted_by_the_covered_area():
    columns = {
        "area_km2": [10.0, 2, 8],
        "covered": [0.6, 1, 0],
        "seasonal": [0, 1, np.nan],
        "v_whole": [100, 20, np.nan],
        "v_median": [90, 10, np.nan],
        "v_whole_error": [3, 1, np.nan],
        "incomplete": [False, False, True],
    }
    facts = summarise_years(pd.DataFrame(columns).assign(year=2021), (2021,)).loc[2021].to_dict()
    counts = {"glaciers": 2, "empty": 1, "incomplete": 1}
    assert facts == counts | {"covered": 0.4, "seasonal": 0.25, "v_mean": 80, "v_median": 60, "v_error": 2}


@pytest.mark.slow
def test_the_page_begins_with_what_is_incomplete_and_is_written_once(tmp_path):
    output, store, glaciers = prepare(tmp_path)
    glaciers.loc[glaciers["id"] == "G1-2", "id"] = "<script>"
    notes = {"Registration": "On <b>rock</b>.", "Incomplete": "1 of 3 units failed."}
    arguments = (output, store, glaciers, make_units(make_grid()), r"<u>$\alps$", notes)
    write_report(*arguments)
    text, page = read_text(tmp_path), output.get("report.html").decode()
    assert text.startswith(
        r"&lt;u&gt;$\alps$ Incomplete. 1 of 3 units failed. See: missing parts . "
        "Place 3 glaciers, 45.92° N 6.70° E, in the Alps"
    )
    assert "In 2022, 2 of 3 glaciers have a speed, and 60 % of the 7.68" in text
    assert "Registration: On &lt;b&gt;rock&lt;/b&gt;." in text
    assert "no scene covers it 2 1 2.56" in text
    assert re.search(r"fastest glaciers in 2022.*?&lt;script&gt; [\d., ]+ 2.56 90.0 160 .*?G0-0", text)
    assert text.index("32TLS sentinel-2 failed: &lt;i&gt;") < text.index("32TLR")
    assert not re.search(r"<(script|u|b|i)>|https?:", page)
    assert '<a href="stac/catalog.json">' in page
    assert tmp_path.name not in page
    before = list_files(tmp_path)
    assert before["map.png"][0].startswith(b"\x89PNG")
    write_report(*arguments)
    assert list_files(tmp_path) == before


@pytest.mark.long
def test_a_region_across_180_degrees_without_any_value(tmp_path):
    grid = make_grid(crs="EPSG:32601", corner=(355_000, 7_350_000))
    output, store, glaciers = prepare(tmp_path, {(0, 0): None, (1, 2): None}, grid)
    write_report(output, store, glaciers, make_units(grid, ("failed", "skipped")), "天山", {})
    text = read_text(tmp_path)
    assert text.startswith("天山 Incomplete. Units that failed: 32TLR.")
    assert "No result. No glacier has a value in any year." in text
    assert "no scene covers it 4 2 5.12" in text
    assert "fastest glaciers" not in text
    assert not re.search(r"\bnan\b", text, re.IGNORECASE)
