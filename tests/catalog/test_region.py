"""The entries of the catalog that open the output of a region, in a folder and in a bucket."""

import io
import json
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import nullcontext

import numpy as np
import odc.stac
import pytest
import stackstac

import ogive as og
from ogive.errors import ParameterError, SearchError, StoreError
from ogive.products.regional._cogs import renew_cogs
from ogive.products.regional._stac import write_catalog
from support import long
from support.buckets import bucket_server
from support.region_outputs import EXECUTOR, make_glaciers, make_grid, make_mosaic, make_units

SPEEDS = {(0, 31): 10, (0, 32): 50}
"""Two blocks side by side, on two sheets."""


@pytest.mark.slow
@pytest.mark.parametrize("in_bucket", [False, *long(True)])
def test_items_stack_to_the_mosaic(tmp_path, in_bucket):
    with bucket_server() if in_bucket else nullcontext(tmp_path) as root:
        grid = make_grid((128, 4200))
        output, store = make_mosaic(f"{root}/my alps", SPEEDS, grid)
        write_catalog(output, store, renew_cogs(output, store, EXECUTOR), make_units(grid), "Alps")
        glaciers, file = make_glaciers(store, SPEEDS), io.BytesIO()
        glaciers.to_parquet(file)
        output.put("glaciers.parquet", file.getvalue())

        catalog = og.catalog(region_output=f"{root}/my alps/")
        items = catalog["region"].read()
        assert [item.id for item in items] == ["2021_r00c00", "2021_r00c01", "2022_r00c00", "2022_r00c01"]
        mosaic = catalog["region-mosaic"].read()[["v"]].isel(x=slice(31 * 128, None)).compute()
        assert float(mosaic["v"].max()) == 169
        assert catalog["region-glaciers"].read().equals(glaciers)
        units = catalog["region"].read(collection="units")
        assert units[0].assets["matches"].href.endswith("/my alps/units/32TLR/matches.zarr")

        endpoint = os.environ["AWS_ENDPOINT_URL"].removeprefix("http://") if in_bucket else ""
        gdal = {"AWS_S3_ENDPOINT": endpoint, "AWS_HTTPS": "NO", "AWS_VIRTUAL_HOSTING": "FALSE"} if in_bucket else {}
        stack = stackstac.stack(
            items,
            ["v"],
            epsg=32632,
            resolution=80,
            xy_coords="center",
            gdal_env=stackstac.DEFAULT_GDAL_ENV.updated(gdal),
        )
        with ThreadPoolExecutor(1) as thread:  # stackstac leaves the keys in rasterio's environment of its thread
            stack = thread.submit(stack.isel(band=0).compute, scheduler="synchronous").result()
        # stackstac takes its extent from the footprints, which are a little larger in its coordinates.
        stack = stack.sel(y=mosaic["y"].values, x=mosaic["x"].values)
        np.testing.assert_array_equal(np.fmax(stack.values[::2], stack.values[1::2]), mosaic["v"])
        if not in_bucket:
            loaded = odc.stac.load(items, ["v", "quality"])
            for name in ("v", "time", "y", "x"):
                np.testing.assert_array_equal(loaded[name], mosaic[name])
            assert set(np.unique(loaded["quality"])) == {0, 1, 2, 255}


@pytest.mark.parametrize("entry", ["region", "region-mosaic", "region-glaciers"])
def test_another_folder_is_refused(tmp_path, entry):
    with pytest.raises(StoreError) as caught:
        og.catalog(region_output=tmp_path)[entry].read()
    assert (caught.value.what, caught.value.value[:3]) == (str(tmp_path), "no ")
    assert "region_output" in caught.value.fix


@pytest.mark.parametrize("href", ["../../../other.json", "/other.json", "file:///other.json", r"..\..\..\other.json"])
def test_links_stay_in_the_output(tmp_path, href):
    (tmp_path / "stac/mosaic").mkdir(parents=True)
    (tmp_path / "stac/mosaic/collection.json").write_text(json.dumps({"links": [{"rel": "item", "href": href}]}))
    reader = og.catalog(region_output=tmp_path)["region"]
    with pytest.raises(StoreError) as caught:
        reader.read()
    assert caught.value.what.endswith(".json")
    assert "lead out" in caught.value.rule
    with pytest.raises(ParameterError, match="must be one of mosaic, units"):
        reader.read(collection="years")


def test_a_users_own_entry_called_region_prevails(tmp_path, monkeypatch):
    def write(name, url):
        empty = {"metadata": {}, "user_parameters": {}}
        data = {"datatype": "intake.readers.datatypes:Zarr", "kwargs": {"url": url}, **empty}
        entry = {"reader": "ogive.catalog:Velocity", "output_instance": "xarray:Dataset", **empty}
        entries = {"region": {**entry, "kwargs": {"args": [f"{{data({name})}}"]}}}
        document = {"version": 2, "aliases": {"region": "region"}, "data": {name: data}, "entries": entries, **empty}
        (tmp_path / f"{name}.yaml").write_text(json.dumps(document))

    monkeypatch.setenv("OGIVE_CATALOGS", str(tmp_path))
    write("first", "a.zarr")
    assert og.catalog()["region"].data.url == "a.zarr"
    write("second", "b.zarr")
    with pytest.raises(SearchError) as caught:
        og.catalog()
    assert (caught.value.what, caught.value.value) == ("catalog second", "['region']")
