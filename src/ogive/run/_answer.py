"""The summary ("answer") of a run in a few rows of text: place, period, speed, measured share, and years.

The terminal, a notebook and the report all begin with these rows.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

import geopandas as gpd
import numpy as np
import pandas as pd
import shapely
import xarray as xr
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from rasterio import features
from shapely.geometry.base import BaseGeometry

from .. import areas, flags
from ..areas._means import MAYBE_STUCK_NOTE, MIN_COVER
from ..core import grid, ground, provenance
from ..core._runtime.quiet import suppress_log
from ..core._runtime.words import format_count, format_percent
from ..core._velocity.map_variables import Remark
from ..core._velocity.period import BORROW_STEP
from ..cube._bands import PREFIX
from ..cube._masks import rasterize
from ..products.regional.layout import describe_months
from ..scenes._places.outlines import keep_polygons
from ..scenes.gazetteer import whereabouts
from ..view._significance import find_significant
from ._change import SpeedHistory, describe_change, read_histories
from ._fastest import FASTEST_OF_OUTLINE, SIGMAS, measure_fastest
from ._paper.data import name_sensor
from ._paper.phrases import join
from ._steps.glaciers import find_area, list_glaciers
from ._trunk import Trunk
from .config import RunConfig
from .report import format_value

_MAX_LISTED_YEARS = 4
"""Of more years, the summary names only the slowest and the fastest."""
_MIN_MOVING_CELLS = 25
"""Least number of cells with a significant speed for a run without outlines to report a change. Fewer may be one false
match that neighbouring chips share."""
_MIN_GAP_SHARE = 0.25
"""The summary names unseen months and seasons from this share of the map on. A few cells of any glacier have them."""
_USUAL_MONTH_SHARE = 0.5
"""Share of the cells with a seasonal mean that must be observed in a month to name that month."""
_GRAVE_CONTRADICTION = 0.1
"""Contradicted cells are a doubt of the whole run if their errors add up to this fraction of all speeds. Their share
of the area would not tell: the trunk of an outlet may fill a hundredth of its box."""


class Speed(NamedTuple):
    """The speed of the ice in the area of a run [meter/year]; NaN where it is not known.

    Attributes
    ----------
    v, v_error : float
        The mean of the outlined ice and its error (1 sigma); NaN without outlines, or below a cover of one half.
    v_fastest, v_fastest_error : float
        As in `Fastest`. For a well-known outlet without outlines, those of the point on its trunk.
    cover : float
        The measured share of the ice; without outlines, of the area.
    area : float
        The size of that ice or area [m2].
    stuck : str
        The note of `areas.table` on how much of the ice may be stuck at zero displacement; "" if there is no such note.
    contradiction : str
        A clause on the cells that their own shortest pairs contradict, if these matter to the whole run; else "".
    season : str
        A clause that much of the map lacks seasons or months; else "".
    is_like_rock, doubtful
        As in `Fastest`.
    position : str
        Where the fastest patch lies, in words; "" with outlines.
    """

    v: float
    v_error: float
    v_fastest: float
    v_fastest_error: float
    cover: float
    area: float
    stuck: str = ""
    contradiction: str = ""
    season: str = ""
    is_like_rock: bool = False
    doubtful: tuple[float, float] | None = None
    position: str = ""


def measure_speed(mean: xr.Dataset, place: BaseGeometry, *, is_ice: bool) -> Speed:
    """Summarise a mean map within a polygon in its coordinate system.

    With `is_ice` the polygon outlines the ice. Otherwise it is the whole area, and no mean speed is computed.
    """
    geobox = grid.geobox_of(mean)
    polygon = gpd.GeoSeries([place], crs=str(geobox.crs))
    inside = rasterize(polygon, geobox)
    is_measured = inside & np.isfinite(mean["v"].values) & ~flags.has(mean["flag"].values, flags.INTERPOLATED)
    fastest = measure_fastest(mean, is_measured, is_ice=is_ice)
    if not is_ice:
        n_cells = max(int(inside.sum()), 1)
        return Speed(
            v=np.nan,
            v_error=np.nan,
            v_fastest=fastest.v,
            v_fastest_error=fastest.v_error,
            cover=is_measured.sum() / n_cells,
            area=n_cells * ground.pixel_size(geobox) ** 2,
            is_like_rock=fastest.is_like_rock,
            doubtful=fastest.doubtful,
            position="" if fastest.position is None else _describe_position(*fastest.position, geobox),
        )

    with suppress_log():  # the notes of the run already contain these warnings
        row = areas.table(mean, polygon, min_cover=0).iloc[0]
    has_mean = row["cover"] >= MIN_COVER
    return Speed(
        v=float(row["v"]) if has_mean else np.nan,
        v_error=float(row["v_error"]) if has_mean else np.nan,
        v_fastest=fastest.v,
        v_fastest_error=fastest.v_error,
        cover=float(row["cover"]),
        area=float(row["area"]),
        stuck=next((part for part in row["note"].split("; ") if MAYBE_STUCK_NOTE in part), ""),
        is_like_rock=fastest.is_like_rock,
    )


def _describe_position(x: float, y: float, geobox: GeoBox) -> str:
    """Write the latitude and longitude of a point on a grid, or its x and y if the grid has no georeference."""
    if ground.is_picture_grid(geobox):
        return f"x = {x:g}, y = {y:g}"
    point = gpd.GeoSeries([shapely.Point(x, y)], crs=str(geobox.crs)).to_crs(4326).iloc[0]
    return _format_position(point, decimals=3)


def tabulate_speed(speed: Speed) -> pd.DataFrame:
    """Return the speed as a table of one row, for `RunResult.tables`."""
    table = pd.DataFrame([speed._asdict()])[["v", "v_error", "v_fastest", "v_fastest_error", "cover", "area"]]
    table.attrs["units"] = dict.fromkeys(("v", "v_error", "v_fastest", "v_fastest_error"), "m/yr") | {"area": "m2"}
    return table


def summarize(
    pairs_used: xr.Dataset,
    mean: xr.Dataset,
    area: BaseGeometry,
    glaciers: gpd.GeoDataFrame | None,
    trunk: Trunk | None = None,
    histories: Sequence[SpeedHistory] = (),
) -> tuple[dict[str, str], Speed]:
    """Return a run's summary as text by heading ("Place", "Speed" and so on), and the numbers of the row "Speed".

    `pairs_used` are the matches of the pairs that have a vector. `area` and `glaciers` are in the coordinate system of
    the mean map; `glaciers` is None without outlines. The speed of a `trunk` takes the place of the fastest ice. The
    `histories` of `list_histories` give the rows "Years" and "Change".
    """
    geobox = grid.geobox_of(mean)
    has_outlines = glaciers is not None
    place = _choose_place(area, glaciers)
    speed = measure_speed(mean, place, is_ice=has_outlines)
    if trunk is None:
        name = _name_glaciers(glaciers)
        headline = describe_speed(speed, has_outlines=has_outlines)
    else:
        name = trunk.outlet.name
        headline = _describe_trunk(trunk)
        speed = speed._replace(v_fastest=trunk.v, v_fastest_error=trunk.v_error)
    polygon = gpd.GeoSeries([place], crs=str(geobox.crs))
    inside = rasterize(polygon, geobox)
    location = "" if ground.is_picture_grid(geobox) else locate(polygon)
    name_and_location = ", ".join(filter(None, (name, location)))
    sensors = [
        key.removeprefix(PREFIX) for key in provenance.read(pairs_used).get("cube", {}) if key.startswith(PREFIX)
    ]
    what = "ice" if has_outlines else "area"
    pairs = f"{describe_pair_count(pairs_used)} ({name_sensors(sensors)})"
    if borrowed := provenance.find_step(mean, BORROW_STEP):
        pairs += f", {len(borrowed['scenes'])} of them borrowed from other years"
    period = f"{mean.attrs['time_coverage_start'][:10]} to {mean.attrs['time_coverage_end'][:10]}"
    measured = f"{format_percent(speed.cover)} of the {what} ({format_value(speed.area / 1e6, digits=2)} km²)"
    advice = "" if has_outlines else ". Give glacier outlines to get a mean speed"
    years = ""
    if histories and glaciers is not None:
        years = _describe_years(histories[0], is_one_of_several=len(glaciers) > 1)
    rows = {
        "Place": name_and_location or "Pictures without a georeference",
        "Period": f"{period}, from {pairs}",
        "Speed": headline,
        "Measured": f"{measured}; each ± is one standard deviation{advice}",
        "Years": years,
        "Change": describe_change(histories) if _has_motion(speed) else "",
    }
    speed = speed._replace(season=_describe_season(mean, inside, what))
    is_contradicted = inside & (mean["quality"].values & Remark.CONTRADICTED != 0)
    if mean["v_error"].values[is_contradicted].sum() > _GRAVE_CONTRADICTION * np.nansum(mean["v"].values[inside]):
        percent = format_percent(is_contradicted.sum() / inside.sum())
        speed = speed._replace(contradiction=f"{name_contradiction(mean)} on {percent} of the {what}")
    return {topic: text for topic, text in rows.items() if text}, speed


def _describe_years(glacier: SpeedHistory, *, is_one_of_several: bool) -> str:
    """List the speed of a glacier in each calendar year, as its table has it; "" for fewer than two years."""
    years = glacier.tabulate_years()
    texts = [f"{format_speed(row['v'], row['v_error'])} in {row['start'].year}" for row in years.to_dict("records")]
    if len(texts) < 2:
        return ""
    place = f"on {glacier.name}: " if is_one_of_several else ""
    if len(texts) <= _MAX_LISTED_YEARS:
        return place + ", ".join(texts)
    return f"{place}slowest {texts[years['v'].argmin()]}, fastest {texts[years['v'].argmax()]} ({len(texts)} years)"


def describe_pair_count(raw: xr.Dataset) -> str:
    """Count the pairs and their scenes, or their stacks: a stack records only its first and its last scene.

    Examples
    --------
    >>> raw = xr.Dataset({"image_id1": ("mid_date", ["a", "d"]), "image_id2": ("mid_date", ["d", "f"])})
    >>> describe_pair_count(raw)
    '2 pairs of 3 scenes'
    >>> describe_pair_count(raw.assign(stack_count=("mid_date", [3, 2])))
    '5 pairs in 2 stacks'
    """
    n_layers = raw.sizes["mid_date"]
    n_pairs = int(raw["stack_count"].sum()) if "stack_count" in raw else n_layers
    if n_pairs > n_layers:
        return f"{format_count(n_pairs, 'pair')} in {format_count(n_layers, 'stack')}"
    scenes = {*raw["image_id1"].values, *raw["image_id2"].values}
    return f"{format_count(n_pairs, 'pair')} of {format_count(len(scenes), 'scene')}"


def _has_motion(speed: Speed) -> bool:
    """Return True if the headline states that some ice moves. Nothing else can have changed its speed."""
    return bool(np.isfinite(speed.v_fastest) or speed.v > SIGMAS * speed.v_error)


def list_histories(
    mean: xr.Dataset, series: xr.Dataset | None, area: BaseGeometry, glaciers: gpd.GeoDataFrame | None
) -> list[SpeedHistory]:
    """Return the speed through time of the glaciers in an area, largest first; without outlines, of all moving ice.

    The methods for comparison with other software give none, because their errors are too small to test a change.
    """
    if series is None or "mean_vx" not in series:
        return []
    if glaciers is None:
        shapes = [_trace_moving_ice(mean)]
        names = [""]
    else:
        shapes = list(glaciers.geometry)
        names = [_label_glacier(*row) for row in zip(glaciers["name"], glaciers["id"], strict=True)]
        if len(glaciers) > 1:
            names = [name or f"glacier {number}" for name, number in zip(names, glaciers["id"], strict=True)]
    geobox = grid.geobox_of(mean)
    on_map = area.intersection(geobox.extent.geom)
    outlines = gpd.GeoSeries([keep_polygons(shape.intersection(on_map)) for shape in shapes], crs=str(geobox.crs))
    if outlines.is_empty.all():
        return []
    return read_histories(series, outlines, names)


def _trace_moving_ice(mean: xr.Dataset) -> BaseGeometry:
    """Return the outline of the cells whose speed is significant; empty if they are too few."""
    is_moving = find_significant(mean["v"].values, mean["v_error"].values)
    if is_moving.sum() < _MIN_MOVING_CELLS:
        return shapely.Polygon()
    pieces = features.shapes(is_moving.astype(np.uint8), is_moving, transform=grid.geobox_of(mean).affine)
    return shapely.union_all([shapely.geometry.shape(piece) for piece, _ in pieces])


def _choose_place(area: BaseGeometry, glaciers: gpd.GeoDataFrame | None) -> BaseGeometry:
    """Return the ice within the area, or without outlines the whole area."""
    if glaciers is None:
        return area
    return keep_polygons(shapely.intersection(glaciers.union_all(), area))


def mask_place(config: RunConfig, mean: xr.Dataset) -> tuple[NDArray[np.bool_], str]:
    """Return the cells (y, x) that the summary describes, and its word for them: "ice" or "area"."""
    geobox = grid.geobox_of(mean)
    area = find_area(config, mean)
    glaciers = list_glaciers(config, mean, area)
    polygon = gpd.GeoSeries([_choose_place(area, glaciers)], crs=str(geobox.crs))
    return rasterize(polygon, geobox), "area" if glaciers is None else "ice"


def name_contradiction(mean: xr.Dataset) -> str:
    """Say what the mark `contradicted` means. With one pair, only its neighbours can have pulled a cell away."""
    if mean["count"].max() <= 1:
        return "single vectors differ from the smoothed map"
    return "the shortest pairs contradict the map"


def describe_speed(speed: Speed, *, has_outlines: bool) -> str:
    """State the mean and the fastest speed, or why there is none.

    Examples
    --------
    >>> describe_speed(Speed(87.34, 2.11, 131.2, 3.4, 1.0, 4e6), has_outlines=True)
    '87.3 ± 2.1 m/yr on average, 131 ± 3 m/yr on the fastest 5 % of the ice'
    >>> describe_speed(Speed(np.nan, np.nan, 131.2, 3.4, 0.3, 4e6), has_outlines=True)
    '131 ± 3 m/yr on the fastest 5 % of the ice that was measured; too little was measured for a mean'
    >>> describe_speed(Speed(6.0, 8.2, 54.0, 19.0, 0.9, 4e6), has_outlines=True)
    '6 ± 8 m/yr on average (not clearly moving), 54 ± 19 m/yr on the fastest 5 % of the ice'
    """
    if not speed.cover:
        return "none was measured; the report shows why under Coverage"
    has_mean = np.isfinite(speed.v)
    is_moving = np.isfinite(speed.v_fastest)
    where = FASTEST_OF_OUTLINE if has_outlines else "on the fastest ice"
    fastest = f"{format_speed(speed.v_fastest, speed.v_fastest_error)} {where}"
    noise = "the noise on stable ground" if speed.is_like_rock else "its error"
    if has_mean:
        average = describe_mean(speed.v, speed.v_error, "on average")
        return f"{average}, {fastest}" if is_moving else f"{average}; no single cell moves by clearly more than {noise}"
    if has_outlines:
        text = f"{fastest} that was measured" if is_moving else f"no cell moves by clearly more than {noise}"
        return f"{text}; too little was measured for a mean"
    if is_moving:
        return f"{fastest} that was measured, at {speed.position}"
    if speed.doubtful is not None:
        return (
            f"{format_speed(*speed.doubtful)} where the surface shifts most, at {speed.position}"
            "; that is under two pixels, and may be snow or shadows"
        )
    return f"no patch moves by clearly more than {noise}"


def _describe_trunk(trunk: Trunk) -> str:
    """State the speed at the point of an outlet, or why there is none. Only a checked point is called the trunk."""
    place = f"at {_format_position(trunk.outlet.point, decimals=3)}"
    if trunk.outlet.is_behind_fronts:
        place = f"on the trunk {place}"
    if trunk.fault:
        return f"not known {place}: {trunk.fault}"
    return f"{format_speed(trunk.v, trunk.v_error)} {place}"


def describe_mean(speed: float, error: float, where: str) -> str:
    """Write a mean speed with its error and its place, and then say if it is not significant."""
    doubt = " (not clearly moving)" if speed <= SIGMAS * error else ""
    return f"{format_speed(speed, error)} {where}{doubt}"


def format_speed(speed: float, error: float) -> str:
    """Format a speed and its error, rounded to the error's first significant digit, or its second after a 1 or 2.

    Examples
    --------
    >>> format_speed(140.48, 0.704), format_speed(86.14, 1.13), format_speed(5912.3, 45.2)
    ('140.5 ± 0.7 m/yr', '86.1 ± 1.1 m/yr', '5912 ± 45 m/yr')
    """
    decimals = max(0, -int(np.floor(np.log10(error / 3)))) if 0 < error < np.inf else 0
    return f"{speed:.{decimals}f} ± {error:.{decimals}f} m/yr"


def name_sensors(sensors: Iterable[str]) -> str:
    """List sensors by the names that papers use."""
    names = [name_sensor(sensor) for sensor in sorted(sensors) or ["image"]]
    return join(name or "Your own images" for name in names)


def locate(shapes: gpd.GeoSeries) -> str:
    """State the latitude and longitude of a point amid some shapes, and its mountain range and country.

    Examples
    --------
    >>> locate(gpd.GeoSeries([shapely.box(8.0, 46.4, 8.1, 46.6)], crs=4326))
    '46.50° N 8.05° E, in the Alps (Switzerland)'
    """
    middle = gpd.GeoSeries([shapes.union_all().representative_point()], crs=shapes.crs)
    point = middle.to_crs(4326).iloc[0]
    return f"{_format_position(point, decimals=2)}, {whereabouts(point)}"


def _format_position(point: shapely.Point, decimals: int) -> str:
    """Write the latitude and longitude of a point in degrees."""
    north_south = "S" if point.y < 0 else "N"
    east_west = "W" if point.x < 0 else "E"
    return f"{abs(point.y):.{decimals}f}° {north_south} {abs(point.x):.{decimals}f}° {east_west}"


def _name_glaciers(glaciers: gpd.GeoDataFrame | None) -> str:
    """Name the largest glacier, and count the others. If the largest has neither name nor id, only count them all."""
    if glaciers is None:
        return ""
    largest = _label_glacier(*glaciers.iloc[0][["name", "id"]])
    if not largest:
        return format_count(len(glaciers), "glacier")
    if len(glaciers) == 1:
        return largest
    return f"{largest} and {format_count(len(glaciers) - 1, 'smaller glacier')}"


def _label_glacier(name: str, glacier_id: str) -> str:
    """Join the name and the id of a glacier; "" if it has neither."""
    # An outline without an id has the number of its row, which tells a reader nothing.
    if glacier_id.isdigit() or glacier_id == name:
        glacier_id = ""
    if name and glacier_id:
        return f"{name} ({glacier_id})"
    return name or glacier_id


def _describe_season(mean: xr.Dataset, inside: NDArray[np.bool_], what: str) -> str:
    """Say that many of the cells `inside` are the mean of only a part of the period or year; "" if few are."""
    has_value = inside & np.isfinite(mean["v"].values)
    is_seasonal = has_value & (mean["quality"].values & Remark.SEASONAL != 0)
    has_gaps = has_value & (mean["quality"].values & Remark.SOME_YEARS != 0)
    clauses = []
    if is_seasonal.sum() > _MIN_GAP_SHARE * has_value.sum():
        percent = format_percent(is_seasonal.sum() / inside.sum())
        months = name_usual_months(mean["months"].values[is_seasonal])
        clauses.append(f"{percent} of the {what} was measured in one season only{months}, so this is no annual mean")
    if has_gaps.sum() > _MIN_GAP_SHARE * has_value.sum():
        percent = format_percent(has_gaps.sum() / inside.sum())
        clauses.append(f"on {percent} of the {what}, the record has a gap of over two months")
    return "; ".join(clauses)


def name_usual_months(months: NDArray[np.integer]) -> str:
    """Name in brackets the months in which most cells were observed, or return "". A cell has a bit for each month."""
    usual_months = 0
    for month in range(12):
        is_observed = (months >> month) & 1
        if is_observed.any() and np.mean(is_observed) >= _USUAL_MONTH_SHARE:
            usual_months |= 1 << month
    if not usual_months:
        return ""
    return f" (mostly {', '.join(describe_months(usual_months).split())})"
