"""Clusters of a Dask Gateway: started for one client, or one that runs already."""

import asyncio
import logging
import os
import re
import subprocess
import sys
import warnings
import weakref
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import cloudpickle
import dask

from .._advice import advise
from ..core._runtime.extras import assert_installed
from ..core._runtime.progress import IS_PROGRESS
from ..errors import ClusterError
from ._dashboard import complete_link
from ._owner import OwningClient

log = logging.getLogger("ogive")

_SERVER_OPTIONS = ("address", "proxy_address", "public_address", "auth")
"""Options that select the Gateway; all others describe the cluster."""
_ALLOCATION = "worker_resource_allocation"
"""The option of 2i2c's hubs for the size of a worker: one of several labels, such as "2CPU, 15.1Gi"."""
_SIZE_OPTIONS = ("worker_cores", "worker_memory")
"""The options with which most other Gateways set the size of a worker."""


class GatewayClient(OwningClient):
    """A client of a Gateway's cluster."""

    start_keeper: Callable[[], "Keeper"]
    public_dashboard: str | None = None

    @property
    def dashboard_link(self) -> str | None:
        """The dashboard's URL through the Gateway, because the scheduler's own address is private."""
        return self.public_dashboard

    def shutdown(self) -> None:
        """Have the Gateway stop the cluster, whoever has started it. It would replace what Dask alone stops."""
        if self.stop_cluster is None:
            self.stop_cluster = weakref.finalize(self, self.start_keeper().stop_cluster)
        self.close()


def connect(min_workers: int | None, max_workers: int | None, timeout: float, options: dict[str, Any]) -> GatewayClient:
    """Return a client of a new cluster, or of the running one that `options["name"]` names.

    Raises
    ------
    ClusterError
        dask-gateway is not installed, no Gateway is configured or responds, it rejects the login or the options, or the
        cluster does not start in time.
    """
    assert_installed("gateway", "dask_gateway", extra="gateway", error=ClusterError)
    server = {key: options[key] for key in _SERVER_OPTIONS if key in options}
    cluster_options = {key: value for key, value in options.items() if key not in (*_SERVER_OPTIONS, "name")}
    name = options.get("name")
    report, keeper = _run_in_thread(_start_cluster(server, name, cluster_options, (min_workers, max_workers), timeout))
    client_class: Any = GatewayClient  # has no types
    try:
        client: GatewayClient = client_class(report.scheduler_address, security=report.security, timeout=timeout)
    except BaseException as error:
        if keeper is not None:
            keeper.stop_cluster()
        if isinstance(error, OSError):
            raise _gateway_error(f"gateway cluster {report.name}", error) from error
        raise
    if keeper is not None:
        client.stop_cluster = weakref.finalize(client, keeper.stop_cluster)
    client.start_keeper = partial(Keeper, server, report.name)
    client.public_dashboard = report.dashboard_link and complete_link(report.dashboard_link)
    log.info("gateway cluster %s", report.name, extra=IS_PROGRESS)
    return client


class Keeper:
    """A process that stops a cluster on request, or when this program ends, even if it is killed.

    Parameters
    ----------
    server : dict
        Options that select the Gateway.
    name : str
        The cluster's name.
    """

    def __init__(self, server: dict[str, Any], name: str) -> None:
        self.name = name
        self.owner = os.getpid()
        # -P keeps the file's folder, whose modules have common names, off the path. A new session is needed because
        # Ctrl-C and the shutdown of a kernel signal whole process groups.
        command = [sys.executable, "-P", str(Path(__file__).with_name("_gateway_keeper.py"))]
        self.process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True
        )
        assert self.process.stdin is not None
        self.process.stdin.write(cloudpickle.dumps((dask.config.get("gateway"), server, name)))
        self.process.stdin.flush()
        if hasattr(os, "register_at_fork"):  # else a child of this program would hold the pipe open after its end
            os.register_at_fork(after_in_child=self.process.stdin.close)

    def stop_cluster(self) -> None:
        """Stop the cluster; needs no thread, so it may be the last thing that a program does."""
        if os.getpid() != self.owner:
            return
        last_line = self._finish()
        if self.process.returncode:  # the computation is finished, so only warn
            log.warning("gateway cluster %s may still run: %s", self.name, last_line)

    def dismiss(self) -> None:
        """Kill the process, after the cluster has been stopped in another way."""
        self.process.kill()
        self._finish()

    def _finish(self) -> str:
        """Close the pipe, wait for the process to end, and return the last line of its output."""
        with self.process as process:
            assert process.stdin is not None
            assert process.stdout is not None
            process.stdin.close()
            output = process.stdout.read().decode(errors="replace").strip()
        return output.rpartition("\n")[2]


async def _start_cluster(
    server: dict[str, Any],
    name: str | None,
    cluster_options: dict[str, Any],
    workers: tuple[int | None, int | None],
    timeout: float,
) -> tuple[Any, Keeper | None]:
    """Start a cluster unless one is named, and scale it; return the Gateway's report, and a new cluster's keeper."""
    from dask_gateway import Gateway

    try:
        gateway = Gateway(**server, asynchronous=True)
    except ValueError as error:
        raise ClusterError(
            "gateway",
            rule="must be configured",
            value=error,
            fix=advise("set DASK_GATEWAY__ADDRESS", "pass {address=...}"),
        ) from error
    is_new = name is None
    keeper = None
    min_workers, max_workers = workers
    async with gateway:
        try:
            async with asyncio.timeout(timeout):
                if name is None:
                    await _warn_of_running_clusters(gateway)
                    name = await gateway.submit(**await _translate_size(gateway, cluster_options))
                    # It may take minutes to start, and this program may end before that.
                    keeper = Keeper(server, name)
                while (report := await gateway.get_cluster(name)).status.name == "PENDING":
                    await asyncio.sleep(0.2)
                if report.status.name != "RUNNING":
                    raise ClusterError(
                        f"gateway cluster {name}",
                        rule="must start",
                        value=report.status.name.lower(),
                        fix=f"search the Gateway's log for {name}",
                    )
                if is_new and (min_workers or max_workers is None):
                    await _scale_within_limits(gateway.scale_cluster(name, min_workers or 2))
                if max_workers is not None:
                    await gateway.adapt_cluster(name, minimum=min_workers, maximum=max_workers)
                return report, keeper
        except BaseException as error:
            if is_new and name is not None:
                await gateway.stop_cluster(name)
            if keeper is not None:
                keeper.dismiss()
            if isinstance(error, ClusterError) or not isinstance(error, Exception):
                raise
            if isinstance(error, TimeoutError) and keeper is not None:  # the Gateway has responded
                raise ClusterError(
                    f"gateway {gateway.address}",
                    rule="must let us have a cluster in time",
                    value=f"{name} still starting after {timeout:.0f} s",
                    fix="try again, since a machine may be ready by now; or ask the hub's operator whether it is full",
                ) from None
            # In addition to OSError there are aiohttp's errors and the Gateway's own.
            raise _gateway_error(f"gateway {gateway.address}", error) from error


async def _translate_size(gateway: Any, options: dict[str, Any]) -> dict[str, Any]:
    """Replace `worker_cores` and `worker_memory` by an allocation, if the Gateway offers that instead of them."""
    if _ALLOCATION in options or not options.keys() & _SIZE_OPTIONS:
        return options
    offered = await gateway.cluster_options(use_local_defaults=False)
    if _ALLOCATION not in offered or offered.keys() & _SIZE_OPTIONS:
        return options
    # dask-gateway has no public way to list the choices of an option.
    label = choose_allocation(offered._fields[_ALLOCATION].options, *(options.get(key, 0) for key in _SIZE_OPTIONS))
    log.info("workers of the size %s", label, extra=IS_PROGRESS)
    return {key: value for key, value in options.items() if key not in _SIZE_OPTIONS} | {_ALLOCATION: label}


def choose_allocation(labels: Sequence[str], cores: float, memory_gib: float) -> str:
    """Return the label of the smallest worker with at least these cores and this memory.

    Raises
    ------
    ClusterError
        No label states that much.

    Examples
    --------
    >>> choose_allocation(["1CPU, 7.5Gi", "2CPU, 15.1Gi", "4CPU, 30.2Gi"], 1, 8)
    '2CPU, 15.1Gi'
    >>> choose_allocation([".25-1 CPU, 2GB RAM"], 1, 2)
    '.25-1 CPU, 2GB RAM'
    """
    matches = filter(None, (re.search(r"(\d*\.?\d+) ?CPU, (\d*\.?\d+) ?G", label) for label in labels))
    for offered_cores, offered_gib, label in sorted((float(m[1]), float(m[2]), m.string) for m in matches):
        if offered_cores >= cores and offered_gib >= memory_gib:
            return label
    raise ClusterError(
        "workers",
        rule=f"must have a size that the Gateway offers: {'; '.join(labels)}",
        value=f"{cores} CPU, {memory_gib} GiB",
        fix="ask for no more than the largest of them",
    )


async def _scale_within_limits(scaling: Coroutine[Any, Any, None]) -> None:
    """Request workers, and raise if the Gateway grants fewer: it only warns, and the client would wait in vain."""
    from dask_gateway.client import GatewayWarning

    with warnings.catch_warnings():
        warnings.simplefilter("error", GatewayWarning)
        try:
            await scaling
        except GatewayWarning as warning:
            raise ClusterError(
                "workers", rule="must not be more than the Gateway allows", value=warning, fix="ask for fewer"
            ) from None


async def _warn_of_running_clusters(gateway: Any) -> None:
    """Warn of the user's running clusters: forgotten ones cost as much as those in use."""
    running = sorted(await gateway.list_clusters(), key=lambda report: report.start_time)
    if running:
        names = ", ".join(f"{report.name} (since {report.start_time:%Y-%m-%d %H:%M})" for report in running)
        text = "you have clusters that run already: %s. connect('gateway', name=...) uses one, "
        log.warning(text + "dask_gateway.Gateway().stop_cluster(name) stops it", names)


def _run_in_thread(task: Coroutine[Any, Any, Any]) -> Any:
    """Run a coroutine in a new thread, because in a notebook the current thread already has an event loop."""
    loop = asyncio.new_event_loop()
    main = loop.create_task(task)
    with closing(loop), ThreadPoolExecutor(1) as thread:
        try:
            return thread.submit(loop.run_until_complete, main).result()
        except BaseException:
            # On an interrupt, cancel the coroutine, so that it stops its cluster before this returns.
            loop.call_soon_threadsafe(main.cancel)
            raise


def _gateway_error(what: str, error: Exception) -> ClusterError:
    if getattr(error, "status", None) in (401, 403):
        fix = advise("check user and password or token: DASK_GATEWAY__AUTH__*", "{auth=...}")
    elif isinstance(error, OSError):
        fix = advise("check that it runs, and its address: DASK_GATEWAY__ADDRESS", "{address=...}")
    else:
        fix = "check the options; " + advise("{dask_gateway.Gateway().cluster_options()} lists what it offers")
    return ClusterError(
        what, rule="must let us have a cluster in time", value=f"{type(error).__name__}: {error}", fix=fix
    )
