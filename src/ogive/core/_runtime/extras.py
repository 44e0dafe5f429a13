"""Packages that a plain installation lacks: asked for where they are needed, with the line that installs them."""

import re
import sys
from importlib import metadata
from importlib.util import find_spec
from pathlib import Path

from ...errors import OgiveError


def assert_installed(what: str, *packages: str, extra: str, error: type[OgiveError] = OgiveError) -> None:
    """Refuse what needs packages that are not there.

    Parameters
    ----------
    what : str
        What needs them.
    *packages : str
    extra : str
        Which of ogive's extras brings them.
    error : type, optional

    Raises
    ------
    OgiveError
        Names all that are missing.

    Examples
    --------
    >>> assert_installed("a table", "numpy", "no_such_package", extra="search")
    Traceback (most recent call last):
        ...
    ogive.errors.OgiveError: a table: needs no_such_package, of the extra ogive[search]. Fix: ...pip install ...
    """
    absent = [name for name in packages if find_spec(name) is None]
    if absent:
        raise error(what, rule=f"needs {', '.join(absent)}, of the extra ogive[{extra}]", fix=install_command(extra))


def install_command(extra: str) -> str:
    """The command that installs the packages of an extra for the running Python, from any folder.

    It does not name ogive: that is not on PyPI, and the checkout that it came from may be gone.
    """
    # Double quotes, which the shells of Windows understand too.
    python = sys.executable if re.fullmatch(r"[\w./\\:-]+", sys.executable) else f'"{sys.executable}"'
    # Environments that uv makes have no pip.
    installer = f"{python} -m pip install" if find_spec("pip") else f"uv pip install --python {python}"
    return " ".join([installer, *(f'"{requirement}"' for requirement in _requirements(extra))])


def _requirements(extra: str) -> list[str]:
    """What the installed package lists for an extra; of a source tree that was never installed, the tree itself."""
    try:
        lines = metadata.requires("ogive") or []
    except metadata.PackageNotFoundError:
        lines = []
    matches = (re.fullmatch(rf"(.+?)(?:;| and) extra == '{extra}'", line.replace('"', "'")) for line in lines)
    return [match[1] for match in matches if match] or [f"{Path(__file__).parents[4]}[{extra}]"]
