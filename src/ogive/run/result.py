"""The result of a run: its summary, the paths of its outputs, and its chosen settings."""

import json
from collections.abc import Iterable
from dataclasses import dataclass, field, replace

import geopandas as gpd
import pandas as pd
import xarray as xr

from .. import store
from .._advice import advise
from ..core import registry
from ..core._storage.paths import AnyPath, read_file
from ..errors import ParameterError
from ._display import embed_report, format_html, format_rows, shorten_path
from ._guide import CONTRADICTED
from ._own_files import is_own
from ._replaced import StoreVersions
from ._steps.exports import GLACIERS
from ._steps.records import list_results, read_result_table
from .config import MAP, SERIES, VELOCITY
from .report import Chapter

elevation = registry.load("sections", "elevation")
structure = registry.load("sections", "structure")

CHECK = "Errors"
"""Key of `RunResult.notes` for the test of whether the stated errors are realistic, unless that test failed."""
FAILED_CHECK = "Errors too small"
"""Key of `RunResult.notes` if the stated errors proved too small. A run has either this key or `CHECK`."""
NARROW = "Narrow ice"
"""Key of `RunResult.notes` for ice that is narrower than a chip."""
CHANGED_OUTLINES = "Outlines"
"""Key of `RunResult.notes` for outlines that changed after the matching began."""
ICE = "Ice"
"""Key of `RunResult.notes` for the origin and date of the outlines."""
MOVING_GROUND = "Moving ground"
"""Key of `RunResult.notes` for the warning that ground outside the glacier outlines moves."""
SQUARE_CHIPS = "Square chips"
"""Key of `RunResult.notes` for outlined ice that is narrower than the square chips that matched it."""
STANDING_RELIEF = "Standing relief"
"""Key of `RunResult.notes` for outlined ice that may read zero, because long pairs matched standing relief."""
CALVING = "Calving front"
"""Key of `RunResult.notes` for a glacier that may end in water, and whose front the run does not know."""
REPEATED_PIXELS = "Repeated pixels"
"""Key of `RunResult.notes` for images that were enlarged by nearest neighbour."""
DOUBTS = (
    REPEATED_PIXELS,
    MOVING_GROUND,
    CHANGED_OUTLINES,
    SQUARE_CHIPS,
    CONTRADICTED,
    STANDING_RELIEF,
    CALVING,
)
"""The keys of the notes that warn of a problem with all velocities. The report shows them below its map."""
MEAN_MAP = "Mean map"
"""Key of `RunResult.notes` for the coverage of the mean map, and for those of its values that are less reliable."""
CHECK_TABLE = "Check of the errors"
"""Key of `RunResult.tables` for the statistics that test whether the stated errors are realistic."""
SPEED_TABLE = "Speed"
"""Key of `RunResult.tables` for the numbers of the summary."""


@dataclass(frozen=True, repr=False)
class RunResult:
    """The result of a run. Printed, it says how fast the ice flows; a notebook also shows the map.

    Once a later run or an update has changed the folder, the result says so, and refuses to open its files.

    Parameters
    ----------
    matches : Path
        The raw matches, retained so that corrections and filters never need the images again. If the run lies in a
        bucket, this and all other paths are strings with the reading methods of `Path`.
    velocity : Path
        The velocity cube: all pairs in order of time, filtered, and corrected by stable ground and by the mean map.
    series : Path or None
        The regular time series.
    report : Path
    tables : dict of DataFrame
        The tables of the report. "Speed" has the numbers of the summary [meter/year]: the mean `v` of the outlined ice
        in the area, the median `v_fastest` of its fastest twentieth, their errors, and the measured share `cover`.
        `v_fastest` is NaN unless it clearly exceeds both its error and the same twentieth of the stable ground.
        Without outlines it is the median of the fastest patch of 40 x 40 px, and NaN under two pixels of travel.
        For a well-known outlet without outlines, `v_fastest` is the speed at the point on its trunk.
    notes : dict of str to str
        The chosen settings, their reasons and any warnings, by topic. Not every run has every topic.

        - "Matching", "Pairs", "Cells", "Stable ground", "Registration", "Parallax", "Geometry", "Sunlight",
          "Calving front", "Time series", "Mean map": each step.
        - "Errors": the check of the errors. Its key is "Errors too small" if they failed it.
        - "Warning": the ice left the search range.
        - "Ice": which outlines were assumed.
        - "Outlines": the outlines have changed since the matches were begun.
        - "Moving ground": the outlines seem to lack ice.
        - "Narrow ice": how ice narrower than a chip was matched.
        - "Square chips": the chips were wider than the outlined ice.
        - "Biased kernel": the kernel `raft` underestimates the speed of slow ice.
        - "Standing relief": on much of the outlined ice, matches may be stuck at zero displacement.
        - "Contradicted map": the shortest pairs contradict a large part of the flow.
        - "Grid": how scenes of other zones or pixel sizes were matched.
        - "Areas", "Elevation", "Structure": the findings of those sections; "Areas" includes the change.
    files : tuple of Path
        The tables, maps and figures of the sections `areas`, `change`, `elevation` and `structure`.
    summary : dict of str to str
        The rows that are printed: "Place", "Period", "Speed" and "Measured"; where there is something to say,
        "Years", "Change", "Series" (why there is none) and "Take care"; and the findings of further sections.
    """

    matches: AnyPath
    velocity: AnyPath
    series: AnyPath | None
    report: AnyPath
    tables: dict[str, pd.DataFrame]
    notes: dict[str, str] = field(default_factory=dict)
    files: tuple[AnyPath, ...] = ()
    summary: dict[str, str] = field(default_factory=dict)
    _versions: StoreVersions = field(init=False, compare=False)

    def __post_init__(self) -> None:
        object.__setattr__(self, "_versions", StoreVersions.read(self.report.parent))

    @property
    def map(self) -> AnyPath:
        """The path of the speed map, a PNG image."""
        return self.report.parent / "map.png"

    def read_glaciers(self) -> pd.DataFrame:
        """Read the mean velocity of each glacier in the area, the largest first; the columns of `areas.table`.

        Raises
        ------
        ParameterError
            The run has no outlines.
        """
        path = self._versions.locate(GLACIERS)
        if not is_own(path.parent, GLACIERS):
            raise ParameterError(GLACIERS, rule="is no result of this run", fix=advise("name outlines in {ice=}"))
        return read_result_table(path)

    def open_velocity(self) -> xr.Dataset:
        """Lazily open all pairs, filtered and corrected by stable ground and by the mean map (`apply_mean_map`)."""
        return store.open_velocity(self._versions.locate(VELOCITY))

    def open_map(self) -> xr.Dataset:
        """Lazily open the mean velocity of the whole period with its errors, as `mean_map` returns it."""
        return store.open_velocity(self._versions.locate(MAP))

    def open_series(self) -> xr.Dataset:
        """Lazily open the time series.

        Raises
        ------
        ParameterError
            The run has no time series.
        """
        if self.series is None:
            reason = self.notes.get("Time series", "").rstrip(".") or None
            raise ParameterError("series", rule="this run has none", value=reason, fix=advise("use {open_velocity()}"))
        return store.open_velocity(self._versions.locate(SERIES))

    def open_dhdt(self) -> xr.Dataset:
        """Lazily open the map of elevation change, as `elevation.trend` returns it."""
        return store.open_store(self._find(elevation.DHDT, "DEMs of two dates in elevation.dems"))

    def open_thickness(self) -> xr.Dataset:
        """Lazily open the map of ice thickness."""
        return store.open_store(self._find(elevation.THICKNESS, "elevation.thickness or elevation.bed"))

    def open_mass_balance(self) -> xr.Dataset:
        """Lazily open the map of mass balance, as `elevation.mass_balance` returns it."""
        return store.open_store(self._find(elevation.BALANCE, "elevation.mass_balance: true"))

    def read_discharge(self) -> pd.DataFrame:
        """Read the discharge through each gate, as `elevation.discharge_table` returns it."""
        return read_result_table(self._find(elevation.DISCHARGE, "elevation.gates"))

    def read_gates(self) -> gpd.GeoDataFrame:
        """Read the flux gates, including those that the run has drawn across the flow from a given point."""
        return read_result_table(self._find(elevation.GATES, "elevation.gates"))

    def open_strain(self) -> xr.Dataset:
        """Lazily open the strain rates, as `structure.strain_rates` returns them."""
        return store.open_store(self._find(structure.STRAIN, "structure.strain: true"))

    def open_crevassing(self) -> xr.Dataset:
        """Lazily open the map of stress and likely crevassing, as `structure.crevassing` returns it."""
        return store.open_store(self._find(structure.CREVASSING, "structure.crevassing: true"))

    def open_fractures(self) -> xr.Dataset:
        """Lazily open the fractures of the chosen scenes, as `structure.fractures` returns them."""
        return store.open_store(self._find(structure.FRACTURES, "structure.fractures: true"))

    def open_ice_cover(self) -> xr.Dataset:
        """Lazily open the map of clean and debris-covered ice, as `structure.map_ice` returns it."""
        return store.open_store(self._find(structure.ICE_COVER, "structure.outlines: true"))

    def read_fronts(self) -> gpd.GeoDataFrame:
        """Read the calving front of each scene, as `structure.find_fronts` returns them."""
        return read_result_table(self._find(structure.FRONTS, "structure.fronts and structure.centreline"))

    def read_front_positions(self) -> pd.DataFrame:
        """Read the positions of the front, as `structure.front_positions` returns them."""
        return read_result_table(self._find(structure.POSITIONS, "structure.fronts and structure.centreline"))

    def read_rifts(self) -> gpd.GeoDataFrame:
        """Read the rifts in each scene, as `structure.track_rift` returns them, with their `name`."""
        return read_result_table(self._find(structure.RIFTS, "structure.rifts"))

    def read_outlines(self) -> gpd.GeoDataFrame:
        """Read the model-labelled outlines, as `structure.draw_outlines` returns them."""
        return read_result_table(self._find(structure.OUTLINES, "structure.outlines: true"))

    def read_outline_check(self) -> gpd.GeoDataFrame:
        """Read the check of the run's outlines against motion, as `structure.check_outlines` returns it."""
        return read_result_table(self._find(structure.OUTLINE_CHECK, "structure.check_outlines: true"))

    def add_chapters(self, chapters: Iterable[Chapter]) -> "RunResult":
        """Return the result with the tables, notes and files of further sections."""
        tables = dict(self.tables)
        notes = dict(self.notes)
        files = list(self.files)
        summary = dict(self.summary)
        for chapter in chapters:
            tables |= chapter.tables
            notes[chapter.topic] = chapter.note
            summary[chapter.topic] = chapter.note
            files += chapter.files
        return replace(self, tables=tables, notes=notes, files=tuple(files), summary=summary)

    def _find(self, name: str, setting: str) -> AnyPath:
        """Return the path of a result of an analysis. If the run lacks it, raise an error that names its `setting`."""
        path = self._versions.locate(name)
        if path not in list_results(self.report.parent):
            fix = f"set {setting} in the run file, or see the warnings of the report"
            raise ParameterError(name, rule="is no result of this run", fix=fix)
        return path

    def to_json(self) -> str:
        """Serialise the summary, paths, tables and notes as JSON."""
        tables = {
            name: json.loads(table.to_json(orient="records", date_format="iso")) for name, table in self.tables.items()
        }
        public = {name: value for name, value in vars(self).items() if not name.startswith("_")}
        return json.dumps(public | {"tables": tables}, default=str)

    def __repr__(self) -> str:
        return format_rows(self.list_rows())

    def _repr_html_(self) -> str:
        rows = self.list_rows()
        if "Replaced" in rows:
            return format_html(rows, None, self.notes)
        return format_html(rows, read_file(self.map), self.notes) + embed_report(self.report)

    def list_rows(self) -> dict[str, str]:
        """Return what is printed: the summary, and the path of the report."""
        if replaced := self._versions.describe_change():
            return replaced | self.summary
        return self.summary | {"Report": shorten_path(self.report)}


def move_result(result: RunResult, output: AnyPath) -> RunResult:
    """Return a result with the paths that its files have in another folder."""

    def move(path: AnyPath) -> AnyPath:
        return output / path.relative_to(result.report.parent).as_posix()

    return replace(
        result,
        matches=move(result.matches),
        velocity=move(result.velocity),
        series=None if result.series is None else move(result.series),
        report=move(result.report),
        files=tuple(map(move, result.files)),
    )
