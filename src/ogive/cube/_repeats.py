"""Images that repeat their pixels, or repeat another image.

Earth Engine and stackstac enlarge by nearest neighbour. The same rows and columns then repeat in every image. Small
shifts lock to that pattern, so slow ice reads too slow, and stable ground cannot show it.
"""

import logging
import zlib
from collections import defaultdict
from collections.abc import Collection, Mapping
from contextlib import suppress
from statistics import median_high
from typing import Any

import numpy as np
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..core import grid as grids
from ..core._affine import apply_affine
from ..core._crs import get_transformer
from ..errors import PairError, ReadError, join_names
from ..scenes._acquisitions import OVERPASS
from ._pixel_sizes import OWN_PIXEL, group_sizes
from ._stack import Scene, SceneStack
from ._window_reader import Windows, stack_behind

log = logging.getLogger("ogive")

_PATCH_PX = 24
"""The side of a patch. It holds whole periods of the usual enlargements: 1.5, 2, 3, 4 and 6."""
_MAX_PATCHES = 32
_MIN_EDGES = 200
"""The fewest edges from which their share is known to 0.02."""
_MIN_EDGE_LEVELS = 5
"""The height of a strong edge, in the smallest steps of its image. Lower ones recur by chance."""
_MIN_GREY_LEVELS = 32
"""A drawing or a map of classes has fewer, and its straight edges repeat by nature."""
_MIN_REPEATED_SHARE = 0.1
"""The share of repeated edges from which an image is enlarged. Web Mercator reaches it at a latitude of 26°."""
_SAMPLE_PX = 384
"""The side of the window that is read from a file."""
_STRIDE_PX = 8
"""The spacing of the pixels by which images are compared."""
_COPY_SAMPLES = 4
"""The side of the smallest patch that counts as a copy, in these pixels: a default chip."""
_MIN_CHANGES = 32
"""A pattern needs this many changes of brightness. Blank and saturated windows are equal on any two dates."""


def measure_enlargement(image: NDArray[np.floating]) -> float:
    """Return the factor by which an image (..., y, x) repeats its rows and columns; 1 if its contrast shows none.

    Examples
    --------
    >>> image = np.random.default_rng(0).standard_normal((80, 80))
    >>> measure_enlargement(image), measure_enlargement(image.repeat(2, 0).repeat(2, 1))
    (1.0, 2.0)
    """
    patches = _cut_patches(image[(0,) * (image.ndim - 2)])
    share = _measure_repeated_columns(patches)
    if share >= _MIN_REPEATED_SHARE:
        share = min(share, _measure_repeated_columns(patches.swapaxes(1, 2)))
    if not _MIN_REPEATED_SHARE <= share < 1 or np.unique(patches).size < _MIN_GREY_LEVELS:
        return 1.0
    return 1 / (1 - share)


def _measure_repeated_columns(patches: NDArray[np.floating]) -> float:
    """Return the share of the strong edges between two rows whose two pixels both recur in the next column.

    Smooth or saturated snow has many equal neighbours too, but no strong edges.
    """
    is_equal = patches[..., 1:] == patches[..., :-1]
    is_repeated = is_equal[:, 1:] & is_equal[:, :-1]
    steps = np.abs(np.diff(patches[..., :-1], axis=1))
    if not is_repeated.any() or not steps.any():
        return 0.0
    changes = steps[steps > 0]
    is_strong = steps > max(2 * np.median(changes), _MIN_EDGE_LEVELS * changes.min())
    return float(is_repeated[is_strong].mean()) if is_strong.sum() >= _MIN_EDGES else 0.0


def _cut_patches(image: NDArray[np.floating]) -> NDArray[np.floating]:
    """Return square patches without gaps, spread over the part of an image that has data."""
    has_data = np.isfinite(image[::_PATCH_PX, ::_PATCH_PX])
    corners = np.argwhere(has_data[:-1, :-1] & has_data[1:, 1:]) * _PATCH_PX
    chosen = np.linspace(0, len(corners) - 1, min(len(corners), _MAX_PATCHES)).astype(int)
    side = _PATCH_PX + 1
    patches = np.array([image[y : y + side, x : x + side] for y, x in corners[chosen]]).reshape(-1, side, side)
    return np.asarray(patches[np.isfinite(patches).all((1, 2))])


def find_native_pixels(cube: xr.Dataset, known: Mapping[str, float]) -> dict[str, float]:
    """Return the native pixel size of each enlarged local file of a cube, by the id of its scene [units of the map].

    One window of each file is read. Scenes of about one size get the same, and `known` sizes are kept.
    """
    windows = Windows(cube["image"].variable, cube["mask"].variable)
    stack = stack_behind(windows)
    assert stack is not None
    grid = grids.geobox_of(cube)
    sizes = {}
    for k, (scene_id, scene) in enumerate(zip(cube["scene_id"].values, windows.scenes() or [], strict=True)):
        if scene_id not in known and not windows.is_archived(k):
            size = _measure_native_pixel(stack, scene, grid)
            if size * (1 - _MIN_REPEATED_SHARE) >= abs(grid.resolution.x):
                sizes[str(scene_id)] = size
    shared: dict[float, float] = {}
    for group in group_sizes([*sizes.values(), *known.values()]):
        usual = min(set(group) & set(known.values()), default=float(f"{median_high(group):.3g}"))
        shared |= dict.fromkeys(group, usual)
    return {**known, **{scene_id: shared[size] for scene_id, size in sizes.items()}}


def _measure_native_pixel(stack: SceneStack, scene: Scene, grid: GeoBox) -> float:
    """Return the pixel size of a file before it was enlarged, in units of `grid`; 0 if it shows no enlargement."""
    file = scene.bands[0].asset.geobox
    centre = apply_affine(grid.affine, grid.width / 2, grid.height / 2)
    column, row = apply_affine(~file.affine, *get_transformer(str(grid.crs), str(file.crs)).transform(*centre))
    top = int(np.clip(row - _SAMPLE_PX / 2, 0, max(0, file.height - _SAMPLE_PX)))
    left = int(np.clip(column - _SAMPLE_PX / 2, 0, max(0, file.width - _SAMPLE_PX)))
    window = file[top : min(top + _SAMPLE_PX, file.height), left : min(left + _SAMPLE_PX, file.width)]
    try:
        factor = measure_enlargement(stack.read_window(scene, 0, window))
    except ReadError:  # the matching reports it
        return 0.0
    if factor == 1:
        return 0.0
    # Along y, because a pixel in degrees is narrower along x.
    below = get_transformer(str(file.crs), str(grid.crs)).transform(*apply_affine(file.affine, column, row + factor))
    return float(np.hypot(*np.subtract(below, centre)))


def mark_native_pixels(cube: xr.Dataset, sizes: Mapping[str, float]) -> xr.Dataset:
    """Have `track` match these scenes on pixels of these sizes."""
    if not sizes:
        return cube
    present = cube[OWN_PIXEL].values if OWN_PIXEL in cube.coords else abs(grids.geobox_of(cube).resolution.x)
    native = [sizes.get(scene_id, 0.0) for scene_id in cube["scene_id"].values]
    return cube.assign_coords({OWN_PIXEL: ("time", np.maximum(present, native))})


def sample_pixels(image: NDArray[Any]) -> NDArray[np.float32]:
    """Return the few pixels of an image (..., y, x) by which it is compared with others."""
    return np.array(image[..., ::_STRIDE_PX, ::_STRIDE_PX], np.float32)


def group_repeats(samples: Mapping[int, NDArray[np.float32]], times: NDArray[np.datetime64]) -> list[list[int]]:
    """Return the groups of scenes that show one pattern on several dates. Tiles of one overpass rightly agree."""
    by_pattern = defaultdict(list)
    for scene, sample in samples.items():
        values = sample[np.isfinite(sample)]
        if np.count_nonzero(values[1:] != values[:-1]) >= max(_MIN_CHANGES, values.size / 4):
            by_pattern[zlib.crc32(values.data)].append(scene)
    return [group for group in by_pattern.values() if np.ptp(times[group]) > np.timedelta64(OVERPASS)]


def find_copied_patch(samples: Mapping[int, NDArray[np.float32]], times: NDArray[np.datetime64]) -> tuple[int, ...]:
    """Return two scenes of different dates that share a patch of texture exactly; none if no two do.

    Most of its pixels must differ on a third date: synthetic rock is the same in all images.
    """
    scenes = sorted(samples)
    if len(scenes) < 3:
        return ()
    stack = np.stack([samples[scene][(0,) * (samples[scene].ndim - 2)] for scene in scenes])
    rows, columns = (size // _COPY_SAMPLES for size in stack.shape[1:])
    stack = stack[:, : rows * _COPY_SAMPLES, : columns * _COPY_SAMPLES]
    patches = stack.reshape(len(scenes), rows, _COPY_SAMPLES, columns, _COPY_SAMPLES).swapaxes(2, 3)
    patches = patches.reshape(len(scenes), rows * columns, _COPY_SAMPLES**2)
    is_whole = np.isfinite(patches).all(-1)
    has_texture = is_whole & ((np.diff(np.sort(patches)) > 0).mean(-1) > 0.5)
    for k, scene in enumerate(scenes):
        share = (patches == patches[k]).mean(-1)
        is_same = has_texture & (share == 1)
        is_apart = np.abs(times[scenes] - times[scene]) > np.timedelta64(OVERPASS)
        is_copy = (is_same & (has_texture & (share < 0.5)).any(0)).any(1) & is_apart
        if is_copy.any():
            return scene, scenes[int(is_copy.argmax())]
    return ()


def find_repeated_images(cube: xr.Dataset, keep: Collection[str] = ()) -> tuple[str, ...]:
    """Return and log the ids of the user's images that appear under several dates, except those to `keep`.

    Nothing tells which date is right, so all are returned. Only images with equal centres are compared whole.

    Raises
    ------
    PairError
        Fewer than two images would be left.
    """
    image = cube["image"].variable
    windows = Windows(image, cube["mask"].variable)
    centre = [slice(max(0, (size - _SAMPLE_PX) // 2), (size + _SAMPLE_PX) // 2) for size in image.shape[-2:]]

    def group_equal(scenes: Collection[int], *part: slice) -> list[list[int]]:
        samples = {}
        for scene in scenes:
            with suppress(ReadError):  # the matching reports it
                samples[scene] = sample_pixels(image[(scene, ..., *part)].values)
        return group_repeats(samples, cube["time"].values)

    own = [scene for scene in range(cube.sizes["time"]) if not windows.is_archived(scene)]
    repeated = []
    for candidates in group_equal(own, *centre):
        for group in group_equal(candidates):
            ids = [str(scene) for scene in cube["scene_id"].values[group]]
            if left_out := [scene for scene in ids if scene not in keep]:
                text = "%s have the same pixels, so a date is wrong. Left out: %s. Fix: remove the wrong one"
                log.warning(text, join_names(ids), join_names(left_out))
                repeated += left_out
    if repeated and cube.sizes["time"] - len(repeated) < 2:
        fix = "leave out the images whose dates are wrong"
        raise PairError("images", rule="of two dates must differ", value=f"repeats in {join_names(repeated)}", fix=fix)
    return tuple(repeated)
