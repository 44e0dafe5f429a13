"""What kind of file an image is, and that it is nothing else."""

from functools import lru_cache
from pathlib import Path

import rasterio

from ...core._inputs.urls import is_url, lies_in
from ...errors import ItemError
from .product_names import parsed

_DRIVERS = {".jp2": "JP2OpenJPEG", ".j2k": "JP2OpenJPEG", ".png": "PNG", ".jpg": "JPEG", ".jpeg": "JPEG", ".vrt": "VRT"}
"""Suffixes of images that are no GeoTIFF. Whatever else GDAL knows could name other files and addresses."""


def driver_of(name: str) -> str:
    """How a file is opened, by its name.

    Examples
    --------
    >>> driver_of("a.PNG"), driver_of("b.tif")
    ('PNG', 'GTiff')
    """
    return _DRIVERS.get(Path(name).suffix.lower(), "GTiff")


@lru_cache(maxsize=4096)
def assert_virtual(path: str) -> None:
    """Refuse a virtual dataset that names more than images in its own folder.

    Raises
    ------
    ItemError
    """
    home = Path(path).resolve().parent
    what = f"file {path}"
    if is_url(path):
        raise ItemError(what, rule="must lie on this machine", fix="name the images themselves")
    root = parsed(Path(path).read_bytes(), what)
    if any(
        part.tag in ("PixelFunctionCode", "PixelFunctionType", "SourceDataset", "Algorithm") for part in root.iter()
    ):
        raise ItemError(
            what, rule="must be a mosaic of images", value="other parts", fix="gdal_translate it to a GeoTIFF"
        )
    for source in root.iter("SourceFilename"):
        name = (source.text or "").strip()
        # Where it does not say so, the name counts from wherever the program runs.
        beside = source.get("relativeToVRT") == "1" or Path(name).is_absolute()
        if not beside or not lies_in(str(home / name), home) or not (place := (home / name).resolve()).is_file():
            raise ItemError(
                what,
                rule="must name images in its own folder",
                value=name,
                fix="put it beside them, or gdal_translate it to a GeoTIFF",
            )
        if driver_of(place.name) == "VRT":
            raise ItemError(what, rule="must name images", value=name, fix="gdal_translate it to a GeoTIFF")
        with rasterio.open(place, driver=driver_of(place.name)):
            pass
