"""Scenes on a GPU: each window goes up once, and each kernel of cuda/scene.cu runs once for all of them."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from .._correlation.geometry import Geometry
from .device import Device, for_each
from .source import WARP


class Window(NamedTuple):
    """A scene's window in the memory of the host. Pixels that are not finite count as masked."""

    image: NDArray[np.float32]
    valid: NDArray[np.bool_]
    needs_high_pass: bool = False
    """Whether the card is to filter it."""


class Layout(NamedTuple):
    """The windows and their cells; the fields are those of `Layout` in cuda/common.cu."""

    height: int
    line: int
    ny: int
    nx: int
    origin: int
    step: int
    chip: int
    sizes: int


def lay_out(window: Window, geometry: Geometry, cells: tuple[int, ...]) -> Layout:
    """Return the layout of windows like this one, with (ny, nx) cells."""
    (height, line), (ny, nx) = window.image.shape, cells
    return Layout(height, line, ny, nx, geometry.origin, geometry.step, geometry.chips[-1], len(geometry.chips))


class Scenes:
    """Windows of one shape and filter on a device.

    Attributes
    ----------
    images : (scenes, height, line) float32
        Filtered, and NaN where masked.
    counts : (scenes, height + 1, line + 1) int32
        The integral images of the masked pixels.
    """

    def __init__(self, device: Device, windows: Sequence[Window], layout: Layout) -> None:
        self._device = device
        self._layout = layout
        self.images = device.stack([window.image for window in windows], np.float32)
        valid = device.stack([window.valid.view(np.uint8) for window in windows], np.uint8)
        self._each_pixel("mask_image", valid, self.images)
        if windows[0].needs_high_pass:
            columns = self._allocate(2)
            self._each_pixel("high_pass_down", self.images, columns)
            self._each_pixel("high_pass_along", columns, self.images)
        self.counts = device.empty((len(windows), layout.height + 1, layout.line + 1), np.int32)
        for_each(device, "count_down", layout.line + 1, len(windows), *layout, self.images, self.counts)
        for_each(device, "count_along", WARP * (layout.height + 1), len(windows), *layout, self.counts)

    def make_tables(self, chips: Sequence[int]) -> Any:
        """Return the mean and inverse deviation of the chip at every pixel, for each chip size."""
        tables = self._device.empty((len(chips), *self.images.shape, 2), np.float32)
        rows = self._allocate(2)
        for size, chip in enumerate(chips):
            self._each_pixel("row_moments", self.images, chip, rows)
            self._each_pixel("chip_table", rows, chip, tables[size])
        return tables

    def prepare_refinement(self) -> tuple[Any, ...]:
        """Return the arrays of `Scenes` in cuda/chip.cu."""
        gradients = self._allocate(2)
        usable = self._device.empty(self.images.shape, np.uint8)
        self._each_pixel("gradients", self.images, self.counts, gradients, usable)
        columns = self._allocate(1)
        coefficients = self._allocate(1)
        self._each_pixel("prefilter", self.images, 1, columns)
        self._each_pixel("prefilter", columns, 0, coefficients)
        return self.images, gradients, coefficients, self.counts, usable

    def _allocate(self, values: int) -> Any:
        return self._device.empty((*self.images.shape, values), np.float32)

    def _each_pixel(self, kernel: str, *arguments: Any) -> None:
        count, height, line = self.images.shape
        for_each(self._device, kernel, height * line, count, *self._layout, *arguments)
