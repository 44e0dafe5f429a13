"""The table of a unit's registration, one row for each pair of its store, and its application to vectors.

Velocities and their errors are in meter/year, and positions in units of the unit's map.

    stable_shift_flag             see `ShiftSource`
    x, y                          the point at which the shift holds
    vx_shift, vy_shift            subtracted there
    dvx_dx ... dvy_dy             the gradient of the shift
    tilt_xx, tilt_xy, tilt_yy     the covariance of the gradient of one component
    vx_registration_error, vy_..  the error of the shift at (x, y)
    vx_error_scale, vx_error_floor, vy_..   the kernel's error times the scale, and the floor, add in quadrature
    vx_error, vy_error            the error of a vector for which the kernel has none
    sensor_error                  the typical misregistration of such scenes
    common_error                  the part of that error from a steady drift of offsets that were found on the ice
    pattern0_<unit> ...           the errors that pairs share on rock, as in `Pairs.patterns` [m]
"""

from enum import IntEnum
from io import BytesIO
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ....clean._geometry import label_geometries
from ....clean._ground.register import COVARIANCE as COVARIANCE
from ....clean._ground.register import GRADIENT as GRADIENT
from ....core._storage._ledger import digest
from ....core._storage.objects import Storage
from ....core._velocity.error_parts import OFFSETS
from ....core.provenance import record
from .._matches import UNITS
from .._tasks import put_if_changed

COMPONENTS = ("vx", "vy")
ROCK, REGISTRATION = "rock.csv", "registration.csv"
"""Files of a unit: what its own stable ground shows, and the final table."""
PATTERN = "pattern"
"""The start of the names of the columns with patterns."""
_TEXT_COLUMNS = ("platform1", "platform2", "epoch1", "epoch2")


class ShiftSource(IntEnum):
    """The ground from which the shift of a pair was taken; 1 and 2 are as in ITS_LIVE."""

    NONE = 0
    ROCK = 1
    SLOW_ICE = 2
    NEIGHBOUR = 3


def write_table(output: Storage, unit: str, name: str, table: pd.DataFrame) -> str:
    """Write a table of a unit, and return its checksum."""
    data = table.to_csv(index=False, float_format="%.9g", lineterminator="\n").encode()
    put_if_changed(output, f"{UNITS}/{unit}/{name}", data)
    return digest(data)[:24]


def read_table(output: Storage, unit: str, name: str) -> pd.DataFrame:
    """Read a table of a unit."""
    data = BytesIO(output.get(f"{UNITS}/{unit}/{name}"))
    table = pd.read_csv(data, converters=dict.fromkeys(_TEXT_COLUMNS, str), parse_dates=["t1", "t2"])
    # A column of zeros looks like integers.
    return table.astype(dict.fromkeys(table.select_dtypes("integer").columns.drop("stable_shift_flag"), np.float64))


def _label_pairs(pairs: xr.Dataset, table: pd.DataFrame) -> xr.Dataset:
    """Give pairs that lack their geometries those of the processing baselines in their rows of the table."""
    ends = [zip(pairs[f"image_id{k}"].values, table[f"epoch{k}"], strict=True) for k in "12" if f"epoch{k}" in table]
    return label_geometries(pairs, {scene: baseline for end in ends for scene, baseline in end})


def evaluate_planes(table: pd.DataFrame, x: Any, y: Any) -> tuple[NDArray[Any], NDArray[Any], NDArray[Any]]:
    """Return the shifts of vx and vy, and the variance that the tilt adds, each (pairs, ...), at points (...).

    Far from the rock the variance ends at that of uncorrected scenes, within which the tilt's prior keeps the plane.
    """

    def column(name: str) -> NDArray[np.float64]:
        return table[name].to_numpy(np.float64).reshape(-1, *[1] * np.broadcast(x, y).ndim)

    dx = x - column("x")
    dy = y - column("y")
    shift_x, shift_y = (column(f"{c}_shift") + column(f"d{c}_dx") * dx + column(f"d{c}_dy") * dy for c in COMPONENTS)
    variance = column("tilt_xx") * dx**2 + 2 * column("tilt_xy") * dx * dy + column("tilt_yy") * dy**2
    return shift_x, shift_y, np.clip(variance, 0, 2 * column("sensor_error") ** 2)


def apply_table(raw: xr.Dataset, table: pd.DataFrame) -> xr.Dataset:
    """Subtract the planes from raw matches (mid_date, y, x), and calibrate their errors; lazy if they are."""
    dims = ("mid_date", "y", "x")
    chunks = raw["vx"].chunks
    operands = [
        xr.Variable(dim, values)
        for dim, values in (("mid_date", np.arange(len(table))), ("y", raw["y"].values), ("x", raw["x"].values))
    ]
    if chunks is not None:
        operands = [operand.chunk({dim: sizes}) for operand, dim, sizes in zip(operands, dims, chunks, strict=True)]

    def evaluate(rows: NDArray[Any], y: NDArray[Any], x: NDArray[Any]) -> tuple[NDArray[np.float32], ...]:
        planes = evaluate_planes(table.iloc[rows.ravel()], x.reshape(1, -1), y.reshape(-1, 1))
        return tuple(plane.astype(np.float32) for plane in planes)

    *shifts, tilt_variance = xr.apply_ufunc(
        evaluate, *operands, output_core_dims=[()] * 3, dask="parallelized", output_dtypes=[np.float32] * 3
    )
    new: dict[str, Any] = {}
    for name, shift in zip(COMPONENTS, shifts, strict=True):
        scale, floor, pair_error, registration_error = (
            xr.Variable("mid_date", table[f"{name}_{field}"].to_numpy(np.float32))
            for field in ("error_scale", "error_floor", "error", "registration_error")
        )
        values = raw.variables[name]
        kernel_error = raw.variables[f"{name}_error_px"]
        new[name] = values.copy(data=(values - shift).data)
        total: Any = np.hypot(kernel_error * scale, np.sqrt(floor**2 + tilt_variance))
        new[f"{name}_error_px"] = kernel_error.copy(data=total.data)
        new[f"{name}_error"] = raw.variables[f"{name}_error"].copy(data=pair_error.values)
        new[f"{name}_registration_error"] = "mid_date", registration_error.values, {"units": "meter/year"}
    if table["common_error"].any():
        new[OFFSETS.variable] = "mid_date", table["common_error"].to_numpy(np.float32), OFFSETS.describe("")
    new["v"] = xr.Variable(dims, np.hypot(new["vx"].data, new["vy"].data), raw["v"].attrs if "v" in raw else {})
    meanings = {
        "flag_values": np.array(list(ShiftSource), np.uint8),
        "flag_meanings": "no_correction stationary_ground slow_ice neighbouring_unit",
    }
    new["stable_shift_flag"] = "mid_date", table["stable_shift_flag"].to_numpy(np.uint8), meanings
    return record(_label_pairs(raw.assign(new), table), "correct.stable_ground", planes=True)
