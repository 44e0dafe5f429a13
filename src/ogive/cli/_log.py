"""The log of a command: warnings and progress as plain lines, and everything with `--verbose`."""

import logging
import sys
from typing import Annotated

import typer

from ..core._runtime.progress import IS_PROGRESS


class TerminalLog(logging.Handler):
    """Handler that writes to standard error, in the style of a command's steps."""

    is_verbose = False

    def emit(self, record: logging.LogRecord) -> None:
        """Write a warning or a line of progress; other lines only if verbose."""
        is_warning = record.levelno >= logging.WARNING
        if is_warning or self.is_verbose or IS_PROGRESS.keys() <= vars(record).keys():
            sys.stderr.write(f"{'Warning:' if is_warning else '':7} {self.format(record)}\n")


LOG = TerminalLog()


def show_log() -> None:
    """Send the log of this process to the terminal."""
    logging.basicConfig(level=logging.WARNING, format="%(message)s", handlers=[LOG])
    logging.getLogger("ogive").setLevel(logging.INFO)


def _set_verbose(ctx: typer.Context, is_set: bool) -> bool:
    """Take the option from before the name of the command, or from after it."""
    LOG.is_verbose = is_set or (ctx.parent is not None and LOG.is_verbose)
    return LOG.is_verbose


Verbose = Annotated[
    bool, typer.Option("--verbose", "-v", callback=_set_verbose, help="Also print the log, all notes, and tables.")
]
