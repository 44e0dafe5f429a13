"""The files that `support.readers_cf` reads."""

from pathlib import Path

import numpy as np

import ogive as og
from ogive import flags
from ogive.core._attrs import ATTRIBUTES
from ogive.testing.velocity_cubes import velocity_cube


def write(folder: Path) -> None:
    """A velocity and a series of it as stores and as netCDF, and their values as plain arrays."""
    velocity = velocity_cube("100")[0].drop_vars("outlier").isel(y=slice(0, 4), x=slice(0, 5))
    velocity["flag"][3, 1, 2] |= np.uint16(flags.FLAT)
    velocity["interp_mask"] = velocity["flag"].astype(np.uint8) * np.uint8(0)
    velocity["interp_mask"].attrs = ATTRIBUTES["interp_mask"]
    velocity = og.filters.speed_limit(velocity, 1000)
    series = og.invert(velocity, every="60D")
    for kind, dataset in (("velocity", velocity), ("series", series)):
        og.write(dataset.chunk(), folder / f"{kind}.zarr", progress=False)
        og.export.to_netcdf(og.open_velocity(folder / f"{kind}.zarr"), folder / f"{kind}.nc")
        time = dataset["mid_date" if kind == "velocity" else "time"].values
        np.savez(folder / f"{kind}.npz", time=time, vx=dataset["vx"], flag=dataset["flag"])
