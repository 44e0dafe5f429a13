"""What `explain` and `status` print for a region."""

import os
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING

import typer

from .._advice import translate
from ..core._runtime.progress import show_steps
from ..core._runtime.words import format_count
from ._shell import console, show_table

if TYPE_CHECKING:
    from ..run import RunConfig

_say = partial(console.print, markup=False, highlight=False)
_PLAN_COLUMNS = ["unit", "sensor", "ice_km2", "scenes", "pairs", "blocks", "read_gb", "core_hours", "price_eur"]


def explain_region(config: "RunConfig", calibrate: bool, as_json: bool) -> None:
    """Print the plan of a region."""
    from ..run.region import calibrate_plan, make_plan

    with show_steps("planning the region", not as_json):
        plan = make_plan(config)
        plan = calibrate_plan(plan) if calibrate else plan
    if as_json:
        typer.echo(plan.to_json())
        return
    show_table(console, "Units", plan.units[_PLAN_COLUMNS], False)
    for line in (*plan.summarise(), *(f"Warning: {text}" for text in plan.warnings)):
        _say(line)


def find_region(path: str) -> str | None:
    """Return the output of a region, given that output or its run file; None for anything else."""
    from ..run._schema.region import is_region

    if os.path.isfile(path):  # noqa: PTH113  # no error for a name that is too long
        from ..run import load

        config = load(path) if Path(path).suffix.lower() in (".yaml", ".yml") else None
        return config.output if config is not None and config.region.wanted else None
    return path if not path.rstrip("/").endswith((".zarr", ".icechunk")) and is_region(path) else None


def show_region_status(output: str, as_json: bool) -> None:
    """Print the state of each unit, and of the mosaic."""
    from ..run.region import read_status

    table = read_status(output)
    show_table(console, "Units", table if as_json else table.drop(columns="problem"), as_json)
    if not as_json:
        counts = table["status"][:-1].value_counts()
        _say(f"{counts.get('done', 0)} of {format_count(counts.sum(), 'unit')} done, {counts.get('failed', 0)} failed")
        for row in table[table["problem"] != ""].itertuples():
            _say(f"  {row.unit}: {translate(str(row.problem))}")
