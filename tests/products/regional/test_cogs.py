"""The COGs of a region hold the values of its mosaic, and only changed sheets are written again."""

import numpy as np
import pytest
import rasterio
import xarray as xr

from ogive.products.regional._cogs import NODATA, encode_cog, renew_cogs
from support.region_outputs import EXECUTOR, list_files, make_grid, make_mosaic, set_speeds

WIDE = make_grid((200, 4300))


@pytest.mark.slow
def test_files_hold_every_year_of_the_mosaic(tmp_path):
    years = tuple(range(2017, 2023))  # more than a task holds at once
    output, store = make_mosaic(tmp_path, {(0, 1): 10, (1, 2): 50}, years=years)
    sheets = renew_cogs(output, store, EXECUTOR)
    assert [(sheet.year, sheet.name) for sheet in sheets] == [(year, "") for year in years]
    assert sheets[0].keys["v_error"] == "cogs/2017_v_error.tif"
    mosaic = xr.open_zarr(tmp_path / "mosaic.zarr", mask_and_scale=False, chunks=None).isel(x=slice(128, None)).load()
    assert float(mosaic["v"].max()) == 569
    for index, sheet in enumerate(sheets):
        for name, key in sheet.keys.items():
            expected = mosaic[name].values[index]
            if name == "quality":  # 0 stays a value, and so does the remark on a gap
                expected = np.where(np.isfinite(mosaic["v"].values[index]) | (expected > 0), expected, 255)
                assert set(np.unique(expected)) == {0, 1, 2, 255}
            with rasterio.open(tmp_path / key) as image:
                np.testing.assert_array_equal(image.read(1), expected, strict=True)
                np.testing.assert_equal(image.nodata, NODATA[name])
                assert image.xy(0, 0) == (mosaic["x"][0], mosaic["y"][0])
                assert (image.crs.to_epsg(), image.descriptions) == (32632, (name,))
                assert image.units[0] == mosaic[name].attrs.get("units")


@pytest.mark.parametrize(("name", "pair", "expected"), [("v", (10, 20), {15}), ("quality", (1, 4), {1, 4})])
def test_overviews_keep_a_small_glacier_and_invent_no_bits(name, pair, expected):
    values = np.full((600, 1100), NODATA[name], "f4" if name == "v" else "u1")
    values[301, 702:704] = pair
    with rasterio.MemoryFile(encode_cog(values, make_grid(values.shape), name, 2021)) as file:
        with file.open() as image:
            assert image.tags(ns="IMAGE_STRUCTURE")["LAYOUT"] == "COG"
            assert image.overviews(1) == [2, 4]
        with file.open(overview_level=1) as image:
            assert image.read(1, masked=True).compressed().item() in expected


@pytest.mark.long
def test_only_changed_and_missing_sheets_are_written_and_old_ones_go(tmp_path):
    def renew(output, store):
        sheets = renew_cogs(output, store, EXECUTOR)
        files = list_files(tmp_path / "cogs", "*.tif")
        assert {f"cogs/{name}" for name in files} - {"cogs/mine.tif"} == {k for s in sheets for k in s.keys.values()}
        return files

    output, store = make_mosaic(tmp_path, {(0, 0): 10, (1, 33): 50}, WIDE)
    first = renew(output, store)
    assert len(first) == 2 * 2 * len(NODATA)
    # The unchanged sheet is not even read.
    (tmp_path / "mosaic.zarr/v/c/0/0/0").write_bytes(b"spoiled")
    set_speeds(store, {(0, 0): 10, (1, 33): 60})
    second = renew(output, store)
    changed = {name for name in first if first[name] != second[name]}
    assert changed == {f"{year}_r00c01_{name}.tif" for year in (2021, 2022) for name in ("v", "vx", "vy")}

    (tmp_path / "cogs/2021_r00c01_count.tif").unlink()
    third = renew(output, store)
    assert third["2021_r00c01_count.tif"][0] == first["2021_r00c01_count.tif"][0]

    (tmp_path / "cogs/mine.tif").write_bytes(b"the user's")
    last = renew(*make_mosaic(tmp_path, {(1, 33): 60}, WIDE, (2021,)))
    assert last.pop("mine.tif")
    assert last == {name: file for name, file in third.items() if name.startswith("2021_r00c01")}
