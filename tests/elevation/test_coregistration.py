"""`coregister` finds known shifts, states errors that cover them, and refuses what it cannot align."""

import logging
import pickle
import subprocess
import sys
import tracemalloc

import geopandas as gpd
import numpy as np
import pandas as pd
import pyproj
import pytest
import rasterio
import shapely
import xarray as xr
from affine import Affine
from odc.geo.geobox import GeoBox
from scipy import ndimage

import ogive as og
from ogive import elevation
from ogive.core import grid as grids
from ogive.core._tokenize.graphs import make_tokenizer
from ogive.elevation._coregistration import comparing, fitting
from ogive.elevation._coregistration.blocks import by_windows
from ogive.elevation._coregistration.moving import Move
from ogive.elevation._coregistration.reading import WindowedArray
from ogive.errors import GridError, ItemError, MaskError, ParameterError
from support import long
from support.spies import spy

PIXEL, WEST, NORTH, CRS = 30.0, 500_000.0, 5_000_000.0, "EPSG:32632"
SHAPE = (96, 120)
SHIFTS = np.array([[0, 0, 0], [41.0, -17.0, 3.0], [-130.0, 95.0, -6.0]])
ICE = gpd.GeoSeries([shapely.box(WEST + 1200, NORTH - 2000, WEST + 2100, NORTH - 900)], crs=CRS)
XYZ = ["shift_x", "shift_y", "shift_z"]
ERRORS = [f"{name}_error" for name in XYZ]


def hills(x, y, seed=0):
    random = np.random.default_rng(seed)
    waves = zip(np.geomspace(300, 6000, 12), *random.uniform(0, 2 * np.pi, (2, 12)), strict=True)
    return 1500 + sum(n / 40 * np.sin(2 * np.pi * (x * np.cos(a) + y * np.sin(a)) / n + p) for n, a, p in waves)


def make_grid(shape=SHAPE, west=WEST):
    return GeoBox(shape, Affine(PIXEL, 0, west, 0, -PIXEL, NORTH), CRS)


def make_stack(shifts=SHIFTS, terrain=hills, noise=0.5, shape=SHAPE, west=WEST):
    """DEMs that need these shifts; the ice thins by 4 m from each to the next."""
    coords = grids.georeference(make_grid(shape, west))
    x, y = np.meshgrid(coords["x"].values, coords["y"].values)
    random, layers = np.random.default_rng(1), []
    for k, ((east, north, up), sigma) in enumerate(zip(shifts, np.broadcast_to(noise, len(shifts)), strict=True)):
        thinning = 4 * k * shapely.contains_xy(ICE[0], x + east, y + north)
        layers.append(terrain(x + east - WEST, y + north - NORTH) - up - thinning + random.normal(0, sigma, shape))
    coords |= {
        "time": pd.date_range("2010", periods=len(shifts), freq="YS"),
        "scene_id": ("time", [f"dem{k}" for k in range(len(shifts))]),
    }
    return xr.Dataset({"elevation": (("time", "y", "x"), np.array(layers, np.float32), {"units": "m"})}, coords)


def write_raster(path, values, grid):
    profile = {"height": grid.height, "width": grid.width, "crs": str(grid.crs), "transform": grid.affine}
    with rasterio.open(path, "w", driver="GTiff", count=1, dtype=values.dtype, **profile) as file:
        file.write(values, 1)
    return path


def write_stack(folder, dems):
    folder.mkdir(exist_ok=True)
    for k, values in enumerate(dems["elevation"].values):
        write_raster(folder / f"dem_{2010 + k}0101.tif", values, grids.geobox_of(dems))
    return folder


def make_points(count, shape=SHAPE):
    random = np.random.default_rng(2)
    x, y = random.uniform(0, shape[1] * PIXEL, count), -random.uniform(0, shape[0] * PIXEL, count)
    heights = hills(x, y) + random.normal(0, 0.1, count)
    heights[::20] += 400  # clouds
    return gpd.GeoDataFrame({"elevation": heights}, geometry=gpd.points_from_xy(x + WEST, y + NORTH), crs=CRS)


def align(dems, **options):
    return elevation.shift_table(elevation.coregister(dems, **{"ice": ICE, "reference": 0, **options}))


def assert_found(table, shifts, px=0.05):
    misses = np.abs(table[XYZ].to_numpy() - shifts)
    assert (misses < [px * PIXEL, px * PIXEL, 0.3]).all(), table
    assert (misses <= 3.5 * table[ERRORS].to_numpy()).all(), table


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    dems = make_stack(noise=[0.5, 1.0, 2.0])
    dems["elevation"][1, 10:14, 20:30] = np.nan
    return write_stack(tmp_path_factory.mktemp("dems"), dems)


@pytest.fixture(scope="module")
def aligned(folder):
    return elevation.coregister(elevation.open_dems(folder), ice=ICE, reference="2010-01-01", tile=64)


@pytest.mark.slow
def test_shifts_are_found_and_applied(aligned):
    table = elevation.shift_table(aligned)
    assert_found(table, SHIFTS)
    assert list(table["note"]) == ["the reference", "", ""]
    assert (table["nmad_after"][1:] < table["nmad_before"][1:] / 5).all()
    assert table.attrs["units"]["shift_x"] == "m"
    change = (aligned["elevation"][2] - aligned["elevation"][0]).compute()
    assert abs(change.where(aligned["stable"]).mean()) < 0.05
    assert change.where(aligned["ice"].compute()).median() == pytest.approx(-8, abs=0.3)
    np.testing.assert_array_equal(aligned["ice"], og.masks.ice(ICE, aligned))
    np.testing.assert_array_equal(aligned["stable"], ~ndimage.maximum_filter(aligned["ice"].values, 5))


@pytest.mark.slow
def test_each_dem_gets_the_noise_that_it_has_after_the_shift(aligned):
    x, y = np.meshgrid(aligned["x"] - WEST, aligned["y"] - NORTH)
    actual = (aligned["elevation"] - hills(x, y)).where(aligned["stable"]).std(("y", "x"))
    np.testing.assert_allclose(aligned["dem_error"], actual, rtol=0.1)


@pytest.mark.slow
@pytest.mark.parametrize("form", ["chunks", *long("memory")])
def test_any_form_and_tiling_gives_the_same_bits(folder, aligned, form):
    dems = elevation.open_dems(folder)
    dems = dems.compute() if form == "memory" else dems.chunk(time=2, y=50, x=33)
    other = elevation.coregister(dems, ice=ICE, reference=0, tile=41)
    assert np.isfinite(other["elevation"]).mean() > 0.9
    xr.testing.assert_equal(other, aligned)


@pytest.mark.long
def test_windows_equal_blocks_and_identify_the_job(folder, aligned):
    indexed = by_windows(aligned["elevation"].variable)
    assert indexed.chunks is None
    key = [2, 1], slice(5, 70), slice(None, None, -3)
    np.testing.assert_array_equal(pickle.loads(pickle.dumps(indexed))[key], aligned["elevation"].values[key])
    assert by_windows((aligned["elevation"] + 1).variable).chunks is not None
    again, other = (elevation.coregister(elevation.open_dems(folder), ice=ICE, reference=k) for k in (0, 1))
    tokens = [make_tokenizer()(by_windows(ds["elevation"].variable)) for ds in (aligned, again, other)]
    assert tokens[0] == tokens[1] != tokens[2]


@pytest.mark.long
def test_store_is_explained_written_verified_and_used(aligned, tmp_path):
    assert og.explain(aligned).blocks == 3 * 2 * 2
    path = og.write(aligned, tmp_path / "aligned.zarr", progress=False)
    assert og.verify(path).empty
    stored = og.open_store(path)
    for name in ("elevation", "stable", "ice"):
        np.testing.assert_array_equal(stored[name], aligned[name])
    pd.testing.assert_frame_equal(elevation.shift_table(path), elevation.shift_table(aligned))
    again = elevation.coregister(path, ice=stored["ice"], reference=0)
    assert np.abs(elevation.shift_table(again)[XYZ].to_numpy()).max() < 0.03 * PIXEL


@pytest.mark.long
def test_another_process_completes_the_store(folder, aligned, tmp_path):
    path = og.write(aligned, tmp_path / "aligned.zarr", progress=False)
    ICE.to_file(tmp_path / "ice.gpkg")
    next((path / "elevation" / "c" / "1" / "0").iterdir()).unlink()
    assert len(og.verify(path, repair=True)) == 1
    script = (
        "import sys, ogive; from ogive.elevation import coregister, open_dems; _, dems, ice, path = sys.argv;"
        "ogive.write(coregister(open_dems(dems), ice=ice, reference=0, tile=64), path)"
    )
    subprocess.run([sys.executable, "-c", script, folder, tmp_path / "ice.gpkg", path], check=True)
    np.testing.assert_array_equal(og.open_store(path)["elevation"], aligned["elevation"])


@pytest.mark.long
@pytest.mark.parametrize("opener", [elevation.open_dems, og.open_stack])
def test_files_on_other_pixels_are_resampled_once(tmp_path, opener):
    write_stack(tmp_path, make_stack(SHIFTS[:1]))
    # Half a pixel beside the grid and half a pixel off: the right shift needs no interpolation at all.
    other = make_stack([[15.0, 0, 0]], west=WEST - 15, noise=3.0)
    write_raster(tmp_path / "dem_20110101.tif", other["elevation"].values[0], grids.geobox_of(other))
    dems = opener(tmp_path, grid=make_grid())
    first, second = (elevation.coregister(dems, stable=True, reference=0, tile=tile) for tile in (50, 1024))
    xr.testing.assert_equal(first, second)
    assert np.nanstd(first["elevation"].values[1] - other["elevation"].values[0]) < 0.5


@pytest.mark.slow
def test_xdem_finds_the_shift_that_the_linear_fit_refines(monkeypatch):
    starts = spy(monkeypatch, comparing, "_run_nuth_kaab")
    handlers = list(logging.getLogger().handlers)
    dems = make_stack(SHIFTS[1:2])
    monkeypatch.setattr(comparing.DemComparison, "search", lambda *_, **__: Move())
    align(make_stack(SHIFTS[:2]))
    align(dems, reference=make_points(1500))
    np.testing.assert_allclose([call.result for call in starts], [[17 / PIXEL, 41 / PIXEL]] * 2, atol=0.05)
    assert logging.getLogger().handlers == handlers


@pytest.mark.slow
def test_clouds_on_most_of_the_ground_and_a_large_shift():
    shifts = [[0, 0, 0], [-430.0, 260.0, 5.0]]
    dems = make_stack(shifts, shape=(150, 150))
    x, y = np.meshgrid(dems["x"], dems["y"])
    dems["elevation"][1] += np.where(hills(x, y, 5) > np.quantile(hills(x, y, 5), 0.45), hills(x, y, 6) - 900, 0)
    table = align(dems)
    assert_found(table, shifts)
    assert "left out as clouds" in table["note"][1]


@pytest.mark.slow
def test_strips_are_aligned_through_their_neighbours():
    shifts = np.vstack([SHIFTS, [20.0, 20.0, 1.0]])
    dems = make_stack(shifts, shape=(80, 400))
    for k, (first, last) in enumerate([(0, 130), (80, 240), (190, 320), (340, 400)]):
        dems["elevation"][k, :, :first] = dems["elevation"][k, :, last:] = np.nan
    aligned = elevation.coregister(dems, ice=ICE, reference="dem0")
    table = elevation.shift_table(aligned)
    assert_found(table[:3], SHIFTS)
    assert list(table["aligned_to"]) == ["", "dem0", "dem1", ""]
    assert table["shift_z_error"][2] > table["shift_z_error"][1]
    assert not table["is_aligned"][3]
    assert "shares no stable ground" in table["note"][3]
    assert aligned["elevation"][3].isnull().all()
    # Points reach the strip that overlaps no other.
    assert_found(align(dems, reference=make_points(3000, (80, 400))), shifts)


@pytest.mark.slow
def test_default_reference_is_a_sound_dem_and_feet_are_left_out(caplog):
    dems = make_stack(np.vstack([SHIFTS, SHIFTS[1] / 2]), noise=[0.5, 0.5, 8.0, 0.5])
    dems["elevation"][0] /= 0.3048
    table = align(dems, reference=None)
    assert table["note"].tolist().index("the reference") in (1, 3)
    assert table["is_aligned"].tolist() == [False, True, True, True]
    assert "it is in feet" in table["note"][0]
    assert "it is in feet" in caplog.text
    assert "as noisy as the others" in table["note"][2]
    with pytest.raises(ItemError, match="the reference is in feet"):
        align(dems)


@pytest.mark.slow
def test_a_copy_does_not_make_a_dem_look_exact():
    table = align(make_stack(SHIFTS[:2]).isel(time=[0, 0, 1]))
    assert "same heights as dem0" in table["note"][1]
    assert (table["dem_error"] > 0.3).all()


@pytest.mark.slow
def test_points_move_the_whole_stack():
    shifts = SHIFTS + np.array([25.0, -35.0, 2.0])
    table = align(make_stack(shifts), reference=make_points(400))
    assert_found(table, shifts)
    assert (table["relative_z_error"] < table["shift_z_error"]).all()
    few = align(make_stack(SHIFTS[:1] + 1.0), reference=make_points(30))
    assert few["shift_x"][0] == 0
    assert np.isnan(few["shift_x_error"][0])
    assert "too few" in few["note"][0]
    assert few["shift_z"][0] == pytest.approx(1, abs=3 * few["shift_z_error"][0])
    with pytest.raises(ItemError, match="too little stable ground"):
        align(make_stack(SHIFTS[:1]), reference=make_points(6))


@pytest.mark.long
@pytest.mark.parametrize("form", ["file", "array"])
def test_another_dem_on_another_grid_is_the_reference(tmp_path, form):
    truth = make_stack(SHIFTS[:1], west=WEST - 307, shape=(96, 140), noise=0.1)
    path = write_raster(tmp_path / "lidar.tif", truth["elevation"].values[0], grids.geobox_of(truth))
    table = align(make_stack(SHIFTS[1:]), reference=path if form == "file" else truth["elevation"][0])
    assert_found(table, SHIFTS[1:])


def test_an_undated_dem_in_a_folder_of_references_is_named(tmp_path):
    dems = make_stack(SHIFTS[:1])
    path = write_raster(tmp_path / "lidar.tif", dems["elevation"].values[0], grids.geobox_of(dems))
    with pytest.raises(ItemError) as raised:
        align(dems, reference=tmp_path)
    assert raised.value.what == f"file {path}"


@pytest.mark.slow
def test_reference_above_another_datum_is_converted_or_refused(tmp_path):
    geoid = tmp_path / "geoid.tif"
    write_raster(geoid, np.full((40, 40), 47, np.float32), GeoBox((40, 40), Affine(0.1, 0, 7, 0, -0.1, 47), 4326))
    dems, other = make_stack(SHIFTS[1:2]), make_stack([[0, 0, 47.0]])
    other["elevation"].attrs["vertical_datum"] = "LN02"
    with pytest.raises(ParameterError, match="known vertical datum"):
        align(dems, reference=other)
    dems["elevation"].attrs["vertical_datum"] = "ellipsoid"
    assert_found(align(dems, reference=other, geoid=geoid), SHIFTS[1:2])


@pytest.mark.slow
def test_large_offset_suggests_a_datum_only_if_that_is_unknown():
    dems = make_stack([[0, 0, 0], [0, 0, -48.0]])
    assert "-48 m suggests another vertical datum" in align(dems)["note"][1]
    dems["elevation"].attrs["vertical_datum"] = "ellipsoid"
    assert align(dems)["note"][1] == ""


@pytest.mark.slow
@pytest.mark.parametrize("slope", [0.0, 0.2])
def test_flat_or_uniform_ground_gives_only_a_height(slope):
    row = align(make_stack([[0, 0, 0], [20.0, 10.0, 3.0]], lambda x, y: 500 + slope * x)).iloc[1]
    assert row["is_aligned"]
    assert "vertical shift only" in row["note"]
    assert ("(11 degrees) are too uniform" if slope else "too flat") in row["note"]
    assert row["shift_x"] == row["shift_y"] == 0
    assert np.isnan(row["shift_x_error"])
    assert row["shift_z"] == pytest.approx(3 - 20 * slope, abs=0.05)
    assert abs(row["shift_z"] - 3) < 3 * row["shift_z_error"]


@pytest.mark.slow
def test_straight_valley_gives_only_the_shift_across_it():
    row = align(make_stack([[0, 0, 0], [30.0, -10.0, 3.0]], lambda x, y: 0.2 * np.hypot(x + y - 300, 100))).iloc[1]
    assert "only along 45 degrees" in row["note"]
    np.testing.assert_allclose(row[XYZ].to_numpy(float), [10, 10, 3], atol=0.3)


@pytest.mark.slow
def test_constant_sea_is_not_stable_ground():
    dems = make_stack(SHIFTS[:2])
    dems["elevation"][:, :, :85] = 0
    aligned = elevation.coregister(dems, ice=ICE, reference=0, tile=50)
    assert_found(elevation.shift_table(aligned), SHIFTS[:2])
    assert not aligned["stable"][:, :85].any()
    assert aligned["stable"][:, 85:].all()
    assert (aligned["dem_error"] > 0.3).all()


@pytest.mark.slow
def test_tilt_is_reported_and_removed_on_request():
    dems = make_stack(SHIFTS[:2])
    dems["elevation"][1] += 0.002 * (dems["x"] - dems["x"].mean()) - 0.001 * (dems["y"] - dems["y"].mean())
    assert "which tilt=True removes" in align(dems)["note"][1]
    aligned = elevation.coregister(dems, ice=ICE, reference=0, tilt=True, tile=50)
    np.testing.assert_allclose([aligned["tilt_x"][1], aligned["tilt_y"][1]], [-2, 1], atol=0.03)
    assert aligned["elevation"].diff("time").where(aligned["stable"]).std() < 0.8


@pytest.mark.long
def test_dems_that_cannot_be_aligned_say_why(monkeypatch):
    dems = make_stack([[0, 0, 0], [10.0, 0, 0], [0, 0, 900.0], [200.0, 0, 0], [0, 0, 0], [0, 0, 0], [0, 0, 0]])
    dems["elevation"][4] = make_stack(SHIFTS[:1], lambda x, y: hills(x, y, 9))["elevation"].values[0]
    dems["elevation"][5] = np.nan
    dems["elevation"][6, 8:] = dems["elevation"][6, :, 8:] = np.nan
    table = align(dems, max_shift=150)
    assert table["is_aligned"].tolist() == [True] * 2 + [False] * 5
    reasons = ["offset of 900 m", "shift of 200 m", "does not match", "no heights on stable", "too little stable"]
    assert all(reason in note for reason, note in zip(reasons, table["note"][2:], strict=True)), table["note"].tolist()
    assert table[[*XYZ, "dem_error"]][2:].isna().all(axis=None)
    monkeypatch.setattr(fitting, "_ROUNDS", 1)
    with pytest.raises(ItemError, match="did not converge"):
        align(dems.isel(time=[0, 1]))


@pytest.mark.long
def test_masks_come_as_outlines_arrays_or_files(aligned, tmp_path):
    dems, mask = make_stack(SHIFTS[:2]), aligned["ice"].compute()
    file = write_raster(tmp_path / "ice.tif", mask.values.astype(np.uint8), make_grid())
    for ice in ({"tongue": ICE.to_crs(4326)}, mask.values, file):
        np.testing.assert_array_equal(elevation.coregister(dems, ice=ice)["stable"], aligned["stable"])
    south_up = elevation.coregister(dems.isel(y=slice(None, None, -1)), ice=mask.values[::-1])
    np.testing.assert_array_equal(south_up["ice"], mask)
    assert south_up["shift_y"].diff("time") == pytest.approx(SHIFTS[1, 1], abs=1)
    rock = elevation.coregister(dems, stable=~mask, water=(WEST, NORTH - 600, WEST + 900, NORTH), buffer=0)
    assert "ice" not in rock
    assert int(rock["stable"].sum()) == int((~mask).sum()) - 20 * 30


@pytest.mark.parametrize(
    ("options", "error", "words"),
    [
        ({"ice": None}, ParameterError, "needs to know the stable ground"),
        ({"ice": ICE.translate(50_000)}, MaskError, "must cover a pixel"),
        ({"ice": ICE.buffer(9000)}, MaskError, "must leave stable ground"),
        ({"ice": np.ones((3, 3), bool)}, GridError, "shape"),
        ({"reference": 7}, ParameterError, "position of one of the 3"),
        ({"reference": "1999"}, ParameterError, "date of one DEM"),
        ({"reference": "best"}, ParameterError, "must be a DEM or points"),
        ({"max_shift": -1}, ParameterError, "at least 0"),
        ({"tile": 0}, ParameterError, "at least 1"),
    ],
)
def test_bad_arguments_are_refused(options, error, words):
    with pytest.raises(error, match=words):
        align(make_stack(), **options)


def test_bad_stacks_are_refused():
    dems = make_stack()
    with pytest.raises(ParameterError, match="at least two DEMs"):
        align(dems.isel(time=[0]))
    with pytest.raises(ParameterError, match="must be a length"):
        align(dems.assign(elevation=dems["elevation"].assign_attrs(units="K")))
    with pytest.raises(ParameterError, match="variable elevation"):
        align(dems.rename(elevation="z"))
    with pytest.raises(ParameterError, match="must hold shifts"):
        elevation.shift_table(dems)


class EndlessHills(WindowedArray):
    dtype = np.dtype(np.float32)

    def __init__(self, side):
        self.shape, self.pixels_read = (2, side, side), 0

    def read(self, layer, box):
        self.pixels_read += box[2] * box[3]
        y, x = np.ogrid[box[0] : box[0] + box[2], box[1] : box[1] + box[3]]
        east, north, up = SHIFTS[layer]
        return (90 * np.sin((x * PIXEL + east) / 310) + 70 * np.cos((north - y * PIXEL) / 270) - up).astype(np.float32)


@pytest.mark.long
def test_a_large_grid_is_only_sampled(aligned):
    heights = EndlessHills(20_000)
    coords = {**grids.georeference(make_grid(heights.shape[1:])), "time": pd.date_range("2010", periods=2)}
    tracemalloc.start()
    table = align(xr.Dataset({"elevation": heights.as_variable()}, coords))
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert_found(table, SHIFTS[:2])
    assert heights.pixels_read < 3e6
    assert peak < 100e6


@pytest.mark.long
def test_srtm_known_shift(data):
    files = [data / "truth/srtm_known_shift" / f"srtm_{name}.tif" for name in ("ref", "blurred_and_shifted")]
    dems = elevation.open_dems(files, dates=["2000-02-11", "2000-02-12"])
    row = elevation.shift_table(elevation.coregister(dems, stable=True, reference=0)).iloc[1]
    # The shift at the centre, in the files' pixels of 3 arc seconds.
    to_degrees = pyproj.Transformer.from_crs(str(grids.geobox_of(dems).crs), 4326, always_xy=True).transform
    x, y = float(dems["x"].mean()), float(dems["y"].mean())
    east, north = np.subtract(to_degrees(x + row["shift_x"], y + row["shift_y"]), to_degrees(x, y)) * 1200
    print(f"srtm_known_shift: {east:.3f} columns, {-north:.3f} rows")  # noqa: T201, the figure of the manual
    assert (east, -north) == pytest.approx((3, 5), abs=0.05)
    assert abs(row["shift_z"]) < 0.2
    assert row["nmad_after"] < 5


@pytest.mark.long
def test_errors_cover_known_shifts_of_real_terrain(data):
    with rasterio.open(data / "dem/columbia/dem_Columbia.tif") as file:
        spline = ndimage.spline_filter(file.read(1)[20:260, 290:530].astype(float) * PIXEL / 100, 5)
    random, misses, errors = np.random.default_rng(0), [], []

    def terrain(x, y):
        fields = [ndimage.gaussian_filter(random.normal(size=(300, 300)), n, mode="wrap") for n in (3, 20, 8)]
        near, far, clouds = ((field / field.std())[:160, :160] for field in fields)
        heights = ndimage.map_coordinates(spline, [40 - y / PIXEL, 40 + x / PIXEL], order=5, prefilter=False)
        return heights + near + 0.5 * far + np.where(clouds > 1.3, 200 * clouds, 0)

    for _ in range(20):
        shifts = np.vstack([[0, 0, 0], random.uniform(-1, 1, (3, 3)) * [100, 100, 8]])
        table = align(make_stack(shifts, terrain, noise=1.0, shape=(160, 160)))[1:]
        misses.append(table[XYZ].to_numpy() - shifts[1:])
        errors.append(table[ERRORS].to_numpy())
    misses, errors = np.concatenate(misses), np.concatenate(errors)
    rmse, width = (np.sqrt((values**2).mean(0)) for values in (misses, errors))
    coverage = (np.abs(misses) < 1.96 * errors).mean(0)
    print(f"x, y, z [m]: bias {misses.mean(0)}, RMSE {rmse}, stated {width}, coverage {coverage}")  # noqa: T201
    assert (rmse < [0.05 * PIXEL, 0.05 * PIXEL, 0.4]).all()
    assert (width < 3 * rmse).all()
    assert coverage.mean() >= 0.8
