"""Programs of others open what ogive writes; those whose versions collide with ours in an environment of their own."""

import json
import subprocess
from pathlib import Path

import numpy as np
import pytest

from support import ROOT, files_cf
from support.errors import MissingError

pytestmark = pytest.mark.long

READERS = ROOT / ".readers"


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    if not (READERS / ".installed").exists():
        raise MissingError("the readers of others", rule="must be installed", fix="run `make readers`")
    place = tmp_path_factory.mktemp("readers")
    files_cf.write(place)
    return place


def said(*command: object) -> str:
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True)
    assert done.returncode == 0, done.stderr[-3000:]
    return done.stdout


def test_programs_that_follow_the_cf_conventions(folder: Path) -> None:
    said(READERS / "cf/bin/python", ROOT / "tests/support/readers_cf.py", folder, "cf_xarray", "iris", "checker")


def test_gdal_has_place_unit_and_nodata(folder: Path) -> None:
    """QGIS opens what its GDAL opens."""
    python = READERS / "gdal/bin/python"
    if not python.exists():
        pytest.skip("rasterio brings a GDAL that reads Zarr 3 to Python 3.12 and later only")
    for kind in ("velocity", "series"):
        with np.load(folder / f"{kind}.npz") as expected:
            for name in ("vx", "flag"):
                found = json.loads(said(python, ROOT / "tests/support/readers_gdal.py", folder / f"{kind}.zarr", name))
                assert found["epsg"] == 32645
                assert found["transform"] == [120.0, 0.0, 700072.5, 0.0, -120.0, 3399967.5]
                assert found["unit"] == {"vx": "meter/year", "flag": None}[name]
                np.testing.assert_array_equal(np.array(found["values"], float), expected[name])


def test_map_widgets_read_stores(folder: Path) -> None:
    program = READERS / "readers.mjs"
    program.write_text((ROOT / "tests/support/readers.mjs").read_text())  # beside the packages that it imports
    found = json.loads(said("node", program, folder / "velocity.zarr"))
    with np.load(folder / "velocity.npz") as expected:
        np.testing.assert_array_equal(np.array(found["values"], float).reshape(found["shape"]), expected["vx"][0])
        assert int(found["first"]) == expected["time"][0].astype("M8[us]").astype(int)
    assert found["units"] == "meter/year"
