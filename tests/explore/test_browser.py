"""The explorer as its users meet it: in a browser, as a command and in JupyterLab, by mouse and by keyboard.

OGIVE_PICTURES=FOLDER saves a screenshot of every step; with OGIVE_LONG=1 also in a small window.
"""

import os
import re
import shutil
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import nbformat
import numpy as np
import pandas as pd
import pytest
import rasterio
import requests
from nbformat.v4 import new_code_cell, new_notebook
from PIL import Image

import ogive as og
from ogive.testing.plan import WorldSpec
from ogive.testing.scenes import World, make_world
from support import browser, long, mosaics
from support.browser import Watched
from support.gateway import running_in
from support.mass import shared_results
from support.servers import range_server

WAIT = 180.0
"""Longest wait for anything [s]."""
SPEC = WorldSpec(
    size_km=(2.4, 3.0),
    n_sentinel2=10,
    n_landsat=0,
    start="2022-05-20",
    end="2022-09-30",
    cloud=0.02,
    speed=100.0,
    wedge=False,
)
LARGE, SMALL = {"width": 1440, "height": 900}, {"width": 1024, "height": 700}
SETTINGS = {"chip": "24", "step": "8"}
"""Of the matching, as typed; the rest is left as it is."""
pytestmark = pytest.mark.slow


@pytest.fixture(scope="module", autouse=True)
def chromium() -> None:
    """Look for the browser before anything is computed."""
    browser.chromium()


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> World:
    return make_world(tmp_path_factory.mktemp("archive"), SPEC, seed=3)


def until(condition: Callable[[], Any]) -> None:
    end = time.monotonic() + WAIT
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.2)


def enter(seen: Watched, name: str, text: str) -> None:
    """Type into the field that a screen reader knows by this name."""
    field = seen.page.get_by_label(re.compile(rf"^{name}\b")).locator("visible=true").first
    field.fill(text)
    field.press("Enter")


def go_on(seen: Watched, done: str, control: str) -> None:
    """The step says that it is done, and leads to the next one, which has this control."""
    says(seen, ".ogive-status", f"✓ {done}")
    press(seen, ".ogive-next")
    seen.page.locator(control).first.wait_for()


def press(seen: Watched, control: str) -> None:
    """Press a button by keyboard alone."""
    seen.tab_to(control)
    seen.page.keyboard.press("Enter")


def says(seen: Watched, control: str, words: str) -> None:
    """Wait until a place on the page says something; an error is shown instead of a timeout."""
    place = seen.page.locator(control).filter(has_text=re.compile(words, re.DOTALL))
    wrong = seen.page.locator(".ogive-error[role=alert]:visible")
    place.or_(wrong).first.wait_for()
    assert wrong.count() == 0, wrong.first.inner_text()


def drawn(seen: Watched, picture: str, before: Any = None) -> Any:
    """Wait for a picture, or for another than before; its address."""
    found = seen.page.wait_for_function(
        "([s, old]) => { const i = document.querySelector(s);"
        " return i && i.complete && i.naturalWidth > 100 && i.src !== old && i.src }",
        arg=[picture, before],
        polling=200,
    )
    return found.json_value()


def assert_nothing_is_cut_off(seen: Watched) -> None:
    """Widgets follow a change of their room within some frames."""
    for _ in range(3):
        seen.page.evaluate("new Promise(requestAnimationFrame)")
    end = time.monotonic() + WAIT
    while (parts := seen.cut_off()) and time.monotonic() < end:
        time.sleep(0.2)
    assert parts == []


def inspect(seen: Watched, step: str) -> None:
    """Check that the step fits the window, and note as an error every control without a name."""
    for size, suffix in (*long((SMALL, "-small")), (LARGE, "")):
        seen.page.set_viewport_size(size)
        assert_nothing_is_cut_off(seen)
        if folder := os.environ.get("OGIVE_PICTURES"):
            seen.page.wait_for_timeout(1000)  # maps move and fade
            seen.page.screenshot(path=Path(folder) / f"explore-{step}{suffix}.png")
    seen.errors += [f"{step}: {role} without a name" for role in seen.nameless()]


def download(seen: Watched, name: str) -> Path:
    with seen.page.expect_download() as arriving:
        press(seen, f".ogive-take-{name.replace('.', '-')}")
    assert arriving.value.suggested_filename == name
    return arriving.value.path()


def find_glacier(seen: Watched) -> None:
    enter(seen, "Glacier or area", "ogive")
    says(seen, ".ogive-status", "Ogive Glacier, RGI60-00.00001")
    says(seen, ".ogive-pathrow", "32TMS")


def click_on_glacier(seen: Watched) -> None:
    """After a point beside it, and followed by Set area."""
    seen.page.locator(".ogive-where-map").click(position={"x": 120, "y": 10})
    says(seen, ".ogive-news", "square of 10 km")
    press(seen, ".ogive-where-map .leaflet-container")
    until(lambda: seen.page.get_by_label("Glacier or area").input_value().startswith("Ogive Glacier"))
    seen.page.locator(".ogive-set-area").click()


def try_tile(seen: Watched) -> None:
    seen.page.locator(".ogive-trial-map .leaflet-image-layer").wait_for()
    for name, value in SETTINGS.items():
        enter(seen, name, value)
    press(seen, ".ogive-trial-map .leaflet-container")
    drawn(seen, ".ogive-tile")
    inspect(seen, "parameters")
    enter(seen, "widest search", "96")
    seen.page.get_by_text("This tile is outdated").wait_for()
    seen.page.get_by_role("button", name="Stable ground, masks and sunlight").press("Enter")
    seen.page.get_by_label("sunlight").press("Space")
    seen.page.get_by_role("button", name="Time series").press("Enter")
    seen.page.get_by_label("make a time series").wait_for()


def stop_and_reload(seen: Watched) -> None:
    """A stopped run's settings come back, so that it can go on."""
    enter(seen, "title", "Glacier velocity of mine")
    says(seen, ".ogive-run-file", "of mine")
    press(seen, ".ogive-run")
    seen.page.locator(".ogive-stop").click()
    says(seen, ".ogive-status", "Stopped")
    settings = seen.page.locator(".ogive-run-file").inner_text()
    seen.reload()
    says(seen, ".ogive-price", "block")
    assert seen.page.locator(".ogive-run-file").inner_text().splitlines()[:2] == settings.splitlines()[:2]


def look(seen: Watched) -> None:
    page = seen.page
    says(seen, ".ogive-legend", r"ice without a value \(\d\.\d %")  # a run opens on its mean map
    assert page.get_by_role("checkbox", name="mean", exact=True).is_checked()
    page.get_by_label("Result", exact=True).select_option(label="time series")
    says(seen, ".ogive-legend", r"(no|without a) value \(\d+\.\d %")
    before = drawn(seen, ".ogive-look-picture")
    assert page.get_by_role("checkbox", name="median").is_checked()
    says(seen, ".ogive-legend", r"(no|without a) value \(\d\.\d %")
    box = page.locator(".ogive-map .leaflet-image-layer").first.bounding_box()
    assert box["width"] > 600
    enter(seen, "Colours to", "124")
    says(seen, ".ogive-ticks", "124$")
    page.locator(".ogive-map").click()
    says(seen, ".ogive-pointer", r"\d\.\d m/yr at")
    drawn(seen, ".ogive-look-picture", before)
    inspect(seen, "first-look")
    with page.context.expect_page() as report:
        press(seen, ".ogive-report")
    frame = report.value.frame_locator("iframe")
    frame.get_by_role("heading", name="Glacier velocity").wait_for()
    browser.follow_report(frame)
    report.value.set_viewport_size({"width": 400, "height": 800})
    for section in frame.locator("summary").all():
        section.click()
    assert frame.locator("html").evaluate("page => page.scrollWidth - page.clientWidth") == 0
    report.value.close()


def assert_handles_show(seen: Watched) -> None:
    """The corners of a shape that is being drawn have marks; a click on the first one closes it."""
    handle = seen.page.locator(".ogive-areas-map .leaflet-editing-icon").first
    looks = handle.evaluate("e => { const s = getComputedStyle(e); return [s.backgroundColor, s.borderTopWidth] }")
    assert looks == ["rgb(255, 255, 255)", "1px"]


def draw(seen: Watched, kind: str, corners: list[tuple[int, int]]) -> None:
    """Click corners, in pixels from the centre of the map of areas; a corner that is there already ends the shape."""
    seen.page.locator(f".ogive-areas-map .leaflet-draw-draw-{kind}").click()
    box = seen.page.locator(".ogive-areas-map").bounding_box()
    for right, down in corners:
        place = box["x"] + box["width"] / 2 + right, box["y"] + box["height"] / 2 + down
        seen.page.mouse.move(*place, steps=3)
        # Leaflet ignores clicks in quick succession. A timer of the page ends after Leaflet's, however busy it is.
        seen.page.evaluate("new Promise(resolve => setTimeout(resolve, 300))")
        seen.page.mouse.click(*place)
        if (right, down) == corners[1] != corners[-1]:
            assert_handles_show(seen)


def measure_areas(seen: Watched) -> None:
    says(seen, ".ogive-areas .ogive-map-title", "median speed")
    seen.page.locator(".ogive-areas-map").click()
    says(seen, ".ogive-areas-table", "Ogive Glacier")
    draw(seen, "polygon", [(-120, -40), (-40, -40), (-40, 30), (-120, 30), (-120, -40)])
    says(seen, ".ogive-areas-table", "polygon 1")
    draw(seen, "polyline", [(40, 60), (40, -60), (40, -60)])
    says(seen, ".ogive-areas-table", "line 1.*Across")
    drawn(seen, ".ogive-areas-picture")
    inspect(seen, "means")
    press(seen, ".ogive-compare")
    says(seen, ".ogive-areas-table", "significantly faster.*Significant")
    says(seen, ".ogive-areas .ogive-legend", "Change of speed")
    inspect(seen, "areas")


def reload(seen: Watched, folder: Path) -> None:
    """The address alone brings the view back, and the kernel of the page before has ended."""
    page = seen.page
    page.get_by_role("tab", name="6 Look").press("Enter")
    enter(seen, "Date", "2022-07-20")
    says(seen, ".ogive-map-title", "^\\s*2022-07")
    page.wait_for_function("location.search.includes('time=')", polling=200)
    parts = [page.locator(f".ogive-{name}:visible") for name in ("map-title", "legend", "look-words")]
    says(seen, ".ogive-look-words", "from 2022-07")
    before, processes = [part.inner_text() for part in parts], running_in(folder)
    seen.reload()
    drawn(seen, ".ogive-look-picture")
    assert [part.inner_text() for part in parts] == before
    until(lambda: len(running_in(folder)) == len(processes))


@pytest.mark.guard
def test_from_the_name_of_a_glacier_to_its_downloaded_map(world: World, tmp_path: Path) -> None:
    archive = os.path.relpath(world.items_file, tmp_path)
    options = ("--no-browser", f"--archive={archive}", f"--outlines={world.outlines}")
    with (
        browser.explorer(tmp_path, *options, timeout=WAIT) as (url, command),
        browser.watched(url, size=(1440, 900), timeout=WAIT) as seen,
    ):
        find_glacier(seen)
        click_on_glacier(seen)
        inspect(seen, "where")
        go_on(seen, "Ogive Glacier", "button.ogive-search")

        press(seen, "button.ogive-search")
        says(seen, ".ogive-count", "10 of 10 ticked")
        drawn(seen, ".ogive-scene-map .leaflet-image-layer")
        press(seen, ".ogive-cover")
        says(seen, ".ogive-news", "Cloud and snow of 10")
        seen.page.get_by_label(f"use {world.items[0].id}").press("Space")
        says(seen, ".ogive-status", "9 of 10")
        inspect(seen, "scenes")
        go_on(seen, "9 of 10", ".ogive-pairs-days")

        before = drawn(seen, ".ogive-network")
        enter(seen, "longest pair in days", "73")
        pairs = og.make_pairs(list(world.items)[1:], days=(5, 73))
        drawn(seen, ".ogive-network", before)
        says(seen, ".ogive-pair-count", rf"{len(pairs)} pairs\. ")
        inspect(seen, "pairs")
        go_on(seen, f"{len(pairs)} pairs", ".ogive-kernel")

        try_tile(seen)
        go_on(seen, "Parameters are set", ".ogive-run")

        says(seen, ".ogive-price", "block")
        drawn(seen, ".ogive-run-map .leaflet-image-layer")
        stop_and_reload(seen)
        press(seen, ".ogive-run")
        says(seen, ".ogive-news", "Done")
        says(seen, ".ogive-news", "Sunlight: .* within their 95 % interval")
        drawn(seen, ".ogive-blocks")
        inspect(seen, "run")
        go_on(seen, "The result is in the folder velocity", ".ogive-map")

        look(seen)
        go_on(seen, "", ".ogive-areas-map")

        measure_areas(seen)
        go_on(seen, "The next step downloads", ".ogive-take-map-png")

        drawn(seen, ".ogive-take-preview img")
        assert download(seen, "map.png").read_bytes() == (tmp_path / "ogive-files" / "map.png").read_bytes()
        with rasterio.open(download(seen, "map.tif")) as tif:
            speed = tif.read(1)
        glaciers, chosen = (pd.read_csv(download(seen, name)) for name in ("glaciers.csv", "areas-change.csv"))
        inspect(seen, "take-away")
        reload(seen, tmp_path)
        assert seen.errors == []
        assert seen.outside == []
        command.send_signal(signal.SIGINT)
        assert command.wait(WAIT) == 0
        assert running_in(tmp_path) == []
    (saved,) = tmp_path.glob("ogive-files/run-*.yaml")
    config = og.run.load(saved)
    assert (config.search.aoi, config.correct.sunlight) == ("RGI60-00.00001", True)
    assert (set(glaciers["name"]), bool(glaciers["v"].notna().all())) == ({"RGI60-00.00001"}, True)
    assert chosen["name"].tolist() == ["Ogive Glacier", "polygon 1", "line 1"]
    with og.open_velocity(tmp_path / "velocity" / "matches.zarr") as matches:
        assert matches.sizes["mid_date"] == len(pairs)
    with og.open_velocity(tmp_path / "velocity" / "series.zarr") as series:
        np.testing.assert_allclose(speed, og.export.map_at(series, ["v"])["v"], rtol=1e-6)
    assert np.nanpercentile(speed, 95) == pytest.approx(SPEC.speed, rel=0.3)


@pytest.mark.long
def test_the_command_starts_from_a_run_file_and_only_reads_it(world: World, tmp_path: Path) -> None:
    text = f"# mine\noutput: mine\nsearch:\n  source: {world.items_file}\n  leave_out: [{world.items[0].id}]\n"
    (tmp_path / "mine.yaml").write_text(text)
    with (
        browser.explorer(tmp_path, "--no-browser", "--run=mine.yaml", timeout=WAIT) as (url, _),
        browser.watched(url, size=(1440, 900), timeout=WAIT) as seen,
    ):
        enter(seen, "Glacier or area", str(world.outlines))
        go_on(seen, ".*km²", "button.ogive-search")
        press(seen, "button.ogive-search")
        says(seen, ".ogive-status", "9 of 10")
        seen.page.locator(".ogive-datetime input").fill("2022")
        seen.page.locator(".ogive-datetime input").press("Enter")
        says(seen, ".ogive-status", "earlier search")
        assert seen.errors == []
    assert (tmp_path / "mine.yaml").read_text() == text


@pytest.mark.long
def test_the_words_on_the_map_of_one_pair_explain_its_chart(world: World, tmp_path: Path) -> None:
    og.measure(source=list(world.items)[2:4], output=tmp_path / "one", pairs={"same_orbit": False}, progress=False)
    with (
        browser.explorer(tmp_path, "--no-browser", "one", timeout=WAIT) as (url, _),
        browser.watched(url, size=(1440, 900), timeout=WAIT) as seen,
    ):
        drawn(seen, ".ogive-look-picture")
        seen.page.locator(".ogive-map").click(position={"x": 210, "y": 195})  # this pair has a gap in the middle
        says(seen, ".ogive-look-words", r"8\.00[4-8]\d° E.*from 1 good pair.*The chart shows the pair's own vector")


def fills_its_pane(seen: Watched, picture: str) -> None:
    """Wait until a chart is drawn as wide as its place, and hardly shrunk: its type then has 11 px or more."""
    seen.page.wait_for_function(
        "s => { const i = document.querySelector(s); if (!i?.naturalWidth) return false;"
        " const scale = Math.min(i.clientWidth / i.naturalWidth, i.clientHeight / i.naturalHeight);"
        " return scale > 0.9 && scale * i.naturalWidth > 0.97 * i.clientWidth }",
        arg=picture,
        polling=200,
    )


@pytest.mark.long
def test_a_finished_run_on_a_laptop(world: World, tmp_path: Path) -> None:
    options = {"source": world.items_file, "outlines": str(world.outlines), "progress": False}
    og.measure("RGI60-00.00001", output=tmp_path / "result", **options)
    with (
        browser.explorer(tmp_path, "--no-browser", "result", timeout=WAIT) as (url, _),
        browser.watched(url, size=(1366, 768), timeout=WAIT) as seen,
    ):
        page = seen.page
        fills_its_pane(seen, ".ogive-look-picture")
        says(seen, ".ogive-look-words", r"here \((7\.99|8\.0\d)\d\d° E, 46\.\d{4}° N\)")
        assert_nothing_is_cut_off(seen)
        page.get_by_role("tab", name="4 Parameters").click()
        drawn(seen, ".ogive-trial-map .leaflet-image-layer")
        page.get_by_role("tab", name="2 Scenes").click()
        says(seen, ".ogive-count", f"{len(world.items)} of {len(world.items)} ticked")
        page.get_by_role("tab", name="7 Areas").click()
        says(seen, ".ogive-areas .ogive-map-title", "median speed")
        page.locator(".ogive-areas-map").click()
        fills_its_pane(seen, ".ogive-areas-picture")
        page.get_by_role("tab", name="6 Look").click()
        inspect(seen, "finished")
        fills_its_pane(seen, ".ogive-look-picture")  # in the larger window, too
        assert (seen.errors, seen.outside) == ([], [])


def download_chart(seen: Watched, suffix: str) -> bytes:
    with seen.page.expect_download() as arriving:
        seen.page.locator(f".ogive-chart-{suffix}:visible").click()
    return arriving.value.path().read_bytes()


@pytest.mark.long
def test_from_a_folder_of_real_pictures_to_downloaded_charts(data: Path, tmp_path: Path) -> None:
    """Three clear scenes of Perito Moreno; all nine where screenshots are saved."""
    folder = tmp_path / "perito_moreno"
    folder.mkdir()
    for path in (data / "imagery/perito_moreno").glob("*.jpg"):
        if os.environ.get("OGIVE_PICTURES") or path.stem in ("20200210", "20200227", "20200313"):
            shutil.copy(path, folder)
    with (
        browser.explorer(tmp_path, "--no-browser", folder.name, timeout=WAIT) as (url, _),
        browser.watched(url, size=(1440, 900), timeout=WAIT) as seen,
    ):
        page = seen.page
        enter(seen, "Pixel size", "10")
        drawn(seen, ".ogive-where-map .leaflet-image-layer")
        assert "°" not in page.locator(".ogive-page:visible").inner_text()
        inspect(seen, "folder")
        seen.reload()
        drawn(seen, ".ogive-where-map .leaflet-image-layer")
        assert page.get_by_label("Pixel size").input_value() == "10"
        go_on(seen, r"\d images from 2020.*213.1 km²", "button.ogive-search")
        inspect(seen, "folder-scenes")
        go_on(seen, r"\d of \d scenes", ".ogive-pairs-days")
        go_on(seen, r"\d+ pairs", ".ogive-kernel")
        drawn(seen, ".ogive-trial-map .leaflet-image-layer")
        inspect(seen, "folder-parameters")
        go_on(seen, "Parameters are set", ".ogive-run")
        press(seen, ".ogive-run")
        says(seen, ".ogive-news", "Done")
        inspect(seen, "folder-run")
        go_on(seen, "The result", ".ogive-map")

        drawn(seen, ".ogive-look-picture")
        says(seen, ".ogive-map-title", r"no stable ground\s*$")
        assert page.locator(".ogive-map .leaflet-image-layer").first.evaluate("i => i.naturalWidth") > 1000
        page.get_by_role("slider", name="Opacity").press("ArrowLeft")
        page.locator(".ogive-map .leaflet-image-layer[style*='opacity: 0.65']").first.wait_for()
        inspect(seen, "folder-look")
        assert [download_chart(seen, "pdf")[:4] for _ in range(2)] == [b"%PDF"] * 2
        go_on(seen, "", ".ogive-areas-map")

        says(seen, ".ogive-areas .ogive-map-title", "no stable ground")
        draw(seen, "polygon", [(60, -30), (110, -50), (130, -10), (80, 10), (60, -30)])
        says(seen, ".ogive-areas-table", "polygon 1")
        before = drawn(seen, ".ogive-areas-picture")
        draw(seen, "polyline", [(-100, 70), (170, -60), (170, -60)])
        says(seen, ".ogive-areas-table", "line 1")
        before = drawn(seen, ".ogive-areas-picture", before)
        inspect(seen, "folder-means")
        page.get_by_role("button", name="profile", exact=True).click()
        drawn(seen, ".ogive-areas-picture", before)
        inspect(seen, "folder-profile")
        assert download_chart(seen, "csv").startswith(b"distance,")
        assert b"<svg" in download_chart(seen, "svg")
        go_on(seen, "The next step downloads", ".ogive-take-map-png")
        download(seen, "map.png")
        with page.expect_download():
            press(seen, ".ogive-take-map-png")
        inspect(seen, "folder-take-away")
        assert (seen.errors, seen.outside) == ([], [])


@pytest.mark.long
def test_in_jupyterlab_on_a_basemap(world: World, tmp_path: Path) -> None:
    """What differs from the command: a narrow place, another host for our script. The tiles come from this machine."""
    Image.new("RGB", (256, 256), "darkseagreen").save(tmp_path / "tile.png")
    with range_server(tmp_path) as tiles:
        basemap = tiles.url + "/tile.png?at={z}/{x}/{y}"
        options = f"archive={str(world.items_file)!r}, outlines={str(world.outlines)!r}, basemap={basemap!r}"
        kernel = {"name": "python3", "display_name": "Python 3", "language": "python"}
        cell = new_code_cell(f"import ogive as og\nog.view.explore({options})")
        nbformat.write(new_notebook(cells=[cell], metadata={"kernelspec": kernel}), tmp_path / "explore.ipynb")
        with (
            browser.lab(tmp_path / "explore.ipynb", timeout=WAIT) as url,
            browser.watched(url, size=(1280, 900), scrolls=True, timeout=WAIT) as seen,
        ):
            seen.page.locator(".jp-Notebook-ExecutionIndicator[data-status=idle]").wait_for()
            seen.page.get_by_text("(ipykernel) | Idle").wait_for()  # the indicator says so before there is a kernel
            seen.page.get_by_role("menuitem", name="Run", exact=True).click()
            seen.page.get_by_role("menuitem", name="Run All Cells", exact=True).click()
            find_glacier(seen)
            drawn(seen, ".leaflet-tile-loaded")
            says(seen, ".leaflet-control-attribution", "Tiles: 127.0.0.1")
            if folder := os.environ.get("OGIVE_PICTURES"):
                seen.page.screenshot(path=Path(folder) / "explore-jupyterlab.png")
            assert_nothing_is_cut_off(seen)
            seen.page.get_by_label("Background").select_option(label="coasts and outlines (offline)")
            seen.page.locator(".leaflet-tile").first.wait_for(state="detached")
            seen.page.get_by_role("tab", name="8 Take away").click()
            seen.page.locator(".ogive-take-map-png").focus()
            assert "RGI60-00.00001" in download(seen, "run.yaml").read_text()
    assert seen.errors == []
    assert seen.outside == []


def test_only_its_user_gets_in_and_a_killed_command_leaves_nothing(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    opened = tmp_path / "opened"
    monkeypatch.setenv("BROWSER", """sh -c 'cp "${0#file?//}" opened' %s""")
    with browser.explorer(tmp_path, timeout=WAIT) as (url, command):
        until(lambda: opened.exists() and url in opened.read_text())
        stranger = requests.get(url.partition("?")[0], timeout=WAIT)
        assert "login" in stranger.url
        assert not re.search("<link[^>]*https:", stranger.text)
        assert len(running_in(tmp_path)) >= 3  # command, server, kernel
        command.kill()
        until(lambda: not running_in(tmp_path))


@pytest.mark.long
def test_from_a_range_to_a_glacier(tmp_path: Path) -> None:
    mosaics.write_mosaic(tmp_path / "alps")
    mosaics.write_table(tmp_path / "alps")
    with (
        browser.explorer(tmp_path, "--no-browser", "alps", timeout=WAIT) as (url, _),
        browser.watched(url, size=(1440, 900), timeout=WAIT) as seen,
    ):
        says(seen, ".ogive-map-title", "2022, means over the ice in cells of 320 m")
        enter(seen, "Glacier", "west")
        says(seen, ".ogive-map-title", "2022, cells of 40 m")
        says(seen, ".ogive-mosaic-rows", "G-west")
        press(seen, ".ogive-map .leaflet-container")
        says(seen, ".ogive-mosaic-words", "Incomplete: a unit")
        drawn(seen, ".ogive-mosaic-picture")
        inspect(seen, "mosaic")
        press(seen, ".ogive-mosaic-whole")
        says(seen, ".ogive-map-title", "means over the ice")
        assert seen.errors == []
        assert seen.outside == []


@pytest.mark.long
def test_from_the_speed_of_a_run_to_its_thinning_and_discharge(tmp_path: Path) -> None:
    shutil.copytree(shared_results(), tmp_path / "result")
    with (
        browser.explorer(tmp_path, "--no-browser", "result", timeout=WAIT) as (url, _),
        browser.watched(url, size=(1440, 900), timeout=WAIT) as seen,
    ):
        before = drawn(seen, ".ogive-look-picture")
        inspect(seen, "quantities")
        seen.page.get_by_label("Quantity").select_option(label="elevation change")
        says(seen, ".ogive-legend", r"Elevation change \(m/yr\)")
        seen.page.locator(".ogive-map").click()
        says(seen, ".ogive-look-words", r"Elevation change: −\d\.\d+ ± 0\.\d+ m/yr")
        before = drawn(seen, ".ogive-look-picture", before)
        seen.page.locator(".ogive-map").hover(position={"x": 300, "y": 250})
        says(seen, ".ogive-pointer", r"± 0\.\d+ m/yr.* at")
        seen.page.get_by_role("button", name="discharge").click()
        drawn(seen, ".ogive-look-picture", before)
        inspect(seen, "thinning")
        assert seen.errors == []
        assert seen.outside == []
