"""Matches of a glacier between rock, or of ice alone, in misplaced scenes; flows are in px/day, east + i north."""

import json
from typing import Any

import numpy as np
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage

from .velocities import coordinates

SHAPE = (60, 80)
ROW, COLUMN = np.indices(SHAPE)
GLACIER = abs(ROW - 30) < 12
BAY = COLUMN >= 32
VALLEY = np.where(GLACIER, 0.3 * (1 - ((ROW - 30) / 12) ** 4) * (0.6 + COLUMN / 200), 0j)
"""A glacier that flows east between two banks of rock."""


def matches(
    flow: NDArray[Any],
    places: Any = (0, 0.3 - 0.2j),
    *,
    pixel: float = 10.0,
    mission: str = "S",
    noise: float = 0.05,
    seed: int = 0,
) -> xr.Dataset:
    """Pairs of scenes ten days apart, each with its next three; scenes are misplaced by `places` [px].

    Mission "S" is Sentinel-2, "X" an image of one's own.
    """
    rng, places = np.random.default_rng(seed), np.asarray(places, complex)
    first, second = np.array([(i, j) for i in range(len(places)) for j in range(i + 1, min(i + 4, len(places)))]).T
    days = 10.0 * (second - first)
    # Chips overlap, so neighbours share their noise.
    errors = ndimage.uniform_filter(rng.standard_normal((2, len(days), *flow.shape)), (1, 1, 3, 3)) * 3 * noise
    moved = flow * days[:, None, None] + (places[second] - places[first])[:, None, None] + errors[0] + 1j * errors[1]
    rate = np.where(rng.random(moved.shape) < 0.05, np.nan, moved) * (pixel * 365 / days)[:, None, None]
    box = GeoBox(flow.shape, Affine(8 * pixel, 0, 500000, 0, -8 * pixel, 7000000), "EPSG:32632")
    t1, t2 = (np.datetime64("2020-05-01", "ns") + k * np.timedelta64(10, "D") for k in (first, second))
    maps = {"vx": rate.real, "vy": np.where(np.isnan(rate), np.nan, rate.imag), "v": abs(rate)}
    data: dict[str, Any] = {
        n: (("mid_date", "y", "x"), a.astype("f4"), {"units": "meter/year"}) for n, a in maps.items()
    }
    data["flag"] = (("mid_date", "y", "x"), 2 * np.isnan(rate).astype(np.uint16))
    data |= {f"{name}_error": ("mid_date", (0.2 * pixel * 365 / days).astype("f4")) for name in ("vx", "vy")}
    labels = {"date_dt": days.astype("f4"), "image_id1": first.astype(str), "image_id2": second.astype(str)}
    for k in (1, 2):
        codes = {"mission": mission, "satellite": "2A" if mission == "S" else "X", "sensor": "MSI"}
        labels |= {f"{name}_img{k}": np.full(len(days), code) for name, code in codes.items()}
    origin = {"kernel": {"name": "ncc"}, "cube": {"pixel_size": pixel}}
    coords = coordinates(t1, t2, box) | {name: ("mid_date", values) for name, values in labels.items()}
    return xr.Dataset(data, coords, {"kind": "velocity", "provenance": json.dumps(origin)})


def stuck_matches(flow: NDArray[Any], is_stuck: NDArray[np.bool_], places: Any) -> xr.Dataset:
    """The `matches` of ice on which, in some cells, all but the shortest pairs follow relief that stays in place."""
    right = matches(flow, places)
    return right.where(right["date_dt"] < 15, matches(np.where(is_stuck, 0, flow), places))


def scatter(scenes: int, size: float = 0.3, seed: int = 1) -> NDArray[np.complex128]:
    """Random places of scenes [px]."""
    places = np.random.default_rng(seed).standard_normal((2, scenes))
    return np.asarray(size * (places[0] + 1j * places[1]), np.complex128)


def mask_of(velocity: xr.Dataset, where: NDArray[np.bool_]) -> xr.DataArray:
    """A mask on its grid."""
    return xr.DataArray(where, {"y": velocity["y"], "x": velocity["x"]}, ("y", "x"))


def shifts(corrected: xr.Dataset, pixel: float = 10.0) -> NDArray[np.complex128]:
    """What was subtracted from each pair [px]."""
    rate = corrected["vx_stable_shift"].values + 1j * corrected["vy_stable_shift"].values
    return np.asarray(rate * corrected["date_dt"].values / 365 / pixel)
