"""All that ogive imports by name: what a lower layer needs of a higher one, and the steps of the explorer.

Like entry points, the entries come in groups and are imported at their first use. A name from a store or a docstring
is only a key of this table, so it cannot import anything else.
"""

from pkgutil import resolve_name
from typing import Any

ENTRIES = {
    # For a dataset that is a path, a run or a store that xarray opened, and for a cube that is any array of images.
    "readers": {
        "velocity": "ogive.store:open_velocity",
        "run": "ogive.store._runs:open_run",
        "plain": "ogive.store._plain:accept_plain",
        "cube": "ogive.cube._any_array:as_cube",
    },
    # For the argument `when`.
    "maps": {"period": "ogive.areas._period_map:map_period"},
    # By the prefix in the provenance: the step "filters.fill" has the defaults of that module's `fill`.
    "steps": {
        "areas": "ogive.areas:",
        "correct": "ogive.correct:",
        "elevation": "ogive.elevation:",
        "filters": "ogive.filters:",
        "structure": "ogive.structure:",
    },
    # Tables of choices, as the help of a parameter names them.
    "tables": {
        "ogive.kernels.enhance.FILTERS": "ogive.kernels.enhance:FILTERS",
        "ogive.kernels.KERNELS": "ogive.kernels:KERNELS",
    },
    # A page opens sooner if it imports only the step that it shows.
    "explorer": {
        "explore": "ogive.explore:explore",
        "where": "ogive.explore.where:Where",
        "scenes": "ogive.explore.scenes:Scenes",
        "pairs": "ogive.explore.pairs:Pairs",
        "parameters": "ogive.explore.parameters:Parameters",
        "running": "ogive.explore.running:Running",
        "look": "ogive.explore.look:Look",
        "regions": "ogive.explore.regions:Areas",
        "takeaway": "ogive.explore.takeaway:TakeAway",
    },
}
"""Group -> name -> "module:attribute", or "module:" for the module itself."""


def load(group: str, name: str) -> Any:
    """Import an entry.

    Examples
    --------
    >>> load("steps", "filters").__name__
    'ogive.filters'
    """
    return resolve_name(ENTRIES[group][name])
