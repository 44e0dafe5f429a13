"""The golden stores of each schema open with the values that went into them."""

import zipfile
from pathlib import Path

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.core import grid
from ogive.core._attrs import ATTRIBUTES, PAIR_ATTRIBUTES
from ogive.core._storage import ledger
from ogive.invert._invert import METHODS
from ogive.store._identity.metadata import find_conflict
from support import GOLDEN

SCHEMAS = sorted(GOLDEN.glob("schema-*.zip"))


@pytest.fixture(params=SCHEMAS, ids=lambda path: path.stem)
def folder(request: pytest.FixtureRequest, tmp_path: Path) -> Path:
    with zipfile.ZipFile(request.param) as archive:
        archive.extractall(tmp_path)
    return tmp_path


def test_the_schema_of_today_has_its_golden_store() -> None:
    assert [int(path.stem.removeprefix("schema-")) for path in SCHEMAS] == list(range(2, grid.SCHEMA_VERSION + 1))


@pytest.mark.parametrize("kind", ["velocity", "series"])
def test_values_are_those_that_went_in(folder: Path, kind: str) -> None:
    found = og.open_velocity(folder / f"{kind}.zarr")
    with np.load(folder / f"{kind}.npz") as expected:
        assert {"vx", "vy", "vx_error", "flag"} <= set(expected.files)
        assert np.isfinite(expected["vx"]).mean() > 0.3
        for name in expected.files:
            assert found[name].dtype == expected[name].dtype
            np.testing.assert_array_equal(found[name].values, expected[name], err_msg=name)


@pytest.mark.parametrize("kind", ["velocity", "series"])
def test_the_ledger_is_understood(folder: Path, kind: str) -> None:
    path = folder / f"{kind}.zarr"
    count = og.status(path)
    assert count["blocks"] == count["done"] == len(ledger(path)) > 1
    assert og.verify(path).empty
    victim = next(p for p in sorted((path / "vx" / "c").rglob("*")) if p.is_file())
    victim.write_bytes(victim.read_bytes()[:-1])
    assert list(og.verify(path)["variable"]) == ["vx"]


def test_its_numbers_mean_what_they_mean_today(folder: Path) -> None:
    """Else a run that goes on with it would be refused as another computation."""
    of_series = {name: attrs for name, (_, _, attrs) in METHODS["adaptive"].variables.items()}
    for kind, today in (("velocity", ATTRIBUTES | PAIR_ATTRIBUTES), ("series", of_series)):
        found = og.open_velocity(folder / f"{kind}.zarr")
        assert len(today.keys() & found.variables.keys()) > 10
        today = {**today, **{name: place.attrs for name, place in grid.georeference(grid.geobox_of(found)).items()}}
        for name in today.keys() & found.variables.keys():
            assert find_conflict(today[name], found[name].attrs) == "", name
    assert found["v_phase"].attrs["units"] == of_series["v_phase"]["units"]
    assert find_conflict({"units": "day"}, {"units": "meter"})


def test_what_follows_works_on_it(folder: Path) -> None:
    velocity = og.open_velocity(folder / "velocity.zarr")
    series = og.invert(og.filters.local_median(velocity), every="30D").compute()
    assert np.isfinite(series["vx"]).mean() > 0.3


def test_others_open_it_without_ogive(folder: Path) -> None:
    for kind in ("velocity", "series"):
        with np.load(folder / f"{kind}.npz") as expected, xr.open_zarr(folder / f"{kind}.zarr") as found:
            np.testing.assert_array_equal(found["vx"].values, expected["vx"])
            assert found.attrs["status"] == "complete"
