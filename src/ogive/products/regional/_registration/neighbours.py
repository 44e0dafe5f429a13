"""The final registration of a unit: pairs without rock take a neighbour's plane, or a shift on the slowest ice."""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ....clean._geometry import list_jumps, read_geometries
from ....clean._ground.steady import fit_steady
from ....clean._registration import MAX_FIT_CELLS, Rock, date_order, drop_stuck_baselines, estimate_registration
from ....core import grid as grids
from ....core import ground
from ....core._crs import get_transformer
from ....core._storage import storage_of
from ....cube import masks
from ....scenes._acquisitions import OVERPASS
from .._matches import Matches, open_matches
from ..ownership import UnitArea
from .rock import Cells
from .table import (
    COMPONENTS,
    COVARIANCE,
    GRADIENT,
    REGISTRATION,
    ROCK,
    ShiftSource,
    evaluate_planes,
    read_table,
    write_table,
)

Float = NDArray[np.float64]

_SAMPLE_VECTORS = 2_500_000
_MIN_SAMPLE_CELLS = 500
_NEIGHBOUR_ERROR_PX = 0.1
"""Added to a neighbour's plane, 1 sigma: the distortions of a scene are a plane only nearly."""
_SLOW_QUANTILE = 0.1
"""The slowest ice of a unit is this quantile of its speeds."""
_UNSTEADY_FRACTION = 0.1
"""A shift on ice removes whatever change of speed is the same everywhere: taken as this much of the slowest speed."""
_SLOW_ICE_ERROR_PX = 0.1
"""The least error of a shift on ice, 1 sigma."""


def register_unit(
    output: str, area: UnitArea, version: str, ice: Cells, neighbours: Sequence[UnitArea], epochs: Mapping[str, str]
) -> dict[str, Any]:
    """Complete the table of a unit's rock, and write `REGISTRATION`: the body of a task.

    Parameters
    ----------
    output : str
    area : UnitArea
    version : str
        As for `open_matches`.
    ice : Cells
        At most `MAX_FIT_CELLS` cells of ice, in random order.
    neighbours : sequence of UnitArea
        Units whose `ROCK` may have the same pairs of acquisitions.
    epochs : mapping
        The processing baseline of each scene, by its id.

    Returns
    -------
    dict
        `checksum` of the table, and `sources`: the number of pairs for each `ShiftSource`.
    """
    storage = storage_of(output)
    matches = open_matches(output, area.name, version)
    table = read_table(storage, area.name, ROCK)
    pairs = matches.pairs
    per_pixel = masks.image_pixel(pairs) * grids.YEAR_DAYS / grids.pair_days(pairs).values
    count = int(np.clip(_SAMPLE_VECTORS // len(table), _MIN_SAMPLE_CELLS, MAX_FIT_CELLS))
    rows = ice[0][:count]
    columns = ice[1][:count]
    x = pairs["x"].values[columns]
    y = pairs["y"].values[rows]
    # 1. Planes of neighbours.
    for neighbour in neighbours:
        theirs = _move_planes(read_table(storage, neighbour.name, ROCK), neighbour, area)
        table = _borrow(table, theirs, (float(x.mean()), float(y.mean())), per_pixel)
    # 2. Errors of all pairs; the ice shows whether the rock's are too small.
    sample = _read_ice(matches, table, (rows, columns))
    table = _size_errors(table, pairs, sample)
    # 3. Shifts on slow ice.
    if (table["stable_shift_flag"] == ShiftSource.NONE).any():
        order = date_order(pairs)
        jumps = list_jumps(read_geometries(pairs, epochs), grids.pair_days(pairs).values)[:, order]
        sample = drop_stuck_baselines(sample, pairs)
        table = _tie_to_ice(table.iloc[order], sample.isel(mid_date=order), per_pixel[order], jumps).sort_index()
    for k in "12":
        table[f"epoch{k}"] = [epochs.get(scene, "") for scene in pairs[f"image_id{k}"].values]
    sources = np.bincount(table["stable_shift_flag"], minlength=len(ShiftSource)).tolist()
    return {"checksum": write_table(storage, area.name, REGISTRATION, table), "sources": sources}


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
    batches = [matches.read_cells(number, *cells) for number, _ in matches.batches()]
    values = {name: np.concatenate([batch[name] for batch in batches]) for name in batches[0] if name != "flag"}
    planes = evaluate_planes(table, matches.pairs["x"].values[cells[1]], matches.pairs["y"].values[cells[0]])
    for name, shift in zip(COMPONENTS, planes, strict=False):
        values[name] -= shift
    size = ground.pixel_size(matches.grid)
    return xr.Dataset(
        {name: (("mid_date", "cell"), array) for name, array in values.items()},
        {"y": ("cell", cells[0] * size), "x": ("cell", cells[1] * size)},
    )


def _size_errors(table: pd.DataFrame, pairs: xr.Dataset, sample: xr.Dataset) -> pd.DataFrame:
    """Estimate the errors of all pairs as an ordinary run does."""
    is_corrected = (table["stable_shift_flag"] != ShiftSource.NONE).to_numpy()
    shifts, shift_errors, scales, floors = (
        table[[f"{name}_{field}" for name in COMPONENTS]].to_numpy(np.float64).T
        for field in ("shift", "registration_error", "error_scale", "error_floor")
    )
    registration = estimate_registration(pairs, sample, Rock(is_corrected, shifts, shift_errors, scales, floors))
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


def _tie_to_ice(table: pd.DataFrame, sample: xr.Dataset, per_pixel: Float, jumps: NDArray[Any]) -> pd.DataFrame:
    """Shift the uncorrected pairs so that they fit the steady flow of the ice, where that beats no correction.

    Offsets and flow can trade a uniform velocity. Corrected pairs settle it; without any, it is only as good as the
    scenes' positions over the whole period, and `common_error` says so. It includes what the `jumps` between
    geometries, from `list_jumps`, add to that velocity.
    """
    years: Any = ((table["t2"] - table["t1"]).dt.total_seconds() / 86400 / grids.YEAR_DAYS).to_numpy()
    fit = fit_steady((sample["vx"].values + 1j * sample["vy"].values.astype(np.float64)) * years[:, None], years)
    is_fitted = np.isfinite(fit.offsets)
    is_corrected = (table["stable_shift_flag"] != ShiftSource.NONE).to_numpy()
    if not (is_fitted & ~is_corrected).any():
        return table
    # 1. The uniform velocity, from the corrected pairs or from all, whichever gives it better.
    spans = fit.factors * years
    errors = np.hypot(*(table[f"{name}_registration_error"].to_numpy() for name in COMPONENTS)) * years / np.sqrt(2)
    scatter = float(np.sqrt(np.mean(np.abs(fit.offsets[is_fitted & ~is_corrected]) ** 2) / 2))
    errors = np.where(is_corrected, errors, np.maximum(table["sensor_error"].to_numpy() * years, scatter))
    anchors = [anchor for anchor in (is_fitted & is_corrected, is_fitted) if anchor.any()]
    uniform_error, best = min((_propagate(table[a], spans[a], errors[a]), k) for k, a in enumerate(anchors))
    anchor = anchors[best]
    uniform = spans[anchor] @ fit.offsets[anchor] / (spans[anchor] @ spans[anchor])
    of_jumps = (jumps * years)[:, anchor] @ spans[anchor] / (spans[anchor] @ spans[anchor])
    uniform_error = float(np.hypot(uniform_error, np.linalg.norm(of_jumps)))
    shifts = (fit.offsets - uniform * spans) / years
    # 2. The pairs for which it helps.
    unsteady = _UNSTEADY_FRACTION * float(np.nanquantile(np.abs(fit.flow + uniform), _SLOW_QUANTILE))
    error = np.hypot(_SLOW_ICE_ERROR_PX * per_pixel, unsteady)
    tied = is_fitted & ~is_corrected & (error * years < errors)
    table = table.copy()
    for name, shift in zip(COMPONENTS, (shifts.real, shifts.imag), strict=True):
        before = table[f"{name}_registration_error"]
        for column in (f"{name}_error_floor", f"{name}_error"):
            without = np.sqrt(np.maximum(table[column] ** 2 - before**2, 0))
            table[column] = np.where(tied, np.hypot(without, error), table[column])
        table[f"{name}_registration_error"] = np.where(tied, error, before)
        table[f"{name}_shift"] = np.where(tied, shift, table[f"{name}_shift"])
    table.loc[tied, "stable_shift_flag"] = int(ShiftSource.SLOW_ICE)
    table.loc[tied, "common_error"] = np.hypot(uniform_error, unsteady)
    return table


def _propagate(pairs: pd.DataFrame, years: Float, errors: Float) -> float:
    """Return the error of the velocity that is fitted to the offsets of pairs, whose errors [m] come from images."""
    images = np.unique(pairs[["t1", "t2"]].to_numpy().T.ravel(), return_inverse=True)[1]
    weights = years * errors / np.sqrt(2) / (years @ years)
    return float(np.linalg.norm(np.bincount(images, np.concatenate([-weights, weights]))))
