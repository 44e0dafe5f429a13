"""What figures of `ogive.areas` need: the places of a series plot, and the significance on a map of a change."""

from collections.abc import Iterable, Mapping
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core._velocity.median_map import map_at, time_dimension
from ..errors import ParameterError, join_names
from . import style

MOST_PLACES = 12
"""Places in one figure: twelve panels fill two pages."""


def is_area_mean(dataset: xr.Dataset) -> bool:
    """Test whether a dataset comes from `areas.mean`."""
    return "name" in dataset.coords and "cover" in dataset and "y" not in dataset.dims


def places_of(sources: Mapping[str, xr.Dataset], chosen: Iterable[str] | None) -> dict[str, list[xr.Dataset | None]]:
    """Return the means in every source for each place of the first source, or each chosen one; None where it has none.

    Raises
    ------
    ParameterError
        A source is no mean through time, a name is unknown, or there are more than `MOST_PLACES`.
    """
    tables = []
    for label, means in sources.items():
        if not is_area_mean(means) or time_dimension(means) is None:
            fix = advise("pass what {ogive.areas.mean} gives for pairs or a series")
            raise ParameterError(label, rule="must be means of places through time", value=dict(means.sizes), fix=fix)
        table: dict[str, int] = {}
        for position, name in enumerate(map(str, np.atleast_1d(means["name"].values))):
            table[name if name not in table else f"{name} ({position + 1})"] = position
        tables.append(table)
    names = list(tables[0] if chosen is None else [chosen] if isinstance(chosen, str) else chosen)
    if unknown := [name for name in names if name not in tables[0]]:
        raise ParameterError("points", rule=f"must be among {join_names(list(tables[0]))}", value=join_names(unknown))
    if not 0 < len(names) <= MOST_PLACES:
        fix = advise("name the places to show: {plot_series(means, ['name', ...])}")
        raise ParameterError("points", rule=f"must be 1 to {MOST_PLACES} places", value=len(names), fix=fix)
    return {
        name: [
            means.isel(name=table[name], missing_dims="ignore") if name in table else None
            for means, table in zip(sources.values(), tables, strict=True)
        ]
        for name in names
    }


def change_maps(change: xr.Dataset, variable: str) -> tuple[xr.Dataset, NDArray[np.bool_]]:
    """Return the map `d<variable>` of a change, first row north, and the cells whose value is not significant.

    Raises
    ------
    ParameterError
        It is no map of a change.
    """
    name = f"d{variable}"
    if not {name, f"{name}_error"} <= set(change.data_vars):
        fix = advise("pass what {ogive.areas.change} gives") + "; difference_map also takes two maps"
        raise ParameterError("dataset", rule=f"must be a change with {name} and {name}_error", fix=fix)
    maps = map_at(change, [name, f"{name}_error"])
    values = maps[name].values
    return maps, np.isfinite(values) & ~(np.abs(values) > 1.959964 * maps[f"{name}_error"].values)


def change_limit(values: NDArray[Any], doubtful: NDArray[np.bool_]) -> float:
    """Return a round number for both ends of the colours: it holds most changes, and most of the significant ones."""
    limits = [style.robust_limits(part) for part in (values, values[~doubtful]) if np.isfinite(part).any()]
    return style.nice_above(float(np.abs(limits).max())) if limits else 1.0


def change_title(change: xr.Dataset) -> str:
    """Return the two periods of a change in words."""
    after, before = (str(change.attrs.get(name, name)).replace("/", " to ") for name in ("after", "before"))
    return f"{after}\nminus {before}"
