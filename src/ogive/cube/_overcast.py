"""Overcast scenes among the user's images without a cloud mask, found by comparing previews.

That a scene resembles no other proves nothing: its ice may be fast, its snow smooth, or its partners elsewhere. So it
is overcast only if an earlier and a later scene also resemble each other where it has data. The ground has then kept a
pattern across its date, and the scene does not show that pattern.
"""

import math
from collections.abc import Iterable, Sequence
from datetime import timedelta
from itertools import product

import numpy as np
import pystac
import xarray as xr
from numpy.typing import NDArray
from scipy import fft, ndimage

from ..core import grid as grids
from ..core._runtime.progress import begin_step, count_parts
from ..core._runtime.words import format_count
from ..errors import ReadError
from ..scenes import sensors
from ..scenes._acquisitions import OVERPASS
from ..scenes._assets import is_own
from ._io.loaders import OdcReader
from ._open import BandChoice, open_cube
from ._previews import map_previews
from ._window_reader import is_remote

Texture = NDArray[np.float16]
"""(y, x): the sign of a preview's curvature, which is the same at any contrast; NaN without data."""

_PREVIEW_SIDE_PX = 128
"""A preview has at most the pixels of a square with this side, so that 1,500 of them take 50 MB."""
_MAX_REDUCTION = 16
"""Areas that need coarser previews are not screened: a whole glacier could lie in a gap that these do not show."""
_CHANCE_PEAK = 6.0
"""The correlation peak up to which two previews have nothing in common [standard deviations]. Twenty overcast
Sentinel-2 scenes reached 5.1 at most, and two that show a quarter of their ground 13 and 17."""
_SURE_PEAK = 30.0
"""The peak from which a pattern is so plain that any clear scene would show it; clear scenes of rock reach 50 to 80."""
_MAX_GAP_DAYS = 50.0
"""The longest time between the earlier and the later scene. It spans two overcast passes of Landsat, but no season."""
_OVERPASS_DAYS = OVERPASS / timedelta(days=1)
_MAX_TILES = 4
"""The most tiles that overlap. The two numbers below apply to each."""
_NEIGHBOURS = 32
"""The number of others with which a scene is compared, the nearest in time."""
_CLEAR_NEIGHBOURS = 3
"""The number of earlier scenes, and of later ones, in which the pattern that a scene lacks is sought."""


def find_overcast(items: Iterable[pystac.Item], cube: xr.Dataset, band: BandChoice) -> list[str]:
    """Return the ids of a cube's overcast scenes, among the user's own optical ones without a cloud mask.

    The scenes of each sensor are compared with each other. All their pixels in the area are read, because the sparse
    samples of `usable_share` miss the pattern of a misregistered scene. That is why archives are not screened.
    """
    full = grids.geobox_of(cube)
    factor = math.ceil(math.sqrt(full.height * full.width) / _PREVIEW_SIDE_PX)
    rows, columns = full.height // factor, full.width // factor
    ids = set(cube["scene_id"].values)
    scenes = [item for item in items if item.id in ids and _needs_screening(item)]
    if len(scenes) < 3 or factor > _MAX_REDUCTION or min(rows, columns) < 3:
        return []

    begin_step(f"looking for cloud in {format_count(len(scenes), 'scene')}")
    grid = full[: rows * factor, : columns * factor].zoom_to((rows, columns))
    previews = open_cube(scenes, band, grid=grid, resampling="average", loader=OdcReader(reduction=factor))
    if "band" in previews.dims:
        previews = previews.isel(band=0, drop=True)
    textures = _read_textures(previews["image"])
    days = (previews["time"].values - previews["time"].values[0]) / np.timedelta64(1, "D")
    is_overcast = np.zeros(len(days), np.bool_)
    for sensor in set(previews["sensor"].values):
        positions = np.flatnonzero(previews["sensor"].values == sensor)
        is_overcast[positions] = _flag_overcast([textures[k] for k in positions], days[positions])
    return [str(scene) for scene in previews["scene_id"].values[is_overcast]]


def _needs_screening(item: pystac.Item) -> bool:
    return is_own(item) and not sensors.sensor_of(item).radar and sensors.mask_asset(item) is None


def _read_textures(previews: xr.DataArray) -> list[Texture]:
    """Read the texture of each preview (time, y, x); an unreadable scene has no data."""

    def read_texture(k: int) -> Texture:
        curvature = ndimage.laplace(previews[k].values)
        return np.asarray(np.sign(curvature), np.float16)

    no_data = np.full(previews.shape[1:], np.nan, np.float16)
    outcomes = count_parts(
        map_previews(read_texture, range(len(previews)), is_remote=is_remote(previews.variable)), len(previews)
    )
    return [no_data if isinstance(outcome, ReadError) else outcome for outcome in outcomes]


def _flag_overcast(textures: Sequence[Texture], days: NDArray[np.float64]) -> NDArray[np.bool_]:
    """Return True for each overcast scene of one sensor; the scenes are in the order of their `days`."""
    overpasses = np.cumsum(np.diff(days, prepend=days[0]) > _OVERPASS_DAYS)
    n_tiles = min(int(np.bincount(overpasses).max()), _MAX_TILES)

    def resembles_another(k: int) -> bool:
        distances = np.abs(days - days[k])
        by_distance = np.argsort(distances, kind="stable")
        # A cloud resembles its own copy in another tile of the overpass.
        others = by_distance[distances[by_distance] > _OVERPASS_DAYS][: _NEIGHBOURS * n_tiles]
        return any(_measure_peak(textures[k], textures[other]) > _CHANCE_PEAK for other in others)

    shows_ground = np.array([resembles_another(k) for k in range(len(days))])
    clear = np.flatnonzero(shows_ground)

    def lacks_pattern(k: int) -> bool:
        earlier = clear[clear < k][-_CLEAR_NEIGHBOURS * n_tiles :]
        later = clear[clear > k][: _CLEAR_NEIGHBOURS * n_tiles]
        spans = [(i, j) for i, j in product(earlier, later) if _OVERPASS_DAYS < days[j] - days[i] <= _MAX_GAP_DAYS]
        has_data = np.isfinite(textures[k])
        return any(_measure_peak(textures[i] * has_data, textures[j]) > _SURE_PEAK for i, j in spans)

    is_overcast = np.array([not shows_ground[k] and lacks_pattern(k) for k in range(len(days))])

    def lies_under_cloud(k: int) -> bool:
        # Tiles that cover a part of the area resemble each other more by chance, so any tile around one decides for it.
        cloudy_tiles = np.flatnonzero(is_overcast & (overpasses == overpasses[k])).tolist()
        has_data = np.isfinite(textures[k])
        return any(np.isfinite(textures[tile][has_data]).all() for tile in cloudy_tiles)

    return np.array([lies_under_cloud(k) for k in range(len(days))])


def _measure_peak(first: Texture, second: Texture) -> float:
    """Return the highest correlation of two textures at any shift, in standard deviations of all shifts."""
    shape = [fft.next_fast_len(side, real=True) for side in first.shape]
    spectra = fft.rfft2(np.nan_to_num(np.array([first, second], np.float32)), shape)
    correlation = fft.irfft2(spectra[0] * spectra[1].conj(), shape)
    spread = correlation.std()
    return float(correlation.max() / spread) if spread else 0.0
