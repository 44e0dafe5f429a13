"""The one rule for saving a figure or an export to a path that exists.

A picture is replaced, and so is an earlier export that nothing has changed since. Anything else may be the only copy of
someone's data, and needs `overwrite=True`. No mark inside a file could show that it is unchanged, so each export leaves
a receipt in the user's cache: a checksum of its size and its time of modification. Without a receipt, the file stays.
"""

import hashlib
import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from ..._advice import advise
from ...errors import StoreError
from .._files import expand_home, replacing
from .paths import locate_cache

_GEO_KEYS_TAG = 34735
_NO_RECEIPT = (OSError, RuntimeError)
"""The cache cannot be used, or the user has no home folder."""


@contextmanager
def saving(
    path: str | Path, overwrite: bool | None = None, *, inputs: Iterable[object] = (), is_figure: bool = False
) -> Iterator[Path]:
    """Yield a temporary path as `replacing` does, if the rule allows it.

    Parameters
    ----------
    path : path
    overwrite : bool, optional
        True replaces anything, False nothing; None follows the rule.
    inputs : iterable
        What the export is made from. The rule never replaces a path among them.
    is_figure : bool
        The suffix is that of a picture. A TIFF that is no figure stays, because scenes and DEMs are TIFFs.

    Raises
    ------
    StoreError
        The path holds something that must stay, or cannot be written.
    """
    target = Path(expand_home(path))
    is_picture = is_figure and not _is_raster(target)
    if not (is_picture and overwrite is None):
        assert_replaceable(target, overwrite, inputs)
    with replacing(target, overwrite=True) as draft:
        yield draft
    if not is_picture:
        with suppress(*_NO_RECEIPT):
            receipt = _locate_receipt(target)
            receipt.parent.mkdir(parents=True, exist_ok=True)
            receipt.write_bytes(_hash_state(target))


def assert_replaceable(target: Path, overwrite: bool | None, inputs: Iterable[object] = ()) -> None:
    """Raise a StoreError if an export must not replace what is at this path; see `saving`."""
    if overwrite or not target.exists():
        return
    reason = None
    if overwrite is None:
        if any(_is_same_file(target, source) for source in inputs):
            reason = "an input of this export"
        elif _is_unchanged_export(target):
            return
        else:
            reason = "data that ogive has no record of exporting here, or that has changed since"
    fix = advise("choose another path or pass {overwrite=True}")
    raise StoreError(str(target), rule="must not exist yet", value=reason, fix=fix)


def _is_raster(target: Path) -> bool:
    """Tell whether a path holds a TIFF other than those of matplotlib, which are RGBA without a georeference."""
    if target.suffix.lower() not in (".tif", ".tiff") or not target.exists():
        return False
    from PIL import TiffImagePlugin

    with suppress(OSError, SyntaxError), TiffImagePlugin.TiffImageFile(target) as image:
        return image.mode != "RGBA" or _GEO_KEYS_TAG in image.tag_v2
    return True


def _is_same_file(target: Path, source: object) -> bool:
    with suppress(OSError, ValueError):  # a text that names no file
        return isinstance(source, str | os.PathLike) and target.samefile(source)
    return False


def _is_unchanged_export(target: Path) -> bool:
    with suppress(*_NO_RECEIPT):
        return _locate_receipt(target).read_bytes() == _hash_state(target)
    return False


def _locate_receipt(target: Path) -> Path:
    return locate_cache("exports", bytes(target.resolve()))


def _hash_state(target: Path) -> bytes:
    # A GIS keeps its edits of an open GeoPackage in a write-ahead log.
    files = sorted(target.rglob("*")) if target.is_dir() else [target, Path(f"{target.resolve()}-wal")]
    states = (file.stat() for file in files if file.is_file())
    return hashlib.sha256(repr([(s.st_size, s.st_mtime_ns) for s in states if s.st_size]).encode()).digest()
