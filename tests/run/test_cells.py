"""A run of one glacier matches its ice, its places and some rock; in a dense archive, only the pairs that it needs."""

import json
import re

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely

import ogive as og
from ogive import flags, run
from ogive.core import provenance
from ogive.errors import ParameterError
from ogive.run import summary
from ogive.run._defaults.choices import Choices
from ogive.run._defaults.thinning import thin_run_pairs
from ogive.run._plan.pairs import pairs_of
from ogive.run._steps.cells import ROCK_CELLS, choose_cells
from ogive.run._steps.stable import stable_mask
from ogive.track.ladder import ladder_pairs
from support.runs import plain_report, skip_error_check
from support.synthetic import lattice
from support.valley import LEFT, TOP, Valley

OWN, NEIGHBOUR = LEFT + 1200, LEFT + 5000
POINT = {"x": NEIGHBOUR, "y": TOP - 1000}


@pytest.fixture(autouse=True)
def _no_figures(monkeypatch):
    monkeypatch.setattr(summary, "write", plain_report)
    with skip_error_check():
        yield


@pytest.fixture
def valley(tmp_path):
    valley = Valley(tmp_path, [(100, 40, 150.0), (480, 40, 100.0)], (400, 640), misplaced_px=0.3)
    valley.images(0, 30, 60)
    valley.outlines().to_file(tmp_path / "ice.gpkg")
    return valley


def list_settings(valley, **settings):
    usual = {"source": valley.folder / "images", "outlines": valley.folder / "ice.gpkg", "cube": {"buffer": 6000}}
    return usual | {"output": valley.folder / "out", "kernel": {"max_shift": 32}, "progress": False} | settings


def measure(valley, **settings):
    return og.measure(valley.outlines()["rgi_id"][0], **list_settings(valley, **settings))


@pytest.mark.slow
def test_a_glacier_gets_its_speed_and_its_neighbour_a_flag(valley):
    result = measure(valley, points={"beside": (POINT["x"], POINT["y"])})
    pairs, mean, series = (data.compute() for data in (result.open_velocity(), result.open_map(), result.open_series()))
    assert pairs["stable_shift_flag"].all()
    assert float(mean["v"].sel(x=OWN, method="nearest").median()) == pytest.approx(150, abs=3)
    assert float(mean["v"].sel(POINT, method="nearest")) == pytest.approx(100, abs=5)
    for data in (pairs, mean, series):
        other = data.sel(x=NEIGHBOUR, y=TOP - 3000, method="nearest")
        assert (other["flag"] == flags.NOT_ASKED).all()
        assert (data["flag"] == flags.NOT_ASKED).mean() > 0.4
        assert data["vx"].where(data["flag"] == flags.NOT_ASKED).count() == 0
    assert "all_cells" in result.notes["Cells"]
    gaps = og.view.speed_map(mean).legends[0].get_texts()[0].get_text()
    assert float(re.search(r"no valid velocity \((?:< )?([\d.]+) %", gaps)[1]) < 20
    assert "all_cells" in og.why(series, NEIGHBOUR, TOP - 3000, time="2022-06-15")
    assert result.tables["Pairs"]["valid on ice"].min() > 0.8


@pytest.mark.long
def test_an_update_keeps_the_cells_even_if_their_file_is_lost(valley, caplog):
    pairs = measure(valley, points={"beside": (POINT["x"], POINT["y"])}).open_velocity().compute()
    (valley.folder / "out" / "internal/cells.npz").unlink()
    valley.images(90)
    longer = og.update(valley.folder / "out", progress=False).open_velocity()
    assert longer.sizes["mid_date"] > pairs.sizes["mid_date"]
    assert ((longer["flag"] == flags.NOT_ASKED) == (pairs["flag"][0] == flags.NOT_ASKED).values).all()
    assert "needs cells beyond" not in caplog.text
    with pytest.raises(ParameterError, match=r"all_cells.*overwrite"):
        measure(valley, all_cells=True)


@pytest.mark.long
def test_a_place_that_is_named_too_late_gets_a_warning(valley, caplog):
    measure(valley, invert=None)
    measure(valley, invert=None, profile=[(OWN, TOP - 2000), (NEIGHBOUR, TOP - 2000)])
    assert "needs cells beyond" in caplog.text


@pytest.mark.slow
def test_only_an_outline_limits_the_cells(valley):
    outline = valley.outlines().to_crs(4326).geometry[0]
    query = {"source": str(valley.folder / "images"), "aoi": shapely.geometry.mapping(outline)}
    sections = {"output": str(valley.folder / "out"), "stable": {"ice": str(valley.folder / "ice.gpkg")}}
    config = run.RunConfig(search=query, cube={"buffer": 6000}, **sections)
    cube, grid = run.prepare(config, check=False)
    cells = cube.encoding["cells"]
    rock = cells & stable_mask(config, grid).values
    assert 0.7 * ROCK_CELLS < rock.sum() < 1.3 * ROCK_CELLS

    def choose(**changes):
        return choose_cells(run.RunConfig(**{"search": query, **sections, **changes}), grid)

    line = {"gate": [(OWN, TOP - 2040), (NEIGHBOUR, TOP - 2040)]}
    assert choose(areas={"gates": line})[25, 15:62].all()
    assert not cells[25, 15:62].all()
    study_area = shapely.geometry.mapping(outline.buffer(0.01))
    assert choose(all_cells=True) is None
    assert choose_cells(config, grid.isel(x=slice(40))) is None, "a small box is matched whole"
    assert choose(structure={"strain": True}) is None
    assert choose(search=query | {"aoi": study_area}) is None
    assert choose(search=query | {"aoi": list(outline.bounds)}) is None
    gpd.GeoSeries([outline.buffer(1)], crs=4326).to_file(valley.folder / "cap.gpkg")
    assert choose(stable={"ice": str(valley.folder / "cap.gpkg")}) is None, "there is no rock to sample"


def test_a_begun_run_takes_from_its_matches_what_its_file_leaves_open():
    history = {"kernel": {"name": "multipass", "step": 4, "max_shift": 256, "shortcuts": True}}
    assert Choices().kernel(run.RunConfig()) == og.Multipass()
    assert Choices().kernel(run.RunConfig(), history) == og.Multipass(step=4, max_shift=256, half_chips=False)
    assert Choices().kernel(run.RunConfig(kernel={"step": 8}), history).step == 8


@pytest.mark.slow
def test_a_dense_run_is_thinned_in_each_orbit_and_a_new_image_adds_pairs():
    dates = pd.date_range("2023-01-02", "2024-12-25", freq="10D")
    items = [*lattice.tile_items("32TLR", dates, orbit=65), *lattice.tile_items("32TLR", dates.shift(3, "D"), orbit=8)]
    cube, choices = og.open_cube(items, aoi=(6.9, 45.9, 6.92, 45.92)), Choices()

    def choose(scenes, matched=()):
        pairs = pairs_of(run.RunConfig(), scenes, choices=choices, matched=matched)
        return set(zip(pairs["id1"], pairs["id2"], strict=True))

    chosen, ladder = choose(cube), ladder_pairs(cube)
    assert len(chosen) < 0.45 * len(ladder)
    assert set(np.ravel(list(chosen))) == set(cube["scene_id"].values)
    earlier = choose(cube.isel(time=slice(-1)))
    new = choose(cube, earlier) - earlier
    assert sum(cube["scene_id"].values[-1] in pair for pair in new) >= 2
    assert len(new) < 10
    assert choose(cube, earlier | new) <= earlier | new
    sparse = ladder_pairs(cube.isel(time=slice(20)))
    assert thin_run_pairs(sparse, cube, choices) is sparse


@pytest.mark.long
def test_a_thinned_run_is_resumed_and_updated(tmp_path):
    valley = Valley(tmp_path, [(16, 32, 30.0)], (64, 64))
    valley.images(*range(0, 140, 10))
    settings = {"source": tmp_path / "images", "output": tmp_path / "out", "invert": None, "progress": False}
    settings["kernel"] = {"name": "ncc", "chip": 16, "search": 4}
    first = og.measure(**settings).open_velocity()
    assert provenance.read(first)["pairs"]["thinned"]
    assert len(json.loads((tmp_path / "out" / "choices.json").read_text())["usable"]) == 14
    assert og.measure(**settings).open_velocity()["mid_date"].equals(first["mid_date"])
    valley.images(140)
    added = og.update(tmp_path / "out", progress=False).open_velocity().sizes["mid_date"] - first.sizes["mid_date"]
    assert 2 <= added < 8
