"""Exports of a package that are imported on first use (PEP 562), so that importing the package stays fast."""

import sys
from collections.abc import Mapping
from importlib import import_module
from typing import Any


class LazyExports:
    """The `__getattr__` and `__dir__` of a package.

    Assign `load` to `__getattr__` only `if not TYPE_CHECKING`: a type checker that sees it accepts every misspelt name.

    Parameters
    ----------
    package : str
        The package's `__name__`.
    exports : mapping
        Relative module name -> the names that it defines, separated by spaces.
    """

    def __init__(self, package: str, exports: Mapping[str, str]) -> None:
        self._package = package
        self._module_of = {name: module for module, names in exports.items() for name in names.split()}

    def __contains__(self, name: str) -> bool:
        return name in self._module_of

    def load(self, name: str) -> Any:
        """Import an exported name or a submodule, and store it in the package."""
        if name in self:
            value = getattr(import_module(self._module_of[name], self._package), name)
        else:
            value = self._import_submodule(name)
        vars(sys.modules[self._package])[name] = value
        return value

    def list_names(self) -> list[str]:
        """List the package's names, imported or not."""
        namespace = vars(sys.modules[self._package])
        return sorted({*namespace, *namespace["__all__"]})

    def _import_submodule(self, name: str) -> Any:
        try:
            if not name.startswith("__"):
                return import_module(f".{name}", self._package)
        except ModuleNotFoundError as error:
            if error.name != f"{self._package}.{name}":  # the submodule exists, but lacks a dependency
                raise
        raise AttributeError(f"module {self._package!r} has no attribute {name!r}")
