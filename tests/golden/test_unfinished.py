"""Stores that the release of schema 3 left unfinished are finished, or refused."""

import runpy
import zipfile
from pathlib import Path

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive.errors import StoreError
from support import GOLDEN


@pytest.fixture(scope="module")
def make():
    """The functions that made the golden files."""
    return runpy.run_path(str(GOLDEN / "make.py"))


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The folder that the release of schema 3 left."""
    path = tmp_path_factory.mktemp("release")
    with zipfile.ZipFile(GOLDEN / "release-3.zip") as archive:
        archive.extractall(path)
    return path


@pytest.fixture(scope="module")
def steps(folder: Path, make) -> dict[str, xr.Dataset]:
    return {"matches": make["matches"](), **make["later_steps"](og.open_velocity(folder / "velocity.zarr"))}


@pytest.mark.parametrize("step", ["matches", "filtered", "mosaic"])
def test_unfinished_stores_are_finished(folder: Path, steps, step: str) -> None:
    path = folder / f"{step}.zarr"
    assert 0 < og.status(path)["done"] < og.status(path)["blocks"]
    og.write(steps[step], path, progress=False)
    assert og.status(path)["done"] == og.status(path)["blocks"]
    assert og.verify(path).empty
    assert np.isfinite(og.open_velocity(path)["vx"]).mean() > 0.2


def test_an_unfinished_series_opens_but_is_not_mixed_with_other_errors(folder: Path, steps) -> None:
    path, series = folder / "series.zarr", steps["series"]
    with pytest.raises(StoreError, match=r"found variables: .*overwrite=True"):
        og.write(series, path, progress=False)
    assert np.isfinite(xr.open_zarr(path)["vx"]).any()
