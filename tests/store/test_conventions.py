"""The Zarr conventions `proj`, `spatial` and `multiscales`, in the form of their release v0.1."""

import json
import shutil

import numpy as np
import pyproj
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.products._levels import Pyramid, has_pyramid
from ogive.products.regional.layout import build_mosaic_template
from support.mosaics import GRID, write_mosaic
from support.velocities import noisy_flow

UUIDS = {
    "proj": "f17cb550-5864-4468-aeb7-f3180cfb622f",
    "spatial": "689b58e2-cf7b-45e0-9fff-9cfc0883d6b4",
    "multiscales": "d35379db-88df-4056-af3a-620245f8e347",
}
SCHEMA = "https://raw.githubusercontent.com/zarr-conventions/{}/refs/tags/v0.1/schema.json"


def read_attributes(path):
    return json.loads((path / "zarr.json").read_text())["attributes"]


def declare(*names):
    return [{"uuid": UUIDS[name], "name": name, "schema_url": SCHEMA.format(name)} for name in names]


@pytest.fixture(scope="module")
def mosaic(tmp_path_factory):
    return write_mosaic(tmp_path_factory.mktemp("region"))


def test_a_system_without_a_code_is_spelled_out(tmp_path):
    crs = "+proj=tmerc +lon_0=8.3 +datum=WGS84"
    grid = GeoBox((4, 6), Affine(40, 0, 400_000, 0, -40, 5_200_000), crs)
    attrs = json.loads(build_mosaic_template(str(tmp_path), grid, (2021,), {})[1]["zarr.json"])["attributes"]
    assert "proj:code" not in attrs
    assert pyproj.CRS(attrs["proj:wkt2"]) == pyproj.CRS(crs)


@pytest.mark.parametrize("pairs", [slice(None), 0])
def test_xarray_can_save_pairs_and_maps_to_netcdf(tmp_path, pairs):
    og.write(noisy_flow().isel(mid_date=pairs, drop=True).chunk(), tmp_path / "a.zarr", progress=False)
    plain = xr.open_zarr(tmp_path / "a.zarr")[["vx"]].drop_encoding()
    plain.to_netcdf(tmp_path / "a.nc")
    with xr.open_dataset(tmp_path / "a.nc") as saved:
        np.testing.assert_array_equal(saved["vx"], plain["vx"])


@pytest.mark.slow
def test_a_part_of_a_mosaic_does_not_keep_the_place_of_the_whole(mosaic, tmp_path):
    assert not [name for name in og.open_store(mosaic).attrs if ":" in name or name == "zarr_conventions"]
    part = xr.open_zarr(mosaic).isel(y=slice(1, 3), x=slice(2, 5))
    og.write(part, tmp_path / "part.zarr", progress=False)
    assert not [name for name in read_attributes(tmp_path / "part.zarr") if ":" in name or name == "zarr_conventions"]


@pytest.mark.slow
def test_a_mosaic_lists_its_groups_with_their_grids(mosaic):
    attrs = read_attributes(mosaic)
    assert attrs["zarr_conventions"] == declare("proj", "spatial", "multiscales")
    assert attrs["spatial:bbox"] == list(GRID.boundingbox.bbox)
    layout = attrs["multiscales"]["layout"]
    assert [(level["asset"], level.get("derived_from")) for level in layout] == list(zip("12345", [None, *"1234"]))
    for level in layout:
        grid = og.grid.geobox_of(xr.open_zarr(mosaic, group=level["asset"]))
        own = read_attributes(mosaic / level["asset"])
        assert level["spatial:transform"] == own["spatial:transform"] == list(grid.affine)[:6]
        assert own["spatial:shape"] == list(grid.shape)
        assert "spatial:shape" not in level, "GDAL 3.13 would ignore the level"
        assert "spatial:dimensions" not in attrs | own, "GDAL 3.13 would crash, because `time` lacks them"


def test_a_mosaic_of_one_block_declares_no_pyramid(tmp_path):
    _, objects = build_mosaic_template(str(tmp_path), GRID[:100, :100], (2021,), {})
    assert json.loads(objects["zarr.json"])["attributes"]["zarr_conventions"] == declare("proj", "spatial")


@pytest.mark.slow
def test_a_mosaic_that_lists_its_root_as_a_level_has_the_same_levels(mosaic, tmp_path):
    path = shutil.copytree(mosaic.parent, tmp_path / "region") / mosaic.name
    grids = Pyramid(path).grids
    root = json.loads((path / "zarr.json").read_text())
    root["attributes"]["multiscales"]["layout"].insert(0, {"asset": ".", "transform": {"scale": [1.0, 1.0]}})
    (path / "zarr.json").write_text(json.dumps(root))
    assert has_pyramid(path)
    assert Pyramid(path).grids == grids
    assert len(grids) == 6
