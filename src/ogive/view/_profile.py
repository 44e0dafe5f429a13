"""Speed along a line, as a figure with its table."""

from collections.abc import Iterator
from typing import Any, Unpack, cast

import numpy as np
import pandas as pd
import xarray as xr
from matplotlib.axes import Axes
from numpy.typing import NDArray
from scipy.ndimage import binary_opening

from ..core import grid, ground
from ..core._affine import apply_affine
from ..core._bilinear import sample_bilinear
from ..core._datasets import When, standard_input
from ..core._inputs.off_map import is_on_grid, suggest_coordinate_fix
from ..core._statistics import MAD_TO_SIGMA
from ..core._velocity import not_asked
from ..core._velocity.median_map import map_at, time_dimension
from ..cube.places import read_line
from ..errors import ParameterError
from ..invert._apply_map import average_pairs
from ..products.flowline import read_spacing
from . import style
from ._options import PageStyle, spell_out_options
from ._panels import Panels
from ._titles import period_text, title_text
from ._units import SpeedUnit, read_unit

_BAR_WIDTH_PT = 4.0


class ProfileFigure(style.ShownFigure):
    """A figure with the values that it shows. It also unpacks and indexes as `(figure, table)`."""

    table: pd.DataFrame

    def __iter__(self) -> Iterator[Any]:
        return iter((self, self.table))

    def __getitem__(self, index: int | slice) -> Any:
        return (self, self.table)[index]


@standard_input(directions="warn", of_run="map", all_pairs=True)
@spell_out_options
def speed_profile(
    velocity: xr.Dataset,
    line: Any,
    *,
    when: When = None,
    spacing: float | None = None,
    units: str = "m/yr",
    **options: Unpack[PageStyle],
) -> ProfileFigure:
    """Plot speed along a line, for example a flowline from the divide to the front.

    Parameters
    ----------
    velocity : xr.Dataset
        velocity, series or single map.
    line : vector file, GeoDataFrame, geometry, sequence of (x, y), or the table of `flowline`
        In any coordinate system; bare coordinates are those of the map, or degrees. A flow line keeps its distances.
    when : int or str, optional
        As in `speed_map`. Of one date, the band is the 1-sigma error of the speed; of a median, it is the spread of
        the components in time (1.4826 times the median absolute deviation), which holds noise *and* real change.
    spacing : float, optional
        Distance between samples [m on the ground]; default one pixel.
    title, width_mm, path, ax, units
        As in `speed_map`.

    Returns
    -------
    Figure
        With the values as `figure.table`; without `ax`, `figure, table = speed_profile(...)` works, too. Columns:
        `distance` [m on the ground]; `x`, `y` on the map; `vx`, `vy`, `v` and `v_error` or `v_spread` [meter/year].

    Raises
    ------
    ParameterError
        A line without length or outside the grid, a spacing that is not positive, `when` out of range.
    """
    unit = read_unit(units)
    velocity = average_pairs(velocity, when)
    table, band, when = sample_speed(velocity, line, when, spacing)
    panel = Panels(options, (7.0, 3.4), kind=ProfileFigure)
    (ax,) = panel.axes
    figure = cast(ProfileFigure, panel.figure)
    figure.table = table
    draw_speed(ax, table, band, unit)
    ax.set_title(title_text(velocity, when, options.get("title")), fontsize=10)
    panel.save()
    return figure


def sample_speed(velocity: xr.Dataset, line: Any, when: Any, spacing: Any) -> tuple[pd.DataFrame, str, int | None]:
    """Return the table of `speed_profile`, the name of the column for its band, and the position in time."""
    time = time_dimension(velocity)
    if when is None and time is not None and velocity.sizes[time] == 1:
        when = 0  # one pair has an error, and no spread in time
    curve, start = read_line(line, grid.geobox_of(velocity))
    maps = map_at(velocity, ["vx", "vy"], when=when, adjust_pairs=True)
    geobox = grid.geobox_of(maps)
    spacing = read_spacing(spacing, geobox)
    distance, x, y, length = ground.places_along(curve, spacing, geobox)
    if length - distance[-1] > 1e-6 * spacing:
        end = curve.coords[-1]
        distance = np.append(distance, length)
        x = np.append(x, end[0])
        y = np.append(y, end[1])
    column, row = apply_affine(~geobox.affine, x, y)
    sampled = {n: sample_bilinear(a, row - 0.5, column - 0.5) for n, a in _profile_maps(velocity, maps, when).items()}
    vx = sampled["vx"]
    vy = sampled["vy"]
    v = np.hypot(vx, vy)
    table = pd.DataFrame({"distance": start + distance, "x": x, "y": y, "vx": vx, "vy": vy, "v": v})
    is_other = not_asked.read_at(velocity, x, y)
    if not np.isfinite(v).any() and is_other.any():
        raise not_asked.refuse("line", curve.bounds)
    not_asked.warn_of_share("profile", "the line", is_other)
    if not np.isfinite(v).any():
        fix = suggest_coordinate_fix(geobox, *curve.xy)
        if is_on_grid(geobox, x, y).any():
            during = f" from {period_text(velocity, when)}" if time is not None else ""
            fix = f"it lies on the grid, but its cells have no values{during}: choose another time or line"
        raise ParameterError("line", rule="must cross valid pixels", value=curve.bounds, fix=fix)
    band = "v_spread" if when is None and time is not None else "v_error"
    if "ex" in sampled:
        safe = np.where(v > 0, v, 1.0)
        table[band] = np.hypot(sampled["ex"] * vx / safe, sampled["ey"] * vy / safe)
    return table, band, when


def draw_speed(ax: Axes, table: pd.DataFrame, band: str, unit: SpeedUnit) -> None:
    """Draw the speed of a profile, with the column `band` around it if the table has it."""
    km = table["distance"].to_numpy() / 1000
    v = table["v"].to_numpy() * unit.factor
    if band in table:
        label = "1-sigma error" if band == "v_error" else "spread in time (1.48 MAD)"
        draw_band(ax, km, v, table[band].to_numpy() * unit.factor, label=label, color=style.LINES[0], alpha=0.22)
    ax.plot(km, v, color=style.LINES[0], lw=1.4, label="speed")
    ax.set_xlim(km[0], km[-1])
    ax.set_ylim(bottom=0)
    style.graph_axes(ax, "Distance along the line (km)", unit.relabel(style.SPEED_LABEL))
    if band in table:
        ax.legend(fontsize=8, frameon=False)


def _profile_maps(velocity: xr.Dataset, maps: xr.Dataset, when: int | None) -> dict[str, NDArray[Any]]:
    """Return the components and, under `ex`, `ey`, their error or spread, as arrays (y, x)."""
    out = {name: maps[name].values for name in ("vx", "vy")}
    time = time_dimension(velocity)
    for component, name in (("vx", "ex"), ("vy", "ey")):
        if time is not None and when is None:
            deviation = abs(velocity[component] - maps[component].sel(y=velocity["y"]).variable)
            out[name] = MAD_TO_SIGMA * map_at(velocity.assign(deviation=deviation), ["deviation"])["deviation"].values
        elif f"{component}_error" in velocity:
            error = velocity[f"{component}_error"]
            error = error.isel({time: when}) if time is not None and time in error.dims else error
            error = error.sel(y=maps["y"]) if "y" in error.dims else error
            out[name] = np.broadcast_to(error.values.astype(np.float64), out[component].shape)
    return out


def draw_band(
    ax: Axes, x: NDArray[Any], speed: NDArray[Any], error: NDArray[Any], *, label: str | None, **look: Any
) -> None:
    """Shade the speeds within `error` of a line. A value between two gaps gets a bar, since its band has no width."""
    low = np.maximum(speed - error, 0)
    high = speed + error
    ax.fill_between(x, low, high, lw=0, label=label, **look)
    has_band = np.isfinite(high)
    has_neighbour = binary_opening(has_band, np.ones(2, np.bool_))
    is_alone = has_band & ~has_neighbour
    if is_alone.any():
        ax.vlines(x[is_alone], low[is_alone], high[is_alone], lw=_BAR_WIDTH_PT, **look)
