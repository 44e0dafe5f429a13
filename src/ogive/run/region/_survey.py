"""The survey of a unit, as a task: which scenes show its ice, and how fast the ice is."""

import math
from collections.abc import Sequence
from dataclasses import replace
from os.path import exists
from typing import Any

import numpy as np
import pandas as pd
import pystac
import xarray as xr

from ...core._inputs.urls import is_url
from ...cube import open_cube, quality
from ...cube._io.loaders import with_overviews
from ...errors import PairError, ReadError
from .._defaults.choices import choose
from .._defaults.survey import Survey, survey_speed
from ..config import RunConfig
from ._ice import add_ice_pixels
from ._logs import only_new_warnings
from ._pairs import select_scenes_on_ice
from ._scenes import UnitScenes
from ._units import Unit

_PREVIEW_CELLS = 2
"""Cells along a pixel of a preview: 160 m for Sentinel-2, which its files hold as an overview."""
_MAX_FILES_CHECKED = 16
"""Each costs a query of every worker."""


def sample_local_scenes(units: Sequence[UnitScenes]) -> list[str]:
    """List a few files of scenes, spread over units and dates, that this process sees and workers must see too."""
    step = max(1, math.ceil(len(units) / _MAX_FILES_CHECKED))
    hrefs = (asset.href for scenes in units[::step] for item in scenes.unpack() for asset in item.assets.values())
    files = [href for href in hrefs if not is_url(href) and exists(href)]  # noqa: PTH110  # a long name is no error
    return files[:: max(1, math.ceil(len(files) / _MAX_FILES_CHECKED))]


def survey_unit(unit: Unit, scenes: UnitScenes, config: RunConfig, shapes: Any = None) -> tuple[Unit, dict[str, str]]:
    """Preview the new scenes of a unit, and choose its baselines and search range if it has none yet.

    `shapes` is from `select_shapes`.

    Returns
    -------
    Unit
    dict of str to str
        The scenes that can never be read, and why. They are not recorded, so the next run tries them again.

    Raises
    ------
    ReadError
        A scene cannot be read for the moment, or most cannot be read at all.
    """
    with only_new_warnings():
        unit = add_ice_pixels(unit, shapes, config)
        items = select_scenes_on_ice(unit, scenes.unpack())
        shares, errors = _preview(unit, [item for item in items if item.id not in unit.usable], config)
        if 2 * len(errors) > len(items):
            raise next(iter(errors.values()))
        unit = replace(unit, usable=dict(sorted((unit.usable | shares).items())))
        clear = [item for item in items if unit.usable.get(item.id, 0) > 0]
        if unit.choices is None and len(clear) > 1:
            cube, wanted = unit.open_cube(clear, config), np.logical_or(*unit.unpack_masks())

            def survey(candidates: pd.DataFrame) -> Survey:
                return survey_speed(
                    pystac.ItemCollection(clear), cube, candidates, pd.Series(unit.usable), config.cube, wanted
                )

            try:
                unit = replace(unit, choices=replace(choose(config, cube, None, survey), strips=unit.strips))
            except PairError:  # clouds have left no pair; later scenes may bring some
                return unit, {scene: str(error) for scene, error in errors.items()}
    return unit, {scene: str(error) for scene, error in errors.items()}


def _preview(unit: Unit, items: list[pystac.Item], config: RunConfig) -> tuple[dict[str, float], dict[str, ReadError]]:
    """Return the share of the ice that each scene shows, and the errors of those that can never be read."""
    if not items:
        return {}, {}
    rows, columns = (k // _PREVIEW_CELLS for k in np.nonzero(unit.unpack_masks()[1]))
    top, left = int(rows.min()), int(columns.min())
    grid = unit.cells.zoom_out(_PREVIEW_CELLS)[top : int(rows.max()) + 1, left : int(columns.max()) + 1]
    section, shares, errors = config.cube, {}, {}
    options: dict[str, Any] = {"loader": with_overviews("odc"), "resampling": "nearest", "sign": section.sign}
    cube: xr.Dataset = open_cube(items, section.band, grid=grid, cloud_mask=section.cloud_mask, **options)
    for k, scene in enumerate(cube["scene_id"].values):
        try:
            is_usable = quality.usable(cube["mask"][k].values)
            if is_usable[rows - top, columns - left].any():
                is_usable &= quality.finite(cube["image"][k].values)
        except ReadError as error:
            if not error.permanent:
                raise
            errors[scene] = error
        else:
            shares[scene] = math.ceil(1000 * is_usable[rows - top, columns - left].mean()) / 1000
    return shares, errors
