"""`run` for any run file: that of one area, or that of a region."""

from collections.abc import Callable
from typing import Any

import pystac

from ..core._runtime.progress import show_steps
from ..errors import ParameterError
from ._chain import run_area
from .config import RunConfig


def run(
    config: RunConfig,
    *,
    client: Any = None,
    progress: bool = True,
    kernel: Any = None,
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
        so are files that no run wrote. Nothing is deleted before the settings are checked and the scenes are found.

    Returns
    -------
    RunResult, or RegionResult for a run file with a section `region`

    Raises
    ------
    OgiveError
        See `prepare`, `ogive.write` and `ogive.measure_region`.
    """
    if not config.region.wanted:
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
