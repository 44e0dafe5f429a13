"""The last step of a run: read its stores, and produce its summary, notes, exported files and HTML report."""

import logging
from pathlib import Path

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from .. import store
from .._advice import advise_in
from ..areas._means import MAYBE_STUCK_NOTE
from ..core import provenance
from ..core._datasets.axes import sort_pairs
from ..core._inputs.arguments import accepts_text
from ..core._runtime.progress import begin_step
from ..core._runtime.words import format_count
from ..core._storage._ledger import list_unreadable
from ..core._storage.drafts import DRAFT_SUFFIX
from ..core._storage.location import ledger
from ..core._storage.paths import AnyPath, as_path
from ..core._velocity.corrections import drop_map
from ..errors import ParameterError, StoreError, command, join_names
from ..store._ages import assert_same_age
from ..store._run_place import PLACE, format_place
from ..store.migrations.runs import ensure_corrected
from . import summary
from ._advice import RUN_FILE
from ._analyses.steps import report_analyses
from ._answer import Speed, list_histories, summarize, tabulate_speed
from ._display import Receiver, get_receiver, is_answer_printed
from ._guide import CONTRADICTED
from ._html import reasons
from ._html.doubts import summarize_map
from ._html.ice import CALVING_ADVICE, MELANGE_ADVICE, describe_calving, describe_ice, describe_melange
from ._own_files import put_own
from ._paper.rock import describe_rock
from ._run import find_and_save_ground
from ._schema.region import is_region
from ._stages import REPORT, assert_names_free, record_report
from ._steps.areas import choose_dataset
from ._steps.cells import find_matched_cells
from ._steps.changed_settings import read_saved_config
from ._steps.checks import RunCheck, check_errors
from ._steps.exports import write_exports
from ._steps.extent import ice_mask
from ._steps.glaciers import find_area, list_glaciers, tabulate_glaciers
from ._steps.mean import renew_map, warn_of_other_ice
from ._steps.outlines import restore_outlines
from ._steps.place import name_place
from ._steps.series import plan_series
from ._steps.sharing import restore_settings_files
from ._steps.stable import stable_mask
from ._trunk import measure_trunk
from .config import (
    MATCHES,
    SERIES,
    STABLE,
    VELOCITY,
    RunConfig,
    apply_stored_defaults,
    has_outdated_matches,
    locate_internal,
)
from .report import Chapter
from .result import (
    CALVING,
    CHECK,
    CHECK_TABLE,
    DOUBTS,
    FAILED_CHECK,
    MEAN_MAP,
    SPEED_TABLE,
    STANDING_RELIEF,
    RunResult,
)

log = logging.getLogger("ogive")

_MAYBE_FASTER = "reads near zero and may be faster"
_MAX_LOADED_BYTES = 2**25
"""Velocity cubes up to this total size are loaded into memory once. For them, building the report's dozens of Dask
graphs would take longer than the computation."""


@accepts_text
@advise_in(RUN_FILE)
def report(output: str | Path, *, extra: dict[str, pd.DataFrame] | None = None) -> RunResult:
    """Write or rewrite the report of a finished run.

    Parameters
    ----------
    output : path
        Folder of the run.
    extra : dict of DataFrame, optional
        Tables to put first, a comparison with a known truth for instance.

    Raises
    ------
    StoreError
        The run or its last update is not finished, or a file of the report was edited.
    ParameterError
        The folder holds no run.
    """
    config, _, series = open_results(output)
    assert_names_free(config, [REPORT])
    assert_same_age(as_path(output) / SERIES, series)
    raw = store.open_store(as_path(output) / MATCHES)
    velocity = store.open_store(as_path(output) / VELOCITY)
    matched_by = {provenance.read(pairs)["versions"]["ogive"] for pairs in (raw, velocity)}
    if raw.sizes["mid_date"] != velocity.sizes["mid_date"] or len(matched_by) > 1:
        fix = f"let the update finish; if it was stopped, {command('ogive', 'update', output)}"
        raise StoreError(str(as_path(output) / VELOCITY), rule=f"is older than the {MATCHES} beside it", fix=fix)
    # Today's code might find other ground in outdated matches than that which has corrected the pairs.
    if not (locate_internal(output, STABLE).exists() or has_outdated_matches(output)):
        find_and_save_ground(config, store.open_velocity(as_path(output) / MATCHES))
    warn_of_other_ice(config, velocity)
    mean = renew_map(config, velocity, progress=False)
    return _report_stores(config, raw, velocity, mean, series, extra=extra)


def report_run(
    output: AnyPath,
    raw: xr.Dataset,
    velocity: xr.Dataset,
    mean: xr.Dataset,
    series: xr.Dataset | None,
    extra: dict[str, pd.DataFrame] | None = None,
) -> RunResult:
    """Write the report from a run's open stores and saved settings; show the summary before drawing the figures."""
    return _report_stores(_read_config(output), raw, velocity, mean, series, get_receiver(), extra=extra)


def _report_stores(
    config: RunConfig,
    raw: xr.Dataset,
    velocity: xr.Dataset,
    mean: xr.Dataset,
    series: xr.Dataset | None,
    show_answer: Receiver = lambda _: None,
    *,
    extra: dict[str, pd.DataFrame] | None = None,
) -> RunResult:
    """Write the report of a run whose stores are open."""
    output = as_path(config.output)
    begin_step("summing up")
    if raw.nbytes + velocity.nbytes <= _MAX_LOADED_BYTES:
        raw = raw.compute()
        velocity = velocity.compute()
    raw = sort_pairs(raw)  # an update appends to the matches
    velocity = ensure_corrected(sort_pairs(velocity), mean)

    # 1. The speed, the notes, and the check of the errors.
    area = find_area(config, mean)
    glaciers = list_glaciers(config, mean, area)
    trunk = measure_trunk(config, mean)
    histories = list_histories(mean, series, area, glaciers)
    matched = find_matched_cells(raw)
    stable = _keep_matched(stable_mask(config, raw), matched)
    ice = _keep_matched(ice_mask(config, mean), matched)
    tables = {**(extra or {}), **summary.tables(raw, velocity, stable, ice)}
    pairs_used = raw.isel(mid_date=tables["Pairs"]["valid in all cells"].to_numpy() > 0)
    rows, speed = summarize(pairs_used, mean, area, glaciers, trunk, histories)
    notes = reasons.list_reasons(config, raw, velocity, series, describe_ice(config, mean, glaciers))
    notes[MEAN_MAP] = summarize_map(config, mean)
    notes = {topic: RUN_FILE.translate(text) for topic, text in notes.items()}
    if glaciers is None:
        calving = describe_melange(config, mean, area, trunk)
    else:
        calving = describe_calving(config, mean, glaciers)
    notes |= _note_doubts(speed, calving, MELANGE_ADVICE if glaciers is None else CALVING_ADVICE)
    level = logging.INFO if is_answer_printed() else logging.WARNING
    for topic in DOUBTS:
        if notes.get(topic):
            log.log(level, "%s", notes[topic])
    check = check_errors(raw, velocity, stable, ice, max_offset=config.stable.max_offset)
    doubts = reasons.list_doubts(notes, velocity)
    on_rock = describe_rock(mean.attrs if series is None else mean.attrs | series.attrs)
    notes |= _make_check_note(check, doubts, on_rock)
    if check.failed:
        log.log(level, "%s", check.text)

    # 2. The answer, then the tables and the files for other programs.
    if series is None and config.invert is not None:
        rows["Series"] = notes["Time series"]
    doubts += [speed.contradiction, speed.stuck.replace(MAYBE_STUCK_NOTE, _MAYBE_FASTER), speed.season, calving]
    doubts += _list_failures(output, notes, check)
    if any(doubts):
        rows["Take care"] = "; ".join(filter(None, doubts))
    begin_step("drawing figures and report")
    show_answer(rows)
    if check.table is not None:
        tables[CHECK_TABLE] = check.table
    glacier_table = None if glaciers is None else tabulate_glaciers(mean, glaciers)
    write_exports(output, mean, glacier_table)
    put_own(output, PLACE, format_place(name_place(config, mean, glaciers), mean))

    # 3. Further sections, and the page.
    chapters = _list_chapters(config, velocity, series)
    page = summary.write(
        output,
        config,
        raw,
        velocity,
        series,
        tables,
        notes,
        chapters,
        mean=mean,
        answer=rows,
        glaciers=glacier_table,
        pace=histories[0] if histories else None,
    )
    record_report(output)
    tables[SPEED_TABLE] = tabulate_speed(speed)
    series_path = None if series is None else output / SERIES
    result = RunResult(output / MATCHES, output / VELOCITY, series_path, page, tables, notes, summary=rows)
    return result.add_chapters(chapters)


def _note_doubts(speed: Speed, calving: str, advice: str) -> dict[str, str]:
    """Return the notes on ice that may be stuck, on speeds that contradict each other, and on an unknown front."""
    notes = {}
    if speed.stuck:
        notes[STANDING_RELIEF] = f"{speed.stuck}."
    if speed.contradiction:
        notes[CONTRADICTED] = f"{speed.contradiction.capitalize()}."
    if calving:
        notes[CALVING] = f"{calving[0].upper()}{calving[1:]}. {advice}"
    return notes


def _keep_matched(mask: xr.DataArray | None, matched: NDArray[np.bool_] | None) -> xr.DataArray | None:
    """Restrict a mask to the cells that the run has matched; `matched` is None if it has matched all."""
    if mask is None or matched is None:
        return mask
    return mask.copy(data=mask.values & matched)


def _make_check_note(check: RunCheck, doubts: list[str], on_rock: str) -> dict[str, str]:
    """Return the note on whether the stated errors are realistic, as {heading: text}. Any `doubts` begin the text."""
    topic = FAILED_CHECK if check.failed else CHECK
    text = f"{check.text} {on_rock}".strip()
    if doubts:
        return {topic: f"Take care: {', and '.join(doubts)}. {text}"}
    return {topic: text}


def _list_chapters(config: RunConfig, velocity: xr.Dataset, series: xr.Dataset | None) -> list[Chapter]:
    """Return the chapters of the report on areas and on the analyses. The results of the areas are written here."""
    chapters = report_analyses(config)
    if config.areas.sources() or config.change.wanted:
        from ._html.areas import report_areas  # loads matplotlib

        dataset = choose_dataset(velocity, series)
        chapters.insert(0, report_areas(config, dataset))
    return chapters


def _list_failures(output: AnyPath, notes: dict[str, str], check: RunCheck) -> list[str]:
    """Name the unreadable scenes, a search range that was too small, and errors that failed their check."""
    failures = []
    if scenes := list_unreadable(ledger(output / MATCHES)):
        failures.append(f"{format_count(len(scenes), 'scene')} could not be read: {join_names(scenes)}")
    if "Warning" in notes:
        failures.append("the ice may have moved further than the search range")
    if check.failed and check.table is not None:
        factor = check.table["factor needed"].iloc[0]
        failures.append(f"the errors of single pairs are too small by a factor of {factor:.1f}")
    return failures


@accepts_text
def open_results(output: str | Path) -> tuple[RunConfig, xr.Dataset, xr.Dataset | None]:
    """Open a run's folder: return its settings, corrected pairs, and series or None. See `report` for the errors."""
    output = as_path(output)
    config = _read_config(output)
    if not (output / VELOCITY).exists():
        fix = "start the run again; it keeps its matches"
        raise StoreError(str(output), rule="is not finished", value=f"no {VELOCITY}", fix=fix)
    velocity = store.open_velocity(output / VELOCITY)
    # Ignore a series left by an earlier run if the current settings produce none.
    unchecked = drop_map(velocity)  # so that the plan reads no vector
    is_stored = any((output / name).exists() for name in (SERIES + DRAFT_SUFFIX, SERIES))
    has_series = is_stored and plan_series(config, unchecked).series is not None
    series = store.open_velocity(output / SERIES) if has_series else None
    return config, velocity, series


def _read_config(output: AnyPath) -> RunConfig:
    """Read the settings that a run has saved, with the outlines and the defaults that it began with."""
    if is_region(output):
        fix = f"{command('ogive', 'update', output)} writes its report again; its velocities are in mosaic.zarr"
        raise ParameterError(str(output), rule="holds a region, not the run of one area", fix=fix)
    config = read_saved_config(output)
    if config is None:
        raise ParameterError(str(output), rule="holds no run", value="no run.json", fix="ogive run run.yaml")
    config = restore_settings_files(config.model_copy(update={"output": str(output)}))
    return restore_outlines(apply_stored_defaults(config))
