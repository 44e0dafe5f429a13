"""All products of a region from the stores of its units; only what has changed is computed."""

import json
import zlib
from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from importlib.metadata import version
from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import shapely
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage
from shapely.geometry.base import BaseGeometry

from ...clean._correlation import Correlation
from ...core import ground
from ...core._crs import get_transformer
from ...core._runtime.progress import begin_step
from ...core._runtime.words import format_count
from ...core._storage.objects import Storage
from ...core._velocity.rock_check import RockCheck
from ._block import ON_ROCK, compute_block, describe_correlation, measure_context, measure_halo
from ._matches import UNITS
from ._on_rock import check_unit
from ._pyramid import renew_pyramid
from ._registration.cleaning import SUNLIGHT, measure_sunlight
from ._registration.rock import measure_rock
from ._registration.table import REGISTRATION, ROCK
from ._shared import register_unit
from ._store import MosaicStore
from ._table import renew_table
from ._tasks import Executor, Failure, hash_values, renew, try_to_renew
from ._vectors import UnitState
from .layout import BLOCK_CELLS, MOSAIC, RIM_M, Tile
from .outlines import Outlines, enclose
from .ownership import UnitArea, find_owners

Mask = NDArray[np.bool_]

_METHOD = 11
"""The version of the estimates. It is raised with every change of them, so that an update computes all blocks again."""
_LARGE_RADIUS_M = 20_000.0
"""An outline with a larger radius, such as an ice sheet, is projected once, and not for each of its blocks."""
_PROBES = 9
"""The number of points along a side of a block at which the driver asks which units may own a part of it."""


@dataclass(frozen=True)
class MatchedUnit:
    """A unit after its matching.

    Parameters
    ----------
    area : UnitArea
    matches : str
        A checksum that changes with its store; "" if it has no finished store.
    problem : str
        The reason why it lacks pairs; "" if it has all.
    cells : callable
        Returns its masks (y, x) of stable ground and of ice.
    epochs : callable
        Returns the processing baseline of each scene.
    outline : callable, optional
        Returns the numbers of its glaciers, as `register_unit` takes them. Default: each piece of its ice is one.
    """

    area: UnitArea
    matches: str
    problem: str
    cells: Callable[[], tuple[Mask, Mask]]
    epochs: Callable[[], Mapping[str, str]]
    outline: Callable[[], NDArray[np.int32]] | None = None

    def number_glaciers(self) -> NDArray[np.int32]:
        """Return the number of each cell's glacier."""
        return self.outline() if self.outline else np.asarray(ndimage.label(self.cells()[1])[0])


class Registered(NamedTuple):
    """The outcome of a unit's registration."""

    state: UnitState
    """The unit as the blocks of the mosaic need it."""
    problem: str
    """The reason why the unit lacks pairs or has failed; "" if it is complete."""
    sources: list[int]
    """The number of the unit's pairs for each `ShiftSource`."""
    drift: float
    """The speed of the supposed stable ground if it moves steadily [meter/year], else 0."""
    doubt: str = ""
    """A sentence on supposed stable ground that moves, or ""."""


def register_units(
    output: Storage,
    units: Sequence[MatchedUnit],
    max_offset: float | None,
    executor: Executor,
    *,
    years: Sequence[int] = (),
    is_named: bool = False,
) -> dict[str, Registered]:
    """Register the pairs of all units whose matches, or whose neighbours' rock, have changed.

    `years` are those of the region. `is_named` says that the user has named the stable ground as rock.
    """
    begin_step("registering the pairs on stable ground")
    by_name = {unit.area.name: unit for unit in units if unit.matches}
    method = _METHOD, version("ogive")

    # 1. Each unit measures its pairs on its own rock.
    def rock_arguments(name: str) -> tuple[Any, ...]:
        is_stable, _ = by_name[name].cells()
        return output.name, name, by_name[name].matches, np.nonzero(is_stable), max_offset, is_named

    rock_inputs = {name: hash_values(method, unit.matches, max_offset) for name, unit in by_name.items()}
    rock = try_to_renew(
        output, "rock", rock_inputs, measure_rock, rock_arguments, executor, files=f"{UNITS}/{{}}/{ROCK}"
    )
    measured = {name: result for name, result in rock.items() if not isinstance(result, Failure)}

    # 2. A unit with pairs that lack rock may borrow it from its neighbours.
    neighbours = _find_lenders({name: by_name[name].area for name in measured}, measured)

    def arguments(name: str) -> tuple[Any, ...]:
        unit = by_name[name]
        is_rock, is_ice = unit.cells()
        is_still = is_rock.copy()
        is_still.flat[np.flatnonzero(is_rock)[measured[name]["moving"]]] = False
        outline = unit.number_glaciers()
        return output.name, unit.area, unit.matches, (is_still, is_ice), outline, neighbours[name], unit.epochs(), years

    inputs = {}
    for name in measured:
        checksums = [measured[area.name]["checksum"] for area in neighbours[name]]
        outline_checksum = zlib.crc32(by_name[name].number_glaciers().tobytes())
        inputs[name] = hash_values(rock_inputs[name], checksums, outline_checksum, years)
    registered = try_to_renew(
        output, "registration", inputs, register_unit, arguments, executor, files=f"{UNITS}/{{}}/{REGISTRATION}"
    )

    outcomes = {}
    for unit in units:
        name = unit.area.name
        result = registered.get(name, rock.get(name))
        if result is None or isinstance(result, Failure):
            problem = unit.problem if result is None else result.message
            outcomes[name] = Registered(UnitState(unit.area, has_failed=bool(problem)), problem, [], 0.0)
        else:
            fitted = measured[name]["correlation"]
            correlation = Correlation(*fitted) if fitted else None
            state = UnitState(unit.area, unit.matches, result["checksum"], bool(unit.problem), correlation=correlation)
            ground_notes = measured[name]["drift"], measured[name]["doubt"]
            outcomes[name] = Registered(state, unit.problem, result["sources"], *ground_notes)
    return outcomes


def _find_lenders(areas: Mapping[str, UnitArea], rock: Mapping[str, Any]) -> dict[str, list[UnitArea]]:
    """List for each unit the nearby units of its group that have rock; none if all its own pairs are on rock.

    `rock` holds the result of `measure_rock` for each unit.
    """
    spheres = {name: enclose(area.polygon, area.crs) for name, area in areas.items()}
    with_rock = [name for name in sorted(areas) if rock[name]["on_rock"]]
    lenders: dict[str, list[UnitArea]] = {name: [] for name in areas}
    for name, area in areas.items():
        if rock[name]["on_rock"] == rock[name]["pairs"]:
            continue
        centre, radius = spheres[name]
        for other in with_rock:
            if other == name or areas[other].group != area.group:
                continue
            other_centre, other_radius = spheres[other]
            if np.linalg.norm(other_centre - centre) <= radius + other_radius:
                lenders[name].append(areas[other])
    return lenders


def hash_pairs(unit: UnitState) -> str:
    """Return a checksum of all that the cleaned pairs of a unit depend on."""
    return hash_values(_METHOD, version("ogive"), unit.matches, unit.registration, unit.cleaning)


def renew_sunlight(
    output: Storage, units: Sequence[UnitState], find_ice: Callable[[str], tuple[Mask, Mask]], executor: Executor
) -> dict[str, str]:
    """Fit the drift of shading in the units whose pairs have changed; return why each stays uncorrected, or "".

    `find_ice` returns two masks of a unit's cells: those inside the outlines, and those that it matched as ice.

    Raises
    ------
    StoreError
        Tasks failed.
    """
    begin_step("fitting the drift of shading")
    by_name = {unit.area.name: unit for unit in units if unit.matches}

    def arguments(name: str) -> tuple[Any, ...]:
        return output.name, name, by_name[name].matches, by_name[name].cleaning.filters, *find_ice(name)

    inputs = {name: hash_pairs(unit) for name, unit in by_name.items()}
    return renew(output, "sunlight", inputs, measure_sunlight, arguments, executor, f"{UNITS}/{{}}/{SUNLIGHT}")


def renew_rock_checks(
    output: Storage,
    units: Sequence[UnitState],
    years: tuple[int, ...],
    executor: Executor,
    *,
    is_named: bool,
) -> list[RockCheck]:
    """Check the annual maps of the units whose pairs have changed on their rock; return the checks of all units.

    `is_named` says that the user has named the stable ground as rock.

    Raises
    ------
    StoreError
        Tasks failed.
    """
    begin_step("checking the errors on stable ground")
    by_name = {unit.area.name: unit for unit in units if unit.matches}

    def arguments(name: str) -> tuple[Any, ...]:
        return output.name, by_name[name], years, is_named

    inputs = {name: hash_values(hash_pairs(unit), years) for name, unit in by_name.items()}
    results = renew(output, "checks", inputs, check_unit, arguments, executor, f"{UNITS}/{{}}/{ON_ROCK}")
    return [RockCheck(*fields) for checks in results.values() for fields in checks.values()]


def locate_outlines(outlines: Outlines, grid: GeoBox, distance: float) -> dict[Tile, list[int]]:
    """List the positions of the outlines within a distance [m] of each block that has any."""
    affine = grid.affine
    margin = distance / ground.map_unit(str(grid.crs))
    side = BLOCK_CELLS * affine.a
    last = [(int(n) - 1) // BLOCK_CELLS for n in grid.shape]
    tiles: dict[Tile, list[int]] = defaultdict(list)
    for positions in outlines.batches():
        shapes = outlines.project(positions, str(grid.crs))
        west, south, east, north = (np.nan_to_num(shapely.bounds(shapes)) + np.array([-1, -1, 1, 1]) * margin).T
        rows = np.clip(np.floor((affine.f - np.array([north, south])) / side), 0, last[0]).astype(int).T.tolist()
        columns = np.clip(np.floor((np.array([west, east]) - affine.c) / side), 0, last[1]).astype(int).T.tolist()
        for position, shape, (top, bottom), (left, right) in zip(
            positions.tolist(), shapes, rows, columns, strict=True
        ):
            candidates = [(row, column) for row in range(top, bottom + 1) for column in range(left, right + 1)]
            # The bounds of a long or bent outline may hold blocks that it does not touch.
            if len(candidates) > 4:
                y, x = (np.array(candidates) * [-side, side] + [affine.f, affine.c]).T
                shapely.prepare(shape)
                touches = shapely.intersects(
                    shape, shapely.box(x - margin, y - side - margin, x + side + margin, y + margin)
                )
                candidates = [tile for tile, is_touched in zip(candidates, touches, strict=True) if is_touched]
            for tile in candidates:
                tiles[tile].append(position)
    return dict(tiles)


def build_mosaic(
    output: Storage,
    grid: GeoBox,
    years: tuple[int, ...],
    outlines: Outlines,
    units: Sequence[UnitState],
    executor: Executor,
    *,
    strips: bool = False,
) -> tuple[MosaicStore, gpd.GeoDataFrame]:
    """Renew the mosaic, its pyramid and the table of glaciers.

    `strips` says that the margins were matched in strips. Only then do they count in the table.

    Raises
    ------
    StoreError
        Tasks failed.
    """
    crs = str(grid.crs)
    units = sorted(units, key=lambda unit: unit.area.name)
    halo_cells = measure_halo(output.name, units, grid)
    distance = measure_context(grid, halo_cells)
    tiles = locate_outlines(outlines, grid, RIM_M)
    context = locate_outlines(outlines, grid, distance)
    attrs = {
        **describe_correlation(output.name, units, grid),
        "incomplete_units": " ".join(unit.area.name for unit in units if unit.has_failed),
        "provenance": json.dumps(
            {"units": [unit.area.name for unit in units], "versions": {"ogive": version("ogive")}}
        ),
    }
    store = MosaicStore(f"{output.name}/{MOSAIC}", grid, years, tiles, attrs)
    level = store.levels[0]
    index = shapely.STRtree([_project_area(unit.area, crs) for unit in units])
    boxes = {tile: level.grid_of(tile).extent.geom for tile in store.tiles}
    outlines_checksum = outlines.hash_ice()
    covering = {}
    inputs = {}
    for tile, box in boxes.items():
        halo = level.grid_of(tile).pad(halo_cells).extent.geom
        covering[tile] = [units[k] for k in sorted(index.query(halo, "intersects"))]
        # Of a unit that owns only cells of the halo, just its area matters.
        areas = [unit.area for unit in _select_owners(covering[tile], halo, crs)]
        owners = _select_owners(covering[tile], box, crs)
        inputs[tile] = hash_values(_METHOD, version("ogive"), outlines_checksum, owners, areas)

    is_large = outlines.table["radius"].to_numpy() > _LARGE_RADIUS_M
    large_positions = np.flatnonzero(is_large)
    large_shapes = dict(zip(large_positions, outlines.project(large_positions, crs), strict=True))

    def arguments(tile: Tile) -> tuple[Any, ...]:
        positions = np.array(context[tile])
        shapes = list(outlines.project(positions[~is_large[positions]], crs))
        shapes += [large_shapes[position] for position in positions[is_large[positions]]]
        around = boxes[tile].buffer(distance / ground.map_unit(crs), join_style="mitre")
        return output.name, level.grid_of(tile), years, shapely.intersection(shapes, around), covering[tile]

    begin_step(f"building the {format_count(len(inputs), 'block')} of the mosaic")
    store.renew_blocks(inputs, compute_block, arguments, executor)
    renew_pyramid(output, store, executor)
    store.finish()
    begin_step(f"tabulating {format_count(len(outlines), 'glacier')}")
    return store, renew_table(output, store, outlines, tiles, executor, strips=strips)


def _project_area(area: UnitArea, crs: str) -> BaseGeometry:
    """Return a unit's area on another map, a little enlarged for the curvature of its edges there."""
    transformer = get_transformer(area.crs, crs)
    edge = area.polygon.length / 64
    outline = shapely.segmentize(area.polygon.buffer(edge / 100, join_style="mitre"), edge)
    return shapely.transform(outline, lambda xy: np.stack(transformer.transform(*xy.T), 1))


def _select_owners(units: Sequence[UnitState], box: BaseGeometry, crs: str) -> list[UnitState]:
    """Return the units that may own a part of a block."""
    west, south, east, north = box.bounds
    x, y = (a.ravel() for a in np.meshgrid(np.linspace(west, east, _PROBES), np.linspace(south, north, _PROBES)))
    # No point of the block is farther from a probe than 0.71 of their spacing.
    spacing = max(east - west, north - south) / (_PROBES - 1) * ground.map_unit(crs)
    owners = find_owners([unit.area for unit in units], x, y, crs, margin=spacing)
    return [unit for unit in units if owners[unit.area.name].any()]
