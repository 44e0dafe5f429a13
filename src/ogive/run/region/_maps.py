"""The maps of a region's report: the speed of one year, and where it is seasonal, incomplete or missing.

Both are drawn from the finest level of the pyramid that fits the picture, so their cost does not grow with the region.
"""

from typing import Any, NamedTuple

import geopandas as gpd
import numpy as np
import pyproj
import rasterio.features
import shapely
from matplotlib import colormaps, font_manager
from matplotlib.artist import Artist
from matplotlib.axes import Axes
from matplotlib.collections import LineCollection
from matplotlib.colors import ListedColormap, LogNorm, Normalize
from matplotlib.figure import Figure
from matplotlib.lines import Line2D
from matplotlib.patches import FancyBboxPatch, Patch
from matplotlib.ticker import MaxNLocator
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from scipy import ndimage

from ...core._crs import get_transformer
from ...products.regional._store import MosaicStore
from ...products.regional.layout import Quality
from ...view import maps, style
from ...view._doubt import draw_dots, explain_dots
from ...view._significance import UNCERTAIN, find_significant, find_uncertain, widen_stuck_errors

MAP_CELLS = 1000
"""Most cells along a side of a map. Each cell is then about two pixels wide in the picture, so none is lost."""
_MAP_INCHES = 9.5
_OUTLINE_CELLS = 20
"""Least length [cells] of a glacier whose outline is drawn on a coarsened map. A shorter one would vanish under it."""
_MAX_LABELS = 40
_EDGE = "#4a4a4a"
_FAILED = style.LINES[1]
STATES = {
    "annual mean": style.LINES[0],
    "annual mean, without stable ground": style.LINES[5],
    "mean of a season": "#F0C800",
    "incomplete: a unit failed": _FAILED,
    "no value": style.INVALID,
}
"""The states of a cell of ice, and their colours."""
_ANNUAL, _UNREGISTERED, _SEASONAL, _INCOMPLETE, _NO_VALUE = range(len(STATES))
"""The positions of the states in `STATES`."""
_NO_ICE = -1


class RangeMap(NamedTuple):
    """One year of a mosaic at the resolution of a picture."""

    grid: GeoBox
    level: int
    """The level of the mosaic's pyramid; 0 is the full resolution."""
    speed: NDArray[np.float32]
    """(y, x): the speed [meter/year], NaN outside the outlines."""
    state: NDArray[np.int8]
    """(y, x): the position in `STATES`, or -1 where there is no ice."""
    outlines: NDArray[np.object_]
    """The outlines that are large enough to be drawn, in the coordinates of the grid."""
    error: NDArray[np.float32]
    """(y, x): the error of the speed, 1 sigma [meter/year]; infinite where a speed near zero may be false."""


def read_map(store: MosaicStore, year: int, outlines: gpd.GeoSeries) -> RangeMap:
    """Read a year from the finest level that has at most `MAP_CELLS` along each side."""
    level = next(level for level in store.levels if max(level.grid.shape) <= MAP_CELLS)
    grid = level.grid
    index = level.years.index(year)
    speed = np.full(tuple(grid.shape), np.nan, np.float32)
    quality = np.zeros(tuple(grid.shape), np.uint8)
    error = speed.copy()
    reduction = 2**level.number
    for tile in sorted({(row // reduction, column // reduction) for row, column in store.tiles}):
        spans = level.spans(tile)
        values = level.read(tile, ["v", "v_error", "quality"])
        cells = (slice(*spans["y"]), slice(*spans["x"]))
        speed[cells] = values["v"][index]
        error[cells] = values["v_error"][index]
        quality[cells] = values["quality"][index]
    is_rim = (quality & Quality.RIM) > 0
    is_incomplete = (quality & Quality.INCOMPLETE) > 0
    speed[is_rim] = np.nan
    error = widen_stuck_errors(speed, error, quality)

    shapes = outlines[~(outlines.isna() | outlines.is_empty)].to_crs(str(grid.crs)).to_numpy()
    left, bottom, right, top = shapely.bounds(shapes).T
    is_large = np.maximum(right - left, top - bottom) >= _OUTLINE_CELLS * abs(grid.resolution.x)
    has_value = np.isfinite(speed)
    is_ice = has_value | is_incomplete
    if len(shapes):
        # The points keep glaciers that cover the centre of no cell.
        marks = [*shapes[shapely.area(shapes) > grid.resolution.x**2], *shapely.point_on_surface(shapes)]
        is_ice |= rasterio.features.rasterize(marks, speed.shape, transform=grid.affine, dtype="uint8") > 0
    # The first case that applies decides.
    cases = {
        _NO_ICE: ~is_ice | is_rim,
        _INCOMPLETE: is_incomplete,
        _NO_VALUE: ~has_value,
        _SEASONAL: (quality & Quality.SEASONAL) > 0,
        _UNREGISTERED: (quality & Quality.NO_STABLE_GROUND) > 0,
    }
    state = np.select(list(cases.values()), list(cases), _ANNUAL).astype(np.int8)
    drawn_outlines = shapes[is_large] if level.number else shapes
    return RangeMap(grid=grid, level=level.number, speed=speed, state=state, outlines=drawn_outlines, error=error)


def draw_speed(shown: RangeMap, title: str, subtitle: str) -> Figure:
    """Draw the speed on a logarithmic scale. Unmeasured ice is grey, and uncertain cells are dotted."""
    figure, ax = _start_map(shown, title, subtitle)
    gaps = np.where((shown.state >= 0) & np.isnan(shown.speed), 0.0, np.nan)
    maps.draw(ax, gaps, shown.grid, norm=Normalize(0, 1), cmap=ListedColormap([style.INVALID]))
    entries = [Line2D([], [], color=_EDGE, lw=0.8, label="edge of the ice"), Patch(fc=style.INVALID, label="no value")]
    valid = np.isfinite(shown.speed)
    if valid.any():
        moving = shown.speed[find_significant(shown.speed, shown.error)]
        # Most of a range is slow and little is fast, so the scale is wider than in the map of one glacier.
        fastest = float(np.percentile(moving, 99.9)) if moving.size else 0.0
        high = style.nice_above(max(10.0, fastest))
        # Drop the palest colours, in which a small glacier would not show on white ground.
        colours = ListedColormap(colormaps[style.SPEED_COLOURS](np.linspace(0.1, 1, 256)))
        norm = LogNorm(1, high)
        image = maps.draw(ax, shown.speed, shown.grid, norm=norm, cmap=colours)
        maps.colour_bar(figure, ax, image, style.SPEED_LABEL, shown.speed)
        uncertain = find_uncertain(shown.speed, shown.error, norm)
        if uncertain is not None and uncertain.any():
            draw_dots(ax, shown.grid, uncertain, shown.grid, image)
            entries.append(explain_dots(UNCERTAIN, uncertain, valid))
    style.legend_below(figure, entries)
    return figure


def draw_states(shown: RangeMap, units: gpd.GeoDataFrame, subtitle: str) -> Figure:
    """Draw each cell of ice in the colour of its state in `STATES`, and the borders and names of the units."""
    figure, ax = _start_map(shown, "", subtitle)
    states = np.where(shown.state >= 0, shown.state, np.nan)
    colours = ListedColormap(list(STATES.values()))
    maps.draw(ax, states, shown.grid, norm=Normalize(-0.5, len(STATES) - 0.5), cmap=colours)
    entries: list[Artist] = [Patch(fc=colour, label=label) for label, colour in STATES.items()]

    # The buffer closes the cut at 180 degrees.
    footprints = units.geometry.segmentize(0.1).to_crs(str(shown.grid.crs)).buffer(1.0, join_style="mitre").to_numpy()
    status = units["status"].to_numpy()
    lines: dict[str, dict[str, Any]] = {
        "done": {"color": "0.3", "alpha": 0.5, "linewidth": 0.4, "label": "unit"},
        "skipped": {"color": "0.2", "linewidth": 0.8, "linestyle": ":", "label": "skipped unit"},
        "failed": {"color": _FAILED, "linewidth": 1.3, "label": "failed unit"},
    }
    for name, line in lines.items():
        if (status == name).any():
            ax.add_collection(LineCollection(_list_rings(footprints[status == name]), zorder=6, **line), autolim=False)
            entries.append(Line2D([], [], **line))
    _label_units(ax, shown.grid, units, footprints)
    style.legend_below(figure, entries)
    return figure


def _label_units(ax: Axes, grid: GeoBox, units: gpd.GeoDataFrame, footprints: NDArray[np.object_]) -> None:
    """Label each unit at its upper left corner on the map. If there are many units, label only those that failed."""
    status = units["status"].to_numpy()
    frame = shapely.box(*grid.boundingbox.bbox)
    named = np.arange(len(units)) if len(units) <= _MAX_LABELS else np.flatnonzero(status == "failed")[:_MAX_LABELS]
    # Units that cover the whole map share a corner, and so a label.
    units_by_corner: dict[tuple[float, float], list[int]] = {}
    for index in named:
        visible = footprints[index].intersection(frame)
        if not visible.is_empty:
            points = shapely.get_coordinates(visible).round()
            upper_left = points[np.argmax(points[:, 1] - points[:, 0])]
            units_by_corner.setdefault(tuple(upper_left), []).append(index)
    for corner, members in units_by_corner.items():
        ax.annotate(
            ", ".join(units["unit"].iloc[members].astype(str)),
            corner,
            (3, -3),
            textcoords="offset points",
            va="top",
            fontsize=7,
            color=_FAILED if (status[members] == "failed").all() else "0.2",
            bbox={"fc": "white", "ec": "none", "alpha": 0.8, "pad": 1},
            annotation_clip=False,
            in_layout=False,
            parse_math=False,
            zorder=7,
        )


def _start_map(shown: RangeMap, title: str, subtitle: str) -> tuple[Figure, Axes]:
    """Return a figure with coordinates, scale bar, graticule and the edges of the ice."""
    aspect = style.page_aspect(shown.grid)
    width = _MAP_INCHES / max(1.0, aspect)
    figure = style.new_figure(width + 1.8, width * aspect + 1.5)
    ax = figure.add_subplot()
    default_font = font_manager.get_font(font_manager.findfont(font_manager.FontProperties()))
    letters = default_font.get_charmap()
    # A title in a script that the font lacks would be a row of boxes.
    heading = [title[:80]] if title and all(ord(letter) in letters for letter in title) else []
    ax.set_title("\n".join([*heading, subtitle]), loc="left", fontsize=11, parse_math=False)
    if shown.level:
        # Half a cell of dark ground around the ice shows the smallest glaciers, and covers no value.
        halo = ndimage.binary_dilation((shown.state >= 0).repeat(2, 0).repeat(2, 1))
        picture = np.where(halo[..., None], np.array([110, 110, 110, 255], np.uint8), np.uint8(0))
        ax.imshow(picture, extent=style.extent(shown.grid), interpolation="nearest", zorder=1)
    outlines = LineCollection(_list_rings(shown.outlines), colors=_EDGE, linewidths=0.3, zorder=5)
    ax.add_collection(outlines, autolim=False)
    _draw_graticule(ax, shown.grid)
    style.decorate(ax, shown.grid, shown.state >= 0)
    ax.set_xlabel(ax.get_xlabel().replace(style.crs_text(shown.grid), describe_crs(shown.grid)), fontsize=9)
    # The background of the scale bar must not hide a glacier.
    for background in ax.findobj(lambda artist: isinstance(artist, FancyBboxPatch)):
        background.set_zorder(0.5)
    return figure, ax


def _list_rings(shapes: NDArray[np.object_]) -> list[NDArray[np.float64]]:
    """Return the vertices of all outer and inner rings of the polygons."""
    return [shapely.get_coordinates(ring) for ring in shapely.get_rings(shapely.get_parts(shapes))]


def _draw_graticule(ax: Axes, grid: GeoBox) -> None:
    """Draw labelled parallels and meridians under the map; around a pole only the parallels."""
    left, right, bottom, top = style.extent(grid)
    x, y = np.meshgrid(np.linspace(left, right, 61), np.linspace(bottom, top, 61))
    lon, lat = get_transformer(str(grid.crs), 4326).transform(x, y)
    centre_lon = lon[30, 30]
    lon = (lon - centre_lon + 180) % 360 - 180 + centre_lon  # without a jump at 180 degrees
    for degrees, sides in ((lat, "NS"), (lon, "EW")):
        if not np.ptp(degrees) < 300:
            continue
        levels = np.asarray(MaxNLocator(5, steps=[1, 2, 5, 10]).tick_values(degrees.min(), degrees.max()))
        levels = levels[(levels > degrees.min()) & (levels < degrees.max())]
        lines = ax.contour(x, y, degrees, levels, colors="0.82", linewidths=0.5, linestyles="solid", zorder=0)
        # Parallels are labelled at their right ends, meridians at their lower ends, unless that is in a corner.
        for level, parts in zip(levels, lines.allsegs, strict=True):
            points = np.concatenate(parts)
            end = points[np.argmax(points[:, 0]) if sides == "NS" else np.argmin(points[:, 1])]
            if end[0] > left + 0.06 * (right - left) and end[1] < top - 0.04 * (top - bottom):
                label = ax.annotate(format_degrees(level, sides), end, (-2, 2), textcoords="offset points")
                label.set(ha="right", va="bottom", fontsize=7, color="0.4", in_layout=False, zorder=9)
                label.set_annotation_clip(False)


def describe_crs(grid: GeoBox) -> str:
    """Name the coordinate system of a grid. If it has no name, give its projection and centre.

    Examples
    --------
    >>> describe_crs(GeoBox.from_bbox((0, 0, 80, 80), "+proj=stere +lat_0=36 +lon_0=85 +datum=WGS84", resolution=80))
    'Stereographic at 36°N 85°E'
    """
    crs = pyproj.CRS.from_user_input(str(grid.crs))
    if crs.name != "unknown" or crs.coordinate_operation is None:
        return style.crs_text(grid)
    values = {parameter.name: float(parameter.value) for parameter in crs.coordinate_operation.params}
    origin = {"NS": values.get("Latitude of natural origin"), "EW": values.get("Longitude of natural origin")}
    centre = " ".join(format_degrees(value, sides) for sides, value in origin.items() if value is not None)
    projection = crs.coordinate_operation.method_name
    return f"{projection} at {centre}" if centre else projection


def format_degrees(degrees: float, sides: str) -> str:
    """Format a latitude (`sides` "NS") or a longitude ("EW").

    Examples
    --------
    >>> format_degrees(-45.5, "NS"), format_degrees(181, "EW"), format_degrees(180, "EW")
    ('45.5°S', '179°W', '180°')
    """
    wrapped = round((degrees + 180) % 360 - 180, 6)
    if wrapped % 180 == 0:
        return f"{abs(wrapped):g}°"
    side = sides[1] if wrapped < 0 else sides[0]
    return f"{abs(wrapped):g}°{side}"
