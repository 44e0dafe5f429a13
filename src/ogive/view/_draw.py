"""The parts of a map: values, ground, outlines, places and the colour bar, and a figure of them all."""

from collections.abc import Mapping, Sequence
from typing import Any, cast

import numpy as np
import shapely
import xarray as xr
from matplotlib.axes import Axes
from matplotlib.cm import ScalarMappable
from matplotlib.collections import LineCollection
from matplotlib.colors import LogNorm, Normalize, to_rgba
from matplotlib.figure import Figure
from matplotlib.image import AxesImage
from matplotlib.lines import Line2D
from matplotlib.patches import Patch, Rectangle
from matplotlib.ticker import FuncFormatter, LogLocator, NullLocator
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from rasterio.features import shapes as trace_shapes
from rasterio.features import sieve
from scipy.ndimage import binary_opening

from .._advice import advise
from ..core import grid
from ..core._velocity import not_asked
from ..errors import GridError
from . import style
from ._arrows import arrows_on, draw_arrows
from ._colours import Colours, choose_colours
from ._doubt import draw_dots, explain_dots
from ._mosaic import GROUND, SEASONAL_MEAN, Remarks, choose_dotted, draw_remarks
from ._panels import Panels
from ._setting import Setting, read_outlines
from ._significance import UNCERTAIN, find_significant, find_uncertain

Doubts = Mapping[str, NDArray[np.bool_] | None]
"""Cells to dot, by the legend's words for them."""
_OPACITY_ON_ICE = 0.85
"""The opacity of a map over an image: crevasses show through, and the colours stay close to those of the
bar."""
_SPECK = np.ones((2, 2), np.bool_)
"""Uncertain cells that fill no such square are specks on the ground."""
_SMALLEST_EDGED = 0.001
"""Specks and holes below this share of a map get no line around them."""
_IMAGE_GREY = "#c8c8c8"
"""The colour that stands for the background image in a legend."""


def value_figure(
    values: NDArray[Any],
    colours: str,
    norm: Normalize,
    label: str,
    title: str,
    setting: Setting,
    *,
    vectors: tuple[NDArray[Any], NDArray[Any]] | None = None,
    errors: NDArray[Any] | None = None,
    remarks: Remarks | None = None,
    doubts: Doubts,
) -> Figure:
    """Draw and save a map of any number with its colour bar, and arrows where `vectors` show motion.

    `vectors` are `vx` and `vy`. With the `errors` of a speed, noise is dotted and gets no arrows. `doubts` are further
    cells to dot.
    """
    values = setting.clip_values(values)
    colouring = choose_colours(colours, norm, label, setting.options)
    panel = Panels.for_map(setting.options, setting.frame)
    (ax,) = panel.axes
    image, entries = draw_values(ax, values, colouring, setting, errors=errors, remarks=remarks, doubts=doubts)
    if colouring.has_bar:
        colour_bar(panel.figure, ax, image, label, values)
    if vectors is not None:
        arrows = arrows_on(setting.geobox, *vectors, colouring.norm, errors=errors, setting=setting)
        if arrows.x.size:
            entry = draw_arrows(ax, arrows, abs(setting.geobox.resolution.x))
            entries += [] if setting.for_print else [entry]
    finish_map(panel, title, entries, weigh_cells(values, setting), setting)
    return panel.save()


def draw_values(
    ax: Axes,
    values: NDArray[Any],
    colours: Colours,
    setting: Setting,
    *,
    errors: NDArray[Any] | None,
    remarks: Remarks | None,
    doubts: Doubts,
) -> tuple[AxesImage, list[Any]]:
    """Draw the ground, the values and their marks; return the image of the values, and the entries of the legend."""
    geobox = setting.geobox
    valid = np.isfinite(values)
    uncertain = find_uncertain(values, errors, colours.norm)
    is_bare = valid & _find_bare_ground(values, errors, uncertain, setting)
    # Most of a mosaic is ground without ice, which is no gap.
    entries: list[Any] = [] if remarks and setting.background is None else draw_ground(ax, valid, is_bare, setting)
    opacity = choose_opacity(values, colours.norm, setting, hides_ground=errors is not None)
    image = draw(ax, np.where(is_bare, np.nan, values), geobox, cmap=colours.cmap, norm=colours.norm, alpha=opacity)
    if setting.shows_scene:
        # Programs take `images[0]` for the values, unless they have asked for a background.
        scene = ax.images[-2]
        scene.remove()
        ax.add_image(scene)
    if setting.background is not None and setting.outlines is None and not remarks:
        _draw_edge(ax, valid & ~is_bare, geobox)
    if remarks:
        remarks = remarks if setting.inside is None else Remarks(*(mask & setting.inside for mask in remarks))
        entries = draw_remarks(ax, geobox, remarks, valid, shares=not setting.for_print)
        doubts = {**doubts, SEASONAL_MEAN: choose_dotted(remarks.seasonal, valid)}
    return image, entries + draw_doubt(ax, image, {UNCERTAIN: uncertain, **doubts}, valid & ~is_bare, setting)


def _draw_edge(ax: Axes, is_coloured: NDArray[np.bool_], geobox: GeoBox) -> None:
    """Draw a hairline around the larger coloured areas. In grey print, nothing else tells them from the image."""
    if is_coloured.all() or not is_coloured.any():
        return
    areas = sieve(is_coloured.astype(np.uint8), max(1, int(_SMALLEST_EDGED * is_coloured.size)))
    polygons = trace_shapes(areas, areas > 0, transform=geobox.affine)
    rings = [ring for polygon, _ in polygons for ring in polygon["coordinates"]]
    ax.add_collection(LineCollection(rings, colors="0.15", linewidths=0.3, zorder=3), autolim=False)


def _find_bare_ground(
    speed: NDArray[Any], errors: NDArray[Any] | None, uncertain: NDArray[np.bool_] | None, setting: Setting
) -> NDArray[np.bool_]:
    """Find the cells in which the image shows instead of a speed, because they are no ice and show no motion."""
    is_clipped = setting.inside is not None and not setting.hides_not_asked
    if uncertain is None or setting.background is None or setting.opacity is not None or is_clipped:
        return np.zeros(speed.shape, np.bool_)
    # Without outlines, any cell may be ice that is neither stable ground nor known to be slow, unless it is a speck.
    unknown = uncertain if setting.rock is None else uncertain & ~setting.rock
    is_moving = find_significant(speed, errors)
    may_be_ice = binary_opening(unknown | is_moving, _SPECK) if setting.ice is None else setting.ice
    return np.asarray(~may_be_ice & ~is_moving)


def draw_doubt(ax: Axes, image: AxesImage, doubts: Doubts, valid: NDArray[np.bool_], setting: Setting) -> list[Patch]:
    """Dot the doubtful cells that have a value; return one entry of the legend for them all, if there are any."""
    drawn = {words: cells & valid for words, cells in doubts.items() if cells is not None and (cells & valid).any()}
    if not drawn:
        return []
    doubtful = np.logical_or.reduce(list(drawn.values()))
    draw_dots(ax, setting.geobox, doubtful, setting.frame, image)
    meaning = (", or " if setting.options.get("ax") is None else ",\nor ").join(drawn)
    has_share = not setting.for_print
    if setting.ice is not None and (valid & setting.ice).any():
        return [explain_dots(meaning, doubtful & setting.ice, valid & setting.ice, share=has_share, of="ice")]
    return [explain_dots(meaning, doubtful, valid, share=has_share)]


def choose_opacity(values: NDArray[Any], norm: Normalize, setting: Setting, *, hides_ground: bool = False) -> Any:
    """Return the opacity of the colours: one number, one for each cell, or None for opaque ones."""
    if setting.opacity is not None or setting.background is None:
        return setting.opacity
    if hides_ground or setting.inside is not None or float(norm.vmin or 0.0) < 0:
        return _OPACITY_ON_ICE
    # The background shows through still ground, while moving ice keeps the colours of the bar.
    return np.interp(np.nan_to_num(np.ma.filled(norm(visible(values, norm)), 0.0)), (0.0, 0.5), (0.55, 0.95))


def draw_ground(ax: Axes, valid: NDArray[np.bool_], is_bare: NDArray[np.bool_], setting: Setting) -> list[Patch]:
    """Draw the ground under a map; return its legend entry, if it shows and needs one."""
    inside = setting.inside
    gaps = ~valid if inside is None else ~valid[inside]
    label = f"no valid velocity ({percent(float(gaps.mean()))})"
    if setting.ice is not None and (ice := setting.ice if inside is None else setting.ice & inside).any():
        label = f"no valid velocity ({percent(float((~valid[ice]).mean()))} of the ice)"
    if setting.background is not None:
        _draw_background(ax, setting.background, setting.geobox)
        reasons = [words for words, cells in (("no motion seen", is_bare), (label, gaps)) if cells.any()]
        entry = Patch(fc=_IMAGE_GREY, label=f"image: {', or '.join(reasons)}")
        return [entry] if reasons and not setting.for_print else []
    label = "no data" if setting.for_print else label
    if inside is None:
        entry = draw_invalid(ax, setting.geobox, label)
    else:
        ax.set_facecolor(GROUND)
        grey = np.where((inside & ~valid)[..., None], to_rgba(style.INVALID), 0.0)
        ax.imshow(grey, extent=style.extent(setting.geobox), interpolation="nearest", zorder=1)
        entry = Patch(fc=style.INVALID, label=label)
    return [entry] if gaps.any() else []


def weigh_cells(values: NDArray[Any], setting: Setting) -> NDArray[Any]:
    """Return how much each cell is worth seeing: on the ice, the size of its value. Without outlines, all are alike."""
    is_valid = np.isfinite(values)
    if setting.ice is None:
        return np.asarray(is_valid)
    return np.where(is_valid & setting.ice, np.abs(values), 0)


def finish_map(
    panel: Panels,
    title: str,
    entries: list[Any],
    weights: NDArray[Any],
    setting: Setting,
    *,
    outline_colour: str = style.OUTLINE,
) -> None:
    """Draw outlines, title, legend and axes; and scale bar and north arrow where they hide least of the `weights`."""
    (ax,) = panel.axes
    if setting.not_asked_share >= not_asked.MIN_SHARE and not setting.for_print:
        entries = [*entries, _explain_not_asked(setting)]
    if setting.outlines is not None:
        entry = draw_outlines(ax, setting.geobox, setting.outlines, outline_colour)
        entries = entries if setting.for_print else [*entries, entry]
    ax.set_title(", ".join(filter(None, (setting.place.replace("$", r"\$"), title))), fontsize=10)
    style.decorate(ax, setting.frame, weights[setting.window], is_panel=setting.options.get("ax") is not None)
    panel.add_legend(entries=entries)


def _explain_not_asked(setting: Setting) -> Patch:
    """Return the legend's entry for cells that were not matched, with a colour if the map tells them from its gaps."""
    label = f"{percent(setting.not_asked_share)} {not_asked.LABEL}"
    if not setting.hides_not_asked:
        return Patch(fc="none", label=label)
    return Patch(fc=GROUND if setting.background is None else _IMAGE_GREY, label=label)


def visible(values: NDArray[Any], norm: Normalize) -> NDArray[Any]:
    """Return values with nothing below the colours: a logarithmic scale would hide 0 like a missing value."""
    shown: NDArray[Any] = np.maximum(values, norm.vmin or 0.0)
    return shown


def draw(ax: Axes, values: NDArray[Any], geobox: GeoBox, *, norm: Normalize, **options: Any) -> AxesImage:
    """Draw numbers as colours on a map, transparent where there are none."""
    kind = {"extent": style.extent(geobox), "origin": "upper", "interpolation": "nearest", "zorder": 2}
    return ax.imshow(np.ma.masked_invalid(visible(values, norm)), norm=norm, **{**kind, **options})


def draw_grey(ax: Axes, image: xr.DataArray, *, pale: bool = False, zorder: int = 2) -> None:
    """Draw an image on its own grid, in grey unless it has three bands; `pale`: nothing darker than mid-grey."""
    geobox = grid.geobox_of(image)
    grey = image.isel(y=slice(None, None, -1)) if geobox.affine.e > 0 else image
    low, high = style.robust_limits(grey.values)
    norm = Normalize(low - (high - low) * pale, high)
    if grey.ndim == 2:
        draw(ax, grey.values, geobox, cmap="gray", norm=norm, zorder=zorder)
        return
    bands = np.clip(np.ma.filled(norm(grey.values), np.nan), 0, 1)
    picture = np.dstack([*np.nan_to_num(bands), np.isfinite(bands).all(0)])
    ax.imshow(picture, extent=style.extent(geobox), interpolation="nearest", zorder=zorder)


def draw_invalid(ax: Axes, geobox: GeoBox, label: str) -> Patch:
    """Draw hatched ground where the map is transparent; return its entry in the legend."""
    left, right, bottom, top = style.extent(geobox)
    ground = Rectangle((left, bottom), right - left, top - bottom, fc=style.INVALID, ec=style.INVALID_HATCH, lw=0)
    ground.set_hatch("////")
    ground.set_zorder(0)
    ax.add_patch(ground)
    return Patch(fc=style.INVALID, ec=style.INVALID_HATCH, hatch="////", lw=0, label=label)


def _draw_background(ax: Axes, background: xr.DataArray, geobox: GeoBox) -> None:
    if (crs := grid.geobox_of(background).crs) != geobox.crs:
        fix = advise("reproject it with {background.odc.reproject(...)}")
        raise GridError("background", rule=f"must be in {geobox.crs}", value=crs, fix=fix)
    # Black ground would shift the colours above it away from the colour bar, and pass for fast ice in grey print.
    draw_grey(ax, background, pale=True, zorder=1)


def draw_outlines(ax: Axes, geobox: GeoBox, outlines: Any, colour: str = style.OUTLINE) -> Line2D:
    """Draw outlines as lines; return their entry in the legend."""
    shapes = shapely.get_parts(shapely.get_parts(read_outlines(outlines, geobox)))
    edges = np.where(shapely.get_dimensions(shapes) == 2, shapely.boundary(shapes), shapes)
    rings = [ring for ring in shapely.get_parts(edges) if not ring.is_empty]
    lines = [shapely.get_coordinates(ring) for ring in rings]
    ax.add_collection(LineCollection(lines, colors=colour, linewidths=0.7, zorder=5), autolim=False)
    return Line2D([], [], color=colour, lw=1.2, label="outline")


def draw_places(ax: Axes, points: Mapping[str, tuple[float, float]], profile: Sequence[tuple[float, float]]) -> None:
    """Draw named points and the line of a profile on a finished map."""
    places = list(points.items())
    if profile:
        ax.plot(*zip(*profile), color=style.LINES[4], lw=1.4, zorder=6)
        places.append(("profile, 0 km", profile[0]))
    label = {"boxstyle": "round,pad=0.2", "fc": "white", "ec": "none", "alpha": 0.85}
    for name, place in places:
        side = 1 if place[0] < np.mean(ax.get_xlim()) else -1
        ax.plot(*place, "o", mfc=style.LINES[4], mec="black", ms=6, zorder=10)
        ax.annotate(
            name,
            place,
            (6 * side, 6),
            textcoords="offset points",
            ha="left" if side > 0 else "right",
            fontsize=8,
            bbox=label,
            zorder=10,
            parse_math=False,
        )


def colour_bar(figure: Figure, ax: Axes, image: ScalarMappable, label: str, values: NDArray[Any]) -> None:
    """Draw a bar as high as the map, with pointed ends where values lie beyond it."""
    finite = values[np.isfinite(values)]
    norm = image.norm
    low = float(cast(float, norm.vmin))
    high = float(cast(float, norm.vmax))
    under = bool((finite < low).any())
    over = bool((finite > high).any())
    extend = {(False, False): "neither", (True, False): "min", (False, True): "max", (True, True): "both"}[under, over]
    cax = ax.inset_axes((1.03, 0.0, 0.035, 1.0))
    bar = style.add_colour_bar(figure, image, label, cax=cax, extend=extend)
    if isinstance(norm, LogNorm):
        bar.ax.yaxis.set_major_locator(LogLocator(subs=(1.0, 2.0, 5.0)))
        bar.ax.yaxis.set_minor_locator(NullLocator())
        bar.ax.yaxis.set_major_formatter(FuncFormatter(lambda value, _: f"{value:g}"))


def percent(share: float, digits: int = 1) -> str:
    """Format a fraction as a percentage; with decimals, a tiny one does not read as zero."""
    return "< 0.1 %" if digits and 0 < share < 0.001 else f"{100 * share:.{digits}f} %"
