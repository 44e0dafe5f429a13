"""Maps of speed, of reasons and of differences.

Speed is always the norm of the components (of their medians over time), never a mean of magnitudes.
"""

from typing import Any, Unpack, cast

import numpy as np
import xarray as xr
from matplotlib.axes import Axes
from matplotlib.colors import ListedColormap, Normalize, to_rgba
from matplotlib.figure import Figure
from matplotlib.patches import Patch
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox

from .. import areas, flags
from .._advice import advise
from ..core import grid, provenance
from ..core._chunks import slice_along_time
from ..core._datasets import When, check_directions, standard_input
from ..core._datasets.lengths import match_lengths
from ..core._datasets.when import check_position
from ..core._statistics import nmad, quick_median
from ..core._velocity.median_map import map_at, time_dimension
from ..errors import GridError, ParameterError
from ..invert._apply_map import average_pairs
from . import style
from ._areas import change_limit, change_maps, change_title
from ._arrows import arrows_on as arrows_on
from ._doubt import NOT_SIGNIFICANT
from ._draw import colour_bar as colour_bar
from ._draw import draw as draw
from ._draw import draw_grey, finish_map, percent, value_figure
from ._draw import draw_outlines as draw_outlines
from ._draw import draw_places as draw_places
from ._mosaic import describe_cells, find_remarks, find_seasonal, fit_to_page, label_seasonal
from ._options import ClassMapStyle, MapStyle, spell_out_options
from ._panels import Panels
from ._quantities import count_states, find_quantity
from ._quantity_map import draw_quantity
from ._setting import read_setting
from ._significance import read_errors
from ._titles import period_text, title_text
from ._titles import time_text as time_text
from ._units import SpeedUnit, read_unit

_REASON_COLOURS = {
    flags.OUTSIDE: "#bbbbbb",
    flags.NO_DATA: "#77aadd",
    flags.FLAT: "#eedd88",
    flags.RIM: "#aa3377",
    flags.LOW_CORRELATION: "#ee8866",
    flags.AMBIGUOUS: "#882255",
    flags.NEIGHBOURS: "#bbcc33",
    flags.OUTLIER: "#cc3311",
    flags.TOO_FEW_PAIRS: "#332288",
    flags.GAP: "#555555",
    flags.SCREENED: "#999933",
    flags.RANDOM_MATCHES: "#44aa99",
    flags.BEYOND_FRONT: "#004488",
    flags.TOO_NARROW: "#ffaabb",
    flags.NOT_ASKED: "#ffffff",
    flags.REJECTED: "#663300",
    flags.NOT_COMPUTED: "#000000",
    flags.UNREADABLE: "#ddcc77",
}
_VALID, _WARNED = "#e8f5ee", "#99ddbb"
REASONS: list[tuple[str, str]] = [
    ("valid", _VALID),
    *((text.replace("_", " "), _REASON_COLOURS.get(bit, _WARNED)) for bit, text in flags.MEANINGS.items()),
    ("valid, with a warning", _WARNED),
]
"""The states of a pixel of a flag map, each with its colour; `reasons` counts in this order."""
REASON_RGB = np.round(255 * np.array([to_rgba(colour)[:3] for _, colour in REASONS])).astype(np.uint8)


@standard_input(directions="unused", of_run="map", all_pairs=True)
@spell_out_options
def speed_map(
    velocity: xr.Dataset,
    *,
    when: When = None,
    scale: str = "auto",
    arrows: bool = True,
    units: str = "m/yr",
    **options: Unpack[MapStyle],
) -> Figure:
    """Map surface speed with flow directions.

    The map of a run lies on one of its scenes, which shows where ice was not measured or ground stands still. Without
    an image, gaps are hatched grey. The colour scale is linear or logarithmic by the range of the data (see
    `style.speed_limits`). The north arrow points to true north. A large mosaic of a region is read from its pyramid.

    If the dataset has errors, colours and arrows follow the cells whose speed exceeds twice its error. Other cells
    keep their colour and are dotted, unless their error is small beside the colours: those are known to be slow.
    Cells of a mean map that only one season saw are dotted too.

    Parameters
    ----------
    velocity : xr.Dataset
        A map with `vx` and `vy` [meter/year], or the result of a run. Pairs of a run or of `apply_mean_map` give their
        mean map. Other pairs, and a series, give the median of each component, adjusted for each cell's gaps.
    when : int or str, optional
        Position in time, or a date, month, year or period, whose mean velocity is drawn. Pairs are inverted for it,
        and a result gives its series. None: all times.
    scale : {"auto", "linear", "log"}
        The scale of the colours; auto decides by the range of the data.
    limits : (float, float), optional
        Ends of the colours, in `units`; the same limits make maps comparable.
    arrows : bool
        Flow directions, all of one length, where the motion is significant and neighbouring vectors agree.
    outlines : vector file, GeoDataFrame or geometry, optional
        Drawn as lines, in any coordinate system.
    clip : outlines or mask, optional
        Show only the cells inside, and cut the map to them with a margin.
    background : raster file, xr.DataArray or cube, optional
        The image under the map, in any coordinate system; of a cube, the median of up to five scenes.
        Default: the scene that the run has kept. False for none.
    opacity : float, optional
        The opacity of all colours, 0 to 1. By default ice is nearly opaque, and still ground has no colour.
    title : str, optional
        Default: the glacier and the period; "" for none. A line says so where pairs lack stable ground.
    width_mm : float, optional
        Width in print. A figure with a width, or saved as PDF or SVG, has no statistics or hints in its legend.
    path : path, optional
        Save the figure there, as PNG, PDF or SVG by the suffix.
    ax : Axes or SubFigure, optional
        Draw there, as for print, instead of on a new figure. A function that draws several panels needs a subfigure.
    cmap : str or Colormap, optional
        Any colour map of matplotlib.
    colorbar : bool or Axes
        False draws no colour bar. Pass the axes of another map to share its bar: this map takes its colours and limits.
    units : {"m/yr", "m/a", "m/day", "m/d"}
        The unit in which speeds are shown, and in which `limits` are given.

    Returns
    -------
    Figure
        With `ax`, the whole figure that holds it.

    Raises
    ------
    ParameterError
        `when` is out of range, an unknown scale, or limits that do not fit it.
    MaskError
        The outlines have no coordinate system.
    GridError
        The background does not reach the map.

    Notes
    -----
    A speed is significant if it exceeds five times its error, or twice its error if most of the 5 x 5 cells around it
    do too. Another cell is known to be slow if twice its error lies in the lowest quarter of the colour bar, and it is
    not `maybe_stuck`. All other cells are dotted. In a large map, neighbouring cells share a dot, which grows with
    their number. Data without errors get no dots, and arrows wherever the motion exceeds the scatter of the map.

    If all cells are of one season, the report says so instead of dotting them; for a mosaic, the legend does.

    Examples
    --------
    >>> from affine import Affine
    >>> from odc.geo.geobox import GeoBox
    >>> from ogive import grid
    >>> box = GeoBox((20, 30), Affine(100, 0, 5e5, 0, -100, 5e6), "EPSG:32632")
    >>> field = xr.DataArray(np.full((20, 30), 40.0), dims=("y", "x"))
    >>> one = xr.Dataset({"vx": field, "vy": field}, grid.georeference(box))
    >>> speed_map(one, title="Test").axes[0].get_title()
    'Test'
    """
    unit = read_unit(units)
    if arrows:
        check_directions(velocity)
    opened = velocity
    velocity = fit_to_page(average_pairs(velocity, when))
    maps = map_at(velocity, ["vx", "vy", "v"], when=when, adjust_pairs=True)
    setting = read_setting(velocity, options, opened=opened)
    speed = setting.clip_values(maps["v"].values)
    errors = read_errors(velocity, when)
    limits = options.get("limits")
    return value_figure(
        speed * unit.factor,
        style.SPEED_COLOURS,
        unit.convert_norm(style.speed_norm(speed, scale, limits, errors), limits),
        unit.relabel(style.SPEED_LABEL),
        title_text(velocity, when, options.get("title")),
        setting,
        vectors=(maps["vx"].values * unit.factor, maps["vy"].values * unit.factor) if arrows else None,
        errors=None if errors is None else errors * unit.factor,
        remarks=find_remarks(velocity, when),
        doubts={label_seasonal(velocity): find_seasonal(velocity)},
    )


@standard_input(directions="unused", averages=False, of_run="map")
@spell_out_options
def flag_map(dataset: xr.Dataset, *, when: When = None, **options: Unpack[ClassMapStyle]) -> Figure:
    """Map why pixels are missing: one colour for each reason, its share of the map in the legend.

    A pixel that failed several tests shows the first one. Colours belong to reasons, not to ranks, so that two maps
    can be compared.

    Parameters
    ----------
    dataset : xr.Dataset
        velocity or series with `flag`, or a map of `ogive.elevation`.
    when : int or str, optional
        As in `speed_map`; None: the reason found most often at each pixel.
    outlines, clip, background, opacity, title, width_mm, path, ax
        As in `speed_map`.

    Raises
    ------
    ParameterError
        The dataset has no flags, or `when` is out of range.
    """
    if (quantity := find_quantity(dataset)) is not None:
        return draw_quantity(dataset, quantity, "flag", options, when=when)
    dataset = fit_to_page(dataset)
    shown, geobox = reasons(dataset, when)
    setting = read_setting(dataset, options, of_flags=True)
    panel = Panels.for_map(options, setting.frame)
    (ax,) = panel.axes
    draw_reasons(ax, setting.clip_values(shown), geobox)
    ax.images[-1].set_alpha(setting.opacity)
    if setting.background is not None:
        draw_grey(ax, setting.background, zorder=1)
    entries = reason_patches(shown if setting.inside is None else shown[setting.inside], shares=not setting.for_print)
    default = time_text(dataset, when)
    if when is None and time_dimension(dataset) is not None:
        default = default.replace("median", "most frequent state")
    text = title_text(dataset, when, panel.choose_title(default))
    finish_map(panel, text, entries, np.zeros(shown.shape, bool), setting)
    return panel.save()


@standard_input(directions="unused", all_pairs=True)
@spell_out_options
def difference_map(
    first: xr.Dataset,
    second: xr.Dataset | None = None,
    *,
    variable: str = "v",
    when: When = None,
    before: Any = None,
    after: Any = None,
    units: str = "m/yr",
    **options: Unpack[MapStyle],
) -> Figure:
    """Map the change between two periods with its significance, or `first` minus `second`.

    The title of a difference has its median and NMAD (1.4826 times the median absolute deviation), except in print.

    Parameters
    ----------
    first, second : xr.Dataset
        velocity, series or single maps on the same grid. Or the result of `areas.change` alone: changes that are not
        significant are then dotted.
    variable : {"v", "vx", "vy"}
        What to subtract; `v` is the difference of speeds.
    when : int or str, optional
        As in `speed_map`, in both.
    before, after : year, month or period, optional
        Draw `areas.change` of `first` between them: after minus before, dotted where it is not significant.
    outlines, clip, background, opacity, title, width_mm, path, limits, ax, cmap, colorbar, units
        As in `speed_map`.

    Raises
    ------
    GridError
        The grids differ.
    ParameterError
        Another variable, or `when` out of range.
    """
    if variable not in ("v", "vx", "vy"):
        raise ParameterError("variable", rule="must be v, vx or vy", value=variable)
    unit = read_unit(units)
    opened = first
    name = "speed" if variable == "v" else variable
    if variable != "v":
        check_directions(first, "first")
        check_directions(second, "second")
    if before is not None or after is not None:
        if before is None or after is None or second is not None or when is not None:
            fix = advise("write {difference_map(series, before=2018, after=2019)}")
            raise ParameterError("before and after", rule="go together, with one dataset and no when", fix=fix)
        first = areas.change(fit_to_page(first, average=False), before, after)
    elif second is not None and not isinstance(cast(object, second), xr.Dataset):
        fix = advise("for two periods of one dataset, write {difference_map(series, before=2018, after=2019)}")
        raise ParameterError("second", rule="must be an xarray.Dataset", value=second, fix=fix)
    # Means over the cells that each year happens to cover would differ without any change of the ice.
    first = fit_to_page(first, average=False)
    setting = read_setting(first, options, opened=opened)
    title = options.get("title")
    if second is None:
        change, veiled = change_maps(first, variable)
        values = setting.clip_values(change[f"d{variable}"].values) * unit.factor
        what = "Change"
        limit = change_limit(values, veiled)
        text = title_text(first, None, change_title(first) if title is None else title)
    else:
        first = average_pairs(first, when)
        second = fit_to_page(average_pairs(second, when), average=False)
        first, second = match_lengths({"first": first, "second": second}, setting.geobox.crs)
        one, other = (map_at(dataset, [variable], when=when) for dataset in (first, second))
        values = setting.clip_values(subtract_maps(one, other, variable)) * unit.factor
        veiled = None
        what = "Difference"
        limit = difference_limit(values)
        text = _difference_title(first, second, when, title, None if setting.for_print else values, unit)
    label = f"{what} of {name} ({unit.name})"
    limits = options.get("limits")
    norm = style.plain_norm(values, (-limit, limit) if limits is None else limits)
    return value_figure(values, style.DIFFERENCE_COLOURS, norm, label, text, setting, doubts={NOT_SIGNIFICANT: veiled})


def _difference_title(
    first: xr.Dataset,
    second: xr.Dataset,
    when: int | None,
    title: str | None,
    difference: NDArray[Any] | None,
    unit: SpeedUnit,
) -> str:
    """Return the periods of both maps, the statistics of a `difference`, and warnings."""
    periods = [period_text(dataset, when) for dataset in (first, second)]
    lines = [title] if title is not None else [periods[0], f"minus {periods[1]}"] if all(periods) else []
    if difference is not None and title != "":
        valid = difference[np.isfinite(difference)]
        middle = float(np.median(valid)) if valid.size else np.nan
        spread = float(nmad(valid, quick_median)) if valid.size else np.nan
        lines.append(f"median {middle:+.3g} {unit.name}, NMAD {spread:.3g} {unit.name}, n = {valid.size}")
    for which, dataset in (("first", first), ("second", second)):
        if label := provenance.correction(dataset, when).label:
            lines.append(f"{which}: {label}")
    return "\n".join(str(line) for line in (*lines, describe_cells(first)) if line)


def subtract_maps(first: xr.Dataset, second: xr.Dataset, variable: str) -> NDArray[np.float64]:
    """Return the difference of two single maps.

    Raises
    ------
    GridError
        The grids differ.
    """
    geobox, other = (grid.geobox_of(m) for m in (first, second))
    if geobox != other:
        fix = advise("put it there first: {ogive.regrid(second, first)}")
        raise GridError("second", rule=f"must lie on the grid of first, {geobox}", value=other, fix=fix)
    difference: NDArray[np.float64] = first[variable].values.astype(np.float64) - second[variable].values
    return difference


def difference_limit(difference: NDArray[Any]) -> float:
    """Return a round number for both ends of the colours of a difference."""
    return style.nice_above(max(abs(p) for p in style.robust_limits(difference)))


# --- reasons ----------------------------------------------------------------------------------------------------------
# Why cells have no value: the reasons of a flag map, their colours and their legend.


def draw_reasons(ax: Axes, shown: NDArray[np.int64], geobox: GeoBox) -> None:
    """Draw positions in `REASONS` in their colours."""
    colours = ListedColormap([colour for _, colour in REASONS])
    draw(ax, shown, geobox, cmap=colours, norm=Normalize(-0.5, len(REASONS) - 0.5))


def reason_patches(shown: NDArray[np.int64], digits: int = 1, *, shares: bool = True) -> list[Patch]:
    """Return the legend entries of a flag map."""
    return [
        Patch(fc=colour, ec="grey", lw=0.5, label=f"{text} ({percent(share, digits)})" if shares else text)
        for colour, text, share in reason_entries(shown)
    ]


def reason_entries(shown: NDArray[Any]) -> list[tuple[str, str, float]]:
    """Return the colour, words and share of each reason in a flag layer, most frequent first.

    Examples
    --------
    >>> reason_entries(np.array([[0, 0], [0, 1]]))[1][1:]
    ('outside image', 0.25)
    """
    return count_states(shown, REASONS)


def reasons(dataset: xr.Dataset, when: int | None = None) -> tuple[NDArray[np.int64], GeoBox]:
    """Return each pixel's position in `REASONS`, first row north, and the grid; without `when` the most frequent.

    Raises
    ------
    ParameterError
        The dataset has no flags, or `when` is out of range.
    """
    if "flag" not in dataset:
        raise ParameterError("dataset", rule="needs a variable 'flag'", fix="use the result of track or open_velocity")
    geobox = grid.geobox_of(dataset)
    time = time_dimension(dataset)
    if when is not None:
        check_position(when, dataset)
    counts = np.zeros((len(REASONS), geobox.shape.y, geobox.shape.x), np.int32)
    layers = dataset["flag"]
    if time is not None and when is not None:
        layers = layers.isel({time: when})
        time = None
    for part in [layers] if time is None else [layers.isel({time: span}) for span in slice_along_time(layers, time)]:
        for flag in np.asarray(part.values, np.uint16).reshape(-1, *counts.shape[1:]):
            reason = flags.first_reason(flag)
            present = int(np.bitwise_or.reduce(flag, axis=None))
            counts[0] += flag == 0
            for i, bit in enumerate(flags.MEANINGS, 1):
                if present & bit & ~flags.WARNINGS == bit:
                    counts[i] += reason == bit
            if present & flags.WARNINGS:
                counts[-1] += (reason == 0) & (flag != 0)
    shown = counts.argmax(0)
    return (shown[::-1], geobox.flipy()) if geobox.affine.e > 0 else (shown, geobox)
