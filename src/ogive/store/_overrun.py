"""The warning that the ice has left the search range, with a value that is enough.

    task of a block ──suspects──► ledger row ──a few of them──► probe of the images ──► warning, kept in the ledger

Sound matches name no suspect, and nothing is read. Cloud, water and changed surfaces do, and the probe finds no motion.
"""

import logging
import math
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import cloudpickle
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ..core import grid as grids
from ..core import options
from ..core._inputs.untrusted import stumbles
from ..core._storage import storage_of
from ..core._storage._ledger import Books, seal, unseal
from ..cube import quality
from ..cube._subset import with_only
from ..kernels import NCC
from ._graph import values_of
from ._probe import CHIP, extract_texture, find_patches
from ._range import SearchRange, search_range, sizes_itself
from ._suspects import NEAR_LIMIT, Limits, urgency
from ._tasks import BlockGrid, unpacked
from .explain import matching_of, pairs_of

if TYPE_CHECKING:
    import icechunk

log = logging.getLogger("ogive")

NOTE = "search.txt"
"""The warning in the ledger; no `.json`, which would be a row."""
FASTEST_ICE, RADIUS = 20_000.0, (64, 192)
"""The probe searches for ice of this speed [meter/year], above that of Sermeq Kujalleq in summer, within these bounds
[px]; and always twice as far as the kernel. A kernel that searches so far itself has failed for other reasons."""
SPARE = 1.5
"""The range that is advised, per displacement that was seen: the probe sees neither every place nor every season."""
_PROBES, _BLOCKS_PER_PROBE = (4, 16), 8
"""Fewest and most suspects that are probed, and blocks that pay for one more: a probe costs less than a pair."""
_WINDOW = 1024
"""Pixels of image 1 that a probe reads on each side of its first seed, at most."""

Scenes = list[tuple[NDArray[np.float32], NDArray[np.uint8]]]


class Overrun(NamedTuple):
    """Ice that was seen at or beyond the range of a pair."""

    pair: int
    pixels: float
    """Largest displacement along an axis; with a prior, counted from it."""
    cell: tuple[int, int]


@dataclass(frozen=True)
class RangeCheck:
    """Compares the matches of a lazy velocity with the range of its kernel.

    Parameters
    ----------
    grid : BlockGrid
        Of the velocity.
    job : dict
        From `matching_of`.
    searched : SearchRange
    """

    grid: BlockGrid
    job: dict[str, Any]
    searched: SearchRange

    @classmethod
    def of(cls, grid: BlockGrid) -> "RangeCheck | None":
        """The check of a dataset; None unless it holds all that `track` has matched, and in a known range."""
        job = matching_of(grid.ds)
        if job is None or grid.dims != ("mid_date", "y", "x"):
            return None
        shape = (job["blocks"].pairs, *job["blocks"].cells)
        if any(name not in grid.lazy or grid.lazy[name].shape != shape for name in ("vx", "vy", "flag")):
            return None
        searched = search_range(grid.ds, job["kernel"]) if grid.lazy["flag"].dtype == np.uint16 else None
        return None if searched is None else cls(grid, job, searched)

    def limits(self, index: tuple[int, ...]) -> Limits:
        """What the task of a block needs to name its suspects."""
        first = self._corner(index)[0]
        pairs = slice(first, first + self.grid.chunks[0][index[0]])
        own = SearchRange(self.searched.pixels[pairs], self.searched.days[pairs], self.searched.pixel_size)
        speeds = own.speeds if self.job["prior"] is None else np.full(own.days.shape, np.inf)
        # Pixels on the ground and on the map differ a little.
        is_short = own.pixels < 0.95 * np.minimum(_fastest_ice(own.days, own.pixel_size), RADIUS[1])
        return Limits(speeds.astype(np.float32), own.days.astype(np.float32), is_short, self.job["kernel"].step)

    def warn(
        self,
        suspects: Mapping[tuple[int, ...], list[dict[str, Any]]],
        books: Books,
        spread: Callable[..., Iterator[tuple[str, Any]]],
    ) -> None:
        """Probe some suspects of the blocks where these were computed; log and record what the user should know."""
        try:
            located = [self._locate(suspect, index) for index in sorted(suspects) for suspect in suspects[index]]
            chosen = _choose(located, min(_PROBES[0] + self.grid.count // _BLOCKS_PER_PROBE, _PROBES[1]))
            settings = asdict(options.current())
            tasks = ((f"probe.{k}", (cloudpickle.dumps(self._probe(s)), settings)) for k, s in enumerate(chosen))
            outcomes = [outcome for _, outcome in spread(_run_probe, tasks)] if chosen else []
            for error in (outcome for outcome in outcomes if isinstance(outcome, BaseException)):
                log.info("%s: the search range was not checked everywhere: %s", books.target.name, error)
            overruns = [outcome for outcome in outcomes if isinstance(outcome, Overrun)]
            if sizes_itself(self.job["kernel"]):
                reached = [s for s in located if s["at_limit"]]
                overruns += [
                    Overrun(s["pair"], s["used"] * self.searched.pixels[s["pair"]], s["seeds"][0]) for s in reached
                ]
                overruns = [overrun for overrun in overruns if not self._has_shorter_pairs(overrun)]
            if overruns:
                text = self._describe(sorted(overruns))
                log.warning("%s: %s", books.target.name, text)
                books.place.put(NOTE, seal({"warning": text}))
        except Exception as error:  # the matches are written, and advice must not undo that
            log.info("%s: the search range was not checked: %s", books.target.name, error)

    def _corner(self, index: tuple[int, ...]) -> list[int]:
        """First pair, row and column of a block."""
        return [sum(sizes[:k]) for sizes, k in zip(self.grid.chunks, index, strict=True)]

    def _locate(self, suspect: dict[str, Any], index: tuple[int, ...]) -> dict[str, Any]:
        """A suspect whose pair and seeds are counted within the dataset."""
        pair, top, left = self._corner(index)
        seeds = [(top + row, left + column) for row, column in suspect["seeds"]]
        return suspect | {"pair": pair + suspect["pair"], "seeds": seeds, "tile": index[1:]}

    def _probe(self, suspect: dict[str, Any]) -> "Probe":
        """The task that inspects a suspect."""
        pair, blocks, prior = suspect["pair"], self.job["blocks"], self.job["prior"]
        pixels, days = self.searched.pixels[pair], self.searched.days[pair]
        radius = max(np.clip(_fastest_ice(days, self.searched.pixel_size), *RADIUS), 2 * pixels)
        radius = math.ceil(radius + (0 if prior is None else self.job["kernel"].prior))
        seeds = np.array(suspect["seeds"]) * blocks.step + blocks.step // 2
        seeds = seeds[np.abs(seeds - seeds[0]).max(1) <= _WINDOW]
        # Patches grow beyond their seeds.
        first = np.maximum(seeds.min(0) - 4 * CHIP - radius, 0)
        last = np.minimum(seeds.max(0) + 4 * CHIP + radius, np.multiply(blocks.cells, blocks.step))
        scenes = [int(scene) for scene in pairs_of(self.grid.ds, self.job, pair)[0, :2]]
        if (source := self.job["source"]) is not None:
            window = (..., *map(slice, first.tolist(), last.tolist()))
            parts = [[with_only(v, scenes)[(k, *window)] for v in (source.image, source.mask)] for k in scenes]
            read: Callable[[], Scenes] = partial(_read_windows, parts)
        else:  # a cube in Dask chunks: the window that the block had
            tile = [int(k) for k in seeds[0] // (blocks.tile * blocks.step)]
            first = np.array([blocks.window(axis, k)[0] for axis, k in enumerate(tile)])
            operands = zip(self.job["names"][-2:], self.job["operands"][-2:], strict=True)
            keys = [(name, *[0] * (len(axes) - 2), *tile) for name, axes in operands]
            read = partial(_read_chunks, self.grid.lazy["vx"].data.dask.cull(set(keys)).to_dict(), keys, scenes)
        expected = None
        if prior is not None:
            top, left = first_cell = np.maximum(first // blocks.step, 0)
            expected = prior.window(pair, top, left, tuple(last // blocks.step - first_cell)), first_cell - prior.margin
        return Probe(read, first, seeds, radius, pair, pixels, blocks.step, expected)

    def _has_shorter_pairs(self, overrun: Overrun) -> bool:
        """Whether a quarter of the pairs can measure this ice: then the long ones are there for slower ice."""
        ranges, days, _ = self.searched
        return bool(np.mean(ranges / days >= SPARE * overrun.pixels / days[overrun.pair]) >= 0.25)

    def _describe(self, overruns: list[Overrun]) -> str:
        """The warning: what was seen, and which parameters are enough for the longest pair."""
        kernel, (ranges, days, pixel_size) = self.job["kernel"], self.searched
        worst = max(overruns, key=lambda overrun: overrun.pixels / days[overrun.pair])
        rate = worst.pixels / days[worst.pair]
        speed = rate * pixel_size * grids.YEAR_DAYS
        enough = 4 * math.ceil((SPARE * rate * days.max() + 1) / 4)
        x, y = (float(self.grid.ds[axis][k]) for axis, k in zip("xy", worst.cell[::-1], strict=True))
        seen = (
            f"near x={x:.0f}, y={y:.0f} the surface moves {worst.pixels:.0f} px or more in {days[worst.pair]:.3g} days "
            f"({speed:.0f} m/yr){'' if self.job['prior'] is None else ' away from the prior'}"
        )
        harm = "Faster ice is missing from the result, or has wrong values"
        if not sizes_itself(kernel):
            is_plain = type(kernel) is NCC and self.job["prior"] is None and "stack_count" not in self.grid.ds
            other = ", or with the kernel multipass, which sizes its search itself" * is_plain
            return (
                f"search={kernel.search} is too short: {seen}. {harm}. Fix: match again with search={enough}, for "
                f"pairs of up to {days.max():.3g} days{other}"
            )
        fixes = [f"max_speed={_round_up(SPARE * speed):.0f}"] if SPARE * speed > kernel.max_speed else []
        fixes += [f"max_shift={enough}"] if enough > kernel.max_shift else []
        return (
            f"the ice reaches the end of the search range of {ranges[worst.pair]:.0f} px: {seen}. {harm}. Fix: match "
            f"again with {' and '.join(fixes)}"
        )


@dataclass(frozen=True)
class Probe:
    """A wide search in a window of one pair.

    Parameters
    ----------
    read : callable
        Gives pixels and mask bits of the window in both scenes.
    corner : (2,) int
        First row and column of the window in the cube.
    seeds : (n, 2) int
        Pixels of the cube at which to begin.
    radius : int
        Of the wide search [px].
    pair : int
    limit : float
        Range of the kernel [px].
    step : int
        Pixels of a cell.
    prior : ((2, ny, nx) float32, (2,) int), optional
        Displacements that the kernel has searched around [px], and their first cell.
    """

    read: Callable[[], Scenes]
    corner: NDArray[np.int64]
    seeds: NDArray[np.int64]
    radius: int
    pair: int
    limit: float
    step: int
    prior: tuple[NDArray[np.float32], NDArray[np.int64]] | None

    def search(self) -> Overrun | None:
        """The fastest chip of all patches that extend beyond the range; None if there is no such patch."""
        first, second = (
            extract_texture(image if image.ndim == 2 else image.mean(0), quality.usable(mask))
            for image, mask in self.read()
        )
        seeds = [(int(row), int(column)) for row, column in self.seeds - self.corner]
        overruns = []
        for patch in find_patches(
            first, second, seeds, self.radius, NEAR_LIMIT * self.limit if self.prior is None else 0
        ):
            cells = np.maximum((np.array(list(patch)) + self.corner + CHIP // 2) // self.step, 0)
            pixels = np.abs(np.array(list(patch.values())) - self._expected(cells)).max(1)
            # A peak on the rim of the window is rejected already. One chip alone may have joined by chance.
            if np.count_nonzero(pixels >= self.limit - 0.5) >= 2:
                row, column = cells[np.argmax(pixels)].tolist()
                overruns.append(Overrun(self.pair, float(pixels.max()), (row, column)))
        return max(overruns, default=None)

    def _expected(self, cells: NDArray[np.int64]) -> NDArray[np.float32]:
        """The centres of the kernel's search at some cells, (n, 2) [px]."""
        if self.prior is None:
            return np.zeros(cells.shape, np.float32)
        shifts, first_cell = self.prior
        rows, columns = np.clip(cells - first_cell, 0, np.subtract(shifts.shape[1:], 1)).T
        return np.asarray(np.nan_to_num(shifts[:, rows, columns].T))


def search_warning(path: "str | Path | icechunk.Repository") -> str | None:
    """The warning that `write` gave because the ice has left the search range of the matches in a store.

    Parameters
    ----------
    path : path, URL or icechunk.Repository

    Returns
    -------
    str or None
        What was seen, and parameters that are enough; None if there was no such warning. No image is read.
    """
    return recorded_warning(Books(storage_of(path)))


def recorded_warning(books: Books) -> str | None:
    """The warning in a ledger; None where there is none, or it cannot be read."""
    try:
        return str(unseal(books.place.get(NOTE))["warning"])
    except stumbles(FileNotFoundError):
        return None


def repeat_warning(books: Books) -> None:
    """Log the warning of a finished store again."""
    if text := recorded_warning(books):
        log.warning("%s: %s", books.target.name, text)


def _fastest_ice(days: Any, pixel_size: float) -> Any:
    """Its displacement [px]."""
    return FASTEST_ICE * days / grids.YEAR_DAYS / pixel_size


def _round_up(value: float) -> float:
    """To two digits, or a whole number."""
    unit = 10.0 ** max(0, math.floor(math.log10(value)) - 1)
    return unit * math.ceil(value / unit)


def _choose(suspects: list[dict[str, Any]], count: int) -> list[dict[str, Any]]:
    """In turns the most urgent suspect and the largest gap in a clear pair; no tile twice while others wait."""
    left, chosen, turns = list(suspects), [], Counter[tuple[int, ...]]()
    for k in range(min(count, len(left))):
        rank = (lambda s: (s["weight"],)) if k % 2 else urgency
        best = max(left, key=lambda s: (-turns[s["tile"]], *rank(s)))
        left.remove(best)
        chosen.append(best)
        turns[best["tile"]] += 1
    return chosen


def _run_probe(blob: bytes, settings: dict[str, float]) -> Overrun | Exception | None:
    """The body of a task, which must not raise."""
    try:
        with options.using(**settings):
            overrun: Overrun | None = unpacked(blob).search()
    except Exception as error:  # the driver logs it
        return RuntimeError(f"{type(error).__name__}: {error}")
    return overrun


def _read_windows(parts: list[list[xr.Variable]]) -> Scenes:
    return [(np.asarray(image.values, np.float32), np.asarray(mask.values, np.uint8)) for image, mask in parts]


def _read_chunks(graph: dict[Any, Any], keys: list[Any], scenes: list[int]) -> Scenes:
    images, masks = values_of(graph, keys)
    return [(images[scene], masks[scene]) for scene in scenes]
