"""The inputs of the section `elevation`, opened and checked before the matching."""

from collections.abc import Mapping
from contextlib import AbstractContextManager
from functools import cached_property
from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import shapely
import xarray as xr

from ... import elevation, masks
from ..._advice import advise
from ...core import grid
from ...core._crs import read_crs
from ...core._runtime.extras import assert_installed
from ...core._runtime.progress import begin_step
from ...core._runtime.words import format_count
from ...cube.places import as_point
from ...errors import MaskError, ParameterError
from ...run._advice import name_keys
from ...run._analyses.inputs import RunInputs, name_errors
from ...run.config import RunConfig
from .._flux.inputs import require_common_span, span_of
from .._flux.resampling import require_overlap
from ..altimetry import convert_points
from ..gates import read_gates
from .section import FROM_VELOCITY, TO_ALTIMETRY

_DEM_FIELDS = ("dates", "datum", "to_datum", "geoid", "units", "resolution")
_GROUND_KEYS = {"ice": "stable.ice", "stable": "stable.rock", "water": "stable.water", "buffer": "cube.buffer"}
_THICKNESS_KEYS = {"error": "elevation.thickness_error", "date": "elevation.thickness_date", "ice": "stable.ice"}
KEYS = {
    "dems": name_keys("elevation", *_DEM_FIELDS, "reference", **_GROUND_KEYS),
    "altimetry": name_keys("elevation", "crs", "geoid", datum="elevation.altimetry_datum"),
    "thickness": name_keys("elevation", "bed_datum", "sea_level", surface_datum="elevation.datum", **_THICKNESS_KEYS),
    "gates": name_keys("elevation", "names", "crs", "depth_factor", **_THICKNESS_KEYS),
    "mass_balance": name_keys("elevation", "depth_factor", "smoothing", band="elevation.band_height"),
    "outlines": name_keys("stable", "crs", band="elevation.band_height"),
}
"""The run-file key for each argument of each step, so that the advice in errors can name the key."""


class Gates(NamedTuple):
    """The flux gates of a run, in its coordinate system."""

    drawn: gpd.GeoDataFrame | None
    """The gates that the user gave as lines; None if there are none."""
    points: dict[str, tuple[float, float]]
    """The points (x, y) at which further gates are to be laid across the flow, by name."""


class Inputs(RunInputs):
    """The files that the section names. Each is opened when it is first used; `check` uses them all."""

    def __init__(self, config: RunConfig, velocity: xr.Dataset) -> None:
        super().__init__(config, velocity)
        self.section = config.elevation
        self.span = span_of(velocity)

    def check(self, *, read_pixels: bool) -> None:
        """Raise an OgiveError if an input is wrong.

        With `read_pixels` the DEMs are aligned too, because faults such as a DEM in feet show only in its pixels.
        """
        section = self.section
        if section.dems is not None:
            if self.config.stable.ice is None:
                fix = advise("name the outlines of the glaciers in {stable.ice}")
                raise ParameterError("elevation.dems", rule="need to know where the ice is", fix=fix)
            assert_installed("the section elevation", "xdem", "skgstat", extra="elevation", error=ParameterError)
            self._check_dates()
        # Reading a property opens its input, and raises if that is wrong.
        _ = self.glaciers, self.points, self.gates
        if self.points is not None and section.reference != TO_ALTIMETRY and self.points["time"].isna().all():
            fix = advise("add a column of dates", "set {elevation.reference}: altimetry")
            raise ParameterError("elevation.altimetry", rule="needs dates to check the elevation change", fix=fix)
        if read_pixels and section.dems is not None:
            _ = self.aligned
        if section.has_thickness and section.thickness != FROM_VELOCITY:
            surface = None if section.dems is None else self.dems.isel(time=[0])
            self.open_thickness(surface)

    @cached_property
    def dems(self) -> xr.Dataset:
        """The lazy stack of DEMs, cut to the area of the run."""
        area = gpd.GeoSeries([self.geobox.extent.geom], crs=str(self.geobox.crs))
        with _reading("dems"):
            return elevation.open_dems(self.section.dems, aoi=area, **self.section.get_specified(*_DEM_FIELDS))

    @property
    def has_trend(self) -> bool:
        """True if there are DEMs of at least two dates."""
        return self.section.dems is not None and np.unique(self.dems["time"].values).size > 1

    @cached_property
    def points(self) -> gpd.GeoDataFrame | None:
        """The points of altimetry, in the vertical datum of the DEMs; None if the section names none."""
        if self.section.altimetry is None:
            return None
        with _reading("altimetry"):
            source = self.section.altimetry
            area = self.geobox.geographic_extent.geom
            points = elevation.read_altimetry(
                source, datum=self.section.altimetry_datum, crs=self.section.crs, aoi=area
            )
            return convert_points(points, self.dems["elevation"].attrs["vertical_datum"], self.section.geoid)

    @cached_property
    def aligned(self) -> xr.Dataset:
        """The co-registered stack; a single DEM without a reference stays as it is."""
        dems = self.dems
        reference = self.section.reference
        if dems.sizes["time"] == 1 and reference is None:
            return dems
        target = self.points if reference == TO_ALTIMETRY else reference
        rock = self._read_ground(self.config.stable.rock)
        water = self._read_ground(self.config.stable.water)
        begin_step(f"aligning {format_count(dems.sizes['time'], 'DEM')}")
        with _reading("dems"):
            return elevation.coregister(
                dems, ice=self.outlines, stable=rock, water=water, reference=target, geoid=self.section.geoid
            )

    @cached_property
    def gates(self) -> Gates:
        """The gates that lie in the area. A file may hold others too, but every gate in the run file must be inside."""
        lines = self.section.gates
        extent = self.geobox.extent.geom
        is_typed = isinstance(lines, Mapping) and not isinstance(lines.get("type"), str)
        points = {}
        with _reading("gates"):
            if is_typed:
                points = {name: self._project(gate) for name, gate in lines.items() if _is_point(gate)}
                lines = {name: gate for name, gate in lines.items() if name not in points} or None
            drawn = None if lines is None else read_gates(lines, self.geobox, self.section.names, self.section.crs)
        outside = [name for name, point in points.items() if not point.intersects(extent)]
        if drawn is not None:
            is_inside = drawn.intersects(extent)
            if is_typed or not is_inside.any():
                outside += list(drawn["name"][~is_inside])
            drawn = drawn[is_inside]
        if outside:
            box = tuple(round(side) for side in self.geobox.boundingbox)
            fix = advise(
                "give longitude and latitude in this order",
                "map coordinates within $box",
                "set {elevation.crs}",
                box=box,
            )
            raise MaskError("elevation.gates", rule="must lie in the area", value=repr(outside[0]), fix=fix)
        return Gates(drawn, {name: (point.x, point.y) for name, point in points.items()})

    def open_thickness(self, surface: xr.Dataset | None) -> xr.Dataset:
        """Open the ice thickness from its raster, or compute it from the bed and `surface`."""
        section = self.section
        options: dict[str, Any] = {"error": section.thickness_error, "ice": self.outlines}
        if section.bed is not None:
            with _reading("bed", "thickness"):
                return elevation.thickness_from_bed(
                    section.bed, surface, **options, **self.section.get_specified("bed_datum", "sea_level")
                )
        with _reading("thickness"):
            # The map may be that of a whole ice sheet.
            whole = grid.geobox_of(elevation.read_thickness(section.thickness, error=section.thickness_error))
            part = whole[require_overlap(whole, self.geobox, "its map and the area of the run")]
            return elevation.read_thickness(section.thickness, grid=part, date=section.thickness_date, **options)

    def _check_dates(self) -> None:
        """Raise a ParameterError if the dates of the DEMs do not allow the mass balance or the check by altimetry."""
        section = self.section
        needs_trend = {
            "mass_balance": section.mass_balance,
            "altimetry": bool(section.altimetry) and section.reference != TO_ALTIMETRY,
        }
        for name, is_needed in needs_trend.items():
            if not self.has_trend and is_needed:
                fix = advise("add a DEM of another year to {elevation.dems}")
                raise ParameterError(f"elevation.{name}", rule="needs DEMs of two dates", value="one date", fix=fix)
        if self.section.mass_balance:
            with _reading("mass_balance"):
                require_common_span(self.span, self.dems["time"].values[[0, -1]])

    def _read_ground(self, source: str | None) -> str | xr.DataArray | None:
        """Prepare `stable.rock` or `stable.water` for aligning DEMs: as a mask if `stable.crs` is set, else as is."""
        crs = self.config.stable.crs
        if source is None or crs is None:
            return source
        return masks.outlines(source, self.dems, crs=crs)

    def _project(self, point: list[float]) -> shapely.Point:
        """Convert a point of the run file to the coordinate system of the run."""
        crs = None if self.section.crs is None else read_crs(self.section.crs)
        return shapely.Point(as_point(point, self.geobox, crs=crs) or point)


def _is_point(gate: object) -> bool:
    return isinstance(gate, list) and len(gate) == 2 and all(isinstance(number, int | float) for number in gate)


def _reading(field: str, step: str = "") -> AbstractContextManager[None]:
    """Return a context whose errors name `elevation.<field>`, and word their advice with `KEYS[step or field]`."""
    return name_errors(f"elevation.{field}", KEYS[step or field])
