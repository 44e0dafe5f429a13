"""Clusters whose workers are jobs of a batch system, which dask-jobqueue submits."""

import shlex
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import dask.config

from .._advice import advise
from ..core._runtime.extras import assert_installed
from ..errors import ClusterError, ParameterError

_CLASSES = {
    "slurm": "SLURMCluster",
    "oar": "OARCluster",
    "pbs": "PBSCluster",
    "sge": "SGECluster",
    "lsf": "LSFCluster",
    "htcondor": "HTCondorCluster",
}
BATCH_SYSTEMS = tuple(_CLASSES)
_DASHBOARD = "127.0.0.1:0"
"""Dashboards have no login, so other machines get none."""
_ALLOWED_DEATHS = 10
"""Workers that may die with a block before it counts as the cause. Dask's 3 are few, where each job ends in a kill."""


def start_jobs(system: str, min_workers: int, max_workers: int | None, options: dict[str, Any]) -> Any:
    """Return the client of a new cluster, in which a job that ends is replaced.

    Raises
    ------
    ClusterError
        dask-jobqueue is not installed or refuses the options, or the batch system refuses the job.
    """
    assert_installed(system, "dask_jobqueue", "cryptography", extra="jobqueue", error=ClusterError)
    import dask_jobqueue

    from ._owner import OwningClient

    cluster_class = getattr(dask_jobqueue, _CLASSES[system])
    settings = dask.config.get(f"jobqueue.{system}")
    if missing := [name for name in ("cores", "memory") if not (options.get(name) or settings.get(name))]:
        fix = advise("pass {cores=8}", "set {jobs.cores: 8}") + "; the memory is written as in 16GB"
        raise ParameterError(system, rule=f"needs the {' and '.join(missing)} of a job", fix=fix)
    scheduler = {"dashboard_address": _DASHBOARD, "allowed_failures": _ALLOWED_DEATHS}
    scheduler |= options.get("scheduler_options") or settings.get("scheduler-options") or {}
    arguments = [
        "--dashboard-address",
        _DASHBOARD,
        *(options.get("worker_extra_args") or settings["worker-extra-args"]),
    ]
    # Dask does not replace a job of several workers.
    options = {"processes": 1, **options, "scheduler_options": scheduler, "worker_extra_args": arguments}
    with ExitStack() as stack:
        try:
            if "security" not in options:
                folder = Path(settings.get("shared-temp-directory") or "").expanduser().absolute()
                options["security"] = stack.enter_context(_make_keys(folder))
            cluster = stack.enter_context(cluster_class(job_cls=_make_job_class(cluster_class.job_cls), **options))
            cluster.sync(_submit, cluster, min_workers)
        except (OSError, RuntimeError, ValueError) as error:
            fix = "check the settings of the jobs, and run this in a shared folder, on a node that can submit them"
            reason = " ".join(str(error).rpartition("stderr:")[2].split())
            raise ClusterError(system, rule="must accept the jobs", value=reason, fix=fix) from error
        cluster.adapt(minimum=min_workers, maximum=max_workers or min_workers)
        client = OwningClient(cluster)  # type: ignore[no-untyped-call]
        client.stop_cluster = stack.pop_all().close
    return client


@contextmanager
def _make_keys(folder: Path) -> Iterator[Any]:
    """Yield Dask's `Security`, with new keys in a private subfolder. Without keys, any user could run code as you."""
    from distributed import Security

    if shlex.quote(str(folder)) != str(folder):
        raise ValueError(f"a job script cannot name {folder}, with its blanks or special characters")
    made = Security.temporary()  # type: ignore[no-untyped-call]
    with TemporaryDirectory(prefix=".ogive-keys-", dir=folder) as private:
        certificate, key = Path(private, "certificate.pem"), Path(private, "key.pem")
        certificate.write_text(made.tls_ca_file, encoding="utf-8")
        key.write_text(made.tls_client_key, encoding="utf-8")
        files = {"tls_ca_file": str(certificate)}
        for role in ("client", "scheduler", "worker"):
            files |= {f"tls_{role}_cert": str(certificate), f"tls_{role}_key": str(key)}
        yield Security(require_encryption=True, **files)  # type: ignore[no-untyped-call]


def _make_job_class(base: Any) -> Any:
    """Return a class of jobs that know when they are closed. Else a cluster fails to close while it remembers one."""
    from distributed.deploy.spec import ProcessInterface

    class Job(base):  # type: ignore[misc]
        async def close(self) -> None:
            await super().close()
            await ProcessInterface.close(self)  # type: ignore[no-untyped-call]

    return Job


async def _submit(cluster: Any, n_workers: int) -> None:
    """Submit the first jobs, and raise if that fails: `scale` alone would only log it."""
    cluster.scale(n_workers)
    await cluster
