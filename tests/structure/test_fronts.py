"""Calving fronts: found in a synthetic fjord and in real scenes, measured in a box, and applied to velocities."""

import logging

import dask
import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import shapely
import xarray as xr
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import flags
from ogive.cube import quality
from ogive.errors import ParameterError
from ogive.structure import find_fronts, flag_beyond_front, front_positions
from ogive.validate._why import coverage
from ogive.view.maps import reason_entries, reasons
from support import long
from support.synthetic.calving import Fjord

FJORD = Fjord(seed=7, retreat=1500)
LINE = FJORD.centreline
BACKWARDS = LINE.reverse()
DATES = ["2020-06-01", "2020-06-17", "2020-07-03", "2020-07-19"]
X, Y = 500_000.0, 6_690_000.0
AXIS = [(X, Y), (X + 3000, Y)]


def traces(*lines, **columns):
    """Lines in metres from the start of `AXIS`."""
    shapes = [shapely.LineString(np.add(line, (X, Y))) for line in lines]
    return gpd.GeoDataFrame(columns or {"date": DATES[: len(lines)]}, geometry=shapes, crs=32607)


def straight(distance):
    return [(distance, -600), (distance, 600)]


@pytest.fixture(scope="module")
def scenes(tmp_path_factory):
    folder = tmp_path_factory.mktemp("fjord")
    FJORD.write(folder, DATES)
    return folder


@pytest.fixture(scope="module")
def found(scenes):
    return find_fronts(og.open_cube(og.local_items(scenes)), LINE)


@pytest.fixture(scope="module")
def pairs(scenes):
    cube = og.open_cube(og.local_items(scenes))
    return og.track(cube, og.make_pairs(cube, days=(5, 40)), og.NCC(chip=16, search=8, step=8)).compute()


@pytest.mark.slow
def test_a_clear_front_is_found_to_a_fraction_of_a_pixel(found):
    assert found["note"].tolist() == [""] * 4
    for date, line in zip(DATES, found.geometry, strict=True):
        x, y = shapely.get_coordinates(line).T
        miss = x - FJORD.front_x(date, y)
        assert np.sqrt(np.mean(miss**2)) < 0.3 * FJORD.pixel
        assert np.abs(miss).max() < FJORD.pixel
    series = front_positions(found, LINE)
    np.testing.assert_allclose(series["position"], [FJORD.position(date) for date in DATES], atol=2)
    assert (series["cover"] == 1).all()


@pytest.mark.slow
@pytest.mark.parametrize("condition", ["icebergs", *long("brash", "haze", "moraine")])
def test_the_front_is_found_despite(condition):
    series = front_positions(find_fronts(FJORD.cube(DATES[:2], condition), LINE), LINE)
    np.testing.assert_allclose(series["position"], [FJORD.position(date) for date in DATES[:2]], atol=15)


@pytest.mark.slow
@pytest.mark.parametrize("condition", ["melange", *long("tabular", "sea_ice", "shadow", "cloud")])
def test_a_hidden_front_is_right_or_missing_with_a_reason(condition):
    series = front_positions(find_fronts(FJORD.cube(DATES[:2], condition), LINE), LINE)
    for date, row in zip(DATES, series.itertuples(), strict=False):
        assert row.note if np.isnan(row.position) else abs(row.position - FJORD.position(date)) < 2 * row.position_error


@pytest.mark.slow
@pytest.mark.parametrize(
    "surface", ["constant", "void", "ice and black margin", *long("water", "ice", "ice and shadow")]
)
def test_one_surface_alone_has_no_front(surface):
    start = {"water": "1990-01-01"}.get(surface, "2050-01-01")
    image = Fjord(start=start).cube(DATES[:1])["image"].isel(time=0)
    is_east = image["x"] > 501_800
    changed = {
        "constant": image * 0 + 0.8,
        "void": image * np.nan,
        "ice and black margin": image.where(~is_east, 0),
        "ice and shadow": image.where(~is_east, 0.25 * image),
    }
    fronts = find_fronts(changed.get(surface, image), LINE)
    assert fronts.is_empty.all()
    assert front_positions(fronts, LINE)["note"][0] == fronts["note"][0] != ""


@pytest.mark.slow
@pytest.mark.parametrize("noise", [0, 0.02])
def test_ice_without_texture_has_a_front_too(noise):
    image = FJORD.cube(DATES[:1])["image"].isel(time=0)
    is_ice = image["x"].values < FJORD.front_x(DATES[0], image["y"].values[:, None])
    image = image.copy(data=np.where(is_ice, 0.8, 0.1) + np.random.default_rng(0).normal(0, noise, image.shape))
    series = front_positions(find_fronts(image, LINE), LINE)
    assert series["position"][0] == pytest.approx(FJORD.position(DATES[0]), abs=3)


@pytest.mark.slow
def test_the_cloud_mask_hides_its_part_of_the_front():
    cube = FJORD.cube(DATES[:2])
    mask = np.zeros(cube["image"].shape, np.uint8)
    mask[0, 60:85, 150:220] = mask[1, :, 150:220] = quality.CLOUD
    series = front_positions(find_fronts(cube.assign(mask=(cube["image"].dims, mask)), LINE), LINE)
    assert 0.6 < series["cover"][0] < 0.76
    assert abs(series["position"][0] - FJORD.position(DATES[0])) < 2 * series["position_error"][0]
    assert np.isnan(series["position"][1])
    assert all("cloud" in note for note in series["note"])


@pytest.mark.slow
def test_a_reversed_centreline_is_named(scenes, pairs):
    with pytest.raises(ParameterError, match="reverse it"):
        find_fronts(scenes / "20200617.tif", BACKWARDS, velocity=pairs)
    fronts = find_fronts(scenes / "20200617.tif", BACKWARDS)
    assert "reverse" not in fronts["note"][0]
    assert fronts["time"][0] == pd.Timestamp("2020-06-17")


@pytest.mark.slow
def test_neither_the_unit_nor_the_order_of_axes_matters():
    cube = FJORD.cube(DATES[:2])
    other = (30_000 * cube + 5000).isel(y=slice(None, None, -1), time=[1, 0]).transpose("x", "y", "time")
    first, second = find_fronts(cube, LINE), find_fronts(other, LINE.to_crs(4326))
    assert not first.is_empty.any()
    assert first.hausdorff_distance(second).max() < 0.1


@pytest.mark.slow
def test_fine_pixels_are_averaged():
    fjord = Fjord(shape=(320, 520), pixel=5)
    series = front_positions(find_fronts(fjord.cube(DATES[:1]), fjord.centreline), fjord.centreline)
    assert series["position"][0] == pytest.approx(fjord.position(DATES[0]), abs=3)


def test_only_the_surroundings_of_the_box_are_read():
    cube, rows = FJORD.cube(DATES[:1]).chunk(y=16), []

    def note_rows(block, block_id=None):
        rows.append(block_id[1])
        return block

    image = cube["image"].copy(data=cube["image"].data.map_blocks(note_rows, meta=np.empty((0, 0, 0), "f4")))
    assert not find_fronts(image, LINE, width=300).is_empty.any()
    assert set(rows) == {4, 5, 6, 7}


@pytest.mark.parametrize(
    ("line", "width", "message"),
    [
        (LINE, -1, "above 0"),
        (LINE, 50, "16 pixels"),
        (LINE, 1e7, "size of the image"),
        (AXIS, 1000, "on the image"),
        ([(501_000, 6_699_000), (501_100, 6_699_000)], 1000, "48 pixels"),
    ],
)
def test_a_useless_box_is_refused(line, width, message):
    with pytest.raises(ParameterError, match=message):
        find_fronts(FJORD.cube(DATES[:1]), line, width=width)


def test_the_position_is_the_area_by_the_width():
    folded = [(1000, -600), (1000, 200), (1200, 200), (1200, -200), (1500, -200), (1500, 600)]
    area = 1000 * 700 + 1500 * 300 + 300 * 400
    series = front_positions(traces(folded, folded[::-1]), AXIS)
    np.testing.assert_allclose(series["position"], area / 1000, atol=0.01)


def test_the_box_follows_a_bend():
    angle = np.linspace(0, np.pi / 2, 200)
    arc = shapely.LineString(np.column_stack([X + 4000 * np.cos(angle), Y + 4000 * np.sin(angle)]))
    spoke = np.outer([3000, 5000], [np.cos(1.0), np.sin(1.0)])
    assert front_positions(traces(spoke), arc)["position"][0] == pytest.approx(4000, abs=2)


@pytest.mark.parametrize("crs", [4326, 3857])
def test_positions_are_metres_on_the_ground(crs):
    line = gpd.GeoSeries([shapely.LineString(AXIS)], crs=32607)
    series = front_positions(traces(straight(1500)).to_crs(crs), line)
    assert series["position"][0] == pytest.approx(1500, abs=2)


def test_partial_traces_have_their_cover_and_a_wider_error():
    series = front_positions(traces(straight(900), [(900, -200), (900, 600)], [(900, 300), (900, 600)]), AXIS)
    np.testing.assert_allclose(series["cover"], [1, 0.7, 0.2])
    np.testing.assert_allclose(series["position"], [900, 900, np.nan])
    assert series["position_error"][1] > series["position_error"][0] == 30
    assert "too little" in series["note"][2]


@pytest.mark.parametrize(
    "columns",
    [
        {"Date": ["2020/07/03", "2020/06/17"], "Time": ["10:00", "11:00"]},
        {"SRC_DATE": [20200703, 20200617], "updated": ["2024-01-01"] * 2},
        {"Datum": ["03.07.2020", "17.06.2020"]},
        {"Year": [2020, 2020], "Month": [7, 6], "Day": [3, 17]},
    ],
)
def test_dates_are_found_as_people_name_them(columns, tmp_path):
    traces(straight(900), straight(1000), **columns).to_file(tmp_path / "fronts.gpkg")
    series = front_positions(tmp_path / "fronts.gpkg", AXIS)
    assert series["time"].dt.normalize().tolist() == [pd.Timestamp("2020-06-17"), pd.Timestamp("2020-07-03")]
    assert series["time"].dt.hour.tolist() == ([11, 10] if "Time" in columns else [0, 0])
    np.testing.assert_allclose(series["position"], [1000, 900])


@pytest.mark.parametrize(
    ("fronts", "message"),
    [
        (traces(straight(900), name=["a"]), "column of dates"),
        (traces(straight(900), date_start=DATES[:1], date_end=DATES[1:2]), "2020-06-01 .* and 2020-06-17 .*date="),
        (traces(straight(9000)), "must cross"),
        (traces(straight(900)).set_geometry([shapely.Point(X, Y)], crs=32607), "must be lines"),
        (traces(straight(900)).set_crs(None, allow_override=True), "coordinate system"),
    ],
)
def test_useless_traces_are_refused(fronts, message):
    with pytest.raises(ParameterError, match=message):
        front_positions(fronts, AXIS)


@pytest.mark.slow
def test_pairs_lose_what_lies_beyond_the_front_of_either_date(pairs, found, tmp_path):
    found.to_file(tmp_path / "fronts.gpkg")
    out = flag_beyond_front(pairs, tmp_path / "fronts.gpkg", LINE)
    x, y = np.meshgrid(pairs["x"], pairs["y"])
    in_box = (np.abs(y - LINE.total_bounds[1]) < 500) & (x < LINE.total_bounds[2])
    for k in range(pairs.sizes["mid_date"]):
        beyond = x - np.minimum(*(FJORD.front_x(pairs[f"acquisition_date_img{n}"].values[k], y) for n in "12"))
        is_flagged = out["flag"].values[k] == flags.BEYOND_FRONT
        assert is_flagged[in_box & (beyond > 10)].all()
        assert not is_flagged[~in_box | (beyond < -10)].any()
        np.testing.assert_array_equal(out["vx"][k], np.where(is_flagged, np.nan, pairs["vx"][k]))
    assert np.nanmedian(out["vx"].values[:, in_box]) == pytest.approx(FJORD.speed, rel=0.02)
    assert "beyond calving front" in og.why(out, 502_800, LINE.total_bounds[1])
    assert "beyond calving front" in [text for _, text, _ in reason_entries(reasons(out)[0])]


@pytest.mark.slow
def test_lazy_pairs_stay_lazy_and_can_be_stored(pairs, found, tmp_path):
    chunked = pairs.assign({name: pairs[name].variable.chunk((2, 7, 16)) for name in ("vx", "vy", "v", "flag")})
    with dask.config.set(scheduler=lambda *_, **__: pytest.fail("computed")):
        lazy = flag_beyond_front(chunked, found, LINE)
    stored = og.open_velocity(og.write(lazy, tmp_path / "a.zarr", progress=False))
    for name in ("vx", "flag", "front_gap"):
        np.testing.assert_array_equal(stored[name], flag_beyond_front(pairs, found, LINE)[name])


@pytest.mark.slow
def test_windows_of_a_series_are_flagged_and_explained(pairs):
    series = flag_beyond_front(og.invert(pairs, every="16D"), FJORD.fronts(DATES), LINE)
    assert "beyond the calving front" in og.why(series, 502_800, LINE.total_bounds[1], time="2020-06-20")
    assert any("beyond the calving front" in line for line in coverage(series))
    assert series["v_error"].where(series["flag"] == flags.BEYOND_FRONT).isnull().all()
    assert series["vx"].notnull().any()


@pytest.mark.slow
def test_flagging_refuses_a_reversed_centreline(pairs, found):
    for fronts in (found, FJORD.fronts(DATES)):
        with pytest.raises(ParameterError, match="from the ice to the water"):
            flag_beyond_front(pairs, fronts, BACKWARDS)


def test_dates_far_from_any_front_lose_only_what_is_surely_water(caplog):
    times = pd.to_datetime(["2015-01-01", "2020-01-01", "2020-01-10", "2020-01-21", "2021-01-01"])
    coords = {
        "time": times,
        **og.grid.georeference(GeoBox.from_bbox((X, Y - 200, X + 3000, Y + 200), 32607, resolution=100)),
    }
    ones = (("time", "y", "x"), np.ones((5, 4, 30), np.float32))
    fronts = traces(straight(1000), straight(1500), straight(2000), date=["2020-01-01", "2020-01-21", "2022-01-01"])
    with caplog.at_level(logging.WARNING, "ogive"):
        out = flag_beyond_front(xr.Dataset({"vx": ones, "vy": ones}, coords), fronts, AXIS)
    assert out["vx"].isel(y=0).count("x").values.tolist() == [30, 10, 10, 15, 20]
    assert out["front_gap"].values.tolist() == [1826, 0, 9, 0, 346]
    assert "2 of 5 layers" in caplog.text


def test_the_two_bits_are_one_reason():
    flag = np.array([flags.BEYOND_FRONT, flags.OUTSIDE, flags.SCREENED], np.uint16)
    assert flags.tally(flag) == {"outside image": 1, "all pairs screened out": 1, "beyond calving front": 1}
    assert flags.first_reason(flag).tolist() == flag.tolist()
    assert flags.invalid(flag).all()
    assert not flags.failed(flag).any()


@pytest.mark.long
def test_jakobshavn_agrees_with_the_published_box_method(data):
    folder = data / "truth/jakobshavn_termini"
    ours = front_positions(folder / "jakobshavn_tp_2018_2023.shp", folder / "jakobshavn_centreline.shp", width=3000)
    theirs = pd.read_csv(folder / "MaQiT_output_2018_2023.csv", skiprows=1)
    assert ours["time"].tolist() == pd.to_datetime(theirs[["Year", "Month", "Day"]]).tolist()
    assert np.corrcoef(ours["position"], theirs["Terminus Position on flowline"])[0, 1] >= 0.9999
    assert (ours["position"] - theirs["Terminus Position on flowline"]).std() < 10


def on_pixels(cube, *pixels):
    return [(float(cube["x"][column]), float(cube["y"][row])) for column, row in pixels]


@pytest.mark.long
def test_the_front_of_yahtse_lies_behind_its_brash(data):
    cube = og.open_cube(og.local_items(data / "imagery/yahtse_landsat8_2016"))
    fronts = find_fronts(cube, on_pixels(cube, (950, 790), (890, 890), (840, 1010)))
    # A model-labelled point of the front in each scene; the brash of the first ends 300 m farther out.
    points = shapely.points(on_pixels(cube, (880, 928), (880, 932)))
    assert (shapely.distance(fronts.geometry.to_numpy(), points) < 60).all()


@pytest.mark.long
def test_perito_moreno_has_a_steady_front_and_none_under_cloud(data):
    cube = og.open_cube(og.local_items(data / "imagery/perito_moreno", pixel_size=10))
    line = on_pixels(cube, (1420, 270), (1545, 45))
    positions = front_positions(find_fronts(cube, line), line).set_index("time")["position"]
    assert np.isnan(positions["2020-01-06"]).all()
    assert positions.count() >= 7
    assert positions[:"2020-03-16"].max() - positions[:"2020-03-16"].min() < 120
    # In the last scene a bay has calved, and its brash still floats before it.
    assert 0 < positions["2020-03-16"] - positions["2020-03-28"] < 80


@pytest.mark.slow
def test_a_front_that_outruns_its_ice_is_doubted(pairs):
    fronts = FJORD.fronts(DATES)
    right = front_positions(fronts, LINE, velocity=pairs)
    assert right.equals(front_positions(fronts, LINE))
    for wrong, shift, doubted in ((1, 400, [0, 1]), (2, -400, [2, 3])):  # the edge of melange, and a moraine
        moved = fronts.copy()
        moved.loc[wrong, "geometry"] = shapely.affinity.translate(fronts.geometry[wrong], shift)
        series = front_positions(moved, LINE, velocity=pairs)
        assert series.index[series["note"].str.contains("may follow melange")].tolist() == doubted
        assert ((series["position"] - right["position"]).abs() < 1.96 * series["position_error"]).all()
        assert series.drop(doubted).equals(right.drop(doubted))


@pytest.mark.slow
def test_a_front_may_advance_as_fast_as_its_ice(pairs):
    fronts = Fjord(retreat=-FJORD.speed, season=0).fronts(["2019-06-01", "2020-06-01", "2021-06-01"])
    per_day = pairs.assign({name: (pairs[name] / 365.25).assign_attrs(units="m/day") for name in ("vx", "vy")})
    for velocity in (pairs, per_day[["vx", "vy"]]):
        assert front_positions(fronts, LINE, velocity=velocity, error=1)["note"].tolist() == [""] * 3


@pytest.mark.slow
def test_fronts_without_velocity_behind_them_say_that_they_are_unchecked(pairs):
    for velocity in (pairs.isel(x=slice(5)), pairs.assign(vx=pairs["vx"].where(False))):
        series = front_positions(FJORD.fronts(DATES), LINE, velocity=velocity)
        assert series["note"].str.contains("not checked").all()
        assert (series["position_error"] == 30).all()


@pytest.mark.slow
@pytest.mark.parametrize("form", ["files", "folders", "layers", "kml", "images"])
def test_fronts_are_dated_by_their_names(form, tmp_path):
    fronts = traces(*map(straight, (1000, 900, 800))).rename(columns={"date": "name"})
    source = tmp_path / {"layers": "all.gpkg", "kml": "all.kml", "images": "all.shp"}.get(form, "")
    if form == "kml":
        fronts.to_crs(4326).to_file(source, driver="KML")
    elif form == "images":
        ids = "LC08_L1TP_063018_" + fronts.pop("name").str.replace("-", "") + "_20200906_02_T1"
        fronts.assign(ImageID=ids, year=2020).to_file(source)
    else:
        for day, line in zip(fronts["name"], fronts.geometry, strict=True):
            path = {"files": tmp_path / f"front_{day}.shp", "folders": tmp_path / day / "front.shp"}.get(form, source)
            path.parent.mkdir(exist_ok=True)
            gpd.GeoSeries([line], crs=32607).to_file(path, layer=f"front_{day}" if form == "layers" else None)
    series = front_positions(source, AXIS)
    assert series["time"].tolist() == list(map(pd.Timestamp, DATES[:3]))
    np.testing.assert_allclose(series["position"], [1000, 900, 800], atol=1)


def test_the_argument_decides_between_columns_of_dates():
    fronts = traces(straight(900), date=["2023-02-01"], year=[2019], month=[7])
    with pytest.raises(ParameterError, match=r"2023-02-01 .* 2019-07 .*date="):
        front_positions(fronts, AXIS)
    times = [front_positions(fronts, AXIS, date=column)["time"][0] for column in ("date", "year")]
    assert times == [pd.Timestamp("2023-02-01"), pd.Timestamp("2019-07-16")]
