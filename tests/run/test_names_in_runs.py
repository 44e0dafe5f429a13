"""A run that is given a glacier's name is the run of its RGI id, and stays so."""

import json
from collections.abc import Iterator
from pathlib import Path

import geopandas as gpd
import pytest
from typer.testing import CliRunner

import ogive as og
from ogive import cli, run
from ogive.errors import SearchError
from ogive.run.config import RunConfig, SearchSection
from ogive.run.measure import make_config
from support.mirror import empty_home, make_inventory
from support.sample import shared_sample

ALETSCH, OBERALETSCH, NEWER = "RGI60-11.01450", "RGI60-11.01827", "RGI2000-v7.0-G-11-02596"


@pytest.fixture(autouse=True)
def cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.chdir(tmp_path)
    with empty_home(tmp_path) as folder:
        folder.mkdir(parents=True)
        make_inventory({ALETSCH: None, OBERALETSCH: None}).to_file(folder / "six.gpkg")
        yield folder


@pytest.mark.slow
def test_a_name_becomes_the_id_and_the_title() -> None:
    config = RunConfig(search=SearchSection(aoi="Aletsch"))
    assert (config.search.aoi, config.title) == (ALETSCH, f"Grosser Aletschgletscher ({ALETSCH})")
    assert RunConfig(title="Mine", search={"aoi": "Aletsch"}).title == "Mine"
    assert RunConfig(search={"aoi": "8e0, 46, 9e0, 47"}).search.aoi == [8, 46, 9, 47]
    with pytest.raises(SearchError, match="Oberaletsch"):
        RunConfig(search={"aoi": "letsch"})


def test_a_glacier_without_an_id_becomes_its_outline() -> None:
    table = make_inventory({ALETSCH: "Mine", OBERALETSCH: "Yours"}).drop(columns="RGIId")
    table.to_file("own.gpkg")
    config = RunConfig(search={"aoi": "yours", "outlines": "own.gpkg"})
    assert og.aoi.resolve_aoi(config.search.aoi).equals(table.geometry[1])
    assert config.title == "Yours"


def test_an_output_may_be_named_after_its_glacier(tmp_path: Path) -> None:
    for folder in (tmp_path, tmp_path / "project"):
        (folder / "aletsch").mkdir(parents=True)
    Path("project/run.yaml").write_text("output: aletsch\nsearch: {aoi: aletsch, source: images}", encoding="utf-8")
    assert run.load("project/run.yaml").search.aoi == ALETSCH
    assert make_config({"search": {"aoi": "aletsch"}, "output": "aletsch"}, "measure").search.aoi == ALETSCH


@pytest.mark.slow
def test_a_run_keeps_its_glacier_when_more_outlines_arrive(cache: Path) -> None:
    Path("old").mkdir()
    Path("old/run.json").write_text(RunConfig(search={"aoi": "Aletsch"}).model_dump_json(), encoding="utf-8")
    make_inventory({NEWER: "GROSSER ALETSCH GLETSCHER"}).to_file(cache / "seven.gpkg")
    assert RunConfig(output="old", search={"aoi": "Aletsch"}).search.aoi == ALETSCH
    assert RunConfig(output="new", search={"aoi": "Aletsch"}).search.aoi == NEWER
    assert RunConfig(output="old", search={"aoi": "Oberaletsch"}).search.aoi == OBERALETSCH


@pytest.mark.slow
def test_searches_take_a_name() -> None:
    sample = shared_sample()
    assert len(og.search("Ogive", source=sample.catalog, outlines=gpd.read_file(sample.outlines))) == 10
    options = ["--source", str(sample.catalog), "--outlines", str(sample.outlines), "--json"]
    assert len(json.loads(CliRunner().invoke(cli.app, ["search", "Ogive Glacier", *options]).stdout)) == 10
