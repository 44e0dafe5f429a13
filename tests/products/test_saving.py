"""Saving twice is safe, and a copy says what its numbers mean."""

import numpy as np
import pandas as pd
import pyogrio
import pytest
import rasterio
import xarray as xr
from matplotlib.figure import Figure

import ogive as og
from ogive.core import _files
from ogive.core._runtime import caches
from ogive.errors import StoreError
from ogive.testing.velocity_cubes import velocity_cube
from ogive.view import style
from support import long


@pytest.fixture(autouse=True)
def own_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


@pytest.fixture(scope="module")
def pairs():
    return velocity_cube("100")[0].isel(mid_date=slice(4)).compute().assign_attrs(lengths="ground")


def with_speed(pairs, speed):
    values = {"vx": speed, "vy": 0, "v": speed}
    return pairs.assign({name: pairs[name].copy(data=0 * pairs[name].values + v) for name, v in values.items()})


@pytest.mark.slow
def test_a_new_map_has_no_old_overviews_or_statistics(pairs, tmp_path):
    path = og.export.to_geotiff(with_speed(pairs, 100), tmp_path / "v.tif", cog=False)
    with rasterio.Env(TIFF_USE_OVR=True), rasterio.open(path, "r+") as file:
        file.build_overviews([2])
    for name in ("v.tif.aux.xml", "v.qml"):
        (tmp_path / name).write_text("<PAMDataset/>")
    with rasterio.open(og.export.to_geotiff(with_speed(pairs, 400), path, cog=False, overwrite=True)) as file:
        assert np.nanmean(file.read(1, out_shape=(3, 3))) == 400
    assert {file.name for file in tmp_path.glob("v*")} == {"v.tif", "v.qml"}


def test_a_failed_replacement_keeps_the_overviews(tmp_path):
    (tmp_path / "v.tif").mkdir()
    (tmp_path / "v.tif.ovr").write_text("old")
    with pytest.raises(StoreError, match="is a folder"):
        _files.write_file(tmp_path / "v.tif", "new")
    assert (tmp_path / "v.tif.ovr").read_text() == "old"


@pytest.mark.parametrize("name", ["a.png", "a.tif"])
def test_a_figure_is_saved_twice(tmp_path, name):
    contents = set()
    for text in ("ice", "rock"):
        (figure := style.new_figure(1, 1)).text(0.5, 0.5, text)
        style.save(figure, tmp_path / name)
        contents.add((tmp_path / name).read_bytes())
    assert len(contents) == 2


@pytest.mark.slow
def test_inputs_stores_and_edited_exports_stay(pairs, tmp_path):
    (scene := tmp_path / "scene.tif").write_text("pixels")
    table = og.export.to_points(pairs, tmp_path / "a.csv")
    table.write_text(table.read_text() + "my remark")
    cube = og.export.to_netcdf(pairs, tmp_path / "a.nc")
    og.write(pairs.chunk(), tmp_path / "a.zarr", progress=False)
    before = {file: file.read_bytes() for file in tmp_path.rglob("*") if file.is_file()}
    for save in (
        lambda: og.export.to_geotiff(pairs, scene),
        lambda: og.view.speed_map(pairs, path=scene),
        lambda: og.export.to_points(pairs, table),
        lambda: og.export.to_netcdf(og.open_velocity(cube).isel(mid_date=[0]), cube),
        lambda: og.export.to_itslive(pairs, tmp_path / "a.zarr"),
    ):
        with pytest.raises(StoreError, match="must not exist yet"):
            save()
    assert all(file.read_bytes() == content for file, content in before.items())


def test_without_a_cache_an_export_may_be_replaced_only_while_the_process_lasts(pairs, tmp_path):
    (tmp_path / "cache").write_text("no folder")
    path = og.export.to_geotiff(pairs, tmp_path / "a.tif")
    og.export.to_geotiff(pairs, path)
    caches._make_temporary.cache_clear()
    with pytest.raises(StoreError, match="overwrite=True"):
        og.export.to_geotiff(pairs, path)


@pytest.mark.slow
@pytest.mark.parametrize(("speed", "is_lost"), [(0.4, True), (0, False), (40.4, False)])
def test_rounding_to_zero_is_announced(pairs, tmp_path, caplog, speed, is_lost):
    og.export.to_itslive(with_speed(pairs, speed), tmp_path / "a.zarr")
    assert ("rounds to whole m/yr" in caplog.text) == is_lost


@pytest.mark.slow
@pytest.mark.parametrize("lengths", ["map", *long("ground")])
def test_every_export_keeps_its_lengths(pairs, tmp_path, lengths):
    data = pairs.assign_attrs(lengths=lengths)
    for write, name in (("to_netcdf", "a.nc"), ("to_ticoi", "b.nc"), ("to_itslive", "c.zarr")):
        with xr.open_dataset(getattr(og.export, write)(data, tmp_path / name)) as file:
            assert file.attrs["lengths"] == lengths
    with rasterio.open(og.export.to_geotiff(data, tmp_path / "a.tif")) as file:
        assert file.tags()["lengths"] == lengths
    assert pyogrio.read_info(og.export.to_geopackage(data, tmp_path / "a.gpkg"))["layer_metadata"]["lengths"] == lengths


@pytest.mark.slow
@pytest.mark.parametrize(("suffix", "kind"), [("csv", "pairs"), ("parquet", "series"), ("gpkg", "mosaic")])
def test_point_tables_come_back(pairs, tmp_path, suffix, kind):
    data, dates = pairs, ["acquisition_date_img1", "acquisition_date_img2"]
    if kind == "mosaic":
        data, dates = og.mosaic(pairs, "median").assign_attrs(lengths="ground"), []
    elif kind == "series":
        edges, dates = pd.date_range("2020", periods=5, freq="30D").to_numpy("M8[ns]"), ["time", "time_bnds"]
        data = pairs[["vx", "vy"]].reset_coords(drop=True).rename(mid_date="time").assign_attrs(kind="series")
        bounds = ("time", "bnds"), np.stack([edges[:-1], edges[1:]], 1)
        data = data.assign_coords(time=edges[:-1] + np.diff(edges) // 2, time_bnds=bounds, mapping=pairs["mapping"])
    back = og.open_velocity(og.export.to_points(data, tmp_path / f"a.{suffix}"))
    assert og.grid.geobox_of(back) == og.grid.geobox_of(data)
    assert back.attrs["lengths"] == "ground"
    assert back["vx"].notnull().any()
    for name in ("vx", "vy", *["vx_error"] * (kind == "pairs")):
        np.testing.assert_array_equal(back[name], data[name])
    assert all(np.abs(back[name].values - data[name].values).max() <= np.timedelta64(1, "ms") for name in dates)


@pytest.mark.slow
def test_a_table_names_unit_and_system_and_may_not_mix_them(pairs, tmp_path):
    points = {name: (float(pairs["x"][k]), float(pairs["y"][k])) for name, k in (("A", 2), ("B", 5))}
    path = og.export.to_points(pairs, tmp_path / "a.csv", points)
    table = pd.read_csv(path)
    assert set(table["velocity_unit"] + " " + table["crs"]) == {"meter/year EPSG:32645"}
    np.testing.assert_array_equal(og.open_velocity(path)["vx"][:, -1, -1], pairs["vx"][:, 5, 5])
    for other, rule in (({"crs": "EPSG:32632"}, "one crs"), ({"vx": 7}, "different rows"), ({"x": np.nan}, "centres")):
        pd.concat([table, table.assign(**other)]).to_csv(path, index=False)
        with pytest.raises(StoreError, match=rule):
            og.open_velocity(path)


def test_a_figure_replaces_a_tiff_figure_without_a_receipt(tmp_path):
    Figure((1, 1)).savefig(path := tmp_path / "figure.tif")
    before = path.read_bytes()
    style.save(Figure((2, 1)), path)
    assert path.read_bytes() != before


@pytest.mark.slow
def test_the_arrows_of_one_map_are_read_back(pairs, tmp_path):
    back = og.open_velocity(og.export.to_geopackage(pairs, tmp_path / "map.gpkg"))
    np.testing.assert_array_equal(back["vx"], og.export.map_at(pairs, ["vx"])["vx"])
    with pytest.raises(StoreError, match="several dates"):
        og.open_velocity(og.export.to_geopackage(pairs, tmp_path / "all.gpkg", all_dates=True))
