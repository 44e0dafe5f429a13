"""Notebooks that have run: what their cells said, and whether that is right."""

import re
from typing import Any


def said(notebook: Any, start: str) -> str:
    """What the cell that contains a text has said."""
    (cell,) = [cell for cell in notebook.cells if cell.cell_type == "code" and start in cell.source]
    said = [o.get("text") or o.get("data", {}).get("text/plain", "") for o in cell.outputs]
    return "".join(line for line in said if not line.startswith("Still at work"))


def check_scaling_out(notebook: Any, where: str) -> None:
    """What the notebook on clusters promises, with the numbers of its truth."""
    cells = [cell for cell in notebook.cells if cell.cell_type == "code"]
    problems = [o for cell in cells for o in cell.outputs if o.output_type == "error"]
    assert problems == []
    assert [cell.execution_count for cell in cells] == list(range(1, len(cells) + 1))
    assert said(notebook, "import ogive") == repr(where)
    assert said(notebook, "cluster.connect") == "2 workers, 2 threads\n"
    assert re.fullmatch(r"{'blocks': (\d+), 'done': \1, 'failed': 0}", said(notebook, "og.measure"))
    assert said(notebook, "og.verify").startswith("0 damaged objects")
    rmse, valid = map(float, re.findall(r"[\d.]+(?= px|% valid)", said(notebook, "sample.errors")))
    assert 0 < rmse < 0.06
    assert valid > 90
    assert "data:image/png" in cells[-1].outputs[-1]["data"]["text/html"]


def check_whole_range(notebook: Any, where: str) -> None:
    """What the notebook on a range promises: two zones, two maps, and every glacier near its true speed."""
    cells = [cell for cell in notebook.cells if cell.cell_type == "code"]
    problems = [o for cell in cells for o in cell.outputs if o.output_type == "error"]
    assert problems == []
    assert [cell.execution_count for cell in cells] == list(range(1, len(cells) + 1))
    assert re.search("6 glaciers .* 2 units", said(notebook, "og.plan_region"))
    run = said(notebook, "og.measure_region")
    assert f"{where} cluster of 2 workers" in run
    assert re.findall(r"EPSG:(\d+) .* done", run) == ["32718", "32719"]
    assert len(set(re.findall(r"SYN-\d+", said(notebook, "result.glaciers")))) == 6
    assert said(notebook, "synthetic.truth").startswith("6 of 6 glaciers within 5%")
    figures = [cell for cell in cells if "og.view." in cell.source]
    assert [sum("image/png" in o.get("data", {}) for o in cell.outputs) for cell in figures] == [1, 1]
