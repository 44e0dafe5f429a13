"""The inputs of the section `structure`, opened and checked before the matching."""

from collections.abc import Sequence
from contextlib import AbstractContextManager, suppress
from functools import cached_property
from typing import Any

import geopandas as gpd
import numpy as np
import pandas as pd
import pystac
import shapely
import xarray as xr

from ... import masks, structure
from ..._advice import advise
from ...core._dates.values import parse_spans, parse_timestamp
from ...core._runtime.extras import assert_installed
from ...core._runtime.quiet import suppress_log
from ...cube import usable_share
from ...cube.places import as_point, name_places, read_line
from ...errors import ItemError, MaskError, ParameterError, ReadError, join_names
from ...run._advice import name_keys
from ...run._analyses.inputs import RunInputs, name_errors
from ...run._steps.extent import ice_mask
from ...run._steps.scenes import Scenes
from ...run.config import RunConfig
from ...scenes import sensors
from ...scenes._places.files import POINTS_OR_LINES
from .._fronts.tables import read_fronts
from .section import ALL_SCENES, OF_SERIES

_IMAGE_KEYS = {"band": "cube.band", "cloud_mask": "cube.cloud_mask", "sign": "cube.sign", "ice": "stable.ice"}
KEYS = {
    "strain": name_keys("structure", "width", ice="stable.ice"),
    "crevassing": name_keys("structure", "width", "temperature", "upstream", ice="stable.ice"),
    "fractures": name_keys("structure", **_IMAGE_KEYS),
    "fronts": name_keys(
        "structure", "centreline", "fronts", width="structure.front_width", date="structure.front_date", **_IMAGE_KEYS
    ),
    "rifts": name_keys("structure", start="structure.rifts", date="structure.rift_date", **_IMAGE_KEYS),
    "outlines": name_keys(
        "structure", "months", "min_scenes", water="stable.water", inventory="stable.ice", cloud_mask="cube.cloud_mask"
    ),
    "check_outlines": name_keys("structure", outlines="stable.ice", water="stable.water"),
}
"""The run-file key for each argument of each step, so that the advice in errors can name the key."""
_RATIO_BANDS = ("red", "swir16")
_WATER_BAND = "nir"

_SIMILAR_FRACTION = 0.02
"""Scenes whose fractions of usable pixels differ by no more than this count as equally clear."""
_LATE_SUMMER_DAY = 240
"""The day of the year with the least snow over the crevasses in the north. In the south it is half a year earlier."""


class Inputs(RunInputs):
    """The scenes and places that the section needs. Each is opened when it is first used; `check` uses them all."""

    def __init__(self, config: RunConfig, velocity: xr.Dataset, scenes: Scenes) -> None:
        super().__init__(config, velocity)
        self.section = config.structure
        self.scenes = scenes

    def check(self, *, read_pixels: bool) -> None:
        """Raise an OgiveError if an input is wrong.

        With `read_pixels`, the search for the front is tried on one scene, which tests the box along the centreline.
        """
        section = self.section
        config = self.config
        if section.needs_images:
            assert_installed("the section structure", "skimage", extra="structure", error=ParameterError)
        if section.strain == OF_SERIES and config.invert is None:
            fix = advise("set {structure.strain: true}", "remove `invert: null`")
            raise ParameterError("structure.strain", rule="needs a time series", value=OF_SERIES, fix=fix)
        if section.check_outlines and config.stable.ice is None:
            fix = advise("name the outlines of the glaciers in {stable.ice}")
            raise ParameterError("structure.check_outlines", rule="needs outlines", fix=fix)
        # Reading a property opens its input, and raises if that is wrong.
        _ = self.glaciers, self.rifts
        if section.rift_date is not None:
            parse_timestamp(section.rift_date, "structure.rift_date")
        if section.strain or section.crevassing:
            field = "strain" if section.strain else "crevassing"
            with _reading(field, "strain"), suppress_log():
                one_pair = self.cells.isel(mid_date=[0]).chunk()
                structure.strain_rates(one_pair, **section.get_specified("width"))
        if isinstance(section.fractures, list):
            find_named_scenes(self.scenes.cube, section.fractures)
        if section.fronts:
            _ = self.centreline, self.traced_fronts
        if section.fronts is True and read_pixels:
            centreline = self.centreline
            with _reading("fronts"), suppress_log(), suppress(ReadError):
                structure.find_fronts(self.scenes.cube.isel(time=[0]), centreline, **self.box)
        if section.outlines:
            with _reading("outlines"):
                self.map_ice(None)

    @cached_property
    def centreline(self) -> gpd.GeoSeries:
        """The centreline, in the coordinate system of the run."""
        with _reading("centreline", "fronts"):
            line = read_line(self.section.centreline, self.geobox).curve
        return self._place_in_area(line, "centreline", "the line")

    @property
    def box(self) -> dict[str, Any]:
        """The keyword arguments for the width of the box in which fronts are measured; empty for the default width."""
        return {} if self.section.front_width is None else {"width": self.section.front_width}

    @cached_property
    def traced_fronts(self) -> gpd.GeoDataFrame | None:
        """The fronts from the user's file, in the coordinate system of the run; None if the section names no file."""
        if not isinstance(self.section.fronts, str):
            return None
        centreline = self.centreline
        with _reading("fronts"):
            fronts = read_fronts(self.section.fronts, self.section.front_date).to_crs(str(self.geobox.crs))
            if fronts["time"].isna().any():
                fix = "fill in their dates, or delete those rows"
                raise ParameterError("fronts", rule="must all have a date", fix=fix)
            structure.front_positions(fronts, centreline, **self.box)  # raises if they do not suit the centreline
        return fronts

    @cached_property
    def rifts(self) -> dict[str, gpd.GeoSeries]:
        """The point or the line on each rift, by name."""
        if self.section.rifts is None:
            return {}
        with _reading("rifts"):
            places = name_places(self.section.rifts, self.geobox, prefer=POINTS_OR_LINES)
            starts = {name: self._read_start(place) for name, place in places.items()}
        if not starts:
            raise ParameterError("structure.rifts", rule="must hold a point", fix="give name: [x, y] for each rift")
        return {name: self._place_in_area(start, "rifts", repr(name)) for name, start in starts.items()}

    def open_fracture_scenes(self) -> xr.Dataset:
        """Lazily open the scenes in which fractures are mapped. Choosing the clearest scene reads previews of all."""
        cube = self.scenes.cube
        choice = self.section.fractures
        if choice == ALL_SCENES:
            return cube
        ids = find_named_scenes(cube, choice) if isinstance(choice, list) else [self._choose_clearest()]
        items = [item for item in self.scenes.items if item.id in ids]
        return self.scenes.open(self.scenes.band, items)

    def find_ice(self, grid: xr.Dataset) -> xr.DataArray | None:
        """Return the run's ice mask on a grid; None without outlines. If only water is outlined, all else is ice."""
        water = None if self.config.stable.named else self.find_water(grid)
        if water is None:
            return ice_mask(self.config, grid)
        return ~water

    def map_ice(self, velocity: xr.Dataset | None) -> xr.Dataset:
        """Lazily map the ice in the scenes that have the bands for it."""
        items = [item for item in self.scenes.items if _has_bands(item, *_RATIO_BANDS)]
        if not items:
            fix = advise("use scenes of Sentinel-2 or Landsat with these bands", "set {structure.outlines: false}")
            raise ItemError("scenes", rule="need the bands red and swir16 (shortwave infrared)", value="none", fix=fix)
        bands = list(_RATIO_BANDS)
        if all(_has_bands(item, _WATER_BAND) for item in items):
            bands.append(_WATER_BAND)
        cube = self.scenes.open(bands, items)
        options = self.section.get_specified("months", "min_scenes")
        return structure.map_ice(cube, velocity=velocity, water=self.find_water(cube), **options)

    def find_water(self, grid: xr.Dataset) -> xr.DataArray | None:
        """Return a mask of the run's lakes and sea, if it names any."""
        stable = self.config.stable
        return None if stable.water is None else masks.outlines(stable.water, grid, crs=stable.crs)

    def _choose_clearest(self) -> str:
        cube = self.scenes.cube
        usable = usable_share(self.scenes.items, cube, self.scenes.band, sign=self.config.cube.sign)
        dates = pd.Series(cube["time"].values, cube["scene_id"].values)
        latitude = self.geobox.geographic_extent.geom.centroid.y
        return choose_clearest(usable, dates, latitude)

    def _read_start(self, place: Any) -> shapely.Geometry:
        """Read the point or the line that marks a rift, in the coordinate system of the run."""
        point = as_point(place, self.geobox)
        if point is None:
            return read_line(place, self.geobox).curve
        return shapely.Point(point)

    def _place_in_area(self, shape: shapely.Geometry, field: str, name: str) -> gpd.GeoSeries:
        """Give a shape the run's coordinate system; raise a MaskError if it lies outside the area."""
        if not shapely.intersects(shape, self.geobox.extent.geom):
            box = tuple(round(side) for side in self.geobox.boundingbox)
            fix = f"give longitude and latitude in this order, or map coordinates within {box}"
            raise MaskError(f"structure.{field}", rule="must lie in the area", value=f"{name} outside it", fix=fix)
        return gpd.GeoSeries([shape], crs=str(self.geobox.crs))


def _has_bands(item: pystac.Item, *bands: str) -> bool:
    with suppress(ItemError):
        return all(sensors.band_asset(item, band) for band in bands)
    return False


def _reading(field: str, step: str = "") -> AbstractContextManager[None]:
    """Return a context whose errors name `structure.<field>`, and word their advice with `KEYS[step or field]`."""
    return name_errors(f"structure.{field}", KEYS[step or field])


# --- scenes -----------------------------------------------------------------------------------------------------------
# The choice of the scenes in which a run maps fractures.


def find_named_scenes(cube: xr.Dataset, names: Sequence[str]) -> list[str]:
    """Return the ids of the scenes that are named by id, or by their day, month or year.

    Raises
    ------
    ParameterError
        A name matches no scene.
    """
    ids = cube["scene_id"].values
    times = cube["time"].values
    days = join_names(np.unique(times.astype("M8[D]")).astype(str))
    fix = advise("name the id of a scene", "one of the dates $days", "set {structure.fractures: true}", days=days)
    dates = [name for name in names if name not in ids]
    try:
        spans = parse_spans(dates, "structure.fractures")
    except ParameterError as error:
        raise ParameterError(error.what, rule="must name scenes of the run", value=error.value, fix=fix) from None
    is_named = np.isin(ids, names)
    nanoseconds = times.astype("M8[ns]").astype(np.int64)
    for date, span in zip(dates, spans, strict=True):
        end = max(span.end, span.start + 10**9)  # an exact time names its whole second
        is_within = (nanoseconds >= span.start) & (nanoseconds < end)
        if not is_within.any():
            raise ParameterError("structure.fractures", rule="must name scenes of the run", value=repr(date), fix=fix)
        is_named |= is_within
    return list(ids[is_named])


def choose_clearest(usable: pd.Series, dates: pd.Series, latitude: float) -> str:
    """Return the id of the scene with the most usable pixels; among equals, the one nearest to late summer.

    Examples
    --------
    >>> dates = pd.Series(pd.to_datetime(["2022-03-01", "2022-08-01", "2022-08-28"]), ["a", "b", "c"])
    >>> [choose_clearest(pd.Series({"a": 1.0, "b": 0.99, "c": 0.7}), dates, latitude) for latitude in (46, -50)]
    ['b', 'a']
    """
    usable = usable.fillna(0.0)
    clear_dates = dates[usable.index[usable >= usable.max() - _SIMILAR_FRACTION]]
    best_day = _LATE_SUMMER_DAY - 182 if latitude < 0 else _LATE_SUMMER_DAY
    days_after = (clear_dates.dt.day_of_year - best_day) % 365
    days_away = days_after.where(days_after < 183, 365 - days_after)
    return str(days_away.iloc[::-1].idxmin())  # reversed, so that a tie goes to the last scene
