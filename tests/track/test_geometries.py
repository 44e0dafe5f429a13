"""Pairs keep to one elevation model, and the errors of those that do not allow for a jump that all of them share."""

import numpy as np
import pandas as pd
import pystac
import pytest
import rasterio
from odc.geo.geobox import GeoBox
from scipy import ndimage

import ogive as og
from ogive.scenes._acquisitions import select_best_versions
from ogive.scenes.sensors._geometry import COPERNICUS_DEM, DURING_CHANGE, PLANET_DEM, UNKNOWN_MODEL, name_geometry
from ogive.track import pairs as pairing
from ogive.track.ladder import ladder_pairs
from support import long

GRID = GeoBox.from_bbox((600_000, 5_200_000, 601_280, 5_201_600), "EPSG:32632", resolution=10)
ICE, INNER_ICE = GRID[80:].geographic_extent.geom, GRID[104:136, 32:96].geographic_extent.geom
SPEED, JUMP = 15.0, 8.0
KERNEL = {"chip": 24, "search": 5, "step": 8}


@pytest.mark.parametrize(
    ("tile", "baseline", "date", "expected"),
    [
        ("32TMS", "00.01", "2017-08-01", PLANET_DEM),
        ("32TMS", "02.14", "2021-03-29", PLANET_DEM),
        ("32TMS", "03.00", "2021-03-29", PLANET_DEM),
        ("N0300_T32TMS", "", "2015-12-16", PLANET_DEM),
        ("33XWG", "03.01", "2020-07-01", PLANET_DEM),
        ("", "03.00", "2020-07-01", PLANET_DEM),
        ("32TMS", "03.00", "2021-03-30", COPERNICUS_DEM),
        ("32TMS", "02.12", "2021-05-01", DURING_CHANGE),
        ("22WEB", "03.01", "2021-08-22", PLANET_DEM),
        ("22WEB", "03.01", "2021-08-23", COPERNICUS_DEM),
        ("33XWG", "03.01", "2021-07-01", DURING_CHANGE),
        ("6VVN", "05.00", "2017-08-01", COPERNICUS_DEM),
        ("N0500_T06VVN", "", "2017-08-01", COPERNICUS_DEM),
        ("32TMS", "99.99", "2020-08-01", UNKNOWN_MODEL),
        ("32TMS", None, "2020-08-01", UNKNOWN_MODEL),
        ("", "", "2022-08-01", COPERNICUS_DEM),
    ],
)
def test_baseline_date_and_place_give_the_model(tile, baseline, date, expected):
    assert name_geometry(f"S2A_{tile}_L2A", "sentinel-2", baseline, np.datetime64(date)) == expected


def make_item(name, date, baseline):
    about = {"proj:code": "EPSG:32632", "sat:relative_orbit": 22, "s2:processing_baseline": baseline}
    box, time = GRID.geographic_extent, pd.Timestamp(date, tz="UTC").to_pydatetime()
    return pystac.Item(name, box.json, list(box.boundingbox), time, about, collection="sentinel-2-l2a")


@pytest.mark.parametrize(("year", "baseline"), [(2020, "02.14"), (2020, "99.99"), (2022, "04.00")])
def test_the_newest_geometry_of_an_acquisition_is_kept(year, baseline):
    old = make_item(f"S2B_32TMS_{year}0713_0_L2A", f"{year}-07-13T10:37:58", baseline)
    new = make_item(f"S2B_T32TMS_{year}0713T102836_L2A", f"{year}-07-13T10:37:55", "05.00")
    new.collection_id = "sentinel-2-c1-l2a"
    assert [item.id for item in select_best_versions([old, new])] == [new.id]


@pytest.mark.slow
@pytest.mark.parametrize("pair", [og.make_pairs, ladder_pairs])
def test_pairs_mix_models_only_to_bridge_a_gap(pair, caplog):
    dates = pd.date_range("2019-06-01", periods=60, freq="10D")
    scenes = pd.DataFrame({"id": dates.astype(str), "datetime": dates, "sensor": "sentinel-2", "relative_orbit": "R1"})
    for is_new, expected in ((scenes.index % 3 == 1, []), (scenes.index >= 30, [10.0])):
        pairs = pair(scenes.assign(processing_baseline=np.where(is_new, "05.00", "02.14")))
        assert pairs["date_dt"][is_new[pairs["i1"]] != is_new[pairs["i2"]]].tolist() == expected
        assert len({*pairs["i1"], *pairs["i2"]}) == len(scenes)
        assert "rules" in pairs.attrs
        assert ("processing baselines" in caplog.text) == bool(expected)


def write_scenes(folder, dates, n_old):
    """Ice of `SPEED` that jumps after the first scenes, beside rock that does not."""
    rng, items = np.random.default_rng(1), []
    rock, ice = ndimage.gaussian_filter(rng.normal(size=(2, *GRID.shape.yx)), (0, 1.2, 1.2), mode="wrap") * 2500 + 5000
    for n, date in enumerate(dates):
        east = SPEED * (date - dates[0]).days / 365 + JUMP * (n >= n_old)
        image = np.vstack([rock[:80], ndimage.shift(ice, (0, east / 10), mode="grid-wrap")[80:]])
        item = make_item(f"S2A_32TPS_{date:%Y%m%d}_0_L2A", date, "05.00" if n >= n_old else "02.14")
        with rasterio.open(folder / f"{n}.tif", "w", "GTiff", 128, 160, 1, "EPSG:32632", GRID.affine, "uint16") as file:
            file.write((image + rng.normal(0, 60, image.shape)).astype("uint16"), 1)
        fields = {"proj:shape": [160, 128], "proj:transform": list(GRID.affine)[:6]}
        item.add_asset("nir", pystac.Asset(file.name, extra_fields=fields))
        items.append(item)
    return items


@pytest.fixture(scope="module")
def forced(tmp_path_factory):
    """All 45 pairs of ten scenes, of which 25 span the change."""
    dates = pd.date_range("2020-01-01T10:30", periods=10, freq="40D")
    cube = og.open_cube(write_scenes(tmp_path_factory.mktemp("scenes"), dates, 5))
    matches = og.track(cube, pairing.select_pairs(cube, og.PairRules(days=(1, 400))), og.NCC(**KERNEL)).compute()
    return og.correct.stable_ground(matches, og.masks.stable(matches, ice=ICE, buffer=150))


def assert_covered(result):
    misses = np.abs(result["vx"] - SPEED) / result["vx_error"]
    assert np.isfinite(misses).any()
    assert misses.max() < 3


@pytest.mark.slow
@pytest.mark.parametrize("method", ["adaptive", *long("annual")])
def test_the_jump_does_not_average_out_in_a_series(forced, method):
    cells = {"y": slice(14, 16), "x": slice(6, 9)}
    series = og.invert(forced.isel(cells), method=method)
    assert_covered(series)
    only_mixed = og.invert(forced.isel(cells).isel(mid_date=forced["v_geometry_error"].values > 0), method=method)
    assert_covered(only_mixed)
    assert only_mixed["v_geometry_error"].max() > JUMP / 2
    lazy = og.invert(forced.isel(cells).chunk(x=1), method=method)
    np.testing.assert_array_equal(lazy["vx_error"], series["vx_error"])


@pytest.mark.slow
def test_nor_over_an_area_and_it_counts_once(forced):
    mixed = forced.isel(mid_date=forced["v_geometry_error"].values > 0)
    np.testing.assert_allclose(mixed["vx_error"] * mixed["date_dt"] / 365, np.full(25, JUMP), rtol=0.05)
    for dataset in (forced, mixed, og.invert(mixed)):
        assert_covered(og.areas.mean(dataset, INNER_ICE, every="YS"))
    fused = og.correct.add_registration_error(og.fuse([mixed]))
    np.testing.assert_array_equal(fused["vx_error"], mixed["vx_error"])
