"""Pairs of radar scenes: both need the same viewing geometry, and melt spoils a pair."""

import logging
from collections.abc import Iterable
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import masks
from ..core import grid as grids
from ..core._datasets import Images, standard_input
from ..cube import SceneStack
from ..cube._unreadable import unwrap_lazy
from ..errors import PairError, ParameterError, ReadError, join_names
from ..scenes import _passes, sensors
from ._scenes import locate_pairs

log = logging.getLogger("ogive")

SOURCE = "radar offset tracking"
"""The value of the attribute `source` of velocities from radar."""
DAYS = (5, 12)
"""Default baselines of `make_pairs`: one repeat of the orbit, or half of one. Speckle seldom lasts longer."""
STACK = "36D"
"""Default time span of a stack of radar pairs: three pairs of 12 days halve a single pair's error (docs/radar.md)."""
FILTERS = {name: {"noise": 2.0} for name in ("local_median", "vector_median", "outliers")}
"""Filter defaults of radar runs [m]: without lasting speckle, good vectors scatter by 0.2 px, twice the optical
value."""
MAX_CHANGE = 3.0
"""Largest change of the median backscatter within a pair [dB]; wet snow is up to 10 dB darker than dry snow."""
_HALF_REPEAT_S = 6 * 86400
"""Time after which the second satellite of Sentinel-1 flies the track of the first."""
_PREVIEW_SIDE_PX = 128
"""Longer side of the low-resolution image from which the median change of backscatter is taken."""


def is_radar(names: Iterable[str]) -> bool:
    """Return True if there is at least one sensor and all are radars.

    Examples
    --------
    >>> is_radar(["sentinel-1", "nisar"]), is_radar(["sentinel-1", "landsat"]), is_radar([])
    (True, False, False)
    """
    distinct = set(names)
    return bool(distinct) and distinct.issubset(sensors.radars())


def views(scenes: pd.DataFrame) -> "pd.Series[str]":
    """Return for each scene of a table the view that two radar scenes must share to be paired; "" for optical scenes.

    A view consists of sensor, track, orbit direction, look side and polarisation. Where file names do not give the
    track, it follows from the time, because a radar's orbit repeats to the second.
    """
    from_radar = scenes["sensor"].isin(sensors.radars())
    if not from_radar.any():
        return pd.Series("", scenes.index)
    orbits = scenes.loc[from_radar, "relative_orbit"].astype(str)
    labels = scenes.loc[from_radar, "sensor"].astype(str) + " " + orbits
    without_track = orbits.index[~orbits.str.match(r"R?\d")]
    times = scenes.loc[without_track, "datetime"].dropna()
    if len(times):
        tracks = _number_tracks(times)
        labels[tracks.index] += " track " + tracks.astype(str)
    return labels.reindex(scenes.index, fill_value="")


def _number_tracks(times: "pd.Series[pd.Timestamp]") -> "pd.Series[int]":
    """Give the same number to the times that lie whole cycles of six days apart, give or take one pass."""
    seconds = (times - times.min()).dt.total_seconds()
    # The shift keeps the scenes of the first track together, also those a little earlier in their cycle.
    phase = ((seconds + _passes.MAX_PASS_DURATION_S) % _HALF_REPEAT_S).sort_values()
    begins_track = phase.diff() > _passes.MAX_PASS_DURATION_S
    return begins_track.astype(int).cumsum()


@standard_input()
def without_melt(
    cube: Images, pairs: pd.DataFrame, ice: Any = None, *, crs: Any = None, max_change: float = MAX_CHANGE
) -> pd.DataFrame:
    """Drop the radar pairs between whose scenes snow has become wet or frozen; reads every scene at low resolution.

    The edge of wet snow is the strongest feature of an image, and it moves with the weather, not with the ice.

    Parameters
    ----------
    cube : xr.Dataset or xr.DataArray
    pairs : pd.DataFrame
        From `make_pairs(cube)`.
    ice, crs : optional
        Outlines within which the backscatter counts, as in `ogive.masks.ice`. Default: the whole cube.
    max_change : float
        Largest median change of the backscatter [dB].

    Raises
    ------
    PairError
        No pair is left.
    ParameterError
        `max_change` is not positive.
    """
    assert isinstance(cube, xr.Dataset)
    if not max_change > 0:
        raise ParameterError("max_change", rule="must be positive [dB]", value=max_change, fix="use 3")
    pairs = locate_pairs(cube, pairs)
    full = grids.geobox_of(cube)
    stride = max(1, max(full.shape) // _PREVIEW_SIDE_PX)
    coarse = full.zoom_out(stride)
    on_ice = np.ones(tuple(coarse.shape), bool) if ice is None else masks.ice(ice, coarse, crs=crs).values
    scenes = pairs[["i1", "i2"]].to_numpy()
    previews = {}
    for scene in np.unique(scenes):
        previews[scene] = _read_preview(cube, int(scene), coarse, stride)[..., on_ice]
    melted = np.zeros(len(pairs), bool)
    for row, (first, second) in enumerate(scenes):
        change_db = previews[second] - previews[first]
        if np.isfinite(change_db).any():
            melted[row] = abs(np.nanmedian(change_db)) > max_change
    dates = join_names(f"{t1:%Y-%m-%d}/{t2:%Y-%m-%d}" for t1, t2 in zip(pairs["t1"][melted], pairs["t2"][melted]))
    if melted.all():
        raise PairError(
            "pairs",
            rule=f"the backscatter of at least one pair must change by {max_change:g} dB or less",
            value=dates,
            fix="take dates without melt, or raise max_change (in a run file: max_backscatter_change)",
        )
    if melted.any():
        log.warning("pairs whose backscatter changes by more than %g dB are left out: %s", max_change, dates)
    return pairs[~melted].reset_index(drop=True)


def _read_preview(cube: xr.Dataset, position: int, coarse: GeoBox, stride: int) -> NDArray[np.floating]:
    """Read a scene on a grid `stride` times as coarse as the cube's; NaN if it is unreadable, which `track` reports."""
    stack = unwrap_lazy(cube["image"].variable)
    if not isinstance(stack, SceneStack):
        return cube["image"][position, ..., ::stride, ::stride].values
    name = cube["scene_id"].values[position]
    scene = next(scene for scene in stack.scenes if scene.bands[0].asset.scene == name)
    try:
        coarse_stack = SceneStack((scene,), coarse, "image", stack.reader, "nearest")
        return coarse_stack.read_window(scene, 0, coarse)
    except ReadError as error:
        if not error.permanent:
            raise
        return np.full(tuple(coarse.shape), np.nan)
