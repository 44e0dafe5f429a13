"""`track_rift` on synthetic rifts with exact truth, and on real ones of the Ross Ice Shelf."""

import geopandas as gpd
import numpy as np
import pytest
import shapely
import xarray as xr
from affine import Affine
from benchmarks.structure import rifts as benchmark
from odc.geo.geobox import GeoBox
from PIL import Image

import ogive as og
from ogive.core.grid import georeference
from ogive.cube import quality
from ogive.errors import ParameterError
from ogive.structure import track_rift
from ogive.structure._rifts.pixels import RiftScene
from support import long
from support.spies import spy
from support.synthetic.rifts import Rift

RIFT = Rift(scenes=2)


@pytest.fixture(scope="module")
def cube():
    return RIFT.cube()


@pytest.fixture(scope="module")
def first(cube):
    return track_rift(cube.isel(time=0), RIFT.point()).iloc[0]


def assert_on_rift(table, rift, scenes=None):
    """The lines lie on the true axis, and the lengths agree within their errors."""
    truth = rift.truth()
    for k in range(rift.scenes) if scenes is None else scenes:
        row, true = table.iloc[k], truth.iloc[k]
        assert abs(row["length"] - true["length"]) < 3 * row["length_error"], row["note"]
        assert np.median(shapely.distance(shapely.points(row.geometry.coords), true.geometry)) < 1.5 * rift.pixel


def assert_empty(table, note):
    assert table.is_empty.all()
    assert table[["length", "min_length", "tip_x", "opening", "advance"]].isna().all(axis=None)
    assert table["note"].str.contains(note).all(), table["note"].tolist()


@pytest.mark.long
def test_accuracy_and_coverage_over_seeds():
    misses = benchmark.measure(range(100, 130))
    scores = benchmark.score(misses)
    assert (scores["valid"] == 1).all()
    assert misses["tip"].median() < 2
    assert np.sqrt((misses["percent"] ** 2).mean()) < 3
    assert scores.loc["opening", "rmse"] < 0.25
    assert (scores["in 1 sigma"] >= 0.6).all()
    assert (scores["in 2 sigma"] >= 0.85).all()
    assert scores.loc["tip", "error"] < 2 * scores.loc["tip", "rmse"]


@pytest.mark.slow
def test_the_error_of_an_invisible_tip_says_so(first):
    rift = Rift(scenes=1, opening=(30, 30))
    table = track_rift(rift.cube(), rift.point())
    assert_on_rift(table, rift)
    assert table["tip_error"][0] > max(1.5 * first["tip_error"], 3 * rift.pixel)
    assert "thinner than the sensor sees" in table["note"][0]
    assert np.isnan(table["opening"][0])
    assert "too narrow" in table["note"][0]


@pytest.mark.slow
@pytest.mark.parametrize("world", [{"neighbour": 300, "sun": True}, *long({"opening": (400, 700)}, {"sea": False})])
def test_without_velocity_it_keeps_to_the_rift_that_moves_as_far_as_to_its_neighbour(world):
    rift = Rift(1, scenes=3, days=180, **world)
    table = track_rift(rift.cube(), rift.point(0.6))
    assert_on_rift(table, rift)
    assert table["advance"].isna().all()
    site = np.array(rift.point(0.6 * rift.length[0] / rift.length[1], 2))
    assert np.hypot(*(table[["opening_x", "opening_y"]].iloc[2] - site)) < 4 * rift.pixel


@pytest.mark.slow
def test_clouds_give_gaps_and_lower_bounds():
    rift = Rift(2, scenes=5, days=60, neighbour=300, clouds=((1, 1, 600), (2, 0.3, 500), (3, 0.5, 6000)))
    table, truth = track_rift(rift.cube(), rift.point(0.3), velocity=rift.velocity()), rift.truth()
    assert_on_rift(table, rift, [0, 2, 4])
    assert table.loc[1, ["length", "tip_x", "advance"]].isna().all()
    assert table["note"][1] == "the tip is under cloud or has no data"
    assert 0.7 < table["min_length"][1] / truth["length"][1] < 1
    assert np.isnan(table["opening"][2])
    assert "not seen where its opening is measured" in table["note"][2]
    assert_empty(table.iloc[[3]], "under cloud")
    assert abs(table["advance"][4] - truth["advance"][4]) < 3 * table["advance_error"][4]


@pytest.mark.slow
@pytest.mark.parametrize("cloud", [(1, 1, 700), *long((1, 0.3, 1900))])
def test_a_cloud_that_the_mask_misses_gives_no_shorter_rift_and_no_neighbour(cloud):
    rift = Rift(scenes=2, length=(4200, 4200), neighbour=300, clouds=(cloud,), masked=False)
    table = track_rift(rift.cube(), rift.point())
    assert np.isfinite(table["length"]).tolist() == [True, False]
    assert "not seen as far as before" in table["note"][1] or table.is_empty[1]


@pytest.mark.slow
def test_ends_beyond_the_image_give_lower_bounds(cube):
    row = track_rift(cube.isel(time=1, x=slice(0, 150)), RIFT.point(scene=1)).iloc[0]
    assert row["note"] == "the tip is beyond the image"
    assert np.isnan([row["length"], row["tip_x"]]).all()
    assert 3300 < row["min_length"] < RIFT.length[1]
    table = track_rift(cube.isel(x=slice(50, None)), RIFT.point(), velocity=RIFT.velocity())
    assert table["note"].str.contains("the root is beyond the image").all()
    assert table["length"].isna().all()
    assert table["advance"][1] == pytest.approx(1500, abs=3 * table["advance_error"][1])


@pytest.mark.slow
def test_a_start_on_ice_or_water_gives_empty_rows_and_a_warning(cube, caplog):
    for row, column in [(120, 100), (20, 200), (100, 8), (110, 24), (90, 170)]:
        start = float(cube["x"][column]), float(cube["y"][row])
        assert_empty(track_rift(cube, start), "no rift is seen at the start on 2020-01-05")
    assert "raise tolerance=" in caplog.text
    assert_empty(track_rift(xr.ones_like(cube["image"]), RIFT.point()), "no rift")
    assert_empty(track_rift(cube["image"] * np.nan, RIFT.point()), "no data")


@pytest.mark.slow
def test_a_start_under_cloud_needs_a_velocity_or_a_date():
    rift = Rift(scenes=2, clouds=((0, 0.5, 6000),))
    cube = rift.cube()
    assert_empty(track_rift(cube, rift.point()), "the start is under cloud")
    table = track_rift(cube, rift.point(), velocity=rift.velocity())
    assert_empty(table.iloc[[0]], "under cloud")
    assert_on_rift(table, rift, [1])


@pytest.mark.slow
def test_a_start_of_a_later_date_is_followed_back(cube):
    table = track_rift(cube.isel(time=[1, 0]), RIFT.point(0.3, scene=1), date="2020-04-10", velocity=RIFT.velocity())
    assert (table["time"] == RIFT.times).all()
    assert_on_rift(table, RIFT)
    assert table["advance"][0] == 0


@pytest.mark.slow
def test_a_rough_line_in_degrees_leads_over_a_cloud():
    rift = Rift(3, scenes=1, neighbour=450, clouds=((0, 0.4, 500),))
    rough = shapely.LineString(np.add([rift.point(place) for place in (0.9, 0.6, 0.3, 0.1)], [0, 90]))
    table = track_rift(rift.cube(), gpd.GeoSeries([rough], crs=3031).to_crs(4326))
    assert_on_rift(table, rift)
    assert table["tip_x"][0] > rift.point(0.9)[0]


@pytest.mark.slow
def test_the_tip_can_be_chosen():
    rift = Rift(scenes=1, sea=False)
    tips = [track_rift(rift.cube(), rift.point(), tip=tip)["tip_x"][0] for tip in (None, rift.point(0.1))]
    assert tips == pytest.approx([rift.point(1)[0], rift.point(0)[0]], abs=5 * rift.pixel)


@pytest.mark.slow
def test_a_rift_is_bright_to_a_radar(cube, first):
    image = (-cube["image"][0]).assign_attrs(units="dB")
    assert track_rift(image, RIFT.point())["length"][0] == pytest.approx(first["length"])


@pytest.mark.slow
def test_a_floor_that_the_mask_calls_shadow_hides_nothing(cube, first):
    scene = cube.isel(time=0)
    scene = scene.assign(mask=((scene["image"] < 0.5) & (scene["x"] > RIFT.point(0.05)[0])) * np.uint8(quality.SHADOW))
    assert track_rift(scene, RIFT.point())["length"][0] == pytest.approx(first["length"])


@pytest.mark.slow
def test_lengths_are_on_the_ground(cube, first):
    mercator = GeoBox(RIFT.shape, Affine(60, 0, 0, 0, -60, 8_404_000), "EPSG:3857")
    image = xr.DataArray(cube["image"].values[0], georeference(mercator), ("y", "x"))
    left, top = RIFT.grid.affine.c, RIFT.grid.affine.f
    row = track_rift(image, (2 * (RIFT.point()[0] - left), 8_404_000 + 2 * (RIFT.point()[1] - top))).iloc[0]
    assert [row["length"], row["opening"]] == pytest.approx([first["length"], first["opening"]], rel=0.01)


@pytest.mark.slow
@pytest.mark.parametrize(("vx", "vy", "is_stripe"), [(-600, 50, True), (400, 400, False), (0, 0, False)])
def test_a_line_along_the_flow_may_be_a_flow_stripe(cube, vx, vy, is_stripe):
    velocity = RIFT.velocity()
    velocity = velocity.assign(vx=xr.full_like(velocity["vx"], vx), vy=xr.full_like(velocity["vy"], vy))
    table = track_rift(cube.isel(time=[0]), RIFT.point(), velocity=velocity)
    assert_on_rift(table, RIFT, [0])
    assert ("flow stripe" in table["note"][0]) == is_stripe


@pytest.mark.slow
def test_a_velocity_without_values_gives_no_advance(cube):
    table = track_rift(cube, RIFT.point(), velocity=RIFT.velocity() * np.nan)
    assert_on_rift(table, RIFT)
    assert np.isnan(table["advance"][1])
    assert "the velocity has no values" in table["note"][1]


@pytest.mark.long
def test_files_give_the_same_and_the_table_can_be_saved(tmp_path, first):
    paths = RIFT.write(tmp_path / "scenes")
    table = track_rift(og.open_cube(og.local_items(tmp_path / "scenes")), RIFT.point())
    assert_on_rift(table, RIFT)
    assert track_rift(paths[0], RIFT.point())["length"][0] == pytest.approx(first["length"], abs=15)
    table.to_file(tmp_path / "rift.gpkg")
    assert gpd.read_file(tmp_path / "rift.gpkg")["length"].tolist() == table["length"].tolist()


@pytest.mark.long
def test_only_tiles_around_the_rift_are_read(cube, first, monkeypatch):
    wide = np.pad(cube["image"].values[0], ((1950, 2000), (1950, 2000)), constant_values=np.nan)
    corner = RIFT.grid.affine
    geobox = GeoBox(wide.shape, Affine(30, 0, corner.c - 1950 * 30, 0, -30, corner.f + 1950 * 30), "EPSG:3031")
    reads = spy(monkeypatch, RiftScene, "_read")
    table = track_rift(xr.DataArray(wide, georeference(geobox), ("y", "x")), RIFT.point())
    assert table["length"][0] == pytest.approx(first["length"], abs=first["length_error"])
    tiles = [read.arguments[1:] for read in reads]
    assert len(tiles) == len(set(tiles)) < 0.15 * wide.size / 256**2


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"start": (0.0, 5e6)}, "start: must lie on the image"),
        ({"start": [(0.0, 5e6), (10.0, 5e6)]}, "start: must lie on the image"),
        ({"start": (np.nan, 1.0)}, "start: must be one point or one line"),
        ({"start": shapely.Point(RIFT.point()).buffer(300)}, "start: must be one point or one line"),
        ({"tip": [RIFT.point(0), RIFT.point(1)]}, "tip: must be one point"),
        ({"tolerance": -1}, "tolerance: must be a number above 0"),
        ({"shade": "grey"}, "shade: must be"),
        ({"date": "soon"}, "date"),
        ({"velocity": RIFT.velocity()[["v"]]}, "velocity: needs maps of vx and vy"),
        (
            {"velocity": RIFT.velocity().pipe(lambda v: v.assign(vx=v["vx"].assign_attrs(units="pixel")))},
            "must be a speed",
        ),
    ],
)
def test_bad_arguments_are_refused(cube, arguments, message):
    with pytest.raises(ParameterError, match=message):
        track_rift(cube, **{"start": RIFT.point(), **arguments})


def test_scenes_need_dates(cube):
    with pytest.raises(ParameterError, match="needs a date for each scene"):
        track_rift(cube.drop_vars("time"), RIFT.point())


@pytest.mark.slow
def test_real_rifts_of_the_ross_ice_shelf(data):
    """The columns of the ends are model-labelled, from the picture; the second rift has neighbours 8 px away."""
    path = data / "truth/antarctic_fractures/ross/frac_ross.tif"
    with Image.open(path) as file:
        pixels = np.array(file)
    geobox = GeoBox(pixels.shape, Affine(125, 0, 1_400_000, 0, -125, 1_500_000), "EPSG:3031")
    image = xr.DataArray(pixels, georeference(geobox), ("y", "x"))

    def track(column, row):
        return track_rift(image, (float(image["x"][column]), float(image["y"][row])))

    for start, ends in [((500, 652), (359, 660)), ((600, 747), (355, 757))]:
        left, _, right, _ = (track(*start).total_bounds - 1_400_000) / 125
        assert (left, right) == pytest.approx(ends, abs=6)
    for ice in [(750, 660), (250, 800), (700, 900)]:
        assert_empty(track(*ice), "no rift")
