"""Scores of `fractures`: on the labelled tiles of Lai and others (2020), on synthetic scenes, and on empty ones."""

import io
from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from PIL import Image
from scipy import ndimage

from ogive import structure
from ogive.core.grid import georeference
from ogive.testing.fractures import crevasse_field
from ogive.testing.textures import fractal
from support import DATA
from support.synthetic.rifts import Rift

TOLERANCE = np.hypot(*np.mgrid[-2:3, -2:3]) <= 2
"""A found pixel and a true one match within 2 px."""


class Counts(NamedTuple):
    """Pixels: found, found near a true one, true, true near a found one, and with a value."""

    found: int
    right: int
    true: int
    recalled: int
    mapped: int


def on_map(values: NDArray[Any], pixel: float = 125.0) -> xr.DataArray:
    """Place an array somewhere in Antarctica."""
    geobox = GeoBox(values.shape, Affine(pixel, 0, 1_470_000, 0, -pixel, 1_480_000), "EPSG:3031")
    return xr.DataArray(values, georeference(geobox), ("y", "x"))


def read_tiles(split: str) -> Iterator[tuple[str, NDArray[Any], NDArray[np.bool_]]]:
    """Yield the name, the image and the labels of each tile of "trainset", "validset" or "testset"."""
    folder = DATA / "truth" / "antarctic_fractures" / split
    if not (paths := sorted(folder.glob("*[0-9].tif"))):
        raise SystemExit(f"{folder} holds no tiles: set OGIVE_DATA")
    for path in paths:
        with Image.open(path) as image, Image.open(path.with_stem(f"{path.stem}_mask")) as labels:
            yield path.stem.removeprefix("fracture_"), np.array(image), np.array(labels) > 0


def count(probability: NDArray[Any], truth: NDArray[np.bool_], threshold: float = 0.5) -> Counts:
    """Compare a map with the truth; true pixels in its gaps count as missed."""
    found = probability >= threshold
    right, recalled = (a & ndimage.binary_dilation(b, TOLERANCE) for a, b in ((found, truth), (truth, found)))
    return Counts(*(int(pixels.sum()) for pixels in (found, right, truth, recalled, np.isfinite(probability))))


def pool(counts: Iterable[Counts]) -> dict[str, float]:
    """Return the scores of the pixels of several scenes together."""
    total = Counts(*np.sum([Counts(0, 0, 0, 0, 0), *counts], axis=0))
    share = {"found %": 100 * total.found / max(total.mapped, 1)}
    if not total.true:
        return share
    precision, recall = total.right / max(total.found, 1), total.recalled / total.true
    return {"F1": 2 * precision * recall / (precision + recall or 1), "precision": precision, "recall": recall, **share}


def tabulate(counts: dict[str, Counts]) -> pd.DataFrame:
    """Return the scores of each labelled tile, of all tiles, and of those without a label."""
    rows = {name: pool([tile]) for name, tile in counts.items() if tile.true}
    rows["all tiles"] = pool(counts.values())
    rows["empty tiles"] = pool(tile for tile in counts.values() if not tile.true)
    return pd.DataFrame.from_dict(rows, "index")


def score_tiles(split: str, names: Iterable[str] | None = None) -> pd.DataFrame:
    """Score the defaults on the tiles as they come."""
    return tabulate(
        {
            name: count(structure.fractures(on_map(image))["fracture"].values, labels)
            for name, image, labels in read_tiles(split)
            if names is None or name in names
        }
    )


def score_synthetic(seeds: Iterable[int]) -> pd.DataFrame:
    """Score crevasse fields and rifts; the filter's constants were chosen on seeds from 100."""
    rows, seeds = {}, list(seeds)
    for lighting in ("dark", "flank"):
        fields = [crevasse_field(seed, lighting=lighting) for seed in seeds]
        pairs = [(structure.fractures(field["image"]).compute(), field) for field in fields]
        turns = [((maps["direction"] - field["direction"] + 90) % 180 - 90).values for maps, field in pairs]
        rows[f"crevasses, {lighting}"] = {
            **pool(count(maps["fracture"].values, field["truth"].values) for maps, field in pairs),
            "direction bias": np.nanmean(turns),
            "median miss": np.nanmedian(np.abs(turns)),
            "RMSE": np.sqrt(np.nanmean(np.square(turns))),
        }
    for name, options in (("rifts", {}), ("rifts, low sun", {"sun": True}), ("rifts, filled", {"fill": 0.7})):
        rifts = [Rift(seed, scenes=2, **options) for seed in seeds]
        maps = [structure.fractures(rift.cube().isel(time=1))["fracture"].values for rift in rifts]
        rows[name] = pool(count(found, rift_truth(rift, 1)) for found, rift in zip(maps, rifts, strict=True))
    return pd.DataFrame.from_dict(rows, "index")


def rift_truth(rift: Rift, scene: int) -> NDArray[np.bool_]:
    """Return the pixels within a rift, or within half a pixel of its axis."""
    axis = rift.truth().geometry[scene].coords
    axes = georeference(rift.grid)
    x, y = np.meshgrid(axes["x"].values, axes["y"].values)
    inside = np.zeros(rift.shape, bool)
    for east, north in axis:
        inside |= np.hypot(x - east, y - north) <= max(rift.opening_at(east, north, scene), rift.pixel) / 2
    return inside


def make_empty_scenes(seed: int, size: int = 256) -> dict[str, NDArray[Any]]:
    """Return scenes without any fracture."""
    rng, shape = np.random.default_rng(seed), (size, size)
    noise = rng.standard_normal(shape)
    billows = fractal(shape, rng, exponent=1.8, longest=60.0, psf=1.0)
    rows, columns = np.indices(shape)
    is_land = columns > size / 2 + 0.4 * (rows - size / 2) + 12 * np.sin(rows / 19 + seed)
    bergs = ndimage.gaussian_filter(1.0 * (rng.random(shape) < 0.001), 0.9)
    jpeg = io.BytesIO()
    haze = 150 + 12 * ndimage.gaussian_filter(billows, 4) + 2 * noise
    Image.fromarray(haze.astype(np.uint8)).save(jpeg, "JPEG", quality=30)
    return {
        "flat snow": np.full(shape, 0.9),
        "drifted snow": crevasse_field(seed, sets=0, size=size)["image"].values,
        "noise": 1 + 0.2 * noise,
        "speckle": rng.gamma(4, size=shape),
        "open water": 0.01 + 0.005 * noise,
        "icebergs": 0.03 + 0.002 * noise + 3 * bergs,
        "cloud": np.exp(0.25 * billows),
        "JPEG blocks": np.array(Image.open(jpeg)),
        "shore": ndimage.gaussian_filter(np.where(is_land, 0.8, 0.05), 0.6) + 0.005 * noise,
        "edge of zeros": np.where(is_land[rows // 8 * 8, columns // 8 * 8], 0.8 + 0.01 * noise, 0),
        "stripes of no data": np.where((rows + columns // 6) % 32 < 3, np.nan, 0.8 + 0.01 * noise),
    }


def score_empty(seeds: Iterable[int]) -> pd.DataFrame:
    """Count the pixels that are found where there is nothing."""
    rows = []
    for seed in seeds:
        for name, image in make_empty_scenes(seed).items():
            fracture = structure.fractures(on_map(image, 10.0))["fracture"].values
            rows.append((name, (fracture >= 0.5).sum(), np.isfinite(fracture).sum(), np.nanmax(fracture)))
    table = pd.DataFrame(rows, columns=["scene", "found", "mapped", "largest"])
    return table.groupby("scene", sort=False).agg({"found": "sum", "mapped": "sum", "largest": "max"})
