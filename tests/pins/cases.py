"""Small calls of public functions that together enter the numerical branches.

A case takes an empty folder and returns a result. Its name begins with the folder of the tests that score it.
"""

from functools import cache, partial

import numpy as np
import pandas as pd
import xarray as xr

import ogive as og
from ogive import elevation, structure
from ogive.invert.annual import AnnualOptions
from ogive.invert.ticoi import TicoiOptions
from ogive.kernels.enhance import FILTERS
from ogive.testing.correlated import Bend
from ogive.testing.drifting import drifting
from ogive.testing.fractures import crevasse_field
from ogive.testing.itslive import itslive_cube
from ogive.testing.outlet import Outlet
from ogive.testing.radar import make_radar_world
from ogive.testing.velocity_cubes import velocity_cube
from public_calls import CALLS, make_inputs
from support import changing, coasts, snow
from support.mass import MASS, shared_results
from support.polar_year import polar_year
from support.runs import answer_only, blank_pictures
from support.sample import run_readme
from support.synthetic import bands
from support.synthetic.calving import CONDITIONS, Fjord
from support.synthetic.pairs import truth_pair
from support.synthetic.rifts import Cloud, Rift
from support.valley import Valley

CASES = {}


def case(folder):
    """Add a function to the cases, under its name."""
    return lambda function: CASES.setdefault(f"{folder}/{function.__name__}", function)


# Each public function, on the glacier of `public_calls`.

_CALLS_BY_FOLDER = {
    "cube": "open_stack map_windows outlines ice stable slope image_pixel",
    "track": "make_pairs ladder_pairs without_melt track try_tile",
    "clean": """stable_ground find_stable_ground add_registration_error sunlight parallax correct_parallax
        correct_sunlight patches outliers local_median agreement vector_median fill median correlation speed_limit""",
    "invert": "mean_map apply_mean_map invert screen",
    "areas": "mean table change change_table",
    "products": "overview mosaic fuse regrid flowline along to_geotiff to_geopackage to_netcdf to_itslive to_ticoi",
    "validate": """coherence closure gaps residuals stakes stake_table map_scores compare static_ground across_flow
        images_hold_out series_halves ground_hold_out pairs_hold_out metrics""",
    "elevation": """open_dems sample_heights coregister shift_table trend check_trend mean_change read_thickness
        thickness_from_bed thickness_from_velocity lay_gates discharge discharge_table sum_gates mass_balance
        mean_balance""",
    "structure": """strain_rates crevassing fractures track_rift find_fronts front_positions flag_beyond_front
        classify_motion check_outlines map_ice draw_outlines""",
    "view": "speed_profile",
}
WITHOUT_NUMBERS = ("write", "append", "cross_orbit_pairs", "correction", "read_pace", "why", "to_points")
"""These calls return text, or only store what others compute."""


def _call(name, folder):
    return CALLS[name](make_inputs(), folder)


for _folder, _names in _CALLS_BY_FOLDER.items():
    CASES |= {f"{_folder}/{name}": partial(_call, name) for name in _names.split()}


# Each kernel, with its main options.

_KERNELS = {
    "multipass": lambda: og.Multipass(max_shift=32),
    "multipass_in_full": lambda: og.Multipass(max_shift=32, shortcuts=False, half_chips=False),
    "ncc": lambda: og.NCC(search=8),
    "ncc_quadric": lambda: og.NCC(search=8, refine="quadric"),
    "ncc_affine": lambda: og.NCC(search=8, refine="affine"),
    "ncc_two_chips": lambda: og.NCC(chip=(16, 32), search=8),
    "ncc_coarse_first": lambda: og.NCC(coarse=2),
    "ncc_by_fft": lambda: og.NCC(chip=64, search=48, step=32),
    "phase": lambda: og.kernels.PhaseCorrelation(chip=32, search=8),
    "orientation": lambda: og.kernels.OrientationCorrelation(search=8),
    "horn_schunck": lambda: og.kernels.HornSchunck(),
    "flow_net": lambda: og.kernels.FlowNet(),
    "raft": lambda: og.kernels.Raft(),
}


@cache
def _make_stream():
    """A winding stream of up to 6 px. The second image has a gap, and a patch that matches nothing."""
    pair = truth_pair("P2", 160)
    second = pair.image2.astype(np.float32)
    second[20:40, 100:130] = np.nan
    second[100:140, 20:60] = pair.image1[:40, :40].T
    centres = 10.0 * np.arange(160) + 5
    coords = {"time": pd.to_datetime(["2021-07-01", "2021-07-31"]), "y": 5_100_000 - centres, "x": 600_000 + centres}
    return xr.DataArray([pair.image1, second], coords, attrs={"crs": "EPSG:32632"})


def _match_stream(make_kernel, _):
    cube = _make_stream()
    return og.track(cube, og.make_pairs(cube), make_kernel(), ice=False)


CASES |= {f"kernels/{name}": partial(_match_stream, make_kernel) for name, make_kernel in _KERNELS.items()}


@case("kernels")
def pre_filters(folder):
    results = {name: _match_stream(partial(og.NCC, search=8, enhance=name), folder) for name in FILTERS}
    return {name: result["vx"] for name, result in results.items()}


@case("radar")
def stacks_of_speckle(folder):
    make_radar_world(folder, dates=4)
    cube = og.open_cube(og.local_items(folder))
    return og.track(cube, og.make_pairs(cube))


# Corrections, maps and series of glaciers that need them.


@cache
def _make_pairs(name, side=4):
    return velocity_cube(name)[0].isel(y=slice(side), x=slice(side))


@case("clean")
def filters_on_wild_vectors(_):
    matches = make_inputs().raw.isel(mid_date=slice(4))
    rng = np.random.default_rng(0)
    is_wild = rng.random(matches["vx"].shape) < 0.08
    is_wild[0, 4:8, 10:14] = True
    matches["vx"] += (is_wild * rng.choice([-400, 30, 400], is_wild.shape)).astype(np.float32)
    names = ("patches", "outliers", "local_median", "agreement", "vector_median")
    results = {name: getattr(og.filters, name)(matches) for name in names}
    results["fill"] = og.filters.fill(results["outliers"])
    return {name: result[["vx", "vx_error", "flag"]] for name, result in results.items()}


@case("clean")
def drift_with_the_sun(_):
    pairs, truth = velocity_cube("500")
    return og.correct.sunlight(drifting(pairs, truth, towards=50.0, late=0.08), xr.ones_like(pairs["vx"][0], bool))


@case("clean")
def misplaced_scenes_without_outlines(_):
    matches = coasts.matches(np.where(snow.ICE, 0.2 + 0.05j, 0), coasts.scatter(8))
    return og.correct.stable_ground(matches, og.correct.find_stable_ground(matches))


@case("invert")
def map_beside_moving_snow(_):
    return snow.make_map(snow.make_pairs(np.where(snow.ICE, 0.02, 0) + snow.make_patches(8.0)))


def _map_and_invert(pairs):
    mean = og.mean_map(pairs)
    return {"map": mean, "series": og.invert(og.apply_mean_map(pairs, mean), every="60D")}


def _follow_seasons(day):
    return 100 + 30 * changing.season(day)


@case("invert")
def seasons_with_shading_and_no_rock(_):
    return _map_and_invert(changing.make_changing(changing.list_days(3), _follow_seasons, offset=2, shading=2).pairs)


@case("invert")
def summers_with_stuck_annual_pairs(_):
    days = changing.list_days(3, summers=True)
    glacier = changing.make_changing(days, _follow_seasons, stuck=lambda start, end: end - start > 200)
    return _map_and_invert(glacier.pairs)


@case("invert")
def one_year_of_a_slowing_glacier(_):
    glacier = changing.make_changing(changing.list_days(3), lambda day: 200 - day / 10)
    return _map_and_invert(changing.keep_year(glacier, pd.Timestamp(changing.START).year + 1).pairs)


@case("invert")
def radar_and_optics(_):
    optics, radar, _ = polar_year(30.0, (1.0, 4.0))
    return og.invert(og.fuse([optics, radar]).isel(y=slice(3), x=slice(3)), every="60D")


_YEARS = {"method": "annual", "start": "2017-01-01", "end": "2020-01-01"}
_SERIES = {
    "slow_ice": ("slow", {}),
    "fast_ice": ("fast", {}),
    "surge": ("surge", {}),
    "few_pairs": ("100", {}),
    "overlapping_windows": ("500", {"every": "30D", "length": "90D"}),
    "screened_as_its_live": ("out25", {"screening": og.Screening(dt_max="itslive", direction="always")}),
    "annual": ("500", _YEARS),
    "annual_as_its_live": ("500", _YEARS | {"options": AnnualOptions(robust=False)}),
    "ticoi": ("500", {"method": "ticoi"}),
    "ticoi_of_first_order": ("100", {"method": "ticoi", "options": TicoiOptions(regu="1", apriori_weight=True)}),
}


def _invert(cube, options, _):
    return og.invert(_make_pairs(cube), **options)


CASES |= {f"invert/{name}": partial(_invert, *arguments) for name, arguments in _SERIES.items()}


# Products.


@case("areas")
def correlated_errors(_):
    bend = Bend(shape=(12, 24))
    pairs, area = bend.pairs(seed=0), tuple(bend.geobox.boundingbox)
    series = og.invert(pairs, every="90D")
    return {
        name: og.areas.mean(data, area, crs=bend.geobox.crs) for name, data in [("pairs", pairs), ("series", series)]
    }


@case("products")
def other_mosaics(_):
    return {method: og.mosaic(_make_pairs("out25"), method) for method in (None, "mean", "median")}


@case("formats")
def published_cube(folder):
    return og.open_velocity(itslive_cube(folder / "cube.zarr", MASS.glacier, {2020: 1.0, 2021: 1.3}))


@case("elevation")
def from_misplaced_dems_to_mass_balance(_):
    folder = shared_results()
    stores = {name: og.open_store(folder / f"{name}.zarr") for name in ("dhdt", "thickness", "mass_balance")}
    return stores | {name: pd.read_csv(folder / f"{name}.csv") for name in ("elevation_change", "discharge")}


@case("elevation")
def tilted_dems_and_plain_trend(_):
    dems = elevation.open_dems(shared_results() / "dems", datum="ellipsoid")
    aligned = elevation.coregister(dems, ice=MASS.glacier.outline(), tilt=True)
    return elevation.trend(aligned, robust=False, seasonal=1.0)


@case("structure")
def field_of_crevasses(_):
    return structure.fractures(crevasse_field(size=128)["image"])


@case("structure")
def growing_rift(_):
    rift = Rift(clouds=(Cloud(2, 0.9, 400.0),))
    return structure.track_rift(rift.cube(), rift.point(), velocity=rift.velocity())


@case("structure")
def fronts_in_all_conditions(_):
    fjord = Fjord()
    dates = pd.date_range("2020-06-01", periods=len(CONDITIONS), freq="30D")
    fronts = structure.find_fronts(fjord.cube(dates, CONDITIONS), fjord.centreline)
    return {"fronts": fronts, "positions": structure.front_positions(fronts, fjord.centreline)}


@case("structure")
def ice_under_snow_and_shade(folder):
    valley = bands.make_valley(folder, dates=bands.DATES[:4])
    cover = structure.map_ice(og.open_cube(valley.items, ["red", "nir", "swir16"])).compute()
    return {"cover": cover, "outlines": structure.draw_outlines(cover, inventory=valley.outlines)}


# Whole runs under default settings.

_TWO_SUMMERS = (0, 30, 70, 365, 395)


def _open_results(run):
    return {"map": run.open_map(), "series": run.open_series()[["vx", "vy", "v_error", "flag"]]}


def _measure(folder, source, **settings):
    with answer_only():
        return og.measure(source=source, output=folder / "run", progress=False, **settings)


@case("run")
def readme(_):
    run = run_readme()
    return _open_results(run) | {"pairs": run.open_velocity(), "glaciers": run.read_glaciers(), **run.tables}


@case("run")
def narrow_and_wide_glacier(folder):
    valley = Valley(folder, [(30, 20, 60.0), (120, 70, 150.0)], misplaced_px=0.3)
    valley.outlines().to_file(folder / "ice.gpkg")
    return _open_results(_measure(folder, valley.images(*_TWO_SUMMERS), ice=folder / "ice.gpkg"))


@case("run")
def coarse_pixels_without_outlines(folder):
    valley = Valley(folder, [(120, 150, 80.0)], shape=(288, 384), misplaced_px=0.5)
    return _open_results(_measure(folder, valley.images(*_TWO_SUMMERS, 430, 730, factor=3)))


@case("run")
def fast_outlet(folder):
    outlet = Outlet()
    outlet.outline.to_file(folder / "ice.gpkg")
    images = outlet.write(folder / "images", pd.date_range("2020-06-01", periods=4, freq="16D"))
    return _open_results(_measure(folder, images, ice=folder / "ice.gpkg"))


@case("run/region")
def two_glaciers(folder):
    valley = Valley(folder, [(30, 40, 60.0), (120, 70, 150.0)], misplaced_px=0.3)
    valley.outlines().to_file(folder / "ice.gpkg")
    options = {"source": valley.images(*_TWO_SUMMERS), "output": folder / "region", "workers": 1, "progress": False}
    with blank_pictures():
        region = og.measure_region(folder / "ice.gpkg", 2022, **options)
    return {"mosaic": region.open_mosaic(), "glaciers": region.glaciers}
