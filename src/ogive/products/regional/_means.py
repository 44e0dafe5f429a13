"""The mean map of each year, from the pairs that overlap it; `invert._mean_fit` is the estimator.

As in a run, a year is cut to the time that has pairs, and each glacier's pace tells how the time of a cell's good pairs
differs from it. So all cells of a map are means of the same period.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
from numpy.typing import ArrayLike, NDArray
from scipy import sparse

from ... import flags
from ...clean._geometry import list_jumps
from ...core._attrs import GEOMETRIES
from ...invert._mean_fit.blocks import CellFitter, Layers
from ...invert._mean_fit.gains import has_paced_seasons
from ...invert._mean_fit.model import (
    Fits,
    Float,
    Indices,
    Mask,
    Priors,
    make_empty_fits,
    read_months,
)
from ...invert._mean_fit.pairs import count_months, describe_pairs
from ...invert._mean_fit.passes import MIN_ANNUAL_MONTHS, REACH_CELLS, Ground, PeriodErrors, estimate_map
from ...invert._mean_fit.period import MIN_OWN_MONTHS, restrict_to_period
from ...invert._pace.curve import Pace
from ...invert._pairs import split_pair_errors
from ._registration.table import PATTERN, ShiftSource
from ._vectors import REGISTRATION_ERRORS
from .layout import VARIABLES, Quality, Values

Pieces = Callable[[], Iterable[tuple[Indices, Layers]]]
"""Yields cells, as flat indices of a map, with the `Vectors.values` of all pairs there."""

_MAX_SEASON_DAYS = 200
"""Longer pairs belong to no season."""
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
    fitter = _StackedYears(pairs, read, years, is_ice.size, ground.paces)
    outline = np.pad(np.broadcast_to(ground.outline, ground.is_ice.shape), ((0, REACH_CELLS), (0, 0)))
    outline = np.vstack([np.where(outline > 0, outline + k * len(ground.paces), 0) for k in range(len(years))])
    stacked = ground._replace(is_ice=np.tile(is_ice, (len(years), 1)), outline=outline, paces=fitter.paces)
    maps = estimate_map(fitter, stacked._replace(period_errors=fitter.period_errors))

    values = {name: maps[name].reshape(len(years), is_ice.size) for name in VARIABLES}
    has_value = np.isfinite(values["vx"])
    months = read_months(fitter.fits)
    examined = fitter.examined
    values["months"] = np.where(has_value, months >> _OWN_MONTHS_SHIFT, 0)
    has_failed = np.isin(values["flag"], (flags.RANDOM_MATCHES, flags.SCREENED))
    has_failed &= examined.gap_flag == flags.TOO_FEW_PAIRS
    values["flag"] = np.where(has_value | has_failed, values["flag"], examined.gap_flag)
    quality = values["quality"] & np.uint8(Quality.MAYBE_STUCK | Quality.CONTRADICTED)  # gaps have neither
    is_paced = has_paced_seasons(outline, fitter.paces).reshape(has_value.shape)
    quality[has_value & ~_covers_year(months) & ~is_paced] |= np.uint8(Quality.SEASONAL)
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
    paces, period_errors : tuple
        Those of `restrict_to_period` for the first year, then for the second, and so on.
    """

    def __init__(
        self, pairs: pd.DataFrame, read: Pieces, years: tuple[int, ...], n_cells: int, paces: tuple[Pace, ...]
    ) -> None:
        self._read = read
        self._years = {}  # by their position; a year without pairs is left out
        self.paces: tuple[Pace, ...] = ()
        self.period_errors: tuple[PeriodErrors, ...] = ()
        for position, year in enumerate(years):
            rows = _find_overlapping(pairs, year)
            if rows.size:
                self._years[position] = _Year(pairs, rows, year, paces, len(self.paces))
            self.paces += self._years[position].paces if rows.size else paces
            self.period_errors += self._years[position].period_errors if rows.size else (PeriodErrors(),) * len(paces)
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
    """Fits cells to the pairs that overlap a year. These are the `rows` of the table of all pairs, and of `Layers`.

    The numbers of its paces follow the `n_earlier` of other years.
    """

    def __init__(self, pairs: pd.DataFrame, rows: Indices, year: int, paces: tuple[Pace, ...], n_earlier: int) -> None:
        self._rows = rows
        image_times = np.unique(_count_days(pairs[["t1", "t2"]]))
        pairs = pairs.iloc[rows]
        self._is_off_rock = (pairs["stable_shift_flag"] != ShiftSource.ROCK).to_numpy()
        month_edges = _count_days(np.datetime64(f"{year}-01") + np.arange(13))
        t1 = _count_days(pairs["t1"])
        t2 = _count_days(pairs["t2"])
        period = np.clip(month_edges[[0, -1]], t1.min(), t2.max())
        is_free = (pairs["stable_shift_flag"] == ShiftSource.SLOW_ICE).to_numpy()
        fit = restrict_to_period(make_fitter(pairs), read_fields(pairs), paces, period, image_times, is_free)
        fitter, self.paces, self.period_errors = fit
        self._n_earlier = n_earlier

        overlaps_month = (t1[:, None] < month_edges[1:]) & (t2[:, None] > month_edges[:-1])
        months = fitter.pairs.months | (overlaps_month @ (1 << np.arange(12)) << _OWN_MONTHS_SHIFT)
        self._fitter = replace(fitter, pairs=fitter.pairs._replace(months=months))
        self._short_pairs = np.flatnonzero(fitter.pairs.may_be_short)
        middle = (t1 + t2) / 2
        is_in_year = (middle >= month_edges[0]) & (middle < month_edges[-1])
        self._season_pairs = np.flatnonzero(is_in_year & (t2 - t1 <= _MAX_SEASON_DAYS))

    def fit_short(self, layers: Layers, priors: Priors) -> Fits:
        """Fit the short pairs."""
        fitter = self._fitter.select(self._short_pairs)
        return fitter(_select(layers, self._rows[self._short_pairs]), self._renumber(priors))

    def fit(self, layers: Layers, priors: Priors) -> Fits:
        """Fit all pairs. A cell whose good pairs do not cover the year needs a vector of its season."""
        fits = self._fitter(_select(layers, self._rows), self._renumber(priors))
        season_rows = self._rows[self._season_pairs]
        has_season = np.isfinite(layers["vx"][season_rows]).any(0)
        # Where matches fail, a single good one may be chance.
        may_be_chance = (fits["n_good"] < 2) & flags.failed(layers["flag"][season_rows]).any(0)
        months = read_months(fits)
        fits[(months > 0) & ~_covers_year(months) & (may_be_chance | ~has_season)] = make_empty_fits(1)
        return fits

    def _renumber(self, priors: Priors) -> Priors:
        """Return priors whose paces are numbered within this year."""
        own = priors.copy()
        own["pace_row"] = np.maximum(priors["pace_row"] - self._n_earlier, 0)
        return own

    def examine(self, layers: Layers) -> _Examined:
        """Return for each cell the flag that a gap would have, and whether its pairs lack rock or a readable scene."""
        reasons = [flags.BEYOND_FRONT, flags.TOO_NARROW]
        has_reason = [flags.has(layers["flag"], reason).any(0) for reason in reasons]
        of_year = _select({name: layers[name] for name in ("vx", "vx_error", "flag")}, self._rows)
        # Precise pairs count more. The order of a sparse product does not depend on the number of cells.
        is_valid = np.isfinite(of_year["vx"]) & (of_year["vx_error"] > 0)
        weights = np.where(is_valid, of_year["vx_error"], np.inf).astype(np.float64) ** -2.0
        votes = np.where(self._is_off_rock, 1.0, -1.0)
        (balance,) = sparse.csr_array(votes[None]) @ weights
        return _Examined(
            gap_flag=np.select(has_reason, reasons, flags.TOO_FEW_PAIRS).astype(np.uint16),
            is_off_rock=balance > 0,
            is_unreadable=flags.has(of_year["flag"], flags.UNREADABLE).any(0),
        )


def read_fields(pairs: pd.DataFrame) -> dict[str, Any]:
    """Return the times, the numbers of the images and the pixel of a table of pairs, as fields of `Observations`."""
    t1 = _count_days(pairs["t1"])
    t2 = _count_days(pairs["t2"])
    _, image_numbers = np.unique([t1, t2], return_inverse=True)
    image1, image2 = image_numbers.reshape(2, -1)
    return {"t1": t1, "t2": t2, "image1": image1, "image2": image2, "pixel": float(pairs["pixel"].min())}


def make_fitter(pairs: pd.DataFrame) -> CellFitter:
    """Describe pairs for the mean of their whole time, with the errors that their registration leaves."""
    fields = read_fields(pairs)
    registration, lasting_errors = split_pair_errors(pairs, len(pairs))
    jumps = list_jumps(pairs[list(GEOMETRIES)].to_numpy().T, fields["t2"] - fields["t1"])
    shared = np.vstack([jumps, lasting_errors])
    patterns = np.nan_to_num(pairs.filter(regex=f"^{PATTERN}").sort_index(axis=1).to_numpy(np.float64).T)
    described = describe_pairs(fields, registration, shared[shared.any(1)]).assign_patterns(patterns[patterns.any(1)])
    stated_registration = np.nan_to_num(pairs[REGISTRATION_ERRORS].to_numpy(np.float64).T)
    stated_common = np.sqrt(stated_registration**2 + (jumps**2).sum(0))
    return CellFitter(described, stated_common, np.zeros(len(pairs), np.complex64), fields["pixel"])


def _covers_year(months: NDArray[np.int64]) -> Mask:
    """Test whether pairs with these `Pairs.months` give an annual mean."""
    n_of_any_year = count_months(months)
    n_of_own_year = count_months(months >> _OWN_MONTHS_SHIFT)
    return (n_of_any_year >= MIN_ANNUAL_MONTHS) & (n_of_own_year >= MIN_OWN_MONTHS)


def _select(layers: Layers, *indices: Indices) -> Layers:
    """Index all layers alike: by pairs, or by pairs and cells."""
    return {name: values[indices] for name, values in layers.items()}


def _count_days(times: ArrayLike) -> Float:
    """Return the days since 1970."""
    return np.asarray(np.asarray(times, "M8[ns]").astype(np.int64) / 86_400e9)
