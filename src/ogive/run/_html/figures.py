"""The figures of a run's report with their captions. Each is drawn once, for both the page and its own file."""

from collections.abc import Mapping, Sequence

import geopandas as gpd
import pandas as pd
import xarray as xr
from matplotlib.figure import Figure

from ... import flags, view
from ...core import grid
from ...core._storage.paths import AnyPath
from ...view import maps, style
from ...view._doubt import find_dots
from ...view._mosaic import find_seasonal
from ...view._pace import plot_pace
from .. import _guide as guide
from .._change import SpeedHistory
from .._own_files import put_own
from ..config import RunConfig
from ..report import Exhibit
from .background import read_run_background

Points = Mapping[str, tuple[float, float]]
_PAGE_DPI = 140
"""The resolution of figures without a file of their own: a little more than a dot for each pixel of the page."""


def list_glacier_ids(config: RunConfig, outlines: gpd.GeoDataFrame | None) -> list[str]:
    """List strings that may be RGI ids, for citing the inventory: `search.aoi` and the first outline's attributes."""
    texts = [str(config.search.aoi)]
    if outlines is not None:
        texts += [str(value) for value in outlines.head(1).to_numpy().ravel()]
    return texts


def speed_map(
    output: AnyPath, config: RunConfig, mean: xr.Dataset, points: Points, outlines: gpd.GeoDataFrame | None
) -> Exhibit:
    """Draw the mean map, and save it as `map.png`, too."""
    background, credit = read_run_background(config, mean)
    figure = view.speed_map(mean, outlines=outlines, background=background)
    sentences = ["The mean velocity from all pairs at once (map.zarr). Arrows show its direction only."]
    see = []
    if credit:
        sentences.append(credit)
    if "flag" in mean and (mean["flag"] == flags.NOT_ASKED).any():
        sentences.append("Away from the glacier, only squares of rock were matched.")
    if find_dots(figure.axes[0]):
        is_seasonal = find_seasonal(mean) is not None
        or_seasonal = ", or are the mean of a season and not of the year" if is_seasonal else ""
        sentences.append(f"Dotted cells are too uncertain to show motion{or_seasonal}.")
        see += [guide.SNOW, guide.WINTER] if is_seasonal else [guide.SNOW]
    sentences.append("Shadows and melting snow can look like flow, and may have no mark.")
    see += [guide.SHADOW, guide.MARGIN]
    maps.draw_places(figure.axes[0], points, config.profile)
    picture = _save_figure(figure, output, "map.png")
    return Exhibit("Surface speed", picture, " ".join(sentences), see)


def time_series(output: AnyPath, series: xr.Dataset, pairs: xr.Dataset, points: Points) -> Exhibit:
    """Draw the series at the points, and save it as `series.png`, too."""
    note = (
        "The time series at each point marked on the map, with its 1σ and 2σ errors. Each thin bar is a valid pair, "
        "from its first to its second date. Ticks mark the images. The line is dashed where no image lies within a "
        "month. Shaded periods have no velocity."
    )
    figure = view.plot_series(series, points, pairs=pairs)
    picture = _save_figure(figure, output, "series.png")
    return Exhibit("Speed through time", picture, note, [guide.WINTER])


def pace(glacier: SpeedHistory, *, has_outlines: bool) -> Exhibit:
    """Draw the speed of the whole glacier through time."""
    what = (glacier.name or "the glacier") if has_outlines else "all moving ice"
    note = (
        f"The mean speed of {what} in each time window of the series, with its 1σ and 2σ errors. "
        "A part of these errors is the same at all times, so a change can be significant within the bands."
    )
    figure = plot_pace(glacier.windows)
    return Exhibit("Speed of the glacier through time", style.picture(figure, _PAGE_DPI), note)


def profile(output: AnyPath, mean: xr.Dataset, line: Sequence[tuple[float, float]]) -> tuple[Exhibit, pd.DataFrame]:
    """Draw the speed along a line, and save it as `profile.png`. Return the figure, and about a dozen of its values."""
    figure, values = view.speed_profile(mean, line)
    note = "The speed of the map along its orange line."
    stride = max(1, len(values) // 12)
    table = values.iloc[::stride].reset_index(drop=True)
    table.attrs["units"] = {column: "m" if column in ("distance", "x", "y") else "m/yr" for column in table.columns}
    picture = _save_figure(figure, output, "profile.png")
    return Exhibit("Speed along the profile", picture, note), table


def flag_map(velocity: xr.Dataset, outlines: gpd.GeoDataFrame | None) -> Exhibit:
    """Draw where vectors are missing, and why."""
    state = "its most frequent state over all pairs" if velocity.sizes["mid_date"] > 1 else "its state"
    note = (
        f"Each cell shows {state}: valid, or the first test that the vector failed. "
        "The legend's percentages count the cells of each colour, each cell once."
    )
    figure = view.flag_map(velocity)
    if outlines is not None:
        maps.draw_outlines(figure.axes[0], grid.geobox_of(velocity), outlines)
        note += " The red line is the ice outline."
    return Exhibit("Why vectors are missing", style.picture(figure, _PAGE_DPI), note, [guide.SNOW, guide.SHADOW])


def pair_network(velocity: xr.Dataset) -> Exhibit:
    """Draw the periods that the pairs cover."""
    note = "Each bar is a pair and each tick a scene. Pairs of separate networks have no scene in common."
    return Exhibit("Pairs in time", style.picture(view.pair_network(velocity), _PAGE_DPI), note)


def _save_figure(figure: Figure, output: AnyPath, name: str) -> bytes:
    """Write a figure as a PNG file, and return the file's content."""
    picture = style.picture(figure)
    put_own(output, name, picture)
    return picture
