"""Calving fronts: accuracy against drawn fronts and in a synthetic fjord, and the box method on Jakobshavn Isbrae.

    python -m benchmarks.structure.fronts [--folds FOLDER] [--labels FOLDER] [--seeds 20] [--draw FOLDER]

The real parts read the folder OGIVE_DATA. The shipped model has learned the drawn fronts there; for a fair score, give
the folder in which `python -m benchmarks.structure.front_model.train --folds` has written a model without each glacier.

    python -m benchmarks.structure.front_model.train $OGIVE_DATA/greenland_fronts/dev models/front-net-1.npz --folds
    python -m benchmarks.structure.fronts --folds models --draw pictures

Training needs PyTorch, and 20 minutes of one core. Nearly all drawn fronts lie behind melange or sea ice. Each scene
is scored by itself. The synthetic fjords, the thresholds and the two constants of the error were chosen on both
glaciers. The box method follows Picton and others' positions closely, but lies 412 m below them; the scale of the map
explains only 160 m of that.
"""

import argparse
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import patch

import geopandas as gpd
import numpy as np
import pandas as pd
import rasterio
import shapely
import xarray as xr
from matplotlib.figure import Figure

import ogive as og
from ogive import structure
from ogive.structure._fronts import network
from support import DATA
from support.synthetic.calving import CONDITIONS, Fjord

LINES = {
    "Yahtse": ("yahtse_landsat8_2016", [(950, 790), (890, 890), (840, 1010)]),
    "Guyot": ("yahtse_landsat8_2016", [(30, 660), (150, 700), (270, 740)]),
    "Perito Moreno": ("perito_moreno", [(1420, 270), (1545, 45)]),
}
"""Folders of scenes, and centrelines in their columns and rows."""


def make_velocity(fjord: Fjord) -> xr.Dataset:
    """Return the ice's speed as a map."""
    east = xr.full_like(fjord.cube([fjord.start])["image"].isel(time=0, drop=True), fjord.speed)
    return xr.Dataset({"vx": east, "vy": 0 * east})


def score_synthetic(seeds: range) -> pd.DataFrame:
    """Compare positions with the exact ones, for each condition [m]; a pixel has 10 m."""
    rows = []
    for seed in seeds:
        fjord = Fjord(seed=seed, bay=(200, -150, 60)[seed % 3])
        dates = pd.date_range("2020-06-01", periods=len(CONDITIONS), freq="16D") + pd.Timedelta(days=7 * (seed % 50))
        fronts = structure.find_fronts(fjord.cube(dates, CONDITIONS), fjord.centreline)
        series = structure.front_positions(fronts, fjord.centreline, velocity=make_velocity(fjord))
        rows.append(series.assign(condition=CONDITIONS, miss=series["position"] - [fjord.position(d) for d in dates]))
    scores = {}
    for condition, series in pd.concat(rows).groupby("condition", sort=False):
        miss, error = series.dropna(subset="miss")[["miss", "position_error"]].T.to_numpy()
        scores[condition] = {"valid": miss.size / len(series)}
        if miss.size:
            scores[condition] |= {
                "bias": miss.mean(),
                "RMSE": np.sqrt(np.mean(miss**2)),
                "in 95 %": np.mean(np.abs(miss) < 1.96 * error),
                "stated error": np.median(error),
                "over 30 m off": np.count_nonzero(np.abs(miss) > 30),
            }
    return pd.DataFrame(scores).T


def score_drawn(folder: Path, folds: Path | None = None, every: int = 1) -> pd.DataFrame:
    """Compare the front of each scene alone with the drawn one [px].

    The distance is the mean along our line. Bias, RMSE and error are those of the position in the box.
    """
    drawn, rows = gpd.read_file(folder / "fronts.geojson"), []
    boxes = gpd.read_file(folder / "centrelines.geojson").set_index("glacier")
    for k, scene in drawn[::every].iterrows():
        box = {"centreline": boxes.geometry[[scene.glacier]], "width": float(boxes["width"][scene.glacier])}
        weights = network.load_weights(folds / f"without-{scene.glacier}.npz" if folds else network.MODEL)
        with patch.object(network, "load_weights", return_value=weights):
            found = structure.find_fronts(folder / scene.file, **box)
        ours, theirs = (structure.front_positions(lines, **box).iloc[0] for lines in (found, drawn.loc[[k]]))
        distance = pd.Series(shapely.distance(shapely.points(found.get_coordinates()), scene.geometry)).mean()
        with rasterio.open(folder / scene.file) as image:
            figures = np.array([distance, ours.position - theirs.position, ours.position_error]) / image.res[0]
        rows.append([scene.glacier, *figures])
    table, scores = pd.DataFrame(rows, columns=["glacier", "distance", "miss", "error"]), {}
    for name, scenes in [*table.groupby("glacier"), ("all", table)]:
        got = scenes.dropna(subset="distance")
        scores[name] = {
            "scenes": len(scenes),
            "valid": len(got) / len(scenes),
            "median": got.distance.median(),
            "mean": got.distance.mean(),
            "beyond 6": (got.distance > 6).mean(),
            "bias": got.miss.mean(),
            "RMSE": (got.miss**2).mean() ** 0.5,
            "stated error": got.error.median(),
            "in 95 %": (got.miss.abs() < 1.96 * got.error).mean(),
        }
    return pd.DataFrame(scores).T


def compare_jakobshavn() -> pd.DataFrame:
    """Return our positions beside those of Picton and others, who measured the same traces with MaQiT."""
    folder = DATA / "truth/jakobshavn_termini"
    ours = structure.front_positions(
        folder / "jakobshavn_tp_2018_2023.shp", folder / "jakobshavn_centreline.shp", width=3000
    )
    theirs = pd.read_csv(folder / "MaQiT_output_2018_2023.csv", skiprows=1)
    theirs = theirs.assign(time=pd.to_datetime(theirs[["Year", "Month", "Day"]]).dt.as_unit("ns"))
    return ours.merge(theirs.rename(columns={"Terminus Position on flowline": "theirs"})[["time", "theirs"]], on="time")


def open_site(name: str) -> tuple[xr.Dataset, shapely.LineString]:
    """Open the scenes of a glacier of `LINES`, and return them with its centreline."""
    folder, pixels = LINES[name]
    cube = og.open_cube(og.local_items(DATA / "imagery" / folder, pixel_size=10 if "perito" in folder else None))
    return cube, shapely.LineString([(float(cube["x"][column]), float(cube["y"][row])) for column, row in pixels])


def draw(cube: xr.Dataset, line: shapely.LineString, width: float, path: Path) -> None:
    """Draw each scene with the box and the front."""
    fronts = structure.find_fronts(cube, line, width=width)
    box = line.buffer(width / 2, cap_style="flat")
    left, bottom, right, top = box.buffer(200).bounds
    figure = Figure((18, 6 * -(-len(fronts) // 3)), layout="constrained")
    for k, front in fronts.iterrows():
        ax = figure.add_subplot(-(-len(fronts) // 3), min(3, len(fronts)), k + 1, aspect=1)
        image = cube["image"].isel(time=k).sel(x=slice(left, right), y=slice(top, bottom))
        ax.pcolormesh(image["x"], image["y"], image, cmap="gray")
        ax.plot(*box.exterior.xy, color="tab:cyan", lw=0.7)
        for part in shapely.get_parts(front.geometry):
            ax.plot(*part.xy, color="red", lw=1)
        ax.set(title=f"{front.time:%Y-%m-%d}\n{front.note[:60]}", xticks=[], yticks=[])
    figure.savefig(path, dpi=90)


def report_real(folder: Path | None) -> Iterator[str]:
    """Describe the comparison on Jakobshavn Isbrae, and the fronts of each site."""
    both = compare_jakobshavn().dropna(subset="position")
    difference = both["position"] - both["theirs"]
    yield (
        f"Jakobshavn Isbrae: {len(both)} dates, r = {both['position'].corr(both['theirs']):.6f}, offset "
        f"{difference.median():.0f} m, standard deviation {difference.std():.1f} m"
    )
    for name in LINES:
        cube, line = open_site(name)
        series = structure.front_positions(structure.find_fronts(cube, line), line)
        yield f"\n{name}\n{series.to_string(float_format='%.2f', index=False)}"
        for width in (1000, 2000) if folder else ():
            draw(cube, line, width, folder / f"{name} {width}.png")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=20, help="synthetic fjords, each under all conditions")
    parser.add_argument("--draw", type=Path, help="a folder for pictures of the real scenes")
    parser.add_argument("--labels", type=Path, default=DATA / "greenland_fronts/dev", help="scenes with drawn fronts")
    parser.add_argument("--folds", type=Path, help="a folder of models that have not seen their glacier")
    arguments = parser.parse_args()
    print(score_synthetic(range(100, 100 + arguments.seeds)).to_string(float_format="%.2f"))
    if arguments.draw:
        arguments.draw.mkdir(parents=True, exist_ok=True)
    if DATA.is_dir():
        print(score_drawn(arguments.labels, arguments.folds).to_string(float_format="%.2f"))
        print(*report_real(arguments.draw), sep="\n")
