"""`track(where=)` and `write(where=)`: the wanted cells have the bits of a full run, and nothing else is touched."""

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive import flags
from ogive.errors import MaskError, StoreError
from ogive.track._flat_borders import REACH_PX
from support.error_fields import raises_with

NCC = og.NCC(chip=16, search=3, step=8)


def mask_of(velocity):
    """A patch, a diagonal and a lone cell, which leave the lower right empty."""
    rows, columns = np.indices(velocity["vx"].shape[1:])
    return (
        ((rows < 6) & (columns > 2) & (columns < 7))
        | ((rows + columns == 13) & (rows > 3))
        | ((rows == 1) & (columns == 12))
    )


@pytest.mark.parametrize(
    "kernel", [NCC, pytest.param(og.Multipass(max_shift=32, shortcuts=False), marks=pytest.mark.slow)]
)
@pytest.mark.parametrize("in_chunks", [False, True])
def test_wanted_cells_are_those_of_a_full_run(moving, kernel, in_chunks):
    cube, _ = moving(holes=True, vy=1.0, vx=-1.0)
    pairs = og.make_pairs(cube).head(2)
    full = og.track(cube, pairs, kernel).compute()
    where = mask_of(full)
    part = og.track(cube.chunk() if in_chunks else cube, pairs, kernel, tile=8, where=where).compute()
    assert np.isfinite(full["vx"].values[:, where]).mean() > 0.3
    for name in (name for name in full.data_vars if full[name].ndim == 3):
        assert part[name].values[:, where].tobytes() == full[name].values[:, where].tobytes(), name
    assert (part["flag"].values[:, ~where] == flags.NOT_COMPUTED).all()
    assert np.isnan(part["vx"].values[:, ~where]).all()


@pytest.mark.slow
def test_multipass_searches_around_the_wanted_cells_alone_and_the_same_in_any_tiling(moving):
    cube, _ = moving(holes=True, vy=1.0, vx=-1.0)
    pairs, kernel = og.make_pairs(cube).head(2), og.Multipass(max_shift=32)
    full = og.track(cube, pairs, kernel).compute()
    where = mask_of(full)
    part = og.track(cube, pairs, kernel, where=where).compute()
    assert part.equals(og.track(cube, pairs, kernel, where=where, tile=4, batch=1).compute())
    assert part["vx"].count() > 0.9 * np.isfinite(full["vx"].values[:, where]).sum()
    assert abs(part["vx"] - full["vx"]).max() > 0
    assert (abs(part["vx"] - full["vx"]) / full["vx_error_px"]).max() < 1


@pytest.mark.slow
def test_blocks_without_wanted_cells_are_not_written_and_stay_out_of_an_append(moving, tmp_path):
    cube, _ = moving(vy=1.0, vx=-1.0)
    pairs, path = og.make_pairs(cube), tmp_path / "matches.zarr"
    where = np.zeros(og.track(cube, pairs, NCC)["vx"].shape[1:], bool)
    where[2:6, 9:12] = True
    first = og.track(cube, pairs[:2], NCC, tile=8, batch=2, where=where)
    assert og.explain(first).blocks == 1
    assert og.explain(first, calibrate=True).minutes > 0
    og.write(first, path, where=where, progress=False)
    og.append(og.track(cube, pairs[2:3], NCC, tile=8, batch=2, where=where), path, progress=False)
    assert og.status(path) == {"blocks": 2, "done": 2, "failed": 0}
    assert og.verify(path).empty
    assert sorted(str(file.relative_to(path / "vx/c")) for file in path.glob("vx/c/*/*/*")) == ["0/0/1", "1/0/1"]
    stored, expected = og.open_velocity(path), og.track(cube, pairs[:3], NCC, where=where)
    assert stored["vx"].count() == 3 * where.sum()
    for name in ("vx", "flag"):
        np.testing.assert_array_equal(stored[name], expected[name])


def test_a_store_is_not_resumed_with_other_blocks(tmp_path):
    heights = xr.Dataset({"h": (("y", "x"), np.ones((4, 4)))}, {"y": np.arange(4.0), "x": np.arange(4.0)}).chunk(2)
    og.write(heights, tmp_path / "h.zarr", where=np.eye(4, dtype=bool), progress=False)
    assert og.open_store(tmp_path / "h.zarr")["h"].count() == 8
    with raises_with(StoreError, value=r"where: 4 blocks\D+2\b"):
        og.write(heights, tmp_path / "h.zarr", progress=False)


@pytest.mark.slow
def test_a_wrong_mask_is_refused(moving):
    cube, _ = moving(vy=1.0, vx=-1.0)
    pairs = og.make_pairs(cube)
    cells = xr.ones_like(og.track(cube, pairs, NCC)["vx"][0], bool).compute()
    for where, rule in (
        (cells[1:], "must be booleans of the result's"),
        (cells * 1, "must be booleans"),
        (~cells, "at least one cell"),
        (cells.assign_coords(x=cells["x"] + 80), "must have the result's x"),
    ):
        with pytest.raises(MaskError, match=rule):
            og.track(cube, pairs, NCC, where=where)


@pytest.mark.slow
def test_only_the_window_around_the_wanted_cells_is_read(moving):
    cube, reader = moving(vy=1.0, vx=-1.0)
    pairs = og.make_pairs(cube).head(1)
    where = np.zeros(og.track(cube, pairs, NCC)["vx"].shape[1:], bool)
    where[9:11, 10:13] = True
    assert og.track(cube, pairs, NCC, tile=8, where=where)["vx"].compute().count() == 6
    halo = NCC.halo() + REACH_PX
    assert [shape for _, shape in reader.reads] == [
        (9 * 8 + 2 * 8 + halo, 10 * 8 + 3 * 8 + halo)
    ] * 2  # from the corner
