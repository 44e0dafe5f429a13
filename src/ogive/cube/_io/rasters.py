"""Reading the files that loaders cannot read, mostly user-supplied images, as their items describe them.

Loaders paste or resample a single-band file whose coordinate system has an EPSG code. An `OwnFile` is any of these: one
band of several, a mosaic of files, a member of a tar archive, a picture that only its item georeferences, an image that
was shifted onto another, or one whose grid almost fits the cube's and has to be resampled exactly.
"""

import math
import warnings
import zlib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any, ClassVar

import numpy as np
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
from rasterio.windows import Window

from ...core._affine import apply_affine, compose_affine
from ...core._crs import get_transformer
from ...core._inputs.urls import is_url
from ...core._storage.copies import find_readable
from ...errors import GridError, ItemError
from ...scenes import _assets, sensors
from ...scenes._files.drivers import assert_driver, assert_safe_vrt, driver_of
from .assets import Asset, Reader, compare_grids
from .hedging import hedge

_PASTE_TOLERANCE_PX = 1e-3
"""Pixels that coincide within this distance are pasted."""


# Pictures need no georeference: their items have it.
warnings.filterwarnings("ignore", category=NotGeoreferencedWarning, module="rasterio$")


@dataclass(frozen=True)
class Tile:
    """One file of a mosaic."""

    href: str
    geobox: GeoBox


@dataclass(frozen=True)
class OwnFile(Asset):
    """An image, or one band of it, that is read with rasterio and not by a loader.

    Parameters
    ----------
    scene, href, geobox
        As in `Asset`; the grid is that of all files together.
    bands : tuple of int
        The band to read. Several are those of a mask: the first that is not zero sets bit 0, the next bit 1, ...
    blank : float, optional
        A value that means "no data", besides that of the file's nodata tag.
    shift : (float, float)
        The image's shift to the right and up [units of the map], which its header does not include.
    tiles : tuple of Tile
        The files, where there are several; `href` is the first.
    member : str
        The file's path inside a tar archive; `href` is then the archive.
    """

    bands: tuple[int, ...] = (1,)
    blank: float | None = None
    shift: tuple[float, float] = (0.0, 0.0)
    tiles: tuple[Tile, ...] = ()
    member: str = ""

    _MIN_VALID_FRACTION: ClassVar[float] = 0.5
    """A square of pixels needs this fraction of data to get a mean."""

    @property
    def url(self) -> str:
        """The address, and the part that is read: another band of a file is another image."""
        details = [f"band {'+'.join(map(str, self.bands))}"] if self.bands != (1,) else []
        details += [self.member.rpartition("/")[2]] if self.member else []
        details += ["moved by {:.3f}, {:.3f}".format(*self.shift)] if any(self.shift) else []
        if len(self.tiles) > 1:
            names = "\n".join(sorted(Path(tile.href).name for tile in self.tiles))
            details.append(f"{len(self.tiles)} files {zlib.crc32(names.encode()):08x}")
        return super().url + (f" ({', '.join(details)})" if details else "")

    def list_files(self) -> list[str]:
        """List the addresses of all its files."""
        return [self.href, *(tile.href for tile in self.tiles[1:])]

    def read_window(self, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        """Read a window, NaN where there is no data; where files overlap, the first with data wins."""
        out = np.full(tuple(window.shape), np.nan, np.float32)
        tiles = self.tiles or (Tile(self.href, self.geobox),)
        # The first address may have been signed since.
        for tile in (replace(tiles[0], href=self.href), *tiles[1:]):
            if len(tiles) == 1 or _is_near(tile.geobox, window):
                tile = replace(tile, href=find_readable(tile.href))
                fetch = partial(self._read, tile, window, resampling)
                values = hedge(tile.href, fetch, kind="window", pixels=out.size)
                empty = np.isnan(out)
                if len(self.bands) > 1:
                    # The mask of one frame has no class where only the next frame has pixels.
                    empty |= (np.nan_to_num(out) % _UDM2_CLASS_MODULUS == 0) & ~np.isnan(values)
                np.copyto(out, values, where=empty)
        return out

    def _read(self, tile: Tile, window: GeoBox, resampling: str, address: str) -> NDArray[np.float32]:
        with open_raster(tile.href, self.member, address=address) as source:
            if source.shape != tuple(tile.geobox.shape):
                raise ValueError(
                    f"{Path(tile.href).name} has {source.shape} pixels, its item {tuple(tile.geobox.shape)}"
                )
            transform = tile.geobox.affine if source.transform.is_identity else source.transform
            if not source.transform.is_identity:
                transform = compose_affine(Affine.translation(*self.shift), transform)
            return self._read_on_window(source, GeoBox(source.shape, transform, tile.geobox.crs), window, resampling)

    def _read_on_window(self, source: Any, grid: GeoBox, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        offset = window_offset(grid, window)
        if offset is None:
            return self._resample(source, grid, window, resampling)
        # The pixels coincide: paste the overlap.
        out = np.full(tuple(window.shape), np.nan, np.float32)
        rows, columns = (
            slice(max(0, -start), max(0, min(length, size - start)))
            for start, length, size in zip(offset, window.shape, source.shape, strict=True)
        )
        if rows.stop > rows.start and columns.stop > columns.start:
            area = Window(
                offset[1] + columns.start, offset[0] + rows.start, columns.stop - columns.start, rows.stop - rows.start
            )
            out[rows, columns] = self._read_values(source, area)
        return out

    def _resample(self, source: Any, grid: GeoBox, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        # 1. Read the pixels under the window; much finer ones are averaged over squares. Squares begin at multiples of
        # their side, so that every window sees the same ones.
        overlap = compute_reproject_roi(grid, window)
        ratio = pixel_ratio(grid, window)
        side = max(1, int(ratio + 1e-6))
        empty = np.full(tuple(window.shape), np.nan, np.float32)
        if any(part.stop <= part.start for part in overlap.roi_src):
            return empty
        first = [max(0, (part.start - 4 * side - 4) // side * side) for part in overlap.roi_src]
        last = [min(n, part.stop + 4 * side + 4) for part, n in zip(overlap.roi_src, source.shape, strict=True)]
        height, width = ((stop - start) // side for start, stop in zip(first, last, strict=True))
        if min(height, width) < 1:
            return empty
        values = self._downsample(source, (first[0], first[1]), (height, width), side, resampling)
        # 2. Warp them to the window.
        transform = compose_affine(
            compose_affine(grid.affine, Affine.translation(first[1], first[0])), Affine.scale(side)
        )
        return self._warp(values, transform, grid.crs, window, resampling, min(1.0, side / ratio))

    def _warp(
        self, values: NDArray[np.float32], transform: Affine, crs: Any, window: GeoBox, resampling: str, scale: float
    ) -> NDArray[np.float32]:
        return warp(values, transform, crs, window, resampling, scale)

    def _downsample(
        self, source: Any, corner: tuple[int, int], shape: tuple[int, int], side: int, resampling: str
    ) -> NDArray[np.float32]:
        """Downsample by `side`: the mean of each square that has enough data, or for "nearest" one of its pixels."""
        height, width = shape
        if side == 1 or resampling == "nearest":
            return self._read_values(source, Window(corner[1], corner[0], width * side, height * side), shape)
        out = np.empty(shape, np.float32)
        rows = max(1, _MAX_READ_PIXELS // (width * side * side))
        for start in range(0, height, rows):
            count = min(rows, height - start)
            part = Window(corner[1], corner[0] + start * side, width * side, count * side)
            squares = self._read_values(source, part).reshape(count, side, width, side)
            valid = np.isfinite(squares)
            n_valid = valid.sum((1, 3))
            total = np.where(valid, squares, 0).sum((1, 3), dtype=np.float64)
            out[start : start + count] = np.where(
                n_valid >= self._MIN_VALID_FRACTION * side**2, total / np.maximum(n_valid, 1), np.nan
            )
        return out

    def _read_values(self, source: Any, area: Window, shape: tuple[int, int] | None = None) -> NDArray[np.float32]:
        """Read pixels of the file, decimated if `shape` is given; NaN where it has no data."""
        if len(self.bands) > 1:
            layers = source.read(list(self.bands), window=area, out_shape=shape and (len(self.bands), *shape))
            flags = layers != 0
            flags[_UDM1_LAYER:] &= layers[_UDM1_LAYER:] != _UDM1_CLOUD
            return np.asarray(np.tensordot(2.0 ** np.arange(len(flags)), flags, 1), np.float32)
        values = source.read(self.bands[0], window=area, out_shape=shape)
        valid = np.ones(values.shape, np.bool_) if self.blank is None else values != self.blank
        if MaskFlags.all_valid not in source.mask_flag_enums[self.bands[0] - 1]:
            valid &= source.read_masks(self.bands[0], window=area, out_shape=shape) != 0
        return np.where(valid, values, np.float32(np.nan)).astype(np.float32, copy=False)


def asset_from_item(item: pystac.Item, key: str, address: Callable[[str], str]) -> Asset:
    """Describe how to read an item's asset, or one band of it (`image.4`).

    Parameters
    ----------
    item : pystac.Item
    key : str
    address : callable
        Returns the address of an asset by its key.
    """
    name, number = _assets.split_key(item, key)
    fields = item.assets[name].extra_fields
    grid = sensors.scene_geobox(item, key)
    plain = {_assets.NODATA, _assets.PARTS, _assets.MEMBER, _assets.SHIFT, _assets.BITS}.isdisjoint(fields)
    if plain and not number and grid.crs and grid.crs.epsg is not None:
        return Asset(item.id, address(name), grid)
    parts = fields.get(_assets.PARTS, ())
    dx, dy = fields.get(_assets.SHIFT) or (0.0, 0.0)
    return OwnFile(
        item.id,
        address(name),
        grid,
        bands=tuple(map(int, fields.get(_assets.BITS) or (number or 1,))),
        # Without this field the file is a satellite product, in which 0 is no data.
        blank=None if fields.get(_assets.NODATA, 0) is None else float(fields.get(_assets.NODATA, 0)),
        shift=(float(dx), float(dy)),
        tiles=tuple(Tile(address(part), sensors.file_geobox(item, part)) for part in (name, *parts)) if parts else (),
        member=str(fields.get(_assets.MEMBER, "")),
    )


def adapt_to_grid(asset: Asset, grid: GeoBox) -> tuple[Asset, bool]:
    """Return the asset to read for a grid, and whether it is resampled.

    Loaders would paste pixels that almost coincide with the grid's, and keep the offset; an `OwnFile` resamples them.
    """
    try:
        return asset, compare_grids(grid, asset.geobox) == "resample"
    except GridError:
        return (asset if isinstance(asset, OwnFile) else OwnFile(asset.scene, asset.href, asset.geobox, blank=0)), True


@dataclass(frozen=True)
class OwnReader:
    """A reader that reads an `OwnFile` itself, and passes other assets to a loader."""

    loader: Reader

    def read(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        """Return the file's raw values on the window's grid."""
        if isinstance(asset, OwnFile):
            return asset.read_window(window, resampling)
        try:
            return self.loader.read(asset, window, resampling)
        except (AssertionError, CRSError):
            if hedge(asset.href, partial(_has_crs, asset.href), kind="header"):
                raise
            # The file has no coordinate system: use the grid of its item.
            return OwnFile(asset.scene, asset.href, asset.geobox, blank=0).read_window(window, resampling)


def _has_crs(href: str, address: str) -> bool:
    with open_raster(href, address=address) as source:
        return source.crs is not None


_UDM1_LAYER, _UDM1_CLOUD = 7, 2
"""The last layer of Planet's udm2 is its older mask. The cloud bit there is set on snow, too, and is ignored; the other
bits mean that data are missing."""
_UDM2_CLASS_MODULUS = 2**6
"""The first six layers of udm2 are classes, from clear to cloud."""
_MAX_READ_PIXELS = 8_000_000
"""Pixels that are read at once for averaging."""


_ORIGIN_PX = 4096
_PLANAR_CRS = "EPSG:3857"


def warp(
    values: NDArray[np.float32], transform: Affine, crs: Any, window: GeoBox, resampling: str, scale: float
) -> NDArray[np.float32]:
    """Resample an image to a window; a pixel's value does not depend on the window that contains it."""
    height, width = window.shape
    # GDAL would guess from the window how much smaller the pixels become.
    warp_options = {"resampling": Resampling[resampling], "XSCALE": scale, "YSCALE": scale}
    window_crs = str(window.crs)
    window_transform = window.affine
    if crs == window.crs:
        # Work in window pixels, far from the origin: GDAL takes an identity transform for "not georeferenced".
        window_transform = Affine.translation(_ORIGIN_PX, _ORIGIN_PX)
        transform = compose_affine(window_transform, compose_affine(~window.affine, transform))
        crs = window_crs = _PLANAR_CRS
    # Not `reproject`: it places pixels only to an eighth of their size, and makes boto3 sessions if AWS keys are set.
    profile = {"driver": "GTiff", "height": values.shape[0], "width": values.shape[1], "count": 1, "dtype": "float32"}
    with MemoryFile() as memory:
        with memory.open(**profile, crs=str(crs), transform=transform, nodata=np.nan) as file:
            file.write(values, 1)
        with (
            memory.open() as file,
            WarpedVRT(
                file,
                crs=window_crs,
                transform=window_transform,
                height=height,
                width=width,
                src_nodata=np.nan,
                nodata=np.nan,
                dtype="float32",
                tolerance=1e-6,
                **warp_options,
            ) as vrt,
        ):
            return np.asarray(vrt.read(1), np.float32)


def window_offset(grid: GeoBox, window: GeoBox) -> tuple[int, int] | None:
    """Return the row and column of a window's corner in a file; None unless their pixels coincide."""
    if grid.crs != window.crs:
        return None
    a = compose_affine(~grid.affine, window.affine)
    height, width = window.shape
    # The offset that counts is that at the far end of the window.
    misfit_px = max(
        abs(a.a - 1) * width,
        abs(a.e - 1) * height,
        abs(a.b) * height,
        abs(a.d) * width,
        abs(a.c - round(a.c)),
        abs(a.f - round(a.f)),
    )
    return (round(a.f), round(a.c)) if misfit_px <= _PASTE_TOLERANCE_PX else None


def pixel_ratio(grid: GeoBox, window: GeoBox) -> float:
    """Return the file pixels per window pixel along a side. It is taken at the file's centre, so all windows agree.

    Examples
    --------
    >>> fine = GeoBox((10, 10), Affine(10, 0, 600000, 0, -10, 5000000), "EPSG:32632")
    >>> pixel_ratio(fine, GeoBox((10, 10), Affine(25, 0, 600000, 0, -25, 5000000), "EPSG:32632"))
    2.5
    """
    height, width = grid.shape
    x, y = apply_affine(grid.affine, np.array([0, 1, 0]) + width / 2, np.array([0, 0, 1]) + height / 2)
    if grid.crs != window.crs:
        x, y = get_transformer(str(grid.crs), str(window.crs)).transform(x, y)
    file_pixel = math.sqrt(abs((x[1] - x[0]) * (y[2] - y[0]) - (x[2] - x[0]) * (y[1] - y[0])))
    return round(math.sqrt(abs(window.affine.determinant)) / file_pixel, 6)


def _is_near(scene: GeoBox, window: GeoBox) -> bool:
    """Check whether a file overlaps a window, or nearly."""
    if scene.crs == window.crs:  # of thousands of files, few do
        a = scene.boundingbox
        b = window.boundingbox
        margin = 2 * abs(window.resolution.x)
        return bool(
            a.left < b.right + margin
            and a.right > b.left - margin
            and a.bottom < b.top + margin
            and a.top > b.bottom - margin
        )
    return bool(scene.extent.to_crs(str(window.crs)).intersects(window.pad(2).extent))


@contextmanager
def open_raster(href: str, member: str = "", *, address: str = "") -> Iterator[Any]:
    """Open an image, but only with a driver for plain raster formats; `address` is another spelling of `href`."""
    name = href.partition("?")[0]
    if member:
        if name != href or is_url(href) or ".." in member.split("/") or "}" in name:
            raise ItemError(f"file {name}", rule="must be an archive on this machine", value=member, fix="unpack it")
        name = address = f"/vsitar/{{{href}}}/{member.removeprefix('./')}"
    assert_driver(name)
    driver = driver_of(name)
    if driver == "VRT":
        assert_safe_vrt(name)
    with rasterio.open(address or href, driver=driver) as source:
        yield source
