"""The STAC catalog of a region is valid, can be moved, and has the right footprints."""

import json

import numpy as np
import pystac
import pytest
import rasterio
import shapely

from ogive.products.regional._cogs import renew_cogs
from ogive.products.regional._stac import write_catalog
from support import LONG
from support.region_outputs import EXECUTOR, list_files, make_grid, make_mosaic, make_units
from support.stac import faults

GRIDS = {
    "no code": make_grid(crs="+proj=stere +lat_0=36 +lon_0=85 +datum=WGS84 +units=m +type=crs", corner=(0, 0)),
    "across 180": make_grid(crs="EPSG:32601", corner=(355_000, 7_350_000)),
    "pole": make_grid(crs="EPSG:3031", corner=(-8_000, 8_000)),
}


def write(folder, grid):
    output, store = make_mosaic(folder, {(0, 0): 10, (1, 2): 50}, grid, (2021,))
    sheets = renew_cogs(output, store, EXECUTOR)
    write_catalog(output, store, sheets, make_units(grid), "Écrins <&>")
    return output, store, sheets


@pytest.mark.slow
@pytest.mark.parametrize("place", GRIDS if LONG else list(GRIDS)[:1])
def test_documents_are_valid_and_describe_their_files(tmp_path, place):
    write(tmp_path / "first", GRIDS[place])
    folder = (tmp_path / "first").rename(tmp_path / "moved")
    documents = {name: json.loads(file[0]) for name, file in list_files(folder / "stac").items()}
    assert len(documents) == 1 + 2 + 1 + 3
    assert [fault for document in documents.values() for fault in faults(document)] == []

    catalog = pystac.Catalog.from_file(folder / "stac/catalog.json")
    (item,) = catalog.get_child("mosaic").get_items()
    with rasterio.open(item.assets["v"].get_absolute_href()) as image:
        crs = item.properties["proj:code"] or item.properties["proj:wkt2"]
        assert rasterio.CRS.from_user_input(crs) == image.crs
        assert item.properties["proj:transform"] == list(image.transform)[:6]
        assert item.properties["proj:shape"] == list(image.shape)
    footprint, (west, south, east, north) = shapely.geometry.shape(item.geometry), item.bbox
    assert footprint.is_valid
    assert all(part.exterior.is_ccw for part in shapely.get_parts(footprint))
    assert shapely.contains_xy(footprint, *GRIDS[place][5:-5, 5:-5].extent.to_crs(4326).exterior.xy).all()
    assert catalog.get_child("mosaic").extent.spatial.bboxes == [item.bbox]
    if place == "pole":
        assert (west, south, east) == (-180, -90, 180)
    else:
        assert (west > east) == (place == "across 180")
        assert (east - west) % 360 < 0.6
        assert footprint.area < 0.6 * (north - south)


@pytest.mark.slow
def test_units_and_renewal(tmp_path):
    output, store, sheets = write(tmp_path, make_grid())
    catalog = pystac.Catalog.from_file(tmp_path / "stac/catalog.json")
    done, failed, skipped = catalog.get_child("units").get_items()
    assert done.assets["matches"].get_absolute_href() == (tmp_path / "units/32TLR/matches.zarr").as_posix()
    assert failed.assets == skipped.assets == {}
    assert failed.properties["ogive:problem"] == "<i>scene</i> is unreadable"
    assert done.properties["start_datetime"] == "2021-02-03T10:30:00Z"
    assert skipped.properties["end_datetime"] == "2021-12-31T23:59:59Z"
    assert catalog.get_child("mosaic").assets["mosaic"].get_absolute_href() == (tmp_path / "mosaic.zarr").as_posix()

    before = list_files(tmp_path / "stac")
    assert not np.any([tmp_path.name.encode() in file[0] for file in before.values()])
    write_catalog(output, store, sheets, make_units(make_grid(), ("done", "failed")), "Écrins <&>")
    after = list_files(tmp_path / "stac")
    assert {name for name in before if before[name] != after.get(name)} == {
        "units/collection.json",
        "units/items/32TLT.json",
    }
    assert "units/items/32TLT.json" not in after
