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
    "checks": {"workers": "ogive.store._preflight.shared_files:assert_workers_see"},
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
    # The parts of elevation, structure and training. The rest of ogive reaches them only through this table.
    "sections": {"elevation": "ogive.elevation._run.section:", "structure": "ogive.structure._run.section:"},
    "analyses": {
        "elevation": "ogive.elevation._run.analysis:Elevation",
        "structure": "ogive.structure._run.analysis:Structure",
    },
    "compile": {
        "elevation": "ogive.elevation._compile:compile_trend",
        "structure": "ogive.structure._compile:compile_maps",
    },
    "commands": {"learn": "ogive.learn._commands:"},
    "figures": {
        "plot_bands": "ogive.elevation._figures.graphs:plot_bands",
        "plot_discharge": "ogive.elevation._figures.graphs:plot_discharge",
        "plot_shifts": "ogive.elevation._figures.graphs:plot_shifts",
        "balance_map": "ogive.elevation._figures.maps:balance_map",
        "dhdt_map": "ogive.elevation._figures.maps:dhdt_map",
        "thickness_map": "ogive.elevation._figures.maps:thickness_map",
        "ice_profile": "ogive.elevation._figures.profile:ice_profile",
        "front_map": "ogive.structure._figures.fronts:front_map",
        "plot_fronts": "ogive.structure._figures.fronts:plot_fronts",
        "plot_rift": "ogive.structure._figures.fronts:plot_rift",
        "crevassing_map": "ogive.structure._figures.maps:crevassing_map",
        "fracture_map": "ogive.structure._figures.maps:fracture_map",
        "ice_cover_map": "ogive.structure._figures.maps:ice_cover_map",
        "strain_map": "ogive.structure._figures.maps:strain_map",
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
