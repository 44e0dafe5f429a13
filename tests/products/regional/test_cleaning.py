"""Errors, filters and sunlight do to a unit what they do in an ordinary run, in whatever windows it is read."""

import json
from dataclasses import replace

import dask.array as da
import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive._cleaning import FILTERS, apply_named_filters, measure_filter_halo
from ogive.clean import _error_parts
from ogive.core._storage import storage_of
from ogive.core._velocity import error_parts
from ogive.products.regional._block import compute_block
from ogive.products.regional._matches import open_matches
from ogive.products.regional._registration import cleaning
from ogive.products.regional._registration.cleaning import Cleaner, Cleaning
from ogive.products.regional._registration.rock import _list_pairs
from ogive.products.regional._registration.table import REGISTRATION, write_table
from ogive.products.regional._vectors import UnitState, list_pairs
from ogive.products.regional.ownership import UnitArea
from ogive.run import RunConfig
from ogive.run._steps.cleaning import _clean_pairs, apply_filters
from ogive.scenes.sensors._geometry import COPERNICUS_DEM, PLANET_DEM
from ogive.testing.drifting import drifting
from ogive.testing.velocity_cubes import velocity_cube
from support import long

PARAMETERS = {
    "local_median": {"window": 11, "threshold": 0.5},
    "agreement": {"rounds": 4, "tolerance": 0.5},
    "patches": {"jump": 1.0, "chips": 5},
    "correlation": {"minimum": 0.5},
    "speed_limit": {"maximum": 50},
    "fill": {"max_distance": 500},
}
CASES = [*({name: PARAMETERS.get(name, {})} for name in FILTERS), {"outliers": {}, "fill": {}, "median": {}}]


@pytest.fixture(scope="module")
def unit(tmp_path_factory):
    """Return the output, the matches and the table of a unit whose ice drifts with the sun."""
    output, raw = tmp_path_factory.mktemp("region"), drifting(*velocity_cube("100"), metres=6.0)
    ones = xr.ones_like(raw["vx"]).drop_attrs(deep=False)
    raw = raw.assign(
        **{f"{name}_error_px": (ones * raw[f"{name}_error"]).astype("f4") for name in ("vx", "vy")},
        corr=ones * np.random.default_rng(0).random(ones.shape, "f4"),
        chip_size_width=(240 * ones).astype("u2"),
    )
    for k in "12":
        days = raw[f"acquisition_date_img{k}"].values.astype("M8[D]").astype(str)
        labels = {f"orbit_img{k}": "1", f"mission_img{k}": "S", f"satellite_img{k}": "2A", f"image_id{k}": days}
        raw = raw.assign_coords({name: ("mid_date", np.full(days.size, text, object)) for name, text in labels.items()})
    (output / "units/A").mkdir(parents=True)
    raw = raw.assign({name: array.chunk(mid_date=60) for name, array in raw.items() if array.ndim == 3})
    raw = og.open_store(og.write(raw, output / "units/A/matches.zarr", progress=False)).compute()
    write_table(storage_of(output), "A", REGISTRATION, table := _list_pairs(raw))
    return str(output), raw, table


@pytest.mark.slow
@pytest.mark.parametrize("filters", [CASES[-1], {}, *long(*CASES[:-1])], ids="+".join)
def test_filters_act_as_in_a_run(unit, filters):
    output, raw, table = unit
    rows, columns, raw = slice(0, raw.sizes["y"]), slice(0, raw.sizes["x"]), raw.isel(mid_date=slice(60, 120))
    cleaner = Cleaner(output, "A", table, Cleaning(json.dumps(filters)))
    found = cleaner.read_window(open_matches(output, "A", "1"), 1, rows, columns)
    expected = apply_filters(RunConfig(filters=filters), raw)
    assert found["vx"].notnull().any()
    assert np.array_equal(found["vx"], raw["vx"], equal_nan=True) == (not filters)
    for name in ("vx", "vy", "flag"):
        np.testing.assert_array_equal(found[name], expected[name])


@pytest.mark.slow
def test_runs_and_regions_give_the_same_errors_also_with_a_new_part(unit, tmp_path, monkeypatch):
    new = replace(error_parts.GEOMETRY, sharing=error_parts.Sharing.IMAGE, variable="v_new_error")
    add_smoothing_error, filters = _error_parts.add_smoothing_error, {"local_median": {}, "fill": PARAMETERS["fill"]}

    def produce(pairs, *arguments, **options):
        sigma = xr.Variable("mid_date", np.full(pairs.sizes["mid_date"], 7, "f4"))
        pairs = pairs if new.variable in pairs else error_parts.add_part(pairs, new, sigma)
        return add_smoothing_error(pairs, *arguments, **options)

    # Noisy chips with a false match, and one pair of two geometries.
    raw, rock = unit[1].isel(mid_date=slice(6)).drop_encoding().copy(deep=True), xr.ones_like(unit[1]["vx"][0], bool)
    raw["vx"][:, 4, 4] += 15 * 365 / raw["date_dt"]
    raw.attrs["provenance"] = json.dumps({"kernel": {"name": "ncc", "chip": 24}, "cube": {"pixel_size": 10.0}})
    registered = og.correct.stable_ground(raw, rock, max_offset=1e4)
    raw = raw.assign_coords(
        geometry_img1=("mid_date", np.array([PLANET_DEM] * 6, object)),
        geometry_img2=("mid_date", np.array([PLANET_DEM] * 5 + [COPERNICUS_DEM], object)),
    )
    table = _list_pairs(raw)
    for name in ("vx", "vy"):
        table[f"{name}_shift"] = registered[f"{name}_stable_shift"].values
        for field in ("error", "error_scale", "error_floor", "registration_error"):
            table[f"{name}_{field}"] = registered[f"{name}_{field}"].values
    (tmp_path / "units/A").mkdir(parents=True)
    og.write(
        raw.assign({k: v.chunk() for k, v in raw.items() if v.ndim == 3}),
        tmp_path / "units/A/matches.zarr",
        progress=False,
    )
    write_table(storage_of(tmp_path), "A", REGISTRATION, table)
    monkeypatch.setattr(error_parts, "PARTS", [*error_parts.PARTS, new])
    monkeypatch.setattr(_error_parts, "add_smoothing_error", produce)

    run = _clean_pairs(RunConfig(filters=filters, stable={"max_offset": 1e4}), rock, raw)
    region = Cleaner(str(tmp_path), "A", table, Cleaning(json.dumps(filters))).clean(raw)
    parts = error_parts.find_parts(run, "pairs")
    assert parts == [error_parts.REGISTRATION, error_parts.SMOOTHING, error_parts.GEOMETRY, new]
    for name in ("vx", "vx_error", "vx_error_px", "vy_error_px", *(name for part in parts for name in part.variables)):
        assert (abs(run[name]) > 0).any(), name
        np.testing.assert_array_equal(region[name], run[name], name)
    assert _error_parts.add_error_parts(run) is run

    area = UnitArea("A", "A", 0, str(raw.odc.crs), ((0, 0), (0, 1), (1, 0)))
    pairs = list_pairs(str(tmp_path), UnitState(area, "1", "1"))
    assert (pairs[new.variable] == 7).all()
    np.testing.assert_allclose(pairs["vx_registration_error"], np.hypot(table["vx_registration_error"], 7), rtol=1e-4)
    for name in ("vx_error", "vx_error_floor"):
        assert (pairs[name] > table[name]).all()
        np.testing.assert_allclose(pairs[name], run[name], rtol=1e-4)


@pytest.mark.slow
@pytest.mark.parametrize("filters", CASES, ids="+".join)
def test_the_halo_is_that_which_the_filters_take_from_dask(unit, filters, monkeypatch):
    pair, depths, expected = unit[1].isel(mid_date=[0]), [], 0
    axes = {dim: pair[dim].values[0] + np.diff(pair[dim])[0] * np.arange(200) for dim in "yx"}
    pair = pair.reindex(axes, method="nearest").chunk()
    monkeypatch.setattr(
        da, "map_overlap", lambda _, *data, depth, dtype, **__: depths.append(depth[1]) or data[0].astype(dtype)
    )
    for name, parameters in filters.items():
        depths.clear()
        pair = apply_named_filters(pair, {name: parameters})
        expected += max(depths, default=0)
    assert measure_filter_halo(pair) == expected


@pytest.mark.slow
def test_sunlight_acts_as_in_a_run(unit, monkeypatch):
    output, raw, table = unit
    filters, ice = {"median": {"window": 3}}, xr.ones_like(raw["vx"][0], bool)
    ice[:3] = False
    monkeypatch.setattr(cleaning, "_WINDOW_CELLS", ice.shape[0] // 2 + 1)
    assert cleaning.measure_sunlight(output, "A", "1", json.dumps(filters), ice.values, ice.values) == ""
    expected = og.correct.sunlight(apply_filters(RunConfig(filters=filters), raw), ice)
    cleaner = Cleaner(output, "A", table, Cleaning(json.dumps(filters), sunlight=True))
    assert abs(expected["vy_sun_shift"]).max() > 10
    whole = cleaner.clean(raw)
    for name in ("vx", "vy", "v_sun_drift_error"):
        np.testing.assert_array_equal(whole[name], expected[name])
    window = cleaner.read_window(open_matches(output, "A", "1"), 1, slice(1, 8), slice(2, 9))
    np.testing.assert_array_equal(window["vy"][:, 1:-1, 1:-1], expected["vy"][60:120, 2:7, 3:8])


@pytest.mark.long
def test_a_block_is_corrected_for_sunlight_whatever_its_extent(unit):
    output, raw, _ = unit
    grid, ice, years = raw.odc.geobox, np.ones(raw["vx"].shape[1:], bool), tuple(np.unique(raw["mid_date.year"]))
    outline = grid.pad(20).extent.geom.envelope
    area = UnitArea("A", "A", 0, str(grid.crs), tuple(outline.exterior.coords)[:-1])
    cleaning.measure_sunlight(output, "A", "1", Cleaning().filters, ice, ice)
    plain, corrected, part = (
        compute_block(output, block, years, np.array([outline]), [UnitState(area, "1", "1", cleaning=settings)])
        for block, settings in (
            (grid, Cleaning()),
            (grid, Cleaning(sunlight=True)),
            (grid[2:7, 3:8], Cleaning(sunlight=True)),
        )
    )
    assert np.nanmean(np.abs(corrected["vy"] - plain["vy"])) > 0
    assert np.isfinite(part["v"]).any()
    for name, values in part.items():
        np.testing.assert_array_equal(values, corrected[name][:, 2:7, 3:8], name)
