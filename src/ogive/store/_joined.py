"""A variable whose pairs lie in two arrays of a store, as the source of one Dask array."""

from typing import Any

import numpy as np
from numpy.typing import NDArray


class Joined:
    """The arrays of the own and of the borrowed pairs."""

    def __init__(self, own: Any, borrowed: Any) -> None:
        self.own = own
        self.borrowed = borrowed
        self.shape: tuple[int, ...] = own.shape
        self.dtype = own.dtype
        self.ndim = own.ndim


class Overlaid(Joined):
    """Two arrays of the same shape: where the first is `empty`, the second has the value."""

    def __init__(self, own: Any, borrowed: Any, empty: float) -> None:
        super().__init__(own, borrowed)
        self.empty = empty

    def __getitem__(self, key: tuple[Any, ...]) -> NDArray[Any]:
        own = np.asarray(self.own[key])
        is_empty = np.isnan(own) if np.isnan(self.empty) else own == self.empty
        return np.where(is_empty, np.asarray(self.borrowed[key]), own)


class Interleaved(Joined):
    """Two arrays, one after the other along an axis, and then put into an `order`."""

    def __init__(self, own: Any, borrowed: Any, order: NDArray[np.intp], axis: int) -> None:
        super().__init__(own, borrowed)
        self.order = order
        self.axis = axis
        self.shape = (*own.shape[:axis], order.size, *own.shape[axis + 1 :])

    def __getitem__(self, key: tuple[Any, ...]) -> NDArray[Any]:
        box = [part if isinstance(part, slice) else slice(part, part + 1) for part in key]
        out = np.empty([len(range(size)[part]) for size, part in zip(self.shape, box, strict=True)], self.dtype)
        wanted = self.order[box[self.axis]]
        for array, first in ((self.own, 0), (self.borrowed, self.own.shape[self.axis])):
            is_here = (wanted >= first) & (wanted < first + array.shape[self.axis])
            if is_here.any():
                rows = wanted[is_here] - first
                box[self.axis] = slice(int(rows.min()), int(rows.max()) + 1)
                values = np.moveaxis(np.asarray(array[tuple(box)]), self.axis, 0)
                np.moveaxis(out, self.axis, 0)[is_here] = values[rows - rows.min()]
        return out[tuple(slice(None) if isinstance(part, slice) else 0 for part in key)]
