"""Affine transforms applied and joined: old releases of `affine` know `*` only, later ones will know `@` only."""

from typing import Any

from affine import Affine


def placed(transform: Affine, x: Any, y: Any) -> tuple[Any, Any]:
    """Where a transform puts a point, or arrays of them.

    Examples
    --------
    >>> placed(Affine(10, 0, 600000, 0, -10, 5000000), 3, 2)
    (600030.0, 4999980.0)
    """
    return transform.a * x + transform.b * y + transform.c, transform.d * x + transform.e * y + transform.f


def joined(last: Affine, first: Affine) -> Affine:
    """One transform that does what two do, one after the other.

    Examples
    --------
    >>> joined(Affine.scale(10), Affine.translation(3, 2))[:6]
    (10.0, 0.0, 30.0, 0.0, 10.0, 20.0)
    """
    c, f = placed(last, first.c, first.f)
    rows = ((last.a, last.b, c), (last.d, last.e, f))
    return Affine(*(v for a, b, shift in rows for v in (a * first.a + b * first.d, a * first.b + b * first.e, shift)))
