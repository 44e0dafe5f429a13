"""The program of a session runs, and makes the same stores as the run itself, bit by bit."""

from pathlib import Path
from unittest import mock

import numpy as np
import pytest

import ogive as og
from ogive import run
from ogive.run import summary
from ogive.run.config import RunConfig
from ogive.run.script import View, script
from ogive.testing.fakes.stores import contents
from ogive.testing.plan import WorldSpec
from ogive.testing.scenes import make_world
from support import programs
from support.runs import plain_report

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


@pytest.mark.slow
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
    for name in ("speed.png", "series.png", "points.csv", "through-time.png"):
        assert (tmp_path / name).stat().st_size > 100


def test_passwords_stay_at_home() -> None:
    config = run.RunConfig(search={"source": "https://me:secret@host.org/catalog.json"})
    assert "secret" not in script(config)
    assert "host.org" in script(config)


def test_names_of_stores_become_names_of_python() -> None:
    text = script(stores={"ITS_LIVE 2.0": "a.zarr", "pairs": 'odd"name.zarr'}, view=View("pairs", "flag", 3))
    compile(text, "session.py", "exec")
    assert 'ITS_LIVE_2_0 = og.open_velocity("a.zarr")' in text
    assert 'og.view.layer_map(store_pairs, "flag", when=3, path="flag.png")' in text


def test_steep_ground_is_left_out_as_in_the_run() -> None:
    config = RunConfig(stable={"rock": "rock.gpkg", "dem": "dem.tif", "max_slope": 12, "buffer": 320})
    assert 'og.masks.stable(matches, rock="rock.gpkg", buffer=320.0, dem="dem.tif", max_slope=12.0)' in script(config)
