"""Numbers, truth values and lists in quotes are taken for their values, or refused as text."""

import pytest

import ogive as og
from ogive import run
from ogive.errors import ParameterError
from ogive.kernels import KERNELS
from ogive.run.config import pair_rules
from support import full_disk
from support.error_fields import raises_with


@pytest.mark.parametrize(
    ("make", "name", "text", "value"),
    [
        (og.NCC, "chip", "32", 32),
        (og.NCC, "chip", "[16, 32]", (16, 32)),
        (og.NCC, "chip", ["16", "32"], (16, 32)),
        (og.NCC, "min_correlation", "3e-1", 0.3),
        (og.Multipass, "max_speed", "1e3", 1000.0),
        (og.Multipass, "max_shift", "1e2", 100),
        (og.PairRules, "same_orbit", "false", False),
        (og.PairRules, "days", "10, 60", (10, 60)),
        (og.Screening, "certainty", "4", 4.0),
        *((kernel, "step", "8", 8) for name, kernel in KERNELS.items() if name not in ("raft", "flow_net")),
    ],
)
def test_a_value_in_quotes_is_that_value(make, name, text, value):
    assert repr(make(**{name: text})) == repr(make(**{name: value}))


@pytest.mark.parametrize(
    ("make", "name", "text", "wanted"),
    [
        (og.NCC, "chip", "32 px", "a whole number"),
        (og.NCC, "search", "8.5", "a whole number"),
        (og.NCC, "search", "true", "a whole number"),
        (og.NCC, "min_correlation", "0,3", "a number"),
        (og.PairRules, "same_orbit", "nein", "true or false"),
        (og.PairRules, "days", "10-60", "a list of numbers"),
    ],
)
def test_other_texts_are_refused_as_text(make, name, text, wanted):
    with raises_with(
        ParameterError, what=f"{name}$", rule=f"{wanted}$", value=f"text '{text}'$", fix=f"quotes.*{name}="
    ):
        make(**{name: text})


def test_false_in_quotes_does_not_overwrite(tmp_path):
    (tmp_path / "a.tif").write_text("old")
    with pytest.raises(og.OgiveError, match="must not exist yet"):
        og.export.to_geotiff(full_disk.velocity(), tmp_path / "a.tif", when="0", overwrite="false")


def load(folder, text):
    (folder / "run.yaml").write_text(text)
    return run.load(folder / "run.yaml")


def test_a_run_file_in_quotes_is_the_same_run(tmp_path):
    text = """
        search: {source: here, aoi: "[8, 46, 9, 47]", limit: "20"}
        cube: {band: "[red, nir]", buffer: "1e3"}
        kernel: {chip: "32", max_speed: 1e3}
        pairs: {days: "[10, 60]", same_orbit: "false"}
        filters: {local_median: {noise: "2.5"}}
        points: {A: "[1, 2]"}
    """
    quoted, plain = load(tmp_path, text), load(tmp_path, text.replace('"', "").replace("1e3", "1000"))
    assert quoted == plain
    assert (quoted.make_kernel().max_speed, pair_rules(quoted.pairs).same_orbit) == (1000, False)


def test_a_field_that_is_no_number_is_shown_as_text(tmp_path):
    with raises_with(ParameterError, rule="limit: .*whole number.*1000.*text '1e3'"):
        load(tmp_path, "search: {limit: 1e3}")


@pytest.mark.parametrize(
    "text", ["", "\n\n", "# soon\n", "{}", "---\n", "search:", "search: {}", "search:\n  aoi:\ncube:\n"]
)
def test_an_empty_run_file_is_refused(tmp_path, text):
    with pytest.raises(ParameterError, match=r"is empty.*ogive init"):
        load(tmp_path, text)


@pytest.mark.parametrize(
    "text", ["title: Aletsch", "search: {source: usgs, datetime: 2021, limit: 5}", "search: {aoi: ''}"]
)
def test_a_public_archive_is_not_asked_without_an_area(tmp_path, monkeypatch, text):
    monkeypatch.setattr(run._search, "search", lambda *_, **query: pytest.fail(f"asked for {query}"))
    with pytest.raises(ParameterError, match=r"search.aoi: must name an area"):
        run.run(load(tmp_path, text), progress=False)
    assert [path.name for path in tmp_path.iterdir()] == ["run.yaml"]
