"""The files that a run has written, other than stores. It replaces or deletes no others.

A record holds the checksum of each. So a user's file of the same name stays, and so does an edited result.
"""

import hashlib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from pydantic import BaseModel, ValidationError

from .._advice import advise
from ..core._files import list_sidecars
from ..core._storage.paths import AnyPath, delete_file, put_file, read_file
from ..errors import StoreError, join_names
from ..store.migrations.runs import list_former_results
from .config import CHOICES, INTERNAL, LEFT_OUT, SETTINGS

RECORD = f"{INTERNAL}/files.json"
_STATE = (SETTINGS, CHOICES, LEFT_OUT)
"""A run mends these files if they are damaged. So in its folder they are its own, whatever they hold."""


class FileRecord(BaseModel):
    """What a run has written.

    Attributes
    ----------
    checksums : dict of str to list of str
        By the name of a file, the checksums of its last two versions: a run may be killed before the last is in place.
    """

    checksums: dict[str, list[str]] = {}

    def owns(self, name: str, content: bytes | None) -> bool:
        """Test whether the run has written this content under this name."""
        if content is None:
            return False
        if name in _STATE:
            return bool(self.checksums)
        return _hash(content) in self.checksums.get(name, ())


def load_file_record(output: AnyPath) -> FileRecord:
    """Read the record of a folder. Without one, the files are known by their names, as earlier releases knew them."""
    try:
        return FileRecord.model_validate_json(read_file(output / RECORD) or b"")
    except ValidationError:
        contents = {name: read_file(output / name) for name in list_former_results(output)}
        return FileRecord(checksums={name: [_hash(data)] for name, data in contents.items() if data is not None})


def save_file_record(output: AnyPath, record: FileRecord) -> None:
    """Write the record of a folder, or delete it if it names no file."""
    if record.checksums:
        put_file(output / RECORD, record.model_dump_json(indent=2), if_changed=True)
    else:
        delete_file(output / RECORD)


def is_own(output: AnyPath, name: str) -> bool:
    """Test whether a file is there as a run has written it."""
    return load_file_record(output).owns(name, read_file(output / name))


def assert_free(output: AnyPath, names: Iterable[str]) -> None:
    """Raise a StoreError if any of these names is taken by something that no run has written."""
    record = load_file_record(output)
    taken = [name for name in names if _is_taken(output, name, read_file(output / name), record)]
    if taken:
        raise _make_error(output, taken)


def put_own(output: AnyPath, name: str, content: str | bytes) -> AnyPath:
    """Write a file of a run, whole or not at all, and return its path. An equal file stays as it is.

    Raises
    ------
    StoreError
        The name is taken by something that no run has written.
    """
    path = output / name
    new = content.encode("utf-8") if isinstance(content, str) else content
    old = read_file(path)
    record = load_file_record(output)
    if _is_taken(output, name, old, record):
        raise _make_error(output, [name])
    if new != old:
        record.checksums[name] = [_hash(data) for data in (old, new) if data is not None]
        save_file_record(output, record)
        _delete_sidecars(path)
        put_file(path, new)
    return path


@contextmanager
def writing_own(output: AnyPath, name: str) -> Iterator[Path]:
    """Yield a path for a library that writes only to disks; `put_own` takes the file from there."""
    with TemporaryDirectory(prefix="ogive-") as folder:
        draft = Path(folder, Path(name).name)
        yield draft
        put_own(output, name, draft.read_bytes())


def delete_own(output: AnyPath, names: Iterable[str]) -> None:
    """Delete those of these files that a run has written, with their sidecars."""
    record = load_file_record(output)
    own = [name for name in names if record.owns(name, read_file(output / name))]
    if not own:
        return
    save_file_record(output, record)  # the files by which an earlier release's are known may go first
    for name in own:
        _delete_sidecars(output / name)
        delete_file(output / name)
        record.checksums.pop(name, None)
    save_file_record(output, record)


def _is_taken(output: AnyPath, name: str, content: bytes | None, record: FileRecord) -> bool:
    if content is None:
        path = output / name
        return isinstance(path, Path) and path.is_dir()
    return not record.owns(name, content)


def _delete_sidecars(path: AnyPath) -> None:
    if isinstance(path, Path):
        for sidecar in list_sidecars(path):
            delete_file(sidecar)


def _make_error(output: AnyPath, names: list[str]) -> StoreError:
    return StoreError(
        str(output),
        rule="a run replaces no file that it has not written, or that was edited since",
        value=join_names(names),
        fix=advise("rename or move what you want to keep, and delete the rest", "choose {another output}"),
    )


def _hash(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()[:32]
