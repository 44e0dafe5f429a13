"""`track`: a cube and its pairs to a lazy velocity cube."""

import json
import math
import zlib
from collections.abc import Callable, Sequence
from dataclasses import asdict, replace
from functools import cache
from importlib import metadata
from typing import Any

import dask.array as da
import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from .. import flags
from ..core import grid as grids
from ..core import ground
from ..core._advice import advise
from ..core._attrs import ATTRIBUTES as ATTRIBUTES
from ..core._attrs import PAIR_ATTRIBUTES as PAIR_ATTRIBUTES
from ..core._attrs import map_attributes
from ..core._datasets import standard_input
from ..core._dates import parse_duration
from ..core._tokenize.bytecode import is_library
from ..core._tokenize.graphs import code_of
from ..core._velocity.pair_error import modelled_error
from ..core.provenance import OWN_PIXELS
from ..cube import quality
from ..errors import GridError, PairError, ParameterError
from ..kernels import GRADIENT, KERNELS, NCC, Custom, Guided, Kernel, Multipass, Speckle
from ..scenes.sensors._geometry import name_geometry
from . import blocks as block_layer
from . import radar
from ._geometries import STORED_GEOMETRIES
from ._ice import IceMask, read_ice
from ._metres import convert_to_velocity, wrap_pair_factors
from ._own_pixels import list_pixel_sizes, plan_own_pixels
from ._scenes import list_earlier_pairs, locate_pairs
from ._wanted import WantedCells


@standard_input(north_up=True)
def track(
    cube: xr.Dataset,
    pairs: pd.DataFrame,
    kernel: Kernel | Callable[..., Any] | None = None,
    *,
    prior: xr.Dataset | tuple[float, float] | None = None,
    stack: str | Sequence[Sequence[int]] | None = None,
    unreadable: str = "flag",
    tile: int | None = None,
    batch: int | None = None,
    offset: int = 0,
    lengths: str = ground.GROUND,
    where: xr.DataArray | NDArray[np.bool_] | None = None,
    ice: Any = None,
) -> xr.Dataset:
    """Match the pairs of a cube; lazy, nothing is read before `write` or `compute`.

    Parameters
    ----------
    cube : xr.Dataset
        From `open_cube`. A pair is matched on the pixels of its coarser scene (`own_pixel`), so that is what the
        kernel's chips count; its vectors are then interpolated to the cells of the cube.
    pairs : pd.DataFrame
        From `make_pairs`. Their scenes are found by id. Where tiles overlap, a cell that an earlier pair of the
        same two overpasses has measured is left out of the later ones, as no data.
    kernel : Kernel or callable, optional
        Default `NCC()`, for radar `ogive.kernels.Speckle()`. `Multipass()`, which runs use, finds its own search range.
        A plain function is wrapped in `ogive.kernels.Custom` with its defaults.
    prior : xr.Dataset or (float, float), optional
        Velocity to search around [meter/year]: `vx` and `vy` on dims (y, x) in the cube's coordinate system, or two
        numbers for everywhere. `NCC.search` is then the largest difference from it.
    stack : str or list of lists of int, optional
        Ensemble correlation: average the correlation surfaces of several pairs before the peak is located. "30D"
        stacks the pairs whose centres fall in the same 30 days and whose time spans differ by at most 10 %; lists give
        the rows of `pairs` of each stack. One layer of the result is then one stack: its dates are those of the first
        image 1 and last image 2, `date_dt` is the mean time span, and `stack_count` counts its pairs. "none" matches
        single pairs. Default: "36D" for the kernel `Speckle` without a prior, else "none".
    unreadable : {"flag", "fail"}
        Treatment of the pairs of a scene that can never be read (missing, damaged, refused; see docs/reading.md):
        "flag" marks them `scene_unreadable` and warns, "fail" ends their blocks with the error. A cube in Dask chunks
        always fails. A transient fault always ends the block, and the next `write` tries it again.
    tile, batch : int, optional
        Cells along a block's side, pairs in a block. They change speed and memory, never the result.
    offset : int
        Pairs that the first block lacks, because a store to which `append` adds these pairs holds them already.
    lengths : {"ground", "map"}
        Metres on the ground, or on the map. "map" is there to continue a store that was begun with map metres: one
        without the attribute `lengths`.
    where : bool array (y, x) on the grid of the result, optional
        Match only these cells; the others have the flag NOT_COMPUTED. A block without any reads no pixel, and
        `write(..., where=)` leaves it out. The grid is that of `track` without it. The results are the same, except
        that `Multipass` asks only the neighbours within half a chip of these cells.
    ice : outlines, mask or "auto", optional
        With `Multipass`: match narrow glaciers and margins in strips along the flow, ice on ice pixels and rock on rock
        pixels, as runs do. A mask is bool (y, x) on the grid of the cube. "auto" finds margins from the motion alone.
        With `stack`, a strip matches all pairs of its stack at once.

    Returns
    -------
    xr.Dataset
        Dimensions (mid_date, y, x) with ITS_LIVE names: `vx`, `vy`, `v` [meter/year: metres on the ground along the
        axes of the map, whatever its projection and unit, and a year of 365 days], `corr`, `snr`,
        `peak_ratio`, `valid_fraction`, `chip_size_width`, `chip_size_height` [m], `interp_mask`, `flag`, the error of
        every vector `vx_error_px`, `vy_error_px` and, from a kernel that fits it, the strain rate `exx`, `eyy`, `exy`
        [1/year]; per pair the dates, sensors and the modelled error `vx_error`, `vy_error`.

    Raises
    ------
    PairError
        No pairs, or pairs of scenes that the cube lacks or dates otherwise.
    ParameterError
        The chip does not fit into the image, the kernel does not support the prior, stack, ice or several bands,
        `unreadable` or `lengths` has another value, or the offset is not within a batch.
    GridError
        Pixels are not square, the grid is in degrees, `lengths` is "map" where the map is more than 5 % off, or the
        prior is in another coordinate system.
    MaskError
        `where` is not a mask of the result's grid, or is False everywhere; `ice` does not lie on the cube.

    Notes
    -----
    Each process works through a group of neighbouring blocks in time order and caches the pixels that later pairs need.
    The cache takes at most 1.5 GB and less than half of the spare memory. For up to 100 scenes it shrinks to keep a
    single-threaded process within 2 GB, but not below 0.75 GB.

    Blocks are up to 1024 px wide. On large areas NCC takes 1536 px for up to four pairs, and 1920 px for one. A store
    keeps the block size that it started with. If that is smaller than the default, pass it as `tile` when you resume,
    or the run takes several times as long.

    The bound on the memory of a block omits what a `Custom` function allocates and the pixels of a cube in Dask chunks.

    The GPU code has never run on a GPU. It is designed as follows:

    * A block holds up to 512 pairs, so that each scene is uploaded once. Such blocks are shards. To resume a store that
      has smaller blocks, pass the `batch` that it was written with.
    * Four threads use the card at once, with up to 512 MB each; scenes take up to half of its memory. If that fills up,
      ogive retries with smaller tiles.
    * Without a usable card, `cupy` fails before writing and `auto` uses the CPU. After a fatal CUDA error, Dask's nanny
      restarts the worker; without a nanny, restart it yourself.

    Examples
    --------
    >>> stack_rows(pd.DataFrame({"t1": pd.to_datetime(["2020-01-08", "2020-01-13", "2020-03-01"]),
    ...                          "date_dt": [10.0, 10.0, 10.0]}), "30D")
    [[0, 1], [2]]
    """
    # 1. Refuse what does not fit together.
    cube = quality.with_mask(cube)
    kernel = matcher(kernel, pairs)
    stack = stack_of(kernel, stack) if stack is not None or prior is None else None
    if len(pairs) == 0:
        raise PairError("pairs", rule="at least one pair is needed", value=0, fix="relax the rules of the pairs")
    pairs = locate_pairs(cube, pairs)
    geobox = grids.geobox_of(cube)
    if not np.isclose(abs(geobox.resolution.x), abs(geobox.resolution.y)):
        raise GridError("cube", rule="pixels must be square", value=tuple(geobox.resolution.xy))
    ground.assert_map(geobox)
    if (prior is not None or (stack is not None and ice is None)) and not isinstance(kernel, Guided):
        raise ParameterError(
            "kernel", rule="must know priors and stacks", value=type(kernel).__name__, fix="use the kernel NCC"
        )
    if prior is not None and stack is not None:
        raise ParameterError("prior and stack", rule="exclude each other", fix="leave one out")
    if unreadable not in ("flag", "fail"):
        raise ParameterError("unreadable", rule='must be "flag" or "fail"', value=repr(unreadable), fix='use "flag"')
    if lengths not in (ground.GROUND, ground.MAP):
        raise ParameterError("lengths", rule='must be "ground" or "map"', value=repr(lengths), fix="leave it out")
    if lengths == ground.MAP:
        ground.assert_nearly_true(geobox)
    # 2. Layers of the result, and the displacements to search around, which widen the halo of the blocks.
    pixel, scene_pixels = abs(geobox.resolution.x), list_pixel_sizes(cube, has_prior=prior is not None)
    pairs = pairs.assign(pixel=scene_pixels[pairs[["i1", "i2"]].to_numpy()].max(1))
    rows = [[k] for k in range(len(pairs))] if stack is None else stack_rows(pairs, stack)
    layers, prior_shifts = _tabulate_layers(pairs, rows), None
    if prior is not None:
        kernel, prior_shifts = _convert_prior(prior, pairs, kernel, geobox, lengths)
    # 3. Match, block by block.
    if batch is None and (offset or stack is not None):
        batch = block_layer.BATCH  # few layers then do not mean few pairs, so use the tiles of a full batch
    blocks = block_layer.plan(cube, len(rows), kernel, tile, batch)
    if not 0 <= offset < blocks.batch:
        raise ParameterError("offset", rule=f"must lie in 0 ... {blocks.batch - 1}, below the batch", value=offset)
    blocks = replace(blocks, offset=offset)
    ranges = None
    if isinstance(kernel, Multipass):
        pixel_size = ground.pixel_size(geobox)
        days, scales = pairs["date_dt"].to_numpy(), pairs["pixel"].to_numpy() / pixel
        ranges = np.array([kernel.search_range(days[row].max(), pixel_size * scales[row[0]]) for row in rows], np.int64)
    scenes = list_earlier_pairs(cube, pairs) if stack is None else pairs[["i1", "i2"]].to_numpy(np.int64)
    groups = [scenes[row] for row in rows]
    wanted = None
    if where is not None:
        wanted = WantedCells(grids.read_cell_mask(where, grids.coarsen(geobox, kernel.step), "where"), blocks)
    mask = None if ice is None else read_ice(ice, cube, kernel)
    ice = None if ice is None else IceMask(mask)
    coarser = {
        size: plan_own_pixels(cube, size, kernel, mask, strips=ice is not None)
        for size in set(layers["pixel"]) - {pixel}
    }
    own = {layer: coarser[size] for layer, size in enumerate(layers["pixel"]) if size in coarser} or None
    arrays = block_layer.map_overlapping(
        cube, groups, kernel, blocks, prior_shifts, unreadable, ranges, wanted, ice, own
    )
    # 4. Units, coordinates and provenance.
    settings: dict[str, Any] = {"unreadable": unreadable}
    if "band" in cube.dims:
        settings["bands"] = [str(name) for name in cube["band"].values]
    if stack is not None:
        settings["stack"] = stack if isinstance(stack, str) else rows
    if wanted is not None:
        settings["where"] = wanted.checksum
    if ice is not None:
        settings["ice"] = ice.checksum
    if prior_shifts is not None:
        settings["prior_crc"] = zlib.crc32(prior_shifts.rate.tobytes())
    if own is not None:
        used = np.unique(pairs[["i1", "i2"]].to_numpy())
        settings[OWN_PIXELS] = [(cube["scene_id"].values[k], scene_pixels[k]) for k in used if scene_pixels[k] > pixel]
    return _build_dataset(arrays, cube, layers, kernel, geobox, blocks, settings, lengths)


def matcher(kernel: Kernel | Callable[..., Any] | None, pairs: pd.DataFrame | None = None) -> Kernel:
    """Return the kernel that `track` uses: this one, a wrapped plain function, or the default for these pairs.

    Raises
    ------
    PairError
        No kernel is specified, and radar and optical pairs are mixed.
    """
    if kernel is not None:
        return kernel if isinstance(kernel, Kernel) else Custom(kernel)
    names = set() if pairs is None else set(pairs.get("sensor", ()))
    if len({radar.is_radar([name]) for name in names}) > 1:
        raise PairError(
            "pairs",
            rule="must be all radar or all optical",
            value=sorted(names),
            fix=advise("track each kind by itself, and join the velocities with {ogive.fuse}"),
        )
    return Speckle() if radar.is_radar(names) else NCC()


def stack_of(kernel: Kernel, stack: str | Sequence[Sequence[int]] | None) -> str | Sequence[Sequence[int]] | None:
    """Resolve the `stack` argument of `track`; None means single pairs.

    Examples
    --------
    >>> stack_of(NCC(), None), stack_of(Speckle(), None), stack_of(Speckle(), "none")
    (None, '36D', None)
    """
    if stack is None:
        return radar.STACK if isinstance(kernel, Speckle) else None
    return None if isinstance(stack, str) and stack.lower() == "none" else stack


def stack_rows(pairs: pd.DataFrame, stack: str | Sequence[Sequence[int]]) -> list[list[int]]:
    """Group the rows of `pairs` into stacks.

    Parameters
    ----------
    pairs : pd.DataFrame
        `t1`, `date_dt`; for radar also `view`. Pairs with another `pixel` form other stacks.
    stack : str or list of lists of int
        As in `track`.

    Raises
    ------
    ParameterError
        No time span, an empty list, or rows that do not exist.
    """
    if not isinstance(stack, str):
        rows = [list(map(int, group)) for group in stack]
        if not rows or any(not group or min(group) < 0 or max(group) >= len(pairs) for group in rows):
            raise ParameterError("stack", rule=f"must list rows 0 ... {len(pairs) - 1} of the pairs", value=stack)
        return rows
    window = parse_duration(stack, "stack")
    if not window > pd.Timedelta(0):
        raise ParameterError("stack", rule="must be a time span", value=repr(stack), fix="'30D'")
    days = pairs["date_dt"].to_numpy(np.float64)
    middle = pairs["t1"].to_numpy("datetime64[ns]") + (days * 43200e9).astype("timedelta64[ns]")
    slot = (middle - np.datetime64(0, "ns")) // window.to_timedelta64()
    for kind in pairs.columns.intersection(["view", "pixel"]):
        slot = slot * len(pairs) + pd.factorize(pairs[kind], sort=True)[0]
    groups: list[list[int]] = []
    for k in np.lexsort((days, slot)):
        group = groups[-1] if groups else []
        # Displacement grows with time: spans within 10 % of the shortest keep a peak of 5 px within half a pixel.
        if group and slot[group[0]] == slot[k] and days[k] <= STACK_SPANS * days[group[0]]:
            group.append(int(k))
        else:
            groups.append([int(k)])
    return [sorted(group) for group in groups]


def _tabulate_layers(pairs: pd.DataFrame, rows: list[list[int]]) -> pd.DataFrame:
    """Return one row for each layer of the output: a pair as it is, or a stack from its first to its last image."""
    first = pairs.iloc[[row[0] for row in rows]].reset_index(drop=True)
    for scene, date, outermost in (("i1", "t1", np.argmin), ("i2", "t2", np.argmax)):
        dates = pairs[date].to_numpy("datetime64[ns]")
        at = [row[int(outermost(dates[row]))] for row in rows]
        first[scene], first[date] = pairs[scene].to_numpy()[at], dates[at]
    days = pairs["date_dt"].to_numpy(np.float64)
    first["date_dt"] = [days[row].mean() for row in rows]
    first["stack_count"] = [len(row) for row in rows]
    first.attrs = pairs.attrs
    return first


def _convert_prior(
    prior: xr.Dataset | tuple[float, float], pairs: pd.DataFrame, kernel: Any, geobox: Any, lengths: str
) -> tuple[Kernel, block_layer.Prior]:
    """Return the kernel with room for the prior's largest shift, and the prior as displacements of cells and pairs."""
    output = grids.coarsen(geobox, kernel.step)
    if isinstance(prior, xr.Dataset):
        if grids.geobox_of(prior).crs != geobox.crs:
            raise GridError(
                "prior",
                rule=f"must be in the cube's coordinate system, EPSG:{geobox.crs.epsg}",
                value=str(grids.geobox_of(prior).crs),
                fix="reproject it, components and grid",
            )
        centres = {name: np.asarray(values) for name, values in grids.coordinates(output).items()}
        vx, vy = (_interpolate_to_cells(prior[name], centres) for name in ("vx", "vy"))
    else:
        vx, vy = (np.full(output.shape, value, np.float32) for value in prior)
    if lengths == ground.GROUND:
        vx, vy = (v.astype(np.float32) for v in ground.to_map(ground.stretch(output), vx, vy))
    factors = pairs["date_dt"].to_numpy(np.float64) / (grids.YEAR_DAYS * abs(geobox.resolution.x))
    rate = np.stack([-vy, vx])
    farthest = float(np.nanmax(np.abs(rate), initial=0.0)) * float(np.abs(factors).max())
    if not farthest < min(geobox.shape):
        raise ParameterError(
            "prior",
            rule=f"must stay inside the image of {geobox.shape[0]} x {geobox.shape[1]} px",
            value=f"{farthest:.0f} px between the images of a pair",
            fix="give meter/year, or leave out long pairs",
        )
    kernel = replace(kernel, prior=math.ceil(farthest))
    rate = np.pad(rate, ((0, 0), *[(kernel.margin, kernel.margin)] * 2), mode="edge")
    return kernel, block_layer.Prior(rate, factors, kernel.margin)


def _interpolate_to_cells(values: xr.DataArray, centres: dict[str, NDArray[Any]]) -> NDArray[np.float32]:
    """Interpolate a map linearly to the cells; next to gaps and edges, take the nearest value."""
    values = values.transpose("y", "x")
    linear, nearest = (values.interp(centres, method=method).to_numpy() for method in ("linear", "nearest"))
    return np.where(np.isfinite(linear), linear, nearest).astype(np.float32)


def _build_dataset(
    arrays: dict[str, da.Array],
    cube: xr.Dataset,
    pairs: pd.DataFrame,
    kernel: Kernel,
    geobox: Any,
    blocks: Any,
    settings: dict[str, Any],
    lengths: str,
) -> xr.Dataset:
    output = grids.coarsen(geobox, kernel.step)
    days = pairs["date_dt"].to_numpy()
    dims = ("mid_date", "y", "x")
    data = {
        **convert_to_velocity(arrays, geobox, days, blocks, lengths),
        **{name: arrays[name] for name in ("corr", "snr", "peak_ratio", "valid_fraction")},
        # A dense kernel may fill a cell from its neighbours.
        "interp_mask": (arrays["flag"] & np.uint16(flags.INTERPOLATED) != 0).astype(np.uint8),
        "flag": arrays["flag"],
    }
    if set(GRADIENT) <= set(kernel.extras):
        per_year = wrap_pair_factors(grids.YEAR_DAYS / days, blocks)
        # Both axes along y point the other way on the map.
        data |= {"exx": arrays["dxdx"] * per_year, "eyy": arrays["dydy"] * per_year}
        data["exy"] = (arrays["dxdy"] + arrays["dydx"]) * (per_year * np.float32(-0.5))
    error = pair_error(geobox, days, lengths) * (
        pairs["pixel"].to_numpy(np.float32) / np.float32(abs(geobox.resolution.x))
    )
    velocity = xr.Dataset(
        {name: xr.Variable(dims, array, map_attributes(name)) for name, array in data.items()}
        | {name: ("mid_date", error, ATTRIBUTES[name]) for name in ("vx_error", "vy_error")},
        coords={**_pair_coordinates(cube, pairs), **grids.georeference(output)},
        attrs=_global_attributes(cube, pairs, kernel, output, settings),
    )
    if lengths == ground.GROUND:
        velocity.attrs[ground.LENGTHS] = lengths
    velocity["flag"].attrs |= flags.attributes()
    if "stack" in settings:
        count = pairs["stack_count"].to_numpy(np.int32)
        velocity["stack_count"] = ("mid_date", count, {"long_name": "pairs whose correlation surfaces were averaged"})
    return velocity


def pair_error(geobox: Any, days: NDArray[np.float64], lengths: str = ground.GROUND) -> NDArray[np.float32]:
    """Return `modelled_error` of each pair, for the pixel size in the middle of the images [meter/year]."""
    pixel = ground.pixel_size(geobox) if lengths == ground.GROUND else abs(geobox.resolution.x)
    return modelled_error(days, pixel).astype(np.float32)


def _pair_coordinates(cube: xr.Dataset, pairs: pd.DataFrame) -> dict[str, Any]:
    t1, t2 = (pairs[k].to_numpy("datetime64[ns]") for k in ("t1", "t2"))
    # Integer microseconds, as in the store; half of an odd number of them would be a fraction.
    centre = (t1 + (t2 - t1) // 2).astype("datetime64[us]").astype("datetime64[ns]")
    # ITS_LIVE adds the date of image 1 to mid_date as YYMMDD microseconds: almost unique, and it encodes date 1.
    stamp = pd.DatetimeIndex(t1)
    token = (stamp.year % 100 * 10000 + stamp.month * 100 + stamp.day).to_numpy().astype("timedelta64[us]")
    coordinates: dict[str, Any] = {
        "mid_date": centre + token,
        "date_center": centre,
        "acquisition_date_img1": t1,
        "acquisition_date_img2": t2,
        "date_dt": pairs["date_dt"].to_numpy(np.float32),
        "pair_id": pairs["pair_id"].to_numpy(np.int64),
    }
    about = (
        cube[name].values if name in cube.coords else np.full(cube.sizes["time"], "")
        for name in ("scene_id", "sensor", "processing_baseline", "time")
    )
    stored = cube.encoding.get(STORED_GEOMETRIES, {})
    geometries = np.array([stored.get(scene[0], name_geometry(*scene)) for scene in zip(*about, strict=True)], object)
    for k, position in (("1", "i1"), ("2", "i2")):
        at = pairs[position].to_numpy()
        coordinates[f"image_id{k}"] = cube["scene_id"].values[at]
        for in_cube, in_result in (
            ("mission_code", "mission"),
            ("satellite_code", "satellite"),
            ("sensor_code", "sensor"),
        ):
            coordinates[f"{in_result}_img{k}"] = cube[in_cube].values[at]
        orbits = cube["relative_orbit"].values[at] if "relative_orbit" in cube.coords else np.full(at.size, "", object)
        # Cameras and constellations of small satellites share one placeholder, which names no orbit.
        coordinates[f"orbit_img{k}"] = np.where(orbits == "none", "", orbits)
        coordinates[f"geometry_img{k}"] = geometries[at]
    return {
        name: xr.Variable("mid_date", values, PAIR_ATTRIBUTES.get(name, {})) for name, values in coordinates.items()
    }


def _global_attributes(
    cube: xr.Dataset, pairs: pd.DataFrame, kernel: Kernel, output: Any, settings: dict[str, Any]
) -> dict[str, Any]:
    used = np.unique(pairs[["i1", "i2"]].to_numpy())
    # The GPU's compiler affects the last bits.
    compilers = [d.name for name in _NVRTC if block_layer.on_gpu(kernel) for d in metadata.distributions(name=name)]
    provenance = {
        "versions": {name: version(name) for name in ("ogive", "numpy", "numba", "xarray", "zarr", *compilers)},
        "kernel": describe_kernel(kernel),
        **settings,
        "pairs": pairs.attrs.get("rules", {}),
        "cube": {**cube.attrs, "pixel_size": abs(output.resolution.x) / kernel.step},
        "items": [str(s) for s in cube["scene_id"].values[used]],
        "resampled": [str(s) for s in cube["scene_id"].values[used][cube["resampled"].values[used]]],
    }
    box = output.geographic_extent.boundingbox
    return {
        "Conventions": "CF-1.11",
        "title": "Glacier surface velocity from pairs of satellite images",
        "kind": "velocity",
        "schema_version": grids.SCHEMA_VERSION,
        "source": radar.SOURCE if radar.is_radar(pairs.get("sensor", ())) else "optical feature tracking",
        "GDAL_AREA_OR_POINT": "Area",
        "projection": str(output.crs.epsg),
        "latitude": (box.bottom + box.top) / 2,
        "longitude": (box.left + box.right) / 2,
        "time_standard_img1": "UTC",
        "time_standard_img2": "UTC",
        "year_length_days": grids.YEAR_DAYS,
        "provenance": json.dumps(provenance, sort_keys=True, default=str),
    }


def describe_kernel(kernel: Kernel) -> dict[str, Any]:
    """Return the name and the parameters of a kernel, as provenance records them.

    Examples
    --------
    >>> describe_kernel(NCC(chip=24))["name"], describe_kernel(NCC(chip=24))["chip"]
    ('ncc', 24)
    """
    settings: Any = kernel
    # A user's function has no parameters to list, only a name.
    parameters = _describe_function(kernel) if isinstance(kernel, Custom) else asdict(settings)
    name = next((key for key, cls in KERNELS.items() if cls is type(kernel)), type(kernel).__name__)
    # A learned kernel adds its weights; a user's kernel a checksum of its code, which changes from try to try.
    origin = getattr(kernel, "origin", {}) if is_library(type(kernel)) else code_of(type(kernel))
    return {"name": name, **parameters, **origin}


def _describe_function(kernel: Custom) -> dict[str, Any]:
    """Describe a user's function by its name: its address in memory would differ in every process."""
    function = kernel.function
    name = getattr(function, "__qualname__", type(function).__qualname__)
    module = getattr(function, "__module__", type(function).__module__)
    return {"function": f"{module}.{name}", "step": kernel.step, "chip": kernel.chip, "margin": kernel.margin}


version = cache(metadata.version)
"""Version of a package. Parsing its metadata takes milliseconds, so it is read once."""
_NVRTC = ("nvidia-cuda-nvrtc", "nvidia-cuda-nvrtc-cu12")
STACK_SPANS = 1.1
"""Longest / shortest time span of the pairs of one stack."""
