"""Protect results from a run that has nothing as good: it has no vector, or their matches and images are gone."""

from collections.abc import Iterable
from contextlib import suppress

import numpy as np
import xarray as xr

from ... import flags, store
from ..._advice import advise
from ...core import grid, provenance
from ...core._runtime.words import format_count
from ...core._storage import storage_of
from ...core._storage._ledger import LostError, is_finished
from ...core._storage.paths import AnyPath
from ...errors import PairError, StoreError, command, join_names
from ...store._lost import is_intact
from ...store._preflight.shared_files import list_deleted_scenes
from ..config import MAP, MATCHES, SERIES, VELOCITY


def list_finished_results(output: AnyPath) -> list[AnyPath]:
    """List those of a run's pairs, map and series that are finished."""
    return [output / name for name in (VELOCITY, MAP, SERIES) if is_finished(storage_of(output / name))]


def assert_reproducible(output: AnyPath, matches: xr.Dataset) -> None:
    """Refuse to compute these lazy matches if the results that they would replace have other cells or more scenes."""
    results = list_finished_results(output)
    if not results or is_intact(storage_of(output / MATCHES)):
        return
    available = set(provenance.read(matches).get("items", ())) - list_deleted_scenes(matches)
    for path in results:
        with suppress(LostError):  # it has expired with the matches
            result = store.open_store(path)
            if gone := _list_measured_scenes(result) - available:
                raise make_only_copy_error(str(output), gone)
            if "mapping" in result.variables and grid.geobox_of(result) != grid.geobox_of(matches):
                raise make_only_copy_error(str(output), ["their grid"])
            return


def assert_vectors(pairs: xr.Dataset, path: AnyPath) -> None:
    """Refuse stored pairs without any vector, so that empty results never take the place of others."""
    vx = pairs.variables["vx"]
    if not any(np.isfinite(block.compute(scheduler="sync")).any() for block in vx.data.blocks.ravel()):
        reasons = flags.tally(pairs["flag"].isel(mid_date=0).values)
        raise PairError(
            "pairs",
            rule="must give at least one vector, so no result is written",
            value=f"{join_names(reasons)} in the first of {format_count(pairs.sizes['mid_date'], 'pair')}",
            fix=f"check the images, masks and filters; {command('ogive', 'status', path)} lists unreadable scenes",
        )


def make_only_copy_error(output: str, missing: Iterable[str]) -> StoreError:
    """Return the error for results that a run cannot make again, because it lacks these inputs."""
    return StoreError(
        output,
        rule=f"holds results that this run cannot make again, since their {MATCHES} is missing or incomplete",
        value=f"a run without {join_names(sorted(missing))}",
        fix=advise(
            "put the matches or the images back",
            "choose {another output}",
            "pass {overwrite=True} to delete these results for good",
        ),
    )


def _list_measured_scenes(result: xr.Dataset) -> set[str]:
    """Return the ids of the scenes behind a result. Pairs without any vector do not count."""
    if not {"image_id1", "image_id2"} <= set(result.variables):
        return set(provenance.read(result).get("items", ()))
    has_vectors = result["vx"].notnull().any(("y", "x")).values
    return set(np.concatenate([result[name].values[has_vectors] for name in ("image_id1", "image_id2")]))
