"""One direction for a line in parts, so that the flow across one part does not cancel that across another."""

from collections.abc import Sequence

import numpy as np
import shapely

_PARALLEL_COSINE = 0.5
_MAX_GAP_RATIO = 3.0
"""Parts run side by side if their far ends are at most so many times as far apart as their near ends."""


def align_parts(parts: Sequence[shapely.LineString]) -> list[shapely.LineString]:
    """Give all parts the direction of the first, and drop those that are repeated.

    Each part continues the nearest one, also around a bend or past a nunatak; parts side by side point the same way.

    Examples
    --------
    >>> align_parts([shapely.LineString([(0, 0), (0, 4)]), shapely.LineString([(0, 9), (0, 5)])])
    [<LINESTRING (0 0, 0 4)>, <LINESTRING (0 5, 0 9)>]
    """
    unique: dict[bytes, shapely.LineString] = {}
    for part in parts:
        unique.setdefault(part.normalize().wkb, part)
    lines = list(unique.values())
    ends = np.array([[complex(*line.coords[end][:2]) for end in (0, -1)] for line in lines])
    distance, neighbour, is_aligned = np.full(len(lines), np.inf), np.zeros(len(lines), int), np.zeros(len(lines), bool)
    k = 0
    for _ in lines[1:]:
        # Prim's spanning tree: the next part is the one nearest to any that is aligned.
        is_aligned[k] = True
        to_last = np.abs(ends[:, :, None] - ends[k]).min(axis=(1, 2))
        neighbour[to_last < distance] = k
        np.minimum(distance, to_last, out=distance)
        k = int(np.where(is_aligned, np.inf, distance).argmin())

        gaps = np.abs(ends[k, :, None] - ends[neighbour[k]])
        end, other_end = divmod(int(gaps.argmin()), 2)
        turn = np.diff(ends[k])[0] * np.diff(ends[neighbour[k]])[0].conjugate()
        is_parallel = abs(turn.real) > _PARALLEL_COSINE * abs(turn)
        is_beside = is_parallel and 0 < gaps[1 - end, 1 - other_end] <= _MAX_GAP_RATIO * gaps.min()
        if turn.real < 0 if is_beside else end == other_end:
            lines[k], ends[k] = lines[k].reverse(), ends[k, ::-1].copy()
    return lines
