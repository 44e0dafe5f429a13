"""Compare the versions on a cluster's nodes with those of the client."""

from collections import defaultdict
from collections.abc import Collection
from dataclasses import dataclass
from importlib import metadata
from importlib.metadata import PackageNotFoundError
from platform import python_version
from typing import Any

from ..errors import ClusterError

PACKAGES = ("ogive", "numpy", "dask", "distributed", "xarray", "zarr", "numba")
"""Packages whose versions must agree between client, scheduler and workers; Python's must up to the minor version."""
SCHEDULER = "scheduler"
"""The name that stands for the scheduler among the addresses of workers."""


@dataclass(frozen=True)
class SameVersions:
    """The check that a worker has these versions, for its trial."""

    versions: tuple[tuple[str, str], ...]

    @classmethod
    def as_here(cls) -> "SameVersions":
        """Return the check of this process's versions."""
        found = {"python": python_version(), **{name: metadata.version(name) for name in PACKAGES}}
        return cls(tuple((name, _significant_version(name, text)) for name, text in found.items()))

    def __call__(self) -> ClusterError | None:
        pairs = zip(self.as_here().versions, self.versions, strict=True)
        texts = [f"{name} {own} (here {wanted})" for (name, own), (_, wanted) in pairs if own != wanted]
        return mismatch({"this worker": texts}) if texts else None


def check_versions(client: Any, *, timeout: float = 60.0) -> None:
    """Refuse to start unless the scheduler and every worker have the client's package versions.

    Parameters
    ----------
    client : distributed.Client
    timeout : float
        Longest wait for one response [s].

    Raises
    ------
    ClusterError
        Names every package that differs, its version there and on the client, and the node. Also raised if a node
        does not answer.
    """
    if mismatches := differences(client, (SCHEDULER, *workers_of(client, timeout)), timeout=timeout):
        raise mismatch(mismatches)


def mismatch(found: dict[str, list[str]]) -> ClusterError:
    """Return the error that reports the result of `differences`."""
    if nodes := sorted(node for node, texts in found.items() if any(text.startswith("no ogive ") for text in texts)):
        return ClusterError(
            "cluster",
            rule="must have ogive installed on its scheduler and workers",
            value=f"no ogive on {some_of(nodes)}",
            fix="install it there. On a hub, start your server from an image that has ogive (docs/install.md): "
            "workers do not get what pip installs in a notebook",
        )
    if silent_of(found) == set(found):
        return ClusterError(
            "cluster",
            rule="must answer when asked for its versions",
            value=describe_differences(found),
            fix="try again. If the error returns, read the logs of these nodes",
        )
    return ClusterError(
        "cluster",
        rule="must have the versions of the client",
        value=describe_differences(found),
        fix="use one environment or image for client, scheduler and workers",
    )


def workers_of(client: Any, timeout: float) -> dict[str, dict[str, Any]]:
    """Return the scheduler's current workers by address, with `nthreads`, `resources` and more.

    Raises
    ------
    OSError
        The scheduler does not respond in time.
    """
    workers: dict[str, dict[str, Any]] = client.sync(client.scheduler.identity, callback_timeout=timeout)["workers"]
    return workers


def differences(client: Any, places: Collection[str], *, timeout: float) -> dict[str, list[str]]:
    """Compare the versions on nodes with the client's; return the differences of each node that has any.

    Parameters
    ----------
    client : distributed.Client
    places : collection of str
        Addresses of workers, and `SCHEDULER`.
    timeout : float
        Longest wait for one response [s].
    """
    mismatches: dict[str, list[str]] = defaultdict(list)
    for name, client_version in SameVersions.as_here().versions:
        # Both are in the standard library and are pickled by name, so this call is safe on any worker.
        call = (python_version,) if name == "python" else (metadata.version, name)
        for node, response in run_on_nodes(client, call, set(places) - silent_of(mismatches), timeout).items():
            if isinstance(response, TimeoutError):
                mismatches[node].append(f"no answer within {timeout:g} s")
            elif isinstance(response, OSError):  # the connection broke, as when a worker dies
                mismatches[node].append(f"no answer: {response!r}")
            elif isinstance(response, PackageNotFoundError):
                mismatches[node].append(f"no {name} (here {client_version})")
            elif isinstance(response, Exception):
                mismatches[node].append(f"{name}: {response!r}")
            elif _significant_version(name, response) != client_version:
                mismatches[node].append(f"{name} {response} (here {client_version})")
    return dict(mismatches)


def silent_of(unlike: dict[str, list[str]]) -> set[str]:
    """Return the nodes that did not respond, given the result of `differences`."""
    return {node for node, texts in unlike.items() if texts[-1].startswith("no answer")}


def describe_differences(found: dict[str, list[str]]) -> str:
    """Format the result of `differences`; nodes with the same difference are listed together.

    Examples
    --------
    >>> found = {"tcp://a:1": ["zarr 3.0 (here 3.1)"], "tcp://b:1": ["zarr 3.0 (here 3.1)", "no numba (here 0.68)"]}
    >>> describe_differences(found)
    'zarr 3.0 (here 3.1) on tcp://a:1, tcp://b:1; no numba (here 0.68) on tcp://b:1'
    """
    by_text: dict[str, list[str]] = defaultdict(list)
    for node, texts in sorted(found.items()):
        for text in texts:
            by_text[text].append(node)
    return "; ".join(f"{text} on {some_of(nodes)}" for text, nodes in by_text.items())


def some_of(names: list[str]) -> str:
    """List the first three names, and count the rest."""
    text = ", ".join(names[:3])
    if len(names) > 3:
        text += f" and {len(names) - 3} more"
    return text


def run_on_nodes(client: Any, call: tuple[Any, ...], nodes: set[str], timeout: float) -> dict[str, Any]:
    """Run a function with its arguments on each node; return each node's result or exception."""
    results: dict[str, Any] = {}
    if SCHEDULER in nodes:
        try:
            results[SCHEDULER] = client.run_on_scheduler(*call, callback_timeout=timeout)
        except (PackageNotFoundError, TimeoutError) as error:
            results[SCHEDULER] = error
    workers = sorted(nodes - {SCHEDULER})
    if not workers:
        return results
    try:
        results.update(client.run(*call, workers=workers, on_error="return", callback_timeout=timeout))
        return results
    except TimeoutError as error:
        if len(workers) == 1:
            return results | {workers[0]: error}
    # One unresponsive worker holds back the results of all, so query them one by one.
    for worker in workers:
        results |= run_on_nodes(client, call, {worker}, timeout)
    return results


def _significant_version(name: str, full_version: str) -> str:
    """Return the part of a version that must agree: for Python major and minor, with which byte code changes."""
    return ".".join(full_version.split(".")[:2]) if name == "python" else full_version
