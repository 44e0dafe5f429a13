"""The price of five years of a tile, and of the world's glaciers, from the planner of regions; nothing is matched."""

import logging
import sys
from collections.abc import Iterator
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely

import ogive as og
from benchmarks import report
from benchmarks.report import Row, Table
from ogive.run.region.price import RATES
from support.synthetic import lattice

TILE, CRS, CORNER = "43SFV", "EPSG:32643", (600_000, 4_000_000)
"""A tile in the Karakoram, and the north-western corner of its square."""
YEARS = (2019, 2023)
CLEAR_FRACTION = 0.45
"""Share of the passes of each of two orbits that are not too cloudy."""
WORLD_TILES, WORLD_ICE_KM2 = 1600, 573_000
"""Squares of 100 km with glaciers, and their ice (RGI 6), without Antarctica and the ice sheet of Greenland."""
GLACIER_KM2, MASSIFS, ICE_IN_MASSIF = 2.5, 3, 0.25
report.FORMATS.update(
    dict.fromkeys(("ice km2", "pairs", "blocks", "read GB", "stored GB", "core-h"), ",.0f")
    | dict.fromkeys(("EUR", "EUR/month"), ",.1f")
)


def list_scenes() -> list[Any]:
    """Return the scenes of the years, and of one before and after."""
    random, items = np.random.default_rng(0), []
    for orbit, first_day in ((5, 2), (48, 5)):
        dates = pd.date_range(f"{YEARS[0] - 1}-01-{first_day:02}", f"{YEARS[1] + 1}-12-31", freq="5D")
        items += lattice.tile_items(TILE, dates[random.random(len(dates)) < CLEAR_FRACTION], orbit=orbit)
    return items


def draw_massifs(ice_km2: float) -> gpd.GeoDataFrame:
    """Return square glaciers in massifs along the diagonal of the tile."""
    side, count = 1000 * GLACIER_KM2**0.5, round(ice_km2 / GLACIER_KM2)
    columns, spacing = int(np.ceil((count / MASSIFS) ** 0.5)), side / ICE_IN_MASSIF**0.5
    massif, (row, column) = np.arange(count) % MASSIFS, np.divmod(np.arange(count) // MASSIFS, columns)
    east, south = (5000 + massif * 30_000 + k * spacing for k in (column, row))
    squares = shapely.box(CORNER[0] + east, CORNER[1] - south - side, CORNER[0] + east + side, CORNER[1] - south)
    return gpd.GeoDataFrame({"id": np.arange(count)}, geometry=squares, crs=CRS)


def plan_tile(outlines: gpd.GeoDataFrame, scenes: list[Any]) -> dict[str, float]:
    """Return the totals of a plan."""
    total = og.plan_region(outlines, YEARS, source=scenes).totals()
    names = {"ice km2": "ice_km2", "pairs": "pairs", "blocks": "blocks", "read GB": "read_gb", "stored GB": "stored_gb"}
    figures = {label: total[name] for label, name in (names | {"core-h": "core_hours", "EUR": "price_eur"}).items()}
    return figures | {"EUR/month": total["stored_gb"] / 1000 * RATES.terabyte_month_eur}


def tables(quick: bool = False) -> Iterator[Table]:
    """Yield the table of docs/regions.md."""
    scenes, square = list_scenes(), shapely.box(CORNER[0], CORNER[1] - 100_000, CORNER[0] + 100_000, CORNER[1])
    typical = plan_tile(draw_massifs(WORLD_ICE_KM2 / WORLD_TILES), scenes)
    rows = [
        Row("a tile with a few glaciers", plan_tile(draw_massifs(25), scenes)),
        Row("the mean tile with glaciers", typical),
        Row("a tile of an ice sheet", plan_tile(gpd.GeoDataFrame({"id": [1]}, geometry=[square], crs=CRS), scenes)),
        Row(f"the world: {WORLD_TILES} mean tiles", {name: WORLD_TILES * value for name, value in typical.items()}),
    ]
    yield Table("Five years of Sentinel-2", f"{len(scenes)} scenes of a tile; EUR for cores and requests.", rows)


if __name__ == "__main__":
    logging.getLogger("ogive").setLevel(logging.ERROR)
    sys.exit(report.program(__doc__ or "", tables, lambda quick: iter(()), None))
