"""The commands `status` and `verify`, for one store or for all stores of a run."""

import json
import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from .._advice import translate
from ..core._runtime.words import format_count
from ._region import find_region, show_region_status
from ._shell import Json, console, show_table

if TYPE_CHECKING:
    from ..core._storage.paths import AnyPath
    from ..run.config import RunConfig


def status(
    path: Annotated[str, typer.Argument(help="A store, the output of a run, or a run file.")],
    as_json: Json = False,
) -> None:
    """Show how many blocks of a store, or units of a region, are done, and why others failed.

    For a run, it also says whether the results are those of its settings.
    """
    from ..core._storage._ledger import LOSS_FIX

    if (region := find_region(path)) is not None:
        show_region_status(region, as_json)
        return
    config = _read_run(path)
    path = path if config is None else config.output
    of_run = {store.name: _read_status(store) for store in _list_stores(path)}
    states = of_run or {"": _read_status(path)}
    if as_json:
        typer.echo(json.dumps(of_run or states[""]))
        return
    for name, state in states.items():
        label = f"{name}: " if name else ""
        console.print(
            f"{label}{state['done']} of {format_count(state['blocks'], 'block')} done, {state['failed']} failed"
        )
        if "incomplete" in state:
            lost = format_count(state["incomplete"], "finished block has", "finished blocks have")
            console.print(f"{lost} lost objects. Fix: {LOSS_FIX}", markup=False)
        if "outdated" in state:
            console.print(state["outdated"], markup=False)
        if "new" in state:
            console.print(f"being extended by {format_count(state['new'], 'pair')}, to appear when all blocks are done")
        for row in state["failures"]:
            console.print(f"  block {row['block']}: {translate(row['error'])}", markup=False)
        for scene, error in sorted(state["lost"].items()):
            console.print(f"  unreadable, its pairs are flagged: {scene}: {translate(error)}", markup=False)
    if config is not None and of_run:
        from ..run._stages import explain_outdated

        reason = explain_outdated(config)
        console.print(f"The results are outdated: {reason}" if reason else "The results are current", markup=False)


def _read_run(path: str) -> "RunConfig | None":
    """Return the settings in a run file or in the output of a run; None for any other path."""
    is_run_file = Path(path).suffix.lower() in (".yaml", ".yml")
    if not (is_run_file or _list_stores(path)):
        return None
    from ..core._storage.paths import as_path
    from ..errors import ParameterError
    from ..run._steps.changed_settings import read_saved_config
    from ..run.config import load

    if is_run_file:
        return load(path)
    with suppress(ParameterError):  # its stores can be counted all the same
        if saved := read_saved_config(as_path(path)):
            return saved.model_copy(update={"output": path})
    return None


def verify(
    path: Annotated[str, typer.Argument(help="A store, as a path or URL, or the output of a run.")],
    repair: Annotated[
        bool, typer.Option("--repair", help="Mark bad blocks as not done; the same run computes them.")
    ] = False,
    as_json: Json = False,
) -> None:
    """Read every block back and compare it with its checksum; exit code 1 if anything is wrong."""
    import pandas as pd

    from .. import store

    if stores := _list_stores(path):
        tables = {target.name: store.verify(target, repair=repair) for target in stores}
        faulty = [table.assign(store=name) for name, table in tables.items() if len(table)]
        faults = pd.concat(faulty, ignore_index=True) if faulty else pd.DataFrame()
    else:
        faults = store.verify(path, repair=repair)
    if as_json or len(faults):
        show_table(console, format_count(len(faults), "fault"), faults, as_json)
    else:
        names = f"{', '.join(target.name for target in stores)}: " if stores else ""
        console.print(f"{names}every block is there and whole")
    if len(faults) and not repair:
        raise typer.Exit(1)


def _list_stores(path: str) -> list["AnyPath"]:
    """List the stores in the output of a run; none for any other path."""
    from ..core._inputs.urls import is_http
    from ..core._storage.paths import as_path

    if is_http(path) or path.rstrip("/").endswith((".zarr", ".icechunk")):
        return []
    matches = as_path(path) / "matches.zarr"
    # os.path gives no error for a name that is too long.
    if not (os.path.isdir(matches) if isinstance(matches, Path) else matches.is_dir()):  # noqa: PTH112
        return []
    from ..run._steps.records import list_results
    from ..run.config import MAP, MATCHES, SERIES, VELOCITY
    from ..store._points import POINTS
    from ..store.migrations import CORRECTIONS

    names = MATCHES, VELOCITY, POINTS, MAP, CORRECTIONS, SERIES
    paths = [*(matches.parent / name for name in names), *list_results(path)]
    return [store for store in paths if store.suffix == ".zarr" and store.is_dir()]


def _read_status(path: str | Path) -> dict[str, Any]:
    from .. import store
    from ..core._storage import open_ledger, storage_of
    from ..core._storage._ledger import attributes_of, is_store
    from ..core._storage.location import find_latest
    from ..store._ages import find_age_error
    from ..store._lost import find_losses

    count = store.status(path)
    rows = store.ledger(path)
    if blocks := find_losses(*open_ledger(find_latest(path)), rows).blocks:
        count["incomplete"] = len(blocks)
    failed = [row for row in rows if row["status"] == "failed"]
    lost = {note["scene"]: note["error"] for row in rows for note in row.get("unreadable", ())}
    state: dict[str, Any] = {**count, "failures": failed, "lost": lost}
    target = storage_of(path)
    if is_store(target) and (error := find_age_error(path, attributes_of(target))):
        state["outdated"] = str(error)
    return state
