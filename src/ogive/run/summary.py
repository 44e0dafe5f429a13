"""What a run found, as tables and figures: the body of its report."""

import json
import math
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import geopandas as gpd
import numpy as np
import pandas as pd
import xarray as xr

from .. import flags, validate
from .._cleaning import FILTERS as FILTERS
from ..core import grid, ground, provenance
from ..core._chunks import slice_along_time
from ..core._datasets.axes import sort_pairs
from ..core._storage.paths import AnyPath
from ..core._velocity.median_map import map_at
from ..errors import enough_memory
from ..store._points import POINTS
from ..store._run_place import SCENE
from ..store.migrations.runs import ensure_corrected
from ..validate._why import coverage
from ._analyses.exhibits import show_table
from ._change import SpeedHistory
from ._html import text as _wording
from ._html.background import background as background
from ._html.doubts import describe_map, link_note, list_warnings
from ._own_files import is_own, put_own
from ._paper import FILES, describe_run
from ._points import choose_points, find_fast_cell
from ._steps.alignment import load_alignment
from ._steps.cells import find_matched_cells
from ._steps.exports import GEOTIFF, GLACIERS
from ._steps.extent import ice_outlines
from ._steps.mean import estimate_run_map
from ._trunk import TRUNK
from .config import MAP, MATCHES, SERIES, VELOCITY
from .report import Chapter, Exhibit, Part, _render_page
from .result import CHECK, DOUBTS, FAILED_CHECK, MEAN_MAP

if TYPE_CHECKING:
    from .config import RunConfig

_ACCURACY = ("Registration", CHECK, FAILED_CHECK)
_ELSEWHERE = ("Warning", MEAN_MAP, *DOUBTS, *_ACCURACY)
"""The notes that the report shows in other places than its section "What was chosen, and why"."""
_FOLDED = ("What was chosen, and why", "Coverage", "Accuracy", "Image pairs")
_GLACIER_HEADINGS = {
    "id": "Id",
    "name": "Name",
    "area": "Area (km²)",
    "v": "Speed (m/yr)",
    "v_error": "1σ (m/yr)",
    "cover": "Measured (%)",
    "note": "Note",
}
_FILES = {
    GEOTIFF: "The mean map for a GIS: speed, both components and their 1σ errors in m/yr, quality and count.",
    GLACIERS: "The mean velocity of each glacier in m/yr, its measured share (cover), and its area in m².",
    MAP: "The mean map with all its variables. Zarr stores are folders; open them with xarray or ogive.open_velocity.",
    SERIES: "The time series.",
    VELOCITY: "The corrected and filtered velocities of all pairs.",
    POINTS: "The same pairs, stored so that those of one place load quickly.",
    MATCHES: "The velocities of all pairs before correction and filters.",
    SCENE: "The image beneath the map.",
    "pairs.csv": "The dates, valid shares and offsets of all pairs.",
    "run.json": "All settings of the run.",
}


class _Census(NamedTuple):
    """The counts from one pass over all vectors of a velocity cube."""

    pairs: pd.DataFrame
    """One row for each pair: its shares of valid cells, and with stable ground the columns of `static_ground`."""
    flag_shares: list[float]
    """The share of all vectors that has each flag, in the order of `flags.MEANINGS`."""


def tables(
    raw: xr.Dataset, corrected: xr.Dataset, stable: xr.DataArray | None, ice: xr.DataArray | None
) -> dict[str, pd.DataFrame]:
    """Compute the tables that summarise a velocity cube.

    Parameters
    ----------
    raw, corrected : xr.Dataset
        The matches, and the same after correction and filters.
    stable, ice : xr.DataArray (y, x) bool, optional

    Returns
    -------
    dict of DataFrame
        "Stable ground" has the offset and scatter before and after the correction; it needs the mask `stable`.
        "Pairs" has a row for each pair, by time. "Flags" has the share of the vectors with each flag that occurs.
    """
    raw = sort_pairs(raw)  # an update appends to the matches
    corrected = sort_pairs(corrected)
    census = _take_census(corrected, stable, ice)
    pairs = _list_pairs(raw).join(census.pairs.filter(like="valid on"))
    result: dict[str, pd.DataFrame] = {}
    if stable is not None:
        result["Stable ground"] = _tabulate_stable_ground(raw, validate.static_ground(raw, stable), census.pairs)
        pairs["shift vx"] = corrected["vx_stable_shift"].values
        pairs["shift vy"] = corrected["vy_stable_shift"].values
    pairs["valid in all cells"] = census.pairs["valid in all cells"]
    pairs.attrs["units"] = {"days": "d", "shift vx": "m/yr", "shift vy": "m/yr"}
    result["Pairs"] = pairs
    reasons = pd.DataFrame({"reason": list(flags.MEANINGS.values()), "share of cells": census.flag_shares})
    result["Flags"] = reasons[reasons["share of cells"] > 0].reset_index(drop=True)
    return result


def _list_pairs(raw: xr.Dataset) -> pd.DataFrame:
    """Return the id, dates, baseline and satellite of each pair."""
    satellites = zip(raw["mission_img1"].values, raw["satellite_img1"].values, strict=True)
    return pd.DataFrame(
        {
            "pair": raw["pair_id"].values,
            "date 1": pd.DatetimeIndex(raw["acquisition_date_img1"].values).strftime("%Y-%m-%d"),
            "date 2": pd.DatetimeIndex(raw["acquisition_date_img2"].values).strftime("%Y-%m-%d"),
            "days": np.round(raw["date_dt"].values, 1),
            "sensor": [f"{mission}{satellite}" for mission, satellite in satellites],
        }
    )


def _tabulate_stable_ground(raw: xr.Dataset, before: pd.DataFrame, after: pd.DataFrame) -> pd.DataFrame:
    """Tabulate the offset and scatter on stable ground, in one row before and one after the correction.

    `before` and `after` have one row for each pair, as from `validate.static_ground`.
    """
    step = json.loads(raw.attrs["provenance"])["kernel"].get("step", 1)
    pixel_m = ground.pixel_size(grid.geobox_of(raw)) / float(step) * provenance.list_pixel_ratios(raw)
    to_pixels = raw["date_dt"].values / 365.0 / pixel_m
    rows = []
    for stage, pairs in (("before correction", before), ("after correction", after)):
        row: dict[str, Any] = {"stable ground": stage, "vectors": int(pairs["count"].sum())}
        for column in ("vx_median", "vy_median"):
            # Over several pairs the size of the shift counts, not its mean.
            row[column] = float(pairs[column].iloc[0]) if len(pairs) == 1 else _median(pairs[column].abs())
        for column in ("vx_nmad", "vy_nmad"):
            row[column] = _median(pairs[column])
            row[f"{column} px"] = _median(pairs[column] * to_pixels)
        rows.append(row)
    table = pd.DataFrame(rows)
    table.attrs["units"] = dict.fromkeys(("vx_median", "vy_median", "vx_nmad", "vy_nmad"), "m/yr")
    return table


@enough_memory("table of pairs")
def _take_census(velocity: xr.Dataset, stable: xr.DataArray | None, ice: xr.DataArray | None) -> _Census:
    """Count the valid and the flagged vectors, reading each pair once and only a few pairs at a time."""
    variables = ["vx", "flag"] if stable is None else ["vx", "vy", "flag"]
    cube = velocity[variables].reset_coords(drop=True).transpose("mid_date", "y", "x")
    masks = {"valid on ice": ice, "valid on stable ground": stable}
    areas = {name: np.asarray(mask, bool) for name, mask in masks.items() if mask is not None and mask.any()}
    matched = find_matched_cells(velocity)
    areas["valid in all cells"] = np.ones((cube.sizes["y"], cube.sizes["x"]), bool) if matched is None else matched
    n_flagged = dict.fromkeys(flags.MEANINGS, 0)

    def count(pairs: xr.Dataset) -> pd.DataFrame:
        """Return the rows of these pairs, and add their flags to `n_flagged`."""
        table = pd.DataFrame() if stable is None else validate.static_ground(pairs, stable)
        valid = np.isfinite(pairs["vx"].values)
        for name, area in areas.items():
            table[name] = np.array([np.count_nonzero(pair & area) for pair in valid]) / area.sum()
        for flag in pairs["flag"].values:
            present = int(np.bitwise_or.reduce(flag, axis=None))
            for reason in n_flagged:
                if (present & reason) == reason:
                    n_flagged[reason] += int(np.count_nonzero(flags.has(flag, reason)))
        return table

    parts = []
    for span in slice_along_time(cube["vx"], "mid_date"):
        parts.append(count(cube.isel(mid_date=span).compute()))
    flag_shares = [n_vectors / cube["flag"].size for n_vectors in n_flagged.values()]
    return _Census(pd.concat(parts, ignore_index=True), flag_shares)


def by_year(pairs: pd.DataFrame) -> pd.DataFrame:
    """Reduce the table "Pairs" to one row for each year of the middle dates: the number of pairs, and medians.

    Examples
    --------
    >>> dates = {"date 1": ["2020-01-01", "2021-01-01"], "date 2": ["2020-03-01", "2021-03-01"]}
    >>> by_year(pd.DataFrame({"pair": [1, 2], **dates, "days": [60.0, 59.0], "sensor": "S2"}))
       year  pairs  days
    0  2020      1  60.0
    1  2021      1  59.0
    """
    first = pd.to_datetime(pairs["date 1"])
    last = pd.to_datetime(pairs["date 2"])
    years = (first + (last - first) / 2).dt.year.rename("year")
    numbers = pairs.select_dtypes("number").drop(columns="pair")
    # Shifts have either sign; their size counts.
    shift_sizes = {str(name): numbers[name].abs() for name in numbers if str(name).startswith("shift")}
    table = numbers.assign(**shift_sizes).groupby(years).median()
    table.insert(0, "pairs", years.value_counts())
    table = table.reset_index()
    table.attrs["units"] = pairs.attrs.get("units", {})
    return table


def _median(values: "pd.Series[float]") -> float:
    """Return the median; NaN where no pair has a vector."""
    return float(values.median()) if values.notna().any() else math.nan


def write(
    output: AnyPath,
    config: "RunConfig",
    raw: xr.Dataset,
    corrected: xr.Dataset,
    series: xr.Dataset | None,
    found: dict[str, pd.DataFrame],
    notes: dict[str, str] | None = None,
    chapters: Sequence[Chapter] = (),
    *,
    mean: xr.Dataset | None = None,
    answer: dict[str, str] | None = None,
    glaciers: pd.DataFrame | None = None,
    pace: SpeedHistory | None = None,
) -> AnyPath:
    """Write the report of a run, and beside it the figures as PNG, `pairs.csv` and the methods paragraph.

    Parameters
    ----------
    output : path
        The run's folder.
    config : RunConfig
    raw, corrected : xr.Dataset
        The matches, and the same after correction and filters.
    series : xr.Dataset or None
    found : dict of DataFrame
        The result of `tables`, and any further tables. If the run has a profile, "Profile" is added to this dict.
    notes : dict of str to str, optional
        As in `RunResult`.
    chapters : sequence of Chapter
        The chapters on areas and analyses.
    mean : xr.Dataset, optional
        The run's mean map. By default it is estimated here.
    answer : dict of str to str, optional
        The summary with which the page begins, as text by heading.
    glaciers : DataFrame, optional
        The table of `glaciers.csv`.
    pace : SpeedHistory, optional
        The speed of the glacier through time, which is drawn after the series.

    Returns
    -------
    Path
        `report.html` in the run's folder.
    """
    from ._html import figures  # loads matplotlib, which a run does not need until here

    notes = notes or {}
    mean = estimate_run_map(config, corrected) if mean is None else mean
    outlines = ice_outlines(config, mean)
    points = choose_points(config, mean, series)
    if series is None:  # only the point of the answer has a meaning then
        points = {name: point for name, point in points.items() if name == TRUNK}

    # The figures of the speed, and the tables.
    speed_map = figures.speed_map(output, config, mean, points, outlines)
    speed: list[Part] = []
    pairs_of_map = ensure_corrected(corrected, mean)
    if series is not None:
        speed.append(figures.time_series(output, series, pairs_of_map, points))
    if pace is not None:
        speed.append(figures.pace(pace, has_outlines=glaciers is not None))
    if config.profile:
        figure, samples = figures.profile(output, mean, config.profile)
        speed.append(figure)
        found["Profile"] = samples
    if "Profile" in found:
        speed.append(_wording.exhibit("Profile", found["Profile"]))
    put_own(output, "pairs.csv", found["Pairs"].to_csv(index=False))

    glacier_ids = figures.list_glacier_ids(config, outlines)
    methods = _write_methods(output, pairs_of_map, series, glacier_ids, chapters)
    choices = [link_note(topic, f"{topic}. {text}") for topic, text in notes.items() if topic not in _ELSEWHERE]
    sections: dict[str, Sequence[Part]] = {
        "Surface speed": speed,
        "Glaciers": [] if glaciers is None else [_show_glaciers(glaciers)],
        **{chapter.heading: list(chapter.parts) for chapter in chapters},
        "Methods": [methods],
        "What was chosen, and why": choices,
        "Coverage": [*describe_map(config, mean), *_report_coverage(corrected, series, outlines)],
        "Accuracy": _report_accuracy(found, notes),
        "Image pairs": _report_pairs(raw, found["Pairs"]),
    }
    rows = dict(answer or {})
    rows |= {chapter.topic: chapter.summary for chapter in chapters if chapter.summary}
    settings = config.model_dump(exclude=_list_unused_sections(config))
    is_one_glacier = glaciers is not None and len(glaciers) == 1  # its row repeats the answer and the warnings
    page = _render_page(
        config.title,
        [],
        sections.items(),
        answer=rows,
        lead=speed_map,
        alerts=[("Warning", doubt) for doubt in list_warnings(corrected, mean, notes, chapters)],
        folded=(*_FOLDED, "Glaciers") if is_one_glacier else _FOLDED,
        files=_list_files(output, chapters, has_series=series is not None).items(),
        provenance={**json.loads(raw.attrs["provenance"]), "run": settings},
    )
    return put_own(output, "report.html", page)


def _write_methods(
    output: AnyPath, pairs: xr.Dataset, series: xr.Dataset | None, glacier_ids: list[str], chapters: Sequence[Chapter]
) -> str:
    """Write the files of the methods paragraph into the run's folder, and return the paragraph as text."""
    final_result = pairs if series is None else series
    analyses = [chapter.methods for chapter in chapters]
    methods = describe_run(final_result, pairs, glacier_ids, alignment=load_alignment(output), analyses=analyses)
    for name, text in methods.files.items():
        put_own(output, name, text.encode(errors="replace"))
    return methods.text


def _report_coverage(
    corrected: xr.Dataset, series: xr.Dataset | None, outlines: gpd.GeoDataFrame | None
) -> list[str | Exhibit]:
    """Return the parts of the section "Coverage" that say why values are missing."""
    from ._html import figures  # loads matplotlib

    flag_map = figures.flag_map(corrected, outlines)
    return [flag_map] if series is None else [_wording.without_advice(coverage(series)), flag_map]


def _report_accuracy(tables: Mapping[str, pd.DataFrame], notes: Mapping[str, str]) -> list[Part]:
    """Return the parts of the section "Accuracy". It shows all tables that belong to no other section."""
    parts: list[Part] = []
    has_ground = "Stable ground" in tables and tables["Stable ground"]["vectors"].any()
    if has_ground:
        parts.append(_wording.ERRORS)
    parts += [link_note(topic, notes[topic]) for topic in _ACCURACY if topic in notes]
    for name, table in tables.items():
        if name not in ("Profile", "Flags", "Pairs") and (has_ground or name != "Stable ground"):
            parts.append(_wording.exhibit(name, table))
    return parts


def _report_pairs(raw: xr.Dataset, pairs: pd.DataFrame) -> list[str | Exhibit]:
    """Return the parts of the section "Image pairs": the figure of their network, and their medians by year."""
    from ._html import figures  # loads matplotlib

    parts: list[str | Exhibit] = []
    if len(pairs) > 1:
        parts.append(figures.pair_network(raw))
    return [*parts, _wording.exhibit("Pairs by year", by_year(pairs).astype({"year": str}))]


def _list_files(output: AnyPath, chapters: Sequence[Chapter], *, has_series: bool) -> dict[str, str]:
    """Return the description of each file that the page links to, by the file's name."""
    missing = {name for name in (GEOTIFF, GLACIERS, SCENE) if not is_own(output, name)}
    if not has_series:
        missing.add(SERIES)
    files = {name: text for name, text in _FILES.items() if name not in missing}
    for chapter in chapters:
        files |= {path.name: text for path, text in chapter.files.items() if text}
    return files | FILES


def _show_glaciers(glaciers: pd.DataFrame) -> Exhibit:
    """Return the report's table of the largest glaciers in `glaciers.csv`, with readable column headings."""
    shown = pd.DataFrame(glaciers).assign(area=glaciers["area"] / 1e6)
    headings = dict(_GLACIER_HEADINGS)
    if not shown["name"].any():
        del headings["name"]
    note = "Means of the whole outline, margins included. A glacier has none if less than half of it was measured."
    return show_table(GLACIERS, "Mean speed of each glacier", shown, headings, note)


def _list_unused_sections(config: "RunConfig") -> set[str]:
    """Return the optional sections that the run file leaves at their defaults. The report omits their settings."""
    optional = ("region", "areas", "change", "elevation", "structure")
    return {name for name in optional if getattr(config, name) == type(config).model_fields[name].default}


def fastest(velocity: xr.Dataset) -> tuple[float, float]:
    """Return x and y of a cell at which to plot a series: a fast one that has many valid pairs."""
    speed = map_at(velocity, ["v"])["v"]
    row, column = find_fast_cell(speed.values, None, velocity["vx"].count("mid_date").sel(y=speed["y"]).values)
    return float(speed["x"][column]), float(speed["y"][row])
