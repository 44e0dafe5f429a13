"""Long pairs of a coarser sensor that read too slow do not outweigh the finer sensor."""

import json

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.core import grid
from support.coasts import matches
from support.velocities import coordinates

SPEED = 50.0


def mix(fraction):
    """Short pairs of 10 m, and pairs of a year on 30 m that read this fraction of the speed."""
    fine = matches(np.full((8, 8), SPEED / 3650 + 0j), np.zeros(8))[["vx", "vy", "vx_error", "vy_error"]]
    fine = fine.assign(vx_error=fine["vx_error"] / 4, vy_error=fine["vy_error"] / 4)
    first = np.datetime64("2019-05-01", "ns") + np.arange(fine.sizes["mid_date"]) * np.timedelta64(3, "D")
    noise = np.random.default_rng(0).normal(0, 2, (2, *fine["vx"].shape)).astype("f4")
    coarse = fine.assign_coords(coordinates(first, first + np.timedelta64(365, "D"), grid.geobox_of(fine)))
    ids = {f"image_id{k}": ("mid_date", [f"L{k}-{n}" for n in range(first.size)]) for k in (1, 2)}
    coarse = coarse.assign_coords(ids | {"date_dt": ("mid_date", np.full(first.size, 365, "f4"))})
    coarse = coarse.copy(
        data={"vx": fraction * SPEED + noise[0], "vy": noise[1]}
        | dict.fromkeys(("vx_error", "vy_error"), np.full(first.size, 2, "f4"))
    )
    own = [(name, 30) for _, names in ids.values() for name in names]
    history = json.loads(fine.attrs["provenance"]) | {"own_pixels": own}
    both = xr.concat([fine, coarse], "mid_date").assign_attrs(provenance=json.dumps(history))
    return both.assign(stable_shift_flag=xr.ones_like(both["date_dt"], np.uint8))


@pytest.mark.slow
@pytest.mark.parametrize(("fraction", "is_stuck"), [(0.55, True), (1.0, False)])
def test_coarse_long_pairs_count_only_where_the_finer_map_bears_them_out(fraction, is_stuck):
    velocity = mix(fraction)
    mean = og.mean_map(velocity)
    assert float(mean["coarse_stuck"].mean()) == pytest.approx(float(is_stuck), abs=0.1)
    assert float(mean["vx"].median()) == pytest.approx(SPEED, rel=0.1)
    series = og.invert(velocity, mean=mean).compute()
    assert float(series["vx"].median()) == pytest.approx(SPEED, rel=0.15)
    assert bool(series["vx"].sel(time="2019").notnull().mean() > 0.5) != is_stuck
