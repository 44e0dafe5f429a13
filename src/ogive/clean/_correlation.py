"""How the errors of matching are correlated in space: the model, its fit, and its place in the attributes.

Chips that overlap share pixels, and neighbours further apart share light, haze and the errors of the elevation model:

    rho(h) = (1 - share) T(hx / chip) T(hy / chip) + share exp(-|h| / range),     T(u) = max(1 - |u|, 0)

The shift of a whole pair is no part of this: it is common to all cells, and is stated as the registration error.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy.spatial import KDTree

from ..core._statistics import nmad

Float = NDArray[np.float64]

ATTRIBUTES = ("error_correlation_chip", "error_correlation_share", "error_correlation_range")
"""Global attributes that hold the fields of `Correlation`."""
FEWEST_CHIPS = 30
"""Ground that fills fewer chips gives no fit: a correlation of 30 independent values is uncertain by 0.2."""
_LEAST_EXTENT = 4.0
"""Chips that the ground must span, so that there are distances beyond a chip to compare."""
_LEAST_COUPLES = 200
"""Couples of values from which a class of distances counts."""
_COUPLES = 300_000
"""Couples that are drawn: 20,000 in a class of distances fix its correlation to 0.01."""
_LARGE_PLACE = 4.0
"""Mean distance between the cells of a place 8 chips wide [chips]."""
_CLIP = 4.0
"""Residuals count up to this many robust sigmas: a few false matches must not decide."""


class Correlation(NamedTuple):
    """Correlation of the errors of matching between two cells.

    Attributes
    ----------
    chip : float
        Side of a chip [m].
    share : float
        Share of the variance that is correlated beyond a chip.
    range : float
        Distance at which that part has fallen to 1 / e [m].

    Examples
    --------
    >>> Correlation(320.0, 0.25, 1000.0).at(np.zeros(3), np.array([0.0, 160.0, 1000.0])).round(2).tolist()
    [1.0, 0.59, 0.09]
    """

    chip: float
    share: float
    range: float

    def overlap(self, dy: Float, dx: Float) -> Float:
        """Share of their pixels that two chips have in common, at offsets [m]."""
        return np.maximum(1 - np.abs(dy) / self.chip, 0.0) * np.maximum(1 - np.abs(dx) / self.chip, 0.0)

    def decay(self, dy: Float, dx: Float) -> Float:
        """Correlation of the part with the long range, at offsets [m]."""
        return np.exp(-np.hypot(dy, dx) / self.range)

    def at(self, dy: Float, dx: Float) -> Float:
        """Correlation at offsets [m]."""
        return (1 - self.share) * self.overlap(dy, dx) + self.share * self.decay(dy, dx)

    def attributes(self) -> dict[str, float]:
        """As global attributes of a dataset."""
        return {name: float(value) for name, value in zip(ATTRIBUTES, self, strict=True)}


def correlation_attributes(attrs: Mapping[Any, Any]) -> dict[str, float]:
    """Those global attributes that carry the correlation into a product; empty if there is none."""
    stored = read_correlation(attrs)
    return {} if stored is None else stored.attributes()


def read_correlation(attrs: Mapping[Any, Any]) -> Correlation | None:
    """The correlation in the global attributes of a dataset; None if it is missing or makes no sense.

    Examples
    --------
    >>> read_correlation(Correlation(320.0, 0.25, 1000.0).attributes()), read_correlation({})
    (Correlation(chip=320.0, share=0.25, range=1000.0), None)
    """
    try:
        stored = Correlation(*(float(attrs[name]) for name in ATTRIBUTES))
    except (KeyError, TypeError, ValueError):
        return None
    return stored if 0 < stored.chip < np.inf and 0 <= stored.share <= 1 and stored.range > 0 else None


def fit_correlation(z: NDArray[Any], y: NDArray[Any], x: NDArray[Any], chip: float) -> Correlation | None:
    """Fit share and range to residuals whose truth is zero.

    Parameters
    ----------
    z : (M, n) float
        Residuals of M components of pairs over their errors; NaN where missing. Each row may have an offset and a
        scale of its own.
    y, x : (n,) float
        Places of the cells [m], in any arrangement.
    chip : float
        Side of a chip [m].

    Returns
    -------
    Correlation or None
        None if the cells cannot show it: they fill fewer than `FEWEST_CHIPS` chips, span fewer than four, or do not
        scatter.

    Notes
    -----
    The semivariogram is fitted, with a free sill. Unlike a covariance it does not change when the shift of a pair is
    taken from the same cells. A range beyond the extent of the ground cannot be seen and is not tried. Where the
    ground leaves the fit open, it errs towards more correlation.

    Examples
    --------
    >>> y, x = 100.0 * np.indices((40, 40)).reshape(2, -1)
    >>> white = np.random.default_rng(0).normal(size=(4, 1600))
    >>> fit_correlation(white, y, x, 100.0).share < 0.1, fit_correlation(white[:, :20], y[:20], x[:20], 100.0)
    (True, None)
    """
    scores = _standardized(np.atleast_2d(np.asarray(z, np.float64)))
    places = np.stack([y, x], 1).astype(np.float64)
    used = np.isfinite(scores).any(axis=0) & np.isfinite(places).all(axis=1)
    scores, places = scores[:, used], places[used]
    chips = len(np.unique(np.floor(places / chip), axis=0)) if 0 < chip < np.inf else 0
    if chips < FEWEST_CHIPS:
        return None
    extent = float(np.hypot(*np.ptp(places, axis=0)))
    if extent < _LEAST_EXTENT * chip:
        return None
    classes = _semivariogram(scores, places, chip, extent)
    if len(classes) < 3:
        return None
    return _fit(classes, float(chip), extent, chips * len(scores))


def _standardized(z: Float) -> Float:
    """Rows that scatter, about their median, in robust sigmas, clipped; NaN where missing."""
    rows = []
    for row in z:
        valid = np.isfinite(row)
        if valid.sum() < FEWEST_CHIPS:
            continue
        centred = np.where(valid, row - np.median(row[valid]), np.nan)
        scale = nmad(row[valid])
        if scale > 0:
            rows.append(np.clip(centred / scale, -_CLIP, _CLIP))
    return np.array(rows).reshape(len(rows), z.shape[1])


def _semivariogram(scores: Float, places: Float, chip: float, extent: float) -> list[tuple[Float, float]]:
    """For classes of distance, each 1.6 times the last: offsets (k, 2) of some of its couples, and the semivariance."""
    # In the order of a k-d tree, cells that are near in the order are near on the ground. Steps of every size along it
    # find every distance, also on a strip, and use all cells equally often.
    order = np.lexsort(places.T)
    order = order[KDTree(places[order], leafsize=1).indices]
    rng, count = np.random.default_rng(0), len(order)
    start = rng.integers(count, size=min(_COUPLES, 200 * count))
    first, second = order[start], order[(start + (count ** rng.random(len(start))).astype(np.int64)) % count]
    offsets = places[second] - places[first]
    distance = np.hypot(*offsets.T)
    # Within a chip the texture decides; beyond half the extent only the ends of the ground meet.
    usable = (distance >= chip) & (distance <= extent / 2)
    first, second, offsets = first[usable], second[usable], offsets[usable]
    number = np.floor(np.log(distance[usable] / chip) / np.log(1.6)).astype(np.int64)
    differences, squares, couples = np.zeros((3, number.max(initial=0) + 1))
    for row in scores:
        a, b = row[first], row[second]
        valid = np.isfinite(a + b)
        for total, values in ((differences, (a - b) ** 2), (squares, a * a + b * b), (couples, valid)):
            total += np.bincount(number, np.where(valid, values, 0.0), len(total))
    # Relative to the variance of the couples themselves: ground that is noisier at one end shows no range.
    counted = np.flatnonzero((couples >= _LEAST_COUPLES) & (squares > 0))
    return [(offsets[number == k][:256], float(differences[k] / squares[k])) for k in counted]


def _fit(classes: list[tuple[Float, float]], chip: float, extent: float, values: int) -> Correlation | None:
    """Of the candidates that have the measured shape, as far as so many values show it, the most cautious."""
    measured = np.array([semivariance for _, semivariance in classes])
    if not (measured > 0).all():
        return None
    shares, ranges = np.linspace(0.0, 1.0, 101), np.geomspace(chip, extent / 2, 24)
    overlap = np.array([Correlation(chip, 0.0, chip).overlap(*offsets.T).mean() for offsets, _ in classes])
    decay = np.array([[Correlation(chip, 1.0, r).decay(*offsets.T).mean() for offsets, _ in classes] for r in ranges])
    model = 1 - (1 - shares[:, None, None]) * overlap - shares[:, None, None] * decay
    # In logarithms the sill is an offset, and every class counts by its relative misfit.
    misfit = np.log(measured / model).var(axis=-1)
    # Errors go on growing apart beyond the ground that shows them, so the best fit is too hopeful for other ground.
    # Of the candidates that fit nearly as well, the one with the most correlation across a large place is taken.
    plausible = misfit <= 2 * misfit.min() + 1 / values
    across = shares[:, None] * np.exp(-_LARGE_PLACE * chip / ranges)
    best_share, best_range = np.unravel_index(np.argmax(np.where(plausible, across, -1.0)), misfit.shape)
    return Correlation(chip, round(float(shares[best_share]), 2), float(f"{ranges[best_range]:.3g}"))
