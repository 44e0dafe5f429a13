"""The section `structure` as a part of a run file: its spellings, its paths, and what it refuses."""

import datetime as dt
import json
from pathlib import Path
from typing import Any

import pytest
import shapely
import yaml

from ogive import run
from ogive.errors import ParameterError
from ogive.run import runfile
from ogive.run.measure import make_config
from ogive.structure._run.section import StructureSection

LINE = [[8.0, 46.4], [8.1, 46.5]]


def load(folder: Path, text: str) -> run.RunConfig:
    (folder / "run.yaml").write_text(f"search: {{source: .}}\nstructure: {text}")
    return run.load(folder / "run.yaml")


@pytest.mark.parametrize(
    ("text", "field", "expected"),
    [
        ("{strain: yes}", "strain", True),
        ("{strain: series, width: 3e2}", "width", 300.0),
        ("{fractures: True}", "fractures", True),
        ("{fractures: off, strain: on}", "fractures", False),
        ("{fractures: all}", "fractures", "all"),
        ("{fractures: 2022-08-01}", "fractures", ["2022-08-01"]),
        ("{fractures: 2022}", "fractures", ["2022"]),
        ("{fractures: [2022-08, S2A_7]}", "fractures", ["2022-08", "S2A_7"]),
        ("{fronts: true, centreline: ['8.0, 46.4', '8.1, 46.5']}", "centreline", LINE),
        ("{rifts: {7: '8.1, 46.5'}}", "rifts", {"7": [8.1, 46.5]}),
        ("{outlines: true, months: 7}", "months", [7]),
        ("{outlines: true, months: '7, 8'}", "months", [7, 8]),
    ],
)
def test_spellings_survive_the_saved_settings(tmp_path: Path, text: str, field: str, expected: Any) -> None:
    config = load(tmp_path, text)
    assert getattr(config.structure, field) == expected
    for name, saved in (("again.yaml", runfile.dump(config)), ("run.json", config.model_dump_json())):
        (tmp_path / name).write_text(saved)
        assert run.load(tmp_path / name).structure == config.structure


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("{strain: 400}", "its width is structure.width"),
        ("{width: 400}", "width needs strain or crevassing"),
        ("{strain: true, width: -1}", "structure.width"),
        ("{crevassing: true, temperature: 263}", "structure.temperature"),
        ("{fronts: true}", "fronts needs centreline"),
        ("{centreline: a.gpkg}", "centreline needs fronts"),
        ("{fronts: [[1, 2], [3, 4]]}", "goes into structure.centreline"),
        ("{fractures: []}", "list of dates"),
        ("{rifts: true}", "a point on each rift"),
        ("{outlines: true, months: [13]}", "structure.months"),
        ("{fracture: true}", "perhaps fractures"),
    ],
)
def test_a_section_that_contradicts_itself_is_refused(tmp_path: Path, text: str, message: str) -> None:
    with pytest.raises(ParameterError, match=message):
        load(tmp_path, text)


def test_paths_start_at_the_run_file_and_objects_become_data(tmp_path: Path) -> None:
    section = load(tmp_path, "{fronts: a.shp, centreline: lines/b.gpkg, rifts: c.gpkg}").structure
    assert [section.fronts, section.centreline, section.rifts] == [
        str(tmp_path / name) for name in ("a.shp", "lines/b.gpkg", "c.gpkg")
    ]
    given = {"fronts": True, "centreline": shapely.LineString(LINE), "fractures": dt.date(2022, 8, 1)}
    saved = json.loads(make_config({"structure": given}, "measure").model_dump_json())["structure"]
    assert (saved["centreline"]["coordinates"], saved["fractures"]) == (LINE, ["2022-08-01"])


def test_the_template_offers_the_section_and_a_region_refuses_it(tmp_path: Path) -> None:
    commented = runfile.template().partition("\nstructure:")[2].partition("\n\n")[0]
    assert set(yaml.safe_load(commented.replace("\n  # ", "\n  "))) == set(StructureSection.model_fields)
    assert not load(tmp_path, commented.replace("\n  # ", "\n  ")).structure.wanted
    assert "structure" not in run.RunConfig.model_validate(yaml.safe_load(runfile.template())).model_dump()
    settings = {"region": {"outlines": "rgi.gpkg", "years": "2022"}, "structure": {"strain": True}}
    config = run.RunConfig(output=str(tmp_path / "a"), search={"source": str(tmp_path)}, **settings)
    with pytest.raises(ParameterError) as caught:
        run.run(config, progress=False)
    assert caught.value.what == "structure"
    assert "region" in caught.value.rule
    assert "ordinary run" in caught.value.fix
