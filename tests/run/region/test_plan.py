"""The plan of a region, from real outlines and recorded items, and from bad input; no pixel is read."""

import json
import re
from datetime import date, timedelta

import geopandas as gpd
import numpy as np
import pandas as pd
import pyproj
import pytest
import shapely
from affine import Affine
from odc.geo.geobox import GeoBox
from odc.geo.xr import wrap_xr
from shapely import box
from typer.testing import CliRunner

import ogive as og
from ogive import cli
from ogive.core import grid as grids
from ogive.cube._masks import rasterize
from ogive.errors import GridError, OgiveError
from ogive.products.regional.outlines import Outlines
from ogive.products.regional.ownership import find_owners
from ogive.run._steps.unit_series import wants_series
from ogive.run.region._ice import add_ice_pixels, select_shapes
from ogive.run.region._mosaic_grid import choose_crs
from ogive.run.region._settings import resolve_windows
from ogive.scenes._remote.signing import SIGNER_PROPERTY
from ogive.scenes.local import write_items
from ogive.track._ice import choose_step
from support import long
from support.servers import stac_server
from support.synthetic import lattice

MONT_BLANC = "outlines/rgi7_alps_montblanc/Alpes_RGI7.shp"
ANTARCTIC_ITEMS = "stac/itslive_monitoring_s2/S2B_19DEE_20231129_0_L1C_pages.json"
LANDSAT_ITEMS = "stac/itslive_monitoring_landsat_138041/landsat_scene1_return_itemcollection.json"
DATES = pd.date_range("2021-06-02", periods=3, freq="20D")
GLACIER = box(6.9, 45.9, 6.92, 45.92)


def frame(*shapes, crs=4326):
    return gpd.GeoDataFrame({"id": list("abcdef")[: len(shapes)]}, geometry=list(shapes), crs=crs)


def tiles(*names):
    return [item for name in names for item in lattice.tile_items(name, DATES)]


@pytest.fixture
def plan(tmp_path, monkeypatch):
    """Plan one glacier in one tile, unless told otherwise."""
    for name in ("AWS_REQUEST_PAYER", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_S3_ENDPOINT"):
        monkeypatch.delenv(name, raising=False)

    def make(outlines=None, years=2021, source=None, **settings):
        outlines, source = frame(GLACIER) if outlines is None else outlines, source or tiles("32TLR")
        return og.plan_region(outlines, years, source=source, **{"output": tmp_path / "out"} | settings)

    return make


@pytest.mark.slow
def test_mont_blanc_has_one_owner_for_each_cell_and_needs_few_blocks(data, plan):
    result, glaciers = plan(data / MONT_BLANC, source=tiles("32TLR", "31TGL")), gpd.read_file(data / MONT_BLANC)
    assert (result.units["blocks"] <= 0.15 * result.units["tile_blocks"]).all()
    assert result.totals()["ice_km2"] == pytest.approx(glaciers["area_km2"].sum(), rel=0.02)
    # One glacier lies north of the tiles.
    assert (result.uncovered, result.grid.crs.epsg) == (["RGI2000-v7.0-G-11-01350"], 32632)
    points = glaciers[glaciers["cenlat"] < 46.02].to_crs(32632).sample_points(30, rng=0).explode()
    owners = find_owners(
        [unit.area for unit in result.members.values()], points.x.values, points.y.values, "EPSG:32632"
    )
    assert (sum(owners.values()) == 1).all()
    for name, unit in result.members.items():
        (rock, ice), own = unit.unpack_masks(), points.to_crs(unit.area.crs)
        axes = grids.coordinates(unit.cells)
        rows, columns = (axes[k].to_index().get_indexer(getattr(own, k), "nearest") for k in "yx")
        assert ice[rows, columns][owners[name]].all()
        assert rock.sum() >= 400
        assert not rock[rows, columns].any()


@pytest.mark.long
def test_tiles_plan_the_sum_of_their_pairs_and_at_most_of_their_blocks(plan):
    items, outlines = lattice.make_lattice(3, glaciers=60, scenes=4)
    together = plan(outlines, source=items)
    alone = [plan(outlines, source=[item for item in items if name in item.id]).totals() for name in together.members]
    assert len(alone) == 3
    assert together.totals()["pairs"] == sum(total["pairs"] for total in alone)
    assert 0 < together.totals()["blocks"] <= sum(total["blocks"] for total in alone)


@pytest.mark.long
def test_an_archive_searched_in_squares_and_years_gives_the_plan_of_its_file(data, plan):
    outlines = frame(box(-68.2, -68, -67.8, -67.9), box(-67.5, -68.2, -67.3, -68.1), box(-60, -68, -59.9, -67.9))
    options = {"years": 2023, "cube": {"sign": "aws-requester-pays"}}
    from_file = plan(outlines, source=data / ANTARCTIC_ITEMS, **options)
    with stac_server(og.search(None, source=data / ANTARCTIC_ITEMS)) as server:
        from_archive = plan(outlines, source=server.url, **options)
    assert from_archive.to_json() == from_file.to_json()
    (unit,) = from_archive.units.itertuples()
    assert (unit.unit, from_archive.uncovered, from_archive.grid.crs.epsg) == ("19DEE", ["c"], 3031)
    assert 0 < unit.cross_orbit_pairs < unit.pairs
    assert unit.first.year == 2022, "pairs span the turn of the year"


@pytest.mark.slow
@pytest.mark.real("stac/cdse")
@pytest.mark.parametrize(
    ("name", "signer", "assets"),
    [
        ("planetary_computer/sentinel-2-l2a-pc.json", "planetary-computer", {"B08", "SCL"}),
        *long(
            ("planetary_computer/landsat-c2-l2-pc.json", "planetary-computer", {"nir08", "qa_pixel"}),
            ("cdse/cdse_items.json", "cdse", {"B08_10m", "SCL_20m"}),
        ),
    ],
)
def test_packed_items_keep_what_reading_needs(data, plan, name, signer, assets):
    first = min(og.search(None, source=data / "stac" / name), key=lambda item: item.properties["eo:cloud_cover"])
    first.properties[SIGNER_PROPERTY] = signer
    second = first.clone()
    second.id, second.datetime = f"{first.id}_later", first.datetime + timedelta(days=80)
    glacier = shapely.geometry.shape(first.geometry).centroid.buffer(0.02)
    result = plan(frame(glacier), first.datetime.year, [first, second])
    (unit,) = result.members.values()
    items = result.scenes[unit.scenes].unpack()
    assert {key: asset.href for key, asset in items[0].assets.items()} == {k: first.assets[k].href for k in assets}
    assert items[0].properties[SIGNER_PROPERTY] == signer
    cubes = [unit.open_cube(scenes, result.config) for scenes in (items, [first, second])]
    assert cubes[0].coords.to_dataset().equals(cubes[1].coords.to_dataset())


@pytest.mark.long
def test_landsat_is_left_out_where_its_reader_pays_or_it_has_left_its_track(data, plan):
    landsat, lhonak = (
        og.search(None, "2023", source=data / LANDSAT_ITEMS, max_cloud=30),
        frame(box(89.9, 28, 90, 28.05)),
    )
    result = plan(lhonak, 2023, landsat)
    assert {item.id[:4] for item in result.scenes["138041"].unpack()} == {"LC08", "LC09"}
    assert re.fullmatch(r"\d+ scenes are left out: they are from Landsat 7 after .*", *result.warnings)
    for asset in (asset for item in landsat for asset in item.assets.values()):
        asset.href = asset.href.replace("https://landsatlook.usgs.gov/data/", "s3://usgs-landsat/")
    result = plan(lhonak, 2023, [*landsat, *lattice.tile_items((89.95, 28.02), DATES + pd.DateOffset(years=2))])
    assert result.units["sensor"].tolist() == ["sentinel-2"]
    assert "AWS_REQUEST_PAYER=requester" in result.warnings[0]


@pytest.mark.slow
def test_the_plan_names_the_glaciers_and_years_that_scenes_lack(plan):
    result = plan(frame(GLACIER, box(10.7, 46.8, 10.8, 46.9), box(7.7, 45.9, 8.0, 45.92)), (2020, 2021))
    assert result.warnings == [
        "no scene covers 1 of the glaciers: b",
        "scenes cover only a part of 1 of the glaciers: c",
        "there is no scene of 2020",
    ]


@pytest.mark.slow
@pytest.mark.parametrize(
    "shape",
    [
        box(179.9, 71, -179.9, 71.1),
        *long(
            box(179.9, 71, 180.1, 71.1), shapely.MultiPolygon([box(179.9, 71, 180, 71.1), box(-180, 71, -179.9, 71.1)])
        ),
    ],
)
def test_a_range_across_180_degrees_is_shared_by_two_zones(plan, shape):
    result = plan(frame(shape, box(177.3, 71, 177.5, 71.1)), source=tiles("60WWD", "01WCU"))
    assert result.units["crs"].tolist() == ["EPSG:32601", "EPSG:32660"]
    assert result.totals()["ice_km2"] == pytest.approx(2 * 80.9, rel=0.01)
    assert result.warnings == []
    assert max(result.grid.shape) * 80 < 110_000


@pytest.mark.long
def test_a_tile_on_an_ice_sheet_is_all_ice(plan):
    result = plan(frame(shapely.Point(0, 0).buffer(2e6), crs=3031), source=tiles((100, -76)))
    assert result.totals()["ice_km2"] == pytest.approx(109.8**2, rel=0.01)
    assert (result.grid.crs.epsg, result.warnings) == (3031, ["scenes cover only a part of 1 of the glaciers: a"])


@pytest.mark.parametrize(
    ("places", "crs"),
    [
        ([(6, 45), (13, 47)], "EPSG:32632"),
        ([(-73.5, -47), (-73, -51)], "EPSG:32718"),
        ([(-50, 62), (-20, 80), (-70, 78)], "EPSG:3413"),
        ([(0, 89.8)], "EPSG:3413"),
        ([(-65, -66), (160, -78)], "EPSG:3031"),
        ([(70, 38), (100, 29)], "+proj=stere +lat_0=34 +lon_0=86 "),
    ],
)
def test_the_map_suits_the_range(places, crs):
    assert choose_crs(Outlines(frame(*shapely.buffer(shapely.points(places), 0.05)))).startswith(crs)


@pytest.mark.long
def test_the_world_is_priced_but_not_run(plan, tmp_path):
    world = frame(GLACIER, box(-73, -50, -72.9, -49.9))
    result = plan(world)
    assert result.grid is None
    assert result.totals()["pairs"] == 3
    with pytest.raises(GridError, match="make a run for each range"):
        og.measure_region(world, 2021, source=tiles("32TLR"), output=tmp_path / "out", progress=False)
    assert not any(tmp_path.iterdir())


@pytest.mark.parametrize("years", ["2020-2022", "2020 \u2013 2022", "2020/2022", [2020, 2021, 2022], range(2020, 2023)])
def test_years_may_be_written_in_many_ways(years):
    assert og.run.RunConfig(region={"outlines": "rgi.shp", "years": years}).region.list_years() == (2020, 2021, 2022)


def test_a_map_with_heights_counts_as_its_plane():
    assert og.run.RunConfig(region={"outlines": "a", "years": 2021, "crs": "EPSG:2056+5728"}).region.crs == "EPSG:2056"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"years": 2020}, "no usable scene of these glaciers in 2020 .found scenes are from 2021"),
        ({"years": 2100}, "no usable scene of these glaciers in 2100"),
        ({"years": (2022, 2020)}, "region.years: must be a year"),
        ({"years": date(2021, 6, 1)}, "region.years: must be a year"),
        ({"years": "2021-22"}, "region.years: must be a year"),
        ({"years": [2019, 2021, 2022]}, "must follow each other"),
        ({"outlines": frame(box(10.7, 46.8, 10.8, 46.9))}, "no usable scene of these glaciers"),
        ({"crs": 4326}, "must be a map projection"),
        ({"crs": "alpine grid"}, "must be a coordinate system"),
        ({"crs": 3031}, "region.crs: must be roughly true to scale"),
        ({"resolution": 0}, "region.resolution"),
        ({"resolution": 0.1}, "region.resolution: must be in metres, between a pixel .10 m"),
        *long(({"resolution": 1e5}, "region.resolution: must be in metres")),
        ({"aoi": (6, 45, 7, 46)}, "search.aoi: does not apply"),
        ({"invert": {"every": "often"}}, "every: "),
        ({"filters": {"local_median": {"window": 4}}}, "window: must be odd"),
        ({"filters": {"fill": {"where": "ice.gpkg"}}}, "filters.fill.where: does not apply"),
        ({"invert": {"method": "best"}}, "method: must be one of"),
        *long(
            ({"invert": {"every": "900D"}}, "no time window fits"),
            ({"filters": ["best"]}, "filters: are"),
            ({"filters": {"fill": {"max_distance": 5}}}, "max_distance: must be 1 to 50 cells"),
        ),
        ({"sensor": "sentinel-1"}, "must be optical"),
        ({"cube": {"band": "ultraviolet"}}, "without the band to match"),
        ({"pairs": {"days": [400, 500]}}, "32TLR: no pair of its scenes"),
        ({"stable": {"dem": "missing.tif"}}, "missing.tif: must be a raster file"),
    ],
)
def test_wrong_settings_are_refused_before_anything_is_written(settings, message, tmp_path):
    arguments = {"outlines": frame(GLACIER), "years": 2021, "source": tiles("32TLR"), "output": tmp_path / "out"}
    with pytest.raises(OgiveError, match=message):
        og.measure_region(**arguments | settings, progress=False)
    assert not any(tmp_path.iterdir())


def write_images(folder, name, crs, x, y):
    """Write two images of 3 km, and return a glacier in them."""
    grid = GeoBox((300, 300), Affine(10, 0, x, 0, -10, y), crs)
    for day in ("20210701", "20210721"):
        wrap_xr(np.ones(grid.shape, "u1"), grid).odc.write_cog(folder / f"{name}_{day}.tif")
    return grid.extent.buffer(-1000).to_crs(4326).geom


@pytest.mark.slow
def test_own_images_may_lie_in_two_zones_but_not_a_continent_apart(plan, tmp_path):
    west, east = write_images(tmp_path, "a", 32632, 720_000, 5.2e6), write_images(tmp_path, "b", 32633, 280_000, 5.2e6)
    result = plan(frame(west, east), source=tmp_path)
    assert (result.totals()["pairs"], result.warnings) == (2, [])
    assert result.totals()["ice_km2"] == pytest.approx(2, rel=0.1)
    with pytest.raises(OgiveError, match=r"too far apart.*a run for the images of each place"):
        plan(frame(west, east, write_images(tmp_path, "c", 32638, 300_000, 4.7e6)), source=tmp_path)


@pytest.mark.long
def test_a_map_in_full_words_gets_its_code(plan):
    items = tiles("32TLR")
    for item in items:
        item.properties |= {"proj:code": None, "proj:wkt2": pyproj.CRS(32632).to_wkt()}
    assert plan(source=items).units["crs"].tolist() == ["EPSG:32632"]


@pytest.mark.slow
def test_rock_from_elsewhere_is_noticed(plan, tmp_path):
    frame(box(10.7, 46.8, 10.8, 46.9)).to_file(tmp_path / "rock.gpkg")
    (warning,) = plan(stable={"rock": str(tmp_path / "rock.gpkg")}).warnings
    assert warning.startswith("the section stable leaves no stable ground")


def test_the_output_is_neither_a_file_nor_an_ordinary_run(plan, tmp_path):
    (tmp_path / "run.json").write_text(og.run.RunConfig().model_dump_json())
    with pytest.raises(OgiveError, match="must be a folder"):
        plan(output=tmp_path / "run.json")
    with pytest.raises(OgiveError, match="holds the run of one area"):
        plan(output=tmp_path)


@pytest.mark.slow
def test_the_template_of_init_plans_a_region_once_that_is_filled_in(tmp_path):
    write_items(tiles("32TLR"), tmp_path / "items.json")
    frame(GLACIER).to_file(tmp_path / "rgi.gpkg")
    path, runner = tmp_path / "run.yaml", CliRunner()
    assert runner.invoke(cli.app, ["init", str(path)]).exit_code == 0
    search, region = path.read_text().split("\nregion:")
    search, count = re.subn(r"source: \S+", "source: items.json", search, count=1)
    assert count == 1
    region = re.sub(r"years:.*", "years: 2021", re.sub(r"outlines:.*", "outlines: rgi.gpkg", region, count=1), count=1)
    path.write_text(f"{search}\nregion:{region}")
    result = runner.invoke(cli.app, ["explain", str(path), "--json"], catch_exceptions=False)
    figures = json.loads(result.stdout)
    assert (figures["glaciers"], figures["pairs"], figures["units"][0]["unit"]) == (1, 3, "32TLR")


def valley(width, west=340_000):
    return shapely.Polygon(
        [(west, 5.08e6), (west + width, 5.08e6), (west + width + 400, 5.084e6), (west + 400, 5.084e6)]
    )


@pytest.mark.slow
@pytest.mark.parametrize(("width", "step"), [(250, 4), (340, 8)])
def test_cells_follow_the_glaciers_as_in_an_ordinary_run(plan, width, step):
    result = plan(outlines := frame(valley(width), crs=32632))
    (unit,) = result.members.values()
    pixels = GeoBox.from_bbox(valley(width).buffer(500).bounds, 32632, resolution=10)
    assert unit.make_kernel(result.config).step == step == choose_step(rasterize(outlines, pixels))
    assert result.grid.resolution.x == 10 * step
    assert unit.cells.affine.c % (10 * step) == unit.cells.affine.f % (10 * step) == 0
    assert f"narrow chips along the outlines; cells are {step} px" in repr(result)


@pytest.mark.slow
@pytest.mark.parametrize(("kernel", "strips"), [({"name": "multipass", "step": 8}, True), ({"name": "ncc"}, False)])
def test_a_given_step_or_kernel_is_kept(plan, kernel, strips):
    result = plan(frame(valley(150), crs=32632), kernel=kernel)
    assert (result.members["32TLR"].step, result.strips) == (result.config.make_kernel().step, strips)


@pytest.mark.long
def test_slivers_and_unmapped_ice_are_no_margin(plan, tmp_path):
    frame(valley(300, 340_615), crs=32632).to_file(other := tmp_path / "other.gpkg")
    result = plan(frame(valley(300), valley(300, 340_315), crs=32632), stable={"ice": str(other)})
    (unit,) = result.members.values()
    ice = add_ice_pixels(unit, select_shapes(unit, result.outlines), result.config).unpack_ice_pixels()
    rows = ice[ice.any(1)]
    assert (np.diff(rows).sum(1) == 2).all()
    assert rows.sum(1).mean() == pytest.approx(91.5, abs=1)


@pytest.mark.parametrize(
    ("invert", "wanted"),
    [
        (None, False),
        ({"method": "adaptive", "every": None}, False),
        ({"method": "adaptive"}, True),
        ({"every": "MS"}, True),
    ],
)
def test_a_series_is_made_on_request_and_by_every_update(invert, wanted):
    config = resolve_windows(og.run.RunConfig(invert=invert))
    saved = resolve_windows(og.run.RunConfig.model_validate_json(config.model_dump_json()))
    assert wants_series(config) == wants_series(saved) == wanted
