"""ogive: glacier velocity cubes and time series from satellite scene archives.

`measure` does it all; its steps are

search -> open_cube -> make_pairs -> track -> write -> open_velocity -> correct / filter -> invert -> write -> view
"""

import sys
from importlib import import_module
from types import ModuleType
from typing import TYPE_CHECKING, Any

from .core import _old_names
from .core._inputs import urls as _urls  # noqa: F401  # from here on no library logs a secret

if TYPE_CHECKING:
    from . import areas, catalog, cluster, learn, validate, view
    from . import errors as errors
    from . import flags as flags
    from .catalog.itslive import itslive_cubes
    from .clean import correct, filters
    from .clean.align import align
    from .core import grid as grid
    from .core import ground as ground
    from .core import limits as limits
    from .core import options as options
    from .core import parameters as parameters
    from .core import provenance as provenance
    from .cube import masks, open_cube
    from .cube.cover import scene_cover
    from .errors import OgiveError
    from .invert import Screening, invert, season
    from .kernels import NCC, Multipass
    from .products import export
    from .products.flowline import along, flowline
    from .products.fuse import fuse, regrid
    from .products.mosaic import mosaic
    from .products.overview import overview
    from .run.measure import measure
    from .run.sample import sample
    from .run.update import update
    from .scenes.local import local_items
    from .scenes.pathrow import query_pathrow
    from .scenes.search import scene_table, search
    from .store import open_velocity, status, verify, write
    from .store._append import append
    from .store.explain import explain
    from .track import track
    from .track.pairs import PairRules, make_pairs
    from .track.tile import try_tile
    from .validate import diagnose
    from .validate.diagnose import why

    __version__: str

_HOMES = {
    "catalog.itslive": "itslive_cubes",
    "clean.align": "align",
    "cube": "open_cube",
    "cube.cover": "scene_cover",
    "errors": "OgiveError",
    "invert": "Screening invert season",
    "kernels": "Multipass NCC",
    "products.flowline": "along flowline",
    "products.fuse": "fuse regrid",
    "products.mosaic": "mosaic",
    "products.overview": "overview",
    "run.measure": "measure",
    "run.sample": "sample",
    "run.update": "update",
    "scenes.local": "local_items",
    "scenes.pathrow": "query_pathrow",
    "scenes.search": "scene_table search",
    "store": "open_velocity status verify write",
    "store._append": "append",
    "store.explain": "explain",
    "track": "track",
    "track.pairs": "PairRules make_pairs",
    "track.tile": "try_tile",
    "validate.diagnose": "why",
}
"""Modules, and the public names that each defines: it is loaded when one of them is first used."""
_HOME = {name: module for module, names in _HOMES.items() for name in names.split()}


class _Package(ModuleType):
    """A module never hides the function of its name: importing `ogive.track` leaves `ogive.track(...)` as it is."""

    def __setattr__(self, name: str, value: Any) -> None:
        # The import system puts modules here that it has loaded.
        if not (name in _HOME and isinstance(value, ModuleType)):
            super().__setattr__(name, value)


def _version() -> str:
    from importlib.metadata import PackageNotFoundError, version

    try:
        return version("ogive")
    except PackageNotFoundError:  # a source tree that was never installed
        return "0+unknown"


def _module(name: str) -> ModuleType:
    """A module of the package that was not imported by itself: `ogive.errors`, `ogive.masks`."""
    try:
        if not name.startswith("__"):
            return import_module(f".{name}", __name__)
    except ModuleNotFoundError as error:
        if error.name != f"{__name__}.{name}":
            raise
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")


if not TYPE_CHECKING:  # a type checker would take every misspelt name for one that is found here

    def __getattr__(name: str) -> Any:
        value: Any
        if name in _HOME:
            value = getattr(import_module(f".{_HOME[name]}", __name__), name)
        elif name == "__version__":
            value = _version()
        else:
            value = _module(name)
        globals()[name] = value
        return value


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})


sys.modules[__name__].__class__ = _Package
_old_names.register()

__all__ = [
    "NCC",
    "Multipass",
    "OgiveError",
    "PairRules",
    "Screening",
    "__version__",
    "align",
    "along",
    "append",
    "areas",
    "catalog",
    "cluster",
    "correct",
    "diagnose",
    "explain",
    "export",
    "filters",
    "flowline",
    "fuse",
    "invert",
    "itslive_cubes",
    "learn",
    "local_items",
    "make_pairs",
    "masks",
    "measure",
    "mosaic",
    "open_cube",
    "open_velocity",
    "overview",
    "query_pathrow",
    "regrid",
    "sample",
    "scene_cover",
    "scene_table",
    "search",
    "season",
    "status",
    "track",
    "try_tile",
    "update",
    "validate",
    "verify",
    "view",
    "why",
    "write",
]
