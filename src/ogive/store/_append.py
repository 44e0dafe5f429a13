"""`append`: new layers follow the old ones, readers see them all at once, and nothing is computed twice.

A layer is one position along the growing dimension of the store's kind: a pair of a velocity, or a date.
"""

import json
import logging
from collections import Counter
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr

from .._advice import advise
from ..core import provenance
from ..core._attrs import OPTIONAL_LABELS
from ..core._inputs.arguments import accepts_text
from ..core._storage import open_ledger, storage_of
from ..core._storage._ledger import LOSS_FIX, NEXT, STATUS, WRITING, Ledger, Plan, attributes_of
from ..core._storage.drafts import finish_swap, remove_draft
from ..core._storage.icechunk import Snapshot
from ..core._storage.lock import only_writer
from ..core._storage.objects import is_url
from ..core.kinds import DEFINITION, PAIR_DIMENSION, SERIES, attach_definition, kind_in
from ..errors import StoreError
from ._append_state import APPENDED, dimensions_of_arrays, pending_plan, publish, publish_if_done, roll_back
from ._edits import find_edits, make_edit_error
from ._groups import arrange
from ._identity.graph import Computation, identify_computation
from ._identity.metadata import find_difference, find_pixel_difference, merge_attributes, suggest_lengths
from ._identity.scene_files import SceneFiles, warn_of_replaced
from ._lost import find_losses
from ._preflight.archives import assert_paid
from ._rechunk import adopt_stored_tiles
from ._resume import (
    Comparison,
    Templates,
    compare,
    fingerprint,
    is_same_release,
    read_record,
    read_scene_record,
    write_record,
)
from ._runner import Runner, Watch, make_failure_error
from ._schema import HIDES_DISORDER
from ._tasks import BlockGrid
from ._template import GROWING_CHUNK_LENGTH, build_template, list_arrays, make_plan, open_template, template_variables
from .explain import assert_fits
from .migrations import find_obstacle, has_old_layout

log = logging.getLogger("ogive")

_MAY_DIFFER = frozenset({"items", "resampled", provenance.OWN_PIXELS, "pairs", APPENDED})
"""Entries of the provenance in which new layers may differ from the store, which then records them."""


@accepts_text
def append(
    ds: xr.Dataset,
    path: str | Path,
    *,
    client: Any = None,
    overwrite: bool = False,
    progress: bool = True,
    workers: int | None = None,
    watch: Watch | None = None,
) -> Path | str:
    """Compute new image pairs and add them to the end of a store. After an interruption, the same call resumes.

    Meanwhile readers see the store as it was; all new pairs appear at once, when everything is done. A store of another
    `Kind` grows in the same way along its `growing_dimension`, whose coordinate identifies the layers.

    Parameters
    ----------
    ds : xr.Dataset
        The new pairs or layers alone, lazy, on the grid and in the blocks of the store; for a velocity, from
        `track(..., tile=, batch=, offset=)`. Their dates may be before, between or after those of the store, which is
        not sorted.
    path : path or URL
        A finished store.
    client, progress, workers, watch
        As in `write`.
    overwrite : bool
        Roll back an interrupted append of other pairs, instead of refusing to start.

    Returns
    -------
    Path or str
        The store.

    Raises
    ------
    StoreError
        The store is unfinished or cannot grow; it has another band, grid, kernel or alignment of its scenes, or other
        variables or blocks; it holds some of the pairs already; another run is writing to it; or blocks failed. The
        store then remains as it was.
    ClusterError
        As in `write`.

    Notes
    -----
    Duplicate pairs are refused, and so is any change of band, cloud mask, grid, alignment, ice, units, kernel, filters
    or flags. Give `align` the `reference` of the old pairs. If `tile`, `batch` or `offset` do not fit, the error gives
    the right values.
    """
    lazy = {name: array for name, array in ds.data_vars.items() if array.chunks is not None}
    if any(array.ndim > 1 for array in lazy.values()):
        # A variable with one value per layer is no part of the blocks of maps, even if it was chunked.
        ds = ds.assign({name: array.compute() for name, array in lazy.items() if array.ndim == 1})
    ds = attach_definition(ds)
    assert_paid(ds)
    cost = assert_fits(ds, client, workers)
    target = storage_of(path)
    if isinstance(target, Snapshot):
        raise StoreError(target.name, rule="a repository is not extended", fix="write all pairs: a new snapshot")
    runner = Runner(ds, target, client=client, workers=workers, progress=progress, watch=watch, cost=cost)
    with only_writer(target) as check_lock:
        _extend(ds, Ledger(target), runner, check_lock, overwrite)
    return path if is_url(path) else Path(target.name)


def _extend(ds: xr.Dataset, ledger: Ledger, runner: Runner, check_lock: Callable[[], None], overwrite: bool) -> None:
    """Compute the layers of `ds` and add them to the store, unless they are its last layers already."""
    store = ledger.target.name
    # 1. Check that the new layers continue the store.
    plan, stored = _open_extensible(ledger)
    if lost := find_losses(ledger, plan).blocks:
        log.warning("%s: has lost objects of %d of its %d blocks. Fix: %s", store, len(lost), plan.count, LOSS_FIX)
    dim = plan.dims[0]
    old_layers = sum(plan.chunks[0])
    scenes = SceneFiles.of(ds)
    recorded_scenes = read_scene_record(ledger)
    _assert_same_pixels(ds, plan, scenes.describe_moved(recorded_scenes), store)
    warn_of_replaced(store, scenes.find_replaced(recorded_scenes))
    new = arrange(adopt_stored_tiles(plan, ds), list_arrays(plan.metadata))
    new = _match_variables(new, stored, dim, store)
    grid = BlockGrid(new, even=False)
    grid.tiles = plan.tiles
    origin = identify_computation(grid.ds)
    if not _are_new(grid.ds, stored, dim, store):
        _compare_last_layers(ledger, plan, grid.ds.sizes[dim], origin)
        return
    _assert_compatible(grid.ds, stored, dim, store)
    if not is_same_release(read_record(ledger), origin):
        log.warning("%s: its %s were computed by another version of ogive than the new ones", store, _noun(dim))
    # 2. Plan the extended store.
    _assert_blocks_fit(grid, plan, store)
    extended, objects = _plan_extension(grid, stored, plan, origin)
    remove_draft(ledger.target)  # it would lack the new layers
    extended = _begin_or_resume(ledger, extended, objects, origin, scenes, overwrite)
    # 3. Compute the new blocks; those of the first batch may hold old layers as well.
    task = partial(runner.block, path=store, job=extended.job, kept=old_layers)
    failures = runner.compute(grid, extended, ledger, task, check_lock, first=old_layers // plan.chunks[0][0])
    if failures:
        remainder = "the store is as it was; the others are kept, run the same line to try again"
        raise make_failure_error(store, failures, grid.count, remainder)
    # 4. Show readers all new layers at once.
    publish(ledger, extended)
    runner.check_result(ledger)


def pending_pairs(path: str | Path) -> list[tuple[Any, ...]]:
    """Return the `pair_names` of the pairs that an interrupted append was adding; none if there is no such append.

    An append whose blocks are all done is published first, and then has no pending pairs.
    """
    with only_writer(storage_of(path)):
        ledger = Ledger(storage_of(path))
        open_ledger(path)
        publish_if_done(ledger)
        if pending_plan(ledger) is None:
            return []
        pending, objects = ledger.template(NEXT)
        current = ledger.plan()
        assert current is not None
        old_layers = sum(current.chunks[0])
        return pair_names(open_template(objects, pending))[old_layers:]


def roll_back_append(path: str | Path) -> None:
    """Undo an interrupted append, so that the store is what it was before."""
    with only_writer(storage_of(path)):
        roll_back(Ledger(storage_of(path)))


def pair_names(ds: xr.Dataset) -> list[tuple[Any, ...]]:
    """Return a key for each pair of a velocity: the ids of both images; for stacks also their mean time span and size.

    Examples
    --------
    >>> pair_names(xr.Dataset({"image_id1": ("mid_date", ["a", "a"]), "image_id2": ("mid_date", ["b", "c"])}))
    [('a', 'b'), ('a', 'c')]
    """
    columns = [ds[name].values.astype(str).tolist() for name in ("image_id1", "image_id2")]
    if "stack_count" in ds:
        columns += [ds[name].values.tolist() for name in ("date_dt", "stack_count")]
    return list(zip(*columns, strict=True))


def _layer_names(ds: xr.Dataset, dim: str, store: str) -> list[tuple[Any, ...]]:
    """Return a key for each layer: the images of a pair; for other layers, the coordinate and any `scene_id`."""
    required = ("image_id1", "image_id2") if dim == PAIR_DIMENSION else (dim,)
    for name in required:
        if name not in ds.variables or ds[name].dims != (dim,):
            fix = "name the images" if dim == PAIR_DIMENSION else f"give the dimension {dim} a coordinate"
            raise StoreError(store, rule=f"{_noun(dim)} are told apart by {name}, which is missing", fix=fix)
    if dim == PAIR_DIMENSION:
        return pair_names(ds)
    labels = ds[dim].values
    if labels.dtype.kind == "M":
        labels = labels.astype("datetime64[us]")  # stores keep dates to a microsecond
    columns = [labels.tolist()]
    if "scene_id" in ds.variables and ds["scene_id"].dims == (dim,):
        columns.append(ds["scene_id"].values.tolist())
    return list(zip(*columns, strict=True))


def _noun(dim: str) -> str:
    """Return the word for the layers along a dimension, for messages."""
    return "pairs" if dim == PAIR_DIMENSION else "layers"


def _open_extensible(ledger: Ledger) -> tuple[Plan, xr.Dataset]:
    """Return the plan and the opened template of a store; refuse one that is unfinished or cannot grow."""
    store = ledger.target.name
    finish_swap(ledger.target)
    open_ledger(store)  # raises if this is no store
    publish_if_done(ledger)
    _, plan = open_ledger(store)
    # The extended store gets its old dates and its metadata from the ledger.
    edits = find_edits(ledger, plan)
    if edits.changed or edits.added:
        raise make_edit_error(store, edits)
    if edits.has_other_root:
        log.warning("%s: another program has changed its attributes. An append restores those of ogive", store)
    attrs = attributes_of(ledger.target)
    if attrs.get(STATUS) == WRITING:
        raise StoreError(store, rule="is not finished", fix="run the same write again, then append")
    if has_old_layout(attrs):
        fix = advise("append to a copy: {write(open_store(old), new)}")
        raise StoreError(store, rule="cannot be extended", value=find_obstacle(attrs), fix=fix)
    kind = kind_in(attrs)
    dim = kind.append_dimension
    if plan.dims[0] != dim:
        if kind is SERIES:
            fix = "invert all pairs again"
        else:
            fix = "write it again, as a Kind whose growing_dimension is the first dimension of its variables"
        raise StoreError(store, rule=f"only {_noun(dim)} can be added, along {dim}", value=plan.dims[0], fix=fix)
    if fixed := _list_fixed_size_arrays(plan):
        fix = f"write it again, with all lazy variables on ({', '.join(plan.dims)}) and no maps along {dim} in memory"
        raise StoreError(store, rule="was not written to grow", value=", ".join(fixed[:3]), fix=fix)
    try:
        _, objects = ledger.template()
    except (FileNotFoundError, ValueError):
        raise StoreError(
            store, rule="the ledger's template is missing or damaged", fix="ogive verify --repair"
        ) from None
    return plan, open_template(objects, plan)


def _list_fixed_size_arrays(plan: Plan) -> list[str]:
    """List the arrays that keep a store from growing: lazy ones of other dimensions, and others with short chunks."""
    arrays = plan.metadata["consolidated_metadata"]["metadata"]
    in_template = template_variables(plan.objects)

    def can_grow(name: str, dims: tuple[str, ...]) -> bool:
        if name not in in_template:
            return dims == plan.dims
        lengths = dict(zip(dims, arrays[name]["chunk_grid"]["configuration"]["chunk_shape"], strict=True))
        return bool(lengths.get(plan.dims[0], GROWING_CHUNK_LENGTH) == GROWING_CHUNK_LENGTH)

    return [name for name, dims in dimensions_of_arrays(plan).items() if dims and not can_grow(name, dims)]


def _are_new(new: xr.Dataset, stored: xr.Dataset, dim: str, store: str) -> bool:
    """Return True if all layers are new, and False if they are the last ones of the store; refuse anything else."""
    new_names = _layer_names(new, dim, store)
    stored_names = _layer_names(stored, dim, store)
    if new_names == stored_names[-len(new_names) :]:
        return False
    repeated = {name for name, count in Counter(new_names).items() if count > 1}
    already_stored = set(new_names) & set(stored_names)
    duplicates = sorted(repeated | already_stored)
    if duplicates:
        raise StoreError(
            store,
            rule=f"{len(duplicates)} of the {_noun(dim)} are there already, or given twice",
            value="; ".join(" and ".join(map(str, name[:2])) for name in duplicates[:3]),
            fix=f"append only new {_noun(dim)}",
        )
    return True


def _match_variables(new: xr.Dataset, stored: xr.Dataset, dim: str, store: str) -> xr.Dataset:
    """Give the new layers the variables of the store.

    Variables that the store lacks are dropped. Orbits that only the store has are
    added as empty text.
    """
    extra = sorted(map(str, set(new.variables) - set(stored.variables)))
    if reported := [name for name in extra if name not in OPTIONAL_LABELS]:
        log.warning("%s: has no %s, which new %s do not get either", store, ", ".join(reported), _noun(dim))
    # Imported pairs have no orbits.
    blank = np.full(new.sizes.get(dim, 0), "", object)
    orbits = {name: (dim, blank) for name in OPTIONAL_LABELS if name in stored.variables and name not in new.variables}
    return new.drop_vars(extra).assign_coords(orbits)


def _assert_same_pixels(new: xr.Dataset, plan: Plan, moved_scene: str, store: str) -> None:
    """Refuse layers whose images are read differently from those of the store."""
    noun = _noun(plan.dims[0])
    if difference := find_pixel_difference(new, plan.metadata):
        rule = f"new {noun} must have the same {difference.aspect} as the store"
        fix = "open the cube with the settings and on the grid of the store, or write another store"
        raise StoreError(store, rule=rule, value=difference.detail, fix=fix)
    if moved_scene:
        fix = f"give align the reference of the old {noun} (reference=), or write another store"
        raise StoreError(store, rule=f"scenes must be aligned as for the old {noun}", value=moved_scene, fix=fix)


def _assert_compatible(new: xr.Dataset, stored: xr.Dataset, dim: str, store: str) -> None:
    """Refuse layers that differ from the store in their grid, units, flags or processing."""
    growing = [name for name, variable in new.variables.items() if dim in variable.dims]
    if difference := find_difference(new, stored, _MAY_DIFFER, growing):
        if lengths_fix := suggest_lengths(difference.detail):
            fix = lengths_fix
        elif difference.aspect == "grid":
            fix = "open the cube on the grid of the store"
        elif difference.aspect == "units and flags":
            fix = f"convert the new {_noun(dim)}"
        elif dim == PAIR_DIMENSION:
            fix = "use the same kernel and the same steps"
        else:
            fix = "use the same functions and the same steps"
        rule = f"new {_noun(dim)} must have the same {difference.aspect} as the store"
        raise StoreError(store, rule=rule, value=difference.detail, fix=fix)
    new_kernel, stored_kernel = (provenance.read(ds).get("kernel", {}) for ds in (new, stored))
    if any(name.startswith("python ") and name not in stored_kernel for name in new_kernel):
        log.warning("%s: is from another version of Python or ogive, so the kernel's code was not compared", store)


def _extend_chunks(plan: Plan, new_layers: int) -> tuple[tuple[int, ...], ...]:
    """Return the chunks of the store after `new_layers` were added: all batches are full, except the last."""
    batch = plan.chunks[0][0]
    total = sum(plan.chunks[0]) + new_layers
    batches = tuple(min(batch, total - start) for start in range(0, total, batch))
    return batches, *plan.chunks[1:]


def _plan_extension(
    grid: BlockGrid, stored: xr.Dataset, plan: Plan, origin: Computation
) -> tuple[Plan, dict[str, bytes]]:
    """Build the plan and the template of the store with the new layers."""
    new = grid.ds
    dim = plan.dims[0]
    chunks = _extend_chunks(plan, new.sizes[dim])
    variables = {}
    for name, variable in new.variables.items():
        if name in grid.lazy:
            data = da.empty([sum(sizes) for sizes in chunks], chunks=chunks, dtype=variable.dtype)
        elif dim in variable.dims:
            dtype = object if stored[name].dtype.kind in "OU" else stored[name].dtype
            parts = [stored[name].values.astype(dtype), variable.values.astype(dtype)]
            data = np.concatenate(parts, variable.dims.index(dim))
        else:
            data = variable.values
        variables[name] = xr.Variable(variable.dims, data, merge_attributes(variable.attrs, stored[name].attrs))
    # If the new layers lack these, the template adds them in the same order as in one write of all layers.
    from_template = {"schema_version"}
    if DEFINITION not in stored.attrs:
        from_template.add("kind")
    from_template -= new.attrs.keys()
    attrs = {name: value for name, value in stored.attrs.items() if name not in from_template}
    attrs["provenance"] = _extend_provenance(new, stored, dim)
    extended = xr.Dataset(variables, attrs=attrs).set_coords(list(new.coords))
    extended.encoding = {HIDES_DISORDER: new.encoding.get(HIDES_DISORDER)}
    objects = build_template(extended, like=plan.metadata)
    extended_plan = make_plan(objects, plan.dims, chunks, fingerprint(extended, origin), plan.job, plan.tiles)
    return extended_plan, objects


def _extend_provenance(new: xr.Dataset, stored: xr.Dataset, dim: str) -> str:
    """Return the provenance of the extended store: all scenes, and an entry for this append."""
    new_entries = provenance.read(new)
    stored_entries = provenance.read(stored)
    this_append: dict[str, Any] = {_noun(dim): new.sizes[dim]}
    if "acquisition_date_img2" in new:
        this_append["until"] = str(new["acquisition_date_img2"].values.max())
    # The provenance calls the pair rules "pairs"; an append's entry uses that key for the count.
    for key, key_in_append in (("versions", "versions"), ("pairs", "rules")):
        if new_entries.get(key) != stored_entries.get(key):
            this_append[key_in_append] = new_entries.get(key)
    merged: dict[str, Any] = {}
    for key in {"items", "resampled", provenance.OWN_PIXELS} & {*new_entries, *stored_entries}:
        old_scenes = stored_entries.get(key, [])
        merged[key] = [*old_scenes, *(scene for scene in new_entries.get(key, []) if scene not in old_scenes)]
    if "cube" in new_entries and "cube" in stored_entries:
        merged["cube"] = new_entries["cube"] | stored_entries["cube"]  # with the band of a new sensor
    history = [*stored_entries.get(APPENDED, []), this_append]
    return json.dumps({**stored_entries, **merged, APPENDED: history}, sort_keys=True, default=str)


def _assert_blocks_fit(grid: BlockGrid, plan: Plan, store: str) -> None:
    """Refuse new blocks that straddle two blocks of the store."""
    dim = plan.dims[0]
    batch = plan.chunks[0][0]
    old_layers = sum(plan.chunks[0])
    full_batches, offset = divmod(old_layers, batch)
    batches = _extend_chunks(plan, grid.ds.sizes[dim])[0]
    sizes = list(batches[full_batches:])
    sizes[0] -= offset  # the first new block fills up the store's last batch
    required = (tuple(sizes), *plan.chunks[1:])
    if grid.dims != plan.dims or grid.chunks != required:
        fix = advise("{ds.chunk($chunks)}", chunks=dict(zip(plan.dims, required, strict=True)))
        if dim == PAIR_DIMENSION and len(plan.dims) > 1:
            tile = max(sizes[0] for sizes in plan.chunks[1:])
            fix = advise(
                "{track(..., tile=$tile, batch=$batch, offset=$offset)}",
                fix,
                tile=tile,
                batch=batch,
                offset=offset,
            )
        rule = "each new block must belong to one block of the store"
        raise StoreError(store, rule=rule, value=tuple(sizes[:2] for sizes in grid.chunks), fix=fix)


def _begin_or_resume(
    ledger: Ledger, extended: Plan, objects: dict[str, bytes], origin: Computation, scenes: SceneFiles, overwrite: bool
) -> Plan:
    """Write the pending plan to the ledger, or return the one that an interrupted run of this append has left."""
    store = ledger.target.name
    pending = pending_plan(ledger)
    if pending is not None:

        def open_templates() -> Templates:
            new = open_template(objects, extended)
            _, pending_objects = ledger.template(NEXT)
            stored = open_template(pending_objects, pending)
            lazy = frozenset(str(name) for name, variable in new.variables.items() if variable.chunks is not None)
            return Templates(new, stored, lazy)

        # The pending record covers just the layers that are being compared.
        record = read_record(ledger, NEXT)
        if record:
            record = {**record, "pairs": 0}
        comparison = compare(pending, record, extended.fingerprint, extended.blocks, origin, open_templates)
        pending_scenes = read_scene_record(ledger, NEXT)
        if moved := scenes.describe_moved(pending_scenes):
            comparison = Comparison(f"alignment: {moved}")
        if not comparison.difference:
            added_ids = pending_scenes.keys() - read_scene_record(ledger).keys()
            added = {scene: pending_scenes[scene] for scene in added_ids}
            warn_of_replaced(store, scenes.find_replaced(added))
            if comparison.caveat:
                log.warning("%s: new blocks that are done are kept; %s", store, comparison.caveat)
            return pending
        if not overwrite:
            raise StoreError(
                store,
                rule=f"the append of other {_noun(extended.dims[0])} was interrupted here",
                value=comparison.difference,
                fix=advise("finish that one first", "pass {overwrite=True} to roll it back"),
            )
    current = roll_back(ledger)
    new_layers = sum(extended.chunks[0]) - sum(current.chunks[0])
    write_record(ledger, origin, NEXT, layers=new_layers, scenes=scenes.record(read_scene_record(ledger)))
    extended = ledger.put_template(extended, objects, NEXT)
    ledger.put_plan(extended, NEXT)
    return extended


def _compare_last_layers(ledger: Ledger, plan: Plan, count: int, origin: Computation) -> None:
    """Log that the store's last `count` layers are appended again; raise if they were computed in another way."""
    record = read_record(ledger)
    store = ledger.target.name
    noun = _noun(plan.dims[0])
    # The record counts the layers of the last append; 0 means that it describes the whole store.
    expected_count = 0 if count == sum(plan.chunks[0]) else count
    if record.get("pairs") != expected_count:
        log.warning("%s: holds these %s already; whether they have the same values was not compared", store, noun)
    elif record["steps"] == origin.steps:
        log.info("%s: holds these %s already", store, noun)
    elif record["built_by"] == origin.built_by:
        raise StoreError(
            store,
            rule=f"holds these {noun} already, computed by other functions or from other values",
            fix=advise("write all $noun again, with {overwrite=True}", noun=noun),
        )
    else:
        log.warning("%s: holds these %s already; values cannot be compared between releases of libraries", store, noun)
