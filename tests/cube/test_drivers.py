"""A GDAL without JPEG 2000, as conda-forge installs it: every way to read such a file names the package."""

from pathlib import Path

import pytest
import rasterio.shutil
from distributed import Client, LocalCluster

import ogive as og
from ogive.cube import usable_share
from ogive.errors import OgiveError, ReadError, StoreError
from ogive.scenes._files import drivers
from support.chaos import archive

PACKAGE = "libgdal-jp2openjpeg"


@pytest.fixture
def items(tmp_path):
    """Two scenes in JPEG 2000."""
    scenes = archive.scenes(tmp_path, 2, archive.GRID[:96, :96])
    for asset in (item.assets["nir"] for item in scenes):
        tiff = Path(asset.href)
        asset.href = str(tiff.with_suffix(".jp2"))
        rasterio.shutil.copy(tiff, asset.href, driver=drivers.JPEG_2000)
        tiff.unlink()
    return scenes


@pytest.mark.slow
def test_a_missing_driver_is_named_before_a_file_is_read(items, tmp_path, monkeypatch):
    cube = og.open_cube(items)
    assert (usable_share(items, cube) > 0.9).all()
    monkeypatch.setattr(drivers, "_list_drivers", lambda *_, **__: {"GTiff"})
    with pytest.raises(ReadError) as caught:
        usable_share(items, cube)
    assert PACKAGE in caught.value.fix
    assert not caught.value.permanent
    with pytest.raises(StoreError) as refusal:
        og.write(archive.velocity(items), tmp_path / "v.zarr", progress=False)
    assert PACKAGE in refusal.value.fix
    assert not (tmp_path / "v.zarr").exists()
    for open_files in (og.local_items, lambda folder: og.open_stack(str(folder / "*.jp2"))):
        with pytest.raises(OgiveError, match=PACKAGE):
            open_files(tmp_path)


@pytest.mark.long
def test_workers_without_the_driver_begin_no_block(items, tmp_path, monkeypatch, fresh_workers):
    drivers.assert_driver("a.jp2")
    monkeypatch.setenv("GDAL_SKIP", drivers.JPEG_2000)
    with (
        LocalCluster(n_workers=1, threads_per_worker=1, dashboard_address=None, host="127.0.0.1") as cluster,
        Client(cluster) as client,
        pytest.raises(StoreError) as caught,
    ):
        og.write(archive.velocity(items), tmp_path / "v.zarr", client=client, progress=False)
    assert PACKAGE in caught.value.fix
    assert not (tmp_path / "v.zarr").exists()
