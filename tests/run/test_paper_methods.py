"""The methods paragraph states what was done, and its references are those that it cites."""

import json
import re
import tomllib
from pathlib import Path

import pytest
import xarray as xr
import yaml

import ogive as og
from ogive.errors import ParameterError, StoreError
from ogive.invert._invert import METHODS
from ogive.kernels import KERNELS, enhance
from ogive.run import summary
from ogive.run._paper import Methods, methods, phrases
from ogive.run._paper.document import load_references, parse_bibtex
from ogive.run._steps.alignment import Alignment, Shift, save_alignment
from ogive.scenes.sensors import sensors
from ogive.track import describe_kernel
from support.synthetic.stores import lazy_velocity

ROOT = Path(__file__).parents[2]


def describe(**history) -> Methods:
    return methods(xr.Dataset(attrs={"provenance": json.dumps(history)}))


@pytest.mark.parametrize("name", KERNELS)
def test_every_kernel_has_its_sentence(name):
    text = describe(kernel=describe_kernel(KERNELS[name]())).text
    opening = re.split(r"\[@|\{", phrases.KERNELS[name])[0]
    assert opening
    assert opening in text
    assert f" {KERNELS[name]().step} px" in text


def test_every_other_method_has_its_sentence():
    assert set(enhance.FILTERS) == set(phrases.PREFILTERS)
    assert set(METHODS) <= set(phrases.INVERSIONS)
    source = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "src/ogive/clean").rglob("*.py"))
    recorded = set(re.findall(r'"((?:correct|filters)\.\w+)"', source))
    assert "correct.sunlight" in recorded
    assert recorded | {f"filters.{name}" for name in summary.FILTERS} <= set(phrases.STEPS)


def test_the_package_cites_all_its_references_and_no_others():
    paths = [*ROOT.glob("src/ogive/run/_paper/*.py"), *ROOT.glob("src/ogive/*/_run/sentences.py")]
    source = "".join(path.read_text(encoding="utf-8") for path in paths)
    of_sensors = {key for sensor in sensors().values() for key in parse_bibtex(sensor.citation.bibtex)}
    assert of_sensors >= {"drusch2012", "torres2012", "wulder2022"}
    assert set(re.findall(r'[@"]([a-z]+\d{4}|ogive)\b', source)) | of_sensors == set(load_references())


@pytest.mark.slow
def test_step_by_step_work_is_described_as_it_was_done(moving, tmp_path):
    cube, _ = moving()
    velocity = og.track(cube, og.make_pairs(cube), og.NCC(chip=16, search=8, step=8)).compute()
    short = methods(velocity.assign(vx=velocity["vx"].where(velocity["date_dt"] < 15))).text
    assert re.search(r"comprise 2 image pairs from 3 scenes.* left out 1 further pair, which gave no vectors", short)
    result = methods(og.mosaic(og.filters.local_median(velocity, threshold=2.5), "median"), velocity)
    for part in ("3 image pairs from 3 scenes", "1 July 2021 and 21 July 2021", "10 to 20 days", "threshold of 2.5"):
        assert part in result.text
    assert "offsets were not corrected" in result.text
    assert "precision of a pair without stable ground is assumed" in result.text
    assert not re.search("removed|on stable ground|inverted|TICOI", result.text)
    assert "1 image pair from 2 scenes" in methods(velocity.isel(mid_date=0)).text
    cited = ",".join(re.findall(r"\\citep\{(.*?)\}", result.latex)).split(",")
    assert set(cited) == set(re.findall(r"^@\w+\{(\w+),", result.bibtex, re.MULTILINE)) >= {"ogive", "westerweel2005"}
    assert result.write(tmp_path / "paper")[2].read_text(encoding="utf-8") == result.bibtex
    methods(velocity).write(tmp_path / "paper")[0].write_text("In my own words.")
    with pytest.raises(StoreError, match="must not exist"):
        methods(velocity).write(tmp_path / "paper")


@pytest.mark.slow
@pytest.mark.parametrize(("east", "described_as_moved"), [(60.0, True), (0.0, False)])
def test_images_that_a_run_has_moved_are_counted(tmp_path, east, described_as_moved):
    og.write(lazy_velocity(), tmp_path / "matches.zarr")
    shifts = {"new": Shift(measured=True), "old": Shift(east, 0.0, True), "in no pair": Shift(9.0, 9.0, True)}
    save_alignment(Alignment("new", shifts), tmp_path)
    history = {"kernel": describe_kernel(og.NCC()), "items": ["old", "new"]}
    matches = og.open_velocity(tmp_path / "matches.zarr").assign_attrs(provenance=json.dumps(history))
    text = methods(matches).text
    assert ("1 image was aligned with the image “new”" in text) == ("aligned" in text) == described_as_moved


def test_screening_is_described_by_its_result():
    counts = xr.Dataset({"n_pairs": ("x", [30, 20]), "n_screened": ("x", [0, 3])})
    series = counts.assign_attrs(method="annual", parameters=json.dumps({"screening": {"dt_max": "auto"}}))
    assert "left out 3 of 50 vectors" in methods(series).text
    assert re.findall(r"left out[^.]*", methods(series.isel(x=[0])).text) == ["left out no vector"]
    assert "left out" not in methods(series.chunk()).text  # not computed yet


def test_unknown_methods_are_named_and_idle_steps_are_not():
    steps = [{"step": "filters.mine", "note": "<b>[@x]"}, {"step": "correct.sunlight", "sensors": {}}]
    result = describe(kernel={"name": "least", "chip": 16}, steps=steps)
    assert "the method “least” (chip = 16)" in result.text
    assert "“filters.mine”" in result.text
    assert "sun" not in result.text
    assert "<b>" not in result._repr_html_()


@pytest.mark.parametrize("data", [xr.Dataset(), 3, xr.DataArray([1])])
def test_data_without_a_history_are_refused(data):
    with pytest.raises(ParameterError, match="data"):
        methods(data)


def test_the_citation_file_agrees_with_the_package():
    citation = yaml.safe_load((ROOT / "CITATION.cff").read_text(encoding="utf-8"))
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    assert all(citation[key] == project[key] for key in ("authors", "version", "license"))
    changelog = (ROOT / "CHANGELOG.md").read_text(encoding="utf-8")
    versions = re.findall(r"^## (?!Unreleased)(.*)", changelog, re.MULTILINE)
    assert project["version"] == og.__version__
    assert "## Unreleased" in changelog if og.__version__.endswith(".dev0") else versions[0] == og.__version__
    assert all(re.fullmatch(r"\d+\.\d+\.\d+", version) for version in versions)
    assert project["authors"][0]["name"] in load_references()["ogive"]
