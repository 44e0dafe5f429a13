"""How a region grows: plans of real tiles with simulated outlines, and mosaics of simulated matches.

Each size runs in a process of its own, so that its peak memory is its own.
"""

import logging
import multiprocessing
import resource
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from benchmarks import report
from benchmarks.report import Limit, Row, Table
from ogive import flags
from ogive.core._storage import storage_of
from ogive.products.regional._tasks import Executor
from ogive.products.regional.build import MatchedUnit, build_mosaic, register_units
from ogive.run.region import RegionPlan
from ogive.run.region._matching import identify_matches
from ogive.run.region._pairs import choose_pairs
from ogive.run.region._units import Unit
from ogive.scenes.local import write_items
from support import DATA
from support.synthetic import lattice

report.FORMATS.update(
    dict.fromkeys(("units", "outlines", "pairs", "blocks", "of tiles", "mosaic blocks"), ",.0f")
    | dict.fromkeys(("search s", "plan s", "mosaic s"), ",.1f")
    | dict.fromkeys(("GB", "s a unit", "s a block", "growth x", "pairs x", "blocks x"), ".2f")
)
MONT_BLANC = DATA / "outlines" / "rgi7_alps_montblanc" / "Alpes_RGI7.shp"
SIMULATED_M_YR = 30.0


def in_process(function: Callable[..., dict[str, float]], *arguments: Any) -> dict[str, float]:
    """Call a function in a new process, and add the peak memory of that."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        return pool.submit(_call, function, *arguments).result()


def _call(function: Callable[..., dict[str, float]], *arguments: Any) -> dict[str, float]:
    logging.getLogger("ogive").setLevel(logging.ERROR)
    figures = function(*arguments)
    return figures | {
        "GB": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / (1e9 if sys.platform == "darwin" else 1e6)
    }


def write_lattice(folder: Path, tiles: int, glaciers: int, scenes: int) -> dict[str, float]:
    """Write items and outlines."""
    items, outlines = lattice.make_lattice(tiles, glaciers=glaciers, scenes=scenes)
    write_items(items, folder / "items.json")
    outlines.to_file(folder / "outlines.gpkg")
    return {}


def plan_lattice(folder: Path) -> RegionPlan:
    """Plan the lattice in a folder."""
    return og.plan_region(folder / "outlines.gpkg", 2021, source=folder / "items.json", output=folder / "out")


def time_plan(folder: Path) -> dict[str, float]:
    """Time the plan beside a plain search of the same items."""
    search, planner = og.search, og.plan_region  # imports are not timed
    start = time.process_time()
    search(None, "2021", source=folder / "items.json")
    middle = time.process_time()
    plan = planner(folder / "outlines.gpkg", 2021, source=folder / "items.json", output=folder / "out")
    seconds, total = time.process_time() - middle, plan.totals()
    return {
        "units": len(plan.members),
        "outlines": len(plan.outlines),
        "pairs": total["pairs"],
        "blocks": total["blocks"],
        "of tiles": total["tile_blocks"],
        "search s": middle - start,
        "plan s": seconds,
        "s a unit": seconds / len(plan.members),
    }


def simulate_matches(plan: RegionPlan, unit: Unit, path: str) -> None:
    """Write the store of a unit without reading a pixel: ice of one speed, scenes that lie apart, and noise."""
    cube = unit.open_cube(plan.scenes[unit.scenes].unpack(), plan.config)
    rock, ice = unit.unpack_masks()
    matches = og.track(
        cube, choose_pairs(unit, cube, plan.config), og.Multipass(), batch=32, where=rock | ice, ice=False
    )
    per_metre = (365 / matches["date_dt"]).variable.chunk(32)
    cells = xr.Variable(("y", "x"), np.where(ice, 1, np.where(rock, 0, np.nan)).astype("f4")).chunk(
        matches.chunks["x"][0]
    )
    random, zero = np.random.default_rng(0), 0 * per_metre * cells
    noise = zero.copy(data=zero.data.map_blocks(lambda block: block + random.normal(0, 0.3, block.shape).astype("f4")))
    maps = {
        "vx": zero + SIMULATED_M_YR * cells + per_metre * (noise + 2),
        "vy": per_metre * (noise - 1),
        **dict.fromkeys(("vx_error_px", "vy_error_px"), zero + 0.3 * per_metre),
        "chip_size_width": (320 * zero.notnull()).astype("u2"),
        "flag": (flags.NOT_COMPUTED * zero.isnull()).astype("u2"),
    }
    simulated = matches.drop_vars([name for name, variable in matches.data_vars.items() if variable.ndim == 3])
    simulated = simulated.assign(maps)
    for name in maps:
        simulated[name].attrs = matches[name].attrs
    Path(path).parent.mkdir(parents=True)
    og.write(simulated, path, where=rock | ice, progress=False)


def time_mosaic(folder: Path) -> dict[str, float]:
    """Time registration, mosaic, pyramid and table of simulated matches, in one thread."""
    plan, output = plan_lattice(folder), storage_of(folder / "out")
    units = []
    for unit in plan.members.values():
        simulate_matches(plan, unit, unit.store_in(output))
        units.append(MatchedUnit(unit.area, identify_matches(unit.store_in(output)), "", unit.unpack_masks, dict))
    start, executor = time.process_time(), Executor(workers=1)
    states = [outcome.state for outcome in register_units(output, units, None, executor).values()]
    assert plan.grid is not None
    store, glaciers = build_mosaic(output, plan.grid, (2021,), plan.outlines, states, executor)
    seconds, speeds = time.process_time() - start, glaciers["v_median"].dropna()
    return {
        "units": len(units),
        "mosaic blocks": len(store.tiles),
        "mosaic s": seconds,
        "s a block": seconds / len(store.tiles),
        "within 5 %": float((abs(speeds / SIMULATED_M_YR - 1) < 0.05).mean()),
    }


def measure_sizes(function: Callable[..., Any], sizes: list[tuple[int, int, int]], per: str) -> list[Row]:
    """Measure lattices of (tiles, glaciers, scenes); time may grow by 30 % more than in proportion."""
    rows: list[Row] = []
    for tiles, glaciers, scenes in sizes:
        with tempfile.TemporaryDirectory() as folder:
            in_process(write_lattice, Path(folder), tiles, glaciers, scenes)
            figures = in_process(function, Path(folder))
        limits = [Limit("GB", high=2.0)]
        if rows and glaciers / tiles == sizes[0][1] / sizes[0][0]:
            figures["growth x"] = figures[per] / rows[0].figures[per]
            limits.append(Limit("growth x", high=1.3))
        rows.append(Row(f"{tiles} tiles", figures, limits))
    return rows


def compare_with_single_tiles(tiles: int) -> Row:
    """Plan some tiles together, and each alone."""
    items, outlines = lattice.make_lattice(tiles, glaciers=100 * tiles, scenes=12)
    together = og.plan_region(outlines, 2021, source=items)
    alone = pd.DataFrame(
        og.plan_region(outlines, 2021, source=[item for item in items if name in item.id]).totals()
        for name in together.members
    ).sum()
    total = together.totals()
    figures = {"units": len(together.members), "pairs": total["pairs"], "blocks": total["blocks"]}
    figures |= {f"{name} x": total[name] / alone[name] for name in ("pairs", "blocks")}
    return Row(f"{tiles} tiles", figures, [Limit("pairs x", 1, 1), Limit("blocks x", high=1)])


def plan_mont_blanc() -> Iterator[Row]:
    """Plan the real outlines in each of their two tiles, and in both."""
    dates = pd.date_range("2021-06-02", periods=12, freq="10D")
    for tiles in (["32TLR"], ["31TGL"], ["32TLR", "31TGL"]):
        plan = og.plan_region(MONT_BLANC, 2021, source=[i for tile in tiles for i in lattice.tile_items(tile, dates)])
        total = plan.totals()
        figures = {"units": len(plan.members), "blocks": total["blocks"], "of tiles": total["tile_blocks"]}
        figures |= {
            "share": total["blocks"] / total["tile_blocks"],
            "outlines": len(plan.outlines) - len(plan.uncovered),
        }
        yield Row(" and ".join(tiles), figures, [Limit("share", high=0.15)])


def tables(quick: bool) -> Iterator[Table]:
    """Yield the tables of growth."""
    logging.getLogger("ogive").setLevel(logging.ERROR)
    if MONT_BLANC.exists():
        yield Table("Mont Blanc", "Blocks for the outlines of the RGI 7, in full tiles.", list(plan_mont_blanc()))
    about = "Pairs and blocks of tiles together, per the sum of their own plans; an overlap has one owner."
    yield Table("Tiles together", about, [compare_with_single_tiles(3 if quick else 10)])
    sizes = [(2, 400, 12)] if quick else [(10, 2000, 37), (100, 20_000, 37), (100, 200_000, 37)]
    yield Table("Plans", "CPU time and peak memory of the process.", measure_sizes(time_plan, sizes, "s a unit"))
    sizes = [(2, 6, 4)] if quick else [(10, 100, 6), (100, 1000, 6)]
    about = (
        "From simulated matches to registration, mosaic, pyramid and table; CPU time and peak memory of the process."
    )
    yield Table("Mosaics", about, measure_sizes(time_mosaic, sizes, "s a block"))


if __name__ == "__main__":
    sys.exit(report.program(__doc__ or "", tables, lambda quick: iter(()), None))
