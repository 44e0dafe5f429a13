"""One glacier on real clusters: workers take previews, map and series, and the stores have the bits of a local run."""

import json
import os
import shutil
import sys
from collections import defaultdict

import geopandas as gpd
import pytest
import shapely
import xarray as xr

import ogive as og
from ogive import run
from ogive.run._steps.series import plan_series
from ogive.run.config import MAP, SERIES, VELOCITY
from support import programs
from support.buckets import bucket_server
from support.gateway import gateway_server
from support.pods import HOME, pods
from support.runs import answer_only
from support.valley import LEFT, TOP, Valley

pytestmark = [pytest.mark.long, pytest.mark.skipif(sys.platform != "linux", reason="pods and peaks need Linux")]
WAIT = 240.0
SETTINGS = {
    "area": "RGI2000-v7.0-G-11-00001",
    "source": "images",
    "outlines": "ice.gpkg",
    "cube": {"buffer": 6000},
    "stable": {"rock": "rock.gpkg"},
    "kernel": {"name": "ncc", "chip": 16, "search": 3, "step": 8, "refine": "quadric"},
    "pairs": {"days": [4, 10]},
    "invert": {"every": "30D"},
    "progress": False,
}


def list_settings(folder):
    paths = {name: str(folder / SETTINGS[name]) for name in ("source", "outlines")}
    return SETTINGS | paths | {"stable": {"rock": str(folder / "rock.gpkg")}}


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    """Scenes for three tasks of previews, and their run on threads. Of its 2 x 3 columns, the last two are empty."""
    folder = tmp_path_factory.mktemp("glacier")
    valley = Valley(folder, [(40, 30, 150.0)], (400, 640), misplaced_px=0.3)
    valley.images(*range(0, 170, 5))
    valley.outlines().to_file(folder / "ice.gpkg")
    gpd.GeoSeries([shapely.box(LEFT + 1000, TOP - 4000, LEFT + 4000, TOP)], crs=32632).to_file(folder / "rock.gpkg")
    with answer_only():
        og.measure(**list_settings(folder), output=folder / "threads")
    return folder


def assert_same_bits(folder, output):
    for name in (VELOCITY, MAP, SERIES):
        xr.testing.assert_equal(og.open_velocity(f"{output}/{name}"), og.open_velocity(folder / "threads" / name))


def test_empty_columns_have_no_file_and_read_like_computed_ones(folder, tmp_path):
    path = folder / "threads" / SERIES
    stored = og.open_velocity(path)
    assert (len(list(path.glob("vx/c/*/*/*"))), stored["vx"].data.npartitions) == (4, 6)
    assert og.verify(path).empty
    config = run.load(folder / "threads" / "run.json")
    series = plan_series(config, og.open_velocity(folder / "threads" / VELOCITY)).series
    whole = og.write(series, tmp_path / "whole.zarr", progress=False)
    xr.testing.assert_equal(stored, og.open_velocity(whole))
    xr.testing.assert_equal(xr.open_zarr(path), xr.open_zarr(whole))


def test_workers_with_disks_of_their_own_share_the_steps(folder, tmp_path):
    output = tmp_path / "shared" / "out"
    with pods(tmp_path, count=2) as client, answer_only():
        client.get_task_stream()  # begins to record
        og.measure(**list_settings(folder), output=output, client=client)
        tasks = client.get_task_stream()
    series = next(task["key"][0] for task in reversed(tasks) if task["key"][0].startswith("block-"))
    workers = defaultdict(set)
    for task in tasks:
        for mark, kind in {"preview": "previews", "mean-map": "map", "_fit_twice": "map", series: "series"}.items():
            if mark in str(task["key"]):
                workers[kind].add(task["worker"])
    assert {kind: len(names) for kind, names in workers.items()} == {"previews": 2, "map": 2, "series": 2}
    assert_same_bits(folder, output)


def test_scenes_that_only_the_notebook_sees_are_previewed_there(folder, tmp_path):
    with pods(tmp_path) as client, client.as_current():
        shutil.copytree(folder / "images", HOME / "images")
        config = run.load(folder / "threads" / "run.json")
        search = config.search.model_copy(update={"source": str(HOME / "images")})
        cube, _ = run.prepare(config.model_copy(update={"search": search, "output": str(HOME / "out")}))
    assert cube.sizes["time"] == 34


NOTEBOOK = """
import json, os, resource, signal, sys
from contextlib import suppress
from pathlib import Path
from unittest import mock
import ogive as og
from dask_gateway import BasicAuth
from distributed import WorkerPlugin
from ogive.run import _run

class Killer(WorkerPlugin):
    # Kills the first worker that begins a column of the map, and the first that begins one of the series.
    def transition(self, key, start, finish, **_):
        is_series = "block-" in str(key) and (notes / "has series").exists()
        if finish != "executing" or not (is_series or "mean-map" in str(key)):
            return
        kind = "series" if is_series else "map"
        with (notes / kind).open("a") as file:
            print(key, file=file)
        with suppress(FileExistsError):
            (notes / f"killed in {kind}").touch(exist_ok=False)
            os.kill(os.getpid(), signal.SIGKILL)

def announce(function):
    def announced(*arguments):
        (notes / "has series").touch()
        return function(*arguments)
    return announced

settings, options = map(json.loads, sys.argv[1:3])
options["auth"] = BasicAuth(password=options["auth"])
notes = Path.cwd()
resource.setrlimit(resource.RLIMIT_DATA, (2 * 10**9,) * 2)
with og.cluster.connect("gateway", workers=2, **options) as client:
    client.register_plugin(Killer())
    with mock.patch.object(_run, "leave_out_empty_columns", announce(_run.leave_out_empty_columns)):
        og.measure(**settings, client=client)
"""


def test_a_small_notebook_runs_on_a_gateway_into_a_bucket_though_workers_die(folder, tmp_path):
    with bucket_server() as bucket, gateway_server(timeout=WAIT, start_timeout=WAIT) as server:
        keys = {name: value for name, value in os.environ.items() if name.startswith("AWS_")}
        settings = list_settings(folder) | {"output": f"{bucket}/out"}
        options = server.options | {"timeout": WAIT, "environment": keys, "auth": server.options["auth"].password}
        programs.run(NOTEBOOK, json.dumps(settings), json.dumps(options), folder=tmp_path, timeout=1200)
        assert_same_bits(folder, f"{bucket}/out")
    assert (tmp_path / "killed in map").exists()
    assert len((tmp_path / "series").read_text().splitlines()) == 4 + 1, "only the column that was killed is repeated"
