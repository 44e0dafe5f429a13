"""What an image file says of itself: its grid, its bands, what means "no data". No more than its corners are read."""

import re
import warnings
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import numpy as np
import rasterio
from affine import Affine
from odc.geo.geobox import GeoBox
from rasterio.enums import ColorInterp, MaskFlags
from rasterio.errors import NotGeoreferencedWarning, RasterioError
from rasterio.windows import Window

from ...errors import ItemError
from .. import _assets
from .drivers import assert_virtual, driver_of
from .raw_geometry import assert_on_a_map

_CORNER = 8
"""Side of the squares that are looked at in the corners [px]."""
_WORDS = {
    "nir": r"near.?infra|\bnir",
    "rededge": r"red.?edge",
    "coastal": "coastal",
    "red": r"\bred\b|^r$",
    "green": r"\bgreen\b(?! i$)|^g$",
    "blue": r"\bblue\b|^b$",
    "pan": r"\bpan|^gr[ae]y",
    "yellow": r"\byellow\b",
}
"""Common name -> how people and programs call the band; the first that fits counts."""
_COLOURS = {ColorInterp.red: "red", ColorInterp.green: "green", ColorInterp.blue: "blue"}


@dataclass(frozen=True)
class Header:
    """One image file.

    Parameters
    ----------
    path : Path
    member : str
        Its path in the archive that `path` is.
    shape : (int, int)
    transform : Affine or None
        None: it has no place.
    crs : str or None
        Its code, else WKT.
    names : tuple of str
        Descriptions of its bands, "" where they have none; a last band of transparency is left out.
    dtype : str
    blank : float or None
        The value that means "no data" where the file itself does not say it.
    tags : dict
        Its metadata.
    filled : bool or None
        Whether a scene has data in all four corners; None where that was not looked at.
    colours : tuple of str
        "red", "green", "blue" or "" for each of `names`: how the file asks to be displayed.
    alpha : bool
        Whether one more band follows, which is marked as transparency.
    """

    path: Path
    member: str
    shape: tuple[int, int]
    transform: Affine | None
    crs: str | None
    names: tuple[str, ...]
    dtype: str
    blank: float | None
    tags: dict[str, str]
    filled: bool | None = None
    colours: tuple[str, ...] = ()
    alpha: bool = False

    @property
    def name(self) -> str:
        """Of the file."""
        return (self.member or self.path.name).rpartition("/")[2]

    @property
    def code(self) -> str | None:
        """Of its coordinate system; None where that has none."""
        return self.crs if self.crs and self.crs.startswith("EPSG:") else None

    @property
    def grid(self) -> GeoBox:
        """Its pixels on the map."""
        return GeoBox(self.shape, self.transform or Affine.identity(), self.crs)


def header_of(path: Path, member: str = "", *, satellite: bool = False, mask: bool = False) -> Header:
    """Read the header of an image.

    Parameters
    ----------
    path : Path
    member : str
        Its path in the archive that `path` is.
    satellite : bool
        A scene, in which 0 is no data; of other images the corners tell.
    mask : bool
        The file holds classes, so it may have a table of colours.

    Raises
    ------
    ItemError
        It is no image, or cut short.
    """
    try:
        with warnings.catch_warnings():  # who has no place is asked for one, with a better message
            warnings.simplefilter("ignore", NotGeoreferencedWarning)
            if driver_of(path.name) == "VRT":
                assert_virtual(str(path))
            with rasterio.open(
                f"/vsitar/{{{path}}}/{member.removeprefix('./')}" if member else path,
                driver=driver_of(member or path.name),
            ) as file:
                crs = _assets.horizontal(file.crs.to_wkt()) if file.crs else None
                tags = {**file.tags(), **file.tags(ns="IMAGERY")}
                assert_on_a_map(file, (member or path.name).rpartition("/")[2], f"file {path}")
                if not mask:
                    _assert_brightness(file)
                names = [_description(file, band) for band in file.indexes]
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
                    _blank(file, satellite),
                    tags,
                    _is_filled(file) if satellite else None,
                    tuple(_COLOURS.get(colour, "") for colour in file.colorinterp[:count]),
                    alpha,
                )
    except (RasterioError, OSError) as error:
        raise ItemError(
            f"file {path}", rule="must be an image, and whole", value=error, fix="copy the file again"
        ) from error


def _assert_brightness(file: Any) -> None:
    """Refuse numbers that are no brightness."""
    if np.dtype(file.dtypes[0]).kind == "c":
        raise ItemError(f"file {file.name}", rule="holds complex numbers", fix="save their magnitude")
    if file.colorinterp[0] == ColorInterp.palette:
        table = file.colormap(1)
        if any(colour[:3] != (number,) * 3 for number, colour in table.items()):
            raise ItemError(
                f"file {file.name}",
                rule="holds numbers of a table of colours",
                fix="if it is a picture and no mask, gdal_translate -expand rgb it first",
            )


def _description(file: Any, band: int) -> str:
    """What a file calls a band."""
    return str(file.descriptions[band - 1] or file.tags(band).get("BandName") or file.tags(band).get("name") or "")


def common_name(name: str) -> str:
    """The common name of a band that is called by its colour; "" for others.

    Examples
    --------
    >>> [common_name(name) for name in ("Red", "Near-Infrared", "RedEdge", "B4", "Pan")]
    ['red', 'nir', 'rededge', '', 'pan']
    """
    return next((common for common, words in _WORDS.items() if re.search(words, name.strip(), re.IGNORECASE)), "")


def _is_filled(file: Any) -> bool | None:
    """Whether a scene has data in its corners; None for JPEG 2000, which is slow to decode and comes as whole tiles."""
    if file.driver.startswith("JP2"):
        return None
    height, width = file.shape
    places = ((width - 1, height - 1), (0, 0), (width - 1, 0), (0, height - 1))
    values = (file.read(1, window=Window(x, y, 1, 1)).item() for x, y in places)
    return all(value not in (0, file.nodata) and np.isfinite(value) for value in values)


def _blank(file: Any, satellite: bool) -> float | None:
    """What means "no data", from the corners of an image that does not say it; they also tell whether it is whole."""
    height, width = file.shape
    side = min(_CORNER, height, width)
    # The last pixels are missing where a copy ended early.
    corners = [file.read(window=Window(width - side, height - side, side, side))[0]]
    if satellite or MaskFlags.all_valid not in file.mask_flag_enums[0]:
        return 0.0 if satellite else None
    corners += [
        file.read(1, window=Window(x, y, side, side)) for x, y in ((0, 0), (width - side, 0), (0, height - side))
    ]
    kind = np.dtype(file.dtypes[0])
    ends = (
        [0.0, float(np.iinfo(kind).max), float(np.iinfo(kind).min)] if kind.kind in "ui" else [0.0, -9999.0, -32768.0]
    )
    for corner in corners:
        value = float(corner.flat[0])
        if (corner == corner.flat[0]).all() and (value in ends or value < -1e30):
            return value
    return None
