"""The public functions that prepare and match a run, for users' programs and for generated scripts.

Their released interface returns a cube and a velocity, and puts all other results into `cube.encoding`. Only this file
converts between that form and `PreparedRun`, which ogive uses internally.
"""

from dataclasses import replace
from typing import Any

import pystac
import xarray as xr

from .. import store
from ..core._storage.paths import as_path
from ._analyses.base import Analysis
from ._defaults.choices import UserKernel
from ._prepare import PreparedRun, prepare_for_output, prepare_matching
from ._run import choose_destination, match_pairs
from .config import MATCHES, RunConfig, find_match_obstacle


def prepare(
    config: RunConfig,
    *,
    check: bool = True,
    items: pystac.ItemCollection | None = None,
    kernel: UserKernel | None = None,
) -> tuple[xr.Dataset, xr.Dataset]:
    """Search for scenes, open the cube, choose pairs, and build the lazy velocity of a run.

    Parameters
    ----------
    config : RunConfig
    check : bool
        Read a coarse preview of every scene, drop scenes without a usable pixel, and refuse to start if too few remain.
        Then measure the speed of the ice in a few pairs, to choose the settings that the run file omits. Also align
        the DEMs of `elevation`. If false, a new run gets the default pairs for ice of unknown speed.
    items : pystac.ItemCollection, optional
        The result of an earlier call of `find`.
    kernel : Kernel or callable, optional
        Overrides the kernel of the run file. A user-supplied kernel is passed here, because a run file names no code.

    Returns
    -------
    cube, velocity : xr.Dataset
        Both lazy. `cube.encoding` holds the chosen settings (`choices`), `cells`, shifts (`alignment`) and `analyses`.

    Raises
    ------
    OgiveError
        The run cannot start; nothing has been written.
    """
    prepared = prepare_matching(config, check=check, items=items, kernel=kernel)
    return _describe_cube(prepared), prepared.matches


def prepare_run(
    config: RunConfig,
    *,
    items: pystac.ItemCollection | None = None,
    kernel: UserKernel | None = None,
    overwrite: bool = False,
) -> tuple[RunConfig, xr.Dataset, xr.Dataset, dict[str, Analysis]]:
    """Check the output of a run, and prepare to resume the run there or, with `overwrite`, to replace it.

    Returns
    -------
    config : RunConfig
        With the defaults of its sensor, and with the outlines that the run assumes.
    cube, matching : xr.Dataset
        The cube and the lazy velocity, as from `prepare`.
    analyses : dict
        The analyses that the run file asks for, to be passed to `write_masks` and `write_analyses`.
    """
    prepared = prepare_for_output(config, items=items, kernel=kernel, overwrite=overwrite)
    return prepared.plan.config, _describe_cube(prepared), prepared.matches, prepared.analyses


def write_matches(
    config: RunConfig, cube: xr.Dataset, matching: xr.Dataset, *, overwrite: bool = False, **options: Any
) -> xr.Dataset:
    """Match the pairs that `prepare_run` has prepared, and open their store; options as in `write_velocity`.

    The settings that the run has chosen are saved first.
    """
    plan = replace(cube.encoding["plan"], config=config, cube=cube, obstacle=find_match_obstacle(config.output))
    prepared = PreparedRun(plan, matching, cube.encoding["analyses"])
    with choose_destination(prepared, overwrite=overwrite) as destined:
        match_pairs(destined, **options)
    return store.open_velocity(as_path(config.output) / MATCHES)


def _describe_cube(prepared: PreparedRun) -> xr.Dataset:
    """Return the cube of a run with the other results of its preparation in `encoding`."""
    plan = prepared.plan
    cube = plan.cube.copy()
    cube.encoding |= {
        "plan": replace(plan),  # without the lazy matches that it has cached
        "choices": plan.choices,
        "alignment": plan.alignment,
        "analyses": prepared.analyses,
        "left_out": plan.left_out,
        "ice": plan.config.stable.ice,
        "cells": plan.cells,
    }
    return cube
