"""Velocities with wild vectors that are known."""

from typing import Any

import numpy as np
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ogive import flags
from ogive.core import grid


def coordinates(t1: NDArray[np.datetime64], t2: NDArray[np.datetime64], box: GeoBox) -> dict[str, Any]:
    """Of a velocity of pairs between these dates, on a grid."""
    dates = {f"acquisition_date_img{k}": ("mid_date", t) for k, t in ((1, t1), (2, t2))}
    return {"mid_date": t1 + (t2 - t1) // 2, **dates, **grid.coordinates(box), "mapping": grid.mapping(box)}


def noisy_flow(shape: tuple[int, int, int] = (3, 23, 19), chip: int = 640) -> xr.Dataset:
    """Smooth flow with 5 % wild vectors and 20 % holes; cells of 80 m."""
    rng = np.random.default_rng(5)
    y, x = np.mgrid[: shape[1], : shape[2]]
    smooth = 300 + 3.0 * x + 2.0 * y
    vx = smooth + rng.normal(0, 2, shape)
    vy = 0.5 * smooth + rng.normal(0, 2, shape)
    wild = rng.random(shape) < 0.05
    vx = np.where(wild, rng.uniform(-2000, 2000, shape), vx)
    hole = rng.random(shape) < 0.2
    vx, vy = (np.where(hole, np.nan, a).astype(np.float32) for a in (vx, vy))
    box = GeoBox(shape[1:], Affine(80, 0, 600000, 0, -80, 5000000), "EPSG:32632")
    t1 = np.datetime64("2020-01-01", "ns") + np.zeros(shape[0], "m8[ns]")
    t2 = t1 + np.array([16, 32, 64][: shape[0]]) * np.timedelta64(1, "D")
    dims = ("mid_date", "y", "x")
    return xr.Dataset(
        {
            "vx": (dims, vx, {"units": "meter/year"}),
            "vy": (dims, vy, {"units": "meter/year"}),
            "v": (dims, np.hypot(vx, vy), {"units": "meter/year"}),
            "corr": (dims, rng.random(shape).astype(np.float32)),
            "vx_error_px": (dims, np.where(hole, np.nan, 0.05).astype(np.float32), {"units": "meter/year"}),
            "interp_mask": (dims, np.zeros(shape, np.uint8), {"long_name": "1 = interpolated"}),
            "chip_size_width": (dims, rng.choice([160, chip], shape).astype(np.uint16)),
            "flag": (dims, np.where(hole, flags.NO_DATA, flags.NOT_REFINED).astype(np.uint16), flags.attributes()),
            "wild": (dims, wild & ~hole),
        },
        coordinates(t1, t2, box),
    )
