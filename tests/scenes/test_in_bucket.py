"""A folder of images or a file of items in a bucket gives what it gives on a disk."""

import json
import re
import threading
from pathlib import Path

import numpy as np
import pystac
import pytest
import xarray as xr
from PIL import Image
from typer.testing import CliRunner

import ogive as og
from ogive import cli, run
from ogive.core._storage.paths import as_path, put_file
from ogive.errors import ItemError, SearchError
from ogive.scenes.local import write_items
from support.buckets import bucket_front, bucket_server
from support.own_scenes import save, sentinel, texture
from support.runs import answer_only

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def server():
    with bucket_server() as url:
        yield as_path(url)


@pytest.fixture
def bucket(server, request, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    yield server / re.sub(r"\W", "", request.node.name) / "my glaciér"
    assert not (tmp_path / "s3:").exists()


def upload(folder, bucket):
    for path in Path(folder).rglob("*"):
        if path.is_file():
            put_file(bucket / path.relative_to(folder).as_posix(), path.read_bytes())


def save_scenes(count=3, side=128):
    for k in range(count):
        save(Path("images", sentinel(10 * k, "B08")), texture((side, side), (0, k)))


def test_scenes_pictures_and_their_table_of_dates_give_the_same_items(bucket):
    save_scenes()
    save(Path("images/flights/ortho.tif"), texture((64, 64)))
    Image.fromarray((texture((64, 64)) // 40).astype(np.uint8)).save("images/scan.png")
    Path("images/scan.pgw").write_text("10\n0\n0\n-10\n600005\n6699995\n", encoding="utf-8")
    Path("images/dates.csv").write_text("name,date\northo,1990-07-01\nscan,1991-07-01\n", encoding="utf-8")
    Path("images/cut_20200101.tif").write_bytes(Path("images/flights/ortho.tif").read_bytes()[:3000])
    upload("images", bucket)
    put_file(bucket / "landsat.tar", b"")

    here, there = (og.local_items(folder, crs="EPSG:32632") for folder in ("images", bucket))
    assert len(here) == 5
    for local, remote in zip(here, there, strict=True):
        assert str(local.to_dict()).replace(Path("images").absolute().as_posix(), bucket) == str(remote.to_dict())
        np.testing.assert_array_equal(og.open_cube([local])["image"], og.open_cube([remote])["image"])
    left_out = there.extra_fields["ogive:left_out"]
    assert list(left_out) == [bucket / "cut_20200101.tif", bucket / "landsat.tar"]
    assert "unpack it" in left_out[bucket / "landsat.tar"]


def test_only_headers_are_read_and_many_at_once(bucket):
    save_scenes(4, side=1500)
    upload("images", bucket)
    sizes, all_ask = [], threading.Barrier(4, timeout=60)

    def watch(request):
        if request.command == "GET" and request.path.endswith(".tif"):
            first, last = map(int, re.findall(r"\d+", request.headers["Range"]))
            sizes.append(last - first)
            if len(sizes) <= 4:
                all_ask.wait()

    with bucket_front() as front:
        front.refuse = watch
        assert len(og.search(None, source=bucket)) == 4
    assert not all_ask.broken
    assert sum(sizes) < 0.05 * 4 * 2 * 1500**2


@pytest.mark.long
def test_a_run_file_may_name_the_folder_and_its_result_can_be_copied_out(bucket):
    save_scenes(4)
    save(Path("images", sentinel(15, "B08")), texture((128, 128), seed=5))  # overcast
    upload("images", bucket / "images")
    text = "search: {{source: {}}}\noutput: {}\nkernel: {{name: ncc, chip: 32, search: 4}}\ninvert: null\n"
    Path("here.yaml").write_text(text.format("images", "here"), "utf-8")
    Path("there.yaml").write_text(text.format(bucket / "images", bucket / "run"), "utf-8")
    with answer_only():
        here = run.run(run.load("here.yaml"), progress=False).open_velocity()
        run.run(run.load("there.yaml"), progress=False)
    for path in (bucket / "run").rglob("*"):
        put_file(Path("copy", path.relative_to(bucket / "run")), path.read_bytes())
    assert here.sizes["mid_date"] == 6
    xr.testing.assert_equal(og.open_velocity("copy/velocity.zarr")["vx"], here["vx"])


def test_a_file_of_items_and_a_catalogue_name_their_images_by_relative_paths(bucket):
    save_scenes()
    items = og.local_items("images")
    for item in items:
        item.assets["nir"].href = f"../images/{Path(item.assets['nir'].href).name}"
    put_file(Path("lists/items.json"), json.dumps(items.to_dict()))
    catalogue = pystac.Catalog("mine", "Three scenes")
    catalogue.add_items(og.local_items("images"))
    catalogue.normalize_hrefs(str(Path.cwd()))
    catalogue.make_all_asset_hrefs_relative()
    catalogue.save(pystac.CatalogType.SELF_CONTAINED)
    upload(".", bucket)
    expected = og.open_cube(og.local_items("images"))["image"]
    for source in (bucket / "lists/items.json", bucket / "lists", bucket / "catalog.json", bucket):
        np.testing.assert_array_equal(og.open_cube(og.search(None, source=source))["image"], expected)


def test_the_command_lists_a_bucket_into_a_bucket(bucket):
    save_scenes()
    upload("images", bucket / "images")
    result = CliRunner().invoke(cli.app, ["items", bucket / "images", "-o", bucket / "items.json"])
    assert result.exit_code == 0, result.output
    assert "files:" not in result.output
    assert len(og.search(None, source=bucket / "items.json")) == 3


def test_a_bucket_names_no_file_of_this_machine_and_no_other_folder(bucket):
    save_scenes()
    write_items(og.local_items("images"), bucket / "items.json")
    with pytest.raises(ItemError, match=r"names a file of this machine.*upload the images too"):
        og.search(None, source=bucket / "items.json")
    for href in ("../other/catalog.json", str(Path("catalog.json").absolute())):
        document = pystac.Catalog("mine", "Leads out").to_dict() | {"links": [{"rel": "child", "href": href}]}
        put_file(bucket / "own/catalog.json", json.dumps(document))
        with pytest.raises(SearchError, match="must not lead out of its folder"):
            og.search(None, source=bucket / "own")


def test_a_missing_folder_or_bucket_is_named_in_full(bucket):
    for source in (bucket / "typo", "s3://no-such-bucket/images"):
        with pytest.raises(SearchError, match=re.escape(source)):
            og.search(None, source=source)


@pytest.mark.parametrize("change", [{"type": "Feture"}, {"type": None}])
def test_an_item_with_a_wrong_type_is_named(change, tmp_path, monkeypatch, caplog):
    monkeypatch.chdir(tmp_path)
    save_scenes()
    document = og.local_items("images").to_dict()
    document["features"][1] |= change
    Path("items.json").write_text(json.dumps(document), encoding="utf-8")
    assert len(og.search(None, source="items.json")) == 2
    assert f"item {document['features'][1]['id']!r} is left out" in caplog.text
