"""What a command prints of a run: its answer, then its files, and with `--verbose` its notes and tables."""

import shutil
import sys
import textwrap
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import typer

from ._shell import console, show_table

_PATHS = ("Report", "Mosaic", "Table", "Catalog", "Map")
"""Rows that are never broken, so that they can be copied."""
_MIN_INDENT = len("Beside it:  ")
"""It aligns the answer of a run with the rows that are printed later."""


@contextmanager
def show_answer_early(as_json: bool) -> Iterator[dict[str, str]]:
    """Print the answer of a run in this context before its figures are drawn; yield a dict that gets those rows."""
    from ..run._display import send_answer_to

    shown: dict[str, str] = {}

    def show(rows: Mapping[str, str]) -> None:
        if not as_json:
            show_rows(rows)
            shown.update(rows)

    with send_answer_to(show):
        yield shown


def show_result(
    result: Any, as_json: bool, verbose: bool, *, advice: str = "", shown: Mapping[str, str] | None = None
) -> None:
    """Print the result of a run or a region, less the rows that were shown; exit with 1 if a unit is missing."""
    is_region = hasattr(result, "units")
    if as_json:
        typer.echo(result.to_json())
    else:
        rows = result.list_rows() | ({"Next": advice} if advice else {})
        show_rows({topic: text for topic, text in rows.items() if (shown or {}).get(topic) != text})
        if verbose and not is_region:
            _show_details(result)
    if is_region and result.failed:
        raise typer.Exit(1)


def show_rows(rows: Mapping[str, str]) -> None:
    """Print rows with their texts aligned. In a terminal, long texts continue below their own start."""
    from ..run._display import format_rows

    width = shutil.get_terminal_size().columns
    indent = " " * max(max(map(len, rows), default=0) + 3, _MIN_INDENT)
    lines = []
    for topic, text in rows.items():
        line = format_rows({topic: text}, len(indent))
        if sys.stdout.isatty() and topic not in _PATHS:
            line = textwrap.fill(line, width, subsequent_indent=indent, break_long_words=False, break_on_hyphens=False)
        lines.append(f"{line}\n")
    # At once: a reader such as `head` may leave before the report is written. `echo` would write into the progress bar.
    print("".join(lines), end="", flush=True)  # noqa: T201


def show_coverage(series: str | Path) -> None:
    """Say where a series has values, and what keeps the other cells from it: a store may be whole and yet hold none."""
    from .. import store
    from ..validate._why import coverage

    for line in coverage(store.open_velocity(series)):
        console.print(line, markup=False, highlight=False)


def _show_details(result: Any) -> None:
    from ..run._html.text import readable

    typer.echo()
    show_rows({topic: text for topic, text in result.notes.items() if result.summary.get(topic) != text})
    for name in ("Pairs against truth", "Series against truth", "Stable ground", "Flags"):
        if name in result.tables:
            show_table(console, name, readable(name, result.tables[name]), False)
    if result.series is not None:
        show_coverage(result.series)
