"""`strain_rates`: how the surface of the ice stretches, shears and turns, with errors."""

from typing import Any

import xarray as xr

from ..core._datasets import standard_input
from ..core.kinds import Kind, register_own_kind
from ._strain import model
from ._strain.inputs import read_source
from ._strain.job import StrainJob, describe_job
from ._strain.maps import make_maps, record_step

STRAIN = register_own_kind(
    Kind(
        "ogive.strain",
        flags=model.STRAIN_FLAGS,
        warning_bits=model.STRAIN_WARNINGS,
        overview_variables=("effective", "e1", "e2", "shear", "rotation"),
        compression_level=1,
    )
)
_LABELS = {
    "e1": ("first principal strain rate", "1/yr"),
    "e2": ("second principal strain rate", "1/yr"),
    "direction": ("direction of the first principal strain rate, counter-clockwise from x", "degree"),
    "shear": ("largest shear strain rate", "1/yr"),
    "effective": ("effective strain rate", "1/yr"),
    "rotation": ("rate of rotation, counter-clockwise", "1/yr"),
}


@standard_input(of_run="map")
def strain_rates(
    velocity: xr.Dataset,
    *,
    width: float | None = None,
    ice: Any = None,
    error: float | None = None,
    debias: bool = True,
    tile: int | None = None,
) -> xr.Dataset:
    """Map the strain rates of the surface from a plane that is fitted to the velocities around each cell.

    The weights are Gaussian; gaps and filled cells have none. Each time is fitted by itself, lazily if the velocity is
    lazy. The errors follow the correlation that the velocity states, and are cautious if it states none. What had to be
    assumed is logged and stored in the attribute `note`.

    Parameters
    ----------
    velocity : xr.Dataset or path
        `vx` and `vy` on a projected grid: a map, a series or pairs. Filter false matches first.
    width : float, optional
        The rates are as smooth as a difference between two points this far apart [m]; the sigma of the weights is
        0.29 of it. Default: two chips and at least four cells; eight cells if the chip is not recorded.
    ice : optional
        Outlines in any form, or a boolean mask. Only cells inside enter the fit and get rates. The default is the
        outlines with which the mean map was made. Without any, the step from ice to rock or to a frozen fjord reads as
        strain, up to 0.9 widths to either side.
    error : float, optional
        1 sigma of each component in each cell [m/yr], in place of the errors that the velocity states.
    debias : bool
        Remove the shear that noise adds, which raises `e1` and lowers `e2`. It needs a stated correlation.
    tile : int, optional
        Cells along the side of a block; it changes no value. Default: 512, and less if a chunk has many times.

    Returns
    -------
    xr.Dataset
        On the dimensions of `vx`, in 1/yr: the principal rates `e1` >= `e2` (stretching is positive), `shear`
        = (e1 - e2) / 2, `effective` = sqrt(e1^2 + e2^2 + e1 e2), and `rotation` (radians, counter-clockwise).
        `direction` is that of `e1` [degrees counter-clockwise from x, 0 to 180]. Each has an `_error` of 1 sigma,
        which refers to the rate at this width. Gaps have the `flag` no_velocity, off_ice or too_few_values. The
        warnings one_sided (the rate is that of the ice a little further from an edge) and within_noise leave a value
        valid. The attribute `width` holds the width.

    Raises
    ------
    ParameterError
        An argument is invalid, or the velocity lacks a component, has no unit of speed, or has fewer than 3 x 3 cells.
    GridError
        The grid is in degrees.

    Notes
    -----
    The errors omit false matches, and the registration error, which cancels; so does the drift of the offsets in a
    mean map. A pair gives the gradient of its displacement, which is a rate only while the ice strains by a few percent
    between the images.

    Examples
    --------
    >>> from ogive.testing.correlated import Bend
    >>> strain = strain_rates(Bend(shape=(8, 16)).pairs(seed=0).chunk())
    >>> strain["e1"].dims, strain["e1"].attrs["units"], strain.attrs["width"]
    (('mid_date', 'y', 'x'), '1/yr', 640.0)
    """
    source = read_source(velocity, width=width, ice=ice, error=error, debias=debias)
    maps = make_maps(velocity, source, StrainJob(*describe_job(source, tile)), STRAIN, _LABELS)
    return record_step(maps, source, "strain_rates", error=error, debias=source.window.roughness > 0)
