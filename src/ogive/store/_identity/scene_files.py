"""The scenes behind a store: checksums of their local files, and the shifts by which `align` moved them.

A computation identifies its scenes by name. This record, kept in the ledger, reveals a file that was replaced under its
name. Only contents count, so copying or touching a file changes nothing.
"""

import logging
import zlib
from collections.abc import Iterable, Iterator
from functools import lru_cache
from pathlib import Path
from typing import Any

import numpy as np
import xarray as xr

from ..._advice import advise
from ...core import provenance
from ...core._inputs.urls import is_url, local_path, normalise_href
from ...cube._io.assets import Asset
from ...cube._unreadable import unwrap_lazy
from ...errors import OgiveError, join_names
from ...scenes._files.product_names import parse_xml
from .._preflight.shared_files import find_scene_files

log = logging.getLogger("ogive")

Record = dict[str, dict[str, Any]]
"""A record for each scene id: `shift`, and `files`, which maps names to `sampled` bytes and `checksum`."""

_BUDGET_BYTES = 2**29
"""Bytes read from all files of a job together; a file that exceeds its part is sampled."""
_SAMPLE_BYTES = 2**16
_MIN_SAMPLES = 4
_SHIFT_TOLERANCE = 1e-3
"""Largest difference between equal shifts, in units of the map."""


class SceneFiles:
    """The files of some scenes as they are now."""

    def __init__(self, assets: Iterable[Asset], used: Iterable[str] | None = None) -> None:
        self.paths: dict[str, dict[str, Path]] = {}
        self.shifts: dict[str, list[float]] = {}
        for asset in assets:
            self.shifts.setdefault(asset.scene, list(getattr(asset, "shift", (0.0, 0.0))))
            self.paths.setdefault(asset.scene, {}).update({path.name: path for path in local_paths(asset)})
        self.used = self.paths.keys() & (self.paths if used is None else used)

    @classmethod
    def of(cls, ds: xr.Dataset) -> "SceneFiles":
        """List the files of the cube from which a lazy dataset is computed."""
        origin = provenance.without_versions(ds.attrs).get("provenance", {})
        return cls(
            (asset for _, _, asset in find_scene_files(ds).values()), origin.get("items") if "cube" in origin else None
        )

    @classmethod
    def of_cube(cls, cube: xr.Dataset) -> "SceneFiles":
        """List the files of a cube from `open_cube`."""
        scenes = unwrap_lazy(cube["image"].variable).scenes
        return cls(asset for s in scenes for asset in (*(band.asset for band in s.bands), s.mask) if asset is not None)

    def record(self, earlier: Record | None = None) -> Record:
        """Record the scenes that are used; those of an earlier record stay as they were."""
        new = sorted(self.used - set(earlier or ()))
        sampled = sample_size(sum(len(self.paths[scene]) for scene in new))
        added = {
            scene: {"shift": self.shifts[scene], "files": record_files(self.paths[scene].values(), sampled)}
            for scene in new
        }
        return added | (earlier or {})

    def find_replaced(self, record: Record) -> dict[str, list[str]]:
        """Find the files whose contents differ from a record, by scene."""
        names = {
            scene: find_changed_files(self.paths[scene].values(), record[scene]["files"])
            for scene in sorted(self.paths.keys() & record.keys())
        }
        return {scene: files for scene, files in names.items() if files}

    def describe_moved(self, record: Record) -> str:
        """Describe the first unchanged scene that has another shift than in a record; "" if there is none."""
        for scene in sorted((self.used & record.keys()) - self.find_replaced(record).keys()):
            now = self.shifts[scene]
            then = record[scene]["shift"]
            if not np.allclose(now, then, rtol=0, atol=_SHIFT_TOLERANCE):
                return f"{scene} is moved by {now[0]:g}, {now[1]:g}, in the store by {then[0]:g}, {then[1]:g}"
        return ""


def warn_of_replaced(store: str, replaced: dict[str, list[str]]) -> None:
    """Warn that a store keeps pairs of files that have changed, if there are any."""
    # Products of one type often give their files the same names.
    names = [name if scene in name else f"{name} of {scene}" for scene, files in replaced.items() for name in files]
    if names:
        log.warning(
            "%s: image files have changed since its pairs were matched, and these pairs are kept: %s. Fix: %s",
            store,
            join_names(names),
            advise("write with {overwrite=True}", "choose {another output}"),
        )


def sample_size(file_count: int) -> int:
    """Return the bytes to read from each of so many files."""
    return max(_MIN_SAMPLES, _BUDGET_BYTES // max(1, file_count) // _SAMPLE_BYTES) * _SAMPLE_BYTES


def record_files(paths: Iterable[Path], sampled: int) -> dict[str, dict[str, Any]]:
    """Take the checksums of the files that can be read, by name."""
    checksums = {path.name: _checksum(path, sampled) for path in paths}
    return {name: {"sampled": sampled, "checksum": checksum} for name, checksum in checksums.items() if checksum}


def find_changed_files(paths: Iterable[Path], recorded: dict[str, dict[str, Any]]) -> list[str]:
    """Name the files that differ from `record_files`; missing and new ones do not count."""
    common = [(path, recorded[path.name]) for path in paths if path.name in recorded]
    return sorted(path.name for path, then in common if _checksum(path, then["sampled"]) not in ("", then["checksum"]))


def local_paths(asset: Asset) -> Iterator[Path]:
    """List the files on this machine that an asset is read from, with world files and the parts of a mosaic."""
    for href in dict.fromkeys([asset.href, *(tile.href for tile in getattr(asset, "tiles", ()))]):
        if is_url(normalise_href(href)):
            continue
        path = local_path(href)
        yield path
        suffix = path.suffix.lower()
        if suffix == ".vrt":
            yield from _mosaic_parts(path)
        elif len(suffix) > 2:
            world_files = (path.with_suffix(end) for end in (f".{suffix[1]}{suffix[-1]}w", f"{suffix}w", ".wld"))
            yield from filter(Path.is_file, world_files)


def _mosaic_parts(path: Path) -> list[Path]:
    try:
        root = parse_xml(path.read_bytes(), f"file {path}")
    except (OSError, OgiveError):  # reported when the scene is read
        return []
    return [path.parent / (source.text or "").strip() for source in root.iter("SourceFilename")]


def _checksum(path: Path, sampled: int) -> str:
    """Return the size and CRC of a file; "" if it cannot be read, which is reported when the scene is read."""
    try:
        if not path.is_file():
            return ""
        stat = path.stat()
        return _read_checksum(path, stat.st_size, sampled, (stat.st_ino, stat.st_mtime_ns, stat.st_ctime_ns))
    except OSError:
        return ""


@lru_cache(2**14)
def _read_checksum(path: Path, size: int, sampled: int, _version: tuple[int, ...]) -> str:
    """Read an entire file, or samples spread evenly from its first to its last byte."""
    samples = sampled // _SAMPLE_BYTES
    starts = (k * (size - _SAMPLE_BYTES) // (samples - 1) for k in range(samples))
    crc = 0
    with path.open("rb", buffering=0) as file:
        for start in range(0, size, _SAMPLE_BYTES) if size <= sampled else starts:
            file.seek(start)
            crc = zlib.crc32(file.read(_SAMPLE_BYTES), crc)
    return f"{size}-{crc:08x}"
