"""All that a run does before it writes: get its plan, and check its output and the inputs of its later stages."""

from dataclasses import dataclass, replace
from tempfile import TemporaryDirectory
from typing import Any

import pystac
import xarray as xr

from .._advice import advise_in
from ..core._runtime.tasks import get_current_client
from ..core._storage.paths import as_path
from ..errors import ParameterError, StoreError
from ._advice import RUN_FILE
from ._analyses.base import Analysis
from ._analyses.steps import check_result_names, prepare_analyses
from ._defaults.choices import UserKernel
from ._plan.area import plan_area
from ._plan.earlier import read_earlier
from ._plan.plan import Plan
from ._schema.region import assert_usable_output, is_region
from ._search import find_stored_scenes, resolve_config
from ._stages import find_change
from ._steps.areas import check_areas, check_periods
from ._steps.cells import flag_other_cells
from ._steps.changed_settings import find_changed_setting, find_lost_area, refuse_change
from ._steps.cleaning import apply_filters
from ._steps.only_copy import assert_reproducible
from ._steps.previews import GetClient
from ._steps.rematch import assert_scenes_found
from ._steps.series import plan_series
from ._steps.sharing import compute_here
from ._steps.stored_pairs import open_begun_matches
from .config import MATCHES, RunConfig, find_match_obstacle

_SETTINGS_OF_PAIRS = ("cube", "pairs", "kernel", "all_cells", "stack")
"""With other values of these, matches that are made again would be another run, and not its renewal."""


@dataclass(frozen=True)
class PreparedRun:
    """A run of one area that is ready to be matched. Nothing has been written yet."""

    plan: Plan
    matches: xr.Dataset
    """The raw velocities of all pairs; lazy."""
    analyses: dict[str, Analysis]
    """The analyses that the run file asks for, by the name of their section. Their inputs are checked."""
    is_new: bool = False
    """True if matches in the output come from another run: this one saves its own choices, and may replace them."""

    def with_plan(self, **changes: Any) -> "PreparedRun":
        """Return a copy whose plan has other fields, such as its output in `config`; the matches stay."""
        return replace(self, plan=replace(self.plan, **changes))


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
    config, items = resolve_config(config, items, kernel)
    if (earlier := read_earlier(config)).history:
        refuse_change(find_changed_setting(config, earlier.config, items), StoreError)
    prepared = prepare_matching(config, items=items, kernel=kernel, get_client=get_client, obstacle=obstacle)
    if not prepared.plan.obstacle:  # their scenes were all found
        assert_reproducible(as_path(config.output), prepared.matches)
    return prepared


def _prepare_anew(config: RunConfig, **options: Any) -> PreparedRun:
    """Prepare a run as if its output were empty: no choice, shift or default of an earlier run applies."""
    with TemporaryDirectory() as empty_folder:
        prepared = prepare_matching(config.model_copy(update={"output": empty_folder}), **options)
    # These two checks look for inputs among the results, so they are repeated with the real output.
    check_areas(config, prepared.matches)
    check_result_names(config)
    return prepared.with_plan(config=prepared.plan.config.model_copy(update={"output": config.output}))


def _prepare_to_rematch(config: RunConfig, items: pystac.ItemCollection, obstacle: str, **options: Any) -> PreparedRun:
    """Prepare a new run in the place of matches with an `obstacle`. It must have their settings, area and scenes."""
    assert_scenes_found(as_path(config.output) / MATCHES, find_stored_scenes(config, items).gone)
    prepared = _prepare_anew(config, items=items, **options)
    if saved := read_earlier(config).config:
        refuse_change(find_change(config, saved, _SETTINGS_OF_PAIRS), StoreError)
    refuse_change(find_lost_area(prepared.matches, open_begun_matches(config)), StoreError)
    return prepared.with_plan(obstacle=obstacle)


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
    """Search for scenes, get the plan, and try the later stages on its lazy matches; `prepare` has the parameters."""
    config, items = resolve_config(config, items, kernel)
    if obstacle := obstacle or find_match_obstacle(config.output):
        return _prepare_to_rematch(config, items, obstacle, check=check, kernel=kernel, get_client=get_client)
    plan = plan_area(config, items, read_earlier(config), kernel=kernel, read_pixels=check, get_client=get_client)
    matches = flag_other_cells(plan.matches, plan.cells)
    try_later_steps(plan.config, matches)
    analyses = prepare_analyses(plan.config, matches, lambda: plan.items, read_pixels=check)
    return PreparedRun(plan, matches, analyses)


def try_later_steps(config: RunConfig, matches: xr.Dataset) -> None:
    """Build the later steps on the lazy matches, so that a wrong filter or period fails now and not hours later."""
    has_own_filters = config.filters != RunConfig.model_fields["filters"].default
    filtered = apply_filters(config, matches) if has_own_filters else matches
    series, _ = plan_series(config, filtered)
    check_areas(config, matches)
    check_periods(config, matches if series is None else series)
