"""Random fjords in a straightened box, with melange, sea ice, shadows and clouds. The glacier's brightness is about 1.

The ranges are wider than nature's, because the few glaciers with drawn fronts cannot teach what varies between fjords.
"""

from functools import cache

import numpy as np
from numpy.random import Generator
from numpy.typing import NDArray
from scipy import ndimage

from ogive.testing.textures import Floats, fractal

SHAPE = (48, 160)
"""Pixels of a sample, across the flow and along it."""
ROWS = np.arange(SHAPE[0])[:, None]
COLUMNS = np.arange(SHAPE[1])
_N_FIELDS = 48
_FIELD_PX = 256


def draw_scale(rng: Generator, low: float, high: float) -> float:
    """Draw a number whose logarithm is uniform."""
    return float(low * (high / low) ** rng.random())


def draw_line(rng: Generator) -> Floats:
    """Draw the columns (rows, 1) of a ragged, curved line across the box, around 0."""
    across = ROWS / SHAPE[0] - 0.5
    steps = rng.standard_t(2.5, ROWS.shape).clip(-25, 25) * draw_scale(rng, 0.15, 1.3)
    ragged = ndimage.gaussian_filter1d(steps.cumsum(0), draw_scale(rng, 0.6, 3), axis=0)
    line = rng.normal(0, 18) * across + rng.normal(0, 30) * across**2 + ragged
    return np.asarray(line - line.mean())


def cover(distance: Floats, softness: float = 1.0) -> Floats:
    """Return the share of each pixel that lies where a signed distance is negative."""
    return np.asarray(np.clip(0.5 - distance / softness, 0, 1))


def draw_field(rng: Generator, kind: str) -> Floats:
    """Draw noise of standard deviation 1: "grain", "crevasses", "stripes", "patches" or "billows"."""
    field = _make_field(kind, int(rng.integers(_N_FIELDS)))
    top, left = rng.integers(_FIELD_PX, size=2)
    return np.asarray(field[(ROWS + top) % _FIELD_PX, (COLUMNS + left) % _FIELD_PX] * rng.choice([-1, 1]))


@cache
def _make_field(kind: str, seed: int) -> Floats:
    rng = np.random.default_rng([seed, *kind.encode()])
    shape = (_FIELD_PX, _FIELD_PX)
    if kind in ("patches", "billows"):
        return fractal(shape, rng, exponent=rng.uniform(1.7, 2.6), longest=128 if kind == "billows" else 24, psf=0.6)
    if kind == "stripes":
        sizes = (draw_scale(rng, 0.5, 3), draw_scale(rng, 8, 50))
        angle = rng.normal(0, 9)
    elif kind == "crevasses":
        sizes = (draw_scale(rng, 1, 6), draw_scale(rng, 0.3, 1.3))
        angle = rng.normal(0, 28)
    else:
        sizes = (draw_scale(rng, 0.3, 1.3),) * 2
        angle = 0.0
    field = ndimage.gaussian_filter(rng.normal(size=shape), sizes, mode="wrap")
    if kind == "crevasses":  # a lit wall and a shaded one
        field -= rng.random() * np.roll(field, 2, 1)
    field = ndimage.rotate(field, angle, reshape=False, order=1, mode="grid-wrap")
    return np.asarray(field / field.std())


def draw_glacier(rng: Generator, beyond: Floats) -> Floats:
    """Draw the surface of a glacier; `beyond` is the distance from its front."""
    roughness = draw_scale(rng, 0.02, 0.22)
    crevasses = sum(rng.random() * draw_field(rng, kind) for kind in ("crevasses", "crevasses", "grain"))
    growth = rng.uniform(0, 1.5) * (np.exp(-np.abs(beyond) / draw_scale(rng, 15, 150)) - 0.7)
    relief = crevasses * np.exp(growth + rng.uniform(0, 0.6) * draw_field(rng, "billows"))
    for kind, most in (("stripes", 1.2), ("billows", 1.2), ("patches", 0.5)):
        relief += draw_scale(rng, 0.1, most) * draw_field(rng, kind)
    for _ in range(rng.poisson(0.9)):  # rifts behind the front, which do not span the glacier
        distance = beyond + draw_scale(rng, 5, 70) + 0.3 * draw_line(rng)
        extent = np.exp(-(((ROWS - rng.uniform(0, SHAPE[0])) / rng.uniform(4, 22)) ** 2))
        relief += (
            extent * np.exp(-(distance**2) / rng.uniform(0.6, 3)) * (rng.normal(-1, 2) + rng.normal(0, 3) * distance)
        )
    ice = np.maximum(1 + roughness * relief, 0.1)
    if rng.random() < 0.25:  # a moraine
        distance = np.abs(ROWS - rng.uniform(0, SHAPE[0]) + rng.normal(0, 0.1) * beyond) - draw_scale(rng, 0.5, 5)
        ice *= 1 - rng.uniform(0.1, 0.8) * cover(distance, 2)
    if rng.random() < 0.15:  # ponds
        ice *= 1 - rng.uniform(0.2, 0.8) * cover(2.3 - draw_field(rng, "patches"), 0.3)
    return np.asarray(ice)


def draw_water(rng: Generator) -> Floats:
    """Draw open water."""
    return draw_scale(rng, 0.04, 0.55) + draw_scale(rng, 0.001, 0.02) * draw_field(rng, "billows")


def draw_sea(rng: Generator, beyond: Floats, ice: Floats, sun: float) -> Floats:
    """Draw what lies beyond the front: water or sea ice, an apron of melange, and icebergs of the glacier's ice."""
    roughness = float(np.abs(np.diff(ice)).mean())
    level = float(np.clip(rng.normal(1.05, 0.25), 0.4, 1.7))
    sea = water = draw_water(rng)
    if rng.random() < 0.35:  # sea ice with leads
        is_lead = cover(np.abs(draw_field(rng, "billows")) - rng.uniform(-0.15, 0.1), 0.1)
        sea = water + (level * rng.uniform(0.8, 1.15) + 0.01 * draw_field(rng, "patches") - water) * (1 - is_lead)
    if rng.random() < 0.8:
        blocks = np.maximum(draw_field(rng, "grain") - rng.uniform(0.3, 2), 0)
        relief = draw_scale(rng, 0.1, 1.3) * draw_field(rng, "grain") + rng.uniform(0, 4) * _shade(blocks, sun)
        relief *= np.exp(0.4 * draw_field(rng, "patches"))
        melange = level + roughness * (relief + draw_scale(rng, 0.05, 0.6) * draw_field(rng, "patches"))
        end = beyond - draw_scale(rng, 8, 400) + 0.5 * draw_line(rng)
        end += draw_scale(rng, 0.5, 12) * draw_field(rng, "patches")
        share = cover(end) * cover(draw_field(rng, "patches") - rng.uniform(1, 7), 0.3)
        sea = sea + (melange - sea) * share
    height, tops, slopes = np.zeros((3, *SHAPE))
    smallest = draw_scale(rng, 0.7, 2.5)
    spread = draw_scale(rng, 10, 100)
    for _ in range(int(draw_scale(rng, 0.7, 110))):
        size = min(smallest * (1 + rng.pareto(1.3)), 22)
        y = int(rng.integers(SHAPE[0]))
        x = int(0.6 * size + 1 + rng.exponential(spread) - beyond[y, 0])
        if not 0 <= x < SHAPE[1]:
            continue
        reach = int(2 * size) + 2
        at = np.s_[max(y - reach, 0) : y + reach, max(x - reach, 0) : x + reach]
        angles = (np.arange(6) + rng.random() + rng.uniform(-0.35, 0.35, 6))[:, None, None] * np.pi / 3
        sides = np.cos(angles) * (COLUMNS[at[1]] - x) + np.sin(angles) * (ROWS[at[0]] - y) * rng.uniform(0.5, 1.2)
        share = cover((sides - size * rng.uniform(0.4, 1, angles.shape)).max(0)) * cover(2 - beyond[at])
        top = ice[at] if rng.random() < 0.5 else level * rng.uniform(0.85, 1.2)  # upright, or capsized and smooth
        tops[at], height[at] = np.where(share > 0, top, tops[at]), np.maximum(height[at], share)
        slopes[at] = slopes[at] * (1 - share) + _shade(share, sun)
    return np.asarray((sea + (tops - sea) * height) * (1 + draw_scale(rng, 0.15, 1.1) * slopes))


def join_at_cliff(rng: Generator, beyond: Floats, ice: Floats, sea: Floats, sun: float) -> Floats:
    """Put glacier and sea together, with a cliff that is lit or casts a shadow."""
    is_ice = cover(beyond)
    strength = draw_scale(rng, 0.06, 0.7) * np.clip(1 + 0.5 * draw_field(rng, "patches"), 0, 1.3)
    length = draw_scale(rng, 0.5, 5)
    shadow = ndimage.shift(is_ice, (length * np.sin(sun), length * np.cos(sun)), order=1, mode="nearest")
    sea = sea * (1 - strength * shadow)
    return np.asarray((sea + (ice - sea) * is_ice) * (1 + strength * np.maximum(_shade(is_ice, sun), 0)))


def _shade(height: Floats, sun: float) -> Floats:
    """Return the slope that faces light which travels at the angle `sun` to the flow."""
    across, along = np.gradient(height)
    return np.asarray(np.sin(sun) * across + np.cos(sun) * along)


def disturb(rng: Generator, image: Floats) -> tuple[Floats, NDArray[np.bool_]]:
    """Add rock, shadow, cloud, a sensor's faults and gaps; return the image, and where it hides the fjord."""
    is_hidden = np.zeros(SHAPE, bool)
    noise = np.abs(np.diff(image)).mean() * draw_scale(rng, 0.02, 0.4)
    wall = ROWS - rng.uniform(-5, 20) + rng.normal(0, 0.12) * (COLUMNS - 80) + 3 * draw_field(rng, "billows")
    if rng.random() < 0.1:
        rock = draw_scale(rng, 0.15, 1.1) * np.exp(0.2 * draw_field(rng, "patches") + 0.05 * draw_field(rng, "grain"))
        image = image + (rock - image) * cover(wall)
        is_hidden = wall < 0
    if rng.random() < 0.25:  # the shadow of a mountain or a cloud
        edge = COLUMNS - rng.uniform(20, 150) + rng.uniform(0, 2) * draw_line(rng)
        shape = (edge, -edge, -edge, wall - 10, 15 * draw_field(rng, "billows") + 5)[rng.integers(5)]
        image = image * (1 - rng.uniform(0.2, 0.85) * cover(shape, draw_scale(rng, 0.7, 10)))
    if rng.random() < 0.2:
        opacity = np.clip(rng.uniform(-0.2, 1.1) + draw_scale(rng, 0.1, 1.2) * draw_field(rng, "billows"), 0, 1)
        cloud = rng.uniform(0.7, 1.5) + draw_scale(rng, 0.01, 0.15) * draw_field(rng, "billows")
        image = image + (cloud - image) * opacity
        is_hidden = is_hidden | (opacity > 0.9)
    image = np.maximum(image, 0.01) ** draw_scale(rng, 0.6, 1.6) + noise * rng.normal(size=SHAPE)
    if rng.random() < 0.1:  # saturation
        image = np.minimum(image, np.quantile(image, rng.uniform(0.3, 0.9)))
    if rng.random() < 0.12:  # the stripes of Landsat 7
        angle = rng.uniform(0, np.pi)
        period = draw_scale(rng, 16, 66)
        phase = (np.sin(angle) * ROWS + np.cos(angle) * COLUMNS) / period + rng.random()
        image[phase % 1 < rng.uniform(0.05, 0.4)] = np.nan
    if rng.random() < 0.1:  # a cloud mask
        image[draw_field(rng, "billows") > rng.uniform(0, 1.5)] = np.nan
    if rng.random() < 0.3:  # a smaller box
        image[rng.integers(17, SHAPE[0]) :] = image[:, rng.integers(130, SHAPE[1]) :] = np.nan
    return image, is_hidden | np.isnan(image)
