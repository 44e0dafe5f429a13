"""The glacier of `cluster_gain.py`: Sentinel-2 scenes from two orbits, and modelled vectors in place of the kernel.

The glacier is a strip of 640 m that runs diagonally through a square image. It slides as a plug, faster in summer.
"""

from pathlib import Path
from typing import Any, NamedTuple

import cv2
import geopandas as gpd
import numpy as np
import pandas as pd
import pystac
import rasterio
import shapely
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.cube._window_reader import _find_selection
from ogive.testing.ranges.overpasses import plan_scene
from ogive.testing.render.items import make_item
from ogive.testing.textures import fractal
from ogive.track._block_matcher import BlockMatcher

SPEED = 100.0
"""The mean of a year [m/yr]."""
PIXEL = 10.0
CORNER = (410_000, 5_160_000)
HALF_WIDTH = 32
MARGIN = 48
"""Between the ends of the glacier and the edge of the image [px]."""
LAST_YEAR = 2024
"""Records end with this year; scenes go on for another month."""
END = pd.Timestamp(LAST_YEAR + 1, 1, 31, 10, 20)
CLOUD, GROUND = 9, 5
NOISE = 0.08
"""Of a vector [px]."""
BLUNDER_SHARE = 0.02

_match_really = BlockMatcher._match_layers


class Day(NamedTuple):
    """What a scene shows."""

    travel: float
    """Of the ice, along the rows [px]."""
    shift: np.ndarray
    """Of the whole scene, in rows and columns [px]."""
    cover: float
    """The share of the columns under cloud, from the left or the right."""
    from_left: bool


def model_day(age: int) -> Day:
    """Return the state of the scene that is so many days older than the last."""
    rng = np.random.default_rng(age)
    years = -age / 365.25
    season = 0.2 * np.sin(2 * np.pi * (years + 1 / 12)) / (2 * np.pi)
    cover = float(np.interp(rng.random(), [0.35, 0.76], [0, 1]))
    return Day(SPEED / PIXEL * (years - season), rng.normal(0, 0.3, 2), cover, rng.random() < 0.5)


def find_ice(rows: np.ndarray, columns: np.ndarray, size: int) -> np.ndarray:
    return (np.abs(columns - rows) < HALF_WIDTH) & (rows > MARGIN) & (rows < size - MARGIN)


def find_cloud(day: Day, columns: np.ndarray, size: int) -> np.ndarray:
    return (columns if day.from_left else size - 1 - columns) < day.cover * size


def write_outline(path: Path, size: int) -> Path:
    top, bottom = MARGIN, size - MARGIN
    corners = [(top - HALF_WIDTH, top), (top + HALF_WIDTH, top)]
    corners += [(bottom + HALF_WIDTH, bottom), (bottom - HALF_WIDTH, bottom)]
    strip = shapely.Polygon([make_grid(size).affine * corner for corner in corners])
    gpd.GeoSeries([strip], crs=32632).to_crs(4326).to_file(path)
    return path


def make_grid(size: int) -> GeoBox:
    return GeoBox((size, size), rasterio.Affine(PIXEL, 0, CORNER[0], 0, -PIXEL, CORNER[1]), "EPSG:32632")


def write_scenes(folder: Path, years: float, is_ice: np.ndarray) -> Path:
    """Write the scenes of the last years, unless they are there, and return the file of their items.

    The mask of the ice is square, and gives the size of the images.
    """
    listing = folder / "items.json"
    if listing.exists():
        return listing
    folder.mkdir(parents=True, exist_ok=True)
    size = len(is_ice)
    grid = make_grid(size)
    rows, columns = np.indices((size, size), np.float32)
    texture = fractal((size, size), np.random.default_rng(0), exponent=1.3, longest=32, psf=0.8).astype(np.float32)
    items = []
    for age in range(round(365.25 * years) + 31):
        orbit = {0: 65, 2: 108}.get(age % 5)
        if orbit is None:
            continue
        day = model_day(age)
        moved = cv2.remap(
            texture, columns, rows - is_ice * np.float32(day.travel), cv2.INTER_CUBIC, None, cv2.BORDER_WRAP
        )
        classes = np.where(find_cloud(day, columns[::2, ::2], size), CLOUD, GROUND)
        assets = {
            "nir": write_band(folder / f"{age}.tif", (5000 + 500 * moved).astype(np.uint16), grid),
            "scl": write_band(folder / f"{age}_classes.tif", classes.astype(np.uint8), grid.zoom_out(2)),
        }
        time = (END - pd.Timedelta(days=age)).to_datetime64()
        plan = plan_scene("sentinel-2" + "ab"[age // 5 % 2], "32TMS", time, orbit)
        items.append(make_item(plan, assets, cloud_cover=10 + 50 * day.cover, sun=(160.0, 45.0)))
    pystac.ItemCollection(items).save_object(str(listing))
    return listing


def write_band(path: Path, values: np.ndarray, grid: GeoBox) -> tuple[str, GeoBox]:
    place = {"crs": str(grid.crs), "transform": grid.affine}
    with rasterio.open(path, "w", "GTiff", *grid.shape, count=1, dtype=values.dtype, nodata=0, **place) as file:
        file.write(values, 1)
    return str(path), grid


def use_model(is_on: bool) -> None:
    """Switch between modelled vectors and the real kernel, in this process."""
    BlockMatcher._match_layers = _model_layers if is_on else _match_really


def _model_layers(matcher: Any, groups: np.ndarray, layers: np.ndarray, tile: Any) -> dict[str, np.ndarray]:
    """Return the true motion of a block's pairs, with the shifts of their scenes, noise, blunders and gaps."""
    size = matcher.source.image.shape[-1]
    rows, columns = np.meshgrid(*(np.arange(*span) + 0.5 for span in tile.spans), indexing="ij")
    rows *= tile.blocks.step
    columns *= tile.blocks.step
    is_ice = find_ice(rows, columns, size)
    result = matcher._allocate_outputs(len(layers), tile)
    for k, group in enumerate(groups):
        ages = [_read_age(matcher, scene) for scene in group[0, :2]]
        first, second = map(model_day, ages)
        rng = np.random.default_rng([*ages, tile.y, tile.x])
        errors = rng.normal(0, NOISE, (2, *rows.shape))
        errors[:, rng.random(rows.shape) < BLUNDER_SHARE] *= 40
        dy, dx = errors + (second.shift - first.shift)[:, None, None]
        dy += is_ice * (second.travel - first.travel)
        is_clear = ~(find_cloud(first, columns, size) | find_cloud(second, columns, size))
        quality = {"dy_error": NOISE, "dx_error": NOISE, "corr": 0.8, "snr": 8, "peak_ratio": 2, "valid_fraction": 1}
        for name, values in {"dy": dy, "dx": dx, **quality}.items():
            result[name][k] = np.where(is_clear, values, np.nan)
        result["chip"][k] = np.where(is_clear, 32, 0)
        result["flag"][k] = np.where(is_clear, 0, og.flags.NO_DATA)
    return result


def _read_age(matcher: Any, position: int) -> int:
    """Return the age of a scene of the cube, which is the name of its file."""
    selection = _find_selection(matcher.source.image)
    stack = selection.array
    place = int(np.arange(stack.shape[0])[selection.key.tuple[0]][position])
    # A task carries only the scenes that it needs.
    place = stack._places[place] if hasattr(stack, "_places") else place
    return int(Path(stack.scenes[place].bands[0].asset.url).stem)
