"""Places in all their forms, tables of many outlines, their files, and how a lazy store is read for them."""

import json
from collections import Counter

import dask
import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely
import xarray as xr

import ogive as og
from ogive.areas._average import AT_ONCE
from ogive.areas._footprint import footprint
from ogive.areas._gather import gather
from ogive.areas._write import TABLE_SUFFIXES
from ogive.errors import MaskError, ParameterError, StoreError
from ogive.testing.velocity_cubes import velocity_cube
from support.areas import COLUMNS, GRID, ROWS, at, box, series

DATA = series(20.0 + 10.0 * COLUMNS, windows=12)
SQUARE = shapely.box(*box(4, 4, 12, 12))


@pytest.mark.slow
def test_a_place_may_come_in_any_form(tmp_path):
    frame = gpd.GeoDataFrame(geometry=[SQUARE], crs=GRID.crs.to_wkt())
    degrees = frame.to_crs(4326)
    degrees.to_file(tmp_path / "a.gpkg")
    frame.to_file(tmp_path / "a.shp")
    shape = degrees.geometry[0]
    forms = [frame, degrees.geometry, tmp_path / "a.gpkg", str(tmp_path / "a.shp"), SQUARE, shape, [SQUARE]]
    forms += [SQUARE.bounds, list(shape.exterior.coords), np.array(SQUARE.exterior.coords), SQUARE.exterior]
    forms += [shape.__geo_interface__, degrees.to_json(), json.loads(degrees.to_json()), shapely.force_3d(SQUARE)]
    means = og.areas.mean(DATA, dict(enumerate(forms)))
    np.testing.assert_allclose(means["v"], np.full((len(forms), 12), 95.0), rtol=1e-5)
    assert og.areas.mean(DATA, frame.to_crs(3035).geometry[0], crs=3035)["v"][0, 0] == pytest.approx(95)
    with pytest.raises(MaskError, match="no coordinate system"):
        og.areas.mean(DATA, gpd.GeoSeries([SQUARE]))
    line = og.flowline(DATA, *at(10.5, 10.5), upstream=0, downstream=1000)
    assert og.areas.mean(DATA, line)["v"][0, 0] == pytest.approx(170)


def test_names_come_from_the_column_that_distinguishes_the_places():
    frame = gpd.GeoDataFrame({"Name": ["Aar", None], "id": ["007", "008"]}, geometry=[SQUARE] * 2, crs=32632)
    assert og.areas.read_places(frame)["name"].tolist() == ["007", "008"]
    assert og.areas.read_places(frame, names="Name")["name"].tolist() == ["Aar", "2"]
    assert og.areas.read_places(frame.assign(RGIId=["a", "b"]))["name"].tolist() == ["a", "b"]
    assert og.areas.read_places({"x": frame.geometry})["name"].tolist() == ["x: 1", "x: 2"]


def awkward():
    shapes = {
        "=1+1": SQUARE,
        "Mýrdalsjökull, overlapping": shapely.box(*box(8, 4, 16, 12)),
        "0012": shapely.box(*box(3.1, 3.1, 3.2, 3.2)),
        "bow tie": shapely.Polygon([at(4, 4), at(12, 12), at(12, 4), at(4, 12)]),
        "half out": shapely.box(*box(-2, 0, 4, 4)),
        "mostly out": shapely.box(*box(-8, 0, 4, 4)),
        "touching": shapely.box(*box(-8, 0, 0, 4)),
        "far": shapely.box(*box(100, 0, 104, 4)),
        "none": None,
        "point": shapely.Point(at(1, 1)),
        "gate": shapely.LineString([at(5.5, 9), at(5.5, 1)]),
    }
    return gpd.GeoDataFrame({"name": list(shapes)}, geometry=list(shapes.values()), crs=32632)


@pytest.mark.slow
def test_every_outline_gets_a_sensible_row():
    rows = og.areas.table(DATA, awkward(), every="year")
    assert rows["name"].tolist() == awkward()["name"].tolist()
    np.testing.assert_allclose(rows["v"], [95, 135, 50, 95, 35, *[np.nan] * 5, 70], rtol=1e-5)
    np.testing.assert_allclose(rows["cover"], [1, 1, 1, 1, 2 / 3, 1 / 3, 0, 0, 0, 0, 1], atol=1e-4)
    assert rows["note"].tolist() == [
        *["", "", "smaller than a cell", "geometry repaired", "partly outside the grid"],
        *["partly outside the grid; too little cover", "outside the grid", "outside the grid"],
        *["no geometry", "no geometry", ""],
    ]
    assert rows["v_normal"].notnull().tolist() == [False] * 10 + [True]
    assert (rows["start"] == "2021-01-01").all()
    assert len(og.areas.table(DATA, awkward())) == 11 * 12


@pytest.mark.slow
@pytest.mark.parametrize("suffix", TABLE_SUFFIXES)
def test_tables_come_back_from_their_files(tmp_path, suffix):
    rows = og.areas.table(DATA.drop_attrs(deep=False), awkward(), every="year")
    path = og.areas.write_table(rows, tmp_path / f"glaciers{suffix}")
    back = {".csv": pd.read_csv, ".gpkg": gpd.read_file, ".parquet": gpd.read_parquet}[suffix](path)
    assert back["name"].tolist() == ["'=1+1" if suffix == ".csv" else "=1+1", *rows["name"][1:]]
    np.testing.assert_allclose(back["v_error"], rows["v_error"], rtol=1e-6)
    assert (pd.to_datetime(back["end"]) == rows["end"]).all()
    assert "cautious" in back["error_note"][0]
    if suffix != ".csv":
        assert back.crs == rows.crs
        assert back.geometry[0].equals(SQUARE)
    with pytest.raises(StoreError, match="must not exist"):
        og.areas.write_table(rows, path, overwrite=False)
    og.areas.write_table(rows[:2], path)
    assert list(tmp_path.iterdir()) == [path]


def test_a_failed_write_leaves_the_old_file(tmp_path):
    class Unprintable:
        def __str__(self):
            raise OSError("no room")

    rows, path = og.areas.table(DATA, SQUARE), tmp_path / "a.csv"
    path.write_text("old")
    with pytest.raises(StoreError, match="cannot be written"):
        og.areas.write_table(rows.assign(extra=Unprintable()), path, overwrite=True)
    with pytest.raises(ParameterError, match="must end in"):
        og.areas.write_table(rows, tmp_path / "a.xlsx")
    assert (list(tmp_path.iterdir()), path.read_text()) == ([path], "old")


def counted(dataset, chunks):
    """The same, lazy, with a count of how often each chunk is computed."""
    reads, lazy = Counter(), dataset.chunk(chunks)

    def read(block, label, block_id=None):
        reads[label, block_id] += 1
        return block

    for name in dataset.data_vars:
        lazy[name] = lazy[name].copy(data=lazy[name].data.map_blocks(read, name, meta=lazy[name].data._meta))
    return lazy, reads


def large(windows, side):
    rng = np.random.default_rng(0)
    values = (100 + rng.standard_normal((2, windows, side, side), np.float32)).round(2)
    values[0, rng.random(values[0].shape, np.float32) < 0.1] = np.nan
    coords = dict(series(1.0, windows=windows).drop_vars(["y", "x"]).coords) | og.grid.coordinates(
        GRID.crop((side, side))
    )
    layers = {
        "vx": values[0],
        "vy": values[1],
        "vx_error": np.ones_like(values[0]),
        "vy_error": np.ones_like(values[0]),
    }
    return xr.Dataset({name: (("time", "y", "x"), layer) for name, layer in layers.items()}, coords, DATA.attrs)


@pytest.mark.long
def test_each_chunk_is_read_once_and_only_under_the_outlines_whatever_the_chunks():
    data, rng = large(4, 600), np.random.default_rng(1)
    shapes = [shapely.Point(at(*rng.uniform(20, 370, 2))).buffer(rng.uniform(50, 1500)) for _ in range(20)]
    shapes += [shapely.Point(at(200, 200)).buffer(9000)]
    periods = {"before": ("2021-01", "2021-03"), "after": ("2021-03", "2021-05")}
    for function, options, chunks in (
        (og.areas.table, {}, {"time": 1, "y": 200, "x": 200}),
        (og.areas.change_table, periods, {"time": 3, "y": 100, "x": 130}),
    ):
        expected = function(data, shapes, **options)
        assert expected.drop(columns="geometry").notnull().all(axis=None)
        lazy, reads = counted(data, chunks)
        with dask.config.set(scheduler="synchronous"):
            pd.testing.assert_frame_equal(function(lazy, shapes, **options), expected, check_exact=True)
        assert set(reads.values()) == {1}
        assert len(reads) < 0.5 * 4 * lazy["vx"].data.npartitions


@pytest.mark.slow
def test_a_place_too_large_to_be_worked_on_at_once_has_the_same_mean():
    data = large(12, 160)
    assert data["vx"].size > AT_ONCE > data["vx"][:6].size
    whole, half = (og.areas.mean(part, box(0, 0, 160, 160)) for part in (data, data.isel(time=slice(6))))
    np.testing.assert_allclose(whole["v"][:, :6], half["v"], rtol=1e-4)
    np.testing.assert_allclose(whole["v_error"][:, :6], half["v_error"], rtol=0.3)
    year = og.areas.mean(data, box(0, 0, 160, 160), every="year")
    assert year["v"].item() == pytest.approx(whole["v"].mean().item(), rel=1e-4)


def test_places_beyond_the_memory_wait_in_a_file(monkeypatch):
    layer = xr.Variable(("time", "y", "x"), np.stack([ROWS, COLUMNS])).chunk(8)
    cells = [footprint(shapely.box(*box(k, k, 20, 20)), GRID) for k in range(3)]
    # Within one tile, each is handed on before the next is begun.
    assert not any(isinstance(block, np.memmap) for _, block in gather([layer], cells, in_memory=4000))
    monkeypatch.setattr("ogive.areas._gather.TILE", 8)
    blocks = dict(gather([layer], cells, in_memory=4000))
    assert [isinstance(blocks[k], np.memmap) for k in range(3)] == [False, True, True]
    for k, block in blocks.items():
        np.testing.assert_array_equal(block[0], [cells[k].rows, cells[k].columns])


@pytest.mark.slow
def test_a_written_store_gives_the_table_of_its_pairs(tmp_path):
    velocity, _ = velocity_cube("100")
    og.write(velocity.chunk({"mid_date": 50}), tmp_path / "v.zarr", progress=False)
    outline = og.grid.geobox_of(velocity)[2:9, 3:11].extent.geom
    stored, direct = (og.areas.table(v, outline) for v in (og.open_velocity(tmp_path / "v.zarr"), velocity))
    assert stored["v"].notnull().all()
    pd.testing.assert_frame_equal(stored, direct)
