"""Pictures of a job: one tile tried before it, and the blocks that are done while it runs."""

import textwrap
from collections import Counter
from typing import Any, Unpack

import numpy as np
import xarray as xr
from matplotlib import colormaps
from matplotlib.axes import Axes
from matplotlib.collections import PatchCollection
from matplotlib.colors import Normalize, to_rgba
from matplotlib.figure import Figure
from matplotlib.patches import Patch, Rectangle

from .._advice import advise
from ..core import grid
from ..core._datasets import standard_input
from ..core._inputs.arguments import accepts_text
from ..core._runtime.words import format_count
from ..core._storage import open_ledger
from ..core._storage._ledger import is_done
from ..core._storage.drafts import DRAFT_SUFFIX
from ..core._storage.location import find_latest
from ..errors import ParameterError
from ..store import open_velocity
from . import style
from ._options import PageStyle, spell_out_options
from ._panels import Panels
from .maps import draw, draw_reasons, reason_patches, reasons, time_text

FAILED = "#D55E00"
_DONE = "Blues"
_REASONS = 2
"""Reasons of failed blocks that are printed; the rest is counted."""


@accepts_text
@spell_out_options
def block_map(store: Any, **options: Unpack[PageStyle]) -> Figure:
    """Map the progress of a store: the share of done blocks of every tile, and failed ones in orange with the reason.

    A tile is done when all its batches of pairs are.

    Parameters
    ----------
    store : path or URL
        Being written, stopped or finished; its ledger is read, no block.
    title : str, optional
        Default: how many blocks are done.
    path : path, optional
        Save the figure there.
    width_mm, ax
        As in `speed_map`.

    Raises
    ------
    StoreError
        Not an ogive store.
    """
    latest = find_latest(store)
    books, plan = open_ledger(latest)
    spans = plan.spans()
    rows = books.rows()
    done = {row["block"] for row in rows if is_done(row, plan, spans)}
    failed = {row["block"]: row for row in rows if row["status"] == "failed" and row["block"] in spans}
    tiles: dict[tuple[int, ...], list[str]] = {}
    for key in spans:
        tiles.setdefault(tuple(int(k) for k in key.split("."))[-2:], []).append(key)
    shown = latest.name if latest.name.endswith(DRAFT_SUFFIX) else store
    geobox = grid.geobox_of(open_velocity(shown, partial=True))
    left, _, _, top = style.extent(geobox)
    size = abs(geobox.resolution.x)
    panels = Panels.for_map(options, geobox)
    (ax,) = panels.axes
    patches = []
    shares = []
    broken = []
    for keys in tiles.values():
        y, x = (spans[keys[0]][dim] for dim in plan.dims[-2:])
        corner = (left + x[0] * size, top - y[1] * size)
        patches.append(Rectangle(corner, (x[1] - x[0]) * size, (y[1] - y[0]) * size))
        shares.append(sum(key in done for key in keys) / len(keys))
        broken.append(any(key in failed for key in keys))
    colours = colormaps[_DONE](0.1 + 0.65 * np.array(shares))
    colours[np.array(broken)] = to_rgba(FAILED)
    ax.add_collection(PatchCollection(patches, facecolors=colours, edgecolors="white", linewidths=1.2))
    for patch, share, bad in zip(patches, shares, broken, strict=True):
        _share_in(ax, patch, share, bad, len(patches))
    default = f"{len(done)} of {format_count(plan.count, 'block')} done" + (f", {len(failed)} failed" if failed else "")
    ax.set_title(options.get("title") or default, fontsize=11)
    style.decorate(ax, geobox, np.ones((4, 3), np.bool_))
    kinds: dict[str, Any] = {"done": colormaps[_DONE](0.75), "to do": colormaps[_DONE](0.1)}
    kinds |= {"with failed blocks": FAILED} if failed else {}
    panels.add_legend(entries=[Patch(fc=colour, label=kind) for kind, colour in kinds.items()])
    for k, line in enumerate(reversed(failures(list(failed.values())))):
        ax.annotate(line, (0, 1), (0, 22 + 11 * k), "axes fraction", "offset points", fontsize=7, color=FAILED)
    return panels.save()


def failures(rows: list[dict[str, Any]]) -> list[str]:
    """List why blocks failed, the most frequent reason first, in lines that fit below a title.

    Parameters
    ----------
    rows : list of dict
        Rows of the ledger: `error` and, where a scene could not be read, the `window` that is its own in every block.

    Examples
    --------
    >>> lost = {"error": "ReadError: scene a: no such tile, window 5 x 5. Fix: wait", "window": "5 x 5"}
    >>> failures([{"error": "MemoryError"}, lost, lost])
    ['2 blocks: ReadError: scene a: no such tile', '1 block: MemoryError']
    """
    reasons = [row["error"].replace(f", window {row.get('window')}", "").split(". Fix:")[0] for row in rows]
    order = Counter(reasons).most_common()
    words = [f"{format_count(n, 'block')}: {why}" for why, n in order[:_REASONS]]
    words += [f"and {format_count(len(order) - _REASONS, 'other reason')}"] if len(order) > _REASONS else []
    return [line for text in words for line in textwrap.wrap(text, 120)]


def _share_in(ax: Axes, patch: Rectangle, share: float, bad: bool, count: int) -> None:
    """Write the share in words, where there is room: colours alone tell a reader of black and white nothing."""
    if count > 150:
        return
    x = patch.get_x() + patch.get_width() / 2
    y = patch.get_y() + patch.get_height() / 2
    text = "failed" if bad else f"{100 * share:.0f} %"
    ink = "white" if bad or share > 0.6 else "0.25"
    ax.text(x, y, text, ha="center", va="center", fontsize=8 if count < 40 else 6, color=ink, zorder=9)


@standard_input()
@spell_out_options
def tile_map(tile: xr.Dataset, **options: Unpack[PageStyle]) -> Figure:
    """Draw a trial of one tile: vectors on image 1, correlation, and why vectors are missing.

    Parameters
    ----------
    tile : xr.Dataset
        From `try_tile`.
    title : str, optional
        Default: the dates, the share of valid vectors and their median speed.
    path : path, optional
        Save the figure there.
    width_mm, ax
        As in `speed_map`.

    Raises
    ------
    ParameterError
        Not the result of `try_tile`.
    """
    if "image" not in tile or tile.sizes.get("mid_date") != 1:
        raise ParameterError(
            "tile", rule="must come from try_tile", fix=advise("{try_tile(cube, pairs, kernel, x=..., y=...)}")
        )
    pair = tile.isel(mid_date=0)
    frame = style.extent(grid.geobox_of(pair))
    speed = pair["v"].values
    valid = np.isfinite(speed)
    title_height = 1.09 if options.get("ax") is None else None
    panels = Panels(options, (7.8, 3.5), 1, 3)
    figure, axes = panels.figure, panels.axes
    shown, geobox = reasons(tile)
    image = pair["image"].values  # in its own pixels, over the same ground
    draw(axes[0], image, geobox, norm=Normalize(*style.robust_limits(image)), cmap="gray")
    _draw_vectors(figure, axes[0], pair)
    axes[1].set_facecolor(style.INVALID)
    correlation = draw(axes[1], pair["corr"].values, geobox, norm=Normalize(0, 1), cmap="cividis")
    _bar_below(figure, axes[1], correlation, "Correlation at the peak")
    draw_reasons(axes[2], shown, geobox)
    below: dict[str, Any] = {"loc": "upper center", "bbox_to_anchor": (0.5, -0.01)}
    axes[2].legend(handles=reason_patches(shown, digits=0), fontsize=7, frameon=False, **below)
    for ax, text in zip(axes, ("Speed and direction", "Correlation", "Why there is no vector"), strict=True):
        ax.set_title(text, fontsize=9)
        ax.set_xlim(frame[:2])
        ax.set_ylim(frame[2:])
        ax.set_aspect("equal")
        ax.set_xticks([])
        ax.set_yticks([])
    median = f", median speed {np.median(speed[valid]):.0f} {style.SPEED_UNIT}" if valid.any() else ""
    default = f"{time_text(tile, 0)}: {100 * valid.mean():.0f} % of {valid.size} vectors valid{median}"
    panels.set_title(panels.choose_title(default), y=title_height)
    return panels.save()


def _draw_vectors(figure: Figure, ax: Axes, pair: xr.Dataset) -> None:
    speed = pair["v"].values
    valid = np.isfinite(speed)
    if not valid.any():
        return
    y, x = np.meshgrid(pair["y"].values, pair["x"].values, indexing="ij")
    size = abs(float(pair["x"][1] - pair["x"][0])) if pair.sizes["x"] > 1 else 1.0
    fastest = max(float(np.percentile(speed[valid], 95)), 1e-6)
    scale = fastest / (2.2 * size)
    arrows = ax.quiver(
        x[valid],
        y[valid],
        pair["vx"].values[valid],
        pair["vy"].values[valid],
        speed[valid],
        cmap=style.SPEED_COLOURS,
        norm=Normalize(0, fastest),
        angles="xy",
        scale_units="xy",
        scale=scale,
        width=0.006,
        zorder=3,
    )
    _bar_below(figure, ax, arrows, f"Speed ({style.SPEED_UNIT})")


def _bar_below(figure: Figure, ax: Axes, shown: Any, label: str) -> None:
    place = ax.inset_axes((0.0, -0.07, 1.0, 0.04))
    style.add_colour_bar(figure, shown, label, 8, cax=place, orientation="horizontal")
