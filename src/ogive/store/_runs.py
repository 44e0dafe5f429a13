"""The stores of a run, for functions that are given its folder or its result. Both lead here, so they mean the same."""

import json
from collections.abc import Collection
from contextlib import suppress
from typing import Any

import xarray as xr

from ..core._storage.paths import AnyPath, read_file
from ..errors import ParameterError
from ._opening import find_run_folder, has_store, open_store, open_velocity


def open_run(source: Any, product: str, variables: Collection[str] = ()) -> xr.Dataset | None:
    """Open a product of a run, given its folder or result; None if `source` is neither.

    Parameters
    ----------
    source : path, result of a run or a region, or anything else
    product : str
        "map", "series", "pairs", or the name of another store without its suffix. The pairs stand in for a map or a
        series that the run lacks. A region has its mosaic for all three.
    variables : collection of str
        If the map or the series lacks one of these and the pairs have them all, the pairs are opened.

    Raises
    ------
    ParameterError
        The run has no such store.
    """
    folder = find_run_folder(source)
    if folder is None:
        return None
    if product not in ("map", "series", "pairs"):
        if not has_store(folder, product):
            raise ParameterError(f"{product}.zarr", rule="is no result of this run", fix="ask for it in the run file")
        return open_store(folder / f"{product}.zarr")
    if not has_store(folder, "velocity"):
        return open_velocity(folder / "mosaic.zarr") if has_store(folder, "mosaic") else None
    chosen = None
    if product == "map" and has_store(folder, "map"):
        chosen = open_velocity(folder / "map.zarr")
    elif product == "series":
        chosen = _open_series(folder)
    if chosen is not None and set(variables) <= set(chosen.variables):
        return chosen
    pairs = open_velocity(folder / "velocity.zarr")
    return pairs if chosen is None or set(variables) <= set(pairs.variables) else chosen


def open_source(source: Any, product: str) -> xr.Dataset:
    """Open a product of a run as `open_run` does, or else the velocity at a path."""
    opened = open_run(source, product)
    return open_velocity(source) if opened is None else opened


def _open_series(folder: AnyPath) -> xr.Dataset | None:
    """Open the series; None if it has no value, or was left by settings that the run no longer has."""
    with suppress(KeyError, ValueError):
        if json.loads(read_file(folder / "run.json") or "{}")["invert"] is None:
            return None
    if not has_store(folder, "series"):
        return None
    series = open_velocity(folder / "series.zarr")
    return series if series["vx"].notnull().any() else None
