"""Published elevation models: how they are recognised, what their heights refer to, and when they were measured."""

import re
from dataclasses import dataclass
from datetime import UTC, datetime

import pystac

ANY_DEM = "dem"
"""The `sensor` of a search for all elevation models."""


@dataclass(frozen=True)
class DemProduct:
    """A family of elevation models.

    Parameters
    ----------
    name : str
    pattern : str
        Found in the lower-case id of its collections, or in the names of its files and items.
    datum : str
        The vertical datum in which it is published.
    years : (int, int), optional
        The first and last year of the data in a product that blends them. Its items carry other dates, such as that
        of the release.
    date : datetime, optional
        The date of a product that was measured at once.
    is_strip : bool
        Each file has its own offset, so files are never joined, and a bit mask may come with it.
    """

    name: str
    pattern: str
    datum: str
    years: tuple[int, int] | None = None
    date: datetime | None = None
    is_strip: bool = False


_SHUTTLE = datetime(2000, 2, 16, tzinfo=UTC)
"""The middle of the Shuttle Radar Topography Mission, 11 to 22 February 2000."""
_PRODUCTS = (
    DemProduct(
        "PGC strip",
        r"(arcticdem|rema|earthdem)-strips|^setsm_|^(wv0\d|w\dw\d|ge01)_\d{8}_[0-9a-f]{16}_[0-9a-f]{16}_.*seg\d",
        "ellipsoid",
        is_strip=True,
    ),
    DemProduct(
        "PGC mosaic",
        r"(arcticdem|rema|earthdem)[-_]mosaic|^\d\d_\d\d(_\d_\d)?_\d+m_v\d\.\d(_reg)?(_dem)?$",
        "ellipsoid",
        years=(2007, 2022),
    ),
    DemProduct(
        "Copernicus DEM",
        r"cop-dem|copernicus[-_]d[se]m|(?<![a-z])cop(dem|[-_]?[39]0(?!\d))",
        "EGM2008",
        years=(2011, 2015),
    ),
    DemProduct("ASTER GDEM", r"astgtm|aster[-_]?gdem", "EGM96", years=(2000, 2013)),
    DemProduct("NASADEM, SRTM only", r"nasadem_shhp", "ellipsoid", date=_SHUTTLE),
    DemProduct("NASADEM", r"nasadem(?!_shhp)", "EGM96", date=_SHUTTLE),
    DemProduct("SRTM", r"(?<![a-z])srtm|^[ns]\d\d_[ew]\d{3}_[13]arc_v\d", "EGM96", date=_SHUTTLE),
    DemProduct("3DEP", r"3dep|^usgs_(1|13|2|1m)_", "NAVD88"),
)
_ASSET_KEYS = frozenset({"dem", "elevation"})


def identify_dem(*names: str) -> DemProduct | None:
    """Return the product that the first telling one of some names belongs to.

    Examples
    --------
    >>> [identify_dem(name).datum for name in ("cop-dem-glo-30", "ASTGTMV003_N46E010_dem", "rema-strips-s2s041-2m")]
    ['EGM2008', 'EGM96', 'ellipsoid']
    >>> identify_dem("drone_2021") is None
    True
    """
    return next((product for name in names for product, _ in list_products(name)), None)


def list_products(name: str) -> list[tuple[DemProduct, tuple[int, int]]]:
    """Return the products that a name mentions, in its order, each with the start and end of its words."""
    matches = ((product, re.search(product.pattern, name.lower())) for product in _PRODUCTS)
    return sorted(((product, match.span()) for product, match in matches if match), key=lambda found: found[1][0])


def is_dem_search(sensor: str | None) -> bool:
    """Check whether the `sensor` of a search is "dem", or a collection of elevation models."""
    return isinstance(sensor, str) and (sensor == ANY_DEM or identify_dem(sensor) is not None)


def is_wanted_collection(collection: str, sensor: str) -> bool:
    """Check whether a search for elevation models includes a collection; `sensor` may be the start of its id."""
    if sensor != ANY_DEM:
        return collection.lower().startswith(sensor.lower())
    return (
        identify_dem(collection) is not None or re.search(r"(?<![a-z])dems?(?![a-z])", collection.lower()) is not None
    )


def is_wanted_item(item: pystac.Item, sensor: str) -> bool:
    """Check whether a search for elevation models includes an item."""
    if is_wanted_collection(item.collection_id or "", sensor):
        return True
    if sensor == ANY_DEM:
        return identify_dem(item.id) is not None or not _ASSET_KEYS.isdisjoint(item.assets)
    return not item.collection_id and identify_dem(item.id) == identify_dem(sensor)
