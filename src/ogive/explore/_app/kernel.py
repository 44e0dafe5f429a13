"""The kernel behind one page of `ogive explore`: it imports ogive first, and learns its connection afterwards.

So the first kernel can load on one core while the server starts on another.
"""

import gc
import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager

from ...core import registry


@contextmanager
def quick_imports() -> Iterator[None]:
    """Import without the work that nothing needs. It changes the whole process, so it is only for our own."""
    # jsonschema would spend two seconds on a grammar for the format "iri".
    sys.modules["rfc3987_syntax"] = None  # type: ignore[assignment]
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()
        gc.enable()


def start(step: str) -> "subprocess.Popen[bytes]":
    """Start a process that imports a step, and then waits for `connect`."""
    # -P: files in the user's folder must not hide modules. A session of its own: Jupyter signals the whole group.
    command = [sys.executable, "-P", "-m", "ogive.explore._app.kernel", step]
    return subprocess.Popen(command, stdin=subprocess.PIPE, start_new_session=True)


def connect(process: "subprocess.Popen[bytes]", connection_file: str, environment: dict[str, str]) -> None:
    """Turn a waiting process into a kernel, which ends when this process does."""
    assert process.stdin is not None
    with process.stdin:
        parent = {"JPY_PARENT_PID": str(os.getpid())} if os.name == "posix" else {}
        process.stdin.write(json.dumps([connection_file, environment | parent]).encode())


def _main(step: str) -> None:
    with quick_imports():
        registry.load("explorer", step)
        order = sys.stdin.read()
        if not order:  # the server has ended before a page was opened
            return
        connection_file, environment = json.loads(order)
        os.environ.update(environment)
        from ipykernel.kernelapp import IPKernelApp
    arguments = ["-f", connection_file, "--HistoryManager.enabled=False", "--IPKernelApp.ignore_cwd=True"]
    IPKernelApp.launch_instance(arguments)


if __name__ == "__main__":
    _main(sys.argv[1])
