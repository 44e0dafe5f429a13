"""Colours and arrows follow significant speeds; noise is dotted, and ground that is known to be still is not."""

import numpy as np
import pytest
import xarray as xr
from affine import Affine
from matplotlib.quiver import Quiver
from odc.geo.geobox import GeoBox

from ogive import view
from ogive.core import grid
from ogive.run.region._maps import RangeMap, draw_speed
from ogive.view import layers
from ogive.view._significance import UNCERTAIN, read_errors
from support.dots import read_dotted

BOX = GeoBox((40, 60), Affine(100, 0, 498_000, 0, -100, 5_002_000), "EPSG:32632")
BASIN, ROCK, TONGUE = np.s_[:20], np.s_[20:30], np.s_[30:]
START = np.datetime64("2018-01-01", "ns")


def make_map(seed=0):
    """Half is a basin of pure noise; below it lie rock and a tongue of 5 to 25 m/yr, both known to 0.5 m/yr."""
    error = np.full(BOX.shape, 0.5, np.float32)
    error[BASIN] = 150
    vx, vy = error * np.random.default_rng(seed).normal(size=(2, *BOX.shape)).astype(np.float32)
    vx[TONGUE] += np.linspace(5, 25, 60)
    fields = {"vx": vx, "vy": vy, "v": np.hypot(vx, vy), "flag": np.zeros(BOX.shape, np.uint16)}
    fields |= dict.fromkeys(("vx_error", "vy_error", "v_error"), error)
    return xr.Dataset({name: (("y", "x"), values) for name, values in fields.items()}, grid.georeference(BOX))


def make_cube(time, count=3):
    """Years of such maps, as windows or as pairs that follow each other."""
    edges = START + np.arange(count + 1) * np.timedelta64(365, "D")
    cube = xr.concat([make_map(k) for k in range(count)], time).assign_coords({time: edges[:-1] + np.diff(edges) / 2})
    if time == "time":
        return cube.assign_coords(time_bnds=((time, "bnds"), np.c_[edges[:-1], edges[1:]]))
    return cube.assign(acquisition_date_img1=(time, edges[:-1]), acquisition_date_img2=(time, edges[1:]))


def read_figure(figure):
    """The end of the colours, the dotted cells, and the words of the legend."""
    images = figure.axes[0].images
    top = next(image for image in images if image.colorbar).norm.vmax
    return top, read_dotted(figure), " ".join(t.get_text() for t in figure.legends[0].texts)


def assert_shows_the_glacier(top, dotted, words):
    assert top == 30
    assert dotted[BASIN].mean() > 0.99
    assert not dotted[20:].any()
    assert UNCERTAIN in words


@pytest.mark.slow
@pytest.mark.parametrize("time", [None, "time", "mid_date"])
def test_noise_is_dotted_and_the_tongue_has_colours_and_arrows(time):
    figure = view.speed_map(make_cube(time).chunk(y=25) if time else make_map())
    assert_shows_the_glacier(*read_figure(figure))
    (arrows,) = figure.axes[0].findobj(Quiver)
    assert (arrows.Y < 4_999_000).sum() == 5 * 30
    assert arrows.Y.max() < 4_999_200  # none in the basin, and none on rock but at the margin


def test_layers_and_the_map_of_a_region_follow_the_same_rule():
    one = make_map()
    shown = layers.layer(one)
    assert_shows_the_glacier(shown.norm.vmax, shown.faded, shown.gaps()[-1][1])
    assert shown.text_at(499_000, 5_001_900).endswith("not significant")
    region = RangeMap(
        BOX, 0, one["v"].values, np.zeros(BOX.shape, np.int8), np.array([], object), one["v_error"].values
    )
    assert_shows_the_glacier(*read_figure(draw_speed(region, "", "")))


@pytest.mark.long
def test_an_animation_follows_the_same_rule(tmp_path):
    cube = make_cube("time", 2)
    for name in ("vx", "vy", "v"):
        cube[name][-1, ROCK, :10] = np.nan
    top, dotted, words = read_figure(view.speed_animation(cube, tmp_path / "a.gif"))
    assert_shows_the_glacier(top, dotted, words)
    assert "no valid velocity" in words


@pytest.mark.parametrize("errors", [None, np.nan, 0.0])
def test_without_errors_nothing_is_dotted(errors):
    one = make_map()[["vx", "vy"]]
    shown = layers.layer(one if errors is None else one.assign(v_error=xr.full_like(one["vx"], errors)))
    assert (shown.norm.vmax, shown.faded) == (400, None)


def test_where_nothing_moves_rock_looks_still_and_noise_is_dotted():
    rock, basin = (layers.layer(make_map().isel(y=rows)) for rows in (ROCK, BASIN))
    assert (rock.norm.vmax, rock.faded.any()) == (10, False)
    assert basin.faded.mean() > 0.99


def test_a_tongue_below_an_icefall_keeps_its_colours():
    one = make_map()
    one["vx"][30:, -6:] = 300
    assert layers.layer(one).norm(15.0) > 0.25


def test_a_narrow_glacier_between_still_rock_sets_the_colours():
    rock = make_map().isel(y=ROCK)
    rock["vx"][5] += 55
    assert layers.layer(rock).norm.vmax == 60


@pytest.mark.parametrize("time", ["time", "mid_date"])
def test_the_error_of_a_median_is_its_scatter(time):
    cube = make_cube(time, 25).isel(y=BASIN)
    assert read_errors(cube, None) == pytest.approx(float(cube["vx"].median(time).std()), rel=0.1)


def test_a_map_without_dates_has_the_period_of_its_attributes():
    one = make_map().assign_attrs(time_coverage_start="2015-08-02", time_coverage_end="2018-09-30T10:20:00Z")
    profile = view.speed_profile(one, [(498_500, 4_998_500), (503_000, 4_998_500)])
    assert profile.axes[0].get_title() == view.speed_map(one).axes[0].get_title() == "2015-08-02 to 2018-09-30"
    np.testing.assert_allclose(profile.table["v_error"], 0.5)
