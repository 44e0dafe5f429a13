"""TerraSAR-X series of two calving outlets, and the zones that Gourmelon and others (2022) drew on each image."""

import shutil
import subprocess
from collections.abc import Callable, Sequence
from pathlib import Path
from tempfile import TemporaryDirectory

import numpy as np
import rasterio
from affine import Affine
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from PIL import Image
from rasterio.warp import Resampling, reproject

from ogive.errors import OgiveError

Pixels = NDArray[np.float32]

_JAKOBSHAVN_PICTURES = Affine(61.51, -6.769, -191_769, -6.406, -72.869, -2_261_036)
"""In EPSG:3413. Fitted to 13 dated fronts of `truth/jakobshavn_termini`, with a median misfit of 1.2 px."""
_JAKOBSHAVN = GeoBox((304, 256), Affine(60, 0, 545_880, 0, -60, 7_685_100), "EPSG:32622")
_CRANE = GeoBox((256, 256), Affine(100, 0, 515_000, 0, -100, 2_762_000), "EPSG:32720")
"""Nominal: the true corner and the size of the pixels are not known."""


def convert_jakobshavn(sources: Path, target: Path) -> None:
    """Write a GeoTIFF of 60 m for each date, and `zones.tif` with a band for each date."""
    _convert_series(sources, target, _JAKOBSHAVN, _resample_jakobshavn)


def convert_crane(sources: Path, target: Path) -> None:
    """Write a GeoTIFF of the published pixels for each date, and `zones.tif` with a band for each date."""
    _convert_series(sources, target, _CRANE, lambda picture, _: picture)


def _convert_series(sources: Path, target: Path, grid: GeoBox, to_grid: Callable[[Pixels, Resampling], Pixels]) -> None:
    paths = sorted((sources / "images").iterdir())
    dates = [path.name.split("_")[1] for path in paths]
    zones = [to_grid(picture, Resampling.nearest) for picture in _read_zones(sources / "zones.rar", paths)]
    _write_bands(target / "zones.tif", zones, grid, dates)
    (target / "images").mkdir()
    for path, date in zip(paths, dates, strict=True):
        image = to_grid(_read_picture(path), Resampling.lanczos)
        clipped = image.round().clip(1, 254)  # 0 would be no data, and 255 saturated
        _write_bands(target / "images" / f"{date.replace('-', '')}.tif", [clipped], grid, [date])


def _read_zones(archive: Path, images: Sequence[Path]) -> list[Pixels]:
    """Unpack the zones of these images from a RAR file."""
    program = shutil.which("bsdtar")
    if program is None:
        fix = "install it (Debian: libarchive-tools; conda-forge: libarchive), and run `make data` again"
        raise OgiveError("bsdtar", rule="must be on the PATH to unpack the zones of the outlets", fix=fix)
    members = [f"zones_processed_256/train/{image.stem}_zones.png" for image in images]
    with TemporaryDirectory(prefix="ogive-") as folder:
        subprocess.run([program, "-xf", archive, "-C", folder, *members], check=True)
        return [_read_picture(Path(folder, member)) for member in members]


def _read_picture(path: Path) -> Pixels:
    with Image.open(path) as picture:
        return np.asarray(picture, np.float32)


def _resample_jakobshavn(picture: Pixels, resampling: Resampling) -> Pixels:
    resampled = np.zeros(_JAKOBSHAVN.shape, np.float32)
    reproject(
        picture,
        resampled,
        src_transform=_JAKOBSHAVN_PICTURES,
        src_crs="EPSG:3413",
        dst_transform=_JAKOBSHAVN.affine,
        dst_crs=str(_JAKOBSHAVN.crs),
        resampling=resampling,
    )
    return resampled


def _write_bands(path: Path, bands: Sequence[Pixels], grid: GeoBox, dates: Sequence[str]) -> None:
    place = {"height": grid.height, "width": grid.width, "crs": str(grid.crs), "transform": grid.affine}
    with rasterio.open(path, "w", count=len(bands), dtype="uint8", compress="deflate", **place) as raster:
        raster.write(np.array(bands, np.uint8))
        raster.descriptions = tuple(dates)
