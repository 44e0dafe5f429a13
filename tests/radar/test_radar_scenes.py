"""Radar from items and files to a cube and its pairs, with the defects that real archives have."""

from datetime import timedelta

import h5py
import numpy as np
import pystac
import pytest
import rasterio
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.errors import ItemError, PairError
from ogive.scenes import sensors
from ogive.scenes._files import gcov
from ogive.scenes._query import Query
from ogive.scenes._remote import endpoints, stac_api
from ogive.scenes.local import LEFT_OUT, write_items
from ogive.testing.radar import REPEAT, START, radar_grid, radar_series, write_rtc
from ogive.track import stack_rows
from ogive.track.radar import without_melt

POWER = radar_series((64, 80), 1)[0]
DB, GRID = 10 * np.log10(POWER), radar_grid(POWER.shape)
INSIDE = np.s_[5:-5, 5:-5]


def rtc(day=0, seconds=0, *, href="/none.tif", grid=GRID, band="vv", satellite="A", orbit=5, state="ascending"):
    """An item as Planetary Computer's API gives it."""
    time, outline = START + timedelta(day, seconds), grid.geographic_extent
    properties = {
        "platform": f"SENTINEL-1{satellite}",
        "sat:relative_orbit": orbit,
        "sat:orbit_state": state,
        "proj:epsg": grid.crs.epsg,
        "proj:shape": list(grid.shape),
        "proj:transform": list(grid.affine),
    }
    return pystac.Item(
        f"S1{satellite}_IW_GRDH_1SDV_{time:%Y%m%dT%H%M%S}_rtc",
        outline.json,
        list(outline.boundingbox),
        time,
        properties,
        collection="sentinel-1-rtc",
        assets={band: pystac.Asset(str(href))},
    )


def image(items, **options):
    (values,) = og.open_cube(items, **options)["image"].values
    return values


def assert_decibels(values, expected=DB):
    np.testing.assert_allclose(values[INSIDE], expected[INSIDE], atol=1e-3)


def write_gcov(folder, cycle=0, look="Left"):
    path = folder / f"NISAR_L2_PR_GCOV_{cycle:03}_042_A_010_4005_DHDH_A_{START + cycle * REPEAT:%Y%m%dT%H%M%S}.h5"
    mask = np.full(POWER.shape, 2, np.uint8)
    mask[20, 20], mask[30, 30] = 0, 255
    layers = {"HHHH": POWER, "HVHV": POWER / 10, "mask": mask, "projection": np.uint32(32632)}
    layers |= {f"{axis}Coordinates": GRID.coordinates[axis].values for axis in "xy"}
    fields = {
        "trackNumber": np.uint8(42),
        "orbitPassDirection": np.bytes_("Ascending"),
        "lookDirection": np.bytes_(look),
        "zeroDopplerStartTime": np.bytes_(f"{START + cycle * REPEAT:%Y-%m-%dT%H:%M:%S}.000000000"),
    }
    with h5py.File(path, "w") as file:
        file.create_group("science/LSAR/GCOV/grids/frequencyA").update(layers)
        file.create_group("science/LSAR/identification").update(fields)
    return path


@pytest.mark.parametrize("other", [{"orbit": 78}, {"state": "descending"}, {"band": "hh"}])
def test_no_rule_pairs_another_orbit_direction_or_polarisation(other):
    items = [rtc(0), rtc(6, **other), rtc(12), rtc(18, **other)]
    pairs = og.make_pairs(items, same_orbit=False, same_sensor=False)
    assert pairs[["i1", "i2"]].values.tolist() == [[0, 2], [1, 3]]
    assert sorted(stack_rows(pairs, "999D")) == [[0], [1]]
    with pytest.raises(PairError, match="1 by orbit or polarisation"):
        og.make_pairs(items[:2], same_orbit=False)


@pytest.mark.slow
def test_two_satellites_are_paired_on_request_and_stacked_in_one_order():
    items = [rtc(6 * k, satellite="AC"[k % 2]) for k in range(5)]
    assert og.make_pairs(items)["date_dt"].tolist() == [12, 12, 12]
    assert stack_rows(og.make_pairs(items, days=(6, 6), same_sensor=False), "999D") == [[0, 2], [1, 3]]


def test_the_time_tells_the_track_where_nothing_else_does():
    times = [(0, 0), (5, 490), (6, 43000), (12, -2), (17, 492)]
    pairs = og.make_pairs([rtc(*time, orbit=None, state=None) for time in times])
    assert pairs[["i1", "i2"]].values.tolist() == [[0, 3], [1, 4]]


def test_beside_optical_scenes_radar_is_asked_for_and_has_no_cloud():
    optical = [pystac.Item(f"S2A_32TPS_{k}_0_L2A", None, None, START + k * REPEAT, {}) for k in (0, 1)]
    items = [*optical, rtc(0), rtc(12)]
    assert list(og.search(None, source=items)) == optical
    assert list(og.search(None, source=items, sensor="sentinel-1", max_cloud=10)) == items[2:]
    with pytest.raises(PairError, match="fuse"):
        og.track(og.open_cube(items[2:]), og.make_pairs(items, same_orbit=False))
    url, levels = endpoints.endpoints()["planetary-computer"].url, tuple(p.name for p in sensors.products())
    for sensor in (None, "sentinel-1"):
        assert (
            "sentinel-1-rtc"
            in stac_api._select_collections(url, Query(None, (None, None), sensor, levels, None), set())
        ) == bool(sensor)


def test_products_without_terrain_correction_are_refused():
    with pytest.raises(ItemError, match="terrain-corrected"):
        og.open_cube([pystac.Item("S1A_IW_GRDH", None, None, START, {"platform": "sentinel-1a"})])


def test_zeros_are_no_data_and_borders_grow_in_any_window(tmp_path):
    power, expected = POWER.copy(), DB.copy()
    power[:, :20], power[40, 50], power[45, 60] = 0, 0, -32768
    expected[:, :25] = expected[40, 50] = expected[45, 60] = np.nan
    items = [rtc(href=write_rtc(tmp_path / "a.tif", power))]
    assert_decibels(image(items), expected)
    part = og.open_cube(items)["image"][0, 9:50, 24:]
    assert part.attrs["units"] == "dB"
    np.testing.assert_array_equal(part, image(items)[9:50, 24:])


def test_the_grid_of_the_file_wins_over_a_stale_item(tmp_path):
    stale = rtc(href=write_rtc(tmp_path / "a.tif", POWER), grid=GRID.translate_pix(0, 2)[:60, :])
    assert_decibels(image([stale], grid=GRID))


def test_power_is_resampled_not_decibels(tmp_path):
    power = POWER.copy()
    power[30, 30] = 1000
    items = [rtc(href=write_rtc(tmp_path / "a.tif", power))]
    assert_decibels(image(items, resolution=20), 10 * np.log10(power.reshape(32, 2, 40, 2).mean((1, 3))))
    assert np.isfinite(image(items, grid=GRID.translate_pix(0.5, 0.5))[8:-8, 8:-8]).all()


def test_slices_are_one_scene_without_a_seam_and_each_is_signed(tmp_path):
    slices = []
    for k, part in enumerate((np.s_[:30, :], np.s_[30:, :])):
        write_rtc(tmp_path / f"{k}.tif", POWER[part], GRID[part])
        slices.append(rtc(0, 25 * k, href=tmp_path / f"locked{k}.tif", grid=GRID[part]))
    saved = write_items(og.search(None, source=slices), tmp_path / "items.json")
    for items in (slices[::-1], og.search(None, source=saved)):
        assert_decibels(image(items, sign=lambda href: href.replace("locked", "")))


@pytest.mark.slow
def test_a_slice_in_the_next_zone_lands_in_its_place(tmp_path):
    power = 1 + np.indices(POWER.shape).sum(0) / 10
    whole = rtc(href=write_rtc(tmp_path / "whole.tif", power))
    zone = GeoBox.from_bbox(GRID.extent.to_crs("EPSG:32631").boundingbox, resolution=10)
    turned = write_rtc(tmp_path / "b.tif", 10 ** (image([whole], grid=zone) / 10), zone)
    north = rtc(href=write_rtc(tmp_path / "a.tif", power[:30]), grid=GRID[:30, :])
    joined = image([north, rtc(0, 25, href=turned, grid=zone)], grid=GRID)
    np.testing.assert_allclose(10 ** (joined / 10)[14:-14, 14:-14], power[14:-14, 14:-14], atol=0.002)
    assert og.open_cube([whole, rtc(12, href=turned, grid=zone)])["resampled"].values.tolist() == [False, True]


@pytest.mark.parametrize(
    ("name", "values"),
    [
        ("S1A_IW_GRDH_1SDH_20220103T172241_20220103T172306_041300_04E8D1_7E80/measurement/iw-hh.rtc.tiff", POWER),
        ("S1B_IW_20220103T172241_DVP_RTC10_G_gauned_1A2B_VV.tif", np.sqrt(POWER)),
        ("aletsch_S1C_20220103T172241_VV.tif", DB),
    ],
)
def test_files_in_power_amplitude_or_decibels(tmp_path, name, values):
    write_rtc(tmp_path / name, values)
    (scene,) = og.search(None, source=tmp_path)
    assert scene.datetime == START
    assert_decibels(image([scene]))


def test_polarisations_in_one_file(tmp_path):
    path = tmp_path / "S1A_IW_GRDH_1SDV_20220103T172241.tif"
    with rasterio.open(path, "w", "GTiff", 80, 64, 3, str(GRID.crs), GRID.affine, "float32") as file:
        file.write(np.stack([DB - 7, DB, np.full_like(DB, 39)]))
        file.descriptions = "VH", "VV", "angle"
    items = og.local_items(tmp_path)
    assert_decibels(image(items))
    assert_decibels(image(items, band="VH"), DB - 7)
    with pytest.raises(ItemError, match=r"no band 'hh'.*vv"):
        image(items, band="hh")


def test_opera_bursts_lose_their_layover_and_shadow(tmp_path):
    mask = np.zeros(POWER.shape)
    mask[10:14, 20:30], mask[50:54, 20:30] = 1, 2
    for k, part in enumerate((np.s_[:36, :], np.s_[30:, :])):
        name = f"OPERA_L2_RTC-S1_T069-14717{k}-IW1_20220103T17224{k}Z_20230101T000000Z_S1A_30_v1.0"
        write_rtc(tmp_path / f"{name}_VV.tif", POWER[part], GRID[part])
        write_rtc(tmp_path / f"{name}_mask.tif", mask[part], GRID[part])
    items = og.local_items(tmp_path)
    assert sensors.relative_orbit(items[0]) == "R069 VV"
    assert_decibels(image(items), np.where(mask > 0, np.nan, DB))


@pytest.mark.slow
def test_gcov_from_a_folder_and_from_items(tmp_path):
    for cycle, look in enumerate(("Left", "Left", "Right")):
        write_gcov(tmp_path, cycle, look)
    items = list(og.search(None, source=write_items(og.local_items(tmp_path), tmp_path / "items.json"), sensor="nisar"))
    expected = DB.copy()
    expected[20, 20] = expected[30, 30] = np.nan
    assert_decibels(image(items[:1], grid=GRID), expected)
    assert_decibels(image(items[:1], band="hv"), expected - 10)
    assert_decibels(image(items[:1], resolution=40, resampling="nearest"), expected[2::4, 2::4])
    assert og.make_pairs(items)["view"].tolist() == ["nisar R042 ascending left HH"]
    items[0].assets["hh"].href = "http://127.0.0.1/a.h5"
    with pytest.raises(ItemError, match="download"):
        og.open_cube(items)


@pytest.mark.real("products/nisar_isce3")
def test_gcov_as_the_processor_writes_it(data, tmp_path):
    source = data / "products" / "nisar_isce3" / "gcov_utm.h5"
    (tmp_path / "NISAR_L2_PR_GCOV_005_003_A_155_4005_DHDH_A_20120717T143647.h5").write_bytes(source.read_bytes())
    found = og.open_cube(og.local_items(tmp_path))["image"][0].compute()
    with h5py.File(source) as file:
        grids = file[gcov.GRIDS]
        for axis in "xy":
            np.testing.assert_array_equal(found[axis], grids[f"{axis}Coordinates"])
        valid = found.notnull().values
        np.testing.assert_allclose(found.values[valid], 10 * np.log10(grids["HHHH"][()][valid]), atol=1e-4)
        assert not np.isin(grids["mask"][()][valid], (0, 255)).any()
    assert 0.7 * 12_949 < valid.sum() <= 12_949  # five pixels along the edge of the swath are left out


def test_bad_files_are_named_and_the_rest_is_taken(tmp_path):
    good, short, linked = (write_gcov(tmp_path, cycle) for cycle in range(3))
    short.write_bytes(short.read_bytes()[:3000])
    with h5py.File(linked, "r+") as file:
        del file[gcov.GRIDS]
        file[gcov.GRIDS] = h5py.ExternalLink(str(good), gcov.GRIDS)
    _, twin = (write_rtc(tmp_path / folder / "S1A_20220103T172241_VV.tif", POWER) for folder in "ab")
    unnamed = write_rtc(tmp_path / "S1A_20220115T172241.tif", POWER)
    items = og.local_items(tmp_path)
    assert len(items) == 2
    cures = {short: "copy it again", linked: "whole NISAR GCOV", twin: "keep one", unnamed: "_VV"}
    assert len(items.extra_fields[LEFT_OUT]) == len(cures)
    for path, cure in cures.items():
        assert cure in items.extra_fields[LEFT_OUT][str(path)]


@pytest.mark.slow
def test_pairs_across_the_onset_of_melt_are_left_out(tmp_path):
    wet = POWER.copy()
    wet[20:40] /= 5
    cube = og.open_cube(
        [rtc(12 * k, href=write_rtc(tmp_path / f"{k}.tif", power)) for k, power in enumerate((POWER, POWER, wet, wet))]
    )
    pairs, ice = og.make_pairs(cube), GRID[20:40, :].geographic_extent.geom
    assert without_melt(cube, pairs, ice)["i1"].tolist() == [0, 2]
    with pytest.raises(PairError, match="2022-01-15/2022-01-27"):
        without_melt(cube.load(), pairs[1:2], ice)


def test_recorded_items(data):
    items = [pystac.Item.from_file(path) for path in sorted((data / "radar" / "stac").glob("*S1A_*.json"))]
    assert len(items) == 4
    scenes = og.search(None, source=items, sensor="sentinel-1")
    orbits = [og.open_cube([scene])["relative_orbit"].item() for scene in scenes]
    assert orbits == ["R005 ascending VV", "R006 ascending HH", "R121 ascending VV"]
    # The record has columns before rows.
    assert sensors.scene_geobox(items[0], "hh-rtc").shape == (25126, 29204)
