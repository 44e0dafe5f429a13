"""The windows that a block gives to its kernel: checked, without flat borders, and if coarse with less relief."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ..cube import quality
from ..cube._window_reader import Span, Window, Windows
from ..kernels import _relief
from . import _flat_borders
from ._coarse import Relief
from ._ice import AUTO, IceMask
from ._image_faults import WindowCheck
from ._matching import Extent

Image = NDArray[np.float32]
Mask = NDArray[np.bool_]


def measure_margin(relief: Relief | None, *, is_archived: bool = False) -> int:
    """Return the pixels that are read beyond the kernel's halo. An archive declares its gaps, so it has no borders."""
    return (0 if is_archived else _flat_borders.REACH_PX) + (0 if relief is None else _relief.REACH_PX)


class TileReader:
    """The reader of one block's windows.

    Parameters
    ----------
    source : Windows or None
        The reader of the cube; None if Dask has brought the `pixels`.
    read : callable
        Reads rows and columns of a scene from `source`; None if the scene is unreadable.
    pixels : sequence of two mappings
        Images and masks by the position of their scene, with the halo and `measure_margin`.
    extent : Extent
        The window of the kernel.
    relief, ice, check : optional
        The scenes that show the relief, the ice from which it is removed, and the check of the images.
    """

    def __init__(
        self,
        source: Windows | None,
        read: Callable[[int, Sequence[Span]], Window | None],
        pixels: Sequence[Mapping[int, NDArray[Any]]],
        extent: Extent,
        relief: Relief | None,
        ice: IceMask | None,
        check: WindowCheck | None,
    ) -> None:
        self._source = source
        self._read = read
        self._pixels = pixels
        self._extent = extent
        self._relief = relief
        self._check = check
        self._margin = measure_margin(relief, is_archived=True)
        self._textures: dict[int, _relief.Texture] = {}
        self._ice: Mask | bool = True
        if relief is not None and ice is not None and ice.checksum != AUTO:
            self._ice = ice.read_window(*self._widen(self._margin))

    def read_relief(self, scenes: Iterable[int]) -> None:
        """Read the scenes of other years with which these are compared."""
        if self._relief is None or not np.any(self._ice):
            return
        for other in sorted({other for scene in scenes for other in self._relief.list_others(scene)}):
            if (window := self._read_without_border(other)) is not None:
                self._textures[other] = _relief.extract_texture(*window)

    def __call__(self, scene: int) -> tuple[Image, Mask] | None:
        """Return what the kernel matches of a scene, and its usable pixels; None if the scene is unreadable."""
        window = self._read_without_border(scene)
        if window is None:
            return None
        image, valid = window
        if self._check is not None:
            self._check.add(scene, image)
        if self._relief is None:
            return image, valid
        (top, _), (left, _) = self._widen(self._margin)
        texture = self._textures[scene] if scene in self._textures else _relief.extract_texture(image, valid)
        moving = self._relief.remove(scene, texture, self._textures, (top, left), self._ice)
        return _crop(moving, self._margin), _crop(valid, self._margin)

    def _read_without_border(self, scene: int) -> tuple[Image, Mask] | None:
        is_archived = self._source is not None and self._source.is_archived(scene)
        spans = self._widen(measure_margin(self._relief, is_archived=is_archived))
        if self._source is None:
            image, mask = (self._extent.crop(windows[scene]) for windows in self._pixels)
        elif (window := self._read(scene, spans)) is not None:
            image, mask = window
        else:
            return None
        valid = quality.usable(mask)
        if is_archived:
            return image, valid
        is_fill = _flat_borders.find_fill(image[(0,) * (image.ndim - 2)], (spans[0][0], spans[1][0]))
        image, valid = _crop(image, _flat_borders.REACH_PX), _crop(valid, _flat_borders.REACH_PX)
        if is_fill is not None:
            is_fill = _crop(is_fill, _flat_borders.REACH_PX)
            image[..., is_fill] = np.nan
            valid[is_fill] = False
        return image, valid

    def _widen(self, margin: int) -> list[Span]:
        return [(start - margin, stop + margin) for start, stop in self._extent.spans]


def _crop(window: NDArray[Any], margin: int) -> NDArray[Any]:
    """Return a copy without the margin: other blocks may get the same window, and a kernel may write into it."""
    return window[..., margin:-margin, margin:-margin].copy()
