"""The mean of one place: at each time, over a period, and its change between two periods."""

import calendar
from collections.abc import Iterator
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ..core._velocity.error_parts import drift_fraction
from ..invert._map_dataset import pool_correlation
from ._footprint import Footprint
from ._gaps import Pattern, fill_variance, fit_pace, fit_pattern, misfit, unseen_of
from ._pace import read_pace_gain
from ._periods import Average, Errors, Period, change_errors, estimate_season_bias, match_months, mean_errors
from ._source import AreaInput, Vectors
from ._speed import Squares, widening
from ._variance import Coupling, coupling_of, split_series

Float = NDArray[np.float64]
Index = NDArray[np.int64]
Columns = dict[str, Any]

AT_ONCE = 2**18
"""Vectors of a place that are worked on together: some 100 MB."""
LEAST_VALID = 0.25
"""Share of its cells that must be valid for a pair or window to count in a period."""
RARELY = 0.1
"""Cells that are valid less often than this share of the best cell count as never seen: they hold chance matches."""
_ALIKE = 3
"""Pairs or windows that count as one where their mean shows the bends: they share images."""
_MAX_EXTENSION = 2.0
"""The cells that were seen say too little about a place that is so many times faster or slower than they are."""
_UNSEEN_CHANGE = 0.25
"""Change of ice that is never seen, as a share of how far its velocity may differ from that of the rest."""


def find_seen_cells(source: AreaInput, block: NDArray[Any], times: Index) -> NDArray[np.bool_]:
    """Find the cells of `block` (layers, T, n) that are valid at enough of these times."""
    count = np.zeros(block.shape[2], np.int64)
    for part in _slabs(len(times), block.shape[2]):
        count += source.times.valid(block[:, times[part]]).sum(axis=0)
    return count >= max(RARELY * int(count.max()), 1)


def extend_to_place(columns: Columns, mean_flow: Float, weights: Float, seen: NDArray[np.bool_]) -> Columns:
    """Scale the velocities of the seen cells to those of the whole place, as its mean map (3, n) compares the two.

    Years, months and changes each lack other cells, often the fastest. So they would disagree without this.
    """
    speed = np.hypot(*mean_flow[:2])
    mapped = weights * (speed > 0)
    if not (mapped * seen).any():
        return columns
    factor = np.average(speed, weights=mapped) / np.average(speed, weights=mapped * seen)
    factor = np.clip(factor, 1 / _MAX_EXTENSION, _MAX_EXTENSION)
    return {name: values if name in ("cover", "note") else factor * values for name, values in columns.items()}


def _sample(count: int, cells: int) -> slice:
    """Select as many of the cells as fit into memory with all times."""
    return slice(None, None, -(-count * cells // AT_ONCE))


def _slabs(count: int, cells: int) -> Iterator[slice]:
    step = max(1, AT_ONCE // cells)
    return (slice(start, start + step) for start in range(0, count, step))


class _PeriodMean(NamedTuple):
    """A place's mean over a period, with its errors, field (2, 1, n), noise (1, n), filling (2, 1) and cover."""

    average: Average
    errors: Errors
    field: Float
    noise: Float
    filling: Float
    cover: float


class Place:
    """The means of a place at some times, with the parts of their errors.

    Parameters
    ----------
    source : AreaInput
    cells : Footprint
    block : (layers, T, n) array
        As `gather` gives it.
    times : (W,) int
        The times that count, in order.
    seen : (n,) bool
        The cells that count: at least one, each valid at one of these times.
    """

    def __init__(
        self, source: AreaInput, cells: Footprint, block: NDArray[Any], times: Index, seen: NDArray[Any]
    ) -> None:
        self._source = source
        self._block = block
        self._times = times
        self._seen = np.flatnonzero(seen)
        self._side = float(np.sqrt(source.cell[0] * source.cell[1]))
        self._unseen = unseen_of(cells, seen, max(source.correlation.chip / self._side, 1.0))
        self._share = float(cells.weights[seen].sum())
        self._cells = cells.select(seen)._replace(weights=cells.weights[seen] / self._share)
        self._coupling = coupling_of(self._cells, source.correlation, source.cell)
        self._parts = list(_slabs(len(times), len(self._seen)))
        self._whole = self._read(slice(None), self._seen) if len(self._parts) == 1 else None
        self._local, self._common = self._split()
        self._pattern: Pattern | None = None
        if self._whole is None or (self._whole.valid.any(axis=1) & ~self._whole.valid.all(axis=1)).any():
            some = _sample(len(times), len(self._seen))
            pace = fit_pace(self._whole or self._read(slice(None), self._seen[some]), self._cells.weights[some])
            self._factor = pace.factor
            self._pattern = fit_pattern(self._vectors, self._parts, self._cells.weights, pace)
        self._summarize()

    def _split(self) -> tuple[Float, Float]:
        """Shares (W,) of the noise that vary from cell to cell, and that are common to all."""
        times = self._source.times
        count = self._block.shape[1]
        if times.kind == "pairs" or times.states_common_error:
            return np.ones(len(self._times)), np.zeros(len(self._times))
        # All windows of the block show how its errors divide: a period may have only one.
        some = _sample(count, len(self._seen))
        vectors = self._whole if len(self._times) == count else None
        vectors = vectors or times.vectors(self._block[:, :, self._seen[some]])
        local, common = split_series(vectors, self._cells.weights[some], self._coupling.mean)
        # The errors of an older series lack registration, which the motion across the flow then supplies.
        return local[self._times], np.minimum(common[self._times], 1.0 if times.current else np.inf)

    def _read(self, part: Any, cells: Index) -> Vectors:
        times = self._times[part]
        return self._source.times.vectors(self._block[:, times[:, None], cells], times)

    def _vectors(self, part: Any) -> Vectors:
        if self._whole is None:
            return self._read(part, self._seen)
        return Vectors._make(layer[..., part, :] for layer in self._whole)

    def _fill_gaps(self, vectors: Vectors, part: Any) -> tuple[Float, Float]:
        """Values (2, t, n) without gaps, and the noise (t, n) that varies from cell to cell."""
        noise = np.sqrt((vectors.noise**2).mean(axis=0) * self._local[part, None])
        if self._pattern is None:
            return vectors.values, noise
        weights = self._cells.weights
        model = misfit(vectors, weights, self._pattern.values, self._factor[part])[0]
        usual = noise @ weights / np.maximum(vectors.valid @ weights, 1e-300)
        return np.where(vectors.valid, vectors.values, model), np.where(vectors.valid, noise, usual[:, None])

    def _summarize(self) -> None:
        """The place as one series of `Vectors`, with its cover, sizes and variance of filling."""
        weights = self._cells.weights
        rows = []
        flow = np.zeros((2, len(weights)))
        flow_noise = np.zeros(len(weights))
        total = 1e-300
        # The smoothing of a chip keeps its sign along a margin and changes it across.
        aligned = 1.0 if self._cells.normals is not None else float(np.sqrt(weights @ self._coupling.overlap))
        for part in self._parts:
            vectors = self._vectors(part)
            cover = vectors.valid @ weights
            divisor = np.maximum(cover, 1e-100)
            average = Vectors._make(layer @ weights / divisor for layer in vectors)
            noise = average.noise
            image = average.image
            # Noisy cells decide how the noise of the place averages over time.
            shares = (vectors.persistence[0] > 0) * vectors.noise.sum(axis=0) * weights
            persistence = (vectors.persistence * shares).sum(axis=-1) / np.maximum(shares.sum(axis=-1), 1e-100)
            memory = np.expm1(np.log1p(vectors.memory) @ weights / divisor)  # that of a stagnant margin has no bound
            variance = self._local[part] * self._coupling.variance(vectors.noise, divisor)
            unpaced = variance + self._common[part] * noise**2
            at = self._times[part]
            gain = read_pace_gain(
                self._source.times, self._block[:, at[:, None], self._seen], at, vectors.valid, weights
            )
            variance = gain.blend(unpaced, noise)
            season = average.season * np.sqrt(1 - gain.cover)
            persistence = gain.blend_years(persistence, unpaced, variance)
            (values, local) = self._fill_gaps(vectors, part)
            filling = np.zeros(variance.shape)
            precision = cover / np.maximum((noise**2 + image**2).sum(axis=0), 1e-12)
            flow = flow + precision @ values
            flow_noise = flow_noise + precision**2 @ local**2
            total += precision.sum()
            if self._pattern is not None:
                filling = fill_variance(vectors, weights, self._pattern, self._factor[part], variance + image**2)
            scale = np.sqrt(variance.sum(axis=0) / np.maximum((noise**2).sum(axis=0), 1e-300))
            means = (
                values @ weights,
                np.sqrt(variance),
                image,
                average.neighbours * np.sqrt(aligned),
                season,
                average.all_pairs,
            )
            sizes = np.sqrt(values**2 @ weights)
            lasting = (self._average_level(vectors, divisor), average.common_level, average.timing)
            rows.append((cover, *means, average.displacement * scale, memory, persistence, *lasting, sizes, filling))
        self._cover, *layers, self._sizes, self._filling = (
            np.concatenate(layer, axis=-1)[..., None] for layer in zip(*rows, strict=True)
        )
        self._series = Vectors(self._cover > 0, *layers)
        self._squares = Squares(self._cells, self._source.correlation.covariance, self._side)
        self._straighten(flow / total, np.sqrt(_ALIKE * flow_noise) / total)

    def _average_level(self, vectors: Vectors, cover: Float) -> Float:
        """Return 1 sigma (2, t) of the level of the place. Its local part averages out as it does in the mean map."""
        common = vectors.common_level @ self._cells.weights / cover
        local = np.sqrt(np.maximum(vectors.level**2 - vectors.common_level**2, 0))
        if not local.any():
            return common
        return np.sqrt(common**2 + self._map_coupling.variance(local, cover))

    @cached_property
    def _map_coupling(self) -> Coupling:
        return coupling_of(self._cells, pool_correlation(self._source.correlation, self._side), self._source.cell)

    def _straighten(self, flow: Float, noise: Float) -> None:
        """Learn the bends of the place from the mean map, so that all windows share them; or else from its own flow."""
        mean = self._source.times.read_mean_flow(self._block)[:, self._seen]
        # The noise that a cell has in all its windows alike does not show in them, and would pass for bends.
        if mean.any():
            self._squares.straighten(mean[:2], mean[2], is_complete=True)
        elif np.count_nonzero(self._cover) > _ALIKE:
            self._squares.straighten(flow, noise)

    def at_times(self) -> Columns:
        """The means at each time."""
        series = self._series
        spans = self._source.times.spans[self._times]
        rows = []
        drift = (drift_fraction(np.diff(spans)) * series.season) ** 2
        lasting = series.all_pairs**2 + series.level**2
        noise = (series.noise**2 + series.image**2 + drift + lasting + series.timing**2)[..., 0]
        for part in self._parts:
            errors = Errors(noise[:, part], series.neighbours[:, part, 0] ** 2)
            rows.append(self._columns(*self._fill_gaps(self._vectors(part), part), errors, self._filling[:, part, 0]))
        columns = {name: np.concatenate([row[name] for row in rows]) for name in rows[0]}
        return columns | {"cover": self._share * self._cover[:, 0]}

    def over(self, periods: list[Period]) -> Columns:
        """The means over periods."""
        means = [self._period(period) for period in periods]
        errors = Errors(*(np.hstack(parts) for parts in zip(*(m.errors for m in means), strict=True)))
        # Other years may show a stronger season in the missing months than the errors assume.
        members = [(period, *self._members(period)) for period in periods]
        days = np.hstack([period.sum_months(valid) for period, _, valid in members])
        sums = np.dstack([period.sum_months(valid, self._sizes[:, at]) for period, at, valid in members])
        least = estimate_season_bias(periods, days, sums) ** 2 + np.hstack([m.average.neighbours for m in means]) ** 2
        errors = errors._replace(flow=np.maximum(errors.flow, least))
        field = np.hstack([m.field for m in means])
        filling = np.hstack([m.filling for m in means])
        columns = self._columns(field, np.vstack([m.noise for m in means]), errors, filling)
        return columns | {"cover": np.array([m.cover for m in means])}

    def smoothing_error(self, periods: list[Period]) -> Float:
        """Return the error that only neighbours share, the chip's smoothing, in each period or else at each time."""
        parts = [self._period(period).average.neighbours for period in periods]
        return np.asarray(np.hypot(*(np.hstack(parts) if periods else self._series.neighbours[..., 0])))

    def change_to(self, later: "Place", before: Period, after: Period) -> Columns:
        """The change from this place to the same cells at later times, in the months that both hold."""
        months = match_months([before, after], [self._members(before)[1], later._members(after)[1]])
        first = self._period(before, months[0])
        second = later._period(after, months[1])
        errors = change_errors(first.average, second.average)
        weights = self._cells.weights
        (speed_before, bends), (speed_after, later_bends) = (
            place._speed(m.field, m.noise) for place, m in ((self, first), (later, second))
        )
        channels = [self._channels(m.field) for m in (first, second)]
        difference = channels[1] - channels[0]
        noise = (first.noise**2 + second.noise**2) @ weights
        sizes = difference**2 + _UNSEEN_CHANGE**2 * channels[0] ** 2
        unseen = self._unseen.variance(weights, difference, noise, np.maximum(sizes @ weights - noise, 0.0))
        unseen[2] += np.maximum(bends, later_bends)
        errors = errors._replace(flow=errors.flow + first.filling + second.filling)
        share_x = _share_x(np.hstack([first.field, second.field]), weights).mean()
        means = difference @ weights
        variances = np.array([m.errors.noise.sum(axis=0) for m in (first, second)])
        along = errors.along(share_x) * widening(np.array([speed_before, speed_after]), variances).mean(axis=0)
        dropped = ", ".join(calendar.month_abbr[k + 1] for k in range(12) if not months[:, k].all())
        columns: Columns = {
            "note": dropped and f"compared without {dropped}",
            "v_before": speed_before,
            "v_after": speed_after,
            "cover": np.array([min(first.cover, second.cover)]),
        }
        columns |= {"dv": speed_after - speed_before, "dv_error": np.sqrt(along**2 + unseen[2])}
        components = np.sqrt(errors.components() ** 2 + unseen[:2])
        columns |= {"dvx": means[0], "dvy": means[1], "dvx_error": components[0], "dvy_error": components[1]}
        if self._cells.normals is not None:
            error = np.sqrt(errors.along(_share_x(self._cells.normals, weights)) ** 2 + unseen[3])
            columns |= {"dv_normal": means[3], "dv_normal_error": error}
        return columns

    def _members(self, period: Period) -> tuple[Index, NDArray[np.bool_]]:
        """Positions (W,) of the times of a period, and which of them (W, 1) have enough cells to count."""
        at = np.searchsorted(self._times, period.members)
        return at, self._cover[at] >= LEAST_VALID

    def _period(self, period: Period, months: Float | None = None) -> _PeriodMean:
        at, valid = self._members(period)
        series = Vectors(valid, *(layer[..., at, :] for layer in self._series[1:]))
        average = period.average(series, self._sizes[:, at], months)
        shares = average.weights[:, 0]
        field = np.zeros((2, 1, len(self._seen)))
        noise = np.zeros((1, len(self._seen)))
        for part in _slabs(len(at), len(self._seen)):
            values, local = self._fill_gaps(self._vectors(at[part]), at[part])
            field[:, 0] += shares[part] @ values
            noise += shares[part] @ local
        # The cells gain from the mean over time as much as the place does.
        alone = (shares @ np.hypot(series.noise, series.image)) ** 2
        noise *= np.sqrt(average.variance.sum() / max(alone.sum(), 1e-300))
        # A gap may recur or not: take the mean of the variances for independent and for fully correlated fills.
        filling = shares**2 @ self._filling[:, at] + (shares @ np.sqrt(self._filling[:, at])) ** 2
        cover = self._share * float(average.seen[0] * (shares @ self._cover[at, 0]))
        return _PeriodMean(average, mean_errors(average), field, noise, filling / 2, cover)

    def _channels(self, field: Float) -> Float:
        """vx, vy, speed and, of a line, the normal component, (3 or 4, t, n)."""
        normals = self._cells.normals
        across = [] if normals is None else [np.einsum("cn,ctn->tn", normals, field)]
        return np.stack([*field, np.hypot(*field), *across])

    def _speed(self, field: Float, noise: Float) -> tuple[Float, Float]:
        """The mean speed (t,), and the variance that bends below the noise add to it."""
        speed, unresolved = self._squares.speed(field, noise)
        return speed, unresolved**2

    def _columns(self, field: Float, noise: Float, errors: Errors, filling: Float) -> Columns:
        """Means and errors (t,) of fields (2, t, n) without gaps."""
        weights = self._cells.weights
        channels = self._channels(field)
        means = channels @ weights
        unseen = self._unseen.variance(weights, channels, noise**2 @ weights)
        components = np.sqrt(errors.components() ** 2 + filling + unseen[:2])
        gaps = filling.sum(axis=0) + unseen[2:]
        columns = {"vx": means[0], "vy": means[1], "vx_error": components[0], "vy_error": components[1]}
        speed, bends = self._speed(field, noise)
        along = errors.along(_share_x(field, weights)) * widening(speed, errors.noise.sum(axis=0))
        columns |= {"v": speed, "v_gap_error": np.sqrt(gaps[0]), "v_error": np.sqrt(along**2 + gaps[0] + bends)}
        if self._cells.normals is not None:
            error = np.sqrt(errors.along(_share_x(self._cells.normals, weights)) ** 2 + gaps[1])
            columns |= {"v_normal": means[3], "v_normal_error": error}
        return columns


def _share_x(vectors: Float, weights: Float) -> Any:
    """Mean squared x of the directions of vectors (2, ..., n); a half where they have none."""
    squares = vectors**2 + 1e-100
    return squares[0] / squares.sum(axis=0) @ weights
