"""The program of a session runs, and makes the same stores as the run itself, bit by bit."""

from pathlib import Path
from typing import Any
from unittest import mock

import geopandas as gpd
import numpy as np
import pytest
from shapely import box

import ogive as og
from ogive import run
from ogive.run import summary
from ogive.run.config import VELOCITY, RunConfig
from ogive.run.script import View, script
from ogive.testing.plan import WorldSpec
from ogive.testing.radar import make_radar_world
from ogive.testing.scenes import make_world
from support import programs
from support.own_scenes import save, texture
from support.runs import plain_report
from support.scripts import read_settings
from support.synthetic.stores import contents

SPEC = WorldSpec(
    size_km=(1.4, 1.6),
    n_sentinel2=7,
    n_landsat=0,
    start="2022-06-25",
    end="2022-08-10",
    cloud=0.0,
    speed=80.0,
    wedge=False,
)


@pytest.mark.long
def test_the_program_repeats_the_run(tmp_path: Path) -> None:
    world = make_world(tmp_path / "world", SPEC)
    config = run.RunConfig.model_validate(
        {
            "output": str(tmp_path / "result"),
            "search": {"source": str(world.items_file), "aoi": "RGI60-00.00001", "outlines": str(world.outlines)},
            "cube": {"buffer": 200},
            "pairs": {"days": [5, 60], "same_orbit": False},
            "kernel": {"name": "ncc", "chip": 16, "search": 6, "step": 8},
            "stable": {"ice": str(world.outlines), "rock": str(world.rock), "buffer": 80},
            "filters": {"speed_limit": {"maximum": 2000.0}, "local_median": {}},
            "invert": {"every": "20D"},
        }
    )
    with mock.patch.object(summary, "write", plain_report):  # the program draws its own figures
        result = run.run(config, progress=False)
    series = og.open_velocity(tmp_path / "result" / "series.zarr")
    speed = np.nan_to_num(series["v"].values).max(0)
    speed[[0, -1]] = speed[:, [0, -1]] = 0  # a line from the rim may end where it begins
    row, column = divmod(int(speed.argmax()), series.sizes["x"])
    point = (float(series["x"][column]), float(series["y"][row]))
    text = script(
        config.model_copy(update={"output": str(tmp_path / "again")}), view=View(points={"A": point}, line=point)
    )
    (tmp_path / "session.py").write_text(text)
    programs.script(tmp_path / "session.py", folder=tmp_path)
    for name in ("matches.zarr", "velocity.zarr", "series.zarr"):
        assert contents(tmp_path / "again" / name) == contents(tmp_path / "result" / name)
    assert result.series == tmp_path / "result" / "series.zarr"
    for name in ("speed.png", "points.png", "points.csv", "through-time.png"):
        assert (tmp_path / name).stat().st_size > 100


def write_scenes(folder: Path, names: list[str], misplaced: int = 0) -> dict[str, Any]:
    """Write ice that moves 2 px from each scene to the next; the whole image moves by `misplaced` px."""
    for k, name in enumerate(names):
        image = texture((320, 320))
        image[120:200] = np.roll(image[120:200], 2 * k, axis=1)
        save(folder / name, np.roll(image, k * misplaced, axis=1))
    gpd.GeoSeries([box(600000, 6698000, 603200, 6698800)], crs=32632).to_file(folder / "ice.gpkg")
    return {"kernel": {"name": "ncc", "chip": 24, "search": 6, "step": 16}}


def write_own_images(folder: Path) -> dict[str, Any]:
    return write_scenes(folder, ["photo_2021-07-01.tif", "photo_2021-07-31.tif"], misplaced=14)


def write_radar(folder: Path) -> dict[str, Any]:
    """The settings do not tell that this is radar."""
    make_radar_world(folder, dates=3)
    return {"invert": None}


@pytest.mark.long
@pytest.mark.parametrize(
    ("write", "step"),
    [(write_own_images, "stable_ground"), (write_radar, "speckle")],
)
def test_a_program_that_is_printed_before_the_run_writes_its_stores(tmp_path: Path, write: Any, step: str) -> None:
    (images := tmp_path / "images").mkdir()
    settings = write(images) | {"search": {"source": str(images)}, "stable": {"ice": str(images / "ice.gpkg")}}
    by_run, by_script = tmp_path / "run", tmp_path / "script"
    with mock.patch.object(run._reporting, "_report_stores"), mock.patch("ogive.view.layer_map"):
        exec(script(RunConfig(output=str(by_script), **settings)), {"__name__": "__main__"})
        run.run(RunConfig(output=str(by_run), **settings), progress=False)
    velocity = og.open_velocity(by_script / VELOCITY)
    assert (velocity["vx"] > 100).sum() > 30
    assert step in velocity.attrs["provenance"]
    assert {path.name for path in by_script.iterdir()} == {path.name for path in by_run.iterdir()}
    for path in by_run.glob("*.zarr"):
        assert contents(by_script / path.name) == contents(path)


def test_passwords_stay_at_home() -> None:
    config = run.RunConfig(search={"source": "https://me:secret@host.org/catalog.json"})
    assert "secret" not in script(config)
    assert "host.org" in script(config)


def test_names_of_stores_become_names_of_python() -> None:
    text = script(stores={"ITS_LIVE 2.0": "a.zarr", "pairs": 'odd"name.zarr'}, view=View("pairs", "flag", 3))
    compile(text, "session.py", "exec")
    assert 'ITS_LIVE_2_0 = og.open_velocity("a.zarr")' in text
    assert 'og.view.layer_map(store_pairs, "flag", when=3, path="flag.png")' in text


@pytest.mark.parametrize(
    "sections",
    [
        {"stable": {"rock": "rock.gpkg", "dem": "dem.tif", "max_slope": 12, "buffer": 320}},
        {"invert": None, "filters": {}, "stable": {"find": False}, "title": 'A "B"', "points": {"a": (1, 2)}},
        {"filters": {"speed_limit": {"maximum": float("inf")}, "local_median": {}}, "pairs": {"days": [5, 9]}},
    ],
)
def test_the_program_holds_all_settings(sections: dict[str, Any]) -> None:
    config = RunConfig(search={"source": "images"}, **sections)
    assert read_settings(script(config)).model_dump_json() == config.model_dump_json()


def test_every_step_that_writes_gets_the_cluster() -> None:
    text = script(RunConfig(search={"source": "images"}, cluster="local"))
    assert text.count("client=client") == 5
    assert text.index("client = og.cluster.connect(") < text.index("client=client")
