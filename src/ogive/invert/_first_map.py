"""The mean map that `invert` fits to pairs which have none, and what they take from it."""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

import numpy as np
import xarray as xr

from .. import flags
from .._advice import advise
from ..clean._scales import scales_of
from ..core import provenance
from ..core._columns import read_in_columns
from ..core._datasets.variables import DATES
from ..core._velocity.baselines import has_vector_flags
from ..core._velocity.corrections import IS_STUCK, drop_vectors, read_findings
from ..core._velocity.error_parts import STUCK
from ..core._velocity.vector_errors import total_error
from ..core.blocks import find_jobs
from ..errors import GridError, ParameterError
from ._apply_map import STRAY_STUCK_SHARE, apply_lazily
from ._from_mean import read_own_error
from ._mean_fit.relief import BLEND_PX_PER_YEAR
from ._mean_map import mean_map
from ._outlines import MIN_CELLS
from ._pairs import read_pair_fields

_MAX_UNMATCHED_VECTORS = 2**24
"""Up to so many vectors that are still to be matched are computed for their map, and held in memory: about 1 GB."""
_MAX_STUCK_SIGMAS = 3.0
"""Without a pace, a pair that moves along the flow by more sigmas may be of a quiet year, and is not called stuck."""
_is_skipped = ContextVar("is_skipped", default=False)


@contextmanager
def skip_first_map() -> Iterator[None]:
    """Keep `invert` from fitting a first map, for plans, and for samples of cells that are no neighbours."""
    token = _is_skipped.set(True)
    try:
        yield
    finally:
        _is_skipped.reset(token)


def apply_first_map(velocity: xr.Dataset) -> xr.Dataset:
    """Correct pairs by their first mean map. They stay as they are if they had one, or are a single pair."""
    _, *dates = read_pair_fields(velocity)
    if _is_skipped.get() or read_findings(velocity) is not None or velocity.sizes["mid_date"] < 2:
        return velocity
    _check_spacing(velocity)
    velocity = _match_once(velocity)
    velocity = velocity.assign({name: ("mid_date", in_utc) for name, in_utc in zip(DATES, dates, strict=True)})
    mean = mean_map(assume_registered(velocity))
    velocity = read_in_columns(velocity)
    corrected = apply_lazily(velocity, mean)
    if mean["vx"].count() < MIN_CELLS:
        corrected = _take_stuck_pairs(velocity, corrected, mean)
    # With this flag, the series counts the removed measurements as screened.
    is_removed = velocity["vx"].notnull() & corrected["vx"].isnull() & (total_error(velocity, "vx") > 0)
    if has_vector_flags(velocity):
        is_removed = is_removed & ~flags.has(velocity["flag"], flags.INTERPOLATED)
    return drop_vectors(corrected, is_removed.variable, flags.REJECTED)


def _check_spacing(velocity: xr.Dataset) -> None:
    """Refuse scattered cells: a map would tie together cells that are no neighbours."""
    for axis in ("y", "x"):
        steps = np.diff(velocity[axis].values)
        if not (steps.all() and np.allclose(steps, steps[:1], rtol=1e-4)):
            rule = f"needs evenly spaced cells along {axis}, for its mean map"
            fix = advise("select the cells from {ogive.apply_mean_map(velocity)}", "invert each point by itself")
            raise GridError("velocity", rule=rule, value=f"steps from {steps.min():g} to {steps.max():g}", fix=fix)


def _match_once(velocity: xr.Dataset) -> xr.Dataset:
    """Compute pairs that are still to be matched, because the map and the series each read them."""
    if velocity["vx"].chunks is None or not find_jobs(velocity[["vx"]]):
        return velocity
    if velocity["vx"].size > _MAX_UNMATCHED_VECTORS:
        rule = f"must be matched first if it has over {_MAX_UNMATCHED_VECTORS:,} vectors"
        fix = advise("store it with {ogive.write}, and invert the store")
        raise ParameterError("velocity", rule=rule, value=f"{velocity['vx'].size:,} vectors", fix=fix)
    return velocity.persist()


def assume_registered(velocity: xr.Dataset) -> xr.Dataset:
    """Mark pairs as registered unless they state otherwise: on uniform flow, offsets can take up a change of speed."""
    if "stable_shift_flag" in velocity or provenance.correction(velocity).uncorrected:
        return velocity
    return velocity.assign(stable_shift_flag=("mid_date", np.ones(velocity.sizes["mid_date"], np.uint8)))


def _take_stuck_pairs(velocity: xr.Dataset, corrected: xr.Dataset, mean: xr.Dataset) -> xr.Dataset:
    """Take from the map of a few cells only what a series cannot find by itself.

    Such a map has no pace and hardly any neighbours, so the series knows its level and its errors better. But it
    believes stuck pairs that are rare in the record, if they fill some years. And on slow ice it cannot tell them.
    """
    is_slow = mean["v"].variable < BLEND_PX_PER_YEAR * scales_of(velocity).pixel
    if IS_STUCK in corrected:
        is_rare = mean["stuck_count"].variable < STRAY_STUCK_SHARE * mean["count"].variable
        along = velocity["vx"].variable * mean["vx"].variable + velocity["vy"].variable * mean["vy"].variable
        error = (read_own_error(velocity, "vx_error").variable + read_own_error(velocity, "vy_error").variable) / 2
        is_still = along < _MAX_STUCK_SIGMAS * error * mean["v"].variable
        velocity = drop_vectors(velocity, (corrected[IS_STUCK].variable == 1) & is_still & is_rare & ~is_slow)
    return velocity.assign({name: mean[name].variable * is_slow for name in STUCK.variables})
