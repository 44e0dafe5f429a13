"""What lies in the folder of a run: its stores, its settings, its report."""

import json
from contextlib import suppress
from pathlib import Path
from typing import Any

from ..core._affine import apply_affine
from ..core._inputs.text import decode_text
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._inputs.urls import is_http, is_url
from ..core._storage import storage_of
from ..core._storage.paths import AnyPath, as_path
from ..errors import OgiveError, ParameterError
from ..products._levels import has_pyramid
from ..products.regional.layout import MOSAIC
from ..run._points import choose_points, find_fast_cell
from ..run._reporting import open_results
from ..run._steps.outlines import restore_outlines
from ..run._steps.sharing import restore_settings_files
from ..run.config import MAP, MATCHES, SERIES, VELOCITY, RunConfig, validate_config
from ..scenes._places.files import names_file
from ..store import open_velocity
from ..view.layers import Layer

_SETTINGS = "run.json"
_STORES = {"matches": MATCHES, "velocity": VELOCITY, "mean": MAP, "series": SERIES}
_FILE_SUFFIXES = (".nc", ".tif", ".tiff", ".csv", ".h5")
"""Suffixes of single files. A path with one is no output of a region, so a server is not asked for objects below it."""


def is_run(folder: Any) -> bool:
    """Test for the output of a run, in a folder or a bucket. A web server is not asked."""
    if not isinstance(folder, str | Path) or is_http(str(folder)) or Path(folder).suffix in (".zarr", *_FILE_SUFFIXES):
        return False
    return (as_path(folder) / _SETTINGS).is_file()


def find_mosaic(source: Any) -> tuple[str, str] | None:
    """Find the mosaic of a region and its output, from the path or URL of either; None for any other source.

    Raises
    ------
    ParameterError
        It is the output of a region that has no mosaic yet.
    """
    if not isinstance(source, str | Path) or str(source).rstrip("/").endswith(".icechunk"):
        return None
    # A path is made absolute, so that it has a parent; the query of a URL stays at its end.
    path, mark, query = str(source).partition("?") if is_url(source) else (storage_of(source).name, "", "")
    path = path.rstrip("/")
    if Path(path).suffix in _FILE_SUFFIXES:
        return None
    if has_pyramid(source):
        parent = path.rpartition("/")[0] if is_url(source) else Path(path).parent
        return f"{path}{mark}{query}", f"{parent}{mark}{query}"
    if path.endswith(".zarr"):
        return None
    if has_pyramid(mosaic := f"{path}/{MOSAIC}{mark}{query}"):
        return mosaic, f"{path}{mark}{query}"
    if _is_region(source):
        fix = "finish the region with ogive run; ogive status shows how far it is"
        raise ParameterError("source", rule=f"has no {MOSAIC} yet", value=path, fix=fix)
    return None


def _is_region(output: str | Path) -> bool:
    """Test whether the settings in an output name a region; `config_in` reports those that cannot be read."""
    with suppress(FileNotFoundError, ValueError, KeyError, TypeError):
        return bool(json.loads(storage_of(output).get(_SETTINGS))["region"]["outlines"])
    return False


def run_of(store: Any) -> AnyPath | None:
    """Return the folder of the run that made a store, if the store still lies in it."""
    if isinstance(store, str | Path) and Path(store).name in _STORES.values():
        return folder if is_run(folder := as_path(store).parent) else None
    return None


def stores_in(folder: AnyPath) -> dict[str, str]:
    """Return the stores of a run by name."""
    return {name: str(path) for name, store in _STORES.items() if (path := folder / store).exists()}


def config_in(folder: AnyPath) -> RunConfig:
    """Read the settings of a run, with the folder where it lies now.

    Raises
    ------
    ParameterError
        It is not the folder of a run, or the settings cannot be read.
    """
    if not is_run(folder):
        fix = "name the folder that the run wrote"
        raise ParameterError("results", rule=f"must be a folder with {_SETTINGS}", value=str(folder), fix=fix)
    path = folder / _SETTINGS
    with wrap_parse_errors(str(path), ParameterError):
        saved = json.loads(decode_text(path.read_bytes(), str(path)))
        return restore_settings_files(validate_config({**saved, "output": str(folder)}, str(path)))


def choose_first_point(store: Any, shown: Layer) -> tuple[float, float]:
    """Return x and y of the first point in the report of a store's run; without one, of a fast cell of the map."""
    folder = run_of(store)
    if folder is not None:
        with suppress(OgiveError):  # the run is unfinished or has no mean map, or its outlines have moved
            config, _, series = open_results(folder)
            points = choose_points(config, open_velocity(folder / MAP).compute(), series)
            return next(iter(points.values()))
    row, column = find_fast_cell(shown.values, shown.errors)
    return apply_affine(shown.geobox.affine, column + 0.5, row + 0.5)


def find_outlines(folder: AnyPath) -> str | None:
    """Return the outlines that a run names, or else those that it has taken from its area or an inventory."""
    config = config_in(folder)
    if named := outlines_of(config):
        return named
    return restore_outlines(config).stable.ice if config.stable.ice is None else None


def outlines_of(config: RunConfig) -> str | None:
    """Read the glacier outlines that a run names, if they are a file on this machine."""
    return next((path for path in (config.search.outlines, config.stable.ice) if names_file(path)), None)
