"""Regions on real images, beside ordinary runs of the same images."""

import json

import geopandas as gpd
import numpy as np
import pytest
import rasterio.features
import shapely
from affine import Affine
from odc.geo.geobox import GeoBox
from odc.geo.xr import wrap_xr
from PIL import Image
from scipy import ndimage
from typer.testing import CliRunner

import ogive as og
from ogive import cli
from ogive.products.regional.layout import Quality
from ogive.testing.ranges.overpasses import plan_scene
from ogive.testing.render.items import make_item
from support import ROOT

pytestmark = [pytest.mark.real, pytest.mark.long]

MORENO = "imagery/perito_moreno"
OVERCAST = "0106"


def read_moreno(data, dates, window):
    """The red band of each date on a map near the glacier's true place, and its outline."""
    red = {day: np.asarray(Image.open(data / MORENO / f"2020{day}.jpg").getchannel("R")) for day in {*dates, OVERCAST}}
    grid = GeoBox(red[OVERCAST].shape, Affine(10, 0, 622_000, 0, -10, 4_411_000), "EPSG:32718")
    # Cloud is bright all over the cut-out, whose edge rings.
    inside = ndimage.minimum_filter(red[OVERCAST], 5) > 40
    ice = (ndimage.median_filter(np.asarray(Image.open(data / MORENO / "mask.jpg").convert("L")), 3) > 240)[window]
    shapes = rasterio.features.shapes(ice.astype("u1"), ice, transform=grid[window].affine)
    outline = max((shapely.geometry.shape(shape) for shape, _ in shapes), key=shapely.area)
    images = {day: wrap_xr(np.where(inside, 30.0 * red[day] + 30, np.nan), grid)[window] for day in dates}
    return images, gpd.GeoDataFrame({"id": ["Perito Moreno"]}, geometry=[outline], crs=32718)


def write_tile(images, tile, folder):
    """Write images as scenes of Sentinel-2 whose mask knows of no cloud, in the zone of a tile."""
    folder.mkdir()
    items = []
    for day, image in images.items():
        image = image.odc.reproject(f"EPSG:327{tile[:2]}", resolution=10, resampling="lanczos", dst_nodata=np.nan)
        plan = plan_scene("sentinel-2a", tile, np.datetime64(f"2020-{day[:2]}-{day[2:]}T14:30"), 10)
        bands = {"nir": image.clip(1).fillna(0).astype("u2"), "scl": (5 * image.notnull()).astype("u1")}
        assets = {}
        for key, band in bands.items():
            band.odc.write_cog(path := folder / f"{day}_{key}.tif", nodata=0, compress="none")
            assets[key] = str(path), band.odc.geobox
        items.append(make_item(plan, assets, cloud_cover=0.0, sun=(55.0, 45.0), tile=tile))
    return items


def open_year(result):
    """The mosaic of a region of one year, and where its cells lie inside the margins of the ice."""
    mosaic = result.open_mosaic().squeeze().compute()
    return mosaic, (mosaic["flag"] != og.flags.NOT_COMPUTED) & (mosaic["quality"] & (Quality.MARGIN | Quality.RIM) == 0)


def assert_same_flow(mosaic, ordinary, cells):
    """The two differ within the errors; apart from their registrations, by under 2 % in speed and 1 degree."""
    other = ordinary[["vx", "vy"]].interp(x=mosaic["x"], y=mosaic["y"])
    ours, theirs = ((part["vx"] + 1j * part["vy"]).values for part in (mosaic, other))
    used = cells.values & np.isfinite(ours + theirs)
    ours, theirs, error = ours[used], theirs[used], np.hypot(mosaic["vx_error"], mosaic["vy_error"]).values[used]
    factor = np.vdot(theirs - theirs.mean(), ours) / np.vdot(theirs - theirs.mean(), theirs)
    assert used.sum() > 500
    # The offset between two registrations is one draw for all cells, so it is judged once.
    offset = np.mean(ours - theirs)
    assert abs(offset) < 2 * np.median(error)
    assert np.mean(abs(ours - theirs - offset) < 2 * error) > 0.95
    assert abs(factor) == pytest.approx(1, abs=0.02)
    assert abs(np.angle(factor, deg=True)) < 1


def test_yahtse_has_the_speeds_of_its_one_pair_and_none_on_the_fjord(data, tmp_path):
    items, trunk = og.local_items(data / "imagery/yahtse_landsat8_2016"), ROOT / "docs/yahtse_trunk.geojson"
    fjord = gpd.GeoSeries([shapely.box(471_500, 6_665_900, 474_000, 6_667_100)], crs=32607).to_crs(4326)
    outlines = gpd.GeoDataFrame({"id": ["trunk", "gone"]}, geometry=[*gpd.read_file(trunk).geometry, *fjord], crs=4326)
    result = og.measure_region(outlines, 2016, source=items, output=tmp_path / "region", progress=False)
    cube = og.open_cube(items, aoi=trunk, buffer=2000)
    raw = og.track(cube, og.make_pairs(cube, days=(15, 17)), og.Multipass()).compute()
    plain = og.filters.local_median(og.correct.stable_ground(raw, og.masks.stable(raw, ice=trunk)))
    (mosaic, is_inner), rows = open_year(result), result.glaciers.set_index("id")
    assert_same_flow(mosaic, og.mosaic(plain).compute(), is_inner)
    assert rows.loc["trunk", "covered"] > 0.95
    assert rows.loc["trunk", ["seasonal", "months"]].tolist() == [1.0, "Jul-Aug"]
    assert mosaic["v"].max() > 4000, "the tongue"
    assert rows.loc["gone", "reason"].startswith("too few matches")
    assert rows.loc["gone", "covered"] < 0.05


def test_explain_times_a_block_of_a_folder_of_images_and_writes_nothing(data, tmp_path):
    region = {"outlines": str(ROOT / "docs/yahtse_trunk.geojson"), "years": 2016}
    search = {"source": str(data / "imagery/yahtse_landsat8_2016")}
    (path := tmp_path / "run.yaml").write_text(json.dumps({"output": "out", "search": search, "region": region}))
    estimated, measured = (
        json.loads(
            CliRunner().invoke(cli.app, ["explain", str(path), "--json", *option], catch_exceptions=False).stdout
        )
        for option in ([], ["--calibrate"])
    )
    assert estimated["pairs"] == measured["pairs"] == 1
    assert 0 < measured["core_hours"] != estimated["core_hours"]
    assert list(tmp_path.iterdir()) == [path]


def test_perito_moreno_in_two_zones_has_the_speeds_of_an_ordinary_run_and_no_seam(data, tmp_path):
    images, outlines = read_moreno(data, ("0131", "0210", "0220"), np.s_[200:1000, 600:1100])
    outlines.to_file(ice := tmp_path / "ice.gpkg")
    middle = images["0131"].sizes["x"] // 2
    halves = {"18FXK": np.s_[:, : middle + 80], "19FBE": np.s_[:, middle - 80 :]}
    items = [
        item
        for tile, half in halves.items()
        for item in write_tile({day: image[half] for day, image in images.items()}, tile, tmp_path / tile)
    ]
    result = og.measure_region(ice, 2020, source=items, output=tmp_path / "region", progress=False)
    options = {"output": tmp_path / "one", "stable": {"ice": ice}, "invert": None, "progress": False}
    ordinary = og.measure(None, "2020", source=write_tile(images, "18FXK", tmp_path / "whole"), **options)
    (mosaic, is_inner), (row,) = open_year(result), result.glaciers.itertuples()
    assert result.units["crs"].tolist() == ["EPSG:32718", "EPSG:32719"]
    assert row.covered > 0.95
    assert mosaic["count"].max() <= result.units["pairs"].max(), "the overlap counts once"
    owners = result.find_owners(*np.meshgrid(mosaic["x"], mosaic["y"]), "EPSG:32718")
    mean = og.mosaic(ordinary.open_velocity()).compute()
    for owns in owners.values():  # the two zones are turned by 4.6 degrees
        assert_same_flow(mosaic, mean, is_inner & owns)
    # A seam would bend the velocity from cell to cell more than the flow does.
    at_border = (owners["18FXK"][:, 1:] != owners["18FXK"][:, :-1])[:, 1:-1]
    for name in ("vx", "vy"):
        steps = np.diff(mosaic[name].where(is_inner).values)
        jumps = (steps[:, 1:-1] - (steps[:, :-2] + steps[:, 2:]) / 2)[at_border]
        assert np.isfinite(jumps).sum() > 30
        assert abs(np.nanmedian(jumps)) < row.v_error
