"""What a colleague with plain xarray sees in the stores of a run, and what it costs."""

import shutil
from pathlib import Path

import dask.array as da
import numpy as np
import pytest
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive.core._velocity.rounding import round_pairs
from ogive.core._velocity.vector_errors import total_error
from ogive.errors import ParameterError, StoreError
from ogive.run import RunConfig
from ogive.run._steps.series import store_series
from ogive.store._points import write_points
from ogive.testing.velocity_cubes import velocity_cube, velocity_of
from support import life, long
from support.life import TWO_YEARS, Settings
from support.servers import range_server

pytestmark = pytest.mark.slow

STORES = ("matches", "velocity", "map", "series")
GRID = GeoBox((256, 256), Affine(80, 0, 410_000, 0, -80, 5_160_000), "EPSG:32632")


@pytest.fixture(scope="module")
def run():
    """The run of 2019, in which the ice moves 40 m/yr. It borrows scenes of 2020, when it moves 120."""
    return life.make_run(Settings())


def open_plain(path, **options):
    return xr.open_zarr(path, decode_timedelta=False, **options)


def average(pairs):
    return life.read_speed(pairs[["v"]].mean(pairs["v"].dims[0]))


@pytest.mark.parametrize("name", ["matches", "velocity"])
def test_a_plain_mean_is_that_of_the_year(run, name):
    path = run / f"{name}.zarr"
    assert average(open_plain(path)) == pytest.approx(40, abs=3)
    assert average(open_plain(path, group="borrowed")) > 50
    n_vectors = sum(int(open_plain(path, group=group)["v"].count()) for group in (None, "borrowed"))
    assert n_vectors == og.open_velocity(path)["v"].count()


def test_corrected_pairs_show_only_the_dates_of_the_year(run):
    plain = open_plain(run / "velocity.zarr")
    assert {*plain["acquisition_date_img1"].dt.year.values, *plain["acquisition_date_img2"].dt.year.values} == {2019}
    assert og.open_velocity(run).indexes["mid_date"].is_monotonic_increasing


def test_matches_out_of_order_cannot_be_sliced():
    path = life.make_run(Settings(), Settings(TWO_YEARS)) / "matches.zarr"
    dates = og.open_velocity(path).indexes["mid_date"]
    assert not dates.is_monotonic_increasing
    for options in ({}, {"consolidated": False}, {"group": "borrowed"}):
        with pytest.raises(TypeError):
            open_plain(path, **options).sel(mid_date=slice(dates.min(), dates.max()))
    by_date = open_plain(path).set_index(mid_date="unsorted_mid_date").sortby("mid_date")
    assert by_date.sel(mid_date=slice(dates.min(), dates.max())).sizes["mid_date"] == dates.size
    assert og.verify(path).empty


@pytest.mark.parametrize("name", STORES)
def test_a_store_is_short_and_its_flags_decode_to_their_reasons(run, name):
    plain = open_plain(run / f"{name}.zarr")
    assert len(plain.data_vars) <= 30
    assert not {"pair_id", "image_id1", "date_dt", "time_bnds"} & set(plain.data_vars)
    about = plain["flag"].attrs
    table = list(zip(about["flag_masks"], about["flag_values"], about["flag_meanings"].split(), strict=True))
    for reason, meaning in og.flags.MEANINGS.items():
        assert [text for mask, value, text in table if reason & mask == value] == [meaning]


def test_the_folder_holds_only_what_the_manual_names(run):
    manual = (Path(__file__).parents[2] / "docs" / "run-file.md").read_text()
    assert [path.name for path in run.iterdir() if f"`{path.name.removesuffix('.ledger')}`" not in manual] == []


@pytest.mark.parametrize("name", ["matches", "velocity", "series"])
def test_a_root_without_its_groups_is_refused_also_as_a_saved_copy(run, name, tmp_path):
    plain = open_plain(run / f"{name}.zarr")
    plain[["vx", "vy"]].drop_encoding().to_netcdf(tmp_path / "copy.nc")
    for source in (plain, plain.isel(x=slice(5, 20)), tmp_path / "copy.nc"):
        with pytest.raises(ParameterError, match=r"without the groups.*Fix: .*open_velocity"):
            og.areas.table(source, life.CORE)


def test_a_map_that_xarray_opened_gives_the_same_errors(run):
    tables = [og.areas.table(source, life.CORE) for source in (open_plain(run / "map.zarr"), run / "map.zarr")]
    assert tables[0]["v_error"].item() == tables[1]["v_error"].item() > 0


@pytest.mark.parametrize("name", ["velocity", *long("matches", "series")])
def test_a_store_opens_whole_without_its_ledger_and_when_it_is_written_again(run, name, tmp_path):
    whole = og.open_velocity(run / f"{name}.zarr")
    copy = shutil.copytree(run / f"{name}.zarr", tmp_path / "copy.zarr")
    xr.testing.assert_identical(og.open_velocity(copy), whole)
    xr.testing.assert_identical(og.open_velocity(og.write(whole, tmp_path / "again.zarr", progress=False)), whole)
    xr.testing.assert_identical(
        whole.isel(y=3, x=slice(2, 9, 2)).compute(), whole.compute().isel(y=3, x=slice(2, 9, 2))
    )


@pytest.mark.filterwarnings("ignore:Consolidated metadata", "ignore::zarr.errors.UnstableSpecificationWarning")
def test_a_variable_that_a_user_adds_is_missing_in_the_borrowed_pairs(run, tmp_path):
    path = shutil.copytree(run / "velocity.zarr", tmp_path / "velocity.zarr")
    plain = open_plain(path)
    plain.assign(daily=plain["v"] / 365)[["daily"]].reset_coords(drop=True).compute().to_zarr(path, mode="a")
    found = og.open_velocity(path)
    is_own = np.isin(found["pair_id"], plain["pair_id"])
    np.testing.assert_array_equal(found["daily"][is_own], found["v"][is_own] / 365)
    assert found["daily"][~is_own].isnull().all()


def test_a_root_that_was_sorted_without_its_groups_is_refused(tmp_path):
    pairs = og.apply_mean_map(velocity_cube("100")[0]).isel(mid_date=slice(None, None, -1))
    path = og.write(pairs.chunk(), tmp_path / "pairs.zarr", progress=False)
    open_plain(path).load().sortby("mid_date").to_zarr(path, mode="r+")
    with pytest.raises(StoreError, match="another mid_date"):
        og.open_velocity(path)


def test_rounding_moves_no_vector_by_a_hundredth_of_its_error(run):
    pairs = og.open_velocity(run / "matches.zarr").compute()
    rounded = round_pairs(pairs)
    for name in ("vx", "vy"):
        assert 0 < (abs(rounded[name] - pairs[name]) / total_error(pairs, name)).max() < 0.01
        np.testing.assert_array_equal(rounded[name].isnull(), pairs[name].isnull())


@pytest.fixture
def many_pairs(tmp_path):
    """A store of 400 pairs, with its copy by point."""
    first = np.datetime64("2015-01-01", "ns") + np.arange(400) * np.timedelta64(5, "D")
    shape = (first.size, 40, 40)
    values = {"vx": np.random.default_rng(0).normal(70, 5, shape).astype("f4"), "vy": np.zeros(shape, "f4")}
    lazy = {name: da.from_array(array, (32, 40, 40)) for name, array in values.items()}
    pairs = velocity_of(GRID[:40, :40], first, first + np.timedelta64(20, "D"), lazy, {})
    path = og.write(pairs, tmp_path / "velocity.zarr", progress=False)
    write_points(path, progress=False)
    return path


def export_point(path):
    table = og.export.to_points(path, path.with_name("point.parquet"), (411_000, 5_157_000), overwrite=True)
    return og.open_velocity(table)["vx"].values.ravel()


def test_a_point_costs_two_requests(many_pairs):
    with range_server(many_pairs.parent) as server:
        points = open_plain(f"{server.url}/points.zarr")
        server.requests.clear()
        found = points["vx"][:, 37, 12].values
        assert len(server.requests) == 2
    np.testing.assert_array_equal(found, open_plain(many_pairs)["vx"][:, 37, 12])


def test_ogive_reads_points_from_the_copy_until_the_pairs_are_edited(many_pairs, monkeypatch):
    expected = open_plain(many_pairs)["vx"][:, 37, 12].values
    opened = []
    open_file = Path.open
    monkeypatch.setattr(Path, "open", lambda path, *args, **kw: opened.append(path) or open_file(path, *args, **kw))
    np.testing.assert_array_equal(export_point(many_pairs), expected)
    assert [path.parts[-6] for path in opened if "vx" in path.parts] == ["points.zarr"]

    plain = open_plain(many_pairs).load()
    plain.assign(vx=plain["vx"].copy(data=2 * plain["vx"].values))[["vx"]].to_zarr(many_pairs, mode="r+")
    np.testing.assert_array_equal(export_point(many_pairs), 2 * expected)
    write_points(many_pairs, progress=False)
    np.testing.assert_array_equal(open_plain(many_pairs.with_name("points.zarr"))["vx"][:, 37, 12], 2 * expected)


def test_a_users_store_is_not_taken_for_the_copy(many_pairs, caplog):
    mine = og.open_velocity(many_pairs).isel(mid_date=[0])
    path = og.write(mine, many_pairs.with_name("points.zarr"), overwrite=True, progress=False)
    write_points(many_pairs, progress=False)
    assert "points.zarr is not from a run" in caplog.text
    xr.testing.assert_identical(og.open_velocity(path), mine)


def test_a_map_of_a_long_series_costs_sixteen_requests(tmp_path):
    speeds = da.arange(256, dtype="f4", chunks=16) * da.ones((130, 256, 256), dtype="f4", chunks=(-1, 16, 16))
    months = np.arange("2015-01", "2025-11", dtype="M8[M]").astype("M8[ns]")
    series = xr.Dataset({"vx": (("time", "y", "x"), speeds)}, {"time": months, **og.grid.georeference(GRID)})
    store_series(RunConfig(output=str(tmp_path)), series, progress=False)
    with range_server(tmp_path) as server:
        plain = open_plain(f"{server.url}/series.zarr")
        server.requests.clear()
        np.testing.assert_array_equal(plain["vx"][7], np.broadcast_to(np.arange(256), (256, 256)))
        assert len(server.requests) == 16
    assert [path.name for path in (tmp_path / "internal").iterdir()] == ["stages.json"]
