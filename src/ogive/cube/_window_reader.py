"""Reading a cube block by block: the layout of blocks, and the window of a scene that each one reads with its halo."""

import operator
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from xarray.core.indexing import LazilyIndexedArray, OuterIndexer

from ..core._inputs.urls import is_url
from ..core._runtime.cores import MIN_PAIRS
from ..core._runtime.unreadable import record_unreadable
from ..core._tokenize.bytecode import object_state
from ..errors import ReadError
from . import quality
from ._io import cache_policy
from ._io.cache_policy import Margins, Need
from ._io.rasters import OwnFile
from ._stack import Scene, SceneStack, prefetch
from ._subset import restrict_scenes
from ._unreadable import assert_archive_reachable, unwrap_lazy

Span = tuple[int, int]
"""First and last pixel (exclusive) along an axis."""
Window = tuple[NDArray[np.float32], NDArray[np.uint8]]
"""Pixels and mask bits of a part of one scene."""


@dataclass(frozen=True)
class Blocks:
    """The layout of blocks in an output of (layers, ny, nx) cells.

    Parameters
    ----------
    cells : (int, int)
        Output cells ny, nx.
    pairs : int
        Layers of the output: pairs, stacks of pairs, or scenes.
    tile : int
        Cells along a block's side.
    batch : int
        Layers in a block.
    step : int
        Pixels along a cell's side.
    halo : int
        Pixels that a block reads beyond its cells, on each side.
    offset : int
        Layers that the first batch lacks, because a store holds them already.
    bands : int
        Bands of the images.
    """

    cells: tuple[int, int]
    pairs: int
    tile: int
    batch: int
    step: int
    halo: int
    offset: int = 0
    bands: int = 1

    @property
    def chunks(self) -> tuple[tuple[int, ...], ...]:
        """Chunk sizes along (layer, y, x)."""
        first = min(self.pairs, self.batch - self.offset)
        batches, *tiles = (
            tuple(min(size, total - start) for start in range(0, total, size))
            for total, size in ((self.pairs - first, self.batch), *((cells, self.tile) for cells in self.cells))
        )
        return (first, *batches), *tiles

    @property
    def count(self) -> int:
        """Number of blocks."""
        return int(np.prod([len(sizes) for sizes in self.chunks]))

    def rows(self, b: int) -> slice:
        """Return the layers of batch b."""
        start = b * self.batch - self.offset
        return slice(max(0, start), min(self.pairs, start + self.batch))

    def window(self, axis: int, k: int) -> Span:
        """Return the pixels of tile k along an axis, halo included; they may leave the image."""
        first = k * self.tile
        last = min(self.cells[axis], first + self.tile)
        return first * self.step - self.halo, last * self.step + self.halo

    def beyond(self, axis: int, k: int, side: int) -> tuple[int, int]:
        """Count the pixels that the region of tile k has before and after its window; regions are `side` tiles long."""
        first = k // side * side
        last = min(first + side, len(self.chunks[axis + 1])) - 1
        start, stop = self.window(axis, k)
        return start - Blocks.window(self, axis, first)[0], Blocks.window(self, axis, last)[1] - stop

    def find_need(self, y: int, x: int, side: int) -> Need | None:
        """Return the test of the pixels that the region of tile (y, x) needs; None if it needs all."""
        return None


class Windows:
    """Reader of windows of a lazily indexed or in-memory cube, filled with "no data" beyond its edges."""

    def __init__(self, image: xr.Variable, mask: xr.Variable) -> None:
        self.image = image
        self.mask = mask

    def __call__(self, scene: int, y: Span, x: Span) -> Window:
        """Read a window of the scene at this position in the cube's time."""
        inside = self._clip(y, x)
        padding = [(part.start - start, stop - part.stop) for part, (start, stop) in zip(inside, (y, x), strict=True)]
        image = np.asarray(self.image[(scene, ..., *inside)].values, np.float32)
        mask = np.asarray(self.mask[(scene, *inside)].values, np.uint8)
        # The caller may write into its window, so a cube in memory is copied.
        if np.any(padding) or not isinstance(unwrap_lazy(self.image), SceneStack):
            image = np.pad(image, [(0, 0)] * (image.ndim - 2) + padding, constant_values=np.nan)
            mask = np.pad(mask, padding, constant_values=quality.NO_DATA)
        return np.ascontiguousarray(image), np.ascontiguousarray(mask)

    def is_remote(self) -> bool:
        """Return True if any scene is read over the network."""
        return is_remote(self)

    def is_archived(self, scene: int) -> bool:
        """Test whether the scene at this position is read from an archive, and is not a file or array of the user."""
        scenes = _list_selected_scenes(self.image[scene : scene + 1])
        asset = scenes[0].bands[0].asset if scenes else None
        return asset is not None and not isinstance(asset, OwnFile) and is_url(asset.href)

    def ahead(
        self,
        scenes: Iterable[int],
        y: Span,
        x: Span,
        margins: Margins = cache_policy.NO_MARGINS,
        is_needed: Need | None = None,
    ) -> None:
        """Have other threads prefetch a window and its margins, scene after scene, where that saves waiting."""
        inside = self._clip(y, x)
        for scene in scenes:
            for variable in (self.image, self.mask):
                prefetch(variable[(scene, ..., *inside)], margins, is_needed)

    def scenes(self) -> list[Scene] | None:
        """Return the scenes in the order of the cube; None unless image and mask are read from the same files."""
        image_scenes = _list_selected_scenes(self.image)
        mask_scenes = _list_selected_scenes(self.mask)
        return image_scenes if image_scenes == mask_scenes else None

    def regrid(self, grid: GeoBox) -> "Windows":
        """Return the reader of the same files on another grid; only for a cube whose `scenes` are known."""
        return Windows(_regrid(self.image, grid), _regrid(self.mask, grid))

    def _clip(self, y: Span, x: Span) -> tuple[slice, slice]:
        height, width = self.image.shape[-2:]
        return slice(max(0, y[0]), min(height, y[1])), slice(max(0, x[0]), min(width, x[1]))


def variables_of(source: Any) -> tuple[Any, ...]:
    """Return the variables of a job's source: image and mask of `Windows`, or the source itself."""
    return (source.image, source.mask) if isinstance(source, Windows) else (source,)


def stack_behind(source: Any) -> SceneStack | None:
    """Return the files that a job's source reads its images from; None if it is in memory."""
    stack = unwrap_lazy(variables_of(source)[0])
    return stack if isinstance(stack, SceneStack) else None


def is_in_memory(variable: xr.Variable) -> bool:
    """Test whether a variable holds its values, without reading them."""
    return isinstance(variable._data, np.ndarray)  # `.data` would read a lazily indexed cube


def is_remote(source: Any) -> bool:
    """Return True if a job's source reads any scene over the network."""
    stack = stack_behind(source)
    return stack is not None and any(is_url(scene.bands[0].asset.href) for scene in stack.scenes)


def restrict_to_scenes(source: Windows | xr.Variable, scenes: Collection[int]) -> Windows | xr.Variable:
    """Return a job's source in a form that is smaller to pickle, and can read only the scenes at these positions.

    Where that saves little, it is the source itself.
    """
    variables = [restrict_scenes(variable, scenes) for variable in variables_of(source)]
    if all(map(operator.is_, variables, variables_of(source))):
        return source
    return Windows(*variables) if isinstance(source, Windows) else variables[0]


def begin_reading(source: Any, scenes: Iterable[int], blocks: Blocks, y: int, x: int) -> None:
    """Have other threads prefetch the region of tile (y, x) from scenes on the network."""
    if isinstance(source, Windows) and cache_policy.current_policy().max_bytes and source.is_remote():
        ys = blocks.window(0, y)
        xs = blocks.window(1, x)
        (up, down), (left, right) = _region_margins(blocks, y, x)
        # A region is identified by its corner. Windows end with the image, so the margins must, too.
        margins = (min(up, max(ys[0], 0)), down), (min(left, max(xs[0], 0)), right)
        source.ahead(scenes, ys, xs, margins, _region_need(blocks, y, x))


def read_window(
    source: Callable[..., Window],
    scene: int,
    blocks: Blocks,
    y: int,
    x: int,
    unreadable: str = "fail",
    spans: Sequence[Span] | None = None,
) -> Window | None:
    """Read a scene's window of tile (y, x), through the cache of its region.

    With `unreadable="flag"`, a scene that can never be read gives None and is recorded for the block's ledger row.
    `spans` are the rows and columns of a window that has less of the halo beyond the image.
    """
    # Without other batches, only the neighbours need any of these pixels again: those under the halos of both.
    # But a thread that takes over some of the pairs must not download their scenes again.
    may_be_shared = blocks.pairs > 2 * MIN_PAIRS and is_remote(source)
    shared = 2 * blocks.halo if len(blocks.chunks[0]) == 1 and not may_be_shared else None
    margins = _region_margins(blocks, y, x)
    with cache_policy.region_scope(margins, shared_border_px=shared, is_needed=_region_need(blocks, y, x)):
        try:
            return source(scene, *(spans or (blocks.window(0, y), blocks.window(1, x))))
        except ReadError as error:
            if unreadable == "fail" or not error.permanent:
                raise
            if isinstance(source, Windows):
                assert_archive_reachable(source.image, error)
            record_unreadable(error)
            return None


def read_bytes(bands: int) -> int:
    """Return the bytes of a decoded pixel: float32 of each band, and uint8 of the mask."""
    return 4 * bands + 1


def _region_margins(blocks: Blocks, y: int, x: int) -> Margins:
    side = cache_policy.current_policy().region_side_blocks
    return blocks.beyond(0, y, side), blocks.beyond(1, x, side)


def _region_need(blocks: Blocks, y: int, x: int) -> Need | None:
    return blocks.find_need(y, x, cache_policy.current_policy().region_side_blocks)


def _find_selection(variable: xr.Variable) -> Any:
    """Return the lazy selection of a `SceneStack` that a variable holds; None if it is in memory."""
    lazy = object_state(variable)["_data"]  # `.data` would read the pixels
    while not isinstance(getattr(lazy, "array", None), SceneStack):
        if not hasattr(lazy, "array"):
            return None
        lazy = lazy.array
    return lazy


def _list_selected_scenes(variable: xr.Variable) -> list[Scene] | None:
    """Return the scenes along a lazily indexed variable's time; None if it is in memory."""
    if (lazy := _find_selection(variable)) is None:
        return None
    positions = np.arange(lazy.array.shape[0])[lazy.key.tuple[0]]
    return [lazy.array.scene_at(k) for k in np.atleast_1d(positions)]


def _regrid(variable: xr.Variable, grid: GeoBox) -> xr.Variable:
    """Return the scenes and bands that a lazily indexed variable selects, on another grid."""
    lazy = _find_selection(variable)
    key = OuterIndexer((*lazy.key.tuple[:-2], slice(None), slice(None)))
    return xr.Variable(variable.dims, LazilyIndexedArray(lazy.array.regrid(grid), key))
