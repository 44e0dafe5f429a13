"""Metres of the map and of the ground are never mixed. PROJ's scale factors are the truth."""

import numpy as np
import pandas as pd
import pyproj
import pytest
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.core._datasets.lengths import convert_to_ground
from ogive.errors import GridError, ParameterError, StoreError
from ogive.testing.velocity_cubes import velocity_cube
from support import long

pytestmark = pytest.mark.slow

DATES = ("2018-01-01", "2019-01-01")
SPEEDS = ("vx", "vy", "v", "vx_error", "vy_error")


@pytest.fixture(scope="module", params=[("EPSG:3413", -147.0, 60.5), *long(("EPSG:3031", 30.0, -84.0))])
def twins(request):
    """The same pairs in metres of the ground and of the map."""
    projection, place = pyproj.Proj(request.param[0]), request.param[1:]
    (x, y), scale = projection(*place), projection.get_factors(*place).meridional_scale
    box = GeoBox((4, 5), Affine(120, 0, round(x), 0, -120, round(y)), request.param[0])
    pairs = velocity_cube("100")[0].isel(y=slice(4, 8), x=slice(4, 9)).drop_attrs(deep=False)
    ground = pairs.assign_coords(og.grid.georeference(box)).assign_attrs(lengths="ground")
    on_map = ground.assign({name: ground[name].copy(data=ground[name].values * scale) for name in SPEEDS})
    return ground, on_map.assign_attrs(lengths="map")


def test_comparisons_convert(twins):
    ground, on_map = map(og.mosaic, twins)
    for sides in ((ground, on_map), (on_map.sortby("y"), ground)):
        assert og.validate.compare(*sides).loc["all", "speed_ratio"] == pytest.approx(1, abs=1e-4)
        assert og.validate.map_scores(*sides)["vector_rmse"] < 0.02
    stake = pd.DataFrame([{"x": float(ground.x[2]), "y": float(ground.y[2]), "t1": DATES[0], "t2": DATES[1], "v": 200}])
    row = og.validate.stake_table(stake, {"a": ground, "b": on_map}).iloc[0]
    assert row["v_a"] == pytest.approx(row["v_b"], rel=1e-4)
    first, second = (og.validate.stakes(og.invert(pairs), stake)["difference"].item() for pairs in twins)
    assert first == pytest.approx(second, abs=0.5)


def test_fuse_converts_vectors_and_errors_where_lengths_differ(twins):
    ground, on_map = twins
    both = og.fuse([on_map.chunk(y=3, x=2), ground], names=["a", "b"])
    assert both.attrs["lengths"] == "ground"
    for name in SPEEDS:
        np.testing.assert_allclose(both[name][:100], both[name][100:], rtol=1e-4)
    np.testing.assert_array_equal(og.fuse([on_map])["vx"], on_map["vx"])


def test_a_map_of_many_chunks_is_converted_without_a_warning(twins):
    on_map = og.mosaic(twins[1])
    wide = on_map.pad(y=(0, 8), x=(0, 7), mode="edge").assign_attrs(on_map.attrs)
    wide = wide.assign_coords(og.grid.georeference(og.grid.geobox_of(on_map).crop((12, 12))))
    np.testing.assert_array_equal(convert_to_ground(wide.chunk(1))["vx"], convert_to_ground(wide)["vx"])
    assert not convert_to_ground(wide)["vx"].equals(wide["vx"])


def test_metres_of_a_map_do_not_go_to_another_map(twins):
    box = og.grid.geobox_of(twins[0])
    lon, lat = box.geographic_extent.centroid.coords[0]
    other = box.to_crs(f"EPSG:{(32601 if lat > 0 else 32701) + int(lon + 180) // 6}")
    for step in (lambda v: og.regrid(v, other), lambda v: og.regrid(v, twins[0]), lambda v: og.fuse([v], like=other)):
        expected, got = map(step, twins)
        assert got.attrs["lengths"] == "ground"
        assert got["v"].count() > 10
        np.testing.assert_allclose(got["v"], expected["v"], rtol=1e-4)


def test_undeclared_lengths_are_announced_and_wrong_ones_refused(twins, caplog):
    assert "lengths" not in og.fuse([twins[0], twins[1].drop_attrs(deep=False)], names=["a", "b"]).attrs
    assert "velocities[1] does not declare" in caplog.text
    with pytest.raises(ParameterError, match=r"lengths.*'true'"):
        og.fuse([twins[0].assign_attrs(lengths="true")])


@pytest.mark.long
def test_a_store_without_the_attribute_continues_unless_its_numbers_differ(twins, tmp_path):
    for pairs, name in zip(twins, ("ground.zarr", "map.zarr"), strict=True):
        og.write(og.fuse([twins[0], pairs.drop_attrs(deep=False)], names=["a", "b"]), tmp_path / name)
    og.write(og.fuse([twins[0], twins[0]], names=["a", "b"]), tmp_path / "ground.zarr")
    with pytest.raises(StoreError, match="another job"):
        og.write(og.fuse(twins, names=["a", "b"]), tmp_path / "map.zarr")


def test_an_export_is_not_taken_for_itslive_by_its_author(twins, tmp_path):
    path = og.export.to_itslive(twins[0], tmp_path / "a.zarr", author="ITS_LIVE")
    assert og.open_velocity(path).attrs["lengths"] == "ground"


def test_files_of_both_lengths_are_not_stacked(twins, tmp_path):
    paths = [tmp_path / "a.tif", tmp_path / "b.tif"]
    for pairs, path in zip(twins, paths, strict=True):
        pairs[["vx", "vy"]].isel(mid_date=0, drop=True).rio.to_raster(path)
    with pytest.raises(GridError, match=r"b\.tif.*ogive\.fuse"):
        og.open_velocity(paths, dates=[DATES, DATES], units="m/yr")


@pytest.mark.parametrize(
    ("pattern", "lengths"),
    [
        ("cubes/itslive_v2_single_glacier_se_tibet.zarr", "map"),
        ("truth/sermeq_strain_crevasses/velocity/ITS_LIVE_mosaic_120m_vx.tif", "map"),
        ("velocity/itslive_v1_pair_LE07_antarctica/*.nc", "ground"),
        ("velocity/columbia_itslive_v1/*_vx.tif", "ground"),
        ("velocity/kaskawulsh_glaft/*_vx.tif", None),
    ],
)
def test_readers_know_the_lengths_of_real_products(data, pattern, lengths):
    path = next(data.glob(pattern))
    assert og.open_velocity(path, dates=DATES if path.suffix == ".tif" else None).attrs.get("lengths") == lengths
