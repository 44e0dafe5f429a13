"""Choose the periods of a mean, and select the pairs or windows that belong to them."""

import logging
from collections.abc import Iterable
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core import provenance
from ..core._attrs import TIME
from ..core._velocity.baselines import baselines_of
from ..core._velocity.median_map import time_dimension
from ..errors import ParameterError
from ..invert._pairs import to_epoch_days
from ._periods import members_of, period_text, periods_of
from ._source import bounds_of

log = logging.getLogger("ogive")

_PAIR_LABELS = ("mid_date", "acquisition_date_img1", "acquisition_date_img2", "pair_id")


def choose_periods(every: Any, bounds: NDArray[np.datetime64], min_cover: float) -> tuple[NDArray[Any], str]:
    """Return the periods (K, 2) of `every` for pairs or windows with these bounds, and a note for the places.

    If the data are too short for any period, as one summer is for years, the periods are cut to the data, and the note
    says so. Otherwise the note is "".
    """
    edges = periods_of(every, bounds)
    cut = np.clip(edges, bounds.min(), bounds.max())
    if not isinstance(every, str):  # the user has chosen the dates
        return edges, ""
    best_cover = (np.diff(cut) / np.diff(edges)).max()
    if best_cover >= min_cover:
        return edges, ""
    span = period_text((bounds.min(), bounds.max()))
    log.warning("areas: the data span only %s, so the means are of that season, not of whole periods (%s)", span, every)
    return cut[cut[:, 1] > cut[:, 0]], "period cut to the data"


def time_coordinates(dataset: xr.Dataset, edges: NDArray[np.datetime64] | None) -> tuple[str | None, dict[str, Any]]:
    """Return the time dimension and the time coordinates of means: those of the periods `edges`, else the dataset's."""
    time = time_dimension(dataset)
    if edges is None and time != "time":
        labels = [name for name in _PAIR_LABELS if time and name in dataset.variables]
        return time, {name: dataset[name].variable.compute() for name in labels}
    if edges is None:
        edges = require_bounds(dataset, "dataset")
    attrs = {**TIME, "long_name": "centre of the window", "bounds": "time_bnds"}
    centres = ("time", edges[:, 0] + (edges[:, 1] - edges[:, 0]) // 2, attrs)
    return "time", {"time": centres, "time_bnds": (("time", "bnds"), edges)}


def require_bounds(dataset: xr.Dataset, name: str) -> NDArray[np.datetime64]:
    """Return the start and the end (T, 2) of each pair or window; for a single map, raise an error about `name`."""
    bounds = bounds_of(dataset)
    if bounds is None:
        raise ParameterError(name, rule="needs pairs or a series, not a single map", fix="pass those instead")
    return bounds


def within(dataset: xr.Dataset, periods: Iterable[Any], name: str) -> xr.Dataset:
    """Select the pairs or windows that these periods need; if none belongs to them, raise an error about `name`.

    Matches that no mean map has screened all stay, because only all pairs of a cell can tell its chance matches.
    """
    bounds = require_bounds(dataset, name)
    edges = np.array(list(periods), "M8[ns]")
    by_period = [members_of(to_epoch_days(bounds), period) for period in edges]
    members = np.unique(np.concatenate(by_period))
    time = str(time_dimension(dataset))
    if not len(members):
        raise _explain_empty(name, edges, bounds, "windows" if time == "time" else "pairs")
    if time == "time":
        _warn_of_misfits(edges[[not len(own) for own in by_period]], bounds)
    if baselines_of(dataset) is not None and provenance.correction(dataset).state != "unknown":
        return dataset
    is_contiguous = members[-1] - members[0] + 1 == len(members)
    if is_contiguous:
        return dataset.isel({time: slice(members[0], members[-1] + 1)})
    return dataset.isel({time: members})


def _explain_empty(
    name: str, periods: NDArray[np.datetime64], bounds: NDArray[np.datetime64], kind: str
) -> ParameterError:
    """Return the error for periods (K, 2) to which none of the "pairs" or "windows" with these bounds belongs."""
    these = "this period" if len(periods) == 1 else "these periods"
    span = period_text((bounds.min(), bounds.max()))
    overlaps = ((periods[:, :1] < bounds[:, 1]) & (periods[:, 1:] > bounds[:, 0])).any(0)
    if not overlaps.any():
        rule = f"there are no data in {these}"
        return ParameterError(name, rule=rule, value=f"{kind} within {span}", fix="choose dates that they cover")
    days = np.rint(np.diff(to_epoch_days(bounds[overlaps])))
    length = f"{days.min():.0f}" if days.min() == days.max() else f"{days.min():.0f}- to {days.max():.0f}"
    rule = f"the {length}-day {kind} do not line up with {these}"
    return ParameterError(name, rule=rule, fix=_advise_windows(periods))


def _warn_of_misfits(empty: NDArray[np.datetime64], bounds: NDArray[np.datetime64]) -> None:
    """Warn of those periods without members (K, 2) in whose middle the series does have a window."""
    middles = empty[:, :1] + np.diff(empty) // 2
    misfits = empty[((bounds[:, 0] <= middles) & (middles < bounds[:, 1])).any(1)]
    if len(misfits):
        text = "areas: the time windows of the series do not fit %d of the periods, which stay empty. Fix: %s"
        log.warning(text, len(misfits), _advise_windows(misfits))


def _advise_windows(periods: NDArray[np.datetime64]) -> str:
    """Say how to get a series whose windows fit these periods (K, 2)."""
    if (periods == periods.astype("M8[M]")).all():
        again = advise("pass {ogive.invert(pairs, every='MS')}, where pairs may be a run's folder or result")
        return advise("choose longer periods", again, "run again with {invert.every: MS}")
    again = advise("invert the pairs with these periods as windows: {ogive.invert(pairs, every=[(start, end), ...])}")
    return advise("choose longer periods", again)
