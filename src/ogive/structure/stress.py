"""`crevassing`: where the ice should break, from the stress that its strain rates need."""

import math
from typing import Any

import xarray as xr

from .._advice import advise, register_stored
from ..core import ground
from ..core._datasets import standard_input
from ..core._inputs.numbers import check_number
from ..core.kinds import Kind, register_own_kind
from ._strain import model
from ._strain.history import StressJob, stress_factor
from ._strain.inputs import StrainInput, read_source
from ._strain.job import describe_job
from ._strain.maps import make_maps, record_step

_TEMPERATURE_FIX = register_stored(advise("pass {temperature=}, 0 if temperate"))
CREVASSING = register_own_kind(
    Kind(
        "ogive.crevassing",
        flags=model.STRESS_FLAGS,
        warning_bits=model.STRESS_WARNINGS,
        overview_variables=("crevassing", "stress", "stress_upstream"),
        compression_level=1,
    )
)
_LABELS = {
    "stress": ("von Mises stress at the surface", "kPa"),
    "stress_upstream": ("largest von Mises stress here and upstream", "kPa"),
    "crevassing": ("likelihood of crevasses", "1"),
}
_STRENGTH_KPA, _STRENGTH_SPREAD = 265.0, 73.0 / 265.0
"""Crevasses open in Greenland at a von Mises stress of 265 +- 73 kPa (Grinsted and others 2024)."""
_TEMPERATURE_C = -10.0
"""The temperature at which Glen's A is usually stated; between that of temperate ice and that of the ice sheets."""
_UPSTREAM_WIDTHS = 5.0
"""Default of `upstream`: kilometres for satellite images, and a margin of about 40 cells around a block."""
_STEPS_PER_WIDTH = 8
"""The stress is smooth over a width, so a path in such steps misses no peak."""
_SCALE_ALLOWANCE = 1.25
"""Cells may be this much smaller on the ground than those at the centre of the grid."""


@standard_input(of_run="map")
def crevassing(
    velocity: xr.Dataset,
    *,
    width: float | None = None,
    temperature: float | None = None,
    upstream: float | None = None,
    lifetime: float = 10.0,
    strength: float = _STRENGTH_KPA,
    ice: Any = None,
    error: float | None = None,
    tile: int | None = None,
) -> xr.Dataset:
    """Map the stress at the surface by Glen's law, and the likelihood that it has broken the ice.

    Crevasses travel with the ice, so the likelihood is that of the largest stress on the way to a cell. Each time is
    taken as a steady flow; the result is lazy if the velocity is.

    Parameters
    ----------
    velocity : xr.Dataset or path
        As in `strain_rates`. A mean over a year has the least noise.
    width, ice, error, tile : optional
        As in `strain_rates`.
    temperature : float, optional
        The temperature of the ice near the surface [degrees Celsius]. Default: -10, with a note. Pass 0 for a temperate
        glacier, whose stresses are about half as large. It changes no ranking of the cells.
    upstream : float, optional
        How far the flow is followed back [m]; 0 for the stress of the cell alone. Default: five widths.
    lifetime : float
        For how long it is followed at most [yr]. 10: an assumed time in which crevasses close or melt away.
    strength : float
        The stress at which half of the ice breaks [kPa], with a spread of 28 %. The default was found in Greenland.

    Returns
    -------
    xr.Dataset
        On the dimensions of `vx`: the von Mises `stress` with `stress_error` (1 sigma, from the velocities alone) and
        `stress_upstream` [kPa]; `crevassing` (0 to 1); `flag`. The flags are those of `strain_rates`, the gap too_noisy
        (noise could hide a stress that breaks ice), and the warning short_history (the path leaves the velocities).

    Raises
    ------
    ParameterError, GridError
        As in `strain_rates`.

    Notes
    -----
    The default strength is that of Grinsted and others (2024), 265 ± 73 kPa.

    Examples
    --------
    >>> from ogive.testing.correlated import Bend
    >>> maps = crevassing(Bend(shape=(8, 16)).pairs(seed=0).chunk(), temperature=0)
    >>> list(maps), maps.attrs["upstream"]
    (['stress', 'stress_error', 'stress_upstream', 'crevassing', 'flag'], 3200.0)
    """
    source = read_source(velocity, width=width, ice=ice, error=error, debias=True)
    if temperature is None:
        temperature = _TEMPERATURE_C
        source.notes.append(f"the ice is taken to be at -10 degrees Celsius. Fix: {_TEMPERATURE_FIX}")
    upstream = _UPSTREAM_WIDTHS * source.width if upstream is None else upstream
    settings = {
        "temperature": check_number("temperature", temperature, -70, 0, "use 0 for temperate ice", "degrees Celsius"),
        "upstream": check_number("upstream", upstream, 0, 1e6, advise("use {upstream=0} for no history"), "m"),
        "lifetime": check_number("lifetime", lifetime, 0, 1e6, advise("give years, such as {lifetime=10}"), "yr"),
        "strength": check_number(
            "strength", strength, 10, 5000, advise("give kilopascals, such as {strength=265}"), "kPa"
        ),
    }
    maps = make_maps(velocity, source, _make_job(source, tile, **settings), CREVASSING, _LABELS)
    return record_step(maps.assign_attrs(settings), source, "crevassing", error=error, **settings)


def _make_job(
    source: StrainInput, tile: int | None, *, temperature: float, upstream: float, lifetime: float, strength: float
) -> StressJob:
    cell = min(ground.cell_size(source.geobox))
    steps = math.ceil(upstream / max(cell, source.width / _STEPS_PER_WIDTH))
    return StressJob(
        *describe_job(source, tile),
        factor=stress_factor(temperature),
        strength=strength,
        strength_error=_STRENGTH_SPREAD * strength,
        upstream=upstream,
        step=upstream / max(steps, 1),
        lifetime=lifetime,
        reach=min(math.ceil(_SCALE_ALLOWANCE * upstream / cell), max(source.geobox.shape.yx)),
    )
