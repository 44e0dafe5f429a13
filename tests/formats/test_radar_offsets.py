"""Radar offsets of others: NISAR GOFF, from its processor and synthetic, and Sentinel-1 pairs of ITS_LIVE."""

import pickle
from dataclasses import replace

import h5py
import numpy as np
import pyproj
import pytest
import xarray as xr
from odc.geo.xr import xr_zeros

import ogive as og
from ogive import flags
from ogive.errors import GridError, ParameterError, StoreError
from ogive.formats._nisar import goff
from support import long
from support.goff import METADATA, OFFSETS, Frame, write_goff

FRAME = Frame()


@pytest.fixture
def product(tmp_path):
    return write_goff(tmp_path / "NISAR_L2_PR_GOFF_001.h5", FRAME, 300.0, -400.0)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("frame", "how"),
    [
        (Frame(heading=192, look="Right"), {"polarisation": "VV"}),
        (FRAME, {"days": -24}),
        (Frame(3031, (-400_000, -560_000), heading=240), {}),
    ],
    ids=["descending-right-vv", "later-image-first", "antarctica"],
)
def test_range_and_azimuth_become_motion_on_the_map(frame, how, tmp_path):
    path = write_goff(tmp_path / "renamed.h5", frame, 300.0, -400.0, **how)
    velocity = og.open_velocity(path, dem=frame.dem()).compute()
    assert og.grid.geobox_of(velocity) == frame.box
    assert velocity["date_dt"].item() == abs(how.get("days", 12))
    np.testing.assert_allclose(velocity["vx"], 300, rtol=1e-3)
    np.testing.assert_allclose(velocity["vy"], -400, rtol=1e-3)
    np.testing.assert_allclose([velocity["vr"][0], velocity["va"][0]], 100 * frame.offsets(3, -4), atol=0.05)
    assert (velocity["flag"] == 0).all()


def sheared(frame):
    """vx and vy that change by 0.2 m/yr with each metre of y and x."""
    return (lambda x, y: 300 + 0.2 * (y - frame.corner[1])), (lambda x, y: -400 + 0.2 * (x - frame.corner[0]))


def misplacement(velocity, frame):
    """The largest distance of the shear from its place [m], away from the edges."""
    inner = velocity.isel(mid_date=0, y=slice(1, -1), x=slice(1, -1)).compute()
    truth = (motion(inner["x"], inner["y"]) for motion in sheared(frame))
    return max(abs(inner[name] - true).values.max() for name, true in zip(("vx", "vy"), truth, strict=True)) / 0.2


@pytest.mark.slow
@pytest.mark.parametrize(
    "frame",
    [
        Frame(heading=192, look="Right"),
        Frame(rise=(-0.4, 0.1)),
        *long(Frame(3413, (-3_200_000, 320_000)), Frame(3031, (-400_000, -560_000), heading=240)),
    ],
)
def test_a_shear_stays_in_place_although_large_chips_lie_beside_their_cells(frame, tmp_path):
    path = write_goff(tmp_path / "a.h5", frame, *sheared(frame))
    assert misplacement(og.open_velocity(path, dem=frame.dem()), frame) < 2


@pytest.mark.slow
@pytest.mark.parametrize(
    ("how", "chip"),
    [
        ({"release": "X05010"}, 546),
        ({"release": "P05024", "centred": True}, 546),
        ({"release": "A10000"}, 546),
        ({"release": "A10000", "version": "0.26.0", "centred": True}, 320),
        ({"release": "A10000", "version": "0.26.0"}, 320),
    ],
)
def test_layers_are_moved_only_for_releases_known_to_need_it(how, chip, tmp_path):
    velocity = og.open_velocity(write_goff(tmp_path / "a.h5", FRAME, *sheared(FRAME), **how), dem=FRAME.dem())
    assert misplacement(velocity, FRAME) < 2
    assert velocity["chip_size_width"][0, 6, 7] == chip


@pytest.mark.slow
def test_layers_that_cannot_be_moved_or_weighed_are_left_out(tmp_path, caplog):
    path = write_goff(tmp_path / "a.h5", FRAME, *sheared(FRAME))
    with h5py.File(path, "r+") as file:
        file[f"{OFFSETS}/HH/layer1/alongTrackOffsetVariance"][...] = np.nan
    velocity = og.open_velocity(path, dem=FRAME.dem())
    assert "layer1/alongTrackOffsetVariance has no positive value" in caplog.text
    assert misplacement(velocity.isel(y=slice(2, -2), x=slice(2, -2)), FRAME) < 2
    with h5py.File(write_goff(path, FRAME, *sheared(FRAME)), "r+") as file:
        del file[f"{METADATA}/radarGrid/groundTrackVelocity"]
    assert misplacement(og.open_velocity(path, dem=FRAME.dem()), FRAME) < 2


@pytest.mark.slow
def test_a_false_match_in_a_moved_layer_does_not_spread(product):
    with h5py.File(product, "r+") as file:
        file[f"{OFFSETS}/HH/layer3/alongTrackOffset"][6, 7] += 8
    np.testing.assert_allclose(og.open_velocity(product, dem=FRAME.dem())["v"], 500, rtol=1e-3)


def from_isce3(path):
    """A file of the processor, on the flat ground for which it was made."""
    dem = xr_zeros(og.grid.geobox_of(og.open_velocity(path)).pad(8), "float32") + 240
    return og.open_velocity(path, dem=dem).isel(mid_date=0).compute()


@pytest.mark.long
@pytest.mark.real("products/nisar_isce3")
def test_the_processors_file_on_a_polar_map(data):
    """3 m east and 2 m south in 12 days, on a map that is turned by 53 degrees."""
    velocity = from_isce3(data / "products/nisar_isce3/goff_polar_uniform.h5")
    projection, place = pyproj.Proj(3413), (-97.73, 49.47)
    ahead = pyproj.Geod(ellps="WGS84").fwd(*place, np.degrees(np.arctan2(3, -2)), 100)[:2]
    way = np.subtract(projection(*ahead), projection(*place))
    assert og.grid.geobox_of(velocity).crs.epsg == 3413
    assert velocity["date_dt"] == 12
    assert velocity["vx"].count() == (velocity["flag"] == 0).sum() == 565
    for name, true in zip(("vx", "vy"), way / np.hypot(*way) * np.hypot(3, 2) * 365 / 12, strict=True):
        assert abs(velocity[name] - true).max() < 0.1


@pytest.mark.slow
@pytest.mark.real("products/nisar_isce3")
def test_the_processors_file_of_a_shear(data):
    velocity = from_isce3(data / "products/nisar_isce3/goff_utm_shear.h5")
    assert velocity["vx"].count() == 323
    assert velocity["chip_size_width"].where(velocity["flag"] == 0).median() > 500  # the large chips do count
    assert abs(velocity["vx"] - (100 + 0.05 * (velocity["y"] - 5_480_000))).max() < 0.4  # 8 m along y
    assert abs(velocity["vy"] + 60).max() < 0.2


@pytest.mark.slow
def test_a_file_without_variances_is_refused(product):
    with h5py.File(product, "r+") as file:
        for layer in file[f"{OFFSETS}/HH"].values():
            layer["slantRangeOffsetVariance"][...] = 0
    with pytest.raises(StoreError, match=r"needs positive variances.*layer1/slantRangeOffsetVariance.*GPU"):
        og.open_velocity(product)


@pytest.mark.slow
def test_without_elevations_the_ground_is_flat_and_the_log_says_so(tmp_path, caplog):
    velocity = og.open_velocity(write_goff(tmp_path / "a.h5", Frame(rise=(0, 0)), 300.0, -400.0))
    np.testing.assert_allclose(velocity["v"], 500, rtol=3e-3)
    assert "without dem=" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("rise", [-0.75, -1.2, 1.5], ids=["foreshortened", "layover", "shadow"])
def test_slopes_that_the_radar_cannot_measure_have_no_value(rise, tmp_path):
    frame = Frame(rise=(rise, 0))
    velocity = og.open_velocity(write_goff(tmp_path / "a.h5", frame, 30.0, 0.0), dem=frame.dem()).compute()
    assert velocity["vx"].isnull().all()
    assert (velocity["flag"] == flags.NO_DATA).all()


@pytest.mark.slow
def test_which_layers_enter(tmp_path):
    """A row for each case."""
    product = write_goff(tmp_path / "a.h5", FRAME, 300.0, -400.0, release="P06000", centred=True)
    with h5py.File(product, "r+") as file:
        fine, middle, coarse = file[f"{OFFSETS}/HH"].values()
        fine["slantRangeOffset"][1] += 20  # a chance match
        middle["slantRangeOffset"][2] += 2  # a shear margin
        coarse["slantRangeOffset"][2] += 4
        fine["alongTrackOffset"][3], middle["slantRangeOffsetVariance"][3] = np.nan, 0
        for layer in (fine, middle, coarse):
            layer["correlationSurfacePeak"][5] = 0.02
        file[f"{OFFSETS}/mask"][4:9] = np.array([111 + 2**24, 11, 10, 101, 255])[:, None]
    column = og.open_velocity(product, dem=FRAME.dem()).isel(mid_date=0, x=0).compute()
    np.testing.assert_allclose(column["v"][:9], [500] * 5 + [np.nan] * 4, rtol=1e-3)
    assert column["chip_size_width"].values[:6].tolist() == [546, 582, 320, 640, 546, 0]
    assert column["flag"].values[4:9].tolist() == [0, flags.LOW_CORRELATION, *[flags.NO_DATA] * 3]


@pytest.mark.slow
def test_frames_side_by_side_in_any_tiles(product, tmp_path, monkeypatch):
    beside = write_goff(tmp_path / "b.h5", replace(FRAME, corner=(700_320, 3_400_160)), 30.0, 40.0, seed=1)
    FRAME.dem().rio.to_raster(tmp_path / "dem.tif")
    whole = og.open_velocity([product, beside], dem=tmp_path / "dem.tif").compute()
    assert whole["vx"].shape == (2, 14, 18)
    assert (whole["flag"] == flags.OUTSIDE).sum(("y", "x")).values.tolist() == [14 * 18 - 12 * 14] * 2
    np.testing.assert_allclose(whole["v"][0, 2:, :14], 500, rtol=1e-3)
    monkeypatch.setattr(goff, "_TILE", 13)
    tiled = og.open_velocity([product, beside], dem=tmp_path / "dem.tif")
    xr.testing.assert_identical(pickle.loads(pickle.dumps(tiled)).compute(), whole)


@pytest.mark.long
def test_unfiltered_offsets_through_filters_and_stable_ground_to_a_series(tmp_path):
    frame = Frame(shape=(30, 40))

    def flow(part, shift=0.0):
        return lambda x, y: part * 200 * np.clip(1 - ((x - 702_120) / 1040) ** 2, 0, 1) ** 2 + shift

    speed = flow(1)(*frame.chip_centres(0)).round(9)
    starts = np.datetime64("2026-01-05") + 6 * np.arange(12)
    shifts = np.random.default_rng(0).normal(0, 30, (12, 2))
    paths = [
        write_goff(
            tmp_path / f"{k}.h5",
            replace(frame, heading=(-12, 192)[k % 2]),
            flow(0.6, shift[0]),
            flow(0.8, shift[1]),
            start=start,
            seed=k,
        )
        for k, (start, shift) in enumerate(zip(starts, shifts, strict=True))
    ]
    og.write(og.open_velocity(paths, dem=frame.dem()).chunk(mid_date=-1), tmp_path / "nisar.zarr")
    velocity = og.filters.outliers(og.open_velocity(tmp_path / "nisar.zarr").compute())
    velocity = og.correct.stable_ground(velocity, velocity["vx"].isel(mid_date=0, drop=True).copy(data=speed == 0))
    for name, part in (("vx", 0.6), ("vy", 0.8)):
        valid = velocity[name].notnull().values
        error = (velocity[name].values - part * speed)[valid]
        rmse, inside = (
            np.sqrt(np.mean(error**2)),
            np.mean(abs(error) < 1.96 * velocity[f"{name}_error_px"].values[valid]),
        )
        print(f"{name}: bias {error.mean():.1f}, RMSE {rmse:.1f} m/yr, inside {inside:.1%}, valid {valid.mean():.1%}")  # noqa: T201
        assert abs(error.mean()) < 1
        assert rmse < 18  # the finest layer alone has 27 along track
        assert 0.93 < inside < 0.98
        assert valid.mean() > 0.95
    series = og.invert(velocity, every="30D").isel(time=1)
    assert np.sqrt(((series["vy"] - 0.8 * speed) ** 2).mean()) < 8


@pytest.mark.parametrize(
    "part", [f"{METADATA}/radarGrid/losUnitVectorX", f"{OFFSETS}/HH/layer2/crossOffsetVariance", OFFSETS]
)
def test_a_missing_part_is_named_on_opening(part, product):
    with h5py.File(product, "r+") as file:
        del file[part]
    with pytest.raises(StoreError, match=f"GOFF_001.h5: lacks {part}.*download"):
        og.open_velocity(product)


@pytest.mark.slow
def test_files_that_are_no_offsets_in_metres(product):
    lazy = og.open_velocity(product)
    with h5py.File(product, "r+") as file:
        file[f"{OFFSETS}/HH/layer1/slantRangeOffsetVariance"].attrs["units"] = "unitless"
    with pytest.raises(StoreError, match="slantRangeOffsetVariance: must be in meters"):
        og.open_velocity(product)
    with h5py.File(product, "r+") as file:
        file["science/LSAR/identification/productType"][()] = b"GUNW"
    with pytest.raises(StoreError, match=r"GUNW.*only GOFF"):
        og.open_velocity(product)
    product.write_bytes(product.read_bytes()[:9000])
    for read in (lazy.compute, lambda: og.open_velocity(product)):
        with pytest.raises(StoreError) as caught:
            read()
        assert caught.value.what.endswith("GOFF_001.h5")
        assert "whole HDF5" in caught.value.rule


@pytest.mark.slow
def test_arguments_that_do_not_fit(product, tmp_path):
    with pytest.raises(GridError, match="dem: must overlap"):
        og.open_velocity(product, dem=Frame(corner=(500_000, 3_000_000)).dem())
    with pytest.raises(ParameterError, match="dem: must be one map"):
        og.open_velocity(product, dem=2000)
    with pytest.raises(ParameterError, match="units: must not be given"):
        og.open_velocity(product, units="m/day")
    with pytest.raises(ParameterError, match="only for NISAR GOFF"):
        og.open_velocity(tmp_path / "vx.tif", dem=FRAME.dem())
    with pytest.raises(GridError, match=r"ogive\.fuse"):
        og.open_velocity([product, write_goff(tmp_path / "b.h5", Frame(32646), 0.0, 0.0)])


@pytest.mark.slow
def test_a_radar_granule_of_itslive_beside_an_optical_one(tmp_path):
    for satellite, names in (("1A", ("vx", "vy", "vr", "va")), ("2A", ("vx", "vy"))):
        about = {"acquisition_date_img1": "20210105T11:41:02.5", "acquisition_date_img2": "20210117T11:41:02.1"}
        maps = {
            name: (("y", "x"), np.full(FRAME.shape, 10 * k, "i2"), {"_FillValue": -32767, "error": k + 1.0})
            for k, name in enumerate(names)
        }
        granule = xr.Dataset(maps, og.grid.georeference(FRAME.box))
        granule.assign(img_pair_info=((), 0, about)).to_netcdf(tmp_path / f"{satellite}.nc")
    cell = og.open_velocity([tmp_path / "2A.nc", tmp_path / "1A.nc"]).isel(y=0, x=0)
    for name, value in {"vr": 20, "va": 30, "vr_error": 3, "va_error": 4}.items():
        np.testing.assert_array_equal(cell[name], [np.nan, value])
