"""`ogive explore`: the explorer as a page of its own, for those who write no Python. Voila makes the page."""

import json
import subprocess
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from ..core._runtime.extras import assert_installed

UNFIT = ("@jupyter-notebook/lab-extension", "@jupyterhub/jupyter-server-proxy", "dask-labextension")
"""Extensions of JupyterLab that Voila would load, if they are installed, and cannot."""
SETTINGS = (*(f"--VoilaConfiguration.extension_denylist={name}" for name in UNFIT), "--VoilaExecutor.iopub_timeout=300")
"""Voila's settings. By default it waits 4 s for a cell's output, and on a busy machine the page stays white."""


@contextmanager
def application(
    options: Mapping[str, Any], *, port: int | None = None, browser: bool = True, folder: str | Path = "."
) -> Iterator["subprocess.Popen[bytes]"]:
    """Serve the explorer on 127.0.0.1 until the context is left, or this process ends.

    The address, which the server prints, carries a token: other users of the machine cannot open it. Everyone who has
    it acts with the rights of the user who started the server.

    Parameters
    ----------
    options : mapping
        The options of `view.explore`: numbers, texts, or mappings of them. None: its default.
    port : int, optional
        Default: Voila's 8866, or the next one that is free.
    browser : bool
        Open it in the browser.
    folder : path
        Where the session works: relative paths start here.

    Yields
    ------
    subprocess.Popen
        The server; it ends by itself only if it cannot start.

    Raises
    ------
    OgiveError
        Voila, or what the explorer needs, is not installed.
    """
    assert_installed("ogive explore", "voila", "ipykernel", "ipyleaflet", extra="notebook")
    arguments = ", ".join(f"{name}={value!r}" for name, value in options.items() if value is not None)
    step = "where" if options.get("source") is None else "look"
    command = [
        sys.executable,
        "-P",
        "-m",
        "ogive.explore._app.server",
        "--Voila.ip=127.0.0.1",
        "--Voila.auto_token=True",
    ]
    command += [*SETTINGS, "--VoilaConfiguration.show_tracebacks=True", "--VoilaExecutor.startup_timeout=300"]
    command += [] if browser else ["--no-browser"]
    command += [] if port is None else [f"--port={port}"]
    # A wrong option is then one line on the page.
    cell = f"get_ipython().InteractiveTB.set_mode('Minimal')\nimport ogive\nogive.view.explore({arguments})"
    # The server ends when its input closes, so also when this process is killed.
    with subprocess.Popen(command, stdin=subprocess.PIPE, cwd=folder) as server:
        assert server.stdin is not None
        server.stdin.write(json.dumps([step, cell]).encode() + b"\n")
        server.stdin.flush()
        try:
            yield server
        finally:
            server.terminate()
