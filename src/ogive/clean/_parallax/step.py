"""The correction of the parallax for a velocity dataset, and its error where it cannot be corrected."""

import logging
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from ...core._attrs import ORBITS, make_variable, map_attributes
from ...core._chunks import merge_time_chunks
from ...core._datasets import standard_input
from ...core._runtime.words import format_count
from ...core._velocity.vector_errors import is_radar, total_error
from ...core.provenance import record
from ...scenes.sensors._geometry import is_one_mission
from ...track import _orbits as orbits
from .._filtering import add_flags
from .._geometry import read_geometries
from .._registration import COMPONENTS
from .._unknown_orbits import add_typical_parallax
from .offsets import Single, find_correctable, remove_parallax

log = logging.getLogger("ogive")

STEP = "correct.parallax"
"""Name of the step in the provenance."""


@standard_input(directions="warn", velocity=("pairs", "flags"), all_pairs=True)
def parallax(velocity: xr.Dataset) -> xr.Dataset:
    """Subtract from pairs across two orbits the offset that their view angles cause on ice.

    The offset is estimated for each cell, two orbits and season, from pairs across the orbits of up to 50 days and the
    pairs within an orbit around them. A vector is dropped where the offset is unknown, or so uncertain that it would
    raise typical errors by over 30 %. Pairs within an orbit, of radar, and of unknown orbits keep their values.

    Parameters
    ----------
    velocity : xr.Dataset
        dims (mid_date, y, x), corrected on stable ground and filtered, with the pairs within and across orbits. Without
        pairs of two known orbits in `orbit_img1` and `orbit_img2` it is returned as it is.

    Returns
    -------
    xr.Dataset
        `vx`, `vy`, `v` corrected; `vx_error_px`, `vy_error_px` include the error of the offset. Dropped vectors are NaN
        with the flag `too_few_pairs`. Lazy if the velocity was, in chunks that hold all pairs.

    Raises
    ------
    ParameterError
        The velocity has no errors.

    Notes
    -----
    Match the pairs of `cross_orbit_pairs` together with those of `ladder_pairs`. At least three pairs must agree on an
    offset. A season is a year that begins when images are rarest, and the offset is taken as constant within it, even
    if melt lowers the surface. A pair across two seasons gets the mean of their offsets, and half their difference as
    an error.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> parallax(velocity).identical(velocity)  # it names no orbits
    True
    """
    pairs = list_orbits(velocity)
    across = find_across(pairs)
    if not across.any():
        known = all(name in velocity.variables for name in ORBITS)
        log.info(
            "parallax: nothing to correct, as %s", "no pair has two known orbits" if known else "no orbit is named"
        )
        return velocity
    errors = [total_error(velocity, name).variable for name in COMPONENTS]
    out = velocity.assign(
        {name: merge_time_chunks(v, "mid_date") for name, v in velocity.data_vars.variables.items() if v.ndim == 3}
    )
    like = out.variables["vx"]
    arrays = [out.variables[name] for name in COMPONENTS] + [error.set_dims(like.sizes) for error in errors]  # type: ignore[no-untyped-call]
    *vectors, added_x, added_y, dropped = (
        result.transpose(*like.dims)
        for result in xr.apply_ufunc(
            _correct_block,
            *(array if like.chunks is None else array.chunk(like.chunksizes) for array in arrays),
            kwargs={"pairs": {name: pairs[name].to_numpy("M8[ns]" if name in ("t1", "t2") else str) for name in pairs}},
            input_core_dims=[["mid_date"]] * 4,
            output_core_dims=[["mid_date"]] * 5,
            dask="parallelized",
            output_dtypes=[like.dtype] * 4 + [bool],
        )
    )
    new = {}
    for name, vector, added in zip(COMPONENTS, vectors, (added_x, added_y), strict=True):
        new[name] = make_variable(vector, out[name].attrs)
        new[f"{name}_error_px"] = _widen_vector_errors(out, name, added)
    speed = xr.where(xr.Variable("mid_date", across), np.hypot(*vectors), out.variables["v"])  # type: ignore[no-untyped-call]
    new["v"] = make_variable(speed, out["v"].attrs)
    out = add_flags(out.assign(new), dropped * np.uint16(flags.TOO_FEW_PAIRS))
    counts = {"across": int(across.sum()), "left_out": int((across & ~find_correctable(pairs)).sum())}
    log.log(logging.WARNING if counts["left_out"] else logging.INFO, "%s", describe_correction(**counts))
    # Every pair may change the others, so their number tells two results apart.
    return record(out, STEP, pairs=len(pairs), **counts)


def describe_correction(across: int, left_out: int) -> str:
    """Say how many of the pairs from two orbits were corrected for parallax, and why the others were left out."""
    text = (
        f"{across - left_out} of {format_count(across, 'pair across orbits is', 'pairs across orbits are')} "
        "corrected for parallax, in the cells that show it."
    )
    if left_out:
        text += (
            f" The other {left_out} are left out: their season lacks three pairs of up to 50 days across their orbits, "
            "or two within an orbit. Fix: add such pairs, or keep to one orbit with same_orbit."
        )
    return text


def add_parallax_error(velocity: xr.Dataset) -> xr.Dataset:
    """Widen the errors of pairs from two orbits by a typical parallax, as an error that all their cells share."""
    across = find_across(list_orbits(velocity))
    widened = add_typical_parallax(velocity, across)
    return record(widened, STEP, pairs=across.size, across=int(across.sum()), assumed=orbits.TYPICAL_OFFSET_M)


def list_orbits(velocity: xr.Dataset) -> pd.DataFrame:
    """Tabulate the dates, ground tracks and geometries of the pairs; the tracks of radar images are left empty."""
    pairs = pd.DataFrame({f"t{k}": velocity[f"acquisition_date_img{k}"].values for k in "12"})
    for k, name in enumerate(ORBITS, 1):
        tracks = orbits.name_tracks(velocity[name].values) if name in velocity.variables else ""
        pairs[f"orbit{k}"] = np.where(is_radar(velocity, k), "", tracks)
    geometries = read_geometries(velocity)
    pairs["epoch1"], pairs["epoch2"] = np.where(is_one_mission(*geometries), geometries, "")
    return pairs


def find_across(pairs: pd.DataFrame) -> NDArray[np.bool_]:
    """Test which pairs of `list_orbits` have two known, different orbits."""
    return orbits.is_across(pairs["orbit1"].to_numpy(str), pairs["orbit2"].to_numpy(str))


def _correct_block(*arrays: Single, pairs: dict[str, NDArray[Any]]) -> tuple[NDArray[Any], ...]:
    """Return vx, vy, the errors of their offsets and the dropped vectors of a block (y, x, pairs)."""
    shape = arrays[0].shape
    vx, vy, ex, ey = (np.ascontiguousarray(array.reshape(-1, shape[-1]).T, arrays[0].dtype) for array in arrays)
    out = remove_parallax(vx, vy, ex, ey, pd.DataFrame(pairs))
    added = (np.sqrt(np.fmax(new**2 - old**2, 0)) for new, old in ((out.ex, ex), (out.ey, ey)))
    return tuple(array.T.reshape(shape) for array in (out.vx, out.vy, *added, out.dropped))


def _widen_vector_errors(velocity: xr.Dataset, name: str, added: Any) -> xr.Variable:
    """Add an error in quadrature where it is positive. A vector without an error of its own starts from its pair's."""
    own, of_pair = (velocity.variables.get(f"{name}_error{suffix}") for suffix in ("_px", ""))
    old: Any = added * np.nan if own is None else own
    widened = np.hypot(added, old if of_pair is None else old.fillna(of_pair))
    attrs = map_attributes(f"{name}_error_px") if own is None else own.attrs
    return make_variable(widened.where(added > 0, old).astype(old.dtype), attrs)
