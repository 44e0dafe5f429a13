"""Pairs without rock of their own take the plane of a neighbouring unit; then the errors of all pairs are sized."""

from collections.abc import Sequence

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ....clean._registration import MAX_FIT_CELLS, Rock, estimate_registration
from ....core import grid as grids
from ....core import ground
from ....core._crs import get_transformer
from ....core._storage import storage_of
from ....cube._masks import image_pixel
from ....scenes._acquisitions import OVERPASS
from .._matches import Matches
from ..ownership import UnitArea
from .rock import Cells
from .table import (
    COMPONENTS,
    COVARIANCE,
    GRADIENT,
    ROCK,
    ShiftSource,
    evaluate_planes,
    read_table,
)

Float = NDArray[np.float64]

_SAMPLE_VECTORS = 2_500_000
_MIN_SAMPLE_CELLS = 500
_NEIGHBOUR_ERROR_PX = 0.1
"""Added to a neighbour's plane, 1 sigma: the distortions of a scene are a plane only nearly."""


def complete_table(
    output: str,
    area: UnitArea,
    matches: Matches,
    is_ice: NDArray[np.bool_],
    n_rock: int,
    neighbours: Sequence[UnitArea],
) -> pd.DataFrame:
    """Return the table of a unit's `n_rock` cells of rock, with its neighbours' planes and the errors of all pairs."""
    storage = storage_of(output)
    table = read_table(storage, area.name, ROCK)
    pairs = matches.pairs
    per_pixel = image_pixel(pairs) * grids.YEAR_DAYS / grids.pair_days(pairs).values
    count = int(np.clip(_SAMPLE_VECTORS // len(table), _MIN_SAMPLE_CELLS, MAX_FIT_CELLS))
    rows, columns = np.random.default_rng(0).permutation(np.argwhere(is_ice))[:count].T
    centre = (float(pairs["x"].values[columns].mean()), float(pairs["y"].values[rows].mean()))
    for neighbour in neighbours:
        theirs = _move_planes(read_table(storage, neighbour.name, ROCK), neighbour, area)
        table = _borrow(table, theirs, centre, per_pixel)
    # The ice shows whether the errors from the rock are too small.
    return _size_errors(table, pairs, _read_ice(matches, table, (rows, columns)), n_rock)


def _move_planes(table: pd.DataFrame, source: UnitArea, target: UnitArea) -> pd.DataFrame:
    """Return the pairs that are registered on rock, with their planes on the map of another unit."""
    table = table[table["stable_shift_flag"] == ShiftSource.ROCK].reset_index(drop=True)
    if source.crs == target.crs or table.empty:
        return table
    transform = get_transformer(source.crs, target.crs).transform
    centre = source.polygon.centroid
    east = complex(*transform(centre.x + 1, centre.y)) - complex(*transform(centre.x, centre.y))
    turn = np.array([[east.real, -east.imag], [east.imag, east.real]]) / abs(east)
    table["x"], table["y"] = transform(table["x"].to_numpy(), table["y"].to_numpy())
    table[["vx_shift", "vy_shift"]] = table[["vx_shift", "vy_shift"]].to_numpy() @ turn.T
    gradient, covariance = (
        (turn @ table[names].to_numpy().reshape(-1, 2, 2) @ turn.T).reshape(-1, 4)
        for names in (GRADIENT, ["tilt_xx", "tilt_xy", "tilt_xy", "tilt_yy"])
    )
    table[GRADIENT], table[COVARIANCE] = gradient, covariance[:, [0, 1, 3]]
    return table


def _borrow(table: pd.DataFrame, theirs: pd.DataFrame, centre: tuple[float, float], per_pixel: Float) -> pd.DataFrame:
    """Take a neighbour's planes for the same acquisitions, where they are the best so far at the centre of the ice."""
    same = table.reset_index()[table["stable_shift_flag"].to_numpy() != ShiftSource.ROCK][["index", "t1", "t2"]]
    if same.empty or theirs.empty:
        return table
    same = same.assign(platform1=table["platform1"][same["index"]].to_numpy()).sort_values("t1")
    theirs = theirs.rename(columns={"t1": "their_t1", "t2": "their_t2"})
    # Joined by day first: all combinations of thousands of pairs would not fit into memory.
    days = [(same["t1"] + k * OVERPASS).dt.floor("D") for k in (-1, 1)]
    same = pd.concat([same.assign(day=day) for day in days]).drop_duplicates(["index", "day"])
    same = same.merge(theirs.assign(day=theirs["their_t1"].dt.floor("D")), on=["day", "platform1"])
    same = same[((same["t1"] - same["their_t1"]).abs() < OVERPASS) & ((same["t2"] - same["their_t2"]).abs() < OVERPASS)]
    same = same.drop_duplicates("index").set_index("index")
    for name in (f"{c}_{field}" for c in COMPONENTS for field in ("registration_error", "error_floor", "error")):
        same[name] = np.hypot(same[name], _NEIGHBOUR_ERROR_PX * per_pixel[same.index])

    def measure_error(planes: pd.DataFrame) -> Float:
        variance = planes[[f"{name}_registration_error" for name in COMPONENTS]].to_numpy() ** 2
        error = np.sqrt(variance.mean(1) + evaluate_planes(planes, *centre)[2])
        return np.where(planes["stable_shift_flag"] == ShiftSource.NONE, planes["sensor_error"], error)

    better = same[measure_error(same) < measure_error(table.loc[same.index])]
    columns = [name for name in table if name in better and table[name].dtype.kind == "f"]
    table = table.copy()
    table.loc[better.index, columns] = better[columns]
    table.loc[better.index, "stable_shift_flag"] = int(ShiftSource.NEIGHBOUR)
    return table


def _read_ice(matches: Matches, table: pd.DataFrame, cells: Cells) -> xr.Dataset:
    """Read the vectors of a sample of the ice, less the planes; as `sample_ice` returns them."""
    values = matches.read_all_cells(*cells)
    del values["flag"]
    planes = evaluate_planes(table, matches.pairs["x"].values[cells[1]], matches.pairs["y"].values[cells[0]])
    for name, shift in zip(COMPONENTS, planes, strict=False):
        values[name] -= shift
    size = ground.pixel_size(matches.grid)
    return xr.Dataset(
        {name: (("mid_date", "cell"), array) for name, array in values.items()},
        {"y": ("cell", cells[0] * size), "x": ("cell", cells[1] * size)},
    )


def _size_errors(table: pd.DataFrame, pairs: xr.Dataset, sample: xr.Dataset, n_rock: int) -> pd.DataFrame:
    """Estimate the errors of all pairs as an ordinary run does."""
    is_corrected = (table["stable_shift_flag"] != ShiftSource.NONE).to_numpy()
    shifts, shift_errors, scatter, scales, floors = (
        table[[f"{name}_{field}" for name in COMPONENTS]].to_numpy(np.float64).T
        for field in ("shift", "registration_error", "error", "error_scale", "error_floor")
    )
    rock = Rock(is_corrected, shifts, shift_errors, scatter, scales, floors, n_rock)
    registration = estimate_registration(pairs, sample, rock)
    table = table.copy()
    for c, name in enumerate(COMPONENTS):
        error = registration.errors[c]
        floor = registration.floors[c]
        pair_error = table[f"{name}_error"]
        widened = np.hypot(pair_error, np.sqrt(np.maximum(error**2 - shift_errors[c] ** 2, 0)))
        table[f"{name}_error"] = np.where(is_corrected, widened, np.fmax(pair_error, floor))
        table[f"{name}_registration_error"] = error
        table[f"{name}_error_floor"] = floor
        table[f"{name}_error_scale"] = registration.scales[c]
    return table
