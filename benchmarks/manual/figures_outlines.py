"""The part `outlines` of `figures.py`."""

from pathlib import Path

from benchmarks.manual.figures_pages import format_table
from benchmarks.structure import labelled_ice
from support import DATA


def measure_outlines(_folder: Path) -> dict[str, str]:
    """Score ogive and the plain ratio on Huascarán, and on labelled spectra."""
    maps = labelled_ice.score_huascaran(DATA).reset_index(names="method")
    map_columns = {
        "Huascarán": "{method}",
        "Intersection over union": "{IoU:.3f}",
        "Inventory found [%]": "{found:.0f}",
        f"Over {labelled_ice.FAR_M} m outside [km²]": "{outside:.1f}",
        "Area [km²]": "{area:.1f}",
        "Stated error [km²]": "{error:.1f}",
    }
    points = labelled_ice.score_points(DATA).reset_index(names="method")
    point_columns = {
        "Taken for ice [%]": "{method}",
        "Ice": "{ice:.0f}",
        "Snow": "{snow:.0f}",
        "Shaded snow": "{shaded_snow:.0f}",
        "Rock": "{rock:.0f}",
        "Water": "{water:.0f}",
    }
    return {"outlines": format_table(maps, map_columns), "spectra": format_table(points, point_columns)}
