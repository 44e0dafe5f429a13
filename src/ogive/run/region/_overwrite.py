"""Replace a region by a new one, once that is complete. Files that no run wrote stay."""

from dataclasses import replace

from ... import store
from ..._advice import advise
from ...core._storage import storage_of
from ...core._storage.objects import Storage
from ...core._storage.paths import AnyPath, as_path
from ...errors import StoreError, join_names
from ...products.regional._block import ON_ROCK
from ...products.regional._glaciers import GLACIERS
from ...products.regional._matches import MATCHES, UNITS
from ...products.regional._registration.cleaning import SUNLIGHT
from ...products.regional._registration.table import REGISTRATION, ROCK
from ...products.regional._table import CSV, PARQUET
from ...products.regional._tasks import STATE, read_state
from ...products.regional.layout import MOSAIC
from ...store._lost import is_intact
from .._steps.replacement import configure_next, copy_to_next, discard_next, finish_replacement, mark_complete
from .._steps.unit_series import remove_other_series
from ..config import NEXT
from ._settings import find_changes, list_fixed_settings
from ._units import RECORD, Unit, load_unit
from .plan import UNIT_NAMES, RegionPlan
from .result import RegionResult


def prepare_successor(plan: RegionPlan) -> RegionPlan:
    """Return the plan with the successor's output, which has the matches that fit: an earlier attempt's, or the old."""
    folder = as_path(plan.config.output)
    begun = storage_of(folder / NEXT)
    if set(read_state(begun, UNIT_NAMES).get("names", [])) != set(_list_fitting(plan, begun)):
        discard_next(folder)
    for name in _list_fitting(plan, storage_of(folder)):
        if not (folder / NEXT / f"{UNITS}/{name}/{MATCHES}").exists():
            copy_to_next(folder, f"{UNITS}/{name}/{MATCHES}")
    return replace(plan, config=configure_next(plan.config))


def replace_region(plan: RegionPlan, successor: RegionResult) -> None:
    """Let the successor take the place of the old region.

    Raises
    ------
    StoreError
        It has failed in units that the old one has matched.
    """
    output = storage_of(plan.config.output)
    lost = [name for name in successor.failed if is_intact(storage_of(f"{output.name}/{UNITS}/{name}/{MATCHES}"))]
    if lost:
        raise StoreError(
            output.name,
            rule=f"stays as it was, since the new run has failed in {join_names(lost)}",
            value=successor.failed[lost[0]],
            fix=advise("mend that, and run the same line again", "choose {another output}"),
        )
    mark_complete(as_path(plan.config.output))
    finish_replacement(as_path(plan.config.output), clear_region)


def clear_region(folder: AnyPath) -> None:
    """Delete the products and the matches of a region. The caller holds the lock."""
    output = storage_of(folder)
    # Products first: none may outlive the matches that it shows.
    for name in ("report.html", "map.png", CSV, PARQUET):
        output.delete(name)
    store.remove(storage_of(folder / MOSAIC))
    remove_other_series(output, ())
    for name in read_state(output, UNIT_NAMES).get("names", []):
        store.remove(storage_of(folder / f"{UNITS}/{name}/{MATCHES}"))
        for file in (ROCK, REGISTRATION, GLACIERS, SUNLIGHT, ON_ROCK, RECORD):
            output.delete(f"{UNITS}/{name}/{file}")
    for key in storage_of(folder / STATE).objects():
        if read_state(output, key.removesuffix(".json")):
            output.delete(f"{STATE}/{key}")


def _list_fitting(plan: RegionPlan, output: Storage) -> list[str]:
    """List the units of an output that have the settings, the grid and the masks of the plan."""
    if find_changes(output, list_fixed_settings(plan.config, plan.outlines)):
        return []
    names = read_state(output, UNIT_NAMES).get("names", [])
    return [name for name in names if _has_same_cells(output, plan.members.get(name))]


def _has_same_cells(output: Storage, unit: Unit | None) -> bool:
    """Return True if the output has a record of this planned unit, with the same grid and masks."""
    if unit is None:
        return False
    try:
        saved = load_unit(output, unit.name)
    except StoreError:  # its record is damaged
        return False
    return saved is not None and (saved.cells, saved.ice, saved.rock) == (unit.cells, unit.ice, unit.rock)
