"""Transformations between coordinate reference systems."""

from functools import lru_cache
from typing import Any

import pyproj

from ..errors import ParameterError


def read_crs(crs: Any) -> pyproj.CRS:
    """Parse a user's argument `crs`.

    Raises
    ------
    ParameterError
    """
    try:
        return pyproj.CRS.from_user_input(crs)
    except pyproj.exceptions.CRSError as error:
        raise ParameterError("crs", rule="must be a coordinate system", value=crs, fix="write 'EPSG:32632'") from error


@lru_cache(maxsize=256)
def find_epsg(crs: str) -> int | None:
    """Return the EPSG code of a coordinate system, or None. It is cached: a search of PROJ's database takes 20 ms.

    Examples
    --------
    >>> find_epsg("+proj=utm +zone=32 +datum=WGS84"), find_epsg("+proj=laea +lat_0=46 +lon_0=8")
    (32632, None)
    """
    return pyproj.CRS.from_user_input(crs).to_epsg()


def get_transformer(source: Any, target: Any) -> pyproj.Transformer:
    """Return the transformer between two coordinate systems, with x (or longitude) before y.

    Transformers are cached, because building one queries PROJ's database. Threads may share them: pyproj keeps a
    separate PROJ object for each thread.

    Parameters
    ----------
    source, target : str, int, pyproj.CRS or odc.geo.CRS
        Anything that `pyproj.CRS.from_user_input` accepts.

    Examples
    --------
    >>> [round(metres) for metres in get_transformer(4326, "EPSG:32632").transform(9.0, 0.0)]
    [500000, 0]
    """
    return _build_transformer(_cache_key(source), _cache_key(target))


def _cache_key(crs: Any) -> str | int:
    """Return the definition that pyproj would use. CRS objects compare equal if they are merely equivalent."""
    return crs if isinstance(crs, str | int) else pyproj.CRS.from_user_input(crs).srs


@lru_cache(maxsize=256)
def _build_transformer(source: str | int, target: str | int) -> pyproj.Transformer:
    return pyproj.Transformer.from_crs(source, target, always_xy=True)
