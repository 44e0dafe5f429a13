"""Settings that a run chooses when its file omits them: the baselines of its pairs, and the kernel's search range.

The choices are saved before the first block is matched, so a resumed run keeps them. An update may revise them.

The `max_shift` of `Multipass` is 192 px, or up to 512 px on fast ice. A fixed `search` is widened to what the pairs
need: up to 32 px, or up to 64 px for the shortest pair. Stacks of optical scenes take baselines of 5 to 100 days.
"""

import math
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Annotated, Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray
from pydantic import BeforeValidator, TypeAdapter

from ...core import grid as grids
from ...core import ground
from ...core._inputs.untrusted import wrap_parse_errors
from ...core._storage import storage_of
from ...core._storage._ledger import is_store
from ...core._storage.paths import AnyPath, as_path, read_file
from ...errors import PairError, ParameterError
from ...kernels import KERNELS, Kernel, Multipass
from ...store.migrations import migrate_kernel
from ...store.migrations.runs import upgrade_choices
from ...track._common_ground import Bounds
from ...track._ice import AUTO
from ...track._scenes import Scenes
from ...track.ladder import (
    ANNUAL,
    DAILY,
    DEFAULT_BASELINES,
    SEASONAL,
    SHORT,
    BaselineRange,
    candidate_pairs,
    ladder_pairs,
)
from ...track.pairs import make_pairs, select_pairs
from .._own_files import put_own
from ..config import CHOICES, MATCHES, RunConfig, pair_rules
from .borrowing import gains_by_borrowing, read_whole_years
from .survey import MAX_SHIFT_PX, Survey, bounds_of

_MAX_USEFUL_SHIFT_PX = 64.0
"""Largest displacement at which a pair is still useful [px]. Ice that moves further than a large chip between two
images has mostly lost its surface pattern."""
_MIN_FILLED_RANGES = 2
"""Whatever the speed, this many short ranges must hold pairs, so that some pairs survive clouds."""
_SCENE_OFFSET_PX = 3.0
"""Part of a fixed search range that is reserved for the offset between two scenes [px]."""
_SLOW_SHIFT_PX = 3.0
"""Ice counts as slow if it moves less than this over the longest baseline of the `SHORT` ranges [px]."""
_MIN_DAILY_SHIFT_PX = 8.0
"""Smallest displacement at which pairs of a few days are useful [px]."""
_MAX_FIXED_SEARCH_PX = 32
"""Largest search that a run gives to a kernel with one range for all pairs, unless its shortest pairs need more. The
cost of a correlation grows with the square of the range."""
_UNKNOWN_PX_PER_DAY = 0.05
"""The motion for which a fixed search is sized if the survey has failed: 180 m/yr in pixels of 10 m."""
_SPEED_SAFETY_FACTOR = 1.5
"""Factor by which the search range exceeds the estimated displacement. It allows for faster seasons, and for a fast
front that the survey's downsampled images do not resolve."""
_LEFT_TO_THE_RUN = {"max_shift", "step", "shortcuts", "half_chips"}
"""The parameters of `Multipass` that a run settles when it begins, unless its file names them."""

UserKernel = Kernel | Callable[..., Any]
"""A kernel or a plain function that the user passes in place of the kernel of the run file."""


_OVERCAST = "overcast: the ground that earlier and later scenes show is not visible"
_REPEATED = "the same image appears under another date, and either date may be wrong"


@dataclass(frozen=True)
class AreaChoice:
    """A run's decision on whether the polygon of its area is the outline of its ice, or only a study area."""

    is_ice: bool = False
    reason: str = ""
    """The evidence for the decision; empty if the run did not have to decide."""


@dataclass(frozen=True)
class Choices:
    """The settings that a run has chosen because its file omits them, and the evidence behind them.

    Parameters
    ----------
    rungs : tuple of BaselineRange
        The ranges of baselines from which pairs are taken, if the run file specifies no `days`.
    max_shift : int, optional
        Search range of `Multipass`, if the ice needs more than the default [px].
    survey : Survey
        The measured speed of the ice, from which `rungs` and `max_shift` are derived.
    step : int, optional
        Side of a cell of `Multipass` that suits the outlined ice, if the run file specifies none [px].
    area : (left, bottom, right, top), optional
        The bounds of the cube. Pairs are chosen by how much their scenes overlap within them.
    polygon : AreaChoice, optional
        Whether the run's area is treated as an ice outline. None if nothing was decided, so no outlines are assumed.
    usable : dict of str to float
        The share of the area that is usable in the preview of each scene, by id. Thinning prefers clear scenes,
        and a resumed run skips these previews.
    overcast : tuple of str
        The ids of the scenes without a cloud mask that were overcast.
    repeated : tuple of str
        The ids of the images that appeared under two dates.
    keeps_shortest : bool
        Whether the ice is so fast that thinning keeps the shortest pair of each image.
    native_pixels : dict of str to float
        The pixel size on which each file is matched that was enlarged by nearest neighbour, by id [units of the map].
    search : int, optional
        Search range of a kernel with a fixed one, if the chosen pairs need more than its default [px].
    borrowed : tuple of str
        The ids of the scenes that a run borrows from other years. The saved ones are only a record: a begun run reads
        them from its matches.
    scenes : tuple of str
        The ids of the scenes from which the choices were made.
    differences : tuple of str
        In what an updated run differs from a new run of its scenes.
    """

    rungs: tuple[BaselineRange, ...] = DEFAULT_BASELINES
    max_shift: int | None = None
    survey: Survey = field(default_factory=Survey)
    step: int | None = None
    area: Bounds | None = None
    polygon: AreaChoice | None = None
    usable: dict[str, float] = field(default_factory=dict)
    overcast: tuple[str, ...] = ()
    repeated: tuple[str, ...] = ()
    keeps_shortest: bool = False
    native_pixels: dict[str, float] = field(default_factory=dict)
    search: int | None = None
    borrowed: tuple[str, ...] = ()
    scenes: tuple[str, ...] = ()
    differences: tuple[str, ...] = ()

    @property
    def screened(self) -> dict[str, str]:
        """The reason why a scene is left out although it has usable pixels, by its id."""
        return dict.fromkeys(self.overcast, _OVERCAST) | dict.fromkeys(self.repeated, _REPEATED)

    def has_unseen(self, scenes: Iterable[str]) -> bool:
        """Test whether the choices were made without some of these scenes."""
        return not set(scenes) <= set(self.scenes)

    def keep_previews(self, shares: pd.Series) -> "Choices":
        """Return a copy that also records these scenes' shares of usable pixels; a tiny share is not rounded to 0."""
        shares = shares.dropna()
        rounded = shares.round(2).where(shares > 0.005, shares)
        usable = {str(scene): float(share) for scene, share in rounded.items()}
        return replace(self, usable=self.usable | usable)

    def kernel(self, config: RunConfig, history: Mapping[str, Any] | None = None) -> Kernel:
        """Build the kernel of the run file, with the chosen search range and cell size.

        For a begun run, `history` is the provenance of its matches. The kernel takes from there what is left to the
        run, so that all pairs of a store get the same kernel.
        """
        recorded = migrate_kernel(history["kernel"]) if history else {}
        is_recorded = recorded.get("name") == config.kernel_name()
        search = recorded.get("search") if is_recorded else self.search
        if search and _may_widen_search(config):
            config = config.model_copy(update={"kernel": config.kernel | {"search": search}})
        kernel = config.make_kernel()
        if not isinstance(kernel, Multipass):
            return kernel
        values = recorded if is_recorded else {"max_shift": self.max_shift, "step": self.step}
        left_open = _LEFT_TO_THE_RUN - config.kernel.keys()
        changes: dict[str, Any] = {name: values[name] for name in left_open if values.get(name) is not None}
        return replace(kernel, **changes)

    def pairs(self, config: RunConfig, scenes: Scenes) -> pd.DataFrame:
        """Select the pairs that the run file specifies, or else those with the baselines of `rungs`."""
        rules = pair_rules(config.pairs)
        if not chooses_pairs(config):
            return make_pairs(scenes, rules)
        return ladder_pairs(scenes, self.rungs, rules, area=self.area)


SavedChoices = Annotated[Choices, BeforeValidator(upgrade_choices)]
"""Choices as they are read from a file."""


def keep_recorded(choices: Choices, history: dict[str, Any]) -> Choices:
    """Return choices that were made again, with the baselines, search range and cells that the matches record."""
    kernel = history["kernel"]
    rungs = tuple(BaselineRange(*span) for span in history["pairs"].get("rungs", choices.rungs))
    is_widened = kernel.get("max_shift", 0) > Multipass.max_shift
    max_shift = kernel["max_shift"] if is_widened else None
    search = kernel.get("search") if choices.search else None
    step = kernel["step"] if history.get("ice", AUTO) != AUTO else None
    return replace(choices, rungs=rungs, max_shift=max_shift, search=search, step=step)


def uses_multipass(config: RunConfig, kernel: UserKernel | None) -> bool:
    """Return True if the user's kernel, or without one that of the run file, is a `Multipass`."""
    return isinstance(config.make_kernel() if kernel is None else kernel, Multipass)


def chooses_pairs(config: RunConfig) -> bool:
    """Return True if the run chooses the baselines. Optical stacks need many pairs of one baseline."""
    return "days" not in config.pairs and (config.kernel_name() == "speckle" or not config.stacks)


def may_thin(config: RunConfig) -> bool:
    """Return True if thinning is allowed: the run has no given baselines, stacks, reference or `max_per_scene`."""
    rules = pair_rules(config.pairs)
    has_stacks = config.stacks or (config.stack is None and config.kernel_name() == "speckle")
    return chooses_pairs(config) and not has_stacks and rules.reference is None and rules.max_per_scene is None


def may_borrow(config: RunConfig) -> bool:
    """Test whether the settings allow borrowing: they name whole years, and leave scenes and pairs to the run."""
    is_allowed = config.search.borrow and config.search.limit is None and may_thin(config)
    return is_allowed and read_whole_years(config) is not None


def _may_widen_search(config: RunConfig) -> bool:
    """Return True if the kernel of the run file has one search range for all pairs, which is left to the run."""
    return "search" not in config.kernel and hasattr(KERNELS.get(config.kernel_name()), "search")


def choose(
    config: RunConfig,
    cube: xr.Dataset,
    kernel: UserKernel | None,
    survey: Callable[[pd.DataFrame], Survey],
    is_own: NDArray[np.bool_] | None = None,
) -> Choices:
    """Choose the baselines and the search range of a new run.

    Parameters
    ----------
    config : RunConfig
    cube : xr.Dataset
    kernel : Kernel, callable or None
        A user-supplied kernel, which is never adjusted.
    survey : callable
        Candidate pairs -> `Survey`; called only if its result can change the choices.
    is_own : (time,) bool, optional
        The scenes that are paired with each other; by default all. The others serve only in annual pairs with them.
    """
    choices = _choose_from_speed(config, cube, kernel, survey, is_own)
    return replace(choices, area=bounds_of(cube), keeps_shortest=choices.survey.is_fast)


def _choose_from_speed(
    config: RunConfig,
    cube: xr.Dataset,
    user_kernel: UserKernel | None,
    survey: Callable[[pd.DataFrame], Survey],
    is_own: NDArray[np.bool_] | None = None,
) -> Choices:
    """Return the baselines and the search range that suit the surveyed speed, or the defaults if none is needed."""
    rules = pair_rules(config.pairs)
    pixel_size = ground.pixel_size(grids.geobox_of(cube))
    kernel = config.make_kernel() if user_kernel is None else user_kernel
    # The kernel whose search range the run may widen.
    adjustable = None
    if user_kernel is None and isinstance(kernel, Multipass) and "max_shift" not in config.kernel:
        adjustable = kernel

    def is_search_wide_enough(longest_days: float) -> bool:
        if adjustable is None:
            return True
        return bool(adjustable.max_speed * longest_days / grids.YEAR_DAYS / pixel_size <= adjustable.max_shift)

    # 1. Skip the survey if its result could change nothing.
    given_days = None
    if not chooses_pairs(config):
        # No pair is longer than the time that the scenes span, which is quicker to find.
        if is_search_wide_enough(np.ptp(cube["time"].values) / np.timedelta64(1, "D")):
            return Choices()
        given_days = select_pairs(cube, rules)["date_dt"]
        if is_search_wide_enough(given_days.max()):
            return Choices()
    candidates = candidate_pairs(cube, rules)
    own_candidates = candidates
    if is_own is not None:
        n_own = is_own[candidates[["i1", "i2"]].to_numpy()].sum(1)
        own_candidates = candidates[n_own == 2]
        candidates = candidates[(n_own == 2) | ((n_own == 1) & ANNUAL.contains(candidates))]
        if candidates.empty:
            raise PairError("pairs", rule="none has a scene of these years", fix="add years")
    widens_search = user_kernel is None and _may_widen_search(config)
    if len(candidates) == 1 and not widens_search and is_search_wide_enough(candidates["date_dt"].max()):
        return Choices()

    # 2. The baselines. The survey avoids pairs of two image geometries ("mixed"): their offset would look like speed.
    surveyed = survey(candidates if candidates["mixed"].all() else candidates[~candidates["mixed"]])
    px_per_day = None if surveyed.fastest is None else surveyed.fastest / grids.YEAR_DAYS / pixel_size
    ranges = choose_baselines(own_candidates, px_per_day, surveyed.slow_ice, is_bound=surveyed.is_bound)
    ranges = SHORT[:1] if surveyed.is_brief else _span_winter(ranges, surveyed)

    # 3. The search range.
    if widens_search:
        longest_days = min(candidates["date_dt"].max(), ranges[-1].longest)
        if may_borrow(config) and gains_by_borrowing(surveyed):
            longest_days = ANNUAL.longest
        search = _choose_search(px_per_day, candidates["date_dt"].min(), longest_days)
        return Choices(rungs=ranges, survey=surveyed, search=search if search > getattr(kernel, "search", 0) else None)
    if adjustable is None or not px_per_day:
        return Choices(rungs=ranges, survey=surveyed)
    days = given_days
    if days is None:
        # Only the shorter ranges count; the longer ones are there for slower ice.
        days = candidates["date_dt"]
        days = days[days <= max(_MAX_USEFUL_SHIFT_PX / px_per_day, 2 * days.min())]
    required_shift = _choose_max_shift(px_per_day * days)
    max_shift = required_shift if required_shift > adjustable.max_shift else None
    return Choices(rungs=ranges, max_shift=max_shift, survey=surveyed)


def _choose_max_shift(shifts: pd.Series) -> int:
    """Return a search range that covers the expected displacements of the pairs, as a multiple of 32 [px].

    Pairs in which the ice moves beyond the largest search range do not widen the search of the others.
    """
    reachable = shifts[shifts <= MAX_SHIFT_PX]
    if reachable.empty:
        return MAX_SHIFT_PX
    return min(MAX_SHIFT_PX, 32 * math.ceil(_SPEED_SAFETY_FACTOR * float(reachable.max()) / 32))


def _choose_search(px_per_day: float | None, shortest_days: float, longest_days: float) -> int:
    """Return one search range for pairs of these baselines, as a multiple of 4 [px].

    The fastest ice may leave it in the long pairs, which are there for slower ice.

    Examples
    --------
    >>> [_choose_search(px_per_day, 10.0, 400.0) for px_per_day in (0.01, 0.5, 3.0, None)]
    [12, 32, 48, 32]
    """
    if px_per_day is None:
        px_per_day = _UNKNOWN_PX_PER_DAY
    least, most = _SCENE_OFFSET_PX + _SPEED_SAFETY_FACTOR * px_per_day * np.array([shortest_days, longest_days])
    search = max(min(least, _MAX_USEFUL_SHIFT_PX), min(most, _MAX_FIXED_SEARCH_PX))
    return 4 * math.ceil(float(search) / 4)


def choose_baselines(
    candidates: pd.DataFrame, px_per_day: float | None, slow_ice: bool | None, *, is_bound: bool = False
) -> tuple[BaselineRange, ...]:
    """Choose the ranges of baselines that suit the ice speed: both short and long ones, so that each checks the other.

    Short pairs are kept even on slow ice: only they measure an icefall or a surge, which the survey may have missed.

    Parameters
    ----------
    candidates : pd.DataFrame
        From `candidate_pairs`.
    px_per_day : float or None
        Motion of the fastest ice [px/day]; None if unknown.
    slow_ice : bool or None
        True if some ice is so slow that it needs annual pairs; None if unknown.
    is_bound : bool
        True if `px_per_day` is only an upper bound, because no ice moved beyond the noise.

    Notes
    -----
    Each scene gets this many later partners:

    * 1 to 4 days: two, if the fastest ice moves at least 2 px a day.
    * 5 to 12, 13 to 25, 26 to 50 and 51 to 100 days: two in each range in which the fastest ice moves at most 64 px.
      At least two short ranges are used, in case clouds spoil one. The others get one partner if some ice may be slow.
    * 101 to 299 days, only if no scenes lie a year apart: one, or two if all ice is slow.
    * 300 to 430 days: three, or one if all ice is fast.

    Examples
    --------
    >>> candidates = pd.DataFrame({"date_dt": [10.0, 20.0, 40.0, 365.0]})
    >>> [tuple(span) for span in choose_baselines(candidates, 1.5, False)]
    [(5, 12, 2), (13, 25, 2), (300, 430, 1)]
    >>> [tuple(span) for span in choose_baselines(candidates, 0.005, True)]
    [(5, 12, 2), (13, 25, 2), (26, 50, 2), (51, 100, 2), (300, 430, 3)]
    """
    only_slow = px_per_day is not None and (is_bound or px_per_day * SHORT[-1].longest < _SLOW_SHIFT_PX)
    may_have_slow_ice = slow_ice is not False
    px_per_day = px_per_day or 0.0

    # 1. The short ranges.
    ranges = []
    if not is_bound and px_per_day * DAILY.longest >= _MIN_DAILY_SHIFT_PX:
        ranges.append(DAILY)
    for span in SHORT:
        n_filled = sum(bool(shorter.contains(candidates).any()) for shorter in ranges)
        if px_per_day * span.longest <= _MAX_USEFUL_SHIFT_PX or n_filled < _MIN_FILLED_RANGES:
            ranges.append(span)
        elif may_have_slow_ice:
            ranges.append(span._replace(partners=1))

    # 2. The long ranges.
    longer = [ANNUAL if only_slow or may_have_slow_ice else ANNUAL._replace(partners=1)]
    if not ANNUAL.contains(candidates).any():
        longer.insert(0, SEASONAL if only_slow else SEASONAL._replace(partners=1))
    return (*ranges, *longer)


def _span_winter(ranges: tuple[BaselineRange, ...], survey: Survey) -> tuple[BaselineRange, ...]:
    """Add a range of baselines that spans the snowy months, for ice whose surface lasts a winter but not a year."""
    n_snowy_months = int((survey.estimate_bare_ice() < 0.5).sum())
    days = 30 * (1 + n_snowy_months)
    if ANNUAL not in ranges or SEASONAL in ranges or not SEASONAL.shortest < days < SEASONAL.longest:
        return ranges
    return tuple(sorted((*ranges, SEASONAL._replace(shortest=days))))


def load_choices(output: str | Path) -> Choices | None:
    """Read the settings that the run in a folder has chosen; None without `choices.json` or stored matches."""
    path = as_path(output) / CHOICES
    content = read_file(path)
    if content is None or not is_store(storage_of(as_path(output) / MATCHES)):
        return None
    with wrap_parse_errors(f"file {path}", ParameterError):
        return TypeAdapter[Choices](SavedChoices).validate_json(content)


def save_choices(choices: Choices, output: AnyPath) -> None:
    """Write the choices atomically."""
    put_own(output, CHOICES, TypeAdapter(Choices).dump_json(choices, indent=2))
