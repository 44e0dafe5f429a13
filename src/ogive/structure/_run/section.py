"""The section `structure` of a run file, and the names of its results."""

import datetime as dt
import re
from typing import Annotated, Any, ClassVar, Literal

from pydantic import Field, field_validator

from ...run._schema.parsing import FALSE, TRUE, several
from ...run._schema.sections import AnalysisSection, has_named_places, parse_points

STRAIN = "strain.zarr"
CREVASSING = "crevassing.zarr"
FRACTURES = "fractures.zarr"
ICE_COVER = "ice_cover.zarr"
FRONTS = "fronts.gpkg"
POSITIONS = "fronts.csv"
RIFTS = "rifts.gpkg"
OUTLINES = "mapped_outlines.gpkg"
OUTLINE_CHECK = "outline_check.gpkg"
OF_SERIES = "series"
"""The value of `strain` that asks for strain rates in each window of the time series."""
ALL_SCENES = "all"
"""The value of `fractures` that asks for a map of the fractures in every scene."""


class StructureSection(AnalysisSection):
    """Strain rates, crevasses, rifts, calving fronts and outlines; images need the extra ogive[structure]."""

    STORES: ClassVar = (STRAIN, CREVASSING, FRACTURES, ICE_COVER)
    FILES: ClassVar = {
        "strain": ("strain.png",),
        "crevassing": ("crevassing.png",),
        "fractures": ("fractures.png",),
        "fronts": (FRONTS, POSITIONS, "fronts.png", "front_positions.png"),
        "rifts": (RIFTS, "rifts.png"),
        "outlines": (OUTLINES, "ice_cover.png"),
        "check_outlines": (OUTLINE_CHECK,),
    }
    NEEDS: ClassVar = {
        "width": ("strain", "crevassing"),
        "temperature": ("crevassing",),
        "upstream": ("crevassing",),
        "fronts": ("centreline",),
        "rift_date": ("rifts",),
        "centreline": ("fronts",),
        "front_width": ("fronts",),
        "front_date": ("fronts",),
        "flag_velocity": ("fronts",),
        "months": ("outlines",),
        "min_scenes": ("outlines",),
    }

    strain: bool | Literal["series"] = Field(
        False, description="true: strain rates of the mean velocity; series: of each time window of the series"
    )
    width: float | None = Field(
        None, gt=0, allow_inf_nan=False, description="of the fit for strain and crevassing [m]; empty: by the chips"
    )
    crevassing: bool = Field(False, description="map the stress, and where it should break the ice")
    temperature: float | None = Field(
        None, ge=-70, le=0, description="of the ice, [degrees Celsius]: 0 if temperate; empty: -10"
    )
    upstream: float | None = Field(
        None, ge=0, allow_inf_nan=False, description="distance over which the ice carries its crevasses [m]"
    )
    fractures: bool | Literal["all"] | list[str] = Field(
        False, description="true: map them in the clearest scene; or all, or a list of dates or ids of scenes"
    )
    fronts: bool | str = Field(False, description="true: find the calving front in each scene; or a file of fronts")
    centreline: Any = Field(None, description="vector file or [[x, y], ...], from the ice to the water")
    front_width: float | None = Field(
        None,
        gt=0,
        allow_inf_nan=False,
        description="of the box along the centreline, within the fjord [m]; empty: 1000",
    )
    front_date: str | None = Field(None, description="column of a file of fronts with their dates; empty: by its name")
    flag_velocity: bool = Field(True, description="remove the velocities beyond the front of their dates")
    rifts: Any = Field(None, description="vector file of points, or name: [x, y]; a point on each rift")
    rift_date: str | None = Field(None, description="when the rifts lay at these points; empty: in the first scene")
    outlines: bool = Field(False, description="map the ice and draw its outlines; needs a shortwave band")
    months: list[Annotated[int, Field(ge=1, le=12)]] | None = Field(
        None, min_length=1, description="with the least snow, for outlines; empty: [8, 9], in the south [2, 3]"
    )
    min_scenes: int | None = Field(None, ge=1, description="fewest clear scenes of a pixel, for outlines; empty: 3")
    check_outlines: bool = Field(
        False, description="compare the ice's outlines (stable.ice) with the ground that moves"
    )

    @field_validator("strain", mode="before")
    @classmethod
    def _parse_strain(cls, given: Any) -> Any:
        choice = _parse_switch(given)
        if not isinstance(choice, bool) and choice != OF_SERIES:
            raise ValueError(f"must be true, false or {OF_SERIES}; its width is structure.width")
        return choice

    @field_validator("fractures", mode="before")
    @classmethod
    def _parse_scenes(cls, given: Any) -> Any:
        choice = _parse_switch(given)
        if isinstance(choice, bool) or choice == ALL_SCENES:
            return choice
        scenes = several(choice, always=True) if isinstance(choice, str | list | tuple) else [choice]
        if not (scenes and all(isinstance(scene, str | int | dt.date) for scene in scenes)):
            raise ValueError(f"must be true, {ALL_SCENES}, or a list of dates or ids of scenes")
        return [scene.isoformat() if isinstance(scene, dt.date) else str(scene) for scene in scenes]

    @field_validator("fronts", mode="before")
    @classmethod
    def _parse_fronts(cls, given: Any) -> Any:
        choice = _parse_switch(given)
        if not isinstance(choice, bool | str) or choice == "":
            raise ValueError("must be true, false or a vector file; the line goes into structure.centreline")
        return choice

    @field_validator("months", mode="before")
    @classmethod
    def _parse_months(cls, given: Any) -> Any:
        return [given] if isinstance(given, int) else several(given, always=True)

    @field_validator("centreline", mode="before")
    @classmethod
    def _parse_line(cls, given: Any) -> Any:
        return parse_points(given, closed=False)

    @field_validator("rifts", mode="before")
    @classmethod
    def _parse_rifts(cls, given: Any) -> Any:
        if given is True:
            raise ValueError("needs a point on each rift: name: [x, y], or a vector file")
        if given is False or given in ([], {}):
            return None
        if not has_named_places(given):
            return parse_points(given, closed=False)
        return {str(name): parse_points(several(start), closed=False) for name, start in given.items()}

    def list_results(self) -> list[str]:
        """List the stores and tables that the section asks for."""
        results = {
            STRAIN: self.strain,
            CREVASSING: self.crevassing,
            FRACTURES: self.fractures,
            FRONTS: self.fronts,
            POSITIONS: self.fronts,
            RIFTS: self.rifts is not None,
            ICE_COVER: self.outlines,
            OUTLINES: self.outlines,
            OUTLINE_CHECK: self.check_outlines,
        }
        return [name for name, is_wanted in results.items() if is_wanted]

    @property
    def needs_images(self) -> bool:
        """True if a requested result is computed from the images, and not only from the velocities."""
        return bool(self.fractures or self.fronts is True or self.rifts is not None or self.outlines)


def _parse_switch(given: Any) -> Any:
    """Convert the words for true and false to a bool, and None to False. Return any other value unchanged.

    This is needed because a field that also accepts strings receives words such as "yes" as strings, not as booleans.
    """
    if isinstance(given, str) and re.fullmatch(f"{TRUE}|{FALSE}", given):
        return re.fullmatch(TRUE, given) is not None
    return False if given is None else given
