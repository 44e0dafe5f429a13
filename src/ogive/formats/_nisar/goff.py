"""NISAR's geocoded pixel offsets (GOFF) as a lazy velocity: a pair for each file, a task for each pair and tile."""

import logging
from pathlib import Path
from typing import Any

import dask.array as da
import numpy as np
import xarray as xr
from dask.base import tokenize
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ... import flags
from ..._advice import advise
from ...core import grid, ground
from ...core._attrs import map_attributes
from ...core._datasets.values import LENGTH, decode_array
from ...core._inputs.urls import is_url
from ...core._velocity.pair_error import modelled_error
from ...cube._clip import resample_elevations
from ...errors import GridError, ParameterError
from .._assembly import ERRORS, assemble
from .._grids import Sheet, overlap, union
from .._readings import open_geotiff
from .goff_file import Product, open_hdf5, product_of, read_directions, read_lags, read_layers
from .offsets import Float, Offsets, merge_layers, on_map, resample

log = logging.getLogger("ogive")

CHANCE = 4.5
"""Unrelated speckle reaches a correlation of this over the side of the chip [px]: 0.07 for 64 px."""
PIXEL = 5.0
"""Nominal size of a pixel of the radar along track [m]; the product gives chips only in pixels."""
_UNKNOWN_SLOPE = 0.1
"""1 sigma of the slope along the flow, without elevations. Ice that sinks seems to move away from the radar."""
_REACH = 2
"""Cells to each side over which the slope is taken: 320 m in all, the size of a small chip."""
_TILE = 256
"""Side of a task [cells]: 20 km, and under 100 MB while the layers are merged."""
_RATES = ("vx", "vy", "vr", "va", "vx_error_px", "vy_error_px")
_CELL = np.dtype([*((name, "f4") for name in (*_RATES, "corr")), ("chip", "u2"), ("flag", "u2")])
_EMPTY = np.array((*[np.nan] * (len(_RATES) + 1), 0, flags.OUTSIDE), _CELL)
_CODES = {"mission": "N", "satellite": "1", "sensor": "L"}


def open_goff(paths: list[str], dem: Any) -> xr.Dataset:
    """Open GOFF files of one lattice; the pairs keep the order of the list."""
    products = [product_of(path) for path in paths]
    box, corners = union([Sheet({}, {}, product.box, product.path) for product in products])
    if dem is None:
        text = "%s: without dem= the ground is taken as flat, and the errors allow for a slope of %.0f°"
        log.warning(text, paths[0], np.degrees(_UNKNOWN_SLOPE))
    surface = None if dem is None else _surface(dem, box)
    chunks = da.core.normalize_chunks((1, _TILE, _TILE), (len(products), *map(int, box.shape)))
    cells = da.map_blocks(_Tiles(products, corners, surface), chunks=chunks, meta=np.empty((0, 0, 0), _CELL))
    maps = {name: xr.DataArray(cells[name], dims=("mid_date", "y", "x")) for name in _CELL.names or ()}
    maps |= dict.fromkeys(("chip_size_width", "chip_size_height"), maps.pop("chip"))

    first, second = np.array([product.dates for product in products], "M8[ns]").T
    pairs: dict[str, Any] = {"acquisition_date_img1": first, "acquisition_date_img2": second}
    pairs |= {f"{kind}_img{k}": np.full(len(paths), code) for kind, code in _CODES.items() for k in (1, 2)}
    pairs |= dict.fromkeys(ERRORS, modelled_error(abs(second - first) / np.timedelta64(1, "D"), PIXEL))
    origin = {"path": ", ".join(paths[:3]), "dem": tokenize(dem) if isinstance(dem, xr.DataArray) else str(dem or "")}
    velocity = assemble(maps, pairs, box, np.array("NISAR"), layout="NISAR GOFF", **origin)
    velocity["flag"] = velocity["flag"].copy(data=maps["flag"].data)
    velocity["corr"] = maps["corr"].assign_attrs(map_attributes("corr"))
    for name in ("vx_error_px", "vy_error_px"):
        velocity[name] = maps[name].assign_attrs(map_attributes(name), description="from the covariance of the offsets")
    return velocity.assign_attrs({ground.LENGTHS: ground.GROUND})


def _surface(dem: Any, box: GeoBox) -> xr.DataArray:
    """Return the elevations, not yet read."""
    if isinstance(dem, str | Path):
        dem = open_geotiff(str(dem) if is_url(dem) else str(Path(dem).absolute()))["band_1"]
    if not isinstance(dem, xr.DataArray) or dem.squeeze().ndim != 2:
        fix = "pass a GeoTIFF, or a DataArray (y, x)"
        raise ParameterError("dem", rule="must be one map of elevations", value=type(dem).__name__, fix=fix)
    if dem.odc.crs is None:
        fix = advise(
            "assign one to a file with `gdal_edit -a_srs EPSG:... FILE`", "call {dem.rio.write_crs('EPSG:...')}"
        )
        raise GridError("dem", rule="has no coordinate system", fix=fix)
    if not box.footprint(dem.odc.crs).intersects(dem.odc.geobox.extent):
        fix = "take elevations of the glacier's area"
        raise GridError("dem", rule="must overlap the offsets", value=dem.odc.geobox.boundingbox, fix=fix)
    return decode_array(dem.squeeze(drop=True), "dem", LENGTH)


class _Tiles:
    """Computes the blocks. As an argument of the task, Dask would load all of a lazy elevation model for each."""

    def __init__(self, products: list[Product], corners: list[tuple[int, int]], surface: xr.DataArray | None) -> None:
        self.products = products
        self.corners = corners
        self.surface = surface

    def __call__(self, block_info: Any = None) -> NDArray[Any]:
        (pair, _), *tile = block_info[None]["array-location"]
        product = self.products[pair]
        cells = np.full(block_info[None]["chunk-shape"], _EMPTY)
        if shared := overlap(tile, self.corners[pair], tuple(product.box.shape)):
            (rows, columns), in_tile = shared
            for name, values in _velocities(product, (rows, columns), self.surface).items():
                cells[name][0][in_tile] = values
        return cells


def _velocities(product: Product, window: tuple[slice, slice], surface: xr.DataArray | None) -> dict[str, Any]:
    """Read the fields of `_CELL` in a window of one file."""
    box = product.box[window]
    heights, rise = _terrain(surface, box)
    with open_hdf5(product.path) as file:
        sight, flight = read_directions(file, box, heights)
        if product.spacing is None:
            layers = read_layers(file, product, window)
        else:
            lags = read_lags(file, product, box, heights)
            # A step in range and along track leads over the surface just as a motion of the ice does.
            steps = [
                on_map(Offsets(lag, np.zeros((3, *box.shape))), sight, flight, rise) for lag in lags.swapaxes(0, 1)
            ]
            dx, dy = ground.to_map(ground.stretch(box), *np.stack([step.shift for step in steps], 1))
            layers = _read_centred(file, product, window, -np.stack([dy / box.resolution.y, dx / box.resolution.x]))
    chips = np.array(product.chips)[..., None, None]
    measured = np.isfinite(layers).all(0) & (layers[2:4] > 0).all(0)
    matched = measured & _is_above_chance(layers, product)
    layers[:, ~matched] = np.nan
    # Nothing in the product keeps the three terms a covariance matrix.
    largest = 0.99 * np.sqrt(layers[2] * layers[3])
    layers[4] = layers[4].clip(-largest, largest)

    offsets, weights = merge_layers(Offsets(layers[:2], layers[2:5]))
    moved = on_map(offsets, sight, flight, rise)
    variances = moved.covariance[:2]
    if surface is None:
        downhill = -_UNKNOWN_SLOPE * moved.shift / np.fmax(np.hypot(*moved.shift), 1e-9)
        variances = variances + (on_map(offsets, sight, flight, downhill).shift - moved.shift) ** 2
    years = (product.dates[1] - product.dates[0]) / np.timedelta64(1, "D") / grid.YEAR_DAYS
    rates = [*moved.shift / years, *offsets.shift / years, *np.sqrt(variances) / abs(years)]
    reason = np.where(measured.any(0) & ~matched.any(0), flags.LOW_CORRELATION, flags.NO_DATA)
    return {
        **dict(zip(_RATES, rates, strict=True)),
        "corr": (weights * np.nan_to_num(layers[5])).sum(0),
        "chip": np.nansum(weights * chips[:, 1] * PIXEL, 0).round(),
        "flag": np.where(np.isfinite(moved.shift).all(0), 0, reason),
    }


def _is_above_chance(layers: Float, product: Product) -> NDArray[np.bool_]:
    return np.asarray(layers[5] >= CHANCE / np.sqrt(np.prod(product.chips, 1))[:, None, None])


def _read_centred(file: Any, product: Product, window: tuple[slice, slice], away: Float) -> Float:
    """Read the layers in a window, each from where its chips are centred: `away` (2, layers, y, x) [cells]."""
    # Without a geometry a cell gets no vector anyway.
    away = np.nan_to_num(away)
    margin = int(np.ceil(np.abs(away).max())) + 2
    wanted = [(part.start - margin, part.stop + margin) for part in window]
    shared = overlap(wanted, (0, 0), tuple(product.box.shape))
    assert shared is not None
    (rows, columns), (down, across) = shared
    read = read_layers(file, product, (rows, columns))
    wide = np.full((*read.shape[:2], *(stop - start for start, stop in wanted)), np.nan)
    wide[..., down, across] = read
    trusted = _is_above_chance(wide, product)
    layers = np.stack([resample(wide[:, k], trusted[k], away[:, k], margin) for k in range(len(product.layers))], 1)
    stored = wide[..., margin:-margin, margin:-margin]
    # Offsets that equal those of the smallest chip are in their place already.
    in_place = (stored[:2] == stored[:2, :1]).all(0) & (away[:, 0] == 0).all(0)
    layers[:, in_place] = stored[:, in_place]
    # The swath stays where the product has it.
    layers[..., np.isnan(stored[0]).all(0)] = np.nan
    return layers


def _terrain(surface: xr.DataArray | None, box: GeoBox) -> tuple[Float, Float]:
    """Return the heights (y, x) [m], and their rise along x and y (2, y, x) [m per metre on the ground]."""
    if surface is None:
        return np.zeros(tuple(box.shape)), np.zeros((2, *box.shape))
    heights = resample_elevations(surface, box.pad(_REACH)).astype(np.float64)
    inner = slice(_REACH, -_REACH)
    span = 2 * _REACH
    along_x = (heights[inner, span:] - heights[inner, :-span]) / (span * box.resolution.x)
    along_y = (heights[span:, inner] - heights[:-span, inner]) / (span * box.resolution.y)
    return heights[inner, inner], np.stack(ground.to_map(ground.stretch(box), along_x, along_y))
