"""Cached transformers give the coordinates of new ones, in any thread."""

from concurrent.futures import ThreadPoolExecutor

import numpy as np
import pyproj
import pytest
from odc.geo.crs import CRS

from ogive.core._crs import get_transformer

LON, LAT = np.linspace(6, 12, 500), np.linspace(40, 70, 500)


@pytest.mark.parametrize(
    "target", [32632, "EPSG:32632", pyproj.CRS(3413), CRS("EPSG:3413"), {"proj": "utm", "zone": 32, "datum": "WGS84"}]
)
def test_threads_share_a_transformer_and_get_the_same_bits(target) -> None:
    expected = pyproj.Transformer.from_crs(4326, target, always_xy=True).transform(LON, LAT)
    assert np.isfinite(expected).all()
    assert get_transformer(4326, target) is get_transformer(4326, target)
    with ThreadPoolExecutor(4) as pool:
        for points in pool.map(lambda _: get_transformer(4326, target).transform(LON, LAT), range(40)):
            np.testing.assert_array_equal(points, expected)
