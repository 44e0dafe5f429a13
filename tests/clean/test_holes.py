"""Holes of pairs, series and mosaics are filled, flagged, and given an error."""

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.scenes.local import local_items
from ogive.testing.velocity_cubes import velocity_cube
from support import LONG

KINDS = {
    "error_px": lambda pairs: pairs.isel(mid_date=[3, 4]),
    "error": lambda pairs: og.invert(pairs, every="YS"),
    "fill_error": lambda pairs: og.mosaic(pairs, "median"),
}


@pytest.mark.slow
@pytest.mark.parametrize("error", KINDS if LONG else ["error_px"])
def test_withheld_cells_come_back_within_their_error(error):
    whole = KINDS[error](velocity_cube("100")[0])
    hole = xr.DataArray(np.pad(np.ones((3, 3), bool), (4, 5)), dims=("y", "x"))
    holed = whole.assign({name: whole[name].where(~hole) for name in ("vx", "vy", "v")})
    distance = 4 * float(whole["x"][1] - whole["x"][0])
    filled = og.filters.fill(holed, max_distance=distance)
    inside = filled.isel(y=slice(4, 7), x=slice(4, 7))
    assert (inside["flag"] & og.flags.INTERPOLATED).all()
    assert (abs(inside["vx"] - whole["vx"]) < 1.96 * inside[f"vx_{error}"]).mean() > 0.7
    xr.testing.assert_equal(filled["vx"].where(holed["vx"].notnull()), holed["vx"])
    xr.testing.assert_equal(og.filters.fill(holed.chunk(y=5, x=7), max_distance=distance).compute(), filled)
    assert og.filters.fill(holed, max_distance=distance, where=~hole.values)["vx"][..., 5, 5].isnull().all()
    assert holed["vx"].count() < og.filters.fill(holed)["vx"].count() < filled["vx"].count()
    assert og.filters.median(holed)["vx"].count() == holed["vx"].count()


@pytest.mark.long
def test_cells_withheld_from_yahtse_glacier_come_back_within_their_error(data):
    cube = og.open_cube(local_items(data / "imagery/yahtse_landsat8_2016"))
    matches = og.track(cube, og.make_pairs(cube), og.NCC(chip=32, search=24, step=8)).compute()
    rock = data / "outlines/st_elias_rock/StEliasMtn_utm7v_rock.gmt"
    stable = og.masks.stable(matches, rock=rock, crs="EPSG:32607")
    whole = og.correct.stable_ground(og.filters.local_median(matches), stable)
    rows, columns = (xr.DataArray(np.arange(whole.sizes[axis]) % 16 < 7, dims=axis) for axis in ("y", "x"))
    holed = whole.assign({name: whole[name].where(~(rows & columns)) for name in ("vx", "vy", "v")})
    filled = og.filters.fill(holed, max_distance=960)
    for name in ("vx", "vy"):
        z = (abs(filled[name] - whole[name]) / filled[f"{name}_error_px"]).where(rows & columns).values
        z = z[np.isfinite(z)]
        assert z.size > 3000
        assert (z < 1.96).mean() > 0.99
        assert np.median(z) > 0.15
