"""Pairs, a series or a single map in one layout: vectors, the parts of their errors, and their spans in time."""

import logging
from dataclasses import dataclass, field
from typing import Any, NamedTuple, cast

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import flags
from .._advice import advise
from ..clean._correlation import Correlation, assume_correlation, read_correlation
from ..clean._geometry import add_geometry_error
from ..clean._holes import find_filled
from ..clean._scales import scales_of
from ..core import grid, ground, provenance
from ..core._columns import widen_chunks
from ..core._datasets.variables import DATES
from ..core._velocity import not_asked
from ..core._velocity.baselines import Baselines, baselines_of, find_decorrelated
from ..core._velocity.corrections import MEAN_FLOW
from ..core._velocity.error_parts import (
    COMMON,
    COMMON_LEVEL,
    REGISTRATION,
    SMOOTHING,
    Sharing,
    drift_fraction,
    find_parts,
    limit_parts,
    read_parts,
)
from ..core._velocity.map_variables import GLACIER, PACE_ID, Remark
from ..core._velocity.median_map import time_dimension
from ..core._velocity.vector_errors import registration_error, total_error
from ..errors import ParameterError
from ..invert._calendar import JULIAN_YEAR, MONTH_DAYS
from ..invert._mean_fit.passes import RIM
from ..invert._pace.curve import Pace, read_paces
from ..invert._pace.outputs import SHARE
from ..invert._pairs import to_epoch_days
from ..invert._series_fit.results import PERIODS
from ..invert.adaptive import AdaptiveOptions
from ._gather import AT_ONCE, TILE

log = logging.getLogger("ogive")

Float = NDArray[np.float64]
Layers = dict[str, xr.DataArray]

_SLOWEST = AdaptiveOptions().slowest
_FLAGS_AT_ONCE = 2**22
_COMPONENTS = ("vx", "vy")
_NO_CORRELATION = (
    "The dataset does not state how its errors are correlated in space, so the errors of areas are cautious "
    "and may be too large. Pairs get that figure from ogive.correct.stable_ground or add_registration_error."
)


class Vectors(NamedTuple):
    """T times of n cells [meter/year]; everything is 0 where a vector is not valid.

    Attributes
    ----------
    valid : (T, n) bool
    values : (2, T, n) float
    noise : (2, T, n) float
        1 sigma of all that is none of the other parts.
    image, neighbours, season, all_pairs : (2, T, n) float
        1 sigma of the parts of the errors with each `Sharing`; `season` is that of an instant.
    displacement : (T, n) float
        1 sigma of a series' displacement since its start, without drift [m]; only for series without `persistence`.
    memory : (T, n) float
        Days over which a series smooths; 0 if it states `persistence`, or no smoothness.
    persistence : (4, T, n) float
        How the noise of a series averages over time: its `PERIODS`; 0 if it does not state them.
    level, common_level : (2, T, n) float
        1 sigma of the level of a series, and the part of it that all cells share.
    timing : (T, n) float
        The signed error from changes within long gaps.
    """

    valid: NDArray[np.bool_]
    values: Float
    noise: Float
    image: Float
    neighbours: Float
    season: Float
    all_pairs: Float
    displacement: Float
    memory: Float
    persistence: Float
    level: Float
    common_level: Float
    timing: Float


@dataclass(frozen=True)
class Times:
    """The metadata of the T pairs or windows of a dataset; small enough to travel with every task.

    Parameters
    ----------
    kind : {"pairs", "series", "map"}
    layers : tuple of str
        Names of the arrays that `vectors` takes.
    spans : (T, 2) float
        Start and end [days since 1970]; 0 for a map.
    registration : (2, T) float
        1 sigma [meter/year].
    since : (T,) float
        Days from the start of the displacements of a series to the end of each window.
    baselines : Baselines or None
    current : bool
        Whether the dataset states all figures of the error model.
    paces : tuple of Pace
        The relative speeds of a series' outlines.
    """

    kind: str
    layers: tuple[str, ...]
    spans: Float
    registration: Float
    since: Float
    baselines: Baselines | None
    current: bool
    paces: tuple[Pace, ...] = ()
    _year_ratios: dict[tuple[int, float], float] = field(default_factory=dict, init=False, compare=False)

    @property
    def states_common_error(self) -> bool:
        """True if a map states the part of its errors that all cells share, as `mean_map` does."""
        return any(part.sharing is Sharing.IMAGE for part in find_parts(self.layers, self.kind))

    def compare_pace_errors(self, number: int, days: float) -> float:
        """Return the error of an outline's pace in a year, over that in a window; computed once for all places."""
        if (number, days) not in self._year_ratios:
            self._year_ratios[number, days] = self.paces[number - 1].compare_errors(JULIAN_YEAR, days)
        return self._year_ratios[number, days]

    def valid(self, block: NDArray[Any]) -> NDArray[np.bool_]:
        """Find the vectors in `block` (layers, T, n) that are measured, not flagged, and have errors if any has."""
        valid: NDArray[np.bool_] = np.isfinite(block[: 4 if "vx_error" in self.layers else 2]).all(axis=0)
        if "flag" in self.layers:
            valid &= ~flags.invalid(block[self.layers.index("flag")].astype(np.uint16)) & ~self.is_filled(block)
        return valid

    def is_filled(self, block: NDArray[Any]) -> NDArray[np.bool_]:
        """Find the vectors in `block` (layers, T, n) that are filled in from their neighbours."""
        if "flag" not in self.layers:
            return np.zeros(block.shape[1:], bool)
        return np.asarray(find_filled(block[self.layers.index("flag")].astype(np.uint16), self.kind == "series"))

    def is_not_asked(self, block: NDArray[Any]) -> NDArray[np.bool_]:
        """Find the cells (n,) of `block` (layers, T, n) that the run did not match."""
        if "flag" not in self.layers:
            return np.zeros(block.shape[2], bool)
        flag = block[self.layers.index("flag")]
        parts = np.array_split(flag, -(-flag.size // _FLAGS_AT_ONCE), axis=1)
        return np.concatenate([not_asked.find_in_flags(part.astype(np.uint16)) for part in parts])

    def is_off_ice(self, block: NDArray[Any]) -> NDArray[np.bool_]:
        """Find the cells (n,) of `block` (layers, T, n) that lie outside the dataset's own outlines, if it has any."""
        if GLACIER not in self.layers:
            return np.zeros(block.shape[2], bool)
        return np.asarray(block[self.layers.index(GLACIER), 0] == 0)

    def read_mean_flow(self, block: NDArray[Any]) -> Float:
        """Return vx, vy and noise (3, n) of the mean map that pairs or a series carry in `block`; 0 without one."""
        if not set(MEAN_FLOW) <= set(self.layers):
            return np.zeros((3, block.shape[2]))
        return np.nan_to_num(np.array([block[self.layers.index(name), 0] for name in MEAN_FLOW], np.float64))

    def measure_marked_share(self, remark: Remark, block: NDArray[Any], weights: Float) -> float:
        """Return the share of the measured cells in `block` (layers, T, n) that a mean map marks with a remark."""
        if "quality" not in self.layers:
            return 0.0
        is_marked = np.fmax(block[self.layers.index("quality"), 0], 0).astype(np.uint8) & np.uint8(remark) != 0
        if not is_marked.any():
            return 0.0
        measured = weights * self.valid(block).any(axis=0)
        return float(measured[is_marked].sum() / max(measured.sum(), 1e-300))

    def name_layers(self, block: NDArray[Any], times: Any) -> dict[str, Any]:
        """Return the layers of `block` (layers, T, n), which holds these `times`. No part exceeds its total error."""
        return limit_parts(dict(zip(self.layers, block, strict=True)), self.kind, np.diff(self.spans[times]))

    def vectors(self, block: NDArray[Any], times: Any = slice(None)) -> Vectors:
        """The vectors in `block` (layers, T, n), which holds these `times`."""
        layer = self.name_layers(np.asarray(block, np.float64), times)
        zero = np.zeros(block.shape[1:])
        valid = self.valid(block)
        layer |= dict(zip(REGISTRATION.variables, self.registration[:, times, None], strict=True))
        parts = find_parts(layer, self.kind)
        days = np.diff(self.spans[times])
        since = self.since[times, None]
        # The parts of the stated error average out differently, so they are taken apart.
        both = [read_parts(layer, parts, name, layer.get(f"{name}_error", zero), days) for name in _COMPONENTS]
        all_pairs, image, neighbours, season, noise, _, level, _ = (
            np.sqrt([np.where(valid, variance, 0.0) for variance in pair]) for pair in zip(*both, strict=True)
        )
        displacement = np.where(valid & np.isfinite(layer.get("d_error", zero)), layer.get("d_error", zero), 0.0)
        drifted = (drift_fraction(since) * since / grid.YEAR_DAYS) ** 2 * (season**2).mean(axis=0)
        displacement = np.sqrt(np.maximum(displacement**2 - drifted, 0))
        values = np.where(valid, [layer[name] for name in _COMPONENTS], 0.0)
        # A random walk of the velocity by q a day, smoothed over h days, is left with a variance of q h / sqrt(8).
        walk = (layer.get("kappa", zero) ** 2 * np.maximum((values**2).sum(axis=0), _SLOWEST**2)) / MONTH_DAYS
        memory = np.sqrt(8) * (noise**2).mean(axis=0) / np.where(walk > 0, walk, np.inf)
        persistence = np.nan_to_num(np.stack([layer.get(name, zero) for name in PERIODS])) * valid
        common_level = np.nan_to_num([layer.get(name, zero) for name in COMMON_LEVEL.variables]) * valid
        timing = valid * sum(np.nan_to_num(layer[part.variable]) for part in parts if part.sharing is Sharing.GAP)
        shared = (image, neighbours, season, all_pairs)
        return Vectors(valid, values, noise, *shared, displacement, memory, persistence, level, common_level, timing)

    def drop_outlasted(self, block: NDArray[Any]) -> None:
        """Blank the vectors in `block` (layers, T, n) whose baseline the surface does not outlast, as `mosaic` does."""
        if self.baselines is not None:
            flag = block[self.layers.index("flag")].T.astype(np.uint16)
            errors = [layer.T for layer in block[2:4]] if "vx_error" in self.layers else []
            block[0][find_decorrelated(block[0].T, block[1].T, flag, self.baselines, errors).T] = np.nan


@dataclass(frozen=True)
class AreaInput:
    """A dataset, ready to be averaged.

    Parameters
    ----------
    arrays : list of xr.Variable
        The layers of `times`, on (time, y, x) or (y, x); lazy if the dataset is.
    times : Times
    geobox : GeoBox
    correlation : Correlation
    chip : float
        Width of the smallest chip [m]. The errors of a mean map are correlated further.
    cell : (float, float)
        Height and width of a cell [m].
    note : str
        What the errors lack, or "".
    """

    arrays: list[xr.Variable]
    times: Times
    geobox: GeoBox
    correlation: Correlation
    chip: float
    cell: tuple[float, float]
    note: str

    @property
    def has_errors(self) -> bool:
        """True if the dataset states errors."""
        return "vx_error" in self.times.layers


def with_time(dataset: xr.Dataset) -> xr.Dataset:
    """The dataset; one pair or window that was selected by its position gets its dimension back.

    Raises
    ------
    ParameterError
        It is no dataset with `vx` and `vy` on a grid.
    """
    fix = advise("pass pairs, a series or a mosaic, as {ogive.open_velocity} gives them")
    if not isinstance(cast(object, dataset), xr.Dataset):
        raise ParameterError("dataset", rule="must be an xarray.Dataset", value=type(dataset).__name__, fix=fix)
    time = time_dimension(dataset)
    for name in _COMPONENTS:
        if name not in dataset or set(dataset[name].dims) != {"y", "x", time or "x"} or not dataset[name].size:
            sizes = dict(dataset[name].sizes) if name in dataset else None
            raise ParameterError("dataset", rule=f"needs maps of {name}", value=sizes, fix=fix)
    scalar = next((name for name in ("mid_date", "time") if name in dataset.coords), None)
    if time is not None or scalar is None:
        return dataset
    labels = [name for name in (*DATES, "time_bnds", "date_dt", "stack_count") if name in dataset.coords]
    prefixes = ("mission_img", "satellite_img", "geometry_img")
    labels += [str(name) for name in dataset.coords if str(name).startswith(prefixes)]
    fixed = [name for name in ("mapping", "spatial_ref") if name in dataset.data_vars]
    return dataset.set_coords(fixed).reset_coords(labels).expand_dims(scalar).set_coords(labels)


def bounds_of(dataset: xr.Dataset) -> NDArray[np.datetime64] | None:
    """Start and end (T, 2) of the pairs or windows; None for a single map.

    Raises
    ------
    ParameterError
        They are not in the dataset, or one ends before it starts.
    """
    time = time_dimension(dataset)
    if time is None:
        return None
    if time == "time" and "time_bnds" in dataset.variables:
        bounds = dataset["time_bnds"].transpose("time", ...).values.astype("M8[ns]")
    elif all(name in dataset.variables for name in DATES):
        bounds = np.stack([dataset[name].values.astype("M8[ns]") for name in DATES], 1)
    else:
        wanted = "time_bnds" if time == "time" else " and ".join(DATES)
        raise ParameterError("dataset", rule=f"needs {wanted}", fix="keep them when you select variables")
    if (wrong := ~(bounds[:, 1] > bounds[:, 0])).any():
        rule = "every pair or time window must end after it starts"
        raise ParameterError("dataset", rule=rule, value=f"{int(wrong.sum())} that do not", fix="drop them")
    return bounds


def source_of(dataset: xr.Dataset, *, by_cell: bool = False, quiet: bool = False) -> AreaInput:
    """Find the layers and figures of a dataset of `with_time`; warn once of what its errors lack. Reads no map.

    A caller that works `by_cell` needs no correlation in space, and gets no note about it. `quiet` logs nothing.
    """
    geobox = grid.geobox_of(dataset)
    ground.assert_map(geobox)
    time = time_dimension(dataset)
    kind = {"mid_date": "pairs", "time": "series", None: "map"}[time]
    bounds = bounds_of(dataset)
    dataset = add_geometry_error(dataset) if kind == "pairs" else dataset
    errors, note = _errors(dataset, kind)
    layers = _select_layers(dataset, kind, errors, by_cell=by_cell)
    times = _describe_times(dataset, kind, bounds, tuple(layers))
    if not (times.current or note or by_cell):
        note = _NO_CORRELATION
    for sentence in (note, provenance.correction(dataset).sentence):
        if sentence and not quiet:
            log.warning("areas: %s", sentence)

    cell = ground.cell_size(geobox)
    assumed = assume_correlation(scales_of(dataset), cell[1])
    correlation = read_correlation(dataset.attrs) or assumed
    arrays = [_order_axes(layer.variable, time) for layer in layers.values()]
    return AreaInput(arrays, times, geobox, correlation, min(assumed.chip, correlation.chip), cell, note)


def _select_layers(dataset: xr.Dataset, kind: str, errors: Layers, *, by_cell: bool) -> Layers:
    """Return the components, their `errors`, what else a mean can use, and the parts of the errors, in this order."""
    layers = {name: dataset[name] for name in _COMPONENTS} | errors
    if kind == "series" and {"year", "quality"} <= set(dataset.variables) and not by_cell:
        layers |= _describe_region(dataset)
    for name in _list_optional(dataset, kind, by_cell=by_cell):
        if name in dataset and {"y", "x"} <= set(dataset[name].dims):
            layers[name] = dataset[name]
    # The registration may be assumed rather than stated, so it travels in `Times`.
    parts = [part for part in find_parts(dataset, kind) if errors and part is not REGISTRATION]
    layers |= {name: dataset[name] for part in parts for name in part.variables}
    if "flag" in layers and layers["flag"].dtype.kind == "f":
        layers["flag"] = layers["flag"].fillna(flags.NOT_COMPUTED)
    return layers


def _list_optional(dataset: xr.Dataset, kind: str, *, by_cell: bool) -> list[str]:
    """List the maps that a mean uses if the dataset has them."""
    names = ["flag"] if by_cell else ["flag", GLACIER]
    if kind == "series":
        names += PERIODS if PERIODS[0] in dataset else ("d_error", "kappa")
    if (kind == "map" and "stuck_count" in dataset) or (kind == "series" and "n_pairs" in dataset):
        names.append("quality")
    if kind != "pairs" and SHARE in dataset and PACE_ID in dataset:
        names += [PACE_ID, SHARE, "pace_gain"]
    if kind != "map" and set(MEAN_FLOW) <= set(dataset):
        names += MEAN_FLOW
    return names


def _describe_times(dataset: xr.Dataset, kind: str, bounds: NDArray[Any] | None, layers: tuple[str, ...]) -> Times:
    """Return what each pair or window has one of."""
    spans = np.zeros((1, 2)) if bounds is None else to_epoch_days(bounds)
    registration = np.zeros((2, len(spans)))
    since = np.zeros(len(spans))
    if kind == "pairs" and "vx_error" in layers:
        registration = np.nan_to_num([registration_error(dataset, name).values for name in _COMPONENTS])
    if "reference_date" in dataset.variables:
        since = spans[:, 1] - to_epoch_days(dataset["reference_date"].values)
    current = read_correlation(dataset.attrs) is not None and (kind != "pairs" or "vx_registration_error" in dataset)
    paces = read_paces(dataset.attrs) if kind == "series" else ()
    return Times(kind, layers, spans, registration, since, baselines_of(dataset), current, paces)


def _describe_region(mosaic: xr.Dataset) -> Layers:
    """Return for the years of a region what the data of a run carry: the ice, and the mean map."""
    layers = {GLACIER: mosaic["quality"].fillna(RIM).astype(np.uint8) & RIM == 0}
    if {"vx_error", "vy_error", *COMMON.variables, *SMOOTHING.variables} <= set(mosaic):
        variance = sum(mosaic[f"{name}_error"] ** 2 for name in _COMPONENTS)
        shared = sum(mosaic[name] ** 2 for name in (*COMMON.variables, *SMOOTHING.variables))
        noise: Any = np.sqrt(np.maximum(variance - shared, 0) / 2)
        for name, of_years in zip(MEAN_FLOW, (mosaic["vx"], mosaic["vy"], noise), strict=True):
            layers[name] = of_years.sum("time") / of_years.count("time").clip(1)
    return layers


def _errors(dataset: xr.Dataset, kind: str) -> tuple[Layers, str]:
    """The total error of each component, and a note if it is only inferred or missing."""
    if kind == "pairs" and all(f"{name}_error" in dataset or f"{name}_error_px" in dataset for name in _COMPONENTS):
        return {f"{name}_error": total_error(dataset, name) for name in _COMPONENTS}, ""
    if all(f"{name}_error" in dataset for name in _COMPONENTS):
        return {f"{name}_error": dataset[f"{name}_error"] for name in _COMPONENTS}, ""
    if "v_error" in dataset:
        return {f"{name}_error": dataset["v_error"] for name in _COMPONENTS}, ""
    if all(name in dataset for name in ("vx_std", "vy_std", "count")):
        # Few pairs show their scatter badly: 1 + 1.2 / f + 4.3 / f^3 is Student's t at 95 % over 1.96.
        count = dataset["count"].astype(np.float32).where(dataset["count"] > 1)
        factor = (1 + 1.2 / (count - 1) + 4.3 / (count - 1) ** 3) / np.sqrt(count)
        note = (
            "A mosaic states no errors. They are taken from the scatter of its pairs, as common to all cells, and "
            "cells with one pair are left out. The pairs or their series give narrower errors."
        )
        return {f"{name}_error": dataset[f"{name}_std"] * factor for name in _COMPONENTS}, note
    return {}, "The dataset states no errors, so its means have none. Add vx_error and vy_error, 1 sigma in m/yr."


def _order_axes(layer: xr.Variable, time: str | None) -> xr.Variable:
    """A layer on (time, y, x), of length 1 along what it does not depend on."""
    dims = (time or "time", "y", "x")
    return cast("xr.Variable", widen_chunks(layer, TILE, AT_ONCE).set_dims(dims))  # type: ignore[no-untyped-call]
