"""A short version of `benchmarks/regions/region_plan.py`: a plan from its API covers all glaciers."""

import pandas as pd
import pytest
from benchmarks.regions import region_plan as benchmark


@pytest.mark.long
def test_three_tiles_in_three_zones_take_three_times_the_work_of_one() -> None:
    tiles = benchmark.TILES[::9]
    with benchmark.Archive(tiles, pd.date_range("2022-06-01", periods=20, freq="5D")) as archive:
        try:
            one, three = (
                benchmark.measure_plan(benchmark.make_outlines(tiles[:n], 5), (2022, 2022), archive.url) for n in (1, 3)
            )
        finally:
            archive.shutdown()
    assert [(plan["glaciers"], plan["units"], plan["zones"]) for plan in (one, three)] == [(5, 1, 1), (15, 3, 3)]
    assert 2 < three["scenes"] / one["scenes"] < 4
    assert three["pairs"] > one["pairs"] > 0
