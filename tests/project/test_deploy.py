"""What operators get: image, versions, values of charts, objects of Kubernetes; checked without a cluster.

The Gateway's part of the values is run as the Gateway runs it, and the notebooks' part as JupyterHub does: both make
their pods, and the pods are held against the schemas of Kubernetes. `test_chart.py` has what needs Helm.
"""

import copy
import errno
import json
import os
import re
import runpy
import shutil
import subprocess
import tomllib
from importlib.metadata import distribution
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import kubernetes_validate
import pytest
import yaml
from dask_gateway_server.backends.kubernetes.backend import KubeBackend, KubeClusterConfig
from kubespawner import KubeSpawner
from kubespawner.slugs import is_valid_label, safe_slug
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version
from traitlets.config import Config
from yamllint import linter
from yamllint.config import YamlLintConfig

import ogive as og
from support import ROOT
from support.charts import make_cluster, make_notebook

DEPLOY = ROOT / "deploy"
OWN_YAML = [*DEPLOY.glob("*.yaml"), DEPLOY / "chart/Chart.yaml", DEPLOY / "chart/values.yaml"]
LINT = YamlLintConfig(
    yaml.safe_dump(
        {
            "extends": "default",
            "rules": {
                "line-length": {"max": 120},
                "document-start": "disable",
                "comments": {"min-spaces-from-content": 1},
            },
        }
    )
)
KUBERNETES = kubernetes_validate.latest_version()


def merged(base: Any, over: Any) -> Any:
    """Values with others on top, as Helm lays them."""
    if not (isinstance(base, dict) and isinstance(over, dict)):
        return copy.deepcopy(over)
    return {key: merged(base.get(key), over[key]) if key in over else base[key] for key in {**base, **over}}


def read(name: str) -> Any:
    return yaml.safe_load((DEPLOY / name).read_text())


VALUES = {
    "hub": read("chart/values.yaml"),
    "kind": merged(read("chart/values.yaml"), read("kind.yaml")),
    "without-hub": merged(read("chart/values.yaml"), read("without-hub.yaml")),
}
OBJECTS = list(yaml.safe_load_all((DEPLOY / "kubernetes.yaml").read_text()))
GATEWAYS = {name: values["dask-gateway"]["gateway"] for name, values in VALUES.items()}
HUBS = {name: values["jupyterhub"] for name, values in VALUES.items() if values["jupyterhub"]["enabled"]}


def extras_of_the_image() -> set[str]:
    text = (DEPLOY / "Dockerfile").read_text().replace("\\\n", " ")
    (extras,) = re.findall(r'pip install[^"]*"\.\[([a-z0-9,]+)\$\{EXTRAS\}\]"', text)
    return set(extras.split(","))


def test_the_image_copies_and_installs_what_exists() -> None:
    text = (DEPLOY / "Dockerfile").read_text()
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    copied = [word for line in re.findall(r"^COPY (.+)$", text, re.M) for word in line.split()[:-1]]
    assert {"pyproject.toml", "src", "catalogs", "deploy/versions.txt"} <= set(copied)
    assert all((ROOT / name).exists() for name in copied)
    needed = {"hub", "notebook", "gateway", "s3", "elevation", "structure"}
    assert needed <= extras_of_the_image() <= set(project["optional-dependencies"])
    (python,) = re.findall(r"^FROM python:(\d+\.\d+)", text, re.M)
    (locked,) = re.findall(r"--python-version (\S+)", (ROOT / "Makefile").read_text())
    assert python == locked == project["requires-python"].removeprefix(">=")


def locked() -> dict[str, list[Requirement]]:
    """The lines of the lock file that hold here, by package."""
    found: dict[str, list[Requirement]] = {}
    for line in (DEPLOY / "versions.txt").read_text().splitlines():
        if line and not line.startswith("#"):
            requirement = Requirement(line)
            if requirement.marker is None or requirement.marker.evaluate():
                found.setdefault(canonicalize_name(requirement.name), []).append(requirement)
    return found


def asked(extras: set[str]) -> list[Requirement]:
    """What the project requires here with some of its extras; extras may name others."""
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    todo, found, seen = set(extras), [*map(Requirement, project["dependencies"])], set()
    while todo:
        extra = todo.pop()
        seen.add(extra)
        for requirement in map(Requirement, project["optional-dependencies"][extra]):
            todo |= requirement.extras - seen if requirement.name == "ogive" else set()
            found += [requirement] if requirement.name != "ogive" else []
    return [r for r in found if r.marker is None or r.marker.evaluate()]


def closure(requirements: list[Requirement]) -> dict[str, str]:
    """The installed packages that meet some requirements, directly or not: name -> version."""
    found: dict[str, str] = {}
    todo, seen = [(r.name, frozenset(r.extras)) for r in requirements], set()
    while todo:
        name, wanted = node = todo.pop()
        if node in seen:
            continue
        seen.add(node)
        package = distribution(name)
        found[canonicalize_name(name)] = package.version
        for requirement in map(Requirement, package.requires or ()):
            if any(not requirement.marker or requirement.marker.evaluate({"extra": e}) for e in ("", *wanted)):
                todo.append((requirement.name, frozenset(requirement.extras)))
    return found


@pytest.mark.slow
def test_the_image_has_the_versions_of_these_tests() -> None:
    # The image has JupyterLab, which tests do not need.
    versions, here = locked(), closure(asked(extras_of_the_image() - {"notebook"}))
    assert len(here) > 100
    assert {"dask", "distributed", "numpy", "zarr", "jupyterhub", "dask-gateway"} <= set(here)
    differs = {
        name: version
        for name, version in here.items()
        if [str(r.specifier) for r in versions.get(name, [])] != [f"=={version}"]
    }
    assert differs == {}, "run make lock, or make the environment anew"


def test_the_lock_file_meets_the_project() -> None:
    """Every requirement that tests and image have, in one version that it allows."""
    versions = locked()
    for requirement in asked({"dev"} | extras_of_the_image()):
        (line,) = versions[canonicalize_name(requirement.name)]
        (pin,) = line.specifier
        assert requirement.specifier.contains(Version(pin.version), prereleases=True), f"make lock: {requirement}"


@pytest.mark.parametrize("path", sorted([*OWN_YAML, *(ROOT / "catalogs").rglob("*.yaml")]), ids=str)
def test_yaml_is_tidy(path: Path) -> None:
    assert [str(problem) for problem in linter.run(path.read_text(encoding="utf-8"), LINT)] == []


@pytest.mark.parametrize("document", OBJECTS, ids=lambda document: document["kind"])
def test_objects_of_kubernetes_are_right(document: Any) -> None:
    kubernetes_validate.validate(document, KUBERNETES, strict=True)
    with pytest.raises(kubernetes_validate.ValidationError):
        kubernetes_validate.validate({**document, "specc": {}}, KUBERNETES, strict=True)


def configured(name: str) -> Config:
    """What the Gateway's pod has as its configuration: the values, then the programs in the order of their keys."""
    gateway, config = GATEWAYS[name], Config()
    image, scheduler = gateway["backend"]["image"], gateway["backend"]["scheduler"]
    config.KubeClusterConfig.image = f"{image['name']}:{image['tag']}"
    config.KubeClusterConfig.scheduler_cores = scheduler["cores"]["request"]
    config.KubeClusterConfig.scheduler_cores_limit = scheduler["cores"]["limit"]
    config.KubeClusterConfig.scheduler_memory = scheduler["memory"]["request"].replace("G", " G").replace("M", " M")
    for key in sorted(gateway["extraConfig"]):
        exec(compile(gateway["extraConfig"][key], f"{name}: {key}", "exec"), {"c": config})
    return config


@pytest.mark.parametrize("name", GATEWAYS)
def test_the_programs_set_what_the_gateway_has(name: str) -> None:
    """A name that a class does not have would be ignored without a word."""
    config = configured(name)
    classes = {"KubeClusterConfig": KubeClusterConfig, "Backend": KubeBackend}
    assert set(config) == set(classes)
    for section, kind in classes.items():
        assert set(config[section]) <= set(kind.class_traits(config=True)), section
    assert config.KubeClusterConfig.idle_timeout > 0


@pytest.mark.parametrize("name", GATEWAYS)
@pytest.mark.parametrize("options", [{}, {"gpus": 1, "worker_cores": 4, "worker_memory": 6.5}], ids=["cpu", "gpu"])
def test_the_gateway_makes_right_pods(name: str, options: dict[str, Any]) -> None:
    config, scheduler, worker = make_cluster(configured(name), **options)
    for pod in (scheduler, worker):
        # Their names come from Kubernetes.
        kubernetes_validate.validate(pod, KUBERNETES, strict=True)
        assert pod["spec"]["serviceAccountName"] == "ogive"
        (container,) = pod["spec"]["containers"]
        assert container["image"].endswith(f"ogive:{og.__version__}-gpu" if options else f"ogive:{og.__version__}")
    assert scheduler["spec"]["containers"][0]["args"][:2] == ["dask", "scheduler"]
    args, resources = (worker["spec"]["containers"][0][key] for key in ("args", "resources"))
    cores, memory = options.get("worker_cores", 2), options.get("worker_memory", 8)
    assert resources["limits"]["cpu"] == f"{cores:.3f}"
    assert resources["limits"]["memory"] == str(int(memory * 2**30))
    assert 1 <= config.cluster_max_workers <= 100
    assert config.cluster_max_workers * cores <= config.cluster_max_cores
    tolerated = {toleration["key"] for toleration in worker["spec"]["tolerations"]}
    if options:
        assert args[:4] == ["dask", "worker", "--resources", "GPU=1"]
        assert resources["limits"]["nvidia.com/gpu"] == resources["requests"]["nvidia.com/gpu"] == "1"
        assert tolerated == {"k8s.dask.org/dedicated", "nvidia.com/gpu"}
    else:
        assert args[0:3] == ["dask", "worker", "tls://dask-abc.ogive:8786"]
        assert "nvidia.com/gpu" not in resources["limits"]
        assert tolerated == {"k8s.dask.org/dedicated"}
    # Workers may go to nodes that vanish; with its scheduler a cluster would be gone.
    assert {toleration["key"] for toleration in scheduler["spec"]["tolerations"]} == {"hub.jupyter.org/dedicated"}


def test_workers_have_what_notebooks_have() -> None:
    single = HUBS["hub"]["singleuser"]
    _, scheduler, worker = make_cluster(
        configured("hub"), image="registry/other:2", environment={"GDAL_CACHEMAX": "64"}
    )
    for pod in (scheduler, worker):
        (container,) = pod["spec"]["containers"]
        assert container["image"] == "registry/other:2"
        told = {entry["name"]: entry.get("value") for entry in container["env"]}
        assert told["GDAL_CACHEMAX"] == "64"
        assert told["OGIVE_SHARED"] == single["extraEnv"]["OGIVE_SHARED"]
        assert told["SCRATCH_BUCKET"] == single["extraEnv"]["SCRATCH_BUCKET"].replace("$(JUPYTERHUB_USER)", "mathilde")
    (volume,), (mount,) = single["storage"]["extraVolumes"], single["storage"]["extraVolumeMounts"]
    assert volume in worker["spec"]["volumes"]
    assert mount in worker["spec"]["containers"][0]["volumeMounts"]
    assert mount["mountPath"] == single["extraEnv"]["OGIVE_SHARED"]
    (claim,) = [document for document in OBJECTS if document["kind"] == "PersistentVolumeClaim"]
    assert claim["metadata"]["name"] == volume["persistentVolumeClaim"]["claimName"]


@pytest.mark.parametrize("user", ["mathilde", "Ada-1.x", "jo ana", "42 é", "élise@example.org", "a--b", "é", "a" * 80])
def test_clusters_carry_the_name_that_notebooks_carry(user: str) -> None:
    wanted = safe_slug(user, is_valid=is_valid_label)
    for pod in make_cluster(configured("hub"), user=user)[1:]:
        assert pod["metadata"]["labels"]["hub.jupyter.org/username"] == wanted


@pytest.mark.parametrize("options", [{"gpus": 2}, {"worker_cores": 99}, {"worker_memory": 1000}, {"picture": "other"}])
def test_the_gateway_offers_nothing_else(options: dict[str, Any]) -> None:
    with pytest.raises(Exception, match=r"must be <=|Unknown fields"):
        make_cluster(configured("hub"), **options)


@pytest.mark.slow
@pytest.mark.parametrize("name", HUBS)
def test_every_profile_makes_a_right_pod(name: str) -> None:
    single = HUBS[name]["singleuser"]
    spawned = {
        "image": f"{single['image']['name']}:{single['image']['tag']}",
        "service_account": single["serviceAccountName"],
        "cpu_guarantee": single["cpu"]["guarantee"],
        "cpu_limit": single["cpu"]["limit"],
        "mem_guarantee": single["memory"]["guarantee"],
        "mem_limit": single["memory"]["limit"],
        "default_url": single["defaultUrl"],
        "start_timeout": single["startTimeout"],
        "namespace": "ogive",
        "environment": single["extraEnv"],
        "lifecycle_hooks": single["lifecycleHooks"],
        "volumes": single["storage"]["extraVolumes"],
        "volume_mounts": single["storage"]["extraVolumeMounts"],
    }
    assert len([p for p in single["profileList"] if p.get("default")]) == 1
    assert (ROOT / "notebooks" / Path(single["defaultUrl"]).name).is_file()
    for profile in single["profileList"]:
        assert set(profile.get("kubespawner_override", {})) <= set(KubeSpawner.class_traits(config=True))
        for chosen in (None, "registry:5000/other:2"):
            choices = {"profile": profile["display_name"].lower().replace(" ", "-")}
            choices |= {"image--unlisted-choice": chosen} if chosen else {"image": "ogive"}
            body = make_notebook(choices, **spawned, profile_list=single["profileList"])
            kubernetes_validate.validate(body, KUBERNETES, strict=True)
            (container,) = body["spec"]["containers"]
            usual = f"REGISTRY/ogive:{og.__version__}-gpu" if "GPU" in profile["display_name"] else spawned["image"]
            assert container["image"] == (chosen or usual)
            assert body["spec"]["serviceAccountName"] == "ogive"
            assert {"cpu", "memory"} <= set(container["resources"]["limits"])
            assert ("nvidia.com/gpu" in container["resources"]["limits"]) == ("GPU" in profile["display_name"])
            if tolerations := body["spec"].get("tolerations"):  # a profile's list replaces that of the hub
                assert "hub.jupyter.org/dedicated" in [toleration["key"] for toleration in tolerations]
            # What the notebook's Gateway client then asks for.
            told = {entry["name"]: entry["value"] for entry in container["env"]}
            asked = told["DASK_GATEWAY__CLUSTER__OPTIONS__IMAGE"]
            assert asked.format(**told) == container["image"]
            # Kubernetes fills in names that stand further up.
            assert list(told).index("JUPYTERHUB_USER") < list(told).index("SCRATCH_BUCKET")


@pytest.mark.parametrize("room", [True, False], ids=["room", "full"])
def test_notebooks_come_whole_or_not_at_all(room: bool, tmp_path: Path) -> None:
    (command,) = {tuple(hub["singleuser"]["lifecycleHooks"]["postStart"]["exec"]["command"]) for hub in HUBS.values()}
    home, said = tmp_path / "home", "THE DISK IS FULL - delete something"
    (home / "ogive").mkdir(parents=True)
    ours = sorted((ROOT / "notebooks").glob("*.ipynb"))
    # One that the user has changed, and one of which an earlier start had room for the name only.
    (home / "ogive" / ours[0].name).write_text("mine")
    (home / "ogive" / ours[1].name).write_text("")
    script = command[-1].replace("/opt/ogive/notebooks", str(ROOT / "notebooks"))
    # A file that may not grow is what `cp` meets on a full disk.
    limit = "" if room else "trap '' XFSZ; ulimit -f 1\n"
    subprocess.run([*command[:-1], limit + script], env={**os.environ, "HOME": str(home)}, check=True)
    assert (home / "ogive" / ours[0].name).read_text() == "mine"
    there = {path.name: path.stat().st_size for path in (home / "ogive").iterdir()}
    assert (home / said).exists() is not room
    assert (home / "docs/trust.md").is_file()
    if room:
        assert there == {path.name: path.stat().st_size for path in ours} | {ours[0].name: 4}
    else:
        assert there == {ours[0].name: 4, ours[1].name: 0}


def test_make_hub_brings_notebooks_whole_or_says_why_not(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    told = dict.fromkeys(re.findall(r'told\["(\w+)"\]', (DEPLOY / "local" / "jupyterhub_config.py").read_text()), "00")
    (tmp_path / "hub.json").write_text(json.dumps({**told, "environment": {}, "notebooks": str(ROOT / "notebooks")}))
    config = Config()
    program = runpy.run_path(str(DEPLOY / "local" / "jupyterhub_config.py"), {"get_config": lambda: config})
    ours, home = sorted((ROOT / "notebooks").glob("*.ipynb")), tmp_path / "home" / "ogive"
    home.mkdir(parents=True)
    (home / ours[0].name).write_text("mine")
    (home / ours[1].name).write_text("")  # a full disk had room for its name only
    spawner = SimpleNamespace(home_dir=str(home.parent))

    def full(source: Path, target: Path) -> None:
        target.write_text("part", encoding="utf-8")
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    with monkeypatch.context() as patch:
        patch.setattr(shutil, "copy", full)
        with pytest.raises(OSError, match="No space left") as caught:
            program["bring_notebooks"](spawner)
    assert re.search("No space left .*Make room", caught.value.jupyterhub_message)
    assert {path.name: path.stat().st_size for path in home.iterdir()} == {ours[0].name: 4, ours[1].name: 0}
    config.Spawner.pre_spawn_hook(spawner)
    assert [path.read_bytes() for path in sorted(home.iterdir())] == [
        b"mine",
        *(path.read_bytes() for path in ours[1:]),
    ]
    assert (home / Path(config.Spawner.default_url).name).is_file()
    assert (home / "../docs/trust.md").is_file()


def test_hub_and_gateway_agree() -> None:
    for name, values in HUBS.items():
        gateway = GATEWAYS[name]
        assert values["singleuser"]["image"] == gateway["backend"]["image"]
        assert "dask-gateway" in values["hub"]["services"]
        assert gateway["prefix"] == "/services/dask-gateway"
        assert gateway["auth"]["jupyterhub"]["apiTokenFromSecretKey"] == "hub.services.dask-gateway.apiToken"
        roles = values["hub"]["loadRoles"]
        assert all("access:services!service=dask-gateway" in roles[role]["scopes"] for role in ("user", "server"))
        assert gateway["auth"]["jupyterhub"]["jupyterhubServiceName"] == "dask-gateway"
        assert VALUES[name]["dask-gateway"]["traefik"]["service"]["type"] == "ClusterIP"
    assert OBJECTS[0]["metadata"]["name"] == HUBS["hub"]["singleuser"]["serviceAccountName"]


def test_no_secret_is_kept() -> None:
    secret = r"(?i)(?:secret|password|token)\w*[\"']?\s*[:=]\s*[\"']?[0-9a-z]{16,}"
    assert re.findall(secret, "apiToken: 0123456789abcdef")
    for path in DEPLOY.rglob("*"):
        if path.suffix in (".yaml", ".py", ".md"):
            assert re.findall(secret, path.read_text()) == []
