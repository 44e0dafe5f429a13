"""The header of an image file: grid, bands and nodata value. Only corner pixels are read."""

import re
import warnings
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import Any

import numpy as np
import rasterio
from affine import Affine
from odc.geo.geobox import GeoBox
from rasterio.enums import ColorInterp, MaskFlags
from rasterio.errors import NotGeoreferencedWarning, RasterioError
from rasterio.windows import Window

from ...core._storage.paths import AnyPath, BucketPath
from ...errors import ItemError
from .. import _assets
from .bucket import open_in_bucket
from .drivers import MissingDriverError, assert_driver, assert_safe_vrt, driver_of
from .raw_geometry import assert_not_raw

_CORNER_PX = 8
"""Side of the squares that are inspected in the corners."""
_BAND_PATTERNS = {
    "nir": r"near.?infra|\bnir",
    "rededge": r"red.?edge",
    "coastal": "coastal",
    "red": r"\bred\b|^r$",
    "green": r"\bgreen\b(?! i$)|^g$",
    "blue": r"\bblue\b|^b$",
    "pan": r"\bpan|^gr[ae]y",
    "yellow": r"\byellow\b",
}
"""Common name -> pattern of the band's usual descriptions; the first match wins."""
_COLOURS = {ColorInterp.red: "red", ColorInterp.green: "green", ColorInterp.blue: "blue"}


@dataclass(frozen=True)
class Header:
    """The header of one image file.

    Parameters
    ----------
    path : Path
    member : str
        The path inside the archive, if `path` is an archive.
    shape : (int, int)
    transform : Affine or None
        None if the file is not georeferenced.
    crs : str or None
        EPSG code, else WKT.
    names : tuple of str
        Descriptions of its bands, "" where they have none; a final alpha band is excluded.
    dtype : str
    nodata : float or None
        A nodata value that the file does not declare.
    tags : dict
        The file's metadata tags.
    filled : bool or None
        True if a scene has data in all four corners; None if that was not checked.
    colours : tuple of str
        "red", "green", "blue" or "" for each of `names`: the colour interpretation.
    alpha : bool
        True if a further band follows that is marked as alpha.
    nodata_tag : float or None
        The nodata value that the file declares.
    """

    path: AnyPath
    member: str
    shape: tuple[int, int]
    transform: Affine | None
    crs: str | None
    names: tuple[str, ...]
    dtype: str
    nodata: float | None
    tags: dict[str, str]
    filled: bool | None = None
    colours: tuple[str, ...] = ()
    alpha: bool = False
    nodata_tag: float | None = None

    @property
    def name(self) -> str:
        """The file name without its folder."""
        return (self.member or self.path.name).rpartition("/")[2]

    @property
    def code(self) -> str | None:
        """The EPSG code of the coordinate system; None if it has none."""
        return self.crs if self.crs and self.crs.startswith("EPSG:") else None

    @property
    def grid(self) -> GeoBox:
        """The pixel grid."""
        return GeoBox(self.shape, self.transform or Affine.identity(), self.crs)


def read_header(path: AnyPath, member: str = "", *, satellite: bool = False, mask: bool = False) -> Header:
    """Read the header of an image.

    Parameters
    ----------
    path : Path
    member : str
        The path inside the archive, if `path` is an archive.
    satellite : bool
        True for a satellite scene, where 0 is nodata. For other images, nodata is inferred from the corners.
    mask : bool
        True if the file holds classes, so that it may have a colour table.

    Raises
    ------
    ItemError
        The file is not an image, or is truncated.
    """
    with open_image(path, member) as file:
        crs = _assets.horizontal_crs(file.crs.to_wkt()) if file.crs else None
        tags = {**file.tags(), **file.tags(ns="IMAGERY")}
        assert_not_raw(file, (member or path.name).rpartition("/")[2], f"file {path}")
        if not mask:
            _assert_brightness(file)
        names = [_band_description(file, band) for band in file.indexes]
        alpha = file.count > 1 and file.colorinterp[-1] == ColorInterp.alpha and not common_name(names[-1])
        count = file.count - alpha
        return Header(
            path,
            member,
            file.shape,
            None if file.transform.is_identity else file.transform,
            crs,
            tuple(names[:count]),
            file.dtypes[0],
            _infer_nodata(file, satellite),
            tags,
            _is_filled(file) if satellite else None,
            tuple(_COLOURS.get(colour, "") for colour in file.colorinterp[:count]),
            alpha,
            file.nodata,
        )


@contextmanager
def open_image(path: AnyPath, member: str = "") -> Iterator[Any]:
    """Open an image with rasterio; raise ItemError if it cannot be opened or read."""
    assert_driver(member or path.name)
    try:
        with warnings.catch_warnings():  # missing georeferencing is reported later, with a better message
            warnings.simplefilter("ignore", NotGeoreferencedWarning)
            if driver_of(path.name) == "VRT":
                assert_safe_vrt(str(path))
            address = f"/vsitar/{{{path}}}/{member.removeprefix('./')}" if member else str(path)
            open_file = open_in_bucket if isinstance(path, BucketPath) else rasterio.open
            with open_file(address, driver=driver_of(member or path.name)) as file:
                yield file
    except MissingDriverError:
        raise
    except (RasterioError, OSError) as error:
        if isinstance(path, BucketPath):
            fix = "check that the keys for scenes may read it (docs/stores.md), or copy the file again"
            raise ItemError(f"file {path}", rule="must be a readable image", value=error, fix=fix) from error
        with suppress(OSError), path.open("rb") as start:
            if start.read(200).lstrip(b"\xef\xbb\xbf \t\r\n").lower().startswith((b"<!doctype html", b"<html")):
                fix = "download the file itself, and not the page that shows it or asks you to log in"
                raise ItemError(f"file {path}", rule="is a web page, not an image", fix=fix) from None
        raise ItemError(
            f"file {path}", rule="must be an image and not truncated", value=error, fix="copy the file again"
        ) from error


def _assert_brightness(file: Any) -> None:
    """Refuse pixel values that are not brightness: complex numbers and palette indices."""
    if np.dtype(file.dtypes[0]).kind == "c":
        raise ItemError(f"file {file.name}", rule="holds complex numbers", fix="save their magnitude")
    if file.colorinterp[0] == ColorInterp.palette:
        table = file.colormap(1)
        if any(colour[:3] != (number,) * 3 for number, colour in table.items()):
            raise ItemError(
                f"file {file.name}",
                rule="holds indices into a colour table",
                fix="if it is a picture and not a mask, gdal_translate -expand rgb it first",
            )


def _band_description(file: Any, band: int) -> str:
    """Return the description of a band, else its name tag."""
    return str(file.descriptions[band - 1] or file.tags(band).get("BandName") or file.tags(band).get("name") or "")


def common_name(name: str) -> str:
    """Return the common name of a band that is described by its colour; "" for others.

    Examples
    --------
    >>> [common_name(name) for name in ("Red", "Near-Infrared", "RedEdge", "B4", "Pan")]
    ['red', 'nir', 'rededge', '', 'pan']
    """
    return next(
        (common for common, words in _BAND_PATTERNS.items() if re.search(words, name.strip(), re.IGNORECASE)), ""
    )


def _is_filled(file: Any) -> bool | None:
    """Check that a scene has data in its corners; None for JPEG 2000, which decodes slowly and comes in full tiles."""
    if file.driver.startswith("JP2"):
        return None
    height, width = file.shape
    corners = ((width - 1, height - 1), (0, 0), (width - 1, 0), (0, height - 1))
    values = (file.read(1, window=Window(x, y, 1, 1)).item() for x, y in corners)
    return all(value not in (0, file.nodata) and np.isfinite(value) for value in values)


def _infer_nodata(file: Any, satellite: bool) -> float | None:
    """Find a constant fill in the corners that the file does not declare. This also detects truncated files."""
    height, width = file.shape
    side = min(_CORNER_PX, height, width)
    windows = [Window(x, y, side, side) for x in (width - side, 0) for y in (height - side, 0)]
    file.read(window=windows[0])  # the last pixels, which a truncated file lacks
    if satellite:
        return 0.0
    corners = [file.read(1, window=window, masked=True) for window in windows]
    constants = [float(corner[0, 0]) for corner in corners if _is_constant(corner)]
    dtype = np.dtype(file.dtypes[0])
    fill_values = [0, np.iinfo(dtype).max, np.iinfo(dtype).min] if dtype.kind in "ui" else [0, -9999, -32768]
    declares_missing = MaskFlags.all_valid not in file.mask_flag_enums[0]
    for value in constants:
        may_be_snow = declares_missing and value > 0 and constants.count(value) < len(corners) - 1
        if (value in fill_values or value < -1e30) and not may_be_snow:
            return value
    return None


def _is_constant(pixels: Any) -> bool:
    """Test whether masked pixels are all valid and equal."""
    return not np.ma.is_masked(pixels) and bool((pixels == pixels[0, 0]).all())
