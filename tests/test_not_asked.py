"""Every reader of a velocity tells the cells that a run did not match from gaps, and makes up no value for them."""

import json
import logging
from types import SimpleNamespace

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
import shapely
import xarray as xr
from matplotlib.figure import Figure
from matplotlib.text import Text

import ogive as og
from ogive import elevation, flags, view
from ogive.core import provenance
from ogive.core._velocity import not_asked
from public_calls import CALLS, GATE, LEFT, LINE, SPEED, SUMMER, TOP, X, Y, content, make_inputs
from support import long
from support.series import invert_by_cell
from support.wording import read_numbers

EDGE = LEFT + 800
"""The run has matched the west of the ice, and the rock in the south. `X`, `GATE` and the stakes lie beyond."""
OWN, NEIGHBOUR = (
    shapely.box(left, TOP - 880, right, TOP - 320) for left, right in ((LEFT, EDGE), (EDGE - 80, X + 700))
)

KEEP_FLAG = {
    *("stable_ground", "add_registration_error", "sunlight", "parallax", "correct_parallax", "correct_sunlight"),
    *("patches", "outliers", "local_median", "agreement", "vector_median", "fill", "median", "correlation"),
    *("speed_limit", "write", "overview", "mosaic", "fuse", "regrid", "mean_map", "apply_mean_map", "invert"),
    *("screen", "flag_beyond_front", "to_netcdf", "change", "thickness_from_velocity", "mass_balance"),
    *("strain_rates", "crevassing", "classify_motion"),
}
"""Their maps mark the cells, and have no value in them."""
NAME_THE_CAUSE = {
    *("mean", "table", "change_table", "lay_gates", "discharge", "discharge_table", "sum_gates", "mean_balance"),
    *("why", "stakes", "stake_table", "map_scores", "compare", "across_flow", "images_hold_out", "series_halves"),
    *("metrics", "flowline", "along", "to_geotiff", "to_geopackage", "to_points", "to_itslive", "to_ticoi"),
    *("speed_map", "layer_map", "flag_map", "difference_map", "comparison_map", "speed_profile", "hovmoller"),
    *("plot_series", "stakes_series", "balance_map", "ice_profile", "strain_map", "crevassing_map", "ice_cover_map"),
    *("track_rift", "front_positions", "check_outlines", "map_ice"),
}
"""Their result, its file, their log or their error names `all_cells`."""
LEAVE_EMPTY = {"coherence", "gaps", "residuals"}
"""Their maps have no flag, and no value in these cells."""
UNAFFECTED = {
    # They take a grid, dates or a record from a velocity, but no value.
    *("open_stack", "outlines", "ice", "stable", "slope", "image_pixel", "correction", "open_dems", "read_thickness"),
    "pair_network",
    # They sum up the vectors that there are.
    *("find_stable_ground", "read_pace", "static_ground", "ground_hold_out", "pairs_hold_out", "closure"),
    # It matches the cells of its own grid, with or without a prior.
    "track",
    # They draw what `discharge` has noted, or frames like those of `speed_map`.
    *("plot_discharge", "speed_animation"),
}
WITHOUT_VELOCITY = {
    *("make_pairs", "cross_orbit_pairs", "ladder_pairs", "without_melt", "try_tile", "map_windows", "append"),
    *("sample_heights", "coregister", "shift_table", "trend", "check_trend", "mean_change", "thickness_from_bed"),
    *("dhdt_map", "thickness_map", "plot_shifts", "tile_map", "fractures", "find_fronts", "draw_outlines"),
    *("fracture_map", "front_map", "plot_fronts", "plot_rift"),
}
COSTLY = {
    *("write", "images_hold_out", "track_rift", "to_netcdf", "to_ticoi", "crevassing_map", "ice_cover_map"),
    *("classify_motion", "compare"),
}


def is_other(data):
    return (data["y"] > TOP - 1120) & (data["x"] > EDGE)


def leave_out(velocity):
    """The pairs as a run of one glacier has them."""
    out = velocity.assign_attrs(provenance=json.dumps(provenance.read(velocity) | {"where": "0"}))
    for name, layer in velocity.items():
        if "x" in layer.dims:
            empty = flags.NOT_ASKED if name == "flag" else np.nan if layer.dtype.kind == "f" else 0
            out[name] = layer.copy(data=layer.where(~is_other(layer), empty).astype(layer.dtype).data)
    return out


@pytest.fixture(scope="module")
def whole():
    made = make_inputs()
    made.series = invert_by_cell(made.velocity, every="15D")  # a map would depend on the cells that are left out
    made.mosaic = og.mosaic(made.velocity, "mean")
    return made


@pytest.fixture(scope="module")
def inputs(whole):
    made = SimpleNamespace(**vars(whole))
    made.raw, made.velocity = leave_out(whole.raw), leave_out(whole.velocity)
    made.series, made.months = (invert_by_cell(made.velocity, every=every) for every in ("15D", "45D"))
    made.mosaic, made.prior = og.mosaic(made.velocity, "mean"), og.regrid(made.velocity, made.velocity)
    made.flux = elevation.discharge(made.series, made.thickness, GATE)
    made.balance = elevation.mass_balance(made.series, made.thickness, made.rates).compute()
    return made


def read_words(result):
    """All the text of a result."""
    if isinstance(result, Figure):
        return " ".join(text.get_text() for text in result.findobj(Text))
    if isinstance(result, xr.Dataset):
        return f"{result.attrs} {result['note'].values if 'note' in result.coords else ''}"
    if isinstance(result, pd.DataFrame):
        return result.to_csv()
    return str(result)


def read_files(folder):
    files = (path for path in folder.rglob("*") if path.is_file())
    return " ".join(path.read_bytes().decode("latin-1") for path in files)


def assert_empty(maps, names):
    """No value in the cells that lie well within those that were left out; some in the others."""
    is_deep = (maps["y"] > TOP - 1040) & (maps["x"] > EDGE + 80)
    names = [name for name in names if name in maps]
    assert names
    for name in names:
        values = maps[name].where(maps[name] > 0) if name == "thickness" else maps[name]  # that of rock is 0
        assert values.where(is_deep).count() == 0
        assert values.count() > 0
    return is_deep


@pytest.mark.slow
@pytest.mark.parametrize("name", [*sorted((KEEP_FLAG | NAME_THE_CAUSE | LEAVE_EMPTY) - COSTLY), *long(*sorted(COSTLY))])
def test_cells_that_were_not_asked_for_are_no_gaps(inputs, tmp_path, caplog, name):
    if name in NAME_THE_CAUSE:
        try:
            words = read_words(CALLS[name](inputs, tmp_path))
        except og.OgiveError as error:
            words = str(error)
        said = f"{words} {caplog.text} {read_files(tmp_path)}"
        assert "all_cells" in said or not_asked.LABEL in said  # a legend names the cause, but no setting
        return
    maps = content(CALLS[name](inputs, tmp_path))
    if name in LEAVE_EMPTY:
        maps = maps.to_dataset() if isinstance(maps, xr.DataArray) else maps
        assert_empty(maps, [n for n, layer in maps.items() if "x" in layer.dims and layer.dtype.kind == "f"])
        return
    is_deep = assert_empty(maps, ["vx", "v", "dv", "e1", "stress", "thickness", "balance"])
    is_marked = xr.DataArray(not_asked.find_cells(maps))
    assert is_marked.where(is_deep, True).all()
    assert not is_marked.where(maps["x"] < EDGE - 80, False).any()


def test_every_public_function_is_listed():
    """`test_xarray_steps` makes sure that `CALLS` holds every documented function of a dataset."""
    groups = (KEEP_FLAG, NAME_THE_CAUSE, LEAVE_EMPTY, UNAFFECTED, WITHOUT_VELOCITY)
    assert sorted(name for group in groups for name in group) == sorted(CALLS)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["velocity", "series", "mosaic"])
def test_a_neighbour_gets_no_mean_from_its_rim_and_the_glacier_keeps_its_own(whole, inputs, caplog, kind):
    data = getattr(inputs, kind)
    rows = og.areas.table(data, {"own": OWN, "neighbour": NEIGHBOUR}, min_cover=0)
    own, other = (rows[rows["name"] == name] for name in ("own", "neighbour"))
    assert other["v"].isna().all()
    (note,) = set(other["note"])
    assert read_numbers(note) == [93]
    assert "all_cells" in note
    expected = og.areas.table(getattr(whole, kind), {"own": OWN}, min_cover=0)
    assert own["v"].notna().any()
    pd.testing.assert_frame_equal(own, expected, check_exact=True)
    og.areas.change_table(inputs.series, NEIGHBOUR, before=SUMMER[0], after=SUMMER[1], min_cover=0)
    assert "all_cells" in caplog.text
    assert "min_cover" not in caplog.text


@pytest.mark.slow
def test_a_neighbour_gets_no_flux_and_no_balance(inputs):
    gate = [(EDGE - 80, TOP - 900), (X + 500, TOP - 300)]
    assert elevation.discharge(inputs.series, inputs.thickness, gate, min_cover=0)["discharge"].count() == 0
    outline = gpd.GeoSeries([NEIGHBOUR], crs=32632)
    assert elevation.mean_balance(inputs.balance, outline, min_cover=0)["balance"].isna().all()


@pytest.mark.slow
def test_no_map_is_filled_there(inputs):
    velocity = inputs.velocity.chunk(x=14)
    beyond = og.grid.geobox_of(velocity).pad(2)
    coarse, wide = og.fuse([velocity], like=inputs.coarse), og.fuse([velocity], like=beyond)
    maps = [og.mosaic(velocity, "median"), og.regrid(velocity, inputs.coarse), og.mosaic(coarse), og.mosaic(wide)]
    for one in maps:
        assert_empty(og.filters.fill(one.compute(), max_distance=800), ["vx"])


@pytest.mark.slow
def test_another_source_measures_them_and_one_that_lies_elsewhere_does_not(whole, inputs):
    both = og.fuse([inputs.velocity, whole.velocity], names=["one", "all"])
    assert not not_asked.read_cells(og.mosaic(both)).any()
    west = og.fuse([inputs.velocity, whole.velocity.isel(x=slice(5))], names=["one", "west"])
    assert og.mean_map(west)["vx"].where(is_other(west)).count() == 0


@pytest.mark.slow
def test_lazy_products_stay_lazy_and_can_be_stored(inputs, tmp_path):
    series = inputs.series.chunk(x=10)
    change, strain = og.areas.change(series, *SUMMER), og.structure.strain_rates(series)
    for maps in (change, strain, og.structure.classify_motion(series)):
        assert maps["not_asked"].chunks
    stored = og.open_store(og.write(strain, tmp_path / "strain.zarr", progress=False))
    np.testing.assert_array_equal(stored["not_asked"], is_other(stored))
    with rasterio.open(og.export.to_geotiff(stored, tmp_path / "strain.tif")) as file:
        assert "all_cells" in file.tags()["not_asked"]


@pytest.mark.slow
def test_shares_of_valid_cells_count_only_those_that_were_matched(whole, inputs):
    table, expected = (og.validate.static_ground(data.velocity, whole.stable) for data in (inputs, whole))
    assert (table["count"] < expected["count"]).all()
    assert (table["valid"] > expected["valid"] - 0.1).all()


@pytest.mark.slow
def test_a_flow_line_says_where_the_run_ends(inputs, caplog):
    line = og.flowline(inputs.mosaic, *LINE[0])
    assert line["x"].iloc[-1] == pytest.approx(EDGE, abs=100)
    assert [record.levelno for record in caplog.records] == [logging.WARNING]
    assert "ends downstream" in caplog.text
    caplog.clear()
    og.flowline(inputs.mosaic, *LINE[0], downstream=100)
    assert not caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("has_errors", [False, True])
def test_squares_of_rock_do_not_cut_a_flow_line_short(inputs, caplog, has_errors):
    grid = og.grid.geobox_of(inputs.mosaic).pad(30)
    rows, columns = np.indices(grid.shape)
    along, across = rows + columns, abs(rows - columns)
    is_ice = across < 7
    speed = is_ice * np.interp(along, [0, along.max()], [SPEED[0], 10]) * np.cos(across / 5)
    is_asked = (across < 9) | ((rows % 24 < 8) & (columns % 24 < 8))
    noise = np.random.default_rng(0).normal(0, 0.5, (2, *grid.shape))
    layers = {"vx": speed + noise[0], "vy": noise[1] - speed}
    layers |= dict.fromkeys(["vx_error", "vy_error", "stuck_count"] * has_errors, 0.5)
    maps = {name: (("y", "x"), np.where(is_asked, values, np.nan)) for name, values in layers.items()}
    maps["flag"] = (("y", "x"), np.uint16(flags.NOT_ASKED) * ~is_asked)
    mean = xr.Dataset(maps, og.grid.georeference(grid))
    line = og.flowline(mean, float(mean["x"][10]), float(mean["y"][10]))
    assert line["v"].iloc[-1] < 25
    assert "noise" not in caplog.text


@pytest.mark.slow
def test_a_figure_of_places_warns_of_each_that_was_left_out(inputs, caplog):
    view.plot_series(inputs.series, {"own": OWN, "neighbour": NEIGHBOUR, "stake": (X, Y)})
    assert [text.split()[1] for text in caplog.messages if "all_cells" in text] == ["stake", "neighbour"]
