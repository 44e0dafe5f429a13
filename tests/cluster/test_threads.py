"""The number of threads without a cluster."""

import dask.array as da
import pytest
import xarray as xr

import ogive as og
from ogive.errors import ParameterError
from ogive.run.config import RunConfig, validate_config
from support.error_fields import raises_with

BLOCKS = xr.Dataset({"a": (("time", "y", "x"), da.ones((3, 2, 2), chunks=(1, 2, 2)))})


@pytest.mark.parametrize("workers", [0, -1])
def test_write_refuses_less_than_one_worker(tmp_path, workers) -> None:
    with raises_with(ParameterError, what="^workers$", value=f"^{workers}$", fix="all cores"):
        og.write(BLOCKS, tmp_path / "a.zarr", workers=workers)
    assert list(tmp_path.iterdir()) == []


def test_a_run_file_refuses_negative_workers_and_saved_settings_with_none_still_open() -> None:
    with raises_with(ParameterError, rule="workers: .*at least 1, not -1"):
        validate_config({"workers": -1}, "run.yaml")
    assert RunConfig.model_validate_json('{"workers": 0}').workers is None
