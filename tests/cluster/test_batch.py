"""Batch clusters: their settings in a run file, and runs on a real SLURM."""

import re
import subprocess
import sys
from pathlib import Path

import dask
import pytest
import yaml

import ogive as og
from ogive.errors import ClusterError, ParameterError
from ogive.run._scheduler import list_cluster_options
from ogive.run.script import script
from ogive.track import blocks
from support import ROOT, nodes
from support.error_fields import raises_with
from support.runs import answer_only
from support.same_arrays import find_differences, read_arrays
from support.sample import shared_sample
from support.slurm import list_jobs, slurm_node
from support.waiting import wait_until


def load(folder, text):
    (folder / "run.yaml").write_text(f"search: {{source: images}}\n{text}", encoding="utf-8")
    return og.run.load(folder / "run.yaml")


def test_a_run_file_describes_its_jobs_and_its_wait(tmp_path):
    config = load(tmp_path, "cluster: slurm\njobs: {cores: 4, memory: 16 GB, walltime: 1:00:00}\npatience: 7200")
    expected = {"cores": 4, "memory": "16 GB", "walltime": "1:00:00", "timeout": 14400}
    assert list_cluster_options(config) == expected
    assert "cores=4, memory='16 GB', walltime='1:00:00', timeout=14400.0)" in script(config)
    assert list_cluster_options(config.model_copy(update={"cluster": "local"})) == {"timeout": 14400}


@pytest.mark.parametrize("setting", [r'queue: "a\ntouch b"', "interface: $(touch b)", "account: --wrap", "python: sh"])
def test_a_run_file_puts_no_code_into_a_job_script(tmp_path, setting):
    with raises_with(ParameterError, rule="jobs"):
        load(tmp_path, f"cluster: slurm\njobs:\n  {setting}")


def test_a_run_file_takes_its_cluster_from_the_variables_of_a_job(tmp_path, monkeypatch):
    monkeypatch.setenv("SLURM_JOB_ID", "7")
    monkeypatch.setenv("SLURM_NTASKS", "12")
    config = load(tmp_path, "cluster: dask-$SLURM_JOB_ID.json\nworkers: $SLURM_NTASKS")
    assert (config.cluster, config.workers) == (str(tmp_path / "dask-7.json"), 12)
    (tmp_path / "local").mkdir()
    assert load(tmp_path, "cluster: local").cluster == "local"
    with raises_with(ParameterError, what="workers$", rule="variable NOT_SET"):
        load(tmp_path, "workers: $NOT_SET")


@pytest.mark.slow
def test_jobs_that_cannot_be_submitted_are_refused_at_once(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path))
    with raises_with(ParameterError, what="^oar$", rule="cores and memory", fix="jobs.cores"):
        og.cluster.connect("oar")
    with raises_with(ClusterError, what="^slurm$", value="sbatch", fix="node that can submit"):
        og.cluster.connect("slurm", cores=1, memory="1GB", scheduler_options={"host": "127.0.0.1"})
    assert list(tmp_path.iterdir()) == []


@pytest.fixture(scope="module")
def ended_jobs():
    """The log of a SLURM that has room for a client and two workers."""
    with slurm_node(cores=3) as log:
        yield log


@pytest.fixture
def _on_loopback(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("DASK_JOBQUEUE__SLURM__INTERFACE", "lo")
    monkeypatch.setenv("PYTHONPATH", str(ROOT / "tests"))
    with dask.config.set({"jobqueue.slurm.interface": "lo"}):
        yield


def write_run_file(folder, **settings):
    """The sample's run file, with its output in a folder."""
    config = og.run.load(shared_sample().folder / "run.yaml")
    content = config.model_dump(mode="json", exclude_unset=True) | {"output": str(folder / "result")} | settings
    folder.mkdir(exist_ok=True)
    (folder / "run.yaml").write_text(yaml.safe_dump(content), encoding="utf-8")
    return folder / "run.yaml"


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory):
    folder = tmp_path_factory.mktemp("threads")
    with answer_only():
        og.run.run(og.run.load(write_run_file(folder)), progress=False)
    return read_arrays(folder / "result")


@pytest.mark.long
@pytest.mark.usefixtures("ended_jobs", "_on_loopback")
def test_slurm_s_refusal_is_passed_on():
    with raises_with(ClusterError, what="^slurm$", value="nvalid partition"):
        og.cluster.connect("slurm", cores=1, memory="1GB", queue="nowhere")


@pytest.mark.long
@pytest.mark.usefixtures("_on_loopback")
def test_a_run_outlasts_the_time_limit_of_its_jobs_several_times(ended_jobs, undisturbed, tmp_path, monkeypatch):
    """A minute is SLURM's shortest limit. The fourth job waits in the queue until another has ended."""
    monkeypatch.setenv("DASK_DISTRIBUTED__WORKER__PRELOAD", "['support.nodes']")
    monkeypatch.setenv(nodes.PAUSE_S, "14")
    monkeypatch.setattr(blocks, "BATCH", 1)  # else each store is one block
    jobs = {"cores": 1, "memory": "3GB", "walltime": "00:01:00"}
    config = og.run.load(write_run_file(tmp_path, cluster="slurm", workers=4, jobs=jobs))
    with answer_only():
        og.run.run(config, progress=False)
    assert find_differences(read_arrays(tmp_path / "result"), undisturbed) == []
    wait_until(lambda: not list_jobs())
    assert ended_jobs.read_text(encoding="utf-8").count("JobState=TIMEOUT") >= 3 * 3


@pytest.mark.long
@pytest.mark.usefixtures("ended_jobs", "_on_loopback")
def test_the_manual_s_job_script_runs_without_a_home(undisturbed, tmp_path, monkeypatch):
    """The client is a job itself. Only its request and its environment differ from the manual's."""
    page = (ROOT / "docs/operators.md").read_text(encoding="utf-8")
    (settings,) = re.findall(r"```yaml\n(cluster: slurm.*?)```", page, re.DOTALL)
    (job,) = re.findall(r"```bash\n(#!/bin/bash.*?)```", page, re.DOTALL)
    settings = yaml.safe_load(settings)
    write_run_file(tmp_path, **settings | {"workers": 2, "jobs": settings["jobs"] | {"cores": 1, "queue": "short"}})
    Path("job.sh").write_text(job.replace("~/ogive/.venv", sys.prefix), encoding="utf-8")
    monkeypatch.setenv("HOME", "/dev/null/home")
    done = subprocess.run(["sbatch", "--wait", "--cpus-per-task=1", "--output=log", "job.sh"], timeout=1800)
    assert done.returncode == 0, Path("log").read_text(encoding="utf-8")
    assert "Traceback" not in Path("log").read_text(encoding="utf-8")
    assert find_differences(read_arrays(tmp_path / "result"), undisturbed) == []
