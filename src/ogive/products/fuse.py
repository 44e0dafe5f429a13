"""Fusion: velocities of several sources as one, for one inversion over all their pairs.

Pairs are never averaged. They are put on one grid, their vectors turned into its directions, and stacked along
`mid_date` with a coordinate `source`; the inversion then weights each pair and scales the errors of each source.
"""

from collections.abc import Sequence
from typing import Any

import dask.array as da
import numpy as np
import scipy.sparse
import xarray as xr
from dask.base import tokenize
from dask.highlevelgraph import HighLevelGraph
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import flags
from ..core import grid, ground, provenance
from ..core._attrs import ATTRIBUTES, PAIR_ATTRIBUTES
from ..core._chunks import max_block_side, merge_time_chunks
from ..core._crs import get_transformer
from ..core._datasets import projection_attribute, standard_input
from ..core._velocity.median_map import map_at
from ..core._velocity.vector_errors import error_parts, registration_error, total_error
from ..errors import ParameterError
from ..invert._pairs import read_pair_fields
from ..invert._radar import RADARS

_AXES = ("mid_date", "y", "x")
_OF_VECTORS = ("error_px", "smoothing_error", "smoothing_estimate")
_BLOCK_BYTES = 64 * 2**20
"""One velocity component of a block."""
_CODES = tuple(f"{kind}_img{k}" for kind in ("mission", "satellite", "sensor") for k in (1, 2))
_IDS = ("image_id1", "image_id2")
_DATES = ("acquisition_date_img1", "acquisition_date_img2", "date_center")


@standard_input(velocities="times")
def fuse(
    velocities: Sequence[xr.Dataset], *, names: Sequence[str] | None = None, like: xr.Dataset | GeoBox | None = None
) -> xr.Dataset:
    """Several velocities as one on one grid, lazily.

    On another grid a cell takes the mean of the source's cells in it where these are smaller, else the nearest one;
    errors stay those of one source vector, because neighbouring cells share their image chips. In another coordinate
    system vectors are turned and scaled by the Jacobian of the projection at each cell: grid north differs, and so does
    the length of a metre on the map.

    Parameters
    ----------
    velocities : sequence of xr.Dataset
        With `vx_error`, `vy_error` on mid_date or on (mid_date, y, x).
    names : sequence of str, optional
        The sources. Default: the coordinate `source` of each, "ogive" where it has none.
    like : xr.Dataset or GeoBox, optional
        The grid of the result; default that of the first.

    Returns
    -------
    xr.Dataset
        velocity with `vx`, `vy`, `v`, `flag`, errors, dates, codes, image ids, `source`; `pair_id` is counted anew.
        Cells that a source does not cover are NaN with flag OUTSIDE. If a source has stacks, `stack_count` of the
        others is 1. Radar and corrected pairs keep their errors of single vectors (`vx_error_px`, `vy_error_px`); the
        others have NaN there. `vx_registration_error` and `vy_registration_error` are the parts that cells share.

    Raises
    ------
    ParameterError
        No velocity, a series, no errors, or names that do not match.

    Notes
    -----
    Same grid: the values of the input, bit by bit.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> own, _ = velocity_cube("100")
    >>> both = fuse([own, own.isel(mid_date=slice(20))], names=["ogive", "ITS_LIVE"])
    >>> dict(both.sizes), np.unique(both["source"]).tolist()
    ({'mid_date': 120, 'y': 12, 'x': 12}, ['ITS_LIVE', 'ogive'])
    """
    velocities = list(velocities)
    if not velocities or (names is not None and len(names) != len(velocities)):
        rule = "needs at least one velocity, and as many names as velocities"
        raise ParameterError("velocities", rule=rule, value=(len(velocities), names))
    for k, velocity in enumerate(velocities):
        missing = [n for n in ("vx", "vy", *_DATES[:2], "vx_error", "vy_error") if n not in velocity.variables]
        if missing or "mid_date" not in velocity.dims:
            fix = "pass a velocity of pairs; a series cannot be fused"
            if missing and missing[0].endswith("_error"):
                fix = "add errors, for example those of ogive.correct.modelled_error(velocity['date_dt'], resolution)"
            raise ParameterError(f"velocities[{k}]", rule=f"is no velocity with errors: it lacks {missing}", fix=fix)
    box = grid.geobox_of(velocities[0] if like is None else like)
    total = sum(v.sizes["mid_date"] for v in velocities)
    chunks = _chunks(velocities[0], box, total)
    spread = any(v[f"{c}_error"].ndim == 3 for v in velocities for c in ("vx", "vy"))
    per_vector = sorted({name for velocity in velocities for name in _own_errors(velocity)})
    # 1. Each source on the grid, with its name.
    parts = []
    for k, velocity in enumerate(velocities):
        own_name = velocity["source"].values if "source" in velocity.coords else "ogive"
        source = np.array(own_name if names is None else names[k]).astype(object)
        source = np.broadcast_to(source, velocity.sizes["mid_date"]).copy()
        parts.append(_placed(velocity, box, chunks, spread, per_vector).assign_coords(source=("mid_date", source)))
    # 2. One after the other; by position, as the labels of mid_date are neither unique nor sorted.
    out = xr.concat(parts, "mid_date", data_vars="all", coords="all", compat="override", join="override")
    out = out.assign({n: merge_time_chunks(v, "mid_date") for n, v in out.variables.items() if v.chunks is not None})
    out = out.assign_coords({**grid.georeference(box), "pair_id": ("mid_date", np.arange(total))})
    if any("stack_count" in v for v in velocities):
        # A pair is a stack of one.
        count = [v["stack_count"].values if "stack_count" in v else np.ones(v.sizes["mid_date"]) for v in velocities]
        out["stack_count"] = ("mid_date", np.concatenate(count).astype(np.int32))
    # 3. What the result says of itself, whatever the sources say.
    for name in out.variables.keys() - {"y", "x", "mapping"}:
        out[name].attrs = _attributes(str(name), out[name].ndim == 3)
    out.attrs = {
        "Conventions": "CF-1.11",
        "title": "Glacier surface velocity of image pairs, several sources",
        "kind": "velocity",
        "schema_version": grid.SCHEMA_VERSION,
        "year_length_days": grid.YEAR_DAYS,
        **projection_attribute(box),
    }
    if uncorrected := sum(provenance.correction(v).uncorrected for v in velocities):
        out.attrs[provenance.UNCORRECTED_PAIRS] = f"{uncorrected} of {total}"
    origins = [provenance.read(v) for v in velocities]
    return provenance.record(out, "fuse", names=None if names is None else list(names), sources=origins)


@standard_input()
def regrid(velocity: xr.Dataset, like: xr.Dataset | GeoBox, *, when: int | None = None) -> xr.Dataset:
    """One map of a velocity or series on the grid of another, in memory: to subtract one from the other.

    Cells and directions as in `fuse`: means of smaller cells or the nearest larger one, vectors turned into the
    directions of the other projection.

    Parameters
    ----------
    velocity : xr.Dataset
        velocity, series or single map.
    like : xr.Dataset or GeoBox
        The other grid.
    when : int, optional
        Position in time; None: components are medians over time.

    Returns
    -------
    xr.Dataset
        `vx`, `vy`, `v` (y, x) [meter/year]; NaN where the grids do not meet.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> own, _ = velocity_cube("100")
    >>> dict(regrid(own, grid.coarsen(grid.geobox_of(own), 2), when=0).sizes)
    {'y': 6, 'x': 6}
    """
    maps = map_at(velocity, ["vx", "vy", "v"], when=when)
    own, box = grid.geobox_of(maps), grid.geobox_of(like)
    if own != box:
        weights, (height, width) = Weights(own, box), map(int, box.shape)
        single = {c: maps[c].expand_dims("mid_date").variable for c in ("vx", "vy")}
        placed = {c: weights.apply(m, ((height,), (width,))) for c, m in single.items()}
        if own.crs != box.crs:
            placed = _turned(placed, jacobian(own, box))
        components = {c: m.transpose(*_AXES)[0].astype(np.float32) for c, m in placed.items()}
        maps = xr.Dataset(components, grid.georeference(box)).compute()
        maps = maps.assign(v=np.hypot(maps["vx"], maps["vy"]))
    for name in maps.data_vars:
        maps[name].attrs = _attributes(str(name), True)
    return maps.assign_attrs(projection_attribute(box))


def _chunks(first: xr.Dataset, box: GeoBox, pairs: int) -> tuple[tuple[int, ...], tuple[int, ...]]:
    """Spatial chunks of the result: those of the first source, unless all pairs of one take too much memory."""
    sizes = {d: n[0] for d, n in first["vx"].variable.chunksizes.items()} or {"y": 64, "x": 64}
    side = max_block_side(pairs, _BLOCK_BYTES)
    steps = tuple(min(sizes[d], side) for d in ("y", "x"))
    y, x = da.core.normalize_chunks(steps, tuple(map(int, box.shape)))
    return y, x


def _own_errors(velocity: xr.Dataset) -> list[str]:
    """The kinds of errors with which single vectors enter: those of radar, which vary severalfold, and corrected ones.

    A raw optical vector's error is only its noise. Beside sources that state their scatter on stable ground, it would
    get too much weight, and the series too narrow an interval.
    """
    kinds = [kind for kind in _OF_VECTORS if f"vx_{kind}" in velocity and f"vy_{kind}" in velocity]
    whole = "vx_registration_error" in velocity
    return kinds if kinds and (whole or np.isin(read_pair_fields(velocity)[0]["groups"], RADARS).any()) else []


def _placed(
    velocity: xr.Dataset, box: GeoBox, chunks: tuple[Any, Any], spread: bool, per_vector: list[str]
) -> xr.Dataset:
    """One source on the grid, with the variables of the result."""
    own, count, cells = grid.geobox_of(velocity), velocity.sizes["mid_date"], dict(zip(("y", "x"), chunks))
    # 1. Vectors and errors on the grid, in its directions.
    maps = {c: velocity[c].variable for c in ("vx", "vy")}
    errors = {c: error_parts(velocity, c)[1].variable for c in ("vx", "vy")}
    shared = {c: registration_error(velocity, c).variable for c in ("vx", "vy")}
    # A vector that a filter has dropped keeps its error, which must not enter the mean of a larger cell.
    own_errors = {
        kind: {
            c: (total_error(velocity, c) if kind == "error_px" else velocity[f"{c}_{kind}"]).where(m.notnull()).variable
            for c, m in maps.items()
        }
        for kind in _own_errors(velocity)
    }
    covered = np.ones(tuple(box.shape), np.bool_)
    if own != box:
        weights = Weights(own, box)
        covered = weights.covered
        maps = {c: weights.apply(m, chunks) for c, m in maps.items()}
        errors = {c: weights.apply(e, chunks) if e.ndim == 3 else e for c, e in errors.items()}
        own_errors = {kind: {c: weights.apply(e, chunks) for c, e in both.items()} for kind, both in own_errors.items()}
    if own.crs != box.crs:
        turn = jacobian(own, box)
        maps = _turned(maps, turn)
        own_errors = {
            kind: (_turned if kind == "smoothing_estimate" else _turned_errors)(both, turn)
            for kind, both in own_errors.items()
        }
        # One number for a pair is turned as at the middle of the grid.
        middle = turn[:, :, box.shape.y // 2, box.shape.x // 2]
        errors, shared = (
            _turned_errors(errors, middle if errors["vx"].ndim == 1 else turn),
            _turned_errors(shared, middle),
        )
    maps = {c: _in_blocks(m, cells) for c, m in maps.items()}
    zeros = xr.Variable(_AXES, da.zeros((count, *box.shape), np.float32, chunks=(count, *chunks)))
    for kind in per_vector:
        both = own_errors.get(kind, dict.fromkeys(("vx", "vy"), zeros + np.nan))
        maps |= {f"{c}_{kind}": _in_blocks(error, cells) for c, error in both.items()}
    if spread:
        errors = {c: _in_blocks(zeros + e, cells) for c, e in errors.items()}
    # 2. Flags are those of the source on its own grid; else they say where it has nothing.
    if own == box and "flag" in velocity:
        flag = velocity["flag"].variable
    else:
        missing = maps["vx"].isnull() | maps["vy"].isnull()
        reason = np.where(covered, flags.NO_DATA, flags.OUTSIDE).astype(np.uint16)
        flag = missing * xr.Variable(("y", "x"), reason).chunk(cells)
    # 3. Dates and codes.
    first, last = (velocity[n].values.astype("M8[ns]") for n in _DATES[:2])
    centre = velocity["date_center"].values if "date_center" in velocity.variables else first + (last - first) // 2
    speed = (maps["vx"] ** 2 + maps["vy"] ** 2) ** 0.5
    per_pair = {
        "mid_date": velocity["mid_date"].values if "mid_date" in velocity.coords else centre,
        **dict(zip(_DATES, (first, last, centre))),
        "date_dt": grid.pair_days(velocity).values.astype(np.float32),
        **{n: _codes(velocity, n, count) for n in _CODES},
    }
    return xr.Dataset(
        {
            **{n: m.astype(np.float32) for n, m in {**maps, "v": speed}.items()},
            "flag": _in_blocks(flag, cells),
            **{f"{c}_error": e.astype(np.float32) for c, e in errors.items()},
            **{f"{c}_registration_error": e.astype(np.float32) for c, e in shared.items()},
            **{n: ("mid_date", _ids(velocity, n, count)) for n in _IDS},
        },
        {n: ("mid_date", v) for n, v in per_pair.items()},
    )


def _attributes(name: str, is_map: bool) -> dict[str, Any]:
    """What a variable of the result says of itself, whatever the sources say."""
    mapping = {"grid_mapping": "mapping"} if is_map else {}
    if name == "flag":
        return flags.attributes() | mapping
    if name == "stack_count":
        return {"long_name": "pairs whose correlation surfaces were averaged, 1 = no stack"}
    if "_registration_" in name or "_smoothing_" in name:
        return {"units": "meter/year", "long_name": f"{name[3:].replace('_', ' ')} of {name[:2]}", **mapping}
    if name.endswith(("_error", "_error_px")):
        return {"units": "meter/year", "long_name": f"error of {name[:2]}, 1 sigma of one vector", **mapping}
    return (ATTRIBUTES if is_map else PAIR_ATTRIBUTES).get(name, {}) | mapping


def _in_blocks(maps: xr.Variable, cells: dict[str, Any] | None = None) -> xr.Variable:
    """Maps (pairs, y, x), lazy, in blocks that hold all pairs."""
    maps = maps.transpose(*_AXES)
    return merge_time_chunks(maps if maps.chunks is not None else maps.chunk(), "mid_date", cells)


def _codes(velocity: xr.Dataset, name: str, count: int) -> NDArray[Any]:
    given = velocity[name].values if name in velocity.variables else np.full(count, "")
    return given.astype(object).astype(str).astype(object)


def _ids(velocity: xr.Dataset, name: str, count: int) -> da.Array:
    """Image ids, lazy, because those of large cubes take long to read."""
    given = velocity[name].data if name in velocity.variables else np.full(count, "", object)
    ids: da.Array = da.asarray(given, chunks=(count,)).astype(object).rechunk(-1)
    return ids


def _turned(maps: dict[str, xr.Variable], turn: NDArray[np.float32]) -> dict[str, xr.Variable]:
    """Both components in other directions: `turn` is (2, 2, y, x), or (2, 2) where it is the same everywhere."""
    (a, b), (c, d) = (tuple(xr.Variable(("y", "x")[: part.ndim], part) for part in row) for row in turn)
    return {"vx": a * maps["vx"] + b * maps["vy"], "vy": c * maps["vx"] + d * maps["vy"]}


def _turned_errors(errors: dict[str, xr.Variable], turn: NDArray[np.float32]) -> dict[str, xr.Variable]:
    """The same for their errors, which are taken as independent."""
    return {c: variance**0.5 for c, variance in _turned({c: e**2 for c, e in errors.items()}, turn**2).items()}


def jacobian(own: GeoBox, box: GeoBox) -> NDArray[np.float32]:
    """How a vector along the axes of `own` looks along those of `box`: (2, 2, y, x), at the cells of `box`.

    Both in metres on the ground, so that only maps which do not keep angles change its length.

    Examples
    --------
    >>> from affine import Affine
    >>> utm = GeoBox((2, 2), Affine(100, 0, 500000, 0, -100, 7000000), "EPSG:32606")
    >>> polar = GeoBox((1, 1), Affine(120, 0, -3.11e6, 0, -120, 6.6e5), "EPSG:3413")
    >>> turn = jacobian(utm, polar)[:, :, 0, 0]
    >>> float(np.degrees(np.arctan2(turn[1, 0], turn[0, 0])).round(1))
    -102.0
    """
    x, y = _centres(box)
    back = get_transformer(str(box.crs), str(own.crs))
    forth = get_transformer(str(own.crs), str(box.crs))
    u, v = back.transform(x, y)
    step = abs(own.affine.a) / 2
    before, after = ground.stretch_at(str(own.crs), u, v), ground.stretch(box)
    columns = []
    for east, north in ((1.0, 0.0), (0.0, 1.0)):
        du, dv = (step * way for way in ground.to_map(before, east, north))
        ahead, behind = forth.transform(u + du, v + dv), forth.transform(u - du, v - dv)
        columns.append(ground.to_ground(after, *((p - q) / (2 * step) for p, q in zip(ahead, behind))))
    turn: NDArray[np.float32] = np.array(columns).transpose(1, 0, 2, 3).astype(np.float32)
    return turn


def _centres(box: GeoBox) -> tuple[NDArray[np.float64], NDArray[np.float64]]:
    """x and y of all cell centres, (y, x) each."""
    axes = grid.coordinates(box)
    x, y = np.meshgrid(axes["x"].values, axes["y"].values)
    return x, y


def _cells(box: GeoBox, x: NDArray[np.float64], y: NDArray[np.float64]) -> tuple[NDArray[np.int64], NDArray[np.int64]]:
    """Row and column of the cells that hold these places, also beyond the grid."""
    a = box.affine
    row, column = ((y - a.f) / a.e, (x - a.c) / a.a)
    return np.floor(row).astype(np.int64), np.floor(column).astype(np.int64)


class Weights:
    """Which cells of one grid make a cell of another.

    Parameters
    ----------
    own, box : GeoBox
        From, to.

    Examples
    --------
    >>> from affine import Affine
    >>> fine = GeoBox((4, 4), Affine(50, 0, 0, 0, -50, 200), "EPSG:32632")
    >>> coarse = GeoBox((2, 2), Affine(100, 0, 0, 0, -100, 200), "EPSG:32632")
    >>> weights = Weights(fine, coarse)
    >>> weights.target.tolist()[:5], weights.covered.all().item()
    ([0, 0, 1, 1, 0], True)
    """

    def __init__(self, own: GeoBox, box: GeoBox) -> None:
        self.shape, self.size = tuple(map(int, box.shape)), tuple(map(int, own.shape))
        turn = get_transformer(str(own.crs), str(box.crs))
        # The centres of the smaller cells decide in which larger one they lie.
        is_finer = abs(own.affine.determinant) < 0.75 * abs(box.affine.determinant)
        small, large = (own, box) if is_finer else (box, own)
        x, y = turn.transform(*_centres(small), direction="FORWARD" if is_finer else "INVERSE")
        row, column = _cells(large, x, y)
        height, width = map(int, large.shape)
        inside = (row >= 0) & (row < height) & (column >= 0) & (column < width)
        small_cells, large_cells = np.flatnonzero(inside), (row * width + column)[inside]
        self.source = small_cells if is_finer else large_cells
        self.target = large_cells if is_finer else small_cells
        self.covered = np.zeros(self.shape, bool)
        self.covered.flat[self.target] = True

    def apply(self, maps: xr.Variable, chunks: tuple[tuple[int, ...], tuple[int, ...]]) -> xr.Variable:
        """Maps (pairs, y, x) on the other grid: means of what is there, NaN where nothing is."""
        source = _in_blocks(maps).data
        edges = [np.cumsum((0, *c)) for c in source.chunks[1:]]
        ends = [np.cumsum((0, *c)) for c in chunks]
        rows, columns = np.divmod(self.target, self.shape[1])
        tile = np.searchsorted(ends[0], rows, "right") - 1
        tile = tile * len(chunks[1]) + np.searchsorted(ends[1], columns, "right") - 1
        # Stable: a mean adds its cells in the same order whatever the tiles.
        order = np.argsort(tile, kind="stable")
        bounds = np.searchsorted(tile[order], np.arange(len(chunks[0]) * len(chunks[1]) + 1))
        name = f"placed-{tokenize(source.name, self.source, self.target, chunks)}"
        layer: dict[Any, Any] = {}
        for i, height in enumerate(chunks[0]):
            for j, width in enumerate(chunks[1]):
                k = i * len(chunks[1]) + j
                pick = order[bounds[k] : bounds[k + 1]]
                target = (rows[pick] - ends[0][i]) * width + columns[pick] - ends[1][j]
                layer[name, 0, i, j] = self._task(source, edges, pick, (target, (height, width)))
        graph = HighLevelGraph.from_collections(name, layer, dependencies=[source])
        meta = np.empty((0, 0, 0), np.float32)
        return xr.Variable(_AXES, da.Array(graph, name, (source.chunks[0], *chunks), meta=meta))

    def _task(self, source: da.Array, edges: list[Any], pick: Any, tile: tuple[Any, tuple[int, int]]) -> Any:
        """The task of one tile: the blocks it needs, and which of their cells go where."""
        target, shape = tile
        if not pick.size:
            return (_nothing, source.shape[0], shape)
        at = np.divmod(self.source[pick], self.size[1])
        spans = [
            (int(np.searchsorted(e, p.min(), "right")) - 1, int(np.searchsorted(e, p.max(), "right")))
            for e, p in zip(edges, at)
        ]
        (top, bottom), (left, right) = spans
        keys = [[(source.name, 0, r, c) for c in range(left, right)] for r in range(top, bottom)]
        width = int(edges[1][right] - edges[1][left])
        local = (at[0] - edges[0][top]) * width + at[1] - edges[1][left]
        return (_gathered, keys, local, target, shape)


def _nothing(pairs: int, shape: tuple[int, int]) -> NDArray[np.float32]:
    return np.full((pairs, *shape), np.nan, np.float32)


def _gathered(blocks: Any, source: Any, target: Any, shape: tuple[int, int]) -> NDArray[np.float32]:
    """One tile from the blocks that it needs."""
    # Only the cells that are used: a window of large blocks may hold many others.
    values = np.block(blocks).reshape(len(blocks[0][0]), -1)[:, source].T
    cells = shape[0] * shape[1]
    if len(np.unique(target)) == len(target):
        out = np.full((cells, values.shape[1]), np.nan, np.float32)
        out[target] = values
    else:
        matrix = scipy.sparse.csr_array((np.ones(len(target)), (target, np.arange(len(target)))), (cells, len(target)))
        good = np.isfinite(values)
        count = matrix @ good.astype(np.float64)
        total = matrix @ np.where(good, values, 0).astype(np.float64)
        out = np.where(count > 0, total / np.maximum(count, 1), np.nan).astype(np.float32)
    return np.ascontiguousarray(out.T).reshape(-1, *shape)
