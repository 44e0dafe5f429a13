"""Images of fields of crevasses, with exactly known answers.

A fracture is a set of bands of given brightness along a curve. Each band is blurred analytically by the sensor's
point spread function, so a crack of a tenth of a pixel is as faint as it would be in a real image.
"""

from typing import Any, Literal, NamedTuple

import numpy as np
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox
from scipy.special import ndtr

from ..core.grid import georeference
from ..errors import ParameterError
from .textures import Floats, fractal

_BLUR_PX = 0.6
"""Standard deviation of the point spread function, the pixel's own area included."""
_ICE = 0.7
"""Reflectance of the ice."""
_CORNER = (1_470_000.0, 1_480_000.0)
"""North-west corner in EPSG:3031, near 71° S, where a unit of the map is a metre on the ground."""
_IMAGE = {"grid_mapping": "mapping", "long_name": "reflectance", "units": "1"}


def _make_grid(shape: tuple[int, int], pixel: float) -> GeoBox:
    return GeoBox(shape, Affine(pixel, 0, _CORNER[0], 0, -pixel, _CORNER[1]), "EPSG:3031")


def _band(across: Floats, low: Any, high: Any) -> Floats:
    """Return the share of each pixel's light that comes from between two distances across a curve [px]."""
    return np.asarray(ndtr((across - low) / _BLUR_PX) - ndtr((across - high) / _BLUR_PX))


def _make_ice(shape: tuple[int, int], rng: np.random.Generator, texture: float) -> Floats:
    """Return the relative brightness of unbroken ice: drifts that the wind has drawn out, and broad undulations."""
    drifts = fractal(shape, rng, exponent=1.0, longest=24.0, psf=_BLUR_PX, stretch=(1.0, 1.6))
    swell = fractal(shape, rng, exponent=2.0, longest=float(max(shape)), psf=6.0)
    return 1 + texture * (drifts + 2 * swell)


class _Crevasse(NamedTuple):
    """An arc, by its middle, its heading there [rad] and its curvature [1/px]; lengths in pixels, y up."""

    x: float
    y: float
    heading: float
    curvature: float
    length: float
    width: float
    contrast: float


def crevasse_field(
    seed: int = 0,
    *,
    size: int = 256,
    pixel: float = 10.0,
    sets: int = 3,
    lighting: Literal["dark", "flank", "mixed"] = "mixed",
    texture: float = 0.03,
    noise: float = 0.01,
) -> xr.Dataset:
    """Draw sets of straight and curved crevasses on textured ice, with unbroken ice between the sets.

    Crevasses are 0.7 to 3.5 px wide and 14 to 70 px long, narrow towards their ends, and take 20 to 70 % of the light.
    Sets may overlap.

    Parameters
    ----------
    seed : int
    size : int
        Pixels along each side.
    pixel : float
        Pixel size [m].
    sets : int
        The number of sets, in turn arcs and straight; 0 gives unbroken ice.
    lighting : {"dark", "flank", "mixed"}
        Dark lines, or a shadow beside a sunlit wall; "mixed" draws one of the two for each set.
    texture, noise : float
        Standard deviation of the drifts on the ice, and of the sensor's noise, as shares of the ice's brightness.

    Returns
    -------
    xr.Dataset
        On (y, x): `image`; `truth`, True where a pixel's centre lies in a crevasse or within half a pixel of its axis;
        and there `direction` [degrees counter-clockwise from +x, 0 to 180] and `width` [m], which are NaN elsewhere.

    Examples
    --------
    >>> field = crevasse_field(1, size=128)
    >>> bool(0.01 < field["truth"].mean() < 0.2), bool(crevasse_field(sets=0, size=32)["truth"].any())
    (True, False)
    """
    if lighting not in ("dark", "flank", "mixed"):
        raise ParameterError("lighting", rule="must be dark, flank or mixed", value=repr(lighting))
    rng = np.random.default_rng(seed)
    image = _make_ice((size, size), rng, texture)
    direction, width = np.full((2, size, size), np.nan)
    sun = rng.uniform(0, 2 * np.pi)
    for number in range(sets):
        is_lit = {"dark": False, "flank": True, "mixed": rng.random() < 0.5}[lighting]
        for crevasse in _plan_set(rng, size, is_curved=number % 2 == 0):
            _draw_crevasse(crevasse, sun if is_lit else None, image, direction, width)
    image = _ICE * (image + noise * rng.standard_normal(image.shape))
    maps = {
        "image": (image.astype(np.float32), _IMAGE),
        "truth": (np.isfinite(width), {"long_name": "in a crevasse"}),
        "direction": (direction, {"long_name": "direction of the crevasse", "units": "degree"}),
        "width": (width * pixel, {"long_name": "width of the crevasse", "units": "m"}),
    }
    return xr.Dataset(
        {name: (("y", "x"), values, {"grid_mapping": "mapping", **attrs}) for name, (values, attrs) in maps.items()},
        georeference(_make_grid((size, size), pixel)),
    )


def _plan_set(rng: np.random.Generator, size: int, *, is_curved: bool) -> list[_Crevasse]:
    """Lay rows of crevasses into a round patch, as concentric arcs or nearly straight."""
    reach = rng.uniform(0.16, 0.26) * size
    centre = rng.uniform(0.15, 0.85, 2) * size
    radius = reach * (rng.uniform(1.6, 3.0) if is_curved else 1000.0)
    outward = rng.uniform(0, 2 * np.pi)
    spacing = rng.uniform(7.0, 14.0)
    pole = centre - radius * np.array([np.cos(outward), np.sin(outward)])
    crevasses = []
    for row in np.arange(-reach + 2, reach - 2, spacing):
        end = np.sqrt(reach**2 - row**2)
        along = -end + rng.uniform(0, 10)
        while along + 14 < end:
            length = min(rng.uniform(14, 70), end - along)
            own_radius = radius + row + rng.uniform(-0.15, 0.15) * spacing
            angle = outward + (along + length / 2) / own_radius
            x, y = pole + own_radius * np.array([np.cos(angle), np.sin(angle)])
            heading = angle + np.pi / 2 + rng.normal(0, 0.04)
            width = float(np.exp(rng.uniform(np.log(0.7), np.log(3.5))))
            crevasses.append(_Crevasse(x, y, heading, 1 / own_radius, length, width, rng.uniform(0.2, 0.7)))
            along += length + rng.uniform(3, 16)
    return crevasses


def _draw_crevasse(crevasse: _Crevasse, sun: float | None, image: Floats, direction: Floats, width: Floats) -> None:
    """Draw one crevasse into the three maps; `sun` is the direction towards the sun [rad], or None for a dark line."""
    size = image.shape[0]
    reach = crevasse.length / 2 + 6
    rows, columns = (
        slice(*np.clip([int(middle - reach), int(middle + reach) + 1], 0, size))
        for middle in (size - crevasse.y, crevasse.x)
    )
    row, column = np.mgrid[rows, columns]
    offset = (column + 0.5 - crevasse.x + 1j * (size - row - 0.5 - crevasse.y)) * np.exp(-1j * crevasse.heading)
    # Polar coordinates about the centre of the arc, which lies to the left.
    polar = 1 + 1j * offset * crevasse.curvature
    along = np.angle(polar) / crevasse.curvature
    across = (1 - np.abs(polar)) / crevasse.curvature
    heading = crevasse.heading + np.angle(polar)
    half = crevasse.width / 2 * np.sqrt(np.clip(1 - (2 * along / crevasse.length) ** 4, 0, None))
    change = -_band(across, -half, half)
    if sun is not None:
        # The wall away from the sun is lit, and takes up to half of the width; none where the sun shines along it.
        facing = np.sin(sun - heading)
        change += 1.8 * _band(across * np.sign(facing), -half, half * (np.abs(facing) - 1))
    image[rows, columns] *= 1 + crevasse.contrast * change
    inside = (half > 0) & (np.abs(across) <= np.maximum(half, 0.5))
    direction[rows, columns][inside] = np.degrees(heading[inside]) % 180
    width[rows, columns][inside] = 2 * half[inside]
