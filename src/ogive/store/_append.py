"""Extending a store: new pairs follow the old ones, readers see them all at once, and nothing is matched twice."""

import json
import logging
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr

from ..core import provenance
from ..core._attrs import ORBITS
from ..core._inputs.arguments import accepts_text
from ..core._storage import opened, storage_of
from ..core._storage._ledger import COMPLETE, NEXT, STATUS, Books, Plan, attributes_of, schema_of
from ..core._storage.icechunk import Snapshot
from ..core._storage.lock import only_writer
from ..core._storage.objects import is_url
from ..errors import StoreError
from ._append_state import APPENDED, arrays_along, coming, publish, settle, take_back
from ._identity.graph import Computation, computation
from ._identity.metadata import difference, other_lengths, pixel_difference, united
from ._identity.scene_files import SceneFiles, warn_of_replaced
from ._preflight.archives import assert_paid
from ._rechunk import in_tiles_of
from ._resume import Verdict, fingerprint, judge, note, noted, noted_scenes, same_release
from ._runner import Runner, blocks_failed
from ._schema import completed
from ._tasks import BlockGrid
from ._template import GROWING, described, planned, template
from .explain import assert_fits

log = logging.getLogger("ogive")

PAIRS = next(iter(GROWING))
"""The dimension that grows."""
_MAY_DIFFER = frozenset({"items", "resampled", "pairs", APPENDED})
"""Provenance of new pairs that may differ from that of the store, which notes it."""


@accepts_text
def append(
    ds: xr.Dataset,
    path: str | Path,
    *,
    client: Any = None,
    overwrite: bool = False,
    progress: bool = True,
    workers: int | None = None,
) -> Path | str:
    """Compute new pairs of images and put them behind those of a store; interrupt it, run the same line again.

    Whoever opens the store meanwhile finds it as it was; all new pairs appear at once, when everything is done.

    Parameters
    ----------
    ds : xr.Dataset
        Lazy velocity of the new pairs alone, on the grid and in the blocks of the store: from
        `track(..., tile=, batch=, offset=)`. Their dates may lie before, between or after those of the store.
    path : path or URL
        A finished store.
    client, progress, workers
        As in `write`.
    overwrite : bool
        Take back the append of other pairs that was interrupted, instead of refusing to start.

    Returns
    -------
    Path or str
        The store.

    Raises
    ------
    StoreError
        The store is not finished, has another band, grid, kernel or alignment of its scenes, other variables or blocks,
        holds some of the pairs already, is being written or extended by others, or blocks failed; the store then is
        what it was.
    ClusterError
        As `write`.
    """
    # What a pair has one of is no part of a block, whoever chunked it.
    ds = ds.assign({n: v.compute() for n, v in ds.data_vars.items() if v.ndim == 1 and v.chunks is not None})
    assert_paid(ds)
    cost = assert_fits(ds, client, workers)
    target = storage_of(path)
    if isinstance(target, Snapshot):
        raise StoreError(target.name, rule="a repository is not extended", fix="write all pairs: a new snapshot")
    runner = Runner(ds, target, client=client, workers=workers, progress=progress, cost=cost)
    with only_writer(target) as still_ours:
        _extend(ds, Books(target), runner, still_ours, overwrite)
    return path if is_url(path) else Path(target.name)


def _extend(ds: xr.Dataset, books: Books, runner: Runner, still_ours: Callable[[], None], overwrite: bool) -> None:
    """Put new pairs behind those of a store, unless they are there."""
    name = books.target.name
    # 1. What is there, and whether the new pairs continue it.
    plan, old = _present(books)
    scenes, recorded = SceneFiles.of(ds), noted_scenes(books)
    _check_pixels(ds, plan, scenes.moved(recorded), name)
    warn_of_replaced(name, scenes.replaced(recorded))
    whole = completed(in_tiles_of(plan, ds), schema_of(plan))
    grid, before = BlockGrid(_without_unknown(whole, old, name), even=False), sum(plan.chunks[0])
    made = computation(grid.ds)
    if not _new(grid.ds, old, name):
        _compare_last(books, grid.ds.sizes[PAIRS], before, made)
        return
    _check(grid.ds, old, name)
    if not same_release(noted(books), made):
        log.warning("%s: its pairs were computed by another version of ogive than the new ones", name)
    # 2. The plan of the store with the new pairs.
    objects, following = _following(grid, old, plan, made)
    _check_blocks(grid, plan, following, name)
    following = _announce(books, following, objects, made, scenes, overwrite)
    # 3. The new blocks; the first of them may hold old pairs as well.
    body = partial(runner.block, path=name, job=following.job, kept=before)
    failures = runner.compute(grid, following, books, body, still_ours, first=before // plan.chunks[0][0])
    if failures:
        left = "the store is as it was; the others are kept, run the same line to try again"
        raise blocks_failed(name, failures, grid.count, left)
    # 4. Readers see all new pairs at once.
    publish(books, following)
    runner.check_range(books)


def announced(path: str | Path) -> list[tuple[Any, ...]]:
    """Finish what an interrupted append has left to do but computing; the pairs that are still to be computed."""
    with only_writer(storage_of(path)):
        books = Books(storage_of(path))
        opened(path)
        settle(books)
        if coming(books) is None:
            return []
        plan, objects = books.template(NEXT)
        present = books.plan()
        assert present is not None
        return pair_names(described(objects, plan))[sum(present.chunks[0]) :]


def take_back_append(path: str | Path) -> None:
    """Undo an append that was interrupted: the store is what it was before."""
    with only_writer(storage_of(path)):
        take_back(Books(storage_of(path)))


def pair_names(ds: xr.Dataset) -> list[tuple[Any, ...]]:
    """What tells the layers of a velocity apart: the ids of both images; of stacks also their mean span and size.

    Examples
    --------
    >>> pair_names(xr.Dataset({"image_id1": ("mid_date", ["a", "a"]), "image_id2": ("mid_date", ["b", "c"])}))
    [('a', 'b'), ('a', 'c')]
    """
    stacks = [ds[name].values.tolist() for name in ("date_dt", "stack_count") if "stack_count" in ds]
    return list(zip(*(ds[f"image_id{k}"].values.astype(str).tolist() for k in (1, 2)), *stacks, strict=True))


def _present(books: Books) -> tuple[Plan, xr.Dataset]:
    """Plan and description of a finished store of pairs."""
    name = books.target.name
    opened(name)
    settle(books)
    _, plan = opened(name)
    if attributes_of(books.target).get(STATUS) != COMPLETE:
        raise StoreError(name, rule="is not finished", fix="run the same write again, then append")
    if plan.dims[0] != PAIRS:
        raise StoreError(
            name, rule=f"only pairs can be added, along {PAIRS}", value=plan.dims[0], fix="invert all pairs anew"
        )
    arrays = arrays_along((PAIRS,), plan)
    fixed = [
        key for key, about in arrays.items() if about["chunk_grid"]["configuration"]["chunk_shape"] != [GROWING[PAIRS]]
    ]
    if fixed:
        raise StoreError(name, rule="was not written to grow", value=", ".join(fixed[:3]), fix="write it anew")
    try:
        _, objects = books.template()
    except (FileNotFoundError, ValueError):
        raise StoreError(
            name, rule="the ledger's template is missing or damaged", fix="ogive verify --repair"
        ) from None
    return plan, described(objects, plan)


def _new(ds: xr.Dataset, old: xr.Dataset, name: str) -> bool:
    """Whether the pairs are new; False if they are the last ones of the store."""
    missing = [n for n in ("image_id1", "image_id2") if n not in ds.variables or n not in old.variables]
    if missing:
        raise StoreError(name, rule=f"pairs are told apart by {missing[0]}, which is missing", fix="name the images")
    ours, theirs = pair_names(ds), pair_names(old)
    if ours == theirs[-len(ours) :]:
        return False
    twice = sorted({pair for pair in ours if ours.count(pair) > 1} | (set(ours) & set(theirs)))
    if twice:
        raise StoreError(
            name,
            rule=f"{len(twice)} of the pairs are there already, or given twice",
            value="; ".join(f"{pair[0]} and {pair[1]}" for pair in twice[:3]),
            fix="append only new pairs",
        )
    return True


def _without_unknown(ds: xr.Dataset, old: xr.Dataset, name: str) -> xr.Dataset:
    """The new pairs without variables that a later version computes and that of the store did not."""
    unknown = sorted(map(str, set(ds.variables) - set(old.variables)))
    if reported := [variable for variable in unknown if variable not in ORBITS]:
        log.warning("%s: has no %s, which new pairs do not get either", name, ", ".join(reported))
    # Imported pairs, and those of earlier versions, have no orbits.
    blank = np.full(ds.sizes.get(PAIRS, 0), "", object)
    orbits = {key: (PAIRS, blank) for key in ORBITS if key in old.variables and key not in ds.variables}
    return ds.drop_vars(unknown).assign_coords(orbits)


def _check_pixels(ds: xr.Dataset, plan: Plan, moved: str, name: str) -> None:
    """Refuse pairs whose images are read in another way than those of the store."""
    if another := pixel_difference(ds, plan.metadata):
        setting, values = another
        fix = "open the cube with the settings and on the grid of the store, or write another store"
        raise StoreError(name, rule=f"new pairs must have the same {setting} as the store", value=values, fix=fix)
    if moved:
        fix = "give align the reference of the old pairs (reference=), or write another store"
        raise StoreError(name, rule="scenes must be aligned as for the old pairs", value=moved, fix=fix)


def _check(ds: xr.Dataset, old: xr.Dataset, name: str) -> None:
    """Refuse what does not continue the store."""
    another = difference(ds, old, _MAY_DIFFER, [name for name, v in ds.variables.items() if PAIRS in v.dims])
    if another:
        kind, how = another
        cures = {"grid": "open the cube on the grid of the store", "units and flags": "convert the new pairs"}
        cure = other_lengths(how, old.attrs) or cures.get(kind, "use the same kernel and the same steps")
        raise StoreError(name, rule=f"new pairs must have the same {kind} as the store", value=how, fix=cure)


def _following(grid: BlockGrid, old: xr.Dataset, plan: Plan, made: Computation) -> tuple[dict[str, bytes], Plan]:
    """Template and plan of the store with the new pairs."""
    ds, count = grid.ds, old.sizes[PAIRS] + grid.ds.sizes[PAIRS]
    batch = plan.chunks[0][0]
    chunks = (tuple(min(batch, count - k) for k in range(0, count, batch)), *plan.chunks[1:])
    variables = {}
    for name, variable in ds.variables.items():
        if name in grid.lazy:
            data = da.empty([sum(c) for c in chunks], chunks=chunks, dtype=variable.dtype)
        elif PAIRS in variable.dims:
            kind = object if old[name].dtype.kind in "OU" else old[name].dtype
            data = np.concatenate([old[name].values.astype(kind), variable.values.astype(kind)])
        else:
            data = variable.values
        variables[name] = xr.Variable(variable.dims, data, united(variable.attrs, old[name].attrs))
    # Where the pairs name none, `template` does, in the same place as in one write of all pairs.
    made_anew = {"kind", "schema_version"} - ds.attrs.keys()
    attrs = {name: value for name, value in old.attrs.items() if name not in made_anew}
    whole = xr.Dataset(variables, attrs={**attrs, "provenance": _history(ds, old)}).set_coords(list(ds.coords))
    objects = template(whole, schema_of(plan))
    return objects, planned(objects, plan.dims, chunks, fingerprint(whole, made), plan.job)


def _history(ds: xr.Dataset, old: xr.Dataset) -> str:
    """The provenance of the store with the new pairs: all scenes, and a note of what came when."""
    ours, theirs = provenance.read(ds), provenance.read(old)
    entry: dict[str, Any] = {"pairs": ds.sizes[PAIRS]}
    if "acquisition_date_img2" in ds:
        entry["until"] = str(ds["acquisition_date_img2"].values.max())
    # Rules are called pairs there, and the count of pairs here.
    for key, ours_as in (("versions", "versions"), ("pairs", "rules")):
        if ours.get(key) != theirs.get(key):
            entry[ours_as] = ours.get(key)
    named: dict[str, Any] = {
        key: [*theirs.get(key, []), *(k for k in ours.get(key, []) if k not in theirs.get(key, []))]
        for key in ("items", "resampled")
        if key in ours or key in theirs
    }
    if "cube" in ours and "cube" in theirs:
        named["cube"] = ours["cube"] | theirs["cube"]  # with the band of a new sensor
    history = [*theirs.get(APPENDED, []), entry]
    return json.dumps({**theirs, **named, APPENDED: history}, sort_keys=True, default=str)


def _check_blocks(grid: BlockGrid, plan: Plan, following: Plan, name: str) -> None:
    """Refuse blocks of which one belongs to two blocks of the store."""
    batch, before = plan.chunks[0][0], sum(plan.chunks[0])
    sizes = list(following.chunks[0][before // batch :])
    sizes[0] -= before % batch
    wanted = (tuple(sizes), *plan.chunks[1:])
    if grid.dims != plan.dims or grid.chunks != wanted:
        tile = max(c[0] for c in plan.chunks[1:])
        chunks = dict(zip(plan.dims, wanted, strict=True))
        raise StoreError(
            name,
            rule="each new block must belong to one block of the store",
            value=tuple(c[:2] for c in grid.chunks),
            fix=f"track(..., tile={tile}, batch={batch}, offset={before % batch}), or ds.chunk({chunks})",
        )


def _announce(
    books: Books, following: Plan, objects: dict[str, bytes], made: Computation, scenes: SceneFiles, overwrite: bool
) -> Plan:
    """Put the next plan into the ledger, or go on with the one there."""
    begun = coming(books)
    if begun is not None:

        def both() -> tuple[xr.Dataset, xr.Dataset, frozenset[str]]:
            ours, theirs = described(objects, following), described(books.template(NEXT)[1], begun)
            return ours, theirs, frozenset(str(name) for name, v in ours.variables.items() if v.chunks is not None)

        record = noted(books, NEXT)
        verdict = judge(begun, record and {**record, "pairs": 0}, following.fingerprint, following.blocks, made, both)
        begun_scenes = noted_scenes(books, NEXT)
        if moved := scenes.moved(begun_scenes):
            verdict = Verdict(f"alignment: {moved}")
        if not verdict.other:
            added = {scene: begun_scenes[scene] for scene in begun_scenes.keys() - noted_scenes(books).keys()}
            warn_of_replaced(books.target.name, scenes.replaced(added))
            if verdict.unsure:
                log.warning("%s: new blocks that are done are kept; %s", books.target.name, verdict.unsure)
            return begun
        if not overwrite:
            raise StoreError(
                books.target.name,
                rule="the append of other pairs was interrupted here",
                value=verdict.other,
                fix="finish that one first, or pass overwrite=True to take it back",
            )
    present = take_back(books)
    count = sum(following.chunks[0]) - sum(present.chunks[0])
    note(books, made, NEXT, pairs=count, scenes=scenes.record(noted_scenes(books)))
    following = books.put_template(following, objects, NEXT)
    books.put_plan(following, NEXT)
    return following


def _compare_last(books: Books, count: int, total: int, made: Computation) -> None:
    """Say whether the last pairs of a store have the values that are to be appended again."""
    record, name = noted(books), books.target.name
    made = made.comparable_to(record)
    if record.get("pairs") != (0 if count == total else count):
        log.warning("%s: holds these pairs already; whether they have the same values was not compared", name)
    elif record["steps"] == made.steps:
        log.info("%s: holds these pairs already", name)
    elif record["built_by"] == made.built_by:
        raise StoreError(
            name,
            rule="holds these pairs already, computed by other functions or from other values",
            fix="write all pairs anew, with overwrite=True",
        )
    else:
        log.warning("%s: holds these pairs already; values cannot be compared between releases of libraries", name)
