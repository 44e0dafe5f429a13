"""The period that pairs measure: from their first image to their last, unless some images are borrowed.

A run of whole years borrows scenes of the years beside them, and its pairs record its own years. The fits of map and
series can tell the years apart. Other readers cannot, so `standard_input` gives them only the pairs of the period.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import provenance
from .._dates import parse_timestamps

_DATES = ("acquisition_date_img1", "acquisition_date_img2")
BORROW_STEP = "borrow_scenes"
"""The step in the provenance: `start` and `end` of the period, and the day of each borrowed scene in `scenes`."""


def record_period(velocity: xr.Dataset, start: np.datetime64, end: np.datetime64) -> xr.Dataset:
    """Record that pairs measure a period, and name their scenes outside it. Without any, nothing is recorded."""
    times = np.concatenate([velocity[name].values for name in _DATES])
    ids = np.concatenate([velocity[f"image_id{k}"].values for k in (1, 2)])
    is_borrowed = (times < start) | (times >= end)
    if not is_borrowed.any():
        return velocity
    days = times[is_borrowed].astype("M8[D]")
    scenes = {str(scene): str(day) for scene, day in zip(ids[is_borrowed], days, strict=True)}
    return provenance.record(velocity, BORROW_STEP, start=str(start), end=str(end), scenes=scenes)


def record_years(velocity: xr.Dataset, years: Sequence[int]) -> xr.Dataset:
    """Record that pairs measure the calendar years from the first of these to the last."""
    return record_period(velocity, *np.array([str(years[0]), str(years[-1] + 1)], "M8[D]"))


def read_period(velocity: xr.Dataset) -> NDArray[np.datetime64]:
    """Return the start and the end of the time that pairs measure.

    A recorded period is cut to the images. It no longer applies once a user adds a pair that lies wholly outside it.
    """
    t1, t2 = (parse_timestamps(velocity[name].values, name) for name in _DATES)
    images = np.array([t1.min(), t2.max()])
    recorded = _read_recorded(velocity)
    if not recorded.size or t2.min() < recorded.min() or t1.max() >= recorded.max():
        return images
    return np.array([max(recorded.min(), images[0]), min(recorded.max(), images[1])])


def has_period(dataset: xr.Dataset) -> bool:
    """Test whether a dataset holds dated pairs that have recorded a period."""
    is_dated = all(name in dataset.variables and dataset[name].dims == ("mid_date",) for name in _DATES)
    return is_dated and dataset.sizes["mid_date"] > 0 and _read_recorded(dataset).size > 0


def drop_borrowed(dataset: xr.Dataset) -> xr.Dataset:
    """Leave out the pairs of borrowed images, unless there are no others. Maps and series stay as they are."""
    is_borrowed = find_borrowed(dataset)
    return dataset.isel(mid_date=~is_borrowed) if is_borrowed.any() else dataset


def find_borrowed(dataset: xr.Dataset) -> NDArray[np.bool_]:
    """Find the pairs that `drop_borrowed` leaves out."""
    if not has_period(dataset):
        return np.zeros(dataset.sizes.get("mid_date", 0), np.bool_)
    t1, t2 = (parse_timestamps(dataset[name].values, name) for name in _DATES)
    first, last = read_period(dataset)
    is_own = (t1 >= first) & (t2 <= last)
    return np.asarray(~is_own & is_own.any())


def _read_recorded(dataset: xr.Dataset) -> NDArray[np.datetime64]:
    """Return the recorded periods (n, 2); a fusion may have several."""
    history = provenance.without_versions(dataset.attrs).get("provenance", {})
    return np.array([[step["start"], step["end"]] for step in _list_borrowings(history)], "M8[ns]")


def _list_borrowings(history: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield the steps `BORROW_STEP` of a provenance, and those of the sources of a fusion."""
    for step in history.get("steps", []):
        if not isinstance(step, dict):
            continue
        if step.get("step") == BORROW_STEP:
            yield step
        for source in step.get("sources", []):
            yield from _list_borrowings(source)
