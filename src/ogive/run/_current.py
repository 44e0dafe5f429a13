"""The one rule for what is out of date: a stage runs if a checksum of its inputs has changed, or an output is missing.

An output that something else has replaced counts as missing. A stage is recorded only when it has finished, so a killed
one runs again; `write` then keeps the blocks that it had.
"""

import hashlib
from collections.abc import Callable, Mapping, Sequence

from pydantic import BaseModel, TypeAdapter, ValidationError

from ..core._storage import storage_of
from ..core._storage._ledger import Ledger
from ..core._storage.drafts import locate_draft
from ..core._storage.paths import AnyPath, put_file, read_file
from ..store._lost import is_intact
from ..store.migrations.runs import read_former_stages
from .config import STAGE_RECORDS

Checksums = Mapping[str, str]
"""The checksum of each input of a stage, by a name."""


class _Record(BaseModel):
    """The last finished run of a stage."""

    inputs: dict[str, str]
    outputs: str | None = None
    """The checksum of its outputs; None if an earlier release has recorded none."""


_RECORDS = TypeAdapter(dict[str, _Record])


def renew(
    output: AnyPath, stage: str, inputs: Checksums, outputs: Sequence[AnyPath], write: Callable[[], object]
) -> None:
    """Call `write` and record the stage, unless it is current."""
    if not is_current(output, stage, inputs, outputs):
        write()
        record_stage(output, stage, inputs, outputs)


def is_current(output: AnyPath, stage: str, inputs: Checksums, outputs: Sequence[AnyPath]) -> bool:
    """Test whether a stage has finished with these inputs, and its outputs are as it left them."""
    record = _load_records(output).get(stage)
    if record is None or not inputs.items() <= record.inputs.items():
        return False
    checksum = _hash_outputs(outputs)
    return bool(checksum) and record.outputs in (None, checksum)


def read_inputs(output: AnyPath, stage: str) -> Checksums:
    """Return the inputs with which a stage has last finished; empty if that is unknown."""
    record = _load_records(output).get(stage)
    return {} if record is None else record.inputs


def record_stage(output: AnyPath, stage: str, inputs: Checksums, outputs: Sequence[AnyPath]) -> None:
    """Note that a stage has made its outputs from these inputs."""
    records = _load_records(output) | {stage: _Record(inputs=dict(inputs), outputs=_hash_outputs(outputs))}
    put_file(output / STAGE_RECORDS, _RECORDS.dump_json(dict(sorted(records.items())), indent=2), if_changed=True)


def _load_records(output: AnyPath) -> dict[str, _Record]:
    try:
        return _RECORDS.validate_json(read_file(output / STAGE_RECORDS) or b"")
    except ValidationError:
        return {stage: _Record(inputs=inputs) for stage, inputs in read_former_stages(output).items()}


def _hash_outputs(outputs: Sequence[AnyPath]) -> str:
    """Return a checksum of stores and files, without reading the values of the stores; "" if one is not whole."""
    digest = hashlib.sha256()
    for path in outputs:
        content = _identify_store(path) if path.suffix == ".zarr" else read_file(path)
        if content is None:
            return ""
        digest.update(content)
    return digest.hexdigest()[:32]


def _identify_store(path: AnyPath) -> bytes | None:
    target = storage_of(path)
    if not is_intact(target) or locate_draft(target).exists():  # the stage finishes or removes a draft
        return None
    return Ledger(target).read_write_id().encode()
