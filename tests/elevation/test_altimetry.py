"""Granules and tables of points, the heights of DEMs at them, and the check of a trend."""

import warnings

import geopandas as gpd
import h5py
import numpy as np
import pandas as pd
import pytest
import rasterio
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

from ogive import elevation
from ogive.core.grid import georeference
from ogive.cube._dem_stack import DemStack
from ogive.errors import ParameterError
from support.dems import GRID, geoid_height, plane, save, slope, write_geoid
from support.spies import spy

FILL = np.finfo(np.float32).max


def write_granule(path, beams=("gt1l", "gt3r")):
    """Four segments a beam, laid out as in ATL06: good, of doubtful quality, filled, and good without an error."""
    columns = {
        "longitude": [10.3, 10.301, 10.302, 11.0],
        "latitude": [46.04] * 4,
        "delta_time": [365 * 86400 + 0.5] * 4,
        "h_li": np.array([1500, 1501, FILL, 1503], np.float32),
        "h_li_sigma": np.array([0.3, 0.3, FILL, FILL], np.float32),
        "sigma_geo_h": np.full(4, 0.4, np.float32),
        "atl06_quality_summary": np.array([0, 1, 0, 0], np.int8),
    }
    with h5py.File(path, "w") as file:
        file.create_group("gt2l/residual_histogram")  # a beam under clouds
        for beam in beams:
            for name, values in columns.items():
                file[f"{beam}/land_ice_segments/{name}"] = values
    return path


def test_granules(tmp_path):
    write_granule(tmp_path / "ATL06_20190101000000_00010203_006_01.h5")
    write_granule(tmp_path / "ATL06_20190401000000_00010303_006_01.h5", beams=())
    points = elevation.read_altimetry(tmp_path)
    assert points["elevation"].tolist() == [1500, 1503] * 2
    assert points["beam"].tolist() == ["gt1l", "gt1l", "gt3r", "gt3r"]
    np.testing.assert_allclose(points["elevation_error"], [0.5, np.nan] * 2, rtol=1e-6)
    assert (points["time"] == pd.Timestamp("2019-01-01 00:00:00.5")).all()
    assert (points.attrs["vertical_datum"], points.crs.to_epsg()) == ("ellipsoid", 4326)
    doubtful_too = elevation.read_altimetry(tmp_path / "*.h5", best_only=False, aoi=(10.2, 46.0, 10.4, 46.1))
    assert doubtful_too["elevation"].tolist() == [1500, 1501] * 2
    with pytest.raises(ParameterError, match="to_datum='EGM96'"):
        elevation.read_altimetry(tmp_path, datum="EGM96")


@pytest.mark.slow
def test_sources_without_points_are_named_with_the_reason(tmp_path, caplog):
    good = pd.DataFrame({"lon": [8.0], "lat": 46.0, "h_li": 1500.0, "h_li_sigma": 0.3, "sigma_geo_h": 0.4})
    good.assign(h_li=-9999).to_csv(tmp_path / "fills.csv", index=False)
    good.assign(atl06_quality_summary=1).to_csv(tmp_path / "poor.csv", index=False)
    reasons = {
        write_granule(tmp_path / "ATL06_cloudy.h5", beams=()): "no beam has",
        write_granule(tmp_path / "ATL06_far.h5"): "no usable point is in the area",
        tmp_path / "fills.csv": "all heights or positions are missing",
        tmp_path / "poor.csv": "no segment is of the best quality",
    }
    area = (7.9, 45.9, 8.1, 46.1)
    assert elevation.read_altimetry([good, *reasons], aoi=area)["elevation_error"].tolist() == pytest.approx([0.5])
    for path, reason in reasons.items():
        assert f"{path.name}: {reason}" in caplog.text
        with pytest.raises(ParameterError, match=f"{path.name}: {reason}"):
            elevation.read_altimetry(path, aoi=area)


def test_other_files_are_no_granules(tmp_path):
    with pytest.raises(ParameterError, match="another beam of ATL06"):
        elevation.read_altimetry(write_granule(tmp_path / "ATL03.h5", beams=()))
    (tmp_path / "ATL06.h5").write_text("<html>Please log in</html>")
    with pytest.raises(ParameterError, match="readable HDF5"):
        elevation.read_altimetry(tmp_path / "ATL06.h5")


@pytest.mark.parametrize("suffix", ["csv", "xlsx", "parquet"])
def test_tables_with_units_and_fill_values(tmp_path, suffix):
    table = pd.DataFrame(
        {"Lat": 46.04, "Lon": [10.3, 10.31], "Height [ft]": [1000, -9999], "Date": "2020-08-01", "sigma [cm]": 20}
    )
    path = tmp_path / f"points.{suffix}"
    getattr(table, "to_excel" if suffix == "xlsx" else f"to_{suffix}")(path, index=False)
    for columns in (None, {"elevation": "Height [ft]"}):
        (point,) = elevation.read_altimetry(path, columns=columns).itertuples()
        assert (point.elevation, point.elevation_error) == pytest.approx((304.8, 0.2))
        assert (point.time, point.geometry.x, point.vertical_datum) == (pd.Timestamp("2020-08-01"), 10.3, "unknown")


@pytest.mark.slow
def test_sliderule_frames_survive_files_and_a_second_reading(tmp_path):
    times = pd.DatetimeIndex(["2020-08-01", "2020-08-01"], name="time")
    geometry = gpd.points_from_xy([10.3, 10.31], [46.04, 46.04])
    frame = gpd.GeoDataFrame({"h_mean": [1500.0, 1510], "h_sigma": 0.1, "rgt": 7}, times, geometry=geometry, crs=7912)
    points = elevation.read_altimetry(frame, to_datum="EGM96", geoid=write_geoid(tmp_path / "geoid.gtx"))
    np.testing.assert_allclose(points["elevation"], frame["h_mean"] - geoid_height(geometry.x, geometry.y), atol=1e-3)
    assert frame.columns.tolist() == ["h_mean", "h_sigma", "rgt", "geometry"]
    points.to_parquet(tmp_path / "points.parquet")
    points.to_file(tmp_path / "points.gpkg")
    for source in (points, tmp_path / "points.parquet", tmp_path / "points.gpkg"):
        again = elevation.read_altimetry(source)
        assert again.attrs["vertical_datum"] == "EGM96"
        pd.testing.assert_frame_equal(*(p[["time", "elevation", "elevation_error", "rgt"]] for p in (again, points)))
    with pytest.raises(ParameterError, match="one vertical datum"):
        elevation.read_altimetry([frame, points])


def test_reading_points_again_changes_nothing():
    table = pd.DataFrame({"lon": 10.3, "lat": 46.0, "Elevation [ft]": [1000, 1100], "Date": "2020-08-01"})
    points = elevation.read_altimetry(table.assign(atl06_quality_summary=[0, 1]), best_only=False)
    assert points["elevation"].tolist() == pytest.approx([304.8, 335.28])
    pd.testing.assert_frame_equal(elevation.read_altimetry(points), points, check_like=True)


def test_tables_that_do_not_explain_themselves(tmp_path):
    path = tmp_path / "track.txt"
    path.write_text("600100.5\t5099900\t1400\t7\n600200.5\t5099800\t1410\tNaN\n")
    with pytest.raises(ParameterError, match="needs headings"):
        elevation.read_altimetry(path)
    names = ["x", "y", "elevation"]
    with pytest.raises(ParameterError, match="need a coordinate system"):
        elevation.read_altimetry(path, columns=names)
    with pytest.raises(ParameterError, match="latitudes"):
        elevation.read_altimetry(path, columns=names, crs=4326)
    points = elevation.read_altimetry(path, columns=names, crs=32632, date="2005-03-01", datum="WGS84")
    assert (points["elevation"].tolist(), points["time"].dt.year.tolist()) == ([1400, 1410], [2005, 2005])
    for parts in ({"month": 8, "day": 2}, {"doy": 215}):
        dated = elevation.read_altimetry(pd.DataFrame({"lon": [10.0], "lat": 46, "z": 1, "year": 2020, **parts}))
        assert dated["time"].tolist() == [pd.Timestamp("2020-08-02")]
    with pytest.raises(ParameterError, match="feet"):
        elevation.read_altimetry(pd.DataFrame({"lon": [10.0], "lat": [46.0], "z": [12000.0]}))


def points_at(x, y, heights, **columns):
    return gpd.GeoDataFrame(geometry=gpd.points_from_xy(x, y), crs=32632).assign(elevation=heights, **columns)


def test_heights_are_bilinear_and_read_around_the_points_alone(tmp_path, monkeypatch):
    heights = plane()
    heights[10, 10] = np.nan
    dems = elevation.open_dems(save(tmp_path / "a_20150701.tif", heights))
    reads = spy(monkeypatch, DemStack, "_read")
    # Anywhere, on the centre beside the void, between that and the void, and off the map.
    x, y = np.array([600407.0, 600345, 600335, 500000]), np.array([5099611.0, 5099685, 5099685, 5099685])
    sampled = elevation.sample_heights(dems, points_at(x, y, 0.0).to_crs(4326))
    assert sampled.dims == ("time", "point")
    np.testing.assert_allclose(sampled[0], [*slope(x, y)[:2], np.nan, np.nan], atol=1e-3)
    assert [read.result.shape for read in reads] == [(1, 4, 5)]
    with pytest.raises(ParameterError, match="must lie on the map"):
        elevation.sample_heights(dems, points_at(y, x, 0.0))


@pytest.mark.slow
def test_heights_are_converted_to_the_datum_of_the_points_or_refused(tmp_path):
    path, geoid = save(tmp_path / "a_20150701.tif"), write_geoid(tmp_path / "geoid.gtx")
    points = elevation.read_altimetry(points_at([600407.0], [5099611.0], 0.0), datum="ellipsoid")
    with pytest.raises(ParameterError, match="DEMs: unknown, points: ellipsoid"):
        elevation.sample_heights(elevation.open_dems(path), points)
    sampled = elevation.sample_heights(elevation.open_dems(path, datum="EGM96"), points, geoid=geoid)
    expected = slope(600407, 5099611) + geoid_height(*points.to_crs(4326).geometry[0].coords[0])
    assert sampled.item() == pytest.approx(expected, abs=1e-3)


def made_trend(dhdt):
    maps = {"elevation": plane(), "elevation_error": 0.01, "dhdt": dhdt, "dhdt_error": 0.01, "ice": 1}
    variables = {name: (("y", "x"), np.broadcast_to(values, GRID.shape)) for name, values in maps.items()}
    attrs = {"reference_time": "2020-01-01", "time_coverage_start": "2017-06-01", "time_coverage_end": "2021-06-01"}
    return xr.Dataset(variables, georeference(GRID), attrs)


@pytest.mark.slow
def test_a_true_trend_passes_the_check_and_a_wrong_one_fails():
    # Three passes over a surface that sinks by 2 m/yr, each a few metres beside the last, with noise of 0.5 m.
    rng = np.random.default_rng(0)
    x, y, years = np.meshgrid(600050 + 100 * np.arange(15), 5099950 - 100 * np.arange(12), [-2, 0, 2])
    x, y = (axis + rng.uniform(-20, 20, x.shape) for axis in (x, y))
    heights = slope(x, y) - 2 * years + rng.normal(0, 0.5, x.shape)
    time = pd.Timestamp("2020-01-01") + pd.to_timedelta(365.25 * years.ravel(), "D")
    points = points_at(x.ravel(), y.ravel(), heights.ravel(), time=time, elevation_error=0.5)
    scores, checked, rates = elevation.check_trend(made_trend(-2.0), points)
    assert scores["count"].to_dict() == {"height": 540, "height on ice": 540, "rate": 180, "rate on ice": 180}
    assert scores["bias"].abs().max() < 0.05
    assert scores["coverage"].between(0.9, 0.99).all()
    np.testing.assert_allclose(scores.loc[["height", "rate"], "rmse"], [0.5, 0.5 / np.sqrt(8)], rtol=0.15)
    assert checked["is_extrapolated"].sum() == 180
    assert rates["observed"].mean() == pytest.approx(-2, abs=0.05)
    wrong = elevation.check_trend(made_trend(np.where(np.arange(50) < 25, -1.0, np.nan)), points).scores
    assert wrong.loc["rate", "bias"] == pytest.approx(1, abs=0.05)
    assert wrong.loc["rate", "coverage"] < 0.05
    assert wrong["valid_share"].between(0.45, 0.55).all()


def check_coarse_map(terrain, noise=1.0, offset=0.0, chunks=None):
    """Check means of 5 x 5 pixels of unchanging terrain against two passes of points on its own pixels."""
    rng = np.random.default_rng(0)
    means = xr.DataArray(terrain, dims=("y", "x")).coarsen(y=5, x=5, boundary="trim").reduce(np.mean).values
    box = GeoBox(means.shape, Affine(100, 0, 600000, 0, -100, 5100000), "EPSG:32632")
    maps = {"elevation": means + rng.normal(offset, noise, means.shape), "elevation_error": noise}
    maps |= {"dhdt": 0.0, "dhdt_error": 0.001}
    variables = {name: (("y", "x"), np.broadcast_to(values, means.shape)) for name, values in maps.items()}
    rates = xr.Dataset(variables, georeference(box), {"reference_time": "2020-01-01"})
    rows, columns = (np.repeat(5 * rng.integers(0, n, 1500), 2) + rng.integers(0, 5, 3000) for n in means.shape)
    time = np.tile(np.array(["2019-01-01", "2021-01-01"], "M8[ns]"), 1500)
    points = points_at(600010 + 20 * columns, 5099990 - 20 * rows, terrain[rows, columns], time=time)
    return elevation.check_trend(rates.chunk(chunks) if chunks else rates, points.dropna())


@pytest.mark.long
@pytest.mark.parametrize("name", ["columbia", "exploradores_aster_20120318"])
def test_a_true_map_of_real_mountains_passes_the_check(data, name):
    with rasterio.open(next((data / "dem" / name).glob("*.tif"))) as file:
        terrain = file.read(1, masked=True).astype(float).filled(np.nan)
    scores = check_coarse_map(terrain).scores
    print(name, scores.round(2), sep="\n")  # noqa: T201, the figures of the manual
    assert scores["coverage"].between(0.9, 0.99).all()
    assert (scores["width"] < 2 * 2 * 1.96 * scores["rmse"]).all()
    assert check_coarse_map(terrain, offset=5 * scores.loc["height", "rmse"]).scores.loc["height", "coverage"] < 0.15


@pytest.mark.slow
def test_slope_and_stated_noise_are_no_relief():
    ramp = np.add.outer(3.0 * np.arange(200), 7.0 * np.arange(250))
    assert check_coarse_map(ramp, noise=0.0).points["relief_error"].max() < 1e-6
    assert check_coarse_map(ramp, noise=2.0).points["relief_error"].median() == 0


@pytest.mark.slow
def test_the_relief_at_a_point_is_the_same_in_any_window(monkeypatch):
    terrain = np.random.default_rng(1).normal(0, 30, (200, 250))
    terrain[100:120, 50:90] = np.nan
    whole = check_coarse_map(terrain).points
    assert whole["relief_error"].median() > 5
    assert whole.dropna(subset="difference")["difference_error"].notna().all()
    monkeypatch.setattr("ogive.elevation._altimetry.sampling._WINDOW_PX", 16)
    np.testing.assert_allclose(check_coarse_map(terrain, chunks=16).points["relief_error"], whole["relief_error"])


def test_a_check_needs_times_and_gives_no_rate_without_repeats():
    points = points_at([600407.0], [5099611.0], slope(600407, 5099611))
    with pytest.raises(ParameterError, match="need a time"):
        elevation.check_trend(made_trend(-2.0), points)
    with pytest.raises(ParameterError, match="result of trend"):
        elevation.check_trend(made_trend(-2.0)[["dhdt"]], points)
    scores = elevation.check_trend(made_trend(-2.0), points.assign(time="2020-01-01")).scores
    assert scores["count"].tolist() == [1, 1, 0]
    assert np.isnan(scores.loc["rate", "bias"])


@pytest.mark.long
def test_icesat_on_hooker_island(data):
    folder = data / "truth" / "hooker_dem_series"
    points = elevation.read_altimetry(folder / "grdtrack_output.txt", columns=["x", "y", "elevation"], crs=32640)
    differences = elevation.sample_heights(elevation.open_dems(folder), points) - points["elevation"].to_numpy()
    assert differences.count("point").min() >= 41
    # The offsets that the authors list, from their own interpolation and trimming.
    np.testing.assert_allclose(differences.median("point"), [0.075, 0.059, -0.082, 0.025, -0.018], atol=0.1)


@pytest.mark.slow
@pytest.mark.parametrize("suffix", ["shp", "gpkg"])
def test_points_from_a_gis_keep_their_flags_times_and_datum(tmp_path, suffix):
    columns = {"h_li": [800.0, 2500], "atl06_quality_summary": [0, 1], "vertical_datum": "EGM96"}
    time = {"date": "2019-08-15", "time": "10:00"} if suffix == "shp" else {"time_ns": pd.Timestamp("2019-08-15 10:00")}
    frame = gpd.GeoDataFrame(columns | time, geometry=gpd.points_from_xy([310.5] * 2, [69.1] * 2), crs=4326)
    with warnings.catch_warnings(action="ignore"):  # the names are cut
        frame.to_file(tmp_path / f"points.{suffix}")
    (point,) = elevation.read_altimetry(tmp_path / f"points.{suffix}", aoi=(-50, 69, -49, 70)).itertuples()
    assert (point.elevation, point.geometry.x, point.vertical_datum) == (800, -49.5, "EGM96")
    assert point.time == pd.Timestamp("2019-08-15 10:00")


def test_headings_in_a_comment_can_be_named_as_the_refusal_says(tmp_path):
    height = "WGS84_Ellipsoid_Height(m)"
    headings = f"# UTC_Seconds_Of_Day, Latitude(deg), Longitude(deg), {height}, RMS_Fit(cm)"
    (path := tmp_path / "atm.csv").write_text(
        f"# Number of segments: 3\n#\n{headings}\n49253.5, 69.1, 310.5, 818.4, 7\n"
    )
    with pytest.raises(ParameterError, match=r"column of heights.*columns=\{'elevation'"):
        elevation.read_altimetry(path)
    (point,) = elevation.read_altimetry(path, columns={"elevation": height}, date="2013-03-23").itertuples()
    assert (point.elevation, point.vertical_datum, point.time) == (818.4, "ellipsoid", pd.Timestamp("2013-03-23"))
