"""The smooth estimators with dense matrices and NumPy only, straight from the equations, for one cell."""

from types import SimpleNamespace
from typing import Any

import numpy as np
from numpy.typing import NDArray

from ogive.invert import AdaptiveOptions, Observations
from ogive.invert._robust_fit.image_errors import signs

Float = NDArray[np.float64]

YEAR = 2 * np.pi / 365.25


def dense_fit(
    o: Observations, t1: Float, t2: Float, knots: Float, options: AdaptiveOptions | None = None
) -> SimpleNamespace:
    """The robust walk, errors that images share, and the joint fit with a sinusoid.

    Parameters
    ----------
    o : Observations
        Pairs of different images.
    t1, t2 : (N,) float64
        Their dates on the axis of the knots [day].
    knots : (n + 1,) float64
        Regular; the displacement is counted from the first.

    Returns
    -------
    SimpleNamespace
        `rows(a, b)` of walk and sinusoid between dates; `walk` and `joint` solutions, and `covariance(g)` of
        functionals of either, for one component; `kappa` and its `evidence`, robust weights `omega`, scale `s`, `part`
        of the variance that comes with images, `middle` velocity, of which the solutions are free.
    """
    options = options or AdaptiveOptions()
    spacing, n = knots[1] - knots[0], len(knots) - 1

    def rows(a: Any, b: Any) -> Any:
        hats, waves = (
            [f(np.asarray(t)[:, None]) for t in (a, b)]
            for f in (
                lambda t: np.clip(1 - np.abs((t - knots) / spacing), 0, None)[:, 1:],
                lambda t: np.concatenate([np.sin(YEAR * t), -np.cos(YEAR * t)], 1) / YEAR,
            )
        )
        return np.concatenate([hats[1] - hats[0], waves[1] - waves[0]], 1)

    years = (o.t2 - o.t1) / 365
    velocity: Float = np.stack([o.vx[:, 0], o.vy[:, 0]], 1)
    middle = np.median(velocity, axis=0)
    sigma = np.sqrt((o.ex[:, 0] ** 2 + o.ey[:, 0] ** 2) / 2) * years
    both = rows(t1, t2)
    second = np.diff(np.eye(n + 1), 2, axis=0)[:, 1:]
    speed = max(np.hypot(*middle), options.slowest) / 365

    def strength(kappa: Any, s: Any) -> Any:
        return s**2 / ((kappa * speed) ** 2 * spacing / 30 * spacing**2)

    def solve(w: Any, ell: Any, x: Any, y: Any) -> Any:
        """Normal matrix, solution and residual lengths; columns of `x` beyond the knots have no prior."""
        h = x.T @ (w[:, None] * x)
        h[:n, :n] += ell * second.T @ second
        p = np.linalg.solve(h, x.T @ (w[:, None] * y))
        return h, p, np.hypot(*(y - x @ p).T) / sigma

    def evidence(w: Any, ell: Any, s: Any, x: Any, y: Any) -> Any:
        h, p, rho = solve(w, ell, x, y)
        q = (w * (rho * sigma) ** 2).sum() + ell * ((second @ p[:n]) ** 2).sum()
        return -q / (2 * s**2) - (np.linalg.slogdet(h)[1] - (n - 1) * np.log(ell))

    def scale_of(rho: Any) -> Any:
        return max(np.median(rho) / 1.1774, 1e-6)

    # The robust loop.
    y, a = (velocity - middle) * years[:, None], both[:, :n]
    rho = np.hypot(*y.T) / sigma
    omega = 1 / np.maximum(1, rho / (1.5 * scale_of(rho)))
    kappa, ell = options.start_kappa, strength(options.start_kappa, 1.0)
    for turn in range(10):
        _, _, rho = solve(omega / sigma**2, ell, a, y)
        s = scale_of(rho)
        z = rho / s
        new = 1 / np.maximum(1, z / 1.5) if turn < 2 else np.where(z < 5, (1 - (z / 5) ** 2) ** 2, 0)
        change, omega = np.abs(new - omega).mean(), new
        if turn == 3:
            found = [evidence(omega / sigma**2, strength(k, s), s, a, y) for k in options.kappas]
            kappa = options.kappas[int(np.argmax(found))]
        ell = strength(kappa, s if turn >= 3 else min(1.0, s))
        if turn >= 5 and change < options.tolerance:
            break
    w, kept = omega / sigma**2, omega > 0
    h, p, rho = solve(w, ell, a, y)

    # Shared errors: images ascending in time, pairs ordered by their images.
    times, numbers = np.unique(np.concatenate([o.t1, o.t2]), return_inverse=True)
    one, two = numbers.reshape(2, -1)
    rank = np.empty(len(t1), int)
    rank[np.lexsort([two, one])] = np.arange(len(t1))
    role = np.zeros((len(t1), len(times)))
    role[np.arange(len(t1)), one], role[np.arange(len(t1)), two] = -1, 1
    total = np.abs(role).T @ w
    ok = total > 0
    typical = np.divide(np.abs(role).T @ omega, total, out=np.zeros(len(times)), where=ok)
    hat = a @ np.linalg.solve(h, a.T * w)

    def excess(values: Any) -> Any:
        c = w[:, None] * values
        products = (role.T @ c) ** 2 - np.abs(role).T @ c**2
        return (products[ok] / (typical * (total + 2 / np.where(ok, typical, 1)) ** 2)[ok, None]).sum(0)

    noise = np.stack([signs(len(t1), k) for k in (0, 1)], 1)[rank] / np.sqrt(np.where(kept, w, np.inf))[:, None]
    image = role @ (np.stack([signs(len(times), k) for k in (2, 3)], 1) * np.sqrt(typical)[:, None])
    freedom = 0.5 * (w[:, None] * noise * (hat @ noise)).sum()
    s = scale_of(rho[kept])
    bias = (excess(noise - hat @ noise) - excess(noise)).sum()
    part = (excess(y - a @ p).sum() - s**2 * bias) / excess(image - hat @ image).sum()
    part = min(max(part, 0), 0.48 * s**2)
    s *= np.sqrt(kept.sum() / max(kept.sum() - freedom, 0.5 * kept.sum()))
    spread = role @ np.diag(part * typical) @ role.T
    limit = np.minimum(np.diag(spread), 0.96 * s**2 / np.where(kept, w, np.inf))
    spread[np.diag_indices(len(t1))] -= limit
    spread = w[:, None] * np.where(np.outer(kept, kept), spread, 0) * w

    # The season beside a walk that is at least as stiff.
    stiffer = [k for k in options.kappas if k <= kappa]
    joint = [evidence(w, strength(k, s), s, both, y) for k in stiffer]
    matrix, solution, _ = solve(w, strength(stiffer[int(np.argmax(joint))], s), both, y)

    def covariance(g: Any) -> Any:
        """Of functionals of the joint solution; of the walk alone where they have no columns for the sinusoid."""
        inverse, x = (h, a) if g.shape[1] == n else (matrix, both)
        u = np.linalg.solve(inverse, g.T)
        return s**2 * g @ u + (x @ u).T @ spread @ (x @ u)

    return SimpleNamespace(
        rows=rows,
        walk=p,
        joint=solution,
        covariance=covariance,
        kappa=kappa,
        evidence=found,
        omega=omega,
        s=s,
        part=part,
        middle=middle,
    )
