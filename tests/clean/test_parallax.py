"""Pairs across orbits: their choice, the offset between the orbits, and runs that have such pairs."""

import logging
from pathlib import Path
from unittest import mock

import geopandas as gpd
import numpy as np
import pandas as pd
import pystac
import pytest
import rasterio
import shapely
import xarray as xr
from affine import Affine
from benchmarks.intervals import parallax as benchmark
from benchmarks.intervals.parallax import list_scenes, score, simulate
from odc.geo.geobox import GeoBox
from scipy import ndimage

import ogive as og
from ogive import flags, run
from ogive.clean._parallax.offsets import find_correctable, remove_parallax
from ogive.core._velocity.rounding import round_pairs
from ogive.errors import ParameterError
from ogive.run import summary
from ogive.run.update import update
from ogive.scenes.local import write_items
from ogive.track.ladder import cross_orbit_pairs, ladder_pairs
from ogive.track.pairs import CROSS_YEAR
from support.runs import plain_report


def vectors(scenes, pairs=None, cells=40, **options):
    """The table, the four arrays, the true vx and which pairs are across orbits."""
    if pairs is None:
        pairs = pd.concat([ladder_pairs(scenes), cross_orbit_pairs(scenes)], ignore_index=True)
    table, velocity, error, true = simulate(scenes, pairs, cells, seed=3, **options)
    return table, [*velocity, *error], true[0], (table["orbit1"] != table["orbit2"]).to_numpy()


def metres(table, velocity):
    return velocity * ((table["t2"] - table["t1"]).dt.days.to_numpy() / 365.25)[:, None]


@pytest.mark.long
@pytest.mark.parametrize(("overpasses", "start"), [(3, "12-10"), (10, "07-01")])
def test_withheld_pairs_are_about_as_good_as_those_within_an_orbit(overpasses, start):
    scores = score(overpasses, cells=300, start=start)
    assert scores["before"] > 7
    assert scores["after"] <= 1.3
    assert abs(scores["bias [m]"]) < 0.05
    assert 0.93 < scores["within 2 sigma"] < 0.98
    assert scores["kept"] > 0.9


@pytest.mark.slow
def test_a_cell_depends_neither_on_the_others_nor_on_the_order_of_the_pairs():
    scenes = list_scenes(6, years=(2020,))
    pairs = pd.concat([ladder_pairs(scenes), cross_orbit_pairs(scenes)] * 2, ignore_index=True)
    table, arrays, _, across = vectors(scenes, pairs)
    rng = np.random.default_rng(0)
    arrays[0][rng.random(arrays[0].shape) < 0.2] = np.nan
    before = [a.copy() for a in arrays]
    whole = remove_parallax(*arrays, table)
    assert np.isfinite(whole.vx[across]).mean() > 0.7
    for given, kept, result in zip(before, arrays, whole[:4], strict=True):
        assert given.tobytes() == kept.tobytes()
        assert given[~across].tobytes() == result[~across].tobytes()
    order = rng.permutation(len(table))
    for cells in ([7], [30, 2, 11]):
        part = remove_parallax(*(a[order][:, cells] for a in arrays), table.iloc[order])
        for found, expected in zip(part, whole, strict=True):
            np.testing.assert_array_equal(found, expected[order][:, cells])


@pytest.mark.slow
def test_vectors_without_an_offset_are_dropped():
    table, arrays, _, across = vectors(list_scenes(5, years=(2020,)), false_share=0)
    arrays[0][~across, 0] = np.nan  # no velocity within an orbit
    arrays[0][np.flatnonzero(across)[2:], 1] = np.nan  # two pairs
    arrays[0][across, 2] = np.random.default_rng(0).uniform(-3000, 3000, across.sum())  # no agreement
    out = remove_parallax(*arrays, table)
    assert np.isnan(out.vy[across, :3]).all()
    np.testing.assert_array_equal(out.dropped[:, :3], across[:, None] & np.isfinite(arrays[0][:, :3]))
    assert not out.dropped[:, 3:30].any()
    assert (out.ex[across, 3:30] > arrays[2][across, 3:30]).all()


@pytest.mark.slow
def test_a_pair_of_two_years_needs_the_offsets_of_both():
    scenes = list_scenes(5).assign(processing_baseline="05.00")
    short = cross_orbit_pairs(scenes[scenes["datetime"] < "2022"])
    annual = og.make_pairs(scenes, days=(362, 369), same_orbit=False)
    table, arrays, true, across = vectors(scenes, pd.concat([ladder_pairs(scenes), short, annual]), false_share=0)
    out, late = remove_parallax(*arrays, table), (table["t2"] > "2022").to_numpy()
    np.testing.assert_array_equal(find_correctable(table), across & ~late)
    assert out.dropped[across & late].all()
    rows = across & ~late & (table["t1"].dt.year < table["t2"].dt.year).to_numpy()
    assert rows.sum() > 4
    assert np.std((arrays[0] - true)[rows]) > 8
    assert np.nanstd(((out.vx - true) / out.ex)[rows]) < 1.1


@pytest.mark.slow
def test_long_pairs_that_stick_to_the_spot_do_not_bend_the_offset():
    table, arrays, true, across = vectors(list_scenes(8, years=(2020,)), false_share=0)
    long = (table["t2"] - table["t1"]).dt.days.to_numpy() > 30
    arrays[0][long], arrays[1][long] = 0, 0
    misses = metres(table, remove_parallax(*arrays, table).vx - true)[across & ~long]
    assert np.isfinite(misses).mean() > 0.9
    assert np.sqrt(np.nanmean(misses**2)) < 1.3 * benchmark.ERROR_M


@pytest.mark.slow
@pytest.mark.parametrize("names", [("", "R108"), ("138041", "138042"), ("none", "R108")])
def test_unknown_orbits_and_rows_of_one_path_are_left_alone(names):
    table, arrays, *_ = vectors(list_scenes(3, years=(2020,)))
    out = remove_parallax(*arrays, table.assign(orbit1=names[0], orbit2=names[1]))
    np.testing.assert_array_equal(out[:4], arrays)
    assert not out.dropped.any()


def test_arrays_must_fit_the_table():
    table, arrays, *_ = vectors(list_scenes(3, years=(2020,)))
    with pytest.raises(ParameterError, match="must all have the shape"):
        remove_parallax(*arrays, table[1:])
    assert remove_parallax(*(a[:0] for a in arrays), table[:0]).vx.shape == (0, 40)


@pytest.mark.slow
def test_only_pairs_that_can_be_corrected_are_chosen(caplog):
    scenes = list_scenes(10)
    pairs = cross_orbit_pairs(scenes)
    assert not caplog.records
    within = ladder_pairs(scenes)
    assert list(pairs.columns) == list(within.columns)
    assert pairs["date_dt"].between(1, 50).all()
    assert pairs.loc[pairs["i1"] == 0, "date_dt"].tolist() == [3, 18, 33]
    table, *_, across = vectors(scenes)
    assert across.sum() == len(pairs) > 100
    np.testing.assert_array_equal(find_correctable(table), across)
    for few in (scenes[:1], scenes[:3], scenes[::2], scenes.assign(relative_orbit=["", "R108"] * 30)):
        none = cross_orbit_pairs(few)
        assert (len(none), list(none.columns)) == (0, list(within.columns))
    assert cross_orbit_pairs(scenes, [(300, 430, 3)]).empty
    assert cross_orbit_pairs(scenes.assign(sensor=["landsat", "sentinel-2"] * 30)).empty


@pytest.mark.slow
def test_pairs_of_two_known_orbits_give_a_warning(caplog):
    scenes = list_scenes(1).assign(lat=46.0, processing_baseline="05.00")
    og.make_pairs(scenes, days=(300, 400))
    og.make_pairs(scenes.assign(relative_orbit=""), CROSS_YEAR)
    assert not caplog.records
    assert len(og.make_pairs(scenes, CROSS_YEAR)) == 8
    assert "4 of 8 pairs are from two orbits" in caplog.text
    ladder_pairs(scenes, rules=og.PairRules(same_orbit=False))
    assert caplog.text.count("correct.parallax") == 2


GRID = GeoBox((160, 160), Affine(10, 0, 600000, 0, -10, 5200000), "EPSG:32632")
ICE = gpd.GeoDataFrame(geometry=[shapely.box(600000, 5198400, 601600, 5199200)], crs=32632)
ON_ICE = {"y": slice(13, -2), "x": slice(2, -2)}
SPEED = 20.0


def texture(seed, east=0.0):
    noise = np.fft.fft2(np.random.default_rng(seed).normal(size=GRID.shape.yx))
    image = np.fft.ifft2(ndimage.fourier_shift(ndimage.fourier_gaussian(noise, 1.2), (0, east / 10))).real
    return image / image.std()


@pytest.fixture(scope="module")
def items(tmp_path_factory):
    """Two summers of ice that lies 30 m below the elevation model, seen from 8 degrees on either side."""
    folder, items = tmp_path_factory.mktemp("orbits"), []
    for n, (name, date, orbit, _) in enumerate(list_scenes(3, years=(2021, 2022)).itertuples(index=False)):
        image, years = texture(1), (date - pd.Timestamp("2021-07-01")).days / 365.25
        image[80:] = texture(2, SPEED * years + 30 * benchmark.LOOKS[orbit])[80:]
        path, box = folder / f"{name}.tif", GRID.geographic_extent
        with rasterio.open(path, "w", "GTiff", 160, 160, 1, "EPSG:32632", GRID.affine, "uint16") as file:
            file.write(((image + 0.1 * texture(10 + n)) * 600 + 5000).astype("uint16"), 1)
        about = {"platform": "sentinel-2a", "proj:code": "EPSG:32632", "sat:relative_orbit": int(orbit[1:])}
        about["s2:processing_baseline"] = "05.00"
        time = (date + pd.Timedelta("10h")).tz_localize("UTC").to_pydatetime()
        item = pystac.Item(f"S2A_32TPS_{date:%Y%m%d}_0_L2A", box.json, list(box.boundingbox), time, about)
        item.collection_id = "sentinel-2-l2a"
        fields = {"proj:shape": [160, 160], "proj:transform": list(GRID.affine)[:6]}
        item.add_asset("nir", pystac.Asset(str(path), extra_fields=fields))
        items.append(item)
    return items


@pytest.fixture(scope="module")
def velocity(items):
    cube = og.open_cube(items)
    pairs = og.make_pairs(cube, days=((1, 50), (360, 370)), same_orbit=False)
    matches = og.track(cube, pairs, og.NCC(chip=24, search=5, step=8)).compute()
    return og.correct.stable_ground(matches, og.masks.stable(matches, ice=ICE, buffer=150))


def across_orbits(velocity):
    return (velocity["orbit_img1"] != velocity["orbit_img2"]).values


@pytest.mark.slow
def test_matched_ice_of_20_metres_a_year_reads_20(velocity):
    across, days = across_orbits(velocity), velocity["date_dt"].values
    corrected = og.correct.parallax(velocity)
    before, after = (v["vx"].isel(ON_ICE).median(("y", "x")).values - SPEED for v in (velocity, corrected))
    assert np.abs(before[across & (days > 300)]) == pytest.approx([8.4] * 6, abs=0.3)
    assert np.abs(after * days / 365.25).max() < 0.3
    assert corrected["vx"].isel(ON_ICE).notnull().mean() > 0.95
    xr.testing.assert_equal(corrected.isel(mid_date=~across), velocity.isel(mid_date=~across))
    ice, old = (v.isel(ON_ICE).isel(mid_date=across) for v in (corrected, velocity))
    assert (ice["vx_error_px"] > old["vx_error_px"]).mean() > 0.95
    assert (abs(ice["vx"] - SPEED) < 2 * ice["vx_error_px"]).mean() > 0.9
    lazy = og.correct.parallax(velocity.chunk(mid_date=7, y=12))
    assert lazy["vx"].chunks
    xr.testing.assert_identical(lazy.compute(), corrected)


@pytest.mark.slow
def test_what_cannot_be_corrected_is_flagged_and_reported(velocity, caplog):
    annual = velocity.isel(mid_date=velocity["date_dt"].values > 300)
    across, out = across_orbits(annual), og.correct.parallax(annual)
    assert out["v"][across].isnull().all()
    np.testing.assert_array_equal(flags.has(out["flag"][across], flags.TOO_FEW_PAIRS), annual["vx"][across].notnull())
    assert "The other 6 are left out" in caplog.text
    assert caplog.records[-1].levelno == logging.WARNING
    radar = {f"satellite_img{k}": ("mid_date", ["1A"] * across.size) for k in "12"}
    for other in (annual.drop_vars(["orbit_img1", "orbit_img2"]), annual.assign_coords(radar)):
        xr.testing.assert_identical(og.correct.parallax(other), other)


@pytest.mark.slow
def test_pairs_with_one_error_each_get_errors_of_vectors(velocity):
    plain = velocity[["vx", "vy", "vx_error", "vy_error"]]
    out = og.correct.parallax(plain).isel(ON_ICE).isel(mid_date=across_orbits(plain))
    assert (out["vx_error_px"] > out["vx_error"]).mean() > 0.95


def configure(folder, items):
    write_items(items, folder / "items.json")
    ICE.to_file(folder / "ice.gpkg")
    return run.RunConfig(
        output=str(folder / "result"),
        search={"source": str(folder / "items.json"), "files": str(Path(items[0].assets["nir"].href).parent)},
        pairs={"days": [1, 400], "same_orbit": False},
        kernel={"name": "ncc", "chip": 24, "search": 5, "step": 8},
        stable={"ice": str(folder / "ice.gpkg"), "buffer": 150},
        invert={"every": "10D"},
    )


@pytest.mark.long
def test_a_run_of_two_orbits_alone_has_the_parallax_in_its_errors(items, tmp_path):
    with mock.patch.object(summary, "write", plain_report):
        result = run.run(configure(tmp_path, [items[0], items[7]]), progress=False)
    ice = og.open_velocity(result.velocity).isel(ON_ICE).compute()
    assert float(ice["vx"].median()) == pytest.approx(11.6, abs=0.3)
    assert (abs(ice["vx"] - SPEED) < ice["vx_error_px"]).all()
    assert ice["vx_registration_error"] > 8.4
    assert "not corrected for parallax" in result.notes["Parallax"]


@pytest.mark.long
def test_an_update_corrects_old_pairs_and_their_series_anew(items, tmp_path):
    with mock.patch.object(summary, "write", plain_report):
        first = run.run(configure(tmp_path, items[:5]), progress=False)
        updated = update(config := configure(tmp_path, items[:6]), progress=False)
        written = (updated.velocity / "zarr.json").stat().st_mtime_ns
        update(config, progress=False)
        assert (updated.velocity / "zarr.json").stat().st_mtime_ns == written
    assert first.notes["Parallax"].startswith("6 of 6 pairs across orbits are corrected")
    assert updated.notes["Parallax"].startswith("9 of 9")
    expected = run.correct_and_filter(config, og.open_velocity(updated.matches)).compute().sortby("mid_date")
    stored = og.open_velocity(updated.velocity)
    np.testing.assert_array_equal(stored["vx"], round_pairs(expected)["vx"])
    series = og.open_velocity(updated.series)["vx"].compute()
    np.testing.assert_array_equal(series, og.invert(stored, every="10D")["vx"])
    assert float(series.isel(ON_ICE).median()) == pytest.approx(SPEED, abs=1)
