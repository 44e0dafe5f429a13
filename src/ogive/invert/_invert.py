"""`invert`: labels, windows and lazy blocks around an estimator."""

import json
from collections.abc import Sequence
from dataclasses import asdict, replace
from typing import Any, Literal, cast

import dask.array as da
import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..clean._correlation import correlation_attributes
from ..clean._smoothing import add_smoothing_error
from ..core import grid
from ..core._attrs import TIME
from ..core._chunks import few_cells
from ..core._datasets import standard_input
from ..core._velocity.baselines import Baselines, baselines_of
from ..core.ground import LENGTHS
from ..core.provenance import correction_attributes
from ..errors import ParameterError, enough_memory
from . import _smoothing
from ._guide import guided
from ._observations import Method, Observations, Screening
from ._pairs import by_pixel, days_of, error_of, operands, pairs_of
from ._robust_fit.pixel import ENOUGH
from ._screen import drop_outlasted
from ._windows import windows
from .adaptive import ADAPTIVE
from .annual import ANNUAL
from .screening import check_groups
from .ticoi import TICOI

METHODS: dict[str, Method] = {"adaptive": ADAPTIVE, "annual": ANNUAL, "ticoi": TICOI}
"""The estimators by name."""


@enough_memory("invert")
@standard_input(directions="warn")
def invert(
    velocity: xr.Dataset,
    *,
    method: str = "adaptive",
    every: str | Sequence[Any] | NDArray[Any] | None = None,
    length: str | None = None,
    start: Any = None,
    end: Any = None,
    options: Any = None,
    screening: Screening | Literal["default"] | None = "default",
    guide: xr.Dataset | None = None,
) -> xr.Dataset:
    """Time series from the velocities of image pairs.

    Parameters
    ----------
    velocity : xr.Dataset
        dims (mid_date, y, x): `vx`, `vy` [meter/year], NaN where invalid; `vx_error`, `vy_error` on mid_date or on
        (mid_date, y, x), and where they are there `vx_error_px`, `vy_error_px` instead; the acquisition dates. From
        `open_velocity`, or several of them from `fuse`.
    method : str
        A key of `METHODS`.
    every : str, sequence of dates, or (W, 2) array of dates, optional
        Step of the windows as a pandas offset (`"30D"`, `"MS"`), the edges of contiguous windows, or the start and the
        end of each window. Default: that of the method.
    length : str, optional
        Length of the windows where it is not their step: `every="5D", length="30D"`.
    start, end : date, optional
        First and last edge; default the whole days around the first and the last image.
    options : dataclass, optional
        Of the method; default its own, e.g. `AdaptiveOptions()`.
    screening : Screening, "default" or None
        Which pairs may enter at a pixel. "default": `Screening()`, or what belongs to the method; None lets all enter.
        By default, pairs whose baseline mostly fails at a pixel stay out unless other pairs confirm them.
    guide : xr.Dataset, optional
        Series of a first pass on the same grid, for a second one in which each cell takes its smoothness and the phase
        of its season from the cells around, as the first pass found them there; only method "adaptive".

    Returns
    -------
    xr.Dataset
        The series, dims (time, y, x); lazy if the input is. A window that reaches beyond the data, or that no
        accepted pair overlaps, is NaN with flag GAP; a pixel with too few pairs is NaN with flag TOO_FEW_PAIRS, or
        SCREENED where it had enough before screening. Of ogive's own matches, `vx_smoothing_error` and
        `vy_smoothing_error` are the part of the errors that the chip leaves in curved flow, alike in all pairs.

    Raises
    ------
    ParameterError
        Unknown method, no errors, no pair, image 2 not later than image 1, windows that make no sense, a guide of
        another grid.

    Examples
    --------
    >>> from ogive.testing.velocity_cubes import velocity_cube
    >>> velocity, _ = velocity_cube("100")
    >>> series = invert(velocity.isel(y=[5], x=[5]), every="30D")
    >>> dict(series.sizes), series["vx"].attrs["units"]
    ({'time': 22, 'y': 1, 'x': 1, 'bnds': 2}, 'meter/year')
    """
    if method not in METHODS:
        raise ParameterError("method", rule=f"must be one of {', '.join(sorted(METHODS))}", value=repr(method))
    chosen = METHODS[method]
    options = chosen.options() if options is None else options
    if type(options) is not type(chosen.options()):
        rule = f"must be {type(chosen.options()).__name__} for method {method!r}"
        raise ParameterError("options", rule=rule, value=options)
    if screening == "default":
        screening = chosen.screening(options)
    elif not isinstance(screening, Screening | None):
        raise ParameterError("screening", rule='must be a Screening, "default" or None', value=screening)
    if guide is not None and not chosen.guided:
        raise ParameterError("guide", rule=f"method {method!r} takes none", fix="use method 'adaptive'")
    pairs, t1, t2 = pairs_of(velocity)
    check_groups(screening, pairs["groups"])
    every = chosen.every if every is None else every
    bounds = windows(t1, t2, every=every, length=length, start=start, end=end)
    # Raw matches and older stores lack it.
    velocity = add_smoothing_error(velocity)
    arrays = [velocity[name] for name in ("vx", "vy")] + [error_of(velocity, name) for name in ("vx_error", "vy_error")]
    arrays = [a.transpose("mid_date", ...) for a in arrays]
    lazy = any(a.chunks is not None for a in arrays[:2])
    baselines = baselines_of(velocity) if screening and screening.dt_max == "auto" else None
    if baselines is not None:
        arrays.append(velocity["flag"].transpose(*arrays[0].dims))
    if guide is not None:
        arrays += guided(guide, velocity)
    if smoothing := _smoothing.smoothing_of(velocity):
        arrays += smoothing
        chosen = replace(chosen, variables={**chosen.variables, **_smoothing.VARIABLES})
    fixed = (chosen, pairs, days_of(bounds), options, screening)
    if lazy:
        data: dict[str, Any] = _lazy_block(arrays, fixed, baselines)
    else:
        data = _block(*(a.values for a in arrays), fixed=fixed, baselines=baselines)
    spatial = ("y", "x")
    centre = bounds[:, 0] + (bounds[:, 1] - bounds[:, 0]) // 2
    named = {**TIME, "long_name": "centre of the window", "bounds": "time_bnds"}
    series = xr.Dataset(
        {
            name: (("time", *spatial) if dims else spatial, data[name], dict(attrs))
            for name, (dims, _, attrs) in chosen.variables.items()
        },
        {
            "time": ("time", centre, named),
            "time_bnds": (("time", "bnds"), bounds),
            **{name: velocity[name] for name in ("y", "x", "mapping") if name in velocity.variables},
        },
    )
    if "dx" in series:
        series = series.assign_coords(reference_date=((), bounds[0, 0], {"long_name": "when dx and dy are zero"}))
    parameters = {
        "every": every if isinstance(every, str) else [[str(b) for b in bound] for bound in bounds],
        "length": length,
        **asdict(options),
        "screening": None if screening is None else asdict(screening),
        "guided": guide is not None,
    }
    series.attrs = {
        "Conventions": "CF-1.11",
        "title": "Glacier surface velocity, time series",
        "kind": "series",
        "schema_version": grid.SCHEMA_VERSION,
        "method": method,
        "parameters": json.dumps(parameters),
        "year_length_days": grid.YEAR_DAYS,
        **{name: velocity.attrs[name] for name in (LENGTHS, "projection") if name in velocity.attrs},
        **correction_attributes(velocity),
        **correlation_attributes(velocity.attrs),
        "provenance": velocity.attrs.get("provenance", "{}"),
    }
    return series


def _block(
    vx: NDArray[Any],
    vy: NDArray[Any],
    ex: NDArray[Any],
    ey: NDArray[Any],
    *more: Any,
    fixed: tuple[Any, ...],
    baselines: Baselines | None = None,
) -> dict[str, NDArray[Any]]:
    """All variables of one block, from (N, y, x) velocities.

    `more`: their flags if there are `baselines`, then (y, x) kappa and season if there is a guide, then the four
    of `smoothing_of` if the pairs have them.
    """
    method, pairs, edges, options, screening = fixed
    height, width = vx.shape[1:]
    near = more if baselines is None else more[1:]
    near, smoothing = (near[:-4], [by_pixel(part) for part in near[-4:]]) if len(near) >= 4 else (near, [])
    guide: dict[str, Any] = dict(zip(("kappa", "season"), map(np.ravel, near), strict=False))
    velocities: dict[str, Any] = dict(zip(("vx", "vy", "ex", "ey"), map(by_pixel, (vx, vy, ex, ey)), strict=True))
    dropped = np.zeros(0, np.bool_) if baselines is None else drop_outlasted(velocities, more[0], baselines)
    for name, part in zip(("ex", "ey"), smoothing, strict=False):
        velocities[name] = _smoothing.without_smoothing(velocities[name], part)
    observations = Observations(**velocities, **pairs, **guide)
    out = method.estimate(observations, edges, options, screening)
    if smoothing:
        out = _smoothing.with_smoothing(out, observations, smoothing, edges)
    if baselines is not None and dropped.any():
        out |= _as_screened(out, dropped, np.isfinite(velocities["vx"]), baselines.days)
    return {
        name: out[name].astype(dtype, copy=False).reshape(*out[name].shape[:-1], height, width)
        for name, (_, dtype, _) in method.variables.items()
        if smoothing or name not in _smoothing.VARIABLES
    }


def _as_screened(
    out: dict[str, NDArray[Any]], dropped: NDArray[np.bool_], kept: NDArray[np.bool_], days: NDArray[np.float64]
) -> dict[str, NDArray[Any]]:
    """Counts, flags and `dt_max` of an answer, with the pairs (N, P) that were dropped before the estimator ran."""
    count, cells = dropped.sum(0), dropped.any(0)
    too_few = cells & (out["flag"] & flags.TOO_FEW_PAIRS != 0) & (out["n_pairs"] < ENOUGH)
    flag = np.where(too_few, out["flag"] ^ flags.TOO_FEW_PAIRS | flags.SCREENED, out["flag"])
    # There is a longest baseline only where none as long as the dropped ones has stayed.
    whole = np.broadcast_to(np.rint(days)[:, None], dropped.shape)
    longest, first = whole.max(0, where=kept, initial=0.0), whole.min(0, where=dropped, initial=np.inf)
    dt_max = np.where(cells & (longest > 0) & (longest < first), np.fmin(longest, out["dt_max"]), out["dt_max"])
    return {"n_pairs": out["n_pairs"] + count, "n_screened": out["n_screened"] + count, "flag": flag, "dt_max": dt_max}


def memory(fixed: tuple[Any, ...], read: int) -> int:
    """Upper bound of the memory of a block for each of its pixels [bytes], of which `read` are velocities and errors.

    These are there as they are read and once more, all pairs together; answers in double and single precision, and as
    they are written. `fixed` as in `_block`.
    """
    method, _, edges = fixed[:3]
    answers = sum(
        (len(edges) if dims else 1) * np.dtype(dtype).itemsize for dims, dtype, _ in method.variables.values()
    )
    return int(2 * read + 4 * answers)


def _lazy_block(arrays: list[xr.DataArray], fixed: tuple[Any, ...], baselines: Baselines | None) -> dict[str, da.Array]:
    """One `_block` task for some cells, then one cheap task per variable and block that picks its array."""
    chunks = {
        str(name): sizes for name, sizes in (arrays[0].variable.chunksizes or arrays[1].variable.chunksizes).items()
    }
    chunks = few_cells({name: chunks[name] for name in ("y", "x")}, len(arrays[0]))
    blocks = da.blockwise(
        _block,
        "yx",
        *operands(arrays, chunks),
        fixed=fixed,
        baselines=baselines,
        dtype=object,
        concatenate=True,
        meta=np.empty((0, 0), object),
    )
    times = len(fixed[2])
    return {
        name: cast(
            da.Array,
            da.blockwise(
                _pick,
                dims + "yx",
                blocks,
                "yx",
                name,
                None,
                new_axes={"t": times} if dims else {},
                dtype=dtype,
                meta=np.empty((0,) * (2 + len(dims)), dtype),
            ),
        )
        for name, (dims, dtype, _) in fixed[0].variables.items()
    }


def _pick(block: dict[str, NDArray[Any]], name: str) -> NDArray[Any]:
    return block[name]
