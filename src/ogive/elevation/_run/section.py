"""The section `elevation` of a run file, and the names of its results."""

from contextlib import suppress
from typing import Any, ClassVar, Self

from pydantic import Field, field_validator, model_validator

from ...run._schema.parsing import several
from ...run._schema.sections import AnalysisSection, has_named_places, parse_points

DHDT = "dhdt.zarr"
THICKNESS = "thickness.zarr"
BALANCE = "mass_balance.zarr"
SHIFTS = "coregistration.csv"
CHANGE_TABLE = "elevation_change.csv"
BALANCE_TABLE = "mass_balance.csv"
ALTIMETRY_TABLE = "altimetry.csv"
DISCHARGE = "discharge.csv"
GATES = "gates.gpkg"
FROM_VELOCITY = "velocity"
"""The value of `thickness` that asks for an estimate from the velocity."""
TO_ALTIMETRY = "altimetry"
"""The value of `reference` that aligns the DEMs to the altimetry."""
_NEEDS = {
    "dates": ("dems",),
    "datum": ("dems",),
    "to_datum": ("dems",),
    "units": ("dems",),
    "resolution": ("dems",),
    "reference": ("dems",),
    "altimetry": ("dems",),
    "bed": ("dems",),
    "altimetry_datum": ("altimetry",),
    "thickness_error": ("thickness", "bed"),
    "thickness_date": ("thickness",),
    "bed_datum": ("bed",),
    "sea_level": ("bed",),
    "geoid": ("dems",),
    "max_rate": ("dems",),
    "gates": ("thickness", "bed"),
    "names": ("gates",),
    "depth_factor": ("gates", "mass_balance"),
    "band_height": ("dems",),
    "smoothing": ("mass_balance",),
    "crs": ("gates", "altimetry"),
}


class ElevationSection(AnalysisSection):
    """Thickness change, ice thickness, discharge and mass balance; needs the extra ogive[elevation]."""

    STORES: ClassVar = (DHDT, THICKNESS, BALANCE)
    FILES: ClassVar = {
        "dems": (SHIFTS, CHANGE_TABLE, "coregistration.png", "dhdt.png", "elevation_change.png"),
        "altimetry": (ALTIMETRY_TABLE,),
        "thickness": ("thickness.png",),
        "bed": ("thickness.png",),
        "gates": (GATES, DISCHARGE, "discharge.png"),
        "mass_balance": (BALANCE_TABLE, "mass_balance.png", "mass_balance_bands.png"),
    }
    NEEDS: ClassVar = _NEEDS

    dems: str | list[str] | None = Field(None, description="folder, pattern, file, or a list; two dates give dh/dt")
    dates: str | list[str] | dict[str, str] | None = Field(
        None, description="table of names and dates, {name: date}, or a pattern as '%d%m%Y'; empty: from the names"
    )
    datum: str | dict[str, str] | None = Field(
        None, description="of DEMs that name none: ellipsoid, EGM96 or EGM2008, or {name: datum}"
    )
    to_datum: str | None = Field(None, description="datum that all DEMs are converted to")
    geoid: str | None = Field(None, description="grid of geoid heights for that; empty: the one that PROJ has")
    units: str | None = Field(None, description="of DEMs that name none: m or ft")
    resolution: float | None = Field(None, gt=0, allow_inf_nan=False, description="[m]; empty: that of the DEMs")
    altimetry: str | list[str] | None = Field(None, description="ATL06 files or a table of points, to check dh/dt")
    altimetry_datum: str | None = Field(None, description="of a table of points")
    reference: str | None = Field(
        None, description="what the DEMs are aligned to: a date, a DEM file, or altimetry; empty: chosen among them"
    )
    max_rate: float | None = Field(
        None, gt=0, allow_inf_nan=False, description="fastest plausible dh/dt [m/yr]; empty: judged by shape"
    )
    thickness: str | None = Field(None, description="raster of ice thickness [m], or velocity for an estimate")
    bed: str | None = Field(None, description="raster of bed elevation [m], instead of thickness")
    thickness_error: float | str | None = Field(None, description="1 sigma of thickness or bed: metres, 20%, a raster")
    thickness_date: str | None = Field(None, description="of the raster of thickness, from which dh/dt changes it")
    bed_datum: str | None = Field(None, description="of a bed that names none, if the DEMs have one")
    sea_level: float | None = Field(None, description="in the datum of the DEMs [m], to find floating ice over a bed")
    gates: Any = Field(None, description="vector file, name: [[x, y], [x, y]], or name: [x, y] to cross the flow there")
    names: str | None = Field(None, description="column of the file of gates with their names")
    crs: str | None = Field(None, description="coordinate system of gates and altimetry that name none")
    depth_factor: float | None = Field(
        None, ge=0.5, le=1, description="depth-averaged over surface speed: 0.8 without sliding, 1 for fast outlets"
    )
    band_height: float = Field(100.0, gt=0, allow_inf_nan=False, description="of the elevation bands in tables [m]")
    mass_balance: bool = Field(False, description="map the surface mass balance; needs dh/dt and a thickness")
    smoothing: float | None = Field(
        None, ge=0, allow_inf_nan=False, description="of the flux divergence [ice thicknesses]; empty: 4"
    )

    @field_validator("thickness_error", mode="before")
    @classmethod
    def _parse_error(cls, given: Any) -> Any:
        with suppress(TypeError, ValueError):  # a file
            given = float(given)
        if isinstance(given, float) and not 0 < given < float("inf"):
            raise ValueError("must be metres above 0, a percentage, or a raster")
        return given

    @field_validator("dems", "altimetry")
    @classmethod
    def _refuse_empty(cls, given: str | list[str] | None) -> str | list[str] | None:
        if given is not None and not (given and all(given)):
            raise ValueError("must name a file")
        return given

    @field_validator("gates", mode="before")
    @classmethod
    def _parse_gates(cls, given: Any) -> Any:
        if not has_named_places(given):
            return parse_points(given, closed=False)
        gates = {str(name): parse_points(several(gate), closed=False) for name, gate in given.items()}
        if any(isinstance(gate, str) for gate in gates.values()):
            raise ValueError("a name needs a point or a line, [[x, y], ...]; a vector file stands alone")
        return gates or None

    @model_validator(mode="after")
    def _check_complete(self) -> Self:
        if self.thickness is not None and self.bed is not None:
            raise ValueError("takes thickness or bed, not both")
        if self.mass_balance and not (self.dems and self.has_thickness):
            raise ValueError("mass_balance needs dems, and thickness or bed")
        if self.thickness == FROM_VELOCITY and (not self.dems or self.thickness_error or self.thickness_date):
            raise ValueError("thickness: velocity needs dems, and takes no thickness_error or thickness_date")
        if self.reference == TO_ALTIMETRY and self.altimetry is None:
            raise ValueError("reference: altimetry needs altimetry")
        return self

    @property
    def has_thickness(self) -> bool:
        """True if the section names a source of the ice thickness."""
        return self.thickness is not None or self.bed is not None
