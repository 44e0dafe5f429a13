"""The vectors of one unit at cells of the mosaic: registered, filtered, interpolated, and turned to its axes."""

import dataclasses
import math
from collections.abc import Callable, Mapping, Sequence
from functools import lru_cache
from itertools import product
from typing import Any, NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from ...clean._correlation import Correlation
from ...clean._parallax.offsets import remove_parallax
from ...clean._scales import scales_of
from ...core import grid as grids
from ...core._attrs import GEOMETRIES
from ...core._bilinear import sample_bilinear
from ...core._crs import get_transformer
from ...core._storage import storage_of
from ...core._velocity import error_parts
from ...core._velocity.baselines import Baselines, find_decorrelated
from ...core._velocity.vector_errors import total_error
from ...cube._masks import image_pixel
from ...track._geometries import describe_mixed
from ._matches import Matches, open_matches
from ._registration.cleaning import DEFAULT_CLEANING, Cleaner, Cleaning
from ._registration.table import COMPONENTS, REGISTRATION, read_table
from .ownership import UnitArea

Float = NDArray[np.float64]
Real = NDArray[np.float32]

FIELDS = ("", "_error", "_smoothing_error", "_smoothing_estimate")
"""Suffixes of the variables of each component. The smoothing error holds all parts that the pairs of a cell share."""
REGISTRATION_ERRORS = list(error_parts.REGISTRATION.variables)
_LABELS = [f"{name}_img{k}" for name in ("mission", "satellite", "orbit", "geometry") for k in (1, 2)]

_SLOPE_DAMPING = 1e-3
"""Keeps the plane level along an axis on which the cells do not spread [cells^2]."""
_REACH_CELLS = 1.25
"""A point needs a cell of its side within this distance."""
_EXTRAPOLATION_FRACTION = 0.5
"""The part of the step from the nearest cell to the point that counts as an error, alike in all pairs."""

Cells = tuple[NDArray[np.intp], NDArray[np.intp]]

_STILL_PX, _APART_PX = 1.0, 2.0
"""A vector shorter than the first is that of the rock; from the second on, ice and rock make separate peaks."""
_MIN_NEIGHBOURS = 2
"""The least number of cells in a chip that must show that the ice there has gone or moved."""
_MIN_FRACTION_WITH_STRIPS = 0.25
"""Single strips also fail on ice that lasts, so it takes this part of the cells: half of the ice, on the outline."""


@dataclasses.dataclass(frozen=True)
class UnitState:
    """A unit as the mosaic sees it.

    Parameters
    ----------
    area : UnitArea
    matches, registration : str
        Checksums of its store and of its registration; "" if it has none.
    has_failed : bool
        It lacks some or all of its pairs.
    cleaning : Cleaning
    correlation : Correlation or None
        Of its errors in space, if its rock shows that.
    """

    area: UnitArea
    matches: str = ""
    registration: str = ""
    has_failed: bool = False
    cleaning: Cleaning = DEFAULT_CLEANING
    correlation: Correlation | None = None


class Vectors(NamedTuple):
    """The vectors of some pairs at some cells."""

    pairs: pd.DataFrame
    """`t1`, `t2`, the labels of both images, `pixel` [m], and the columns of registration and errors."""
    values: dict[str, NDArray[Any]]
    """`flag`, and `vx`, `vy` with each of `FIELDS`; each (pairs, cells)."""

    def select(self, cells: Any) -> "Vectors":
        """Return the vectors of some of the cells."""
        return Vectors(self.pairs, {name: array[:, cells] for name, array in self.values.items()})


@lru_cache(8)
def open_cleaner(output: str, unit: UnitState) -> Cleaner:
    """Read the files of a unit once for all tasks of a process."""
    return Cleaner(output, unit.area.name, read_table(storage_of(output), unit.area.name, REGISTRATION), unit.cleaning)


@lru_cache(8)
def list_pairs(output: str, unit: UnitState) -> pd.DataFrame:
    """Return the table of a unit's pairs, in the order of its store, with each error that is one number for a pair."""
    return tabulate_pairs(open_matches(output, unit.area.name, unit.matches), open_cleaner(output, unit))


def tabulate_pairs(matches: Matches, cleaner: Cleaner) -> pd.DataFrame:
    """Return `list_pairs` for the registration of a cleaner."""
    pairs = cleaner.describe_pairs(matches)
    labels = {name: pairs[name].values for name in (*_LABELS, "image_id1", "image_id2")}
    dates = {f"t{k}": pairs[f"acquisition_date_img{k}"].values for k in (1, 2)}
    parts = [part for part in error_parts.find_parts(pairs, "pairs") if part.is_uniform]
    table = cleaner.table.assign(
        **{name: pairs[name].values.astype(float) for part in parts for name in part.variables}
    )
    # Cleaning adds parts to the error of a whole pair. The floor, from which single vectors get theirs, must follow.
    for name in COMPONENTS:
        before = table[f"{name}_error"].to_numpy(np.float32)
        added = np.sqrt(np.fmax(pairs[f"{name}_error"].values ** 2 - before**2, 0))
        for column in (f"{name}_error_floor", f"{name}_error"):
            table[column] = np.hypot(table[column], added)
    if error_parts.GEOMETRY in parts:  # the means follow its jumps with their signs instead
        jump = table.pop(error_parts.GEOMETRY.variable).to_numpy()[:, None]
        table[REGISTRATION_ERRORS] = np.sqrt(np.maximum(table[REGISTRATION_ERRORS].to_numpy() ** 2 - jump**2, 0))
    return table.assign(**labels, **dates, days=grids.pair_days(pairs).values, pixel=image_pixel(pairs))


def turn_pairs(output: str, unit: UnitState, crs: str) -> pd.DataFrame:
    """Return `list_pairs` with its errors along the axes that another map has at the unit's centre."""
    pairs = list_pairs(output, unit).copy()
    centre = unit.area.polygon.centroid
    transform = get_transformer(unit.area.crs, crs).transform
    east = complex(*transform(centre.x + 1, centre.y)) - complex(*transform(centre.x, centre.y))
    kept = (east.real / abs(east)) ** 2
    for part in error_parts.find_parts(pairs, "pairs"):
        variances = pairs[list(part.variables)].to_numpy() ** 2
        pairs[list(part.variables)] = np.sqrt(kept * variances + (1 - kept) * variances[:, ::-1])
    return pairs


def describe_mixed_pairs(output: str, units: Sequence[UnitState]) -> str:
    """Describe the pairs of two geometries in the units' stores; "" if there are none."""
    ids = ["image_id1", "image_id2"]
    pairs = pd.concat([list_pairs(output, unit)[[*GEOMETRIES, *ids, "days"]] for unit in units if unit.matches])
    return describe_mixed(pairs[list(GEOMETRIES)].to_numpy().T, pairs[ids].to_numpy().T, pairs["days"].to_numpy())


class Points(NamedTuple):
    """Centres of cells of the mosaic; each field but `crs` has one entry for each along its last axis."""

    x: Float
    y: Float
    crs: str
    turn: Real
    """(2, 2, cells), from the unit's axes to those of `crs`."""
    is_ice: NDArray[np.bool_]
    is_near_edge: NDArray[np.bool_]
    """The unit's chips hold both ice and rock there."""


def read_vectors(output: str, unit: UnitState, points: Points, is_ice: Callable[[Any, Any], Any]) -> Vectors:
    """Read the vectors of all pairs of a unit at some points, along the axes of their map.

    `is_ice` tests x and y on that map.
    """
    matches = open_matches(output, unit.area.name, unit.matches)
    table = list_pairs(output, unit)
    x = points.x
    y = points.y
    if points.crs != unit.area.crs:
        x, y = get_transformer(points.crs, unit.area.crs).transform(x, y)
    cleaner = open_cleaner(output, unit)
    affine, halo = matches.grid.affine, cleaner.measure_halo(matches) + measure_radius(matches.pairs)
    positions = (y - affine.f) / affine.e - 0.5, (x - affine.c) / affine.a - 0.5
    positions = tuple(np.clip(k, 0, n - 1) for k, n in zip(positions, matches.grid.shape, strict=True))  # type: ignore[assignment]
    rows, columns = (
        slice(max(0, int(k.min()) - halo), min(int(n), int(k.max()) + 2 + halo))
        for k, n in zip(positions, matches.grid.shape, strict=True)
    )
    values = {f"{c}{field}": np.empty((len(table), x.size), np.float32) for c in COMPONENTS for field in FIELDS}
    flag = np.empty((len(table), x.size), np.uint16)
    edge = np.flatnonzero(points.is_near_edge)

    def is_on_own_side(row: Any, column: Any) -> Any:
        centres = affine.c + affine.a * (column + 0.5), affine.f + affine.e * (row + 0.5)
        return is_ice(*get_transformer(unit.area.crs, points.crs).transform(*centres)) == points.is_ice[edge]

    if matches.has_strips:
        is_own = is_on_own_side(*list_neighbours(positions[0][edge], positions[1][edge]))
    for number, pairs in matches.batches():
        velocity = cleaner.read_window(matches, number, rows, columns)
        in_window = positions[0] - rows.start, positions[1] - columns.start
        maps = _collect_maps(velocity)
        sampled = _interpolate(maps, *in_window)
        at_edge = (in_window[0][edge], in_window[1][edge])
        if matches.has_strips:
            for name, array in sample_own_side(maps, *at_edge, is_own).items():
                sampled[name][:, edge] = array
        follows_rock = find_rock_matches(velocity, (_round(at_edge[0]), _round(at_edge[1])), strips=matches.has_strips)
        follows_rock &= points.is_ice[edge]
        sampled["flag"][:, edge] |= follows_rock * np.uint16(flags.AMBIGUOUS)
        for name in COMPONENTS:
            sampled[name][:, edge] = np.where(follows_rock, np.nan, sampled[name][:, edge])
        flag[pairs] = sampled["flag"]
        for field in FIELDS:
            u, v = (sampled[f"{name}{field}"] for name in COMPONENTS)
            for name, (a, b) in zip(COMPONENTS, points.turn, strict=True):
                values[f"{name}{field}"][pairs] = np.hypot(a * u, b * v) if field.endswith("error") else a * u + b * v
    return Vectors(table, values | {"flag": flag})


def _collect_maps(velocity: xr.Dataset) -> dict[str, NDArray[Any]]:
    """Return the variables of `Vectors`, each (pairs, y, x)."""
    maps = {f"{name}_error": total_error(velocity, name).transpose("mid_date", "y", "x").values for name in COMPONENTS}
    for name in (f"{c}{field}" for c in COMPONENTS for field in FIELDS if field != "_error"):
        maps[name] = velocity[name].values if name in velocity else np.zeros(velocity["vx"].shape, np.float32)
    return maps | {"flag": velocity["flag"].values}


def _interpolate(maps: dict[str, NDArray[Any]], rows: Float, columns: Float) -> dict[str, NDArray[Any]]:
    """Interpolate linearly where the cells around a point have a vector, and else take the nearest."""
    nearest = _round(rows), _round(columns)
    is_whole = np.isfinite(sample_bilinear(maps["vx"], rows, columns, dtype=np.float32))
    sampled = {"flag": maps["flag"][:, *nearest]}
    for name in maps.keys() - {"flag"}:
        values = maps[name]
        linear = sample_bilinear(values, rows, columns, dtype=np.float32)
        sampled[name] = np.where(is_whole & np.isfinite(linear), linear, values[:, *nearest])
    return sampled


def _round(positions: Float) -> NDArray[np.intp]:
    """Round halves down: to the even number would depend on the window."""
    return np.ceil(positions - 0.5).astype(np.intp)


def correct_across_orbits(vectors: Vectors) -> Vectors:
    """Remove the parallax from pairs of two orbits, and drop those of their vectors for which it is unknown."""
    pairs, values = vectors
    orbits = pairs[["orbit_img1", "orbit_img2"]].set_axis(["orbit1", "orbit2"], axis=1)
    same_orbit = (orbits["orbit1"] == orbits["orbit2"]).to_numpy()
    if same_orbit.all():
        return vectors
    # The pairs within an orbit are the reference, so their chance matches go first.
    vx = values["vx"].copy()
    vy = values["vy"].copy()
    baselines = Baselines(pairs["days"].to_numpy()[same_orbit], float(pairs["pixel"].iloc[0]))
    if same_orbit.any():
        is_chance = np.zeros(vx.shape, np.bool_)
        flag = values["flag"][same_orbit]
        errors = [values[name][same_orbit].T for name in ("vx_error", "vy_error")]
        is_chance[same_orbit] = find_decorrelated(vx[same_orbit].T, vy[same_orbit].T, flag.T, baselines, errors).T
        vx[is_chance] = vy[is_chance] = np.nan
    about = orbits.assign(t1=pairs["t1"], t2=pairs["t2"], epoch1=pairs["geometry_img1"], epoch2=pairs["geometry_img2"])
    corrected = remove_parallax(vx, vy, values["vx_error"], values["vy_error"], about)
    names = ("vx", "vy", "vx_error", "vy_error")
    new = {
        name: np.where(same_orbit[:, None], values[name], array) for name, array in zip(names, corrected, strict=False)
    }
    # A dropped vector is no failed match: it says nothing on how long the surface lasts.
    return Vectors(
        pairs, values | new | {"flag": np.where(corrected.dropped, np.uint16(flags.NO_DATA), values["flag"])}
    )


# --- sides ------------------------------------------------------------------------------------------------------------
# Interpolation beside the edge of the ice, for units that have matched ice and rock apart.
# A point takes only cells of its own side. These all lie farther from the edge than it does, where the ice is faster,
# so their mean would be too fast: the point gets the value of a plane through them.


def list_neighbours(rows: Float, columns: Float) -> tuple[NDArray[np.intp], NDArray[np.intp]]:
    """Return rows and columns of the cells around points, each (16, points); they may lie beyond the grid."""
    down, right = np.indices((4, 4)).reshape(2, -1, 1) - 1
    return rows.astype(np.intp) + down, columns.astype(np.intp) + right


def sample_own_side(
    maps: Mapping[str, NDArray[Any]], rows: Float, columns: Float, is_own: NDArray[np.bool_]
) -> dict[str, NDArray[Any]]:
    """Sample maps (pairs, y, x) at points; `is_own` marks those of `list_neighbours` that are on a point's side.

    Flag, gaps and errors are those of the nearest such cell.
    """
    y, x = list_neighbours(rows, columns)
    down = y - rows
    right = x - columns
    (height, width) = maps["vx"].shape[1:]
    distance = np.where(is_own & (y >= 0) & (y < height) & (x >= 0) & (x < width), np.hypot(down, right), np.inf)
    y = y.clip(0, height - 1)
    x = x.clip(0, width - 1)
    nearest = (distance.argmin(0), np.arange(rows.size))
    out = {name: values[:, y[nearest], x[nearest]] for name, values in maps.items()}
    is_alone = distance[nearest] > _REACH_CELLS
    out["flag"][:, is_alone] = flags.TOO_NARROW
    # The slopes of a plane through the nearest cell. Sums run cell by cell, so their order is fixed.
    dy = down - down[nearest]
    dx = right - right[nearest]
    weights = [np.isfinite(maps["vx"][:, y[k], x[k]]) / (0.5 + distance[k] ** 2) ** 3 for k in range(len(y))]
    yy, xx, xy = (sum(map(np.multiply, weights, product)) for product in (dy * dy, dx * dx, dy * dx))
    yy = yy + _SLOPE_DAMPING
    xx = xx + _SLOPE_DAMPING
    per_dy = (xy * right[nearest] - xx * down[nearest]) / (yy * xx - xy**2)
    per_dx = (xy * down[nearest] - yy * right[nearest]) / (yy * xx - xy**2)
    for name in COMPONENTS:
        step = sum(
            weight * (per_dy * dy[k] + per_dx * dx[k]) * np.nan_to_num(maps[name][:, y[k], x[k]] - out[name])
            for k, weight in enumerate(weights)
        )
        out[name] = np.where(is_alone, np.nan, out[name] + step)
        for error in (f"{name}_error", f"{name}_smoothing_error"):
            out[error] = np.hypot(out[error], _EXTRAPOLATION_FRACTION * step)
    return out


# --- margins ----------------------------------------------------------------------------------------------------------
# Vectors near the edge of the ice, whose chips hold rock too, and may follow either.
# Such a chip finds the rock whenever the ice has moved far or changed, so long pairs would call the margin of a fast
# glacier stagnant, with tiny errors. Those vectors are dropped. A strip holds no rock, but the edge of the ice stands
# still in the images too, and no outline is exact.


def measure_radius(velocity: xr.Dataset) -> int:
    """Return the cells around a vector that its smallest chip reaches into."""
    return math.ceil(scales_of(velocity).min_chip / 2)


def find_rock_matches(velocity: xr.Dataset, cells: Cells, *, strips: bool) -> NDArray[np.bool_]:
    """Find the vectors (pairs, cells) that stand still while ice in their chip moves or is lost."""
    per_pixel = (scales_of(velocity).pixel * grids.YEAR_DAYS / grids.pair_days(velocity).values)[:, None]
    maps: dict[str, Any] = {name: velocity[name].values for name in (*COMPONENTS, "flag")}
    has_moved = flags.failed(maps["flag"]) | (np.hypot(maps["vx"], maps["vy"]) > _APART_PX * per_pixel[..., None])
    is_still = np.hypot(maps["vx"][:, *cells], maps["vy"][:, *cells]) < _STILL_PX * per_pixel
    radius = measure_radius(velocity)
    n_moved = np.zeros(is_still.shape, np.int64)
    for steps in product(range(-radius, radius + 1), repeat=2):
        at = tuple(np.clip(k + step, 0, n - 1) for k, step, n in zip(cells, steps, has_moved.shape[1:], strict=True))
        n_moved += has_moved[:, *at]
    needed = _MIN_FRACTION_WITH_STRIPS * (2 * radius + 1) ** 2 if strips else _MIN_NEIGHBOURS
    return np.asarray(is_still & (n_moved >= needed))
