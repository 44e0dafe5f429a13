"""A unit's rock widens the errors of the ice that it owns in the mosaic."""

import shutil
from dataclasses import replace

import numpy as np
import pytest
import shapely
import xarray as xr

import ogive as og
from ogive.clean._correlation import read_correlation
from ogive.core._storage import storage_of
from ogive.core._velocity.rock_check import RockCheck
from ogive.products.regional._block import compute_block, describe_correlation
from ogive.products.regional._glaciers import Glaciers, write_glaciers
from ogive.products.regional._on_rock import _choose_squares, check_unit
from ogive.products.regional._registration.rock import measure_rock
from ogive.products.regional._registration.table import REGISTRATION, read_table, write_table
from ogive.products.regional._registration.table import ROCK as ROCK_TABLE
from ogive.products.regional._vectors import UnitState
from ogive.products.regional.ownership import UnitArea
from support.coasts import mask_of, matches, scatter
from support.snow import ICE, ROCK, make_patches

GLACIER = shapely.box(490_000, 7_000_000 - 38 * 80, 520_000, 7_000_000 - 23 * 80)


@pytest.fixture(scope="module")
def registered(tmp_path_factory):
    """The output, the unit and its grid, after the registration of matches with false motion in patches."""
    output, raw = tmp_path_factory.mktemp("region"), matches(make_patches(25.0), scatter(12, 0.03))
    ones = xr.ones_like(raw["vx"]).drop_attrs(deep=False)
    raw = raw.assign({f"{name}_error_px": ones * raw[f"{name}_error"] / 4 for name in ("vx", "vy")})
    raw = raw.assign(corr=ones, chip_size_width=(320 * ones).astype("u2"))
    raw = raw.assign_coords({f"orbit_img{k}": ("mid_date", np.full(raw.sizes["mid_date"], "1", object)) for k in "12"})
    (output / "units/A").mkdir(parents=True)
    raw = raw.assign({name: array.chunk() for name, array in raw.items() if array.ndim == 3})
    og.write(raw, output / "units/A/matches.zarr", progress=False)
    correlation = measure_rock(str(output), "A", "1", np.nonzero(ROCK), None)["correlation"]
    storage = storage_of(output)
    write_table(storage, "A", REGISTRATION, read_table(storage, "A", ROCK_TABLE))
    write_glaciers(str(output), "A", Glaciers(np.zeros(ROCK.shape, np.int32), (), ROCK))
    grid = raw.odc.geobox
    corners = tuple(grid.pad(20).extent.geom.envelope.exterior.coords)[:-1]
    return output, UnitState(UnitArea("A", "A", 0, str(grid.crs), corners), "1", "1", correlation=correlation), grid


@pytest.mark.slow
def test_false_motion_on_the_rock_of_a_unit_widens_the_errors_of_its_year(registered, tmp_path):
    output, unit, grid = registered
    shutil.copytree(output, tmp_path, dirs_exist_ok=True)

    def compute(part):
        return compute_block(str(tmp_path), part, (2020, 2021), np.array([GLACIER]), [unit])

    def measure_inside(block):
        return np.mean(np.abs(block["vx"][0, ICE]) < 1.96 * block["vx_error"][0, ICE])

    unchecked = compute(grid)
    checks = check_unit(str(tmp_path), unit, (2020, 2021), is_named=False)
    checked = compute(grid)
    assert list(checks) == ["2020"]
    assert RockCheck(*checks["2020"]).rms == pytest.approx(25 * np.sqrt(2), rel=0.25)
    assert measure_inside(unchecked) < 0.75
    assert measure_inside(checked) > 0.9
    np.testing.assert_array_equal(checked["vx"], unchecked["vx"])
    np.testing.assert_array_equal(compute(grid[25:35, 10:30])["v_error"], checked["v_error"][:, 25:35, 10:30])


@pytest.mark.slow
def test_a_mosaic_has_the_correlation_of_errors_that_a_run_finds_on_the_same_rock(registered):
    output, unit, grid = registered
    raw = og.open_store(output / "units/A/matches.zarr")
    of_run, of_mosaic, beside_a_unit_without_rock = (
        read_correlation(attrs).at(np.zeros(1), np.array([1000.0])).item()
        for attrs in (
            og.correct.stable_ground(raw, mask_of(raw, ROCK)).attrs,
            describe_correlation(str(output), [unit], grid),
            describe_correlation(str(output), [unit, replace(unit, correlation=None)], grid),
        )
    )
    assert of_mosaic == pytest.approx(of_run, rel=0.25)
    assert beside_a_unit_without_rock > 3 * of_run


def test_the_sample_of_a_large_unit_takes_few_squares():
    sparse = np.zeros((1000, 1000), bool)
    sparse[::20, ::20] = True
    assert len(_choose_squares(sparse)) == 8
    assert _choose_squares(np.ones((100, 300), bool)) == [np.s_[0:100, 0:128]]
