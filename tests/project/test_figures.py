"""`make figures`: the pages hold figures of this version, and the command never leaves an old one looking new."""

import re
import shutil
from contextlib import nullcontext

import numpy as np
import pandas as pd
import pytest
from benchmarks.manual import figures

import ogive as og
from support import ROOT

RELEASE = re.findall(r"^## (\d.*)", (ROOT / "CHANGELOG.md").read_text(encoding="utf-8"), re.MULTILINE)[0]


@pytest.fixture
def pages(tmp_path, monkeypatch):
    """Copies of the pages with figures of another version, and empty folders of data."""
    copies = [tmp_path / page.name for page in figures.PAGES]
    for page, copy in zip(figures.PAGES, copies, strict=True):
        copy.write_text(read(page).replace(f"ogive {RELEASE},", "ogive 0.0.1,"), encoding="utf-8")
    for folder in {folder for part in figures.PARTS.values() for folder in part.data}:
        (tmp_path / "data" / folder).mkdir(parents=True)
    monkeypatch.setattr(figures, "DATA", tmp_path / "data")
    monkeypatch.setattr(figures, "runs_folder", lambda keep: nullcontext(tmp_path))
    return copies


def read(*pages):
    return "".join(page.read_text(encoding="utf-8") for page in pages)


def fake_speed(monkeypatch, sentence):
    texts = {"speed": "| a new table |", "readme-speed": sentence, "stamp": "A new stamp."}
    part = figures.PARTS["speed"]._replace(measure=lambda folder: texts, needs_autorift=False)
    monkeypatch.setitem(figures.PARTS, "speed", part)


def test_every_marker_has_a_part_and_every_part_its_markers():
    figures.check_markers(figures.PAGES)
    assert len(figures.list_blocks(figures.PAGES)) > len(figures.PARTS)


def test_the_figures_are_of_the_last_release(monkeypatch):
    """They are measured for each release, and in between only for a new method."""
    not_of_today = figures.list_stale_parts(figures.PAGES)
    monkeypatch.setattr(og, "__version__", RELEASE)
    stale = [part for part in figures.list_stale_parts(figures.PAGES) if part in not_of_today]
    assert not stale, f"run: make figures PARTS='{' '.join(stale)}'"


def test_one_part_rewrites_its_blocks_alone(pages, monkeypatch):
    before = read(*pages)
    monkeypatch.setattr(og, "__version__", "99.0.0")
    fake_speed(monkeypatch, "A new sentence.")
    figures.measure_parts(["speed"], pages, None)
    assert figures.list_stale_parts(pages) == [name for name in figures.PARTS if name != "speed"]
    assert "A new sentence.<!-- /figures -->" in read(pages[0])
    assert f"{figures.make_stamp()} -->\n\n| a new table |\n\n<!-- /figures -->" in read(pages[1])
    own_blocks = re.compile(r"<!-- figures (speed|readme-speed|stamp):.*?/figures -->", re.DOTALL)
    assert own_blocks.sub("", read(*pages)) == own_blocks.sub("", before)


@pytest.mark.parametrize(
    ("marker", "message"),
    [
        ("<!-- figures orphan: ogive 0.0.1, x --><!-- /figures -->", "No part fills the block 'orphan'"),
        ("<!-- figures gnss: ogive 0.0.1, x --><!-- /figures -->", "not 2 times"),
        ("<!-- figures gnss: ogive 0.0.1, x -->", "broken marker"),
    ],
)
def test_a_wrong_marker_is_named(pages, marker, message):
    pages[0].write_text(marker + read(pages[0]), encoding="utf-8")
    with pytest.raises(figures.FiguresError, match=message):
        figures.check_markers(pages)


@pytest.mark.parametrize("lack", ["AUTORIFT_PYTHON", "swiss_s2_rhone", "lacks a figure"])
def test_nothing_is_written_without_autorift_or_data_or_a_figure(pages, monkeypatch, lack):
    before = read(*pages)
    monkeypatch.delenv("AUTORIFT_PYTHON", raising=False)
    fake_speed(monkeypatch, "It is nan m/yr off." if lack == "lacks a figure" else "A new sentence.")
    if lack == "swiss_s2_rhone":
        shutil.rmtree(figures.DATA / "imagery/swiss_s2_rhone")
    with pytest.raises(figures.FiguresError, match=lack):
        figures.measure_parts(["speed"] if lack == "lacks a figure" else ["speed", "stakes"], pages, None)
    assert read(*pages) == before


def test_a_table_leaves_missing_figures_empty():
    rows = pd.DataFrame({"map": ["a", "b"], "bias": [-1.26, 2.0], "inside [%]": [93.3, np.nan]})
    table = figures.parts.format_table(rows, {"Map": "{map}", "Bias": "{bias:+.1f}", "Inside": "{inside:.0f}"})
    assert table.splitlines() == ["| Map | Bias | Inside |", "|---|--:|--:|", "| a | −1.3 | 93 |", "| b | +2.0 |  |"]
