"""Points off a map are named with the likely slip; a network that reaches beyond the map is no fault."""

import numpy as np
import pandas as pd
import pyproj
import pytest
import xarray as xr
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import run
from ogive.core._inputs.off_map import find_coordinate_mistake
from ogive.errors import ParameterError
from ogive.run._steps.areas import check_periods

# Patagonia as Landsat has it: a northern zone, with negative northings.
BOX = GeoBox.from_bbox((600_000, -5_402_000, 602_000, -5_400_000), "EPSG:32618", resolution=200)
X, Y = 601_000.0, -5_401_000.0
LON, LAT = pyproj.Transformer.from_crs(32618, 4326, always_xy=True).transform(X, Y)
DATES = np.array(["2020-01-01", "2021-01-01"], "M8[ns]")
MAP = xr.Dataset(
    {c: (("y", "x"), np.full(BOX.shape, v)) for c, v in (("vx", 30.0), ("vy", 40.0))}, og.grid.georeference(BOX)
)
SERIES = MAP.expand_dims(time=DATES[:1]).assign_coords(time_bnds=(("time", "bnds"), DATES[None]))
COMPARISONS = [
    lambda table: og.validate.stake_table(table, {"map": MAP})["v_map"],
    lambda table: og.validate.stakes(SERIES, table)["modelled"],
]
SLIPS = [
    ({"x": X, "y": Y + 1e7}, "subtract 10,000,000 m"),
    ({"x": Y, "y": X}, "x and y seem to be swapped"),
    ({"x": LON, "y": LAT}, "longitude and latitude in degrees"),
    ({"x": X / 1000, "y": Y / 1000}, "kilometres"),
    ({"lon": LAT, "lat": LON}, "longitude and latitude seem to be swapped"),
    ({"lon": LON, "lat": -LAT}, "south is negative"),
    ({"x": X + 5000, "y": Y}, "Fix: use"),
]


def stakes(*places):
    return pd.DataFrame([{"id": f"S{k}", **at, "t1": DATES[0], "t2": DATES[1], "v": 50} for k, at in enumerate(places)])


@pytest.mark.parametrize("compare", COMPARISONS)
@pytest.mark.parametrize(("place", "slip"), SLIPS)
def test_stakes_off_the_map_are_warned_of(compare, place, slip, caplog):
    assert compare(stakes(place)).isna().all()
    (message,) = caplog.messages
    assert all(part in message for part in ("1 of 1 stake lies outside", slip, "EPSG:32618", "600000.0, -5402000.0"))


@pytest.mark.parametrize("compare", COMPARISONS)
def test_some_stakes_beyond_the_map_are_no_fault(compare, caplog):
    speeds = compare(
        stakes({"x": X, "y": Y}, {"x": X + 5000, "y": Y}, {"x": X, "y": Y + 200_000}, {"x": np.nan, "y": Y})
    )
    np.testing.assert_allclose(speeds, [50, np.nan, np.nan, np.nan])
    assert not caplog.messages


@pytest.mark.parametrize("compare", COMPARISONS)
def test_one_slip_among_sound_stakes_is_named(compare, caplog):
    compare(stakes({"x": X, "y": Y}, {"x": Y, "y": X}))
    assert "without a value: S1. Fix: x and y seem to be swapped" in caplog.text


def test_a_neighbour_is_no_slip_where_swapping_moves_it_little():
    polar = GeoBox.from_bbox((1_000_000, 1_010_000, 1_005_000, 1_015_000), "EPSG:3031", resolution=100)
    assert find_coordinate_mistake(polar, [1_012_000], [1_002_000]) == ""


@pytest.mark.parametrize(("point", "fix"), [((X, Y + 1e7), "subtract"), ((np.nan, Y), "use")])
def test_named_points_are_refused_with_their_slip(tmp_path, point, fix):
    with pytest.raises(ParameterError, match=f"must lie on the grid.*{fix}.*EPSG:32618"):
        og.export.to_points(SERIES, tmp_path / "a.csv", {"A": point})
    with pytest.raises(ParameterError, match=fix):  # before a run matches anything
        check_periods(run.RunConfig(points={"A": point}), SERIES)
