"""A range from outlines and years alone: the numbers are right, across tiles, zones, orbits and sensors.

The defaults were developed on `RangeSpec()`, which `benchmarks/regions/region.py` scores. This is another range.
"""

import json

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely
import xarray as xr

import ogive as og
from ogive import flags
from ogive.core._storage import storage_of
from ogive.errors import ParameterError
from ogive.products.regional._block import compute_block
from ogive.products.regional._matches import open_matches
from ogive.products.regional._vectors import UnitState
from ogive.products.regional.layout import VARIABLES, Quality
from ogive.products.regional.outlines import Outlines
from ogive.run.region._units import load_unit
from ogive.testing.ranges import RangeSpec, make_range
from support.runs import blank_pictures
from support.synthetic import range_scores as scores

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def mapped(tmp_path_factory):
    folder = tmp_path_factory.mktemp("range")
    truth = make_range(folder / "range", RangeSpec.small())
    run_file = folder / "run.yaml"
    run_file.write_text(
        "output: out\nsearch: {source: range/items.json}\nregion: {outlines: range/outlines.gpkg, years: 2021-2022}\n"
    )
    with blank_pictures():
        result = og.run.run(og.run.load(run_file), progress=False)
    return truth, result, result.open_mosaic().compute()


def owners_of(result, mosaic):
    return result.find_owners(mosaic["x"].values, mosaic["y"].values[:, None], mosaic.odc.crs)


@pytest.mark.guard
def test_the_range_spans_two_zones_two_orbits_and_two_sensors(mapped):
    _, result, _ = mapped
    tiles = result.units[result.units["sensor"] == "sentinel-2"]
    assert sorted(tiles["crs"]) == ["EPSG:32718", "EPSG:32719"]
    assert (tiles["cross_orbit_pairs"] >= 10).all()
    assert result.units["status"].tolist() == ["done"] * 3
    assert result.failed == {}


def test_every_glacier_is_right_in_every_year(mapped):
    truth, result, _ = mapped
    table = scores.score_glaciers(truth, result.glaciers)
    assert len(table) == 12
    assert table["is_right"].all(), table
    assert ((table["v_median"] - table["true"]).abs() <= 2 * table["v_error"]).all()
    # Where only summer pairs match, the error of a year allows for its other seasons.
    # Where long pairs match slow ice, it allows 15 % for their blend with the relief.
    limit = np.where(result.glaciers["seasonal"] > 0.5, 0.2, np.where(table["true"] < 25, 0.16, 0.1))
    assert (table["v_error"] < limit * table["true"]).all(), table


def test_cells_are_right_at_all_speeds_and_their_errors_hold(mapped):
    truth, _, mosaic = mapped
    cells = scores.compare_cells(truth, mosaic)
    classes = scores.score_classes(cells)
    assert len(classes) == 6
    assert (classes["valid"] >= 0.95).all(), classes
    assert (classes["wrong"] <= 0.01).all(), classes
    assert 0.9 <= scores.score_cells(cells)["coverage"] < 1


def test_margins_do_not_pose_as_stagnant_ice(mapped):
    truth, _, mosaic = mapped
    cells = scores.compare_cells(truth, mosaic, margin=0.0)
    margins = cells[(cells["quality"] & Quality.MARGIN > 0) & (cells["speed"] > 200)]
    score = scores.score_cells(margins)
    assert score["cells"] > 200
    assert score["valid"] > 0.8
    assert score["coverage"] >= 0.95


def test_there_is_no_seam_and_vectors_are_turned(mapped):
    truth, result, mosaic = mapped
    cells, owners = scores.compare_cells(truth, mosaic), owners_of(result, mosaic)
    tiles = result.units.loc[result.units["sensor"] == "sentinel-2", "unit"]
    steps = scores.score_borders(cells, owners[tiles.iloc[0]]).loc["across"]
    assert steps["steps"] >= 10
    assert steps["rms_per_error"] <= 1
    for tile in tiles:  # the grids of the two zones differ by 4.2 degrees
        assert abs(scores.score_cells(cells[owners[tile][cells["row"], cells["column"]]])["turn"]) < 0.7


def test_overlapping_tiles_count_a_pair_of_acquisitions_once(mapped):
    _, result, mosaic = mapped
    measured = set()
    for name in result.units["unit"]:
        pairs = og.open_store(f"{result.output}/units/{name}/matches.zarr")
        first, last = (pairs[f"acquisition_date_img{k}"].to_index().floor("D") for k in (1, 2))
        measured |= {
            pair for pair in zip(first, last, pairs["mission_img1"].values, strict=True) if pair[0].year <= 2021
        }
    footprints = gpd.GeoSeries(result.units.geometry[result.units["sensor"] == "sentinel-2"]).to_crs(mosaic.odc.crs)
    overlap = shapely.contains_xy(shapely.intersection_all(footprints), mosaic["x"].values, mosaic["y"].values[:, None])
    counts = mosaic["count"].values[0]
    assert 0.8 * len(measured) < counts[overlap].max() <= len(measured)


def test_a_season_is_marked_with_its_months(mapped):
    _, result, mosaic = mapped
    fastest, slowest = (result.glaciers.query("year == 2021").sort_values("v_median").iloc[k] for k in (-1, 0))
    assert (fastest["seasonal"], fastest["months"]) == (1.0, "Jan-Mar")
    assert (slowest["seasonal"], slowest["months"]) == (pytest.approx(0.0, abs=0.05), "Jan-Dec")
    is_seasonal = mosaic["quality"].values & Quality.SEASONAL > 0
    assert np.isfinite(mosaic["v"].values[is_seasonal]).all()
    assert not (mosaic["months"].values[is_seasonal] & 0b011111110000).any()  # May to November


def test_ground_far_from_the_ice_has_no_value(mapped):
    truth, _, mosaic = mapped
    ice = truth.glaciers.to_crs(mosaic.odc.crs).union_all()
    is_far = ~shapely.contains_xy(ice.buffer(210), mosaic["x"].values, mosaic["y"].values[:, None])
    assert is_far.mean() > 0.3
    assert (mosaic["flag"].values[:, is_far] == flags.NOT_COMPUTED).all()
    np.testing.assert_array_equal(np.isfinite(mosaic["v"]), np.isin(mosaic["flag"], [0, flags.INTERPOLATED]))


def test_a_block_does_not_depend_on_its_extent_or_its_strips(mapped):
    truth, result, mosaic = mapped
    output = storage_of(result.output)
    units = [UnitState(load_unit(output, name).area, "this test", "this test") for name in result.units["unit"]]
    rows, columns = slice(7, 39), slice(21, 66)
    shapes = Outlines(truth.outlines).project(np.arange(6), str(mosaic.odc.crs))
    block = compute_block(result.output, mosaic.odc.geobox[rows, columns], (2021, 2022), shapes, units, 50_000)
    open_matches.cache_clear()
    assert np.isfinite(block["v"]).sum() > 1000
    for name in VARIABLES:
        np.testing.assert_array_equal(block[name], mosaic[name].values[:, rows, columns], name)


def test_the_products_open_with_plain_libraries(mapped):
    _, result, mosaic = mapped
    xr.testing.assert_equal(xr.open_zarr(result.files["mosaic"])["v"].compute(), mosaic["v"].compute())
    assert og.verify(result.files["mosaic"]).empty
    table, outlines = pd.read_csv(result.files["table"]), gpd.read_parquet(f"{result.output}/glaciers.parquet")
    assert list(table)[:8] == ["id", "year", "area_km2", "covered", "v_mean", "v_median", "v_p90", "v_error"]
    assert table["v_median"].tolist() == outlines["v_median"].tolist() == result.glaciers["v_median"].tolist()
    np.testing.assert_allclose(table["area_km2"], outlines.to_crs(32718).area / 1e6, rtol=0.005)
    assert len(og.catalog(region_output=result.output)["region"].read()) == 2
    assert json.loads(result.to_json())["report"] == f"{result.output}/report.html"
    assert "data:image/png" in result._repr_html_()
    assert [line.partition(":")[0] for line in str(result).splitlines()[:3]] == ["Place", "Period", "Speed"]
    assert result.glaciers.query("year == year.max()").nlargest(1, "v_median")["id"].item() in result.summary["Speed"]


def test_a_unit_opens_for_a_time_series(mapped):
    truth, result, _ = mapped
    pairs = result.open_unit("232091")
    assert og.provenance.correction(pairs).state == "all"
    glacier = truth.glaciers.to_crs(pairs.odc.crs).iloc[truth.truth()["v_median"].argmin()].geometry.centroid
    cell = pairs.sel(x=[glacier.x], y=[glacier.y], method="nearest")
    true = np.hypot(*truth.velocity(cell["x"].values, cell["y"].values, str(pairs.odc.crs))).item()
    assert og.mosaic(cell, "weighted")["v"].compute().item() == pytest.approx(true, abs=1.5)
    with pytest.raises(ParameterError, match="one of 18GYS"):
        result.open_unit("32TLR")


@pytest.mark.long
def test_units_without_rock_take_their_shift_from_a_neighbour_or_the_ice(tmp_path):
    truth = make_range(tmp_path / "sheet", RangeSpec.ice_sheet(years=(2021,)))
    result = og.measure_region(truth.glaciers, 2021, source=truth.items, output=tmp_path / "out", progress=False)
    mosaic, sources, errors = result.open_mosaic().compute(), [], []
    cells, owners = scores.compare_cells(truth, mosaic), owners_of(result, mosaic)
    for name in result.units["unit"]:
        sources.append(set(result.open_unit(name)["stable_shift_flag"].values.tolist()))
        own = cells[owners[name][cells["row"], cells["column"]] & cells["vx"].notna()]
        score = scores.score_cells(own)
        assert score["cells"] > 500
        assert score["coverage"] >= 0.9, name
        assert (own["quality"] & Quality.NO_STABLE_GROUND > 0).all() == (sources[-1] != {1})
        errors.append(score["width"])
    assert sources == [{1}, {3}, {2}]
    assert min(errors[1:]) > errors[0]
    assert "6 on the ice" in result.notes["Registration"]
