"""Clean ice in a window of all scenes: red over shortwave infrared, and its low quantile over time.

Ice and snow are bright in red light and nearly black at 1.6 micrometres; rock, plants and cloud are not. Water and
shadow are black there too, so their ratio says nothing, and they are sorted out first. Near infrared tells shaded ice
from them.
"""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...cube import quality
from .common import CLEAN, NO_ICE, UNKNOWN

NO_DATA = 1
TOO_FEW_SCENES = 2
CLOUD = 4
TOO_DARK = 8
NOT_REFLECTANCE = 16
WATER = 32
MASK_OVERRULED = 64
FLAGS = {
    NO_DATA: "no_data",
    TOO_FEW_SCENES: "too_few_scenes",
    CLOUD: "cloud",
    TOO_DARK: "shadow_or_water",
    NOT_REFLECTANCE: "not_reflectance",
    WATER: "water",
    MASK_OVERRULED: "cloud_mask_overruled",
    128: "not_computed",
}
WARNINGS = WATER | MASK_OVERRULED

# Reflectances.
DARK_RED, DARK_SWIR = 0.08, 0.04
"""Shadow and clear water lie below both reflectances. Dirty ice in the sun is brighter in red, forest and basalt in
shortwave."""
_SHADED_ICE_RED = 0.05
"""Ice in shadow is brighter than this, and rock in shadow darker unless the air is hazy. Chosen on Huascarán."""
_HAZE_NIR_OVER_RED = 0.6
"""Haze that falls with the square of the wavelength has (0.66 / 0.85)**2. Clean air and water have less, ice more."""
_LOW_SUN_DEGREES = 30.0
"""Below this, sunlight crosses over twice the air, and haze can make any shadow as bright as shaded ice."""
WATER_NIR_OVER_RED, WATER_NIR, WATER_SWIR = 0.5, 0.11, 0.05
"""Water absorbs near infrared, and ice keeps more than half. Very silty lakes fail this test, and pass for ice."""
SNOW_RED, SNOW_SWIR, SNOW_RATIO = 0.3, 0.15, 4.0
"""A pixel this bright in red, this dark in shortwave and above this ratio is snow, whatever the cloud mask says."""
CLOUD_RED, CLOUD_SWIR = 0.5, 0.3
"""A pixel brighter than both reflectances is cloud, whatever the cloud mask says."""
MAX_RED, MAX_SWIR = 7.0, 2.0
"""The largest reflectances; larger values are digital numbers. A saturated pixel of Sentinel-2 has 6.5."""
_MIN_SWIR = 0.005
"""Corrections for the atmosphere leave zero and less over ice."""
_UNSEEN, _CLOUDY, _SNOW_UNDER_MASK, _DARK, _DIM, _WATER, _LIT = range(7)
"""The states of a pixel in a scene, from the least to the most informative. Dim is turbid water, or snow in shadow."""


class Rules(NamedTuple):
    """The settings of `map_ice`, and for each scene its day (scenes of one day are in a row) and its gain."""

    threshold: float
    quantile: float
    min_scenes: int
    days: tuple[int, ...]
    gains: tuple[float, ...]
    sun_elevations: tuple[float, ...]
    """For each scene [degrees]; NaN if it is not known."""


def map_clean_ice(image: NDArray[Any], mask: NDArray[Any], rules: Rules) -> dict[str, NDArray[Any]]:
    """Classify a window: `image` (scene, band, y, x) in red, shortwave and perhaps near infrared; `mask` its bits."""
    # 1. What each day shows. Tiles that overlap hold the same overpass, which counts once.
    shape = (max(rules.days) + 1, *mask.shape[1:])
    states = np.zeros(shape, np.uint8)
    ratios = np.zeros(shape, np.float32)
    is_raw = np.zeros(shape[1:], bool)
    for bands, bits, day, gain, sun in zip(image, mask, rules.days, rules.gains, rules.sun_elevations, strict=True):
        state, ratio, has_numbers = _judge_scene(bands * np.float32(gain), bits, is_sun_low=sun < _LOW_SUN_DEGREES)
        ratios[day] = np.where(state > states[day], ratio, ratios[day])
        states[day] = np.maximum(state, states[day])
        is_raw |= has_numbers
    cloudy, snowy, dark, dim, wet, lit = ((states == state).sum(0) for state in range(_CLOUDY, _LIT + 1))
    # 2. Snow under the cloud mask counts only where clear days lack: rock under it is not seen, which favours snow.
    is_overruled = (dark + dim + wet + lit < rules.min_scenes) & (snowy > 0)
    count = wet + lit + np.where(is_overruled, snowy, 0)
    counts = (states >= _WATER) | ((states == _SNOW_UNDER_MASK) & is_overruled)
    ordered = np.sort(np.where(counts, np.where(states == _WATER, np.float32(0), ratios), np.nan), axis=0)
    ratio = np.take_along_axis(ordered, _rank(rules.quantile, count)[None], 0)[0]
    # 3. Rock in shadow is seen only under snow, and a lake when it is frozen: ice must hold without the dark days.
    against = dark + (ordered <= rules.threshold).sum(0)
    is_ambiguous = (ratio > rules.threshold) & ((against > _rank(rules.quantile, count + dark)) | (dim > count))
    is_few = count < rules.min_scenes
    is_known = ~is_ambiguous & ~is_few
    is_ice = is_known & (ratio > rules.threshold)
    flag = np.where(is_known, WATER * (~is_ice & (ratio == 0)) | MASK_OVERRULED * is_overruled, 0)
    is_cloudy = is_few & (cloudy + snowy > 0)
    gaps = TOO_FEW_SCENES * is_few | CLOUD * is_cloudy | TOO_DARK * (dark + dim > 0) | NOT_REFLECTANCE * is_raw
    gaps = np.where((states == _UNSEEN).all(0), np.where(is_raw, NOT_REFLECTANCE, NO_DATA), gaps)
    return {
        "ice": np.select([is_ice, is_known], [CLEAN, NO_ICE], UNKNOWN),
        "ratio": np.where(is_known, ratio, np.nan),
        "count": count,
        "flag": np.where(is_known, flag, gaps),
    }


def _rank(quantile: float, count: NDArray[Any]) -> NDArray[np.intp]:
    """Return the position of a quantile among sorted values, rounded down."""
    return np.asarray(np.floor(quantile * np.maximum(count - 1, 0) + 1e-9), np.intp)


def _is_shaded_ice(red: NDArray[Any], swir: NDArray[Any], nir: NDArray[Any]) -> NDArray[np.bool_]:
    """Test whether dark pixels are ice.

    Haze and silt add red but no shortwave, and so give shaded rock and lakes the ratio of ice. They add little near
    infrared. So that band must show the ratio of snow, and be brighter than haze would make it.
    """
    return np.asarray((red >= _SHADED_ICE_RED) & (nir > SNOW_RATIO * swir) & (nir > _HAZE_NIR_OVER_RED * red))


def _judge_scene(
    bands: NDArray[Any], bits: NDArray[Any], *, is_sun_low: bool
) -> tuple[NDArray[np.uint8], NDArray[Any], NDArray[np.bool_]]:
    """Return the state of each pixel of one scene, its ratio, and whether it holds digital numbers."""
    red, swir = bands[:2]
    has_numbers = (red > MAX_RED) | (swir > MAX_SWIR)
    is_unseen = ~np.isfinite(red) | ~np.isfinite(swir) | (bits & quality.NO_DATA != 0) | has_numbers
    red, swir = (np.where(is_unseen, np.float32(0), band) for band in (red, swir))
    # Never 0, which stands for water.
    ratio = np.maximum(red, np.float32(1e-3)) / np.maximum(swir, np.float32(_MIN_SWIR))
    is_masked = ~quality.usable(bits)
    is_snow = (red > SNOW_RED) & (swir < SNOW_SWIR) & (ratio > SNOW_RATIO)
    is_dark = (red < DARK_RED) & (swir < DARK_SWIR)
    is_water = (bits & quality.WATER != 0) & (red < SNOW_RED)
    is_dim = np.zeros(red.shape, bool)
    if len(bands) > 2:
        # Ice in shadow can look like water to the mask, or in near infrared; so it takes both.
        nir = bands[2]
        is_dim = (nir < WATER_NIR) & (nir < WATER_NIR_OVER_RED * red) & (swir < WATER_SWIR)
        is_water &= is_dim | np.isnan(nir)
        if not is_sun_low:
            is_dark &= ~_is_shaded_ice(red, swir, nir)
    is_cloud = is_masked | ((red > CLOUD_RED) & (swir > CLOUD_SWIR))
    tests = [is_unseen, is_masked & is_snow, is_cloud, is_water, is_dark, is_dim]
    state = np.select(tests, [_UNSEEN, _SNOW_UNDER_MASK, _CLOUDY, _WATER, _DARK, _DIM], _LIT)
    return state.astype(np.uint8), ratio, has_numbers
