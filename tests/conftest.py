"""Shared by the tests: the real data folder, and small cubes whose pixels are a known function of map position."""

import gc
import itertools
import logging
import os
import sys
from collections.abc import Callable, Iterator
from functools import cache, partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import dask
import numpy as np
import pandas as pd
import pytest
import xarray as xr
from hypothesis import HealthCheck, settings
from odc.geo.geobox import GeoBox
from rasterio._env import del_gdal_config

import ogive as og
from support import DATA, ROOT, once, programs, real_data
from support.errors import MissingError
from support.items import GRID, make_item
from support.synthetic.readers import FakeReader

# The same examples in every run: a failure that comes and goes is no failure one can mend.
settings.register_profile(
    "ogive",
    deadline=None,
    derandomize=True,
    suppress_health_check=[HealthCheck.function_scoped_fixture, HealthCheck.too_slow],
)
settings.load_profile("ogive")

# By default Python looks for garbage after every 700 objects, which takes a twentieth of the tests' time.
gc.set_threshold(50_000)

# Idle workers and schedulers would look at their own threads and clocks a hundred times a second.
os.environ |= {"DASK_DISTRIBUTED__WORKER__PROFILE__ENABLED": "False", "DASK_DISTRIBUTED__ADMIN__TICK__INTERVAL": "1s"}
dask.config.refresh()

# For the processes that tests start: what they are given may come from tests/support.
os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [str(ROOT / "tests"), os.environ.get("PYTHONPATH")]))


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Check the real data that a test names, before any of its fixtures reads them."""
    for mark in item.iter_markers("real"):
        require_data(*mark.args)


def require_data(*names: str) -> None:
    """Raise unless the folder of real data is there, with these sets. Skip for a set that nobody can download."""
    fix = "run `make data`, or set OGIVE_DATA to their folder"
    if not DATA.is_dir():
        raise MissingError("real data", rule=f"not found in {DATA}", fix=fix)
    absent = [data_set for data_set in list_missing_sets() if data_set.name in names]
    for data_set in absent:
        if not data_set.instead:
            raise MissingError(data_set.name, rule="not found among the real data", fix=fix)
    if absent:
        pytest.skip(f"{absent[0].name} cannot be downloaded; see CONTRIBUTING.md")


@cache
def list_missing_sets() -> list[real_data.DataSet]:
    return real_data.find_missing(DATA)


def pytest_collection_finish() -> None:
    """What is loaded by now stays to the end: no search for garbage need go through it."""
    gc.freeze()


@pytest.fixture(autouse=True)
def usual_log_level() -> None:
    """The command line lowers the level for its process, and tests of warnings would see all its messages."""
    logging.getLogger("ogive").setLevel(logging.NOTSET)


@pytest.fixture(autouse=True)
def no_settings_left_in_gdal() -> None:
    """Leaving a `rasterio.Env` copies variables into GDAL's own options, which outlive a test's environment."""
    for name in ("AWS_NO_SIGN_REQUEST", "AWS_S3_ENDPOINT", "AWS_HTTPS"):
        del_gdal_config(name)


@pytest.fixture(scope="module", autouse=True)
def no_client_left_behind() -> Iterator[None]:
    """A client that outlives its cluster stays Dask's default, and the next compute anywhere hangs."""
    yield
    if "distributed" in sys.modules:
        with pytest.raises(ValueError, match="No clients found"):
            sys.modules["distributed"].default_client()


@pytest.fixture(scope="session", autouse=True)
def quick_workers(request: pytest.FixtureRequest) -> Iterator[None]:
    """Workers of clusters that start here are copies of a process that has loaded everything."""
    if len(request.session.items) > 100:  # of a few most likely none needs it; the first that does waits for it
        programs.prepare()
    with dask.config.set({"distributed.worker.multiprocessing-method": programs.START}):
        yield


@pytest.fixture
def fresh_workers() -> Iterator[None]:
    """Workers with the environment of this moment, not of that when the process began that others are copies of."""
    with dask.config.set({"distributed.worker.multiprocessing-method": "spawn"}):
        yield


@pytest.fixture(scope="session", autouse=True)
def scratch_folder(tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Dask's workers clear up a folder that all processes of a machine share, and trip over each other's files."""
    folder = str(tmp_path_factory.mktemp("dask"))
    os.environ["DASK_TEMPORARY_DIRECTORY"] = folder
    with dask.config.set(temporary_directory=folder):
        yield


@pytest.fixture(scope="session", autouse=True)
def common_folder(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> None:
    """For `support.once`. Each worker of xdist has a folder of its own within that of the run."""
    own = tmp_path_factory.getbasetemp()
    os.environ[once.FOLDER] = str(own.parent if hasattr(request.config, "workerinput") else own)


@pytest.fixture(scope="session")
def data() -> Path:
    """The folder of real data. Without it, the test is skipped."""
    require_data()
    return DATA


@pytest.fixture
def clock() -> SimpleNamespace:
    """Stands in for `time`: a second passes at each look."""
    return SimpleNamespace(monotonic=partial(next, itertools.count(1.0)))


@pytest.fixture(scope="session")
def texture() -> Callable[[Any, Any], Any]:
    """A smooth random function of map position [m]: an exact image at any place."""
    rng = np.random.default_rng(5)
    wave = rng.uniform(0.004, 0.1, (60, 2)) * rng.choice([-1, 1], (60, 2))
    phase, size = rng.uniform(0, 2 * np.pi, 60), rng.uniform(0.3, 1, 60)

    def value(y: Any, x: Any) -> Any:
        # The cosine of a sum, from those of a column and a row: many times faster than one for each pixel.
        a, b = np.asarray(y)[..., None] * wave[:, 0] + phase, np.asarray(x)[..., None] * wave[:, 1]
        terms = ((size * np.cos(a), -size * np.sin(a)), (np.cos(b), np.sin(b)))
        return 0.3 + 0.01 * np.einsum("...k,...k", *(np.concatenate(term, -1) for term in terms))

    return value


@pytest.fixture(scope="session")
def moving(texture: Callable[[Any, Any], Any]) -> Callable[..., tuple[xr.Dataset, FakeReader]]:
    """A cube in which everything moves at (vy, vx) m/day; returns it with the reader that counts."""

    def make(
        dates: tuple[str, ...] = ("2021-07-01", "2021-07-11", "2021-07-21"),
        vy: float = 2.0,
        vx: float = -3.0,
        grid: GeoBox = GRID,
        holes: bool = False,
        **options: Any,
    ) -> tuple[xr.Dataset, FakeReader]:
        items = [make_item(k, d, grid) for k, d in enumerate(dates)]
        days = {i.id: (pd.Timestamp(d) - pd.Timestamp(dates[0])).days for i, d in zip(items, dates, strict=True)}

        def pixels(scene: str, y: Any, x: Any) -> Any:
            # DN = reflectance * 10000, so that the cube's scale brings the texture back.
            dn = 10000 * texture(y - vy * days[scene], x - vx * days[scene])
            if holes:
                dn = np.where(np.hypot(y - 5098800, x - 601200 - 60 * days[scene]) < 150, np.nan, dn)
            return dn

        reader = FakeReader(pixels)
        return og.open_cube(items, "nir", loader=reader, **options), reader

    return make
