"""The import hook that applies the two tables. It loads no module before a program asks for it."""

import json
import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.abc import Loader, MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec
from pathlib import Path
from pkgutil import resolve_name
from types import CodeType, ModuleType
from typing import Any

MODULES: dict[str, str] = json.loads(Path(__file__).with_name("modules.json").read_bytes())
"""Old name of a module -> its new name."""
ATTRIBUTES: dict[str, dict[str, str]] = {}
"""Current name of a module -> old attribute -> new one; `install` fills it."""


def install() -> None:
    """Make the old names work, in the modules that are loaded and in all later ones."""
    for name, rows in json.loads(Path(__file__).with_name("attributes.json").read_bytes()).items():
        ATTRIBUTES.setdefault(_follow_moves(name), {}).update(rows)
    # In front: otherwise the files of a renamed folder would be found and loaded a second time.
    sys.meta_path.insert(0, _Finder())
    for name in ATTRIBUTES.keys() & sys.modules.keys():
        _add_old_attributes(sys.modules[name])


def _follow_moves(name: str) -> str:
    return _follow_moves(MODULES[name]) if name in MODULES else name


class _Finder(MetaPathFinder):
    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        """Return a spec for a module that one of the tables lists, and None for any other."""
        if name in MODULES:
            return _MovedSpec(name, _MovedLoader())
        if name not in ATTRIBUTES:
            return None
        # Not `path` itself: for a package, pytest passes the package's own folder.
        parent = sys.modules.get(name.rpartition(".")[0])
        spec = PathFinder.find_spec(name, getattr(parent, "__path__", path))
        if spec is not None and spec.origin is not None:
            spec.loader = _AttributeLoader(name, spec.origin)
        return spec


class _MovedSpec(ModuleSpec):
    @property
    def parent(self) -> str:
        """The package of the current module, in which `python -m` resolves its relative imports."""
        return _follow_moves(self.name).rpartition(".")[0]


class _MovedLoader(Loader):
    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Import the current module."""
        module = import_module(_follow_moves(spec.name))
        spec.loader_state = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        """Restore the module's own spec, which the import system has replaced by that of the old name."""
        spec = module.__spec__
        module.__spec__ = None if spec is None else spec.loader_state

    def get_code(self, name: str) -> CodeType:
        """Return the code of the current module, for `python -m ogive.precompile` and the like."""
        spec: Any = find_spec(_follow_moves(name))
        code: CodeType = spec.loader.get_code(spec.name)
        return code


class _AttributeLoader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        """Run a module as usual, then add its old attributes."""
        super().exec_module(module)
        _add_old_attributes(module)


def _add_old_attributes(module: ModuleType) -> None:
    """Give a module a `__getattr__` (PEP 562) for its old names, and its classes their old members."""
    rows, lazy_exports = ATTRIBUTES[module.__name__], vars(module).get("__getattr__")

    def find_attribute(name: str) -> Any:
        if new := rows.get(name):
            return resolve_name(new) if ":" in new else getattr(module, new)
        if lazy_exports is not None:
            return lazy_exports(name)
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")

    vars(module)["__getattr__"] = find_attribute
    for old, new in rows.items():
        class_name, _, member = old.rpartition(".")
        if class_name:
            setattr(getattr(module, class_name), member, _OldMember(new))
        elif new in vars(module):  # `from module import *` sees only the namespace and `__all__`
            vars(module)[old] = vars(module)[new]
            if new in getattr(module, "__all__", ()):
                module.__all__.append(old)


class _OldMember:
    """Descriptor that looks up the new name at each use, and so finds the version of a subclass, too."""

    def __init__(self, new: str) -> None:
        self._new = new

    def __get__(self, instance: Any, owner: type | None = None) -> Any:
        return getattr(owner if instance is None else instance, self._new)
