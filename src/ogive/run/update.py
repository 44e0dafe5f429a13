"""`update`: the same run with the scenes that have come since; only new pairs are matched.

    matches.zarr     new pairs appended
    velocity.zarr    new pairs appended, unless they change the errors of the old ones: then it is made anew
    series.zarr      tiles in which a new pair has a vector are inverted anew, the others copied; written beside the old
                     one and put in its place when it is whole

Every step looks at what is there: the next update goes on where a killed one stopped, and without news none writes.
"""

import json
import logging
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import dask.array as da
import numpy as np
import pandas as pd
import pystac
import xarray as xr
from affine import Affine
from dask.highlevelgraph import HighLevelGraph
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import flags, store
from ..core import grid as grids
from ..core import provenance
from ..core._affine import compose_affine
from ..core._files import expand_home
from ..core._inputs.arguments import accepts_text
from ..core._storage import opened, storage_of
from ..core._storage._ledger import COMPLETE, STATUS, Ledger, attributes_of, is_store
from ..core._storage.objects import Folder
from ..cube import open_cube, usable_share
from ..errors import GridError, ParameterError, StoreError
from ..kernels import Kernel
from ..scenes import sensors
from ..scenes._acquisitions import find_replacements
from ..store._append import append, pair_names, pending_pairs, roll_back_append
from ..store._append_state import APPENDED
from ..store._identity.graph import identify_computation
from ..store._identity.metadata import kernel_changes, step_changes
from ..store._identity.scene_files import SceneFiles, warn_of_replaced
from ..store._resume import is_same_release, read_record, read_scene_record
from ..track import described, stack_of, track
from ..track._metres import read_lengths
from ..track.ladder import candidate_pairs
from ..track.pairs import make_pairs
from ._defaults.choices import Choices, chooses_pairs, load_choices
from ._run import (
    client_of,
    correct_and_filter,
    find,
    keep,
    keep_ground,
    open_run_cube,
    pairs_of,
    report,
    warn_if_uncorrected,
    without_empty,
)
from ._steps import changed_settings
from ._steps.alignment import Alignment, align_update, load_alignment, recover_alignment, save_alignment
from ._steps.areas import check_areas
from ._steps.series import plan_series
from ._steps.stored_pairs import after, as_stored, stored_dates, with_stored
from .config import MATCHES, SERIES, STABLE, VELOCITY, RunConfig, as_begun, load, pair_rules
from .result import RunResult

log = logging.getLogger("ogive")

SERIES_NEXT = "series.next.zarr"
"""The new series until it is whole."""
_SAMPLE_RADIUS = 16
"""Half the side of the window that is matched again to recover an alignment [cells]."""
_KEPT = np.uint16(flags.TOO_FEW_PAIRS | flags.SCREENED)
"""Flags of a pixel that has no series at all, in any window."""


@accepts_text
def update(config: RunConfig | str | Path, *, client: Any = None, progress: bool = True) -> RunResult:
    """Extend a finished run by the scenes that have come since; interrupt it, update again, it goes on.

    Parameters
    ----------
    config : RunConfig, or path of a run file or of a run's folder
        The same as of the run, perhaps with a later end of `datetime`. Scenes are searched again; those of the run are
        known by their ids. With other pair rules, pairs of known scenes are new as well; no pair is ever taken away.
    client : distributed.Client, optional
    progress : bool

    Returns
    -------
    RunResult
        As of `run`; without news nothing is written, and `tables` is empty.

    Raises
    ------
    ParameterError
        No run there, one with another kernel or section `cube`, or one of stacks, which new pairs would change.
    StoreError
        See `append`.
    GridError
        A new scene has another coordinate system.

    Notes
    -----
    Own images of old pairs keep their shifts, and new ones are aligned to them. Warnings name image files that have
    changed, and settings that come too late for the old pairs: a larger area, and `leave_out`.

    Stable ground and filters look at one pair at a time, and ground that the run found stays as it is, so old pairs
    keep their velocities. In the series, tiles without a new match keep theirs; windows that only other tiles need are
    GAP there. Registration errors that come from other pairs, and `correct.sunlight`, change with every new pair:
    velocity and series are then made anew from the matches.
    """
    config = as_begun(_config(config))
    output = Path(config.output)
    if not storage_of(output / MATCHES).exists():
        raise ParameterError(str(output), rule="holds no run", fix="ogive run run.yaml")
    stacked = "stack" in json.loads(attributes_of(storage_of(output / MATCHES)).get("provenance", "{}"))
    if stacked or stack_of(config.make_kernel(), config.stack) is not None:
        fix = "make a new run in another folder; one with stack: none can be updated"
        raise ParameterError("stack", rule="stacks change with new pairs", fix=fix)
    with client_of(config, client) as client:
        how = {"client": client, "progress": progress, "workers": config.workers}
        _matches(config, output / MATCHES, how)
        keep(config, output)
        if not (output / STABLE).exists():
            keep_ground(config, store.open_velocity(output / MATCHES))
        _velocity(config, output, how)
        velocity = store.open_velocity(output / VELOCITY)
        warn_if_uncorrected(config, velocity)
        planned, _ = plan_series(config, velocity)
        if planned is not None:
            _series(velocity, planned, output, how)
        if _outdated(output):
            return report(output)
    log.info("%s: nothing new", output)
    series = output / SERIES if planned is not None else None
    return RunResult(output / MATCHES, output / VELOCITY, series, output / "report.html", {})


def _config(config: RunConfig | str | Path) -> RunConfig:
    if isinstance(config, RunConfig):
        return config
    path = Path(expand_home(config))
    return load(path / "run.json").model_copy(update={"output": str(path.resolve())}) if path.is_dir() else load(path)


# --- matches ----------------------------------------------------------------------------------------------------------


def _matches(config: RunConfig, path: Path, how: dict[str, Any]) -> None:
    """Match the pairs that the store lacks."""
    interrupted = pending_pairs(path)
    stored = store.open_velocity(path, partial=True)
    check_areas(config, stored)
    kernel = (load_choices(config.output) or Choices()).kernel(config)
    if changes := kernel_changes(described(kernel), provenance.read(stored)["kernel"]):
        name, (ours, theirs) = min(changes.items())
        raise ParameterError(
            "kernel",
            rule="must be that of the run",
            fix="name its parameters in the run file, or make a new run",
            value=f"{name.removeprefix('kernel ')}: {ours}, in the run {theirs}",
        )

    # 1. All pairs that the scenes of today make, and where each of them stands in the table.
    stored_pairs = pair_names(stored)
    cube, alignment = _cube(config, kernel, stored, stored_scenes=set(np.ravel(stored_pairs).tolist()))
    pairs = pairs_of(config, cube)
    if chooses_pairs(config):
        pairs = _with_begun(pairs, candidate_pairs(cube, pair_rules(config.pairs)), {*stored_pairs, *interrupted})
    pairs = with_stored(config, cube, pairs, stored_pairs)
    row_of: dict[tuple[Any, ...], int] = {
        pair: row for row, pair in enumerate(zip(pairs["id1"], pairs["id2"], strict=True))
    }
    plan, lengths = opened(path)[1], read_lengths(path)
    tile, batch = max(chunks[0] for chunks in plan.chunks[1:]), plan.chunks[0][0]

    def matched(names: Iterable[tuple[Any, ...]], first: int, cube: xr.Dataset) -> xr.Dataset:
        """The lazy velocity of these pairs, in the blocks of the store, where they are numbered from `first`."""
        table = pairs.iloc[[row_of[pair] for pair in names]].reset_index(drop=True)
        table["pair_id"] = np.arange(first, first + len(table))
        table.attrs = pairs.attrs
        return track(
            cube,
            table,
            kernel,
            unreadable=config.unreadable,
            lengths=lengths,
            tile=tile,
            batch=batch,
            offset=first % batch,
            stack="none",
        )

    # 2. Blocks are missing, of an interrupted run or after a repair: all pairs again, in the order of the store.
    if not (is_complete := _complete(path)):
        if lost := [pair for pair in stored_pairs if pair not in row_of]:
            raise StoreError(
                str(path),
                rule="is not finished, and scenes of its pairs are not found any more",
                value=lost[0],
                fix="search as the run did",
            )
        store.write(matched(stored_pairs, 0, as_stored(config, cube)).assign_attrs(stored.attrs), path, **how)

    # 3. The new pairs. A scene whose quick version the run has is no other measurement: with old scenes it makes none.
    earlier = find_replacements(
        stored_dates(stored), dict(zip(cube["scene_id"].values, cube["time"].values, strict=True))
    )

    def measured(pair: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(earlier.get(scene, scene) for scene in pair)

    stored_measurements = {measured(pair) for pair in stored_pairs}
    new = [pair for pair in row_of if measured(pair) not in stored_measurements]
    log.info("%s: %d new pairs", path.name, len(new))

    if new:
        save_alignment(alignment, path.parent)
    elif is_complete:  # `append` and `write` do this themselves
        warn_of_replaced(str(path), SceneFiles.of_cube(cube).find_replaced(read_scene_record(Ledger(storage_of(path)))))

    # 4. What an interrupted update had begun is finished first, exactly as it was begun.
    parts = [new]
    if set(interrupted) <= set(new):
        parts = [interrupted, [pair for pair in new if pair not in set(interrupted)]]
    elif not new:
        roll_back_append(path)
    for part in filter(None, parts):
        append(matched(part, len(stored_pairs), after(cube, stored_pairs)), path, overwrite=True, **how)
        stored_pairs = [*stored_pairs, *part]


def _with_begun(pairs: pd.DataFrame, candidates: pd.DataFrame, begun: set[Any]) -> pd.DataFrame:
    """Chosen pairs, and those of the store whose place on a rung a clearer scene has taken since."""
    replaced = begun - set(zip(pairs["id1"], pairs["id2"], strict=True))
    rows = [pair in replaced for pair in zip(candidates["id1"], candidates["id2"], strict=True)]
    joined_pairs = pd.concat([pairs, candidates.loc[rows, pairs.columns]], ignore_index=True) if any(rows) else pairs
    joined_pairs.attrs = pairs.attrs
    return joined_pairs


def _cube(
    config: RunConfig, kernel: Kernel, stored: xr.Dataset, stored_scenes: set[str]
) -> tuple[xr.Dataset, Alignment]:
    """All scenes on the grid of the run, and their shifts; new ones without a usable pixel are left out."""
    items, begun = find(config), None
    with suppress(ParameterError):  # a damaged run.json is written anew
        begun = changed_settings.saved_config(Path(config.output))
    cells = grids.geobox_of(stored)
    height, width = (int(n) * kernel.step for n in cells.shape)
    box = GeoBox((height, width), compose_affine(cells.affine, Affine.scale(1 / kernel.step)), cells.crs)
    known = (None, box.crs and box.crs.epsg)
    in_zones = [item for item in items if (sensor := sensors.sensor_of(item)).well_placed and not sensor.radar]
    foreign = [item.id for item in in_zones if sensors.epsg_of(item) not in known]
    if foreign:
        raise GridError(
            "scenes",
            rule=f"must share the coordinate system of the run, {box.crs}",
            value=foreign[:3],
            fix="search one tile or path-row",
        )
    part = config.cube
    on_grid: Callable[..., xr.Dataset] = partial(
        open_cube, grid=box, **part.model_dump(exclude={"resolution", "buffer"})
    )
    # 1. What changes the pixels must be as it was.
    old = [item for item in items if item.id in stored_scenes] or list(items)
    changed_settings.refuse_change(changed_settings.changed_setting(config, begun, items))
    with _without_log():
        changed_settings.refuse_change(changed_settings.changed_in_store(on_grid(old).attrs, stored))
        changed_settings.refuse_change(
            changed_settings.changed_resolution(config, begun, box, partial(open_run_cube, config, old))
        )
    # 2. Own images keep their shifts.
    alignment = load_alignment(config.output)
    if alignment is None:
        outlines = config.stable if begun is None or (begun.stable.named and config.stable.named) else begun.stable
        misfit = partial(_misfit, on_grid=on_grid, kernel=kernel, stored=stored)
        alignment = recover_alignment(config, outlines, items, stored, misfit)
    items, alignment = align_update(config, items, alignment, stored_scenes)
    # 3. What comes too late for the old pairs.
    changed_settings.warn_if_left_out_late(config, stored_scenes)
    if begun is not None and (config.search.aoi, part.buffer) != (begun.search.aoi, begun.cube.buffer):
        with suppress(GridError):  # without an AOI, scenes of several updates may share no area
            with _without_log():
                wanted = open_run_cube(config, [item for item in items if item.id in stored_scenes] or items)
            changed_settings.warn_if_area_grew(wanted, stored)
    cube = on_grid(items)
    new = pystac.ItemCollection([item for item in items if item.id not in stored_scenes], clone_items=False)
    cube = without_empty(cube, usable_share(new, cube, part.band, sign=part.sign)) if len(new) else cube
    return cube, alignment


def _misfit(items: list[pystac.Item], on_grid: Callable[..., xr.Dataset], kernel: Kernel, stored: xr.Dataset) -> float:
    """Match a part of a stored pair again, and return the mean difference of the correlations."""
    by_id = {item.id: item for item in items}
    for row, pair in enumerate(pair_names(stored)):
        if not by_id.keys() >= set(pair) or not (cells := np.argwhere(stored["corr"][row].notnull().values)).size:
            continue
        window = tuple(slice(max(0, k - _SAMPLE_RADIUS), k + _SAMPLE_RADIUS) for k in cells[len(cells) // 2])
        with _without_log():
            cube = on_grid([by_id[scene] for scene in pair])
            pairs = make_pairs(cube, days=(0, stored["date_dt"].values[row] + 2.0), same_orbit=False)
            again = track(cube, pairs, kernel, tile=2 * _SAMPLE_RADIUS, stack="none")["corr"][0][window].values
        return float(np.abs(np.nan_to_num(again) - np.nan_to_num(stored["corr"][row][window].values)).mean())
    return 0.0


# --- velocity ---------------------------------------------------------------------------------------------------------


def _velocity(config: RunConfig, output: Path, how: dict[str, Any]) -> None:
    """Correct and filter the pairs that the velocity lacks; all of them if it was made in another way."""
    raw, path = store.open_velocity(output / MATCHES), output / VELOCITY
    count = 0
    if _complete(path):
        pending_pairs(path)
        stored = store.open_velocity(path)
        names = pair_names(stored)
        # What the steps record of themselves depends on masks and parameters, not on pairs: one pair tells it.
        with _without_log():
            first_pair = correct_and_filter(config, raw.isel(mid_date=[0]))
        same = not step_changes(_without_fits(_steps(first_pair)), _without_fits(_steps(stored)))
        if same and not is_same_release(read_record(Ledger(storage_of(path))), identify_computation(first_pair)):
            log.info("%s: made by another version of ogive, and made anew with its series", path)
            _remove_series(output)
            same = False
        count = len(names) if same and pair_names(raw)[: len(names)] == names else 0
    if count == raw.sizes["mid_date"]:
        return
    velocity = correct_and_filter(config, raw)
    if count and not _continues(velocity, stored):
        log.info("%s: the new pairs change the old ones or their errors, so it is made anew with its series", path)
        _remove_series(output)
        count = 0
    if count:
        append(velocity.isel(mid_date=slice(count, None)), path, overwrite=True, **how)
    else:
        store.write(velocity, path, **how, overwrite=True, resume=True)


def _continues(velocity: xr.Dataset, stored: xr.Dataset) -> bool:
    """Whether the stored pairs, which come first, were corrected and given errors as they are now among all."""
    if step_changes(_steps(velocity), _steps(stored)):
        return False
    of_pairs = [name for name, v in velocity.data_vars.items() if v.dims == ("mid_date",) and v.dtype.kind == "f"]
    return all(
        name in stored and np.array_equal(velocity[name].values[: len(stored[name])], stored[name].values, True)
        for name in of_pairs
    )


def _without_fits(steps: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """The steps, less what was fitted to all pairs."""
    return [{"step": step["step"]} if step["step"] == "correct.sunlight" else step for step in steps]


def _remove_series(output: Path) -> None:
    for name in (SERIES_NEXT, SERIES):
        store.remove(storage_of(output / name))


@contextmanager
def _without_log() -> Iterator[None]:
    """For a trial whose warnings would be taken for those of the run."""

    def nothing(_: logging.LogRecord) -> bool:
        return False

    log.addFilter(nothing)
    try:
        yield
    finally:
        log.removeFilter(nothing)


def _complete(path: Path) -> bool:
    return is_store(storage_of(path)) and attributes_of(storage_of(path)).get(STATUS) == COMPLETE


def _steps(ds: xr.Dataset) -> list[dict[str, Any]]:
    steps: list[dict[str, Any]] = provenance.read(ds).get("steps", [])
    return steps


# --- series -----------------------------------------------------------------------------------------------------------


def _series(velocity: xr.Dataset, series: xr.Dataset, output: Path, how: dict[str, Any]) -> None:
    """Invert the tiles that new pairs touch; all of them if windows or parameters are others than before."""
    _put_in_place(output)
    path = output / SERIES
    old = store.open_velocity(path) if _complete(path) else None
    added = None if old is None else _added(old, series)
    touched = _touched(velocity.isel(mid_date=slice(velocity.sizes["mid_date"] - added, None))) if added else None
    if old is not None and touched is not None and touched.any():
        log.info("%s: new vectors in %d of %d tiles", path.name, touched.sum(), touched.size)
        store.write(_merged(series, old, touched), output / SERIES_NEXT, **how, overwrite=True, resume=True)
        _put_in_place(output)
        return
    store.remove(storage_of(output / SERIES_NEXT))
    if added is None:
        store.write(series, path, **how, overwrite=True, resume=True)


def _added(old: xr.Dataset, series: xr.Dataset) -> int | None:
    """How many pairs the old series does not know; None if it cannot be continued."""
    then, now = provenance.read(old), provenance.read(series)
    steps, old_steps = _steps(series), _steps(old)
    history = len(then.get(APPENDED, []))
    same = (
        all(old.attrs[name] == series.attrs[name] for name in ("method", "parameters"))
        and set(old.variables) == set(series.variables)
        and old_steps[: len(steps)] == steps
        and all(step["step"] == "update" for step in old_steps[len(steps) :])
        and now.get(APPENDED, [])[:history] == then.get(APPENDED, [])
        and all(old.chunksizes[dim] == series.chunksizes[dim] for dim in ("y", "x"))
        and np.array_equal(series["time_bnds"].values[: old.sizes["time"]], old["time_bnds"].values)
    )
    return sum(entry["pairs"] for entry in now.get(APPENDED, [])[history:]) if same else None


def _touched(new: xr.Dataset) -> NDArray[np.bool_]:
    """Tiles in which one of these pairs was matched: failed matches decide which baselines a cell drops."""
    seen = (new["vx"].notnull() | flags.failed(new["flag"])).any("mid_date").data
    return np.asarray(seen.map_blocks(np.any, keepdims=True, chunks=[(1,) * n for n in seen.numblocks]).compute())


def _merged(series: xr.Dataset, old: xr.Dataset, touched: NDArray[np.bool_]) -> xr.Dataset:
    """The new series, of which tiles that are not touched come from the old one."""
    out = series.copy()
    count = series.sizes["time"]
    for name, variable in series.data_vars.items():
        kept = old[name].variable.transpose(*variable.dims).data
        if "time" in variable.dims:
            kept = kept.map_blocks(_lengthened, str(name), count, chunks=variable.chunks, dtype=variable.dtype)
        out[name] = variable.copy(data=_chosen(variable.data, kept, touched))
    done = {"step": "update", "tiles": np.argwhere(touched).tolist(), "windows": count}
    for step in [*_steps(old)[len(_steps(series)) :], done]:
        out = provenance.record(out, **step)
    return out


def _lengthened(block: NDArray[Any], name: str, count: int) -> NDArray[Any]:
    """An old block with windows at the end in which nothing was observed."""
    last = block[-1:]
    if name == "flag":
        more = np.where(last & _KEPT, last & _KEPT, np.uint16(flags.GAP))
    elif name == "count":
        more = last * 0  # no pairs; NaN where the pixel has no series
    else:
        more = np.full_like(last, np.nan)
    return np.concatenate([block, np.repeat(more.astype(block.dtype), count - len(block), axis=0)])


def _chosen(fresh: da.Array, kept: da.Array, touched: NDArray[np.bool_]) -> da.Array:
    """Blocks of one array where a tile is touched, of the other elsewhere; the rest of both is never computed."""
    name = f"chosen-{fresh.name}"
    blocks: dict[Any, Any] = {
        (name, *index): ((fresh if touched[index[-2:]] else kept).name, *index) for index in np.ndindex(fresh.numblocks)
    }
    sources: Any = [fresh, kept]
    graph = HighLevelGraph.from_collections(name, blocks, sources)
    return da.Array(graph, name, fresh.chunks, fresh.dtype)


def _put_in_place(output: Path) -> None:
    """Let a whole new series replace the old one; each step may be the last of a process that is killed."""
    new, old = storage_of(output / SERIES_NEXT), storage_of(output / SERIES)
    assert isinstance(new, Folder)
    assert isinstance(old, Folder)
    if not _complete(new.path):
        return
    ledger = new.sidecar(".ledger")
    if ledger.exists():
        store.remove(old)
        ledger.rename(old.sidecar(".ledger"))
    new.rename(old)


def _outdated(output: Path) -> bool:
    """Whether the report is older than what it tells."""
    page = output / "report.html"
    sources = [output / "run.json", *(output / f"{name}.ledger" / "plan.json" for name in (MATCHES, VELOCITY, SERIES))]
    return not page.exists() or any(p.exists() and p.stat().st_mtime_ns > page.stat().st_mtime_ns for p in sources)
