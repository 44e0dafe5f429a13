"""A type checker finds every name of ogive that the README, the manual and the notebooks use.

Names are imported lazily, and moved modules keep their old names through an import hook. Type checkers see neither.
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator

import pytest

from support import ROOT

IMPORT = re.compile(r"\bfrom (ogive[\w.]*) import (\([^)]*\)|\w+(?: as \w+)?(?:, \w+(?: as \w+)?)*)")
MODULE_IMPORT = re.compile(r"\bimport (ogive[\w.]*\w)")
DOTTED_PATH = re.compile(r"(?<![\w./-])(og|ogive)((?:\.[A-Za-z_]\w*)+)")
RUN_AS_MODULE = re.compile(r"(?:-m|%load_ext) ogive[\w.]*")
MISSPELT = ["og.serach", "og.view.sped_map"]


def read_documents() -> Iterator[str]:
    for path in (ROOT / "README.md", *ROOT.glob("docs/*.md"), *ROOT.glob("docs/*.py")):
        yield path.read_text(encoding="utf-8")
    for path in ROOT.glob("notebooks/*.ipynb"):
        yield from ("".join(cell["source"]) for cell in json.loads(path.read_text(encoding="utf-8"))["cells"])


def list_statements(text: str) -> Iterator[str]:
    """Yield a statement for each import and each dotted path, in code or in prose."""
    for module, names in IMPORT.findall(text):
        for name in re.findall(r"(\w+)(?: as \w+)?", names):
            yield f"from {module} import {name}"
    yield from (f"import {module}" for module in MODULE_IMPORT.findall(text))
    for pattern in (IMPORT, MODULE_IMPORT, RUN_AS_MODULE):
        text = pattern.sub("", text)
    for package, path in DOTTED_PATH.findall(text):
        yield f"og{path}" if package == "og" else import_full_name(f"ogive{path}")


def is_module(parts: list[str]) -> bool:
    path = ROOT.joinpath("src", *parts)
    return (path / "__init__.py").is_file() or path.with_suffix(".py").is_file()


def import_full_name(name: str) -> str:
    """Return a statement that imports the longest module in a dotted name, and accesses the rest."""
    module, attributes = name.split("."), []
    while not is_module(module):
        attributes.insert(0, module.pop())
    if not attributes:
        return f"import {name}"
    return f"from {'.'.join(module)} import {attributes[0]}; {'.'.join(attributes)}"


@pytest.mark.long
def test_mypy_finds_every_documented_name(tmp_path) -> None:
    statements = sorted({statement for text in read_documents() for statement in list_statements(text)})
    assert len(statements) > 100
    assert {"og.search", "og.view.speed_map"} <= set(statements)
    statements += ["og.flags.RIM", "og.options.using", "og.provenance.correction", *MISSPELT]
    # One function for each statement, so that equal names of two modules do not collide.
    lines = ["import ogive as og", *(f"def use_{k}() -> None: {line}" for k, line in enumerate(statements))]
    (tmp_path / "program.py").write_text("\n".join(lines), encoding="utf-8")
    # Without the dependencies, whose types take minutes to read; errors inside ogive are left to `make check`.
    options = ["--config-file=", "--strict", "--no-site-packages", "--follow-imports=silent", "--cache-dir", os.devnull]
    mypy = subprocess.run(
        [sys.executable, "-m", "mypy", *options, "program.py"],
        cwd=tmp_path,
        env=os.environ | {"MYPYPATH": str(ROOT / "src")},
        capture_output=True,
        text=True,
        check=False,
    )
    errors = re.findall(r"^program\.py:(\d+): error: (.*)", mypy.stdout, re.MULTILINE)
    unresolved = {statements[int(number) - 2]: message for number, message in errors}
    assert list(unresolved) == MISSPELT, "\n".join([*map(str, unresolved.items()), mypy.stderr])
