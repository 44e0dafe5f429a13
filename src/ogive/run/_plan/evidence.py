"""Make a run's `Choices` from its images: which scenes are spoilt, how fast the ice is, and if its area is ice."""

import logging
from collections.abc import Collection
from dataclasses import replace
from functools import partial

import numpy as np
import pandas as pd
import pystac
import xarray as xr

from ..._advice import advise
from ...core import provenance
from ...core._runtime.quiet import suppress_log
from ...core._runtime.words import format_count
from ...cube._overcast import find_overcast
from ...cube._repeats import find_native_pixels, find_repeated_images
from ...errors import join_names
from ...track import radar
from ...track.ladder import candidate_pairs
from .._defaults.choices import AreaChoice, Choices, UserKernel, choose
from .._defaults.speckle import is_surface_brief
from .._defaults.survey import Survey, map_motion, survey_speed
from .._search import open_run_cube
from .._steps.ice import rasterize_ice
from .._steps.outlines import assume_ice
from .._steps.zones import drop_scenes, list_copies
from ..config import RunConfig, pair_rules
from .earlier import Earlier
from .scenes import Scenes

log = logging.getLogger("ogive")


def choose_outlines(
    config: RunConfig, items: pystac.ItemCollection, *, read_pixels: bool
) -> tuple[RunConfig, AreaChoice]:
    """Return the config with the outlines in `stable.ice`, and whether a new run treats its area as an ice outline."""
    with suppress_log():  # the run opens its cube again, once the images are aligned
        cube = open_run_cube(config, items)
        cube = drop_scenes(cube, list_copies(items, cube))

        def map_optical_motion() -> xr.DataArray | None:
            is_radar = radar.is_radar(cube["sensor"].values)
            candidates = candidate_pairs(cube, pair_rules(config.pairs))
            if is_radar or not read_pixels:
                return None
            return map_motion(items, cube, candidates, config.cube)

        return assume_ice(config, cube, map_optical_motion)


def make_choices(config: RunConfig, scenes: Scenes, earlier: Earlier, kernel: UserKernel | None) -> Choices:
    """Screen the scenes, and choose baselines and search range from the others. No matched scene is screened out."""
    screening = Choices()
    if scenes.usable_fraction is not None:
        # A new image may repeat a matched one, whose date may be the wrong one. So `track` refuses such an update.
        kept = earlier.choices
        repeated = find_repeated_images(scenes.cube, earlier.scenes) if kept is None else kept.repeated
        screening = Choices(overcast=_screen_scenes(config, scenes, earlier.scenes), repeated=repeated)
    cube = drop_scenes(scenes.cube, screening.screened)
    choices = choose(config, cube, kernel, partial(_survey_scenes, config, replace(scenes, cube=cube)))
    return replace(choices, overcast=screening.overcast, repeated=screening.repeated, scenes=scenes.ids)


def find_enlarged(config: RunConfig, scenes: Scenes, cube: xr.Dataset, earlier: Earlier) -> dict[str, float]:
    """Return the native pixel sizes of enlarged files. A begun run looks for them only if it began with some."""
    if earlier.choices is not None:
        known = earlier.choices.native_pixels
        if not known or earlier.stored is None:
            return known
        return find_native_pixels(drop_scenes(cube, {*earlier.scenes, *earlier.choices.usable}), known)
    may_be_enlarged = not earlier.history or provenance.OWN_PIXELS in earlier.history
    if scenes.usable_fraction is not None and may_be_enlarged and config.cube.resolution is None:
        return find_native_pixels(cube, {})
    return {}


def _screen_scenes(config: RunConfig, scenes: Scenes, keep: Collection[str]) -> tuple[str, ...]:
    """Return and log the ids of the overcast scenes without a cloud mask, except those to `keep`."""
    if not config.cube.cloud_mask:
        return ()
    overcast = [scene for scene in find_overcast(scenes.items, scenes.cube, config.cube.band) if scene not in keep]
    if overcast:
        n_scenes = format_count(scenes.cube.sizes["time"], "scene")
        fix = advise("set {cloud_mask=False}")
        log.warning(
            "left out %d of %s as overcast: %s. To keep them, %s", len(overcast), n_scenes, join_names(overcast), fix
        )
    return tuple(overcast)


def _survey_scenes(config: RunConfig, scenes: Scenes, candidates: pd.DataFrame) -> Survey:
    """Measure the speed of the ice in a few candidate pairs. A run that has read no previews measures nothing."""
    if scenes.usable_fraction is None:
        return Survey()
    outlined = rasterize_ice(config, scenes.cube)
    ice = outlined if isinstance(outlined, np.ndarray) else None
    usable_fraction = scenes.usable_fraction.reindex(scenes.cube["scene_id"].values, fill_value=1.0)
    survey = survey_speed(scenes.items, scenes.cube, candidates, usable_fraction, config.cube, ice=ice)
    if not radar.is_radar(candidates["sensor"]):
        return survey
    return replace(survey, is_brief=is_surface_brief(scenes.cube, candidates, ice))
