"""The plane of each pair on the unit's own stable ground, by the registration of `correct.stable_ground`."""

from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ....clean._correlation import Correlation
from ....clean._ground.drift import Drift, measure_drift
from ....clean._ground.outlined import check_outlined_ground
from ....clean._ground.parts import choose_pairs
from ....clean._ground.register import COLUMNS, MIN_COUNT, PLANE, VARIABLES, GroundCells, register_pairs
from ....clean._ground.rigid import largest_offsets
from ....clean._registration import CORRELATION_PAIRS, date_order, fit_cell_correlation, select_evenly
from ....core import grid as grids
from ....core import ground
from ....core._storage import storage_of
from ....core._velocity.vector_errors import sensor_error
from ....correct import FLOOR_M
from ....cube._masks import REFERENCE_PIXEL, image_pixel
from .._matches import Matches, open_matches
from .table import COMPONENTS, COVARIANCE, GRADIENT, ROCK, ShiftSource, evaluate_planes, write_table

Float = NDArray[np.float64]
Cells = tuple[NDArray[np.int64], NDArray[np.int64]]
"""Rows and columns of some cells of a unit."""


def measure_rock(
    output: str, unit: str, version: str, rock: Cells, max_offset: float | None, is_named: bool = False
) -> dict[str, Any]:
    """Fit all pairs of a unit on its stable cells, and write `ROCK`: the body of a task.

    Unless the user has named it as rock, this ground is first tested as in a run.

    Returns
    -------
    dict
        `checksum` of the table, `pairs`, `on_rock` (those with a shift), `moving` (the positions in `rock` of the cells
        that failed the test), `correlation` as in `UnitState`, and `drift` and `doubt` as in `Registered`.
    """
    matches = open_matches(output, unit, version)
    pairs = matches.pairs
    pixel = image_pixel(matches.pairs)
    table = _list_pairs(pairs)
    is_stable = np.ones(rock[0].size, np.bool_)
    doubt = ""
    speed = 0.0
    limits = largest_offsets(pairs, pixel, max_offset)
    if rock[0].size >= MIN_COUNT:
        fitted = _fit_planes(matches, rock, limits)
        if not is_named:
            is_stable, doubt = _test_ground(matches, rock, fitted)
    still = rock[0][is_stable], rock[1][is_stable]
    if is_stable.sum() >= MIN_COUNT:
        if not is_stable.all():
            fitted = _fit_planes(matches, still, limits)
        drift = measure_rock_drift(fitted.join(table[["t1", "t2"]]), pixel)
        if drift.is_motion:
            speed = round(abs(drift.to_velocity(pixel)), 1)
            doubt = f"The ground off the outlines moves steadily at {speed:.0f} m/yr."
        else:
            table.update(fitted[fitted["stable_shift_flag"] == ShiftSource.ROCK])
    checksum = write_table(storage_of(output), unit, ROCK, table)
    on_rock = int((table["stable_shift_flag"] == ShiftSource.ROCK).sum())
    moving = np.flatnonzero(~is_stable).tolist()
    counts = {"pairs": len(table), "on_rock": on_rock}
    correlation = _fit_correlation(matches, still, table) if on_rock else None
    notes = {"drift": speed, "doubt": doubt}
    return {"checksum": checksum, **counts, "moving": moving, "correlation": correlation, **notes}


def _fit_correlation(matches: Matches, rock: Cells, table: pd.DataFrame) -> Correlation | None:
    """Fit the spatial correlation of errors to what the planes leave on rock; None if the rock cannot show it."""
    order = date_order(matches.pairs)
    is_on_rock = table["stable_shift_flag"].to_numpy()[order] == ShiftSource.ROCK
    chosen = select_evenly(order[is_on_rock], CORRELATION_PAIRS)
    planes = table.iloc[chosen]
    cells = {name: values[chosen] for name, values in matches.read_all_cells(*rock).items()}
    *shifts, _ = evaluate_planes(planes, matches.pairs["x"].values[rock[1]], matches.pairs["y"].values[rock[0]])
    residuals = []
    errors = []
    for name, shift in zip(COMPONENTS, shifts, strict=True):
        scale, floor = (planes[[f"{name}_error_{part}"]].to_numpy() for part in ("scale", "floor"))
        errors.append(np.hypot(np.nan_to_num(cells[f"{name}_error_px"]) * scale, floor))
        residuals.append(cells[name] - shift)
    side = ground.pixel_size(matches.grid)
    positions = {"y": ("cell", rock[0] * side), "x": ("cell", rock[1] * side)}
    chips = xr.Dataset({"chip_size_width": (("mid_date", "cell"), cells["chip_size_width"])}, positions)
    return fit_cell_correlation(chips, np.concatenate(residuals), np.concatenate(errors))


def _fit_planes(matches: Matches, rock: Cells, limits: Float) -> pd.DataFrame:
    """Register all pairs, and return their rows of the table."""
    fits = [_fit_batch(matches, number, rows, rock, limits[rows]) for number, rows in matches.batches()]
    return pd.concat(fits, ignore_index=True)


def _test_ground(matches: Matches, rock: Cells, planes: pd.DataFrame) -> tuple[NDArray[np.bool_], str]:
    """Return which cells of rock stand still, and the doubt of `check_outlined_ground`.

    The cells lie in patches. Without the rows and columns between these, they make a small map. The tilts of
    the `planes` are taken out, or the far ends of a tile would seem to move against each other.
    """
    at = np.unique(rock[0], return_inverse=True)[1], np.unique(rock[1], return_inverse=True)[1]
    is_rock = np.zeros((at[0].max() + 2, at[1].max() + 2), np.bool_)
    is_rock[at] = True
    chosen = choose_pairs(matches.pairs)
    cells = matches.read_all_cells(*rock)
    georeference = grids.georeference(GeoBox(is_rock.shape, matches.grid.affine, matches.grid.crs))
    sample = matches.pairs.isel(mid_date=chosen).drop_dims(["y", "x"]).assign_coords(georeference)
    tilts = planes.iloc[chosen].fillna(0).assign(vx_shift=0.0, vy_shift=0.0, sensor_error=0.0)
    *tilted, _ = evaluate_planes(tilts, matches.pairs["x"].values[rock[1]], matches.pairs["y"].values[rock[0]])
    for name, tilt in zip(COMPONENTS, tilted, strict=True):
        sample[name] = ("mid_date", "y", "x"), np.full((chosen.size, *is_rock.shape), np.nan, np.float32)
        sample[name].values[:, *at] = cells[name][chosen] - tilt
    checked = check_outlined_ground(sample, is_rock, np.zeros_like(is_rock))
    return checked.stable[at], checked.doubt


def _list_pairs(pairs: xr.Dataset) -> pd.DataFrame:
    """Return the table of pairs without any shift."""
    labels: dict[str, Any] = {}
    for k in "12":
        labels[f"t{k}"] = pairs[f"acquisition_date_img{k}"].values
        labels[f"platform{k}"] = pairs[f"mission_img{k}"].values + pairs[f"satellite_img{k}"].values
    zeros = ["x", "y", "vx_shift", "vy_shift", *GRADIENT, *COVARIANCE, "common_error"]
    zeros += [f"{name}_{field}" for name in COMPONENTS for field in ("registration_error", "error_floor")]
    return pd.DataFrame(
        {
            **labels,
            "stable_shift_flag": int(ShiftSource.NONE),
            **dict.fromkeys(zeros, 0.0),
            **{f"{name}_error_scale": 1.0 for name in COMPONENTS},
            **{f"{name}_error": pairs[f"{name}_error"].values.astype(np.float64) for name in COMPONENTS},
            "sensor_error": sensor_error(pairs).values.astype(np.float64),
        }
    )


def _fit_batch(matches: Matches, batch: int, rows: slice, rock: Cells, limits: Float) -> pd.DataFrame:
    """Register a batch of pairs, and return its rows of the table."""
    pairs = matches.pairs
    cell = ground.pixel_size(matches.grid)
    days = grids.pair_days(pairs).values[rows]
    pixel = image_pixel(pairs)
    values = matches.read_cells(batch, *rock)
    map_pixel = pixel * abs(matches.grid.resolution.x) / cell
    on_map = np.stack([pairs["x"].values[rock[1]], pairs["y"].values[rock[0]]], 1)
    cells = GroundCells((rock[0] * cell, rock[1] * cell), cell**2, pixel, on_map, map_pixel)
    floor = FLOOR_M * pixel / REFERENCE_PIXEL
    fits = register_pairs(*(values[name] for name in VARIABLES), days, limits, cells=cells, floor=floor)
    statistics = pd.DataFrame(fits, columns=COLUMNS)
    table = statistics[list(PLANE)].copy()
    table["stable_shift_flag"] = np.where(statistics["stationary"] > 0, ShiftSource.ROCK, ShiftSource.NONE)
    for name in COMPONENTS:
        table[f"{name}_shift"], table[f"{name}_error_scale"] = statistics[f"{name}_shift"], statistics[f"{name}_scale"]
        table[f"{name}_registration_error"] = statistics[f"{name}_shift_error"]
        table[f"{name}_error_floor"] = statistics[f"{name}_floor"]
        table[f"{name}_error"] = np.maximum(statistics[f"{name}_error"], statistics[f"{name}_floor"])
    return table


def measure_rock_drift(table: pd.DataFrame, pixel: float) -> Drift:
    """Return the drift in the shifts that the pairs of a unit's table have on its own rock."""
    first = table["t1"].to_numpy()
    second = table["t2"].to_numpy()
    days = (second - first) / np.timedelta64(1, "D")
    shifts = (table["vx_shift"] + 1j * table["vy_shift"]).where(table["stable_shift_flag"] == ShiftSource.ROCK)
    return measure_drift(shifts.to_numpy() * days / grids.YEAR_DAYS / pixel, first, second, days)
