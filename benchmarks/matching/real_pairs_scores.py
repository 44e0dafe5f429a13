"""The figures of `real_pairs.py`. Shares are per cent of the cells of an area, on the tracker's own grid."""

from collections.abc import Callable
from functools import cached_property
from pathlib import Path

import numpy as np
from numpy.typing import NDArray
from scipy.interpolate import RegularGridInterpolator

from benchmarks.matching.real_pairs_methods import Map
from benchmarks.matching.real_pairs_reference import NONE, Shifts, measure_reference, median
from benchmarks.matching.real_pairs_scenes import BERLIN, CELL, CLEAR, CLOUDY, ICE_STREAM, LONG, OVERCAST, YAHTSE, Pair

Tracker = Callable[[Pair], Map]
Figures = dict[str, float]
PIXELS, SHARE = 1.5, 0.15
"""A vector is right within so many pixels plus this share of the reference, which is smoothed, and at Perito Moreno of
another month."""


class Scorer:
    """Scores trackers against one reference.

    Parameters
    ----------
    folder : Path
        Of `write_sites`.
    areas : dict
        From `write_sites`.
    """

    def __init__(self, folder: Path, areas: dict[str, NDArray[np.bool_]]) -> None:
        self.folder, self.areas = folder, areas

    def score(self, track: Tracker) -> Figures:
        """All figures."""
        figures = self.ice_stream(track) | self.yahtse(track) | self.yahtse_trunk(track) | self.berlin(track)
        for name, pairs in (("clear", CLEAR), ("long", LONG), ("cloudy", CLOUDY), ("overcast", [OVERCAST])):
            figures |= self.perito_moreno(track, name, pairs)
        return figures | self.closure(track)

    def ice_stream(self, track: Tracker) -> Figures:
        """Fast ice beside a strong shear margin; the mean of two pairs."""
        shares = []
        for pair, reference in zip(ICE_STREAM, self._ice_stream, strict=True):
            shifts, stride, *_ = track(pair)
            shares.append(_right_and_wrong(shifts, reference[::stride, ::stride]))
        return _named("Ice Stream D", shares)

    def yahtse(self, track: Tracker) -> Figures:
        """Ice that moves up to 24 px, water on which every vector is wrong, and rock that stands still."""
        shifts, stride, *_ = track(YAHTSE)
        within = {name: shifts[self.areas[name][::stride, ::stride]] for name in ("tongue", "fjord", "rock")}
        figures = {f"Yahtse, {name}: valid [%]": 100 * np.isfinite(part).mean() for name, part in within.items()}
        residuals = within["rock"] - median(within["rock"])
        deviation = median(np.abs(residuals.real) + 1j * np.abs(residuals.imag))
        return figures | {"Yahtse, rock: scatter [px]": float(1.4826 * (deviation.real + deviation.imag) / 2)}

    def yahtse_trunk(self, track: Tracker) -> Figures:
        """The whole glacier."""
        shifts, stride, *_ = track(YAHTSE)
        trunk = self.areas["trunk"][::stride, ::stride]
        return _named("Yahtse, trunk", [_right_and_wrong(shifts[trunk], self._trunk[::stride, ::stride][trunk])])

    def berlin(self, track: Tracker) -> Figures:
        """A city under scattered cloud, where all vectors must be the same."""
        shifts = track(BERLIN).shifts
        distance = np.abs(shifts - median(shifts))
        return _named("Berlin", [(100 * np.mean(distance <= 1), 100 * np.mean(distance > 1))])

    def perito_moreno(self, track: Tracker, name: str, pairs: list[Pair]) -> Figures:
        """Steady flow; the mean of some pairs."""
        shares = []
        for pair in pairs:
            shifts, stride, *_ = track(pair)
            expected = self._steady_flow[::stride, ::stride] * pair.days
            ice = self.areas["ice"][::stride, ::stride] & np.isfinite(expected)
            shifts, expected = shifts[ice], expected[ice]
            # The images lie a pixel or two apart. Only one tracker corrects that, so it is taken out for all.
            near = np.abs(shifts - expected) < 3
            offset = median((shifts - expected)[near]) if near.mean() > 0.2 else 0
            shares.append(_right_and_wrong(shifts - offset, expected))
        return _named(f"Perito Moreno, {name}", shares)

    def closure(self, track: Tracker) -> Figures:
        """Median of |AB + BC - AC| on the ice of three clear images; BC is taken where AB has carried the ice."""
        ab, ac, bc = (track(pair) for pair in CLEAR)
        spacing = CELL * ab.stride
        axes = [np.arange(n) * spacing for n in ab.shifts.shape]
        ice = self.areas["ice"][:: ab.stride, :: ab.stride] & np.isfinite(ab.shifts)
        arrival = np.argwhere(ice) * spacing + np.column_stack([ab.shifts[ice].imag, ab.shifts[ice].real])
        onward = RegularGridInterpolator(axes, bc.shifts, bounds_error=False, fill_value=NONE)(arrival)
        residuals = np.abs(ab.shifts[ice] + onward - ac.shifts[ice])
        return {"Perito Moreno, clear: closure [px]": float(np.nanmedian(residuals))}

    def reference(self, pair: Pair) -> Shifts:
        """What a pair of a glacier is scored against."""
        if pair in ICE_STREAM:
            return self._ice_stream[ICE_STREAM.index(pair)]
        return self._trunk if pair == YAHTSE else self._steady_flow * pair.days

    @cached_property
    def _ice_stream(self) -> list[Shifts]:
        every = np.ones((512 // CELL,) * 2, bool)
        return [measure_reference(pair, self.folder, every, radius=24) for pair in ICE_STREAM]

    @cached_property
    def _trunk(self) -> Shifts:
        return measure_reference(YAHTSE, self.folder, self.areas["trunk"], radius=32)

    @cached_property
    def _steady_flow(self) -> Shifts:
        """Of Perito Moreno [px/day], from its longest clear pair."""
        pair, sides = CLEAR[1], self.areas["valley sides"]
        shifts = measure_reference(pair, self.folder, self.areas["ice"] | sides, radius=16)
        return (shifts - median(shifts[sides])) / pair.days


def _right_and_wrong(shifts: Shifts, reference: Shifts) -> tuple[float, float]:
    """Shares of the cells [%]; a vector without a reference is neither."""
    excess = np.abs(shifts - reference) - (PIXELS + SHARE * np.abs(reference))
    return 100 * float(np.mean(excess <= 0)), 100 * float(np.mean(excess > 0))


def _named(area: str, shares: list[tuple[float, float]]) -> Figures:
    right, wrong = np.mean(shares, axis=0).tolist()
    return {f"{area}: right [%]": right, f"{area}: wrong [%]": wrong}
