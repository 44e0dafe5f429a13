"""The sections of a run file that lead from scenes to a series: `search`, `cube`, `stable` and `invert`."""

import datetime as dt
import re
from typing import Any

from pydantic import Field, field_validator

from ..._advice import advise
from ...errors import ParameterError
from ...scenes._remote.endpoints import endpoints
from ...scenes.aoi import read_aoi
from ...scenes.sensors import spell_sensor
from .parsing import several
from .sections import Section


class SearchSection(Section):
    """Which scenes."""

    source: str = Field(
        "earth-search",
        description="name in catalogs/stac.yaml, STAC API URL, catalogue, items.json, or folder of images",
    )
    aoi: Any = Field(
        None,
        description="glacier's name, id or [lon, lat]; [west, south, east, north], GeoJSON or file; empty: all scenes",
    )
    datetime: str | None = Field(None, description="2021-06/2022-10")
    sensor: str | None = Field(None, description="sentinel-2, landsat, sentinel-1 or nisar; empty: all optical ones")
    max_cloud: float | None = Field(None, description="most cloud of a scene [percent]")
    limit: int | None = Field(None, description="most scenes")
    outlines: str | None = Field(
        None, description="vector file of RGI outlines: the ice, and where a name or an id is looked up"
    )
    files: str | None = Field(None, description="folder of the images that an items.json names; empty: its own")
    leave_out: list[str] = Field(default_factory=list, description="ids of scenes that are not to be used")
    borrow: bool = Field(
        True, description="false: whole years take no scenes of the years beside them, which help on slow ice"
    )

    @field_validator("aoi", mode="before")
    @classmethod
    def _parse_aoi(cls, value: Any) -> Any:
        """Parse a box or a point typed as a string; any other string, and a whole number, is a name or an id."""
        if type(value) is int:
            value = str(value)
        if isinstance(value, str):
            without_brackets = re.sub(r"^\[([-+.,\d\s]+)\]$", r"\1", value)
            value = read_aoi(without_brackets)
        return list(value) if isinstance(value, tuple) else value

    @field_validator("datetime", mode="before")
    @classmethod
    def _parse_datetime(cls, value: Any) -> Any:
        """Convert dates to an ISO string; two dates are the start and end of a range."""
        dates = several(value)
        if not isinstance(dates, list | tuple):
            dates = [dates]
        texts = [date.isoformat() if isinstance(date, dt.date) else date for date in dates]
        if len(texts) == 1:
            return texts[0]
        if len(texts) == 2:
            return "/".join(map(str, texts))
        return value

    @field_validator("sensor")
    @classmethod
    def _spell_sensor(cls, value: str | None) -> str | None:
        return spell_sensor(value) if value else value

    @field_validator("leave_out", mode="before")
    @classmethod
    def _parse_scene_ids(cls, value: Any) -> Any:
        return several(value, always=True)

    def require_area(self) -> None:
        """Raise a ParameterError if a public archive would be searched without an area."""
        archive_urls = {endpoint.url.rstrip("/") for endpoint in endpoints().values()}
        source = self.source.rstrip("/")
        is_archive = source in endpoints() or source in archive_urls
        if self.aoi in (None, "", [], {}) and is_archive:
            fix = "give a glacier's name or RGI id, [west, south, east, north] or a vector file; " + advise(
                "or name your own scenes in {search.source}"
            )
            raise ParameterError("search.aoi", rule=f"must name an area for the archive {self.source}", fix=fix)


class CubeSection(Section):
    """Images on one grid."""

    band: str | list[str] | dict[str, str] | None = Field(
        None, description="nir, pan, several as [red, nir], or one per sensor; empty: each sensor's own"
    )
    resolution: float | None = Field(
        None, description="pixel size of all scenes [m]; empty: each is matched on its own pixels"
    )
    buffer: float = Field(1000.0, description="margin around the AOI [m], for stable ground")
    loader: str = Field("odc", description="odc or stackstac")
    resampling: str = Field("cubic", description="for scenes that do not lie on the grid")
    sign: str | None = Field(None, description="signer of catalogs/stac.yaml, or none; empty: that of the source")
    cloud_mask: bool = Field(True, description="false: ignore the scenes' cloud masks, if they take snow for cloud")

    @field_validator("band", mode="before")
    @classmethod
    def _parse_bands(cls, value: Any) -> Any:
        return several(value)


class StableSection(Section):
    """Ground that does not move; without ice and rock the run looks for it in the matches."""

    ice: str | None = Field(
        None, description="vector file of ice outlines; empty: search.outlines, or a glacier in search.aoi"
    )
    rock: str | None = Field(None, description="vector file of stable ground, instead of everything off the ice")
    water: str | None = Field(None, description="vector file of lakes and sea")
    crs: str | None = Field(None, description="coordinate system of files that name none")
    buffer: float | None = Field(None, description="distance kept from the ice [m]; empty: 32 pixels, at most 320")
    dem: str | None = Field(None, description="raster of elevations [m]; ground steeper than max_slope is not stable")
    max_slope: float = Field(30.0, description="steepest ground that counts as stable [degrees]")
    max_offset: float | None = Field(
        None, gt=0, description="largest offset between two images that is corrected [m]; empty: by the sensor"
    )
    find: bool | None = Field(
        None,
        description="look at the matches for ground that stands still; empty: true; false: trust ice, or no correction",
    )

    @property
    def named(self) -> bool:
        """True if outlines specify the stable ground."""
        return self.ice is not None or self.rock is not None

    @property
    def finds(self) -> bool:
        """True if the run searches the matches for stable ground."""
        return not self.named and self.find is not False

    def limits(self) -> dict[str, Any]:
        """Return the settings that exclude ground from being stable, such as water, slope and distance from the ice.

        They are parameters of `masks.stable`, and also apply to stable ground that is found in the matches.
        """
        return self.model_dump(exclude={"ice", "rock", "find", "max_offset"})


class InvertSection(Section):
    """The time series; `invert: null` makes none."""

    method: str = Field("adaptive", description="adaptive, annual or ticoi")
    every: str | None = Field(None, description="time window as a pandas offset; default: calendar months for adaptive")
