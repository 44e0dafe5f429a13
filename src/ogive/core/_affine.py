"""Affine transforms without operators: old releases of `affine` have only `*`, future ones will have only `@`."""

from typing import Any

from affine import Affine


def apply_affine(transform: Affine, x: Any, y: Any) -> tuple[Any, Any]:
    """Apply an affine transform to scalar or array coordinates.

    Examples
    --------
    >>> apply_affine(Affine(10, 0, 600000, 0, -10, 5000000), 3, 2)
    (600030.0, 4999980.0)
    """
    return transform.a * x + transform.b * y + transform.c, transform.d * x + transform.e * y + transform.f


def compose_affine(outer: Affine, inner: Affine) -> Affine:
    """Return the transform that applies `inner`, then `outer`.

    Examples
    --------
    >>> compose_affine(Affine.scale(10), Affine.translation(3, 2))[:6]
    (10.0, 0.0, 30.0, 0.0, 10.0, 20.0)
    """
    c, f = apply_affine(outer, inner.c, inner.f)
    rows = ((outer.a, outer.b, c), (outer.d, outer.e, f))
    return Affine(*(v for a, b, shift in rows for v in (a * inner.a + b * inner.d, a * inner.b + b * inner.e, shift)))
