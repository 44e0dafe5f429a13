"""The entry points for a run file: `run` processes one area or a region, and `analyse` redoes only the analyses."""

import logging
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

import pystac

from .. import store
from .._advice import advise_in
from ..core._runtime.progress import explain_interrupt, show_steps
from ..core._storage.paths import as_path
from ..errors import ParameterError, command
from ..store._ages import assert_same_age
from ._advice import RUN_FILE
from ._analyses.steps import prepare_analyses, write_analyses, write_masks
from ._chain import run_area
from ._defaults.choices import UserKernel
from ._scheduler import compute_on
from ._search import find, select_usable_items
from ._stages import ANALYSIS, assert_names_free
from ._steps.fronts import has_current_flags
from ._steps.outlines import restore_outlines
from ._steps.records import is_finished_store
from .config import SERIES, VELOCITY, RunConfig

if TYPE_CHECKING:
    from distributed import Client

log = logging.getLogger("ogive")


@explain_interrupt()
def run(
    config: RunConfig,
    *,
    client: "Client | None" = None,
    progress: bool = True,
    kernel: UserKernel | None = None,
    watch: Callable[[str, dict[str, Any] | None], None] | None = None,
    items: pystac.ItemCollection | None = None,
    overwrite: bool = False,
) -> Any:
    """Run the whole job; after an interruption, call it again to resume.

    Parameters
    ----------
    config : RunConfig
    client : distributed.Client, optional
        Default: the cluster that `config.cluster` specifies.
    progress : bool
        Show progress on the terminal.
    kernel, items
        As in `prepare`.
    watch : callable, optional
        As in `ogive.write`, with the path of the store as its first argument.
    overwrite : bool
        Replace an earlier run in the output, as if the output were empty. Matches that are still right are kept, and
        so are files that no run wrote. The old run stays until the new one is complete.

    Returns
    -------
    RunResult, or RegionResult for a run file with a section `region`

    Raises
    ------
    OgiveError
        See `prepare`, `ogive.write` and `ogive.measure_region`.
    """
    if not config.region.wanted:
        with show_steps("", progress):
            return run_area(
                config, client=client, progress=progress, kernel=kernel, watch=watch, items=items, overwrite=overwrite
            )
    if kernel is not None:
        raise ParameterError(
            "kernel", rule="must be one of ogive's kernels for a region", fix="name it in the run file"
        )
    from .region import run_region  # loads matplotlib

    with show_steps("mapping the region", progress):
        return run_region(config, client=client, watch=watch, source=items, overwrite=overwrite)


@advise_in(RUN_FILE)
@explain_interrupt()
def analyse(config: RunConfig, *, client: "Client | None" = None, progress: bool = True) -> None:
    """Write the results of the sections `elevation` and `structure` from a run's velocities; `run` does this itself.

    The velocities stay as they are. If the calving fronts have changed, `update` removes the velocities beyond them.

    Parameters
    ----------
    config : RunConfig
        Its `output` holds `velocity.zarr`, and perhaps `series.zarr`. Results that need images search as the run did.
    client : distributed.Client, optional
    progress : bool

    Raises
    ------
    OgiveError
        The velocity is missing or unfinished, or an input is wrong.
    """
    with compute_on(client, config.patience):
        _analyse(restore_outlines(config), client=client, progress=progress)


def _analyse(config: RunConfig, *, client: "Client | None", progress: bool) -> None:
    output = as_path(config.output)
    velocity = store.open_store(output / VELOCITY)
    analyses = prepare_analyses(config, velocity, lambda: select_usable_items(config, find(config)))
    assert_names_free(config, [ANALYSIS])
    write_masks(config, analyses)
    if not has_current_flags(config, velocity):
        text = "the velocities are not flagged by the calving fronts of these settings. Fix: %s"
        log.warning(text, command("ogive", "update", "run.yaml"))
    has_series = is_finished_store(output / SERIES) and config.invert is not None
    series = store.open_velocity(output / SERIES) if has_series else None
    assert_same_age(output / SERIES, series)
    write_analyses(config, analyses, series, client=client, progress=progress)
