"""What a series takes from the mean map that has corrected its pairs: the level, the paces, errors and marks."""

from collections.abc import Mapping
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core import grid
from ..core._velocity.corrections import FOR_LEVEL, MEAN, MEAN_FLOW, MEAN_QUALITY, PACE_LAYERS
from ..core._velocity.error_parts import OFFSETS, STUCK, subtract_parts
from ..core._velocity.map_variables import GAIN_ERROR, GLACIER, MAP_VARIABLES, PACE_ID, Remark
from ..core._velocity.rock_check import read_check
from ._level import ROCK_SCATTER, MapLevels, limit_error_ratios, read_levels
from ._observations import Real, Variable
from ._pace import outputs as pace_outputs
from ._pace.cells import PacedCells
from ._pace.curve import Pace, read_paces
from ._pairs import read_pair_fields, read_total_error
from ._series import CONTRADICTS_MAP, LEVEL_VARIABLES, Float, Outputs, pixel_variable
from ._series_fit.block import Fits

FLOW_VARIABLES = {
    **{MEAN.format(name): pixel_variable("meter/year", f"{name} of the mean map; 0 = none") for name in ("vx", "vy")},
    "mean_v_noise": pixel_variable("meter/year", "part of the mean map's errors that varies between cells, 1 sigma"),
}
_QUALITY = Variable("", np.uint8, {**MAP_VARIABLES["quality"].attrs, "grid_mapping": "mapping"})
_GLACIER = Variable("", np.uint16, {**MAP_VARIABLES[GLACIER].attrs, "grid_mapping": "mapping"})


def read_own_error(velocity: xr.Dataset, name: str) -> xr.DataArray:
    """Return "vx_error" or "vy_error" without the part left by image offsets, which the fit treats as common to all."""
    total = read_total_error(velocity, name)
    if OFFSETS.variable not in velocity:
        return total
    return total.copy(data=np.sqrt(subtract_parts(total.variable, velocity.variables[OFFSETS.variable])).data)


def spans_pairs(paces: tuple[Pace, ...], velocity: xr.Dataset) -> bool:
    """Test whether there are paces, and no pair reaches beyond their period."""
    fields = read_pair_fields(velocity)[0]
    return bool(paces) and fields["t1"].min() >= paces[0].start - 1 and fields["t2"].max() <= paces[0].end + 1


def read_map_layers(velocity: xr.Dataset, *, is_paced: bool) -> tuple[tuple[Pace, ...], dict[str, xr.DataArray]]:
    """Return the paces that an estimator follows, and the layers (y, x) that its blocks take from the map."""
    groups: list[tuple[str, ...]] = [STUCK.variables, (MEAN_QUALITY,), (GLACIER,)]
    paces: tuple[Pace, ...] = ()
    if is_paced and set(MEAN_FLOW) <= set(velocity):
        groups += [MEAN_FLOW, tuple(MEAN.format(name) for name in FOR_LEVEL)]
        if set(PACE_LAYERS) <= set(velocity) and spans_pairs(read_paces(velocity.attrs), velocity):
            paces = read_paces(velocity.attrs)
            groups += [PACE_LAYERS, (GAIN_ERROR,)]
    names = [name for group in groups if set(group) <= set(velocity) for name in group]
    layers = {}
    for name in names:
        # A selection with `where` leaves NaN.
        layer = velocity.variables[name].transpose("y", "x").fillna(0)  # type: ignore[no-untyped-call]
        layers[name] = xr.DataArray(layer.astype(np.uint16 if name == PACE_ID else np.float32))
    return paces, layers | _subtract_rock_error(layers, velocity)


def _subtract_rock_error(layers: Mapping[str, xr.DataArray], velocity: xr.Dataset) -> dict[str, xr.DataArray]:
    """Return the map's errors and its scatter on rock, less what that check has added: a series adds it by itself."""
    check = read_check(velocity.attrs)
    errors: dict[str, xr.DataArray] = {}
    if check is None or MEAN.format("vx_error") not in layers:
        return errors
    for component, rock_error in zip(("vx", "vy"), check.added, strict=True):
        for name in (MEAN.format(f"{component}_error"), MEAN.format(f"{component}_common_error")):
            variance = subtract_parts(layers[name], rock_error, min_fraction=1e-6)
            errors[name] = np.sqrt(variance).astype(np.float32)
    scatter = np.sqrt(max(check.rms**2 - check.added_x**2 - check.added_y**2, 0) / 2)
    errors[ROCK_SCATTER] = xr.full_like(layers[MEAN.format("vx_error")], scatter)
    return errors


def list_map_variables(inputs: Mapping[str, Any]) -> dict[str, Variable]:
    """Return the variables that a series gains from the layers of `read_map_layers`."""
    variables: dict[str, Variable] = {}
    if PACE_ID in inputs:
        variables |= pace_outputs.VARIABLES
    if "mean_vx" in inputs:
        variables |= FLOW_VARIABLES | LEVEL_VARIABLES
    if MEAN_QUALITY in inputs:
        variables["quality"] = _QUALITY
    if GLACIER in inputs:
        variables[GLACIER] = _GLACIER
    return variables


class MappedCells(NamedTuple):
    """The paces and the levels that a mean map gives to the cells of a block; a `SharedChange`."""

    paced: PacedCells
    levels: MapLevels

    def subtract(self, vx: Real, vy: Real, start: Float, end: Float) -> tuple[Real, Real]:
        """Return the velocities (pairs, cells) minus the change of speed that the paces predict."""
        return self.paced.subtract(vx, vy, start, end)

    def scale_kappa(self) -> Float:
        """Return for each cell the factor on its expected variability once the pace is subtracted."""
        return self.paced.scale_kappa()

    def restore(self, fits: Fits, spans: Float) -> None:
        """Give the fits the map's level, and add the paces back."""
        self.levels.replace_levels(fits)
        n_windows = fits.n_good.shape[1]
        if n_windows:
            limit_error_ratios(fits.periods, float(np.median(np.diff(spans[:n_windows]))))
        self.paced.restore(fits, spans)


def read_mapped_cells(paces: tuple[Pace, ...], inputs: Outputs, smoothing_error: Float) -> MappedCells | None:
    """Return what the map gives to a block; None if it gives neither pace nor level. See `read_levels`."""
    if "mean_vx" not in inputs:
        return None
    return MappedCells(pace_outputs.read_paced_cells(paces, inputs), read_levels(inputs, smoothing_error))


def add_map_outputs(series: Outputs, cells: MappedCells | None, inputs: Outputs, edges: Float) -> Outputs:
    """Return an estimator's outputs with the error from stuck pairs, and with those of `list_map_variables`."""
    out = dict(series)
    stuck = [inputs[name].ravel() for name in STUCK.variables if name in inputs]
    if stuck:
        out = add_stuck_errors(out, stuck, edges)
    if cells is not None:
        out |= cells.levels.collect_errors(series)
        out |= {name: inputs[name].ravel() for name in MEAN_FLOW}
        if PACE_ID in inputs:
            out |= pace_outputs.collect(series, cells.paced, inputs, edges)
    if MEAN_QUALITY in inputs:
        own_marks = np.where(series.get(CONTRADICTS_MAP, False), Remark.CONTRADICTED, 0)
        out["quality"] = inputs[MEAN_QUALITY].ravel().astype(np.uint8) | own_marks
    if GLACIER in inputs:
        out[GLACIER] = inputs[GLACIER].ravel()
    return out


def add_stuck_errors(
    series: dict[str, NDArray[Any]], errors: list[NDArray[np.float32]], edges: NDArray[np.float64]
) -> dict[str, NDArray[Any]]:
    """Return an estimator's outputs with errors that include the map's error from stuck pairs.

    `errors` are `vx_stuck_error` and `vy_stuck_error` of the cells, and `edges` (windows, 2) the starts and ends [day].
    The speed gets the norm of both errors, since a velocity that is stuck near zero may point in any direction.
    """
    x_error, y_error = errors
    length = np.hypot(x_error, y_error)
    years = (edges[:, 1:] - edges[0, 0]) / grid.YEAR_DAYS
    added = {
        "vx_error": x_error,
        "vy_error": y_error,
        "v_error": length,
        "vx0_error": x_error,
        "vy0_error": y_error,
        "v0_error": length,
        "d_error": years * np.maximum(x_error, y_error),
    }
    return series | {name: np.hypot(series[name], error) for name, error in added.items() if name in series}
