"""The part of the report on elevation, from the files that the run has written."""

import math
from collections import Counter
from collections.abc import Iterator, Mapping

import pandas as pd

from ...core._runtime.words import format_count
from ...core._storage.paths import as_path
from ...run._analyses.exhibits import format_with_error, join_notes, list_gaps, show_table
from ...run._steps.records import Record, read_result_table
from ...run.config import RunConfig
from ...run.report import Chapter, Exhibit
from . import section as names

_MAX_GATES_IN_SUMMARY = 3

INTRODUCTION = (
    "Errors are 1σ. They cover the scatter of the data and the errors that the inputs state, but not a wrong outline "
    "or a bed that is worse than stated. The reason for a gap is in the legend of its map, or in the note of its row."
)
ORDER = (
    "coregistration.png",
    names.SHIFTS,
    "dhdt.png",
    names.DHDT,
    "elevation_change.png",
    names.CHANGE_TABLE,
    names.ALTIMETRY_TABLE,
    "thickness.png",
    names.THICKNESS,
    "discharge.png",
    names.DISCHARGE,
    "mass_balance.png",
    names.BALANCE,
    "mass_balance_bands.png",
    names.BALANCE_TABLE,
)
TITLES = {
    names.SHIFTS: "Coregistration",
    names.CHANGE_TABLE: "Elevation change",
    names.ALTIMETRY_TABLE: "Check against altimetry",
    names.DISCHARGE: "Discharge",
    names.BALANCE_TABLE: "Mass balance",
}
"""The title of each table by its file name. The titles are also the keys of `RunResult.tables`."""
MAPS = {names.DHDT: "elevation change", names.THICKNESS: "ice thickness", names.BALANCE: "mass balance"}
FILES = {
    names.SHIFTS: "The shift of each DEM, with its errors and its scatter on stable ground.",
    names.CHANGE_TABLE: "The change of elevation, volume and mass of each glacier and elevation band.",
    names.ALTIMETRY_TABLE: "The scores of the elevation change against the altimetry.",
    names.GATES: "The gates, for a GIS.",
    names.DISCHARGE: "The discharge through each gate at each date, with the parts of its error.",
    names.BALANCE_TABLE: "The mass balance of each glacier and elevation band.",
}
FIGURES = {
    "coregistration.png": (
        "Alignment of the DEMs",
        "The shift that puts each DEM onto the reference, and the scatter of their difference on stable ground.",
    ),
    "dhdt.png": ("Elevation change", "A line through the heights of each pixel. Ground off the ice should be white."),
    "elevation_change.png": ("Elevation change by band", ""),
    "thickness.png": ("Ice thickness", ""),
    "discharge.png": (
        "Discharge",
        "The error that all dates share moves the whole curve. Judge a change against the error of each date alone.",
    ),
    "mass_balance.png": (
        "Surface mass balance",
        "The elevation change plus the divergence of the ice flux. It holds for bare ice, not for firn. Single cells "
        "are far less certain than the means of bands.",
    ),
    "mass_balance_bands.png": ("Surface mass balance by band", ""),
}
CAPTIONS = {
    names.SHIFTS: "Shifts are added to the DEM. The scatter is the NMAD against the reference, which itself has none.",
    names.CHANGE_TABLE: "dh/dt includes the voids, which are filled by elevation; the measured cells alone need not be "
    "typical of the glacier. The error allows for the correlation between "
    "pixels, so it is far larger than that of independent pixels. Mass assumes 850 ± 60 kg/m³, which holds for a whole "
    "glacier over five years or more.",
    names.ALTIMETRY_TABLE: "The map minus the altimetry: heights at the dates of the points, and rates where points "
    "repeat. Heights also show the vertical offset of the reference. Points that served as the reference are no "
    "independent check on stable ground.",
    names.DISCHARGE: "Positive downstream. Measured is the share of the gate that has a velocity.",
    names.BALANCE_TABLE: "Negative where ice melts. Voids are filled by elevation.",
}
MEAN_DISCHARGE = (
    "The mean of the dates that have a value, with their mean error. It is an annual mean only if they cover the year."
)
_PLACE = {
    "name": "Glacier",
    "band_low": "From (m)",
    "band_high": "To (m)",
    "area": "Area (km²)",
    "cover": "Measured (%)",
}
HEADINGS = {
    names.SHIFTS: {
        "time": "Date",
        "scene_id": "DEM",
        "shift_x": "East (m)",
        "shift_y": "North (m)",
        "shift_z": "Up (m)",
        "shift_z_error": "1σ up (m)",
        "nmad_before": "Scatter before (m)",
        "nmad_after": "Scatter after (m)",
        "stable_pixels": "Stable pixels",
        "note": "Note",
    },
    names.CHANGE_TABLE: {
        **_PLACE,
        "dhdt": "dh/dt (m/yr)",
        "dhdt_error": "1σ (m/yr)",
        "dhdt_measured": "Measured cells alone (m/yr)",
        "mass_change": "Mass change (Gt/yr)",
        "mass_change_error": "1σ (Gt/yr)",
        "note": "Note",
    },
    names.ALTIMETRY_TABLE: {
        "name": "Compared",
        "unit": "Unit",
        "count": "Values",
        "valid_share": "Valid (%)",
        "bias": "Bias (map minus points)",
        "rmse": "RMSE",
        "coverage": "Within the 95 % interval (%)",
        "width": "Its width",
    },
    names.DISCHARGE: {
        "name": "Gate",
        "dates": "Dates with a value",
        "start": "From",
        "end": "To",
        "discharge": "Discharge (Gt/yr)",
        "discharge_error": "1σ (Gt/yr)",
        "discharge_shared_error": "1σ shared (Gt/yr)",
        "discharge_date_error": "1σ of the date (Gt/yr)",
        "width": "Width (m)",
        "depth_factor": "Depth factor",
        "cover": "Measured (%)",
        "note": "Note",
    },
    names.BALANCE_TABLE: {
        **_PLACE,
        "balance": "Balance (m of ice/yr)",
        "balance_error": "1σ (m of ice/yr)",
        "mass_balance": "Mass (Gt/yr)",
        "mass_balance_error": "1σ (Gt/yr)",
        "note": "Note",
    },
}
"""The headings of the columns that the report shows of each table, in order."""
REASONS = {
    "valid": "With a value",
    "no_data": "Gap: the input has no data here",
    "too_few_dates": "Gap: too few DEMs have a height here",
    "short_span": "Gap: the DEMs with a height here are too close in time",
    "unresolved_outliers": "Gap: the heights disagree, and too few remain to tell which is a cloud",
    "implausible_change": "Gap: one date alone shows a large change, unlike a glacier's or beyond max_rate",
    "outliers_removed": "Warning: a cloud or a blunder was removed",
    "unchecked": "Warning: no third date could reveal a cloud",
    "poor_fit": "Warning: the heights do not follow a line, so the error is widened",
    "implausible": "Gap: the thickness is negative or beyond any on Earth",
    "may_float": "Gap: the ice may float, and the sea level is not known (elevation.sea_level)",
    "too_flat": "Gap: the surface is too flat to tell the thickness from the speed",
    "sliding": "Gap: the ice is so fast that it must slide, so its speed does not tell its thickness",
    "floating": "Warning: the ice floats",
    "surface_below_bed": "Warning: the surface lies below the bed, so the thickness is 0",
    "too_slow": "Warning: the ice is too slow for a clear speed",
    "error_assumed": "Warning: the error of the thickness is assumed",
    "thickness_error_assumed": "Warning: the error of the thickness is assumed",
    "no_ice": "Gap: the thickness is 0",
    "no_thickness": "Gap: no thickness",
    "no_velocity": "Gap: no velocity",
    "no_rate": "Gap: no elevation change",
    "too_few_neighbours": "Gap: too few cells around have a value",
    "gap_filled": "Warning: a small gap in an input is filled",
    "smoothing_limited": "Warning: the smoothing is limited by the size of the cells",
    "calving_front": "Warning: ice leaves across the margin, as at a calving front",
}
"""The report's wording for each flag in the maps of elevation change, ice thickness and mass balance."""


def describe_results(config: RunConfig, record: Record) -> Chapter:
    """Return the chapter: for each result its figure, its tables, and the reasons for its gaps."""
    output = as_path(config.output)
    tables = {name: read_result_table(output / name) for name in TITLES if name in record.results}
    parts: list[str | Exhibit] = [INTRODUCTION]
    for name in ORDER:
        if name not in record.results:
            continue
        if name in tables:
            parts += _tabulate(name, tables[name])
        elif name in names.ElevationSection.STORES:
            parts += list_gaps(record, name, MAPS[name], REASONS)
        else:
            title, caption = FIGURES[name]
            parts.append(Exhibit(title, (output / name).read_bytes(), caption))
        notes = join_notes(record, name)
        if notes:
            parts.append(notes)
    is_estimated = config.elevation.thickness == names.FROM_VELOCITY
    return Chapter(
        heading="Elevation, discharge and mass balance",
        topic="Elevation",
        summary=" ".join(_summarise(tables, record, is_estimated=is_estimated)),
        parts=parts,
        tables={TITLES[name]: table for name, table in tables.items()},
        files={output / name: FILES.get(name, "") for name in record.results},
    )


def _tabulate(name: str, table: pd.DataFrame) -> list[Exhibit]:
    """Return the one or two tables that the report shows of the file `name`."""
    title = TITLES[name]
    if name == names.DISCHARGE:
        return [
            _show(name, "Mean discharge of each gate", _average_gates(table), MEAN_DISCHARGE),
            _show(name, "Discharge at each date", table, CAPTIONS[name]),
        ]
    if "band_low" not in table:
        return [_show(name, title, table, CAPTIONS[name])]
    glaciers = _select_glaciers(table)
    rank = {glacier: position for position, glacier in enumerate(glaciers["name"])}
    bands = table.dropna(subset="band_low").sort_values("name", key=lambda column: column.map(rank), kind="stable")
    bands = bands.drop(columns=list(bands.filter(regex="^mass_")))  # the density holds for a whole glacier only
    exhibits = [_show(name, f"{title} of the glaciers", glaciers, CAPTIONS[name])]
    if len(bands):
        exhibits.append(_show(name, f"{title} by elevation band", bands, ""))
    return exhibits


def _select_glaciers(table: pd.DataFrame) -> pd.DataFrame:
    """Return the rows of whole glaciers, the largest first."""
    whole = table[table["band_low"].isna()].drop_duplicates("name")
    return whole.sort_values("area", ascending=False, kind="stable").drop(columns=["band_low", "band_high"])


def _average_gates(table: pd.DataFrame) -> pd.DataFrame:
    """Average each gate's discharge over its dates. Errors are averaged too, not reduced, since dates share images."""
    rows = []
    for name, dates in table.groupby("name", sort=False):
        valid = dates.dropna(subset="discharge")
        means = valid[["discharge", "discharge_error", "width", "depth_factor"]].mean()
        note = _merge_notes(list(dates["note"]))
        rows.append({"name": name, **means, "dates": f"{len(valid)} of {len(dates)}", "note": note})
    return pd.DataFrame(rows)


def _merge_notes(notes: list[str]) -> str:
    """Merge the notes of a gate's dates into one. A reason that only some dates have is given with their number."""
    n_dates_by_reason = Counter(reason for note in notes for reason in note.split("; ") if reason)
    parts = []
    for reason, n_dates in n_dates_by_reason.items():
        if n_dates == len(notes):
            parts.append(reason)
        else:
            parts.append(f"on {format_count(n_dates, 'date')} {reason}")
    return "; ".join(parts)


def _show(name: str, title: str, table: pd.DataFrame, caption: str) -> Exhibit:
    if "start" in table:  # the discharge at each date; the table of the means already shows these columns
        table = table.drop(columns=["width", "depth_factor", "discharge_error"])
    return show_table(name, title, table, HEADINGS[name], caption)


def _summarise(tables: Mapping[str, pd.DataFrame], record: Record, *, is_estimated: bool) -> Iterator[str]:
    """Yield the main findings; `is_estimated` says whether the thickness was estimated from the velocity."""
    shifts = tables.get(names.SHIFTS)
    if shifts is not None and not shifts["is_aligned"].all():
        yield f"{(~shifts['is_aligned']).sum()} of {len(shifts)} DEMs could not be aligned, and are left out."
    if names.CHANGE_TABLE in tables:
        subject = f"elevation change {record.facts['period']}"
        yield _describe_largest(tables[names.CHANGE_TABLE], "dhdt", subject, "m/yr")
    if names.THICKNESS in record.results and is_estimated:
        yield "The ice thickness is only an estimate from speed and slope, and is too large where the ice slides."
    elif names.THICKNESS in record.results and names.DISCHARGE not in tables:
        yield f"The ice thickness is in {names.THICKNESS}."
    if names.DISCHARGE in tables:
        yield from _summarise_discharge(tables[names.DISCHARGE])
    if names.BALANCE_TABLE in tables:
        yield _describe_largest(tables[names.BALANCE_TABLE], "balance", "surface mass balance", "m of ice/yr")
        yield from record.facts["notes"].get(names.BALANCE, [])


def _summarise_discharge(table: pd.DataFrame) -> Iterator[str]:
    """Yield a sentence on the mean discharge through each of the first gates, and one that counts the others."""
    gates = _average_gates(table)
    period = f"from {table['start'].min():%Y-%m-%d} to {table['end'].max():%Y-%m-%d}"
    for gate in gates.head(_MAX_GATES_IN_SUMMARY).to_dict("records"):
        subject = f"Gate “{gate['name']}”"
        caveat = f" ({gate['note']})" if gate["note"] else ""
        if math.isnan(gate["discharge"]):
            yield f"{subject} has no discharge{caveat}."
        else:
            mean = format_with_error(gate["discharge"], gate["discharge_error"])
            dates = format_count(gate["dates"], "date")
            yield f"{subject} carries {mean} Gt/yr, as the mean of {dates} {period}{caveat}."
    n_further = len(gates) - _MAX_GATES_IN_SUMMARY
    if n_further > 0:
        yield f"{names.DISCHARGE} has {format_count(n_further, 'further gate')}."


def _describe_largest(table: pd.DataFrame, variable: str, subject: str, unit: str) -> str:
    """State the mean of `variable` for the largest glacier that has one; `subject` names the quantity in words."""
    glaciers = _select_glaciers(table)
    measured = glaciers.dropna(subset=variable)
    if measured.empty:
        reason = glaciers["note"].iloc[0] if len(glaciers) else ""
        if reason:
            return f"No glacier has a mean {subject}: {reason}."
        return f"No glacier has a mean {subject}."
    row = measured.iloc[0]
    others = f"; {len(measured)} of {len(glaciers)} glaciers have a mean" if len(glaciers) > 1 else ""
    mean = format_with_error(row[variable], row[f"{variable}_error"])
    cover = f"{100 * row['cover']:.0f} % measured"
    if f"{variable}_measured" in row and round(row["cover"], 2) < 1:
        cover += f", and {row[f'{variable}_measured']:.2f} {unit} in that part"
    return f"Glacier “{row['name']}” has a mean {subject} of {mean} {unit} ({cover}){others}."
