"""Scenes on a GPU: each window goes up once, and what is made of it stays for all its pairs.

It stays as long as the prepared window lives, and as all of them together take no more than half of the card. Beyond
that the one goes that was used longest ago; if it is wanted again, it is made anew, with the same bits.
"""

import threading
import weakref
from collections import OrderedDict
from collections.abc import Callable
from functools import partial
from typing import Any

import numpy as np

from .._correlation import geometry
from .._refinement import scene as _refine_scene
from .device import Device, for_each

PreparedScene = geometry.SearchScene | _refine_scene.RefinementScene
Key = tuple[int, Device, str]
SHARE = 0.5


class Shelf:
    """A cache of the arrays that the threads of a process keep on their devices."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._arrays: OrderedDict[Key, Any] = OrderedDict()
        self.bytes = 0

    def get(self, key: Key) -> Any:
        """Return the cached array of a key, or None."""
        with self._lock:
            if key in self._arrays:
                self._arrays.move_to_end(key)
            return self._arrays.get(key)

    def keep(self, owner: object, key: Key, array: Any) -> None:
        """Keep an array, at the longest while its owner lives."""
        with self._lock:
            if key not in self._arrays:
                self._arrays[key] = array
                self.bytes += array.nbytes
                weakref.finalize(owner, self._drop, key)

    def shrink(self, most: float) -> None:
        """Keep no more than so many bytes."""
        with self._lock:
            while self._arrays and self.bytes > most:
                oldest = self._arrays.popitem(last=False)[1]
                self.bytes -= oldest.nbytes

    def _drop(self, key: Key) -> None:
        with self._lock:
            if (array := self._arrays.pop(key, None)) is not None:
                self.bytes -= array.nbytes


SHELF = Shelf()


class Scenes:
    """The device arrays that one match reads of its scenes.

    It holds them even if other threads drop them from the shelf.
    """

    def __init__(self, device: Device) -> None:
        self.device = device
        self._held: dict[Key, tuple[object, Any]] = {}

    def shelve(self) -> None:
        """Hand all on to later matches: after the turn, as other streams would not wait until it is made."""
        for key, (owner, array) in self._held.items():
            SHELF.keep(owner, key, array)
        SHELF.shrink(SHARE * self.device.memory)

    def image(self, scene: PreparedScene) -> Any:
        """Return the filtered image, NaN where masked; search and refinement share it where they have one filter."""
        valid = True if scene.valid is None else scene.valid
        return self._once(
            scene.image, "image", lambda: self.device.put(np.where(valid, scene.image, np.float32("nan")))
        )

    def integrate_mask(self, scene: PreparedScene) -> Any:
        """Return the integral image of what is masked, as `masked_in` takes it."""
        counts = np.full(1, -1, np.int32) if scene.invalid is None else scene.invalid
        return self._once(scene, "masked", partial(self.device.put, counts))

    def table(self, scene: PreparedScene, chip: int) -> Any:
        """Return the mean and inverse deviation of the chip at every pixel."""

        def make() -> Any:
            rows = self._of_pixels(scene, "row_moments", 2, self.image(scene), *scene.image.shape, chip)
            return self._of_pixels(scene, "chip_table", 2, rows, *scene.image.shape, chip)

        return self._once(scene, f"table {chip}", make)

    def gradients(self, scene: PreparedScene) -> Any:
        """Return the gradients of a scene, which refinement reads of image 1."""

        def make() -> Any:
            return self._of_pixels(
                scene, "gradients", 4, self.image(scene), self.integrate_mask(scene), *scene.image.shape
            )

        return self._once(scene, "gradients", make)

    def coefficients(self, scene: PreparedScene) -> Any:
        """Return the spline coefficients of a scene, which refinement reads of image 2."""

        def make() -> Any:
            height, width = scene.image.shape
            rows = self._of_pixels(scene, "prefilter", 1, self.image(scene), height * width, height, width)
            return self._of_pixels(scene, "prefilter", 1, rows, height * width, width, 1)

        return self._once(scene, "coefficients", make)

    def _of_pixels(self, scene: PreparedScene, kernel: str, values: int, *args: Any) -> Any:
        out = self.device.empty((*scene.image.shape, values), np.float32)
        for_each(self.device, kernel, scene.image.size, *args, out)
        return out

    def _once(self, owner: object, name: str, make: Callable[[], Any]) -> Any:
        key = (id(owner), self.device, name)
        if key not in self._held:
            array = SHELF.get(key)
            self._held[key] = owner, make() if array is None else array
        return self._held[key][1]
