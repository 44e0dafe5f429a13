"""Refuse images that give wrong speeds with good correlations: repeated pixels, repeated images, and composites."""

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..cube._repeats import group_repeats, measure_enlargement, sample_pixels
from ..cube._window_reader import Windows, stack_behind
from ..errors import PairError, ParameterError

IS_TRIAL = "is_trial"
"""Key in the `encoding` of a cube: its windows are not checked, because its matches only guide the choices of a run."""
_MIN_COMPOSITE_DAYS = 300
"""The scenes of a monthly composite may lie anywhere in their month, which puts an error of 12 days on a baseline."""


class WindowCheck:
    """The check of the windows that one block reads. `times` are those of the cube's scenes, if it has any."""

    def __init__(self, times: NDArray[np.datetime64] | None, source: Windows | None) -> None:
        self._times = times
        self._source = source
        self._samples: dict[int, NDArray[np.float32]] = {}

    def add(self, scene: int, image: NDArray[np.float32]) -> None:
        """Keep a sample of a window, and raise a ParameterError if it was enlarged by nearest neighbour."""
        if (factor := measure_enlargement(image)) > 1:
            raise ParameterError(
                f"image of {self._name(scene)}",
                rule="must not be enlarged by nearest neighbour, because slow ice would lose up to half its speed",
                value=f"{factor:.1f} times as many rows and columns as it had",
                fix="export or load the images at their native pixel size, or with cubic resampling",
            )
        if self._source is None or not self._source.is_archived(scene):
            self._samples[scene] = sample_pixels(image)

    def check_dates(self) -> None:
        """Raise a ParameterError if a window is that of another date, unless all images agree: nothing then moves."""
        if self._times is None:
            return
        for scenes in group_repeats(self._samples, self._times):
            repeated = self._samples[scenes[0]]
            others_differ = any((abs(sample - repeated) > 0).any() for sample in self._samples.values())
            may_differ = others_differ or len(self._samples) < len(self._times)
            if may_differ and not self._differ_elsewhere(*scenes):
                raise ParameterError(
                    f"images of {' and '.join(sorted(map(self._name, scenes)))}",
                    rule="must differ, or one of the dates is wrong",
                    value="the same pixels",
                    fix="leave out the image whose date is wrong, or both",
                )

    def _differ_elsewhere(self, *scenes: int) -> bool:
        """Test whether whole images differ, as synthetic ones do whose rock is the same on all dates."""
        if self._source is None or self._times is None:
            return False
        return not group_repeats({k: sample_pixels(self._source.image[k].values) for k in scenes}, self._times)

    def _name(self, scene: int) -> str:
        return f"position {scene}" if self._times is None else str(self._times[scene].astype("datetime64[D]"))


def check_composites(cube: xr.Dataset, baselines: pd.Series) -> None:
    """Refuse short pairs of images that are all dated at the first, or all at the last midnight of a month.

    That is how xarray's `resample` dates its composites. Two files may have such dates by chance.
    """
    dates = pd.DatetimeIndex(cube["time"].values)
    if len(dates) < 3 and stack_behind(cube["image"].variable) is not None:
        return
    are_composites = dates.is_normalized and (dates.is_month_start.all() or dates.is_month_end.all())
    if are_composites and baselines.min() < _MIN_COMPOSITE_DAYS:
        day = "first" if dates[0].day == 1 else "last"
        raise PairError(
            "pairs",
            rule=f"of monthly composites must span {_MIN_COMPOSITE_DAYS} days, because their scenes' dates are lost",
            value=f"{baselines.min():.0f} days, and all images on the {day} day of a month",
            fix=advise("use single scenes with their times of day", "set {days=(300, 430)}"),
        )
