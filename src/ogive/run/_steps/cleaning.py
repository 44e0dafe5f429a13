"""The corrections and filters that turn a run's matches into its velocities."""

from functools import partial

import xarray as xr

from ... import correct
from ..._cleaning import apply_named_filters, clean_pairs
from ...clean._pixel_sizes import clean_by_pixel
from ..config import RunConfig
from .extent import drop_outlined_water, mask_outlined_ice
from .fronts import flag_velocity
from .parallax import correct_parallax
from .period import record_run_period
from .stable import stable_mask
from .sunlight import correct_sunlight


def correct_and_filter(config: RunConfig, velocity: xr.Dataset) -> xr.Dataset:
    """Lazily apply the stable-ground correction, the filters, and the corrections for sunlight (if on) and parallax.

    Without stable ground the pairs stay uncorrected, and their registration error is estimated after the filters.
    The pairs of each pixel size are cleaned separately. Two kinds of vectors are flagged at the end: those on named
    water inside the outlines, and those beyond the calving fronts that the run has saved.
    If the run has borrowed scenes, the pairs record its own period.

    Raises
    ------
    MaskError
        See `masks.stable`.
    ParameterError
        See `apply_filters`.
    """
    clean = partial(_clean_pairs, config, stable_mask(config, velocity))
    cleaned = clean_by_pixel(clean, velocity)
    cleaned = drop_outlined_water(config, cleaned)
    cleaned = record_run_period(config, cleaned)
    return flag_velocity(config, cleaned)


def _clean_pairs(config: RunConfig, mask: xr.DataArray | None, velocity: xr.Dataset) -> xr.Dataset:
    """Correct and filter pairs that all have the same pixel size; `mask` is the stable ground, if there is any."""

    def register(pairs: xr.Dataset) -> xr.Dataset:
        return correct.stable_ground(pairs, mask, max_offset=config.stable.max_offset)

    def sunlight(pairs: xr.Dataset) -> xr.Dataset:
        return correct_sunlight(pairs, mask_outlined_ice(config, pairs))

    cleaned = clean_pairs(
        velocity,
        config.filters,
        register=None if mask is None else register,
        sunlight=sunlight if config.correct.sunlight else None,
    )
    return correct_parallax(cleaned)


def apply_filters(config: RunConfig, velocity: xr.Dataset) -> xr.Dataset:
    """Lazily apply the filters of a run, in order.

    Raises
    ------
    ParameterError
        A filter or parameter is unknown, or a value is out of range.
    """
    return clean_by_pixel(lambda pairs: apply_named_filters(pairs, config.filters), velocity)
