"""The process that `application` starts: the first kernel, a notebook of one cell, then Voila."""

import json
import sys
import tempfile
from pathlib import Path

from . import kernel as _kernel


def _notebook(source: str) -> str:
    cell: dict[str, object] = {"cell_type": "code", "id": "explore", "source": source, "execution_count": None}
    kernel = {"name": "python3", "display_name": "Python 3", "language": "python"}
    cell |= {"metadata": {}, "outputs": []}
    metadata = {"kernelspec": kernel, "title": "ogive"}
    return json.dumps({"nbformat": 4, "nbformat_minor": 5, "metadata": metadata, "cells": [cell]})


def _main() -> None:
    # Not as arguments, which other users can read: the address of an archive may hold a password.
    step, source = json.loads(sys.stdin.readline())
    waiting = [_kernel.start(step)]
    try:
        with _kernel.quick_imports():
            from .voila import serve
        with tempfile.TemporaryDirectory(prefix="ogive-explore-") as folder:
            notebook = Path(folder) / "ogive.ipynb"
            notebook.write_text(_notebook(source), encoding="utf-8")
            serve([str(notebook), *sys.argv[1:]], lambda: waiting.pop() if waiting else _kernel.start(step))
    finally:
        for process in waiting:
            process.kill()
            process.wait()


if __name__ == "__main__":
    _main()
