"""What lies in the folder of a run: its stores, its settings, its report."""

import json
from pathlib import Path
from typing import Any

from ..core._inputs.text import decode_text
from ..core._inputs.untrusted import wrap_parse_errors
from ..errors import ParameterError
from ..run import MATCHES, SERIES, VELOCITY
from ..run.config import RunConfig, checked

_SETTINGS = "run.json"


def is_run(folder: Any) -> bool:
    """Whether this is the folder of a run, on this machine."""
    return isinstance(folder, str | Path) and (Path(folder) / _SETTINGS).is_file()


def run_of(store: Any) -> Path | None:
    """The folder of the run that made a store, if the store still lies in it."""
    if isinstance(store, str | Path) and Path(store).name in (MATCHES, VELOCITY, SERIES):
        return Path(store).parent if is_run(Path(store).parent) else None
    return None


def stores_in(folder: Path) -> dict[str, str]:
    """The stores of a run by name."""
    return {path.stem: str(path) for name in (MATCHES, VELOCITY, SERIES) if (path := folder / name).exists()}


def config_in(folder: Path) -> RunConfig:
    """The settings of a run, with the folder where it lies now.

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
        return checked({**json.loads(decode_text(path.read_bytes(), str(path))), "output": str(folder)}, str(path))


def outlines_of(config: RunConfig) -> str | None:
    """The glacier outlines that a run names, if they are a file on this machine."""
    return next((path for path in (config.search.outlines, config.stable.ice) if path and Path(path).is_file()), None)
