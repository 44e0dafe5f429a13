"""A whole job from one file: `run.yaml` in, velocity cube, time series and report out.

Only the public functions of the package are called here, in the order in which a notebook would call them; whoever
needs something else copies these lines.
"""

import json
import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import pandas as pd
import pystac
import xarray as xr

from .. import store
from .._steps import step
from .._trust import understood, without_secrets
from ..clean import correct, filters
from ..clean.align import align
from ..cluster import assert_room, connect
from ..cube import masks, open_cube, usable_share
from ..errors import PairError, ParameterError, SearchError, command, listed
from ..invert import invert
from ..scenes import sensors
from ..scenes.aoi import resolve_aoi
from ..scenes.search import search
from ..store.explain import explain
from ..track import radar, track
from ..track._metres import lengths_of
from ..track.pairs import make_pairs
from . import summary
from ._second_core import compiling_ahead
from .config import (
    MATCHES,
    SERIES,
    VELOCITY,
    CubeSection,
    InvertSection,
    RunConfig,
    SearchSection,
    Section,
    StableSection,
    load,
    pair_rules,
)  # fmt: skip

log = logging.getLogger("ogive")

__all__ = [
    "MATCHES", "SERIES", "VELOCITY", "CubeSection", "InvertSection", "RunConfig", "RunResult", "SearchSection",
    "Section", "StableSection", "aligned", "apply_filters", "client_of", "correct_and_filter", "find", "ice_mask",
    "keep", "load", "pair_rules", "prepare", "report", "run", "stable_mask", "without_empty",
]  # fmt: skip


@dataclass(frozen=True)
class RunResult:
    """Where the results are, and the figures of the report.

    Parameters
    ----------
    matches : Path
        The raw matches; kept, so that corrections and filters never need the images again.
    velocity : Path
        The velocity cube: corrected for stable ground and filtered.
    series : Path or None
        The regular time series.
    report : Path
    tables : dict of DataFrame
    """

    matches: Path
    velocity: Path
    series: Path | None
    report: Path
    tables: dict[str, pd.DataFrame]

    def to_json(self) -> str:
        """For machines."""
        tables = {n: json.loads(t.to_json(orient="records", date_format="iso")) for n, t in self.tables.items()}
        return json.dumps({**vars(self), "tables": tables}, default=str)


def prepare(
    config: RunConfig, *, check: bool = True, items: pystac.ItemCollection | None = None, kernel: Any = None
) -> tuple[xr.Dataset, xr.Dataset]:
    """Search, cube, pairs and the lazy velocity of a run.

    Parameters
    ----------
    config : RunConfig
    check : bool
        Look at every scene coarsely first, leave out those without a usable pixel, and refuse to start if too few are
        left. This is the only step that reads pixels.
    items : pystac.ItemCollection, optional
        What `find` gave, if that was called before.
    kernel : Kernel or callable, optional
        Instead of the one that the run file names; a user's own, for example, because a run file names no code.

    Returns
    -------
    cube, velocity : xr.Dataset
        Both lazy.

    Raises
    ------
    OgiveError
        Whatever keeps the run from starting; nothing has been written then.
    """
    query, part = config.search, config.cube
    config, items = settled(config, items, kernel)
    matcher = config.make_kernel() if kernel is None else kernel
    items = aligned(config, items) if check else items
    area = None if query.aoi is None else resolve_aoi(query.aoi, query.outlines)
    # An AOI needs room around it for stable ground; without one the scenes' common area has that already.
    cube = open_cube(items, aoi=area, **{**dict(part), "buffer": part.buffer if area is not None else 0.0})
    if check:
        step(f"reading previews of {len(items)} scenes")
        share = usable_share(items, cube, part.band, sign=part.sign)
        if (share > 0).sum() < 2:
            raise PairError(
                "scenes", rule="at least two must have usable pixels in the area", value=share.round(3).to_dict(),
                fix="widen the dates, or look at the masks",
            )  # fmt: skip
        cube = without_empty(cube, share)
    pairs = pairs_of(config, cube, check=check)
    lengths = lengths_of(Path(config.output) / MATCHES)
    velocity = track(cube, pairs, matcher, stack=config.stack, unreadable=config.unreadable, lengths=lengths)
    # What follows the matching is tried on the lazy cube: a wrong filter or mask must not show up hours later.
    stable_mask(config, velocity)
    filtered = apply_filters(config, velocity)
    if config.invert is not None:
        invert(filtered, **dict(config.invert))
    return cube, velocity


def settled(
    config: RunConfig, items: pystac.ItemCollection | None = None, kernel: Any = None
) -> tuple[RunConfig, pystac.ItemCollection]:
    """A run with the defaults of its sensors, and its scenes; parameters as in `prepare`."""
    if kernel is None:
        config.for_sensors([config.search.sensor or ""]).make_kernel()  # a wrong one is refused before any search
    items = find(config) if items is None else items
    return config.for_sensors(sensors.sensor_of(item).name for item in items), items


def pairs_of(config: RunConfig, cube: xr.Dataset, *, check: bool = True) -> pd.DataFrame:
    """The pairs of a run; with `check`, less those of radar that melt has spoilt."""
    pairs, ground = make_pairs(cube, pair_rules(config.pairs)), config.stable
    if not check or not radar.is_radar(pairs["sensor"]):
        return pairs
    if ground.ice is None and ground.rock is None:
        log.warning("radar scenes may lie 2 px apart, which looks like flow: name stable.ice or stable.rock")
    return radar.without_melt(cube, pairs, ground.ice, crs=ground.crs, max_change=config.max_backscatter_change)


def find(config: RunConfig) -> pystac.ItemCollection:
    """The scenes of a run.

    Raises
    ------
    OgiveError
        See `search`; or all scenes are to be left out.
    """
    query = dict(config.search)
    left_out = set(query.pop("leave_out"))
    step("searching for scenes")
    scenes = search(**query)
    kept = [item for item in scenes if item.id not in left_out]
    if not kept:
        raise SearchError("search.leave_out", rule="leaves no scene", value=f"{len(scenes)} found", fix="shorten it")
    return pystac.ItemCollection(kept, clone_items=False)


def aligned(config: RunConfig, items: pystac.ItemCollection) -> pystac.ItemCollection:
    """The scenes of a run, images of one's own moved onto the others where the run names stable ground."""
    part = config.stable
    placed = all(sensors.sensor_of(item).well_placed for item in items)
    if placed or len(items) < 2 or (part.ice is None and part.rock is None):
        return items
    return align(items, ice=part.ice, rock=part.rock, water=part.water, crs=part.crs, band=config.cube.band)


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
    config: RunConfig, *, client: Any = None, progress: bool = True, kernel: Any = None,
    watch: Callable[[str, dict[str, Any] | None], None] | None = None,
) -> RunResult:  # fmt: skip
    """Do the whole job; run it again after an interruption and it goes on where it was.

    Parameters
    ----------
    config : RunConfig
    client : distributed.Client, optional
        Default: what `config.cluster` says.
    progress : bool
        Show progress bars on the terminal.
    kernel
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
    config, items = settled(config, kernel=kernel)
    _, matches = prepare(config, items=items, kernel=kernel)
    output.mkdir(exist_ok=True)
    with client_of(config, client) as client, nullcontext() if config.invert is None else compiling_ahead():
        log.info("%s", cost := explain(matches, client, workers=config.workers))
        how = {"client": client, "progress": progress, "workers": config.workers}

        def put(velocity: xr.Dataset, name: str, **options: Any) -> None:
            seen = None if watch is None else partial(watch, str(output / name))
            store.write(velocity, output / name, watch=seen, **how, **options)

        try:
            assert_room(client, cost)
            step(f"reading and matching {matches.sizes['mid_date']} pairs")
            put(matches, MATCHES)
        finally:
            if not any(output.iterdir()):
                output.rmdir()
        if lost := store.status(output / MATCHES).get("unreadable"):
            text = "%d scenes can never be read, their pairs are flagged: %s"
            log.warning(text, lost, command("ogive", "status", output / MATCHES))
        keep(config, output)
        step("correcting and filtering")
        # Cheap next to matching: made anew whenever a mask, a filter or the inversion changes.
        velocity = correct_and_filter(config, store.open_velocity(output / MATCHES))
        put(velocity, VELOCITY, overwrite=True, resume=True)
        if config.invert is not None:
            step("computing the time series")
            series = invert(store.open_velocity(output / VELOCITY), **dict(config.invert))
            put(series, SERIES, overwrite=True, resume=True)
        return report(output)


@contextmanager
def client_of(config: RunConfig, client: Any = None) -> Iterator[Any]:
    """The client that was given, or else the one that the run file asks for, which is closed at the end."""
    given = client is not None or not config.cluster
    with nullcontext(client) if given else connect(str(config.cluster), workers=config.workers) as ours:
        yield ours


def keep(config: RunConfig, output: Path) -> None:
    """Note in the folder of a run what was asked for, unless it is noted there already.

    The source may be an address with a password or a token; nothing that follows needs them.
    """
    path, text = output / "run.json", without_secrets(config.model_dump_json(indent=2))
    if not path.exists() or path.read_text() != text:
        path.write_text(text)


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
    output = Path(output)
    try:
        with understood(f"file {output / 'run.json'}", ParameterError):
            config = RunConfig.model_validate_json((output / "run.json").read_text())
    except FileNotFoundError:
        raise ParameterError(str(output), rule="holds no run", fix="ogive run run.yaml") from None
    step("drawing figures and report")
    raw, velocity = (store.open_velocity(output / name) for name in (MATCHES, VELOCITY))
    # A series of an earlier run, before the section was taken out, is not part of this one.
    wanted = config.invert is not None and (output / SERIES).exists()
    series = store.open_velocity(output / SERIES) if wanted else None
    tables = {**(extra or {}), **summary.tables(raw, velocity, stable_mask(config, raw), ice_mask(config, raw))}
    path = summary.write(output, config, raw, velocity, series, tables)
    return RunResult(output / MATCHES, output / VELOCITY, output / SERIES if series is not None else None, path, tables)


def correct_and_filter(config: RunConfig, velocity: xr.Dataset) -> xr.Dataset:
    """Stable-ground correction, if there is stable ground, then the filters in their order; lazy.

    Raises
    ------
    MaskError
        See `masks.stable`.
    ParameterError
        See `apply_filters`.
    """
    mask = stable_mask(config, velocity)
    return apply_filters(config, velocity if mask is None else correct.stable_ground(velocity, mask))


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
        with understood(f"filter {name}", ParameterError):
            velocity = getattr(filters, name)(velocity, **parameters)
    return velocity


def stable_mask(config: RunConfig, grid: xr.Dataset) -> xr.DataArray | None:
    """Stable ground on the velocity's grid, or None where the run names none."""
    if config.stable.ice is None and config.stable.rock is None:
        return None
    return masks.stable(grid, **dict(config.stable))


def ice_mask(config: RunConfig, grid: xr.Dataset) -> xr.DataArray | None:
    """Ice on the velocity's grid: the outlines, or without them everything that is not rock."""
    part = config.stable
    if part.ice is not None:
        return masks.ice(part.ice, grid, crs=part.crs)
    return None if part.rock is None else ~masks.outlines(part.rock, grid, crs=part.crs)
