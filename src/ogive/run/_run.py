"""The steps of a run, in the order in which a notebook would call them."""

import logging
import re
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pandas as pd
import pystac
import xarray as xr

from .. import store
from ..clean import correct, filters
from ..cluster import assert_room, connect
from ..core import provenance
from ..core._files import write_file
from ..core._inputs.arguments import accepts_text
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._inputs.urls import strip_secrets
from ..core._runtime.progress import begin_step
from ..core._storage import storage_of
from ..core._storage._ledger import is_store
from ..cube import open_cube, usable_share
from ..errors import PairError, ParameterError, SearchError, StoreError, command, listed
from ..scenes import sensors
from ..scenes.aoi import resolve_aoi
from ..scenes.search import search
from ..store.explain import explain
from ..track import radar, track
from ..track._metres import read_lengths
from . import summary
from ._defaults.choices import Choices, choose, load_choices, save_choices
from ._defaults.survey import Survey, survey_speed
from ._html import reasons
from ._steps.alignment import ALIGNMENT, align_run, save_alignment
from ._steps.areas import check_areas, check_periods, choose_dataset
from ._steps.changed_settings import changed_setting, refuse_change, saved_config
from ._steps.checks import check_errors
from ._steps.series import plan_series
from ._steps.stable import check_masks, find_ground, ice_mask, outlined_ice, save_ground, stable_mask
from ._steps.stored_pairs import as_stored
from ._steps.sunlight import correct_sunlight
from ._steps.warmup import compiling_ahead
from .config import (
    CHOICES,
    MATCHES,
    SERIES,
    STABLE,
    VELOCITY,
    RunConfig,
    as_begun,
)
from .result import CHECK, CHECK_TABLE, FAILED_CHECK, RunResult

log = logging.getLogger("ogive")

_OTHER_OUTPUT = "choose another output, or delete this folder to compute everything again"


def prepare(
    config: RunConfig, *, check: bool = True, items: pystac.ItemCollection | None = None, kernel: Any = None
) -> tuple[xr.Dataset, xr.Dataset]:
    """Search, cube, pairs and the lazy velocity of a run.

    Parameters
    ----------
    config : RunConfig
    check : bool
        Look at every scene coarsely first, leave out those without a usable pixel, and refuse to start if too few are
        left; then measure the speed of the ice in a few pairs, to choose what the run file leaves open. Only this reads
        pixels. Without it a new run gets the pairs for ice of unknown speed.
    items : pystac.ItemCollection, optional
        What `find` gave, if that was called before.
    kernel : Kernel or callable, optional
        Instead of the one that the run file names; a user's own, for example, because a run file names no code.

    Returns
    -------
    cube, velocity : xr.Dataset
        Both lazy. `cube.encoding["choices"]` holds what was chosen, and `cube.encoding["alignment"]` the shifts.

    Raises
    ------
    OgiveError
        Whatever keeps the run from starting; nothing has been written then.
    """
    part = config.cube
    config, items = settled(config, items, kernel)
    items, alignment = align_run(config, items) if check else (items, None)
    cube = open_run_cube(config, items)
    if check:
        begin_step(f"reading previews of {len(items)} scenes")
        share = usable_share(items, cube, part.band, sign=part.sign)
        if (share > 0).sum() < 2:
            raise PairError(
                "scenes",
                rule="at least two must have usable pixels in the area",
                value=share.round(3).to_dict(),
                fix="widen the dates, or look at the masks",
            )
        cube = without_empty(cube, share)

    def survey(candidates: pd.DataFrame) -> Survey:
        return survey_speed(items, cube, candidates, share, part) if check else Survey()

    choices = load_choices(config.output) or choose(config, cube, kernel, survey)
    begun = as_stored(config, cube)
    pairs = pairs_of(config, begun, check=check, choices=choices)
    matcher = choices.kernel(config) if kernel is None else kernel
    lengths = read_lengths(Path(config.output) / MATCHES)
    velocity = track(begun, pairs, matcher, stack=config.stack, unreadable=config.unreadable, lengths=lengths)
    # What follows the matching is tried on the lazy cube: a wrong filter or mask must not show up hours later.
    check_masks(config, velocity)
    series, _ = plan_series(config, apply_filters(config, velocity))
    check_areas(config, velocity)
    check_periods(config, velocity if series is None else series)
    cube.encoding["choices"], cube.encoding["alignment"] = choices, alignment
    return cube, velocity


def open_run_cube(config: RunConfig, items: Iterable[pystac.Item]) -> xr.Dataset:
    """Open scenes on the grid that the run file gives."""
    query, part = config.search, config.cube
    area = None if query.aoi is None else resolve_aoi(query.aoi, query.outlines)
    # An AOI needs room around it for stable ground; without one the scenes' common area has that already.
    return open_cube(items, aoi=area, **{**dict(part), "buffer": part.buffer if area is not None else 0.0})


def settled(
    config: RunConfig, items: pystac.ItemCollection | None = None, kernel: Any = None
) -> tuple[RunConfig, pystac.ItemCollection]:
    """A run with the defaults of its sensors and of its beginning, and its scenes; parameters as in `prepare`."""
    config = as_begun(config)
    if kernel is None:
        config.make_kernel()  # a wrong one is refused before any search
    items = find(config) if items is None else items
    return config.for_sensors(sensors.sensor_of(item).name for item in items), items


def pairs_of(
    config: RunConfig, cube: xr.Dataset, *, check: bool = True, choices: Choices | None = None
) -> pd.DataFrame:
    """The pairs of a run; with `check`, less those of radar that melt has spoilt. Default: the saved `choices`."""
    pairs, ground = (choices or load_choices(config.output) or Choices()).pairs(config, cube), config.stable
    if not check or not radar.is_radar(pairs["sensor"]):
        return pairs
    if ground.ice is None and ground.rock is None:
        log.warning("radar scenes may lie 2 px apart, which looks like flow: name stable.ice or stable.rock")
    return radar.without_melt(cube, pairs, ground.ice, crs=ground.crs, max_change=config.max_backscatter_change)


def find(config: RunConfig, *, source: Any = None) -> pystac.ItemCollection:
    """The scenes of a run, from its own source or from this one.

    Raises
    ------
    OgiveError
        See `search`; or all scenes are to be left out.
    """
    query = dict(config.search) | ({} if source is None else {"source": source})
    left_out = set(query.pop("leave_out"))
    if source is None:
        config.search.require_area()
    begin_step("searching for scenes")
    scenes = search(**query)
    kept = [item for item in scenes if item.id not in left_out]
    if not kept:
        raise SearchError("search.leave_out", rule="leaves no scene", value=f"{len(scenes)} found", fix="shorten it")
    return pystac.ItemCollection(kept, clone_items=False)


def aligned(config: RunConfig, items: pystac.ItemCollection) -> pystac.ItemCollection:
    """The scenes of a run, images of one's own moved onto the others where the run names stable ground."""
    return align_run(config, items)[0]


def without_empty(cube: xr.Dataset, share: pd.Series) -> xr.Dataset:
    """The cube without the scenes whose share of usable pixels is 0, which the log names.

    Scenes that cannot be read (NaN) stay, so that each of their vectors gets its reason.
    """
    empty = share.index[share == 0]
    if len(empty):
        text = "%d of %d scenes have no usable pixel here and are left out: %s"
        log.warning(text, len(empty), len(share), listed(empty))
    return cube.isel(time=[i for i, s in enumerate(cube["scene_id"].values) if s not in set(empty)])


def run(
    config: RunConfig,
    *,
    client: Any = None,
    progress: bool = True,
    kernel: Any = None,
    watch: Callable[[str, dict[str, Any] | None], None] | None = None,
    items: pystac.ItemCollection | None = None,
) -> RunResult:
    """Do the whole job; run it again after an interruption and it goes on where it was.

    Parameters
    ----------
    config : RunConfig
    client : distributed.Client, optional
        Default: what `config.cluster` says.
    progress : bool
        Show progress bars on the terminal.
    kernel, items
        As in `prepare`.
    watch : callable, optional
        As in `ogive.write`, with the path of the store as its first argument.

    Raises
    ------
    OgiveError
        See `prepare` and `ogive.write`.
    """
    output = Path(config.output)
    if not output.parent.is_dir():
        raise ParameterError("output", rule="its parent folder must exist", value=str(output.parent), fix="make it")
    if output.exists() and not output.is_dir():
        raise ParameterError("output", rule="must be a folder", value=str(output), fix="choose another name")
    config, items = settled(config, items, kernel)
    if begun := is_store(storage_of(output / MATCHES)):
        with suppress(ParameterError):  # a damaged run.json is written anew; `write` still compares the store
            refuse_change(changed_setting(config, saved_config(output), items), StoreError)
    cube, matches = prepare(config, items=items, kernel=kernel)
    output.mkdir(exist_ok=True)
    with client_of(config, client) as client, nullcontext() if config.invert is None else compiling_ahead():
        log.info("%s", cost := explain(matches, client, workers=config.workers))
        how = {"client": client, "progress": progress, "workers": config.workers}

        def put(velocity: xr.Dataset, name: str, **options: Any) -> None:
            seen = None if watch is None else partial(watch, str(output / name))
            store.write(velocity, output / name, watch=seen, **how, **options)

        try:
            assert_room(client, cost)
            if not begun:
                save_choices(cube.encoding["choices"], output)
                save_alignment(cube.encoding["alignment"], output)
                (output / STABLE).unlink(missing_ok=True)
            begin_step(f"reading and matching {matches.sizes['mid_date']} pairs")
            put(matches, MATCHES)
        except StoreError as error:
            # A run never replaces its matches, so the advice of `write` does not apply.
            error.reword(fix=re.sub(r"choose another path, or pass overwrite=True[^,.]*", _OTHER_OUTPUT, error.fix))
            raise
        finally:
            if not (begun or is_store(storage_of(output / MATCHES))):
                for name in (CHOICES, ALIGNMENT):
                    (output / name).unlink(missing_ok=True)
            if not any(output.iterdir()):
                output.rmdir()
        if lost := store.status(output / MATCHES).get("unreadable"):
            text = "%d scenes can never be read, their pairs are flagged: %s"
            log.warning(text, lost, command("ogive", "status", output / MATCHES))
        keep(config, output)
        begin_step("correcting and filtering")
        # Cheap next to matching: made anew whenever a mask, a filter or the inversion changes.
        raw = store.open_velocity(output / MATCHES)
        keep_ground(config, raw)
        put(correct_and_filter(config, raw), VELOCITY, overwrite=True, resume=True)
        velocity = store.open_velocity(output / VELOCITY)
        warn_if_uncorrected(config, velocity)
        series, _ = plan_series(config, velocity)
        if series is not None:
            begin_step("computing the time series")
            put(series, SERIES, overwrite=True, resume=True)
        return report(output)


def keep_ground(config: RunConfig, raw: xr.Dataset) -> None:
    """Look for stable ground in the filtered matches, if the run names none, and keep it in the run's folder."""
    if config.stable.finds:
        save_ground(find_ground(apply_filters(config, raw), **config.stable.limits()), Path(config.output))


def warn_if_uncorrected(config: RunConfig, velocity: xr.Dataset) -> None:
    """Log that a run has no stable ground; `correct.stable_ground` itself names pairs with too little of it."""
    if "stable_shift_flag" not in velocity and provenance.correction(velocity).state == "none":
        log.warning("%s", reasons.stable_ground(config, velocity))


@contextmanager
def client_of(config: RunConfig, client: Any = None) -> Iterator[Any]:
    """The client that was given, or else the one that the run file asks for, which is closed at the end."""
    given = client is not None or not config.cluster
    with nullcontext(client) if given else connect(str(config.cluster), workers=config.workers) as ours:
        yield ours


@accepts_text
def keep(config: RunConfig, output: Path) -> None:
    """Note in the folder of a run what was asked for, unless it is noted there already.

    The source may be an address with a password or a token; nothing that follows needs them.
    """
    path, text = output / "run.json", strip_secrets(config.model_dump_json(indent=2))
    if not path.exists() or path.read_bytes() != text.encode():
        write_file(path, text)


@accepts_text
def report(output: str | Path, *, extra: dict[str, pd.DataFrame] | None = None) -> RunResult:
    """Write the report of a finished run anew.

    Parameters
    ----------
    output : path
        Folder of the run.
    extra : dict of DataFrame, optional
        Tables to put first, a comparison with a known truth for instance.

    Raises
    ------
    StoreError
        The run is not finished.
    ParameterError
        The folder holds no run.
    """
    config, velocity, series = open_results(output)
    output = Path(output)
    begin_step("drawing figures and report")
    raw = store.open_velocity(output / MATCHES)
    stable, ice = stable_mask(config, raw), ice_mask(config, raw)
    tables = {**(extra or {}), **summary.tables(raw, velocity, stable, ice)}
    notes = reasons.list_reasons(config, raw, velocity, series)
    check = check_errors(raw, velocity, stable, ice, max_offset=config.stable.max_offset)
    notes[FAILED_CHECK if check.failed else CHECK] = check.text
    if check.table is not None:
        tables[CHECK_TABLE] = check.table
    if check.failed:
        log.warning("%s", check.text)
    section: list[Any] = []
    area_tables, files = dict[str, pd.DataFrame](), list[Path]()
    if config.areas.sources() or config.change.wanted:
        from ._html.areas import report_areas  # loads matplotlib

        section, area_tables, notes["Areas"], files = report_areas(config, choose_dataset(velocity, series))
    path = summary.write(output, config, raw, velocity, series, tables, notes, section)
    stores = output / MATCHES, output / VELOCITY, None if series is None else output / SERIES
    return RunResult(*stores, path, tables | area_tables, notes, tuple(files))


@accepts_text
def open_results(output: str | Path) -> tuple[RunConfig, xr.Dataset, xr.Dataset | None]:
    """The settings of the run in a folder, its corrected pairs, and its series if it has one; errors as of `report`."""
    output = Path(output)
    if (config := saved_config(output)) is None:
        raise ParameterError(str(output), rule="holds no run", fix="ogive run run.yaml")
    config = as_begun(config.model_copy(update={"output": str(output)}))
    velocity = store.open_velocity(output / VELOCITY)
    # A series of an earlier run, before the section was taken out, is not part of this one.
    wanted = (output / SERIES).exists() and plan_series(config, velocity)[0] is not None
    return config, velocity, store.open_velocity(output / SERIES) if wanted else None


def correct_and_filter(config: RunConfig, velocity: xr.Dataset) -> xr.Dataset:
    """Stable-ground correction, the filters in their order, then the correction for sunlight if it is wanted; lazy.

    Without stable ground the pairs stay uncorrected, and their registration error is estimated last.

    Raises
    ------
    MaskError
        See `masks.stable`.
    ParameterError
        See `apply_filters`.
    """
    mask = stable_mask(config, velocity)
    if mask is not None:
        velocity = correct.stable_ground(velocity, mask, max_offset=config.stable.max_offset)
    velocity = apply_filters(config, velocity)
    if config.correct.sunlight:
        velocity = correct_sunlight(velocity, outlined_ice(config, velocity))
    return velocity if mask is not None else correct.add_registration_error(velocity)


def apply_filters(config: RunConfig, velocity: xr.Dataset) -> xr.Dataset:
    """The filters of a run in their order; lazy.

    Raises
    ------
    ParameterError
        A filter that does not exist, a parameter that it does not have, or a value out of range.
    """
    for name, parameters in config.filters.items():
        if name not in summary.FILTERS:
            raise ParameterError("filters", rule=f"are {', '.join(summary.FILTERS)}", value=repr(name))
        with wrap_parse_errors(f"filter {name}", ParameterError):
            velocity = getattr(filters, name)(velocity, **parameters)
    return velocity
