"""CONTRIBUTING.md works word for word: each recipe is followed in a copy of the source tree, and keeps its promise."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

import ogive as og
from support import ROOT

pytestmark = pytest.mark.long

SECTIONS = dict(
    re.findall(r"^### ([^\n]*)\n(.*?)(?=^##)", (ROOT / "CONTRIBUTING.md").read_text(), re.MULTILINE | re.DOTALL)
)
STEPS = re.compile(r'^```\w+ title="([^",]+)(?:, (at the end|below ([^"\n]+)))?"\n(.*?)^```$', re.MULTILINE | re.DOTALL)


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """The package and its catalogs, with the code that was compiled."""
    for folder in ("src", "catalogs"):
        shutil.copytree(ROOT / folder, tmp_path / folder)
    return tmp_path


def follow(tree: Path, section: str) -> None:
    steps = STEPS.findall(SECTIONS[section])
    assert steps
    for name, place, line, text in steps:
        file = tree / name
        if not place:
            assert not file.exists()
            file.write_text(text)
        elif line:
            head, found, tail = file.read_text().partition(f"\n{line}\n")
            assert found, f"{name} has no line {line!r}"
            file.write_text(head + found + text + tail)
        else:
            file.write_text(file.read_text() + text)


def run(tree: Path, program: str) -> str:
    """What a program says that uses the package of a tree."""
    path = os.pathsep.join([str(tree / "src"), str(ROOT / "tests")])
    done = subprocess.run(
        [sys.executable, "-W", "ignore", "-c", program],
        capture_output=True,
        text=True,
        check=False,
        cwd=tree,
        env={**os.environ, "PYTHONPATH": path},
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


WORLD = """
import re
import numpy as np, ogive as og
from support.synthetic.readers import FakeReader
from support.items import make_item

def pixels(scene, y, x):
    x = x + 3 * int(re.search("[0-9]{8}", scene)[0][-2:])
    waves = 4 * np.cos(0.021 * y + 0.043 * x) + 3 * np.cos(0.061 * y - 0.037 * x) + 2 * np.sin(0.05 * y + 0.09 * x)
    return 3000 + 100 * waves

reader = FakeReader(pixels)
items = [make_item(k, date) for k, date in enumerate(("2021-07-01", "2021-07-11"))]
"""
"""Ice that moves 3 m a day to the west, in pixels of 10 m."""


def test_a_sensor(tree: Path) -> None:
    follow(tree, "A sensor")
    program = """
for item in items:
    item.id, item.collection_id = f"MYSAT1_{item.datetime:%Y%m%d}_L1", "mysat-l1"
    item.assets["B4"] = item.assets.pop("nir")
    item.properties = {key: item.properties[key] for key in ("proj:code", "sat:relative_orbit")}
items = og.search(None, source=items, sensor="mysat")
cube = og.open_cube(items, loader=reader)
velocity = og.track(cube, og.make_pairs(cube), og.NCC(chip=16, search=4, step=8))
print(len(items), *velocity["mission_img1"].values, *velocity["satellite_img1"].values)
"""
    assert run(tree, WORLD + program).split() == ["2", "M", "1"]


def test_an_archive(tree: Path) -> None:
    follow(tree, "An archive")
    program = """
import ogive as og
from ogive.scenes._remote.endpoints import endpoints
print(endpoints()["myarchive"].collections["sentinel-2-l2a"], *og.catalog.table(["myarchive"])["from"])
"""
    assert run(tree, program).split() == ["s2-l2a", "https://stac.example.org/v1"]


def test_a_matching_kernel(tree: Path) -> None:
    follow(tree, "A matching kernel")
    program = """
from ogive.run.config import RunConfig
kernel = RunConfig(kernel="least_difference").make_kernel()
cube = og.open_cube(items, "nir", loader=reader)
velocity = og.track(cube, og.make_pairs(cube), kernel, tile=8)
assert og.explain(velocity).block_gigabytes > 0
og.write(velocity, "velocity.zarr", progress=False)
print(np.nanmedian(og.open_velocity("velocity.zarr")["vx"]))
"""
    assert float(run(tree, WORLD + program)) == pytest.approx(-3 * 365, abs=1)


def test_a_filter(tree: Path) -> None:
    follow(tree, "A filter")
    program = """
import json, numpy as np, ogive as og
from ogive.run import RunConfig
from ogive.run._steps.cleaning import apply_filters
from ogive.testing.velocity_cubes import velocity_cube
velocity = velocity_cube("100")[0].isel(y=slice(2), x=slice(2))
velocity = velocity.assign(flag=(velocity["vx"].dims, np.zeros(velocity["vx"].shape, np.uint16)))
kept = apply_filters(RunConfig(filters={"short_baselines": {"days": 20}}), velocity)
valid = np.isfinite(kept["vx"]).any(("y", "x"))
print(json.dumps([float(kept["date_dt"][valid].min()), float(kept["date_dt"][~valid].max())]))
"""
    least, most = json.loads(run(tree, program))
    assert least >= 20 > most


DEMS = """
from pathlib import Path
import numpy as np, ogive as og, rasterio
from affine import Affine

Path("dems").mkdir(exist_ok=True)
for year, slope in ((2015, 1), (2020, 2)):
    heights = (2000 + slope * np.indices((40, 70))[1]).astype("float32")
    heights[20, 31] = -9999
    georeference = {"crs": "EPSG:32632", "transform": Affine(30, 0, 420000, 0, -30, 5150000), "nodata": -9999}
    with rasterio.open(f"dems/dem_{year}-07-01.tif", "w", "GTiff", 70, 40, 1, dtype="float32", **georeference) as file:
        file.write(heights, 1)
"""
"""Two planes that rise by 1 m and 2 m a pixel, with one void at the edge of a tile."""


def test_a_kind_of_result(tree: Path) -> None:
    follow(tree, "A kind of result")
    (usage,) = re.findall(r"^```python\n(.*?)^```$", SECTIONS["A kind of result"], re.MULTILINE | re.DOTALL)
    interrupted = """
def interrupt(row):
    if row is not None:
        raise InterruptedError

try:
    og.write(maps, "relief.zarr", workers=1, watch=interrupt)
except InterruptedError:
    print(og.open_store("relief.zarr", partial=True)["flag"].values[-1, -1, -1])
"""
    printed = run(tree, DEMS + usage.partition("og.write")[0] + interrupted)
    assert re.match(r"12 blocks.* 2 scenes", printed)
    assert printed.splitlines()[-1] == "128"  # the flag of a missing block
    path = tree / "relief.zarr"
    first_rows = og.store.ledger(path)
    assert 0 < len(first_rows) < 12
    run(tree, "import ogive as og\n" + usage)
    assert all(row in og.store.ledger(path) for row in first_rows)
    # This process has not registered the kind.
    stored = og.open_store(path)
    assert (stored.attrs["kind"], stored["flag"].attrs["flag_meanings"]) == ("ogive.relief", "void_nearby not_computed")
    is_void = np.pad(np.zeros((36, 66), bool), 2, constant_values=True)
    is_void[18:23, 29:34] = True
    np.testing.assert_array_equal(stored["flag"], [is_void, is_void])
    np.testing.assert_array_equal(stored["relief"], np.where(is_void, np.nan, [[[4]], [[8]]]))
