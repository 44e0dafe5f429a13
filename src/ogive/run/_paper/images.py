"""The sentences on the data: sensors, levels, bands, dates and numbers of pairs, or the product of others."""

import re
from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr

from ...core._runtime.words import format_count
from ...cube._bands import PREFIX
from .._steps.alignment import Alignment
from .document import quote
from .phrases import format_days, join

History = Mapping[str, Any]
DATES = ("acquisition_date_img1", "acquisition_date_img2")
_SENSORS = {
    "sentinel-2": ("Sentinel-2", "drusch2012", {"Level-1C": "MSIL1C|_L1C$", "Level-2A": "MSIL2A|_L2A$"}),
    "landsat": ("Landsat", "wulder2022", {"Level-1": r"^L[A-Z]\d\d_L1", "Level-2": r"^L[A-Z]\d\d_L2"}),
    "sentinel-1": ("terrain-corrected Sentinel-1", "torres2012", {}),
    "nisar": ("NISAR GCOV", "", {}),
    "aster": ("ASTER", "", {}),
    "planetscope": ("PlanetScope", "", {}),
    "pleiades": ("Pléiades", "", {}),
    "spot": ("SPOT", "", {}),
    "image": ("", "", {}),
}
"""The name of each sensor, its reference, and the patterns by which the id of a scene shows its level."""
_BANDS = {"nir": "near-infrared", "pan": "panchromatic"} | {name: name.upper() for name in ("vv", "vh", "hh", "hv")}
_INVENTORIES = {r"RGI60-\d\d": "6.0 [@rgi2017]", r"RGI2000-v7\.0-": "7.0 [@rgi2023]"}


def describe_images(histories: Sequence[History]) -> str:
    """Name the images that one or more calls of `track` matched."""
    ids = [str(scene) for history in histories for scene in history.get("items", [])]
    parts = []
    for cube in (history.get("cube", {}) for history in histories):
        size = f"with {cube['pixel_size']:.3g} m pixels" if cube.get("pixel_size") else ""
        bands = {key.removeprefix(PREFIX): band for key, band in cube.items() if key.startswith(PREFIX)}
        for sensor, band in (bands or {"image": ""}).items():
            name, key, levels = _SENSORS.get(sensor, (quote(sensor), "", {}))
            if sensor == "landsat":
                name += " " + join(sorted({match[1] for s in ids if (match := re.match(r"L[A-Z]0?(\d)", s))}))
            level = join(level for level, pattern in levels.items() if any(re.search(pattern, s) for s in ids))
            # The only band of a picture is called "pan", whatever it shows.
            band = "" if sensor == "image" and band == "pan" else band
            band = band and re.sub(r"\w+", lambda word: _BANDS.get(word[0], word[0]), quote(band)) + " band"
            words = (band and f"the {band} of", name.strip(), level, "images", key and f"[@{key}]", size)
            parts.append(" ".join(filter(None, words)))
    return join(parts)


def describe_alignment(alignment: Alignment | None, history: History) -> str:
    """State how many of the matched images a run moved before matching."""
    if alignment is None:
        return ""
    shifts = [alignment.shifts[scene] for scene in history.get("items", []) if scene in alignment.shifts]
    moved = sum(bool(shift.east or shift.north) for shift in shifts)
    if not moved:
        return ""
    return (
        f"Before matching, {format_count(moved, 'image')} {'was' if moved == 1 else 'were'} aligned with the image "
        f"“{quote(str(alignment.reference))}” by a shift of whole pixels, measured on stable ground."
    )


def describe_product(step: History, pairs: xr.Dataset | None) -> str:
    """Name the source of velocities that `open_velocity` read."""
    layout = str(step.get("layout"))
    sources = set() if pairs is None or "source" not in pairs.coords else set(np.ravel(pairs["source"].values))
    is_itslive = sources == {"ITS_LIVE"} or re.search("its.live", str(step.get("url")), re.IGNORECASE)
    if is_itslive or layout in ("point table", "image pairs"):
        return "We used image-pair velocities of ITS_LIVE [@gardner2025]."
    if layout.startswith("TICOI"):
        return "We used a velocity time series of TICOI [@charrier2025]."
    if layout == "NISAR GOFF":
        return "We used geocoded pixel offsets (GOFF) of NISAR."
    name = re.split(r"[/\\]", str(step.get("path", "")).partition("?")[0].rstrip("/\\"))[-1]
    return f"We used the velocities of “{quote(name)}”."


def describe_pairs(pairs: Sequence[xr.Dataset]) -> str:
    """State the numbers and dates of pairs; with the number of scenes if their ids are coordinates."""
    first, last = (np.concatenate([np.ravel(part[name].values) for part in pairs]) for name in DATES)
    known = ~(np.isnat(first) | np.isnat(last))
    if not known.any():
        return ""
    first, last, names = first[known], last[known], ("image_id1", "image_id2")
    text = f"The data comprise {format_count(first.size, 'image pair')}"
    is_stacked = any('"stack"' in str(part.attrs.get("provenance")) for part in pairs)
    if is_stacked:
        text = f"The data comprise {format_count(first.size, 'stack')} of image pairs"
    elif all(name in part.coords for part in pairs for name in names):
        scenes = {scene for part in pairs for name in names for scene in np.ravel(part[name].values)}
        text += f" from {len(scenes)} scenes"
    start, end = (f"{date.day} {date:%B %Y}" for date in map(pd.Timestamp, (first.min(), last.max())))
    days = format_days((last - first) / np.timedelta64(1, "D"))
    baselines = f"{'a baseline' if first.size == 1 else 'baselines'} of {format_count(days, 'day')}"
    return f"{text}, acquired between {start} and {end}" + ("." if is_stacked else f", with {baselines}.")


def describe_inventory(ids: Sequence[Any]) -> str:
    """Credit the Randolph Glacier Inventory if some ids of outlines are its own."""
    used = [text for pattern, text in _INVENTORIES.items() if any(re.match(pattern, str(name)) for name in ids)]
    return f"Glacier outlines are from the Randolph Glacier Inventory {join(used)}." if used else ""
