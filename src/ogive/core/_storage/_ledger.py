"""The ledger of a store: its plan, the blocks that are done, and the checksum of every object written.

    <store>.ledger/plan.json       dimensions, blocks, fingerprint, metadata, checksums of all objects outside blocks
    <store>.ledger/template.zip    these objects themselves, to repair them without computing anything
    <store>.ledger/<block>.json    one row per block: status, checksum of each object, seconds, memory; or why it failed
    <store>.ledger/computation.txt what the blocks are computed from: checksums of functions and values
    <store>.ledger/next.*          the same three of a store that is being extended, until it is
    <store>.ledger/write_id.txt    a random name, which changes whenever stored values do; an append keeps it

A row is written after all objects of its block, so "done" means that the whole block is on the disk. The plan and the
rows carry their own checksums; a row that fails its check is treated as missing.
"""

import hashlib
import io
import json
import logging
import re
import zipfile
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from itertools import accumulate, product
from math import prod
from typing import Any, NamedTuple
from uuid import uuid4

from ..._advice import advise, register_stored
from ...errors import StoreError
from .._inputs.untrusted import parse_error_classes
from ..grid import SCHEMA_VERSION
from .objects import Bucket, Folder, Storage, map_keys

log = logging.getLogger("ogive")

ROOT = "zarr.json"


class LedgerFiles(NamedTuple):
    """The names of the ledger files that describe one state of a store."""

    plan: str
    computation: str
    """The record of what the blocks are computed from. It must not end in `.json`, which marks a row."""
    template: str


PRESENT, NEXT = (
    LedgerFiles("plan.json", "computation.txt", "template.zip"),
    LedgerFiles("next.json", "next.txt", "next.zip"),
)
"""The files of a store's current state, and of the state to which it is being extended."""
PLAN, COMPUTATION, TEMPLATE = PRESENT
WRITE_ID = "write_id.txt"
_ROW_KEYS = {"done": {"span", "job", "objects"}, "failed": {"span", "job", "error"}, "growing": {"span", "job", "kept"}}
"""The keys that a row must have, by its status."""
_REQUIRED_ATTRIBUTES = {"schema_version", "kind"}
"""Global attributes that every ogive store has, and no other."""
_ARRAY_OBJECT = re.compile(r".+/(zarr\.json|c(/\d+)*)(\.\w+\.partial)?")
"""The key of an array's metadata or of a chunk, or of the temporary file of either."""
_CHUNK = re.compile(r"(.+)/c((?:/\d+)*)")
_OLDEST_SCHEMA = 2
"""The schema of the first release; it and all later ones can be read."""
STATUS = "status"
WRITING, COMPLETE = "being written", "complete"
"""The values of the global attribute `status`; setting `complete` is the last step of a write."""
GROUPS = "groups"
"""The global attribute that names the Zarr groups with further variables of the dataset."""
LOSS_FIX = register_stored(
    "run the same write or `ogive run` again (`ogive update` if it was extended), which recomputes what is lost; "
    "keep results where nothing expires"
)
"""The fix for a store that has lost objects."""


class LostError(StoreError):
    """A store lacks an object that was written."""


def make_loss_error(store: str, key: str) -> LostError:
    """Return the error for a store that lacks this object."""
    return LostError(store, rule="has lost objects that were written", value=f"no {key}", fix=LOSS_FIX)


Tiles = tuple[tuple[int, int], ...]
"""Positions of chunks along y and x, sorted."""


class BlockLayout:
    """The blocks of a dataset or store: one for each combination of its chunks, or for some tiles only."""

    dims: tuple[str, ...]
    chunks: tuple[tuple[int, ...], ...]
    """Sizes of the blocks along `dims`."""
    tiles: Tiles | None = None
    """The tiles that have blocks; by default all."""

    def __iter__(self) -> Iterator[tuple[int, ...]]:
        indices = product(*(range(len(sizes)) for sizes in self.chunks))
        if self.tiles is None:
            return indices
        y = self.dims.index("y")
        x = self.dims.index("x")
        tiles = set(self.tiles)
        return (index for index in indices if (index[y], index[x]) in tiles)

    @property
    def blocks(self) -> dict[str, tuple[int, ...]]:
        """Sizes of the blocks by dimension."""
        return dict(zip(self.dims, self.chunks, strict=True))

    @property
    def count(self) -> int:
        """Number of blocks."""
        if self.tiles is None:
            return prod(map(len, self.chunks))
        return len(self.tiles) * prod(len(sizes) for dim, sizes in self.blocks.items() if dim not in ("y", "x"))

    def spans(self) -> dict[str, dict[str, list[int]]]:
        """Return the start and stop of every block along each dimension, by the block's key.

        Examples
        --------
        >>> Plan("", ("y", "x"), ((4, 2), (5,)), {}, {}, "", "").spans()
        {'0.0': {'y': [0, 4], 'x': [0, 5]}, '1.0': {'y': [4, 6], 'x': [0, 5]}}
        """
        edges = {dim: [0, *accumulate(sizes)] for dim, sizes in self.blocks.items()}
        return {
            key_of(index): {dim: edges[dim][k : k + 2] for dim, k in zip(self.dims, index, strict=True)}
            for index in self
        }


@dataclass(frozen=True)
class Plan(BlockLayout):
    """The planned contents of a store.

    Parameters
    ----------
    fingerprint : str
        The job's fingerprint, from `store._resume.fingerprint`.
    dims : tuple of str
    chunks : tuple of tuples of int
        Sizes of the blocks along `dims`.
    metadata : dict
        The metadata of the finished store: its root object.
    objects : dict of str to str
        Key and checksum of every object that is not part of a block; the root is that of the finished store.
    unfinished : str
        Checksum of the root object as long as the store is being written.
    job : str
        Fingerprint of the job that made the store; its rows carry it.
    template : str
        Checksum of the ledger's template; "" in the copy of the plan there.
    drafting : bool
        The store is being created or deleted: any objects at its path were written by ogive and can be discarded.
    tiles : tuple of (int, int), optional
        The only tiles that have blocks, in a store that was written with `where`.
    """

    fingerprint: str
    dims: tuple[str, ...]
    chunks: tuple[tuple[int, ...], ...]
    metadata: dict[str, Any]
    objects: dict[str, str]
    unfinished: str
    job: str
    template: str = ""
    drafting: bool = False
    tiles: Tiles | None = None


def key_of(index: tuple[int, ...]) -> str:
    """Return the name of a block in the ledger.

    Examples
    --------
    >>> key_of((0, 2, 1))
    '0.2.1'
    """
    return ".".join(map(str, index))


def split_key(key: str) -> tuple[str, tuple[int, ...] | None]:
    """Return the path of the array that an object belongs to, and the index of its chunk; None for metadata.

    Examples
    --------
    >>> [split_key(key) for key in ("corr/c/0/2", "auxiliary/count/c", "auxiliary/count/zarr.json")]
    [('corr', (0, 2)), ('auxiliary/count', ()), ('auxiliary/count', None)]
    """
    chunk = _CHUNK.fullmatch(key)
    if chunk is None:
        return key.rpartition("/")[0], None
    return chunk[1], tuple(map(int, chunk[2].split("/")[1:]))


def digest(data: bytes) -> str:
    """Return the checksum of an object."""
    return hashlib.sha256(data).hexdigest()


def digests(objects: Mapping[str, bytes]) -> dict[str, str]:
    """Return the checksum of each object by its key."""
    return {key: digest(data) for key, data in objects.items()}


def pack_zip(files: Mapping[str, bytes], compression: int = zipfile.ZIP_STORED) -> bytes:
    """Pack files into a zip archive without timestamps, so that the same files give the same bytes."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for key, data in sorted(files.items()):
            archive.writestr(zipfile.ZipInfo(key), data, compression)
    return buffer.getvalue()


def unpack_zip(data: bytes) -> dict[str, bytes]:
    """Return the files in a zip archive."""
    with zipfile.ZipFile(io.BytesIO(data)) as archive:
        return {key: archive.read(key) for key in archive.namelist()}


def seal(content: dict[str, Any]) -> bytes:
    """Serialize to JSON that carries its own checksum."""
    text = json.dumps(content, sort_keys=True)
    return json.dumps({**content, "sha256": digest(text.encode())}, sort_keys=True).encode()


def unseal(data: bytes) -> dict[str, Any]:
    """Parse sealed JSON and verify its checksum.

    Raises
    ------
    ValueError
        The data differ from what was written.

    Examples
    --------
    >>> unseal(seal({"block": "0.0"}))
    {'block': '0.0'}
    """
    content = json.loads(data)
    if not isinstance(content, dict):
        raise ValueError("no sealed object")
    content.pop("sha256", None)
    if seal(content) != data:
        raise ValueError("the checksum is wrong")
    return content


class Ledger:
    """The ledger of one store."""

    def __init__(self, target: Storage) -> None:
        self.target = target
        self.storage = target.sidecar(".ledger")

    def read_write_id(self) -> str:
        """Read the id of the write that made the stored values; "" if there is none."""
        try:
            return digest(self.storage.get(WRITE_ID))[:32]
        except FileNotFoundError:
            return ""

    def renew_write_id(self) -> None:
        """Tell open datasets, and stores that were computed from this one, that its values are about to change."""
        self.storage.put(WRITE_ID, seal({"id": uuid4().hex}))

    def plan(self, files: LedgerFiles = PRESENT) -> Plan | None:
        """Read the plan, or the `NEXT` one; None if there is none.

        Raises
        ------
        StoreError
            The plan is damaged.
        """
        try:
            data = self.storage.get(files.plan)
        except FileNotFoundError:
            return None
        try:
            return _parse_plan(data, self.target.name)
        except parse_error_classes() as error:
            raise StoreError(
                f"{self.storage.name}/{files.plan}",
                rule="is damaged",
                value=error,
                fix=advise("verify the store with {repair=True}, its template holds a copy"),
            ) from None

    def put_plan(self, plan: Plan, files: LedgerFiles = PRESENT) -> None:
        """Write the plan."""
        self.storage.put(files.plan, _serialize_plan(plan))

    def put_template(self, plan: Plan, objects: dict[str, bytes], files: LedgerFiles = PRESENT) -> Plan:
        """Store the objects outside blocks with a copy of the plan; return the plan with the template's checksum."""
        data = pack_zip({**objects, PLAN: _serialize_plan(replace(plan, template=""))})
        self.storage.put(files.template, data)
        return replace(plan, template=digest(data))

    def template(self, files: LedgerFiles = PRESENT) -> tuple[Plan, dict[str, bytes]]:
        """Read the plan and the objects that `put_template` stored; raise ValueError if they are damaged."""
        data = self.storage.get(files.template)
        try:
            objects = unpack_zip(data)
            plan = _parse_plan(objects.pop(PLAN), self.target.name)
        except StoreError:
            raise
        except Exception as error:  # a corrupt archive can raise almost any exception
            raise ValueError(str(error)) from None
        if plan.objects != digests(objects):
            raise ValueError("objects and plan do not belong together")
        return replace(plan, template=digest(data)), objects

    def root(self) -> bytes:
        """Read the root object of the finished store.

        Raises
        ------
        StoreError
            The template is damaged or missing.
        """
        try:
            return self.template()[1][ROOT]
        except (FileNotFoundError, ValueError) as error:
            raise StoreError(
                f"{self.storage.name}/{TEMPLATE}",
                rule="is damaged",
                value=error,
                fix=advise("verify the store with {repair=True}"),
            ) from None

    def put_row(self, row: dict[str, Any]) -> None:
        """Write the row of a block."""
        self.storage.put(f"{row['block']}.json", seal(row))

    def drop_row(self, block: str) -> None:
        """Delete the row of a block."""
        self.storage.delete(f"{block}.json")

    def row(self, block: str) -> dict[str, Any] | None:
        """Read the row of a block; None if it is missing or invalid."""
        return self._read_row(f"{block}.json")

    def rows(self) -> list[dict[str, Any]]:
        """Read all valid rows, in block order."""
        names = [
            k for k in self.storage.objects() if k.endswith(".json") and k not in (PLAN, NEXT.plan) and "/" not in k
        ]
        rows = [row for row in map_keys(self._read_row, names, self.storage) if row is not None]
        return sorted(rows, key=lambda row: [int(k) for k in row["block"].split(".")])

    def _read_row(self, name: str) -> dict[str, Any] | None:
        try:
            row = unseal(self.storage.get(name))
            is_block_key = all(k.isdigit() for k in row["block"].split("."))
            if f"{row['block']}.json" == name and is_block_key and row.keys() >= _ROW_KEYS[row["status"]]:
                return row
        except FileNotFoundError:
            return None
        except parse_error_classes():
            pass
        log.warning("%s/%s: not a ledger row, its block counts as not done", self.storage.name, name)
        return None

    def find_done(self, plan: Plan, rows: list[dict[str, Any]] | None = None) -> set[str]:
        """Return the blocks that are done in their full planned extent; the rows are read unless they are passed."""
        spans = plan.spans()
        return {row["block"] for row in (self.rows() if rows is None else rows) if is_done(row, plan, spans)}


def is_done(row: dict[str, Any], plan: Plan, spans: dict[str, dict[str, list[int]]]) -> bool:
    """Return whether a row marks a block of this plan as done in its full extent."""
    return (row["status"], row["job"], row["span"]) == ("done", plan.job, spans.get(row["block"]))


def list_checksums(row: dict[str, Any]) -> dict[str, list[str]]:
    """Return the valid checksums of each object of a block: two while the block is being extended, else one.

    Examples
    --------
    >>> list_checksums({"objects": {"vx/c/0": "a"}})
    {'vx/c/0': ['a']}
    >>> list_checksums({"kept": {"vx/c/0": ["a", "b"]}})
    {'vx/c/0': ['a', 'b']}
    >>> list_checksums({})
    {}
    """
    return row.get("kept") or {name: [checksum] for name, checksum in row.get("objects", {}).items()}


def _serialize_plan(plan: Plan) -> bytes:
    return seal({**vars(plan), "schema_version": plan.metadata["attributes"]["schema_version"]})


_unseal_cached = lru_cache(2)(unseal)
"""Every block reads the plan twice, to check that it still belongs to the block's job."""


def _parse_plan(data: bytes, name: str) -> Plan:
    content = dict(_unseal_cached(data))
    check_schema(name, content.pop("schema_version"))
    content |= {"dims": tuple(content["dims"]), "chunks": tuple(map(tuple, content["chunks"]))}
    if content.get("tiles") is not None:
        content["tiles"] = tuple(map(tuple, content["tiles"]))
    return Plan(**content)


def list_unreadable(rows: list[dict[str, Any]]) -> list[str]:
    """Return the ids of the scenes that these rows of a ledger call unreadable."""
    return sorted({record["scene"] for row in rows for record in row.get("unreadable", ())})


def count_blocks(ledger: Ledger, plan: Plan) -> dict[str, int]:
    """Count the blocks of a plan, or of the next plan if there is one, and the rows by their status."""
    next_plan = ledger.plan(NEXT)
    latest = next_plan or plan
    rows = ledger.rows()
    failed = sum(row["status"] == "failed" for row in rows)
    totals = {"blocks": latest.count, "done": len(ledger.find_done(latest, rows)), "failed": failed}
    if unreadable_scenes := list_unreadable(rows):
        totals["unreadable"] = len(unreadable_scenes)
    if next_plan is not None:
        totals["new"] = sum(next_plan.chunks[0]) - sum(plan.chunks[0])
    return totals


def attributes_of(target: Storage) -> dict[str, Any]:
    """Return the global attributes of an ogive store, after checking that it is one and has a supported schema.

    Raises
    ------
    StoreError
        The path is empty, holds something else, or holds a store of an unsupported schema or without its root.
    """
    attrs = _read_attributes(target)
    if not attrs.keys() >= _REQUIRED_ATTRIBUTES:
        if error := explain_missing_root(target):
            raise error
        fix = "choose another path; ogive never touches what it did not write"
        if _lies_beside_ledger(target):
            fix += ". If an edit has dropped its attributes, rename it, and run the same line again"
        raise StoreError(target.name, rule="is not an ogive store" if target.exists() else "does not exist", fix=fix)
    check_schema(target.name, attrs["schema_version"])
    return attrs


def check_schema(name: str, version: Any) -> None:
    """Raise a StoreError for a schema that this version cannot read."""
    if not isinstance(version, int) or not _OLDEST_SCHEMA <= version <= SCHEMA_VERSION:
        newer = isinstance(version, int) and version > SCHEMA_VERSION
        raise StoreError(
            name,
            rule=f"was written by {'a newer' if newer else 'an unreleased'} ogive (this one supports the schemas "
            f"{_OLDEST_SCHEMA} to {SCHEMA_VERSION})",
            value=version,
            fix="update ogive" if newer else "write it again",
        )


def is_store(target: Storage) -> bool:
    """Return whether the storage holds an ogive store of any schema."""
    return _read_attributes(target).keys() >= _REQUIRED_ATTRIBUTES


def is_finished(target: Storage) -> bool:
    """Return whether the storage holds an ogive store that is not being written."""
    attrs = _read_attributes(target)
    return attrs.keys() >= _REQUIRED_ATTRIBUTES and attrs.get(STATUS) != WRITING


def has_lost_root(target: Storage) -> bool:
    """Return whether the storage holds nothing but objects of Zarr arrays, without a root and beside a ledger."""
    # The user's own folder may be huge, so it is listed only if a ledger is beside it.
    keys = target.objects() if _lies_beside_ledger(target) else []
    return bool(keys) and all(map(_ARRAY_OBJECT.fullmatch, keys)) and not is_drafting(target)


def explain_missing_root(target: Storage) -> StoreError | None:
    """Return the error for a store that has lost its root, or has none yet; None if ogive did not write it."""
    if has_lost_root(target):
        return make_loss_error(target.name, ROOT)
    if _lies_beside_ledger(target) and is_drafting(target):
        return StoreError(target.name, rule="is not finished", value="no block done", fix="run the same write again")
    return None


def _lies_beside_ledger(target: Storage) -> bool:
    return isinstance(target, Folder | Bucket) and target.exists() and Ledger(target).storage.exists()


def is_drafting(target: Storage) -> bool:
    """Test whether a store is being created or deleted, so that its objects can be discarded."""
    plan = Ledger(target).plan()
    return plan is not None and plan.drafting


def _read_attributes(target: Storage) -> dict[str, Any]:
    try:
        return dict(json.loads(target.get(ROOT))["attributes"])
    except parse_error_classes(FileNotFoundError):
        return {}
