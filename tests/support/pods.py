"""Workers as in pods of a hub: another, empty home, no common folder for temporary files, nothing compiled.

with pods(folder) as client:
    items = scenes(HOME)             # the notebook's home, which no worker sees
    write(lazy, client=client, path=folder / "shared" / "v.zarr")

No file system is mounted for that, so it works for every user: below `/proc/self/cwd` each process finds the folder in
which it was started. Linux only.
"""

import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, chdir, contextmanager
from pathlib import Path
from typing import Any
from unittest import mock

HOME = Path("/proc/self/cwd/home")
"""To each process the home of its own machine."""
_TEMPORARY = Path("/proc/self/cwd/tmp")


@contextmanager
def pods(folder: Path, *, count: int = 1, compiled: bool = True) -> Iterator[Any]:
    """A client whose workers share `folder / "shared"` with this process, and no other folder that users write to.

    Parameters
    ----------
    folder : Path
        Empty.
    count : int
        Workers, each a process with one thread.
    compiled : bool
        The functions of this package are compiled already, as in an image; else each worker has an empty cache.

    Yields
    ------
    distributed.Client
        As somebody else opened it: `ogive.cluster.connect` has no part in it.
    """
    from distributed import Client, LocalCluster

    (folder / "shared").mkdir()
    with ExitStack() as stack:
        stack.enter_context(chdir(_machine(folder / "notebook")))
        stack.enter_context(mock.patch.dict(os.environ, HOME=str(HOME), TMPDIR=str(_TEMPORARY)))
        stack.enter_context(mock.patch.object(tempfile, "tempdir", str(_TEMPORARY)))
        scheduler = {"n_workers": 0, "host": "127.0.0.1", "dashboard_address": "127.0.0.1:0", "silence_logs": 50}
        cluster = stack.enter_context(LocalCluster(**scheduler))  # type: ignore[no-untyped-call]
        for number in range(count):
            stack.enter_context(worker(_machine(folder / f"pod {number}"), cluster.scheduler_address, compiled))
        client = stack.enter_context(Client(cluster))  # type: ignore[no-untyped-call]
        if count:
            client.wait_for_workers(count, timeout=120)
        yield client


def _machine(folder: Path) -> Path:
    """The disk of a machine of its own."""
    for below in ("home", "tmp"):
        (folder / below).mkdir(parents=True)
    return folder


@contextmanager
def worker(machine: Path, scheduler: str, compiled: bool = True) -> Iterator[None]:
    """A worker that was started in a folder, and so sees what lies there as its own disk."""
    command = ["worker", scheduler, "--nthreads", "1", "--no-nanny", "--no-dashboard", "--host", "127.0.0.1"]
    # At another level of optimisation the code beside the sources does not fit.
    environment = os.environ | ({} if compiled else {"NUMBA_CACHE_DIR": str(HOME / "compiled"), "NUMBA_OPT": "2"})
    with (machine / "log").open("wb") as log:
        process = subprocess.Popen(
            [sys.executable, "-m", "dask", *command, "--local-directory", str(_TEMPORARY)],
            cwd=machine,
            env=environment,
            stdout=log,
            stderr=subprocess.STDOUT,
        )
    try:
        yield
    finally:
        process.kill()
        process.wait()
