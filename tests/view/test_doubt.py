"""A cell in doubt keeps its colour, and has dots that show on light and dark colours, on small maps and large ones."""

import base64
import io
from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
import xarray as xr
from affine import Affine
from matplotlib import colormaps
from odc.geo.geobox import GeoBox
from PIL import Image

from ogive import flags, view
from ogive.core import grid
from ogive.core._velocity import not_asked
from ogive.products.regional.layout import PYRAMID_VARIABLES, Quality
from ogive.run._html import figures
from ogive.view import layers, style
from ogive.view._doubt import find_dots, place_dots
from ogive.view._mosaic import Remarks
from support.dots import read_dotted

LIMITS = (0, 100)
LIGHTEST, MIDDLE, DARKEST = 2.0, 50.0, 100.0
"""Speeds by their colours."""


def make_map(speed, uncertain):
    """One speed everywhere, known to 0.1 m/yr but for the uncertain cells."""
    box = GeoBox(uncertain.shape, Affine(100, 0, 498_000, 0, -100, 5_002_000), "EPSG:32632")
    vx = np.full(uncertain.shape, speed)
    fields = {"vx": vx, "vy": 0 * vx, "v": vx, "v_error": np.where(uncertain, 200, 0.1)}
    return xr.Dataset({name: (("y", "x"), values) for name, values in fields.items()}, grid.georeference(box))


def make_mask(side, rows, columns):
    mask = np.zeros((side, side), bool)
    mask[rows, columns] = True
    return mask


def cut(picture, side, rows, columns):
    """The pixels (n, 3) well inside some cells of the picture of a square grid."""
    scale = picture.shape[0] / side
    down, right = (slice(round(part.start * scale) + 1, round(part.stop * scale) - 1) for part in (rows, columns))
    return picture[down, right, :3].reshape(-1, 3).astype(int)


def render(figure):
    """The pixels inside the axes."""
    figure.set_dpi(style.DPI)
    figure.canvas.draw()
    left, bottom, right, top = np.round(figure.axes[0].bbox.extents).astype(int)
    return np.asarray(figure.canvas.buffer_rgba())[::-1][bottom:top, left:right][::-1]


def decode(png):
    return np.asarray(Image.open(io.BytesIO(png)))


def find_distance(pixels, speed):
    """How far each pixel is from the colour of a speed, of 255."""
    return abs(pixels - colormaps[style.SPEED_COLOURS](speed / 100, bytes=True)[:3]).max(1)


def assert_is_coloured_and_dotted(pixels, speed):
    distance = find_distance(pixels, speed)
    assert (distance <= 2).mean() > 0.5
    assert (distance > 100).mean() > 0.05


@pytest.mark.slow
@pytest.mark.parametrize(
    ("speed", "side", "cells"),
    [(LIGHTEST, 20, slice(5, 6)), (DARKEST, 80, slice(20, 21)), (MIDDLE, 600, slice(100, 300))],
)
def test_an_uncertain_cell_of_a_figure_keeps_its_colour_and_has_dots(speed, side, cells):
    one = make_map(speed, make_mask(side, cells, cells))
    picture = render(view.speed_map(one, limits=LIMITS, arrows=False))
    assert_is_coloured_and_dotted(cut(picture, side, cells, cells), speed)
    beside = slice(cells.stop + side // 20, side - 1)
    assert find_distance(cut(picture, side, cells, beside), speed).max() <= 2


@pytest.mark.slow
@pytest.mark.parametrize(("speed", "side"), [(MIDDLE, 20), (LIGHTEST, 140), (DARKEST, 200), (MIDDLE, 512)])
def test_each_uncertain_cell_of_a_layer_keeps_its_colour_and_has_dots(speed, side):
    uncertain = np.random.default_rng(0).random((side, side)) < 0.1
    shown = layers.layer(make_map(speed, uncertain), limits=LIMITS)
    assert find_distance(shown.rgb().reshape(-1, 3).astype(int), speed).max() <= 2
    picture = decode(shown.png())
    pixels = picture.shape[0] // side
    distance = find_distance(picture.reshape(-1, 3).astype(int), speed).reshape(side, pixels, side, pixels)
    np.testing.assert_array_equal((distance > 100).any((1, 3)), uncertain)
    assert (distance <= 2).mean((1, 3)).min() > 0.6


@pytest.mark.slow
@pytest.mark.parametrize("first", range(3))
def test_dots_survive_when_a_browser_shrinks_the_picture(first):
    picture = decode(layers.layer(make_map(50.0, np.ones((512, 512), bool)), limits=LIMITS).png())
    assert_is_coloured_and_dotted(picture[first::3, first::3].reshape(-1, 3).astype(int), 50.0)


def test_a_layer_without_doubt_has_one_pixel_for_each_cell():
    shown = layers.layer(make_map(50.0, np.zeros((20, 20), bool)))
    np.testing.assert_array_equal(decode(shown.png()), shown.rgb())


def test_a_change_that_is_not_significant_keeps_its_colour_and_has_dots():
    cells = slice(5, 6)
    plain = layers.layer(make_map(50.0, np.zeros((20, 20), bool)), limits=LIMITS)
    change = replace(plain, errors=None, veiled=make_mask(20, cells, cells))
    assert_is_coloured_and_dotted(cut(decode(change.png()), 20, cells, cells), 50.0)


@pytest.mark.parametrize("has_image", [False, True])
def test_the_explorer_shows_dots_and_explains_them(has_image):
    import ogive.explore._widgets.grid_map as grid_map

    cells = slice(5, 6)
    one = make_map(50.0, make_mask(20, cells, cells))
    shown = grid_map.GridMap(print, print)
    shown.set_backdrop(one["v_error"] if has_image else None)
    shown.show(layers.layer(one, limits=LIMITS), "")
    picture = decode(base64.b64decode(shown.picture.url.partition(",")[2]))
    assert_is_coloured_and_dotted(cut(picture, 20, cells, cells), 50.0)
    assert ("dotted: too uncertain" if has_image else "radial-gradient") in shown.legend.value


@pytest.mark.parametrize("pixels", [2, 4, 30])
def test_the_explorer_of_a_region_shows_dots(pixels):
    import ogive.explore.mosaic._map as mosaic_map

    cells = slice(2, 18)
    uncertain = make_mask(20, cells, cells)
    plain = layers.layer(make_map(50.0, uncertain), limits=LIMITS)
    remarks = Remarks(plain.valid, ~plain.valid, ~plain.valid)
    shown = mosaic_map.MarkedLayer(**vars(plain), remarks=remarks, pixels=pixels)
    assert_is_coloured_and_dotted(cut(decode(shown.png()), 20, cells, cells), 50.0)


@pytest.mark.parametrize("pitch", [0.2, 1, 2, 7])
def test_dots_lie_on_doubtful_cells_and_stand_for_their_area(pitch):
    doubtful = np.random.default_rng(0).random((50, 61)) < 0.05
    dots = place_dots(doubtful, pitch)
    assert doubtful[dots.rows.astype(int), dots.columns.astype(int)].all()
    assert (dots.sides**2).sum() == pytest.approx(doubtful.sum())


@pytest.mark.slow
def test_a_small_glacier_of_a_large_map_has_a_dot_in_each_cell():
    ice = make_mask(600, slice(100, 130), slice(200, 230))
    one = make_map(50.0, ice)
    figure = view.speed_map(one, clip=one["v"].copy(data=ice), limits=LIMITS)
    np.testing.assert_array_equal(read_dotted(figure), ice)


@pytest.mark.slow
def test_cells_that_were_not_asked_for_have_their_colour_in_the_legend():
    is_other = make_mask(20, slice(6, 14), slice(6, 14))
    mean = make_map(50.0, is_other)
    mean = mean.where(~is_other).assign(flag=(("y", "x"), (is_other * flags.NOT_ASKED).astype(np.uint16)))
    figure = view.speed_map(mean)
    (entry,) = (entry for entry in figure.legends[0].legend_handles if not_asked.LABEL in entry.get_label())
    figure.canvas.draw()
    pixels = np.asarray(figure.canvas.buffer_rgba())
    x, y = figure.axes[0].transData.transform((499_000, 5_001_000))
    np.testing.assert_allclose(pixels[-int(y), int(x)] / 255, entry.get_facecolor(), atol=0.01)


def make_stuck_map(speed, stuck):
    """One speed everywhere with a small error, and some cells that may be stuck."""
    quality = np.where(stuck, Quality.MAYBE_STUCK | Quality.MARGIN, Quality.MARGIN).astype(np.uint8)
    return make_map(speed, np.zeros_like(stuck)).assign(quality=(("y", "x"), quality, PYRAMID_VARIABLES["quality"][1]))


@pytest.mark.slow
@pytest.mark.parametrize("rows", [slice(None), slice(None, None, -1)], ids=["north first", "south first"])
def test_a_cell_that_may_be_stuck_is_not_drawn_as_known_to_be_slow(rows):
    stuck = make_mask(20, slice(3, 6), slice(8, 12))
    still = make_stuck_map(0.1, stuck).isel(y=rows)
    np.testing.assert_array_equal(read_dotted(view.speed_map(still, limits=LIMITS)), stuck)
    np.testing.assert_array_equal(layers.layer(still, limits=LIMITS).faded, stuck)
    assert not layers.layer(make_stuck_map(50.0, stuck), limits=LIMITS).faded.any()


@pytest.mark.slow
def test_a_median_of_years_is_dotted_where_most_may_be_stuck():
    masks = [make_mask(20, 3, 3), make_mask(20, 9, 9), make_mask(20, 3, 3)]
    years = xr.concat([make_stuck_map(0.1, mask) for mask in masks], "time")
    years = years.assign_coords(time=np.array(["2018-07-01", "2019-07-01", "2020-07-01"], "datetime64[ns]"))
    np.testing.assert_array_equal(layers.layer(years, limits=LIMITS).faded, masks[0])
    np.testing.assert_array_equal(layers.layer(years, when=1, limits=LIMITS).faded, masks[1])


@pytest.mark.long
def test_dots_do_not_swell_a_vector_file(tmp_path):
    view.speed_map(make_map(50.0, np.ones((90, 90), bool)), path=tmp_path / "map.svg")
    assert (tmp_path / "map.svg").read_text(encoding="utf-8").count("<") < 1000


@pytest.mark.slow
def test_a_frame_of_an_animation_has_only_its_own_dots(tmp_path):
    masks = [make_mask(20, 3, 3), make_mask(20, 9, 9)]
    cube = xr.concat([make_map(50.0, mask) for mask in masks], "time")
    cube = cube.assign_coords(time=np.array(["2018-07-01", "2019-07-01"], "datetime64[ns]"))
    figure = view.speed_animation(cube, tmp_path / "a.gif", limits=LIMITS)
    np.testing.assert_array_equal(read_dotted(figure), masks[1])


@pytest.mark.parametrize(("rows", "is_marked"), [(0, False), (8, True), (20, False)])
def test_the_map_of_a_run_dots_seasonal_cells_among_annual_ones(tmp_path, monkeypatch, rows, is_marked):
    seasonal = make_mask(20, slice(rows), slice(None))
    mean = make_map(50.0, make_mask(20, 15, 15)).assign(quality=(("y", "x"), seasonal.astype(np.uint8)))
    drawn = []
    monkeypatch.setattr(figures, "read_run_background", lambda *_, **__: (None, None))
    monkeypatch.setattr(figures, "_save_figure", lambda figure, *_, **__: drawn.append(figure))
    exhibit = figures.speed_map(tmp_path, SimpleNamespace(profile=()), mean, {}, None)
    ax, words = drawn[0].axes[0], [text.get_text() for text in drawn[0].legends[0].texts]
    assert find_dots(ax)
    assert "Dotted cells" in str(exhibit)
    assert "flow direction" in words
    assert ("seasonal mean" in "".join(words)) == ("mean of a season" in str(exhibit)) == is_marked
    np.testing.assert_array_equal(read_dotted(drawn[0]), make_mask(20, 15, 15) | (seasonal & is_marked))
    assert len(ax.images) == 1
    assert len(words) == 2


def read_coloured(figure):
    return ~np.ma.getmaskarray(next(image for image in figure.axes[0].images if image.colorbar).get_array())


@pytest.mark.slow
def test_the_image_shows_on_still_ground_and_in_gaps_but_not_on_slow_or_doubtful_ice():
    fast, doubtful, noisy_rock, slow, gap = (make_mask(20, slice(k, k + 4), slice(None)) for k in range(0, 20, 4))
    mean = make_map(np.select([fast, gap], [100, np.nan], 0.1), doubtful | noisy_rock)
    mean["still_ground"] = ("y", "x"), noisy_rock
    image = np.random.default_rng(0).random((20, 20))
    figure = view.speed_map(mean, background=image)
    np.testing.assert_array_equal(read_coloured(figure), fast | doubtful)
    np.testing.assert_array_equal(read_dotted(figure), doubtful)
    assert not any(patch.get_hatch() for patch in figure.axes[0].patches)
    outlined = view.speed_map(mean.assign(glacier=(("y", "x"), slow)), background=image)
    np.testing.assert_array_equal(read_coloured(outlined), fast | slow)
    assert "dotted" not in "".join(text.get_text() for text in outlined.legends[0].texts)
    for everything in ({"background": False}, {"background": image, "opacity": 0.7}):
        np.testing.assert_array_equal(read_coloured(view.speed_map(mean, **everything)), ~gap)
