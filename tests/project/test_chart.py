"""The Helm chart, installed by the commands of the guide, keeps the guide's promises.

Most tests need the two charts that it depends on: run `helm dependency update deploy/chart`, or name a folder with
their archives in OGIVE_CHARTS. Without them, Helm only checks our values against the schemas in the real data.
"""

import asyncio
import json
import os
import secrets
import shutil
import sys
import time
from contextlib import contextmanager
from importlib.metadata import version
from pathlib import Path
from types import SimpleNamespace
from urllib.parse import urlsplit

import kubernetes_validate
import pytest
import requests
import yaml
from aiohttp import web
from dask_gateway_server.auth import JupyterHubAuthenticator, SimpleAuthenticator

import ogive as og
from support import ROOT, conda
from support.charts import GUIDES, PLACEHOLDERS, Operator, make_cluster, make_notebook, read_command
from support.kubernetes import kubernetes
from support.servers import free_ports, running_program

pytestmark = pytest.mark.slow

CHART = yaml.safe_load((ROOT / "deploy/chart/Chart.yaml").read_text(encoding="utf-8"))
VERSIONS = {each["name"]: each["version"] for each in CHART["dependencies"]}
HUBS = ["hub", "kind"]
PROFILES = ["two-cores", "eight-cores", "one-gpu"]
GIB = 2**30


@pytest.fixture(scope="module")
def helm_folder(tmp_path_factory):
    if found := shutil.which("helm"):
        return Path(found).parent
    return conda.install(tmp_path_factory.mktemp("helm") / "programs", "kubernetes-helm")


@pytest.fixture(scope="module")
def with_schemas(data, helm_folder, tmp_path_factory):
    """An operator whose two charts have their defaults and schemas, and no templates."""
    charts = tmp_path_factory.mktemp("schemas")
    for name, release in VERSIONS.items():
        shutil.copytree(data / "charts" / name, charts / name)
        # The sources of a chart have no version.
        about = yaml.safe_load((charts / name / "Chart.yaml").read_bytes()) | {"version": release}
        (charts / name / "Chart.yaml").write_text(yaml.safe_dump(about), encoding="utf-8")
    return Operator.prepare(tmp_path_factory.mktemp("operator"), charts, helm_folder)


@pytest.fixture(scope="module")
def charts():
    folder = Path(os.environ.get("OGIVE_CHARTS", ROOT / "deploy/chart/charts"))
    if not folder.is_dir():
        pytest.skip("the charts of JupyterHub and Dask Gateway are missing. Fix: helm dependency update deploy/chart")
    assert {path.name for path in folder.iterdir()} == {f"{name}-{release}.tgz" for name, release in VERSIONS.items()}
    return folder


@pytest.fixture(scope="module")
def releases(charts, helm_folder, tmp_path_factory):
    operator = Operator.prepare(tmp_path_factory.mktemp("operator"), charts, helm_folder)
    return {way: operator.render(way) for way in GUIDES}


def test_the_charts_have_the_versions_of_the_image_and_of_the_schemas():
    assert VERSIONS["dask-gateway"] == version("dask-gateway") == version("dask-gateway-server")
    content = yaml.safe_load((ROOT / "tests/data/sets.yaml").read_bytes())["charts"]["content"]
    assert f"JupyterHub {VERSIONS['jupyterhub']} and Dask Gateway {VERSIONS['dask-gateway']}" in content


@pytest.mark.parametrize("way", GUIDES)
@pytest.mark.parametrize(
    ("change", "name"),
    [("dask-gateway.gateway.extraConf=1", "extraConf"), ("dask-kubernets.enabled=true", "dask-kubernets")],
)
def test_helm_takes_the_values_and_refuses_a_misspelt_one(with_schemas, way, change, name):
    with_schemas.render(way)
    with pytest.raises(RuntimeError, match=name):
        with_schemas.render(way, f"--set {change}")


@pytest.mark.parametrize(("key", "name"), [("singleuser.memory.limits", "limits"), ("cull.timeout", "timeout")])
def test_helm_refuses_a_wrong_value_of_the_hub(with_schemas, key, name):
    with pytest.raises(RuntimeError, match=name):
        with_schemas.render("hub", f"--set jupyterhub.{key}=1h")


def test_a_gateway_without_a_hub_is_not_installed_without_a_password(with_schemas):
    with pytest.raises(RuntimeError, match="needs a password"):
        with_schemas.render("without-hub", "--set dask-gateway.gateway.auth.simple.password=")


@pytest.mark.parametrize("way", GUIDES)
def test_the_objects_are_right_and_only_the_hub_is_on_the_internet(releases, way):
    release = releases[way]
    for each in release.objects:
        if not each["apiVersion"].startswith("traefik.io"):
            kubernetes_validate.validate(each, "1.32", strict=True)
    types = {name: each["spec"].get("type", "ClusterIP") for name, each in release.select("Service").items()}
    assert len(types) >= 2
    assert [name for name in types if types[name] != "ClusterIP"] == (["proxy-public"] if way == "hub" else [])
    assert ("hub" in types) == (way in HUBS)


def test_the_installation_does_not_wait_for_the_image_with_cupy(releases):
    """The guide builds it only for nodes with GPUs."""
    pullers = releases["hub"].select("DaemonSet")
    assert "hook-image-puller" in pullers
    for puller in pullers.values():
        images = {each["image"] for each in puller["spec"]["template"]["spec"]["initContainers"]}
        assert {image for image in images if "ogive" in image} == {f"{PLACEHOLDERS['REGISTRY']}/ogive:{og.__version__}"}


def test_only_members_of_the_organisation_may_log_in(releases, tmp_path):
    config = releases["hub"].configure_hub(tmp_path)
    assert config.JupyterHub.authenticator_class == "github"
    assert config.GitHubOAuthenticator.allowed_organizations == [PLACEHOLDERS["ORGANISATION"]]
    assert config.GitHubOAuthenticator.client_secret == "FROM_GITHUB"
    assert [section for section in config if "allow_all" in config[section]] == []


def test_secrets_stand_in_secrets_alone_and_hub_and_gateway_share_their_token(releases, tmp_path):
    release = releases["hub"]
    held = release.read_secret("hub")
    made = [value for key, value in held.items() if key != "values.yaml"]
    assert len(made) == 4
    assert set(made).isdisjoint(releases["kind"].read_secret("hub").values())
    others = json.dumps([each for each in release.objects if each["kind"] != "Secret"])
    assert [secret for secret in [*made, "FROM_GITHUB"] if secret in others] == []

    (container,) = release.select("Deployment")["api-hub-dask-gateway"]["spec"]["template"]["spec"]["containers"]
    (source,) = [each["valueFrom"]["secretKeyRef"] for each in container["env"] if each["name"].endswith("API_TOKEN")]
    tokens = {each["name"]: each.get("api_token") for each in release.configure_hub(tmp_path).JupyterHub.services}
    assert release.read_secret(source["name"])[source["key"]] == tokens["dask-gateway"]


HUB_WITHOUT_PROXY = """
from jupyterhub.proxy import Proxy

class NoProxy(Proxy):
    should_start = False

    async def add_route(self, routespec, target, data): ...

    async def get_all_routes(self):
        return {}

c.JupyterHub.proxy_class = NoProxy
"""


@contextmanager
def running_hub(roles, tokens, folder):
    """Run JupyterHub with these roles, and a service for each token; yield the address of its API."""
    (port,) = free_ports(1)
    settings = {
        "hub_bind_url": f"http://127.0.0.1:{port}",
        "authenticator_class": "null",
        "services": [{"name": name, "api_token": token} for name, token in tokens.items()],
        "load_roles": [*roles, {"name": "test", "scopes": ["admin:users", "tokens"], "services": ["test"]}],
    }
    program = f"{HUB_WITHOUT_PROXY}\nc.JupyterHub.update({settings!r})"
    (folder / "jupyterhub_config.py").write_text(program, encoding="utf-8")
    log = folder / f"{Path(sys.executable).name}.log"
    with running_program([sys.executable, "-m", "jupyterhub"], folder):
        end = time.monotonic() + 120
        while "JupyterHub is now running" not in (said := log.read_text(encoding="utf-8")):
            assert time.monotonic() < end, said
            time.sleep(0.2)
        yield f"http://127.0.0.1:{port}/hub/api"


def is_let_in(authenticator, authorization):
    async def ask():
        await authenticator.setup(None)
        try:
            await authenticator.authenticate(SimpleNamespace(headers={"Authorization": authorization}))
        except web.HTTPUnauthorized:
            return False
        finally:
            await authenticator.cleanup()
        return True

    return asyncio.run(ask())


@pytest.mark.parametrize("way", HUBS)
def test_users_and_their_notebooks_may_start_clusters_and_no_other_token(releases, way, tmp_path):
    hub, gateway = releases[way].configure_hub(tmp_path).JupyterHub, releases[way].configure_gateway()
    assert gateway.DaskGateway.authenticator_class.endswith(".JupyterHubAuthenticator")
    services = {name: secrets.token_hex() for name in ["test", *(each["name"] for each in hub.services)]}
    assert "jupyterhub-idle-culler" in services
    rights = {"user": {}, "notebook": {"roles": ["server"]}, "narrow": {"scopes": ["read:users!user=mathilde"]}}

    with running_hub(hub.load_roles, services, tmp_path) as api, requests.Session() as session:
        session.trust_env = False
        session.headers["Authorization"] = f"token {services['test']}"
        session.post(f"{api}/users/mathilde").raise_for_status()
        tokens = dict(services)
        for name, request in rights.items():
            tokens[name] = session.post(f"{api}/users/mathilde/tokens", json=request).json()["token"]
        own = services["dask-gateway"]
        authenticator = JupyterHubAuthenticator(config=gateway, jupyterhub_api_url=api, jupyterhub_api_token=own)
        admitted = [name for name in tokens if is_let_in(authenticator, f"jupyterhub {tokens[name]}")]

    assert admitted == ["user", "notebook"]


def test_without_a_hub_the_password_lets_in(releases):
    config = releases["without-hub"].configure_gateway()
    assert config.DaskGateway.authenticator_class.endswith(".SimpleAuthenticator")
    password = config.SimpleAuthenticator.password
    assert len(password) == 64
    for given in (password, "", "other"):
        request = requests.Request("GET", "http://127.0.0.1", auth=("mathilde", given)).prepare()
        assert is_let_in(SimpleAuthenticator(config=config), request.headers["Authorization"]) == (given == password)


@pytest.mark.parametrize("way", HUBS)
def test_notebooks_and_browsers_reach_the_gateway(releases, way, tmp_path):
    release = releases[way]
    config = release.configure_hub(tmp_path)
    notebook = make_notebook({}, config=config)
    told = {each["name"]: each.get("value") for each in notebook["spec"]["containers"][0]["env"]}
    assert told["DASK_GATEWAY__AUTH__TYPE"] == "jupyterhub"

    # All three addresses name the Service of the Gateway's proxy, which knows their path.
    (for_browsers,) = [each["url"] for each in config.JupyterHub.services if each["name"] == "dask-gateway"]
    api, schedulers = told["DASK_GATEWAY__ADDRESS"], told["DASK_GATEWAY__PROXY_ADDRESS"]
    ((host, port),) = {(each.hostname, each.port or 80) for each in map(urlsplit, (api, schedulers, for_browsers))}
    targets = {each["port"]: each["targetPort"] for each in release.select("Service")[host]["spec"]["ports"]}
    (route,) = release.select("IngressRoute")["api-hub-dask-gateway"]["spec"]["routes"]
    assert urlsplit(api).path == told["DASK_GATEWAY__PUBLIC_ADDRESS"] == "/services/dask-gateway/"
    assert route["match"] == "PathPrefix(`/services/dask-gateway`)"

    # The network policy of notebooks lets them through to that proxy's pod.
    policy = release.select("NetworkPolicy")["singleuser"]["spec"]
    assert policy["podSelector"]["matchLabels"].items() <= notebook["metadata"]["labels"].items()
    labels = release.select("Deployment")[host]["spec"]["template"]["metadata"]["labels"]
    open_ports = [
        rule["ports"]
        for rule in policy["egress"]
        for target in rule["to"]
        if "podSelector" in target and target["podSelector"]["matchLabels"].items() <= labels.items()
    ]
    assert open_ports == [[{"port": targets[port], "protocol": "TCP"}]]


@pytest.mark.parametrize(
    ("way", "cores", "memory_gib", "workers"),
    [("hub", 128, 512, 100), ("without-hub", 128, 512, 100), ("kind", 8, 16, 4)],
)
def test_clusters_have_the_limits_of_the_guide(releases, way, cores, memory_gib, workers):
    config = releases[way].configure_gateway()
    cluster, _, _ = make_cluster(config, worker_cores=1, worker_memory=1)
    assert (cluster.cluster_max_cores, cluster.cluster_max_memory) == (cores, memory_gib * GIB)
    assert (cluster.cluster_max_workers, cluster.idle_timeout) == (workers, 1800)
    for options in ({"worker_cores": 17}, {"worker_memory": 65}, {"gpus": 2}):
        with pytest.raises(Exception, match="must be <="):
            make_cluster(config, **options)


def test_a_notebook_with_a_gpu_keeps_the_tolerations_of_the_others(releases, tmp_path):
    config = releases["hub"].configure_hub(tmp_path)
    usual, gpu = (make_notebook({"profile": name}, config=config)["spec"] for name in ("two-cores", "one-gpu"))
    assert "hub.jupyter.org/dedicated" in [toleration["key"] for toleration in usual["tolerations"]]
    for_gpus = {"key": "nvidia.com/gpu", "operator": "Exists", "effect": "NoSchedule"}
    assert gpu["tolerations"] == [*usual["tolerations"], for_gpus]


def test_notebooks_have_the_limits_of_the_guide(releases, tmp_path):
    config = releases["hub"].configure_hub(tmp_path)
    pods = [make_notebook({"profile": profile}, config=config) for profile in PROFILES]
    assert [pod["spec"]["containers"][0]["resources"]["limits"] for pod in pods] == [
        {"cpu": 2, "memory": 8 * GIB},
        {"cpu": 8, "memory": 32 * GIB},
        {"cpu": 4, "memory": 16 * GIB, "nvidia.com/gpu": "1"},
    ]
    assert config.JupyterHub.active_server_limit == 40
    (culler,) = [each for each in config.JupyterHub.services if each["name"] == "jupyterhub-idle-culler"]
    assert "--timeout=3600" in culler["command"]


@pytest.fixture(scope="module")
def programs(tmp_path_factory):
    packages = ["kubernetes-server", "kubernetes-client", "kubernetes-helm", "etcd"]
    return conda.install(tmp_path_factory.mktemp("kubernetes") / "programs", *packages)


@pytest.mark.long
@pytest.mark.parametrize("way", GUIDES)
def test_kubernetes_takes_the_installation_and_its_pods_up_to_the_quota(charts, programs, way, tmp_path):
    operator = Operator.prepare(tmp_path, charts, programs)
    release = operator.render(way)
    gateway = release.configure_gateway()
    pods = [*make_cluster(gateway)[1:]]
    if way in HUBS:
        hub = release.configure_hub(tmp_path / "hub")
        pods += [make_notebook({"profile": profile}, config=hub) for profile in PROFILES]

    with kubernetes(programs, tmp_path) as kubeconfig:
        operator.environment["KUBECONFIG"] = str(kubeconfig)
        operator.run(read_command("README.md", "kubectl create namespace"))
        operator.run(read_command("README.md", "kubectl apply -n ogive"))
        # A hook waits until the nodes have the image, and there is no node. Its objects are checked with all others.
        operator.run(f"{read_command(GUIDES[way], 'helm upgrade --install')} --no-hooks")
        check = "kubectl apply -n ogive --dry-run=server --validate=strict -f -"
        assert len(operator.run(check, yaml.safe_dump_all(release.objects)).splitlines()) == len(release.objects)

        operator.run("kubectl wait -n ogive resourcequota/ogive --for=jsonpath={.status.used.pods}=0 --timeout=300s")
        create = "kubectl create -n ogive --validate=strict -f -"
        for pod in pods:
            assert "created" in operator.run(f"{create} --dry-run=server", json.dumps(pod))
        worker = json.dumps(make_cluster(gateway, gpus=1)[2])
        for _ in range(4):
            operator.run(create, worker)
        with pytest.raises(RuntimeError, match=r"exceeded quota.*nvidia.com/gpu"):
            operator.run(create, worker)
