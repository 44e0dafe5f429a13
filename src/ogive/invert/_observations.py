"""The inputs and outputs of every estimator: the pairs of a block as plain arrays, screening rules, and variables."""

import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cache
from typing import Any, Literal, NamedTuple, Protocol, cast

import numpy as np
from numpy.typing import NDArray

from .._advice import advise
from ..core._inputs.arguments import read_fields
from ..errors import ParameterError

log = logging.getLogger("ogive")
Real = NDArray[np.float32]

RADARS = ("S1A_S1B", "N1")
"""The groups of radar satellites, whose images have no shading by the sun: Sentinel-1 and NISAR."""
REFERENCE_GROUP = "S2A_S2B"
"""Satellite group with which ITS_LIVE compares the others."""

MISSING = 1
"""The pair has no velocity, or no positive error."""
LONG_BASELINE = 2
"""The baseline is longer than the surface of this pixel stays correlated."""
DIRECTION = 4
"""The vector points in another direction than those of the short pairs."""
SENSOR = 8
"""The satellite group is excluded, by name or because it is slower than Sentinel-2 here."""
TOO_FAST = 16
"""The speed exceeds that of any glacier."""
RANDOM_MATCH = 32
"""One image shows open water, or another surface on which all matches are random."""


class Arrays(NamedTuple):
    """The fields of `Observations` that compiled code reads for every pixel."""

    t1: NDArray[np.float64]
    t2: NDArray[np.float64]
    vx: Real
    vy: Real
    ex: Real
    ey: Real
    group: NDArray[np.int64]


MONTHS = "MS"
"""The default windows. Unlike steps from the first image, calendar months are the same in all series."""


class SharedChange(Protocol):
    """A change of speed that pixels share with their glacier. It is subtracted before a fit, and added back after."""

    def subtract(self, vx: Real, vy: Real, start: NDArray[np.float64], end: NDArray[np.float64]) -> tuple[Real, Real]:
        """Return the velocities (pairs, pixels) minus the shared change."""
        ...

    def scale_kappa(self) -> NDArray[np.float64]:
        """Return for each pixel the factor on its expected variability, kappa, once the shared change is subtracted."""
        ...

    def restore(self, fits: Any, spans: NDArray[np.float64]) -> None:
        """Add the shared change and its error back to `fits`, whose values are means over the time intervals
        `spans`."""
        ...


@dataclass(frozen=True)
class Observations:
    """The dates, velocities and errors of N image pairs at P pixels: the input of an estimator.

    Parameters
    ----------
    t1, t2 : (N,) float64
        Acquisition times of the first and the second image [day since 1970-01-01], t1 < t2.
    vx, vy : (N, P) float
        Mean velocity between them [meter/year of 365 d]; NaN where missing.
    ex, ey : (N, P) or (N, 1) float
        Its 1-sigma error [meter/year]; one column serves all pixels. A pair without a positive error is not used.
    image1, image2 : (N,) int64, optional
        Index of the first and the second image of each pair, from 0. Default: one for each acquisition time.
    group : (N,) int64, optional
        Satellite group of each pair, a position in `groups`. Default: all of one group.
    source : (N,) int64, optional
        Data source of each pair, a position in `sources`. Default: all from one source.
    groups, sources : tuple of str
        Names, e.g. ("L8_L9", "S2A_S2B"), ("ogive", "ITS_LIVE").
    kappa : (P,) float64, optional
        Smoothness from a guide; NaN where the estimator chooses it.
    season : (P,) complex128, optional
        Phase of the season from a guide: a complex number with that phase and magnitude 1 / variance [1/radian^2].
    pixel : float
        Side of a pixel of the images [m]. 10 where it is unknown: that of Sentinel-2, the finest of ITS_LIVE.
    drift : float
        Seasonal drift that a correction is known to leave, 1 sigma of a component [meter/year].
    common : float
        A steady error that all pairs are known to share, 1 sigma of a component [meter/year].
    shared : SharedChange, optional
        The paces that the pixels follow, from a mean map.
    jumps : (jumps, N) float32, optional
        The velocity that 1 sigma of each apparent shift between two image geometries adds to the pairs [meter/year].
        The adaptive and the robust annual estimator widen their errors by its effect.

    Examples
    --------
    >>> t, v, e = np.arange(3.0), np.ones((3, 1)), np.ones((3, 1))
    >>> pairs = Observations(t, t + 1, v, v, e, e)
    >>> pairs.image1.tolist(), pairs.image2.tolist(), pairs.images
    ([0, 1, 2], [1, 2, 3], 4)
    """

    t1: NDArray[np.float64]
    t2: NDArray[np.float64]
    vx: Real
    vy: Real
    ex: Real
    ey: Real
    image1: NDArray[np.int64] = field(default_factory=lambda: np.empty(0, np.int64))
    image2: NDArray[np.int64] = field(default_factory=lambda: np.empty(0, np.int64))
    group: NDArray[np.int64] = field(default_factory=lambda: np.empty(0, np.int64))
    source: NDArray[np.int64] = field(default_factory=lambda: np.empty(0, np.int64))
    groups: tuple[str, ...] = ("",)
    sources: tuple[str, ...] = ("",)
    kappa: NDArray[np.float64] = field(default_factory=lambda: np.empty(0))
    season: NDArray[np.complex128] = field(default_factory=lambda: np.empty(0, np.complex128))
    pixel: float = 10.0
    drift: float = 0.0
    common: float = 0.0
    shared: SharedChange | None = None
    jumps: Real = field(default_factory=lambda: np.empty((0, 0), np.float32))

    def __post_init__(self) -> None:
        # Always one type: any other would trigger a new compilation of all methods.
        for name in ("vx", "vy", "ex", "ey"):
            object.__setattr__(self, name, np.ascontiguousarray(getattr(self, name), np.float32))
        n_pairs = len(self.t1)
        if self.image1.size != n_pairs:
            _, image_index = np.unique(np.concatenate([self.t1, self.t2]), return_inverse=True)
            object.__setattr__(self, "image1", image_index[:n_pairs].astype(np.int64))
            object.__setattr__(self, "image2", image_index[n_pairs:].astype(np.int64))
        for name in ("group", "source"):
            if getattr(self, name).size != n_pairs:
                object.__setattr__(self, name, np.zeros(n_pairs, np.int64))
        for name, unknown in (("kappa", np.nan), ("season", 0j)):
            if getattr(self, name).size != self.vx.shape[1]:
                object.__setattr__(self, name, np.full(self.vx.shape[1], unknown))

    @property
    def images(self) -> int:
        """The number of distinct images."""
        return int(np.max([self.image1, self.image2])) + 1

    @property
    def arrays(self) -> Arrays:
        """The arrays that `screening.screen_pixels` reads; contiguous, as any other layout triggers a compilation."""
        fields = (self.t1, self.t2, self.vx, self.vy, self.ex, self.ey, self.group)
        return Arrays(*map(np.ascontiguousarray, fields))


DIRECTIONS = {"never": 0, "decorrelated": 1, "always": 2}
"""The values of `Screening.direction` as codes."""


@cache
def _warn_once(message: str) -> None:
    log.warning("%s", message)


class Options:
    """Base class of options, with checks whose errors name the class and the field."""

    def _must(self, name: str, is_valid: bool, rule: str, fix: str = "") -> None:
        if not is_valid:
            raise ParameterError(f"{type(self).__name__}.{name}", rule=rule, value=getattr(self, name), fix=fix)

    def _must_be_positive(self, *names: str) -> None:
        for name in names:
            self._must(name, getattr(self, name) > 0, "must be positive")

    def _warn_if_set(self, *names: str, reason: str, fix: str = "remove it") -> None:
        """Warn of each of these fields that differs from its default, although it has no effect."""
        for name in names:
            if getattr(self, name) != getattr(type(self), name):
                _warn_once(f"{type(self).__name__}.{name} has no effect {reason}. Fix: {fix}")


@dataclass(frozen=True)
class Screening(Options):
    """Rules that decide which pairs may enter an inversion at a pixel.

    Parameters
    ----------
    dt_max : "auto", "itslive", float or None
        Longest baseline. "auto": each pair is judged by what the others predict, and stays out if it is stuck near
        zero. "itslive": the dt_max of the ITS_LIVE composites, for each satellite group. A number [day] holds
        everywhere. None: any. "auto" also leaves out, at any baseline, vectors that no other pair confirms where most
        pairs of that baseline were matched and failed, as `flag` records. "auto" and a number also leave out the pairs
        of times at which all matches of a pixel are random, as on open water.
    direction : "decorrelated", "always" or "never"
        "always": pairs must flow within `angle` of the short ones. That makes slow ice faster, because it keeps only
        the noise that points forwards. The other two values test no direction.
    floor : float
        Added in quadrature to the displacement sigma of each pair [m]. 0: errors are used as stated. 5-10, about one
        pixel, if the errors of long pairs are known to be too small.
    exclude : tuple of str
        Satellite groups that do not enter, e.g. ("S1A_S1B",).
    compare_groups : bool
        Leave out groups that are significantly slower than Sentinel-2 (first step of the ITS_LIVE composites, which
        take it on narrow glaciers only).
    fastest : float, optional
        Faster pairs do not enter [meter/year]; ITS_LIVE takes 20 000. None: the fit judges them.
    angle : float
        Largest angle to the flow of the short pairs [degree]. 45: noise of fast ice stays well within.
    long : float
        Pairs of longer baselines count as screened where most of them stay out and some are stuck [day]; other pairs
        that stay out count as rejected. 180: half a year, beyond which a melt season lies between the images.
    min_pairs : int
        Number of short pairs from which they give the direction for "always". 20: the error of a median is then known
        to about a quarter.
    slowdown : float
        A pair can be stuck only if it moved less than this fraction of what the ice did. 0.7.
    contrast : float
        Standard errors by which the good pairs must show that the ice moves, before any pair counts as stuck. 3: one
        cell at rest in a hundred by chance.
    certainty : float
        The speed of short pairs, in standard errors, from which they give the direction for "always". 5: to about 10
        degrees.

    Examples
    --------
    >>> Screening(dt_max=180, direction="always").dt_max
    180
    """

    dt_max: float | Literal["auto", "itslive"] | None = "auto"
    direction: Literal["decorrelated", "always", "never"] = "decorrelated"
    floor: float = 0.0
    exclude: tuple[str, ...] = ()
    compare_groups: bool = False
    fastest: float | None = None
    angle: float = 45.0
    long: float = 180.0
    min_pairs: int = 20
    slowdown: float = 0.7
    contrast: float = 3.0
    certainty: float = 5.0

    def __post_init__(self) -> None:
        read_fields(self)
        limit = self.dt_max
        is_days = isinstance(limit, int | float) and not isinstance(limit, bool) and limit > 0
        if not (limit is None or limit in ("auto", "itslive") or is_days):
            rule = "must be 'auto', 'itslive', a positive number of days, or None"
            raise ParameterError("Screening.dt_max", rule=rule, value=repr(limit))
        if self.direction not in DIRECTIONS:
            rule = f"must be one of {', '.join(DIRECTIONS)}"
            raise ParameterError("Screening.direction", rule=rule, value=repr(self.direction))
        fix = advise('for example {exclude=("S1A_S1B",)}')
        self._must("exclude", isinstance(cast(object, self.exclude), tuple), "must be a tuple of names", fix)
        for name, low, high in (
            ("floor", 0, np.inf),
            ("angle", 0, 180),
            ("long", 16, np.inf),
            ("min_pairs", 3, np.inf),
            ("slowdown", 0, 1),
            ("contrast", 0, np.inf),
            ("certainty", 0, np.inf),
        ):
            rule = f"must be {low} to {high}" if high < np.inf else f"must be at least {low}"
            self._must(name, low <= getattr(self, name) <= high, rule)
        self._must("fastest", self.fastest is None or self.fastest > 0, "must be positive")
        if self.direction != "always":
            self._warn_if_set("angle", "min_pairs", "certainty", reason='unless direction is "always"')


class Screened(NamedTuple):
    """The result of screening N pairs at P pixels."""

    reasons: NDArray[np.uint8]
    """The reasons for leaving out each pair, (pixels, pairs), as bits of `screening.MEANINGS`; 0 = may enter."""
    valid: NDArray[np.int64]
    """The number of pairs with a velocity and an error, at each pixel."""
    entered: NDArray[np.int64]
    """The number of valid pairs that may enter the fit, at each pixel."""
    longest: NDArray[np.float64]
    """The longest baseline that may enter the fit, at each pixel [day]; inf = any."""
    floor: float
    """The error that is added in quadrature to the displacement error of every pair [m]."""


def default_screening(options: Any) -> Screening:
    """Return the screening that suits most methods."""
    return Screening()


class Variable(NamedTuple):
    """One output variable of a method."""

    dims: str
    """"t": one value for each window; "": one for each pixel."""
    dtype: type
    attrs: dict[str, Any]


class Estimator(Protocol):
    """The function that a method applies to the pairs of one block.

    No pixel may depend on another: several threads may call it at once, each with some pixels of the block.
    """

    def __call__(
        self, observations: Observations, edges: NDArray[np.float64], options: Any, screening: Screening | None
    ) -> dict[str, NDArray[np.generic]]:
        """Return the variables of the method.

        Parameters
        ----------
        observations : Observations
            N pairs at P pixels.
        edges : (windows, 2) float64
            Start and end of each window [day], on the same axis as the dates.
        options : dataclass
            The options of the method.
        screening : Screening, optional
            Rules for the pairs that may enter.

        Returns
        -------
        dict
            Arrays (windows, pixels) or (pixels,).
        """
        ...


@dataclass(frozen=True)
class Method:
    """An inversion method: its estimator, options and outputs.

    Parameters
    ----------
    estimate : Estimator
    options : callable
        Makes its options with default values.
    variables : mapping
        The output variables of the estimator.
    every : str
        Default windows, a pandas offset.
    screening : callable
        Makes its default screening from its options.
    guided : bool
        True if the estimator uses `Observations.kappa` and `season`.
    paced : callable
        Tells from its options whether the estimator uses `Observations.shared`.
    """

    estimate: Estimator
    options: Callable[[], Any]
    variables: Mapping[str, Variable]
    every: str = MONTHS
    screening: Callable[[Any], Screening] = default_screening
    guided: bool = False
    paced: Callable[[Any], bool] | None = None
