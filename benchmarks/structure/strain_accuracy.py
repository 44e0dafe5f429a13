"""Accuracy of strain rates and crevassing: Store Glacier, simulated overlapping chips, and matched synthetic scenes."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import rasterio
import xarray as xr
from numpy.typing import NDArray
from rasterio.warp import Resampling, reproject
from scipy import ndimage, stats

import ogive as og
from ogive import structure
from ogive.testing.correlated import Bend
from ogive.testing.plan import WorldSpec
from ogive.testing.scenes import World, make_world

STORE_GLACIER = "truth/sermeq_strain_crevasses"
AUTHORS_WIDTH_M = 960.0
"""The published rates are differences over 480 m to either side."""
SCORED = ("e1", "e2", "shear", "effective", "rotation", "direction")


def open_store_glacier(data: Path) -> tuple[xr.Dataset, dict[str, NDArray[Any]]]:
    """Return the ITS_LIVE mosaic, and on its grid the published e1 and the masks of ice and of crevasses."""
    folder = data / STORE_GLACIER
    files = [folder / f"velocity/ITS_LIVE_mosaic_120m_{name}.tif" for name in ("vx", "vy", "e1")]
    # The files name no dates, and none enters a strain rate.
    velocity = og.open_velocity(files[:2], dates=("1985-01-01", "2018-12-31"), units="m/yr").isel(mid_date=0).compute()
    geobox = og.grid.geobox_of(velocity)
    with rasterio.open(files[2]) as file:
        truth = {"e1": file.read(1)}
    for name, stem in (("crevassed", "mask_crev"), ("land", "mask_grimp_ice")):
        share = np.full(geobox.shape.yx, np.nan, np.float32)
        # The masks run from south to north, so they are warped by their transform.
        with rasterio.open(folder / f"masks/{stem}.tif") as file:
            places = {"src_transform": file.transform, "src_crs": file.crs, "dst_transform": geobox.affine}
            pixels = file.read(1).astype(np.float32)
            reproject(pixels, share, **places, dst_crs=file.crs, dst_nodata=np.nan, resampling=Resampling.average)
        truth[name] = share
    return velocity, {"e1": truth["e1"], "crevassed": truth["crevassed"] > 0.5, "ice": truth["land"] < 0.5}


def score_rates(velocity: xr.Dataset, truth: dict[str, NDArray[Any]]) -> pd.DataFrame:
    """Compare e1 with the published one on the ice, 1 km from missing velocities, which that one takes for values."""
    ours = structure.strain_rates(velocity, width=AUTHORS_WIDTH_M)["e1"].values
    clear = ndimage.distance_transform_edt(np.isfinite(velocity["vx"].values)) * 120 > 1000
    on_ice = truth["ice"] & clear & np.isfinite(truth["e1"])
    untorn = on_ice & (ndimage.distance_transform_edt(~(np.abs(truth["e1"]) > 0.5)) * 120 > 600)
    rows = {}
    for name, cells in (("ice", on_ice), ("ice without the torn front", untorn)):
        valid = cells & np.isfinite(ours)
        line, difference = stats.linregress(ours[valid], truth["e1"][valid]), (ours - truth["e1"])[valid]
        rows[name] = {"n": cells.sum(), "valid": valid.sum() / cells.sum(), "r": line.rvalue, "slope": line.slope}
        rows[name] |= {"bias": difference.mean(), "RMSE": np.sqrt(np.mean(difference**2))}
    return pd.DataFrame.from_dict(rows, "index")


def score_crevassing(velocity: xr.Dataset, truth: dict[str, NDArray[Any]]) -> pd.Series:
    """Return the area under the ROC curve against the published crevasses, and that of trivial controls."""
    maps = structure.crevassing(velocity, ice=truth["ice"], temperature=-10)
    ageless = structure.crevassing(velocity, ice=truth["ice"], temperature=-10, lifetime=1000)
    backwards = velocity.assign(vx=-velocity["vx"], vy=-velocity["vy"])
    downstream = structure.crevassing(backwards, ice=truth["ice"], temperature=-10)
    stress = maps["stress"].values
    scores = {
        "stress": stress,
        "crevassing, with the history upstream": maps["crevassing"].values,
        "the same without a lifetime": ageless["crevassing"].values,
        "control: the history downstream": downstream["crevassing"].values,
        "control: largest stress within a square of +-2 km": ndimage.maximum_filter(np.nan_to_num(stress), 35),
        "control: speed": velocity["v"].values,
        "control: nearness to the western edge": -np.indices(stress.shape)[1],
    }
    cells = truth["ice"] & np.isfinite(stress)
    crevassed, intact = cells & truth["crevassed"], cells & ~truth["crevassed"]
    pairs = crevassed.sum() * intact.sum()
    areas = {name: stats.mannwhitneyu(v[crevassed], v[intact]).statistic / pairs for name, v in scores.items()}
    shares = {
        "share of the ice with a value": cells.sum() / truth["ice"].sum(),
        "share of it that is crevassed": crevassed.sum() / cells.sum(),
        "mean likelihood": maps["crevassing"].values[cells].mean(),
    }
    return pd.Series(areas | shares)


def exact_rates(like: xr.Dataset, vx: Any, vy: Any, width: float, **options: Any) -> xr.Dataset:
    """Return the rates of exact velocities at a width, with the gaps of a measured velocity."""
    exact = {name: like[name].copy(data=v).where(like["vx"].notnull()) for name, v in (("vx", vx), ("vy", vy))}
    return structure.strain_rates(xr.Dataset(exact), width=width, error=0.0, **options)


def compare(strain: xr.Dataset, truth: xr.Dataset, cells: Any, names: tuple[str, ...] = SCORED) -> Iterator[Any]:
    """Yield for each variable its bias, RMSE, mean stated error, the share within 1.96 errors, and that of values."""
    for name in names:
        difference = strain[name] - truth[name]
        difference = (difference + 90) % 180 - 90 if name == "direction" else difference
        wanted = xr.broadcast(cells, difference)[0].transpose(*difference.dims).values
        valid = wanted & np.isfinite(difference.values)
        miss, error = difference.values[valid], strain[f"{name}_error"].values[valid]
        row = {"bias": miss.mean(), "RMSE": np.sqrt(np.mean(miss**2)), "error": np.sqrt(np.mean(error**2))}
        yield name, row | {"coverage": np.mean(np.abs(miss) <= 1.96 * error), "valid": valid.sum() / wanted.sum()}


def score_simulated(seed: int = 0) -> pd.DataFrame:
    """Score pairs whose chips overlap by three quarters, with clouds, shifts and a quarter of random gaps."""
    bend = Bend(shape=(40, 80), noise=0.5, every=30.0)
    pairs = bend.pairs(seed)
    exact = bend.velocity(np.stack([pairs[f"acquisition_date_img{k}"].values for k in (1, 2)], 1))
    is_kept = np.random.default_rng(seed).random(pairs["vx"].shape) > 0.24
    gappy = pairs.assign(vx=pairs["vx"].where(is_kept))
    rows = {}
    for case, velocity in (("stated", pairs), ("with gaps", gappy), ("not stated", pairs.drop_attrs(deep=False))):
        strain = structure.strain_rates(velocity)
        truth = exact_rates(velocity, *exact, strain.attrs["width"])
        rows |= {(case, name): row for name, row in compare(strain, truth, xr.DataArray(True))}
        if case == "stated":
            one_sided = (strain["flag"] & 16) > 0
            rows |= {("one-sided", name): row for name, row in compare(strain, truth, one_sided)}
    return pd.DataFrame.from_dict(rows, "index")


def match_world(folder: Path, size_km: tuple[float, float], scenes: int) -> tuple[World, xr.Dataset]:
    """Render a summer of the synthetic glacier, and return it with its corrected and filtered pairs."""
    spec = WorldSpec(size_km, scenes, 0, start="2021-07-01", end="2021-09-30", speed=200.0)
    world = make_world(folder, spec, clip=True)
    cube = og.open_cube(world.items)
    raw = og.track(cube, og.make_pairs(cube, days=(10, 70)), og.NCC(chip=32, search=8, step=8)).compute()
    stable = og.masks.stable(raw, rock=world.rock)
    return world, og.filters.outliers(og.correct.stable_ground(raw, stable)).compute()


def score_matched(world: World, pairs: xr.Dataset) -> pd.DataFrame:
    """Score matched pairs and their series against the exact flow at the same width, on ice and on rock."""
    y, x = pairs["y"].values[:, None], pairs["x"].values
    margin = xr.DataArray(world.glacier.margin(y, x), dims=("y", "x"))
    series = og.invert(pairs, every="30D").compute()
    dates = zip(*(pairs[f"acquisition_date_img{k}"].values for k in (1, 2)), strict=True)
    flows = {
        "pairs": (pairs, [world.glacier.mean_velocity(*span, y, x) for span in dates]),
        "series": (series, [world.glacier.window_velocity(*span, y, x) for span in series["time_bnds"].values]),
    }
    rows = {}
    for case, (velocity, exact) in flows.items():
        strain = structure.strain_rates(velocity)
        vy, vx = np.moveaxis(np.array(exact), 1, 0)
        truth, width = exact_rates(velocity, vx, vy, strain.attrs["width"]), strain.attrs["width"]
        zones = {"inner ice": margin > width, "margins": abs(margin) <= width, "rock": margin < -width}
        for zone, cells in zones.items():
            rows |= {(case, zone, name): row for name, row in compare(strain, truth, cells, ("e1", "rotation"))}
    return pd.DataFrame.from_dict(rows, "index")
