"""A cube's lazy variable with only the scenes that one block reads: tasks then stay small however long the cube is."""

from collections.abc import Collection

import numpy as np
import xarray as xr
from xarray.core.indexing import LazilyIndexedArray

from ..core._tokenize.bytecode import object_state
from ._stack import Key, Scene, SceneStack, _Selection

_PROBE_SCENES = 8
"""Scenes of all years that are always included: `_unreadable` probes them to tell a missing scene from an outage."""


class _SomeScenes(SceneStack):
    """A subset of a stack that keeps the full shape; indexing a scene that it lacks raises KeyError."""

    def __init__(self, stack: SceneStack, times: list[int]) -> None:
        scenes = tuple(stack.scenes[time] for time in times)
        super().__init__(scenes, stack.geobox, stack.kind, stack.reader, stack.resampling)
        self.shape = stack.shape
        self._places = {time: position for position, time in enumerate(times)}

    def scene_at(self, time: int) -> Scene:
        return self.scenes[self._places[time]]

    def _select(self, key: Key) -> _Selection:
        times = np.asarray(np.arange(self.shape[0])[key[0]])
        positions = np.array([self._places[int(time)] for time in times.flat], np.int64)
        return super()._select((positions if times.ndim else int(positions[0]), *key[1:]))


def restrict_scenes(variable: xr.Variable, times: Collection[int]) -> xr.Variable:
    """Return a cube's variable that can be read only at `times`, or the variable itself if that saves little."""
    lazy = object_state(variable)["_data"]
    if type(lazy) is not LazilyIndexedArray or type(lazy.array) is not SceneStack:
        return variable
    count = len(lazy.array.scenes)
    # The cube may be a selection of the stack.
    needed = np.arange(count)[lazy.key.tuple[0]][list(times)]
    retained = np.union1d(needed, np.linspace(0, count - 1, _PROBE_SCENES, dtype=int)).tolist()
    if 2 * len(retained) > count:
        return variable
    return xr.Variable(variable.dims, LazilyIndexedArray(_SomeScenes(lazy.array, retained), lazy.key))
