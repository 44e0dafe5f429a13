"""`screen` marks the pairs that `invert` would leave out at each pixel, in a new variable of the velocity."""

from dataclasses import replace
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..clean._error_parts import add_error_parts
from ..core._datasets import standard_input
from ..core._velocity.baselines import Baselines, baselines_of, find_decorrelated
from ..errors import ParameterError
from ._from_mean import read_own_error
from ._observations import LONG_BASELINE, RANDOM_MATCH, Observations, Screening
from ._pairs import flatten_pixels, make_operands, read_pair_fields
from ._smoothing import read_smoothing, without_smoothing
from ._water import find_water
from .adaptive import screen_with_fit
from .screening import MEANINGS, check_groups

_DEFAULT_SCREENING = Screening()


@standard_input(directions="warn", all_pairs=True)
def screen(velocity: xr.Dataset, screening: Screening = _DEFAULT_SCREENING) -> xr.Dataset:
    """Mark the pairs that an inversion would leave out, pixel by pixel; nothing is deleted.

    The marks lack the vectors that a mean map removes. To see what enters after that, screen `apply_mean_map`'s pairs.

    Parameters
    ----------
    velocity : xr.Dataset
        dims (mid_date, y, x), as for `ogive.invert`.
    screening : Screening

    Returns
    -------
    xr.Dataset
        The velocity with `screened` (mid_date, y, x) uint8: CF flags, 0 = may enter. Lazy if the velocity is; a block
        holds all pairs.

    Raises
    ------
    ParameterError
        As `ogive.invert`; or `screening` is not a `Screening`.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> screened = screen(velocity, Screening(dt_max=180))["screened"]
    >>> int((screened[:, 5, 5] == 2).sum()), screened.attrs["flag_meanings"].split()[1]
    (18, 'baseline_too_long')
    """
    if not isinstance(screening, Screening):
        raise ParameterError("screening", rule="must be a Screening", value=screening)
    pairs, _, _ = read_pair_fields(velocity)
    check_groups(screening, pairs["groups"])
    measured = [velocity["vx"], velocity["vy"], *read_weighting_errors(velocity)]
    arrays = [array.transpose("mid_date", ...) for array in measured]
    baselines = baselines_of(velocity) if screening.dt_max == "auto" else None
    if baselines is not None:
        arrays.append(velocity["flag"].transpose(*arrays[0].dims))
    fixed = (pairs, screening, baselines)
    data: Any
    if velocity["vx"].chunks is None and velocity["vy"].chunks is None:
        data = _block(*(array.values for array in arrays), fixed=fixed)
    else:
        chunks = {**arrays[0].variable.chunksizes, **arrays[1].variable.chunksizes}
        data = da.blockwise(
            _block,
            ("mid_date", "y", "x"),
            *make_operands(arrays, chunks),
            fixed=fixed,
            dtype=np.uint8,
            concatenate=True,
            meta=np.empty((0, 0, 0), np.uint8),
        )
    attrs = {
        "long_name": "reason why screening leaves the pair out, 0 = may enter an inversion",
        "standard_name": "status_flag",
        "flag_masks": np.array(list(MEANINGS), np.uint8),
        "flag_meanings": " ".join(MEANINGS.values()),
        "grid_mapping": "mapping",
    }
    return velocity.assign(screened=(("mid_date", "y", "x"), data, attrs))


def read_weighting_errors(velocity: xr.Dataset) -> list[xr.DataArray]:
    """Return the errors of vx and vy by which an inversion weights pairs: without the parts that all share."""
    velocity = add_error_parts(velocity, warn=False)
    errors = [read_own_error(velocity, name) for name in ("vx_error", "vy_error")]
    smoothing_errors = read_smoothing(velocity)[:2]  # of vx and vy, or none
    for k, smoothing_error in enumerate(smoothing_errors):
        total = errors[k].astype(np.float32)
        part = smoothing_error.astype(np.float32)
        errors[k] = xr.apply_ufunc(without_smoothing, total, part, dask="parallelized", output_dtypes=[np.float32])
    return errors


def _block(
    vx: NDArray[Any], vy: NDArray[Any], ex: NDArray[Any], ey: NDArray[Any], *flag: NDArray[Any], fixed: tuple[Any, ...]
) -> NDArray[np.uint8]:
    """Return the bits of `screened` (pairs, y, x) for one block. With `flag`, decorrelated baselines are marked too.

    `fixed` holds what all blocks share: the fields of `read_pair_fields`, the `Screening`, and the `Baselines` or None.
    """
    pairs, screening, baselines = fixed
    velocities: dict[str, Any] = {
        "vx": flatten_pixels(vx),
        "vy": flatten_pixels(vy),
        "ex": flatten_pixels(ex),
        "ey": flatten_pixels(ey),
    }
    dropped = np.zeros(velocities["vx"].shape, np.bool_)
    if flag:
        dropped = drop_decorrelated(velocities, flag[0], baselines)
    observations = Observations(**velocities, **pairs)
    on_water = find_water(observations, screening).pairs
    off_water = replace(observations, vx=np.where(on_water, np.float32(np.nan), observations.vx))
    reasons = find_reasons(off_water, screening)
    reasons[on_water] = RANDOM_MATCH
    reasons[dropped] = LONG_BASELINE
    return reasons.reshape(vx.shape)


def drop_decorrelated(velocities: dict[str, Any], flag: NDArray[Any], baselines: Baselines) -> NDArray[np.bool_]:
    """Find the vectors (pairs, pixels) of baselines over which the surface decorrelates, and return their mask.

    This changes `velocities`: its entry "vx" is replaced by an array in which these vectors are NaN.
    """
    vx = velocities["vx"]
    vy = velocities["vy"]
    errors = (velocities["ex"].T, velocities["ey"].T)
    dropped = find_decorrelated(vx.T, vy.T, flag.reshape(vx.shape).T, baselines, errors).T
    if dropped.any():
        velocities["vx"] = np.where(dropped, np.float32(np.nan), vx)
    return dropped


def find_reasons(observations: Observations, screening: Screening | None) -> NDArray[np.uint8]:
    """Return why each pair is left out at each pixel, (pairs, pixels), as bits of `screening.MEANINGS`."""
    return np.ascontiguousarray(screen_with_fit(observations, screening).reasons.T)
