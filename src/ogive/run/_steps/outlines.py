"""The outlines of a run, resolved once: every later step reads them from `stable.ice`.

Without that setting they come from `search.outlines`, from the inventory of an RGI id, or from the area itself if it is
a glacier. That last choice is saved with the others, so a resumed run does not decide again.
"""

import json
from collections.abc import Callable
from contextlib import suppress

import geopandas as gpd
import numpy as np
import shapely
import xarray as xr
from numpy.typing import NDArray
from scipy import ndimage

from ... import masks, store
from ..._advice import advise
from ...core import grid as grids
from ...core import ground
from ...core._storage._ledger import LostError
from ...core._storage.paths import as_path
from ...cube._inventory import read_inventory
from ...cube._masks import REFERENCE_CHIP, REFERENCE_PIXEL, rasterize
from ...cube.places import read_polygons
from ...errors import MaskError, OgiveError, StoreError, join_names
from ...scenes._places.features import is_name
from ...scenes._places.files import names_file
from ...scenes._places.inventory import find_inventory, find_rgi_outline, is_rgi_id
from ...scenes._places.labels import ID_COLUMNS, find_columns
from ...scenes._places.names import Glacier, is_dataset, list_glaciers
from ...track._ice import AUTO
from .._defaults.choices import AreaChoice, Choices, load_choices
from .._defaults.survey import MOVES, STILL
from ..config import CHOICES, MATCHES, RunConfig, has_lost_choices, has_outdated_matches, read_history

_GLACIER_COLUMNS = (*ID_COLUMNS, "glac_name", "glacier")
"""Attributes that only inventories of glaciers have. Upper and lower case do not matter."""
_MIN_ELONGATION = 8.0
"""Ratio of length to width above which a polygon narrower than a chip counts as a glacier, not as a study area."""
_MIN_CORNERS = 20
"""Fewest vertices of a polygon whose shape marks it as a glacier outline. A hand-drawn study area has fewer."""
_MAX_CONVEXITY = 0.9
"""A glacier outline fills less than this share of its convex hull. A hand-drawn study area fills more."""
_MIN_CELLS = 10
"""Fewest cells of known motion that are needed inside a polygon, and around it, to compare the two."""
_MAJORITY = 2 / 3
"""A side of the polygon's edge moves, or stands still, if more than this share of its cells does."""


def name_ice(config: RunConfig, ice: str | None) -> RunConfig:
    """Return a copy of the config with these outlines in `stable.ice`."""
    stable = config.stable.model_copy(update={"ice": ice})
    return config.model_copy(update={"stable": stable})


def may_assume_ice(config: RunConfig) -> bool:
    """Return True if the run names no ice, but has an inventory or a polygon that may outline it."""
    query = config.search
    has_candidates = query.outlines is not None or is_rgi_id(query.aoi) or _name_area(config) is not None
    return has_candidates and config.stable.ice is None and config.stable.find is not False


def assume_ice(
    config: RunConfig, cube: xr.Dataset, map_motion: Callable[[], xr.DataArray | None]
) -> tuple[RunConfig, AreaChoice]:
    """Choose the outlines of a new run for which `may_assume_ice` is True.

    Returns the config with these outlines in `stable.ice`, and the decision whether the run's area is a glacier.
    `map_motion` surveys which cells move; it is called only if the inventory and the polygon leave the question open.
    """
    inventory = _find_inventory(config, lambda: cube)
    if inventory:
        return name_ice(config, inventory), AreaChoice()
    area = _name_area(config) if config.stable.rock is None else None
    if area is not None:
        with suppress(OgiveError):  # points and lines
            choice = _classify_area(area, cube, map_motion)
            return name_ice(config, area if choice.is_ice else None), choice
    return config, AreaChoice()


def restore_outlines(config: RunConfig) -> RunConfig:
    """Return the config with the outlines that the run in its output folder assumed when it began.

    Raises
    ------
    StoreError
        The choice is lost, and the matches do not show it.
    """
    if not may_assume_ice(config):
        return config
    polygon = (load_choices(config.output) or Choices()).polygon
    if polygon is None and not has_lost_choices(config.output):
        return config
    path = as_path(config.output) / MATCHES
    try:
        inventory = _find_inventory(config, lambda: store.open_velocity(path, partial=True))
    except LostError:  # its grid is gone, so the outlines are chosen as for a new run
        return config
    except MaskError:  # its inventory has moved since
        inventory = None
    if inventory:
        return name_ice(config, inventory)
    area = _name_area(config)
    if polygon is not None:
        return name_ice(config, area if polygon.is_ice else None)
    if area is None or config.stable.rock is not None:
        return config
    ice = read_history(config.output).get("ice")  # only `Multipass` records it
    if ice is None and not has_outdated_matches(config.output):
        rule = "is lost, and said whether the area is the outline of the ice"
        fix = advise(
            "put it back, repeat the run or the update with its images, or name the outlines of the ice in {stable.ice}"
        )
        raise StoreError(str(as_path(config.output) / CHOICES), rule=rule, fix=fix)
    return name_ice(config, None if ice in (None, AUTO) else area)


def withdraw_outlines(config: RunConfig) -> RunConfig:
    """Return the config with `stable.ice` cleared if the run would assume those outlines; undoes `restore_outlines`."""
    if has_lost_choices(config.output):
        return config
    without_ice = name_ice(config, None)
    is_assumed = config.stable.ice and restore_outlines(without_ice).stable.ice == config.stable.ice
    return without_ice if is_assumed else config


def describe_outlines(config: RunConfig, files: list[str]) -> str:
    """Say which outlines a begun run has assumed, and why; "" if it has assumed none.

    `config` comes from `restore_outlines`. `files` names the files of the inventory that have ice in the area.
    """
    choices = load_choices(config.output) or Choices()
    polygon = choices.polygon
    ice = config.stable.ice
    if polygon is None or withdraw_outlines(config).stable.ice is not None:
        return ""
    if ice is not None and not (polygon.is_ice and ice == _name_area(config)):
        return f"The outlines are those of the inventory {join_names(files)}."
    if not polygon.reason or (ice is None and polygon.is_ice):
        return ""
    if ice is None:
        return (
            f"The area was taken as a study area, because {polygon.reason}. If it is a glacier, name its outline in "
            "the setting stable.ice."
        )
    return (
        f"The area was taken as the outline of the ice, because {polygon.reason}. If it is not, name the glacier's "
        "outline in the setting stable.ice."
    )


def find_glacier(config: RunConfig) -> Glacier | None:
    """Return the glacier whose name or RGI id is the run's area; None for any other area, or without the inventory."""
    with suppress(OgiveError):
        if is_rgi_id(config.search.aoi):
            outline, _ = find_rgi_outline(config.search.aoi.strip(), config.search.outlines)
            return next(iter(list_glaciers(outline)), None)
    return None


def find_glacier_column(table: gpd.GeoDataFrame) -> str | None:
    """Return the name of a column that only inventories of glaciers have; None if the table has no such column."""
    return next(iter(find_columns(table.columns, _GLACIER_COLUMNS)), None)


def _find_inventory(config: RunConfig, open_grid: Callable[[], xr.Dataset]) -> str | None:
    """Return the inventory of a run: `search.outlines`, or without that setting the file that holds its RGI id.

    The result is None if `search.outlines` has no ice on the grid.

    Raises
    ------
    MaskError
        The outlines cannot be read.
    """
    query = config.search
    crs = config.stable.crs
    if query.outlines is None:
        return find_inventory(query.aoi)
    grid = open_grid()
    glaciers = read_inventory(query.outlines, grid, crs=crs).glaciers
    has_ice = len(glaciers) > 0 and rasterize(glaciers, grids.geobox_of(grid)).any()
    return query.outlines if has_ice else None


def _name_area(config: RunConfig) -> str | None:
    """Return `search.aoi` as a text that `stable.ice` accepts; None unless it is a file, a folder or GeoJSON."""
    aoi = config.search.aoi
    if isinstance(aoi, dict):
        return json.dumps(aoi, separators=(",", ":"))
    if isinstance(aoi, str) and (names_file(aoi) or is_dataset(aoi) or not is_name(aoi)):
        return aoi
    return None


def _classify_area(area: str, cube: xr.Dataset, map_motion: Callable[[], xr.DataArray | None]) -> AreaChoice:
    """Decide whether a polygon is a glacier or a study area, and say why. The reason is "" for a lon/lat box."""
    masks.ice(area, cube)  # raises for points and lines
    table = read_inventory(area, cube).glaciers
    geobox = grids.geobox_of(cube)
    column = find_glacier_column(table)
    if column:
        return AreaChoice(is_ice=True, reason=f"it has the attribute {column} of a glacier")

    polygons = read_polygons(table, "aoi", geobox, margin=0.0)
    shape = shapely.union_all(shapely.make_valid(polygons))
    chip = REFERENCE_CHIP / REFERENCE_PIXEL * abs(geobox.resolution.x)
    # The length and the width of a thin strip with the same area and perimeter.
    length = shape.length / 2
    width = 2 * shape.area / shape.length
    if width < chip and length > _MIN_ELONGATION * width:
        width_m = width * ground.metres_per_unit(geobox)
        return AreaChoice(is_ice=True, reason=f"it is long, and only {width_m:.0f} m wide")
    if table.crs.is_geographic and table.union_all().equals(table.union_all().envelope):
        return AreaChoice(is_ice=False, reason="")

    motion = map_motion()
    if motion is not None:
        choice = _judge_motion(motion, masks.ice(area, motion).values)
        if choice is not None:
            return choice
    if shapely.get_num_coordinates(shape) >= _MIN_CORNERS and shape.area < _MAX_CONVEXITY * shape.convex_hull.area:
        return AreaChoice(is_ice=True, reason="it has the ragged shape of a glacier")
    return AreaChoice(is_ice=False, reason="it has a plain shape and no attribute of a glacier")


def _judge_motion(motion: xr.DataArray, inside: NDArray[np.bool_]) -> AreaChoice | None:
    """Decide whether a polygon is a glacier from the motion on both sides of its edge; None if that is inconclusive."""
    # Cells at the edge are left out: their chips see both sides.
    square = np.ones((3, 3), bool)
    interior = ndimage.binary_erosion(inside, square, border_value=1)
    near = ndimage.binary_dilation(inside, square)
    surroundings = ndimage.binary_dilation(near, square, 2) & ~near
    is_moving = motion.values == MOVES
    is_known = is_moving | (motion.values == STILL)
    n_known_within = np.count_nonzero(is_known & interior)
    n_known_around = np.count_nonzero(is_known & surroundings)
    if min(np.count_nonzero(is_moving), n_known_within, n_known_around) < _MIN_CELLS:
        return None
    moving_within = np.count_nonzero(is_moving & interior) / n_known_within
    moving_around = np.count_nonzero(is_moving & surroundings) / n_known_around
    if moving_within > _MAJORITY and moving_around < 1 - _MAJORITY:
        return AreaChoice(is_ice=True, reason="it moves and the ground around it does not")
    if moving_within < 1 - _MAJORITY:
        return AreaChoice(is_ice=False, reason="a test on a few pairs saw no flow in most of it")
    if moving_around > _MAJORITY:
        return AreaChoice(is_ice=False, reason="the ground around it moves, too")
    return None
