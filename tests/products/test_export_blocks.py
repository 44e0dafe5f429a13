"""A single map is exported block by block, with the values of the whole map."""

import os
from concurrent.futures import ThreadPoolExecutor

import geopandas as gpd
import numpy as np
import pandas as pd
import pyogrio
import pytest
import rasterio
import shapely
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

from ogive import export, masks
from ogive.core import grid
from ogive.core._velocity import median_map
from ogive.errors import MaskError
from ogive.products import _layers
from support import long

BOX = GeoBox((33, 50), Affine(80, 0, 500_000, 0, -80, 5_200_000), "EPSG:32632")
ICE = gpd.GeoSeries([shapely.Point(501_500, 5_198_400).buffer(1200)], crs=32632)


@pytest.fixture
def series(monkeypatch):
    """Three years with gaps, in 3 x 4 blocks, of which the last row is one cell high."""
    monkeypatch.setattr(_layers, "_BLOCK_CELLS", 16)
    random, edges = np.random.default_rng(0), np.arange("2020", "2024", dtype="M8[Y]").astype("M8[ns]")
    vx = (random.normal(100, 5, (3, 33, 50)) * np.array([1, 1.5, 2])[:, None, None]).astype("f4")
    vx[random.random(vx.shape) < 0.3] = np.nan
    maps = {name: (("time", "y", "x"), vx * k, {"units": "meter/year"}) for name, k in (("vx", 1), ("vy", 2))}
    dates = {"time": edges[:-1] + np.diff(edges) / 2, "time_bnds": (("time", "bnds"), np.c_[edges[:-1], edges[1:]])}
    return xr.Dataset(maps, dates | grid.georeference(BOX)).chunk(y=20, x=25)


@pytest.mark.slow
@pytest.mark.parametrize(("when", "sample"), [(1, 2**21), (None, 2**21), (None, 200)])
def test_a_geotiff_has_the_bits_of_the_whole_map(series, tmp_path, monkeypatch, when, sample):
    monkeypatch.setattr(median_map, "_MAX_SAMPLE_CELLS", sample)
    whole = export.map_at(series, ["v", "vx"], when=when).to_array().values
    path = export.to_geotiff(series, tmp_path / "a.tif", variable=["v", "vx"], when=when, clip=ICE)
    with rasterio.open(path) as file:
        np.testing.assert_array_equal(file.read(), np.where(masks.outlines(ICE, BOX), whole, np.nan))
        assert file.tags(ns="IMAGE_STRUCTURE")["LAYOUT"] == "COG"
    assert np.nanmedian(whole[1]) == pytest.approx(150, rel=0.01)
    assert list(tmp_path.iterdir()) == [path]


@pytest.mark.slow
@pytest.mark.parametrize("all_dates", [False, *long(True)])
def test_points_keep_their_spacing_across_blocks(series, tmp_path, monkeypatch, all_dates):
    def write(name):
        path = export.to_geopackage(series, tmp_path / name, spacing=240, clip=ICE, all_dates=all_dates)
        return pyogrio.read_dataframe(path).sort_values(["first_date", "y", "x"], ignore_index=True)

    in_blocks = write("blocks.gpkg")
    monkeypatch.setattr(_layers, "_BLOCK_CELLS", 64)
    pd.testing.assert_frame_equal(in_blocks, write("whole.gpkg"))
    assert set(np.diff(np.unique(in_blocks["x"]))) == {240}


def test_the_first_block_is_ready_before_the_others_are_read(series):
    read = []
    logged = series["vx"].data.map_blocks(lambda x, block_id=None: read.append(block_id) or x, meta=np.empty(0, "f4"))
    next(_layers.read_maps(series.assign(vx=series["vx"].copy(data=logged)), ["v"], 0, ICE))
    assert read == [(0, 0, 0)]


def test_outlines_beside_the_map_are_refused(series, tmp_path):
    with pytest.raises(MaskError):
        export.to_geotiff(series, tmp_path / "a.tif", clip=ICE.translate(50_000))
    assert not list(tmp_path.iterdir())


@pytest.mark.slow
@pytest.mark.skipif(os.name == "nt", reason="Windows has no named pipes in folders")
def test_a_pipe_gets_the_file(series, tmp_path):
    os.mkfifo(pipe := tmp_path / "pipe.tif")
    with ThreadPoolExecutor() as pool:
        content = pool.submit(pipe.read_bytes)
        export.to_geotiff(series, pipe, when=0, overwrite=True)
    assert content.result() == export.to_geotiff(series, tmp_path / "a.tif", when=0).read_bytes()
