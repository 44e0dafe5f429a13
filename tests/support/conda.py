"""Programs that no wheel holds, from conda-forge."""

import shutil
import subprocess
from pathlib import Path

from .errors import MissingError


def find_micromamba() -> str:
    """Return the path of micromamba."""
    if found := shutil.which("micromamba"):
        return found
    raise MissingError("micromamba", rule="is not installed", fix="install it, and put it on the PATH")


def install(folder: Path, *packages: str) -> Path:
    """Install packages into a new folder, and return the folder of their programs."""
    options = ["--quiet", "--yes", "--override-channels", "--channel", "conda-forge"]
    subprocess.run([find_micromamba(), "create", *options, "--prefix", folder, *packages], check=True, timeout=900)
    return folder / "bin"
