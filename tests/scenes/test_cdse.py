"""Copernicus Data Space: its recorded items, and their files behind an object store that lets in who has a key."""

from pathlib import Path

import numpy as np
import pystac
import pytest
import rasterio
import rasterio.shutil
from rasterio.windows import Window

import ogive as og
from ogive import options
from ogive.scenes._remote import endpoints, signing
from ogive.scenes._remote.endpoints import signers
from support.keyed import keyed_server

SNOW = 4
GRADIENT = np.add.outer(2000 + 3 * np.arange(300), 7 * np.arange(400)).astype(np.uint16)

pytestmark = pytest.mark.real("stac/cdse")


@pytest.fixture
def found(data) -> pystac.ItemCollection:
    return og.search(None, source=data / "stac/cdse/cdse_items.json", sensor="sentinel-2-l2a")


def test_its_recorded_items_become_scenes(found) -> None:
    table = og.scene_table(found)
    assert len(table) == 5
    assert set(table["processing_baseline"]) == {"05.00"}
    assert sorted(set(table["relative_orbit"])) == ["R050", "R065", "R108"]
    assert table["cloud_cover"].between(0, 100).all()


def paint(path: Path, asset, pixels) -> None:
    """A file as large as the item says, with some pixels in one corner."""
    height, width = asset.extra_fields["proj:shape"]
    profile = {
        "width": width,
        "height": height,
        "count": 1,
        "dtype": pixels.dtype,
        "crs": asset.extra_fields["proj:code"],
    }
    profile["transform"] = rasterio.Affine(*asset.extra_fields["proj:transform"][:6])
    with rasterio.open(path.with_suffix(".tif"), "w", driver="GTiff", tiled=True, sparse_ok=True, **profile) as file:
        file.write(pixels[None], window=Window(0, 0, *pixels.shape[::-1]))
    how = {"QUALITY": "100", "REVERSIBLE": "YES", "BLOCKXSIZE": "1024", "BLOCKYSIZE": "1024"}
    rasterio.shutil.copy(path.with_suffix(".tif"), path, driver="JP2OpenJPEG", **how)


@pytest.mark.long
def test_its_files_are_read_with_the_users_key(found, tmp_path, monkeypatch) -> None:
    items = [item for item in found if "32TNT" in item.id][:1]
    snow = np.full((150, 200), 11, np.uint8)
    for name, pixels in {"B08_10m": GRADIENT, "SCL_20m": snow}.items():
        asset = items[0].assets[name]
        path = tmp_path / asset.href.removeprefix("s3://")
        path.parent.mkdir(parents=True, exist_ok=True)
        paint(path, asset, pixels)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "MINE")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "planted")
    with keyed_server(tmp_path, {"MINE"}) as server, options.using(timeout=20):
        known = signers() | {"cdse": signers()["cdse"] | {"endpoint": server.url}}
        monkeypatch.setattr(endpoints, "signers", lambda *_, **__: known)
        assert signing.signer("cdse").endpoint == server.url  # the archive itself is never asked
        cube = og.open_cube(items, sign="cdse")
        np.testing.assert_allclose(cube["image"][0, 20:90, 30:200], GRADIENT[20:90, 30:200] * 1e-4 - 0.1, atol=1e-6)
        assert set(cube["mask"][0, 20:90, 30:200].values.flat) == {SNOW}
