"""A folder of the user's images: its scenes, the area that they share, and pictures without a georeference."""

import hashlib
import os
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pyproj
import pystac
import shapely
from shapely.geometry import shape

from ..core.ground import PICTURE_GRID
from ..errors import ItemError, ParameterError, SearchError
from ..run import find
from ..scenes.local import NOT_GEOREFERENCED, local_items, write_items
from ._session import FILES, Session

_IMAGES = (".tif", ".tiff", ".jp2", ".jpg", ".jpeg", ".png", ".tar")


def holds_images(source: Any) -> bool:
    """Test whether a source is a folder of images on this machine, and no store or run."""
    if not isinstance(source, str | Path) or not os.access(source, os.F_OK) or not Path(source).is_dir():
        return False
    folder = Path(source)
    is_result = any((folder / name).exists() for name in ("run.json", "zarr.json", ".zgroup"))
    if is_result or folder.suffix in (".zarr", ".icechunk"):
        return False
    return any(path.suffix.lower() in _IMAGES for path in folder.rglob("*"))


def find_scenes(session: Session) -> pystac.ItemCollection | None:
    """List the scenes of the session's folder; None for pictures that need a pixel size."""
    try:
        return find(session.config)
    except SearchError as error:
        cause: BaseException | None = error
        while isinstance(cause, SearchError):
            cause = cause.__cause__
        if isinstance(cause, ItemError) and cause.rule == NOT_GEOREFERENCED:
            return None
        raise


def place_pictures(session: Session, folder: Path, text: str) -> pystac.ItemCollection:
    """Give pictures the typed pixel size [m], and make their saved list the source of the run.

    Raises
    ------
    ParameterError
        The text is no positive number.
    """
    try:
        size = float(text.strip().removesuffix("m"))
    except ValueError:
        fix = "type it in “Pixel size”, such as 10 for Sentinel-2"
        raise ParameterError("pixel size", rule="must be a number of metres", value=repr(text), fix=fix) from None
    items = local_items(folder, pixel_size=size)
    # Earlier runs still read their lists, so each folder and size has its own.
    digest = hashlib.sha256(os.fsencode(folder)).hexdigest()[:6]
    path = Path(FILES).resolve() / f"{folder.name}-{size:g}m-{digest}.json"
    path.parent.mkdir(exist_ok=True)
    write_items(items, path)
    if session.config.search.source != str(path):  # an area that was drawn at another size lies elsewhere
        session.configure(search={"source": str(path), "files": str(folder), "aoi": None})
    return items


def read_pixel_size(source: str) -> str:
    """Return the pixel size in the name of a list that `place_pictures` has saved; "" for any other source."""
    match = re.fullmatch(r".+-([\d.]+)m-[0-9a-f]{6}\.json", Path(source).name)
    return match[1] if match and Path(source).parent == Path(FILES).resolve() else ""


def are_pictures(items: Sequence[pystac.Item]) -> bool:
    """Test whether scenes lie on the local grid of pictures, which has no north and no degrees."""
    systems = {item.properties.get("proj:wkt2") for item in items} - {None}
    return any(pyproj.CRS(system).name == PICTURE_GRID for system in systems)


def find_extent(items: Sequence[pystac.Item]) -> tuple[Any, Any]:
    """Return the area that all scenes share, or else that any covers, and the edges of their footprints."""
    footprints = list(dict.fromkeys(shapely.make_valid(shape(item.geometry)) for item in items if item.geometry))
    shared = shapely.intersection_all(footprints)
    edges = shapely.union_all([footprint.boundary for footprint in footprints])
    return shared if shared.area > 0 else shapely.union_all(footprints), edges
