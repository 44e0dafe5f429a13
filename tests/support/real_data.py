"""The real test data that `tests/data` lists: find what is missing, and download it.

`make data` runs this module, and `make data-check` runs it with `--check`.
"""

import argparse
import csv
import hashlib
import shutil
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

import requests
import yaml

from ogive.catalog._fetch import _download
from ogive.core._files import replacing
from ogive.errors import ReadError

from . import DATA, ROOT

LISTS = ROOT / "tests" / "data"
ADDRESS = "https://raw.githubusercontent.com"
"""The server that has every file under its origin."""


class File(NamedTuple):
    """A path below the data folder, its checksum, and its origin as owner/repository/commit/path; "" if it has none."""

    path: str
    sha256: str
    origin: str


class DataSet(NamedTuple):
    """A folder of real data. `converted` says how it differs from its source; "" if it can be downloaded."""

    name: str
    files: list[File]
    converted: str


def read_sets() -> list[DataSet]:
    """Read the list of sets, and give each its files."""
    with (LISTS / "files.csv").open(encoding="utf-8", newline="") as table:
        rows = [File(row["file"], row["sha256"], row["origin"]) for row in csv.DictReader(table)]
    folders = [row for row in rows if row.path.endswith("/")]
    files = [_add_origin(row, folders) for row in rows if not row.path.endswith("/")]
    return [
        DataSet(name, [file for file in files if file.path.startswith(f"{name}/")], entry.get("converted", ""))
        for name, entry in yaml.safe_load((LISTS / "sets.yaml").read_text(encoding="utf-8")).items()
    ]


def _add_origin(file: File, folders: Sequence[File]) -> File:
    """Give a file without an origin that of its folder."""
    inherited = (row.origin + file.path.removeprefix(row.path) for row in folders if file.path.startswith(row.path))
    return file._replace(origin=file.origin or next(inherited, ""))


def find_missing(folder: Path) -> list[DataSet]:
    """List the sets of which a file is absent."""
    return [each for each in read_sets() if not all((folder / file.path).is_file() for file in each.files)]


def is_intact(file: File, folder: Path) -> bool:
    """Test whether a file that exists has its checksum."""
    return hashlib.sha256((folder / file.path).read_bytes()).hexdigest() == file.sha256


def fetch(folder: Path) -> list[str]:
    """Download the missing files and verify the others; return one message for each failure.

    A file gets its name only when it is complete and has the right checksum. Files that exist are never replaced.
    """
    failures = []
    with requests.Session() as session:
        for data_set in read_sets():
            absent = [file for file in data_set.files if not (folder / file.path).exists()]
            failures += [
                f"{folder / file.path} must have the SHA-256 {file.sha256}. Fix: move it away, and run `make data`"
                for file in data_set.files
                if (folder / file.path).exists() and not is_intact(file, folder)
            ]
            if data_set.converted or not absent:
                continue
            sys.stdout.write(f"Downloading {data_set.name}\n")
            try:
                for file in absent:
                    _fetch_file(file, folder, session)
            except ReadError as error:
                failures.append(f"{data_set.name}/{error.what} {error.rule}: {error.value}")
                if error.url and not error.permanent:  # every other set would wait for the same server
                    return [*failures, "Stopped. Fix: check your connection, and run `make data` again"]
    return failures


def _fetch_file(file: File, folder: Path, session: requests.Session) -> None:
    target = folder / file.path
    with _download(f"{ADDRESS}/{quote(file.origin)}", target.name, file.sha256, session, progress=False) as verified:
        target.parent.mkdir(parents=True, exist_ok=True)
        with replacing(target) as draft:
            shutil.copyfile(verified, draft)


def main(arguments: Sequence[str], folder: Path = DATA) -> int:
    """Fetch or check the data, print what is still missing, and return the exit status."""
    parser = argparse.ArgumentParser(description="Download the real test data into OGIVE_DATA.")
    parser.add_argument("--check", action="store_true", help="download nothing, and fail if any set is missing")
    only_check = parser.parse_args(arguments).check
    failures = [] if only_check else fetch(folder)
    missing = find_missing(folder)
    lines = [f"{len(read_sets()) - len(missing)} of {len(read_sets())} sets of real data are in {folder}."]
    if names := [each.name for each in missing if not each.converted]:
        lines.append(f"Missing: {', '.join(names)}. Fix: run `make data`, or set OGIVE_DATA to their folder.")
    if names := [each.name for each in missing if each.converted]:
        lines.append(f"Converted sets that cannot be fetched: {', '.join(names)}. See tests/data/sets.yaml.")
    sys.stdout.write("\n".join([*failures, *lines]) + "\n")
    return int(bool(missing if only_check else failures))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
