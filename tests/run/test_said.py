"""What a run file says is what its author means, and what it does not say changes nothing."""

import datetime as dt
import logging
import os
from pathlib import Path
from typing import Any

import pytest
from pydantic import BaseModel

from ogive import limits, run
from ogive.core._inputs.text import load_plain_yaml
from ogive.errors import OgiveError, ParameterError
from ogive.run import runfile
from ogive.run.config import pair_rules


@pytest.fixture
def said(tmp_path: Path) -> Any:
    """The configuration that a text makes."""

    def said(text: str | bytes) -> run.RunConfig:
        path = tmp_path / "run.yaml"
        path.write_bytes(text.encode() if isinstance(text, str) else text)
        return run.load(path)

    return said


def field(config: BaseModel, name: str) -> Any:
    """A field by its dotted name."""
    for part in name.split("."):
        config = config[part] if isinstance(config, dict) else getattr(config, part)
    return config


@pytest.mark.parametrize(
    ("line", "name", "value"),
    [
        ("search: {datetime: 2022-05-01}", "search.datetime", "2022-05-01"),
        ("search: {datetime: 2022}", "search.datetime", "2022"),
        ("search: {datetime: 2022-05}", "search.datetime", "2022-05"),
        ("search: {datetime: [2022-05-01, 2022-10-31]}", "search.datetime", "2022-05-01/2022-10-31"),
        ("search: {leave_out: [20220501, 010]}", "search.leave_out", ["20220501", "010"]),
        ("search: {leave_out: S2A_1}", "search.leave_out", ["S2A_1"]),
        ("search:\n  aoi: 8.0, 46.4, 8.1, 46.5", "search.aoi", [8.0, 46.4, 8.1, 46.5]),
        ("search: {aoi: [8.0, 46.4, 8.1, 46.5]}", "search.aoi", [8.0, 46.4, 8.1, 46.5]),
        ("search: {aoi: RGI60-11.01450}", "search.aoi", "RGI60-11.01450"),
        ("search: {limit: 50, max_cloud: 40}", "search.limit", 50),
        ("cube:\n  band: red, nir", "cube.band", ["red", "nir"]),
        ("title: 2022", "title", "2022"),
        ("title: 1.10", "title", "1.10"),
        ("title: no", "title", "no"),
        ("title: 2022-05-01", "title", "2022-05-01"),
        ("points: {2022: [1.5, 2]}", "points", {"2022": (1.5, 2.0)}),
        ("points:\n  tongue: 1000, 2000", "points", {"tongue": (1000.0, 2000.0)}),
        ("profile:\n  - 1000, 2000\n  - 3000, 4000", "profile", [(1000.0, 2000.0), (3000.0, 4000.0)]),
        ("filters: local_median, outliers", "filters", {"local_median": {}, "outliers": {}}),
        ("invert: no", "invert", None),
        ("search: {source: “elsewhere”}", "search.source", "elsewhere"),
        ("kernel: {chip: 32}", "kernel", {"chip": 32}),
    ],
)
def test_a_value_is_what_was_written(said: Any, line: str, name: str, value: Any) -> None:
    """YAML alone would make other types of them."""
    assert field(said(line), name) == value


def test_dates_of_python_are_taken() -> None:
    """A configuration that a program makes may hold them."""
    days = [dt.date(2022, 5, 1), dt.date(2022, 10, 31)]
    config = run.RunConfig.model_validate({"title": 2022, "search": {"datetime": days}})
    assert (config.title, config.search.datetime) == ("2022", "2022-05-01/2022-10-31")


@pytest.mark.parametrize(
    ("given", "name", "value"),
    [
        ("days: 60", "days", (5, 60)),
        ("days: 3", "days", (3, 3)),
        ("days: 10, 60", "days", (10, 60)),
        ("days: [[10, 60], [300, 400]]", "days", ((10, 60), (300, 400))),
        ('max_cloud: "40.5"', "max_cloud", 40.5),
        ("season: 6, 10", "season", (6, 10)),
        ("exclude_platforms: landsat-7", "exclude_platforms", ("landsat-7",)),
    ],
)
def test_rules_for_pairs_as_people_write_them(said: Any, given: str, name: str, value: Any) -> None:
    assert getattr(pair_rules(said(f"pairs:\n  {given}").pairs), name) == value


def test_a_line_without_a_value_is_as_usual(said: Any) -> None:
    """Also a section whose lines are all commented out."""
    config, usual = (
        said("workers: 1\ntitle:\npairs:\n#  days: [5, 60]\nfilters:\nkernel:\ncube:\ninvert:\n#  every: 30D\n"),
        run.RunConfig(),
    )
    assert (config.title, config.pairs, config.filters) == (usual.title, usual.pairs, usual.filters)
    assert (config.kernel, config.cube, config.invert) == (usual.kernel, usual.cube, usual.invert)
    config = said("invert: null\nfilters:\n  outliers:\n  correlation: {minimum: 0.5}\npairs:\n  days:\n")
    assert config.invert is None
    assert config.filters == {"outliers": {}, "correlation": {"minimum": 0.5}}
    assert pair_rules(config.pairs) == pair_rules({})


@pytest.mark.parametrize(
    ("text", "lines"),
    [
        ("search: {source: items.json}\ntitle: a\nsearch: {aoi: RGI60-11.01450}", "'search' .*line 1 .*line 3"),
        ("pairs:\n  days: 5\n  season: 6, 10\n  days: 6", "'days' .*line 2 .*line 4"),
    ],
)
def test_a_name_given_twice_is_refused(said: Any, text: str, lines: str) -> None:
    """Of two sections of one name, the first would be lost, and with it the source."""
    with pytest.raises(ParameterError, match=lines):
        said(text)


def test_a_source_that_is_not_named_is_told(said: Any, caplog: pytest.LogCaptureFixture) -> None:
    """Images of a public archive are not read without a word."""
    with caplog.at_level(logging.WARNING, "ogive"):
        said("search: {source: elsewhere}")
        assert not caplog.records
        said("search:\n  source:\n  aoi: RGI60-11.01450\n")
    assert "scenes come from earth-search" in caplog.text


def test_a_saved_run_names_its_source(said: Any, caplog: pytest.LogCaptureFixture) -> None:
    """So that another default means no other data."""
    assert said(runfile.dump(run.RunConfig())).search == run.RunConfig().search
    assert not caplog.records


def test_paths_as_a_shell_reads_them(said: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    monkeypatch.setenv("SCRATCH", str(tmp_path / "scratch"))
    monkeypatch.setenv("ARCHIVE", "https://stac.example.org/v1")
    monkeypatch.setenv("KEY", "secret")
    config = said(
        "output: $SCRATCH/out\nsearch: {source: ~/items.json, outlines: '${SCRATCH}/rgi'}\nstable: {ice: ~/a}"
    )
    assert config.output == str(tmp_path / "scratch" / "out")
    assert config.search.source == str(tmp_path / "home" / "items.json")
    assert config.search.outlines == str(tmp_path / "scratch" / "rgi")
    assert config.stable.ice == str(tmp_path / "home" / "a")
    assert said("search: {source: $ARCHIVE}").search.source == "https://stac.example.org/v1"
    assert said("output: 2022").output == str(tmp_path / "2022")
    # What a variable holds is not sent to a host that the file names.
    for address in ("https://stac.example.org/$KEY", "https:/$HOME@stac.example.org/$KEY"):
        assert said(f"search: {{source: '{address}'}}").search.source == address


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("output: $NOWHERE_AT_ALL/out", "export NOWHERE_AT_ALL="),
        ('search: {source: "C:\\Users\\me\\items.json"}', "backslash"),
        ('output: "C:\\temp\\new"', "backslash"),
        ("search:\n\tsource: items.json", "spaces, not with tabs"),
        ("title: Aletsch: 2022", "quotes"),
        ("title: [", "ogive init"),
    ],
)
def test_the_cure_for_usual_slips(said: Any, text: str, named: str) -> None:
    with pytest.raises(ParameterError) as caught:
        said(text)
    assert named in str(caught.value).partition("Fix: ")[2]


@pytest.mark.parametrize("name", ["days", "max_cloud", "same_orbit"])
def test_a_blank_rule_for_pairs_is_named(name: str) -> None:
    with pytest.raises(ParameterError, match=f"^{name}:"):
        pair_rules({name: " "})


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16", "utf-16-le", "cp1252"])
def test_other_encodings(said: Any, encoding: str) -> None:
    assert said("title: Großer Aletsch\r\noutput: Höhe\r\n".encode(encoding)).title == "Großer Aletsch"


def test_spaces_of_a_web_page(said: Any) -> None:
    """No-break spaces before a name and after its colon."""
    assert said("search:\n\xa0\xa0source:\xa0a\xa0b\n").search.source == "a\xa0b"


def test_a_large_file_is_refused_unread(said: Any, tmp_path: Path) -> None:
    path = tmp_path / "large.yaml"
    path.touch()
    os.truncate(path, 50 << 30)
    with pytest.raises(ParameterError) as caught:
        run.load(path)
    assert caught.value.what.endswith("large.yaml")
    assert "1,000,000 bytes" in caught.value.rule
    assert "outline" in caught.value.fix


def test_a_deep_file_is_refused(said: Any) -> None:
    """At its 51st level, whatever follows."""
    assert load_plain_yaml("[" * limits.YAML_DEPTH.most + "]" * limits.YAML_DEPTH.most)
    with pytest.raises(ParameterError, match="deeper than 50 levels"):
        said("a: " + "[" * 500_000)


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("serach: {source: a}", "serach: is not known (perhaps search)"),
        ("search: {source: a, Max_Cloud: 4}", "search.Max_Cloud: is not known (perhaps max_cloud)"),
        ("search: items.json", "search: needs names with values below it"),
        ("search: {source: a, max_cloud: 40 %}", "'40 %'"),
    ],
)
def test_a_wrong_field_is_told_in_words_of_the_file(said: Any, text: str, named: str) -> None:
    with pytest.raises(ParameterError) as caught:
        said(text)
    assert named in str(caught.value)


@pytest.mark.slow
def test_many_unknown_fields_make_a_short_message(said: Any) -> None:
    with pytest.raises(OgiveError) as caught:
        said("".join(f"unknown_{k}: 1\n" for k in range(2000)))
    assert "unknown_0" in str(caught.value)
    assert "and 1,995 more" in str(caught.value)
    assert len(str(caught.value)) < 1000


def test_a_spoiled_record_of_a_run_is_refused(tmp_path: Path) -> None:
    (tmp_path / "run.json").write_text('{"search": {"source": 3')
    with pytest.raises(ParameterError, match=r"run\.json"):
        run.report(tmp_path)
