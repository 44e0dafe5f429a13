"""What crosses the network: previews at the same time and once, and each needed tile of a file once.

This is the short version of `make bench-wait`.
"""

import threading
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import numpy as np
import pandas as pd
import pystac
import pytest
import rasterio
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.cube import quality, usable_share
from ogive.cube._io import files
from ogive.cube._io.assets import Asset
from ogive.cube._io.loaders import OdcReader
from ogive.run._defaults.choices import Choices
from ogive.testing.ranges.overpasses import plan_scene
from ogive.testing.render.items import make_item
from ogive.testing.textures import fractal
from ogive.track import _block_matcher
from support.servers import Server, remote_range_server
from support.spies import spy

GRID = GeoBox((1024, 1024), Affine(10, 0, 420000, 0, -10, 5150000), "EPSG:32632")
TILE_PX = 256
CLOUD, ROCK = 9, 5
CLOUDY_ROWS = [0, 0, 256, 1024, 0, 0]
"""The rows of each scene that cloud hides."""


@pytest.fixture(scope="module")
def scenes(tmp_path_factory) -> list[pystac.Item]:
    """Cloud-optimised scenes, 20 days apart, whose western half moves by a pixel from one to the next."""
    folder = tmp_path_factory.mktemp("scenes")
    texture = fractal(GRID.shape, np.random.default_rng(0), exponent=1.3, longest=64, psf=0.6)
    items = []
    for k, time in enumerate(pd.date_range("2022-06-01 10:30", periods=len(CLOUDY_ROWS), freq="20D")):
        image = (4000 + 500 * texture).astype(np.uint16)
        image[:, :512] = np.roll(image[:, :512], k, axis=0)
        classes = np.full((512, 512), ROCK, np.uint8)
        classes[: CLOUDY_ROWS[k] // 2] = CLOUD
        plan = plan_scene("sentinel-2a", "32TMS", time.to_datetime64(), 108)
        assets = {
            "nir": write_cog(folder / f"{plan.id}_nir.tif", image, GRID),
            "scl": write_cog(folder / f"{plan.id}_scl.tif", classes, GRID.zoom_out(2)),
        }
        items.append(make_item(plan, assets, cloud_cover=10, sun=(160, 45)))
    return items


def write_cog(path: Path, values: np.ndarray, grid: GeoBox) -> tuple[str, GeoBox]:
    place = {"crs": str(grid.crs), "transform": grid.affine, "nodata": 0}
    layout = {"blocksize": TILE_PX, "overview_resampling": "nearest", "overview_count": 4}
    with rasterio.open(path, "w", "COG", *grid.shape, 1, dtype=values.dtype, **place, **layout) as file:
        file.write(values, 1)
    return str(path), grid


@contextmanager
def serve(scenes: list[pystac.Item]) -> Iterator[tuple[list[pystac.Item], Server]]:
    with remote_range_server(Path(scenes[0].assets["nir"].href).parent) as server:
        remote = [item.clone() for item in scenes]
        for item in remote:
            for asset in item.assets.values():
                asset.href = f"{server.url}/{Path(asset.href).name}"
        yield remote, server


def count_tiles(server: Server, item: pystac.Item) -> Counter:
    """Count how often the server has sent each tile of an image, by row and column."""
    path = Path(item.assets["nir"].href)
    requests = [request for request in server.requests if request.path == f"/{path.name}" and request.size]
    starts = [int(request.headers["Range"].removeprefix("bytes=").split("-")[0]) for request in requests]
    counts = Counter()
    with rasterio.open(path) as file:
        for (row, column), _ in file.block_windows(1):
            middle = int(file.get_tag_item(f"BLOCK_OFFSET_{column}_{row}", "TIFF", 1))
            middle += file.block_size(1, row, column) // 2
            counts[row, column] = sum(0 <= middle - start < one.size for start, one in zip(starts, requests))
    return +counts


@pytest.mark.slow
def test_previews_open_each_file_once_and_wait_together(scenes, monkeypatch) -> None:
    together, usable = threading.Barrier(3, timeout=60), quality.usable

    def wait_for_two_others(bits):
        together.wait()
        return usable(bits)

    monkeypatch.setattr(quality, "usable", wait_for_two_others)
    with serve(scenes) as (remote, server):
        shares = usable_share(remote, og.open_cube(remote))
    assert shares.tolist() == [1 - rows / 1024 for rows in CLOUDY_ROWS]
    headers = Counter(one.path for one in server.requests if one.headers.get("Range", "").startswith("bytes=0-"))
    assert len(headers) == 2 * len(scenes)
    assert set(headers.values()) == {1}
    assert not any(count_tiles(server, item) for item in scenes)


def test_an_overview_shows_the_pixels_in_their_place(tmp_path: Path) -> None:
    columns = np.broadcast_to(np.arange(1, 1025, dtype=np.uint16), GRID.shape)
    asset = Asset("a", *write_cog(tmp_path / "a.tif", columns, GRID))
    window = GRID.pad(80)[200:840, :640].zoom_out(8)
    values = OdcReader(overviews=True).read(asset, window, "nearest")
    assert np.isnan(values[:, :10]).all()
    assert np.abs(values[:, 10:] - (8 * np.arange(70) + 4.5)).max() <= 4


def test_a_reduced_window_has_the_means_of_the_data(tmp_path: Path) -> None:
    pixels = np.random.default_rng(0).integers(0, 4, GRID.shape, np.uint16)
    asset = Asset("a", *write_cog(tmp_path / "a.tif", pixels, GRID))
    values = OdcReader(reduction=4).read(asset, GRID[3:403, 5:405].zoom_out(4), "average")
    expected = xr.DataArray(pixels[3:403, 5:405], dims=("y", "x"))
    np.testing.assert_allclose(values, expected.where(expected > 0).coarsen(y=4, x=4).mean(), rtol=1e-6)


@pytest.mark.slow
def test_only_tiles_near_wanted_cells_are_downloaded_and_each_once(scenes, tmp_path: Path) -> None:
    """Three corners are wanted, and a line across the border of two blocks; no block needs all of its box."""
    where = np.zeros((64, 64), bool)
    where[2:6, 2:6] = where[58:62, 2:6] = where[2:6, 58:62] = where[4, 4:60] = True

    def track(items):
        cube = og.open_cube(items)
        kernel = og.NCC(chip=16, step=16, search=6)
        return og.track(cube, og.make_pairs(cube, days=(10, 50)), kernel, where=where, tile=40, batch=3)

    with serve(scenes) as (remote, server):
        path = og.write(track(remote), tmp_path / "v.zarr", workers=3, progress=False)
    expected = track(scenes).compute()
    assert expected["vx"].count() > 200
    xr.testing.assert_equal(og.open_velocity(path)[["vx", "vy", "flag"]].compute(), expected[["vx", "vy", "flag"]])
    needed = Counter([(0, 0), (0, 1), (0, 2), (0, 3), (3, 0)])
    counts = [count_tiles(server, item) for item in scenes]
    assert counts[2:] == [needed] * (len(scenes) - 2)
    # The first pair is read in two parts, so that matching begins sooner; GDAL may then read on beyond the second.
    assert all(count >= needed for count in counts[:2])
    # Before the first block, the first pixel of the first scene is read, to see that the archive answers.
    assert counts[0].pop((0, 0)) <= 2
    assert {*counts[0].values(), *counts[1].values()} == {1}


@pytest.mark.slow
def test_threads_that_share_one_block_give_the_same_bits_from_one_download(scenes, tmp_path: Path, monkeypatch) -> None:
    threads, match = set(), _block_matcher.match

    def note_thread(*arguments, **options):
        threads.add(threading.get_ident())
        return match(*arguments, **options)

    def track(items):
        cube = og.open_cube(items)
        return og.track(cube, og.make_pairs(cube, days=(10, 110)), og.NCC(chip=32, step=32, search=6))

    expected = track(scenes).compute()
    monkeypatch.setattr(_block_matcher, "match", note_thread)
    with serve(scenes) as (remote, server):
        velocity = track(remote)
        path = og.write(velocity, tmp_path / "v.zarr", workers=2, progress=False)
    cost = og.explain(velocity, workers=2)
    assert (cost.blocks, cost.busy_threads, len(threads)) == (1, 2, 2)
    assert expected["vx"].count() > 5000
    xr.testing.assert_equal(og.open_velocity(path)[["vx", "vy", "flag"]].compute(), expected[["vx", "vy", "flag"]])
    assert all(count_tiles(server, item) == Counter(np.ndindex(4, 4)) for item in scenes[1:])


@pytest.mark.long
def test_a_run_matches_the_tiles_of_its_survey_and_previews_once(scenes, tmp_path: Path, monkeypatch) -> None:
    previewed = []
    preview_scenes = og.run._fallbacks.preview_scenes

    def preview(items, *arguments, **options):
        previewed.extend(item.id for item in items)
        return preview_scenes(items, *arguments, **options)

    monkeypatch.setattr(og.run._fallbacks, "preview_scenes", preview)
    with serve(scenes) as (remote, server):
        settings = {"search": {"source": "scenes.json"}, "output": str(tmp_path / "run"), "invert": None}
        config = og.run.RunConfig.model_validate(settings)
        for _ in range(2):
            cube, matching = og.run.prepare(config, items=pystac.ItemCollection(remote))
            matches = og.run.write_matches(config, cube, matching, progress=False)
    assert cube.encoding["choices"].survey.pairs > 0
    assert matches["vx"].count() > 10_000
    assert previewed == [item.id for item in scenes]
    assert count_tiles(server, scenes[3]) == Counter()
    # The scene for the maps is chosen by its matches, so the first run reads it once more.
    with rasterio.open(tmp_path / "run/scene.tif") as scene:
        kept = scene.tags()["scene_id"]
    for item in scenes[1:3] + scenes[4:]:
        assert count_tiles(server, item) == dict.fromkeys(np.ndindex(4, 4), 2 if item.id == kept else 1)


def test_a_resumed_run_knows_all_readable_scenes() -> None:
    shares = pd.Series({"clear": 0.812, "almost hidden": 0.001, "hidden": 0.0, "unreadable": np.nan})
    assert Choices().keep_previews(shares).usable == {"clear": 0.81, "almost hidden": 0.001, "hidden": 0.0}


@pytest.mark.slow
def test_an_image_is_not_late_for_taking_longer_than_masks(scenes, monkeypatch) -> None:
    """Otherwise a slow line would carry many images twice."""
    calls = spy(monkeypatch, files, "hedge")
    og.open_cube(scenes[:1]).load()
    kinds = {Path(call.arguments[0]).stem[-3:]: call.options["kind"] for call in calls if call.options.get("pixels")}
    assert kinds["nir"] != kinds["scl"]
