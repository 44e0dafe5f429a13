"""Scores of a region's mosaic and table against the truth of a synthetic range."""

from typing import Any

import numpy as np
import pandas as pd
import shapely
import xarray as xr
from numpy.typing import NDArray

from ogive.core import grid as grids
from ogive.testing.ranges.archive import SyntheticRange
from ogive.testing.ranges.flow import Flow

MARGIN_M = 200.0
"""Only cells so far inside the outlines are scored."""
SPEED_CLASSES = (0.0, 20.0, 50.0, 100.0, 200.0, 500.0, np.inf)
"""Edges of the classes of speed [meter/year]."""
WIDTH_CLASSES = (0.0, 100.0, 150.0, 250.0, 400.0, 800.0, np.inf)
"""Edges of the classes of a glacier's largest width [m]."""
WRONG_FRACTION, WRONG_M_YR = 0.2, 3.0
"""A vector is wrong if it is off by more than both."""
RIGHT_FRACTION, RIGHT_M_YR = 0.05, 1.0
"""The median of a glacier is right if it is within either."""


def compare_cells(truth: SyntheticRange, mosaic: xr.Dataset, margin: float = MARGIN_M) -> pd.DataFrame:
    """Return a row for each year and inner cell: `row`, `column`, `speed`, errors `dx`, `dy` and stated ones."""
    crs = str(grids.geobox_of(mosaic).crs)
    x, y = np.meshgrid(mosaic["x"].values, mosaic["y"].values)
    inner = shapely.union_all(truth.glaciers.to_crs(crs).buffer(-margin).to_numpy())
    rows, columns = np.nonzero(shapely.contains_xy(inner, x, y))
    vx, vy = truth.velocity(x[rows, columns], y[rows, columns], crs)
    values = {name: mosaic[name].values[:, rows, columns] for name in ("vx", "vy", "vx_error", "vy_error", "quality")}
    cells = {"row": rows, "column": columns, "true_vx": vx, "true_vy": vy, "speed": np.hypot(vx, vy)}
    table = pd.concat(
        pd.DataFrame({"year": year, **cells, **{name: array[k] for name, array in values.items()}})
        for k, year in enumerate(mosaic["year"].values)
    )
    return table.assign(dx=table["vx"] - table["true_vx"], dy=table["vy"] - table["true_vy"]).reset_index(drop=True)


def score_cells(cells: pd.DataFrame) -> dict[str, float]:
    """Score rows of `compare_cells`.

    Returns
    -------
    dict
        `cells`; the shares that are `valid` and, of these, `wrong`; `bias` of the speed and `rmse` of the vector, and
        the median `width` of 1 sigma [meter/year]; `coverage` of the components by their 95 % intervals; and `turn`,
        the median angle between measured and true flow [degrees].
    """
    valid = cells[cells["vx"].notna()]
    miss = np.hypot(valid["dx"], valid["dy"])
    z = np.abs(valid[["dx", "dy"]].to_numpy() / valid[["vx_error", "vy_error"]].to_numpy())
    turn = np.angle((valid["vx"] + 1j * valid["vy"]) / (valid["true_vx"] + 1j * valid["true_vy"]), deg=True)
    return {
        "cells": len(cells),
        "valid": len(valid) / len(cells),
        "wrong": float((miss > np.maximum(WRONG_FRACTION * valid["speed"], WRONG_M_YR)).mean()),
        "bias": float((np.hypot(valid["vx"], valid["vy"]) - valid["speed"]).mean()),
        "rmse": float(np.sqrt((miss**2).mean())),
        "width": float(pd.Series(valid[["vx_error", "vy_error"]].to_numpy().ravel()).median()),
        "coverage": float(pd.Series(z.ravel() <= 1.96).mean()),
        "turn": float(pd.Series(turn).median()),
    }


def score_classes(cells: pd.DataFrame) -> pd.DataFrame:
    """Return `score_cells` for each class of speed that has cells."""
    classes = cells.groupby(pd.cut(cells["speed"], list(SPEED_CLASSES)), observed=True)
    return pd.DataFrame({str(name): score_cells(rows) for name, rows in classes}).T


def score_glaciers(truth: SyntheticRange, glaciers: pd.DataFrame) -> pd.DataFrame:
    """Return a region's table with the `true` median of each glacier, and whether the row `is_right`."""
    medians = truth.truth(MARGIN_M).set_index("id")["v_median"]
    table = pd.DataFrame(glaciers[["id", "year", "v_median", "v_error"]]).assign(true=glaciers["id"].map(medians))
    miss = (table["v_median"] - table["true"]).abs()
    return table.assign(is_right=miss <= np.maximum(RIGHT_FRACTION * table["true"], RIGHT_M_YR))


def score_widths(truth: SyntheticRange, glaciers: pd.DataFrame) -> pd.DataFrame:
    """Score the means of whole glaciers in a region's table, for each class of width that has glaciers.

    Returns
    -------
    pd.DataFrame
        The number of `glaciers`, and the share of their rows that is `valid`; `mean miss`, `rms miss` and the median
        `stated` 1 sigma, as parts of the true mean; and the `coverage` by the 95 % intervals.
    """
    widths = [2 * flow.half_width if isinstance(flow, Flow) else flow.width for flow in truth.flows]
    table = truth.truth(0.0).assign(width=widths).merge(glaciers[["id", "v_whole", "v_whole_error"]])

    def score(rows: pd.DataFrame) -> dict[str, float]:
        valid = rows.dropna()
        miss = valid["v_whole"] / valid["v_mean"] - 1
        stated = valid["v_whole_error"] / valid["v_mean"]
        return {
            "glaciers": rows["id"].nunique(),
            "valid": len(valid) / len(rows),
            "mean miss": miss.mean(),
            "rms miss": (miss**2).mean() ** 0.5,
            "stated": stated.median(),
            "coverage": (miss.abs() <= 1.96 * stated).mean(),
        }

    classes = table.groupby(pd.cut(table["width"], list(WIDTH_CLASSES)), observed=True)
    return pd.DataFrame({str(name): score(rows) for name, rows in classes}).T


def score_borders(cells: pd.DataFrame, owner: NDArray[Any]) -> pd.DataFrame:
    """Score the steps between neighbouring cells, beyond those of the truth, across borders of units and elsewhere.

    Parameters
    ----------
    cells : pd.DataFrame
        From `compare_cells`.
    owner : (y, x)
        A label for the units behind each cell.

    Returns
    -------
    pd.DataFrame
        Rows "across" and "within": the number of `steps`, their `rms` [meter/year], the same in units of the stated
        error of one cell (`rms_per_error`), and the `coverage` by 1.96 times that error.
    """
    cells = cells[cells["vx"].notna()].assign(owner=lambda table: owner[table["row"], table["column"]])
    joined = pd.concat(
        cells.merge(cells.assign(**{axis: cells[axis] + 1}), on=["year", "row", "column"], suffixes=("", "2"))
        for axis in ("row", "column")
    )
    steps = joined[["dx", "dy"]].to_numpy() - joined[["dx2", "dy2"]].to_numpy()
    z = steps / np.maximum(joined[["vx_error", "vy_error"]].to_numpy(), joined[["vx_error2", "vy_error2"]].to_numpy())
    is_across = (joined["owner"] != joined["owner2"]).to_numpy()
    return pd.DataFrame(
        {
            name: {
                "steps": int(rows.sum()),
                "rms": np.sqrt(np.mean(steps[rows] ** 2)),
                "rms_per_error": np.sqrt(np.mean(z[rows] ** 2)),
                "coverage": np.mean(np.abs(z[rows]) <= 1.96),
            }
            for name, rows in (("across", is_across), ("within", ~is_across))
        }
    ).T
