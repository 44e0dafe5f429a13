"""What names say of velocity maps: which component a file, band or variable holds, and the unit of its product.

Names as in public products: CARST, GoLIVE (NSIDC-0710), MEaSUREs Greenland (NSIDC-0478, 0481, 0725, 0731), ITS_LIVE,
ice velocity of ESA's Climate Change Initiative and of PROMICE (Sentinel-1).
"""

import re
from pathlib import Path
from typing import NamedTuple

_SPELLINGS = {
    "vx": "vx velx vel_x v_x velocity_x x_velocity vx_masked easting_velocity surface_east_velocity",
    "vy": "vy vely vel_y v_y velocity_y y_velocity vy_masked northing_velocity surface_north_velocity",
    "vx_error": "errorx error_x errx err_x stdx std_x ex easting_stddev surface_east_stddev",
    "vy_error": "errory error_y erry err_y stdy std_y ey northing_stddev surface_north_stddev",
}
"""ESA CCI's "east" and "north" are the axes of its grid, as are the "easting" and "northing" of PROMICE."""
_ERROR_SUFFIXES = ("error", "err", "std", "stddev", "sigma")
COMPONENTS = {spelling: name for name, spellings in _SPELLINGS.items() for spelling in spellings.split()}
"""Lower-case spellings of `vx`, `vy` and their errors."""
COMPONENTS |= {
    f"{spelling}_{suffix}": f"{name}_error"
    for spelling, name in COMPONENTS.items()
    for suffix in _ERROR_SUFFIXES
    if not name.endswith("_error")
}
_LONGEST_FIRST = "|".join(sorted(COMPONENTS, key=len, reverse=True))
_COMPONENT = re.compile(rf"(?<![a-z0-9])(?:{_LONGEST_FIRST})(?![a-z0-9])", re.IGNORECASE)


class Product(NamedTuple):
    """A public product whose files may carry no unit."""

    name: str
    files: re.Pattern[str]
    """The pattern of the product's file names."""
    unit: str
    """The unit that the product's documents name."""


PRODUCTS = (
    Product("CARST", re.compile(r"velo-raw"), "m/day"),
    Product("MEaSUREs", re.compile(r"^(GL_vel_mosaic|greenland_vel_mosaic|TSX_[EW]\d|OPT_[EW]\d)"), "m/yr"),
    Product("ITS_LIVE", re.compile(r"^ITS_LIVE_velocity"), "m/yr"),
    Product("ESA CCI", re.compile(r"_iv_\d+m_s1_"), "m/day"),
    Product("PROMICE", re.compile(r"^IV_\d{8}_\d{8}\.nc$"), "m/day"),
)


class Component(NamedTuple):
    """A component that a name tells."""

    name: str
    span: tuple[int, int]
    """The start and end of the component within the name."""


def component_of(name: str) -> str | None:
    """Return the variable that a band or a variable of a file holds: `vx`, `vy`, `vx_error`, `vy_error`, or None.

    Examples
    --------
    >>> component_of("VX"), component_of("land_ice_surface_northing_velocity"), component_of("ERRX"), component_of("vv")
    ('vx', 'vy', 'vx_error', None)
    """
    component = component_in(name)
    return component.name if component else None


def component_in(stem: str) -> Component | None:
    """Return the component that the name of a file tells; the last one if there are several.

    Examples
    --------
    >>> component_in("TSX_W69.10N_02Jan18_13Jan18_09-45-48_vy_v04.0")
    Component(name='vy', span=(37, 39))
    """
    matches = list(_COMPONENT.finditer(stem))
    return Component(COMPONENTS[matches[-1][0].lower()], matches[-1].span()) if matches else None


def product_of(name: str) -> Product | None:
    """Return the product that calls its files so.

    Examples
    --------
    >>> product_of("20180304-20180405_velo-raw_vx.tif").unit, product_of("vx.tif")
    ('m/day', None)
    """
    return next((product for product in PRODUCTS if product.files.search(Path(name).name)), None)
