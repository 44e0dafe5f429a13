"""Whether the map or the series of a run is older than its pairs, as during an update, or after a killed one."""

import logging
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import xarray as xr

from ..core import provenance
from ..core._inputs.untrusted import parse_error_classes
from ..core._storage import storage_of
from ..core._storage._ledger import attributes_of, is_store
from ..core._storage.drafts import locate_draft
from ..core._storage.paths import as_path
from ..errors import StoreError, command

log = logging.getLogger("ogive")

_RESULTS = ("map.zarr", "series.zarr")
_FITS = (provenance.MAP_FIT, provenance.MAP_STEP, "invert")
"""The steps in which a run's pairs, map and series rightly differ."""


def find_age_error(path: str | Path, attrs: Mapping[Any, Any]) -> StoreError | None:
    """Return an error if these are the attributes of a run's map or series, and the pairs beside it are newer."""
    with suppress(*parse_error_classes(StoreError, OSError)):  # there are no pairs to compare with
        store = as_path(path)
        if store.name in _RESULTS and store.with_name("run.json").is_file():
            pairs = storage_of(store.with_name("velocity.zarr"))
            if not is_store(pairs):  # during a swap, readers open the draft
                pairs = locate_draft(pairs)
            if _is_older(attrs, attributes_of(pairs)):
                fix = f"let the run or update finish; if it was stopped, {command('ogive', 'update', store.parent)}"
                return StoreError(str(store), rule="is older than the pairs in velocity.zarr beside it", fix=fix)
    return None


def assert_same_age(path: str | Path, result: xr.Dataset | None) -> None:
    """Raise the error of `find_age_error`, before a result is combined with the pairs."""
    if result is not None and (error := find_age_error(path, result.attrs)):
        raise error


def warn_if_older(path: object, attrs: Mapping[Any, Any]) -> None:
    """Log the error of `find_age_error`."""
    if isinstance(path, str | Path) and (error := find_age_error(path, attrs)):
        log.warning("%s", error)


def _is_older(result: Mapping[Any, Any], pairs: Mapping[Any, Any]) -> bool:
    """Compare the global attributes of a result with those of pairs."""
    has_other_inputs = _describe_inputs(provenance.of(result)) != _describe_inputs(provenance.of(pairs))
    return has_other_inputs or () < provenance.read_release(result) < provenance.read_release(pairs)


def _describe_inputs(history: Mapping[str, Any]) -> list[Any]:
    """Return the scenes, the number of appends and the cleaning in a provenance."""
    cleaning = [step for step in history.get("steps", []) if step["step"] not in _FITS]
    return [sorted(history["items"]), len(history.get("appended", ())), cleaning]
