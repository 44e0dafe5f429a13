"""`ogive fetch`, against servers on this machine: complete files or none, and nothing of the user's is replaced."""

import errno
import importlib.machinery
import sys
import zipfile
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import geopandas as gpd
import pytest
import requests
from typer.testing import CliRunner

import ogive as og
from ogive import cli
from ogive.catalog import _fetch
from ogive.errors import OgiveError, ParameterError, ReadError, WriteError
from ogive.scenes._places.inventory import read_downloads
from support import long
from support.mirror import ALPS_6, ALPS_7, TUTORIAL, empty_home, make_inventory, mirror, zip_inventory
from support.rhone import NEEDS_DATA, accepting_stand_in, serve_study
from support.servers import Faults, Server

INVENTORIES = {
    ALPS_6: make_inventory({"RGI60-11.01450": None, "RGI60-11.03638": "Argentière"}),
    ALPS_7: make_inventory({"RGI2000-v7.0-G-11-02596": "GROSSER ALETSCH GLETSCHER"}),
}


@pytest.fixture(autouse=True)
def quick_retries(tmp_path: Path) -> Iterator[None]:
    with empty_home(tmp_path), og.options.using(backoff=0.001):
        yield


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    with mirror(tmp_path, INVENTORIES) as server:
        yield server


def list_files(folder: Path) -> list[str]:
    return sorted(path.relative_to(folder).as_posix() for path in folder.rglob("*") if path.is_file())


@pytest.mark.slow
def test_a_region_is_fetched_once_and_only_on_request(server: Server, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(OgiveError, match="ogive fetch outlines 11"):
        og.aoi.resolve_aoi("Aletsch")
    assert not server.requests
    path = og.fetch_outlines("alps")
    shown = capsys.readouterr()
    assert all(text in shown.err for text in (ALPS_6, "bytes", "RGI Consortium (2017)", "10.7265/4m1f-gd79"))
    assert list_files(path.parent) == ["11_rgi60_CentralEurope.gpkg"]
    assert og.aoi.resolve_aoi("Argentiere").equals(INVENTORIES[ALPS_6].geometry[1])
    for region in (11, "11", "The Alps", "central_europe", "Central Europe"):
        assert og.fetch_outlines(region, progress=False) == path
    assert len(server.requests) == 1
    assert capsys.readouterr() == ("", "")


def test_a_cache_that_cannot_be_written_names_its_variable(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: Any, **__: Any) -> None:
        raise OSError(errno.EROFS, "Read-only file system")

    monkeypatch.setattr("tempfile.mkdtemp", refuse)
    with pytest.raises(OgiveError, match=r"Read-only file system.*OGIVE_OUTLINES"):
        og.fetch_outlines("alps")
    assert not server.requests


def test_the_commands(server: Server) -> None:
    result = CliRunner().invoke(cli.app, ["fetch", "outlines", "alps", "--version", "7"])
    assert result.exit_code == 0, result.output
    assert "RGI2000-v7.0-G-11_central_europe.gpkg" in result.stdout
    result = CliRunner().invoke(cli.app, ["fetch", "outlines", "01"])
    assert result.exit_code == 1
    assert f"{server.url}/01_rgi60_Alaska.zip (found HTTP status 404)" in result.stderr
    assert len(server.requests) == 2


@pytest.mark.parametrize(
    ("region", "version", "fix"),
    [("himalaya", 6, "of 14 (south asia west), 15"), (20, 6, "1 (alaska)"), (-1, 6, "19 (sub"), (11, 5, "use 6")],
)
def test_a_wrong_region_or_version_gets_the_choices(server: Server, region: Any, version: int, fix: str) -> None:
    with pytest.raises(ParameterError) as caught:
        og.fetch_outlines(region, version=version)
    assert fix in caught.value.fix
    assert not server.requests


@pytest.mark.parametrize("fault", ["short", "reset", "500"])
def test_a_broken_download_leaves_nothing(tmp_path: Path, fault: str) -> None:
    with mirror(tmp_path, INVENTORIES, faults=Faults(1, (fault,))) as server, pytest.raises(ReadError):
        og.fetch_outlines(11)
    assert server.faults[fault] == og.options.current().attempts
    assert list_files(tmp_path / "outlines") == []


def test_a_busy_server_is_asked_again(tmp_path: Path) -> None:
    with mirror(tmp_path, INVENTORIES, fail_first=2) as server:
        assert len(gpd.read_file(og.fetch_outlines(11))) == 2
    assert server.statuses(f"/{ALPS_6}") == [503, 503, 200]


@pytest.mark.parametrize("content", ["page", "cut", "empty", "other region", "other version", "huge"])
def test_a_wrong_archive_is_refused(
    server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, content: str
) -> None:
    path = tmp_path / "files" / ALPS_6
    if content in ("page", "cut"):
        path.write_bytes(b"<html>Log in</html>" if content == "page" else path.read_bytes()[:400])
    elif content.startswith("other"):
        zip_inventory(INVENTORIES[ALPS_7] if "version" in content else make_inventory({"RGI60-01.10689": "a"}), path)
    else:
        monkeypatch.setattr(_fetch, "_MAX_BYTES", 10_000)
        with zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED) as archive:
            archive.writestr("a.shp" if content == "huge" else "README", bytes(20_000))
    with pytest.raises(ReadError) as caught:
        og.fetch_outlines(11)
    assert caught.value.what == ALPS_6
    assert ("20,000 bytes" in str(caught.value)) == (content == "huge")
    assert list_files(tmp_path / "outlines") == []


@pytest.mark.parametrize("inside", ["07_rgi60_Scandinavia/", "../"])
def test_names_in_an_archive_make_no_paths(
    server: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, inside: str
) -> None:
    (tmp_path / "temporary").mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path / "temporary"))
    zip_inventory(INVENTORIES[ALPS_6], tmp_path / "files" / ALPS_6, inside)
    before = list_files(tmp_path)
    og.fetch_outlines(11)
    assert set(list_files(tmp_path)) - set(before) == {"outlines/11_rgi60_CentralEurope.gpkg"}


def test_the_password_of_a_mirror_is_not_shown(
    server: Server, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setenv("OGIVE_MIRROR", server.url.replace("//", "//me:hunter2@"))
    og.fetch_outlines(11)
    with pytest.raises(ReadError) as caught:
        og.fetch_outlines(1)
    assert "hunter2" not in f"{caught.value} {capfd.readouterr()}"


@pytest.fixture
def earthaccess(server: Server, monkeypatch: pytest.MonkeyPatch) -> Any:
    """Stands in for the package, and the local server for NSIDC."""
    session = requests.Session()
    session.headers["Authorization"] = "Bearer made-up"
    login = SimpleNamespace(authenticated=True, get_session=lambda: session)
    module = SimpleNamespace(
        __spec__=importlib.machinery.ModuleSpec("earthaccess", None),
        exceptions=SimpleNamespace(LoginAttemptFailure=type("LoginAttemptFailure", (Exception,), {})),
        login=lambda: login,
    )
    monkeypatch.setitem(sys.modules, "earthaccess", module)
    for source in read_downloads("outlines")["versions"].values():
        monkeypatch.setitem(source, "url", server.url)
    monkeypatch.delenv("OGIVE_MIRROR")
    return module


@pytest.mark.slow
def test_only_nsidc_gets_the_login(earthaccess: Any, server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    og.fetch_outlines(11, version=7).unlink()
    og.fetch_outlines(11, version=6)
    monkeypatch.setenv("OGIVE_MIRROR", server.url)
    og.fetch_outlines(11, version=7)
    sent = [{name.lower(): value for name, value in request.headers.items()} for request in server.requests]
    assert [headers.get("authorization") for headers in sent] == ["Bearer made-up", None, None]


@pytest.mark.parametrize("reason", ["refused", "no terminal", "no login"])
def test_a_failed_login_points_to_version_6(earthaccess: Any, server: Server, reason: str) -> None:
    def log_in() -> Any:
        if reason == "no login":
            return SimpleNamespace(authenticated=False)
        raise EOFError if reason == "no terminal" else earthaccess.exceptions.LoginAttemptFailure("wrong")

    earthaccess.login = log_in
    result = CliRunner().invoke(cli.app, ["fetch", "outlines", "11", "--version", "7"])
    assert result.exit_code == 1
    assert "EARTHDATA_USERNAME" in result.stderr
    assert "--version 6" in result.stderr
    assert not server.requests


@pytest.mark.slow
@pytest.mark.real
def test_the_tutorial_is_fetched_once(server: Server, tmp_path: Path) -> None:
    folder = tmp_path / "new" / "folder"
    assert og.fetch_tutorial(str(folder)) == folder
    assert list_files(folder) == ["columbia.csv", *(f"yahtse/{name}" for name in TUTORIAL if name.startswith("LC8"))]
    assert all((folder / name).read_bytes() == TUTORIAL[Path(name).name].read_bytes() for name in list_files(folder))
    (folder / "columbia.csv").unlink()
    result = CliRunner().invoke(cli.app, ["fetch", "tutorial", str(folder)])
    assert result.exit_code == 0
    assert "ITS_LIVE" in result.stderr
    assert [request.path for request in server.requests[5:]] == ["/columbia.csv"]


@pytest.mark.slow
@pytest.mark.real
def test_a_file_with_another_checksum_is_not_kept(server: Server, tmp_path: Path) -> None:
    (tmp_path / "files" / "columbia.csv").write_text("<html>")
    with pytest.raises(ReadError, match="SHA-256"):
        og.fetch_tutorial(tmp_path / "work")
    assert [name[:10] for name in list_files(tmp_path / "work")] == ["yahtse/LC8"] * 4


@pytest.mark.slow
@pytest.mark.real
@NEEDS_DATA
@pytest.mark.parametrize("name", ["tutorial", *long("rhone")])
def test_a_download_follows_redirects_and_goes_on_after_it_broke(tmp_path, monkeypatch, capsys, name):
    fetch, files = getattr(og, f"fetch_{name}"), sorted(read_downloads(name)["files"])
    with mirror(tmp_path, faults=Faults(0.3, ("short", "reset"))) as server, accepting_stand_in():
        serve_study(tmp_path / "files")
        monkeypatch.setenv("OGIVE_MIRROR", f"{server.url}/moved")
        with og.options.using(attempts=1), pytest.raises(ReadError, match="cannot be downloaded"):
            fetch(tmp_path / "work", progress=False)
        assert set(list_files(tmp_path / "work")) < set(files)
        with og.options.using(attempts=30):
            fetch(tmp_path / "work")
    assert list_files(tmp_path / "work") == files
    for file in files:
        assert (tmp_path / "work" / file).read_bytes() == (tmp_path / "files" / Path(file).name).read_bytes()
        assert 302 in server.statuses(f"/moved/{Path(file).name}")
    assert ".tif" not in capsys.readouterr().err.lower()  # one line of progress, not one for each file


def test_the_study_downloads_nothing_if_a_file_of_the_user_is_in_its_way(server: Server, tmp_path: Path) -> None:
    (tmp_path / "rhone").mkdir()
    (tmp_path / "rhone/stakes.sql").write_text("mine")
    with pytest.raises(WriteError, match=r"stakes\.sql"):
        og.fetch_rhone(tmp_path)
    assert list_files(tmp_path / "rhone") == ["stakes.sql"]
    assert not server.requests


def test_a_file_of_the_user_is_never_replaced(server: Server, tmp_path: Path) -> None:
    (tmp_path / "columbia.csv").write_text("mine")
    for folder in (tmp_path, tmp_path / "columbia.csv"):
        with pytest.raises(WriteError, match=r"columbia\.csv"):
            og.fetch_tutorial(folder)
    assert (tmp_path / "columbia.csv").read_text() == "mine"
    assert not server.requests
