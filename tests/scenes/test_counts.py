"""A search that receives fewer items than its server has counted says so."""

from contextlib import suppress

import pandas as pd
import pystac
import pytest
from shapely import box

import ogive as og
from ogive.errors import SearchError
from support.pages import paged_api

AREA = (7.9, 46.4, 8.1, 46.6)
FEATURES = [
    pystac.Item(f"S2A_32TMS_{day:%Y%m%d}_0_L2A", box(*AREA).__geo_interface__, list(AREA), day, {}).to_dict()
    for day in pd.date_range("2020-01-01", periods=30, freq="5D", tz="UTC").to_pydatetime()
]


@pytest.fixture(scope="module")
def api():
    with paged_api() as server:
        yield server


@pytest.mark.parametrize(
    ("spans", "limit", "path", "n_received"),
    [
        ([(0, 20), (20, 30)], None, "", None),
        ([(0, 20), (20, 30)], 3, "", None),
        ([(0, 20)], None, "", 20),
        ([(0, 20)], 25, "", 20),
        ([(0, 20), (0, 0)], None, "", 20),
        ([(0, 20), (15, 25)], None, "", 25),
        ([(0, 0)], None, "", 0),
        ([(0, 20)], None, "/items", 20),
    ],
    ids=["all", "cut by limit", "no link", "short of limit", "empty page", "overlap", "nothing", "one page as source"],
)
def test_missing_items_are_counted(api, caplog, spans, limit, path, n_received):
    count = {"context": {"matched": 30}} if limit else {"numberMatched": 30}
    api.pages = [{"features": FEATURES[start:stop]} | (count if start == 0 else {}) for start, stop in spans]
    api.searches.clear()
    items = []
    with suppress(SearchError):
        items = og.search(AREA, "2020", source=api.url + path, limit=limit)
    assert len(items) == ((limit or 30) if n_received is None else n_received)
    warnings = [text for text in caplog.messages if "counted" in text]
    assert [f"30 items but sent only {n_received}," in text for text in warnings] == [True] * (n_received is not None)
    if limit:
        assert len(api.searches) == 1
