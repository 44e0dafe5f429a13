"""`measure_region` and `plan_region`: run or plan a region with one Python call instead of a run file."""

from collections.abc import Mapping, Sequence
from os import PathLike
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import geopandas as gpd

from ..._advice import advise, advise_in
from ...core._inputs.urls import is_url
from ...core._runtime.progress import explain_interrupt, show_steps
from ...errors import ParameterError
from .._advice import MEASURE_REGION
from .._schema.region import RegionSection
from .._selection import SceneSource
from ..config import RunConfig
from ..measure import IN_MEMORY_SOURCE, convert_settings, make_config, split_search
from ._run import run_region
from .plan import RegionPlan, make_plan
from .result import RegionResult

if TYPE_CHECKING:
    from distributed import Client

_IN_MEMORY_OUTLINES = "outlines given in Python"
"""Placeholder for the outlines in `run.json` when they were passed as a table."""


class _Job(NamedTuple):
    """The arguments of `measure_region`, split into what a run file can hold and what it cannot."""

    config: RunConfig
    outlines: gpd.GeoDataFrame | None
    """The table of outlines; None if the config names their file."""
    source: SceneSource | None
    """The items; None if the config names their source."""


@explain_interrupt()
def measure_region(
    outlines: str | Path | gpd.GeoDataFrame,
    years: int | str | Sequence[int],
    *,
    source: SceneSource | None = None,
    output: str | Path = "region",
    client: "Client | None" = None,
    progress: bool = True,
    overwrite: bool = False,
    **settings: Any,
) -> RegionResult:
    """Map all glaciers of a range: one mosaic of annual velocities, a table by glacier, COGs, a catalog and a report.

    This is `ogive run` of a region as a function; it needs no speed, tile or zone. Call it again to resume after an
    interruption, to try failed units again, or to add new scenes. `plan_region` tells the cost first.

    Parameters
    ----------
    outlines : path or GeoDataFrame
        Polygons of the glaciers, such as a region of the RGI.
    years : int, str or two ints
        2021, "2019-2023" or (2019, 2023).
    source : str, path or items, optional
        As in `search`. Default: "earth-search".
    output : path or URL
        A folder, or a prefix in a bucket.
    client : distributed.Client, optional
    progress : bool
        Print each step to standard error.
    overwrite : bool
        Replace an earlier run in the output, as if the output were empty. Matches that are still right are kept, and
        so are files that no run wrote. Nothing is deleted before the settings are checked and the scenes are found.
    **settings
        `crs` and `resolution` of the mosaic, the column of the `ids`, fields of the section `search` such as `sensor`
        or `max_cloud`, and other sections and fields of a run file, such as `stable={"water": "sea.gpkg"}`.

    Returns
    -------
    RegionResult
        `open_mosaic()` and `glaciers` hold the velocities, and `failed` the units that are missing.

    Raises
    ------
    OgiveError
        The input is wrong, which shows before anything is written; or the cluster, the output or all units fail.

    Notes
    -----
    By default, scenes with over 80 % cloud are left out. So is Landsat 7 after April 2022, when it left its paths.
    Where tiles overlap, each place is measured in the tile that it lies deepest inside. Margins are matched in strips;
    without strips, glaciers under 500 m wide have no speeds. The filter `fill` does not take `where`.

    In a unit's pairs, `stable_shift_flag` is 1 if the unit's own stable ground gave the correction, 3 if that of a
    neighbouring unit did, and 2 if it was derived from other pairs. The units' series are not joined into one map, and
    `plan_region` does not count their cost. Outdated series are deleted.

    The mosaic drops vectors on the outline that stand still beside moving ice; the units' series do not. A noisy cell
    is smoothed with neighbours up to 4 cells away. Speeds within about 4 px of the outline have large errors. An empty
    cell has one of these flags:

    * `outside_image`: no scene covers it.
    * `gap_in_time`: it has no pair in that year.
    * `too_few_pairs`: no pair matched there.
    * `random_matches`, `beyond_calving_front`: its matches are random, or it lies in `stable.water`.
    * `ice_too_narrow`: the ice is under about 7 px wide.
    * `no_data_or_masked`: its unit has no matches.
    * `not_computed`: it lies more than 200 m from the ice.

    In the table, `margin_m` is 200, or 0 if fewer than 3 cells lie that far inside the ice. A border with another
    glacier is no margin. The interior cells share most of `v_error`, so averaging does not reduce it. Where `margin_m`
    is 0, `v_error` equals `v_whole_error`. `months` has the months in which most interior cells were measured.

    `ogive export` also visits the empty blocks of the mosaic, so for a large range the files in `cogs` are quicker.
    """
    job = _configure(outlines, years, source, output, settings)
    with show_steps("mapping the region", progress), advise_in(MEASURE_REGION):
        return run_region(job.config, client=client, outlines=job.outlines, source=job.source, overwrite=overwrite)


def plan_region(
    outlines: str | Path | gpd.GeoDataFrame,
    years: int | str | Sequence[int],
    *,
    source: SceneSource | None = None,
    output: str | Path = "region",
    overwrite: bool = False,
    **settings: Any,
) -> RegionPlan:
    """Plan `measure_region`, which has the same arguments: units, pairs, blocks, bytes, time, price, and gaps.

    This is `ogive explain` of a region as a function. It reads no pixel, and writes nothing.
    """
    job = _configure(outlines, years, source, output, settings)
    with advise_in(MEASURE_REGION):
        return make_plan(job.config, outlines=job.outlines, source=job.source, overwrite=overwrite)


def _configure(
    outlines: str | Path | gpd.GeoDataFrame,
    years: int | str | Sequence[int],
    source: SceneSource | None,
    output: str | Path,
    settings: dict[str, Any],
) -> _Job:
    """Validate the arguments of `measure_region` as a run file; `settings` is changed in place."""
    query = split_search(settings)
    if source is not None:
        query["source"] = source
    items = None
    if not isinstance(query.get("source", ""), str | PathLike):
        items = query["source"]
        query["source"] = IN_MEMORY_SOURCE
    table = None
    if not isinstance(outlines, str | PathLike):
        table = outlines
        outlines = _IN_MEMORY_OUTLINES

    section = settings.pop("region", {})
    if not isinstance(section, Mapping):
        raise ParameterError("region", rule="is a section of a run file", value=repr(section), fix="leave it out")
    region = dict(section)
    for name in RegionSection.model_fields:
        if name in settings:
            region[name] = settings.pop(name)
    region["outlines"] = outlines
    region["years"] = list(years) if isinstance(years, range) else years

    user_kernel = convert_settings(settings)
    if user_kernel is not None:
        rule = "must be one of ogive's kernels for a region"
        fix = advise("name it, as {kernel='multipass'}")
        raise ParameterError("kernel", rule=rule, fix=fix)
    is_bucket = isinstance(output, str) and is_url(output)
    location = output if is_bucket else Path(output).expanduser().resolve()
    config = make_config({**settings, "search": query, "region": region, "output": location}, "measure_region")
    return _Job(config, outlines=table, source=items)
