"""What a run chose and why, in sentences for its report, its log and its result."""

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ... import flags, store
from ...clean._geometry import describe_geometries
from ...clean._ground.drift import describe_drift, measure_removed_drift
from ...clean._pixel_sizes import list_rows_by_pixel
from ...clean._registration import RegistrationSource
from ...core import grid as grids
from ...core import ground, provenance
from ...core._runtime.words import format_count
from ...core._velocity.error_parts import GEOMETRY
from ...core._velocity.vector_errors import registration_error
from ...cube._masks import as_shapes, describe_narrow_glaciers, image_pixel
from ...cube._narrow import find_narrow
from ...invert._end_windows import describe_end_windows
from ...kernels import Multipass
from ...track import radar
from ...track._ice import AUTO
from ...track.ladder import ANNUAL, describe_baselines
from ...track.pairs import describe_unpaired
from .._defaults.choices import Choices, chooses_pairs, load_choices
from .._defaults.left_out import IN_OTHER_ZONE, load_left_out
from .._paper.phrases import format_range
from .._steps.cells import find_matched_cells
from .._steps.ice import Ice, find_outlines, has_lost_mask, hash_ice, load_mask, rasterize_ice
from .._steps.parallax import describe_parallax
from .._steps.period import explain_borrowed
from .._steps.scenes import make_image_grid
from .._steps.series import plan_series
from .._steps.stable import load_ground
from .._steps.sunlight import describe_sunlight
from ..config import MATCHES, RunConfig
from ..report import format_value
from ..result import CHANGED_OUTLINES, ICE, MOVING_GROUND, NARROW, REPEATED_PIXELS, SQUARE_CHIPS

_SOURCES = {
    RegistrationSource.STABLE_GROUND: "measured on stable ground",
    RegistrationSource.ICE: "estimated from the ice itself",
    RegistrationSource.OTHER_PAIRS: "taken from the offsets of the other pairs",
    RegistrationSource.SENSOR: "assumed from the sensor's usual accuracy",
}


def list_reasons(
    config: RunConfig, raw: xr.Dataset, velocity: xr.Dataset, series: xr.Dataset | None, ice: str
) -> dict[str, str]:
    """Return the notes that explain a run's settings, by heading in the report's order; `ice` is the note "Ice"."""
    choices = load_choices(config.output) or Choices()
    warning = store.search_warning(f"{config.output}/{MATCHES}")
    narrow_ice = describe_narrow_ice(config, raw)
    cells = find_matched_cells(raw)
    unpaired = describe_unpaired(load_left_out(config.output))
    notes = {
        "Warning": warning,
        REPEATED_PIXELS: _describe_enlarged_files(raw, choices),
        MOVING_GROUND: describe_moving_ground(config, velocity),
        CHANGED_OUTLINES: narrow_ice.get(CHANGED_OUTLINES),
        ICE: ice,
        "Grid": _describe_grid(config, raw),
        "Matching": _describe_matching(config, raw, choices),
        "Cells": None if cells is None else _describe_cells(cells),
        SQUARE_CHIPS: narrow_ice.get(SQUARE_CHIPS),
        NARROW: narrow_ice.get(NARROW),
        "Pairs": f"{_describe_pairs(config, raw, choices)} {unpaired}".strip(),
        "Update": _describe_update(choices),
        "Borrowed scenes": explain_borrowed(velocity),
        "Stable ground": stable_ground(config, velocity),
        "Registration": registration(velocity),
        "Sunlight": describe_sunlight(velocity),
        "Parallax": describe_parallax(velocity),
        "Geometry": f"{describe_geometries(velocity)}." if GEOMETRY.variable in velocity else None,
        "Time series": _describe_series(config, velocity, series),
    }
    return {topic: text for topic, text in notes.items() if text}


def _describe_update(choices: Choices) -> str:
    """Say why the values of an updated run may differ from those of a new run; "" if they are the same."""
    if not choices.differences:
        return ""
    return f"The values may differ from those of a new run of these scenes: {'; '.join(choices.differences)}."


def _describe_enlarged_files(raw: xr.Dataset, choices: Choices) -> str:
    """Warn of the images that were matched on their native pixels, because their files repeat them; "" without any."""
    enlarged = choices.native_pixels.keys() & set(provenance.read(raw).get("items", ()))
    if not enlarged:
        return ""
    return (
        f"{format_count(len(enlarged), 'image was', 'images were')} enlarged by nearest neighbour. The run matched "
        f"at the native pixel size, but slow ice can still read a tenth too slow. Fix: export them again."
    )


def _describe_matching(config: RunConfig, raw: xr.Dataset, choices: Choices) -> str:
    """Name the kernel and its search range, and the speed that this range allows in the shortest and longest pair."""
    kernel = provenance.read(raw)["kernel"]
    min_days = raw["date_dt"].values.min()
    max_days = raw["date_dt"].values.max()
    pixel_m = ground.pixel_size(grids.geobox_of(raw)) / kernel.get("step", 1)
    if kernel.get("name") == "multipass":
        matcher = Multipass(max_speed=kernel["max_speed"], max_shift=kernel["max_shift"])
        short_range_px = matcher.search_range(float(min_days), pixel_m)
        long_range_px = matcher.search_range(float(max_days), pixel_m)
        text = "The kernel multipass needs no first guess of the flow. It searches"
    elif kernel.get("search"):
        short_range_px = kernel["search"]
        long_range_px = kernel["search"]
        text = f"The kernel {kernel.get('name')} searches a fixed range of"
    else:
        return f"The kernel {kernel.get('name')}, as the settings of the run specify."

    def describe_limit(range_px: float, days: float) -> str:
        speed = range_px * pixel_m * grids.YEAR_DAYS / days
        return f"{_format_speed(speed)} m/yr over {describe_baselines([days])}"

    limits = describe_limit(short_range_px, min_days)
    long_limit = describe_limit(long_range_px, max_days)
    if long_limit != limits:
        limits += f", and {long_limit}"
    text += f" {format_range(str(short_range_px), str(long_range_px))} px, enough for {limits}."
    is_chosen_range = choices.max_shift == kernel.get("max_shift", 0) and "max_shift" not in config.kernel
    if is_chosen_range and choices.survey.fastest:
        fastest = _format_speed(choices.survey.fastest)
        text += f" The range was widened to {choices.max_shift} px for ice of {fastest} m/yr."
    if choices.search and "search" not in config.kernel:
        text += " The range was widened for the longer pairs (kernel.search)."
    if choices.step not in (None, Multipass.step):
        text += f" Most of the ice is narrow, so cells are {choices.step} px wide, not {Multipass.step} (kernel.step)."
    return text


def _describe_cells(cells: NDArray[np.bool_]) -> str:
    return (
        f"Only the glacier, the named places and a sample of rock were matched: {100 * cells.mean():.0f} % of the map. "
        "To match everything, set all_cells."
    )


def _describe_pairs(config: RunConfig, raw: xr.Dataset, choices: Choices) -> str:
    """State the number and the baselines of the pairs, and why the run chose them."""
    days = raw["date_dt"].values
    survey = choices.survey
    text = f"{format_count(days.size, 'pair')} of images {describe_baselines(days)} apart"
    if not chooses_pairs(config):
        return f"{text}, by the settings of the run."
    if days.size == 1:
        return f"{text}, the only one that the scenes give."
    if not any(span.contains(pd.DataFrame({"date_dt": days})).any() for span in choices.rungs):
        return f"{text}. No pair has one of the usual baselines, so each scene is paired with the next."
    if provenance.read(raw).get("pairs", {}).get("thinned"):
        text += ". The archive is dense, so a pair was kept only if it helps to cover the seasons or adds precision"
    if survey.is_brief:
        return f"{text}. A test on a few pairs showed that the pattern of most ice does not last longer."
    if survey.fastest is None:
        return f"{text}. The speed of the ice could not be measured beforehand, so short and long pairs were allowed."
    if survey.is_bound:
        seen = f"no ice faster than its noise, about {_format_speed(survey.fastest)} m/yr"
    elif survey.fastest:
        seen = f"ice of up to about {_format_speed(survey.fastest)} m/yr"
    else:
        seen = "no fast ice"
    longest = max(span.longest for span in choices.rungs if span.longest < ANNUAL.shortest)
    annual = _describe_annual_pairs(choices, days.max())
    return (
        f"{text}. Before the run, a rough test on {format_count(survey.pairs, 'pair')} saw {seen}. So each "
        f"scene is paired with a few others up to {longest:.0f} days later. {annual}"
    )


def _describe_annual_pairs(choices: Choices, max_days: float) -> str:
    """Say why the run has pairs of a year, or why it has none; `max_days` is its longest baseline."""
    if choices.rungs[-1].longest < ANNUAL.shortest:
        if choices.survey.slow_ice is False:
            return "Pairs of a year were left out: that test saw no slow ice."
        return "Pairs of a year were left out: the ice would leave the search range."
    if max_days < ANNUAL.shortest - 1:
        return "No scenes lie a year apart."
    if choices.survey.slow_ice:
        return "Pairs of a year were added, because that test also saw slow ice."
    return "Pairs of a year were added, in case some ice is slow."


def stable_ground(config: RunConfig, velocity: xr.Dataset) -> str:
    """Say where the stable ground of a run comes from, or why it has none."""
    remarks = f"{_describe_drift(velocity)} {_describe_uncorrected_pairs(velocity)}".strip()
    mask = load_ground(config, velocity)
    if mask is not None and "reason" not in mask.attrs:
        if not mask.any():
            return "The pairs have no stable ground, because none passed the test. Their offsets can look like flow."
        outlined = "outside the outlines of the ice" if config.stable.rock is None else "in the outlines of the rock"
        limit = ", except where it moves" if mask.attrs.get("doubt") else ""
        return f"It is the ground {outlined}{limit}. {remarks}".strip()
    if mask is not None and mask.any():
        return f"{mask.attrs['reason']} {remarks}".strip()
    remedy = (
        "take more rock into the area"
        if config.stable.named
        else "name outlines in the setting stable.ice or stable.rock"
    )
    why = "The run does not look for stable ground (stable.find)." if mask is None else mask.attrs["reason"]
    return f"The pairs have no stable ground, so their offsets can look like flow. {why} To get some, {remedy}."


def _describe_drift(velocity: xr.Dataset) -> str:
    """Say what the correction on drifting ground has taken from the velocities; "" if the ground does not drift."""
    text = describe_drift(measure_removed_drift(velocity), image_pixel(velocity))
    return f"{text[0].upper()}{text[1:]}." if text else ""


def _describe_uncorrected_pairs(velocity: xr.Dataset) -> str:
    """Say which pairs had too few vectors on stable ground for a correction; "" if none is known to have had."""
    correction = provenance.correction(velocity)
    if correction.state not in ("none", "some"):
        return ""
    pairs = "All pairs"
    if correction.state == "some":
        pairs = f"{correction.uncorrected} of {correction.pairs} pairs" if correction.pairs else "Some pairs"
    return f"{pairs} have too few vectors on it for a correction. Their offsets can look like flow."


def describe_moving_ground(config: RunConfig, velocity: xr.Dataset) -> str:
    """Return a warning that the ground outside the glacier outlines moves; "" if no such motion was found."""
    mask = load_ground(config, velocity)
    if mask is None or not mask.attrs.get("doubt"):
        return ""
    effect = "" if mask.any() else " So there is no stable ground, and the errors are wider."
    return (
        f"{mask.attrs['doubt']}{effect} The outlines may lack a glacier or sea ice: outline all ice in the setting "
        "stable.ice and the sea in stable.water, or the stable ground in stable.rock."
    )


def list_doubts(notes: dict[str, str], velocity: xr.Dataset) -> list[str]:
    """List short warnings about a run's images, stable ground or outlines, for its summary."""
    doubts = {
        "images were enlarged by nearest neighbour, so slow ice can read too slow": REPEATED_PIXELS in notes,
        "ice narrower than the square chips is not measured": SQUARE_CHIPS in notes,
        "ground off the outlines moves": MOVING_GROUND in notes,
        "the stable ground drifts, so it may be snowy rock or slow ice": bool(measure_removed_drift(velocity).velocity),
        "the outlines have changed since the images were matched": CHANGED_OUTLINES in notes,
        "the pairs have no stable ground": provenance.correction(velocity).state == "none",
    }
    return [doubt for doubt, applies in doubts.items() if applies]


def _describe_grid(config: RunConfig, raw: xr.Dataset) -> str:
    """Say how scenes of other UTM zones and pixel sizes were matched; "" if there are none."""
    geobox = grids.geobox_of(raw)
    sentences = []
    n_copies = list(load_left_out(config.output).values()).count(IN_OTHER_ZONE)
    if n_copies:
        copies = format_count(n_copies, "scene of another zone repeats", "scenes of other zones repeat")
        sentences.append(f"The map is in {geobox.crs}, which covers the area best; {copies} its ground.")
    pairs_by_pixel = list_rows_by_pixel(raw)
    if len(pairs_by_pixel) > 1 or provenance.list_pixel_ratios(raw).max() > 1:
        metres = ground.metres_per_unit(geobox)
        counts = []
        for size, pairs in pairs_by_pixel.items():
            counts.append(f"{format_count(len(pairs), 'pair')} on {size * metres:.3g} m")
        sentences.append(f"Each pair was matched and corrected on its own pixels: {', '.join(counts)}.")
    history = provenance.read(raw)
    on_own_pixels = {scene for scene, _ in history.get(provenance.OWN_PIXELS, ())}
    resampled = set(history.get("resampled", ())) - on_own_pixels
    if resampled:
        scenes = format_count(len(resampled), "scene was", "scenes were")
        sentences.append(f"{scenes} resampled to the grid of the others.")
    return " ".join(sentences)


def registration(velocity: xr.Dataset) -> str:
    """State the median co-registration error of the pairs, separately for each way in which it was estimated."""
    if "registration_source" not in velocity:
        return "An earlier version made these errors, which may lack the offset between the images. Run it again."
    variance_x = registration_error(velocity, "vx").values ** 2
    variance_y = registration_error(velocity, "vy").values ** 2
    errors = np.sqrt((variance_x + variance_y) / 2)
    errors_px = errors * velocity["date_dt"].values / grids.YEAR_DAYS / image_pixel(velocity)
    errors_px /= provenance.list_pixel_ratios(velocity)
    parts = []
    for source, text in _SOURCES.items():
        has_source = velocity["registration_source"].values == source
        n_pairs = int(has_source.sum())
        if n_pairs:
            median_px = format_value(np.median(errors_px[has_source]), digits=2)
            median = format_value(np.median(errors[has_source]), digits=2)
            parts.append(f"It is {median_px} px ({median} m/yr) in {format_count(n_pairs, 'pair')}, {text}.")
    return (
        f"A small offset may remain between the images of a pair. {' '.join(parts)} Each figure is the median 1σ per "
        "component. It is part of every stated error, and averaging over an area does not reduce it."
    )


def _describe_series(config: RunConfig, velocity: xr.Dataset, series: xr.Dataset | None) -> str:
    """State the windows and the method of the time series, or why there is none."""
    if series is None or config.invert is None:
        return plan_series(config, velocity).reason or "There is no time series yet: the run is not finished."
    days = np.diff(series["time_bnds"].values) / np.timedelta64(1, "D")
    count = series.sizes["time"]
    why = "the default of" if config.invert.every is None else "as specified, by"
    text = f"{format_count(count, 'window')} of {describe_baselines(days)}"
    return f"{text}, {why} the method “{series.attrs['method']}”. {describe_end_windows(series)}".strip()


def _format_speed(speed: float) -> str:
    """Write a speed with two significant digits, also from 100 on, where `format_value` would give all digits."""
    return format_value(float(f"{speed:.2g}"), digits=2)


def describe_narrow_ice(config: RunConfig, raw: xr.Dataset) -> dict[str, str]:
    """Return the notes on ice that is narrower than a chip, by heading; none for a kernel without chips.

    The note `NARROW` is always among them. `SQUARE_CHIPS` is added if outlined ice was too narrow for its chips, and
    `CHANGED_OUTLINES` if the outlines have changed since the matches were begun.
    """
    history = provenance.read(raw)
    kernel = history["kernel"]
    if not kernel.get("chip"):
        return {}
    chip_px = int(np.min(kernel["chip"]))
    step = kernel.get("step", 1)
    cell_m = ground.pixel_size(grids.geobox_of(raw))
    narrower = f"narrower than a chip ({format_value(chip_px * cell_m / step, digits=2)} m)"
    matched_ice = history.get("ice")  # the checksum of the mask, AUTO without outlines, None without strips
    if matched_ice is None:
        return _describe_square_chips(config, raw, narrower)

    ice = _rasterize_present_ice(config, raw, step)
    is_current = hash_ice(ice) == matched_ice or has_lost_mask(config.output)  # the next run compares a lost one
    text = (
        f"Margins were matched with long, narrow chips along the flow, on cells of {format_value(cell_m, digits=2)} m."
    )
    if matched_ice == AUTO or find_outlines(config) is None:
        text += f" Without outlines of the ice, ice {narrower} may still read too slow"
        text += ": name them in the setting stable.ice." if is_current else "."
    elif is_current:
        reduced = np.asarray(ice)[::2, ::2]
        share = find_narrow(reduced, chip_px / 2).sum() / max(1, reduced.sum())
        text += f" Of the outlined ice, {100 * share:.0f} % is {narrower}."
    if matched_ice != AUTO:
        n_too_narrow = int(flags.has(raw["flag"], flags.TOO_NARROW).any("mid_date").sum())
        if n_too_narrow:
            area_km2 = format_value(n_too_narrow * cell_m**2 / 1e6, digits=2)
            text += (
                f" {area_km2} km² of ice is too narrow to measure and has no "
                "velocity: no chip fits between its margins, so it needs images with finer pixels. The table of "
                "areas.glaciers names the glaciers that are mostly such ice."
            )
    if is_current:
        return {NARROW: text}
    begun = "without" if matched_ice == AUTO else "with other"
    changed = (
        f"The images were matched {begun} outlines. Only the steps after "
        "matching use the present ones. To match again, use `ogive run --overwrite`, or overwrite=True in Python."
    )
    return {NARROW: text, CHANGED_OUTLINES: changed}


def _describe_square_chips(config: RunConfig, raw: xr.Dataset, narrower: str) -> dict[str, str]:
    """Return the notes on narrow ice for a run that matched only square chips, and no strips along the flow.

    `narrower` is the phrase "narrower than a chip", with the chip's size.
    """
    advice = ""
    if raw.attrs.get("source") != radar.SOURCE:
        advice = (
            " A new run with the kernel multipass and outlines in the setting stable.ice matches it with narrow "
            "chips along the flow."
        )
    notes = {}
    outlines = as_shapes(config.stable.ice, raw)
    if outlines is not None:
        warning = describe_narrow_glaciers(outlines, raw, crs=config.stable.crs)
        if warning:
            notes[SQUARE_CHIPS] = warning + advice
    notes[NARROW] = f"Only square chips were matched, so ice {narrower} cannot be measured.{advice}"
    return notes


def _rasterize_present_ice(config: RunConfig, raw: xr.Dataset, step: int) -> Ice:
    """Rasterize the run's present outlines on the pixels of its saved mask, so that the two can be compared."""
    pixels = make_image_grid(raw, step, load_mask(config.output))
    coords = {**grids.georeference(pixels), "mid_date": raw["mid_date"].values}  # dates select the outlines' year
    return rasterize_ice(config, xr.Dataset(coords=coords, attrs=raw.attrs))
