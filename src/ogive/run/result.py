"""What a run returns: where its results are, what it chose, and its map."""

import base64
import html
import json
from dataclasses import dataclass, field
from pathlib import Path

import pandas as pd
import xarray as xr

from .. import store
from ..errors import ParameterError

CHECK, FAILED_CHECK = "Errors", "Errors too small"
"""Keys of `RunResult.notes` for the check of a run's errors; a run has one of them."""
CHECK_TABLE = "Check of the errors"
"""Key of `RunResult.tables` for its figures."""


@dataclass(frozen=True, repr=False)
class RunResult:
    """Where the results are, and the figures of the report. In a notebook it shows its map.

    Parameters
    ----------
    matches : Path
        The raw matches; kept, so that corrections and filters never need the images again.
    velocity : Path
        The velocity cube: corrected for stable ground and filtered.
    series : Path or None
        The regular time series.
    report : Path
    tables : dict of DataFrame
    notes : dict of str to str
        What was chosen and why, under the keys "Matching", "Pairs", "Stable ground", "Registration", "Sunlight" (if
        wanted) and "Time series". "Warning" is there if the ice left the search range. The check of the errors is under
        "Errors", or under "Errors too small" if they failed it. "Areas" sums up the means and the change.
    files : tuple of Path
        The tables, maps and figures of the sections `areas` and `change`.
    """

    matches: Path
    velocity: Path
    series: Path | None
    report: Path
    tables: dict[str, pd.DataFrame]
    notes: dict[str, str] = field(default_factory=dict)
    files: tuple[Path, ...] = ()

    @property
    def map(self) -> Path:
        """The picture of the speed map."""
        return self.report.parent / "map.png"

    def open_velocity(self) -> xr.Dataset:
        """The corrected and filtered velocities of all pairs; lazy."""
        return store.open_velocity(self.velocity)

    def open_series(self) -> xr.Dataset:
        """The time series; lazy.

        Raises
        ------
        ParameterError
            The run has none.
        """
        if self.series is None:
            why = self.notes.get("Time series", "").rstrip(".") or None
            raise ParameterError("series", rule="this run has none", value=why, fix="use open_velocity()")
        return store.open_velocity(self.series)

    def to_json(self) -> str:
        """For machines."""
        tables = {n: json.loads(t.to_json(orient="records", date_format="iso")) for n, t in self.tables.items()}
        return json.dumps({**vars(self), "tables": tables}, default=str)

    def __repr__(self) -> str:
        return "\n".join(f"{name + ':':15}{text}" for name, text in self._rows())

    def _repr_html_(self) -> str:
        left = 'style="text-align:left"'
        rows = "".join(
            f"<tr><th {left}>{name}</th><td {left}>{html.escape(text)}</td></tr>" for name, text in self._rows()
        )
        if not self.map.is_file():
            return f"<table>{rows}</table>"
        picture = base64.b64encode(self.map.read_bytes()).decode("ascii")
        image = (
            f'<img alt="Map of surface speed" style="max-width:min(100%,760px)" src="data:image/png;base64,{picture}">'
        )
        return f"{image}<table>{rows}</table>"

    def _rows(self) -> list[tuple[str, str]]:
        return [*self.notes.items(), ("Map", str(self.map)), ("Report", str(self.report))]
