"""What takes seconds to make is made once for all processes of a run of the tests."""

import functools
import hashlib
import inspect
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar, cast

import cloudpickle
from locket import lock_file  # type: ignore[import-untyped]

FOLDER = "OGIVE_TESTS_SHARE"
"""The variable that names the folder; `conftest.py` sets it to a new one for each run."""
F = TypeVar("F", bound=Callable[..., Any])


@contextmanager
def place(name: str) -> Iterator[Path]:
    """A path that all processes know, for one of them at a time."""
    path = Path(os.environ[FOLDER], name)
    with lock_file(f"{path}.lock"):
        yield path


def shared(make: F) -> F:
    """As `functools.cache`, across processes, for arguments that their `repr` tells apart."""

    @functools.cache
    def made(*arguments: Any, **named: Any) -> Any:
        call = inspect.signature(make).bind(*arguments, **named)
        call.apply_defaults()
        with place(f"{make.__name__}-{hashlib.sha256(repr(call).encode()).hexdigest()[:16]}") as file:
            if not file.exists():
                file.write_bytes(cloudpickle.dumps(make(*arguments, **named)))
            return cloudpickle.loads(file.read_bytes())

    return cast(F, made)
