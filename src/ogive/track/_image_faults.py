"""Refuse images that give wrong speeds with good correlations: repeated pixels, repeated images, and composites."""

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core._sensor_files import list_repeat_cycles
from ..cube._masks import image_pixel
from ..cube._repeats import find_copied_patch, group_repeats, measure_enlargement, sample_pixels
from ..cube._window_reader import Windows, stack_behind
from ..errors import PairError, ParameterError

IS_TRIAL = "is_trial"
"""Key in the `encoding` of a cube: its windows are not checked, because its matches only guide the choices of a run."""
_MIN_COMPOSITE_PERIODS = 10
"""The least baseline of composites, in their periods. Their scenes may lie anywhere in these, so it is known to 4 %."""
_MIN_DATES = 4
"""Fewer scenes may fall on one weekday, or in the middle of their months, by chance."""
_MIN_SATELLITE_PIXEL_M = 2.5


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
        """Raise a ParameterError if a window, or a patch of it, is that of another date, unless all dates agree."""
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
        if copied := find_copied_patch(self._samples, self._times):
            raise ParameterError(
                f"images of {' and '.join(sorted(map(self._name, copied)))}",
                rule="must not repeat each other in places, because the ice would seem to stop there",
                value="a patch of the same pixels",
                fix="leave clouds and other gaps empty; do not fill them from other dates",
            )

    def _differ_elsewhere(self, *scenes: int) -> bool:
        """Test whether whole images differ, as synthetic ones do whose rock is the same on all dates."""
        if self._source is None or self._times is None:
            return False
        return not group_repeats({k: sample_pixels(self._source.image[k].values) for k in scenes}, self._times)

    def _name(self, scene: int) -> str:
        return f"position {scene}" if self._times is None else str(self._times[scene].astype("datetime64[D]"))


def measure_composite_days(cube: xr.Dataset) -> float:
    """Return the length of the periods of which a cube's images may be composites [day]; 0 if they are single scenes.

    Composites are dated at midnight, and by the calendar, as by xarray's `resample`: no satellite keeps to months or
    weekdays. Two files may have such dates by chance, and a camera or a drone may fly on one weekday.
    """
    dates = pd.DatetimeIndex(cube["time"].values).unique()
    if not dates.is_normalized or (len(dates) < 3 and stack_behind(cube["image"].variable) is not None):
        return 0.0
    if dates.is_month_start.all() or dates.is_month_end.all():
        return 30.0
    days = (dates - dates[0]).days
    is_one_orbit = any(not (days % cycle["days"]).any() for cycle in list_repeat_cycles())
    if len(dates) < _MIN_DATES or is_one_orbit or image_pixel(cube) < _MIN_SATELLITE_PIXEL_M:
        return 0.0
    if (dates.day.isin([1, 15, 16]) | dates.is_month_end).all():
        return 15.0
    if dates.day.isin([1, 11, 21]).all():
        return 10.0
    return 7.0 if dates.weekday.nunique() == 1 else 0.0


def check_composites(cube: xr.Dataset, baselines: pd.Series) -> None:
    """Refuse pairs of composites that are so short that their baselines are unknown."""
    period_days = measure_composite_days(cube)
    if baselines.min() < (least_days := _MIN_COMPOSITE_PERIODS * period_days):
        raise PairError(
            "pairs",
            rule=f"of composites must span {least_days:.0f} days, because their scenes' dates are lost",
            value=f"{baselines.min():.0f} days, and dates that follow the calendar in steps of {period_days:.0f} days",
            fix=advise("use single scenes with their times of day", "set {days=(300, 430)}"),
        )
