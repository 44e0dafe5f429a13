"""Tiles in `fuse` and `mosaic`: no ground is lost in silence, and a cell counts each pair of acquisitions once."""

import json
import pickle

import dask
import numpy as np
import pyproj
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import flags
from ogive.core import grid
from ogive.errors import GridError, ParameterError
from support.velocities import coordinates

DIMS = ("mid_date", "y", "x")


def box_at(column, width=10, row=0, height=21):
    return GeoBox((height, width), Affine(100, 0, 730_000 + 100 * column, 0, -100, 5_100_000 - 100 * row), "EPSG:32631")


def tile(box, speed, *, seconds=0, satellite="2A", history=None, **labels):
    """Three pairs of one speed; `labels` are coordinates of the pairs."""
    first = np.datetime64("2022-07-01T10:00", "ns") + np.array([0, 0, 10], "m8[D]") + np.timedelta64(seconds, "s")
    second = first + np.array([10, 30, 20], "m8[D]")
    vx = np.full((3, *box.shape), speed, np.float32)
    maps = {"vx": (DIMS, vx), "vy": (DIMS, 0 * vx), "flag": (DIMS, np.zeros(vx.shape, np.uint16))}
    errors = dict.fromkeys(("vx_error", "vy_error"), ("mid_date", np.ones(3, np.float32)))
    labels = {"satellite_img1": satellite, "satellite_img2": satellite, **labels}
    coords = coordinates(first, second, box) | {n: ("mid_date", np.full(3, v, object)) for n, v in labels.items()}
    return xr.Dataset(maps | errors, coords, {"provenance": json.dumps(history or {})})


def counts(velocity):
    return np.unique(og.mosaic(velocity)["count"]).tolist()


def spoil(velocity, at, reason=flags.LOW_CORRELATION):
    velocity["vx"][at], velocity["vy"][at], velocity["flag"][at] = np.nan, np.nan, reason


@pytest.mark.slow
def test_neighbouring_tiles_extend_the_grid_and_keep_their_flags(caplog):
    east, west = tile(box_at(0), 10), tile(box_at(-12, row=-2), 20)
    spoil(east, (0, 0, 0))
    both = og.fuse([east, west])
    assert grid.geobox_of(both) == box_at(-12, 22, -2, 23)
    assert int(both["vx"].count()) == int(east["vx"].count()) + int(west["vx"].count())
    assert both["flag"].values[0, 2, 11:14].tolist() == [flags.OUTSIDE, flags.LOW_CORRELATION, 0]
    assert both["flag"].dtype == np.uint16
    assert not caplog.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("other", "lost"),
    [
        (tile(box_at(5), 20, source="ITS_LIVE"), "50 %"),
        (tile(box_at(-10, 40), 20), "75 %"),
        (tile(box_at(5), 20, satellite=""), "50 %"),
        (tile(box_at(500), 20), "all"),
    ],
    ids=["another producer", "holds the first", "no satellite", "far away"],
)
def test_other_sources_are_cut_with_a_warning_whose_fixes_work(other, lost, caplog):
    own = tile(box_at(0), 10)
    assert grid.geobox_of(og.fuse([own, other])) == box_at(0)
    assert f'left out: {lost} of velocities[1]. Fix: like="all"' in caplog.text
    caplog.clear()
    assert int(og.fuse([own, other], like="all", names=["a", "b"])["vx"].count()) == own["vx"].size + other["vx"].size
    assert not caplog.text
    og.fuse([own, other], like=own)
    assert ("all of velocities[1]" in caplog.text) == bool(caplog.text) == (lost == "all")


def test_a_rim_of_less_than_a_cell_is_no_loss(caplog):
    assert grid.geobox_of(og.fuse([tile(box_at(0), 10), tile(box_at(0.5), 10, source="other")])) == box_at(0)
    assert not caplog.text


@pytest.mark.slow
def test_grids_that_make_no_sense(caplog):
    own = tile(box_at(0), 10)
    with pytest.raises(ParameterError, match=r'like: .*"all".*union'):
        og.fuse([own], like="union")
    with pytest.raises(GridError, match=r"at most .* cells .*10,021 x 10,010"):
        og.fuse([own, tile(box_at(10_000, row=10_000), 10)], like="all")
    assert og.regrid(own, box_at(5), when=0)["vx"].notnull().any()
    assert not caplog.text
    assert og.regrid(own, box_at(10))["vx"].isnull().all()
    assert "wholly outside the grid" in caplog.text


@pytest.mark.slow
def test_a_cell_takes_the_copy_farthest_from_its_edge_or_the_one_with_a_vector():
    west, east = tile(box_at(0), 10), tile(box_at(4), 20, seconds=200)
    spoil(west, (0, 10, 4))
    spoil(west, (1, 10, 5))
    spoil(east, (1, 10, 1), flags.AMBIGUOUS)
    both = og.fuse([west, east]).compute()
    row = both.isel(y=10)
    assert row["vx"][[2, 5]].sum("mid_date").values.tolist() == [10] * 7 + [20] * 7
    assert row["vx"].values[3, 4] == 20
    # A pair that failed twice has failed once.
    assert row["flag"].values[[1, 4], 5].tolist() == [flags.LOW_CORRELATION, flags.NO_DATA]
    np.testing.assert_array_equal(flags.invalid(both["flag"]), both["v"].isnull())
    assert (both["vx"].dtype, both["flag"].dtype) == (np.float32, np.uint16)
    assert og.mosaic(both)["count"].values[10].tolist() == [3] * 5 + [2] + [3] * 8
    xr.testing.assert_equal(*(og.mosaic(one, "mean")["vx"][10] for one in (og.fuse([east, west]), both)))


@pytest.mark.slow
def test_copies_in_two_zones_count_once_for_any_chunks(tmp_path):
    x, y = pyproj.Transformer.from_crs(32631, 32632, always_xy=True).transform(730_500, 5_100_000)
    zone = GeoBox((21, 10), Affine(100, 0, round(x), 0, -100, round(y)), "EPSG:32632")
    tiles = [tile(box_at(0), 10), tile(zone, 20, seconds=15), tile(box_at(2, row=5), 30, seconds=-4)]
    with dask.config.set(scheduler=lambda *_, **__: pytest.fail("computed")):
        lazy = og.fuse([one.chunk(mid_date=2, y=12, x=7).assign_coords(one.coords) for one in tiles])
    whole = og.fuse(tiles).compute()
    xr.testing.assert_identical(pickle.loads(pickle.dumps(lazy)).compute(), whole)
    stored = og.open_velocity(og.write(lazy, tmp_path / "tiles.zarr", progress=False))
    np.testing.assert_array_equal(stored["vx"], whole["vx"])
    assert np.unique(whole["vx"].count("mid_date")).tolist() == [0, 3]
    assert set(np.unique(og.mosaic(whole)["v"].fillna(0).round())) == {0, 10, 20, 30}
    assert int(og.invert(whole, every="10D")["n_pairs"].max()) == 3


RUN = {"kernel": {"enhance": "sobel_x"}, "items": ["a", "b"], "cube": {"band_of_sentinel-2": "nir"}}
IDS = {"satellite": "", "image_id1": "a", "image_id2": "b"}
LANDSAT = {"satellite": "8", "orbit_img1": "195028"}
PLEIADES = {"satellite": "1A", "mission_img1": "PH", "mission_img2": "PH"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "second", "count"),
    [
        (LANDSAT, LANDSAT | {"orbit_img1": "195029", "seconds": 24}, 3),
        (LANDSAT, LANDSAT | {"orbit_img1": "211028"}, 6),
        ({}, {"seconds": 6000}, 6),
        ({}, {"satellite": "2B"}, 6),
        ({}, {"source": "ITS_LIVE"}, 6),
        (PLEIADES, PLEIADES | {"seconds": 20}, 6),
        ({"satellite": ""}, {"satellite": ""}, 6),
        (IDS, IDS, 3),
        (IDS, IDS | {"image_id2": "c"}, 6),
        ({"history": RUN}, {"history": RUN}, 3),
        ({"history": RUN}, {"history": RUN | {"kernel": {"enhance": "sobel_y"}}}, 6),
        ({"history": RUN}, {"history": RUN | {"cube": {"band_of_sentinel-2": "red"}}}, 6),
        ({"history": RUN}, {"history": {"kernel": {"chip": 48}, "items": ["c", "d"]}}, 3),
    ],
)
def test_only_copies_are_dropped(first, second, count):
    both = og.fuse([tile(box_at(0), 10, **first), tile(box_at(0), 20, **second)]).compute()
    assert counts(both) == np.unique(both["vx"].count("mid_date")).tolist() == [count]


@pytest.mark.slow
def test_names_tell_measurements_apart_and_neighbouring_runs_are_copies():
    own, other = tile(box_at(0), 10, history=RUN), RUN | {"kernel": {"chip": 48}}
    assert counts(og.fuse([own, own], names=["a", "b"])) == [6]
    assert counts(og.fuse([own, own], names=["a", "a"])) == [3]
    assert counts(og.fuse([own, tile(box_at(5), 20, history=other)])) == [3]
    assert counts(og.fuse([og.fuse([own, tile(box_at(0), 20, history=other)])])) == [6]


@pytest.mark.slow
@pytest.mark.parametrize("method", ["mean", "median", "weighted"])
def test_a_mosaic_counts_a_pair_that_was_concatenated_twice_once(method):
    own, copy = tile(box_at(0), 10), tile(box_at(0), 40, seconds=3).isel(mid_date=[0, 0, 1])
    spoil(own, (0, 0, 0))
    twice = xr.concat([own, copy], "mid_date")
    mosaic = og.mosaic(twice, method)
    assert counts(twice) == [3]
    assert mosaic["vx"].values[0, :2].tolist() == [10 if method == "median" else 20, 10]
    xr.testing.assert_identical(og.mosaic(twice.chunk(mid_date=2, y=8, x=7), method).compute(), mosaic)
