"""Every public function takes places, areas, times and datasets in the usual forms, and names a wrong argument."""

import inspect
import re
import tempfile
from pathlib import Path

import geopandas as gpd
import numpy as np
import pandas as pd
import pytest
import rasterio
import shapely
import xarray as xr
from odc.geo.geobox import GeoBox
from PIL import Image

import ogive as og
from ogive.core._inputs import arguments
from ogive.core.grid import YEAR_DAYS
from ogive.errors import MaskError, ParameterError
from public_calls import (
    CALLS,
    HEIGHTS,
    ICE,
    KERNEL,
    LINE,
    SUMMER,
    X,
    Y,
    assert_same,
    content,
    make_inputs,
    select_calls,
)
from support import LONG, long

FURTHER_WRONG = long(None, "nonsense", 3, [{}])
"""Every argument gets an object, and one of these in turn."""
ADDRESSES = {"source", "client"}
"""Arguments whose text or default names another machine: they only get an object."""
WITHOUT_DATASETS = {
    "search": lambda d, _: og.search(None, source=d.scenes[0].parent),
    "local_items": lambda d, _: og.local_items(d.scenes[0].parent),
    "open_cube": lambda d, _: og.open_cube(og.local_items(d.scenes[0].parent)),
    "open_velocity": lambda d, _: og.open_velocity(d.store),
    "open_store": lambda d, _: og.open_store(d.store),
    "status": lambda d, _: og.status(d.store),
    "verify": lambda d, _: og.verify(d.store),
    "explain": lambda d, _: og.explain(og.track(d.cube, d.pairs, KERNEL)),
    "read_altimetry": lambda d, _: og.elevation.read_altimetry(HEIGHTS),
    "plot_bands": lambda d, _: og.view.plot_bands(og.elevation.mean_change(d.rates, ICE, band=100)),
    "write_table": lambda d, tmp: og.areas.write_table(ICE, tmp / "a.csv"),
}


@pytest.fixture(scope="module")
def inputs(tmp_path_factory):
    made = make_inputs()
    made.store = og.write(made.series.chunk(), tmp_path_factory.mktemp("store") / "series.zarr", progress=False)
    return made


def record_call(name, inputs, folder):
    """The function of this name, and the arguments with which the table calls it."""
    original, calls = arguments.call_checked, []

    class Recorded(BaseException):
        pass

    def record(function, args, kwargs):
        if function.__name__ != name:
            return original(function, args, kwargs)
        calls.append((function, inspect.signature(function).bind(*args, **kwargs).arguments))
        raise Recorded

    with pytest.MonkeyPatch.context() as patch, pytest.raises(Recorded):
        patch.setattr(arguments, "call_checked", record)
        (CALLS | WITHOUT_DATASETS)[name](inputs, folder)
    return arguments.accepts_text(calls[0][0]), calls[0][1]


@pytest.mark.slow
@pytest.mark.parametrize("name", CALLS | WITHOUT_DATASETS if LONG else ["mean", "to_geotiff", *WITHOUT_DATASETS])
def test_a_wrong_argument_is_named(inputs, tmp_path, monkeypatch, name):
    raw, refused = [], 0
    monkeypatch.chdir(tmp_path)
    function, given = record_call(name, inputs, tmp_path)
    for position, parameter in enumerate(inspect.signature(function).parameters.values()):
        is_single = parameter.kind not in (parameter.VAR_KEYWORD, parameter.VAR_POSITIONAL)
        turn = (len(name) + position) % 4
        further = () if parameter.name in ADDRESSES else FURTHER_WRONG[turn : turn + 1]
        for wrong in [object(), *further] * is_single:
            files = set(Path().iterdir())
            try:
                function(**{**given, parameter.name: wrong})
            except og.OgiveError:
                refused += 1
            except Exception as error:
                note = rf"^  {parameter.name} takes .+, and got {type(wrong).__name__}$"
                if re.search(note, "\n".join(getattr(error, "__notes__", [])), re.MULTILINE):
                    refused += 1
                else:
                    raw.append(f"{parameter.name}={wrong!r}: {error!r}"[:200])
            if set(Path().iterdir()) != files:  # else the next call would be refused for a file that exists
                monkeypatch.chdir(folder := Path(tempfile.mkdtemp(dir=tmp_path)))
                function, given = record_call(name, inputs, folder)
    assert not raw
    assert refused


@pytest.mark.slow
def test_a_misspelt_keyword_gets_the_right_one(inputs):
    with pytest.raises(ParameterError, match="Fix: write every=") as raised:
        og.invert(inputs.velocity, evry="MS")
    assert isinstance(raised.value, TypeError)


@pytest.mark.slow
def test_the_first_argument_has_the_same_names_everywhere(inputs):
    for name in ("data", "dataset", "ds", "velocity"):
        assert_same(og.flowline(**{name: inputs.series}, x=X, y=Y), og.flowline(inputs.series, X, Y))
        assert og.why(**{name.replace("velocity", "data"): inputs.series}, x=X, y=Y) == og.why(inputs.series, X, Y)


@pytest.mark.slow
def test_a_date_leaves_a_single_map_beside_a_series_alone(inputs):
    july = og.view.difference_map(inputs.series, inputs.mosaic, when="1990-07")
    assert_same(
        plotted(july),
        plotted(og.view.difference_map(og.regrid(inputs.series, inputs.series, when="1990-07"), inputs.mosaic)),
    )


@pytest.mark.parametrize("wrong", [None, [3], {}])
def test_what_is_no_number_is_refused_before_it_can_give_a_result(wrong):
    @arguments.accepts_text
    def scale(factor: float = 2, most: int | None = None) -> bool:
        return bool(factor)

    with pytest.raises(ParameterError, match="factor: must be a number"):
        scale(wrong)
    assert all(scale(number, None) for number in (3, "3", np.float32(3), xr.DataArray(3)))


def test_a_fault_of_ours_is_not_blamed_on_the_user():
    def look_up(key: str) -> int:
        return {}[key]

    with pytest.raises(KeyError):
        arguments.accepts_text(look_up)("a")


def forms_of(shape, folder):
    """A geometry of the map in every form that a user may have."""
    table = gpd.GeoDataFrame({"name": ["1"]}, geometry=[shape], crs=32632)
    degrees = table.to_crs(4326)
    degrees.to_file(folder / "degrees.geojson")
    table.to_crs(3035).to_file(folder / "europe.gpkg")
    bare = [shapely.get_coordinates(each).squeeze().tolist() for each in (shape, degrees.geometry[0])]
    return [
        table,
        degrees.geometry,
        shape,
        degrees.geometry[0],
        str(folder / "degrees.geojson"),
        folder / "europe.gpkg",
        *bare,
    ]


def plotted(figure):
    axes = figure.axes[0]
    return np.ma.filled(
        np.ma.concatenate(
            [
                np.ma.ravel(each.get_array())
                for each in (*axes.images, *axes.collections)
                if each.get_array() is not None
            ]
            or [axes.lines[0].get_ydata()]
        ).astype(float),
        np.nan,
    )


POINT, PATCH = shapely.Point(X + 5, Y + 5), shapely.box(X - 405, Y - 205, X + 395, Y + 195)
PROFILE = shapely.LineString(np.add(LINE, 7))
PLACES = {
    "flowline": (POINT, lambda d, place, _: og.flowline(d.series, place)["v"]),
    "plot_series": (POINT, lambda d, place, _: plotted(og.view.plot_series(d.series, place))),
    "to_points": (POINT, lambda d, place, tmp: pd.read_csv(og.export.to_points(d.series, tmp / "a.csv", place))["vx"]),
    "along": (PROFILE, lambda d, place, _: og.along(d.series, place)["v"]),
    "speed_profile": (PROFILE, lambda d, place, _: og.view.speed_profile(d.mosaic, place).table["v"]),
    "hovmoller": (PROFILE, lambda d, place, _: plotted(og.view.hovmoller(d.series, place))),
    "ice": (PATCH, lambda d, place, _: og.masks.ice(place, d.raw)),
    "ice, grid first": (PATCH, lambda d, place, _: og.masks.ice(d.raw, place)),
    "stable": (PATCH, lambda d, place, _: og.masks.stable(d.raw, ice=place, buffer=0)),
    "mean": (PATCH, lambda d, place, _: og.areas.mean(d.series, place)["v"]),
    "change_table": (
        PATCH,
        lambda d, place, _: og.areas.change_table(d.series, place, before=SUMMER[0], after=SUMMER[1])["dv"],
    ),
    "map_scores": (PATCH, lambda d, place, _: list(og.validate.map_scores(d.mosaic, d.prior, place).values())),
    "compare": (PATCH, lambda d, place, _: og.validate.compare(d.series, d.months, where=place)["cells"]),
    "to_geopackage": (
        PATCH,
        lambda d, place, tmp: gpd.read_file(og.export.to_geopackage(d.mosaic, tmp / "a.gpkg", clip=place))["v"],
    ),
    "speed_map": (PATCH, lambda d, place, _: plotted(og.view.speed_map(d.mosaic, clip=place, outlines=place))),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", select_calls(PLACES, ["flowline", "change_table", "compare", "to_geopackage"]))
def test_every_form_of_a_place_gives_the_same(inputs, tmp_path, name):
    shape, call = PLACES[name]
    expected, *others = (
        np.asarray(call(inputs, form, Path(tempfile.mkdtemp(dir=tmp_path))), float)
        for form in forms_of(shape, tmp_path)
    )
    assert np.nan_to_num(expected).any()
    for got in others:
        np.testing.assert_allclose(got, expected, rtol=1e-4, atol=1e-4)


@pytest.mark.slow
def test_a_closed_line_keeps_its_start_and_direction(inputs):
    for ring in (shapely.get_coordinates(PATCH), shapely.get_coordinates(PATCH)[::-1]):
        closed, opened = (og.along(inputs.series, points).isel(distance=slice(8)) for points in (ring, ring[:-1]))
        xr.testing.assert_equal(closed, opened)


@pytest.mark.slow
def test_a_point_may_be_two_numbers_in_degrees(inputs):
    lon, lat = shapely.get_coordinates(gpd.GeoSeries([POINT], crs=32632).to_crs(4326)).ravel()
    np.testing.assert_allclose(og.flowline(inputs.series, lon, lat), og.flowline(inputs.series, POINT), atol=1e-3)
    assert og.why(inputs.series, lon, lat) == og.why(inputs.series, POINT.x, POINT.y)


@pytest.mark.slow
def test_a_mask_serves_as_an_area_on_any_grid(inputs, tmp_path):
    path = og.export.to_geotiff(inputs.mosaic.assign(ice=inputs.ice * 1.0), tmp_path / "ice.tif", variable="ice")
    expected = og.areas.mean(inputs.series, ICE)["v"]
    for mask in (inputs.ice, path):
        xr.testing.assert_equal(og.masks.ice(mask, inputs.raw), inputs.ice)
        assert og.masks.ice(mask, inputs.cube).sum() == 64 * inputs.ice.sum()
        np.testing.assert_allclose(og.areas.mean(inputs.series, mask)["v"], expected, rtol=1e-6)
    with pytest.raises(MaskError, match="must be a mask"):
        og.masks.ice(og.export.to_geotiff(inputs.mosaic, tmp_path / "v.tif"), inputs.raw)


@pytest.mark.slow
def test_an_rgi_id_is_looked_up_in_the_given_outlines(inputs):
    rgi_id = "RGI2000-v7.0-G-11-00001"
    inventory = ICE.assign(rgi_id=rgi_id)
    xr.testing.assert_equal(og.masks.ice(rgi_id, inputs.raw, outlines=inventory), inputs.ice)
    xr.testing.assert_equal(og.masks.stable(inputs.raw, ice=rgi_id, outlines=inventory, buffer=100), inputs.stable)


GRID = GeoBox.from_bbox((X - 400, Y - 200, X + 400, Y + 200), 32632, resolution=100)
WHEN = {
    "flowline": lambda data, when, _: og.flowline(data, X, Y, when=when),
    "regrid": lambda data, when, _: og.regrid(data, GRID, when=when)["vx"],
    "to_geotiff": lambda data, when, tmp: og.export.to_geotiff(data, tmp / "a.tif", when=when, overwrite=True),
    "speed_map": lambda data, when, _: og.view.speed_map(data, when=when),
    "flag_map": lambda data, when, _: og.view.flag_map(data, when=when),
    "speed_profile": lambda data, when, _: og.view.speed_profile(data, LINE, when=when).table,
}


@pytest.mark.slow
@pytest.mark.parametrize("name", WHEN if LONG else ["regrid"])
def test_a_time_is_a_date_or_a_position_and_a_dataset_may_be_a_path(inputs, tmp_path, name):
    call = lambda data, when: content(WHEN[name](data, when, tmp_path))  # noqa: E731
    day = pd.Timestamp(inputs.series["time"].values[2]).floor("D")
    expected = call(inputs.series, 2)
    for when in (f"{day:%Y-%m-%d}", f"{day:%d %B %Y}", day.date(), "2"):
        assert_same(call(inputs.series, when), expected)
    assert_same(call(inputs.store, day), expected)
    assert_same(call(inputs.series, "1990-07"), call(inputs.store, "1990-07-01/1990-07-31"))
    for year in ("1990", "1989/1990"):
        assert_same(call(inputs.series, year), call(inputs.series, 1990))


@pytest.mark.slow
def test_a_date_selects_the_pairs_that_span_it(inputs):
    pairs, day = inputs.velocity, np.datetime64("1990-06-25")
    spanning = pairs.isel(
        mid_date=((pairs["acquisition_date_img1"] < day) & (pairs["acquisition_date_img2"] > day)).values
    )
    assert 1 < spanning.sizes["mid_date"] < pairs.sizes["mid_date"]
    assert_same(og.flowline(pairs, X, Y, when="1990-06-25"), og.flowline(spanning, X, Y))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("when", "message"),
    [
        ("2019", "between 1990-06-01 and 1990-08-30"),
        ("July", "write a date"),
        (2.5, "write a date"),
        (40, "position in"),
    ],
)
def test_a_time_without_data_is_refused(inputs, when, message):
    with pytest.raises(ParameterError, match=message):
        og.view.speed_map(inputs.series, when=when)


def test_a_period_includes_its_last_month_as_in_a_search():
    assert og.areas.period("2017/2018") == og.areas.period(("2017-01-01", "2019-01-01"))
    assert og.areas.period("2017-06/2017-08") == og.areas.period("2017-06-01/2017-09-01")


@pytest.fixture(scope="module")
def pictures(inputs, tmp_path_factory):
    """The cube and the velocity of two scenes without their georeference."""
    folder = tmp_path_factory.mktemp("pictures")
    for scene in inputs.scenes:
        with rasterio.open(scene) as file:
            Image.fromarray(file.read(1)).save(folder / f"{scene.stem}.png")
    cube = og.open_cube(og.local_items(folder, pixel_size=10))
    return cube, og.track(cube, og.make_pairs(cube), KERNEL).compute()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "inside", "outside"),
    [
        ("a.png", [255], [0]),
        *long(("a.png", [1], [0]), ("a.jpg", [255] * 3, [0] * 3), ("a.png", [0, 0, 0, 255], [0] * 4)),
    ],
)
def test_pictures_take_a_mask_image(inputs, pictures, tmp_path, name, inside, outside):
    cube, velocity = pictures
    painted = np.where(og.masks.ice(ICE, inputs.cube).values[..., None], inside, outside).astype("u1").squeeze()
    Image.fromarray(painted).save(tmp_path / name)
    np.testing.assert_array_equal(og.masks.ice(tmp_path / name, velocity), inputs.ice)
    np.testing.assert_array_equal(og.masks.ice(tmp_path / name, cube), og.masks.ice(ICE, inputs.cube))
    np.testing.assert_array_equal(og.masks.stable(velocity, ice=tmp_path / name, buffer=100), inputs.stable)
    part = {"y": slice(8, 20), "x": slice(5, 15)}
    np.testing.assert_array_equal(og.masks.ice(tmp_path / name, velocity.isel(part)), inputs.ice.isel(part))
    by_image, by_box = (og.areas.mean(velocity, ice)["vx"].item() for ice in (tmp_path / name, (0, -960, 2160, -240)))
    assert by_image == pytest.approx(by_box, rel=1e-6)


@pytest.mark.long
def test_pictures_take_outlines_in_their_metres(inputs, pictures, tmp_path):
    box = shapely.box(0, -960, 2160, -240)
    (tmp_path / "ice.geojson").write_text(shapely.to_geojson(box), encoding="utf-8")
    for form in (box, box.bounds, gpd.GeoSeries([box]), tmp_path / "ice.geojson"):
        np.testing.assert_array_equal(og.masks.ice(form, pictures[1]), inputs.ice)


@pytest.mark.slow
def test_a_wrong_mask_image_is_refused(inputs, pictures, tmp_path):
    white = Image.new("L", (216, 184), 255)
    wrong = {
        "size of the pictures, about 216 x 184 px": (white.resize((432, 368)), white.resize((108, 92))),
        "white inside and dark outside": (Image.linear_gradient("L").resize(white.size),),
    }
    for message, images in wrong.items():
        for image in images:
            image.save(tmp_path / "a.png")
            with pytest.raises(MaskError, match=message):
                og.masks.ice(tmp_path / "a.png", pictures[1])
    white.save(tmp_path / "a.png")
    with pytest.raises(MaskError) as caught:
        og.masks.ice(tmp_path / "a.png", inputs.raw)
    assert caught.value.what.endswith("a.png")
    assert "no georeference" in caught.value.rule
    assert "world file" in caught.value.fix


@pytest.mark.long
def test_white_paint_over_a_real_picture_is_a_mask_and_a_picture_is_none(data):
    folder = data / "imagery" / "perito_moreno"
    cube = og.open_cube(og.local_items(folder, pixel_size=10))
    assert float(og.masks.ice(folder / "mask.jpg", cube).mean()) == pytest.approx(0.481, abs=0.002)
    for picture in folder.glob("2020*.jpg"):
        with pytest.raises(MaskError, match="shades of grey"):
            og.masks.ice(picture, cube)


@pytest.mark.slow
def test_a_notebook_shows_an_estimate_in_words(inputs):
    shown = repr(og.explain(og.track(inputs.cube, inputs.pairs, KERNEL)))
    assert "MB to read" in shown.splitlines()[0]
    assert "=" not in shown


def test_tab_completion_offers_what_is_ours():
    assert {"aoi", "flags", "measure", "methods"} <= set(dir(og))
    assert {"sunlight", "parallax", "stable_ground"} <= set(dir(og.correct))
    for package in (og, og.view, og.elevation, og.structure, og.learn):
        assert dir(package) == sorted(package.__all__)


@pytest.mark.slow
def test_a_function_for_the_workers_may_mention_the_package(inputs, tmp_path):
    def in_years(image):
        return {"years": image / YEAR_DAYS}

    maps = og.map_windows(inputs.cube.isel(time=[0]), in_years, halo=0, outputs={"years": "f4"})
    stored = og.open_store(og.write(maps, tmp_path / "a.zarr", progress=False))
    np.testing.assert_allclose(stored["years"][0], inputs.image / 365, rtol=1e-6)
