"""Items of full-size Sentinel-2 tiles and many outlines, without pixels: input for benchmarks of planning."""

import math
from collections.abc import Sequence
from itertools import count, islice, product
from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import pystac
import shapely
from affine import Affine
from odc.geo.geobox import GeoBox
from scipy.spatial import KDTree

from ogive.core._crs import get_transformer
from ogive.core._dates import parse_timestamp
from ogive.errors import ParameterError
from ogive.scenes._antimeridian import project_to_lonlat
from ogive.scenes.pathrow import query_pathrow, tile_bounds, tile_name
from ogive.testing.ranges.layout import find_zone
from ogive.testing.ranges.overpasses import name_platform, plan_scene, time_overpass
from ogive.testing.render.items import make_item
from ogive.testing.render.sky import sun_position
from ogive.testing.textures import Floats

_SQUARE_M = 100_000
_MASSIFS = 3
_MASSIF_SHARE = 0.1
_VERTICES = 30
_ORBITS = ((22, 0), (65, 3))  # number, and days after the first
_SUMMER = np.arange(np.datetime64("2021-06-02"), np.datetime64("2021-10-28"), 5)


class _Tile(NamedTuple):
    zone: int
    north: bool
    square: tuple[int, int]  # northing and easting [100 km]

    @property
    def name(self) -> str | None:
        return tile_name(*self)

    @property
    def crs(self) -> str:
        return f"EPSG:{(32600 if self.north else 32700) + self.zone}"


def make_lattice(
    tiles: int, *, glaciers: int, scenes: int = 37, seed: int = 0, corner: tuple[float, float] = (72.5, 39.0)
) -> tuple[list[pystac.Item], gpd.GeoDataFrame]:
    """Make the items of a compact block of real Sentinel-2 tiles, and outlines in them.

    Parameters
    ----------
    tiles : int
        Number of tiles. Those on the border of a zone overlap their neighbours widely, as real ones do.
    glaciers : int
        Number of outlines in all tiles together. They do not overlap, and lie in massifs that cover a tenth of the
        ground. Their areas are log-normal, with a median of at most 0.4 km², and capped by the distance between them.
    scenes : int
        Items of each tile, at most 60, from June to October 2021: of one orbit up to 30, else of two. All tiles have
        the same dates.
    seed : int
    corner : (float, float)
        Longitude and latitude of the block's north-western corner [degrees].

    Returns
    -------
    items : list of pystac.Item
        Their assets name files that do not exist.
    outlines : geopandas.GeoDataFrame
        `rgi_id` and polygons of 30 vertices, in EPSG:4326.

    Raises
    ------
    ParameterError
        A number is out of range, or the block reaches beyond the tiles of Sentinel-2.

    Examples
    --------
    >>> items, outlines = make_lattice(2, glaciers=100, scenes=3)
    >>> len(items), items[0].id, len(outlines)
    (6, 'S2A_43SBD_20210602_0_L2A', 100)
    """
    for name, number in (("tiles", tiles), ("glaciers", glaciers)):
        if number < 1:
            raise ParameterError(name, rule="must be at least 1", value=number)
    if not 1 <= scenes <= 2 * len(_SUMMER):
        raise ParameterError("scenes", rule=f"must be between 1 and {2 * len(_SUMMER)}", value=scenes)
    orbits = _ORBITS[: math.ceil(scenes / len(_SUMMER))]
    passes = [
        (time_overpass(_SUMMER[slot] + np.timedelta64(lag, "D"), corner[0], minutes=30 + 10 * k), orbit)
        for k, (orbit, lag) in enumerate(orbits)
        for slot in np.linspace(0, len(_SUMMER) - 1, len(range(k, scenes, len(orbits)))).round().astype(int)
    ]
    block = _lay_block(tiles, corner)
    rng = np.random.default_rng(seed)
    items = [item for tile in block for item in _make_items(tile, sorted(passes), rng.uniform(0, 60, scenes))]
    return items, _scatter_outlines(block, glaciers, rng)


def tile_items(tile: str | tuple[float, float], dates: Sequence[Any], *, orbit: int = 22) -> list[pystac.Item]:
    """Make cloudless items of one real Sentinel-2 tile, whose assets name files that do not exist.

    Parameters
    ----------
    tile : str or (float, float)
        Its name, or longitude and latitude [degrees] for the tile in which that point lies farthest inside.
    dates : sequence of dates
        The time of day is replaced by 10:30 local solar time at the middle of the zone.
    orbit : int
        Relative orbit.

    Raises
    ------
    ParameterError
        There is no such tile.

    Examples
    --------
    >>> (item,) = tile_items("32TLR", ["2021-07-02"])
    >>> item.id, item.assets["nir"].extra_fields["proj:transform"]
    ('S2A_32TLR_20210702_0_L2A', [10.0, 0.0, 300000.0, 0.0, -10.0, 5100000.0])
    """
    import mgrs

    rule = "must be a tile of Sentinel-2, or a point in one"
    fix = "'32TLR' or (6.9, 45.9)"
    names = [tile] if isinstance(tile, str) else query_pathrow(*tile).query("sensor == 'sentinel-2'")["name"].tolist()
    try:
        zone, hemisphere, easting, northing = mgrs.MGRS().MGRSToUTM(f"{names[0].zfill(5)}55")
    except (IndexError, mgrs.core.MGRSError) as error:
        raise ParameterError("tile", rule=rule, value=tile, fix=fix) from error
    found = _Tile(zone, hemisphere == "N", (int(northing // _SQUARE_M), int(easting // _SQUARE_M)))
    if found.name != names[0].zfill(5):
        raise ParameterError("tile", rule=rule, value=tile, fix=fix)
    days = (parse_timestamp(date, "dates").astype("datetime64[D]") for date in dates)
    passes = [(time_overpass(day, 6 * zone - 183, minutes=30), orbit) for day in days]
    return _make_items(found, passes, np.zeros(len(passes)))


def _lay_block(tiles: int, corner: tuple[float, float]) -> list[_Tile]:
    """List tiles in rows from the north, each row from the corner's meridian eastwards."""
    columns = math.ceil(math.sqrt(tiles))
    block: list[_Tile] = []
    first_zone = find_zone(corner[0])
    to_zone = get_transformer(4326, 32600 + first_zone)
    first_row = int(to_zone.transform(*corner)[1] // _SQUARE_M)  # negative in the south
    for row in range(first_row, first_row - math.ceil(tiles / columns), -1):
        if not -88 <= row <= 92:
            raise ParameterError(
                "corner", rule=f"must leave room for {tiles} tiles between 80 S and 84 N", value=corner
            )
        _, lat = to_zone.transform(500_000, (row + 0.5) * _SQUARE_M, direction="INVERSE")
        first = first_zone, int(to_zone.transform(corner[0], lat)[0] // _SQUARE_M)
        squares = (square for zone in count(first_zone) for square in product([zone], range(1, 9)) if square >= first)
        eastwards = (_Tile((zone - 1) % 60 + 1, row >= 0, (row % 100, east)) for zone, east in squares)
        block += islice((tile for tile in eastwards if tile.name), columns)
    return block[:tiles]


def _make_items(tile: _Tile, passes: Sequence[tuple[np.datetime64, int]], covers: Floats) -> list[pystac.Item]:
    left, bottom, right, top = tile_bounds(*tile)
    grids = {
        key: GeoBox((round((right - left) / size),) * 2, Affine(size, 0, left, 0, -size, top), tile.crs)
        for key, size in (("nir", 10), ("scl", 20))
    }
    outline = project_to_lonlat(gpd.GeoSeries([shapely.box(left, bottom, right, top)], crs=tile.crs)).iloc[0]
    footprint = shapely.orient_polygons(outline)
    name = str(tile.name).lstrip("0")
    lon, lat = get_transformer(tile.crs, 4326).transform((left + right) / 2, (bottom + top) / 2)
    items = []
    for (time, orbit), cover in zip(passes, covers, strict=True):
        plan = plan_scene(name_platform("sentinel-2", time), name, time, orbit)
        assets = {key: (f"scenes/{plan.id}/{key}.tif", grid) for key, grid in grids.items()}
        sun = sun_position(time, lat, lon)
        items.append(make_item(plan, assets, cloud_cover=float(cover), sun=sun, tile=name, footprint=footprint))
    return items


def _list_sites(tile: _Tile, spacing: float) -> Floats:
    """Return x, y (n, 2) of the centres of the cells that lie wholly in a tile's square and in its zone."""
    steps = (np.arange(_SQUARE_M // spacing) + 0.5) * spacing
    x, y = (k.ravel() for k in np.meshgrid(tile.square[1] * _SQUARE_M + steps, tile.square[0] * _SQUARE_M + steps))
    lon, _ = get_transformer(tile.crs, 4326).transform(x + np.sign(x - 500_000) * 0.6 * spacing, y)
    return np.asarray(np.stack([x, y], axis=1)[(lon + 180) // 6 + 1 == tile.zone])


def _scatter_outlines(block: Sequence[_Tile], glaciers: int, rng: np.random.Generator) -> gpd.GeoDataFrame:
    """Draw outlines, each within a cell of its own."""
    coarse = 2000.0
    areas = np.array([len(_list_sites(tile, coarse)) for tile in block]) * coarse**2
    if not areas.any():
        raise ParameterError("corner", rule="lies in a sliver of a zone, without room for glaciers", fix="move it east")
    spacing = min(coarse, math.sqrt(_MASSIF_SHARE * areas.sum() / glaciers))
    counts = np.diff(np.round(glaciers * np.cumsum(areas) / areas.sum()).astype(int), prepend=0)
    angles = np.linspace(0, 2 * np.pi, _VERTICES, endpoint=False)
    rings = []
    for tile, number in zip(block, counts, strict=True):
        if not number:
            continue
        sites = _list_sites(tile, spacing)
        distance, _ = KDTree(rng.choice(sites, _MASSIFS)).query(sites)
        massifs = np.argsort(distance, kind="stable")[: max(number, round(_MASSIF_SHARE * len(sites)))]
        centres = sites[rng.choice(massifs, number, replace=False)] @ np.array([1, 1j])
        # Elongated, lobed and turned at random.
        turn, lobes = rng.uniform(0, 2 * np.pi, (2, number, 1))
        shape = (1 + 0.25 * np.cos(2 * angles) + 0.1 * np.cos(5 * angles + lobes)) * np.exp(1j * (angles + turn))
        area = min(0.4e6, spacing**2 / 12) * rng.lognormal(0.0, 1.0, (number, 1))
        points = centres[:, None] + shape * np.minimum(np.sqrt(area / np.pi), 0.49 * spacing / 1.35)
        lon, lat = get_transformer(tile.crs, 4326).transform(points.real, points.imag)
        rings.append(np.stack([lon, lat], axis=-1))
    ids = [f"SYN-{k + 1:06}" for k in range(glaciers)]
    return gpd.GeoDataFrame({"rgi_id": ids}, geometry=np.asarray(shapely.polygons(np.concatenate(rings))), crs=4326)
