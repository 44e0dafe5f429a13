"""Workers with disks of their own, as on every hub: nothing is lost, and what cannot work says so before it begins."""

import logging
import re
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest import mock

import icechunk
import numpy as np
import pystac
import pytest
import xarray as xr

import ogive as og
from ogive import flags, run
from ogive.cluster import _fitness
from ogive.core._runtime import unreadable
from ogive.errors import ClusterError, StoreError
from ogive.run import summary
from ogive.run.config import FILTERED, MATCHES, SERIES, VELOCITY
from ogive.testing.velocity_cubes import velocity_cube
from support.chaos import archive
from support.pods import HOME, pods, worker
from support.runs import plain_report
from support.synthetic.stores import contents

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="each process has a folder of its own in Linux only")
CURE = "Fix: .*folder that all workers share.* bucket"


@pytest.fixture(scope="module")
def client(tmp_path_factory) -> Iterator[Any]:
    """One worker that sees no home but its own."""
    with pods(tmp_path_factory.mktemp("hub")) as client:
        yield client


@pytest.fixture
def shared(client) -> Iterator[Path]:
    """The folder that all see; it and the notebook's home are empty again afterwards."""
    folder = Path.cwd().parent / "shared"
    yield folder
    for place in (folder, HOME):
        shutil.rmtree(place)
        place.mkdir()


@pytest.fixture(autouse=True)
def _no_wait_for_new_folders(monkeypatch) -> None:
    monkeypatch.setattr(_fitness, "NEW_FILE_S", 0)


@pytest.fixture
def _told_anew(monkeypatch) -> None:
    monkeypatch.setattr(unreadable, "_logged_urls", set())


@pytest.mark.long
def test_a_disk_that_is_not_mounted_is_no_loss(tmp_path) -> None:
    """Without a cluster, too; the tests with one come after, since its client is then open."""
    disk = tmp_path / "disk"
    disk.mkdir()
    lazy, path = archive.velocity(archive.scenes(disk, 3)), tmp_path / "v.zarr"
    disk.rename(tmp_path / "away")
    with pytest.raises(StoreError, match=r"blocks failed .*any other scene .*Fix: mount the disk"):
        og.write(lazy, path, progress=False)
    assert not path.exists()
    (tmp_path / "away").rename(disk)
    og.write(lazy, path, progress=False)
    assert np.isfinite(og.open_velocity(path)["vx"].values).any((1, 2)).all()


@pytest.mark.slow
def test_a_block_whose_scenes_are_all_gone_is_done_where_others_are_there(tmp_path) -> None:
    items = archive.scenes(tmp_path, 4)
    cube = og.open_cube(items, "nir")
    for item in items[:2]:
        Path(item.assets["nir"].href).unlink()
    path = og.write(og.track(cube, og.make_pairs(cube), archive.KERNEL, batch=1), tmp_path / "v.zarr", progress=False)
    assert og.status(path) == {"blocks": 6, "done": 6, "failed": 0, "unreadable": 2}
    assert np.isfinite(og.open_velocity(path)["vx"].values).any((1, 2)).tolist() == [False] * 5 + [True]


@pytest.mark.slow
def test_scenes_in_the_home_are_refused_before_the_first_block(client, shared) -> None:
    lazy = archive.velocity(archive.scenes(HOME))
    with pytest.raises(ClusterError, match=f"^{HOME}: workers must see .*{CURE}"):
        og.write(lazy, shared / "v.zarr", client=client, progress=False)
    assert list(shared.iterdir()) == []


@pytest.mark.long
def test_a_store_in_the_home_is_refused_before_the_first_block(client, shared) -> None:
    lazy = archive.velocity(archive.scenes(shared))
    storage = icechunk.local_filesystem_storage(str(HOME / "open.icechunk"))
    paths = {"v.zarr": HOME / "v.zarr", "v.icechunk": HOME / "v.icechunk"}
    for name, path in {**paths, "open.icechunk": icechunk.Repository.create(storage)}.items():
        with pytest.raises(ClusterError, match=f"^{HOME / name}: workers must see .*{CURE}"):
            og.write(lazy, path, client=client, progress=False)
    assert [path.name for path in HOME.iterdir()] == ["open.icechunk"]


@pytest.mark.long
def test_workers_that_do_not_see_the_scenes_get_no_block_where_others_do(client, shared, caplog) -> None:
    (blind,) = client.nthreads()
    lazy = archive.velocity(archive.scenes(HOME, 3))
    with worker(Path.cwd(), client.scheduler.address), caplog.at_level(logging.WARNING, "ogive"):
        client.wait_for_workers(2, timeout=120)
        path = og.write(lazy, shared / "v.zarr", client=client, progress=False)
    assert re.search(f"{blind} gets no block: {HOME}: workers must see .*{CURE}", caplog.text)
    assert "unreadable" not in og.status(path)


@pytest.mark.long
def test_every_step_works_from_the_shared_folder(client, shared) -> None:
    """Match, append, invert and export, by workers that have nothing else in common."""
    items = archive.scenes(shared, 4)
    cube = og.open_cube(items, "nir")
    pairs = og.make_pairs(cube)
    how: dict[str, Any] = {"tile": 32, "batch": 4}
    first, second = (og.track(cube, part, archive.KERNEL, **how) for part in (pairs.iloc[:4], pairs.iloc[4:]))
    path = og.write(first, shared / "v.zarr", client=client, progress=False)
    og.append(second, path, client=client, progress=False)
    velocity = og.open_velocity(path)
    og.write(og.invert(velocity, every="10D"), shared / "s.zarr", client=client, progress=False)
    og.write(og.track(cube, pairs, archive.KERNEL, **how), shared / "here.zarr", progress=False)
    assert {k: v for k, v in contents(path).items() if "/c/" in k} == {
        k: v for k, v in contents(shared / "here.zarr").items() if "/c/" in k
    }
    series = og.open_velocity(shared / "s.zarr")
    assert np.isfinite(series["vx"].values).mean() > 0.5
    # With a client open, exports are computed by workers and written here, into the home.
    for write, name in ((og.export.to_netcdf, "v.nc"), (og.export.to_ticoi, "t.nc")):
        write(velocity, HOME / name)
        with xr.open_dataset(HOME / name) as copy:
            assert int(copy["vx"].notnull().sum()) == int(velocity["vx"].notnull().sum()) > 0


@pytest.mark.long
def test_a_run_file_works_from_the_shared_folder(client, shared, monkeypatch) -> None:
    """Also as the explorer runs it: what it costs first, and somebody who watches."""
    items = archive.scenes(shared, 3)
    pystac.ItemCollection(items, clone_items=False).save_object(str(shared / "items.json"))
    config = run.RunConfig.model_validate(
        {
            "output": str(shared / "result"),
            "search": {"source": str(shared / "items.json")},
            "pairs": {"days": [5, 20]},
            "invert": {"every": "10D"},
            "kernel": {"name": "ncc", "chip": 16, "search": 4, "step": 8, "refine": "quadric"},
        }
    )
    monkeypatch.setattr(summary, "write", plain_report)
    assert og.explain(run.prepare(config)[1], client, calibrate=True).blocks
    seen: list[str] = []
    run.run(config, client=client, progress=False, watch=lambda path, row: seen.append(Path(path).name))
    assert set(seen) == {MATCHES, Path(FILTERED).name, VELOCITY, SERIES}
    assert np.isfinite(og.open_velocity(shared / "result" / SERIES)["vx"].values).mean() > 0.5
    in_the_home = config.model_copy(update={"output": str(HOME / "result")})
    with pytest.raises(ClusterError, match=f"^{HOME / 'result' / MATCHES}: workers must see"):
        run.run(in_the_home, client=client, progress=False)


@pytest.mark.long
def test_a_store_that_workers_do_not_see_is_no_store_without_values(client, shared) -> None:
    lazy = archive.velocity(archive.scenes(shared, 3))
    path = og.write(lazy, HOME / "v.zarr", progress=False)
    velocity = og.open_velocity(path)
    with pytest.raises(StoreError, match=f"{path}: .*not there, or .*not see it.* {CURE}"):
        velocity["vx"].mean().compute()
    with pytest.raises(ClusterError, match=f"^{path}: workers must see"):
        og.write(velocity, shared / "copy.zarr", client=client, progress=False)


@pytest.mark.slow
def test_a_store_that_plain_xarray_has_opened_is_refused_where_workers_would_read_nan(client, shared, caplog) -> None:
    pairs = velocity_cube("100")[0].isel(mid_date=slice(8), y=slice(4), x=slice(4)).chunk()
    hidden, seen = (xr.open_zarr(og.write(pairs, folder / "v.zarr", progress=False)) for folder in (HOME, shared))
    assert hidden["vx"].isnull().all()
    for step in (og.mean_map, og.invert):
        with pytest.raises(StoreError, match=f"{HOME / 'v.zarr'}: .*not see it.* {CURE}"):
            step(hidden.isel(x=slice(3)))
    assert og.filters.local_median(seen)["vx"].notnull().any()
    for folder, is_hidden in ((shared, False), (HOME, True)):
        caplog.clear()
        with mock.patch.object(Path, "cwd", return_value=folder):
            og.cluster.connect(client.scheduler.address, timeout=60).close()
        assert (f"workers do not see {folder}: " in caplog.text) == is_hidden


@pytest.mark.long
@pytest.mark.usefixtures("_told_anew")
def test_what_a_worker_warns_of_is_said_in_the_notebook(client, shared, caplog) -> None:
    """A scene that is gone for all flags its pairs; once it is back, the same line computes them."""
    items = archive.scenes(shared, 3)
    gone = Path(items[0].assets["nir"].href)
    lazy = archive.velocity(items)
    gone.rename(HOME / gone.name)
    with caplog.at_level(logging.WARNING, "ogive"):
        path = og.write(lazy, shared / "v.zarr", client=client, progress=False)
    warned = [r.getMessage() for r in caplog.records if "unreadable" in r.getMessage()]
    assert len(warned) == 1
    assert str(gone) in warned[0]
    lost = flags.has(og.open_velocity(path)["flag"].values, flags.UNREADABLE).all((1, 2))
    assert lost.tolist() == [True, True, False]
    (HOME / gone.name).rename(gone)
    og.write(lazy, path, client=client, progress=False)
    assert contents(path) == contents(og.write(lazy, shared / "whole.zarr", progress=False))
