"""`analyse`: renew the results of the analyses alone, from the velocities in a run's folder."""

import logging
from pathlib import Path
from typing import Any

import pystac

from .. import store
from ..core._advice import advise_in
from ..cube import usable_share
from ..errors import command
from ._advice import RUN_FILE
from ._analyses.steps import prepare_analyses, write_analyses, write_masks
from ._run import aligned, find, open_run_cube, without_empty
from ._steps.fronts import has_current_flags
from ._steps.scenes import select_items
from ._steps.series_update import is_finished_store
from .config import SERIES, VELOCITY, RunConfig

log = logging.getLogger("ogive")


@advise_in(RUN_FILE)
def analyse(config: RunConfig, *, client: Any = None, progress: bool = True) -> None:
    """Write the results of the sections `elevation` and `structure` from a run's velocities; `run` does this itself.

    The velocities stay as they are. To remove those beyond other calving fronts, use `update`.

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
    output = Path(config.output)
    velocity = store.open_velocity(output / VELOCITY)
    analyses = prepare_analyses(config, velocity, lambda: _find_items(config))
    write_masks(config, analyses)
    if not has_current_flags(config, velocity):
        text = "the velocities are not flagged by the calving fronts of these settings. Fix: %s"
        log.warning(text, command("ogive", "update", "run.yaml"))
    has_series = is_finished_store(output / SERIES) and config.invert is not None
    series = store.open_velocity(output / SERIES) if has_series else None
    write_analyses(config, analyses, series, client=client, progress=progress)


def _find_items(config: RunConfig) -> list[pystac.Item]:
    """Search for the scenes of a run, align them, and drop those without a usable pixel."""
    items = aligned(config, find(config))
    cube = open_run_cube(config, items)
    return select_items(items, without_empty(cube, usable_share(items, cube, config.cube.band, sign=config.cube.sign)))
