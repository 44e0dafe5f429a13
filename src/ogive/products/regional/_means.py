"""The mean map of each year, from the pairs that overlap it; `invert._mean_fit` is the estimator.

A cell whose good pairs do not cover the year gets the mean of its season instead, from the short pairs alone.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import ArrayLike, NDArray
from scipy import sparse

from ... import flags
from ...clean._geometry import list_jumps
from ...core._attrs import GEOMETRIES
from ...invert._mean_fit.blocks import CellFitter, Layers
from ...invert._mean_fit.model import Fits, Float, Indices, Mask, Priors, make_empty_fits, read_months, sum_variances
from ...invert._mean_fit.pairs import count_months, describe_pairs
from ...invert._mean_fit.passes import MIN_ANNUAL_MONTHS, REACH_CELLS, Ground, estimate_map
from ...invert._pairs import split_pair_errors
from ._registration.table import ShiftSource
from ._vectors import REGISTRATION_ERRORS
from .layout import VARIABLES, Quality, Values

Pieces = Callable[[], Iterable[tuple[Indices, Layers]]]
"""Yields cells, as flat indices of a map, with the `Vectors.values` of all pairs there."""

_MAX_SEASON_DAYS = 200
"""Longer pairs belong to no season."""
_MIN_OWN_MONTHS = 6
"""Pairs that touch fewer months of the year itself give the mean of another year."""
_MAX_ERROR_FRACTION = 0.1
"""An annual mean is vague if its error exceeds this fraction of the speed, by which a summer usually differs from its
year. The pairs then span the winter, but do not tell which year its motion belongs to."""
_MAX_ERROR_RATIO = 2.0
"""A vague annual mean gives way to the season's mean if its error is more than this many times as large."""
_SEASON_UNSTEADY_SHARE = 0.4
"""`Pairs.unsteady_share` in the mean of a season. That mean is of the times that were seen, so changes of speed only
keep a long pair from deciding alone."""
_OWN_MONTHS_SHIFT = 12
"""`Pairs.months` carries the months of the year itself in the bits above those of any year."""


class _Examined(NamedTuple):
    """The facts about cells that the flags and remarks of a year need, besides the fit."""

    gap_flag: NDArray[np.uint16]
    """The flag that the cell gets if it has no value."""
    is_off_rock: Mask
    """Pairs without stable ground in their own unit have most of the weight."""
    is_unreadable: Mask
    """A scene could not be read in some pair."""


def estimate_means(pairs: pd.DataFrame, read: Pieces, ground: Ground, years: tuple[int, ...]) -> Values:
    """Estimate all variables of the mosaic, each (years, y, x). `read` is called twice, whatever the number of years.

    `pairs` has the rows of `turn_pairs`, in any order.
    """
    # The years lie below each other on one map, with empty rows between them, so that they share no neighbours.
    is_ice = np.pad(ground.is_ice, ((0, REACH_CELLS), (0, 0)))
    fitter = _StackedYears(pairs, read, years, is_ice.size, ground.pixel)
    maps = estimate_map(fitter, ground._replace(is_ice=np.tile(is_ice, (len(years), 1))))

    values = {name: maps[name].reshape(len(years), is_ice.size) for name in VARIABLES}
    has_value = np.isfinite(values["vx"])
    months = read_months(fitter.fits)
    examined = fitter.examined
    values["months"] = np.where(has_value, months >> _OWN_MONTHS_SHIFT, 0)
    values["flag"] = np.where(has_value, values["flag"], examined.gap_flag)
    quality = values["quality"] & np.uint8(Quality.MAYBE_STUCK | Quality.CONTRADICTED)  # gaps have neither
    quality[has_value & ~_covers_year(months)] |= np.uint8(Quality.SEASONAL)
    quality[has_value & examined.is_off_rock] |= np.uint8(Quality.NO_STABLE_GROUND)
    quality[~has_value & examined.is_unreadable] |= np.uint8(Quality.INCOMPLETE)
    values["quality"] = quality
    return {
        name: values[name].reshape(len(years), *is_ice.shape)[:, :-REACH_CELLS].astype(dtype)
        for name, (dtype, _) in VARIABLES.items()
    }


class _StackedYears:
    """The `FitMap` of a map on which the years lie below each other, each with `n_cells` cells.

    Attributes
    ----------
    fits : (years, cells) records
        The fits of the latest call.
    examined : _Examined
        Its arrays are (years, cells), and are filled by the call for all pairs.
    """

    def __init__(self, pairs: pd.DataFrame, read: Pieces, years: tuple[int, ...], n_cells: int, pixel: float) -> None:
        self._read = read
        self._years = {}  # by their position; a year without pairs is left out
        for position, year in enumerate(years):
            rows = _find_overlapping(pairs, year)
            if rows.size:
                self._years[position] = _Year(pairs, rows, year, pixel)
        shape = (len(years), n_cells)
        self.fits = make_empty_fits(shape)
        self.examined = _Examined(
            gap_flag=np.full(shape, flags.GAP, np.uint16),
            is_off_rock=np.zeros(shape, np.bool_),
            is_unreadable=np.zeros(shape, np.bool_),
        )

    def __call__(self, priors: Priors, *, short_only: bool) -> Fits:
        """Read the vectors once, and fit all years to them. Updates `fits` and `examined`."""
        priors_by_year = priors.reshape(self.fits.shape)
        for cells, layers in self._read():
            for position, year in self._years.items():
                here = (position, cells)
                if short_only:
                    self.fits[here] = year.fit_short(layers, priors_by_year[here])
                    continue
                self.fits[here] = year.fit(layers, priors_by_year[here])
                examined = year.examine(layers)
                self.examined.gap_flag[here] = examined.gap_flag
                self.examined.is_off_rock[here] = examined.is_off_rock
                self.examined.is_unreadable[here] = examined.is_unreadable
        return self.fits.reshape(priors.shape).copy()


def _find_overlapping(pairs: pd.DataFrame, year: int) -> Indices:
    """List the rows of the pairs that overlap a year, by date, so that no sum depends on the order of the stores."""
    t1 = pairs["t1"].to_numpy()
    t2 = pairs["t2"].to_numpy()
    overlaps = (t1 < np.datetime64(str(year + 1))) & (t2 > np.datetime64(str(year)))
    order = np.lexsort([t2, t1])
    return order[overlaps[order]]


class _Year:
    """Fits cells to the pairs that overlap a year. These are the `rows` of the table of all pairs, and of `Layers`."""

    def __init__(self, pairs: pd.DataFrame, rows: Indices, year: int, pixel: float) -> None:
        self._rows = rows
        pairs = pairs.iloc[rows]
        month_edges = _count_days(np.datetime64(f"{year}-01") + np.arange(13))
        self._is_off_rock = (pairs["stable_shift_flag"] != ShiftSource.ROCK).to_numpy()
        self._fitter = _make_fitter(pairs, month_edges, pixel)
        self._short_pairs = np.flatnonzero(self._fitter.pairs.may_be_short)
        t1 = _count_days(pairs["t1"])
        t2 = _count_days(pairs["t2"])
        middle = (t1 + t2) / 2
        is_in_year = (middle >= month_edges[0]) & (middle < month_edges[-1])
        self._season_pairs = np.flatnonzero(is_in_year & (t2 - t1 <= _MAX_SEASON_DAYS))

    def fit_short(self, layers: Layers, priors: Priors) -> Fits:
        """Fit the short pairs."""
        fitter = self._fitter.select(self._short_pairs)
        return fitter(_select(layers, self._rows[self._short_pairs]), priors)

    def fit(self, layers: Layers, priors: Priors) -> Fits:
        """Fit all pairs; where the good ones do not tell the mean of the year, fit those of the season."""
        fits = self._fitter(_select(layers, self._rows), priors)
        months = read_months(fits)
        is_covered = _covers_year(months)
        error = _measure_error(fits)
        is_vague = error > _MAX_ERROR_FRACTION * np.hypot(fits["vx"], fits["vy"])
        cells = np.flatnonzero((months > 0) & (is_vague | ~is_covered))
        season_layers = _select(layers, *np.ix_(self._rows[self._season_pairs], cells))
        season_fits = self._fit_season(season_layers, priors[cells])
        is_better = ~is_covered[cells] | (_MAX_ERROR_RATIO * _measure_error(season_fits) < error[cells])
        fits[cells[is_better]] = season_fits[is_better]
        return fits

    def _fit_season(self, layers: Layers, priors: Priors) -> Fits:
        """Fit the mean of the times that the pairs of the season have seen.

        Its error does not allow for other times. Of the drift of shading, it includes only what a correction leaves.
        """
        fitter = self._fitter.select(self._season_pairs)
        of_other_times = ("season_cosine", "season_sine", "before", "after", "interval_years", "interval_shares")
        zeros = {name: np.zeros_like(getattr(fitter.pairs, name)) for name in (*of_other_times, "sun")}
        unsteady_share = np.full(self._season_pairs.size, _SEASON_UNSTEADY_SHARE)
        fitter = replace(fitter, pairs=fitter.pairs._replace(**zeros, unsteady_share=unsteady_share))
        fits = fitter(layers, priors)
        # Where matches fail, a single good one may be chance.
        may_be_chance = (fits["n_good"] < 2) & flags.failed(layers["flag"]).any(0)
        fits[may_be_chance] = make_empty_fits(1)
        return fits

    def examine(self, layers: Layers) -> _Examined:
        """Return for each cell the flag that a gap would have, and whether its pairs lack rock or a readable scene."""
        is_too_narrow = flags.has(layers["flag"], flags.TOO_NARROW).any(0)
        of_year = _select({name: layers[name] for name in ("vx", "vx_error", "flag")}, self._rows)
        # Precise pairs count more. The order of a sparse product does not depend on the number of cells.
        is_valid = np.isfinite(of_year["vx"]) & (of_year["vx_error"] > 0)
        weights = np.where(is_valid, of_year["vx_error"], np.inf).astype(np.float64) ** -2.0
        votes = np.where(self._is_off_rock, 1.0, -1.0)
        (balance,) = sparse.csr_array(votes[None]) @ weights
        return _Examined(
            gap_flag=np.where(is_too_narrow, flags.TOO_NARROW, flags.TOO_FEW_PAIRS).astype(np.uint16),
            is_off_rock=balance > 0,
            is_unreadable=flags.has(of_year["flag"], flags.UNREADABLE).any(0),
        )


def _make_fitter(pairs: pd.DataFrame, month_edges: Float, pixel: float) -> CellFitter:
    """Describe pairs for the year whose months have these edges, with the errors that their registration leaves."""
    t1 = _count_days(pairs["t1"])
    t2 = _count_days(pairs["t2"])
    _, image_numbers = np.unique([t1, t2], return_inverse=True)
    image1, image2 = image_numbers.reshape(2, -1)
    fields = {"t1": t1, "t2": t2, "image1": image1, "image2": image2}

    registration, lasting_errors = split_pair_errors(pairs, len(pairs))
    jumps = list_jumps(pairs[list(GEOMETRIES)].to_numpy().T, t2 - t1)
    common_error = np.nan_to_num(pairs.filter(["common_error"]).to_numpy(np.float64).T)  # one row or none
    shared = np.vstack([jumps, common_error, lasting_errors])
    described = describe_pairs(fields, registration, shared[shared.any(1)], period=(month_edges[0], month_edges[-1]))

    overlaps_month = (t1[:, None] < month_edges[1:]) & (t2[:, None] > month_edges[:-1])
    own_months = overlaps_month @ (1 << np.arange(12))
    described = described._replace(months=described.months | (own_months << _OWN_MONTHS_SHIFT))

    stated_registration = np.nan_to_num(pairs[REGISTRATION_ERRORS].to_numpy(np.float64).T)
    stated_common = np.sqrt(stated_registration**2 + (jumps**2).sum(0))
    return CellFitter(described, stated_common, np.zeros(len(pairs), np.complex64), pixel)


def _measure_error(fits: Fits) -> Float:
    """Return the length of the error of each cell's vector, without the chip's smoothing [meter/year]."""
    return np.sqrt(sum_variances(fits))


def _covers_year(months: NDArray[np.int64]) -> Mask:
    """Test whether pairs with these `Pairs.months` give an annual mean."""
    n_of_any_year = count_months(months)
    n_of_own_year = count_months(months >> _OWN_MONTHS_SHIFT)
    return (n_of_any_year >= MIN_ANNUAL_MONTHS) & (n_of_own_year >= _MIN_OWN_MONTHS)


def _select(layers: Layers, *indices: Indices) -> Layers:
    """Index all layers alike: by pairs, or by pairs and cells."""
    return {name: values[indices] for name, values in layers.items()}


def _count_days(times: ArrayLike) -> Float:
    """Return the days since 1970."""
    return np.asarray(np.asarray(times, "M8[ns]").astype(np.int64) / 86_400e9)
