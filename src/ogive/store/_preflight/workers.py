"""The demands of jobs on their workers: Dask resources, and a trial before anything is written."""

from collections.abc import Callable, Iterator
from typing import Any

import xarray as xr

from ...core.blocks import find_jobs


def resources_of(ds: xr.Dataset) -> dict[str, float]:
    """Return the resources that a block of a dataset needs; its jobs run one after the other."""
    demands = [context.job.resources() for context in find_jobs(ds)]
    return {name: max(other.get(name, 0) for other in demands) for demand in demands for name in demand}


def check_workers(ds: xr.Dataset, execute: Callable[..., Iterator[tuple[str, Any]]]) -> None:
    """Run the `worker_check` of each job on a worker, and raise the error that it returns."""
    checks = dict.fromkeys(filter(None, (context.job.worker_check() for context in find_jobs(ds))))
    tasks = [(f"trial.{k}", (check,)) for k, check in enumerate(checks)]
    for _, outcome in execute(_collect_errors, tasks) if tasks else ():
        # Anything but a list means that the worker died, which the blocks then report.
        if isinstance(outcome, list) and outcome:
            raise outcome[0]


def _collect_errors(check: Callable[[], Exception | None]) -> list[Exception]:
    error = check()
    return [] if error is None else [error]
