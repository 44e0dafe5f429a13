"""The list of real data is complete, `make data` fetches and converts it safely, and skipped tests are reported."""

import csv
import hashlib
import re
import shutil

import pytest
import yaml

import ogive as og
from support import ROOT, real_data
from support.conversions.content import hash_content
from support.servers import range_server

CONTENT = {"a/one file.tif": b"first", "b/cube/.zarray": b"second", "b/cube/0.0": b"third", "c/made.nc": b"fourth"}
ORIGINS = {"a/one file.tif": "x/y/1/other name.tif", "b/cube/.zarray": "x/z/2/.zarray", "b/cube/0.0": "x/z/2/0.0"}


@pytest.fixture
def serve(tmp_path, monkeypatch):
    """Replace the lists by three small sets, of which `c` cannot be made, and their host by a local server."""
    rows = [("file", "sha256", "origin"), ("b/cube/", "", "x/z/2/")]
    for path, content in CONTENT.items():
        rows.append((path, hashlib.sha256(content).hexdigest(), ORIGINS[path] if path.startswith("a") else ""))
    with (tmp_path / "files.csv").open("w", newline="", encoding="utf-8") as table:
        csv.writer(table).writerows(rows)
    (tmp_path / "sources.csv").write_text("file,sha256,origin\n", encoding="utf-8")
    (tmp_path / "sets.yaml").write_text("{a: {}, b: {}, c: {instead: Do without.}}", encoding="utf-8")
    for path, origin in ORIGINS.items():
        (tmp_path / "served" / origin).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "served" / origin).write_bytes(CONTENT[path])
    monkeypatch.setattr(real_data, "LISTS", tmp_path)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with range_server(tmp_path / "served") as server:
        monkeypatch.setattr(real_data, "ADDRESS", server.url)
        yield server


def read_folder(folder):
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in folder.rglob("*") if path.is_file()}


def test_sets_are_fetched_once_and_those_that_cannot_be_made_say_what_to_do(serve, tmp_path, capsys):
    for _ in range(2):
        assert real_data.main([], tmp_path / "data") == 0
        assert "c cannot be made. Do without." in capsys.readouterr().out
    assert read_folder(tmp_path / "data") == {path: CONTENT[path] for path in ORIGINS}
    assert len(serve.requests) == 3


@pytest.mark.parametrize("fault", ["cut", "absent"])
def test_a_bad_download_leaves_no_file_and_spares_other_sets(serve, tmp_path, capsys, fault):
    served = tmp_path / "served" / ORIGINS["a/one file.tif"]
    served.write_bytes(b"fir") if fault == "cut" else served.unlink()
    assert real_data.main([], tmp_path / "data") == 1
    assert ("SHA-256" if fault == "cut" else "404") in capsys.readouterr().out
    assert set(read_folder(tmp_path / "data")) == {"b/cube/.zarray", "b/cube/0.0"}


def test_an_interrupted_copy_leaves_no_file(serve, tmp_path, monkeypatch):
    def interrupt(_, draft):
        draft.write_bytes(b"fir")
        raise KeyboardInterrupt

    monkeypatch.setattr(real_data.shutil, "copyfile", interrupt)
    with pytest.raises(KeyboardInterrupt):
        real_data.main([], tmp_path / "data")
    assert read_folder(tmp_path / "data") == {}


def test_a_server_that_keeps_failing_ends_the_download(serve, tmp_path, monkeypatch):
    with range_server(tmp_path / "served", fail_first=99) as server, og.options.using(attempts=1, patience=0):
        monkeypatch.setattr(real_data, "ADDRESS", server.url)
        assert real_data.main([], tmp_path / "data") == 1
    assert len({request.path for request in server.requests}) == 1
    assert not (tmp_path / "data").exists()  # with an empty folder, tests would fail and not be skipped


def test_a_changed_file_is_reported_and_kept(serve, tmp_path, capsys):
    assert real_data.main([], tmp_path / "data") == 0
    (tmp_path / "data/b/cube/0.0").write_bytes(b"edited")
    assert real_data.main([], tmp_path / "data") == 1
    assert "0.0 differs from its checksum" in capsys.readouterr().out
    assert (tmp_path / "data/b/cube/0.0").read_bytes() == b"edited"


def test_the_check_of_ci_asks_for_every_set_that_can_be_made_and_for_no_other(serve, tmp_path):
    for path in (path for path in CONTENT if not path.startswith("c")):
        assert real_data.main(["--check"], tmp_path / "data") == 1
        (tmp_path / "data" / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "data" / path).write_bytes(CONTENT[path])
    assert real_data.main(["--check"], tmp_path / "data") == 0
    assert not serve.requests


@pytest.fixture
def convert(serve, tmp_path, monkeypatch):
    """Add the set `d`: two tables that are made of one source, and a file of set `a`."""

    def write_tables(sources, target):
        for name in ("one.csv", "two.csv"):
            (target / name).write_bytes((sources / "text").read_bytes().upper())

    (tmp_path / "right.csv").write_bytes(b"SOURCE")
    (tmp_path / "served/x/y/1/text").write_bytes(b"source")
    with (tmp_path / "files.csv").open("a", encoding="utf-8") as table:
        table.writelines(f"d/{name}.csv,{hash_content(tmp_path / 'right.csv')},\n" for name in ("one", "two"))
        table.write(f"d/kept,{hashlib.sha256(b'first').hexdigest()},{ORIGINS['a/one file.tif']}\n")
    with (tmp_path / "sources.csv").open("a", encoding="utf-8") as table:
        table.write(f"d/text,{hashlib.sha256(b'source').hexdigest()},x/y/1/text\n")
    sets = "{a: {}, d: {converter: tables}, b: {}, c: {instead: Do without.}}"
    (tmp_path / "sets.yaml").write_text(sets, encoding="utf-8")
    monkeypatch.setitem(real_data.CONVERTERS, "tables", write_tables)


@pytest.mark.slow
@pytest.mark.usefixtures("convert")
def test_a_set_is_converted_once_and_a_lost_file_is_made_again(serve, tmp_path):
    for _ in range(2):
        assert real_data.main([], tmp_path / "data") == 0
    assert len(serve.requests) == 4  # d/kept is copied from set a
    (tmp_path / "data/d/one.csv").unlink()
    (tmp_path / "data/d/two.csv").write_bytes(b"SOURCE\r\n")  # other bytes, the same content
    assert real_data.main([], tmp_path / "data") == 0
    assert read_folder(tmp_path / "data/d") == {"kept": b"first", "one.csv": b"SOURCE", "two.csv": b"SOURCE\r\n"}


@pytest.mark.usefixtures("convert")
@pytest.mark.parametrize(
    ("fault", "message"),
    [
        ("source", "d/text must have the SHA-256"),
        ("error", "d: could not be converted"),
        ("result", "d/two.csv: must be converted to"),
        ("no result", "d/two.csv: must be converted to"),
    ],
)
def test_a_failed_conversion_leaves_no_part_of_its_set_and_spares_others(tmp_path, monkeypatch, capsys, fault, message):
    def fail(_, target):
        (target / "one.csv").write_bytes(b"SOURCE")
        if fault == "error":
            raise RuntimeError
        if fault == "result":
            (target / "two.csv").write_bytes(b"OTHER")

    if fault == "source":
        (tmp_path / "served/x/y/1/text").write_bytes(b"other")
    monkeypatch.setitem(real_data.CONVERTERS, "tables", fail)
    assert real_data.main([], tmp_path / "data") == 1
    assert message in capsys.readouterr().out
    assert sorted(path.name for path in (tmp_path / "data").iterdir()) == ["a", "b"]


@pytest.mark.usefixtures("convert")
def test_a_set_that_is_interrupted_on_its_way_into_the_folder_leaves_no_part(tmp_path, monkeypatch):
    def interrupt(_, draft):
        draft.mkdir()
        (draft / "one.csv").write_bytes(b"SOURCE")
        raise KeyboardInterrupt

    monkeypatch.setattr(real_data.shutil, "copytree", interrupt)
    with pytest.raises(KeyboardInterrupt):
        real_data.main([], tmp_path / "data")
    assert [path.name for path in (tmp_path / "data").iterdir()] == ["a"]


@pytest.mark.long
@pytest.mark.real("charts", "imagery/rhone_as_published", "imagery/swiss_s2_rhone")
@pytest.mark.parametrize("name", ["charts", "imagery/swiss_s2_rhone"])
def test_real_sets_are_made_from_their_published_files(data, tmp_path, monkeypatch, name):
    """These are the sets whose sources are among the real data."""
    data_sets = {each.name: each for each in real_data.read_sets()}
    data_set = data_sets[name]
    for file in data_sets["charts"].files + data_sets["imagery/rhone_as_published"].files:
        if file.origin:
            (tmp_path / "served" / file.origin).parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(data / file.path, tmp_path / "served" / file.origin)
    monkeypatch.setattr(real_data, "read_sets", lambda: [data_set])
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    with range_server(tmp_path / "served") as server:
        monkeypatch.setattr(real_data, "ADDRESS", server.url)
        assert real_data.main([], tmp_path / "data") == 0
    assert set(read_folder(tmp_path / "data")) == {file.path for file in data_set.files}
    for file in data_set.files:
        if not file.origin:
            assert hash_content(tmp_path / "data" / file.path) == hash_content(data / file.path)


@pytest.mark.slow
def test_every_set_states_its_source_licence_credit_and_checksums():
    entries = yaml.safe_load((real_data.LISTS / "sets.yaml").read_text(encoding="utf-8"))
    for data_set in real_data.read_sets():
        assert all(entries[data_set.name][key] for key in ("content", "source", "licence", "credit"))
        assert data_set.files
        for file in data_set.files + data_set.sources:
            assert re.fullmatch("[0-9a-f]{64}", file.sha256)
            if file.origin or file in data_set.sources:
                assert re.fullmatch(r"[\w.-]+/[\w.-]+/[0-9a-f]{40}/.+", file.origin)
            else:
                assert data_set.converter in real_data.CONVERTERS or data_set.instead
        if data_set.instead:
            assert data_set.name in (ROOT / "CONTRIBUTING.md").read_text(encoding="utf-8")


@pytest.mark.long
def test_the_data_have_their_checksums(data):
    files = [(file, each) for each in real_data.read_sets() for file in each.files if (data / file.path).exists()]
    assert files
    assert [file.path for file, each in files if not real_data.is_intact(data / file.path, file, each)] == []
