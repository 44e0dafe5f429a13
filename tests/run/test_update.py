"""Updates: a run that gets new scenes is the run that had them from the start, and nothing is done twice."""

import json
import logging
import shutil
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
import pytest
import xarray as xr
from typer.testing import CliRunner

import ogive as og
from ogive import run, store
from ogive.cli import app
from ogive.errors import OgiveError, ParameterError, StoreError
from ogive.run._stages import record_report
from ogive.run.config import MAP, MATCHES, SERIES, VELOCITY
from support import long
from support.runs import INVERTED, READER, counted_run, run_file, skip_error_check, unreadable
from support.synthetic.stores import contents

pytestmark = pytest.mark.slow

FIRST = ["2021-07-01", "2021-07-06", "2021-07-11", "2021-07-21", "2021-07-26", "2021-07-31"]
# The rock moves by 0.78 m a day, and offsets are corrected up to 30 m: in all pairs of HALF, but not in all of LATE.
LATE, HALF = "2021-08-10 with_a_long_name", "2021-08-07 half"
BETWEEN, BEFORE = "2021-07-16", "2021-06-25"


def done(folder: Path, scenes: list[str]) -> Path:
    """The folder of a finished run."""
    with skip_error_check():
        run.run(run.load(run_file(folder, scenes)), progress=False)
    return folder / "result"


@pytest.fixture(autouse=True)
def _counted() -> Iterator[None]:
    with counted_run(), skip_error_check():
        yield


@pytest.fixture(scope="module")
def finished(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A finished run of the first scenes; copy it before you change it."""
    with counted_run():
        return done(tmp_path_factory.mktemp("finished") / "job", FIRST)


class Workers:
    """A cluster that is asked for, and has no worker but this process."""

    opened, closed = 0, 0

    def __enter__(self) -> None:
        Workers.opened += 1

    def __exit__(self, *error: object) -> None:
        Workers.closed += 1


@dataclass(frozen=True)
class Extended:
    """The finished run after an update with a late scene; copy it, too."""

    result: Path
    reads: list[Any]
    """Scenes and shapes of the windows that the update read."""
    clusters: tuple[int, int]
    """How many it opened and closed."""


@pytest.fixture(scope="module")
def extended(finished: Path, tmp_path_factory: pytest.TempPathFactory) -> Extended:
    job = copied(finished, tmp_path_factory.mktemp("extended") / "job")
    title = "scenes of https://me:password@host.org/search?token=signature"
    with counted_run(), skip_error_check(), mock.patch.object(run._scheduler, "connect", return_value=Workers()):
        update(run_file(job, [*FIRST, LATE], title=title, cluster="local"))
        return Extended(job / "result", list(READER.reads), (Workers.opened, Workers.closed))


@pytest.fixture(scope="module")
def complete(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A run that had all scenes from the start."""
    with counted_run():
        return done(tmp_path_factory.mktemp("complete") / "job", sorted([*FIRST, LATE, BETWEEN, BEFORE]))


def copied(result: Path, job: Path) -> Path:
    """A copy of a run's folder, in which nothing is new."""
    shutil.copytree(result.parent, job)
    # The copy lies elsewhere, which its run file says.
    (job / "result" / "run.json").write_text(run.load(job / "run.yaml").model_dump_json(indent=2))
    record_report(job / "result")
    return job


@pytest.fixture
def job(finished: Path, tmp_path: Path) -> Path:
    return copied(finished, tmp_path / "job")


def update(path: Path) -> run.RunResult:
    return og.update(run.load(path), progress=False)


def assert_same_store(ours: Path, theirs: Path) -> None:
    xr.testing.assert_equal(store.open_store(ours).compute(), store.open_store(theirs).compute())


@pytest.mark.parametrize(
    ("command", "names"),
    [
        (run.run, [MATCHES, VELOCITY, MAP, SERIES]),
        *long((og.update, [MATCHES, VELOCITY, MAP, SERIES])),
    ],
)
def test_lost_chunks_are_computed_again(job: Path, finished: Path, command: Any, names: list[str]) -> None:
    for name in names:
        shutil.rmtree(job / "result" / name / "vx" / "c")
    command(run.load(job / "run.yaml"), progress=False)
    for name in names:
        assert_same_store(job / "result" / name, finished / name)


@pytest.mark.parametrize(
    ("last_lost", "overwrite"),
    [("matches.zarr.ledger/plan.json", False), *long(("velocity.zarr.ledger/plan.json", True))],
)
def test_a_run_whose_old_files_have_expired_is_repaired(
    job: Path, finished: Path, last_lost: str, overwrite: bool
) -> None:
    output = job / "result"
    limit = (output / last_lost).stat().st_mtime_ns
    for file in [file for file in output.rglob("*") if file.is_file() and file.stat().st_mtime_ns <= limit]:
        file.unlink()
    run.run(run.load(job / "run.yaml"), progress=False, overwrite=overwrite)
    for name in (MATCHES, VELOCITY, MAP, SERIES):
        assert_same_store(output / name, finished / name)


def by_pair(path: Path) -> xr.Dataset:
    """A velocity as it is stored, with its pairs in the order of their images' names."""
    ds = store.open_store(path).compute()
    names = [f"{one} {two}" for one, two in zip(ds["image_id1"].values, ds["image_id2"].values, strict=True)]
    return ds.isel(mid_date=np.argsort(names)).drop_vars("pair_id").drop_attrs()


def files(folder: Path) -> dict[Path, int]:
    return {p: p.stat().st_mtime_ns for p in folder.rglob("*") if p.is_file()}


@pytest.mark.guard
def test_new_scenes_before_between_and_after(job: Path, complete: Path) -> None:
    path = run_file(job, [LATE, *FIRST, BETWEEN, BEFORE])
    result = update(path)
    for name in (MATCHES, VELOCITY):
        ours = store.open_velocity(job / "result" / name)
        assert sorted(ours["pair_id"].values) == list(range(ours.sizes["mid_date"]))
        xr.testing.assert_identical(by_pair(job / "result" / name), by_pair(complete / name))
        assert store.verify(job / "result" / name).empty
        assert np.isfinite(ours["vx"].values).mean() > 0.5
    matches, velocity = (store.open_velocity(path) for path in (result.matches, result.velocity))
    assert velocity.indexes["mid_date"].is_monotonic_increasing
    assert not matches.indexes["mid_date"].is_monotonic_increasing
    assert og.validate.ground_hold_out(matches, velocity["stable_ground"] == 1, filtered=velocity, pairs=2).scores[
        "count"
    ]
    assert result.series is not None
    ours, theirs = (store.open_velocity(p).compute() for p in (result.series, complete / SERIES))
    xr.testing.assert_equal(ours["vx"], theirs["vx"])
    assert ours["n_pairs"].equals(theirs["n_pairs"])
    assert len(result.tables["Pairs"]) == len(store.open_velocity(result.matches)["mid_date"])
    assert json.loads((job / "result" / "run.json").read_text())["output"] == str(job / "result")


def test_only_new_pairs_are_matched(finished: Path, extended: Extended) -> None:
    count = store.open_velocity(finished / MATCHES).sizes["mid_date"]
    after = store.open_velocity(extended.result / MATCHES)
    more = after.sizes["mid_date"] - count
    assert more == len(FIRST)
    assert all("with_a_long_name" in name for name in after["image_id2"].values[count:])
    # Old scenes are read for the new pairs alone, once for each block, and never looked at again.
    tiles, batches = 3, len(after.chunks["mid_date"]) - count // 8
    looks = [r for r in extended.reads if max(r[1]) <= 33]
    assert len(looks) == 1
    assert len(extended.reads) - 1 <= tiles * (more + batches)
    then, now = (contents(result / MATCHES) for result in (finished, extended.result))
    full = {k: v for k, v in then.items() if "/c/0/" in k and k.count("/") == 4}
    assert len(full) > 30
    assert full.items() <= now.items()


@pytest.mark.long
def test_an_update_previews_only_new_scenes_and_states_its_cost(tmp_path: Path, capsys: pytest.CaptureFixture) -> None:
    """The scene of 2020 is in no pair, so only the run's record of its previews knows it."""
    scenes = ["2020-07-01", *FIRST[:3]]
    run.run(run.load(run_file(tmp_path, scenes, invert=None)), progress=False)
    READER.reads.clear()
    og.update(run_file(tmp_path, [*scenes, BETWEEN], invert=None))
    assert not [read for read in READER.reads if "20200701" in str(read)]
    assert [read for read in READER.reads if "20210716" in str(read)]
    line = next(line for line in capsys.readouterr().err.splitlines() if "matching 3 new pairs" in line)
    assert "of memory" in line
    assert line.endswith("the later steps then repeat for all 6")


@pytest.mark.long
def test_nothing_new_is_nothing_done(job: Path, caplog: pytest.LogCaptureFixture) -> None:
    before = files(job / "result")
    READER.reads.clear()
    INVERTED.clear()
    with caplog.at_level(logging.INFO, "ogive"):
        result = update(job / "run.yaml")
    assert "nothing new" in caplog.text
    assert READER.reads == []
    assert [rows for _, rows, _ in INVERTED] == [1], "the sample of rock shows that the stored series is still right"
    assert files(job / "result") == before
    assert result.tables == {}
    told = CliRunner().invoke(app, ["update", str(job / "run.yaml")])
    assert told.exit_code == 0, told.output
    assert "report.html" in told.output
    assert files(job / "result") == before
    assert og.update(job / "result", progress=False).report == result.report


@pytest.mark.long
def test_offsets_of_images_that_the_map_finds_renew_all_tiles(job: Path) -> None:
    """The error that remains of the offsets is shared by all cells, also by those without a new vector."""
    INVERTED.clear()
    result = update(run_file(job, [*FIRST, "2021-08-10 half"]))
    velocity, mean = store.open_store(result.velocity), store.open_store(job / "result" / MAP)
    assert (velocity["stable_shift_flag"].values == 0).sum() == 1
    is_new = (velocity["acquisition_date_img2"] > np.datetime64(FIRST[-1])).values
    assert is_new.sum() == len(FIRST)
    assert velocity["vx"][is_new, :, 64:].isnull().all()
    assert len([s for s in INVERTED if s[1] > 1]) == 3
    series, whole = store.open_velocity(job / "result" / SERIES), og.invert(velocity, every="10D", mean=mean)
    for name, values in whole.compute().data_vars.items():
        np.testing.assert_array_equal(series[name].values, values.values, err_msg=str(name))


@pytest.mark.parametrize(
    ("sections", "error", "named"),
    [
        ({"kernel": {"name": "ncc", "chip": 24, "search": 3, "step": 4}}, ParameterError, "kernel: must be that of"),
        ({"stack": "30D"}, ParameterError, "stack"),
        ({"output": "elsewhere"}, ParameterError, "holds no run"),
    ],
)
def test_what_is_no_update_is_refused(job: Path, sections: dict[str, Any], error: type[OgiveError], named: str) -> None:
    before = files(job / "result")
    with pytest.raises(error, match=named):
        og.update(run_file(job, [*FIRST, LATE], **sections), progress=False)
    assert files(job / "result") == before


def test_an_extended_run_points_to_update(extended: Extended, tmp_path: Path) -> None:
    job = copied(extended.result, tmp_path / "job")
    with pytest.raises(StoreError, match=r"was extended since.*ogive update"):
        run.run(run.load(run_file(job, FIRST)), progress=False)


def test_the_cluster_of_a_run_ends_with_it_and_secrets_are_not_kept(
    extended: Extended, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    assert extended.clusters == (1, 1)
    text = (extended.result / "run.json").read_text()
    assert "https://host.org/search" in text
    assert "password" not in text
    assert "signature" not in text
    monkeypatch.setattr(run._scheduler, "connect", lambda *_, **__: Workers())
    job = copied(extended.result, tmp_path / "job")
    with pytest.raises(StoreError, match="was extended since"):
        run.run(run.load(run_file(job, FIRST, cluster="local")), progress=False)
    assert (Workers.opened, Workers.closed) == (2, 2)


@pytest.mark.long
def test_lost_blocks_of_an_extended_run_are_computed_again(extended: Extended, tmp_path: Path) -> None:
    job = copied(extended.result, tmp_path / "job")
    matches = job / "result" / MATCHES
    before = contents(matches)
    victim = next(p for p in sorted((matches / "vx" / "c" / "1").rglob("*")) if p.is_file())
    victim.write_bytes(b"torn")
    store.verify(matches, repair=True)
    READER.reads.clear()
    update(run_file(job, [*FIRST, LATE], workers=1))  # a second thread would take half of the block, and read again
    assert contents(matches) == before
    # These scenes have no files, so the run reads one pixel of each to learn that it can make its results again.
    windows = [scene for scene, shape in READER.reads if shape != (1, 1)]
    assert 0 < len(windows) <= len(FIRST) + 1
    assert len(READER.reads) - len(windows) <= len(FIRST) + 1


@pytest.mark.long
def test_what_was_begun_is_finished_first(job: Path, complete: Path) -> None:
    """A scene that came while an update lay dead does not undo what that one had matched."""
    path = run_file(job, [*FIRST, LATE])
    with unreadable("long", 602000), pytest.raises(StoreError, match="blocks failed"):
        update(path)
    half = store.status(job / "result" / MATCHES)
    assert half["new"] == len(FIRST)
    assert 0 < half["failed"] < half["blocks"]
    READER.reads.clear()
    update(run_file(job, [*FIRST, LATE, BETWEEN, BEFORE]))
    xr.testing.assert_identical(by_pair(job / "result" / VELOCITY), by_pair(complete / VELOCITY))
    said = json.loads(store.open_velocity(job / "result" / MATCHES).attrs["provenance"])["appended"]
    assert [entry["pairs"] for entry in said] == [len(FIRST), 2 * len(FIRST) + 3]
    assert store.status(job / "result" / MATCHES)["failed"] == 0


@pytest.mark.long
def test_without_the_scene_that_cannot_be_read_the_update_is_taken_back(job: Path) -> None:
    before = store.open_velocity(job / "result" / MATCHES).compute()
    with unreadable("long", 0), pytest.raises(StoreError, match="blocks failed"):
        update(run_file(job, [*FIRST, LATE]))
    update(run_file(job, FIRST))
    assert "new" not in store.status(job / "result" / MATCHES)
    assert store.verify(job / "result" / MATCHES).empty
    xr.testing.assert_identical(store.open_velocity(job / "result" / MATCHES).compute(), before)


@pytest.mark.long
def test_errors_that_come_from_all_pairs_are_renewed_with_them(tmp_path: Path) -> None:
    """Without stable ground the ice gives the registration error, so an update must end as one run of all scenes."""
    no_rock = {"stable": {"find": False}}
    for name, scenes in (("job", FIRST), ("whole", [*FIRST, HALF])):
        run.run(run.load(run_file(tmp_path / name, scenes, **no_rock)), progress=False)
    job, whole = tmp_path / "job" / "result", tmp_path / "whole" / "result"
    before = store.open_velocity(job / VELOCITY)["vx_registration_error"].values
    update(run_file(tmp_path / "job", [*FIRST, HALF], **no_rock))
    after = store.open_velocity(job / VELOCITY)["vx_registration_error"].values
    assert not np.array_equal(after[: before.size], before)
    xr.testing.assert_identical(by_pair(job / VELOCITY), by_pair(whole / VELOCITY))
    ours, theirs = (store.open_velocity(folder / SERIES)["vx_error"] for folder in (job, whole))
    xr.testing.assert_allclose(ours, theirs, rtol=1e-2)
    written = files(job)
    update(tmp_path / "job" / "run.yaml")
    assert files(job) == written
