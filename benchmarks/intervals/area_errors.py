"""Do the 95 % intervals of area means and of changes hold the truth?

    python -m benchmarks.intervals.area_errors [ground] [cubes] [images] [--realisations 12] [--cache FOLDER]

ground: blocks of real stable ground that took no part in the correction (needs OGIVE_DATA).
cubes: polygons and gates on `ogive.testing.correlated.Bend`, in many realisations.
images: polygons on synthetic scenes with misregistration, through a whole run.

Beside the share inside stand the mean full width, the RMSE, the share of values that are valid, and the share inside
if cells were independent.
"""

import argparse
import logging
import tempfile
from collections import defaultdict
from pathlib import Path
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import rasterio
import shapely
import xarray as xr
from rasterio.features import rasterize
from rasterio.transform import from_origin

import ogive as og
from ogive import run
from ogive.areas._footprint import footprint
from ogive.core import grid, provenance
from ogive.core._velocity.vector_errors import total_error
from ogive.testing.correlated import Bend
from ogive.testing.plan import WorldSpec
from ogive.testing.scenes import make_surface, make_world
from support import DATA, ROOT
from support.series import invert_by_cell

YEARS = np.array([["2021-01-01", "2022-01-01"], ["2022-01-01", "2023-01-01"]], "M8[ns]")
CHANGES = {
    "years": [YEARS],
    "like seasons": [og.season(2021, 2022, *months) for months in (("04-01", "07-01"), ("07-01", "10-01"))],
    "next months": [np.array([[f"{y}-0{m}", f"{y}-0{m + 2}"] for m in (5, 7)], "M8[ns]") for y in (2021, 2022)],
}
CUBES = {
    "fast": Bend(),
    "slow": Bend(speed=8.0),
    "sparse": Bend(every=45.0, longest=140.0),
    "moderate": Bend(speed=40.0, speedup=0.3),
    "slow, doubling": Bend(speed=8.0, speedup=1.0),
}


class Scores:
    """Errors with their stated sigmas, by case."""

    def __init__(self) -> None:
        self.cases: dict[str, list[np.ndarray]] = defaultdict(list)

    def add(self, case: str, error: Any, sigma: Any, independent: Any = np.nan) -> None:
        self.cases[case].append(np.reshape(np.broadcast_arrays(error, sigma, independent), (3, -1)))

    def table(self) -> pd.DataFrame:
        rows = {}
        for case, parts in self.cases.items():
            values = np.hstack(parts)
            error, sigma, independent = values[:, np.isfinite(values[0])]
            if not len(error):
                rows[case] = {"values": 0, "valid %": 0.0}
                continue
            rows[case] = {
                "values": len(error),
                "valid %": 100 * len(error) / values.shape[1],
                "inside %": 100 * np.mean(np.abs(error) < 1.96 * sigma),
                "width": 3.92 * sigma.mean(),
                "RMSE": np.sqrt(np.mean(error**2)),
                "bias": error.mean(),
                "independent %": 100 * np.mean(np.abs(error) < 1.96 * independent) if independent[0] > 0 else np.nan,
            }
        return pd.DataFrame(rows).T


def squares(geobox: Any, side: int, mask: np.ndarray, least: float = 0.75) -> list[Any]:
    """Squares of `side` cells, overlapping by half, that are mostly on a mask; each as the cells of the mask in it."""
    shapes, step = [], max(side // 2, 1)
    for row in range(0, mask.shape[0] - side + 1, step):
        for column in range(0, mask.shape[1] - side + 1, step):
            part = mask[row : row + side, column : column + side]
            if part.mean() >= least:
                transform = geobox[row : row + side, column : column + side].affine
                outlines = rasterio.features.shapes(part.astype(np.uint8), part, transform=transform)
                shapes.append(shapely.union_all([shapely.geometry.shape(outline) for outline, _ in outlines]))
    return shapes


def weights_of(shapes: list[Any], geobox: Any) -> np.ndarray:
    """(places, y, x)"""
    weights = np.zeros((len(shapes), *geobox.shape), np.float32)
    for layer, shape in zip(weights, shapes):
        cells = footprint(shape, geobox)
        layer[cells.rows, cells.columns] = cells.weights
    return weights


def independent(dataset: xr.Dataset, name: str, weights: np.ndarray) -> np.ndarray:
    """1 sigma (places, T) of a mean of independent cells."""
    error = total_error(dataset, name) if "mid_date" in dataset.dims else dataset[f"{name}_error"]
    error = error.broadcast_like(dataset[name]).where(dataset[name].notnull()).transpose(..., "y", "x").values
    error, weights = error.reshape(-1, weights[0].size), weights.reshape(len(weights), -1)
    return np.sqrt(weights**2 @ np.nan_to_num(error**2).T) / np.maximum(weights @ np.isfinite(error).T, 1e-9)


def score_places(scores: Scores, case: str, data: dict[str, xr.Dataset], shapes: list[Any], truth: Any) -> None:
    """Means and changes of the datasets by name; `truth(bounds)` gives vx and vy (2, T, y, x)."""
    geobox = grid.geobox_of(data["pairs"])
    weights, places = weights_of(shapes, geobox), gpd.GeoSeries(shapes, crs=str(geobox.crs))

    def true(bounds: np.ndarray) -> dict[str, np.ndarray]:
        vx, vy = truth(bounds)
        fields = {"vx": vx, "vy": vy, "v": np.hypot(vx, vy)}
        return {k: np.tensordot(weights, v, ((1, 2), (1, 2))) for k, v in fields.items()}

    for kind, dataset in data.items():
        for every in (None,) if kind == "annual" else (None, YEARS):
            means = og.areas.mean(dataset, places, every=every)
            dates = [means[f"acquisition_date_img{k}"] for k in (1, 2)] if "mid_date" in means.dims else None
            expected = true(means["time_bnds"].values if dates is None else np.stack(dates, 1))
            label = f"{case}, {kind}, {'each' if every is None else 'years'}"
            for name in ("vx", "vy"):
                alone = independent(dataset, name, weights) if every is None else np.nan
                scores.add(f"{label}: vx, vy", means[name] - expected[name], means[f"{name}_error"], alone)
            scores.add(f"{label}: speed", means["v"] - expected["v"], means["v_error"])
        compared = [(label, periods) for label, some in CHANGES.items() for periods in some]
        for label, periods in compared[:1] if kind == "annual" else compared:
            changes = og.areas.change_table(dataset, places, before=periods[0], after=periods[1])
            mapped, expected = og.areas.change(dataset, *periods), true(periods)
            for name in ("vx", "vy", "v"):
                error = changes[f"d{name}"] - np.diff(expected[name])[:, 0]
                alone, what = independent(mapped, f"d{name}", weights)[:, 0], "speed" if name == "v" else "vx, vy"
                scores.add(f"{case}, {kind}, change of {label}: {what}", error, changes[f"d{name}_error"], alone)
            error = mapped["dv"].values - np.diff(np.hypot(*truth(periods)), axis=0)[0]
            inside = weights.any(axis=0)
            scores.add(f"{case}, {kind}, change of {label}: map", error[inside], mapped["dv_error"].values[inside])


def with_series(pairs: xr.Dataset, methods: tuple[str, ...] = ("series", "annual")) -> dict[str, xr.Dataset]:
    options: dict[str, Any] = {"series": {"every": "MS"}, "annual": {"method": "annual", "every": YEARS}}
    return {"pairs": pairs} | {name: invert_by_cell(pairs, **options[name]).compute() for name in methods}


def cubes(realisations: int, cases: dict[str, Bend] | None = None, **options: Any) -> pd.DataFrame:
    """Squares of 2 and 4 chips, the whole bend, and a gate [meter/year]."""
    scores = Scores()
    for case, bend in (cases or CUBES).items():
        (height, width), box = bend.shape, bend.geobox
        corners = [(r, c, s) for s in (8, 16) for r in range(0, height - s + 1, s) for c in range(0, width - s + 1, 16)]
        shapes = [box[r : r + s, c : c + s].extent.geom for r, c, s in corners] + [box.extent.geom]
        left, bottom, right, top = box.boundingbox
        shapes.append(shapely.LineString([(0.3 * left + 0.7 * right, top), (0.4 * left + 0.6 * right, bottom)]))
        for seed in range(realisations):
            score_places(scores, case, with_series(bend.pairs(seed), **options), shapes, bend.velocity)
    return scores.table()


WORLD = WorldSpec(size_km=(2.4, 3.6), n_sentinel2=44, n_landsat=0, start="2020-10-01", end="2023-04-01", speed=80.0)
RUN_FILE = """output: result
search: {source: world/catalog.json, aoi: RGI60-00.00001, outlines: world/outlines.geojson}
cube: {buffer: 1000}
pairs: {days: [10, 100]}
stable: {ice: world/outlines.geojson, rock: world/rock.geojson, buffer: 100}
invert: null
"""


def images(realisations: int, cache: Path) -> pd.DataFrame:
    """Squares of 2 and 4 chips on the ice, and the outline [meter/year]."""
    scores = Scores()
    for seed in range(realisations):
        folder = cache / f"world-{seed}"
        if not (folder / "world/catalog.json").exists():
            make_world(folder / "world", WORLD, seed=seed)
        (folder / "run.yaml").write_text(RUN_FILE)
        pairs = og.open_velocity(run.run(run.load(folder / "run.yaml"), progress=False).velocity).compute()
        glacier, geobox = make_surface(WORLD, seed=seed).glacier, grid.geobox_of(pairs)
        y, x = pairs["y"].values[:, None], pairs["x"].values[None]
        ice = glacier.margin(y, x) > 0
        shapes = [*squares(geobox, 4, ice)[::4], *squares(geobox, 8, ice), *squares(geobox, 16, ice, 0.6)]
        shapes.append(glacier.outline().union_all().intersection(geobox.extent.geom))

        def truth(bounds: np.ndarray, glacier: Any = glacier, y: Any = y, x: Any = x) -> np.ndarray:
            return np.stack([glacier.window_velocity(start, end, y, x)[::-1] for start, end in bounds], 1)

        score_places(scores, "images", with_series(pairs), shapes, truth)
    return scores.table()


def tracked(files: dict[str, Path], kernel: Any, store: Path, place: Any = None) -> xr.Dataset:
    """Matches of all pairs of some files; `place` is the transform and coordinate system of files without one."""
    if not store.exists():
        with tempfile.TemporaryDirectory() as folder:
            for day, path in files.items():
                with rasterio.open(path) as source:
                    image, (transform, crs) = source.read(1), place or (source.transform, source.crs)
                layout = {"width": image.shape[1], "height": len(image), "count": 1, "dtype": image.dtype, "nodata": 0}
                with rasterio.open(f"{folder}/a_{day}.tif", "w", crs=crs, transform=transform, **layout) as target:
                    target.write(np.maximum(image, 1) if place else image, 1)
            cube = og.open_cube(og.local_items(folder))
            pairs = og.make_pairs(cube, days=(5, 30000), same_orbit=False)
            og.write(og.track(cube, pairs, kernel), store, progress=False)
    return og.open_velocity(store).compute()


def site(name: str, cache: Path) -> tuple[xr.Dataset, np.ndarray, float]:
    """Matches, their stable ground, and the noise for the median filter [m]."""
    store = cache / f"{name.lower()}.zarr"
    if name == "Yahtse":
        folder, days = DATA / "imagery/yahtse_landsat8_2016", {"20160718": 200, "20160803": 216}
        files = {day: folder / f"LC80630182016{n}LGN00_B8_yahtse.TIF" for day, n in days.items()}
        matches = tracked(files, og.NCC(chip=32, search=24, step=8, min_correlation=0.35), store)
        rock, ice = next((DATA / "outlines/st_elias_rock").glob("*.gmt")), ROOT / "docs/yahtse_trunk.geojson"
        return matches, og.masks.stable(matches, rock=rock, ice=ice, crs="EPSG:32607", buffer=480).values, 3.0
    if name == "Berlin":
        folder = DATA / "imagery/s2_berlin_arosics_2016"
        files = {day: next(folder.glob(f"*{day}*.jp2")) for day in ("20160529", "20160608")}
        matches = tracked(files, og.NCC(chip=32, search=8, step=8), store)
        return matches, np.ones(matches["vx"].shape[1:], bool), 1.0
    folder = DATA / "truth/kaiserberg_rock_glacier"
    files = {f"{year}0902": folder / f"{year}_ortho_1m_RG_rend_bw.tif" for year in (1953, 1970, 2003, 2023)}
    matches = tracked(files, og.NCC(chip=32, search=20, step=8), store, (from_origin(6e5, 52e5, 1, 1), "EPSG:32632"))
    outside = gpd.read_file(folder / "Area_outside_rock_glacier_adjusted.shp").geometry  # in pixels
    return matches, rasterize(outside, matches["vx"].shape[1:], transform=from_origin(0, 0, 8, 8)) > 0, 0.2


def ground(cache: Path, names: tuple[str, ...] = ("Yahtse", "Berlin", "Kaiserberg"), most: int = 150) -> pd.DataFrame:
    """Blocks of 1 to 8 chips on one half of the stable ground, corrected and calibrated on the other [pixel]."""
    scores = Scores()
    for name in names:
        matches, stable, noise = site(name, cache)
        geobox, (rows, columns) = grid.geobox_of(matches), np.indices(stable.shape)
        pixels = matches["date_dt"].values / grid.YEAR_DAYS / provenance.pixel_size(matches)
        west, north = columns < np.median(columns[stable]), rows < np.median(rows[stable])
        for seen in (west, ~west, north, ~north):
            mask = matches["vx"].isel(mid_date=0, drop=True).copy(data=stable & seen)
            velocity = og.filters.local_median(og.correct.stable_ground(matches, mask), noise=noise)
            for chips in (1, 2, 4, 8):
                # Rock comes in patches: a large block is what it holds of them.
                shapes = squares(geobox, 4 * chips, stable & ~seen, max(0.75 / chips, 0.1))
                if not (shapes := shapes[:: len(shapes) // most + 1]):
                    continue
                means = og.areas.mean(velocity, gpd.GeoSeries(shapes, crs=str(geobox.crs)))
                for component in ("vx", "vy"):
                    alone = independent(velocity, component, weights_of(shapes, geobox))
                    figures = [part * pixels for part in (means[component], means[f"{component}_error"], alone)]
                    scores.add(f"{name}, {chips} chips", *figures)
                    scores.add(f"{name}, all", *figures)
    return scores.table().sort_index()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", default=["ground", "cubes", "images"])
    parser.add_argument("--realisations", type=int, default=12, help="of the cubes; a quarter as many of the images")
    parser.add_argument("--cache", type=Path, help="folder that keeps matches for the next call")
    arguments = parser.parse_args()
    logging.getLogger("ogive").setLevel(logging.ERROR)
    with tempfile.TemporaryDirectory() as folder:
        cache = arguments.cache or Path(folder)
        cache.mkdir(parents=True, exist_ok=True)
        parts = {
            "ground": lambda: ground(cache),
            "cubes": lambda: cubes(arguments.realisations),
            "images": lambda: images(max(arguments.realisations // 4, 1), cache),
        }
        for part in arguments.parts:
            unit = "pixels" if part == "ground" else "meter/year"
            print(f"\n{part} [{unit}]\n{parts[part]().round(2).to_string(na_rep='')}", flush=True)


if __name__ == "__main__":
    main()
