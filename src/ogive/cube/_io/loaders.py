"""Loaders: the `Reader`s that read satellite products through odc-stac or stackstac.

`OdcReader` (the default) and `StackstacReader` give identical pixels on congruent grids.
"""

import datetime as dt
import warnings
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import lru_cache, partial
from typing import Any

import numpy as np
import pystac
import rasterio
from numpy.typing import NDArray
from odc.geo.geobox import GeoBox
from rasterio.enums import Resampling
from rasterio.errors import NotGeoreferencedWarning
from rasterio.vrt import WarpedVRT

from ...core._inputs.untrusted import assert_image, driver_of_scene
from .aligned import locate_window, read_aligned
from .assets import Asset, Reader, compare_grids
from .coarse import read_overview, read_reduced
from .hedging import hedge

_EPOCH = dt.datetime(1970, 1, 1, tzinfo=dt.UTC)

# Loaders suppress this warning themselves, but `warnings` cannot do that for one of several threads.
warnings.filterwarnings("ignore", category=NotGeoreferencedWarning, module=r"rasterio\.warp")


class Loader:
    """Base of the loaders; it takes over the reads that they would do slowly or get wrong."""

    def read(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32]:
        """Paste where the grids are congruent, else resample (see `compare_grids`)."""
        grid_relation = compare_grids(window, asset.geobox)  # almost equal grids are refused before a file is opened
        if (values := self._read_without_loader(asset, window, resampling)) is not None:
            return values
        fetch = partial(self._read_from, asset=asset, window=window, resampling=resampling, grid_relation=grid_relation)
        return hedge(asset.href, fetch, kind=type(self).__name__, pixels=window.height * window.width)

    def _read_from(
        self, address: str, *, asset: Asset, window: GeoBox, resampling: str, grid_relation: str
    ) -> NDArray[np.float32]:
        """Read a window through the loader, from one of the addresses of an asset."""
        if address == asset.href:
            assert_image(address)
        else:
            # The same check; this address need not end like the file's name.
            with rasterio.open(address, driver=driver_of_scene(asset.href)):
                asset = replace(asset, href=address)
        if grid_relation == "resample" and _lacks_nodata_tag(asset.href):
            return _warp_untagged(asset, window, resampling)
        return np.asarray(self._load(asset, window, resampling), np.float32)

    def _read_without_loader(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32] | None:
        """Return the file's pixels on the window, or None if that takes the loader."""
        return None

    def _load(self, asset: Asset, window: GeoBox, resampling: str) -> Any:
        raise NotImplementedError


@dataclass(frozen=True)
class OdcReader(Loader):
    """The default loader: odc-stac, eager, one window at a time.

    Overviews serve for previews, never for matching: many archives build them with "nearest", which displaces them by
    up to half an overview pixel. A `reduction` says that windows are so many times coarser than the cube that is
    matched, whose tiles they then share.
    """

    overviews: bool = False
    reduction: int = 1

    def _read_without_loader(self, asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32] | None:
        if self.reduction > 1:
            return read_reduced(asset, window, resampling, self.reduction)
        if self.overviews and locate_window(asset.geobox, window, resampling) is None:
            return read_overview(asset, window, resampling)
        return read_aligned(asset.href, asset.name or asset.href, asset.geobox.crs, window, resampling)

    def _load(self, asset: Asset, window: GeoBox, resampling: str) -> Any:
        import odc.stac

        loaded = odc.stac.load(
            [_minimal_item(asset)],
            bands=["data"],
            geobox=window,
            dtype="float32",
            nodata=float("nan"),
            resampling=resampling,
            fail_on_error=True,
            groupby="id",
            use_overviews=False,
        )
        return loaded["data"].values[0]


@dataclass(frozen=True)
class StackstacReader(Loader):
    """The second loader: stackstac, a cross-check of the first. Needs the extra `ogive[stackstac]`."""

    def _load(self, asset: Asset, window: GeoBox, resampling: str) -> Any:
        """Load a window, overriding every default that would shift pixels or hide an error."""
        import stackstac

        item = _minimal_item(asset).to_dict(include_self_link=False, transform_hrefs=False)
        # stackstac 0.5.1 knows proj:epsg only; pystac has rewritten it to proj:code.
        item["properties"]["proj:epsg"] = _epsg(window)
        item["assets"]["data"]["proj:epsg"] = _epsg(asset.geobox)
        stack = stackstac.stack(
            [item],
            assets=["data"],
            epsg=_epsg(window),
            resolution=abs(window.resolution.x),
            bounds=tuple(window.boundingbox),
            snap_bounds=False,
            xy_coords="center",
            rescale=False,
            dtype="float32",
            fill_value=np.float32("nan"),
            resampling=Resampling[resampling],
            errors_as_nodata=(),
            properties=False,
            band_coords=False,
        )
        return stack.data.compute(scheduler="synchronous")[0, 0]


READERS: dict[str, Callable[[], Reader]] = {"odc": OdcReader, "stackstac": StackstacReader}


def with_overviews(loader: str | Reader) -> str | Reader:
    """Return a loader that reads overviews if it can: fast, and good enough to see cloud.

    Examples
    --------
    >>> with_overviews("odc"), with_overviews("stackstac")
    (OdcReader(overviews=True, reduction=1), 'stackstac')
    """
    reader = READERS[loader]() if isinstance(loader, str) and loader in READERS else loader
    return replace(reader, overviews=True) if isinstance(reader, OdcReader) else loader


def _epsg(geobox: GeoBox) -> int | None:
    return None if geobox.crs is None else geobox.crs.epsg


@lru_cache(64)
def _geographic_extent(geobox: GeoBox) -> Any:
    """Return a grid's outline in degrees; cached, as it takes longer than a small read, and scenes share it."""
    return geobox.geographic_extent


def _minimal_item(asset: Asset) -> pystac.Item:
    """Build the minimal STAC item of one asset that the loaders need."""
    box = _geographic_extent(asset.geobox)
    item = pystac.Item(
        id=asset.scene,
        geometry=box.json,
        bbox=list(box.boundingbox),
        properties={},
        datetime=_EPOCH,
        stac_extensions=["https://stac-extensions.github.io/projection/v2.0.0/schema.json"],
    )
    fields: dict[str, Any] = {
        "proj:code": f"EPSG:{_epsg(asset.geobox)}",
        "proj:shape": list(asset.geobox.shape),
        "proj:transform": list(asset.geobox.affine)[:6],
    }
    item.add_asset("data", pystac.Asset(asset.href, media_type="image/tiff; application=geotiff", extra_fields=fields))
    item.properties["proj:code"] = fields["proj:code"]
    return item


def _lacks_nodata_tag(href: str) -> bool:
    """Check whether a file has no nodata tag; its zeros would bleed into their neighbours when resampled."""
    with rasterio.open(href) as source:
        return source.nodata is None


def _warp_untagged(asset: Asset, window: GeoBox, resampling: str) -> NDArray[np.float32]:
    """Resample a file without a nodata tag, taking 0 as no data, as both Sentinel-2 and Landsat define it."""
    with (
        rasterio.open(asset.href) as source,
        WarpedVRT(
            source,
            crs=str(window.crs),
            transform=window.affine,
            height=window.shape[0],
            width=window.shape[1],
            resampling=Resampling[resampling],
            src_nodata=0,
            nodata=np.nan,
            dtype="float32",
        ) as vrt,
    ):
        return np.asarray(vrt.read(1), np.float32)
