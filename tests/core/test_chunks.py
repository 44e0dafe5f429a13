"""All pairs of a few cells: the same maps, in blocks that are bounded."""

from pathlib import Path

import numpy as np
import pytest
import xarray as xr

from ogive.core import _chunks
from ogive.core._velocity import median_map
from ogive.core._velocity.median_map import map_at
from ogive.invert import invert
from ogive.store import open_velocity, write
from ogive.testing.velocity_cubes import velocity_cube
from ogive.view.maps import reasons
from support.spies import spy


@pytest.mark.slow
def test_maps_are_the_same_in_small_blocks_and_no_block_is_larger(monkeypatch: pytest.MonkeyPatch) -> None:
    velocity = velocity_cube("100")[0].isel(y=slice(7), x=slice(5))
    expected = map_at(velocity, ["vx", "vy", "v"])
    lazy = velocity.chunk(mid_date=60, y=5).assign_coords(velocity.coords)  # lazy dates are computed for each block
    xr.testing.assert_identical(map_at(lazy, ["vx", "vy", "v"]), expected)
    max_bytes = 4 * velocity.sizes["mid_date"] * 9  # nine cells
    monkeypatch.setattr(_chunks, "BLOCK_BYTES", max_bytes)
    monkeypatch.setattr(_chunks, "MAX_BATCH_BYTES", 2 * max_bytes)
    medians = spy(monkeypatch, median_map, "median_valid")
    xr.testing.assert_identical(map_at(lazy, ["vx", "vy", "v"]), expected)
    sizes = [call.arguments[0].nbytes for call in medians]
    assert 0 < max(sizes) <= max_bytes
    assert sum(sizes) == 2 * velocity["vx"].nbytes


def test_each_chunk_is_decoded_once_for_figures_of_pairs() -> None:
    velocity, _ = velocity_cube("100")
    read: list[int] = []

    def seen(block: np.ndarray) -> np.ndarray:
        read.append(len(block))
        return block

    lazy = velocity.chunk(mid_date=30)
    flag = lazy["flag"].data.map_blocks(seen, dtype=np.uint16, meta=np.empty((0, 0, 0), np.uint16))
    shown, _ = reasons(lazy.assign(flag=lazy["flag"].copy(data=flag)))
    assert sorted(read) == [10, 30, 30, 30]
    np.testing.assert_array_equal(shown, reasons(velocity)[0])


@pytest.mark.slow
def test_series_are_the_same_in_small_blocks(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    velocity = velocity_cube("100")[0].isel(y=slice(6), x=slice(5)).chunk(mid_date=60)
    whole = invert(velocity, every="60D")
    monkeypatch.setattr(_chunks, "BLOCK_BYTES", 4 * velocity.sizes["mid_date"] * 9)
    cut = invert(velocity, every="60D")
    assert (whole.chunksizes["y"], cut.chunksizes["y"], cut.chunksizes["x"]) == ((6,), (3, 3), (3, 2))
    xr.testing.assert_identical(cut.compute(), whole.compute())
    # A store takes no blocks but those of one size, and a smaller last one.
    series = open_velocity(write(cut, tmp_path / "series.zarr", progress=False))
    np.testing.assert_array_equal(series["vx"], whole["vx"])
