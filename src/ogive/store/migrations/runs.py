"""What earlier releases have left in the folder of a run or a region, in today's terms."""

import json
from contextlib import suppress
from pathlib import PurePath
from typing import Any

import xarray as xr
from shapely.geometry import shape

from ...core._storage.paths import AnyPath, read_file
from ...core._velocity.corrections import read_findings
from ...invert import apply_mean_map
from ...scenes._places.known import find_known
from . import CORRECTIONS

FORMER_STORES = (CORRECTIONS, "series.next.zarr", "filtered.tmp")
"""Stores that no run writes any more. They belong to the pairs and the series of their time, and go with these."""
_FORMER_BOXES = {(-65.2, 79.3, -62.8, 79.95): "Humboldt Glacier", (-67.24, -69.7, -65.96, -69.26): "Fleming Glacier"}
"""The boxes that 0.3.0 gave these outlets."""
_MARKS = {
    "run.json": b'"unreadable"',
    "choices.json": b'"rungs"',
    "speed.tif": b"Mean velocity of a run of ogive",
    "glaciers.csv": b"id,name,start,end,v,v_error,cover,area,",
    "scene.tif": b"For the figures of a run of ogive",
    "place.json": b"For the figures of a run of ogive",
}
"""Words by which these files of a run differ from a user's own of the same names."""
_REPORT_FILES = ("report.html", "map.png", "pairs.csv", "methods.txt", "methods.tex", "references.bib")


def list_former_results(output: AnyPath) -> list[str]:
    """Name the files that a run up to 0.7.0, which kept no record of them, may have written; none without a run."""
    names = [name for name, mark in _MARKS.items() if mark in (read_file(output / name) or b"")]
    if not {"run.json", "choices.json"}.intersection(names):
        return []
    names.append("left_out.json")
    if "run.json" in names or (output / "velocity.zarr").exists():
        names += _REPORT_FILES
    if (output / "series.zarr").exists():
        names.append("series.png")
    saved = _read_object(output / "run.json")
    if saved.get("profile"):
        names.append("profile.png")
    if any(saved.get("change", {}).get(period) for period in ("before", "after")):
        names += ["areas/change.tif", "areas/change.png"]
    section = saved.get("areas", {})
    for kind in filter(section.get, ("polygons", "lines", "gates", "glaciers")):
        names.append(f"areas/{kind}.png")
        names += [f"areas/{table}.{suffix}" for table in (kind, f"{kind}-change") for suffix in section["formats"]]
    for analysis in ("elevation", "structure"):
        results = _read_analysis(output, analysis).get("results", [])
        names += [name for name in results if name == PurePath(name).name and not name.endswith(".zarr")]
    return names


def read_former_stages(output: AnyPath) -> dict[str, dict[str, str]]:
    """Return the checksums of the inputs of finished analyses. Up to 0.7.0, each analysis kept them in its record."""
    stages = {}
    for name in ("elevation", "structure"):
        record = _read_analysis(output, name)
        if record.get("velocity"):
            stages[name] = {key: str(record.get(key, "")) for key in ("settings", "inputs", "velocity", "scenes")}
    return stages


def _read_analysis(output: AnyPath, name: str) -> dict[str, Any]:
    return _read_object(find_former_file(output, f"{name}.json") or output / "internal" / f"{name}.json")


def _read_object(path: AnyPath) -> dict[str, Any]:
    with suppress(ValueError, TypeError):  # it is missing or damaged
        return dict(json.loads(read_file(path) or b""))
    return {}


def find_former_file(output: AnyPath, name: str) -> AnyPath | None:
    """Return an internal file that lies in a run's folder itself, as all did up to 0.6.0. It stays there."""
    return output / name if (output / name).is_file() else None


def upgrade_choices(saved: Any) -> Any:
    """Complete saved choices. Up to 0.6.0, `borrowed` could be null; up to 0.7.0, only previews named the scenes."""
    if not isinstance(saved, dict):
        return saved
    choices = {name: value for name, value in saved.items() if value is not None}
    previewed = [scene for scene in choices.get("usable", ()) if scene not in choices.get("borrowed", ())]
    return {"scenes": previewed} | choices


def upgrade_unit(saved: dict[str, Any]) -> dict[str, Any]:
    """Complete the record of a region's unit. Up to 0.7.0, only its previews named the scenes of its choices."""
    if not saved.get("choices"):
        return saved
    return saved | {"choices": {"scenes": list(saved.get("usable", ()))} | saved["choices"]}


def upgrade_area(aoi: Any) -> Any:
    """Return today's box of an outlet if the area is its former box, as numbers or as a polygon; else the area."""
    box = shape(aoi).bounds if isinstance(aoi, dict) and aoi.get("type") == "Polygon" else aoi
    if isinstance(box, list | tuple):
        for former, name in _FORMER_BOXES.items():
            if tuple(box) == former:
                return list(find_known(name)[0].box or ())
    return aoi


def ensure_corrected(velocity: xr.Dataset, mean: xr.Dataset) -> xr.Dataset:
    """Return a run's pairs corrected by its map. Up to 0.2.0, they were stored without that step."""
    return apply_mean_map(velocity, mean) if read_findings(velocity) is None else velocity
