"""Figures compose as matplotlib's do: each draws into the user's axes or subfigure, and nowhere else."""

import inspect
from types import SimpleNamespace

import geopandas as gpd
import numpy as np
import pandas as pd
import pyproj
import pytest
import xarray as xr
from matplotlib.figure import Figure
from matplotlib.text import Text

import ogive as og
from ogive import structure, view
from ogive.errors import ParameterError
from ogive.testing.fractures import crevasse_field
from ogive.testing.velocity_cubes import velocity_cube
from support.mass import MASS, shared_results

pytestmark = pytest.mark.slow
DATES = pd.date_range("2020-05-01", periods=3, freq="90D")
TABLE = pd.DataFrame({"time": DATES, "position": [1, 2, 4], "length": [5, 6, 7], "opening": [1, 2, 3]})
BANDS = pd.DataFrame({"name": "a", "band_low": [0, 100], "band_high": [100, 200], "area": 1, "cover": 1, "dhdt": -1})
SHIFTS = TABLE.assign(shift_x=1, shift_y=2, shift_z=3, nmad_before=2, nmad_after=1, is_aligned=True)
ONE_PANEL = {
    "speed_map": lambda d: [d.series],
    "flag_map": lambda d: [d.series],
    "layer_map": lambda d: [d.series],
    "difference_map": lambda d: [d.series.isel(time=1), d.series.isel(time=0)],
    "hovmoller": lambda d: [d.series, d.line],
    "speed_profile": lambda d: [d.series, d.line],
    "plot_series": lambda d: [d.series, d.point],
    "pair_network": lambda d: [pd.DataFrame({"t1": DATES[:2], "t2": DATES[1:]})],
    "stakes_series": lambda d: [d.series, d.stakes],
    "stakes_scatter": lambda d: [d.stakes],
    "dhdt_map": lambda d: [d.folder / "dhdt.zarr"],
    "thickness_map": lambda d: [d.folder / "thickness.zarr"],
    "balance_map": lambda d: [d.folder / "mass_balance.zarr"],
    "plot_discharge": lambda d: [pd.read_csv(d.folder / "discharge.csv").iloc[:2]],
    "strain_map": lambda d: [d.strain],
    "crevassing_map": lambda d: [structure.crevassing(d.series.isel(time=0))],
    "fracture_map": lambda d: [structure.fractures(crevasse_field(seed=1, size=64)["image"])],
    "ice_cover_map": lambda d: [structure.classify_motion(d.series.isel(time=0))],
    "front_map": lambda d: [d.fronts],
    "plot_fronts": lambda d: [TABLE],
    "block_map": lambda d: [d.folder / "series.zarr"],
}
SEVERAL_PANELS = {
    "comparison_map": lambda d: [{"a": d.series}, d.series["v"][0]],
    "ice_profile": lambda d: [d.series, d.folder / "thickness.zarr", d.line],
    "plot_bands": lambda d: [BANDS],
    "plot_rift": lambda d: [TABLE],
    "plot_shifts": lambda d: [SHIFTS],
    "tile_map": lambda d: [d.tile],
}
ARGUMENTS = ONE_PANEL | SEVERAL_PANELS


def takes(argument):
    return [name for name in ARGUMENTS if argument in inspect.signature(getattr(view, name)).parameters]


@pytest.fixture(scope="module")
def given():
    folder = shared_results()
    series = og.open_velocity(folder / "series.zarr").load()
    gate = MASS.gate(0.5)
    x, y = gate.centroid.coords[0]
    start, end = series["time_bnds"].values[0]
    stakes = pd.DataFrame([{"name": "A", "x": x, "y": y, "t1": start, "t2": end, "v": 100.0, "v_error": 5.0}])
    pair = velocity_cube("100")[0].isel(mid_date=[0])
    speed = np.hypot(pair["vx"], pair["vy"])
    return SimpleNamespace(
        folder=folder,
        series=series,
        line=gate.coords[:],
        point={"A": (x, y)},
        stakes=og.validate.stakes(series, stakes),
        strain=structure.strain_rates(series.isel(time=0)).compute(),
        fronts=gpd.GeoDataFrame(
            {"time": DATES[:2]}, geometry=[gate, MASS.gate(0.6)], crs=str(og.grid.geobox_of(series).crs)
        ),
        tile=pair.assign(v=speed, corr=speed * 0 + 0.8, image=speed, flag=xr.zeros_like(speed, np.uint16)),
    )


def find_bar(figure):
    (bar,) = (artist.colorbar for artist in figure.findobj(lambda artist: hasattr(artist, "cmap")) if artist.colorbar)
    return bar


def test_every_figure_is_listed():
    assert set(view.__all__) - set(ARGUMENTS) == {"explore", "speed_animation"}


@pytest.mark.parametrize("name", ARGUMENTS)
def test_shared_keywords_are_in_the_signature_and_a_misspelt_one_is_refused(name, given):
    function = getattr(view, name)
    parameters = inspect.signature(function).parameters
    assert [parameters[keyword].default for keyword in ("title", "width_mm", "path", "ax")] == [None] * 4
    with pytest.raises(TypeError, match=r"titel.*write title="):
        function(*ARGUMENTS[name](given), titel="A")


@pytest.mark.long
@pytest.mark.parametrize("name", ARGUMENTS)
def test_every_figure_takes_a_title_and_a_width(name, given):
    figure = getattr(view, name)(*ARGUMENTS[name](given), title="Ours", width_mm=127)
    assert any(text.get_text().startswith("Ours") for text in figure.findobj(Text))
    assert figure.get_figwidth() == pytest.approx(5)


@pytest.mark.parametrize("name", ONE_PANEL)
def test_one_panel_is_drawn_in_the_given_axes_alone(name, given):
    figure = Figure((7, 3))
    ours, other = figure.subplots(1, 2)
    before = figure.get_children(), other.get_children(), other.get_position().bounds
    assert getattr(view, name)(*ARGUMENTS[name](given), ax=ours) is figure
    figure.draw_without_rendering()
    assert ours.has_data()
    assert (figure.get_children(), other.get_children(), other.get_position().bounds) == before
    assert figure.get_size_inches().tolist() == [7, 3]


@pytest.mark.parametrize("name", SEVERAL_PANELS)
def test_several_panels_need_a_subfigure_and_stay_in_it(name, given):
    figure = Figure((7, 8), layout="constrained")
    ours, other = figure.subfigures(2)
    ax = other.subplots()
    with pytest.raises(ParameterError, match="must be a subfigure"):
        getattr(view, name)(*ARGUMENTS[name](given), ax=ax)
    assert getattr(view, name)(*ARGUMENTS[name](given), ax=ours) is figure
    figure.draw_without_rendering()
    assert [panel.has_data() for panel in ours.axes[:2]] == [True, True]
    assert not (figure.legends)
    assert not (figure.texts)
    assert not (other.legends)
    assert not (other.texts)
    assert not (ax.has_data())


@pytest.mark.parametrize("name", takes("colorbar"))
def test_maps_share_one_bar_with_its_colours(name, given):
    figure = Figure()
    left, right = figure.subplots(1, 2)
    arguments = ARGUMENTS[name](given)
    getattr(view, name)(*arguments, ax=right, cmap="turbo")
    getattr(view, name)(*arguments, ax=left, colorbar=right)
    bar = find_bar(figure)
    assert {artist.cmap.name for artist in (*left.images, *left.collections) if artist.norm is bar.norm} == {"turbo"}


@pytest.mark.parametrize("name", takes("units"))
def test_speeds_are_shown_per_day(name, given):
    yearly, daily = (getattr(view, name)(*ARGUMENTS[name](given), units=units) for units in ("m/yr", "m/day"))
    words = " ".join(text.get_text() for text in daily.findobj(Text))
    assert "m/day" in words
    assert "m/yr" not in words
    if name in takes("cmap"):
        tops = [find_bar(figure).mappable.get_array().max() for figure in (yearly, daily)]
    else:
        tops = [figure.axes[0].get_ylim()[1] for figure in (yearly, daily)]
    assert tops[0] == pytest.approx(365.0 * tops[1], rel=1e-5)


def test_pairs_stakes_and_truth_follow_the_unit_and_limits_are_given_in_it():
    pairs = velocity_cube("100")[0]
    point = {"A": (float(pairs["x"][5]), float(pairs["y"][5]))}
    stakes = pd.DataFrame([{"name": "A", "t1": DATES[0], "t2": DATES[1], "v": 365.0, "v_error": 365.0}])
    truth = {"A": pd.Series(100.0, DATES)}
    figure = view.plot_series(pairs, point, pairs=pairs, stakes=stakes, truth=truth, units="m/d")
    assert figure.axes[0].get_ylim()[1] == pytest.approx(1.08 * 2)
    assert find_bar(view.speed_map(pairs, units="m/day", limits=(0, 2))).mappable.get_clim() == (0, 2)


def test_wrong_arguments_leave_the_axes_empty(given):
    left, right = axes = Figure().subplots(1, 2)
    view.speed_map(given.series, ax=right)
    refused = {
        "figsize": {"width_mm": 85},
        "colour map": {"cmap": "ice"},
        "m/day": {"units": "km/h"},
        "draw that map first": {"colorbar": left},
        "same units": {"colorbar": right, "units": "m/day"},
        "one Axes": {"ax": axes},
    }
    for words, arguments in refused.items():
        with pytest.raises(ParameterError, match=words):
            view.speed_map(given.series, **{"ax": left} | arguments)
    assert not left.has_data()


@pytest.mark.parametrize("draw", [view.speed_map, view.flag_map, view.layer_map])
def test_axes_in_another_projection_are_refused_before_anything_is_drawn(draw):
    """Cartopy's axes have a `projection`, which is a coordinate system of pyproj."""
    pairs = velocity_cube("100")[0].isel(mid_date=[0])
    ax = Figure().add_subplot()
    for code in (3413, 4326, pairs.odc.crs.epsg + 1):
        ax.projection = pyproj.CRS(code)
        with pytest.raises(ParameterError, match=rf"ax: .*projection=ccrs.epsg\({pairs.odc.crs.epsg}\)"):
            draw(pairs, ax=ax)
    assert not ax.has_data()
    ax.projection = pyproj.CRS(pairs.odc.crs.wkt)
    draw(pairs, ax=ax)
    assert ax.images
