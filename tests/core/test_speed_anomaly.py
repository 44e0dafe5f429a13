"""Maps over time of a glacier with seasons, whose cells have gaps at other times than their neighbours."""

import tracemalloc
from itertools import pairwise

import dask.array
import numpy as np
import pytest
import xarray as xr
from odc.geo.geobox import GeoBox
from scipy.ndimage import gaussian_filter

from ogive import view
from ogive.core import _chunks, grid
from ogive.core._velocity import median_map
from ogive.core._velocity.median_map import map_at
from ogive.testing.glacier import Glacier

WINDOWS = np.datetime64("2021-09-01") + np.arange(16) * np.timedelta64(30, "D")


@pytest.fixture(scope="module")
def year() -> tuple[xr.Dataset, np.ndarray, np.ndarray]:
    """The true velocity of each month, its median, and where the ice is fast enough to tell steps of two percent."""
    glacier = Glacier(seed=0)
    box: GeoBox = glacier.geobox(160.0)
    where = grid.coordinates(box)
    y, x = np.meshgrid(where["y"], where["x"], indexing="ij")
    vy, vx = np.moveaxis([glacier.window_velocity(*ends, y, x) for ends in pairwise(WINDOWS)], 1, 0)
    dims = ("time", "y", "x")
    series = xr.Dataset(
        {"vx": (dims, vx), "vy": (dims, vy)}, {**grid.georeference(box), "time": WINDOWS[:-1].astype("datetime64[ns]")}
    ).astype(np.float32)
    speed = np.hypot(np.median(vx, 0), np.median(vy, 0))
    return series, speed, glacier.ice(box) & (speed > 50)


def clouded(series: xr.Dataset) -> xr.Dataset:
    """A third of each month lies under clouds."""
    rng = np.random.default_rng(1)
    cover = np.stack([gaussian_filter(rng.standard_normal(month.shape), 3) for month in series["vx"]])
    return series.where(
        xr.DataArray(cover < np.quantile(cover, 0.67, axis=(1, 2), keepdims=True), dims=series["vx"].dims)
    )


def steps(ratio: np.ndarray) -> np.ndarray:
    """Differences between neighbours."""
    steps = np.concatenate([np.diff(ratio, axis=axis).ravel() for axis in (0, 1)])
    return np.abs(steps[np.isfinite(steps)])


@pytest.mark.slow
@pytest.mark.parametrize(("time", "sample"), [("time", 2**22), ("time", 5000), ("mid_date", 5000)])
def test_gaps_make_no_steps_in_a_map_over_time(year, time: str, sample: int, monkeypatch) -> None:
    """On the demo's glacier, of a series and of pairs."""
    monkeypatch.setitem(median_map._MAX_SAMPLE_VALUES, time, sample)
    series, true, fast = year
    gappy = clouded(series)
    plain = np.hypot(*(np.nanmedian(gappy[name].values, axis=0) for name in ("vx", "vy")))
    drawn = view.speed_map(gappy.rename(time=time), arrows=False).axes[0].images[0].get_array().filled(np.nan)
    ratios = [np.where(fast, speed, np.nan) / np.where(fast, true, np.nan) for speed in (plain, drawn)]
    assert np.quantile(steps(ratios[0]), 0.95) > 0.05
    assert steps(ratios[1]).max() < 0.02
    np.testing.assert_allclose(ratios[1][fast], 1, atol=0.05)


def test_without_gaps_it_is_the_median(year) -> None:
    series, true, fast = year
    np.testing.assert_allclose(map_at(series, ["v"])["v"].values[fast], true[fast], rtol=0.01)


@pytest.mark.slow
def test_a_lazy_series_gives_the_same_map(year) -> None:
    gappy = clouded(year[0])
    whole, lazy = (map_at(series, ["vx", "vy", "v"]) for series in (gappy, gappy.chunk(time=4, y=9, x=11)))
    xr.testing.assert_allclose(whole, lazy, rtol=1e-6)


def test_a_series_without_a_value_has_none_in_its_map(year) -> None:
    assert map_at(year[0] * np.nan, ["v"])["v"].isnull().all()


def test_ground_at_rest_has_a_map_of_zeros(year) -> None:
    assert (map_at(year[0] * 0, ["v"])["v"] == 0).all()


@pytest.mark.slow
def test_noise_of_short_pairs_is_not_taken_for_a_season(year) -> None:
    """Ice of 10 m/yr, and pairs with errors of 3 to 100 m/yr."""
    pairs = year[0].rename(time="mid_date").isel(mid_date=np.arange(60) % 15)
    noise = np.random.default_rng(0).normal(0, np.geomspace(3, 100, 60)[:, None, None], (2, *pairs["vx"].shape))
    pairs = pairs.copy(data={"vx": 10 + noise[0], "vy": noise[1]})
    assert float(map_at(pairs, ["vx"], adjust_pairs=True)["vx"].mean()) == pytest.approx(10, rel=0.02)


def test_stray_vectors_of_clouded_pairs_do_not_speed_up_the_map(year) -> None:
    series, true, fast = year
    strays = (4 * series).where(np.random.default_rng(0).random(series["vx"].shape) < 0.005)
    pairs = xr.concat([series, strays], "time").rename(time="mid_date")
    speed = map_at(pairs, ["v"], adjust_pairs=True)["v"].values
    np.testing.assert_allclose(speed[fast], true[fast], rtol=0.02)


@pytest.mark.slow
def test_thinned_pairs_give_the_same_map_in_any_blocks(year, monkeypatch) -> None:
    monkeypatch.setitem(median_map._MAX_SAMPLE_VALUES, "mid_date", 5000)
    monkeypatch.setattr(_chunks, "MAX_BATCH_BYTES", 50_000)
    pairs = clouded(year[0]).rename(time="mid_date")
    whole, lazy = (map_at(cube, ["v"], adjust_pairs=True) for cube in (pairs, pairs.chunk(mid_date=8, y=25, x=31)))
    xr.testing.assert_identical(whole, lazy)


@pytest.mark.long
@pytest.mark.parametrize("time", ["time", "mid_date"])
def test_median_and_profile_never_hold_the_whole_cube(time: str, monkeypatch) -> None:
    box = GeoBox.from_bbox((5e5, 5e6, 5e5 + 12_800, 5e6 + 12_800), "EPSG:32632", resolution=100)
    component = (time, "y", "x"), dask.array.ones((400, 128, 128), dtype=np.float32, chunks=(400, 16, 128))
    cube = xr.Dataset({"vx": component, "vy": component}, grid.georeference(box))
    monkeypatch.setitem(median_map._MAX_SAMPLE_VALUES, time, 2**16)
    profile = view.speed_profile  # imported before memory is counted
    tracemalloc.start()
    try:
        with dask.config.set(scheduler="synchronous"):
            _, table = profile(cube, [(501_000, 5_001_000), (509_000, 5_001_000)], title="")
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    np.testing.assert_allclose(table["vx"], 1)
    assert peak < cube["vx"].nbytes
