"""The page "Your glacier" runs as written: against local servers for its outlines and scenes, and on the sample."""

import json
import logging
import re
import shlex
import shutil
from pathlib import Path
from typing import Any

import geopandas as gpd
import pytest
from typer.testing import CliRunner

import ogive as og
from ogive import cli
from support import ROOT
from support.earth_search import NEW, earth_search, make_feature
from support.mirror import ALPS_6, empty_home, make_inventory, mirror
from support.sample import shared_sample
from support.servers import remote_range_server

PAGE = (ROOT / "docs" / "tutorial.md").read_text(encoding="utf-8")
ONLINE, OFFLINE, *REST = re.findall(r"^```py\n(.*?)^```", PAGE, re.M | re.S)


def run_blocks(first: str, caplog: pytest.LogCaptureFixture) -> dict[str, Any]:
    """Run a block that measures and the rest of the page, and check what they give."""
    names: dict[str, Any] = {}
    exec("".join([first, *REST]), names)
    assert {path.name for path in Path().glob("*.png")} == {"speed.png", "series.png"}
    assert Path("paper/methods.txt").exists()
    assert 0 < shared_sample().errors(names["velocity"])["RMSE"].max() < 0.08
    assert not [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]
    return names


@pytest.mark.long
def test_the_page_runs_against_local_servers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.chdir(tmp_path)
    sample = shared_sample()
    alps = make_inventory({"RGI60-11.01450": None}, gpd.read_file(sample.outlines).to_crs(4326).geometry)
    items = og.search(None, source=sample.catalog)
    for item in items:
        Path("scenes", item.id).mkdir(parents=True)
        for key in ("nir", "scl"):
            shutil.copyfile(item.assets[key].href, Path("scenes", item.id, f"{key}.tif"))
    with (
        empty_home(tmp_path),
        remote_range_server(tmp_path / "scenes") as files,
        earth_search() as archive,
        mirror(tmp_path / "mirror", {ALPS_6: alps}),
    ):
        archive.features = [make_feature(item, NEW, files.url) for item in items]
        for line in "".join(re.findall(r"^```bash\n(.*?)^```", PAGE, re.M | re.S)).splitlines():
            assert CliRunner().invoke(cli.app, shlex.split(line)[1:]).exit_code == 0
        result = run_blocks(ONLINE, caplog)["result"]
    assert json.loads(Path("aletsch/run.json").read_bytes())["search"]["aoi"] == "RGI60-11.01450"
    assert result.summary["Place"].startswith("Grosser Aletschgletscher (RGI60-11.01450)")
    assert result.read_glaciers()["name"].tolist() == ["Grosser Aletschgletscher"]
    assert Path("aletsch/speed.tif").is_file()
    assert "11_rgi60_CentralEurope.gpkg" in result.notes["Ice"]


@pytest.mark.long
def test_the_page_runs_without_a_network(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.chdir(tmp_path)
    shutil.copytree(shared_sample().folder, "ogive-sample")
    assert run_blocks(OFFLINE, caplog)["result"].map.exists()
