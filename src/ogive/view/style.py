"""What all figures share: colours, limits, ticks, scale bar, north arrow. Mostly pure functions on numbers.

Colours: speed runs from pale yellow to dark blue (ColorBrewer's YlGnBu: ordered by lightness, safe for colour-blind
readers), so that still ground recedes and fast ice stands out. A pixel without a velocity is hatched grey, which the
scale does not contain, so it can never be read as 0 m/yr. Lines are from the Okabe-Ito set.
"""

import math
from collections.abc import Iterable
from typing import Any, Literal

import numpy as np
import pyproj
import xarray as xr
from matplotlib.axes import Axes
from matplotlib.cm import ScalarMappable
from matplotlib.colorbar import Colorbar
from matplotlib.colors import LogNorm, Normalize
from matplotlib.dates import DAILY, AutoDateLocator, ConciseDateFormatter, date2num
from matplotlib.figure import Figure, SubFigure
from matplotlib.patches import FancyBboxPatch, Polygon, Rectangle
from matplotlib.ticker import FuncFormatter, MaxNLocator
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from ..core import ground
from ..core._affine import apply_affine
from ..core._crs import get_transformer
from ..errors import ParameterError
from ._page import DPI as DPI
from ._page import TIGHT as TIGHT
from ._page import ShownFigure as ShownFigure
from ._page import new_figure as new_figure
from ._page import picture as picture
from ._page import png as png
from ._page import save as save
from ._significance import find_significant

SPEED_UNIT = "m/yr"
SPEED_LABEL = f"Surface speed ({SPEED_UNIT})"
SPEED_COLOURS = "YlGnBu"
DIFFERENCE_COLOURS = "RdBu_r"
INVALID = "#d4d4d4"
"""Face of a pixel without a velocity."""
INVALID_HATCH = "#b4b4b4"
SCALES = ("auto", "linear", "log")
LINES = ("#0072B2", "#D55E00", "#009E73", "#CC79A7", "#E69F00", "#56B4E9")
"""Okabe-Ito, the yellow left out: it disappears on white paper."""
OUTLINE = "#B30000"
_STILL_TOP = 10.0
"""Least end of the colours where nothing moves significantly [meter/year], so that still ground looks still."""


def nice_below(value: float) -> float:
    """Return the largest 1, 2 or 5 times a power of ten that is not larger than value (value > 0).

    Examples
    --------
    >>> nice_below(4999.0), nice_below(0.03)
    (2000.0, 0.02)
    """
    exponent = math.floor(math.log10(value))
    # Try one decade on each side, because log10 of an exact power of ten may fall on the wrong side.
    steps = [m * 10.0**e for e in (exponent - 1, exponent, exponent + 1) for m in (1, 2, 5)]
    return float(f"{max(s for s in steps if s <= value * (1 + 1e-9)):.1g}")


def nice_above(value: float) -> float:
    """Return the smallest 1, 1.5, 2, 3, 4, 5, 6 or 8 times a power of ten that is not smaller than value (value > 0).

    Examples
    --------
    >>> nice_above(5100.0), nice_above(0.9)
    (6000.0, 1.0)
    """
    exponent = math.floor(math.log10(value))
    steps = [m * 10.0**e for e in (exponent, exponent + 1) for m in (1, 1.5, 2, 3, 4, 5, 6, 8)]
    return float(f"{min(s for s in steps if s >= value * (1 - 1e-9)):.2g}")


def robust_limits(values: NDArray[Any], *, low: float = 2.0, high: float = 98.0) -> tuple[float, float]:
    """Return two percentiles of the finite values: limits that a few wild vectors cannot move.

    Parameters
    ----------
    values : array, any shape
    low, high : float
        Percentiles.

    Returns
    -------
    tuple of float
        (0, 1) if nothing is finite; never two equal numbers.

    Examples
    --------
    >>> robust_limits(np.array([0.0, 1.0, 2.0, np.nan]), low=0, high=100)
    (0.0, 2.0)
    """
    finite = np.asarray(values, np.float64)
    finite = finite[np.isfinite(finite)]
    if not finite.size:
        return 0.0, 1.0
    bottom, top = (float(p) for p in np.percentile(finite, (low, high)))
    return (bottom, top) if top > bottom else (bottom - 0.5, top + 0.5)


def speed_limits(speed: NDArray[Any], errors: NDArray[Any] | None = None) -> tuple[float, float, bool]:
    """Return the colour limits for speed and whether they are logarithmic.

    Logarithmic when the fast ice (98th percentile) is above 500 m/yr and more than 20 times the median: a linear
    scale would then show one bright outlet in a uniform field. Below 500 m/yr the lower decades would fill with noise.
    Two and a half decades are kept below the upper limit, never less than 1 m/yr, which no image pair resolves.

    With errors, the scale is also logarithmic from 50 m/yr on, if a quarter of the significant cells would lie in the
    palest tenth of a linear one, like a tongue below an icefall.

    Parameters
    ----------
    speed : array, any shape
        [meter/year].
    errors : array (..., y, x), optional
        The errors of the speed, 1 sigma. With them, only significant cells count as fast ice.

    Returns
    -------
    low, high : float
        [meter/year].
    logarithmic : bool

    Examples
    --------
    >>> speed_limits(np.linspace(0, 100, 101))
    (0.0, 100.0, False)
    >>> speed_limits(np.geomspace(1, 5000, 1001))
    (10.0, 5000.0, True)
    """
    finite = np.asarray(speed, np.float64)
    finite = finite[np.isfinite(finite)]
    if not finite.size or finite.max() <= 0:
        return 0.0, 1.0, False
    moving = np.asarray(speed, np.float64)[find_significant(speed, errors)]
    if not moving.size:
        return 0.0, nice_above(max(_STILL_TOP, float(np.percentile(finite, 98)))), False
    beyond = min(5.0, 2.0 * finite.size / moving.size)  # 2 % of the map, but little of a small glacier
    middle = float(np.median(finite))
    top = float(np.percentile(moving, 100 - beyond) or moving.max())
    high = nice_above(top)
    if top > 20 * max(middle, 1.0) and high >= 500:
        high = nice_above(float(np.percentile(moving, 99.5)))
        return max(1.0, nice_below(high / 300)), high, True
    slowest, slow, fastest = (float(p) for p in np.percentile(moving, (5, 25, 99.5)))
    if errors is not None and high >= 50 and slow < high / 10:
        high = nice_above(fastest)
        return nice_below(max(1.0, slowest, high / 300)), high, True
    return 0.0, high, False


def speed_norm(
    values: NDArray[Any], scale: str, limits: tuple[float, float] | None, errors: NDArray[Any] | None = None
) -> Normalize:
    """Return a colour scale of speeds; with their `errors`, of the significant ones.

    Raises
    ------
    ParameterError
        An unknown scale, limits that are not ascending, or a logarithm of a limit that is not above 0.
    """
    if scale not in SCALES:
        raise ParameterError("scale", rule=f"must be one of {', '.join(SCALES)}", value=repr(scale))
    low, high, logarithmic = speed_limits(values, errors)
    logarithmic = logarithmic if scale == "auto" else scale == "log"
    if limits is not None:
        low, high = read_limits(limits)
        logarithmic = logarithmic and (low > 0 or scale == "log")
    elif logarithmic:
        low = max(low, 1.0, nice_below(high / 300))
        high = max(high, 10 * low)
    else:
        low = 0.0
    _assert_limits(low, high, logarithmic)
    return LogNorm(low, high) if logarithmic else Normalize(low, high)


def plain_norm(values: NDArray[Any], limits: tuple[float, float] | None = None, *, high: float = 98.0) -> Normalize:
    """Return a linear scale from 0 to a round number above the percentile `high` of the values, or between `limits`."""
    top = robust_limits(values, high=high)[1]
    low, top = (0.0, nice_above(top) if top > 0 else 1.0) if limits is None else read_limits(limits)
    _assert_limits(low, top, False)
    return Normalize(low, top)


def read_limits(limits: Any) -> tuple[float, float]:
    """Read the two ends of a colour scale, as a user gave them.

    Raises
    ------
    ParameterError
    """
    try:
        low, high = map(float, limits)
    except (TypeError, ValueError):
        raise ParameterError("limits", rule="must be two numbers", value=limits, fix="write (0, 500)") from None
    return low, high


def _assert_limits(low: float, high: float, logarithmic: bool) -> None:
    if not low < high or (logarithmic and low <= 0):
        rule = "must ascend" + (", and be above 0 on a logarithmic scale" if logarithmic else "")
        raise ParameterError("limits", rule=rule, value=(low, high))


def scale_bar_length(width: float) -> float:
    """Return the length of a scale bar [m] for a map of this width [m]: a round number, at most a quarter of it.

    Examples
    --------
    >>> scale_bar_length(45_000.0)
    10000.0
    """
    return nice_below(width / 4)


def length_text(metres: float) -> str:
    """Return a round length for people.

    Examples
    --------
    >>> length_text(5000), length_text(500)
    ('5 km', '500 m')
    """
    return f"{metres / 1000:g} km" if metres >= 1000 else f"{metres:g} m"


def north_direction(geobox: GeoBox) -> tuple[float, float]:
    """Return the unit vector (east, north on paper) of true north at the centre of the grid.

    (0, 1) in the middle of a UTM zone, anything in a polar projection: grid north and true north differ.

    Examples
    --------
    >>> from affine import Affine
    >>> grid = GeoBox((10, 10), Affine(100, 0, 499_500, 0, -100, 5_000_500), "EPSG:32632")
    >>> dx, dy = north_direction(grid)
    >>> abs(dx) < 1e-6, round(dy, 6)
    (True, 1.0)
    """
    x, y = apply_affine(geobox.affine, geobox.shape.x / 2, geobox.shape.y / 2)
    crs = pyproj.CRS.from_user_input(str(geobox.crs))
    to_degrees = get_transformer(crs, crs.geodetic_crs or 4326)
    lon, lat = to_degrees.transform(x, y)
    x2, y2 = to_degrees.transform(lon, min(lat + 1e-3, 90.0), direction="INVERSE")
    norm = math.hypot(x2 - x, y2 - y)
    return (x2 - x) / norm, (y2 - y) / norm


def emptiest_corner(valid: NDArray[Any]) -> tuple[int, int]:
    """Return the corner with the fewest valid pixels, where a scale bar hides least.

    The corner is (0 left | 1 right, 0 bottom | 1 top).

    Parameters
    ----------
    valid : array (y, x)
        True in the valid pixels, or their weights. First row = north.

    Examples
    --------
    >>> emptiest_corner(np.array([[True, True], [True, False]]))
    (1, 0)
    """
    height, width = valid.shape
    rows = max(1, height // 4)
    columns = max(1, width // 3)
    corners = {  # the first of equals wins: lower left, where maps by custom have their scale
        (0, 0): valid[-rows:, :columns],
        (1, 0): valid[-rows:, -columns:],
        (0, 1): valid[:rows, :columns],
        (1, 1): valid[:rows, -columns:],
    }
    return min(corners, key=lambda corner: float(corners[corner].mean()))


def crs_text(geobox: GeoBox) -> str:
    """Name the coordinate system, with its EPSG code where it has one; if it has no name, name its projection."""
    crs = pyproj.CRS.from_user_input(str(geobox.crs))
    code = crs.to_epsg()
    name = crs.name
    if name.lower() in ("", "unnamed", "unknown", "undefined"):
        name = crs.coordinate_operation.method_name if crs.coordinate_operation else crs.type_name
    return f"{name} (EPSG:{code})" if code else name


def day_number(dates: Any) -> NDArray[np.float64]:
    """Return dates as the numbers of a matplotlib axis [days].

    Examples
    --------
    >>> day_number(np.array(["1970-01-02T12:00"], "datetime64[ns]")).tolist()
    [1.5]
    """
    return np.asarray(date2num(dates), np.float64)  # type: ignore[no-untyped-call]


def edges_of(centres: NDArray[Any]) -> NDArray[np.float64]:
    """Return the edges half way between ascending centres.

    Examples
    --------
    >>> edges_of(np.array([0.0, 1.0, 3.0])).tolist()
    [-0.5, 0.5, 2.0, 4.0]
    """
    if centres.size < 2:
        return np.array([centres[0] - 0.5, centres[0] + 0.5])
    half = np.diff(centres) / 2
    return np.concatenate([centres[:1] - half[:1], centres[:-1] + half, centres[-1:] + half[-1:]])


def window_edges(dataset: xr.Dataset, time: str) -> NDArray[np.float64]:
    """Return start and end of each window as matplotlib dates (time, 2): `time_bnds`, or half way to the neighbours."""
    if "time_bnds" in dataset.variables:
        return day_number(dataset["time_bnds"].values)
    edges = edges_of(day_number(dataset[time].values))
    return np.stack([edges[:-1], edges[1:]], -1)


def date_axis(ax: Axes, which: Literal["x", "y"] = "x") -> None:
    """Label an axis with dates, without repeated years and months."""
    axis = ax.xaxis if which == "x" else ax.yaxis
    locator = AutoDateLocator()  # type: ignore[no-untyped-call]
    # Ticks every second day would fall on both the 31st and the 1st, and their labels would overlap.
    locator.intervald[DAILY] = [1, 4, 7, 14]
    axis.set_major_locator(locator)
    formatter = ConciseDateFormatter(locator)  # type: ignore[no-untyped-call]
    # Ticks of days name their month. By default the axis would name only the last month, as "2022-Sep".
    formatter.formats[2] = formatter.zero_formats[2] = "%d %b"
    formatter.offset_formats[2] = "%Y"
    axis.set_major_formatter(formatter)
    ax.tick_params(labelsize=8)
    axis.get_offset_text().set_fontsize(8)


def page_aspect(geobox: GeoBox) -> float:
    """Return the ratio of height to width of a map's axes; very long and very flat maps get some ground beside them."""
    height, width = (float(n) for n in geobox.shape)
    return min(max(height * abs(geobox.resolution.y) / (width * abs(geobox.resolution.x)), 0.3), 2.2)


def measure_page(geobox: GeoBox) -> tuple[float, float]:
    """Return the size of a page that has the proportions of the map [inch]."""
    aspect = page_aspect(geobox)
    across = 6.6 if aspect < 1.3 else 8.6 / aspect
    return across + 1.5, across * aspect + 1.3


def graph_axes(ax: Axes, x: str = "", y: str = "") -> None:
    """Draw labels, ticks and a light grid, as every graph has them."""
    ax.set_xlabel(x, fontsize=9)
    ax.set_ylabel(y, fontsize=9)
    ax.tick_params(labelsize=8)
    ax.grid(color="0.9", lw=0.6)


def legend_below(figure: Figure | SubFigure, entries: Iterable[Any], columns: int = 4) -> None:
    """Draw one legend for the whole page, under it."""
    handles = list(entries)
    if not handles:
        return
    legend = figure.legend(handles=handles, loc="outside lower center", ncols=columns, fontsize=8, frameon=False)
    # Lines that are drawn by the thousand are too faint to be seen alone.
    for line in legend.get_lines():
        line.set_alpha(1.0)


def add_colour_bar(figure: Figure, shown: ScalarMappable, label: str, size: int = 9, **place: Any) -> Colorbar:
    """Add a colour bar with its label, its ticks one size smaller; `place` as of `Figure.colorbar`."""
    bar = figure.colorbar(shown, **place)
    bar.set_label(label, fontsize=size)
    bar.ax.set_gid(label)
    bar.ax.tick_params(labelsize=size - 1)
    return bar


def extent(geobox: GeoBox) -> tuple[float, float, float, float]:
    """Return (left, right, bottom, top) [m] of the outer edges."""
    box = geobox.boundingbox
    return box.left, box.right, box.bottom, box.top


def decorate(ax: Axes, geobox: GeoBox, valid: NDArray[Any] | None, *, is_panel: bool = False) -> None:
    """Draw kilometre ticks, named coordinate system; with `valid`, scale bar and north arrow where least of it is.

    Maps in feet get ticks in thousands of them, grids in degrees ticks in degrees and no scale bar. Pictures without
    a georeference get neither a coordinate system nor a north arrow. A panel of the user's figure gets fewer ticks,
    and leaves the coordinate system to the caption.
    """
    crs = pyproj.CRS.from_user_input(str(geobox.crs))
    unit = crs.axis_info[0].unit_name
    named = {"metre": "km", "degree": "degrees"}.get(unit, f"1000 × {unit}")
    left, right, bottom, top = extent(geobox)
    ax.set_xlim(left, right)
    ax.set_ylim(bottom, top)
    ax.set_aspect("equal")
    longest = max(right - left, top - bottom)
    for axis, size in ((ax.xaxis, right - left), (ax.yaxis, top - bottom)):
        locator = MaxNLocator(max(2, round((4 if is_panel else 7) * size / longest)), steps=[1, 2, 5, 10])
        ticks = locator.tick_values(0, size)
        axis.set_major_locator(locator)
        if crs.is_projected:
            axis.set_major_formatter(kilometre_formatter(float(ticks[1] - ticks[0])))
    utm = crs.utm_zone is not None
    system = "" if is_panel or ground.is_picture_grid(geobox) else f", {crs_text(geobox)}"
    ax.set_xlabel(f"{'Easting' if utm else 'x'} ({named}){system}", fontsize=9)
    ax.set_ylabel(f"{'Northing' if utm else 'y'} ({named})", fontsize=9)
    ax.tick_params(labelsize=8)
    if valid is not None and crs.is_projected:
        _furniture(ax, geobox, emptiest_corner(valid), 1.5 if is_panel else 1.0)


def kilometre_formatter(step: float) -> FuncFormatter:
    """Return metres as kilometres with as many decimals as the tick spacing [m] needs.

    Examples
    --------
    >>> kilometre_formatter(500.0)(6720500.0), kilometre_formatter(10_000.0)(470_000.0)
    ('6720.5', '470')
    """
    decimals = max(0, math.ceil(-math.log10(step / 1000) - 1e-9))
    return FuncFormatter(lambda value, _: f"{value / 1000:.{decimals}f}".replace("-", "−"))


def _furniture(ax: Axes, geobox: GeoBox, corner: tuple[int, int], size: float) -> None:
    """Scale bar and north arrow in one box. In map units: they stay right when the figure is resized or cropped."""
    metres = ground.metres_per_unit(geobox, ground.TRUE)
    left, right, bottom, top = extent(geobox)
    width = right - left
    height = top - bottom
    unit = max(0.035 * min(width, height), 0.022 * max(width, height))
    unit = min(size * unit, 0.08 * min(width, height))
    length = scale_bar_length(metres * min(width, 1.6 * height))
    bar = length / metres
    has_north = not ground.is_picture_grid(geobox)
    box_w = bar + (4.2 if has_north else 2.0) * unit
    box_h = 3.0 * unit
    margin = 0.7 * unit
    x0 = right - margin - box_w if corner[0] else left + margin
    y0 = top - margin - box_h if corner[1] else bottom + margin
    frame = FancyBboxPatch(
        (x0, y0), box_w, box_h, boxstyle=f"round,pad=0,rounding_size={unit / 3}", fc="white", ec="none", alpha=0.85
    )
    ax.add_patch(frame).set_zorder(8)
    for i, colour in enumerate(("black", "white")):
        half = Rectangle((x0 + unit + i * bar / 2, y0 + 0.7 * unit), bar / 2, 0.4 * unit, fc=colour, ec="black", lw=0.7)
        half.set_gid(f"scale_bar_{i}")
        ax.add_patch(half).set_zorder(9)
    middle = x0 + unit + bar / 2
    ax.text(middle, y0 + 1.3 * unit, length_text(length), ha="center", va="bottom", fontsize=8, zorder=9)
    if not has_north:
        return
    dx, dy = north_direction(geobox)
    centre = np.array([x0 + bar + 2.7 * unit, y0 + box_h / 2])
    along = np.array([dx, dy]) * unit
    across = np.array([dy, -dx]) * unit
    tip = centre + 0.45 * along
    points = [tip, centre - 1.05 * along + 0.45 * across, centre - 0.75 * along, centre - 1.05 * along - 0.45 * across]
    arrow = Polygon(np.array(points), closed=True, fc="black", ec="black", lw=0.5, gid="north_arrow")
    ax.add_patch(arrow).set_zorder(9)
    label = centre + 0.9 * along
    ax.text(float(label[0]), float(label[1]), "N", ha="center", va="center", fontsize=7, fontweight="bold", zorder=9)
