"""Filters: velocity in, velocity out.

The filters of this file only *add* flag bits. Unless a bit is a mere warning, `vx`, `vy` and `v` become NaN where it is
set. `fill` and `median`, from `_fill_and_median`, change values instead.

Every neighbourhood filter begins with `patches`, which removes chance matches, and spares narrow glaciers and
shear margins. `local_median` is the default; `outliers` is stricter. Defaults scale with the pixel size (`_scales`).

The science is in `kernels._neighbours` and `_patches`, pure functions on displacement fields. `_filtering` runs them
on blocks with a halo that covers the radius of all tests, so the flags do not depend on the chunks.
"""

from collections.abc import Callable
from functools import partial
from typing import Literal

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from . import flags
from .clean import _scales
from .clean._fill_and_median import fill as fill
from .clean._fill_and_median import median as median
from .clean._filtering import (
    Plan,
    Step,
    add_flags,
    agreement_step,
    apply_median_test,
    apply_plan,
    check_parameters,
    plan_filter,
)
from .clean._patches import AREA
from .core._datasets import standard_input
from .core.provenance import record
from .errors import ParameterError
from .kernels import _neighbours as neighbours

Form = Literal["normalised", "mad"]
THRESHOLDS: dict[Form, float] = {"normalised": 2.0, "mad": 4.0}
"""Usual thresholds: 2 in particle image velocimetry (Westerweel & Scarano 2005), 4 unscaled MAD in glacier tracking."""
MEDIANS: dict[Form, Callable[..., NDArray[np.uint8]]] = {
    "normalised": neighbours.find_median_outliers,
    "mad": neighbours.mad,
}
"""The function that tests a vector against its neighbours' median, for each `form` of `local_median`."""
TOLERANCE = 16.0
"""Default of the largest difference between displacements that agree, for pixels of 10 m [m]."""
SHARE = 0.32
"""Minimum fraction of the vectors in a window that must agree: 8 of 25."""


@standard_input(directions="warn", velocity=("pairs", "flags"), all_pairs=True)
def patches(velocity: xr.Dataset, *, jump: float | None = None, chips: float = AREA) -> xr.Dataset:
    """Flag chance matches: small patches of vectors among cells that failed or that move differently.

    Adjacent cells belong to one patch if they differ by at most `jump`, or continue a smooth shear. A small patch
    stays if it is the majority of the matched cells within one chip of it. Masked cells do not count against it.

    Parameters
    ----------
    velocity : xr.Dataset
        As for `local_median`.
    jump : float, optional
        Largest difference of displacements [m]. Default 0.75 px + 6 % of a cell; no limit if the pixel size is unknown.
    chips : float
        Minimum area of a patch [chips]. The default is 3, as one false peak covers one chip. A narrow strip passes if
        its length in chips is 5/3 of this number.

    Returns
    -------
    xr.Dataset
        The input with NEIGHBOURS added to `flag`. Lazy if the input is.

    Raises
    ------
    ParameterError
        A value that is not positive.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> velocity["vx"][0, 5, 5:7] = 5000.0
    >>> flags.explain(patches(velocity, jump=20.0)["flag"].values[0, 5, 5])
    ['neighbours_disagree']
    """
    parameters = check_parameters(jump=jump, chips=chips)
    scales = _scales.scales_of(velocity)
    links = scales.links(jump)
    resolved = {"jump": links.jump if np.isfinite(links.jump) else None}
    velocity = record(velocity, "filters.patches", **parameters, resolved=resolved)
    return apply_plan(velocity, Plan(scales, links, area=chips))


@standard_input(directions="warn", velocity=("pairs", "flags"), all_pairs=True)
def outliers(
    velocity: xr.Dataset,
    *,
    tolerance: float | None = None,
    share: float = SHARE,
    threshold: float = 2.0,
    noise: float | None = None,
    min_neighbours: int = 5,
    max_stride: int = 4,
) -> xr.Dataset:
    """Flag wrong vectors: `patches`, three rounds of `agreement`, then two of the normalised median test.

    The agreement test removes the random vectors of clouds, which would spoil the medians; the median test removes
    vectors that are only slightly wrong. A rejected vector does not count as a neighbour in the next round.

    Parameters
    ----------
    velocity : xr.Dataset
        As for `local_median`.
    tolerance, share
        As in `agreement`.
    threshold, noise, min_neighbours, max_stride
        As in `local_median`.

    Returns
    -------
    xr.Dataset
        The input with NEIGHBOURS, OUTLIER and FEW_NEIGHBOURS added to `flag`. Lazy if the input is.

    Raises
    ------
    ParameterError
        A value out of its range.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> velocity["vx"][0, 5, 5] = 5000.0
    >>> flags.explain(outliers(velocity)["flag"].values[0, 5, 5])
    ['neighbours_disagree']
    """
    parameters = check_parameters(
        tolerance=tolerance,
        share=share,
        threshold=threshold,
        noise=noise,
        min_neighbours=min_neighbours,
        max_stride=max_stride,
    )
    velocity, plan, lengths_m = plan_filter(velocity, "outliers", parameters, "tolerance", "noise")
    test = partial(neighbours.find_median_outliers, threshold=threshold, noise=lengths_m["noise"], few=min_neighbours)
    agreement_round = agreement_step(plan, lengths_m["tolerance"], share, min_neighbours)
    median_round = Step(test, flags.OUTLIER)
    steps = [agreement_round] * 3 + [median_round] * 2
    return apply_plan(velocity, plan._replace(steps=steps))


@standard_input(directions="warn", velocity=("pairs", "flags"), all_pairs=True)
def agreement(
    velocity: xr.Dataset,
    *,
    tolerance: float | None = None,
    share: float = SHARE,
    rounds: int = 3,
    min_neighbours: int = 5,
    max_stride: int = 4,
) -> xr.Dataset:
    """Flag vectors with which too few of their neighbours agree: normalised displacement coherence.

    Parameters
    ----------
    velocity : xr.Dataset
        As for `local_median`.
    tolerance : float, optional
        Largest difference in each component between displacements that agree, shear aside [m]. Default 1.6 px.
    share : float
        Minimum fraction of the valid vectors of the 5 x 5 window, the tested one included, that agree with it.
    rounds : int
        Number of times that the test is run; a rejected vector does not count as a neighbour in the next round.
    min_neighbours, max_stride
        As in `local_median`.

    Returns
    -------
    xr.Dataset
        The input with NEIGHBOURS and FEW_NEIGHBOURS added to `flag`. Lazy if the input is.

    Raises
    ------
    ParameterError
        A value out of its range.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> velocity["vx"][0, 5, 5] = 5000.0
    >>> flags.explain(agreement(velocity)["flag"].values[0, 5, 5])
    ['neighbours_disagree']
    """
    parameters = check_parameters(
        tolerance=tolerance, share=share, rounds=rounds, min_neighbours=min_neighbours, max_stride=max_stride
    )
    velocity, plan, lengths_m = plan_filter(velocity, "agreement", parameters, "tolerance")
    steps = [agreement_step(plan, lengths_m["tolerance"], share, min_neighbours)] * rounds
    return apply_plan(velocity, plan._replace(steps=steps))


@standard_input(directions="warn", velocity=("pairs", "flags"), all_pairs=True)
def vector_median(
    velocity: xr.Dataset,
    *,
    window: int = 5,
    threshold: float = 2.0,
    noise: float | None = None,
    min_neighbours: int = 5,
    max_stride: int = 4,
) -> xr.Dataset:
    """Flag vectors far from the vector median of their neighbours: a test that does not depend on the axes.

    The vector median is the neighbour with the least sum of distances to the others. A vector stays if its distance
    from the vector median is at most threshold * (median distance of the neighbours) + noise.

    Parameters
    ----------
    velocity, window, noise, min_neighbours, max_stride
        As for `local_median`.
    threshold : float
        Multiple of the neighbours' median distance that a vector may lie from the vector median. On test cases with
        known answers, 2 rejects as much as the normalised median test does with its threshold of 2.

    Returns
    -------
    xr.Dataset
        The input with NEIGHBOURS, OUTLIER and FEW_NEIGHBOURS added to `flag`. Lazy if the input is.

    Raises
    ------
    ParameterError
        A value out of its range.

    Notes
    -----
    Astola, Haavisto & Neuvo (1990), doi:10.1109/5.54807.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> velocity["vx"][0, 5, 5] = 5000.0
    >>> flags.explain(vector_median(velocity)["flag"].values[0, 5, 5])
    ['local_median_outlier']
    """
    parameters = check_parameters(
        window=window, threshold=threshold, noise=noise, min_neighbours=min_neighbours, max_stride=max_stride
    )
    return apply_median_test(velocity, "vector_median", neighbours.vector_median, parameters)


@standard_input(directions="warn", velocity=("pairs", "flags"), all_pairs=True)
def local_median(
    velocity: xr.Dataset,
    *,
    window: int = 5,
    form: Form = "normalised",
    threshold: float | None = None,
    noise: float | None = None,
    min_neighbours: int = 5,
    max_stride: int = 4,
) -> xr.Dataset:
    """Flag vectors that do not fit their neighbours: `patches`, then the normalised median test.

    Parameters
    ----------
    velocity : xr.Dataset
        dims (mid_date, y, x) with `vx`, `vy`, `flag`, the acquisition dates and, for the stride, `chip_size_width`.
    window : int
        Side of the neighbourhood, odd. 5 gives 24 neighbours, of which a majority remains if two rows are bad.
    form : {"normalised", "mad"}
        `normalised`: |d - median| / (MAD + noise) > threshold. `mad`: |d - median| > max(threshold MAD, noise).
    threshold : float, optional
        Default 2 (normalised) or 4 (mad).
    noise : float, optional
        Displacement between the images that is within the error of a match [m]. Default 0.2 px: 2 m in a 10 m image.
    min_neighbours : int
        A vector with fewer valid neighbours is not tested. If it has passed `patches`, it stays, with the warning flag
        FEW_NEIGHBOURS.
    max_stride : int
        Widest spacing of neighbours [cells]. Overlapping chips see the same cloud edge and are wrong together, so
        neighbours are taken max(1, chip / 2 cells) apart. 4 suits a chip of 64 px with vectors every 8 px.

    Returns
    -------
    xr.Dataset
        The input with NEIGHBOURS, OUTLIER and FEW_NEIGHBOURS added to `flag`. Lazy if the input is.

    Raises
    ------
    ParameterError
        Even window, a threshold that is not positive, an unknown form.

    Notes
    -----
    The test compares displacements, each component by itself; the median and the MAD leave out the tested vector.
    Westerweel & Scarano (2005), doi:10.1007/s00348-005-0016-6.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> velocity["vx"][0, 5, 5] = 5000.0
    >>> flags.explain(local_median(velocity)["flag"].values[0, 5, 5])
    ['local_median_outlier']
    """
    if form not in THRESHOLDS:
        raise ParameterError("form", rule=f"must be one of {', '.join(THRESHOLDS)}", value=repr(form))
    if threshold is None:
        threshold = THRESHOLDS[form]
    parameters = check_parameters(
        window=window, threshold=threshold, noise=noise, min_neighbours=min_neighbours, max_stride=max_stride
    )
    return apply_median_test(velocity, "local_median", MEDIANS[form], {"form": form, **parameters})


@standard_input(directions="warn", velocity="flags", all_pairs=True)
def correlation(velocity: xr.Dataset, minimum: float) -> xr.Dataset:
    """Flag LOW_CORRELATION where `corr` is below a minimum.

    Parameters
    ----------
    velocity : xr.Dataset
        With `vx`, `vy`, `v`, `corr`, `flag`.
    minimum : float
        Lowest accepted correlation at the peak, -1 ... 1. 0.5 to 0.6 for chips of 24 to 32 px.

    Raises
    ------
    ParameterError
        No `corr`, or a minimum outside -1 ... 1.

    Examples
    --------
    >>> data = {"vx": ("x", [1.0, 2.0]), "vy": ("x", [0.0, 0.0]), "v": ("x", [1.0, 2.0]), "corr": ("x", [0.9, 0.1])}
    >>> correlation(xr.Dataset({**data, "flag": ("x", np.zeros(2, np.uint16))}), 0.3)["vx"].values
    array([ 1., nan])
    """
    if "corr" not in velocity:
        raise ParameterError("velocity", rule="needs a variable 'corr'", fix="track with a correlating kernel")
    if not isinstance(minimum, int | float | np.number) or not -1 <= minimum <= 1:
        raise ParameterError("minimum", rule="a correlation lies between -1 and 1", value=minimum)
    low = (velocity["corr"] < minimum) & np.isfinite(velocity["vx"])
    velocity = record(velocity, "filters.correlation", minimum=float(minimum))
    return add_flags(velocity, low.variable * np.uint16(flags.LOW_CORRELATION))


@standard_input(directions="warn", velocity="flags", all_pairs=True)
def speed_limit(velocity: xr.Dataset, maximum: float) -> xr.Dataset:
    """Flag OUTLIER where the speed exceeds a plausible maximum [meter/year].

    Parameters
    ----------
    velocity : xr.Dataset
        With `vx`, `vy`, `v`, `flag`.
    maximum : float
        Highest accepted speed [meter/year].

    Raises
    ------
    ParameterError
        The maximum is not positive.

    Examples
    --------
    >>> data = {"vx": ("x", [3.0, 300.0]), "vy": ("x", [4.0, 400.0]), "v": ("x", [5.0, 500.0])}
    >>> speed_limit(xr.Dataset({**data, "flag": ("x", np.zeros(2, np.uint16))}), 100.0)["flag"].values.tolist()
    [0, 256]
    """
    if not isinstance(maximum, int | float | np.number) or not maximum > 0:
        raise ParameterError("maximum", rule="must be positive [meter/year]", value=maximum)
    too_fast = velocity["vx"] ** 2 + velocity["vy"] ** 2 > maximum**2
    velocity = record(velocity, "filters.speed_limit", maximum=float(maximum))
    return add_flags(velocity, too_fast.variable * np.uint16(flags.OUTLIER))
