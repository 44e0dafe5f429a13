"""A radar run takes long pairs where the pattern of the ice lasts, and none on smooth snow."""

import geopandas as gpd
import numpy as np
import pytest

import ogive as og
from ogive.run import RunConfig, prepare
from ogive.testing.radar import REPEAT, START, radar_grid, radar_series, write_rtc
from support.runs import answer_only

pytestmark = pytest.mark.slow

SHAPE = (320, 160)


def write_glacier(folder, texture, coherence):
    """Write nine scenes of a band of ice that moves 40 m/yr between rock."""
    is_ice = abs(np.arange(SHAPE[0])[:, None] - 159.5) < 80
    surface = {"texture": np.where(is_ice, texture, 3), "coherence": np.where(is_ice, coherence, 0.9)}
    for k, power in enumerate(radar_series(SHAPE, 9, dx=is_ice * 40 * REPEAT.days / 3650, **surface)):
        write_rtc(folder / f"images/S1A_IW_{START + k * REPEAT:%Y%m%dT%H%M%S}_RTC_VV.tif", power)
    gpd.GeoSeries([radar_grid(SHAPE)[80:240, :].extent.geom], crs=32632).to_file(folder / "ice.gpkg")
    return {"source": folder / "images", "ice": folder / "ice.gpkg", "output": folder / "run", "progress": False}


@pytest.mark.parametrize(
    ("texture", "coherence", "longest", "has_outline"),
    [(0, 0.7, 12, True), (3, 0, 72, False)],
    ids=["snow", "crevasses"],
)
def test_baselines_follow_the_surface(tmp_path, texture, coherence, longest, has_outline):
    arguments = write_glacier(tmp_path, texture, coherence)
    stable = {"ice": str(arguments["ice"])} if has_outline else {}
    _, pairs = prepare(
        RunConfig(search={"source": str(arguments["source"])}, stable=stable, output=str(tmp_path / "run"))
    )
    assert pairs["date_dt"].max() == longest
    assert pairs["stack_count"].max() == 3


@pytest.mark.long
def test_slow_crevassed_ice_is_measured(tmp_path):
    with answer_only():
        run = og.measure(**write_glacier(tmp_path, 3, 0), invert=None)
    ice = run.open_map().isel(y=slice(7, 13), x=slice(1, -1)).compute()
    assert ice["vx"].median() == pytest.approx(40, abs=6)
    assert ice["vx_error"].median() < 12
