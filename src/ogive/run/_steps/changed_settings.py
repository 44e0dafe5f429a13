"""Compare a run file with the stored run: refuse settings that change the pixels, and warn of ineffective changes."""

import logging
import math
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

import pystac
import xarray as xr
from odc.geo.geobox import GeoBox

from ..._advice import advise
from ...core import grid as grids
from ...core import ground, provenance
from ...core._inputs.text import decode_text
from ...core._inputs.untrusted import wrap_parse_errors
from ...core._storage.paths import AnyPath, read_file
from ...cube._bands import band_name
from ...errors import ItemError, OgiveError, ParameterError, join_names
from ...store._identity.metadata import cube_changes
from ..config import RunConfig

log = logging.getLogger("ogive")

SCENE_LIST = "the list of scenes"
"""Stands for the key of a setting if only the result of the search has changed."""
_FIELDS_WITHOUT_EFFECT = frozenset({"buffer", "sign"})
"""Fields of the section `cube` that change no pixel."""
_FIELDS_TO_RESOLVE = frozenset({"band", "resolution"})
"""Fields of `cube` in which different values can mean the same, so the resulting band or pixel size is compared."""
_MAX_VALUE_LENGTH = 120
_SCALE_TOLERANCE = 0.02
"""A pixel may differ from the requested resolution by this fraction, because a map's scale varies within a scene."""


class ChangedSetting(NamedTuple):
    """A setting whose value in the run file differs from that of the stored run."""

    key: str
    """The key of the setting in the run file, such as `cube.band`."""
    values: str
    """The new and the stored value, worded for an error message."""


def read_saved_config(output: AnyPath) -> RunConfig | None:
    """Read the settings that a run has saved in its folder; None if there are none.

    Raises
    ------
    ParameterError
        The file is damaged.
    """
    path = output / "run.json"
    content = read_file(path)
    if content is None:
        return None
    with wrap_parse_errors(f"file {path}", ParameterError):
        return RunConfig.model_validate_json(decode_text(content, "run.json"))


def find_changed_setting(
    config: RunConfig, saved: RunConfig | None, items: Iterable[pystac.Item]
) -> ChangedSetting | None:
    """Return the first field of the section `cube` that differs from the saved settings; None if there is none.

    The resolution is left to `compare_resolution`.
    """
    if saved is None:
        return None
    if config.cube.band != saved.cube.band:
        for item in items:
            try:
                new_band = band_name(item, config.cube.band)
                old_band = band_name(item, saved.cube.band)
            except ItemError:  # `open_cube` refuses the band, or leaves the scene out
                continue
            if new_band != old_band:
                return describe_change("cube.band", new_band, old_band)
    for name, new_value in config.cube:
        old_value = getattr(saved.cube, name)
        if name not in _FIELDS_WITHOUT_EFFECT | _FIELDS_TO_RESOLVE and new_value != old_value:
            return describe_change(f"cube.{name}", new_value, old_value)
    return None


def compare_resolution(
    config: RunConfig, saved: RunConfig | None, grid: GeoBox, open_new_cube: Callable[[], xr.Dataset]
) -> ChangedSetting | None:
    """Return the changed setting if `cube.resolution` asks for another pixel size than that of the run's image `grid`.

    `open_new_cube` opens the cube as a new run would. It is called only if the resolution was removed from the file.
    """
    new = config.cube.resolution
    old = None if saved is None else saved.cube.resolution
    if new is None and old is None:
        return None
    stored_size = ground.pixel_size(grid)
    requested = ground.pixel_size(grids.geobox_of(open_new_cube())) if new is None else new
    # If the saved number gave the stored pixels, any other number is a change, even one within the tolerance.
    is_edited = False
    if new is not None and old is not None and new != old:
        is_edited = math.isclose(old, stored_size, rel_tol=_SCALE_TOLERANCE)
    if is_edited or not math.isclose(requested, stored_size, rel_tol=_SCALE_TOLERANCE):
        return describe_change("cube.resolution", f"{requested:.4g} m", f"{stored_size:.4g} m")
    return None


def compare_with_store(attributes: dict[str, Any], stored: xr.Dataset) -> ChangedSetting | None:
    """Return the first attribute of a cube that differs from the provenance of the stored matches, or None."""
    stored_attributes = provenance.read(stored).get("cube", {})
    for name, (new, old) in cube_changes(attributes, stored_attributes).items():
        field = name.partition(" of ")[0]
        return describe_change(f"cube.{field}", new, old)
    return None


def refuse_change(change: ChangedSetting | None, error_class: type[OgiveError] = ParameterError) -> None:
    """Raise the error for a changed setting, if there is one."""
    if change is not None:
        adds_scenes = change.key in (SCENE_LIST, "search.datetime")
        fix = advise(
            "add new scenes with `ogive update`" if adds_scenes else "set it back",
            "choose {another output} for a new run",
            "pass {overwrite=True} to replace this one",
        )
        raise error_class(change.key, rule="must be that of the run", value=change.values, fix=fix)


def find_lost_area(new: xr.Dataset, stored: xr.Dataset | None) -> ChangedSetting | None:
    """Return the area as a changed setting if `new` matches lack a part of the stored ones."""
    if stored is not None and _reaches_beyond(stored, new):
        return ChangedSetting("search.aoi", "an area that lacks a part of the run's grid")
    return None


def _reaches_beyond(dataset: xr.Dataset, other: xr.Dataset) -> bool:
    """Test whether a dataset extends beyond the grid of another by more than a cell of that grid."""
    cells = grids.geobox_of(other)
    box = grids.geobox_of(dataset).extent.to_crs(str(cells.crs)).boundingbox
    limit = cells.boundingbox
    overhang = max(limit.left - box.left, limit.bottom - box.bottom, box.right - limit.right, box.top - limit.top)
    return bool(overhang > abs(cells.resolution.x))


def warn_if_area_grew(requested: xr.Dataset, stored: xr.Dataset) -> None:
    """Warn if the cube that a new run would open extends beyond the stored grid by more than a cell."""
    if _reaches_beyond(requested, stored):
        log.warning(
            "search.aoi and cube.buffer now give an area that reaches beyond the run's grid, which does not grow. "
            "Fix: make a new run in another folder"
        )


def warn_if_left_out_late(config: RunConfig, stored_scenes: set[str]) -> None:
    """Warn of scenes in `search.leave_out` whose pairs are stored already."""
    if late := sorted(stored_scenes.intersection(config.search.leave_out)):
        log.warning(
            "search.leave_out: the old pairs of %s stay in the velocity and the series; only new pairs avoid these "
            "scenes. Fix: make a new run in another folder",
            join_names(late),
        )


def describe_change(key: str, new: object, old: object) -> ChangedSetting:
    """Word the new and the stored value of a setting; long ones, such as outlines, are cut."""
    now, then = ("empty" if value is None else f"{value!s:.{_MAX_VALUE_LENGTH}}" for value in (new, old))
    return ChangedSetting(key, f"{now}, in the run {then}")
