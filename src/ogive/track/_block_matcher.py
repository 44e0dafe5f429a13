"""The work within one block of `track`: read each scene's window once, prepare it once, and match every layer.

A layer is one pair, or one stack of pairs. With `where=`, a block first shrinks to the bounding box of its wanted
cells. Its layers are then grouped by the pixel size on which they are matched (`_own_pixels.py`), and each group is
matched layer by layer; on a GPU all at once (`_on_card.py`).
"""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from .. import flags
from ..core._runtime.allocator import retain_freed_memory
from ..core._runtime.cores import share_pairs
from ..cube._window_reader import Blocks, Span, Window, Windows, begin_reading, read_window
from ..kernels import Kernel, KernelBase, Multipass
from ..kernels._contract import Displacements
from ..kernels._multipass.deform import dilate
from ..kernels._strips.bends import SEARCH_PX as BEND_SEARCH_PX
from ..kernels._strips.texture import Outline, add_texture
from ._coarse import Relief
from ._ice import IceMask
from ._image_faults import WindowCheck
from ._matching import (
    Extent,
    Guide,
    Measured,
    Prior,
    clear_cells,
    drop_measured_cells,
    find_extent,
    find_last_uses,
    match,
    outputs,
    restrict,
)
from ._on_card import match_at_once, matches_at_once
from ._own_pixels import OwnPixels
from ._tile_reader import TileReader, measure_margin
from ._wanted import WantedCells

_MEMORY_HOLD_S = 1.0
"""Time for which freed memory is kept for the next block; its release lets a worker resume that Dask has paused."""


class _Tile(NamedTuple):
    """The cells that a block matches, and the pixels that Dask has brought for them."""

    blocks: Blocks
    """The layout of all blocks; a `Crop` if only a part of this tile is matched."""
    y: int
    """Row of the tile in the layout."""
    x: int
    """Column of the tile in the layout."""
    pixels: Sequence[Mapping[int, NDArray[Any]]] = ()
    """Images and masks by the position of their scene, with the halo and a margin, if they come through Dask."""
    wanted: NDArray[np.bool_] | None = None
    """The cells whose results are used; None for all."""

    @property
    def spans(self) -> tuple[Span, Span]:
        """The rows and columns of the cells, counted in the whole output."""
        halo = self.blocks.halo
        step = self.blocks.step
        top, bottom = self.blocks.window(0, self.y)
        left, right = self.blocks.window(1, self.x)
        rows = (top + halo) // step, (bottom - halo) // step
        columns = (left + halo) // step, (right - halo) // step
        return rows, columns

    @property
    def shape(self) -> tuple[int, int]:
        """The number of rows and columns of cells."""
        (top, bottom), (left, right) = self.spans
        return bottom - top, right - left

    def find_edge_cells(self, distance: int) -> NDArray[np.bool_]:
        """Mark the cells within `distance` pixels of the image's edge, which their chip or search may cross."""
        step = self.blocks.step
        near_edge = []
        for span, n_cells in zip(self.spans, self.blocks.cells, strict=True):
            first_pixels = np.arange(*span) * step
            near_edge.append((first_pixels < distance) | (first_pixels + step + distance > n_cells * step))
        rows, columns = near_edge
        return rows[:, None] | columns[None, :]


@dataclass(frozen=True, kw_only=True, eq=False)
class BlockMatcher:
    """A function that matches all pairs of one block.

    Parameters
    ----------
    source : Windows or None
        The reader of the cube; None if the cube is in Dask chunks.
    kernel, blocks, prior, unreadable, ranges, wanted, ice, own_pixels, relief
        As in `map_overlapping`.
    times : array of datetime64, optional
        The times of the cube's scenes, by which a repeated image is known.
    is_trial : bool
        Refuse no image.
    """

    source: Windows | None
    kernel: Kernel
    blocks: Blocks
    prior: Prior | None
    unreadable: str
    ranges: NDArray[np.int64] | None = None
    wanted: WantedCells | None = None
    ice: IceMask | None = None
    own_pixels: Mapping[int, OwnPixels] | None = None
    times: NDArray[np.datetime64] | None = None
    is_trial: bool = False
    relief: Relief | None = None

    def __call__(self, *inputs: Any) -> Displacements:
        """Match a block, and return the kernel's outputs, each (layers, ny, nx).

        The inputs are the scenes of each layer (`groups`), and the block's index along batch, y and x as three arrays
        of one element. Without a `source`, the windows of image and mask follow.
        """
        groups, batch, y, x, *pixels = inputs
        layers = self.blocks.rows(int(batch[0])).start + np.arange(len(groups))
        tile = _Tile(self.blocks, int(y[0]), int(x[0]), pixels)
        reuses_memory = getattr(self.kernel, "reuses_memory", False)
        with retain_freed_memory(_MEMORY_HOLD_S) if reuses_memory else nullcontext():
            if self.wanted is None:
                return self._match_by_pixel_size(groups, layers, tile)
            return self._match_wanted_cells(groups, layers, tile, self.wanted)

    def list_scenes(self, groups: Iterable[NDArray[np.int64]]) -> list[int]:
        """Return the positions of the scenes that some layers need, in the order in which they are read."""
        scenes = list(find_last_uses(groups))
        others = [] if self.relief is None else [other for scene in scenes for other in self.relief.list_others(scene)]
        return list(dict.fromkeys([*sorted(others), *scenes]))

    def _match_wanted_cells(
        self, groups: NDArray[np.object_], layers: NDArray[np.int64], tile: _Tile, wanted: WantedCells
    ) -> Displacements:
        """Match the bounding box of a tile's wanted cells, and flag the others. Without any, nothing is read."""
        result = self._allocate_outputs(len(groups), tile)
        clear_cells(result, slice(None), flags.NOT_COMPUTED)
        if (tile.y, tile.x) not in wanted:
            return result
        blocks = tile.blocks
        crop = wanted.crop(blocks, tile.y, tile.x)
        rows = _count_from(crop.spans[0], tile.y * blocks.tile)
        columns = _count_from(crop.spans[1], tile.x * blocks.tile)
        margin = measure_margin(self.relief)
        part = (..., _find_pixels(rows, blocks, margin), _find_pixels(columns, blocks, margin))
        pixels = [{scene: windows[scene][part] for scene in self.list_scenes(groups)} for windows in tile.pixels]
        is_wanted = wanted.cells(tile.y, tile.x)
        matched = self._match_by_pixel_size(groups, layers, _Tile(crop, tile.y, tile.x, pixels, is_wanted))
        for name, values in result.items():
            np.copyto(values[:, rows, columns], matched[name], where=is_wanted)
        return result

    def _match_by_pixel_size(
        self, groups: NDArray[np.object_], layers: NDArray[np.int64], tile: _Tile
    ) -> Displacements:
        """Match each layer on the pixels of the cube, or on the coarser pixels of its scenes."""
        if not self.own_pixels or self.source is None:
            return self._match_layers(groups, layers, tile)
        result = self._allocate_outputs(len(groups), tile)
        layer_pixels = [self.own_pixels.get(int(layer)) for layer in layers]
        for coarse in dict.fromkeys(layer_pixels):
            rows = np.flatnonzero([pixels is coarse for pixels in layer_pixels])
            if coarse is None:
                matched = self._match_layers(groups[rows], layers[rows], tile)
            else:
                positions = coarse.locate(tile.spans, tile.blocks.step)
                coarse_tile = _Tile(coarse.crop(positions, tile.blocks.bands), y=0, x=0)
                source = self.source.regrid(coarse.grid)
                matcher = replace(self, source=source, kernel=coarse.kernel, ice=coarse.ice)
                matched = matcher._match_layers(groups[rows], layers[rows], coarse_tile)
                matched = coarse.sample(matched, positions)
            for name, values in result.items():
                values[rows] = matched[name]
        return result

    def _match_layers(self, groups: NDArray[np.object_], layers: NDArray[np.int64], tile: _Tile) -> Displacements:
        """Match some layers (pairs or stacks) within one tile, on the pixels that `source` reads.

        `groups` holds the scenes of each layer, and `layers` the position of each layer in the job.
        """
        blocks = tile.blocks
        last_use = find_last_uses(groups)
        result = self._allocate_outputs(len(groups), tile)
        edge_distance = _get_kernel_method(self.kernel, "edge_distance")
        near_edge = tile.find_edge_cells(edge_distance())
        begin_reading(self.source, self.list_scenes(groups), blocks, tile.y, tile.x)
        extent = find_extent(self.kernel, blocks, tile.y, tile.x)
        outline = self._read_outline(tile, extent)
        wanted_with_halo = None
        if tile.wanted is not None and self.wanted is not None:
            halo_cells = blocks.halo // blocks.step
            wanted_with_halo = extent.crop(self.wanted.cells(tile.y, tile.x, halo_cells), blocks.step)
        check = WindowCheck(self.times, self.source)

        def read(scene: int, spans: Sequence[Span]) -> Window | None:
            assert self.source is not None
            return read_window(self.source, scene, blocks, tile.y, tile.x, self.unreadable, spans)

        reader = TileReader(
            self.source, read, tile.pixels, extent, self.relief, self.ice, None if self.is_trial else check
        )
        reader.read_relief(last_use)

        def match_some_layers(positions: Iterator[int]) -> None:
            """Fill these layers of `result`. Each thread that calls it has its own prepared scenes."""
            prepared: dict[int, Any] = {}
            measured: Measured = {}
            for k in positions:
                scenes = list(dict.fromkeys(groups[k].ravel().tolist()))
                # 1. Read and prepare the scenes that no earlier layer has used.
                for scene in scenes:
                    if scene not in prepared:
                        prepared[scene] = self._prepare(reader(scene), extent, outline, wanted_with_halo)
                # 2. Match the pair, or the stack of pairs.
                layer = {name: values[k] for name, values in result.items()}
                guide = self._find_guide(int(layers[k]), tile)
                self._fill_layer(layer, groups[k], prepared, guide, tile.wanted, measured)
                # 3. Free the scenes that no later layer needs.
                for scene in scenes:
                    if last_use[scene] == k:
                        del prepared[scene]

        if matches_at_once(self.kernel):
            match_at_once(self.kernel, reader, groups, [self._find_guide(int(k), tile) for k in layers], result)
        else:
            share_pairs(match_some_layers, range(len(groups)))
        result["flag"][near_edge & flags.has(result["flag"], flags.NO_DATA)] |= flags.OUTSIDE
        check.check_dates()
        return result

    def _read_outline(self, tile: _Tile, extent: Extent) -> Outline | None:
        """Return the ice of a window. Its stripes are needed only where the chips of wanted cells on the ice reach."""
        if self.ice is None:
            return None
        ice = self.ice.read_window(*extent.spans)
        if tile.wanted is None or self.wanted is None:
            return Outline(ice)
        step = tile.blocks.step
        reach = math.ceil((np.min(self.kernel.chip) + BEND_SEARCH_PX) / step)
        # Cells beyond the window count too, so that the tiling does not matter.
        margin = tile.blocks.halo // step + reach
        spans = [((first - margin) * step, (last + margin) * step) for first, last in tile.spans]
        is_ice = self.ice.read_window(*spans)[step // 2 :: step, step // 2 :: step]
        is_needed = dilate(self.wanted.cells(tile.y, tile.x, margin) & is_ice, reach)
        is_needed = extent.crop(is_needed[reach:-reach, reach:-reach], step)
        return Outline(ice, is_needed.repeat(step, 0).repeat(step, 1))

    def _fill_layer(
        self,
        layer: Displacements,
        group: NDArray[np.int64],
        prepared: Mapping[int, Any],
        guide: Guide,
        wanted: NDArray[np.bool_] | None,
        measured: Measured,
    ) -> None:
        """Match one pair or stack (`group`), and write the kernel's outputs into the arrays of `layer`.

        Cells that an earlier pair of the same two overpasses has measured are cleared; this may add to `measured`.
        """
        pairs = [(prepared[first], prepared[second]) for first, second in group[:, :2].tolist()]
        matched = match(self.kernel, pairs, guide, wanted)
        if matched is None:
            clear_cells(layer, slice(None), flags.UNREADABLE)
        else:
            for name, values in layer.items():
                values[:] = matched[name]
        has_earlier_pairs = group.shape[1] > 2
        if has_earlier_pairs:
            drop_measured_cells(layer, group, self.kernel, prepared, guide, measured)

    def _find_guide(self, layer: int, tile: _Tile) -> Guide:
        """Return the prior of a layer within a tile; without a prior, the layer's search range if it has one."""
        if self.prior is not None:
            (top, _), (left, _) = tile.spans
            return self.prior.window(layer, top, left, tile.shape)
        if self.ranges is not None:
            return int(self.ranges[layer])
        return None

    def _prepare(
        self,
        window: tuple[NDArray[np.float32], NDArray[np.bool_]] | None,
        extent: Extent,
        outline: Outline | None,
        wanted_with_halo: NDArray[np.bool_] | None,
    ) -> Any:
        """Return what the kernel prepares of a scene's image and its usable pixels; None if it is unreadable."""
        if window is None:
            return None
        image, valid = window
        (top, _), (left, _) = extent.spans
        if type(self.kernel) is Multipass:
            prepared = self.kernel.prepare(image, valid, (top, left), trim=extent.trim)
        else:
            prepare_at = _get_kernel_method(self.kernel, "prepare_at")
            prepared = prepare_at(image, valid, (top, left))
        if outline is not None:
            prepared = add_texture(prepared, image, valid, outline)
        return restrict(self.kernel, prepared, wanted_with_halo)

    def _allocate_outputs(self, n_layers: int, tile: _Tile) -> Displacements:
        """Return an uninitialised array (layers, ny, nx) for each output of the kernel."""
        return {name: np.empty((n_layers, *tile.shape), dtype) for name, dtype in outputs(self.kernel).items()}


def _count_from(span: Span, origin: int) -> slice:
    """Return a span of cells as a slice of an array that begins at the cell `origin`."""
    return slice(span[0] - origin, span[1] - origin)


def _find_pixels(cells: slice, blocks: Blocks, margin: int) -> slice:
    """Return the pixels that some cells of a tile need, as a slice of the window that Dask has brought for it."""
    return slice(cells.start * blocks.step, cells.stop * blocks.step + 2 * (blocks.halo + margin))


def _get_kernel_method(kernel: Kernel, name: str) -> Callable[..., Any]:
    """Return an optional method of a kernel; if the kernel lacks it, the default of `KernelBase`, bound to it."""
    method: Callable[..., Any] | None = getattr(kernel, name, None)
    if method is None:
        return partial(getattr(KernelBase, name), kernel)
    return method
