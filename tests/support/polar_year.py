"""Three years of a glacier that optical satellites see from April to September, and a radar every 12 days."""

from dataclasses import replace
from typing import Any

import numpy as np
import xarray as xr

from ogive.core import grid
from ogive.testing.velocity_cubes import VelocityTruth, velocity_cube, velocity_of


def in_summer(dates: Any) -> Any:
    return dates.dt.month.isin(range(4, 10)).values


def polar_year(direction: float, sigma: tuple[float, float]) -> tuple[xr.Dataset, xr.Dataset, VelocityTruth]:
    """Optical pairs, radar pairs and their truth.

    The ice flows `direction` degrees left of x. `sigma` is the radar's error along x and y [m]; 5 % of its vectors are
    chance matches, and in June to August melt takes half of them.
    """
    optical, truth = velocity_cube("500")
    turned = (optical["vx"] + 1j * optical["vy"]) * np.exp(1j * (np.radians(direction) - truth.direction))
    optical = optical.assign(vx=turned.real, vy=turned.imag)
    truth = replace(truth, direction=np.full_like(truth.direction, np.radians(direction)))
    lit = in_summer(optical["acquisition_date_img1"]) & in_summer(optical["acquisition_date_img2"])
    optical = optical.isel(mid_date=lit & (optical["date_dt"].values < 180))

    rng = np.random.default_rng(1)
    first = np.datetime64("2016-12-28T06", "ns") + np.arange(0, 1100, 12).astype("m8[D]")
    second = first + np.timedelta64(12, "D")
    vectors, errors = np.array(truth.velocity(first, second)), np.array(sigma) * 365 / 12
    vectors += errors[:, None, None, None] * rng.standard_normal(vectors.shape)
    vectors += (rng.random(vectors.shape[1:]) < 0.05) * rng.uniform(-1500, 1500, vectors.shape)
    melting = xr.DataArray(first).dt.month.isin([6, 7, 8]).values[:, None, None]
    vectors[:, melting & (rng.random(vectors.shape[1:]) < 0.5)] = np.nan
    values = {"vx": vectors[0], "vy": vectors[1]}
    values |= {name: np.full(len(first), error) for name, error in zip(("vx_error", "vy_error"), errors, strict=True)}
    codes = {f"satellite_img{k}": np.full(len(first), "1A") for k in (1, 2)}
    return optical, velocity_of(grid.geobox_of(optical), first, second, values, codes), truth
