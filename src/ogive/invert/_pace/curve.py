"""A pace with its error, and the attribute in which a mean map stores it. Times are days since 1970."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._velocity.corrections import PACES
from .._calendar import JUNE_SOLSTICE_DAY, MONTH_DAYS, OMEGA

Float = NDArray[np.float64]

STEP_DAYS = 10.0
"""The time step of a pace [day]. Steps begin at multiples of it, as the knots of a series do."""
SHADING_WAVE = np.array([np.sin(OMEGA * JUNE_SOLSTICE_DAY), -np.cos(OMEGA * JUNE_SOLSTICE_DAY)])
"""The cosine and sine coefficients of the velocity of a yearly wave whose position is in phase with the sun."""
_LEAK_FRACTION = 0.4
"""1 sigma of the speed in the gap around New Year, as a fraction of another year's change spread evenly over that gap.
A change that is gradual then lies at about one sigma, and one that fills the whole gap at 2.5."""


class OtherYear(NamedTuple):
    """A step of a pace in the time before or after its own years, which only pairs of borrowed scenes span."""

    start: float
    end: float
    gap_start: float
    """The last image before the New Year at which the step lies."""
    gap_end: float
    """The first image after that New Year."""
    change: float = 0.0
    """What the step adds to the pace."""
    error: float = 0.0
    """1 sigma of the speed in that time, as a fraction of that in the own year."""
    missed: float = 0.0
    """The relative error that this gives to the own year, where the offsets of the images come from the ice."""

    def measure_share(self, start: Float, end: Float) -> Float:
        """Return the share of each time interval that lies in the other year."""
        return _measure_overlap(start, end, self.start, self.end)

    def measure_leak(self, start: Float, end: Float) -> Float:
        """Return the signed error of the pace in intervals of the own year: the step may not lie at New Year."""
        in_gap = self.change * _measure_overlap(self.gap_start, self.gap_end, self.start, self.end)
        return np.asarray(_LEAK_FRACTION * in_gap * _measure_overlap(start, end, self.gap_start, self.gap_end))


def _measure_overlap(start: Any, end: Any, first: float, last: float) -> Float:
    """Return the share of each time interval that lies between `first` and `last`."""
    return np.asarray((np.clip(end, first, last) - np.clip(start, first, last)) / np.maximum(end - start, 1e-9))


@dataclass(frozen=True)
class Pace:
    """The speed of a glacier through time, as a multiple of its mean in the period of the map.

    Parameters
    ----------
    start, end : float
        The first and the last image of the map.
    values : sequence of float
        The estimate in each step between `edges`.
    errors : sequence of float
        1 sigma of the mean of the month around each step.
    decay : float
        The error of a longer mean falls with this power of its length.
    shading : float
        Amplitude of the apparent annual displacement that shading may cause, divided by the speed of the ice [day].
    level_error : float
        1 sigma of the mean of the whole period.
    trust : float
        The share of the estimate that is used: 0 unless short pairs clearly show a change. The rest counts as error.
    wave : sequence of float
        Cosine and sine of the yearly wave, and 1 sigma of each.
    kappa : float
        The typical relative change of speed in a month.
    covers_year : bool
        Whether its pairs cover nearly all months of the year.
    cells : int
    speed : float
        The number of cells in the outline, and their mean speed [meter/year].
    offset_speed : float
        The speed of ice that would change as much with this pace as the removed offsets of the images do [meter/year].
    has_gaps : bool
        Whether its good pairs leave out months of the period.
    other_years : sequence of OtherYear
        The steps beside the own years, if scenes are borrowed. They are not in `values`, and need no `trust`.

    Examples
    --------
    >>> pace = Pace(0.0, 20.0, [1.5, 0.5], [0.1, 0.1], 0.5, 0.0, 0.0, 1.0, [0, 0, 0], 0.1, False, 100, 50.0)
    >>> pace.measure_change(np.array([0.0, 5.0]), np.array([10.0, 15.0])).tolist()
    [0.5, 0.0]
    """

    start: float
    end: float
    values: Sequence[float]
    errors: Sequence[float]
    decay: float
    shading: float
    level_error: float
    trust: float
    wave: Sequence[float]
    kappa: float
    covers_year: bool
    cells: int = 0
    speed: float = 0.0
    offset_speed: float = 0.0
    has_gaps: bool = False
    other_years: Sequence[OtherYear] = ()

    @property
    def has_change(self) -> bool:
        """False if `measure_change` is 0 at all times."""
        return bool(self.trust) or any(year.change for year in self.other_years)

    @property
    def own_period(self) -> tuple[float, float]:
        """`start` and `end` without the other years."""
        start = next((year.end for year in self.other_years if year.start == self.start), self.start)
        end = next((year.start for year in self.other_years if year.end == self.end), self.end)
        return start, end

    @property
    def edges(self) -> Float:
        """The times at which the steps of `values` begin and end."""
        return list_edges(self.start, self.end)

    def measure_excess(self, start: Float, end: Float) -> Float:
        """Return the relative change of speed, pace - 1, averaged over each time interval."""
        return self._average(np.subtract(self.values, 1), start, end)

    def measure_change(self, start: Float, end: Float) -> Float:
        """Return the share of `measure_excess` that is trusted, plus the steps of other years."""
        change = self.trust * self.measure_excess(start, end)
        for year in self.other_years:
            change = change + year.change * year.measure_share(start, end)
        return change

    def measure_error(self, start: Float, end: Float) -> Float:
        """Return the 1-sigma error of `measure_change`: noise, the untrusted share of the change, and shading."""
        noise = self._average(self.errors, start, end) * self.scale_error(end - start)
        unused = (1 - self.trust) * self.measure_excess(start, end)
        return np.asarray(np.sqrt(noise**2 + unused**2 + self.measure_shading(start, end) ** 2))

    def measure_shading(self, start: Float, end: Float) -> Float:
        """Return the signed part of `measure_error` from the yearly wave that may be shading."""
        return self.shading * follow_sun(start, end)

    def measure_wave_covariance(self) -> Float:
        """Return the covariance (2, 2) of the yearly wave, from noise and from what may be shading."""
        *_, error = self.wave
        shading = self.shading * OMEGA * SHADING_WAVE
        return np.asarray(error**2 * np.eye(2) + np.outer(shading, shading))

    def scale_error(self, days: Any) -> Any:
        """Return the ratio of the noise of a mean over `days` to that of a monthly mean."""
        return np.maximum(days / MONTH_DAYS, 1) ** -self.decay

    def compare_errors(self, days: float, window_days: float) -> float:
        """Return the typical error of a mean over `days`, divided by that of a window.

        Noise falls with the length of a mean. Shading lasts for a season, and cancels in a year.
        """
        days = max(days, window_days)
        starts = self.edges[:-1]
        total = np.mean(self.measure_error(starts, starts + window_days) ** 2)
        of_window, of_mean = (np.mean(self.measure_shading(starts, starts + n) ** 2) for n in (window_days, days))
        rest = (total - of_window) * (self.scale_error(days) / self.scale_error(window_days)) ** 2
        return float(np.sqrt(min((rest + of_mean) / max(total, 1e-30), 1)))

    def _average(self, values: Any, start: Float, end: Float) -> Float:
        """Average a step function over time intervals. Outside the period, its first and last values are extended."""
        edges = self.edges
        sums = np.append(0.0, np.cumsum(values * np.diff(edges)))

        def integrate(time: Float) -> Float:
            beyond = np.minimum(time - self.start, 0) * values[0] + np.maximum(time - self.end, 0) * values[-1]
            return np.asarray(np.interp(time, edges, sums) + beyond)

        return np.asarray((integrate(end) - integrate(start)) / np.maximum(end - start, 1e-9))


def list_edges(start: float, end: float) -> Float:
    """Return the edges of the steps of a period; none is shorter than a day."""
    inner = STEP_DAYS * np.arange(np.ceil((start + 1) / STEP_DAYS), np.floor((end - 1) / STEP_DAYS) + 1)
    return np.concatenate([[start], inner, [end]])


def follow_sun(start: Float, end: Float) -> Float:
    """Return the mean velocity [1/day] in each time interval of a unit annual oscillation in phase with the sun."""
    height = np.cos(OMEGA * (end - JUNE_SOLSTICE_DAY)) - np.cos(OMEGA * (start - JUNE_SOLSTICE_DAY))
    return np.asarray(height / np.maximum(end - start, 1e-9))


def tabulate_changes(paces: Sequence[Pace], start: Float, end: Float) -> NDArray[np.float32]:
    """Return each glacier's relative change of speed in each interval. Row 0 is for the cells without a pace."""
    return np.array([np.zeros(len(start)), *(pace.measure_change(start, end) for pace in paces)], np.float32)


def describe_paces(paces: Sequence[Pace]) -> dict[str, str]:
    """Encode the paces as the JSON attribute `PACES`, in the order of their outline numbers; empty without any."""
    # Only a run that borrows scenes has `other_years`.
    described = [
        {name: value for name, value in asdict(pace).items() if name != "other_years" or value} for pace in paces
    ]
    return {PACES: json.dumps(described, separators=(",", ":"))} if paces else {}


def read_paces(attributes: Mapping[Any, Any]) -> tuple[Pace, ...]:
    """Return the paces in the attributes of a map, if it has any."""
    paces = []
    for fields in json.loads(attributes.get(PACES, "[]")):
        other_years = tuple(OtherYear(*year) for year in fields.pop("other_years", ()))
        paces.append(Pace(**fields, other_years=other_years))
    return tuple(paces)
