"""Coregister images of different origin: measure their shift on stable ground, and remove it.

Scans, drone images and off-nadir satellite images are georeferenced less well than archive scenes, and may be off by
metres or hundreds of metres. Such a shift exceeds any search for the motion of ice, so it is measured beforehand: on
coarse images with a wide search, then on finer ones around that estimate. The shift of an image is the one on which
most chips of stable ground agree. It is rejected if other chips agree on a much smaller one, because the majority may
then be drifting sea ice.
"""

import logging
import math
from collections.abc import Iterable, Iterator
from datetime import timedelta
from functools import partial
from typing import Any, NamedTuple

import numpy as np
import pystac
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import masks
from .._advice import advise
from ..core import grid as grids
from ..core import ground
from ..core._affine import compose_affine
from ..core._crs import get_transformer
from ..core._inputs.arguments import accepts_text
from ..core._runtime.words import format_count
from ..cube import open_cube, quality
from ..cube._bands import Bands
from ..cube._masks import as_shapes
from ..errors import GridError, MaskError, ParameterError, join_names
from ..kernels import NCC
from ..kernels._contract import Displacements
from ..scenes import _acquisitions, _assets, sensors
from ..scenes._missing_band import drop_scenes_without_band
from ._ground.rigid import find_populations

log = logging.getLogger("ogive")

_COARSEST_SIDE_PX = 700
"""Longer side of the coarsest images that are compared."""
_FINEST_SIDE_PX = 2000
"""Longer side of the finest images that are compared."""
_COARSE_SEARCH_PX = 40
"""Usual search radius on the coarsest images."""
_MIN_SIDE_PX = 350
"""Fewest pixels along the longer side of images that are reduced for a large shift; then the search widens instead."""
_CHIP_PX = 32
_STEP_PX = 16
_INLIER_TOLERANCE_PX = 1.5
"""Two chips agree if their displacements differ by less than this in each component."""
_MIN_INLIERS = 6
"""Fewest chips that must agree on a shift."""
_MIN_FRACTION_OF_MATCHES = 0.25
"""Smallest fraction of the matched stable chips that must agree on a shift."""
_MIN_FRACTION_OF_CHIPS = 0.05
"""Smallest fraction of all stable chips, matched or not, that must agree on a shift."""
_DECISIVE_FRACTION = 0.5
"""If this fraction of the matches agrees, no wider search is tried. With fewer, the true shift may lie farther away."""
_DEFAULT_REACH_M = 500.0
"""Default of the largest shift that is searched."""
_MIN_SHIFT_PX = 1.5
"""Smallest shift for which an image is moved, in its own pixels. `correct.stable_ground` corrects smaller ones."""


class _Offset(NamedTuple):
    """The shift that aligns an image."""

    east: float
    """Distance to move the image along x [units of the map]."""
    north: float
    """Distance to move the image along y [units of the map]."""
    agreement: float
    """Fraction of the matches that agree on the shift."""


class _GroundShift(NamedTuple):
    """The displacement of stable ground from one image to another."""

    down: float
    """Displacement along the rows [px]."""
    right: float
    """Displacement along the columns [px]."""
    agreement: float
    """Fraction of the matches that agree on the displacement."""


class _Level(NamedTuple):
    """One level of the search from coarse to fine."""

    grid: GeoBox
    """The grid on which both images are read."""
    search: int
    """Search radius [pixels of that grid]."""


@accepts_text
def align(
    items: Iterable[pystac.Item],
    *,
    ice: Any = None,
    rock: Any = None,
    water: Any = None,
    crs: Any = None,
    reach: float = _DEFAULT_REACH_M,
    band: Any = None,
    reference: str | None = None,
) -> pystac.ItemCollection:
    """Measure the shifts between images on stable ground, and remove them.

    Parameters
    ----------
    items : iterable of pystac.Item
    ice, rock, water, crs : optional
        Outlines as in `ogive.masks.stable`; at least ice or rock.
    reach : float
        Largest shift that is searched [m].
    band : optional
        As in `open_cube`.
    reference : str, optional
        Id of the scene that stays where it is. Default: the last one of a satellite archive, else the last one.

    Returns
    -------
    pystac.ItemCollection
        Copies of the items, sorted by date. An item that was off by more than a pixel and a half has new
        `proj:transform` fields, and its shift in `ogive:shift` [units of the map]. Each shift is logged. An image on
        which stable ground does not agree is not moved, with a warning.

    Raises
    ------
    ParameterError
        Neither `ice` nor `rock` is given, no scene has the id `reference`, or `reach` is not positive.
    """
    ordered = in_date_order(drop_scenes_without_band(items, band))
    if ice is None and rock is None:
        fix = advise("give {ice=<outlines>} or {rock=<polygons>}")
        raise ParameterError("align", rule="needs stable ground, to distinguish a shift from motion", fix=fix)
    if not 0 < reach < math.inf:
        raise ParameterError("reach", rule="must be positive [m]", value=reach)
    outlines = {"ice": ice, "rock": rock, "water": water, "crs": crs}
    reference_item = choose_reference(ordered, reference)
    aligned = align_onto(ordered, reference_item, [], outlines, reach=reach, band=band)
    return pystac.ItemCollection([aligned.get(item.id, item) for item in ordered], clone_items=False)


def align_onto(
    items: list[pystac.Item],
    reference: pystac.Item,
    anchors: list[pystac.Item],
    outlines: dict[str, Any],
    *,
    reach: float = _DEFAULT_REACH_M,
    band: Bands = None,
    quiet: bool = False,
) -> dict[str, pystac.Item]:
    """Align each item to `reference`, or if that fails, to the aligned scene that is nearest in time.

    Parameters
    ----------
    items : list of pystac.Item
    reference : pystac.Item
        The scene that stays where it is.
    anchors : list of pystac.Item
        Scenes that are aligned already.
    outlines : dict
        The arguments `ice`, `rock`, `water` and `crs` of `ogive.masks.stable`.
    reach, band
        As in `align`.
    quiet : bool
        Log shifts and failures at the level DEBUG, not WARNING.

    Returns
    -------
    dict of str to pystac.Item
        All scenes that are now aligned, by id. Scenes on which stable ground does not agree are missing.
    """
    aligned = {item.id: item for item in (reference, *anchors)}
    level = logging.DEBUG if quiet else logging.WARNING
    # The nearest dates first: where an image has too little in common with the reference, a neighbour helps.
    for item in sorted(items, key=partial(_time_gap, reference)):
        if item.id in aligned:
            continue
        nearest = min(aligned.values(), key=partial(_time_gap, item))
        for partner in dict.fromkeys([reference.id, nearest.id]):
            shifted = _align_pair(item, aligned[partner], outlines, reach, band, level)
            if shifted is not None:
                aligned[item.id] = shifted
                break
    unmoved = [item.id for item in items if item.id not in aligned]
    if unmoved:
        log.log(
            level,
            "%s not aligned with %s, because no stable ground shows the shift: %s. "
            "Fix: use images that show rock; if something outside the outlines moves, name the water or the rock",
            format_count(len(unmoved), "image is", "images are"),
            reference.id,
            join_names(unmoved),
        )
    return aligned


def _time_gap(first: pystac.Item, second: pystac.Item) -> timedelta:
    return abs(_acquisitions.date_of(second) - _acquisitions.date_of(first))


def in_date_order(items: Iterable[pystac.Item]) -> list[pystac.Item]:
    """Sort scenes by date, then by id."""
    return sorted(items, key=lambda item: (_acquisitions.date_of(item), item.id))


def choose_reference(ordered: list[pystac.Item], name: str | None = None) -> pystac.Item:
    """Return the scene with this id; by default the last one of a satellite archive, else the last one."""
    if name is not None:
        matching = [item for item in ordered if item.id == name]
        if not matching:
            raise ParameterError("reference", rule="must be the id of a scene", value=name, fix=f"{ordered[-1].id!r}")
        return matching[0]
    well_placed = [item for item in ordered if sensors.sensor_of(item).well_placed]
    return well_placed[-1] if well_placed else ordered[-1]


def _align_pair(
    item: pystac.Item, partner: pystac.Item, outlines: dict[str, Any], reach: float, band: Bands, log_level: int
) -> pystac.Item | None:
    """Return a copy of an item that is aligned to `partner`; None if stable ground does not agree on a shift."""
    try:
        cube = open_cube([partner, item], band)
        grid = grids.geobox_of(cube)
    except GridError:
        return None
    # A mask image is placed by the pixels of the pictures, which the coarser grids below no longer have.
    outlines = outlines | {name: as_shapes(outlines.get(name), cube) for name in ("ice", "rock", "water")}
    # Try short searches first: they are quick, and most shifts are small. Beyond a third of the side, too little
    # overlaps.
    max_shift = min(ground.on_map(reach, grid), min(grid.shape) * abs(grid.resolution.x) / 3)
    attempts = (_measure_offset(item, partner, grid, max_shift * part, outlines, band) for part in (0.1, 0.35, 1.0))
    offset = _choose_offset(attempts)
    if offset is None:
        return None
    asset = sensors.band_asset(item, band if isinstance(band, str) else None)
    native = sensors.scene_geobox(item, asset)
    shares_crs = native.crs == grid.crs
    pixel_m = ground.pixel_size(native if shares_crs else grid)
    metres_per_unit = ground.pixel_size(grid) / abs(grid.resolution.x)
    if math.hypot(offset.east, offset.north) * metres_per_unit < _MIN_SHIFT_PX * pixel_m:
        return item.clone()
    # Round to whole pixels, so that the shift causes no resampling. An image in another CRS is resampled anyway.
    east = _round_to_multiple(offset.east, abs(native.resolution.x) if shares_crs else 1e-6)
    north = _round_to_multiple(offset.north, abs(native.resolution.y) if shares_crs else 1e-6)
    log.log(
        log_level,
        "%s lies %.1f m %s and %.1f m %s of %s; taken out",
        item.id,
        abs(east) * metres_per_unit,
        "west" if east > 0 else "east",
        abs(north) * metres_per_unit,
        "south" if north > 0 else "north",
        partner.id,
    )
    return shift_item(item, east, north, grid)


def _round_to_multiple(value: float, step: float) -> float:
    return round(value / step) * step


def _choose_offset(attempts: Iterable[_Offset | None]) -> _Offset | None:
    """Return the first offset on which half of the matches agree; without such an offset, the first that was found.

    A search that is too short finds chance matches, so an offset with less agreement does not end the attempts.
    """
    first = None
    for offset in attempts:
        if offset is None:
            continue
        if offset.agreement >= _DECISIVE_FRACTION:
            return offset
        if first is None:
            first = offset
    return first


def _measure_offset(
    item: pystac.Item, partner: pystac.Item, grid: GeoBox, reach: float, outlines: dict[str, Any], band: Bands
) -> _Offset | None:
    """Measure how far an image must move to fit `partner`, from coarse images to fine ones; None if a level fails.

    `reach` is the largest shift that is searched, in the units of `grid`.
    """
    offset = _Offset(east=0.0, north=0.0, agreement=0.0)
    for level in _plan_levels(grid, reach):
        resolution = level.grid.resolution
        moved = shift_item(item, offset.east, offset.north, grid)
        moved_px = complex(offset.north / resolution.y, offset.east / resolution.x)
        shift = _match_stable_ground([partner, moved], level, outlines, band, moved_px)
        if shift is None:
            return None
        east = offset.east - shift.right * resolution.x
        north = offset.north - shift.down * resolution.y
        offset = _Offset(east, north, shift.agreement)
    return offset


def _plan_levels(grid: GeoBox, reach: float) -> Iterator[_Level]:
    """Yield the levels from coarse to fine. The first searches as far as `reach`, and the others refine its result."""
    pixel = abs(grid.resolution.x)
    side = max(grid.shape)
    # A factor is the size of a level's pixels in those of `grid`.
    # Small images keep enough pixels for their chips, and are searched more widely.
    factor_for_reach = min(reach / pixel / _COARSE_SEARCH_PX, side / _MIN_SIDE_PX)
    factor = max(1.0, side / _COARSEST_SIDE_PX, factor_for_reach)
    finest_factor = max(1.0, side / _FINEST_SIDE_PX)
    search = math.ceil(reach / pixel / factor) + 2
    while True:
        size = factor * pixel
        height = max(1, int(grid.height / factor))
        width = max(1, int(grid.width / factor))
        transform = Affine(size, 0, grid.affine.c, 0, -size, grid.affine.f)
        yield _Level(GeoBox((height, width), transform, grid.crs), search)
        if factor <= finest_factor:
            return
        factor = max(finest_factor, factor / 4)
        search = 8


def _match_stable_ground(
    pair: list[pystac.Item], level: _Level, outlines: dict[str, Any], band: Bands, moved_px: complex
) -> _GroundShift | None:
    """Return the displacement of stable ground from the first image to the second; None if its chips do not agree.

    `moved_px` is how far earlier levels have moved the second image, as down + i right [px]. Stable ground shows
    this displacement if the original georeferencing was right.
    """
    grid = level.grid
    matches = _match_images(pair, level, band)
    cells = GeoBox(matches["dy"].shape, compose_affine(grid.affine, Affine.scale(_STEP_PX)), grid.crs)
    try:
        # A buffer of half a chip, so that no chip includes ice.
        stable = masks.stable(cells, **outlines, buffer=_CHIP_PX / 2 * ground.pixel_size(grid)).values
    except MaskError:
        return None
    matched = stable & np.isfinite(matches["dy"])
    shifts = np.stack([matches["dy"][matched], matches["dx"][matched]], 1)
    shift = find_common_shift(shifts, int(stable.sum()))
    if shift is None or _may_be_sea_ice(shifts, complex(*shift), moved_px):
        return None
    agrees = (np.abs(shifts - shift) < _INLIER_TOLERANCE_PX).all(1)
    return _GroundShift(*shift, agreement=float(agrees.mean()))


def _match_images(pair: list[pystac.Item], level: _Level, band: Bands) -> Displacements:
    """Read two images on the grid of a level, and match them; they are padded, so that chips reach the border."""
    coarse = 4 if level.search > 20 else 1
    kernel = NCC(chip=_CHIP_PX, search=level.search, step=_STEP_PX, refine="quadric", coarse=coarse)
    cube = open_cube(pair, band, grid=level.grid)
    scene_ids = list(cube["scene_id"].values)
    padding = [(kernel.halo(), kernel.halo() + _STEP_PX - n % _STEP_PX) for n in level.grid.shape]
    prepared = []
    for item in pair:
        scene = scene_ids.index(item.id)
        image = cube["image"][scene].values
        usable = quality.usable(cube["mask"][scene].values)
        image = np.where(usable, image, np.float32(np.nan))
        image = np.pad(image, padding, constant_values=np.nan)
        prepared.append(kernel.prepare(image, np.isfinite(image)))
    return kernel.match(prepared[0], prepared[1])


def _may_be_sea_ice(shifts: NDArray[np.floating], majority: complex, origin: complex) -> bool:
    """Return True if other chips agree on a shift that is less than half as far from `origin` as the majority's.

    Drifting sea ice can outvote the rock, whose shift is then closer to the original georeferencing. `shifts` is
    (n, 2); `majority` and `origin`, the shift under that georeferencing, are down + i right [px].
    """
    from_origin = shifts[:, 0] + 1j * shifts[:, 1] - origin
    min_fraction = max(0.03, _MIN_INLIERS / len(shifts))
    for population in find_populations(from_origin, min_fraction):  # the nearest to the origin first
        is_majority = abs(population.centre + origin - majority) <= _INLIER_TOLERANCE_PX
        if not is_majority:
            return bool(abs(population.centre) < abs(majority - origin) / 2)
    return False


def find_common_shift(shifts: NDArray[np.floating], chips: int) -> tuple[float, float] | None:
    """Return the shift on which most chips agree; None if too few do.

    Parameters
    ----------
    shifts : (n, 2) float
        The displacements of the matched chips [px].
    chips : int
        Number of chips, including those without a match.

    Examples
    --------
    >>> find_common_shift(np.array([[3.0, 4.0]] * 7 + [[9.0, -20.0], [-30.0, 1.0]]), 10)
    (3.0, 4.0)
    >>> find_common_shift(np.array([[3.0, 4.0], [9.0, -20.0], [-30.0, 1.0]]), 10) is None
    True
    """
    # Subsample: a few thousand are enough, and the comparison is quadratic.
    stride = 1 + len(shifts) // 3000
    shifts = shifts[::stride]
    if not len(shifts):
        return None
    differences = np.abs(shifts[:, None] - shifts[None])
    agrees = np.asarray((differences < _INLIER_TOLERANCE_PX).all(2))
    best_supported = agrees.sum(1).argmax()
    inliers = agrees[best_supported]
    required = max(_MIN_INLIERS, _MIN_FRACTION_OF_MATCHES * len(shifts), _MIN_FRACTION_OF_CHIPS * chips / stride)
    if inliers.sum() < required:
        return None
    down, right = np.median(shifts[inliers], 0)
    return float(down), float(right)


def shift_item(item: pystac.Item, east: float, north: float, grid: GeoBox) -> pystac.Item:
    """Return a copy of an item whose georeferencing is shifted.

    Parameters
    ----------
    item : pystac.Item
    east, north : float
        The shift along x and y, in units of the map of `grid`.
    grid : GeoBox
        The grid on which the shift was measured.
    """
    copy = item.clone()
    if east == 0 and north == 0:
        return copy
    for key, asset in copy.assets.items():
        fields = asset.extra_fields
        if not (fields.get("proj:transform") or item.properties.get("proj:transform")):
            continue
        native = sensors.file_geobox(item, key)
        dx, dy = _reproject_offset(east, north, grid, native)
        old = native.affine
        fields["proj:transform"] = [old.a, old.b, old.c + dx, old.d, old.e, old.f + dy]
        fields.setdefault("proj:shape", list(native.shape))
        earlier_shift = fields.get(_assets.SHIFT) or (0.0, 0.0)
        fields[_assets.SHIFT] = [earlier_shift[0] + dx, earlier_shift[1] + dy]
    return copy


def _reproject_offset(east: float, north: float, grid: GeoBox, native: GeoBox) -> tuple[float, float]:
    """Convert an offset at the centre of `grid` to the CRS of `native`."""
    if grid.crs == native.crs:
        return east, north
    box = grid.boundingbox
    x = (box.left + box.right) / 2
    y = (box.bottom + box.top) / 2
    transformer = get_transformer(str(grid.crs), str(native.crs))
    (x0, x1), (y0, y1) = transformer.transform([x, x + east], [y, y + north])
    return x1 - x0, y1 - y0
