"""Files that loaders do not know how to read: images of one's own, as their items describe them.

Loaders paste or resample one band of one file that names its own grid by a code. An `OwnFile` is any of these: a band
of several, files side by side, a member of an archive, a picture whose place only its item knows, an image that was
moved onto another, or one whose grid almost fits the cube's and is resampled exactly.
"""

import math
import warnings
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import numpy as np
import pyproj
import pystac
import rasterio
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from odc.geo.overlap import compute_reproject_roi
from rasterio.enums import MaskFlags, Resampling
from rasterio.errors import CRSError, NotGeoreferencedWarning
from rasterio.io import MemoryFile
from rasterio.vrt import WarpedVRT
from rasterio.warp import reproject
from rasterio.windows import Window

from ...core._affine import joined, placed
from ...core._inputs.urls import is_url
from ...errors import GridError, ItemError
from ...scenes import _assets, sensors
from ...scenes._files.drivers import assert_virtual, driver_of
from .read import Asset, Reader, relation

_SAME = 1e-3
"""Pixels that coincide within this [px] are pasted."""


# Pictures have no place: that of their items counts.
warnings.filterwarnings("ignore", category=NotGeoreferencedWarning, module="rasterio$")


@dataclass(frozen=True)
class Tile:
    """A file beside others of the same image."""

    href: str
    geobox: GeoBox


@dataclass(frozen=True)
class OwnFile(Asset):
    """An image, or a band of one, that is read here and not by a loader.

    Parameters
    ----------
    scene, href, geobox
        As in `Asset`; the grid is that of all files together.
    bands : tuple of int
        The band to read. Several are those of a mask: the first that is not zero sets bit 0, the next bit 1, ...
    blank : float, optional
        The value that means "no data" in files that do not say it themselves.
    shift : (float, float)
        By what the image was moved to the right and up [units of the map]; its own header does not know.
    tiles : tuple of Tile
        The files, where there are several; `href` is the first.
    member : str
        The file's path in an archive (.tar), which `href` is then.
    """

    bands: tuple[int, ...] = (1,)
    blank: float | None = None
    shift: tuple[float, float] = (0.0, 0.0)
    tiles: tuple[Tile, ...] = ()
    member: str = ""

    @property
    def url(self) -> str:
        """The address, and what is read there: another band of a file is another image."""
        about = [f"band {'+'.join(map(str, self.bands))}"] if self.bands != (1,) else []
        about += [self.member.rpartition("/")[2]] if self.member else []
        about += ["moved by {:.3f}, {:.3f}".format(*self.shift)] if any(self.shift) else []
        if len(self.tiles) > 1:
            names = "\n".join(sorted(Path(tile.href).name for tile in self.tiles))
            about.append(f"{len(self.tiles)} files {zlib.crc32(names.encode()):08x}")
        return super().url + (f" ({', '.join(about)})" if about else "")

    def pixels(self, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        """The window, NaN where there is no data; of files that overlap, the first that has some."""
        out = np.full(tuple(window.shape), np.nan, np.float32)
        tiles = self.tiles or (Tile(self.href, self.geobox),)
        # The first address may have been signed since.
        for tile in (replace(tiles[0], href=self.href), *tiles[1:]):
            if len(tiles) == 1 or _near(tile.geobox, window):
                values, empty = self._read(tile, window, resampling), np.isnan(out)
                if len(self.bands) > 1:
                    # The mask of one frame has no class where only the next frame has pixels.
                    empty |= (np.nan_to_num(out) % _CLASSES == 0) & ~np.isnan(values)
                np.copyto(out, values, where=empty)
        return out

    def _read(self, tile: Tile, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        with _opened(tile.href, self.member) as source:
            if source.shape != tuple(tile.geobox.shape):
                raise ValueError(
                    f"{Path(tile.href).name} has {source.shape} pixels, its item {tuple(tile.geobox.shape)}"
                )
            own = tile.geobox.affine if source.transform.is_identity else source.transform
            if not source.transform.is_identity:
                own = joined(Affine.translation(*self.shift), own)
            return self._on_window(source, GeoBox(source.shape, own, tile.geobox.crs), window, resampling)

    def _on_window(self, source: Any, grid: GeoBox, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        offset = _offset(grid, window)
        if offset is None:
            return self._resampled(source, grid, window, resampling)
        # The same pixels: those that both have are pasted.
        out = np.full(tuple(window.shape), np.nan, np.float32)
        rows, columns = (
            slice(max(0, -start), max(0, min(length, size - start)))
            for start, length, size in zip(offset, window.shape, source.shape, strict=True)
        )
        if rows.stop > rows.start and columns.stop > columns.start:
            place = Window(
                offset[1] + columns.start, offset[0] + rows.start, columns.stop - columns.start, rows.stop - rows.start
            )
            out[rows, columns] = self._values(source, place)
        return out

    def _resampled(self, source: Any, grid: GeoBox, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        # 1. The pixels below the window; means of squares where there are many for one of its own. Squares begin at
        # multiples of their side, so that every window sees the same ones.
        seen, size = compute_reproject_roi(grid, window), pixels_in(grid, window)
        side = max(1, int(size + 1e-6))
        nothing = np.full(tuple(window.shape), np.nan, np.float32)
        if any(part.stop <= part.start for part in seen.roi_src):
            return nothing
        first = [max(0, (part.start - 4 * side - 4) // side * side) for part in seen.roi_src]
        last = [min(n, part.stop + 4 * side + 4) for part, n in zip(seen.roi_src, source.shape, strict=True)]
        height, width = ((stop - start) // side for start, stop in zip(first, last, strict=True))
        if min(height, width) < 1:
            return nothing
        values = self._squares(source, (first[0], first[1]), (height, width), side, resampling)
        # 2. Onto the window.
        transform = joined(joined(grid.affine, Affine.translation(first[1], first[0])), Affine.scale(side))
        return _warped(values, transform, grid.crs, window, resampling, min(1.0, side / size))

    def _squares(
        self, source: Any, corner: tuple[int, int], shape: tuple[int, int], side: int, resampling: str
    ) -> NDArray[np.float32]:
        """One value for each square of pixels: their mean where half of them are there, or for a look any of them."""
        height, width = shape
        if side == 1 or resampling == "nearest":
            return self._values(source, Window(corner[1], corner[0], width * side, height * side), shape)
        out = np.empty(shape, np.float32)
        rows = max(1, _AT_ONCE // (width * side * side))
        for start in range(0, height, rows):
            count = min(rows, height - start)
            part = Window(corner[1], corner[0] + start * side, width * side, count * side)
            squares = self._values(source, part).reshape(count, side, width, side)
            known = np.isfinite(squares)
            number = known.sum((1, 3))
            total = np.where(known, squares, 0).sum((1, 3), dtype=np.float64)
            out[start : start + count] = np.where(2 * number >= side**2, total / np.maximum(number, 1), np.nan)
        return out

    def _values(self, source: Any, place: Window, shape: tuple[int, int] | None = None) -> NDArray[np.float32]:
        """Pixels of the file, fewer where a shape is given; NaN where it has none."""
        if len(self.bands) > 1:
            layers = source.read(list(self.bands), window=place, out_shape=shape and (len(self.bands), *shape))
            flags = layers != 0
            flags[_OLDER_MASK:] &= layers[_OLDER_MASK:] != _OLDER_CLOUD
            return np.asarray(np.tensordot(2.0 ** np.arange(len(flags)), flags, 1), np.float32)
        values = source.read(self.bands[0], window=place, out_shape=shape)
        valid = np.ones(values.shape, np.bool_) if self.blank is None else values != self.blank
        if MaskFlags.all_valid not in source.mask_flag_enums[self.bands[0] - 1]:
            valid &= source.read_masks(self.bands[0], window=place, out_shape=shape) != 0
        return np.where(valid, values, np.float32(np.nan)).astype(np.float32, copy=False)


def asset_of(item: pystac.Item, key: str, address: Callable[[str], str]) -> Asset:
    """What is read of an asset, or of a band in one (`image.4`).

    Parameters
    ----------
    item : pystac.Item
    key : str
    address : callable
        Key of an asset -> where it is.
    """
    name, number = _assets.split(item, key)
    fields, grid = item.assets[name].extra_fields, sensors.scene_geobox(item, key)
    plain = {_assets.BLANK, _assets.PARTS, _assets.MEMBER, _assets.SHIFT, _assets.BITS}.isdisjoint(fields)
    if plain and not number and grid.crs and grid.crs.epsg is not None:
        return Asset(item.id, address(name), grid)
    parts = fields.get(_assets.PARTS, ())
    dx, dy = fields.get(_assets.SHIFT) or (0.0, 0.0)
    return OwnFile(
        item.id,
        address(name),
        grid,
        bands=tuple(map(int, fields.get(_assets.BITS) or (number or 1,))),
        # What is no image of one's own is a scene of a satellite, where 0 is no data.
        blank=None if fields.get(_assets.BLANK, 0) is None else float(fields.get(_assets.BLANK, 0)),
        shift=(float(dx), float(dy)),
        tiles=tuple(Tile(address(part), sensors.file_geobox(item, part)) for part in (name, *parts)) if parts else (),
        member=str(fields.get(_assets.MEMBER, "")),
    )


def fitting(asset: Asset, grid: GeoBox) -> tuple[Asset, bool]:
    """An asset as it is read for a grid, and whether it is resampled.

    Pixels that almost coincide with the grid's would be pasted by loaders, with the error; they are resampled here.
    """
    try:
        return asset, relation(grid, asset.geobox) == "resample"
    except GridError:
        return (asset if isinstance(asset, OwnFile) else OwnFile(asset.scene, asset.href, asset.geobox, blank=0)), True


@dataclass(frozen=True)
class OwnReader:
    """A loader, and for files that it cannot read what is in this module."""

    loader: Reader

    def read(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        """Pixels on the window's grid."""
        if isinstance(asset, OwnFile):
            return asset.pixels(window, resampling)
        try:
            return self.loader.read(asset, window, resampling)
        except (AssertionError, CRSError):
            with _opened(asset.href) as source:
                if source.crs is not None:
                    raise
            # The file names no coordinate system: what its item says of its grid counts.
            return OwnFile(asset.scene, asset.href, asset.geobox, blank=0).pixels(window, resampling)


_OLDER_MASK, _OLDER_CLOUD = 7, 2
"""The last layer of Planet's udm2 is its older mask. The cloud bit there is set on snow, too, and is ignored; the other
bits mean that data are missing."""
_CLASSES = 2**6
"""The first six layers of udm2 are classes, from clear to cloud."""
_AT_ONCE = 8_000_000
"""Pixels that are read together to make means of them."""


_AWAY, _PLANE = 4096, "EPSG:3857"


def _warped(
    values: NDArray[np.float32], transform: Affine, crs: Any, window: GeoBox, resampling: str, scale: float
) -> NDArray[np.float32]:
    """An image on the grid of a window; the same whatever part of a grid the window is."""
    height, width = window.shape
    out = np.full((height, width), np.nan, np.float32)
    # GDAL would guess from the window how much smaller the pixels become.
    how = {"resampling": Resampling[resampling], "XSCALE": scale, "YSCALE": scale}
    if crs == window.crs:
        # In pixels of the window, far from 0: GDAL takes pixels of 1 that begin there for an image without a place.
        away = Affine.translation(_AWAY, _AWAY)
        reproject(
            values,
            out,
            src_transform=joined(away, joined(~window.affine, transform)),
            src_crs=_PLANE,
            src_nodata=np.nan,
            dst_transform=away,
            dst_crs=_PLANE,
            dst_nodata=np.nan,
            **how,
        )
        return out
    # Between two systems `reproject` interpolates places along the window's rows, to an eighth of a pixel.
    about = {"driver": "GTiff", "height": values.shape[0], "width": values.shape[1], "count": 1, "dtype": "float32"}
    with MemoryFile() as memory:
        with memory.open(**about, crs=str(crs), transform=transform, nodata=np.nan) as file:
            file.write(values, 1)
        with (
            memory.open() as file,
            WarpedVRT(
                file,
                crs=str(window.crs),
                transform=window.affine,
                height=height,
                width=width,
                src_nodata=np.nan,
                nodata=np.nan,
                dtype="float32",
                tolerance=1e-6,
                **how,
            ) as vrt,
        ):
            return np.asarray(vrt.read(1), np.float32)


def _offset(grid: GeoBox, window: GeoBox) -> tuple[int, int] | None:
    """Row and column of the window's corner in a file with the same pixels; None where they differ."""
    if grid.crs != window.crs:
        return None
    a = joined(~grid.affine, window.affine)
    height, width = window.shape
    # What counts is how far the pixels lie apart at the far end.
    off = max(
        abs(a.a - 1) * width,
        abs(a.e - 1) * height,
        abs(a.b) * height,
        abs(a.d) * width,
        abs(a.c - round(a.c)),
        abs(a.f - round(a.f)),
    )
    return (round(a.f), round(a.c)) if off <= _SAME else None


def pixels_in(grid: GeoBox, window: GeoBox) -> float:
    """How many pixels of a file lie along one of a window, in the middle of the file: the same for all windows.

    Examples
    --------
    >>> fine = GeoBox((10, 10), Affine(10, 0, 600000, 0, -10, 5000000), "EPSG:32632")
    >>> pixels_in(fine, GeoBox((10, 10), Affine(25, 0, 600000, 0, -25, 5000000), "EPSG:32632"))
    2.5
    """
    height, width = grid.shape
    x, y = placed(grid.affine, np.array([0, 1, 0]) + width / 2, np.array([0, 0, 1]) + height / 2)
    if grid.crs != window.crs:
        x, y = pyproj.Transformer.from_crs(str(grid.crs), str(window.crs), always_xy=True).transform(x, y)
    own = math.sqrt(abs((x[1] - x[0]) * (y[2] - y[0]) - (x[2] - x[0]) * (y[1] - y[0])))
    return round(math.sqrt(abs(window.affine.determinant)) / own, 6)


def _near(scene: GeoBox, window: GeoBox) -> bool:
    """Whether a file reaches into a window."""
    if scene.crs == window.crs:  # of thousands of files, few do
        a, b, room = scene.boundingbox, window.boundingbox, 2 * abs(window.resolution.x)
        return bool(
            a.left < b.right + room and a.right > b.left - room and a.bottom < b.top + room and a.top > b.bottom - room
        )
    return bool(scene.extent.to_crs(str(window.crs)).intersects(window.pad(2).extent))


@contextmanager
def _opened(href: str, member: str = "") -> Iterator[Any]:
    """An image, opened as one of the kinds that are images and nothing else."""
    name = href.partition("?")[0]
    if member:
        if name != href or is_url(href) or ".." in member.split("/") or "}" in name:
            raise ItemError(f"file {name}", rule="must be an archive on this machine", value=member, fix="unpack it")
        name = href = f"/vsitar/{{{href}}}/{member.removeprefix('./')}"
    driver = driver_of(name)
    if driver == "VRT":
        assert_virtual(name)
    with rasterio.open(href, driver=driver) as source:
        yield source
