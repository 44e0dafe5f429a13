"""A store knows what it was made from: bands, grids, files, shifts and every byte of an array."""

import os
import re
import shutil

import dask.array as da
import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.clean.align import shift_item
from ogive.core._storage import storage_of
from ogive.core._storage._ledger import COMPUTATION, Ledger, seal
from ogive.core._tokenize.graphs import code_of
from ogive.errors import StoreError
from ogive.store._identity import graph, scene_files
from ogive.store._resume import read_record
from support import long, programs
from support.own_scenes import GRID, save, sentinel, texture

KERNEL = og.NCC(chip=16, search=4, step=16, refine="quadric")


@pytest.fixture
def images(tmp_path):
    for k in range(3):
        for seed, band in enumerate(("B08", "B04")):
            save(tmp_path / "images" / sentinel(20 * k, band), texture((64, 64), (0, k), seed))
    return tmp_path / "images"


def matches(items, rows=slice(None), **settings):
    cube = og.open_cube(og.local_items(items) if isinstance(items, os.PathLike) else items, **settings)
    return og.track(cube, og.make_pairs(cube)[rows], KERNEL, batch=1)


def write(ds, path, **how):
    return og.write(ds, path, progress=False, **how)


def interrupt(row):
    if row is not None:
        raise KeyboardInterrupt


@pytest.mark.slow
@pytest.mark.parametrize(
    ("settings", "named"),
    [
        ({"band": "red"}, r"band of sentinel-2.*red, in the store nir"),
        ({"resolution": 20}, r"resolution.*20.0, in the store 10"),
        *long(
            ({"resampling": "bilinear"}, r"resampling.*bilinear, in the store cubic"),
            ({"cloud_mask": False}, r"cloud_mask.*off, in the store on"),
            ({"grid": GRID.to_crs(32633, resolution=10)}, r"coordinate system.*33N, in the store .*32N"),
        ),
    ],
)
def test_other_pixels_are_refused_by_name(images, tmp_path, settings, named):
    path = write(matches(images, slice(1)), tmp_path / "m.zarr")
    with pytest.raises(StoreError, match=named):
        og.append(matches(images, slice(1, None), **settings), path, progress=False)
    with pytest.raises(StoreError, match=named):
        write(matches(images, slice(1), **settings), path)
    assert og.open_velocity(path).sizes["mid_date"] == 1


@pytest.mark.long
def test_a_band_is_known_by_any_name_and_after_a_filter(images, tmp_path, caplog):
    path = write(matches(images, slice(1)), tmp_path / "m.zarr")
    og.append(matches(images, slice(1, 2), band={"sentinel-2": "nir"}), path, progress=False)
    assert not caplog.messages
    red = write(matches(images, slice(2, 3), band="red"), tmp_path / "red.zarr")
    filtered = write(og.filters.correlation(og.open_velocity(path), 0.3), tmp_path / "v.zarr")
    with pytest.raises(StoreError, match="same band"):
        og.append(og.filters.correlation(og.open_velocity(red), 0.3), filtered, progress=False)


@pytest.mark.slow
def test_a_scene_cannot_be_moved_between_appends(images, tmp_path):
    path = write(matches(images, slice(1)), tmp_path / "m.zarr")
    shifted = [shift_item(item, 40.0, 0.0, GRID) for item in og.local_items(images)]
    with pytest.raises(StoreError) as caught:
        og.append(matches(shifted, slice(1, None), grid=GRID), path, progress=False)
    assert re.search("by 40, 0.*by 0, 0", caught.value.value)
    assert "reference=" in caught.value.fix


@pytest.mark.long
@pytest.mark.parametrize("name", ["m.zarr", "m.icechunk"])
def test_a_replaced_file_is_named_and_a_copy_is_not(images, tmp_path, caplog, name):
    path = write(matches(images, slice(1)), tmp_path / name)
    images = shutil.copytree(images, tmp_path / "copy", copy_function=shutil.copyfile)
    save(images / sentinel(20, "B04"), texture((64, 64), seed=7))  # another band
    write(matches(images, slice(1)), path)
    assert not caplog.messages
    file = images / sentinel(20, "B08")
    before = file.stat()
    save(file, texture((64, 64), (0, 2), 0))
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert file.stat().st_size == before.st_size
    write(matches(images, slice(1)), path)
    (warning,) = caplog.messages
    assert "have changed" in warning
    assert file.name in warning
    assert float(og.open_velocity(path)["vx"].compute().median()) == pytest.approx(182.5, abs=10)
    write(matches(images, slice(1)), path, overwrite=True, resume=True)
    assert float(og.open_velocity(path)["vx"].compute().median()) == pytest.approx(365, abs=10)
    write(matches(images, slice(1)), path)
    assert caplog.messages == [warning]


@pytest.mark.slow
def test_files_of_appended_pairs_are_watched_too(images, tmp_path, caplog):
    path = write(matches(images, slice(1)), tmp_path / "m.zarr")
    og.append(matches(images, slice(1, 2)), path, progress=False)
    assert len(read_record(Ledger(storage_of(path)))["scenes"]) == 3
    for day in (0, 40):
        save(images / sentinel(day, "B08"), texture((64, 64), seed=9))
    og.append(matches(images, slice(2, 3)), path, progress=False)
    (warning,) = caplog.messages
    assert [sentinel(day, "B08") in warning for day in (0, 20, 40)] == [True, False, True]


@pytest.mark.parametrize("changed", [slice(1), slice(-1, None), slice(300_000, 700_000)])
def test_large_files_are_sampled_from_end_to_end(tmp_path, changed):
    file, data = tmp_path / "large.tif", np.random.default_rng(0).integers(0, 255, 1_000_003, np.uint8)
    file.write_bytes(data)
    record = scene_files.record_files([file], scene_files.sample_size(10**6))
    assert record[file.name]["sampled"] < data.size / 3
    file.touch()
    assert scene_files.find_changed_files([file], record) == []
    data[changed] += 1
    file.unlink()
    assert scene_files.find_changed_files([file], record) == []
    file.write_bytes(data)
    assert scene_files.find_changed_files([file], record) == [file.name]


@pytest.mark.slow
def test_a_world_file_belongs_to_its_image(tmp_path, caplog):
    def place(day, left):
        (tmp_path / f"scan_202006{day}.tfw").write_text(f"10\n0\n0\n-10\n{left}\n6699995\n")

    for day in ("01", "21"):
        save(tmp_path / f"scan_202006{day}.tif", texture((64, 64)) + int(day), None)
        place(day, 600005)
    path = write(matches(og.local_items(tmp_path, crs=32632), grid=GRID), tmp_path / "m.zarr")
    place("21", 600025)
    write(matches(og.local_items(tmp_path, crs=32632), grid=GRID), path)
    assert "scan_20200621.tfw" in caplog.text


# --- arrays in memory -------------------------------------------------------------------------------------------------


def masked(*squares):
    """A map of two blocks, masked by one array of 2 MB."""
    keep = np.ones((256, 8192), bool)
    for row, column in squares:
        keep[row : row + 8, column : column + 8] = False
    return xr.Dataset({"kept": (("y", "x"), da.from_array(keep, chunks=-1).astype("u1").rechunk((128, -1)))})


DIAGONAL, CROSSED = [(8, 8), (200, 800)], [(8, 800), (200, 8)]


@pytest.mark.slow
def test_a_mask_with_equal_row_and_column_sums_is_another_job(tmp_path):
    path = write(masked(*DIAGONAL), tmp_path / "m.zarr")
    with pytest.raises(StoreError, match="other values"):
        write(masked(*CROSSED), path)


@pytest.mark.slow
def test_a_row_in_the_place_of_the_record_is_found_and_stops_no_write(tmp_path):
    path = write(masked(*DIAGONAL), tmp_path / "m.zarr")
    ledger = Ledger(storage_of(path))
    ledger.storage.put(COMPUTATION, seal(ledger.rows()[0]))
    assert len(og.verify(path)) == 1
    write(masked(*DIAGONAL), path)
    assert og.verify(path).empty
    assert "built_by" in read_record(ledger)


def test_a_store_with_an_earlier_hash_resumes_with_a_warning(tmp_path, monkeypatch, caplog):
    path = tmp_path / "m.zarr"
    with monkeypatch.context() as patch:
        patch.setattr(graph, "VERSION", 2)
        patch.setattr(graph, "_hash_arrays", lambda *_, **__: "another checksum")
        with pytest.raises(KeyboardInterrupt):
            write(masked(*DIAGONAL), path, workers=1, watch=interrupt)
    write(masked(*DIAGONAL), path)
    assert "cannot be compared between releases (checksums 2" in caplog.text
    np.testing.assert_array_equal(og.open_velocity(path)["kept"], masked(*DIAGONAL)["kept"])


def test_arrays_of_a_users_function_count_by_their_bytes():
    def using(array):
        return lambda: array

    one, two = (code_of(using(masked(*squares)["kept"].values)) for squares in (DIAGONAL, CROSSED))
    assert one != two


def test_filter_defaults_are_compared_in_a_fresh_process(tmp_path):
    script = """
from ogive.store._identity.metadata import step_changes
print(step_changes([{"step": "filters.fill"}], [{"step": "filters.fill", "min_neighbours": 6}]))
print(step_changes([{"step": "filters.fill"}], [{"step": "filters.fill", "min_neighbours": 5}]))
"""
    assert programs.run(script, folder=tmp_path).split("\n")[:2] == ["{'filters.fill min_neighbours': (5, 6)}", "{}"]


def test_variables_of_a_store_never_share_a_task(tmp_path):
    """Dask ends a long name in four digits of a hash, which must not be all that tells `vx` from `vy`."""
    maps = {name: (("y", "x"), np.full((2, 2), k, np.float32)) for k, name in enumerate(("vx", "vy", "v"))}
    stored = og.open_velocity(og.write(xr.Dataset(maps).chunk(), tmp_path / "a.zarr", progress=False))
    names = []
    for variable in stored.data_vars.values():
        graph = variable.data.__dask_optimize__(variable.data.dask, variable.data.__dask_keys__())
        names += {(key if isinstance(key, str) else key[0])[:115] for key in graph}
    assert len(set(names)) == len(names) >= 3
