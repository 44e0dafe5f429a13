"""Reduce the pairs of a dense archive to a subset that covers all seasons and keeps the mean velocities precise.

Pairs that share images repeat much of each other's error, and a pair adds little where the ice is under snow, hardly
moves, or moves too far. A Gaussian model of some typical cells predicts the errors of a year's mean and of its
quarters. Pairs are added, the most useful first, until these errors are nearly those of all pairs. The model lets the
speed change through the year, so summer pairs alone cannot satisfy it. The model only chooses pairs; no
stated error comes from it. On fast ice the shortest pairs are all kept, since longer ones may not match at all. Runs
and regions share this rule.

An orbit is thinned if it has more than 60 pairs in a year. It keeps:

* two pairs of every image;
* on ice faster than 600 m/yr, the shortest pair of every image, and the next clearer one if that is cloudy;
* in every month, one pair of 5 to 12 days, and half of the pairs of 13 to 100 days;
* in every quarter, one pair of 1 to 4 days, and three pairs of each range beyond 100 days;
* further pairs, until the predicted errors of annual and quarterly means are at most 15 % larger than with all pairs.

Regions also measure when the ice lies under snow. They keep a quarter of the pairs of 13 to 100 days in deep winter,
and all of them in the months when the snow comes or goes.
"""

import logging
from collections.abc import Collection
from typing import NamedTuple

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ...core import ground
from ...core.grid import YEAR_DAYS, geobox_of
from ...track.ladder import ANNUAL, SEASONAL, SHORT
from ...track.pairs import pairing_table
from .choices import Choices
from .survey import Survey

log = logging.getLogger("ogive")

Float = NDArray[np.float64]
Mask = NDArray[np.bool_]

MIN_PAIRS = 60
"""Least number of pairs that an orbit keeps in a year. Robust fits need more pairs than precision alone would."""
_MONTH_FRACTION = 0.5
"""The share of the pairs of 13 to 100 days that is kept in each month and range of baselines. These pairs reveal long
pairs that are stuck at zero displacement, which the model ignores. With a share of a third, a real glacier came out a
tenth too slow."""
_DEEP_SNOW_FRACTION = 0.25
"""The share of the pairs of 13 to 100 days that is kept in a month of deep snow between two other such months."""
_MIN_PAIRS_OF_IMAGE = 2
"""Least number of pairs that each image keeps, so that a new image extends the series."""
_MIN_LONG_PAIRS = 3
"""Least number of seasonal pairs, and of annual pairs, that is kept in each quarter. Only long pairs measure a snowy
winter, and three outvote a false match."""
_CLEAR_CLASS_FRACTION = 0.2
"""Width of a class of the cloud-free share of an image. Images of one class count as equally clear."""
_MAX_ERROR_RATIO = 1.15
"""Largest predicted error of the chosen pairs, divided by that of all pairs. The aim is a true ratio of 1.2, and the
model is too optimistic about the pairs that it has chosen."""
_IMAGE_ERROR_PX = 0.1
"""Standard deviation of the error that all pairs of an image share."""
_PAIR_ERROR_PX = 0.1
"""Standard deviation of the independent error of one match."""
_LASTING_SHIFT_PX = 16.0
"""The displacement at which the chance of a successful match falls to 1/e: half a usual chip."""
_VARIATION_FRACTION = 0.25
"""Standard deviation of the speed through the year, as a share of its mean."""
_VARIATION_YEARS = 0.25
"""Correlation time of the variation of the speed through the year."""
_SLOWEST_PX = 1.0
"""Yearly displacement of the slowest cell in the model: the least that can be measured."""
_DEFAULT_FASTEST_PX = 50.0
"""Yearly displacement of the fastest cell in the model, if the survey has found no speed."""
_N_SPEEDS = 4
"""Number of ice speeds that the model simulates, evenly spaced on a logarithmic scale."""
_SNOW_LEVELS = (1 / 6, 1 / 2, 5 / 6)
"""Snow thresholds for the lowest, middle and highest third of the ice. Each third is under snow in the months in which
the snow-free share of all ice (`Survey.estimate_bare_ice`) is below its threshold."""
_SNOW_CHANCE = 0.1
"""The chance of a match for an image under snow."""
_MIN_CHANCE = 1e-4
"""The least chance of a match for any pair."""
_STEP_YEARS = 1 / 24
"""Time step at which the model integrates the velocity."""


class _Model(NamedTuple):
    """A Gaussian model of one year's pairs in some typical cells.

    The unknowns are the position of the ice in each image, followed by its displacement in each of the `_PERIODS`,
    which stands for the mean velocity of that period.
    """

    covariance: Float
    """(cells, unknowns, unknowns): the prior covariance, before any pair is matched [px2]."""
    first: NDArray[np.intp]
    """(pairs,): the index of each pair's first image among the unknowns."""
    second: NDArray[np.intp]
    """(pairs,): the index of its second image."""
    noise: Float
    """(cells, pairs): the error variance of a match, divided by the square of its chance of success [px2]."""


class _Quotas(NamedTuple):
    """Groups of pairs, such as those of one month, each with a minimum number that thinning must keep."""

    members: Mask
    """(groups, pairs): True for the pairs of each group."""
    minimum: Float
    """(groups,): the number of pairs that each group keeps."""


_PERIODS = np.array([[0, 4], [0, 1], [1, 2], [2, 3], [3, 4]]) / 4
"""Start and end of the year and of its four quarters [years]."""
_MEANS = slice(-len(_PERIODS), None)
"""The slice of the model's unknowns that holds the displacements in the year and its four quarters."""
_AIMS = np.array([[4, 0, 0, 0, 0], [0, 1, 1, 1, 1]]) / 4
"""(2, periods): weights that form the two variances which thinning keeps small: that of the year's mean, and the
average of those of the four quarters."""


def reaches_into(pairs: pd.DataFrame, year: int) -> Mask:
    """Return a mask of the pairs that cover a part of a year."""
    return np.asarray((pairs["t1"].dt.year <= year) & (pairs["t2"].dt.year >= year))


def is_dense(pairs: pd.DataFrame, year: int) -> bool:
    """Return True if more than `MIN_PAIRS` of an orbit's pairs reach into a year."""
    return bool(reaches_into(pairs, year).sum() > MIN_PAIRS)


def thin_run_pairs(
    pairs: pd.DataFrame, cube: xr.Dataset, choices: Choices, matched: Collection[tuple[str, ...]] = ()
) -> pd.DataFrame:
    """Drop the pairs of a run that add little to its mean velocities; the pairs whose ids are in `matched` stay.

    Each orbit and tile is thinned separately, because it may be the only one that sees some of the ice.
    """
    scenes = pairing_table(cube)
    # The clear share of a scene comes from its preview, or else from its stated cloud cover.
    previewed = scenes["id"].map(choices.usable).round(2)
    clear = previewed.fillna(1 - scenes["cloud_cover"] / 100).fillna(1).to_numpy()
    views = scenes.groupby(["instrument", "relative_orbit", "tile"], dropna=False).ngroup().to_numpy()
    is_matched = [pair in matched for pair in zip(pairs["id1"], pairs["id2"], strict=True)]
    table = pairs.assign(clear1=clear[pairs["i1"]], clear2=clear[pairs["i2"]], is_matched=is_matched)
    years = tuple(range(pairs["t1"].min().year, pairs["t2"].max().year + 1))
    selected = np.zeros(len(pairs), np.bool_)
    pixel_size = ground.pixel_size(geobox_of(cube))
    rows_by_view = table.groupby([views[pairs["i1"]], views[pairs["i2"]]]).indices
    for rows in rows_by_view.values():
        selected[rows] = thin_pairs(table.iloc[rows], years, choices, pixel_size)
    if selected.all():
        return pairs
    log.info("%d of these %d pairs are enough", selected.sum(), len(pairs))
    thinned = pairs[selected].reset_index(drop=True).assign(pair_id=np.arange(selected.sum()))
    thinned.attrs = {"rules": pairs.attrs["rules"] | {"thinned": True}}
    return thinned


def thin_pairs(pairs: pd.DataFrame, years: tuple[int, ...], choices: Choices, pixel_size: float) -> Mask:
    """Return a mask of the pairs of one orbit that are needed for precise mean velocities in the given years.

    Parameters
    ----------
    pairs : pd.DataFrame
        The columns are `t1`, `t2`, `date_dt`, the cloud-free shares `clear1` and `clear2` of the ice in the two images,
        and `is_matched`. Pairs that are matched already cost nothing more, and are always selected.
    years : tuple of int
    choices : Choices
    pixel_size : float
        [m]
    """
    selected = pairs["is_matched"].to_numpy(bool, copy=True)
    survey = choices.survey
    for year in years:
        rows = reaches_into(pairs, year)
        if choices.keeps_shortest:
            selected |= rows & _find_shortest(pairs)
        if not is_dense(pairs, year):
            selected[rows] = True
        elif not selected[rows].all():
            model = _build_model(pairs[rows], year, survey, pixel_size)
            quotas = _set_quotas(pairs[rows], year, survey.estimate_bare_ice())
            selected[rows] = _add_pairs(model, selected[rows], quotas)
    return selected


def _find_shortest(pairs: pd.DataFrame) -> Mask:
    """Return a mask of the shortest pair that each image begins, and of the pairs that bridge cloudier partners."""
    ordered = pairs.reset_index(drop=True).sort_values("date_dt", kind="stable")
    clear_class = (ordered[["clear1", "clear2"]].min(axis=1) / _CLEAR_CLASS_FRACTION).round()
    ordered["clearest_so_far"] = clear_class.groupby(ordered["t1"]).cummax()
    is_first = ~ordered.duplicated(["t1", "clearest_so_far"])
    is_short = ordered["date_dt"].round() <= SHORT[-1].longest
    return (is_first & is_short).sort_index().to_numpy(bool)


def _set_quotas(pairs: pd.DataFrame, year: int, bare_ice: Float) -> _Quotas:
    """Return the least numbers of pairs to keep for each month, quarter and image, so that all seasons are covered.

    Every season matters, since ice may surge, and a winter may be dry. `bare_ice` is the snow-free share of the ice in
    each month.
    """
    # A pair belongs to the month of its middle, and to the quarter of its start. Masks are (groups, pairs).
    middle = pairs["t1"] + (pairs["t2"] - pairs["t1"]) / 2
    month = np.clip((12 * (middle.dt.year - year) + middle.dt.month).to_numpy(), 1, 12)
    in_month = np.arange(1, 13)[:, None] == month
    quarter = np.where(pairs["t1"].dt.year == year, pairs["t1"].dt.quarter, 0)
    in_quarter = np.arange(1, 5)[:, None] == quarter
    dates = np.unique(pairs[["t1", "t2"]].to_numpy())
    dates_of_year = dates[pd.DatetimeIndex(dates).year == year, None]
    has_image = (dates_of_year == pairs["t1"].to_numpy()) | (dates_of_year == pairs["t2"].to_numpy())
    is_daily = pairs["date_dt"].round().to_numpy() < SHORT[0].shortest

    # Months in which the snow comes or goes keep all their pairs: few match, and these decide whether a mean is annual.
    is_snowy = bare_ice < _SNOW_LEVELS[1]
    is_deep_snow = np.all([np.roll(bare_ice, k) < _SNOW_LEVELS[0] for k in (-1, 0, 1)], axis=0)
    fractions = np.select([is_deep_snow, is_snowy], [_DEEP_SNOW_FRACTION, 1.0], _MONTH_FRACTION)

    groups: list[tuple[Mask, Float | int]] = []
    for span in SHORT[1:]:
        members = in_month & span.contains(pairs).to_numpy()
        # The running total is rounded, so what rounding takes from one month goes to the next.
        running_total = np.ceil(np.cumsum(fractions * members.sum(1)))
        groups.append((members, np.diff(running_total, prepend=0)))
    groups += [
        (has_image, _MIN_PAIRS_OF_IMAGE),
        (in_month & SHORT[0].contains(pairs).to_numpy(), 1),
        (in_quarter & is_daily, 1),
        (in_quarter & SEASONAL.contains(pairs).to_numpy(), _MIN_LONG_PAIRS),
        (in_quarter & ANNUAL.contains(pairs).to_numpy(), _MIN_LONG_PAIRS),
    ]
    return _Quotas(
        members=np.concatenate([members for members, _ in groups]),
        minimum=np.concatenate([np.broadcast_to(minimum, len(members)) for members, minimum in groups]),
    )


def _build_model(pairs: pd.DataFrame, year: int, survey: Survey, pixel_size: float) -> _Model:
    """Build the Gaussian error model of a year's pairs, with a cell for each combination of speed and snowy months."""
    dates, date_index = np.unique(pairs[["t1", "t2"]].to_numpy().T, return_inverse=True)
    first, second = date_index.reshape(2, -1)
    times = (dates - np.datetime64(f"{year}-01-01")) / np.timedelta64(1, "D") / YEAR_DAYS
    fastest = _DEFAULT_FASTEST_PX if survey.fastest is None else max(survey.fastest / pixel_size, _SLOWEST_PX)
    speeds = np.geomspace(_SLOWEST_PX, fastest, _N_SPEEDS)

    # 1. The chance that a pair matches, by snow, cloud and speed.
    is_snowy = survey.estimate_bare_ice() < np.array(_SNOW_LEVELS)[:, None]
    snow_seasons = np.unique(is_snowy, axis=0)
    month_of_image = pd.DatetimeIndex(dates).month.to_numpy() - 1
    snow_chance = np.where(snow_seasons, _SNOW_CHANCE, 1)[:, month_of_image]
    cloud_chance = (pairs["clear1"] * pairs["clear2"]).to_numpy()
    shifts = speeds[:, None] * (times[second] - times[first])
    motion_chance = np.exp(-((shifts / _LASTING_SHIFT_PX) ** 2))
    chance = motion_chance[:, None] * snow_chance[:, first] * snow_chance[:, second] * cloud_chance
    noise = _PAIR_ERROR_PX**2 / np.maximum(chance.reshape(-1, len(pairs)), _MIN_CHANCE) ** 2

    # 2. The prior: the motion of the ice, and the error of each image.
    motion = _compute_motion_covariance(times)
    is_image = np.arange(len(motion)) < len(times)
    image_variances = np.diag(np.where(is_image, _IMAGE_ERROR_PX**2, 0.0))
    cell_speeds = speeds.repeat(len(snow_seasons))
    covariance = cell_speeds[:, None, None] ** 2 * motion + image_variances
    return _Model(covariance, first, second, noise)


def _compute_motion_covariance(times: Float) -> Float:
    """Return the prior covariance of the ice positions and displacements in `_Model`, for a speed of 1 px/yr.

    `times` are those of the images [years]. Each position or displacement is an integral of the velocity, which is an
    unknown constant plus a variation around it.
    """
    steps = np.arange(min(times[0], 0), max(times[-1], 1), _STEP_YEARS)
    since_new_year = np.stack([np.zeros_like(times), times], axis=1)
    intervals = np.concatenate([since_new_year, _PERIODS])
    begin = intervals[:, :1]
    end = intervals[:, 1:]
    integrals = np.clip(end - steps, 0, _STEP_YEARS) - np.clip(begin - steps, 0, _STEP_YEARS)
    variation = _VARIATION_FRACTION**2 * np.exp(-np.abs(steps[:, None] - steps) / _VARIATION_YEARS)
    return np.asarray(integrals @ (1 + variation) @ integrals.T)


def _predict_variances(model: _Model) -> Float:
    """Return the posterior variances of the yearly and quarterly means if all pairs are matched, (cells, periods)."""
    identity = np.eye(model.covariance.shape[1])
    design = identity[model.second] - identity[model.first]
    information = np.array([(design.T / noise) @ design for noise in model.noise])
    posterior = np.linalg.solve(identity + model.covariance @ information, model.covariance[:, :, _MEANS])
    return np.asarray(np.diagonal(posterior[:, _MEANS], axis1=1, axis2=2), np.float64)


def _add_pairs(model: _Model, matched: Mask, quotas: _Quotas) -> Mask:
    """Select one pair after another, always the one that most reduces the posterior variances of the means.

    The `matched` pairs come first, and then pairs of groups that are below their quota. Further pairs are added until
    there are `MIN_PAIRS`, and the errors of the yearly mean and of the average quarter are within `_MAX_ERROR_RATIO` of
    what all pairs would give.
    """
    prior = model.covariance
    first = model.first
    second = model.second
    n_cells, n_pairs = model.noise.shape
    best_variances = _predict_variances(model)
    selected = np.zeros_like(matched)
    # These three are posterior, given the selected pairs.
    mean_variances = np.diagonal(prior, axis1=1, axis2=2)[:, _MEANS].copy()
    mean_pair_covariances = prior[:, _MEANS, second] - prior[:, _MEANS, first]
    pair_variances = prior[:, first, first] + prior[:, second, second] - 2 * prior[:, first, second] + model.noise
    factors = np.empty((n_cells, n_pairs, prior.shape[1]))
    for n_selected in range(n_pairs):
        # 1. The pairs to choose from.
        is_aim_unmet = (mean_variances / best_variances) @ _AIMS.T > _MAX_ERROR_RATIO**2
        candidates = matched & ~selected
        if not candidates.any():
            is_below_quota = quotas.members[:, selected].sum(1) < quotas.minimum
            candidates = quotas.members[is_below_quota].any(0) & ~selected
        if not candidates.any():
            if n_selected >= MIN_PAIRS and not is_aim_unmet.any():
                break
            candidates = ~selected

        # 2. The pair that reduces the variances most. Reductions are rounded, so that ties break alike on any machine.
        active_aims = is_aim_unmet if is_aim_unmet.any() else np.ones_like(is_aim_unmet)
        weights = active_aims @ _AIMS / best_variances
        gains_by_cell = (weights[:, None] @ mean_pair_covariances**2)[:, 0] / pair_variances
        gains = gains_by_cell.sum(0).astype(np.float32)
        best = np.where(candidates, gains, -1).argmax()
        selected[best] = True

        # 3. Condition on that pair: one step of a Cholesky factorisation.
        image1 = first[best]
        image2 = second[best]
        earlier = factors[:, :n_selected]
        explained = ((earlier[:, :, image2] - earlier[:, :, image1])[:, None] @ earlier)[:, 0]
        factor = (prior[:, image2] - prior[:, image1] - explained) / np.sqrt(pair_variances[:, [best]])
        factors[:, n_selected] = factor
        pair_factor = factor[:, second] - factor[:, first]
        mean_variances -= factor[:, _MEANS] ** 2
        mean_pair_covariances -= factor[:, _MEANS, None] * pair_factor[:, None]
        pair_variances -= pair_factor**2
    return selected
