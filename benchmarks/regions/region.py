"""A whole range from outlines and years: accuracy on synthetic ranges, and how planning and the mosaic grow.

The ranges are rendered and matched in full, which takes a quarter of an hour on two cores. `--quick` takes small ones.
"""

import os
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd
import shapely

import ogive as og
from benchmarks import report
from benchmarks.regions import region_scale, region_widths
from benchmarks.report import Limit, Row, Table
from ogive.clean._parallax.offsets import remove_parallax
from ogive.products.regional.layout import Quality
from ogive.run.region import RegionResult
from ogive.testing.ranges import RangeSpec, SyntheticRange, make_range
from support.synthetic import range_scores as scores

report.FORMATS.update(
    dict.fromkeys(("cells", "steps", "glaciers", "right", "rows", "rows right", "pairs", "CPU s", "planned s"), ",.0f")
    | dict.fromkeys(("rmse", "width", "rms", "rms_per_error", "before x", "after x"), ".2f")
    | {"bias": "+.2f", "turn": "+.2f"}
)
CELL_LIMITS = (Limit("valid", 0.95), Limit("wrong", high=0.01))


def tables(quick: bool) -> Iterator[Table]:
    """Yield all tables; `REGION_DIR` names a folder in which scenes and results are kept for the next time."""
    ranges = {"small": RangeSpec.small()} if quick else {"full": RangeSpec(), "other": other_range()}
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(os.environ.get("REGION_DIR", temporary))
        for name, spec in (ranges | ({} if quick else {"sheet": RangeSpec.ice_sheet()})).items():
            yield from score_range(name, spec, folder)
    yield from region_widths.tables(quick)
    yield from region_scale.tables(quick)


def other_range() -> RangeSpec:
    """Return a range on which nothing was developed: other glaciers and dates, across 180 degrees, with more cloud."""
    return RangeSpec(seed=7, centre=(180.0, 66.0), years=(2022, 2023), clouds=0.6)


def score_range(name: str, spec: RangeSpec, folder: Path) -> Iterator[Table]:
    """Map a range with the defaults, and score mosaic and table."""
    truth, years = make_range(folder / name, spec), (min(spec.years), max(spec.years))
    arguments = {"source": truth.source, "output": folder / f"{name}_out"}
    start = time.process_time()
    result = og.measure_region(truth.outlines, years, progress=False, **arguments)
    seconds, plan = time.process_time() - start, og.plan_region(truth.outlines, years, **arguments)
    mosaic = result.open_mosaic().compute()
    cells = scores.compare_cells(truth, mosaic)
    x, y = np.meshgrid(mosaic["x"], mosaic["y"])
    owners = result.find_owners(x, y, mosaic.odc.crs)
    # A cell at the edge of all tiles has no vector anywhere; the ice sheet reaches beyond them.
    cells = cells[np.any(list(owners.values()), 0)[cells["row"], cells["column"]]]
    classes = scores.score_classes(cells)
    # Without rock, slow ice cannot be right to 3 m/yr; its errors must say so.
    limits = [Limit("coverage", 0.9)] if spec.sheet else CELL_LIMITS
    rows = [Row(f"{label} m/yr", figures.to_dict(), limits) for label, figures in classes.iterrows()]
    margins = scores.compare_cells(truth, mosaic, margin=0.0)
    margins = margins[margins["quality"] & Quality.MARGIN > 0]
    rows.append(Row("margins", scores.score_cells(margins), [Limit("coverage", 0.9)]))
    tiles = result.units[result.units["sensor"] == "sentinel-2"]
    for label, group in tiles.groupby("unit" if spec.sheet else "crs")["unit"]:
        inside = np.any([owners[unit] for unit in group], 0)[cells["row"], cells["column"]]
        rows.append(
            Row(str(label), scores.score_cells(cells[inside]), limits if spec.sheet else [Limit("turn", -0.5, 0.5)])
        )
    yield Table(
        f"Cells of the {name} range",
        "Each year, 200 m inside the outlines. Wrong: more than 20 % and 3 m/yr off. Bias of the speed, RMSE of the "
        "vector and width of 1 sigma in m/yr; coverage of the 95 % intervals; turn in degrees. "
        + result.notes["Registration"],
        rows,
    )
    labels = sum(owns * 2**k for k, owns in enumerate(owners.values()))
    borders = scores.score_borders(cells, labels)
    yield Table(
        f"Steps in the {name} range",
        "Between neighbouring cells, beyond those of the truth [m/yr], and per stated error of one cell.",
        [
            Row("across borders of units", borders.loc["across"].to_dict(), [Limit("rms_per_error", high=1.0)]),
            Row("elsewhere", borders.loc["within"].to_dict()),
        ],
    )
    if not spec.sheet:
        yield score_withheld_pairs(name, truth, result)
    glaciers = scores.score_glaciers(truth, result.glaciers)
    miss, count = glaciers["v_median"] - glaciers["true"], len(truth.glaciers)
    figures = {
        "glaciers": count,
        "right": glaciers.groupby("id")["is_right"].all().sum(),
        "rows": len(glaciers),
        "rows right": glaciers["is_right"].sum(),
        "median miss": (miss / glaciers["true"]).median(),
        "largest miss": (miss / glaciers["true"]).abs().max(),
        "coverage": (miss.abs() <= 1.96 * glaciers["v_error"]).mean(),
        "pairs": result.units["pairs"].sum(),
        "CPU s": seconds,
        "planned s": 3600 * plan.totals()["core_hours"],
    }
    yield Table(
        f"Glaciers of the {name} range",
        "Right: v_median within 5 % or 1 m/yr in every year. A kept result takes no time.",
        [Row("table", {key: float(value) for key, value in figures.items()}, [Limit("right", count)])],
    )


def score_withheld_pairs(name: str, truth: SyntheticRange, result: RegionResult) -> Table:
    """Correct each matched pair across orbits by the offset that the other pairs give, and compare with the truth."""
    misses: dict[str, list[Any]] = {"within": [], "before": [], "after": []}
    n_vectors = 0
    for unit in result.units.loc[result.units["cross_orbit_pairs"] > 0, "unit"]:
        velocity = result.open_unit(unit).compute()
        crs, (x, y) = str(velocity.odc.crs), np.meshgrid(velocity["x"], velocity["y"])
        inner = shapely.contains_xy(truth.glaciers.to_crs(crs).buffer(-scores.MARGIN_M).union_all(), x, y)
        true = np.array(truth.velocity(x[inner], y[inner], crs))
        # On faster ice the chip's smoothing would hide the parallax in both figures.
        is_slow = np.hypot(*true) < 100
        vectors = np.array(
            [velocity[c].values[:, inner][:, is_slow] for c in ("vx", "vy", "vx_error_px", "vy_error_px")]
        )
        names = {"t": "acquisition_date", "orbit": "orbit"}
        pairs = pd.DataFrame({f"{a}{k}": velocity[f"{b}_img{k}"].values for a, b in names.items() for k in "12"})
        years, across = velocity["date_dt"].values / 365, (pairs["orbit1"] != pairs["orbit2"]).to_numpy()
        uncorrected = (vectors[:2] - true[:, None, is_slow]) * years[:, None]
        misses["within"].append(uncorrected[:, ~across & (years <= 50 / 365)].ravel())
        for k in np.flatnonzero(across):
            withheld = vectors.copy()
            withheld[2:, k] = np.nan  # a vector without an error has no part in the fit
            corrected = np.array(remove_parallax(*withheld, pairs)[:2])[:, k]
            misses["before"].append(np.where(np.isfinite(corrected), uncorrected[:, k], np.nan).ravel())
            n_vectors += np.isfinite(uncorrected[:, k]).sum()
            misses["after"].append(((corrected - true[:, is_slow]) * years[k]).ravel())
    values = {key: np.concatenate(parts) for key, parts in misses.items()}
    rms = {key: np.sqrt(np.nanmean(array**2)) for key, array in values.items()}
    figures = {"rms": rms["within"], "before x": rms["before"] / rms["within"], "after x": rms["after"] / rms["within"]}
    figures["kept"] = np.isfinite(values["after"]).sum() / n_vectors
    return Table(
        f"Pairs across orbits in the {name} range",
        "Below 100 m/yr: the RMS error of pairs up to 50 days within an orbit [m], and that across orbits per it.",
        [
            Row(
                "each withheld in turn",
                {key: float(value) for key, value in figures.items()},
                [Limit("after x", high=1.3)],
            )
        ],
    )


if __name__ == "__main__":
    sys.exit(report.program(__doc__ or "", tables, lambda quick: iter(()), None))
