"""Lines in one window of an image: how far each pixel stands out as part of one, and in which direction.

    image ──fill the rim of gaps──► contrast of lines, at each width ──┐
                                └─► surroundings ──► least contrast ───┴─► ratio ──► probability

The constants were chosen on synthetic scenes and by looking at Landsat and Sentinel-2 scenes; those for stretched
images on the training tiles of Lai and others (2020). `benchmarks/structure/fractures.py` scores them.
"""

import math
from typing import NamedTuple

import numpy as np

from .filters import Map, Mask, correlate, deepen, grow, mean_along, smooth
from .surroundings import (
    MEAN_REACH_PX,
    TINY,
    Curvature,
    Neighbourhood,
    Surroundings,
    describe_surroundings,
    measure_curvature,
    measure_roughness,
)

FLANKS_PX = (2, 4, 8)
"""Distances from a pixel to the flanks of its line. Each finds lines up to that width whole, and the middle of lines
up to twice as wide."""
_DIRECTIONS = 12


class Rule(NamedTuple):
    """The least contrast of a line: the sum of these multiples of the brightness, the spread and the roughness.

    `aligned` replaces `roughness` among parallel lines, where the neighbours vouch for a line.
    """

    brightness: float
    spread: float
    roughness: float
    aligned: float


_RULES = {2: Rule(0.025, 0.15, 8.0, 0.8), 4: Rule(0.03, 0.4, 16.0, 7.0), 8: Rule(0.04, 0.6, 20.0, 16.0)}
"""The rule for each distance of the flanks. The multiples of the roughness lie above the strongest line in noise and
cloud."""
_WALL_RULE = Rule(0.07, 0.5, 1.6, 0.3)
"""The rule for sunlit walls in stretched images, whose faintest relief has the contrast of a crevasse. It is applied
with white as the brightness."""
_STRETCHED_DARK_CONTRAST = 0.4
"""The additional contrast that dark lines need in a stretched image, as a share of white."""
_ALIGNMENT = (0.17, 0.37)
"""The alignments between which a rule passes from `roughness` to `aligned`."""
_CLEAR_SKEW = 1.5
"""The skew beyond which the surroundings, not the kind of image, decide between dark and bright lines."""
_BRIGHT_CONTRAST, _BRIGHT_SPREAD = 0.15, 20.0
"""The additional contrast that bright lines need unless the user asked for them, which excludes ice on water. It is a
share of the brightness, which faint streaks lack, and a multiple of the spread as far as the gradients disagree, as in
a row of icebergs."""
_WEAK_SHARE, _WEAK_REACH_PX = 0.5, 6
"""A pixel near a line needs only this share of the least contrast, so that lines keep their tapering ends."""
_ROUGH_CONTRAST = 0.1
"""Ground is rough where a thin line with this share of the brightness would be missed."""


class Lines(NamedTuple):
    """The probability of a line, its direction counter-clockwise from +x [degrees], and where texture hides lines."""

    probability: Map
    direction: Map
    is_rough: Mask


def measure_reach(flanks: tuple[int, ...]) -> int:
    """Return the distance [px] from which an image can affect the result of `find_lines`."""
    widest = max(flanks)
    rim_and_blur = 5
    return rim_and_blur + max(math.ceil(2.5 * widest) + 1, max(15, 3 * widest // 2) + MEAN_REACH_PX) + _WEAK_REACH_PX


def find_lines(image: Map, valid: Mask, white: Map, *, flanks: tuple[int, ...], shade: str, aspect: float) -> Lines:
    """Find the lines of a north-up window.

    Parameters
    ----------
    image, valid : array (y, x)
    white : array (y, x)
        As from `find_white`.
    flanks : tuple of int
        Distances to the flanks [px], from 2.
    shade : {"auto", "dark", "bright"}
    aspect : float
        The height of a pixel over its width.
    """
    fine = smooth(fill_rim(image, valid), 0.55)
    around = Neighbourhood(valid)
    curvature = measure_curvature(fine, 1)
    near = describe_surroundings(fine, curvature, around)
    direction, coherence = measure_direction(fine, aspect)
    # 1. Choose between dark and bright lines.
    is_stretched = white > 0
    is_bright = np.where(is_stretched, near.skew > -_CLEAR_SKEW, near.skew > _CLEAR_SKEW)
    against_water = _BRIGHT_CONTRAST * near.brightness + _BRIGHT_SPREAD * (1 - coherence) * near.spread
    extra = np.where(is_bright, against_water, _STRETCHED_DARK_CONTRAST * white)
    if shade != "auto":
        is_bright = np.full(image.shape, shade == "bright")
        extra = np.zeros_like(extra)
    # 2. Compare the contrast at each width with the least that counts there.
    ratio = np.zeros_like(fine)
    brightest = np.zeros_like(fine)
    for flank in flanks:
        if flank > 2:
            curvature = measure_curvature(smooth(fine, flank / 2.5), flank // 2)
        roughness = measure_roughness(curvature, around)
        dark, bright = measure_contrast(fine, flank)
        least = _apply(_RULES[min(flank, 8)], near.brightness, near, roughness)
        np.fmax(ratio, np.where(is_bright, bright, dark) / (least + extra), out=ratio, where=valid)
        np.maximum(brightest, bright, out=brightest)
        if flank == flanks[0]:
            is_rough = ~is_stretched & (least > _ROUGH_CONTRAST * near.brightness)
        if flank == flanks[-2:][0]:
            wall_curvature = curvature
            wall_roughness = roughness
    ratio = np.minimum(ratio / _WEAK_SHARE, grow(ratio, _WEAK_REACH_PX))
    # 3. The bright lines of stretched images are sunlit walls, with a rule of their own.
    if (is_wall := is_stretched & is_bright & valid).any():
        walls = _measure_walls(wall_curvature, brightest, coherence) * fine
        np.divide(walls, white * _apply(_WALL_RULE, white, near, wall_roughness), out=ratio, where=is_wall)
    odds = np.square(np.square(np.clip(ratio, 0, 30)))
    return Lines(odds / (1 + odds), direction, is_rough)


def _measure_walls(curvature: Curvature, contrast: Map, coherence: Map) -> Map:
    """Return the strength of sunlit walls; a shadow on one side may make up for a low `contrast` on the other."""
    mean, axial, diagonal = curvature
    convexity = np.sqrt(axial * axial + diagonal * diagonal) - mean
    return np.asarray(np.minimum(3 * contrast, convexity) * np.sqrt(np.sqrt(coherence)))


def _apply(rule: Rule, brightness: Map, near: Surroundings, roughness: Map) -> Map:
    """Return the least contrast of a line."""
    low, high = _ALIGNMENT
    factor = rule.roughness + (rule.aligned - rule.roughness) * np.clip((near.alignment - low) / (high - low), 0, 1)
    return np.asarray(rule.brightness * brightness + rule.spread * near.spread + factor * roughness + TINY)


def fill_rim(image: Map, valid: Mask) -> Map:
    """Continue an image 4 px into its gaps, so that their edges are no steps; beyond that it is NaN."""
    known = np.where(valid, image, np.float32(0))
    weight = smooth(valid.astype(np.float32), 1.5)
    return np.where(valid, known, smooth(known, 1.5) / np.where(weight > 0, weight, np.float32(np.nan)))


def measure_contrast(image: Map, flank: int) -> tuple[Map, Map]:
    """Return how much darker, and how much brighter, the best line through each pixel is than both its flanks."""
    dark = np.zeros_like(image)
    bright = np.zeros_like(image)
    half_length = max(4, 1.5 * flank)
    width = image.shape[1]
    for angle in np.arange(_DIRECTIONS) * math.pi / _DIRECTIONS:
        # Rounded twice, so that halves fall alike in mirrored directions.
        sine = round(math.sin(angle), 6)
        cosine = round(math.cos(angle), 6)
        end = round(half_length * sine), round(half_length * cosine)
        across = round(flank * cosine) * width - round(flank * sine)
        means = mean_along(image, end)
        deepen(image.ravel(), means.ravel(), end[0] * width + end[1], across, dark.ravel(), bright.ravel())
    return dark, bright


def measure_direction(image: Map, aspect: float) -> tuple[Map, Map]:
    """Return the direction across the gradients within 3 px [degrees], and how well they agree, from 0 to 1."""
    # Scharr's weights, whose direction is true also for lines of one pixel.
    taps = {(side, step): step * weight / 32 for side, weight in ((-1, 3), (0, 10), (1, 3)) for step in (-1, 1)}
    east = correlate(image, taps)
    north = correlate(image, {(right, down): -weight / aspect for (down, right), weight in taps.items()})
    unknown = np.isnan(east + north)
    east[unknown] = north[unknown] = 0
    sine = smooth(2 * east * north, 3)
    cosine = smooth(east * east - north * north, 3)
    energy = smooth(east * east + north * north, 3) + TINY
    direction = 90 + np.arctan2(sine, cosine) * np.float32(90 / math.pi)
    coherence = np.sqrt(np.square(sine / energy) + np.square(cosine / energy))
    return np.where((direction >= 180) | (direction < 0), np.float32(0), direction), coherence
