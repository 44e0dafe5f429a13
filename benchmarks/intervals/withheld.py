"""Take data away at random, by season and by place: does the 95 % interval still hold the truth?

    python -m benchmarks.intervals.withheld [seasons] [gates] [balance] [real] [--draws 40] [--seed 0]

The first three are synthetic. `real` (needs OGIVE_DATA) scores a map with holes against the same map without them.
Its gates have a made-up thickness, and all other errors are small, so that those of the gaps stand alone.
Width, RMSE and bias are in percent of the true speed or discharge, and in m/yr for the balance.

With one stretch of a real gate hidden, most cases get no discharge at all.
"""

import argparse
import logging

import numpy as np
import pandas as pd
import rasterio
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from benchmarks.intervals.area_errors import DATA, Scores
from benchmarks.thickness.ice_flux import make_maps, read_helheim
from ogive import elevation
from ogive.core import grid

EXACT = {"depth_factor": 1.0, "depth_factor_error": 0.0}
MAPS = {
    "Columbia": ("columbia_itslive_v1/crop_ALA_G0120_0000", 1.0),
    "Kaskawulsh": ("kaskawulsh_glaft/20180304-20180405_velo-raw", 365.0),
}


def make_grid(shape, cell=100.0):
    return GeoBox(shape, Affine(cell, 0, 500_000, 0, -cell, 5_100_000), "EPSG:32632")


def score_seasons(scores, rng, draws):
    """Two years of months. A summer of two to four months is up to twice as fast; years differ by up to 20 %."""
    box, edges = make_grid((8, 8)), pd.date_range("2021", "2023", freq="MS").to_numpy("M8[ns]")
    coords = {"time": edges[:-1] + np.diff(edges) // 2, "time_bnds": (("time", "bnds"), np.c_[edges[:-1], edges[1:]])}
    (month, row, _), days = np.indices((24, 8, 8)), np.diff(edges).astype(float).reshape(2, 12)
    place = tuple(box.boundingbox)
    for _ in range(draws):
        is_summer = (month - 5) % 12 < rng.integers(2, 5)
        speed = (60 + 12 * row) * (1 + rng.random() * is_summer) * (1 + rng.uniform(-0.2, 0.2) * (month >= 12))
        speed *= rng.normal(1, 0.05, (24, 1, 1))
        truth = np.average(speed.mean(axis=(1, 2)).reshape(2, 12), weights=days, axis=1)
        noise = rng.normal(0, 2, (2, 24, 8, 8)) + rng.normal(0, 2, (2, 24, 1, 1))
        is_season = (month < 12) & ((month - rng.integers(3, 8)) % 12 < rng.integers(2, 6))
        gaps = {
            "at random": (rng.random(speed.shape) < 0.15) | (rng.random((24, 1, 1)) < 0.15),
            "by season": is_season,
            "by place": (row >= rng.integers(4, 8)) & (is_season | (rng.random() < 0.5)),
        }
        for how, gap in gaps.items():
            layers = {"vx": speed + noise[0], "vy": noise[1], "v_error": np.sqrt(8)}
            maps = {k: (("time", "y", "x"), np.where(gap, np.nan, v), {"units": "m/yr"}) for k, v in layers.items()}
            series, percent = xr.Dataset(maps, coords | grid.georeference(box)), 100 / truth[0]
            mean = og.areas.mean(series, place, every="year").isel(time=0)
            scores.add(f"mean of a year, {how}", percent * (mean["v"] - truth[0]), percent * mean["v_error"])
            change = og.areas.change_table(series, place, before=2021, after=2022)
            scores.add(f"change, {how}", percent * (change["dv"] - np.diff(truth)), percent * change["dv_error"])


def score_profiles(scores, rng, case, profiles, cell):
    """Gates across profiles of speed (gates, cells), which lose up to 45 % of their cells."""
    count, size = profiles.shape
    box, cells, lost = make_grid((size, count), cell), np.arange(size), rng.uniform(0.05, 0.45, (count, 1))
    _, bottom, _, top = box.boundingbox
    gates = {str(x): [(x, bottom), (x, top)] for x in grid.coordinates(box)["x"].values}
    depth = 300 * (1 - (2 * (cells[:, None] + 0.5) / size - 1) ** 2)
    thickness = elevation.read_thickness(make_maps(box, "m", thickness=depth), error="1%").compute()

    def measure(gap):
        flow = make_maps(box, "m/yr", vx=np.where(gap, np.nan, profiles).T, vy=0.0, v_error=1.0)
        flux, mean = elevation.discharge(flow, thickness, gates, **EXACT), og.areas.mean(flow, gates)
        return {"discharge": (flux["discharge"], flux["discharge_error"]), "mean": (mean["vx"], mean["vx_error"])}

    whole = measure(False)
    gaps = {
        "at random": rng.random(profiles.shape) < lost,
        "by place": abs(cells - rng.uniform(0, size, (count, 1))) < lost * size / 2,
        "the core": abs(cells - profiles.argmax(axis=1)[:, None]) < lost * size / 2,
    }
    for how, gap in gaps.items():
        for name, (value, error) in measure(gap).items():
            percent = 100 / whole[name][0].values
            scores.add(f"{case}, {name}, {how}", percent * value.values - 100, percent * error.values)


def score_gates(scores, rng, draws):
    """Parabolic to plug flow, 3 km wide, with a core that is up to four times as fast."""
    across = np.linspace(-1, 1, 30)
    power, core, centre, width = rng.uniform([2, 0, -0.3, 0.15], [8, 3, 0.3, 0.5], (3 * draws, 4)).T[..., None]
    profiles = 100 * (1 - abs(across) ** power) * (1 + core * np.exp(-(((across - centre) / width) ** 2)))
    score_profiles(scores, rng, "gates", profiles, 100.0)


def score_balance(scores, rng, draws):
    """Glaciers side by side that thin most at the tongue. Every second one calves."""
    box = make_grid((12 * draws, 64))
    rows, columns = np.indices(box.shape.yx)
    along, number = (columns - 1.5) / 60, rows // 12
    ice = (along > 0) & (along < 1) & (abs(rows % 12 - 5.5) < 4)
    speed, thinning, lost, start = rng.uniform([30, 0, 0.1, -0.5], [150, 3, 0.45, 1.5], (draws, 4)).T[:, number]
    vx, dhdt = speed * np.sin(np.pi * along * np.where(number % 2, 0.7, 1)) * ice, -0.5 - thinning * along**2
    turn = np.pi * np.where(number % 2, 0.7, 1)
    exact = dhdt + 150 * speed * turn * np.cos(turn * along) / 6000
    by_band = exact[ice].reshape(draws, 8, 6, 10).mean(axis=(1, 3))[:, ::-1]
    truth = by_band.mean(axis=1)
    depth = 150 * ice * rng.normal(1, 0.05, draws)[number]
    thickness = elevation.read_thickness(make_maps(box, "m", thickness=depth), error="5%")
    rates = make_maps(box, "m/yr", dhdt=dhdt + rng.normal(0, 0.1, draws)[number], dhdt_error=0.1)
    outlines = {str(k): box[12 * k + 2 : 12 * k + 10, 2:62].extent.geom for k in range(draws)}
    start = start.clip(0, 1) * (1 - lost)
    gaps = {"at random": rng.random(ice.shape) < lost, "by place": (along > start) & (along < start + lost)}
    for how, gap in gaps.items():
        flow = make_maps(box, "m/yr", vx=np.where(gap, np.nan, vx), vy=0.0, v_error=1.0)
        flat = elevation.mass_balance(flow, thickness, rates, **EXACT).compute()
        sloping = flat.assign(make_maps(box, "m", elevation=2000 - 600 * along))
        for case, maps in (("balance", sloping), ("balance without elevations", flat)):
            table = elevation.mean_balance(maps, outlines)
            scores.add(f"{case}, {how}", table["balance"] - truth, table["balance_error"])
        bands = elevation.mean_balance(sloping, outlines, band=100)
        scores.add(f"balance by band, {how}", bands["balance"] - by_band.ravel(), bands["balance_error"])


def read_map(name):
    """vx and vy [m/yr], and the side of a cell [m]."""
    if name == "Helheim":
        return read_helheim()[0][["vx", "vy"]].to_array().values, 150.0
    (stem, factor), layers = MAPS[name], []
    for component in ("vx", "vy"):
        with rasterio.open(DATA / f"velocity/{stem}_{component}.tif") as file:
            layers.append(factor * file.read(1, masked=True).astype(float).filled(np.nan))
    return np.array(layers), file.res[0]


def score_real(scores, rng, draws, names=("Columbia", "Kaskawulsh", "Helheim")):
    """Rows and columns of 40 cells that have no gap and are among the tenth with the most flow across them."""
    for name in names:
        (vx, vy), cell = read_map(name)
        windows = (np.lib.stride_tricks.sliding_window_view(v, 40, axis=1)[::2, ::5] for v in (vx.T, vy))
        profiles = np.vstack([part.reshape(-1, 40) for part in windows])
        profiles = profiles[np.isfinite(profiles).all(axis=1)]
        flow = np.median(profiles, axis=1)
        fast = (profiles * np.sign(flow)[:, None])[abs(flow) > np.quantile(abs(flow), 0.9)]
        score_profiles(scores, rng, name, rng.choice(fast, 3 * draws), cell)


PARTS = {"seasons": score_seasons, "gates": score_gates, "balance": score_balance, "real": score_real}


def score(part, draws, seed=0, **options):
    scores = Scores()
    PARTS[part](scores, np.random.default_rng(seed), draws, **options)
    return scores.table().drop(columns="independent %").sort_index()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("parts", nargs="*", default=list(PARTS))
    parser.add_argument("--draws", type=int, default=40)
    parser.add_argument("--seed", type=int, default=0)
    arguments = parser.parse_args()
    logging.getLogger("ogive").setLevel(logging.ERROR)
    for part in arguments.parts:
        print(score(part, arguments.draws, arguments.seed).round(1).to_string())


if __name__ == "__main__":
    main()
