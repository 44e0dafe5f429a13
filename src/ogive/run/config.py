"""The configuration of a run: the fields of `run.yaml`, and their parsing and validation.

A run file is pure data and names no code. Every field has a line of help that `ogive init --full` writes.
"""

import json
import logging
import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import asdict, fields
from difflib import get_close_matches
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pydantic import Field, ValidationError, field_validator, model_validator
from pydantic_core import ErrorDetails

from ..core import provenance, registry
from ..core._files import expand_home
from ..core._inputs.arguments import read_text
from ..core._inputs.untrusted import wrap_parse_errors
from ..core._storage import storage_of
from ..core._storage._ledger import attributes_of, is_store
from ..core._storage.paths import AnyPath, as_path
from ..errors import ParameterError, join_names
from ..kernels import KERNELS, Kernel, Multipass
from ..scenes._places.names import choose_glacier, is_dataset, is_glacier_name
from ..scenes._places.points import is_point
from ..scenes.sensors import radars
from ..store.migrations import find_obstacle
from ..store.migrations.runs import find_former_file, upgrade_area
from ..track import radar
from ..track._rules import SHORT_DAYS
from ..track.pairs import PairRules
from ._schema.jobs import JobsSection
from ._schema.parsing import PATHS, read, several
from ._schema.region import RegionSection
from ._schema.sections import AnalysisSection, AreasSection, ChangeSection, CorrectSection, RunFile
from ._schema.sections import Section as Section
from ._schema.velocity import CubeSection as CubeSection
from ._schema.velocity import InvertSection as InvertSection
from ._schema.velocity import SearchSection as SearchSection
from ._schema.velocity import StableSection as StableSection

if TYPE_CHECKING:
    from ..elevation._run.section import ElevationSection
    from ..structure._run.section import StructureSection
else:
    ElevationSection = registry.load("sections", "elevation").ElevationSection
    StructureSection = registry.load("sections", "structure").StructureSection

log = logging.getLogger("ogive")

# The stores and files in a run's folder.
MATCHES = "matches.zarr"
"""The store of the raw pairs."""
VELOCITY = "velocity.zarr"
"""The store of the pairs, filtered and corrected by stable ground and by the mean map."""
INTERNAL = "internal"
"""The subfolder for what only ogive reads."""
NEXT = f"{INTERNAL}/next"
"""The subfolder in which a run is made that is to replace this one."""
FILTERED = f"{INTERNAL}/filtered.tmp"
"""The temporary store of the pairs before the mean map has corrected them."""
INVERTED = f"{INTERNAL}/inverted.tmp"
"""The temporary store of a large series, in the small blocks in which it is computed."""
STAGE_RECORDS = f"{INTERNAL}/stages.json"
"""The checksums with which each stage has last finished."""
MAP = "map.zarr"
"""The store of the mean map."""
SERIES = "series.zarr"
"""The store of the time series."""
SETTINGS = "run.json"
"""The settings of the user."""
LEFT_OUT = "left_out.json"
"""The scenes that were found but not used, with the reasons."""
CHOICES = "choices.json"
"""The settings that the run chose before it matched."""
STABLE = "stable.npz"
"""The stable ground that the run found or tested. This file and the next three lie at `locate_internal`."""
ALIGNMENT = "alignment.json"
"""The shifts of user-supplied images."""
ICE = "ice.npz"
"""The mask of the ice with which the matches were begun."""
CELLS = "cells.npz"
"""The mask of the cells that are matched."""
INPUTS = "inputs"
"""The subfolder for outlines that were passed as Python objects. In a bucket, it also holds copies of local files."""
AREAS = "areas"
"""The subfolder with the tables and figures of the sections `areas` and `change`."""
_STRING_PARAMETERS = ("name", "weights", "reference", "exclude_platforms")
"""Parameters of kernels and pairs that stay strings, even if they look like numbers."""


class RunConfig(RunFile):
    """Everything that a run needs; the fields of `run.yaml`."""

    title: str = Field("Glacier velocity", description="heading of the report")
    output: str = Field("velocity", description="folder or bucket for stores and report")
    search: SearchSection = SearchSection()
    region: RegionSection = RegionSection()
    cube: CubeSection = CubeSection()
    pairs: dict[str, Any] = Field(
        default_factory=dict, description="see ogive.PairRules; without days, the run chooses them"
    )
    kernel: dict[str, Any] = Field(
        default_factory=dict, description="name and parameters, or the name alone; see ogive.Multipass, ogive.NCC"
    )
    all_cells: bool = Field(
        False, description="true: match the whole box of a glacier, not only its ice, the named places and some rock"
    )
    stack: str | None = Field(
        None,
        description="average the correlation of like pairs within this time, 30D, or none; empty: none, for radar 36D",
    )
    max_backscatter_change: float = Field(
        radar.MAX_CHANGE, gt=0, description="radar: pairs between which the ice changes more (melt) are left out [dB]"
    )
    unreadable: str = Field("flag", description="flag or fail: blocks whose scenes can never be read")
    stable: StableSection = StableSection()
    filters: dict[str, dict[str, Any]] = Field(default={"local_median": {}}, description="in this order")
    correct: CorrectSection = CorrectSection()
    invert: InvertSection | None = InvertSection()
    areas: AreasSection = AreasSection()
    change: ChangeSection = ChangeSection()
    elevation: ElevationSection = ElevationSection()
    structure: StructureSection = StructureSection()
    points: dict[str, tuple[float, float]] = Field(
        default_factory=dict, description="name: [x, y], for the series plot"
    )
    profile: list[tuple[float, float]] = Field(default_factory=list, description="line of [x, y] for a speed profile")
    background: str | None = Field(None, description="raster under the map: an image, a hillshade, a DEM")
    cluster: str | None = Field(
        None, description="local, gateway, slurm, oar, pbs, or a scheduler's address or file; empty: threads here"
    )
    workers: int | None = Field(None, description="threads or workers; empty: one per core, if memory allows")
    jobs: JobsSection = JobsSection()
    patience: float | None = Field(
        None, gt=0, description="longest wait for a busy archive [s], and half that for a worker; empty: 300"
    )

    @field_validator("kernel", mode="before")
    @classmethod
    def _parse_kernel(cls, value: Any) -> Any:
        if value is None:
            return {}
        return {"name": value} if isinstance(value, str) else value

    @field_validator("workers")
    @classmethod
    def _check_workers(cls, value: int | None) -> int | None:
        """Refuse a negative number. 0 counts as empty: the saved settings of finished runs may hold it."""
        if value is not None and value < 0:
            raise ValueError(f"must be at least 1, not {value}; leave it empty to use all cores")
        return value or None

    @field_validator("filters", mode="before")
    @classmethod
    def _parse_filters(cls, value: Any) -> Any:
        """Give default parameters to filters that have no value or are listed by name alone."""
        names = several(value, always=True)
        if isinstance(names, list) and all(isinstance(name, str) for name in names):
            return {name: {} for name in names}
        if not isinstance(value, dict):
            return value
        return {name: {} if parameters is None else parameters for name, parameters in value.items()}

    @field_validator("kernel", "pairs", "filters")
    @classmethod
    def _unquote_parameters(cls, value: dict[str, Any]) -> dict[str, Any]:
        return _parse_quoted_values(value)

    @model_validator(mode="before")
    @classmethod
    def _expand_home_in_paths(cls, content: Any) -> Any:
        """Expand `~` in paths, also in settings that do not come from a file."""
        if not isinstance(content, dict):
            return content
        expanded = {name: dict(entry) if isinstance(entry, dict) else entry for name, entry in content.items()}
        for section_name, path_fields in PATHS.items():
            section = expanded.get(section_name) if section_name else expanded
            if isinstance(section, dict):
                section.update({name: expand_home(section[name]) for name in path_fields if name in section})
        return expanded

    @model_validator(mode="before")
    @classmethod
    def _pin_glacier(cls, content: Any) -> Any:
        """Replace a glacier's name or a point in `search.aoi` by the glacier's RGI id, or else by its outline.

        Later steps therefore never need to look up a name.
        """
        if not isinstance(content, dict):
            return content
        query = content.get("search")
        if isinstance(query, SearchSection):
            query = query.model_dump(exclude_unset=True)
        if not isinstance(query, dict) or not isinstance(query.get("outlines"), str | None):
            return content
        aoi = SearchSection(aoi=_restore_name(query.get("aoi"), Path())).aoi
        if not (is_point(aoi) or is_glacier_name(aoi)):
            return content
        output = content.get("output", cls.model_fields["output"].default)
        saved = read_saved_area(output)
        glacier = choose_glacier(aoi, query.get("outlines"), earlier_id=saved)
        pinned = content | {"search": query | {"aoi": keep_area(glacier.to_aoi(), saved)}}
        if glacier.title and content.get("title") in (None, cls.model_fields["title"].default):
            pinned["title"] = glacier.title
        return pinned

    @field_validator("correct", mode="before")
    @classmethod
    def _parse_corrections(cls, value: Any) -> Any:
        """Enable the corrections that are listed by name alone."""
        names = several(value, always=True)
        return {str(name): True for name in names} if isinstance(names, list) else value

    @field_validator("invert", mode="before")
    @classmethod
    def _parse_invert(cls, value: Any) -> Any:
        """Read `false`, `no`, `none` and `off` as a run without a series."""
        return None if str(value).lower() in ("no", "none", "false", "off") else value

    @field_validator("points", "profile", mode="before")
    @classmethod
    def _parse_points(cls, value: Any) -> Any:
        if isinstance(value, dict):
            return {name: several(point) for name, point in value.items()}
        return [several(point) for point in value] if isinstance(value, list) else value

    def for_sensors(self, names: Iterable[str]) -> "RunConfig":
        """Return the config for these sensors: for radar, `ncc` becomes `speckle`, and radar defaults fill the gaps.

        Examples
        --------
        >>> config = RunConfig(kernel={"search": 20}).for_sensors(["sentinel-1"])
        >>> config.kernel, config.filters
        ({'search': 20, 'name': 'speckle'}, {'local_median': {'noise': 2.0}})
        """
        if not radar.is_radar(names):
            return self
        kernel = dict(self.kernel)
        if kernel.get("name", "ncc") == "ncc":
            kernel["name"] = "speckle"
        filters = {name: radar.FILTERS.get(name, {}) | parameters for name, parameters in self.filters.items()}
        return self.model_copy(update={"kernel": kernel, "filters": filters})

    def kernel_name(self) -> Any:
        """Return the kernel's name; the default is `multipass`, or `ncc` if a stack or a parameter requires it.

        Examples
        --------
        >>> [RunConfig(**case).kernel_name() for case in ({}, {"kernel": {"search": 8}}, {"stack": "30D"})]
        ['multipass', 'ncc', 'ncc']
        """
        suits_multipass = set(self.kernel) <= {field.name for field in fields(Multipass)} and not self.stacks
        return self.kernel.get("name", "multipass" if suits_multipass else "ncc")

    @property
    def stacks(self) -> bool:
        """True if the run file requests stacks."""
        return self.stack is not None and self.stack.lower() != "none"

    def make_kernel(self) -> Kernel:
        """Build the kernel with its parameters.

        Raises
        ------
        ParameterError
            Unknown kernel or parameter, or a value out of range.
        """
        name = self.kernel_name()
        parameters = {key: value for key, value in self.kernel.items() if key != "name"}
        if not isinstance(name, str) or name not in KERNELS:
            raise ParameterError("kernel.name", rule=f"must be one of {', '.join(KERNELS)}", value=repr(name))
        accepted = [field.name for field in fields(KERNELS[name])]  # type: ignore[arg-type]
        unknown = [key for key in parameters if key not in accepted]
        if unknown:
            raise ParameterError("kernel", rule=f"has the parameters {', '.join(accepted)}", value=repr(unknown[0]))
        with wrap_parse_errors("kernel", ParameterError):
            return KERNELS[name](**parameters)


def _restore_name(aoi: Any, folder: Path) -> Any:
    """Return the glacier's name if `aoi` is that name, misread as a path in `folder`; otherwise return `aoi`.

    A name is misread if an output or a folder of images is called after the glacier.
    """
    if not isinstance(aoi, str):
        return aoi
    name = Path(aoi).name
    if not is_glacier_name(name) or aoi != str(folder.absolute() / name):
        return aoi
    return name if os.path.isdir(aoi) and not is_dataset(aoi) else aoi  # noqa: PTH112


def read_saved_area(output: str | Path) -> Any:
    """Return `search.aoi` of the run in a folder; None if there is none that can be read."""
    with suppress(OSError, ValueError, TypeError, KeyError):
        return json.loads((as_path(output) / "run.json").read_bytes())["search"]["aoi"]
    return None


def keep_area(aoi: Any, saved: Any) -> Any:
    """Return the area that a run has saved if it stands for the same glacier as `aoi`; otherwise `aoi`."""
    return saved if upgrade_area(saved) == aoi else aoi


def _parse_quoted_values(parameters: dict[str, Any]) -> dict[str, Any]:
    """Parse quoted numbers, booleans and lists among the parameters into the types that `run.json` will hold."""
    parsed = dict(parameters)
    for name, value in parameters.items():
        if isinstance(value, dict):
            parsed[name] = _parse_quoted_values(value)
        elif name not in _STRING_PARAMETERS:
            unquoted = read_text(value)
            if unquoted is not value and unquoted != tuples(value):
                parsed[name] = json.loads(json.dumps(unquoted))  # tuples become lists
    return parsed


_SECTIONS = {name: type(section) for name, section in RunConfig() if isinstance(section, Section)}
ANALYSES = {name: model for name, model in _SECTIONS.items() if issubclass(model, AnalysisSection)}
"""The sections that derive further results from the velocities."""


def load(path: str | Path) -> RunConfig:
    """Read and validate a run file; relative paths in it are resolved against its folder.

    A field or section without a value gets its default. String fields take the text as written, so `2022-05-01` and
    `2022` stay strings. In paths, `~` and `$NAME` are expanded as in a shell. A glacier's name becomes its RGI id.

    Raises
    ------
    ParameterError
        The file is missing, empty or not YAML, or a field is unknown or wrong; the message names each such field.
    SearchError
        `search.aoi` is a name that no glacier has, or that several have.
    """
    path = Path(expand_home(path))
    content = read(path, RunConfig)
    query = content.get("search")
    if isinstance(query, dict) and "aoi" in query:
        query["aoi"] = _restore_name(query["aoi"], path.resolve().parent)
    config = validate_config(content, str(path), fix="compare with ogive init --full")
    if "source" not in config.search.model_fields_set:
        log.warning("%s names no search.source: scenes come from %s", path, config.search.source)
    return config


def validate_config(content: dict[str, Any], name: str, fix: str = "", keywords: Sequence[str] = ()) -> RunConfig:
    """Validate the content of a run file, and return its configuration.

    `keywords` are further names that a misspelt one may mean: those of the calling function.

    Raises
    ------
    ParameterError
        A field is unknown or wrong; the message names each such field.
    """
    try:
        return RunConfig.model_validate(content)
    except ValidationError as error:
        errors = error.errors(include_url=False, include_context=False)
        problems = join_names(_describe_error(error, keywords) for error in errors)
        raise ParameterError(name, rule=f"has a field that is unknown or wrong: {problems}", fix=fix) from None


def _describe_error(error: ErrorDetails, keywords: Sequence[str]) -> str:
    """Describe one validation error of pydantic in the terms of a run file."""
    *sections, name = map(str, error["loc"])
    field = ".".join([*sections, name])[:80]
    if error["type"] == "extra_forbidden":
        suggestions = get_close_matches(name.lower(), [*_list_field_names(), *keywords], 1)
        if suggestions == [name] and not sections:  # the field exists, but inside a section
            suggestions = [f"{key}.{name}" for key, model in _SECTIONS.items() if name in model.model_fields]
        if suggestions:
            return f"{field}: is not known (perhaps {suggestions[0]})"
        return f"{field}: is not known"
    if error["type"] in ("dict_type", "model_type"):
        example = ", such as {'days': (10, 60)}" if field == "pairs" else ""
        return f"{field}: needs names with values below it{example}, not {error['input']!r:.40}"
    if error["type"] == "int_parsing":
        return f"{field}: must be a whole number in digits alone, as 1000, not the text {error['input']!r:.40}"
    if error["type"] == "float_parsing":
        return f"{field}: must be a number in digits alone, as 2.5, not the text {error['input']!r:.40}"
    message = error["msg"].removeprefix("Value error, ")
    if isinstance(error["input"], str):
        return f"{field}: {message:.100} ({error['input']!r:.40})"
    return f"{field}: {message:.100}"


@cache
def _list_field_names() -> tuple[str, ...]:
    """Return the names of all sections and fields."""
    names = list(RunConfig.model_fields)
    for section in _SECTIONS.values():
        names.extend(section.model_fields)
    return tuple(names)


def locate_final(output: str) -> str:
    """Return the output that the user has named, also for a run that is being made in its subfolder `NEXT`."""
    path = as_path(output)
    return str(path.parent.parent) if "/".join(path.parts[-2:]) == NEXT else output


def locate_internal(output: str | Path, name: str) -> AnyPath:
    """Return the path of a run's file that only ogive reads."""
    return find_former_file(as_path(output), name) or as_path(output) / INTERNAL / name


def apply_stored_defaults(config: RunConfig) -> RunConfig:
    """Return the config with the defaults of its sensor, as far as its settings or its stored matches name that."""
    matches = storage_of(as_path(config.output) / MATCHES)
    is_radar = is_store(matches) and attributes_of(matches).get("source") == radar.SOURCE
    return config.for_sensors(radars() if is_radar else [config.search.sensor or ""])


def read_history(output: str | Path) -> dict[str, Any]:
    """Return the provenance of the matches in a folder; empty if none were begun."""
    matches = storage_of(as_path(output) / MATCHES)
    return provenance.of(attributes_of(matches)) if is_store(matches) else {}


def find_match_obstacle(output: str | Path) -> str:
    """Say why today's code can add nothing to the matches in an output; "" if it can. See `_steps/rematch.py`."""
    matches = storage_of(as_path(output) / MATCHES)
    return find_obstacle(attributes_of(matches)) if is_store(matches) else ""


def has_outdated_matches(output: str | Path) -> bool:
    """Test whether an output holds matches to which today's code can add nothing."""
    return bool(find_match_obstacle(output))


def has_lost_choices(output: str | Path) -> bool:
    """Test whether an output holds matches, but not the `CHOICES` with which they were begun."""
    folder = as_path(output)
    return not (folder / CHOICES).exists() and is_store(storage_of(folder / MATCHES))


def pair_rules(given: dict[str, Any]) -> PairRules:
    """Convert the section `pairs` of a run file to `PairRules`.

    Raises
    ------
    ParameterError
        A rule is unknown, or a value is out of range.
    """
    accepted = asdict(PairRules())
    unknown = sorted(set(given) - set(accepted))
    if unknown:
        if similar := get_close_matches(str(unknown[0]).lower(), accepted, 1):
            raise ParameterError("pairs", rule=f"has no field {unknown[0]}", fix=f"write {similar[0]}")
        raise ParameterError("pairs", rule=f"has the fields {', '.join(accepted)}", value=unknown)
    rules = {name: several(value) for name, value in given.items()}  # "10, 60" becomes a list
    for name in rules.keys() - {"reference", "exclude_platforms", "season"}:
        if isinstance(rules[name], str) and rules[name].strip():  # a number in quotes
            rules[name] = several(rules[name], always=True)[0]
    if isinstance(rules.get("days"), int | float):
        # A single number is the longest baseline; the shortest keeps its default.
        longest = rules["days"]
        shortest = min(SHORT_DAYS[0], longest)
        rules["days"] = (shortest, longest)
    rules.setdefault("days", SHORT_DAYS)  # those of stacks; other runs choose their own
    if "exclude_platforms" in rules:
        rules["exclude_platforms"] = several(rules["exclude_platforms"], always=True)
    with wrap_parse_errors("pairs", ParameterError):
        return PairRules(**{name: tuples(value) for name, value in rules.items()})


def tuples(value: Any) -> Any:
    """Convert nested lists, which YAML and forms produce, to the tuples that the functions take."""
    return tuple(tuples(entry) for entry in value) if isinstance(value, list | tuple) else value
