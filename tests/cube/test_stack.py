"""`open_stack`: dated rasters without a sensor."""

import logging
import pickle
from datetime import UTC, datetime
from pathlib import Path

import numpy as np
import pandas as pd
import pyproj
import pystac
import pytest
import rasterio
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import options
from ogive.core.grid import geobox_of
from ogive.errors import GridError, ItemError, ParameterError, ReadError, SearchError, StoreError
from support.servers import range_server

GRID = GeoBox((40, 50), Affine(30, 0, 600000, 0, -30, 5100000), "EPSG:32632")


def plane(grid: GeoBox) -> np.ndarray:
    """A slope of 30 degrees through 0, on any grid."""
    rows, columns = np.indices(tuple(grid.shape)) + 0.5
    a = grid.affine
    to_utm = pyproj.Transformer.from_crs(str(grid.crs), 32632, always_xy=True)
    x, y = to_utm.transform(a.c + a.a * columns, a.f + a.e * rows)
    return 0.5 * (x - 600615) + 0.3 * (y - 5099385)


def save(path: Path, values=None, grid=GRID, *, dtype="float32", crs=None, nodata=None, **band) -> Path:
    layers = np.asarray(plane(grid) if values is None else values, dtype).reshape(-1, *grid.shape)
    path.parent.mkdir(exist_ok=True)
    profile = {"crs": crs or str(grid.crs), "transform": grid.affine, "nodata": nodata, "dtype": dtype}
    with rasterio.open(path, "w", "GTiff", grid.width, grid.height, len(layers), **profile) as file:
        file.write(layers)
        for name, value in band.items():
            setattr(file, name, [value] * len(layers))
    return path


def item_of(href: str, name: str = "strip", **band) -> pystac.Item:
    grid = {"proj:code": "EPSG:32632", "proj:shape": list(GRID.shape), "proj:transform": list(GRID.affine)}
    assets = {"hillshade": pystac.Asset("shade.tif"), "dem": pystac.Asset(href, extra_fields={"bands": [band]})}
    return pystac.Item(name, None, None, datetime(2020, 8, 5, 16, tzinfo=UTC), grid, collection="dems", assets=assets)


def days(stack: xr.Dataset) -> list[str]:
    return stack["time"].dt.strftime("%Y-%m-%d").values.tolist()


@pytest.fixture
def thinning(tmp_path: Path) -> Path:
    """Three DEMs of a surface that sinks by 2 m in 365 days."""
    for year, date in enumerate(("2013-07-01", "2014-07-01", "2015-07-01")):
        save(tmp_path / "dems" / f"dem_{date}.tif", plane(GRID) - 2 * year, units="m")
    return tmp_path / "dems"


def test_each_file_has_its_own_nodata_scale_and_offset(tmp_path: Path) -> None:
    heights = np.round(plane(GRID), 1)
    heights[3, 4] = np.nan
    assert (heights == 0).any()
    assert (heights < 0).any()
    save(tmp_path / "c_20150701.tif", np.nan_to_num(heights, nan=-500), nodata=-500, units="metre")
    packed = np.nan_to_num(np.round((heights + 1000) * 10), nan=0)
    save(tmp_path / "b_20160701.tif", packed, dtype="uint16", nodata=0, scales=0.1, offsets=-1000, units="m")
    lowest = np.finfo("float64").min
    save(
        tmp_path / "a_20170701.tif", np.nan_to_num(heights, nan=lowest), dtype="float64", nodata=lowest, units="Meters"
    )
    stack = og.open_stack(tmp_path)
    assert list(stack.data_vars) == ["elevation"]
    assert stack["elevation"].attrs["units"] == "m"
    assert days(stack) == ["2015-07-01", "2016-07-01", "2017-07-01"]
    assert geobox_of(stack) == GRID
    assert not stack["resampled"].any()
    np.testing.assert_allclose(pickle.loads(pickle.dumps(stack))["elevation"], [heights] * 3, atol=2e-4)


@pytest.mark.parametrize(
    ("dtype", "void", "nodata"),
    [
        ("int16", -32768, None),
        ("uint16", 65535, None),
        ("float32", -9999, None),
        ("float32", -3.4e38, None),
        ("uint8", 9, 9),
    ],
)
def test_voids_of_files_without_a_nodata_tag(tmp_path: Path, dtype: str, void: float, nodata) -> None:
    values = np.zeros(tuple(GRID.shape))
    values[20, 20] = void
    stack = og.open_stack(save(tmp_path / "2015-07-01.tif", values, dtype=dtype), "thickness", nodata=nodata)
    np.testing.assert_array_equal(stack["thickness"][0], np.where(values, np.nan, 0))


def test_sidecar_files_count(tmp_path: Path) -> None:
    path = save(tmp_path / "2015-07-01.tif", np.indices(tuple(GRID.shape))[1], dtype="int16")
    band = "<NoDataValue>7</NoDataValue><Scale>0.5</Scale><UnitType>ft</UnitType>"
    Path(f"{path}.aux.xml").write_text(
        f'<PAMDataset><PAMRasterBand band="1">{band}</PAMRasterBand></PAMDataset>', "utf-8"
    )
    elevation = og.open_stack(path)["elevation"]
    np.testing.assert_array_equal(elevation[0, 0, 6:9], [3, np.nan, 4])
    assert elevation.attrs["units"] == "ft"
    with rasterio.Env(GDAL_TIFF_INTERNAL_MASK=False), rasterio.open(save(path), "r+") as file:
        file.write_mask(plane(GRID) > 0)
    with pytest.raises(ItemError, match=r"separate \.msk"):
        og.open_stack(path)


OTHER_GRIDS = {
    "shifted": GRID.translate_pix(0.4, 0.3),
    "barely shifted": GRID.translate_pix(0.02, 0),
    "finer": GRID.zoom_out(0.25).translate_pix(1, 2),
    "slightly finer": GRID.zoom_out(1 / 1.2).translate_pix(0.3, 0.1),
    "coarser": GRID.zoom_out(2.5),
    "south up": GRID.flipy(),
    "next zone": GRID.to_crs("EPSG:32633"),
    "degrees": GRID.to_crs("EPSG:4326"),
}


@pytest.mark.parametrize(
    ("other", "resampling"), [*zip(OTHER_GRIDS, ["bilinear", "cubic"] * 4, strict=True), ("shifted", "cubic")]
)
def test_resampling_invents_no_heights_at_voids_and_edges(tmp_path: Path, other: str, resampling: str) -> None:
    """Half a pixel on this slope is 7 m."""
    grid = OTHER_GRIDS[other]
    values = plane(grid)
    values[grid.height // 2, grid.width // 2] = values[2:5, 3:7] = -9999
    path = save(tmp_path / "2015-07-01.tif", values, grid, nodata=-9999)
    stack = og.open_stack(path, grid=GRID.pad(3), resampling=resampling)
    heights = stack["elevation"].values[0]
    assert stack["resampled"].item()
    assert stack.attrs["resampling"] == resampling
    assert np.isfinite(heights).sum() > 0.5 * 40 * 50
    assert np.nanmax(abs(heights - plane(GRID.pad(3)))) < 0.1


@pytest.mark.parametrize("other", ["shifted", "coarser", "degrees"])
def test_any_chunks_give_the_same_bits(tmp_path: Path, other: str) -> None:
    grid = OTHER_GRIDS[other]
    rough = np.random.default_rng(0).normal(0, 100, tuple(grid.shape))
    rough[10:13, 10:14] = np.nan
    elevation = og.open_stack(save(tmp_path / "2015-07-01.tif", rough, grid), grid=GRID.zoom_out(0.13))["elevation"]
    chunked = elevation.chunk(y=170, x=230).compute(scheduler="synchronous")
    assert np.isfinite(chunked).mean() > 0.7
    np.testing.assert_array_equal(chunked, elevation)


@pytest.mark.slow
def test_the_grid_covers_all_rasters_on_the_pixels_of_most(tmp_path: Path) -> None:
    grids = [OTHER_GRIDS["shifted"][:20, :20], GRID[:25, :30], GRID[15:, 20:]]
    files = [save(tmp_path / f"{2015 + k}-07-01.tif", grid=grid) for k, grid in enumerate(grids)]
    stack = og.open_stack(files)
    assert geobox_of(stack) == GRID
    assert stack["resampled"].values.tolist() == [True, False, False]
    assert np.isfinite(stack["elevation"][1:]).sum(("y", "x")).values.tolist() == [25 * 30] * 2
    assert geobox_of(og.open_stack(files, resolution=60)).resolution.x == 60
    assert geobox_of(og.open_stack(files, grid=stack)) == GRID
    assert max(geobox_of(og.open_stack(files, aoi=GRID[5:9, 5:9].geographic_extent.geom)).shape) <= 6
    assert geobox_of(og.open_stack(save(files[0], grid=OTHER_GRIDS["degrees"]))).crs == GRID.crs


@pytest.mark.parametrize(
    ("first", "second", "message"),
    [
        ({"units": "m"}, {"units": "ft"}, "same unit.*2015-07-01 in 'm', 2016-07-01 in 'ft'"),
        ({"units": "m"}, {}, "2016-07-01 without a unit.*units='m'"),
        ({"crs": "EPSG:32632+5773"}, {"crs": "EPSG:32632+3855"}, "same vertical datum.*EGM2008.*EGM96"),
    ],
)
def test_rasters_that_are_not_comparable_are_refused(tmp_path: Path, first: dict, second: dict, message: str) -> None:
    files = [save(tmp_path / "2015-07-01.tif", **first), save(tmp_path / "2016-07-01.tif", **second)]
    with pytest.raises(ItemError, match=message):
        og.open_stack(files)


def test_units_and_datum_are_stated_only_where_known(tmp_path: Path) -> None:
    bare, geoid = save(tmp_path / "2015-07-01.tif"), save(tmp_path / "2016-07-01.tif", crs="EPSG:32632+5773")
    assert "units" not in og.open_stack(bare)["elevation"].attrs
    assert og.open_stack(geoid)["elevation"].attrs["vertical_crs"] == "EGM96 height"
    both = og.open_stack([bare, geoid], units="m")
    assert both["elevation"].attrs["units"] == "m"
    assert "vertical_crs" not in both["elevation"].attrs
    np.testing.assert_allclose(both["elevation"], [plane(GRID)] * 2, atol=1e-4)
    with pytest.raises(ParameterError, match="not converted"):
        og.open_stack(geoid, units="ft")


@pytest.mark.slow
def test_dates_and_names(tmp_path: Path) -> None:
    files = [save(tmp_path / folder / "dem.tif") for folder in ("2016-07-01", "2015-07-01")]
    stack = og.open_stack(tmp_path)
    assert stack["scene_id"].values.tolist() == ["2015-07-01/dem.tif", "2016-07-01/dem.tif"]
    assert days(stack) == days(og.open_stack(tmp_path / "*" / "dem.tif")) == ["2015-07-01", "2016-07-01"]
    expected = ["2000-02-11", "2001-03-04"]
    for dates in (
        expected,
        pd.to_datetime(expected),
        xr.DataArray(pd.to_datetime(expected), dims="time"),
        {"2016-07-01": expected[0], "2015-07-01": expected[1]},
    ):
        stack = og.open_stack(files, dates=dates)
        assert days(stack) == expected
        assert stack["scene_id"][0] == "2016-07-01/dem.tif"
    assert days(og.open_stack(save(tmp_path / "2016-07-01" / "h_11AUG16.tif"), dates="%y%b%d")) == ["2011-08-16"]


def test_a_folder_of_strips_gives_only_their_dems(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    strip = "SETSM_s2s041_WV01_20230805_10200100DB043A00_10200100DD5FE400_2m_seg1"
    for layer in ("dem", "bitmask", "matchtag", "dem_10m_shade", "dem_10m_shade_masked", "ortho"):
        save(tmp_path / f"{strip}_{layer}.tif")
    with caplog.at_level(logging.WARNING, "ogive"):
        stack = og.open_stack(tmp_path)
    assert stack["scene_id"].values.tolist() == [f"{strip}_dem"]
    assert days(stack) == ["2023-08-05"]
    assert "5 files" in caplog.text


def test_bad_input_is_refused(thinning: Path, tmp_path: Path) -> None:
    dem, bands = thinning / "dem_2013-07-01.tif", save(tmp_path / "b_2015-07-01.tif", [plane(GRID), -plane(GRID)])
    (tmp_path / "text_2015-07-01.tif").write_text("no raster")
    for sources, arguments, error, message in [
        ([], {}, SearchError, "at least one raster"),
        (tmp_path / "missing.tif", {}, SearchError, "missing.tif"),
        (thinning / "*.jp2", {}, SearchError, "at least one raster"),
        (None, {}, ParameterError, "must be files"),
        ([dem, thinning], {}, ParameterError, "each raster once"),
        (save(tmp_path / "dem_2015.tif"), {}, ItemError, "only 2015"),
        (tmp_path / "text_2015-07-01.tif", {}, ItemError, "readable raster"),
        (bands, {}, ItemError, "has 2 bands"),
        (bands, {"band": 3}, ItemError, "has 2 bands"),
        (item_of(str(dem)), {"band": 2}, ItemError, "has 1 bands"),
        (item_of(str(dem)), {"band": "dsm"}, ItemError, "must have the asset"),
        (item_of(str(dem), scale=0), {}, ItemError, "scale other than 0"),
        (thinning, {"dates": ["2015-07-01"] * 3}, ParameterError, "list the files"),
        (dem, {"name": "time"}, ParameterError, "name of a coordinate"),
        (dem, {"resampling": "mode"}, ParameterError, "bilinear, cubic, nearest"),
        (dem, {"grid": GRID, "resolution": 10}, ParameterError, "cannot be combined"),
        (dem, {"grid": GRID.translate_pix(500, 0)}, GridError, "inside at least one"),
    ]:
        with pytest.raises(error, match=message):
            og.open_stack(sources, **arguments)
    np.testing.assert_allclose(og.open_stack(bands, band=2)["elevation"][0], -plane(GRID), atol=1e-4)


@pytest.mark.slow
def test_items_and_urls_are_read_lazily(tmp_path: Path) -> None:
    stored = np.round(plane(GRID) * 10)
    stored[0, 0] = 9999
    save(tmp_path / "2015-07-01.tif", stored, dtype="int16")
    with range_server(tmp_path) as server:
        url = f"{server.url}/2015-07-01.tif"
        stack = og.open_stack(pystac.ItemCollection([item_of(url, unit="meter", nodata=9999, scale=0.1)]))
        assert not server.requests
        np.testing.assert_allclose(stack["elevation"][0], np.where(stored == 9999, np.nan, stored / 10), atol=1e-4)
        np.testing.assert_array_equal(og.open_stack(url)["elevation"][0], stored)
    assert stack["time"][0] == np.datetime64("2020-08-05T16")
    assert days(og.open_stack(item_of(url), dates={"strip": "2012-01-02"})) == ["2012-01-02"]


@pytest.mark.parametrize(("header", "message"), [({"units": "ft"}, "unit 'ft'"), ({"scales": 0.1}, "scale and offset")])
def test_a_file_that_contradicts_its_item_is_not_read(tmp_path: Path, header: dict, message: str) -> None:
    stack = og.open_stack(item_of(str(save(tmp_path / "a.tif", **header)), unit="m"))
    with options.using(attempts=1), pytest.raises(ReadError, match=message):
        stack.load()


def rate(stack: xr.Dataset) -> xr.Dataset:
    heights = stack["elevation"].chunk(time=-1, y=20, x=25)
    dhdt = xr.apply_ufunc(
        lambda h: (h[..., -1] - h[..., 0]) / 2,
        heights,
        input_core_dims=[["time"]],
        dask="parallelized",
        output_dtypes=["f4"],
    )
    return dhdt.to_dataset(name="dhdt")


@pytest.mark.slow
def test_a_rate_is_written_and_replaced_files_are_noticed(thinning: Path, tmp_path: Path, caplog) -> None:
    path = tmp_path / "dhdt.zarr"
    og.write(rate(og.open_stack(thinning)), path, progress=False)
    np.testing.assert_allclose(og.open_store(path)["dhdt"], np.full(tuple(GRID.shape), -2), atol=1e-4)
    with pytest.raises(StoreError, match="overwrite=True"):
        og.write(rate(og.open_stack(thinning, nodata=0)), path, progress=False)
    with caplog.at_level(logging.WARNING, "ogive"):
        og.write(rate(og.open_stack(thinning)), path, progress=False)
        assert not caplog.text
        save(thinning / "dem_2015-07-01.tif", plane(GRID) - 10, units="m")
        og.write(rate(og.open_stack(thinning)), path, progress=False)
    assert "have changed" in caplog.text
    assert "dem_2015-07-01.tif" in caplog.text
    og.write(rate(og.open_stack(thinning)), path, overwrite=True, progress=False)
    np.testing.assert_allclose(og.open_store(path)["dhdt"], -5, atol=1e-4)


@pytest.mark.slow
def test_map_windows_takes_a_stack(thinning: Path, tmp_path: Path) -> None:
    def gradient(elevation):
        return {"east": np.gradient(elevation, 30.0, axis=1)}

    maps = og.map_windows(og.open_stack(thinning), gradient, halo=1, outputs={"east": "float32"}, tile=32)
    og.write(maps, tmp_path / "gradient.zarr", progress=False)
    east = og.open_store(tmp_path / "gradient.zarr")["east"].values
    np.testing.assert_allclose(east[..., 1:-1], np.full((3, 40, 48), 0.5), atol=1e-5)
    assert np.isnan(east[..., [0, -1]]).all()


def test_dems_of_hooker_island_give_the_published_rate(data: Path) -> None:
    folder = data / "truth" / "hooker_dem_series"
    stack = og.open_stack(folder / "*_warped.tif", dates="%y%b%d", units="m")
    assert days(stack) == ["2011-08-16", "2012-07-20", "2013-04-18", "2013-04-19", "2014-04-02"]
    heights = stack["elevation"].values
    complete = np.isfinite(heights).all(0)
    elapsed_days = (stack["time"] - stack["time"][0]).values / np.timedelta64(1, "D")
    slope = np.polyfit(elapsed_days, heights[:, complete], 1, w=1 / np.array([0.529, 0.516, 0.477, 0.369, 0.395]))[0]
    with rasterio.open(folder / "out_dhdt.tif") as published:
        difference = 365.25 * (slope - published.read(1)[complete])
    assert complete.sum() > 13000
    assert np.percentile(abs(difference), 95) < 0.002


@pytest.mark.slow
@pytest.mark.real("stac/dem")
@pytest.mark.parametrize(
    ("name", "day", "epsg"),
    [
        ("pgc_rema_strip", "2023-08-05", 3031),
        ("cop_dem_glo30", "2021-04-22", 32611),
        ("usgs_3dep13", "2020-10-10", 32613),
    ],
)
def test_items_of_real_collections_open(data: Path, name: str, day: str, epsg: int) -> None:
    stack = og.open_stack(pystac.Item.from_file(data / "stac" / "dem" / f"{name}_item.json"), units="m")
    assert days(stack) == [day]
    assert geobox_of(stack).crs.epsg == epsg
