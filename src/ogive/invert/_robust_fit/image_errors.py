"""Errors that all pairs of one image share: their size from the residuals, and what they do to a series.

With b_i the position error of image i, a pair measures A P + b_two - b_one + noise. Pairs of one image are then
correlated, positively where it is their first or their last in both, and no number of them averages b away. The
fit stays as it is; its covariance becomes that of the correlated errors (a sandwich). The variance of b_i is one
share of the typical variance v_i of the pairs of image i, the same for all images of a pixel: it follows from the
products of residuals that share an image, through sums by image, (sum)^2 - sum of squares. A short series of few pairs
per image can follow b altogether; that shows in residuals smaller than the given errors (`unseen`).
"""

from typing import Any

import numpy as np
from numpy.typing import NDArray

from ...core._jit.cache import njit
from ...core._jit.simd import EIGHT, TWO, VECTOR, add_to, lane, lanes_of, load, store
from .._numerics.banded import PIVOTS, less_products, solve, solve_above
from .._numerics.median import clear
from .._numerics.structs import FUSED, JIT, Cell, Fitted, Network, Reads

PRIOR_PAIRS = 2.0
"""An image counts as if its pairs were so many more: images of few pairs tell little about the share."""
UNSEEN = (0.7, 0.9)
"""Scales of the residuals, in given errors, up to which all that is missing counts as unseen, and from which none."""
LARGEST_SHARE = 0.48
"""Two images cannot explain more than the variance of their pair; some of that is noise of the match."""


def signs(count: int, lane: int) -> NDArray[np.float64]:
    """Fixed signs +1 and -1 without visible order (SplitMix64), to probe quadratic forms.

    Examples
    --------
    >>> signs(5, 0).tolist()
    [-1.0, 1.0, -1.0, 1.0, -1.0]
    """
    with np.errstate(over="ignore"):
        z = (np.arange(count, dtype=np.uint64) + np.uint64(lane << 32)) * np.uint64(0x9E3779B97F4A7C15)
        z = (z ^ (z >> np.uint64(30))) * np.uint64(0xBF58476D1CE4E5B9)
        z = (z ^ (z >> np.uint64(27))) * np.uint64(0x94D049BB133111EB)
    return np.where((z ^ (z >> np.uint64(31))) & np.uint64(1), 1.0, -1.0)


@njit(**FUSED)
def share(cell: Cell, network: Network, scale: Any) -> Any:
    """Variance of image errors as a share of `cell.typical`, and the degrees of freedom that the fit has used.

    Fills `cell.typical` with the variance of the pairs of every image [m^2]. What the fit absorbs is measured on probes
    of the same design: two of independent errors, two of image errors.
    """
    weight, typical, totals, signs = cell.weight, cell.typical, cell.sums, network.image_signs
    rhs, at, sums, _ = cell.buffers
    clear(totals, totals.size)
    for j in range(weight.size):
        # By image: weights, robust weights, pairs that count.
        weights = lanes_of((weight[j], weight[j] / cell.precision[j], 1.0 if weight[j] > 0.0 else 0.0, 0.0))
        add_to(totals, 4 * cell.image1[j], weights)
        add_to(totals, 4 * cell.image2[j], weights)
    for i in range(typical.size):
        typical[i] = totals[4 * i + 1] / totals[4 * i] if totals[4 * i] > 0.0 else 0.0
        b = -np.sqrt(typical[i])
        positions = (0.0, 0.0, b * signs[i, 0], b * signs[i, 1], cell.at[i, 0], cell.at[i, 1], 0.0, 0.0)
        store(at, VECTOR * i, lanes_of(positions))
    by_chance, _, seen = _excess(cell, network)
    # The response of the fit to the probes.
    to_knots(cell, sums, rhs)
    solve_knots(cell, rhs)
    absorbed = lanes_of(EIGHT)
    for i in range(typical.size):
        response = at_image(cell, rhs, i)
        add_to(at, VECTOR * i, response)
        absorbed += response * load(sums, VECTOR * i, EIGHT)
    # For random signs z, the mean of z^T M z is the trace of M. Two probes thus estimate the trace of the hat matrix.
    freedom = 0.5 * (lane(absorbed, 0) + lane(absorbed, 1))
    noise, shared, _ = _excess(cell, network)
    if not shared > 0.0:
        return 0.0, freedom
    # Method of moments: subtract the products that the fit induces in independent errors, and divide by those that
    # image errors of share 1 would leave.
    return min(max((seen - scale**2 * (noise - by_chance)) / shared, 0.0), LARGEST_SHARE * scale**2), freedom


@njit(**JIT)
def unseen(scale: Any) -> Any:
    """Share of the given variance of a pair, for each of its images, that its residual does not show.

    Given errors are those of stable ground. Where pairs agree with each other much better than that, they agree in
    what their images have in common, and a flexible fit follows it. A little better says nothing: errors are known to
    a tenth.
    """
    certain, none = UNSEEN
    return 0.5 * max(1.0 - scale * scale, 0.0) * min(max((none - scale) / (none - certain), 0.0), 1.0)


@njit(**FUSED)
def _excess(cell: Cell, network: Network) -> Any:
    """Sums over the images of products of the residuals of different pairs, in variances of a pair.

    Of independent errors, of image errors and of the displacements, two lanes each, beside the positions in the
    buffers. Leaves the weighted sums by image there.
    """
    (_, at, sums, squares), typical, signs = cell.buffers, cell.typical, network.pair_signs
    clear(sums, sums.size)
    clear(squares, squares.size)
    for j in range(cell.weight.size):
        w, first, second, m = cell.weight[j], VECTOR * cell.image1[j], VECTOR * cell.image2[j], cell.use[j]
        root = np.sqrt(w)
        given = lanes_of((root * signs[m, 0], root * signs[m, 1], 0.0, 0.0, w * cell.dx[j], w * cell.dy[j], 0.0, 0.0))
        left = given - w * (load(at, second, EIGHT) - load(at, first, EIGHT))
        add_to(sums, first, -1.0 * left)
        add_to(sums, second, left)
        add_to(squares, first, left * left)
        add_to(squares, second, left * left)
    total = lanes_of(EIGHT)
    for i in range(typical.size):
        if cell.sums[4 * i + 2] > 1.0:  # of one pair only rounding would be left
            spread, own = cell.sums[4 * i] + PRIOR_PAIRS / typical[i], load(sums, VECTOR * i, EIGHT)
            # (sum)² - sum of squares gives the products of all different pairs of an image, without a double loop.
            total += 1.0 / (typical[i] * spread * spread) * (own * own - load(squares, VECTOR * i, EIGHT))
    return lane(total, 0) + lane(total, 1), lane(total, 2) + lane(total, 3), lane(total, 4) + lane(total, 5)


@njit(**FUSED)
def to_knots(cell: Cell, values: Any, knots: Any) -> Any:
    """Sums by image to sums by knot, in `VECTOR` lanes."""
    clear(knots, knots.size)
    for i in range(cell.knot.size):
        value, at, f = load(values, VECTOR * i, EIGHT), VECTOR * cell.knot[i], cell.fraction[i]
        add_to(knots, at, (1.0 - f) * value)
        add_to(knots, at + VECTOR, f * value)


@njit(**FUSED)
def solve_knots(cell: Cell, knots: Any) -> Any:
    """H^-1 of sums by knot, in place, in `VECTOR` lanes; the first knot is fixed."""
    store(knots, 0, lanes_of(EIGHT))
    solve(cell.band, cell.n, cell.width, cell.stride, knots[VECTOR:], EIGHT)


@njit(**FUSED, forceinline=True)
def at_image(cell: Cell, knots: Any, i: Any) -> Any:
    """Values at knots, in `VECTOR` lanes, at the time of an image."""
    at = VECTOR * cell.knot[i]
    before = load(knots, at, EIGHT)
    return before + cell.fraction[i] * (load(knots, at + VECTOR, EIGHT) - before)


@njit(**FUSED)
def variances(cell: Cell, fitted: Fitted, reads: Reads, out: Any) -> Any:
    """Fill `out` (F,) with the variances of displacements [m^2], for one component.

    With e the row that reads P at a node and g = H^-1 e, two nodes have the covariance g_a (scale^2 e_b + C g_b), where
    C is what pairs share (`correlate`). So a node costs one solution, and only products that are read are taken.
    """
    (rhs, at, _, sums), responses, covariance = cell.buffers, reads.responses, reads.covariance
    link(cell, fitted)
    _respond(cell, reads)
    for batch in range(responses.shape[0]):
        first, last = 0, cell.n  # rows that are not zero
        if fitted.share > 0.0:
            response = responses[batch]
            for i in range(cell.knot.size):
                store(at, VECTOR * i, at_image(cell, response, i))
            correlate(cell, fitted)
            to_knots(cell, sums, rhs)
        else:
            clear(rhs, rhs.size)
            first, last = reads.knot[VECTOR * batch], reads.knot[min(VECTOR * (batch + 1), reads.knot.size) - 1] + 1
        _place(rhs, reads, batch, fitted.scale**2)
        zero, steps = lanes_of(EIGHT), (VECTOR * first, VECTOR)
        for tile in range(reads.begin[batch], reads.begin[batch + 1]):
            other = reads.others[tile]
            factors, places = responses[other // VECTOR], (VECTOR * first + other % VECTOR, 1, VECTOR)
            products = less_products((zero, zero, zero, zero), factors, places, rhs, steps, last + 1 - first, EIGHT)
            for row in range(PIVOTS):
                store(covariance, (PIVOTS * tile + row) * VECTOR, -1.0 * products[row])
    for span in range(out.size):
        total = 0.0
        for a in range(4):
            with_node = 0.0
            for b in range(4):
                with_node += reads.factors[span, b] * covariance[reads.places[span, 4 * a + b]]
            total += reads.factors[span, a] * with_node
        out[span] = total


@njit(**FUSED)
def _respond(cell: Cell, reads: Reads) -> Any:
    """Fill `reads.responses` with g of all nodes.

    Those of all knots are H^-1, which is symmetric: the rows below a batch are known from the batches after it.
    """
    responses, n = reads.responses, cell.n
    for done in range(responses.shape[0]):
        batch = responses.shape[0] - 1 - done
        response, first = responses[batch], VECTOR * batch
        unknown = min(first + VECTOR, n) if reads.all_knots else n
        clear(response, VECTOR * (unknown + 1) if unknown < n else response.size)
        _place(response, reads, batch, 1.0)
        store(response, 0, lanes_of(EIGHT))
        solve_above(cell.band, n, cell.width, cell.stride, response[VECTOR:], EIGHT, unknown)
        if reads.all_knots:
            for node in range(first, unknown):
                own = VECTOR + node - first
                for other in range(batch):
                    for k in range(VECTOR):
                        responses[other, VECTOR * (node + 1) + k] = response[own + VECTOR * (VECTOR * other + k)]
                # Within the batch, too: what rounding has left unsymmetric could grow from batch to batch.
                for k in range(node - first):
                    response[VECTOR * (node + 1) + k] = response[own + VECTOR * (first + k)]


@njit(**JIT)
def _place(rhs: Any, reads: Reads, batch: Any, factor: Any) -> Any:
    """Add P at the nodes of a batch, one in each lane."""
    first = VECTOR * batch
    for node in range(first, min(first + VECTOR, reads.knot.size)):
        at, f = VECTOR * reads.knot[node] + node - first, reads.fraction[node]
        rhs[at] += factor * (1.0 - f)
        rhs[at + VECTOR] += factor * f


@njit(**FUSED)
def link(cell: Cell, fitted: Fitted) -> Any:
    """Fill `cell.links` for `correlate`: A^T W A, and the same of what the images take from the noise of every pair.

    The variance of a pair stays what its weight says; the images explain at most nearly all of it.
    """
    if not fitted.share > 0.0:
        return
    (rows, columns, entries), typical = cell.links, cell.typical
    seen, most = fitted.share - unseen(fitted.scale), 2.0 * LARGEST_SHARE * fitted.scale**2
    for i in range(typical.size):
        rows[i, 1] = rows[i, 0]
    for j in range(cell.weight.size):
        w, i, k = cell.weight[j], cell.image1[j], cell.image2[j]
        entry = lanes_of((-w, w * min(w * seen * (typical[i] + typical[k]), most)))
        for _ in range(2):
            columns[rows[i, 1]] = k
            store(entries, 2 * rows[i, 1], entry)
            rows[i, 1] += w > 0.0
            i, k = k, i
    for i in range(typical.size):
        end, diagonal = rows[i, 1], lanes_of(TWO)
        for m in range(rows[i, 0], end):
            diagonal = diagonal - load(entries, 2 * m, TWO)
        columns[end] = columns[end + 1] = i
        store(entries, 2 * end, diagonal)
        store(entries, 2 * end + 2, lanes_of(TWO))
        rows[i, 1] = end + 1


@njit(**FUSED)
def correlate(cell: Cell, fitted: Fitted) -> Any:
    """From positions in the buffers to A^T W (covariance that pairs share) W A of them, in `VECTOR` lanes."""
    (_, at, errors, sums), (rows, columns, entries) = cell.buffers, cell.links
    if not fitted.share > 0.0:
        clear(sums, sums.size)
        return
    # Two sums at a time, so that none waits for its own last step.
    for i in range(cell.knot.size):
        pulled = taken = lanes_of(EIGHT)
        for m in range(rows[i, 0], rows[i, 1]):
            position = load(at, VECTOR * columns[m], EIGHT)
            pulled, taken = pulled + entries[2 * m] * position, taken + entries[2 * m + 1] * position
        store(errors, VECTOR * i, fitted.share * cell.typical[i] * pulled)
        store(sums, VECTOR * i, taken)
    for i in range(cell.knot.size):
        even, odd = load(sums, VECTOR * i, EIGHT), lanes_of(EIGHT)
        for m in range(rows[i, 0], rows[i, 1], 2):
            even += entries[2 * m] * load(errors, VECTOR * columns[m], EIGHT)
            odd += entries[2 * m + 2] * load(errors, VECTOR * columns[m + 1], EIGHT)
        store(sums, VECTOR * i, even + odd)
