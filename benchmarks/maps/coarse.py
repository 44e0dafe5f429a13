"""Default runs on pixels of 30 m, against the map of the same images at 10 m; needs OGIVE_DATA, prints a table.

    python -m benchmarks.maps.coarse [--keep FOLDER]

No Landsat series of clean ice with a truth is at hand, so Sentinel-2 images are blurred and averaged to 30 m. The
reference is no truth either: it is ogive's own map, where that is precise.
"""

from pathlib import Path

import numpy as np
import pandas as pd
import rioxarray
import xarray as xr
from scipy import ndimage

import ogive as og
from benchmarks.default_runs import make_parser, run_glacier, run_once, runs_folder
from support import DATA
from support.markdown import to_markdown

GLACIERS = {
    "Rhone": "imagery/swiss_s2_rhone",
    "Trift": "imagery/swiss_s2_trift",
    "Morteratsch": "imagery/swiss_s2_morteratsch",
    "Zmutt": "imagery/swiss_s2_zmutt",
    "Gauli": "imagery/swiss_s2_gauli",
    "Oberaletsch": "imagery/swiss_s2_oberaletsch",
    "Fiescher": "imagery/swiss_s2_fiescher_be",
    "Obers Ischmeer": "imagery/swiss_s2_obers_ischmeer",
}
"""The method was tuned on the first three."""
AT_REST, MOVING, FAST = 4, 8, 20
"""The speeds of the reference that divide the ice [m/yr]."""


def write_coarse(images: Path, folder: Path) -> None:
    """Write each image with the sharpness and the pixels of Landsat's Level 2."""
    folder.mkdir()
    for path in sorted(images.glob("*.tif")):
        with rioxarray.open_rasterio(path) as file:
            image = file.isel(band=0, drop=True).load()
        has_data = image.values > 0
        weights = ndimage.gaussian_filter(has_data.astype(float), 1)
        blurred = ndimage.gaussian_filter(image.values.astype(float), 1) / np.where(has_data, weights, np.nan)
        coarse = image.copy(data=blurred).coarsen(y=3, x=3, boundary="trim").reduce(np.mean).fillna(0).astype("uint16")
        coarse.rio.write_nodata(0).rio.to_raster(folder / path.name)


def score(fine: xr.Dataset, coarse: xr.Dataset) -> dict[str, float]:
    """Compare the maps on the cells of the fine one."""
    coarse = coarse[["vx", "vy", "v_error"]].interp(x=fine["x"], y=fine["y"])
    reference, found = (mean["vx"].values + 1j * mean["vy"].values for mean in (fine, coarse))
    speed, own_error, error = np.abs(reference), fine["v_error"].values, coarse["v_error"].values
    is_ice = fine["glacier"].values > 0
    is_known = is_ice & (speed > MOVING) & (own_error < 0.35 * speed)
    is_scored = is_known & np.isfinite(found)
    is_fast = is_scored & (speed > FAST)
    is_resting = is_ice & np.isfinite(found) & (speed < AT_REST) & (own_error < 1.5 * AT_REST)
    along = (found * reference.conj()).real[is_fast] / speed[is_fast]
    miss = np.abs(found - reference)[is_scored]
    return {
        "speed": speed[is_scored].mean(),
        "ratio": along.sum() / speed[is_fast].sum(),
        "miss": np.median(miss),
        "RMSE": np.sqrt(np.mean(miss**2)),
        "median 1σ": np.median(error[is_scored]),
        "inside [%]": 100 * np.mean((np.abs(np.abs(found) - speed) < 1.96 * np.hypot(error, own_error))[is_scored]),
        "valid [%]": 100 * is_scored.sum() / is_known.sum(),
        "moving [%]": 100 * np.mean((np.abs(found) > 3 * error)[is_resting]),
    }


def run_coarse(data: Path, folder: Path) -> Path:
    """Return the folder of the default run of a set at 30 m."""
    images = folder / f"{data.name}_30m"
    if not images.exists():
        write_coarse(data / "images", images)
    return run_once(folder / f"{data.name}_30m_run", source=images, ice=data / "outline.geojson", invert=None)


def tabulate(folder: Path) -> pd.DataFrame:
    """Score all glaciers."""
    rows = {}
    for name, path in GLACIERS.items():
        runs = run_glacier(DATA / path, folder), run_coarse(DATA / path, folder)
        rows[name] = score(*(og.open_velocity(run / "map.zarr").compute() for run in runs))
    return pd.DataFrame(rows).T.rename_axis("glacier").reset_index()


def main() -> None:
    """Print the table."""
    with runs_folder(make_parser(__doc__).parse_args().keep) as folder:
        print(to_markdown(tabulate(folder).round(2)))


if __name__ == "__main__":
    main()
