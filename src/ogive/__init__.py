"""ogive: glacier velocity cubes and time series from satellite scene archives.

`measure_region` maps a whole range. `measure` does it all for one area; its steps are

search -> open_cube -> make_pairs -> track -> write -> open_velocity -> correct / filter -> mean_map, invert -> view
"""

import sys
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING, Any

from ._compat import hook as _hook
from .core._inputs import urls as _urls  # noqa: F401  # installs the log filters that hide secrets
from .core._runtime.lazy_imports import LazyExports, tidy_completion

if TYPE_CHECKING:
    from . import areas, catalog, cluster, elevation, learn, structure, validate, view
    from . import errors as errors
    from . import explore as explore
    from . import flags as flags
    from . import testing as testing
    from .catalog._fetch import fetch_outlines, fetch_rhone, fetch_tutorial
    from .catalog.itslive import itslive_cubes
    from .clean import correct, filters
    from .clean.align import align
    from .core import grid as grid
    from .core import ground as ground
    from .core import limits as limits
    from .core import options as options
    from .core import parameters as parameters
    from .core import provenance as provenance
    from .core.kinds import Kind, register_kind
    from .cube import masks, open_cube, open_stack
    from .cube.cover import scene_cover
    from .cube.windows import map_windows
    from .errors import OgiveError
    from .invert import Screening, apply_mean_map, invert, mean_map, read_pace, season
    from .kernels import NCC, Multipass
    from .kernels import enhance as enhance
    from .products import export
    from .products.flowline import along, flowline
    from .products.fuse import fuse, regrid
    from .products.mosaic import mosaic
    from .products.overview import overview
    from .run._paper import methods
    from .run.measure import measure
    from .run.region import measure_region, plan_region
    from .run.sample import sample
    from .run.update import update
    from .scenes import aoi as aoi
    from .scenes.local import local_items
    from .scenes.pathrow import query_pathrow
    from .scenes.search import scene_table, search
    from .store import open_store, open_velocity, status, verify, write
    from .store._append import append
    from .store.explain import explain
    from .track import pairs as pairs
    from .track import track
    from .track._map_overlapping import map_overlapping
    from .track.pairs import PairRules, make_pairs
    from .track.tile import try_tile
    from .validate import diagnose
    from .validate.diagnose import why

    __version__: str

_exports = LazyExports(
    __name__,
    {
        ".catalog._fetch": "fetch_outlines fetch_rhone fetch_tutorial",
        ".catalog.itslive": "itslive_cubes",
        ".clean.align": "align",
        ".core.kinds": "Kind register_kind",
        ".cube": "open_cube open_stack",
        ".cube.cover": "scene_cover",
        ".cube.windows": "map_windows",
        ".errors": "OgiveError",
        ".invert": "Screening apply_mean_map invert mean_map read_pace season",
        ".kernels": "Multipass NCC",
        ".products.flowline": "along flowline",
        ".products.fuse": "fuse regrid",
        ".products.mosaic": "mosaic",
        ".products.overview": "overview",
        ".run._paper": "methods",
        ".run.measure": "measure",
        ".run.region": "measure_region plan_region",
        ".run.sample": "sample",
        ".run.update": "update",
        ".scenes.local": "local_items",
        ".scenes.pathrow": "query_pathrow",
        ".scenes.search": "scene_table search",
        ".store": "open_store open_velocity status verify write",
        ".store._append": "append",
        ".store.explain": "explain",
        ".track": "track",
        ".track._map_overlapping": "map_overlapping",
        ".track.pairs": "PairRules make_pairs",
        ".track.tile": "try_tile",
        ".validate.diagnose": "why",
    },
)


class _Package(ModuleType):
    """Package whose submodules never hide a function: `ogive.track(...)` still works after `import ogive.track`."""

    def __setattr__(self, name: str, value: Any) -> None:
        # The import system assigns each submodule that it loads.
        if not isinstance(value, ModuleType):
            super().__setattr__(name, value)
        elif name not in _exports:
            super().__setattr__(name, tidy_completion(value))

    def __reduce__(self) -> tuple[Any, ...]:
        # cloudpickle sends only plain modules by name, and a user's function for the workers may mention `og`.
        return import_module, (self.__name__,)


def _read_version() -> str:
    from importlib.metadata import PackageNotFoundError, version

    try:
        return version("ogive")
    except PackageNotFoundError:  # a source tree that was never installed
        return "0+unknown"


if not TYPE_CHECKING:

    def __getattr__(name: str) -> Any:
        if name == "__version__":
            return globals().setdefault(name, _read_version())
        return _exports.load(name)

    __dir__ = _exports.list_names

sys.modules[__name__].__class__ = _Package
_hook.install()

_ALSO_PUBLIC = (
    *("aoi", "enhance", "errors", "explore", "flags", "grid", "ground", "kernels", "limits", "options", "pairs"),
    *("parameters", "provenance", "run", "testing"),
)
"""Modules that tab completion offers, but `from ogive import *` does not load."""
__all__ = [
    "NCC",
    "Kind",
    "Multipass",
    "OgiveError",
    "PairRules",
    "Screening",
    "__version__",
    "align",
    "along",
    "append",
    "apply_mean_map",
    "areas",
    "catalog",
    "cluster",
    "correct",
    "diagnose",
    "elevation",
    "explain",
    "export",
    "fetch_outlines",
    "fetch_rhone",
    "fetch_tutorial",
    "filters",
    "flowline",
    "fuse",
    "invert",
    "itslive_cubes",
    "learn",
    "local_items",
    "make_pairs",
    "map_overlapping",
    "map_windows",
    "masks",
    "mean_map",
    "measure",
    "measure_region",
    "methods",
    "mosaic",
    "open_cube",
    "open_stack",
    "open_store",
    "open_velocity",
    "overview",
    "plan_region",
    "query_pathrow",
    "read_pace",
    "register_kind",
    "regrid",
    "sample",
    "scene_cover",
    "scene_table",
    "search",
    "season",
    "status",
    "structure",
    "track",
    "try_tile",
    "update",
    "validate",
    "verify",
    "view",
    "why",
    "write",
]
