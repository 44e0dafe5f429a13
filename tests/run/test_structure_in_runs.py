"""The section `structure` in a run: its results against the truth, its report, and its life in a run's folder."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import numpy as np
import pytest
import rasterio
import shapely
import xarray as xr
import yaml
from scipy import ndimage
from typer.testing import CliRunner

import ogive as og
from ogive import cli, flags, run, view
from ogive.core.kinds import kind_of
from ogive.errors import OgiveError, ParameterError
from ogive.run import summary
from ogive.run._analyses.base import Results
from ogive.run._steps.checks import RunCheck
from ogive.run.config import MATCHES
from ogive.structure._run import analysis, report
from ogive.structure._run.section import StructureSection
from support import long
from support.advice import assert_can_be_followed
from support.runs import blank_pictures, plain_report
from support.synthetic.bands import GLACIER, make_valley
from support.synthetic.calving import Fjord
from support.synthetic.rifts import Rift

pytestmark = pytest.mark.slow

FJORD = Fjord(shape=(160, 256), retreat=1500.0)
DATES = ["2020-06-01", "2020-06-17", "2020-07-03", "2020-07-19"]
FRONTS = {"fronts": True, "centreline": "line.gpkg", "front_width": 1000}
WHOLE = {"strain": True, "crevassing": True, "fractures": True, "check_outlines": True, **FRONTS}
KERNEL = {"name": "ncc", "chip": 24, "search": 8, "step": 8}


def invoke(*arguments: Any) -> str:
    result = CliRunner().invoke(cli.app, [str(a) for a in arguments], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return " ".join(result.stdout.split())


def change(folder: Path, structure: Any, *, end: str = DATES[2], **sections: Any) -> Path:
    settings = {
        "output": "velocity",
        "search": {"source": "scenes/items.json", "datetime": f"2020-05-01/{end}"},
        "pairs": {"days": [10, 35]},
        "kernel": KERNEL,
        "stable": {"ice": "fjord.gpkg", "buffer": 60},
        "invert": {"every": "16D"},
        "structure": structure,
    }
    (folder / "run.yaml").write_text(yaml.safe_dump(settings | sections))
    return folder / "run.yaml"


def times_of(folder: Path) -> dict[Path, int]:
    times = {path: path.stat().st_mtime_ns for path in folder.rglob("*") if path.is_file() and path.suffix != ".lock"}
    assert times
    return times


def results_in(output: Path) -> set[str]:
    return {name for name in StructureSection.list_all_results() if (output / name).exists()}


def count_beyond(velocity: xr.Dataset) -> int:
    """Count the vectors in the box that lie more than a pixel beyond the true front at the end of their period."""
    ends = velocity["time_bnds"].values[:, 1] if "time" in velocity.dims else velocity["acquisition_date_img2"].values
    y, x = velocity["y"].values[:, None], velocity["x"].values
    _, axis, end_x, _ = FJORD.centreline.total_bounds
    in_box = (np.abs(y - axis) < 490) & (x < end_x)
    beyond = np.array([in_box & (x > FJORD.front_x(end, y) + FJORD.pixel) for end in ends])
    return int((beyond & velocity["vx"].notnull().values).sum())


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    place = tmp_path_factory.mktemp("structure")
    # Dark ice covers the fjord and stands still, so that there are matches beyond the front.
    frozen = 130 * ndimage.gaussian_filter(np.random.default_rng(0).normal(size=FJORD.shape), 1)
    for path in FJORD.write(place / "scenes", DATES):
        with rasterio.open(path, "r+") as file:
            file.write((file.read(1) + frozen).astype("uint16"), 1)
    invoke("items", place / "scenes", "--relative-orbit", 1, "-o", place / "scenes/items.json")
    FJORD.centreline.to_file(place / "line.gpkg")
    FJORD.outline.assign(name="<i>fjord</i>").to_file(place / "fjord.gpkg")
    FJORD.fronts(DATES).to_file(place / "traced.gpkg")
    return place


@pytest.fixture(scope="module")
def result(folder: Path) -> run.RunResult:
    with blank_pictures():
        return run.run(run.load(change(folder, WHOLE)), progress=False)


@pytest.fixture
def plain() -> Iterator[None]:
    """Nothing is drawn, and the pairs are not scored."""
    with (
        mock.patch.object(summary, "write", plain_report),
        mock.patch.object(analysis, "view", mock.MagicMock(spec=view.__all__)),
        mock.patch.object(Results, "add_figure"),
        mock.patch("ogive.run._reporting.check_errors", return_value=RunCheck("", None, failed=False)),
    ):
        yield


@pytest.fixture
def restored(result: run.RunResult, folder: Path, tmp_path: Path, plain: None) -> Iterator[Path]:
    """The folder of the finished run, which is put back afterwards: in a copy, the scenes would be other files."""
    saved = shutil.copytree(folder / "velocity", tmp_path / "saved")
    yield folder
    shutil.rmtree(folder / "velocity")
    shutil.copytree(saved, folder / "velocity")
    change(folder, WHOLE)


def test_the_results_hold_the_truth(result: run.RunResult) -> None:
    assert {path.name for path in result.files} == results_in(result.report.parent)
    positions = result.read_front_positions()
    misses = positions["position"] - [FJORD.position(date) for date in DATES[:3]]
    assert (misses.abs() < 2 * positions["position_error"]).all()
    assert len(result.read_fronts()) == 3
    strain = result.open_strain().compute()
    assert strain["e1"].dims == ("y", "x")
    assert strain["e1"].count() > 100
    # The ice moves as a plate, and shears only where chips reach the walls.
    shear = strain["shear"].isel(x=slice(4, 10)).median("x").dropna("y").values
    assert shear[len(shear) // 2] < 0.02 < 0.1 < min(shear[0], shear[-1])
    # Three pairs cannot show that the plate is free of stress, so it is too noisy there.
    crevassing = result.open_crevassing().compute()
    assert crevassing["stress"].count() > 0
    assert (crevassing["stress"].notnull() | (crevassing["flag"] == 8)).sum() == strain["e1"].count()
    assert result.open_fractures()["time"].dt.date.values.astype(str).tolist() == [DATES[2]]
    assert result.read_outline_check()["kind"].tolist() == ["glacier"]


def test_no_velocity_is_delivered_beyond_the_front(result: run.RunResult) -> None:
    velocity, series = result.open_velocity().load(), result.open_series().load()
    assert count_beyond(og.open_velocity(result.matches)) > 20
    assert count_beyond(velocity) == count_beyond(series) == 0
    assert flags.has(velocity["flag"], flags.BEYOND_FRONT).any(["y", "x"]).all()
    assert float(series["vx"].isel(y=slice(6, 14)).median()) == pytest.approx(FJORD.speed, rel=0.02)


def test_the_report_shows_them_and_the_methods_cite_their_sources(result: run.RunResult) -> None:
    page = result.report.read_text(encoding="utf-8")
    for name in ("strain.png", "crevassing.png", "fractures.png", "front_positions.png"):
        assert f'alt="{report.FIGURES[name][0]}"' in page
    assert 'alt="Calving fronts, model-labelled"' in page
    assert "&lt;i&gt;fjord" in page
    assert "<i>fjord" not in page
    assert 'href="fronts.csv"' in page
    assert "Fix: set structure.temperature" in page
    assert "The calving front (model-labelled) retreated by" in result.notes["Structure"]
    assert len(json.loads(result.to_json())["tables"]["Calving front"]) == 3
    methods = og.methods(result)
    assert {"grinsted2024", "moon2008"} <= set(methods.keys)
    assert "Vectors beyond the calving front of their dates were removed" in methods.text
    for maps in (result.open_strain(), result.open_crevassing(), result.open_fractures()):
        assert set(kind_of(maps).flags.values()) - {"not_computed"} <= set(report.REASONS)


@pytest.mark.long
def test_a_finished_run_is_left_alone_and_its_stores_are_known(result: run.RunResult, folder: Path) -> None:
    output = result.report.parent
    before = times_of(output)
    with mock.patch("ogive.structure.find_fronts", side_effect=AssertionError):
        assert len(og.update(folder / "run.yaml", progress=False).read_fronts()) == 3
        text = invoke("explain", folder / "run.yaml")
    assert times_of(output) == before
    assert "fractures in the clearest of 3 scenes of 256 x 160 px; calving fronts in 3 scenes" in text
    assert {"strain.zarr", "crevassing.zarr", "fractures.zarr"} < set(json.loads(invoke("status", output, "--json")))
    assert "fractures.zarr" in invoke("verify", output)


@pytest.mark.long
def test_changing_the_section_matches_nothing_and_leaves_nothing_stale(restored: Path, caplog) -> None:
    output = restored / "velocity"
    matches = times_of(output / MATCHES)
    run.analyse(run.load(change(restored, {"fractures": "2020-06"})), progress=False)
    assert "not flagged by the calving fronts of these settings" in caplog.text
    assert og.store.open_store(output / "fractures.zarr").sizes["time"] == 2
    without = og.update(change(restored, None), progress=False)
    assert results_in(output) == set()
    assert not list(output.glob("[fs][rt]*.json"))
    assert "Structure" not in without.notes
    assert count_beyond(without.open_velocity()) > 20
    assert count_beyond(without.open_series()) > 0
    with pytest.raises(ParameterError, match=r"strain\.zarr: is no result of this run.*structure\.strain"):
        without.open_strain()
    traced = run.run(run.load(change(restored, FRONTS | {"fronts": "traced.gpkg", "strain": "series"})), progress=False)
    assert results_in(output) == {"strain.zarr", "fronts.gpkg", "fronts.csv"}
    assert count_beyond(traced.open_velocity()) == 0
    assert traced.open_strain().sizes["time"] == traced.open_series().sizes["time"]
    assert "(from traced.gpkg) retreated" in traced.notes["Structure"]
    assert times_of(output / MATCHES) == matches


@pytest.mark.long
def test_an_interrupted_update_resumes_and_equals_a_fresh_run(restored: Path) -> None:
    path = change(restored, FRONTS | {"strain": True}, end=DATES[3])
    with mock.patch("ogive.structure.front_positions", side_effect=KeyboardInterrupt), pytest.raises(KeyboardInterrupt):
        og.update(path, progress=False)
    assert "unfinished or outdated" in run.report(restored / "velocity").notes["Structure"]
    saved = (restored / "velocity" / "internal/fronts.json").stat().st_mtime_ns
    updated = og.update(path, progress=False)
    assert (restored / "velocity" / "internal/fronts.json").stat().st_mtime_ns == saved
    fronts, velocity = updated.read_front_positions(), updated.open_velocity().sortby("mid_date").load()
    assert fronts["position"].count() == 4
    assert count_beyond(velocity) == count_beyond(updated.open_series()) == 0
    fresh = run.run(run.load(change(restored, FRONTS, end=DATES[3], invert=None)), progress=False, overwrite=True)
    assert results_in(restored / "velocity") == {"fronts.gpkg", "fronts.csv"}
    assert fresh.read_front_positions().equals(fronts)
    np.testing.assert_array_equal(fresh.open_velocity().sortby("mid_date")["flag"], velocity["flag"])


@pytest.mark.long
def test_fronts_of_another_method_are_found_again_with_the_raw_matches(restored: Path) -> None:
    path = change(restored, FRONTS)
    other = og.update(path, progress=False).read_fronts().assign(error=77.0)
    with (
        mock.patch("ogive.structure._run.analysis._FRONT_METHOD", 0),
        mock.patch("ogive.structure.find_fronts", return_value=other) as find,
    ):
        assert (og.update(path, progress=False).read_fronts()["error"] == 77).all()
    assert count_beyond(find.call_args.kwargs["velocity"]) > 20


@pytest.mark.long
def test_a_damaged_scene_is_left_out_and_a_missing_front_has_its_reason(tmp_path: Path, plain: None) -> None:
    *_, damaged = FJORD.write(tmp_path / "scenes", DATES[:3])
    damaged.write_bytes(damaged.read_bytes()[:2000])
    on_ice = FJORD.centreline.scale(0.4, origin=tuple(FJORD.centreline.total_bounds[:2]))
    section = {"fronts": True, "centreline": on_ice}
    settings = {"kernel": KERNEL, "pairs": {"days": [10, 20]}, "invert": None, "structure": section}
    result = og.measure(source=tmp_path / "scenes", output=tmp_path / "out", progress=False, **settings)
    assert result.read_fronts().is_empty.tolist() == [True, True]
    assert "has no position at any date: " in result.notes["Structure"]
    assert not flags.has(result.open_velocity()["flag"], flags.BEYOND_FRONT).any()


def test_a_rift_is_followed_from_its_point(tmp_path: Path, plain: None) -> None:
    rift = Rift(scenes=3)
    rift.write(tmp_path / "scenes")
    section = {"rifts": {"007": rift.point()}}
    settings = {"kernel": KERNEL | {"step": 16}, "pairs": {"days": [1, 400]}, "invert": None, "structure": section}
    result = og.measure(source=tmp_path / "scenes", output=tmp_path / "out", progress=False, **settings)
    table = result.read_rifts()
    assert table["name"].tolist() == ["007"] * 3
    np.testing.assert_allclose(table["length"], rift.truth()["length"], rtol=0.03)
    assert "Rift “007” grew by" in result.notes["Structure"]


@pytest.mark.long
def test_outlines_come_from_other_bands_than_the_matches(tmp_path: Path, plain: None) -> None:
    valley = make_valley(tmp_path / "scenes", dates=("2021-08-08", "2021-08-28", "2022-08-08", "2022-09-17"))
    settings = {"kernel": KERNEL, "pairs": {"days": [300, 370]}, "invert": None, "stable": {"ice": valley.outlines}}
    result = og.measure(
        source=valley.source, output=tmp_path / "out", progress=False, structure={"outlines": True}, **settings
    )
    row = result.read_outlines().set_index("name").loc["valley"]
    assert shapely.intersection(row.geometry, GLACIER).area > 0.8 * shapely.union(row.geometry, GLACIER).area
    assert row["debris_share"] > 0.1
    assert "model-labelled outlines" in result.notes["Structure"]
    assert "paul2020" in og.methods(result).keys
    assert set(kind_of(result.open_ice_cover()).flags.values()) - {"not_computed"} <= set(report.REASONS)


@pytest.mark.parametrize(
    ("section", "others", "message"),
    [
        ({"outlines": True}, {}, "structure.outlines: .*swir16"),
        (FRONTS | {"centreline": [[10, 10], [11, 11]]}, {}, "structure.centreline: must lie in the area"),
        *long(
            ({"check_outlines": True}, {"stable": {}}, "stable.ice"),
            ({"strain": "series"}, {"invert": None}, "needs a time series"),
            ({"strain": True, "width": 5}, {}, "structure.strain: width.*structure.width"),
            ({"fractures": ["2020-06-02"]}, {}, "2020-06-02.*2020-06-01"),
            ({"fractures": ["S2A_typo"]}, {}, "must name scenes of the run"),
            (FRONTS | {"centreline": "lost.gpkg"}, {}, "structure.centreline: .*lost"),
            (FRONTS | {"front_width": 20}, {}, "structure.fronts: width: must be at least"),
            (FRONTS | {"fronts": "line.gpkg"}, {}, "column of dates.*structure.front_date"),
            (FRONTS | {"fronts": "new/fronts.gpkg"}, {}, "is the name of a result"),
            ({"rifts": {"far": [10, 10]}}, {}, "structure.rifts: must lie in the area.*far"),
        ),
    ],
)
def test_bad_input_stops_a_run_before_it_writes(folder: Path, section: Any, others: Any, message: str) -> None:
    settings = {"output": "new", "search": {"source": "scenes"}, "kernel": KERNEL, "pairs": {"days": [10, 20]}}
    (folder / "bad.yaml").write_text(yaml.safe_dump(settings | {"structure": section} | others))
    with pytest.raises(OgiveError, match=message) as caught:
        run.run(run.load(folder / "bad.yaml"), progress=False)
    assert_can_be_followed(str(caught.value), "run")
    assert not (folder / "new").exists()
