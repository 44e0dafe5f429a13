"""`SceneStack`: the lazy array behind the variables of a cube, which reads a window when it is indexed."""

from collections.abc import Sequence
from copy import copy
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from xarray.backends.common import BackendArray
from xarray.core import indexing

from ..core._affine import compose_affine
from ..core._tokenize.bytecode import object_state
from ..scenes._remote.signing import Sign
from . import quality
from ._io import cache_policy
from ._io.assets import Asset, Reader
from ._io.decode import apply_scale, read_decoded
from ._io.prefetch import prefetch_assets
from ._io.rasters import OwnFile, adapt_to_grid
from ._zones import shift_hemisphere

Key = tuple[int | slice | NDArray[np.int64], ...]
"""An outer index with one entry for each axis; an integer drops its axis."""


@dataclass(frozen=True)
class Band:
    """The file of a band, and its scaling: value = scale * DN + offset. In satellite products DN 0 is no data."""

    asset: Asset
    scale: float
    offset: float


@dataclass(frozen=True)
class Scene:
    """The files that are read of one scene, the name of its mask's decoder, and the signer of its addresses."""

    bands: tuple[Band, ...]
    mask: Asset | None
    decoder: str
    sign: Sign | None

    def __ogive_identity__(self) -> tuple[Any, ...]:
        """Return the names of the scene's files, without their URLs: these may be signed, and change daily."""
        bands = [(b.asset.scene, b.asset.url.rsplit("/", 1)[-1], b.scale, b.offset) for b in self.bands]
        return bands, self.mask and self.mask.url.rsplit("/", 1)[-1], self.decoder


def adapt_scenes(scenes: Sequence[Scene], grid: GeoBox) -> tuple[tuple[Scene, ...], list[bool]]:
    """Return the scenes to read for a grid, and for each whether it is resampled."""
    adapted = []
    resampled = []
    for scene in scenes:
        own = _in_system_of(scene, grid)
        images = [adapt_to_grid(band.asset, own) for band in scene.bands]
        bands = tuple(replace(band, asset=image) for band, (image, _) in zip(scene.bands, images, strict=True))
        mask = None if scene.mask is None else adapt_to_grid(scene.mask, own)[0]
        adapted.append(replace(scene, bands=bands, mask=mask))
        resampled.append(any(is_resampled for _, is_resampled in images))
    return tuple(adapted), resampled


def _in_system_of(scene: Scene, window: GeoBox) -> GeoBox:
    """Name a window as the files of a scene do, so that the other half of its UTM zone is copied and not resampled."""
    return shift_hemisphere(window, scene.bands[0].asset.geobox.crs)


class _Selection(NamedTuple):
    """The positions that a key selects along each axis of a stack, and the shape of the result."""

    times: NDArray[np.int64]
    bands: NDArray[np.int64]
    rows: NDArray[np.int64]
    columns: NDArray[np.int64]
    shape: tuple[int, ...]


class SceneStack(BackendArray):
    """A (time, y, x) or (time, band, y, x) array that reads exactly the window that is indexed.

    Parameters
    ----------
    scenes : tuple of Scene
    geobox : GeoBox
        The cube's grid.
    kind : {"image", "mask"}
        float32 values with NaN, or uint8 mask bits, which have no bands.
    """

    def __init__(self, scenes: tuple[Scene, ...], geobox: GeoBox, kind: str, reader: Reader, resampling: str) -> None:
        self.scenes = scenes
        self.geobox = geobox
        self.kind = kind
        self.reader = reader
        self.resampling = resampling
        bands = len(scenes[0].bands) if kind == "image" else 1
        self.shape = (len(scenes), *((bands,) if bands > 1 else ()), *geobox.shape)
        self.dtype = np.dtype(np.float32 if kind == "image" else np.uint8)

    def scene_at(self, time: int) -> Scene:
        """Return the scene at a position along time."""
        return self.scenes[time]

    def __getitem__(self, key: indexing.ExplicitIndexer) -> Any:
        """Read the pixels that xarray's indexer selects."""
        return indexing.explicit_indexing_adapter(key, self.shape, indexing.IndexingSupport.OUTER, self._read)

    def __ogive_identity__(self) -> tuple[Any, ...]:
        """Return what determines the pixels; all readers give the same."""
        return self.scenes, self.kind, self.resampling, self.geobox

    def prefetch(self, key: Key) -> None:
        """Start background reads of the region around the pixels that a key selects."""
        selection = self._select(key)
        if 0 in selection.shape:
            return
        bounds = self._bounding_window(selection)
        for scene in (self.scenes[time] for time in selection.times):
            window = _in_system_of(scene, bounds)
            if self.kind == "image":
                assets = [scene.bands[band].asset for band in selection.bands]
                prefetch_assets(assets, window, self.resampling, scene.sign)
            elif scene.mask is not None:
                prefetch_assets([scene.mask], window, "nearest", scene.sign)

    def regrid(self, geobox: GeoBox) -> "SceneStack":
        """Return the same scenes on another grid."""
        stack = copy(self)
        stack.scenes = adapt_scenes(self.scenes, geobox)[0]
        stack.geobox = geobox
        stack.shape = (*self.shape[:-2], *geobox.shape)
        return stack

    def _select(self, key: Key) -> _Selection:
        axes = [np.arange(n)[k] for k, n in zip(key, self.shape, strict=True)]
        times, *band_axis, rows, columns = (np.atleast_1d(axis) for axis in axes)
        shape = tuple(n for axis in axes for n in axis.shape)
        return _Selection(times, band_axis[0] if band_axis else np.array([0]), rows, columns, shape)

    def _bounding_window(self, selection: _Selection) -> GeoBox:
        y = int(selection.rows.min())
        x = int(selection.columns.min())
        corner = compose_affine(
            self.geobox.affine, Affine.translation(x, y)
        )  # several times faster than slicing the grid
        shape = int(selection.rows.max()) + 1 - y, int(selection.columns.max()) + 1 - x
        return GeoBox(shape, corner, self.geobox.crs)

    def _read(self, key: Key) -> NDArray[Any]:
        times, bands, rows, columns, shape = selection = self._select(key)
        if 0 in shape:
            return np.empty(shape, self.dtype)
        window = self._bounding_window(selection)
        # The usual request is a full window of one scene, where a copy would take as long as the read.
        is_full = window.shape == (rows.size, columns.size)
        if is_full and times.size == bands.size == 1:
            return self.read_window(self.scenes[times[0]], bands[0], window).reshape(shape)
        out = np.empty((times.size, bands.size, rows.size, columns.size), self.dtype)
        for k, time in enumerate(times):
            for m, band in enumerate(bands):
                values = self.read_window(self.scenes[time], band, window)
                out[k, m] = values if is_full else values[np.ix_(rows - rows.min(), columns - columns.min())]
        return out.reshape(shape)

    def read_window(self, scene: Scene, band_index: int, window: GeoBox) -> NDArray[Any]:
        """Read and decode one band of a scene, or its mask, on any window."""
        window = _in_system_of(scene, window)
        if self.kind == "mask":
            if scene.mask is None:
                return np.zeros(window.shape, np.uint8)
            to_bits = partial(quality.decode, scene.decoder)
            return read_decoded(to_bits, self.reader, scene.mask, window, "nearest", scene.sign)
        band = scene.bands[band_index]
        # 0 is no data in every optical product, also in files without a nodata tag.
        is_product = not isinstance(band.asset, OwnFile)
        scale = partial(apply_scale, scale=band.scale, offset=band.offset, blank_zeros=is_product)
        return read_decoded(scale, self.reader, band.asset, window, self.resampling, scene.sign)


def prefetch(
    window: xr.Variable,
    margins: cache_policy.Margins = cache_policy.NO_MARGINS,
    is_needed: cache_policy.Need | None = None,
) -> None:
    """Start background reads of a lazy window of a cube and of the region around it, and return at once.

    Nothing happens for arrays in memory, for local files, or while the tile cache is off.

    Parameters
    ----------
    window : xr.Variable
        A cube's variable, indexed but not read: `image[scene, ..., rows, columns]`.
    margins : pairs of int
        Extent of the region beyond the window [px].
    is_needed : callable, optional
        As in `TileCachePolicy`.
    """
    lazy = object_state(window)["_data"]  # `.data` would read the pixels
    while hasattr(lazy, "array"):
        if isinstance(lazy, indexing.LazilyIndexedArray) and isinstance(lazy.array, SceneStack):
            with cache_policy.region_scope(margins, is_needed=is_needed):
                lazy.array.prefetch(lazy.key.tuple)
        lazy = lazy.array
