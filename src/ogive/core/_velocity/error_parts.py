"""The parts of a velocity's error: one table, and the functions that read, add and average its rows.

Datasets store total errors, and beside them the parts that do not average out like noise. Consumers do not name these
parts. They treat each by what shares it, so a new part takes a row in `PARTS` and a producer that calls `add_part`.
Fits weight their vectors by what `subtract_parts` leaves. The table in docs/stores.md is made from the rows.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import grid
from .._attrs import make_variable

BY_IMAGE = 0.8
"""Share of the variance of registration that belongs to the two images. Real pairs close to 0.4 of their errors."""
_MAX_ROUNDED_RATIO = 1.01
"""Rounding may make the variances of the parts this many times their total."""
_MIN_NOISE_FRACTION = 0.01
"""Fraction of a vector's variance that a fit always takes for noise, in case a user has replaced the total error."""
_JULIAN_YEAR_DAYS = 365.25
_COMPONENTS = ("vx", "vy")
PAIR = ("mid_date",)
MAP = ("y", "x")


class Sharing(Enum):
    """The cells, and the pairs or windows, that have the same error."""

    ALL_PAIRS = "All", "All"
    IMAGE = "All", "Those with a common image"
    NEIGHBOURS = "Neighbours", "All"
    SEASON = "All", "Those of the same season"
    NONE = "Neighbours", "None"
    OUTLINE = "Those of an outline", "As the matching"
    LEVEL = "As in the mean map", "All; it cancels in a change"
    GAP = "All", "All, with its sign"


@dataclass(frozen=True, eq=False)
class ErrorPart:
    """A row of the table.

    Parameters
    ----------
    name, cause : str
        The words of the manual.
    sharing : Sharing
    dims : mapping
        The dimensions of the part in each kind of dataset that has it: "pairs", "series" or "map".
    variable, long_name : str
        The stored 1 sigma; "{}" stands for vx and vy. Empty if the part has no variable of its own.
    in_totals : bool
        Whether the stored total errors include the part.
    inside : ErrorPart, optional
        Another part whose variable includes this one. `REGISTRATION` holds all that the cells of a pair share, and
        `SMOOTHING` all that the pairs of a cell share: these two are what the inversions and regions carry.
    no_effect : mapping
        The reason why the part leaves the error of a consumer as it is, by the name of that consumer.
    units : str
    """

    name: str
    cause: str
    sharing: Sharing
    dims: Mapping[str, tuple[str, ...]]
    variable: str = ""
    long_name: str = ""
    in_totals: bool = True
    inside: "ErrorPart | None" = None
    no_effect: Mapping[str, str] = field(default_factory=dict)
    units: str = "meter/year"

    @cached_property
    def variables(self) -> tuple[str, ...]:
        """The names of the stored variables: one for each component, one for both, or none."""
        return tuple(dict.fromkeys(self.variable.format(name) for name in _COMPONENTS if self.variable))

    @property
    def is_uniform(self) -> bool:
        """True if the part is one number for each pair."""
        return self.dims.get("pairs") == PAIR

    def describe(self, component: str, dims: Container[Any] = ()) -> dict[str, str]:
        """Return the attributes of the variable of a component, which has these dimensions."""
        mapping = {"grid_mapping": "mapping"} if "x" in dims else {}
        return {"units": self.units, "long_name": self.long_name.format(component), **mapping}


_CANCELS_IN_GRADIENT = {"strain": "in a pair it is the same in all cells, and cancels in a gradient"}
_MAPS = {"pairs": (*PAIR, *MAP), "series": ("time", *MAP), "map": MAP}

MATCHING = ErrorPart("Matching", "Noise, changed light, melt", Sharing.NONE, _MAPS)
REGISTRATION = ErrorPart(
    "Registration",
    "The two images are shifted against each other",
    Sharing.IMAGE,
    {"pairs": PAIR},
    "{}_registration_error",
    "part of the error of {} that all cells of the pair share, 1 sigma",
    no_effect=_CANCELS_IN_GRADIENT,
)
SMOOTHING = ErrorPart(
    "Smoothing",
    "The speed varies within a chip",
    Sharing.NEIGHBOURS,
    _MAPS,
    "{}_smoothing_error",
    "part of the error of {} that the chip's smoothing of curved flow causes, alike in all pairs",
    no_effect={"validation": "it cancels where pairs are compared with each other"},
)
GEOMETRY = ErrorPart(
    "Geometry",
    "The provider [changed its elevation model](corrections.md#changes-of-the-elevation-model) between the images",
    Sharing.ALL_PAIRS,
    {"pairs": PAIR, "series": _MAPS["series"]},
    "v_geometry_error",
    "part of the errors of vx and vy from a change of the images' elevation model; it does not average out",
    inside=REGISTRATION,
    no_effect=_CANCELS_IN_GRADIENT,
)
OFFSETS = ErrorPart(
    "Offsets",
    "The [offsets of images](mean-map.md#method) that a mean map has removed may drift steadily, which looks like flow",
    Sharing.ALL_PAIRS,
    {"pairs": PAIR},
    "v_offset_error",
    "part of the errors of vx and vy from a steady drift of the images' offsets; it does not average out",
    inside=REGISTRATION,
    no_effect=_CANCELS_IN_GRADIENT,
)
PARALLAX = ErrorPart(
    "Parallax",
    "The images are or may be from [two orbits](corrections.md#pairs-across-orbits), and no correction is possible",
    Sharing.IMAGE,
    {"pairs": PAIR},
    "v_parallax_error",
    "part of the errors of vx and vy from the parallax between two orbits",
    inside=REGISTRATION,
    no_effect=_CANCELS_IN_GRADIENT,
)
SUNLIGHT = ErrorPart(
    "Sunlight",
    "`correct.sunlight` leaves some of the drift of shading",
    Sharing.SEASON,
    {"pairs": PAIR},
    "v_sun_drift_error",
    "seasonal drift that the error of the sun's shift leaves on ice, rms of a component over a year",
    in_totals=False,
    no_effect={
        **_CANCELS_IN_GRADIENT,
        "validation": "the checks test the errors of single vectors, which omit it",
        "motion": "the test for motion has its own allowance for changes of light",
    },
)
DRIFT = ErrorPart(
    "Drift",
    "Shading [drifts with the seasons](inversion.md#seasonal-drift)",
    Sharing.SEASON,
    {"series": MAP},
    "v_drift_error",
    "seasonal drift in the errors of short windows, 1 sigma of a component",
)
COMMON = ErrorPart(
    "Common",
    "Offsets of images, shading, seasons and standing relief in a [mean map](mean-map.md#errors)",
    Sharing.IMAGE,
    {"map": MAP, "series": _MAPS["series"]},
    "{}_common_error",
    "part of {}_error that cells share: offsets of images, shading, seasons, standing relief",
)
STUCK = ErrorPart(
    "Stuck",
    "Long pairs of slow ice may have [matched standing relief](mean-map.md#errors) unnoticed",
    Sharing.IMAGE,
    {"map": MAP},
    "{}_stuck_error",
    "part of {}_error from long pairs that may be stuck, and yet count as good; series take it over",
    inside=COMMON,
)
PACE = ErrorPart(
    "Relative speed",
    "The [change of speed that a glacier's cells share](mean-map.md#the-relative-speed) is uncertain",
    Sharing.OUTLINE,
    {"series": _MAPS["series"]},
    "v_pace_error",
    "part of the errors of vx and vy that the cells of an outline share, because their pace is uncertain",
)
ROCK = ErrorPart(
    "Rock",
    "The mean map shows [false motion on stable ground](errors.md#the-check-on-rock)",
    Sharing.ALL_PAIRS,
    {"series": MAP},
    "{}_rock_error",
    "part of {}_error from the false motion that the mean map shows on stable ground; it does not average out",
)
LEVEL = ErrorPart(
    "Level",
    "A series [takes its level from the mean map](inversion.md#the-level)",
    Sharing.LEVEL,
    {"series": MAP},
    "{}_level_error",
    "part of {}_error that all windows share: the error of the level, mostly that of the mean map",
)
COMMON_LEVEL = ErrorPart(
    "Common level",
    "The common part of the mean map's error",
    Sharing.LEVEL,
    {"series": MAP},
    "{}_common_level_error",
    "part of {}_level_error that cells share",
    inside=LEVEL,
)
TIMING = ErrorPart(
    "Timing",
    "The speed has [changed within a long gap](inversion.md#changes-between-images), or in step with the offsets",
    Sharing.GAP,
    {"series": _MAPS["series"]},
    "v_timing_error",
    "part of the errors of vx and vy from changes of unknown timing; signed, so its mean is the error of a mean",
)
PARTS = [
    MATCHING,
    REGISTRATION,
    SMOOTHING,
    GEOMETRY,
    OFFSETS,
    PARALLAX,
    SUNLIGHT,
    DRIFT,
    COMMON,
    STUCK,
    PACE,
    ROCK,
    LEVEL,
    COMMON_LEVEL,
    TIMING,
]
"""All rows."""


class Variances(NamedTuple):
    """The variances of one component, summed by `Sharing` [(meter/year)^2]; 0 where there is no such part."""

    all_pairs: Any
    image: Any
    neighbours: Any
    season: Any
    """The variance of the drift itself, of which a pair or window has `drift_fraction` squared."""
    noise: Any
    """The rest of the total."""
    outline: Any
    """This is a part of `noise`, because it averages over time as that does."""
    level: Any
    gap: Any


def find_parts(names: Container[Any], kind: str) -> list[ErrorPart]:
    """List the parts whose variables are among these names, in a dataset of this kind.

    A part that all pairs share also outlasts a user's mean over time, so it counts in any kind.
    """
    lasting = (Sharing.ALL_PAIRS, Sharing.NEIGHBOURS)
    stated = [part for part in PARTS if part.variables and all(name in names for name in part.variables)]
    return [part for part in stated if kind in part.dims or part.sharing in lasting]


def read_parts(layers: Any, parts: Iterable[ErrorPart], component: str, total: Any = None, days: Any = 0) -> Variances:
    """Take the error of a component apart. The parts add in quadrature, and NaN in a part counts as 0.

    Parameters
    ----------
    layers : mapping of str to array
        The variables of the parts, which broadcast against each other and against `total`.
    parts : iterable of ErrorPart
        The parts to take out, from `find_parts`. The others stay in the noise, or in the part that they are inside.
    component : {"vx", "vy"}
    total : array, optional
        The stored total error. Without it, the noise is 0.
    days : array
        The length of the pairs or windows.

    Examples
    --------
    >>> layers = {"vx_registration_error": 5.0, "v_geometry_error": 4.0}
    >>> [float(variance) for variance in read_parts(layers, [REGISTRATION, GEOMETRY], "vx", 13.0)]
    [16.0, 9.0, 0.0, 0.0, 144.0, 0.0, 0.0, 0.0]
    """
    sigmas = {part: np.asarray(layers[part.variable.format(component)]) for part in parts}
    variances = {part: np.where(np.isfinite(sigma), sigma, 0) ** 2 for part, sigma in sigmas.items()}
    for part, variance in variances.items():
        if part.inside in variances:
            variances[part.inside] = np.maximum(variances[part.inside] - variance, 0)
    sums: dict[Sharing, Any] = dict.fromkeys(Sharing, 0.0)
    rest: Any = 0.0 if total is None else total**2
    for part in sorted(variances, key=lambda part: list(Sharing).index(part.sharing)):
        variance = variances[part]
        if part.in_totals and total is not None and part.sharing is not Sharing.OUTLINE:
            # An assumed registration error may exceed the error that a vector states.
            variance = np.minimum(variance, rest) if part.sharing is Sharing.IMAGE else variance
            fraction = drift_fraction(days) ** 2 if part.sharing is Sharing.SEASON else 1
            rest = np.maximum(rest - fraction * variance, 0)
        sums[part.sharing] = sums[part.sharing] + variance
    return Variances(*(sums | {Sharing.NONE: rest}).values())


def limit_parts(layers: dict[str, Any], kind: str, days: Any) -> dict[str, Any]:
    """Return the layers with the parts of the errors scaled down where together they exceed the totals.

    That happens after a user has scaled the velocities and their errors, or has joined the series of several runs.
    """
    parts = [part for part in find_parts(layers, kind) if part.in_totals and not part.is_uniform]
    if not parts or "vx_error" not in layers:
        return layers
    of_parts: Any = 0.0
    for component in ("vx", "vy"):
        own = read_parts(layers, parts, component)
        of_parts = of_parts + sum(own._replace(outline=0.0, season=drift_fraction(days) ** 2 * own.season))
    total = layers["vx_error"] ** 2 + layers["vy_error"] ** 2
    is_exceeded = of_parts > _MAX_ROUNDED_RATIO * total
    if not is_exceeded.any():
        return layers
    factor = np.sqrt(np.divide(total, of_parts, out=np.ones(is_exceeded.shape), where=is_exceeded))
    return layers | {name: factor * layers[name] for part in parts for name in part.variables}


def subtract_parts(total: Any, *errors: Any, min_fraction: float = _MIN_NOISE_FRACTION) -> Any:
    """Return the variance of a total error without some of its parts, all 1 sigma; lazy if the inputs are.

    NaN in a part counts as 0. At least `min_fraction` of the total's variance is left, so that weights stay finite.

    Examples
    --------
    >>> subtract_parts(np.array([5.0, 5.0, 5.0]), np.array([4.0, np.nan, 9.0])).tolist()
    [9.0, 25.0, 0.25]
    """
    rest = variance = total**2
    for error in errors:
        rest = rest - np.fmax(error**2, 0)
    return np.maximum(rest, min_fraction * variance if min_fraction else 0)


def list_outer_parts(names: Container[Any]) -> list[ErrorPart]:
    """List the stated parts of pairs that add up to the total with the noise: those that are inside no other."""
    return [part for part in find_parts(names, "pairs") if part.in_totals and part.inside is None]


def add_part(pairs: xr.Dataset, part: ErrorPart, errors: xr.Variable | Sequence[xr.Variable]) -> xr.Dataset:
    """Store a part in a velocity of pairs, and widen the errors that include it; lazy if the inputs are.

    `errors` is its 1 sigma, for both components or for vx and vy. NaN adds nothing. The parts of series and maps
    come from their estimators, which compute the totals as well.

    Examples
    --------
    >>> pairs = xr.Dataset({"vx_error": ("mid_date", [3.0]), "vy_error": ("mid_date", [3.0])})
    >>> widened = add_part(pairs, GEOMETRY, xr.Variable("mid_date", [4.0]))
    >>> {name: error.item() for name, error in widened.items()}
    {'vx_error': 5.0, 'vy_error': 5.0, 'v_geometry_error': 4.0}
    """
    old = pairs.variables
    new = dict[str, xr.Variable]()
    for name, error in zip(_COMPONENTS, [errors] * 2 if isinstance(errors, xr.Variable) else errors, strict=True):
        own = part.variable.format(name)
        if own:
            new[own] = make_variable(error, part.describe(name, error.dims))
        if not part.in_totals:
            continue
        # The error of a whole pair leaves out the parts of single vectors, if these have errors of their own.
        totals = [f"{name}_error_px"] if f"{name}_error_px" in old else []
        totals += [f"{name}_error"] if part.is_uniform or not totals else []
        totals += [f"{name}_error_floor"] if part.is_uniform else []
        totals += [part.inside.variable.format(name)] if part.inside else []
        added = stated = error.fillna(0)  # type: ignore[no-untyped-call]
        if part.sharing is Sharing.SEASON:
            added = stated * xr.Variable(PAIR, drift_fraction(grid.pair_days(pairs).values))
        for key, sigma in (dict.fromkeys(totals, added) | {own: stated}).items():
            if key in old:
                new[key] = make_variable(np.hypot(old[key], sigma).astype(old[key].dtype), old[key].attrs)
    return pairs.assign(new)


def variance_of_mean(sharing: Sharing, errors: NDArray[Any], *, incidence: Any = None, waves: Any = None) -> Any:
    """Return the variance (..., n) that a shared part leaves in a weighted mean of W pairs or windows.

    Parameters
    ----------
    sharing : Sharing
        Not `NONE`: the mean of noise depends on the model of the dataset.
    errors : (..., W, n) float
        The 1 sigma of each, times its weight. Weights of both signs give the variance of a change.
    incidence : (images, W) float
        For `IMAGE`: -sqrt(1/2) at the first image of each, and sqrt(1/2) at the second.
    waves : (W, 1) complex
        For `SEASON`: from `average_wave`.

    Examples
    --------
    >>> halves, year = np.full((2, 1), 0.5), np.array([[0.0, 182.625], [182.625, 365.25]])
    >>> variance_of_mean(Sharing.ALL_PAIRS, halves).tolist()
    [1.0]
    >>> variance_of_mean(Sharing.SEASON, halves, waves=average_wave(year)[:, None]).round(9).tolist()
    [0.0]
    """
    if sharing is Sharing.IMAGE:
        # The errors of images cancel along a chain of pairs, and add up in a fan.
        return BY_IMAGE * ((incidence @ errors) ** 2).sum(axis=-2) + (1 - BY_IMAGE) * (errors**2).sum(axis=-2)
    return np.abs((errors * waves if sharing is Sharing.SEASON else errors).sum(axis=-2)) ** 2


def drift_fraction(days: Any) -> Any:
    """Return the fraction of an annual drift that is left in a mean over `days`.

    Examples
    --------
    >>> drift_fraction(np.array([0.0, 182.625, 365.25])).round(3).tolist()
    [1.0, 0.637, 0.0]
    """
    return np.abs(np.sinc(days / _JULIAN_YEAR_DAYS))


def average_wave(spans: NDArray[np.float64]) -> NDArray[np.complex128]:
    """Return the mean of a yearly wave over each span (W, 2) [day]."""
    waves: NDArray[np.complex128] = np.exp(2j * np.pi / _JULIAN_YEAR_DAYS * spans.mean(axis=1))
    # A mean over a span keeps the phase of its middle and damps the wave: to 0 for whole years.
    return waves * np.sinc((spans[:, 1] - spans[:, 0]) / _JULIAN_YEAR_DAYS)
