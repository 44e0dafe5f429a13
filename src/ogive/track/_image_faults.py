"""Faults of images that make ice read too slow with good correlations: repeated pixels or images, and flat borders."""

import zlib
from collections import defaultdict
from collections.abc import Mapping
from itertools import combinations, product
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..cube._repeats import measure_enlargement
from ..scenes._acquisitions import OVERPASS
from ._flat_borders import FlatArea, describe_border, find_flat_areas

REPEATED_PIXELS = "Repeated pixels"
REPEATED_IMAGE = "Repeated image"
FLAT_BORDER = "Flat border"
"""The topics of the warnings, in ledger rows and in the notes of a run."""
REPEATED_PIXELS_FIX = "export or load the images on their native grid, or with cubic resampling"
_STRIDE_PX = 8
"""The spacing of the pixels by which images are compared."""
_MIN_CHANGES = 32
"""A sample needs this many changes of brightness. Blank and saturated windows are equal on any two dates."""
_MAX_FLAT_SCENES = 8
"""The most scenes of a block whose flat areas are compared with each other."""


class WindowSample(NamedTuple):
    """The enlargement of a scene's window, the checksum of some of its pixels (None if blank), and its flat areas."""

    enlargement: float
    checksum: int | None
    flat_areas: list[FlatArea]


def sample_window(image: NDArray[np.float32]) -> WindowSample:
    """Examine the window of one scene."""
    sparse = image[..., ::_STRIDE_PX, ::_STRIDE_PX]
    values = sparse[np.isfinite(sparse)]
    has_pattern = np.count_nonzero(values[1:] != values[:-1]) >= max(_MIN_CHANGES, values.size / 4)
    checksum = zlib.crc32(values.data) if has_pattern else None
    return WindowSample(measure_enlargement(image), checksum, find_flat_areas(image))


def describe_faults(samples: Mapping[int, WindowSample], times: NDArray[np.datetime64] | None) -> dict[str, str]:
    """Return the warnings for the scenes of one block, by topic. Scenes are named by their `times`, or by position."""

    def name(scene: int) -> str:
        return f"position {scene}" if times is None else str(times[scene].astype("datetime64[D]"))

    def are_two_dates(first: int, second: int) -> bool:
        # Overlapping tiles of one overpass rightly have the same pixels.
        return first != second and (times is None or abs(times[second] - times[first]) > np.timedelta64(OVERPASS))

    warnings = {}
    enlarged = [scene for scene in sorted(samples) if samples[scene].enlargement > 1]
    if enlarged:
        warnings[REPEATED_PIXELS] = (
            f"Images repeat their pixels: that of {name(enlarged[0])} was enlarged "
            f"{samples[enlarged[0]].enlargement:.1f} times by nearest neighbour. Slow ice can lose half its speed, "
            f"and the errors do not allow for it. Fix: {REPEATED_PIXELS_FIX}."
        )
    copies = defaultdict(list)
    for scene in sorted(samples):
        if samples[scene].checksum is not None:
            copies[samples[scene].checksum].append(scene)
    for scenes in copies.values():
        first, last = scenes[0], scenes[-1]
        if are_two_dates(first, last):
            warnings[REPEATED_IMAGE] = (
                f"The images of {name(first)} and {name(last)} have the same pixels. One of them has a wrong date, so "
                "its pairs have wrong speeds. Fix: leave it out."
            )
    with_flat_areas = [scene for scene in sorted(samples) if samples[scene].flat_areas]
    for first, second in combinations(with_flat_areas[:_MAX_FLAT_SCENES], 2):
        for area, other in product(samples[first].flat_areas, samples[second].flat_areas):
            if are_two_dates(first, second) and area.shares_edge(other):
                warnings.setdefault(FLAT_BORDER, describe_border(area.value))
    return warnings
