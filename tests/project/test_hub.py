"""A real JupyterHub with Dask Gateway: a user logs in, and a notebook there computes on a Gateway cluster."""

import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from typing import Any

import boto3
import nbformat
import psutil
import pytest
import requests
from dask_gateway.auth import JupyterHubAuth
from nbformat.v4 import new_code_cell, new_markdown_cell, new_notebook

from ogive import cluster
from ogive.errors import ClusterError, ParameterError
from support import ROOT, browser
from support import hub as hubs
from support.chaos.machine import mounts
from support.gateway import running_in
from support.hub_user import HubUser
from support.mirror import mirror
from support.notebooks import check_scaling_out, said

WAIT = 240.0
"""Longest wait for anything [s]."""
GATEWAY = "/services/dask-gateway"


@pytest.fixture(scope="module")
def proxy() -> Path:
    """The hub's proxy, which `make slow` has installed."""
    return hubs.proxy_command()


@pytest.fixture(scope="module")
def hub(proxy: Path, tmp_path_factory: pytest.TempPathFactory) -> Iterator[hubs.Hub]:
    """One hub for all tests of this file; with its end, all that it started has ended by itself."""
    with mirror(tmp_path_factory.mktemp("mirror")), hubs.local_hub(timeout=WAIT) as hub:
        yield hub
        folder = hub.folder
        assert running_in(folder)
    assert running_in(folder) == []
    assert not folder.exists()


@pytest.fixture(scope="module")
def user(hub: hubs.Hub) -> Iterator[HubUser]:
    """A user whose server runs; nothing of it stays."""
    before = set(running_in(hub.folder))
    with HubUser(hub, "mathilde", timeout=WAIT) as user:
        user.start_server()
        yield user
    ends_with(hub, before)


@pytest.mark.long
def test_a_closed_terminal_ends_the_hub(proxy: Path, tmp_path: Path) -> None:
    listening = partial(signal.signal, signal.SIGHUP, signal.SIG_DFL)  # these tests may run under nohup
    command = [sys.executable, "-m", "support.hub", "--folder", str(tmp_path)]  # what `make hub` starts
    server = subprocess.Popen(command, start_new_session=True, preexec_fn=listening)
    end = time.monotonic() + WAIT
    while not running_in(tmp_path) and time.monotonic() < end:
        time.sleep(0.1)
    assert running_in(tmp_path)
    for _ in range(2):  # a shell says it, and the system
        server.send_signal(signal.SIGHUP)
        time.sleep(0.1)
    assert server.wait(WAIT) == 0
    assert running_in(tmp_path) == []


def test_a_missing_proxy_is_named(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(hubs, "CHECKOUT", tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(ParameterError, match=r"configurable-http-proxy: .*installed.* Fix: run make proxy"):
        hubs.proxy_command()
    with pytest.raises(ParameterError, match="hub: is configured by deploy/local"), hubs.local_hub():
        pass


def _as(token: str) -> dict[str, str]:
    return {"Authorization": f"jupyterhub {token}"}


def ends_with(hub: hubs.Hub, before: set[psutil.Process]) -> None:
    """Nothing runs that did not before; a cluster takes some seconds to end."""
    end = time.monotonic() + WAIT
    while not set(running_in(hub.folder)) <= before and time.monotonic() < end:
        time.sleep(0.2)
    assert set(running_in(hub.folder)) <= before


def list_bucket(hub: hubs.Hub, prefix: str) -> set[str]:
    """Return the keys of the scratch bucket that begin with a prefix, without it."""
    access = {"aws_access_key_id": "test", "aws_secret_access_key": "test", "region_name": "us-east-1"}
    with closing(boto3.client("s3", endpoint_url=hub.environment["AWS_ENDPOINT_URL"], **access)) as s3:
        pages = s3.get_paginator("list_objects_v2").paginate(Bucket="scratch", Prefix=prefix)
        return {entry["Key"].removeprefix(prefix) for page in pages for entry in page.get("Contents", ())}


def log_in(page: Any, hub: hubs.Hub, name: str) -> None:
    """By the form, until a notebook is open."""
    page.locator("input[name=username]").fill(name)
    page.locator("input[name=password]").fill(hub.password)
    page.locator("input[type=submit]").click()
    page.locator(".jp-Notebook").get_by_role("heading").first.wait_for()


def run_all(page: Any) -> None:
    """Run the notebook that is open, by the menu."""
    page.get_by_text("(ipykernel) | Idle").wait_for()
    page.get_by_role("menuitem", name="Run", exact=True).click()
    page.get_by_role("menuitem", name="Run All Cells", exact=True).click()


@pytest.mark.slow
@pytest.mark.real
@pytest.mark.guard
def test_a_day_in_the_browser(hub: hubs.Hub, user: HubUser) -> None:
    """Log in, land where to begin, map Yahtse on a cluster into the bucket; then a colleague opens the result."""
    before = set(running_in(hub.folder))
    with browser.watched(hub.url, size=(1280, 900), scrolls=True, timeout=WAIT) as seen:
        page = seen.page
        log_in(page, hub, "elin")
        assert page.url.endswith("/user/elin/lab/tree/ogive/1_quickstart.ipynb")
        page.goto(f"{hub.url}/user/elin/lab/tree/ogive/3_scaling_out.ipynb?reset")  # without the notebook that was open
        page.get_by_role("heading", name="Scaling out on Dask Gateway").click()
        run_all(page)
        page.get_by_text("into s3://scratch/elin/yahtse-2016").wait_for()  # the notebook came with other outputs
        page.get_by_text("[*]:").first.wait_for(state="detached")
        page.locator(".jp-OutputArea-output img").last.wait_for()
        page.get_by_text("(ipykernel) | Idle").wait_for()
        with page.expect_response(lambda answer: answer.request.method == "PUT" and "scaling_out" in answer.url):
            page.keyboard.press("Control+s")
        notebook = nbformat.read(hub.folder / "home" / "elin" / "ogive/3_scaling_out.ipynb", as_version=4)
        check_scaling_out(notebook, "gateway", "s3://scratch/elin/yahtse-2016")
        assert seen.outside == []
    log = hub.log.read_text()
    sys.stdout.write(log)  # shown where this fails
    assert re.search("Created cluster .*elin", log)
    with HubUser(hub, "elin", timeout=WAIT):  # her server ends with this
        pass
    # Her kernel, scheduler and workers go with it.
    ends_with(hub, before)
    keys = list_bucket(hub, "elin/yahtse-2016/")
    assert {"report.html", "speed.tif"} <= keys
    assert any(key.startswith("inputs/") and ".TIF" in key for key in keys) == hub.is_isolated
    store = "s3://scratch/elin/yahtse-2016/matches.zarr"
    source = f"import xarray as xr; print(int(xr.open_zarr({store!r})['vx'].notnull().sum()))"
    nbformat.write(new_notebook(cells=[new_code_cell(source)]), hub.folder / "home" / user.name / "look.ipynb")
    assert int(said(user.run_notebook("look.ipynb"), "xarray")) > 500


OWN_CLUSTER = """
import ogive as og
client = og.cluster.connect("gateway", workers=1, worker_cores=2, worker_memory=2)
"""
OWN_WORKER = """
import os, tempfile
with tempfile.NamedTemporaryFile() as temporary:
    is_seen = [seen for path in (os.getcwd(), temporary.name) for seen in client.run(os.path.exists, path).values()]
print(*client.nthreads().values(), *client.run(os.getenv, "SCRATCH_BUCKET").values(), *is_seen)
"""
OWN_SCENES = f"""
import os
import sys
from pathlib import Path
sys.path.append({str(ROOT / "tests")!r})
from support.chaos import archive
scenes = Path.home() / "scenes"
scenes.mkdir()
try:
    og.write(archive.velocity(archive.scenes(scenes)), os.environ["SCRATCH_BUCKET"] + "/own.zarr", client=client)
except og.errors.ClusterError as error:
    print(error)
"""


@pytest.fixture(scope="module")
def own(hub: hubs.Hub, user: HubUser) -> Iterator[Any]:
    """A notebook of the user, `own.ipynb`, that has run and still has its cluster of one worker."""
    before, home = set(running_in(hub.folder)), hub.folder / "home" / user.name
    cells = [new_markdown_cell("# Watched"), *map(new_code_cell, (OWN_CLUSTER, "client", OWN_WORKER, OWN_SCENES))]
    kernel = {"kernelspec": {"name": "python3", "display_name": "Python 3"}}  # else JupyterLab asks for one
    nbformat.write(new_notebook(cells=cells, metadata=kernel), home / "own.ipynb")
    with user.open_notebook("own.ipynb") as notebook:
        nbformat.write(notebook, home / "own.ipynb")
        yield notebook
    # A browser opens the first notebook before the one that it is sent to, and may start its kernel.
    user.end_kernels()
    # A kernel that a busy machine ends by force leaves its cluster to the Gateway's idle timeout.
    clusters, headers = f"{hub.url}{GATEWAY}/api/v1/clusters/", _as(user.token())
    for name in requests.get(clusters, headers=headers, timeout=WAIT).json():
        requests.delete(f"{clusters}{name}", headers=headers, timeout=WAIT).raise_for_status()
    ends_with(hub, before)


@pytest.mark.long
@pytest.mark.skipif(not mounts(), reason="workers see the homes where no file system can be mounted")
def test_scenes_in_the_home_are_refused_before_the_first_block(hub: hubs.Hub, user: HubUser, own: Any) -> None:
    refusal = said(own, "import archive")
    assert f"{hub.folder / 'home' / user.name / 'scenes'}: workers must see" in refusal
    assert re.search("Fix: .*folder that all workers share.* bucket", refusal)
    assert list_bucket(hub, f"{user.name}/own.zarr") == set()


@pytest.mark.long
def test_a_worker_has_the_size_that_was_asked_for_and_shares_only_the_bucket(hub: hubs.Hub, own: Any) -> None:
    """The Gateway has no option `worker_cores`; it offers sizes."""
    assert hub.is_isolated == mounts()
    assert said(own, "is_seen").split() == ["2", "s3://scratch/mathilde", *2 * [str(not hub.is_isolated)]]


@pytest.mark.long
def test_a_run_file_gets_a_cluster_whose_scheduler_ends_at_a_gigabyte(hub: hubs.Hub, user: HubUser) -> None:
    source = """
import time
from ogive.run import RunConfig
from ogive.run._scheduler import client_of
with client_of(RunConfig(output="nowhere", cluster="gateway", workers=1)) as client:
    print(client.submit(sum, [1, 2]).result())
    client.run_on_scheduler(lambda dask_scheduler: setattr(dask_scheduler, "ballast", b"x" * 2**30))
    end = time.monotonic() + 200
    while client.status == "running" and time.monotonic() < end:
        time.sleep(0.1)
    print("lost", client.status != "running")
"""
    before = set(running_in(hub.folder))
    nbformat.write(new_notebook(cells=[new_code_cell(source)]), hub.folder / "home" / user.name / "full.ipynb")
    assert re.search("^3$.*^lost True$", said(user.run_notebook("full.ipynb"), "ballast"), re.M | re.S)
    ends_with(hub, before)


BUCKET_IMAGES = f"""
import os, sys, tempfile
from pathlib import Path
import boto3, cv2
import ogive as og
sys.path.append({str(ROOT / "tests")!r})
from support.own_scenes import save, sentinel, texture

folder = os.environ["SCRATCH_BUCKET"] + "/images"
bucket, _, prefix = folder.removeprefix("s3://").partition("/")
with tempfile.TemporaryDirectory() as temporary:
    for k in range(3):
        save(file := Path(temporary, sentinel(10 * k, "B08")), texture((200, 200), (k, 2 * k)))
        boto3.client("s3").upload_file(str(file), bucket, prefix + "/" + file.name)

def dis(image1, image2):
    grey = [cv2.normalize(image, None, 0, 255, cv2.NORM_MINMAX, cv2.CV_8U) for image in (image1, image2)]
    flow = cv2.DISOpticalFlow_create(cv2.DISOPTICAL_FLOW_PRESET_MEDIUM).calc(*grey, None)
    return flow[..., 1], flow[..., 0]

cube = og.open_cube(og.search(None, source=folder))
with og.cluster.connect("gateway", workers=1) as client:
    store = og.write(og.track(cube, og.make_pairs(cube, days=(5, 25)), dis), folder + ".zarr", client=client)
velocity = og.open_velocity(store).compute()
print("velocity", velocity.sizes["mid_date"], float(velocity["vx"].median()), float(velocity["vy"].median()))
"""


@pytest.mark.long
def test_images_in_the_bucket_are_tracked_with_a_function_of_the_notebook(hub: hubs.Hub, user: HubUser) -> None:
    before = set(running_in(hub.folder))
    notebook = new_notebook(cells=[new_code_cell(BUCKET_IMAGES)])
    nbformat.write(notebook, hub.folder / "home" / user.name / "dis.ipynb")
    notebook = user.run_notebook("dis.ipynb")
    found = re.search("velocity (.*)$", said(notebook, "def dis"))
    assert found, str(notebook.cells[0].outputs)
    assert list(map(float, found[1].split())) == pytest.approx([3, 730, -365], rel=0.02)
    ends_with(hub, before)


WATCHED = [
    "import os\nimport ogive as og\nsample = og.sample()",
    'og.measure(sample.outlines, "2022", source=sample.catalog, output=os.environ["SCRATCH_BUCKET"] + "/watched")',
    'og.measure(sample.outlines, "2022", source=sample.catalog, max_cloud=160)',
]


@pytest.mark.long
def test_a_running_a_finished_and_a_refused_cell_in_the_browser(hub: hubs.Hub, tmp_path: Path) -> None:
    """The screenshots stay in the test's folder."""
    before = set(running_in(hub.folder))
    with browser.watched(hub.url, size=(1280, 900), scrolls=True, timeout=WAIT) as seen:
        page = seen.page
        log_in(page, hub, "nora")
        kernel = {"kernelspec": {"name": "python3", "display_name": "Python 3"}}
        cells = [new_markdown_cell("# Watched"), *map(new_code_cell, WATCHED)]
        nbformat.write(new_notebook(cells=cells, metadata=kernel), hub.folder / "home" / "nora" / "watched.ipynb")
        page.goto(f"{hub.url}/user/nora/lab/tree/watched.ipynb?reset")
        page.get_by_role("heading", name="Watched").click()
        run_all(page)
        page.get_by_text(re.compile(r"^\d+ s +\w+ing ")).wait_for()
        page.get_by_text("[1]:").wait_for()
        page.get_by_text(re.compile(r"^[1-9]\d* s +\w+ing ")).wait_for()
        page.screenshot(path=tmp_path / "running.png")
        page.get_by_text("(ipykernel) | Idle").wait_for()
        page.get_by_text("%tb shows the traceback").scroll_into_view_if_needed()
        page.screenshot(path=tmp_path / "refused.png")
        assert page.locator('.jp-OutputArea-output[data-mime-type$="stderr"]').count() == 1
        page.get_by_text("The report", exact=True).click()
        report = page.frame_locator('iframe[title="Report"]')
        report.locator("img").first.scroll_into_view_if_needed()
        page.screenshot(path=tmp_path / "finished.png")
        assert seen.outside == []
    with HubUser(hub, "nora", timeout=WAIT):  # her server ends with this
        pass
    ends_with(hub, before)


DAY = [
    """import dask_gateway, xarray as xr
import ogive as og
sample = og.sample()
def measure(dates="2022", **more):
    return og.measure(sample.outlines, dates, source=sample.catalog, pairs={"days": (10, 40)}, **more)
client = og.cluster.connect("gateway", workers=1)""",
    'first = measure(output="home run")\nfirst',
    "first.open_map()",
    """import time
gateway = dask_gateway.Gateway()
gateway.stop_cluster(gateway.list_clusters()[0].name)
while client.status == "running":
    time.sleep(0.1)
measure(output="nowhere", client=client)""",
    """print("cells:", int(xr.open_zarr("home run/map.zarr")["v"].count().load()))
local = og.cluster.connect("local", workers=1)""",
]


def run_cell(page: Any, position: int) -> Any:
    """Run a code cell by the keyboard, and return its outputs."""
    cell = page.locator(".jp-CodeCell").nth(position)
    cell.locator(".cm-content").click()
    page.keyboard.press("Control+Enter")
    return cell.locator(".jp-OutputArea")


def open_dashboard(page: Any, outputs: Any, hub: hubs.Hub) -> None:
    with page.context.expect_page() as opened:
        outputs.get_by_role("link", name="Dashboard of the cluster").click()
    opened.value.locator("canvas").first.wait_for()
    assert opened.value.url.startswith(hub.url)
    opened.value.close()


@pytest.mark.long
def test_links_lead_somewhere_and_an_ended_cluster_blocks_nothing(hub: hubs.Hub, tmp_path: Path) -> None:
    """A local run beside an open Gateway client, which then ends."""
    before = set(running_in(hub.folder))
    with browser.watched(hub.url, size=(1280, 900), scrolls=True, timeout=WAIT) as seen:
        page = seen.page
        log_in(page, hub, "ida")
        page.get_by_role("link", name="Can I trust this map?").first.click()
        page.locator(".lm-TabBar-tabLabel", has_text="trust.md").wait_for()
        kernel = {"kernelspec": {"name": "python3", "display_name": "Python 3"}}
        cells = [new_markdown_cell("# A day"), *map(new_code_cell, DAY)]
        nbformat.write(new_notebook(cells=cells, metadata=kernel), hub.folder / "home" / "ida" / "day.ipynb")
        page.goto(f"{hub.url}/user/ida/lab/tree/day.ipynb?reset")
        page.get_by_role("heading", name="A day").click()
        page.get_by_text("(ipykernel) | Idle").wait_for()
        open_dashboard(page, run_cell(page, 0), hub)

        outputs = run_cell(page, 1)
        outputs.get_by_text(re.compile("reading and matching")).wait_for()
        page.get_by_role("button", name="Interrupt the kernel").click()
        outputs.get_by_text("Finished blocks are kept").wait_for()
        assert "Traceback" not in outputs.inner_text()
        run_cell(page, 1).get_by_role("link", name="home run/report.html").click()
        browser.follow_report(page.frame_locator(".jp-HTMLViewer iframe"))
        page.screenshot(path=tmp_path / "report.png")
        page.locator(".lm-DockPanel .lm-TabBar-tabLabel", has_text="day.ipynb").click()

        run_cell(page, 2).get_by_text(re.compile("Place: .*Period: 2022.*Unit: meter/year")).wait_for()
        page.screenshot(path=tmp_path / "map.png")
        run_cell(page, 3).get_by_text("cluster: has ended").wait_for()
        page.get_by_text("(ipykernel) | Idle").wait_for()  # until then, the error cancels any cell that is sent
        outputs = run_cell(page, 4)
        outputs.get_by_text(re.compile("cells: |Error")).first.wait_for()
        assert re.match(r"cells: \d+", outputs.inner_text().strip())
        open_dashboard(page, outputs, hub)
        page.screenshot(path=tmp_path / "ended.png")
        assert seen.outside == []
    with HubUser(hub, "ida", timeout=WAIT):  # her server ends with this
        pass
    ends_with(hub, before)


def test_workers_without_a_disk_of_their_own_are_the_fallback(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    assert bool(hubs.make_pod_command(tmp_path)) == mounts()
    monkeypatch.setenv("PATH", str(tmp_path))  # a system without unshare
    assert hubs.make_pod_command(tmp_path) == []


@pytest.mark.long
def test_only_this_machine_is_listened_on(hub: hubs.Hub, own: Any) -> None:
    """By the hub, the server of a user, a scheduler and a worker."""
    addresses = {
        c.laddr.ip for p in running_in(hub.folder) for c in p.net_connections() if c.status == psutil.CONN_LISTEN
    }
    assert addresses == {"127.0.0.1"}


@pytest.mark.long
def test_the_dask_panel_finds_the_dashboard(hub: hubs.Hub, user: HubUser, own: Any) -> None:
    """Of the cluster of the notebook that is open, and shows what it draws."""
    with browser.watched(hub.url, size=(1280, 900), scrolls=True, timeout=WAIT) as seen:
        page = seen.page
        log_in(page, hub, user.name)
        page.goto(f"{hub.url}/user/{user.name}/lab/tree/own.ipynb?reset")
        page.get_by_role("heading", name="Watched").click()
        page.get_by_text("(ipykernel) | Idle").wait_for()
        assert page.get_by_role("link", name=f"{GATEWAY}/clusters/").get_attribute("href").startswith(hub.url)
        page.locator("[data-id=dask-dashboard-launcher]").click()
        page.locator(".dask-URLInput button, .dask-URLInput jp-button").first.click()
        page.get_by_role("button", name="Task Stream").click()
        page.frame_locator(".dask-DaskDashboard-widget iframe").locator("canvas").first.wait_for()
        assert page.get_by_text("Jupyter news").count() == 0
        assert seen.outside == []


@pytest.mark.slow
def test_the_gateway_refuses_who_has_no_token(hub: hubs.Hub, user: HubUser) -> None:
    def status(headers: dict[str, str]) -> int:
        return requests.get(f"{hub.url}{GATEWAY}/api/v1/clusters/", headers=headers, timeout=WAIT).status_code

    assert status(_as(user.token())) == 200
    assert status({}) == 401
    assert status(_as("0" * 32)) == 500
    # A token of the user that is not meant for the Gateway.
    assert status(_as(user.token("read:users:name!user"))) == 401
    with pytest.raises(ClusterError, match="let us have a cluster"):
        cluster.connect("gateway", address=f"{hub.url}{GATEWAY}", auth=JupyterHubAuth("0" * 32), timeout=WAIT)


@pytest.mark.slow
def test_the_hub_refuses_a_wrong_password_and_keeps_its_own(hub: hubs.Hub) -> None:
    with pytest.raises(PermissionError, match="refused mathilde: 403"):
        HubUser(hub, "mathilde", "wrong")
    secret = hub.folder / "hub.json"
    assert secret.stat().st_mode & 0o077 == 0
    assert hub.password not in hub.log.read_text()


@pytest.mark.long
def test_a_second_hub_leaves_the_first_alone(
    hub: hubs.Hub, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    """Neither in its folder nor on its port."""
    before, secret = running_in(hub.folder), (hub.folder / "hub.json").read_bytes()
    monkeypatch.setattr(hubs, "_end_by_signals", lambda: None)  # the signals of these tests are pytest's

    def refusal(*options: str) -> str:
        monkeypatch.setattr(sys, "argv", ["hub", *options])
        with pytest.raises(SystemExit) as stopped:
            hubs.main()
        assert capsys.readouterr().out == ""
        return str(stopped.value)

    found = f"{hub.folder} .*{hub.url}, process {hub.server.pid}"
    assert re.fullmatch(f"hub: runs already .*{found}.* Fix: .*another folder", refusal("--folder", str(hub.folder)))
    port = hub.url.rpartition(":")[2]
    taken = refusal("--folder", str(tmp_path), "--port", port)
    assert re.fullmatch(f"port: must be free .*{port}: Address already in use.* Fix: .*another.*", taken)
    assert running_in(hub.folder) == before
    assert (hub.folder / "hub.json").read_bytes() == secret
