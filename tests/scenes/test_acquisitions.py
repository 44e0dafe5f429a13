"""One acquisition is one scene, whatever an archive makes of it."""

import logging
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import numpy as np
import pystac
import pytest
import shapely

from ogive.cube import open_cube
from ogive.cube._unreadable import unwrap_lazy
from ogive.errors import SearchError
from ogive.scenes._acquisitions import find_replacements
from ogive.scenes._sources import _read_json
from ogive.scenes.search import scene_table, search
from ogive.scenes.sensors import relative_orbit

SQUARE = shapely.box(10, 46, 11, 47)


def scene(name: str, second: int = 0, footprint: Any = SQUARE, **properties: Any) -> pystac.Item:
    date = datetime(2021, 7, 5, 10, 20, tzinfo=UTC) + timedelta(seconds=second)
    return pystac.Item(name, shapely.geometry.mapping(footprint), list(footprint.bounds), date, properties)


def test_the_latest_version_of_an_acquisition_is_found(caplog) -> None:
    old, again = (f"S2A_MSIL2A_20210705T101031_N{n}_R022_T32TPS_20211205T132302" for n in ("0301", "0500"))
    quick, final = (f"LC08_L1TP_193027_20210705_2021{end}" for end in ("0705_02_RT", "0713_02_T1"))
    sliver = shapely.box(10, 46, 10.2, 47)
    half = scene("S2A_MSIL2A_20210705T101031_N0301_R022_T32TPS_20210705T132303", 10, sliver)
    items = [scene(old), scene(again, 3), scene(quick), scene(final, 1), half]
    for order in (items, items[::-1]):
        with caplog.at_level(logging.INFO, "ogive"):
            found = search(None, source=order)
        table = scene_table(found).set_index("id")
        assert table["replaced"].to_dict() == {again: 1, final: 1, half.id: 0}
    assert "2 older versions of scenes" in caplog.text


def test_a_reprocessed_scene_is_the_same_pass_though_minutes_apart() -> None:
    """Earth Search dates the two products of tile 33TWM on 19 December 2017 by 209 s apart."""
    old = scene("S2B_33TWM_20210705_0_L2A", **{"s2:processing_baseline": "02.06"})
    new = scene("S2B_33TWM_20210705_1_L2A", 209, **{"s2:processing_baseline": "05.00"})
    neighbour, next_pass = scene("S2A_33TWM_20210705_0_L2A", 600), scene("S2B_33TWM_20210705_2_L2A", 6040)
    table = scene_table(search(None, source=[old, new, neighbour, next_pass])).set_index("id")
    assert table["replaced"].to_dict() == {new.id: 1, neighbour.id: 0, next_pass.id: 0}
    stored, current = ({item.id: np.datetime64(item.datetime.replace(tzinfo=None))} for item in (old, new))
    assert find_replacements(stored, current) == {new.id: old.id}


def test_exports_of_unnamed_satellites_ten_minutes_apart_are_two_passes() -> None:
    items = [scene(f"{k}_T33TWM_export", 600 * k, platform="sentinel-2") for k in range(2)]
    assert len(search(None, source=items)) == 2


@pytest.mark.slow
def test_real_halves_of_a_tile_stay_and_all_are_read_where_they_are(data: Path) -> None:
    """Recorded at Earth Search: one of 148 scenes has two parts, and 101 name a bucket where they are not."""
    found = search(None, source=data / "stac/itslive_monitoring_s2/S2B_19DEE_20231129_0_L1C_pages.json")
    assert len(found) == 148
    assert not scene_table(found)["replaced"].any()
    stack = unwrap_lazy(open_cube(found, "nir")["image"].variable)
    assert {scene.bands[0].asset.href.split("/")[2] for scene in stack.scenes} == {"sentinel-s2-l1c"}


def test_mss_is_left_out_with_a_count(data: Path, caplog) -> None:
    real = data / "stac/planetary_computer/landsat-c2-l1-pc.json"
    with pytest.raises(SearchError, match="removed 4 by Landsat's MSS"):
        search(None, source=real)
    mss = _read_json(real, strict=True)
    mss[0].properties["platform"] = "landsat-1"
    tm = scene("LT05_L1TP_193027_20210705_20210713_02_T1")
    assert search(None, source=[*mss, tm]).items[0].id == tm.id
    assert scene_table([*mss, tm])["id"].tolist() == [tm.id]
    assert all(part in caplog.text for part in ("4 scenes of Landsat's MSS", "left out"))


def test_looking_aside_is_another_orbit() -> None:
    name = "LC08_L1TP_193027_20210705_20210713_02_T1"
    orbits = [relative_orbit(scene(name, **{"view:off_nadir": angle})) for angle in (0, None, 14.9)]
    assert orbits == ["193027", "193027", "193027 aside 15"]
    sentinel = scene("S2A_MSIL2A_20210705T101031_N0500_R022_T32TPS_20211205T132302", **{"view:off_nadir": 7})
    assert relative_orbit(sentinel) == "R022"


def test_a_final_version_is_known_by_its_quick_one() -> None:
    date, later = np.datetime64("2021-07-05T10:20:00"), np.datetime64("2021-07-21T10:20:00")
    quick, final = (f"LC08_L1TP_193027_20210705_2021{end}" for end in ("0705_02_RT", "0713_02_T1"))
    other = "LC08_L1TP_193027_20210721_20210729_02_T1"
    held = {quick: date, "my scene": date}
    assert find_replacements(held, {final: date, other: later, "another": date}) == {final: quick}
    assert find_replacements(held, {quick: date, final: date}) == {}
