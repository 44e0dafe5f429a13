"""`explore`: from an area to velocities and files in one application, without a line of code.

    Where ─► Scenes ─► Pairs ─► Parameters ─► Run ─► Look ─► Areas ─► Take away

The steps share a `Session` and nothing else. Each is a thin skin over public functions, and its truth is the run file.
"""

from ._explorer import Explorer, explore

__all__ = ["Explorer", "explore"]
