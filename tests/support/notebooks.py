"""Notebooks that have run: what their cells said, and whether that is right."""

import re
from typing import Any


def said(notebook: Any, start: str) -> str:
    """What the cell that contains a text has said."""
    (cell,) = [cell for cell in notebook.cells if cell.cell_type == "code" and start in cell.source]
    return "".join(o.get("text") or o.get("data", {}).get("text/plain", "") for o in drop_progress(cell.outputs))


def drop_progress(outputs: list[Any]) -> list[Any]:
    """Leave out the line that says how long a step has taken, and the link to a dashboard."""
    passing = ("finished in ", "Dashboard: ")
    return [o for o in outputs if not o.get("data", {}).get("text/plain", "").startswith(passing)]


def check_scaling_out(notebook: Any, where: str, output: str) -> None:
    """What the notebook on clusters promises: the speed of Yahtse Glacier, from ogive and from plain xarray."""
    cells = [cell for cell in notebook.cells if cell.cell_type == "code"]
    problems = [o for cell in cells for o in cell.outputs if o.output_type == "error"]
    assert problems == []
    assert [cell.execution_count for cell in cells] == list(range(1, len(cells) + 1))
    assert said(notebook, "import ogive").endswith(f"on a {where} cluster, into {output}\n")  # after the download
    assert "2 workers, 2 threads\n" in said(notebook, "cluster.connect")
    # As without a cluster, in docs/first-map.md.
    (fastest,) = re.findall(r"Speed: +(\d+) ± \d+ m/yr", said(notebook, "og.measure"))
    assert abs(int(fastest) - 7414) < 80
    assert "data:image/png" in cells[-2].outputs[-1]["data"]["text/html"]
    n_cells, percentile_99 = map(int, re.findall(r"(\d+) (?:cells|m/yr)", said(notebook, "xr.open_zarr")))
    assert n_cells > 25_000
    assert abs(percentile_99 - 4600) < 80
    assert sum("image/png" in shown.get("data", {}) for shown in cells[-1].outputs) == 1


def check_whole_range(notebook: Any) -> None:
    """What the notebook on a range promises: four units, two maps, and every glacier near its true speed."""
    cells = [cell for cell in notebook.cells if cell.cell_type == "code"]
    problems = [o for cell in cells for o in cell.outputs if o.output_type == "error"]
    assert problems == []
    assert [cell.execution_count for cell in cells] == list(range(1, len(cells) + 1))
    assert re.search("19 glaciers .* 4 units", said(notebook, "og.plan_region"))
    run = said(notebook, "og.measure_region")
    assert "local cluster of 2 workers" in run
    assert re.findall(r"EPSG:(\d+) .* done", run) == ["32645"] * 4
    assert len(set(re.findall(r"SYN-\d+", said(notebook, "result.glaciers")))) == 8
    comparison = said(notebook, "synthetic.truth")
    assert comparison.startswith("19 of 19 glaciers hold")
    typical, worst = map(float, re.findall(r"by ([\d.]+)%", comparison))
    assert typical < 5
    assert worst < 25
    figures = [cell for cell in cells if "og.view." in cell.source]
    assert [sum("image/png" in o.get("data", {}) for o in cell.outputs) for cell in figures] == [1, 1]
