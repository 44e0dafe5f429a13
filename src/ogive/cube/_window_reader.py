"""Reading a cube block by block: the layout of blocks, and the window of a scene that each one reads with its halo."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core._inputs.urls import is_url
from ..core._runtime.unreadable import note
from ..errors import ReadError
from . import quality
from ._io import cache_policy
from ._open import SceneStack
from ._unreadable import assert_reached, innermost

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
        return start - self.window(axis, first)[0], self.window(axis, last)[1] - stop


class Windows:
    """Reader of windows of a lazily indexed or in-memory cube, filled with "no data" beyond its edges."""

    def __init__(self, image: xr.Variable, mask: xr.Variable) -> None:
        self.image, self.mask = image, mask

    def __call__(self, scene: int, y: Span, x: Span) -> Window:
        """Read a window of the scene at this position in the cube's time."""
        inside = self._clip(y, x)
        padding = [(part.start - start, stop - part.stop) for part, (start, stop) in zip(inside, (y, x), strict=True)]
        image = np.asarray(self.image[(scene, ..., *inside)].values, np.float32)
        mask = np.asarray(self.mask[(scene, *inside)].values, np.uint8)
        # The caller may write into its window, so a cube in memory is copied.
        if np.any(padding) or not isinstance(innermost(self.image), SceneStack):
            image = np.pad(image, [(0, 0)] * (image.ndim - 2) + padding, constant_values=np.nan)
            mask = np.pad(mask, padding, constant_values=quality.NO_DATA)
        return np.ascontiguousarray(image), np.ascontiguousarray(mask)

    def is_remote(self) -> bool:
        """Return True if any scene is read over the network."""
        stack = innermost(self.image)
        return isinstance(stack, SceneStack) and any(is_url(scene.bands[0].asset.href) for scene in stack.scenes)

    def ahead(self, scenes: Iterable[int], y: Span, x: Span) -> None:
        """Have other threads prefetch the region around a window, scene after scene, where that saves waiting."""
        inside = self._clip(y, x)
        for scene in scenes:
            for variable in (self.image, self.mask):
                _ = variable[(scene, ..., *inside)].values

    def _clip(self, y: Span, x: Span) -> tuple[slice, slice]:
        height, width = self.image.shape[-2:]
        return slice(max(0, y[0]), min(height, y[1])), slice(max(0, x[0]), min(width, x[1]))


def begin_reading(source: Any, scenes: Iterable[int], blocks: Blocks, y: int, x: int) -> None:
    """Have other threads prefetch the region of tile (y, x) from scenes on the network."""
    _, policy = cache_policy.kept()
    if isinstance(source, Windows) and policy.most and source.is_remote():
        ys, xs = blocks.window(0, y), blocks.window(1, x)
        (up, down), (left, right) = _region_margins(blocks, y, x)
        # A region is identified by its corner. Windows end with the image, so the margins must, too.
        with cache_policy.around(((min(up, max(ys[0], 0)), down), (min(left, max(xs[0], 0)), right)), ahead=True):
            source.ahead(scenes, ys, xs)


def read_window(
    source: Callable[..., Window], scene: int, blocks: Blocks, y: int, x: int, unreadable: str = "fail"
) -> Window | None:
    """Read a scene's window of tile (y, x), through the cache of its region.

    With `unreadable="flag"`, a scene that can never be read gives None and is recorded for the block's ledger row.
    """
    # Without other batches, only the neighbours need any of these pixels again: those under the halos of both.
    shared = 2 * blocks.halo if len(blocks.chunks[0]) == 1 else None
    with cache_policy.around(_region_margins(blocks, y, x), shared=shared):
        try:
            return source(scene, blocks.window(0, y), blocks.window(1, x))
        except ReadError as error:
            if unreadable == "fail" or not error.permanent:
                raise
            if isinstance(source, Windows):
                assert_reached(source.image, error)
            note(error)
            return None


def read_bytes(bands: int) -> int:
    """Return the bytes of a decoded pixel: float32 of each band, and uint8 of the mask."""
    return 4 * bands + 1


def _region_margins(blocks: Blocks, y: int, x: int) -> cache_policy.Margins:
    _, policy = cache_policy.kept()
    return blocks.beyond(0, y, policy.side), blocks.beyond(1, x, policy.side)
