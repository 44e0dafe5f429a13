"""Most benchmarks run in no test, so a name that has moved would fail only when someone needs their figures."""

import ast
import symtable
from pathlib import Path

import pytest

from support import ROOT


def list_globals(path: Path) -> set[str]:
    """Return the names that a module defines or imports, without running it."""
    symbols = symtable.symtable(path.read_text(encoding="utf-8"), str(path), "exec").get_symbols()
    return {symbol.get_name() for symbol in symbols if symbol.is_assigned() or symbol.is_imported()}


def list_borrowed_names(path: Path) -> list[tuple[Path, str]]:
    """Return each name that a file takes from a benchmark module, with the file of that module."""
    nodes = list(ast.walk(ast.parse(path.read_text(encoding="utf-8"))))
    imports = [node for node in nodes if isinstance(node, ast.ImportFrom) and str(node.module).startswith("benchmarks")]
    modules = {}
    borrowed = []
    for statement in imports:
        source = ROOT.joinpath(*statement.module.split("."))
        for alias in statement.names:
            if source.is_dir():
                modules[alias.asname or alias.name] = source / f"{alias.name}.py"
            else:
                borrowed.append((source.with_suffix(".py"), alias.name))
    for node in nodes:
        if isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name) and node.value.id in modules:
            borrowed.append((modules[node.value.id], node.attr))
    return borrowed


@pytest.mark.slow
def test_benchmarks_take_only_names_that_exist_from_each_other() -> None:
    borrowed = {entry for path in (ROOT / "benchmarks").rglob("*.py") for entry in list_borrowed_names(path)}
    defined = {path: list_globals(path) for path, _ in borrowed}
    assert len(borrowed) > 100
    assert [(path.name, name) for path, name in borrowed if name not in defined[path]] == []
