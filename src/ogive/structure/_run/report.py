"""The part of the report on structure, from the files that the run has written."""

import math
from collections.abc import Iterator, Mapping
from pathlib import Path

import pandas as pd

from ...core._runtime.words import format_count
from ...core._storage.paths import AnyPath, as_path
from ...run._analyses.exhibits import format_with_error, join_notes, list_gaps, name_counted_area, show_table
from ...run._steps.records import Record, read_result_table
from ...run.config import RunConfig
from ...run.report import Chapter, Exhibit
from . import section as names

_MAX_RIFTS_IN_SUMMARY = 3
_MIN_ROUGH_SHARE = 0.05

INTRODUCTION = (
    "Strain rates and stresses come from the velocities; fractures, rifts, fronts and outlines from the images. Errors "
    "are 1σ. The reason for a gap is in the legend of its map, or in the note of its row."
)
ORDER = (
    "strain.png",
    names.STRAIN,
    "crevassing.png",
    names.CREVASSING,
    "fractures.png",
    names.FRACTURES,
    "rifts.png",
    names.RIFTS,
    "fronts.png",
    "front_positions.png",
    names.POSITIONS,
    "ice_cover.png",
    names.ICE_COVER,
    names.OUTLINES,
    names.OUTLINE_CHECK,
)
TITLES = {
    names.RIFTS: "Rifts",
    names.POSITIONS: "Calving front",
    names.OUTLINES: "Model-labelled outlines",
    names.OUTLINE_CHECK: "Outlines against motion",
}
"""The title of each table by its file name. The titles are also the keys of `RunResult.tables`."""
MAPS = {
    names.STRAIN: "strain rates",
    names.CREVASSING: "likely crevassing",
    names.FRACTURES: "fractures",
    names.ICE_COVER: "ice cover",
}
FILES = {
    names.RIFTS: "The line, length, tip and opening of each rift in each scene, for a GIS.",
    names.FRONTS: "The calving front of each date, for a GIS.",
    names.POSITIONS: "The position of the calving front along the centreline at each date.",
    names.OUTLINES: "The model-labelled outlines of the glaciers, for a GIS.",
    names.OUTLINE_CHECK: "The run's outlines and the moving ground outside them, with the result of the check.",
}
FIGURES = {
    "strain.png": (
        "Strain rates",
        "The first principal rate: positive where the ice stretches. Crevasses open across the stretching.",
    ),
    "crevassing.png": (
        "Where the ice should break",
        "From the largest stress that the ice has met, here or upstream. It ranks places; the likelihood itself "
        "depends on the temperature and the strength of the ice, which are assumed. It is no guide to safe travel.",
    ),
    "fractures.png": (
        "Where the ice does break",
        "Model-labelled by a filter that finds lines. It also takes moraines and streams, and misses crevasses that "
        "are under snow or narrower than a pixel.",
    ),
    "rifts.png": ("Length and opening of the rifts", ""),
    "fronts.png": (
        "Calving fronts",
        "Check that the lines follow the ice cliff, not icebergs or the edge of a shadow.",
    ),
    "front_positions.png": ("Position of the calving front", "A falling curve is a retreat."),
    "ice_cover.png": (
        "Ice cover",
        "Model-labelled: clean ice by the ratio of red to shortwave infrared, ice under debris by its motion. Lasting "
        "snow counts as ice, and debris that stands still is missed.",
    ),
}
CAPTIONS = {
    names.RIFTS: "Model-labelled. The length is missing where an end of the rift is hidden.",
    names.POSITIONS: "The mean distance of the front along the centreline, within a box around it.",
    names.OUTLINES: "Check them against an image before you quote an area.",
    names.OUTLINE_CHECK: "Ground that stands still may be ice all the same. Ground that moves outside the outlines may "
    "be ice that they miss, or a landslide, or floating ice.",
}
FRACTURE_HEADINGS = {"time": "Date", "area": "Mapped area (km²)", "share": "Fractured (%)"}
HEADINGS = {
    names.RIFTS: {
        "name": "Rift",
        "time": "Date",
        "length": "Length (m)",
        "length_error": "1σ of the length (m)",
        "opening": "Opening (m)",
        "opening_error": "1σ of the opening (m)",
        "advance": "Advance of the tip (m)",
        "note": "Note",
    },
    names.POSITIONS: {
        "time": "Date",
        "position": "Position (m)",
        "position_error": "1σ (m)",
        "cover": "Box covered (%)",
        "note": "Note",
    },
    names.OUTLINES: {
        "name": "Glacier",
        "area": "Area (km²)",
        "area_error": "1σ (km²)",
        "debris_share": "Under debris (%)",
        "note": "Note",
    },
    names.OUTLINE_CHECK: {
        "name": "Glacier or patch",
        "area": "Area (km²)",
        "moving_share": "Moves (%)",
        "still_share": "Stands still (%)",
        "unknown_share": "Unknown (%)",
        "note": "Note",
    },
}
"""The headings of the columns that the report shows of each table, in order."""
REASONS = {
    "valid": "With a value",
    "no_velocity": "Gap: no velocity",
    "off_ice": "Gap: off the ice",
    "too_few_values": "Gap: too few cells around have a velocity",
    "too_noisy": "Gap: the noise of the velocities could hide a stress that breaks ice",
    "one_sided": "Warning: near a gap or the margin, so the rate is that of the ice a little further in",
    "within_noise": "Warning: the rate cannot be told from noise",
    "short_history": "Warning: the path upstream leaves the measured ice",
    "no_data": "Gap: the images have no data here",
    "cloud": "Gap: cloud or its shadow",
    "water": "Water",
    "outside_ice": "Gap: off the ice",
    "near_gap": "Gap: too near the margin or another gap",
    "too_few_scenes": "Gap: too few clear scenes of late summer",
    "shadow_or_water": "Gap: too dark to tell ice from rock, as in shadow or on water",
    "not_reflectance": "Gap: the values are no reflectances",
    "cloud_mask_overruled": "Warning: the cloud mask takes this ice for cloud, and was overruled",
    "featureless": "Warning: smooth, as unbroken ice is, but also snow over crevasses and unmasked cloud",
    "rough": "Warning: so rough that seracs, noise or cloud would hide a line",
    "stretched": "Warning: the contrast is stretched, so only strong lines count",
}
"""The report's wording for each flag in the maps of strain rates, crevassing, fractures and ice cover."""


def describe_results(config: RunConfig, record: Record) -> Chapter:
    """Return the chapter: for each result its figure, its table, and the reasons for its gaps."""
    output = as_path(config.output)
    section = config.structure
    tables = {name: _read_table(output / name) for name in TITLES if name in record.results}
    origin = "model-labelled" if section.fronts is True else f"from {Path(str(section.fronts)).name}"
    parts: list[str | Exhibit] = [INTRODUCTION]
    for name in ORDER:
        if name not in record.results:
            continue
        if name in tables:
            title = TITLES[name]
            if name == names.POSITIONS:
                title += f", {origin}"
            parts.append(_tabulate(name, title, tables[name]))
        elif name in MAPS:
            if name == names.FRACTURES:
                parts += _tabulate_fractures(record)
            parts += list_gaps(record, name, MAPS[name], REASONS)
        else:
            title, caption = FIGURES[name]
            if name == "fronts.png":
                title += f", {origin}"
            parts.append(Exhibit(title, (output / name).read_bytes(), caption))
        notes = join_notes(record, name)
        if notes:
            parts.append(notes)
    return Chapter(
        heading="Strain, crevasses, fronts and outlines",
        topic="Structure",
        summary=" ".join([*_summarise_maps(record), *_summarise_tables(tables, origin)]),
        parts=parts,
        tables={TITLES[name]: table for name, table in tables.items()},
        files={output / name: FILES.get(name, "") for name in record.results},
    )


def _read_table(path: AnyPath) -> pd.DataFrame:
    table = pd.DataFrame(read_result_table(path).drop(columns="geometry", errors="ignore"))
    return table.assign(note=table["note"].fillna(""))


def _tabulate(name: str, title: str, table: pd.DataFrame) -> Exhibit | str:
    if table.empty:
        return f"{title}: there are none."
    if "area" in table:
        table = table.sort_values("area", ascending=False, kind="stable")
    return show_table(name, title, table, HEADINGS[name], CAPTIONS[name])


def _tabulate_fractures(record: Record) -> list[Exhibit]:
    """Return a table of the fractured share in each scene; none for a single scene, which the summary describes."""
    scenes = pd.DataFrame(record.facts.get("fractures", {}))
    if len(scenes) <= 1:
        return []
    scenes = scenes.astype({"share": float})
    return [show_table(names.FRACTURES, "Fractures in each scene", scenes, FRACTURE_HEADINGS, "")]


def _summarise_maps(record: Record) -> Iterator[str]:
    """Yield sentences on the maps of strain, crevassing and fractures, from the numbers in the record."""
    if record.facts.get("strain"):
        yield _summarise_strain(record)
    if record.facts.get("crevassing"):
        yield _summarise_crevassing(record)
    if record.facts.get("fractures"):
        yield _summarise_fractures(record)


def _summarise_strain(record: Record) -> str:
    rates = record.facts["strain"]
    if rates["median"] is None:
        return "The map of strain rates is empty."
    error = "" if rates["error"] is None else f"; a typical error is {rates['error']:.2g}/yr"
    return (
        f"The effective strain rate over {rates['width']:.0f} m has a median of {rates['median']:.2g}/yr, and "
        f"exceeds {rates['high']:.2g}/yr in 5 % of the cells{error}."
    )


def _summarise_crevassing(record: Record) -> str:
    stress = record.facts["crevassing"]
    if stress["share"] is None:
        return "The map of likely crevassing is empty."
    cover = record.facts["gaps"][names.CREVASSING]["valid"]
    where = name_counted_area(record, names.CREVASSING)
    return (
        f"At {stress['temperature']:g} °C, crevasses are likely on {100 * stress['share']:.0f} % of "
        f"the cells with a value, which are {100 * cover:.0f} % of the {where}."
    )


def _summarise_fractures(record: Record) -> str:
    """Describe the fractures in the scene with the largest mapped area."""
    scenes = record.facts["fractures"]
    area = max(scenes["area"])
    largest = scenes["area"].index(area)
    share = scenes["share"][largest]
    if share is None:
        return "The map of fractures is empty."
    day = scenes["time"][largest]
    text = f"On {day}, model-labelled fractures cover {100 * share:.1f} % of the {area:.3g} km² that are mapped."
    gaps = record.facts["gaps"][names.FRACTURES]
    rough_share = gaps.get("rough", 0) / gaps["valid"]
    if rough_share >= _MIN_ROUGH_SHARE:
        text += f" Another {100 * rough_share:.0f} % is too rough to show single fractures."
    return text


def _summarise_tables(tables: Mapping[str, pd.DataFrame], origin: str) -> Iterator[str]:
    """Yield sentences on the rifts, the front and the outlines; `origin` says where the fronts come from."""
    if names.RIFTS in tables:
        rifts = list(tables[names.RIFTS].groupby("name", sort=False))
        for name, rift in rifts[:_MAX_RIFTS_IN_SUMMARY]:
            yield _describe_change(rift, "length", f"Rift “{name}”", increased="grew", decreased="shrank")
    if names.POSITIONS in tables:
        subject = f"The calving front ({origin})"
        yield _describe_change(
            tables[names.POSITIONS], "position", subject, increased="advanced", decreased="retreated"
        )
    if names.OUTLINES in tables:
        yield _summarise_outlines(tables[names.OUTLINES])
    if names.OUTLINE_CHECK in tables:
        yield _summarise_outline_check(tables[names.OUTLINE_CHECK])


def _summarise_outlines(outlines: pd.DataFrame) -> str:
    drawn = outlines[outlines["area"] > 0]
    if drawn.empty:
        return "No outline could be drawn from the images."
    count = format_count(len(drawn), "model-labelled outline")
    return f"The images show {drawn['area'].sum():.3g} km² of ice in {count}."


def _summarise_outline_check(check: pd.DataFrame) -> str:
    outside = check[check["kind"] != "glacier"]
    if outside.empty:
        return "No moving ground was found outside the run's outlines."
    patches = "patch" if len(outside) == 1 else "patches"
    return f"{outside['area'].sum():.2g} km² move outside the run's outlines, in {len(outside)} {patches}."


def _describe_change(table: pd.DataFrame, column: str, subject: str, *, increased: str, decreased: str) -> str:
    """Say how a length changed between its first and its last value, and how many dates have a value.

    `increased` and `decreased` are the verbs for the two directions of the change.
    """
    valid = table.dropna(subset=column).sort_values("time")
    if valid.empty:
        commonest_notes = table["note"][table["note"] != ""].mode()
        if commonest_notes.empty:
            return f"{subject} has no {column} at any date."
        return f"{subject} has no {column} at any date: {commonest_notes.iloc[0]}."
    dates = f"{len(valid)} of {format_count(len(table), 'date')}"
    first = valid.iloc[0]
    last = valid.iloc[-1]
    if len(valid) == 1:
        value = format_with_error(first[column], first[f"{column}_error"])
        return f"{subject} has a {column} on {dates}: {value} m on {first['time']:%Y-%m-%d}."
    change = last[column] - first[column]
    error = math.hypot(first[f"{column}_error"], last[f"{column}_error"])
    period = f"from {first['time']:%Y-%m-%d} to {last['time']:%Y-%m-%d}"
    if abs(change) < 2 * error:
        return f"{subject} did not change clearly {period} ({format_with_error(change, error)} m; {dates} measured)."
    verb = decreased if change < 0 else increased
    return f"{subject} {verb} by {format_with_error(abs(change), error)} m {period} ({dates} measured)."
