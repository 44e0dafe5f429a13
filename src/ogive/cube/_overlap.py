"""The halo of a cube in Dask chunks, which tiles get from their neighbours."""

from itertools import accumulate, pairwise

import dask.array as da
from dask.array.overlap import overlap


def split_with_halo(
    array: da.Array,
    tiles: tuple[tuple[int, ...], ...],
    halo: int,
    outside: float,
    *,
    leading: tuple[int, ...] | None = None,
) -> da.Array:
    """Cut an array (..., y, x) into tiles of these heights and widths, each with `halo` pixels on every side.

    `leading` gives the chunk sizes along the other axes; by default each is one chunk.

    Examples
    --------
    >>> split_with_halo(da.ones((3, 9, 9)), ((9,), (8, 1)), halo=2, outside=0).chunks
    ((3,), (13,), (12, 5))
    """
    other_axes = array.ndim - 2
    array = array.rechunk((leading or (-1,) * other_axes) + tiles)
    depth = dict.fromkeys(range(array.ndim), 0)
    for axis, sizes in enumerate(tiles, other_axes):
        if len(sizes) > 1 and min(sizes) >= halo:
            depth[axis] = halo
            continue
        # Dask exchanges no halo that is wider than a tile, so these windows are cut out one by one.
        pad = [(halo, halo) if k == axis else (0, 0) for k in range(array.ndim)]
        padded = da.pad(array, pad, constant_values=outside)
        spans = [slice(first, last + 2 * halo) for first, last in pairwise(accumulate(sizes, initial=0))]
        array = da.concatenate([padded[(slice(None),) * axis + (span,)].rechunk({axis: -1}) for span in spans], axis)
    boundary = {axis: outside if depth[axis] else "none" for axis in range(array.ndim)}
    result: da.Array = overlap(array, depth=depth, boundary=boundary, allow_rechunk=False)
    return result
