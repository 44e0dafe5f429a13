"""The inputs of the fit: a velocity's components, the noise that does not cancel in a gradient, and the ice."""

from functools import reduce
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from odc.geo.geobox import GeoBox

from ..._advice import advise, register_stored
from ...clean._correlation import Correlation, read_correlation
from ...clean._scales import scales_of
from ...core import grid, ground
from ...core._datasets.lengths import lengths_of
from ...core._inputs.numbers import check_number
from ...core._tables.units import unit_of
from ...core._velocity.error_parts import list_outer_parts
from ...core._velocity.map_variables import GLACIER
from ...core._velocity.median_map import time_dimension
from ...core.kinds import COMPONENTS
from ...cube._masks import as_mask
from ...errors import ParameterError
from ...invert._image_offsets import read_drift_error
from .._velocity import read_map_grid
from .model import FitWeights
from .window import make_window

_NO_ERRORS_FIX = register_stored(advise("pass {error=}, 1 sigma of a component in m/yr"))
_USUAL_CHIP_CELLS = 4.0
"""Cells along a chip that is not recorded: 32 px at a step of 8 px."""
_DEFAULT_WIDTH_CHIPS, _DEFAULT_MIN_CELLS = 2.0, 4.0
"""The default width: the shortest with a whole chip between the chips at its ends, and at least four cells."""
_MIN_WIDTH_CELLS, _MAX_WIDTH_CELLS = 2.0, 400.0
"""The narrowest width is that of a centred difference. At the widest, a block reads 350 cells on each side."""
_NO_ERRORS = f"the velocity states no errors, so the result has none. Fix: {_NO_ERRORS_FIX}"
_NO_CORRELATION = (
    "the velocity does not state how its errors are correlated in space, so the errors are cautious, and the bias "
    "that noise adds to the rates stays"
)
_NO_UNIT = "vx and vy declare no unit, and are taken as m/yr"
_FROM_SCATTER = "the errors come from the scatter of the pairs of the mosaic, which includes real changes of speed"


class StrainInput(NamedTuple):
    """A velocity, ready to be fitted.

    Attributes
    ----------
    layers : dict of str to xr.Variable
        vx and vy, and where there are such: flag, ice, and for each component `_error`, `_fallback` (for cells without
        an error) and `_shared` (the part of both that is common to all cells). Any may lack the time, or y and x.
    factors : dict of str to float
        From the unit of each layer to m/yr.
    time : str or None
        The dimension along which there are several maps.
    geobox : GeoBox
    is_on_map : bool
        Whether the velocities are in metres of the map, not of the ground.
    width : float
        [m].
    window : FitWeights
    notes : list of str
    """

    layers: dict[str, xr.Variable]
    factors: dict[str, float]
    time: str | None
    geobox: GeoBox
    is_on_map: bool
    width: float
    window: FitWeights
    notes: list[str]


def read_source(velocity: xr.Dataset, *, width: Any, ice: Any, error: Any, debias: bool) -> StrainInput:
    """Check a velocity and the arguments of the fit; no map of the velocity is read."""
    time, geobox = _check_maps(velocity)
    layers = {name: velocity[name].variable for name in (*COMPONENTS, "flag") if name in velocity}
    errors, error_note = _select_errors(velocity, error)
    layers |= errors
    _check_dimensions(layers, time)
    factors = {name: 1.0 for name in layers if name != "flag"}  # part of the identity of stored jobs
    if ice is None and GLACIER in velocity and velocity[GLACIER].dims == ("y", "x"):
        ice = velocity[GLACIER] > 0
    if ice is not None:
        mask = as_mask(ice, velocity, "ice")
        grid.assert_mask(mask, velocity, "ice", true_on="ice", made_by=advise("{ogive.masks.ice}"))
        layers["ice"] = xr.Variable(("y", "x"), mask.values)
    stated = read_correlation(velocity.attrs)
    cell = max(ground.cell_size(geobox))
    chip = stated.chip if stated else _read_chip(velocity)
    # The errors of a mean map are correlated beyond its chips, but precise cells keep the resolution of these.
    width = _choose_width(width, _read_chip(velocity) or chip or _USUAL_CHIP_CELLS * cell, cell)
    correlations = [stated] if stated else _list_plausible(chip, cell)
    window = make_window(geobox, width, correlations, debias=bool(debias and stated and errors))
    # Arithmetic may drop the attributes of a variable, but ogive's own results are always in m/yr.
    has_unit = "kind" in velocity.attrs or all(unit_of(layers[name].attrs) for name in COMPONENTS)
    notes = ["" if has_unit else _NO_UNIT, error_note, _NO_CORRELATION if errors and not stated else ""]
    is_on_map = lengths_of(velocity) == ground.MAP
    return StrainInput(layers, factors, time, geobox, is_on_map, width, window, [note for note in notes if note])


def _check_maps(velocity: Any) -> tuple[str | None, GeoBox]:
    """Refuse what is no map of vectors in metres; return its time dimension and its grid."""
    fix = advise("pass pairs, a series or a mosaic, as {ogive.open_velocity} gives them")
    if not isinstance(velocity, xr.Dataset):
        raise ParameterError("velocity", rule="must be an xarray.Dataset", value=type(velocity).__name__, fix=fix)
    if not set(COMPONENTS) <= set(velocity.data_vars):
        rule = "needs the components vx and vy, because speeds or shifts in pixels give no strain"
        raise ParameterError("velocity", rule=rule, value=list(velocity.data_vars), fix=fix)
    time = time_dimension(velocity)
    for name in COMPONENTS:
        sizes = dict(velocity[name].sizes)
        if min(sizes.get("y", 0), sizes.get("x", 0)) < 3 or not velocity[name].size:
            rule = "needs a map of at least 3 x 3 cells"
            raise ParameterError("velocity", rule=rule, value=sizes, fix="select a larger area")
    return time if time in velocity["vx"].dims else None, read_map_grid(velocity)


def _check_dimensions(layers: dict[str, xr.Variable], time: str | None) -> None:
    for name, layer in layers.items():
        if set(layer.dims) - {time} not in (set(), {"y", "x"}):
            rule = "must have the dimensions y and x, and at most one more: time or mid_date"
            raise ParameterError(f"velocity, {name}", rule=rule, value=layer.dims, fix="select one of the others")


def _select_errors(velocity: xr.Dataset, error: Any) -> tuple[dict[str, xr.Variable], str]:
    """Return the layers of the errors, and a note if they are inferred or missing."""
    if error is not None:
        sigma = check_number("error", error, 0.0, 1e6, advise("give 1 sigma of a component, such as {error=5}"), "m/yr")
        return {f"{name}_error": xr.Variable((), sigma, {"units": "m/yr"}) for name in COMPONENTS}, ""
    variables = velocity.variables
    layers = dict[str, xr.Variable]()
    # Other products state the scatter that remains after their registration, so nothing is taken from it.
    uniform = [part for part in list_outer_parts(variables) if part.is_uniform]
    for name in COMPONENTS:
        stated = [variables[key] for key in (f"{name}_error_px", f"{name}_error", "v_error") if key in variables]
        layers |= dict(zip((f"{name}_error", f"{name}_fallback"), stated[: 1 + (f"{name}_error_px" in variables)]))
        if uniform:
            sigmas: list[Any] = [variables[part.variable.format(name)] for part in uniform]
            layers[f"{name}_shared"] = reduce(np.hypot, sigmas)
        elif drift := read_drift_error(velocity):
            layers[f"{name}_shared"] = xr.Variable((), np.float32(drift), {"units": "m/yr"})
    if all(f"{name}_error" in layers for name in COMPONENTS):
        return layers, ""
    if not {"vx_std", "vy_std", "count"} <= set(variables):
        return {}, _NO_ERRORS
    count = velocity["count"].astype(np.float32).where(velocity["count"] > 1)
    return {f"{name}_error": (velocity[f"{name}_std"] / count**0.5).variable for name in COMPONENTS}, _FROM_SCATTER


def _read_chip(velocity: xr.Dataset) -> float | None:
    """Return the side of the smallest chip [m], if the provenance records it."""
    scales = scales_of(velocity)
    is_known = scales.pixel_known and (scales.min_chip > 1 or scales.max_chip == 1)
    return scales.min_chip * scales.cell if is_known else None


def _choose_width(width: Any, chip: float, cell: float) -> float:
    if width is None:
        default = min(max(_DEFAULT_WIDTH_CHIPS * chip, _DEFAULT_MIN_CELLS * cell), _MAX_WIDTH_CELLS * cell)
        return float(f"{default:.4g}")
    fix = advise(
        "give metres on the ground, such as {width=$cell} for eight cells", "leave it out", cell=f"{8 * cell:.4g}"
    )
    low, high = (float(f"{cells * cell:.4g}") for cells in (_MIN_WIDTH_CELLS, _MAX_WIDTH_CELLS))
    return check_number("width", width, low, high, fix, "m")


def _list_plausible(chip: float | None, cell: float) -> list[Correlation]:
    """List the correlations that real stable ground shows, for this chip or for chips of one to eight cells."""
    chips = [chip] if chip else [cells * cell for cells in (1, 2, 4, 8)]
    return [Correlation(side, share, reach * side) for side in chips for share, reach in ((0, 1), (0.4, 10), (1, 2))]
