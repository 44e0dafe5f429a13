"""Runs and regions against a local server that answers like Earth Search: payment, two collections, kept searches."""

import re
from dataclasses import replace
from itertools import cycle
from unittest import mock

import geopandas as gpd
import pandas as pd
import pytest
from shapely import Polygon, box

import ogive as og
from ogive import run
from ogive.cube._unreadable import unwrap_lazy
from ogive.errors import PairError, SearchError
from ogive.explore._session import Session
from ogive.explore.scenes import Scenes
from ogive.products.regional.outlines import Outlines
from ogive.run import script
from ogive.run._steps.scenes import list_matched_scenes
from ogive.run.region._scenes import find_scenes
from ogive.scenes import sensors
from ogive.scenes._acquisitions import asset_href
from ogive.scenes._remote import kept
from ogive.scenes._remote.endpoints import endpoints
from support import ROOT
from support.earth_search import LANDSAT, NEW, OLD, earth_search, make_feature
from support.mirror import ALPS_6, empty_home, make_inventory, mirror
from support.runs import blank_pictures
from support.sample import shared_sample
from support.servers import Faults, remote_range_server
from support.synthetic.lattice import tile_items

AREA = [6.9, 45.9, 6.92, 45.92]
GLACIERS = gpd.GeoDataFrame(geometry=[box(*AREA), box(7.0, 46.001, 7.01, 46.01)], crs=4326)
DATES = pd.date_range("2021-06-02", periods=3, freq="20D")


@pytest.fixture(autouse=True)
def archive(tmp_path, monkeypatch):
    """Three acquisitions: one in the old collection, one in both, one in the new; and paid Landsat."""
    monkeypatch.chdir(tmp_path)
    with earth_search() as server:
        items = tile_items("32TLR", DATES)
        parts = {OLD: items[:2], NEW: items[1:], LANDSAT: items}
        server.features = [make_feature(item, name, server.url) for name, part in parts.items() for item in part]
        yield server


@pytest.fixture
def sample(archive):
    """The sample's scenes in place of those; each collection lacks one, and the server of the files is busy."""
    made = shared_sample()
    items = list(og.search(None, "2022-07/2022-10", source=made.catalog))
    with (
        remote_range_server(made.folder / "world/scenes", faults=Faults(0.05, ("429",))) as files,
        og.options.using(backoff=0.01),
    ):
        parts = {OLD: items[:-1], NEW: items[1:], LANDSAT: items}
        archive.features = [make_feature(item, name, files.url) for name, part in parts.items() for item in part]
        yield made


def configure(cube=None, **search):
    return run.RunConfig(search={"aoi": AREA, "datetime": "2021", **search}, cube=cube or {})


def find_in_region(known=frozenset(), **sections):
    config = run.RunConfig(region={"outlines": "given", "years": 2021}, **sections)
    return find_scenes(config, Outlines(GLACIERS, None), None, known).units["32TLR"].unpack()


def collections(items):
    return [item.collection_id for item in items]


def interrupt(*_, **__):
    raise KeyboardInterrupt


@pytest.mark.slow
@blank_pictures()
@pytest.mark.guard
def test_the_first_example_runs_to_its_map_without_a_sensor(archive, sample, caplog, tmp_path):
    statuses = cycle([429, 429, 0])
    archive.refuse = lambda _: next(statuses)
    calls = re.search(r"^(og\.fetch_outlines.*)\n(og\.measure.*)", (ROOT / "README.md").read_text(), re.MULTILINE)
    alps = make_inventory({"RGI60-11.01450": None}, gpd.read_file(sample.outlines).to_crs(4326).geometry)
    with empty_home(tmp_path), mirror(tmp_path / "mirror", {ALPS_6: alps}):
        _, result = (eval(call, {"og": og}) for call in calls.groups())
    assert result.summary["Place"].startswith("Grosser Aletschgletscher")
    assert archive.statuses("/search") == 3 * [429, 429, 200], "the year itself, the one before and the one after"
    assert "landsat" not in caplog.text
    assert result.report.with_name("map.png").is_file()
    assert not result.report.with_name(kept.SEARCHES).exists()
    velocity = og.open_velocity(result.velocity)
    assert sorted(name[4] for name in list_matched_scenes(result.report.parent)) == ["3", "T", "T"]
    errors = sample.errors(velocity)
    assert (errors["valid"] > 0.9).all()
    assert (errors["RMSE"] < 0.1).all()


@pytest.mark.long
def test_a_run_from_the_old_collection_resumes_and_gains_only_the_missing_scene(archive, sample, monkeypatch):
    monkeypatch.setattr(run._reporting, "_report_stores", lambda *_, **__: None)
    config = run.RunConfig(
        output="out",
        search={"aoi": [8.0, 46.46, 8.02, 46.47], "datetime": "2022"},
        pairs={"days": [5, 60]},
        kernel={"name": "ncc", "chip": 16, "search": 4, "step": 8},
        invert=None,
    )
    older = {"earth-search": replace(endpoints()["earth-search"], further={})}
    with mock.patch.dict(endpoints(), older), pytest.raises(KeyboardInterrupt):
        run.run(config, progress=False, watch=interrupt, items=run.find(config))
    before = list_matched_scenes("out")
    assert before == {"S2A_32TMS_20220723_0_L2A", "S2B_32TMS_20220817_0_L2A"}
    with mock.patch.object(run._run, "save_config", interrupt), pytest.raises(KeyboardInterrupt):
        run.run(config, progress=False)
    archive.requests.clear()
    run.run(config, progress=False)
    assert (archive.requests, list_matched_scenes("out")) == ([], before)
    for _ in range(2):
        og.update(config, progress=False)
        assert [name[:19] for name in list_matched_scenes("out") ^ before] == ["S2B_T32TMS_20220906"]
        assert og.open_velocity("out/matches.zarr").sizes["mid_date"] == 3


@pytest.mark.slow
def test_each_acquisition_comes_once_with_its_offset_mask_and_orbit(archive):
    same_product = {"s2:processing_baseline": "05.00", "earthsearch:boa_offset_applied": True, "updated": "2030"}
    for feature in archive.features[:2]:
        feature["properties"] |= same_product
    for items in (og.search(AREA, "2021", sensor="sentinel-2"), run.find(configure()), find_in_region()):
        assert collections(items) == [OLD, NEW, NEW]
        assert [sensors.scale_offset(item, "nir")[1] for item in items] == [0, -0.1, -0.1]
        assert {(sensors.mask_asset(item), sensors.relative_orbit(item)) for item in items} == {("scl", "R022")}


@pytest.mark.parametrize("asset", ["nir", "scl"])
def test_an_incomplete_product_displaces_no_whole_one(archive, asset):
    del archive.features[2]["assets"][asset]
    assert collections(run.find(configure())) == [OLD, OLD, NEW]


@pytest.mark.slow
def test_a_known_or_excluded_scene_does_not_return_under_another_id(archive):
    assert collections(find_in_region({archive.features[1]["id"]})) == [OLD, OLD, NEW]
    for twin in archive.features[1:3]:
        assert collections(run.find(configure(leave_out=[twin["id"]]))) == [OLD, NEW]


@pytest.mark.slow
def test_paid_scenes_are_left_out_everywhere(archive):
    archive.features[0]["assets"]["nir"]["href"] = "s3://sentinel-s2-l1c/made-up.jp2"
    step, plan = Scenes(Session(config=configure())), og.plan_region(GLACIERS, 2021)
    step.session.aoi = box(*AREA)
    with mock.patch.object(step, "_show"):
        step.search()
    assert collections(step.session.items) == collections(plan.scenes["32TLR"].unpack()) == [NEW, NEW]
    for text in (step.notice.text.lower(), " ".join(plan.warnings)):
        assert "landsat is left out" in text
        assert "1 scene is left out: it is in a bucket whose reader pays" in text
    assert all(body["collections"] == [OLD, NEW] for body in archive.searches)
    assert "run.prepare_run(config)" in script.script(configure())
    with pytest.raises(SearchError, match=r"3 scenes are left out.*planetary-computer"):
        run.find(configure(sensor="landsat"))


def test_files_in_free_buckets_are_read_without_keys(archive, monkeypatch):
    """Some items have only ESA's own files, from which nobody has subtracted the offset."""
    original = archive.features[0]
    original["assets"]["nir"]["href"] = "s3://sentinel-s2-l2a/tiles/32/T/LR/B08.jp2"
    original["properties"]["s2:processing_baseline"] = "05.00"
    original["properties"].pop("earthsearch:boa_offset_applied", None)
    items = run.find(configure())
    assert collections(items) == [OLD, NEW, NEW]
    band = unwrap_lazy(og.open_cube(items)["image"].variable).scenes[0].bands[0]
    assert band.asset.href == "https://sentinel-s2-l2a.s3.eu-central-1.amazonaws.com/tiles/32/T/LR/B08.jp2"
    assert band.offset == -0.1
    items[0].assets["nir"].href = "s3://copernicus-dem-30m/N46/N46.tif"
    assert asset_href(items[0], "nir") == "https://copernicus-dem-30m.s3.eu-central-1.amazonaws.com/N46/N46.tif"
    monkeypatch.setenv("AWS_ENDPOINT_URL", archive.url)  # a mirror
    assert asset_href(items[0], "nir") == "s3://copernicus-dem-30m/N46/N46.tif"


@pytest.mark.slow
def test_landsat_is_a_warning_only_for_those_who_ask_or_pay(archive, caplog, monkeypatch):
    with caplog.at_level("INFO", "ogive"):
        run.find(configure())
    assert [record.levelname for record in caplog.records if "landsat is left out" in record.message] == ["INFO"]
    with pytest.raises(SearchError, match="AWS_REQUEST_PAYER"):
        run.find(configure(sensor="landsat"))
    caplog.clear()
    monkeypatch.setenv("AWS_REQUEST_PAYER", "requester")
    run.find(configure())
    assert "bills your AWS account" in caplog.text


@pytest.mark.long
@pytest.mark.parametrize("consent", ["signer", "variable", "archive"])
def test_explain_states_the_bill(archive, consent):
    assert "USD" not in str(og.explain(run.prepare(configure(), check=False)[1]))
    cube = {"sign": "aws-requester-pays"} if consent == "signer" else {}
    source = "usgs" if consent == "archive" else "earth-search"
    archive.features += [feature | {"collection": "landsat-c2l1"} for feature in archive.features[4:]]
    with mock.patch.dict("os.environ", {"AWS_REQUEST_PAYER": "requester"} if consent == "variable" else {}):
        cost = og.explain(run.prepare(configure(cube, source=source), check=False)[1])
        plan = og.plan_region(GLACIERS, 2021, source=source, sensor="landsat", cube=cube)
    assert cost.paid_gigabytes == pytest.approx(cost.read_gigabytes / (2 if consent == "archive" else 4))
    assert all(re.search(r"bill your AWS account: about [\d.]+ USD", str(text)) for text in (cost, plan))


@pytest.mark.slow
def test_a_region_fetches_each_item_once_and_only_what_it_needs(archive):
    archive.features[0]["properties"]["eo:cloud_cover"] = 90
    items = find_in_region(cube={"band": "green"})
    assert archive.sent_ids == [feature["id"] for feature in archive.features[1:4]]
    assert [set(item.assets) for item in items] == [{"green", "scl"}] * 2
    slim, archive.sent_bytes = archive.sent_bytes, 0
    archive.refuse = lambda body: 400 * ("fields" in body)
    assert [item.id for item in find_in_region()] == [item.id for item in items]
    assert slim < archive.sent_bytes / 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pairs", "months"),
    [
        ({}, ["2020-01 2020-12", "2021-01 2021-12", "2022-01 2022-12"]),
        ({"days": [10, 45]}, ["2020-11 2021-10", "2021-11 2022-02"]),
        ({"days": [10, 45], "season": "summer"}, ["2021-06 2021-10"]),
        ({"days": [10, 45], "season": [12, 7]}, ["2020-12 2021-07", "2021-12 2022-02"]),
    ],
)
def test_a_region_searches_the_months_that_its_pairs_can_use(archive, pairs, months):
    find_in_region(pairs=pairs)
    assert [" ".join(end[:7] for end in body["datetime"].split("/")) for body in archive.searches] == months


@pytest.mark.long
def test_a_region_resumes_its_searches_and_an_update_repeats_them(archive, tmp_path, monkeypatch):
    monkeypatch.setattr("ogive.run.region._run.match_units", interrupt)
    GLACIERS.to_file("glaciers.gpkg")

    def count_searches(error=KeyboardInterrupt, call=lambda: og.measure_region("glaciers.gpkg", 2021, progress=False)):
        archive.searches.clear()
        with pytest.raises(error):
            call()
        return len(archive.searches)

    archive.refuse = lambda body: 404 * body["datetime"].startswith("2022")
    assert count_searches(SearchError) == 2
    archive.refuse = lambda _: 0
    assert [count_searches(), count_searches()] == [1, 0]
    next((tmp_path / "region" / kept.SEARCHES).iterdir()).write_bytes(b"damaged")
    assert count_searches() == 1
    assert count_searches(call=lambda: og.update("region", progress=False)) == 3
    monkeypatch.setattr(kept, "MAX_AGE_S", -1)
    assert count_searches() == 3


@pytest.mark.slow
def test_bad_input_and_signed_addresses_leave_nothing(archive, tmp_path):
    with pytest.raises(PairError):
        og.measure_region(GLACIERS, 2021, pairs={"days": [1, 2]}, progress=False)
    archive.features[0]["assets"]["nir"]["href"] += "?sig=secret"
    with kept.keep_searches("out"):
        run.find(configure())
        assert list(tmp_path.iterdir()) == []


@pytest.mark.slow
def test_no_page_exceeds_what_the_server_can_send(archive):
    items = tile_items("32TLR", pd.date_range("2018-11-01", periods=70, freq="2D"))
    archive.features = [make_feature(item, OLD, archive.url, padding="x" * 200_000) for item in items]
    assert len(og.search(AREA, "2018/2019", sensor="sentinel-2")) == 70
    assert {search["limit"] for search in archive.searches} == {50, 25}


def test_an_outline_with_a_repeated_point_is_searched():
    corners = list(box(*AREA).exterior.coords)
    assert len(og.search(Polygon([corners[0], *corners]), "2021", sensor="sentinel-2")) == 3


@pytest.mark.parametrize(
    ("dates", "options", "lack"),
    [
        ("2021-05/2021-08", {}, ""),
        ("2020/2021-08", {}, "before 2021-06-02"),
        ("2021-06/2021-12", {}, "after 2021-07-12"),
        ("2021-06/..", {}, "after 2021-07-12"),
        ("2021", {"max_cloud": 100}, ""),
    ],
)
def test_a_run_says_which_end_of_its_dates_the_archive_lacks(dates, options, lack, caplog):
    assert len(run.find(configure(datetime=dates, **options))) == 3
    said = [message for message in caplog.messages if "has no scene" in message]
    assert len(said) == bool(lack)
    assert all(re.search(f"here {lack}, .*source.*planetary-computer", message) for message in said)


def test_polar_night_and_the_years_before_a_launch_are_no_gaps(archive, caplog):
    for tile, first, last, dates in (
        ("33XWG", "2021-03-25", "2021-09-20", "2021"),
        ("32TLR", "2015-07-10", "2015-12-20", "2010/2015"),
    ):
        items = tile_items(tile, pd.date_range(first, last, periods=3).normalize())
        archive.features = [make_feature(item, OLD, archive.url) for item in items]
        assert len(run.find(configure(aoi=list(items[0].bbox), datetime=dates))) == 3
    assert "has no scene" not in caplog.text


def test_a_year_that_the_archive_lacks_names_another():
    with pytest.raises(SearchError, match=r"should have them, set .*planetary-computer"):
        run.find(configure(datetime="2016"))
