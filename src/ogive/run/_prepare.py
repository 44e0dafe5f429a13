"""All that a run does before it writes: find its scenes, make its choices, and build the lazy matches."""

import logging
from collections.abc import Collection
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from tempfile import TemporaryDirectory
from typing import Any

import numpy as np
import pandas as pd
import pystac
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise, advise_in
from ..core import provenance
from ..core._runtime.progress import begin_step
from ..core._runtime.quiet import suppress_log
from ..core._runtime.tasks import get_current_client
from ..core._runtime.words import format_count
from ..core._storage import storage_of
from ..core._storage._ledger import is_store
from ..core._storage.paths import as_path
from ..cube._io.cache_policy import reserve_run
from ..cube._overcast import find_overcast
from ..cube._repeats import find_native_pixels, find_repeated_images, mark_native_pixels
from ..errors import PairError, ParameterError, StoreError, join_names
from ..track import radar, stack_of, track
from ..track._coarse import MAX_SPEED_M_PER_YR, MIN_SCENES, decide_relief
from ..track.ladder import candidate_pairs
from ._advice import RUN_FILE
from ._analyses.base import Analysis
from ._analyses.steps import check_result_names, prepare_analyses
from ._borrow import RunScenes, add_borrowed_pairs, borrow_scenes
from ._defaults.choices import (
    AreaChoice,
    Choices,
    UserKernel,
    choose,
    keep_recorded,
    load_choices,
    may_thin,
    uses_multipass,
)
from ._defaults.left_out import list_left_out
from ._defaults.speckle import is_surface_brief
from ._defaults.survey import Survey, map_motion, survey_speed
from ._defaults.thinning import thin_run_pairs
from ._fallbacks import Fallbacks, get_fallbacks, preview_run
from ._schema.region import assert_usable_output, is_region
from ._search import find_stored_scenes, open_run_cube, resolve_config, without_empty
from ._stages import find_change
from ._steps.alignment import Alignment, align_run
from ._steps.areas import check_areas, check_periods
from ._steps.cells import choose_cells, flag_other_cells, restore_cells
from ._steps.changed_settings import find_changed_setting, find_lost_area, read_saved_config, refuse_change
from ._steps.cleaning import apply_filters
from ._steps.glaciers import check_glaciers
from ._steps.ice import Ice, choose_ice, rasterize_ice, restore_ice
from ._steps.only_copy import assert_reproducible
from ._steps.outlines import assume_ice, may_assume_ice, restore_outlines
from ._steps.previews import GetClient
from ._steps.rematch import assert_scenes_found
from ._steps.scenes import list_matched_scenes, select_items
from ._steps.series import plan_series
from ._steps.sharing import compute_here
from ._steps.stable import (
    check_masks,
)
from ._steps.stored_pairs import choose_batch, open_begun_matches, order_pairs, restore_stored_cube
from ._steps.zones import drop_scenes, list_copies
from .config import MATCHES, RunConfig, find_match_obstacle, pair_rules, read_history

log = logging.getLogger("ogive")

_SETTINGS_OF_PAIRS = ("cube", "pairs", "kernel", "all_cells", "stack")
"""With other values of these, matches that are made again would be another run, and not its renewal."""


@dataclass(frozen=True)
class PreparedRun:
    """A run of one area that is ready to be matched. Nothing has been written yet."""

    config: RunConfig
    """The settings, with the defaults of the sensor, and with the outlines that the run assumes in `stable.ice`."""
    cube: xr.Dataset
    """The usable scenes on one grid; lazy."""
    matches: xr.Dataset
    """The raw velocities of all pairs; lazy."""
    choices: Choices
    """The settings that the run has chosen because its file omits them."""
    alignment: Alignment | None
    """The shifts of user-supplied images; None if the run was prepared without reading pixels."""
    cells: NDArray[np.bool_] | None
    """The mask (y, x) of the cells that are matched; None if all are."""
    left_out: dict[str, str]
    """The reason why a scene is in no pair, by the id of the scene."""
    analyses: dict[str, Analysis]
    """The analyses that the run file asks for, by the name of their section. Their inputs are checked."""
    is_new: bool = False
    """True if matches in the output come from another run: this one saves its own choices, and may replace them."""
    obstacle: str = ""
    """Why the matches in the output cannot be continued, so that this run takes their place; empty if they can."""


@dataclass(frozen=True)
class _Scenes:
    """The scenes of a new or resumed run."""

    items: pystac.ItemCollection
    """All scenes that were found, with unreadable products replaced by their fallbacks."""
    cube: xr.Dataset
    """The scenes that may be paired: those with a usable pixel that are neither screened out nor in `copies`."""
    copies: set[str]
    """The ids of scenes from other UTM zones that duplicate a tile in the run's own zone."""
    usable_fraction: pd.Series | None
    """The fraction of usable pixels by scene id; None if no previews were read."""


def prepare_for_output(
    config: RunConfig,
    *,
    items: pystac.ItemCollection | None = None,
    kernel: UserKernel | None = None,
    overwrite: bool = False,
    get_client: GetClient = get_current_client,
    obstacle: str = "",
) -> PreparedRun:
    """Check the output folder, and prepare to resume its run; with `overwrite` or an `obstacle`, to replace that."""
    check_output(config)
    with compute_here(config):
        if overwrite:
            return _prepare_anew(config, items=items, kernel=kernel, get_client=get_client)
        return _prepare_to_resume(config, items, kernel, get_client, obstacle)


def check_output(config: RunConfig) -> None:
    """Raise a ParameterError if the output cannot be the folder of this run."""
    assert_usable_output(config.output)
    if not config.region.wanted and is_region(config.output):
        raise ParameterError("output", rule="holds the run of a region", value=config.output, fix="choose another name")


def _prepare_to_resume(
    config: RunConfig,
    items: pystac.ItemCollection | None,
    kernel: UserKernel | None,
    get_client: GetClient,
    obstacle: str,
) -> PreparedRun:
    """Prepare a run. If the output holds matches, reuse their saved choices, and refuse changes to the images."""
    output = as_path(config.output)
    config, items = resolve_config(config, items, kernel)
    if is_store(storage_of(output / MATCHES)):
        with suppress(ParameterError):  # a damaged run.json is rewritten; `write` still compares the store
            change = find_changed_setting(config, read_saved_config(output), items)
            refuse_change(change, StoreError)
    prepared = prepare_matching(config, items=items, kernel=kernel, get_client=get_client, obstacle=obstacle)
    if not prepared.obstacle:  # their scenes were all found
        assert_reproducible(output, prepared.matches)
    return prepared


def _prepare_anew(config: RunConfig, **options: Any) -> PreparedRun:
    """Prepare a run as if its output were empty: no choice, shift or default of an earlier run applies."""
    with TemporaryDirectory() as empty_folder:
        prepared = prepare_matching(config.model_copy(update={"output": empty_folder}), **options)
    # These two checks look for inputs among the results, so they are repeated with the real output.
    check_areas(config, prepared.matches)
    check_result_names(config)
    return replace(prepared, config=prepared.config.model_copy(update={"output": config.output}))


def _prepare_to_rematch(config: RunConfig, items: pystac.ItemCollection, obstacle: str, **options: Any) -> PreparedRun:
    """Prepare a new run in the place of matches with an `obstacle`. It must have their settings, area and scenes."""
    assert_scenes_found(as_path(config.output) / MATCHES, find_stored_scenes(config, items).gone)
    prepared = _prepare_anew(config, items=items, **options)
    with suppress(ParameterError):  # a damaged run.json is rewritten
        if saved := read_saved_config(as_path(config.output)):
            refuse_change(find_change(config, saved, _SETTINGS_OF_PAIRS), StoreError)
    refuse_change(find_lost_area(prepared.matches, open_begun_matches(config)), StoreError)
    return replace(prepared, obstacle=obstacle)


@advise_in(RUN_FILE)
def prepare_matching(
    config: RunConfig,
    *,
    check: bool = True,
    items: pystac.ItemCollection | None = None,
    kernel: UserKernel | None = None,
    get_client: GetClient = get_current_client,
    obstacle: str = "",
) -> PreparedRun:
    """Search for scenes, open the cube, choose pairs, and build the lazy matches; `prepare` has the parameters."""
    # 1. The scenes.
    config, items = resolve_config(config, items, kernel)
    if obstacle := obstacle or find_match_obstacle(config.output):
        return _prepare_to_rematch(config, items, obstacle, check=check, kernel=kernel, get_client=get_client)
    found = items
    fallbacks = get_fallbacks(items)
    choices = load_choices(config.output)
    history = read_history(config.output)
    is_choosing = choices is None
    reserve_run()
    polygon = AreaChoice()
    if is_choosing and may_assume_ice(config):
        config, polygon = _choose_outlines(config, items, read_pixels=check)
    else:
        config = restore_outlines(config)
    alignment = None
    if check:
        items, alignment = align_run(config, items)
    scenes = _open_scenes(config, items)
    if check:
        scenes = _preview_scenes(config, scenes, fallbacks, choices, get_client)
    screening = choices or Choices()
    if check and is_choosing:
        keep = history.get("items", ())
        repeated = find_repeated_images(scenes.cube, keep)
        screening = Choices(overcast=_screen_scenes(config, scenes, keep), repeated=repeated)
    scenes = replace(scenes, cube=drop_scenes(scenes.cube, screening.screened))
    cube = scenes.cube

    # 2. The choices. A begun run keeps those that it has saved, and makes them again if they are lost.
    ice, step = (_resume_ice(config, cube, kernel), None) if history else choose_ice(config, cube, kernel)
    if choices is None:
        choices = choose(config, cube, kernel, partial(_survey_scenes, config, scenes))
        choices = replace(choices, step=step, polygon=polygon, overcast=screening.overcast, repeated=screening.repeated)
        if scenes.usable_fraction is not None:
            choices = choices.keep_previews(scenes.usable_fraction)
        may_be_enlarged = not history or provenance.OWN_PIXELS in history
        if check and may_be_enlarged and config.cube.resolution is None:
            choices = replace(choices, native_pixels=find_native_pixels(cube, {}))
        if history:
            choices = keep_recorded(choices, history)
    own = RunScenes(scenes.items, mark_native_pixels(cube, choices.native_pixels), choices, alignment)
    _, cube, choices, alignment = borrow_scenes(config, found, own, is_update=False)

    # 3. The lazy matches. The cells are chosen on the grid of the matches, so these may be built twice.
    is_removed = provenance.RELIEF in history if history else may_remove_relief(cube, choices)
    cube_to_match = decide_relief(restore_stored_cube(config, cube), is_removed=is_removed)
    pairs = pairs_of(config, cube_to_match, choices, check=check)
    kernel = choices.kernel(config, history) if kernel is None else kernel
    options: dict[str, Any] = {"stack": config.stack, "unreadable": config.unreadable, "ice": ice}
    if stack_of(kernel, config.stack) is None:
        pairs = order_pairs(config, cube_to_match, pairs)
        options["batch"] = choose_batch(config, cube_to_match, len(pairs), kernel)
    matches = track(cube_to_match, pairs, kernel, **options)
    check_masks(config, matches)
    check_glaciers(config, matches)
    cells = restore_cells(config, matches) if history else choose_cells(config, matches)
    if cells is not None:
        matches = track(cube_to_match, pairs, kernel, where=cells, **options)
        matches = flag_other_cells(matches, cells)

    # 4. The later steps.
    try_later_steps(config, matches)
    analyses = prepare_analyses(config, matches, partial(select_items, scenes.items, cube), read_pixels=check)
    paired_ids = {*pairs["id1"], *pairs["id2"]}
    return PreparedRun(
        config=config,
        cube=cube,
        matches=matches,
        choices=choices,
        alignment=alignment,
        cells=cells,
        left_out=list_left_out(config, scenes.items, cube, paired_ids, scenes.copies, choices.screened),
        analyses=analyses,
    )


def may_remove_relief(cube: xr.Dataset, choices: Choices) -> bool:
    """Test whether a new run of these scenes matches their moving texture, if their pixels are coarse."""
    return cube.sizes["time"] >= MIN_SCENES and not choices.survey.has_ice_above(MAX_SPEED_M_PER_YR)


def _choose_outlines(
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


def _open_scenes(config: RunConfig, items: pystac.ItemCollection) -> _Scenes:
    """Open the cube of a run without duplicate scenes from other UTM zones; no pixel is read."""
    cube = open_run_cube(config, items)
    copies = list_copies(items, cube, keep=list_matched_scenes(config.output))
    return _Scenes(items, drop_scenes(cube, copies), copies, usable_fraction=None)


def _preview_scenes(
    config: RunConfig, scenes: _Scenes, fallbacks: Fallbacks, choices: Choices | None, get_client: GetClient
) -> _Scenes:
    """Read a preview of each scene that was not previewed before; replace unreadable scenes, and drop empty ones.

    Raises
    ------
    PairError
        Fewer than two scenes have a usable pixel.
    """
    previewed = {} if choices is None else choices.usable
    n_new = sum(item.id not in previewed and item.id not in scenes.copies for item in scenes.items)
    if n_new:
        begin_step(f"reading previews of {format_count(n_new, 'scene')}")
    cube = scenes.cube
    items, usable_fraction = preview_run(config, scenes.items, fallbacks, cube, scenes.copies, previewed, get_client)
    if items is not scenes.items:  # some were replaced
        cube = drop_scenes(open_run_cube(config, items), scenes.copies)
    if (usable_fraction > 0).sum() < 2:
        raise PairError(
            "scenes",
            rule="at least two must have usable pixels in the area",
            value=usable_fraction.round(3).to_dict(),
            fix=advise("widen the dates", "set {cloud_mask=False} if the masks take snow for cloud"),
        )
    return _Scenes(items, without_empty(cube, usable_fraction), scenes.copies, usable_fraction)


def _screen_scenes(config: RunConfig, scenes: _Scenes, keep: Collection[str]) -> tuple[str, ...]:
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


def _survey_scenes(config: RunConfig, scenes: _Scenes, candidates: pd.DataFrame) -> Survey:
    """Measure the speed of the ice in a few candidate pairs. A run that has read no previews measures nothing."""
    if scenes.usable_fraction is None:
        return Survey()
    outlined = rasterize_ice(config, scenes.cube)
    ice = outlined if isinstance(outlined, np.ndarray) else None
    survey = survey_speed(scenes.items, scenes.cube, candidates, scenes.usable_fraction, config.cube, ice=ice)
    if not radar.is_radar(candidates["sensor"]):
        return survey
    return replace(survey, is_brief=is_surface_brief(scenes.cube, candidates, ice))


def _resume_ice(config: RunConfig, cube: xr.Dataset, kernel: UserKernel | None) -> Ice:
    """Return the ice mask that the stored matches use.

    A changed kernel or area raises no error here: `write` refuses it later, and says why.
    """
    if not uses_multipass(config, kernel):
        return None
    ice = restore_ice(config.output, partial(rasterize_ice, config, cube))
    if isinstance(ice, np.ndarray) and ice.shape != (cube.sizes["y"], cube.sizes["x"]):
        ice = rasterize_ice(config, cube)
    return ice


def pairs_of(
    config: RunConfig,
    cube: xr.Dataset,
    choices: Choices,
    *,
    check: bool = True,
    matched: Collection[tuple[str, ...]] = (),
) -> pd.DataFrame:
    """Select the pairs of a run.

    Parameters
    ----------
    config : RunConfig
    cube : xr.Dataset
    choices : Choices
    check : bool
        Read radar images, and drop the pairs that are affected by melt.
    matched : collection of (id, id)
        The scene ids of the pairs that are matched already. If a dense archive is thinned, these pairs are kept, and
        others are chosen only where they add coverage or precision.
    """
    own_scenes = drop_scenes(cube, choices.borrowed)
    pairs = choices.pairs(config, own_scenes)
    if may_thin(config):
        pairs = thin_run_pairs(pairs, own_scenes, choices, matched)
    pairs = add_borrowed_pairs(config, pairs, cube, choices)
    if not check or not radar.is_radar(pairs["sensor"]):
        return pairs
    stable = config.stable
    if not stable.named:
        log.warning(
            "radar scenes may lie 2 px apart, which looks like flow: name outlines in the setting stable.ice or "
            "stable.rock"
        )
    return radar.without_melt(cube, pairs, stable.ice, crs=stable.crs, max_change=config.max_backscatter_change)


def try_later_steps(config: RunConfig, matches: xr.Dataset) -> None:
    """Build the later steps on the lazy matches, so that a wrong filter or period fails now and not hours later."""
    has_own_filters = config.filters != RunConfig.model_fields["filters"].default
    filtered = apply_filters(config, matches) if has_own_filters else matches
    series, _ = plan_series(config, filtered)
    check_areas(config, matches)
    check_periods(config, matches if series is None else series)
