"""One file of a scene, the protocol for reading it, and how its pixel grid relates to a window."""

from dataclasses import dataclass
from typing import Protocol

import numpy as np
import pystac
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ...core._affine import apply_affine, compose_affine
from ...core._inputs.untrusted import check_href, is_web
from ...errors import GridError, ItemError


@dataclass(frozen=True)
class Asset:
    """One file of one scene: its address and its pixel grid; small enough to travel with every task."""

    scene: str
    href: str
    geobox: GeoBox
    name: str = ""
    """The address before it was signed."""

    @property
    def url(self) -> str:
        """The address without its query, which may carry a signature."""
        return self.href.split("?")[0]

    def list_files(self) -> list[str]:
        """List the addresses of all its files."""
        return [self.href]


class Reader(Protocol):
    """Reads one window of one asset."""

    def read(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        """Return the file's raw values on the window's grid, NaN where it has no data."""


def compare_grids(grid: GeoBox, scene: GeoBox, tolerance: float = 1e-3) -> str:
    """Classify a scene's pixels on a grid: "congruent" (the same pixels) or "resample".

    Nearly congruent grids are refused: a loader pastes pixels that are shifted by less than 0.05 px or differ by less
    than 1e-3 in size, and the image silently keeps that error (odc-loader 0.6.5, measured).

    Raises
    ------
    GridError
        Grids that differ by too little to be resampled and too much to be equal.

    Examples
    --------
    >>> from affine import Affine
    >>> grid = GeoBox((100, 100), Affine(10, 0, 600000, 0, -10, 5000000), "EPSG:32632")
    >>> coarser = GeoBox((9, 9), grid.affine * Affine.scale(1.5), grid.crs)
    >>> compare_grids(grid[10:50, 20:60], grid), compare_grids(coarser, grid)
    ('congruent', 'resample')
    """
    if scene.crs != grid.crs:
        return "resample"
    a = compose_affine(~grid.affine, scene.affine)
    scale = max(abs(a.a - 1), abs(a.e - 1))
    shift = max(abs(a.c - round(a.c)), abs(a.f - round(a.f)))
    if max(abs(a.b), abs(a.d)) > 1e-9 or scale >= 1e-3:
        return "resample"
    if scale < 1e-9 and shift <= tolerance:
        return "congruent"
    if scale > 1e-9 or shift < 0.05:
        raise GridError(
            "grid",
            rule="a scene's pixels must coincide with the grid's, or differ enough to be resampled",
            value=f"shift {shift:.4f} px, pixel size {scale:.1e} off",
            fix="take the grid from the scene (grid=None)",
        )
    return "resample"


def touches(scene: GeoBox, window: GeoBox) -> bool:
    """Check whether a scene overlaps a window; if not, its file need not be opened."""
    if scene.crs == window.crs:
        # The centre of the window usually decides, which avoids building polygons.
        column, row = apply_affine(~scene.affine, *apply_affine(window.affine, window.width / 2, window.height / 2))
        if 0 <= row <= scene.height and 0 <= column <= scene.width:
            return True
    return bool(scene.extent.to_crs(str(window.crs)).intersects(window.pad(2).extent))


def check_asset_href(item: pystac.Item, key: str, href: str) -> str:
    """Return an asset's address, unless it is no plain file or a remote item points to a local one."""
    what = f"item {item.id!r}, asset {key!r}"
    self_href = item.get_self_href()
    if self_href and is_web(self_href) and not is_web(check_href(href, what)):
        raise ItemError(what, rule="names a file of this machine, and comes from elsewhere", value=href)
    return check_href(href, what)
