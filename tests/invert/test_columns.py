"""Maps and series read a store in columns: the same bits as from memory, in tasks that do not grow with the record."""

import dask
import geopandas as gpd
import numpy as np
import pytest
import xarray as xr
from dask.callbacks import Callback

import ogive as og
from ogive.core import _columns
from ogive.invert import _map_tasks
from ogive.testing.velocity_cubes import velocity_cube

pytestmark = pytest.mark.slow

N_PAIRS = 70


@pytest.fixture(scope="module")
def stored(tmp_path_factory):
    """One tile of 3 x 2 columns. Only the first two have vectors."""
    cube = velocity_cube("100")[0].isel(mid_date=slice(N_PAIRS))
    pairs = cube.isel(y=np.arange(96) % 12, x=np.arange(64) % 12)
    for name in ("y", "x"):
        first, second = cube[name].values[:2]
        pairs[name] = name, first + (second - first) * np.arange(pairs.sizes[name]), cube[name].attrs
    is_ice = xr.zeros_like(pairs["vx"][0], bool).reset_coords(drop=True)
    is_ice[5:10, 27:37] = True
    pairs = pairs.assign(vx=pairs["vx"].where(is_ice), vy=pairs["vy"].where(is_ice))
    path = tmp_path_factory.mktemp("columns") / "pairs.zarr"
    return og.open_velocity(og.write(pairs.chunk(mid_date=32), path, progress=False))


@pytest.mark.parametrize(
    ("most_vectors", "n_columns", "threads"), [(_columns.MAX_VECTORS, 6, 2), (N_PAIRS * 16**2, 24, 1)]
)
def test_any_columns_give_the_bits_of_memory(stored, monkeypatch, most_vectors, n_columns, threads):
    loaded = stored.compute()
    mean = og.mean_map(loaded)
    series = og.invert(loaded, mean=mean)
    monkeypatch.setattr(_columns, "MAX_VECTORS", most_vectors)
    with dask.config.set(num_workers=threads):
        xr.testing.assert_equal(og.mean_map(stored), mean)
        lazy = og.invert(stored, mean=mean)
        assert lazy["vx"].data.npartitions == n_columns
        xr.testing.assert_equal(lazy.compute(), series)
    assert series["vx"].notnull().any()


def test_the_map_fits_only_columns_with_vectors(stored, monkeypatch):
    shapes, fit_block = [], _map_tasks._fit_block

    def watched(priors, vx, *arrays, **options):
        shapes.append((vx.shape, bool(np.isfinite(vx).any())))
        return fit_block(priors, vx, *arrays, **options)

    monkeypatch.setattr(_map_tasks, "_fit_block", watched)
    og.mean_map(stored)
    assert set(shapes) == {((N_PAIRS, 32, 32), True)}


def test_a_selection_keeps_its_values(stored):
    for part in (stored.isel(mid_date=slice(3, 60), x=slice(20, 50)), stored.assign(vx=2 * stored["vx"])):
        xr.testing.assert_identical(_columns.read_in_columns(part), part)
        xr.testing.assert_equal(og.mean_map(part), og.mean_map(part.compute()))


def test_the_mean_of_an_area_takes_no_task_for_each_column_of_a_series(stored, tmp_path):
    series = og.open_velocity(og.write(og.invert(stored), tmp_path / "series.zarr", progress=False))
    area = gpd.GeoSeries([og.grid.geobox_of(series).extent.geom], crs=str(og.grid.geobox_of(series).crs))
    keys = []
    with Callback(pretask=lambda key, *_: keys.append(key)):
        table = og.areas.table(series, area, min_cover=0)
    assert 0 < len(keys) <= 2 * len(series.data_vars)
    assert table.equals(og.areas.table(series.compute(), area, min_cover=0))
    assert table["v"].notna().any()
