"""Cut voids out of complete real maps of dh/dt: how close does `mean_change` come to the mean of the whole map?

    python -m benchmarks.thickness.voids [--draws 10] [--seed 2]

Needs OGIVE_DATA. A void takes 10 to 70 % of a glacier. The maps count as exact, so the error of filling stands alone.
Width, RMSE and bias are in m/yr. The weights were chosen on the first two groups of glaciers. The next four
showed, with seed 1, that weak gradients must be damped. The last two had no part in the method.

For Aletsch, put aletsch-1880-2100/data/past_surf.nc of github.com/instructed-glacier-model/igm-examples (72cfcbe)
into truth/aletsch_surfaces there.
"""

import argparse
import logging

import geopandas as gpd
import numpy as np
import rasterio
import shapely
import xarray as xr
from rasterio.features import geometry_mask, shapes
from scipy import ndimage

from benchmarks.intervals.area_errors import DATA, Scores
from benchmarks.intervals.withheld import make_grid
from benchmarks.thickness.ice_flux import make_maps, read_helheim
from ogive import elevation
from ogive.core import grid

NO_DEM = "edge of all DEMs"
"""This void has no elevations either."""
SEA_M = 30.0
"""Lower cells of Hooker Island are sea or shore."""


def read_aletsch(*periods):
    """Yield dh/dt, which is NaN off the glacier, and the elevation."""
    if not (path := DATA / "truth/aletsch_surfaces/past_surf.nc").exists():
        print(f"{path} is missing: Aletsch is left out, and the others get other voids than in the manual")
        return
    surfaces = xr.load_dataset(path)
    for start, end in periods:
        first, last = (surfaces[f"surf_{year}"].values for year in (start, end))
        parts, _ = ndimage.label(ndimage.binary_opening(abs(last - first) > 0.01))  # rock differs only by rounding
        is_ice = parts == np.bincount(parts[parts > 0]).argmax()
        yield np.where(is_ice, (last - first) / (end - start), np.nan), (first + last) / 2


def read_chillan(survey, *glaciers):
    folder = DATA / "dem/nevados_de_chillan"
    ice = gpd.read_file(folder / "Nevados_polygons_DGA2000.shp").to_crs(20049)
    files = [folder / "IGM_1954.tif", folder / f"{survey}_2024.tif"]
    dems = elevation.open_dems(files, dates=["1954-03-01", "2024-03-12"])
    rates = elevation.trend(elevation.coregister(dems, ice=ice), robust=False).compute()
    box = grid.geobox_of(rates)
    for outline in ice.geometry[list(glaciers)]:
        is_outside = geometry_mask([outline], box.shape.yx, box.affine)
        yield np.where(is_outside, np.nan, rates["dhdt"]), rates["elevation"].values


def read_hooker():
    maps = []
    for name in ("out_dhdt", "HookerFJL_13APR18WV01DEM1_warped"):
        with rasterio.open(DATA / f"truth/hooker_dem_series/{name}.tif") as file:
            maps.append(file.read(1, masked=True).filled(np.nan))
    yield np.where(maps[1] > SEA_M, 365.25 * maps[0], np.nan), maps[1]


def read_greenland():
    _, thickness, rates, balance = read_helheim()
    yield np.where(np.isfinite(balance), rates["dhdt"], np.nan), thickness["surface"].values


def list_glaciers():
    return {
        "tuned on: Aletsch, 3 periods": read_aletsch((1926, 1957), (1980, 1999), (2009, 2017)),
        "tuned on: Cerro Blanco": read_chillan("CerroBlanco", 24),
        "Aletsch, 2 other periods": read_aletsch((1957, 1980), (1999, 2009)),
        "Las Termas, 4 glaciers": read_chillan("LasTermas", 0, 3, 6, 27),
        "Hooker Island": read_hooker(),
        "Helheim": read_greenland(),
        "kept apart: Aletsch, 1880 to 1926": read_aletsch((1880, 1926)),
        "kept apart: Las Termas, 3 others": read_chillan("LasTermas", 4, 5, 8),
    }


def cut_voids(rng, heights):
    """Yield the name and the mask of each kind of void; all have ragged edges."""
    rows, columns = np.indices(heights.shape)
    is_ice, angle = np.isfinite(heights), rng.uniform(0, 2 * np.pi)
    clouds, ragged = (
        ndimage.gaussian_filter(rng.standard_normal(heights.shape), width) for width in (is_ice.sum() ** 0.5 / 8, 1)
    )
    edge = rows * np.sin(angle) + columns * np.cos(angle)
    fields = {"clouds": clouds, "firn": heights, "tongue": -heights, "edge of one DEM": edge, NO_DEM: -edge}
    for name, field in fields.items():
        rank = field / field[is_ice].std() + rng.uniform(0.05, 0.4) * ragged / ragged.std()
        yield name, rank > np.quantile(rank[is_ice], 1 - rng.uniform(0.1, 0.7))


def draw_maps(rng, dhdt, heights, draws):
    """Yield the kind of void, a map with that void, and the outline."""
    (window,) = ndimage.find_objects(np.isfinite(dhdt).astype(int))
    dhdt, heights = dhdt[window], heights[window]
    box, is_ice = make_grid(dhdt.shape), np.isfinite(dhdt)
    parts = shapes(is_ice.astype(np.uint8), is_ice, transform=box.affine)
    outline = shapely.union_all([shapely.geometry.shape(part) for part, _ in parts])
    for _ in range(draws):
        for name, is_void in cut_voids(rng, np.where(is_ice, heights, np.nan)):
            rates = make_maps(box, "m/yr", dhdt=np.where(is_void, np.nan, dhdt), dhdt_error=0.0)
            surface = np.where(is_void & (name == NO_DEM), np.nan, heights)
            yield name, rates.assign(make_maps(box, "m", elevation=surface)), outline


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--draws", type=int, default=10)
    parser.add_argument("--seed", type=int, default=2)
    options = parser.parse_args()
    logging.getLogger("ogive").setLevel(logging.ERROR)
    rng, by_glacier, by_void = np.random.default_rng(options.seed), Scores(), Scores()
    for group, glaciers in list_glaciers().items():
        for dhdt, heights in glaciers:
            truth = np.nanmean(dhdt)
            for void, rates, outline in draw_maps(rng, dhdt, heights, options.draws):
                (row,) = elevation.mean_change(rates, outline).itertuples()
                by_glacier.add(group, row.dhdt - truth, row.dhdt_error)
                if not group.startswith("tuned on"):
                    for case in ("all but those tuned on", void):
                        by_void.add(case, row.dhdt - truth, row.dhdt_error)
    for scores in (by_glacier, by_void):
        print(scores.table().drop(columns="independent %").round(3).to_string(), end="\n\n")


if __name__ == "__main__":
    main()
