"""Posterior means and covariances of linear combinations ("sums") of a cell's displacements, eight at a time.

The work matrix, or panel, has one column for each sum. `reset` empties it, `add_span` adds a displacement to a column,
and `finish` evaluates the sums. The panel has three blocks of rows:

    one for each unknown   the coefficients of the sum
    one for each knot      its coefficients on the knots alone, for the roughness
    one for each knot      empty, for the lasting and the steady error

`finish` replaces every entry by a loading: the effect on the sum of one independent standard normal error. So the
covariance of two sums is then the dot product of their columns.
"""

import math
from typing import NamedTuple

import numpy as np

from ...core._jit.cache import njit
from ...core._jit.median import clear, make_full
from ...core._jit.simd import EIGHT, lanes_of, load, store
from .._numerics.skyline import TILE, make_aligned, whiten
from .._numerics.structs import JIT, Float
from .cell import fill_ice_shapes
from .extra_errors import LASTING_DAYS, ExtraErrors
from .model import N_ICE_SHAPES, N_SHAPES, SUN_SHAPE, Cell, Estimate
from .system import Posterior

_PRIOR_DOF = 4.0
"""The degrees of freedom that the stated errors are worth: on stable ground they are right to a factor of two."""
_N_SHADING_ROWS = N_SHAPES - SUN_SHAPE
"""The number of unknowns for shading. They come last, so their rows of loadings hold all variance due to shading."""


class Reader(NamedTuple):
    """The posterior of one velocity component, with work space to evaluate eight linear combinations of it at once."""

    posterior: Posterior
    extra: ExtraErrors
    initial_velocity: float
    """The component of the steady flow to which the unknowns are relative [m/day]."""
    widening: float
    """The factor on all variances that allows for their being estimates (Student's t in place of the normal)."""
    panel: Float
    offsets: Float
    """The part of each linear combination that comes from steady flow at `initial_velocity`."""
    shapes: Float
    """Work space for the values of the basis functions at one time."""
    level_factors: Float
    """How far each linear combination grows if the velocity grows by 1 at all times."""
    level_loadings: Float
    """The loadings of the cell's level, one for each row, which `finish` takes out of all errors; see `read_level`."""


class Sums(NamedTuple):
    """The posterior means and variances of eight linear combinations of the unknowns."""

    mean: Float
    """The posterior means."""
    variance: Float
    """The variances, without the part that shading causes."""
    shading_variance: Float
    """The part of the variances that shading causes."""


@njit(**JIT)
def open_reader(cell: Cell, posterior: Posterior, extra: ExtraErrors) -> Reader:
    """Return a `Reader` for this posterior, with all eight linear combinations set to zero."""
    state = cell.state[0]
    initial_velocity = (state.initial_velocity * posterior.axis.conjugate()).real
    panel = make_aligned(posterior.panel.size + 2 * cell.knots.size * TILE)
    offsets = make_full(TILE, 0.0)
    shapes = make_full(N_ICE_SHAPES, 0.0)
    widening = compute_widening(state.dof)
    level_factors = make_full(TILE, 0.0)
    level_loadings = make_full(panel.size // TILE, 0.0)
    return Reader(posterior, extra, initial_velocity, widening, panel, offsets, shapes, level_factors, level_loadings)


@njit(**JIT)
def compute_widening(dof: float) -> float:
    """Return the factor that widens a variance so that 1.96 sigma cover 95 % of Student's t.

    `dof` are the degrees of freedom from which the variance was learnt. The formula approximates the t quantile.
    """
    all_dof = _PRIOR_DOF + dof
    return (1 + 1.2 / all_dof + 4.3 / all_dof**3) ** 2


@njit(**JIT)
def reset(reader: Reader) -> None:
    """Set the reader's eight linear combinations to zero."""
    clear(reader.panel, reader.panel.size)
    clear(reader.offsets, TILE)
    clear(reader.level_factors, TILE)


@njit(**JIT)
def add_span(cell: Cell, reader: Reader, column: int, start: float, end: float, weight: float) -> None:
    """Add `weight` times the displacement of the ice between two times to the linear combination in `column`."""
    _add_position(cell, reader, column, start, -weight)
    _add_position(cell, reader, column, end, weight)
    reader.level_factors[column] += weight * (end - start)


@njit(**JIT, inline="always")
def _add_position(cell: Cell, reader: Reader, column: int, time: float, weight: float) -> None:
    """Add `weight` times the position of the ice at a time to the linear combination in `column`."""
    layout = cell.layout
    panel = reader.panel
    reader.offsets[column] += weight * reader.initial_velocity * (time - layout.middle)

    # Here time is counted in knots.
    elapsed = (time - layout.origin) / layout.spacing
    clipped = min(max(elapsed, 0.0), cell.knots.size - 1.0)
    before = min(int(clipped), cell.knots.size - 2)
    knot_rows = reader.posterior.panel.size
    for knot, share in ((before, before + 1 - clipped), (before + 1, clipped - before)):
        panel[cell.knots[knot] * TILE + column] += weight * share
        panel[knot_rows + knot * TILE + column] += weight * share
    if elapsed != clipped:
        # Beyond the knots, the random walk keeps the velocity that it has at that end.
        walk = layout.last_walk if elapsed > 0 else layout.first_walk
        panel[walk * TILE + column] += weight * (elapsed - clipped)

    fill_ice_shapes(time, layout.middle, reader.shapes)
    for shape in range(N_ICE_SHAPES):
        panel[(layout.first_shape + shape) * TILE + column] += weight * reader.shapes[shape]


@njit(**JIT)
def locate_ice(cell: Cell, reader: Reader, image_index: int) -> float:
    """Return the posterior mean of the ice's position at the time of an image [m]."""
    image = cell.images[image_index]
    unknowns = reader.posterior.panel
    position = reader.initial_velocity * (image.time - cell.layout.middle)
    position += (1 - image.knot_fraction) * unknowns[cell.knots[image.knot] * TILE]
    position += image.knot_fraction * unknowns[cell.knots[image.knot + 1] * TILE]
    for shape in range(N_ICE_SHAPES):
        position += cell.shapes[image_index, shape] * unknowns[(cell.layout.first_shape + shape) * TILE]
    return float(position)


@njit(**JIT)
def finish(reader: Reader, spacing: float) -> Sums:
    """Return the posterior means and variances of the reader's eight linear combinations.

    Changes: the reader's panel, whose coefficients become loadings on independent standard normal errors.
    """
    panel = reader.panel
    knot_rows = reader.posterior.panel.size
    mean = load(reader.offsets, 0, EIGHT)
    for row in range(0, knot_rows, TILE):
        mean += reader.posterior.panel[row] * load(panel, row, EIGHT)

    whiten(reader.posterior.factor, panel[:knot_rows])
    _load_extra_errors(panel[knot_rows:], reader.extra, spacing)
    variance = lanes_of(EIGHT)
    shading_variance = lanes_of(EIGHT)
    level_factors = load(reader.level_factors, 0, EIGHT)
    for row in range(0, panel.size, TILE):
        loadings = load(panel, row, EIGHT) - reader.level_loadings[row // TILE] * level_factors
        store(panel, row, loadings)
        if _is_shading(row, knot_rows):
            shading_variance += loadings * loadings
        else:
            variance += loadings * loadings

    sums = Sums(make_full(TILE, 0.0), make_full(TILE, 0.0), make_full(TILE, 0.0))
    store(sums.mean, 0, mean)
    store(sums.variance, 0, reader.widening * variance)
    store(sums.shading_variance, 0, reader.widening * shading_variance)
    return sums


@njit(**JIT, forceinline=True)
def _is_shading(row: int, knot_rows: int) -> bool:
    """Test whether a row of the work matrix belongs to a shading amplitude. Both arguments are flat indices."""
    return knot_rows - _N_SHADING_ROWS * TILE <= row < knot_rows


@njit(**JIT)
def _load_extra_errors(rows: Float, extra: ExtraErrors, spacing: float) -> None:
    """Replace the last two blocks of the work matrix by the loadings of the three errors in `extra`."""
    n_knots = extra.roughness.size
    correlation = np.exp(-spacing / LASTING_DAYS)
    step_sigma = math.sqrt(extra.lasting_variance) * spacing
    # Step k leads to knot k, and moves all later knots too. The lasting error of the steps is autoregressive, so each
    # of its innovations also acts on all later steps.
    effect_of_step = lanes_of(EIGHT)
    effect_of_innovation = lanes_of(EIGHT)
    effect_of_all_steps = lanes_of(EIGHT)
    for knot in range(n_knots - 1, -1, -1):
        coefficients = load(rows, knot * TILE, EIGHT)
        effect_of_step += coefficients
        effect_of_innovation = effect_of_step + correlation * effect_of_innovation
        effect_of_all_steps += knot * coefficients
        innovation_sigma = step_sigma * math.sqrt(1 - correlation**2) if knot > 1 else step_sigma
        store(rows, knot * TILE, extra.roughness[knot] * coefficients)
        store(rows, (n_knots + knot) * TILE, innovation_sigma * effect_of_innovation)
    # No step leads to the first knot, so its row is free for the steady error.
    store(rows, n_knots * TILE, math.sqrt(extra.steady_variance) * spacing * effect_of_all_steps)


@njit(**JIT)
def measure_covariance(reader: Reader, a: int, b: int, with_shading: bool) -> float:
    """Return the covariance of the linear combinations in columns `a` and `b`. Call `finish` first."""
    covariance = 0.0
    for row in range(0, reader.panel.size, TILE):
        if with_shading or not _is_shading(row, reader.posterior.panel.size):
            covariance += reader.panel[row + a] * reader.panel[row + b]
    return reader.widening * covariance


@njit(**JIT)
def measure_observed_speed(cell: Cell, posterior: Posterior) -> Estimate:
    """Return the fitted mean speed on the days that the pairs in the fit cover, weighted as these pairs are."""
    image_weights = make_full(cell.images.size, 0.0)
    total_weight = 0.0
    for pair in cell.pairs:
        weight = pair.weight * pair.days / (pair.stated_variance[0] + pair.stated_variance[1])
        image_weights[pair.first] -= weight
        image_weights[pair.second] += weight
        total_weight += weight * pair.days
    if total_weight == 0:
        return Estimate(0.0, math.inf)

    reader = open_reader(cell, posterior, ExtraErrors(make_full(cell.knots.size, 0.0), 0.0, 0.0))
    for i in range(cell.images.size):
        _add_position(cell, reader, 0, cell.images[i].time, image_weights[i] / total_weight)
    sums = finish(reader, cell.layout.spacing)
    # A few pairs that happen to agree are no more certain than they state.
    stated_variance = 1 / (2 * total_weight)
    return Estimate(sums.mean[0], math.sqrt(max(sums.variance[0] + sums.shading_variance[0], stated_variance)))
