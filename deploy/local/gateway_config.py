"""Dask Gateway as a service of the hub of this folder: clusters are processes of the user who started the hub.

It resembles the Gateways of 2i2c's hubs, such as CryoCloud. It has their options, a scheduler gets 1 GB, and schedulers
and workers share only the scratch bucket with a notebook (`pod.sh`).

The hub says in the environment who it is and what this service is called; `hub.json` has the addresses.
"""

import json
import sys
from pathlib import Path

from dask_gateway_server.options import Integer, Mapping, Options, Select, String

told = json.loads(Path("hub.json").read_text(encoding="utf-8"))
dask = [*told["pod"], str(Path(sys.executable).parent / "dask")]

c = get_config()
c.DaskGateway.backend_class = "dask_gateway_server.backends.local.UnsafeLocalBackend"
c.DaskGateway.authenticator_class = "dask_gateway_server.auth.JupyterHubAuthenticator"
c.DaskGateway.address = told["gateway_private"].removeprefix("http://")
c.Proxy.address = told["gateway"].removeprefix("http://")
c.Proxy.prefix = "/services/dask-gateway"
c.Proxy.tcp_address = told["gateway_schedulers"].removeprefix("gateway://")
c.UnsafeLocalBackend.clusters_directory = str(Path("clusters").resolve())
c.UnsafeLocalBackend.sigint_timeout = 3
# A scheduler that shares two busy cores with its workers may be silent for longer than the default, half a minute.
c.UnsafeLocalBackend.cluster_heartbeat_timeout = told["timeout"]
# The scripts that it starts by default are gone since distributed 2026.6.
c.ClusterConfig.scheduler_cmd = [*dask, "scheduler", "--preload", str(Path(__file__).with_name("scheduler_limit.py"))]
# Without a host, workers listen on all addresses of this machine.
c.ClusterConfig.worker_cmd = [*dask, "worker", "--host", "127.0.0.1"]
c.ClusterConfig.cluster_start_timeout = c.ClusterConfig.worker_start_timeout = told["timeout"]
c.ClusterConfig.cluster_max_workers = 8

# The sizes of workers that those hubs offer on AWS: cores, and memory [GiB].
SIZES = {f"{cores}CPU, {7.545 * cores:.1f}Gi": (cores, 7.545 * cores) for cores in (1, 2, 4, 8, 16)}


def handler(options):
    cores, memory_gib = SIZES[options.worker_resource_allocation]
    return {
        "worker_cores": cores,
        "worker_memory": int(memory_gib * 2**30),
        "environment": told["environment"] | options.environment,
        "idle_timeout": 60 * options.idle_timeout_minutes,
    }


c.Backend.cluster_options = Options(
    Select("instance_type", ["r5.4xlarge"]),
    Select("worker_resource_allocation", list(SIZES)),
    String("image"),  # accepted and ignored: there is one environment here
    Mapping("environment", {}),
    Integer("idle_timeout_minutes", 30, min=0),
    handler=handler,
)
