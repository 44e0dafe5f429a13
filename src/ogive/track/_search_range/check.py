"""The warning that the ice has left the search range, with the parameter value that would cover it.

    task of a block ──suspects──► ledger row ──a few of them──► probe of the images ──► warning, kept in the ledger

A suspect is an area of one pair where matches failed or lie at the limit of the range. A probe searches such an area
again over a wide range. Good matches give no suspect, so no image is read again. Cloud, water and changed surfaces give
suspects, but no warning: the probe finds no coherent motion there. With a mask of the ice, only that ice counts:
melange may drift faster than any glacier.
"""

import logging
import math
from collections import Counter
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import Any, NamedTuple

import numpy as np
import xarray as xr
from dask.local import get_sync
from dask.typing import Key
from numpy.typing import NDArray

from ..._advice import Advice, advise
from ...core import grid as grids
from ...core import provenance
from ...core._runtime.words import format_count
from ...core.blocks import BlockIndex, Execute, JobContext
from ...cube import quality
from ...cube._subset import restrict_scenes
from ...cube._window_reader import Blocks, Window, Windows
from ...kernels import NCC, Kernel
from .._ice import AUTO, IceMask
from .._matching import Prior
from .limits import HasAdaptiveRange, SearchRange, search_range
from .probe import CHIP_PX, extract_texture, find_patches
from .suspects import NEAR_LIMIT, Limits, Suspect, find_suspects

log = logging.getLogger("ogive")

_FASTEST_ICE_M_YR = 20_000.0
"""The probe searches for ice of this speed, above that of Sermeq Kujalleq in summer."""
_MIN_RADIUS_PX = 64
"""Smallest radius of the probe's search."""
_MAX_RADIUS_PX = 192
"""Largest radius of the probe's search, except that it always searches twice as far as the kernel. If a kernel itself
searches this far, its failures have other causes."""
_SAFETY_FACTOR = 1.5
"""Ratio of the advised range to the displacement that was seen: the probe sees neither every place nor every season."""
_MIN_PROBES = 4
_MAX_PROBES = 16
_BLOCKS_PER_PROBE = 8
"""Number of blocks for which one more wide search (probe) is run; a probe costs less than a pair."""
_MAX_SEED_DISTANCE_PX = 1024
"""Largest distance of a wide search's starting points from its first one; it bounds the window that is read."""
_PATCH_MARGIN_PX = 4 * CHIP_PX
"""Margin around the starting points of a wide search, into which patches of coherent motion can grow."""
_DIMS = ("mid_date", "y", "x")


class Overrun(NamedTuple):
    """Ice that was seen at or beyond the search range of a pair."""

    pair: int
    """Position of the pair in the dataset."""
    pixels: float
    """Largest displacement along an axis; with a prior, relative to it."""
    cell: tuple[int, int]
    """Row and column of the cell with that displacement."""


class LocatedSuspect(NamedTuple):
    """An area where ice may have left the search range, with its pair and cells indexed in the whole dataset."""

    suspect: Suspect
    tile: tuple[int, ...]
    """Row and column of the block that has found it."""


class PriorWindow(NamedTuple):
    """The prior displacements within the window of a wide search."""

    shifts: NDArray[np.float32]
    """Displacements (2, ny, nx) that the kernel has searched around [px]."""
    first_cell: NDArray[np.int64]
    """Row and column in the dataset of the first of these cells."""


@dataclass(frozen=True)
class RangeCheck:
    """A check during `write` (a `ResultCheck`) that warns if the ice moves beyond the kernel's search range.

    Parameters
    ----------
    context : JobContext
        The matching behind the velocity.
    kernel, blocks, prior, source
        As in `MatchJob`.
    searched : SearchRange
        How far the kernel searches in each pair.
    ice : IceMask, optional
        The pixels that are checked; by default all.
    """

    context: JobContext
    kernel: Any
    blocks: Blocks
    prior: Prior | None
    source: Windows | None
    searched: SearchRange
    ice: IceMask | None = None

    @classmethod
    def create(
        cls,
        context: JobContext,
        kernel: Kernel,
        blocks: Blocks,
        prior: Prior | None,
        source: Windows | None,
        ice: IceMask | None,
    ) -> "RangeCheck | None":
        """Return the check; None unless the dataset holds all that `track` has matched, and the range is known."""
        ds = context.dataset
        shape = (blocks.pairs, *blocks.cells)
        lazy = {name: variable for name, variable in ds.data_vars.variables.items() if variable.chunks is not None}
        lazy_dims = dict.fromkeys(chain.from_iterable(variable.dims for variable in lazy.values()))
        if tuple(lazy_dims) != _DIMS:
            return None
        if any(name not in lazy or lazy[name].shape != shape for name in ("vx", "vy", "flag")):
            return None
        if context.name not in lazy["vx"].data.dask.layers or lazy["flag"].dtype != np.uint16:
            return None
        if ice is not None and ice.checksum == AUTO:
            ice = None
        searched = search_range(ds, kernel)
        return None if searched is None else cls(context, kernel, blocks, prior, source, searched, ice)

    def inspector(self, index: BlockIndex) -> Callable[[Mapping[str, NDArray[Any]]], list[dict[str, Any]]]:
        """Return the function with which a block's task finds the areas where ice may have left the search range."""
        first, top, left = self._corner(index)
        pairs = slice(first, first + self._chunks[0][index[0]])
        ranges = SearchRange(self.searched.pixels[pairs], self.searched.days[pairs], self.searched.pixel_size)
        speeds = ranges.speeds if self.prior is None else np.full(ranges.days.shape, np.inf)
        needed_px = np.minimum(_fastest_ice_px(ranges.days, ranges.pixel_size), _MAX_RADIUS_PX)
        is_short = ranges.pixels < 0.95 * needed_px  # pixels on the ground and on the map differ a little
        limits = Limits(speeds.astype(np.float32), ranges.days.astype(np.float32), is_short, self.kernel.step)
        return partial(find_suspects, limits=limits, ice=self.ice, corner=(top, left))

    def warning(self, suspects: Mapping[BlockIndex, list[dict[str, Any]]], execute: Execute, store: str) -> str | None:
        """Search some suspect areas widely, and return a warning if ice has left the search range.

        `execute` runs the searches on the workers.
        """
        located = []
        for index in sorted(suspects):
            located += [self._locate(Suspect(**entry), index) for entry in suspects[index]]
        n_blocks = math.prod(map(len, self._chunks))
        n_probes = min(_MIN_PROBES + n_blocks // _BLOCKS_PER_PROBE, _MAX_PROBES)
        probes = [self._plan_probe(suspect) for suspect in _choose_suspects(located, n_probes)]
        overruns = []
        for outcome in execute([probe.search for probe in probes]):
            if isinstance(outcome, BaseException):
                log.info("%s: the search range was not checked everywhere: %s", store, outcome)
            elif isinstance(outcome, Overrun):
                overruns.append(outcome)
        if isinstance(self.kernel, HasAdaptiveRange):
            # Vectors at the limit are evidence without a probe.
            for suspect, _ in located:
                if suspect.at_limit:
                    row, column = suspect.seeds[0]
                    pixels = suspect.used * self.searched.pixels[suspect.pair]
                    overruns.append(Overrun(suspect.pair, pixels, (row, column)))
        has_ladder = "rungs" in provenance.read(self.context.dataset).get("pairs", {})
        if has_ladder or isinstance(self.kernel, HasAdaptiveRange):
            overruns = [overrun for overrun in overruns if not self._has_shorter_pairs(overrun)]
        return self._describe(sorted(overruns)) if overruns else None

    @property
    def _chunks(self) -> tuple[tuple[int, ...], ...]:
        """The chunks that are written. They differ from the job's blocks if the user has rechunked the dataset."""
        chunks = self.context.dataset.variables["vx"].chunksizes
        return tuple(chunks[dim] for dim in _DIMS)

    def _corner(self, index: BlockIndex) -> list[int]:
        """Return the first pair, row and column of a block."""
        return [sum(sizes[:k]) for sizes, k in zip(self._chunks, index, strict=True)]

    def _locate(self, suspect: Suspect, index: BlockIndex) -> LocatedSuspect:
        """Convert the indices of a suspect area from its block to the whole dataset."""
        first_pair, top, left = self._corner(index)
        seeds = [[top + row, left + column] for row, column in suspect.seeds]
        return LocatedSuspect(suspect._replace(pair=first_pair + suspect.pair, seeds=seeds), index[1:])

    def _plan_probe(self, suspect: Suspect) -> "Probe":
        """Plan the wide search of a suspect area, whose indices refer to the whole dataset. Nothing is read yet."""
        pair = suspect.pair
        blocks = self.blocks
        # 1. The radius of the search.
        limit = float(self.searched.pixels[pair])
        fastest = _fastest_ice_px(self.searched.days[pair], self.searched.pixel_size)
        search_px = max(float(np.clip(fastest, _MIN_RADIUS_PX, _MAX_RADIUS_PX)), 2 * limit)
        if self.prior is not None:
            search_px += self.kernel.prior
        radius = math.ceil(search_px)
        # 2. The window around the seeds, from its `first` to its `last` row and column [px], and its reader.
        seeds = np.array(suspect.seeds) * blocks.step + blocks.step // 2
        seeds = seeds[np.abs(seeds - seeds[0]).max(1) <= _MAX_SEED_DISTANCE_PX]
        first = np.maximum(seeds.min(0) - _PATCH_MARGIN_PX - radius, 0)
        last = np.minimum(seeds.max(0) + _PATCH_MARGIN_PX + radius, np.multiply(blocks.cells, blocks.step))
        scenes = self._find_scenes(pair)
        if self.source is not None:
            read = _plan_window_reads(self.source, scenes, first, last)
        else:  # a cube in Dask chunks: the window that the block had
            tile_y, tile_x = (seeds[0] // (blocks.tile * blocks.step)).tolist()
            first = np.array([blocks.window(0, tile_y)[0], blocks.window(1, tile_x)[0]])
            batch = (pair + blocks.offset) // blocks.batch
            read = _plan_chunk_reads(self.context, scenes, (batch, tile_y, tile_x))
        # 3. The prior within the window.
        prior = None
        if self.prior is not None:
            first_cell = np.maximum(first // blocks.step, 0)
            shape = tuple(last // blocks.step - first_cell)
            shifts = self.prior.window(pair, first_cell[0], first_cell[1], shape)
            prior = PriorWindow(shifts, first_cell - self.prior.margin)
        return Probe(read, first, seeds, radius, pair, limit, blocks.step, prior, self.ice)

    def _find_scenes(self, pair: int) -> list[int]:
        """Return the positions in the cube of a pair's two scenes; for a stack, those of its first pair."""
        batch = (pair + self.blocks.offset) // self.blocks.batch
        (groups,) = self.context.input_blocks(0, [(batch,)])
        group = groups[pair - self.blocks.rows(batch).start]
        return [int(scene) for scene in group[0, :2]]

    def _has_shorter_pairs(self, overrun: Overrun) -> bool:
        """Return True if a quarter of the pairs can measure this ice: then the long ones are there for slower ice."""
        days = self.searched.days
        needed_px_per_day = _SAFETY_FACTOR * overrun.pixels / days[overrun.pair]
        can_measure = self.searched.pixels / days >= needed_px_per_day
        return bool(can_measure.mean() >= 0.25)

    def _describe(self, overruns: list[Overrun]) -> str:
        """Write the warning: the fastest motion that was seen, and parameters that cover it in the longest pair."""
        ds = self.context.dataset
        days = self.searched.days
        worst = max(overruns, key=lambda overrun: overrun.pixels / days[overrun.pair])
        pixels_per_day = worst.pixels / days[worst.pair]
        speed = pixels_per_day * self.searched.pixel_size * grids.YEAR_DAYS
        enough_px = 4 * math.ceil((_SAFETY_FACTOR * pixels_per_day * days.max() + 1) / 4)
        row, column = worst.cell
        baseline = format_count(f"{days[worst.pair]:.3g}", "day")
        motion = (
            f"near x={float(ds['x'][column]):.0f}, y={float(ds['y'][row]):.0f} the surface moves "
            f"{worst.pixels:.0f} px or more in {baseline} ({speed:.0f} m/yr)"
        )
        if self.prior is not None:
            motion += " away from the prior"
        if isinstance(self.kernel, HasAdaptiveRange):
            problem = f"the ice reaches the end of the search range of {self.searched.pixels[worst.pair]:.0f} px"
            fix = self._advise_adaptive_range(_SAFETY_FACTOR * speed, enough_px)
        else:
            problem = f"search={self.kernel.search} is too short"
            fix = self._advise_fixed_range(enough_px)
        return f"{problem}: {motion}. Faster ice is missing from the result, or has wrong values. Fix: " + fix

    def _advise_fixed_range(self, enough_px: int) -> str:
        """Advise a larger `search`; and the kernel multipass, if it could do the same job."""
        longest = format_count(f"{self.searched.days.max():.3g}", "day")
        fix = advise("match again with {search=$enough}, for pairs of up to $days", enough=enough_px, days=longest)
        if type(self.kernel) is NCC and self.prior is None and "stack_count" not in self.context.dataset:
            fix = advise(fix, "with the kernel multipass, which sizes its search itself")
        return fix

    def _advise_adaptive_range(self, max_speed: float, enough_px: int) -> str:
        """Advise a larger `max_speed`, a larger `max_shift`, or both."""
        changes = []
        if max_speed > self.kernel.max_speed:
            changes.append(advise("{max_speed=$speed}", speed=f"{_round_up(max_speed):.0f}"))
        if enough_px > self.kernel.max_shift:
            if changes:
                changes.append(" and ")
            changes.append(advise("{max_shift=$enough}", enough=enough_px))
        return advise(Advice("match again with ", *changes))


@dataclass(frozen=True)
class Probe:
    """A wide search in a window of one pair.

    Parameters
    ----------
    read : callable
        Returns pixels and mask bits of the window in both scenes.
    corner : (2,) int
        First row and column of the window in the cube.
    seeds : (n, 2) int
        Pixels of the cube at which to begin.
    radius : int
        Radius of the wide search [px].
    pair : int
        Position of the pair in the dataset.
    limit : float
        Search range of the kernel [px].
    step : int
        Pixels along a cell's side.
    prior : PriorWindow, optional
        The displacements that the kernel has searched around.
    ice : IceMask, optional
        Only chips whose centre lies on this ice count.
    """

    read: Callable[[], list[Window]]
    corner: NDArray[np.int64]
    seeds: NDArray[np.int64]
    radius: int
    pair: int
    limit: float
    step: int
    prior: PriorWindow | None
    ice: IceMask | None = None

    def search(self) -> Overrun | None:
        """Return the fastest chip of all patches that move beyond the range; None if there is no such patch."""
        textures = []
        for image, mask in self.read():
            grey = image if image.ndim == 2 else image.mean(0)
            textures.append(extract_texture(grey, quality.usable(mask)))
        first, second = textures
        seeds = [(int(row), int(column)) for row, column in self.seeds - self.corner]
        min_shift = NEAR_LIMIT * self.limit if self.prior is None else 0
        overruns = []
        for patch in find_patches(first, second, seeds, self.radius, min_shift):
            chip_centres = np.array(list(patch)) + self.corner + CHIP_PX // 2
            cells = np.maximum(chip_centres // self.step, 0)
            shifts = np.array(list(patch.values()))
            pixels = np.abs(shifts - self._search_centres(cells)).max(1)
            pixels = np.where([self._is_on_ice(row, column) for row, column in chip_centres], pixels, 0)
            # The kernel rejects a peak on the edge of its window, too. A single chip may have joined by chance.
            if np.count_nonzero(pixels >= self.limit - 0.5) >= 2:
                row, column = cells[np.argmax(pixels)].tolist()
                overruns.append(Overrun(self.pair, float(pixels.max()), (row, column)))
        return max(overruns, default=None)

    def _is_on_ice(self, row: int, column: int) -> bool:
        """Test whether a pixel of the cube is ice; True without a mask."""
        return self.ice is None or bool(self.ice.read_window((row, row + 1), (column, column + 1)).item())

    def _search_centres(self, cells: NDArray[np.int64]) -> NDArray[np.float32]:
        """Return the centres of the kernel's search at some cells, (n, 2) [px]."""
        if self.prior is None:
            return np.zeros(cells.shape, np.float32)
        shifts, first_cell = self.prior
        rows, columns = np.clip(cells - first_cell, 0, np.subtract(shifts.shape[1:], 1)).T
        return np.asarray(np.nan_to_num(shifts[:, rows, columns].T))


def _fastest_ice_px(days: NDArray[np.float64], pixel_size: float) -> NDArray[np.float64]:
    """Return the displacement of the fastest ice in so many days [px]; `pixel_size` is in metres."""
    return _FASTEST_ICE_M_YR * days / grids.YEAR_DAYS / pixel_size


def _round_up(value: float) -> float:
    """Round up to two significant digits, but at least to an integer."""
    unit = 10.0 ** max(0, math.floor(math.log10(value)) - 1)
    return unit * math.ceil(value / unit)


def _choose_suspects(located: list[LocatedSuspect], count: int) -> list[Suspect]:
    """Choose up to `count` areas for a wide search, in turn by signs of fast ice and by the weight of their failures.

    A tile gets a second probe only after every other tile with a suspect has had one.
    """
    remaining = list(located)
    probes_per_tile: Counter[tuple[int, ...]] = Counter()
    chosen = []
    for turn in range(min(count, len(remaining))):
        fewest = min(probes_per_tile[entry.tile] for entry in remaining)
        waiting = [entry for entry in remaining if probes_per_tile[entry.tile] == fewest]
        if turn % 2 == 0:
            best = max(waiting, key=lambda entry: entry.suspect.urgency())
        else:
            best = max(waiting, key=lambda entry: entry.suspect.weight)
        remaining.remove(best)
        probes_per_tile[best.tile] += 1
        chosen.append(best.suspect)
    return chosen


def _plan_window_reads(
    source: Windows, scenes: list[int], first: NDArray[np.int64], last: NDArray[np.int64]
) -> Callable[[], list[Window]]:
    """Return a function that reads some scenes of a lazily indexed cube, from the pixel `first` up to `last`."""
    rows = slice(int(first[0]), int(last[0]))
    columns = slice(int(first[1]), int(last[1]))
    image = restrict_scenes(source.image, scenes)
    mask = restrict_scenes(source.mask, scenes)
    windows = [(image[scene, ..., rows, columns], mask[scene, ..., rows, columns]) for scene in scenes]
    return partial(_read_windows, windows)


def _plan_chunk_reads(context: JobContext, scenes: list[int], block: BlockIndex) -> Callable[[], list[Window]]:
    """Return a function that computes the windows of some scenes that a block gets through Dask."""
    keys: list[Key] = [(array.name, *block) for array in context.inputs[-2:]]  # image and mask
    graph = context.graph.cull(set(keys)).to_dict()
    return partial(_read_chunks, graph, keys, scenes)


def _read_windows(windows: list[tuple[xr.Variable, xr.Variable]]) -> list[Window]:
    return [(np.asarray(image.values, np.float32), np.asarray(mask.values, np.uint8)) for image, mask in windows]


def _read_chunks(graph: dict[Key, Any], keys: list[Key], scenes: list[int]) -> list[Window]:
    images, masks = get_sync(graph, keys)
    return [(images[scene], masks[scene]) for scene in scenes]
