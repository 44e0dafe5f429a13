"""The time series of a run, or the reason why it has none."""

import pandas as pd
import xarray as xr

from ...core._runtime.words import format_count
from ...core._storage.paths import as_path
from ...errors import ParameterError
from ...invert import invert
from ...invert._end_windows import quiet_windows
from ...invert._windows import NO_WINDOW_FIX
from ..config import SERIES, RunConfig


def plan_series(
    config: RunConfig, velocity: xr.Dataset, mean: xr.Dataset | None = None
) -> tuple[xr.Dataset | None, str]:
    """Return the lazy series and "", or None and a sentence that explains why there is no series.

    A run plans its series several times, so this logs nothing: its note "Time series" names the cut windows.

    Raises
    ------
    ParameterError
        See `invert`; windows that do not fit are an error only if the run file specifies them.
    """
    if config.invert is None:
        return None, "There is no time series: the run file asks for none."
    default_windows = config.invert.every is None
    # A single pair gets no series, unless the run has already stored one.
    if default_windows and velocity.sizes["mid_date"] == 1 and not (as_path(config.output) / SERIES).exists():
        return None, "There is no time series: one pair gives one map."
    try:
        with quiet_windows():
            series = invert(velocity, mean=mean, **dict(config.invert))
    except ParameterError as error:
        if not (default_windows and error.fix == NO_WINDOW_FIX):
            raise
        series = None
    if series is None:
        span = velocity["acquisition_date_img2"].values.max() - velocity["acquisition_date_img1"].values.min()
        return None, (
            f"There is no time series: no window of the method “{config.invert.method}” fits into the "
            f"{format_count(format(span / pd.Timedelta(days=1), '.0f'), 'day')} "
            "of the images. Add scenes, or shorten invert.every."
        )
    return series, ""
