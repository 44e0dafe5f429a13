"""A cube's lazy variable with only the scenes that one block reads: tasks then stay small however long the cube is."""

from collections.abc import Collection
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from xarray.core.indexing import LazilyIndexedArray

from ..core._tokenize.bytecode import state
from ._open import SceneStack

_WITNESSES = 8
"""Scenes from all years that come along: `_lost` asks them whether a scene is lost or its archive is out of reach."""


class _SomeScenes(SceneStack):
    """A stack in the shape of the whole one; asking for a scene that it lacks is a KeyError."""

    def __init__(self, whole: SceneStack, times: list[int]) -> None:
        scenes = tuple(whole.scenes[time] for time in times)
        super().__init__(scenes, whole.geobox, whole.kind, whole.reader, whole.resampling)
        self.shape, self._places = whole.shape, {time: place for place, time in enumerate(times)}

    def _get(self, key: tuple[int | slice | NDArray[np.int64], ...]) -> NDArray[Any]:
        times = np.asarray(np.arange(self.shape[0])[key[0]])
        places = np.array([self._places[int(time)] for time in times.flat], np.int64)
        return super()._get((places if times.ndim else int(places[0]), *key[1:]))


def with_only(variable: xr.Variable, times: Collection[int]) -> xr.Variable:
    """The image or mask of a cube, readable at these positions in its time; itself where little would be saved."""
    lazy = state(variable)["_data"]
    if type(lazy) is not LazilyIndexedArray or type(lazy.array) is not SceneStack:
        return variable
    count = len(lazy.array.scenes)
    # The cube may be a selection of the stack.
    own = np.arange(count)[lazy.key.tuple[0]][list(times)]
    kept = np.union1d(own, np.linspace(0, count - 1, _WITNESSES, dtype=int)).tolist()
    if 2 * len(kept) > count:
        return variable
    return xr.Variable(variable.dims, LazilyIndexedArray(_SomeScenes(lazy.array, kept), lazy.key))
