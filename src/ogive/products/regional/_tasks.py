"""Run the tasks of a region, and skip those whose inputs are unchanged since they last ran."""

import hashlib
import json
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import closing
from dataclasses import asdict, dataclass, field
from typing import Any, NamedTuple

from ... import options
from ...cluster._execute import execute
from ...core._inputs.untrusted import parse_error_classes
from ...core._runtime.progress import count_parts
from ...core._runtime.words import format_count
from ...core._storage._ledger import seal, unseal
from ...core._storage.objects import Storage
from ...errors import OgiveError, StoreError, get_message

STATE = "state"
"""The subfolder of the output with the checksums of the inputs of finished tasks."""


class Failure(NamedTuple):
    """The result of a task that has failed."""

    message: str


def describe_error(error: BaseException) -> str:
    """Put an error into one line; errors of other libraries keep their type."""
    text = get_message(error) if isinstance(error, OgiveError) else f"{type(error).__name__}: {error}"
    line = " ".join(text.split())
    return text if line == text else line  # `text` has the marks of the fix


def hash_values(*values: Any) -> str:
    """Return a checksum of values that JSON can hold; others count by their text."""
    return hashlib.sha256(json.dumps(values, sort_keys=True, default=str).encode()).hexdigest()[:24]


@dataclass(frozen=True)
class Executor:
    """Threads of this process, or a cluster.

    Parameters
    ----------
    client : distributed.Client, optional
    workers : int, optional
        Threads without a client.
    files : list of str
        Local paths that a worker must see to get a task.
    check_lock : callable
        Called after each task; it raises if another run has taken over the output.
    """

    client: Any = None
    workers: int | None = None
    files: list[str] = field(default_factory=list)
    check_lock: Callable[[], None] = lambda: None

    def map(
        self, function: Callable[..., Any], tasks: Iterable[tuple[str, tuple[Any, ...]]], count: int | None = None
    ) -> Iterator[Any]:
        """Call a function with the arguments of each named task; yield name and result, or name and `Failure`.

        An adaptive cluster grows by the `count` of the tasks.
        """
        settings = asdict(options.current())
        calls = ((name, (function, settings, *arguments)) for name, arguments in tasks)
        results = execute(
            _call,
            calls,
            client=self.client,
            workers=self.workers,
            files=self.files.copy,
            n_tasks=count,
            find_error=_find_error,
        )
        with closing(results):
            for name, result in results:
                self.check_lock()
                yield name, Failure(describe_error(result)) if isinstance(result, BaseException) else result


def _call(function: Callable[..., Any], settings: dict[str, float], *arguments: Any) -> Any:
    try:
        with options.using(**settings):
            return function(*arguments)
    except Exception as error:  # a task must not raise, and the error itself may not be picklable
        return Failure(describe_error(error))


def _find_error(result: Any) -> str:
    return result.message if isinstance(result, Failure) else ""


def read_state(output: Storage, name: str) -> dict[str, Any]:
    """Read a record of the output's state; empty if it is missing or damaged, so that its work is done again."""
    try:
        return unseal(output.get(f"{STATE}/{name}.json"))
    except parse_error_classes(FileNotFoundError):
        return {}


def write_state(output: Storage, name: str, state: dict[str, Any]) -> None:
    """Write a record of the output's state, unless it is unchanged."""
    put_if_changed(output, f"{STATE}/{name}.json", seal(state))


def put_if_changed(storage: Storage, key: str, data: bytes) -> None:
    """Write an object unless it has these bytes already."""
    try:
        is_unchanged = storage.get(key) == data
    except FileNotFoundError:
        is_unchanged = False
    if not is_unchanged:
        storage.put(key, data)


def try_to_renew(
    output: Storage,
    stage: str,
    inputs: Mapping[str, str],
    function: Callable[..., Any],
    arguments: Callable[[str], tuple[Any, ...]],
    executor: Executor,
    files: str = "",
) -> dict[str, Any]:
    """Run the tasks of a stage whose inputs have changed; return the result or the `Failure` of each of its tasks.

    Parameters
    ----------
    output : Storage
        The folder of the region.
    stage : str
        The name of the stage's record.
    inputs : mapping of str to str
        A checksum of the inputs of each task, by its name.
    function, arguments
        A task is `function(*arguments(name))`. It writes its own files, and returns something small that JSON can hold.
    executor : Executor
    files : str, optional
        The key of a task's file, with `{}` for its name; a task whose file is missing runs again.
    """
    done = {name: entry for name, entry in read_state(output, stage).items() if entry["inputs"] == inputs.get(name)}
    done = {name: entry for name, entry in done.items() if not files or has_object(output, files.format(name))}
    todo = [name for name in inputs if name not in done]
    failures = {}
    # The record is shortened first: a file that is being replaced belongs to neither inputs.
    write_state(output, stage, done)
    try:
        results = executor.map(function, ((name, arguments(name)) for name in todo), len(todo))
        for name, result in count_parts(results, len(todo)):
            if isinstance(result, Failure):
                failures[name] = result
            else:
                done[name] = {"inputs": inputs[name], "result": result}
    finally:
        write_state(output, stage, done)
    return {name: failures.get(name) or done[name]["result"] for name in inputs}


def renew(output: Storage, stage: str, inputs: Mapping[str, str], *arguments: Any) -> dict[str, Any]:
    """Run `try_to_renew` for a stage that must succeed as a whole.

    Raises
    ------
    StoreError
        A task failed; those that succeeded are recorded.
    """
    results = try_to_renew(output, stage, inputs, *arguments)
    if failures := sorted(name for name, result in results.items() if isinstance(result, Failure)):
        rule = f"{len(failures)} of {format_count(len(inputs), 'task')} of the {stage} failed"
        value = f"{failures[0]}: {results[failures[0]].message}"
        raise StoreError(output.name, rule=rule, value=value, fix="run the same line again")
    return results


def has_object(storage: Storage, key: str) -> bool:
    """Return True if a small object exists."""
    try:
        storage.get(key)
    except FileNotFoundError:
        return False
    return True
