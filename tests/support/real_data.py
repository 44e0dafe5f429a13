"""The real test data that `tests/data` lists: find what is missing, download it, and convert it.

`make data` runs this module, and `make data-check` runs it with `--check`.
"""

import argparse
import csv
import hashlib
import shutil
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import NamedTuple
from urllib.parse import quote

import requests
import yaml

from ogive.catalog._fetch import _download
from ogive.core._files import replacing
from ogive.errors import OgiveError, ReadError

from . import DATA, ROOT
from .conversions import CONVERTERS
from .conversions.content import hash_content

LISTS = ROOT / "tests" / "data"
ADDRESS = "https://raw.githubusercontent.com"
"""The server that has every file under its origin."""


class File(NamedTuple):
    """A path below the data folder, its checksum, and its origin as owner/repository/commit/path; "" if it has none."""

    path: str
    sha256: str
    origin: str


class DataSet(NamedTuple):
    """A folder of real data, or a single file.

    Its files without an origin are made from `sources` by `converter`. If that is "", they cannot be made, and
    `instead` says what to do.
    """

    name: str
    files: list[File]
    sources: list[File]
    converter: str
    instead: str


def read_sets() -> list[DataSet]:
    """Read the list of sets, and give each its files and sources."""
    entries = yaml.safe_load((LISTS / "sets.yaml").read_text(encoding="utf-8"))
    files = _read_files("files.csv", list(entries))
    sources = _read_files("sources.csv", list(entries))
    return [
        DataSet(name, files[name], sources[name], entry.get("converter", ""), entry.get("instead", ""))
        for name, entry in entries.items()
    ]


def _read_files(table_name: str, set_names: Sequence[str]) -> dict[str, list[File]]:
    """Read a table of files, and give each to the innermost set that holds it."""
    with (LISTS / table_name).open(encoding="utf-8", newline="") as table:
        rows = [File(row["file"], row["sha256"], row["origin"]) for row in csv.DictReader(table)]
    folders = [row for row in rows if row.path.endswith("/")]
    files: dict[str, list[File]] = {name: [] for name in set_names}
    for row in rows:
        if not row.path.endswith("/"):
            owner = max((name for name in set_names if f"{row.path}/".startswith(f"{name}/")), key=len)
            files[owner].append(_add_origin(row, folders))
    return files


def _add_origin(file: File, folders: Sequence[File]) -> File:
    """Give a file without an origin that of its folder."""
    inherited = (row.origin + file.path.removeprefix(row.path) for row in folders if file.path.startswith(row.path))
    return file._replace(origin=file.origin or next(inherited, ""))


def find_missing(folder: Path) -> list[DataSet]:
    """List the sets of which a file is absent."""
    return [each for each in read_sets() if not all((folder / file.path).is_file() for file in each.files)]


def is_intact(path: Path, file: File, data_set: DataSet) -> bool:
    """Test whether a file that exists has its checksum: that of its content if it is converted, else of its bytes."""
    if file.origin or not data_set.converter:
        return _hash_bytes(path) == file.sha256
    try:
        return hash_content(path) == file.sha256
    except (OSError, ValueError, KeyError):  # absent, not of its format, or without a projection or features
        return False


def _hash_bytes(path: Path) -> str:
    return hashlib.sha256(path.read_bytes()).hexdigest()


def fetch(folder: Path) -> list[str]:
    """Download or make the missing files and verify the others; return one message for each failure.

    A file gets its name only when it is complete and has the right checksum. Files that exist are never replaced.
    """
    failures = []
    data_sets = read_sets()
    downloads = [file for each in data_sets for file in each.files if file.origin]
    copies = {file.sha256: folder / file.path for file in reversed(downloads)}  # of equal files, the first to arrive
    with requests.Session() as session:
        for data_set in data_sets:
            absent = [file for file in data_set.files if not (folder / file.path).exists()]
            failures += [
                f"{folder / file.path} differs from its checksum {file.sha256}. Fix: move it away, and run `make data`"
                for file in data_set.files
                if (folder / file.path).exists() and not is_intact(folder / file.path, file, data_set)
            ]
            if data_set.instead or not absent:
                continue
            try:
                if data_set.converter:
                    _make_set(data_set, folder, session, copies)
                else:
                    sys.stdout.write(f"Downloading {data_set.name}\n")
                    for file in absent:
                        _fetch_file(file, folder, session, copies)
            except ReadError as error:
                failures.append(f"{data_set.name}/{error.what} {error.rule}: {error.value}")
                if error.url and not error.permanent:  # every other set would wait for the same server
                    return [*failures, "Stopped. Fix: check your connection, and run `make data` again"]
            except OgiveError as error:
                failures.append(str(error))
    return failures


def _fetch_file(file: File, folder: Path, session: requests.Session, copies: Mapping[str, Path]) -> None:
    """Download a file, unless the data folder has a copy of it; `copies` gives the paths of those by checksum."""
    target = folder / file.path
    copy = copies.get(file.sha256)
    if copy and copy.is_file() and _hash_bytes(copy) == file.sha256:
        _copy_file(copy, target)
        return
    with _download(f"{ADDRESS}/{quote(file.origin)}", target.name, file.sha256, session, progress=False) as verified:
        _copy_file(verified, target)


def _copy_file(source: Path, target: Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    with replacing(target) as draft:
        shutil.copyfile(source, draft)


def _make_set(data_set: DataSet, folder: Path, session: requests.Session, copies: Mapping[str, Path]) -> None:
    """Download and convert a set in a temporary folder. Nothing reaches `folder` before all its files are verified."""
    sys.stdout.write(f"Downloading and converting {data_set.name}\n")
    with TemporaryDirectory(prefix="ogive-") as temporary:
        sources, made = Path(temporary, "sources"), Path(temporary, "made")
        (made / data_set.name).mkdir(parents=True)
        for file in data_set.sources:
            _fetch_file(file, sources, session, copies)
        for file in data_set.files:
            if file.origin:
                _fetch_file(file, made, session, copies)
        _convert(data_set, sources, made)
        _install(data_set, made, folder)


def _convert(data_set: DataSet, sources: Path, made: Path) -> None:
    """Run the converter of a set, and verify its results."""
    fix = "the sources are intact, so install the versions in deploy/versions.txt, or mend tests/support/conversions"
    try:
        CONVERTERS[data_set.converter](sources / data_set.name, made / data_set.name)
    except OgiveError:  # it has a fix of its own
        raise
    except Exception as error:  # whatever a library raises, the other sets can still be made
        raise OgiveError(data_set.name, rule="could not be converted", value=repr(error), fix=fix) from error
    for file in data_set.files:
        if not is_intact(made / file.path, file, data_set):
            raise OgiveError(file.path, rule=f"must be converted to the content with checksum {file.sha256}", fix=fix)


def _install(data_set: DataSet, made: Path, folder: Path) -> None:
    """Let a new set appear at once. Add to an existing folder the files that it lacks."""
    target = folder / data_set.name
    if target.exists():
        for file in data_set.files:
            if not (folder / file.path).exists():
                _copy_file(made / file.path, folder / file.path)
        return
    target.parent.mkdir(parents=True, exist_ok=True)
    with replacing(target) as draft:
        shutil.copytree(made / data_set.name, draft)


def main(arguments: Sequence[str], folder: Path = DATA) -> int:
    """Fetch or check the data, print what is still missing, and return the exit status."""
    parser = argparse.ArgumentParser(description="Download and convert the real test data into OGIVE_DATA.")
    parser.add_argument("--check", action="store_true", help="download nothing; fail if a download is missing")
    only_check = parser.parse_args(arguments).check
    failures = [] if only_check else fetch(folder)
    missing = find_missing(folder)
    lines = [f"{len(read_sets()) - len(missing)} of {len(read_sets())} sets of real data are in {folder}."]
    if names := [each.name for each in missing if not each.instead]:
        lines.append(f"Missing: {', '.join(names)}. Fix: run `make data`, or set OGIVE_DATA to their folder.")
    lines += [f"{each.name} cannot be made. {each.instead}" for each in missing if each.instead]
    sys.stdout.write("\n".join([*failures, *lines]) + "\n")
    return int(bool(names if only_check else failures))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
