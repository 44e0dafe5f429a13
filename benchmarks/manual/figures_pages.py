"""The blocks of the pages that `figures.py` writes, and the format of their tables.

A block stands between `<!-- figures NAME: STAMP -->` and `<!-- /figures -->`. The stamp gives ogive's version, the date
and the processor. A block that begins a line is a table; others are sentences.
"""

import datetime
import re
import textwrap
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import pandas as pd

import ogive as og
from benchmarks import report
from support import ROOT

PAGES = (ROOT / "README.md", ROOT / "docs/accuracy.md", ROOT / "docs/flow.md")
_BLOCK = re.compile(r"<!-- figures (?P<name>[\w-]+): ogive (?P<version>[^,]+),[^>]*-->.*?<!-- /figures -->", re.DOTALL)
_MARKER = re.compile(r"<!--\s*/?figures")
_LINE_WIDTH = 120


class FiguresError(Exception):
    """The figures cannot be measured or written."""


class Block(NamedTuple):
    """A place for figures in a page, and the version of ogive that they are of."""

    name: str
    version: str


def list_blocks(pages: Iterable[Path]) -> list[Block]:
    """Return the blocks of some pages."""
    blocks = []
    for page in pages:
        text = page.read_text(encoding="utf-8")
        in_page = [Block(match["name"], match["version"]) for match in _BLOCK.finditer(text)]
        if len(_MARKER.findall(text)) != 2 * len(in_page):
            form = "<!-- figures NAME: ogive VERSION, DATE, PROCESSOR --> and end with <!-- /figures -->"
            raise FiguresError(f"{page.name} has a broken marker. A block must begin with {form}.")
        blocks += in_page
    return blocks


def make_stamp() -> str:
    """Return the version of ogive, today's date and this machine's processor."""
    processor = re.sub(r"\((R|TM)\)| Processor", "", report.machine()["processor"])
    return f"ogive {og.__version__}, {datetime.date.today()}, {processor}"


def write_blocks(pages: Iterable[Path], texts: Mapping[str, str], stamp: str) -> None:
    """Replace the blocks of these names, and leave the others as they are."""
    for name, text in texts.items():
        if re.search(r"\b(nan|inf)\b", text):
            raise FiguresError(f"The block {name!r} lacks a figure, so its part was not written:\n{text}")

    def fill(block: re.Match[str]) -> str:
        name = block["name"]
        if name not in texts:
            return block[0]
        if block.string[: block.start()].endswith("\n"):
            body = f"\n\n{texts[name]}\n\n"
        else:
            # Markdown would take a marker at the start of a line for the end of the sentence's paragraph.
            body = "".join(f"\n  {line}" for line in textwrap.wrap(texts[name], _LINE_WIDTH, break_on_hyphens=False))
        return f"<!-- figures {name}: {stamp} -->{body}<!-- /figures -->"

    for page in pages:
        unfinished = page.with_suffix(".partial")
        unfinished.write_text(_BLOCK.sub(fill, page.read_text(encoding="utf-8")), encoding="utf-8")
        unfinished.replace(page)


def format_table(rows: pd.DataFrame, columns: Mapping[str, str], n_labels: int = 1) -> str:
    """Return a Markdown table. `columns` gives each heading a template for its cells, such as `"{RMSE:.1f}"`.

    The first `n_labels` columns stand on the left. A cell is empty if one of its figures is missing.
    """
    lines = [f"| {' | '.join(columns)} |", "|" + "---|" * n_labels + "--:|" * (len(columns) - n_labels)]
    for row in rows.rename(columns=_to_field).to_dict("records"):
        lines.append(f"| {' | '.join(_format_cell(template, row) for template in columns.values())} |")
    return "\n".join(lines)


def _to_field(column: Any) -> str:
    """Drop the unit from a column's name: templates cannot hold brackets."""
    return str(column).partition(" [")[0]


def _format_cell(template: str, row: Mapping[Any, Any]) -> str:
    if any(pd.isna(row[field]) for field in re.findall(r"{([^:}]+)", template)):
        return ""
    cell = template.format_map(row)
    return re.sub(r"-(?=\d)", "−", cell).replace("%", " %")
