"""The plan of one area: examine its scenes and outlines, let `decide` choose, and lay out the store.

A resumed run keeps its `Choices`. An update with new scenes makes them again, as a new run would.
"""

from dataclasses import replace
from functools import partial

import numpy as np
import pystac
import xarray as xr

from ...core._runtime.tasks import get_current_client
from ...core._storage import open_ledger
from ...cube._io.cache_policy import reserve_run
from ...cube._repeats import mark_native_pixels
from ...track import stack_of
from ...track._coarse import MAX_SPEED_M_PER_YR, MIN_SCENES, decide_relief
from .._borrow import RunScenes, borrow_scenes
from .._defaults.choices import AreaChoice, Choices, UserKernel, keep_recorded, uses_multipass
from .._defaults.left_out import list_left_out
from .._search import find_stored_scenes
from .._steps.cells import choose_cells, restore_cells
from .._steps.extension import StoredMatches
from .._steps.glaciers import check_glaciers
from .._steps.ice import Ice, choose_ice, rasterize_ice, restore_ice
from .._steps.outlines import may_assume_ice, restore_outlines
from .._steps.previews import GetClient
from .._steps.scenes import select_items
from .._steps.stable import check_masks
from .._steps.stored_pairs import choose_batch, order_pairs, restore_stored_cube
from .._steps.zones import drop_scenes
from ..config import RunConfig
from .decide import Site, decide, is_extended
from .earlier import Earlier
from .evidence import choose_outlines, find_enlarged, make_choices
from .pairs import join_stored_pairs, pairs_of
from .plan import Plan
from .scenes import Scenes, find_new_grid, has_cells_of, open_scenes


def plan_area(
    config: RunConfig,
    found: pystac.ItemCollection,
    earlier: Earlier,
    *,
    kernel: UserKernel | None = None,
    read_pixels: bool = True,
    get_client: GetClient = get_current_client,
) -> Plan:
    """Return the plan for the scenes that a search has `found`. A given `kernel` is the user's own."""
    reserve_run()
    history, stored = earlier.history, earlier.stored
    asked = config

    # 1. The outlines and the scenes.
    polygon: AreaChoice | None = AreaChoice() if earlier.choices is None else earlier.choices.polygon
    if earlier.choices is None and may_assume_ice(asked):
        config, polygon = choose_outlines(asked, found, read_pixels=read_pixels)
    else:
        config = restore_outlines(asked)
    scenes = open_scenes(config, found, earlier, read_pixels=read_pixels, get_client=get_client)

    # 2. What the run file leaves open.
    is_revised = stored is not None and _may_choose_again(config, found, scenes, earlier)
    choices = _settle_choices(config, scenes, earlier, kernel, is_revised=is_revised)
    cube = drop_scenes(scenes.cube, choices.screened)
    ice, step = (_restore_ice(config, cube, kernel), choices.step) if history else choose_ice(config, cube, kernel)
    choices = replace(choices, step=step, polygon=polygon, native_pixels=find_enlarged(config, scenes, cube, earlier))
    own = RunScenes(scenes.items, mark_native_pixels(cube, choices.native_pixels), choices, scenes.alignment)
    _, cube, choices, alignment = borrow_scenes(config, found, own, is_update=stored is not None)

    # 3. The method and the pairs.
    if stored is None:
        cube = restore_stored_cube(config, cube)
    else:
        choices = replace(choices, differences=())
    site = Site(
        config=config,
        cube=cube,
        ice=ice,
        cells=None if stored is None else restore_cells(config, stored.dataset),
        removes_relief=_may_remove_relief(cube, choices, earlier),
        choices=choices,
        choose_pairs=partial(pairs_of, config, cube, choices, check=read_pixels),
        join_pairs=partial(join_stored_pairs, config, cube, choices),
        kernel=kernel,
    )
    plan = decide(site, history, stored)
    paired = {*plan.pairs["id1"], *plan.pairs["id2"], *(() if stored is None else earlier.scenes)}
    left_out = list_left_out(config, scenes.items, cube, paired, scenes.copies, choices.screened)
    plan = replace(plan, items=select_items(scenes.items, cube), alignment=alignment, left_out=left_out)

    # 4. The store.
    if stored is None:
        return _lay_out_new_store(plan, has_begun=bool(history))
    if is_revised and not plan.obstacle:
        plan = replace(plan, obstacle=_explain_other_area(asked, found, earlier))
    tile = max(chunks[0] for chunks in open_ledger(stored.path)[1].chunks[1:])
    return replace(plan, tile=tile).add_differences(*_list_kept(plan, scenes, earlier, stored))


def _may_choose_again(config: RunConfig, found: pystac.ItemCollection, scenes: Scenes, earlier: Earlier) -> bool:
    """Test whether an update has new scenes or has lost its choices, and still finds all scenes of its matches."""
    if earlier.choices is not None and not earlier.choices.has_unseen(scenes.ids):
        return False
    return not find_stored_scenes(config, found).gone


def _settle_choices(
    config: RunConfig, scenes: Scenes, earlier: Earlier, kernel: UserKernel | None, *, is_revised: bool
) -> Choices:
    """Return new, revised or kept choices, with the previews of the scenes."""
    kept = earlier.choices
    if kept is not None and earlier.stored is None:
        return kept
    choices = make_choices(config, scenes, earlier, kernel) if kept is None or is_revised else kept
    if kept is not None:
        choices = replace(choices, step=kept.step, area=kept.area, usable=kept.usable)
    elif earlier.history:
        recorded = keep_recorded(choices, earlier.history)
        choices = replace(choices, step=recorded.step) if is_revised else recorded
    return choices if scenes.usable_fraction is None else choices.keep_previews(scenes.usable_fraction)


def _restore_ice(config: RunConfig, cube: xr.Dataset, kernel: UserKernel | None) -> Ice:
    """Return the ice mask that the stored matches use.

    A changed kernel or area raises no error here: `write` refuses it later, and says why.
    """
    if not uses_multipass(config, kernel):
        return None
    ice = restore_ice(config.output, partial(rasterize_ice, config, cube))
    if isinstance(ice, np.ndarray) and ice.shape != (cube.sizes["y"], cube.sizes["x"]):
        ice = rasterize_ice(config, cube)
    return ice


def _may_remove_relief(cube: xr.Dataset, choices: Choices, earlier: Earlier) -> bool:
    """Test whether a new run of these and the matched scenes would remove the relief, if its pixels are coarse."""
    n_scenes = len({*cube["scene_id"].values, *earlier.scenes})
    return n_scenes >= MIN_SCENES and not choices.survey.has_ice_above(MAX_SPEED_M_PER_YR)


def _explain_other_area(asked: RunConfig, found: pystac.ItemCollection, earlier: Earlier) -> str:
    """Say why a new run would not take the same area for ice as the earlier one; "" if it would."""
    then = (earlier.choices or Choices()).polygon
    has_same_area = earlier.config is not None and earlier.config.search.aoi == asked.search.aoi
    if then is None or not (then.reason and has_same_area and may_assume_ice(asked)):
        return ""
    _, now = choose_outlines(asked, found, read_pixels=True)
    if now.is_ice == then.is_ice or not now.reason:
        return ""
    meaning = "the outline of the ice" if now.is_ice else "a study area"
    return f"its area is now taken as {meaning}, because {now.reason}"


def _lay_out_new_store(plan: Plan, *, has_begun: bool) -> Plan:
    """Complete the plan of a new or resumed run. Its cells are chosen on the grid of its lazy matches."""
    config = plan.config
    plan = replace(plan, stack=config.stack)
    if stack_of(plan.kernel, config.stack) is None:
        cube = decide_relief(plan.cube, is_removed=plan.removes_relief)
        pairs = order_pairs(config, cube, plan.pairs)
        plan = replace(plan, pairs=pairs, batch=choose_batch(config, cube, len(pairs), plan.kernel))
    check_masks(config, plan.matches)
    check_glaciers(config, plan.matches)
    cells = restore_cells(config, plan.matches) if has_begun else choose_cells(config, plan.matches)
    return plan if cells is None else replace(plan, cells=cells)


def _list_kept(plan: Plan, scenes: Scenes, earlier: Earlier, stored: StoredMatches) -> list[str]:
    """Say what an update keeps that a new run would choose anew. Edited outlines have their own note and warning."""
    kept = []
    if plan.choices.has_unseen(scenes.ids):
        kept.append("it keeps its first choices, because some of its scenes are no longer found")
    if is_extended(plan, earlier.history, stored):
        if plan.alignment and any(shift.measured for shift in plan.alignment.shifts.values()):
            kept.append("its images stay aligned to the first reference")
        if not has_cells_of(find_new_grid(plan.config, scenes.items), earlier, stored.dataset):
            kept.append("it keeps its first grid")
    return kept
