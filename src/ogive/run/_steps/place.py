"""Choose the scene and the name that the figures of a run show; `store/_run_place.py` has their files."""

import logging
import re

import geopandas as gpd
import numpy as np
import pandas as pd
import xarray as xr
from numpy.typing import NDArray

from ... import options
from ...core import grid, ground
from ...core._storage.paths import as_path
from ...cube._open import read_thumbnail
from ...errors import ReadError
from ...scenes._places.known import find_known, find_outlet, surround
from ...store._run_place import NO_DATA, SCENE, format_scene
from ...store.migrations.runs import upgrade_area
from .._own_files import put_own
from ..config import RunConfig, locate_final

log = logging.getLogger("ogive")

_MAX_SIDE_PX = 1200
"""Gives 300 dots per inch on a map that is 10 cm wide."""
_LATE_SUMMER_DAY = 227
"""15 August: in the north, most snow has melted, and the sun is still high."""
_SEASON_WEIGHT = 0.3
"""Late summer raises a scene's score by this share, and late winter lowers it, because shadows on snow match well."""
_MIN_AREA_SHARE = 2 / 3
"""A glacier with this share of the outlined ice gives its name to the run."""
_MAX_DISTANCE_KM = 25.0
"""The centre of a large glacier may lie this far from a map of its tongue."""


def keep_scene(config: RunConfig, cube: xr.Dataset, matches: xr.Dataset) -> None:
    """Save a clear scene in the run's folder, unless it has one. If the scene cannot be read, the run goes on."""
    output = as_path(config.output)
    if (output / SCENE).is_file():
        return
    position = choose_scene(cube, matches)
    scene_id = str(cube["scene_id"].values[position])
    try:
        with options.using(attempts=1, timeout=min(options.current().timeout, 15.0)):
            image, geobox = read_thumbnail(cube, position, _MAX_SIDE_PX)
    except ReadError as error:
        log.info("the maps show no scene: %s", error)
        return
    if np.isfinite(image).any():
        date = str(cube["time"].values[position].astype("datetime64[D]"))
        put_own(output, SCENE, format_scene(stretch(image), geobox, scene_id=scene_id, date=date))


def choose_scene(cube: xr.Dataset, matches: xr.Dataset) -> int:
    """Return the position in the cube of the scene whose pairs matched best, preferably in late summer.

    A pair scores its mean correlation, with 0 for cells without a match, so cloud, snow and gaps all count against it.
    A scene scores the upper quartile of its pairs, which a few cloudy partners do not lower.
    """
    correlation = matches["corr"].fillna(1)  # some kernels state none
    of_pairs = correlation.where(matches["vx"].notnull(), 0).mean(("y", "x"), dtype="float64").values
    ids = np.concatenate([matches["image_id1"].values, matches["image_id2"].values])
    of_scenes = pd.Series(np.tile(of_pairs, 2), ids.tolist()).groupby(level=0).quantile(0.75)
    scores = of_scenes.reindex(cube["scene_id"].values.tolist(), fill_value=-1).to_numpy()
    hemisphere = np.sign(np.nan_to_num(matches.attrs.get("latitude", 0.0)))
    season = hemisphere * np.cos(2 * np.pi * (cube["time"].dt.dayofyear.values - _LATE_SUMMER_DAY) / 365)
    return int(np.argmax(scores * (1 + _SEASON_WEIGHT * season)))


def stretch(image: NDArray[np.float32]) -> NDArray[np.uint8]:
    """Convert an image to grey levels of 1 to 255, and NaN to 0. Dark ground beside bright snow is brightened.

    Examples
    --------
    >>> stretch(np.array([0, 0, 0.25, 1, 1, np.nan])).tolist()
    [1, 1, 128, 255, 255, 0]
    """
    has_data = np.isfinite(image)
    black, white = np.percentile(image[has_data], [1, 99])
    brightness = np.clip((image[has_data] - black) / (white - black or 1), 0, 1)
    # This power lifts the lower quartile to 0.4, but is no stronger than a square root.
    gamma = np.log(0.4) / np.log(np.clip(np.percentile(brightness, 25), 0.4**2, 0.4))
    levels = np.full(image.shape, NO_DATA, np.uint8)
    levels[has_data] = np.rint(1 + 254 * brightness**gamma)
    return levels


def name_place(config: RunConfig, mean: xr.Dataset, glaciers: gpd.GeoDataFrame | None) -> str:
    """Return the run's title, else the name of its glacier, else "". `glaciers` are those of `list_glaciers`."""
    if config.title != RunConfig.model_fields["title"].default:
        return re.sub(r" \(RGI[\w.-]+\)$", "", config.title)  # a search by name adds the id
    if outlet := find_outlet(upgrade_area(config.search.aoi)):
        return outlet.name
    return _name_main_glacier(glaciers) or _name_by_folders(config, mean)


def _name_main_glacier(glaciers: gpd.GeoDataFrame | None) -> str:
    """Return the name of the glacier that has most of the ice; "" if there is none."""
    if glaciers is None:
        return ""
    # The Swiss inventory numbers the pieces of a glacier, as in "Rhonegletscher*-1".
    names = glaciers["name"].str.replace(r"\*(-\d+)?$", "", regex=True)
    areas = glaciers.area.groupby(names.to_numpy()).sum()
    return str(areas.idxmax()) if areas.max() >= _MIN_AREA_SHARE * areas.sum() else ""


def _name_by_folders(config: RunConfig, mean: xr.Dataset) -> str:
    """Return the well-known glacier near the map that the folder of the output or of the images is named after."""
    geobox = grid.geobox_of(mean)
    if ground.is_picture_grid(geobox):
        return ""
    for folder in (locate_final(config.output), config.search.source):
        words = re.findall(r"[^\W\d_]+", as_path(folder).name)
        for name in (" ".join(words), *words):
            for known in find_known(name):
                if surround(known.point, _MAX_DISTANCE_KM, geobox.crs).intersects(geobox.extent.geom):
                    return known.name
    return ""
