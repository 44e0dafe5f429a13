"""What the README, the manual and the notebooks show is public: each name exists, and takes the keywords shown."""

import functools
import inspect
import json
import re
import subprocess
import sys
from importlib import import_module
from pathlib import Path

import cloudpickle
import pytest

import ogive as og
from support import ROOT

PAGES = [ROOT / "README.md", ROOT / "docs" / "api.txt", *sorted(ROOT.glob("docs/*.md"))]
PAGES += sorted(ROOT.glob("notebooks/*.ipynb"))
CALL = re.compile(r"(?<![\w./-])((?:og|ogive)(?:\.[A-Za-z_]\w*)+)(?:\(([^()]*))?")
"""A dotted name, and its arguments up to the next bracket."""


def read_text(page: Path) -> str:
    text = page.read_text(encoding="utf-8")
    if page.suffix == ".ipynb":
        return "\n".join("".join(cell["source"]) for cell in json.loads(text)["cells"])
    return text


def find(name: str):
    """Return what a reader gets: `og.` names as attributes, and `ogive.` names from their module."""
    first, *parts = name.split(".")
    if first == "og":
        assert parts[0] in og.__all__, f"{name} is not exported"
        return functools.reduce(getattr, parts, og)
    module, _, last = name.rpartition(".")
    return import_from(module, last)


def import_from(module: str, name: str):
    return getattr(__import__(module, fromlist=[name]), name)


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_the_names_and_keywords_of_a_page_exist(page: Path) -> None:
    text = read_text(page)
    for name, arguments in CALL.findall(text):
        thing = find(name)
        if keywords := re.findall(r"(?:^|,)\s*(\w+)=", arguments.rpartition(", /,")[2]):
            inspect.signature(thing).bind_partial(**dict.fromkeys(keywords))
    for module, names in re.findall(r"from (ogive[\w.]*) import (\w+(?:, \w+)*)", text):
        for name in names.split(", "):
            import_from(module, name)


def test_the_pages_show_names() -> None:
    names = {name for page in PAGES for name, _ in CALL.findall(read_text(page))}
    assert {"og.measure", "og.filters.outliers", "ogive.precompile", "ogive.limits"} <= names


def test_exported_modules_can_be_imported_under_their_names() -> None:
    modules = [name for name in og.__all__ if inspect.ismodule(getattr(og, name))]
    assert {"filters", "export", "masks"} <= set(modules)
    for name in modules:
        assert import_module(f"ogive.{name}") is getattr(og, name)


def test_the_package_goes_to_workers_by_its_name() -> None:
    assert cloudpickle.loads(cloudpickle.dumps(og)) is og


@pytest.mark.slow
def test_a_folder_hides_no_function() -> None:
    program = "import ogive.track.pairs, ogive.invert.annual, ogive as og; og.track.__code__, og.invert.__code__"
    subprocess.run([sys.executable, "-c", program], check=True)


@pytest.mark.slow
def test_the_limits_are_printed_as_a_table() -> None:
    assert subprocess.check_output([sys.executable, "-m", "ogive.limits"], encoding="utf-8") == f"{og.limits.table()}\n"
