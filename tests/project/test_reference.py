"""docs/api.md says what the docstrings say, and its names can be typed as they stand. Needs PyTorch."""

import functools
import pkgutil
import re
import runpy
from typing import Any

import pytest

import ogive as og
from support import ROOT


@pytest.fixture(scope="module")
def script() -> dict[str, Any]:
    return runpy.run_path(str(ROOT / "docs" / "api.py"))


def test_the_page_is_up_to_date(script: dict[str, Any]) -> None:
    written = script["PAGE"].read_text(encoding="utf-8")
    assert written == script["format_page"](), "docs/api.md is out of date: run `make reference`"


def test_each_entry_stands_under_a_name_that_reaches_it(script: dict[str, Any]) -> None:
    paths = re.findall(r"^::: (\S+)$", script["ENTRIES"].read_text(encoding="utf-8"), re.MULTILINE)
    names = re.findall(r"^\* `([\w.]+)", script["format_page"](), re.MULTILINE)
    assert {"og.search", "og.track", "og.view.explore", "ogive.track.radar.without_melt"} <= set(names)
    for path, name in zip(paths, names, strict=True):
        first, *parts = name.split(".")
        typed = functools.reduce(getattr, parts, og) if first == "og" else pkgutil.resolve_name(name)
        assert typed is script["load"](path), name
