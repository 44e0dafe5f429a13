"""Clusters of a Dask Gateway: started for one client, or one that runs already."""

import asyncio
import logging
import os
import subprocess
import sys
import warnings
import weakref
from collections.abc import Callable, Coroutine
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.parse import urljoin

import cloudpickle
import dask
from distributed import Client

from ..core._runtime.extras import assert_installed
from ..errors import ClusterError

log = logging.getLogger("ogive")

_SERVER = ("address", "proxy_address", "public_address", "auth")
"""Options that say which Gateway; all others say what cluster."""


class GatewayClient(Client):
    """A client that stops the cluster that was started for it: when it is closed, or else when the program ends."""

    stop_cluster: Callable[[], object] | None = None
    public_dashboard: str | None = None

    @property
    def dashboard_link(self) -> str | None:
        """Where a browser finds the dashboard: through the Gateway, because the scheduler's own address is private."""
        return self.public_dashboard

    def close(self, *arguments: Any, **options: Any) -> None:
        """Close the client, and then its cluster."""
        try:
            super().close(*arguments, **options)  # type: ignore[no-untyped-call]
        finally:
            if self.stop_cluster is not None:
                self.stop_cluster()


def connect(least: int | None, most: int | None, timeout: float, options: dict[str, Any]) -> GatewayClient:
    """A client of a new cluster with at least some workers, or of the running one that `options["name"]` names.

    Raises
    ------
    ClusterError
        dask-gateway is not installed, no Gateway is configured or answers, it refuses us or our options, or the cluster
        does not start in time.
    """
    assert_installed("gateway", "dask_gateway", extra="gateway", error=ClusterError)
    server = {key: options[key] for key in _SERVER if key in options}
    wanted = {key: value for key, value in options.items() if key not in (*_SERVER, "name")}
    name = options.get("name")
    report, keeper = _run(_cluster(server, name, wanted, (least, most), timeout))
    new: Any = GatewayClient  # has no types
    try:
        client: GatewayClient = new(report.scheduler_address, security=report.security, timeout=timeout)
    except BaseException as error:
        if keeper is not None:
            keeper.stop_cluster()
        if isinstance(error, OSError):
            raise _refused(f"gateway cluster {report.name}", error) from error
        raise
    if keeper is not None:
        client.stop_cluster = weakref.finalize(client, keeper.stop_cluster)
    # On a hub it is often a path alone, enough for a link on its pages; the Dask panel of JupyterLab wants all of it.
    client.public_dashboard = urljoin(os.environ.get("JUPYTERHUB_PUBLIC_URL", ""), report.dashboard_link or "") or None
    log.info("gateway cluster %s, dashboard: %s", report.name, client.public_dashboard)
    return client


class Keeper:
    """A process that stops a cluster as soon as it is told to, or this program has ended, be it killed.

    Parameters
    ----------
    server : dict
        Options that say which Gateway.
    name : str
        Of the cluster.
    """

    def __init__(self, server: dict[str, Any], name: str) -> None:
        self.name, self.owner = name, os.getpid()
        # Without the folder of the file on its path, whose modules have common names; in a session of its own, because
        # Ctrl-C and the end of a kernel go to whole groups of processes.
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
        last_words = self._end()
        if self.process.returncode:  # the work is done; what remains is said, not raised
            log.warning("gateway cluster %s may still run: %s", self.name, last_words)

    def dismiss(self) -> None:
        """End the process; the cluster has been stopped otherwise."""
        self.process.kill()
        self._end()

    def _end(self) -> str:
        """Let the process do its work; its last words."""
        with self.process as process:
            assert process.stdin is not None
            assert process.stdout is not None
            process.stdin.close()
            words = process.stdout.read().decode(errors="replace").strip()
        return words.rpartition("\n")[2]


async def _cluster(
    server: dict[str, Any],
    name: str | None,
    wanted: dict[str, Any],
    workers: tuple[int | None, int | None],
    timeout: float,
) -> tuple[Any, Keeper | None]:
    """Start a cluster unless one is named, and give it its workers; the Gateway's report, and who stops it."""
    from dask_gateway import Gateway

    try:
        gateway = Gateway(**server, asynchronous=True)
    except ValueError as error:
        raise ClusterError(
            "gateway", rule="must be configured", value=error, fix="set DASK_GATEWAY__ADDRESS, or say address=..."
        ) from error
    ours, keeper = name is None, None
    least, most = workers
    async with gateway:
        try:
            async with asyncio.timeout(timeout):
                if name is None:
                    await _name_running(gateway)
                    name = await gateway.submit(**wanted)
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
                if ours and (least or most is None):
                    await _within_limits(gateway.scale_cluster(name, least or 2))
                if most is not None:
                    await gateway.adapt_cluster(name, minimum=least, maximum=most)
                return report, keeper
        except BaseException as error:
            if ours and name is not None:
                await gateway.stop_cluster(name)
            if keeper is not None:
                keeper.dismiss()
            if isinstance(error, ClusterError) or not isinstance(error, Exception):
                raise
            # Beside OSError there are aiohttp's errors and the Gateway's own.
            raise _refused(f"gateway {gateway.address}", error) from error


async def _within_limits(scaling: Coroutine[Any, Any, None]) -> None:
    """Ask for workers; the Gateway would only warn that it gives fewer, and we wait for the rest in vain."""
    from dask_gateway.client import GatewayWarning

    with warnings.catch_warnings():
        warnings.simplefilter("error", GatewayWarning)
        try:
            await scaling
        except GatewayWarning as warning:
            raise ClusterError(
                "workers", rule="must not be more than the Gateway allows", value=warning, fix="ask for fewer"
            ) from None


async def _name_running(gateway: Any) -> None:
    """Tell the user of clusters that run already: forgotten ones cost as much as those in use."""
    running = sorted(await gateway.list_clusters(), key=lambda report: report.start_time)
    if running:
        names = ", ".join(f"{report.name} (since {report.start_time:%Y-%m-%d %H:%M})" for report in running)
        text = "you have clusters that run already: %s. connect('gateway', name=...) uses one, "
        log.warning(text + "dask_gateway.Gateway().stop_cluster(name) stops it", names)


def _run(task: Coroutine[Any, Any, Any]) -> Any:
    """Run to the end in a thread of its own: in a notebook, this one already has a loop."""
    loop = asyncio.new_event_loop()
    main = loop.create_task(task)
    with closing(loop), ThreadPoolExecutor(1) as thread:
        try:
            return thread.submit(loop.run_until_complete, main).result()
        except BaseException:
            # Interrupted by the user: then what was started is stopped before this returns.
            loop.call_soon_threadsafe(main.cancel)
            raise


def _refused(what: str, error: Exception) -> ClusterError:
    if getattr(error, "status", None) in (401, 403):
        fix = "check user and password or token: DASK_GATEWAY__AUTH__*, or auth=..."
    elif isinstance(error, OSError):
        fix = "check that it runs, and its address: DASK_GATEWAY__ADDRESS, or address=..."
    else:
        fix = "check the options; dask_gateway.Gateway().cluster_options() lists what it offers"
    return ClusterError(
        what, rule="must let us have a cluster in time", value=f"{type(error).__name__}: {error}", fix=fix
    )
