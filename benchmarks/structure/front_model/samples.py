"""Training samples: warped scenes with drawn fronts, synthetic fjords, and real surfaces joined at a made-up front."""

from collections.abc import Sequence
from functools import lru_cache
from pathlib import Path
from typing import NamedTuple

import geopandas as gpd
import numpy as np
from numpy.random import Generator
from scipy import ndimage

from ogive.core import grid, ground
from ogive.structure._fractures.images import read_scenes
from ogive.structure._fronts.box import Box, Floats
from ogive.structure._fronts.network import Maps, compute_inputs
from ogive.structure._fronts.pixels import fill_gaps, straighten
from support.synthetic.calving import CONDITIONS, Fjord

from . import fjords
from .fjords import COLUMNS, ROWS, SHAPE, cover, draw_line, draw_scale

_FJORD_SEEDS = (1000, 1450)
"""Tests and benchmarks use lower seeds."""
_CONDITIONS = (*CONDITIONS, *("melange", "melange", "tabular", "cloud") * 2)
"""The conditions of synthetic fjords; the misleading ones come more often."""
_EXACT_PX, _DRAWN_PX = 0.5, 0.9
"""The width of a label, 1 sigma."""


class LabelledScene(NamedTuple):
    """A straightened image whose glacier has a brightness of 1, and the column of its front in each row."""

    image: Floats
    front: Floats


class Sample(NamedTuple):
    """The inputs of the network, and the outputs that it should give."""

    inputs: Maps
    front: Maps
    """(rows, columns + 1): the probability of each column, and last that the row shows no front."""
    is_glacier: Maps


def read_labels(folder: Path) -> dict[str, list[LabelledScene]]:
    """Read the scenes of each glacier; `train_fronts` describes the folder."""
    lines = gpd.read_file(folder / "centrelines.geojson").set_index("glacier")
    glaciers: dict[str, list[LabelledScene]] = {}
    for drawn in gpd.read_file(folder / "fronts.geojson").itertuples():
        scene = read_scenes(folder / drawn.file, None)
        line = lines.loc[[drawn.glacier]]
        box = Box.along(line.geometry, 1.25 * float(line["width"].iloc[0]), grid.geobox_of(scene))
        pixel = ground.pixel_size(box.geobox)
        image = straighten(scene, box, *box.lay_out(pixel), 1.0)
        offsets = (np.arange(len(image)) - len(image) // 2) * pixel
        front = np.interp(offsets, box.strips, box.cross(drawn.geometry)) / pixel
        image = fill_gaps(image, np.isnan(image))[np.isfinite(front)]
        glaciers.setdefault(drawn.glacier, []).append(
            LabelledScene(image / image[:, :50].mean(), front[np.isfinite(front)])
        )
    return glaciers


def draw_sample(rng: Generator, glaciers: Sequence[Sequence[LabelledScene]]) -> Sample:
    """Draw a sample. All glaciers are equally likely; without any, it is synthetic."""

    def pick() -> LabelledScene:
        scenes = glaciers[int(rng.integers(len(glaciers)))]
        return scenes[int(rng.integers(len(scenes)))]

    # Some boxes end before the front, and a few begin beyond it.
    middle = rng.choice([rng.uniform(20, 145), rng.uniform(170, 220), -30], p=[0.88, 0.1, 0.02])
    kind = rng.random()
    width = _EXACT_PX
    is_clouded = False
    if kind < 0.2:
        seed = int(rng.integers(*_FJORD_SEEDS))
        is_clouded = _CONDITIONS[seed % len(_CONDITIONS)] == "cloud"
        image, front = _warp(rng, _render_fjord(seed), middle, rng.choice([1, 1, 1, 2]) * draw_scale(rng, 0.9, 1.2))
    elif kind < 0.5 and glaciers:
        scale = draw_scale(rng, 0.45, 1.5)
        (image, front) = _warp(rng, pick(), middle, scale)
        width = _DRAWN_PX / min(scale, 1)
        # In another band or season, the fjord is brighter or darker against the glacier.
        if rng.random() < 0.5:
            image *= 1 + rng.uniform(-0.35, 0.1) * cover(front - COLUMNS, 2)
        if rng.random() < 0.2:
            image = np.maximum(2.2 - image, 0.05)
    else:
        front = middle + draw_line(rng)
        sun = rng.uniform(0, 2 * np.pi)
        beyond = COLUMNS - front
        has_real_ice, has_real_sea = rng.random(2) < (0.3 if glaciers else 0)
        ice = _cut_surface(rng, pick(), middle, -1) if has_real_ice else fjords.draw_glacier(rng, beyond)
        sea = _cut_surface(rng, pick(), middle, 1) if has_real_sea else fjords.draw_sea(rng, beyond, ice, sun)
        if rng.random() < 0.03:  # smooth snow against water
            ice = 1 + 0.02 * rng.random() * ice
            sea = fjords.draw_water(rng)
        image = ndimage.gaussian_filter(fjords.join_at_cliff(rng, beyond, ice, sea, sun), draw_scale(rng, 0.25, 0.9))
    image, is_hidden = fjords.disturb(rng, image)
    label = np.exp(-0.5 * ((COLUMNS - front) / width) ** 2)
    label = label / np.maximum(label.sum(1, keepdims=True), 1) * ~(is_hidden | is_clouded)
    label = np.column_stack([label, 1 - label.sum(1)]).round(4)
    side = rng.choice([-1, 1])
    return Sample(*(np.asarray(x[::side], np.float32) for x in (compute_inputs(image), label, cover(COLUMNS - front))))


@lru_cache(_FJORD_SEEDS[1] - _FJORD_SEEDS[0])
def _render_fjord(seed: int) -> LabelledScene:
    fjord = Fjord(seed=seed, bay=seed * 37 % 500 - 250)
    image = fjord.cube([fjord.start], _CONDITIONS[seed % len(_CONDITIONS)])["image"][0, 32:-32]
    front = (fjord.front_x(fjord.start, image["y"].values) - image["x"].values[0]) / fjord.pixel
    return LabelledScene(image.values / image.values[:, :50].mean(), front)


def _warp(rng: Generator, scene: LabelledScene, middle: float, scale: float) -> tuple[Floats, Floats]:
    """Stretch, shear and bend a scene, with its front around the column `middle`; return image and front (rows, 1)."""
    height, length = scene.image.shape
    rows = ROWS * scale + rng.uniform(*sorted((0, height - SHAPE[0] * scale)))
    own = np.interp(_fold(rows, 0, height - 1), np.arange(height), scene.front)
    stretch = scale * draw_scale(rng, 0.75, 1.33)
    bend = ndimage.gaussian_filter1d(draw_line(rng), 2, axis=0)
    front = middle + (own - own.mean()) / stretch + rng.uniform(0, 0.8) * bend
    columns = own + (COLUMNS - front) * stretch
    # Each side is mirrored within itself, so that the front appears once.
    columns = np.where(columns < 0, _fold(columns, 0, max(scene.front.min() - 5, 5)), columns)
    columns = np.where(
        columns > length - 1, _fold(columns, length - 1, min(scene.front.max() + 5, length - 5)), columns
    )
    rows = rows + rng.normal(0, 0.1) * scale * (COLUMNS - front)
    return ndimage.map_coordinates(scene.image, [rows, columns], np.float64, order=2, mode="mirror"), front


def _cut_surface(rng: Generator, scene: LabelledScene, middle: float, side: int) -> Floats:
    """Fill a sample with a scene's glacier (`side` -1) or its fjord (1), at a random brightness and contrast."""
    near, far = (scene.front.min() - 4, 0) if side < 0 else (scene.front.max() + 4, scene.image.shape[1] - 1)
    scale = draw_scale(rng, 0.5, 1.3)
    rows = ROWS * scale + rng.uniform(0, len(scene.image)) + rng.normal(0, 0.1) * COLUMNS
    columns = _fold(
        near + side * rng.uniform(0, 20) + (COLUMNS - middle) * scale + rng.normal(0, 0.2) * ROWS, near, far
    )
    surface = ndimage.map_coordinates(scene.image, [rows, columns], order=1, mode="mirror").clip(0.01)
    return np.asarray(surface ** draw_scale(rng, 0.7, 1.8) * (rng.uniform(0.6, 1.1) if side > 0 else 1))


def _fold(values: Floats, start: float, end: float) -> Floats:
    """Mirror values at both ends of an interval until they lie in it."""
    return np.asarray(end - (end - start) * np.abs((values - start) / (end - start) % 2 - 1))
