"""Any sequence of runs, kills and updates ends with the values of one new run, or says why not."""

import random
import shutil
from contextlib import suppress
from functools import cache
from typing import NamedTuple

import pytest

import ogive as og
from ogive.run import RunConfig, _chain
from ogive.run._current import is_current, renew
from ogive.run._stages import AFTER_MATCHING, STAGES, explain_outdated
from ogive.scenes.local import write_items
from support import ROOT, life, long
from support.empty_stages import empty_stages, read_report
from support.items import GRID, make_item

DATES = ["2021-07-01", "2021-07-21", "2021-07-25", "2021-07-16", "2021-08-25", "2021-09-04"]
"""In the order in which they appear. The fourth displaces a pair, and the fifth needs a wider search."""
FILES = ("choices.json", "matches.zarr", "run.json", "files.json", "stages.json", "map.txt", "report.html", "next")
WRITES = (1, 2, 3, 5, 8, 13, 21, 1000)


class Job(NamedTuple):
    n_scenes: int = 2
    speed_limit: int = 100
    every: str = "10D"


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    with empty_stages():
        yield tmp_path_factory.mktemp("stages")


@cache
def make_items():
    return [make_item(0, date, GRID[:32, :32]) for date in DATES]


def configure(job, output):
    source = output.with_suffix(".json")
    source.unlink(missing_ok=True)
    write_items(make_items()[: job.n_scenes], source)
    return RunConfig(
        output=str(output),
        search={"source": str(source)},
        kernel="nothing",
        filters={"speed_limit": {"maximum": job.speed_limit}},
        invert={"every": job.every},
        workers=1,
    )


def call(command, config):
    if command == "update":
        og.update(config, progress=False)
    else:
        og.run.run(config, progress=False, overwrite=command == "overwrite")


def try_call(command, config):
    """Return the refusal, if there is one."""
    try:
        call(command, config)
    except og.OgiveError as error:
        return error


@cache
def make_new_run(folder, job):
    output = folder / "-".join(map(str, job))
    call("run", configure(job, output))
    return output


def assert_as_new_or_explained(folder, job, output):
    report = read_report(output)
    assert (report["values"] == read_report(make_new_run(folder, job))["values"]) == (not report["differences"])
    assert explain_outdated(configure(job, output)) == ""


def walk(folder, seed, n_steps):
    """Take random steps, each in a folder that a few others have worked in."""
    rng = random.Random(seed)
    output = folder / f"walk-{seed}"
    job = Job()
    for step in range(n_steps):
        if step % 10 == 0:
            shutil.rmtree(output, ignore_errors=True)
            job = Job(rng.choice([2, 3, 4]))
        more_scenes = {"n_scenes": min(job.n_scenes + 1, len(DATES))}
        job = job._replace(**rng.choice([{}, more_scenes, {"speed_limit": rng.choice([100, 200])}, {"every": "20D"}]))
        config = configure(job, output)
        command = rng.choice(["run", "update", "update", "overwrite"])
        if rng.random() < 0.5:
            kill = life.interrupt(rng.choice(FILES), rng.choice(WRITES), life.press_ctrl_c, repeat=True)
            with suppress(KeyboardInterrupt), kill:
                try_call(command, config)
            continue
        if refusal := try_call(command, config):
            other = "run" if command == "update" else "update"
            assert f"ogive {other}" in refusal.fix, "a refusal names the command that goes on"
            call(other, config)
        assert_as_new_or_explained(folder, job, output)


@pytest.mark.slow
@pytest.mark.guard
@pytest.mark.parametrize(("seed", "n_steps"), [(0, 20), *long((1, 100))])
def test_a_walk_ends_with_the_values_of_a_new_run_or_says_why_not(folder, seed, n_steps):
    walk(folder, seed, n_steps)


@pytest.mark.chaos(minutes=12)
def test_a_thousand_steps(folder):
    walk(folder, 2, 1000)


@pytest.mark.slow
def test_an_update_says_what_it_keeps_and_what_it_matches_again(folder, tmp_path, caplog):
    output = tmp_path / "out"
    call("run", configure(Job(3), output))
    call("update", configure(Job(4), output))
    assert read_report(output)["differences"] == ["it has 1 pair that a new run would not choose"]
    call("update", configure(Job(5), output))
    assert "present scenes need 24 px. So all pairs are matched again" in caplog.text
    assert read_report(output) == read_report(make_new_run(folder, Job(5)))


@pytest.mark.slow
def test_an_update_without_an_old_scene_keeps_its_choices_and_says_so(folder, tmp_path):
    output = tmp_path / "out"
    call("run", configure(Job(3), output))
    config = configure(Job(5), output)
    call("update", config.model_copy(update={"search": config.search.model_copy(update={"datetime": "2021-07-10/.."})}))
    assert "it keeps its first choices" in " ".join(read_report(output)["differences"])


@pytest.mark.slow
def test_an_update_of_a_run_that_was_killed_while_it_created_its_store_points_to_the_run(folder, tmp_path):
    config = configure(Job(), tmp_path / "out")
    store = tmp_path / "out/matches.zarr"

    def kill_once_it_exists():
        if store.exists():
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt), life.interrupt(store.name, 1, kill_once_it_exists, repeat=True):
        call("run", config)
    assert not (store / "zarr.json").exists()
    assert "ogive run" in try_call("update", config).fix
    call("run", config)
    assert_as_new_or_explained(folder, Job(), tmp_path / "out")


def test_a_stage_runs_if_an_input_has_changed_or_an_output_is_not_its_own(tmp_path):
    path = tmp_path / "result.txt"

    def runs(checksum):
        written = []
        renew(tmp_path, "stage", {"input": checksum}, [path], lambda: written.append(path.write_text(checksum)))
        return bool(written)

    assert [runs(checksum) for checksum in "aabba"] == [True, False, True, False, True]
    for harm in (path.unlink, lambda: path.write_text("b"), lambda: (tmp_path / "internal/stages.json").write_text("")):
        harm()
        assert not is_current(tmp_path, "stage", {"input": "a"}, [path])
        assert [runs("a"), runs("a")] == [True, False]


def test_a_stage_gets_only_its_settings_and_earlier_results():
    known = {"matches", "analyses"}
    for stage in AFTER_MATCHING:
        assert set(stage.inputs) <= known
        known.add(stage.result)
        selected = stage.select_settings(RunConfig())
        assert all(hasattr(selected, name) for name in stage.settings)
        assert not hasattr(selected, "pairs")
    assert list(_chain.FUNCTIONS) == [stage.function for stage in AFTER_MATCHING]


def test_the_architecture_shows_the_table_of_stages():
    text = (ROOT / "ARCHITECTURE.md").read_text(encoding="utf-8")
    for stage in STAGES:
        assert hasattr(og.run, stage.function)
        assert f"| `{stage.function}` | {', '.join(stage.inputs) or 'the plan'} | {', '.join(stage.settings)} |" in text
