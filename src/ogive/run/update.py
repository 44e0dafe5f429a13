"""`update`: extend a run with newly acquired scenes. It is a run that may add to the stored pairs."""

from pathlib import Path
from typing import TYPE_CHECKING, Any

from .._advice import advise_in
from ..core._files import expand_home
from ..core._inputs.arguments import accepts_text
from ..core._inputs.urls import is_url
from ..core._runtime.progress import explain_interrupt, show_steps
from ..core._storage.paths import as_path
from ..errors import ParameterError
from ..scenes._remote.kept import keep_searches
from ._advice import RUN_FILE, UPDATE
from ._chain import run_area
from ._defaults.choices import UserKernel
from ._dispatch import run
from ._schema.region import is_region, read_saved_run
from ._steps.output import hold_output
from ._steps.replacement import is_being_replaced
from ._steps.sharing import restore_settings_files
from .config import RunConfig, load, validate_config

if TYPE_CHECKING:
    from distributed import Client


@accepts_text
@advise_in(UPDATE)
@advise_in(RUN_FILE)
@explain_interrupt()
def update(
    config: RunConfig | str | Path,
    *,
    client: "Client | None" = None,
    progress: bool = True,
    kernel: UserKernel | None = None,
) -> Any:
    """Extend a finished run with newly acquired scenes; after an interruption, call it again to resume.

    Parameters
    ----------
    config : RunConfig, or path of a run file or of a run's folder
        The settings of the run, perhaps with a later end of `datetime`. The search is repeated, and stored scenes are
        recognised by their ids. Changed pair rules can also add pairs of stored scenes; no pair is ever removed.
    client : distributed.Client, optional
    progress : bool
    kernel : Kernel or callable, optional
        Your own kernel or function, if the run was matched with one. A run cannot save it.

    Returns
    -------
    RunResult
        As from `run`. If nothing is new, nothing is written, and `tables` is empty. For a region, also one in a bucket,
        a `RegionResult`: only the units with new scenes are renewed, with their parts of the mosaic and the table.

    Raises
    ------
    ParameterError
        The folder holds no run, the kernel or the section `cube` differs from the run's, or the run uses stacks, which
        new pairs would change.
    StoreError
        See `append`; or all pairs must be matched again, and some of their scenes are gone.

    Notes
    -----
    User-supplied images of old pairs keep their shifts, and new ones are aligned to them. Warnings name image files
    that have changed, and settings that cannot apply to the old pairs: a larger area, and `leave_out`.

    With new scenes, an update measures the speed of the ice again, and chooses as a new run would. It matches all pairs
    again if they need a wider search or another treatment of the relief, or if this version of ogive cannot continue
    them. Otherwise it keeps them, and `notes["Update"]` says in what the result then differs from a new run's.

    The stable ground, the corrected pairs, the mean map and the series are computed anew from all matches. Each store
    replaces its old one only when it is finished; a dataset that was opened before then asks to be opened again.
    """
    given = config
    config = _read_config(given)
    if not config.region.wanted and is_being_replaced(as_path(config.output)):
        with hold_output(as_path(config.output)):  # this finishes the replacement, and so renews the saved settings
            config = _read_config(given)
    if config.region.wanted:
        if not is_region(config.output):
            raise ParameterError(config.output, rule="holds no run of a region", fix="ogive run run.yaml")
        with keep_searches(config.output, renew=True):
            return run(config, client=client, progress=progress, kernel=kernel)
    with show_steps("", progress):
        return run_area(config, client=client, overwrite=False, is_update=True, kernel=kernel, progress=progress)


def _read_config(config: RunConfig | str | Path) -> RunConfig:
    """Return the settings of a run file, or those that a run has saved in its folder or bucket."""
    if isinstance(config, RunConfig):
        return config
    if is_url(config):
        saved = read_saved_run(config)
        if saved is None:
            raise ParameterError(str(config), rule="holds no run", value="no run.json", fix="ogive run run.yaml")
        return restore_settings_files(validate_config({**saved, "output": str(config)}, f"{config}/run.json"))
    path = Path(expand_home(config))
    if path.is_dir():
        return load(path / "run.json").model_copy(update={"output": str(path.resolve())})
    if not path.exists() and not path.suffix:
        fix = "name the output folder of a run, or its run file"
        raise ParameterError(str(config), rule="holds no run", value="no such folder", fix=fix)
    return load(path)
