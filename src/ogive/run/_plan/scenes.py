"""The scenes from which a run chooses: aligned, on one grid, and previewed."""

from contextlib import suppress
from dataclasses import dataclass
from functools import partial

import pandas as pd
import pystac
import xarray as xr
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core import grid
from ...core._runtime.progress import begin_step
from ...core._runtime.quiet import suppress_log
from ...core._runtime.words import format_count
from ...cube._pixel_sizes import mark_own_pixels
from ...errors import GridError, PairError
from .._defaults.choices import Choices
from .._fallbacks import get_fallbacks, preview_run
from .._search import open_on_grid, open_run_cube, without_empty
from .._steps import changed_settings
from .._steps.alignment import Alignment, align_run, align_update, load_alignment, read_stored_shifts
from .._steps.ice import has_lost_mask, load_mask
from .._steps.previews import GetClient
from .._steps.scenes import make_image_grid
from .._steps.zones import drop_scenes, list_copies
from ..config import RunConfig
from .earlier import Earlier


@dataclass(frozen=True)
class Scenes:
    """The scenes of a run's own dates."""

    items: pystac.ItemCollection
    """All that were found, aligned, and with unreadable products replaced by their fallbacks."""
    cube: xr.Dataset
    """Those with a usable pixel that are not in `copies`."""
    copies: set[str]
    """The ids of scenes from other UTM zones that duplicate a tile in the run's own zone."""
    usable_fraction: pd.Series | None
    """The fraction of usable pixels by scene id; None if no pixel was read."""
    alignment: Alignment | None

    @property
    def ids(self) -> tuple[str, ...]:
        """The ids of the scenes in the cube, sorted."""
        return tuple(sorted(self.cube["scene_id"].values.tolist()))


def open_scenes(
    config: RunConfig, found: pystac.ItemCollection, earlier: Earlier, *, read_pixels: bool, get_client: GetClient
) -> Scenes:
    """Open the scenes of a search, and preview the new ones. An update keeps the grid and the shifts of its matches.

    Raises
    ------
    PairError
        Fewer than two scenes have a usable pixel.
    ParameterError
        The settings of an update would change the pixels.
    """
    items, alignment = found, None
    open_items = partial(open_run_cube, config)
    if earlier.stored is not None:
        open_items = partial(_open_as_stored, config, _restore_grid(config, found, earlier, earlier.stored.dataset))
        saved = load_alignment(config.output) or read_stored_shifts(config, found)
        items, alignment = align_update(config, found, saved, earlier.scenes)
        _warn_of_late_settings(config, items, earlier, earlier.stored.dataset)
    elif read_pixels:
        items, alignment = align_run(config, found)
    cube = open_items(items)
    copies = list_copies(items, cube, keep=earlier.scenes)
    cube = drop_scenes(cube, copies)
    if not read_pixels:
        return Scenes(items, cube, copies, None, alignment)

    previewed = (earlier.choices or Choices()).usable
    # The images of an update's matched scenes may be gone.
    skipped = copies | earlier.scenes if earlier.stored is not None and earlier.choices else copies
    if n_new := sum(item.id not in previewed and item.id not in skipped for item in items):
        begin_step(f"reading previews of {format_count(n_new, 'scene')}")
    readable, usable_fraction = preview_run(config, items, get_fallbacks(found), cube, skipped, previewed, get_client)
    if readable is not items:
        cube = drop_scenes(open_items(readable), copies)
    if earlier.stored is None and (usable_fraction > 0).sum() < 2:
        raise PairError(
            "scenes",
            rule="at least two must have usable pixels in the area",
            value=usable_fraction.round(3).to_dict(),
            fix=advise("widen the dates", "set {cloud_mask=False} if the masks take snow for cloud"),
        )
    return Scenes(readable, without_empty(cube, usable_fraction), copies, usable_fraction, alignment)


def find_new_grid(config: RunConfig, items: pystac.ItemCollection | list[pystac.Item]) -> GeoBox | None:
    """Return the grid that a new run of these scenes would have; None if they share no area."""
    with suppress(GridError), suppress_log():
        return grid.geobox_of(open_run_cube(config, items))
    return None


def has_cells_of(image_grid: GeoBox | None, earlier: Earlier, stored: xr.Dataset) -> bool:
    """Test whether images on this grid give the cells of the stored matches."""
    return image_grid is not None and grid.coarsen(image_grid, _read_step(earlier)) == grid.geobox_of(stored)


def _read_step(earlier: Earlier) -> int:
    return int(earlier.history["kernel"].get("step", 1))


def _open_as_stored(config: RunConfig, image_grid: GeoBox, items: pystac.ItemCollection) -> xr.Dataset:
    cube = open_on_grid(config, items, image_grid)
    return mark_own_pixels(cube) if config.cube.resolution is None else cube


def _restore_grid(config: RunConfig, items: pystac.ItemCollection, earlier: Earlier, stored: xr.Dataset) -> GeoBox:
    """Return the grid of the images behind stored matches; refuse settings that would change their pixels."""
    old_items = _select_stored(items, earlier)
    image_grid = make_image_grid(stored, _read_step(earlier), load_mask(config.output))
    if has_lost_mask(config.output):  # only the mask tells of pixels beyond the last whole cell
        new_grid = find_new_grid(config, old_items)
        if new_grid is not None and has_cells_of(new_grid, earlier, stored):
            image_grid = new_grid
    refuse = changed_settings.refuse_change
    refuse(changed_settings.find_changed_setting(config, earlier.config, items))
    with suppress_log():
        old_cube = open_on_grid(config, old_items, image_grid)
        refuse(changed_settings.compare_with_store(old_cube.attrs, stored))
        open_as_new_run = partial(open_run_cube, config, old_items)
        refuse(changed_settings.compare_resolution(config, earlier.config, image_grid, open_as_new_run))
    return image_grid


def _warn_of_late_settings(
    config: RunConfig, items: pystac.ItemCollection, earlier: Earlier, stored: xr.Dataset
) -> None:
    """Warn of settings that cannot apply to the stored pairs."""
    changed_settings.warn_if_left_out_late(config, earlier.scenes)
    saved = earlier.config
    if saved is not None and (config.search.aoi != saved.search.aoi or config.cube.buffer != saved.cube.buffer):
        with suppress(GridError):  # without an AOI, scenes of several updates may share no area
            with suppress_log():
                requested = open_run_cube(config, _select_stored(items, earlier))
            changed_settings.warn_if_area_grew(requested, stored)


def _select_stored(items: pystac.ItemCollection, earlier: Earlier) -> list[pystac.Item]:
    """Return the scenes of the stored pairs, or all scenes if none of those is found any more."""
    stored_ids = earlier.scenes
    return [item for item in items if item.id in stored_ids] or list(items)
