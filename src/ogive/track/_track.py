"""The function `track`, which matches pairs of images from a cube and returns a lazy velocity cube."""

import logging
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .._advice import advise
from ..core import grid as grids
from ..core import ground
from ..core._datasets import Images, standard_input
from ..core.provenance import OWN_PIXELS, RELIEF
from ..errors import GridError, PairError, ParameterError
from ..kernels import KERNELS, NCC, Custom, Kernel, Multipass, Speckle
from ..kernels._contract import Guided
from . import blocks as block_layer
from . import radar
from ._coarse import add_small_chip, plan_relief
from ._dataset import build_dataset
from ._ice import AUTO, IceMask, read_ice
from ._image_faults import check_composites
from ._own_pixels import list_coarse_scenes, list_pixel_sizes, plan_coarse_layers
from ._prior import convert_prior
from ._provenance import describe_settings
from ._scenes import list_earlier_pairs, locate_pairs
from ._stacks import stack_of, stack_rows, tabulate_layers
from ._wanted import WantedCells

log = logging.getLogger("ogive")


@standard_input(north_up=True)
def track(
    cube: Images,
    pairs: pd.DataFrame,
    kernel: Kernel | Callable[..., Any] | str | None = None,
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
    cube : xr.Dataset or xr.DataArray
        From `open_cube`, or any array of dated, georeferenced images, such as those of stackstac, odc-stac and
        rioxarray (docs/cubes.md). With `open_cube`, a pair is matched on the native pixels of its coarser scene
        (`own_pixel`), and the kernel's chip sizes count those. The vectors are then interpolated to the cube's cells.
    pairs : pd.DataFrame
        From `make_pairs`. Their scenes are found by id. Where the tiles of an archive overlap, several pairs may come
        from the same two overpasses. The first pair that measures a cell keeps it; the later ones have no data there.
    kernel : Kernel, str or callable, optional
        Default `Multipass()`, as in a run; it finds its own search range. `NCC()` is the default with a `prior`, or a
        `stack` without `ice`, and `ogive.kernels.Speckle()` for radar.
        A name is that of a run file, such as "ncc".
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
        Number of pairs by which the first block is shorter than `batch`. `append` uses it to fill up the last,
        incomplete block of a store.
    lengths : {"ground", "map"}
        Metres on the ground, or on the map. "map" is there to continue a store that was begun with map metres: one
        without the attribute `lengths`.
    where : bool array (y, x) on the grid of the result, optional
        Match only these cells; the others have the flag NOT_COMPUTED. A block without any reads no pixel, and
        `write(..., where=)` leaves it out. The mask does not change the grid of the result. Nor does it change the
        vectors, except that `Multipass` consults only the neighbours within half a chip of these cells, and
        judges the stripes of the ice only within a chip and a half.
    ice : outlines, mask, "auto" or False, optional
        With `Multipass`: match narrow glaciers and margins in strips along the flow, ice on ice pixels and rock on rock
        pixels, as runs do. A mask is bool (y, x) on the grid of the cube. "auto" finds margins from the motion alone.
        It is the default. False matches square chips only.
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
        No pairs, pairs of scenes that the cube lacks or dates otherwise, or short pairs of composites.
    ParameterError
        The chip does not fit into the image, the kernel does not support the prior, stack, ice or several bands,
        `unreadable` or `lengths` has another value, or the offset is not within a batch. The matching itself refuses an
        image that was enlarged by nearest neighbour, or that repeats the image of another date, even in places.
    GridError
        Pixels are not square, the grid is in degrees, `lengths` is "map" where the map is more than 5 % off, or the
        prior is in another coordinate system.
    MaskError
        `where` is not a mask of the result's grid, or is False everywhere; `ice` does not lie on the cube.

    Notes
    -----
    On optical pixels of 18 m or more, with three or more scenes that span 250 days, `Multipass` matches the finest
    texture, less a part of the relief that other years show. Its default chips then include one of 16 px.

    Each process works through a group of neighbouring blocks in time order and caches the pixels that later pairs need.
    The cache takes at most 1.5 GB and less than half of the spare memory. For up to 100 scenes it shrinks to keep a
    single-threaded process within 2 GB, but not below 0.75 GB.

    Blocks are up to 1024 px wide. On large areas NCC takes 1536 px for up to four pairs, and 1920 px for one. A store
    keeps the block size that it started with. If that is smaller than the default, pass it as `tile` when you resume,
    or the run takes several times as long.

    The bound on the memory of a block omits what a `Custom` function allocates, and what computes a cube's chunks.

    The GPU code of `NCC` has never run on a GPU. It matches all pairs of a block at once:

    * With `backend="cupy"` a block holds up to 512 pairs, so that they share the upload of a scene. Such blocks are
      shards. To resume a store that has smaller blocks, pass the `batch` that it was written with.
    * Two blocks of a process are on the card at a time. Each takes about 50 bytes for a pixel of a scene, 300 for a
      vector, and up to 1 GB for the search. If the card is full, a block is matched in halves.
    * Without a usable card, `cupy` fails before writing and `auto` uses the CPU. After a fatal CUDA error, Dask's nanny
      restarts the worker; without a nanny, restart it yourself.

    Examples
    --------
    A surface that moves 2 px of 10 m to the east in 20 days:

    >>> import ogive as og
    >>> image = np.random.default_rng(0).random((96, 96))
    >>> metres = 10.0 * np.arange(96)
    >>> coords = {"time": pd.to_datetime(["2022-07-01", "2022-07-21"]), "y": 5_100_000 - metres, "x": 500_000 + metres}
    >>> cube = xr.DataArray([image, np.roll(image, 2, axis=1)], coords, attrs={"crs": "EPSG:32632"})
    >>> velocity = og.track(cube, og.make_pairs(cube, days=(10, 30)), og.NCC(chip=16, search=4)).compute()
    >>> round(float(velocity["vx"].median()))  # m/yr
    365
    """
    assert isinstance(cube, xr.Dataset)
    # 1. Refuse what does not fit together.
    needs_guided = prior is not None or (stack not in (None, "none") and ice is None)
    kernel = matcher(kernel, pairs, needs_guided=needs_guided)
    if ice is None and isinstance(kernel, Multipass):
        ice = AUTO
    elif ice is False:
        ice = None
    if stack is not None or prior is None:  # a prior turns off the default stack of `Speckle`
        stack = stack_of(kernel, stack)
    if len(pairs) == 0:
        raise PairError("pairs", rule="at least one pair is needed", value=0, fix="relax the rules of the pairs")
    pairs = locate_pairs(cube, pairs)
    check_composites(cube, pairs["date_dt"])
    geobox = grids.geobox_of(cube)
    check_grid(geobox)
    _check_kernel(kernel, has_prior=prior is not None, has_stack=stack is not None, has_ice=ice is not None)
    _check_choices(unreadable, lengths, geobox)
    relief = plan_relief(cube, kernel, ground.pixel_size(geobox))
    if relief is not None:
        kernel = add_small_chip(kernel)

    # 2. The layers of the result, each a pair or a stack, and the prior, which widens the halo of the blocks.
    pair_scenes = pairs[["i1", "i2"]].to_numpy(np.int64)
    scene_pixels = list_pixel_sizes(cube, pair_scenes, has_prior=prior is not None)
    pairs = pairs.assign(pixel=scene_pixels[pair_scenes].max(1))
    layer_rows = [[row] for row in range(len(pairs))] if stack is None else stack_rows(pairs, stack)
    layers = tabulate_layers(pairs, layer_rows)
    prior_shifts = None
    if prior is not None:
        guided = convert_prior(prior, pairs, kernel, geobox, lengths)
        kernel = guided.kernel
        prior_shifts = guided.shifts

    # 3. Match, block by block.
    if batch is None and (offset or stack is not None):
        batch = block_layer.BATCH  # few layers then do not mean few pairs, so use the tiles of a full batch
    blocks = _shorten_first_batch(block_layer.plan(cube, len(layers), kernel, tile, batch), offset)
    ranges = _list_search_ranges(kernel, pairs, layer_rows, geobox) if isinstance(kernel, Multipass) else None
    scenes = list_earlier_pairs(cube, pairs) if stack is None else pair_scenes
    groups = [scenes[rows] for rows in layer_rows]
    wanted = None
    if where is not None:
        cell_grid = grids.coarsen(geobox, kernel.step)
        wanted = WantedCells(grids.read_cell_mask(where, cell_grid, "where"), blocks)
    ice_pixels = None
    ice_mask = None
    if ice is not None:
        ice_pixels = read_ice(ice, cube, kernel)
        ice_mask = IceMask(ice_pixels)
    own_pixels = plan_coarse_layers(cube, layers["pixel"], kernel, ice_pixels, strips=ice is not None)
    arrays = block_layer.map_overlapping(
        cube, groups, kernel, blocks, prior_shifts, unreadable, ranges, wanted, ice_mask, own_pixels, relief
    )

    # 4. Units, coordinates and provenance.
    settings = describe_settings(cube, unreadable, wanted=wanted, ice=ice_mask, prior=prior_shifts)
    if stack is not None:
        settings["stack"] = stack if isinstance(stack, str) else layer_rows
    if relief is not None:
        settings[RELIEF] = relief.share
    if own_pixels is not None:
        settings[OWN_PIXELS] = list_coarse_scenes(cube, np.unique(pair_scenes), scene_pixels)
    return build_dataset(arrays, cube, layers=layers, kernel=kernel, blocks=blocks, settings=settings, lengths=lengths)


def matcher(
    kernel: Kernel | Callable[..., Any] | str | None, pairs: pd.DataFrame | None = None, *, needs_guided: bool = False
) -> Kernel:
    """Return the kernel that `track` uses: the one given or named, a function in `Custom`, or the pairs' default.

    `needs_guided` asks for a default that knows priors, and stacks without outlines.

    Raises
    ------
    PairError
        No kernel is specified, and radar and optical pairs are mixed.
    """
    if isinstance(kernel, type):
        fix = "add brackets after its name"
        raise ParameterError("kernel", rule="must be a kernel, not its class", value=kernel.__name__, fix=fix)
    if isinstance(kernel, str):
        if kernel.lower() not in KERNELS:
            raise ParameterError("kernel", rule=f"must be one of {', '.join(KERNELS)}", value=repr(kernel))
        return KERNELS[kernel.lower()]()
    if isinstance(kernel, Kernel):
        return kernel
    if kernel is not None:
        return Custom(kernel)
    sensors = set() if pairs is None else set(pairs.get("sensor", ()))
    if radar.is_radar(sensors):
        return Speckle()
    if any(radar.is_radar([sensor]) for sensor in sensors):
        raise PairError(
            "pairs",
            rule="must be all radar or all optical",
            value=sorted(sensors),
            fix=advise("track each kind by itself, and join the velocities with {ogive.fuse}"),
        )
    return NCC() if needs_guided else Multipass()


def check_grid(geobox: GeoBox) -> None:
    """Refuse a grid whose pixels are not square, or that is not a map projection."""
    ground.assert_map(geobox)
    width, height = abs(geobox.resolution.x), abs(geobox.resolution.y)
    if not np.isclose(width, height):
        fix = (
            "in Python, load it with the native `resolution=` of the images, or import odc.geo.xr and pass "
            f'`cube.odc.reproject(cube.odc.crs, resolution={max(width, height):.3g}, resampling="cubic")`'
        )
        raise GridError("cube", rule="pixels must be square", value=tuple(geobox.resolution.xy), fix=fix)


def _check_kernel(kernel: Kernel, *, has_prior: bool, has_stack: bool, has_ice: bool) -> None:
    """Refuse a prior or a stack that the kernel cannot use, and a prior together with a stack. Warn of an idle GPU."""
    # With ice, `Multipass` matches stacks although it is not `Guided`; `read_ice` refuses every other kernel.
    needs_guided = has_prior or (has_stack and not has_ice)
    if needs_guided and not isinstance(kernel, Guided):
        raise ParameterError(
            "kernel", rule="must know priors and stacks", value=type(kernel).__name__, fix="use the kernel NCC"
        )
    if has_prior and has_stack:
        raise ParameterError("prior and stack", rule="exclude each other", fix="leave one out")
    if isinstance(kernel, Multipass) and kernel.backend == "cupy":
        log.warning("the kernel multipass runs on the CPU, since a GPU would not make it faster; only ncc uses a GPU")


def _check_choices(unreadable: str, lengths: str, geobox: GeoBox) -> None:
    """Refuse unknown values of `unreadable` and `lengths`, and map metres on a map that is far from true to scale."""
    if unreadable not in ("flag", "fail"):
        raise ParameterError("unreadable", rule='must be "flag" or "fail"', value=repr(unreadable), fix='use "flag"')
    if lengths not in (ground.GROUND, ground.MAP):
        raise ParameterError("lengths", rule='must be "ground" or "map"', value=repr(lengths), fix="leave it out")
    if lengths == ground.MAP:
        ground.assert_nearly_true(geobox)


def _shorten_first_batch(blocks: block_layer.Blocks, offset: int) -> block_layer.Blocks:
    """Return the layout with a first batch that has `offset` fewer layers."""
    if not 0 <= offset < blocks.batch:
        raise ParameterError("offset", rule=f"must lie in 0 ... {blocks.batch - 1}, below the batch", value=offset)
    return replace(blocks, offset=offset)


def _list_search_ranges(
    kernel: Multipass, pairs: pd.DataFrame, layer_rows: list[list[int]], geobox: GeoBox
) -> NDArray[np.int64]:
    """Return the search range of each layer, for its longest pair [pixels on which the layer is matched]."""
    days = pairs["date_dt"].to_numpy()
    pixel_ratios = pairs["pixel"].to_numpy() / abs(geobox.resolution.x)
    pixel_sizes_m = ground.pixel_size(geobox) * pixel_ratios
    ranges = [kernel.search_range(days[rows].max(), pixel_sizes_m[rows[0]]) for rows in layer_rows]
    return np.array(ranges, np.int64)
