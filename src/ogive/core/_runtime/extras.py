"""Optional dependencies: checked where they are needed, with the command that installs them."""

import re
import sys
from importlib import metadata
from importlib.util import find_spec
from pathlib import Path

from ...errors import OgiveError


def assert_installed(what: str, *packages: str, extra: str, error: type[OgiveError] = OgiveError) -> None:
    """Raise if a feature needs packages that are not installed.

    Parameters
    ----------
    what : str
        The feature, as the error names it.
    *packages : str
    extra : str
        The extra of ogive that installs them.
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
    missing = [name for name in packages if find_spec(name) is None]
    if missing:
        raise error(what, rule=f"needs {', '.join(missing)}, of the extra ogive[{extra}]", fix=install_command(extra))


def install_command(extra: str) -> str:
    """Return the command that installs the packages of an extra for the running Python, from any folder.

    It lists the packages rather than `ogive[extra]`: ogive is not on PyPI, and its checkout may be gone.
    """
    # Double quotes, which Windows shells accept too.
    python = sys.executable if re.fullmatch(r"[\w./\\:-]+", sys.executable) else f'"{sys.executable}"'
    # Environments that uv makes have no pip.
    installer = f"{python} -m pip install" if find_spec("pip") else f"uv pip install --python {python}"
    return " ".join([installer, *(f'"{requirement}"' for requirement in _list_requirements(extra))])


def _list_requirements(extra: str) -> list[str]:
    """List the requirements of an extra; for a source tree that was never installed, name the tree itself."""
    try:
        lines = metadata.requires("ogive") or []
    except metadata.PackageNotFoundError:
        lines = []
    matches = (re.fullmatch(rf"(.+?)(?:;| and) extra == '{extra}'", line.replace('"', "'")) for line in lines)
    return [match[1] for match in matches if match] or [f"{Path(__file__).parents[4]}[{extra}]"]
