"""Tiles, overpasses, collections and times of day: each place is measured once, over the right time."""

import logging
from pathlib import Path

import geopandas as gpd
import numpy as np
import pandas as pd
import pystac
import pytest
import rasterio
from affine import Affine
from odc.geo.geobox import GeoBox
from scipy import ndimage

import ogive as og
from ogive.errors import PairError
from ogive.scenes.sensors import scene_geobox
from ogive.track._overpasses import number_overpasses
from ogive.track.ladder import ladder_pairs
from support.items import make_item
from support.synthetic.readers import FakeReader

DATES = ("2021-07-01T10:20", "2021-07-11T10:20", "2021-07-31T10:20")
KERNEL = og.NCC(chip=16, search=3, step=8, refine="quadric")
TEXTURE = 5000 + 4000 * ndimage.gaussian_filter(np.random.default_rng(1).normal(size=(64, 400)), 1.2)


def grid(left: int, width: int) -> GeoBox:
    """So many pixels from a column of the texture on."""
    return GeoBox((64, width), Affine(10, 0, 600000 + 10 * left, 0, -10, 5100000), "EPSG:32632")


def area(left: int, width: int) -> gpd.GeoDataFrame:
    return gpd.GeoDataFrame(geometry=[grid(left, width).extent.geom], crs=32632)


def tile(name: str, date: str, left: int, width: int = 160, **properties) -> pystac.Item:
    item = make_item(0, str(pd.Timestamp(date) + pd.Timedelta(seconds=left / 20)), grid(left, width), **properties)
    item.id = item.id.replace("32TPS", name)
    return item


def tiles(dates=DATES, **lefts: int) -> list[pystac.Item]:
    return [tile(f"32T{name}", date, left) for name, left in lefts.items() for date in dates]


def cube_of(items, aoi):
    def pixels(scene, y, x):
        day = next(item.datetime.day for item in items if item.id == scene)  # each date has its own brightness
        return day + TEXTURE[((5100000 - y) // 10).astype(int) % 64, ((x - 600000) // 10).astype(int) % 400]

    return og.open_cube(items, "nir", aoi=aoi, loader=FakeReader(pixels))


def places(pairs: pd.DataFrame) -> list[str]:
    return sorted(pairs["id1"].str[7:9] + "-" + pairs["id2"].str[7:9])


def save(path: Path, left: int = 0, width: int = 64, data: slice = slice(None), haze: int = 0) -> None:
    """A part of the texture, with data in some columns of the file."""
    values = np.zeros((64, width), "uint16")
    values[:, data] = TEXTURE[:, left : left + width][:, data] + haze
    profile = {"width": width, "height": 64, "count": 1, "dtype": "uint16", "crs": "EPSG:32632"}
    with rasterio.open(path, "w", transform=grid(left, width).affine, **profile) as file:
        file.write(values, 1)


def warnings_of(caplog) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("pair", "aoi", "expected"),
    [
        (og.make_pairs, (0, 400), ["NS-NS", "PS-PS", "QS-QS"]),
        (ladder_pairs, (90, 60), ["NS-NS"]),
        (lambda cube: og.make_pairs(cube, max_per_scene=2), (100, 120), ["PS-PS"]),
    ],
    ids=["three tiles", "inside the overlap", "one tile shows all"],
)
def test_only_tiles_that_add_ground_are_paired(pair, aoi, expected) -> None:
    cube = cube_of(tiles(NS=0, PS=80, QS=240), area(*aoi))
    assert places(pair(cube)) == sorted(3 * expected)


@pytest.mark.slow
def test_items_and_their_table_know_their_ground() -> None:
    items = tiles(NS=0, PS=80, QS=260)
    for scenes in (items, og.scene_table(items).iloc[::-1]):
        assert places(og.make_pairs(scenes)) == sorted(3 * ["NS-NS", "PS-PS", "QS-QS"])


def test_two_tiles_are_paired_where_nothing_else_shows_their_overlap() -> None:
    items = [tile("32TNS", DATES[0], 0), tile("32TPS", DATES[1], 80), tile("32TQS", DATES[1], 200)]
    pairs = og.make_pairs(cube_of(items, area(0, 360)))
    assert places(pairs) == ["NS-PS"]
    assert "1 by having no common ground" in pairs.attrs["report"]


def test_a_neighbouring_tile_takes_no_place_in_a_range() -> None:
    items = [tile("32TNS", DATES[0], 0), tile("32TPS", "2021-07-06T10:20", 80), tile("32TNS", DATES[1], 0)]
    assert places(ladder_pairs(cube_of(items, area(0, 240)), [(5, 12, 1)])) == ["NS-NS", "NS-PS", "PS-NS"]


@pytest.mark.slow
def test_every_cell_is_measured_once_whatever_the_blocks(tmp_path: Path) -> None:
    cube = cube_of(tiles(NS=0, PS=80), area(0, 240))
    pairs = og.make_pairs(cube)
    velocity = og.track(cube, pairs, KERNEL).compute()
    whole = cube_of([tile("32TNS", date, 0, 240) for date in DATES], area(0, 240))
    expected = og.track(whole, og.make_pairs(whole), KERNEL)["vx"].count("mid_date").values
    assert expected.max() == 3
    np.testing.assert_array_equal(velocity["vx"].count("mid_date"), expected)
    of_east = pairs["id1"].str.contains("TPS").to_numpy()
    assert (velocity["flag"][of_east, 3, 12] == og.flags.NO_DATA).all()
    og.write(og.track(cube, pairs, KERNEL, tile=16, batch=1), tmp_path / "v.zarr", progress=False)
    stored = og.open_velocity(tmp_path / "v.zarr")
    for name in ("vx", "flag", "corr"):
        np.testing.assert_array_equal(stored[name], velocity[name])
    assert set(stored["orbit_img1"].values) == set(stored["orbit_img2"].values) == {"R022"}
    # A tile that is matched by itself keeps all its cells.
    east = og.track(cube, pairs[of_east], KERNEL)
    assert east["vx"][:, 3, 12].notnull().all()


@pytest.mark.slow
@pytest.mark.parametrize(
    "names",
    [
        (
            "S2A_MSIL2A_{0}T101559_N0500_R108_T32TNS_{0}T120000_B08",
            "S2A_MSIL2A_{0}T101559_N0500_R108_T32TPS_{0}T120000_B08",
        ),
        ("LC08_L1TP_194027_{0}_{0}_02_T1_B8", "LC08_L1TP_194028_{0}_{0}_02_T1_B8"),
    ],
)
@pytest.mark.parametrize("filled", [False, True])
def test_exports_of_one_area_lose_no_ground_to_their_empty_parts(tmp_path: Path, names, filled) -> None:
    for date in ("20210701", "20210717"):
        for name, data in zip(names, (slice(0, 100), slice(50, None)), strict=True):
            save(tmp_path / f"{name.format(date)}.tif", 0, 160, slice(None) if filled else data, int(date[-2:]))
    cube = og.open_cube(og.local_items(tmp_path))
    pairs = og.make_pairs(cube, same_orbit=False)
    assert len(pairs) == (1 if filled else 2)
    assert (og.track(cube, pairs, KERNEL)["vx"].count("mid_date")[2:-2, 2:-2] == 1).all()


@pytest.mark.parametrize(
    ("sensor", "platforms", "seconds", "count"),
    [
        ("sentinel-2", ("sentinel-2a", "sentinel-2a"), 4, 0),
        ("sentinel-2", ("sentinel-2a", "sentinel-2"), 500, 0),
        ("sentinel-2", ("sentinel-2a", "sentinel-2c"), 30, 0),
        ("landsat", ("landsat-8", "landsat-8"), 24, 0),
        ("landsat", ("landsat-8", "landsat-8"), 99 * 60, 1),
        ("image", ("image", "image"), 4, 1),
    ],
)
def test_one_overpass_makes_no_pair_but_a_camera_does(sensor, platforms, seconds, count) -> None:
    times = pd.Timestamp(DATES[0]) + pd.to_timedelta([0, seconds, 10**6], "s")
    scenes = pd.DataFrame(
        {"id": list("abc"), "datetime": times, "sensor": sensor, "platform": [*platforms, platforms[0]]}
    )
    pairs = og.make_pairs(scenes, days=(0, 60), same_orbit=False)
    assert (pairs["date_dt"] < 1).sum() == count


@pytest.mark.slow
@pytest.mark.parametrize("order", [[0, 1, 2, 3], [3, 2, 0]])
def test_pairs_of_another_cube_are_looked_up_by_id(moving, order) -> None:
    cube, _ = moving(dates=("2021-07-01", "2021-07-06", "2021-07-11", "2021-07-21"))
    earlier = cube.isel(time=[0, 2, 3])
    pairs, kernel = og.make_pairs(earlier, days=(15, 30)), og.NCC(chip=16, search=8, step=16, refine="quadric")
    point = {"x": float(cube["x"].mean()), "y": float(cube["y"].mean()), "cells": 2}
    expected, found = (og.try_tile(c, pairs, kernel, **point) for c in (earlier, cube.isel(time=order)))
    assert expected["vx"].notnull().all()
    assert found.equals(expected)
    assert og.track(cube.isel(time=order), pairs, kernel)["image_id2"].values.tolist() == pairs["id2"].tolist()


def test_pairs_that_a_cube_cannot_give_are_refused(moving) -> None:
    cube, _ = moving()
    pairs = og.make_pairs(cube)
    with pytest.raises(PairError, match=r"this cube does not have.*20210721"):
        og.track(cube.isel(time=[0, 1]), pairs)
    later = cube.assign_coords(time=cube["time"] + np.array([0, 0, 2], "m8[D]"))
    for table in (pairs, pairs.drop(columns=["id1", "id2"])):
        with pytest.raises(PairError, match=r"dates differ.*2021-07-23"):
            og.track(later, table)


@pytest.mark.slow
@pytest.mark.parametrize("older", ["LC08_L1TP_194027_20210701_20210702_01_T1", "LC81940272021182LGN00"])
def test_landsat_collections_are_named_where_they_mix(tmp_path: Path, caplog, older) -> None:
    for name in (older, "LC08_L1TP_194027_20210717_20210720_02_T1"):
        save(tmp_path / f"{name}_B8.TIF")
    before = list(og.local_items(tmp_path))
    for pair in (og.make_pairs, ladder_pairs):
        caplog.clear()
        assert len(pair(og.open_cube(before))) == 1
        (text,) = warnings_of(caplog)
        assert "Landsat Collection 2" in text
        assert older in text
    save(tmp_path / "LC08_L1TP_194027_20210701_20210710_02_T1_B8.TIF")
    items = og.local_items(tmp_path)
    assert [item.id[-8:] for item in items] == ["02_T1_B8"] * 2
    assert og.open_cube([before[0], *items]).sizes["time"] == 2
    caplog.clear()
    og.make_pairs(items)
    assert not warnings_of(caplog)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("first", "hours"),
    [({}, 0.001), ({"sat:relative_orbit": 65}, 0.001), ({"sat:relative_orbit": 65, "tile": "32TNS"}, 0.2)],
    ids=["same track", "same tile", "from the longitude"],
)
def test_a_scene_at_midnight_gets_the_time_of_its_pass(caplog, first, hours) -> None:
    properties = {key: value for key, value in first.items() if key != "tile"}
    items = [tile(first.get("tile", "32TPS"), "2021-07-01T10:28", 0, **properties), tile("32TPS", "2021-07-06", 0)]
    for scenes in (items, og.search(None, source=items), cube_of(items, area(0, 160))):
        assert og.make_pairs(scenes, same_orbit=False)["date_dt"][0] == pytest.approx(5, abs=hours / 24)
    assert ["from two orbits" in text for text in warnings_of(caplog)] == [True] * 3 * bool(first)
    assert items[1].datetime.hour == 0


def test_days_alone_stay_as_they_are(caplog) -> None:
    pairs = og.make_pairs(tiles(("2021-07-01", "2021-07-06"), PS=0))
    assert pairs["t1"][0] == pd.Timestamp("2021-07-01")
    assert not warnings_of(caplog)


@pytest.mark.parametrize(
    ("dates", "warned"),
    [
        (("2021-07-01 14:00", "2021-07-05"), True),
        (("2021-07-01 14:00", "2021-07-05 00:00"), False),
        (("2021-07-01", "2021-07-05"), False),
        (("2021-07-01 14:00", "2022-07-05"), False),
    ],
)
def test_an_own_image_without_a_time_is_named_where_it_matters(tmp_path: Path, caplog, dates, warned) -> None:
    for name in "ab":
        save(tmp_path / f"{name}.tif")
    og.make_pairs(og.open_cube(og.local_items(tmp_path, dates=dict(zip("ab", dates)))), days=(1, 400))
    assert ["time of day of b is not known" in text for text in warnings_of(caplog)] == [True] * warned


@pytest.mark.parametrize("level", ["item", "asset"])
@pytest.mark.parametrize("affine", [grid(0, 64).affine, Affine(10, 0, 0, 0, -10, 0), Affine(8, 6, 6e5, 6, -8, 5e6)])
def test_a_transform_in_either_order_gives_one_grid(level, affine) -> None:
    item = tile("32TPS", DATES[0], 0)
    fields = item.assets["nir"].extra_fields
    del fields["proj:transform"]
    for numbers in (affine.to_gdal(), tuple(affine)):
        (item.properties if level == "item" else fields)["proj:transform"] = list(numbers)
        assert scene_geobox(item, "nir").affine == affine


@pytest.mark.parametrize(("sensor", "n_overpasses"), [("sentinel-2", 1), ("sentinel-1", 2)])
def test_only_optical_scenes_are_joined_into_an_overpass(sensor, n_overpasses):
    times = pd.to_datetime(["2021-07-01T10:20", "2021-07-01T10:21"])
    scenes = pd.DataFrame({"sensor": sensor, "platform": f"{sensor}a", "datetime": times})
    assert len(set(number_overpasses(scenes))) == n_overpasses
