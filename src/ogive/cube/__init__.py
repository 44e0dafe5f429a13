"""Scenes and other dated rasters as lazy (time, y, x) datasets: grid and coordinates are built, no pixel is read.

    items ─► one Asset per scene and band (href + pixel grid, from proj:* fields)
          ─► one explicit GeoBox, taken from a scene's own pixels
          ─► SceneStack: an array that is read window by window when it is indexed

`open_cube` opens images with their quality masks; `open_stack` opens rasters without a sensor, such as DEMs.

A window of the cube is one read per scene. Nothing is a Dask array: `track` and `map_windows` index the cube inside
their tasks, so a halo is simply a larger read window. `cube.chunk(...)` turns it into a Dask cube where that is wanted.
"""

from ._open import open_cube, usable_share
from ._open_stack import open_stack
from ._stack import Band, Scene, SceneStack

__all__ = ["Band", "Scene", "SceneStack", "open_cube", "open_stack", "usable_share"]
