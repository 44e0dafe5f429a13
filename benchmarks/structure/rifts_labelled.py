"""`track_rift` on the fractures that Lai and others (2020) labelled in the MODIS mosaic of Antarctica (125 m).

    python -m benchmarks.structure.rifts_labelled [trainset] [validset] [testset] [--draw FOLDER]

`$OGIVE_DATA/truth/antarctic_fractures` holds the folders `data_*set` of
github.com/chingyaolai/Antarctic-fracture-detection, without "data_". Each long label without branches is tracked from
its middle. The labels do not tell rifts from crevasses, and give neither openings nor a second date. Most mark
the sunlit wall, while the line runs along the shaded one, and many cover only a part of their fracture.
"""

import argparse
import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import shapely
from matplotlib.figure import Figure
from numpy.typing import NDArray
from skimage import graph, measure, morphology

from benchmarks.structure.fractures_scores import on_map, read_tiles
from ogive.core.grid import geobox_of
from ogive.structure import track_rift

PIXEL = 125.0
MIN_LENGTH_PX = 40


def find_axes(labels: NDArray[np.bool_]) -> Iterator[shapely.LineString]:
    """Yield the axis (column, row) of each long label whose branches hold under a tenth of its skeleton."""
    for region in measure.regionprops(measure.label(morphology.skeletonize(labels))):
        end = np.argwhere(region.image)[0]
        # The farthest pixel from anywhere is one end, and the farthest from there the other.
        for _ in range(2):
            paths = graph.MCP_Geometric(np.where(region.image, 1.0, np.inf))
            costs = np.where(region.image, paths.find_costs([end])[0], -1)
            end = np.unravel_index(costs.argmax(), costs.shape)
        path = np.array(paths.traceback(end)) + region.bbox[:2] + 0.5
        if len(path) > max(0.9 * region.area, 1):
            axis = shapely.LineString(path[:, ::-1]).simplify(1)
            if axis.length >= MIN_LENGTH_PX:
                yield axis


def compare(image: NDArray[Any], axis: shapely.LineString) -> dict[str, Any]:
    """Track one label, and return the line, its misses and its stated errors [px]."""
    scene = on_map(image, PIXEL)
    to_map = geobox_of(scene).affine
    rift = track_rift(scene, to_map * axis.interpolate(0.5, normalized=True).coords[0]).iloc[0]
    line = shapely.affinity.affine_transform(rift.geometry, (~to_map).to_shapely())
    row = {"image": image, "axis": axis, "line": line}
    if line.is_empty:
        return row
    # The tiles have no georeference, so the scale of the map is taken out again.
    pixel = rift["min_length"] / line.length
    return row | {
        "apart": np.median(line.distance(axis.interpolate(np.arange(axis.length)))),
        "length": rift["length"] / pixel - axis.length,
        "length_error": rift["length_error"] / pixel,
        "tip": axis.boundary.distance(shapely.Point(line.coords[-1])) if np.isfinite(rift["tip_x"]) else np.nan,
        "tip_error": rift["tip_error"] / pixel,
    }


def score(rows: pd.DataFrame) -> pd.DataFrame:
    """Summarise the misses; that of a tip is its distance from the nearer end of the label."""
    scores = {}
    for name in ("tip", "length"):
        miss, error = rows[[name, f"{name}_error"]].dropna().T.to_numpy()
        scores[name] = {
            "mean": miss.mean(),
            "median miss": np.median(np.abs(miss)),
            "rmse": np.sqrt(np.mean(miss**2)),
            "error": np.median(error),
            "in 2 sigma": np.mean(np.abs(miss) <= 2 * error),
            "valid": len(miss) / len(rows),
        }
    return pd.DataFrame(scores).T


def draw(rows: pd.DataFrame, path: Path) -> None:
    """Draw 30 labels at random in blue, with their lines in red and a dot at the tip."""
    figure = Figure((18, 15), layout="constrained")
    sample = rows.sample(min(30, len(rows)), random_state=0)
    for panel, row in zip(figure.subplots(5, 6).flat, sample.itertuples(), strict=False):
        left, top, right, bottom = shapely.minimum_bounding_circle(row.axis | row.line).buffer(15).bounds
        panel.imshow(row.image, cmap="gray", extent=(0, *row.image.shape[::-1], 0))
        panel.plot(*row.axis.xy, "deepskyblue", linewidth=1)
        if not row.line.is_empty:
            panel.plot(*row.line.xy, "r-o", linewidth=1, markevery=[-1])
        title = f"length {row.length:+.0f} ± {row.length_error:.0f} px"
        panel.set(xlim=(left, right), ylim=(bottom, top), xticks=[], yticks=[], title=title)
    path.parent.mkdir(parents=True, exist_ok=True)
    figure.savefig(path)


def main() -> None:
    """Print the scores of the defaults."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("splits", nargs="*", default=["trainset", "validset"])
    parser.add_argument("--draw", type=Path)
    arguments = parser.parse_args()
    logging.getLogger("ogive").setLevel(logging.ERROR)  # starts without a line are counted
    tiles = [tile for split in arguments.splits for tile in read_tiles(split)]
    labelled = [(image, axis) for _, image, labels in tiles for axis in find_axes(labels)]
    print(f"{len(tiles)} tiles, {len(labelled)} labels, median {np.median([a.length for _, a in labelled]):.0f} px")
    rows = pd.DataFrame(compare(image, axis) for image, axis in labelled)
    apart = rows["apart"].dropna()
    print(f"{len(apart)} lines; from the label: median {apart.median():.1f} px, 90 % {apart.quantile(0.9):.1f} px")
    print(score(rows).round(2).to_string())
    if arguments.draw:
        draw(rows, arguments.draw / "rifts.png")


if __name__ == "__main__":
    main()
