"""Thickness, discharge and mass balance against exact truth and real data, and with bad input."""

import dask
import geopandas as gpd
import numpy as np
import pytest
import rioxarray  # noqa: F401, .rio of arrays
import shapely
import xarray as xr
from affine import Affine
from benchmarks.thickness import ice_flux
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import elevation
from ogive.core import grid
from ogive.core.ground import stretch_at
from ogive.elevation._flux.continuity import _fill_gaps
from ogive.elevation._flux.smoothing import Smoother
from ogive.errors import GridError, MaskError, ParameterError
from ogive.testing.mass import GlacierMass
from ogive.testing.velocity_cubes import velocity_cube

X0, Y0 = 500_000.0, 5_004_000.0
BOX = GeoBox((40, 60), Affine(100, 0, X0, 0, -100, Y0), "EPSG:32632")
ACROSS = np.broadcast_to(((np.arange(40) - 19.5) / 15)[:, None], (40, 60))
"""From -1 to 1 over a straight glacier of 3 km width, which flows east."""
ICE = abs(ACROSS) < 1
SPEED, DEPTH = 200 * (1 - ACROSS**4) * ICE, 300 * (1 - ACROSS**2) * ICE
GATE = [(X0 + 3000, Y0 - 3900), (X0 + 3000, Y0 - 100)]
GT = 917e-12 * 100 * (SPEED * DEPTH)[:, 0].sum()
PACE = np.array([0.8, 1.2, 1.1, 0.9])
EXACT = {"depth_factor": 1.0, "depth_factor_error": 0.0}
BEDMACHINE = "truth/helheim_mass_conservation/subdomain_bed.nc"


def make_map(values, units="m", box=BOX, **attrs):
    values = np.array(np.broadcast_to(values, box.shape.yx), np.float32)
    return xr.DataArray(values, grid.georeference(box), ("y", "x"), attrs={"units": units, **attrs})


def make_flow(vx=SPEED, vy=0.0, error=2.0, box=BOX):
    return xr.Dataset({name: make_map(v, "m/yr", box) for name, v in {"vx": vx, "vy": vy, "v_error": error}.items()})


def make_series():
    edges = np.array(["2021-01-01", "2021-04-02T06", "2021-07-02T12", "2021-10-01T18", "2022-01-01"], "M8[ns]")
    series = xr.concat([make_flow(SPEED * pace) for pace in PACE], "time")
    bounds = np.stack([edges[:-1], edges[1:]], 1)
    return series.assign_coords(time=edges[:-1] + np.diff(edges) / 2, time_bnds=(("time", "bnds"), bounds))


def make_rates(values=-2.0, units="m/yr", start="2011-01-01", end="2023-01-01", box=BOX, error=0.1):
    maps = {"dhdt": make_map(values, units, box), "dhdt_error": make_map(error, units, box)}
    return xr.Dataset(maps, attrs={"time_coverage_start": start, "time_coverage_end": end})


def make_thickness(values=DEPTH, box=BOX, **options):
    """In memory, because a lazy map would be computed again by each step."""
    return elevation.read_thickness(make_map(values, box=box), **{"error": "10%", **options}).compute()


def meanings(flag):
    bits = np.bitwise_or.reduce(flag.values, axis=None)
    return {name for bit, name in zip(flag.flag_masks, flag.flag_meanings.split(), strict=True) if bits & bit}


# Thickness ------------------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_a_raster_in_feet_is_converted_and_put_on_another_grid(tmp_path):
    ramp = 100.0 + 3 * np.arange(60)
    make_map(ramp / 0.3048, "ft").rio.write_crs(32632).rio.to_raster(tmp_path / "h.tif")
    coarse = elevation.read_thickness(tmp_path / "h.tif", error=15, grid=grid.coarsen(BOX, 4), units="ft")
    assert coarse["thickness"].chunks
    np.testing.assert_allclose(coarse["thickness"][3], ramp.reshape(-1, 4).mean(1), rtol=1e-5)
    assert (coarse["thickness_error"] == 15).all()
    assert not coarse["flag"].any()


@pytest.mark.slow
def test_a_missing_or_zero_error_becomes_a_stated_cautious_one(caplog):
    for error in (None, make_map(0.0)):
        thickness = make_thickness(error=error)
        np.testing.assert_allclose(thickness["thickness_error"].values[ICE], np.maximum(DEPTH[ICE] / 2, 10), rtol=1e-6)
        assert meanings(thickness["flag"]) == {"error_assumed"}
    assert "50% of the thickness" in caplog.text
    assert meanings(elevation.discharge(make_flow(), thickness, GATE)["flag"]) == {"thickness_error_assumed"}
    assert not elevation.read_thickness(thickness, error=5)["flag"].any()


@pytest.mark.parametrize(
    ("source", "options", "message"),
    [
        (make_map(DEPTH), {"error": 0}, "above 0"),
        (make_map(DEPTH, "m/yr"), {}, "must be a length"),
        (make_map(DEPTH), {"units": "ft"}, "must be that of thickness"),
        (make_map(DEPTH).drop_vars("mapping"), {}, "no coordinate system"),
        (make_map(DEPTH).to_dataset(name="elevation"), {}, "needs a variable 'thickness'"),
        (make_map(DEPTH), {"grid": BOX.translate_pix(500, 0)}, "must overlap"),
        ("nowhere.tif", {}, "existing file"),
    ],
)
def test_a_bad_thickness_is_refused(source, options, message):
    with pytest.raises(og.OgiveError, match=message):
        elevation.read_thickness(source, **options)


def test_an_undeclared_void_is_no_thickness():
    thickness = make_thickness(np.where(ICE, DEPTH, -9999))
    assert np.array_equal(np.isnan(thickness["thickness"]), ~ICE)
    assert meanings(thickness["flag"]) == {"implausible"}


@pytest.mark.parametrize(("below", "above"), [("EGM96", "ellipsoid"), ("unknown", "ellipsoid"), ("LN02", "EGM2008")])
def test_datums_are_not_mixed(below, above):
    with pytest.raises(ParameterError, match="same vertical datum"):
        elevation.thickness_from_bed(make_map(900, vertical_datum=below), make_map(1000, vertical_datum=above))


@pytest.mark.slow
def test_floating_ice_is_not_surface_minus_bed():
    bed, surface = make_map(np.where(ICE, -900, -200)), make_map(50.0)
    shelf = elevation.thickness_from_bed(bed, surface, error=5, bed_datum="EGM2008", surface_datum="EGM2008").compute()
    np.testing.assert_allclose(shelf["thickness"], np.where(ICE, 50 * 1027 / 110, 250), rtol=1e-5)
    np.testing.assert_allclose(shelf["thickness_error"], np.where(ICE, 93.4, 5), rtol=1e-3)
    assert meanings(shelf["flag"]) == {"floating"}
    unsure = elevation.thickness_from_bed(bed, surface, error=5, bed_datum="ellipsoid", surface_datum="ellipsoid")
    assert unsure["thickness"].isnull().all()
    assert meanings(unsure["flag"]) == {"may_float"}


@pytest.mark.slow
def test_bedmachine_is_read_and_converted_with_its_geoid(data):
    with xr.open_dataset(data / BEDMACHINE) as file:
        raw = file.load()
    read = elevation.read_thickness(data / BEDMACHINE).compute()
    ice = raw["mask"].values == 2
    assert np.array_equal(read["thickness"].values[ice], raw["thickness"].values[ice])
    assert np.array_equal(read["thickness_error"].values[ice], raw["errbed"].values[ice])
    surface = (read["surface"] + read["geoid"]).drop_attrs(deep=False)
    made = elevation.thickness_from_bed(data / BEDMACHINE, surface, surface_datum="ellipsoid").compute()
    is_grounded = ice & (made["flag"].values == 0)
    assert is_grounded.sum() > 0.9 * ice.sum()
    assert raw["geoid"].min() > 40
    np.testing.assert_allclose(made["thickness"].values[is_grounded], raw["thickness"].values[is_grounded], atol=1)
    assert not made["thickness"].values[raw["mask"].values == 0].any()
    with pytest.raises(ParameterError, match="surface_datum="):
        elevation.thickness_from_bed(data / BEDMACHINE, surface)


@pytest.mark.slow
def test_the_grid_mapping_of_a_velocity_may_have_any_name():
    flow = make_flow().drop_vars("mapping").rio.write_crs(32632, grid_mapping_name="UTM_Projection")
    assert set(flow.coords) == {"y", "x", "UTM_Projection"}
    flux = elevation.discharge(flow, make_thickness(), GATE, **EXACT)
    assert flux["discharge"].item() == pytest.approx(GT, rel=0.01)


@pytest.mark.slow
def test_the_shallow_ice_formula_inverts_a_slab_and_flags_where_it_fails():
    speed = 2.4e-24 / 2 * (917 * 9.81 * np.sin(np.arctan(0.08))) ** 3 * 250.0**4 * 86400 * 365

    def invert(speed, slope):
        surface = make_map(3000 - slope * 100 * np.arange(60) + 500 * ~ICE)
        return elevation.thickness_from_velocity(make_flow(speed, error=0.1), surface, ice=ICE, deformation=1).compute()

    slab = invert(speed, 0.08)
    np.testing.assert_allclose(slab["thickness"], 250 * ICE, rtol=1e-3)
    np.testing.assert_allclose(slab["thickness_error"], 0.35 * 250 * ICE, rtol=1e-2)
    for reason, result in {"sliding": invert(2000, 0.08), "too_flat": invert(speed, 0.005)}.items():
        assert meanings(result["flag"]) == {reason}
        assert np.isnan(result["thickness"].values[ICE]).all()
    with pytest.raises(MaskError, match="ice="):
        elevation.thickness_from_velocity(make_flow(), make_map(1000))


@pytest.mark.slow
@pytest.mark.real
def test_aletsch_against_radar():
    scores = ice_flux.score_aletsch()
    assert scores["rmse"] <= 85
    assert abs(scores["bias"]) < 20
    assert 0.9 < scores["coverage"] < 0.99
    assert scores["valid"] > 0.99


# Discharge ------------------------------------------------------------------------------------------------------------


@pytest.mark.slow
def test_discharge_does_not_depend_on_how_the_gate_is_drawn():
    bent = [(X0 + 1000, Y0 - 3900), (X0 + 3333, Y0 - 2100), (X0 + 2000, Y0 - 100)]
    degrees = gpd.GeoSeries([shapely.LineString(GATE)], crs=32632).to_crs(4326)
    gates = {"up": GATE, "down": GATE[::-1], "bent": bent, "degrees": degrees}
    flux = elevation.discharge(make_series(), make_thickness(), gates, **EXACT)
    np.testing.assert_allclose(flux["discharge"], np.tile(GT * PACE, (4, 1)), rtol=5e-3)
    np.testing.assert_allclose(flux["discharge_thickness_error"][:2], 0.1 * flux["discharge"][:2], rtol=1e-5)
    assert not flux["flag"].any()
    total = np.hypot(flux["discharge_shared_error"], flux["discharge_date_error"])
    np.testing.assert_allclose(flux["discharge_error"], total)


@pytest.mark.slow
@pytest.mark.parametrize(("pace", "factor", "error"), [(1, 0.9, 0.058), (30, 0.995, 0.01)])
def test_the_default_factor_follows_the_speed_and_is_written_down(pace, factor, error):
    flux = elevation.discharge(make_flow(SPEED * pace), make_thickness(), GATE).squeeze()
    assert (flux["depth_factor"], flux["depth_factor_error"]) == pytest.approx((factor, error), abs=0.002)
    assert flux["discharge"] == pytest.approx(GT * pace * factor, rel=5e-3)
    assert flux["discharge_factor_error"] == pytest.approx(GT * pace * error, rel=0.1)


@pytest.mark.slow
@pytest.mark.parametrize(("lengths", "power"), [("ground", 1), ("map", 2)])
def test_widths_are_those_on_the_ground(lengths, power):
    box = GeoBox((40, 60), Affine(100, 0, 0, 0, -100, -600_000), "EPSG:3413")
    flow = make_flow(box=box).assign_attrs(lengths=lengths)
    flux = elevation.discharge(flow, make_thickness(box=box), [(3000, -603_900), (3000, -600_100)], **EXACT)
    assert flux["discharge"].item() == pytest.approx(GT * 1.0287**power, rel=3e-3)


@pytest.mark.slow
def test_a_mean_over_time_keeps_the_shared_error_and_lowers_the_other():
    each, year = (elevation.discharge(make_series(), make_thickness(), GATE, every=every) for every in (None, "year"))
    assert year["discharge"].item() == pytest.approx(each["discharge"].mean().item(), rel=1e-4)
    assert year["discharge_shared_error"].item() == pytest.approx(each["discharge_shared_error"].mean().item(), 1e-4)
    assert 0 < year["discharge_date_error"].item() < 0.7 * each["discharge_date_error"].mean()
    assert elevation.discharge_table(year)["end"].astype(str).tolist() == ["2022-01-01"]


@pytest.mark.slow
def test_a_cloud_is_reported_and_never_gives_a_low_number():
    series = make_series()
    series["vx"][1, 17:23], series["vx"][2, 8:30] = np.nan, np.nan
    flux = elevation.discharge(series, make_thickness(), GATE, **EXACT).squeeze()
    np.testing.assert_allclose(flux["discharge"], GT * PACE * [1, 1, np.nan, 1], rtol=0.01)
    assert 0.6 < flux["cover"][1] < 0.72
    assert flux["discharge_date_error"][1] > flux["discharge_date_error"][0]
    notes = elevation.discharge_table(flux)["note"]
    assert (notes[0], notes[1]) == ("", "gaps in the velocity are filled")
    assert "too little" in notes[2]


def blank(values, rows, fill=np.nan):
    values = values.copy()
    values[rows] = fill
    return values


@pytest.mark.slow
@pytest.mark.parametrize(
    ("speed", "depth", "gate", "reason"),
    [
        (SPEED, blank(DEPTH, np.s_[15:25], 0), GATE, "no_thickness"),
        (SPEED, blank(DEPTH, np.s_[25:]), GATE, "no_thickness"),
        (SPEED, 0.0, GATE, "no_thickness"),
        (SPEED, DEPTH, [(X0 + 500, Y0 - 2000), (X0 + 5500, Y0 - 2300)], "along_flow"),
        (blank(SPEED, np.s_[10:30]), DEPTH, GATE, "too_few_velocities"),
        (np.nan, DEPTH, GATE, "too_few_velocities"),
        (200.0, 300.0, [(X0 + 3000, Y0 - 9000), (X0 + 3000, Y0 + 500)], "off_grid"),
    ],
)
def test_a_gate_that_cannot_be_measured_has_no_number(speed, depth, gate, reason, caplog):
    flux = elevation.discharge(make_flow(speed), make_thickness(depth), gate)
    assert np.isnan(flux["discharge"]).all()
    assert reason in meanings(flux["flag"])
    assert flux["note"].item().split(";")[0] in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize(
    ("speed", "depth", "gate", "warning", "share"),
    [
        (SPEED, DEPTH, [GATE[0], (X0 + 3000, Y0 - 2000)], "ends_in_fast_ice", 0.5),
        (blank(SPEED, np.s_[19:22]), DEPTH, GATE, "gaps_filled", 1),
        (SPEED, blank(DEPTH, np.s_[19:21]), GATE, "thickness_gaps", 1),
        (0.0, DEPTH, GATE, "no_clear_flow", 0),
    ],
)
def test_a_doubtful_gate_has_a_number_and_a_warning(speed, depth, gate, warning, share):
    flux = elevation.discharge(make_flow(speed), make_thickness(depth), gate, **EXACT)
    assert flux["discharge"].item() == pytest.approx(share * GT, rel=0.01)
    assert flux["discharge_error"].item() > 0
    assert meanings(flux["flag"]) == {warning}


@pytest.mark.slow
@pytest.mark.parametrize(("flanks", "half_width"), [(0.0, 0.2), (50.0 * ICE, 0.1), (SPEED / 3, 0.3)])
def test_a_gap_that_hides_the_fast_core_gives_no_confident_low_number(flanks, half_width):
    speed = flanks + 300 * np.exp(-((ACROSS / 0.15) ** 2))
    flux = elevation.discharge(make_flow(blank(speed, abs(ACROSS) < half_width)), make_thickness(), GATE, **EXACT)
    assert not abs(flux["discharge"] - 917e-10 * (speed * DEPTH)[:, 0].sum()) > 1.96 * flux["discharge_error"]


@pytest.mark.slow
def test_filled_cells_are_not_measured_in_discharge_or_balance():
    holed = make_flow(blank(SPEED, np.s_[6:35:3]))
    filled, thickness = og.filters.fill(holed, max_distance=300), make_thickness()
    assert filled["vx"].notnull().all()
    flux = elevation.discharge(filled, thickness, GATE)
    xr.testing.assert_equal(flux, elevation.discharge(holed, thickness, GATE))
    assert flux["cover"].item() == pytest.approx(2 / 3, abs=0.01)
    balance = elevation.mass_balance(filled, thickness, make_rates()).compute()
    assert elevation.mean_balance(balance, OUTLINE)["cover"].item() == pytest.approx(2 / 3)
    (row,) = elevation.mean_balance(balance, OUTLINE, min_cover=0.8).itertuples()
    assert np.isnan(row.mass_balance)
    assert "min_cover=0.8" in row.note


@pytest.mark.slow
def test_uncorrected_pairs_are_flagged():
    raw = make_series().assign_attrs(provenance='{"kernel": {"name": "ncc"}}')
    assert meanings(elevation.discharge(raw, make_thickness(), GATE)["flag"]) == {"uncorrected"}


@pytest.mark.slow
def test_rock_may_have_neither_thickness_nor_velocity():
    flux = elevation.discharge(
        make_flow(np.where(ICE, SPEED, np.nan)), make_thickness(blank(DEPTH, ~ICE)), GATE, **EXACT
    )
    assert flux["discharge"].item() == pytest.approx(GT, rel=5e-3)
    assert not flux["flag"].any()


@pytest.mark.slow
@pytest.mark.parametrize("rates", [make_rates(), make_rates(-2 / 365.25, "m/day", error=0.1 / 365.25)])
def test_rates_change_the_thickness_with_time(rates):
    flux = elevation.discharge(make_series(), make_thickness(date="2012-01-01"), GATE, rates=rates, **EXACT).squeeze()
    years = 9 + np.arange(0.125, 1, 0.25)
    np.testing.assert_allclose(flux["discharge"], PACE * (GT - 2 * years * 917e-10 * SPEED[:, 0].sum()), rtol=5e-3)
    assert not flux["flag"].any()
    early = elevation.discharge(make_series(), make_thickness(date=2000), GATE, rates=rates)
    assert meanings(early["flag"]) == {"rate_extrapolated"}


@pytest.mark.slow
@pytest.mark.parametrize("function", ["discharge", "mass_balance"])
@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"velocity": make_series().drop_vars("v_error")}, "must state its errors"),
        ({"velocity": make_flow().assign(vx=make_map(SPEED, "pixel"))}, "must be a speed.*pixel"),
        ({"rates": make_rates(units="")}, "unit of speed"),
        ({"rates": make_rates().drop_vars("dhdt_error")}, "dhdt_error"),
        ({"rates": make_rates(end="2015-01-01")}, "overlap the velocities in time"),
        ({"thickness": make_map(DEPTH, box=BOX.translate_pix(500, 0))}, "must overlap"),
        ({"depth_factor": 90}, "from 0.5 to 1"),
    ],
)
def test_bad_input_is_refused(function, change, message):
    arguments = {"velocity": make_series(), "thickness": make_thickness(date=2020), "rates": make_rates()}
    with pytest.raises((ParameterError, GridError), match=message):
        getattr(elevation, function)(**arguments | change | ({"gates": GATE} if function == "discharge" else {}))


@pytest.mark.slow
def test_gates_must_be_lines_on_the_grid_and_rates_need_a_dated_thickness():
    with pytest.raises(MaskError, match="must be lines"):
        elevation.discharge(make_flow(), make_thickness(), (X0, Y0 - 900, X0 + 900, Y0))
    with pytest.raises(MaskError, match="on the grid"):
        elevation.discharge(make_flow(), make_thickness(), [(X0 - 900, Y0), (X0 - 900, Y0 - 4000)])
    with pytest.raises(ParameterError, match="date="):
        elevation.discharge(make_series(), make_thickness(), GATE, rates=make_rates())


@pytest.mark.slow
def test_only_the_chunks_under_a_gate_are_read():
    read = []

    def spy(block, block_id=None):
        read.append(block_id[2])
        return block

    series = make_series().chunk(time=1, y=10, x=20)
    series["vx"].data = series["vx"].data.map_blocks(spy, meta=series["vx"].data._meta)
    lazy = elevation.discharge(series, make_thickness(), GATE)
    assert read == [1] * 16
    xr.testing.assert_identical(lazy, elevation.discharge(make_series(), make_thickness(), GATE))


@pytest.mark.slow
def test_gates_are_summed_and_compared():
    middle = (X0 + 3000, Y0 - 2000)
    gates = {"south": [GATE[0], middle], "north": [middle, GATE[1]], "all": GATE}
    flux = elevation.discharge(make_series(), make_thickness(), gates)
    total, difference = (elevation.sum_gates(flux, ["south", "north"], subtract=s) for s in (None, "all"))
    for name in ("discharge", "discharge_shared_error"):
        np.testing.assert_allclose(total[name][0], flux[name][2], rtol=1e-4)
    np.testing.assert_allclose(difference[["discharge", "discharge_factor_error"]].to_array(), 0, atol=1e-4 * GT)
    np.testing.assert_allclose(difference["discharge_shared_error"], 2**0.5 * total["discharge_thickness_error"], 1e-4)
    with pytest.raises(ParameterError, match="must name gates"):
        elevation.sum_gates(flux, "east")


@pytest.mark.long
def test_pairs_and_their_mosaic_give_the_flux_of_their_mean_velocity(tmp_path):
    pairs, _ = velocity_cube("100")
    x, y, box = pairs["x"].values, pairs["y"].values, grid.geobox_of(pairs)
    gate, thickness = [(x[2], y[9]), (x[2], y[1])], make_thickness(100.0, box)
    for velocity, every in ((pairs, None), (pairs, "year"), (og.mosaic(pairs), None)):
        flux, mean = (
            elevation.discharge(velocity, thickness, gate, every=every, **EXACT),
            og.areas.mean(velocity, gate, every=every),
        )
        scale = 917e-12 * flux["section_area"].item()
        is_valid = np.isfinite(flux["discharge"].values)
        assert is_valid.mean() > 0.5
        np.testing.assert_allclose(flux["discharge"].values[is_valid], scale * mean["v_normal"].values[is_valid], 1e-3)
        assert len(elevation.discharge_table(flux)) == flux["discharge"].size
    rates = make_rates(box=box)
    assert np.isfinite(elevation.mass_balance(pairs.chunk(), thickness, rates)["balance"]).mean() > 0.8
    flux = elevation.discharge(make_series(), make_thickness(), GATE)
    stored = og.write(flux.chunk(), tmp_path / "discharge.zarr", progress=False)
    assert elevation.discharge_table(stored).equals(elevation.discharge_table(flux))


@pytest.mark.slow
def test_gates_are_laid_from_margin_to_margin():
    mass = GlacierMass()
    velocity, (y, x) = mass.velocity(windows=2), mass.glacier.centre_line(0.5)
    line = og.flowline(velocity, x, y, upstream=3000, downstream=2000)
    for place, ice in (((x, y), mass.glacier.outline()), (line, None)):
        gates = elevation.lay_gates(velocity, place, at=[-2000, 0, 1000], ice=ice)
        assert gates["note"].tolist() == [""] * 3
        for gate in gates.geometry:
            (east, north), chord = np.array(gate.coords).T, gate.intersection(mass.glacier.outline().union_all())
            assert (mass.thickness("2022", north, east) < 15).all()
            assert gate.length < chord.length + 700
    assert elevation.lay_gates(make_flow(200.0), GATE)["note"].tolist() == ["no margin was found on one side"]
    with pytest.raises(ParameterError, match="distances along the line"):
        elevation.lay_gates(velocity, line, at=9000)
    with pytest.raises(ParameterError, match="clear flow"):
        elevation.lay_gates(make_flow(), (X0 + 3000, Y0 - 100))


@pytest.mark.long
@pytest.mark.real
def test_helheim_carries_27_gigatonnes():
    flux = ice_flux.measure_helheim_gates(depth_factor=1.0)
    # The reference takes a cell as 150 m wide; on the ground it is 1.2 % narrower.
    scale = stretch_at("EPSG:3413", 299425, -2572000)[0]
    np.testing.assert_allclose(flux["discharge"] / scale, [27.35, 25.14, 28.86, 30.40], rtol=2e-3)
    np.testing.assert_allclose(flux["discharge_thickness_error"] / scale, [2.92, 2.14, 1.61, 1.62], rtol=0.02)
    assert not flux["flag"].any()


@pytest.mark.long
def test_published_gates_are_read_on_bedmachine(data, caplog):
    thickness = elevation.read_thickness(data / BEDMACHINE)
    flow = make_flow(5000.0 * (thickness["thickness"].values > 100), box=grid.geobox_of(thickness))
    file = data / "truth/greenland_flux_gates/greenland-flux-gates-all.shp"
    table = elevation.discharge_table(elevation.discharge(flow, thickness, file)).set_index("name")
    assert len(table) == 180
    # Helheim's gate alone touches the clip, and leaves it in the middle of the fjord.
    assert table["discharge"].isnull().all()
    assert table.index[table["cover"] > 0].tolist() == ["Helheimgletscher"]
    assert "leaves the grid" in caplog.text
    inside = gpd.read_file(file).clip(tuple(grid.geobox_of(thickness).pad(-1).boundingbox))
    part = elevation.discharge(flow, thickness, inside).sel(name="Helheimgletscher")
    assert part["discharge"] == pytest.approx(917e-12 * 5000 * part["section_area"].item(), rel=0.02)
    assert meanings(part["flag"]) == {"ends_in_fast_ice"}


@pytest.mark.slow
def test_exact_input_gives_the_exact_discharge():
    mass = GlacierMass()
    box = mass.glacier.geobox(40.0)
    y, x = (axis.values for axis in grid.coordinates(box).values())
    thickness = make_thickness(mass.thickness("2022-01-01", y[:, None], x), box)
    flux = elevation.discharge(mass.velocity(windows=1, noise=0.01), thickness, mass.gate(0.5), depth_factor=0.9)
    assert flux["discharge"].item() == pytest.approx(mass.discharge(mass.gate(0.5), "2021-01-01", "2023-01-01"), 5e-3)


# Mass balance ---------------------------------------------------------------------------------------------------------

EAST = 100 * (np.arange(60) + 0.5)
OUTLINE = {"glacier": (X0, Y0 - 3500, X0 + 6000, Y0 - 500)}


@pytest.mark.slow
def test_uniform_stretching_gives_its_balance_up_to_a_calving_front():
    flow = make_flow(500 + 0.01 * EAST)
    for depth in (300.0 * ICE, 300.0 * ICE * (EAST < 4000)):
        result = elevation.mass_balance(flow, make_thickness(depth), make_rates(), **EXACT).compute()
        np.testing.assert_allclose(result["balance"].values[depth > 0], 3 * 365.25 / 365 - 2, atol=1e-3)
    assert meanings(result["flag"]) == {"no_ice", "calving_front"}


@pytest.mark.slow
def test_the_divergence_of_a_closed_glacier_cancels_and_so_does_its_error():
    depth = 200.0 * ICE * (abs(EAST - 3000) < 2500)
    flow = make_flow(np.sin(np.pi * (EAST - 500) / 5000) * SPEED, np.random.default_rng(0).normal(0, 1, (40, 60)))
    rates = make_rates().assign(elevation=make_map(2000 - EAST / 10))
    result = elevation.mass_balance(flow, make_thickness(depth), rates).compute()
    assert result["flux_divergence"].std() > 5
    assert abs(result["flux_divergence"].mean()) < 1e-4
    outline = (X0 + 500, Y0 - 3500, X0 + 5500, Y0 - 500)
    (whole,) = elevation.mean_balance(result, outline).itertuples()
    assert (whole.balance, whole.balance_error, whole.mass_balance) == pytest.approx((-2, 0.1, -0.0275), rel=3e-3)
    bands = elevation.mean_balance(result, outline, band=100)
    assert np.average(bands["balance"], weights=bands["area"]) == pytest.approx(-2, abs=1e-3)
    assert bands["balance"].is_monotonic_increasing
    assert (bands["balance_error"] > 1).all()


@pytest.mark.slow
@pytest.mark.parametrize(("gap", "least", "most"), [(EAST < 2500, 0.09, 0.11), (EAST > 3500, 0.9, 1.1)])
def test_a_glacier_with_gaps_gets_its_thinning_and_allows_for_a_hidden_front(gap, least, most):
    flow = make_flow(np.where(gap, np.nan, 50 * np.sin(np.pi * (EAST - 500) / 5000)))
    depth = make_thickness(100.0 * ICE * (abs(EAST - 3000) < 2500))
    balance = elevation.mass_balance(flow, depth, make_rates(), smoothing=2, **EXACT).compute()
    outlines = {
        "whole": (X0 + 500, Y0 - 3500, X0 + 5500, Y0 - 500),
        "beyond": (X0 + 500, Y0 - 3500, X0 + 5500, Y0 + 900),
    }
    whole, beyond = elevation.mean_balance(balance, outlines, min_cover=0.2).itertuples()
    assert whole.balance == pytest.approx(-2, abs=1e-3)
    assert least < whole.balance_error < most
    assert "dh/dt" in whole.note
    assert "dh/dt" not in beyond.note


@pytest.mark.slow
def test_a_glacier_whose_fastest_thinning_was_rejected_gets_no_mean_balance():
    is_tongue = EAST > 4000
    rates = make_rates(np.where(is_tongue, np.nan, -2.0))
    rates["dhdt_rejected"] = make_map(np.where(is_tongue, -15.0, np.nan), "m/yr")
    (row,) = elevation.mean_balance(elevation.mass_balance(make_flow(), make_thickness(), rates), OUTLINE).itertuples()
    assert np.isnan(row.balance)
    assert "raise max_rate" in row.note


@pytest.mark.slow
def test_small_gaps_in_the_balance_are_flagged_and_large_ones_stay():
    speed = np.tile(100 + 0.01 * EAST, (40, 1))
    speed[20, 10], speed[:, 30:50] = np.nan, np.nan
    result = elevation.mass_balance(make_flow(speed), make_thickness(100.0 * ICE), make_rates(), **EXACT).compute()
    assert meanings(result["flag"][20, 10]) == {"gap_filled"}
    assert meanings(result["flag"][20, 40]) == {"no_velocity"}
    assert result["balance"][20, 10] == pytest.approx(-1, abs=0.05)
    assert not (abs(result["balance"] + 1) > 2 * result["balance_error"]).any()
    assert "is filled" in elevation.mean_balance(result, OUTLINE)["note"].item()
    with pytest.raises(ParameterError, match="needs the elevation"):
        elevation.mean_balance(result, OUTLINE, band=100)


@pytest.mark.long
def test_maps_are_lazy_and_go_through_stores_in_any_chunks(tmp_path):
    box = GeoBox((12, 600), BOX.affine, BOX.crs)
    wave = np.sin(np.arange(600) / 20)
    flow, rates = make_flow(100 + 30 * wave, box=box), make_rates(box=box.zoom_out(2))
    og.write(
        elevation.read_thickness(make_map(200.0, box=box), error="10%"), tmp_path / "thickness.zarr", progress=False
    )

    def refuse(*_, **__):
        raise AssertionError("computed")

    thickness = og.open_store(tmp_path / "thickness.zarr")
    with dask.config.set(scheduler=refuse):
        lazy = elevation.mass_balance(flow.chunk(y=5, x=77), thickness, rates.chunk(x=31))
    assert og.explain(lazy).blocks == 2
    for _ in range(2):
        again = elevation.mass_balance(flow, tmp_path / "thickness.zarr", rates)
        stored = og.write(again, tmp_path / "balance.zarr", progress=False)
    assert og.verify(stored).empty
    balance = og.open_store(stored)["balance"].values
    assert np.array_equal(balance, lazy["balance"].values)
    exact = 0.9 * 200 * 30 / 2000 * np.cos(np.arange(600) / 20) * np.exp(-0.5 * 0.4**2) - 2
    np.testing.assert_allclose(balance[5, 40:-40], exact[40:-40], atol=0.01)
    with pytest.raises(og.OgiveError):
        og.write(elevation.mass_balance(flow, thickness, make_rates(-1.0, box=box)), stored, progress=False)
    assert elevation.mean_balance(stored, tuple(box.boundingbox))["balance"].item() == pytest.approx(-2, abs=0.2)


@pytest.mark.long
def test_errors_hold_on_the_synthetic_glacier():
    scores = ice_flux.score_synthetic(range(3))
    assert all(row["coverage"] >= 0.9 and row["valid"] > 0.99 for row in scores.values()), scores
    assert scores["discharge"]["width"] < 2 * 5
    assert scores["changes"]["rmse"] < 1
    assert scores["bands"]["rmse"] < 1.5


@pytest.mark.long
@pytest.mark.real
def test_helheim_closes_within_its_scatter():
    scores = ice_flux.score_helheim_balance()
    assert scores["scatter"] <= 1.8
    assert -2.2 < scores["median"] < -1.2
    assert scores["coverage"] > 0.95
    assert scores["valid"] > 0.99


@pytest.mark.parametrize(("scatter", "error"), [(0, 3), (4, 5)])
def test_a_filled_gap_adds_the_scatter_of_its_neighbours_to_their_error(scatter, error):
    smoother = Smoother(np.ones((1, 3), bool), np.full((1, 3), 200.0), (100.0, 100.0))
    values_and_errors = np.array([[[100 - scatter, np.nan, 100 + scatter]], [[3, np.nan, 3]]])
    filled, _ = _fill_gaps(smoother, values_and_errors)
    np.testing.assert_allclose(filled[:, 0, 1], [100, error])
