"""Archives that work, and archives that fail in every usual way, tried by `ogive catalog --check`.

All of them are servers of this machine; whatever asks for another one meets a proxy that is not there.
"""

import json
import os
import re
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pystac
import pytest
from affine import Affine
from odc.geo.geobox import GeoBox
from shapely import box
from shapely.geometry import mapping
from typer.testing import CliRunner

import ogive as og
from ogive import cli
from ogive.catalog import _trial
from ogive.cube._io.read import Asset, requester_pays_error
from ogive.errors import ParameterError, SearchError
from ogive.testing.plan import WorldSpec
from ogive.testing.scenes import World, make_world
from support.buckets import s3_server
from support.servers import Faults, Server, range_server, stac_server

KEY = "planted-key-of-the-archive"
SECRET = "planted-secret-of-the-files"


@pytest.fixture(autouse=True)
def _nothing_outside(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    for name in ("HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"):
        monkeypatch.setenv(name, "http://127.0.0.1:9")
    for name in ("NO_PROXY", "no_proxy"):
        monkeypatch.setenv(name, "127.0.0.1")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", KEY)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", SECRET)
    monkeypatch.setenv("OGIVE_CATALOGS", str(tmp_path))


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> World:
    return make_world(tmp_path_factory.mktemp("world"), WorldSpec(size_km=(1.2, 1.5), n_sentinel2=2, n_landsat=1))


def at(world: World, address: str) -> list[pystac.Item]:
    """The scenes of the world, with their files at another address."""
    folder = str(world.items_file.parent)
    items = [item.clone() for item in world.items]
    for item in items:
        for asset in item.assets.values():
            asset.href = asset.href.replace(folder, address)
    return items


def write_catalog(folder: Path, world: World, archives: dict[str, dict[str, Any]]) -> None:
    """A user's catalog: name -> address, and whatever else is to stand in the entry."""
    west, south, east, north = world.items[0].bbox or ()
    where = {"aoi": [west, south, east, north], "datetime": "2021/2022", "sensor": "sentinel-2"}
    said = {name: {**where, **parts} for name, parts in archives.items()}
    doc = {
        "version": 2,
        "metadata": {},
        "user_parameters": {},
        "aliases": {name: name for name in said},
        "data": {
            f"{name}-api": {
                "datatype": "intake.readers.datatypes:STACJSON",
                "kwargs": {"url": str(parts.pop("url"))},
                "metadata": parts.pop("metadata", {}),
                "user_parameters": {},
            }
            for name, parts in said.items()
        },
        "entries": {
            name: {
                "reader": f"ogive.catalog:{'StacCube' if 'load' in parts else 'StacItems'}",
                "output_instance": "xarray:Dataset" if "load" in parts else "pystac:ItemCollection",
                "kwargs": {"args": [f"{{data({name}-api)}}"], **{k: v for k, v in parts.items() if v is not None}},
                "metadata": {},
                "user_parameters": {},
            }
            for name, parts in said.items()
        },
    }
    (folder / "mine.yaml").write_text(json.dumps(doc))


@pytest.fixture
def files(world: World) -> Iterator[Server]:
    with range_server(world.items_file.parent) as server:
        yield server


@pytest.mark.slow
def test_each_archive_says_what_works_or_what_fails(world: World, files: Server, tmp_path: Path) -> None:
    with ExitStack() as stack:
        closed = stack.enter_context(range_server(world.items_file.parent, secret="x"))
        empty = stack.enter_context(range_server(tmp_path))
        stac = stack.enter_context(stac_server(at(world, files.url)))
        elsewhere = at(world, files.url)[0]
        elsewhere.bbox, elsewhere.geometry = [100, 10, 101, 11], mapping(box(100, 10, 101, 11))
        far = stack.enter_context(stac_server([elsewhere]))
        for name, server in (("closed", closed), ("empty", empty)):
            pystac.ItemCollection(at(world, server.url)).save_object(str(tmp_path / f"{name}.json"))
        write_catalog(
            tmp_path,
            world,
            {
                "whole": {"url": stac.url, "aoi": [100, 10, 101, 11], "datetime": "1999"},
                "refusing": {"url": tmp_path / "closed.json"},
                "lost": {"url": tmp_path / "empty.json"},
                "without-scenes": {"url": far.url},
            },
        )
        names = ["whole", "refusing", "lost", "without-scenes"]
        # Place and dates of the command win over those of an entry.
        where = ["--datetime", "2021/2022", "--aoi", ",".join(map(str, world.items[0].bbox or ()))]
        done = CliRunner().invoke(cli.app, ["catalog", "--check", *names, *where], catch_exceptions=False)
    assert done.exit_code == 1
    lines = {line.split()[0]: line for line in done.stdout.splitlines()}
    whole, refusing, lost, without = (lines[name] for name in names)
    newest = max(item.id for item in world.items if item.id.startswith("S2"))
    assert whole.split()[:3] == ["whole", "sentinel-2-l2a", "works"]
    assert re.search(f"2 scenes.* pixels of {newest}", whole)
    assert "sentinel-2-l2a  FAILS" in refusing
    assert re.search("2 scenes.* pixels: refused.* Fix: .*keys", refusing)
    assert re.search("2 scenes.* pixels: not there.* Fix: .*dates", lost)
    assert re.search("search: no scene.* Fix: .*--aoi.*--datetime", without)
    assert not [text for text in (KEY, SECRET, "?") if text in done.output]


@pytest.mark.long
def test_only_a_window_of_a_scene_is_read(world: World, tmp_path: Path) -> None:
    # A broken answer is what makes a run fetch the whole file.
    with range_server(world.items_file.parent, faults=Faults(1.0, ("503",))) as server:
        pystac.ItemCollection(at(world, server.url)).save_object(str(tmp_path / "items.json"))
        write_catalog(tmp_path, world, {"busy": {"url": tmp_path / "items.json"}})
        (trial,) = og.catalog.check(["busy"])
    assert re.search("pixels: .*busy.* Fix: .*later", trial.said)
    assert server.requests
    assert all("Range" in request.headers or request.method == "HEAD" for request in server.requests)


@pytest.mark.long
def test_whoever_is_silent_is_left_in_time(world: World, tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        url = f"http://127.0.0.1:{silent.getsockname()[1]}"
        pystac.ItemCollection(at(world, url)).save_object(str(tmp_path / "items.json"))
        levels = {"metadata": {"collections": ["sentinel-2-l2a", "landsat-c2-l1"]}, "sensor": None}
        write_catalog(tmp_path, world, {"all": {"url": url, **levels}, "files": {"url": tmp_path / "items.json"}})
        files, *whole = og.catalog.check(["all", "files"], limit=18)
    assert not files.works
    assert re.search("2 scenes.* pixels: no answer.* Fix: ", files.said)
    assert [(trial.collection, trial.works) for trial in whole] == [("sentinel-2-l2a", False), ("landsat-c2-l1", False)]
    assert all(re.match("no answer .*18 s.* Fix: ", trial.said) for trial in whole)


@pytest.mark.long
def test_every_collection_has_a_line(
    world: World, files: Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    items = at(world, files.url)
    for item in items:
        if item.collection_id == "landsat-c2-l1":
            item.assets["pan"].href = f"s3://scenes/{item.id}.TIF"
    pystac.ItemCollection(items).save_object(str(tmp_path / "items.json"))
    source = {"url": tmp_path / "items.json"}
    write_catalog(tmp_path, world, {"both": {**source, "sensor": None}, "cubes": {**source, "load": {"band": "green"}}})
    (tmp_path / "bucket").mkdir()
    with s3_server(tmp_path / "bucket", "scenes") as endpoint:
        monkeypatch.setenv("AWS_ENDPOINT_URL", endpoint)
        done = CliRunner().invoke(cli.app, ["catalog", "both", "cubes", "--check", "--json"], catch_exceptions=False)
    assert done.exit_code == 1
    said = json.loads(done.stdout)
    (cubes,) = (row for row in said if row["archive"] == "cubes")
    assert "has no band 'green'" in cubes["said"]
    rows = {row["collection"]: row for row in said if row["archive"] == "both"}
    assert rows["sentinel-2-l2a"]["works"]
    assert not rows["landsat-c2-l1"]["works"]
    assert "1 scene; pixels: not there" in rows["landsat-c2-l1"]["said"]


def test_who_has_not_agreed_to_pay_is_told_how() -> None:
    asset = Asset("a", "s3://bucket/a.tif", GeoBox((1, 1), Affine.identity(), "EPSG:32632"))
    assert "AWS_REQUEST_PAYER=requester" in _trial.reason(requester_pays_error(asset))


@pytest.mark.parametrize(
    ("arguments", "error", "said"),
    [
        ({"names": ["nothing"]}, SearchError, r"'nothing': .*in a catalog.* Fix: .*mine"),
        ({"names": ["rgi70"]}, SearchError, "archive of scenes"),
        ({"names": ["mine"], "limit": 0}, ParameterError, "must be positive"),
        ({"names": ["mine"], "datetime": "soon"}, ParameterError, "datetime"),
        ({"names": ["mine"], "aoi": (1, 2, 3)}, SearchError, "aoi"),
    ],
)
def test_bad_input_is_refused_before_anything_is_asked(
    world: World, tmp_path: Path, arguments: dict[str, Any], error: type[Exception], said: str
) -> None:
    write_catalog(tmp_path, world, {"mine": {"url": "http://127.0.0.1:9"}})
    with pytest.raises(error, match=said):
        next(og.catalog.check(**arguments))


@pytest.mark.parametrize(
    ("error", "meaning"),
    [
        ("AWS_SECRET_ACCESS_KEY and AWS_NO_SIGN_REQUEST configuration options not defined", "keys are missing"),
        ("The AWS Access Key Id you provided does not exist in our records.", "refused"),
        ("HTTPError: 403 Client Error: Forbidden for url: https://x/token", "refused"),
        ("HTTPError: 429 Client Error: Too Many Requests for url: https://x", "the archive is busy"),
        ("Max retries exceeded (Caused by ResponseError('too many 503 error responses'))", "the archive is busy"),
        ("The specified key does not exist.", "not there"),
        ("HTTPSConnectionPool(host='x', port=443): Failed to resolve 'x'", "no answer"),
        ("pixels of https://x/a.tif?sig=abc at 403", "pixels of https://x/a.tif at 403"),
    ],
)
def test_what_an_error_means(error: str, meaning: str) -> None:
    assert _trial.reason(OSError(error)).startswith(meaning)


def test_without_check_names_are_listed(world: World, tmp_path: Path) -> None:
    write_catalog(tmp_path, world, {"mine": {"url": f"https://me:{SECRET}@host.invalid/v1?key={KEY}"}})
    done = CliRunner().invoke(cli.app, ["catalog"], catch_exceptions=False)
    assert done.exit_code == 0
    assert all(name in done.stdout for name in og.catalog())
    rows = json.loads(CliRunner().invoke(cli.app, ["catalog", "mine", "--json"]).stdout)
    assert rows == [{"name": "mine", "gives": "scenes", "from": "https://host.invalid/v1"}]
