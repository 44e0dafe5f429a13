"""What a variable says of itself is true after every step, in the words of the CF conventions, and survives a store."""

from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import xarray as xr
from odc.geo.geobox import GeoBox

import ogive as og
from ogive import correct, filters, flags
from ogive.core import grid
from ogive.core._attrs import ATTRIBUTES, PAIR_ATTRIBUTES
from ogive.invert import screen
from ogive.invert._invert import METHODS
from ogive.products.flowline import along
from ogive.products.overview import coarse
from ogive.testing.velocity_cubes import velocity_cube
from support import LONG

STRANGER = {"units": "furlong", "grid_mapping": "mapping"}
"""Of a variable that is none of ours: no step may hand it on to another."""
UNITS = {"1", "1/year", "count", "day", "days", "m", "meter", "meter/year", "meter/year^2", "metre", "percent"}
"""Each known to UDUNITS."""
STANDARD_NAMES = {
    "land_ice_surface_x_velocity",
    "land_ice_surface_y_velocity",
    "projection_x_coordinate",
    "projection_y_coordinate",
    "status_flag",
    "time",
}
"""Each in the table of the conventions."""


@pytest.fixture(scope="module")
def velocity() -> xr.Dataset:
    """A velocity with all variables and attributes that `track` gives."""
    made, _ = velocity_cube("100")
    made = made.isel(y=slice(0, 6), x=slice(0, 6)).drop_vars("outlier")
    shape, axes = made["vx"].shape, made["vx"].dims
    constants = {
        "corr": np.float32(0.9),
        "vx_error_px": np.float32(9),
        "vy_error_px": np.float32(9),
        "interp_mask": np.uint8(0),
        "chip_size_width": np.uint16(240),
        "chip_size_height": np.uint16(240),
    }
    made = made.assign({name: (axes, np.full(shape, value)) for name, value in constants.items()})
    for name in made.data_vars:
        mapping = {"grid_mapping": "mapping"} if made[name].ndim == 3 else {}
        made[name].attrs = {**(flags.attributes() if name == "flag" else ATTRIBUTES[str(name)]), **mapping}
    for k in (1, 2):
        names = np.array([f"scene {k} {i}" for i in range(shape[0])], object)
        made[f"image_id{k}"] = ("mid_date", names, PAIR_ATTRIBUTES[f"image_id{k}"])
    made["stranger"] = (axes, np.zeros(shape, np.float32), STRANGER)
    return made.set_coords(["image_id1", "image_id2"]).assign_attrs(kind="velocity")


def ground(velocity: xr.Dataset) -> xr.DataArray:
    return xr.ones_like(velocity["vx"].isel(mid_date=0, drop=True), bool)


def half(velocity: xr.Dataset) -> GeoBox:
    return grid.coarsen(grid.geobox_of(velocity), 2)


STEPS: dict[str, Callable[[xr.Dataset], xr.Dataset]] = {
    "filters.outliers": filters.outliers,
    "filters.agreement": filters.agreement,
    "filters.vector_median": filters.vector_median,
    "filters.local_median": filters.local_median,
    "filters.correlation": lambda v: filters.correlation(v, 0.95),
    "filters.speed_limit": lambda v: filters.speed_limit(v, 300),
    "filters.fill": lambda v: filters.fill(filters.speed_limit(v, 300)),
    "filters.median": lambda v: filters.median(v, window=3),
    "correct.stable_ground": lambda v: correct.stable_ground(v, ground(v), min_count=5),
    "correct.sunlight": lambda v: correct.sunlight(v, ground(v)),
    "mosaic": og.mosaic,
    "mosaic by errors": lambda v: og.mosaic(v, "weighted"),
    "fuse": lambda v: og.fuse([v, v]),
    "fuse on another grid": lambda v: og.fuse([v, v], like=half(v)),
    "regrid": lambda v: og.regrid(v, half(v)),
    "regrid on its own grid": lambda v: og.regrid(v, v),
    "screen": screen,
    "overview": lambda v: coarse(v, 2),
    "invert": lambda v: og.invert(v, every="180D"),
    "invert by years": lambda v: og.invert(v, method="annual", start="2017-01-01", end="2019-01-01"),
    "residuals": lambda v: og.diagnose.residuals(v, og.invert(v, every="180D")),
    "gaps": lambda v: og.diagnose.gaps(og.invert(v, every="180D")).to_dataset(),
    "coherence": lambda v: og.diagnose.coherence(v).to_dataset(name="vvc"),
}
LAZY_STEPS = STEPS if LONG else ["correct.stable_ground", "mosaic", "invert"]
"""Every public function that makes a cube or a map of one."""


def unit_of(name: str) -> str | None:
    """The unit that a variable must have; None where this test does not know it."""
    if name.endswith(("_scale", "_phase", "_phase_error", "_dt")):
        return None
    return "meter/year" if name.removeprefix("mean_").split("_")[0].rstrip("0") in ("v", "vx", "vy") else None


def plain(attrs: dict[str, Any]) -> dict[str, Any]:
    """Attributes as a store gives them back."""
    return {key: np.asarray(value).tolist() for key, value in attrs.items() if key != "coordinates"}


def assert_conventional(out: xr.Dataset) -> None:
    """Every variable has a name for readers and a unit that others know, and one coordinate at most is the time."""
    times = [name for name in ("mid_date", "time") if name in out.dims]
    assert [name for name, c in out.coords.items() if c.attrs.get("standard_name") == "time"] == times
    assert [name for name, v in out.variables.items() if v.attrs.get("axis") == "T"] == times
    for name in out.variables.keys() - {"stranger", "time_bnds"}:
        assert_known(str(name), out[name].attrs)


def assert_known(name: str, attrs: Mapping[Any, Any]) -> None:
    assert attrs["long_name"], name
    assert attrs.get("units", "1") in UNITS, name
    assert attrs.get("standard_name", "time") in STANDARD_NAMES, name


@pytest.mark.slow
@pytest.mark.parametrize(("step", "lazy"), [(step, False) for step in STEPS] + [(step, True) for step in LAZY_STEPS])
def test_attributes_survive(velocity: xr.Dataset, tmp_path: Path, step: str, lazy: bool) -> None:
    out = STEPS[step](velocity.chunk({"mid_date": 50, "y": 3}) if lazy else velocity)
    maps = [str(n) for n, v in out.data_vars.items() if {"y", "x"} <= set(v.dims)]
    assert maps
    assert_conventional(out)
    for name in map(str, out.variables):
        attrs = out[name].attrs
        if unit_of(name):
            assert attrs["units"] == unit_of(name), name
        elif name == "flag":
            assert plain(attrs) == plain({**flags.attributes(), "grid_mapping": "mapping"})
        elif name != "stranger":
            assert attrs.get("units") not in ("meter/year", STRANGER["units"]), name
        if out[name].dtype.kind == "M":
            assert "units" not in attrs, f"{name}: a date with a unit cannot be saved"
        if name in maps:
            assert attrs["grid_mapping"] == "mapping", name
    assert grid.geobox_of(out).crs == "EPSG:32645"
    if not lazy:  # a store gets the same from both
        return
    chunked = out.chunk(dict.fromkeys(out[maps[0]].dims, -1))
    back = og.open_velocity(og.write(chunked, tmp_path / "x.zarr", progress=False))
    computed = out.compute()
    for name in map(str, out.variables):
        assert plain(back[name].attrs) == plain(out[name].attrs), name
        np.testing.assert_array_equal(back[name].values, computed[name].values)


@pytest.mark.parametrize("method", METHODS)
def test_variables_of_series(method: str) -> None:
    for name, (_, _, attrs) in METHODS[method].variables.items():
        assert_known(name, attrs)


@pytest.mark.slow
def test_tables_along_lines_and_triangles(velocity: xr.Dataset) -> None:
    x, y = velocity["x"].values, velocity["y"].values
    series = og.invert(velocity.isel(y=slice(0, 2), x=slice(0, 2)), every="180D")
    for source in (velocity, series):
        assert_conventional(along(source, [(x[0], y[0]), (x[1], y[0])]))
    assert_conventional(og.diagnose.closure(velocity))
