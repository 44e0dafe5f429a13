"""The list of real data is complete, `make data` fetches it safely, and skipped tests are reported."""

import csv
import hashlib
import os
import re
import subprocess
import sys

import pytest
import yaml

import ogive as og
from support import real_data
from support.servers import range_server
from support.skips import describe_skips

CONTENT = {"a/one file.tif": b"first", "b/cube/.zarray": b"second", "b/cube/0.0": b"third", "c/made.nc": b"fourth"}
ORIGINS = {"a/one file.tif": "x/y/1/other name.tif", "b/cube/.zarray": "x/z/2/.zarray", "b/cube/0.0": "x/z/2/0.0"}


@pytest.fixture
def serve(tmp_path, monkeypatch):
    """Replace the lists by three small sets, of which `c` is converted, and their host by a local server."""
    rows = [("file", "sha256", "origin"), ("b/cube/", "", "x/z/2/")]
    for path, content in CONTENT.items():
        rows.append((path, hashlib.sha256(content).hexdigest(), ORIGINS[path] if path.startswith("a") else ""))
    with (tmp_path / "files.csv").open("w", newline="", encoding="utf-8") as table:
        csv.writer(table).writerows(rows)
    (tmp_path / "sets.yaml").write_text("{a: {}, b: {}, c: {converted: Cut.}}", encoding="utf-8")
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


def test_sets_are_fetched_once_and_converted_ones_are_named(serve, tmp_path, capsys):
    for _ in range(2):
        assert real_data.main([], tmp_path / "data") == 0
        assert "cannot be fetched: c." in capsys.readouterr().out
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
    assert "0.0 must have the SHA-256" in capsys.readouterr().out
    assert (tmp_path / "data/b/cube/0.0").read_bytes() == b"edited"


def test_the_check_of_ci_fails_until_every_set_is_there(serve, tmp_path):
    for path, content in CONTENT.items():
        assert real_data.main(["--check"], tmp_path / "data") == 1
        (tmp_path / "data" / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "data" / path).write_bytes(content)
    assert real_data.main(["--check"], tmp_path / "data") == 0
    assert not serve.requests


def test_every_set_states_its_source_licence_credit_and_checksums():
    entries = yaml.safe_load((real_data.LISTS / "sets.yaml").read_text(encoding="utf-8"))
    for data_set in real_data.read_sets():
        assert all(entries[data_set.name][key] for key in ("content", "source", "licence", "credit"))
        assert data_set.files
        for file in data_set.files:
            assert re.fullmatch("[0-9a-f]{64}", file.sha256)
            assert data_set.converted or re.fullmatch(r"[\w.-]+/[\w.-]+/[0-9a-f]{40}/.+", file.origin)


@pytest.mark.long
@pytest.mark.real
def test_the_data_have_their_checksums(data):
    files = [file for each in real_data.read_sets() for file in each.files if (data / file.path).exists()]
    assert files
    assert [file.path for file in files if not real_data.is_intact(file, data)] == []


@pytest.mark.slow
def test_skips_are_reported_with_their_reasons(tmp_path):
    (tmp_path / "test_a.py").write_text(
        "import pytest\n"
        "@pytest.mark.parametrize('k', range(2))\n"
        "def test_skipped(k): pytest.skip('needs a GPU')\n"
        "def test_expected(): pytest.xfail('known fault')\n"
        "def test_passed(): pass\n",
        encoding="utf-8",
    )
    whole = "import pytest\npytest.importorskip('absent_package', reason='needs an extra')\n"
    (tmp_path / "test_b.py").write_text(whole, encoding="utf-8")
    command = [sys.executable, "-m", "pytest", "--junitxml", "tests.xml"]
    variables = os.environ | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    subprocess.run(command, cwd=tmp_path, env=variables, check=True, capture_output=True)
    assert describe_skips(tmp_path / "tests.xml").splitlines()[:3] == [
        "Skipped tests: 3",
        "    2  needs a GPU (test_a)",
        "    1  needs an extra (test_b)",
    ]
