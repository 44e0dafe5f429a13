"""The survey: a rough ice speed from a few pairs of downsampled images, by which a run chooses its pairs."""

import math
from bisect import bisect_left
from collections.abc import Collection, Iterator
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np
import pandas as pd
import pystac
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage

from ... import filters, flags
from ...core import grid as grids
from ...core import ground
from ...core._runtime.progress import begin_step
from ...core._runtime.words import format_count
from ...cube import open_cube
from ...cube._io.cache_policy import TileCachePolicy, reserved_run, run_scope
from ...cube._io.loaders import OdcReader
from ...cube._regions import cache_bytes
from ...cube._window_reader import Blocks, Windows
from ...kernels import Multipass
from ...track import track
from ...track._common_ground import Bounds, CommonGround
from ...track._image_faults import IS_TRIAL
from ...track.ladder import ANNUAL
from ..config import CubeSection

MAX_SHIFT_PX = 512
"""Largest search range that a run chooses automatically [px]. The overlap between its blocks grows with the range."""
MOVES = 1
"""The class of `map_motion` for ground that moves."""
STILL = 2
"""The class of `map_motion` for ground that stands still."""
_SHORT_BASELINES_DAYS = (20.0, 40.0, 10.0, 20.0, 40.0, 10.0)
"""The baselines that the survey's short pairs aim at. Over these, fast ice keeps its surface pattern, and slower ice
moves a pixel. Each is listed twice, so that two pairs can confirm each other."""
_MAX_SHORT_DAYS = 60.0
"""Longest baseline of the survey's short pairs. Over a longer time an icefall loses its surface pattern, and the match
locks onto standing relief."""
_REDUCTION_FACTOR = 4
"""The usual factor by which the images are reduced; matching them then costs 1/16."""
_MIN_SIDE_PX = 256
"""Small images are reduced less, so that their shorter side keeps this length."""
_MAX_SIDE_PX = 1024
"""Large images are reduced more, so that their longer side is within this length."""
_CHIP_PX = 16
"""Chip size, in pixels of the reduced images."""
_STEP_PX = 8
"""Grid step, in pixels of the reduced images."""
_MIN_FASTEST_CELLS = 6
"""Least number of adjacent cells that must reach a speed for it to count as the fastest. A narrow glacier tongue has
that many, and one false match does not."""
_MIN_FASTEST_FRACTION = 0.001
"""Least share of the measured cells that must reach a speed for it to count as the fastest."""
_NOISE_PX = 0.25
"""Smallest displacement that can be distinguished from noise and changing shadows, in pixels of the reduced images."""
_MIN_VALID_FRACTION = 0.1
"""A pair that matches a smaller fraction of the cells that both images show is treated as cloud or snow."""
_MAX_SCENE_OFFSET_PX = 2.0
"""Largest displacement that may be just the offset between two scenes [px]."""
_SLOW_SHIFT_RANGE_PX = 1.0, 20.0
"""Range of yearly displacements in which ice counts as slow: measurable in a year, but under a pixel in 16 days."""
_MIN_SLOW_FRACTION = 0.01
"""Least fraction of the valid cells that must be slow for the area to have slow ice; fewer are margins of fast ice."""
_FAST_M_PER_YR = 600.0
"""Speed from which ice may match only in its shortest pairs. It then moves half a chip of Sentinel-2 within the `SHORT`
ranges. The limit is not in pixels, because crevasses change just as soon in a coarser image."""
_N_WINDOWS = 6
"""Number of windows on the ice that a survey matches at full resolution."""
_MAX_CACHE_BYTES = 500_000_000
"""Size limit of the cache for the survey's downloads. It holds 16 scenes of 30 x 30 km in pixels of 10 m."""


@dataclass(frozen=True)
class Survey:
    """The ice speed that a quick match of a few downsampled pairs has found; a field is None if it was not measured.

    Parameters
    ----------
    pairs : int
        Number of pairs matched.
    fastest : float or None
        Speed of the fastest ice [meter/year], or its upper bound.
    slow_ice : bool or None
        True if some ice needs annual pairs.
    match_rates : tuple of float or None
        The share of the cloud-free ice that short pairs match in each month, from January on. Only the units of a
        region with a dense archive measure it; otherwise it is empty.
    is_bound : bool
        True if no ice moved beyond the noise of the short pairs, so that `fastest` is the speed of that noise.
    is_brief : bool
        True if the pattern of most ice lasts only for the shortest pairs. This is tested for radar alone.
    slow_share : float
        The share of the outlined ice that its pairs show to be slow; 0 without outlines.
    fastest_outlined : float or None
        Speed of the fastest ice within the outlines [meter/year]; 0 if none moved beyond the noise.
    """

    pairs: int = 0
    fastest: float | None = None
    slow_ice: bool | None = None
    match_rates: tuple[float | None, ...] = ()
    is_bound: bool = False
    is_brief: bool = False
    slow_share: float = 0.0
    fastest_outlined: float | None = None

    @property
    def is_fast(self) -> bool:
        """True if some ice is so fast that it may match only in its shortest pairs."""
        return not self.is_bound and (self.fastest or 0.0) > _FAST_M_PER_YR

    def has_ice_above(self, speed: float) -> bool:
        """Test whether some ice exceeds a speed [meter/year]. Ground outside the outlines does not count."""
        fastest = self.fastest if self.fastest_outlined is None else self.fastest_outlined
        return not self.is_bound and (fastest or 0.0) > speed

    def estimate_bare_ice(self) -> NDArray[np.float64]:
        """Estimate the share of the ice that is free of snow in each of the twelve months.

        That share is the month's match rate divided by the best month's. Months without a rate are interpolated. If no
        month has a positive rate, all shares are 1.
        """
        rates = np.array(self.match_rates, np.float64)
        known_months = np.flatnonzero(np.isfinite(rates))
        known_rates = rates[known_months]
        if not known_rates.any():
            return np.ones(12)
        return np.asarray(np.interp(np.arange(12), known_months, known_rates / known_rates.max(), period=12))


class _Sample(NamedTuple):
    """A few pairs, matched on reduced images."""

    pairs: pd.DataFrame
    shifts: NDArray[np.complex128]
    """(pairs, y, x): displacements as east + i north, minus the offset between the scenes [full-size pixels]."""
    speed_per_px: NDArray[np.float64]
    """(pairs,): the speed that a displacement of one full-size pixel stands for [meter/year]."""
    is_shown: NDArray[np.bool_]
    """(pairs, y, x): True where both images have data."""
    is_clear: NDArray[np.bool_]
    """(pairs,): False if too few cells match, as under cloud or snow."""
    factor: int
    """The factor by which the images were reduced."""
    cells: GeoBox
    """The grid of the matches."""


def survey_speed(
    items: pystac.ItemCollection,
    cube: xr.Dataset,
    candidates: pd.DataFrame,
    usable_fraction: pd.Series,
    section: CubeSection,
    where: NDArray[np.bool_] | None = None,
    ice: NDArray[np.bool_] | None = None,
) -> Survey:
    """Estimate the speed of the ice from up to six short and two annual pairs, on at most 1024 x 1024 px.

    The images are downsampled, so ice that is narrower than 64 px can be missed.

    Parameters
    ----------
    items, cube
        The scenes of the run, and their cube.
    candidates : pd.DataFrame
        The pairs to choose from, as `candidate_pairs(cube)` returns them.
    usable_fraction : pd.Series
        The fraction of usable pixels by scene id, from `usable_share`.
    section : CubeSection
    where : (y, x) bool, optional
        A mask of the ground to survey, on any grid that spans the cube. Only that ground is read, in this thread, and
        the limit of 1024 px does not apply.
    ice : (y, x) bool, optional
        A mask of the outlined ice, on any grid that spans the cube.
    """
    if (sample := _match_sample(items, cube, candidates, usable_fraction, section, where)) is None:
        return Survey()
    is_annual = ANNUAL.contains(sample.pairs).to_numpy()
    is_clear_annual = sample.is_clear & is_annual
    slow_ice = _detect_slow_ice(sample.shifts[is_clear_annual], sample.factor)

    # On fast ice, annual pairs fail or match standing relief. So they may only raise the estimate of the
    # short pairs, unless the survey has no short pairs.
    is_leading = sample.is_clear if is_annual.all() else sample.is_clear & ~is_annual
    if not is_leading.any():
        return Survey(pairs=len(sample.pairs), slow_ice=slow_ice)
    vectors = sample.shifts * sample.speed_per_px[:, None, None]
    noise = _NOISE_PX * sample.factor * sample.speed_per_px
    groups = [rows for rows in (is_leading, is_clear_annual) if rows.any()]

    def find_fastest_in(cells: NDArray[np.bool_] | bool) -> float:
        chosen = np.where(cells, vectors, np.nan)
        return max(find_fastest(chosen[rows], noise[rows], sample.is_shown[rows] & cells) for rows in groups)

    fastest = find_fastest_in(True)
    bound = float(np.sort(noise[is_leading])[:2].max())  # it takes two pairs to show motion
    slow_speed = _SLOW_SHIFT_RANGE_PX[1] * ground.pixel_size(grids.geobox_of(cube))
    if slow_ice is False and fastest <= slow_speed:
        slow_ice = None  # even the fastest ice is slow
    return Survey(
        pairs=len(sample.pairs),
        fastest=max(fastest, bound),
        slow_ice=slow_ice,
        is_bound=fastest < bound,
        slow_share=0.0 if ice is None else _measure_slow_share(vectors[is_leading], ice, slow_speed),
        fastest_outlined=None if ice is None else find_fastest_in(_reduce_mask(ice, sample.cells.shape.yx)),
    )


def _measure_slow_share(vectors: NDArray[np.complexfloating], ice: NDArray[np.bool_], slow_speed: float) -> float:
    """Return the share of the vectors (pairs, y, x) that are slow, in the cells that lie wholly on the ice."""
    _, height, width = vectors.shape
    stride = max(1, len(ice) // (4 * height))  # a mask of pixels may be large
    is_inner = ~_reduce_mask(~ice[::stride, ::stride], (height, width))
    speeds = np.abs(vectors[:, is_inner])
    return round(float((speeds <= slow_speed).sum() / max(np.isfinite(speeds).sum(), 1)), 2)


def _detect_slow_ice(annual_shifts: NDArray[np.complex128], factor: int) -> bool | None:
    """Return True if an annual pair shows slow ice, False if the pairs rule it out, and None if they cannot tell."""
    least, most = _SLOW_SHIFT_RANGE_PX
    distances = np.abs(annual_shifts)
    n_slow = ((distances >= least) & (distances <= most)).sum((1, 2))
    n_valid = np.isfinite(annual_shifts).sum((1, 2))
    if (n_slow >= _MIN_SLOW_FRACTION * n_valid).any():
        return True
    # At a stronger reduction a small glacier is smaller than a chip, so slow ice cannot be ruled out.
    if len(annual_shifts) == 0 or factor > _REDUCTION_FACTOR:
        return None
    return False


def map_motion(
    items: pystac.ItemCollection, cube: xr.Dataset, candidates: pd.DataFrame, section: CubeSection
) -> xr.DataArray | None:
    """Map roughly where the ground `MOVES` or is `STILL`, 0 where unknown; None without a clear pair."""
    all_usable = pd.Series(1.0, cube["scene_id"].values)
    sample = _match_sample(items, cube, candidates, all_usable, section)
    if sample is None or not sample.is_clear.any():
        return None
    shifts = sample.shifts[sample.is_clear]
    # Two pairs must agree where there are two: short ones miss slow ice, and long ones lose fast ice.
    n_matched = np.isfinite(shifts).sum(0)
    n_moved = (np.abs(shifts) > _NOISE_PX * sample.factor).sum(0)
    motion = np.select([n_matched == 0, n_moved >= np.minimum(n_matched, 2)], [0, MOVES], STILL)
    return xr.DataArray(motion, grids.georeference(sample.cells), ("y", "x"))


def _match_sample(
    items: pystac.ItemCollection,
    cube: xr.Dataset,
    candidates: pd.DataFrame,
    usable_fraction: pd.Series,
    section: CubeSection,
    where: NDArray[np.bool_] | None = None,
) -> _Sample | None:
    """Select a few clear pairs and match them on downsampled images; None without pairs or if the cube is too small."""
    # 1. The reduced cube.
    full_grid = grids.geobox_of(cube)
    usual_factor = min(_REDUCTION_FACTOR, min(full_grid.shape) // _MIN_SIDE_PX)
    least_factor = math.ceil(max(full_grid.shape) / _MAX_SIDE_PX) if where is None else 1
    factor = max(usual_factor, least_factor)
    rows, columns = (int(n) // factor for n in full_grid.shape)
    overlap = CommonGround(cube, bounds_of(cube)).measure_overlap(candidates)
    pairs = _select_clearest_pairs(candidates.assign(overlap=overlap), usable_fraction)
    if min(rows, columns) < 4 * _CHIP_PX or pairs.empty:
        return None
    begin_step(f"measuring the speed of the ice in {format_count(len(pairs), 'pair')}")
    scene_ids = set(pairs["id1"]) | set(pairs["id2"])
    grid = full_grid[: rows * factor, : columns * factor].zoom_to((rows, columns))
    scenes = [item for item in items if item.id in scene_ids]
    read_options = section.model_dump(include={"sign", "cloud_mask"})
    loader = OdcReader(reduction=factor)
    reduced = open_cube(scenes, section.band, grid=grid, resampling="average", loader=loader, **read_options)
    if "band" in reduced.dims:
        reduced = reduced.isel(band=0, drop=True)
    position = {scene: k for k, scene in enumerate(reduced["scene_id"].values)}
    pairs = pairs.assign(i1=pairs["id1"].map(position), i2=pairs["id2"].map(position))

    # 2. Displacements in pixels of the full images.
    max_shift = max(32, min(MAX_SHIFT_PX // factor, max(rows, columns) // 2))
    kernel = Multipass(chip=_CHIP_PX, step=_STEP_PX, max_shift=max_shift)
    cells = None if where is None else _reduce_mask(where, (rows // _STEP_PX, columns // _STEP_PX))
    reduced.encoding[IS_TRIAL] = True
    velocity = track(reduced, pairs, kernel, where=cells, ice=False)
    # In this thread: the reduced cube is one block, or this is a task, which must not submit others.
    downloads = _keep_downloads(cube, scene_ids) if where is None else nullcontext()
    with downloads:
        velocity = filters.local_median(velocity.compute(scheduler="synchronous"))
    speed_per_px = ground.pixel_size(full_grid) * grids.YEAR_DAYS / pairs["date_dt"].to_numpy()
    wanted = np.True_ if cells is None else cells
    vectors = np.where(wanted, velocity["vx"].values + 1j * velocity["vy"].values, np.nan)
    shifts = np.array([_remove_offset(vector / speed) for vector, speed in zip(vectors, speed_per_px, strict=True)])
    is_hidden = (velocity["flag"].values & np.uint16(flags.NO_DATA | flags.OUTSIDE)) != 0
    is_shown = np.isfinite(shifts) | (wanted & ~is_hidden)
    n_valid = np.isfinite(shifts).sum((1, 2))
    is_clear = n_valid >= np.maximum(_MIN_VALID_FRACTION * is_shown.sum((1, 2)), _MIN_FASTEST_CELLS)
    return _Sample(pairs, shifts, speed_per_px, is_shown, is_clear, factor, grids.coarsen(grid, _STEP_PX))


@contextmanager
def _keep_downloads(cube: xr.Dataset, scene_ids: Collection[str]) -> Iterator[None]:
    """Prefetch remote scenes in parallel into the run's cache, if they fit, so that the later matching reuses them."""
    windows = Windows(cube["image"].variable, cube["mask"].variable)
    height = cube.sizes["y"]
    width = cube.sizes["x"]
    scenes = np.flatnonzero(np.isin(cube["scene_id"].values, list(scene_ids))).tolist()
    whole = Blocks((height, width), 1, max(height, width), 1, step=1, halo=0, bands=cube.sizes.get("band", 1))
    if not reserved_run() or not windows.is_remote() or cache_bytes(whole, len(scenes), 1) > _MAX_CACHE_BYTES:
        yield
        return
    with run_scope(reserved_run(), TileCachePolicy(_MAX_CACHE_BYTES)):
        windows.ahead(scenes, (0, height), (0, width))
        yield


def sample_windows(ice: NDArray[np.bool_], side: int) -> list[tuple[slice, slice]]:
    """Return the row and column slices of a few squares of `side` cells, around evenly sampled cells of the ice.

    A sampled cell that lies in an earlier square is skipped. Squares are moved so that they lie within the grid.
    """
    cells = np.argwhere(ice)
    last_corner = np.array(ice.shape) - side
    windows = []
    is_covered = np.zeros_like(ice)
    stride = len(cells) // _N_WINDOWS + 1
    for cell in cells[stride // 2 :: stride]:
        if is_covered[*cell]:
            continue
        top, left = np.maximum(np.minimum(cell - side // 2, last_corner), 0).tolist()
        window = (slice(top, top + side), slice(left, left + side))
        windows.append(window)
        is_covered[window] = True
    return windows


def bounds_of(cube: xr.Dataset) -> Bounds:
    """Return the left, bottom, right and top of a cube, in its coordinates."""
    left, bottom, right, top = map(float, grids.geobox_of(cube).boundingbox)
    return left, bottom, right, top


def find_fastest(
    vectors: NDArray[np.complexfloating], noise: NDArray[np.float64], is_shown: NDArray[np.bool_]
) -> float:
    """Return the highest speed on which pairs agree in a patch of cells; 0 if none exceeds their noise.

    The speed of a cell is the lower median of its pairs along their common direction, since false matches and drifting
    cloud point another way in each pair. A cell's "excess" is the amount by which that speed exceeds the noise in at
    least two pairs. The result is the median speed in the patch of adjacent cells with the largest excess.

    Parameters
    ----------
    vectors : (pairs, y, x) complex
        vx + i vy; NaN where a pair has no match.
    noise : (pairs,) float
        The smallest speed that each pair can detect, in the unit of `vectors`.
    is_shown : (pairs, y, x) bool
        True where both images have data. If the pairs hardly overlap, one pair is enough to show a speed.

    Examples
    --------
    >>> vectors = np.multiply.outer([100, 120, -900], np.ones((3, 3), complex))
    >>> find_fastest(vectors, np.full(3, 10.0), np.isfinite(vectors))
    100.0
    """
    # 1. The speed of each cell. Sorting puts NaN last.
    n_matched = np.isfinite(vectors).sum(0)
    unit_vectors = np.exp(1j * np.angle(vectors))
    common_direction = np.angle(np.nansum(unit_vectors, axis=0))
    along = (vectors * np.exp(-1j * common_direction)).real
    lower_median = (n_matched - 1) // 2
    speeds = np.sort(along, axis=0)[lower_median, *np.indices(n_matched.shape)]

    # 2. The excess of each cell.
    n_shared_cells = (is_shown.sum(0) > 1).sum()
    n_needed = 2 if n_shared_cells >= _MIN_FASTEST_CELLS else 1
    shortfalls = noise[:, None, None] - np.minimum(along, speeds)
    excess = -np.sort(shortfalls, axis=0)[n_needed - 1]

    # 3. The highest excess that a large enough patch reaches.
    min_cells = max(_MIN_FASTEST_CELLS, _MIN_FASTEST_FRACTION * (n_matched >= n_needed).sum())

    def has_large_patch(level: float) -> bool:
        return bool(_find_largest_patch(excess >= level).sum() >= min_cells)

    descending_levels = np.unique(excess[excess > 0])[::-1]
    position = bisect_left(descending_levels, True, key=has_large_patch)
    if position == descending_levels.size:
        return 0.0
    patch = _find_largest_patch(excess >= descending_levels[position])
    return float(np.median(speeds[patch]))


def _find_largest_patch(mask: NDArray[np.bool_]) -> NDArray[np.bool_]:
    """Return the largest connected part of a mask; diagonal neighbours count as connected."""
    labels, _ = ndimage.label(mask, np.ones((3, 3)))
    largest = np.bincount(labels[mask]).argmax()
    return np.asarray(labels == largest)


def _reduce_mask(mask: NDArray[np.bool_], shape: tuple[int, int]) -> NDArray[np.bool_]:
    """Downsample a mask to `shape`: a coarse cell is True if any of the cells in it is True."""
    reduced = np.zeros(shape, np.bool_)
    rows, columns = np.nonzero(mask)
    reduced[rows * shape[0] // mask.shape[0], columns * shape[1] // mask.shape[1]] = True
    return reduced


def _select_clearest_pairs(candidates: pd.DataFrame, usable_fraction: pd.Series) -> pd.DataFrame:
    """Select the short and annual pairs that show the most ground, each nearest to a target baseline."""
    usable1 = candidates["id1"].map(usable_fraction).to_numpy(float)
    usable2 = candidates["id2"].map(usable_fraction).to_numpy(float)
    usable = np.minimum(usable1, usable2)
    candidates = candidates.assign(shown=np.minimum(usable, candidates["overlap"]))
    candidates = candidates[usable > 0]  # unreadable scenes have a fraction of NaN, and are dropped too
    is_annual = ANNUAL.contains(candidates)
    others = candidates[~is_annual]
    short = others[others["date_dt"] <= max(_MAX_SHORT_DAYS, 2 * candidates["date_dt"].min())]
    rows = _pick_for_baselines(short, _SHORT_BASELINES_DAYS)
    rows += _pick_for_baselines(candidates[is_annual], (grids.YEAR_DAYS, grids.YEAR_DAYS))
    return candidates.loc[sorted(rows)].reset_index(drop=True)


def _pick_for_baselines(pairs: pd.DataFrame, target_days: tuple[float, ...]) -> list[int]:
    """Pick one pair for each target baseline, as far as there are pairs; return their labels in the index.

    Clear pairs of unused scenes come first, because pairs that share a scene share its errors. Among those, the
    baseline decides. Among equals, the picks are spread over the period, since some months have snow.
    """
    hidden_fifths = ((1 - pairs["shown"] / pairs["shown"].max()) * 5).round()
    remaining = pairs.assign(hidden_fifths=hidden_fifths)
    used_scenes: set[str] = set()
    rows = []
    for k, target in enumerate(target_days[: len(pairs)]):
        reuses_first = remaining["id1"].isin(used_scenes)
        reuses_second = remaining["id2"].isin(used_scenes)
        ideal_pair_id = float(pairs["pair_id"].quantile((k + 0.5) / len(target_days)))
        ranked = remaining.assign(
            cost=remaining["hidden_fifths"] + remaining["cloud"] + reuses_first + reuses_second,
            baseline_misfit=(np.abs(np.log(remaining["date_dt"] / target)) * np.sqrt(target) / 2).round(),
            date_misfit=np.abs(remaining["pair_id"] - ideal_pair_id),
        )
        row = ranked.sort_values(["cost", "baseline_misfit", "date_misfit", "pair_id"]).index[0]
        rows.append(row)
        used_scenes |= {remaining["id1"][row], remaining["id2"][row]}
        remaining = remaining.drop(index=row)
    return rows


def _remove_offset(shifts: NDArray[np.complexfloating]) -> NDArray[np.complex128]:
    """Return the displacements of one pair (x + iy) without the offset between its scenes [px]."""
    stationary = shifts[np.abs(shifts) <= _MAX_SCENE_OFFSET_PX]
    offset = np.median(stationary.real) + 1j * np.median(stationary.imag) if stationary.size else 0.0
    return np.asarray(shifts - offset, np.complex128)
