"""The explorer and the figures on a region's mosaic: what they show, and which objects they read for it."""

import base64
import io
import re
import shutil
from pathlib import Path

import geopandas as gpd
import numpy as np
import pytest
from matplotlib.colors import to_rgb
from PIL import Image

import ogive as og
from ogive.errors import ParameterError, StoreError
from ogive.explore.mosaic._glaciers import Glaciers
from ogive.products._levels import Pyramid, read_reduced
from ogive.products.overview import open_overview
from ogive.view import style
from ogive.view._doubt import DOT
from ogive.view._mosaic import GROUND, INCOMPLETE
from support import mosaics
from support.mosaics import EAST, GLACIERS, GRID, WEST, centre_of
from support.servers import range_server

pytestmark = pytest.mark.slow
TOP = 5
ROW, COLUMN, _ = GLACIERS[WEST]


@pytest.fixture(scope="module")
def output(tmp_path_factory):
    folder = tmp_path_factory.mktemp("region") / "alps"
    mosaics.write_mosaic(folder)
    mosaics.write_table(folder)
    return folder


@pytest.fixture
def server(output):
    with range_server(output.parent) as running:
        yield running


def take_reads(server):
    """Level, variable, row and column of the blocks that were requested since the last call."""
    matches = [re.search(r"mosaic.zarr/(?:(\d+)/)?(\w+)/c/0/(\d+)/(\d+)$", request.path) for request in server.requests]
    server.requests.clear()
    return [(int(m[1] or 0), m[2], int(m[3]), int(m[4])) for m in matches if m]


def open_page(source, **options):
    page = og.view.explore(source, **options).steps["mosaic"]
    page.wait()
    return page


def done(page, action, *arguments):
    action(*arguments)
    page.wait()
    assert page.notice.text == ""


def colours_in(page, columns):
    """The colours on the map in some columns of the western glacier."""
    picture = np.asarray(Image.open(io.BytesIO(base64.b64decode(page.map.detail.url.partition(",")[2]))))
    pixels = picture.shape[1] // len(page.window.columns)
    top, left = ROW - page.window.rows.start, COLUMN - page.window.columns.start
    part = picture[top * pixels : (top + 40) * pixels, (left + columns.start) * pixels : (left + columns.stop) * pixels]
    return {tuple(colour) for colour in part.reshape(-1, 3).tolist()}


def rgb(colour):
    return tuple(round(255 * share) for share in to_rgb(colour))


@pytest.mark.long
def test_zooming_reads_only_what_is_in_view(server):
    page, needed = open_page(f"{server.url}/alps"), ("flag", "quality", "v_error", "vx", "vy")
    assert sorted(take_reads(server)) == [(TOP, name, 0, 0) for name in needed]
    levels = []
    for zoom in (-8, -7, -6, -5, -4.5, -2):
        page.map.move(*centre_of(ROW + 20, COLUMN + 30), zoom)
        done(page, page.redraw)
        south, west, north, east = page.map.view
        reads = take_reads(server)
        assert len(reads) == len(set(reads)) <= 20 * len(needed)
        for level, _, row, column in reads:
            size = 128 * mosaics.CELL_M * 2**level
            left, top = GRID.affine.c + column * size, GRID.affine.f - row * size
            assert (level, left < east, left + size > west, top > south, top - size < north) == (
                page.window.level,
                *[True] * 4,
            )
        levels += {level for level, *_ in reads}
    assert levels == [4, 3, 2, 1, 0]
    assert page.map._part.text_at(*centre_of(ROW, COLUMN + 50)) == "200.0 m/yr"

    done(page, setattr, page.year, "value", "2021")
    assert (take_reads(server), page.map._part.text_at(*centre_of(ROW, COLUMN + 50))) == ([], "100.0 m/yr")
    for layer, unread, text in (("error", set(), "1.50 m/yr"), ("count", {"count"}, "30.0 pairs")):
        done(page, setattr, page.layer, "value", layer)
        assert {name for _, name, *_ in take_reads(server)} == unread
        assert page.map._part.text_at(*centre_of(ROW, COLUMN)) == text
    page.map.move(0, 0, -3)
    done(page, page.redraw)
    assert take_reads(server) == []


@pytest.mark.long
def test_gaps_seasons_and_failures_look_different_and_a_click_says_why(output):
    files = {path: path.stat().st_mtime_ns for path in output.parent.rglob("*")}
    page = open_page(output)
    done(page, setattr, page.glacier, "value", "g-WEST")
    assert (page.window.level, len(page.map.outlines[1].locations)) == (0, 1)
    (plain,) = colours_in(page, slice(40, 60))
    assert colours_in(page, slice(-3, 0)) == {rgb(GROUND)}
    assert colours_in(page, mosaics.GAP) == {rgb(style.INVALID)}
    assert colours_in(page, mosaics.SEASONAL) >= {plain, rgb(DOT)}
    assert colours_in(page, mosaics.FAILED) == {rgb(INCOMPLETE)}
    assert colours_in(page, mosaics.PARTIAL) == {plain, rgb(INCOMPLETE)}
    assert re.findall(r"\((\S+) %\)", page.map.legend.value) == ["33.3", "16.7", "33.3"]
    for column, words in {
        -3: "2022: not mapped",
        5: "2022: no value: too few pairs have a match here.",
        25: "no value: not computed. Incomplete: a unit",
        50: "2022: 200.0 ± 1.5 m/yr (1σ) from 30 pairs. Months: Jan-Dec.",
        15: "Seasonal mean of Jun-Sep, not of the year.",
    }.items():
        done(page, page.click, *centre_of(ROW + 5, COLUMN + column))
        assert words in page.words.value
        assert ("25% seasonal (Jun-Sep); incomplete" in page.rows.value) == (column >= 0)
    points = {bars.get_label().split()[0]: bars[0].get_xydata().tolist() for bars in page.figure.axes[0].containers}
    assert points == {"annual": [[2021, 100]], "seasonal": [[2022, 200]]}
    done(page, setattr, page.year, "value", "2021")
    assert "2021: 100.0 ± 1.5" in page.words.value
    assert len(colours_in(page, slice(0, 60))) == 1
    assert {path: path.stat().st_mtime_ns for path in output.parent.rglob("*")} == files


@pytest.mark.long
def test_glaciers_by_click_id_and_address(output):
    app = og.view.explore(og.open_velocity(output / "mosaic.zarr"))
    page = app.steps["mosaic"]
    page.wait()
    row, column, _ = GLACIERS[EAST]
    # Rock beside the glacier, in a coloured cell of the top level.
    done(page, page.click, *centre_of(row + 3, column - 6))
    assert (float(page.cell["x"]), float(page.cell["y"])) == centre_of(row + 3, column)
    assert "G-&lt;b&gt;east" in page.rows.value
    for text, count in (("G-", 2), ("(", 0)):
        page.go_to(text)
        page.wait()
        assert f"must name one id of glaciers.parquet, not {count}" in page.notice.text
    done(page, page.go_to, "east")
    done(page, page.click, *centre_of(row, column))
    done(page, setattr, page.year, "value", "2021")
    again = open_page(output, view=app.view)
    assert (again.window, again.words.value, again.rows.value) == (page.window, page.words.value, page.rows.value)
    assert "2021: 20.0" in again.words.value
    assert "must be one of 2021, 2022" in open_page(output, view="year=1999").notice.text


@pytest.mark.long
def test_an_unfinished_region(tmp_path):
    (tmp_path / "run.json").write_text('{"region": {"outlines": "ice.gpkg", "years": 2021}}')
    with pytest.raises(ParameterError, match=r"has no mosaic\.zarr yet"):
        og.view.explore(tmp_path)
    mosaics.write_mosaic(tmp_path, finish=False)
    page = open_page(tmp_path)
    assert ("unfinished" in page.map.title.value, page.glacier.disabled, page.notice.text) == (True, True, "")
    (tmp_path / "glaciers.parquet").write_text("id,year")
    assert "must be the GeoParquet table" in open_page(tmp_path).notice.text
    (tmp_path / f"mosaic.zarr/{TOP}/vx/c/0/0/0").write_bytes(b"damaged")
    with pytest.raises(StoreError, match=f"readable block 0.0 of vx at level {TOP}"):
        og.view.explore(tmp_path)


def test_among_other_stores_a_mosaic_gets_no_overview(output):
    look = og.view.explore({"alps": output / "mosaic.zarr"}).steps["look"]
    assert (look.making, look.notice.text, look.map.layer.values.shape) == (None, "", (313, 463))
    assert not list(output.glob("*overview*"))


@pytest.mark.long
def test_figures_read_the_pyramid(server, tmp_path):
    mosaic = og.open_velocity(f"{server.url}/alps/mosaic.zarr")
    figure = og.view.speed_map(mosaic[["vx", "vy"]], when=1)
    assert {level for level, *_ in take_reads(server)} == {2}
    assert figure.axes[0].get_title() == "2022\nmeans over the ice in cells of 160 m"
    assert set(figure.axes[0].images[0].get_array().compressed().round(3).tolist()) == {40, 200}
    labels = [text.get_text().split(" (")[0] for text in figure.legends[0].get_texts()]
    assert labels[:3] == ["no value", "incomplete", "dotted: seasonal mean"]
    box = mosaic.isel(y=slice(300, 400), x=slice(0, 1100))
    last = og.view.speed_animation(box, tmp_path / "years.gif")
    assert {(level, row) for level, _, row, _ in take_reads(server)} == {(1, 1)}
    assert "(0.0 %)" not in "".join(text.get_text() for text in last.legends[0].get_texts())


def test_computed_values_never_come_from_the_pyramid(output):
    box = og.open_velocity(output / "mosaic.zarr").isel(y=slice(300, 380), x=slice(0, 1100))
    assert float(read_reduced(box.isel(time=0), 600)["v"].max()) == 100
    for changed in (
        box.assign(vx=2 * box["vx"]),
        box.assign(vx=box["vy"]),
        box.thin(x=2),
        box.isel(x=[0, 1]).compute(),
    ):
        assert read_reduced(changed, 600) is None
    axes = og.view.speed_map(box.assign(vx=2 * box["vx"], vy=2 * box["vy"]), when=0).axes[0]
    assert (axes.images[0].get_array().max(), axes.get_title()) == (200, "2021\none cell in 2 along each axis")
    change = og.view.difference_map(box.isel(time=1), box.isel(time=0)).axes[0].get_title()
    assert change.endswith("\nmedian +100 m/yr, NMAD 0 m/yr, n = 400\none cell in 2 along each axis")


@pytest.mark.parametrize("level", [0, TOP])
def test_a_lost_block_of_any_level_is_an_error_until_it_is_computed_again(output, tmp_path, level):
    path = shutil.copytree(output, tmp_path / "alps") / "mosaic.zarr"

    def read():
        pyramid = Pyramid(path)
        return pyramid.read(pyramid.window(GRID[ROW : ROW + 40, COLUMN : COLUMN + 40].boundingbox, level))

    before = read()
    shutil.rmtree(path / str(level or "") / "vx" / "c")
    with pytest.raises(StoreError, match="has lost objects"):
        read()
    mosaics.write_mosaic(path.parent)
    assert read().equals(before)


@pytest.mark.long
def test_the_overview_is_a_level_and_follows_an_update(output, tmp_path):
    path = shutil.copytree(output, tmp_path / "alps") / "mosaic.zarr"
    for factor in (1, 3):
        if factor > 1:
            mosaics.write_mosaic(path.parent, factor=factor)
        assert open_overview(path) is None
        og.overview(path, pixels=128, progress=False)
        coarse = open_overview(path)
        assert og.grid.geobox_of(coarse) == Pyramid(path).grids[TOP]
        assert (float(coarse["v"].max()), float(coarse["valid_share"].max())) == (200 * factor, 1)


def test_the_id_of_a_glacier_stays_text(output):
    table = gpd.read_parquet(Path(output) / "glaciers.parquet").replace({"id": {WEST: "<img src=x>"}})
    table.to_parquet(content := io.BytesIO())
    assert "<b>&lt;img src=x&gt;</b>" in Glaciers(content.getvalue(), str(GRID.crs)).tabulate("<img src=x>")
