"""The doubts of a run's report, each with the section of the guide that explains it."""

from collections.abc import Mapping, Sequence

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from ...core import provenance
from ...core._runtime.words import format_percent
from ...core._velocity.map_variables import COARSE_STUCK, Remark
from ...core._velocity.rock_check import read_check
from .. import _guide as guide
from .._answer import mask_place, name_contradiction, name_usual_months
from .._guide import Doubt
from ..config import RunConfig
from ..report import Chapter
from ..result import (
    CALVING,
    CHANGED_OUTLINES,
    CHECK,
    DOUBTS,
    FAILED_CHECK,
    MOVING_GROUND,
    NARROW,
    REPEATED_PIXELS,
    SQUARE_CHIPS,
    STANDING_RELIEF,
)
from .text import describe_uncorrected

_SECTIONS = {
    "Warning": guide.SEARCH,
    REPEATED_PIXELS: guide.REPEATS,
    MOVING_GROUND: guide.OFFSETS,
    CHANGED_OUTLINES: guide.MARGIN,
    SQUARE_CHIPS: guide.MARGIN,
    STANDING_RELIEF: guide.ICEFALL,
    guide.CONTRADICTED: guide.OUTLET,
    CALVING: guide.MELANGE,
    FAILED_CHECK: guide.ERRORS,
    CHECK: guide.ERRORS,
    NARROW: guide.MARGIN,
    "Stable ground": guide.OFFSETS,
    "Registration": guide.OFFSETS,
}
"""The section of the guide for each of a run's notes that can state a doubt."""


def link_note(topic: str, text: str) -> str | Doubt:
    """Return the text of a note, with its section of the guide if the topic has one."""
    return Doubt(text, _SECTIONS[topic]) if topic in _SECTIONS else text


def list_warnings(
    corrected: xr.Dataset, mean: xr.Dataset, notes: Mapping[str, str], chapters: Sequence[Chapter]
) -> list[Doubt]:
    """Return the warnings that follow the answer and the map."""
    topics = ("Warning", *DOUBTS)
    warnings = [Doubt(notes[topic], _SECTIONS[topic]) for topic in topics if topic in notes]
    if FAILED_CHECK in notes:
        warnings.append(Doubt(_describe_failed_check(mean), guide.ERRORS))
    if provenance.correction(corrected).state == "none":
        warnings.append(Doubt(describe_uncorrected(mean), guide.OFFSETS))
    for chapter in chapters:
        warnings += [Doubt(text, guide.MISSING_PARTS) for text in chapter.warnings]
    return warnings


def _describe_failed_check(mean: xr.Dataset) -> str:
    """Say what too small errors of the pairs mean for the answer. The section "Accuracy" has the whole check."""
    text = "The errors of single pairs are too small, by the factor in the section “Accuracy”."
    if read_check(mean.attrs) is None:
        return f"{text} The map itself could not be checked. To be safe, apply that factor to its errors too."
    return f"{text} Do not apply that factor to the map or the speed above: they were checked on stable ground."


def summarize_map(config: RunConfig, mean: xr.Dataset) -> str:
    """Return the sentences of `describe_map` as one text, for the notes of a run."""
    return " ".join(part.text if isinstance(part, Doubt) else part for part in describe_map(config, mean))


def describe_map(config: RunConfig, mean: xr.Dataset) -> list[str | Doubt]:
    """Say how much of the ice has a value in the mean map, and which values need care."""
    cells, what = mask_place(config, mean)
    has_value = cells & np.isfinite(mean["v"].values)
    if not has_value.any():
        return [Doubt(f"No cell of the {what} has a value.", guide.SNOW)]

    def format_share(selected: NDArray[np.bool_]) -> str:
        return f"{format_percent(np.count_nonzero(selected & has_value) / cells.sum())} of the {what}"

    first = mean.attrs["time_coverage_start"][:10]
    last = mean.attrs["time_coverage_end"][:10]
    parts: list[str | Doubt] = [f"The map is the mean from {first} to {last}, and covers {format_share(has_value)}."]
    for selected, doubt in _find_doubtful_cells(mean, has_value):
        if (selected & has_value).any():
            parts.append(Doubt(f"On {format_share(selected)}, {doubt.text}.", doubt.section))
    return parts


def _find_doubtful_cells(mean: xr.Dataset, has_value: NDArray[np.bool_]) -> list[tuple[NDArray[np.bool_], Doubt]]:
    """Return a mask (y, x) for each reason to doubt a cell of a mean map, and the reason as a clause."""
    quality = mean["quality"].values
    is_seasonal = (quality & Remark.SEASONAL) != 0
    is_coarse = mean[COARSE_STUCK].values == 1 if COARSE_STUCK in mean else np.zeros_like(has_value)
    season = name_usual_months(mean["months"].values[is_seasonal & has_value])
    return [
        (
            is_seasonal,
            Doubt(f"only pairs of one season matched{season}, so the speed is not an annual mean", guide.WINTER),
        ),
        (
            (quality & Remark.SOME_YEARS) != 0,
            Doubt("the record has a gap of over two months, which the mean speed does not cover", guide.WINTER),
        ),
        (
            mean["stuck_count"].values != 0,
            Doubt("some long pairs were left out, because they matched bumps that stay in place", guide.ICEFALL),
        ),
        (
            is_coarse,
            Doubt("long pairs of coarse images were left out, because they read slower than finer ones", guide.ICEFALL),
        ),
        (
            (quality & Remark.MAYBE_STUCK) != 0,
            Doubt("a speed near zero may be false: the pairs may have matched bumps that stay in place", guide.ICEFALL),
        ),
        (
            (quality & Remark.CONTRADICTED) != 0,
            Doubt(f"{name_contradiction(mean)}, so the error was widened to cover both values", guide.OUTLET),
        ),
        (
            mean["flag"].values == flags.INTERPOLATED,
            Doubt("no pair was good, so the speed comes from neighbouring cells", guide.SNOW),
        ),
    ]
