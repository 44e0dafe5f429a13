"""How the displacement varies around a cell: velocity gradient and curvature from its neighbours."""

from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import (
    LEAN,
    WIDTH,
    Vector,
    double,
    load,
    multiply_add,
    pad_rows,
    round_to_vectors,
    some,
    store,
    where,
)
from .icgn import Index
from .state import Float, Real

HALF = 2
"""Neighbours on each side: 5 x 5."""
MIN_NEIGHBOURS = 8
"""Least number of the 25 behind a plane."""
MIN_SPREAD = 4.0
"""The least spread of a cell's valid neighbours across their narrower direction [cells² of the pattern]: two adjacent
rows of five have 2.5, three rows of three 6."""
SWEEPS = 4
"""Times the neighbours are corrected for their own strain; each leaves about a fifth of the error."""
KNOWN = 0
FIELD = 1
LEVER = 3
"""Planes of `Cells`: 1 where a cell counts; its dy and dx; what each element of the gradient adds to dy, then to dx."""


class Cells(NamedTuple):
    """Registered cells as their neighbours see them."""

    planes: NDArray[np.float64]
    """The planes of the cells, with a margin of `HALF` neighbours; all are 0 where a cell does not count."""
    space: int
    distance: float
    """The distance between neighbours in pixels; `space` is that distance in cells."""


def stride(chip: int, step: int) -> int:
    """Return the spacing of the neighbours [cells]: the five span one chip."""
    return max(1, (chip + 2 * step) // (4 * step))


def cells_of(field: NDArray[Any], known: NDArray[np.bool_], leverage: NDArray[Any], space: int, step: int) -> Cells:
    """Build `Cells` from dy, dx (2, ny, nx) [px], the `known` cells, and leverage (2, 4, ny, nx) [px per px/px]."""
    ny, nx = known.shape
    margin = HALF * space
    planes = np.zeros((LEVER + 8, ny + 2 * margin, round_to_vectors(nx) + 2 * margin))
    inner = planes[:, margin:-margin, margin : margin + nx]
    inner[KNOWN] = known
    np.copyto(inner[FIELD:LEVER], field, where=known)
    np.copyto(inner[LEVER:], leverage.reshape(8, ny, nx), where=known)
    return Cells(planes, space, float(space * step))


def surfaces(cells: Cells, wanted: NDArray[np.bool_]) -> NDArray[np.float64]:
    """Compute the velocity gradient and second derivatives of the displacement, at least at the cells wanted.

    A neighbour's displacement is that of its centre plus what its own strain adds; that is taken off with the gradient
    found so far, and the surface fitted again. So no neighbour's neighbours are needed.

    Returns
    -------
    (10, ny, whole vectors) float64
        ddx/dx, ddx/dy, ddy/dx, ddy/dy [px/px]; NaN where too few neighbours say it. Then ddx/dxx, dxy, dyy, ddy/dxx,
        dxy, dyy [1/px]; NaN where one of the 25 neighbours is missing.
    """
    asked = pad_rows(wanted)
    out = np.full((10, *asked.shape), np.nan)
    _surfaces(cells, asked, np.empty((10, WIDTH)), np.empty((3, (2 * HALF + 1) ** 2, WIDTH)), out)
    return out


def scatter(cells: Cells, surface: NDArray[np.float64], half: int) -> NDArray[np.float64]:
    """Return the mean squared misfit of the `surfaces` to neighbours up to `half` away: of dy and dx [px²], or NaN."""
    out = np.full((2, *surface.shape[1:]), np.nan)
    _scatter(cells, surface, half, np.empty((10, WIDTH)), np.empty((3, (2 * HALF + 1) ** 2, WIDTH)), out)
    return out


@njit(**LEAN)
def _gather(cells: Cells, i: int, j: int, surface: Float, out: Float) -> None:
    """Gather the neighbours of a vector of cells: whether they count, and dy and dx less what their strain adds."""
    planes, space, distance = cells
    gap = planes.shape[1] * planes.shape[2]
    side = 2 * HALF + 1
    for k in range(side):
        for m in range(side):
            at = (i + k * space) * planes.shape[2] + j + m * space
            to = (k * side + m) * WIDTH
            dy = double(0)
            dx = double(0)
            for element in range(4):
                # The gradient at the neighbour is that of the centre, plus the second derivatives times its offset.
                second = (4 + element // 2 * 3 + element % 2) * WIDTH
                strain = multiply_add(
                    load(surface, second + WIDTH), (k - HALF) * distance, load(surface, element * WIDTH)
                )
                strain = multiply_add(load(surface, second), (m - HALF) * distance, strain)
                dy = multiply_add(strain, load(planes, (LEVER + element) * gap + at), dy)
                dx = multiply_add(strain, load(planes, (LEVER + 4 + element) * gap + at), dx)
            store(out, to, load(planes, KNOWN * gap + at))
            store(out, to + side * side * WIDTH, load(planes, FIELD * gap + at) - dy)
            store(out, to + 2 * side * side * WIDTH, load(planes, (FIELD + 1) * gap + at) - dx)


@njit(**LEAN)
def _moments(neighbours: Float, plane: Index) -> tuple[Vector, ...]:
    """Compute the sums of what `_gather` gave times 1, k, m, k², k m, m²; k rows down, m to the right."""
    s = sk = sm = skk = skm = smm = double(0)
    for k in range(-HALF, HALF + 1):
        at = (plane * 25 + 12 + 5 * k) * WIDTH
        left = load(neighbours, at - WIDTH)
        right = load(neighbours, at + WIDTH)
        first = load(neighbours, at - 2 * WIDTH)
        last = load(neighbours, at + 2 * WIDTH)
        row = load(neighbours, at) + (left + right) + (first + last)
        along = right - left + 2 * (last - first)
        s += row
        sk += k * row
        skk += k * k * row
        sm += along
        skm += k * along
        smm += left + right + 4 * (first + last)
    return s, sk, sm, skk, skm, smm


@njit(**LEAN)
def _surfaces(cells: Cells, wanted: Real, surface: Float, neighbours: Float, out: Float) -> None:
    for here in range(0, wanted.size, WIDTH):
        if some(load(wanted, here) > 0):
            for k in range(10):
                store(surface, k * WIDTH, 0)
            for sweep in range(SWEEPS):
                _gather(cells, here // wanted.shape[1], here % wanted.shape[1], surface, neighbours)
                _fit(neighbours, cells.distance, np.nan if sweep == SWEEPS - 1 else 0.0, surface)
            for k in range(10):
                store(out, k * wanted.size + here, load(surface, k * WIDTH))


@njit(**LEAN)
def _fit(neighbours: Float, distance: float, unknown: float, surface: Float) -> None:
    """Compute the gradient and second derivatives of a vector of cells."""
    n, sk, sm, skk, skm, smm = _moments(neighbours, np.int64(0))
    # The normal equations of a plane, centred on the valid neighbours and multiplied by n to avoid a division.
    kk = n * skk - sk * sk
    km = n * skm - sk * sm
    mm = n * smm - sm * sm
    det = kk * mm - km * km
    # det / trace is a lower bound of the smaller eigenvalue, so this rejects neighbours that lie along a line.
    enough = (n >= MIN_NEIGHBOURS) & (det >= MIN_SPREAD * n * (kk + mm))
    every = n == 25
    slope = 1 / (det * distance)
    curve = 1 / (distance * distance)
    for c in range(2):
        u = _moments(neighbours, 2 - c)
        uk = n * u[1] - u[0] * sk
        um = n * u[2] - u[0] * sm
        store(surface, 2 * c * WIDTH, where(enough, (kk * um - km * uk) * slope, unknown))
        store(surface, (2 * c + 1) * WIDTH, where(enough, (mm * uk - km * um) * slope, unknown))
        # Over all 25, k² - 2, m² - 2 and k m are orthogonal to planes and to each other.
        # Their squares sum to 70, 70 and 100. A pure second derivative is twice its coefficient, hence 35.
        store(surface, (4 + 3 * c) * WIDTH, where(every, (u[5] - 2 * u[0]) * (curve / 35), unknown))
        store(surface, (5 + 3 * c) * WIDTH, where(every, u[4] * (curve / 100), unknown))
        store(surface, (6 + 3 * c) * WIDTH, where(every, (u[3] - 2 * u[0]) * (curve / 35), unknown))


@njit(**LEAN)
def _scatter(cells: Cells, surfaces: Float, half: int, surface: Float, neighbours: Float, out: Float) -> None:
    gap = out.size // 2
    count = (2 * half + 1) * (2 * half + 1)
    # All 25 have six numbers fitted to them; the nine in the middle little more than their mean.
    free = count - (6 if half == HALF else 1)
    for here in range(0, gap, WIDTH):
        if not some(load(surfaces, 4 * gap + here) < np.inf):
            continue
        for k in range(10):
            store(surface, k * WIDTH, load(surfaces, k * gap + here))
        _gather(cells, here // out.shape[2], here % out.shape[2], surface, neighbours)
        for c in range(2):
            summed = squares = double(0)
            slope_at = 2 * c * WIDTH
            bend = (4 + 3 * c) * WIDTH
            for k in range(-half, half + 1):
                for m in range(-half, half + 1):
                    v = k * cells.distance
                    u = m * cells.distance
                    misfit = load(neighbours, ((2 - c) * 25 + 12 + 5 * k + m) * WIDTH)
                    misfit -= u * (
                        load(surface, slope_at) + 0.5 * u * load(surface, bend) + v * load(surface, bend + WIDTH)
                    )
                    misfit -= v * (load(surface, slope_at + WIDTH) + 0.5 * v * load(surface, bend + 2 * WIDTH))
                    summed += misfit
                    squares += misfit * misfit
            # The surface has no constant term, so the mean of the misfits is removed here.
            store(out, (1 - c) * gap + here, (squares - summed * summed / count) / free)
