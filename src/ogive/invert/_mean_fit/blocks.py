"""One pass over a block of cells: from the variables of a velocity to the fit of each cell."""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ... import flags
from ...core._runtime.cores import map_cells
from ...core._velocity.baselines import Baselines, find_decorrelated
from ...core._velocity.error_parts import list_outer_parts, subtract_parts
from ...core.grid import YEAR_DAYS
from .._smoothing import average_smoothing
from . import cells
from .model import Fits, Float, Indices, Mask, Priors, Real, Vectors, make_empty_fits
from .pairs import Pairs

Layers = Mapping[str, NDArray[Any]]
"""The input arrays by name, each (pairs, cells): `vx`, `vy` and their total errors `vx_error`, `vy_error`. Optional are
`flag`, and for both components `_smoothing_error` with `_smoothing_estimate`."""

_COMPONENTS = ("vx", "vy")
_BATCH_VECTORS = 2**20
"""The number of vectors that are fitted at once; each takes some 60 bytes."""
_UNMEASURED = np.uint16((0xFFFF & ~flags.WARNINGS) | flags.INTERPOLATED)
"""A vector with any of these flags is no measurement."""


@dataclass(frozen=True, eq=False)
class CellFitter:
    """A callable that fits the mean velocity of each cell, independently of the others, to one set of pairs.

    Parameters
    ----------
    pairs : Pairs
    stated_common : (2, pairs) float
        The part of the total errors of vx and vy that all cells of a pair share [meter/year].
    offsets : (pairs,) complex64
        The offsets of the images, which are subtracted from the vectors [meter/year].
    pixel : float
        The side of a pixel of the images [m].
    outside_fractions : (1 + glaciers,) float, optional
        The prior `outside_fraction` for each row of `Pairs.gained`, if the pairs reach beyond the period.
    is_screened : bool
        Whether an earlier map has removed the chance matches.
    """

    pairs: Pairs
    stated_common: Float
    offsets: NDArray[np.complex64]
    pixel: float
    outside_fractions: Float | None = None
    is_screened: bool = False

    def select(self, indices: Indices) -> "CellFitter":
        """Return the fitter of some of the pairs."""
        return replace(
            self,
            pairs=self.pairs.select(indices),
            stated_common=self.stated_common[:, indices],
            offsets=self.offsets[indices],
        )

    def __call__(self, layers: Layers, priors: Priors) -> Fits:
        """Return the fit of each cell, given its prior; NaN where a cell has no vector."""
        if self.outside_fractions is not None:
            priors = priors.copy()
            priors["outside_fraction"] = self.outside_fractions[priors["pace_row"]]
        fits = make_empty_fits(len(priors))
        n_vectors = np.isfinite(layers["vx"]).sum(0)
        batch_size = max(1, _BATCH_VECTORS // max(len(self.offsets), 1))

        def fill_part(part: slice) -> None:
            with_vectors = part.start + np.flatnonzero(n_vectors[part])
            for start in range(0, with_vectors.size, batch_size):
                batch = with_vectors[start : start + batch_size]
                batch_layers = {name: values[:, batch] for name, values in layers.items()}
                fits[batch] = self._fit_batch(batch_layers, priors[batch])

        map_cells(fill_part, n_vectors)
        return fits

    def read_vectors(self, layers: Layers) -> Vectors:
        """Return the measured velocities minus the image offsets; NaN for chance matches where most matches failed."""
        flow = np.empty(layers["vx"].T.shape, np.complex64)
        flow.real = layers["vx"].T - self.offsets.real
        flow.imag = layers["vy"].T - self.offsets.imag
        total_errors = [np.asarray(layers[f"{name}_error"].T, np.float32) for name in _COMPONENTS]
        mapped_parts = [part for part in list_outer_parts(layers) if not part.is_uniform]
        variances = np.empty((2, *flow.shape), np.float32)
        for axis, name in enumerate(_COMPONENTS):
            mapped_errors = [layers[part.variable.format(name)].T for part in mapped_parts]
            variance = subtract_parts(total_errors[axis], self.stated_common[axis].astype(np.float32), *mapped_errors)
            variances[axis] = np.where(total_errors[axis] > 0, variance, np.nan)
        if "flag" in layers:
            flag = np.ascontiguousarray(layers["flag"].T, np.uint16)
            flow[(flag & _UNMEASURED) != 0] = np.nan
            if not self.is_screened:
                baselines = Baselines(self.pairs.years * YEAR_DAYS, self.pixel)
                flow[find_decorrelated(flow.real, flow.imag, flag, baselines, total_errors)] = np.nan
        return Vectors(flow, variances)

    def _fit_batch(self, layers: Layers, priors: Priors) -> Fits:
        """Return the fits of cells that have vectors, with their errors from the chip's smoothing."""
        vectors = self.read_vectors(layers)
        fitted = cells.fit_cells(vectors, self.pairs, priors, self.pixel)
        is_good = fitted.p_good > 0.5
        vx_variance, vy_variance = vectors.variances
        fitted.fits["smoothing_error_x"] = self._average_smoothing(layers, "vx", vx_variance, is_good)
        fitted.fits["smoothing_error_y"] = self._average_smoothing(layers, "vy", vy_variance, is_good)
        return fitted.fits

    def _average_smoothing(self, layers: Layers, component: str, variance: Real, is_good: Mask) -> Float:
        """Return each cell's error from the chip's smoothing in "vx" or "vy", by the rule of the series."""
        if f"{component}_smoothing_error" not in layers:
            return np.zeros(len(is_good))
        noise = np.where(is_good, np.sqrt(variance), np.inf).T
        # One window holds all pairs wholly, so their dates do not matter.
        dates = (np.zeros(len(self.offsets)), self.pairs.years)
        windows = np.array([[0, np.inf]])
        error = layers[f"{component}_smoothing_error"]
        estimate = layers[f"{component}_smoothing_estimate"]
        return np.asarray(average_smoothing(dates, windows, noise, error, estimate)[0])
