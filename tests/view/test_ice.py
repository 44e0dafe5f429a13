"""Figures and exports of elevation change, thickness, balance and discharge show the numbers that they are given."""

import dask
import dask.array as da
import numpy as np
import pandas as pd
import pytest
import rasterio
import xarray as xr
from affine import Affine
from matplotlib.colors import to_rgba
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import elevation, view
from ogive.core import grid
from ogive.core.kinds import kind_of
from ogive.errors import OgiveError, ParameterError
from support.dots import read_dotted
from support.mass import GAP, MASS, shared_results

pytestmark = pytest.mark.slow
STORES = {"dhdt": "dhdt.zarr", "thickness": "thickness.zarr", "balance": "mass_balance.zarr"}


@pytest.fixture(scope="module")
def folder():
    return shared_results()


@pytest.fixture
def rates(folder):
    return og.open_store(folder / "dhdt.zarr").load()


def legend(figure):
    return [text.get_text() for entry in figure.legends for text in entry.get_texts()]


def drawn(figure):
    return figure.axes[0].images[0].get_array().filled(np.nan)


def find_bit(dataset, *, warning):
    kind = kind_of(dataset)
    return next((bit, words) for bit, words in kind.flags.items() if bool(bit & kind.warning_bits) == warning)


def test_thinning_is_red_and_a_gap_has_its_reason(rates):
    bit, words = find_bit(rates, warning=False)
    rates["flag"][:8] = bit
    figure = view.dhdt_map(rates, outlines=MASS.glacier.outline())
    values, gaps = figure.axes[0].images
    np.testing.assert_array_equal(drawn(figure)[8:], rates["dhdt"][8:].clip(min=-3))
    assert np.isnan(drawn(figure)[:8]).all()
    assert (values.norm.vmin, values.norm.vmax) == (-3, 3)
    red, _, blue, _ = values.to_rgba(-2.0)
    assert red > 2 * blue
    patch = figure.legends[0].legend_handles[0]
    assert legend(figure)[0] == f"{words.replace('_', ' ')} (10.0 %)"
    assert tuple(gaps.get_array()[0, 0]) == to_rgba(patch.get_facecolor())
    assert figure.axes[0].get_title().startswith("Elevation change, 2018-08-20 to 2023-08-19\nmedian error")


def test_a_map_of_unaligned_dems_says_so_under_any_title(folder):
    rates = elevation.trend(elevation.open_dems(folder / "dems", datum="ellipsoid"), errors=1.0)
    assert view.dhdt_map(rates, title="").axes[0].get_title() == "DEMs not coregistered"


@pytest.mark.long
@pytest.mark.parametrize("name", STORES)
def test_every_map_is_drawn_and_exported_from_its_store(folder, tmp_path, name):
    path = folder / STORES[name]
    stored = og.open_store(path).load()
    figure = getattr(view, f"{name}_map")(path)
    shown, lowest = np.isfinite(drawn(figure)), figure.axes[0].images[0].norm.vmin
    assert shown.mean() > 0.2
    np.testing.assert_array_equal(drawn(figure)[shown], stored[name].values[shown].clip(min=lowest))
    np.testing.assert_array_equal(drawn(view.layer_map(stored))[shown], stored[f"{name}_error"].values[shown])
    assert any(text.startswith("valid (") for text in legend(view.flag_map(stored)))
    with rasterio.open(og.export.to_geotiff(path, tmp_path / "map.tif")) as file:
        np.testing.assert_array_equal(file.read(1), stored[name])
        assert (file.descriptions, file.units) == ((name,), (stored[name].attrs["units"],))
    with xr.open_dataset(og.export.to_netcdf(path, tmp_path / "map.nc")) as copy:
        np.testing.assert_array_equal(copy[name], stored[name])
        assert copy["flag"].attrs["flag_meanings"] == stored["flag"].attrs["flag_meanings"]
    coarse = og.overview(path, tmp_path / "coarse.zarr", pixels=25, progress=False)
    side = stored.sizes["x"] // 25
    square = stored[name][10 * side : 11 * side, 10 * side : 11 * side]
    assert drawn(view.layer_map(coarse, "value"))[10, 10] == pytest.approx(float(square.mean()), rel=1e-5)


def test_a_balance_within_its_error_is_dotted(folder):
    balance = og.open_store(folder / "mass_balance.zarr").load()
    balance["balance_error"][:] = abs(balance["balance"]) * np.where(np.arange(50) < 20, 1, 0.1)
    figure = view.balance_map(balance)
    dotted = read_dotted(figure)
    np.testing.assert_array_equal(dotted[:, :20], np.isfinite(drawn(figure)[:, :20]))
    assert not dotted[:, 20:].any()
    assert any(text.startswith("dotted: not significant") for text in legend(figure))


def test_a_geotiff_keeps_values_with_a_warning_and_blanks_the_invalid(rates, tmp_path):
    rates["flag"][0], rates["flag"][1] = (find_bit(rates, warning=warning)[0] for warning in (True, False))
    with rasterio.open(og.export.to_geotiff(rates, tmp_path / "a.tif", variable=["dhdt", "flag"])) as file:
        values, flag = file.read()
        assert file.tags()["time_coverage_start"].startswith("2018-08-20")
    assert np.isfinite(values[0]).all()
    assert np.isnan(values[1]).all()
    np.testing.assert_array_equal(flag, rates["flag"])


def test_a_large_map_is_thinned_block_by_block_and_a_clipped_one_keeps_its_cells():
    box, read = GeoBox((2400, 3000), Affine(10, 0, 5e5, 0, -10, 5e6), "EPSG:32632"), []
    blocks = da.zeros(box.shape.yx, np.float32, chunks=600).map_blocks(
        lambda b: read.append(1) or b - 1, meta=np.ones(0)
    )
    rates = xr.Dataset({"dhdt": (("y", "x"), blocks)}, grid.georeference(box))
    figure = view.dhdt_map(rates)
    assert drawn(figure).shape == (800, 1000)
    assert figure.axes[0].images[0].get_extent() == pytest.approx([5e5, 5.3e5, 4.976e6, 5e6])
    assert "one cell in 3" in figure.axes[0].get_title()
    read.clear()
    with dask.config.set(scheduler="synchronous"):
        figure = view.dhdt_map(rates, clip=(501_000, 4_997_000, 502_000, 4_998_000))
    assert (np.isfinite(drawn(figure)).sum(), len(read)) == (100 * 100, 1)


def test_a_small_survey_fills_the_map_with_all_its_cells():
    box = GeoBox((900, 1500), Affine(10, 0, 5e5, 0, -10, 5e6), "EPSG:32632")
    values, flag = np.full(box.shape.yx, np.nan, np.float32), np.full(box.shape.yx, 2, np.uint16)
    values[100:200, 300:400], flag[100:200, 300:400], flag[200:240, 300:400] = -1, 0, 8
    flag[800:804, 1400:1404] = 8  # a cliff in the only DEM there
    about = {"flag_masks": [2, 8], "flag_meanings": "too_few_dates unresolved_outliers"}
    rates = xr.Dataset({"dhdt": (("y", "x"), values), "flag": (("y", "x"), flag, about)}, grid.georeference(box))
    figure = view.dhdt_map(rates)
    assert np.isfinite(drawn(figure)).sum() == 100 * 100
    assert figure.axes[0].images[0].get_extent() == pytest.approx([502_880, 504_120, 4_997_480, 4_999_120])
    assert "zoomed to the data" in figure.axes[0].get_title()
    assert "outline" in legend(view.dhdt_map(rates, outlines=rates["flag"] == 0, background=flag + 1.0))


def test_the_profile_has_the_true_surface_bed_and_speed(folder):
    y, x = MASS.glacier.centre_line(np.linspace(0.05, 0.9, 20))
    thickness = og.open_store(folder / "thickness.zarr")
    figure = view.ice_profile(folder / "series.zarr", thickness, list(zip(x, y)), when=0)
    table = figure.table
    assert abs(table["surface"] - MASS.surface(thickness.attrs["reference_time"], table["y"], table["x"])).max() < 4
    assert (abs(table["bed"] - MASS.bed(table["y"], table["x"])) < 3 * table["thickness_error"]).all()
    lines = {line.get_label(): line.get_ydata() for ax in figure.axes for line in ax.lines}
    for label, column in (("speed", "v"), ("surface", "surface"), ("bed", "bed")):
        np.testing.assert_allclose(lines[label], table[column], atol=0.01)
    depth = view.ice_profile(folder / "series.zarr", thickness[["thickness"]], list(zip(x, y))).axes[1]
    np.testing.assert_allclose(depth.lines[1].get_ydata(), -table["thickness"])


def test_discharge_has_two_kinds_of_error_and_shows_its_gap(folder):
    table = pd.read_csv(folder / "discharge.csv").drop(index=GAP)
    figure = view.plot_discharge(folder / "discharge.csv")
    band, points = figure.axes[0].containers
    np.testing.assert_allclose([bar.get_height() / 2 for bar in band], table["discharge_shared_error"])
    bars = [np.ptp(bar[:, 1]) / 2 for bar in points.lines[2][0].get_segments() if len(bar)]
    np.testing.assert_allclose(bars, table["discharge_date_error"])
    assert np.isnan(figure.axes[0].lines[0].get_ydata()[GAP])
    assert "no value" in legend(figure)


def test_discharge_of_overlapping_pairs_and_of_one_period(folder, tmp_path):
    table = pd.read_csv(folder / "discharge.csv").assign(name="$a^$", cover=0.8)
    pairs = view.plot_discharge(table.assign(start=table["start"][0]), width_mm=85, path=tmp_path / "a.pdf")
    assert {"no value", "less than 95 % measured"} <= set(legend(pairs))
    gates = table.assign(name=[f"gate {k}" for k in table.index]).drop(columns=["start", "end"])
    ax = view.plot_discharge(gates, names=["gate 0", f"gate {GAP}"]).axes[0]
    assert ax.patches[0].get_width() == table["discharge"][0]
    assert ax.texts[1].get_text().startswith("no value: too little")


def test_shifts_and_a_dem_that_is_not_aligned(folder):
    table = pd.read_csv(folder / "coregistration.csv")
    table.loc[3, "is_aligned"] = False
    figure = view.plot_shifts(table)
    east = figure.axes[0].containers[0].lines[0].get_ydata()
    np.testing.assert_allclose(east.astype(float), table["shift_x"].where(table["is_aligned"]))
    assert figure.axes[0].get_title() == "5 of 6 DEMs aligned"
    assert "not aligned" in legend(figure)


def test_bands_of_the_largest_glaciers(folder):
    table = pd.read_csv(folder / "elevation_change.csv")
    many = pd.concat(table.assign(name=f"G{k}", area=table["area"] * k) for k in range(1, 9))
    figure = view.plot_bands(many)
    values, heights = figure.axes[0].lines[0].get_data()
    np.testing.assert_allclose(values.astype(float), table["dhdt"])
    np.testing.assert_allclose(heights.astype(float), table["band_low"] + 25)
    assert legend(figure)[:6] == ["G8", "G7", "G6", "G5", "G4", "G3"]
    assert figure.axes[0].get_title().endswith("the largest 6 of 8")


@pytest.mark.parametrize(
    ("call", "words"),
    [
        (lambda folder: view.dhdt_map(folder / "series.zarr"), "must have the variable dhdt.*elevation.trend"),
        (lambda folder: view.dhdt_map(folder / "dhdt.zarr", show="speed"), "value, error, flag"),
        (lambda folder: view.layer_map(folder / "dhdt.zarr", "speed"), "value, error, flag, dhdt"),
        (lambda folder: view.speed_map(folder / "dhdt.zarr"), "vx"),
        (lambda folder: view.plot_bands(folder / "discharge.csv"), "lacks band_low"),
        (lambda folder: view.plot_discharge(folder / "discharge.csv", names="x"), "must be among"),
        (lambda folder: view.plot_discharge(folder / "absent.csv"), "absent.csv"),
        (lambda folder: view.plot_shifts(3), "must be a table"),
    ],
)
def test_the_wrong_result_is_refused_by_name(folder, call, words):
    with pytest.raises(OgiveError, match=f"(?s){words}"):
        call(folder)


def test_a_profile_beside_the_thickness_is_refused(folder):
    thickness = og.open_store(folder / "thickness.zarr").isel(x=slice(0, 5))
    with pytest.raises(ParameterError, match="cells with a thickness"):
        view.ice_profile(folder / "series.zarr", thickness, MASS.gate(0.5).coords[:])
