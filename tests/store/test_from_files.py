"""From files to a store: wide tiles for few pairs, scenes that come while the kernel waits, and the bytes of Zarr."""

import threading
import weakref

import numpy as np
import pytest
import rasterio
from affine import Affine
from odc.geo.geobox import GeoBox
from rasterio.env import get_gdal_config

import ogive as og
from ogive.cube._io import prefetch
from ogive.errors import CancelledError
from ogive.kernels import _ncc_cpu
from ogive.kernels._correlation import search
from ogive.track import blocks
from support.chaos.archive import scenes
from support.servers import remote_range_server
from support.spies import spy

KERNEL = og.NCC(chip=16, search=4, step=4, refine="quadric")


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("archive")


@pytest.fixture(scope="module")
def items(folder):
    return scenes(folder, 3)


def served(items, folder, server):
    remote = [item.clone() for item in items]
    for asset in (asset for item in remote for asset in item.assets.values()):
        asset.href = asset.href.replace(str(folder), server.url)
    return remote


@pytest.mark.long
def test_a_store_in_the_usual_tiles_is_finished_and_extended_by_wide_ones(items, tmp_path, monkeypatch) -> None:
    cube, path = og.open_cube(items), tmp_path / "v.zarr"
    pairs = og.make_pairs(cube).iloc[:2]
    monkeypatch.setattr(blocks, "_TILE_PIXELS", 128)

    def interrupt(row) -> None:
        if row is not None:
            raise CancelledError("enough")

    with monkeypatch.context() as earlier_release, pytest.raises(CancelledError):
        earlier_release.setattr("ogive.store._identity.graph.source_stamp", lambda *_, **__: "earlier")
        og.write(og.track(cube, pairs.iloc[:1], KERNEL), path, workers=1, progress=False, watch=interrupt)
    monkeypatch.setattr(blocks, "_LEAST_WIDE_TILES", 1)
    first, second = (og.track(cube, pairs.iloc[[k]], KERNEL) for k in (0, 1))
    assert first.chunksizes["x"][0] > 32
    rows = []
    og.write(first, path, workers=1, progress=False, watch=rows.append)
    og.append(second, path, workers=1, progress=False)
    stored = og.open_velocity(path)
    assert stored["vx"].chunksizes["x"][0] == 32
    assert 0 < len(rows[1:]) < stored["vx"][0].data.npartitions
    np.testing.assert_array_equal(stored["vx"], og.track(cube, pairs, KERNEL)["vx"])


@pytest.mark.slow
def test_scenes_are_fetched_while_the_kernel_compiles(items, folder, tmp_path, monkeypatch) -> None:
    missing, fetched, cache = {item.id for item in items}, threading.Event(), get_gdal_config("GDAL_CACHEMAX")
    fill, prepare, caches = prefetch.fill_cache, og.NCC.prepare, []

    def noted(href, *arguments, **options):
        fill(href, *arguments, **options)
        caches.append(get_gdal_config("GDAL_CACHEMAX"))
        missing.difference_update(item.id for item in remote if item.assets["nir"].href == href)
        if not missing:
            fetched.set()

    def compiling(*arguments, **options):
        assert fetched.wait(60)
        return prepare(*arguments, **options)

    monkeypatch.setattr(prefetch, "fill_cache", noted)
    monkeypatch.setattr(og.NCC, "prepare", compiling)
    with remote_range_server(folder) as server:
        remote = served(items, folder, server)
        cube = og.open_cube(remote)
        og.write(og.track(cube, og.make_pairs(cube), KERNEL), tmp_path / "v.zarr", workers=1, progress=False)
    assert set(caches) == {min(cache, prefetch._SmallCache.MAX_BYTES)}
    assert get_gdal_config("GDAL_CACHEMAX") == cache


@pytest.mark.long
@pytest.mark.parametrize(("tile", "batch"), [(19, None), (39, None), (19, 1)])
def test_each_byte_of_an_archive_is_fetched_once(tile, batch, tmp_path) -> None:
    """With tiles of 39 cells the last ones are narrower than the halo."""
    grid = GeoBox((1280, 1280), Affine(10, 0, 399960, 0, -10, 5200020), "EPSG:32632")
    items = scenes(tmp_path, 3, grid, blocksize=256)
    with remote_range_server(tmp_path) as server:
        cube = og.open_cube(served(items, tmp_path, server))
        kernel = og.NCC(chip=64, search=4, step=32, refine="quadric")
        lazy = og.track(cube, og.make_pairs(cube), kernel, tile=tile, batch=batch)
        og.write(lazy, tmp_path / "v.zarr", workers=1, progress=False)
    ranges = [request.headers["Range"][6:].split("-") for request in server.requests if request.method == "GET"]
    fetched, in_tiles = sum(int(last) + 1 - int(first) for first, last in ranges), 0
    for item in items:
        with rasterio.open(item.assets["nir"].href) as file:
            in_tiles += sum(file.block_size(1, *place) for place, _ in file.block_windows(1))
    # The rest is headers, requests that are rounded up, and the pixel that shows that the archive answers.
    assert 1 <= fetched / in_tiles < 1.15


@pytest.mark.slow
def test_a_scene_is_prepared_once_and_its_tables_are_freed_before_the_refinement(items, monkeypatch) -> None:
    cube, allocate, refined, tables, kept = og.open_cube(items), search.allocate_table, _ncc_cpu._refine_matches, [], []
    scenes = spy(monkeypatch, og.NCC, "prepare")

    def noted_table(*given, **options):
        table = allocate(*given, **options)
        tables.append(weakref.ref(table.values))
        return table

    def noted_refinement(*given, **options):
        kept.append([table() is not None for table in tables])
        refined(*given, **options)

    monkeypatch.setattr(search, "allocate_table", noted_table)
    monkeypatch.setattr(_ncc_cpu, "_refine_matches", noted_refinement)
    pairs = og.make_pairs(cube).query("i2 == i1 + 1")
    og.track(cube, pairs, og.NCC(chip=16, search=4, backend="numba"), tile=999)["vx"].compute()
    assert len(scenes) == 3
    assert kept == [[False], [False, False]]
