"""Exports of a package that are imported on first use (PEP 562), so that importing the package stays fast."""

import sys
from collections.abc import Mapping
from functools import partial
from importlib import import_module
from inspect import isfunction
from types import ModuleType
from typing import Any

from .garbage import collect_less


def list_public(module: ModuleType) -> list[str]:
    """List what tab completion offers: `__all__`, or else the module's own functions and classes, and constants."""
    namespace = vars(module)
    special = {name for name in namespace if name.startswith("__")}
    if "__all__" in namespace:
        return sorted({*special, *namespace["__all__"], *namespace.get("_ALSO_PUBLIC", ())})
    return sorted({*special, *(name for name, value in namespace.items() if _is_offered(name, value, module))})


def _is_offered(name: str, value: Any, module: ModuleType) -> bool:
    if name.startswith("_") or name == "TYPE_CHECKING":
        return False
    if name.isupper() or not (isfunction(value) or isinstance(value, type)):
        return name.isupper()
    if not value.__module__.startswith("ogive"):
        return False
    if isinstance(value, type):
        return not issubclass(value, Exception) or value.__module__ == module.__name__
    # Public functions are decorated, also those that another file defines.
    return hasattr(value, "__wrapped__") or value.__code__.co_filename == module.__file__


def tidy_completion(module: ModuleType) -> ModuleType:
    """Make tab completion of a module leave out what it only imports."""
    vars(module).setdefault("__dir__", partial(list_public, module))
    return module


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

    @collect_less()
    def load(self, name: str) -> Any:
        """Import an exported name or a submodule, and store it in the package."""
        if name in self:
            value = getattr(import_module(self._module_of[name], self._package), name)
        else:
            value = tidy_completion(self._import_submodule(name))
        vars(sys.modules[self._package])[name] = value
        return value

    def list_names(self) -> list[str]:
        """List the package's public names, imported or not."""
        return list_public(sys.modules[self._package])

    def _import_submodule(self, name: str) -> Any:
        try:
            if not name.startswith("__"):
                return import_module(f".{name}", self._package)
        except ModuleNotFoundError as error:
            if error.name != f"{self._package}.{name}":  # the submodule exists, but lacks a dependency
                raise
        raise AttributeError(f"module {self._package!r} has no attribute {name!r}")
