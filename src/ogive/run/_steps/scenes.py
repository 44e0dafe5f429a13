"""The scenes of a run, for the analyses that read images."""

from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import cached_property
from pathlib import Path

import pystac
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

from ... import store
from ...core import grid, provenance
from ...core._affine import compose_affine
from ...core._inputs.untrusted import parse_error_classes
from ...core._storage import storage_of
from ...core._storage._ledger import is_store
from ...core._storage.paths import as_path
from ...cube import open_cube
from ...cube._bands import Bands
from ...errors import StoreError
from ...track._ice import Mask
from ..config import MATCHES, RunConfig, read_history

FindItems = Callable[[], Iterable[pystac.Item]]
"""A function that returns the aligned scenes of a run. It is called only if an analysis needs them."""


def make_image_grid(velocity: xr.Dataset, step: int, ice: Mask | None = None) -> GeoBox:
    """Return the pixel grid of the images from which a velocity was matched; its cells are `step` pixels apart.

    If the saved mask of the `ice` is given, the grid has its shape, and so includes pixels beyond the last whole cell.
    """
    cells = grid.geobox_of(velocity)
    if ice is None:
        height = int(cells.shape.y) * step
        width = int(cells.shape.x) * step
    else:
        height, width = ice.shape
    return GeoBox((height, width), compose_affine(cells.affine, Affine.scale(1 / step)), cells.crs)


def select_items(items: Iterable[pystac.Item], cube: xr.Dataset) -> list[pystac.Item]:
    """Return the items of the scenes in a cube."""
    used = set(cube["scene_id"].values)
    return [item for item in items if item.id in used]


def list_matched_scenes(output: str | Path) -> set[str]:
    """Return the ids of the scenes in the matches of a run, finished or not."""
    with suppress(*parse_error_classes(StoreError)):  # the step that writes the matches reports damage
        return set(read_history(output).get("items", ()))
    return set()


def list_unreadable(path: str | Path) -> set[str]:
    """Return the ids of the scenes that could not be read for a store of matches; none if there is no store."""
    rows = store.ledger(path) if is_store(storage_of(path)) else []
    return {note["scene"] for row in rows for note in row.get("unreadable", ())}


class Scenes:
    """Opens the scenes of a run on the pixel grid of its velocity, which stays the same in every update.

    Parameters
    ----------
    config : RunConfig
    velocity : xr.Dataset
    find_items : callable
    """

    def __init__(self, config: RunConfig, velocity: xr.Dataset, find_items: FindItems) -> None:
        self.config = config
        self._velocity = velocity
        self._find_items = find_items

    @cached_property
    def items(self) -> list[pystac.Item]:
        """The scenes, sorted by id."""
        return sorted(self._find_items(), key=lambda item: item.id)

    def drop_unreadable(self, output: str | Path) -> None:
        """Leave out the scenes that the matching in this folder could not read; it has warned of them."""
        if unreadable := list_unreadable(as_path(output) / MATCHES):
            self.items = [item for item in self.items if item.id not in unreadable]
            vars(self).pop("cube", None)  # the cached cube still has them

    @cached_property
    def geobox(self) -> GeoBox:
        """The grid of the images."""
        kernel = provenance.read(self._velocity)["kernel"]
        return make_image_grid(self._velocity, int(kernel.get("step", 1)))

    @property
    def band(self) -> Bands:
        """The band that is matched, or the first one if there are several."""
        band = self.config.cube.band
        return band[0] if isinstance(band, list) else band

    @cached_property
    def cube(self) -> xr.Dataset:
        """The lazy cube of all scenes in the band that is matched."""
        return self.open(self.band)

    def open(self, band: Bands, items: Iterable[pystac.Item] | None = None) -> xr.Dataset:
        """Lazily open bands of the given `items`, or by default of all scenes, on the grid of the images."""
        options = self.config.cube.model_dump(exclude={"band", "resolution", "buffer"})
        return open_cube(self.items if items is None else items, band, grid=self.geobox, **options)
