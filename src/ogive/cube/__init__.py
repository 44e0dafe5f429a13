"""STAC items to one lazy cube: `open_cube(items, aoi=...)` builds grid and coordinates, and reads nothing.

    items ─► one Asset per scene and band (href + pixel grid, from proj:* fields)
          ─► one explicit GeoBox, taken from a scene's own pixels
          ─► SceneStack: an array that is read window by window when it is indexed

A window of the cube is one read per scene. Nothing is a Dask array: `blocks.map_overlapping` indexes the cube inside
its tasks, so a halo is simply a larger read window. `cube.chunk(...)` turns it into a Dask cube where that is wanted.
"""

from ._open import open_cube, usable_share
from ._stack import Band, Scene, SceneStack

__all__ = ["Band", "Scene", "SceneStack", "open_cube", "usable_share"]
