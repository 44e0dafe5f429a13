"""The console, and the arguments that several commands take."""

import sys
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer
from rich.console import Console

if TYPE_CHECKING:
    import pandas as pd

aside = partial(typer.echo, err=True)
"""Print a line to standard error, apart from the results."""
# Tables need some width where there is no terminal to ask. Brackets and colons in a name are plain text.
console = Console(width=None if sys.stdout.isatty() else 120, markup=False, emoji=False)
Json = Annotated[bool, typer.Option("--json", help="Print JSON for machines, nothing else on standard output.")]
RunFile = Annotated[Path, typer.Argument(help="The run file, from `ogive init`.")]
StorePath = Annotated[str, typer.Argument(help="A velocity or series store: path or URL.")]


def show_table(terminal: Console, title: str, frame: "pd.DataFrame", as_json: bool) -> None:
    """Print a table for people, or as JSON."""
    if as_json:
        typer.echo(frame.to_json(orient="records", date_format="iso"))
        return
    from ..run.terminal import show

    show(terminal, title, frame)
