"""The inputs that all analyses share, the run's area and outlines, and a helper that names a setting in errors."""

from collections.abc import Iterator
from contextlib import contextmanager
from functools import cached_property

import geopandas as gpd
import xarray as xr

from ... import areas
from ..._advice import Vocabulary, advise_in
from ...core import grid
from ...errors import OgiveError
from .._advice import name_keys
from .._steps.extent import ice_outlines
from ..config import RunConfig


class RunInputs:
    """The inputs that an analysis takes from the run. Each is opened when it is first used.

    Parameters
    ----------
    config : RunConfig
    velocity : xr.Dataset
        Gives the area and the period.
    """

    def __init__(self, config: RunConfig, velocity: xr.Dataset) -> None:
        self.config = config
        self.cells = velocity
        self.geobox = grid.geobox_of(velocity)

    @cached_property
    def outlines(self) -> gpd.GeoDataFrame | None:
        """All ice outlines of the run, in its coordinate system; None if it has none."""
        if self.config.stable.ice is None:
            return None
        with advise_in(name_keys("stable", "crs")):
            return areas.read_places(ice_outlines(self.config, self.cells), self.geobox)

    @cached_property
    def glaciers(self) -> gpd.GeoDataFrame | None:
        """The outlines that touch the area of the run."""
        outlines = self.outlines
        return None if outlines is None else outlines[outlines.intersects(self.geobox.extent.geom)]


@contextmanager
def name_errors(key: str, keys: Vocabulary) -> Iterator[None]:
    """Prefix errors in this context with the run-file `key`; `keys` maps the arguments in their advice to such keys."""
    try:
        with advise_in(keys):
            yield
    except OgiveError as error:
        error.reword(what=f"{key}: {error.what}")
        raise
