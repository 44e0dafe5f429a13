"""A call of every public function that takes xarray objects, on a small glacier that is symmetric in no way."""

import copy
import dataclasses
import tempfile
from pathlib import Path
from types import SimpleNamespace

import geopandas as gpd
import numpy as np
import pandas as pd
import rasterio
import shapely
import xarray as xr
from affine import Affine
from matplotlib.backends.backend_agg import FigureCanvasAgg
from matplotlib.figure import Figure
from PIL import Image
from scipy import ndimage

import ogive as og
import structure_calls
from ogive import elevation, run, view
from ogive.core.grid import coarsen
from ogive.cube._masks import image_pixel
from ogive.invert import screen
from ogive.track.ladder import cross_orbit_pairs, ladder_pairs
from ogive.track.radar import without_melt
from ogive.validate import glaft
from support import LONG, once

SHAPE = (184, 216)
LEFT, TOP = 420000, 5150000
DAYS = (0, 9, 21, 30, 42, 55, 64, 77, 90)
SPEED = (120.0, 45.0)
"""Of the ice, east and north [m/yr]."""
KERNEL = og.NCC(chip=16, search=4, step=8)
X, Y = LEFT + 1220.0, TOP - 620.0
LINE = [(LEFT + 400.0, TOP - 700.0), (LEFT + 1700.0, TOP - 540.0)]
ICE = gpd.GeoDataFrame({"name": ["ice"]}, geometry=[shapely.box(LEFT, TOP - 960, LEFT + 2160, TOP - 240)], crs=32632)
STAKES = pd.DataFrame({"name": ["a", "b"], "x": [X, X - 400], "y": [Y, Y - 80], "t1": "1990-06-10", "t2": "1990-08-10"})
STAKES = STAKES.assign(vx=SPEED[0], vy=SPEED[1])
HEIGHTS = gpd.GeoDataFrame(
    {"time": pd.Timestamp("1990-07-15"), "elevation": [1900.0, 1930.0]},
    geometry=gpd.points_from_xy(STAKES["x"], STAKES["y"]),
    crs=32632,
)
GATE = [(X, TOP - 1040.0), (X, TOP - 160.0)]
SUMMER = ("1990-06-01", "1990-07-15"), ("1990-07-15", "1990-08-30")
DIMS = ("name", "mid_date", "time", "y", "x", "bnds", "image_y", "image_x")
REVERSED = (DIMS[::-1], ("y", "x", "time"), True)
"""The arguments of `reshaped` that reverse the order of the dimensions and each axis."""


def write_scenes(folder):
    """Ice in the northern half between banks of rock; one image lacks a patch."""
    spectrum = np.fft.fft2(ndimage.gaussian_filter(np.random.default_rng(1).normal(size=SHAPE), 1.1, mode="wrap"))
    for day in DAYS:
        rng = np.random.default_rng(day)
        misplaced, moved = rng.uniform(-0.2, 0.2, 2), np.array([-SPEED[1], SPEED[0]]) * day / 3650
        rock, ice = (np.fft.ifft2(ndimage.fourier_shift(spectrum, misplaced + k * moved)).real for k in (0, 1))
        rock[24:96] = ice[24:96]
        pixels = (8000 + 3000 * rock + rng.normal(0, 40, SHAPE)).astype("uint16")
        if day == 30:
            pixels[40:80, 30:70] = 0
        path = folder / f"{pd.Timestamp('1990-06-01') + pd.Timedelta(days=day):%Y%m%d}.tif"
        place = {"crs": "EPSG:32632", "transform": Affine(10, 0, LEFT, 0, -10, TOP), "nodata": 0}
        with rasterio.open(path, "w", "GTiff", SHAPE[1], SHAPE[0], 1, dtype="uint16", **place) as file:
            file.write(pixels, 1)


def write_dems(folder):
    """Hills in three years; the ice thins by 2 m a year."""
    hills = 4000 * ndimage.gaussian_filter(np.random.default_rng(2).normal(size=SHAPE), 8) - np.arange(SHAPE[1])
    for year in range(3):
        heights = 2000 + hills + np.random.default_rng(year).normal(year, 0.3, SHAPE)
        heights[24:96] -= 2 * year
        place = {"crs": "EPSG:32632", "transform": Affine(10, 0, LEFT, 0, -10, TOP)}
        path = folder / f"dem_{1989 + year}0715.tif"
        with rasterio.open(path, "w", "GTiff", SHAPE[1], SHAPE[0], 1, dtype="float32", **place) as file:
            file.write(heights.astype("float32"), 1)


def make_heights(series):
    """The inputs of the steps from DEMs to mass balance."""
    with tempfile.TemporaryDirectory() as folder:
        write_dems(Path(folder))
        dems = elevation.open_dems(folder).compute()
    aligned = elevation.coregister(dems, ice=ICE).compute()
    rates = elevation.trend(aligned).compute()
    bed = rates["elevation"].copy(data=rates["elevation"].values - 100 - np.arange(SHAPE[1]) / 10)
    thickness = elevation.thickness_from_bed(bed, rates, error=10, ice=ICE).compute()
    return {
        "dems": dems,
        "aligned": aligned,
        "rates": rates,
        "bed": bed,
        "thickness": thickness,
        "flux": elevation.discharge(series, thickness, GATE),
        "balance": elevation.mass_balance(series, thickness, rates).compute(),
    }


def orbit_on(dates):
    return dates.dims, np.where(dates.values.astype("M8[D]").astype(int) % 2, "R065", "R108")


def in_two_orbits(velocity):
    if "acquisition_date_img1" not in velocity.coords:
        return velocity
    return velocity.assign_coords({f"orbit_img{k}": orbit_on(velocity[f"acquisition_date_img{k}"]) for k in "12"})


def make_inputs():
    """What each step hands to the next one, in memory but for the cube. Every caller gets a copy of its own."""
    return copy.deepcopy(_make_shared_inputs())


@once.shared
def _make_shared_inputs():
    with once.place("scenes-of-public-calls") as folder:
        folder.mkdir(exist_ok=True)
        write_scenes(folder)
    return run_steps(folder)


def run_steps(folder):
    """The results of all steps for the scenes in a folder."""
    cube = og.open_cube(og.local_items(folder, relative_orbit=1))
    pairs = og.make_pairs(cube, days=(5, 45))
    raw = og.track(cube, pairs, KERNEL).compute()
    stable = og.masks.stable(raw, ice=ICE, buffer=100)
    velocity = og.filters.outliers(og.correct.stable_ground(raw, stable))
    series = og.invert(velocity, every="15D")
    image = cube["image"].isel(time=0).compute()
    return SimpleNamespace(
        outline=ICE,
        line=LINE,
        scenes=sorted(folder.glob("*.tif"))[:2],
        cube=cube,
        pairs=pairs,
        raw=raw,
        stable=stable,
        ice=og.masks.ice(ICE, raw),
        velocity=velocity,
        series=series,
        months=og.invert(velocity, every="45D"),
        mosaic=og.mosaic(velocity),
        image=image,
        dem=image.copy(data=np.add.outer(np.arange(SHAPE[0]) ** 1.3, np.arange(SHAPE[1]) ** 1.1)),
        prior=og.regrid(velocity, velocity),
        coarse=coarsen(og.grid.geobox_of(raw), 2),
        tile=og.try_tile(cube, pairs, KERNEL, x=X, y=Y, cells=8),
        **make_heights(series),
    )


def changed(inputs, change):
    """The inputs, each xarray object after `change(object)`."""
    is_xarray = lambda value: isinstance(value, xr.Dataset | xr.DataArray)  # noqa: E731
    return SimpleNamespace(**{k: change(v) if is_xarray(v) else v for k, v in vars(inputs).items()})


def reshaped(data, order, axes, by_sorting):
    for axis in set(axes) & set(data.dims):
        data = data.sortby(axis, ascending=axis == "y") if by_sorting else data.isel({axis: slice(None, None, -1)})
    return data.transpose(*order, missing_dims="ignore")


def _stored(dataset, folder):
    return og.open_velocity(og.write(dataset.chunk(), folder / "a.zarr", progress=False))


def _appended(inputs, folder):
    for store, pairs in ((og.write, slice(2)), (og.append, slice(2, 3))):
        store(og.track(inputs.cube, inputs.pairs[pairs], KERNEL, batch=2), folder / "a.zarr", progress=False)
    return og.open_velocity(folder / "a.zarr")


def _southward_step(image):
    return {"step": np.roll(image, -1, axis=0) - image}


def _overview(velocity, folder):
    return og.open_velocity(og.overview(velocity.chunk(), folder / "a.zarr", pixels=16, progress=False))


def _animation(series, folder):
    view.speed_animation(series, folder / "a.gif")
    return folder / "a.gif"


CALLS = {
    "open_stack": lambda d, _: og.open_stack(d.scenes, grid=d.raw),
    "make_pairs": lambda d, _: og.make_pairs(d.cube, days=(5, 45)).drop(columns=["i1", "i2"]),
    "cross_orbit_pairs": lambda d, _: cross_orbit_pairs(d.cube.assign_coords(relative_orbit=orbit_on(d.cube["time"])))[
        ["id1", "id2"]
    ],
    "ladder_pairs": lambda d, _: ladder_pairs(d.cube).drop(columns=["i1", "i2"]),
    "without_melt": lambda d, _: without_melt(d.cube, d.pairs, ice=ICE).drop(columns=["i1", "i2"]),
    "track": lambda d, _: og.track(d.cube, d.pairs[:3], KERNEL, prior=d.prior, tile=16),
    "try_tile": lambda d, _: og.try_tile(d.cube, d.pairs, KERNEL, x=X, y=Y, cells=8),
    "map_windows": lambda d, _: og.map_windows(d.cube, _southward_step, halo=1, outputs={"step": "f4"}, tile=128),
    "write": lambda d, tmp: og.mosaic(_stored(d.velocity, tmp), "mean"),
    "append": _appended,
    "overview": lambda d, tmp: _overview(d.series, tmp),
    "outlines": lambda d, _: og.masks.outlines(ICE, d.raw, buffer=50),
    "ice": lambda d, _: og.masks.ice(ICE, d.raw),
    "stable": lambda d, _: og.masks.stable(d.raw, ice=ICE, dem=d.dem, buffer=100),
    "slope": lambda d, _: og.masks.slope(d.dem, d.raw),
    "image_pixel": lambda d, _: image_pixel(d.raw),
    "correction": lambda d, _: og.provenance.correction(d.velocity),
    "stable_ground": lambda d, _: og.correct.stable_ground(d.raw, d.stable),
    "find_stable_ground": lambda d, _: og.correct.find_stable_ground(d.raw),
    "add_registration_error": lambda d, _: og.correct.add_registration_error(d.raw),
    "sunlight": lambda d, _: og.correct.sunlight(d.velocity, d.ice),
    "parallax": lambda d, _: og.correct.parallax(in_two_orbits(d.velocity)),
    "correct_parallax": lambda d, _: run.correct_parallax(in_two_orbits(d.velocity)),
    "correct_sunlight": lambda d, _: run.correct_sunlight(d.velocity, d.ice),
    **{
        name: lambda d, _, name=name: getattr(og.filters, name)(d.raw)
        for name in ("patches", "outliers", "local_median", "agreement", "vector_median", "fill", "median")
    },
    "correlation": lambda d, _: og.filters.correlation(d.velocity, 0.9),
    "speed_limit": lambda d, _: og.filters.speed_limit(d.velocity, 130),
    "mosaic": lambda d, _: og.mosaic(d.velocity, "weighted"),
    "fuse": lambda d, _: og.fuse([d.velocity, d.raw], like=d.coarse),
    "regrid": lambda d, _: og.regrid(d.series, d.raw),
    "mean_map": lambda d, _: og.mean_map(d.velocity, ice=d.ice),
    "apply_mean_map": lambda d, _: og.apply_mean_map(d.velocity, ice=d.ice),
    "read_pace": lambda d, _: og.read_pace(og.mean_map(d.velocity)),
    "invert": lambda d, _: og.invert(d.velocity, every="30D", guide=d.series),
    "screen": lambda d, _: screen(d.velocity),
    "mean": lambda d, _: og.areas.mean(d.series, ICE),
    "table": lambda d, _: og.areas.table(d.velocity, ICE),
    "change": lambda d, _: og.areas.change(d.series, *SUMMER),
    "change_table": lambda d, _: og.areas.change_table(d.series, ICE, before=SUMMER[0], after=SUMMER[1]),
    "open_dems": lambda d, _: elevation.open_dems(d.scenes, units="ft", grid=d.raw),
    "sample_heights": lambda d, _: elevation.sample_heights(d.dems, HEIGHTS),
    "coregister": lambda d, _: elevation.coregister(d.dems, ice=ICE),
    "shift_table": lambda d, _: elevation.shift_table(d.aligned),
    "trend": lambda d, _: elevation.trend(d.aligned),
    "check_trend": lambda d, _: elevation.check_trend(d.rates, HEIGHTS).scores,
    "mean_change": lambda d, _: elevation.mean_change(d.rates, ICE, band=100),
    "read_thickness": lambda d, _: elevation.read_thickness(d.thickness["thickness"], error=10, grid=d.raw),
    "thickness_from_bed": lambda d, _: elevation.thickness_from_bed(d.bed, d.rates, error=10),
    "thickness_from_velocity": lambda d, _: elevation.thickness_from_velocity(d.series, d.rates, ice=ICE),
    "lay_gates": lambda d, _: elevation.lay_gates(d.series, (X, Y), ice=ICE),
    "discharge": lambda d, _: elevation.discharge(d.series, d.thickness, GATE, rates=d.rates),
    "discharge_table": lambda d, _: elevation.discharge_table(d.flux),
    "sum_gates": lambda d, _: elevation.sum_gates(d.flux),
    "mass_balance": lambda d, _: elevation.mass_balance(d.series, d.thickness, d.rates),
    "mean_balance": lambda d, _: elevation.mean_balance(d.balance, ICE, band=100),
    "why": lambda d, _: og.why(d.series, X, Y, velocity=d.velocity),
    "coherence": lambda d, _: og.diagnose.coherence(d.series),
    "closure": lambda d, _: og.diagnose.closure(d.velocity),
    "gaps": lambda d, _: og.diagnose.gaps(d.series),
    "residuals": lambda d, _: og.diagnose.residuals(d.velocity, d.series),
    "stakes": lambda d, _: og.validate.stakes(d.series, STAKES),
    "stake_table": lambda d, _: og.validate.stake_table(STAKES, {"ours": d.mosaic}),
    "map_scores": lambda d, _: og.validate.map_scores(d.mosaic, d.prior, d.ice),
    "compare": lambda d, _: og.validate.compare(d.series, d.velocity, where=d.ice),
    "static_ground": lambda d, _: og.validate.static_ground(d.velocity, d.stable),
    "across_flow": lambda d, _: og.validate.across_flow(d.velocity, mask=d.ice),
    "images_hold_out": lambda d, _: og.validate.images_hold_out(d.velocity, mask=d.ice, cells=20),
    "series_halves": lambda d, _: og.validate.series_halves(d.velocity, mask=d.ice, cells=20),
    "ground_hold_out": lambda d, _: og.validate.ground_hold_out(d.raw, d.stable),
    "pairs_hold_out": lambda d, _: og.validate.pairs_hold_out(d.velocity),
    "metrics": lambda d, _: glaft.metrics(d.velocity, d.stable, d.ice),
    "flowline": lambda d, _: og.flowline(d.series, X, Y),
    "along": lambda d, _: og.along(d.series, LINE),
    "to_geotiff": lambda d, tmp: og.export.to_geotiff(d.velocity, tmp / "a.tif", variable=["vx", "vy"]),
    "to_geopackage": lambda d, tmp: pd.DataFrame(gpd.read_file(og.export.to_geopackage(d.series, tmp / "a.gpkg"))),
    "to_netcdf": lambda d, tmp: og.export.to_netcdf(d.series, tmp / "a.nc"),
    "to_points": lambda d, tmp: og.export.to_points(d.series, tmp / "a.csv", points={"a": (X, Y)}),
    "to_itslive": lambda d, tmp: og.export.to_itslive(d.velocity, tmp / "a.zarr"),
    "to_ticoi": lambda d, tmp: og.export.to_ticoi(d.velocity, tmp / "a.nc"),
    "speed_map": lambda d, _: view.speed_map(d.velocity, arrows=True, background=d.image),
    "layer_map": lambda d, _: view.layer_map(d.series, "error"),
    "flag_map": lambda d, _: view.flag_map(d.velocity),
    "difference_map": lambda d, _: view.difference_map(d.mosaic, d.prior, variable="vy"),
    "comparison_map": lambda d, _: view.comparison_map({"ours": d.mosaic}, d.image, ice=d.ice),
    "speed_animation": lambda d, tmp: _animation(d.months, tmp),
    "speed_profile": lambda d, _: view.speed_profile(d.velocity, LINE)[1],
    "hovmoller": lambda d, _: view.hovmoller(d.series, LINE),
    "pair_network": lambda d, _: view.pair_network(d.velocity),
    "plot_series": lambda d, _: view.plot_series(d.series, {"a": (X, Y)}, pairs=d.velocity),
    "stakes_series": lambda d, _: view.stakes_series(d.series, og.validate.stakes(d.series, STAKES)),
    "dhdt_map": lambda d, _: view.dhdt_map(d.rates, outlines=ICE),
    "thickness_map": lambda d, _: view.thickness_map(d.thickness),
    "balance_map": lambda d, _: view.balance_map(d.balance),
    "plot_shifts": lambda d, _: view.plot_shifts(d.aligned),
    "plot_discharge": lambda d, _: view.plot_discharge(d.flux),
    "ice_profile": lambda d, _: view.ice_profile(d.series, d.thickness, LINE),
    "tile_map": lambda d, _: view.tile_map(d.tile),
    **structure_calls.CALLS,
}


def select_calls(names, costly=()):
    """Leave the `costly` calls, and all figures but `speed_map`, to `make long`."""
    left_out = set() if LONG else {*view.__all__, *costly} - {"speed_map"}
    return [name for name in names if name not in left_out]


def content(result):
    """What a result says, in a form that `assert_same` compares: files are read, figures drawn, maps sorted."""
    if isinstance(result, Figure):
        result.set_dpi(40)
        FigureCanvasAgg(result).draw()
        return np.array(result.canvas.buffer_rgba())
    if isinstance(result, xr.Dataset | xr.DataArray):
        axes = [name for name in ("time", "y", "x") if name in result.indexes]
        return result.compute().sortby(axes).transpose(*sorted(result.dims))
    if hasattr(result, "suffix"):
        if result.suffix == ".tif":
            with rasterio.open(result) as file:
                return {"pixels": file.read(), "place": tuple(file.transform)}
        if result.suffix == ".zarr":
            return content(og.open_velocity(result))
        if result.suffix == ".gif":
            with Image.open(result) as file:
                return np.array(file)
        return content(xr.load_dataset(result)) if result.suffix == ".nc" else result.read_text(encoding="utf-8")
    if dataclasses.is_dataclass(result):
        return {name: content(value) for name, value in vars(result).items()}
    return result


def assert_same(got, expected):
    if isinstance(expected, xr.Dataset | xr.DataArray):
        xr.testing.assert_equal(got, expected)
    elif isinstance(expected, pd.DataFrame):
        pd.testing.assert_frame_equal(got, expected, check_exact=True)
    elif isinstance(expected, dict):
        assert got.keys() == expected.keys()
        for name, value in expected.items():
            assert_same(got[name], value)
    else:
        np.testing.assert_equal(got, expected)
