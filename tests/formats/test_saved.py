"""What ogive made opens again, whatever xarray did with it and however it was saved, with all that it still has."""

import json
import shutil
from collections.abc import Callable
from pathlib import Path

import numpy as np
import pytest
import xarray as xr

import ogive as og
from ogive import export, flags
from ogive.core import grid, provenance
from ogive.core._attrs import PAIR_ATTRIBUTES
from ogive.errors import GridError, ParameterError, StoreError
from ogive.formats import open_foreign
from ogive.formats._readings import Given
from ogive.products.overview import coarse
from ogive.testing.velocity_cubes import velocity_cube
from support import long

pytestmark = [
    pytest.mark.slow,
    pytest.mark.filterwarnings(
        "ignore:Variable time has datetime type and a bounds variable",
        "ignore:.*FixedLengthUTF32",
        "ignore:.*onsolidated",
    ),
]
Change = Callable[[xr.Dataset], xr.Dataset]
DATES = ["acquisition_date_img1", "acquisition_date_img2"]


@pytest.fixture(scope="module")
def velocity() -> xr.Dataset:
    """Five pairs with variables, coordinates and flags of every kind, and dates with microseconds."""
    made = velocity_cube("100")[0].isel(mid_date=slice(5), y=slice(4), x=slice(3)).drop_vars("outlier")
    dates = {n: made[n] + np.timedelta64(123456, "us") for n in made.coords if made[n].dtype.kind == "M"}
    texts = {"image_id1": list("abcde"), "image_id2": ["one", "", "a longer name", "x", "y"], "source": ["own"] * 5}
    made = made.assign_coords(dates).assign_coords(
        {n: ("mid_date", np.array(values, object), PAIR_ATTRIBUTES[n]) for n, values in texts.items()}
    )
    made["chip_size_width"] = xr.full_like(made["vx"], 240, np.uint16).assign_attrs(units="m")
    made["chip_size_width"][0] = 0
    made["flag"][1] |= flags.INTERPOLATED
    made["flag"][2, 0, 0] = flags.NOT_COMPUTED
    made = made.assign_coords({n: v.astype(object) for n, v in made.coords.items() if v.dtype.kind == "U"})
    return made.assign_attrs(kind="velocity", schema_version=2, provenance='{"steps": [{"step": "track"}]}')


@pytest.fixture(scope="module")
def made(velocity: xr.Dataset) -> dict[str, xr.Dataset]:
    mosaic = og.mosaic(velocity)
    # Stores give dates so.
    mosaic = mosaic.assign({n: v.astype("M8[ns]") for n, v in mosaic.data_vars.items() if v.dtype.kind == "M"})
    series = og.invert(velocity, every="120D")
    return {"velocity": velocity, "series": series, "mosaic": mosaic, "overview": coarse(velocity, 2)}


def along(ds: xr.Dataset) -> str:
    return "time" if "time" in ds.dims else "mid_date"


def zarr(ds: xr.Dataset, path: Path, version: int) -> Path:
    ds.to_zarr(path.with_suffix(".zarr"), zarr_format=version, consolidated=version == 2)
    return path.with_suffix(".zarr")


def netcdf(ds: xr.Dataset, path: Path) -> Path:
    ds.to_netcdf(path.with_suffix(".nc"))
    return path.with_suffix(".nc")


SAVED: dict[str, Callable[[xr.Dataset, Path], Path]] = {
    "Zarr 2": lambda ds, path: zarr(ds, path, 2),
    "Zarr 3": lambda ds, path: zarr(ds, path, 3),
    "netCDF": netcdf,
    "export": lambda ds, path: export.to_netcdf(ds, path.with_suffix(".nc")),
}
CHANGES: dict[str, tuple[Change, Change]] = {
    "some cells": (lambda ds: ds.isel(y=slice(1, 3), x=[0]), lambda ds: ds.isel(y=slice(1, 3), x=[0])),
    "one time": (lambda ds: ds.isel({along(ds): 1}), lambda ds: ds.isel({along(ds): [1]})),
    "one cell": (lambda ds: ds.isel(y=1, x=1), lambda ds: ds.isel(y=[1], x=[1])),
    "two variables": (lambda ds: ds[["vx", "vy"]], lambda ds: ds[["vx", "vy"]]),
    "turned": (lambda ds: ds.sortby("y").transpose("x", "y", ...), lambda ds: ds),
}
"""What was done before it was saved, and what then comes back."""


def assert_same(back: xr.Dataset, wanted: xr.Dataset) -> None:
    """Values, types, coordinates and attributes; an export says more in `history`, and where a part lies."""
    xr.testing.assert_equal(back.compute(), wanted)
    assert {n: v.dtype for n, v in back.variables.items()} == {n: v.dtype for n, v in wanted.variables.items()}
    for name in set(wanted.variables) - {"mapping"}:
        np.testing.assert_equal(dict(back[name].attrs), dict(wanted[name].attrs), err_msg=str(name))
    if {"y", "x"} <= set(wanted["vx"].dims):
        assert grid.geobox_of(back) == grid.geobox_of(wanted)
    np.testing.assert_equal({n: back.attrs[n] for n in wanted.attrs}, wanted.attrs)


@pytest.mark.parametrize(
    ("kind", "how"),
    [
        ("velocity", "Zarr 2"),
        ("velocity", "netCDF"),
        ("series", "export"),
        *long(("velocity", "export"), ("series", "Zarr 3"), ("mosaic", "export"), ("overview", "Zarr 3")),
    ],
)
def test_a_copy_opens_with_all_that_was_there(made: dict[str, xr.Dataset], tmp_path: Path, kind: str, how: str) -> None:
    assert_same(open_foreign(SAVED[how](made[kind], tmp_path / "copy")), made[kind])


@pytest.mark.long
@pytest.mark.parametrize(
    ("kind", "change"),
    [*(("velocity", change) for change in CHANGES), ("series", "one time"), ("series", "two variables")],
)
def test_a_part_opens_with_all_that_it_has(made: dict[str, xr.Dataset], tmp_path: Path, kind: str, change: str) -> None:
    changed, wanted = (step(made[kind]) for step in CHANGES[change])
    back = og.open_velocity(netcdf(changed, tmp_path / "part"))
    assert back["vx"].chunks is not None
    assert_same(back, wanted)


@pytest.mark.long
@pytest.mark.parametrize("kind", ["velocity", "series"])
def test_means_open_as_what_they_are(made: dict[str, xr.Dataset], tmp_path: Path, kind: str) -> None:
    over_time = made[kind].mean(along(made[kind]))
    back = og.open_velocity(netcdf(over_time, tmp_path / "map"))
    xr.testing.assert_equal(back.drop_vars("flag").compute(), over_time.drop_vars("flag"))
    assert set(np.unique(back["flag"])) <= {0, flags.NO_DATA}  # the mean of two flags is no flag
    over_space = made[kind].mean(("y", "x"))
    back = og.open_velocity(netcdf(over_space, tmp_path / "line"))
    xr.testing.assert_equal(back.drop_vars("flag").compute(), over_space.drop_vars("flag"))
    pair = og.open_velocity(tmp_path / "map.nc", dates=("2018-01-01", "2019-01-01"))
    assert pair["date_dt"].values.tolist() == [365]
    np.testing.assert_array_equal(pair["vx"][0], over_time["vx"].astype(np.float32))  # and not vx_phase


def test_a_geotiff_knows_its_dates(made: dict[str, xr.Dataset], tmp_path: Path) -> None:
    velocity, series = made["velocity"], made["series"]
    whole = [velocity[DATES[0]].values.min(), velocity[DATES[1]].values.max()]
    for kind, when, dates in (
        ("velocity", 1, [velocity[name].values[1] for name in DATES]),
        ("velocity", None, whole),
        ("series", 1, series["time_bnds"].values[1].tolist()),
        ("mosaic", None, whole),
    ):
        path = export.to_geotiff(made[kind], tmp_path / "map.tif", variable=["vx", "vy"], when=when, overwrite=True)
        back = og.open_velocity(path)
        assert [back[name].values[0] for name in DATES] == list(np.array(dates, "M8[ns]"))


@pytest.mark.parametrize("write", [export.to_itslive, export.to_ticoi])
def test_copies_for_others_know_what_was_done(
    velocity: xr.Dataset, tmp_path: Path, write: Callable[[xr.Dataset, Path], Path]
) -> None:
    back = og.open_velocity(write(velocity, tmp_path / "copy.zarr"))
    assert provenance.read(back)["steps"][0]["sources"] == [{"steps": [{"step": "track"}]}]


def test_a_selection_by_value_keeps_the_flags(velocity: xr.Dataset, tmp_path: Path) -> None:
    # Plain xarray takes labels of pairs for variables, and spreads them over the map.
    chosen = velocity.reset_coords([*DATES, "image_id1"]).where(velocity["vx"] > 0)
    back = og.open_velocity(netcdf(chosen, tmp_path / "chosen"))
    kept = (velocity["vx"] > 0).values
    assert kept.any((1, 2)).all()
    np.testing.assert_array_equal(back["flag"], np.where(kept, velocity["flag"], flags.NO_DATA))
    for name in (*DATES, "image_id1"):
        np.testing.assert_array_equal(back[name], velocity[name])


def test_dates_and_coordinate_system_that_are_lost_are_named_and_can_be_said(
    velocity: xr.Dataset, tmp_path: Path
) -> None:
    bare = netcdf(velocity[["vx", "vy"]].drop_vars(["mapping", *DATES]), tmp_path / "bare")
    with pytest.raises(StoreError, match=r"acquisition_date_img1, acquisition_date_img2.*dates="):
        og.open_velocity(bare)
    dates = velocity[DATES].to_dataframe()[DATES].astype(str).to_numpy().tolist()
    with pytest.raises(GridError, match=r"coordinate system.*crs="):
        og.open_velocity(bare, dates=dates)
    back = og.open_velocity(bare, dates=dates, crs="EPSG:32645")
    assert_same(back, velocity[["vx", "vy"]])
    whole = netcdf(velocity, tmp_path / "whole")
    with pytest.raises(ParameterError, match="dates"):
        og.open_velocity(whole, dates=dates)


@pytest.mark.parametrize(
    ("names", "lost", "keeps_attributes"), [(["vx"], "has no vy", False), (["v", "flag"], "has no vx and no vy", True)]
)
def test_a_component_that_is_lost_is_named(
    made: dict[str, xr.Dataset], tmp_path: Path, names: list[str], lost: str, keeps_attributes: bool
) -> None:
    part = made["series"][names]
    path = netcdf(part if keeps_attributes else part.drop_attrs(), tmp_path / "part")
    with pytest.raises(StoreError, match=lost):
        og.open_velocity(path)


def test_other_units_are_converted(velocity: xr.Dataset, tmp_path: Path) -> None:
    daily = velocity.assign({n: (velocity[n] / 365).assign_attrs(units="m/day") for n in ("vx", "vy", "v")})
    back = og.open_velocity(netcdf(daily, tmp_path / "daily"))
    np.testing.assert_allclose(back["vx"], velocity["vx"], rtol=1e-6)
    assert back["vx"].attrs["units"] == "meter/year"


@pytest.mark.long
def test_parts_of_a_store_are_saved_in_every_format(velocity: xr.Dataset, tmp_path: Path) -> None:
    path = og.write(velocity.chunk({"mid_date": 3}), tmp_path / "velocity.zarr", progress=False)
    part = og.open_velocity(path).isel(mid_date=slice(2, 4), y=slice(1, 3))
    for version in (2, 3):
        assert_same(og.open_velocity(zarr(part, tmp_path / f"part {version}", version)), part.compute())
    average = og.open_velocity(zarr(part.coarsen(y=2).mean(), tmp_path / "average", 3))
    assert average["chip_size_width"].dtype == np.float64  # not cut to the type of the store


@pytest.mark.long
def test_a_store_opens_without_its_ledger(velocity: xr.Dataset, tmp_path: Path) -> None:
    path = og.write(velocity.chunk(), tmp_path / "velocity.zarr", progress=False)
    wanted = og.open_velocity(path).compute()
    copy = zarr(xr.open_zarr(path), tmp_path / "copy", 3)
    shutil.rmtree(tmp_path / "velocity.zarr.ledger")
    for alone in (path, copy):
        assert_same(og.open_velocity(alone), wanted)
    root = json.loads((path / "zarr.json").read_text())
    root["attributes"]["status"] = "being written"
    (path / "zarr.json").write_text(json.dumps(root))
    with pytest.raises(StoreError, match=r"not finished.*partial=True"):
        og.open_velocity(path)
    assert_same(og.open_velocity(path, partial=True), wanted)


def test_a_copy_of_an_unfinished_store_says_so(velocity: xr.Dataset, tmp_path: Path) -> None:
    path = zarr(velocity.assign_attrs(status="being written"), tmp_path / "copy", 3)
    with pytest.raises(StoreError, match=r"not finished.*being written.*partial=True"):
        open_foreign(path)
    assert_same(open_foreign(path, partial=True), velocity)
    newer = netcdf(velocity.assign_attrs(schema_version=99), tmp_path / "newer")
    with pytest.raises(StoreError, match=r"newer ogive.*99"):
        open_foreign(newer, Given())
