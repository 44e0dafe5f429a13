"""The settings of a region's run: those that do not apply to regions, and those that cannot change between runs."""

import json
from collections.abc import Iterable
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr
from odc.geo.geobox import GeoBox

from ..._advice import Advice, advise
from ..._cleaning import apply_named_filters
from ...core import grid as grids
from ...core._inputs.urls import strip_secrets
from ...core._storage import storage_of
from ...core._storage.objects import Storage
from ...core._storage.paths import as_path
from ...errors import ParameterError, StoreError, join_names
from ...invert._observations import MONTHS
from ...products.regional._registration.cleaning import DEFAULT_CLEANING, Cleaning
from ...products.regional._table import CSV, PARQUET
from ...products.regional._tasks import STATE, put_if_changed, read_state
from ...products.regional.outlines import Outlines
from ...scenes.sensors import sensors
from ...track import describe_kernel
from .._own_files import assert_free
from .._paper import FILES
from .._schema.region import RUN, assert_usable_output, is_region, read_saved_run
from .._steps.series import plan_series
from .._steps.unit_series import wants_series
from ..config import ANALYSES, InvertSection, RunConfig, locate_final, pair_rules

SETTINGS = "settings"
"""The name of the state file with the settings that the matches depend on."""
RESULT_FILES = ("report.html", "map.png", CSV, PARQUET, *FILES)
"""The files that a region writes into its output itself."""
_NOT_FOR_REGIONS = {
    "search.aoi": "the outlines are the area",
    "search.outlines": advise("name them in {region.outlines}"),
    "search.datetime": advise("name {region.years}, and for a season {pairs.season}"),
    "search.limit": advise("lower {search.max_cloud} instead"),
    "cube.resolution": "units keep their own pixels; " + advise("the cells of the mosaic are {region.resolution}"),
    "cube.buffer": "the run finds the stable ground that it needs",
    "stack": "a region matches single pairs",
    "stable.find": advise("stable ground is what lies outside the outlines", "{stable.rock}"),
    **dict.fromkeys(("areas", "change"), "use ogive areas or ogive change on the mosaic"),
    **dict.fromkeys(ANALYSES, "make an ordinary run of each glacier that needs it"),
    **dict.fromkeys(("points", "profile", "background"), "use ogive explore on the output"),
}
"""Fields of a run file that a region does not use, with the advice for each."""
_NEW_OUTPUT_FIX = advise(
    "undo the change", "choose {another output}", "pass {overwrite=True} to match everything again"
)


def check_settings(config: RunConfig) -> None:
    """Refuse settings that a region would ignore, or that are wrong; nothing is searched.

    Raises
    ------
    ParameterError
    """
    given = config.model_dump()
    defaults = RunConfig().model_dump()
    for field, advice in _NOT_FOR_REGIONS.items():
        if _get_field(given, field) != _get_field(defaults, field):
            raise ParameterError(field, rule="does not apply to a region", fix=advise(Advice("leave it out: ", advice)))
    if config.filters.get("fill", {}).get("where") is not None:
        raise ParameterError("filters.fill.where", rule="does not apply to a region", fix="leave it out")
    sensor = config.search.sensor
    if sensor and sensor in _list_radar_names():
        rule = "must be optical for a region"
        fix = "leave it out, or map radar scenes in an ordinary run"
        raise ParameterError("search.sensor", rule=rule, value=sensor, fix=fix)
    config.make_kernel()
    pair_rules(config.pairs)


def _get_field(content: dict[str, Any], field: str) -> Any:
    """Return the value of a field such as "stack" or "search.aoi" in the content of a run file."""
    section, _, name = field.partition(".")
    return content[section][name] if name else content.get(section)


def _list_radar_names() -> set[str]:
    """Return the names of all radars and of their products."""
    names = set()
    for sensor in sensors().values():
        if sensor.radar:
            names.add(sensor.name)
            names.update(product.name for product in sensor.products)
    return names


def resolve_windows(config: RunConfig) -> RunConfig:
    """Return the config with `invert.every` set to the default windows, if `invert` names only the default method.

    In `run.json`, such a section would otherwise look like the default, for which a region makes no series.
    """
    section = config.invert
    if section is None or wants_series(config) or section.model_fields_set != {"method"}:
        return config
    return config.model_copy(update={"invert": InvertSection(every=MONTHS)})


def read_cleaning(config: RunConfig) -> Cleaning:
    """Return the settings for filters and the sunlight correction, in the form that is sent to workers."""
    return Cleaning(json.dumps(config.filters, default=str), config.correct.sunlight)


def check_later_steps(config: RunConfig, cells: Iterable[GeoBox]) -> None:
    """Try filters and inversion lazily on the units' grids, so that a wrong one fails now and not hours later.

    Raises
    ------
    ParameterError
    """
    if read_cleaning(config) == DEFAULT_CLEANING and not wants_series(config):
        return
    years = config.region.list_years()
    distinct_grids = {(str(grid.crs), grid.resolution.x): grid for grid in cells}
    for grid in distinct_grids.values():
        pair = _make_dummy_pair(grid, years)
        apply_named_filters(pair, config.filters)
        if wants_series(config):
            plan_series(config, pair.isel(mid_date=[0, 0]))  # a single pair would not be inverted


def _make_dummy_pair(grid: GeoBox, years: tuple[int, ...]) -> xr.Dataset:
    """Return one lazy pair of constant velocity that spans these years."""
    first = np.array([str(years[0])], "M8[ns]")
    last = np.array([str(years[-1] + 1)], "M8[ns]")
    coordinates = {
        "mid_date": ("mid_date", first + (last - first) / 2),
        "acquisition_date_img1": ("mid_date", first),
        "acquisition_date_img2": ("mid_date", last),
        **grids.georeference(grid),
    }
    dims = ("mid_date", "y", "x")
    ones = da.ones((1, *grid.shape), dtype=np.float32, chunks=-1)
    velocities = dict.fromkeys(("vx", "vy", "v", "vx_error", "vy_error"), (dims, ones, {"units": "meter/year"}))
    no_flags = da.zeros_like(ones, dtype=np.uint16)
    return xr.Dataset(velocities, coordinates).assign(corr=(dims, ones), flag=(dims, no_flags))


def open_output(config: RunConfig) -> Storage:
    """Return the output of a region, after checking that it can be one; nothing is created.

    Raises
    ------
    ParameterError
        It is a file, its parent is missing, or it holds an ordinary run.
    StoreError
        It holds no region yet, but files with the names of a region's results.
    """
    output = storage_of(config.output)
    assert_usable_output(config.output)
    if read_saved_run(output) is not None and not is_region(output):
        raise ParameterError("output", rule="holds the run of one area", value=output.name, fix="choose another name")
    if not is_region(output) and not storage_of(f"{output.name}/{STATE}").objects():
        assert_free(as_path(config.output), RESULT_FILES)
    return output


def save_settings(config: RunConfig, output: Storage) -> None:
    """Write `run.json`, without the passwords and tokens of URLs."""
    saved = config.model_copy(update={"output": locate_final(config.output)})
    put_if_changed(output, RUN, strip_secrets(saved.model_dump_json(indent=2)).encode())


def list_fixed_settings(config: RunConfig, outlines: Outlines) -> dict[str, Any]:
    """Return the settings that decide which cells are matched and how, as JSON holds them."""
    kernel = {name: value for name, value in describe_kernel(config.make_kernel()).items() if name != "backend"}
    settings = {
        "region.outlines": outlines.checksum,
        **{f"kernel.{name}": value for name, value in kernel.items()},
        **{f"cube.{name}": getattr(config.cube, name) for name in ("band", "resampling", "cloud_mask")},
        # Files may move with the output, so only their use counts.
        **{f"stable.{name}": getattr(config.stable, name) is not None for name in ("ice", "rock", "water", "dem")},
        **{f"stable.{name}": getattr(config.stable, name) for name in ("buffer", "max_slope")},
    }
    return dict(json.loads(json.dumps(settings, default=str)))


def find_changes(output: Storage, settings: dict[str, Any]) -> list[str]:
    """List the settings that the matches depend on and that differ from those of the last run in this output."""
    saved = read_state(output, SETTINGS)
    return [name for name in saved if saved[name] != settings.get(name)]


def make_change_error(output: Storage, changes: list[str]) -> StoreError:
    """Return the error for settings that do not fit the matches of an output."""
    return StoreError(
        output.name, rule="was matched with other settings", value=join_names(changes), fix=_NEW_OUTPUT_FIX
    )
