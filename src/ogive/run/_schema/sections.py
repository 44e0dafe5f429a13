"""The sections of a run file that act on the finished velocities: `correct`, `areas`, `change`, and analyses."""

from collections.abc import Mapping
from typing import Any, ClassVar, Literal, Self

from pydantic import (
    BaseModel,
    ConfigDict,
    Field,
    SerializerFunctionWrapHandler,
    ValidationInfo,
    field_validator,
    model_serializer,
    model_validator,
)

from ...areas import period
from ...errors import ParameterError
from ...scenes._places.files import LINES, name_layers
from .parsing import several

KINDS = ("polygons", "lines", "gates", "glaciers")
"""The keys of `areas` that name places."""
_FORMATS = {"geopackage": "gpkg", "geoparquet": "parquet"}


class Section(BaseModel):
    """The base class of a run file's sections: immutable, with validated fields, and refusing unknown ones."""

    model_config = ConfigDict(extra="forbid", frozen=True, coerce_numbers_to_str=True)


class AnalysisSection(Section):
    """A section that derives further results from the velocities; see `run/_analyses`."""

    STORES: ClassVar[tuple[str, ...]] = ()
    """The names of the stores that the analysis can write into a run's folder."""
    FILES: ClassVar[Mapping[str, tuple[str, ...]]] = {}
    """The names of the files other than stores that the analysis can write, by the field that asks for them."""
    NEEDS: ClassVar[Mapping[str, tuple[str, ...]]] = {}
    """Fields that have no effect alone, each with the other fields of which at least one must be given too."""

    @model_validator(mode="before")
    @classmethod
    def _accept_heading_alone(cls, given: Any) -> Any:
        return {} if given is None else given

    @model_validator(mode="after")
    def _check_needs(self) -> Self:
        given = self.model_dump(exclude_defaults=True)
        for name in given:
            if name in self.NEEDS and not given.keys() & self.NEEDS[name]:
                raise ValueError(f"{name} needs {' or '.join(self.NEEDS[name])}")
        return self

    @classmethod
    def list_all_results(cls) -> list[str]:
        """Name all stores and files that any settings of this section can give."""
        return [*cls.STORES, *(name for names in cls.FILES.values() for name in names)]

    def list_files(self) -> list[str]:
        """Name the files other than stores that these settings ask for."""
        given = self.model_dump(exclude_defaults=True)
        return [name for field, names in self.FILES.items() if field in given for name in names]

    def get_specified(self, *names: str) -> dict[str, Any]:
        """Return the named fields as keyword arguments. Fields that are None are omitted, so that defaults apply."""
        return self.model_dump(include=set(names), exclude_none=True)

    @property
    def wanted(self) -> bool:
        """True if any field is given."""
        return bool(self.model_dump(exclude_defaults=True))


class RunFile(Section):
    """The top level of a run file. Analysis sections that are not used are omitted when it is serialised."""

    @model_serializer(mode="wrap")
    def _omit_unused_analyses(self, dump: SerializerFunctionWrapHandler) -> Any:
        unused = {name for name, section in self if isinstance(section, AnalysisSection) and not section.wanted}
        return {name: value for name, value in dump(self).items() if name not in unused}


class CorrectSection(Section):
    """Corrections in addition to that by stable ground."""

    sunlight: bool = Field(
        False, description="not recommended: subtract a fitted drift of shading, which map and series allow for anyway"
    )


class AreasSection(Section):
    """Means over places, with errors; points are longitude and latitude, or coordinates of the map."""

    polygons: Any = Field(None, description="vector file, or name: [[x, y], [x, y], [x, y], ...]")
    lines: Any = Field(None, description="vector file, or name: [[x, y], [x, y], ...]; for the mean speed along them")
    gates: Any = Field(None, description="as lines; for the mean velocity across them")
    glaciers: Any = Field(None, description="vector file of outlines, for a table of all glaciers")
    names: str | dict[str, str] | None = Field(
        None, description="column of the files with the names, or {gates: column}; empty: rgi_id, name or id"
    )
    crs: str | None = Field(None, description="coordinate system of points and files that name none")
    every: str | None = Field(None, description="year, month or a pandas offset; empty: each time window of the series")
    min_cover: float = Field(0.5, ge=0, le=1, description="least covered share of a place and of a period's days")
    formats: list[Literal["csv", "gpkg", "parquet"]] = Field(
        default=["csv"], min_length=1, description="of the tables: csv, gpkg, parquet"
    )

    @field_validator("polygons", "lines", "gates", mode="before")
    @classmethod
    def _parse_places(cls, given: Any, info: ValidationInfo) -> Any:
        """Convert points to lists, and close the rings of polygons."""
        closed = info.field_name == "polygons"
        if not has_named_places(given):
            return parse_points(given, closed)
        if any(isinstance(place, str) for place in given.values()):
            raise ValueError("a name needs points, [[x, y], ...]; a vector file stands alone")
        return {str(name): parse_points(place, closed) for name, place in given.items()} or None

    @field_validator("names")
    @classmethod
    def _check_kinds(cls, given: str | dict[str, str] | None) -> str | dict[str, str] | None:
        if isinstance(given, dict) and not set(given) <= set(KINDS):
            raise ValueError(f"its keys are {', '.join(KINDS)}")
        return given

    @field_validator("formats", mode="before")
    @classmethod
    def _parse_formats(cls, given: Any) -> Any:
        names = several(given, always=True)
        if not isinstance(names, list | tuple):
            return given
        spellings = [str(name).lower().lstrip(".") for name in names]
        suffixes = [_FORMATS.get(spelling, spelling) for spelling in spellings]
        return list(dict.fromkeys(suffixes))

    def sources(self) -> dict[str, Any]:
        """Return the given places by kind: "polygons", "lines", "gates" or "glaciers".

        For lines and gates, a file stands for its layers of lines.
        """
        sources = {kind: getattr(self, kind) for kind in KINDS if getattr(self, kind) is not None}
        for kind in ("lines", "gates"):
            if kind in sources:
                sources[kind] = name_layers(sources[kind], LINES)
        return sources

    def column(self, kind: str) -> str | None:
        """Return the column that holds the names in the vector file of one kind of places, such as "gates"."""
        if isinstance(self.names, dict):
            return self.names.get(kind)
        return self.names if isinstance(getattr(self, kind), str) else None


class ChangeSection(Section):
    """The change between two periods, as a map and for every place of the section areas."""

    before: str | None = Field(None, description="2019, 2019-07, or 2019-06-01/2019-09-01 without its last day")
    after: str | None = Field(None, description="the later period, likewise")

    @field_validator("before", "after", mode="before")
    @classmethod
    def _parse_period(cls, given: Any) -> str | None:
        if given is None:
            return None
        dates = several(given)
        text = "/".join(map(str, dates)) if isinstance(dates, list | tuple) else str(dates)
        try:
            period(text)
        except ParameterError:
            raise ValueError("must be a year, a month, or start/end, as 2019-06-01/2019-09-01") from None
        return text

    @model_validator(mode="after")
    def _check_order(self) -> Self:
        if (self.before is None) != (self.after is None):
            raise ValueError("needs both before and after")
        if self.wanted and period(self.before)[1] > period(self.after)[0]:
            raise ValueError("before must have ended when after starts")
        return self

    @property
    def wanted(self) -> bool:
        """True if the section names its two periods."""
        return self.before is not None


def has_named_places(given: object) -> bool:
    """Return True for a mapping of names to places. GeoJSON is a mapping too, but has a text under "type"."""
    return isinstance(given, Mapping) and not isinstance(given.get("type"), str)


def parse_points(place: Any, closed: bool) -> Any:
    """Convert a list of points to the nested lists that `run.json` holds. A box, a path or GeoJSON stays as it is.

    With `closed`, the first point of an open ring is repeated at its end.
    """
    if not isinstance(place, list | tuple):
        return place
    points = [list(point) if isinstance(point, tuple) else several(point) for point in place]
    is_open = len(points) > 2 and isinstance(points[0], list) and points[0] != points[-1]
    if closed and is_open:
        points.append(list(points[0]))
    return points
