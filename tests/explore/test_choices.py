"""The explorer keeps every choice in a run file of its own, and only reads the user's."""

from pathlib import Path

import geopandas as gpd
import pandas as pd
import pytest
from PIL import Image

import ogive as og
from support.runs import answer_only, counted_run, run_file

pytestmark = pytest.mark.slow

DATES = ["2021-07-01", "2021-07-11", "2021-07-21", "2021-07-31", "2021-08-10"]


def run(app):
    step = app.steps["running"]
    step.start_button.click()
    step.thread.join(300)
    assert step.notice.text.startswith("Done"), step.notice.text


def untick(app, position):
    scenes = app.steps["scenes"]
    name = scenes.frame.index[position]
    scenes.table.put(scenes.frame, set(scenes.table.ticked) - {name})
    scenes.on_tick()
    return name


@pytest.mark.usefixtures("blank_charts")
def test_a_run_leaves_the_users_file_alone_and_every_choice_comes_back(tmp_path):
    file = run_file(tmp_path, DATES[:4]).rename(tmp_path / "result.yaml")
    file.write_text("# mine\n" + file.read_text())
    before = file.read_text()
    with counted_run():
        app = og.view.explore(config=file)
        app.steps["scenes"].search_button.click()
        name = untick(app, 1)
        app.steps["running"].name.value = "My glacier"
        run(app)
        app.steps["look"]
        areas = app.steps["regions"]
        areas.refresh()
        areas.text.value = "600500,5099000 600900,5099000 600900,5099400 600500,5099000"
        assert file.read_text() == before

        again = og.view.explore(config=file, view="step=running")
        assert (again.session.config.title, again.session.config.search.leave_out) == ("My glacier", [name])
        assert (again.session.chosen, again.session.stores) == (app.session.chosen, app.session.stores)
        again.steps["look"]
        again.steps["regions"].refresh()
        assert again.steps["regions"].places == areas.places != {}
    (saved,) = Path("ogive-files").iterdir()
    assert og.run.load(saved).output == str(tmp_path / "result")
    assert f"delete {saved}" in og.view.explore(config=file).notice.text
    saved.unlink()
    assert og.view.explore(config=file).session.config == og.run.load(file)


@pytest.mark.usefixtures("blank_charts")
def test_a_reload_shows_no_result_of_other_choices_as_current(tmp_path):
    file = run_file(tmp_path, DATES[:4], invert=None)
    with counted_run(), answer_only():
        app = og.view.explore(config=file)
        app.steps["scenes"].search_button.click()
        run(app)
        for page in (og.view.explore(config=file, view=app.view), og.view.explore(tmp_path / "result")):
            for step in ("scenes", "running", "look"):
                page.steps[step]
            assert page.tabs.titles[4:6] == ("5 Run ✓", "6 Look ✓")

        untick(app, 1)
        again = og.view.explore(config=file, view=app.view)
        again.steps["look"]
        assert again.tabs.titles[4:6] == ("5 Run (outdated)", "6 Look (outdated)")
        assert "search.leave_out" in again.session.progress["running"][1]
        assert "outdated" in again.steps["takeaway"].said.value
        # Only the address leads to an outdated result: the folder may hold another glacier's.
        assert og.view.explore(config=file, view="step=running").session.stores == {}


@pytest.mark.usefixtures("blank_charts")
def test_a_new_search_keeps_the_ticks_and_a_refused_one_the_settings(tmp_path):
    with counted_run():
        app = og.view.explore(config=run_file(tmp_path, DATES))
        scenes = app.steps["scenes"]
        scenes.search_button.click()
        name = untick(app, 0)
        for dates in ("2021-07-15/2021-09", "2021", "nonsense"):
            scenes.form.controls["datetime"].value = dates
            scenes.search_button.click()
            assert name not in app.session.chosen
    assert "nonsense" in scenes.notice.text
    assert (app.session.config.search.datetime, len(app.session.chosen)) == ("2021", 4)


@pytest.mark.long
def test_downloads_with_dates_come_from_the_series_while_the_mean_map_is_shown(tmp_path):
    with counted_run():
        result = og.run.run(og.run.load(run_file(tmp_path, DATES)), progress=False)
        app = og.view.explore(tmp_path / "result")
    look, take = app.steps["look"], app.steps["takeaway"]
    assert look.store.value == "mean"
    for _ in range(2):
        look.forget.click()
        app.session.point = (600700.0, 5099200.0)
        assert list(look.points) == ["here"]
    take.buttons["places.csv"].click()
    take.buttons["through-time.gif"].click()
    table, animation = take.written
    n_dates = result.open_series().sizes["time"]
    assert len(pd.read_csv(table)) == n_dates > 1
    with Image.open(animation) as picture:
        assert picture.n_frames == n_dates


@pytest.mark.long
@pytest.mark.usefixtures("blank_charts")
def test_an_outline_that_is_chosen_as_the_area_reaches_look_and_the_tables(tmp_path):
    file = run_file(tmp_path, DATES[:3], stable={})
    outline = gpd.read_file(tmp_path / "rock.gpkg").translate(600, 0).to_frame("geometry").assign(glac_name="Mine")
    outline.to_file(tmp_path / "glacier.gpkg")
    with counted_run():
        app = og.view.explore(config=file)
        app.steps["where"].text.value = str(tmp_path / "glacier.gpkg")
        app.steps["scenes"].search_button.click()
        run(app)
        assert len(app.steps["look"].outlines) == 1
    take = app.steps["takeaway"]
    take.buttons["glaciers.csv"].click()
    assert len(pd.read_csv(take.written[0])["name"].unique()) == 1
