"""`fractures`: where an image shows crevasses and rifts.

    image ──window + halo──► gaps and their reasons ──► find_lines ──► fracture, direction, flag

The filter needs no training and looks at a fixed neighbourhood; see `_fractures/lines.py`.
"""

import math
from functools import partial, reduce
from typing import Any, Literal

import numpy as np
import xarray as xr
from numpy.typing import NDArray

from .._advice import advise
from ..core import grid as grids
from ..core import ground, provenance
from ..core._datasets import standard_input
from ..core.kinds import Kind, register_own_kind
from ..cube import quality
from ..cube.windows import Output, map_windows
from ..errors import ParameterError
from ._fractures import lines
from ._fractures.filters import Map, grow, keep_areas
from ._fractures.images import read_ice, read_scenes
from ._fractures.surroundings import STRETCH_REACH_PX, find_white

NO_DATA = 1
CLOUD = 2
WATER = 4
OUTSIDE_ICE = 8
NEAR_GAP = 16
NOT_COMPUTED = 128
FEATURELESS = 32
ROUGH = 64
STRETCHED = 256
FLAGS = {
    NO_DATA: "no_data",
    CLOUD: "cloud",
    WATER: "water",
    OUTSIDE_ICE: "outside_ice",
    NEAR_GAP: "near_gap",
    FEATURELESS: "featureless",
    ROUGH: "rough",
    NOT_COMPUTED: "not_computed",
    STRETCHED: "stretched",
}
FRACTURES = register_own_kind(
    Kind(
        "ogive.fractures",
        growing_dimension="time",
        flags=FLAGS,
        warning_bits=FEATURELESS | ROUGH | STRETCHED,
        overview_variables=("fracture",),
        compression_level=1,  # at the default level, compressing takes twice as long as the filter
    )
)

_AREA_RADIUS_PX = 4
"""Black or water is a gap only where it holds a square of 9 px; what is narrower may be the floor of a crevasse."""
_RIM_PX = 2
"""The distance from gaps within which a line lacks a flank."""
_FEATURE_RADIUS_PX = 8
_MAX_WIDTH_PX = 64
_WINDOW_BYTES_PER_PIXEL = 120
_OUTPUTS: dict[str, Output] = {
    "fracture": ("float32", {"units": "1", "long_name": "probability of a fracture; 0.5 is the threshold"}),
    "direction": ("float32", {"units": "degree", "long_name": "direction of the fracture, counter-clockwise from +x"}),
    "flag": (
        "uint16",
        {
            "units": "1",
            "long_name": "reason for a gap or an empty map, 0 = none",
            "flag_masks": np.array(list(FLAGS), np.uint16),
            "flag_meanings": " ".join(FLAGS.values()),
        },
    ),
}


@standard_input(directions="unused", north_up=True)
def fractures(
    image: Any,
    *,
    ice: Any = None,
    width: float | None = None,
    shade: Literal["auto", "dark", "bright"] = "auto",
    band: int | str | None = None,
    tile: int = 1024,
) -> xr.Dataset:
    """Map crevasses and rifts in an image, or in each scene of a cube.

    A pixel counts if it lies on a line of about 8 px or more that is darker, or brighter, than both its flanks, by
    more than noise and texture explain. The filter sees lines, not their cause: moraines, streams and gullies count
    too, so pass `ice`. The result does not depend on the gain of the image or on the tiling.

    Parameters
    ----------
    image : xr.DataArray, path or xr.Dataset
        Brightness in any linear unit: a georeferenced array, a raster file, or a cube of `open_cube`, whose mask of
        cloud and water counts. Areas of zeros that are at least 9 px wide are no data.
    ice : optional
        Glacier outlines in any form that `masks.outlines` takes, or a boolean mask. The rest is left out.
    width : float, optional
        The widest fracture to map whole [m], up to 64 px. Default: 8 px. Of one up to twice as wide, the middle is
        found.
    shade : {"auto", "dark", "bright"}
        Map dark lines, or bright ones such as sunlit walls and crevasses in radar images. "auto" chooses by the
        surroundings of each pixel where these clearly hold one kind of mark. Elsewhere it takes dark lines, and bright
        ones in an image that was stretched until it clipped to black and to white, as mosaics of relief are.
    band : int or str, optional
        The number of a file's band, from 1, or the label of an array's. Default for arrays: the mean of the bands.
    tile : int
        Pixels along the side of a block. The default takes about 0.2 GB.

    Returns
    -------
    xr.Dataset
        Lazy and north-up, on (y, x) or (time, y, x). `fracture` runs from 0 to 1 with the threshold at 0.5, and is NaN
        in gaps. `direction` [degrees counter-clockwise from +x, 0 to 180] is given within 8 px of a fracture.
        `flag` gives the reason for a gap: `no_data`, `cloud`, `water`, `outside_ice` or `near_gap`. Its other bits
        leave `fracture` valid. Two say why no fracture is near: `featureless`, as smooth snow is, and `rough`, where
        noise, cloud or seracs would hide a line of 10 % contrast. Where the image is `stretched`, only strong lines
        count.

    Raises
    ------
    ParameterError
        An argument is invalid, or the image has fewer than 3 x 3 pixels.
    GridError
        The image has no coordinate system, or one in degrees.
    MaskError
        `ice` is unreadable, or misses the image.

    Examples
    --------
    >>> from ogive.testing.fractures import crevasse_field
    >>> images = [crevasse_field(1, size=128, sets=sets)["image"] for sets in (3, 0)]
    >>> [bool((fractures(image)["fracture"] >= 0.5).any()) for image in images]
    [True, False]
    """
    if not isinstance(shade, str) or shade not in ("auto", "dark", "bright"):
        raise ParameterError(
            "shade", rule="must be auto, dark or bright", value=repr(shade), fix=advise("{shade='auto'}")
        )
    scenes = read_scenes(image, band)
    geobox = grids.geobox_of(scenes)
    flanks = lines.FLANKS_PX if width is None else _choose_flanks(width, ground.pixel_size(geobox))
    if ice is not None:
        scenes = scenes.assign(ice=read_ice(ice, scenes))
    aspect = abs(geobox.resolution.y / geobox.resolution.x)
    maps = map_windows(
        scenes,
        partial(_map_window, flanks=flanks, shade=shade, aspect=aspect),
        halo=_filter_halo(flanks) + _outer_halo(flanks),
        outputs=_OUTPUTS,
        tile=tile,
        bytes_per_pixel=_WINDOW_BYTES_PER_PIXEL,
    )
    maps = maps.assign_attrs(kind=FRACTURES.name)
    return provenance.record(maps, "structure.fractures", width=width, shade=shade, band=band, ice=ice is not None)


def _choose_flanks(width: float, pixel_m: float) -> tuple[int, ...]:
    """Return the distances to the flanks [px], which double until they span the width."""
    if not isinstance(width, int | float | np.number) or not 0 < width <= _MAX_WIDTH_PX * pixel_m:
        rule = f"must be metres above 0 and up to {_MAX_WIDTH_PX} pixels, {_MAX_WIDTH_PX * pixel_m:g} m"
        fix = advise("pass a smaller {width=}", "open the image at a coarser resolution")
        raise ParameterError("width", rule=rule, value=repr(width), fix=fix)
    return tuple(2**power for power in range(1, max(1, math.ceil(math.log2(width / pixel_m) - 0.05)) + 1))


def _map_window(
    image: NDArray[Any],
    mask: NDArray[np.uint8],
    ice: NDArray[np.bool_] | None = None,
    *,
    flanks: tuple[int, ...],
    shade: str,
    aspect: float,
) -> dict[str, NDArray[Any]]:
    """Map the fractures of one window; `aspect` is the height of a pixel over its width."""
    image = np.where(np.isfinite(image), image, np.nan).astype(np.float32)
    if image.ndim == 3:
        image = image.mean(axis=0)
    flag = _flag_gaps(image, mask, ice)
    fracture, direction = np.full((2, *image.shape), np.nan, np.float32)
    # Only the search for white needs the whole halo.
    inner = (slice(_outer_halo(flanks), -_outer_halo(flanks)),) * 2
    valid = flag[inner] == 0
    if valid.any():
        white = (np.zeros_like(image) if shade == "dark" else find_white(image, flag == 0))[inner]
        # At the window's edges, which are trimmed, the filters leave zeros that others divide by.
        with np.errstate(over="ignore", invalid="ignore"):
            found = lines.find_lines(image[inner], valid, white, flanks=flanks, shade=shade, aspect=aspect)
        is_mapped = ~grow(~valid, _RIM_PX)
        is_empty = is_mapped & ~grow(is_mapped & (found.probability >= 0.5), _FEATURE_RADIUS_PX)
        fracture[inner] = np.where(is_mapped, found.probability, np.float32(np.nan))
        direction[inner] = np.where(is_mapped & ~is_empty, found.direction, np.float32(np.nan))
        flag[inner] |= _combine(
            {
                NEAR_GAP: valid & ~is_mapped,
                FEATURELESS: is_empty & ~found.is_rough,
                ROUGH: is_empty & found.is_rough,
                STRETCHED: is_mapped & (white > 0),
            }
        )
    return {"fracture": fracture, "direction": direction, "flag": flag}


def _filter_halo(flanks: tuple[int, ...]) -> int:
    """Return the halo [px] on which the filter runs."""
    return lines.measure_reach(flanks) + _FEATURE_RADIUS_PX


def _outer_halo(flanks: tuple[int, ...]) -> int:
    """Return the further halo [px] in which gaps and white are sought."""
    for_white = STRETCH_REACH_PX + 2 * _FEATURE_RADIUS_PX + 4
    return max(0, for_white - _filter_halo(flanks)) + 2 * _AREA_RADIUS_PX


def _flag_gaps(image: Map, mask: NDArray[np.uint8], ice: NDArray[np.bool_] | None) -> NDArray[np.uint16]:
    """Return the reasons for which pixels take no part."""
    is_missing = np.isnan(image) | (mask & (quality.NO_DATA | quality.SATURATED) != 0)
    reasons = {
        NO_DATA: is_missing | keep_areas(is_missing | (image == 0), _AREA_RADIUS_PX),
        CLOUD: mask & (quality.CLOUD | quality.CIRRUS | quality.SHADOW) != 0,
        WATER: keep_areas(is_missing | (mask & quality.WATER != 0), _AREA_RADIUS_PX) & ~is_missing,
    }
    return _combine(reasons if ice is None else {**reasons, OUTSIDE_ICE: ~ice})


def _combine(reasons: dict[int, NDArray[np.bool_]]) -> NDArray[np.uint16]:
    """Return the sum of the bits that apply."""
    return reduce(np.bitwise_or, (applies * np.uint16(bit) for bit, applies in reasons.items()))
