"""Means of whole glaciers by their width: known flow in the real outlines of Mont Blanc, from `OGIVE_DATA`.

`--quick` takes the middle of the massif. `REGION_DIR` names a folder in which the scenes are kept for the next time.
"""

import os
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import geopandas as gpd

import ogive as og
from benchmarks import report
from benchmarks.regions.region_scale import MONT_BLANC
from benchmarks.report import Limit, Row, Table
from ogive.products.regional.layout import Quality
from ogive.testing.ranges import RangeSpec, make_range
from support.synthetic import range_scores as scores

report.FORMATS.update(
    dict.fromkeys(("cells", "glaciers"), ",.0f") | dict.fromkeys(("bias", "rmse", "width", "turn"), ".2f")
)


def tables(quick: bool) -> Iterator[Table]:
    """Map the range with the defaults, and score table and mosaic; nothing without the outlines."""
    if not MONT_BLANC.exists():
        return
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(os.environ.get("REGION_DIR", temporary)) / "mont_blanc"
        spec = RangeSpec.mont_blanc(tile_size=6000.0) if quick else RangeSpec.mont_blanc()
        truth = make_range(folder, spec, inventory=gpd.read_file(MONT_BLANC))
        arguments, start = {"source": truth.source, "output": Path(temporary) / "out"}, time.process_time()
        result = og.measure_region(truth.outlines, spec.years, progress=False, **arguments)
        seconds, plan = time.process_time() - start, og.plan_region(truth.outlines, spec.years, **arguments)
        cells = scores.compare_cells(truth, result.open_mosaic().compute(), margin=0.0)
    limits, classes = [Limit("coverage", 0.9)], scores.score_widths(truth, result.glaciers)
    yield Table(
        "Glaciers of Mont Blanc by width",
        f"v_whole of each year, per the true mean. {result.units['pairs'].sum()} pairs took {seconds:.0f} s of CPU; "
        f"planned: {3600 * plan.totals()['core_hours']:.0f} s.",
        [Row(f"{name} m", row.dropna().to_dict(), limits if row["valid"] else []) for name, row in classes.iterrows()],
    )
    parts = cells.groupby(cells["quality"] & (Quality.MARGIN | Quality.RIM) > 0)
    yield Table(
        "Cells of Mont Blanc",
        "Wrong: more than 20 % and 3 m/yr off. Bias, RMSE and width of 1 sigma in m/yr.",
        [Row("margins" if is_margin else "inner", scores.score_cells(rows), limits) for is_margin, rows in parts],
    )


if __name__ == "__main__":
    sys.exit(report.program(__doc__ or "", tables, lambda quick: iter(()), None))
