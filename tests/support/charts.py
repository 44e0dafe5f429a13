"""Follow the deployment guide in a copy of `deploy/`, and read from Helm's objects what hub and Gateway would do."""

import asyncio
import base64
import os
import re
import runpy
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest import mock

import yaml
from dask_gateway_server.backends.kubernetes.backend import KubeBackend  # type: ignore[import-untyped]
from dask_gateway_server.backends.kubernetes.controller import KubeController  # type: ignore[import-untyped]
from dask_gateway_server.models import User  # type: ignore[import-untyped]
from kubernetes_asyncio.client import ApiClient
from kubespawner import KubeSpawner  # type: ignore[import-untyped]
from traitlets.config import Config

from . import ROOT

GUIDES = {"hub": "README.md", "kind": "kind.yaml", "without-hub": "without-hub.yaml"}
"""Each way to install -> the file in `deploy/` that gives its command."""
PLACEHOLDERS = {
    "REGISTRY": "registry.example.org",
    "HUB_NAME": "hub.example.org",
    "OPERATOR_MAIL": "operator@example.org",
    "ORGANISATION": "glaciers",
    "BUCKET": "ice",
    "SHARED_CLASS": "nfs",
}


def read_command(guide: str, start: str) -> str:
    """Return the first command of a guide that begins with these words, also from the comments of a YAML file."""
    text = (ROOT / "deploy" / guide).read_text(encoding="utf-8")
    lines = re.sub(r"(?m)^# +", "", text).replace("\\\n", "").splitlines()
    return next(line for line in lines if line.startswith(start))


@dataclass
class Operator:
    """A copy of `deploy/` with its placeholders filled in, and a shell that reaches no cluster but that of a test."""

    folder: Path
    environment: dict[str, str]

    @classmethod
    def prepare(cls, folder: Path, charts: Path, programs: Path) -> "Operator":
        """Do what the guide asks before Helm runs. `charts` has what `helm dependency update` would download."""
        shutil.copytree(ROOT / "deploy", folder / "deploy", ignore=shutil.ignore_patterns("charts", "Chart.lock"))
        for path in (folder / "deploy").rglob("*.yaml"):
            text = path.read_text(encoding="utf-8")
            filled = re.sub(rf"\b({'|'.join(PLACEHOLDERS)})\b", lambda word: PLACEHOLDERS[word[0]], text)
            path.write_text(filled, encoding="utf-8")
        shutil.copytree(charts, folder / "deploy/chart/charts")
        (secret,) = re.findall(r"(?s)```yaml\n(.*?)```", (ROOT / "deploy/README.md").read_text(encoding="utf-8"))
        (folder / "secret.yaml").write_text(secret, encoding="utf-8")
        path_list = os.pathsep.join([str(programs), os.environ["PATH"]])
        return cls(folder, {"PATH": path_list, "HOME": str(folder), "KUBECONFIG": str(folder / "no-cluster")})

    def run(self, command: str, given: str = "") -> str:
        """Run a line of the shell, and return what it prints. Raise RuntimeError with its message if it fails."""
        options: dict[str, Any] = {"cwd": self.folder, "env": self.environment, "input": given, "timeout": 120}
        done = subprocess.run(["sh", "-c", command], capture_output=True, encoding="utf-8", check=False, **options)
        if done.returncode:
            raise RuntimeError(done.stderr)
        return str(done.stdout)

    def render(self, way: str, further: str = "") -> "Release":
        """Make the objects that a guide's command would install, on the oldest Kubernetes that the guide allows."""
        command = read_command(GUIDES[way], "helm upgrade --install").replace("upgrade --install", "template")
        printed = self.run(f"{command} --kube-version 1.32 {further}")
        return Release([each for each in yaml.safe_load_all(printed) if each])


@dataclass
class Release:
    """The objects that Helm has made."""

    objects: list[dict[str, Any]]

    def select(self, kind: str) -> dict[str, Any]:
        """Return the objects of a kind by their names."""
        return {each["metadata"]["name"]: each for each in self.objects if each["kind"] == kind}

    def read_secret(self, name: str) -> dict[str, str]:
        """Return the entries of a Secret as text."""
        return {key: base64.b64decode(value).decode() for key, value in self.select("Secret")[name]["data"].items()}

    def configure_gateway(self) -> Config:
        """Run the configuration file of the Gateway's pod."""
        (files,) = [each["data"] for name, each in self.select("ConfigMap").items() if name.startswith("api-")]
        config = Config()
        hub = {"HUB_SERVICE_HOST": "127.0.0.1", "HUB_SERVICE_PORT": "8081"}
        with mock.patch.dict(os.environ, hub), mock.patch.object(sys, "path", [*sys.path]):
            exec(files["dask_gateway_config.py"], {"c": config, "__file__": "dask_gateway_config.py"})
        return config

    def configure_hub(self, folder: Path) -> Config:
        """Run the configuration file of the hub's pod, with its ConfigMap and its Secret in `folder`."""
        mounts = {"config": self.select("ConfigMap")["hub"]["data"], "secret": self.read_secret("hub")}
        for mount, files in mounts.items():
            (folder / mount).mkdir(parents=True)
            for name, text in files.items():
                moved = text.replace("/usr/local/etc/jupyterhub", str(folder))
                (folder / mount / name).write_text(moved, encoding="utf-8")
        config = Config()
        pod = {"PROXY_API_SERVICE_PORT": "8001", "HUB_SERVICE_PORT": "8081", "POD_NAMESPACE": "ogive"}
        with (
            mock.patch.dict(os.environ, pod),
            mock.patch.object(sys, "path", [*sys.path]),
            mock.patch("tornado.httpclient.AsyncHTTPClient.configure"),  # it would choose pycurl for all tests
        ):
            runpy.run_path(str(folder / "config/jupyterhub_config.py"), {"get_config": lambda: config})
        del sys.modules["z2jh"]
        return config


def make_cluster(config: Config, user: str = "mathilde", **options: Any) -> tuple[Any, dict[str, Any], dict[str, Any]]:
    """Return a cluster as the Gateway would start it: its configuration, and the pods of its scheduler and a worker."""
    backend = KubeBackend(gateway_instance="ogive", config=config)
    _, cluster = asyncio.run(backend.process_cluster_options(User(user), options))
    controller = KubeController(gateway_instance="ogive", config=config, api_url="http://127.0.0.1:8000/api")
    scheduler, worker = (controller.make_pod("ogive", "abc", cluster, is_worker=each) for each in (False, True))
    return cluster, scheduler, worker


def make_notebook(choices: dict[str, str], **settings: Any) -> dict[str, Any]:
    """Return the pod that the hub would start for these choices of a user, as it is sent to Kubernetes."""

    async def spawn() -> Any:
        # No Kubernetes is needed to make a pod.
        with mock.patch("kubespawner.spawner.load_config"), mock.patch("kubespawner.spawner.shared_client"):
            spawner = KubeSpawner(_mock=True, **settings)
        spawner.user_options = choices
        await spawner.load_user_options()
        async with ApiClient() as client:
            return client.sanitize_for_serialization(await spawner.get_pod_manifest())

    return dict(asyncio.run(spawn()))
