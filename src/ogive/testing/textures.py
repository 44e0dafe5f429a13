"""Random textures that can be evaluated anywhere: fractal noise, a B-spline through it, and nothing else.

A synthetic image pair is exact only when both images sample *one* continuous function. Here that function is the
interpolating B-spline of a raster that is already blurred by a point spread function: no frequency is left that the
spline could not follow, so a displaced copy is exact to about 1e-6 of the standard deviation.
"""

from dataclasses import dataclass
from typing import Any, Literal

import numpy as np
from numpy.typing import ArrayLike, NDArray
from scipy.ndimage import map_coordinates, spline_filter

Floats = NDArray[np.float64]
Order = Literal[1, 3, 5]


def spectrum(shape: tuple[int, int], rng: np.random.Generator, *, amplitude: NDArray[Any]) -> Floats:
    """Make real noise with a given amplitude spectrum, standard deviation 1.

    Parameters
    ----------
    shape : (int, int)
        Rows, columns.
    rng : numpy.random.Generator
        Two draws of the `rfft2` shape are taken: real parts, then imaginary parts.
    amplitude : (rows, columns // 2 + 1) array
        Amplitude at each frequency of `rfft2`.

    Returns
    -------
    (rows, columns) float64 array, periodic in both directions.

    Examples
    --------
    >>> field = spectrum((8, 8), np.random.default_rng(0), amplitude=np.ones((8, 5)))
    >>> field.shape, round(float(field.std()), 12)
    ((8, 8), 1.0)
    """
    real = rng.standard_normal(amplitude.shape)
    field = np.fft.irfft2(amplitude * (real + 1j * rng.standard_normal(amplitude.shape)), s=shape)
    return np.asarray(field / field.std(), np.float64)


def power_law(
    shape: tuple[int, int],
    *,
    exponent: float,
    longest: float,
    psf: float,
    spacing: float = 1.0,
    stretch: tuple[float, float] = (1.0, 1.0),
) -> Floats:
    """Return the amplitude spectrum k^-exponent, cut at long waves and blurred by a Gaussian point spread function.

    Parameters
    ----------
    shape : (int, int)
        Rows, columns of the raster.
    exponent : float
        Fall-off of the amplitude; 1.3 resembles glacier surfaces, 2 and more terrain.
    longest : float
        Longest wavelength kept, in the unit of `spacing`.
    psf : float
        Standard deviation of the point spread function, in the unit of `spacing`; 0 for none.
    spacing : float
        Distance between raster points.
    stretch : (float, float)
        Elongation of the features in y and in x (1 = isotropic).

    Returns
    -------
    (rows, columns // 2 + 1) float64 array for `spectrum`.

    Examples
    --------
    >>> power_law((4, 4), exponent=1.0, longest=4.0, psf=0.0)[0].tolist()
    [0.0, 4.0, 2.0]
    """
    ky = np.fft.fftfreq(shape[0])[:, None] * (stretch[0] / spacing)
    kx = np.fft.rfftfreq(shape[1])[None, :] * (stretch[1] / spacing)
    k = np.sqrt(ky * ky + kx * kx)
    with np.errstate(divide="ignore"):
        amplitude = np.where(k >= 1 / longest, k**-exponent, 0.0)
    if psf:
        # The blur acts on true distances, whatever the stretch of the features.
        true = (ky / stretch[0]) ** 2 + (kx / stretch[1]) ** 2
        amplitude = amplitude * np.exp(-2 * np.pi**2 * psf**2 * true)
    return np.asarray(amplitude, np.float64)


def fractal(shape: tuple[int, int], rng: np.random.Generator, **law: Any) -> Floats:
    """Return noise of standard deviation 1 that falls off as `power_law` says."""
    return spectrum(shape, rng, amplitude=power_law(shape, **law))


@dataclass(frozen=True)
class Texture:
    """A continuous function of position: the B-spline through a raster.

    Attributes
    ----------
    coefficients : (rows, columns) float64 array
        Spline coefficients (`scipy.ndimage.spline_filter`, mirrored at the edges).
    origin : (float, float)
        y, x of the first raster point.
    spacing : (float, float)
        Distance between raster points in y, x; negative y spacing for a raster whose rows go south.
    order : int
        Order of the spline.

    Examples
    --------
    >>> texture = Texture.through(np.arange(64.0).reshape(8, 8), spacing=(10.0, 10.0), order=3)
    >>> float(texture(20.0, 30.0).round(6))
    19.0
    """

    coefficients: Floats
    origin: tuple[float, float]
    spacing: tuple[float, float]
    order: Order

    @classmethod
    def through(
        cls,
        values: NDArray[Any],
        origin: tuple[float, float] = (0.0, 0.0),
        *,
        spacing: tuple[float, float] = (1.0, 1.0),
        order: Order = 5,
    ) -> "Texture":
        """Return the texture that takes the given values at the raster points."""
        coefficients = np.asarray(values, np.float64)
        if order > 1:  # below that the values are the coefficients
            coefficients = spline_filter(coefficients, order=order, output=np.float64, mode="mirror")
        return cls(coefficients, origin, spacing, order)

    def __call__(self, y: ArrayLike, x: ArrayLike) -> Floats:
        """Return the values at the positions (y, x), arrays that broadcast against each other."""
        rows, columns = np.broadcast_arrays(
            (np.asarray(y, np.float64) - self.origin[0]) / self.spacing[0],
            (np.asarray(x, np.float64) - self.origin[1]) / self.spacing[1],
        )
        # map_coordinates knows no scalars, so the positions go in as a list.
        at = np.stack([rows.ravel(), columns.ravel()])
        values = map_coordinates(self.coefficients, at, order=self.order, prefilter=False, mode="mirror")
        return np.asarray(values, np.float64).reshape(rows.shape)
