"""What a velocity says about a front: which way the ice flows, how fast, and how far it keeps its pattern.

A glacier matches from image to image, and loose melange does not. But rigid melange matches too, and ice fails under
cloud, so the prior is bounded: it chooses between edges that the image shows.
"""

from collections.abc import Iterator
from functools import lru_cache
from itertools import islice
from typing import NamedTuple

import geopandas as gpd
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from ... import flags
from ...core import grid, ground
from ...core._affine import apply_affine
from ...core._datasets.variables import DATES
from ...errors import ParameterError
from .advance import measure_speed
from .beyond import refuse_reversed, spread_layers
from .box import Box, Floats
from .tables import to_days

_LOST_COST = 3.0
"""The cost of a front beyond the end of the pattern. A rival is one within about 1, and a place without an edge costs
8."""
_KEPT_COST = 0.5
"""The cost of a front with matches beyond it. It must not decide alone, or the far side of rigid melange would win."""
_NEAR_DAYS = 30.0
"""A pair that does not hold a scene stands for it within this time: one missed pass of Landsat."""
_TRIES = 3
"""Pairs that are read on each side of a date, until one has matches on the glacier."""
_START_PX = 50
"""The beginning of the centreline, which lies on the glacier."""
_SHIFT_PX = 1.0
"""Raw matches hold the misregistration of their scenes, so a smaller displacement has no direction."""
_SLOWEST = 0.25
"""A surface that moves at less than this share of the glacier's speed is rock or fast sea ice."""
_CHIP_CELLS = 4
"""The width of a chip, if the velocity does not give it."""


class _Pattern(NamedTuple):
    """The extent to which one pair follows the glacier, in the box's points of its first scene."""

    end: Floats
    """(row, 1): the column at which the matches end; NaN in a row with too few."""
    is_lost: NDArray[np.bool_]
    """(row, column): where the surface was seen, and did not move with the glacier."""
    speed: float
    """The speed near the end of the matches [px/day]."""
    chip: float
    """The width of a chip [px]."""


class Expectation(NamedTuple):
    """The front that the pairs around a date suggest."""

    prior: Floats
    """(row, column): its log-likelihood."""
    speed: float
    """[px/day]; NaN without a pair."""
    end: Floats
    """(row,): the column at which the matched ice ends; NaN if unknown."""

    def measure_overshoot(self, columns: Floats) -> float:
        """Return how far a front lies beyond the matched ice [px]; 0 unless the matches object in most of its rows."""
        rows = np.flatnonzero(np.isfinite(columns))
        is_beyond = self.prior[rows, columns[rows].astype(np.intp)] < -_KEPT_COST
        return float(np.nanmean(columns - self.end)) if is_beyond.sum() > rows.size / 2 else 0.0


class Flow:
    """A velocity at the points of `Box.lay_out`, `spacing` metres apart. One layer of the box is read at a time."""

    def __init__(self, velocity: xr.Dataset, box: Box, x: Floats, y: Floats, spacing: float) -> None:
        cells = grid.geobox_of(velocity)
        if cells.crs != box.geobox.crs and cells.crs is not None and box.geobox.crs is not None:
            x, y = box.geobox.crs.transformer_to_crs(cells.crs)(x, y)
        columns, rows = apply_affine(~cells.affine, x, y)
        self._is_inside = (rows >= 0) & (rows < cells.height) & (columns >= 0) & (columns < cells.width)
        if not self._is_inside.any():
            raise ParameterError("centreline", rule="must lie on the velocity's grid", fix="check its coordinates")
        row, column = (index[self._is_inside].astype(np.intp) for index in (rows, columns))
        self._window = {"y": slice(row.min(), row.max() + 1), "x": slice(column.min(), column.max() + 1)}
        self._cells = row - row.min(), column - column.min()
        self._heading = np.arctan2(np.gradient(y, axis=1), np.gradient(x, axis=1))
        self._box = Box.along(gpd.GeoSeries([box.curve], crs=str(box.geobox.crs)), box.width, cells)
        self._spacing = spacing
        self._cell = ground.pixel_size(cells)
        self._periods: Floats = np.empty((0, 2))
        if "mid_date" not in velocity.dims and "mid_date" in velocity.coords and velocity["vx"].ndim == 2:
            velocity = velocity.expand_dims("mid_date")
        if "mid_date" in velocity.dims and all(name in velocity.variables for name in DATES):
            # An update appends its pairs, and must give the fronts of a fresh run.
            periods = to_days(np.column_stack([velocity[name].values for name in DATES]))
            order = np.lexsort(periods.T)
            velocity = velocity.isel(mid_date=order)
            self._periods = periods[order]
        self._velocity = velocity
        self._pattern_of = lru_cache(4 * _TRIES)(self._trace_pattern)

    def check_direction(self) -> None:
        """Refuse a centreline against which the ice clearly flows."""
        layers = spread_layers(self._velocity)
        counts = np.zeros(3)
        for index in np.ndindex(*map(len, layers.values())):
            layer = {dim: int(layers[dim][k]) for dim, k in zip(layers, index, strict=True)}
            maps = self._read(layer)
            days = np.ptp(self._periods[layer["mid_date"]]) if self._periods.size else grid.YEAR_DAYS
            moved = maps["along"] * days
            least = np.maximum(np.abs(maps["across"]) * days, _SHIFT_PX)
            counts += [np.sum(moved > least), np.sum(moved < -least), np.isfinite(moved).sum()]
        forward, backward, matched = counts
        if backward > max(3 * forward, matched / 4):
            refuse_reversed()

    def measure_speed(self, column: float) -> float:
        """Return the speed of the fastest ice behind a column [px/day], from a few layers; NaN without vectors."""
        return measure_speed(self._velocity, self._box, column * self._spacing) / self._spacing / grid.YEAR_DAYS

    def expect_front(self, day: float) -> Expectation:
        """Return what the matches say of the front on a date."""
        columns = np.arange(self._heading.shape[1])
        costs = np.full((2, *self._heading.shape), np.nan)
        speed = np.nan
        farthest = np.full(len(self._heading), np.nan)
        for pair, pattern in self._choose_pairs(day):
            first, last = self._periods[pair]
            # A chip with a corner over the front may match or fail, and ice that calves during the pair fails.
            corner = pattern.chip / 2**0.5
            reach = round(corner + pattern.speed * (max(day, first, last) - first))
            lost = np.cumsum(pattern.is_lost & (columns > pattern.end), axis=1)[:, np.maximum(columns - reach, 0)]
            end = pattern.end + pattern.speed * (min(day, max(first, last)) - first)
            shares = np.clip(np.stack([lost, end - corner - columns]) / (pattern.chip / 2), 0, 1)
            # Calving or cloud spoils the pair on one side of the date, so only what both say counts.
            costs = np.fmin(costs, np.where(np.isfinite(pattern.end), shares, np.nan))
            speed = float(np.fmax(speed, pattern.speed))
            farthest = np.fmax(farthest, end[:, 0])
        return Expectation(-np.nan_to_num(_LOST_COST * costs[0] + _KEPT_COST * costs[1]), speed, farthest)

    def _choose_pairs(self, day: float) -> Iterator[tuple[int, _Pattern]]:
        """Yield the nearest and shortest pair with a pattern before a date, and that after it."""
        away = np.abs(self._periods - day)
        order = np.lexsort((away.max(1), away.min(1).round()))
        is_near = away.min(1) <= _NEAR_DAYS
        is_before = self._periods.mean(1) < day
        for is_wanted in (is_near & is_before, is_near & ~is_before):
            pairs = order[is_wanted[order]][:_TRIES].tolist()
            yield from islice(((pair, pattern) for pair in pairs if (pattern := self._pattern_of(pair))), 1)

    def _trace_pattern(self, pair: int) -> _Pattern | None:
        """Find where the matches of a pair end; None if it has too few on the glacier."""
        maps = self._read({"mid_date": pair})
        days = np.ptp(self._periods[pair])
        # A cell that is masked, filled, or flagged as beyond an earlier front is neither kept nor lost.
        flag = np.nan_to_num(maps.get("flag", np.zeros(1))).astype(np.uint16)
        is_matched = np.isfinite(maps["along"]) & ~flags.has(flag, flags.INTERPOLATED)
        if not is_matched.any():
            return None
        is_start = is_matched & (np.cumsum(is_matched.any(0)) <= _START_PX)
        least = np.maximum(_SLOWEST * np.median(maps["along"][is_start]), np.abs(maps["across"]) / 2)
        is_kept = is_matched & ((least - maps["along"]) * days < _SHIFT_PX)
        is_lost = (is_matched | flags.failed(flag)) & ~is_kept
        chips = maps.get("chip_size_width", np.zeros(is_kept.shape))[is_kept]
        chip = float(np.median(chips[chips > 0]) if (chips > 0).any() else _CHIP_CELLS * self._cell) / self._spacing
        balance = np.cumsum(is_kept.astype(np.int8) - is_lost, axis=1)
        end = np.where(balance.max(1) >= chip, balance.argmax(1), np.nan)[:, None]
        if np.isfinite(end).mean() < 0.5:
            return None
        behind = end - np.arange(is_kept.shape[1])
        speed = np.median(maps["along"][is_kept & (behind >= 0) & (behind < 2 * chip)])
        return _Pattern(end, is_lost, max(float(speed), 0.0), chip)

    def _read(self, layer: dict[str, int]) -> dict[str, Floats]:
        """Return a layer at the box's points, with its velocity `along` and `across` the box [px/day]."""
        names = [name for name in ("vx", "vy", "flag", "chip_size_width") if name in self._velocity]
        window = self._velocity[names].isel({**layer, **self._window}).compute()
        maps = {name: np.full(self._heading.shape, np.nan) for name in names}
        for name, values in maps.items():
            values[self._is_inside] = np.broadcast_to(window[name].values, window["vx"].shape)[self._cells]
        vx, vy = (maps.pop(name) / self._spacing / grid.YEAR_DAYS for name in ("vx", "vy"))
        east = np.cos(self._heading)
        north = np.sin(self._heading)
        return maps | {"along": vx * east + vy * north, "across": vy * east - vx * north}
