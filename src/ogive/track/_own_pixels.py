"""Match scenes that are coarser than their cube on their native pixels, and sample the result at the cube's cells.

    own pixels ──kernel──► own cells, no wider than the cube's ──interpolate──► the cube's cells

"Own" pixels are the native pixels of such a scene, and own cells are the kernel's cells on them. They are counted from
the corner of the cube, and not of a block, so the result does not depend on the tiling.
"""

import math
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..core import grid as grids
from ..core._bilinear import sample_bilinear
from ..cube._pixel_sizes import OWN_PIXEL, find_native_grid
from ..cube._window_reader import Blocks, Span, Windows
from ..errors import ParameterError
from ..kernels import KERNELS, Kernel
from ..kernels._contract import Displacements
from ._ice import IceMask, Mask
from ._wanted import Crop

_LENGTHS = ("dy", "dx", "dy_error", "dx_error")
"""The outputs of a kernel that are lengths in pixels and are interpolated. `chip` is a length too, but is not."""
_ROUNDING_PX = 1e-6
"""A corner that rounding has put this far before the edge of a pixel counts as lying on the edge."""


class CellPositions(NamedTuple):
    """The centres of some cells of the cube, as fractional indices into the cell grid of a coarser scene."""

    rows: NDArray[np.float64]
    columns: NDArray[np.float64]


@dataclass(frozen=True, eq=False)
class OwnPixels:
    """The grid and the kernel for the scenes of one pixel size that is coarser than the cube's.

    Parameters
    ----------
    grid : GeoBox
        A grid of these pixels that covers the cube with whole cells.
    kernel : Kernel
        The kernel of `track`, with a step that makes its cells no wider than the cube's, if it allows that.
    scale : float
        The side of a pixel [pixels of the cube].
    corner : (float, float)
        Position of the cube's top left corner in `grid`, y and x [own pixels].
    ice : IceMask, optional
        The ice on these pixels.
    """

    grid: GeoBox
    kernel: Kernel
    scale: float
    corner: tuple[float, float]
    ice: IceMask | None

    def locate(self, spans: tuple[Span, Span], step: int) -> CellPositions:
        """Return the positions of these rows and columns of the cube's cells, which are `step` pixels wide."""
        positions = []
        for span, corner, n_cells in zip(spans, self.corner, self._cells, strict=True):
            centres_px = (np.arange(*span) + 0.5) * step / self.scale + corner
            indices = centres_px / self.kernel.step - 0.5
            positions.append(indices.clip(0, n_cells - 1))
        return CellPositions(*positions)

    def crop(self, positions: CellPositions, bands: int) -> Crop:
        """Return the layout of one block that holds the coarse scene's cells around some positions."""
        rows = math.floor(positions.rows[0]), math.ceil(positions.rows[-1]) + 1
        columns = math.floor(positions.columns[0]), math.ceil(positions.columns[-1]) + 1
        return Crop(
            cells=self._cells,
            pairs=1,
            tile=max(self._cells),
            batch=1,
            step=self.kernel.step,
            halo=self.kernel.halo(),
            bands=bands,
            spans=(rows, columns),
        )

    def scale_blocks(self, blocks: Blocks) -> Blocks:
        """Return a block layout on the coarse pixels, with tiles large enough to cover any block of the cube."""
        tile = math.ceil(blocks.tile * blocks.step / self.scale / self.kernel.step) + 2
        return replace(blocks, cells=self._cells, tile=tile, step=self.kernel.step, halo=self.kernel.halo())

    def sample(self, outputs: Displacements, positions: CellPositions) -> Displacements:
        """Resample a kernel's outputs (pairs, y, x) from the coarse cells of `crop(positions)` to the cube's cells.

        Vectors and their errors are interpolated where all four cells around have one. Every other value is that of the
        nearest cell. Lengths are converted to pixels of the cube.
        """
        y = (positions.rows - math.floor(positions.rows[0]))[:, None]
        x = (positions.columns - math.floor(positions.columns[0]))[None, :]
        nearest_row = np.floor(y + 0.5).astype(int)
        nearest_column = np.floor(x + 0.5).astype(int)
        sampled = {name: values[:, nearest_row, nearest_column] for name, values in outputs.items()}
        for name in _LENGTHS:
            linear = sample_bilinear(outputs[name], y, x, dtype=np.float32)
            sampled[name] = np.where(np.isfinite(linear), linear, sampled[name]) * np.float32(self.scale)
        sampled["chip"] = np.rint(sampled["chip"] * self.scale).astype(np.uint16)
        return sampled

    @property
    def _cells(self) -> tuple[int, int]:
        return self.grid.height // self.kernel.step, self.grid.width // self.kernel.step


def list_pixel_sizes(cube: xr.Dataset, scenes: NDArray[np.int64], *, has_prior: bool) -> NDArray[np.float64]:
    """Return the size of the pixels on which each scene of a cube is matched [units of the map].

    Raises
    ------
    ParameterError
        One of the `scenes` is coarser than the cube, but there is a prior, or the cube cannot read its files again.
    """
    pixel = np.full(cube.sizes["time"], abs(grids.geobox_of(cube).resolution.x))
    if OWN_PIXEL not in cube.coords or not (cube[OWN_PIXEL].values > pixel)[scenes].any():
        return pixel
    if not has_prior and cube["image"].chunks is None and _open_windows(cube).scenes() is not None:
        return np.asarray(cube[OWN_PIXEL].values)
    size = cube[OWN_PIXEL].values[scenes].max()
    raise ParameterError(
        f"scenes of {size:g} m",
        rule=f"must be matched on their own pixels, because slow ice reads too slow on the cube's {pixel[0]:g} m",
        value="a prior" if has_prior else "a cube that is changed, loaded or in chunks",
        fix=advise("open a cube for each sensor, and join the velocities with {ogive.fuse}"),
    )


def list_coarse_scenes(
    cube: xr.Dataset, scenes: Iterable[int], pixel_sizes: NDArray[np.float64]
) -> list[tuple[str, float]]:
    """Return the id and pixel size of each of these scenes that is matched on coarser pixels than the cube's."""
    cube_pixel = abs(grids.geobox_of(cube).resolution.x)
    scene_ids = cube["scene_id"].values
    return [(scene_ids[scene], pixel_sizes[scene]) for scene in scenes if pixel_sizes[scene] > cube_pixel]


def plan_coarse_layers(
    cube: xr.Dataset, layer_sizes: Iterable[float], kernel: Kernel, ice: Mask | None, *, strips: bool
) -> dict[int, OwnPixels] | None:
    """Return the grid and kernel of each pair or stack that is coarser than the cube, by position; None if none is.

    `layer_sizes` holds the pixel size of every layer. `ice` is a mask on the pixels of the cube, and `strips` says
    whether margins are matched in strips, which is possible without a mask.
    """
    cube_pixel = abs(grids.geobox_of(cube).resolution.x)
    by_size: dict[float, OwnPixels] = {}
    by_layer = {}
    for layer, size in enumerate(layer_sizes):
        if size == cube_pixel:
            continue
        if size not in by_size:
            by_size[size] = _plan_own_pixels(cube, size, kernel, ice, strips=strips)
        by_layer[layer] = by_size[size]
    return by_layer or None


def _plan_own_pixels(cube: xr.Dataset, size: float, kernel: Kernel, ice: Mask | None, *, strips: bool) -> OwnPixels:
    """Lay a grid over the cube whose pixels coincide with those of the first scene of this pixel size."""
    grid = grids.geobox_of(cube)
    scenes = _open_windows(cube).scenes() or []
    first_scene = scenes[int(np.argmax(cube[OWN_PIXEL].values == size))]
    native = find_native_grid(first_scene, grid).affine
    scale = size / abs(grid.resolution.x)
    kernel = _refine_step(kernel, scale)
    top = _take_fraction((native.f - grid.affine.f) / size)
    left = _take_fraction((grid.affine.c - native.c) / size)
    height = math.ceil((grid.height / scale + top) / kernel.step) * kernel.step
    width = math.ceil((grid.width / scale + left) / kernel.step) * kernel.step
    west = round(grid.affine.c - left * size, 6)
    north = round(grid.affine.f + top * size, 6)
    own_grid = GeoBox((height, width), Affine(size, 0, west, 0, -size, north), grid.crs)
    if ice is not None:
        # Each own pixel takes the value of the cube's pixel under its centre.
        rows = ((np.arange(height) + 0.5 - top) * scale).astype(int).clip(0, ice.shape[0] - 1)
        columns = ((np.arange(width) + 0.5 - left) * scale).astype(int).clip(0, ice.shape[1] - 1)
        ice = ice[np.ix_(rows, columns)]
    return OwnPixels(own_grid, kernel, scale, (top, left), IceMask(ice) if strips else None)


def _take_fraction(pixels: float) -> float:
    """Return the fractional part of a position [px]; a rounding error below a whole number gives about 0, not 1."""
    return (pixels + _ROUNDING_PX) % 1 - _ROUNDING_PX


def _refine_step(kernel: Any, scale: float) -> Any:
    """Halve the step of a kernel until its cells, on pixels `scale` times as wide, are no wider than the cube's.

    The halving ends early at a step of 2 px, or at one that the kernel refuses. A user's kernel keeps its step.
    """
    if type(kernel) not in KERNELS.values():
        return kernel
    max_step = max(kernel.step / scale, 2)
    with suppress(ParameterError, TypeError):  # dense kernels have no choice
        while kernel.step > max_step:
            halved = kernel.step // 4 * 2 + kernel.step % 2  # step and chip must agree in parity
            kernel = replace(kernel, step=halved)
    return kernel


def _open_windows(cube: xr.Dataset) -> Windows:
    return Windows(cube["image"].variable, cube["mask"].variable)
