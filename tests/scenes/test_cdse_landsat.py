"""Landsat at Copernicus Data Space, whose items give the 15 m band the shape of the 30 m bands."""

from pathlib import Path

import numpy as np
import pytest
import rasterio
import shapely
from rasterio.warp import transform_bounds

import ogive as og
from ogive import run
from ogive.run._selection import Selection
from ogive.scenes._remote import endpoints
from support.earth_search import earth_search
from support.keyed import keyed_server

SIDE, X, Y = 101, 540_000, 7_690_000
"""The side of the 30 m bands, and the centre of the first pixel of all bands."""
BOX = transform_bounds(32622, 4326, X, Y - 3000, X + 3000, Y)
PAN = np.random.default_rng(0).integers(9000, 30000, (2 * SIDE - 1, 2 * SIDE - 1), np.uint16)
FILES = {"B8": (15, PAN), "B5": (30, PAN[::2, ::2]), "qa_pixel": (30, np.full((SIDE, SIDE), 30048, np.uint16))}


def make_feature(folder: Path, start: str, day: int, collection: str) -> dict:
    name, assets = f"{start}_L1TP_009011_202407{day:02}_20240801_02_T1", {}
    for key, (size, values) in FILES.items():
        transform = rasterio.Affine(size, 0, X - size / 2, 0, -size, Y + size / 2)
        href = f"s3://eodata/{name}_{key.upper()}.TIF"
        path = folder / href.removeprefix("s3://")
        with rasterio.open(path, "w", "GTiff", *values.shape, 1, "EPSG:32622", transform, "uint16") as file:
            file.write(values, 1)
        assets[key] = {"href": href, "proj:code": "EPSG:32622", "proj:shape": [SIDE, SIDE]}
        assets[key]["proj:transform"] = list(transform)[:6]
    properties = {
        "datetime": f"2024-07-{day:02}T15:00:00Z",
        "platform": "landsat-8",
        "constellation": "landsat",
        "processing:version": "LPGS_16.2.0",
        "grid:code": "WRS2-009011",
        "view:off_nadir": 0,
        "eo:cloud_cover": 3,
        "statistics": {"cloud_cover_land": 18},
    }
    place = {"bbox": BOX, "geometry": shapely.box(*BOX).__geo_interface__}
    about = {"type": "Feature", "stac_version": "1.1.0", "id": name, "collection": collection, "links": []}
    return {**about, **place, "properties": properties, "assets": assets}


@pytest.fixture
def archive(tmp_path, monkeypatch):
    (tmp_path / "eodata").mkdir()
    with earth_search() as server, keyed_server(tmp_path, {"MINE"}) as files, pytest.MonkeyPatch.context() as patch:
        patch.delenv("AWS_NO_SIGN_REQUEST")
        patch.setenv("AWS_ACCESS_KEY_ID", "MINE")
        patch.setenv("AWS_SECRET_ACCESS_KEY", "planted")
        patch.setitem(endpoints.signers(), "cdse", {"kind": "s3", "endpoint": files.url})
        server.features = [
            make_feature(tmp_path, "LC08", 4, "landsat-c2-l1-oli-tirs"),
            make_feature(tmp_path, "LO08", 20, "landsat-c2-l1-oli"),
        ]
        yield server


@pytest.mark.slow
@pytest.mark.parametrize("stated_side", [SIDE, 2 * SIDE - 1], ids=["as it is", "once it is corrected"])
def test_all_of_the_15_m_band_is_read(archive, stated_side):
    for feature in archive.features:
        feature["assets"]["B8"]["proj:shape"] = [stated_side] * 2
    items = og.search(BOX, "2024", sensor="landsat", source="cdse")
    assert archive.searches[0]["collections"] == ["landsat-c2-l1-oli-tirs", "landsat-c2-l1-oli"]
    cube = og.open_cube(items)
    np.testing.assert_allclose(cube["image"], [PAN * 2e-5 - 0.1] * 2, atol=1e-6)
    assert cube["relative_orbit"].values.tolist() == ["009011"] * 2
    assert cube["cloud_cover_land"].values.tolist() == [18, 18]


def test_a_resumed_run_of_sentinel_2_gets_no_landsat(archive):
    config = run.RunConfig(search={"aoi": list(BOX), "datetime": "2024", "source": "cdse"})
    assert len(run.find(config)) == 2
    resumed = Selection(config, "cdse", known={"S2A_22WEB_20240705_0_L2A"}, is_resumed=True)
    with pytest.raises(og.errors.SearchError, match="2 by the rules of the run"):
        og.search(BOX, "2024", source=resumed.narrow())
