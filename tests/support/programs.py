"""Programs in processes of their own that begin with everything imported, which takes an interpreter seconds.

A process that has loaded all of it, and has no thread, makes a copy of itself for each.
"""

import os
import shutil
import signal
import sys
import tempfile
import time
import types
import warnings
import weakref
from multiprocessing import forkserver, get_all_start_methods, get_context
from pathlib import Path
from typing import Any

from . import ROOT

START = "forkserver" if "forkserver" in get_all_start_methods() else "spawn"
"""How processes begin; Windows cannot copy one."""
_SERVER: Any = get_context(START)
if START == "forkserver":
    _SERVER.set_forkserver_preload(["support.loaded"])


def prepare() -> None:
    """Begin to load, beside what runs here; the workers of clusters are copies of the same process."""
    if START == "forkserver":
        forkserver.ensure_running()


class Program:
    """What `python -W ignore -c TEXT ARGUMENTS` would do; it can be killed.

    Parameters
    ----------
    text : str
    arguments : Any
        Texts in `sys.argv[1:]`.
    folder : Path, optional
        Where it runs; default: here.
    """

    def __init__(self, text: str, *arguments: Any, folder: Path | None = None) -> None:
        self._said = Path(tempfile.mkdtemp(prefix="ogive-program-"))
        weakref.finalize(self, shutil.rmtree, self._said, ignore_errors=True)
        job = (text, [str(each) for each in arguments], dict(os.environ), str(folder or Path.cwd()), str(self._said))
        self._process = _SERVER.Process(target=_run, args=job)
        self._process.start()

    @property
    def returncode(self) -> int | None:
        """As of `subprocess`: None while it runs, the negative signal where one ended it."""
        code: int | None = self._process.exitcode
        return code

    @property
    def stdout(self) -> str:
        """What it has said until now."""
        return (self._said / "1").read_text() if (self._said / "1").exists() else ""

    @property
    def stderr(self) -> str:
        """What it has complained of until now."""
        return (self._said / "2").read_text() if (self._said / "2").exists() else ""

    def wait_for(self, line: str) -> None:
        """Return when it has said a line.

        Raises
        ------
        RuntimeError
            It ended before.
        """
        while line not in self.stdout.splitlines():
            if self.returncode is not None:
                raise RuntimeError(f"the program ended with {self.returncode}: {self.stderr}")
            time.sleep(0.02)

    def kill(self) -> None:
        """End it by force."""
        self._process.kill()
        self._process.join()

    def wait(self, timeout: float = 540.0) -> int | None:
        """Its exit status; None where it still runs."""
        self._process.join(timeout)
        return self.returncode


def run(text: str, *arguments: Any, folder: Path | None = None, timeout: float = 540.0) -> str:
    """What a program says.

    Raises
    ------
    RuntimeError
        It failed; carries what it complained of.

    Examples
    --------
    >>> run("import sys; print(sys.argv[1:])", 3, 4)
    "['3', '4']\\n"
    """
    program = Program(text, *arguments, folder=folder)
    if (status := program.wait(timeout)) != 0:
        program.kill()
        outcome = f"timed out after {timeout:g} s" if status is None else f"ended with {status}"
        raise RuntimeError(f"the program {outcome}: {program.stderr}")
    return program.stdout


def script(path: Path, *arguments: Any, folder: Path | None = None, timeout: float = 540.0) -> str:
    """As `run`, of a file."""
    text = f"import runpy, sys; sys.path.insert(0, {str(path.parent)!r})\n"
    text += f"runpy.run_path({str(path)!r}, run_name='__main__')"
    return run(text, *arguments, folder=folder, timeout=timeout)


def benchmark(name: str) -> str:
    """Return the text of a program that runs a module of `benchmarks`, such as "matching.tracking"."""
    text = f"import runpy, sys; sys.path.insert(0, {str(ROOT)!r})\n"
    return text + f"runpy.run_module('benchmarks.{name}', run_name='__main__')"


def _run(text: str, arguments: list[str], environment: dict[str, str], folder: str, said: str) -> None:
    os.environ.clear()
    os.environ.update(environment)
    os.chdir(folder)
    for number in (1, 2):
        os.dup2(os.open(f"{said}/{number}", os.O_WRONLY | os.O_CREAT | os.O_APPEND), number)
    warnings.simplefilter("ignore")
    signal.signal(signal.SIGINT, signal.default_int_handler)
    # As of a script: what is defined there travels whole to other processes.
    main = sys.modules["__main__"] = types.ModuleType("__main__")
    sys.argv = ["-c", *arguments]
    try:
        exec(text, main.__dict__)
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
