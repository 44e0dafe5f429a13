"""Synthetic pairs whose errors belong to their images, stated honestly or not: the trial of a check of errors."""

from typing import NamedTuple

import numpy as np
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox
from scipy.ndimage import gaussian_filter

from ..core import grid
from .velocity_cubes import velocity_of

SHAPE = (24, 32)
ROCK_COLUMNS = 6
"""Columns of stable ground on each side of the glacier."""
NOISE = 1.0
"""Typical error of one match [m]."""


class Valley(NamedTuple):
    """Pairs of a glacier, the mask of the ice and that of the rock on both sides."""

    velocity: xr.Dataset
    ice: xr.DataArray
    rock: xr.DataArray


def make_valley(
    images: int,
    seed: int = 0,
    *,
    offset: float = 3.0,
    warp: float = 0.0,
    neighbours: int = 8,
    honest: bool = True,
) -> Valley:
    """Make pairs of images about 10 days apart, of ice that follows a bend at up to 900 m/yr and has a season.

    Parameters
    ----------
    images : int
    seed : int
    offset : float
        Error of a pair from the positions of its images, the same in all cells, 1 sigma [m].
    warp : float
        Error from a distortion of the images that is correlated over about a third of the grid, 1 sigma [m].
    neighbours : int
        Each image is paired with so many later ones.
    honest : bool
        Whether the stated errors include `offset` and `warp`, or only the noise of the matches, about 1 m.

    Examples
    --------
    >>> dict(make_valley(9).velocity.sizes)
    {'mid_date': 36, 'y': 24, 'x': 32}
    """
    rng = np.random.default_rng(seed)
    day = np.cumsum(rng.choice([5, 10, 15], images))
    first, second = np.nonzero(np.tri(images, k=neighbours, dtype=bool) & ~np.tri(images, dtype=bool))
    per_year = (grid.YEAR_DAYS / (day[second] - day[first]))[:, None, None]
    # 1. The true position of the ice in each image.
    row, column = np.indices(SHAPE)
    across = (column - (SHAPE[1] - 1) / 2) / (SHAPE[1] / 2 - ROCK_COLUMNS)
    angle = np.deg2rad(-110 + 60 * row / SHAPE[0])
    flow = 750 * np.maximum(1 - across**4, 0) * np.stack([np.cos(angle), np.sin(angle)])
    years = day / grid.YEAR_DAYS
    position = (years + 0.2 / (2 * np.pi) * np.sin(2 * np.pi * years))[:, None, None, None] * flow
    # 2. Errors of the images, then of the matches.
    field = gaussian_filter(rng.standard_normal(position.shape), (0, 0, 4, 4), mode="wrap")
    field *= 2 * np.sqrt(np.pi) * 4
    position += (offset * rng.standard_normal((images, 2, 1, 1)) + warp * field) / np.sqrt(2)
    noise = NOISE * np.exp(0.3 * rng.standard_normal((first.size, *SHAPE)))
    moved = position[second] - position[first] + noise[:, None] * rng.standard_normal((first.size, 2, *SHAPE))
    moved = np.where(rng.random((first.size, 1, *SHAPE)) < 0.05, np.nan, moved)
    common = np.hypot(offset, warp) if honest else 0.0
    values = {}
    for k, name in enumerate(("vx", "vy")):
        values[name] = moved[:, k] * per_year
        values[f"{name}_error_px"] = np.hypot(noise, common) * per_year
        values[f"{name}_error"] = np.hypot(NOISE, common) * per_year.ravel()
        values[f"{name}_registration_error"] = common * per_year.ravel()
    dates = np.datetime64("2021-03-01T10:00", "ns") + day.astype("m8[D]")
    geobox = GeoBox(SHAPE, Affine(120, 0, 500_000, 0, -120, 5_100_000), "EPSG:32632")
    about = {"date_dt": (day[second] - day[first]).astype(np.float32), "pair_id": np.arange(first.size)}
    arrays = {name: array.astype(np.float32) for name, array in values.items()}
    velocity = velocity_of(geobox, dates[first], dates[second], arrays, about)
    ice = xr.DataArray(np.abs(across) < 1, {name: velocity[name] for name in ("y", "x", "mapping")}, ("y", "x"))
    return Valley(velocity, ice, ~ice)
