"""Image pairs whose displacement is known exactly: the truth cases that every matcher is measured on.

Image 2 samples the same continuous scene as image 1, at the place where each of its pixels came from. That place is
found by fixed-point iteration, so the truth is exact to 1e-9 px. Case names, sizes and noise are those of the
benchmark tables: P1 clean, P2 noisy, P4 alpine (needs a Landsat-7 file), P5 light and cloud, S00…S16 peak locking,
M1 a glacier margin. Positions are pixels, (0, 0) is the *centre* of the first pixel, dy is positive down.
"""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import ArrayLike, NDArray
from scipy.ndimage import gaussian_filter

from ogive.errors import ParameterError
from ogive.testing.flow_pairs import Field, source
from ogive.testing.textures import Floats, Texture, fractal

_FRACTAL = {"P1": 20.0, "P2": 5.0, "P5": 10.0}
_LOCKING = {f"S{k:02d}": k / 16 for k in range(17)}
NAMES = (*_FRACTAL, "P4", *_LOCKING, "M1")


@dataclass(frozen=True)
class TruthPair:
    """Two images and the displacement between them.

    Attributes
    ----------
    image1, image2 : (rows, columns) uint16 arrays
        Reference (earlier) and secondary (later) image.
    displacement : callable
        `displacement(y, x) -> (dy, dx)`, all in px; y, x are positions in image 1, rows count down.
    name : str
        Name of the case.
    """

    image1: NDArray[np.uint16]
    image2: NDArray[np.uint16]
    displacement: Field
    name: str


def truth_pair(name: str, size: int | None = None, *, image: str | Path | None = None) -> TruthPair:
    """Make one truth case by name.

    Parameters
    ----------
    name : str
        P1, P2, P4, P5, S00 … S16 or M1.
    size : int, optional
        Rows and columns [px]; default 1024 (P1, P2, P5) or 512 (S, M1). Sums and published figures hold for the
        default. P4 has the size of its image less 64 px.
    image : path, optional
        P4 only: the single-band image that gives the texture.

    Returns
    -------
    TruthPair

    Raises
    ------
    ParameterError
        Unknown name, P4 without an image, another case with one, or a size that cannot be used.

    Examples
    --------
    >>> pair = truth_pair("P1", 64)
    >>> pair.image1.shape, [round(float(d), 2) for d in pair.displacement(32.0, 0.0)]
    ((64, 64), [1.86, 3.43])
    """
    if name not in NAMES:
        raise ParameterError("name", rule=f"must be one of {', '.join(NAMES)}", value=name)
    if (name == "P4") != (image is not None):
        raise ParameterError("image", rule="belongs to case P4 and to no other", value=image, fix="see truth_pair")
    if image is not None:
        if size is not None:
            raise ParameterError("size", rule="is given by the image of case P4", value=size, fix="leave it out")
        import rasterio  # the other cases also serve machines without the geographic packages

        with rasterio.open(image) as file:
            band = file.read(1)
        height, width = band.shape
        return _make_moved_pair(name, image_scene(band), (height - 64, width - 64), snr=20.0)
    if name in _FRACTAL:
        n = size or 1024
        return _make_moved_pair(name, fractal_scene(n, seed=0), (n, n), snr=_FRACTAL[name])
    n = size or 512
    return _margin(n) if name == "M1" else _locking(name, n)


def flow_field(shape: tuple[int, int]) -> Field:
    """Return the flow of the cases P1, P2, P4 and P5: a winding stream, at most 6.05 px, gradients to 0.026 px/px.

    Parameters
    ----------
    shape : (int, int)
        Rows, columns of the image.

    Examples
    --------
    >>> dy, dx = flow_field((1024, 1024))(512.0, 0.0)
    >>> round(float(np.hypot(dy, dx)), 3)
    3.906
    """
    height, width = shape

    def field(y: ArrayLike, x: ArrayLike) -> tuple[Floats, Floats]:
        y, x = np.asarray(y, np.float64), np.asarray(x, np.float64)
        centre = height / 2 + 0.1 * height * np.sin(2 * np.pi * x / width)
        amount = np.exp(-0.5 * ((y - centre) / (0.22 * height)) ** 2) * (0.65 + 0.35 * x / width)
        slope = 0.1 * height * 2 * np.pi / width * np.cos(2 * np.pi * x / width)
        rho = np.sqrt(1 + slope**2)
        return 6 * amount * slope / rho - 0.21, 6 * amount / rho + 0.13

    return field


def uniform_field(dy: float, dx: float) -> Field:
    """Return a field that has one displacement everywhere [px].

    Examples
    --------
    >>> [d.tolist() for d in uniform_field(0.3, 0.5)([0, 1], [2, 3])]
    [[0.3, 0.3], [0.5, 0.5]]
    """

    def field(y: ArrayLike, x: ArrayLike) -> tuple[Floats, Floats]:
        shape = np.broadcast(np.asarray(y), np.asarray(x)).shape
        return np.full(shape, dy), np.full(shape, dx)

    return field


def _make_moved_pair(name: str, scene: Texture, shape: tuple[int, int], *, snr: float) -> TruthPair:
    field = flow_field(shape)
    y, x = np.mgrid[: shape[0], : shape[1]].astype(np.float64)
    before = scene(y, x)
    after = scene(*source(y, x, field))
    rng = np.random.default_rng(1)
    if name == "P5":
        after = _light_and_cloud(after, y, x, rng)
    return _finish(name, before, after, field, rng, snr=snr)


def _light_and_cloud(image: Floats, y: Floats, x: Floats, rng: np.random.Generator) -> Floats:
    height, width = image.shape
    image = image * (1 + 0.3 * np.sin(3 * np.pi * x / width + 1) * np.cos(2 * np.pi * y / height))
    image = image + 0.3 * np.cos(6 * np.pi * (x + y) / (width + height))
    thickness = gaussian_filter(rng.standard_normal(image.shape), 25)
    cloud = thickness > np.quantile(thickness, 0.85)
    texture = gaussian_filter(rng.standard_normal(image.shape), 1)
    return np.where(cloud, 2 + texture / texture.std(), image)


def _locking(name: str, size: int) -> TruthPair:
    scene = fractal_scene(size, seed=7)
    field = uniform_field(0.3, _LOCKING[name])
    y, x = np.mgrid[:size, :size].astype(np.float64)
    after = scene(*source(y, x, field))
    return _finish(name, scene(y, x), after, field, np.random.default_rng(1), snr=50.0)


def _margin(size: int) -> TruthPair:
    edge = size // 2  # first row of rock

    def field(y: ArrayLike, x: ArrayLike) -> tuple[Floats, Floats]:
        ice = np.broadcast_arrays(np.asarray(y) < edge - 0.5, np.asarray(x))[0]
        return np.zeros(ice.shape), np.where(ice, 5.3, 0.0)

    y, x = np.mgrid[:size, :size].astype(np.float64)
    ice, rock = fractal_scene(size, seed=11), 4 * fractal_scene(size, seed=12)(y, x)
    # The flow runs along the margin, so ice never crosses it and the inverse is a plain shift.
    before = np.where(y < edge, ice(y, x), rock)
    after = np.where(y < edge, ice(y, x - 5.3), rock)
    return _finish("M1", before, after, field, np.random.default_rng(0), snr=10.0, gain=400.0)


def _finish(
    name: str, one: Floats, two: Floats, field: Field, rng: np.random.Generator, *, snr: float, gain: float = 800.0
) -> TruthPair:
    def digital(values: Floats) -> NDArray[Any]:
        noisy = (values + rng.standard_normal(values.shape) / snr).astype(np.float32)
        return np.clip(np.round(gain * noisy + 8000), 1, 65535).astype(np.uint16)

    return TruthPair(digital(one), digital(two), field, name)


def fractal_scene(size: int, *, seed: int) -> Texture:
    """Make the scene of the truth cases: self-similar texture seen through a point spread function of 0.6 px.

    Four raster points to a pixel, amplitude k^-1.3 down to wavelengths of 64 px, margin 32 px on every side; the
    modulation transfer is 0.17 at the Nyquist frequency, as for a well-built optical sensor.

    Parameters
    ----------
    size : int
        Width and height that can be sampled [px], at least 32.
    seed : int
        Seed of the noise.

    Returns
    -------
    Texture
        A function of pixel position (y, x); its standard deviation is 1.

    Raises
    ------
    ParameterError
        `size` is below 32 px.

    Examples
    --------
    >>> scene = fractal_scene(32, seed=0)
    >>> scene(np.arange(32)[:, None], np.arange(32)).shape
    (32, 32)
    """
    if size < 32:
        raise ParameterError("size", rule="must be at least 32 px", value=size, fix="use 128")
    m = 4 * (size + 64)
    field = fractal((m, m), np.random.default_rng(seed), exponent=1.3, longest=64.0, psf=0.6, spacing=0.25)
    return Texture.through(field.astype(np.float32), (-32.0, -32.0), spacing=(0.25, 0.25))


def image_scene(image: NDArray[Any]) -> Texture:
    """Return a real image as a scene: slightly smoothed (0.5 px), standardised, one raster point to a pixel.

    Parameters
    ----------
    image : (rows, columns) array
        One band, no gaps. 32 px on every side serve as margin.

    Returns
    -------
    Texture
        A function of (y, x) where (0, 0) is the pixel 32 px inside the image.

    Raises
    ------
    ParameterError
        Not two-dimensional, not finite, or smaller than 96 px.

    Examples
    --------
    >>> image_scene(np.random.default_rng(0).random((96, 96)))(0.0, 0.0).shape
    ()
    """
    if image.ndim != 2 or min(image.shape) < 96 or not np.isfinite(image).all():
        raise ParameterError("image", rule="must be 2-D, finite and at least 96 px wide", value=image.shape)
    smooth = gaussian_filter(image.astype(np.float32), 0.5, mode="reflect")
    return Texture.through((smooth - smooth.mean()) / smooth.std(), (-32.0, -32.0))
