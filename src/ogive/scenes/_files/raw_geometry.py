"""Images in the geometry of their sensor, which no coordinate system or pixel size puts on a map.

Terrain shifts their pixels by amounts that depend on the view, and matching would report that as motion.
"""

import re
from typing import Any

from ...errors import ItemError

_LEVELS = {
    "Planet's level 1 (basic)": re.compile(r"\d{8}_\d{6}\w*?_(1[AB]_|basic_)", re.IGNORECASE),
    "Maxar's level 1 (basic)": re.compile(r"\d{8}-[A-Z]1[AB][A-Z](?![A-Z0-9])", re.IGNORECASE),
    "Airbus's level SENSOR": re.compile(r"IMG_(PHR|SPOT|PNEO)\w*?_[\w-]*_SEN_", re.IGNORECASE),
    "ASTER's level 1A": re.compile(r"AST_?L1A", re.IGNORECASE),
}
"""Raw levels by the names of their files. Orthorectified copies often keep the name, so the grid decides."""
_ASTER_1B = re.compile(r"AST_?L1B(?!.*(ortho|mapproj))", re.IGNORECASE)
"""This level has a map's grid without a correction for terrain, so only the name tells."""
_LONGEST = 100_000
"""No raw scene has more pixels along a side."""


def raw_geometry(what: str, evidence: str) -> ItemError:
    """The error for an image that has to be orthorectified."""
    return ItemError(
        what,
        rule="is in the geometry of its sensor, not on a map",
        value=evidence,
        fix="order the orthorectified product, or orthorectify it with an elevation model "
        "(gdalwarp -rpc -to RPC_DEM=dem.tif, or mapproject of Ames Stereo Pipeline) and add _ortho to its name",
    )


def assert_on_a_map(file: Any, name: str, what: str) -> None:
    """Refuse an image in the geometry of its sensor; pictures that have no place at all pass.

    Parameters
    ----------
    file : rasterio dataset
    name : str
        Of the file, without its folder.
    what : str
        How the error calls it.

    Raises
    ------
    ItemError
    """
    if _ASTER_1B.search(name):
        raise raw_geometry(what, "ASTER's level 1B")
    grid, crs = file.transform, file.crs
    placed = bool(crs) and not grid.is_identity
    if level := next((level for level, pattern in _LEVELS.items() if pattern.search(name)), ""):
        # Some raw files come with a rough place: turned along the track, or in degrees beside their camera model.
        if not placed or grid.b or grid.d or (crs.is_geographic and file.tags(ns="RPC")):
            raise raw_geometry(what, level)
    # The world file of a raw image counts pixels.
    elif not placed and abs(grid.a) == abs(grid.e) == 1 and max(abs(grid.c), abs(grid.f)) < _LONGEST:
        if file.tags(ns="RPC"):
            raise raw_geometry(what, "a camera model (RPC) and no grid")
        if file.gcps[0]:
            raise ItemError(
                what,
                rule="has ground control points and no grid yet",
                fix="orthorectify it with an elevation model; where the ground is flat, gdalwarp -r cubic is enough",
            )
