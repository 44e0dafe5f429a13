"""Figures of velocities against stakes: all of them at once, and each through time."""

from collections.abc import Sequence
from typing import Unpack

import numpy as np
import pandas as pd
import xarray as xr
from matplotlib.axes import Axes
from matplotlib.collections import PatchCollection
from matplotlib.figure import Figure
from matplotlib.patches import Rectangle
from matplotlib.ticker import MaxNLocator
from numpy.typing import NDArray

from .._advice import advise
from ..core._datasets import standard_input
from ..core._datasets.lengths import convert_to_ground
from ..core._inputs.arguments import accepts_text
from ..core._runtime.words import format_count
from ..core._velocity import not_asked
from ..core._velocity.median_map import locate
from ..errors import ParameterError
from ..validate import summary
from ..validate._scores import WIDTH_95
from . import style
from ._options import PageStyle, spell_out_options
from ._panels import Panels
from ._units import SpeedUnit, read_unit
from .series import _draw_series

_INSIDE = style.LINES[0]
_OUTSIDE = style.LINES[1]
_UNKNOWN = "0.45"
_STAKE = "black"
_MOST_PANELS = 20
_SPEEDS = ("measured", "measured_error", "modelled", "modelled_error", "difference", "sigma")


@accepts_text
@spell_out_options
def stakes_scatter(table: pd.DataFrame, *, units: str = "m/yr", **options: Unpack[PageStyle]) -> Figure:
    """Plot the speed from images against that of stakes with 95 % error bars, and whether the errors are honest.

    The second panel, drawn where errors are known, compares the differences in units of their sigma with the normal
    distribution: a wider histogram means errors too small, a narrower one errors too large, a shifted one a bias.
    If `ax` is one Axes, it gets only the first panel.

    Parameters
    ----------
    table : pd.DataFrame
        The result of `ogive.validate.stakes`; rows without a difference are left out.
    title : str, optional
        Default: how many of the rows are shown.
    width_mm, path, ax, units
        As in `speed_map`.

    Raises
    ------
    ParameterError
        No row has a difference.
    """
    unit = read_unit(units)
    table = _read_table(table, unit)
    score = summary(table)
    if not score["count"]:
        raise ParameterError("table", rule="needs at least one difference", value=0, fix="see its column reason")
    shown = table[np.isfinite(table["difference"])]
    z = (shown["difference"] / shown["sigma"]).to_numpy(np.float64)
    honest = bool(np.isfinite(z).any()) and not isinstance(options.get("ax"), Axes)
    widths = [1.35, 1] if honest else [1]
    panels = Panels(options, (9.4 if honest else 5.6, 4.9), 1, len(widths), width_ratios=widths)
    axes = panels.axes
    _draw_scatter(axes[0], shown, z, unit)
    lines = [
        f"n = {score['count']:.0f}",
        f"bias {score['bias']:+.{unit.digits}f} {unit.name} (images minus stakes)",
        f"RMSE {score['rmse']:.{unit.digits}f} {unit.name}",
        f"NMAD {score['nmad']:.{unit.digits}f} {unit.name}",
    ]
    if np.isfinite(score["r"]):
        lines.append(f"r = {score['r']:.3f}")
    box = {"boxstyle": "round,pad=0.4", "fc": "white", "ec": "0.8", "alpha": 0.9}
    text = "\n".join(lines).replace("-", "−")
    axes[0].text(0.03, 0.97, text, transform=axes[0].transAxes, va="top", fontsize=8, bbox=box, zorder=8)
    if honest:
        _draw_honesty(axes[1], z[np.isfinite(z)], score)
    left_out = f", {score['rows'] - score['count']:.0f} without a velocity" if score["count"] < score["rows"] else ""
    panels.set_title(panels.choose_title(f"{format_count(int(score['count']), 'measurement')}{left_out}"))
    return panels.save()


def _read_table(table: pd.DataFrame, unit: SpeedUnit) -> pd.DataFrame:
    """Return a comparison with stakes in the unit of the figure."""
    if not {"measured", "modelled", "difference", "sigma"} <= set(getattr(table, "columns", ())):
        raise ParameterError("table", rule="must compare a velocity with stakes", fix="pass what validate.stakes gives")
    return table.assign(**{name: table[name] * unit.factor for name in _SPEEDS if name in table})


def _draw_scatter(ax: Axes, shown: pd.DataFrame, z: NDArray[np.float64], unit: SpeedUnit) -> None:
    """Draw points with their 95 % bars on equal axes, over the line of agreement."""
    measured, modelled = (shown[name].to_numpy(np.float64) for name in ("measured", "modelled"))
    bars = [WIDTH_95 * np.nan_to_num(shown[f"{name}_error"].to_numpy(np.float64)) for name in ("measured", "modelled")]
    values = np.concatenate([measured - bars[0], measured + bars[0], modelled - bars[1], modelled + bars[1]])
    # One wild bar of many must not squash the points.
    beyond = 2 if values.size > 100 else 0
    ends = np.concatenate([measured, modelled, np.percentile(values, (beyond, 100 - beyond))])
    margin = 0.06 * float(np.ptp(ends)) or 1.0
    low = float(ends.min()) - margin
    high = float(ends.max()) + margin
    low = 0.0 if low < 0.25 * high else low
    ax.plot([low, high], [low, high], color="0.3", lw=0.9, ls="--", zorder=2, label="agreement")
    faint = float(np.clip(9 / np.sqrt(len(shown)), 0.25, 0.9))
    kinds = (
        (np.abs(z) <= WIDTH_95, _INSIDE, "inside 95 %"),
        (np.abs(z) > WIDTH_95, _OUTSIDE, "outside 95 %"),
        (~np.isfinite(z), _UNKNOWN, "error not known"),
    )
    for of_kind, colour, label in kinds:
        if of_kind.any():
            ax.errorbar(
                measured[of_kind],
                modelled[of_kind],
                xerr=bars[0][of_kind],
                yerr=bars[1][of_kind],
                fmt="none",
                ecolor=colour,
                elinewidth=0.8,
                alpha=0.6 * faint,
                zorder=3,
            )
            ax.plot(
                measured[of_kind],
                modelled[of_kind],
                "o",
                color=colour,
                ms=4.5,
                mec="white",
                mew=0.4,
                alpha=max(faint, 0.6),
                zorder=5,
                label=f"{label} ({of_kind.sum()})",
            )
    ax.set_xlim(low, high)
    ax.set_ylim(low, high)
    ax.set_aspect("equal")
    style.graph_axes(ax, f"Speed at the stakes ({unit.name})", f"Speed from images ({unit.name})")
    ax.set_axisbelow(True)
    ax.legend(loc="lower right", fontsize=8, framealpha=0.9, edgecolor="0.8")


def _draw_honesty(ax: Axes, z: NDArray[np.float64], score: dict[str, float]) -> None:
    """Draw a histogram of difference / sigma under the normal curve; the outermost bars hold all beyond 4 sigma."""
    width = 0.5 if z.size >= 40 else 1.0
    edges = [float(e) for e in np.arange(-4.0 - width / 2, 4.0 + width, width)]
    ax.axvspan(-WIDTH_95, WIDTH_95, color="0.94", lw=0, zorder=0, label="95 % interval")
    ax.hist(np.clip(z, -4, 4), edges, color=_INSIDE, alpha=0.75, ec="white", lw=0.6, zorder=2, label="differences")
    x = np.linspace(edges[0], edges[-1], 201)
    normal = z.size * width * np.exp(-x * x / 2) / np.sqrt(2 * np.pi)
    ax.plot(x, normal, color="black", lw=1.2, zorder=3, label="expected")
    ax.set_xlim(edges[0], edges[-1])
    ax.set_ylim(0, 1.25 * ax.get_ylim()[1])
    ax.yaxis.set_major_locator(MaxNLocator(6, integer=True))
    ax.set_xlabel("Difference / sigma (ends: 4 and beyond)", fontsize=9)
    ax.set_ylabel("Measurements", fontsize=9)
    ax.tick_params(labelsize=8)
    shares = (f"{100 * score[f'coverage_{p}']:.0f} % within {w} sigma" for p, w in (("68", "1"), ("95", "1.96")))
    ax.set_title(", ".join(shares), fontsize=9)
    ax.legend(fontsize=8, frameon=False, loc="upper left")


@standard_input(directions="unused", series="times")
@spell_out_options
def stakes_series(
    series: xr.Dataset,
    table: pd.DataFrame,
    *,
    names: Sequence[str] | None = None,
    units: str = "m/yr",
    **options: Unpack[PageStyle],
) -> Figure:
    """Plot speed through time at each stake: the series with error bands, and measurements over their intervals.

    One panel for each name, of the cell in the middle of its positions.

    Parameters
    ----------
    series : xr.Dataset
        The series that the table was made with.
    table : pd.DataFrame
        The result of `ogive.validate.stakes`. Each measurement is a bar over its interval with a 95 % box, if its error
        is known; the speed from images in the same interval is the coloured bar, with its 95 % box.
    names : sequence of str, optional
        Which stakes, in this order; default all that lie on the grid.
    title, width_mm, path, ax, units
        As in `speed_map`.

    Raises
    ------
    ParameterError
        No stake on the grid, an unknown name, more than 20 panels.
    """
    series = convert_to_ground(series)
    unit = read_unit(units)
    table = _read_table(table, unit)
    usable = table[np.isfinite(table["modelled"]) | np.isfinite(table["measured"])]
    usable = usable[~table["reason"].isin(["off the grid", "no position", "no date", "t2 is not later than t1"])]
    wanted = list(dict.fromkeys(usable["name"])) if names is None else list(names)
    unknown = [name for name in wanted if name not in set(usable["name"])]
    if unknown or not 0 < len(wanted) <= _MOST_PANELS:
        rule = f"must be 1 to {_MOST_PANELS} stakes that lie on the grid"
        raise ParameterError("names", rule=rule, value=unknown or len(wanted), fix=advise("choose some with {names=}"))
    middle = usable.groupby("name")[["x", "y"]].median()
    points = {name: (float(middle.loc[name, "x"]), float(middle.loc[name, "y"])) for name in wanted}
    not_asked.warn_of_points("stakes_series", series, points)
    panels = Panels(options, (7.5, 0.9 + 2.2 * len(wanted)), len(wanted), sharex=True)
    for ax, name, row, column in zip(panels.axes, wanted, *locate(series, points)):
        stake = usable[usable["name"] == name]
        cell = series.isel(y=row, x=column).compute()
        cell = cell.assign({key: cell[key] * unit.factor for key in ("vx", "vy", "v_error") if key in cell})
        _draw_series(ax, cell)
        ends = [
            *_draw_bars(ax, stake, "modelled", style.LINES[1], 3.2, "from images, over the same interval, 95 % box"),
            *_draw_bars(ax, stake, "measured", _STAKE, 1.3, "measured, 95 % box"),
        ]
        _frame(ax, cell, ends)
        ax.set_title(name, fontsize=9, loc="left")
    panels.label_series(unit.relabel(style.SPEED_LABEL))
    panels.add_legend(3)
    if title := options.get("title"):
        panels.set_title(title)
    return panels.save()


def _draw_bars(ax: Axes, stake: pd.DataFrame, kind: str, colour: str, width: float, label: str) -> list[float]:
    """Draw a bar over each interval, and a 95 % box if its error is known; return the lowest and highest speed."""
    start, stop = (style.day_number(pd.DatetimeIndex(stake[name])) for name in ("t1", "t2"))
    v = stake[kind].to_numpy(np.float64)
    half = WIDTH_95 * np.nan_to_num(stake[f"{kind}_error"].to_numpy(np.float64))
    good = np.isfinite(v)
    if not good.any():
        return []
    ax.hlines(v[good], start[good], stop[good], color=colour, lw=width, zorder=6, label=label)
    boxes = [Rectangle((a, b - h), c - a, 2 * h) for a, b, c, h in zip(start[good], v[good], stop[good], half[good])]
    ax.add_collection(PatchCollection(boxes, facecolor=colour, alpha=0.22, lw=0, zorder=4))
    return [float(np.min(v[good] - half[good])), float(np.max(v[good] + half[good]))]


def _frame(ax: Axes, cell: xr.Dataset, ends: list[float]) -> None:
    """Set limits that show line, bands and boxes, from zero if that costs little; a wild band must not squash them."""
    v = np.hypot(cell["vx"].values, cell["vy"].values).astype(np.float64)
    half = (
        WIDTH_95 * np.nan_to_num(cell["v_error"].values.astype(np.float64)) if "v_error" in cell else np.zeros(v.size)
    )
    good = np.isfinite(v)
    if good.any():
        bands = np.percentile(v[good] - half[good], 5), np.percentile(v[good] + half[good], 95)
        ends = [*ends, float(v[good].min()), float(v[good].max()), *map(float, bands)]
    low = min(ends)
    high = max(ends)
    margin = 0.08 * (high - low) or 1.0
    ax.set_ylim(0.0 if low - margin < 0.3 * high else low - margin, high + margin)
    style.graph_axes(ax)
