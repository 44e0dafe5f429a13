"""Make room for a new run in the output of a region; files that no run wrote stay."""

from ... import store
from ...core._storage import storage_of
from ...core._storage.objects import Storage
from ...errors import StoreError
from ...products.regional._matches import MATCHES, UNITS
from ...products.regional._registration.cleaning import SUNLIGHT
from ...products.regional._registration.table import REGISTRATION, ROCK
from ...products.regional._table import CSV, PARQUET
from ...products.regional._tasks import STATE, read_state
from ...products.regional.layout import MOSAIC
from .._steps.unit_series import remove_outdated_series
from ._settings import SETTINGS, find_changes, list_fixed_settings
from ._units import RECORD, Unit, load_unit
from .plan import UNIT_NAMES, RegionPlan


def clear_region(plan: RegionPlan, output: Storage) -> None:
    """Delete the products of an earlier run, and its matches of other settings or cells; the caller holds the lock."""
    if not (names := read_state(output, UNIT_NAMES).get("names", [])):
        return
    # Products first: none may outlive the matches that it shows.
    for name in ("report.html", "map.png", CSV, PARQUET):
        output.delete(name)
    store.remove(storage_of(f"{output.name}/{MOSAIC}"))
    remove_outdated_series(output, {})
    for key in storage_of(f"{output.name}/{STATE}").objects():
        name = key.removesuffix(".json")
        if name not in (UNIT_NAMES, SETTINGS) and read_state(output, name):
            output.delete(f"{STATE}/{name}.json")
    has_other_settings = find_changes(output, list_fixed_settings(plan.config, plan.outlines))
    for name in names:
        if has_other_settings or not _has_same_cells(output, plan.members.get(name)):
            store.remove(storage_of(f"{output.name}/{UNITS}/{name}/{MATCHES}"))
        for file in (ROCK, REGISTRATION, SUNLIGHT, RECORD):
            output.delete(f"{UNITS}/{name}/{file}")


def _has_same_cells(output: Storage, unit: Unit | None) -> bool:
    try:
        old = None if unit is None else load_unit(output, unit.name)
    except StoreError:  # its record is damaged
        return False
    if unit is None or old is None:
        return False
    return (old.cells, old.ice, old.rock) == (unit.cells, unit.ice, unit.rock)
