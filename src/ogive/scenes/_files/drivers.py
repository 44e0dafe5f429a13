"""The GDAL driver of an image file, and the check that a VRT refers only to local images."""

from functools import cache, lru_cache
from pathlib import Path

import rasterio
from rasterio.session import DummySession

from ...core._inputs.urls import is_in_folder, is_url
from ...errors import ItemError, ReadError
from .product_names import parse_xml

JPEG_2000 = "JP2OpenJPEG"
_DRIVERS = {".jp2": JPEG_2000, ".j2k": JPEG_2000, ".png": "PNG", ".jpg": "JPEG", ".jpeg": "JPEG", ".vrt": "VRT"}
"""Drivers of images that are not GeoTIFF. Other GDAL formats are excluded: they can refer to other files and URLs."""


class MissingDriverError(ReadError):
    """This installation of GDAL cannot read the format of a file; the file itself may be sound."""


def driver_of(name: str) -> str:
    """Return the GDAL driver for a file name.

    Examples
    --------
    >>> driver_of("a.PNG"), driver_of("b.tif")
    ('PNG', 'GTiff')
    """
    return _DRIVERS.get(Path(name).suffix.lower(), "GTiff")


def assert_driver(name: str) -> None:
    """Refuse a JPEG 2000 file if GDAL lacks its driver, which conda-forge packages separately.

    Raises
    ------
    MissingDriverError
    """
    if driver_of(name) == JPEG_2000 and JPEG_2000 not in _list_drivers():
        raise MissingDriverError(
            f"file {Path(name).name}",
            rule=f"is JPEG 2000, which needs GDAL's driver {JPEG_2000}",
            value=f"GDAL {rasterio.__gdal_version__} without it",
            fix="conda install -c conda-forge libgdal-jp2openjpeg, also in the image of any workers; restart Python",
            url=name,
        )


@cache
def _list_drivers() -> frozenset[str]:
    with rasterio.Env(session=DummySession()) as environment:
        return frozenset(environment.drivers())


@lru_cache(maxsize=4096)
def assert_safe_vrt(path: str) -> None:
    """Refuse a VRT that refers to anything but images in its own folder.

    Raises
    ------
    ItemError
    """
    folder = Path(path).resolve().parent
    what = f"file {path}"
    if is_url(path):
        raise ItemError(what, rule="must be a local file", fix="name the images themselves")
    root = parse_xml(Path(path).read_bytes(), what)
    if any(
        part.tag in ("PixelFunctionCode", "PixelFunctionType", "SourceDataset", "Algorithm") for part in root.iter()
    ):
        raise ItemError(
            what, rule="must be a mosaic of images", value="other parts", fix="gdal_translate it to a GeoTIFF"
        )
    for source in root.iter("SourceFilename"):
        name = (source.text or "").strip()
        # Without relativeToVRT, a relative name would be resolved against the working directory.
        is_anchored = source.get("relativeToVRT") == "1" or Path(name).is_absolute()
        if (
            not is_anchored
            or not is_in_folder(str(folder / name), folder)
            or not (target := (folder / name).resolve()).is_file()
        ):
            raise ItemError(
                what,
                rule="must name images in its own folder",
                value=name,
                fix="put it beside them, or gdal_translate it to a GeoTIFF",
            )
        if driver_of(target.name) == "VRT":
            raise ItemError(what, rule="must name images", value=name, fix="gdal_translate it to a GeoTIFF")
        assert_driver(target.name)
        with rasterio.open(target, driver=driver_of(target.name)):
            pass
