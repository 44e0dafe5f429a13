"""Whether a store is the result of a computation, or its beginning: only then a run goes on with it.

The ledger notes what the blocks are computed from. Names, coordinates, attributes and blocks are in the store itself.
Where a release of a library, or of this package, stands between the two runs, some of that cannot be compared any more:
then nothing speaks against going on, and the user is told what was not compared.
"""

import hashlib
import json
import logging
from collections.abc import Callable
from dataclasses import asdict, dataclass
from functools import cached_property
from typing import Any
from uuid import uuid4

import xarray as xr

from ..core import provenance
from ..core._attrs import ORBITS
from ..core._inputs.untrusted import stumbles
from ..core._jit.cache import PACKAGE
from ..core._storage import opened
from ..core._storage._ledger import PRESENT, Books, Files, Plan, attributes_of, is_store, schema_of, seal, unseal
from ..core._storage.icechunk import Snapshot
from ..core._storage.objects import Storage
from ..core.grid import SCHEMA_VERSION
from ..cube import _bands
from ..errors import StoreError
from . import _schema
from ._append_state import APPENDED, coming, settle, take_back
from ._identity.graph import Computation, computation
from ._identity.metadata import difference, other_lengths, pixel_difference
from ._identity.scene_files import Record, SceneFiles, warn_of_replaced
from ._rechunk import in_batches_of, in_tiles_of
from ._tasks import BlockGrid
from ._template import described, planned, template

log = logging.getLogger("ogive")


@dataclass(frozen=True)
class Verdict:
    """What a comparison has found.

    Parameters
    ----------
    other : str
        What makes it another computation; "" for nothing.
    unsure : str
        What could not be compared; "" where everything was.
    """

    other: str = ""
    unsure: str = ""


def note(
    books: Books, made: Computation, files: Files = PRESENT, *, pairs: int = 0, scenes: Record | None = None
) -> None:
    """Put on record what the blocks are computed from.

    Parameters
    ----------
    pairs : int
        The last pairs of a store, which are computed from this, the others from something else; 0 for all.
    scenes : dict, optional
        From `SceneFiles.record`, for all pairs.
    """
    # Two writings of one computation may differ in what no checksum tells; whatever is made of them must know.
    books.place.put(files.note, seal({**asdict(made), "pairs": pairs, "scenes": scenes or {}, "writing": uuid4().hex}))


def noted(books: Books, files: Files = PRESENT) -> dict[str, Any]:
    """What is on record; empty for stores of before there was a record, and where it is damaged."""
    try:
        return unseal(books.place.get(files.note))
    except stumbles(FileNotFoundError):
        return {}


def noted_scenes(books: Books, files: Files = PRESENT) -> Record:
    """Read the record of a store's scenes; empty if it has none."""
    scenes: Record = noted(books, files).get("scenes", {})
    return scenes


def same_release(record: dict[str, Any], made: Computation) -> bool:
    """Whether what is on record was made by the same code of this package, as far as both use it."""
    # A file that is no longer there has another name now, or none.
    return bool(record) and all(
        made.sources.get(file, stamp if (PACKAGE / file).exists() else "") == stamp
        for file, stamp in record["sources"].items()
    )


def state_of(books: Books, plan: Plan, whole: bool) -> str:
    """What changes with the values of a store, without reading them: a checksum of its job, and its writing."""
    done = [] if whole else sorted(books.done(plan))
    job = hashlib.sha256(f"{plan.fingerprint} {done}".encode()).hexdigest()
    return f"{job}.{noted(books).get('writing', '')}"


def judge(
    stored: Plan,
    record: dict[str, Any],
    job: str,
    blocks: dict[str, tuple[int, ...]],
    made: Computation,
    described: Callable[[], tuple[xr.Dataset, xr.Dataset, frozenset[str]]],
) -> Verdict:
    """Compare a store with a computation.

    Parameters
    ----------
    stored : Plan
        Of the store.
    record : dict
        As `noted`.
    job : str
        Fingerprint of the dataset to be written.
    blocks : dict of str to tuple of int
        Sizes of its blocks by dimension.
    made : Computation
        What it is computed from.
    described : callable
        The dataset and the store by their templates, and the variables that are computed in blocks; asked for only
        where the fingerprints differ.
    """
    unsure, made = [], made.comparable_to(record)
    is_same_release = same_release(record, made)
    if stored.fingerprint != job:
        # 1. What the store itself tells: blocks, coordinates, attributes, and the provenance.
        if stored.blocks != blocks:
            return Verdict(f"{_counted(blocks)}, in the store {_counted(stored.blocks)}")
        ours, theirs, blocked = described()
        if another := difference(ours, theirs, frozenset(), blocked):
            return Verdict(": ".join(another))
        if is_same_release and (names := _noted_otherwise(ours, theirs)):
            return Verdict(f"origin: another {', '.join(names)}")
        # 2. Functions and values, by the record.
        if not record:
            unsure.append("the version of ogive that wrote it noted no functions and values")
        elif record["pairs"]:
            unsure.append("it was extended, and notes functions and values of the last pairs only")
        elif record["steps"] != made.steps:
            then, now = record["built_by"], made.built_by
            newer = [f"{name} {then.get(name)}, now {now[name]}" for name in now if then.get(name) != now[name]]
            if is_same_release and not newer:
                return Verdict("other functions, or other values that they are given")
            if newer:
                unsure.append(f"functions and values cannot be compared between releases ({', '.join(newer)})")
    # 3. What may give other values though the steps are the same.
    if record and not is_same_release:
        unsure.append("another version of ogive computed it")
    if record and record["writings"] != made.writings:
        unsure.append("a store that it is computed from was written anew")
    unsure += [f"no checksum tells apart {thing}" for thing in made.unseen]
    return Verdict(unsure="; ".join(unsure))


def _noted_otherwise(ours: xr.Dataset, theirs: xr.Dataset) -> list[str]:
    """Parts of the provenance that are not the same; one that is missing counts, where the same version noted both."""
    here, there = (provenance.without_versions(ds.attrs).get("provenance", {}) for ds in (ours, theirs))
    # Bands are listed for all scenes of a cube, also for those in no pair; `difference` has compared them.
    for cube in (origin.get("cube", {}) for origin in (here, there)):
        for name in [name for name in cube if name.startswith(_bands.PREFIX)]:
            del cube[name]
    return [name for name in sorted({**here, **there}) if here.get(name) != there.get(name)]


def _counted(blocks: dict[str, tuple[int, ...]]) -> str:
    """Sizes of a dataset and of its blocks, in words."""
    return ", ".join(f"{sum(sizes)} {dim} in blocks of {sizes[0]}" for dim, sizes in blocks.items())


def fingerprint(ds: xr.Dataset, made: Computation | None = None) -> str:
    """What a store will hold, as a hash: variables, blocks, coordinates, provenance, and what it is computed from.

    Versions of packages have no part in it.

    Parameters
    ----------
    ds : xr.Dataset
    made : Computation, optional
        What its lazy variables are computed from, if that is known already.
    """
    made = computation(ds) if made is None else made
    digest = hashlib.sha256(made.steps.encode())
    for name, variable in sorted(ds.variables.items(), key=lambda kv: str(kv[0])):
        digest.update(f"{name} {variable.dims} {variable.dtype} {variable.shape} {variable.chunks}".encode())
        if variable.chunks is None:
            values = variable.values
            # The bytes of variable-width strings are addresses, not letters.
            digest.update(repr(values.tolist()).encode() if values.dtype.kind in "OT" else values.tobytes())
    digest.update(json.dumps(provenance.without_versions(ds.attrs), sort_keys=True, default=str).encode())
    return digest.hexdigest()


class Job:
    """A dataset to be written.

    Parameters
    ----------
    ds : xr.Dataset
    replace : bool
        A store that holds something else may be replaced.
    resume : bool
        One that holds a part of this is finished.
    schema : int
        In whose layout it is written.
    """

    def __init__(self, ds: xr.Dataset, replace: bool, resume: bool, schema: int = SCHEMA_VERSION) -> None:
        self.given, self.replace, self.resume, self.schema = ds, replace, resume, schema
        self.grid = BlockGrid(_schema.completed(ds, schema))
        self.made = computation(self.grid.ds)
        self.name = fingerprint(self.grid.ds, self.made)

    @cached_property
    def scenes(self) -> SceneFiles:
        """The files of the scenes that the job reads."""
        return SceneFiles.of(self.given)

    def keeps_old_files(self, books: Books) -> bool:
        """Compare the scenes' files with a store's record; False if the store is to be replaced, as they changed."""
        replaced = self.scenes.replaced(noted_scenes(books))
        if not self.replace:
            warn_of_replaced(books.target.name, replaced)
        return not (replaced and self.replace)

    def like(self, plan: Plan) -> "Job":
        """The same job in the layout of a store that was begun."""
        schema, ds = schema_of(plan), in_batches_of(plan, in_tiles_of(plan, self.given))
        stored = plan.metadata["consolidated_metadata"]["metadata"]
        if newer := [name for name in ORBITS if name in ds.variables and name not in stored]:
            ds = ds.drop_vars(newer)  # earlier versions did not record them
        return self if schema == self.schema and ds is self.given else Job(ds, self.replace, self.resume, schema)

    def planned(self, name: str) -> tuple[Plan, dict[str, bytes]]:
        """The plan of a new store under the name of a job, and its objects that are not part of a block."""
        objects = template(self.grid.ds, self.schema)
        return planned(objects, self.grid.dims, self.grid.chunks, name, name), objects

    def left(self, nothing: bool) -> str:
        """What has become of the blocks that did not fail, in words."""
        again = "run the same line to try again" if self.resume else "the same line with resume=True tries again"
        return "nothing was written" if nothing else f"the others are written; {again}"

    def goes_on(self, books: Books, plan: Plan) -> bool:
        """Whether this store is the beginning of the job, or all of it; refuse another if it may not be replaced."""
        if not self.keeps_old_files(books):
            return False
        verdict = self.judge(books, plan)
        if verdict.other and not self.replace:
            attrs = plan.metadata["attributes"]
            extended = APPENDED in provenance.of(attrs)
            cures = [
                "append to it (`ogive update run.yaml`)" * extended,
                other_lengths(verdict.other, attrs),
                "choose another path, or pass overwrite=True to compute everything anew",
            ]
            raise StoreError(
                books.target.name,
                rule="was extended since" if extended else "holds the result of another job",
                value=verdict.other,
                fix=", ".join(filter(None, cures)),
            )
        if self.replace:
            # Where the old result may go, none is kept of which it is not certain that it is the same.
            return not verdict.other and not verdict.unsure
        if verdict.unsure:
            log.warning(
                "%s: blocks that are done are kept; scenes, pairs, parameters and coordinates are the same, but %s. "
                "overwrite=True computes everything anew",
                books.target.name,
                verdict.unsure,
            )
        return True

    def judge(self, books: Books, plan: Plan) -> Verdict:
        """Compare a store with this job."""
        if pixels := pixel_difference(self.given, plan.metadata):
            return Verdict(": ".join(pixels))
        if moved := self.scenes.moved(noted_scenes(books)):
            return Verdict(f"alignment: {moved}")
        job = self.like(plan)
        grid, schema = job.grid, job.schema

        def both() -> tuple[xr.Dataset, xr.Dataset, frozenset[str]]:
            books.root()  # says so if the template is damaged
            ours, theirs = (described(objects, plan) for objects in (template(grid.ds, schema), books.template()[1]))
            whole = [name for name in ours.data_vars if name in theirs and name not in grid.lazy]
            ours, theirs = (ds.assign({name: ds[name].compute() for name in whole}) for ds in (ours, theirs))
            return ours, theirs, frozenset(grid.lazy)

        return judge(plan, noted(books), job.name, grid.blocks, job.made, both)


def existing(target: Storage, job: Job) -> Plan | None:
    """The plan of the store there if it is of this job; None where a new one may be made."""
    books = Books(target)
    if not job.resume and is_store(target):
        attributes_of(target)
        return None
    plan = books.plan()
    if plan is None and target.exists():
        opened(target)  # refuses what is no store, or has lost its ledger
    # A ledger whose store somebody has taken away says nothing any more.
    if plan is None or plan.drafting or not target.exists():
        return None
    attributes_of(target)
    if not isinstance(target, Snapshot):
        settle(books)
        if coming(books) is not None and not job.replace:
            raise StoreError(
                target.name, rule="is being extended", fix="finish that by the same append or `ogive update`"
            )
        plan = take_back(books)
    if not job.goes_on(books, plan):
        return None
    books.root()  # what the last step needs is needed now: nothing is computed for a store that cannot end
    return plan
