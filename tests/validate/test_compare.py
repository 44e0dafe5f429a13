"""Comparisons of pairs, series and mosaics, on any grid, over the same periods."""

import numpy as np
import pytest

import ogive as og
from ogive.cube._masks import as_mask
from ogive.errors import GridError, ParameterError
from ogive.testing.velocity_cubes import velocity_cube

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def pairs():
    return velocity_cube("500")[0].isel(y=slice(6), x=slice(6))


def test_a_known_offset_is_found_against_pairs_in_a_store(pairs, tmp_path):
    og.write(pairs.chunk(), tmp_path / "pairs.zarr", progress=False)
    series = og.invert(pairs, every="QS")
    table = og.validate.compare(series.assign(vx=series["vx"] + 50), tmp_path / "pairs.zarr")
    assert len(table) == series.sizes["time"] + 1
    assert table.loc["all", ["vx_bias", "vy_bias", "within_95"]].tolist() == pytest.approx([50, 0, 0.5], abs=0.1)


def test_vectors_of_another_projection_are_turned(pairs):
    polar = og.fuse([pairs], like=og.grid.geobox_of(pairs).to_crs("EPSG:3413"))
    score = og.validate.compare(pairs, polar).loc["all"]
    assert score["speed_ratio"] == pytest.approx(1, abs=0.05)
    assert max(abs(score["vx_bias"]), abs(score["vy_bias"])) < 10


def test_months_are_averaged_to_years_but_seasons_are_never_mixed(pairs):
    months, years = (og.invert(pairs, every=every) for every in ("MS", "YS"))
    assert og.validate.compare(months, years).loc["all", "v_rmse"] < 0.01
    summers = og.invert(pairs, every=og.season(2017, 2018, "06-01", "09-01"))
    with pytest.raises(ParameterError, match="shares no period"):
        og.validate.compare(summers, years)
    with pytest.raises(ParameterError, match="must have the dates"):
        og.validate.map_scores(summers, years.isel(time=[0, 1]))
    with pytest.raises(GridError, match="does not overlap"):
        og.validate.compare(years, years.assign_coords(x=years["x"] + 50_000))


def test_scores_take_series_and_mosaics(pairs, caplog):
    series, mosaic, cells = og.invert(pairs, every="YS"), og.mosaic(pairs, "median"), np.eye(6, dtype=bool)
    assert og.validate.compare(mosaic, pairs, where=cells).loc["all", "cells"] == 6
    assert "is a mosaic" in caplog.text
    assert og.validate.map_scores(series, series, cells)["count"] == 18
    assert og.validate.stable_ground(series, as_mask(cells, series))["count"].tolist() == [6, 6, 6]
    assert og.validate.stable_ground(mosaic, as_mask(cells, mosaic))["count"].tolist() == [6]


def test_masks_may_be_outlines_and_points_degrees(pairs):
    box = og.grid.geobox_of(pairs)
    outline = box.extent.to_crs("EPSG:4326").geom
    assert og.validate.stable_ground(pairs, outline)["count"].max() == 36
    assert "95 % interval" in og.validate.across_flow(pairs, outline)._repr_html_()
    centre = box[2:3, 2:3].extent.centroid.to_crs("EPSG:4326").geom
    assert og.why(pairs, centre.x, centre.y) == og.why(pairs, float(pairs["x"][2]), float(pairs["y"][2]))


@pytest.mark.long
def test_sentinel_2_and_landsat_pairs_of_its_live_agree_in_all_four_years(data):
    cube = og.open_velocity(data / "cubes/itslive_v2_single_glacier_se_tibet.zarr").isel(
        y=slice(12, 24), x=slice(12, 24)
    )
    t1, t2 = (cube[f"acquisition_date_img{k}"].values for k in (1, 2))
    cube = cube.isel(mid_date=(t1 >= np.datetime64("2017-01-11")) & (t2 < np.datetime64("2020-12-30")))
    sentinel = og.invert(cube.isel(mid_date=cube["satellite_img1"].isin(["2A", "2B"]).values), method="annual")
    table = og.validate.compare(sentinel, cube.isel(mid_date=(cube["mission_img1"] == "L").values))
    assert sentinel["time"].dt.year.values.tolist() == [2017, 2018, 2019, 2020]
    assert table.loc["all", "cells"] > 100
    assert table.loc["all", ["vx_bias", "vy_bias"]].abs().max() < 10
    assert table.loc["all", "within_95"] > 0.7
