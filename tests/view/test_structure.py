"""Figures and exports of strain, fractures, fronts, rifts and classes show the numbers that they are given."""

import dask.array as da
import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
import shapely
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import flags, structure, view
from ogive.core import grid
from ogive.core.kinds import kind_of
from ogive.errors import GridError, ParameterError
from ogive.products.overview import coarse
from ogive.testing.fractures import crevasse_field
from ogive.view import _quantities
from ogive.view._doubt import find_dots
from support.synthetic.calving import Fjord
from support.synthetic.rifts import Rift

DATES = pd.date_range("2020-05-01", periods=4, freq="90D")
BOX = GeoBox((24, 30), Affine(100, 0, 5e5, 0, -100, 5e6), "EPSG:32632")


def legend(figure):
    return [text.get_text() for entry in figure.legends for text in entry.get_texts()]


def find(figure, gid):
    (artist,) = figure.findobj(lambda artist: artist.get_gid() == gid)
    return artist


def flow(degrees, stretching, compression):
    """A map that stretches along a direction, and shortens across it."""
    coords = grid.georeference(BOX)
    x, y = np.meshgrid(*(np.asarray(xr.Dataset(coords=coords)[n]) for n in "xy"))
    axis = np.exp(1j * np.radians(degrees))
    place = (x - x.mean() + 1j * (y - y.mean())) / axis
    v = (stretching * place.real - 1j * compression * place.imag) * axis
    units = {"units": "meter/year"}
    return xr.Dataset({"vx": (("y", "x"), v.real, units), "vy": (("y", "x"), v.imag, units)}, coords)


@pytest.fixture(scope="module")
def series():
    """Three dates whose first axes point to 170, 10 and 60 degrees; the last is half empty."""
    maps = [flow(170, 0.1, 0.05), flow(10, 0.2, 0.05), flow(60, 0.3, 0.05).where(lambda ds: ds["x"] > 501500)]
    velocity = xr.concat(maps, pd.Index(DATES[:3], name="time"))
    velocity["time_bnds"] = ("time", "bnds"), np.stack([DATES[:3], DATES[1:]], 1)
    return structure.strain_rates(velocity, width=500, error=1.0).compute()


@pytest.fixture(scope="module")
def field():
    image = crevasse_field(seed=1, size=128)["image"]
    return image, structure.fractures(image).compute()


def test_crosses_lie_along_the_principal_axes_and_are_as_long_as_their_rates():
    strain = structure.strain_rates(flow(30, 0.2, 0.05), width=500, error=1.0)
    figure = view.strain_map(strain.isel(y=slice(None, None, -1)), limits=(-0.3, 0.3))
    arms = [
        np.diff(find(figure, name).get_segments(), axis=1)[:, 0] @ [1, 1j] for name in ("stretching", "compression")
    ]
    assert min(map(len, arms)) > 300
    for arm, degrees in zip(arms, (30, 120), strict=True):
        assert np.degrees(np.angle(arm)) % 180 == pytest.approx(degrees, abs=0.1)
    assert np.median(abs(arms[0])) / np.median(abs(arms[1])) == pytest.approx(4, rel=0.02)
    red, _, blue, _ = figure.axes[0].images[0].to_rgba(0.2)
    assert red > 2 * blue


def test_what_is_within_its_error_is_dotted_and_has_no_cross():
    figure = view.strain_map(structure.strain_rates(flow(30, 0.002, 0.001), width=500, error=50.0))
    assert "dotted: not significant at 95 % (100 % of values)" in legend(figure)
    assert list(figure.axes[0].collections) == find_dots(figure.axes[0]) != []


@pytest.mark.slow
@pytest.mark.parametrize(
    ("when", "rate", "dates"),
    [
        (None, 0.2, "2020-07-30 to 2020-10-28 (one of 3 dates)"),
        ("2020-06", 0.1, "2020-05-01 to"),
        (-1, 0.3, "10-28 to"),
    ],
)
def test_a_series_shows_one_date_and_names_it(series, when, rate, dates):
    for figure in (view.strain_map(series.chunk(time=1), when=when), view.layer_map(series, "e1", when=when)):
        assert np.ma.median(figure.axes[0].images[0].get_array()) == pytest.approx(rate, rel=0.01)
        assert dates in figure.axes[0].get_title()


@pytest.mark.slow
def test_fractures_are_marked_in_their_place(field):
    image, fractures = field
    is_fracture = fractures["fracture"].values >= 0.5
    marked = find(view.fracture_map(fractures, background=image), "fractures")
    assert is_fracture.sum() > 100
    np.testing.assert_array_equal(marked.get_array()[..., 3] > 0, is_fracture)
    assert view.fracture_map(fractures).axes[0].images[0].get_clim() == (0, 1)

    # Over a coarser map, cut to its western half.
    coarser = grid.coarsen(grid.geobox_of(fractures), 8)
    still = xr.DataArray(np.zeros(coarser.shape.yx), grid.georeference(coarser), ("y", "x"), attrs={"units": "m/yr"})
    stress = structure.crevassing(xr.Dataset({"vx": still, "vy": still}), temperature=0, error=0.001)
    west = np.broadcast_to(np.arange(16) < 8, (16, 16))
    marked = find(view.crevassing_map(stress, fractures=fractures, clip=west), "fractures")
    assert marked.get_extent()[0] == coarser.boundingbox.left
    np.testing.assert_array_equal(marked.get_array()[:, :64, 3] > 0, is_fracture[:, :64])
    assert not marked.get_array()[:, 64:, 3].any()


def test_a_large_lazy_map_is_thinned_block_by_block(series, monkeypatch):
    monkeypatch.setattr(_quantities, "PAGE_CELLS", 10)
    sizes, lazy = [], series.isel(time=0).chunk(y=12, x=15)
    blocks = da.map_blocks(lambda b: sizes.append(b.size) or b, lazy["e1"].data, meta=lazy["e1"].data._meta)
    figure = view.strain_map(lazy.assign(e1=lazy["e1"].copy(data=blocks)))
    assert sizes == [12 * 15] * 4
    assert figure.axes[0].images[0].get_array().shape == (8, 10)
    assert "one cell in 3 along each axis" in figure.axes[0].get_title()


@pytest.mark.slow
def test_classes_of_motion_are_named_with_their_shares():
    velocity = flow(0, 0, 0)
    velocity["vx"][:6] = 100.0
    velocity["vx"][-3:] = np.nan
    errors = dict.fromkeys(("vx_error", "vy_error"), velocity["vy"] + 0.2)
    motion = structure.classify_motion(velocity.assign(errors))
    for figure in (view.ice_cover_map(motion), view.layer_map(motion, "value")):
        assert f"moves ({100 * float((motion['motion'] == 1).mean()):.1f} %)" in legend(figure)
        assert len({patch.get_facecolor() for patch in figure.legends[0].legend_handles}) == len(legend(figure)) > 2


@pytest.mark.slow
def test_fronts_have_the_colours_of_their_dates(tmp_path):
    fjord = Fjord()
    fronts = fjord.fronts(DATES)
    fronts.loc[1, "geometry"] = shapely.LineString()
    fronts.iloc[::-1].to_file(tmp_path / "fronts.gpkg")
    figure = view.front_map(tmp_path / "fronts.gpkg", centreline=fjord.centreline, background=fjord.cube(DATES[-1:]))
    lines = find(figure, "lines")
    assert np.diff(lines.get_array()).tolist() == [180, 90]
    np.testing.assert_allclose(lines.get_segments()[-1], fronts.geometry[3].coords)
    assert figure.axes[0].get_title() == "Calving front, 2020-05-01 to 2021-01-26, 3 of 4 scenes"
    assert "UTM" in view.front_map(fronts.to_crs(4326), width_mm=85).axes[0].get_xlabel()
    with pytest.raises(ParameterError, match=r"no line to draw.*cloud"):
        view.front_map(fronts.iloc[[1]].assign(note="cloud"))


@pytest.mark.slow
def test_a_position_has_its_error_and_a_gap_breaks_the_line(tmp_path):
    numbers = {"position": [900, np.nan, 700, 650], "position_error": [5, np.nan, 20, 8], "cover": [1, 0, 0.7, 1]}
    table = pd.DataFrame({"time": DATES, **numbers, "name": r"$\bad$"})
    table.iloc[::-1].to_csv(tmp_path / "fronts.csv", index=False)
    figure = view.plot_fronts(tmp_path / "fronts.csv", path=tmp_path / "fronts.png")
    line, _, (bars,) = figure.axes[0].containers[0]
    np.testing.assert_array_equal(np.asarray(line.get_ydata(), float), numbers["position"])
    assert bars.get_segments()[2][:, 1].tolist() == [680, 720]
    assert set(legend(figure)) == {"position ± 1σ", "no value", "less than 95 % measured"}
    empty = view.plot_fronts(table.assign(position=np.nan)).axes[0]
    assert 270 < np.ptp(empty.get_xlim()) < 365


@pytest.mark.slow
def test_a_rift_shows_length_and_opening():
    truth = Rift(1).truth()
    for ax, column in zip(view.plot_rift(truth).axes, ("length", "opening"), strict=True):
        np.testing.assert_allclose(np.asarray(ax.containers[0][0].get_ydata(), float), truth[column])
    assert view.front_map(truth).axes[0].get_title().startswith("Rift, ")


@pytest.mark.slow
def test_wrong_input_is_named(series, field):
    lines = gpd.GeoDataFrame({"time": DATES[:1]}, geometry=[shapely.LineString([(0, 0), (1, 1)])])
    for message, call in {
        "structure.strain_rates": lambda: view.strain_map(flow(0, 0, 0)),
        "variable.*e1, e2": lambda: view.strain_map(series, variable="stress"),
        "position in -3 ... 2": lambda: view.strain_map(series, when=3),
        "crosses=False": lambda: view.strain_map(series.drop_vars("direction")),
        "no fracture_error": lambda: view.layer_map(field[1]),
        "structure.map_ice": lambda: view.ice_cover_map(series),
        "coordinate system": lambda: view.front_map(lines),
        "lacks position": lambda: view.plot_fronts(lines),
    }.items():
        with pytest.raises(ParameterError, match=message):
            call()
    with pytest.raises(GridError, match=r"fractures.*must reach the map"):
        view.strain_map(series, fractures=field[1].assign_coords(x=field[1]["x"] + 1e5))


@pytest.mark.slow
def test_exports_keep_warned_values_and_take_no_median_of_angles(series, tmp_path):
    warned = series.assign(flag=series["flag"] | kind_of(series).warning_bits).assign_attrs(series.attrs)
    with rasterio.open(og.export.to_geotiff(warned, tmp_path / "all.tif", variable="e1", all_dates=True)) as file:
        np.testing.assert_array_equal(file.read(), series["e1"])
    with pytest.raises(ParameterError, match=r"direction.*when="):
        og.export.to_geotiff(series, tmp_path / "median.tif", variable="direction")
    with rasterio.open(og.export.to_geotiff(series, tmp_path / "one.tif", variable="direction", when=0)) as file:
        assert np.nanmedian(file.read()) == pytest.approx(170, abs=0.1)
    assert {path.name for path in tmp_path.iterdir()} == {"all.tif", "one.tif"}
    with xr.open_dataset(og.export.to_netcdf(series, tmp_path / "strain.nc")) as copy:
        np.testing.assert_array_equal(copy["direction"], series["direction"])
    cells = coarse(warned, 3)
    assert "direction" not in cells
    assert cells["e1"].median(("y", "x")).values == pytest.approx([0.1, 0.2, 0.3], rel=0.01)


@pytest.mark.parametrize("reason", [flags.BEYOND_FRONT, flags.TOO_NARROW, flags.UNREADABLE])
def test_an_overview_keeps_reasons_of_two_bits(reason):
    velocity = flow(0, 0, 0) * np.nan
    velocity["flag"] = ("y", "x"), np.full(BOX.shape.yx, reason, np.uint16)
    assert np.unique(coarse(velocity, 3)["flag"]).tolist() == [reason]
