"""Images of different origin lie some metres or hundreds of them beside each other: found on stable ground, taken out.

Scans, drones and satellites that look aside are placed on the map less well than scenes of archives. Such a shift is
larger than any search for the motion of ice, so it is found before: on images made coarse, by chips that are compared
over a wide window, and again on finer ones round what was found. The shift of an image is the one on which most chips
of stable ground agree, unless others agree on a much smaller one: the many may be sea ice then.
"""

import logging
import math
from collections.abc import Iterable, Iterator
from typing import Any

import numpy as np
import pyproj
import pystac
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..core import grid as grids
from ..core import ground
from ..core._affine import joined
from ..cube import masks, open_cube, quality
from ..errors import GridError, MaskError, ParameterError
from ..kernels import NCC
from ..scenes import _acquisitions, _assets, sensors
from ..scenes._missing_band import with_band
from ._ground.rigid import find_populations

log = logging.getLogger("ogive")

_SIDE = (700, 2000)
"""Pixels along the longer side of the coarsest and the finest images that are compared."""
_SEARCH, _FEWEST = 40, 350
"""Usual search on the coarsest images, and pixels along their longer side for which it is widened."""
_CHIP, _STEP = 32, 16
_SAME = 1.5
"""Chips agree whose displacements differ by less [px]."""
_AGREE, _LEAST = 0.25, 6
"""The share of the chips on stable ground that have to agree, and their number."""
_REACH = 500.0
"""Default of the largest shift [m]."""
_SMALL = 1.5
"""Smaller shifts [px of the image] stay: `correct.stable_ground` takes them off the velocities, pair by pair."""


def align(
    items: Iterable[pystac.Item],
    *,
    ice: Any = None,
    rock: Any = None,
    water: Any = None,
    crs: Any = None,
    reach: float = _REACH,
    band: Any = None,
    reference: str | None = None,
) -> pystac.ItemCollection:
    """Take out the shifts between images, as stable ground shows them.

    Parameters
    ----------
    items : iterable of pystac.Item
    ice, rock, water, crs : optional
        Outlines as in `ogive.masks.stable`; at least ice or rock.
    reach : float
        Largest shift that is looked for [m].
    band : optional
        As in `open_cube`.
    reference : str, optional
        Id of the scene that stays where it is. Default: the last one of a satellite archive, else the last one.

    Returns
    -------
    pystac.ItemCollection
        Copies of the items, sorted by date; those that were moved by more than a pixel and a half have new
        `proj:transform` fields and `ogive:shift` [units of the map]. The log names each with its figure. Images on
        which stable ground does not agree are said, and stay.

    Raises
    ------
    ParameterError
        Neither ice nor rock, no scene of the name `reference`, or no reach.
    """
    ordered = in_date_order(with_band(items, band))
    if ice is None and rock is None:
        fix = "give ice=<outlines> or rock=<polygons>"
        raise ParameterError("align", rule="needs stable ground: what moves must not be taken for a shift", fix=fix)
    if not 0 < reach < math.inf:
        raise ParameterError("reach", rule="must be positive [m]", value=reach)
    outlines = {"ice": ice, "rock": rock, "water": water, "crs": crs}
    still = align_onto(ordered, choose_reference(ordered, reference), [], outlines, reach=reach, band=band)
    return pystac.ItemCollection([still.get(item.id, item) for item in ordered], clone_items=False)


def align_onto(
    items: list[pystac.Item],
    first: pystac.Item,
    placed: list[pystac.Item],
    outlines: dict[str, Any],
    *,
    reach: float = _REACH,
    band: Any = None,
    quiet: bool = False,
) -> dict[str, pystac.Item]:
    """Move items onto the reference `first`, or onto a neighbour in time that is `placed` already.

    Returns
    -------
    dict of str to pystac.Item
        All scenes that are now in place, by id. Those without agreeing stable ground are missing.
    """
    still = {item.id: item for item in (first, *placed)}
    level = logging.DEBUG if quiet else logging.WARNING
    # The nearest dates first: where an image has too little in common with the reference, a neighbour helps.
    for item in sorted(items, key=lambda item: abs(_acquisitions.date_of(item) - _acquisitions.date_of(first))):
        if item.id in still:
            continue
        near = sorted(still.values(), key=lambda other: abs(_acquisitions.date_of(other) - _acquisitions.date_of(item)))
        for partner in dict.fromkeys([first.id, near[0].id]):
            moved = _aligned(item, still[partner], outlines, reach, band, level)
            if moved is not None:
                still[item.id] = moved
                break
        else:
            text = "%s: its shift against %s cannot be told from stable ground; it stays. Name water or rock if %s"
            log.log(level, text, item.id, first.id, "something outside the outlines moves")
    return still


def in_date_order(items: Iterable[pystac.Item]) -> list[pystac.Item]:
    """Sort scenes by date, then by id."""
    return sorted(items, key=lambda item: (_acquisitions.date_of(item), item.id))


def choose_reference(ordered: list[pystac.Item], name: str | None = None) -> pystac.Item:
    """Return the scene with this id; by default the last one of a satellite archive, else the last one."""
    if name is not None:
        found = [item for item in ordered if item.id == name]
        if not found:
            raise ParameterError("reference", rule="must be the id of a scene", value=name, fix=f"{ordered[-1].id!r}")
        return found[0]
    well_placed = [item for item in ordered if sensors.sensor_of(item).well_placed]
    return (well_placed or ordered)[-1]


def _aligned(
    item: pystac.Item, partner: pystac.Item, outlines: dict[str, Any], reach: float, band: Any, log_level: int
) -> pystac.Item | None:
    """An item moved onto another one; None where stable ground does not agree."""
    try:
        grid = grids.geobox_of(open_cube([partner, item], band))
    except GridError:
        return None
    # Most images lie nearly right, and a short search is quick. Beyond a third of its side an image leaves the other.
    most = min(ground.on_map(reach, grid), min(grid.shape) * abs(grid.resolution.x) / 3)
    ways = (_way_between(item, partner, grid, most * part, outlines, band) for part in (0.1, 0.35, 1.0))
    way = next((found for found in ways if found is not None), None)
    if way is None:
        return None
    east, north = way
    own = sensors.scene_geobox(item, sensors.band_asset(item, band if isinstance(band, str) else None))
    pixel = ground.pixel_size(own if own.crs == grid.crs else grid)
    metre = ground.pixel_size(grid) / abs(grid.resolution.x)
    if math.hypot(east, north) * metre < _SMALL * pixel:
        return item.clone()
    # Whole pixels, so that nothing is resampled for it.
    east, north = (round(part / pixel) * pixel for part, pixel in zip((east, north), _pixels(own, grid), strict=True))
    log.log(
        log_level,
        "%s lies %.1f m %s and %.1f m %s of %s; taken out",
        item.id,
        abs(east) * metre,
        "west" if east > 0 else "east",
        abs(north) * metre,
        "south" if north > 0 else "north",
        partner.id,
    )
    return moved(item, east, north, grid)


def _way_between(
    item: pystac.Item, partner: pystac.Item, grid: GeoBox, reach: float, outlines: dict[str, Any], band: Any
) -> tuple[float, float] | None:
    """How far an image has to go to the east and north [units of the map], from coarse images to fine ones."""
    east = north = 0.0
    for coarse, search in _levels(grid, reach):
        unmoved = (north / coarse.resolution.y, east / coarse.resolution.x)
        found = _shift([partner, moved(item, east, north, grid)], coarse, search, outlines, band, unmoved)
        if found is None:
            return None
        east, north = east - found[1] * coarse.resolution.x, north - found[0] * coarse.resolution.y
    return east, north


def _pixels(own: GeoBox, grid: GeoBox) -> tuple[float, float]:
    """The pixels of an image, in units of the map of `grid`; hardly any where that is another map."""
    return (abs(own.resolution.x), abs(own.resolution.y)) if own.crs == grid.crs else (1e-6, 1e-6)


def _levels(grid: GeoBox, reach: float) -> Iterator[tuple[GeoBox, int]]:
    """Grids from coarse to fine, and how far to search on each [px]."""
    pixel, side = abs(grid.resolution.x), max(grid.shape)
    # Small images keep enough pixels for their chips, and are searched more widely.
    coarsest = max(1.0, side / _SIDE[0], min(reach / pixel / _SEARCH, side / _FEWEST))
    finest = max(1.0, side / _SIDE[1])
    factor, search = coarsest, math.ceil(reach / pixel / coarsest) + 2
    while True:
        size = factor * pixel
        height, width = (max(1, int(n / factor)) for n in grid.shape)
        yield GeoBox((height, width), Affine(size, 0, grid.affine.c, 0, -size, grid.affine.f), grid.crs), search
        if factor <= finest:
            return
        factor, search = max(finest, factor / 4), 8


def _shift(
    pair: list[pystac.Item],
    grid: GeoBox,
    search: int,
    outlines: dict[str, Any],
    band: Any,
    unmoved: tuple[float, float],
) -> tuple[float, float] | None:
    """By how many pixels (down, right) the second image is displaced where the ground is stable.

    `unmoved` is the displacement that the ground has if the image was in the right place from the start.
    """
    # 1. Both images, with room around for the chips at the border.
    kernel = NCC(chip=_CHIP, search=search, step=_STEP, refine="quadric", coarse=4 if search > 20 else 1)
    cube = open_cube(pair, band, grid=grid)
    order = [list(cube["scene_id"].values).index(item.id) for item in pair]
    room = [(kernel.halo(), kernel.halo() + _STEP - n % _STEP) for n in grid.shape]
    ready = []
    for k in order:
        image, good = cube["image"][k].values, quality.usable(cube["mask"][k].values)
        image = np.where(good, image, np.float32(np.nan))
        image = np.pad(image, room, constant_values=np.nan)
        ready.append(kernel.prepare(image, np.isfinite(image)))
    found = kernel.match(ready[0], ready[1])
    # 2. The chips that lie on stable ground.
    cells = GeoBox(found["dy"].shape, joined(grid.affine, Affine.scale(_STEP)), grid.crs)
    try:
        # Half a chip, so that none sees the ice.
        stable = masks.stable(cells, **outlines, buffer=_CHIP / 2 * ground.pixel_size(grid)).values
    except MaskError:
        return None
    known = stable & np.isfinite(found["dy"])
    shifts = np.stack([found["dy"][known], found["dx"][known]], 1)
    shift = agreed(shifts, int(stable.sum()))
    if shift is None:
        return None
    # 3. Rock beside drifting sea ice is outvoted, but lies nearer to where the image was.
    origin, majority = complex(*unmoved), complex(*shift)
    populations = find_populations(shifts[:, 0] + 1j * shifts[:, 1] - origin, max(0.03, _LEAST / len(shifts)))
    rivals = [p.centre for p in populations if abs(p.centre + origin - majority) > _SAME]
    return None if rivals and abs(rivals[0]) < abs(majority - origin) / 2 else shift


def agreed(shifts: NDArray[np.floating], chips: int) -> tuple[float, float] | None:
    """The shift on which most chips agree; None where too few do.

    Parameters
    ----------
    shifts : (n, 2) float
    chips : int
        How many there are, also without an answer.

    Examples
    --------
    >>> agreed(np.array([[3.0, 4.0]] * 7 + [[9.0, -20.0], [-30.0, 1.0]]), 10)
    (3.0, 4.0)
    >>> agreed(np.array([[3.0, 4.0], [9.0, -20.0], [-30.0, 1.0]]), 10) is None
    True
    """
    # Some thousand are enough, and all are compared with all.
    shifts = shifts[:: 1 + len(shifts) // 3000]
    if not len(shifts):
        return None
    near: Any = (np.abs(shifts[:, None] - shifts[None]) < _SAME).all(2)
    best = near[near.sum(1).argmax()]
    share = best.sum() / len(shifts)
    if best.sum() < _LEAST or share < _AGREE or best.sum() < 0.05 * chips:
        return None
    down, right = np.median(shifts[best], 0)
    return float(down), float(right)


def moved(item: pystac.Item, east: float, north: float, grid: GeoBox) -> pystac.Item:
    """A copy of an item whose images lie elsewhere.

    Parameters
    ----------
    item : pystac.Item
    east, north : float
        In units of the map of `grid`.
    grid : GeoBox
        Where the way is measured.
    """
    copy = item.clone()
    if not (east or north):
        return copy
    for key, asset in copy.assets.items():
        fields = asset.extra_fields
        if not (fields.get("proj:transform") or item.properties.get("proj:transform")):
            continue
        own = sensors.file_geobox(item, key)
        dx, dy = _way(east, north, grid, own)
        a = own.affine
        fields["proj:transform"] = [a.a, a.b, a.c + dx, a.d, a.e, a.f + dy]
        fields.setdefault("proj:shape", list(own.shape))
        before = fields.get(_assets.SHIFT) or (0.0, 0.0)
        fields[_assets.SHIFT] = [before[0] + dx, before[1] + dy]
    return copy


def _way(east: float, north: float, grid: GeoBox, own: GeoBox) -> tuple[float, float]:
    """A way on one map as it is on another, in the middle of the first."""
    if grid.crs == own.crs:
        return east, north
    box = grid.boundingbox
    x, y = (box.left + box.right) / 2, (box.bottom + box.top) / 2
    turn = pyproj.Transformer.from_crs(str(grid.crs), str(own.crs), always_xy=True)
    (x0, x1), (y0, y1) = turn.transform([x, x + east], [y, y + north])
    return x1 - x0, y1 - y0
